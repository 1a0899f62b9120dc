//! Pure. Producer state: the epochs, sequence numbers and open transactions of a partition's idempotent and
//! transactional producers.
//!
//! The state holds each producer's epoch and last five batches, to detect duplicates and sequence gaps (KIP-98,
//! KIP-360). A batch is validated before it is written ([`ProducerState::check`]) and applied only afterwards
//! ([`ProducerState::apply`]), so a failed write changes nothing. On every replica, replaying the batch headers yields
//! the same state as appending them did.
//!
//! The rules are those of Kafka's `ProducerStateManager`, `ProducerAppendInfo` and `ProducerStateEntry`.

mod snapshot;

pub use snapshot::SnapshotError;

use collections::SortedMap;
use protocol::{
    error_code::ErrorCode,
    ids::{CoordinatorEpoch, Offset, ProducerEpoch, ProducerId, Sequence, WallMillis},
    record_batch::{BatchHeader, EndTransactionMarker},
    transaction::{ProducerIdAndEpoch, TransactionVersion},
};
use runtime::mutant;

/// The number of batches per producer that are retained for duplicate detection, which is the maximum that a producer
/// may have in flight (`ProducerStateEntry.NUM_BATCHES_TO_RETAIN`).
pub const BATCHES_RETAINED: usize = 5;

/// The writer of the batches that a leader appends, and the transaction protocol that it speaks. It determines which
/// rules apply (Kafka's `AppendOrigin`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendSource {
    /// A producer. Its epoch and sequence numbers are checked, and duplicates are detected.
    Client(TransactionVersion),
    /// A coordinator, with markers or a group's offsets, or an administrator who aborts a transaction. These batches
    /// have no sequence numbers, so only their epochs are checked.
    Coordinator(TransactionVersion),
    /// The copier of a mirror, whose batches have no producer. Like a follower's, they keep their timestamps, and may be
    /// larger than a segment.
    Mirror,
}

/// A transaction that has records in the partition, and no marker yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    /// The producer, in the latest epoch in which it wrote.
    pub producer: ProducerIdAndEpoch,
    /// The offset of the transaction's first record.
    pub first_offset: Offset,
    /// The largest timestamp of the transaction's last batch.
    pub last_timestamp: WallMillis,
}

/// A transaction whose records `read_committed` consumers skip: an entry of the transaction index (`AbortedTxn`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct AbortedTransaction {
    /// The producer that wrote the records.
    pub producer_id: ProducerId,
    /// The offset of the transaction's first record.
    pub first_offset: Offset,
    /// The offset of its ABORT marker.
    pub last_offset: Offset,
    /// The offset below which all transactions were complete after that marker.
    pub last_stable_offset: Offset,
}

/// The sequence numbers and offsets of an appended batch, retained for duplicate detection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchMetadata {
    /// The sequence number of the last record.
    pub last_sequence: Sequence,
    /// The offset of the last record.
    pub last_offset: Offset,
    /// The last offset minus the first offset.
    pub offset_delta: i32,
    /// The largest timestamp in the batch.
    pub timestamp: WallMillis,
}

impl BatchMetadata {
    const NONE: Self = Self {
        last_sequence: Sequence::NONE,
        last_offset: Offset::UNKNOWN,
        offset_delta: 0,
        timestamp: WallMillis(-1),
    };

    /// Returns the sequence number of the first record (`DefaultRecordBatch.decrementSequence`).
    pub fn first_sequence(&self) -> Sequence {
        self.last_sequence.plus(self.offset_delta.wrapping_neg())
    }

    /// Returns the offset of the first record.
    pub fn first_offset(&self) -> Offset {
        self.last_offset.plus(-i64::from(self.offset_delta))
    }
}

/// The most recent batches of one producer, at most [`BATCHES_RETAINED`].
#[derive(Clone, Copy, Debug)]
pub struct RecentBatches {
    kept: [BatchMetadata; BATCHES_RETAINED],
    count: u8,
}

impl RecentBatches {
    const EMPTY: Self = Self { kept: [BatchMetadata::NONE; BATCHES_RETAINED], count: 0 };

