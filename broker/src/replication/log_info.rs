//! Unclean recovery, broker side: reports the log ends of leaderless partitions to the active controller until they
//! have a leader, so that it can elect the most complete replica (KIP-966, "Unclean recovery").
//!
//! A leader also reports a leader epoch that the controller must exceed: one in its log, or in tiered storage.
//!
//! A replica whose log is offline or cannot be created is reported as having no log, so that an operator's election
//! does not wait for it. Reports are repeated every second.

use crate::controller_link::ControllerLink;
use crate::partition::Replica;
use crate::replica_manager::ReplicaManager;
use metadata::image::PartitionImage;
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerEpoch, TopicPartition};
use protocol::internal::{REPORTED_REPLICAS_MAX, ReplicaLogInfo, ReplicaLogInfoRequest};
use runtime::disk::Stalled;
use runtime::sync::Shutdown;
use runtime::time;
use std::sync::Arc;
use std::time::Duration;
use storage::placeholder::LogAbsence;

/// The interval between reports while a partition has no leader.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout of one ReplicaLogInfo request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends reports until shutdown is requested.
pub async fn run(
    partitions: Arc<ReplicaManager>,
    controller: Arc<ControllerLink>,
    cluster_id: String,
    shutdown: Shutdown,
) {
    let context = partitions.context();
    loop {
        let changed = partitions.leader_lost().notified();
        let (replicas, is_complete) = leaderless(&partitions);
        let report = async {
            for replicas in replicas.chunks(REPORTED_REPLICAS_MAX) {
                let request = ReplicaLogInfoRequest {
                    cluster_id: cluster_id.clone(),
                    broker_id: context.local,
                    broker_epoch: context.image.broker_epoch(context.local).unwrap_or(BrokerEpoch::UNKNOWN),
                    replicas: replicas.to_vec(),
                };
                let result = controller.call(&request, time::now() + REQUEST_TIMEOUT).await;
                if !result.is_ok_and(|response| response.error_code == ErrorCode::None.code()) {
                    tracing::debug!("ReplicaLogInfo request failed");
                }
            }
            if replicas.is_empty() && is_complete { changed.await } else { time::sleep(REPORT_INTERVAL).await }
        };
        runtime::select! {
            () = shutdown.requested() => return,
            () = report => {}
        }
    }
}

/// Returns the log info of each replica whose partition has no leader, or that cannot lead because its log has a later
/// leader epoch than the metadata or is damaged.
/// Also returns whether the list is complete: it omits the replicas on a stalled disk.
fn leaderless(partitions: &ReplicaManager) -> (Vec<ReplicaLogInfo>, bool) {
    let image = partitions.context().image.get();
    let local = partitions.context().local;
    let mut infos = Vec::new();
    let mut is_complete = true;
    for partition in partitions.all() {
        let tp = partition.id();
        let Some(state) = image.partition(tp) else { continue };
        let is_leaderless = state.leader.is_none();
        if !is_leaderless && state.leader != Some(local) {
            continue;
        }
        match partition.lock_unless_stalled() {
            Ok(replica) if is_leaderless || cannot_lead(&replica, state) => infos.push(log_info(tp, state, &replica)),
            Err(Stalled::Permanent) if is_leaderless => infos.push(empty_info(tp, state)),
            Err(Stalled::Temporary) => is_complete = false,
            Ok(_) | Err(Stalled::Permanent) => {}
        }
    }
    for tp in partitions.without_log() {
        if let Some(state) = image.partition(tp)
            && state.leader.is_none()
            && state.replicas.contains(&local)
        {
            infos.push(empty_info(tp, state));
        }
    }
    (infos, is_complete)
}

fn cannot_lead(replica: &Replica, state: &PartitionImage) -> bool {
    let used_epoch = replica.log().latest_epoch().max(replica.epoch_to_exceed());
    used_epoch > Some(state.leader_epoch) || replica.resigns_in(state.leader_epoch)
}

fn log_info(tp: TopicPartition, state: &PartitionImage, replica: &Replica) -> ReplicaLogInfo {
    if replica.is_offline() {
        return empty_info(tp, state);
    }
    let absence = replica.log().placeholder().map(|placeholder| placeholder.absence);
    let is_corrupt = match state.leader {
        Some(_) => replica.is_damaged(),
        // Missing first segments do not change where a log ends, so they must not delay an election.
        None => {
            replica.log().is_damaged_after_start()
                || matches!(absence, Some(LogAbsence::RemovedLog | LogAbsence::UnknownLog))
        }
    };
    let mut extent = replica.extent();
    if state.leader.is_some()
        && let Some(epoch) = replica.epoch_to_exceed()
    {
        extent.epochs = vec![(epoch, extent.end)];
    }
    // A log that may never have existed is not awaited, and counts as damaged.
    let is_placeholder = absence.is_some_and(|absence| absence != LogAbsence::UnknownLog);
    ReplicaLogInfo { log: Some(extent), is_corrupt, is_placeholder, ..empty_info(tp, state) }
}

fn empty_info(partition: TopicPartition, state: &PartitionImage) -> ReplicaLogInfo {
    ReplicaLogInfo {
        partition,
        current_leader_epoch: state.leader_epoch,
        log: None,
        is_corrupt: false,
        is_placeholder: false,
    }
}
