//! Transaction tests: the last stable offset and the aborted transactions agree with a model that keeps every batch,
//! through truncation, deletion, compaction, power loss and the loss of files.

use crate::support::*;
use collections::{SortedMap, SortedSet};
use gregor_storage::{
    CleanError, CleanerConfig, Log, LogConfig, LogError, ProducerState, RecoveryMode, producer_state::AppendSource,
};
use proptest::prelude::*;
use protocol::{
    compression::Compression,
    ids::{CoordinatorEpoch, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, WallMillis},
    record_batch::{BatchBuilder, BatchHeader, EndTransactionMarker, batches},
    transaction::{ProducerIdAndEpoch, TransactionResult, TransactionVersion},
};
use runtime::{
    disk::{Disk, OpenMode},
    simulation::{
        self,
        disk::{FileCorruption, SimDisk},
        now_ns, sleep_until_ns,
    },
};

/// The suffixes of the files that recovery can rebuild, one kind at a time.
const REBUILDABLE: [&str; 4] = [".txnindex", ".txnchecksum", ".index", ".snapshot"];

fn config() -> LogConfig {
    LogConfig { compacts: true, delete_retention_ms: 0, ..tiny_config() }
}

fn path(base_offset: i64, suffix: &str) -> String {
    format!("{DIRECTORY}/{base_offset:020}.{suffix}")
}

/// A log, and the model of it.
struct Fixture {
    disk: Disk,
    device: SimDisk,
    log: Log,
    /// The producer of the batch at each offset, and its result if it is a marker. A batch has one record.
    model: Vec<(ProducerId, Option<TransactionResult>)>,
    high_watermark: Offset,
    leader_epoch: i32,
    now: i64,
}

impl Fixture {
    async fn new(disk: Disk, device: SimDisk, config: LogConfig) -> Self {
        let log = create(&disk, config).await;
        Self { disk, device, log, model: Vec::new(), high_watermark: Offset::ZERO, leader_epoch: 0, now: 0 }
    }

    fn append(&mut self, producer: i64, result: Option<TransactionResult>) {
        let producer = ProducerIdAndEpoch { id: ProducerId(producer), epoch: ProducerEpoch(0) };
        let mut builder = BatchBuilder::new(Compression::None).transactional();
        builder.push(NOW, Some(&[self.model.len() as u8 % 3]), Some(b"value"), &[]);
        let mut batch = match result {
            Some(result) => {
                EndTransactionMarker { result, coordinator_epoch: CoordinatorEpoch(0) }.to_batch(producer, NOW)
            }
            None => builder.finish(producer.id, producer.epoch, Sequence(0)),
        }
        .to_vec();
        let source = AppendSource::Coordinator(TransactionVersion::V1);
        let headers = [header(&batch)];
        self.log
            .append_from(source, &mut batch, &headers, LeaderEpoch(self.leader_epoch), NOW)
            .expect("disk is healthy");
        self.model.push((producer.id, result));
    }

    /// Appends `count` transactions, of which two thirds abort, inside one of producer 0 that aborts last.
    fn append_transactions(&mut self, count: usize) {
        self.append(0, None);
        for at in 0..count {
            self.append(1, None);
            self.append(1, Some(TransactionResult::from_committed(at % 3 == 2)));
        }
        self.append(0, Some(TransactionResult::Abort));
        self.replicate(self.log.log_end_offset());
    }

    fn replicate(&mut self, high_watermark: Offset) {
        self.high_watermark = high_watermark;
        self.log.release_transactions(high_watermark);
    }

    async fn compact(&mut self) -> Result<(), CleanError> {
        self.now += 1;
        let cleaner = CleanerConfig { dedupe_buffer_bytes: 1 << 16, ..CleanerConfig::default() };
        let compaction = self.log.begin_compaction(cleaner, self.high_watermark, WallMillis(NOW.0 + self.now));
        let mut compaction = compaction.expect("topic is compacted");
        compaction.prepare()?;
        while let Some(segment) = compaction.clean_next()? {
            segment.sync().await?;
            self.log.swap_in(segment)?.remove(&self.disk)?;
        }
        self.log.end_compaction(&compaction)?.await?;
        self.log.mark_compacted(&compaction)
    }

