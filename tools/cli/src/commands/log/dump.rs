//! `gregor log dump`: prints the same lines as `kafka-dump-log` (`DumpLogSegments`). For the control records of Kafka's
//! metadata log, it prints the type but does not decode the value.

use super::{DumpArgs, coordinator_records, indexes};
use crate::output::CliError;
use crate::terminal::DataOutput;
use protocol::{
    compression::Compression,
    ids::{Offset, Sequence},
    record_batch::{BatchHeader, EndTransactionMarker, HEADER_BYTES, Record, TimestampType, check_crc, records},
};
use runtime::disk::{Disk, File, FileSlice, OpenMode};
use std::{
    io::{self, Write},
    path::Path,
    process::ExitCode,
};
use storage::journal::{JOURNAL, JournalTag, format};

/// The maximum decompressed size of one batch, in bytes.
pub const BATCH_BYTES_MAX: usize = 100 << 20;
/// The bytes that a batch's length field does not count: the base offset and the length itself.
const LOG_OVERHEAD: usize = 12;
/// The attribute bit that marks the base timestamp as a delete horizon (KAFKA-8522).
const DELETE_HORIZON: i16 = 0x40;

/// The files of one log segment, identified by their directory and base offset.
pub struct SegmentFiles {
    /// The directory that holds the files.
    pub disk: Disk,
    /// The file name without its extension.
    pub stem: String,
    /// The base offset, parsed from the file name.
    pub base_offset: Offset,
}

impl SegmentFiles {
    /// Opens the segment's file with this extension.
    pub fn open(&self, suffix: &str) -> io::Result<File> {
        self.disk.open(&format!("{}.{suffix}", self.stem), OpenMode::Existing)
    }
}

/// The problems found in the files, which are printed at the end.
pub type DumpProblems = Vec<String>;

/// Says if the journal of the log directory has bytes that a segment lacks, as after a power loss, or if it is missing.
fn journal_problem(segment: &SegmentFiles, folder: &Path) -> io::Result<Option<&'static str>> {
    let files = segment.disk.list("")?;
    let mut tags = files.iter().filter_map(|file| JournalTag::parse(&file.name));
    let Some(tag) = tags.find(|tag| tag.segment == segment.base_offset) else { return Ok(None) };
    let Ok(journal) = Disk::real(folder.join("..")).and_then(|disk| disk.read(JOURNAL)) else {
        return Ok(Some("may lack records that only the journal has: put gregor-journal beside its directory"));
    };
    let file = segment.open("log")?;
    let lacks_records = format::entries(&journal).iter().filter(|entry| entry.tag_id == tag.id).any(|entry| {
        let stored = FileSlice { file: file.clone(), position: entry.position, length: entry.batches.len() as u64 };
        !stored.read().is_ok_and(|bytes| bytes == entry.batches)
    });
    Ok(lacks_records.then_some("lacks records that the journal has: start the node to restore them"))
}

