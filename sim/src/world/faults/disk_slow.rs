//! Slow disks: some fsyncs take up to three seconds, and some reads block the whole node.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{event::Impairment, world::SimCluster};
use runtime::simulation::disk::DiskFaults;

/// The `disk-slow` fault. Slow reads are a tenth as frequent as slow fsyncs.
pub const KIND: FaultKind = FaultKind {
    name: "disk-slow",
    create: |target| Box::new(DiskSlow { node: target.node, per_thousand: target.magnitude() }),
    strength: Some((10, 500)),
    max_duration_ms: 15_000,
};

struct DiskSlow {
    node: i32,
    per_thousand: u64,
}

impl DiskSlow {
    fn faults(&self) -> DiskFaults {
        DiskFaults { slow_sync: self.per_thousand, slow_read: self.per_thousand / 10, ..DiskFaults::default() }
    }
}

impl Fault for DiskSlow {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        cluster.degrade_disks(self.node, self.faults());
        Ok(format!("{} of 1000 syncs of {} are slow", self.per_thousand, self.node))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.repair_disks(self.node, self.faults());
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.node])
    }
}
