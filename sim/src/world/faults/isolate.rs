//! Network partition that isolates one node from all other nodes. Every second client is on the node's side of the
//! partition and can reach only that node.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};

/// The `isolate` fault. Clients with even ids are isolated with the node.
pub const KIND: FaultKind = FaultKind {
    name: "isolate",
    description: "one node and every second client are partitioned from all other nodes and clients",
    create: |target| Box::new(Isolate { node: target.node, cuts: Vec::new() }),
    strength: None,
    max_duration_ms: 25_000,
};

struct Isolate {
    node: i32,
    cuts: Vec<(i32, i32)>,
}

impl Fault for Isolate {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let inside = |id: i32| id == self.node || (cluster.is_client(id) && id % 2 == 0);
        let hosts = cluster.all_ids();
        for a in &hosts {
            for b in hosts.iter().filter(|b| inside(*a) != inside(**b)) {
                self.cuts.push((*a, *b));
            }
        }
        self.cuts.iter().for_each(|(from, to)| cluster.block(*from, *to));
        Ok(format!("isolate {}", self.node))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        self.cuts.drain(..).for_each(|(from, to)| cluster.unblock(from, to));
        EndResult::Done
    }

    fn impairs(&self, cluster: &SimCluster) -> Impairment {
        // The isolated clients cannot make progress, regardless of the rest of the cluster.
        Impairment::Nodes(cluster.clients().filter(|id| id % 2 == 0).chain([self.node]).collect())
    }
}
