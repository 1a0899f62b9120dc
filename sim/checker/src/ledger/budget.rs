//! Pure. The fault budget: decides whether another fault can be injected without exceeding the durability guarantee.

use super::{Batch, Ledger, Replica};
use crate::event::Budget;
use collections::{SortedMap, SortedSet};
use metadata::{config::topic_keys, image::PartitionImage, record::ConfigResource};
use protocol::ids::{BrokerId, Offset, TopicPartition};
use storage::event::LogEvent;

/// The bit flips that were injected into one replica's log.
#[derive(Clone, Debug, Default)]
pub(super) struct ReplicaCorruption {
    /// The base offsets of the corrupt batches.
    offsets: SortedSet<Offset>,
    /// Those that a truncation has removed while earlier ones stayed.
    truncated: SortedSet<Offset>,
    /// Whether the corrupt batches have been removed, and the replica has not rejoined the ISR since.
    removed: bool,
    /// The upper bound (exclusive) of the offsets that were lost with the corrupt batches.
    lost_below: Offset,
}

impl Ledger {
    /// Returns whether a crash of `broker` keeps the durability guarantee of all its partitions. Once any replica has
    /// lost unsynced bytes, at most `min.insync.replicas - 1` replicas may be catching up after an unclean shutdown
    /// (KIP-966). The controller cannot distinguish a killed process from a power loss, so both count; as long as no
    /// data was lost, any number may be killed. A corrupt replica counts as having lost data until it is re-replicated.
    ///
    /// `at_risk` lists the brokers that may crash at any time, each with whether that crash may lose future writes.
    pub fn may_crash(&self, broker: BrokerId, power: bool, at_risk: &SortedMap<BrokerId, bool>) -> bool {
        let Some(node) = self.nodes.get(&broker).filter(|_| self.budget != Budget::Beyond) else { return true };
        node.replicas.keys().all(|tp| self.tolerates_crash(broker, *tp, power, at_risk))
    }

    /// The rule of [`Self::may_crash`] for one partition, whatever the budget.
    pub(super) fn tolerates_crash(
        &self,
        broker: BrokerId,
        tp: TopicPartition,
        power: bool,
        at_risk: &SortedMap<BrokerId, bool>,
    ) -> bool {
        let Some(own) = self.replica(broker, tp) else { return true };
        let lossy = (power && (own.log_end_offset > own.synced || at_risk.get(&broker) == Some(&true)))
            || own.lost_data
            || self.corruption.contains_key(&(broker, tp))
            || self.others(broker, tp, at_risk).lossy;
        !lossy || self.tolerates_lost_replica(broker, tp, at_risk)
    }

    /// Returns whether a partition keeps its guarantee if its replica on `broker` loses data.
    pub(super) fn tolerates_lost_replica(
        &self,
        broker: BrokerId,
        tp: TopicPartition,
        at_risk: &SortedMap<BrokerId, bool>,
    ) -> bool {
        let others = self.others(broker, tp, at_risk);
        1 + others.unclean.len() < self.guaranteed_copies(tp) && self.has_complete_peer(broker, tp, &others.unclean)
    }

    /// Returns whether the ISR or the ELR has a member other than `broker` and those in `unclean`.
    ///
    /// `min.insync.replicas` alone does not ensure that. As in Kafka, cancelling a reassignment removes the adding
    /// replicas from the ISR, however few members remain, and no replica takes their place in the ELR. A cancellation
    /// may also follow the fault, so a budget that withholds faults does not rely on an adding replica.
    fn has_complete_peer(&self, broker: BrokerId, tp: TopicPartition, unclean: &SortedSet<BrokerId>) -> bool {
        let Some(state) = self.image.partition(tp) else { return true };
        let counts = |id: &BrokerId| self.budget == Budget::Beyond || !state.adding_replicas.contains(id);
        state.isr.iter().chain(&state.elr).any(|id| *id != broker && !unclean.contains(id) && counts(id))
    }

    /// Returns whether `broker` may lose all its data, which adds one replica with data loss to each of its partitions.
    pub fn may_lose_disk(&self, broker: BrokerId, at_risk: &SortedMap<BrokerId, bool>) -> bool {
        let Some(node) = self.nodes.get(&broker) else { return true };
        self.may_lose(broker, node.replicas.keys(), at_risk)
    }

