//! Log compaction: retains only the latest record of each key (`cleanup.policy=compact`).
//!
//! ```text
//!  Log::begin_compaction        under the log's lock: captures the segments and the cleanable range
//!  LogCompaction::prepare       without the lock: finds aborted transactions and builds the offset map
//!  LogCompaction::clean_next    without the lock: compacts a group of segments into one `.cleaned` file
//!  CleanedSegment::sync         without the lock: makes the new file durable
//!  Log::swap_in                 under the lock: replaces the old segments
//!  Log::end_compaction          under the lock, then awaited: makes the swaps durable
//! ```
//!
//! The cleaner rewrites only closed segments and reads them without the log's lock, so appends and reads continue.
//! Truncating or closing the log aborts the compaction: segments that were already swapped in remain, and the first
//! dirty offset does not advance. The retention rules are in the pure submodules. The broker compacts one log at a time
//! (like Kafka's `Cleaner` with one thread).
//!
//! Every pass reads through `CheckedBatches`, because a header or a marker decides what happens to other batches too.
//!
//! Each cleaned segment retains its last batch, empty if necessary, so there is never an offset gap between two
//! segments. Recovery can therefore distinguish compaction from lost data (`broker/storage/src/recovery/scan.rs`), which Kafka
//! cannot. A compacted log has the marker file `compacted`, because it is opened before its topic's configuration is
//! known.
//!
//! The other files involved:
//!
//! - `broker/src/replica_manager/compaction.rs` chooses the dirtiest log and runs the steps above.
//! - `broker/src/partition/replica/compaction.rs` takes the partition's lock for the steps that need it.
//! - `broker/storage/src/cleaner/policy.rs` decides when compaction is due, and `broker/storage/src/cleaner/filter.rs` which records
//!   and tombstones are retained.
//! - `base/protocol/src/record_batch/compaction.rs` rewrites a batch.
//! - `broker/storage/src/log/compaction.rs` swaps the segments, and `broker/storage/src/recovery/leftovers.rs` completes a swap after
//!   a crash.

pub(crate) mod filter;
pub(crate) mod offset_map;
pub(crate) mod policy;
pub(crate) mod transactions;

use crate::{
    batch_reader::BatchReader,
    config::LogConfig,
    durability::{Durability, SyncPlan},
    error::LogError,
    event::CleanedBatch,
    gap_index::{GapEntries, GapIndex},
    leader_epochs::LeaderEpochs,
    log::read_valid,
    markers::Marker,
    producer_state::{AbortedTransaction, ProducerState},
    recovery,
    segment::{Segment, corrupt, stem, suffixes},
    transaction_index::{TXN_INDEX, TransactionIndex},
};
use filter::{FilterResult, RecordFilter, StoredBatch};
use offset_map::OffsetMap;
use policy::{CleanableRange, CleanerSegmentInfo};
use protocol::{
    ids::{LeaderEpoch, Offset, WallMillis},
    internal::CompactionState,
    record_batch::{BatchHeader, DecompressedBatch, EndTransactionMarker, check_crc},
};
use runtime::{
    disk::{Disk, File},
    mutant,
};
use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};
use transactions::{AbortedTransactions, CleanedTransactions, Outcome};

/// The suffix of a file that the cleaner is writing (`LogFileUtils.CLEANED_FILE_SUFFIX`).
pub(crate) const CLEANED_SUFFIX: &str = ".cleaned";
/// The suffix of a complete cleaned file until it has replaced the old segments (`LogFileUtils.SWAP_FILE_SUFFIX`).
pub(crate) const SWAP_SUFFIX: &str = ".swap";
/// The maximum decompressed size of one batch: the same limit that a leader applies when it checks for keys.
pub(crate) const DECOMPRESSED_BYTES_MAX: usize = 100 << 20;

/// The memory limits of the log cleaner (`CleanerConfig`).
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CleanerConfig {
    /// `log.cleaner.dedupe.buffer.size`: the size of the offset map, which needs 24 bytes per key.
    pub dedupe_buffer_bytes: u64,
    /// `log.cleaner.io.buffer.load.factor`: the maximum fraction of the offset map that is filled.
    pub load_factor: f64,
    /// `log.cleaner.io.buffer.size`: the size of each read and write.
    pub io_buffer_bytes: usize,
}

