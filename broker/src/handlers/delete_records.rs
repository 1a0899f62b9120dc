//! DeleteRecords (21): deletes the records below an offset on every live replica (KIP-107).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    locate::{self, TopicRef},
};
use crate::partition::{rejection::DeleteRecordsError, replica::deletion::DelayedDeleteRecords, storage_error};
use collections::SortedSet;
use futures_util::future::join_all;
use metadata::image::TopicImage;
use protocol::{
    error_code::ErrorCode,
    ids::{Offset, PartitionIndex},
    messages::{
        DeleteRecordsRequest, DeleteRecordsResponse,
        delete_records_request::DeleteRecordsPartition,
        delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult},
    },
    topic_name::is_internal,
};
use runtime::time::Instant;
use socket_server::authorizer::AclOperation;
use std::sync::Arc;
use storage::Checkpoint;

/// The wire value that deletes up to the high watermark (`DeleteRecordsRequest.HIGH_WATERMARK`).
const HIGH_WATERMARK: i64 = -1;

/// A deletion that has started on the leader of one partition.
struct PendingDeletion {
    /// The topic index and the partition index in the response.
    position: (usize, usize),
    deletion: DelayedDeleteRecords,
}

/// Advances the log start offset on this broker's leaders, and waits up to the request's timeout until every live
/// replica has done the same. All new log start offsets are durable before the response is sent: a leader
/// that could not checkpoint its own returns `KAFKA_STORAGE_ERROR`.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: DeleteRecordsRequest,
) -> HandlerResult {
    let image = services.metadata.image();
    let mut pending = Vec::new();
    let mut response = DeleteRecordsResponse::default();
    for (topic_index, topic) in request.topics.iter().enumerate() {
        let found = TopicRef::Name(topic.name.as_str()).find_authorized(context, AclOperation::Delete, &image);
        let mut results = Vec::with_capacity(topic.partitions.len());
        for (index, partition) in topic.partitions.iter().enumerate() {
            let code = match found.and_then(|topic| start_deletion(services, topic, partition)) {
                Ok(deletion) => {
                    pending.push(PendingDeletion { position: (topic_index, index), deletion });
                    ErrorCode::None
                }
                Err(code) => code,
            };
            let result = DeleteRecordsPartitionResult::default().with_partition_index(partition.partition_index);
            results.push(result.with_low_watermark(Offset::UNKNOWN.0).with_error_code(code.code()));
        }
        response
            .topics
            .push(DeleteRecordsTopicResult::default().with_name(topic.name.clone()).with_partitions(results));
    }
    if pending.is_empty() {
        return context.done(&response.with_throttle_time_ms(context.throttle_time_ms()));
    }
    let services = services.clone();
    let context = context.clone();
    let deadline = context.deadline_within(request.timeout_ms);
    HandlerResult::Waiting(Box::pin(async move {
        for ((topic, partition), low_watermark, code) in await_all(&services, pending, deadline).await {
            let result = &mut response.topics[topic].partitions[partition];
            result.low_watermark = low_watermark.0;
            result.error_code = code.code();
        }
        context.respond(&response.with_throttle_time_ms(context.throttle_time_ms()))
    }))
}

fn start_deletion(
    services: &Services,
    topic: &TopicImage,
    requested: &DeleteRecordsPartition,
) -> Result<DelayedDeleteRecords, ErrorCode> {
    if is_internal(&topic.name) {
        return Err(ErrorCode::InvalidTopicException);
    }
    let replica = locate::replica(services, topic, PartitionIndex(requested.partition_index))?;
    let before = (requested.offset != HIGH_WATERMARK).then_some(Offset(requested.offset));
    replica.lock().map_err(storage_error)?.delete_records(before).map_err(|error| error.error_code())
}

/// Checkpoints the log start offsets, waits for every deletion, and returns each low watermark and error code.
async fn await_all(
    services: &Services,
    pending: Vec<PendingDeletion>,
    deadline: Instant,
) -> Vec<((usize, usize), Offset, ErrorCode)> {
    let tiered: Vec<_> = pending.iter().map(|entry| entry.deletion.delete_from_tiers(deadline)).collect();
    let tiered = join_all(tiered).await;

    let directories: SortedSet<usize> = pending.iter().map(|entry| entry.deletion.partition().directory()).collect();
    let mut checkpoints = Vec::new();
    for directory in directories {
        checkpoints.push((directory, services.partitions.checkpoint_log_starts(directory).await));
    }
    let checkpoints = &checkpoints;
    let await_one = |(entry, tiered): (PendingDeletion, Result<(), DeleteRecordsError>)| async move {
        let PendingDeletion { position, deletion } = entry;
        let partition = deletion.partition();
        let covers = |file: &Checkpoint| {
            file.get(partition.topic(), partition.id().partition).unwrap_or(Offset::ZERO) >= deletion.before()
        };
        let mut is_stored =
            checkpoints.iter().any(|(directory, file)| *directory == partition.directory() && covers(file));
        if !is_stored {
            // The log may have moved to another directory meanwhile.
            is_stored = covers(&Box::pin(services.partitions.checkpoint_log_starts(partition.directory())).await);
            runtime::mark!(is_stored, "DeleteRecords stores the log start in the log's new directory");
        }
        let waited = if let Err(error) = tiered {
            Err(error)
        } else if is_stored {
            deletion.wait_for_replicas(deadline).await
        } else {
            deletion.low_watermark().and(Err(DeleteRecordsError::Offline))
        };
        match waited {
            Ok(low_watermark) => (position, low_watermark, ErrorCode::None),
            Err(error) => {
                services.metadata.await_publication().await;
                let code = locate::error_after_wait(services, deletion.partition().id(), error.error_code());
                let reached = match deletion.partition().lock_unless_stalled() {
                    Ok(replica) => replica.low_watermark().ok(),
                    Err(_) => None,
                };
                (position, reached.unwrap_or(Offset::UNKNOWN), code)
            }
        }
    };
    join_all(pending.into_iter().zip(tiered).map(await_one)).await
}
