//! One-way network partition from a broker to the controllers: its heartbeats and AlterPartition requests are lost. The
//! opposite direction, and traffic with other brokers and clients, is unaffected.
//!
//! Requires dedicated controllers: in combined mode the same links carry replication traffic.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};

/// The `heartbeat-cut` fault. The target must be a broker.
pub const KIND: FaultKind = FaultKind {
    name: "heartbeat-cut",
    create: |target| Box::new(HeartbeatCut { node: target.node, cuts: Vec::new() }),
    strength: None,
    max_duration_ms: 15_000,
};

struct HeartbeatCut {
    node: i32,
    cuts: Vec<(i32, i32)>,
}

impl Fault for HeartbeatCut {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let controllers = cluster.dedicated_controllers();
        if controllers.is_empty() || controllers.contains(&self.node) {
            return Err("it needs a broker and dedicated controllers");
        }
        self.cuts = controllers.into_iter().map(|controller| (self.node, controller)).collect();
        self.cuts.iter().for_each(|(from, to)| cluster.block(*from, *to));
        Ok(format!("cut {} to the controllers, one way", self.node))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        self.cuts.drain(..).for_each(|(from, to)| cluster.unblock(from, to));
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.node])
    }
}
