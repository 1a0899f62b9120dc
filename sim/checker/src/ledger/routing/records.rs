//! Pure. Routes each metadata record, when the first node applies it.

use crate::{
    event::Budget,
    ledger::{
        Ledger,
        metadata::{changed_partition, configured_min_isr},
    },
};
use metadata::{
    config::topic_keys::MIN_INSYNC_REPLICAS,
    image::Image,
    record::{LeaderRecoveryState, Record},
};
use protocol::ids::{BrokerId, MetadataOffset, TopicPartition};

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

        let relies_on_other_machine = self.guarantees.relies_on_other_machine(tp);
        if relies_on_other_machine && !self.has_complete_candidate(tp) {
            self.guarantees.give_up(tp);
        }
        if (relies_on_other_machine || self.guarantees.is_exposed(tp)) && self.replication().is_fully_replicated(tp) {
            self.guarantees.end_exposure(tp);
        }
    }

    /// Returns whether a replica that an election would wait for has lost nothing. A machine's power loss can take
    /// `min.insync.replicas` copies at once, and the last one can drop out of the ISR before those are fenced.
    fn has_complete_candidate(&self, tp: TopicPartition) -> bool {
        let Some(state) = self.metadata.image.partition(tp) else { return true };
        let is_complete = |id: &BrokerId| self.nodes.replica(*id, tp).is_none_or(|replica| !replica.lost_needed_data);
        state.isr.iter().chain(&state.elr).chain(&state.last_known_elr).any(is_complete)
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
                self.objects.leader_lost(tp);
            }
            // The controller no longer waits for this broker, which may have the only copy of a record.
            Record::UnregisterBroker { broker_id, .. } if self.setup.budget == Budget::Beyond => {
                let hosted = before.partitions().filter(|(_, state)| state.replicas.contains(broker_id));
                self.end_guarantees(hosted.map(|(tp, _)| tp).collect());
            }
            Record::Config { name, .. } if name == MIN_INSYNC_REPLICAS.name() => {
                let image = &self.metadata.image;
                let partitions = image.partitions().map(|(tp, _)| tp);
                for tp in Vec::from_iter(partitions.filter(|tp| self.relies_on_lost_data_now(*tp, before))) {
                    self.guarantees.give_up(tp);
                }
            }
            _ => {}
        }
    }

    /// Returns whether `min.insync.replicas` has just fallen to the size of the ISR, which clears the ELR (KIP-966),
    /// while each member of the ISR has lost data. No budget can prevent that: the request may arrive at any time.
    fn relies_on_lost_data_now(&self, tp: TopicPartition, before: &Image) -> bool {
        let image = &self.metadata.image;
        let (Some(topic), Some(state)) = (image.topic(tp.topic_id), image.partition(tp)) else { return false };
        let is_enough = |image: &Image| configured_min_isr(image, &topic.name).unwrap_or(1) <= state.isr.len();
        let has_lost_data = |id: &BrokerId| {
            self.corruption.is_corrupt(*id, tp) || self.nodes.replica(*id, tp).is_some_and(|replica| replica.lost_data)
        };
        is_enough(image) && !is_enough(before) && state.isr.iter().all(has_lost_data)
    }
}
