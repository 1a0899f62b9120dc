//! DescribeProducers (61): the active producers in a partition's producer state (KIP-664).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    locate::{self, TopicRef},
    view::text,
};
use crate::partition::storage_error;
use metadata::image::TopicImage;
use protocol::{
    error_code::ErrorCode,
    ids::{Offset, PartitionIndex, ProducerId, Sequence},
    messages::{
        DescribeProducersRequest, DescribeProducersResponse,
        describe_producers_response::{PartitionResponse, ProducerState, TopicResponse},
    },
};
use socket_server::authorizer::AclOperation;
use std::sync::Arc;
use storage::producer_state::ProducerEntry;

/// Responds immediately from the local replica, whether it is the leader or a follower
/// (`Partition.activeProducerState`).
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: DescribeProducersRequest,
) -> HandlerResult {
    let image = services.metadata.image();
    let mut seen = collections::SortedSet::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let found = TopicRef::Name(topic.name.as_str()).find_authorized(context, AclOperation::Read, &image);
        let mut partitions = Vec::new();
        for &index in &topic.partition_indexes {
            // Skip duplicates: each would list all producers of the partition again.
            if let Ok(found) = found
                && !seen.insert((found.id, index))
            {
                continue;
            }
            let producers = found.and_then(|found| find(services, found, index));
            partitions.push(partition_result(index, producers));
        }
        topics.push(TopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions));
    }

    let response =
        DescribeProducersResponse::default().with_throttle_time_ms(context.throttle_time_ms()).with_topics(topics);
    context.done(&response)
}

fn find(
    services: &Services,
    topic: &TopicImage,
    partition: i32,
) -> Result<Vec<(ProducerId, ProducerEntry)>, ErrorCode> {
    let replica = locate::replica(services, topic, PartitionIndex(partition))?;
    replica.lock().map_err(storage_error)?.producers().map_err(|error| error.error_code())
}

fn partition_result(partition: i32, found: Result<Vec<(ProducerId, ProducerEntry)>, ErrorCode>) -> PartitionResponse {
    let response = PartitionResponse::default().with_partition_index(partition);
    match found {
        Ok(producers) => response.with_active_producers(producers.iter().map(describe).collect()),
        Err(error) => response.with_error_code(error.code()).with_error_message(Some(text(error.message()))),
    }
}

fn describe((producer_id, entry): &(ProducerId, ProducerEntry)) -> ProducerState {
    ProducerState::default()
        .with_producer_id((*producer_id).into())
        .with_producer_epoch(i32::from(entry.producer_epoch.0))
        .with_last_sequence(entry.last_batch().map_or(Sequence::NONE, |batch| batch.last_sequence).0)
        .with_last_timestamp(entry.last_timestamp.0)
        .with_coordinator_epoch(entry.coordinator_epoch.0)
        .with_current_txn_start_offset(entry.transaction_first_offset.unwrap_or(Offset::UNKNOWN).0)
}
