//! Hung disks: operations neither complete nor fail. A hang that outlasts `gregor.log.dir.io.timeout.ms` fails the
//! directory, and the node is restarted when the fault ends. No stored data is lost.

use super::{Fault, FaultKind, disk_error::DiskErrors};
use crate::world::DiskSelector;
use runtime::simulation::disk::DiskFaults;

/// The `directory-hang` fault, which affects the broker's last log directory.
pub const DIRECTORY: FaultKind = FaultKind {
    name: "directory-hang",
    create: |target| {
        hang(target.node, DiskSelector::LastDirectory, format!("a log directory of {} hangs", target.node))
    },
    strength: None,
    max_duration_ms: 20_000,
};

/// The `disk-hang` fault, which affects the metadata disk too.
pub const DISKS: FaultKind = FaultKind {
    name: "disk-hang",
    create: |target| hang(target.node, DiskSelector::All, format!("the disks of {} hang", target.node)),
    strength: None,
    max_duration_ms: 20_000,
};

fn hang(node: i32, selector: DiskSelector, description: String) -> Box<dyn Fault> {
    let faults = DiskFaults { hung: true, ..DiskFaults::default() };
    Box::new(DiskErrors { node, selector, faults, loses_unsynced: false, description })
}
