//! Delayed fetches: one fetch waits on many partitions through a signal that any of them can set.
//!
//! The signal carries no data: a woken fetch reads the logs again. Created by the Fetch handler and notified by
//! [`crate::partition`].

use runtime::{sync::Notify, time};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

/// How long a follower fetch waits for records when only the high watermark has changed. If records arrive more often
/// than this, the high watermark travels with them and causes no extra fetches. On an idle partition, each follower
/// gets one extra response.
const HIGH_WATERMARK_LINGER: Duration = Duration::from_millis(10);

/// Flag: more data may be available.
const READY: u8 = 1;
/// Flag: the follower's high watermark is out of date.
const STALE: u8 = 2;
/// Flag: the fetch is no longer waiting.
const CANCELLED: u8 = 4;

struct FetchSignal {
    state: AtomicU8,
    wakeup: Notify,
}

/// A fetch that waits for data. Dropping it cancels the wait on every partition.
pub struct DelayedFetch(Arc<FetchSignal>);

/// The handle with which a partition wakes a [`DelayedFetch`].
#[derive(Clone)]
pub struct FetchNotifier(Arc<FetchSignal>);

impl DelayedFetch {
    /// Creates a delayed fetch that has not been notified.
    #[expect(clippy::new_without_default, reason = "a delayed fetch has no meaningful default value")]
    pub fn new() -> Self {
        Self(Arc::new(FetchSignal { state: AtomicU8::new(0), wakeup: Notify::new() }))
    }

    /// Waits until a partition has more data, or a high watermark update has been pending for long enough. The caller
    /// then reads again, and creates a new delayed fetch if the data is still insufficient.
    pub async fn ready(&self) {
        loop {
            match self.0.state.load(Ordering::Acquire) {
                0 => self.0.wakeup.notified().await,
                STALE => {
                    if time::timeout(HIGH_WATERMARK_LINGER, self.0.wakeup.notified()).await.is_err() {
                        return;
                    }
                }
                _ => return,
            }
        }
    }

    /// Returns whether [`Self::ready`] would return immediately.
    pub fn is_notified(&self) -> bool {
        self.0.state.load(Ordering::Acquire) & READY != 0
    }

    /// Returns a notifier to register with a partition.
    pub fn notifier(&self) -> FetchNotifier {
        FetchNotifier(self.0.clone())
    }
}

impl Drop for DelayedFetch {
    fn drop(&mut self) {
        self.0.state.fetch_or(CANCELLED, Ordering::Release);
    }
}

impl FetchNotifier {
    /// Signals that more data may be available.
    pub fn notify(&self) {
        self.set_flag(READY);
    }

    /// Signals that the follower's high watermark is out of date.
    pub fn notify_high_watermark(&self) {
        self.set_flag(STALE);
    }

    /// Returns whether the fetch has stopped waiting.
    pub fn is_cancelled(&self) -> bool {
        self.0.state.load(Ordering::Acquire) & CANCELLED != 0
    }

    fn set_flag(&self, flag: u8) {
        let before = self.0.state.fetch_or(flag, Ordering::AcqRel);
        if before & flag == 0 {
            self.0.wakeup.notify_one();
        }
    }
}