    /// Returns the batches, oldest first.
    pub fn as_slice(&self) -> &[BatchMetadata] {
        &self.kept[..usize::from(self.count)]
    }

    fn push(&mut self, batch: BatchMetadata) {
        if usize::from(self.count) == BATCHES_RETAINED {
            self.kept.rotate_left(1);
            self.count -= 1;
        }
        self.kept[usize::from(self.count)] = batch;
        self.count += 1;
    }
}

impl PartialEq for RecentBatches {
    fn eq(&self, other: &Self) -> bool {
        self.as_slice() == other.as_slice()
    }
}

impl Eq for RecentBatches {}

/// The state of one producer in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerEntry {
    /// The latest epoch in which the producer wrote.
    pub producer_epoch: ProducerEpoch,
    /// The coordinator epoch of the producer's last marker.
    pub coordinator_epoch: CoordinatorEpoch,
    /// The largest timestamp of the producer's last batch or marker.
    pub last_timestamp: WallMillis,
    /// The first offset of the producer's open transaction.
    pub transaction_first_offset: Option<Offset>,
    /// The most recent batches in the current epoch.
    pub batches: RecentBatches,
}

impl ProducerEntry {
    const NEW: Self = Self {
        producer_epoch: ProducerEpoch::NONE,
        coordinator_epoch: CoordinatorEpoch::UNKNOWN,
        last_timestamp: WallMillis(-1),
        transaction_first_offset: None,
        batches: RecentBatches::EMPTY,
    };

    /// Returns the last batch in the current epoch, if there is one.
    pub fn last_batch(&self) -> Option<&BatchMetadata> {
        self.batches.as_slice().last()
    }

    fn last_sequence(&self) -> Sequence {
        self.last_batch().map_or(Sequence::NONE, |batch| batch.last_sequence)
    }

    fn find_duplicate(&self, header: &BatchHeader) -> Option<BatchMetadata> {
        if header.producer_epoch != self.producer_epoch {
            return None;
        }
        let first = header.base_sequence;
        let last = header.last_sequence();
        let same = |batch: &&BatchMetadata| batch.first_sequence() == first && batch.last_sequence == last;
        self.batches.as_slice().iter().find(same).copied()
    }

    fn update_epoch(&mut self, producer_epoch: ProducerEpoch) {
        if self.producer_epoch != producer_epoch {
            self.producer_epoch = producer_epoch;
            self.batches = RecentBatches::EMPTY;
        }
    }
}

/// The reason why a producer's batch is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProducerError {
    /// `INVALID_PRODUCER_EPOCH`: the producer is fenced by a newer epoch.
    #[error("producer {producer_id} writes in epoch {producer_epoch} after epoch {current}")]
    InvalidProducerEpoch {
        /// The batch's producer id.
        producer_id: ProducerId,
        /// The batch's producer epoch.
        producer_epoch: ProducerEpoch,
        /// The newer epoch that the log has recorded for this producer id.
        current: ProducerEpoch,
    },
    /// `OUT_OF_ORDER_SEQUENCE_NUMBER`: an earlier batch is missing, or this is a retry of a batch that is no longer
    /// retained.
    #[error("producer {producer_id} sent sequence {got} after {last}")]
    OutOfOrderSequence {
        /// The batch's producer id.
        producer_id: ProducerId,
        /// The last appended sequence number, or -1 if there is none in this epoch.
        last: Sequence,
        /// The first sequence number of the rejected batch.
        got: Sequence,
    },
    /// `INVALID_TXN_STATE`: a non-transactional batch from a producer with an open transaction.
    #[error("producer {producer_id} wrote outside its open transaction")]
    InvalidTransactionState {
        /// The batch's producer id.
        producer_id: ProducerId,
    },
    /// `TRANSACTION_COORDINATOR_FENCED`: a newer coordinator has written a marker for this producer.
    #[error("marker for producer {producer_id} has coordinator epoch {coordinator_epoch} after epoch {current}")]
    CoordinatorFenced {
        /// The marker's producer id.
        producer_id: ProducerId,
        /// The marker's coordinator epoch.
        coordinator_epoch: CoordinatorEpoch,
        /// The coordinator epoch of the producer's last marker.
        current: CoordinatorEpoch,
    },
}

