//! Log creation and log recovery: opens a log after a clean or an unclean shutdown.
//!
//! After a crash, recovery scans the log from the segment that contains the recovery point. A batch is valid if it is
//! complete, its CRC matches, it starts where the previous batch ended, and its leader epoch is not lower. The first
//! invalid batch is a torn write, and is truncated, if no valid batch follows and it was not known to be durable.
//! Otherwise the log is corrupt: see [`corruption`]. Indexes, leader epochs and producer state are rebuilt from the
//! remaining batches. Recovery can be interrupted and repeated at any point.
//!
//! Data that may not be on the device is written again, because an fsync of the previous process may have failed.
//! Recovery emits the batches that it finds as events, because a crash can undo a truncation that was not synced.
//!
//! `broker/src/replica_manager/loading.rs` decides which logs need recovery. [`leftovers`] completes interrupted operations,
//! [`scan`] validates the batches, and [`epochs`], [`producers`] and [`transactions`] rebuild the derived state.
//! [`cross_checks`] compares what has no checksum with a second source.

mod corruption;
mod cross_checks;
mod epoch_checkpoint;
mod epochs;
mod leftovers;
mod partition_metadata;
mod producers;
mod scan;
mod survey;
mod transactions;
mod validation;

pub(crate) use leftovers::{
    COMPACTABLE_MARKER, PLACEHOLDER_MARKER, REPAIRING_MARKER, mark_gaps, mark_truncated, set_marker, unmark_truncated,
};
pub use leftovers::{is_unrecovered, mark_corrupt, mark_unrecovered};
pub(crate) use partition_metadata::{read_partition_metadata, write_partition_metadata};
pub(crate) use producers::{load_producers, read_snapshot};

use crate::{
    config::LogConfig,
    durability::Durability,
    error::LogError,
    event::LogEvent,
    leader_epochs::LeaderEpochs,
    log::{CopyOrigin, Gap, Log, RecoveryMode},
    producer_state::ProducerState,
    segment::{Segment, stem},
};
use collections::SortedSet;
use corruption::{LoadError, LogDefect, repair};
use partition_metadata::PARTITION_METADATA;
use protocol::ids::{Offset, TopicPartition, WallMillis};
use runtime::disk::{Disk, DiskWork, File, OpenMode};
use std::{
    io,
    sync::{Arc, atomic::AtomicU64},
};

/// The read size of a recovery scan, in bytes.
const SCAN_BYTES: usize = 1 << 20;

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
    Segment::open(disk, directory, Offset::ZERO, OpenMode::Create, now).map(Some)
}

/// Implements [`Log::create`].
pub(crate) async fn create(
    disk: &Disk,
    directory: &str,
    partition: TopicPartition,
    config: LogConfig,
    now: WallMillis,
) -> Result<Log, LogError> {
    let (task_disk, name) = (disk.clone(), directory.to_owned());
    let created = disk.blocking(DiskWork::Sync, move || create_first_segment(&task_disk, &name, now)).await;
    let Some(segment) = created.map_err(|error| LogError::io("create", directory, error))?? else {
        return Err(LogError::AlreadyExists { directory: directory.to_owned() });
    };
    if segment.size > 0 {
        return Err(LogError::Malformed {
            path: directory.to_owned(),
            reason: "records without partition.metadata".to_owned(),
        });
    }
    write_partition_metadata(disk, directory, partition).await?;
    disk.sync_directory("").await.map_err(|error| LogError::io("sync", disk.root(), error))?;
    let log = empty(disk, directory, partition, config, segment);
    emit_opened(&log, 0);
    Ok(log)
}

/// Returns a log that consists of one empty segment.
pub(crate) fn empty(
    disk: &Disk,
    directory: &str,
    partition: TopicPartition,
    config: LogConfig,
    segment: Segment,
) -> Log {
    let epochs = LeaderEpochs::default();
    let durability = Durability::new(disk, directory, partition, Offset::ZERO, Offset::ZERO, &epochs);
    Log {
        disk: disk.clone(),
        directory: directory.to_owned(),
        partition,
        config,
        segments: vec![segment],
        log_start_offset: Offset::ZERO,
        epochs,
        producers: ProducerState::new(Offset::ZERO),
        snapshots: SortedSet::new(),
        segments_with_aborts: SortedSet::new(),
        durability,
        gaps: false,
        missing: Vec::new(),
        unconfirmed_batch: None,
        is_repairing: false,
        origin: None,
        was_compactable: false,
        is_placeholder: false,
        is_truncated: false,
        truncated_segment: None,
        first_dirty_offset: Offset::ZERO,
        truncations: Arc::new(AtomicU64::new(0)),
        undecodable_logged: Arc::new((-1).into()),
    }
}

