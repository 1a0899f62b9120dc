//! Pure. The tables of each group: its coordinator's view, what its members believe that they own, and its offsets.
//!
//! A group is shown as the coordinator with the highest leader epoch has it, or had it last. The heading also names any
//! deposed coordinator that still serves it.

mod coordinated;

use super::{
    Heading, RowId, TableId,
    hosts::ended_node,
    tracker::{NO_VALUE, Update, Wording, cell, number_list},
};
use crate::{
    event::{
        FIRST_CLIENT, MemberAction, MemberEvent, PartitionName,
        observed::{AnyEvent, ObservedEvent},
    },
    recording::SIMULATOR,
    time::SimTime,
};
use broker::event::{OffsetsAction, ReplicaEvent};
use collections::{SortedMap, SortedSet};
use coordinated::CoordinatedGroup;
use groups::{record::Record, shard::GroupType};
use protocol::ids::{BrokerId, LeaderEpoch, ProducerId, TopicPartition};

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
    coordinated: CoordinatedGroup,
    /// The members whose processes run, by reader id.
    beliefs: SortedMap<u32, MemberBelief>,
    /// When the process of each former member ended, by member id.
    ended: SortedMap<String, SimTime>,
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
pub(super) struct GroupStates {
    groups: SortedMap<String, Group>,
    coordinators: SortedMap<TopicPartition, Coordinators>,
}

impl GroupStates {
    pub fn observe(&mut self, observed: &ObservedEvent<'_>, update: &mut Update<'_>) {
        let has_changed = match observed.event {
            AnyEvent::Replica(event) => self.replica_event(observed.broker, event, update),
            AnyEvent::Member(event) => self.member_event(observed, event),
            event => ended_node(event).is_some_and(|node| self.resign(BrokerId(node), None)),
        };
        if has_changed {
            for (id, group) in &self.groups {
                group.write(id, group.stored_in.and_then(|tp| self.coordinators.get(&tp)), update);
            }
        }
    }

    /// Returns whether a group may have changed.
    fn replica_event(&mut self, broker: BrokerId, event: &ReplicaEvent, update: &Update<'_>) -> bool {
        let wording = update.wording;
        match event {
            ReplicaEvent::CoordinatorLoaded { partition, leader_epoch, recorded, .. } => {
                if self.load(broker, *partition, *leader_epoch) {
                    self.apply(*partition, &recorded.records(), None, wording);
                    for (producer, record) in recorded.pending_offsets() {
                        self.apply(*partition, &[record], Some(producer), wording);
                    }
                }
            }
            ReplicaEvent::GroupsWritten { partition, records, .. } if self.is_latest(broker, *partition) => {
                self.apply(*partition, records, None, wording);
            }
            ReplicaEvent::GroupOffsets { partition, action, .. } if self.is_latest(broker, *partition) => {
                match action {
                    OffsetsAction::Written { producer, records, .. } => {
                        self.apply(*partition, records, Some(producer.id), wording);
                    }
                    OffsetsAction::TransactionEnded { producer, result, .. } => {
                        for group in self.stored_in(*partition) {
                            group.coordinated.end_transaction(producer.id, *result);
                        }
                    }
                }
            }
            ReplicaEvent::GroupDecided { partition, decision, .. } if self.is_latest(broker, *partition) => {
                self.group(&decision.group, *partition).decided(decision, update.at, wording);
            }
            ReplicaEvent::BecameFollower { partition, .. } | ReplicaEvent::Stopped { partition } => {
                return self.resign(broker, Some(*partition));
            }
            _ => return false,
        }
        true
    }

    fn is_latest(&self, broker: BrokerId, tp: TopicPartition) -> bool {
        self.coordinators.get(&tp).is_some_and(|coordinators| coordinators.latest.0 == broker)
    }

    fn stored_in(&mut self, tp: TopicPartition) -> impl Iterator<Item = &mut Group> {
        self.groups.values_mut().filter(move |group| group.stored_in == Some(tp))
    }

    fn group(&mut self, id: &str, tp: TopicPartition) -> &mut CoordinatedGroup {
        let group = self.groups.entry(id.to_owned()).or_default();
        group.stored_in = Some(tp);
        &mut group.coordinated
    }

    /// Adds a coordinator. Returns whether it is the latest, which starts with nothing but what it has loaded.
    fn load(&mut self, broker: BrokerId, tp: TopicPartition, leader_epoch: LeaderEpoch) -> bool {
        let first = Coordinators { latest: (broker, leader_epoch), serving: SortedSet::new() };
        let coordinators = self.coordinators.entry(tp).or_insert(first);
        coordinators.serving.insert(broker);
        if leader_epoch < coordinators.latest.1 && coordinators.serving.contains(&coordinators.latest.0) {
            return false;
        }

        coordinators.latest = (broker, leader_epoch);
        for group in self.stored_in(tp) {
            group.coordinated = CoordinatedGroup::default();
        }
        true
    }

    /// Removes a broker from the coordinators of one partition, or of all. Returns whether it was one.
    fn resign(&mut self, broker: BrokerId, only: Option<TopicPartition>) -> bool {
        let mut has_served = false;
        for (tp, coordinators) in &mut self.coordinators {
            if only.is_none_or(|only| only == *tp) {
                has_served |= coordinators.serving.remove(&broker);
            }
        }
        has_served
    }

