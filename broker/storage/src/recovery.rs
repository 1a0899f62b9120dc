//! Log creation and log recovery: opens a log after a clean or an unclean shutdown.
//!
//! After a crash, recovery scans the log from the segment that has the last flushed record. A batch is valid if it is
//! complete, its CRC matches, it starts where the previous batch ended, and its leader epoch is not lower. [`scan`] decides
//! whether an invalid batch is a torn write, which is cut off and kept as a stray, or damage, which stays in the log.
//! Indexes, leader epochs and producer state are rebuilt. Recovery can be interrupted and repeated at any point.
//!
//! Data that may not be on the device is written again, because an fsync of the previous process may have failed.
//! Recovery emits the batches that it finds as events, because a crash can undo a truncation that it has interrupted.
//!
//! `broker/src/replica_manager/loading.rs` decides which logs need recovery. [`leftovers`] completes interrupted operations,
//! [`scan`] validates the batches, and [`epochs`], [`producers`] and [`transactions`] rebuild the derived state.
//! [`cross_checks`] compares what has no checksum with a second source. [`trust`] says what needs no verification.

mod cross_checks;
mod epochs;
mod leftovers;
mod missing_start;
mod partition_metadata;
mod producers;
mod scan;
mod transactions;
mod trust;

pub(crate) use partition_metadata::{read_partition_metadata, restore_partition_metadata, write_partition_metadata};
pub(crate) use producers::{load_producers, read_snapshot};

use crate::{
    config::LogConfig,
    directory::StrayKind,
    durability::{Durability, SyncPlan},
    error::LogError,
    event::LogEvent,
    leader_epochs::LeaderEpochs,
    log::{DirectorySync, Log, RecoveryMode},
    markers::Marker,
    offset_index::OffsetIndex,
    placeholder::Placeholder,
    producer_state::ProducerState,
    segment::{Segment, corrupt, file_order::remove_segment, stem},
    stray::{SegmentTail, StrayCopy},
};
use collections::SortedSet;
pub(crate) use partition_metadata::PARTITION_METADATA;
use protocol::ids::{Offset, PartitionIndex, ProducerId, TopicId, TopicPartition, WallMillis};
use protocol::internal::CompactionState;
use runtime::{
    disk::{Disk, DiskWork, File, OpenMode},
    mutant,
};
use std::{
    io, mem,
    sync::{Arc, atomic::AtomicU64},
};
use trust::{Evidence, Trust};

/// Whether the directory has a `partition.metadata` or a non-empty segment: see [`crate::directory::has_log`].
pub(crate) fn exists(disk: &Disk, directory: &str) -> std::io::Result<bool> {
    let has_records = |name: &str| {
        let path = format!("{directory}/{name}");
        name.strip_suffix(".log").and_then(parse_offset).is_some()
            && disk.open(&path, OpenMode::Existing).and_then(|file| file.len()).is_ok_and(|size| size > 0)
    };
    Ok(disk.list(directory)?.iter().any(|entry| entry.name == PARTITION_METADATA || has_records(&entry.name)))
}

/// Creates a log's directory and opens its first segment. Returns `None` if the directory already holds a log.
fn create_first_segment(disk: &Disk, directory: &str, now: WallMillis) -> Result<Option<Segment>, LogError> {
    let io = |action| move |error| LogError::io(action, directory, error);
    disk.create_directory(directory).map_err(io("create"))?;
    // An attempt that a crash interrupted left no records, because records are written only after the metadata.
    if exists(disk, directory).map_err(io("list"))? {
        return Ok(None);
    }
    Segment::open(disk, directory, Offset::ZERO, OpenMode::Create, now).map(|first| (first.size == 0).then_some(first))
}

impl Log {
    /// Creates an empty log. On return, the directory and its `partition.metadata` are durable.
    ///
    /// # Errors
    /// `AlreadyExists` if the directory holds a log, or an I/O error.
    pub async fn create(
        disk: &Disk,
        directory: &str,
        topic_id: TopicId,
        partition: PartitionIndex,
        config: LogConfig,
        now: WallMillis,
    ) -> Result<Self, LogError> {
        Self::create_with(disk, directory, TopicPartition { topic_id, partition }, config, None, now).await
    }

