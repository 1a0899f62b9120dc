//! Tasks: tokio's in the real world, the simulation's own executor's in a simulated one.

use crate::sync::Semaphore;
use std::{
    fmt,
    future::{Future, poll_fn},
    io,
    pin::Pin,
    sync::LazyLock,
    task::{Context, Poll},
};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Each disk limits its own threads. This limit is only reached when some 16 disks hang at once.
pub(crate) const BLOCKING_THREADS_MAX: usize = 4_096;

/// The right to await a task's end. Dropping it lets the task go on, as in tokio.
pub struct JoinHandle<T>(Joining<T>);

enum Joining<T> {
    Real(tokio::task::JoinHandle<T>),
    #[cfg(madsim)]
    Simulated(crate::simulation::SimJoinHandle<T>),
}

/// Why a task has no result.
#[derive(Debug)]
pub struct JoinError(Cause);

#[derive(Debug)]
enum Cause {
    Real(tokio::task::JoinError),
    /// A panic in a simulated task fails the whole run, so only cancellation is seen by a joiner.
    #[cfg(madsim)]
    Simulated(()),
}

/// Runs a future as a task of the caller's node. Must be called from a task (or inside [`block_on_real`]).
#[track_caller]
pub fn spawn<F>(future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    spawn_boxed(std::any::type_name::<F>(), Box::pin(future))
}

/// As [`spawn`], for a task without which the node would be half alive: its panic is [`crate::fatal`].
#[track_caller]
pub fn spawn_critical<F: Future<Output = ()> + Send + 'static>(future: F) -> JoinHandle<()> {
    let mut future = Box::pin(future);
    let guarded = poll_fn(move |context| {
        let _fatal = crate::fatal::PanicGuard::new();
        future.as_mut().poll(context)
    });
    spawn_boxed(std::any::type_name::<F>(), Box::pin(guarded))
}

/// What runs a task is compiled once for each result, and not for each of hundreds of futures.
#[track_caller]
#[allow(unused_variables, reason = "only a simulated task has a name")]
fn spawn_boxed<T: Send + 'static>(
    name: &'static str,
    future: Pin<Box<dyn Future<Output = T> + Send>>,
) -> JoinHandle<T> {
    #[cfg(madsim)]
    if let Some(process) = crate::simulation::current_process() {
        return JoinHandle(Joining::Simulated(crate::simulation::spawn(process, name, future)));
    }
    JoinHandle(Joining::Real(tokio::spawn(future)))
}

/// In a simulated world one piece of blocking work in so many comes late.
#[cfg(madsim)]
const DELAY_ONE_IN: u64 = 16;
/// By less than so many microseconds.
#[cfg(madsim)]
const DELAY_MICROS_MAX: u64 = 20_000;

/// Runs work that blocks its thread: on a pool of threads in the real world, in one piece in a simulated one, where it may come late:
/// what it looks at may have changed by then, and whoever asked may be gone.
///
/// # Errors
/// When the work panicked, or the runtime is shutting down.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    #[cfg(madsim)]
    if let Some(process) = crate::simulation::current_process() {
        // Threads are busy now and then.
        let draw = crate::simulation::draw("blocking work waits", u64::from(process.node.0), 0);
        if draw.is_multiple_of(DELAY_ONE_IN) {
            crate::time::sleep(std::time::Duration::from_micros(draw / DELAY_ONE_IN % DELAY_MICROS_MAX)).await;
        }
        return Ok(work());
    }
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)
}

