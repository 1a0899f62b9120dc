//! Pure. The transactions in a partition's log, derived from its batches alone: a transaction begins with a producer's
//! first transactional batch, and ends with that producer's next marker (KIP-98).
//!
//! The last stable offset depends only on the batches below the high watermark, so the committed log determines it for
//! every replica.

use super::Batch;
use collections::SortedMap;
use protocol::{
    ids::{Offset, ProducerId},
    transaction::{ProducerIdAndEpoch, TransactionResult},
};
use storage::event::BatchKind;

/// What a `read_committed` consumer does with the record at an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visibility {
    /// It returns the record, which is in a committed transaction or in none.
    Visible,
    /// It waits, because the record's transaction has no marker yet.
    Undecided,
    /// It skips the record, because its transaction was aborted.
    Aborted,
    /// It skips the record, because it is a marker.
    Marker,
}

/// The part of one transaction that is in one partition.
#[derive(Clone, Debug)]
pub struct PartitionTransaction {
    /// The data batches, in offset order. There is at least one.
    pub batches: Vec<Batch>,
    /// The marker that ended the transaction.
    pub marker: Option<Batch>,
}

impl PartitionTransaction {
    /// Returns the producer of the first batch.
    pub fn producer(&self) -> ProducerIdAndEpoch {
        self.batches[0].producer()
    }

    /// Returns the offset of the first record.
    pub fn first_offset(&self) -> Offset {
        self.batches[0].base_offset
    }

    /// Returns the result that the marker states.
    pub fn result(&self) -> Option<TransactionResult> {
        Some(self.marker?.marker()?.result)
    }
}

/// The transactions of one log.
#[derive(Clone, Debug, Default)]
pub struct PartitionTransactions {
    /// All transactions, in the order of their first offsets. The other fields hold indexes into it.
    all: Vec<PartitionTransaction>,
    /// The transaction of each data batch, and of each marker that ended one, by base offset.
    of_batch: SortedMap<Offset, usize>,
    open: SortedMap<ProducerId, usize>,
    /// The transactions that have ended, in the order of their markers.
    ended: Vec<usize>,
}

impl PartitionTransactions {
    /// Replays a log from its first batch.
    pub fn replay(batches: &[Batch]) -> Self {
        let mut transactions = Self::default();
        batches.iter().for_each(|batch| transactions.push(batch));
        transactions
    }

    pub(super) fn push(&mut self, batch: &Batch) {
        match batch.kind {
            BatchKind::Plain => {}
            BatchKind::Transactional => {
                let index = *self.open.entry(batch.producer_id).or_insert_with(|| {
                    self.all.push(PartitionTransaction { batches: Vec::new(), marker: None });
                    self.all.len() - 1
                });
                self.all[index].batches.push(*batch);
                self.of_batch.insert(batch.base_offset, index);
            }
            BatchKind::Control(_) => {
                let Some(index) = self.open.remove(&batch.producer_id) else { return };
                self.all[index].marker = Some(*batch);
                self.of_batch.insert(batch.base_offset, index);
                self.ended.push(index);
            }
        }
    }

    /// Returns the transaction that a data batch belongs to, or that a marker ended.
    pub fn of(&self, batch: &Batch) -> Option<&PartitionTransaction> {
        self.of_batch.get(&batch.base_offset).map(|index| &self.all[*index])
    }

    /// Returns the transactions without a marker.
    pub fn open(&self) -> impl Iterator<Item = &PartitionTransaction> {
        self.open.values().map(|index| &self.all[*index])
    }

    /// Returns the transactions that have no marker below `offset`.
    pub fn not_ended_below(&self, offset: Offset) -> impl Iterator<Item = &PartitionTransaction> {
        let latest_first = self.ended.iter().rev().map(|index| &self.all[*index]);
        let ends_later = move |ended: &&PartitionTransaction| ended.marker.is_some_and(|marker| marker.end() > offset);
        self.open().chain(latest_first.take_while(ends_later))
    }

    /// Returns the last stable offset of a replica with this high watermark.
    pub fn last_stable_offset(&self, high_watermark: Offset) -> Offset {
        self.not_ended_below(high_watermark).map(PartitionTransaction::first_offset).fold(high_watermark, Offset::min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        invariants::fixture::{Fixture, orders, producer},
        ledger::Ledger,
    };

    /// Producer 1 aborts offset 0 at 2 and leaves offset 4 open. Producer 2 commits offset 1 at 3.
    fn ledger() -> Ledger {
        let fixture = Fixture::default().cluster().data(producer(1, 0)).data(producer(2, 0));
        let fixture = fixture.marker(producer(1, 0), TransactionResult::Abort);
        fixture.marker(producer(2, 0), TransactionResult::Commit).data(producer(1, 0)).ledger
    }

    #[test]
    fn visibility_follows_next_marker_of_same_producer() {
        use Visibility::{Aborted, Marker, Undecided, Visible};
        let ledger = ledger();
        let visibilities = [0, 1, 2, 3, 4].map(|offset| ledger.committed.visibility(orders(), Offset(offset)));
        assert_eq!(visibilities, [Aborted, Visible, Marker, Marker, Undecided]);
    }

    #[test]
    fn last_stable_offset_waits_for_markers_below_high_watermark() {
        let ledger = ledger();
        let transactions = &ledger.committed[&orders()].transactions;
        assert_eq!([0, 1, 2, 3, 4, 5].map(|to| transactions.last_stable_offset(Offset(to)).0), [0, 0, 0, 1, 4, 4]);
    }
}