    /// Like [`Self::create`], for a log that may be a placeholder. No crash leaves such a log without its marker.
    ///
    /// # Errors
    /// See [`Self::create`].
    pub async fn create_with(
        disk: &Disk,
        directory: &str,
        partition: TopicPartition,
        config: LogConfig,
        placeholder: Option<Placeholder>,
        now: WallMillis,
    ) -> Result<Self, LogError> {
        let task_disk = disk.clone();
        let name = directory.to_owned();
        let created = disk.blocking(DiskWork::Create, move || create_first_segment(&task_disk, &name, now)).await;
        let Some(segment) = created.map_err(|error| LogError::io("create", directory, error))?? else {
            return Err(LogError::AlreadyExists { directory: directory.to_owned() });
        };

        if let Some(placeholder) = placeholder {
            let path = Marker::Placeholder.path(directory);
            let written = disk.write_atomically(&path, placeholder.encode().as_bytes()).await;
            written.map_err(|error| LogError::io("write", path, error))?;
        }
        let metadata = partition_metadata::encode(partition.topic_id);
        let committed = disk.commit_directory(directory, PARTITION_METADATA, metadata.as_bytes()).await;
        committed.map_err(|error| LogError::io("write", format!("{directory}/{PARTITION_METADATA}"), error))?;

        let log = Log { placeholder, ..new_log(disk, directory, partition, config, vec![segment]) };
        emit_opened(&log, 0);
        Ok(log)
    }
}

/// Returns a log with these segments, and otherwise the state of an empty one.
fn new_log(disk: &Disk, directory: &str, partition: TopicPartition, config: LogConfig, segments: Vec<Segment>) -> Log {
    let epochs = LeaderEpochs::default();
    let durability = Durability::new(disk, directory, partition, Offset::ZERO, Offset::ZERO, &epochs);
    Log {
        disk: disk.clone(),
        directory: directory.to_owned(),
        partition,
        config,
        segments,
        log_start_offset: Offset::ZERO,
        epochs,
        producers: ProducerState::new(Offset::ZERO),
        snapshots: SortedSet::new(),
        segments_with_aborts: SortedSet::new(),
        durability,
        gaps: false,
        compaction: CompactionState::default(),
        is_read_only: false,
        hides_tail: false,
        placeholder: None,
        truncated_to: None,
        first_dirty_offset: Offset::ZERO,
        truncations: Arc::new(AtomicU64::new(0)),
        undecodable_logged: Arc::new((-1).into()),
    }
}

