//! Pure. Follows each group: its coordinators, what its members believe that they own, and its share partitions.
//!
//! A group is as the coordinator with the highest leader epoch has it, or had it last.

mod coordinated;

use super::{StateNames, Update, hosts::ended_node};
use crate::{
    event::{
        FIRST_CLIENT, MemberAction, MemberEvent, PartitionName,
        observed::{AnyEvent, ObservedEvent},
    },
    recording::cluster_state::{
        GroupMemberState, GroupPartition, GroupStatus, PartitionLabel, SharePartition, Since, StateChange,
    },
};
use broker::event::{DeliveryAction, OffsetsAction, ReplicaEvent, ShareEvent};
use collections::{SortedMap, SortedSet};
use coordinated::CoordinatedGroup;
use groups::{record::Record, shard::GroupType};
use protocol::{
    ids::{BrokerId, LeaderEpoch, ProducerId, TopicPartition},
    share::SharePartitionKey,
};
use scenario::Scenario;

/// What one process of a member believes.
#[derive(Clone, Debug, Default)]
struct MemberBelief {
    host: i32,
    /// The member id and the generation of its last assignment.
    assigned_as: Option<(String, i32)>,
    owned: SortedSet<PartitionName>,
}

#[derive(Clone, Debug, Default)]
struct Group {
    /// Its partition of `__consumer_offsets`, once a coordinator has reported it.
    stored_in: Option<TopicPartition>,
    /// The topics that its workloads read.
    topics: Vec<String>,
    coordinated: CoordinatedGroup,
    /// The members whose processes run, by reader id.
    beliefs: SortedMap<u32, MemberBelief>,
    /// The reader that last got each partition, until it gives it up.
    owners: SortedMap<PartitionName, u32>,
    /// When the process of each former member ended, by member id.
    ended: SortedMap<String, Since>,
}

/// The coordinators of one partition of `__consumer_offsets`.
#[derive(Clone, Debug)]
struct Coordinators {
    /// The one with the highest leader epoch so far.
    latest: (BrokerId, LeaderEpoch),
    /// Those that have loaded the partition, and still take themselves for its leader.
    serving: SortedSet<BrokerId>,
}

/// The groups of a run.
#[derive(Clone, Debug, Default)]
pub(super) struct GroupTracker {
    groups: SortedMap<String, Group>,
    coordinators: SortedMap<TopicPartition, Coordinators>,
    /// The groups that the current event may have changed.
    changed: SortedSet<String>,
}

impl GroupTracker {
    pub fn new(scenario: &Scenario) -> Self {
        let mut tracker = Self::default();
        for workload in scenario.workloads.iter().filter(|workload| workload.kind().joins_group()) {
            let topics = &mut tracker.groups.entry(workload.group()).or_default().topics;
            topics.extend(workload.inputs().map(str::to_owned));
            topics.sort();
            topics.dedup();
        }
        tracker
    }

    pub fn observe(&mut self, observed: &ObservedEvent<'_>, update: &mut Update<'_>) {
        match observed.event {
            AnyEvent::Replica(event) => self.replica_event(observed.broker, event, update),
            AnyEvent::Member(event) => self.member_event(observed.broker.0, event, update.now()),
            AnyEvent::Share(ShareEvent::Leader(key, epoch, action)) => {
                follow_share_partition((observed.broker, *epoch), key, action, update);
            }
            event => {
                if let Some(node) = ended_node(event) {
                    self.resign(BrokerId(node), None);
                }
            }
        }
        for id in std::mem::take(&mut self.changed) {
            let group = &self.groups[&id];
            if let Some((tp, coordinators)) = group.stored_in.and_then(|tp| self.coordinators.get_key_value(&tp)) {
                group.write(&id, (*tp, coordinators), update);
            }
        }
    }

    fn replica_event(&mut self, broker: BrokerId, event: &ReplicaEvent, update: &Update<'_>) {
        let names = update.names;
        match event {
            ReplicaEvent::CoordinatorLoaded { partition, leader_epoch, recorded, .. } => {
                let is_latest = self.load(broker, *partition, *leader_epoch);
                if is_latest {
                    self.apply(*partition, &recorded.records(), None, names);
                    for (producer, record) in recorded.pending_offsets() {
                        self.apply(*partition, &[record], Some(producer), names);
                    }
                }
            }
            ReplicaEvent::GroupsWritten { partition, records, .. } if self.is_latest(broker, *partition) => {
                self.apply(*partition, records, None, names);
            }
            ReplicaEvent::GroupOffsets { partition, action, .. } if self.is_latest(broker, *partition) => {
                match action {
                    OffsetsAction::Written { producer, records, .. } => {
                        self.apply(*partition, records, Some(producer.id), names);
                    }
                    OffsetsAction::TransactionEnded { producer, result, .. } => {
                        self.change_all(*partition, |group| group.end_transaction(producer.id, *result));
                    }
                }
            }
            ReplicaEvent::GroupDecided { partition, decision, .. } if self.is_latest(broker, *partition) => {
                self.group(&decision.group, *partition).decided(decision, update.now(), names);
            }
            ReplicaEvent::BecameFollower { partition, .. } | ReplicaEvent::Stopped { partition } => {
                self.resign(broker, Some(*partition));
            }
            _ => {}
        }
    }

