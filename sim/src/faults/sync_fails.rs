//! Fsync failure: the data that a failed fsync covered never reaches the device, although it stays readable from the
//! page cache.
//!
//! As in Linux since 4.13, the error is reported once and the pages are marked clean, so a retry succeeds without
//! writing them. A broker must therefore never retry a failed fsync, and the node loses the data that was not on the
//! device.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{
    event::Impairment,
    world::{DiskSelector, SimCluster},
};
use runtime::simulation::disk::DiskFaults;

/// The `sync-fails` fault. By default every fsync of the data disks fails.
pub const KIND: FaultKind = FaultKind {
    name: "sync-fails",
    description: "syncs fail with EIO and drop the dirty pages; the strength is the rate per thousand",
    create: |target| Box::new(SyncFails { node: target.node, per_thousand: target.strength.unwrap_or(1000) }),
    strength: Some((50, 1_000)),
    max_duration_ms: 8000,
};

struct SyncFails {
    node: i32,
    per_thousand: u64,
}

impl SyncFails {
    fn faults(&self) -> DiskFaults {
        DiskFaults { sync_error: self.per_thousand, ..DiskFaults::default() }
    }
}

impl Fault for SyncFails {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        match cluster.start_disk_errors(self.node, DiskSelector::Data, self.faults(), true) {
            Ok(()) => BeginResult::Injected(format!("{} of 1000 syncs of {} fail", self.per_thousand, self.node)),
            Err(reason) => BeginResult::Skipped(reason),
        }
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.stop_disk_errors(self.node, self.faults());
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.node])
    }
}
