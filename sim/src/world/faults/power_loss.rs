//! Power loss: sockets disappear without a FIN or RST, and only a random part of the unsynced data survives. It strikes
//! all nodes with the same `gregor.machine.id`.
//!
//! The fault budget withholds a generated power loss if one more lossy replica would violate the
//! `min.insync.replicas` guarantee of any partition (KIP-966), or if a shared machine has the last copy of an unsynced record.

use super::{BeginResult, Fault, FaultTarget, FaultText, Injector};
use crate::{
    event::Impairment,
    world::{SimCluster, SkipReason},
};
use protocol::ids::BrokerId;

/// The `power-loss` fault. The nodes restart when the fault ends.
pub const INJECTOR: Injector = Injector { begin, strength: None, max_duration_ms: 8_000 };

fn begin(cluster: &mut SimCluster, FaultTarget { node, remaining_nodes, .. }: FaultTarget<'_>) -> BeginResult {
    let mut machine = cluster.ledger().machines().neighbours_of(BrokerId(node));
    if machine.is_empty() {
        cluster.crash_within_budget(node, true)?;
        let text = FaultText::of(cluster, node, "loses power");
        return Ok(Fault::on_node(node, text).healed_by(move |cluster| cluster.start(node)));
    }

    machine.push(BrokerId(node));
    machine.sort_unstable();
    remaining_nodes.retain(|other| !machine.contains(&BrokerId(*other)));
    if !cluster.ledger().budget().may_lose_machine(&machine, &cluster.disks.at_risk()) {
        return Err(SkipReason::OverBudget);
    }
    if machine.iter().all(|id| cluster.down().contains(&id.0)) {
        return Err("the node is already down".into());
    }
    let mut stopped = Vec::new();
    for BrokerId(id) in machine {
        if cluster.crash(id, true) {
            stopped.push(id);
        } else {
            cluster.lose_power_while_down(id);
        }
    }

    runtime::reachable!("a machine with several nodes loses power");
    let text = FaultText::about(format!("the machine of {}", cluster.names.list(&stopped)), "loses power");
    Ok(Fault::new(Impairment::Nodes(stopped.clone()), text).healed_by(move |cluster| {
        for id in &stopped {
            cluster.start(*id);
        }
    }))
}
