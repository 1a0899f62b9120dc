//! Snapshots for tests.

use super::*;
use client::{LeaderEpoch, PartitionIndex};

/// Returns three running brokers that are also voters, and the topic `orders` with `min.insync.replicas=2`. Each ISR is
/// that of a partition on all brokers, and starts with its leader.
pub(crate) fn cluster(at: i64, isrs: &[&[i32]]) -> ClusterSnapshot {
    let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
    let partition = |(index, isr): (i32, &&[i32])| PartitionStatus {
        description: PartitionDescription {
            partition: PartitionIndex(index),
            leader: isr.first().copied().map(BrokerId),
            leader_epoch: LeaderEpoch(0),
            replicas: ids(&[1, 2, 3]),
            isr: ids(isr),
            eligible_leader_replicas: None,
            last_known_eligible_leader_replicas: None,
            offline_replicas: Vec::new(),
        },
        failed: Vec::new(),
        start: Some(Offset(0)),
        end: Some(Offset(at)),
        sizes: SortedMap::new(),
        remote_bytes: None,
        rate: 0.0,
    };
    let topic =
        TopicStatus { min_isr: Some(2), partitions: (0..).zip(isrs).map(partition).collect(), ..Default::default() };
    let node = |id| (id, NodeStatus { id, is_broker: true, is_voter: true, ..NodeStatus::default() });
    let nodes = [1, 2, 3].map(node).into();
    let topics = Arc::new(SortedMap::from([("orders".into(), topic)]));
    ClusterSnapshot { at, described_at: at, nodes, topics, active_controller: Some(1), ..ClusterSnapshot::default() }
}

/// Returns the same cluster with a node that is down.
pub(crate) fn with_down(mut cluster: ClusterSnapshot, id: i32) -> ClusterSnapshot {
    cluster.nodes.entry(id).and_modify(|node| node.condition = NodeCondition::Faulty(NodeState::Down));
    cluster
}
