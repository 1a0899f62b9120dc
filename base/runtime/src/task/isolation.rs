//! Work that may block for ever, for a caller that must then go on without it.
//!
//! A task of its own isolates any work, but scheduling it costs as much as a small Produce request. A *movable* task
//! therefore runs the work itself, between two polls of its future. The future is then on no thread's stack, so if the
//! work blocks, the thread's standby (`base/runtime/src/task/hand_off.rs`) moves the future to a new task.

use super::{JoinHandle, hand_off, spawn};
use crate::sync::oneshot;
use std::{
    cell::Cell,
    future::poll_fn,
    ops::ControlFlow,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};
use tokio::runtime::Handle;

/// The future of a task.
pub type BoxedFuture<T = ()> = Pin<Box<dyn Future<Output = T> + Send>>;

/// What the movable task that a thread is polling does after that poll.
#[derive(Default)]
enum AfterPoll {
    #[default]
    NotMovable,
    Nothing,
    Run(Box<dyn FnOnce()>),
}

thread_local! {
    static AFTER_POLL: Cell<AfterPoll> = const { Cell::new(AfterPoll::NotMovable) };
}

struct MovableTask {
    future: BoxedFuture,
    wrap: Arc<dyn Fn(BoxedFuture) -> BoxedFuture + Send + Sync>,
    runtime: Handle,
}

/// A movable task between two polls. Dropping it continues the future in a new task.
pub(super) struct Successor(Option<Box<MovableTask>>);

impl Drop for Successor {
    fn drop(&mut self) {
        if let Some(task) = self.0.take() {
            task.start();
        }
    }
}

impl MovableTask {
    fn start(self: Box<Self>) {
        let runtime = self.runtime.clone();
        let wrap = self.wrap.clone();
        let mut own = Some(self);
        let polling = poll_fn(move |context| {
            while let Some(task) = &mut own {
                let work = match task.poll(context) {
                    (Poll::Pending, AfterPoll::Run(work)) => work,
                    (polled, _) => return polled,
                };
                own = hand_off::with_successor(Successor(own.take()), work).and_then(|mut unused| unused.0.take());
            }
            Poll::Ready(())
        });
        runtime.spawn(super::time_slice::time_sliced(wrap(Box::pin(polling))));
    }

    fn poll(&mut self, context: &mut Context<'_>) -> (Poll<()>, AfterPoll) {
        struct EndPoll;
        impl Drop for EndPoll {
            fn drop(&mut self) {
                AFTER_POLL.take();
            }
        }
        AFTER_POLL.set(AfterPoll::Nothing);
        let _end = EndPoll;
        (self.future.as_mut().poll(context), AFTER_POLL.take())
    }
}

/// Like [`spawn`] of `wrap(future)`, for a task in which [`isolate`] is cheap. The polls of the wrapper include the
/// isolated work, and each move gets a new wrapper.
#[track_caller]
#[allow(unused_variables, reason = "only a simulated task has a name")]
pub fn spawn_movable(
    name: &'static str,
    future: BoxedFuture,
    wrap: impl Fn(BoxedFuture) -> BoxedFuture + Send + Sync + 'static,
) {
    #[cfg(feature = "simulation")]
    if crate::simulation::current_process().is_some() {
        spawn(name, wrap(future));
        return;
    }
    Box::new(MovableTask { future, wrap: Arc::new(wrap), runtime: Handle::current() }).start();
}

fn after_poll_is(matches: fn(&AfterPoll) -> bool) -> bool {
    let after = AFTER_POLL.take();
    let is_match = matches(&after);
    AFTER_POLL.set(after);
    is_match
}

/// Lets a movable task run the work that a future has just passed to [`isolate`], and returns whether there was any.
/// That future is then most likely ready. Only the task's own future may await this, because it registers no waker.
pub async fn run_isolated_work() -> bool {
    let has_work = after_poll_is(|after| matches!(after, AfterPoll::Run(_)));
    let mut must_pause = has_work;
    poll_fn(|_| if std::mem::take(&mut must_pause) { Poll::Pending } else { Poll::Ready(has_work) }).await
}

/// Runs work that may block, and returns `None` if `gives_up` completes first. The work is then cancelled at its next
/// await, as it is when this future is dropped. In a simulation, where nothing blocks, it runs in the caller's task.
///
/// # Panics
/// If the work panics.
pub async fn isolate<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
    gives_up: impl Future<Output = ()>,
) -> Option<T> {
    let mut work: BoxedFuture<T> = Box::pin(work);
    #[cfg(feature = "simulation")]
    if crate::simulation::current_process().is_some() {
        return unless(work, gives_up).await;
    }
    if !after_poll_is(|after| matches!(after, AfterPoll::Nothing)) {
        return unless(in_own_task(work), gives_up).await?;
    }
    let (sender, first_poll) = oneshot::channel();
    AFTER_POLL.set(AfterPoll::Run(Box::new(move || {
        if !sender.is_closed() {
            drop(sender.send(match work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(output) => ControlFlow::Break(output),
                Poll::Pending => ControlFlow::Continue(work),
            }));
        }
    })));
    let finished = async {
        match first_poll.await.expect("the isolated work does not panic") {
            ControlFlow::Break(output) => Some(output),
            ControlFlow::Continue(work) => in_own_task(work).await,
        }
    };
    // Work that finishes at once, as nearly all does, spares the cost of starting `gives_up`.
    let gives_up = async {
        super::skip_one_poll().await;
        gives_up.await;
    };
    unless(finished, gives_up).await?
}

async fn unless<T>(work: impl Future<Output = T>, gives_up: impl Future<Output = ()>) -> Option<T> {
    crate::select! {
        output = work => Some(output),
        () = gives_up => None,
    }
}

/// Returns `None` if the runtime is shutting down.
async fn in_own_task<T: Send + 'static>(work: BoxedFuture<T>) -> Option<T> {
    struct AbortOnDrop<T>(JoinHandle<T>);
    impl<T> Drop for AbortOnDrop<T> {
        fn drop(&mut self) {
            self.0.abort();
        }
    }
    let mut task = AbortOnDrop(spawn("isolated-work", work));
    (&mut task.0).await.inspect_err(|error| assert!(error.is_cancelled(), "{error}")).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::{block_on_real, may_block, will_block, yield_now};
    use std::{future::pending, sync::mpsc};

    fn in_movable_task(test: impl Future<Output = ()> + Send + 'static) {
        block_on_real(async {
            let (passed, has_passed) = oneshot::channel();
            let test = async {
                test.await;
                passed.send(()).unwrap();
            };
            spawn_movable("test", Box::pin(test), |task| task);
            has_passed.await.unwrap();
        });
    }

    #[test]
    fn isolated_work_needs_another_task_only_when_it_waits() {
        in_movable_task(async {
            let own = tokio::task::id();
            assert_eq!(isolate(async { tokio::task::id() }, pending()).await, Some(own));
            let waits = async {
                yield_now().await;
                tokio::task::id()
            };
            assert!(isolate(waits, pending()).await.is_some_and(|id| id != own));
        });
    }

    #[test]
    fn movable_task_goes_on_each_time_that_its_work_blocks() {
        in_movable_task(async {
            for is_expected in [false, true, false] {
                let (release, released) = mpsc::channel::<()>();
                let call = move || released.recv();
                let work = async move { if is_expected { will_block(call) } else { may_block(call) } };
                assert_eq!(isolate(work, async {}).await, None);
                release.send(()).expect("the work is still blocked");
            }
        });
    }
}
