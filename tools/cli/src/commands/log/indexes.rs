//! Prints and verifies the indexes and producer snapshots of a segment, as `kafka-dump-log` does.

use super::dump::{BATCH_BYTES_MAX, DumpProblems, SegmentFiles, batch_at};
use protocol::{
    ids::{Offset, WallMillis},
    record_batch::{BatchHeader, records},
};
use runtime::disk::File;
use std::io::{self, Write};
use storage::ProducerState;

const OFFSET_ENTRY_BYTES: usize = 8;
const TIME_ENTRY_BYTES: usize = 12;
const ABORTED_ENTRY_BYTES: usize = 34;

/// How an index is checked and printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexDumpMode {
    /// Print every entry, and report mismatches with the segment.
    Entries,
    /// Only report mismatches with the segment.
    VerifyOnly,
    /// Only check that the file size is a multiple of the entry size.
    SanityCheck,
}

/// Dumps an offset index. Each entry must hold the last offset of the batch at its position.
pub fn dump_offset_index(
    segment: &SegmentFiles,
    display_path: &str,
    mode: IndexDumpMode,
    out: &mut impl Write,
    problems: &mut DumpProblems,
) -> io::Result<()> {
    let entries = entries(segment, "index", OFFSET_ENTRY_BYTES)?;
    if entries.is_empty() {
        return writeln!(out, "{display_path} is empty.");
    }
    if mode == IndexDumpMode::SanityCheck {
        return writeln!(out, "{display_path} passed sanity check.");
    }
    let log = segment.open("log")?;
    let length = log.len()?;
    let mut mismatches = DumpProblems::new();
    for (number, entry) in entries.iter().enumerate() {
        let offset = Offset(segment.base_offset.0 + i64::from(int(&entry[..4])));
        let position = int(&entry[4..]);
        // An index that was not closed cleanly ends in zero-filled entries.
        if offset == segment.base_offset && number > 0 {
            break;
        }
        let found = last_offset_at(&log, position as u64, length)?;
        if found != Some(offset) {
            let found = found.map_or_else(|| "none".to_owned(), |found| found.to_string());
            mismatches.push(format!("  Index offset: {offset}, log offset: {found}"));
        }
        if mode == IndexDumpMode::Entries {
            writeln!(out, "offset: {offset} position: {position}")?;
        }
    }
    add_problems(problems, format!("Mismatches in :{display_path}"), mismatches);
    Ok(())
}

/// Dumps a time index. Each entry must hold the last offset and the largest timestamp of a batch, and the timestamps
/// must increase.
pub fn dump_time_index(
    segment: &SegmentFiles,
    display_path: &str,
    mode: IndexDumpMode,
    out: &mut impl Write,
    problems: &mut DumpProblems,
) -> io::Result<()> {
    let entries = entries(segment, "timeindex", TIME_ENTRY_BYTES)?;
    if mode == IndexDumpMode::SanityCheck {
        return writeln!(out, "{display_path} passed sanity check.");
    }
    let log = segment.open("log")?;
    let mut cursor = BatchCursor::new(&log)?;
    let mut missing = DumpProblems::new();
    let mut mismatched = DumpProblems::new();
    let mut unordered = DumpProblems::new();
    let mut previous = -1;
    for (number, entry) in entries.iter().enumerate() {
        let timestamp = i64::from_be_bytes(entry[..8].try_into().expect("the slice has 8 bytes"));
        let offset = Offset(segment.base_offset.0 + i64::from(int(&entry[8..])));
        if offset == segment.base_offset && number > 0 {
            break;
        }
        match cursor.find(offset)? {
            (found, None) => {
                let found = found.map_or(-1, |found| found.0);
                missing.push(format!("Indexed offset: {offset}, found log offset: {found}"));
            }
            (_, Some(largest)) if largest != timestamp => {
                mismatched.push(format!("  Index timestamp: {timestamp}, log timestamp: {largest}"));
            }
            (_, Some(_)) => {}
        }
        if previous >= timestamp {
            unordered.push(format!("  Index timestamp: {timestamp}, Previously indexed timestamp: {previous}"));
        }
        if mode == IndexDumpMode::Entries {
            writeln!(out, "timestamp: {timestamp} offset: {offset}")?;
        }
        previous = timestamp;
    }
    add_problems(problems, format!("Found timestamp mismatch in :{display_path}"), mismatched);
    add_problems(problems, format!("Found out of order timestamp in :{display_path}"), unordered);
    add_problems(problems, "The following indexed offsets are not found in the log.".to_owned(), missing);
    Ok(())
}

