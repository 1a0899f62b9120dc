//! What a log shows to the simulator, which compares it with the files on the disk at that instant.
//!
//! A log shows its derived state after each change that rewrites it, and the promises that no [event](crate::event) stands
//! for. Nothing here runs on a real node, and nothing here reads through a disk's faults.

use crate::{Log, ProducerState, segment::Segment};
use protocol::ids::{Offset, TopicPartition, WallMillis};
use runtime::{
    disk::Disk,
    observe::{self, Digest, Event},
};
use std::{fmt, ops::RangeBounds};

/// Something that a log shows, with the place of its files.
#[derive(Debug)]
pub struct ShownLog {
    /// The log directory.
    pub disk: Disk,
    /// The log's own directory in it, or that of its quarantined records.
    pub directory: String,
    /// The log's partition.
    pub partition: TopicPartition,
    /// What it shows.
    pub claim: LogClaim,
}

impl Event for ShownLog {
    fn kind(&self) -> &'static str {
        "log-shown"
    }

    fn digest(&self, _into: &mut Digest) {}
}

/// What a broker holds to be true of a log's files.
#[derive(Debug)]
pub enum LogClaim {
    /// This state follows from the log's batches.
    Derived(DerivedState),
    /// The compacted segments below this offset are durable.
    Compacted(Offset),
    /// The checkpointed log start offset is at least this, so DeleteRecords may succeed.
    RecordsDeleted(Offset),
    /// The directory is a durable copy of records that the log may now truncate.
    Quarantined,
}

/// The changes after which a log shows its derived state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rewrite {
    /// The log was opened, after a clean shutdown or by log recovery.
    Opening,
    /// A segment was closed, and a producer snapshot written.
    Roll,
    /// The log lost its tail, or all its records.
    Truncation,
    /// A cleaned segment has replaced others.
    Compaction,
    /// The first segments were deleted.
    Deletion,
    /// A transaction index was rebuilt.
    IndexRepair,
    /// An empty log got the state of the earlier producers.
    Seeding,
    /// The log has taken the place of another one, in a move or a repair.
    Replacement,
}

impl fmt::Display for Rewrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Opening => "opening",
            Self::Roll => "roll",
            Self::Truncation => "truncation",
            Self::Compaction => "compaction",
            Self::Deletion => "deletion of segments",
            Self::IndexRepair => "repair of an index",
            Self::Seeding => "transfer of producer state",
            Self::Replacement => "move or repair",
        })
    }
}

/// What a log has derived from its batches.
#[derive(Clone, Debug)]
pub struct DerivedState {
    /// The change that has just been made.
    pub after: Rewrite,
    /// The offset after the last record.
    pub log_end_offset: Offset,
    /// The segments that the change may have affected, in order.
    pub segments: Vec<SegmentIndexes>,
    /// The producer state at the log end offset.
    pub producers: ProducerState,
}

/// What a log has derived from the batches of one segment. Indexes are in the format of their files.
#[derive(Clone, Debug, Default)]
pub struct SegmentIndexes {
    /// The offset that names the segment's files.
    pub base_offset: Offset,
    /// The size in bytes. The file is longer until a truncation has reached it.
    pub size: usize,
    /// The offset index, or `None` if lookups read its file.
    pub offset_index: Option<Vec<u8>>,
    /// The time index, or `None` if lookups read its file.
    pub time_index: Option<Vec<u8>>,
    /// The entries of the transaction index that a lookup finds.
    pub transaction_index: Vec<u8>,
    /// The last offset and the position of each batch that lookups find without an index.
    pub cached_batches: Vec<(Offset, usize)>,
    /// The timestamp of the first batch, from which `segment.ms` counts.
    pub first_timestamp: Option<WallMillis>,
    /// The largest timestamp, by which retention goes, or -1.
    pub largest_timestamp: WallMillis,
}

impl Log {
    /// Shows the derived state of the whole log to the simulator.
    pub fn show_derived_state(&self, after: Rewrite) {
        self.show_segments(after, ..);
    }

    /// Like [`Self::show_derived_state`], with only the segments that have these base offsets. A log that has failed or
    /// is read-only claims nothing.
    pub(crate) fn show_segments(&self, after: Rewrite, bases: impl RangeBounds<Offset>) {
        if self.is_offline() || self.is_read_only {
            return;
        }
        self.show(|| {
            let searched: Vec<Offset> =
                self.segments_with_aborts_from(Offset::ZERO).map(|segment| segment.base_offset).collect();
            let shown = self.segments.iter().filter(|segment| bases.contains(&segment.base_offset));
            let segments = shown.map(|segment| indexes_of(segment, searched.contains(&segment.base_offset))).collect();
            let log_end_offset = self.log_end_offset();
            LogClaim::Derived(DerivedState { after, log_end_offset, segments, producers: self.producers.clone() })
        });
    }

    pub(crate) fn show(&self, claim: impl FnOnce() -> LogClaim) {
        observe::show(|| ShownLog {
            disk: self.disk.clone(),
            directory: self.directory.clone(),
            partition: self.partition,
            claim: claim(),
        });
    }
}

/// `is_searched` says whether a lookup of aborted transactions considers the segment.
fn indexes_of(segment: &Segment, is_searched: bool) -> SegmentIndexes {
    let cached = segment.cached_batches().map(|batch| (batch.next_offset.plus(-1), batch.position as usize));
    SegmentIndexes {
        base_offset: segment.base_offset,
        size: segment.size as usize,
        offset_index: segment.offset_index.encode(),
        time_index: segment.time_index.encode(),
        transaction_index: if is_searched { segment.transaction_index.peek() } else { Vec::new() },
        cached_batches: cached.collect(),
        first_timestamp: segment.first_timestamp,
        largest_timestamp: segment.largest.timestamp,
    }
}
