//! Pure. One group as its coordinator has it, from what that has loaded, written and decided.
//!
//! A record counts from its append, when the coordinator applies it, and a decision from its commit. A classic group
//! writes its members only at the end of a rebalance, so the decisions add and remove them in between.

use super::{StateNames, labels};
use crate::{
    event::PartitionName,
    recording::cluster_state::{
        AssignedTask, Assignment, GroupMemberState, GroupPartition, GroupWait, OpenRebalance, PartitionLabel, Since,
        TaskUse, WaitReason,
    },
};
use client::consumer::consumer_protocol::decode_assignment;
use collections::SortedMap;
use groups::{
    decision::{Decision, Escaped, GroupDecision, GroupMember},
    record::{ClassicGroupValue, MemberState, Record, ShareRecord, StreamsRecord, TaskRole, Tasks, TopicPartitions},
    shard::GroupType,
};
use protocol::{
    ids::{Offset, ProducerId, TopicPartition},
    transaction::TransactionResult,
};
use scenario::condition::GroupPhase;

/// A member as the coordinator has it.
#[derive(Clone, Debug, Default)]
pub struct Member {
    /// Its name, its epoch and its assignments. A member of a classic group has no epoch of its own.
    pub state: GroupMemberState,
    reconciliation: MemberState,
    /// Whether it has sent JoinGroup in the current join phase.
    has_joined: bool,
}

/// An offset, with its position among those that the group has written. A later one wins, whichever commits first.
#[derive(Clone, Copy, Debug)]
struct WrittenOffset {
    offset: Offset,
    position: u64,
}

/// The coordinator's state of a group.
#[derive(Clone, Debug, Default)]
pub struct CoordinatedGroup {
    /// The type, or `None` if the group has only offsets.
    pub group_type: Option<GroupType>,
    /// The members by member id.
    pub members: SortedMap<String, Member>,
    /// The generation or the group epoch.
    pub epoch: i32,
    pub rebalance: Option<OpenRebalance>,
    /// The name of a classic group's leader, from the end of the join phase to that of the rebalance.
    awaited_leader: Option<String>,
    committed: SortedMap<PartitionName, WrittenOffset>,
    pending: SortedMap<(ProducerId, PartitionName), WrittenOffset>,
    offsets_written: u64,
}

/// Returns whether a record belongs to a group, and not to the whole partition.
pub fn is_shown(record: &Record) -> bool {
    !record.is_no_op() && !matches!(record, Record::Share { record: ShareRecord::LastStateEpoch(_), .. })
}

fn partitions(partitions: &TopicPartitions, names: &StateNames) -> Assignment {
    let mut labels = Vec::new();
    for (topic_id, indexes) in partitions {
        labels.extend(
            indexes.iter().map(|index| names.partition(TopicPartition { topic_id: *topic_id, partition: *index })),
        );
    }
    labels.sort();
    Assignment::Partitions(labels)
}

fn tasks(tasks: &Tasks) -> Assignment {
    let assigned = tasks.iter().map(|(task, role)| AssignedTask {
        subtopology: task.subtopology.to_string(),
        partition: task.partition.0,
        role: match role {
            TaskRole::Active => TaskUse::Active,
            TaskRole::Standby => TaskUse::Standby,
            TaskRole::Warmup => TaskUse::Warmup,
        },
    });
    Assignment::Tasks(assigned.collect())
}

/// Names a member by its client, or else by its id.
fn member_name(id: &str, address: &str, names: &StateNames) -> String {
    names.hosts.member_at(address).map_or_else(|| format!("member {}", Escaped(id)), str::to_owned)
}

/// Records.
impl CoordinatedGroup {
    /// Applies a record. With a `producer`, it is an offset in that one's transaction.
    pub fn apply(&mut self, record: &Record, producer: Option<ProducerId>, names: &StateNames) {
        match record {
            Record::Offset { topic, partition, value, .. } => {
                let offset = value.as_ref().map(|value| value.offset);
                self.write_offset(PartitionName::new(topic, *partition), offset, producer);
            }
            Record::ClassicGroup { value, .. } => self.apply_classic(value.as_ref(), names),
            Record::ConsumerGroup { value, .. } => {
                self.set_epoch(GroupType::Consumer, value.as_ref().map(|value| value.epoch.0));
            }
            Record::Member { member, value, .. } => {
                self.set_member(member, value.as_ref().map(|value| value.client_host.as_str()), names);
            }
            Record::TargetAssignment { member, value: Some(target), .. } => {
                self.member(member).state.target = Some(partitions(target, names));
            }
            Record::CurrentAssignment { member, value: Some(value), .. } => {
                let member = self.member(member);
                let revoking = &value.pending_revocation;
                member.state.epoch = Some(value.member_epoch.0);
                member.reconciliation = value.state;
                member.state.assigned = Some(partitions(&value.assigned, names));
                member.state.revoking = (!revoking.is_empty()).then(|| partitions(revoking, names));
            }
            Record::Share { record, .. } => self.apply_share(record, names),
            Record::Streams { record, .. } => self.apply_streams(record, names),
            // The assignments of a member are deleted together with it.
            Record::TargetAssignment { value: None, .. } | Record::CurrentAssignment { value: None, .. } => {}
            Record::PartitionMetadata { .. } | Record::TargetEpoch { .. } | Record::RegularExpression { .. } => {}
        }
    }

