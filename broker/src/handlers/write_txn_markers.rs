//! WriteTxnMarkers (27): a coordinator ends transactions in the partitions that this broker leads, or an administrator
//! aborts a hanging one (KIP-664).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    view::text,
};
use crate::{partition::replica::transactions::TransactionMarker, transaction_coordinator::markers::COMMIT_WAIT_MAX};
use futures_util::future::{Either, join_all, ready};
use protocol::{
    error_code::ErrorCode,
    ids::{CoordinatorEpoch, PartitionIndex, ProducerEpoch},
    internal::{marker_decision, marker_leader_epoch},
    messages::{
        TopicName, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
        write_txn_markers_request::WritableTxnMarker,
        write_txn_markers_response::{
            WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
        },
    },
    transaction::{ProducerIdAndEpoch, TransactionResult, TransactionVersion},
};
use runtime::time;
use socket_server::authorizer::{AclOperation, Resource};
use std::{sync::Arc, time::Duration};

/// How long an administrator's marker waits for its commit: the default `request.timeout.ms`.
const ADMIN_WAIT_MAX: Duration = Duration::from_secs(30);

/// Appends all markers at once with acks=all, and responds when each is committed or has failed.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: WriteTxnMarkersRequest,
) -> HandlerResult {
    let may_alter = context.is_authorized(AclOperation::Alter, Resource::Cluster);
    let authorized = if may_alter { Ok(()) } else { context.authorize(AclOperation::ClusterAction, Resource::Cluster) };
    let mut response = WriteTxnMarkersResponse::default();
    let mut commits = Vec::new();
    for wire in &request.markers {
        let marker = authorized.and_then(|()| from_wire(wire, context.is_from_broker()));
        let mut topics = Vec::new();
        for topic in &wire.topics {
            let mut partitions = Vec::new();
            for (position, index) in topic.partition_indexes.iter().enumerate() {
                let commit = marker.map(|marker| {
                    let wait = if marker.decided_at.is_some() { COMMIT_WAIT_MAX } else { ADMIN_WAIT_MAX };
                    let partition = PartitionIndex(*index);
                    let addressed = marker_leader_epoch(topic, position);
                    services.marker_writer.write(&topic.name, partition, addressed, marker, time::now() + wait)
                });
                // The wait is large, so it is allocated once, and not at all for a rejected marker.
                commits.push(match commit {
                    Ok(commit) => Either::Left(Box::pin(commit)),
                    Err(error) => Either::Right(ready(Err(error))),
                });
                partitions.push(WritableTxnMarkerPartitionResult::default().with_partition_index(*index));
            }
            let name = TopicName(text(&topic.name));
            topics.push(WritableTxnMarkerTopicResult::default().with_name(name).with_partitions(partitions));
        }
        response
            .markers
            .push(WritableTxnMarkerResult::default().with_producer_id(wire.producer_id).with_topics(topics));
    }
    let context = context.clone();
    HandlerResult::Delayed(Box::pin(async move {
        let outcomes = join_all(commits).await;
        let topics = response.markers.iter_mut().flat_map(|marker| &mut marker.topics);
        for (result, outcome) in topics.flat_map(|topic| &mut topic.partitions).zip(outcomes) {
            result.error_code = outcome.err().unwrap_or(ErrorCode::None).code();
        }
        context.respond(&response)
    }))
}

/// Converts a marker of the request. Only a broker can name a decision, which makes the leader skip earlier ones.
fn from_wire(wire: &WritableTxnMarker, is_from_broker: bool) -> Result<TransactionMarker, ErrorCode> {
    if wire.producer_id.0 < 0 || wire.producer_epoch < 0 {
        return Err(ErrorCode::InvalidRequest);
    }
    let (version, decided_at) = marker_decision(wire).filter(|_| is_from_broker).unzip();
    // A marker of TV2 or later must bump the producer epoch (KIP-1228).
    let stated = TransactionVersion::from_level(wire.transaction_version.max(0).into());
    Ok(TransactionMarker {
        producer: ProducerIdAndEpoch { id: wire.producer_id.into(), epoch: ProducerEpoch(wire.producer_epoch) },
        result: TransactionResult::from_committed(wire.transaction_result),
        coordinator_epoch: CoordinatorEpoch(wire.coordinator_epoch),
        version: version.or(stated).unwrap_or(TransactionVersion::LATEST),
        decided_at,
    })
}
