//! How a fetch waits on many partitions at once: one bell that each of them can ring.
//!
//! It never looks at a log: whoever is woken reads again. Made by the handler of Fetch, rung by [`crate::partition`].

use runtime::{sync::Notify, time};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

/// How long a follower's fetch that has only a newer high watermark to tell waits for records to send along. While records
/// come more often than this, followers are told with them, and fetch no more often than without; on an idle partition
/// each follower is told once.
const HIGH_WATERMARK_LINGER: Duration = Duration::from_millis(10);

/// There may be more to read.
const READY: u8 = 1;
/// There is a high watermark that the sender does not know.
const STALE: u8 = 2;
/// Nobody waits any more.
const CANCELLED: u8 = 4;

struct FetchSignal {
    state: AtomicU8,
    wakeup: Notify,
}

/// A fetch that waits. Dropping it takes it back from every partition.
pub struct DelayedFetch(Arc<FetchSignal>);

/// A partition's end of a [`FetchWait`].
#[derive(Clone)]
pub struct FetchNotifier(Arc<FetchSignal>);

impl DelayedFetch {
    /// A wait that nothing has ended yet.
    #[expect(clippy::new_without_default, reason = "a wait is not a value that something defaults to")]
    pub fn new() -> Self {
        Self(Arc::new(FetchSignal { state: AtomicU8::new(0), wakeup: Notify::new() }))
    }

    /// Waits until a partition has more to read, or a high watermark that has gone untold long enough. The caller reads
    /// again, and waits anew (with a new wait) if that is not enough.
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

    /// Whether [`Self::ready`] would return without waiting.
    pub fn is_notified(&self) -> bool {
        self.0.state.load(Ordering::Acquire) & READY != 0
    }

    /// What a partition needs in order to end the wait.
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
    /// There may be more to read.
    pub fn notify(&self) {
        self.set_flag(READY);
    }

    /// There is a high watermark that the sender does not know.
    pub fn notify_high_watermark(&self) {
        self.set_flag(STALE);
    }

    /// Whether nobody waits any more.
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
