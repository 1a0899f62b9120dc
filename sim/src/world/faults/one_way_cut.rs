//! Asymmetric network partition: traffic from one node to another is dropped, and the opposite direction works.

use super::{BeginResult, EndResult, Fault, FaultKind, FaultTarget};
use crate::{event::Impairment, world::SimCluster};

/// The `one-way-cut` fault, which blocks traffic from the target to its peer.
pub const KIND: FaultKind = FaultKind {
    name: "one-way-cut",
    create: |target| Box::new(OneWayCut { target }),
    strength: None,
    max_duration_ms: 25_000,
};

struct OneWayCut {
    target: FaultTarget,
}

impl Fault for OneWayCut {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let other = cluster.peer(self.target);
        self.target.other = Some(other);
        cluster.block(self.target.node, other);
        Ok(format!("cut {} to {other}, one way", self.target.node))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.unblock(self.target.node, cluster.peer(self.target));
        EndResult::Done
    }

    fn impairs(&self, cluster: &SimCluster) -> Impairment {
        Impairment::Link(self.target.node, cluster.peer(self.target))
    }
}
