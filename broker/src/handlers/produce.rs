//! Produce (0): appends batches to the partitions that this broker leads.
//!
//! A partition's batch is fully validated before it is appended, and partitions succeed or fail independently. With
//! acks=all the response waits for the high watermark, while later requests on the connection proceed. They do not
//! start while a transaction is being verified, so batches keep their order.
//!
//! A batch for a slow disk waits until it is appended or its log directory fails, whatever the request's timeout, because
//! a producer with acks=0 cannot retry. The connection's batches for other replicas are appended meanwhile.
//!
//! `append_batches` has the steps in their order: `validation`, `appends`, and then the wait in `response`.

mod appends;
mod failure;
mod mirror;
mod response;
mod validation;

pub(super) use validation::ValidationSlots;

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction},
    locate::{self, CurrentLeaders, TopicRef},
    new_partitions::{self, LeaderRequest},
    view::text,
};
use crate::partition::{acknowledgement::Acks, replica::appending::AppendError};
use crate::transaction_coordinator::verification::VerificationError;
use appends::{AppendOutcome, BatchAppender, QueuedBatch, UnfinishedBatches, ValidBatch};
use bytes::{Bytes, BytesMut};
use futures_util::{FutureExt, future::join_all};
use metadata::{
    config::share::accepts_dead_letters,
    image::{Image, TopicImage},
};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, PartitionIndex, TopicId, TopicPartition},
    messages::{
        ProduceRequest, ProduceResponse, StrBytes,
        produce_request::TopicProduceData,
        produce_response::{LeaderIdAndEpoch, NodeEndpoint},
    },
    record_batch::{BatchError, BatchHeader, mirroring::is_mirror_append},
    topic_name::is_internal,
};
use response::ResponseBuilder;
use runtime::sometimes;
use socket_server::{
    authorizer::{AclOperation, Resource},
    context::QueuedWrite,
};
use std::sync::Arc;
use validation::BatchValidator;

/// The first version that identifies topics by id (KIP-516).
const TOPIC_IDS_SINCE: i16 = 13;
/// The first version that returns the current leader (KIP-951).
const CURRENT_LEADER_SINCE: i16 = 10;

/// The batches for one topic of a request. Only the records reference the request buffer, so that a single-batch
/// request can have its offsets assigned in place.
struct TopicBatches {
    /// The topic name for the response.
    name: StrBytes,
    topic_id: TopicId,
    /// The error that rejects all partitions of the topic.
    topic_error: Option<ErrorCode>,
    batches: Vec<(PartitionIndex, Bytes)>,
}

/// The reason why a batch is rejected. A step that can wait must fail with a [`failure::BatchFailure`] instead.
enum Rejection {
    Code(ErrorCode),
    Batch(BatchError),
    Append(AppendError),
    /// A failed verification, and its code in the request's version.
    Unverified(ErrorCode, VerificationError),
}

/// Appends the batches and responds immediately, unless the request must wait for replication (acks=all), a flush, an
/// expensive validation, a transaction coordinator, the leader of a new partition, or a slow disk.
///
/// With acks=0 there is no response; an error closes the connection, so that the client notices it (`KafkaApis`).
pub(super) fn handle(services: &Arc<Services>, context: &RequestContext, request: ProduceRequest) -> HandlerResult {
    context.charge_produce(|| {
        let image = services.metadata.image();
        let mut topics = request.topic_data.iter().map(|topic| topic_ref(topic, context.api_version));
        topics.all(|topic| topic.find_authorized(context, AclOperation::Write, &image).is_err())
    });
    new_partitions::when_ready(services, context, request, start_appending)
}

impl LeaderRequest for ProduceRequest {
    const WAITS_FOR_METADATA: bool = true;
    const WAITS_FOR_DISK: bool = true;
    const OPERATION: AclOperation = AclOperation::Write;

    fn partitions(&self, version: i16) -> impl Iterator<Item = (TopicRef<'_>, PartitionIndex)> {
        self.topic_data.iter().flat_map(move |topic| {
            let topic_ref = topic_ref(topic, version);
            topic.partition_data.iter().map(move |data| (topic_ref, PartitionIndex(data.index)))
        })
    }

    fn timeout_ms(&self) -> i32 {
        // `timeout_ms` limits only the waits for replicas and for validation, and some clients send zero.
        i32::MAX
    }
}

fn topic_ref(topic: &TopicProduceData, version: i16) -> TopicRef<'_> {
    if version >= TOPIC_IDS_SINCE { TopicRef::Id(TopicId(topic.topic_id)) } else { TopicRef::Name(topic.name.as_str()) }
}