impl ProducerError {
    /// Returns the error code for the Produce or WriteTxnMarkers response.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            Self::InvalidProducerEpoch { .. } => ErrorCode::InvalidProducerEpoch,
            Self::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
            Self::InvalidTransactionState { .. } => ErrorCode::InvalidTxnState,
            Self::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
        }
    }
}

/// The result of validating a producer's batches against the producer state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendDecision {
    /// The batches are new and in sequence: append them.
    Append,
    /// The batch is a duplicate of this one: respond with its offsets, and append nothing.
    Duplicate(BatchMetadata),
}

/// The state of all producers of one partition, as of one log offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerState {
    producers: SortedMap<ProducerId, ProducerEntry>,
    /// Open transactions, by first offset.
    ongoing: SortedMap<Offset, ProducerId>,
    /// Completed transactions whose markers may not be below the high watermark: the marker's offset by first offset.
    unreplicated: SortedMap<Offset, Offset>,
    /// The offset after the last one that this state reflects.
    end_offset: Offset,
}

/// The tentative state of one producer while an append is validated.
#[derive(Clone, Copy)]
struct PendingState {
    producer_epoch: ProducerEpoch,
    coordinator_epoch: CoordinatorEpoch,
    last_sequence: Sequence,
    in_transaction: bool,
    /// Whether the producer had no state before this append. Its state may have expired, so any sequence number is
    /// accepted (KIP-360).
    unknown: bool,
}

impl PendingState {
    fn after(self, header: &BatchHeader, marker: Option<EndTransactionMarker>) -> Self {
        let keeps_sequence = header.is_control() && header.producer_epoch == self.producer_epoch;
        Self {
            producer_epoch: header.producer_epoch,
            coordinator_epoch: marker.map_or(self.coordinator_epoch, |marker| marker.coordinator_epoch),
            last_sequence: if keeps_sequence { self.last_sequence } else { header.last_sequence() },
            in_transaction: header.is_transactional() && !header.is_control(),
            unknown: self.unknown,
        }
    }

    /// Checks the epochs of a marker. Under TV2 the end of a transaction bumps the producer epoch, so a marker in the
    /// epoch of an open transaction is a late copy of the previous one (KIP-1228). Without an open transaction it is a
    /// harmless retry (KAFKA-19999). The last epoch cannot be bumped.
    #[mutant("late-marker-of-same-epoch", is_late => false)]
    fn check_marker(
        self,
        header: &BatchHeader,
        marker: EndTransactionMarker,
        version: TransactionVersion,
    ) -> Result<(), ProducerError> {
        let producer_id = header.producer_id;
        let producer_epoch = header.producer_epoch;
        let current = self.producer_epoch;
        let is_late = version.bumps_epoch() && self.in_transaction && producer_epoch == current && current.0 < i16::MAX;
        if producer_epoch < current || is_late {
            return Err(ProducerError::InvalidProducerEpoch { producer_id, producer_epoch, current });
        }
        let coordinator_epoch = marker.coordinator_epoch;
        let current = self.coordinator_epoch;
        if coordinator_epoch < current {
            return Err(ProducerError::CoordinatorFenced { producer_id, coordinator_epoch, current });
        }
        Ok(())
    }
}

impl ProducerState {
    /// Creates an empty state as of `end_offset`.
    pub fn new(end_offset: Offset) -> Self {
        Self { end_offset, ..Self::default() }
    }

    /// Returns the offset after the last one that this state reflects.
    pub fn end_offset(&self) -> Offset {
        self.end_offset
    }

    /// Whether the state has no producers and no transactions.
    pub fn is_empty(&self) -> bool {
        self.producers.is_empty() && self.unreplicated.is_empty()
    }

    /// Returns the number of producers.
    pub fn count(&self) -> usize {
        self.producers.len()
    }

