//! Pure. Transaction tracking for log compaction: which transactions were aborted, and which still have data in the
//! log.
//!
//! A marker is retained until its transaction has no records left and is open in no producer snapshot, and aborted
//! records are removed immediately (`CleanedTransactionMetadata`). Kafka finds aborted transactions in its transaction
//! index; gregor scans the batches first, so that a lost index cannot make the cleaner replace committed records with
//! aborted ones.
//!
//! A transaction that is open where an operator has given up records may have lost its marker, so the producer's next
//! marker says nothing about it. Its outcome is unknown, and decides no deletion.

use crate::log::is_hole;
use collections::{SortedMap, SortedSet};
use protocol::{
    ids::{Offset, ProducerId},
    record_batch::{BatchHeader, EndTransactionMarker},
    transaction::TransactionResult,
};
use std::{collections::VecDeque, ops::Range};

/// The outcome of the transaction of a data batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The transaction was committed, or the batch is not transactional.
    Committed,
    Aborted,
    /// The marker may be lost. The records replace no others, and only a later record of their key removes them.
    Unknown,
}

/// The aborted transactions of a log, collected by scanning its batches in order.
#[derive(Debug, Default)]
pub(crate) struct AbortedTransactions {
    ongoing: SortedMap<ProducerId, Offset>,
    /// The producer id and marker offset of each aborted transaction, by first offset.
    aborted: SortedMap<Offset, (ProducerId, Offset)>,
    /// The producer id of each transaction that is open at a hole, and its offsets up to that hole.
    unknown: Vec<(ProducerId, Range<Offset>)>,
    /// The offset after the previous batch.
    next_offset: Offset,
    has_markers: bool,
}

impl AbortedTransactions {
    /// Processes the next batch. `marker` is the decoded marker of a control batch.
    pub fn on_batch(&mut self, header: &BatchHeader, marker: Option<EndTransactionMarker>) {
        let skipped = std::mem::replace(&mut self.next_offset, header.next_offset())..header.base_offset;
        if is_hole(header) {
            let open = std::mem::take(&mut self.ongoing);
            self.unknown.extend(open.iter().map(|(producer_id, first)| (*producer_id, *first..skipped.start)));
        }
        self.has_markers |= marker.is_some();
        if !header.is_transactional() {
            return;
        }
        if !header.is_control() {
            self.ongoing.entry(header.producer_id).or_insert(header.base_offset);
        } else if let Some(marker) = marker
            && let Some(first_offset) = self.ongoing.remove(&header.producer_id)
            && !marker.result.is_commit()
        {
            self.aborted.insert(first_offset, (header.producer_id, header.last_offset()));
        }
    }

    /// Whether any of the scanned batches was a marker.
    pub fn has_markers(&self) -> bool {
        self.has_markers
    }

    /// Returns the first offset of the earliest transaction that is still open in the scanned batches. A producer
    /// snapshot that Kafka wrote does not track a transaction whose marker is above the high watermark.
    pub fn first_undecided_offset(&self) -> Option<Offset> {
        self.ongoing.values().min().copied()
    }

    /// Returns a tracker for another pass over the same batches, starting at `offset`.
    pub fn tracker_from(&self, offset: Offset) -> CleanedTransactions {
        let remaining = self.aborted.iter().filter(|(_, (_, marker))| *marker >= offset);
        let aborted = remaining.map(|(first_offset, (producer_id, _))| (*first_offset, *producer_id)).collect();
        CleanedTransactions { aborted, unknown: self.unknown.clone(), ..CleanedTransactions::default() }
    }
}

/// The transaction state during one pass of the cleaner over a log.
#[derive(Debug, Default)]
pub(crate) struct CleanedTransactions {
    /// Aborted transactions that the pass has not reached yet.
    aborted: VecDeque<(Offset, ProducerId)>,
    /// The producer id and offsets of each transaction with an unknown outcome.
    unknown: Vec<(ProducerId, Range<Offset>)>,
    /// Aborted transactions whose marker is still ahead, and whether one of their batches was seen.
    ongoing_aborted: SortedMap<ProducerId, bool>,
    /// The producers of committed transactions of which a batch was seen and the marker is still ahead.
    ongoing_committed: SortedSet<ProducerId>,
    /// The producers whose first marker from an offset on must be retained, with that offset.
    retained: SortedSet<(ProducerId, Offset)>,
}

impl CleanedTransactions {
    /// Prevents the removal of the producer's first marker at or above `offset`.
    pub fn retain_next_marker(&mut self, offset: Offset, producer_id: ProducerId) {
        self.retained.insert((producer_id, offset));
    }

    /// Processes a data batch, and returns the outcome of its transaction.
    pub fn on_data(&mut self, header: &BatchHeader) -> Outcome {
        self.advance_to(header.last_offset());
        if !header.is_transactional() {
            return Outcome::Committed;
        }
        if self.unknown.iter().any(|(id, offsets)| *id == header.producer_id && offsets.contains(&header.base_offset)) {
            // If the gap held only data, the next marker is this transaction's, and consumers need it.
            self.retain_next_marker(header.base_offset, header.producer_id);
            return Outcome::Unknown;
        }
        match self.ongoing_aborted.get_mut(&header.producer_id) {
            Some(seen) => {
                *seen = true;
                Outcome::Aborted
            }
            None => {
                self.ongoing_committed.insert(header.producer_id);
                Outcome::Committed
            }
        }
    }

    /// Processes a control batch, and returns whether it may be removed because its transaction has no records left. An
    /// empty control batch was compacted before, and may be removed.
    pub fn on_control(&mut self, header: &BatchHeader, marker: Option<EndTransactionMarker>) -> bool {
        self.advance_to(header.last_offset());
        if header.record_count == 0 {
            return true;
        }
        let Some(marker) = marker else { return false };
        let has_batches = match marker.result {
            TransactionResult::Abort => self.ongoing_aborted.remove(&header.producer_id) == Some(true),
            TransactionResult::Commit => self.ongoing_committed.remove(&header.producer_id),
        };
        let reached = (header.producer_id, Offset::ZERO)..=(header.producer_id, header.base_offset);
        let reached: Vec<_> = self.retained.range(reached).copied().collect();
        for entry in &reached {
            self.retained.remove(entry);
        }
        !has_batches && reached.is_empty()
    }

    fn advance_to(&mut self, offset: Offset) {
        while let Some((first_offset, producer_id)) = self.aborted.front().copied()
            && first_offset <= offset
        {
            self.aborted.pop_front();
            self.ongoing_aborted.entry(producer_id).or_insert(false);
        }
    }
}