    fn is_latest(&self, broker: BrokerId, tp: TopicPartition) -> bool {
        self.coordinators.get(&tp).is_some_and(|coordinators| coordinators.latest.0 == broker)
    }

    /// Changes each group that a partition stores.
    fn change_all(&mut self, tp: TopicPartition, change: impl Fn(&mut CoordinatedGroup)) {
        for (id, group) in self.groups.iter_mut().filter(|(_, group)| group.stored_in == Some(tp)) {
            change(&mut group.coordinated);
            self.changed.insert(id.clone());
        }
    }

    fn group(&mut self, id: &str, tp: TopicPartition) -> &mut CoordinatedGroup {
        self.changed.insert(id.to_owned());
        let group = self.groups.entry(id.to_owned()).or_default();
        group.stored_in = Some(tp);
        &mut group.coordinated
    }

    /// Adds a coordinator. Returns whether it is the latest, which starts with nothing but what it has loaded.
    fn load(&mut self, broker: BrokerId, tp: TopicPartition, leader_epoch: LeaderEpoch) -> bool {
        let first = Coordinators { latest: (broker, leader_epoch), serving: SortedSet::new() };
        let coordinators = self.coordinators.entry(tp).or_insert(first);
        coordinators.serving.insert(broker);
        let is_latest = leader_epoch >= coordinators.latest.1 || !coordinators.serving.contains(&coordinators.latest.0);
        if is_latest {
            coordinators.latest = (broker, leader_epoch);
        }
        self.change_all(tp, |group| {
            if is_latest {
                *group = CoordinatedGroup::default();
            }
        });
        is_latest
    }

    /// Removes a broker from the coordinators of one partition, or of all.
    fn resign(&mut self, broker: BrokerId, only: Option<TopicPartition>) {
        let partitions = only.map_or_else(|| self.coordinators.keys().copied().collect(), |tp| vec![tp]);
        for tp in partitions {
            if self.coordinators.get_mut(&tp).is_some_and(|coordinators| coordinators.serving.remove(&broker)) {
                self.change_all(tp, |_| {});
            }
        }
    }

    /// Applies records, which with a `producer` are the offsets of its transaction.
    fn apply(&mut self, tp: TopicPartition, records: &[Record], producer: Option<ProducerId>, names: &StateNames) {
        for record in records.iter().filter(|record| coordinated::is_shown(record)) {
            self.group(record.group(), tp).apply(record, producer, names);
        }
    }

    fn member_event(&mut self, host: i32, MemberEvent { member, action }: &MemberEvent, now: Since) {
        if !matches!(action, MemberAction::Assigned { .. } | MemberAction::Revoked { .. } | MemberAction::Ended) {
            return;
        }
        self.changed.insert(member.group.clone());
        let group = self.groups.entry(member.group.clone()).or_default();
        match action {
            MemberAction::Assigned { id, generation, partitions } => {
                let belief = group.beliefs.entry(member.reader).or_default();
                belief.host = host;
                belief.assigned_as = Some((id.clone(), *generation));
                belief.owned.extend(partitions.iter().cloned());
                group.owners.extend(partitions.iter().map(|partition| (partition.clone(), member.reader)));
            }
            MemberAction::Revoked { partitions, .. } => {
                let Some(belief) = group.beliefs.get_mut(&member.reader) else { return };
                belief.owned.retain(|partition| !partitions.contains(partition));
            }
            _ => {
                if let Some((id, _)) = group.beliefs.remove(&member.reader).and_then(|belief| belief.assigned_as) {
                    group.ended.insert(id, now);
                }
            }
        }
        group.owners.retain(|tp, reader| group.beliefs.get(reader).is_some_and(|belief| belief.owned.contains(tp)));
    }
}