    /// Like [`Self::may_lose_disk`], but only for the logs of these partitions.
    pub fn may_lose<'a>(
        &self,
        broker: BrokerId,
        partitions: impl IntoIterator<Item = &'a TopicPartition>,
        at_risk: &SortedMap<BrokerId, bool>,
    ) -> bool {
        self.budget == Budget::Beyond
            || partitions.into_iter().all(|tp| self.tolerates_lost_replica(broker, *tp, at_risk))
    }

    /// Returns whether the cluster can permanently lose `broker` in addition to the brokers in `gone`: the acknowledged
    /// records exist elsewhere, another broker leads each of its partitions, and enough replicas remain to acknowledge
    /// new writes. `at_risk` is as for [`Self::may_crash`].
    pub fn tolerates_loss_of(
        &self,
        broker: BrokerId,
        gone: &SortedSet<BrokerId>,
        at_risk: &SortedMap<BrokerId, bool>,
    ) -> bool {
        let remains = |id: &&BrokerId| **id != broker && !gone.contains(id);
        let is_intact = |leader: BrokerId, tp| {
            self.replica(leader, tp).is_some() && !self.others(broker, tp, at_risk).unclean.contains(&leader)
        };
        let is_available = |(tp, state): (TopicPartition, &PartitionImage)| {
            let min_isr = self.current_min_isr(tp).unwrap_or(state.replicas.len()).min(state.replicas.len());
            let is_led = |leader| leader != broker && self.is_current(leader) && is_intact(leader, tp);
            let remaining = state.replicas.iter().filter(remains).count();
            state.leader.is_some_and(is_led) && !state.is_reassigning() && remaining >= min_isr
        };
        let mut hosted = self.image.partitions().filter(|(_, state)| state.replicas.contains(&broker));
        hosted.all(is_available)
    }

    /// Returns whether every partition of `broker` stays writable if it crashes: at least `min.insync.replicas` other
    /// replicas are in the ISR.
    pub fn stays_writable_without(&self, broker: BrokerId) -> bool {
        let is_available = |(tp, state): (TopicPartition, &PartitionImage)| {
            let min_isr = self.current_min_isr(tp).unwrap_or(state.replicas.len()).min(state.replicas.len());
            let others = state.isr.iter().filter(|id| **id != broker && self.is_current(**id)).count();
            !state.is_reassigning() && !self.has_permanent_loss(tp) && others >= min_isr.max(1)
        };
        let mut hosted = self.image.partitions().filter(|(_, state)| state.replicas.contains(&broker));
        hosted.all(is_available)
    }

    /// Returns whether `min.insync.replicas` requires every replica of some partition that this broker hosts.
    pub fn is_required_by_min_isr(&self, broker: BrokerId) -> bool {
        self.image
            .partitions()
            .filter(|(_, state)| state.replicas.contains(&broker))
            .any(|(tp, state)| self.configured_min_isr(tp).is_some_and(|min_isr| min_isr >= state.replicas.len()))
    }

    fn configured_min_isr(&self, tp: TopicPartition) -> Option<usize> {
        let resource = ConfigResource::Topic(self.image.topic(tp.topic_id)?.name.to_string());
        self.image.configs.get(&resource, topic_keys::MIN_INSYNC_REPLICAS.name())?.parse().ok()
    }

    /// Returns the current `min.insync.replicas` of a partition: the topic config, or else the value that its leader
    /// last reported.
    fn current_min_isr(&self, tp: TopicPartition) -> Option<usize> {
        self.image.topic(tp.topic_id)?;
        self.configured_min_isr(tp).or_else(|| self.min_isr.get(&tp).copied())
    }

    /// Returns the number of in-sync replicas that a partition needs for an `acks=all` write.
    pub fn effective_min_isr(&self, tp: TopicPartition) -> usize {
        self.min_isrs(tp).max().unwrap_or(1)
    }

    /// Returns the effective minimum ISR of a partition according to each controller.
    fn min_isrs(&self, tp: TopicPartition) -> impl Iterator<Item = usize> {
        let replicas = self.image.partition(tp).map_or(1, |state| state.replicas.len());
        self.election_configs(tp).map(move |config| config.min_insync_replicas.min(replicas))
    }

    /// Returns whether a replica may be corrupted. It then counts as having lost data, and the ISR must contain another
    /// replica that is intact.
    pub fn may_corrupt(
        &self,
        broker: BrokerId,
        partition: TopicPartition,
        at_risk: &SortedMap<BrokerId, bool>,
    ) -> bool {
        self.replica(broker, partition).is_some()
            && (self.budget == Budget::Beyond || self.tolerates_corruption(broker, partition, at_risk))
    }

    /// The rule of [`Self::may_corrupt`], whatever the budget.
    pub(super) fn tolerates_corruption(
        &self,
        broker: BrokerId,
        tp: TopicPartition,
        at_risk: &SortedMap<BrokerId, bool>,
    ) -> bool {
        self.has_intact_isr_peer(broker, tp) && self.tolerates_lost_replica(broker, tp, at_risk)
    }

    /// Returns whether the ISR contains another replica that has lost no data.
    fn has_intact_isr_peer(&self, broker: BrokerId, partition: TopicPartition) -> bool {
        let is_intact = |other: &BrokerId| {
            let replica = self.replica(*other, partition);
            *other != broker
                && self.is_current(*other)
                && !self.corruption.contains_key(&(*other, partition))
                && replica.is_some_and(|replica| !replica.unclean)
        };
        self.image.partition(partition).is_some_and(|state| state.isr.iter().any(is_intact))
    }

    /// Returns the base offset of the first corrupt batch that is still on the replica's disk.
    pub fn first_corrupt_offset(&self, broker: BrokerId, partition: TopicPartition) -> Option<Offset> {
        self.corrupt_offsets(broker, partition).next()
    }

    /// Returns the base offsets of the corrupt batches that are still on the replica's disk.
    pub fn corrupt_offsets(&self, broker: BrokerId, partition: TopicPartition) -> impl Iterator<Item = Offset> {
        let corruption = self.corruption.get(&(broker, partition)).filter(|corruption| !corruption.removed);
        corruption.into_iter().flat_map(|corruption| corruption.offsets.iter().copied())
    }

    /// Returns the base offset of the first corrupt batch that was read back altered, or could not be read back.
    pub(super) fn first_exposed_corruption(&self, broker: BrokerId, partition: TopicPartition) -> Option<Offset> {
        let log = self.replica(broker, partition).map(|replica| &replica.log);
        let is_intact = |offset: &Offset| {
            let held = log.and_then(|log| log.at(*offset));
            held.is_some_and(|held| self.first_written_crc(partition, held.leader_epoch, *offset) == Some(held.crc))
        };
        self.corrupt_offsets(broker, partition).find(|offset| !is_intact(offset))
    }

    /// Returns whether a corrupt batch with this base offset is still on the replica's disk.
    pub fn is_corrupt_at(&self, broker: BrokerId, partition: TopicPartition, base_offset: Offset) -> bool {
        self.corrupt_offsets(broker, partition).any(|corrupt| corrupt == base_offset)
    }

    /// Returns the stored recovery point of a log that is about to be opened after a crash, if corruption extends to the
    /// records from there on. That is beyond the fault model, and the replica may lose them as in a power loss.
    pub fn corrupt_tail(&self, broker: BrokerId, partition: TopicPartition) -> Option<Offset> {
        let replica = self.replica(broker, partition)?;
        let from = replica.recovered_from?;
        let is_corrupt = self.corrupt_offsets(broker, partition).any(|offset| offset >= from);
        let is_hidden = replica.found_damaged.iter().any(|(_, to)| *to == from);
        (is_corrupt || is_hidden).then_some(from)
    }

    /// Returns whether a replica was corrupted and has not been re-replicated since.
    pub fn is_corrupt(&self, broker: BrokerId, partition: TopicPartition) -> bool {
        self.corruption.contains_key(&(broker, partition))
    }

    /// Returns whether a replica has been corrupted at any time.
    pub fn was_corrupt(&self, broker: BrokerId, partition: TopicPartition) -> bool {
        self.ever_corrupt.contains(&(broker, partition))
    }

    /// Returns whether a replica had this offset when it was last in sync, and lost it to corruption.
    pub fn lost_to_corruption(&self, broker: BrokerId, partition: TopicPartition, offset: Offset) -> bool {
        self.corruption.get(&(broker, partition)).is_some_and(|corruption| offset < corruption.lost_below)
    }

    /// Returns whether the partition's leader has a corrupt batch that no other replica can replace.
    pub fn has_permanent_loss(&self, tp: TopicPartition) -> bool {
        let Some(leader) = self.image.partition(tp).and_then(|state| state.leader) else { return false };
        !self.is_durable(tp) && !self.is_repairable(leader, tp)
    }

    /// Returns whether each corrupt batch of a replica is intact on another running one. Where tombstones may have
    /// expired, logs cannot always be joined, so one replica must have all of them.
    pub fn is_repairable(&self, broker: BrokerId, tp: TopicPartition) -> bool {
        let Some((state, own)) = self.image.partition(tp).zip(self.replica(broker, tp)) else { return true };
        let is_compacted = self.cleaned(tp).is_some_and(|cleaned| cleaned.has_removals());
        let supplies = |id: BrokerId, batch: &Batch| {
            let is_intact = if is_compacted {
                self.first_corrupt_offset(id, tp).is_none() && state.isr.contains(&id)
            } else {
                !self.is_corrupt_at(id, tp, batch.base_offset)
            };
            self.can_supply(id, tp, batch, own) && is_intact
        };
        let mut corrupt = self.corrupt_offsets(broker, tp).filter_map(|offset| own.log.at(offset));
        corrupt.all(|batch| batch.end() <= own.log_start_offset || state.replicas.iter().any(|id| supplies(*id, batch)))
    }

    /// Returns whether a running broker has as much of a batch as the replica `to` needs.
    fn can_supply(&self, broker: BrokerId, tp: TopicPartition, batch: &Batch, to: &Replica) -> bool {
        let has = |peer: &Replica| {
            !peer.is_closed
                && peer.log.at(batch.base_offset) == Some(batch)
                && peer.log_start_offset <= batch.base_offset.max(to.log_start_offset)
        };
        self.is_current(broker) && self.replica(broker, tp).is_some_and(has)
    }

    /// Returns the number of replicas that an acknowledged record is guaranteed to have reached.
    fn guaranteed_copies(&self, partition: TopicPartition) -> usize {
        // No leader has reported the value of a partition without committed records.
        self.lowest_min_isr.get(&partition).copied().unwrap_or_else(|| self.min_isrs(partition).min().unwrap_or(1))
    }

    fn others(
        &self,
        broker: BrokerId,
        partition: TopicPartition,
        at_risk: &SortedMap<BrokerId, bool>,
    ) -> OtherReplicas {
        let mut others = OtherReplicas { unclean: SortedSet::new(), lossy: false };
        for (id, node) in self.nodes.iter().filter(|(id, _)| **id != broker) {
            let risk = at_risk.get(id);
            let corrupt = self.corruption.contains_key(&(*id, partition));
            let Some(replica) = node.replicas.get(&partition) else {
                others.unclean.extend(corrupt.then_some(*id));
                others.lossy |= corrupt;
                continue;
            };
            // A broker that runs without a directory has an unclean start ahead of it.
            let may_crash = risk.is_some() || node.directory_fault.is_some() || node.has_stopped_unregistered;
            others.unclean.extend((replica.unclean || may_crash || corrupt).then_some(*id));
            others.lossy |= replica.lost_data || risk == Some(&true) || corrupt;
        }
        others
    }

    pub(super) fn corrupt_batch(&mut self, broker: BrokerId, partition: TopicPartition, offset: Offset) {
        self.ever_corrupt.insert((broker, partition));
        let corruption = self.corruption.entry((broker, partition)).or_default();
        if std::mem::take(&mut corruption.removed) {
            corruption.offsets.clear();
        }
        corruption.offsets.insert(offset);
    }

    /// Updates a replica's corruption after a log event that may have removed the corrupt batches.
    pub(super) fn update_corruption(&mut self, broker: BrokerId, partition: TopicPartition, event: &LogEvent) {
        match event {
            LogEvent::Opened { log_end_offset: to, .. } | LogEvent::Truncated { to, .. } => {
                self.truncate_corruption(broker, partition, *to);
            }
            LogEvent::Restarted { .. } | LogEvent::Deleted { .. } => {
                self.truncate_corruption(broker, partition, Offset::ZERO)
            }
            // Deleted records may share a segment with retained ones, and log recovery scans the whole segment.
            LogEvent::StartAdvanced { .. } => {}
            LogEvent::Recovered { .. }
            | LogEvent::Damaged { .. }
            | LogEvent::TruncationSynced { .. }
            | LogEvent::TailVerified { .. }
            | LogEvent::Emptying { .. }
            | LogEvent::Appended { .. }
            | LogEvent::Synced { .. }
            | LogEvent::Failed { .. }
            | LogEvent::Cleaned { .. }
            | LogEvent::Epochs { .. } => {}
        }
    }

    /// Records that the log now ends at `to`, which removes the corrupt batches from that offset on.
    fn truncate_corruption(&mut self, broker: BrokerId, partition: TopicPartition, to: Offset) {
        let node = self.nodes.get(&broker);
        let replica = node.and_then(|node| node.replicas.get(&partition).or_else(|| node.deleted.get(&partition)));
        let end = replica.map_or(Offset::ZERO, |replica| replica.log_end_offset);
        if let Some(corruption) = self.corruption.get_mut(&(broker, partition)) {
            if to < end {
                corruption.lost_below = corruption.lost_below.max(end);
            }
            match corruption.offsets.first() {
                Some(first) if *first < to => corruption.truncated = corruption.offsets.split_off(&to),
                Some(_) => corruption.removed = true,
                None => {}
            }
        }
    }

    /// Records the loss of a broker's disks, which removes all their corrupt batches.
    pub(super) fn drop_corruption(&mut self, broker: BrokerId) {
        let lost = self.corruption.iter_mut().filter(|((id, _), _)| *id == broker);
        lost.for_each(|(_, corruption)| corruption.removed = true);
    }

    /// Records that intact copies have replaced the corrupt batches of a log.
    pub(super) fn remove_corrupt_batches(&mut self, broker: BrokerId, partition: TopicPartition) {
        self.corruption.get_mut(&(broker, partition)).into_iter().for_each(|corruption| corruption.removed = true);
    }

    /// Records that a deletion or truncation is undone, so that the corrupt batches are back.
    pub(super) fn restore_corruption(&mut self, broker: BrokerId, partition: TopicPartition) {
        if let Some(corruption) = self.corruption.get_mut(&(broker, partition)) {
            corruption.removed = false;
            corruption.offsets.extend(std::mem::take(&mut corruption.truncated));
        }
    }

    /// Records that a replica is in the ISR. If its corrupt batches were removed, it has been re-replicated.
    pub(super) fn clear_repaired_corruption(&mut self, broker: BrokerId, partition: TopicPartition) {
        let is_final = self.replica(broker, partition).is_none_or(|it| !it.is_being_replaced);
        if is_final && self.corruption.get(&(broker, partition)).is_some_and(|corruption| corruption.removed) {
            self.corruption.remove(&(broker, partition));
            self.health.repaired_at.insert((broker, partition), self.now);
        }
    }
}