/// Implements [`Log::open_with`].
pub(crate) async fn open(
    disk: &Disk,
    directory: &str,
    config: LogConfig,
    (recovery, log_start_offset): (RecoveryMode, Offset),
    directory_sync: DirectorySync,
    now: WallMillis,
) -> Result<Log, LogError> {
    let partition = read_partition_metadata(disk, directory)?;
    sync_snapshot_at_start(disk, directory, recovery, log_start_offset).await?;
    let task_disk = disk.clone();
    let name = directory.to_owned();
    let loading =
        move || load(|| LogLoader::new((&task_disk, &name), partition, &config, (recovery, log_start_offset), now));
    // Loading is I/O-heavy, so it runs on a blocking thread. A panic there must not take the log directory offline.
    let failed = |error: io::Error| LogError::Malformed { path: directory.to_owned(), reason: error.to_string() };
    let LoadedLog { log, dir_changed, torn, torn_from, has_lost_start, was_unrecovered, was_journaled } =
        runtime::task::blocking(loading).await.map_err(failed)??;

    // A crashed process may have created or deleted files without an fsync of the directory. A power loss could then
    // lose a new segment with all its flushed records, or restore truncated segments after newer records. That fsync
    // must also precede any further step of recovery. The same holds for the removal of a journal's tag, which nearly
    // every log of a crashed broker has.
    let has_further_steps =
        !torn.is_empty() || log.truncated_to.is_some() || has_lost_start || log_start_offset > log.log_start_offset;
    let is_left_to_caller = directory_sync == DirectorySync::ByCaller && !has_further_steps;
    if dir_changed || (recovery != RecoveryMode::Clean || was_journaled) && !is_left_to_caller {
        disk.sync_directory(directory).await.map_err(|error| LogError::io("sync", directory, error))?;
    }
    let truncated_bytes = if torn.is_empty() { 0 } else { cut_torn_tail(&log, torn).await? };
    if recovery != RecoveryMode::Clean && log.truncated_to.is_some() {
        // The process may have crashed between a truncation and its fsync.
        log.active().file.sync().await.map_err(|error| LogError::io("sync", directory, error))?;
    }
    // The next recovery would follow entries past the end into newer records.
    let index = log.active().path("index");
    if (recovery != RecoveryMode::Clean || truncated_bytes > 0)
        && OffsetIndex::read_positions(disk, &index).last() >= Some(&log.active().size)
    {
        remove_if_present(disk, &index)?;
        disk.sync_directory(directory).await.map_err(|error| LogError::io("sync", directory, error))?;
    }
    // After another crash, the next recovery would trust the files that this one has rebuilt below the recovery point.
    if log.durability.has_aux_files_below_recovery_point() {
        log.durability.task(SyncPlan { aux_files: true, dir: true, ..SyncPlan::default() }).await?;
    }
    if was_unrecovered {
        Marker::Unrecovered.remove(disk, directory)?;
        disk.sync_directory(directory).await.map_err(|error| LogError::io("sync", directory, error))?;
    }
    if has_lost_start {
        // A log without batches has no leader epochs, and needs the file too.
        log.store_epochs();
        log.sync_epochs().await.or_else(|error| if log.is_offline() { Err(error) } else { Ok(()) })?;
    }
    // The recovery point that the replay has raised also vouches for the leader epochs, of which some may be rebuilt.
    let is_replay_complete = was_journaled
        && !log.is_damaged()
        && log
            .sync_epochs()
            .await
            .map(|()| true)
            .or_else(|error| if log.is_offline() { Err(error) } else { Ok(false) })?;
    runtime::sometimes!(truncated_bytes > 0, "log recovery truncated a torn tail");
    runtime::sometimes!(log.is_damaged(), "log recovery found damage");
    if let Some(from) = torn_from {
        log.emit(|| LogEvent::TailVerified { partition, from });
    }
    emit_opened(&log, truncated_bytes);
    if is_replay_complete {
        // The replay has also synced a round whose end the crashed process did not see.
        log.emit(|| LogEvent::Synced { partition, up_to: log.recovery_point() });
    }
    Ok(log)
}

/// Syncs the producer snapshot at the log start offset, for which recovery deletes the segments below it. The log may have
/// rolled there after its last flush.
async fn sync_snapshot_at_start(
    disk: &Disk,
    directory: &str,
    recovery: RecoveryMode,
    start: Offset,
) -> Result<(), LogError> {
    let path = format!("{}.snapshot", stem(directory, start));
    if recovery == RecoveryMode::Clean || start == Offset::ZERO || !disk.exists(&path) {
        return Ok(());
    }

    let failed = |error| LogError::io("sync", &path, error);
    if matches!(recovery, RecoveryMode::Unclean { recovery_point } if start < recovery_point) {
        // The recovery point says nothing about a roll after a truncation.
        let entries = disk.list(directory).map_err(failed)?;
        let mut markers = entries.iter().filter_map(|entry| Marker::parse(&entry.name));
        if !markers.any(|marker| matches!(marker, Marker::Truncated(to) if to <= start)) {
            return Ok(());
        }
    }
    write_again(disk, &path)?.sync().await.map_err(failed)?;
    disk.sync_directory(directory).await.map_err(failed)
}

/// Opens the closed copy that has just taken the name of `old`. Blocks.
pub(crate) fn reopen(old: &Log, now: WallMillis) -> Result<Log, LogError> {
    // The log start offset may not be checkpointed yet, so no segment below it may go.
    let start = (RecoveryMode::Clean, Offset::ZERO);
    let loaded = load(|| LogLoader::new((&old.disk, &old.directory), old.partition, &old.config, start, now))?;
    if let Some((base, position)) = loaded.torn.first() {
        return Err(corrupt(&stem(&old.directory, *base), *position, "the copy is incomplete"));
    }
    loaded.log.durability.dir_changed();
    Ok(loaded.log)
}

/// Loads a log. If a file that recovery would trust is inconsistent, it starts again and verifies all segments.
fn load(loader: impl Fn() -> LogLoader) -> Result<LoadedLog, LogError> {
    match loader().load(false) {
        Err(LogError::Corrupt { path, position, reason }) => {
            tracing::warn!(path, position, reason, "log is inconsistent: verifying all segments");
            loader().load(true)
        }
        loaded => loaded,
    }
}