fn follow_share_partition(
    (broker, epoch): (BrokerId, LeaderEpoch),
    key: &SharePartitionKey,
    action: &DeliveryAction,
    update: &mut Update<'_>,
) {
    let label = update.names.partition(key.tp);
    let Some(group) = update.state.groups.get(&*key.group_id) else { return };
    let mut read = group.partitions.get(&label).cloned().unwrap_or_default();
    if read.share.as_ref().is_some_and(|share| share.leader_epoch > epoch.0) {
        return;
    }
    let start_offset = match action {
        DeliveryAction::Loaded(_, stored) => Some(stored.start_offset.0),
        DeliveryAction::Stored(offset) | DeliveryAction::ChoseStart(offset) => Some(offset.0),
        _ => read.share.as_ref().and_then(|share| share.start_offset),
    };
    read.share = Some(SharePartition {
        leader: broker.0,
        leader_epoch: epoch.0,
        start_offset: start_offset.filter(|offset| *offset >= 0),
        acquired: update.ledger.shares.leader(key, broker).map_or(0, |leader| leader.locked_since.len()),
    });
    update.set(StateChange::GroupPartition(key.group_id.to_string(), label, Box::new(read)));
}

fn labels<'a>(partitions: impl IntoIterator<Item = &'a PartitionName>) -> Vec<PartitionLabel> {
    let mut labels = Vec::from_iter(partitions.into_iter().cloned().map(PartitionLabel));
    labels.sort();
    labels
}

impl Group {
    fn write(&self, id: &str, (tp, coordinators): (TopicPartition, &Coordinators), update: &mut Update<'_>) {
        let names = update.names;
        let (latest, _) = coordinators.latest;
        let status = GroupStatus {
            protocol: self.coordinated.group_type.map(|group_type| group_type.name().to_lowercase()),
            epoch: self.coordinated.epoch,
            state: self.coordinated.phase(names),
            rebalance: self.coordinated.rebalance.clone(),
            waits_for: self.coordinated.awaited(names),
            coordinator: latest.0,
            has_coordinator: coordinators.serving.contains(&latest),
            deposed_coordinators: coordinators.serving.iter().filter(|id| **id != latest).map(|id| id.0).collect(),
            stored_in: names.partition(tp),
            topics: self.topics.clone(),
        };
        update.set(StateChange::Group(id.to_owned(), Box::new(status)));

        let members = self.members(names);
        let known = &update.state.groups[id];
        let removed = Vec::from_iter(known.members.keys().filter(|member| !members.contains_key(*member)).cloned());
        let partitions = self.partitions(&known.partitions, names);
        for member in removed {
            update.set(StateChange::Member(id.to_owned(), member, None));
        }
        for (member, state) in members {
            update.set(StateChange::Member(id.to_owned(), member, Some(Box::new(state))));
        }
        for (label, read) in partitions {
            update.set(StateChange::GroupPartition(id.to_owned(), label, Box::new(read)));
        }
    }

    /// Returns the `known` partitions and any new ones, with their current owners and offsets.
    fn partitions(
        &self,
        known: &SortedMap<PartitionLabel, GroupPartition>,
        names: &StateNames,
    ) -> SortedMap<PartitionLabel, GroupPartition> {
        let mut partitions = known.clone();
        for read in partitions.values_mut() {
            *read = GroupPartition { position: read.position, share: read.share.take(), ..GroupPartition::default() };
        }
        for (tp, reader) in &self.owners {
            let owner = names.hosts.name(self.beliefs[reader].host);
            partitions.entry(PartitionLabel(tp.clone())).or_default().owner = Some(owner);
        }
        self.coordinated.add_offsets(&mut partitions);
        partitions
    }

    /// Returns each member of the coordinator's, and each other client that believes to own a partition.
    fn members(&self, names: &StateNames) -> SortedMap<String, GroupMemberState> {
        let mut members = SortedMap::new();
        for (id, member) in &self.coordinated.members {
            let name = names.former_members.name(id, &member.state.name);
            let gone_since = self.ended.get(id).copied();
            members.insert(id.clone(), GroupMemberState { name, is_member: true, gone_since, ..member.state.clone() });
        }

        // A classic group has one generation, so only a member's own says whether it has kept up.
        let is_classic = self.coordinated.group_type == Some(GroupType::Classic);
        for belief in self.beliefs.values() {
            let Some((id, generation)) = &belief.assigned_as else { continue };
            if !members.contains_key(id) && (belief.owned.is_empty() || belief.host < FIRST_CLIENT) {
                continue;
            }
            let outsider = || GroupMemberState {
                name: names.hosts.name(belief.host),
                host: Some(belief.host),
                ..Default::default()
            };
            let member = members.entry(id.clone()).or_insert_with(outsider);
            member.owns = Some(labels(&belief.owned));
            member.gone_since = None;
            if is_classic || !member.is_member {
                member.epoch = Some(*generation);
            }
        }
        members
    }
}
