//! Network partition that isolates some nodes from all other nodes. Clients reach both sides, or else every second
//! client is on the side of the isolated nodes and reaches only them.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};
use scenario::ClientSplit;

/// The `isolate` fault. The nodes of one step are on one side, and reach each other.
pub const KIND: FaultKind = FaultKind {
    name: "isolate",
    create: |target| Box::new(Isolate { nodes: vec![target.node], clients: target.clients, cuts: Vec::new() }),
    strength: None,
    max_duration_ms: 25_000,
};

struct Isolate {
    nodes: Vec<i32>,
    clients: ClientSplit,
    cuts: Vec<(i32, i32)>,
}

impl Fault for Isolate {
    fn take_other_nodes(&mut self, nodes: &mut Vec<i32>) {
        self.nodes.append(nodes);
    }

    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let inside = |id: i32| self.nodes.contains(&id) || (cluster.is_client(id) && id % 2 == 0);
        let hosts = if self.clients == ClientSplit::Half { cluster.all_ids() } else { cluster.nodes() };
        for a in &hosts {
            for b in hosts.iter().filter(|b| inside(*a) != inside(**b)) {
                self.cuts.push((*a, *b));
            }
        }
        self.cuts.iter().for_each(|(from, to)| cluster.block(*from, *to));
        Ok(format!("isolate {}", self.nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        self.cuts.drain(..).for_each(|(from, to)| cluster.unblock(from, to));
        EndResult::Done
    }

    fn impairs(&self, cluster: &SimCluster) -> Impairment {
        let isolated_clients = cluster.clients().filter(|id| id % 2 == 0);
        match self.clients {
            ClientSplit::All => Impairment::Stale(self.nodes.clone()),
            ClientSplit::Half => Impairment::Nodes(isolated_clients.chain(self.nodes.iter().copied()).collect()),
        }
    }
}
