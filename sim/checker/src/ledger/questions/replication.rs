//! Pure. Which replicas can a partition rely on, and by which rules does it elect a leader?

use crate::ledger::{Batch, Ledger, Replica};
use metadata::config::{ElectionConfig, RecoveryStrategy};
use protocol::ids::{BrokerId, Offset, TopicPartition};

/// Compares what the metadata says about replicas with their true state.
#[derive(Clone, Copy)]
pub struct ReplicationView<'a> {
    pub(super) ledger: &'a Ledger,
}

impl<'a> ReplicationView<'a> {
    /// Returns whether the broker is running under the broker epoch that is registered in the metadata.
    pub fn is_current(self, broker: BrokerId) -> bool {
        let held = self.ledger.metadata.image.broker(broker).map(|registration| registration.epoch);
        self.ledger
            .nodes
            .get(broker)
            .is_some_and(|node| node.running && node.broker_epoch.is_some() && node.broker_epoch == held)
    }

    /// Returns whether the leader in the metadata has started, so that the ledger knows what it lacks.
    pub fn has_leader_started(self, tp: TopicPartition) -> bool {
        let started = self.ledger.committed.get(tp).and_then(|committed| committed.leader);
        self.ledger
            .metadata
            .image
            .partition(tp)
            .is_some_and(|state| state.leader.map(|id| (id, state.leader_epoch)) == started)
    }

