//! Pure. The state of a group: its coordinator's view, what its members believe that they own, and how far it has read.

use super::{PartitionLabel, Since};
use collections::SortedMap;
use scenario::condition::GroupPhase;
use serde::{Deserialize, Serialize};

/// One group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GroupState {
    /// The group as a whole.
    pub status: GroupStatus,
    /// By member id: the members of the coordinator's, and each other client that believes to own a partition.
    pub members: SortedMap<String, GroupMemberState>,
    /// The partitions that it has read, or has an offset for.
    pub partitions: SortedMap<PartitionLabel, GroupPartition>,
}

impl GroupState {
    pub(super) fn new(status: GroupStatus) -> Self {
        Self { status, members: SortedMap::new(), partitions: SortedMap::new() }
    }
}

/// A group as the coordinator with the highest leader epoch has it, or had it last.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GroupStatus {
    /// `classic`, `consumer`, `share` or `streams`, or `None` if the group has only offsets.
    pub protocol: Option<String>,
    /// The generation or the group epoch.
    pub epoch: i32,
    /// Whether it is empty, rebalancing or stable.
    pub state: GroupPhase,
    /// The rebalance in progress, once its start is committed.
    pub rebalance: Option<OpenRebalance>,
    /// Who must act for the rebalance to go on.
    pub waits_for: Option<GroupWait>,
    /// The broker whose view this is.
    pub coordinator: i32,
    /// Whether that broker still serves the group.
    pub has_coordinator: bool,
    /// The deposed coordinators that still serve it.
    pub deposed_coordinators: Vec<i32>,
    /// Its partition of `__consumer_offsets`.
    pub stored_in: PartitionLabel,
    /// The topics that its workloads read.
    pub topics: Vec<String>,
}

/// A rebalance that has not ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OpenRebalance {
    /// Its first start.
    pub since: Since,
    /// The coordinator's reason for that.
    pub reason: String,
}

/// What a coordinator needs from some members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WaitReason {
    /// A JoinGroup request.
    Rejoin,
    /// The SyncGroup request of the leader.
    Assignment,
    /// The confirmation that they have given up partitions.
    Revocation,
    /// A heartbeat, with which they get their new assignment.
    Heartbeat,
}

/// The members for which a rebalance waits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupWait {
    /// What they must do.
    pub reason: WaitReason,
    /// Their names.
    pub members: Vec<String>,
}

/// What a member of a streams group does with a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TaskUse {
    /// It runs the task.
    Active,
    /// It keeps a copy of the task's state.
    Standby,
    /// It restores that state, to take the task over.
    Warmup,
}

/// A task of a streams group, as one member has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedTask {
    /// The part of the topology.
    pub subtopology: String,
    /// The index of its input partitions.
    pub partition: i32,
    /// What the member does with it.
    pub role: TaskUse,
}

/// The work of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Assignment {
    /// Partitions, in ascending order.
    Partitions(Vec<PartitionLabel>),
    /// The tasks of a member of a streams group.
    Tasks(Vec<AssignedTask>),
}

/// A member of a group, or a client that takes itself for one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct GroupMemberState {
    /// The name of its client, such as `consumer 2`, or `the former consumer 2` once its process has ended.
    pub name: String,
    /// The host of its client, if that is a workload's.
    pub host: Option<i32>,
    /// Whether the coordinator has it.
    pub is_member: bool,
    /// Its generation or its member epoch.
    pub epoch: Option<i32>,
    /// What the coordinator lets it use.
    pub assigned: Option<Assignment>,
    /// What it must give up.
    pub revoking: Option<Assignment>,
    /// What it is to get in the end.
    pub target: Option<Assignment>,
    /// What its client believes that it owns.
    pub owns: Option<Vec<PartitionLabel>>,
    /// When its process ended.
    pub gone_since: Option<Since>,
}

/// A partition of a share group, as its latest leader has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharePartition {
    /// That leader.
    pub leader: i32,
    /// Its leader epoch.
    pub leader_epoch: i32,
    /// The offset below which every record is done with, once one is chosen.
    pub start_offset: Option<i64>,
    /// The number of records that members have acquired.
    pub acquired: usize,
}

/// How far a group has read one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupPartition {
    /// The name of the member that last got the partition, while it takes itself for the owner.
    pub owner: Option<String>,
    /// The offset after the record that a member processed last.
    pub position: Option<i64>,
    /// The committed offset.
    pub committed: Option<i64>,
    /// The offsets in open transactions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pending: Vec<i64>,
    /// For a share group: the state of the partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub share: Option<SharePartition>,
}
