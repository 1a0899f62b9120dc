//! Fsync failure: the data that a failed fsync covered never reaches the device, although it stays readable from the
//! page cache.
//!
//! As in Linux since 4.13, the error is reported once and the pages are marked clean, so a retry succeeds without
//! writing them. A broker must therefore never retry a failed fsync, and the node loses the data that was not on the
//! device.

use super::{FaultKind, disk_error::DiskErrors};
use crate::world::DiskSelector;
use runtime::simulation::disk::DiskFaults;

/// The `sync-fails` fault. By default every fsync of the data disks fails.
pub const KIND: FaultKind = FaultKind {
    name: "sync-fails",
    create: |target| {
        let rate = target.magnitude();
        Box::new(DiskErrors {
            node: target.node,
            selector: DiskSelector::Data,
            faults: DiskFaults { sync_error: rate, ..DiskFaults::default() },
            loses_unsynced: true,
            description: format!("{rate} of 1000 syncs of {} fail", target.node),
        })
    },
    strength: Some((50, 1_000)),
    max_duration_ms: 8000,
};
