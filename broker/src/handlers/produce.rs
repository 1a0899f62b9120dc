//! Produce (0): appends batches to the partitions that this broker leads.
//!
//! A partition's batch is fully validated before it is appended, and partitions succeed or fail independently. With
//! acks=all the response waits for the high watermark, while later requests on the connection proceed. They do not
//! start while a transaction is being verified, so batches keep their order.
//!
//! A batch for a stalled replica waits for at most two seconds, and is then rejected. If its own write hangs, its
//! outcome is unknown, and its retry is appended behind it.

mod appends;
mod failure;
mod mirror;
mod validation;

pub(super) use validation::ValidationSlots;

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction},
    locate::{self, CurrentLeaders, TopicRef},
    new_partitions::{self, LeaderRequest},
    view::text,
};
use crate::partition::{
    Partition, STALL_POLL_INTERVAL, STALL_WAIT_MAX,
    acknowledgement::{AckError, Acks},
    replica::{
        appending::{AppendError, LogAppendResult},
        delayed_produce::DelayedProduce,
        flushing::PendingFlush,
    },
};
use crate::transaction_coordinator::verification::VerificationError;
use appends::{RequestAppends, ValidBatch};
use bytes::{Bytes, BytesMut};
use failure::BatchFailure;
use futures_util::{FutureExt, future::join_all};
use metadata::{
    config::share::accepts_dead_letters,
    image::{Image, TopicImage},
};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, Offset, PartitionIndex, TopicId, TopicPartition},
    messages::{
        ProduceRequest, ProduceResponse, StrBytes, TopicName,
        produce_request::TopicProduceData,
        produce_response::{
            BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
        },
    },
    record_batch::{BatchError, BatchHeader, NAMED_RECORDS_MAX, RecordDefect, mirroring::is_mirror_append},
    topic_name::is_internal,
};
use runtime::{
    buggify, mutated, rand, sometimes, task,
    time::{self, Instant},
};
use socket_server::authorizer::{AclOperation, Resource};
use std::{sync::Arc, time::Duration};
use validation::BatchValidator;

/// The first version that identifies topics by id (KIP-516).
const TOPIC_IDS_SINCE: i16 = 13;
/// The first version with an error message and per-record errors.
const RECORD_ERRORS_SINCE: i16 = 8;
/// The first version that returns the current leader (KIP-951).
const CURRENT_LEADER_SINCE: i16 = 10;
/// The wire value for an unknown timestamp.
const NO_TIMESTAMP: i64 = -1;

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

/// A batch that is appended but not yet acknowledged.
struct PendingAck {
    /// The topic index and the partition index in the response.
    position: (usize, usize),
    condition: AckCondition,
}

/// The condition for acknowledging a batch.
enum AckCondition {
    /// The high watermark passes the batch (acks=all).
    Committed(DelayedProduce),
    /// The leader has flushed the batch to disk (acks=1, if the topic is configured to flush).
    Flushed(PendingFlush),
}

/// The reason why a batch is rejected. A step that can wait must fail with a [`BatchFailure`] instead.
enum Rejection {
    Code(ErrorCode),
    Batch(BatchError),
    Append(AppendError),
    /// A failed verification, and its code in the request's version.
    Unverified(ErrorCode, VerificationError),
}

/// Appends the batches and responds immediately, unless the request must wait for replication (acks=all), a flush, an
/// expensive validation, a transaction coordinator, the leader of a new partition, or the end of a replica's move.
///
/// With acks=0 there is no response; an error closes the connection, so that the client notices it (`KafkaApis`).
pub(super) fn handle(services: &Arc<Services>, context: &RequestContext, request: ProduceRequest) -> HandlerResult {
    context.charge_produce(|| {
        let image = services.metadata.image();
        let mut topics = request.topic_data.iter().map(|topic| topic_ref(topic, context.api_version));
        topics.all(|topic| topic.find_authorized(context, AclOperation::Write, &image).is_err())
    });
    new_partitions::when_ready(services, context, request, produce)
}