impl Default for CleanerConfig {
    fn default() -> Self {
        Self { dedupe_buffer_bytes: 128 << 20, load_factor: 0.9, io_buffer_bytes: 512 << 10 }
    }
}

/// The reason why a compaction did not complete.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CleanError {
    /// The log was truncated, closed or moved, or a segment deleted, during the compaction. It is retried later.
    #[error("the log changed during compaction")]
    Changed,
    /// Nothing can be compacted, because the dirty records start with a transaction whose marker is not in the log.
    #[error("the transaction at offset {0} has no marker")]
    Blocked(Offset),
    /// Reading the log or writing a cleaned segment failed.
    #[error(transparent)]
    Log(#[from] LogError),
}

/// An input segment of a compaction. Its file may have been renamed or deleted since it was captured.
pub(crate) struct SourceSegment {
    pub base_offset: Offset,
    /// The base offset of the next segment.
    pub end_offset: Offset,
    pub size: u64,
    pub created: WallMillis,
    pub file: File,
    pub stem: Arc<str>,
    pub gap_index: GapIndex,
    /// The index of a closed segment with aborted transactions.
    pub transaction_index: Option<TransactionIndex>,
}

/// One compaction of one log, from its first segment up to the first uncleanable offset.
pub struct LogCompaction {
    pub(crate) disk: Disk,
    pub(crate) directory: String,
    pub(crate) config: LogConfig,
    pub(crate) cleaner: CleanerConfig,
    pub(crate) cleanable: CleanableRange,
    pub(crate) high_watermark: Offset,
    pub(crate) epochs: LeaderEpochs,
    pub(crate) filter: RecordFilter,
    /// All segments, including the active one at its size when the compaction began.
    pub(crate) sources: Vec<SourceSegment>,
    /// The offsets of the producer snapshots below the first uncleanable offset.
    pub(crate) snapshots: Vec<Offset>,
    pub(crate) segment_infos: Vec<CleanerSegmentInfo>,
    pub(crate) log: LogIdentity,
    /// Whether to collect the offsets of removed records for observers.
    pub(crate) is_observed: bool,
    pub(crate) prepared: Option<CompactionPlan>,
}

/// Identifies the log under compaction, and detects whether it has been truncated or closed since.
#[derive(Clone, Debug)]
pub(crate) struct LogIdentity {
    pub durability: Arc<Durability>,
    pub truncations: Arc<AtomicU64>,
    pub truncations_seen: u64,
}

/// The result of the first pass over the log: the offset map, the aborted transactions and the segment groups.
pub(crate) struct CompactionPlan {
    map: OffsetMap,
    transactions: CleanedTransactions,
    /// The number of source segments in each remaining group.
    groups: VecDeque<usize>,
    /// The index of the first source segment of the next group.
    next: usize,
    /// The leader epoch of the last batch that was filtered.
    last_epoch: Option<LeaderEpoch>,
}

/// A compacted segment that is ready to replace its source segments.
#[derive(Debug)]
pub struct CleanedSegment {
    pub(crate) segment: Segment,
    /// The base offsets of the segments that it replaces.
    pub(crate) replaced: Vec<Offset>,
    /// The total size of the replaced segments, in bytes.
    pub(crate) replaced_bytes: u64,
    pub(crate) indexes: Vec<File>,
    pub(crate) directory: String,
    pub(crate) disk: Disk,
    pub(crate) log: LogIdentity,
    /// The offset up to which records were filtered. Later records are unchanged.
    pub(crate) cleaned_to: Offset,
    pub(crate) batches: Vec<CleanedBatch>,
    pub(crate) removed: CompactionState,
}

impl LogIdentity {
    /// # Errors
    /// `Changed` if the log has been truncated, closed or taken offline.
    pub fn check(&self) -> Result<(), CleanError> {
        let same = self.truncations.load(Ordering::Acquire) == self.truncations_seen && !self.durability.is_offline();
        if same { Ok(()) } else { Err(CleanError::Changed) }
    }
}

impl LogCompaction {
    /// Returns the offset range that this compaction covers.
    pub fn cleanable(&self) -> &CleanableRange {
        &self.cleanable
    }

    /// Keeps the tombstones and markers that would expire, and starts `delete.retention.ms` for none.
    pub fn suspend_expiry(&mut self) {
        self.filter.expires = false;
    }

