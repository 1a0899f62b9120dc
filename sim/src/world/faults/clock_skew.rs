//! Clock skew and drift on one node: the wall clock jumps, and both clocks run too fast or too slowly.
//!
//! The wall clock jumps by 12 ms for each ppm of drift.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};

/// The wall clock offset per ppm of drift, in milliseconds: ten minutes at 5 % drift.
const WALL_MS: i64 = 12;

/// The `clock-skew` fault, with a default drift of 2 %.
pub const KIND: FaultKind = FaultKind {
    name: "clock-skew",
    create: |target| Box::new(ClockSkew { node: target.node, ppm: target.amount }),
    strength: Some((500, 50_000)),
    max_duration_ms: 25_000,
};

struct ClockSkew {
    node: i32,
    ppm: i64,
}

impl Fault for ClockSkew {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let rate = self.ppm;
        cluster.skew(self.node, (rate * WALL_MS, rate));
        Ok(format!("clocks of {} off by {rate} ppm", self.node))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.unskew(self.node, (self.ppm * WALL_MS, self.ppm));
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(Vec::new())
    }
}
