//! CPU contention on one node: every task waits longer to be scheduled.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::world::Strength;
use crate::{event::Impairment, world::SimCluster};

/// The `slow-cpu` fault, with a default slowdown factor of 50.
pub const KIND: FaultKind = FaultKind {
    name: "slow-cpu",
    create: |target| Box::new(SlowCpu { node: target.node, factor: target.magnitude() }),
    strength: Some((2, 1_000)),
    max_duration_ms: 15_000,
};

struct SlowCpu {
    node: i32,
    factor: u64,
}

impl Fault for SlowCpu {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        cluster.slow_down(self.node, Strength::Add(self.factor));
        Ok(format!("{} is {} times as slow", self.node, self.factor))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.slow_down(self.node, Strength::Remove(self.factor));
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.node])
    }
}