/// Implements [`Log::open`].
pub(crate) async fn open(
    disk: &Disk,
    directory: &str,
    config: LogConfig,
    (recovery, log_start_offset): (RecoveryMode, Offset),
    now: WallMillis,
) -> Result<Log, LogError> {
    let partition = read_partition_metadata(disk, directory)?;
    let mut scope = ScanScope::default();
    let loaded = loop {
        match load(disk, directory, partition, &config, (recovery, log_start_offset), (now, scope)).await {
            Ok(Ok(loaded)) => break loaded,
            // The loop terminates, because each repair reduces the corruption.
            Ok(Err((corruption, all))) => {
                scope = ScanScope { all: scope.all || all, from: corruption.start_offset() };
                repair(disk, directory, partition, corruption).await?;
            }
            Err(LogError::Corrupt { path, position, reason }) if !scope.all => {
                tracing::warn!(path, position, reason, "log is corrupt: validating all segments");
                scope = ScanScope { all: true, from: Offset::ZERO };
            }
            Err(error) => return Err(error),
        }
    };
    let LoadedLog { log, dir_changed, truncation, truncated_bytes } = loaded;
    // Truncate the file only once the later segments are durably deleted, so that a crash in between leaves a state
    // that recovery has already handled.
    if dir_changed {
        disk.sync_directory(directory).await.map_err(|error| LogError::io("sync", directory, error))?;
    }
    if let Some((file, length)) = truncation {
        file.truncate(length).map_err(|error| LogError::io("truncate", directory, error))?;
        file.sync().await.map_err(|error| LogError::io("sync", directory, error))?;
    }
    runtime::sometimes!(truncated_bytes > 0, "log recovery truncated a torn tail");
    emit_opened(&log, truncated_bytes);
    Ok(log)
}

/// The segments to scan in addition to those that the recovery mode requires.
#[derive(Clone, Copy, Default)]
struct ScanScope {
    /// Whether to scan all segments.
    all: bool,
    /// Segments that end at or below this offset are skipped: an earlier scan during this start validated them.
    from: Offset,
}

/// Loads a log, or returns the corruption to repair first and whether it interrupted a scan of all segments.
async fn load(
    disk: &Disk,
    directory: &str,
    partition: TopicPartition,
    config: &LogConfig,
    (recovery, log_start_offset): (RecoveryMode, Offset),
    (now, scope): (WallMillis, ScanScope),
) -> Result<Result<LoadedLog, (LogDefect, bool)>, LogError> {
    let loader = LogLoader {
        partition,
        disk: disk.clone(),
        directory: directory.to_owned(),
        gaps: config.compacts,
        gaps_are_marked: false,
        compacted_by_kafka: false,
        config: config.clone(),
        now,
        is_clean: recovery == RecoveryMode::Clean,
        is_corrupt: scope.all,
        is_unrecovered: false,
        is_truncated: false,
        missing: Vec::new(),
        is_repairing: false,
        origin: None,
        was_compactable: false,
        is_placeholder: false,
        orphans: Vec::new(),
        transaction_indexes: SortedSet::new(),
        segments: Vec::new(),
        epochs: LeaderEpochs::default(),
        snapshots: SortedSet::new(),
        unsynced: Vec::new(),
        dir_changed: false,
        truncation: None,
        truncated_bytes: 0,
        recovery_point: match recovery {
            RecoveryMode::Clean => Offset::ZERO,
            RecoveryMode::Unclean { recovery_point } => recovery_point,
        },
    };
    // Loading is I/O-heavy, so it runs on a blocking thread.
    let loaded = runtime::task::blocking(move || loader.load(recovery, log_start_offset, scope.from)).await;
    // A panic while loading one log must not take the whole log directory offline.
    let failed = |error: io::Error| LogError::Malformed { path: directory.to_owned(), reason: error.to_string() };
    match loaded.map_err(failed)? {
        Ok(loaded) => Ok(Ok(loaded)),
        Err(LoadError::NeedsRepair(corruption)) => Ok(Err((corruption, false))),
        Err(LoadError::FullScanNeedsRepair(corruption)) => Ok(Err((corruption, true))),
        Err(LoadError::Log(error)) => Err(error),
    }
}

