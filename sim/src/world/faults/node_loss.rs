//! Permanent node loss: the node loses power and never returns, not even when the timeline ends.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};

/// The `node-loss` fault. Generated scenarios lose nodes only at their end, with the fault budget `edge`.
pub const KIND: FaultKind = FaultKind {
    name: "node-loss",
    create: |target| Box::new(NodeLoss { node: target.node }),
    strength: None,
    max_duration_ms: 1_000,
};

struct NodeLoss {
    node: i32,
}

impl Fault for NodeLoss {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        cluster.lose_node(self.node)?;
        Ok(format!("{} is lost for good", self.node))
    }

    fn end(&mut self, _cluster: &mut SimCluster) -> EndResult {
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.node])
    }
}
