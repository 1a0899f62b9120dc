//! Pure. The answer to each batch of a Produce request (`ProducerAppendInfo`, KIP-98, KIP-360).
//!
//! The first row that applies to a valid batch decides.
//!
//! | The batch | The leader |
//! |---|---|
//! | Has `acks=all`, and the ISR is below `min.insync.replicas` | `NOT_ENOUGH_REPLICAS` |
//! | Has the epoch and the sequence numbers of one of its producer's last five | Returns the original offset |
//! | Has a lower producer epoch | `INVALID_PRODUCER_EPOCH` |
//! | Has a higher one and does not start at 0, or the same one and does not follow the last batch | `OUT_OF_ORDER_SEQUENCE_NUMBER` |
//! | Is of an unknown producer and does not start at 0, in a log that has never had a record (KAFKA-15591) or in a transaction of version 2 (KAFKA-18202) | `OUT_OF_ORDER_SEQUENCE_NUMBER` |
//! | Is not transactional, and its producer has an open transaction | `INVALID_TXN_STATE` |
//! | Is larger than a segment | `RECORD_LIST_TOO_LARGE` |
//! | Is any other | Appends it |
//!
//! Two more answers are allowed. A batch that would open a transaction may fail its [verification](super::verifications).
//! And an unknown producer's batch may be out of order if it overtakes one that this leader has not appended.
//! [`super::retries`] says when it must be.

use super::{
    AppendModel, Outcome, ReplicaId, allow, expect_one_of, judge_error,
    slow_disks::SlowDisks,
    state::{ProducerPosition, ProducerView, sequence_plus},
    topic_rules::{NO_TIMESTAMP, TopicRules, Validation},
    verifications::{FINAL_ERRORS, Refusals},
    wall_clock,
};
use crate::{
    invariants::{
        Ledger, Verdict,
        models::replica_errors::{UNAVAILABLE, must_be_available},
    },
    ledger::{Batch, ServedLog, ServedRequest},
    time::SimTime,
};
use bytes::Bytes;
use protocol::{
    error_code::ErrorCode,
    ids::{LeaderEpoch, Offset, PartitionIndex, Sequence, TopicId, TopicPartition},
    messages::{ProduceRequest, produce_response::PartitionProduceResponse},
    record_batch::{BatchHeader, patch_log_append_time},
    topic_name::is_internal,
    transaction::ProducerIdAndEpoch,
};
use std::{cmp::Ordering, time::Duration};

const LOG_START_OFFSET_SINCE: i16 = 5;
const RECORD_ERRORS_SINCE: i16 = 8;
const ABORTABLE_SINCE: i16 = 11;
const TRANSACTION_V2_SINCE: i16 = 12;
const TOPIC_IDS_SINCE: i16 = 13;
const ACKS_ALL: i16 = -1;
/// The time after which a broker ends the wait for replicas, whatever the timeout of the request.
const REQUEST_MAX: Duration = Duration::from_secs(300);

/// One partition's batch in a Produce request.
#[derive(Default)]
pub(super) struct PendingBatch {
    version: i16,
    acks: i16,
    sent: Bytes,
    header: Option<BatchHeader>,
    /// Whether the rest of the request rules out an append.
    is_refused: bool,
    /// The partition, once the broker knows its topic.
    tp: Option<TopicPartition>,
    is_first_attempt: bool,
    /// One for each set of limits that the topic has had since the request arrived.
    validations: Vec<Validation>,

    /// Whether the leader may append the batch now.
    may_append: bool,
    /// Whether it may have asked the coordinator of the transaction.
    may_be_verified: bool,
    /// The leader epoch in which it has first seen a transactional batch, and whether it may since have known the producer.
    first_seen_in: Option<LeaderEpoch>,
    may_know_producer: bool,
    /// What it may have done in any poll so far.
    allowed: Vec<Outcome>,
    appended: Option<Batch>,
    append_times: Vec<i64>,
    /// Whether compaction may have changed the timestamp of the original.
    is_time_unknown: bool,
    log_start_offsets: Vec<i64>,
}

