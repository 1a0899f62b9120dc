//! Broker metrics: lock-free counters, each updated with one relaxed atomic addition.
//!
//! Values that can be computed when metrics are scraped are not counted here: see `report`.
//!
//! `crates/cli/src/http.rs` serves both. Metrics are independent of the events in `event`, which have no subscribers in a
//! server.

use protocol::api::{API_TABLE, Api};
use std::sync::atomic::{AtomicU64, Ordering};

/// The number of slots for Kafka's API keys, all of which are below this value.
const KAFKA_KEYS: usize = 128;
/// The first of gregor's internal API keys.
const INTERNAL_KEYS_FROM: i16 = 20_000;
const INTERNAL_KEYS: usize = 16;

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

/// The broker-wide counters, which belong to no partition.
#[derive(Debug)]
pub struct BrokerMetrics {
    requests: Vec<Counter>,
    /// Accepted connections.
    pub connections: Counter,
    /// The number of connections closed since the broker started.
    pub connections_closed: Counter,
}

impl Default for BrokerMetrics {
    fn default() -> Self {
        let requests = (0..KAFKA_KEYS + INTERNAL_KEYS).map(|_| Counter::default()).collect();
        Self { requests, connections: Counter::default(), connections_closed: Counter::default() }
    }
}

impl BrokerMetrics {
    /// Counts one request for `api`, before the request is handled.
    pub fn request(&self, api: &Api) {
        if let Some(counter) = self.requests.get(slot(api)) {
            counter.add(1);
        }
    }

    /// Returns the request count of each API, omitting APIs without requests.
    pub fn requests(&self) -> impl Iterator<Item = (&'static str, u64)> + '_ {
        let counts = API_TABLE.iter().map(|api| (api.name, self.requests.get(slot(api)).map_or(0, Counter::get)));
        counts.filter(|(_, count)| *count > 0)
    }
}

fn slot(api: &Api) -> usize {
    let key = api.key.0;
    let index =
        if key < INTERNAL_KEYS_FROM { i32::from(key) } else { KAFKA_KEYS as i32 + i32::from(key - INTERNAL_KEYS_FROM) };
    usize::try_from(index).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn metrics_count_requests_separately_for_each_api() {
        let metrics = BrokerMetrics::default();
        let slots: BTreeSet<usize> = API_TABLE.iter().map(slot).collect();
        assert_eq!(slots.len(), API_TABLE.len());
        for api in API_TABLE {
            metrics.request(api);
        }
        assert!(metrics.requests().eq(API_TABLE.iter().map(|api| (api.name, 1))));
    }
}
