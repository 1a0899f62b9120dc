//! Time slices, which keep a task whose socket is always ready from occupying its worker thread.
//!
//! Tokio's cooperative budget is not enough: it does not count readiness calls, and it counts operations, although a
//! peer decides how much work follows each one. A time slice starts whenever a task is polled, and every accept, read
//! and write of a real socket yields once it has expired. A simulated task has no time slice.

use std::{
    cell::Cell,
    future::poll_fn,
    pin::Pin,
    time::{Duration, Instant},
};

/// Long enough to make the cost of a yield, some microseconds, negligible.
const TIME_SLICE: Duration = Duration::from_millis(1);

thread_local! {
    /// The end of the time slice of the task that this thread is polling.
    static DEADLINE: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Starts a time slice each time that `task` is polled.
pub(super) fn time_sliced<F: Future + Unpin>(task: F) -> impl Future<Output = F::Output> {
    with_slice(Some(TIME_SLICE), task)
}

/// Exempts a future from its task's time slice and from tokio's cooperative budget, so that it is pending only if it
/// has to wait.
pub fn unconstrained<F: Future + Unpin>(future: F) -> impl Future<Output = F::Output> + Unpin {
    with_slice(None, tokio::task::coop::unconstrained(future))
}

fn with_slice<F: Future + Unpin>(slice: Option<Duration>, mut future: F) -> impl Future<Output = F::Output> + Unpin {
    poll_fn(move |context| {
        let outer = DEADLINE.replace(slice.map(|slice| Instant::now() + slice));
        let poll = Pin::new(&mut future).poll(context);
        DEADLINE.set(outer);
        poll
    })
}

/// Returns whether the calling task has run for so long that it should yield. Always `false` in a simulation.
pub fn is_time_slice_expired() -> bool {
    #[cfg(feature = "simulation")]
    if crate::simulation::current_process().is_some() {
        return false;
    }
    DEADLINE.get().is_some_and(|deadline| Instant::now() >= deadline)
}

/// If the time slice has expired, lets the worker poll its sockets, and then takes turns with the other busy tasks.
pub(crate) async fn yield_if_time_slice_expired() {
    if is_time_slice_expired() {
        super::yield_now().await;
        super::turns::take_turn_as_current_task().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        net::{Listener, Stream},
        task::{block_on_real, spawn},
    };
    use bytes::BytesMut;
    use std::{num::NonZero, pin::pin, task::Poll};

    /// Runs `operation` after a whole time slice of work, and returns whether it yielded.
    async fn yields_after_work<T>(operation: impl Future<Output = std::io::Result<T>>) -> bool {
        let mut operation = pin!(operation);
        std::thread::sleep(TIME_SLICE);
        let first = poll_fn(|context| Poll::Ready(operation.as_mut().poll(context))).await;
        let yielded = first.map(Result::unwrap).is_pending();
        if yielded {
            operation.await.unwrap();
        }
        yielded
    }

    #[test]
    fn ready_socket_yields_after_time_slice_unless_unconstrained() {
        let test = async {
            let listener = Listener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_address().to_string();
            let mut client = Stream::connect(&address).await.unwrap();
            let _queued = Stream::connect(&address).await.unwrap();
            // The first operation of each kind waits until the socket is ready, so the second has no need to.
            let (mut read, _write) = listener.accept().await.unwrap().0.into_split();
            assert!(yields_after_work(listener.accept()).await);

            client.send(b"ab", &[]).await.unwrap();
            assert!(yields_after_work(client.send(b"c", &[])).await);
            assert!(!yields_after_work(unconstrained(Box::pin(client.send(b"d", &[])))).await);

            let mut buffer = BytesMut::new();
            read.read_wanted(&mut buffer, NonZero::new(1), || false).await.unwrap();
            assert!(yields_after_work(read.read(&mut buffer)).await);
        };
        block_on_real(async { spawn("test", test).await.unwrap() });
    }

    #[test]
    fn time_slice_starts_again_after_yield() {
        block_on_real(async {
            std::thread::sleep(TIME_SLICE);
            assert!(is_time_slice_expired());
            let before = Instant::now();
            yield_if_time_slice_expired().await;
            assert!(DEADLINE.get() >= Some(before + TIME_SLICE));
        });
    }
}
