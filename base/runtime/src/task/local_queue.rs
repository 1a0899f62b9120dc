//! Keeps the few tasks that a request wakes on the request's own thread.
//!
//! An append wakes the fetches of two followers, and its commit wakes a producer and some consumers. Tokio puts a woken
//! task in the worker's *LIFO slot*. If that is taken, it also wakes a sleeping worker, which costs two system calls and
//! two context switches, for a task that often takes less time than those. `block_in_place` moves the task in the slot
//! to the back of the run queue, and wakes no worker. One that is awake can still steal the task from there.
//!
//! If tokio did that differently, it would wake other workers, which is slower but as safe.

use super::may_block;
use std::cell::Cell;

/// The tasks that one poll keeps on its thread. More than that are worth another worker.
const TASKS_PER_POLL_MAX: u32 = 8;

thread_local! {
    /// How many more the current poll may keep.
    static TASKS_LEFT: Cell<u32> = const { Cell::new(0) };
}

pub(super) fn begin_poll() {
    TASKS_LEFT.set(TASKS_PER_POLL_MAX);
}

/// Queues the task that the caller has just woken or spawned behind this thread's other ready tasks, so that waking
/// the next one wakes no other thread. It is meant for tasks with short polls, and does nothing in a simulation.
pub fn queue_locally() {
    // EXPERIMENT
    if !crate::experiment('q') {
        return;
    }
    if let Some(left) = TASKS_LEFT.get().checked_sub(1) {
        TASKS_LEFT.set(left);
        may_block(|| ());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::{block_on_boxed, spawn};
    use std::sync::mpsc;
    use tokio::runtime::Builder;

    #[test]
    fn locally_queued_tasks_leave_the_lifo_slot() {
        let (ran, order) = mpsc::channel();
        let parent = async move {
            let mut children = Vec::new();
            for number in 0..3 {
                let ran = ran.clone();
                children.push(spawn("child", async move { ran.send(number).unwrap() }));
                queue_locally();
            }
            for child in children {
                child.await.unwrap();
            }
        };

        let test = async { spawn("parent", parent).await.unwrap() };
        block_on_boxed(Builder::new_multi_thread().worker_threads(1), Box::pin(test));

        assert_eq!(order.try_iter().collect::<Vec<_>>(), [0, 1, 2]);
    }
}
