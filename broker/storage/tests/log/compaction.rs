//! Log compaction tests: compaction preserves the latest value of every key, and a log recovers from an interrupted
//! compaction.

use crate::support::*;
use collections::{SortedMap, SortedSet};
use gregor_storage::{
    CleanError, CleanedSegment, CleanerConfig, Log, LogCompaction, LogConfig, LogError, RecoveryMode,
};
use proptest::prelude::*;
use protocol::{
    compression::Compression,
    ids::{LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, WallMillis},
    record_batch::{BatchBuilder, BatchHeader, Record, batches, check_crc, crc32c, patch, records},
};
use runtime::{
    disk::{Disk, OpenMode},
    simulation::{
        self,
        disk::{DiskFaults, FileCorruption},
        now_ns, sleep_until_ns,
    },
};
use std::future::Future;

const DELETE_RETENTION_MS: i64 = 500;

fn compacted() -> LogConfig {
    LogConfig {
        compacts: true,
        deletes: false,
        min_cleanable_dirty_ratio: 0.0,
        delete_retention_ms: DELETE_RETENTION_MS,
        ..tiny_config()
    }
}

/// A stored batch with its decoded records.
#[derive(Clone, Debug, PartialEq)]
struct StoredBatch {
    header: BatchHeader,
    bytes: Vec<u8>,
    records: Vec<Record>,
}

/// Reads all batches of a log and verifies their CRCs.
fn contents(log: &Log) -> Vec<StoredBatch> {
    let mut stored = Vec::<StoredBatch>::new();
    let mut at = log.log_start_offset();
    while at < log.log_end_offset() {
        let read = log.read(at, log.log_end_offset(), 300, true).expect("offset should be in range");
        read.check().expect("data should be valid");
        assert!(!read.slice.is_empty() && read.next_offset > at, "read at {at} must make progress");
        for batch in batches(&read.slice.read().expect("read should succeed")) {
            let (header, bytes) = batch.expect("batch is complete");
            check_crc(&header, bytes).expect("batch is valid");
            assert!(
                stored.last().is_none_or(|last| last.header.next_offset() <= header.base_offset),
                "batches must be in offset order"
            );
            stored.push(StoredBatch {
                header,
                bytes: bytes.to_vec(),
                records: records(bytes, 1 << 20).expect("batch is valid"),
            });
        }
        at = read.next_offset;
    }
    stored
}

type Key = Vec<u8>;

/// Returns the data records, each with its batch.
fn data(stored: &[StoredBatch]) -> impl Iterator<Item = (&StoredBatch, &Record)> + Clone {
    let data_batches = stored.iter().filter(|batch| !batch.header.is_control());
    data_batches.flat_map(|batch| batch.records.iter().map(move |record| (batch, record)))
}

/// Returns the offsets of aborted records, determined from the transaction markers that follow them.
fn aborted(stored: &[StoredBatch]) -> SortedSet<Offset> {
    let (mut aborted_offsets, mut open): (SortedSet<Offset>, SortedMap<ProducerId, Vec<Offset>>) = Default::default();
    for batch in stored.iter().filter(|batch| batch.header.is_transactional()) {
        let pending = open.entry(batch.header.producer_id).or_default();
        if !batch.header.is_control() {
            pending.extend(batch.records.iter().map(|record| record.offset));
        } else if let Some(record) = batch.records.first() {
            let offsets = std::mem::take(pending);
            if record.key.as_deref().is_some_and(|key| key[3] == 0) {
                aborted_offsets.extend(offsets);
            }
        }
    }
    aborted_offsets
}

/// Returns the latest record of each key, excluding aborted records.
fn latest_records(stored: &[StoredBatch]) -> SortedMap<Key, Record> {
    let aborted = aborted(stored);
    let visible = data(stored).filter(|(_, record)| !aborted.contains(&record.offset));
    visible
        .map(|(_, record)| (record.key.clone().expect("record should have a key").to_vec(), record.clone()))
        .collect()
}

/// Like [`latest_records`], but without tombstones.
fn values(stored: &[StoredBatch]) -> SortedMap<Key, Record> {
    latest_records(stored).into_iter().filter(|(_, record)| record.value.is_some()).collect()
}

fn keyed(
    codec: Compression,
    producer: (i64, i16, i32),
    transactional: bool,
    pairs: &[(u8, bool)],
    timestamp: i64,
) -> Vec<u8> {
    let mut builder = BatchBuilder::new(codec);
    if transactional {
        builder = builder.transactional();
    }
    for (at, (key, has_value)) in pairs.iter().enumerate() {
        let value = format!("value {timestamp} {at}");
        builder.push(WallMillis(timestamp), Some(&[*key]), has_value.then_some(value.as_bytes()), &[]);
    }
    builder.finish(ProducerId(producer.0), ProducerEpoch(producer.1), Sequence(producer.2)).to_vec()
}

fn put(log: &mut Log, pairs: &[(u8, bool)], timestamp: i64) {
    leader_append(log, keyed(Compression::None, (-1, -1, -1), false, pairs, timestamp), 0).expect("disk is healthy");
}

fn marker(producer: (i64, i16), committed: bool, timestamp: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None).transactional();
    builder.push(WallMillis(timestamp), Some(&[0, 0, 0, u8::from(committed)]), Some(&[0, 0, 0, 0, 0, 1]), &[]);
    let mut bytes = builder.finish(ProducerId(producer.0), ProducerEpoch(producer.1), Sequence(-1)).to_vec();
    let mut header = header(&bytes);
    header.attributes |= 0x20;
    header.write(&mut bytes);
    header.crc = crc32c(&bytes[21..]);
    header.write(&mut bytes);
    bytes
}

/// Appends a batch at the log end offset as a follower.
fn append_as_follower(log: &mut Log, mut batch: Vec<u8>) {
    patch(&mut batch, log.log_end_offset(), LeaderEpoch(0));
    log.append_as_follower(&batch).expect("disk is healthy");
}

async fn swap(log: &mut Log, disk: &Disk, segment: CleanedSegment) -> Result<(), CleanError> {
    segment.sync().await?;
    log.swap_in(segment)?.remove(disk)?;
    Ok(())
}

/// Runs one compaction as the broker does. Returns `None` if the log is not due for compaction.
async fn clean(
    log: &mut Log,
    disk: &Disk,
    cleaner: CleanerConfig,
    high_watermark: Offset,
    now: i64,
) -> Option<LogCompaction> {
    let mut cleaning = log.begin_compaction(cleaner, high_watermark, WallMillis(now)).expect("topic is compacted");
    if !cleaning.cleanable().is_due(log.config()) {
        return None;
    }
    cleaning.prepare().expect("read should succeed");
    while let Some(segment) = cleaning.clean_next().expect("write should succeed") {
        swap(log, disk, segment).await.expect("disk is healthy");
    }
    log.end_compaction(&cleaning).expect("log should be unchanged").await.expect("disk is healthy");
    log.mark_compacted(&cleaning).expect("log should be unchanged");
    Some(cleaning)
}

