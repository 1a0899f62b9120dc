//! Packet loss between two nodes. Retransmission delays the data, and a connection that loses too many packets is
//! reset.

use super::{BeginResult, EndResult, Fault, FaultKind, FaultTarget};
use crate::world::Strength;
use crate::{event::Impairment, world::SimCluster};

/// The `loss` fault, which affects both directions.
pub const KIND: FaultKind = FaultKind {
    name: "loss",
    create: |target| Box::new(Loss { target }),
    strength: Some((1, 40)),
    max_duration_ms: 15_000,
};

struct Loss {
    target: FaultTarget,
}

impl Fault for Loss {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let (other, percent) = (cluster.peer(self.target), self.target.magnitude());
        self.target.other = Some(other);
        cluster.drop_packets(self.target.node, other, Strength::Add(percent));
        cluster.drop_packets(other, self.target.node, Strength::Add(percent));
        Ok(format!("{percent} % loss between {} and {other}", self.target.node))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        let other = cluster.peer(self.target);
        cluster.drop_packets(self.target.node, other, Strength::Remove(self.target.magnitude()));
        cluster.drop_packets(other, self.target.node, Strength::Remove(self.target.magnitude()));
        EndResult::Done
    }

    fn impairs(&self, cluster: &SimCluster) -> Impairment {
        Impairment::Link(self.target.node, cluster.peer(self.target))
    }
}