/// Takes the request apart, and runs [`append_batches`] on the connection's task until it first has to wait.
fn start_appending(services: &Arc<Services>, context: &RequestContext, request: ProduceRequest) -> HandlerResult {
    if is_mirror_append(&request) {
        return mirror::handle(services, context, request);
    }
    let image = services.metadata.image();
    let acks = request.acks;
    let timeout_ms = request.timeout_ms;
    let transactional_id = request.transactional_id.as_ref().map(|id| id.as_str().to_owned());
    let has_several_directories = services.partitions.has_several_directories();
    let appender = BatchAppender::new(transactional_id, context.api_version, has_several_directories);
    let topics = extract_batches(context, &image, request);
    let mut appending =
        Box::pin(append_batches(services.clone(), context.clone(), image, acks, timeout_ms, topics, appender));
    // Nearly every request is appended without a wait, and needs no task.
    appending.as_mut().now_or_never().unwrap_or_else(|| HandlerResult::Running(appending))
}

/// Authorizes each topic, extracts its batches, and drops every reference to the request buffer except the records.
fn extract_batches(context: &RequestContext, image: &Image, request: ProduceRequest) -> Vec<TopicBatches> {
    let authorized = authorize_transactional_id(context, &request);
    let topics = request.topic_data.into_iter().map(|topic| {
        let requested = topic_ref(&topic, context.api_version);
        let found = authorized.and_then(|()| find_writable(context, image, requested));
        let (name, topic_id) = match found {
            Ok(found) => (text(&found.name), found.id),
            Err(_) => (text(topic.name.as_str()), TopicId(topic.topic_id)),
        };
        let topic_error = match found {
            // Kafka makes an exception for the client id `__admin_client`, which any client can claim.
            Ok(found) if is_internal(&found.name) => Some(ErrorCode::InvalidTopicException),
            Ok(_) => None,
            Err(error) => Some(error),
        };

        let partitions = topic.partition_data.into_iter();
        let batches = partitions.map(|data| (PartitionIndex(data.index), data.records.unwrap_or_default())).collect();
        TopicBatches { name, topic_id, topic_error, batches }
    });
    topics.collect()
}

/// As in Kafka, the id does not matter without a transactional batch. A partition's second batch is rejected later.
fn authorize_transactional_id(context: &RequestContext, request: &ProduceRequest) -> Result<(), ErrorCode> {
    let Some(id) = &request.transactional_id else { return Ok(()) };
    for partition in request.topic_data.iter().flat_map(|topic| &topic.partition_data) {
        let Some(records) = &partition.records else { continue };
        let may_be_transactional = match BatchHeader::parse(records) {
            Ok(header) => header.is_transactional(),
            Err(_) => true,
        };
        if may_be_transactional {
            return context.authorize(AclOperation::Write, Resource::TransactionalId(id.as_str()));
        }
    }
    Ok(())
}

/// Returns the requested topic if the sender has the permission to write to it.
fn find_writable<'a>(
    context: &RequestContext,
    image: &'a Image,
    requested: TopicRef<'_>,
) -> Result<&'a TopicImage, ErrorCode> {
    if !context.is_from_broker() {
        return requested.find_authorized(context, AclOperation::Write, image);
    }
    // A broker produces only dead letters, for which the topic's configuration is the permission.
    let topic = requested.find(image)?;
    if accepts_dead_letters(image, &topic.name) { Ok(topic) } else { Err(ErrorCode::TopicAuthorizationFailed) }
}

/// Validates and appends each batch in turn, then the deferred ones, and then the queued ones. Responds once all are acknowledged.
async fn append_batches(
    services: Arc<Services>,
    context: RequestContext,
    image: Arc<Image>,
    acks: i16,
    timeout_ms: i32,
    topics: Vec<TopicBatches>,
    mut appender: BatchAppender,
) -> HandlerResult {
    let mut validator = BatchValidator::new(&services.validation_slots, &context, timeout_ms);
    let mut response = ResponseBuilder::new(context.api_version);
    let mut unfinished = UnfinishedBatches::default();
    for topic in topics {
        response.add_topic(topic.name, topic.topic_id, topic.batches.len());
        for (partition, records) in topic.batches {
            let position = response.add_partition(partition);
            let tp = TopicPartition { topic_id: topic.topic_id, partition };
            let validated = match (Acks::from_wire(acks), topic.topic_error) {
                (None, _) => Err(Rejection::Code(ErrorCode::InvalidRequiredAcks)),
                (Some(_), Some(error)) => Err(Rejection::Code(error)),
                (Some(acks), None) => locate_and_validate(&services, &image, tp, records, acks, &mut validator).await,
            };
            let outcome = match validated {
                Ok(batch) => appender.check_and_append(batch).await,
                Err(rejection) => AppendOutcome::Rejected(rejection),
            };
            unfinished.record(position, outcome, &mut response);
        }
    }

    if !unfinished.deferred.is_empty() {
        // Boxed, so that other requests do not allocate room for this future.
        Box::pin(appender.verify_and_append(&mut unfinished, &services.verifier, &mut response)).await;
    }
    if unfinished.queued.is_empty() {
        return respond_when_acknowledged(services, context, response, acks, timeout_ms);
    }

    let work = Box::pin(async move {
        let finish = |QueuedBatch { append, position }| {
            appender.finish_queued(append, &services.verifier).map(move |result| (position, result))
        };
        for (position, result) in join_all(unfinished.queued.into_iter().map(finish)).await {
            match result {
                Ok(appended) => response.set_appended(position, appended),
                Err(rejection) => response.set_rejected(position, rejection),
            }
        }
        respond_when_acknowledged(services, context, response, acks, timeout_ms)
    });
    HandlerResult::Queued(QueuedWrite { work, has_response: acks != 0 })
}

