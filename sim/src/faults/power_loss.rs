//! Power loss: sockets disappear without a FIN or RST, and only a random part of the unsynced data survives.
//!
//! Injected only within the fault budget: the fault is skipped if one more lossy replica would violate the
//! `min.insync.replicas` guarantee of any partition (KIP-966).

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};

/// The `power-loss` fault. The node restarts when the fault ends.
pub const KIND: FaultKind = FaultKind {
    name: "power-loss",
    description: "the node loses power; unsynced bytes and directory entries may be lost or torn",
    create: |target| Box::new(PowerLoss { node: target.node }),
    strength: None,
    max_duration_ms: 8_000,
};

struct PowerLoss {
    node: i32,
}

impl Fault for PowerLoss {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        if !cluster.may_crash(self.node, true) {
            return BeginResult::Skipped("it would exceed the fault budget");
        }
        if cluster.crash(self.node, true) {
            BeginResult::Injected(format!("power loss on {}", self.node))
        } else {
            BeginResult::Skipped("the node is already down")
        }
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.start(self.node);
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.node])
    }
}