impl AppendModel {
    /// Works out what the leader may do in this poll with each batch that it has not appended yet.
    pub(super) fn expect_batches(&mut self, ledger: &Ledger, served: &ServedRequest, pending: &mut Vec<PendingBatch>) {
        let Some(request) = served.request::<ProduceRequest>() else { return };
        if pending.is_empty() {
            *pending = batches_of(request, served.version());
        }

        let image = ledger.metadata.image_of(served.node);
        let mut batches = pending.iter_mut();
        for topic in &request.topic_data {
            let found = match served.version() {
                TOPIC_IDS_SINCE.. => image.topic(TopicId(topic.topic_id)),
                _ => image.topic_by_name(topic.name.as_str()),
            };
            for (data, batch) in topic.partition_data.iter().zip(&mut batches) {
                let Some(found) = found.filter(|_| batch.appended.is_none()) else { continue };
                let tp = TopicPartition { topic_id: found.id, partition: PartitionIndex(data.index) };
                batch.tp = Some(tp);
                if is_internal(&found.name) {
                    batch.refuse(ErrorCode::InvalidTopicException);
                }
                self.expect_batch(ledger, (served.node, tp), batch);
            }
        }
    }

    fn expect_batch(&mut self, ledger: &Ledger, replica: ReplicaId, batch: &mut PendingBatch) {
        batch.may_append = false;
        let Some(rules) = self.rules.get(ledger, replica) else { return };
        if batch.validations.iter().all(|validation| validation.limits != rules.limits) {
            batch.validations.push(Validation::new(rules.limits, &batch.sent, batch.version));
        }
        for validation in &mut batch.validations {
            validation.check_timestamps(wall_clock(ledger, replica.0));
            for code in &validation.errors {
                allow(&mut batch.allowed, Outcome::Reject(*code));
            }
        }

        let Some(header) = batch.header else { return };
        let producer = ProducerIdAndEpoch::of_batch(&header);
        let mut overtakes = false;
        if header.has_producer_id() && header.base_sequence.0 >= 0 {
            let key = (replica, producer, header.base_sequence);
            batch.is_first_attempt |= self.retries.unappended.insert(key);
            overtakes = self.retries.may_overtake(key);
        }
        if batch.is_refused || batch.stored_forms().next().is_none() {
            return;
        }

        let Some(view) = self.histories.view(ledger, replica, producer.id) else { return };
        if view.replica.leading.is_none() {
            return;
        }
        if header.is_transactional() {
            batch.first_seen_in = batch.first_seen_in.or(view.replica.leading);
            batch.may_know_producer = batch.may_know_producer || view.positions().iter().any(Option::is_some);
        }
        allow(&mut batch.log_start_offsets, view.replica.client_start().0);
        for lacks_replicas in rules.lacks_replicas(view.replica) {
            if lacks_replicas && batch.acks == ACKS_ALL {
                batch.allow_error(ErrorCode::NotEnoughReplicas);
            } else if !header.has_producer_id() {
                batch.expect_append(&rules);
            } else if !batch.expect_duplicate(&header, &view, &rules) {
                batch.expect_new(&header, &view, &rules, overtakes);
            }
        }
    }

    /// Notes the transactional batches of unknown producers for which a response asks for a retry.
    pub(super) fn expect_retries(&mut self, ledger: &Ledger, served: &ServedRequest, pending: &[PendingBatch]) {
        let Some(response) = served.response::<ProduceRequest>() else { return };
        let results = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        for (batch, result) in pending.iter().zip(results) {
            let code = ErrorCode::from_wire(result.error_code);
            if matches!(code, ErrorCode::NotEnoughReplicas | ErrorCode::ConcurrentTransactions)
                && !batch.may_know_producer
                && let (Some(tp), Some(header), Some(leader_epoch)) = (batch.tp, batch.header, batch.first_seen_in)
            {
                let key = ((served.node, tp), ProducerIdAndEpoch::of_batch(&header), header.base_sequence);
                self.retries.expect(ledger, leader_epoch, key);
            }
        }
    }

