//! A log as the local tier of a partition. [`crate::remote`] decides what is copied from it, and where it starts.

use super::{Log, LogSlice};
use crate::error::LogError;
use crate::remote::{Block, LocalHistory, LocalSegment};
use crate::segment::Segment;
use protocol::ids::{Offset, WallMillis};
use protocol::record_batch::BatchHeader;
use runtime::disk::{File, FileSlice};
use std::ops::Range;

impl Log {
    /// Returns what a manifest is compared with.
    pub fn local_history(&self) -> LocalHistory {
        LocalHistory { offsets: self.log_start_offset..self.log_end_offset(), epochs: self.epochs.clone() }
    }

    /// Describes the segments that have offsets from the log start offset on.
    pub fn local_segments(&self) -> Vec<LocalSegment> {
        let first_present = &self.present_segments()[0];
        let describe = |segment: &Segment| {
            // Missing first segments have no timestamps, and expire with the next one.
            let dated = if segment.base_offset < first_present.base_offset { first_present } else { segment };
            LocalSegment {
                start_offset: segment.base_offset.max(self.log_start_offset),
                end_offset: segment.end_offset,
                size: segment.size,
                largest_timestamp: dated.largest_timestamp(),
                base_offset: segment.base_offset,
                is_active: segment.base_offset == self.active_base_offset(),
            }
        };
        self.segments.iter().map(describe).filter(|segment| segment.start_offset < segment.end_offset).collect()
    }

    /// Takes the place of [`Self::apply_retention`] in a log whose start offset is set from outside, and returns the same.
    /// Rolls the active segment if that offset is inside it, or an idle log would keep it for ever.
    ///
    /// # Errors
    /// On an I/O error, which takes the log offline.
    pub fn retire_segments(&mut self, now: WallMillis) -> Result<bool, LogError> {
        if self.active_base_offset() < self.log_start_offset {
            self.roll(now)?;
        }
        Ok(self.segments_below(self.log_start_offset) > 0)
    }
}

impl Block {
    /// Like [`Log::read`], for the batches of this block. Returns `None` instead of an empty slice.
    pub fn read(&self, offsets: Range<Offset>, bytes_max: usize, at_least_one: bool) -> Option<LogSlice> {
        let (positions, next_offset) = self.select(offsets, bytes_max, at_least_one)?;
        let first = BatchHeader::parse(&self.bytes[positions.clone()]).expect("the block was parsed when it arrived");
        let file = File::in_memory(self.bytes.clone());
        let slice = FileSlice { file, position: positions.start as u64, length: positions.len() as u64 };
        Some(LogSlice::downloaded(slice, first.base_offset..next_offset))
    }
}
