//! Swapped disks: two brokers are shut down cleanly and started with each other's data disks. Both must reject the
//! disks. Each is then restarted with its own.

use super::{BeginResult, EndResult, Fault, FaultKind, FaultTarget};
use crate::{event::Impairment, world::SimCluster};

/// The `disks-swapped` fault. The swap happens in `end`, after both brokers have stopped.
pub const KIND: FaultKind = FaultKind {
    name: "disks-swapped",
    create: |target| Box::new(DisksSwapped { target, ticks: 0 }),
    strength: None,
    max_duration_ms: 4_000,
};

/// How long the brokers have the wrong disks, in ticks of 50 ms.
const TICKS: u32 = 20;

struct DisksSwapped {
    target: FaultTarget,
    /// The number of calls to `end` since the disks were swapped; zero before the swap.
    ticks: u32,
}

impl Fault for DisksSwapped {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let (node, other) = (self.target.node, cluster.peer(self.target));
        self.target.other = Some(other);
        if node == other || ![node, other].iter().all(|id| cluster.log_directories(*id) > 0 && cluster.is_up(*id)) {
            return Err("it needs two running brokers");
        }
        // The simulator counts an exit caused by the wrong disks as an unclean shutdown.
        if !cluster.may_crash(node, false) || !cluster.may_crash(other, false) {
            return Err(crate::world::OVER_BUDGET);
        }
        cluster.stop(node);
        cluster.stop(other);
        Ok(format!("stop {node} and {other}, to swap their disks"))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        let both = [self.target.node, cluster.peer(self.target)];
        if self.ticks == 0 {
            if both.iter().any(|id| cluster.is_stopping(*id)) {
                return EndResult::Pending;
            }
            if both.iter().any(|id| cluster.is_up(*id) || cluster.has_unformatted_disk(*id)) {
                // Another fault has already restarted one of them, or left it an unformatted disk that any broker would
                // accept.
                for id in both {
                    if !cluster.is_up(id) {
                        cluster.crash(id, false);
                        cluster.start(id);
                    }
                }
                return EndResult::Incomplete("another step restarted a broker or emptied its disk");
            }
        }
        self.ticks += 1;
        if self.ticks > 1 && self.ticks < TICKS {
            return EndResult::Pending;
        }
        for id in &both {
            cluster.crash(*id, false);
        }
        cluster.swap_disks(both[0], both[1]);
        both.iter().for_each(|id| cluster.start(*id));
        if self.ticks == 1 { EndResult::Pending } else { EndResult::Done }
    }

    fn impairs(&self, cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.target.node, cluster.peer(self.target)])
    }
}