    /// Applies records, which with a `producer` are the offsets of its transaction.
    fn apply(&mut self, tp: TopicPartition, records: &[Record], producer: Option<ProducerId>, wording: &Wording) {
        for record in records.iter().filter(|record| coordinated::is_shown(record)) {
            self.group(record.group(), tp).apply(record, producer, wording);
        }
    }

    fn member_event(&mut self, observed: &ObservedEvent<'_>, MemberEvent { member, action }: &MemberEvent) -> bool {
        let group = self.groups.entry(member.group.clone()).or_default();
        match action {
            MemberAction::Assigned { id, generation, partitions } => {
                let belief = group.beliefs.entry(member.reader).or_default();
                belief.host = observed.broker.0;
                belief.assigned_as = Some((id.clone(), *generation));
                belief.owned.extend(partitions.iter().cloned());
            }
            MemberAction::Revoked { partitions, .. } => {
                let Some(belief) = group.beliefs.get_mut(&member.reader) else { return false };
                belief.owned.retain(|partition| !partitions.contains(partition));
            }
            MemberAction::Ended => {
                if let Some((id, _)) = group.beliefs.remove(&member.reader).and_then(|belief| belief.assigned_as) {
                    group.ended.insert(id, observed.at);
                }
            }
            _ => return false,
        }
        true
    }
}

/// Formats partitions as `orders-0,1 payments-2`.
fn partition_list<'a>(partitions: impl IntoIterator<Item = &'a PartitionName>) -> String {
    let mut topics = SortedMap::<&str, Vec<i32>>::new();
    for PartitionName { topic, partition } in partitions {
        topics.entry(topic).or_default().push(partition.0);
    }
    if topics.is_empty() {
        return "nothing".to_owned();
    }
    let lists = topics.into_iter().map(|(topic, indexes)| format!("{topic}-{}", number_list(indexes)));
    lists.collect::<Vec<_>>().join(" ")
}

impl Group {
    fn write(&self, id: &str, coordinators: Option<&Coordinators>, update: &mut Update<'_>) {
        let wording = update.wording;
        let (Some(tp), Some(coordinators)) = (self.stored_in, coordinators) else { return };
        let heading = Heading {
            host: coordinators.latest.0.0,
            text: format!("group {id}: {} {}", self.coordinated.summary(wording), coordinators.text(wording)),
            stored_in: Some(wording.partition(tp)),
        };
        let members = TableId::Group(id.to_owned());
        update.set_heading(members.clone(), heading);
        update.set_rows(&members, self.member_rows(wording));

        let offset_row = |(partition, offset): (&PartitionName, String)| {
            (RowId { host: SIMULATOR, key: partition.to_string() }, vec![partition.to_string(), offset])
        };
        update.set_rows(
            &TableId::Offsets(id.to_owned()),
            self.coordinated.offsets().into_iter().map(offset_row).collect(),
        );
    }

    /// Returns a row for each member of the coordinator's, and for each other client that believes to own a partition.
    fn member_rows(&self, wording: &Wording) -> SortedMap<RowId, Vec<String>> {
        let is_classic = self.coordinated.group_type == Some(GroupType::Classic);
        let mut rows = SortedMap::new();
        for (id, member) in &self.coordinated.members {
            let has_id = |belief: &&MemberBelief| belief.assigned_as.as_ref().is_some_and(|(own, _)| own == id);
            let belief = self.beliefs.values().find(has_id);
            let owned = match (belief, self.ended.get(id)) {
                (Some(belief), _) => partition_list(&belief.owned),
                (None, Some(at)) => format!("its process is gone since {}", wording.time(*at)),
                (None, None) => NO_VALUE.to_owned(),
            };
            // A classic group has one generation, so only a member's own says whether it has kept up.
            let generation = belief.and_then(|belief| Some(belief.assigned_as.as_ref()?.1));
            let epoch = if is_classic { generation } else { member.epoch };
            let name = wording.former_members.name(id, &member.name);
            let cells = vec![name, cell(epoch), member.assignment_text(), owned];
            rows.insert(RowId { host: member.host.unwrap_or(SIMULATOR), key: id.clone() }, cells);
        }

        for belief in self.beliefs.values().filter(|belief| !belief.owned.is_empty() && belief.host >= FIRST_CLIENT) {
            let Some((id, generation)) = &belief.assigned_as else { continue };
            if !self.coordinated.members.contains_key(id) {
                let name = wording.hosts.name(belief.host);
                let cells = vec![name, generation.to_string(), "not a member".into(), partition_list(&belief.owned)];
                rows.insert(RowId { host: belief.host, key: id.clone() }, cells);
            }
        }
        rows
    }
}

impl Coordinators {
    fn text(&self, wording: &Wording) -> String {
        let (latest, _) = self.latest;
        let name = wording.hosts.name(latest.0);
        let mut text = if self.serving.contains(&latest) {
            format!("Its coordinator is {name}.")
        } else {
            format!("It has no coordinator: this is what {name} had last.")
        };
        for deposed in self.serving.iter().filter(|broker| **broker != latest) {
            text += &format!(" The deposed {} still takes itself for the coordinator.", wording.hosts.name(deposed.0));
        }
        text
    }
}
