//! Pure. The incomplete batches of one partition: their order, their sequence numbers, and what blocks the next one.

use super::AccumulatorConfig;
use super::breaker::LookupBreaker;
use crate::cluster::Leader;
use crate::producer::batch::ProducerBatch;
use crate::producer::outcome::{AttemptFailure, RetryAction};
use crate::producer::sequence::{PartitionSequences, ProducerIdState, SequenceReset, SequenceStamp};
use crate::producer::{SendOrder, UnreachableLeader};
use collections::SortedMap;
use protocol::ids::{MonotonicMillis, TopicId};
use std::cmp::Reverse;

#[derive(Debug)]
pub(super) struct Queue<T> {
    /// The batches in record order. An in-flight batch keeps its slot.
    pub(super) slots: SortedMap<u64, Slot<T>>,
    pub(super) in_flight: usize,
    order: SendOrder,
    /// The number of attempts that have failed.
    pub(super) failures: u64,
    pub(super) breaker: LookupBreaker,
    pub(super) sequences: Option<PartitionSequences>,
    /// The topic id of the newest open route.
    pub(super) topic_id: TopicId,
    /// The newest `topic_id` that was not zero.
    last_known_topic_id: TopicId,
    /// The sequence numbers under each topic id that the partition has left, until the next batch completes. The id
    /// returns if the metadata that replaced it was stale.
    suspended: SortedMap<TopicId, SuspendedSequences>,
}

/// The sequence number state of a partition, and the stamp of each of its batches that has one.
#[derive(Debug)]
struct SuspendedSequences {
    sequences: PartitionSequences,
    stamps: SortedMap<u64, SequenceStamp>,
}

#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "few batches are in flight, and a box would cost an allocation for each")]
pub(super) enum Slot<T> {
    Waiting(ProducerBatch<T>),
    InFlight(Option<SequenceStamp>),
}

impl<T> Slot<T> {
    fn stamp(&self) -> Option<SequenceStamp> {
        match self {
            Self::Waiting(batch) => batch.stamp,
            Self::InFlight(stamp) => *stamp,
        }
    }
}

/// The condition that blocks a partition's next batch.
pub(super) enum BlockedBy {
    /// The batch can be sent.
    None,
    /// The batch waits for a response to an in-flight request.
    Response,
    /// The batch waits for a leader or a connection.
    LeaderRoute,
    /// The batch waits for a producer id.
    ProducerId,
    /// The batch waits for its linger time or retry backoff.
    Until(MonotonicMillis),
}

/// The decision for a batch after a failed attempt.
pub(super) enum Verdict {
    Retry,
    RetryAfterPredecessors,
    Fail,
}

impl<T> Queue<T> {
    pub(super) fn new(order: SendOrder) -> Self {
        Self {
            slots: SortedMap::new(),
            in_flight: 0,
            order,
            failures: 0,
            breaker: LookupBreaker::default(),
            sequences: None,
            topic_id: TopicId::ZERO,
            last_known_topic_id: TopicId::ZERO,
            suspended: SortedMap::new(),
        }
    }

    /// Addresses future batches to `topic_id`. Returns true if the topic was recreated and sequences must be reset.
    ///
    /// An empty partition accepts only sequence zero (KAFKA-15591). The producer id changes too: a cluster that lost
    /// all data reissues it, and the leader would drop one producer's batches as duplicates of the other's.
    pub(super) fn set_topic_id(&mut self, topic_id: TopicId) -> bool {
        self.topic_id = topic_id;
        if topic_id == TopicId::ZERO {
            return false;
        }
        let before = std::mem::replace(&mut self.last_known_topic_id, topic_id);
        let is_recreated = before != topic_id && before != TopicId::ZERO;
        let Some(sequences) = self.sequences.as_mut().filter(|_| is_recreated) else { return false };
        // With a reset pending, the sequence numbers cannot continue, or belong to an even earlier topic id.
        if sequences.reset().is_none() {
            let stamps = self.slots.iter().filter_map(|(id, slot)| Some((*id, slot.stamp()?))).collect();
            self.suspended.insert(before, SuspendedSequences { sequences: sequences.clone(), stamps });
        }
        sequences.request_reset(SequenceReset::NewProducerId);
        true
    }

