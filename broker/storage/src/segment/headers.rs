//! The scan of a segment file's batch headers, which skips the records.

use super::{Damage, corrupt};
use crate::error::LogError;
use protocol::record_batch::{BatchHeader, HEADER_BYTES};
use runtime::disk::File;
use std::sync::Arc;

/// The read size of a header scan.
const HEADER_BUFFER_BYTES: usize = 4096;

/// A buffered iterator over the batch headers of a segment file.
pub(crate) struct HeaderIterator {
    file: File,
    stem: Arc<str>,
    position: u64,
    end: u64,
    buffer: [u8; HEADER_BUFFER_BYTES],
    buffered_at: u64,
    buffered: usize,
    damage: Vec<Damage>,
}

impl HeaderIterator {
    /// Creates an iterator over the batches of `file` between two positions.
    pub fn new(file: File, stem: Arc<str>, position: u64, end: u64) -> Self {
        Self {
            file,
            stem,
            position,
            end,
            buffer: [0; HEADER_BUFFER_BYTES],
            buffered_at: 0,
            buffered: 0,
            damage: Vec::new(),
        }
    }

    /// Makes the iterator skip the damaged ranges of its segment.
    pub fn skipping(self, damage: &[Damage]) -> Self {
        Self { damage: damage.to_vec(), ..self }
    }

    /// Returns the next batch's header and position, or `None` at the end.
    ///
    /// # Errors
    /// `Corrupt` if the header is invalid or the batch is incomplete.
    pub fn next(&mut self) -> Result<Option<(BatchHeader, u64)>, LogError> {
        let skip = |at, damage: &Damage| if damage.positions.contains(&at) { damage.positions.end } else { at };
        let position = self.damage.iter().fold(self.position, skip);
        if position >= self.end {
            return Ok(None);
        }
        let header = BatchHeader::parse(self.bytes_at(position)?);
        let header = header.map_err(|error| corrupt(&self.stem, position, error))?;
        let end = position + header.size() as u64;
        if end > self.end || header.last_offset_delta < 0 {
            return Err(corrupt(&self.stem, position, format!("batch of {} bytes is incomplete", header.size())));
        }
        self.position = end;
        Ok(Some((header, position)))
    }

    /// Returns the buffered bytes from `position` on: at least one header's worth, unless the range ends first.
    fn bytes_at(&mut self, position: u64) -> Result<&[u8], LogError> {
        let wanted = (self.end - position).min(HEADER_BYTES as u64) as usize;
        let covered =
            position >= self.buffered_at && position + wanted as u64 <= self.buffered_at + self.buffered as u64;
        if !covered {
            let length = (self.end - position).min(HEADER_BUFFER_BYTES as u64) as usize;
            let read = self.file.read_at(&mut self.buffer[..length], position);
            let read = read.map_err(|error| LogError::io("read", format!("{}.log", self.stem), error))?;
            self.buffered_at = position;
            self.buffered = read;
        }
        let from = (position - self.buffered_at) as usize;
        Ok(&self.buffer[from..self.buffered])
    }
}