impl LeaderRequest for ProduceRequest {
    const WAITS_FOR_METADATA: bool = true;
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

fn produce(services: &Arc<Services>, context: &RequestContext, request: ProduceRequest) -> HandlerResult {
    if is_mirror_append(&request) {
        return mirror::handle(services, context, request);
    }
    let image = services.metadata.image();
    let waits = (request.acks, request.timeout_ms);
    let transactional_id = request.transactional_id.as_ref().map(|id| id.as_str().to_owned());
    let has_several_directories = services.partitions.has_several_directories();
    let appends = RequestAppends::new(transactional_id, context.api_version, has_several_directories);
    let topics = extract_batches(context, &image, request);
    let services = services.clone();
    let context = context.clone();
    let mut appending = Box::pin(async move { append(services, context, &image, waits, topics, appends).await });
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
        let may_be_transactional = match protocol::record_batch::BatchHeader::parse(records) {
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

async fn append(
    services: Arc<Services>,
    context: RequestContext,
    image: &Arc<Image>,
    (acks, timeout_ms): (i16, i32),
    topics: Vec<TopicBatches>,
    mut appends: RequestAppends,
) -> HandlerResult {
    let mut pending = Vec::new();
    let version = context.api_version;
    let mut validator = BatchValidator::new(&services.validation_slots, &context, timeout_ms);
    let mut response = ProduceResponse::default();
    let mut named_records = 0;
    for topic in topics {
        let mut partitions = Vec::with_capacity(topic.batches.len());
        for (partition, records) in topic.batches {
            let tp = TopicPartition { topic_id: topic.topic_id, partition };
            let position = (response.responses.len(), partitions.len());
            let outcome = match (Acks::from_wire(acks), topic.topic_error) {
                (None, _) => Some(Err(Rejection::Code(ErrorCode::InvalidRequiredAcks))),
                (Some(_), Some(error)) => Some(Err(Rejection::Code(error))),
                (Some(acks), None) => match validate(&services, image, tp, records, &mut validator).await {
                    Ok((replica, bytes, header)) => {
                        appends.append(ValidBatch { partition: replica, bytes, header, acks, position }).await
                    }
                    Err(rejection) => Some(Err(rejection)),
                },
            };
            let mut result = match outcome {
                Some(outcome) => append_result(partition, position, outcome, version, &mut pending),
                None => partition_result(partition),
            };
            // A client takes the records that a partial list omits for valid.
            if named_records + result.record_errors.len() > NAMED_RECORDS_MAX {
                result.record_errors = Vec::new();
            }
            named_records += result.record_errors.len();
            partitions.push(result);
        }
        let result = TopicProduceResponse::default()
            .with_name(TopicName(topic.name))
            .with_topic_id(topic.topic_id.0)
            .with_partition_responses(partitions);
        response.responses.push(result);
    }
    if appends.awaits_verification() {
        // Boxed, so that other requests do not allocate room for this future.
        for (position, outcome) in Box::pin(appends.verify(&services.verifier)).await {
            let result = &mut response.responses[position.0].partition_responses[position.1];
            *result = append_result(PartitionIndex(result.index), position, outcome, version, &mut pending);
        }
    }
    if pending.is_empty() {
        return HandlerResult::Done(finish(&services, &context, response, acks));
    }
    let deadline = context.deadline_within(timeout_ms);
    HandlerResult::Delayed(Box::pin(async move {
        let failures = await_acks(pending, deadline).await;
        if !failures.is_empty() {
            Box::pin(services.metadata.await_publication()).await;
        }
        for ((topic, partition), error) in failures {
            response.responses[topic].partition_responses[partition].error_code = error.code();
        }
        finish(&services, &context, response, acks)
    }))
}

/// Runs an append. Given its replica, isolates it, so that the connection can go on to other log
/// directories if the write hangs.
async fn isolate<T: Send + 'static>(
    replica: Option<&Partition>,
    append: impl Future<Output = T> + Send + 'static,
) -> Result<T, BatchFailure> {
    let Some(replica) = replica else { return Ok(append.await) };
    Box::pin(async move {
        let hangs = replica.unresponsive(STALL_WAIT_MAX + 2 * STALL_POLL_INTERVAL);
        if replica.rejects_appends() {
            Err(BatchFailure::Stalled)
        } else if let Some(appended) = task::isolate(append, hangs).await {
            Ok(appended)
        } else if replica.disk().has_timed_out() {
            Err(BatchFailure::DiskTimedOut)
        } else {
            Err(BatchFailure::AppendHangs)
        }
    })
    .await
}

/// Finds the replica of one batch, and validates the batch.
async fn validate(
    services: &Services,
    image: &Arc<Image>,
    tp: TopicPartition,
    records: Bytes,
    validator: &mut BatchValidator<'_>,
) -> Result<(Arc<Partition>, BytesMut, BatchHeader), Rejection> {
    let topic = image.topic(tp.topic_id).ok_or(Rejection::Code(ErrorCode::UnknownTopicOrPartition))?;
    let replica = locate::replica_even_if_stalled(services, topic, tp.partition).map_err(Rejection::Code)?;
    let config = services.topic_configs.get(image, &topic.name);
    let sent = BatchHeader::parse(&records).ok();
    let validated = validator.validate(records, config).await;
    let (records, header) = validated.map_err(|failure| failure.reject(&replica, sent.as_ref()))?;
    // Offsets and leader epoch are assigned in place if nothing else references the request buffer; otherwise in a
    // copy.
    Ok((replica, records.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..])), header))
}