    /// Continues the sequence numbers of a topic id that has returned, so that the leader can detect the batches that
    /// it has already appended. Returns whether it did. No batch may be in flight.
    pub(super) fn resume_sequences(&mut self) -> bool {
        let Some(suspended) = self.suspended.remove(&self.last_known_topic_id) else { return false };
        // An attempt without a topic id may have reached this topic under other sequence numbers.
        let is_unaddressed =
            |slot: &Slot<T>| matches!(slot, Slot::Waiting(batch) if batch.unresolved.contains(&TopicId::ZERO));
        if self.slots.values().any(is_unaddressed) {
            return false;
        }
        for (id, slot) in &mut self.slots {
            if let Slot::Waiting(batch) = slot {
                batch.stamp = suspended.stamps.get(id).copied();
            }
        }
        self.sequences = Some(suspended.sequences);
        true
    }

    /// Discards the sequence numbers of earlier topic ids, in which a completed batch may have left a gap.
    pub(super) fn on_batch_completed(&mut self) {
        self.suspended.clear();
    }

    /// Returns the batch that is sent next.
    pub(super) fn first_waiting(&self) -> Option<&ProducerBatch<T>> {
        let mut waiting = self.slots.values().filter_map(|slot| match slot {
            Slot::Waiting(batch) => Some(batch),
            Slot::InFlight(_) => None,
        });
        match self.order {
            SendOrder::Pipelined | SendOrder::OneAtATime => waiting.next(),
            SendOrder::LastFailedFirst => waiting.min_by_key(|batch| Reverse(batch.failure_number)),
            SendOrder::Independent => waiting.min_by_key(|batch| batch.retry_at),
        }
    }

    /// Returns the stamp of the oldest incomplete batch, if it has one.
    fn oldest_stamp(&self) -> Option<SequenceStamp> {
        self.slots.values().next().and_then(Slot::stamp)
    }

    /// Returns the condition that blocks the first waiting batch from being sent to `leader`.
    pub(super) fn blocked_by(
        &self,
        config: &AccumulatorConfig,
        id_state: &ProducerIdState,
        flushing: bool,
        leader: Leader,
        now: MonotonicMillis,
    ) -> BlockedBy {
        let batch = self.first_waiting().expect("the queue has a waiting batch");
        if self.sequences.as_ref().is_some_and(|sequences| sequences.reset().is_some()) {
            // A reset waits for the in-flight batches. If there are none, it is waiting for a producer id.
            return if self.in_flight > 0 { BlockedBy::Response } else { BlockedBy::ProducerId };
        }
        if self.order == SendOrder::OneAtATime && self.in_flight > 0 {
            return BlockedBy::Response;
        }
        if batch.attempts > 0 {
            let is_newer_leader = leader.leader_epoch > batch.leader_epoch;
            // A producer that does not wait for leaders looks for one only after its backoff.
            let skips_backoff = is_newer_leader && config.rules.unreachable == UnreachableLeader::Wait;
            if now < batch.retry_at && !skips_backoff {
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

    /// Takes the first waiting batch for sending to `leader`, and marks its slot as in flight.
    pub(super) fn take(
        &mut self,
        config: &AccumulatorConfig,
        id_state: &ProducerIdState,
        leader: Leader,
    ) -> ProducerBatch<T> {
        let id = self.first_waiting().expect("the queue has a waiting batch").id;
        let Some(Slot::Waiting(mut batch)) = self.slots.remove(&id) else {
            unreachable!("the slot holds a waiting batch")
        };
        if config.idempotent {
            let identity = id_state.newest();
            let sequences = self.sequences.get_or_insert_with(|| {
                PartitionSequences::new(identity.expect("the first batch waits for a producer id"))
                    .with_checked_start(id_state.is_start_checked)
                    .with_pipelined_start(config.rules.pipelines_first_batch)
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

    /// Decides whether to retry a batch after a failed attempt. A real sequence gap requests a sequence reset.
    pub(super) fn verdict(
        &mut self,
        config: &AccumulatorConfig,
        batch: &ProducerBatch<T>,
        failure: &AttemptFailure,
    ) -> Verdict {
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
        // The reset either retries the batch with new sequences, or fails it if it may have been appended. A
        // transaction cannot change its epoch, and must be aborted.
        if config.transactional { Verdict::Fail } else { Verdict::Retry }
    }

    pub(super) fn pending_reset(&self) -> Option<(&PartitionSequences, SequenceReset)> {
        let sequences = self.sequences.as_ref().filter(|_| self.in_flight == 0)?;
        Some((sequences, sequences.reset()?))
    }

    pub(super) fn take_waiting(&mut self, predicate: impl Fn(&ProducerBatch<T>) -> bool) -> Vec<ProducerBatch<T>> {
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
