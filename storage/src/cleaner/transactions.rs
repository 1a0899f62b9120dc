//! Pure. Transaction tracking for log compaction: which transactions were aborted, and which still have data in the
//! log.
//!
//! A marker is retained until its transaction has no records left, and aborted records are removed immediately
//! (`CleanedTransactionMetadata`). Kafka finds aborted transactions in its transaction index; gregor scans the batch
//! headers first.

use crate::producer_state::EndTransactionMarker;
use protocol::{
    ids::{Offset, ProducerId},
    record_batch::BatchHeader,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The aborted transactions of a log, collected by scanning its batches in order.
#[derive(Debug, Default)]
pub(crate) struct AbortedTransactions {
    ongoing: BTreeMap<ProducerId, Offset>,
    /// The producer id and marker offset of each aborted transaction, by first offset.
    aborted: BTreeMap<Offset, (ProducerId, Offset)>,
}

impl AbortedTransactions {
    /// Processes the next batch. `marker` is the decoded marker of a control batch.
    pub fn on_batch(&mut self, header: &BatchHeader, marker: Option<EndTransactionMarker>) {
        if !header.is_transactional() {
            return;
        }
        if !header.is_control() {
            self.ongoing.entry(header.producer_id).or_insert(header.base_offset);
        } else if let Some(marker) = marker
            && let Some(first_offset) = self.ongoing.remove(&header.producer_id)
            && !marker.committed
        {
            self.aborted.insert(first_offset, (header.producer_id, header.last_offset()));
        }
    }

    /// Returns the first offset of the earliest transaction that is still open in the scanned batches. The producer
    /// state of a newly opened log does not track a transaction whose marker is above the high watermark.
    pub fn first_undecided_offset(&self) -> Option<Offset> {
        self.ongoing.values().min().copied()
    }

    /// Returns a tracker for another pass over the same batches, starting at `offset`.
    pub fn tracker_from(&self, offset: Offset) -> CleanedTransactions {
        let remaining = self.aborted.iter().filter(|(_, (_, marker))| *marker >= offset);
        let aborted = remaining.map(|(first_offset, (producer_id, _))| (*first_offset, *producer_id)).collect();
        CleanedTransactions { aborted, ..CleanedTransactions::default() }
    }
}

/// The transaction state during one pass of the cleaner over a log.
#[derive(Debug, Default)]
pub(crate) struct CleanedTransactions {
    /// Aborted transactions that the pass has not reached yet.
    aborted: VecDeque<(Offset, ProducerId)>,
    /// Aborted transactions whose marker is still ahead, and whether one of their batches was seen.
    ongoing_aborted: BTreeMap<ProducerId, bool>,
    /// The producers of committed transactions of which a batch was seen and the marker is still ahead.
    ongoing_committed: BTreeSet<ProducerId>,
}

impl CleanedTransactions {
    /// Processes a data batch, and returns whether it belongs to an aborted transaction.
    pub fn on_data(&mut self, header: &BatchHeader) -> bool {
        self.advance_to(header.last_offset());
        if !header.is_transactional() {
            return false;
        }
        match self.ongoing_aborted.get_mut(&header.producer_id) {
            Some(seen) => {
                *seen = true;
                true
            }
            None => {
                self.ongoing_committed.insert(header.producer_id);
                false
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
        match marker {
            Some(EndTransactionMarker { committed: false, .. }) => {
                self.ongoing_aborted.remove(&header.producer_id) != Some(true)
            }
            Some(EndTransactionMarker { committed: true, .. }) => !self.ongoing_committed.remove(&header.producer_id),
            None => false,
        }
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
