//! Pure. A lookup by timestamp in the remote tier. It narrows down from objects to blocks to batches by their largest
//! timestamps. Those are only upper bounds, because the record may be deleted, so it may need several of each.

use super::{Block, BlockEntry, ObjectIndex, RemoteObject};
use crate::cleaner::DECOMPRESSED_BYTES_MAX;
use crate::log::{TimestampAndOffset, timestamps_of};
use protocol::ids::{Offset, WallMillis};
use protocol::record_batch::{DecompressedBatch, batches};
use std::{cmp::Reverse, ops::Range};

/// The state of a lookup.
#[derive(Clone, Debug)]
pub struct RemoteSearch {
    /// The first record with at least this timestamp wins. With `None`, the first with the largest timestamp does.
    pub timestamp: Option<WallMillis>,
    /// The offsets that only the remote tier has.
    pub offsets: Range<Offset>,
    /// The best record so far. At first, it is the result of the local log.
    pub best: Option<TimestampAndOffset>,
}

/// The lower rank wins.
type Rank = (Reverse<WallMillis>, Offset);

impl RemoteSearch {
    /// Returns the objects that may have a better record, the most promising first.
    pub fn candidate_objects(&self, objects: &[RemoteObject]) -> Vec<RemoteObject> {
        let mut candidates: Vec<_> = objects.iter().copied().filter(|object| self.needs_object(object)).collect();
        candidates.sort_by_key(|object| self.rank(object.largest_timestamp, object.id.start_offset));
        candidates
    }

    /// Returns the blocks of an object, the most promising first.
    pub fn candidate_blocks(&self, index: &ObjectIndex) -> Vec<BlockEntry> {
        let mut candidates = index.blocks.clone();
        candidates.sort_by_key(|block| self.rank(block.largest_timestamp, block.offsets.start));
        candidates
    }

    /// Returns whether an object may have a better record than the best so far.
    pub fn needs_object(&self, object: &RemoteObject) -> bool {
        self.may_improve(object.largest_timestamp, object.id.start_offset..object.end_offset)
    }

    /// Like [`Self::needs_object`], for a block.
    pub fn needs_block(&self, block: &BlockEntry) -> bool {
        self.may_improve(block.largest_timestamp, block.offsets.clone())
    }

    /// Looks at the records of a block. Like the local log, it skips a batch that cannot be decoded.
    #[must_use]
    pub fn scan(mut self, block: &Block) -> Self {
        let mut candidates: Vec<_> = batches(&block.bytes).flatten().collect();
        candidates.sort_by_key(|(header, _)| self.rank(header.max_timestamp, header.base_offset));

        for (header, bytes) in candidates {
            if !self.may_improve(header.max_timestamp, header.base_offset..header.next_offset()) {
                continue;
            }
            let Ok(batch) = DecompressedBatch::decompress_and_validate(bytes, DECOMPRESSED_BYTES_MAX) else { continue };
            for record in timestamps_of(header, &batch) {
                if self.may_improve(record.timestamp, record.offset..record.offset.plus(1)) {
                    self.best = Some(record);
                }
            }
        }
        self
    }

    fn may_improve(&self, largest: WallMillis, offsets: Range<Offset>) -> bool {
        let overlaps = offsets.start.max(self.offsets.start) < offsets.end.min(self.offsets.end);
        overlaps
            && largest >= self.timestamp.unwrap_or(WallMillis(0))
            && self.best.is_none_or(|best| self.rank(largest, offsets.start) < self.rank(best.timestamp, best.offset))
    }

    fn rank(&self, timestamp: WallMillis, offset: Offset) -> Rank {
        (Reverse(self.timestamp.unwrap_or(timestamp)), offset)
    }
}
