//! Wall clock jump on one node, as caused by an operator or a time server. The monotonic clock never jumps.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};

/// The `clock-jump` fault. The clock is set back to the correct time when the fault ends.
pub const KIND: FaultKind = FaultKind {
    name: "clock-jump",
    create: |target| Box::new(ClockJump { node: target.node, offset_ms: target.amount }),
    strength: Some((1_000, 3_600_000)),
    max_duration_ms: 25_000,
};

struct ClockJump {
    node: i32,
    offset_ms: i64,
}

impl Fault for ClockJump {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        cluster.skew(self.node, (self.offset_ms, 0));
        Ok(format!("the wall clock of {} jumps by {} ms", self.node, self.offset_ms))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.unskew(self.node, (self.offset_ms, 0));
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(Vec::new())
    }
}