    fn apply_classic(&mut self, value: Option<&ClassicGroupValue>, names: &StateNames) {
        let Some(value) = value else {
            return self.set_epoch(GroupType::Classic, None);
        };
        self.set_epoch(GroupType::Classic, Some(value.generation.0));

        let before = std::mem::take(&mut self.members);
        for stored in &value.members {
            self.set_member(&stored.member, Some(&stored.client_host), names);
            let member = self.member(&stored.member);
            member.state.assigned =
                decode_assignment(&stored.assignment).ok().map(|it| Assignment::Partitions(labels(&it)));
            member.has_joined = before.get(&*stored.member).is_some_and(|member| member.has_joined);
        }
    }

    fn apply_share(&mut self, record: &ShareRecord, names: &StateNames) {
        match record {
            ShareRecord::Epoch(value) => self.set_epoch(GroupType::Share, value.map(|(epoch, _)| epoch.0)),
            ShareRecord::Member(member, value) => {
                self.set_member(member, value.as_ref().map(|value| value.client_host.as_str()), names);
            }
            ShareRecord::TargetAssignment(member, Some(target)) => {
                self.member(member).state.target = Some(partitions(target, names));
            }
            ShareRecord::CurrentAssignment(member, Some(value)) => {
                let member = self.member(member);
                member.state.epoch = Some(value.member_epoch.0);
                member.state.assigned = Some(partitions(&value.assigned, names));
            }
            ShareRecord::TargetAssignment(_, None) | ShareRecord::CurrentAssignment(_, None) => {}
            ShareRecord::TargetEpoch(_) | ShareRecord::Topics(_) | ShareRecord::LastStateEpoch(_) => {}
        }
    }

    fn apply_streams(&mut self, record: &StreamsRecord, names: &StateNames) {
        match record {
            StreamsRecord::Group(value) => self.set_epoch(GroupType::Streams, value.as_ref().map(|it| it.epoch.0)),
            StreamsRecord::Member(member, value) => {
                self.set_member(member, value.as_ref().map(|value| value.client_host.as_str()), names);
            }
            StreamsRecord::TargetAssignment(member, Some(target)) => {
                self.member(member).state.target = Some(tasks(target));
            }
            StreamsRecord::CurrentAssignment(member, Some(value)) => {
                let member = self.member(member);
                let revoking = &value.pending_revocation;
                member.state.epoch = Some(value.member_epoch.0);
                member.reconciliation = value.state;
                member.state.assigned = Some(tasks(&value.assigned));
                member.state.revoking = (!revoking.is_empty()).then(|| tasks(revoking));
            }
            StreamsRecord::TargetAssignment(_, None) | StreamsRecord::CurrentAssignment(_, None) => {}
            StreamsRecord::TargetEpoch(_) | StreamsRecord::Topology(_) => {}
        }
    }

    /// Sets the type and the epoch, or without an epoch deletes the group if it has this type.
    fn set_epoch(&mut self, group_type: GroupType, epoch: Option<i32>) {
        if let Some(epoch) = epoch {
            self.group_type = Some(group_type);
            self.epoch = epoch;
        } else if self.group_type == Some(group_type) {
            self.group_type = None;
            if group_type == GroupType::Classic {
                // A member of another type has an epoch, and records of its own that delete it.
                self.members.retain(|_, member| member.state.epoch.is_some());
            }
        }
    }

    /// Adds the member whose client has this address, or without one removes it.
    fn set_member(&mut self, id: &str, address: Option<&str>, names: &StateNames) {
        let Some(address) = address else {
            self.members.remove(id);
            return;
        };
        let member = self.member(id);
        member.state.name = member_name(id, address, names);
        member.state.host = names.hosts.host_at(address);
    }

    fn member(&mut self, id: &str) -> &mut Member {
        let unnamed = || {
            let state = GroupMemberState { name: format!("member {}", Escaped(id)), ..GroupMemberState::default() };
            Member { state, ..Member::default() }
        };
        self.members.entry(id.to_owned()).or_insert_with(unnamed)
    }
}

/// Offsets.
impl CoordinatedGroup {
    fn write_offset(&mut self, partition: PartitionName, offset: Option<Offset>, producer: Option<ProducerId>) {
        self.offsets_written += 1;
        let written = offset.map(|offset| WrittenOffset { offset, position: self.offsets_written });
        match (written, producer) {
            (Some(written), Some(producer)) => {
                self.pending.insert((producer, partition), written);
            }
            (Some(written), None) => {
                self.committed.insert(partition, written);
            }
            (None, _) => {
                self.committed.remove(&partition);
                self.pending.retain(|(_, pending), _| *pending != partition);
            }
        }
    }

