//! Graceful restart: an operator shuts the node down cleanly, and starts it again when the fault ends.

use super::{BeginResult, EndResult, Fault, FaultTarget, FaultText, Injector};
use crate::world::SimCluster;

/// The `restart` fault. A node that is still shutting down when the fault ends may be killed.
pub const INJECTOR: Injector = Injector { begin, strength: None, max_duration_ms: 6_000 };

fn begin(cluster: &mut SimCluster, FaultTarget { node, properties, .. }: FaultTarget<'_>) -> BeginResult {
    cluster.stop_within_budget(node)?;
    cluster.reconfigure(node, properties);
    let text = FaultText::of(cluster, node, "begins to shut down");
    Ok(Fault::on_node(node, text).ended_by(move |cluster| {
        if cluster.is_up(node) {
            return EndResult::Done; // another fault has already restarted the node
        }
        if cluster.is_stopping(node) && !cluster.may_interrupt_shutdown(node) {
            return EndResult::Pending;
        }
        cluster.crash(node, false);
        cluster.start(node);
        EndResult::Done
    }))
}
