//! Process crash, as with SIGKILL. The host stays up, closes the process's sockets and keeps its page cache.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};

/// The `kill` fault. The node restarts when the fault ends.
pub const KIND: FaultKind = FaultKind {
    name: "kill",
    create: |target| Box::new(Crash { node: target.node, power: false }),
    strength: None,
    max_duration_ms: 6_000,
};

/// Crashes a node's process, or with `power` its host, and restarts it when the fault ends.
pub(super) struct Crash {
    pub node: i32,
    pub power: bool,
}

impl Fault for Crash {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        cluster.crash_within_budget(self.node, self.power)?;
        Ok(if self.power { format!("power loss on {}", self.node) } else { format!("kill {}", self.node) })
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.start(self.node);
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.node])
    }
}
