//! Pure. A log in the ledger: the headers of its batches.

use protocol::{
    ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence},
    record_batch::EndTransactionMarker,
    transaction::ProducerIdAndEpoch,
};
use storage::event::BatchKind;

/// The header fields of one record batch in a replica's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The offset of the first record.
    pub base_offset: Offset,
    /// The offset of the last record.
    pub last_offset: Offset,
    /// The partition leader epoch in the header.
    pub leader_epoch: LeaderEpoch,
    /// The CRC-32C, which identifies the contents of the batch.
    pub crc: u32,
    /// The id of the producer that wrote the batch.
    pub producer_id: ProducerId,
    /// The epoch of that producer.
    pub producer_epoch: ProducerEpoch,
    /// The sequence number of the first record.
    pub base_sequence: Sequence,
    /// The batch's part in a transaction.
    pub kind: BatchKind,
}

impl Batch {
    /// Returns the offset after the last record.
    pub fn end(&self) -> Offset {
        self.last_offset.plus(1)
    }

    /// Returns the producer that wrote the batch, or whose transaction it ends.
    pub fn producer(&self) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch { id: self.producer_id, epoch: self.producer_epoch }
    }

    /// Returns whether this is a marker without a producer, which stands for offsets that a mirror leaves out.
    pub fn is_gap_marker(&self) -> bool {
        matches!(self.kind, BatchKind::Control(_)) && self.producer_id == ProducerId::NONE
    }

    /// Returns whether this is a gap marker without a source epoch, with which a mirror passes the offsets below its
    /// source's log start offset.
    pub fn is_lead_in(&self) -> bool {
        self.is_gap_marker() && self.base_sequence == Sequence::NONE
    }

    /// Returns the marker of a control batch.
    pub fn marker(&self) -> Option<EndTransactionMarker> {
        match self.kind {
            BatchKind::Control(marker) => marker,
            BatchKind::Plain | BatchKind::Transactional => None,
        }
    }
}

/// A sequence of batches in offset order.
#[derive(Clone, Debug, Default)]
pub struct Batches {
    batches: Vec<Batch>,
}

impl FromIterator<Batch> for Batches {
    fn from_iter<T: IntoIterator<Item = Batch>>(batches: T) -> Self {
        Self { batches: batches.into_iter().collect() }
    }
}

impl Batches {
    /// Returns all batches in offset order.
    pub fn all(&self) -> &[Batch] {
        &self.batches
    }

    /// Returns the offset after the last batch, or zero if there are no batches.
    pub fn end(&self) -> Offset {
        self.batches.last().map_or(Offset::ZERO, Batch::end)
    }

    /// Returns the batch with this base offset.
    pub fn at(&self, base_offset: Offset) -> Option<&Batch> {
        self.batches.get(self.count_below(base_offset)).filter(|batch| batch.base_offset == base_offset)
    }

    /// Returns the batch that contains this offset.
    pub fn containing(&self, offset: Offset) -> Option<&Batch> {
        let batch = self.batches.get(self.batches.partition_point(|batch| batch.last_offset < offset))?;
        (batch.base_offset <= offset).then_some(batch)
    }

    /// Returns the batches whose base offset is in `[from, to)`.
    pub fn between(&self, from: Offset, to: Offset) -> &[Batch] {
        let first = self.count_below(from);
        let end = self.count_below(to);
        &self.batches[first.min(end)..end]
    }

    fn count_below(&self, offset: Offset) -> usize {
        self.batches.partition_point(|batch| batch.base_offset < offset)
    }

    pub(super) fn push(&mut self, batch: Batch) {
        self.batches.push(batch);
    }

    pub(super) fn truncate(&mut self, to: Offset) {
        let keep = self.batches.partition_point(|batch| batch.end() <= to);
        self.batches.truncate(keep);
    }
}
