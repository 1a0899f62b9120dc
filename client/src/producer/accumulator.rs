//! Pure. The batches of a producer: filled, sent in order, sent again, given up.
//!
//! It decides what is sent now and to whom, and what each answer means for the batch and for those behind it. It neither
//! encodes nor sends: a request is given away with its batches, and comes back as an [`Attempt`] for each. Driven by `producer`.
//!
//! Source of the rules: Kafka's `RecordAccumulator`, `Sender` and `TransactionManager` of an idempotent producer.

use super::batch::{ProducerBatch, RecordParts};
use super::outcome::{AttemptFailure, AttemptResult, ProduceError, ProduceErrorKind, RetryAction};
use super::sequence::{PartitionSequences, ProducerIdAndEpoch, ProducerIdState, SequenceReset, SequenceStamp};
use crate::PartitionName;
use crate::cluster::Leader;
use crate::error::ClientError;
use protocol::compression::Compression;
use protocol::ids::{BrokerId, MonotonicMillis, Offset, TopicId, WallMillis};
use std::collections::{BTreeMap, BTreeSet};

/// What a producer was told to do.
#[derive(Clone, Debug)]
pub struct AccumulatorConfig {
    /// A batch this large is sent at once, and takes no more records (`batch.size`). Before compression.
    pub batch_bytes: usize,
    /// The most bytes of batches in one request (`max.request.size`); one batch may be larger.
    pub request_bytes: usize,
    /// How long a batch waits for more records (`linger.ms`).
    pub linger_ms: u64,
    /// How long a record may take from its call to its answer (`delivery.timeout.ms`).
    pub delivery_timeout_ms: u64,
    /// How often a batch may be sent again (`retries`).
    pub retries_max: u32,
    /// Requests to one broker, and batches of one partition, that may be under way (`max.in.flight.requests.per.connection`).
    pub in_flight_max: usize,
    /// Whether batches carry sequences (`enable.idempotence`).
    pub idempotent: bool,
    /// What batches are compressed with.
    pub compression: Compression,
}

/// Whether a partition's batches can be sent now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderRoute {
    /// To this leader, on a connection that is open, and to the topic with this id; zero where Produce has only names.
    Open(Leader, TopicId),
    /// Nobody is known to lead it, or the connection is not open yet. A change of the cluster will tell.
    Closed,
}

/// Batches for one broker, at most one for each partition.
#[derive(Debug)]
pub struct ReadyRequest<T> {
    /// Whom to send it to.
    pub broker: BrokerId,
    /// What to send.
    pub batches: Vec<ProducerBatch<T>>,
}

/// A batch whose way is over. The senders are in the order of their records.
#[derive(Debug)]
pub struct CompletedBatch<T> {
    /// Where it went.
    pub partition: PartitionName,
    /// The id of that topic when it was sent last.
    pub topic_id: TopicId,
    /// Who waits for its records.
    pub records: Vec<T>,
    /// What became of them: the offset of the first and the time of the append, or why not.
    pub result: Result<(Option<Offset>, Option<WallMillis>), ProduceError>,
}

/// What to do now.
#[derive(Debug)]
pub struct SendPlan<T> {
    /// Requests to send, in this order.
    pub requests: Vec<ReadyRequest<T>>,
    /// Batches that were given up.
    pub finished: Vec<CompletedBatch<T>>,
    /// Look again then, if nothing happens before.
    pub wake_at: Option<MonotonicMillis>,
    /// A broker has to be asked for a producer id before anything more can be sent.
    pub needs_producer_id: bool,
    /// Some batch waits for a leader or a connection.
    pub needs_route: bool,
}

/// Every batch that is not finished.
#[derive(Debug)]
pub struct RecordAccumulator<T> {
    config: AccumulatorConfig,
    queues: BTreeMap<PartitionName, Queue<T>>,
    /// The partitions that have a batch.
    active: BTreeSet<PartitionName>,
    id_state: ProducerIdState,
    requests_in_flight: BTreeMap<BrokerId, usize>,
    batch_next: u64,
    unfinished: BTreeSet<u64>,
    flushing: usize,
}

