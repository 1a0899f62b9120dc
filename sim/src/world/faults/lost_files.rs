//! Process crash after which some auxiliary files are missing, truncated or corrupt: indexes, producer snapshots and
//! checkpoints. They can be rebuilt from the logs and hold no acknowledged data.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};

/// The `lost-files` fault. `pick` selects the affected files.
pub const KIND: FaultKind = FaultKind {
    name: "lost-files",
    create: |target| Box::new(LostFiles { node: target.node, pick: target.magnitude() }),
    strength: Some((1, 1 << 40)),
    max_duration_ms: 6_000,
};

struct LostFiles {
    node: i32,
    pick: u64,
}

impl Fault for LostFiles {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        cluster.crash_within_budget(self.node, false)?;
        let affected = cluster.lose_files(self.node, self.pick);
        Ok(format!("kill {}, and corrupt {affected} of its indexes, snapshots and checkpoints", self.node))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.start(self.node);
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.node])
    }
}
