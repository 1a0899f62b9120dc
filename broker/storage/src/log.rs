//! One partition's log: append, read, truncate, roll.
//!
//! The log decodes no records but transaction markers, returns each fsync as a [`SyncTask`] instead of waiting for it,
//! and has no replication logic. The broker calls it under the partition's lock.
//!
//! **Failure.** After a failed write or fsync the on-disk state is unknown. The log goes offline immediately, and
//! rejects all changes until it is reopened.
//!
//! **Durability.** All records below [`Log::durable_offset`] are durable, and those below [`Log::recovery_point`] without the
//! [journal](crate::journal). After a crash, recovery rescans from the
//! last segment that starts below the checkpointed recovery point, and assumes that closed segments are durable below that
//! offset. A segment is therefore rolled only once that assumption holds, which matters after a truncation.

mod appending;
mod compaction;
mod damage;
mod deletion;
mod flushing;
mod invariants;
mod missing_start;
mod reading;
mod tiering;
mod timestamps;
mod transactions;
mod truncation;

use crate::{
    config::LogConfig,
    durability::{Durability, SyncPlan, SyncTask},
    error::LogError,
    event::LogEvent,
    inspection::Rewrite,
    leader_epochs::{EpochEndOffset, EpochEntry, LeaderEpochs},
    markers::Marker,
    placeholder::Placeholder,
    producer_state::ProducerState,
    recovery,
    segment::{Segment, file_order, stem},
};
use collections::SortedSet;
use protocol::ids::{LeaderEpoch, Offset, PartitionIndex, TopicPartition, WallMillis};
use protocol::internal::CompactionState;
use runtime::disk::{Disk, OpenMode};
use std::sync::{
    Arc,
    atomic::{AtomicI64, AtomicU64},
};

pub(crate) use damage::is_hole;
pub use damage::{ScrubResult, SegmentScrub, hole_batch};
pub use deletion::DeletedFiles;
pub use reading::{InvalidSlice, LogSlice};
pub(crate) use reading::{read, read_valid};
pub(crate) use timestamps::timestamps_of;
pub use timestamps::{TimestampAndOffset, TimestampLookup};

/// How the log was last shut down, which determines the recovery that it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryMode {
    /// A clean shutdown with no later writes: the files are trusted.
    Clean,
    /// An unclean shutdown, which may have interrupted a write.
    Unclean {
        /// The checkpointed recovery point, or zero if the log is newer than the checkpoint.
        recovery_point: Offset,
    },
    /// An unclean shutdown, after which the checkpoint of the recovery points is lost. The whole log is verified, but only
    /// its last segment is cut.
    UnknownRecoveryPoint,
}

/// Who syncs a log's directory after an unclean shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectorySync {
    /// The directory is durable once the log is open.
    ByRecovery,
    /// The caller must sync the directory before it uses the log.
    ByCaller,
}

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogAppendInfo {
    /// First offset of the first batch.
    pub base_offset: Offset,
    /// Last offset of the last batch; below `base_offset` if there was no batch.
    pub last_offset: Offset,
    /// The leader's timestamp, if the topic uses `LogAppendTime`. For a duplicate, that of the original append.
    pub log_append_time: Option<WallMillis>,
    /// The log start offset at the time of the append.
    pub log_start_offset: Offset,
    /// Whether the batch is a duplicate. If so, nothing was written and the offsets are those of the original append.
    pub duplicate: bool,
}

/// The log of one replica: its segments, leader epoch cache and producer state.
#[derive(Debug)]
pub struct Log {
    pub(crate) disk: Disk,
    pub(crate) directory: String,
    pub(crate) partition: TopicPartition,
    pub(crate) config: LogConfig,
    /// Ordered by base offset and never empty. The last segment is the active one.
    pub(crate) segments: Vec<Segment>,
    pub(crate) log_start_offset: Offset,
    pub(crate) epochs: LeaderEpochs,
    pub(crate) producers: ProducerState,
    /// The offsets of the producer snapshots in the directory.
    pub(crate) snapshots: SortedSet<Offset>,
    /// An offset in each segment that has aborted transactions, at or below its first ABORT marker. Each was a base
    /// offset, and stays valid when compaction merges segments. Lookups skip all other segments.
    pub(crate) segments_with_aborts: SortedSet<Offset>,
    pub(crate) durability: Arc<Durability>,
    /// Whether offset gaps between batches are allowed. A marker file in the directory records this.
    pub(crate) gaps: bool,
    pub(crate) compaction: CompactionState,
    pub(crate) is_read_only: bool,
    pub(crate) hides_tail: bool,
    /// The contents of the marker file for a log that stands in for a missing one.
    pub(crate) placeholder: Option<Placeholder>,
    /// The offset in the marker file for the truncations since the recovery point was checkpointed.
    pub(crate) truncated_to: Option<Offset>,
    /// The offset below which the log is known to be compacted.
    pub(crate) first_dirty_offset: Offset,
    /// Incremented by each truncation and on close. A change aborts a running compaction.
    pub(crate) truncations: Arc<AtomicU64>,
    /// The highest offset of an undecodable batch that a lookup has logged, or -1.
    pub(crate) undecodable_logged: Arc<AtomicI64>,
}