/// Moves the bytes from a torn write on to a `-torn-stray` directory, and returns their number.
async fn cut_torn_tail(log: &Log, torn: Vec<(Offset, u64)>) -> Result<u64, LogError> {
    let disk = &log.disk;
    let directory = &*log.directory;
    let failed = |error| LogError::io("truncate", directory, error);
    let mut tails = Vec::new();
    for (base, position) in &torn {
        let file = disk.open(&format!("{}.log", stem(directory, *base)), OpenMode::Existing).map_err(failed)?;
        let bytes = *position..file.len().map_err(failed)?;
        tails.push(SegmentTail { base_offset: log.log_end_offset().max(*base), file, bytes });
    }
    let copy = StrayCopy::new(log, tails, StrayKind::Torn);
    match copy.write().await {
        // A node must start on a full disk.
        Err(error) if error.is_disk_full() => tracing::warn!(directory, %error, "no space to keep the torn tail"),
        Ok(stray) if copy.size() > 0 => tracing::warn!(directory, stray, "quarantined the torn tail of the log"),
        Ok(_) => {}
        Err(error) => return Err(error),
    }
    // The active segment is cut last, so that the next start comes to the same result after a crash.
    for (base, _) in torn.iter().rev().filter(|(base, _)| *base > log.active().base_offset) {
        remove_segment(disk, directory, *base)?;
    }
    disk.sync_directory(directory).await.map_err(failed)?;
    cut_active_segment(log).await?;
    Ok(copy.size())
}

/// Durably truncates the file of the active segment to its intact batches.
///
/// If the process is killed before the fsync, the next one finds no torn write, although a power loss could still bring it
/// back, after newer records. A truncation marker makes that process sync the file. The marker itself needs no fsync,
/// because a power loss leaves nothing unsynced.
#[mutant("torn-tail-is-cut-without-marker", log.truncated_to.is_none() => false)]
async fn cut_active_segment(log: &Log) -> Result<(), LogError> {
    let disk = &log.disk;
    let directory = &*log.directory;
    let marker = Marker::Truncated(log.log_end_offset());
    let needs_marker = log.truncated_to.is_none();
    if needs_marker {
        match marker.create(disk, directory) {
            Ok(_) => {}
            // A node must start on a full disk.
            Err(error) if error.is_disk_full() => tracing::warn!(%error, "failed to create the truncation marker file"),
            Err(error) => return Err(error),
        }
    }

    let failed = |error| LogError::io("truncate", directory, error);
    log.active().file.truncate(log.active().size).map_err(failed)?;
    log.active().file.sync().await.map_err(failed)?;

    if needs_marker {
        marker.remove(disk, directory)?;
        // A marker that came back after a power loss would overrule the recovery point of a later flush.
        log.durability.dir_changed();
    }
    Ok(())
}

fn emit_opened(log: &Log, truncated_bytes: u64) {
    let partition = log.partition;
    for offsets in log.damage() {
        log.emit(|| LogEvent::Damaged { partition, from: offsets.start, to: offsets.end });
    }
    log.emit(|| LogEvent::Opened {
        partition,
        log_start_offset: log.log_start_offset,
        log_end_offset: log.log_end_offset(),
        truncated_bytes,
    });
    log.emit_epochs();
}

/// The state of a log while it is loaded and recovered.
struct LogLoader {
    partition: TopicPartition,
    disk: Disk,
    directory: String,
    config: LogConfig,
    now: WallMillis,
    /// The checkpointed log start offset.
    log_start_offset: Offset,
    mode: RecoveryMode,
    /// See [`Log::may_hide_records`].
    hides_tail: bool,
    /// See [`Log::is_read_only`].
    is_read_only: bool,
    /// The producers whose last scanned batch is in a transaction.
    in_transaction: SortedSet<ProducerId>,
    /// Whether Kafka created the log, which records nowhere whether it has been compacted.
    is_from_kafka: bool,
    /// Whether offset gaps between batches are allowed.
    gaps: bool,
    markers: Vec<Marker>,
    placeholder: Option<Placeholder>,
    segments: Vec<Segment>,
    epochs: LeaderEpochs,
    snapshots: SortedSet<Offset>,
    unsynced: Vec<(Offset, File)>,
    dir_changed: bool,
    /// The base offsets of the segments that a torn write cuts off, each with the position of the cut.
    torn: Vec<(Offset, u64)>,
    /// Index files whose segments do not exist.
    orphans: Vec<(Offset, String)>,
    /// The base offsets of the segments that have a transaction index or its checksum file.
    transaction_indexes: SortedSet<Offset>,
}