#[derive(Debug)]
struct Queue<T> {
    /// In the order of their records. What is under way leaves its place.
    slots: BTreeMap<u64, Slot<T>>,
    in_flight: usize,
    sequences: Option<PartitionSequences>,
    /// The topic id of the newest open route.
    topic_id: TopicId,
    /// The newest `topic_id` that was not zero.
    last_known_topic_id: TopicId,
}

#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "few batches are in flight, and a box would cost an allocation for each")]
enum Slot<T> {
    Waiting(ProducerBatch<T>),
    InFlight(Option<SequenceStamp>),
}

/// What stands in the way of a partition's next batch.
enum BlockedBy {
    /// Nothing does.
    None,
    /// An answer, a route, or another record: an event will come.
    Response,
    /// A route in particular.
    LeaderRoute,
    /// A producer id.
    ProducerId,
    /// Time.
    Until(MonotonicMillis),
}

impl<T> RecordAccumulator<T> {
    /// No batches yet.
    pub fn new(config: AccumulatorConfig) -> Self {
        assert!(config.in_flight_max > 0, "nothing could ever be sent");
        Self {
            config,
            queues: BTreeMap::new(),
            active: BTreeSet::new(),
            id_state: ProducerIdState::default(),
            requests_in_flight: BTreeMap::new(),
            batch_next: 0,
            unfinished: BTreeSet::new(),
            flushing: 0,
        }
    }

    /// Puts a record at the end of a partition's last batch, or begins another. True when there is now something to send:
    /// a batch began, or is full.
    pub fn append(
        &mut self,
        partition: &PartitionName,
        record: RecordParts<'_>,
        waiter: T,
        now: MonotonicMillis,
    ) -> bool {
        let queue = self.queues.entry(partition.clone()).or_insert_with(Queue::new);
        let bytes = record.bytes_max();
        if let Some(Slot::Waiting(last)) = queue.slots.values_mut().next_back() {
            if !last.sealed && last.bytes + bytes <= self.config.batch_bytes {
                last.push(record, waiter);
                return last.bytes >= self.config.batch_bytes;
            }
            last.sealed = true;
        }
        self.batch_next += 1;
        let mut batch = ProducerBatch::new(self.batch_next, partition.clone(), self.config.compression, now);
        batch.push(record, waiter);
        queue.slots.insert(batch.id, Slot::Waiting(batch));
        self.unfinished.insert(self.batch_next);
        self.active.insert(partition.clone());
        true
    }

    /// What to send and what to give up at `now`, where `route` says who can be reached.
    pub fn plan(&mut self, now: MonotonicMillis, mut route: impl FnMut(&PartitionName) -> LeaderRoute) -> SendPlan<T> {
        let mut plan = SendPlan {
            requests: Vec::new(),
            finished: Vec::new(),
            wake_at: None,
            needs_producer_id: false,
            needs_route: false,
        };
        for partition in self.active.clone() {
            self.expire(&partition, now, &mut plan.finished);
            self.reset(&partition, &mut plan.finished);
        }
        // One batch of each partition a round, so that a partition with many does not keep the others waiting.
        loop {
            let mut round: BTreeMap<BrokerId, ReadyRequest<T>> = BTreeMap::new();
            plan.wake_at = None;
            for partition in self.active.clone() {
                self.plan_partition(&partition, now, &mut route, &mut round, &mut plan);
            }
            if round.is_empty() {
                return plan;
            }
            for request in round.into_values() {
                *self.requests_in_flight.entry(request.broker).or_default() += 1;
                plan.requests.push(request);
            }
        }
    }

