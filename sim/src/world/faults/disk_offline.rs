//! Disk failure: all I/O on a broker's data disk fails, as if it had been unplugged. Its data is intact when it
//! returns.

use super::{FaultKind, disk_error::DiskErrors};
use crate::world::DiskSelector;
use runtime::simulation::disk::DiskFaults;

/// The `disk-offline` fault, which affects the data disks.
pub const KIND: FaultKind = FaultKind {
    name: "disk-offline",
    create: |target| {
        Box::new(DiskErrors {
            node: target.node,
            selector: DiskSelector::Data,
            faults: DiskFaults { offline: true, ..DiskFaults::default() },
            loses_unsynced: false,
            description: format!("the data disk of {} is offline", target.node),
        })
    },
    strength: None,
    max_duration_ms: 8_000,
};
