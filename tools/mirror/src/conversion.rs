//! Pure. Turns the response to a `read_committed` fetch into the batches of a mirror.
//!
//! | In the source | In the mirror |
//! |---|---|
//! | Committed records | The same batch without its producer. It is not decompressed. |
//! | Markers and aborted records | One gap marker for each run of them |
//! | Offsets that compaction has removed | The next batch starts earlier. A gap marker if there is none, or for over 2^30 |
//! | The offsets before the source's start | The *lead-in*: gap markers without a source epoch |
//!
//! Markers are avoided where the source has none, because kafka-go's `Reader` returns them as messages.

use bytes::{Bytes, BytesMut};
use collections::SortedSet;
use protocol::{
    ids::{LeaderEpoch, Offset, ProducerId, WallMillis},
    messages::fetch_response::AbortedTransaction,
    record_batch::{
        BatchError, BatchHeader, EndTransactionMarker, MAGIC, MAGIC_AT, batches, check_crc,
        mirroring::{OFFSETS_MAX, gap_marker, mirrored, source_epoch, starting_at},
    },
};
use runtime::mutant;
use std::cmp::Reverse;

const NO_TIMESTAMP: WallMillis = WallMillis(-1);

/// Where a mirror ends, and with what.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MirrorEnd {
    pub offset: Offset,
    /// The source's leader epoch of the last batch, unless the mirror has no batch of the source.
    pub source_epoch: Option<LeaderEpoch>,
    /// The largest timestamp of that batch.
    pub timestamp: WallMillis,
}

impl MirrorEnd {
    pub fn without_batch(offset: Offset) -> Self {
        Self { offset, source_epoch: None, timestamp: NO_TIMESTAMP }
    }

    #[mutant("mirror-skips-validation-after-restart", source_epoch(header) => None)]
    pub fn after_mirrored(header: &BatchHeader) -> Self {
        Self { offset: header.next_offset(), source_epoch: source_epoch(header), timestamp: header.max_timestamp }
    }
}

/// Batches that continue a mirror.
#[derive(Debug)]
pub(crate) struct MirroredBatches {
    pub bytes: Bytes,
    /// The mirror's end once they are appended.
    pub end: MirrorEnd,
    /// Where the next fetch starts then. Compaction has removed the offsets from `end` up to there.
    pub position: MirrorEnd,
    /// Whether compaction has removed any of their records from the source.
    pub has_removals: bool,
}

/// Returns the next batch of a lead-in that ends at `start`.
pub(crate) fn lead_in(from: Offset, start: Offset) -> MirroredBatches {
    let to = from.plus(OFFSETS_MAX.min(start.0 - from.0));
    let bytes = gap_marker(from..to, LeaderEpoch::UNKNOWN, NO_TIMESTAMP).freeze();
    let end = MirrorEnd::without_batch(to);
    MirroredBatches { bytes, end, position: end, has_removals: false }
}

/// Converts the records of a fetch at `position`, or as many as one append can span, for a mirror that ends at `from`.
/// `stable_end` is the source's last stable offset.
///
/// # Errors
/// A batch is corrupt, or has an old format.
#[mutant("mirror-copies-aborted", is_aborted => false)]
pub(crate) fn convert(
    from: MirrorEnd,
    position: MirrorEnd,
    stable_end: Offset,
    fetched: &[u8],
    aborted: &[AbortedTransaction],
) -> Result<MirroredBatches, BatchError> {
    // A message of an old format can be shorter than a header, and would pass for an incomplete batch.
    if let Some(magic) = fetched.get(MAGIC_AT).map(|byte| *byte as i8).filter(|magic| *magic != MAGIC) {
        return Err(BatchError::BadMagic { magic });
    }

    let mut transactions = AbortTracker::new(aborted);
    let mut writer =
        BatchWriter { bytes: BytesMut::new(), written: from, read: position, has_passed_transaction: false };
    let mut has_removals = false;
    for batch in batches(fetched) {
        let (header, batch) = batch?;
        let BatchHeader { record_count, last_offset_delta, .. } = header;
        check_crc(&header, batch)?;
        if !(0..OFFSETS_MAX).contains(&i64::from(last_offset_delta)) {
            return Err(BatchError::BadCount { record_count, last_offset_delta });
        }
        let is_aborted = transactions.is_aborted(&header, batch);
        if header.next_offset() <= writer.read.offset {
            continue;
        }

        has_removals |= header.base_offset > writer.read.offset;
        has_removals |= !header.is_control() && record_count <= last_offset_delta;
        if header.next_offset().0 - from.offset.0 > OFFSETS_MAX {
            if writer.bytes.is_empty() {
                writer.skip_to(header.base_offset.min(from.offset.plus(OFFSETS_MAX)), &header);
                writer.mark_gap();
            }
            break;
        }
        if record_count == 0 {
            writer.read = after_source(&header);
        } else if header.is_control() || is_aborted {
            writer.read = after_source(&header);
            writer.has_passed_transaction = true;
        } else {
            writer.copy(&header, batch)?;
        }
    }

    // A response often ends with a batch that the cleaner has emptied. Its offsets wait for the next batch, if there is one.
    if writer.has_passed_transaction || writer.read.offset >= stable_end {
        writer.mark_gap();
    }
    Ok(MirroredBatches { bytes: writer.bytes.freeze(), end: writer.written, position: writer.read, has_removals })
}

