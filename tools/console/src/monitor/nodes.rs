//! Pure. Combines what the metadata, the probes and a local cluster's supervisor know of each node.

use crate::snapshot::{ClusterSnapshot, NodeCondition, NodeStatus};
use administration::health::{ClusterHealth, NodeState, QuorumState};
use client::BrokerId;
use collections::{SortedMap, SortedSet};
use protocol::messages::MetadataResponse;

/// Returns the nodes. `cluster` has the current topics and the previous nodes, because the metadata omits the address
/// and the rack of a broker that is fenced.
pub(super) fn describe(
    cluster: &ClusterSnapshot,
    health: &ClusterHealth,
    metadata: Option<&MetadataResponse>,
) -> SortedMap<i32, NodeStatus> {
    let (brokers, voters) = members(cluster, health);
    let mut nodes = SortedMap::new();
    for id in brokers.union(&voters).copied() {
        let known = cluster.nodes.get(&id);
        let probe = health.brokers.get(&BrokerId(id));
        let listed = metadata.and_then(|metadata| metadata.brokers.iter().find(|broker| broker.node_id.0 == id));
        let rack = listed.and_then(|broker| broker.rack.as_ref()).map(ToString::to_string);
        let local_rack = cluster.local.as_ref().and_then(|local| local.racks.get(&id).cloned());
        let is_broker = brokers.contains(&id);
        let node = NodeStatus {
            id,
            address: probe.map(|probe| probe.address.clone()).or_else(|| known?.address.clone()),
            rack: rack.or(local_rack).or_else(|| known?.rack.clone()),
            is_broker,
            is_voter: voters.contains(&id),
            condition: condition(id, is_broker, health),
            is_fenced: if health.source().is_some() {
                is_broker && probe.is_none()
            } else {
                known.is_some_and(|it| it.is_fenced)
            },
            ..NodeStatus::default()
        };
        nodes.insert(id, node);
    }
    for (_, _, partition) in cluster.partitions() {
        for id in &partition.description.replicas {
            nodes.entry(id.0).and_modify(|node| {
                node.replicas += 1;
                node.leaders += usize::from(partition.description.leader == Some(*id));
            });
        }
    }
    nodes
}

/// Returns the ids of the brokers and of the voters.
fn members(cluster: &ClusterSnapshot, health: &ClusterHealth) -> (SortedSet<i32>, SortedSet<i32>) {
    let replicas = cluster.partitions().flat_map(|(_, _, partition)| &partition.description.replicas);
    let mut brokers: SortedSet<i32> = health.brokers.keys().chain(replicas).map(|id| id.0).collect();
    if let Some(local) = &health.local {
        brokers.extend(local.ports.values());
        return (brokers, local.voters.iter().copied().collect());
    }
    let reply = health.source().and_then(|probe| probe.result.as_ref().ok());
    let mut voters: SortedSet<i32> = reply.iter().flat_map(|reply| reply.voters.iter().copied()).collect();
    if voters.is_empty() {
        voters.extend(cluster.nodes.values().filter(|node| node.is_voter).map(|node| node.id));
    }
    let remembered =
        cluster.nodes.values().filter(|node| node.is_broker && (reply.is_none() || voters.contains(&node.id)));
    brokers.extend(remembered.map(|node| node.id));
    (brokers, voters)
}

fn condition(id: i32, is_broker: bool, health: &ClusterHealth) -> NodeCondition {
    let state = health.local.as_ref().and_then(|local| local.states.get(&id).copied());
    let is_silent = matches!(&health.quorum, QuorumState::Active { silent, .. } if silent.contains(&id));
    match (state, health.brokers.get(&BrokerId(id))) {
        (Some(state), _) if state != NodeState::Running => NodeCondition::Faulty(state),
        (_, Some(probe)) if probe.result.is_ok() => NodeCondition::Running,
        (Some(_), _) if is_broker => NodeCondition::Starting,
        (Some(_), _) => NodeCondition::Running,
        (None, Some(_)) => NodeCondition::Unreachable,
        (None, None) if health.source().is_none() => NodeCondition::Unreachable,
        (None, None) if is_broker || is_silent => NodeCondition::Missing,
        (None, None) => NodeCondition::Running,
    }
}
