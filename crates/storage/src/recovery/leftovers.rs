//! Marker files, and the cleanup of temporary files that an interrupted operation left in a partition directory.
//!
//! A `.cleaned` file is incomplete and a `.deleted` file awaits deletion; both are removed. A `.swap` segment is
//! complete and replaces the segments whose offsets it covers (`LogLoader.removeTempFilesAndCollectSwapFiles`): they
//! are deleted, and it is renamed. Its `.log` file is renamed last, so an interrupted swap can be repeated.
//!
//! The marker files are:
//!
//! - `compactable`: the topic is or was compacted.
//! - `compacted`: the log may have offset gaps.
//! - `damaged`: the running broker detected corruption, so the next start validates the whole log.
//! - `placeholder`: the log was created in place of one in a missing log directory, and has had no leader since.
//! - `repairing`: the log is a partial copy of a compacted log, and has not caught up with a leader yet.
//! - `….origin`: that copy started empty, and the name says where its records came from.
//! - `unrecovered`: the log still needs recovery, even after a clean shutdown.
//! - `truncated`: the last segment's new length may not be durable.

use super::{LogLoader, parse_offset, remove_if_present};
use crate::{
    cleaner::SWAP_SUFFIX,
    error::LogError,
    log::{CopyOrigin, Gap},
    segment::{HeaderIterator, INDEX_SUFFIXES, stem, suffixes},
    transaction_index::{TXN_CHECKSUM, TXN_INDEX},
};
use protocol::ids::Offset;
use runtime::disk::{Disk, File, OpenMode};
use std::ops::Range;

/// Marker file: the log may have offset gaps between batches, regardless of the topic configuration, which is not yet
/// available during recovery.
const COMPACTED_MARKER: &str = "compacted";

/// Marker file: corruption was detected in the log, so the next startup validates all segments.
const CORRUPT_MARKER: &str = "damaged";

/// Marker file: the log was not recovered after a crash, so a later clean shutdown does not apply to it.
const UNRECOVERED_MARKER: &str = "unrecovered";

/// Marks a log as not recovered after a crash. Until it is recovered, a clean shutdown does not apply to it.
///
/// # Errors
/// On an I/O error.
pub fn mark_unrecovered(disk: &Disk, directory: &str) -> Result<(), LogError> {
    create_marker(disk, directory, UNRECOVERED_MARKER).map(drop)
}

/// Whether the log was marked as unrecovered and has not been opened since.
pub fn is_unrecovered(disk: &Disk, directory: &str) -> bool {
    disk.exists(&format!("{directory}/{UNRECOVERED_MARKER}"))
}

/// Removes the [`UNRECOVERED_MARKER`] file.
pub(super) fn unmark_unrecovered(disk: &Disk, directory: &str) -> Result<(), LogError> {
    remove_if_present(disk, &format!("{directory}/{UNRECOVERED_MARKER}"))
}

/// Marker file: the log was truncated. The last segment's new length may not be durable, and the checkpointed recovery
/// point may not cover later writes to that segment.
const TRUNCATED_MARKER: &str = "truncated";

/// Creates the [`TRUNCATED_MARKER`] file. It needs no fsync: after a power loss, all readable data is durable.
pub(crate) fn mark_truncated(disk: &Disk, directory: &str) -> Result<(), LogError> {
    create_marker(disk, directory, TRUNCATED_MARKER).map(drop)
}

/// Removes the [`TRUNCATED_MARKER`] file.
pub(crate) fn unmark_truncated(disk: &Disk, directory: &str) -> Result<(), LogError> {
    remove_if_present(disk, &format!("{directory}/{TRUNCATED_MARKER}"))
}

/// Marks the log in `directory` as corrupt, so that the next start validates all of it.
///
/// # Errors
/// On an I/O error.
pub fn mark_corrupt(disk: &Disk, directory: &str) -> Result<(), LogError> {
    create_marker(disk, directory, CORRUPT_MARKER).map(drop)
}

/// Removes the [`CORRUPT_MARKER`] file.
pub(super) fn unmark_corrupt(disk: &Disk, directory: &str) -> Result<(), LogError> {
    remove_if_present(disk, &format!("{directory}/{CORRUPT_MARKER}"))
}

/// Marker file: the log is a partial copy of a compacted log, and has not caught up with a leader yet.
pub(crate) const REPAIRING_MARKER: &str = "repairing";

/// Marker file: the topic is or was compacted, so another replica may be even if this one is not.
pub(crate) const COMPACTABLE_MARKER: &str = "compactable";

