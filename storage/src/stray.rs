//! Records that a log is about to lose, copied into a directory of their own.
//!
//! It is named as a stray log is (`…-stray`), so that no broker opens it, and holds segments without indexes, which
//! `kafka-dump-log` reads. It never decides what is copied.

use crate::{error::LogError, recovery, segment::stem};
use protocol::ids::{Offset, TopicPartition};
use runtime::disk::{Disk, File, OpenMode};
use std::{io, ops::Range};

/// How much is copied at once.
const CHUNK_BYTES: usize = 1 << 20;
/// The file that says that a copy is not whole: the next start removes it.
const UNFINISHED: &str = "unfinished";

/// A copy of records that is being written.
#[derive(Debug)]
pub struct StrayCopy {
    disk: Disk,
    directory: String,
    partition: TopicPartition,
    segment_bytes: u64,
    /// The paths of the segments, the last of which is open and has this size.
    segments: Vec<String>,
    active: Option<(File, u64)>,
}

impl StrayCopy {
    /// An empty copy; its directory is made with the first append.
    pub(crate) fn new(disk: &Disk, log_directory: &str, partition: TopicPartition, segment_bytes: u64) -> Self {
        let directory = crate::directory::stray_name(log_directory);
        Self { disk: disk.clone(), directory, partition, segment_bytes, segments: Vec::new(), active: None }
    }

    /// The name of its directory.
    pub fn directory(&self) -> &str {
        &self.directory
    }

    /// Appends what a log has from this offset on, whatever it is. It waits for the disk, and leaves some space free.
    ///
    /// # Errors
    /// When the disk refuses, or is nearly full.
    pub fn append(&mut self, base_offset: Offset, bytes: &[u8]) -> Result<(), LogError> {
        if crate::directory::is_nearly_full(&self.disk) {
            return Err(LogError::io("append to", &self.directory, io::ErrorKind::StorageFull.into()));
        }
        if self.segments.is_empty() {
            let created = self.disk.create_directory(&self.directory);
            created.map_err(|error| LogError::io("create", &self.directory, error))?;
            self.create(&format!("{}/{UNFINISHED}", self.directory))?;
        }
        let (file, size) = match self.active.take() {
            Some(active) => active,
            None => {
                // One of a damaged segment stands beside the sound batches that were copied of it.
                let stem = stem(&self.directory, base_offset);
                let path = match self.disk.exists(&format!("{stem}.log")) {
                    true => format!("{stem}.{}.log", self.segments.len()),
                    false => format!("{stem}.log"),
                };
                let file = self.create(&path)?;
                self.segments.push(path);
                (file, 0)
            }
        };
        file.append(bytes).map_err(|error| LogError::io("append to", &self.directory, error))?;
        self.active = Some((file, size + bytes.len() as u64));
        Ok(())
    }

    /// Appends a part of a file, or the file from a position on, as [`Self::append`].
    ///
    /// # Errors
    /// When the disk refuses, or is nearly full.
    pub fn copy(&mut self, base_offset: Offset, file: &File, bytes: Range<u64>) -> Result<(), LogError> {
        // Each file begins with a batch.
        let is_whole_file = bytes.end == u64::MAX;
        self.active = self.active.take().filter(|(_, size)| *size < self.segment_bytes && !is_whole_file);
        for_each_chunk(file, bytes.start, bytes.end, |chunk| self.append(base_offset, chunk))?;
        self.active = self.active.take().filter(|_| !is_whole_file);
        Ok(())
    }

    /// Fails unless there is room for so many bytes, and some more.
    ///
    /// # Errors
    /// As if the disk were full.
    pub fn check_space(&self, bytes: u64) -> Result<(), LogError> {
        match !crate::directory::has_room(&self.disk, bytes) {
            true => Err(LogError::io("append to", &self.directory, io::ErrorKind::StorageFull.into())),
            false => Ok(()),
        }
    }

    fn create(&self, path: &str) -> Result<File, LogError> {
        self.disk.open(path, OpenMode::CreateNew).map_err(|error| LogError::io("create", path, error))
    }

    /// Brings the copy to the device: from then on it is kept.
    ///
    /// # Errors
    /// When the disk refuses.
    pub async fn finish(&mut self) -> Result<(), LogError> {
        if self.segments.is_empty() {
            return Ok(());
        }
        self.active = None;
        let failed = |error| LogError::io("sync", &self.directory, error);
        for path in &self.segments {
            self.disk.open(path, OpenMode::Existing).map_err(failed)?.sync().await.map_err(failed)?;
        }
        recovery::write_partition_metadata(&self.disk, &self.directory, self.partition).await?;
        self.disk.sync_directory("").await.map_err(failed)?;
        recovery::remove_if_present(&self.disk, &format!("{}/{UNFINISHED}", self.directory))?;
        self.disk.sync_directory(&self.directory).await.map_err(failed)
    }

    /// Removes what was written.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn discard(self) -> Result<(), LogError> {
        crate::directory::remove(&self.disk, &self.directory)
    }
}

/// Whether the copy in a directory is not whole.
pub(crate) fn is_unfinished(disk: &Disk, directory: &str) -> bool {
    disk.exists(&format!("{directory}/{UNFINISHED}"))
}

/// Reads a file's bytes between two positions, or to its end, in pieces.
pub(crate) fn for_each_chunk(
    file: &File,
    from: u64,
    to: u64,
    mut consume: impl FnMut(&[u8]) -> Result<(), LogError>,
) -> Result<(), LogError> {
    let failed = |error| LogError::io("read", "a segment", error);
    let to = to.min(file.len().map_err(failed)?);
    let (mut at, mut buffer) = (from, vec![0; CHUNK_BYTES]);
    while at < to {
        let length = (to - at).min(buffer.len() as u64) as usize;
        file.read_exact_at(&mut buffer[..length], at).map_err(failed)?;
        consume(&buffer[..length])?;
        at += length as u64;
    }
    Ok(())
}
