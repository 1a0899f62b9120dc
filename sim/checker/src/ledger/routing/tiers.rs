//! Pure. Routes what moves the two start offsets of a partition.

use crate::ledger::Ledger;
use broker_events::TierEvent;
use metadata::config::{tiering, topic_keys};
use metadata::image::Image;
use metadata::record::{ConfigResource, Record};
use protocol::ids::{BrokerId, Offset, TopicPartition};

fn is_tiered_in(image: &Image, tp: TopicPartition) -> bool {
    let topic = image.topic(tp.topic_id);
    topic.is_some_and(|topic| image.configs.of_topic(&topic.name, topic_keys::REMOTE_STORAGE_ENABLE) == Some(true))
}

impl Ledger {
    /// Returns whether the partition exists and has tiered storage, by the latest metadata.
    pub fn is_tiered(&self, tp: TopicPartition) -> bool {
        is_tiered_in(&self.metadata.image, tp)
    }

    /// Returns whether a broker that deletes up to `to` leaves the records to the object store. One that has not learnt of
    /// tiered storage yet still applies the total retention to its log.
    pub fn is_offloading(&self, broker: BrokerId, tp: TopicPartition, to: Offset) -> bool {
        let knows_of_tiering = self.is_tiered(tp) && is_tiered_in(self.metadata.image_of(broker), tp);
        knows_of_tiering || to <= self.objects.highest_end(tp)
    }

    /// Follows a metadata record that may disable tiered storage, or enable it again.
    pub(super) fn tiering_configured(&mut self, record: &Record) {
        let Record::Config { resource: ConfigResource::Topic(name), .. } = record else { return };
        let topic_id = self.metadata.image.topic_by_name(name).map(|topic| topic.id);
        let generation = tiering::generation(&self.metadata.image, name);

        let partitions: Vec<_> = self.objects.partitions().filter(|tp| Some(tp.topic_id) == topic_id).collect();
        for tp in partitions {
            self.objects.advance_to(tp, generation);
            if !self.is_tiered(tp) {
                self.local_start_advanced(tp, self.committed.deleted_below(tp));
            }
        }
    }

    pub(super) fn tier_event(&mut self, broker: BrokerId, event: &TierEvent) {
        let tp = event.partition;
        if let Some(replica) = self.nodes.node_mut(broker).replicas.get_mut(&tp) {
            replica.tiered_start = event.log_start_offset;
            replica.tier.clone_from(&event.tier);
        }
        if let Some(log_start_offset) = event.log_start_offset {
            self.committed.expire_below(tp, log_start_offset);
        } else if !self.is_tiered(tp) {
            self.local_start_advanced(tp, self.committed.deleted_below(tp));
        }
    }

    pub(super) fn replica_start_advanced(&mut self, broker: BrokerId, tp: TopicPartition, to: Offset) {
        self.local_start_advanced(tp, to);
        if !self.is_offloading(broker, tp, to) {
            self.committed.expire_below(tp, to);
        }
    }

    fn local_start_advanced(&mut self, tp: TopicPartition, to: Offset) {
        self.committed.delete_below(tp, to);
        if !self.is_tiered(tp) {
            self.committed.expire_below(tp, to);
        }
    }

    /// An empty replica may skip what a manifest has listed, although no replica has deleted it.
    pub(super) fn log_emptying(&mut self, tp: TopicPartition, at: Offset) {
        if Offset::ZERO < at && at <= self.objects.highest_end(tp) {
            self.local_start_advanced(tp, at);
        }
    }
}
