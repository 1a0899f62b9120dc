//! Pure. The promises that a broker makes about one log. Each function whose name starts with `require` returns what is lacking.

use super::super::log_files::{
    INDEXES, has_corrupted, is_segment_file, name_of, parse_name, stored_batches, with_extension,
};
use super::journal::{after_replay, require_no_tags_below};
use super::{LastCheckpoint, entry_of, parse_checkpoint, require, require_if_present};
use crate::event::{DirectoryImage, LogAction};
use protocol::ids::Offset;
use std::sync::Arc;
use storage::{EpochEntry, LeaderEpochs, checkpoint, directory};

const EPOCHS: &str = "leader-epoch-checkpoint";
const TOPIC_ID: &str = "partition.metadata";
const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";
/// An offset above all segments.
const ALL: Offset = Offset(i64::MAX);

/// `epochs` is the log's leader epoch cache, or empty if that is unknown.
pub(super) fn judge(
    action: &LogAction,
    log: &DirectoryImage,
    epochs: &[EpochEntry],
    recovery_points: &mut LastCheckpoint,
) -> Result<(), String> {
    let verdict = match action {
        LogAction::Opens => require_path(log).and_then(|()| require_no_tags_below(&log.files, ALL)),
        LogAction::FirstAppends { base_offset, root } => require_writable(log, root, *base_offset, recovery_points),
        LogAction::Flushes(point) => require_flushed(log, epochs, *point),
        LogAction::Journals { up_to, journal } => require_flushed(&after_replay(log, journal), epochs, *up_to),
        LogAction::EndsTruncation => {
            require_truncated(log).and_then(|()| require_no_tags_below(log.durable_files(), ALL))
        }
        LogAction::DeletesSegment { base_offset, root } => require_replaced(log, root, *base_offset),
        LogAction::SwapsCleanedSegment(to) => {
            require_epochs_below(log, epochs, *to).and_then(|()| require_no_tags_below(log.durable_files(), *to))
        }
        LogAction::EndsCompaction(to) => require_swapped(log, *to),
        LogAction::DeletesRecords { before, root } => require_log_start(log, root, *before),
        LogAction::PromotesCopy => require_all(log),
        LogAction::Quarantines => require_path(log).and_then(|()| require_all(log)),
    };
    verdict.map_err(|lack| format!("{} {}, but {lack}", describe(action), log.path))
}

fn describe(action: &LogAction) -> String {
    match action {
        LogAction::Opens => "opens".to_owned(),
        LogAction::FirstAppends { base_offset, .. } => format!("appends offset {base_offset} to"),
        LogAction::Flushes(point) => format!("sets recovery point {point} in"),
        LogAction::Journals { up_to, .. } => format!("relies on its journal up to offset {up_to} of"),
        LogAction::EndsTruncation => "ends the truncation of".to_owned(),
        LogAction::DeletesSegment { base_offset, .. } => format!("deletes segment {base_offset} of"),
        LogAction::SwapsCleanedSegment(to) => format!("swaps a segment that is compacted up to offset {to} into"),
        LogAction::EndsCompaction(to) => format!("sets first dirty offset {to} in"),
        LogAction::DeletesRecords { before, .. } => format!("confirms the deletion below offset {before} in"),
        LogAction::PromotesCopy => "replaces a log with".to_owned(),
        LogAction::Quarantines => "has quarantined records in".to_owned(),
    }
}

/// Returns whether the file is derived from the segments of a log with injected damage. Log recovery then writes such files
/// again below the recovery point. If it is killed before it has synced them, the next process cannot know.
fn is_exempt(log: &DirectoryImage, name: &str) -> bool {
    !log.corrupted.is_empty() && !name.ends_with(".log")
}

fn require_path(log: &DirectoryImage) -> Result<(), String> {
    if log.is_path_durable { Ok(()) } else { Err("the name of that directory is not synced".to_owned()) }
}

/// Returns whether the creation of the log has not ended: it has no durable topic id, and has never had a record.
pub(super) fn is_unfinished(log: &DirectoryImage) -> bool {
    let mut segments = log.files.iter().chain(log.durable_files()).filter(|file| file.name.ends_with(".log"));
    log.durable_file(TOPIC_ID).is_none() && segments.all(|segment| segment.bytes.is_empty())
}