    async fn close(&mut self) -> RecoveryMode {
        self.log.close().expect("disk is healthy").await.expect("disk is healthy");
        RecoveryMode::Clean
    }

    fn lose_power(&mut self) -> RecoveryMode {
        self.log.abandon();
        self.device.power_loss();
        RecoveryMode::Unclean { recovery_point: self.log.recovery_point() }
    }

    async fn reopen(&mut self, recovery: RecoveryMode) {
        let start = (recovery, self.log.log_start_offset());
        let opened = Log::open_from(&self.disk, DIRECTORY, self.log.config().clone(), start, NOW).await;
        self.log = opened.expect("log should open");
        assert!(!self.log.is_damaged(), "{:?}", self.log.damage());
        self.model.truncate(self.log.log_end_offset().0 as usize);
        self.leader_epoch += 1;
    }

    fn corrupt_all(&self, suffix: &str, corruption: FileCorruption) {
        for path in self.device.files().iter().filter(|path| path.ends_with(suffix)) {
            self.device.corrupt(path, corruption);
        }
    }

    /// Whether a segment's producer snapshot is lost. Deleting the segments before it would then lose the start of the
    /// open transactions.
    fn lacks_snapshot(&self) -> bool {
        let is_valid = |bytes: Vec<u8>| ProducerState::decode_snapshot(&bytes, Offset::ZERO, NOW, i64::MAX).is_ok();
        let files = self.device.files();
        let mut stems =
            files.iter().filter(|file| **file != path(0, "log")).filter_map(|file| file.strip_suffix(".log"));
        stems.any(|stem| !self.disk.read(&format!("{stem}.snapshot")).is_ok_and(is_valid))
    }

    /// Returns the offset and the result of the marker that ends the transaction of the record at `offset`.
    fn outcome(&self, offset: usize) -> Option<(Offset, TransactionResult)> {
        let later = self.model.iter().enumerate().skip(offset);
        later
            .filter(|(_, batch)| batch.0 == self.model[offset].0)
            .find_map(|(at, batch)| Some((Offset(at as i64), batch.1?)))
    }

    fn assert_matches_model(&self) {
        let is_unstable = |offset: &usize| {
            self.model[*offset].1.is_none() && self.outcome(*offset).is_none_or(|(at, _)| at >= self.high_watermark)
        };
        let first = (0..self.model.len()).find(is_unstable).map_or(self.high_watermark, |first| Offset(first as i64));
        let stable = first.min(self.high_watermark).max(self.log.log_start_offset());
        assert_eq!(self.log.last_stable_offset(self.high_watermark), stable);
        for from in self.log.log_start_offset().0..stable.0 {
            self.assert_fetch_skips_aborted_records(Offset(from), stable, [1, 300, 5_000][from as usize % 3]);
        }
    }

