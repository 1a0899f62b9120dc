//! Intermittent I/O errors: some reads and writes on a node's disks fail, and some writes are partial. No stored data
//! is lost.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{
    event::Impairment,
    world::{DiskSelector, SimCluster},
};
use runtime::simulation::disk::DiskFaults;

/// The `disk-error` fault, which affects the data disks.
pub const KIND: FaultKind = FaultKind {
    name: "disk-error",
    description: "reads and writes fail with EIO, some after a partial write; the strength is the rate per thousand",
    create: |target| Box::new(DiskError { node: target.node, per_thousand: target.strength.unwrap_or(20) }),
    strength: Some((1, 100)),
    max_duration_ms: 8000,
};

struct DiskError {
    node: i32,
    per_thousand: u64,
}

impl DiskError {
    fn faults(&self) -> DiskFaults {
        let rate = self.per_thousand;
        DiskFaults { read_error: rate, append_error: rate, short_write: rate, ..DiskFaults::default() }
    }
}

impl Fault for DiskError {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        match cluster.start_disk_errors(self.node, DiskSelector::Data, self.faults(), false) {
            Ok(()) => {
                BeginResult::Injected(format!("{} of 1000 reads and writes of {} fail", self.per_thousand, self.node))
            }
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
