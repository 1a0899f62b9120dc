//! Network partition between two nodes, in both directions. All other nodes and clients can reach both.

use super::{BeginResult, EndResult, Fault, FaultKind, FaultTarget};
use crate::{event::Impairment, world::SimCluster};

/// The `partition` fault, between the target and its peer.
pub const KIND: FaultKind = FaultKind {
    name: "partition",
    create: |target| Box::new(Partition { target }),
    strength: None,
    max_duration_ms: 25_000,
};

struct Partition {
    target: FaultTarget,
}

impl Fault for Partition {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let other = cluster.peer(self.target);
        self.target.other = Some(other);
        cluster.block(self.target.node, other);
        cluster.block(other, self.target.node);
        Ok(format!("cut {} from {other}", self.target.node))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        let other = cluster.peer(self.target);
        cluster.unblock(self.target.node, other);
        cluster.unblock(other, self.target.node);
        EndResult::Done
    }

    fn impairs(&self, cluster: &SimCluster) -> Impairment {
        Impairment::Link(self.target.node, cluster.peer(self.target))
    }
}
