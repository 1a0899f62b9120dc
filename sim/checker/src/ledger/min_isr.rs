//! Pure. The values that `min.insync.replicas` has had. A record is only as durable as the lowest of them makes it.

use super::metadata::{changed_partition, configured_min_isr};
use collections::SortedMap;
use metadata::{
    config::topic_keys,
    image::Image,
    record::{ConfigResource, Record},
};
use protocol::ids::{TopicId, TopicPartition};

/// The minimum ISR of each partition, as configured and as its leaders have applied it.
#[derive(Default)]
pub struct MinIsrHistory {
    /// `min(min.insync.replicas, replicas)` of each partition, as last reported by its leader.
    reported: SortedMap<TopicPartition, usize>,
    /// The lowest value that `reported` has had. It bounds the durability guarantee of acknowledged records.
    lowest: SortedMap<TopicPartition, usize>,
    /// The lowest `min.insync.replicas` ever configured for each topic that was created with that config.
    lowest_configured: SortedMap<TopicId, usize>,
    /// The lowest replication factor that each partition has had.
    lowest_replica_count: SortedMap<TopicPartition, usize>,
    highest_replica_count: SortedMap<TopicPartition, usize>,
}

impl MinIsrHistory {
    /// Returns the effective minimum ISR that a partition's leader has last reported.
    pub fn reported(&self, tp: TopicPartition) -> Option<usize> {
        self.reported.get(&tp).copied()
    }

    /// Returns the lowest effective minimum ISR that a partition is known to have had.
    pub(super) fn lowest(&self, tp: TopicPartition) -> Option<usize> {
        self.lowest.get(&tp).copied()
    }

    /// Returns a lower bound on the replicas that must have each committed record, independent of the leader.
    pub fn lower_bound(&self, tp: TopicPartition) -> usize {
        let min_isr = self.lowest_configured.get(&tp.topic_id).copied().unwrap_or(1);
        min_isr.min(self.lowest_replica_count.get(&tp).copied().unwrap_or(1))
    }

    /// Returns the most replicas that a partition has had. No leader has ever needed a larger ISR.
    pub fn highest_replica_count(&self, tp: TopicPartition) -> usize {
        self.highest_replica_count.get(&tp).copied().unwrap_or(usize::MAX)
    }

    pub(super) fn leader_reported(&mut self, tp: TopicPartition, min_isr: usize, image: &Image) {
        // The leader may not have seen a lower replication factor yet.
        let replicas = image.partition(tp).map_or(min_isr, |state| state.replicas.len());
        let min_isr = min_isr.min(replicas);
        if self.reported.insert(tp, min_isr) != Some(min_isr) {
            let lowest = self.lowest.entry(tp).or_insert(min_isr);
            *lowest = (*lowest).min(min_isr);
        }
    }

    /// Follows a metadata record, which `image` includes.
    pub(super) fn apply(&mut self, record: &Record, image: &Image) {
        if let Some(tp) = changed_partition(record)
            && let Some(state) = image.partition(tp)
        {
            self.cap(tp, state.replicas.len());
            let highest = self.highest_replica_count.entry(tp).or_default();
            *highest = (*highest).max(state.replicas.len());
        }
        if let Record::Config { resource, name, .. } = record
            && name == topic_keys::MIN_INSYNC_REPLICAS.name()
        {
            if let ConfigResource::Topic(topic) = resource {
                self.topic_configured(topic, image);
            } else {
                for topic in image.topics() {
                    self.topic_configured(&topic.name, image);
                }
            }
        }
    }

    /// The effective minimum ISR is capped by the replication factor, even before the leader reports it.
    fn cap(&mut self, tp: TopicPartition, replica_count: usize) {
        let lowest_count = self.lowest_replica_count.entry(tp).or_insert(replica_count);
        *lowest_count = (*lowest_count).min(replica_count);
        for values in [&mut self.reported, &mut self.lowest] {
            if let Some(min_isr) = values.get_mut(&tp) {
                *min_isr = (*min_isr).min(replica_count);
            }
        }
    }

    /// Records a topic's `min.insync.replicas`. While it is low, the ISR may shrink to the leader with an empty ELR
    /// (KIP-966), so the guarantee is weakened even if no record is acknowledged meanwhile.
    fn topic_configured(&mut self, topic: &str, image: &Image) {
        let min_isr = configured_min_isr(image, topic).unwrap_or(1);
        let Some(topic) = image.topic_by_name(topic) else { return };
        match self.lowest_configured.get_mut(&topic.id) {
            Some(lowest) => *lowest = (*lowest).min(min_isr),
            // A topic that was created without the config used the broker default until now.
            None if topic.partitions().next().is_none() => {
                self.lowest_configured.insert(topic.id, min_isr);
            }
            None => {}
        }
        for (partition, state) in topic.partitions() {
            let tp = TopicPartition { topic_id: topic.id, partition };
            let effective = min_isr.min(state.replicas.len());
            let lowest = self.lowest.entry(tp).or_insert(effective);
            *lowest = (*lowest).min(effective);
        }
    }
}
