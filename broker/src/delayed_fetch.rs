//! The wait of a fetch that has too little data. Its replicas, its share partitions and its downloads from the object
//! store can each wake it.

use runtime::sync::Notify;
use runtime::time;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

/// How long a follower fetch waits for records when only the high watermark has changed. If records arrive more often
/// than this, the high watermark travels with them and causes no extra fetches. On an idle partition, each follower
/// gets one extra response.
const HIGH_WATERMARK_LINGER: Duration = Duration::from_millis(10);

/// Flag of a delayed fetch: more data may be available.
pub(crate) const READY: u8 = 1;

/// Flag of a delayed fetch: the follower's high watermark is out of date.
pub(crate) const STALE: u8 = 2;

/// A fetch that waits for data. Dropping it cancels the wait on every partition.
pub struct DelayedFetch {
    flags: AtomicU8,
    wakeup: Notify,
}

impl DelayedFetch {
    /// Creates a delayed fetch to pass to [`crate::partition::Replica::delay_fetch`] for each of its partitions.
    pub fn new() -> Arc<Self> {
        Arc::new(Self { flags: AtomicU8::new(0), wakeup: Notify::new() })
    }

    /// Waits until a partition has more data, or a high watermark update has been pending for long enough. The caller
    /// then reads again, and creates a new delayed fetch if the data is still insufficient.
    pub async fn ready(&self) {
        loop {
            match self.flags.load(Ordering::Acquire) {
                0 => self.wakeup.notified().await,
                STALE => {
                    if time::timeout(HIGH_WATERMARK_LINGER, self.wakeup.notified()).await.is_err() {
                        return;
                    }
                }
                _ => return,
            }
        }
    }

    /// Returns whether [`Self::ready`] would return immediately.
    pub fn is_notified(&self) -> bool {
        self.flags.load(Ordering::Acquire) & READY != 0
    }

    /// Signals that more data may be available.
    pub(crate) fn notify(&self) {
        self.set_flag(READY);
    }

    /// Signals that the follower's high watermark is out of date.
    pub(crate) fn notify_stale(&self) {
        self.set_flag(STALE);
    }

    /// Returns the flags, and clears them.
    #[cfg(test)]
    pub(crate) fn take_flags(&self) -> u8 {
        self.flags.swap(0, Ordering::AcqRel)
    }

    fn set_flag(&self, flag: u8) {
        if self.flags.fetch_or(flag, Ordering::AcqRel) & flag == 0 {
            self.wakeup.notify_one();
        }
    }
}
