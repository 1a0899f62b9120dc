//! Blocking calls on an async thread, which hand the thread's other tasks to a standby thread if they last.
//!
//! An append to the page cache takes microseconds, less than the two context switches of a thread pool, but it can
//! also block for ever. Tokio's `block_in_place` puts the worker's run queue where another thread can take it, and asks
//! the blocking pool of the current runtime for that thread, which costs a context switch too. [`may_block`] therefore
//! makes another runtime the current one, whose only pool thread, the *standby*, is busy watching the caller. The
//! requests just queue up there. Once the standby finds that a call has lasted a while, it gets to them and becomes the
//! worker. The blocked thread finishes its own task's poll, and ends.
//!
//! If tokio chose the pool differently, each call would hand off at once, which is slower but as safe.

use super::isolation::Successor;
use crate::{fatal::PanicGuard, lock, sync::SemaphorePermit, time};
use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
    panic::{self, AssertUnwindSafe},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::Duration,
};
use tokio::runtime::{Builder, Handle, Runtime};

/// The interval at which a standby looks at its worker. A call delays other tasks by at most this long.
const WATCH_INTERVAL: Duration = Duration::from_millis(10);
/// The age from which a call is handed off when the standby sees it.
const BLOCKED_AFTER: Duration = Duration::from_millis(5);
/// The number of intervals without a call after which a standby ends, so that an idle node does not wake up.
const IDLE_INTERVALS_MAX: u32 = 100;
/// The number of calls after which a standby is replaced, which frees their queued requests.
const CALLS_MAX: u64 = 4_096;
/// How long [`run_in_order`] waits for one job, at least.
const JOB_WAIT: Duration = Duration::from_millis(100);

thread_local! {
    /// Whether other tasks may be waiting for this thread.
    static IS_WORKER: Cell<bool> = const { Cell::new(false) };
    static STANDBY: Cell<Option<Standby>> = const { Cell::new(None) };
    static CALLS_BEFORE_RETRY: Cell<u64> = const { Cell::new(0) };
    static KEPT: RefCell<KeptUnlessBlocked> = const { RefCell::new(KeptUnlessBlocked { turn: None, successor: None }) };
}

/// What a thread gives up, by dropping it, if a call lasts.
#[derive(Default)]
struct KeptUnlessBlocked {
    /// See [`with_turn`].
    turn: Option<SemaphorePermit<'static>>,
    /// See [`with_successor`].
    successor: Option<Successor>,
}

struct Standby {
    /// `None` only during the drop.
    pool: Option<Runtime>,
    watched: Arc<WatchedCalls>,
}

#[derive(Default)]
struct WatchedCalls {
    /// The number of times that a call began or ended: odd during a call.
    edges: AtomicU64,
    /// When the last call began, in nanoseconds of [`time::now`].
    began_at: AtomicU64,
    /// Whether the standby has stopped watching, or should.
    is_over: AtomicBool,
    /// What the worker keeps, during a call.
    kept: Mutex<KeptUnlessBlocked>,
}

impl Standby {
    /// Starts a standby, unless that has failed recently.
    fn start() -> Option<Self> {
        if let Some(left) = CALLS_BEFORE_RETRY.get().checked_sub(1) {
            CALLS_BEFORE_RETRY.set(left);
            return None;
        }
        let standby = Self::try_start();
        CALLS_BEFORE_RETRY.set(if standby.is_some() { 0 } else { CALLS_MAX });
        standby
    }

    fn try_start() -> Option<Self> {
        let mut pool = Builder::new_current_thread();
        let pool = pool.max_blocking_threads(1).thread_keep_alive(WATCH_INTERVAL).on_thread_start(mark_worker);
        let standby = Self { pool: Some(pool.build().ok()?), watched: Arc::default() };
        let watched = standby.watched.clone();
        let pool = standby.pool.as_ref()?;
        // Tokio panics if it cannot create a pool's first thread.
        let spawn = AssertUnwindSafe(|| drop(pool.spawn_blocking(move || watched.watch())));
        panic::catch_unwind(spawn).is_ok().then_some(standby)
    }

    fn is_usable(&self) -> bool {
        !self.watched.is_over.load(SeqCst) && self.watched.edges.load(SeqCst) < 2 * CALLS_MAX
    }
}

impl Drop for Standby {
    fn drop(&mut self) {
        self.watched.is_over.store(true, SeqCst);
        if let Some(pool) = self.pool.take() {
            pool.shutdown_background();
        }
    }
}

