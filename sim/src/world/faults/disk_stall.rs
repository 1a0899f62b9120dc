//! Disk stall: every fsync on a node blocks for seconds, and then all of them complete.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};
use runtime::simulation::disk::DiskFaults;

/// The `disk-stall` fault. Reads and writes are unaffected.
pub const KIND: FaultKind = FaultKind {
    name: "disk-stall",
    create: |target| Box::new(DiskStall { node: target.node }),
    strength: None,
    max_duration_ms: 8_000,
};

const STALLED: DiskFaults = DiskFaults {
    read_error: 0,
    append_error: 0,
    short_write: 0,
    sync_error: 0,
    slow_sync: 0,
    stalled_sync: true,
    slow_read: 0,
    slow_append: 0,
    no_space: false,
    offline: false,
    hung: false,
};

struct DiskStall {
    node: i32,
}

impl Fault for DiskStall {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        cluster.degrade_disks(self.node, STALLED);
        Ok(format!("syncs of {} stall", self.node))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.repair_disks(self.node, STALLED);
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.node])
    }
}
