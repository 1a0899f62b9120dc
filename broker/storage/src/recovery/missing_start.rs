//! Finds out whether a log's first segments are missing. `broker/storage/src/log/missing_start.rs` says what follows.

use super::{LogLoader, remove_if_present};
use crate::{
    durability::EPOCHS_FILE,
    error::LogError,
    leader_epochs::LeaderEpochs,
    markers::Marker,
    segment::{Segment, file_order, stem, suffixes},
};
use protocol::ids::Offset;
use runtime::disk::OpenMode;

impl LogLoader {
    /// Creates an empty segment in place of missing ones at the start of the log. It has no indexes, unlike one that has
    /// rolled, so later starts do not take it for a torn write. Returns the end of the missing segments.
    pub(super) fn find_missing_start(
        &mut self,
        bases: &mut Vec<Offset>,
        epochs: Option<&LeaderEpochs>,
    ) -> Result<Option<Offset>, LogError> {
        let start = self.expected_start(bases, epochs);
        if bases.first().is_none_or(|first| start.is_some_and(|start| start < *first)) {
            let base = start.unwrap_or(Offset::ZERO);
            for suffix in suffixes() {
                remove_if_present(&self.disk, &format!("{}.{suffix}", stem(&self.directory, base)))?;
            }
            self.transaction_indexes.remove(&base);
            file_order::order_changes(&self.disk, &self.directory)?;
            Segment::open(&self.disk, &self.directory, base, OpenMode::CreateNew, self.now)?;
            bases.insert(0, base);
            self.dir_changed = true;
        }
        let [first, second, ..] = bases[..] else { return Ok(None) };
        let stem = stem(&self.directory, first);
        let has_index = ["index", "timeindex"].iter().any(|suffix| self.disk.exists(&format!("{stem}.{suffix}")));
        if !has_index && Segment::open(&self.disk, &self.directory, first, OpenMode::Existing, self.now)?.size == 0 {
            tracing::warn!(directory = self.directory, below = %second, "the first segments of the log are missing");
            return Ok(Some(second));
        }
        Ok(None)
    }

    /// Returns where the log should start: at its first leader epoch or its checkpointed start offset, whichever is later.
    /// Returns `None` if that is unknown, as with a corrupt `leader-epoch-checkpoint`. The log then starts at its first
    /// segment, as in Kafka.
    fn expected_start(&self, bases: &[Offset], epochs: Option<&LeaderEpochs>) -> Option<Offset> {
        if let Some(epochs) = epochs {
            let first = epochs.entries().first()?;
            return Some(first.start_offset.max(self.log_start_offset));
        }
        // An operator who removes files by age removes this one too. So does a full truncation.
        let is_removed = !self.disk.exists(&format!("{}/{EPOCHS_FILE}", self.directory));
        let may_be_truncated = bases.is_empty() || self.has(Marker::Truncated(Offset::ZERO));
        runtime::mark!(
            !is_removed && !may_be_truncated && bases[0] > self.log_start_offset,
            "a log with a corrupt epoch checkpoint starts at its first segment"
        );
        (is_removed && !may_be_truncated).then_some(self.log_start_offset)
    }
}