    /// Filters one fetch as a `read_committed` consumer does.
    fn assert_fetch_skips_aborted_records(&self, from: Offset, stable: Offset, bytes_max: usize) {
        let read = self.log.read(from, stable, bytes_max, true).expect("offset should be in range");
        let listed = self.log.aborted_transactions(from..read.next_offset).expect("index should be valid");
        let mut pending: SortedMap<_, _> = listed.iter().map(|entry| (entry.first_offset, entry.producer_id)).collect();
        let mut aborted = SortedSet::new();
        for batch in batches(&read.slice.read().expect("read should succeed")) {
            let (header, bytes): (BatchHeader, _) = batch.expect("batch is complete");
            while pending.first_key_value().is_some_and(|(first, _)| *first <= header.last_offset()) {
                aborted.extend(pending.pop_first().map(|(_, producer)| producer));
            }
            if EndTransactionMarker::from_batch(bytes).is_some_and(|marker| !marker.result.is_commit()) {
                aborted.remove(&header.producer_id);
            } else if !header.is_control() && header.record_count > 0 {
                let offset = header.base_offset;
                let is_skipped = aborted.contains(&header.producer_id);
                let (_, result) = self.outcome(offset.0 as usize).expect("a stable record has a marker");
                assert_eq!(is_skipped, !result.is_commit(), "offset {offset} in a fetch from {from} with {listed:?}");
            }
        }
        for entry in listed {
            let marker = self.log.read_one(entry.last_offset, entry.last_offset.plus(1)).expect("read should succeed");
            let marker = marker.expect("an entry has a marker").slice.read().expect("read should succeed");
            assert_eq!(
                EndTransactionMarker::from_batch(&marker).map(|marker| marker.result),
                Some(TransactionResult::Abort)
            );
        }
    }

    async fn take(&mut self, step: Step) -> Result<(), LogError> {
        let between = |from: Offset, to: Offset, percent: i64| from.plus((to.0 - from.0) * percent / 100);
        let start = self.log.log_start_offset();
        let high_watermark = self.high_watermark;
        let end = self.log.log_end_offset();
        match step {
            Step::Append(producer, committed) => {
                self.append(producer, committed.map(TransactionResult::from_committed))
            }
            Step::Roll => _ = self.log.roll(NOW)?,
            Step::Replicate(percent) => {
                self.log.flush().await?;
                self.replicate(between(high_watermark, end, percent));
            }
            Step::Truncate(percent) => {
                self.log.truncate_to(between(high_watermark, end, percent))?.await?;
                self.log.flush().await?;
                self.model.truncate(self.log.log_end_offset().0 as usize);
                self.leader_epoch += 1;
            }
            Step::Delete(_) if self.lacks_snapshot() => {}
            Step::Delete(percent) => {
                self.log.flush().await?;
                self.log.set_log_start_offset(between(start, high_watermark, percent))?;
                self.log.delete_segments_below(self.log.log_start_offset())?.remove(&self.disk)?;
            }
            Step::Compact => self.compact().await.expect("disk is healthy"),
            Step::Reopen { is_clean, lost } => {
                let recovery = if is_clean { self.close().await } else { self.lose_power() };
                // The snapshot at the log start offset cannot be rebuilt, and only the checksums reveal a torn index.
                let can_lose = |suffix: &&&str| match **suffix {
                    ".snapshot" => start == Offset::ZERO,
                    ".txnchecksum" => is_clean,
                    _ => true,
                };
                if let Some(suffix) = REBUILDABLE.get(lost).filter(can_lose) {
                    self.corrupt_all(suffix, FileCorruption::Remove);
                }
                self.reopen(recovery).await;
            }
        }
        Ok(())
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Appends a producer's record, or its marker.
    Append(i64, Option<bool>),
    Roll,
    Replicate(i64),
    Truncate(i64),
    Delete(i64),
    Compact,
    Reopen {
        is_clean: bool,
        lost: usize,
    },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        24 => (0..3i64, any::<Option<bool>>()).prop_map(|(producer, committed)| Step::Append(producer, committed)),
        3 => Just(Step::Roll),
        4 => (50..=100i64).prop_map(Step::Replicate),
        2 => (0..=100i64).prop_map(Step::Truncate),
        1 => (0..=100i64).prop_map(Step::Delete),
        4 => Just(Step::Compact),
        4 => (any::<bool>(), 0..8usize).prop_map(|(is_clean, lost)| Step::Reopen { is_clean, lost }),
    ];
    proptest::collection::vec(step, 1..120)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]
    #[test]
    fn read_committed_view_matches_model(steps in steps(), seed: u64) {
        simulated(seed, |disk, device| async move {
            let mut fixture = Fixture::new(disk, device, config()).await;
            for step in steps {
                fixture.take(step).await.expect("disk is healthy");
                if !matches!(step, Step::Append(..)) {
                    fixture.assert_matches_model();
                }
            }
        });
    }
}

