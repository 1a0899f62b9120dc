//! Pure. The fault budget: decides whether another fault can be injected without exceeding the durability guarantee.

use crate::{
    event::{Budget, ClusterEvent, DiskChange},
    ledger::Ledger,
};
use collections::{SortedMap, SortedSet};
use metadata::image::PartitionImage;
use protocol::ids::{BrokerId, TopicPartition};

/// Decides which faults the partitions can tolerate in their current state.
#[derive(Clone, Copy)]
pub struct FaultBudget<'a> {
    pub(super) ledger: &'a Ledger,
}

impl FaultBudget<'_> {
    /// Returns whether a crash of `broker` keeps the durability guarantee of all its partitions. Once any replica has
    /// lost unsynced bytes, at most `min.insync.replicas - 1` replicas may be catching up after an unclean shutdown
    /// (KIP-966). The controller cannot distinguish a killed process from a power loss, so both count; as long as no
    /// data was lost, any number may be killed. A corrupt replica counts as having lost data until it is re-replicated.
    /// Unsynced bytes do not count if the ISR lies on one machine and has synced all committed records.
    ///
    /// `at_risk` lists the brokers that may crash at any time, each with whether that crash may lose future writes.
    pub fn may_crash(self, broker: BrokerId, power: bool, at_risk: &SortedMap<BrokerId, bool>) -> bool {
        let Some(node) = self.ledger.nodes.get(broker).filter(|_| self.ledger.setup.budget != Budget::Beyond) else {
            return true;
        };
        node.replicas.keys().all(|tp| self.tolerates_crash(broker, *tp, power, at_risk))
    }

    /// Returns whether a machine with these nodes may lose power. That may take any number of a partition's replicas,
    /// provided that its ISR has synced and none has lost data, or that it has a member elsewhere and none has failed.
    pub fn may_lose_machine(self, nodes: &[BrokerId], at_risk: &SortedMap<BrokerId, bool>) -> bool {
        let ledger = self.ledger;
        let tolerates = |tp: TopicPartition| {
            let Some(state) = ledger.metadata.image.partition(tp) else { return true };
            let is_elsewhere = |member: &BrokerId| {
                !nodes.contains(member)
                    && !state.adding_replicas.contains(member)
                    && ledger.replication().is_current(*member)
            };
            let all = self.others(BrokerId::NONE, tp, at_risk);
            let has_synced = !all.lossy && ledger.machines().is_synced(tp);
            has_synced || all.unclean.is_empty() && state.isr.iter().any(is_elsewhere)
        };
        ledger.setup.budget == Budget::Beyond || nodes.iter().all(|node| ledger.nodes.hosted_by(*node).all(tolerates))
    }

    /// The rule of [`Self::may_crash`] for one partition, whatever the budget.
    fn tolerates_crash(
        self,
        broker: BrokerId,
        tp: TopicPartition,
        power: bool,
        at_risk: &SortedMap<BrokerId, bool>,
    ) -> bool {
        let Some(own) = self.ledger.nodes.replica(broker, tp) else { return true };
        let needs_unsynced = || own.log_end_offset > own.synced && !self.ledger.machines().is_synced(tp);
        let lossy = (power && (needs_unsynced() || at_risk.get(&broker) == Some(&true)))
            || own.lost_needed_data
            || self.ledger.corruption.is_corrupt(broker, tp)
            || self.others(broker, tp, at_risk).lossy;
        !lossy || self.tolerates_lost_replica(broker, tp, at_risk)
    }

    /// Returns whether a partition keeps its guarantee if its replica on `broker` loses data.
    fn tolerates_lost_replica(self, broker: BrokerId, tp: TopicPartition, at_risk: &SortedMap<BrokerId, bool>) -> bool {
        let others = self.others(broker, tp, at_risk);
        1 + others.unclean.len() < self.guaranteed_copies(tp) && self.has_complete_peer(broker, tp, &others.unclean)
    }

    /// Returns whether the ISR or the ELR has a member other than `broker` and those in `unclean`.
    ///
    /// `min.insync.replicas` alone does not ensure that. As in Kafka, cancelling a reassignment removes the adding
    /// replicas from the ISR, however few members remain, and no replica takes their place in the ELR. A cancellation
    /// may also follow the fault, so a budget that withholds faults does not rely on an adding replica.
    fn has_complete_peer(self, broker: BrokerId, tp: TopicPartition, unclean: &SortedSet<BrokerId>) -> bool {
        let Some(state) = self.ledger.metadata.image.partition(tp) else { return true };
        let counts = |id: &BrokerId| self.ledger.setup.budget == Budget::Beyond || !state.adding_replicas.contains(id);
        state.isr.iter().chain(&state.elr).any(|id| *id != broker && !unclean.contains(id) && counts(id))
    }

    /// Returns whether `broker` may lose all its data, which adds one replica with data loss to each of its partitions.
    pub fn may_lose_disk(self, broker: BrokerId, at_risk: &SortedMap<BrokerId, bool>) -> bool {
        let Some(node) = self.ledger.nodes.get(broker) else { return true };
        self.may_lose(broker, node.replicas.keys(), at_risk)
    }

    /// Like [`Self::may_lose_disk`], but only for the logs of these partitions.
    pub fn may_lose<'p>(
        self,
        broker: BrokerId,
        partitions: impl IntoIterator<Item = &'p TopicPartition>,
        at_risk: &SortedMap<BrokerId, bool>,
    ) -> bool {
        self.ledger.setup.budget == Budget::Beyond
            || partitions.into_iter().all(|tp| self.tolerates_lost_replica(broker, *tp, at_risk))
    }

    /// Returns whether the cluster can permanently lose `broker` in addition to the brokers in `gone`: the acknowledged
    /// records exist elsewhere, another broker leads each of its partitions, and enough replicas remain to acknowledge
    /// new writes. `at_risk` is as for [`Self::may_crash`].
    pub fn tolerates_loss_of(
        self,
        broker: BrokerId,
        gone: &SortedSet<BrokerId>,
        at_risk: &SortedMap<BrokerId, bool>,
    ) -> bool {
        let ledger = self.ledger;
        let remains = |id: &&BrokerId| **id != broker && !gone.contains(id);
        let is_intact = |leader: BrokerId, tp| {
            ledger.nodes.replica(leader, tp).is_some() && !self.others(broker, tp, at_risk).unclean.contains(&leader)
        };
        let is_available = |(tp, state): (TopicPartition, &PartitionImage)| {
            let min_isr =
                ledger.replication().current_min_isr(tp).unwrap_or(state.replicas.len()).min(state.replicas.len());
            let is_led = |leader| leader != broker && ledger.replication().is_current(leader) && is_intact(leader, tp);
            let remaining = state.replicas.iter().filter(remains).count();
            state.leader.is_some_and(is_led) && !state.is_reassigning() && remaining >= min_isr
        };
        let mut hosted = ledger.metadata.image.partitions().filter(|(_, state)| state.replicas.contains(&broker));
        hosted.all(is_available)
    }

    /// Returns whether every partition of `broker` stays writable if it crashes: at least `min.insync.replicas` other
    /// replicas are in the ISR.
    pub fn stays_writable_without(self, broker: BrokerId) -> bool {
        let ledger = self.ledger;
        let is_available = |(tp, state): (TopicPartition, &PartitionImage)| {
            let min_isr =
                ledger.replication().current_min_isr(tp).unwrap_or(state.replicas.len()).min(state.replicas.len());
            let others = state.isr.iter().filter(|id| **id != broker && ledger.replication().is_current(**id)).count();
            !state.is_reassigning() && !ledger.replication().has_permanent_loss(tp) && others >= min_isr.max(1)
        };
        let mut hosted = ledger.metadata.image.partitions().filter(|(_, state)| state.replicas.contains(&broker));
        hosted.all(is_available)
    }

    /// Returns whether a replica may be corrupted. It then counts as having lost data, and the ISR must contain another
    /// replica that is intact.
    pub fn may_corrupt(self, broker: BrokerId, partition: TopicPartition, at_risk: &SortedMap<BrokerId, bool>) -> bool {
        self.ledger.nodes.replica(broker, partition).is_some()
            && (self.ledger.setup.budget == Budget::Beyond || self.tolerates_corruption(broker, partition, at_risk))
    }

    /// The rule of [`Self::may_corrupt`], whatever the budget.
    fn tolerates_corruption(self, broker: BrokerId, tp: TopicPartition, at_risk: &SortedMap<BrokerId, bool>) -> bool {
        self.has_intact_isr_peer(broker, tp) && self.tolerates_lost_replica(broker, tp, at_risk)
    }

    /// Returns whether the ISR contains another replica that has lost no data.
    fn has_intact_isr_peer(self, broker: BrokerId, partition: TopicPartition) -> bool {
        let ledger = self.ledger;
        let is_intact = |other: &BrokerId| {
            let replica = ledger.nodes.replica(*other, partition);
            *other != broker
                && ledger.replication().is_current(*other)
                && !ledger.corruption.is_corrupt(*other, partition)
                && replica.is_some_and(|replica| !replica.unclean)
        };
        ledger.metadata.image.partition(partition).is_some_and(|state| state.isr.iter().any(is_intact))
    }

    /// Returns the number of replicas that an acknowledged record is guaranteed to have reached.
    fn guaranteed_copies(self, partition: TopicPartition) -> usize {
        // No leader has reported the value of a partition without committed records.
        self.ledger
            .min_isr
            .lowest(partition)
            .unwrap_or_else(|| self.ledger.replication().min_isrs(partition).min().unwrap_or(1))
    }

    fn others(self, broker: BrokerId, partition: TopicPartition, at_risk: &SortedMap<BrokerId, bool>) -> OtherReplicas {
        let mut others = OtherReplicas { unclean: SortedSet::new(), lossy: false };
        for (id, node) in self.ledger.nodes.iter().filter(|(id, _)| **id != broker) {
            let risk = at_risk.get(id);
            let corrupt = self.ledger.corruption.is_corrupt(*id, partition);
            let Some(replica) = node.replicas.get(&partition) else {
                others.unclean.extend(corrupt.then_some(*id));
                others.lossy |= corrupt;
                continue;
            };
            let may_crash = risk.is_some() || node.has_unclean_start_ahead();
            others.unclean.extend((replica.unclean || may_crash || corrupt).then_some(*id));
            others.lossy |= replica.lost_needed_data || risk == Some(&true) || corrupt;
        }
        others
    }

    /// Returns the partitions that cannot tolerate a fault, which the ledger has not applied yet.
    pub(in crate::ledger) fn exceeded_by(self, event: &ClusterEvent) -> Vec<TopicPartition> {
        let nodes = &self.ledger.nodes;
        let at_risk = SortedMap::new();
        match event {
            ClusterEvent::Crashed { broker, power } => {
                let broker = BrokerId(*broker);
                nodes.hosted_by(broker).filter(|tp| !self.tolerates_crash(broker, *tp, *power, &at_risk)).collect()
            }
            ClusterEvent::DiskReplaced { broker }
            | ClusterEvent::DiskChanged { broker, change: DiskChange::PartitionsRestored } => {
                let broker = BrokerId(*broker);
                nodes.hosted_by(broker).filter(|tp| !self.tolerates_lost_replica(broker, *tp, &at_risk)).collect()
            }
            ClusterEvent::DiskChanged { broker, change: DiskChange::DirectoryLost(partitions) } => {
                let broker = BrokerId(*broker);
                partitions.iter().copied().filter(|tp| !self.tolerates_lost_replica(broker, *tp, &at_risk)).collect()
            }
            ClusterEvent::Corrupted { broker, partition, .. }
                if !self.tolerates_corruption(BrokerId(*broker), *partition, &at_risk) =>
            {
                vec![*partition]
            }
            _ => Vec::new(),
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
    use super::*;
    use crate::{
        event::{ClusterEvent, Impairment},
        invariants::fixture::{Fixture, orders},
    };
    use metadata::record::Record;
    use protocol::ids::Offset;
    use scenario::fault::FaultKind;
    use storage::event::AppendOrigin;

    /// Returns a fixture with three replicas of one partition, led by broker 1.
    fn fixture() -> Fixture {
        let fixture = Fixture::default().cluster().lead(1, 1, 0);
        [1, 2, 3].into_iter().fold(fixture, |fixture, id| fixture.append(id, 0, 1, 7, AppendOrigin::Leader))
    }

    fn tolerates_loss_of(ledger: &Ledger, broker: i32, gone: &[i32]) -> bool {
        let gone = gone.iter().map(|id| BrokerId(*id)).collect();
        ledger.budget().tolerates_loss_of(BrokerId(broker), &gone, &SortedMap::new())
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
        assert!(!committed().ledger.budget().tolerates_loss_of(BrokerId(2), &SortedSet::new(), &at_risk));
    }

    #[test]
    fn replica_may_not_lose_disk_while_another_broker_lacks_a_directory() {
        let may_lose_disk = |kind, broker| {
            let began =
                ClusterEvent::FaultBegan { id: 1, kind, what: String::new(), impairs: Impairment::Nodes(vec![3]) };
            let ledger = fixture().high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]).inject(began).ledger;
            ledger.budget().may_lose_disk(BrokerId(broker), &SortedMap::new())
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
            ledger.budget().may_lose_disk(BrokerId(broker), &SortedMap::new())
        };
        assert!(may_lose_disk(1, &[1, 3], &[], &[]) && may_lose_disk(1, &[1], &[2], &[]));
        assert!(!may_lose_disk(1, &[1], &[], &[]), "a cancellation has left one complete replica");
        assert!(!may_lose_disk(1, &[1, 3], &[], &[3]), "a cancellation would delete the other one");
        assert!(may_lose_disk(2, &[1], &[], &[]) && may_lose_disk(3, &[1, 3], &[], &[3]));
    }

    #[test]
    fn machine_may_lose_power_when_isr_has_synced_or_has_member_elsewhere() {
        let committed = |machines: [&str; 3]| {
            let fixture = Fixture::default().cluster().on_machines(&machines).lead(1, 0, 0);
            let fixture = (1..=3).fold(fixture, |fixture, id| fixture.append(id, 0, 0, 7, AppendOrigin::Leader));
            fixture.high_watermark(1, 0, 1, &[1, 2, 3], &[1, 2, 3])
        };
        let may_lose = |fixture: Fixture, nodes: &[i32]| {
            let nodes = Vec::from_iter(nodes.iter().copied().map(BrokerId));
            fixture.ledger.budget().may_lose_machine(&nodes, &SortedMap::new())
        };
        assert!(may_lose(committed(["a", "a", "b"]), &[1, 2]));
        let other_crashed = ClusterEvent::Crashed { broker: 3, power: false };
        assert!(!may_lose(committed(["a", "a", "b"]).inject(other_crashed), &[1, 2]));
        assert!(!may_lose(committed(["a", "a", "a"]).sync(1, 1).sync(2, 1), &[1, 2, 3]));
        assert!(may_lose(committed(["a", "a", "a"]).sync(1, 1).sync(2, 1).sync(3, 1), &[1, 2, 3]));
    }

    #[test]
    fn scripted_power_loss_excuses_no_loss_when_isr_on_one_machine_has_synced() {
        let is_exposed = |synced_to| {
            let scripted = ClusterEvent::Built { controllers: 3, budget: Budget::Beyond, replica_lag_ms: 1 };
            let mut fixture = Fixture::default().cluster().inject(scripted).on_machines(&["a"; 3]).lead(1, 0, 0);
            for id in 1..=3 {
                let appended = fixture.append(id, 0, 0, 7, AppendOrigin::Leader);
                fixture = appended.append(id, 1, 0, 8, AppendOrigin::Leader).sync(id, synced_to);
            }
            let fixture = fixture.high_watermark(1, 0, 1, &[1, 2, 3], &[1, 2, 3]);
            let crash = |fixture: Fixture, broker| fixture.inject(ClusterEvent::Crashed { broker, power: true });
            (1..=3).fold(fixture, crash).ledger.guarantees.is_exposed(orders())
        };
        assert_eq!([0, 1].map(is_exposed), [true, false]);
    }

    #[test]
    fn ledger_tracks_corrupt_batch_until_truncation_removes_it() {
        let corrupt_batch = |fixture: Fixture, offset| {
            fixture.inject(ClusterEvent::Corrupted { broker: 1, partition: orders(), offset: Offset(offset) })
        };
        let corruption =
            |fixture: &Fixture| fixture.ledger.corruption.offsets(BrokerId(1), orders()).collect::<Vec<_>>();
        let fixture = corrupt_batch(corrupt_batch(fixture().append(1, 1, 1, 8, AppendOrigin::Leader), 0), 1);
        assert_eq!(corruption(&fixture), [Offset(0), Offset(1)]);
        let fixture = fixture.truncate(1, 2, 1);
        assert_eq!(corruption(&fixture), [Offset(0)]);
        let fixture = fixture.truncate(1, 1, 0);
        assert!(corruption(&fixture).is_empty());
        assert!(
            fixture.ledger.corruption.is_corrupt(BrokerId(1), orders()),
            "the replica counts as corrupt until it is re-replicated"
        );
        let fixture =
            corrupt_batch(fixture.append(1, 0, 1, 7, AppendOrigin::Leader).append(1, 1, 1, 8, AppendOrigin::Leader), 1);
        assert_eq!(corruption(&fixture), [Offset(1)]);
    }
}
