//! Disk failure: all I/O on a broker's data disk fails, as if it had been unplugged. Its data is intact when it
//! returns.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{
    event::Impairment,
    world::{DiskSelector, SimCluster},
};
use runtime::simulation::disk::DiskFaults;

/// The `disk-offline` fault, which affects the data disks.
pub const KIND: FaultKind = FaultKind {
    name: "disk-offline",
    description: "every operation on a node's data disk fails with EIO, until the fault ends",
    create: |target| Box::new(DiskOffline { node: target.node }),
    strength: None,
    max_duration_ms: 8_000,
};

struct DiskOffline {
    node: i32,
}

fn faults() -> DiskFaults {
    DiskFaults { offline: true, ..DiskFaults::default() }
}

impl Fault for DiskOffline {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        match cluster.start_disk_errors(self.node, DiskSelector::Data, faults(), false) {
            Ok(()) => BeginResult::Injected(format!("the data disk of {} is offline", self.node)),
            Err(reason) => BeginResult::Skipped(reason),
        }
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.stop_disk_errors(self.node, faults());
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.node])
    }
}