    fn plan_partition(
        &mut self,
        partition: &PartitionName,
        now: MonotonicMillis,
        route: &mut impl FnMut(&PartitionName) -> LeaderRoute,
        round: &mut BTreeMap<BrokerId, ReadyRequest<T>>,
        plan: &mut SendPlan<T>,
    ) {
        let Some(queue) = self.queues.get_mut(partition).filter(|queue| queue.first_waiting().is_some()) else {
            return;
        };
        let route = route(partition);
        if let LeaderRoute::Open(_, topic_id) = route
            && queue.set_topic_id(topic_id)
        {
            self.reset(partition, &mut plan.finished);
        }
        let Some(queue) = self.queues.get_mut(partition) else { return };
        let Some(batch) = queue.first_waiting() else { return };
        plan.wake_at = earliest(plan.wake_at, batch.expires_at(self.config.delivery_timeout_ms));
        let (leader, blocked_by) = match route {
            LeaderRoute::Open(leader, _) => {
                let flushing = self.flushing > 0;
                (Some(leader), queue.blocked_by(&self.config, &self.id_state, flushing, leader, now))
            }
            LeaderRoute::Closed => (None, BlockedBy::LeaderRoute),
        };
        match blocked_by {
            BlockedBy::None => {}
            BlockedBy::Response => return,
            BlockedBy::LeaderRoute => return plan.needs_route = true,
            BlockedBy::ProducerId => return plan.needs_producer_id = true,
            BlockedBy::Until(at) => return plan.wake_at = earliest(plan.wake_at, at),
        }
        let leader = leader.expect("without a leader there is an obstacle");
        if self.requests_in_flight.get(&leader.broker).copied().unwrap_or(0) >= self.config.in_flight_max {
            return;
        }
        let request =
            round.entry(leader.broker).or_insert_with(|| ReadyRequest { broker: leader.broker, batches: Vec::new() });
        let bytes: usize = request.batches.iter().map(|batch| batch.bytes).sum();
        if request.batches.is_empty() || bytes + batch_bytes(queue) <= self.config.request_bytes {
            request.batches.push(queue.take(&self.config, &self.id_state, leader));
        }
    }

    /// Takes a request's batches back, with how each one's attempt ended; `backoff_ms` is the wait before another.
    ///
    /// The broker's place in flight is free again. Returns what is finished by it.
    pub fn handle_response(
        &mut self,
        broker: BrokerId,
        attempts: Vec<(ProducerBatch<T>, AttemptResult)>,
        now: MonotonicMillis,
        backoff_ms: impl Fn(u32) -> u64,
    ) -> Vec<CompletedBatch<T>> {
        let in_flight = self.requests_in_flight.get_mut(&broker).expect("only what was sent is answered");
        *in_flight -= 1;
        if *in_flight == 0 {
            self.requests_in_flight.remove(&broker);
        }
        let mut finished = Vec::new();
        for (batch, attempt) in attempts {
            let wait = backoff_ms(batch.attempts);
            self.complete_attempt(batch, attempt, now, wait, &mut finished);
        }
        finished
    }

    fn complete_attempt(
        &mut self,
        mut batch: ProducerBatch<T>,
        attempt: AttemptResult,
        now: MonotonicMillis,
        wait_ms: u64,
        finished: &mut Vec<CompletedBatch<T>>,
    ) {
        let partition = batch.partition.clone();
        let queue = self.queues.get_mut(&partition).expect("a batch under way keeps its queue");
        queue.in_flight -= 1;
        queue.slots.remove(&batch.id);
        let failure = match attempt {
            AttemptResult::Appended { base_offset, log_append_time } => {
                if let (Some(sequences), Some(stamp)) = (&mut queue.sequences, batch.stamp) {
                    sequences.acknowledged(stamp);
                }
                self.finish(batch, Ok((base_offset, log_append_time)), finished);
                return;
            }
            AttemptResult::Failed(failure) => failure,
        };
        if failure.may_be_appended {
            batch.unresolved.insert(batch.addressed);
        }
        let exhausted =
            now >= batch.expires_at(self.config.delivery_timeout_ms) || batch.attempts > self.config.retries_max;
        match queue.verdict(&batch, &failure) {
            Verdict::Retry if !exhausted => {
                batch.retry_at = now.plus(wait_ms);
                queue.slots.insert(batch.id, Slot::Waiting(batch));
            }
            Verdict::RetryAfterPredecessors if !exhausted => {
                batch.retry_at = now;
                queue.slots.insert(batch.id, Slot::Waiting(batch));
            }
            Verdict::Retry | Verdict::RetryAfterPredecessors | Verdict::Fail => {
                self.fail_batch(batch, failure.cause, finished);
            }
        }
    }

