//! Pure. Routes each metadata record, when the first node applies it.

use crate::{
    event::Budget,
    ledger::{Ledger, metadata::changed_partition},
};
use metadata::{
    image::Image,
    record::{LeaderRecoveryState, Record},
};
use protocol::ids::{MetadataOffset, TopicPartition};

impl Ledger {
    pub(super) fn metadata_record(&mut self, offset: MetadataOffset, record: &Record) {
        if offset < self.metadata.image.offset() {
            return;
        }
        let before = self.metadata.image.clone();
        self.metadata.apply(offset, record);
        self.setup.apply(record);
        self.access.apply(offset, record);
        self.min_isr.apply(record, &self.metadata.image);
        self.health.apply(record, &self.metadata.image, self.now);
        self.sessions.apply(record);
        self.tiering_configured(record);

        if let Some(tp) = changed_partition(record) {
            self.count_partition_change(tp, &before);
            self.partition_changed(tp);
        }
        self.check_guarantees_after(record, &before);
        self.metadata.new_record = Some((offset, record.clone(), before));
    }

    fn count_partition_change(&mut self, tp: TopicPartition, before: &Image) {
        let (Some(old), Some(new)) = (before.partition(tp), self.metadata.image.partition(tp)) else { return };
        self.changes.isr_written(&old.isr, &new.isr);
        self.changes.leader_written(old.leader, new.leader);
    }

    fn partition_changed(&mut self, tp: TopicPartition) {
        let Some(state) = self.metadata.image.partition(tp) else { return };
        let isr = state.isr.clone();
        // An election can make a replica the only member of the ISR without any leader having compared their logs.
        let is_only_elected = isr.len() == 1 && !self.replication().has_leader_started(tp);
        for member in isr {
            if !self.replication().is_current(member) {
                continue;
            }
            self.nodes.replica_mut(member, tp).joined_isr();
            self.clear_repaired_corruption(member, tp);
            if !is_only_elected {
                self.losses.replica_rejoined(member, tp);
            }
        }

        if self.guarantees.is_exposed(tp) && self.replication().is_fully_replicated(tp) {
            self.guarantees.end_exposure(tp);
        }
    }

    /// Ends the guarantee of the partitions for which a metadata record gives it up. `before` is the earlier image.
    fn check_guarantees_after(&mut self, record: &Record, before: &Image) {
        match record {
            Record::PartitionChange { topic_id, partition, leader: Some(Some(leader)), .. } => {
                let tp = TopicPartition { topic_id: *topic_id, partition: *partition };
                let (Some(old), Some(new)) = (before.partition(tp), self.metadata.image.partition(tp)) else { return };
                let is_unclean = new.leader_recovery_state == LeaderRecoveryState::Recovering
                    && !old.isr.contains(leader)
                    && !old.elr.contains(leader);
                if is_unclean
                    && (self.guarantees.has_unclean_request(tp) || self.replication().permits_unclean_election(tp))
                {
                    self.guarantees.request_unclean_election(tp, self.now);
                    self.guarantees.expose(tp);
                }
            }
            Record::PartitionChange { topic_id, partition, leader: Some(None), .. } => {
                let tp = TopicPartition { topic_id: *topic_id, partition: *partition };
                self.guarantees.leader_lost(tp, self.now);
            }
            // The controller no longer waits for this broker, which may have the only copy of a record.
            Record::UnregisterBroker { broker_id, .. } if self.setup.budget == Budget::Beyond => {
                let hosted = before.partitions().filter(|(_, state)| state.replicas.contains(broker_id));
                self.end_guarantees(hosted.map(|(tp, _)| tp).collect());
            }
            _ => {}
        }
    }
}
