//! Pure. After each change that rewrites them, a log's indexes are true of its batches. The check reads the batches from the
//! disk, so a wrong entry fails the run although no lookup has used it yet.
//!
//! - An entry of the **offset index** has the last offset and the position of a batch (`OffsetIndex`).
//! - An entry of the **time index** names the first batch with a timestamp that large. In a closed segment, the last entry has
//!   the largest timestamp, by which retention goes (`TimeIndex`, `LogSegment.onBecomeInactiveSegment`).
//! - The **transaction index** has each aborted transaction that still has a record, and nothing but ABORT markers. A lookup
//!   stops at an entry's last stable offset, so no transaction that was open then starts below it (`TransactionIndex`).
//! - No segment, index or producer snapshot is named for an offset above the log end offset (`UnifiedLog.truncateTo`).
//!
//! `appends_match_model` judges the producer state at the same instants. A segment is exempt if an injected fault has hit
//! one of its files. A transaction spans segments, so there a corrupt segment exempts the whole log.

#[cfg(test)]
mod tests;

use super::log_files::{
    StoredBatch, has_corrupted, is_segment_corrupted, is_segment_file, name_of, parse_name, stored_batches,
    with_extension,
};
use crate::{
    event::{DirectoryImage, Inspection},
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
};
use bytes::Buf;
use collections::SortedMap;
use protocol::{
    ids::{Offset, ProducerId, WallMillis},
    record_batch::EndTransactionMarker,
};
use storage::{
    AbortedTransaction,
    inspection::{DerivedState, SegmentIndexes},
};

/// Compares the indexes of a log with its batches, whenever it has rewritten them.
pub const INVARIANT: Invariant = Invariant {
    name: "indexes_match_log",
    description: "each entry of a log's indexes is true of its batches, and no aborted transaction is missing",
    ..Invariant::stateless(&[EventKind::Files], check)
};

const OFFSET_ENTRY_BYTES: usize = 8;
const TIME_ENTRY_BYTES: usize = 12;
const TRANSACTION_ENTRY_BYTES: usize = 34;
const NO_TIMESTAMP: WallMillis = WallMillis(-1);

fn check(_ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let AnyEvent::Inspection(Inspection::RewrittenLog { in_use, state, log }) = observed.event else { return Ok(()) };
    judge(state, log).map_err(|what| {
        failure!(
            replica_or_node(observed.broker, *in_use),
            "{} on broker {}, after its {}: {what}",
            log.path,
            observed.broker,
            state.after
        )
    })
}

fn judge(state: &DerivedState, log: &DirectoryImage) -> Result<(), String> {
    let mut has_transactions = false;
    for segment in state.segments.iter().filter(|segment| !is_segment_corrupted(log, segment.base_offset)) {
        let batches: Vec<StoredBatch<'_>> = stored_batches(contents(log, segment)?).collect();
        judge_offsets(log, segment, &batches)
            .and_then(|()| judge_timestamps(log, segment, &batches))
            .map_err(|what| format!("in segment {}, {what}", segment.base_offset))?;
        has_transactions |=
            !segment.transaction_index.is_empty() || batches.iter().any(|batch| batch.header.is_control());
    }

    if has_corrupted(log, &["log"]) {
        return Ok(());
    }
    if has_transactions {
        judge_transactions(state, log)?;
    }
    let end = state.log_end_offset;
    let mut names = log.files.iter().map(|file| &file.name).filter(|name| is_segment_file(name));
    match names.rfind(|name| parse_name(name).is_some_and(|(offset, _)| offset > end)) {
        Some(name) => Err(format!("{name} is left above the log end offset {end}")),
        None => Ok(()),
    }
}

fn contents<'a>(log: &'a DirectoryImage, segment: &SegmentIndexes) -> Result<&'a [u8], String> {
    let name = name_of(segment.base_offset, "log");
    let bytes = log.file(&name).and_then(|file| file.bytes.get(..segment.size));
    bytes.ok_or_else(|| format!("{name} lacks some of the {} bytes of its segment", segment.size))
}

/// Returns an index from memory, or else from its file.
fn index<'a>(
    log: &'a DirectoryImage,
    (base_offset, extension): (Offset, &str),
    in_memory: Option<&'a [u8]>,
) -> Result<&'a [u8], String> {
    let stored = || log.file(&name_of(base_offset, extension)).map(|file| file.bytes.as_slice());
    in_memory.or_else(stored).ok_or_else(|| format!("the .{extension} file is missing"))
}