impl WatchedCalls {
    /// Returns when a call has blocked, or the standby is no longer needed.
    fn watch(&self) {
        let mut unchanged = 0;
        let mut call_age = Duration::ZERO;
        while unchanged < IDLE_INTERVALS_MAX && !self.is_over.load(SeqCst) {
            let before = self.edges.load(SeqCst);
            thread::sleep(WATCH_INTERVAL - call_age);
            unchanged = if self.edges.load(SeqCst) == before { unchanged + 1 } else { 0 };
            call_age = self.call_age();
            if call_age >= BLOCKED_AFTER {
                break;
            }
        }
        self.is_over.store(true, SeqCst);
        drop(self.take_kept());
    }

    /// Returns the age of the call in progress, or zero.
    fn call_age(&self) -> Duration {
        // The clock comes first, so that a preemption of this thread does not count.
        let now = time::now();
        if self.edges.load(SeqCst) % 2 == 1 {
            now - time::Instant::from_nanos(self.began_at.load(SeqCst))
        } else {
            Duration::ZERO
        }
    }

    fn take_kept(&self) -> KeptUnlessBlocked {
        std::mem::take(&mut *lock(&self.kept))
    }
}

/// Records that the calling thread runs tasks. Every thread of a runtime may, except during [`as_blocking_thread`].
pub(super) fn mark_worker() {
    IS_WORKER.set(true);
}

/// Runs work that no task waits behind, so that [`may_block`] has nothing to hand off.
pub(super) fn as_blocking_thread<T>(work: impl FnOnce() -> T) -> T {
    let was_worker = IS_WORKER.replace(false);
    let output = work();
    IS_WORKER.set(was_worker);
    output
}

/// Runs work that has a turn on a processor. The turn ends early if the work blocks, because it then needs none.
pub(super) fn with_turn<T>(turn: SemaphorePermit<'static>, work: impl FnOnce() -> T) -> T {
    struct EndTurn;
    impl Drop for EndTurn {
        fn drop(&mut self) {
            drop(KEPT.with_borrow_mut(|kept| kept.turn.take()));
        }
    }
    KEPT.with_borrow_mut(|kept| kept.turn = Some(turn));
    let _end = EndTurn;
    work()
}

/// Runs work, and returns `successor` unless the work has blocked or panicked, which drops it.
pub(super) fn with_successor(successor: Successor, work: impl FnOnce()) -> Option<Successor> {
    KEPT.with_borrow_mut(|kept| kept.successor = Some(successor));
    let outcome = panic::catch_unwind(AssertUnwindSafe(work));
    let successor = KEPT.with_borrow_mut(|kept| kept.successor.take());
    outcome.ok().and(successor)
}

/// Like [`may_block`], for a call that is expected to last. It hands the thread's other tasks off at once.
pub fn will_block<T>(call: impl FnOnce() -> T) -> T {
    call_through(hand_off_at_once, call)
}

/// Makes a call that is usually quick. If it blocks or computes for long, it delays only the calling task.
pub fn may_block<T>(call: impl FnOnce() -> T) -> T {
    call_through(hand_off_if_slow, call)
}

/// Passes `call` to `caller` without its type. The code of a hand-off is large, and is thus compiled only once.
fn call_through<T>(caller: fn(&mut dyn FnMut()), call: impl FnOnce() -> T) -> T {
    let mut call = Some(call);
    let mut output = None;
    caller(&mut || output = call.take().map(|call| call()));
    output.expect("the call was made once")
}

fn hand_off_at_once(call: &mut dyn FnMut()) {
    if !IS_WORKER.get() {
        return call();
    }
    drop(KEPT.try_with(RefCell::take));
    tokio::task::block_in_place(|| as_blocking_thread(call));
}

