//! Carries out a [`RollingRestart`] in the simulated cluster.

use super::{BeginResult, EndResult, Fault, FaultTarget, FaultText, Injector};
use crate::{
    event::Impairment,
    world::{SimCluster, SkipReason},
};
use protocol::ids::{BrokerId, TopicPartition};
use runtime::simulation::now_ns;
use scenario::{
    PropertyMap,
    rolling_restart::{GAVE_UP, RollAction, RolledNode, RollingRestart},
};

/// The `rolling-restart` fault. Its parameter is each node's downtime.
pub const INJECTOR: Injector = Injector { begin, strength: Some((100, 3_000)), max_duration_ms: 1_000 };

/// Returns whether a node serves again: it has the metadata, and is in the ISR of each partition that has a leader.
fn has_rejoined(cluster: &SimCluster, id: i32) -> bool {
    let ledger = cluster.ledger();
    let broker = BrokerId(id);
    let lags = |(tp, state): (TopicPartition, &metadata::image::PartitionImage)| {
        let is_served = state.leader.is_some() && !ledger.replication().has_permanent_loss(tp);
        is_served && state.replicas.contains(&broker) && !state.isr.contains(&broker)
    };
    let is_serving = || {
        ledger.replication().is_current(broker)
            && ledger.metadata.image.is_active(broker)
            && !ledger.metadata.image.partitions().any(lags)
    };
    ledger.metadata.has_all_metadata(broker) && (cluster.log_directories(id) == 0 || is_serving())
}

fn begin(cluster: &mut SimCluster, mut target: FaultTarget<'_>) -> BeginResult {
    let mut nodes = target.take_nodes();
    nodes.retain(|id| !cluster.is_lost(*id));
    if nodes.is_empty() {
        return Err("its nodes are lost".into());
    }
    let text = FaultText::about(format!("a rolling restart of {}", cluster.names.list(&nodes)), "begins").until("ends");
    let fault = Fault::new(Impairment::Nodes(nodes.clone()), text);
    Ok(Fault {
        roll: Some(RollingRestart::new(nodes, target.magnitude())),
        properties: target.properties.clone(),
        ..fault
    })
}

pub(super) fn advance(
    roll: &mut RollingRestart,
    cluster: &mut SimCluster,
    reconfigure: fn(&mut SimCluster, i32),
    properties: &PropertyMap,
) -> EndResult {
    let Some(id) = roll.node() else {
        return roll.result().map_err(SkipReason::Impossible).map_or_else(EndResult::Incomplete, |()| EndResult::Done);
    };
    let node = match id {
        _ if cluster.is_lost(id) => RolledNode::Gone,
        _ if roll.is_rejoining() && has_rejoined(cluster, id) => RolledNode::Rejoined,
        _ if cluster.is_up(id) => RolledNode::Running,
        _ if cluster.is_stopping(id) => RolledNode::Stopping,
        _ => RolledNode::Down,
    };
    let action = roll.advance(now_ns(), node);
    // Another fault may have stopped the node already, or may start it.
    if action == RollAction::Stop || node == RolledNode::Down {
        cluster.reconfigure(id, properties);
    }
    match action {
        RollAction::Stop => {
            reconfigure(cluster, id);
            cluster.stop(id);
        }
        // The process has exited, so this call only reports the stop.
        RollAction::ReportStop if node == RolledNode::Down => _ = cluster.crash(id, false),
        RollAction::Start => cluster.start(id),
        RollAction::GiveUp => return EndResult::Incomplete(GAVE_UP.into()),
        RollAction::Wait | RollAction::ReportStop => {}
    }
    EndResult::Pending
}
