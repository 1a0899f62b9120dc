//! Log directory failure (KIP-112): all I/O on one of a broker's log directories fails, while the others work. Its data
//! is intact when it returns, unless the broker was started without it.

use super::{FaultKind, disk_error::DiskErrors};
use crate::world::DiskSelector;
use runtime::simulation::disk::DiskFaults;

/// The `directory-offline` fault, which fails the broker's last log directory.
pub const KIND: FaultKind = FaultKind {
    name: "directory-offline",
    create: |target| {
        Box::new(DiskErrors {
            node: target.node,
            selector: DiskSelector::LastDirectory,
            faults: DiskFaults { offline: true, ..DiskFaults::default() },
            loses_unsynced: false,
            description: format!("a log directory of {} is offline", target.node),
        })
    },
    strength: None,
    max_duration_ms: 12_000,
};
