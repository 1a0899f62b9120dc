//! Crash loop: a process is killed, and is killed again during recovery on each of its next three starts.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};

/// The number of kills after the first one.
const EXTRA_KILLS: u32 = 3;

/// The `crash-loop` fault. It ends early if another kill would exceed the fault budget.
pub const KIND: FaultKind = FaultKind {
    name: "crash-loop",
    create: |target| Box::new(CrashLoop { node: target.node, kills_left: EXTRA_KILLS, up: false }),
    strength: None,
    max_duration_ms: 3_000,
};

struct CrashLoop {
    node: i32,
    kills_left: u32,
    up: bool,
}

impl Fault for CrashLoop {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        cluster.crash_within_budget(self.node, false)?;
        Ok(format!("kill {} repeatedly", self.node))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        if self.up && self.kills_left > 0 && cluster.may_crash(self.node, false) {
            self.kills_left -= 1;
            self.up = !cluster.crash(self.node, false);
            return EndResult::Pending;
        }
        cluster.start(self.node);
        self.up = true;
        if self.kills_left > 0 && cluster.may_crash(self.node, false) { EndResult::Pending } else { EndResult::Done }
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.node])
    }
}