    /// Returns the log that a broker has deleted because a reassignment removed its replica.
    pub fn unassigned_replica(self, broker: BrokerId, tp: TopicPartition) -> Option<&'a Replica> {
        let is_unassigned =
            self.ledger.metadata.image.partition(tp).is_some_and(|state| !state.replicas.contains(&broker));
        self.ledger.nodes.get(broker)?.deleted.get(&tp).filter(|_| is_unassigned)
    }

    /// Returns the number of in-sync replicas that a partition needs for an `acks=all` write.
    pub fn effective_min_isr(self, tp: TopicPartition) -> usize {
        self.min_isrs(tp).max().unwrap_or(1)
    }

    /// Returns the effective minimum ISR of a partition according to each controller.
    pub(super) fn min_isrs(self, tp: TopicPartition) -> impl Iterator<Item = usize> {
        let replicas = self.ledger.metadata.image.partition(tp).map_or(1, |state| state.replicas.len());
        self.election_configs(tp).map(move |config| config.min_insync_replicas.min(replicas))
    }

    /// Returns the current `min.insync.replicas` of a partition: that in the metadata, or else the value that its leader
    /// last reported.
    pub(super) fn current_min_isr(self, tp: TopicPartition) -> Option<usize> {
        let ledger = self.ledger;
        ledger.metadata.image.topic(tp.topic_id)?;
        ledger.metadata.configured_min_isr(tp).or_else(|| ledger.min_isr.reported(tp))
    }

    /// Returns whether a controller may elect a replica that lacks committed records without an operator's request.
    pub fn permits_unclean_election(self, tp: TopicPartition) -> bool {
        // Kafka elects the last known leader when the ISR and the ELR are empty, whatever its log has lost.
        self.enables_unclean_election(tp) || self.election_configs(tp).any(|config| !config.compares_logs)
    }

    /// Returns whether the topic has `unclean.leader.election.enable=true`, or the equivalent recovery strategy.
    pub fn enables_unclean_election(self, tp: TopicPartition) -> bool {
        self.election_configs(tp).any(|config| config.unclean_recovery_strategy == RecoveryStrategy::Aggressive)
    }

    /// Returns whether the topic has `unclean.recovery.strategy=None`, so that an unclean election needs an operator.
    pub fn disables_unclean_recovery(self, tp: TopicPartition) -> bool {
        self.election_configs(tp).any(|config| config.unclean_recovery_strategy == RecoveryStrategy::None)
    }

    /// Returns the config of the partition's topic on each controller.
    pub(super) fn election_configs(self, tp: TopicPartition) -> impl Iterator<Item = ElectionConfig> {
        let ledger = self.ledger;
        let topic = ledger.metadata.image.topic(tp.topic_id);
        let resolve = move |properties| Some(ElectionConfig::resolve(&ledger.metadata.image, properties, &topic?.name));
        ledger.setup.controller_properties.iter().filter_map(resolve)
    }

    /// Returns the base offset of the first corrupt batch that was read back altered, or could not be read back.
    pub(super) fn first_exposed_corruption(self, broker: BrokerId, partition: TopicPartition) -> Option<Offset> {
        let ledger = self.ledger;
        let log = ledger.nodes.replica(broker, partition).map(|replica| &replica.log);
        let is_intact = |offset: &Offset| {
            let held = log.and_then(|log| log.at(*offset));
            held.is_some_and(|held| {
                ledger.compaction.first_written_crc(partition, held.leader_epoch, *offset) == Some(held.crc)
            })
        };
        ledger.corruption.offsets(broker, partition).find(|offset| !is_intact(offset))
    }

    /// Returns the stored recovery point of a log that is about to be opened after a crash, if corruption extends to the
    /// records from there on. That is beyond the fault model, and the replica may lose them as in a power loss.
    pub fn corrupt_tail(self, broker: BrokerId, partition: TopicPartition) -> Option<Offset> {
        let replica = self.ledger.nodes.replica(broker, partition)?;
        let from = replica.recovered_from?;
        let is_corrupt = self.ledger.corruption.offsets(broker, partition).any(|offset| offset >= from);
        let is_hidden = replica.found_damaged.iter().any(|(_, to)| *to == from);
        (is_corrupt || is_hidden).then_some(from)
    }

    /// Returns whether the partition's leader has a corrupt batch that no other replica can replace.
    pub fn has_permanent_loss(self, tp: TopicPartition) -> bool {
        let Some(leader) = self.ledger.metadata.image.partition(tp).and_then(|state| state.leader) else {
            return false;
        };
        !self.ledger.guarantees.is_durable(tp) && !self.is_repairable(leader, tp)
    }

    /// Returns whether each corrupt batch of a replica is intact on another running one.
    pub fn is_repairable(self, broker: BrokerId, tp: TopicPartition) -> bool {
        self.repair_sources(broker, tp).iter().all(|sources| !sources.is_empty())
    }

    /// Returns, for each corrupt batch of a replica, the running replicas on which it is intact. Where tombstones may
    /// have expired, logs cannot always be joined, so one replica must have all of them. If corruption keeps a log from
    /// being opened, all of its batches count as corrupt.
    pub(super) fn repair_sources(self, broker: BrokerId, tp: TopicPartition) -> Vec<Vec<BrokerId>> {
        let ledger = self.ledger;
        let Some((state, own)) = ledger.metadata.image.partition(tp).zip(ledger.nodes.replica(broker, tp)) else {
            return Vec::new();
        };
        let is_compacted = ledger.compaction.history(tp).is_some_and(|cleaned| cleaned.has_removals());
        let has_intact = |id: BrokerId, batch: &Batch| {
            let is_intact = if is_compacted {
                ledger.corruption.first_offset(id, tp).is_none() && state.isr.contains(&id)
            } else {
                !ledger.corruption.is_corrupt_at(id, tp, batch.base_offset)
            };
            self.has_batch(id, tp, batch, own) && is_intact
        };
        let is_open = |id: BrokerId| ledger.nodes.replica(id, tp).is_some_and(|peer| !peer.is_closed);
        let sources = |batch: &Batch| {
            let intact = state.replicas.iter().copied().filter(|id| is_open(*id) && has_intact(*id, batch));
            (batch.end() > own.log_start_offset).then(|| intact.collect())
        };

        if own.is_closed && ledger.corruption.is_corrupt(broker, tp) {
            return own.log.between(own.log_start_offset, own.log_end_offset).iter().filter_map(sources).collect();
        }
        ledger.corruption.offsets(broker, tp).filter_map(|offset| own.log.at(offset)).filter_map(sources).collect()
    }

    /// Returns whether a running broker has as much of a batch as the replica `to` needs.
    fn has_batch(self, broker: BrokerId, tp: TopicPartition, batch: &Batch, to: &Replica) -> bool {
        let has = |peer: &Replica| {
            peer.log.at(batch.base_offset) == Some(batch)
                && peer.log_start_offset <= batch.base_offset.max(to.log_start_offset)
        };
        self.is_current(broker) && self.ledger.nodes.replica(broker, tp).is_some_and(has)
    }

    /// Returns whether a partition's leader has started, and all its replicas are intact and in the ISR.
    pub(in crate::ledger) fn is_fully_replicated(self, tp: TopicPartition) -> bool {
        let Some(state) = self.ledger.metadata.image.partition(tp) else { return false };
        let corruption = &self.ledger.corruption;
        let is_intact =
            |id: &BrokerId| state.isr.contains(id) && self.is_current(*id) && !corruption.is_corrupt(*id, tp);
        self.has_leader_started(tp) && state.replicas.iter().all(is_intact)
    }
}