    /// Checks that a Produce request has appended one of its own batches, and was allowed to.
    pub(super) fn batch_appended(
        &mut self,
        ledger: &Ledger,
        replica: ReplicaId,
        appended: &Batch,
        pending: &mut [PendingBatch],
    ) -> Result<(), String> {
        let is_waiting = |batch: &PendingBatch| batch.tp == Some(replica.1) && batch.appended.is_none();
        let Some(batch) = pending.iter_mut().find(|batch| is_waiting(batch) && batch.may_append) else {
            let allowed =
                Vec::from_iter(pending.iter().filter(|batch| is_waiting(batch)).flat_map(|batch| &batch.allowed));
            let view = self.histories.view(ledger, replica, appended.producer_id).expect("a leader has a replica");
            return Err(format!("but the model allows {allowed:?}: {}", view.recent_history()));
        };

        let rules = self.rules.get(ledger, replica).expect("the batch was judged by these rules");
        let now = wall_clock(ledger, replica.0);
        let mut append_time = None;
        for form in batch.stored_forms() {
            for &uses_append_time in &rules.uses_append_time {
                let mut stored = form.to_vec();
                if uses_append_time {
                    patch_log_append_time(&mut stored, now);
                }
                if BatchHeader::parse(&stored).is_ok_and(|header| header.crc == appended.crc) {
                    append_time = Some(if uses_append_time { now.0 } else { NO_TIMESTAMP });
                }
            }
        }
        let Some(append_time) = append_time else {
            return Err(format!("which is not the topic's form of {:?} at the time {}", batch.header, now.0));
        };
        batch.append_times = vec![append_time];
        batch.is_time_unknown = false;
        batch.appended = Some(*appended);
        if batch.is_first_attempt {
            self.retries.unappended.remove(&(replica, appended.producer(), appended.base_sequence));
        }

        // A request may name a partition twice.
        for other in pending.iter_mut().filter(|batch| is_waiting(batch)) {
            self.expect_batch(ledger, replica, other);
        }
        Ok(())
    }
}

fn batches_of(request: &ProduceRequest, version: i16) -> Vec<PendingBatch> {
    let mut batches = Vec::new();
    let mut transactional_producer = None;
    for data in request.topic_data.iter().flat_map(|topic| &topic.partition_data) {
        let sent = data.records.clone().unwrap_or_default();
        let header = BatchHeader::parse(&sent).ok();
        let mut batch = PendingBatch { version, acks: request.acks, sent, header, ..PendingBatch::default() };

        if !(ACKS_ALL..=1).contains(&request.acks) {
            batch.refuse(ErrorCode::InvalidRequiredAcks);
        } else if let Some(header) = header.filter(BatchHeader::is_transactional) {
            let producer = ProducerIdAndEpoch::of_batch(&header);
            if request.transactional_id.is_none() {
                batch.refuse(ErrorCode::TransactionalIdAuthorizationFailed);
            } else if producer.id.0 < 0 || producer.epoch.0 < 0 {
                batch.refuse(ErrorCode::InvalidRecord);
            } else if *transactional_producer.get_or_insert(producer) != producer {
                // The other producer's batch counts only if it reaches its replica.
                batch.allow_error(ErrorCode::InvalidProducerIdMapping);
            }
        }
        batches.push(batch);
    }
    batches
}

impl PendingBatch {
    fn stored_forms(&self) -> impl Iterator<Item = &Bytes> {
        self.validations.iter().filter_map(Validation::accepted)
    }

    fn allow_error(&mut self, code: ErrorCode) {
        allow(&mut self.allowed, Outcome::Reject(code));
    }

    fn refuse(&mut self, code: ErrorCode) {
        self.is_refused = true;
        self.allow_error(code);
    }

    /// Allows the offset of each batch that this one may repeat, and returns whether it must count as a duplicate.
    fn expect_duplicate(&mut self, header: &BatchHeader, view: &ProducerView<'_>, rules: &TopicRules) -> bool {
        let last_sequence = sequence_plus(header.base_sequence, header.last_offset_delta.into());
        let mut is_duplicate = false;
        for retained in view.retained() {
            let original = &retained.written.batch;
            let is_same = original.producer_epoch == header.producer_epoch
                && original.base_sequence == header.base_sequence
                && retained.written.last_sequence() == last_sequence;
            if !is_same {
                continue;
            }

            is_duplicate |= retained.is_certain;
            allow(&mut self.allowed, Outcome::Duplicate(original.base_offset));
            for &uses_append_time in &rules.uses_append_time {
                allow(&mut self.append_times, if uses_append_time { retained.written.timestamp } else { NO_TIMESTAMP });
                self.is_time_unknown |= uses_append_time && retained.written.is_rewritten;
            }
        }
        is_duplicate
    }

