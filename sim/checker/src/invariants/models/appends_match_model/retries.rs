//! Pure. The batches that a leader has not appended, and whose retries later batches must not overtake.
//!
//! A log accepts any sequence number from a producer of which it has no state. If that producer's first batch fails, the
//! next one would take its place, and the retry would be out of order for good. So a leader that has asked for the retry of
//! a transactional batch must reject the later ones (`VerificationStateEntry.lowestSequence`). After other failures it may.

use super::ReplicaId;
use crate::{invariants::Ledger, ledger::Batch, time::SimTime};
use collections::{SortedMap, SortedSet};
use protocol::{
    ids::{LeaderEpoch, ProducerEpoch, ProducerId, Sequence},
    transaction::ProducerIdAndEpoch,
};
use std::time::Duration;

/// For how long a leader must remember a batch. gregor does for 15 minutes by its own clock.
const MEMORY_MIN: Duration = Duration::from_secs(10 * 60);

/// A batch of one producer in one replica.
pub(super) type BatchKey = (ReplicaId, ProducerIdAndEpoch, Sequence);

struct AwaitedRetry {
    leader_epoch: LeaderEpoch,
    producer_epoch: ProducerEpoch,
    sequence: Sequence,
    since: SimTime,
}

#[derive(Default)]
pub(super) struct Retries {
    /// The batches that a replica has received, and has not appended at the first attempt.
    pub unappended: SortedSet<BatchKey>,
    awaited: SortedMap<(ReplicaId, ProducerId), AwaitedRetry>,
}

impl Retries {
    /// Returns whether the replica has received an earlier batch of this producer epoch, and has not appended it.
    pub fn may_overtake(&self, key: BatchKey) -> bool {
        let (replica, producer, _) = key;
        self.unappended.range((replica, producer, Sequence::NONE)..key).next().is_some()
    }

    /// Notes that a leader has asked for the retry of a batch whose producer it does not know.
    pub fn expect(&mut self, ledger: &Ledger, leader_epoch: LeaderEpoch, (replica, producer, sequence): BatchKey) {
        let retry = AwaitedRetry { leader_epoch, producer_epoch: producer.epoch, sequence, since: ledger.now };
        let is_awaited = |known: &AwaitedRetry| {
            known.leader_epoch == leader_epoch && known.producer_epoch == producer.epoch && known.sequence < sequence
        };
        if !self.awaited.get(&(replica, producer.id)).is_some_and(is_awaited) {
            self.awaited.insert((replica, producer.id), retry);
        }
    }

    /// Checks a batch that a leader has appended. From then on, its log has the state of the producer.
    pub fn appended(&mut self, ledger: &Ledger, replica: ReplicaId, batch: &Batch) -> Result<(), String> {
        let Some(retry) = self.awaited.remove(&(replica, batch.producer_id)) else { return Ok(()) };
        let is_remembered = retry.leader_epoch == batch.leader_epoch && ledger.now < retry.since + MEMORY_MIN;
        if is_remembered
            && retry.producer_epoch == batch.producer_epoch
            && retry.sequence < batch.base_sequence
            && !self.has_seen_later_epoch(replica, batch.producer())
        {
            return Err(format!("which overtakes the retry of sequence {}", retry.sequence));
        }
        Ok(())
    }

    /// A leader remembers only the latest epoch of a producer.
    fn has_seen_later_epoch(&self, replica: ReplicaId, producer: ProducerIdAndEpoch) -> bool {
        let last = (replica, ProducerIdAndEpoch { epoch: ProducerEpoch(i16::MAX), ..producer }, Sequence(i32::MAX));
        self.unappended.range((replica, producer, Sequence(0))..=last).any(|(_, seen, _)| seen.epoch > producer.epoch)
    }
}
