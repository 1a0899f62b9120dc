//! Pure. Idempotent producer state: the producer id, epoch and sequence numbers that let the leader append each batch
//! once and in order.
//!
//! Source: KIP-98, KIP-360, and Kafka's `TransactionManager` and `TxnPartitionEntry`. This implementation is stricter
//! in one case: a batch that may have been appended never gets a new sequence number for the same topic id, where the
//! Java client would risk a duplicate.

use protocol::ids::{ProducerEpoch, ProducerId, Sequence};
use protocol::transaction::ProducerIdAndEpoch;

/// The producer state in a batch header: the producer id, epoch and base sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SequenceStamp {
    /// The producer id and epoch.
    pub identity: ProducerIdAndEpoch,
    /// The sequence number of the first record.
    pub base_sequence: Sequence,
    /// The number of earlier batches of the partition that were stamped with this id and epoch. Not sent to the broker.
    pub ordinal: u64,
}

impl SequenceStamp {
    /// The value in the batches of a non-idempotent producer.
    pub const NONE: Self = Self { identity: ProducerIdAndEpoch::NONE, base_sequence: Sequence::NONE, ordinal: 0 };
}

/// The way in which a partition restarts its sequence numbers at zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SequenceReset {
    /// Bump the producer epoch. Brokers then discard the old sequence state and reject batches of the old epoch.
    BumpEpoch,
    /// Request a new producer id.
    NewProducerId,
}

/// The latest producer id and epoch, shared by all partitions of the producer.
#[derive(Clone, Debug, Default)]
pub struct ProducerIdState {
    newest: Option<ProducerIdAndEpoch>,
    discarded: Option<ProducerId>,
    /// Whether leaders require the first batch to have sequence zero, as in TV2 (KAFKA-18202). One that does not may
    /// accept a later batch, but then rejects the first, so the transaction cannot commit.
    pub is_start_checked: bool,
}

impl ProducerIdState {
    /// Returns the id and epoch for a partition's first batch, or `None` until InitProducerId has returned one.
    pub fn newest(&self) -> Option<ProducerIdAndEpoch> {
        self.newest
    }

    /// Returns whether `identity` has the producer id that the last sequence reset discarded, so it cannot replace it.
    pub fn is_discarded(&self, identity: ProducerIdAndEpoch) -> bool {
        self.discarded == Some(identity.id)
    }

    /// Sets the producer id and epoch that InitProducerId returned.
    pub fn set(&mut self, identity: ProducerIdAndEpoch) {
        self.newest = Some(identity);
    }

    /// Returns the id and epoch that replace `current` in a sequence reset, or `None` if a new producer id must be
    /// requested first.
    ///
    /// An idempotent producer bumps its epoch locally (KIP-360) until the epoch is exhausted.
    pub fn after_reset(&mut self, current: ProducerIdAndEpoch, reset: SequenceReset) -> Option<ProducerIdAndEpoch> {
        let newest = self.newest?;
        if newest != current {
            return Some(newest);
        }
        self.newest = match reset {
            SequenceReset::BumpEpoch if newest.epoch.0 < i16::MAX => {
                Some(ProducerIdAndEpoch { epoch: ProducerEpoch(newest.epoch.0 + 1), ..newest })
            }
            SequenceReset::BumpEpoch | SequenceReset::NewProducerId => {
                self.discarded = Some(newest.id);
                None
            }
        };
        self.newest
    }
}

/// The sequence number state of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionSequences {
    identity: ProducerIdAndEpoch,
    next: Sequence,
    stamped: u64,
    reset: Option<SequenceReset>,
    /// Whether the leader is known to check the next sequence number.
    is_checked: bool,
    /// Whether several batches may be in flight even if it is not.
    is_pipelined: bool,
}

impl PartitionSequences {
    /// Starts at sequence zero under `identity`.
    pub fn new(identity: ProducerIdAndEpoch) -> Self {
        Self { identity, next: Sequence(0), stamped: 0, reset: None, is_checked: false, is_pipelined: false }
    }

    /// Allows several batches in flight before the first acknowledgement, for a leader that requires sequence zero.
    pub fn with_checked_start(self, is_checked: bool) -> Self {
        Self { is_checked, ..self }
    }

    /// Allows them for any leader, at the risk that [`Self::may_be_overtaken`] reports.
    pub fn with_pipelined_start(self, is_pipelined: bool) -> Self {
        Self { is_pipelined, ..self }
    }

    /// Returns whether the leader may have accepted a batch without its predecessors. These must then not be retried
    /// with new sequence numbers, which would put them behind it.
    pub fn may_be_overtaken(&self) -> bool {
        !self.is_checked && self.stamped > 1
    }

    /// Returns the producer id and epoch with which the partition's batches are sent.
    pub fn identity(&self) -> ProducerIdAndEpoch {
        self.identity
    }

    /// Returns the pending sequence reset. No batch is sent until it completes.
    pub fn reset(&self) -> Option<SequenceReset> {
        self.reset
    }

    /// Returns whether another batch may be stamped while `oldest` is the oldest unresolved batch.
    ///
    /// The leader detects duplicates only among the last `retained` batches of a producer, so the oldest batch must
    /// stay in that window to be retried safely. Without a checked or pipelined start, only one batch may be in flight
    /// until the first acknowledgement: a leader without state for the producer id accepts any sequence number, so it
    /// could reject the first batch, accept the second and break their order.
    pub fn has_capacity(&self, oldest: Option<SequenceStamp>, retained: u64) -> bool {
        let window = if self.is_checked || self.is_pipelined { retained } else { 1 };
        oldest.is_none_or(|oldest| self.stamped - oldest.ordinal < window)
    }

