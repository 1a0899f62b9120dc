//! Blocking work in batches. Waking a thread, and then the task that waits for it, costs more than a `mkdir`, so
//! thousands of small steps should share both.

use super::hand_off;
use crate::{lock, sync::oneshot};
use std::{
    io, mem,
    sync::{Arc, Mutex},
};

/// Runs the items of concurrent callers on one blocking thread. The items that arrive during a batch form the next one,
/// so no item waits for others to arrive. In a simulation, which does not model CPU time, each batch has one item.
pub struct Batcher<Item, Output>(Arc<Mutex<Queue<Item, Output>>>);

struct Queue<Item, Output> {
    waiting: Vec<(Item, oneshot::Sender<Output>)>,
    has_runner: bool,
}

/// The thread that works through a queue.
struct Runner<Item, Output> {
    queue: Arc<Mutex<Queue<Item, Output>>>,
    has_finished: bool,
}

impl<Item, Output> Default for Batcher<Item, Output> {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Queue { waiting: Vec::new(), has_runner: false })))
    }
}

impl<Item: Send + 'static, Output: Send + 'static> Batcher<Item, Output> {
    /// Returns the output for `item`. `work` returns an output for each item of a batch, in order. All callers must
    /// pass the same `work`. An item is skipped if its caller is cancelled before the batch starts.
    ///
    /// # Errors
    /// Fails if the work panics or the runtime is shutting down.
    pub async fn run(
        &self,
        item: Item,
        work: impl Fn(Vec<Item>) -> Vec<Output> + Send + 'static,
    ) -> io::Result<Output> {
        #[cfg(feature = "simulation")]
        if crate::simulation::current_process().is_some() {
            return super::blocking(move || work(vec![item]).remove(0)).await;
        }

        let (sender, output) = oneshot::channel();
        let had_runner = {
            let mut queue = lock(&self.0);
            queue.waiting.push((item, sender));
            mem::replace(&mut queue.has_runner, true)
        };
        if !had_runner {
            let runner = Runner { queue: self.0.clone(), has_finished: false };
            tokio::task::spawn_blocking(move || hand_off::as_blocking_thread(|| runner.run(&work)));
        }
        output.await.map_err(|_| io::Error::other("the blocking work has panicked or was cancelled"))
    }
}

impl<Item, Output> Runner<Item, Output> {
    fn run(mut self, work: &dyn Fn(Vec<Item>) -> Vec<Output>) {
        while let Some(mut batch) = self.next_batch() {
            batch.retain(|(_, sender)| !sender.is_closed());
            let (items, senders): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
            for (sender, output) in senders.into_iter().zip(work(items)) {
                // The caller may have stopped waiting.
                let _ = sender.send(output);
            }
        }
    }

    fn next_batch(&mut self) -> Option<Vec<(Item, oneshot::Sender<Output>)>> {
        let mut queue = lock(&self.queue);
        if queue.waiting.is_empty() {
            queue.has_runner = false;
            self.has_finished = true;
            return None;
        }
        Some(mem::take(&mut queue.waiting))
    }
}

/// After a panic or a shutdown, the waiting callers must fail, and a later one must start a new runner.
impl<Item, Output> Drop for Runner<Item, Output> {
    fn drop(&mut self) {
        while !self.has_finished {
            drop(self.next_batch());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::block_on_real;
    use std::task::{Context, Waker};

    #[test]
    fn items_share_batch_when_they_arrive_during_another() {
        block_on_real(async {
            let batcher = Batcher::<usize, (usize, usize)>::default();
            let gate = Arc::new(Mutex::new(()));
            let mut calls = Vec::new();
            {
                let _closed = lock(&gate);
                for item in 0..100 {
                    let gate = gate.clone();
                    let mut call = Box::pin(batcher.run(item, move |items| {
                        drop(lock(&gate));
                        items.iter().map(|item| (*item, items.len())).collect()
                    }));
                    assert!(call.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
                    calls.push(call);
                }
            }

            let mut largest_batch = 0;
            for (item, call) in calls.into_iter().enumerate() {
                let (returned, batch_size) = call.await.unwrap();
                assert_eq!(returned, item);
                largest_batch = largest_batch.max(batch_size);
            }
            assert!(largest_batch >= 50, "{largest_batch}");
        });
    }

    #[test]
    fn waiting_caller_fails_when_runner_is_dropped() {
        let (sender, mut output) = oneshot::channel::<()>();
        let queue = Arc::new(Mutex::new(Queue { waiting: vec![((), sender)], has_runner: true }));
        drop(Runner { queue: queue.clone(), has_finished: false });
        assert_eq!(output.try_recv(), Err(oneshot::error::TryRecvError::Closed));
        assert!(!lock(&queue).has_runner);
    }
}
