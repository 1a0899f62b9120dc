//! High network latency from one node to another.

use super::{BeginResult, EndResult, Fault, FaultKind, FaultTarget};
use crate::world::Strength;
use crate::{event::Impairment, world::SimCluster};

/// The `slow-link` fault, which affects one direction of a link.
pub const KIND: FaultKind = FaultKind {
    name: "slow-link",
    create: |target| Box::new(SlowLink { target }),
    strength: Some((5, 1_500)),
    max_duration_ms: 15_000,
};

struct SlowLink {
    target: FaultTarget,
}

impl Fault for SlowLink {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let (other, delay_ms) = (cluster.peer(self.target), self.target.magnitude());
        self.target.other = Some(other);
        cluster.delay_link(self.target.node, other, Strength::Add(delay_ms));
        Ok(format!("{delay_ms} ms from {} to {other}", self.target.node))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.delay_link(self.target.node, cluster.peer(self.target), Strength::Remove(self.target.magnitude()));
        EndResult::Done
    }

    fn impairs(&self, cluster: &SimCluster) -> Impairment {
        Impairment::Link(self.target.node, cluster.peer(self.target))
    }
}
