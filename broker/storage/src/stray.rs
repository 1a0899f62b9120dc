//! Quarantine: copies records that a log is about to lose into a separate directory.
//!
//! The directory is named like a stray log (`…-stray`), so no broker opens it. It holds segments without indexes, which
//! `kafka-dump-log` can read. The bytes are not verified.

use crate::inspection::{LogClaim, ShownLog};
use crate::{Log, StrayKind, directory, error::LogError, recovery, segment::stem};
use protocol::ids::{Offset, TopicPartition};
use runtime::disk::{Disk, DiskWork, File, OpenMode};
use runtime::observe;
use std::{io, ops::Range};

/// The size of the copy buffer.
const CHUNK_BYTES: usize = 1 << 20;

/// The end of a segment file.
#[derive(Clone)]
pub(crate) struct SegmentTail {
    /// The offset that names the copy.
    pub base_offset: Offset,
    pub file: File,
    pub bytes: Range<u64>,
}

/// The end of a log, which can be copied without the log's lock.
pub struct StrayCopy {
    disk: Disk,
    log_directory: String,
    partition: TopicPartition,
    tails: Vec<SegmentTail>,
    kind: StrayKind,
}

impl Log {
    /// Prepares a copy of the records from `offset` on. A damaged segment is copied in full.
    pub fn stray_copy(&self, offset: Offset, kind: StrayKind) -> StrayCopy {
        let offset = offset.max(self.log_start_offset);
        let mut tails = Vec::new();
        for segment in self.segments.iter().filter(|segment| segment.end_offset > offset) {
            let mut tail =
                SegmentTail { base_offset: segment.base_offset, file: segment.file.clone(), bytes: 0..segment.size };
            let is_partial = segment.base_offset < offset && segment.damage.is_empty();
            if is_partial
                && let Ok(lookup) = segment.look_up(offset)
                && let Some(first_batch) = lookup.span
            {
                tail.base_offset = first_batch.base_offset.min(offset);
                tail.bytes.start = first_batch.position;
            }
            tails.push(tail);
        }
        StrayCopy::new(self, tails, kind)
    }
}

impl StrayCopy {
    pub(crate) fn new(log: &Log, tails: Vec<SegmentTail>, kind: StrayKind) -> Self {
        Self { disk: log.disk.clone(), log_directory: log.directory.clone(), partition: log.partition, tails, kind }
    }

    /// Returns the number of bytes to copy.
    pub(crate) fn size(&self) -> u64 {
        self.tails.iter().map(|tail| tail.bytes.end - tail.bytes.start).sum()
    }

    /// Writes the copy durably, and returns the name of its directory. An empty copy creates none.
    ///
    /// # Errors
    /// On an I/O error, or if the disk would be nearly full.
    pub async fn write(&self) -> Result<String, LogError> {
        // The next start removes a directory with this name, and so an interrupted copy.
        let disk = self.disk.clone();
        let incomplete = directory::deleted_name(&self.log_directory, runtime::rand::uuid());
        let written = if self.size() == 0 { Ok(String::new()) } else { self.write_in(&incomplete).await };
        if written.is_err() {
            let _ = self.disk.blocking(DiskWork::Maintenance, move || directory::remove(&disk, &incomplete)).await;
        }
        written
    }

    async fn write_in(&self, incomplete: &str) -> Result<String, LogError> {
        let failed = |error| LogError::io("write", incomplete, error);
        check_space(&self.disk, self.size()).map_err(failed)?;
        self.disk.create_directory(incomplete).map_err(failed)?;

        for tail in &self.tails {
            if tail.bytes.is_empty() {
                continue;
            }
            let tail = tail.clone();
            let disk = self.disk.clone();
            let path = format!("{}.log", stem(incomplete, tail.base_offset));
            let copied = self.disk.blocking(DiskWork::Maintenance, move || tail.copy_to(&disk, &path)).await;
            let file = copied.flatten().map_err(failed)?;
            file.sync().await.map_err(failed)?;
        }
        recovery::write_partition_metadata(&self.disk, incomplete, self.partition).await?;

        let name = directory::stray_name(&self.log_directory, self.kind);
        self.disk.rename(incomplete, &name).map_err(failed)?;
        self.disk.sync_directory("").await.map_err(failed)?;
        observe::show(|| ShownLog {
            disk: self.disk.clone(),
            directory: name.clone(),
            partition: self.partition,
            claim: LogClaim::Quarantined,
        });
        Ok(name)
    }
}

impl SegmentTail {
    /// Appends the bytes to the file at `path`, as far as the segment still has them. Blocks.
    fn copy_to(mut self, disk: &Disk, path: &str) -> io::Result<File> {
        let copy = disk.open(path, OpenMode::Create)?;
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let wanted = (self.bytes.end - self.bytes.start).min(CHUNK_BYTES as u64) as usize;
            let length = self.file.read_at(&mut buffer[..wanted], self.bytes.start)?;
            if length == 0 {
                return Ok(copy);
            }
            check_space(disk, 0)?;
            copy.append(&buffer[..length])?;
            self.bytes.start += length as u64;
        }
    }
}

fn check_space(disk: &Disk, bytes: u64) -> io::Result<()> {
    if directory::has_room(disk, bytes) {
        Ok(())
    } else {
        Err(io::Error::new(io::ErrorKind::StorageFull, "no storage space"))
    }
}
