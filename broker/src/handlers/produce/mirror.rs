//! Mirror appends: the Produce requests of `gregor mirror`, whose batches have their offsets already.
//!
//! [`protocol::record_batch::mirroring`] describes the request. It bypasses the topic's limits, and so needs `ALTER` on the
//! topic as well as `WRITE`.

use super::{
    Rejection, TopicBatches,
    appends::isolate,
    extract_batches, respond,
    response::{ResponseBuilder, ResponsePosition},
};
use crate::handlers::{
    Services,
    context::{HandlerResult, RequestContext},
    locate,
};
use crate::partition::{
    Partition, Replica,
    acknowledgement::Acks,
    replica::appending::{AppendError, LogAppendResult},
};
use bytes::{Bytes, BytesMut};
use metadata::image::Image;
use protocol::{
    error_code::ErrorCode,
    ids::PartitionIndex,
    messages::ProduceRequest,
    record_batch::{BatchHeader, mirroring::validate_mirrored},
};
use runtime::{
    task,
    time::{self, Instant},
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// One request while its batches are appended.
struct MirrorAppend {
    services: Arc<Services>,
    context: RequestContext,
    image: Arc<Image>,
    acks: i16,
    deadline: Instant,
}

pub(super) fn handle(services: &Arc<Services>, context: &RequestContext, request: ProduceRequest) -> HandlerResult {
    let append = MirrorAppend {
        services: services.clone(),
        context: context.clone(),
        image: services.metadata.image(),
        acks: request.acks,
        deadline: context.deadline_within(request.timeout_ms),
    };
    let topics = extract_batches(context, &append.image, request);
    HandlerResult::Running(Box::pin(append.run(topics)))
}

impl MirrorAppend {
    async fn run(self, topics: Vec<TopicBatches>) -> HandlerResult {
        let mut response = ResponseBuilder::new(self.context.api_version);
        for mut topic in topics {
            response.add_topic(topic.name.clone(), topic.topic_id, topic.batches.len());
            for (index, records) in std::mem::take(&mut topic.batches) {
                let position = response.add_partition(index);
                let outcome = match self.find_replica(&topic, index) {
                    Err(code) => Err(Rejection::Code(code)),
                    Ok(replica) if records.is_empty() => describe_end(&replica, &mut response, position),
                    Ok(replica) => self.validate_and_append(replica, records).await.map(|appended| {
                        let end = appended.last_offset.plus(1);
                        response.set_appended(position, appended);
                        response.result_at(position).base_offset = end.0;
                    }),
                };
                if let Err(rejection) = outcome {
                    response.set_rejected(position, rejection);
                }
            }
        }

        HandlerResult::Delayed(Box::pin(async move {
            response.await_acks(&self.services, self.deadline).await;
            respond(&self.services, &self.context, response.build(), self.acks)
        }))
    }

    fn find_replica(&self, topic: &TopicBatches, index: PartitionIndex) -> Result<Arc<Partition>, ErrorCode> {
        if let Some(code) = topic.topic_error {
            return Err(code);
        }
        self.context.authorize(AclOperation::Alter, Resource::Topic(topic.name.as_str()))?;
        if Acks::from_wire(self.acks) != Some(Acks::All) {
            return Err(ErrorCode::InvalidRequiredAcks);
        }
        let found = self.image.topic(topic.topic_id).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        locate::replica_even_if_stalled(&self.services, found, index)
    }

    async fn validate_and_append(&self, replica: Arc<Partition>, records: Bytes) -> Result<LogAppendResult, Rejection> {
        let slots = self.services.validation_slots.of_slowest_batches();
        let slot = time::timeout_at(self.deadline, slots.acquire_owned()).await;
        // The deadline also bounds the work of a request that never waits for a slot.
        let slot = slot.ok().filter(|_| time::now() < self.deadline);
        let slot = slot.ok_or(Rejection::Code(ErrorCode::RequestTimedOut))?;
        let validation = task::blocking(move || {
            let _slot = slot;
            validate_mirrored(&records).map(|headers| (BytesMut::from(records), headers))
        });
        let validated = validation.await.map_err(|_| Rejection::Code(ErrorCode::UnknownServerError))?;
        let (mut bytes, headers) = validated.map_err(Rejection::Batch)?;

        let first = headers[0];
        let isolated_from = self.services.partitions.has_several_directories().then_some(&*replica);
        let partition = replica.clone();
        let append = async move { append_all(&partition, &mut bytes, &headers).await };
        match isolate(isolated_from, append).await {
            // A copier's batches name their offsets, so none can overtake a retry.
            Ok(appended) => appended.map_err(Rejection::Append),
            Err(failure) => Err(failure.reject(&replica, Some(&first))),
        }
    }
}

/// Appends the batches. If the log delays some of them, the next attempt starts after those that it has taken.
async fn append_all(
    partition: &Partition,
    bytes: &mut [u8],
    headers: &[BatchHeader],
) -> Result<LogAppendResult, AppendError> {
    let mut taken = 0;
    let append = |leader: &mut Replica| {
        let taken_bytes: usize = headers[..taken].iter().map(BatchHeader::size).sum();
        let appended = leader.append_mirrored(&mut bytes[taken_bytes..], &headers[taken..]);
        if appended.as_ref().is_err_and(AppendError::is_delay) {
            taken = headers.partition_point(|header| header.base_offset < leader.state().log_end_offset());
        }
        appended
    };
    partition.append_when_ready(append).await
}

fn describe_end(
    replica: &Partition,
    response: &mut ResponseBuilder,
    position: ResponsePosition,
) -> Result<(), Rejection> {
    let leader = replica.lock_unless_stalled().map_err(|stalled| Rejection::Append(stalled.into()))?;
    let offsets = leader.mirrored_offsets().map_err(|rejection| Rejection::Append(rejection.into()))?;
    let result = response.result_at(position);
    result.log_start_offset = offsets.start.0;
    result.base_offset = offsets.end.0;
    Ok(())
}