    /// Scans the log for aborted transactions, and builds the offset map from the dirty records. This is
    /// I/O-heavy: do not call it on an async thread.
    ///
    /// # Errors
    /// `Changed` if the log changed; `Log` if it is unreadable or corrupt.
    pub fn prepare(&mut self) -> Result<(), CleanError> {
        let prepared = self.build_plan().map_err(|error| self.unless_changed(error))?;
        self.prepared = Some(prepared);
        Ok(())
    }

    /// Replaces `error` with `Changed` if the log was truncated, renamed or closed, or if retention has deleted the
    /// segment that failed: errors are expected in those cases.
    fn unless_changed(&self, error: CleanError) -> CleanError {
        let is_deleted = match &error {
            CleanError::Log(LogError::CorruptTransactionIndex { path, .. }) => {
                !self.disk.exists(&format!("{}log", path.trim_end_matches(TXN_INDEX)))
            }
            CleanError::Log(error) => error.is_removed_file(),
            CleanError::Changed | CleanError::Blocked(_) => false,
        };
        if is_deleted { CleanError::Changed } else { self.log.check().err().unwrap_or(error) }
    }

    fn build_plan(&mut self) -> Result<CompactionPlan, CleanError> {
        let aborted = self.find_aborted_txns()?;
        if let Some(undecided) = aborted.first_undecided_offset() {
            let bound = self.cleanable.first_uncleanable.min(undecided).max(self.cleanable.first_dirty);
            self.cleanable.first_uncleanable = bound;
            self.filter.first_uncleanable = bound;
        }
        let map = self.build_offset_map(&aborted)?;
        let end = map.latest().plus(1);
        let closed = &self.segment_infos[..self.segment_infos.len() - 1];
        let count = closed.partition_point(|segment| segment.base_offset < end);
        let groups = policy::groups(&closed[..count], self.cleanable.first_uncleanable, &self.config).into();
        let mut transactions = aborted.tracker_from(Offset::ZERO);
        if aborted.has_markers() {
            self.retain_markers_for_snapshots(&mut transactions)?;
        }
        Ok(CompactionPlan { map, transactions, groups, next: 0, last_epoch: None })
    }

    /// Retains the marker of each transaction that is open in a producer snapshot, even if it has no records left.
    /// Kafka does not, so its replay from that snapshot, after a truncation, leaves the transaction open for ever.
    fn retain_markers_for_snapshots(&self, transactions: &mut CleanedTransactions) -> Result<(), LogError> {
        for &offset in &self.snapshots {
            let snapshot =
                recovery::read_snapshot((&self.disk, &self.directory), offset, &self.config, self.filter.now)?;
            for open in snapshot.iter().flat_map(ProducerState::open_transactions) {
                transactions.retain_next_marker(offset, open.producer.id);
            }
        }
        Ok(())
    }

    /// Returns the first dirty offset that the log will have once all cleaned segments are swapped in. It is below the
    /// first uncleanable offset if the offset map filled up.
    ///
    /// # Panics
    /// If called before [`Self::prepare`].
    pub fn end(&self) -> Offset {
        self.prepared.as_ref().expect("prepare() was called").map.latest().plus(1)
    }

    /// Finds the aborted transactions of the cleanable range. Their markers may lie above that range, so the scan goes
    /// on while one of its transactions is open, up to the high watermark.
    fn find_aborted_txns(&self) -> Result<AbortedTransactions, CleanError> {
        let mut aborted = AbortedTransactions::default();
        let is_cleanable = |offset| offset < self.cleanable.first_uncleanable;
        for source in &self.sources {
            let mut batches = self.batches(source)?;
            while let Some(Batch { header, bytes, .. }) = batches.next()? {
                if header.base_offset >= self.high_watermark {
                    return Ok(aborted);
                }
                self.log.check()?;
                let marker = if header.is_control() { EndTransactionMarker::from_batch(bytes) } else { None };
                aborted.on_batch(&header, marker);
                if !is_cleanable(header.next_offset()) && !aborted.first_undecided_offset().is_some_and(is_cleanable) {
                    return Ok(aborted);
                }
            }
        }
        Ok(aborted)
    }