fn emit_opened(log: &Log, truncated_bytes: u64) {
    let partition = log.partition;
    for gap in &log.missing {
        log.emit(|| LogEvent::Missing { partition, from: gap.from, to: gap.to });
    }
    log.emit(|| LogEvent::Opened {
        partition: log.partition,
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
    /// Whether offset gaps between batches are allowed.
    gaps: bool,
    /// Whether the directory has the marker file that allows them.
    gaps_are_marked: bool,
    /// Whether the marker file records that Kafka compacted the log, which also leaves gaps between segments.
    compacted_by_kafka: bool,
    config: LogConfig,
    now: WallMillis,
    segments: Vec<Segment>,
    epochs: LeaderEpochs,
    snapshots: SortedSet<Offset>,
    unsynced: Vec<(Offset, File)>,
    dir_changed: bool,
    /// The file to truncate, and its new length.
    truncation: Option<(File, u64)>,
    truncated_bytes: u64,
    /// The checkpointed recovery point, or zero after a clean shutdown.
    recovery_point: Offset,
    is_clean: bool,
    /// Whether corruption was detected, so that the whole log must be validated.
    is_corrupt: bool,
    /// Whether the log is marked as not recovered after a crash.
    is_unrecovered: bool,
    /// Whether the recovery point may be above the durable part of the last segment.
    is_truncated: bool,
    /// The ranges of lost records.
    missing: Vec<Gap>,
    /// Whether the log is a partial copy of a compacted log.
    is_repairing: bool,
    origin: Option<CopyOrigin>,
    was_compactable: bool,
    is_placeholder: bool,
    /// Index files whose segments do not exist.
    orphans: Vec<(Offset, String)>,
    /// The base offsets of the segments that have a transaction index or its checksum file.
    transaction_indexes: SortedSet<Offset>,
}

/// A loaded log, with the truncation and directory changes that must still be made durable.
struct LoadedLog {
    log: Log,
    dir_changed: bool,
    truncation: Option<(File, u64)>,
    truncated_bytes: u64,
}

impl LogLoader {
    fn load(
        mut self,
        recovery: RecoveryMode,
        log_start_offset: Offset,
        checked_below: Offset,
    ) -> Result<LoadedLog, LoadError> {
        let mut bases = self.find_segments()?;
        self.drop_deleted(&mut bases, log_start_offset)?;
        let stored_epochs = self.read_epochs()?;
        self.check_log_start(&bases, stored_epochs.as_ref(), log_start_offset)?;
        let scan_from = match recovery {
            RecoveryMode::Clean => bases.len().saturating_sub(1),
            RecoveryMode::Unclean { recovery_point } => {
                bases.partition_point(|base| *base <= recovery_point).saturating_sub(1)
            }
        };
        let mut scan_from = match self.is_corrupt {
            true => scan_from.min(bases.partition_point(|base| *base < checked_below)),
            false => scan_from,
        };
        self.open_closed(&bases, scan_from)?;
        let is_open = self.is_clean && !self.is_corrupt && self.open_last_cleanly(bases.get(scan_from).copied())?;
        if is_open {
            scan_from = bases.len();
        }
        let mut is_contradicted = false;
        match &stored_epochs {
            Some(stored) if self.contradicts(stored, log_start_offset)? => {
                (self.segments, scan_from, is_contradicted) = (Vec::new(), 0, true);
            }
            Some(stored) => self.epochs = stored.clone(),
            None => self.epochs_from_headers()?,
        }
        self.scan(&bases[scan_from..], stored_epochs.as_ref()).map_err(|error| match error {
            LoadError::NeedsRepair(defect) if is_contradicted => LoadError::FullScanNeedsRepair(defect),
            error => error,
        })?;
        if self.segments.is_empty() {
            let segment = Segment::open(&self.disk, &self.directory, Offset::ZERO, OpenMode::CreateNew, self.now)?;
            self.segments.push(segment);
            self.dir_changed = true;
        }
        let log_end_offset = self.segments.last().map_or(Offset::ZERO, |active| active.end_offset);
        if let Some(first) = self.segments.first() {
            self.epochs.truncate_from_start(first.base_offset);
        }
        self.epochs.truncate_from_end(log_end_offset);
        let recovery_point = match recovery {
            RecoveryMode::Clean => log_end_offset,
            RecoveryMode::Unclean { recovery_point } => recovery_point,
        };
        self.remove_orphans()?;
        if self.gaps && !self.gaps_are_marked {
            // Create the marker file, because the topic's `cleanup.policy` may differ at the next start.
            self.unsynced.push((Offset::ZERO, mark_gaps(&self.disk, &self.directory)?));
            self.dir_changed = true;
        }
        if self.is_corrupt {
            leftovers::unmark_corrupt(&self.disk, &self.directory)?;
            self.dir_changed = true;
        }
        if self.is_unrecovered {
            leftovers::unmark_unrecovered(&self.disk, &self.directory)?;
            self.dir_changed = true;
        }
        Ok(self.into_log((log_start_offset, recovery_point), stored_epochs)?)
    }

    fn into_log(
        self,
        (checkpointed_start, recovery_point): (Offset, Offset),
        stored_epochs: Option<LeaderEpochs>,
    ) -> Result<LoadedLog, LogError> {
        let stored = stored_epochs.unwrap_or_default();
        let unconfirmed_batch = self.unconfirmed_batch(&stored)?;
        let Self { partition, disk, directory, config, now, segments, epochs, snapshots, .. } = self;
        let Self { unsynced, truncation, gaps, missing, .. } = self;
        let (log_start_offset, log_end_offset) = (segments[0].base_offset, segments[segments.len() - 1].end_offset);
        let durability = Durability::new(&disk, &directory, partition, recovery_point, log_end_offset, &stored);
        if epochs != stored {
            durability.set_epochs(&epochs);
        }
        if !self.is_clean {
            // After a truncation the checkpoint may overstate the durable part of the last segment, so the next flush
            // includes it.
            durability.truncated(segments[segments.len() - 1].base_offset);
        }
        let truncated_segment = self.is_truncated.then(|| segments[segments.len() - 1].base_offset);
        let producers = ProducerState::new(log_start_offset);
        let mut log = Log {
            disk,
            directory,
            partition,
            config,
            segments,
            log_start_offset,
            epochs,
            producers,
            snapshots,
            segments_with_aborts: SortedSet::new(),
            durability,
            gaps,
            missing,
            unconfirmed_batch,
            is_repairing: self.is_repairing,
            origin: self.origin,
            was_compactable: self.was_compactable,
            is_placeholder: self.is_placeholder,
            is_truncated: self.is_truncated,
            truncated_segment,
            first_dirty_offset: log_start_offset,
            truncations: Arc::new(AtomicU64::new(0)),
            undecodable_logged: Arc::new((-1).into()),
        };
        unsynced.into_iter().for_each(|(min_end_offset, file)| log.durability.register_aux_file(min_end_offset, file));
        log.mark_if_below_checkpoint()?;
        if log.gaps && log.active().gap_index.bytes_in_memory() > 0 {
            log.mark_gap_in_active_segment()?;
        }
        if !self.is_clean {
            log.remove_snapshots_after_lost_write(checkpointed_start, recovery_point)?;
        }
        log.rebuild_transaction_indexes(now)?;
        // A crashed process may have created or deleted files without an fsync of the directory. A power loss could
        // then lose a new segment with all its flushed records, or restore truncated segments after newer records.
        let dir_changed = log.restore_producers(now)? || self.dir_changed || !self.is_clean;
        if !self.is_clean {
            log.include_last_snapshots_in_next_flush(recovery_point)?;
        }
        Ok(LoadedLog { log, dir_changed, truncation, truncated_bytes: self.truncated_bytes })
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
            self.remove_files(base)?;
        }
        Ok(())
    }

    /// Detects lost segments at the start of the log. The log started at the checkpointed log start offset or at its
    /// first leader epoch, whichever is later, so any offsets between that and the first segment are missing.
    fn check_log_start(
        &self,
        bases: &[Offset],
        epochs: Option<&LeaderEpochs>,
        log_start_offset: Offset,
    ) -> Result<(), LoadError> {
        let Some(epoch) = epochs.and_then(|epochs| epochs.entries().first()) else { return Ok(()) };
        let (from, to) = (log_start_offset.max(epoch.start_offset), bases.first().copied());
        // An open-ended gap does not account for records that were appended after it was recorded.
        let is_recorded = |to: Offset| {
            let mut recorded = self.missing.iter().filter(|gap| gap.to != Offset(i64::MAX));
            recorded.any(|gap| gap.from <= from && to <= gap.to)
        };
        match to.is_none_or(|to| from < to && !is_recorded(to)) {
            true => Err(LogDefect::Missing { from, to }.into()),
            false => Ok(()),
        }
    }

    /// Opens the first `count` segments, which need no scan, and rebuilds their indexes if necessary.
    fn open_closed(&mut self, bases: &[Offset], count: usize) -> Result<(), LoadError> {
        for (at, base) in bases[..count].iter().enumerate() {
            let end_offset = bases[at + 1];
            let mut segment = Segment::open(&self.disk, &self.directory, *base, OpenMode::Existing, self.now)?;
            if segment.size == 0 {
                self.check_empty_segment(*base, end_offset)?;
            }
            let is_open = segment.open_indexes(&self.disk, end_offset, self.gaps)?;
            if !is_open || !self.is_contiguous(segment.end_offset, end_offset) {
                runtime::reachable!("log recovery rebuilt an index of a closed segment");
                tracing::warn!(path = segment.path("index"), "index is missing or corrupt: rebuilding it");
                let size = segment.file.len().map_err(|error| LogError::io("measure", segment.path("log"), error))?;
                segment.size = size;
                match segment.rebuild_indexes(self.config.index_interval_bytes) {
                    Ok(()) if self.is_contiguous(segment.end_offset, end_offset) => {}
                    Ok(()) | Err(LogError::Corrupt { .. }) => {
                        return Err(self.classify_corruption(&segment, size, &bases[at + 1..])?);
                    }
                    Err(error) => return Err(error.into()),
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

    /// Classifies the corruption of a closed segment that does not end at the next segment's base offset.
    fn classify_corruption(&self, segment: &Segment, size: u64, after: &[Offset]) -> Result<LoadError, LogError> {
        let (base, next) = (segment.base_offset, after[0]);
        let known = self.initial_context(base, Some(next));
        let survey = self.survey(segment, size, &known)?;
        if self.is_compacted(segment, size, &known, &survey)? {
            return Ok(LogDefect::Compacted.into());
        }
        self.check_format(segment, &survey)?;
        if survey.is_intact() {
            return Ok(LogDefect::Missing { from: survey.first.next_offset, to: Some(next) }.into());
        }
        let overlap = self.resolve_overlap(segment, size, &survey.first, (next, &after[1..]))?;
        Ok(overlap.unwrap_or(LogDefect::Corrupt { base, survey, next: Some(next), was_durable: true }).into())
    }

    /// Closes a segment that ends at `end_offset`, the base offset of the next one, and writes its index files.
    fn close_segment(&mut self, segment: &mut Segment, end_offset: Offset) -> Result<(), LogError> {
        if segment.end_offset < end_offset {
            segment.gap_index.index_last();
        }
        let files = segment.close(&self.disk)?;
        self.unsynced.extend(files.into_iter().map(|file| (end_offset, file)));
        self.dir_changed = true;
        segment.end_offset = end_offset;
        Ok(())
    }

    /// Opens the active segment after a clean shutdown. Returns `false` if its files are inconsistent with one.
    fn open_last_cleanly(&mut self, base: Option<Offset>) -> Result<bool, LogError> {
        let Some(base) = base else { return Ok(true) };
        let mut segment = Segment::open(&self.disk, &self.directory, base, OpenMode::Existing, self.now)?;
        // The end offset comes from a header that is not verified. A clean shutdown leaves a producer snapshot there.
        let opened = segment.load_indexes(&self.disk, self.gaps)?
            && (segment.size == 0
                || runtime::mutated!(
                    "last-batch-is-trusted",
                    self.snapshots.last() == Some(&segment.end_offset),
                    true
                ));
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
        Ok(opened)
    }
}

/// Parses the 20-digit offset of a file name.
fn parse_offset(name: &str) -> Option<Offset> {
    let is_number = name.len() == 20 && name.bytes().all(|symbol| symbol.is_ascii_digit());
    name.parse().ok().filter(|_| is_number).map(Offset)
}

/// Deletes a file. A missing file is not an error.
pub(crate) fn remove_if_present(disk: &Disk, path: &str) -> Result<(), LogError> {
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
