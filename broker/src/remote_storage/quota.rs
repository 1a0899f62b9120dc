//! A broker's limit on the rate of its uploads, or of its downloads (KIP-956).
//!
//! Each transfer starts when the rate has paid for the one before it. Kafka measures the rate over a few seconds instead,
//! and so exceeds a quota at which one object takes longer than that.

use runtime::sync::AsyncMutex;
use runtime::time::{self, Instant};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// How soon a waiting transfer notices a new rate.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Admits transfers in the order of their arrival. It has no limit until a rate is set.
pub struct TransferQuota {
    bytes_per_second: AtomicU64,
    /// The start and the size of the last transfer.
    last: AsyncMutex<Option<(Instant, u64)>>,
}

impl Default for TransferQuota {
    fn default() -> Self {
        Self { bytes_per_second: AtomicU64::new(u64::MAX), last: AsyncMutex::new(None) }
    }
}

impl TransferQuota {
    /// Sets the quota, also for the transfers that already wait.
    pub fn set_rate(&self, bytes_per_second: u64) {
        self.bytes_per_second.store(bytes_per_second.max(1), Ordering::Relaxed);
    }

    /// Waits until a transfer of this size may start.
    pub async fn admit(&self, bytes: u64) {
        let mut last = self.last.lock().await;
        while let Some((started_at, last_bytes)) = *last {
            let micros = last_bytes.saturating_mul(1_000_000) / self.bytes_per_second.load(Ordering::Relaxed);
            let remaining = Duration::from_micros(micros).saturating_sub(started_at.elapsed());
            if remaining.is_zero() {
                break;
            }
            time::sleep(remaining.min(PAUSE_MAX)).await;
        }
        *last = Some((time::now(), bytes));
    }
}
