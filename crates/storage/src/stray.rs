//! Quarantine: copies records that a log is about to lose into a separate directory.
//!
//! The directory is named like a stray log (`…-stray`), so no broker opens it. It holds segments without indexes, which
//! `kafka-dump-log` can read. The caller decides what to copy.

use crate::{error::LogError, recovery, segment::stem};
use protocol::ids::{Offset, TopicPartition};
use runtime::disk::{Disk, File, OpenMode};
use std::{io, ops::Range};

/// The size of the copy buffer.
const CHUNK_BYTES: usize = 1 << 20;

/// A quarantine copy that is being written to a `-stray` directory.
#[derive(Debug)]
pub struct StrayCopy {
    disk: Disk,
    /// A `-delete` name until the copy is complete, so that the next start removes an interrupted one.
    directory: String,
    final_name: String,
    partition: TopicPartition,
    segment_bytes: u64,
    /// The paths of the copied segments. `active` holds the open file and the size of the last one.
    segments: Vec<String>,
    active: Option<(File, u64)>,
}

impl StrayCopy {
    /// Creates an empty copy. The first append creates its directory.
    pub(crate) fn new(disk: &Disk, log_directory: &str, partition: TopicPartition, segment_bytes: u64) -> Self {
        let final_name = crate::directory::stray_name(log_directory);
        let directory = crate::directory::deleted_name(log_directory, runtime::rand::uuid());
        Self { disk: disk.clone(), directory, final_name, partition, segment_bytes, segments: Vec::new(), active: None }
    }

    /// Returns the name of the complete copy's directory.
    pub fn final_name(&self) -> &str {
        &self.final_name
    }

    /// Appends raw log bytes that start at `base_offset`, without validating them. Blocks on disk I/O, and leaves a
    /// reserve of free space.
    ///
    /// # Errors
    /// On an I/O error, or if the disk is nearly full.
    pub fn append(&mut self, base_offset: Offset, bytes: &[u8]) -> Result<(), LogError> {
        self.check_space(0)?;
        if self.segments.is_empty() {
            let created = self.disk.create_directory(&self.directory);
            created.map_err(|error| LogError::io("create", &self.directory, error))?;
        }
        let (file, size) = match self.active.take() {
            Some(active) => active,
            None => {
                // The copy of a corrupt segment must not overwrite the valid batches that were already copied from it.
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

    /// Appends a byte range of a file, like [`Self::append`]. A range that ends at `u64::MAX` extends to the end of the
    /// file.
    ///
    /// # Errors
    /// On an I/O error, or if the disk is nearly full.
    pub fn copy(&mut self, base_offset: Offset, file: &File, bytes: Range<u64>) -> Result<(), LogError> {
        // Roll only between calls, so that each file starts at a batch boundary.
        let is_whole_file = bytes.end == u64::MAX;
        // Kafka's tools read files of at most `i32::MAX` bytes.
        let fits = |size: u64| size < self.segment_bytes && size + (bytes.end - bytes.start) <= i32::MAX as u64;
        self.active = self.active.take().filter(|(_, size)| !is_whole_file && fits(*size));
        for_each_chunk(file, bytes.start, bytes.end, |chunk| self.append(base_offset, chunk))?;
        self.active = self.active.take().filter(|_| !is_whole_file);
        Ok(())
    }

    /// Checks that the disk has space for `bytes` plus a reserve.
    ///
    /// # Errors
    /// A `StorageFull` I/O error if it does not.
    pub fn check_space(&self, bytes: u64) -> Result<(), LogError> {
        match !crate::directory::has_room(&self.disk, bytes) {
            true => Err(LogError::io("append to", &self.directory, io::ErrorKind::StorageFull.into())),
            false => Ok(()),
        }
    }

    fn create(&self, path: &str) -> Result<File, LogError> {
        self.disk.open(path, OpenMode::CreateNew).map_err(|error| LogError::io("create", path, error))
    }

    /// Makes the copy durable and marks it complete, so that it is kept across restarts.
    ///
    /// # Errors
    /// On an I/O error.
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
        self.disk.rename(&self.directory, &self.final_name).map_err(failed)?;
        self.disk.sync_directory("").await.map_err(failed)
    }

    /// Deletes the copy.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn discard(self) -> Result<(), LogError> {
        crate::directory::remove(&self.disk, &self.directory)
    }
}

/// Reads a file in chunks from `from` up to `to` or the end of the file, whichever comes first.
fn for_each_chunk(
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