/// Marker file: the log was created in place of one in a missing log directory, and has had no leader since.
pub(crate) const PLACEHOLDER_MARKER: &str = "placeholder";

/// Creates or removes a marker file.
pub(crate) fn set_marker(disk: &Disk, directory: &str, name: &str, is_set: bool) -> Result<(), LogError> {
    match is_set {
        true => create_marker(disk, directory, name).map(drop),
        false => remove_if_present(disk, &format!("{directory}/{name}")),
    }
}

/// The contents of the [`COMPACTED_MARKER`] file if Kafka compacted the log.
pub(super) const COMPACTED_BY_KAFKA: &[u8] = b"kafka";

/// Creates the [`COMPACTED_MARKER`] file and returns it for the caller to fsync.
pub(crate) fn mark_gaps(disk: &Disk, directory: &str) -> Result<File, LogError> {
    create_marker(disk, directory, COMPACTED_MARKER)
}

fn create_marker(disk: &Disk, directory: &str, name: &str) -> Result<File, LogError> {
    let path = format!("{directory}/{name}");
    disk.open(&path, OpenMode::Create).map_err(|error| LogError::io("create", path, error))
}

#[derive(Default)]
struct FileListing {
    bases: Vec<Offset>,
    indexes: Vec<(Offset, String)>,
    /// The base offsets of the `.swap` segments.
    swaps: Vec<Offset>,
}

impl LogLoader {
    /// Lists the segments and producer snapshots, and completes interrupted swaps. Returns the segments' base offsets.
    pub(super) fn find_segments(&mut self) -> Result<Vec<Offset>, LogError> {
        let mut listing = self.list_files()?;
        if !listing.swaps.is_empty() {
            for base in &listing.swaps {
                self.complete_swap(*base, &listing)?;
            }
            listing = self.list_files()?;
        }
        let FileListing { bases, indexes, .. } = listing;
        let is_orphan = |(base, _): &(Offset, String)| bases.binary_search(base).is_err();
        self.orphans = indexes.into_iter().filter(is_orphan).collect();
        Ok(bases)
    }

    /// Deletes index files that have no segment. Called only after recovery has established that no segment was lost.
    pub(super) fn remove_orphans(&mut self) -> Result<(), LogError> {
        for (_, path) in std::mem::take(&mut self.orphans) {
            remove_if_present(&self.disk, &path)?;
            self.dir_changed = true;
        }
        Ok(())
    }

    fn list_files(&mut self) -> Result<FileListing, LogError> {
        let entries = self.disk.list(&self.directory).map_err(|error| LogError::io("list", &self.directory, error))?;
        let mut listing = FileListing::default();
        let parse_swap = |name: &str| name.strip_suffix(".log.swap").and_then(parse_offset);
        listing.swaps = entries.iter().filter_map(|entry| parse_swap(&entry.name)).collect();
        self.snapshots.clear();
        self.transaction_indexes.clear();
        self.missing = entries.iter().filter_map(|entry| Gap::parse(&entry.name)).collect();
        self.origin = entries.iter().find_map(|entry| CopyOrigin::parse(&entry.name));
        for entry in entries.into_iter().filter(|entry| !entry.is_directory) {
            let path = format!("{}/{}", self.directory, entry.name);
            let (name, suffix) = entry.name.rsplit_once('.').unwrap_or((&entry.name, ""));
            match (suffix, parse_offset(name)) {
                ("log", Some(base)) => listing.bases.push(base),
                ("snapshot", Some(offset)) => {
                    self.snapshots.insert(offset);
                }
                (_, Some(base)) if INDEX_SUFFIXES.contains(&suffix) => {
                    self.transaction_indexes.extend(matches!(suffix, TXN_INDEX | TXN_CHECKSUM).then_some(base));
                    listing.indexes.push((base, path));
                }
                ("swap", _)
                    if name.get(..20).and_then(parse_offset).is_some_and(|base| listing.swaps.contains(&base)) => {}
                ("deleted" | "cleaned" | "swap" | "tmp", _) => {
                    remove_if_present(&self.disk, &path)?;
                    self.dir_changed = true;
                }
                ("", _) if entry.name == COMPACTED_MARKER => {
                    (self.gaps, self.gaps_are_marked) = (true, true);
                    self.compacted_by_kafka =
                        self.disk.read(&path).is_ok_and(|contents| contents == COMPACTED_BY_KAFKA);
                }
                ("", _) if entry.name == CORRUPT_MARKER => self.is_corrupt = true,
                ("", _) if entry.name == COMPACTABLE_MARKER => self.was_compactable = true,
                ("", _) if entry.name == REPAIRING_MARKER => self.is_repairing = true,
                ("", _) if entry.name == PLACEHOLDER_MARKER => self.is_placeholder = true,
                ("", _) if entry.name == UNRECOVERED_MARKER => self.is_unrecovered = true,
                ("", _) if entry.name == TRUNCATED_MARKER => self.is_truncated = true,
                _ => {}
            }
        }
        listing.bases.sort_unstable();
        Ok(listing)
    }

