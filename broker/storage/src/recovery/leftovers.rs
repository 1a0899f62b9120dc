//! The cleanup of temporary files that an interrupted operation left in a partition directory.
//!
//! A `.cleaned` file is incomplete and a `.deleted` file awaits deletion; both are removed. A `.swap` segment is
//! complete and replaces the segments whose offsets it covers (`LogLoader.removeTempFilesAndCollectSwapFiles`): they
//! are deleted, and it is renamed. Its `.log` file is renamed last, so an interrupted swap can be repeated, and
//! [`file_order`] keeps these steps in order through a power loss.

use super::{LogLoader, parse_offset, remove_if_present};
use crate::{
    cleaner::SWAP_SUFFIX,
    error::LogError,
    markers::Marker,
    placeholder::Placeholder,
    segment::{HeaderIterator, INDEX_SUFFIXES, file_order, stem},
    transaction_index::{TXN_CHECKSUM, TXN_INDEX},
};
use protocol::ids::Offset;
use runtime::disk::OpenMode;
use std::ops::Range;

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
        self.remove_higher_truncation_markers()?;
        self.remove_journal_tags()?;
        Ok(bases)
    }

    /// The journal has been replayed. Recovery may now cut the segment, and a journal on a disk that returns later must not
    /// write to it. `open` makes the removal durable.
    #[runtime::mutant("recovery-keeps-journal-tag", matches!(marker, Marker::Journal(_)) => false)]
    fn remove_journal_tags(&self) -> Result<(), LogError> {
        for marker in &self.markers {
            if matches!(marker, Marker::Journal(_)) {
                crate::journal::check_present(&self.disk, &self.directory)?;
                marker.remove(&self.disk, &self.directory)?;
            }
        }
        Ok(())
    }

    /// A power loss can undo the removal of one marker and keep the creation of the next. A log knows only the lowest.
    fn remove_higher_truncation_markers(&mut self) -> Result<(), LogError> {
        let lowest = self.truncated_to();
        for marker in &self.markers {
            if matches!(marker, Marker::Truncated(to) if Some(*to) != lowest) {
                marker.remove(&self.disk, &self.directory)?;
                self.dir_changed = true;
            }
        }
        Ok(())
    }

    /// Deletes index files that have no segment. Called only after recovery has established which segments were lost.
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
        self.markers = entries.iter().filter_map(|entry| Marker::parse(&entry.name)).collect();
        self.gaps |= self.has(Marker::Compacted);
        if self.has(Marker::Placeholder) {
            self.placeholder = Some(Placeholder::read(&self.disk, &self.directory)?);
        }
        for entry in entries.into_iter().filter(|entry| !entry.is_directory) {
            let path = format!("{}/{}", self.directory, entry.name);
            let (name, suffix) = entry.name.rsplit_once('.').unwrap_or((&entry.name, ""));
            match (suffix, parse_offset(name)) {
                ("log", Some(base)) => listing.bases.push(base),
                ("snapshot", Some(offset)) => {
                    self.snapshots.insert(offset);
                }
                (_, Some(base)) if INDEX_SUFFIXES.contains(&suffix) => {
                    if matches!(suffix, TXN_INDEX | TXN_CHECKSUM) {
                        self.transaction_indexes.insert(base);
                    }
                    listing.indexes.push((base, path));
                }
                ("swap", _)
                    if name.get(..20).and_then(parse_offset).is_some_and(|base| listing.swaps.contains(&base)) => {}
                ("deleted" | "cleaned" | "swap" | "tmp", _) => {
                    remove_if_present(&self.disk, &path)?;
                    self.dir_changed = true;
                }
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
        let is_from_kafka =
            |end: &Offset| !self.has(Marker::Compacted) && bases.last().is_some_and(|active| end <= active);
        let end = end.or(stored_end.filter(is_from_kafka)).unwrap_or(base).max(base.plus(1));
        // The crashed process may have ended just after it had named the swap.
        file_order::order_changes(&self.disk, &self.directory)?;
        let place = (&self.disk, &*self.directory);
        for replaced in bases.iter().filter(|replaced| base <= **replaced && **replaced < end) {
            let keeps_snapshot = *replaced == base;
            file_order::remove_segment_with(place, *replaced, keeps_snapshot, |path| {
                remove_if_present(&self.disk, &path)
            })?;
        }
        file_order::rename_segment_with(place, |suffix| {
            let to = format!("{stem}.{suffix}");
            let from = format!("{to}{SWAP_SUFFIX}");
            if self.disk.exists(&from) {
                self.disk.rename(&from, &to).map_err(|error| LogError::io("rename", from, error))
            } else {
                // If a new index file was lost, the old one must not be mistaken for it.
                remove_if_present(&self.disk, &to)
            }
        })?;
        self.dir_changed = true;
        Ok(())
    }

    /// Returns whether the other files confirm the end offset of a swap segment, which comes from a header that is not
    /// verified: the log continues there, or the last replaced segment ends there. Kafka leaves gaps between segments.
    fn confirms_swap(&self, offsets: Range<Offset>, listing: &FileListing) -> Result<bool, LogError> {
        let FileListing { bases, swaps, .. } = listing;
        let end = offsets.end;
        if bases.contains(&end) || swaps.contains(&end) {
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