/// The data loss that the other replicas of a partition have already suffered.
struct OtherReplicas {
    /// The replicas that cannot be relied on to still have their data.
    unclean: SortedSet<BrokerId>,
    /// Whether any of them lost data, or is at risk of losing data.
    lossy: bool,
}

#[cfg(test)]
mod tests {
    use super::{super::Ledger, *};
    use crate::{
        event::{ClusterEvent, Impairment},
        invariants::fixture::{Fixture, orders},
    };
    use metadata::record::Record;
    use scenario::fault::FaultKind;
    use storage::event::AppendOrigin;

    /// Returns a fixture with three replicas of one partition, led by broker 1.
    fn fixture() -> Fixture {
        let fixture = Fixture::default().cluster().lead(1, 1, 0);
        [1, 2, 3].into_iter().fold(fixture, |fixture, id| fixture.append(id, 0, 1, 7, AppendOrigin::Leader))
    }

    fn tolerates_loss_of(ledger: &Ledger, broker: i32, gone: &[i32]) -> bool {
        let gone = gone.iter().map(|id| BrokerId(*id)).collect();
        ledger.tolerates_loss_of(BrokerId(broker), &gone, &SortedMap::new())
    }

    #[test]
    fn cluster_tolerates_loss_of_follower_while_min_isr_replicas_remain() {
        let fixture = fixture().high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]);
        let without = |broker, gone| tolerates_loss_of(&fixture.ledger, broker, gone);
        assert!(without(2, &[]) && without(3, &[]));
        assert!(!without(1, &[]), "broker 1 is the leader");
        assert!(!without(3, &[2]), "two replicas must be in sync");
        assert!(without(4, &[2, 3]), "broker 4 hosts no partition");
    }

    #[test]
    fn cluster_needs_followers_when_leader_is_crashed_corrupt_or_at_risk() {
        let crashed = |fixture: Fixture| fixture.inject(ClusterEvent::Crashed { broker: 1, power: false });
        let committed = || fixture().high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]);
        assert!(!tolerates_loss_of(&crashed(committed()).ledger, 2, &[]));
        let corrupted = ClusterEvent::Corrupted { broker: 1, partition: orders(), offset: Offset(0) };
        assert!(!tolerates_loss_of(&committed().inject(corrupted).ledger, 2, &[]));
        let kind = FaultKind::DirectoryUnreadable;
        let impairs = Impairment::Nodes(vec![1]);
        let lacks_directory =
            committed().inject(ClusterEvent::FaultBegan { id: 1, kind, what: String::new(), impairs });
        assert!(!tolerates_loss_of(&lacks_directory.ledger, 2, &[]), "its next start is unclean");
        let at_risk = SortedMap::from([(BrokerId(1), false)]);
        assert!(!committed().ledger.tolerates_loss_of(BrokerId(2), &SortedSet::new(), &at_risk));
    }

    #[test]
    fn replica_may_not_lose_disk_while_another_broker_lacks_a_directory() {
        let may_lose_disk = |kind, broker| {
            let began =
                ClusterEvent::FaultBegan { id: 1, kind, what: String::new(), impairs: Impairment::Nodes(vec![3]) };
            let ledger = fixture().high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]).inject(began).ledger;
            ledger.may_lose_disk(BrokerId(broker), &SortedMap::new())
        };
        assert!(!may_lose_disk(FaultKind::DirectoryUnreadable, 2));
        assert!(may_lose_disk(FaultKind::DirectoryUnreadable, 3) && may_lose_disk(FaultKind::Pause, 2));
    }

    #[test]
    fn replica_may_lose_disk_only_when_another_complete_replica_survives_cancellation() {
        let may_lose_disk = |broker: i32, isr: &[i32], elr: &[i32], adding: &[i32]| {
            let ids = |ids: &[i32]| Some(ids.iter().copied().map(BrokerId).collect::<Vec<_>>());
            let change = Record::PartitionChange {
                topic_id: orders().topic_id,
                partition: orders().partition,
                isr: ids(isr),
                elr: ids(elr),
                last_known_elr: None,
                leader: None,
                leader_recovery_state: None,
                replicas: None,
                adding_replicas: ids(adding),
                removing_replicas: None,
            };
            let ledger = fixture().high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]).record(change).ledger;
            ledger.may_lose_disk(BrokerId(broker), &SortedMap::new())
        };
        assert!(may_lose_disk(1, &[1, 3], &[], &[]) && may_lose_disk(1, &[1], &[2], &[]));
        assert!(!may_lose_disk(1, &[1], &[], &[]), "a cancellation has left one complete replica");
        assert!(!may_lose_disk(1, &[1, 3], &[], &[3]), "a cancellation would delete the other one");
        assert!(may_lose_disk(2, &[1], &[], &[]) && may_lose_disk(3, &[1, 3], &[], &[3]));
    }

    #[test]
    fn ledger_tracks_corrupt_batch_until_truncation_removes_it() {
        let corrupt_batch = |fixture: Fixture, offset| {
            fixture.inject(ClusterEvent::Corrupted { broker: 1, partition: orders(), offset: Offset(offset) })
        };
        let corruption = |fixture: &Fixture| fixture.ledger.corrupt_offsets(BrokerId(1), orders()).collect::<Vec<_>>();
        let fixture = corrupt_batch(corrupt_batch(fixture().append(1, 1, 1, 8, AppendOrigin::Leader), 0), 1);
        assert_eq!(corruption(&fixture), [Offset(0), Offset(1)]);
        let fixture = fixture.truncate(1, 2, 1);
        assert_eq!(corruption(&fixture), [Offset(0)]);
        let fixture = fixture.truncate(1, 1, 0);
        assert!(corruption(&fixture).is_empty());
        assert!(
            fixture.ledger.is_corrupt(BrokerId(1), orders()),
            "the replica counts as corrupt until it is re-replicated"
        );
        let fixture =
            corrupt_batch(fixture.append(1, 0, 1, 7, AppendOrigin::Leader).append(1, 1, 1, 8, AppendOrigin::Leader), 1);
        assert_eq!(corruption(&fixture), [Offset(1)]);
    }
}
