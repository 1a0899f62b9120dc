//! Pure. The one definition of each value that a condition can read from the state.

use super::{ClusterState, CommittedOffsets, CommittedPartition, GroupState, PartitionLabel, PartitionState};
use client::PartitionName;
use protocol::ids::PartitionIndex;
use scenario::condition::{ClusterValue, GroupPhase, GroupValue, Host, Measure, PartitionValue, Partitions, Value};
use std::sync::Arc;

impl CommittedPartition {
    /// Returns a value of the partition, whose log is committed as far as `offsets` says.
    pub fn value(&self, value: PartitionValue, offsets: &CommittedOffsets) -> Value {
        match value {
            PartitionValue::Leader => Value::of_node(self.leader),
            PartitionValue::Isr => Value::of_nodes(self.isr.iter().copied()),
            PartitionValue::Replicas => Value::of_nodes(self.replicas.iter().copied()),
            PartitionValue::Reassigning => Value::Flag(!self.adding.is_empty() || !self.removing.is_empty()),
            PartitionValue::LeaderEpoch => Value::Number(self.leader_epoch.into()),
            PartitionValue::PartitionEpoch => Value::Number(self.partition_epoch.into()),
            PartitionValue::HighWatermark => Value::Number(offsets.high_watermark),
            PartitionValue::LastStableOffset => Value::Number(offsets.last_stable_offset),
            PartitionValue::LogStartOffset => Value::Number(offsets.log_start_offset),
        }
    }
}

impl ClusterState {
    /// Returns the value of a measure, or `None` if its subject does not exist or it is no part of the state.
    pub fn value(&self, measure: &Measure) -> Option<Value> {
        match measure {
            Measure::Partition(value, Partitions::One(tp)) => {
                let partition = self.partitions.get(&PartitionLabel(tp.clone()))?;
                Some(partition.committed.as_ref()?.value(*value, &partition.offsets))
            }
            Measure::Owner(Some(group), Partitions::One(tp)) => {
                let label = PartitionLabel(tp.clone());
                self.partitions.get(&label)?.committed.as_ref()?;
                let owner = self.groups.get(group)?.partitions.get(&label).and_then(|read| read.owner.clone());
                Some(owner.map_or(Value::None, |name| Value::Host(Host::Client(name))))
            }
            Measure::PartitionCount(topic) => Some(Value::of_count(self.partitions_of(topic).count())),
            Measure::Group(value, group) => Some(self.group_value(*value, self.groups.get(group)?)),
            Measure::Cluster(value) => Some(self.cluster_value(*value)),
            _ => None,
        }
    }

    /// Returns the partitions of a topic that exist.
    fn partitions_of(&self, topic: &Arc<str>) -> impl Iterator<Item = (&PartitionLabel, &PartitionState)> {
        let label = |index| PartitionLabel(PartitionName { topic: topic.clone(), partition: PartitionIndex(index) });
        self.partitions.range(label(0)..=label(i32::MAX)).filter(|(_, partition)| partition.committed.is_some())
    }

    fn group_value(&self, value: GroupValue, group: &GroupState) -> Value {
        match value {
            GroupValue::State if !group.status.has_coordinator => Value::Phase(GroupPhase::Unavailable),
            GroupValue::State => Value::Phase(group.status.state),
            GroupValue::Members => {
                let members = group.members.values().filter(|member| member.is_member && group.status.has_coordinator);
                Value::Hosts(members.map(|member| Host::Client(member.name.clone())).collect())
            }
            GroupValue::Coordinator => Value::of_node(group.status.has_coordinator.then_some(group.status.coordinator)),
            GroupValue::Lag | GroupValue::CommittedLag => {
                let mut topics = Vec::from_iter(group.status.topics.iter().map(|topic| Arc::from(topic.as_str())));
                // A pattern can match further topics.
                topics.extend(group.partitions.keys().map(|label| label.0.topic.clone()));
                topics.sort();
                topics.dedup();
                let partitions = topics.iter().flat_map(|topic| self.partitions_of(topic));
                Value::Number(partitions.map(|(label, partition)| group.lag_in(label, &partition.offsets, value)).sum())
            }
        }
    }