#[test]
fn torn_first_segment_without_offset_index_is_no_damage() {
    simulated(1, |disk, device| async move {
        let mut fixture = Fixture::new(disk, device, config()).await;
        fixture.append(0, None);
        fixture.log.roll(NOW).expect("disk is healthy");
        fixture.log.abandon();
        fixture.corrupt_all(".log", FileCorruption::LoseTail { length: 0 });
        fixture.corrupt_all(".index", FileCorruption::Remove);
        fixture.reopen(RecoveryMode::Unclean { recovery_point: Offset::ZERO }).await;
        assert_eq!(fixture.log.log_end_offset(), Offset::ZERO);
    });
}

#[test]
fn transaction_index_has_kafkas_format_and_is_trusted_without_checksum_file() {
    simulated(1, |disk, device| async move {
        let mut fixture = Fixture::new(disk.clone(), device, config()).await;
        fixture.append_transactions(1);
        let recovery = fixture.close().await;
        let entry = |fields: [i64; 4]| [&[0, 0], &fields.map(i64::to_be_bytes).concat()[..]].concat();
        assert_eq!(disk.read(&path(0, "txnindex")).unwrap(), [entry([1, 1, 2, 0]), entry([0, 0, 3, 4])].concat());
        disk.remove_file(&path(0, "txnchecksum")).unwrap();
        disk.open(&path(0, "txnindex"), OpenMode::Existing).unwrap().truncate(34).unwrap();
        fixture.reopen(recovery).await;
        assert_eq!(fixture.log.aborted_transactions(Offset(0)..Offset(4)).unwrap().len(), 1, "it was not rebuilt");
    });
}

#[test]
fn transaction_index_is_rebuilt_when_missing_or_corrupt() {
    let flip = |position| FileCorruption::FlipBit { position, bit: 0 };
    let corruptions = [FileCorruption::Remove, FileCorruption::LoseTail { length: 34 }, flip(1), flip(7), flip(9)];
    for (suffix, corruption) in
        [".txnindex", ".txnchecksum"].into_iter().flat_map(|one| corruptions.map(|it| (one, it)))
    {
        simulated(1, move |disk, device| async move {
            let mut fixture = Fixture::new(disk, device, config()).await;
            fixture.append_transactions(20);
            let all = Offset(0)..fixture.high_watermark;
            let recovery = fixture.close().await;
            let before = fixture.log.aborted_transactions(all.clone()).unwrap();
            fixture.corrupt_all(suffix, corruption);
            fixture.reopen(recovery).await;
            assert_eq!(fixture.log.aborted_transactions(all).unwrap(), before, "{suffix} after {corruption:?}");
        });
    }
}

#[test]
fn log_with_damaged_end_of_segment_is_writable_unless_aborted_transactions_are_lost() {
    // Each case loses these files of the first segment or of the second one.
    let cases: [(usize, &[&str]); 4] = [
        (0, &[]),
        (0, &["txnchecksum"]),
        (0, &["txnindex", "txnchecksum"]),
        (1, &["log", "index", "timeindex", "txnindex", "txnchecksum", "snapshot"]),
    ];
    for (segment, lost) in cases {
        simulated(1, move |disk, device| async move {
            let mut fixture = Fixture::new(disk.clone(), device.clone(), config()).await;
            fixture.append_transactions(20);
            let all = Offset(0)..fixture.high_watermark;
            let recovery = fixture.close().await;
            let before = fixture.log.aborted_transactions(all.clone()).unwrap();
            let paths = segments(&device);
            let length = disk.read(&paths[0]).unwrap().len() as u64 - 1;
            assert!(device.corrupt(&paths[0], FileCorruption::LoseTail { length }));
            for suffix in lost {
                assert!(device.corrupt(&paths[segment].replace(".log", &format!(".{suffix}")), FileCorruption::Remove));
            }
            let log = open(&disk, config(), recovery).await.expect("log should open");
            assert_eq!((log.is_damaged(), log.is_read_only()), (true, !lost.is_empty()), "{lost:?}");
            assert_eq!(log.aborted_transactions(all).ok(), lost.is_empty().then_some(before));
        });
    }
}

