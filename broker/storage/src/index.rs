//! The storage of segment indexes: a sorted list of fixed-size entries, in memory for the active segment and in a file
//! for a closed one.
//!
//! A lookup in a closed segment is a binary search of the file with a few small reads, so old segments use no memory.
//! An index is only a hint: callers verify the result against the log, and can work without it.

use crate::{error::LogError, recovery::write_file};
use protocol::ids::Offset;
use runtime::disk::{Disk, File, OpenMode};
use std::{io, sync::OnceLock};

/// One entry of an index file.
pub(crate) trait IndexEntry: Copy {
    /// The encoded size of an entry, in bytes.
    const BYTES: usize;
    /// Decodes an entry from exactly `BYTES` bytes.
    fn decode(bytes: &[u8]) -> Self;
    /// Appends the encoded entry to `into`.
    fn encode(self, into: &mut Vec<u8>);
    /// Whether `next` may follow this entry.
    fn precedes(&self, next: &Self) -> bool;
}

/// The index entries of one segment.
#[derive(Debug)]
pub(crate) struct Index<E> {
    /// The segment's base offset, to which the offsets of the entries are relative.
    pub base_offset: Offset,
    pub entries: Entries<E>,
}

#[derive(Debug)]
pub(crate) enum Entries<E> {
    /// The index of the active segment.
    Memory(Vec<E>),
    /// The index of a closed segment. Its file is opened on the first lookup.
    Stored { disk: Disk, path: String, count: usize, file: OnceLock<File> },
}

impl<E: IndexEntry> Index<E> {
    /// Creates an empty in-memory index.
    pub fn new(base_offset: Offset) -> Self {
        Self { base_offset, entries: Entries::Memory(Vec::new()) }
    }

    /// Opens an index file, and loads it into memory unless its segment `is_closed`. Returns `None` if the file is
    /// missing or malformed, or unless its last entry `is_plausible`.
    pub fn open(
        disk: &Disk,
        path: &str,
        base_offset: Offset,
        is_closed: bool,
        is_plausible: impl Fn(E) -> bool,
    ) -> Result<Option<Self>, LogError> {
        let open = || -> io::Result<_> {
            let entries =
                if is_closed { Self::measure(disk, path)? } else { Self::load(disk, path)?.map(Entries::Memory) };
            let Some(index) = entries.map(|entries| Self { base_offset, entries }) else { return Ok(None) };
            Ok(index.last_entry()?.is_none_or(is_plausible).then_some(index))
        };
        match open() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            opened => opened.map_err(|error| LogError::io("read", path, error)),
        }
    }

    /// Returns the entries of an index file without reading them, or `None` if the last one is partial.
    fn measure(disk: &Disk, path: &str) -> io::Result<Option<Entries<E>>> {
        let length = disk.open(path, OpenMode::Existing)?.len()? as usize;
        let count = length / E::BYTES;
        let stored = Entries::Stored { disk: disk.clone(), path: path.to_owned(), count, file: OnceLock::new() };
        Ok(length.is_multiple_of(E::BYTES).then_some(stored))
    }

    /// Reads all entries of an index file. Returns `None` if the last one is partial, or they are out of order.
    pub fn load(disk: &Disk, path: &str) -> io::Result<Option<Vec<E>>> {
        let bytes = disk.read(path)?;
        let entries: Vec<E> = bytes.chunks_exact(E::BYTES).map(E::decode).collect();
        Ok((bytes.len().is_multiple_of(E::BYTES) && entries.is_sorted_by(E::precedes)).then_some(entries))
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        match &self.entries {
            Entries::Memory(entries) => entries.len(),
            Entries::Stored { count, .. } => *count,
        }
    }

    /// Returns one entry, opening the file if necessary.
    fn get(&self, at: usize) -> io::Result<E> {
        let file = match &self.entries {
            Entries::Memory(entries) => return Ok(entries[at]),
            Entries::Stored { disk, path, file, .. } => match file.get() {
                Some(file) => file,
                None => disk.open(path, OpenMode::Existing).map(|opened| file.get_or_init(|| opened))?,
            },
        };
        let bytes = &mut [0; 16][..E::BYTES];
        file.read_exact_at(bytes, (at * E::BYTES) as u64)?;
        Ok(E::decode(bytes))
    }

    pub fn last_entry(&self) -> io::Result<Option<E>> {
        self.len().checked_sub(1).map(|last| self.get(last)).transpose()
    }

    /// Returns the last entry that satisfies `predicate`, which must be true for a prefix of the index and false for
    /// the rest.
    pub fn last_where(&self, predicate: impl Fn(&E) -> bool) -> io::Result<Option<E>> {
        let mut found = None;
        partition_point(self.len(), |at| {
            let entry = Some(self.get(at)?).filter(&predicate);
            found = entry.or(found);
            Ok(entry.is_some())
        })?;
        Ok(found)
    }

    /// Returns the entries. The index must be in memory.
    pub fn entries_mut(&mut self) -> &mut Vec<E> {
        match &mut self.entries {
            Entries::Memory(entries) => entries,
            Entries::Stored { path, .. } => unreachable!("{path} belongs to a closed segment"),
        }
    }

    /// Like [`Self::write`], but later lookups read the file, which must have lost `suffix` by then.
    pub fn store(&mut self, disk: &Disk, path: String, suffix: &str) -> Result<File, LogError> {
        let file = self.write(disk, &format!("{path}{suffix}"))?;
        self.entries = Entries::Stored { disk: disk.clone(), path, count: self.len(), file: OnceLock::new() };
        Ok(file)
    }

    /// Writes an in-memory index to its file, and keeps it in memory. Returns the file for syncing.
    pub fn write(&self, disk: &Disk, path: &str) -> Result<File, LogError> {
        write_file(disk, path, &self.encode().expect("only an index in memory is written"))
    }

    /// Returns the entries in the format of the file, or `None` if they are not in memory.
    pub fn encode(&self) -> Option<Vec<u8>> {
        let Entries::Memory(entries) = &self.entries else { return None };
        let mut bytes = Vec::with_capacity(entries.len() * E::BYTES);
        for entry in entries {
            entry.encode(&mut bytes);
        }
        Some(bytes)
    }
}

/// Like [`slice::partition_point`], for the entries `0..count` of a file.
pub(crate) fn partition_point(count: usize, mut predicate: impl FnMut(usize) -> io::Result<bool>) -> io::Result<usize> {
    let mut low = 0;
    let mut high = count;
    while low < high {
        let middle = low.midpoint(high);
        if predicate(middle)? {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(low)
}
