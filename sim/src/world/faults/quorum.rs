//! Controller quorum maintenance: an operator removes a voter while the cluster runs, or stops all controllers and
//! restarts them with a different voter set or from a backup.

use super::{BeginResult, EndResult, Fault, FaultKind, FaultTarget};
use crate::{event::Impairment, world::SimCluster};

/// Changes `controller.quorum.voters` on all nodes.
pub const VOTERS_CHANGED: FaultKind =
    FaultKind { name: "voters-changed", begin: change_voters, strength: None, max_duration_ms: 4_000 };

/// Removes a voter from a dynamic quorum, and adds it back at the end.
pub const REMOVE_VOTER: FaultKind =
    FaultKind { name: "remove-voter", begin: remove_voter, strength: None, max_duration_ms: 8_000 };

/// Restores all controllers from a backup, which loses the metadata that was committed while the fault lasted.
pub const RESTORE: FaultKind =
    FaultKind { name: "restore-quorum", begin: restore, strength: None, max_duration_ms: 12_000 };

/// How long to wait for a clean shutdown before killing the nodes (if the fault budget allows), in ticks of 50 ms.
const SHUTDOWN_TICKS: u32 = 200;

/// Stops the nodes and returns whether all of them are down. A node that another fault restarts in the meantime is
/// stopped again.
fn bring_down(cluster: &mut SimCluster, nodes: &[i32], ticks_left: &mut u32) -> bool {
    let signalled = nodes.iter().filter(|id| cluster.stop(**id)).count();
    let stopping: Vec<i32> = nodes.iter().copied().filter(|id| cluster.is_stopping(*id)).collect();
    *ticks_left = ticks_left.saturating_sub(1);
    // Kill one node at a time, because each kill consumes fault budget.
    if let Some(id) =
        stopping.iter().find(|id| *ticks_left == 0 && signalled == 0 && cluster.may_interrupt_shutdown(**id))
    {
        cluster.crash(*id, false);
    }
    if stopping.is_empty() {
        for id in nodes {
            cluster.crash(*id, false);
        }
    }
    stopping.is_empty()
}

fn change_voters(cluster: &mut SimCluster, FaultTarget { node, .. }: FaultTarget<'_>) -> BeginResult {
    if !cluster.may_change_voter(node) {
        return Err(
            "the quorum is dynamic, the node is not a controller or is the only one, or a voter is catching up",
        );
    }
    for id in cluster.nodes() {
        cluster.stop(id);
    }
    let mut ticks_left = SHUTDOWN_TICKS;
    let fault = Fault::new(Impairment::Nodes(cluster.nodes()), format!("stop all, to change whether {node} votes"));
    Ok(fault.ended_by(move |cluster| {
        let nodes = cluster.nodes();
        if !bring_down(cluster, &nodes, &mut ticks_left) {
            return EndResult::Pending;
        }
        let may_change = cluster.may_change_voter(node);
        if may_change {
            cluster.change_voter(node);
        }
        nodes.into_iter().for_each(|id| cluster.start(id));
        if may_change { EndResult::Done } else { EndResult::Incomplete("a voter is catching up") }
    }))
}

fn remove_voter(cluster: &mut SimCluster, FaultTarget { node, .. }: FaultTarget<'_>) -> BeginResult {
    cluster.remove_voter(node)?;
    let fault = Fault::on_node(node, format!("remove voter {node}"));
    Ok(fault.healed_by(move |cluster| cluster.want_vote(node, true)))
}

fn restore(cluster: &mut SimCluster, _target: FaultTarget<'_>) -> BeginResult {
    let (mut backup, mut ticks_left) = (Some(cluster.back_up_quorum()), SHUTDOWN_TICKS);
    let description = "back up all controllers, to restore them later".into();
    Ok(Fault::new(Impairment::Nodes(cluster.voters()), description).ended_by(move |cluster| {
        let voters = cluster.voters();
        if !bring_down(cluster, &voters, &mut ticks_left) {
            return EndResult::Pending;
        }
        cluster.restore_quorum(backup.take().expect("a fault ends once"));
        voters.into_iter().for_each(|id| cluster.start(id));
        EndResult::Done
    }))
}