/// A loaded log, with the changes that must still be made durable.
struct LoadedLog {
    log: Log,
    /// Whether the leader epoch checkpoint no longer shows that records were deleted, and so cannot wait for a flush.
    has_lost_start: bool,
    /// Whether [`Marker::Unrecovered`] is to be removed, once the rebuilt files are synced.
    was_unrecovered: bool,
    dir_changed: bool,
    torn: Vec<(Offset, u64)>,
    torn_from: Option<Offset>,
    /// Whether the journal may have had entries of the log.
    was_journaled: bool,
}

impl LogLoader {
    fn new(
        (disk, directory): (&Disk, &str),
        partition: TopicPartition,
        config: &LogConfig,
        (recovery, log_start_offset): (RecoveryMode, Offset),
        now: WallMillis,
    ) -> Self {
        let is_from_kafka = partition_metadata::is_from_kafka(disk, directory);
        Self {
            partition,
            disk: disk.clone(),
            directory: directory.to_owned(),
            config: config.clone(),
            now,
            log_start_offset,
            mode: recovery,
            hides_tail: false,
            is_read_only: false,
            in_transaction: SortedSet::new(),
            is_from_kafka,
            gaps: config.compacts || is_from_kafka,
            markers: Vec::new(),
            placeholder: None,
            segments: Vec::new(),
            epochs: LeaderEpochs::default(),
            snapshots: SortedSet::new(),
            unsynced: Vec::new(),
            dir_changed: false,
            torn: Vec::new(),
            orphans: Vec::new(),
            transaction_indexes: SortedSet::new(),
        }
    }

    fn has(&self, marker: Marker) -> bool {
        self.markers.contains(&marker)
    }

    fn truncated_to(&self) -> Option<Offset> {
        self.markers.iter().filter_map(|marker| if let Marker::Truncated(to) = marker { Some(*to) } else { None }).min()
    }

    fn load(mut self, scans_all: bool) -> Result<LoadedLog, LogError> {
        let mut bases = self.find_segments()?;
        self.drop_deleted(&mut bases, self.log_start_offset)?;
        let stored = self.read_epochs()?;
        let lost_below = self.find_missing_start(&mut bases, stored.as_ref())?;
        let last_base = bases[bases.len() - 1];
        let trust = Trust::new(Evidence {
            mode: self.mode,
            truncated_to: self.truncated_to(),
            last_base,
            last_snapshot: self.snapshots.last().copied(),
            lost_below,
        });

        self.epochs = stored.clone().unwrap_or_default();
        let scans_all = scans_all || self.has(Marker::Unrecovered);
        if !scans_all {
            let durable_count = bases.partition_point(|base| trust.has_durable_roll(*base));
            self.open_closed(&bases, durable_count.saturating_sub(1), trust)?;
            if trust.is_clean() {
                self.open_last_cleanly(last_base, trust)?;
            }
            self.restore_first_epochs()?;
            self.check_last_epoch(stored.is_some())?;
        }
        self.scan(&bases[self.segments.len()..], stored.as_ref(), trust)?;
        if self.gaps && !self.has(Marker::Compacted) {
            // Create the marker file, because the topic's `cleanup.policy` may differ at the next start.
            self.unsynced.push((Offset::ZERO, Marker::Compacted.create(&self.disk, &self.directory)?));
            self.dir_changed = true;
        }
        let has_lost_start = stored.is_none() && bases[0] > Offset::ZERO;
        let mut log = self.take_log(&stored.unwrap_or_default(), trust);
        self.restore_derived_state(&mut log, scans_all, trust)?;
        let was_unrecovered = self.has(Marker::Unrecovered) && !log.is_read_only;
        let was_journaled = self.markers.iter().any(|marker| matches!(marker, Marker::Journal(_)));
        let Self { dir_changed, torn, .. } = self;
        Ok(LoadedLog {
            log,
            dir_changed,
            torn,
            torn_from: trust.torn_from(),
            has_lost_start,
            was_unrecovered,
            was_journaled,
        })
    }

