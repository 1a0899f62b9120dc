//! A virtual clock. Shuttle has none: its `sleep` returns at once, and its timeouts never expire.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    future::poll_fn,
    mem::ManuallyDrop,
    ops::{Add, Sub},
    task::{Poll, Waker},
};
use tokio::sync::oneshot;

pub use std::time::Duration;

#[derive(Default)]
struct Clock {
    now: Instant,
    /// Dropping a sender ends its sleep.
    timers: BTreeMap<Instant, Vec<oneshot::Sender<()>>>,
    /// Wakes the clock's task when there is a new timer.
    task: Option<Waker>,
}

thread_local! {
    /// All threads of a run share this, because shuttle runs them on one thread of the operating system.
    /// It has no destructor, which would wake the sleepers of a failed run after shuttle has gone.
    static CLOCK: RefCell<ManuallyDrop<Clock>> = RefCell::default();
}

/// Sets the clock to zero, and starts its task. Each time that the task is scheduled, time jumps to the next timer.
pub fn start_clock() {
    CLOCK.with_borrow_mut(|clock| **clock = Clock::default());
    shuttle::future::spawn(poll_fn(|context| {
        CLOCK.with_borrow_mut(|clock| match clock.timers.pop_first() {
            Some((deadline, expired)) => {
                clock.now = deadline;
                drop(expired);
                context.waker().wake_by_ref();
            }
            None => clock.task = Some(context.waker().clone()),
        });
        Poll::<()>::Pending
    }));
}

/// Reads the clock. Other threads may run first.
pub fn now() -> Instant {
    crate::thread::allow_preemption();
    CLOCK.with_borrow(|clock| clock.now)
}

/// Waits until the clock has advanced by `duration`.
pub async fn sleep(duration: Duration) {
    let (timer, expired) = oneshot::channel();
    CLOCK.with_borrow_mut(|clock| {
        let deadline = clock.now + duration;
        clock.timers.entry(deadline).or_default().push(timer);
        if let Some(task) = clock.task.take() {
            task.wake();
        }
    });
    let _ = expired.await;
}

/// Returns `None` if `future` takes longer than `duration`.
pub async fn timeout<F: Future>(duration: Duration, future: F) -> Option<F::Output> {
    tokio::select! {
        biased;
        output = future => Some(output),
        () = sleep(duration) => None,
    }
}

/// The time since the start of the run. It replaces the `Instant` of both `std` and `runtime`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Instant(Duration);

impl Instant {
    pub fn now() -> Self {
        now()
    }

    pub fn from_nanos(nanos: u64) -> Self {
        Self(Duration::from_nanos(nanos))
    }

    pub fn as_nanos(self) -> u64 {
        self.0.as_nanos().try_into().expect("a run does not last for centuries")
    }

    pub fn elapsed(self) -> Duration {
        now() - self
    }

    pub fn saturating_duration_since(self, earlier: Self) -> Duration {
        self - earlier
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0 + duration)
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}
