//! Mirror appends: the Produce requests of `gregor mirror`, whose batches have their offsets already.
//!
//! [`protocol::record_batch::mirroring`] describes the request. It bypasses the topic's limits, and so needs `ALTER` on the
//! topic as well as `WRITE`.

use super::{
    PendingAck, Rejection, TopicBatches, append_result, await_acks, error_result, extract_batches, finish, isolate,
    partition_result,
};
use crate::handlers::{
    Services,
    context::{HandlerResult, RequestContext},
    locate,
};
use crate::partition::{Partition, acknowledgement::Acks, replica::appending::LogAppendResult};
use bytes::{Bytes, BytesMut};
use metadata::image::Image;
use protocol::{
    error_code::ErrorCode,
    ids::PartitionIndex,
    messages::{
        ProduceRequest, ProduceResponse, TopicName,
        produce_response::{PartitionProduceResponse, TopicProduceResponse},
    },
    record_batch::mirroring::validate_mirrored,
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
        let version = self.context.api_version;
        let mut pending: Vec<PendingAck> = Vec::new();
        let mut response = ProduceResponse::default();
        for mut topic in topics {
            let mut results = Vec::new();
            for (index, records) in std::mem::take(&mut topic.batches) {
                let position = (response.responses.len(), results.len());
                let result = match self.find_replica(&topic, index) {
                    Err(code) => Err(Rejection::Code(code)),
                    Ok(replica) if records.is_empty() => describe_end(&replica, index),
                    Ok(replica) => self.append(replica, records).await.map(|appended| {
                        let end = appended.last_offset.plus(1);
                        append_result(index, position, Ok(appended), version, &mut pending).with_base_offset(end.0)
                    }),
                };
                results.push(result.unwrap_or_else(|rejection| error_result(index, rejection, version)));
            }
            let result = TopicProduceResponse::default().with_name(TopicName(topic.name));
            response.responses.push(result.with_topic_id(topic.topic_id.0).with_partition_responses(results));
        }

        HandlerResult::Delayed(Box::pin(async move {
            let failures = await_acks(pending, self.deadline).await;
            if !failures.is_empty() {
                Box::pin(self.services.metadata.await_publication()).await;
            }
            for ((topic, partition), error) in failures {
                response.responses[topic].partition_responses[partition].error_code = error.code();
            }
            finish(&self.services, &self.context, response, self.acks)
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

    async fn append(&self, replica: Arc<Partition>, records: Bytes) -> Result<LogAppendResult, Rejection> {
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
        let append =
            async move { partition.append_when_ready(|leader| leader.append_mirrored(&mut bytes, &headers)).await };
        match isolate(isolated_from, append).await {
            // A copier's batches name their offsets, so none can overtake a retry.
            Ok(appended) => appended.map_err(Rejection::Append),
            Err(failure) => Err(failure.reject(&replica, Some(&first))),
        }
    }
}

fn describe_end(replica: &Partition, index: PartitionIndex) -> Result<PartitionProduceResponse, Rejection> {
    let leader = replica.lock_unless_stalled().map_err(|stalled| Rejection::Append(stalled.into()))?;
    let offsets = leader.mirrored_offsets().map_err(|rejection| Rejection::Append(rejection.into()))?;
    Ok(partition_result(index).with_log_start_offset(offsets.start.0).with_base_offset(offsets.end.0))
}
