//! Pure. The state of a cluster at one moment of a run: the quorum, the hosts, the partitions and the groups.
//!
//! A recording has each [`StateChange`], and [`ClusterState::apply`] is the one way from there to a state. Assertions,
//! `show`, the history and the report all read that state, so none of them has a rule of Kafka's. Its JSON is what
//! `gregor sim show --at` prints.
//!
//! A replica and a member have what their own node or client has reported, even if that is wrong or out of date.

mod groups;
mod nodes;
mod partitions;
mod values;

pub use groups::{
    AssignedTask, Assignment, GroupMemberState, GroupPartition, GroupState, GroupStatus, GroupWait, OpenRebalance,
    SharePartition, TaskUse, WaitReason,
};
pub use nodes::{
    BrokerState, ControllerState, HostFault, HostState, LogPosition, ProcessChange, ProcessEnd, QuorumStatus,
};
pub use partitions::{
    CommittedOffsets, CommittedPartition, OpenTransaction, PartitionLabel, PartitionState, ReplicaRole, ReplicaState,
};

use super::{FailureSubject, RecordedEvent, RecordingEntry, records::RecordEvent};
use collections::SortedMap;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The time at which something began.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Since {
    /// Before the timeline.
    Setup,
    /// So many seconds after the start of the timeline.
    #[serde(untagged)]
    Seconds(f64),
}

impl fmt::Display for Since {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Setup => f.write_str("the setup"),
            Self::Seconds(seconds) => write!(f, "{seconds:.3} s"),
        }
    }
}

/// The new version of a part of the state. `None` removes that part.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StateChange {
    /// The quorum as a whole.
    Quorum(Box<QuorumStatus>),
    /// A controller, by its id.
    Controller(i32, Box<ControllerState>),
    /// The process of a node or a client, by its id.
    Host(i32, Box<HostState>),
    /// What the controller has committed about a partition.
    Partition(PartitionLabel, Option<Box<CommittedPartition>>),
    /// How far its log is committed.
    Offsets(PartitionLabel, Box<CommittedOffsets>),
    /// Its replica on a broker.
    Replica(PartitionLabel, i32, Option<Box<ReplicaState>>),
    /// The log end offset and the high watermark of that replica, which change with most records.
    ReplicaOffsets(PartitionLabel, i32, Option<i64>, Option<i64>),
    /// A group as a whole, by its id.
    Group(String, Box<GroupStatus>),
    /// A member of a group, by its member id.
    Member(String, String, Option<Box<GroupMemberState>>),
    /// A partition that a group reads.
    GroupPartition(String, PartitionLabel, Box<GroupPartition>),
}

/// The state after some entries of a recording.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClusterState {
    /// The quorum as a whole.
    pub quorum: QuorumStatus,
    /// The controllers, by id.
    pub controllers: SortedMap<i32, ControllerState>,
    /// The nodes, and the clients that a fault has struck, by id.
    pub hosts: SortedMap<i32, HostState>,
    /// The partitions.
    pub partitions: SortedMap<PartitionLabel, PartitionState>,
    /// The groups, by id.
    pub groups: SortedMap<String, GroupState>,
}

/// Replaces a value, and returns whether it was another.
fn replace<T: Clone + PartialEq>(old: &mut T, new: &T) -> bool {
    let differs = old != new;
    if differs {
        old.clone_from(new);
    }
    differs
}

/// Sets or removes the value of a key, and returns whether it was another.
fn set<K: Clone + Ord, V: Clone + PartialEq>(map: &mut SortedMap<K, V>, key: &K, new: Option<&V>) -> bool {
    match new {
        _ if map.get(key) == new => return false,
        Some(new) => map.insert(key.clone(), new.clone()),
        None => map.remove(key),
    };
    true
}

impl ClusterState {
    /// Returns the state after these entries.
    pub fn after<'a>(entries: impl IntoIterator<Item = &'a RecordingEntry>) -> Self {
        let mut state = Self::default();
        for entry in entries {
            state.apply(&entry.what);
        }
        state
    }

    /// Applies the next event of a recording, and returns whether it has changed the state.
    pub fn apply(&mut self, event: &RecordedEvent) -> bool {
        match event {
            RecordedEvent::State { change } => self.change(change),
            RecordedEvent::Record { record: RecordEvent::Processed { group: Some(group), partition, offset, .. } } => {
                let Some(group) = self.groups.get_mut(group) else { return false };
                replace(&mut group.partitions.entry(partition.clone()).or_default().position, &Some(offset + 1))
            }
            _ => false,
        }
    }

    fn change(&mut self, change: &StateChange) -> bool {
        match change {
            StateChange::Quorum(quorum) => replace(&mut self.quorum, quorum),
            StateChange::Controller(id, controller) => set(&mut self.controllers, id, Some(controller)),
            StateChange::Host(id, host) => set(&mut self.hosts, id, Some(host)),
            StateChange::Partition(label, committed) => {
                // A new topic of the same name has other records.
                if committed.is_none() && self.partition(label).committed.is_some() {
                    for read in self.groups.values_mut().filter_map(|group| group.partitions.get_mut(label)) {
                        read.position = None;
                        read.share = None;
                    }
                }
                replace(&mut self.partition(label).committed, &committed.as_deref().cloned())
            }
            StateChange::Offsets(label, offsets) => replace(&mut self.partition(label).offsets, offsets),
            StateChange::Replica(label, broker, replica) => {
                set(&mut self.partition(label).replicas, broker, replica.as_deref())
            }
            StateChange::ReplicaOffsets(label, broker, log_end_offset, high_watermark) => {
                self.partition(label).replicas.get_mut(broker).is_some_and(|replica| {
                    replace(&mut replica.log_end_offset, log_end_offset)
                        | replace(&mut replica.high_watermark, high_watermark)
                })
            }
            StateChange::Group(id, status) => match self.groups.get_mut(id) {
                Some(group) => replace(&mut group.status, status),
                None => self.groups.insert(id.clone(), GroupState::new((**status).clone())).is_none(),
            },
            StateChange::Member(group, id, member) => {
                self.groups.get_mut(group).is_some_and(|group| set(&mut group.members, id, member.as_deref()))
            }
            StateChange::GroupPartition(group, label, read) => {
                self.groups.get_mut(group).is_some_and(|group| set(&mut group.partitions, label, Some(read)))
            }
        }
    }

    fn partition(&mut self, label: &PartitionLabel) -> &mut PartitionState {
        self.partitions.entry(label.clone()).or_default()
    }

    /// Returns the part of the state that a failure is about. A group comes with the partitions that store it
    /// and that it reads, and a transactional id with those in which it has an open transaction.
    #[must_use]
    pub fn about(mut self, subject: &FailureSubject) -> Self {
        self.groups.retain(|id, _| subject.groups.contains(id));
        let is_open = |open: &OpenTransaction| {
            open.transactional_id.is_some() && open.transactional_id == subject.transactional_id
        };
        self.partitions.retain(|label, partition| {
            subject.partitions.contains(&label.to_string())
                || self
                    .groups
                    .values()
                    .any(|group| group.status.stored_in == *label || group.partitions.contains_key(label))
                || partition.offsets.open_transactions.iter().any(is_open)
        });
        self
    }
}