fn hand_off_if_slow(call: &mut dyn FnMut()) {
    let Some(runtime) = IS_WORKER.get().then(Handle::try_current).and_then(Result::ok) else { return call() };
    let standby = STANDBY.try_with(Cell::take).ok().flatten().filter(Standby::is_usable).or_else(Standby::start);
    let Some(standby) = standby else { return hand_off_at_once(call) };
    *lock(&standby.watched.kept) = KEPT.try_with(RefCell::take).unwrap_or_default();
    // An idle standby may have stopped watching just now.
    if standby.watched.is_over.load(SeqCst) {
        drop(standby.watched.take_kept());
    }
    standby.watched.began_at.store(time::now().as_nanos(), SeqCst);
    standby.watched.edges.fetch_add(1, SeqCst);
    {
        let _standby_pool = standby.pool.as_ref().map(Runtime::enter);
        tokio::task::block_in_place(|| {
            let _own_pool = runtime.enter();
            as_blocking_thread(call);
        });
    }
    standby.watched.edges.fetch_add(1, SeqCst);
    // These fail only while the thread exits.
    let _ = KEPT.try_with(|slot| slot.replace(standby.watched.take_kept()));
    let _ = STANDBY.try_with(|slot| slot.set(Some(standby)));
}

/// One step of [`run_in_order`].
pub type BlockingJob = Box<dyn FnOnce() + Send>;

struct JobQueue {
    jobs: VecDeque<BlockingJob>,
    /// The number of the only thread that may take the next job.
    runner: u64,
}

/// Runs jobs one after another, and returns after the last. A job that blocks for 100 to 200 ms is left behind on its
/// thread, and may finish at any later time. In a simulation no job blocks.
pub fn run_in_order(jobs: Vec<BlockingJob>) {
    let runtime = Handle::try_current().ok();
    #[cfg(feature = "simulation")]
    let runtime = runtime.filter(|_| crate::simulation::current_process().is_none());
    let Some(runtime) = runtime else {
        for job in jobs {
            job();
        }
        return;
    };
    let mut left = jobs.len();
    let queue = Arc::new(Mutex::new(JobQueue { jobs: jobs.into(), runner: 0 }));
    while left > 0 {
        let ended = start_runner(&runtime, queue.clone());
        loop {
            if may_block(|| ended.recv_timeout(JOB_WAIT)) != Err(RecvTimeoutError::Timeout) {
                return;
            }

            let mut queue = lock(&queue);
            if queue.jobs.len() == left {
                // Under the same lock as the check, or the runner could start another job and be left behind with it.
                queue.runner += 1;
                break;
            }
            left = queue.jobs.len();
        }
    }
}

/// Gives the remaining jobs to a new thread. Returns a channel that closes when that thread ends.
fn start_runner(runtime: &Handle, queue: Arc<Mutex<JobQueue>>) -> mpsc::Receiver<()> {
    let (running, ended) = mpsc::channel();
    let runner = lock(&queue).runner;
    runtime.spawn_blocking(move || {
        let _running = running;
        let _fatal = PanicGuard::new();
        let next = || Some(lock(&queue)).filter(|queue| queue.runner == runner)?.jobs.pop_front();
        as_blocking_thread(|| {
            while let Some(job) = next() {
                job();
            }
        });
    });
    ended
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        sync::oneshot,
        task::{block_on_real, parallelism, spawn},
    };

    #[test]
    fn tasks_run_while_more_calls_block_than_there_are_workers() {
        block_on_real(async {
            let mut blocked = Vec::new();
            for _ in 0..2 * parallelism() + 1 {
                let (release, released) = mpsc::channel::<()>();
                let (ran, has_run) = oneshot::channel();
                let task = spawn("blocked", async move {
                    // Standbys are replaced on the way.
                    (0..2 * CALLS_MAX).for_each(|_| may_block(|| ()));
                    // No other worker can steal the task that this one spawned last.
                    spawn("behind", async { ran.send(()) });
                    may_block(|| released.recv())
                });
                time::timeout(Duration::from_secs(60), has_run).await.expect("the task gets a thread").unwrap();
                blocked.push((release, task));
            }
            for (release, task) in blocked {
                release.send(()).unwrap();
                task.await.unwrap().unwrap();
            }
        });
    }

    #[test]
    fn run_in_order_leaves_blocked_job_behind() {
        block_on_real(async {
            let (release, released) = mpsc::channel::<()>();
            let (done, order) = mpsc::channel();
            let report = |number| {
                let done = done.clone();
                move || done.send(number).unwrap()
            };
            let second = report(2);
            let blocked = move || released.recv().map(|()| second()).unwrap();
            run_in_order(vec![Box::new(report(1)), Box::new(blocked), Box::new(report(3))]);
            assert_eq!([order.recv(), order.recv()], [Ok(1), Ok(3)]);
            release.send(()).unwrap();
            assert_eq!(order.recv(), Ok(2));
        });
    }
}