    /// Assigns the next `records` sequence numbers.
    ///
    /// # Panics
    /// If a sequence reset is pending.
    pub fn stamp(&mut self, records: i32) -> SequenceStamp {
        assert!(self.reset.is_none(), "cannot assign a sequence while reset {:?} is pending", self.reset);
        assert!(records > 0, "a batch has at least one record, not {records}");
        let stamp = SequenceStamp { identity: self.identity, base_sequence: self.next, ordinal: self.stamped };
        self.next = self.next.plus(records);
        self.stamped += 1;
        stamp
    }

    /// Records that the leader acknowledged the batch with `stamp`.
    pub fn acknowledged(&mut self, stamp: SequenceStamp) {
        // A later batch may have overtaken the first.
        self.is_checked |= stamp.identity == self.identity && stamp.ordinal == 0;
    }

    /// Releases the sequence numbers of a batch that was definitely not appended. Returns false if it is not the newest
    /// batch.
    pub fn roll_back(&mut self, stamp: SequenceStamp, records: i32) -> bool {
        let is_newest = stamp.identity == self.identity && stamp.base_sequence.plus(records) == self.next;
        if is_newest {
            self.next = stamp.base_sequence;
            self.stamped = stamp.ordinal;
        }
        is_newest
    }

    /// Requests a sequence reset, because the current sequence numbers can no longer be used.
    pub fn request_reset(&mut self, reset: SequenceReset) {
        self.reset = self.reset.max(Some(reset));
    }

    /// Completes the reset: restarts at sequence zero with `identity`.
    pub fn complete_reset(&mut self, identity: ProducerIdAndEpoch) {
        assert_ne!(identity, self.identity, "a sequence reset requires a new producer id or epoch");
        *self = Self::new(identity).with_pipelined_start(self.is_pipelined);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(producer_id: i64, producer_epoch: i16) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch { id: ProducerId(producer_id), epoch: ProducerEpoch(producer_epoch) }
    }

    #[test]
    fn sequence_numbers_are_consecutive_and_wrap_around() {
        let mut sequences = PartitionSequences::new(identity(7, 0));
        assert_eq!(sequences.stamp(i32::MAX).base_sequence, Sequence(0));
        assert_eq!(sequences.stamp(3).base_sequence, Sequence(i32::MAX));
        assert_eq!(sequences.stamp(1).base_sequence, Sequence(2));
    }

    #[test]
    fn partition_allows_one_batch_in_flight_until_first_acknowledgement() {
        let mut sequences = PartitionSequences::new(identity(7, 0));
        let first = sequences.stamp(1);
        assert!(!sequences.has_capacity(Some(first), 5));
        sequences.acknowledged(first);
        let second = sequences.stamp(1);
        assert!(sequences.has_capacity(Some(second), 5));
        sequences.request_reset(SequenceReset::BumpEpoch);
        sequences.complete_reset(identity(7, 1));
        sequences.acknowledged(second);
        let third = sequences.stamp(1);
        assert!(
            !sequences.has_capacity(Some(third), 5),
            "an acknowledgement in the old epoch does not count for the new one"
        );
    }

    #[test]
    fn oldest_unresolved_batch_stays_in_leader_deduplication_window() {
        let mut sequences = PartitionSequences::new(identity(7, 0));
        let first = sequences.stamp(1);
        sequences.acknowledged(first);
        let oldest = sequences.stamp(1);
        let window = (0..5).map(|_| {
            let has_capacity = sequences.has_capacity(Some(oldest), 5);
            sequences.stamp(1);
            has_capacity
        });
        assert_eq!(window.collect::<Vec<_>>(), [true, true, true, true, false]);
        assert!(sequences.has_capacity(None, 5));
    }

    #[test]
    fn sequence_numbers_are_reused_after_rollback() {
        let mut sequences = PartitionSequences::new(identity(7, 0));
        sequences.stamp(4);
        let rejected = sequences.stamp(2);
        assert!(sequences.roll_back(rejected, 2));
        assert!(!sequences.roll_back(rejected, 2), "the stamp is no longer the newest");
        assert_eq!(sequences.stamp(9).base_sequence, Sequence(4));
    }

    #[test]
    fn partitions_share_one_epoch_bump() {
        let mut id_state = ProducerIdState::default();
        assert_eq!(
            id_state.after_reset(identity(7, 0), SequenceReset::BumpEpoch),
            None,
            "no producer id has been set yet"
        );
        id_state.set(identity(7, 0));
        assert_eq!(id_state.after_reset(identity(7, 0), SequenceReset::BumpEpoch), Some(identity(7, 1)));
        assert_eq!(id_state.after_reset(identity(7, 0), SequenceReset::BumpEpoch), Some(identity(7, 1)));
        assert_eq!(id_state.after_reset(identity(7, 1), SequenceReset::BumpEpoch), Some(identity(7, 2)));
    }

    #[test]
    fn reset_requires_new_producer_id_when_epoch_is_exhausted() {
        let mut id_state = ProducerIdState::default();
        id_state.set(identity(7, i16::MAX));
        assert_eq!(id_state.after_reset(identity(7, i16::MAX), SequenceReset::BumpEpoch), None);
        id_state.set(identity(8, 0));
        assert_eq!(id_state.after_reset(identity(7, i16::MAX), SequenceReset::BumpEpoch), Some(identity(8, 0)));
    }

    #[test]
    fn reset_discards_producer_id_when_fenced() {
        let mut id_state = ProducerIdState::default();
        id_state.set(identity(7, 3));
        assert_eq!(id_state.after_reset(identity(7, 3), SequenceReset::NewProducerId), None);
        assert_eq!(id_state.newest(), None);
        assert!(id_state.is_discarded(identity(7, 0)) && !id_state.is_discarded(identity(8, 0)));
    }
}