/// Like [`clean`], with the high watermark at the log end offset.
async fn compact_all(log: &mut Log, disk: &Disk, cleaner: CleanerConfig, now: i64) -> Option<LogCompaction> {
    let high_watermark = log.log_end_offset();
    clean(log, disk, cleaner, high_watermark, now).await
}

#[derive(Clone, Debug)]
enum Step {
    Put { producer: i64, pairs: Vec<(u8, bool)>, codec: Compression },
    Transact { producer: i64, pairs: Vec<(u8, bool)> },
    EndTransaction { producer: i64, committed: bool },
    Roll,
    Clean { small: bool, percent: i64 },
    Reopen { clean: bool, without_snapshots: bool },
    AdvanceTime { ms: i64 },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let pairs = || proptest::collection::vec((0..9u8, proptest::bool::weighted(0.75)), 1..5);
    let codec = prop::sample::select(vec![Compression::None, Compression::None, Compression::Lz4, Compression::Gzip]);
    let step = prop_oneof![
        8 => (-1..2i64, pairs(), codec).prop_map(|(producer, pairs, codec)| Step::Put { producer, pairs, codec }),
        3 => (10..12i64, pairs()).prop_map(|(producer, pairs)| Step::Transact { producer, pairs }),
        3 => (10..12i64, any::<bool>()).prop_map(|(producer, committed)| Step::EndTransaction { producer, committed }),
        2 => Just(Step::Roll),
        4 => (proptest::bool::weighted(0.2), 50..130i64).prop_map(|(small, percent)| Step::Clean { small, percent }),
        2 => (any::<bool>(), any::<bool>()).prop_map(|(clean, without_snapshots)| Step::Reopen { clean, without_snapshots }),
        3 => (0..400i64).prop_map(|ms| Step::AdvanceTime { ms }),
    ];
    proptest::collection::vec(step, 1..70)
}

/// The test's clock and its record of earlier compactions.
#[derive(Default)]
struct CompactionHistory {
    now: i64,
    /// The time at which a compaction first saw each tombstone.
    tombstone_seen_at: SortedMap<Offset, i64>,
    compactions: usize,
}

fn next_sequence(log: &Log, producer: i64) -> i32 {
    let last = log.producers().get(ProducerId(producer)).and_then(|entry| entry.last_batch().copied());
    last.map_or(0, |last| last.last_sequence.0 + 1)
}

async fn take_step(log: &mut Log, disk: &Disk, history: &mut CompactionHistory, step: Step) {
    history.now += 1;
    match step {
        Step::Put { producer, pairs, codec } => {
            let identity = if producer < 0 { (-1, -1, -1) } else { (producer, 0, next_sequence(log, producer)) };
            leader_append(log, keyed(codec, identity, false, &pairs, history.now), 0).expect("disk is healthy");
        }
        Step::Transact { producer, pairs } => {
            let identity = (producer, 0, next_sequence(log, producer));
            leader_append(log, keyed(Compression::None, identity, true, &pairs, history.now), 0)
                .expect("disk is healthy");
        }
        Step::EndTransaction { producer, committed } => {
            append_as_follower(log, marker((producer, 0), committed, history.now));
        }
        Step::Roll => assert!(log.roll(NOW).is_ok()),
        Step::AdvanceTime { ms } => history.now += ms,
        Step::Clean { small, percent } => {
            let high_watermark = Offset((log.log_end_offset().0 * percent / 100).min(log.log_end_offset().0));
            let memory = if small { 100 } else { 1 << 20 };
            let cleaner =
                CleanerConfig { dedupe_buffer_bytes: memory, io_buffer_bytes: 64, ..CleanerConfig::default() };
            let before = contents(log);
            let ends = (log.log_start_offset(), log.log_end_offset());
            if let Some(cleaning) = clean(log, disk, cleaner, high_watermark, history.now).await {
                assert_eq!((log.log_start_offset(), log.log_end_offset()), ends);
                check_compacted(&before, &contents(log), &cleaning, history, high_watermark);
                history.compactions += 1;
            }
        }
        Step::Reopen { clean, without_snapshots } => reopen(log, disk, clean, without_snapshots).await,
    }
}

async fn reopen(log: &mut Log, disk: &Disk, clean: bool, without_snapshots: bool) {
    let before = contents(log);
    let producers = log.producers().clone();
    let stable = log.last_stable_offset(log.log_end_offset());
    let first_dirty = log.first_dirty_offset();
    let recovery = if clean {
        log.close().expect("disk is healthy").await.expect("disk is healthy");
        RecoveryMode::Clean
    } else {
        RecoveryMode::Unclean { recovery_point: log.recovery_point() }
    };
    if without_snapshots {
        for entry in disk.list(DIRECTORY).expect("directory should exist") {
            if entry.name.ends_with(".snapshot") {
                disk.remove_file(&format!("{DIRECTORY}/{}", entry.name)).expect("snapshot should exist");
            }
        }
    }
    // The topic configuration is not available when a log is opened.
    let mut opened = open(disk, LogConfig { compacts: false, ..compacted() }, recovery).await.expect("log should open");
    assert_eq!(contents(&opened), before);
    assert_eq!(opened.last_stable_offset(opened.log_end_offset()), stable);
    let summary = |state: &gregor_storage::ProducerState| -> Vec<_> {
        let entries = state.iter().map(|(id, entry)| {
            let last = entry.last_batch().map(|last| (last.last_sequence, last.last_offset, last.offset_delta));
            (id, entry.producer_epoch, entry.transaction_first_offset, last)
        });
        entries.filter(|(.., last)| last.is_some()).collect()
    };
    assert_eq!(summary(opened.producers()), summary(&producers), "producer state must survive a reopen");
    opened.set_config(compacted());
    opened.set_first_dirty_offset(first_dirty);
    *log = opened;
}

fn check_compacted(
    before: &[StoredBatch],
    after: &[StoredBatch],
    cleaning: &LogCompaction,
    history: &mut CompactionHistory,
    high_watermark: Offset,
) {
    let bound = cleaning.cleanable().first_uncleanable;
    let end = cleaning.end();
    assert!(bound <= high_watermark.max(cleaning.cleanable().first_dirty) && end <= bound, "{end} <= {bound}");
    // Batches at or above the first uncleanable offset are unchanged.
    let beyond = |stored: &[StoredBatch]| -> Vec<_> {
        let beyond = stored.iter().filter(|batch| batch.header.last_offset() >= bound);
        beyond.map(|batch| (batch.header.base_offset, batch.header.crc)).collect()
    };
    assert_eq!(beyond(after), beyond(before));
    // Every retained record is identical to the original.
    let records_before: SortedMap<Offset, &Record> = data(before).map(|(_, record)| (record.offset, record)).collect();
    for (_, record) in data(after) {
        assert_eq!(records_before.get(&record.offset), Some(&record));
    }
    let headers: SortedMap<Offset, &StoredBatch> =
        before.iter().map(|batch| (batch.header.base_offset, batch)).collect();
    for batch in after {
        let old_header = headers[&batch.header.base_offset].header;
        let new_header = batch.header;
        assert_eq!(
            (new_header.last_offset(), new_header.leader_epoch, new_header.producer_id),
            (old_header.last_offset(), old_header.leader_epoch, old_header.producer_id)
        );
        assert_eq!(
            (new_header.base_sequence, new_header.producer_epoch),
            (old_header.base_sequence, old_header.producer_epoch)
        );
    }
    assert_eq!(values(after), values(before), "compaction must preserve the latest value of each key");
    check_duplicates(after, end);
    check_tombstones(before, after, end, history);
    check_transactions(before, after, end);
}

