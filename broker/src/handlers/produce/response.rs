//! Builds the response to a Produce request, and waits until its batches are acknowledged.
//!
//! Results do not arrive in the order of the request: a deferred batch is appended after the others, and an appended
//! batch can still fail while it waits. So each batch first gets its [`ResponsePosition`], which is filled in later.

use super::Rejection;
use crate::handlers::Services;
use crate::partition::{
    acknowledgement::AckError,
    replica::{appending::LogAppendResult, delayed_produce::DelayedProduce, flushing::PendingFlush},
};
use futures_util::future::join_all;
use protocol::{
    ids::{Offset, PartitionIndex, TopicId},
    messages::{
        ProduceResponse, StrBytes, TopicName,
        produce_response::{BatchIndexAndErrorMessage, PartitionProduceResponse, TopicProduceResponse},
    },
    record_batch::{BatchError, NAMED_RECORDS_MAX, RecordDefect},
};
use runtime::{
    buggify, mutant, rand,
    time::{self, Instant},
};
use std::time::Duration;

/// The first version with an error message and per-record errors.
const RECORD_ERRORS_SINCE: i16 = 8;
/// The wire value for an unknown timestamp.
const NO_TIMESTAMP: i64 = -1;

/// The place of one batch's result in the response. A request may name a partition twice, so the partition does not
/// identify it.
#[derive(Clone, Copy, Debug)]
pub(super) struct ResponsePosition {
    /// The index in the response's list of topics.
    topic: usize,
    /// The index in that topic's list of partitions.
    partition: usize,
}

/// A batch that is appended but not yet acknowledged.
struct PendingAck {
    position: ResponsePosition,
    condition: AckCondition,
}

/// The condition for acknowledging a batch.
enum AckCondition {
    /// The high watermark passes the batch (acks=all).
    Committed(DelayedProduce),
    /// The leader has flushed the batch to disk (acks=1, if the topic is configured to flush).
    Flushed(PendingFlush),
}

/// The results of a request's batches so far, and the acknowledgements that the response must wait for.
pub(super) struct ResponseBuilder {
    response: ProduceResponse,
    pending: Vec<PendingAck>,
    api_version: i16,
    /// The number of invalid records that the response names.
    named_records: usize,
}

impl ResponseBuilder {
    pub fn new(api_version: i16) -> Self {
        Self { response: ProduceResponse::default(), pending: Vec::new(), api_version, named_records: 0 }
    }

    /// Starts the next topic, with room for the results of `batch_count` batches.
    pub fn add_topic(&mut self, name: StrBytes, topic_id: TopicId, batch_count: usize) {
        let topic = TopicProduceResponse::default()
            .with_name(TopicName(name))
            .with_topic_id(topic_id.0)
            .with_partition_responses(Vec::with_capacity(batch_count));
        self.response.responses.push(topic);
    }

    /// Adds a result with unknown offsets and timestamp to the last topic, and returns its position.
    pub fn add_partition(&mut self, partition: PartitionIndex) -> ResponsePosition {
        let result = PartitionProduceResponse::default()
            .with_index(partition.0)
            .with_base_offset(Offset::UNKNOWN.0)
            .with_log_append_time_ms(NO_TIMESTAMP)
            .with_log_start_offset(Offset::UNKNOWN.0);
        let topic = self.response.responses.len() - 1;
        let results = &mut self.response.responses[topic].partition_responses;
        results.push(result);
        ResponsePosition { topic, partition: results.len() - 1 }
    }

    pub fn result_at(&mut self, position: ResponsePosition) -> &mut PartitionProduceResponse {
        &mut self.response.responses[position.topic].partition_responses[position.partition]
    }

    /// Fills in the offsets of an appended batch. If it is not acknowledged yet, [`Self::await_acks`] waits for it.
    #[mutant("ack-with-wrong-offset", appended.base_offset => appended.log_start_offset)]
    pub fn set_appended(&mut self, position: ResponsePosition, appended: LogAppendResult) {
        let result = self.result_at(position);
        result.base_offset = appended.base_offset.0;
        result.log_append_time_ms = appended.log_append_time.map_or(NO_TIMESTAMP, |time| time.0);
        result.log_start_offset = appended.log_start_offset.0;

        let condition = appended.delayed.map(AckCondition::Committed).or(appended.flush.map(AckCondition::Flushed));
        if let Some(condition) = condition {
            self.pending.push(PendingAck { position, condition });
        }
    }

    /// Fills in the error of a rejected batch, with the details that the request's version has room for.
    #[mutant("names-first-invalid-record", invalid.named() => invalid.named().get(..1).unwrap_or_default())]
    pub fn set_rejected(&mut self, position: ResponsePosition, rejection: Rejection) {
        let (code, message) = match &rejection {
            Rejection::Code(code) => (*code, None),
            Rejection::Batch(error) => (error.error_code(), Some(error.to_string())),
            Rejection::Append(error) => (error.error_code(), Some(error.to_string())),
            Rejection::Unverified(code, error) => (*code, Some(error.to_string())),
        };
        self.result_at(position).error_code = code.code();
        if self.api_version < RECORD_ERRORS_SINCE {
            return;
        }

        self.result_at(position).error_message = message.map(StrBytes::from_string);
        if let Rejection::Batch(BatchError::InvalidRecords(invalid)) = &rejection {
            self.name_invalid_records(position, invalid.named());
        }
    }

    /// Names all invalid records of a batch, or none if the response would then name too many: a client takes the
    /// records that a partial list omits for valid.
    fn name_invalid_records(&mut self, position: ResponsePosition, records: &[(i32, RecordDefect)]) {
        if self.named_records + records.len() > NAMED_RECORDS_MAX {
            return;
        }
        self.named_records += records.len();
        let errors = records.iter().map(|&(index, defect)| record_error(index, defect));
        self.result_at(position).record_errors = errors.collect();
    }

    pub fn has_pending_acks(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Waits for every batch that is not acknowledged yet, and fills in the error of each one that fails.
    pub async fn await_acks(&mut self, services: &Services, deadline: Instant) {
        let pending = std::mem::take(&mut self.pending);
        if buggify!("late-produce-completion") {
            time::sleep(Duration::from_millis(rand::range(1..300))).await;
        }
        let await_failure = |ack: PendingAck| async move {
            let PendingAck { position, condition } = ack;
            condition.wait_until(deadline).await.err().map(|error| (position, error))
        };
        let outcomes = join_all(pending.into_iter().map(await_failure)).await;
        if outcomes.iter().any(Option::is_some) {
            Box::pin(services.metadata.await_publication()).await;
        }
        for (position, error) in outcomes.into_iter().flatten() {
            self.result_at(position).error_code = error.error_code().code();
        }
    }

    pub fn build(self) -> ProduceResponse {
        self.response
    }
}

impl AckCondition {
    async fn wait_until(self, deadline: Instant) -> Result<(), AckError> {
        match self {
            Self::Committed(delayed) => delayed.wait_until(deadline).await,
            Self::Flushed(flush) => time::timeout_at(deadline, flush.finish()).await.unwrap_or(Err(AckError::TimedOut)),
        }
    }
}

fn record_error(index: i32, defect: RecordDefect) -> BatchIndexAndErrorMessage {
    let message = StrBytes::from_static_str(defect.message());
    BatchIndexAndErrorMessage::default().with_batch_index(index).with_batch_index_error_message(Some(message))
}
