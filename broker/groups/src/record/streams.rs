//! Pure. The records of streams groups in `__consumer_offsets` (KIP-1071).

use super::MemberState;
use crate::ids::{GroupEpoch, InstanceId, MemberEpoch, MemberId, ProcessId, SubtopologyId, TopicName, TopologyEpoch};
use collections::SortedMap;
use protocol::ids::{PartitionIndex, WallMillis};
use std::{fmt, sync::Arc};

/// A record of a streams group, without the group id. A value of `None` is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamsRecord {
    /// The group epoch, and the inputs of the assignor that it stands for: key version 17.
    Group(Option<StreamsGroupValue>),
    /// A member's metadata: key version 19.
    Member(MemberId, Option<StreamsMemberValue>),
    /// The epoch of the target assignment, and when the assignor computed it, or zero: key version 20.
    TargetEpoch(Option<(GroupEpoch, WallMillis)>),
    /// A member's target assignment: key version 21.
    TargetAssignment(MemberId, Option<Tasks>),
    /// A member's current assignment: key version 22.
    CurrentAssignment(MemberId, Option<StreamsAssignmentValue>),
    /// The topology, as the first member has sent it: key version 23.
    Topology(Option<Arc<Topology>>),
}

impl StreamsRecord {
    /// Returns the member in the record's key.
    pub fn member(&self) -> Option<&MemberId> {
        match self {
            Self::Member(member, _) | Self::TargetAssignment(member, _) | Self::CurrentAssignment(member, _) => {
                Some(member)
            }
            Self::Group(_) | Self::TargetEpoch(_) | Self::Topology(_) => None,
        }
    }
}

/// The unit of assignment: one subtopology, for one partition of each of its inputs. Kafka writes it as `0_3`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct TaskId {
    /// The part of the topology that the task runs.
    pub subtopology: SubtopologyId,
    /// The partition that it reads of each input topic.
    pub partition: PartitionIndex,
}

impl fmt::Debug for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}_{}", self.subtopology, self.partition)
    }
}

/// What a member does with a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TaskRole {
    /// It processes the input.
    Active,
    /// It keeps a copy of the state, to take over quickly.
    Standby,
    /// It restores the state before the task moves to it. Like Kafka 4.4, gregor assigns no task in this role.
    Warmup,
}

impl TaskRole {
    /// The roles in the order of their lists in records and messages.
    pub const ALL: [Self; 3] = [Self::Active, Self::Standby, Self::Warmup];

    /// Returns the partitions of those `tasks` that have this role, in the form of such a list.
    pub fn select(self, tasks: &Tasks) -> SortedMap<&SubtopologyId, Vec<PartitionIndex>> {
        let mut selected: SortedMap<_, Vec<_>> = SortedMap::new();
        for (task, _) in tasks.iter().filter(|(_, role)| **role == self) {
            selected.entry(&task.subtopology).or_default().push(task.partition);
        }
        selected
    }
}

/// The tasks of one member.
pub type Tasks = SortedMap<TaskId, TaskRole>;

/// The group-level metadata of a streams group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsGroupValue {
    /// Increases when an input of the assignor changes.
    pub epoch: GroupEpoch,
    /// A hash of the metadata of the topology's topics.
    pub metadata_hash: i64,
    /// The epoch of the topology, if all its topics exist with the right partition counts.
    pub validated_topology: Option<TopologyEpoch>,
    /// The assignor's settings. They are stored so that a change rebalances, and a failover does not.
    pub assignment_configs: SortedMap<String, String>,
    /// When an offset retention check first found the group empty in this epoch.
    pub empty_since: Option<WallMillis>,
}

/// The metadata of a member of a streams group, which is one thread of an application.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsMemberValue {
    /// The `group.instance.id` of a static member.
    pub instance: Option<InstanceId>,
    /// The member's `client.rack`, if set.
    pub rack: Option<String>,
    /// The `client.id` from the member's request header.
    pub client_id: String,
    /// The host that the member connected from.
    pub client_host: String,
    /// How long the member may take to revoke tasks, in milliseconds.
    pub rebalance_timeout_ms: i32,
    /// The epoch of the topology that the member runs.
    pub topology_epoch: TopologyEpoch,
    /// The process of which the member is a thread.
    pub process: ProcessId,
    /// The application's `application.server`, if set.
    pub endpoint: Option<UserEndpoint>,
    /// The application's `client.tag.*` settings.
    pub client_tags: SortedMap<String, String>,
}

/// The address at which a process serves interactive queries.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UserEndpoint {
    /// A name or an address, which the coordinator only passes on.
    pub host: String,
    /// The port on `host`.
    pub port: u16,
}

/// The current assignment of a member of a streams group. The default is that of a new member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsAssignmentValue {
    /// The epoch that the member must send in its heartbeats.
    pub member_epoch: MemberEpoch,
    /// The previous member epoch, which a member still sends if a response was lost.
    pub previous_member_epoch: MemberEpoch,
    /// The member's reconciliation state.
    pub state: MemberState,
    /// The tasks that the member may run.
    pub assigned: Tasks,
    /// The tasks that the member must revoke. An active task that becomes its standby is in both maps.
    pub pending_revocation: Tasks,
    /// The active tasks of both maps, each with the member epoch in which the member got it (KIP-1251).
    pub assignment_epochs: SortedMap<TaskId, MemberEpoch>,
}

/// What the coordinator knows of an application: which topics its parts read and write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topology {
    /// The version that the application gives to this topology.
    pub epoch: TopologyEpoch,
    /// The parts, which only topics connect.
    pub subtopologies: SortedMap<SubtopologyId, Subtopology>,
}

/// A part of a topology.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subtopology {
    /// The inputs that the user creates.
    pub source_topics: Vec<TopicName>,
    /// The topics that back its state stores. Without any, its tasks have no standbys.
    pub changelogs: Vec<InternalTopic>,
    /// The repartition topics that it writes.
    pub repartition_sinks: Vec<TopicName>,
    /// The repartition topics that it reads.
    pub repartition_sources: Vec<InternalTopic>,
    /// The sets of inputs that it joins.
    pub copartition_groups: Vec<CopartitionGroup>,
}

impl Subtopology {
    /// Returns the source topics and the repartition topics that it reads.
    pub fn inputs(&self) -> impl Iterator<Item = &TopicName> {
        self.source_topics.iter().chain(self.repartition_sources.iter().map(|topic| &topic.name))
    }

    /// Returns the topics that the coordinator creates for it.
    pub fn internal_topics(&self) -> impl Iterator<Item = &InternalTopic> {
        self.repartition_sources.iter().chain(&self.changelogs)
    }
}

/// A repartition topic or a changelog topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InternalTopic {
    /// The full name, which starts with the `application.id`.
    pub name: TopicName,
    /// The partition count, or 0 if the coordinator derives it.
    pub partitions: i32,
    /// The replication factor, or 0 or -1 for the cluster's default.
    pub replication_factor: i16,
    /// The configuration with which the topic is created.
    pub configs: SortedMap<String, String>,
}

/// Inputs of one subtopology that must have the same partition count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopartitionGroup {
    /// Indexes into [`Subtopology::source_topics`].
    pub source_topics: Vec<i16>,
    /// Indexes into [`Subtopology::repartition_sources`].
    pub repartition_sources: Vec<i16>,
}