/// Lets every other task that is ready run before this one goes on.
pub async fn yield_now() {
    #[cfg(madsim)]
    if crate::simulation::current_process().is_some() {
        let mut yielded = false;
        return poll_fn(|context| {
            if std::mem::replace(&mut yielded, true) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
    }
    // Unlike a task that wakes itself, this lets the worker look at its sockets first.
    tokio::task::yield_now().await;
}

/// Called between the expensive steps of a task. Such tasks take turns, one for each processor, so that a cheap request waits for one
/// step and not for one of each. A simulated node has no CPU time to share.
pub async fn yield_to_cheap_work() {
    static PERMITS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(parallelism()));
    #[cfg(madsim)]
    if crate::simulation::current_process().is_some() {
        return;
    }
    // A separate task holds the turn: a caller that is not polled for a while must not keep it from the others.
    let holder = tokio::spawn(async {
        let _permit = PERMITS.acquire().await;
        tokio::task::yield_now().await;
    });
    // It fails only when the runtime shuts down.
    let _ = holder.await;
}

/// Called before a step that keeps its thread for milliseconds. Tokio's idle threads sleep without watching the sockets while the
/// thread that watched them runs a task, so no other request would be noticed until the step ends. A simulated node has one thread.
pub fn before_long_step() {
    #[cfg(madsim)]
    if crate::simulation::current_process().is_some() {
        return;
    }
    // The second task moves the first from this thread's private slot to its queue, which wakes an idle thread.
    for _ in 0..2 {
        tokio::spawn(async {});
    }
}

/// How long [`paced`] work holds its turn. Work that takes longer is waiting for a device, and needs no processor.
const PACED_HOLD_MAX: std::time::Duration = std::time::Duration::from_millis(3);

/// Runs one of very many similar jobs that use blocking threads. The jobs start in order, one for each processor at a time: hundreds
/// of runnable threads would take the processors from the async threads. A job that is slow lets the next one start after a few
/// milliseconds. A simulated node has no CPU time to share.
pub async fn paced<F: Future + Unpin>(mut job: F) -> F::Output {
    static PERMITS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(parallelism()));
    #[cfg(madsim)]
    if crate::simulation::current_process().is_some() {
        return job.await;
    }
    let permit = PERMITS.acquire().await;
    if let Ok(output) = tokio::time::timeout(PACED_HOLD_MAX, &mut job).await {
        return output;
    }
    drop(permit);
    job.await
}

/// Runs a future to its end in the real world, on a new pool with a thread for each core. For `main`, and for tests of
/// real sockets and files.
///
/// # Panics
/// When called from a simulated task, or when the operating system refuses threads.
pub fn block_on_real<F: Future>(future: F) -> F::Output {
    #[cfg(madsim)]
    assert!(crate::simulation::current_process().is_none(), "a simulated node has no real runtime");
    block_on_boxed(Box::pin(future))
}

fn block_on_boxed<T>(future: Pin<Box<dyn Future<Output = T> + '_>>) -> T {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().max_blocking_threads(BLOCKING_THREADS_MAX).enable_all().build();
    let runtime = runtime.expect("the operating system gives threads and an event queue");
    let output = runtime.block_on(future);
    // Abandoned work on a disk that hangs must not keep the process alive.
    runtime.shutdown_timeout(std::time::Duration::from_secs(2));
    output
}

/// How many processors this process may use; one if that cannot be said.
pub fn parallelism() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Waits until the process is asked to end: ctrl-c (SIGINT) or SIGTERM. Never ends in a simulated world.
///
/// # Errors
/// When the signal handlers cannot be installed.
pub async fn termination_requested() -> io::Result<()> {
    #[cfg(madsim)]
    if crate::simulation::current_process().is_some() {
        return std::future::pending().await;
    }
    TerminationSignals::install()?.received().await;
    Ok(())
}

/// SIGINT and SIGTERM of a real process. A signal that arrives after [`Self::install`] is never lost.
pub struct TerminationSignals([Signal; 2]);

impl TerminationSignals {
    /// Installs the handlers; the signals no longer end the process.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn install() -> io::Result<Self> {
        Ok(Self([signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?]))
    }

    /// Waits for either signal.
    pub async fn received(self) {
        let [mut interrupt, mut terminate] = self.0;
        crate::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }
}

impl<T> JoinHandle<T> {
    /// Drops the task's future at its next chance to run; a joiner then sees a cancelled [`JoinError`].
    pub fn abort(&self) {
        either!(&self.0, Joining, task => task.abort(), task => task.abort())
    }

    /// Whether the task has ended, by itself or by [`Self::abort`].
    pub fn is_finished(&self) -> bool {
        either!(&self.0, Joining, task => task.is_finished(), task => task.is_finished())
    }
}

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        either!(&mut self.0, Joining,
            task => Pin::new(task).poll(context).map_err(|error| JoinError(Cause::Real(error))),
            task => task.poll(context).map(|result| result.ok_or(JoinError(Cause::Simulated(())))))
    }
}

impl<T> fmt::Debug for JoinHandle<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinHandle").field("finished", &self.is_finished()).finish()
    }
}

impl JoinError {
    /// Whether the task panicked.
    pub fn is_panic(&self) -> bool {
        either!(&self.0, Cause, error => error.is_panic(), ()=> false)
    }

    /// Whether the task was aborted.
    pub fn is_cancelled(&self) -> bool {
        !self.is_panic()
    }
}

impl fmt::Display for JoinError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        either!(&self.0, Cause, error => error.fmt(f), () => f.write_str("task was cancelled"))
    }
}

impl std::error::Error for JoinError {}