    fn cluster_value(&self, value: ClusterValue) -> Value {
        let count = |is_short: fn(&CommittedPartition) -> bool| {
            let all = self.partitions.values().filter_map(|partition| partition.committed.as_ref());
            Value::of_count(all.filter(|partition| partition.leader.is_none() || is_short(partition)).count())
        };
        match value {
            ClusterValue::ActiveController => Value::of_node(self.quorum.active_controller),
            ClusterValue::Brokers => Value::of_nodes(self.quorum.brokers.iter().copied()),
            ClusterValue::OfflinePartitions => count(|_| false),
            // As in Kafka's `Partition.isUnderReplicated`, a replica that a reassignment adds is not missed.
            ClusterValue::UnderReplicatedPartitions => count(|it| it.isr.len() + it.adding.len() < it.replicas.len()),
            ClusterValue::UnderMinIsrPartitions => count(|it| it.isr.len() < it.min_isr),
        }
    }
}

impl GroupState {
    /// Returns the offsets of a partition that the group has not committed, and unless `value` is the committed lag, has
    /// not processed either.
    pub fn lag_in(&self, label: &PartitionLabel, offsets: &CommittedOffsets, value: GroupValue) -> i64 {
        let done = self.partitions.get(label).and_then(|read| match &read.share {
            // The members of a share group process records in any order.
            Some(share) => share.start_offset,
            None if value == GroupValue::CommittedLag => read.committed,
            None => read.position.max(read.committed),
        });
        (offsets.readable_end - done.unwrap_or(0).max(offsets.log_start_offset)).max(0)
    }
}

#[cfg(test)]
mod tests {
    use super::{super::*, *};

    fn state_with_group(has_coordinator: bool) -> ClusterState {
        let status = serde_json::json!({
            "epoch": 1, "state": "stable", "coordinator": 1, "has_coordinator": has_coordinator,
            "deposed_coordinators": [], "stored_in": "__consumer_offsets-0", "topics": ["orders"],
        });
        let member = GroupMemberState { is_member: true, ..GroupMemberState::default() };
        let mut state = ClusterState::default();
        state.change(&StateChange::Group("g".into(), serde_json::from_value(status).unwrap()));
        state.change(&StateChange::Member("g".into(), "m".into(), Some(member.into())));
        state
    }

    fn value(state: &ClusterState, value: GroupValue) -> String {
        state.value(&Measure::Group(value, "g".into())).unwrap().to_string()
    }

    #[test]
    fn group_without_a_coordinator_is_unavailable_and_has_no_members() {
        assert_eq!(value(&state_with_group(true), GroupValue::State), "stable");
        let orphaned = state_with_group(false);
        assert_eq!([GroupValue::State, GroupValue::Members].map(|it| value(&orphaned, it)), ["unavailable", "[]"]);
    }

    #[test]
    fn lag_in_a_recreated_topic_counts_from_its_start() {
        let label: PartitionLabel = "orders-0".parse().unwrap();
        let created = StateChange::Partition(label.clone(), Some(Box::default()));
        let offsets = CommittedOffsets { readable_end: 40, ..CommittedOffsets::default() };
        let read = GroupPartition { position: Some(40), ..GroupPartition::default() };
        let mut state = state_with_group(true);
        state.change(&created);
        state.change(&StateChange::Offsets(label.clone(), offsets.into()));
        state.change(&StateChange::GroupPartition("g".into(), label.clone(), read.into()));
        assert_eq!([GroupValue::Lag, GroupValue::CommittedLag].map(|it| value(&state, it)), ["0", "40"]);

        state.change(&StateChange::Partition(label, None));
        state.change(&created);
        assert_eq!(value(&state, GroupValue::Lag), "40");
    }
}