/// Requires that a power loss changes none of the files that an opened log reads.
pub(super) fn require_all(log: &DirectoryImage) -> Result<(), String> {
    require_if_present(log, &[EPOCHS, TOPIC_ID])?;
    for file in log.files.iter().filter(|file| is_segment_file(&file.name) && !is_exempt(log, &file.name)) {
        require(log, &file.name)?;
    }
    require_removed_above(log, Offset::UNKNOWN)
}

/// Requires that no power loss brings back a segment, an index or a producer snapshot that is named for a later offset.
fn require_removed_above(log: &DirectoryImage, offset: Offset) -> Result<(), String> {
    for file in log.files_at_last_sync.iter().flatten().filter(|file| is_segment_file(&file.name)) {
        if log.file(&file.name).is_none() && parse_name(&file.name).is_some_and(|(named, _)| named > offset) {
            return Err(format!("the removal of {} is not synced", file.name));
        }
    }
    Ok(())
}

/// A power loss must not give new records to another topic, node or log, nor hide them behind the proof of a clean shutdown
/// (KAFKA-10471) or below the checkpointed recovery point.
fn require_writable(
    log: &DirectoryImage,
    root: &DirectoryImage,
    base_offset: Offset,
    recovery_points: &mut LastCheckpoint,
) -> Result<(), String> {
    require_path(log)?;
    require(log, TOPIC_ID)?;
    require(root, "meta.properties")?;
    if root.durable_file(CLEAN_SHUTDOWN).is_some() {
        // A shutdown does not wait for a move or a repair. The file proves nothing about a future log, which the next start
        // deletes. A copy that replaces its log is judged again at its next append.
        if !directory::is_future(&log.path) {
            return Err(format!("the removal of {CLEAN_SHUTDOWN} is not synced"));
        }
        runtime::mark!("a future log gets its first records after a clean shutdown");
    }
    require_truncated(log)?;

    let points = root.durable_file(checkpoint::RECOVERY_POINT).and_then(|file| recovery_points.parse(file));
    let point = points.and_then(|points| entry_of(points, log)).unwrap_or(Offset::ZERO);
    if point > base_offset && truncated_to(log).is_none_or(|truncated| truncated > base_offset) {
        return Err(format!("the checkpointed recovery point is {point}, and no synced marker overrules it"));
    }
    Ok(())
}

/// Returns the offset from which a durable marker overrules the checkpointed recovery point.
pub(super) fn truncated_to(log: &DirectoryImage) -> Option<Offset> {
    let offsets = log.durable_files().iter().filter_map(|file| match file.name.strip_suffix("truncated")? {
        "" => Some(Offset::ZERO),
        offset => offset.strip_suffix('.')?.parse().ok().map(Offset),
    });
    offsets.min()
}

fn require_truncated(log: &DirectoryImage) -> Result<(), String> {
    let segments = with_extension(&log.files, "log");
    let (Some((_, first)), Some((active_base, active))) = (segments.first(), segments.last()) else { return Ok(()) };
    if active.has_unsynced_truncation {
        return Err(format!("the truncation of {} is not synced", active.name));
    }
    // A full truncation may have started the log at a higher offset.
    if log.durable_file(&first.name).is_none() {
        return Err(format!("the directory entry of {} is not synced", first.name));
    }
    require_removed_above(log, *active_base)
}

/// Log recovery rebuilds nothing below the segment that has the recovery point (`UnifiedLog.flush`, `LogSegment.flush`).
fn require_flushed(log: &DirectoryImage, epochs: &[EpochEntry], point: Offset) -> Result<(), String> {
    require_records_below(log, point)?;
    require_epochs_below(log, epochs, point)?;

    // The log may have rolled at the recovery point since the flush began.
    let segments = with_extension(log.durable_files(), "log");
    let last_base = segments.iter().map(|(base, _)| *base).rfind(|base| *base < point).unwrap_or(Offset::ZERO);
    for file in log.durable_files().iter().filter(|file| !file.is_synced() && !is_exempt(log, &file.name)) {
        let is_trusted = match parse_name(&file.name) {
            Some((offset, "snapshot")) => offset < point,
            Some((base, extension)) => base < last_base && INDEXES.contains(&extension),
            None => false,
        };
        if is_trusted {
            require(log, &file.name)?;
        }
    }
    Ok(())
}