    /// Builds the offset map from the first dirty offset up to the first uncleanable offset, or until the map is full.
    fn build_offset_map(&self, aborted: &AbortedTransactions) -> Result<OffsetMap, CleanError> {
        let CleanableRange { first_dirty, first_uncleanable, .. } = self.cleanable;
        let CleanerConfig { dedupe_buffer_bytes, load_factor, .. } = self.cleaner;
        let offsets = first_uncleanable.0.saturating_sub(first_dirty.0).max(0) as u64;
        let mut map = OffsetMap::new(dedupe_buffer_bytes, load_factor, offsets);
        map.advance_to(first_dirty.plus(-1));
        let from = self.sources.iter().rfind(|source| source.base_offset <= first_dirty);
        let mut transactions = aborted.tracker_from(from.map_or(Offset::ZERO, |source| source.base_offset));
        for source in &self.sources[..self.sources.len() - 1] {
            if source.end_offset <= first_dirty {
                continue;
            }
            if !self.map_segment(source, &mut map, &mut transactions)? {
                break;
            }
            map.advance_to(source.end_offset.plus(-1));
        }
        Ok(map)
    }

    /// Adds a segment's keys to the map. Returns `false` if it reached the first uncleanable offset or the map is full.
    #[mutant("marker-key-dedupe", has_keys => has_keys || header.is_control())]
    #[mutant(
        "cleaner-ignores-transactional-keys",
        transactions.on_data(&header) == Outcome::Committed => !header.is_transactional()
    )]
    fn map_segment(
        &self,
        source: &SourceSegment,
        map: &mut OffsetMap,
        transactions: &mut CleanedTransactions,
    ) -> Result<bool, CleanError> {
        let CleanableRange { first_dirty, first_uncleanable, .. } = self.cleanable;
        let mut batches = self.batches(source)?;
        while let Some(Batch { header, bytes, .. }) = batches.next()? {
            if header.next_offset() > first_uncleanable {
                return Ok(false);
            }
            self.log.check()?;
            let has_keys = if header.is_control() {
                transactions.on_control(&header, EndTransactionMarker::from_batch(bytes));
                false
            } else {
                transactions.on_data(&header) == Outcome::Committed
            };
            if has_keys && header.last_offset() >= first_dirty {
                // A record that consumers cannot read must not replace one that they can.
                let unpacked =
                    DecompressedBatch::decompress_and_validate(bytes, DECOMPRESSED_BYTES_MAX).inspect_err(|error| {
                        let segment = &*source.stem;
                        let offset = header.base_offset;
                        tracing::warn!(segment, %offset, %error, "log compaction keeps an undecodable batch");
                    });
                let records = unpacked.iter().flat_map(DecompressedBatch::records).flatten();
                let keys = records.filter_map(|record| {
                    let offset = header.base_offset.plus(i64::from(record.offset_delta));
                    Some((record.key?, offset))
                });
                if !map.put_all(keys.filter(|(_, offset)| first_dirty <= *offset)) {
                    return Ok(false);
                }
            }
            map.advance_to(header.last_offset());
        }
        Ok(true)
    }

    /// Compacts the next group of segments into one, which the caller syncs and then swaps in. Returns `None` after the
    /// last group. Blocks.
    ///
    /// # Errors
    /// `Changed` if the log changed; `Log` on corruption or an I/O error.
    pub fn clean_next(&mut self) -> Result<Option<CleanedSegment>, CleanError> {
        let mut prepared = self.prepared.take().expect("prepare() was called");
        let cleaned = loop {
            let Some(count) = prepared.groups.pop_front() else { break Ok(None) };
            let group = prepared.next..prepared.next + count;
            prepared.next = group.end;
            let sources = &self.sources[group];
            match self.clean_group(sources, &mut prepared) {
                Ok(None) => {}
                Ok(cleaned) => break Ok(cleaned),
                Err(error) => {
                    let path = format!("{}.log{CLEANED_SUFFIX}", stem(&self.directory, sources[0].base_offset));
                    recovery::remove_if_present(&self.disk, &path)?;
                    break Err(error);
                }
            }
        };
        self.prepared = Some(prepared);
        cleaned.map_err(|error| self.unless_changed(error))
    }

    /// Returns `None` if the group is a single segment that compaction leaves unchanged.
    fn clean_group(
        &self,
        group: &[SourceSegment],
        plan: &mut CompactionPlan,
    ) -> Result<Option<CleanedSegment>, CleanError> {
        let first = &group[0];
        let last = &group[group.len() - 1];
        let place = (&*self.directory, first.base_offset, CLEANED_SUFFIX);
        let segment = Segment::create_with_suffix(&self.disk, place, last.created)?;
        let mut output =
            SegmentWriter { segment, pending: Vec::new(), config: &self.config, limit: self.cleaner.io_buffer_bytes };
        let mut observed = Vec::new();
        let mut changed = group.len() > 1;
        let mut state = CompactionState::default();
        // The last batch is retained, empty if necessary. After a crash its end offset shows which segments this one
        // replaces, and that no records are missing before the next segment. A gap there means that the records never
        // became durable.
        let last_non_empty = group.iter().rposition(|source| source.size > 0);
        for (at, source) in group.iter().enumerate() {
            let mut batches = self.batches(source)?;
            let aborted = source.aborted_transactions()?;
            while let Some(Batch { header, bytes, is_last }) = batches.next()? {
                self.log.check()?;
                let marker = if header.is_control() { EndTransactionMarker::from_batch(bytes) } else { None };
                let is_last = is_last && last_non_empty == Some(at);
                let starts_epoch = self.starts_epoch(&header, plan.last_epoch.replace(header.leader_epoch));
                let stored = StoredBatch { header: &header, bytes, marker, is_last, starts_epoch };
                let mut removed = Vec::new();
                let result = self.filter.apply(&stored, &plan.map, &mut plan.transactions, &mut |offset| {
                    if self.is_observed {
                        removed.push(offset);
                    }
                });
                let result = result.unwrap_or(FilterResult::Retain);
                let kept = match &result {
                    FilterResult::Retain => bytes,
                    FilterResult::Rewrite(kept) => &kept[..],
                    FilterResult::Delete => &[],
                };
                output.append(kept, &aborted)?;
                if result != FilterResult::Retain {
                    changed = true;
                    self.filter.record_removal(&header, &plan.map, &mut state);
                    if self.is_observed {
                        observed.push(CleanedBatch::of(&header, kept, removed));
                    }
                }
            }
        }
        output.write()?;
        let mut segment = output.segment;
        // The age of records without a timestamp is that of their file, so preserve it (`Cleaner.cleanSegments`). If
        // that fails, they are only retained longer.
        let _ = last.file.modified().and_then(|modified| segment.file.set_modified(modified));
        if !changed {
            recovery::remove_if_present(&self.disk, &format!("{}{CLEANED_SUFFIX}", segment.path("log")))?;
            return Ok(None);
        }
        let indexes = segment.close(&self.disk, last.end_offset, CLEANED_SUFFIX)?;
        Ok(Some(CleanedSegment {
            segment,
            replaced: group.iter().map(|source| source.base_offset).collect(),
            replaced_bytes: group.iter().map(|source| source.size).sum(),
            indexes,
            directory: self.directory.clone(),
            disk: self.disk.clone(),
            log: self.log.clone(),
            cleaned_to: last.end_offset.min(self.filter.first_uncleanable),
            batches: observed,
            removed: state,
        }))
    }

    /// Returns whether the batch is the first of a leader epoch other than 0.
    fn starts_epoch(&self, header: &BatchHeader, previous: Option<LeaderEpoch>) -> bool {
        let is_new = header.leader_epoch.0 > 0 && previous != Some(header.leader_epoch);
        is_new || self.epochs.starts_epoch(header.base_offset)
    }

    fn batches<'a>(&'a self, source: &'a SourceSegment) -> Result<CheckedBatches<'a>, LogError> {
        let reader = BatchReader::new(source.file.clone(), source.size, self.cleaner.io_buffer_bytes);
        let gap_entries = source.gap_index.entries(&source.stem, 0..source.size)?;
        Ok(CheckedBatches {
            reader,
            source,
            gap_entries,
            epochs: &self.epochs,
            position: 0,
            offset: source.base_offset,
        })
    }
}

