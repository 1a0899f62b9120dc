//! Full disks: writes and file creation fail with ENOSPC until the fault ends. No stored data is lost.

use super::{FaultKind, disk_error::DiskErrors};
use crate::world::DiskSelector;
use runtime::simulation::disk::DiskFaults;

/// The `disk-full` fault, which affects all disks of a node.
pub const KIND: FaultKind = FaultKind {
    name: "disk-full",
    create: |target| {
        Box::new(DiskErrors {
            node: target.node,
            selector: DiskSelector::All,
            faults: DiskFaults { no_space: true, ..DiskFaults::default() },
            loses_unsynced: false,
            description: format!("the disks of {} are full", target.node),
        })
    },
    strength: None,
    max_duration_ms: 8000,
};
