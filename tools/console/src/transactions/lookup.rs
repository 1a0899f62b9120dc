//! Pure. Derives the outcomes of some records from the batches of their partition.

use super::AbortedTransactions;
use collections::{SortedMap, SortedSet};
use protocol::record_batch::{BatchHeader, EndTransactionMarker, batches, check_crc, records};
use serde::Serialize;

/// The most memory that a decoded marker may take.
const MARKER_BYTES_MAX: usize = 4 << 10;

/// The state of the transaction that wrote a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) enum TransactionOutcome {
    Committed,
    Aborted,
    Open,
}

/// A lookup in progress. Each read must be of the batches from [`Self::next_offset`].
#[derive(Default)]
pub(super) struct OutcomeLookup {
    /// The offsets whose batches have not been read.
    unread: SortedSet<i64>,
    /// By producer id, the offsets that its next marker decides.
    undecided: SortedMap<i64, Vec<i64>>,
    /// The end of the last batch that was read.
    position: i64,
    pub(super) outcomes: SortedMap<i64, TransactionOutcome>,
}

impl OutcomeLookup {
    pub(super) fn new(offsets: SortedSet<i64>) -> Self {
        Self { unread: offsets, ..Self::default() }
    }

    /// Returns the offset to fetch, or `None` at the end.
    pub(super) fn next_offset(&self) -> Option<i64> {
        if self.undecided.is_empty() { self.unread.first().copied() } else { Some(self.position) }
    }

    /// Reads batches below the last stable offset.
    pub(super) fn read_stable(&mut self, bytes: &[u8], mut aborted: AbortedTransactions) {
        for (header, _) in intact_batches(bytes) {
            let offsets = self.take(&header);
            let outcome =
                if aborted.pass(&header) { TransactionOutcome::Aborted } else { TransactionOutcome::Committed };
            self.decide(offsets, outcome);
        }
    }

    /// Reads batches from the last stable offset on. `open` has the first offset of open transactions by producer id,
    /// which spares the search for their markers.
    pub(super) fn read_unstable(&mut self, bytes: &[u8], open: &SortedMap<i64, i64>) {
        for (header, batch) in intact_batches(bytes) {
            let producer = header.producer_id.0;
            let offsets = self.take(&header);
            if header.is_control() {
                if let Some((offsets, outcome)) = self.undecided.remove(&producer).zip(marker_outcome(batch)) {
                    self.decide(offsets, outcome);
                }
            } else if open.get(&producer).is_some_and(|first| *first <= header.base_offset.0) {
                self.decide(offsets, TransactionOutcome::Open);
            } else if !offsets.is_empty() {
                self.undecided.entry(producer).or_default().extend(offsets);
            }
        }
    }

    /// Moves on, because nothing can be read at the next offset. At the end of the log, a transaction without a marker
    /// is open. Elsewhere its outcome stays unknown.
    pub(super) fn skip(&mut self, is_end_of_log: bool) {
        let waiting = std::mem::take(&mut self.undecided);
        if waiting.is_empty() {
            self.unread.pop_first();
        } else if is_end_of_log {
            self.decide(waiting.into_values().flatten().collect(), TransactionOutcome::Open);
        }
    }

    /// Passes a batch, and returns the wanted offsets of transactional records in it.
    fn take(&mut self, header: &BatchHeader) -> Vec<i64> {
        self.position = header.next_offset().0;
        let mut offsets = Vec::new();
        while self.unread.first().is_some_and(|offset| *offset < self.position) {
            offsets.extend(self.unread.pop_first());
        }
        offsets.retain(|offset| *offset >= header.base_offset.0 && header.is_transactional() && !header.is_control());
        offsets
    }

    fn decide(&mut self, offsets: Vec<i64>, outcome: TransactionOutcome) {
        self.outcomes.extend(offsets.into_iter().map(|offset| (offset, outcome)));
    }
}

/// Stops at a damaged batch, which may be a marker.
fn intact_batches(bytes: &[u8]) -> impl Iterator<Item = (BatchHeader, &[u8])> {
    batches(bytes).map_while(|batch| batch.ok().filter(|(header, batch)| check_crc(header, batch).is_ok()))
}

fn marker_outcome(batch: &[u8]) -> Option<TransactionOutcome> {
    let record = records(batch, MARKER_BYTES_MAX).ok()?.pop()?;
    let marker = EndTransactionMarker::from_record(record.key.as_deref(), record.value.as_deref())?;
    Some(if marker.result.is_commit() { TransactionOutcome::Committed } else { TransactionOutcome::Aborted })
}

#[cfg(test)]
mod tests {
    use super::{TransactionOutcome::*, *};
    use client::Compression;
    use protocol::{
        ids::{Offset, ProducerEpoch, ProducerId, Sequence, WallMillis},
        record_batch::{BatchBuilder, patch_max_timestamp},
    };

    /// Returns a log with one batch for each entry: a record (`r`), an abort (`a`) or a commit (`c`) of a producer.
    fn log() -> Vec<Vec<u8>> {
        let batch = |(offset, (producer, kind)): (i64, (i64, char))| {
            let mut builder = BatchBuilder::new(Compression::None).transactional();
            builder.push(WallMillis(0), Some(&[0, 0, 0, u8::from(kind == 'c')]), Some(&[0; 6]), &[]);
            let mut bytes = builder.finish(ProducerId(producer), ProducerEpoch(0), Sequence::NONE).to_vec();
            let header = BatchHeader::parse(&bytes).unwrap();
            let attributes = header.attributes | if kind == 'r' { 0 } else { 0x20 };
            BatchHeader { base_offset: Offset(offset), attributes, ..header }.write(&mut bytes);
            // This renews the checksum.
            patch_max_timestamp(&mut bytes, WallMillis(1));
            bytes
        };
        (0..).zip([(8, 'r'), (7, 'r'), (7, 'a'), (7, 'r'), (7, 'c'), (7, 'r')]).map(batch).collect()
    }

    #[test]
    fn aborted_transaction_ends_at_marker_of_its_producer() {
        let mut lookup = OutcomeLookup::new([0, 1, 3, 5].into());
        lookup.read_stable(&log().concat(), AbortedTransactions([(7, 1), (7, 5)].into()));
        assert_eq!(Vec::from_iter(lookup.outcomes.into_values()), [Committed, Aborted, Committed, Aborted]);
    }

    #[test]
    fn transaction_behind_open_one_has_outcome_of_its_marker() {
        let outcomes = |open: &[(i64, i64)], is_end_of_log| {
            let mut lookup = OutcomeLookup::new([0, 1, 3, 5].into());
            while let Some(offset) = lookup.next_offset() {
                match log().get(offset as usize) {
                    Some(batch) => lookup.read_unstable(batch, &open.iter().copied().collect()),
                    None => lookup.skip(is_end_of_log),
                }
            }
            Vec::from_iter(lookup.outcomes.into_values())
        };
        assert_eq!(outcomes(&[(8, 0), (7, 5)], false), [Open, Aborted, Committed, Open]);
        assert_eq!(outcomes(&[], true), [Open, Aborted, Committed, Open]);
        assert_eq!(outcomes(&[], false), [Aborted, Committed]);
    }
}