#[test]
fn transaction_index_is_repaired_while_log_is_open() {
    simulated(1, |disk, device| async move {
        let mut fixture = Fixture::new(disk, device, config()).await;
        fixture.append_transactions(20);
        let all = Offset(0)..fixture.high_watermark;
        let before = fixture.log.aborted_transactions(all.clone()).unwrap();
        fixture.corrupt_all(".txnindex", FileCorruption::FlipBit { position: 9, bit: 0 });
        let mut repaired = SortedSet::new();
        while let Err(LogError::CorruptTransactionIndex { path, .. }) = fixture.log.aborted_transactions(all.clone()) {
            fixture.log.repair_transaction_index(&path, NOW).unwrap();
            assert!(repaired.insert(path), "one repair is enough");
        }
        assert!(repaired.len() > 1, "{repaired:?}");
        assert_eq!(fixture.log.aborted_transactions(all).unwrap(), before);
    });
}

#[test]
fn compaction_does_not_report_index_of_deleted_segment_as_corrupt() {
    simulated(1, |disk, device| async move {
        let mut fixture = Fixture::new(disk, device, config()).await;
        fixture.append_transactions(20);
        let compaction = fixture.log.begin_compaction(CleanerConfig::default(), fixture.high_watermark, NOW);
        let mut compaction = compaction.unwrap();
        compaction.prepare().unwrap();
        // A simulated file stays readable after its removal. A real one does not if its descriptor was closed.
        fixture.corrupt_all(".txnindex", FileCorruption::FlipBit { position: 9, bit: 0 });
        fixture.take(Step::Delete(100)).await.unwrap();
        let error = compaction.clean_next().unwrap_err();
        assert!(matches!(error, CleanError::Changed), "{error}");
    });
}

#[test]
fn lookup_reads_only_blocks_that_can_match_and_detects_their_corruption() {
    simulated(1, |disk, device| async move {
        let mut fixture = Fixture::new(disk, device, LogConfig { segment_bytes: 1 << 20, ..config() }).await;
        fixture.append_transactions(450);
        fixture.assert_matches_model();
        assert!(fixture.log.roll(NOW).unwrap());
        fixture.assert_matches_model();
        fixture.corrupt_all(".txnindex", FileCorruption::FlipBit { position: 200 * 34 + 9, bit: 0 });
        assert_eq!(fixture.log.aborted_transactions(Offset(0)..Offset(3)).unwrap().len(), 2);
        let error = fixture.log.aborted_transactions(Offset(600)..Offset(601)).unwrap_err();
        assert!(matches!(error, LogError::CorruptTransactionIndex { .. }), "{error}");
        fixture.high_watermark = Offset(0);
        fixture.take(Step::Truncate(90)).await.unwrap();
        fixture.append_transactions(1);
        fixture.assert_matches_model();
    });
}

#[test]
fn truncation_of_marker_reopens_transaction_of_expired_producer() {
    simulated(1, |disk, device| async move {
        let mut fixture = Fixture::new(disk, device, LogConfig { producer_id_expiration_ms: 0, ..config() }).await;
        fixture.append_transactions(0);
        fixture.log.expire_producers(NOW);
        assert!(fixture.log.producers().is_empty());
        fixture.log.truncate_to(Offset(1)).unwrap().await.unwrap();
        assert_eq!(fixture.log.last_stable_offset(Offset(1)), Offset(0));
    });
}

