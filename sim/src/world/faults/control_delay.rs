//! High latency between a broker and the controllers. The broker's metadata is stale, and its AlterPartition requests
//! and their responses are in flight for seconds.
//!
//! Requires dedicated controllers: in combined mode the same links carry replication traffic.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::world::Strength;
use crate::{event::Impairment, world::SimCluster};

/// The `control-delay` fault, which delays both directions.
pub const KIND: FaultKind = FaultKind {
    name: "control-delay",
    create: |target| {
        let delay_ms = target.magnitude();
        Box::new(ControlDelay { node: target.node, delay_ms, links: Vec::new() })
    },
    strength: Some((50, 2_500)),
    max_duration_ms: 20_000,
};

struct ControlDelay {
    node: i32,
    delay_ms: u64,
    links: Vec<(i32, i32)>,
}

impl Fault for ControlDelay {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let (node, controllers) = (self.node, cluster.dedicated_controllers());
        if controllers.is_empty() || controllers.contains(&node) {
            return Err("it needs a broker and dedicated controllers");
        }
        self.links = controllers.into_iter().flat_map(|other| [(node, other), (other, node)]).collect();
        self.links.iter().for_each(|(from, to)| cluster.delay_link(*from, *to, Strength::Add(self.delay_ms)));
        Ok(format!("{} ms between {node} and the controllers", self.delay_ms))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        self.links.drain(..).for_each(|(from, to)| cluster.delay_link(from, to, Strength::Remove(self.delay_ms)));
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.node])
    }
}
