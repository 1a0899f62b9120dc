//! Pure. Under which producer id, producer epoch and sequence a batch is sent, so that the leader appends it once and in order.
//!
//! Source: KIP-98, KIP-360, and Kafka's `TransactionManager` and `TxnPartitionEntry`. Stricter in one place: a batch that may
//! have been appended is never given another sequence for the same topic id, where Java's client would risk a duplicate.
//! Driven by `batches`.

use protocol::ids::{ProducerEpoch, ProducerId, Sequence};

/// Whom the broker takes a batch to be from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdAndEpoch {
    /// As a broker gave it (InitProducerId).
    pub producer_id: ProducerId,
    /// Zero at first; raised by this side to leave a gap behind.
    pub producer_epoch: ProducerEpoch,
}

impl ProducerIdAndEpoch {
    /// What batches carry without idempotence.
    pub const NONE: Self = Self { producer_id: ProducerId::NONE, producer_epoch: ProducerEpoch::NONE };
}

/// What a batch carries in its header: who sent it, and the sequence of its first record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SequenceStamp {
    /// Who sent it.
    pub identity: ProducerIdAndEpoch,
    /// The sequence of its first record.
    pub base_sequence: Sequence,
    /// How many batches of the partition were stamped before it under this identity. Not sent.
    pub ordinal: u64,
}

impl SequenceStamp {
    /// What batches carry without idempotence.
    pub const NONE: Self = Self { identity: ProducerIdAndEpoch::NONE, base_sequence: Sequence::NONE, ordinal: 0 };
}

/// A fresh start that a partition waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SequenceReset {
    /// The same producer id in its next epoch: brokers forget the old sequences, and refuse what is still under way.
    BumpEpoch,
    /// Another producer id.
    NewProducerId,
}

/// The identity that new stamps are made under, one for the whole producer.
#[derive(Clone, Debug, Default)]
pub struct ProducerIdState {
    newest: Option<ProducerIdAndEpoch>,
}

impl ProducerIdState {
    /// The identity for a partition that begins; nothing until a broker has given one.
    pub fn newest(&self) -> Option<ProducerIdAndEpoch> {
        self.newest
    }

    /// Takes the identity that a broker gave.
    pub fn set(&mut self, identity: ProducerIdAndEpoch) {
        self.newest = Some(identity);
    }

    /// The identity with which a partition leaves `current` behind; nothing when a broker has to give one first.
    ///
    /// An idempotent producer raises its epoch by itself (KIP-360), as long as there is a next one.
    pub fn after_reset(&mut self, current: ProducerIdAndEpoch, reset: SequenceReset) -> Option<ProducerIdAndEpoch> {
        let newest = self.newest?;
        if newest != current {
            return Some(newest);
        }
        self.newest = match reset {
            SequenceReset::BumpEpoch if newest.producer_epoch.0 < i16::MAX => {
                Some(ProducerIdAndEpoch { producer_epoch: ProducerEpoch(newest.producer_epoch.0 + 1), ..newest })
            }
            SequenceReset::BumpEpoch | SequenceReset::NewProducerId => None,
        };
        self.newest
    }
}

/// The sequences of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionSequences {
    identity: ProducerIdAndEpoch,
    next: Sequence,
    stamped: u64,
    reset: Option<SequenceReset>,
    has_acknowledged: bool,
}

impl PartitionSequences {
    /// Starts at sequence zero under `identity`.
    pub fn new(identity: ProducerIdAndEpoch) -> Self {
        Self { identity, next: Sequence(0), stamped: 0, reset: None, has_acknowledged: false }
    }

    /// Under whom the partition's batches are sent.
    pub fn identity(&self) -> ProducerIdAndEpoch {
        self.identity
    }

    /// The fresh start that the partition waits for. Nothing is sent before it.
    pub fn reset(&self) -> Option<SequenceReset> {
        self.reset
    }

    /// Whether another batch may be stamped, while `oldest` is the oldest one whose fate is not known.
    ///
    /// The leader knows again only the last `remembered` batches of a producer: the oldest one must stay among them, or it
    /// could not be sent again. And there is one at a time until the leader is known to remember this producer at all: one that
    /// has never heard of a producer id takes any sequence from it, so were the first batch refused and a second one behind it
    /// accepted, their order would be lost.
    pub fn has_capacity(&self, oldest: Option<SequenceStamp>, retained: u64) -> bool {
        let window = if self.has_acknowledged { retained } else { 1 };
        oldest.is_none_or(|oldest| self.stamped - oldest.ordinal < window)
    }

    /// The next `records` sequences.
    ///
    /// # Panics
    /// While the partition waits for a fresh start.
    pub fn stamp(&mut self, records: i32) -> SequenceStamp {
        assert!(self.reset.is_none(), "no sequence is given while {:?} is awaited", self.reset);
        assert!(records > 0, "a batch has at least one record, not {records}");
        let stamp = SequenceStamp { identity: self.identity, base_sequence: self.next, ordinal: self.stamped };
        self.next = self.next.plus(records);
        self.stamped += 1;
        stamp
    }

    /// The leader has a batch of these.
    pub fn acknowledged(&mut self, stamp: SequenceStamp) {
        self.has_acknowledged |= stamp.identity == self.identity;
    }

    /// Gives back the newest stamp, of a batch that was certainly not appended. False when it is not the newest.
    pub fn roll_back(&mut self, stamp: SequenceStamp, records: i32) -> bool {
        let is_newest = stamp.identity == self.identity && stamp.base_sequence.plus(records) == self.next;
        if is_newest {
            self.next = stamp.base_sequence;
            self.stamped = stamp.ordinal;
        }
        is_newest
    }

    /// Sequences have been lost: nothing more can be sent under them.
    pub fn request_reset(&mut self, reset: SequenceReset) {
        self.reset = self.reset.max(Some(reset));
    }

    /// Starts again at zero.
    pub fn complete_reset(&mut self, identity: ProducerIdAndEpoch) {
        assert_ne!(identity, self.identity, "a fresh start needs another identity");
        *self = Self::new(identity);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(producer_id: i64, producer_epoch: i16) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch { producer_id: ProducerId(producer_id), producer_epoch: ProducerEpoch(producer_epoch) }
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
        assert!(!sequences.has_capacity(Some(third), 5), "an answer under the old epoch says nothing of the new one");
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
        assert!(!sequences.roll_back(rejected, 2), "it is not the newest any more");
        assert_eq!(sequences.stamp(9).base_sequence, Sequence(4));
    }

    #[test]
    fn partitions_share_one_epoch_bump() {
        let mut id_state = ProducerIdState::default();
        assert_eq!(
            id_state.after_reset(identity(7, 0), SequenceReset::BumpEpoch),
            None,
            "no broker has given an identity yet"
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
    }
}
