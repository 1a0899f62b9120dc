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
    create: |target| {
        let rate = target.magnitude();
        Box::new(DiskErrors {
            node: target.node,
            selector: DiskSelector::Data,
            faults: DiskFaults { read_error: rate, append_error: rate, short_write: rate, ..DiskFaults::default() },
            loses_unsynced: false,
            description: format!("{rate} of 1000 reads and writes of {} fail", target.node),
        })
    },
    strength: Some((1, 100)),
    max_duration_ms: 8000,
};

/// Makes operations on the selected disks of a node fail until the fault ends.
pub(super) struct DiskErrors {
    pub node: i32,
    pub selector: DiskSelector,
    pub faults: DiskFaults,
    /// Whether the node loses its unsynced data once an operation has failed.
    pub loses_unsynced: bool,
    /// The fault's description for the trace.
    pub description: String,
}

impl Fault for DiskErrors {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        if self.selector == DiskSelector::LastDirectory && cluster.log_directories(self.node) < 2 {
            return Err("the node has fewer than two log directories");
        }
        cluster.start_disk_errors(self.node, self.selector, self.faults, self.loses_unsynced)?;
        Ok(self.description.clone())
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.stop_disk_errors(self.node, self.faults);
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.node])
    }
}