impl DumpArgs {
    /// Dumps the files. Exits with code 1 if any of them has a problem.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let mut out = DataOutput::lock();
        let mut problems = DumpProblems::new();
        for path in &self.files {
            match self.dump(path, &mut out, &mut problems) {
                Ok(()) => {}
                // A reader that closes the pipe early is not an error.
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(ExitCode::SUCCESS),
                Err(error) => return Err(CliError::new(format!("{}: {error}", path.display()))),
            }
        }
        if let Err(error) = out.flush()
            && error.kind() != io::ErrorKind::BrokenPipe
        {
            return Err(error.into());
        }
        for problem in problems.iter() {
            eprintln!("{problem}");
        }
        Ok(ExitCode::from(u8::from(!problems.is_empty())))
    }

    fn dump(&self, path: &Path, out: &mut impl Write, problems: &mut DumpProblems) -> io::Result<()> {
        let display_path = path.display().to_string();
        writeln!(out, "Dumping {display_path}")?;
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        let (stem, suffix) = name.rsplit_once('.').unwrap_or((&name, ""));
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        if !path.is_file() {
            return Err(io::Error::new(io::ErrorKind::NotFound, "no such file"));
        }
        let base_offset = stem.parse().map(Offset);
        if !["log", "index", "timeindex", "txnindex", "snapshot"].contains(&suffix) {
            problems.push(format!("Ignoring unknown file {display_path}"));
            return Ok(());
        }
        let invalid_name = || io::Error::new(io::ErrorKind::InvalidInput, "the file name is not a base offset");
        let segment = SegmentFiles {
            disk: Disk::real(folder)?,
            stem: stem.into(),
            base_offset: base_offset.map_err(|_| invalid_name())?,
        };
        if suffix == "log"
            && let Some(problem) = journal_problem(&segment, folder)?
        {
            problems.push(format!("{display_path} {problem}"));
        }
        match suffix {
            "log" => self.segment(&segment, &name, &display_path, out, problems),
            "index" => indexes::dump_offset_index(&segment, &display_path, self.index_mode(), out, problems),
            "timeindex" => indexes::dump_time_index(&segment, &display_path, self.index_mode(), out, problems),
            "txnindex" => indexes::dump_txn_index(&segment, out),
            _ => indexes::dump_producer_snapshot(&segment, out, problems),
        }
    }

    fn index_mode(&self) -> indexes::IndexDumpMode {
        match (self.index_sanity_check, self.verify_index_only) {
            (true, _) => indexes::IndexDumpMode::SanityCheck,
            (false, true) => indexes::IndexDumpMode::VerifyOnly,
            (false, false) => indexes::IndexDumpMode::Entries,
        }
    }

    fn segment(
        &self,
        segment: &SegmentFiles,
        name: &str,
        display_path: &str,
        out: &mut impl Write,
        problems: &mut DumpProblems,
    ) -> io::Result<()> {
        writeln!(out, "Log starting offset: {}", segment.base_offset)?;
        let file = segment.open("log")?;
        let length = file.len()?.min(self.max_bytes.unwrap_or(u64::MAX));
        let mut position = 0;
        let mut last = None;
        let mut gaps = DumpProblems::new();
        let mut is_ascending = true;
        while let Some(batch) = batch_at(&file, position, length)? {
            let header = BatchHeader::parse(&batch).map_err(io::Error::other)?;
            let is_valid = check_crc(&header, &batch).is_ok();
            writeln!(out, "{}", batch_line(&header, position, is_valid))?;
            if !is_valid {
                problems.push(format!("Checksum mismatch in {display_path} at position {position}"));
            }
            if self.deep_iteration
                || self.print_data_log
                || self.transaction_log_decoder
                || self.share_group_state_decoder
            {
                let decoded = records(&batch, BATCH_BYTES_MAX).unwrap_or_else(|error| {
                    problems
                        .push(format!("Cannot decode the records in {display_path} at position {position}: {error}"));
                    Vec::new()
                });
                for record in decoded {
                    if let Some(last) = last.filter(|last: &Offset| last.plus(1) != record.offset) {
                        gaps.push(format!("  {last} is followed by {}", record.offset));
                        is_ascending &= last < record.offset;
                    }
                    last = Some(record.offset);
                    writeln!(out, "|{}", self.record_line(&header, &record))?;
                }
            }
            position += batch.len() as u64;
        }
        if position < length && self.max_bytes.is_none() {
            writeln!(out, "Found {} invalid bytes at the end of {name}", length - position)?;
            problems.push(format!("No complete batch in {display_path} at position {position}"));
        }
        if !gaps.is_empty() {
            gaps.insert(0, format!("Non-consecutive offsets in {display_path}"));
            if is_ascending {
                // Log compaction leaves offset gaps. Kafka prints them, but they are not an error.
                out.flush()?;
                eprint!("{}\n", gaps.join("\n"));
            } else {
                problems.extend(gaps);
            }
        }
        Ok(())
    }

    fn record_line(&self, header: &BatchHeader, record: &Record) -> String {
        let size = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(-1, |bytes| bytes.len() as i64);
        let mut line = String::new();
        if !self.skip_record_metadata {
            let keys: Vec<&str> = record.headers.iter().map(|header| header.key.as_str()).collect();
            line += &format!(
                " offset: {} {}: {} keySize: {} valueSize: {} sequence: {} headerKeys: [{}]",
                record.offset,
                timestamp_name(header.timestamp_type()),
                record.timestamp.0,
                size(&record.key),
                size(&record.value),
                sequence(header, record.offset),
                keys.join(","),
            );
            if header.is_control() {
                line += &control_record_text(record);
            }
        }
        if self.transaction_log_decoder && !header.is_control() {
            line += &coordinator_records::transaction_text(record);
        } else if self.share_group_state_decoder && !header.is_control() {
            line += &coordinator_records::share_state_text(record);
        } else if self.print_data_log && !header.is_control() {
            for (label, bytes) in [("key", &record.key), ("payload", &record.value)] {
                if let Some(bytes) = bytes {
                    line += &format!(" {label}: {}", String::from_utf8_lossy(bytes));
                }
            }
        }
        line
    }
}