/// Asserts that each key has at most one record below the end of the compacted range.
fn check_duplicates(after: &[StoredBatch], end: Offset) {
    let mut seen = SortedSet::new();
    for (_, record) in data(after).filter(|(_, record)| record.offset < end) {
        assert!(seen.insert(record.key.clone()), "{record:?} must be the only record of its key");
    }
}

fn check_tombstones(before: &[StoredBatch], after: &[StoredBatch], end: Offset, history: &mut CompactionHistory) {
    let retained = data(after).map(|(_, record)| record.offset).collect::<SortedSet<_>>();
    let aborted = aborted(before);
    let in_range = data(before).filter(|(_, record)| record.offset < end && !aborted.contains(&record.offset));
    let newest: SortedMap<_, _> = in_range.clone().map(|(_, record)| (&record.key, record.offset)).collect();
    // The delete horizon is per batch, so it is set only once the whole batch is in the compacted range.
    let whole = in_range.filter(|(batch, _)| batch.header.last_offset() < end);
    for (_, record) in whole.filter(|(_, record)| record.value.is_none()) {
        if retained.contains(&record.offset) {
            let first_seen = *history.tombstone_seen_at.entry(record.offset).or_insert(history.now);
            let batch = after
                .iter()
                .find(|batch| batch.records.contains(record))
                .expect("retained tombstone should be in a batch");
            let horizon = batch.header.delete_horizon().expect("batch should have a delete horizon");
            assert!(
                history.now < horizon.0,
                "tombstone retained at {}, after its delete horizon {horizon}",
                history.now
            );
            assert_eq!(horizon.0, first_seen + DELETE_RETENTION_MS);
        } else if newest[&record.key] == record.offset {
            let first_seen = history.tombstone_seen_at.get(&record.offset);
            let is_expired = first_seen.is_some_and(|first_seen| history.now >= first_seen + DELETE_RETENTION_MS);
            assert!(is_expired, "{record:?} removed too early at {}; first seen at {first_seen:?}", history.now);
        }
    }
}

/// Asserts that aborted records are removed, and that a transaction with remaining batches keeps its marker.
fn check_transactions(before: &[StoredBatch], after: &[StoredBatch], end: Offset) {
    let aborted_offsets = aborted(before);
    assert!(data(after).all(|(_, record)| record.offset >= end || !aborted_offsets.contains(&record.offset)));
    let open = |stored: &[StoredBatch]| {
        let mut open = SortedMap::new();
        for batch in stored.iter().filter(|batch| batch.header.is_transactional()) {
            if !batch.header.is_control() {
                open.entry(batch.header.producer_id).or_insert(batch.header.base_offset);
            } else if !batch.records.is_empty() {
                open.remove(&batch.header.producer_id);
            }
        }
        open
    };
    assert_eq!(open(after), open(before), "compaction must not reopen a completed transaction");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]
    #[test]
    fn compaction_preserves_latest_value_of_each_key(steps in steps(), seed: u64) {
        simulated(seed, |disk, _| async move {
            let mut log = create(&disk, compacted()).await;
            let mut history = CompactionHistory::default();
            for step in steps {
                take_step(&mut log, &disk, &mut history, step).await;
            }
            reopen(&mut log, &disk, false, true).await;
        });
    }
}

/// Creates a flushed log of several segments with many updates per key, and a non-empty active segment.
async fn dirty_log(disk: &Disk, config: LogConfig) -> Log {
    let mut log = create(disk, config).await;
    for at in 0..60 {
        let other = if at % 10 == 3 { 100 + at } else { at % 3 + 10 };
        put(&mut log, &[(at % 7, at % 5 != 0), (other, true)], i64::from(at));
    }
    assert!(log.segment_count() > 5);
    log.flush().await.expect("disk is healthy");
    log
}

/// Compacts the log until the power fails, `within` nanoseconds into disk wait number `fail_at`. Records the log's
/// contents after each swap. Returns how many swaps are known to be durable, and whether the power failed.
async fn compact_until_power_loss(
    log: &mut Log,
    now: i64,
    (fail_at, within): (u64, u64),
    states: &mut Vec<Vec<StoredBatch>>,
) -> (usize, bool) {
    let mut waits = 0;
    let mut completes = async |task: std::pin::Pin<Box<dyn Future<Output = Result<(), LogError>>>>| {
        waits += 1;
        if waits < fail_at {
            task.await.expect("disk is healthy");
            return true;
        }
        let until = now_ns() + within;
        runtime::select! {
            done = task => {
                done.expect("disk is healthy");
                false
            },
            () = sleep_until_ns(until) => false,
        }
    };
    let cleaner = CleanerConfig { io_buffer_bytes: 64, ..CleanerConfig::default() };
    let mut cleaning =
        log.begin_compaction(cleaner, log.log_end_offset(), WallMillis(now)).expect("topic is compacted");
    cleaning.prepare().expect("read should succeed");
    while let Some(segment) = cleaning.clean_next().expect("write should succeed") {
        let segment = std::rc::Rc::new(segment);
        let synced = segment.clone();
        if !completes(Box::pin(async move { synced.sync().await })).await {
            return (0, true);
        }
        let segment = std::rc::Rc::into_inner(segment).expect("sync should have released the segment");
        log.swap_in(segment).expect("disk is healthy");
        states.push(contents(log));
    }
    let durable = log.end_compaction(&cleaning).expect("log should be unchanged");
    if !completes(Box::pin(durable)).await {
        return (0, true);
    }
    log.mark_compacted(&cleaning).expect("log should be unchanged");
    (states.len() - 1, false)
}

