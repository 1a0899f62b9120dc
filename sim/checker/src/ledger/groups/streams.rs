//! Pure. A streams group (KIP-1071), as its records in `__consumer_offsets` describe it.

use super::GroupLogs;
use collections::{SortedMap, SortedSet};
use groups::{
    ids::{MemberId, SubtopologyId},
    record::{
        Record, StreamsAssignmentValue, StreamsGroupValue, StreamsMemberValue, StreamsRecord, TaskId, TaskRole, Tasks,
        Topology,
    },
};
use protocol::ids::Offset;
use std::sync::Arc;

/// The latest value of each key. The default is a group that does not exist.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct LoggedStreamsGroup {
    pub value: Option<StreamsGroupValue>,
    pub topology: Option<Arc<Topology>>,
    target_epoch: Option<i32>,
    pub members: SortedMap<MemberId, StreamsMemberValue>,
    pub targets: SortedMap<MemberId, Tasks>,
    pub assignments: SortedMap<MemberId, StreamsAssignmentValue>,
}

fn put<V: Clone>(map: &mut SortedMap<MemberId, V>, member: &MemberId, value: Option<&V>) {
    match value {
        Some(value) => map.insert(member.clone(), value.clone()),
        None => map.remove(member),
    };
}

impl LoggedStreamsGroup {
    pub fn replay(records: &[&StreamsRecord]) -> Self {
        let mut group = Self::default();
        for record in Self::compact(records) {
            group.apply(record);
        }
        group
    }

    /// Returns the last record of each key, in log order.
    pub fn compact<'a>(records: &[&'a StreamsRecord]) -> Vec<&'a StreamsRecord> {
        let mut keys = SortedSet::new();
        let mut kept = Vec::new();
        for record in records.iter().rev() {
            let key_version = match record {
                StreamsRecord::Group(_) => 17,
                StreamsRecord::Member(..) => 19,
                StreamsRecord::TargetEpoch(_) => 20,
                StreamsRecord::TargetAssignment(..) => 21,
                StreamsRecord::CurrentAssignment(..) => 22,
                StreamsRecord::Topology(_) => 23,
            };
            if keys.insert((key_version, record.member())) {
                kept.push(*record);
            }
        }
        kept.reverse();
        kept
    }

    pub fn apply(&mut self, record: &StreamsRecord) {
        match record {
            StreamsRecord::Group(value) => self.value.clone_from(value),
            StreamsRecord::Topology(value) => self.topology.clone_from(value),
            StreamsRecord::TargetEpoch(value) => self.target_epoch = value.map(|(epoch, _)| epoch.0),
            StreamsRecord::Member(member, value) => put(&mut self.members, member, value.as_ref()),
            StreamsRecord::TargetAssignment(member, value) => put(&mut self.targets, member, value.as_ref()),
            StreamsRecord::CurrentAssignment(member, value) => put(&mut self.assignments, member, value.as_ref()),
        }
    }

    pub fn exists(&self) -> bool {
        *self != Self::default()
    }

    /// Both epochs of a new group are 1.
    pub fn epoch(&self) -> i32 {
        self.value.as_ref().map_or(1, |value| value.epoch.0)
    }

    pub fn target_epoch(&self) -> i32 {
        self.target_epoch.unwrap_or(1)
    }

    /// Returns one of the assignor's settings.
    pub fn setting(&self, name: &str) -> Option<&str> {
        self.value.as_ref()?.assignment_configs.get(name).map(String::as_str)
    }

    /// Returns the member's tasks with those that it has yet to revoke, each in the role that it may still have.
    pub fn held(&self, member: &str) -> Tasks {
        let Some(current) = self.assignments.get(member) else { return Tasks::new() };
        let mut held = current.assigned.clone();
        held.extend(current.pending_revocation.clone());
        held
    }

    /// Returns another member that keeps `member` from having a task in this role.
    pub fn rival(&self, member: &str, task: &TaskId, role: TaskRole) -> Option<&MemberId> {
        let process = self.members.get(member).map(|value| &value.process);
        for (other, current) in self.assignments.iter().filter(|(other, _)| ***other != *member) {
            let Some(held) = current.pending_revocation.get(task).or(current.assigned.get(task)) else { continue };
            let is_same_process = self.members.get(other).map(|value| &value.process) == process;
            if is_same_process || role == TaskRole::Active && *held == TaskRole::Active {
                return Some(other);
            }
        }
        None
    }

    /// Returns the last subtopology that reads a topic.
    pub fn reader(&self, topic: &str) -> Option<&SubtopologyId> {
        let mut subtopologies = self.topology.as_ref()?.subtopologies.iter();
        let (id, _) = subtopologies.rfind(|(_, subtopology)| subtopology.inputs().any(|input| **input == *topic))?;
        Some(id)
    }

    /// Returns a member, if the group has one and reads the topic.
    pub fn subscriber(&self, topic: &str) -> Option<&MemberId> {
        self.reader(topic).and(self.members.keys().next())
    }
}

impl GroupLogs {
    /// Returns the records of a streams group in the batches that end at or before `limit`.
    pub(crate) fn streams_records<'a>(&'a self, group: &'a str, limit: Offset) -> Vec<&'a StreamsRecord> {
        let mut found = Vec::new();
        for (_, record) in self.membership(group).take_while(|(end, _)| *end <= limit) {
            if let Record::Streams { record, .. } = record {
                found.push(record);
            }
        }
        found
    }

    /// Returns what [`Self::streams_records`] amount to.
    pub(crate) fn streams_group(&self, group: &str, limit: Offset) -> LoggedStreamsGroup {
        LoggedStreamsGroup::replay(&self.streams_records(group, limit))
    }
}