/// Returns the response for one batch, and adds the batch to `pending` if it is not acknowledged yet.
fn append_result(
    partition: PartitionIndex,
    position: (usize, usize),
    outcome: Result<LogAppendResult, Rejection>,
    version: i16,
    pending: &mut Vec<PendingAck>,
) -> PartitionProduceResponse {
    let appended = match outcome {
        Ok(appended) => appended,
        Err(rejection) => return error_result(partition, rejection, version),
    };
    let condition = appended.delayed.map(AckCondition::Committed).or(appended.flush.map(AckCondition::Flushed));
    if let Some(condition) = condition {
        pending.push(PendingAck { position, condition });
    }
    partition_result(partition)
        .with_base_offset(mutated!("ack-with-wrong-offset", appended.base_offset, appended.log_start_offset).0)
        .with_log_append_time_ms(appended.log_append_time.map_or(NO_TIMESTAMP, |time| time.0))
        .with_log_start_offset(appended.log_start_offset.0)
}

/// Waits for every pending batch, and returns the response position and error code of each one that failed.
async fn await_acks(pending: Vec<PendingAck>, deadline: Instant) -> Vec<((usize, usize), ErrorCode)> {
    if buggify!("late-produce-completion") {
        time::sleep(Duration::from_millis(rand::range(1..300))).await;
    }
    let await_one = |pending: PendingAck| async move {
        let position = pending.position;
        pending.outcome(deadline).await.err().map(|error| (position, error))
    };
    join_all(pending.into_iter().map(await_one)).await.into_iter().flatten().collect()
}

impl PendingAck {
    async fn outcome(self, deadline: Instant) -> Result<(), ErrorCode> {
        let outcome = match self.condition {
            AckCondition::Committed(ticket) => ticket.wait_until(deadline).await,
            AckCondition::Flushed(flushing) => {
                time::timeout_at(deadline, flushing.finish()).await.unwrap_or(Err(AckError::TimedOut))
            }
        };
        outcome.map_err(AckError::error_code)
    }
}

/// Returns a partition response with unknown offsets and timestamp.
fn partition_result(partition: PartitionIndex) -> PartitionProduceResponse {
    PartitionProduceResponse::default()
        .with_index(partition.0)
        .with_base_offset(Offset::UNKNOWN.0)
        .with_log_append_time_ms(NO_TIMESTAMP)
        .with_log_start_offset(Offset::UNKNOWN.0)
}

fn error_result(partition: PartitionIndex, rejection: Rejection, version: i16) -> PartitionProduceResponse {
    let (code, message) = match &rejection {
        Rejection::Code(code) => (*code, None),
        Rejection::Batch(error) => (error.error_code(), Some(error.to_string())),
        Rejection::Append(error) => (error.error_code(), Some(error.to_string())),
        Rejection::Unverified(code, error) => (*code, Some(error.to_string())),
    };
    let mut result = partition_result(partition).with_error_code(code.code());
    if version < RECORD_ERRORS_SINCE {
        return result;
    }

    if let Rejection::Batch(BatchError::InvalidRecords(invalid)) = &rejection {
        let named =
            mutated!("names-first-invalid-record", invalid.named(), invalid.named().get(..1).unwrap_or_default());
        result.record_errors = named.iter().map(|&(index, defect)| record_error(index, defect)).collect();
    }
    result.with_error_message(message.map(StrBytes::from_string))
}

fn record_error(index: i32, defect: RecordDefect) -> BatchIndexAndErrorMessage {
    let message = StrBytes::from_static_str(defect.message());
    BatchIndexAndErrorMessage::default().with_batch_index(index).with_batch_index_error_message(Some(message))
}

fn finish(services: &Services, context: &RequestContext, mut response: ProduceResponse, acks: i16) -> ResponseAction {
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
