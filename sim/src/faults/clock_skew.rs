//! One machine's clocks are off: the wall clock jumps, and both run too fast or too slowly.
//!
//! The strength is the rate's error in parts per million; odd ones are slow. The wall clock is off by 12 ms for each.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};

/// How far the wall clock is off for each part per million, in milliseconds: ten minutes at five percent.
const WALL_MS: i64 = 12;

/// See the module.
pub const KIND: FaultKind = FaultKind {
    name: "clock-skew",
    description: "a machine's clocks are wrong and run wrong; the strength is the error in parts per million, odd ones too slow",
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
        // A clock that stands still or runs twice as fast is another fault.
        let ppm = self.ppm.min(500_000) as i64;
        if ppm % 2 == 0 { ppm } else { -ppm }
    }
}

impl Fault for ClockSkew {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let rate = self.rate();
        cluster.skew(self.node, (rate * WALL_MS, rate));
        BeginResult::Injected(format!("clocks of {} off by {rate} ppm", self.node))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.unskew(self.node, (self.rate() * WALL_MS, self.rate()));
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(Vec::new())
    }
}