/// Kafka writes -1 if it has converted a batch from an old format. In a mirror, that would mean a lead-in.
fn epoch_of(header: &BatchHeader) -> LeaderEpoch {
    header.leader_epoch.max(LeaderEpoch(0))
}

fn after_source(header: &BatchHeader) -> MirrorEnd {
    MirrorEnd { offset: header.next_offset(), source_epoch: Some(epoch_of(header)), timestamp: header.max_timestamp }
}

/// Collects mirrored batches. The offsets between `written` and `read` have no record to copy.
struct BatchWriter {
    bytes: BytesMut,
    written: MirrorEnd,
    read: MirrorEnd,
    /// Whether those offsets have a marker or an aborted record.
    has_passed_transaction: bool,
}

impl BatchWriter {
    /// Passes removed offsets before the batch `next`.
    fn skip_to(&mut self, offset: Offset, next: &BatchHeader) {
        if offset > self.read.offset {
            self.read = MirrorEnd { offset, source_epoch: Some(epoch_of(next)), ..self.read };
        }
    }

    fn mark_gap(&mut self) {
        if self.written.offset < self.read.offset {
            let epoch = self.read.source_epoch.expect("only a batch of the source moves the position");
            self.bytes.extend_from_slice(&gap_marker(
                self.written.offset..self.read.offset,
                epoch,
                self.read.timestamp,
            ));
            self.written = self.read;
        }
        self.has_passed_transaction = false;
    }

    #[mutant("mirror-stores-epoch-late", epoch => self.written.source_epoch.unwrap_or(epoch))]
    #[mutant("mirror-keeps-producer-id", mirrored(header, batch, epoch) => BytesMut::from(batch))]
    fn copy(&mut self, header: &BatchHeader, batch: &[u8]) -> Result<(), BatchError> {
        if self.has_passed_transaction {
            self.mark_gap();
        }

        let epoch = epoch_of(header);
        let mut copy = mirrored(header, batch, epoch);
        self.read = after_source(header);
        if header.base_offset != self.written.offset {
            let Some(moved) = starting_at(&copy, self.written.offset)? else { return Ok(()) };
            copy = moved;
        }
        self.bytes.extend_from_slice(&copy);
        self.written = self.read;
        Ok(())
    }
}

/// Follows the aborted transactions through a fetch response, as a consumer does (`CompletedFetch`).
struct AbortTracker {
    /// The first offset and the producer of those that have not begun, the next one last.
    ahead: Vec<(Offset, ProducerId)>,
    open: SortedSet<ProducerId>,
}

impl AbortTracker {
    fn new(aborted: &[AbortedTransaction]) -> Self {
        let mut ahead = Vec::new();
        for transaction in aborted {
            ahead.push((Offset(transaction.first_offset), ProducerId::from(transaction.producer_id)));
        }
        ahead.sort_by_key(|transaction| Reverse(*transaction));
        Self { ahead, open: SortedSet::new() }
    }

    fn is_aborted(&mut self, header: &BatchHeader, batch: &[u8]) -> bool {
        while let Some((_, producer)) = self.ahead.pop_if(|(first, _)| *first <= header.last_offset()) {
            self.open.insert(producer);
        }
        if header.is_control() && EndTransactionMarker::from_batch(batch).is_some_and(|end| !end.result.is_commit()) {
            self.open.remove(&header.producer_id);
        }
        header.is_transactional() && self.open.contains(&header.producer_id)
    }
}

#[cfg(test)]
mod tests;