    /// Returns the state of one producer.
    pub fn get(&self, producer_id: ProducerId) -> Option<&ProducerEntry> {
        self.producers.get(&producer_id)
    }

    /// Returns whether a batch has no producer, or the next sequence number in its producer's epoch and transaction.
    pub(crate) fn is_continued_by(&self, header: &BatchHeader) -> bool {
        self.get(header.producer_id).map_or(header.producer_id.0 == -1, |entry| {
            (entry.producer_epoch, entry.last_sequence().plus(1), entry.transaction_first_offset.is_some())
                == (header.producer_epoch, header.base_sequence, header.is_transactional())
        })
    }

    /// Iterates over all producers, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = (ProducerId, &ProducerEntry)> {
        self.producers.iter().map(|(id, entry)| (*id, entry))
    }

    /// Whether the producer has an open transaction, and last wrote in exactly this epoch
    /// (`UnifiedLog.hasOngoingTransaction`).
    pub fn has_open_transaction(&self, producer: ProducerIdAndEpoch) -> bool {
        let entry = self.producers.get(&producer.id);
        entry.is_some_and(|entry| entry.transaction_first_offset.is_some() && entry.producer_epoch == producer.epoch)
    }

    /// Iterates over the open transactions, earliest first. The first one holds back the last stable offset.
    pub fn open_transactions(&self) -> impl Iterator<Item = OpenTransaction> + '_ {
        self.ongoing.iter().map(|(&first_offset, &id)| {
            let ProducerEntry { producer_epoch: epoch, last_timestamp, .. } = self.producers[&id];
            OpenTransaction { producer: ProducerIdAndEpoch { id, epoch }, first_offset, last_timestamp }
        })
    }

    /// Validates batches, each with its marker if it has one, against this state and the earlier batches of the same
    /// append, without changing the state. If one batch is a duplicate, the whole append counts as one (as in
    /// `UnifiedLog.analyzeAndValidateProducerState`; a produce request has one batch per partition).
    ///
    /// # Errors
    /// The rule that the first rejected batch violates.
    pub fn check<'a>(
        &self,
        source: AppendSource,
        batches: impl Iterator<Item = (&'a BatchHeader, Option<EndTransactionMarker>)>,
    ) -> Result<AppendDecision, ProducerError> {
        let mut batches = batches.filter(|(header, _)| header.has_producer_id()).peekable();
        let mut touched: SortedMap<ProducerId, PendingState> = SortedMap::new();
        while let Some((header, marker)) = batches.next() {
            let producer_id = header.producer_id;
            let pending = touched.get(&producer_id).copied().unwrap_or_else(|| self.pending(producer_id));
            if let AppendSource::Client(_) = source
                && let Some(duplicate) = self.producers.get(&producer_id).and_then(|entry| entry.find_duplicate(header))
            {
                return Ok(AppendDecision::Duplicate(duplicate));
            }
            match (source, marker) {
                (AppendSource::Coordinator(version), Some(marker)) => pending.check_marker(header, marker, version)?,
                _ => self.check_data(source, header, pending)?,
            }
            // The usual append has one batch, and allocates nothing.
            if batches.peek().is_some() {
                touched.insert(producer_id, pending.after(header, marker));
            }
        }
        Ok(AppendDecision::Append)
    }

    fn pending(&self, producer_id: ProducerId) -> PendingState {
        let entry = self.producers.get(&producer_id).unwrap_or(&ProducerEntry::NEW);
        PendingState {
            producer_epoch: entry.producer_epoch,
            coordinator_epoch: entry.coordinator_epoch,
            last_sequence: entry.last_sequence(),
            in_transaction: entry.transaction_first_offset.is_some(),
            unknown: entry.producer_epoch == ProducerEpoch::NONE,
        }
    }

    fn check_data(
        &self,
        source: AppendSource,
        header: &BatchHeader,
        pending: PendingState,
    ) -> Result<(), ProducerError> {
        let producer_id = header.producer_id;
        let producer_epoch = header.producer_epoch;
        let current = pending.producer_epoch;
        if producer_epoch < current {
            return Err(ProducerError::InvalidProducerEpoch { producer_id, producer_epoch, current });
        }
        if let AppendSource::Client(version) = source
            && !self.is_in_sequence(version, header, pending)
        {
            let last = if producer_epoch == current { pending.last_sequence } else { Sequence::NONE };
            return Err(ProducerError::OutOfOrderSequence { producer_id, last, got: header.base_sequence });
        }
        if pending.in_transaction && !header.is_transactional() {
            return Err(ProducerError::InvalidTransactionState { producer_id });
        }
        Ok(())
    }

    #[mutant("first-sequence-unchecked", !starts_transaction => true)]
    #[mutant(
        "sequence-does-not-wrap",
        pending.last_sequence.plus(1) => Sequence(pending.last_sequence.0.wrapping_add(1))
    )]
    fn is_in_sequence(&self, version: TransactionVersion, header: &BatchHeader, pending: PendingState) -> bool {
        let got = header.base_sequence;
        if pending.producer_epoch == ProducerEpoch::NONE {
            // A non-zero sequence means that an earlier batch is missing, unless the producer's state has expired. That
            // cannot be in a partition that never held a record (KAFKA-15591), nor under TV2, where each transaction
            // starts at sequence 0 and keeps the state while it is open (KAFKA-18202).
            let starts_transaction = version.bumps_epoch() && header.is_transactional();
            got == Sequence(0) || self.end_offset > Offset::ZERO && !starts_transaction
        } else if header.producer_epoch == pending.producer_epoch {
            pending.unknown || got == pending.last_sequence.plus(1)
        } else {
            got == Sequence(0)
        }
    }

    /// Applies a batch that is in the log, with its final offsets, and returns the transaction that it aborts. `marker`
    /// is the decoded marker of a control batch, or `None` for an empty one. The batch is not validated again, because
    /// the leader has done that.
    pub fn apply(&mut self, header: &BatchHeader, marker: Option<EndTransactionMarker>) -> Option<AbortedTransaction> {
        self.end_offset = header.next_offset();
        if !header.has_producer_id() {
            return None;
        }
        let aborted = if header.is_control() {
            self.apply_marker(header, marker?)
        } else {
            self.apply_data(header);
            None
        };
        self.assert_invariants();
        aborted
    }

    fn apply_data(&mut self, header: &BatchHeader) {
        let entry = self.producers.entry(header.producer_id).or_insert(ProducerEntry::NEW);
        entry.update_epoch(header.producer_epoch);
        entry.batches.push(BatchMetadata {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            timestamp: header.max_timestamp,
        });
        entry.last_timestamp = header.max_timestamp;
        if header.is_transactional() && entry.transaction_first_offset.is_none() {
            entry.transaction_first_offset = Some(header.base_offset);
            self.ongoing.insert(header.base_offset, header.producer_id);
        }
    }

    #[mutant("marker-keeps-timestamp", header.max_timestamp => entry.last_timestamp)]
    fn apply_marker(&mut self, header: &BatchHeader, marker: EndTransactionMarker) -> Option<AbortedTransaction> {
        let entry = self.producers.entry(header.producer_id).or_insert(ProducerEntry::NEW);
        entry.update_epoch(header.producer_epoch);
        entry.coordinator_epoch = marker.coordinator_epoch;
        entry.last_timestamp = header.max_timestamp;
        let first_offset = entry.transaction_first_offset.take()?;
        let last_offset = header.last_offset();
        self.ongoing.remove(&first_offset);
        self.unreplicated.insert(first_offset, last_offset);
        let last_stable_offset = self.ongoing.keys().next().copied().unwrap_or(header.next_offset());
        let aborted =
            AbortedTransaction { producer_id: header.producer_id, first_offset, last_offset, last_stable_offset };
        (!marker.result.is_commit()).then_some(aborted)
    }

    /// Returns the state as of an earlier offset, for a replica whose log starts there. It omits the producers whose
    /// retained batches are all at or above `offset`, unless their open transaction began below it: that replica learns
    /// of them from its log. There a transaction that has ended since starts at its first batch from `offset` on.
    #[must_use]
    #[mutant("inherited-state-lacks-last-batch", batch.last_offset < offset => batch.last_offset < offset.plus(-1))]
    pub fn below(&self, offset: Offset) -> Self {
        let mut state = Self::new(offset);
        for (producer_id, entry) in &self.producers {
            let mut batches = RecentBatches::EMPTY;
            let earlier = entry.batches.as_slice().iter().filter(|batch| batch.last_offset < offset);
            for batch in earlier {
                batches.push(*batch);
            }
            let transaction_first_offset = entry.transaction_first_offset.filter(|first| *first < offset);
            let last_timestamp = match (batches.as_slice().last(), transaction_first_offset) {
                (Some(batch), _) => batch.timestamp,
                (None, Some(_)) => entry.last_timestamp,
                (None, None) => continue,
            };
            state.ongoing.extend(transaction_first_offset.map(|first| (first, *producer_id)));
            let entry = ProducerEntry { last_timestamp, transaction_first_offset, batches, ..*entry };
            state.producers.insert(*producer_id, entry);
        }
        state.assert_invariants();
        state
    }

    /// Forgets which transactions are open. A producer's next transactional batch opens its transaction again.
    pub(crate) fn forget_open_transactions(&mut self) {
        for (_, producer_id) in std::mem::take(&mut self.ongoing) {
            if let Some(entry) = self.producers.get_mut(&producer_id) {
                entry.transaction_first_offset = None;
            }
        }
    }

    /// Advances the end offset over a range that has no batches.
    pub fn advance_to(&mut self, end_offset: Offset) {
        self.end_offset = self.end_offset.max(end_offset);
    }

    /// Returns the read limit for read_committed consumers: the high watermark, or the first offset of the earliest
    /// transaction that is open or whose marker is not below the high watermark (`UnifiedLog.lastStableOffset`).
    pub fn last_stable_offset(&self, high_watermark: Offset) -> Offset {
        let undecided = self.ongoing.keys().next().copied();
        let unreplicated = self.unreplicated.iter().find(|(_, last)| **last >= high_watermark).map(|(first, _)| *first);
        [undecided, unreplicated].into_iter().flatten().fold(high_watermark, Offset::min)
    }

    /// Removes the earliest completed transactions, up to the first whose marker is not below `offset`, which must be
    /// safe from truncation. The later ones cannot hold back the last stable offset before that one is removed.
    pub fn remove_transactions_below(&mut self, offset: Offset) {
        while self.unreplicated.first_key_value().is_some_and(|(_, marker)| *marker < offset) {
            self.unreplicated.pop_first();
        }
    }

    /// Removes the producers that have been idle for `expiration_ms` and have no open transaction.
    pub fn expire(&mut self, now: WallMillis, expiration_ms: i64) {
        self.producers.retain(|_, entry| !is_expired(entry, now, expiration_ms));
        self.assert_invariants();
    }

    /// Checks that the earliest open transaction, which holds back the last stable offset, has a producer whose marker
    /// would end it. Each other one is checked when it becomes the earliest.
    ///
    /// The order of offsets, epochs and sequence numbers is not asserted: they come from the disk or from the leader.
    fn assert_invariants(&self) {
        let open = self.ongoing.len();
        let producers = self.producers.len();
        assert!(open <= producers, "{open} open transactions for {producers} producers");
        if let Some((&first_offset, &producer_id)) = self.ongoing.first_key_value() {
            let known = self.get(producer_id).and_then(|entry| entry.transaction_first_offset);
            assert_eq!(known, Some(first_offset), "producer {producer_id} owns the earliest open transaction");
        }
    }
}

fn is_expired(entry: &ProducerEntry, now: WallMillis, expiration_ms: i64) -> bool {
    entry.transaction_first_offset.is_none() && now.0.saturating_sub(entry.last_timestamp.0) >= expiration_ms
}

#[cfg(test)]
mod tests;