    fn expect_new(&mut self, header: &BatchHeader, view: &ProducerView<'_>, rules: &TopicRules, overtakes: bool) {
        let is_version_2 = header.is_transactional() && self.version >= TRANSACTION_V2_SINCE;
        let may_start_anywhere = view.end.0 > 0 && !is_version_2;
        let transaction_starts = view.transaction_starts();

        for position in view.positions() {
            let epoch = position.as_ref().map(|position| position.latest.batch.producer_epoch);
            let opens_transaction = epoch < Some(header.producer_epoch)
                || epoch == Some(header.producer_epoch) && transaction_starts.contains(&None);
            if header.is_transactional() && opens_transaction {
                self.allow_failed_verification();
            }
            if position.is_none() && overtakes {
                self.allow_error(ErrorCode::OutOfOrderSequenceNumber);
            }
            if let Err(code) = check_order(header, position, may_start_anywhere) {
                self.allow_error(code);
                continue;
            }

            for start in &transaction_starts {
                if start.is_some() && !header.is_transactional() {
                    self.allow_error(ErrorCode::InvalidTxnState);
                } else {
                    self.expect_append(rules);
                }
            }
        }
    }

    /// Allows the coordinator's retriable errors, in the form that a client of this version understands
    /// (`ReplicaManager.handleProduceAppend`, `AddPartitionsToTxnManager`).
    fn allow_failed_verification(&mut self) {
        self.may_be_verified = true;
        self.allow_error(ErrorCode::NotEnoughReplicas);
        if self.version >= TRANSACTION_V2_SINCE {
            self.allow_error(ErrorCode::ConcurrentTransactions);
        }
    }

    /// Returns whether the batch's verification has ended with this error, which is final.
    fn is_refusal(&self, ledger: &Ledger, served: &ServedRequest, refusals: &Refusals, code: ErrorCode) -> bool {
        let Some((tp, header)) = self.tp.zip(self.header).filter(|_| self.may_be_verified) else { return false };
        let is_known = code != ErrorCode::TransactionAbortable || self.version >= ABORTABLE_SINCE;
        FINAL_ERRORS.contains(&code)
            && is_known
            && self.appended.is_none()
            && refusals.explains(ledger, served, (tp, header.producer_id), code, self.version >= TRANSACTION_V2_SINCE)
    }

    fn expect_append(&mut self, rules: &TopicRules) {
        for stored in self.validations.iter().filter_map(Validation::accepted) {
            for segment_bytes in &rules.segment_bytes {
                if stored.len() as u64 > *segment_bytes {
                    allow(&mut self.allowed, Outcome::Reject(ErrorCode::RecordListTooLarge));
                } else {
                    allow(&mut self.allowed, Outcome::Append);
                    self.may_append = true;
                }
            }
        }
    }

    /// Returns whether one of [`UNAVAILABLE`] is wrong. `buggify!` injects one at the start of a transaction.
    fn must_be_served(&self, ledger: &Ledger, served: &ServedRequest, code: ErrorCode) -> bool {
        let Some(log) = self.tp.and_then(|tp| ServedLog::find(ledger, served.node, tp)) else { return false };
        let is_transactional = self.header.as_ref().is_some_and(BatchHeader::is_transactional);
        let may_be_injected =
            is_transactional && served.received_at <= ledger.undisturbed(SimTime::START).without_stress().since;
        log.is_leader() && must_be_available(ledger, log, served.received_at, code) && !may_be_injected
    }

    fn judge_named_records(&self, code: ErrorCode, result: &PartitionProduceResponse) -> Result<(), String> {
        let named: Vec<i32> = result.record_errors.iter().map(|error| error.batch_index).collect();
        let may_name_records = matches!(code, ErrorCode::InvalidRecord | ErrorCode::InvalidTimestamp);
        let is_right = if may_name_records && self.version >= RECORD_ERRORS_SINCE && !self.validations.is_empty() {
            self.validations.iter().any(|validation| validation.allows_named_records(&self.sent, &named))
        } else {
            named.is_empty()
        };
        if is_right { Ok(()) } else { Err(format!("returns {code}, and names the wrong records {named:?}")) }
    }

