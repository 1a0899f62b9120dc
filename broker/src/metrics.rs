//! Broker metrics: lock-free counters, each updated with one relaxed atomic addition.
//!
//! Values that can be computed when metrics are scraped are not counted here: see `report`. Requests and connections
//! are counted in [`socket_server::metrics`].
//!
//! `tools/cli/src/http.rs` serves them all. Metrics are independent of the events in `event`, which have no
//! subscribers in a server.

use std::sync::atomic::{AtomicU64, Ordering};

/// A monotonically increasing counter.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Increments the counter by `count`.
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    /// Returns the current value.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The traffic counters of one replica since its log was opened.
#[derive(Debug, Default)]
pub struct ReplicaTraffic {
    /// Records appended by producers (`BrokerTopicMetrics.MessagesInPerSec`).
    pub messages_in: Counter,
    /// Bytes of batches appended by producers.
    pub bytes_in: Counter,
    /// Bytes of records sent to consumers.
    pub bytes_out: Counter,
    /// Bytes of batches replicated from the leader.
    pub replication_bytes_in: Counter,
    /// Bytes of records sent to followers.
    pub replication_bytes_out: Counter,
    /// Rejected produce batches.
    pub failed_produces: Counter,
    /// Rejected consumer fetches.
    pub failed_fetches: Counter,
}

/// The counters of the dead letters of share groups.
#[derive(Debug, Default)]
pub struct DeadLetterMetrics {
    /// Records that are committed in a dead-letter topic.
    pub written: Counter,
    /// Attempts that failed and are repeated.
    pub failed_attempts: Counter,
    /// Records that were archived without their dead letter, because their group no longer has a topic for it.
    pub dropped: Counter,
}

/// The counters of a leader's questions to transaction coordinators (Kafka's `AddPartitionsToTxnManager`).
#[derive(Debug, Default)]
pub struct VerificationMetrics {
    /// Completed verifications, each of which covers the new partitions of one request.
    pub count: Counter,
    /// Their total duration in microseconds.
    pub micros: Counter,
    /// Partitions that were not verified.
    pub failures: Counter,
}

/// The counters of a broker's requests to the object store.
#[derive(Debug, Default)]
pub struct RemoteMetrics {
    /// Requests that have ended.
    pub requests: Counter,
    /// Those that the store has refused or not answered. A missing object or an unmet condition does not count.
    pub failed_requests: Counter,
    /// Bytes of objects and manifests.
    pub uploaded_bytes: Counter,
    /// Bytes of objects, including those that were read ahead.
    pub downloaded_bytes: Counter,
}