/// Runs one compaction with a power loss. Returns whether the power failed before it finished, the index of the
/// recovered state, and whether a swap was interrupted.
async fn run_with_power_loss(
    disk: Disk,
    device: simulation::disk::SimDisk,
    seed: u64,
    fail_at: u64,
) -> (bool, usize, bool) {
    let mut log = dirty_log(&disk, compacted()).await;
    // Cover both cases: segments compacted one by one, and several merged into one.
    if seed.is_multiple_of(2) {
        log.set_config(LogConfig { segment_bytes: 2200, ..compacted() });
    }
    let producers = log.producers().clone();
    let mut states = vec![contents(&log)];
    let within = simulation::draw("within", seed, 0) % 6_000_000;
    // Unsynced changes may survive in part: the power may also fail right after a swap.
    let (durable, lost_power) = compact_until_power_loss(&mut log, 5000, (fail_at, within), &mut states).await;
    let recovery = RecoveryMode::Unclean { recovery_point: log.recovery_point() };
    drop(log);
    device.power_loss();
    let interrupted = device.files().iter().any(|path| path.ends_with(".log.swap"));
    let config = LogConfig { compacts: false, ..compacted() };
    if seed.is_multiple_of(3) {
        let until = now_ns() + simulation::draw("within", seed, 1) % 3_000_000;
        runtime::select! {
            log = open(&disk, config.clone(), recovery) => drop(log.expect("log should open")),
            () = sleep_until_ns(until) => {}
        }
        device.power_loss();
    }
    let log = open(&disk, config.clone(), recovery).await.expect("log should open");
    let found = contents(&log);
    let state = states
        .iter()
        .position(|state| *state == found)
        .expect("recovered log should equal the state before or after a swap");
    assert!(state >= durable);
    assert_eq!(log.producers(), &producers);
    let names = disk.list(DIRECTORY).expect("directory should exist");
    let left = |name: &str| [".swap", ".cleaned", ".deleted"].iter().any(|suffix| name.ends_with(suffix));
    assert!(!names.iter().any(|entry| left(&entry.name)), "{names:?}");
    drop(log);
    device.power_loss();
    let mut log = open(&disk, config, recovery).await.expect("log should open");
    assert_eq!(contents(&log), found, "a second recovery must change nothing");

    // The log remains usable: a full compaction preserves its values.
    log.set_config(compacted());
    put(&mut log, &[(0, true)], 9000);
    let before = values(&contents(&log));
    compact_all(&mut log, &disk, CleanerConfig::default(), 5001).await;
    assert_eq!(values(&contents(&log)), before);
    (lost_power, state, interrupted)
}

#[test]
fn segment_swap_is_atomic_under_power_loss() {
    let mut seed = 0;
    let mut found = SortedMap::new();
    let mut interrupted = 0;
    for draw in 0..40 {
        for fail_at in 1.. {
            seed += 1;
            let (lost_power, state, swap) =
                simulated(seed * 31 + draw, move |disk, device| run_with_power_loss(disk, device, seed, fail_at));
            *found.entry(state).or_insert(0) += 1;
            interrupted += u32::from(swap);
            if !lost_power {
                break;
            }
        }
    }
    assert!(found.len() >= 4 && found.values().all(|count| *count > 3), "{found:?}");
    assert!(interrupted > 5, "only {interrupted} power losses interrupted a swap");
}

#[test]
fn slice_stays_readable_after_its_segment_is_compacted() {
    simulated(1, |disk, _| async move {
        let mut log = dirty_log(&disk, compacted()).await;
        let slice = log.read(Offset(0), log.log_end_offset(), 400, true).expect("in range");
        let before = slice.slice.read().expect("read should succeed");
        compact_all(&mut log, &disk, CleanerConfig::default(), 100).await.expect("log should be dirty");
        slice.check().expect("slice should still be valid");
        assert_eq!(slice.slice.read().expect("read should succeed"), before);
        let again = log.read(Offset(0), log.log_end_offset(), 400, true).expect("in range");
        assert_ne!(again.slice.read().expect("read should succeed"), before);
    });
}

#[test]
fn compaction_merges_small_segments() {
    simulated(1, |disk, _| async move {
        let mut log = dirty_log(&disk, compacted()).await;
        let before = (log.segment_count(), log.size());
        compact_all(&mut log, &disk, CleanerConfig::default(), 100).await.expect("log should be dirty");
        let once = (log.segment_count(), log.size());
        assert!(once.1 * 2 < before.1, "{once:?} of {before:?}");
        put(&mut log, &[(1, true)], 101);
        log.roll(NOW).expect("disk is healthy");
        compact_all(&mut log, &disk, CleanerConfig::default(), 102).await.expect("log should be dirty");
        // Each segment keeps its last batch, even if it is empty.
        assert!(log.segment_count() * 3 <= before.0 * 2, "{} of {}", log.segment_count(), before.0);
        let indexes = |log: &Log| (search(log.timestamp_lookup(WallMillis(58), log.log_end_offset())), contents(log));
        let (found, stored) = indexes(&log);
        assert_eq!(found.expect("read should succeed").expect("lookup should find a record").offset, Offset(116));
        log.close().expect("disk is healthy").await.expect("disk is healthy");
        let log = open(&disk, compacted(), RecoveryMode::Clean).await.expect("log should open");
        assert_eq!(contents(&log), stored);
    });
}

#[test]
fn compaction_takes_several_passes_when_offset_map_is_full() {
    simulated(1, |disk, _| async move {
        let mut log = dirty_log(&disk, compacted()).await;
        let expected = values(&contents(&log));
        let small = CleanerConfig { dedupe_buffer_bytes: 24 * 6, ..CleanerConfig::default() };
        let mut rounds = 0;
        let mut ends = vec![Offset(0)];
        while let Some(cleaning) = compact_all(&mut log, &disk, small, 100).await {
            assert!(cleaning.end() > *ends.last().expect("list is not empty"), "compaction must make progress");
            ends.push(cleaning.end());
            assert_eq!(values(&contents(&log)), expected);
            rounds += 1;
        }
        assert!(rounds > 3, "{ends:?}");
        assert_eq!(log.first_dirty_offset(), *ends.last().expect("list is not empty"));
        check_duplicates(&contents(&log), log.first_dirty_offset());
    });
}

#[test]
fn compaction_aborts_when_log_is_truncated() {
    for fully in [false, true] {
        simulated(1, move |disk, _| async move {
            let mut log = dirty_log(&disk, compacted()).await;
            let cleaner = CleanerConfig::default();
            let mut cleaning = log.begin_compaction(cleaner, log.log_end_offset(), WallMillis(100)).expect("compacted");
            cleaning.prepare().expect("read should succeed");
            let segment = cleaning.clean_next().expect("write should succeed").expect("log should be dirty");
            segment.sync().await.expect("disk is healthy");
            let task = if fully { log.truncate_fully_and_start_at(Offset(50)) } else { log.truncate_to(Offset(70)) };
            task.expect("disk is healthy").await.expect("disk is healthy");
            assert!(matches!(log.swap_in(segment), Err(CleanError::Changed)));
            assert!(matches!(cleaning.clean_next(), Err(CleanError::Changed)));
            assert!(matches!(log.end_compaction(&cleaning), Err(CleanError::Changed)));
            assert!(matches!(log.mark_compacted(&cleaning), Err(CleanError::Changed)));
            let names = disk.list(DIRECTORY).expect("directory should exist");
            assert!(!names.iter().any(|entry| entry.name.ends_with(".cleaned")), "{names:?}");
            assert!(log.first_dirty_offset() <= log.log_end_offset());
        });
    }
}

#[test]
fn truncation_in_gap_lowers_first_dirty_offset_to_log_end() {
    simulated(1, |disk, _| async move {
        let mut log = dirty_log(&disk, compacted()).await;
        compact_all(&mut log, &disk, CleanerConfig::default(), 100).await.expect("log should be dirty");
        assert!(log.first_dirty_offset() > Offset(60));
        log.truncate_to(Offset(60)).expect("disk is healthy").await.expect("disk is healthy");
        assert!(log.log_end_offset() < Offset(60), "compaction has left a gap before the cut");
        assert_eq!(log.first_dirty_offset(), log.log_end_offset());
    });
}