/// Responds to a request whose batches are all appended or rejected, at once or after their acknowledgements.
fn respond_when_acknowledged(
    services: Arc<Services>,
    context: RequestContext,
    mut response: ResponseBuilder,
    acks: i16,
    timeout_ms: i32,
) -> HandlerResult {
    if !response.has_pending_acks() {
        return HandlerResult::Done(respond(&services, &context, response.build(), acks));
    }
    let deadline = context.deadline_within(timeout_ms);
    HandlerResult::Delayed(Box::pin(async move {
        response.await_acks(&services, deadline).await;
        respond(&services, &context, response.build(), acks)
    }))
}

/// Finds the replica of one batch, and validates the batch.
async fn locate_and_validate(
    services: &Services,
    image: &Arc<Image>,
    tp: TopicPartition,
    records: Bytes,
    acks: Acks,
    validator: &mut BatchValidator<'_>,
) -> Result<ValidBatch, Rejection> {
    let topic = image.topic(tp.topic_id).ok_or(Rejection::Code(ErrorCode::UnknownTopicOrPartition))?;
    let replica = locate::replica_even_if_stalled(services, topic, tp.partition).map_err(Rejection::Code)?;
    let config = services.topic_configs.get(image, &topic.name);
    let sent = BatchHeader::parse(&records).ok();
    let validated = validator.validate(records, config).await;
    let (records, header) = validated.map_err(|failure| failure.reject(&replica, sent.as_ref()))?;
    // Offsets and leader epoch are assigned in place if nothing else references the request buffer; otherwise in a
    // copy.
    let bytes = records.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]));
    Ok(ValidBatch { partition: replica, bytes, header, acks, place: None })
}

/// Adds the throttle time, and the current leader of each partition that has moved. With acks=0, sends nothing.
fn respond(services: &Services, context: &RequestContext, mut response: ProduceResponse, acks: i16) -> ResponseAction {
    response.throttle_time_ms = context.throttle_time_ms();
    sometimes!(response.throttle_time_ms > 0, "quota throttles a producer");
    let topics = response.responses.iter_mut();
    let failed = topics.flat_map(|topic| {
        let topic_id = TopicId(topic.topic_id);
        topic.partition_responses.iter_mut().map(move |result| (topic_id, result))
    });
    let mut failed = failed.filter(|(_, result)| result.error_code != ErrorCode::None.code()).peekable();
    if acks == 0 {
        return match failed.next() {
            Some((_, result)) => {
                let error = ErrorCode::from_wire(result.error_code);
                tracing::info!(peer = %context.connection.peer, %error, "produce with acks=0 rejected: closing the connection");
                ResponseAction::Close("a produce with acks=0 was rejected")
            }
            None => ResponseAction::NoOp,
        };
    }
    if context.api_version >= CURRENT_LEADER_SINCE && failed.peek().is_some() {
        let image = services.metadata.image();
        let mut leaders = CurrentLeaders::new(services.view(&image, context));
        for (topic_id, result) in failed {
            let tp = TopicPartition { topic_id, partition: PartitionIndex(result.index) };
            if let Some((leader, leader_epoch)) = leaders.hint_for(ErrorCode::from_wire(result.error_code), tp) {
                result.current_leader =
                    LeaderIdAndEpoch::default().with_leader_id(leader.into()).with_leader_epoch(leader_epoch.0);
            }
        }
        let endpoint = |(id, host, port, rack): (BrokerId, &str, u16, Option<&str>)| {
            NodeEndpoint::default()
                .with_node_id(id.into())
                .with_host(text(host))
                .with_port(i32::from(port))
                .with_rack(rack.map(text))
        };
        response.node_endpoints = leaders.endpoints().map(endpoint).collect();
    }
    context.respond(&response)
}
