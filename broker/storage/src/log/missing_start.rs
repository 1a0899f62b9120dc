//! A log whose first segments are missing, typically because an operator has removed them from a full disk.
//!
//! One empty segment stands for them until the log start offset passes it. Retention deletes it with the next segment.
//! The log stays writable, because nothing that it derives depends on them, as it does not on deleted segments.
//!
//! In a compacted or an internal topic they are damage, because old records are current state there. In any other topic
//! they are *removed*, and need no repair (`broker/src/partition/replica/removed_segments.rs`). A log that lacks a later segment,
//! or all of them, is always damaged.

use super::Log;
use crate::{
    directory,
    error::LogError,
    segment::{Segment, file_order},
};
use collections::SortedSet;
use protocol::ids::{Offset, WallMillis};
use protocol::topic_name;
use runtime::disk::OpenMode;

impl Log {
    /// Returns the segments without the one that stands for missing ones. There is at least one.
    pub(crate) fn present_segments(&self) -> &[Segment] {
        match &self.segments[..] {
            [first, _, ..] if first.size == 0 && !first.damage.is_empty() => &self.segments[1..],
            all => all,
        }
    }

    /// Whether missing first segments count as removed rather than as damage.
    pub fn allows_removal(&self) -> bool {
        let is_internal =
            directory::parse_name(&self.directory).is_some_and(|(topic, _)| topic_name::is_internal(topic));
        self.config.deletes && !self.config.compacts && !is_internal
    }

    /// Returns the end of the missing first segments, if it is above the log start offset.
    pub fn missing_below(&self) -> Option<Offset> {
        let first = self.present_segments()[0].base_offset;
        (first > self.log_start_offset.max(self.segments[0].base_offset)).then_some(first)
    }

    /// Like [`Self::missing_below`], if those segments count as removed.
    pub fn removed_below(&self) -> Option<Offset> {
        self.missing_below().filter(|_| self.allows_removal())
    }

    /// Like [`Self::is_damaged`], but ignores missing first segments.
    pub fn is_damaged_after_start(&self) -> bool {
        self.is_read_only || self.present_segments().iter().any(|segment| !segment.damage.is_empty())
    }

    /// Like [`Self::is_damaged`], but ignores removed segments.
    pub fn needs_repair(&self) -> bool {
        self.is_damaged_after_start() || self.is_damaged() && !self.allows_removal()
    }

    /// Closes the first segments if another process has removed their `.log` files, which only then frees their space.
    /// Returns whether there were any. Blocks.
    ///
    /// # Errors
    /// On an I/O error, which takes the log offline.
    pub fn close_missing_segments(&mut self, now: WallMillis) -> Result<bool, LogError> {
        let present = self.present_segments();
        let closed = &present[..present.len() - 1];
        if self.is_offline() || closed.first().is_none_or(|first| self.disk.exists(&first.path("log"))) {
            return Ok(false);
        }
        // Only a listing tells a missing file from a failing disk.
        let Ok(entries) = self.disk.list(&self.directory) else { return Ok(false) };
        let paths: SortedSet<String> =
            entries.iter().map(|entry| format!("{}/{}", self.directory, entry.name)).collect();
        let missing = closed.iter().take_while(|segment| !paths.contains(&segment.path("log")));
        let Some(below) = missing.last().map(|segment| segment.end_offset) else { return Ok(false) };
        tracing::warn!(directory = self.directory, %below, "the first segments of the log are missing");
        self.cancel_compaction();
        let replaced = self.replace_segments_below(below, now);
        self.offline_on_error(replaced)?;
        self.assert_invariants();
        Ok(true)
    }

    fn replace_segments_below(&mut self, below: Offset, now: WallMillis) -> Result<(), LogError> {
        let count = self.segments.partition_point(|segment| segment.base_offset < below);
        for segment in &self.segments[..count] {
            file_order::remove_segment(&self.disk, &self.directory, segment.base_offset)?;
            self.snapshots.remove(&segment.base_offset);
        }
        file_order::order_changes(&self.disk, &self.directory)?;
        let base = self.segments[0].base_offset;
        let mut empty = Segment::open(&self.disk, &self.directory, base, OpenMode::CreateNew, now)?;
        empty.mark_missing(below);
        self.segments.splice(..count, [empty]);
        self.segments_with_aborts = self.segments_with_aborts.split_off(&below);
        self.durability.dir_changed();
        Ok(())
    }
}
