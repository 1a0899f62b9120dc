//! Clock skew and drift on one node: the wall clock jumps, and both clocks run too fast or too slowly.
//!
//! The strength is the drift in parts per million; odd values slow the clocks. The wall clock jumps by 12 ms per ppm.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};

/// The wall clock offset per ppm of drift, in milliseconds: ten minutes at 5 % drift.
const WALL_MS: i64 = 12;

/// The `clock-skew` fault, with a default drift of 2 %.
pub const KIND: FaultKind = FaultKind {
    name: "clock-skew",
    description: "a node's clocks are offset and drift; the strength is the drift in parts per million, slow if odd",
    create: |target| Box::new(ClockSkew { node: target.node, ppm: target.strength.unwrap_or(20_000) }),
    strength: Some((500, 50_000)),
    max_duration_ms: 25_000,
};

struct ClockSkew {
    node: i32,
    ppm: u64,
}

impl ClockSkew {
    fn rate(&self) -> i64 {
        // Cap the drift at 50 %: a clock that stops or runs at double speed would be a different fault.
        let ppm = self.ppm.min(500_000) as i64;
        if ppm % 2 == 0 { ppm } else { -ppm }
    }
}

impl Fault for ClockSkew {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let rate = self.rate();
        cluster.skew(self.node, (rate * WALL_MS, rate));
        Ok(format!("clocks of {} off by {rate} ppm", self.node))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.unskew(self.node, (self.rate() * WALL_MS, self.rate()));
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(Vec::new())
    }
}