    /// Deletes the segments that a `.swap` segment replaces, and removes its suffix.
    fn complete_swap(&mut self, base: Offset, listing: &FileListing) -> Result<(), LogError> {
        let bases = &listing.bases;
        let stem = stem(&self.directory, base);
        let swap_path = format!("{stem}.log{SWAP_SUFFIX}");
        let stored_end = self.read_end_offset(&swap_path)?;
        let end = match stored_end {
            Some(end) if self.confirms_swap(base..end, listing)? => Some(end),
            _ => None,
        };
        // Old segments are deleted in offset order: if the first one exists, all of them do.
        if end.is_none() && bases.contains(&base) {
            tracing::error!(path = swap_path, "discarding corrupt swap segment: keeping the original segments");
            self.dir_changed = true;
            return remove_if_present(&self.disk, &swap_path);
        }
        tracing::info!(path = swap_path, "completing interrupted swap of a compacted segment");
        // Kafka's cleaner may drop the last batches, so that nothing confirms the end. gregor's marks the log first.
        let is_from_kafka = |end: &Offset| !self.gaps_are_marked && bases.last().is_some_and(|active| end <= active);
        let end = end.or(stored_end.filter(is_from_kafka)).unwrap_or(base).max(base.plus(1));
        for replaced in bases.iter().filter(|replaced| base <= **replaced && **replaced < end) {
            let is_first = *replaced == base;
            let stem = super::stem(&self.directory, *replaced);
            for suffix in suffixes().chain((!is_first).then_some("snapshot")) {
                remove_if_present(&self.disk, &format!("{stem}.{suffix}"))?;
            }
        }
        // If a new index file was lost, the old one must not be mistaken for it.
        for suffix in INDEX_SUFFIXES.into_iter().chain(["log"]) {
            let to = format!("{stem}.{suffix}");
            let from = format!("{to}{SWAP_SUFFIX}");
            if self.disk.exists(&from) {
                self.disk.rename(&from, &to).map_err(|error| LogError::io("rename", from, error))?;
            } else {
                remove_if_present(&self.disk, &to)?;
            }
        }
        self.dir_changed = true;
        Ok(())
    }

    /// Returns whether the other files confirm the end offset of a swap segment, which comes from a header that is not
    /// verified: the log continues there, or the last replaced segment ends there. Kafka leaves gaps between segments.
    fn confirms_swap(&self, offsets: Range<Offset>, listing: &FileListing) -> Result<bool, LogError> {
        let (FileListing { bases, swaps, .. }, end) = (listing, offsets.end);
        if bases.contains(&end) || swaps.contains(&end) || self.missing.iter().any(|gap| gap.from == end) {
            return Ok(true);
        }
        // The active segment is never replaced.
        let Some(last) = bases.iter().rev().skip(1).find(|base| offsets.contains(base)) else { return Ok(false) };
        Ok(self.read_end_offset(&format!("{}.log", stem(&self.directory, *last)))? == Some(end))
    }

    /// Returns the offset after the last batch of a segment file, or `None` if it is empty or a header is unreadable.
    fn read_end_offset(&self, path: &str) -> Result<Option<Offset>, LogError> {
        let file = self.disk.open(path, OpenMode::Existing).map_err(|error| LogError::io("open", path, error))?;
        let size = file.len().map_err(|error| LogError::io("measure", path, error))?;
        let mut headers = HeaderIterator::new(file, path.strip_suffix(".log.swap").unwrap_or(path).into(), 0, size);
        let mut end = None;
        loop {
            match headers.next() {
                Ok(Some((header, _))) => end = Some(header.next_offset()),
                Ok(None) => return Ok(end),
                Err(LogError::Corrupt { .. }) => return Ok(None),
                Err(error) => return Err(error),
            }
        }
    }
}
