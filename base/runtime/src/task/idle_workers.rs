//! Keeps one busy worker thread from stopping all of them.
//!
//! Only one of tokio's idle workers waits for the sockets and the timers; the others sleep until they are given a task.
//! If that worker finds a single ready task, it runs it and wakes no other. Until the poll ends, the process then reads
//! no request and sends no heartbeat, however many processors it has (tokio issue 4730). A worker that is woken for an
//! empty task takes over the sockets and the timers when it becomes idle again.

use std::{
    sync::mpsc::{self, RecvTimeoutError},
    time::Duration,
};
use tokio::runtime::Handle;

/// The longest time for which idle workers ignore the sockets. It is far below any session or election timeout.
const WAKE_INTERVAL: Duration = Duration::from_millis(100);

/// Wakes an idle worker at each interval, until the result is dropped.
pub(super) fn wake_periodically(runtime: &Handle) -> mpsc::Sender<()> {
    let (waking, stopped) = mpsc::channel();
    let workers = runtime.clone();
    runtime.spawn_blocking(move || {
        while stopped.recv_timeout(WAKE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            workers.spawn(async {});
        }
    });
    waking
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        task::{block_on_boxed, spawn},
        time,
    };
    use tokio::runtime::Builder;

    #[test]
    fn timer_fires_while_worker_that_polled_the_timers_is_busy() {
        let test = async {
            let (fired, has_fired) = mpsc::channel();
            let busy = spawn("busy", async move {
                // Both workers go idle, and the one that waits for the timers continues this task.
                time::sleep(Duration::from_millis(20)).await;
                has_fired.recv_timeout(Duration::from_secs(60))
            });
            time::sleep(Duration::from_millis(40)).await;
            let _ = fired.send(());
            busy.await.unwrap()
        };
        assert_eq!(block_on_boxed(Builder::new_multi_thread().worker_threads(2), Box::pin(test)), Ok(()));
    }
}
