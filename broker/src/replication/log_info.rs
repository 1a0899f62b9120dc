//! Reports to the active controller where the logs of this broker end whose partitions have no leader, until they have one: the most
//! complete replica is to lead (KIP-966, "Unclean recovery").
//!
//! It never decides who leads. A replica whose log failed or cannot be created is reported as one without a log, so that nobody waits
//! for it.

use crate::controller_link::ControllerLink;
use crate::partition::isr::Brokers;
use crate::partitions::Partitions;
use metadata::image::PartitionImage;
use protocol::error_code::ErrorCode;
use protocol::guard::Caps;
use protocol::ids::{BrokerEpoch, TopicPartition};
use protocol::internal::{EPOCHS_MAX, ReplicaLogInfo, ReplicaLogInfoRequest};
use runtime::sync::Shutdown;
use runtime::time;
use std::sync::Arc;
use std::time::Duration;

/// How soon it reports again.
const AGAIN: Duration = Duration::from_secs(1);
/// How long one request may take.
const CALL_MAX: Duration = Duration::from_secs(5);
/// Replicas in one request: with their leader epochs, as many elements as a controller accepts.
const REPLICAS_MAX: usize = Caps::REQUEST.total_elements_max / (EPOCHS_MAX + 1);

/// Runs until the shutdown is requested. `principal` is who this broker is, as `User:name`.
pub async fn run(
    partitions: Arc<Partitions>,
    controller: Arc<ControllerLink>,
    (principal, cluster_id): (String, String),
    shutdown: Shutdown,
) {
    let context = partitions.context();
    loop {
        let changed = partitions.leader_lost().notified();
        let replicas = leaderless(&partitions);
        let tell = async {
            for replicas in replicas.chunks(REPLICAS_MAX) {
                let request = ReplicaLogInfoRequest {
                    principal: principal.clone(),
                    cluster_id: cluster_id.clone(),
                    broker_id: context.local,
                    broker_epoch: context.image.broker_epoch(context.local).unwrap_or(BrokerEpoch::UNKNOWN),
                    replicas: replicas.to_vec(),
                };
                let told = controller.call(&request, time::now() + CALL_MAX).await;
                if !told.is_ok_and(|response| response.error_code == ErrorCode::None.code()) {
                    tracing::debug!("the controller does not take the ends of logs");
                }
            }
            if replicas.is_empty() { changed.await } else { time::sleep(AGAIN).await }
        };
        runtime::select! {
            () = shutdown.requested() => return,
            () = tell => {}
        }
    }
}

/// Where the log ends of every replica whose partition has no leader, or that cannot lead because its log has a later leader
/// epoch than the metadata.
fn leaderless(partitions: &Partitions) -> Vec<ReplicaLogInfo> {
    let image = partitions.context().image.get();
    let local = partitions.context().local;
    let leaderless = |of: TopicPartition| image.partition(of).filter(|state| state.leader.is_none());
    let here = partitions.all().into_iter().filter_map(|replica| {
        let is_behind_log =
            |state: &&PartitionImage| state.leader == Some(local) && replica.latest_epoch() > Some(state.leader_epoch);
        let state = leaderless(replica.id()).or_else(|| image.partition(replica.id()).filter(is_behind_log))?;
        Some(match replica.is_offline() {
            true => nothing_of(replica.id(), state),
            false => ReplicaLogInfo {
                log: Some(replica.extent()),
                is_damaged: replica.is_damaged(),
                ..nothing_of(replica.id(), state)
            },
        })
    });
    let without_log = partitions.without_log().into_iter().filter_map(|(of, is_damaged)| {
        let state = leaderless(of).filter(|state| state.replicas.contains(&local))?;
        Some(ReplicaLogInfo { is_damaged, ..nothing_of(of, state) })
    });
    here.chain(without_log).collect()
}

fn nothing_of(partition: TopicPartition, state: &PartitionImage) -> ReplicaLogInfo {
    ReplicaLogInfo { partition, current_leader_epoch: state.leader_epoch, log: None, is_damaged: false }
}
