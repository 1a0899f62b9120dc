//! Process crash, as with SIGKILL. The host stays up, closes the process's sockets and keeps its page cache.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};

/// The `kill` fault. The node restarts when the fault ends.
pub const KIND: FaultKind = FaultKind {
    name: "kill",
    description: "the process is killed; the page cache survives",
    create: |target| Box::new(Kill { node: target.node }),
    strength: None,
    max_duration_ms: 6_000,
};

struct Kill {
    node: i32,
}

impl Fault for Kill {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        if !cluster.may_crash(self.node, false) {
            return BeginResult::Skipped("it would exceed the fault budget");
        }
        if cluster.crash(self.node, false) {
            BeginResult::Injected(format!("kill {}", self.node))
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
