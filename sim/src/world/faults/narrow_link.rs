//! Limited bandwidth from one node to another, so that traffic queues up.

use super::{BeginResult, EndResult, Fault, FaultKind, FaultTarget};
use crate::world::Strength;
use crate::{event::Impairment, world::SimCluster};

/// The `narrow-link` fault, which affects one direction of a link.
pub const KIND: FaultKind = FaultKind {
    name: "narrow-link",
    create: |target| Box::new(NarrowLink { target }),
    strength: Some((4, 500)),
    max_duration_ms: 15_000,
};

struct NarrowLink {
    target: FaultTarget,
}

impl Fault for NarrowLink {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let (other, kilobytes) = (cluster.peer(self.target), self.target.magnitude());
        self.target.other = Some(other);
        cluster.limit_bandwidth(self.target.node, other, Strength::Add(kilobytes * 1_000));
        Ok(format!("{kilobytes} KB a second from {} to {other}", self.target.node))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.limit_bandwidth(
            self.target.node,
            cluster.peer(self.target),
            Strength::Remove(self.target.magnitude() * 1_000),
        );
        EndResult::Done
    }

    fn impairs(&self, cluster: &SimCluster) -> Impairment {
        Impairment::Link(self.target.node, cluster.peer(self.target))
    }
}