#[test]
fn truncation_marker_stays_until_cleaner_checkpoint_is_lowered() {
    simulated(1, |disk, _| async move {
        let mut log = dirty_log(&disk, compacted()).await;
        compact_all(&mut log, &disk, CleanerConfig::default(), 100).await.expect("log should be dirty");
        let before_truncation = log.first_dirty_offset();
        log.truncate_to(Offset(60)).expect("disk is healthy").await.expect("disk is healthy");
        log.flush().await.expect("disk is healthy");
        let marker = format!("{}/{}.truncated", log.directory(), log.log_end_offset());

        log.recovery_point_stored(log.recovery_point(), before_truncation);
        assert!(disk.exists(&marker));
        log.recovery_point_stored(log.recovery_point(), log.first_dirty_offset());
        assert!(!disk.exists(&marker));
    });
}

#[test]
fn compaction_aborts_when_log_is_deleted_or_reopened() {
    simulated(1, |disk, _| async move {
        let log = dirty_log(&disk, compacted()).await;
        let cleaner = CleanerConfig::default();
        let mut cleaning = log.begin_compaction(cleaner, log.log_end_offset(), WallMillis(100)).expect("compacted");
        let name = log.mark_deleted().expect("disk is healthy");
        assert!(matches!(cleaning.prepare(), Err(CleanError::Changed)));
        gregor_storage::directory::remove(&disk, &name).expect("disk is healthy");
        // A reopened log with the same name rejects segments from the earlier compaction.
        let mut log = dirty_log(&disk, compacted()).await;
        let mut cleaning = log.begin_compaction(cleaner, log.log_end_offset(), WallMillis(100)).expect("compacted");
        cleaning.prepare().expect("read should succeed");
        let segment = cleaning.clean_next().expect("write should succeed").expect("log should be dirty");
        log.close().expect("disk is healthy").await.expect("disk is healthy");
        let mut other = open(&disk, compacted(), RecoveryMode::Clean).await.expect("log should open");
        assert!(matches!(other.swap_in(segment), Err(CleanError::Changed)));
    });
}

#[test]
fn compaction_fails_on_corrupt_batch() {
    for position in [5, 14, 30, 70] {
        simulated(1, move |disk, device| async move {
            let mut log = dirty_log(&disk, compacted()).await;
            log.close().expect("disk is healthy").await.expect("disk is healthy");
            drop(log);
            let path = format!("{DIRECTORY}/{:020}.log", 0);
            assert!(device.corrupt(&path, FileCorruption::FlipBit { position, bit: 0 }));
            let log = open(&disk, compacted(), RecoveryMode::Clean).await.expect("log should open");
            let cleaner = CleanerConfig::default();
            let mut cleaning = log.begin_compaction(cleaner, log.log_end_offset(), WallMillis(100)).expect("compacted");
            let done = cleaning.prepare().and_then(|()| cleaning.clean_next());
            let Err(CleanError::Log(error)) = done else { panic!("byte {position}: {done:?}") };
            assert!(error.is_corruption(), "{error}");
            let names = disk.list(DIRECTORY).expect("directory should exist");
            assert!(!names.iter().any(|entry| entry.name.ends_with(".cleaned")), "{names:?}");
        });
    }
}

#[test]
fn compaction_removes_no_committed_record_when_later_batch_has_flipped_bit() {
    // The marker's transactional and control attributes, its producer id, and its type.
    for (position, bit) in [(22, 4), (22, 5), (50, 0), (69, 0)] {
        for is_marker_active in [false, true] {
            simulated(1, move |disk, device| async move {
                let mut log = create(&disk, compacted()).await;
                leader_append(&mut log, keyed(Compression::None, (10, 0, 0), true, &[(1, true)], 1), 0)
                    .expect("disk is healthy");
                log.roll(NOW).expect("disk is healthy");
                // Without the first marker, the second one would abort both transactions.
                append_as_follower(&mut log, marker((10, 0), true, 2));
                append_as_follower(&mut log, marker((10, 0), false, 3));
                if !is_marker_active {
                    log.roll(NOW).expect("disk is healthy");
                }
                log.flush().await.expect("disk is healthy");
                let path = format!("{DIRECTORY}/{:020}.log", 1);
                assert!(device.corrupt(&path, FileCorruption::FlipBit { position, bit }));
                let cleaner = CleanerConfig::default();
                let mut cleaning = log.begin_compaction(cleaner, Offset(3), WallMillis(100)).expect("compacted");
                let prepared = cleaning.prepare();
                let Err(CleanError::Log(error)) = prepared else { panic!("byte {position}: {prepared:?}") };
                assert!(error.is_corruption(), "{error}");
            });
        }
    }
}

#[test]
fn transaction_whose_marker_was_given_up_decides_no_deletion() {
    for next_commits in [None, Some(false), Some(true)] {
        simulated(1, move |disk, _| async move {
            let mut log = create(&disk, compacted()).await;
            put(&mut log, &[(1, true), (2, true)], 1);
            let transaction = keyed(Compression::None, (10, 0, 0), true, &[(1, true), (2, false), (3, true)], 2);
            append_as_follower(&mut log, transaction);
            log.roll(NOW).expect("disk is healthy");
            append_as_follower(&mut log, gregor_storage::log::hole_batch(Offset(5), LeaderEpoch(0)).to_vec());
            log.roll(NOW).expect("disk is healthy");
            put(&mut log, &[(3, true)], 4);
            if let Some(commits) = next_commits {
                append_as_follower(&mut log, keyed(Compression::None, (10, 0, 3), true, &[(4, true)], 5));
                append_as_follower(&mut log, marker((10, 0), commits, 6));
            }
            for round in 1..=3 {
                put(&mut log, &[(9, true)], 7);
                log.roll(NOW).expect("disk is healthy");
                compact_all(&mut log, &disk, CleanerConfig::default(), round * 2 * DELETE_RETENTION_MS).await;
            }
            let stored = contents(&log);
            let offsets = stored.iter().flat_map(|batch| &batch.records).map(|record| record.offset.0);
            let expected: &[i64] = match next_commits {
                // The transaction hangs until an operator aborts it.
                None => &[0, 1, 2, 3, 4, 6, 7, 8, 9],
                Some(false) => &[0, 1, 2, 3, 6, 8, 11],
                Some(true) => &[0, 1, 2, 3, 6, 7, 8, 11],
            };
            assert_eq!(offsets.collect::<Vec<_>>(), expected, "{next_commits:?}");
        });
    }
}

