//! Log directory failure (KIP-112): all I/O on one of a broker's log directories fails, while the others work. Its data
//! is intact when it returns, unless the broker was started without it.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{
    event::Impairment,
    world::{DiskSelector, SimCluster},
};
use runtime::simulation::disk::DiskFaults;

/// The `directory-offline` fault, which fails the broker's last log directory.
pub const KIND: FaultKind = FaultKind {
    name: "directory-offline",
    description: "every operation on one of several log directories fails with EIO, until the fault ends",
    create: |target| Box::new(DirectoryOffline { node: target.node }),
    strength: None,
    max_duration_ms: 12_000,
};

struct DirectoryOffline {
    node: i32,
}

fn faults() -> DiskFaults {
    DiskFaults { offline: true, ..DiskFaults::default() }
}

impl Fault for DirectoryOffline {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        if cluster.log_directories(self.node) < 2 {
            return BeginResult::Skipped("the node has fewer than two log directories");
        }
        match cluster.start_disk_errors(self.node, DiskSelector::LastDirectory, faults(), false) {
            Ok(()) => BeginResult::Injected(format!("a log directory of {} is offline", self.node)),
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