fn judge_offsets(log: &DirectoryImage, segment: &SegmentIndexes, batches: &[StoredBatch<'_>]) -> Result<(), String> {
    let bytes = index(log, (segment.base_offset, "index"), segment.offset_index.as_deref())?;
    let entries = bytes
        .as_chunks::<OFFSET_ENTRY_BYTES>()
        .0
        .iter()
        .map(|entry| &entry[..])
        .map(|mut entry| (segment.base_offset.plus(entry.get_u32().into()), entry.get_u32() as usize));

    for (offset, position) in entries.chain(segment.cached_batches.iter().copied()) {
        let found = batches.binary_search_by_key(&position, |batch| batch.position);
        if !found.is_ok_and(|at| batches[at].header.last_offset() == offset) {
            return Err(format!("offset {offset} is indexed at position {position}, where no batch ends with it"));
        }
    }
    Ok(())
}

fn judge_timestamps(log: &DirectoryImage, segment: &SegmentIndexes, batches: &[StoredBatch<'_>]) -> Result<(), String> {
    // The batches that have a larger timestamp than all before them.
    let mut records = Vec::new();
    let mut largest = NO_TIMESTAMP;
    for StoredBatch { header, .. } in batches {
        if header.max_timestamp > largest {
            largest = header.max_timestamp;
            records.push((largest, header.last_offset()));
        }
    }

    let bytes = index(log, (segment.base_offset, "timeindex"), segment.time_index.as_deref())?;
    let mut last_indexed = NO_TIMESTAMP;
    for mut entry in bytes.as_chunks::<TIME_ENTRY_BYTES>().0.iter().map(|entry| &entry[..]) {
        last_indexed = WallMillis(entry.get_i64());
        let offset = segment.base_offset.plus(entry.get_u32().into());
        if records.binary_search(&(last_indexed, offset)).is_err() {
            return Err(format!(
                "timestamp {last_indexed} is indexed at offset {offset}, where it is not first reached"
            ));
        }
    }

    let is_closed = segment.time_index.is_none();
    if is_closed && last_indexed != largest {
        return Err(format!("the time index ends with timestamp {last_indexed}, but the largest is {largest}"));
    }
    if segment.largest_timestamp != largest {
        return Err(format!("the largest timestamp is {largest}, not {}", segment.largest_timestamp));
    }
    let first = batches.first().map(|batch| batch.header.max_timestamp);
    if segment.first_timestamp != first {
        return Err(format!("the first timestamp is {first:?}, not {:?}", segment.first_timestamp));
    }
    Ok(())
}

/// The transactions of a log, as far as its batches have been read.
#[derive(Default)]
struct TransactionScan {
    /// The first batch with records of each open transaction.
    open: SortedMap<ProducerId, Offset>,
    last_markers: SortedMap<ProducerId, Offset>,
}

impl TransactionScan {
    /// Reads the next batch. `entries` are those of the segment's index that no marker has matched yet, if it is judged.
    fn read(&mut self, batch: &StoredBatch<'_>, entries: Option<&mut Vec<AbortedTransaction>>) -> Result<(), String> {
        let header = &batch.header;
        let producer = header.producer_id;
        if !header.is_control() {
            if header.is_transactional() && header.record_count > 0 {
                self.open.entry(producer).or_insert(header.base_offset);
            }
            return Ok(());
        }

        let Some(marker) = EndTransactionMarker::from_batch(batch.bytes) else { return Ok(()) };
        let offset = header.last_offset();
        let first = self.open.remove(&producer);
        let previous = self.last_markers.insert(producer, offset);
        let Some(entries) = entries.filter(|_| !marker.result.is_commit()) else { return Ok(()) };

        let transaction = format!("the transaction of producer {producer} that is aborted at offset {offset}");
        let Some(entry) = entries.pop_if(|entry| (entry.producer_id, entry.last_offset) == (producer, offset)) else {
            return first.map_or(Ok(()), |_| Err(format!("the index lacks {transaction}")));
        };
        let start = entry.first_offset;
        if start > first.unwrap_or(offset) || previous.is_some_and(|previous| start <= previous) {
            return Err(format!("the index has the wrong first offset {start} for {transaction}"));
        }
        let stable = self.open.values().copied().fold(offset.plus(1), Offset::min);
        if entry.last_stable_offset > stable {
            let indexed = entry.last_stable_offset;
            return Err(format!("the index has last stable offset {indexed} for {transaction}, but it was {stable}"));
        }
        Ok(())
    }
}

fn judge_transactions(state: &DerivedState, log: &DirectoryImage) -> Result<(), String> {
    let mut scan = TransactionScan::default();
    let earlier =
        with_extension(&log.files, "log").into_iter().take_while(|(base, _)| *base < state.segments[0].base_offset);
    for (_, file) in earlier {
        stored_batches(&file.bytes).try_for_each(|batch| scan.read(&batch, None))?;
    }

    for segment in &state.segments {
        let is_judged = !is_segment_corrupted(log, segment.base_offset);
        let mut entries: Vec<AbortedTransaction> = segment
            .transaction_index
            .as_chunks::<TRANSACTION_ENTRY_BYTES>()
            .0
            .iter()
            .map(|entry| &entry[..])
            .rev()
            .map(decode_transaction)
            .collect();
        for batch in stored_batches(contents(log, segment)?) {
            scan.read(&batch, is_judged.then_some(&mut entries))?;
        }
        if let Some(AbortedTransaction { producer_id, last_offset, .. }) = entries.last().filter(|_| is_judged) {
            return Err(format!(
                "the index has an ABORT marker of producer {producer_id} at offset {last_offset}, but the log has none"
            ));
        }
    }
    Ok(())
}

/// Decodes Kafka's `AbortedTxn`, which starts with a version.
fn decode_transaction(entry: &[u8]) -> AbortedTransaction {
    let mut fields = &entry[size_of::<i16>()..];
    AbortedTransaction {
        producer_id: ProducerId(fields.get_i64()),
        first_offset: Offset(fields.get_i64()),
        last_offset: Offset(fields.get_i64()),
        last_stable_offset: Offset(fields.get_i64()),
    }
}