/// Returns a log that was recovered after `corrupt` changed its first segment, given the position and length of
/// the ABORT marker at offset 1. If `is_followed`, another batch follows it in that segment.
async fn lose_marker(mut fixture: Fixture, is_followed: bool, corrupt: fn(u64, u64) -> FileCorruption) -> Fixture {
    fixture.append(0, None);
    let position = fixture.log.size();
    fixture.append(0, Some(TransactionResult::Abort));
    let length = fixture.log.size() - position;
    if is_followed {
        fixture.append(1, Some(TransactionResult::Commit));
    }
    fixture.log.roll(NOW).expect("disk is healthy");
    fixture.append(1, Some(TransactionResult::Commit));
    fixture.close().await;
    fixture.device.corrupt(&path(0, "log"), corrupt(position, length));
    let recovery = if is_followed { RecoveryMode::UnknownRecoveryPoint } else { CHECK_ALL };
    fixture.log = open(&fixture.disk, tiny_config(), recovery).await.expect("disk is healthy");
    fixture
}

#[test]
fn transaction_stays_open_until_its_torn_marker_is_written_again() {
    simulated(1, |disk, device| async move {
        let tear: fn(u64, u64) -> _ = |position, length| FileCorruption::LoseTail { length: position + length / 2 };
        let mut fixture = lose_marker(Fixture::new(disk, device, tiny_config()).await, false, tear).await;
        assert_eq!(fixture.log.last_stable_offset(fixture.log.log_end_offset()), Offset(0));
        fixture.append(0, Some(TransactionResult::Abort));
        let end = fixture.log.log_end_offset();
        assert_eq!(fixture.log.last_stable_offset(end), end);
        assert_eq!(fixture.log.aborted_transactions(Offset(0)..end).unwrap().len(), 1);
    });
}

#[test]
fn log_with_damaged_marker_rejects_appends_and_lookups_of_aborted_transactions() {
    simulated(1, |disk, device| async move {
        let garble: fn(u64, u64) -> _ =
            |position, length| FileCorruption::FlipBit { position: position + length - 1, bit: 0 };
        let mut log = lose_marker(Fixture::new(disk, device, tiny_config()).await, true, garble).await.log;
        assert_eq!(damaged(&log), [1]);
        assert!(log.aborted_transactions(Offset(0)..Offset(1)).is_err());
        assert!(leader_append(&mut log, plain_batch(1, 0), 9).is_err());
    });
}

#[test]
fn compaction_retains_marker_of_transaction_that_is_open_in_snapshot() {
    simulated(1, |disk, device| async move {
        let mut fixture = Fixture::new(disk.clone(), device, LogConfig { segment_bytes: 600, ..config() }).await;
        // Producer 2 is open in the snapshot at the second segment, which compaction keeps.
        fixture.append(2, None);
        fixture.append_transactions(2);
        fixture.log.roll(NOW).unwrap();
        fixture.append(2, Some(TransactionResult::Abort));
        fixture.append_transactions(2);
        fixture.log.roll(NOW).unwrap();
        fixture.log.set_config(LogConfig { segment_bytes: 1, producer_id_expiration_ms: 0, ..config() });
        fixture.log.expire_producers(NOW);
        for _ in 0..3 {
            fixture.compact().await.unwrap();
        }
        let retained = fixture.log.aborted_transactions(Offset(0)..fixture.high_watermark).unwrap();
        assert_eq!(retained.iter().map(|entry| entry.producer_id).collect::<Vec<_>>(), [ProducerId(2)]);
        let recovery = fixture.close().await;
        disk.remove_file(&path(fixture.high_watermark.0, "snapshot")).unwrap();
        assert!(disk.exists(&path(7, "snapshot")));
        fixture.reopen(recovery).await;
        fixture.assert_matches_model();
    });
}

