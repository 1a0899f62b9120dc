//! Pure. Plans a new replication factor for the partitions of one topic.
//!
//! A partition that grows keeps its replicas. One that shrinks keeps its first in-sync replica, and chooses the others
//! among those in sync, so it copies nothing and deletes no log that is more complete than one that stays. Racks and
//! counts decide the rest, as in a drain.

use super::{Balancer, Layout, PartitionMove, PlanScope, ReplicaAssignment, Unit};
use crate::placement::PlacementError;
use client::{BrokerId, PartitionName};
use collections::SortedMap;

/// Returns the moves that give each partition `factor` replicas. `brokers` has the live brokers with their racks; of
/// equally good ones, the first gets a replica.
///
/// # Errors
/// There are too few brokers, or a partition has too few replicas in sync.
pub fn resize(
    brokers: &[(BrokerId, Option<&str>)],
    assignment: &ReplicaAssignment,
    is_in_sync: impl Fn(&PartitionName, BrokerId) -> bool,
    factor: usize,
) -> Result<Vec<PartitionMove>, PlacementError> {
    if !(1..=brokers.len()).contains(&factor) {
        return Err(PlacementError::InvalidFactor { factor, brokers: brokers.len() });
    }
    let position = |id: &BrokerId| brokers.iter().position(|(broker, _)| broker == id);
    let mut layout = Layout {
        topics: vec![0; assignment.len()],
        racks: brokers.iter().map(|(_, rack)| brokers.iter().take_while(|(_, other)| other != rack).count()).collect(),
        original: Vec::new(),
        replicas: Vec::new(),
        candidates: SortedMap::new(),
        scope: PlanScope::Drained,
    };
    for (partition, (tp, from)) in assignment.iter().enumerate() {
        let stays = from.len() == factor;
        let needed = from.len().min(factor);
        let mut kept: Vec<usize> =
            from.iter().filter(|id| stays || is_in_sync(tp, **id)).filter_map(position).collect();
        if !stays && kept.len() < needed {
            return Err(PlacementError::OutOfSync { tp: tp.clone(), in_sync: kept.len(), needed });
        }
        if from.len() > factor {
            layout.candidates.insert(partition, kept.clone());
            kept.truncate(1);
        }
        layout.original.push((0..if stays { kept.len() } else { factor }).map(|at| kept.get(at).copied()).collect());
        layout.replicas.push(kept);
    }
    layout.place();
    Balancer::new(&mut layout, Unit::Replica).run();
    let changed = assignment.iter().zip(layout.replicas).filter(|((_, from), _)| from.len() != factor);
    let ids = |replicas: Vec<usize>| replicas.into_iter().map(|broker| brokers[broker].0).collect();
    Ok(changed.map(|((tp, from), to)| PartitionMove { tp: tp.clone(), from: from.clone(), to: ids(to) }).collect())
}
