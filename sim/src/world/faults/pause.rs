//! Process pause, as in a long GC pause or under SIGSTOP. Sockets stay open and the clock keeps running.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};

/// The `pause` fault. The process resumes when the fault ends.
pub const KIND: FaultKind = FaultKind {
    name: "pause",
    create: |target| Box::new(Pause { node: target.node }),
    strength: None,
    max_duration_ms: 8_000,
};

struct Pause {
    node: i32,
}

impl Fault for Pause {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        if cluster.pause(self.node) { Ok(format!("pause {}", self.node)) } else { Err("the node is not running") }
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.resume(self.node);
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.node])
    }
}