impl CleanedSegment {
    /// Makes the segment durable under its temporary name, together with the marker file that allows offset gaps, and
    /// the leader epochs. Once the first batches of an epoch are removed, recovery cannot derive its start offset from
    /// the log.
    ///
    /// # Errors
    /// On an I/O error.
    pub async fn sync(&self) -> Result<(), LogError> {
        let io = |error| LogError::io("sync", &self.directory, error);
        if self.log.check().is_ok() {
            self.log
                .durability
                .task(SyncPlan { epochs: true, tolerates_full_disk: true, ..SyncPlan::default() })
                .await?;
        }
        let marked = Marker::Compacted.create(&self.disk, &self.directory)?;
        for file in [&self.segment.file, &marked].into_iter().chain(&self.indexes) {
            file.sync().await.map_err(io)?;
        }
        self.disk.sync_directory(&self.directory).await.map_err(io)
    }

    /// Deletes the files of a cleaned segment that will not be swapped in.
    pub(crate) fn discard(&self) -> Result<(), LogError> {
        for suffix in suffixes() {
            let path = self.segment.path(suffix) + CLEANED_SUFFIX;
            recovery::remove_if_present(&self.disk, &path)?;
        }
        Ok(())
    }

    /// Returns the size of the cleaned segment in bytes.
    pub fn size(&self) -> u64 {
        self.segment.size
    }