    /// Moves the segments into a log that has no producer state yet.
    fn take_log(&mut self, stored: &LeaderEpochs, trust: Trust) -> Log {
        let start = self.segments[0].base_offset;
        let active = &self.segments[self.segments.len() - 1];
        let end = active.end_offset;
        self.epochs.truncate_from_start(start);
        self.epochs.truncate_from_end(end);
        let recovery_point = trust.first_recovery_point(end);
        let compaction = self.markers.iter().filter_map(|marker| match marker {
            Marker::Compaction(state) => Some(*state),
            _ => None,
        });
        let log = Log {
            is_read_only: self.is_read_only,
            hides_tail: self.hides_tail,
            log_start_offset: start,
            epochs: self.epochs.clone(),
            producers: ProducerState::new(start),
            snapshots: self.snapshots.clone(),
            durability: Durability::new(&self.disk, &self.directory, self.partition, recovery_point, end, stored),
            gaps: self.gaps,
            compaction: compaction.max().unwrap_or_default(),
            placeholder: self.placeholder,
            truncated_to: self.truncated_to(),
            first_dirty_offset: start,
            ..new_log(&self.disk, &self.directory, self.partition, self.config.clone(), mem::take(&mut self.segments))
        };
        if log.epochs != *stored {
            log.durability.set_epochs(&log.epochs);
        }
        if let Some(synced_below) = trust.synced_below().filter(|_| log.truncated_to.is_some()) {
            log.durability.truncated(synced_below);
        }
        for (min_end_offset, file) in self.unsynced.drain(..) {
            log.durability.register_aux_file(min_end_offset, file);
        }
        log
    }

    /// Rebuilds the transaction indexes and the producer state, or makes the log read-only if damage prevents that.
    fn restore_derived_state(&mut self, log: &mut Log, is_verified: bool, trust: Trust) -> Result<(), LogError> {
        log.mark_if_below_checkpoint()?;
        let indexed = log.check_not_read_only().and_then(|()| log.rebuild_transaction_indexes(self.now));
        match indexed.and_then(|()| log.restore_producers(self.now)) {
            Err(error) if error.is_corruption() && (is_verified || log.is_damaged()) => {
                self.dir_changed = true;
                return log.make_read_only().and_then(|()| log.restore_deleted_producers(self.now));
            }
            removed => self.dir_changed |= removed?,
        }
        if log.gaps && log.active().gap_index.bytes_in_memory() > 0 {
            log.mark_gap_in_active_segment()?;
        }
        if let Some(derived_below) = trust.derived_below() {
            log.include_last_snapshots_in_next_flush(derived_below)?;
        }
        // The index files of a lost segment may be all that tells it from an offset gap.
        let is_evidence =
            |base| !trust.is_in_lost_start(base) && log.damage().iter().any(|damage| damage.contains(&base));
        self.orphans.retain(|(base, _)| !is_evidence(*base));
        self.remove_orphans()
    }

    /// Deletes the segments that lie entirely below the log start offset. A log may roll at that offset after it was
    /// checkpointed. If a power loss took the snapshot of that roll, the segment before it stays, to be replayed.
    fn drop_deleted(&mut self, bases: &mut Vec<Offset>, log_start_offset: Offset) -> Result<(), LogError> {
        let mut count = bases.windows(2).take_while(|pair| pair[1] <= log_start_offset).count();
        while count > 0 && read_snapshot((&self.disk, &self.directory), bases[count], &self.config, self.now)?.is_none()
        {
            count -= 1;
        }
        for base in bases.drain(..count) {
            remove_segment(&self.disk, &self.directory, base)?;
            self.snapshots.remove(&base);
            self.dir_changed = true;
        }
        Ok(())
    }

