//! Pure. What the faults of a run mean for the background work of a broker, such as moves and deletions.

use crate::{
    event::{ClusterEvent, Impairment},
    time::SimTime,
};
use collections::{SortedMap, SortedSet};
use protocol::ids::BrokerId;
use std::time::Duration;

/// Tracks since when no fault has been active, and which brokers have failing disks.
#[derive(Default)]
pub struct ActiveFaults {
    /// The active faults, each with the nodes on which it makes disk operations fail.
    active: SortedMap<u32, Vec<i32>>,
    /// The nodes that are down.
    down: SortedSet<i32>,
    /// The time of the latest change to these.
    changed_at: SimTime,
}

impl ActiveFaults {
    pub fn observe(&mut self, at: SimTime, event: &ClusterEvent) {
        match event {
            // The simulator reports its end only when it heals all faults.
            ClusterEvent::FaultBegan { kind, .. } if !kind.spec().has_duration => {}
            ClusterEvent::FaultBegan { id, kind, impairs: Impairment::Nodes(nodes), .. }
                if kind.effects().disk.fails_operations() =>
            {
                self.active.insert(*id, nodes.clone());
            }
            ClusterEvent::FaultBegan { id, .. } => {
                self.active.insert(*id, Vec::new());
            }
            ClusterEvent::FaultEnded { id, .. } if self.active.contains_key(id) => {
                self.active.remove(id);
            }
            ClusterEvent::Crashed { broker, .. } | ClusterEvent::Stopped { broker } => {
                self.down.insert(*broker);
            }
            ClusterEvent::Started { broker } | ClusterEvent::NodeLost { broker } => {
                self.down.remove(broker);
            }
            _ => return,
        }
        self.changed_at = at;
    }

    /// Returns for how long the cluster has been without faults between `since` and `now`.
    pub fn fault_free_for(&self, since: SimTime, now: SimTime) -> Duration {
        if self.active.is_empty() && self.down.is_empty() { now - since.max(self.changed_at) } else { Duration::ZERO }
    }

    /// Returns whether operations on a broker's disks may fail now.
    pub fn has_disk_errors(&self, broker: BrokerId) -> bool {
        self.active.values().any(|nodes| nodes.contains(&broker.0))
    }
}
