//! Clogged link: all traffic from one node to another is buffered, and then delivered in one burst.

use super::{BeginResult, EndResult, Fault, FaultKind, FaultTarget};
use crate::{event::Impairment, world::SimCluster};

/// The `clog` fault, which affects one direction of a link.
pub const KIND: FaultKind =
    FaultKind { name: "clog", create: |target| Box::new(Clog { target }), strength: None, max_duration_ms: 5_000 };

struct Clog {
    target: FaultTarget,
}

impl Fault for Clog {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let other = cluster.peer(self.target);
        self.target.other = Some(other);
        cluster.clog(self.target.node, other);
        Ok(format!("clog {} to {other}", self.target.node))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.unclog(self.target.node, cluster.peer(self.target));
        EndResult::Done
    }

    fn impairs(&self, cluster: &SimCluster) -> Impairment {
        Impairment::Link(self.target.node, cluster.peer(self.target))
    }
}
