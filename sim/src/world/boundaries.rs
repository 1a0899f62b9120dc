//! Finds the boundaries of config keys in the present state of a run, for a step such as
//! `set orders retention.bytes=boundary(50%)-1`.
//!
//! Most values of a key change nothing: a `max.message.bytes` above every batch, or a `min.insync.replicas` below every
//! ISR. A value at a boundary takes effect at once, and on only a part of what exists. Looking does not change the run.

use super::SimCluster;
use crate::ledger::{Ledger, Replica};
use collections::SortedMap;
use metadata::{
    config::{broker_keys, topic_keys},
    image::PartitionImage,
};
use protocol::{
    ids::{BrokerId, TopicPartition},
    record_batch::BatchHeader,
};
use scenario::{AdminOperation, Boundary};

/// Returns the boundaries of a key in one partition.
type Finder = fn(&PartitionState<'_>) -> Vec<i64>;

/// The keys that have boundaries, each with the lowest value that lets the clients and the brokers get on.
const KEYS: [(&str, i64, Finder); 11] = [
    (topic_keys::MIN_INSYNC_REPLICAS.name(), 1, |partition| partition.isr_sizes()),
    (topic_keys::MAX_MESSAGE_BYTES.name(), 256, |partition| partition.batch_sizes()),
    (topic_keys::SEGMENT_BYTES.name(), 1_024, |partition| partition.segment_sizes.clone()),
    (topic_keys::RETENTION_BYTES.name(), 200, |partition| partition.sizes_from_each_segment()),
    (topic_keys::FLUSH_MESSAGES.name(), 1, |partition| partition.unflushed_counts()),
    (topic_keys::RETENTION_MS.name(), 500, |partition| partition.batch_ages_ms()),
    (topic_keys::SEGMENT_MS.name(), 500, |partition| partition.batch_ages_ms()),
    (topic_keys::DELETE_RETENTION_MS.name(), 50, |partition| partition.batch_ages_ms()),
    (topic_keys::MIN_COMPACTION_LAG_MS.name(), 1, |partition| partition.batch_ages_ms()),
    (topic_keys::MAX_COMPACTION_LAG_MS.name(), 1_000, |partition| partition.batch_ages_ms()),
    (broker_keys::PRODUCER_ID_EXPIRATION_MS.name(), 20, |partition| partition.producer_ages_ms()),
];

/// Returns whether a step can set this key to a [`Boundary`].
pub fn has_boundaries(key: &str) -> bool {
    KEYS.iter().any(|(name, ..)| *name == key)
}

/// A partition, and the log of its leader or else of its preferred replica.
struct PartitionState<'a> {
    ledger: &'a Ledger,
    tp: TopicPartition,
    state: &'a PartitionImage,
    broker: BrokerId,
    replica: &'a Replica,
    /// In bytes, from the oldest segment to the active one.
    segment_sizes: Vec<i64>,
}

impl SimCluster {
    /// Returns the operation with a number in the place of each [`Boundary`].
    ///
    /// # Errors
    /// Names a key that has no boundary now.
    pub fn resolve_boundaries(&self, operation: &AdminOperation) -> Result<AdminOperation, String> {
        let mut resolved = operation.clone();
        let (topic, configs) = match &mut resolved {
            AdminOperation::Set(topic, configs) => (Some(topic.as_str()), configs),
            AdminOperation::SetBroker(_, configs) => (None, configs),
            _ => return Ok(resolved),
        };
        for (key, value) in configs {
            if let Some(boundary) = Boundary::parse(value) {
                let number = self.value_at(boundary, topic, key);
                *value = number.ok_or_else(|| format!("{key} has no boundary"))?.to_string();
            }
        }
        Ok(resolved)
    }

    /// Looks at the partitions of one topic, or of all.
    fn value_at(&self, boundary: Boundary, topic: Option<&str>, key: &str) -> Option<i64> {
        let (_, least, find) = KEYS.iter().find(|(name, ..)| *name == key)?;
        let shared = self.shared.borrow();
        let ledger = &shared.checker.ledger;
        let image = &ledger.metadata.image;
        let topic_id = match topic {
            Some(name) => Some(image.topic_by_name(name)?.id),
            None => None,
        };

        let mut boundaries = Vec::new();
        for (tp, state) in image.partitions().filter(|(tp, _)| topic_id.is_none_or(|id| id == tp.topic_id)) {
            let broker = state.leader.unwrap_or(state.replicas[0]);
            let Some(replica) = ledger.nodes.replica(broker, tp) else { continue };
            let segments = shared.inspector.read_segments(ledger, broker, tp).unwrap_or_default();
            let segment_sizes = segments.iter().map(|bytes| bytes.len() as i64).collect();
            boundaries.extend(find(&PartitionState { ledger, tp, state, broker, replica, segment_sizes }));
        }
        Some(boundary.among(boundaries)?.max(*least))
    }
}

impl PartitionState<'_> {
    fn isr_sizes(&self) -> Vec<i64> {
        vec![self.state.isr.len() as i64]
    }

    fn unflushed_counts(&self) -> Vec<i64> {
        vec![self.replica.log_end_offset.0 - self.replica.synced.0]
    }

    /// Returns the size that the log would have if it began with each of its segments.
    fn sizes_from_each_segment(&self) -> Vec<i64> {
        (0..self.segment_sizes.len()).map(|first| self.segment_sizes[first..].iter().sum()).collect()
    }

    fn batch_sizes(&self) -> Vec<i64> {
        self.headers().map(|header| header.size() as i64).collect()
    }

    fn batch_ages_ms(&self) -> Vec<i64> {
        self.headers().map(|header| self.age_ms(header)).collect()
    }

    /// Returns the age of each producer's last batch.
    fn producer_ages_ms(&self) -> Vec<i64> {
        let mut ages = SortedMap::new();
        for header in self.headers().filter(|header| header.has_producer_id()) {
            ages.insert(header.producer_id, self.age_ms(header));
        }
        ages.into_values().collect()
    }

    fn headers(&self) -> impl Iterator<Item = &BatchHeader> {
        let retained = self.replica.log.between(self.replica.log_start_offset, self.replica.log_end_offset);
        retained.iter().filter_map(|batch| Some(&self.ledger.written.get(self.tp, batch)?.header))
    }

    fn age_ms(&self, header: &BatchHeader) -> i64 {
        let now_ms = self.ledger.setup.start_date_ms + self.ledger.clocks.wall_ms(self.broker, self.ledger.now);
        now_ms.saturating_sub(header.max_timestamp.0)
    }
}