    /// Opens the first `count` segments, which need no scan, and rebuilds their indexes if necessary.
    fn open_closed(&mut self, bases: &[Offset], count: usize, trust: Trust) -> Result<(), LogError> {
        for (at, base) in bases[..count].iter().enumerate() {
            let end_offset = bases[at + 1];
            let mut segment = Segment::open(&self.disk, &self.directory, *base, OpenMode::Existing, self.now)?;
            if trust.is_in_lost_start(*base) {
                segment.mark_missing(end_offset);
                self.segments.push(segment);
                continue;
            }
            let is_open = segment.open_indexes(&self.disk, Some(end_offset), self.gaps)?;
            if !is_open || !self.is_contiguous(&segment, end_offset, trust)? {
                runtime::reachable!("log recovery rebuilt an index of a closed segment");
                tracing::warn!(path = segment.path("index"), "index is missing or corrupt: rebuilding it");
                segment.rebuild_indexes(self.config.index_interval_bytes)?;
                if !self.is_contiguous(&segment, end_offset, trust)? {
                    return Err(segment.corrupt(segment.size, "the segment does not end where the next one starts"));
                }
                self.open_transaction_index(&mut segment)?;
                self.close_segment(&mut segment, end_offset)?;
            } else {
                self.open_transaction_index(&mut segment)?;
            }
            segment.end_offset = end_offset;
            self.segments.push(segment);
        }
        Ok(())
    }

    /// Closes a segment that ends at `end_offset`, the base offset of the next one, and writes its index files.
    fn close_segment(&mut self, segment: &mut Segment, end_offset: Offset) -> Result<(), LogError> {
        let files = segment.close(&self.disk, end_offset, "")?;
        self.unsynced.extend(files.into_iter().map(|file| (end_offset, file)));
        self.dir_changed = true;
        Ok(())
    }

    /// Opens the active segment after a clean shutdown, unless its files are inconsistent with one.
    #[mutant("last-batch-is-trusted", self.snapshots.last() == Some(&segment.end_offset) => true)]
    fn open_last_cleanly(&mut self, base: Offset, trust: Trust) -> Result<(), LogError> {
        let mut segment = Segment::open(&self.disk, &self.directory, base, OpenMode::Existing, self.now)?;
        // The end offset comes from a header that is not verified. A clean shutdown leaves a producer snapshot there.
        let opened = segment.open_indexes(&self.disk, None, self.gaps)?
            && (segment.size == 0 && trust.required_end() <= base
                || self.snapshots.last() == Some(&segment.end_offset));
        if opened {
            self.open_transaction_index(&mut segment)?;
            segment.load_transaction_index()?;
            self.segments.push(segment);
        } else {
            tracing::warn!(
                path = segment.path("log"),
                "active segment is inconsistent after a clean shutdown: recovering it"
            );
        }
        Ok(())
    }
}

/// Parses the 20-digit offset of a file name.
fn parse_offset(name: &str) -> Option<Offset> {
    let is_number = name.len() == 20 && name.bytes().all(|symbol| symbol.is_ascii_digit());
    name.parse().ok().filter(|_| is_number).map(Offset)
}

/// Deletes a file, and of a segment that is a symbolic link also the target. A missing file is not an error.
pub(crate) fn remove_if_present(disk: &Disk, path: &str) -> Result<(), LogError> {
    crate::directory::remove_segment_behind(disk, path);
    match disk.remove_file(path) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(LogError::io("remove", path, error)),
    }
}

/// Reads a whole file. Returns `None` if it does not exist.
pub(crate) fn read_if_present(disk: &Disk, path: &str) -> Result<Option<Vec<u8>>, LogError> {
    match disk.read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(LogError::io("read", path, error)),
    }
}

/// Overwrites a file with its own contents, and returns it for syncing. If an fsync of the previous process has failed,
/// another one alone would write nothing.
fn write_again(disk: &Disk, path: &str) -> Result<File, LogError> {
    let file = disk.open(path, OpenMode::Existing).map_err(|error| LogError::io("open", path, error))?;
    let bytes = disk.read(path).map_err(|error| LogError::io("read", path, error))?;
    match file.write_at(&bytes, 0).map_err(|error| LogError::io("write", path, error)) {
        // Some file systems need space to overwrite, and a node must start on a full disk.
        Err(error) if error.is_disk_full() => tracing::warn!(%error, "failed to write a file again"),
        written => written?,
    }
    Ok(file)
}

/// Replaces the contents of a file, and returns it for syncing.
pub(crate) fn write_file(disk: &Disk, path: &str, bytes: &[u8]) -> Result<File, LogError> {
    let write = || {
        let file = disk.open(path, OpenMode::Create)?;
        file.truncate(0)?;
        file.append(bytes)?;
        Ok(file)
    };
    write().map_err(|error| LogError::io("write", path, error))
}