    /// Gives up what waits in `partition` past its delivery timeout.
    fn expire(&mut self, partition: &PartitionName, now: MonotonicMillis, finished: &mut Vec<CompletedBatch<T>>) {
        let timeout_ms = self.config.delivery_timeout_ms;
        let is_expired = |batch: &ProducerBatch<T>| now >= batch.expires_at(timeout_ms);
        for batch in self.queue(partition).take_waiting(is_expired) {
            let cause = ClientError::Timeout {
                address: partition.to_string(),
                api: "delivery",
                after: std::time::Duration::from_millis(timeout_ms),
                sent: batch.may_be_appended(),
            };
            self.fail_batch(batch, cause, finished);
        }
    }

    /// Starts the partition's sequences again, if they have to and nothing is under way under the old ones.
    fn reset(&mut self, partition: &PartitionName, finished: &mut Vec<CompletedBatch<T>>) {
        let Some(queue) = self.queues.get_mut(partition) else { return };
        let Some((sequences, reset)) = queue.pending_reset() else { return };
        let current = sequences.identity();
        let Some(identity) = self.id_state.after_reset(current, reset) else { return };
        queue.sequences.as_mut().expect("they want a restart").complete_reset(identity);
        // What may be in the log under the old sequences cannot be sent under others: it might then be there twice.
        let topic_id = queue.topic_id;
        let in_doubt = queue.take_waiting(|batch| batch.may_be_in(topic_id));
        for slot in queue.slots.values_mut() {
            if let Slot::Waiting(batch) = slot {
                batch.stamp = None;
            }
        }
        for batch in in_doubt {
            let code = protocol::error_code::ErrorCode::OutOfOrderSequenceNumber;
            let message = Some("sequences were lost after this batch may have been appended".to_owned());
            self.finish_failed(batch, ClientError::Broker { code, message }, finished);
        }
    }

    /// Ends a batch without success, and decides what that means for the sequences behind it.
    fn fail_batch(&mut self, batch: ProducerBatch<T>, cause: ClientError, finished: &mut Vec<CompletedBatch<T>>) {
        let queue = self.queues.get_mut(&batch.partition).expect("a batch keeps its queue");
        if let (Some(stamp), Some(sequences)) = (batch.stamp, &mut queue.sequences) {
            let is_newest = queue.slots.range(batch.id..).all(|(_, slot)| match slot {
                Slot::InFlight(_) => false,
                Slot::Waiting(later) => later.stamp.is_none(),
            });
            let is_unused = is_newest && !batch.may_be_appended();
            if !(is_unused && sequences.roll_back(stamp, batch.record_count())) {
                sequences.request_reset(SequenceReset::BumpEpoch);
            }
        }
        self.finish_failed(batch, cause, finished);
    }

    fn finish_failed(&mut self, batch: ProducerBatch<T>, cause: ClientError, finished: &mut Vec<CompletedBatch<T>>) {
        let kind = batch.error_kind();
        self.finish(batch, Err(ProduceError { kind, cause }), finished);
    }

    fn finish(
        &mut self,
        batch: ProducerBatch<T>,
        result: Result<(Option<Offset>, Option<WallMillis>), ProduceError>,
        finished: &mut Vec<CompletedBatch<T>>,
    ) {
        self.unfinished.remove(&batch.id);
        if self.queue(&batch.partition).slots.is_empty() {
            self.active.remove(&batch.partition);
        }
        let ProducerBatch { partition, topic_id, records, .. } = batch;
        finished.push(CompletedBatch { partition, topic_id, records, result });
    }

    fn queue(&mut self, partition: &PartitionName) -> &mut Queue<T> {
        self.queues.get_mut(partition).expect("a partition that had a batch keeps its queue")
    }

    /// Takes the producer id that a broker gave.
    pub fn set_producer_id(&mut self, identity: ProducerIdAndEpoch) {
        self.id_state.set(identity);
    }

