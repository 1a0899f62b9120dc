//! Bridge network partition: the nodes are split into two halves, and only one node can reach both.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};

/// The `bridge` fault. The target node is the one that reaches both halves.
pub const KIND: FaultKind = FaultKind {
    name: "bridge",
    create: |target| Box::new(Bridge { node: target.node, cuts: Vec::new() }),
    strength: None,
    max_duration_ms: 12_000,
};

struct Bridge {
    node: i32,
    cuts: Vec<(i32, i32)>,
}

impl Fault for Bridge {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let others: Vec<i32> = cluster.nodes().into_iter().filter(|id| *id != self.node).collect();
        if others.len() < 2 {
            return Err("there are fewer than three nodes");
        }
        // Alternate the nodes, so that both halves get brokers and dedicated controllers.
        let odd = others.iter().step_by(2);
        let even = || others.iter().skip(1).step_by(2);
        self.cuts = odd.flat_map(|a| even().flat_map(|b| [(*a, *b), (*b, *a)])).collect();
        self.cuts.iter().for_each(|(from, to)| cluster.block(*from, *to));
        Ok(format!("split the network, with {} as the bridge", self.node))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        self.cuts.drain(..).for_each(|(from, to)| cluster.unblock(from, to));
        EndResult::Done
    }

    fn impairs(&self, cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(cluster.nodes())
    }
}