    /// Returns the total size in bytes of the segments that it replaces.
    pub fn replaced_bytes(&self) -> u64 {
        self.replaced_bytes
    }
}

impl SourceSegment {
    fn aborted_transactions(&self) -> Result<Vec<AbortedTransaction>, LogError> {
        self.transaction_index.as_ref().map_or(Ok(Vec::new()), |index| index.entries(&self.stem))
    }
}

/// Iterates over a segment's batches and validates each. A corrupt batch must not decide a deletion, nor get a new CRC
/// by being rewritten.
struct CheckedBatches<'a> {
    reader: BatchReader,
    source: &'a SourceSegment,
    gap_entries: GapEntries,
    epochs: &'a LeaderEpochs,
    position: u64,
    /// The offset after the previous batch.
    offset: Offset,
}

struct Batch<'a> {
    header: BatchHeader,
    bytes: &'a [u8],
    /// Whether this is the last batch of its segment.
    is_last: bool,
}

impl CheckedBatches<'_> {
    fn next(&mut self) -> Result<Option<Batch<'_>>, LogError> {
        let Self { source, position, offset, .. } = self;
        let at = *position;
        let stem = &source.stem;
        if at >= source.size {
            return Ok(None);
        }
        let (header, bytes) = read_valid(self.reader.batch(at), stem, at)?;
        check_crc(&header, bytes).map_err(|error| corrupt(stem, at, error))?;
        self.gap_entries.check(&header, at).map_err(|reason| corrupt(stem, at, reason))?;
        let fits = header.base_offset >= *offset && header.next_offset() <= source.end_offset;
        if !fits || header.last_offset_delta < 0 {
            return Err(corrupt(stem, at, format!("offset {} where {offset} was expected", header.base_offset)));
        }
        let epoch = self.epochs.epoch_for(header.base_offset);
        if let Some(epoch) = epoch.filter(|epoch| *epoch != header.leader_epoch) {
            return Err(corrupt(stem, at, format!("leader epoch {} instead of {epoch}", header.leader_epoch)));
        }
        *position = at + header.size() as u64;
        *offset = header.next_offset();
        Ok(Some(Batch { header, bytes, is_last: *position == source.size }))
    }
}

/// A buffered writer for the cleaned segment.
struct SegmentWriter<'a> {
    segment: Segment,
    pending: Vec<u8>,
    config: &'a LogConfig,
    limit: usize,
}

impl SegmentWriter<'_> {
    /// Appends one batch; an empty slice is ignored. `aborted` is the transaction index of the batch's old segment. An
    /// entry stays as long as its marker's record, because a consumer skips the producer's batches up to that record.
    #[mutant("cleaner-drops-aborted-transactions", header.record_count > 0 => false)]
    fn append(&mut self, batch: &[u8], aborted: &[AbortedTransaction]) -> Result<(), LogError> {
        if batch.is_empty() {
            return Ok(());
        }
        let header =
            BatchHeader::parse(batch).map_err(|error| corrupt(self.segment.stem(), self.segment.size, error))?;
        self.segment.index_batch(&header, self.config.index_interval_bytes);
        if header.record_count > 0
            && let Ok(at) = aborted.binary_search_by_key(&header.last_offset(), |entry| entry.last_offset)
        {
            self.segment.transaction_index.append(aborted[at]);
        }
        self.pending.extend_from_slice(batch);
        if self.pending.len() >= self.limit { self.write() } else { Ok(()) }
    }

    fn write(&mut self) -> Result<(), LogError> {
        let written = self.segment.file.append(&self.pending);
        written.map_err(|error| LogError::io("append to", self.segment.path("log"), error))?;
        self.pending.clear();
        Ok(())
    }
}