    /// Gives up everything that is not under way: the producer cannot go on.
    pub fn fail_waiting(&mut self, cause: &ClientError) -> Vec<CompletedBatch<T>> {
        let mut finished = Vec::new();
        for partition in self.active.clone() {
            for batch in self.queue(&partition).take_waiting(|_| true) {
                self.fail_batch(batch, cause.clone(), &mut finished);
            }
        }
        finished
    }

    /// Sends every batch without lingering, from now until [`Batches::flush_ended`]. Returns the newest batch there is.
    pub fn begin_flush(&mut self) -> Option<u64> {
        self.flushing += 1;
        self.unfinished.last().copied()
    }

    /// Ends one [`Batches::flush_begun`].
    pub fn end_flush(&mut self) {
        assert!(self.flushing > 0, "every end has a beginning");
        self.flushing -= 1;
    }

    /// Whether every batch up to `batch` is finished.
    pub fn is_finished(&self, batch: u64) -> bool {
        self.unfinished.first().is_none_or(|oldest| *oldest > batch)
    }

    /// Whether there is no batch at all.
    pub fn is_empty(&self) -> bool {
        self.unfinished.is_empty()
    }
}

/// What becomes of a batch after a failed attempt.
enum Verdict {
    Retry,
    RetryAfterPredecessors,
    Fail,
}

impl<T> Queue<T> {
    fn new() -> Self {
        Self {
            slots: BTreeMap::new(),
            in_flight: 0,
            sequences: None,
            topic_id: TopicId::ZERO,
            last_known_topic_id: TopicId::ZERO,
        }
    }

    /// Addresses batches to `topic_id` from now on. True when the topic was recreated and the sequences have to start again.
    ///
    /// An empty partition accepts only sequence zero (KAFKA-15591). The producer id changes too: a cluster that lost all its
    /// data gives the old one to another producer, and the leader would drop the batches of one as duplicates of the other's.
    fn set_topic_id(&mut self, topic_id: TopicId) -> bool {
        self.topic_id = topic_id;
        if topic_id == TopicId::ZERO {
            return false;
        }
        let before = std::mem::replace(&mut self.last_known_topic_id, topic_id);
        let is_recreated = before != topic_id && before != TopicId::ZERO;
        let Some(sequences) = self.sequences.as_mut().filter(|_| is_recreated) else { return false };
        sequences.request_reset(SequenceReset::NewProducerId);
        true
    }

    fn first_waiting(&self) -> Option<&ProducerBatch<T>> {
        self.slots.values().find_map(|slot| match slot {
            Slot::Waiting(batch) => Some(batch),
            Slot::InFlight(_) => None,
        })
    }

    /// The stamp of the oldest batch, if it has one: its fate is not known yet.
    fn oldest_stamp(&self) -> Option<SequenceStamp> {
        self.slots.values().next().and_then(|slot| match slot {
            Slot::Waiting(batch) => batch.stamp,
            Slot::InFlight(stamp) => *stamp,
        })
    }

    /// What keeps the first waiting batch from being sent to `leader`.
    fn blocked_by(
        &self,
        config: &AccumulatorConfig,
        id_state: &ProducerIdState,
        flushing: bool,
        leader: Leader,
        now: MonotonicMillis,
    ) -> BlockedBy {
        let batch = self.first_waiting().expect("only asked of a queue with a waiting batch");
        if self.sequences.as_ref().is_some_and(|sequences| sequences.reset().is_some()) {
            // Under way: their answers come first. None under way: only a producer id can be missing.
            return if self.in_flight > 0 { BlockedBy::Response } else { BlockedBy::ProducerId };
        }
        if batch.attempts > 0 {
            let is_newer_leader = leader.leader_epoch > batch.leader_epoch;
            if now < batch.retry_at && !is_newer_leader {
                return BlockedBy::Until(batch.retry_at);
            }
            if batch.stamp.is_some() && self.in_flight > 0 {
                return BlockedBy::Response;
            }
        } else {
            let is_full = batch.sealed || batch.bytes >= config.batch_bytes;
            let lingers_until = batch.created.plus(config.linger_ms);
            if !is_full && !flushing && now < lingers_until {
                return BlockedBy::Until(lingers_until);
            }
        }
        let has_room = match &self.sequences {
            Some(sequences) => {
                batch.stamp.is_some() || sequences.has_capacity(self.oldest_stamp(), config.in_flight_max as u64)
            }
            None if config.idempotent && id_state.newest().is_none() => return BlockedBy::ProducerId,
            None => self.in_flight < config.in_flight_max,
        };
        if has_room { BlockedBy::None } else { BlockedBy::Response }
    }

