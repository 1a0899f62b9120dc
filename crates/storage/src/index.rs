//! The storage of segment indexes: a sorted list of fixed-size entries, in memory for the active segment and in a file
//! for a closed one.
//!
//! A lookup in a closed segment is a binary search of the file with a few small reads, so old segments use no memory.
//! An index is only a hint: callers verify the result against the log, and can work without it.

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
}

/// The index entries of one segment.
#[derive(Debug)]
pub(crate) enum Index<E> {
    /// The index of the active segment.
    Memory(Vec<E>),
    /// The index of a closed segment. Its file is opened on the first lookup.
    Stored { disk: Disk, path: String, count: usize, file: OnceLock<File> },
}

impl<E: IndexEntry> Index<E> {
    pub fn new() -> Self {
        Self::Memory(Vec::new())
    }

    /// Returns an index backed by the file at `path`, or `None` if its length is not a multiple of the entry size.
    pub fn stored(disk: &Disk, path: String) -> io::Result<Option<Self>> {
        let length = disk.open(&path, OpenMode::Existing)?.len()?;
        let count = length / E::BYTES as u64;
        let whole = length.is_multiple_of(E::BYTES as u64);
        let stored = Self::Stored { disk: disk.clone(), path, count: count as usize, file: OnceLock::new() };
        Ok(whole.then_some(stored))
    }

    pub fn len(&self) -> usize {
        match self {
            Self::Memory(entries) => entries.len(),
            Self::Stored { count, .. } => *count,
        }
    }

    /// Returns a reader for the entries, opening the file if necessary.
    fn open(&self) -> io::Result<Reader<'_, E>> {
        Ok(match self {
            Self::Memory(entries) => Reader::Memory(entries),
            Self::Stored { disk, path, file, .. } => Reader::Stored(match file.get() {
                Some(file) => file,
                None => {
                    let opened = disk.open(path, OpenMode::Existing)?;
                    file.get_or_init(|| opened)
                }
            }),
        })
    }

    pub fn last(&self) -> io::Result<Option<E>> {
        match self.len() {
            0 => Ok(None),
            count => self.open()?.get(count - 1).map(Some),
        }
    }

    /// Returns the last entry that satisfies `predicate`, which must be true for a prefix of the index and false for
    /// the rest.
    pub fn last_where(&self, predicate: impl Fn(&E) -> bool) -> io::Result<Option<E>> {
        let (mut low, mut high) = (0, self.len());
        if high == 0 {
            return Ok(None);
        }
        let mut reader = self.open()?;
        let mut found = None;
        while low < high {
            let middle = low + (high - low) / 2;
            let entry = reader.get(middle)?;
            if predicate(&entry) {
                (found, low) = (Some(entry), middle + 1);
            } else {
                high = middle;
            }
        }
        Ok(found)
    }

    /// Returns the entries. The index must be in memory.
    pub fn entries_mut(&mut self) -> &mut Vec<E> {
        match self {
            Self::Memory(entries) => entries,
            Self::Stored { path, .. } => unreachable!("{path} belongs to a closed segment"),
        }
    }

    /// Reads all entries of an index file. Returns `None` if the last one is partial, or they are not ordered according
    /// to `is_ordered`.
    pub fn load(disk: &Disk, path: &str, is_ordered: impl Fn(&E, &E) -> bool) -> io::Result<Option<Vec<E>>> {
        let bytes = disk.read(path)?;
        if !bytes.len().is_multiple_of(E::BYTES) {
            return Ok(None);
        }
        let entries: Vec<E> = bytes.chunks_exact(E::BYTES).map(E::decode).collect();
        Ok(entries.is_sorted_by(is_ordered).then_some(entries))
    }

    /// Writes an in-memory index to its file, which later lookups read. Returns the file for syncing.
    pub fn store(&mut self, disk: &Disk, path: String) -> io::Result<File> {
        let file = self.write(disk, &path)?;
        *self = Self::Stored { disk: disk.clone(), path, count: self.len(), file: OnceLock::new() };
        Ok(file)
    }

    /// Updates the path of a stored index after its file was renamed.
    pub fn set_path(&mut self, to: String) {
        if let Self::Stored { path, .. } = self {
            *path = to;
        }
    }

    /// Writes an in-memory index to its file, and keeps it in memory.
    pub fn write(&mut self, disk: &Disk, path: &str) -> io::Result<File> {
        let entries = self.entries_mut();
        let mut bytes = Vec::with_capacity(entries.len() * E::BYTES);
        entries.iter().for_each(|entry| entry.encode(&mut bytes));
        let file = disk.open(path, OpenMode::Create)?;
        file.truncate(0)?;
        file.append(&bytes)?;
        Ok(file)
    }
}

enum Reader<'a, E> {
    Memory(&'a [E]),
    Stored(&'a File),
}

impl<E: IndexEntry> Reader<'_, E> {
    fn get(&mut self, at: usize) -> io::Result<E> {
        match self {
            Self::Memory(entries) => Ok(entries[at]),
            Self::Stored(file) => {
                let mut bytes = [0; 16];
                let bytes = &mut bytes[..E::BYTES];
                file.read_exact_at(bytes, (at * E::BYTES) as u64)?;
                Ok(E::decode(bytes))
            }
        }
    }
}
