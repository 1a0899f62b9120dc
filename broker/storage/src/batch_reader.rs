//! Buffered reading of a segment file, batch by batch, for callers that validate it.
//!
//! The reader trusts only the file size.

use protocol::record_batch::{BatchError, BatchHeader, HEADER_BYTES, IncrementalCrc};
use runtime::disk::File;
use std::{io, ops::Range};

/// A larger batch has its CRC checked before it is loaded into memory, because its length field may be corrupt.
const UNCHECKED_BYTES_MAX: usize = 4 << 20;

/// Reads a file sequentially in chunks. A batch that is larger than a chunk is read whole, with the next header.
pub(crate) struct BatchReader {
    file: File,
    size: u64,
    chunk_bytes: usize,
    /// The file position of the first byte of `bytes`.
    at: u64,
    bytes: Vec<u8>,
}

impl BatchReader {
    /// Creates a reader for the first `size` bytes of `file` that reads `chunk_bytes` bytes at a time.
    pub fn new(file: File, size: u64, chunk_bytes: usize) -> Self {
        Self { file, size, chunk_bytes, at: 0, bytes: Vec::new() }
    }

    /// Returns the header of the batch at `position`, or the reason why it is invalid.
    pub fn header(&mut self, position: u64) -> io::Result<Result<BatchHeader, String>> {
        let left = self.size - position;
        if left < HEADER_BYTES as u64 {
            return Ok(Err(format!("{left} bytes are too few for a batch header")));
        }
        let header = BatchHeader::parse(self.bytes(position..position + HEADER_BYTES as u64)?);
        Ok(header.map_err(|error| error.to_string()).and_then(|header| match header.size() {
            size if size as u64 > left => Err(format!("a batch of {size} bytes is truncated after {left} bytes")),
            _ => Ok(header),
        }))
    }

    /// Returns the batch at `position`, or the reason why it is invalid.
    pub fn batch(&mut self, position: u64) -> io::Result<Result<(BatchHeader, &[u8]), String>> {
        let header = match self.header(position)? {
            Ok(header) => header,
            Err(reason) => return Ok(Err(reason)),
        };
        if header.size() > UNCHECKED_BYTES_MAX
            && let Err(reason) = self.check_crc(position, &header)?
        {
            return Ok(Err(reason.to_string()));
        }
        Ok(Ok((header, self.bytes(position..position + header.size() as u64)?)))
    }

    /// Returns a range of the file, which must be within its size.
    pub fn bytes(&mut self, positions: Range<u64>) -> io::Result<&[u8]> {
        self.fill(positions.start, (positions.end - positions.start) as usize)?;
        Ok(&self.bytes[(positions.start - self.at) as usize..(positions.end - self.at) as usize])
    }

    /// Checks the CRC of the batch at `position` without loading all of it into memory.
    fn check_crc(&self, position: u64, header: &BatchHeader) -> io::Result<Result<(), BatchError>> {
        let mut at = position;
        let end = position + header.size() as u64;
        let mut crc = IncrementalCrc::default();
        let mut chunk = vec![0; header.size().min(UNCHECKED_BYTES_MAX / 4)];
        while at < end {
            let length = (end - at).min(chunk.len() as u64) as usize;
            self.file.read_exact_at(&mut chunk[..length], at)?;
            crc.update(&chunk[..length]);
            at += length as u64;
        }
        Ok(crc.check(header))
    }

    /// Buffers at least `length` bytes from `position`. The caller has checked that the file is long enough.
    fn fill(&mut self, position: u64, length: usize) -> io::Result<()> {
        let is_buffered = position >= self.at && position + length as u64 <= self.at + self.bytes.len() as u64;
        if !is_buffered {
            let ahead = if length > self.chunk_bytes { length + HEADER_BYTES } else { self.chunk_bytes };
            let wanted = (self.size - position).min(ahead as u64) as usize;
            // The start of a batch that the last chunk cut off is not read again.
            let kept = self.bytes.get(position.wrapping_sub(self.at) as usize..).map_or(0, <[u8]>::len);
            let from = self.bytes.len() - kept;
            self.bytes.copy_within(from.., 0);
            self.bytes.resize(wanted, 0);
            self.at = position;
            let read = self.file.read_exact_at(&mut self.bytes[kept..], position + kept as u64);
            read.inspect_err(|_| self.bytes.clear())?;
        }
        Ok(())
    }
}
