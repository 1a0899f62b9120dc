//! Pure. The replicas that Kafka gives to a topic whose placement the input does not have.
//!
//! Like `StripedReplicaPlacer`, it takes one broker from each rack in turn. Kafka orders the brokers within a rack at
//! random. Here those of one zone are neighbours, which is the worst order if the brokers have zones and no racks.

use crate::model::{Node, Partition};
use collections::SortedMap;
use std::cmp::Reverse;

/// Places a topic that has at most as many replicas as there are brokers.
pub(super) fn assume(brokers: &[&Node], partitions: usize, replicas: usize) -> Vec<Partition> {
    let zone = |node: &Node| node.zone.as_ref().map(|zone| zone.value.clone());
    let zone_size = |node: &Node| brokers.iter().filter(|other| zone(other) == zone(node)).count();
    let mut ordered = brokers.to_vec();
    ordered.sort_by_cached_key(|node| (Reverse(zone_size(node)), zone(node)));

    let mut racks: SortedMap<Option<&String>, Vec<i32>> = SortedMap::new();
    for node in ordered {
        racks.entry(node.rack.as_ref()).or_default().push(node.id);
    }
    let racks: Vec<Vec<i32>> = racks.into_values().collect();
    (0..partitions).map(|index| place(&racks, index, replicas)).collect()
}

fn place(racks: &[Vec<i32>], index: usize, count: usize) -> Partition {
    let first_broker = index / racks.len();
    let mut replicas = Vec::new();
    for round in 0..count {
        for offset in 0..racks.len() {
            let rack = &racks[(index + offset) % racks.len()];
            if round < rack.len() && replicas.len() < count {
                replicas.push(rack[(first_broker + round) % rack.len()]);
            }
        }
    }
    Partition { leader: Some(replicas[0]), isr: replicas.clone(), replicas, ..Partition::default() }
}