/// Dumps a transaction index, which lists the aborted transactions of a segment (`AbortedTxn`).
pub fn dump_txn_index(segment: &SegmentFiles, out: &mut impl Write) -> io::Result<()> {
    for entry in entries(segment, "txnindex", ABORTED_ENTRY_BYTES)? {
        let long = |at: usize| i64::from_be_bytes(entry[at..at + 8].try_into().expect("the slice has 8 bytes"));
        writeln!(
            out,
            "version: {} producerId: {} firstOffset: {} lastOffset: {} lastStableOffset: {}",
            i16::from_be_bytes([entry[0], entry[1]]),
            long(2),
            long(10),
            long(18),
            long(26),
        )?;
    }
    Ok(())
}

/// Dumps a producer state snapshot.
pub fn dump_producer_snapshot(
    segment: &SegmentFiles,
    out: &mut impl Write,
    problems: &mut DumpProblems,
) -> io::Result<()> {
    let bytes = segment.disk.read(&format!("{}.snapshot", segment.stem))?;
    // Disable expiration, so that every producer is printed.
    let state = match ProducerState::decode_snapshot(&bytes, segment.base_offset, WallMillis(0), i64::MAX) {
        Ok(state) => state,
        Err(error) => {
            problems.push(error.to_string());
            return Ok(());
        }
    };
    for (producer_id, entry) in state.iter() {
        let open = entry.transaction_first_offset;
        let open = open.map_or_else(|| "OptionalLong.empty".to_owned(), |offset| format!("OptionalLong[{offset}]"));
        write!(
            out,
            "producerId: {producer_id} producerEpoch: {} coordinatorEpoch: {} currentTxnFirstOffset: {open} lastTimestamp: {}",
            entry.producer_epoch.0, entry.coordinator_epoch.0, entry.last_timestamp.0,
        )?;
        if let Some(batch) = entry.last_batch() {
            write!(
                out,
                " firstSequence: {} lastSequence: {} lastOffset: {} offsetDelta: {} timestamp: {}",
                batch.first_sequence().0,
                batch.last_sequence.0,
                batch.last_offset,
                batch.offset_delta,
                batch.timestamp.0,
            )?;
        }
        writeln!(out)?;
    }
    Ok(())
}

fn add_problems(problems: &mut DumpProblems, heading: String, mismatches: DumpProblems) {
    if !mismatches.is_empty() {
        problems.push(heading);
        problems.extend(mismatches);
    }
}

/// Reads the entries of an index file. Fails if the file size is not a multiple of the entry size, which a server also
/// rejects at startup.
fn entries(segment: &SegmentFiles, suffix: &str, entry_bytes: usize) -> io::Result<Vec<Vec<u8>>> {
    let bytes = segment.disk.read(&format!("{}.{suffix}", segment.stem))?;
    if bytes.len() % entry_bytes != 0 {
        let message = format!(
            "corrupt index: its size of {} bytes is not a multiple of the entry size {entry_bytes}",
            bytes.len()
        );
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    Ok(bytes.chunks_exact(entry_bytes).map(<[u8]>::to_vec).collect())
}

fn int(bytes: &[u8]) -> i32 {
    i32::from_be_bytes(bytes.try_into().expect("the slice has 4 bytes"))
}

fn last_offset_at(log: &File, position: u64, length: u64) -> io::Result<Option<Offset>> {
    let batch = batch_at(log, position, length)?;
    Ok(batch.and_then(|batch| BatchHeader::parse(&batch).ok()).map(|header| header.last_offset()))
}

/// Scans a segment forward once, to look up increasing offsets.
struct BatchCursor<'a> {
    log: &'a File,
    length: u64,
    next: u64,
    batch: Option<(BatchHeader, Vec<u8>)>,
}

impl<'a> BatchCursor<'a> {
    fn new(log: &'a File) -> io::Result<Self> {
        Ok(Self { log, length: log.len()?, next: 0, batch: None })
    }

    /// Advances to the first batch that ends at or after `offset`. Returns its last offset and, if that equals
    /// `offset`, the largest timestamp of its records.
    fn find(&mut self, offset: Offset) -> io::Result<(Option<Offset>, Option<i64>)> {
        while self.batch.as_ref().is_none_or(|(header, _)| header.last_offset() < offset) {
            let Some(bytes) = batch_at(self.log, self.next, self.length)? else { return Ok((None, None)) };
            self.next += bytes.len() as u64;
            self.batch = Some((BatchHeader::parse(&bytes).map_err(io::Error::other)?, bytes));
        }
        let Some((header, bytes)) = &self.batch else { return Ok((None, None)) };
        let last_offset = header.last_offset();
        if last_offset != offset {
            return Ok((Some(last_offset), None));
        }
        let decoded = records(bytes, BATCH_BYTES_MAX).unwrap_or_default();
        Ok((Some(last_offset), decoded.iter().map(|record| record.timestamp.0).max()))
    }
}
