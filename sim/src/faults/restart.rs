//! An operator stops the node in good order; it starts again when the fault ends.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};

/// See the module.
pub const KIND: FaultKind = FaultKind {
    name: "restart",
    description: "the node is stopped in good order and started again",
    create: |target| Box::new(Restart { node: target.node }),
    strength: None,
    max_duration_ms: 6_000,
};

struct Restart {
    node: i32,
}

impl Fault for Restart {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        if cluster.stop(self.node) {
            BeginResult::Injected(format!("stop {}", self.node))
        } else {
            BeginResult::Skipped("it was not running")
        }
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        if cluster.is_up(self.node) {
            return EndResult::Done; // another fault has started it again already
        }
        // Whoever has not stopped by now is not waited for any longer, if the fault budget allows for it.
        if cluster.is_stopping(self.node) && !cluster.may_crash(self.node, false) {
            return EndResult::Pending;
        }
        cluster.crash(self.node, false);
        cluster.start(self.node);
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.node])
    }
}
