//! The log's side of compaction ([`crate::cleaner`]): the cleanable range, and the swap of cleaned segments for old
//! ones.
//!
//! The swap is a sequence of renames, whose order a power loss preserves ([`file_order`]). Until the new log file has its
//! `.swap` name the old segments are intact; after that, recovery completes the swap (`LocalLog.replaceSegments`,
//! `LogLoader.removeTempFilesAndCollectSwapFiles`).

use super::{Log, deletion::DeletedFiles};
use crate::{
    cleaner::{
        CLEANED_SUFFIX, CleanError, CleanedSegment, CleanerConfig, DECOMPRESSED_BYTES_MAX, LogCompaction, LogIdentity,
        SWAP_SUFFIX, SourceSegment,
        filter::{LastRecords, RecordFilter},
        policy::{self, CleanableRange, CleanerSegmentInfo, LogOffsets},
    },
    durability::{SyncPlan, SyncTask},
    error::{AppendError, LogError},
    event::LogEvent,
    inspection::{LogClaim, Rewrite},
    markers::Marker,
    segment::{Segment, file_order},
};
use protocol::{
    ids::{Offset, WallMillis},
    internal::CompactionState,
    record_batch::{BatchHeader, validate_replicated},
};
use runtime::mutant;
use std::{
    ops::Range,
    sync::{Arc, atomic::Ordering},
};

impl Log {
    /// Returns the offset below which each key has one record, for the cleaner checkpoint.
    pub fn first_dirty_offset(&self) -> Offset {
        self.first_dirty_offset
    }

    /// Restores the first dirty offset of a newly opened log from the cleaner checkpoint.
    pub fn set_first_dirty_offset(&mut self, checkpointed: Offset) {
        // The cleaner never reaches the active segment, so a higher offset is that of a log that this one has replaced.
        self.first_dirty_offset = if checkpointed <= self.active().base_offset { checkpointed } else { Offset::ZERO };
        // The checkpoint may be older than the last truncation.
        self.first_dirty_offset = self.first_dirty_offset.min(self.truncated_to.unwrap_or(checkpointed));
    }

    /// Returns what compaction has removed from this log, or from those that it has copied from.
    pub fn compaction_state(&self) -> CompactionState {
        self.compaction
    }

    /// Records the state that the log has once it appends records of another one. Await the task before that append.
    ///
    /// # Errors
    /// On an I/O error, which takes the log offline.
    pub fn set_compaction_state(&mut self, state: CompactionState) -> Result<SyncTask, LogError> {
        if state == self.compaction {
            return Ok(SyncTask::done());
        }
        self.allow_gaps()?;
        self.store_compaction_state(state)?;
        self.durability.block_until_dir_synced();
        Ok(self.durability.task(SyncPlan { dir: true, ..SyncPlan::default() }))
    }

    pub(super) fn store_compaction_state(&mut self, state: CompactionState) -> Result<(), LogError> {
        if state != self.compaction {
            self.check_online()?;
            let old = Marker::Compaction(self.compaction);
            self.offline_on_error(Marker::Compaction(state).replace(old, &self.disk, &self.directory))?;
            self.durability.dir_changed();
            self.compaction = state;
        }
        Ok(())
    }

    /// Whether the log may have offset gaps between batches.
    pub fn has_gaps(&self) -> bool {
        self.gaps
    }

    /// Allows offset gaps between batches, and records that in a marker file: a log keeps its gaps even if its topic is
    /// no longer compacted.
    ///
    /// # Errors
    /// On an I/O error, which takes the log offline.
    pub fn allow_gaps(&mut self) -> Result<(), LogError> {
        self.check_online()?;
        if self.gaps {
            return Ok(());
        }
        let marked = self.offline_on_error(Marker::Compacted.create(&self.disk, &self.directory))?;
        self.durability.register_aux_file(Offset::ZERO, marked);
        self.durability.dir_changed();
        self.gaps = true;
        Ok(())
    }

    /// Validates batches from the leader. If the leader's log was ever compacted it has offset gaps, which this log
    /// inherits.
    pub(super) fn validate_fetched(&mut self, batches: &[u8]) -> Result<Vec<BatchHeader>, AppendError> {
        let mut expected = self.log_end_offset();
        let headers = validate_replicated(batches, expected)?;
        for header in &headers {
            if header.base_offset > expected && !self.gaps {
                self.allow_gaps()?;
            }
            expected = header.next_offset();
        }
        Ok(headers)
    }

