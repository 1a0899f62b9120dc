//! Graceful restart: an operator shuts the node down cleanly, and starts it again when the fault ends.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};

/// The `restart` fault. A node that is still shutting down when the fault ends may be killed.
pub const KIND: FaultKind = FaultKind {
    name: "restart",
    create: |target| Box::new(Restart { node: target.node }),
    strength: None,
    max_duration_ms: 6_000,
};

struct Restart {
    node: i32,
}

impl Fault for Restart {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        if cluster.stop(self.node) { Ok(format!("stop {}", self.node)) } else { Err("the node is not running") }
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        if cluster.is_up(self.node) {
            return EndResult::Done; // another fault has already restarted the node
        }
        if cluster.is_stopping(self.node) && !cluster.may_interrupt_shutdown(self.node) {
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
