//! Disk loss: a broker's data disk is destroyed, and the broker restarts with an empty one.
//!
//! For the durability guarantee it counts as a power loss that no data survives (KIP-966, KIP-858).

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};

/// The `disk-replaced` fault. The node stays down until the fault ends.
pub const KIND: FaultKind = FaultKind {
    name: "disk-replaced",
    create: |target| Box::new(DiskReplaced { node: target.node }),
    strength: None,
    max_duration_ms: 8_000,
};

struct DiskReplaced {
    node: i32,
}

impl Fault for DiskReplaced {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        cluster.replace_disk(self.node)?;
        Ok(format!("{} loses its data disk", self.node))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.start(self.node);
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.node])
    }
}