    pub fn end_transaction(&mut self, producer: ProducerId, result: TransactionResult) {
        for ((writer, partition), written) in std::mem::take(&mut self.pending) {
            let is_latest = self.committed.get(&partition).is_none_or(|other| other.position < written.position);
            if writer != producer {
                self.pending.insert((writer, partition), written);
            } else if result == TransactionResult::Commit && is_latest {
                self.committed.insert(partition, written);
            }
        }
    }

    /// Sets the committed offset of each partition, and those in open transactions.
    pub fn add_offsets(&self, partitions: &mut SortedMap<PartitionLabel, GroupPartition>) {
        for (tp, written) in &self.committed {
            partitions.entry(PartitionLabel(tp.clone())).or_default().committed = Some(written.offset.0);
        }
        for ((_, tp), written) in &self.pending {
            partitions.entry(PartitionLabel(tp.clone())).or_default().pending.push(written.offset.0);
        }
    }
}

/// Rebalances.
impl CoordinatedGroup {
    pub fn decided(&mut self, decision: &GroupDecision, since: Since, names: &StateNames) {
        let name =
            |member: &GroupMember| names.former_members.name(&member.id, &member_name(&member.id, &member.host, names));
        match &decision.what {
            Decision::RebalanceStarted { reason, .. } => {
                self.rebalance.get_or_insert_with(|| OpenRebalance { since, reason: reason.text(&name) });
                self.awaited_leader = None;
            }
            Decision::JoinPhaseEnded { epoch, leader, .. } => {
                self.epoch = *epoch;
                self.forget_joins();
                self.awaited_leader = Some(name(leader));
            }
            Decision::RebalanceEnded { .. } => {
                self.rebalance = None;
                self.forget_joins();
            }
            // The records of the other types are ahead of their decisions.
            _ if decision.group_type != GroupType::Classic => {}
            Decision::MemberJoined { member, .. } | Decision::MemberRejoined { member, .. } => {
                self.group_type = Some(GroupType::Classic);
                self.set_member(&member.id, Some(&member.host), names);
                self.member(&member.id).has_joined = true;
            }
            Decision::MemberRemoved { member, .. } => self.set_member(&member.id, None, names),
            Decision::StaticMemberReplaced { old, new, .. } => {
                if let Some(predecessor) = self.members.remove(&*old.id) {
                    *self.member(&new.id) = predecessor;
                }
                self.set_member(&new.id, Some(&new.host), names);
                self.member(&new.id).has_joined = self.rebalance.is_some();
            }
            Decision::StaticMemberLeft { .. } | Decision::Migrated { .. } | Decision::UpgradeRefused { .. } => {}
        }
    }

    fn forget_joins(&mut self) {
        for member in self.members.values_mut() {
            member.has_joined = false;
        }
    }

    /// Returns the state of the group. Records are ahead of decisions, so it is rebalancing as soon as it waits.
    pub fn phase(&self, names: &StateNames) -> GroupPhase {
        if self.rebalance.is_some() || self.awaited(names).is_some() {
            GroupPhase::Rebalancing
        } else if self.members.is_empty() {
            GroupPhase::Empty
        } else {
            GroupPhase::Stable
        }
    }

    /// Returns who must act for the rebalance to go on, and how.
    pub fn awaited(&self, names: &StateNames) -> Option<GroupWait> {
        let wait = |reason, is_awaited: &dyn Fn(&Member) -> bool| {
            let mut awaited = Vec::from_iter(self.members.iter().filter(|(_, member)| is_awaited(member)));
            awaited.sort_by_key(|(_, member)| member.state.host);
            let members = Vec::from_iter(awaited.iter().map(|(id, it)| names.former_members.name(id, &it.state.name)));
            (!members.is_empty()).then_some(GroupWait { reason, members })
        };
        if self.group_type == Some(GroupType::Classic) {
            self.rebalance.as_ref()?;
            return match &self.awaited_leader {
                Some(leader) => Some(GroupWait { reason: WaitReason::Assignment, members: vec![leader.clone()] }),
                None => wait(WaitReason::Rejoin, &|member| !member.has_joined),
            };
        }

        // A member that waits for a partition holds nothing up itself.
        wait(WaitReason::Revocation, &|member| member.reconciliation == MemberState::UnrevokedPartitions)
            .or_else(|| wait(WaitReason::Heartbeat, &|member| member.state.epoch != Some(self.epoch)))
            .or_else(|| {
                wait(WaitReason::Heartbeat, &|member| member.reconciliation == MemberState::UnreleasedPartitions)
            })
    }
}
