//! Replication throttling: rate limits for the replicas that a topic lists as throttled (KIP-73), and for replica
//! movement between log directories (KIP-113).
//!
//! A throttle never blocks: it reports whether the quota is exceeded, and the caller then skips the partition briefly.
//! `partition` checks it on the leader and `replication` on the follower (`ReplicationQuotaManager`).

pub mod meter;

use metadata::config::{BrokerKey, Properties, broker_keys};
use meter::RateMeter;
use protocol::ids::MonotonicMillis;
use runtime::sync::{Lock, LockRank};
use std::sync::atomic::{AtomicU64, Ordering};

/// A byte rate quota and its measured usage.
pub struct Throttle {
    bytes_per_second: AtomicU64,
    used: Lock<RateMeter>,
}

/// The three replication quotas of a broker.
pub struct Throttles {
    /// The quota for bytes that leaders send to out-of-sync followers.
    pub leaders: Throttle,
    /// The quota for bytes that out-of-sync followers fetch.
    pub followers: Throttle,
    /// The quota for bytes copied between log directories.
    pub moves: Throttle,
}

impl Throttle {
    fn new(properties: &Properties, windows: BrokerKey<u64>, window_seconds: BrokerKey<u64>) -> Self {
        let windows = usize::try_from(properties.value(windows)).unwrap_or(usize::MAX);
        let meter = RateMeter::new(windows, properties.value(window_seconds).saturating_mul(1_000));
        Self { bytes_per_second: AtomicU64::new(u64::MAX), used: Lock::new(LockRank::Throttle, meter) }
    }

    /// Sets the quota, in bytes per second.
    pub fn set_rate(&self, bytes_per_second: u64) {
        self.bytes_per_second.store(bytes_per_second, Ordering::Relaxed);
    }

    /// Records throttled bytes that were transferred.
    pub fn record(&self, bytes: u64, now: MonotonicMillis) {
        self.used.lock().record(bytes, now);
    }

    /// Returns whether the measured rate exceeds the quota.
    pub fn is_exceeded(&self, now: MonotonicMillis) -> bool {
        self.used.lock().exceeds(self.bytes_per_second.load(Ordering::Relaxed), now)
    }
}

impl Throttles {
    /// Creates the throttles, which are unlimited until the metadata sets a rate.
    pub fn new(properties: &Properties) -> Self {
        let throttle = || {
            Throttle::new(
                properties,
                broker_keys::REPLICATION_QUOTA_WINDOW_NUM,
                broker_keys::REPLICATION_QUOTA_WINDOW_SIZE_SECONDS,
            )
        };
        let moves = Throttle::new(
            properties,
            broker_keys::ALTER_LOG_DIRS_REPLICATION_QUOTA_WINDOW_NUM,
            broker_keys::ALTER_LOG_DIRS_REPLICATION_QUOTA_WINDOW_SIZE_SECONDS,
        );
        Self { leaders: throttle(), followers: throttle(), moves }
    }
}
