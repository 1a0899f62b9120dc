//! Wall clock jump on one node, as caused by an operator or a time server. The monotonic clock never jumps.

use super::{BeginResult, Fault, FaultTarget, Injector};
use crate::{event::Impairment, world::SimCluster};

/// The `clock-jump` fault. The clock is set back to the correct time when the fault ends.
pub const INJECTOR: Injector = Injector { begin, strength: Some((1_000, 3_600_000)), max_duration_ms: 25_000 };

fn begin(cluster: &mut SimCluster, target: FaultTarget<'_>) -> BeginResult {
    let node = target.node;
    let offset_ms = target.amount;
    cluster.skew(node, (offset_ms, 0));
    let fault = Fault::new(Impairment::Nodes(Vec::new()), format!("the wall clock of {node} jumps by {offset_ms} ms"));
    Ok(fault.healed_by(move |cluster| cluster.unskew(node, (offset_ms, 0))))
}
