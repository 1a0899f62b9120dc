//! Network partition between all clients and one node. Traffic between nodes is unaffected.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};

/// The `client-cut` fault, which blocks both directions.
pub const KIND: FaultKind = FaultKind {
    name: "client-cut",
    create: |target| Box::new(ClientCut { node: target.node, cuts: Vec::new() }),
    strength: None,
    max_duration_ms: 10_000,
};

struct ClientCut {
    node: i32,
    cuts: Vec<(i32, i32)>,
}

impl Fault for ClientCut {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        self.cuts = cluster.clients().flat_map(|client| [(client, self.node), (self.node, client)]).collect();
        self.cuts.iter().for_each(|(from, to)| cluster.block(*from, *to));
        Ok(format!("cut {} from all clients", self.node))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        self.cuts.drain(..).for_each(|(from, to)| cluster.unblock(from, to));
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.node])
    }
}
