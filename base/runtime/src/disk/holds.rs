//! How long the holders of a [`super::DiskLock`] take, and whom they keep waiting.

use crate::{
    sync::Notify,
    time::{self, Instant},
};
use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    time::Duration,
};

/// The duration from which a hold is slow. An append to the page cache takes microseconds.
const SLOW_AFTER: Duration = Duration::from_millis(10);
/// A lock stays slow for as long as its last slow hold took, up to this limit.
const SLOW_FOR_MAX: Duration = Duration::from_millis(400);
/// The readers' turn is that time divided by this, so that it costs the writers at most a fifth of theirs.
const READERS_TURN_DIVISOR: u32 = 4;
const NOT_HELD: u64 = u64::MAX;

/// The holds of one lock. Times are in nanoseconds of [`time::now`].
pub(crate) struct LockHolds {
    held_since: AtomicU64,
    /// The end of the last slow hold. Only in a simulation, where no call blocks, can it be in the future.
    released_at: AtomicU64,
    slow_until: AtomicU64,
    /// Whether a caller has been kept waiting since the readers' last turn.
    is_turn_wanted: AtomicBool,
    /// Notified at the end of a slow hold.
    released: Notify,
}

impl LockHolds {
    pub(super) fn new() -> Self {
        Self {
            held_since: AtomicU64::new(NOT_HELD),
            released_at: AtomicU64::new(0),
            slow_until: AtomicU64::new(0),
            is_turn_wanted: AtomicBool::new(false),
            released: Notify::new(),
        }
    }

    /// Records the start of a hold. The caller has the lock.
    pub(crate) fn begin(&self) {
        self.held_since.store(time::now().as_nanos(), SeqCst);
    }

    /// Records the end of the hold. The caller still has the lock.
    pub(crate) fn end(&self) {
        let since = Instant::from_nanos(self.held_since.swap(NOT_HELD, SeqCst));
        self.record(since, time::now());
    }

    pub(super) fn record(&self, since: Instant, until: Instant) {
        if until - since >= SLOW_AFTER {
            self.released_at.store(until.as_nanos(), SeqCst);
            self.slow_until.fetch_max((until + (until - since).min(SLOW_FOR_MAX)).as_nanos(), SeqCst);
            self.released.notify_waiters();
        }
    }

    /// Returns the age of the current hold.
    pub(super) fn held_for(&self) -> Option<Duration> {
        let since = self.held_since.load(SeqCst);
        (since != NOT_HELD).then(|| Instant::from_nanos(since).elapsed())
    }

    /// Returns whether a slow hold is in progress.
    pub(super) fn is_busy(&self) -> bool {
        self.held_for() >= Some(SLOW_AFTER) || time_until(&self.released_at).is_some()
    }

    /// Returns whether the lock has just had a slow hold, or kept a caller waiting.
    pub(super) fn is_slow(&self) -> bool {
        time_until(&self.slow_until).is_some()
    }

    /// Waits for the end of the slow hold, if there is one.
    pub(super) async fn released(&self) {
        let released = self.released.notified();
        if let Some(rest) = time_until(&self.released_at) {
            time::sleep(rest).await;
        } else if self.is_busy() {
            released.await;
        }
    }

    /// Makes the next writer wait for a turn of the readers.
    pub(super) fn want_turn(&self) {
        self.is_turn_wanted.store(true, SeqCst);
        self.slow_until.fetch_max((time::now() + SLOW_AFTER).as_nanos(), SeqCst);
    }

    /// Returns for how long a writer must leave the lock to the readers, if they want a turn.
    pub(super) fn grant_turn(&self) -> Option<Duration> {
        let turn = time_until(&self.slow_until)? / READERS_TURN_DIVISOR;
        self.is_turn_wanted.swap(false, SeqCst).then_some(turn)
    }
}

/// Returns the time until a future instant. Does not read the clock for one that was never set.
fn time_until(instant: &AtomicU64) -> Option<Duration> {
    let instant = Some(instant.load(SeqCst)).filter(|nanos| *nanos > 0)?;
    Some(Instant::from_nanos(instant) - time::now()).filter(|rest| !rest.is_zero())
}