/// Reads the batch at `position`. Returns `None` if there is no complete batch before `length`.
pub fn batch_at(file: &File, position: u64, length: u64) -> io::Result<Option<Vec<u8>>> {
    if position + HEADER_BYTES as u64 > length {
        return Ok(None);
    }
    let mut head = [0; LOG_OVERHEAD];
    file.read_exact_at(&mut head, position)?;
    let declared = i32::from_be_bytes([head[8], head[9], head[10], head[11]]);
    let size = u64::try_from(declared).unwrap_or(0) + LOG_OVERHEAD as u64;
    if size < HEADER_BYTES as u64 || position + size > length {
        return Ok(None);
    }
    let mut batch = vec![0; usize::try_from(size).map_err(io::Error::other)?];
    file.read_exact_at(&mut batch, position)?;
    Ok(Some(batch))
}

fn batch_line(header: &BatchHeader, position: u64, is_valid: bool) -> String {
    let horizon = if header.attributes & DELETE_HORIZON == 0 {
        "OptionalLong.empty".to_owned()
    } else {
        format!("OptionalLong[{}]", header.base_timestamp.0)
    };
    format!(
        "baseOffset: {} lastOffset: {} count: {} baseSequence: {} lastSequence: {} producerId: {} producerEpoch: {} \
         partitionLeaderEpoch: {} isTransactional: {} isControl: {} deleteHorizonMs: {horizon} position: {position} \
         {}: {} size: {} magic: {} compresscodec: {} crc: {} isvalid: {is_valid}",
        header.base_offset,
        header.last_offset(),
        header.record_count,
        header.base_sequence.0,
        header.last_sequence().0,
        header.producer_id,
        header.producer_epoch.0,
        header.leader_epoch,
        header.is_transactional(),
        header.is_control(),
        timestamp_name(header.timestamp_type()),
        header.max_timestamp.0,
        header.size(),
        header.magic,
        header.compression().map_or("unknown", Compression::name),
        header.crc,
    )
}

fn sequence(header: &BatchHeader, offset: Offset) -> i32 {
    if header.base_sequence == Sequence::NONE {
        return Sequence::NONE.0;
    }
    let delta = i32::try_from(offset.0 - header.base_offset.0).unwrap_or(0);
    header.base_sequence.0.checked_add(delta).unwrap_or_else(|| delta - (i32::MAX - header.base_sequence.0) - 1)
}

fn timestamp_name(kind: TimestampType) -> &'static str {
    match kind {
        TimestampType::CreateTime => "CreateTime",
        TimestampType::LogAppendTime => "LogAppendTime",
    }
}

/// Formats a control record. Its key holds a version and a type (`ControlRecordType`), and its value depends on the
/// type.
fn control_record_text(record: &Record) -> String {
    if let Some(marker) = EndTransactionMarker::from_record(record.key.as_deref(), record.value.as_deref()) {
        return format!(" endTxnMarker: {} coordinatorEpoch: {}", marker.result, marker.coordinator_epoch);
    }
    let kind = match record.key.as_deref() {
        Some(&[_, _, high, low, ..]) => i16::from_be_bytes([high, low]),
        _ => -1,
    };
    let name = match kind {
        0 => "ABORT",
        1 => "COMMIT",
        2 => "LEADER_CHANGE",
        3 => "SNAPSHOT_HEADER",
        4 => "SNAPSHOT_FOOTER",
        5 => "KRAFT_VERSION",
        6 => "KRAFT_VOTERS",
        _ => "UNKNOWN",
    };
    format!(" controlType: {name}({kind})")
}
