//! Network partition between one broker and the other brokers. Heartbeats still arrive, so the controllers do not
//! detect it.
//!
//! Requires dedicated controllers: in combined mode the same links carry heartbeats.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};

/// The `data-cut` fault, which blocks replication in both directions.
pub const KIND: FaultKind = FaultKind {
    name: "data-cut",
    create: |target| Box::new(DataCut { node: target.node, cuts: Vec::new() }),
    strength: None,
    max_duration_ms: 15_000,
};

struct DataCut {
    node: i32,
    cuts: Vec<(i32, i32)>,
}

impl Fault for DataCut {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let (node, brokers) = (self.node, cluster.brokers());
        if cluster.dedicated_controllers().is_empty() || !brokers.contains(&node) {
            return Err("it needs a broker and dedicated controllers");
        }
        let others = brokers.into_iter().filter(|other| *other != node);
        self.cuts = others.flat_map(|other| [(node, other), (other, node)]).collect();
        self.cuts.iter().for_each(|(from, to)| cluster.block(*from, *to));
        Ok(format!("cut {node} from the other brokers"))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        self.cuts.drain(..).for_each(|(from, to)| cluster.unblock(from, to));
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.node])
    }
}
