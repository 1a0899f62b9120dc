//! Full disks: writes and file creation fail with ENOSPC until the fault ends. No stored data is lost.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{
    event::Impairment,
    world::{DiskSelector, SimCluster},
};
use runtime::simulation::disk::DiskFaults;

/// The `disk-full` fault, which affects all disks of a node.
pub const KIND: FaultKind = FaultKind {
    name: "disk-full",
    description: "writes fail with ENOSPC until the fault ends",
    create: |target| Box::new(DiskFull { node: target.node }),
    strength: None,
    max_duration_ms: 8000,
};

struct DiskFull {
    node: i32,
}

impl DiskFull {
    fn faults(&self) -> DiskFaults {
        DiskFaults { no_space: true, ..DiskFaults::default() }
    }
}

impl Fault for DiskFull {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        match cluster.start_disk_errors(self.node, DiskSelector::All, self.faults(), false) {
            Ok(()) => BeginResult::Injected(format!("the disks of {} are full", self.node)),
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