#[test]
fn compaction_retains_first_batch_of_leader_epoch_when_checkpoint_has_moved_into_gap() {
    simulated(1, |disk, _| async move {
        let mut log = create(&disk, compacted()).await;
        for (offset, epoch) in [(0, 0), (5, 1), (6, 1), (7, 1)] {
            let mut batch = keyed(Compression::None, (-1, -1, -1), false, &[(0, true)], 1);
            patch(&mut batch, Offset(offset), LeaderEpoch(epoch));
            log.append_as_follower(&batch).expect("disk is healthy");
        }
        log.roll(NOW).expect("disk is healthy");
        log.close().expect("disk is healthy").await.expect("disk is healthy");
        drop(log);
        let path = format!("{DIRECTORY}/leader-epoch-checkpoint");
        disk.write_atomically(&path, b"0\n2\n0 0\n1 4\n").await.expect("disk is healthy");
        let mut log = open(&disk, compacted(), RecoveryMode::Clean).await.expect("log should open");
        compact_all(&mut log, &disk, CleanerConfig::default(), 100).await.expect("log should be dirty");
        let offsets: Vec<_> = contents(&log).iter().map(|batch| batch.header.base_offset.0).collect();
        assert_eq!(offsets, [5, 7]);
    });
}

#[test]
fn follower_accepts_and_recovers_offset_gaps_regardless_of_cleanup_policy() {
    simulated(1, |disk, device| async move {
        let mut leader = dirty_log(&disk, compacted()).await;
        compact_all(&mut leader, &disk, CleanerConfig::default(), 100).await.expect("log should be dirty");
        let all = contents(&leader);
        assert!(
            all.windows(2).any(|pair| pair[0].header.next_offset() < pair[1].header.base_offset),
            "compacted log must have gaps"
        );
        let bytes: Vec<u8> = all.iter().flat_map(|batch| batch.bytes.clone()).collect();

        let name = "orders-4";
        let partition = protocol::ids::PartitionIndex(4);
        let created = Log::create(&disk, name, topic_id(), partition, tiny_config(), NOW).await;
        let mut follower = created.expect("log should be created");
        follower.append_as_follower(&bytes).expect("follower should accept offset gaps");
        assert_eq!(contents(&follower), all);
        assert!(follower.has_gaps());
        follower.flush().await.expect("disk is healthy");
        let recovery = RecoveryMode::Unclean { recovery_point: follower.recovery_point() };
        drop(follower);
        device.power_loss();
        for recovery in [recovery, RecoveryMode::Unclean { recovery_point: Offset(0) }] {
            let follower = Log::open_from(&disk, name, tiny_config(), (recovery, Offset::ZERO), NOW)
                .await
                .expect("log should open");
            assert_eq!(contents(&follower), all, "gaps must survive regardless of cleanup.policy");
        }
    });
}

#[test]
fn recovery_does_not_mistake_lost_unflushed_batch_for_compaction_gap() {
    for (recovery_point, end) in [(0, 1), (2, 3)] {
        simulated(1, move |disk, _| async move {
            let mut log = create(&disk, compacted()).await;
            put(&mut log, &[(1, true)], 1);
            put(&mut log, &[(2, true)], 2);
            assert!(log.roll(NOW).expect("disk is healthy"));
            put(&mut log, &[(3, true)], 3);
            drop(log);
            // The second batch is lost entirely, so the rest of its segment is valid.
            let path = format!("{DIRECTORY}/{:020}.log", 0);
            let first = disk.open(&path, runtime::disk::OpenMode::Existing).expect("segment should exist");
            first.truncate(first.len().expect("segment should exist") / 2).expect("disk is healthy");
            let recovery = RecoveryMode::Unclean { recovery_point: Offset(recovery_point) };
            let log = open(&disk, compacted(), recovery).await.expect("log should open");
            assert_eq!(
                (log.log_end_offset(), log.is_damaged()),
                (Offset(end), end > 1),
                "recovery point {recovery_point}"
            );
        });
    }
}

#[test]
fn truncation_inside_gap_keeps_earlier_batches() {
    simulated(1, |disk, _| async move {
        let mut log = create(&disk, compacted()).await;
        let mut at = |base: i64, records: usize| {
            let mut batch = plain_batch(records, base);
            patch(&mut batch, Offset(base), LeaderEpoch(0));
            log.append_as_follower(&batch).expect("disk is healthy");
        };
        at(0, 3);
        at(10, 2);
        let read = log.read(Offset(5), Offset(12), 1000, true).expect("in range");
        assert_eq!((read.base_offset, read.next_offset), (Offset(10), Offset(12)), "read must skip the gap");
        let read = log.read(Offset(0), Offset(5), 1000, true).expect("in range");
        assert_eq!(
            (read.base_offset, read.next_offset),
            (Offset(0), Offset(5)),
            "read must end at the bound inside the gap"
        );
        log.truncate_to(Offset(5)).expect("disk is healthy").await.expect("disk is healthy");
        assert_eq!(log.log_end_offset(), Offset(3));
        let left = contents(&log);
        assert_eq!(left.iter().map(|batch| batch.header.last_offset()).collect::<Vec<_>>(), [Offset(2)]);
    });
}

#[test]
fn log_stays_online_when_cleaner_has_no_space_for_leader_epochs() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, compacted()).await;
        let batch = |at| keyed(Compression::None, (-1, -1, -1), false, &[(0, true)], at);
        (0..60).for_each(|at| append_as_follower(&mut log, batch(at)));
        let cleaning = log.begin_compaction(CleanerConfig::default(), log.log_end_offset(), WallMillis(100));
        let mut cleaning = cleaning.expect("topic is compacted");
        cleaning.prepare().expect("read should succeed");
        let segment = cleaning.clean_next().expect("write should succeed").expect("log should be dirty");
        device.set_faults(DiskFaults { no_space: true, ..DiskFaults::default() });
        let error = segment.sync().await.expect_err("the disk is full");
        assert!(error.is_disk_full() && error.to_string().contains("leader-epoch"), "{error}");
        device.set_faults(DiskFaults::default());
        append_as_follower(&mut log, batch(60));
    });
}

#[test]
fn leader_epoch_keeps_start_offset_after_compaction_and_recovery() {
    // Without a flush, the data survives a process crash but not a power loss.
    for loses_power in [false, true] {
        simulated(1, move |disk, device| async move {
            let mut log = create(&disk, compacted()).await;
            for at in 0..60 {
                let epoch = at / 10;
                let batch = keyed(Compression::None, (-1, -1, -1), false, &[(0, true)], i64::from(at));
                leader_append(&mut log, batch, epoch).expect("disk is healthy");
            }
            let epochs = log.epochs().to_vec();
            if loses_power {
                log.flush().await.expect("disk is healthy");
            }
            compact_all(&mut log, &disk, CleanerConfig::default(), 100).await.expect("log should be dirty");
            assert_eq!(log.epochs(), epochs);
            let recovery = RecoveryMode::Unclean { recovery_point: log.recovery_point() };
            drop(log);
            if loses_power {
                device.power_loss();
            }
            let log = open(&disk, tiny_config(), recovery).await.expect("log should open");
            assert_eq!(log.epochs(), epochs);
        });
    }
}

