//! Connection reset: all connections between two nodes are aborted, as by a middlebox that lost its state. Both ends
//! see a reset.

use super::{BeginResult, EndResult, Fault, FaultKind, FaultTarget};
use crate::{event::Impairment, world::SimCluster};

/// The `reset` fault. It is instantaneous, so there is nothing to heal.
pub const KIND: FaultKind =
    FaultKind { name: "reset", create: |target| Box::new(Reset { target }), strength: None, max_duration_ms: 1_000 };

struct Reset {
    target: FaultTarget,
}

impl Fault for Reset {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let other = cluster.peer(self.target);
        self.target.other = Some(other);
        cluster.reset(self.target.node, other);
        Ok(format!("connections between {} and {other} are reset", self.target.node))
    }

    fn end(&mut self, _cluster: &mut SimCluster) -> EndResult {
        EndResult::Done
    }

    fn impairs(&self, cluster: &SimCluster) -> Impairment {
        Impairment::Link(self.target.node, cluster.peer(self.target))
    }
}