    fn judge(
        &self,
        ledger: &Ledger,
        served: &ServedRequest,
        refusals: &Refusals,
        result: &PartitionProduceResponse,
    ) -> Result<(), String> {
        let code = ErrorCode::from_wire(result.error_code);
        if UNAVAILABLE.contains(&code) && self.must_be_served(ledger, served, code) {
            return Err(format!("returns {code}, but is the undisturbed leader"));
        }
        if code != ErrorCode::None {
            if !self.is_refusal(ledger, served, refusals, code) {
                judge_error(code, self.appended.is_some(), &self.allowed)?;
            }
            return self.judge_named_records(code, result);
        }

        let base_offset = Offset(result.base_offset);
        match self.appended {
            Some(appended) => expect_one_of("base offset", base_offset.0, &[appended.base_offset.0])?,
            None => expect_one_of("outcome", Outcome::Duplicate(base_offset), &self.allowed)?,
        }
        if !self.is_time_unknown {
            expect_one_of("append time", result.log_append_time_ms, &self.append_times)?;
        }
        if self.version >= LOG_START_OFFSET_SINCE {
            expect_one_of("log start offset", result.log_start_offset, &self.log_start_offsets)?;
        }
        Ok(())
    }
}

/// Checks the producer epoch and the sequence number of a batch that is no duplicate.
fn check_order(
    header: &BatchHeader,
    position: Option<ProducerPosition<'_>>,
    may_start_anywhere: bool,
) -> Result<(), ErrorCode> {
    let expected = match position {
        None if may_start_anywhere => return Ok(()),
        None => Sequence(0),
        Some(position) => match header.producer_epoch.cmp(&position.latest.batch.producer_epoch) {
            Ordering::Less => return Err(ErrorCode::InvalidProducerEpoch),
            Ordering::Equal => sequence_plus(position.last_sequence, 1),
            Ordering::Greater => Sequence(0),
        },
    };
    if header.base_sequence == expected { Ok(()) } else { Err(ErrorCode::OutOfOrderSequenceNumber) }
}

pub(super) fn judge_response(
    ledger: &Ledger,
    served: &ServedRequest,
    pending: &[PendingBatch],
    refusals: &Refusals,
) -> Verdict {
    let Some(response) = served.response::<ProduceRequest>() else { return Ok(()) };
    let results = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    expect_one_of("number of results", results.clone().count(), &[pending.len()])
        .map_err(|what| failure!(Node(served.node), "{what}"))?;

    for (batch, result) in pending.iter().zip(results) {
        batch.judge(ledger, served, refusals, result).map_err(|what| {
            failure!(replica_or_node(served.node, batch.tp), "{what}, for {:?} in {:?}", batch.header, batch.tp)
        })?;
    }
    Ok(())
}

/// Checks that a request has given up on no batch only because its disk was slow.
pub(super) fn judge_waits(
    ledger: &Ledger,
    served: &ServedRequest,
    pending: &[PendingBatch],
    disks: &SlowDisks,
) -> Verdict {
    let Some(request) = served.request::<ProduceRequest>() else { return Ok(()) };
    let topics = served.response::<ProduceRequest>().into_iter().flat_map(|response| &response.responses);
    let mut results = topics.flat_map(|topic| &topic.partition_responses);
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0)).min(REQUEST_MAX);
    let waited = ledger.now - served.received_at;

    for batch in pending {
        let harm = match results.next().map(|result| ErrorCode::from_wire(result.error_code)) {
            None if request.acks == 0 && batch.appended.is_none() && batch.allowed == [Outcome::Append] => {
                "drops a batch with acks=0".to_owned()
            }
            Some(code @ ErrorCode::KafkaStorageError) => format!("returns {code}"),
            // The broker's clock may be fast.
            Some(code @ ErrorCode::RequestTimedOut) if waited + waited / 4 < timeout => format!("returns {code} early"),
            None | Some(_) => continue,
        };
        let Some(log) = batch.tp.and_then(|tp| ServedLog::find(ledger, served.node, tp)) else { continue };
        if disks.must_wait(ledger, log, served.received_at) {
            let tp = log.tp;
            return fail!(Replica(served.node, tp), "{tp}: the leader {harm}, although its disk is slow at worst");
        }
    }
    Ok(())
}
