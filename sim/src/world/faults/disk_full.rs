//! Full disks: writes and file creation fail with ENOSPC until the fault ends. No stored data is lost.

use super::{BeginResult, FaultTarget, Injector, disk_error::fail_operations};
use crate::world::{DiskSelector, SimCluster};
use runtime::simulation::disk::DiskFaults;

/// The `disk-full` fault, which affects all disks of a node.
pub const INJECTOR: Injector = Injector { begin, strength: None, max_duration_ms: 8000 };

fn begin(cluster: &mut SimCluster, FaultTarget { node, .. }: FaultTarget<'_>) -> BeginResult {
    let faults = DiskFaults { no_space: true, ..DiskFaults::default() };
    fail_operations(cluster, node, DiskSelector::All, faults, format!("the disks of {node} are full"))
}
