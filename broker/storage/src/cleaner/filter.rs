//! Pure. The record filter of log compaction: decides which records of a batch are retained.
//!
//! The rules are those of `Cleaner.cleanInto`, `Cleaner.shouldRetainRecord` and `MemoryRecords.filterTo`:
//!
//! - only the latest record of each key is retained; records above the end of the offset map are left unchanged;
//! - a tombstone gets a delete horizon when it is first compacted, and is removed once that has passed (KIP-534); so is
//!   the marker of a transaction that has no records left;
//! - the records of an aborted transaction are removed immediately;
//! - a tombstone whose transaction has an unknown outcome gets no delete horizon, because the older records remain;
//! - the last batch of each active producer is retained, empty if necessary, to preserve its sequence number. The last
//!   batch of a segment and the last batch below the first uncleanable offset are retained too, to preserve their end
//!   offsets.
//!
//! While a replica is out of sync, no tombstone or marker gets a delete horizon or expires: see
//! `broker/src/partition/replica/compaction.rs`.
//!
//! Two rules are specific to gregor. The earlier batches that an idempotent producer may still retry are retained too,
//! empty if necessary. Otherwise a new replica would not recognize the retry, and would respond with
//! `OUT_OF_ORDER_SEQUENCE_NUMBER` (invariant `errors_are_justified`).
//!
//! The first batch of each leader epoch is also retained, empty if necessary. A new replica learns epoch start offsets
//! from the batches that it fetches. If it learned one that is too high and became leader, a returning follower would
//! keep uncommitted records of the previous epoch (KIP-101; invariant `follower_log_is_leader_prefix`).
//!
//! **Limitation.** As in Kafka, this can still happen if the epoch's first batch is below the log start offset, or if
//! an older cleaner removed it.

use super::{
    offset_map::OffsetMap,
    transactions::{CleanedTransactions, Outcome},
};
use crate::producer_state::{ProducerState, RecentBatches};
use bytes::BytesMut;
use collections::SortedMap;
use protocol::{
    ids::{Offset, ProducerEpoch, ProducerId, WallMillis},
    internal::CompactionState,
    record_batch::{BatchError, BatchHeader, DecompressedBatch, EndTransactionMarker, RecordView, empty_batch},
};
use runtime::mutant;

/// The batch that must be retained so that a producer's state can be rebuilt from the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LastRecord {
    /// The last of these data batches.
    Data(RecentBatches),
    /// A transaction marker of this epoch, in which the producer wrote no data.
    Marker(ProducerEpoch),
}

/// The last batch of each active producer.
#[derive(Debug, Default)]
pub(crate) struct LastRecords(SortedMap<ProducerId, LastRecord>);

impl LastRecords {
    /// Captures the last batches from the current producer state (`UnifiedLog.lastRecordsOfActiveProducers`).
    pub fn of(producers: &ProducerState) -> Self {
        let last = |(producer_id, entry): (ProducerId, &crate::producer_state::ProducerEntry)| {
            let marker = LastRecord::Marker(entry.producer_epoch);
            (producer_id, entry.last_batch().map_or(marker, |_| LastRecord::Data(entry.batches)))
        };
        Self(producers.iter().map(last).collect())
    }

    #[mutant(
        "empty-batch-kept-by-sequence",
        batch.last_offset == header.last_offset() => batch.last_sequence == header.last_sequence()
    )]
    fn retains(&self, header: &BatchHeader) -> bool {
        match self.0.get(&header.producer_id) {
            Some(LastRecord::Data(batches)) => {
                // A transaction is compacted only after it has ended, and then its batches are no longer retried.
                let retained = if header.is_transactional() { 1 } else { usize::MAX };
                batches.as_slice().iter().rev().take(retained).any(|batch| batch.last_offset == header.last_offset())
            }
            Some(LastRecord::Marker(epoch)) => header.is_control() && header.producer_epoch == *epoch,
            None => false,
        }
    }
}

/// The filter parameters that apply to all batches of one compaction.
pub(crate) struct RecordFilter {
    pub now: WallMillis,
    /// `delete.retention.ms`: how long tombstones are retained.
    pub delete_retention_ms: i64,
    /// Whether tombstones and markers get delete horizons, and are removed after them.
    pub expires: bool,
    /// The offset at which compaction stops.
    pub first_uncleanable: Offset,
    pub producers: LastRecords,
    /// The maximum decompressed size of a batch, in bytes.
    pub budget: usize,
}

/// The result of filtering one batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FilterResult {
    /// The batch is retained unchanged.
    Retain,
    /// The batch is replaced by these bytes.
    Rewrite(BytesMut),
    /// The batch is removed.
    Delete,
}

