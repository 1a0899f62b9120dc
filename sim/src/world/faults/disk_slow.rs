//! Slow disks: some fsyncs take up to three seconds, and some reads block the whole node. With a `delay`, the
//! fsyncs take that much longer, and reads are unaffected.

use super::{BeginResult, Fault, FaultTarget, Injector};
use crate::world::SimCluster;
use runtime::simulation::disk::DiskFaults;

/// The `disk-slow` fault. Slow reads are a tenth as frequent as slow fsyncs.
pub const INJECTOR: Injector = Injector { begin, strength: Some((10, 500)), max_duration_ms: 15_000 };

fn begin(cluster: &mut SimCluster, target: FaultTarget<'_>) -> BeginResult {
    let node = target.node;
    let rate = target.magnitude();
    let (slow_read, slow_sync_ms, how) = match target.flush_delay_ms {
        Some(delay_ms) => (0, delay_ms, format!("take {delay_ms} ms longer")),
        None => (rate / 10, 0, "are slow".to_owned()),
    };
    let faults = DiskFaults { slow_sync: rate, slow_sync_ms, slow_read, ..DiskFaults::default() };
    cluster.degrade_disks(node, faults);
    let fault = Fault::on_node(node, format!("{rate} of 1000 syncs of {node} {how}"));
    Ok(fault.healed_by(move |cluster| cluster.repair_disks(node, faults)))
}
