//! CPU contention on one node: every task waits longer to be scheduled.

use super::{BeginResult, Fault, FaultTarget, Injector};
use crate::world::{SimCluster, Strength};

/// The `slow-cpu` fault, with a default slowdown factor of 50.
pub const INJECTOR: Injector = Injector { begin, strength: Some((2, 1_000)), max_duration_ms: 15_000 };

fn begin(cluster: &mut SimCluster, target: FaultTarget<'_>) -> BeginResult {
    let node = target.node;
    let factor = target.magnitude();
    cluster.slow_down(node, Strength::Add(factor));
    let fault = Fault::on_node(node, format!("{node} is {factor} times as slow"));
    Ok(fault.healed_by(move |cluster| cluster.slow_down(node, Strength::Remove(factor))))
}