/// A batch as stored in the log, with the context that the filter needs.
#[derive(Clone, Copy)]
pub(crate) struct StoredBatch<'a> {
    pub header: &'a BatchHeader,
    pub bytes: &'a [u8],
    /// The decoded marker, if the batch ends a transaction.
    pub marker: Option<EndTransactionMarker>,
    /// Whether this is the last batch of the cleaned segment.
    pub is_last: bool,
    /// Whether this is the first batch of a leader epoch other than 0, by the batches or by the checkpoint.
    pub starts_epoch: bool,
}

impl RecordFilter {
    /// Filters the next batch of the log, and calls `on_removed` with the offset of each removed record.
    ///
    /// # Errors
    /// If the batch cannot be decoded or rebuilt.
    #[mutant("marker-key-dedupe", is_marker => false)]
    #[mutant("tombstone-never-expires", tombstones && is_mapped => false)]
    pub fn apply(
        &self,
        batch: &StoredBatch<'_>,
        map: &OffsetMap,
        transactions: &mut CleanedTransactions,
        on_removed: &mut impl FnMut(Offset),
    ) -> Result<FilterResult, BatchError> {
        let header = batch.header;
        let outcome = (!header.is_control()).then(|| transactions.on_data(header));
        let can_discard = match outcome {
            Some(outcome) => outcome == Outcome::Aborted,
            None => transactions.on_control(header, batch.marker),
        };
        // The offset map does not cover this batch, so it does not even get a delete horizon.
        if header.base_offset > map.latest() || header.next_offset() > self.first_uncleanable {
            return Ok(FilterResult::Retain);
        }
        let discards = can_discard && (!header.is_control() || self.is_expired(header));
        let retain_empty = (header.has_producer_id() && self.producers.retains(header))
            || header.next_offset() == self.first_uncleanable
            || batch.is_last
            || batch.starts_epoch
            || crate::log::is_hole(header);
        let unpacked = DecompressedBatch::decompress(batch.bytes, self.budget)?;
        let mut kept = Vec::new();
        let mut tombstones = false;
        let mut count = 0;
        let newest_offsets = map.get_all(unpacked.records().map(|record| record.ok()?.key));
        for (record, newest) in unpacked.records().zip(newest_offsets) {
            let record = record?;
            let offset = header.base_offset.plus(i64::from(record.offset_delta));
            let is_marker = header.is_control();
            let is_above_map = offset > map.latest();
            let keep = !discards && (is_marker || is_above_map || self.should_retain(header, &record, offset, newest));
            kept.push(keep);
            if keep {
                count += 1;
                tombstones |= record.value.is_none();
            } else {
                on_removed(offset);
            }
        }
        if count == 0 {
            return Ok(match (retain_empty, header.record_count) {
                (true, 0) => FilterResult::Retain,
                (true, _) => FilterResult::Rewrite(empty_batch(header)),
                (false, _) => FilterResult::Delete,
            });
        }
        // A batch has a single delete horizon. If the map covers only part of the batch, some tombstones would expire
        // too early.
        let is_mapped = header.last_offset() <= map.latest() && outcome != Some(Outcome::Unknown);
        let needs_horizon = tombstones && is_mapped || (can_discard && header.is_control());
        runtime::mark!(
            !self.expires && tombstones && needs_horizon && header.delete_horizon().is_none(),
            "a tombstone gets no delete horizon while expiry is suspended"
        );
        let horizon = (self.expires && needs_horizon && header.delete_horizon().is_none())
            .then(|| WallMillis(self.now.0.saturating_add(self.delete_retention_ms)));
        if count == kept.len() && horizon.is_none() {
            return Ok(FilterResult::Retain);
        }
        unpacked.retain(horizon, &kept).map(FilterResult::Rewrite)
    }

    /// Adds a batch that [`Self::apply`] has changed to what the cleaned segment lacks.
    pub fn record_removal(&self, header: &BatchHeader, map: &OffsetMap, state: &mut CompactionState) {
        state.compacted_below = map.latest().plus(1).max(header.next_offset());
        if self.is_expired(header) {
            state.expiry.below = header.next_offset();
        }
    }

    /// Whether a record that the offset map covers stays. `newest` is the offset that the map has for its key.
    fn should_retain(
        &self,
        header: &BatchHeader,
        record: &RecordView<'_>,
        offset: Offset,
        newest: Option<Offset>,
    ) -> bool {
        // A record without a key predates compaction of the topic. Kafka treats it as invalid and drops it.
        if record.key.is_none() {
            return false;
        }
        let is_newest = newest.is_none_or(|newest| offset >= newest);
        is_newest && (record.value.is_some() || !self.is_expired(header))
    }

    fn is_expired(&self, header: &BatchHeader) -> bool {
        self.expires && header.delete_horizon().is_some_and(|horizon| horizon <= self.now)
    }
}