/// Requires that the log has its batches below `point` after any power loss, compacted or not.
pub(super) fn require_records_below(log: &DirectoryImage, point: Offset) -> Result<(), String> {
    for (base, segment) in with_extension(&log.files, "log") {
        if base >= point || segment.bytes.is_empty() || log.corrupted.contains(&segment.name) {
            continue;
        }
        let Some(durable) = log.durable_file(&segment.name) else { return require(log, &segment.name) };
        if durable.is_synced() {
            continue;
        }

        let mut batches = stored_batches(&durable.bytes);
        let unsynced = batches.find(|batch| batch.position + batch.bytes.len() > durable.stable_length);
        if let Some(offset) = unsynced.map(|batch| batch.header.base_offset).filter(|offset| *offset < point) {
            return Err(format!("the batch at offset {offset} is not synced"));
        }
    }
    Ok(())
}

/// Requires the leader epochs that start below `end`, which a replica needs to find where its log diverges (KIP-101). A log
/// that is marked `unrecovered` stores none, because its next start reads all batches.
fn require_epochs_below(log: &DirectoryImage, epochs: &[EpochEntry], end: Offset) -> Result<(), String> {
    if log.file("unrecovered").is_some() {
        return Ok(());
    }
    let text = log.durable_file(EPOCHS).and_then(|file| std::str::from_utf8(file.stable_bytes()).ok());
    let stored = text.and_then(|text| LeaderEpochs::parse(text).ok());
    if stored.is_none() && log.corrupted.contains(EPOCHS) {
        return Ok(());
    }

    let stored = stored.unwrap_or_default();
    for EpochEntry { leader_epoch, start_offset } in epochs.iter().filter(|entry| entry.start_offset < end) {
        if stored.epoch_for(*start_offset) != Some(*leader_epoch) {
            return Err(format!("the durable {EPOCHS} lacks leader epoch {leader_epoch} at offset {start_offset}"));
        }
    }
    Ok(())
}

/// A crash may come between any two deletions. So a truncation deletes the last segment, and compaction those for which it
/// has a `.swap` file (`LocalLog.replaceSegments`). Any other segment must be the first, and below the log start offset. The
/// state of its producers must be in a snapshot (KIP-360).
fn require_replaced(log: &DirectoryImage, root: &DirectoryImage, base_offset: Offset) -> Result<(), String> {
    let segments = with_extension(&log.files, "log");
    let Some((end, _)) = segments.iter().find(|(base, _)| *base > base_offset) else { return Ok(()) };
    if with_extension(&log.files, "log.swap").iter().any(|(base, _)| *base <= base_offset) {
        return Ok(());
    }
    if segments[0].0 < base_offset {
        return Err("it is neither the first nor the last, and no .swap file replaces it".to_owned());
    }

    require_log_start(log, root, *end)?;
    let snapshots = with_extension(log.durable_files(), "snapshot");
    if snapshots.iter().any(|(offset, file)| offset >= end && file.is_synced()) || has_corrupted(log, &["snapshot"]) {
        return Ok(());
    }
    Err(format!("no producer snapshot from offset {end} on is synced"))
}

/// Deleted records must not come back (KIP-107).
fn require_log_start(log: &DirectoryImage, root: &DirectoryImage, offset: Offset) -> Result<(), String> {
    let starts = root.durable_file(checkpoint::LOG_START).and_then(parse_checkpoint);
    if starts.is_none() && root.corrupted.contains(checkpoint::LOG_START) {
        return Ok(());
    }
    let start = starts.and_then(|starts| entry_of(&starts, log)).unwrap_or(Offset::ZERO);
    if start >= offset { Ok(()) } else { Err(format!("its durable log start offset is {start}")) }
}

/// The cleaner does not read the clean part again, so an old value that came back there would outlive its tombstone.
fn require_swapped(log: &DirectoryImage, end: Offset) -> Result<(), String> {
    for (base, segment) in with_extension(&log.files, "log") {
        let durable = log.durable_file(&name_of(base, "log"));
        if base < end && durable.is_some_and(|durable| !Arc::ptr_eq(&durable.bytes, &segment.bytes)) {
            return Err(format!("the swap of {} is not synced", segment.name));
        }
    }
    Ok(())
}