    /// Aborts a running compaction after a truncation, and marks the log as dirty from `to` on.
    pub(super) fn abort_compaction(&mut self, to: Offset) {
        self.first_dirty_offset = self.first_dirty_offset.min(to);
        self.cancel_compaction();
    }

    /// Makes a running compaction fail with `Changed` before it replaces another segment.
    pub fn cancel_compaction(&self) {
        self.truncations.fetch_add(1, Ordering::AcqRel);
    }

    /// Returns the current cleanable range, or `None` if the topic is not compacted, or the log is offline or damaged.
    pub fn cleanable(&self, high_watermark: Offset, now: WallMillis) -> Option<CleanableRange> {
        if !self.config.compacts || self.is_offline() || self.is_damaged() {
            return None;
        }
        Some(policy::cleanable(&self.segment_infos(), &self.log_offsets(high_watermark), &self.config, now))
    }

    fn log_offsets(&self, high_watermark: Offset) -> LogOffsets {
        LogOffsets {
            first_dirty: self.first_dirty_offset,
            log_start_offset: self.log_start_offset,
            log_end_offset: self.log_end_offset(),
            last_stable_offset: self.cleanable_below(high_watermark),
        }
    }

    /// Returns the last stable offset, which limits compaction because uncommitted records may still be truncated.
    #[mutant(
        "compacts-above-hw",
        self.last_stable_offset(high_watermark).min(self.log_end_offset()) => self.log_end_offset()
    )]
    fn cleanable_below(&self, high_watermark: Offset) -> Offset {
        self.last_stable_offset(high_watermark).min(self.log_end_offset())
    }

    fn segment_infos(&self) -> Vec<CleanerSegmentInfo> {
        let info = |segment: &Segment| CleanerSegmentInfo {
            base_offset: segment.base_offset,
            size: segment.size,
            index_bytes: segment.offset_index.len() as u64 * 8,
            time_index_bytes: segment.time_index.len() as u64 * 12,
            first_timestamp: segment.first_timestamp,
            largest_timestamp: segment.largest.timestamp,
        };
        self.segments.iter().map(info).collect()
    }

    /// Starts compacting the cleanable range, whether or not compaction is due. Returns `None` if [`Self::cleanable`]
    /// does.
    #[mutant("tombstone-removed-early", self.config.delete_retention_ms => 0)]
    pub fn begin_compaction(
        &self,
        cleaner: CleanerConfig,
        high_watermark: Offset,
        now: WallMillis,
    ) -> Option<LogCompaction> {
        let cleanable = self.cleanable(high_watermark, now)?;
        let source = |segment: &Segment| SourceSegment {
            base_offset: segment.base_offset,
            end_offset: segment.end_offset,
            size: segment.size,
            created: segment.created,
            file: segment.file.clone(),
            stem: segment.stem().clone(),
            gap_index: segment.gap_index.clone(),
            transaction_index: (segment.transaction_index.is_stored()).then(|| segment.transaction_index.clone()),
        };
        let filter = RecordFilter {
            now,
            delete_retention_ms: self.config.delete_retention_ms,
            expires: true,
            first_uncleanable: cleanable.first_uncleanable,
            producers: LastRecords::of(&self.producers),
            budget: DECOMPRESSED_BYTES_MAX,
        };
        Some(LogCompaction {
            disk: self.disk.clone(),
            directory: self.directory.clone(),
            config: self.config.clone(),
            cleaner,
            cleanable,
            high_watermark,
            epochs: self.epochs.clone(),
            filter,
            sources: self.segments.iter().map(source).collect(),
            snapshots: self.snapshots.range(..cleanable.first_uncleanable).copied().collect(),
            segment_infos: self.segment_infos(),
            log: LogIdentity {
                durability: self.durability.clone(),
                truncations: self.truncations.clone(),
                truncations_seen: self.truncations.load(Ordering::Acquire),
            },
            is_observed: runtime::observe::is_observed(),
            prepared: None,
        })
    }

    /// Replaces the source segments with a cleaned segment, which must have been synced. Returns the old files, which
    /// are pending deletion. Existing slices of them remain readable.
    ///
    /// # Errors
    /// `Changed` if the source segments are no longer in the log, in which case the cleaned segment is deleted. `Log`
    /// on an I/O error, which takes the log offline.
    pub fn swap_in(&mut self, cleaned: CleanedSegment) -> Result<DeletedFiles, CleanError> {
        let Some(range) = self.replaced_range(&cleaned) else {
            cleaned.discard()?;
            return Err(CleanError::Changed);
        };
        let swapped = self.swap(range, cleaned);
        Ok(self.offline_on_error(swapped)?)
    }

    fn replaced_range(&self, cleaned: &CleanedSegment) -> Option<Range<usize>> {
        if !Arc::ptr_eq(&cleaned.log.durability, &self.durability) || cleaned.log.check().is_err() {
            return None;
        }
        let first = cleaned.segment.base_offset;
        let at = self.segments.partition_point(|segment| segment.base_offset < first);
        let range = at..at + cleaned.replaced.len();
        let closed = &self.segments[..self.segments.len() - 1];
        let bases = closed.get(range.clone())?.iter().map(|segment| segment.base_offset);
        bases.eq(cleaned.replaced.iter().copied()).then_some(range)
    }

    fn swap(&mut self, range: Range<usize>, cleaned: CleanedSegment) -> Result<DeletedFiles, LogError> {
        let CleanedSegment { segment, cleaned_to: to, batches, removed, .. } = cleaned;
        self.store_compaction_state(self.compaction.joined(removed, runtime::rand::uuid().as_u64_pair().1))?;
        self.gaps = true;
        // Emit before the first rename, because the next start completes an interrupted swap.
        let partition = self.partition;
        let from = segment.base_offset;
        self.emit(|| LogEvent::Cleaned { partition, from, to, batches });
        self.rename_all(&segment, CLEANED_SUFFIX, SWAP_SUFFIX)?;
        file_order::order_changes(&self.disk, &self.directory)?;
        let mut deleted = DeletedFiles::default();
        let newest = self.snapshots.last().copied();
        for at in range.clone() {
            let base = self.segments[at].base_offset;
            self.rename_deleted(base, at == range.start || newest == Some(base), &mut deleted)?;
        }
        self.rename_all(&segment, SWAP_SUFFIX, "")?;
        runtime::sometimes!(range.len() > 1, "compaction merged several segments");
        self.segments.splice(range, [segment]);
        self.durability.dir_changed();
        self.assert_invariants();
        self.show_segments(Rewrite::Compaction, from..=from);
        Ok(deleted)
    }

    fn rename_all(&self, segment: &Segment, from: &str, to: &str) -> Result<(), LogError> {
        file_order::rename_segment_with((&self.disk, &self.directory), |suffix| {
            if !segment.has_file(suffix) {
                return Ok(());
            }
            let path = segment.path(suffix);
            let from = format!("{path}{from}");
            let to = format!("{path}{to}");
            self.disk.rename(&from, &to).map_err(|error| LogError::io("rename", from, error))
        })
    }

    /// Returns the task that makes the swaps of a compaction durable. Call it after the last swap, await the task, and
    /// then call [`Self::mark_compacted`].
    ///
    /// # Errors
    /// `Changed` if the compaction belongs to another log, or the log has been truncated since.
    pub fn end_compaction(&self, compaction: &LogCompaction) -> Result<SyncTask, CleanError> {
        self.check_unchanged(compaction)?;
        Ok(self.durability.task(SyncPlan { dir: true, ..SyncPlan::default() }))
    }

    /// Advances [`Self::first_dirty_offset`] to the end of a compaction whose swaps are durable.
    ///
    /// # Errors
    /// As [`Self::end_compaction`].
    pub fn mark_compacted(&mut self, compaction: &LogCompaction) -> Result<(), CleanError> {
        self.check_unchanged(compaction)?;
        self.first_dirty_offset = compaction.end();
        self.show(|| LogClaim::Compacted(compaction.end()));
        Ok(())
    }

    fn check_unchanged(&self, compaction: &LogCompaction) -> Result<(), CleanError> {
        if !Arc::ptr_eq(&compaction.log.durability, &self.durability) {
            return Err(CleanError::Changed);
        }
        compaction.log.check()
    }
}
