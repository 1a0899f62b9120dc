//! Unclean recovery, broker side: reports the log ends of leaderless partitions to the active controller until they
//! have a leader, so that it can elect the most complete replica (KIP-966, "Unclean recovery").
//!
//! A replica whose log is offline or cannot be created is reported as having no log, so that an operator's election
//! does not wait for it. Reports are repeated every second.

use crate::controller_link::ControllerLink;
use crate::partition::Partition;
use crate::replica_manager::ReplicaManager;
use collections::SortedMap;
use futures_util::future::join_all;
use metadata::image::PartitionImage;
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerEpoch, Offset, TopicPartition};
use protocol::internal::{REPORTED_REPLICAS_MAX, ReplicaLogInfo, ReplicaLogInfoRequest};
use protocol::record_batch::BatchHeader;
use runtime::sync::Shutdown;
use runtime::time;
use std::sync::Arc;
use std::time::Duration;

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
    let (context, mut disputed) = (partitions.context(), SortedMap::new());
    loop {
        let changed = partitions.leader_lost().notified();
        let (mut replicas, is_complete) = leaderless(&partitions);
        let report = async {
            let asked = std::mem::take(&mut disputed);
            let reads = replicas.iter_mut().map(|info| add_batches(&partitions, info, &asked));
            // A slow disk must not hold up the other reports. The controller asks again.
            let _ = time::timeout(REQUEST_TIMEOUT, join_all(reads)).await;
            for replicas in replicas.chunks(REPORTED_REPLICAS_MAX) {
                let request = ReplicaLogInfoRequest {
                    cluster_id: cluster_id.clone(),
                    broker_id: context.local,
                    broker_epoch: context.image.broker_epoch(context.local).unwrap_or(BrokerEpoch::UNKNOWN),
                    replicas: replicas.to_vec(),
                };
                match controller.call(&request, time::now() + REQUEST_TIMEOUT).await {
                    Ok(response) if response.error_code == ErrorCode::None.code() => disputed.extend(response.disputed),
                    _ => tracing::debug!("ReplicaLogInfo request failed"),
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

/// Adds the batches that the controller has asked for to a report.
async fn add_batches(
    partitions: &ReplicaManager,
    info: &mut ReplicaLogInfo,
    asked: &SortedMap<TopicPartition, Vec<Offset>>,
) {
    for &offset in asked.get(&info.partition).into_iter().flatten() {
        let (Some(replica), Some(log)) = (partitions.get(info.partition), &mut info.log) else { return };
        let read = replica.read_for_copy(offset..offset.plus(1)).await.ok();
        let header = read.and_then(|read| BatchHeader::parse(&read.records).ok()).filter(|it| it.base_offset == offset);
        log.batches.push((offset, header.map(|header| (header.next_offset(), header.crc))));
    }
}

/// Returns the log info of each replica whose partition has no leader, or that cannot lead because its log has a later
/// leader epoch than the metadata or is damaged.
/// Also returns whether the list is complete: it omits the replicas on a stalled disk.
fn leaderless(partitions: &ReplicaManager) -> (Vec<ReplicaLogInfo>, bool) {
    let image = partitions.context().image.get();
    let local = partitions.context().local;
    let leaderless = |tp: TopicPartition| image.partition(tp).filter(|state| state.leader.is_none());
    let describe = |replica: &Partition| {
        let cannot_lead = |state: &&PartitionImage| {
            state.leader == Some(local)
                && (replica.latest_epoch() > Some(state.leader_epoch) || replica.resigns_in(state.leader_epoch))
        };
        let state = leaderless(replica.id()).or_else(|| image.partition(replica.id()).filter(cannot_lead))?;
        Some(match replica.is_offline() {
            true => empty_info(replica.id(), state),
            false => ReplicaLogInfo {
                log: Some(replica.extent()),
                is_corrupt: replica.is_damaged(),
                is_placeholder: replica.is_placeholder(),
                ..empty_info(replica.id(), state)
            },
        })
    };
    let hosted: Vec<_> = partitions.all().iter().map(|replica| replica.unless_stalled(|| describe(replica))).collect();
    let is_complete = hosted.iter().all(Option::is_some);
    let without_log = partitions.without_log().into_iter().filter_map(|tp| {
        let state = leaderless(tp).filter(|state| state.replicas.contains(&local))?;
        Some(empty_info(tp, state))
    });
    (hosted.into_iter().flatten().flatten().chain(without_log).collect(), is_complete)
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
