//! Turns for the tasks whose work a peer decides. A time slice bounds one poll, but thousands of connections could each
//! have one poll queued ahead of a heartbeat. Costly tasks therefore wait outside the workers' run queues.

use super::yield_to_cheap_work;
use std::{
    cell::Cell,
    future::poll_fn,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Poll, ready},
    time::{Duration, Instant},
};

/// A poll is costly if it takes longer than this, and a task if its recent polls do on average.
const COSTLY: Duration = Duration::from_micros(200);
/// After this much costly work on a thread, the next costly task takes a turn.
const COSTLY_WORK_MAX: Duration = Duration::from_millis(1);
/// After this much costly work of tasks that seemed cheap, any task does: new connections have no history.
const UNEXPECTED_WORK_MAX: Duration = Duration::from_millis(5);

/// The time in costly polls since a task last began its turn on a thread.
#[derive(Clone, Copy, Default)]
struct ThreadLoad {
    costly: Duration,
    unexpected: Duration,
}

thread_local! {
    static LOAD: Cell<ThreadLoad> = Cell::default();
}

impl ThreadLoad {
    fn needs_turn(self, is_costly_task: bool) -> bool {
        self.unexpected > UNEXPECTED_WORK_MAX || (is_costly_task && self.costly > COSTLY_WORK_MAX)
    }

    fn add(self, poll: Duration, was_expected: bool) -> Self {
        let unexpected = if was_expected { Duration::ZERO } else { poll };
        Self { costly: self.costly + poll, unexpected: self.unexpected + unexpected }
    }
}

/// Runs the future of a task, and lets cheap work go first whenever it is costly and not `is_exempt`. A simulation has
/// no turns, because it does not model CPU time.
pub fn taking_turns<F: Future + Unpin>(mut work: F, is_exempt: Arc<AtomicBool>) -> impl Future<Output = F::Output> {
    let (mut average, mut turn) = (Duration::ZERO, None);
    poll_fn(move |context| {
        let is_measured = !is_exempt.load(Ordering::Relaxed);
        #[cfg(feature = "simulation")]
        let is_measured = is_measured && crate::simulation::current_process().is_none();
        if !is_measured {
            return Pin::new(&mut work).poll(context);
        }
        let is_costly = average > COSTLY;
        if turn.is_none() && LOAD.get().needs_turn(is_costly) {
            turn = Some(Box::pin(yield_to_cheap_work()));
        }
        if let Some(turn) = &mut turn {
            ready!(turn.as_mut().poll(context));
            LOAD.take();
        }
        let (had_turn, started) = (turn.take().is_some(), Instant::now());
        let poll: Poll<F::Output> = Pin::new(&mut work).poll(context);
        let elapsed = started.elapsed();
        average = (7 * average + elapsed) / 8;
        if elapsed > COSTLY {
            LOAD.set(LOAD.get().add(elapsed, is_costly || had_turn));
        }
        poll
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::{block_on_real, parallelism, spawn};
    use std::sync::atomic::AtomicUsize;

    #[test]
    fn cheap_task_overtakes_burst_of_costly_ones() {
        block_on_real(async {
            let (done, count) = (Arc::new(AtomicUsize::new(0)), 100 * parallelism());
            for _ in 0..count {
                let done = done.clone();
                let costly = Box::pin(async move {
                    std::thread::sleep(Duration::from_millis(10));
                    done.fetch_add(1, Ordering::Relaxed);
                });
                spawn("costly", taking_turns(costly, Arc::default()));
            }
            let ahead = spawn("cheap", async move { done.load(Ordering::Relaxed) }).await.unwrap();
            assert!(ahead < count / 2, "{ahead} of {count} ran first");
        });
    }
}