#[test]
fn snapshot_below_first_segment_does_not_reopen_transaction() {
    simulated(1, |disk, device| async move {
        let mut fixture = Fixture::new(disk.clone(), device, config()).await;
        fixture.append(2, None);
        let recovery = fixture.close().await;
        fixture.reopen(recovery).await;
        fixture.append(2, Some(TransactionResult::Commit));
        fixture.log.roll(NOW).unwrap();
        fixture.append(1, None);
        fixture.append(1, Some(TransactionResult::Commit));
        fixture.log.flush().await.unwrap();
        fixture.replicate(Offset(4));
        fixture.log.set_log_start_offset(Offset(2)).unwrap();
        fixture.log.delete_segments_below(Offset(2)).unwrap().remove(&disk).unwrap();
        let recovery = fixture.lose_power();
        disk.remove_file(&path(2, "snapshot")).unwrap();
        assert!(disk.exists(&path(1, "snapshot")));
        fixture.reopen(recovery).await;
        assert_eq!(fixture.log.last_stable_offset(Offset(4)), Offset(4));
    });
}

/// The power fails at each millisecond of a flush and two compactions, and again during the recovery.
#[test]
fn aborted_transactions_survive_power_loss_at_any_sync() {
    for millis in 0.. {
        let is_complete = simulated(millis, move |disk, device| async move {
            let mut fixture = Fixture::new(disk, device, config()).await;
            fixture.append_transactions(12);
            fixture.log.flush().await.unwrap();
            fixture.log.roll(NOW).unwrap();
            fixture.append(2, None);
            let work = async {
                fixture.log.flush().await.unwrap();
                fixture.compact().await.unwrap();
                fixture.compact().await.unwrap();
            };
            let until = now_ns() + millis * 1_000_000;
            let is_complete = runtime::select! {
                () = work => true,
                () = sleep_until_ns(until) => false,
            };
            let recovery = fixture.lose_power();
            let until = now_ns() + simulation::draw("within", millis, 0) % 3_000_000;
            runtime::select! {
                log = open(&fixture.disk, config(), recovery) => drop(log.expect("log should open")),
                () = sleep_until_ns(until) => {}
            }
            fixture.device.power_loss();
            fixture.reopen(recovery).await;
            fixture.assert_matches_model();
            is_complete
        });
        if is_complete {
            assert!(millis > 10, "the work took only {millis} ms");
            break;
        }
    }
}

/// A `read_committed` fetch collects the aborted transactions up to `next_offset` before it verifies the slice.
#[test]
fn next_offset_covers_verified_batches_and_respects_bound_when_base_offset_is_corrupt() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, LogConfig::default()).await;
        // The segment caches the offsets of its last 128 batches, which would hide a corrupt header.
        for at in 0..8 + 128 {
            leader_append(&mut log, plain_batch(2, at), 0).expect("disk is healthy");
        }
        log.close().expect("disk is healthy").await.expect("disk is healthy");
        let log = open(&disk, LogConfig::default(), RecoveryMode::Clean).await.expect("log should open");
        let path = format!("{DIRECTORY}/{:020}.log", 0);
        let size = plain_batch(2, 0).len();
        let bound = Offset(272);
        let mut prefixes = 0;
        for (batch, bit) in (0..8).flat_map(|batch| (0..8).map(move |bit| (batch, bit))) {
            let flip = || device.corrupt(&path, FileCorruption::FlipBit { position: (batch * size + 7) as u64, bit });
            assert!(flip());
            for read in (0..8).filter_map(|count| log.read(Offset(0), bound, count * size + 1, true).ok()) {
                let verified = read.check_prefix().map_or_else(|invalid| invalid.prefix, |()| Some(read.clone()));
                let length = verified.as_ref().map_or(0, |verified| verified.slice.length);
                prefixes += usize::from(0 < length && length < read.slice.length);
                let end = Offset(2 * (length as usize / size) as i64);
                assert!((end..=bound).contains(&read.next_offset), "bit {bit} of batch {batch}: {end}, {read:?}");
                let resumes_at = verified.map_or(end, |verified| verified.read().expect("disk is healthy").1);
                assert_eq!(resumes_at, end, "bit {bit} of batch {batch}");
            }
            assert!(flip());
        }
        assert!(prefixes > 0);
    });
}