impl Log {
    /// Returns the name of a partition's directory: `<topic>-<partition>`.
    pub fn directory_name(topic: &str, partition: PartitionIndex) -> String {
        format!("{topic}-{partition}")
    }

    /// Opens a log. After an unclean shutdown, validates every batch from the recovery point on, durably truncates a
    /// torn tail, and rebuilds the indexes, leader epochs and producer state. Recovery is idempotent.
    ///
    /// Segments below the checkpointed log start offset are deleted first, because a crash
    /// during their deletion may have left any subset. If the log ends below that offset, it is fully truncated and
    /// starts there (`LogLoader.deleteSegmentsIfLogStartGreaterThanLogEnd`).
    ///
    /// # Errors
    /// `Malformed` without a valid `partition.metadata`; `Corrupt` for an unsupported message format; or an I/O error.
    pub async fn open_from(
        disk: &Disk,
        directory: &str,
        config: LogConfig,
        start_state: (RecoveryMode, Offset),
        now: WallMillis,
    ) -> Result<Self, LogError> {
        Self::open_with(disk, directory, config, start_state, DirectorySync::ByRecovery, now).await
    }

    /// Like [`Self::open_from`], for a caller that may sync the directories of many logs together.
    ///
    /// # Errors
    /// See [`Self::open_from`].
    pub async fn open_with(
        disk: &Disk,
        directory: &str,
        config: LogConfig,
        (recovery, log_start_offset): (RecoveryMode, Offset),
        directory_sync: DirectorySync,
        now: WallMillis,
    ) -> Result<Self, LogError> {
        let mut log =
            recovery::open(disk, directory, config, (recovery, log_start_offset), directory_sync, now).await?;
        if log_start_offset > log.log_end_offset() {
            log.truncate_fully_and_start_at(log_start_offset)?.await?;
        } else {
            log.set_log_start_offset(log_start_offset)?;
        }
        log.show_derived_state(Rewrite::Opening);
        Ok(log)
    }

    /// Returns the topic id and partition index.
    pub fn topic_partition(&self) -> TopicPartition {
        self.partition
    }

    /// Returns the disk that stores the log.
    pub fn disk(&self) -> &Disk {
        &self.disk
    }

    /// Returns the log's directory, relative to the disk's root.
    pub fn directory(&self) -> &str {
        &self.directory
    }

    /// Returns the first readable offset. With tiered storage, [`crate::remote`] may have earlier ones.
    pub fn log_start_offset(&self) -> Offset {
        self.log_start_offset
    }

    /// Returns the offset that the next appended record will get.
    pub fn log_end_offset(&self) -> Offset {
        self.active().end_offset
    }