#[test]
fn new_replica_of_compacted_log_learns_leader_epoch_start_offsets() {
    simulated(1, |disk, _| async move {
        let mut log = create(&disk, compacted()).await;
        for at in 0..60 {
            let batch = keyed(Compression::None, (-1, -1, -1), false, &[(0, true)], i64::from(at));
            leader_append(&mut log, batch, 1 + at / 7).expect("disk is healthy");
        }
        compact_all(&mut log, &disk, CleanerConfig::default(), 100).await.expect("log should be dirty");
        let created = Log::create(&disk, "other-0", topic_id(), PartitionIndex(0), compacted(), NOW);
        let mut replica = created.await.expect("log should be created");
        for batch in contents(&log) {
            replica.append_as_follower(&batch.bytes).expect("disk is healthy");
        }
        for epoch in 1..=9 {
            let entry = replica.epochs().iter().find(|entry| entry.leader_epoch == LeaderEpoch(epoch));
            assert_eq!(entry.map(|entry| entry.start_offset.0), Some(i64::from(epoch - 1) * 7), "epoch {epoch}");
        }
    });
}

#[test]
fn recovery_does_not_restore_truncated_leader_epoch_inside_gap() {
    simulated(1, |disk, _| async move {
        let mut log = create(&disk, compacted()).await;
        let batch = || keyed(Compression::None, (-1, -1, -1), false, &[(0, true)], 1);
        leader_append(&mut log, batch(), 0).expect("disk is healthy");
        leader_append(&mut log, batch(), 1).expect("disk is healthy");
        log.flush().await.expect("disk is healthy");
        log.truncate_to(Offset(1)).expect("disk is healthy").await.expect("disk is healthy");
        let mut fetched = batch();
        fetched[..8].copy_from_slice(&5i64.to_be_bytes());
        fetched[12..16].copy_from_slice(&2i32.to_be_bytes());
        log.append_as_follower(&fetched).expect("disk is healthy");
        let epochs = log.epochs().to_vec();
        drop(log);
        let log = open(&disk, compacted(), RecoveryMode::Unclean { recovery_point: Offset(0) })
            .await
            .expect("log should open");
        assert_eq!(log.epochs(), epochs);
    });
}

#[test]
fn max_timestamp_lookup_ignores_batches_that_compaction_emptied() {
    simulated(1, |disk, _| async move {
        let mut log = create(&disk, compacted()).await;
        for (key, timestamp) in [(0, 90), (1, 20), (0, 10)] {
            leader_append(&mut log, keyed(Compression::None, (-1, -1, -1), false, &[(key, true)], timestamp), 1)
                .expect("disk is healthy");
        }
        log.roll(NOW).expect("disk is healthy");
        compact_all(&mut log, &disk, CleanerConfig::default(), 100).await.expect("log should be dirty");
        let found = log.max_timestamp_lookup(Offset(3)).and_then(search).expect("disk is healthy");
        assert_eq!(found.map(|found| found.offset), Some(Offset(1)));
    });
}

#[test]
fn recovery_does_not_mistake_corrupt_base_offset_for_compaction_gap() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, compacted()).await;
        put(&mut log, &[(1, true)], 1);
        put(&mut log, &[(2, true)], 2);
        assert!(log.roll(NOW).expect("disk is healthy"));
        put(&mut log, &[(3, true)], 3);
        let second = contents(&log)[0].bytes.len() as u64;
        drop(log);
        // The base offset changes from 1 to 257: no CRC covers it, and it looks like a compaction gap.
        let corruption = runtime::simulation::disk::FileCorruption::FlipBit { position: second + 6, bit: 0 };
        assert!(device.corrupt(&format!("{DIRECTORY}/{:020}.log", 0), corruption));
        let recovery = RecoveryMode::UnknownRecoveryPoint;
        let log = open(&disk, compacted(), recovery).await.expect("log should open");
        assert_eq!(damaged(&log), [1]);
    });
}

#[test]
fn full_truncation_deletes_leader_epoch_checkpoint_immediately() {
    simulated(1, |disk, _| async move {
        let mut log = create(&disk, compacted()).await;
        put(&mut log, &[(1, true)], 1);
        log.flush().await.expect("disk is healthy");
        assert!(disk.exists(&format!("{DIRECTORY}/leader-epoch-checkpoint")));
        let _undurable = log.truncate_fully_and_start_at(Offset(9)).expect("disk is healthy");
        assert!(!disk.exists(&format!("{DIRECTORY}/leader-epoch-checkpoint")));
    });
}

#[test]
fn compaction_retains_batches_that_producer_may_retry_as_empty_batches() {
    simulated(1, |disk, _| async move {
        let mut log = create(&disk, compacted()).await;
        let batch = |sequence| keyed(Compression::None, (7, 3, sequence), false, &[(0, true)], 1);
        for sequence in 0..6 {
            leader_append(&mut log, batch(sequence), 0).expect("disk is healthy");
        }
        put(&mut log, &[(0, true), (1, true)], 3);
        log.roll(NOW).expect("disk is healthy");
        compact_all(&mut log, &disk, CleanerConfig::default(), 100).await.expect("log should be dirty");
        let all: Vec<_> =
            contents(&log).iter().map(|batch| (batch.header.base_offset.0, batch.records.len())).collect();
        assert_eq!(all, [(1, 0), (2, 0), (3, 0), (4, 0), (5, 0), (6, 2)]);
        let remembered = |log: &Log| log.producers().get(ProducerId(7)).map(|entry| entry.batches);
        let before = remembered(&log);
        reopen(&mut log, &disk, false, true).await;
        assert_eq!(remembered(&log), before);
        leader_append(&mut log, batch(6), 0).expect("next sequence should be accepted");
    });
}

#[test]
fn retention_deletes_nothing_when_policy_is_compact_only() {
    simulated(1, |disk, _| async move {
        let config = LogConfig { retention_ms: 1000, retention_bytes: 100, ..compacted() };
        let mut log = dirty_log(&disk, config.clone()).await;
        let high_watermark = log.log_end_offset();
        assert_eq!(delete_old_segments(&mut log, NOW, high_watermark), 0);
        log.set_config(LogConfig { deletes: true, ..config });
        assert!(delete_old_segments(&mut log, NOW, high_watermark) > 0);
    });
}

#[test]
fn compaction_aborts_when_retention_deletes_its_segments() {
    simulated(1, |disk, _| async move {
        let config = LogConfig { retention_ms: 1000, deletes: true, ..compacted() };
        let mut log = dirty_log(&disk, config).await;
        let cleaner = CleanerConfig::default();
        let mut cleaning = log.begin_compaction(cleaner, log.log_end_offset(), WallMillis(100)).expect("compacted");
        cleaning.prepare().expect("read should succeed");
        let segment = cleaning.clean_next().expect("write should succeed").expect("log should be dirty");
        segment.sync().await.expect("disk is healthy");
        let high_watermark = log.log_end_offset();
        assert!(delete_old_segments(&mut log, WallMillis(1030), high_watermark) > 0);
        let stored = contents(&log);
        assert!(matches!(log.swap_in(segment), Err(CleanError::Changed)));
        assert_eq!(contents(&log), stored);
    });
}