    /// Takes the first waiting batch out to be sent to `leader`; its place stays.
    fn take(&mut self, config: &AccumulatorConfig, id_state: &ProducerIdState, leader: Leader) -> ProducerBatch<T> {
        let id = self.first_waiting().expect("only asked of a queue with a waiting batch").id;
        let Some(Slot::Waiting(mut batch)) = self.slots.remove(&id) else {
            unreachable!("the batch was waiting there")
        };
        if config.idempotent {
            let identity = id_state.newest();
            let sequences = self.sequences.get_or_insert_with(|| {
                PartitionSequences::new(identity.expect("a queue without sequences waits for an identity"))
            });
            if batch.stamp.is_none() {
                batch.stamp = Some(sequences.stamp(batch.record_count()));
            }
        }
        batch.sealed = true;
        batch.attempts += 1;
        batch.sent_behind = self.in_flight > 0;
        batch.leader_epoch = leader.leader_epoch;
        batch.addressed = self.topic_id;
        self.in_flight += 1;
        self.slots.insert(id, Slot::InFlight(batch.stamp));
        batch
    }

    /// What a failed attempt means for the batch. A gap that is really there makes the sequences start again.
    fn verdict(&mut self, batch: &ProducerBatch<T>, failure: &AttemptFailure) -> Verdict {
        let reset = match failure.action {
            RetryAction::Retry => return Verdict::Retry,
            RetryAction::SequenceGap | RetryAction::Fenced if batch.stamp.is_none() => return Verdict::Fail,
            RetryAction::Fail => return Verdict::Fail,
            RetryAction::SequenceGap if batch.sent_behind => return Verdict::RetryAfterPredecessors,
            RetryAction::SequenceGap => SequenceReset::BumpEpoch,
            RetryAction::Fenced => SequenceReset::NewProducerId,
        };
        if let Some(sequences) = &mut self.sequences {
            sequences.request_reset(reset);
        }
        // The restart decides: sent again under other sequences, or given up when it may be in the log.
        Verdict::Retry
    }

    fn pending_reset(&self) -> Option<(&PartitionSequences, SequenceReset)> {
        let sequences = self.sequences.as_ref().filter(|_| self.in_flight == 0)?;
        Some((sequences, sequences.reset()?))
    }

    fn take_waiting(&mut self, predicate: impl Fn(&ProducerBatch<T>) -> bool) -> Vec<ProducerBatch<T>> {
        let wanted = |slot: &Slot<T>| matches!(slot, Slot::Waiting(batch) if predicate(batch));
        let ids: Vec<u64> = self.slots.iter().filter(|(_, slot)| wanted(slot)).map(|(id, _)| *id).collect();
        let taken = ids.into_iter().filter_map(|id| self.slots.remove(&id));
        taken
            .filter_map(|slot| match slot {
                Slot::Waiting(batch) => Some(batch),
                Slot::InFlight(_) => None,
            })
            .collect()
    }
}

fn batch_bytes<T>(queue: &Queue<T>) -> usize {
    queue.first_waiting().map_or(0, |batch| batch.bytes)
}

fn earliest(known: Option<MonotonicMillis>, at: MonotonicMillis) -> Option<MonotonicMillis> {
    Some(known.map_or(at, |known| known.min(at)))
}

/// Whether a finished batch's records are certainly in no log.
pub fn is_rejected<T>(finished: &CompletedBatch<T>) -> bool {
    matches!(&finished.result, Err(error) if error.kind == ProduceErrorKind::Rejected)
}

#[cfg(test)]
mod tests;
