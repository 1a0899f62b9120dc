//! The real hand-offs between threads.

#[path = "../../../base/runtime/src/task/hand_off.rs"]
mod hand_off;
#[path = "../../../base/runtime/src/task/isolation.rs"]
mod isolation;

pub use hand_off::{BlockingJob, may_block, run_in_order, will_block};
pub use isolation::{BoxedFuture, isolate, run_isolated_work, spawn_movable};

use crate::sync::SemaphorePermit;
use shuttle::future::yield_now as skip_one_poll;
use std::{
    pin::Pin,
    task::{Context, Poll},
};

mod time_slice {
    pub use std::convert::identity as time_sliced;
}

/// Makes the calling thread one of tokio's workers, which gets a standby.
pub fn mark_worker() {
    hand_off::mark_worker();
}

/// Runs work that has a turn on a processor.
pub fn with_turn(turn: SemaphorePermit<'static>, work: impl FnOnce()) {
    hand_off::with_turn(turn, work);
}

fn spawn<T: Send + 'static>(_name: &str, task: BoxedFuture<T>) -> JoinHandle<T> {
    JoinHandle(shuttle::future::spawn(task))
}

struct JoinHandle<T>(shuttle::future::JoinHandle<T>);

impl<T> JoinHandle<T> {
    fn abort(&self) {
        self.0.abort();
    }
}

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, Cancelled>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context).map_err(|_| Cancelled)
    }
}

/// The only error of a task, because a panic fails the test.
#[derive(Debug, thiserror::Error)]
#[error("the task was cancelled")]
struct Cancelled;

impl Cancelled {
    fn is_cancelled(&self) -> bool {
        true
    }
}