    /// Returns the latest leader epoch in the cache, even if no batch was written in it.
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.latest().map(|entry| entry.leader_epoch)
    }

    /// Returns the entries of the leader epoch cache, oldest first.
    pub fn epochs(&self) -> &[EpochEntry] {
        self.epochs.entries()
    }

    /// Returns the end offset of a leader epoch: see [`LeaderEpochs::end_offset_for`].
    pub fn end_offset_for(&self, leader_epoch: LeaderEpoch) -> Option<EpochEndOffset> {
        self.epochs.end_offset_for(leader_epoch, self.log_end_offset())
    }

    /// Returns the leader epoch in which the record at `offset` was written.
    pub fn epoch_for(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.epoch_for(offset)
    }

    /// Returns the total size of all segments, in bytes.
    pub fn size(&self) -> u64 {
        self.segments.iter().map(|segment| segment.size).sum()
    }

    /// Returns the number of segments, including the active one.
    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// Returns the producer state as of the log end offset.
    pub fn producers(&self) -> &ProducerState {
        &self.producers
    }

    /// Removes the producers that have been idle for `producer.id.expiration.ms`.
    pub fn expire_producers(&mut self, now: WallMillis) {
        self.producers.expire(now, self.config.producer_id_expiration_ms);
    }

    /// Returns the current topic configuration.
    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Replaces the topic configuration for all later operations.
    pub fn set_config(&mut self, config: LogConfig) {
        self.config = config;
    }

    /// Whether the log rejects writes, because a write or an fsync failed or the log was discarded.
    pub fn is_offline(&self) -> bool {
        self.durability.is_offline()
    }

    pub(crate) fn check_online(&self) -> Result<(), LogError> {
        self.durability.check_online()
    }

    pub(crate) fn active(&self) -> &Segment {
        self.segments.last().expect("a log has at least one segment")
    }

    pub(crate) fn active_mut(&mut self) -> &mut Segment {
        self.segments.last_mut().expect("a log has at least one segment")
    }

    pub(crate) fn offline_on_error<T>(&self, result: Result<T, LogError>) -> Result<T, LogError> {
        if let Err(error) = &result {
            self.durability.fail(error, self.log_end_offset());
        }
        result
    }

    fn check_writable(&self) -> Result<(), LogError> {
        self.check_online()?;
        self.check_not_read_only()?;
        self.durability.check_no_sync_pending()
    }

    pub(crate) fn emit(&self, event: impl FnOnce() -> LogEvent) {
        crate::event::emit(&self.disk, &self.directory, event);
    }

    /// Reports the leader epoch cache to observers. Call it when this log takes the place of another one.
    pub fn emit_epochs(&self) {
        let partition = self.partition;
        self.emit(|| LogEvent::Epochs { partition, entries: self.epochs.entries().to_vec() });
    }

    /// Rolls a segment at the log end offset and writes a producer snapshot. Returns `false` without rolling:
    ///
    /// - if the active segment is empty;
    /// - if, after a truncation, the checkpointed recovery point may cover data that is not durable: recovery would
    ///   skip that data, or treat it as corrupt;
    /// - if a power loss could undo a truncation: the truncated records would reappear in the middle of the log, where
    ///   no leader epoch reveals the divergence.
    ///
    /// A segment that cannot roll grows to twice `segment.bytes` (at least 32 MiB), then rejects appends until a flush.
    ///
    /// # Errors
    /// On an I/O error, which takes the log offline.
    pub fn roll(&mut self, now: WallMillis) -> Result<bool, LogError> {
        self.check_online()?;
        if self.active().size == 0 || !self.may_roll() {
            return Ok(false);
        }
        let rolled = self.open_next_segment(now);
        self.offline_on_error(rolled).map(|()| true)
    }

    /// Rolls a segment at `base_offset`, above the log end offset. Fails with `SyncPending` if the log cannot roll yet.
    fn roll_at(&mut self, base_offset: Offset, now: WallMillis) -> Result<(), LogError> {
        if !self.may_roll() {
            return Err(LogError::SyncPending { directory: self.directory.clone() });
        }
        let closed = self.active_mut();
        closed.gap_index.index_last();
        closed.end_offset = base_offset;
        let rolled = self.open_next_segment(now);
        self.offline_on_error(rolled)
    }

    fn may_roll(&self) -> bool {
        !self.is_read_only && !self.is_checkpoint_ahead() && !self.durability.has_unsynced_truncation()
    }

    /// Whether the checkpointed recovery point may cover data that is not durable.
    fn is_checkpoint_ahead(&self) -> bool {
        self.durability.recovery_point() < self.durability.recovery_point_max().min(self.log_end_offset())
    }

    fn open_next_segment(&mut self, now: WallMillis) -> Result<(), LogError> {
        self.durability.make_tag_stale();
        let closed = self.active_base_offset();
        let base_offset = self.log_end_offset();
        let disk = self.disk.clone();
        let indexes = self.active_mut().close(&disk, base_offset, "")?;
        for file in indexes {
            self.durability.register_aux_file(base_offset, file);
        }
        self.write_snapshot()?;
        if self.recovery_point() <= closed {
            // Recovery takes a first segment without records and indexes for one that an operator has removed.
            file_order::order_changes(&disk, &self.directory)?;
        }
        let segment = Segment::open(&disk, &self.directory, base_offset, OpenMode::CreateNew, now)?;
        self.segments.push(segment);
        self.durability.dir_changed();
        self.assert_invariants();
        self.show_segments(Rewrite::Roll, closed..);
        Ok(())
    }

    /// Writes a producer snapshot at the log end offset, unless one exists.
    pub(crate) fn write_snapshot(&mut self) -> Result<(), LogError> {
        let end_offset = self.log_end_offset();
        self.producers.advance_to(end_offset);
        if !self.snapshots.insert(end_offset) {
            return Ok(());
        }
        self.write_snapshot_of(&self.producers)
    }

    /// Writes the snapshot file of `producers`, which the next flush makes durable.
    pub(crate) fn write_snapshot_of(&self, producers: &ProducerState) -> Result<(), LogError> {
        let end_offset = producers.end_offset();
        let path = format!("{}.snapshot", stem(&self.directory, end_offset));
        let file = recovery::write_file(&self.disk, &path, &producers.encode_snapshot())?;
        self.durability.register_aux_file(end_offset, file);
        self.durability.dir_changed();
        Ok(())
    }

    /// Records that this replica leads in `leader_epoch` from its log end offset on. The next flush checkpoints the epoch.
    /// Until then recovery finds it in the batches, and an epoch without batches need not survive (KAFKA-15046).
    ///
    /// # Errors
    /// On an I/O error, which takes the log offline.
    pub fn assign_epoch(&mut self, leader_epoch: LeaderEpoch) -> Result<(), LogError> {
        let start = self.log_end_offset();
        if self.epochs.assign(leader_epoch, start) {
            self.store_epochs();
            self.emit_epochs();
        }
        self.assert_invariants();
        self.store_compaction_state(self.compaction.ending_at(start))
    }

    /// Makes the next flush checkpoint the leader epochs.
    pub(crate) fn store_epochs(&self) {
        if !self.is_read_only {
            self.durability.set_epochs(&self.epochs);
        }
    }

    /// Returns the marker of a log that is empty, and stands in for one that the broker cannot find.
    pub fn placeholder(&self) -> Option<Placeholder> {
        self.placeholder.filter(|_| self.log_end_offset() == Offset::ZERO)
    }

    /// Replaces or removes the marker of a placeholder. The next flush makes that durable.
    ///
    /// # Errors
    /// On an I/O error, which takes the log offline.
    pub fn set_placeholder(&mut self, placeholder: Option<Placeholder>) -> Result<(), LogError> {
        if self.placeholder == placeholder {
            return Ok(());
        }
        self.check_online()?;
        let marked = match placeholder {
            Some(placeholder) => {
                let written = placeholder.write(&self.disk, &self.directory);
                written.map(|file| self.durability.register_aux_file(Offset::ZERO, file))
            }
            None => Marker::Placeholder.remove(&self.disk, &self.directory),
        };
        self.offline_on_error(marked)?;
        self.durability.dir_changed();
        self.placeholder = placeholder;
        Ok(())
    }

    /// Closes the log for a clean shutdown: writes the indexes and a producer snapshot, and flushes all files. Once the
    /// task completes, the directory can be opened with [`RecoveryMode::Clean`].
    ///
    /// # Errors
    /// On an I/O error, or if the log is offline. The shutdown is then unclean.
    pub fn close(&mut self) -> Result<SyncTask, LogError> {
        // Aborts a running compaction, whose thread would delay the exit of the process.
        self.cancel_compaction();
        self.check_online()?;
        self.durability.leave_journal();
        if self.is_read_only {
            return Ok(self.flush());
        }
        let disk = self.disk.clone();
        let written = self.active_mut().write_indexes(&disk);
        let indexes = self.offline_on_error(written)?;
        let snapshot = self.write_snapshot();
        self.offline_on_error(snapshot)?;
        // A copy inherits the checkpointed recovery point of the log that it replaces, which may be longer.
        if crate::directory::is_future(&self.directory) {
            self.mark_truncated(self.log_end_offset())?;
        }
        self.durability.dir_changed();
        let from = self.durability.recovery_point();
        let segments = self
            .segments
            .iter()
            .filter(|segment| segment.end_offset > from || segment.end_offset == self.log_end_offset());
        let files = segments.map(|segment| &segment.file).chain(&indexes).cloned().collect();
        let target = Some(self.log_end_offset());
        let plan =
            SyncPlan { files, aux_files: true, epochs: true, dir: true, target, is_last: true, ..SyncPlan::default() };
        Ok(self.durability.task(plan))
    }
}