#[test]
fn compaction_retains_abort_marker_while_transaction_has_batches() {
    simulated(1, |disk, _| async move {
        let mut log = create(&disk, compacted()).await;
        put(&mut log, &[(1, true)], 1);
        leader_append(&mut log, keyed(Compression::None, (10, 0, 0), true, &[(1, true)], 2), 0)
            .expect("disk is healthy");
        append_as_follower(&mut log, marker((10, 0), false, 3));
        log.roll(NOW).expect("disk is healthy");
        // The first compaction sets the delete horizon, and the next one runs after it has passed.
        for (now, key) in [(100, 2), (1000, 3), (2000, 4)] {
            put(&mut log, &[(key, true)], now);
            compact_all(&mut log, &disk, CleanerConfig::default(), now).await.expect("log should be dirty");
            let all: Vec<_> =
                contents(&log).iter().map(|batch| (batch.header.base_offset.0, batch.records.len())).collect();
            assert_eq!(all[..3], [(0, 1), (1, 0), (2, 1)], "at {now}");
            log.roll(NOW).expect("disk is healthy");
        }
        // Once the producer has a later batch, compaction removes the transaction's empty batch first and its marker
        // afterwards.
        leader_append(&mut log, keyed(Compression::None, (10, 0, 1), true, &[(5, true)], 3000), 0)
            .expect("disk is healthy");
        append_as_follower(&mut log, marker((10, 0), true, 3000));
        let mut left = Vec::new();
        for (now, key) in [(4000, 6), (4100, 7), (5000, 8)] {
            log.roll(NOW).expect("disk is healthy");
            put(&mut log, &[(key, true)], now);
            compact_all(&mut log, &disk, CleanerConfig::default(), now).await.expect("log should be dirty");
            let transaction = contents(&log).into_iter().filter(|batch| (1..=2).contains(&batch.header.base_offset.0));
            left.push(transaction.map(|batch| (batch.header.base_offset.0, batch.records.len())).collect::<Vec<_>>());
        }
        assert_eq!(left, [vec![(2, 1)], vec![(2, 1)], vec![]]);
        reopen(&mut log, &disk, false, true).await;
    });
}

#[test]
fn compaction_keeps_transaction_marker_when_data_record_has_same_key() {
    simulated(1, |disk, _| async move {
        let mut log = create(&disk, compacted()).await;
        leader_append(&mut log, keyed(Compression::None, (10, 0, 0), true, &[(1, true)], 2), 0)
            .expect("disk is healthy");
        append_as_follower(&mut log, marker((10, 0), true, 3));
        let mut builder = BatchBuilder::new(Compression::None);
        builder.push(WallMillis(4), Some(&[0, 0, 0, 1]), Some(b"a client's"), &[]);
        let batch = builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE).to_vec();
        leader_append(&mut log, batch, 0).expect("disk is healthy");
        log.roll(NOW).expect("disk is healthy");
        put(&mut log, &[(2, true)], 5);
        compact_all(&mut log, &disk, CleanerConfig::default(), 100).await.expect("log should be dirty");
        let all: Vec<_> =
            contents(&log).iter().map(|batch| (batch.header.base_offset.0, batch.records.len())).collect();
        assert_eq!(all, [(0, 1), (1, 1), (2, 1), (3, 1)]);
    });
}

#[test]
fn compaction_retains_last_cleanable_batch_as_empty_batch() {
    simulated(1, |disk, _| async move {
        let mut log = create(&disk, compacted()).await;
        put(&mut log, &[(1, true)], 1);
        leader_append(&mut log, keyed(Compression::None, (-1, -1, -1), false, &[(2, false)], 2), 0)
            .expect("disk is healthy");
        log.roll(NOW).expect("disk is healthy");
        put(&mut log, &[(3, true)], 3);
        for now in [100, 1000] {
            log.set_first_dirty_offset(Offset(0));
            compact_all(&mut log, &disk, CleanerConfig::default(), now).await.expect("log should be dirty");
        }
        let all: Vec<_> =
            contents(&log).iter().map(|batch| (batch.header.base_offset.0, batch.records.len())).collect();
        assert_eq!(all, [(0, 1), (1, 0), (2, 1)], "the last batch must preserve the segment's end offset");
    });
}

#[test]
fn recovery_loses_no_records_when_swap_segment_is_corrupt() {
    for is_original_deleted in [false, true] {
        simulated(1, move |disk, device| async move {
            let log = dirty_log(&disk, compacted()).await;
            let before = contents(&log);
            let recovery = RecoveryMode::Unclean { recovery_point: log.recovery_point() };
            drop(log);
            let first = format!("{DIRECTORY}/{:020}.log", 0);
            let swapped = disk.open(&format!("{first}.swap"), OpenMode::CreateNew).expect("disk is healthy");
            let whole = disk.read(&first).expect("disk is healthy");
            swapped.append(&whole).expect("disk is healthy");
            swapped.append(&[255; 100]).expect("disk is healthy");
            if is_original_deleted {
                device.corrupt(&first, FileCorruption::Remove);
            }
            let log = open(&disk, compacted(), recovery).await.expect("log should open");
            assert_eq!(contents(&log), before);
        });
    }
}

#[test]
fn undecodable_batch_is_skipped_by_lookups_and_kept_by_compaction() {
    simulated(1, |disk, _| async move {
        let mut log = create(&disk, compacted()).await;
        put(&mut log, &[(0, true), (1, true)], 1);
        let mut poisoned = keyed(Compression::None, (-1, -1, -1), false, &[(0, true), (2, true)], 2);
        *poisoned.last_mut().expect("the header count") = 126;
        BatchHeader { crc: crc32c(&poisoned[21..]), ..header(&poisoned) }.write(&mut poisoned);
        append_as_follower(&mut log, poisoned);
        put(&mut log, &[(1, true)], 3);
        let found =
            search(log.timestamp_lookup(WallMillis(2), Offset(5))).expect("an undecodable batch is not a disk error");
        assert_eq!(found.map(|found| found.offset), Some(Offset(4)));
        log.roll(NOW).expect("disk is healthy");
        compact_all(&mut log, &disk, CleanerConfig::default(), 100).await.expect("log should be dirty");
        let bytes =
            log.read(Offset(0), Offset(5), 1 << 20, true).expect("in range").slice.read().expect("disk is healthy");
        let counts: Vec<_> = batches(&bytes).map(|batch| batch.expect("batch is complete").0.record_count).collect();
        assert_eq!(counts, [1, 2, 1], "key 0 keeps its readable value");
    });
}

#[test]
fn compaction_aborts_when_log_is_closed() {
    simulated(1, |disk, _| async move {
        let mut log = dirty_log(&disk, compacted()).await;
        let mut cleaning =
            log.begin_compaction(CleanerConfig::default(), log.log_end_offset(), NOW).expect("compacted");
        log.close().expect("disk is healthy").await.expect("disk is healthy");
        assert!(matches!(cleaning.prepare(), Err(CleanError::Changed)));
    });
}
