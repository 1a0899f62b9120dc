//! Exhaustive tests of the rule for damage: the log keeps its bytes, offsets and leader epochs, and each read returns
//! either the original batches, or an error for an offset that a scrub reports.

use crate::support::*;
use gregor_storage::{Log, LogConfig, LogSlice, ReadError, RecoveryMode};
use protocol::{
    ids::{LeaderEpoch, Offset},
    record_batch::patch,
};
use runtime::{
    disk::{Disk, OpenMode},
    simulation::disk::{FileCorruption, SimDisk},
};
use std::ops::Range;

const SEGMENTS: usize = 3;
const BATCH_BYTES: usize = 99;
const SECTOR_BYTES: usize = 512;

/// When the log meets the damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum When {
    Running,
    CleanStart,
    BelowRecoveryPoint,
    AboveRecoveryPoint,
}

const SYNCED: [When; 3] = [When::Running, When::CleanStart, When::BelowRecoveryPoint];

/// A closed log with three segments of equal size, and a new leader epoch every four batches.
struct Original {
    device: SimDisk,
    model: LogModel,
    per_segment: usize,
    has_gaps: bool,
}

/// Runs `test` on a log without offset gaps, and on one with a gap before every other batch.
fn with_logs<F: Future<Output = ()> + 'static>(per_segment: usize, test: fn(Original) -> F) {
    for has_gaps in [false, true] {
        simulated(1, move |disk, device| async move {
            let config =
                LogConfig { segment_bytes: (per_segment * BATCH_BYTES) as u64, compacts: has_gaps, ..tiny_config() };
            let mut log = create(&disk, config).await;
            let mut model = LogModel::default();
            for at in 0..SEGMENTS * per_segment {
                let mut batch = producer_batch((7, 0, 2 * at as i32), 2, at as i64);
                let gap = if has_gaps && at % 2 == 1 { 4 } else { 0 };
                patch(&mut batch, model.end().plus(gap), LeaderEpoch(at as i32 / 4));
                log.append_as_follower(&batch).expect("disk is healthy");
                model.batches.push((header(&batch), batch));
            }
            assert_eq!((log.segment_count(), log.size()), (SEGMENTS, (SEGMENTS * per_segment * BATCH_BYTES) as u64));
            close(log).await;
            test(Original { device, model, per_segment, has_gaps }).await;
        });
    }
}

impl Original {
    fn segment(&self, segment: usize) -> Vec<u8> {
        self.device.written(&segments(&self.device)[segment]).expect("file should exist")
    }

    /// Returns the segment of a batch, and its contents with one bit of that batch flipped.
    fn flipped(&self, batch: usize, bit: usize) -> (usize, Vec<u8>) {
        let mut bytes = self.segment(batch / self.per_segment);
        bytes[batch % self.per_segment * BATCH_BYTES + bit / 8] ^= 1 << (bit % 8);
        (batch / self.per_segment, bytes)
    }

    /// Returns the offsets between the neighbours of these batches.
    fn offsets_of(&self, batches: Range<usize>) -> Range<Offset> {
        let start = self.model.batches[..batches.start].last().map_or(Offset(0), |(header, _)| header.next_offset());
        start..self.model.batches.get(batches.end).map_or(self.model.end(), |(header, _)| header.base_offset)
    }

    /// Opens a copy of the log in which a segment has these contents, or is lost.
    async fn open_damaged(&self, when: When, segment: usize, bytes: Option<&[u8]>) -> (Log, SimDisk) {
        let device = self.device.copy();
        let disk = Disk::simulated(device.clone());
        let path = &segments(&device)[segment];
        let damage = || match bytes {
            Some(bytes) => {
                disk.open(path, OpenMode::Existing).and_then(|file| file.write_at(bytes, 0)).expect("disk is healthy");
                device.corrupt(path, FileCorruption::LoseTail { length: bytes.len() as u64 })
            }
            None => device.corrupt(path, FileCorruption::Remove),
        };
        let recovery = match when {
            When::Running | When::CleanStart => RecoveryMode::Clean,
            When::BelowRecoveryPoint => RecoveryMode::Unclean { recovery_point: self.model.end() },
            When::AboveRecoveryPoint => CHECK_ALL,
        };
        assert!(when == When::Running || damage());
        let log = open(&disk, tiny_config(), recovery).await.expect("log should open");
        assert!(when != When::Running || damage());
        (log, device)
    }

    /// Checks the rule, also after a restart. Up to `hidden` batches behind the changed ones may be unreadable too.
    async fn check(&self, when: When, segment: usize, bytes: Option<&[u8]>, hidden: usize, case: &str) {
        let case = &format!("{case} of segment {segment}, {when:?}, gaps: {}", self.has_gaps);
        let first = segment * self.per_segment;
        let contents = bytes.unwrap_or_default();
        let is_changed =
            |at: &usize| contents.chunks(BATCH_BYTES).nth(at - first) != Some(&self.model.batches[*at].1[..]);
        let changed: Vec<usize> = (first..first + self.per_segment).filter(is_changed).collect();
        let (Some(&from), Some(&to)) = (changed.first(), changed.last()) else { return };
        let allowed = self.offsets_of(from..(to + 1 + hidden).min(first + self.per_segment));
        let (mut log, device) = self.open_damaged(when, segment, bytes).await;
        assert_eq!(log.log_start_offset()..log.log_end_offset(), Offset(0)..self.model.end(), "{case}");
        assert_eq!(log.epochs(), self.model.epochs().entries(), "{case}");
        self.check_reads(&mut log, &self.model, case);
        let damage = log.damage();
        let is_allowed = |damage: &Range<Offset>| allowed.start <= damage.start && damage.end <= allowed.end;
        assert!(!damage.is_empty() && damage.iter().all(is_allowed), "{case}: {damage:?} in {allowed:?}");
        if log.is_read_only() {
            assert!(segment == SEGMENTS - 1, "{case}: read-only");
            let disk = log.disk().clone();
            close(log).await;
            let recovery = RecoveryMode::Unclean { recovery_point: self.model.end() };
            let log = open(&disk, tiny_config(), recovery).await.expect("log should open");
            assert_eq!((log.is_read_only(), log.log_end_offset()), (true, self.model.end()), "{case}");
        } else {
            assert_eq!(log.producers(), &self.model.producers(), "{case}");
        }
        for (at, path) in segments(&self.device).iter().enumerate() {
            let expected = if at == segment { contents.to_vec() } else { self.segment(at) };
            assert_eq!(device.written(path).unwrap_or_default(), expected, "{case}");
        }
    }

    /// Reads at the start of each batch and of each gap, before and after a scrub.
    fn check_reads(&self, log: &mut Log, model: &LogModel, case: &str) {
        let end = log.log_end_offset();
        let mut offsets: Vec<Offset> =
            self.model.batches.iter().flat_map(|(header, _)| [header.base_offset, header.next_offset()]).collect();
        offsets.dedup();
        offsets.retain(|offset| *offset < end);
        for &from in &offsets {
            is_readable(log.read(from, end, 2 * BATCH_BYTES, true), from, model, case);
        }
        scrub(log);
        let damage = log.damage();
        for from in offsets {
            let read = log.read_for_copy(from..end, 1 << 20).map(|found| found.expect("a batch follows"));
            let is_damaged = damage.iter().any(|damage| damage.contains(&from));
            assert_ne!(is_readable(read, from, model, case), is_damaged, "{case}: offset {from}, {damage:?}");
        }
    }
}

/// Returns whether a read verifies completely, and asserts that its verified part has the next batches of the model.
fn is_readable(read: Result<LogSlice, ReadError>, from: Offset, model: &LogModel, case: &str) -> bool {
    let (verified, error) = match read {
        Ok(found) => match found.check_prefix() {
            Ok(()) => (Some(found), None),
            Err(invalid) => (invalid.prefix, Some(invalid.error)),
        },
        Err(ReadError::Log(error)) => (None, Some(error)),
        Err(error) => panic!("{case}: {error}"),
    };
    if let Some(verified) = verified {
        let bytes = verified.slice.read().expect("disk is healthy");
        let rest = model.batches.iter().filter(|(header, _)| header.last_offset() >= from);
        let expected = rest.take(bytes.len().div_ceil(BATCH_BYTES).max(1)).map(|(_, batch)| &batch[..]);
        assert!(bytes.chunks(BATCH_BYTES).eq(expected), "{case}: wrong batches at offset {from}");
    }
    assert!(error.as_ref().is_none_or(|error| error.is_corruption()), "{case}: {error:?}");
    error.is_none()
}

/// Returns each bit of the fields that place a batch, up to its magic and in its last offset delta, and a bit of every
/// third other byte. Only the CRC depends on those.
fn bits() -> impl Iterator<Item = usize> {
    (0..BATCH_BYTES * 8).filter(|bit| matches!(bit / 8, 0..=16 | 23..=26) || bit % 25 == 0)
}

async fn flip_each_bit(log: Original, when: When) {
    for (batch, bit) in (0..log.model.batches.len()).flat_map(|batch| bits().map(move |bit| (batch, bit))) {
        // After a wrong length or magic, the scan continues at an index entry.
        let hidden = if matches!(bit / 8, 8..12 | 16) { 2 } else { 0 };
        let (segment, bytes) = log.flipped(batch, bit);
        log.check(when, segment, Some(&bytes), hidden, &format!("bit {bit} of batch {batch}")).await;
    }
}

#[test]
fn recovery_cuts_at_first_bad_batch_above_recovery_point_and_quarantines_rest() {
    with_logs(3, |original| async move {
        let synced = original.model.batches[3].0.next_offset();
        let modes = [(RecoveryMode::Unclean { recovery_point: synced }, 4), (RecoveryMode::UnknownRecoveryPoint, 6)];
        for (recovery, first_cut) in modes {
            for batch in 3..9 {
                let device = original.device.copy();
                let case = format!("batch {batch}, {recovery:?}");
                let flip = FileCorruption::FlipBit { position: (batch % 3 * BATCH_BYTES + 80) as u64, bit: 0 };
                assert!(device.corrupt(&segments(&device)[batch / 3], flip));
                let log =
                    open(&Disk::simulated(device.clone()), tiny_config(), recovery).await.expect("log should open");
                let expected = if batch < first_cut { (true, 8) } else { (false, batch) };
                assert_eq!((log.is_damaged(), base_offsets(&log).len()), expected, "{case}");
                assert_eq!(bytes_with_strays(&device), original.model.bytes().len(), "{case}");
            }
        }
    });
}

/// Returns the size of all segments, also the quarantined ones.
fn bytes_with_strays(device: &SimDisk) -> usize {
    let files = device.files().into_iter().filter(|path| path.ends_with(".log"));
    files.filter_map(|path| device.written(&path)).map(|bytes| bytes.len()).sum()
}

#[test]
fn flipped_bit_is_damage_in_running_log() {
    with_logs(3, |log| flip_each_bit(log, When::Running));
}

#[test]
fn flipped_bit_is_damage_at_clean_start() {
    with_logs(3, |log| flip_each_bit(log, When::CleanStart));
}

#[test]
fn flipped_bit_is_damage_below_recovery_point() {
    with_logs(3, |log| flip_each_bit(log, When::BelowRecoveryPoint));
}

#[test]
fn log_stays_writable_when_recovery_finds_damage_before_producer_snapshot() {
    with_logs(3, |original| async move {
        let (segment, bytes) = original.flipped(4, 6 * 8);
        let (log, device) = original.open_damaged(When::Running, segment, Some(&bytes)).await;
        let disk = log.disk().clone();
        assert!(device.corrupt(&segments(&device)[segment].replace(".log", ".index"), FileCorruption::Remove));
        close(log).await;
        let log = open(&disk, tiny_config(), RecoveryMode::Clean).await.expect("log should open");
        assert_eq!((log.damage(), log.is_read_only()), (vec![original.offsets_of(4..5)], false));
        assert_eq!(log.producers(), &original.model.producers());
    });
}

/// Returns each segment with each of its sectors zeroed, and the position of that sector.
fn zeroed_sectors(log: &Original) -> impl Iterator<Item = (usize, usize, Vec<u8>)> {
    let positions = (0..log.per_segment * BATCH_BYTES).step_by(SECTOR_BYTES);
    positions.flat_map(|position| (0..SEGMENTS).map(move |segment| (segment, position))).map(|(segment, position)| {
        let mut bytes = log.segment(segment);
        bytes[position..].iter_mut().take(SECTOR_BYTES).for_each(|byte| *byte = 0);
        (segment, position, bytes)
    })
}

#[test]
fn zeroed_sector_is_damage_up_to_next_index_entry_when_synced() {
    with_logs(36, |log| async move {
        for (segment, position, bytes) in zeroed_sectors(&log) {
            for when in SYNCED {
                log.check(when, segment, Some(&bytes), 2, &format!("sector at {position}")).await;
            }
        }
    });
}

#[test]
fn truncation_removes_stored_index_so_that_damage_hides_rest_of_segment() {
    with_logs(36, |original| async move {
        let disk = Disk::simulated(original.device.clone());
        let mut log = open(&disk, tiny_config(), RecoveryMode::Clean).await.expect("log should open");
        log.truncate_to(original.model.end().plus(-2)).expect("disk is healthy").await.expect("disk is healthy");
        let mut bytes = original.segment(SEGMENTS - 1);
        bytes[..SECTOR_BYTES].fill(0);
        let (log, _) = original.open_damaged(When::BelowRecoveryPoint, SEGMENTS - 1, Some(&bytes)).await;
        assert!(log.may_hide_records());
    });
}

#[test]
fn flipped_leader_epoch_is_damage_when_log_starts_inside_its_batch() {
    with_logs(3, |original| async move {
        let (segment, bytes) = original.flipped(2, 14 * 8);
        let (mut log, _) = original.open_damaged(When::Running, segment, Some(&bytes)).await;
        let start = original.model.batches[2].0.last_offset();
        log.set_log_start_offset(start).expect("disk is healthy");
        scrub(&mut log);
        assert!(log.damage().iter().any(|damage| damage.contains(&start)));
    });
}

#[test]
fn zeroed_sector_is_torn_write_above_recovery_point() {
    with_logs(36, |original| async move {
        for (segment, position, bytes) in zeroed_sectors(&original) {
            let (log, device) = original.open_damaged(When::AboveRecoveryPoint, segment, Some(&bytes)).await;
            let kept = segment * original.per_segment + position / BATCH_BYTES;
            assert_eq!((log.is_damaged(), base_offsets(&log).len()), (false, kept), "{segment} {position}");
            assert_eq!(bytes_with_strays(&device), original.model.bytes().len());
        }
    });
}

#[test]
fn lost_or_shortened_segment_is_damage_when_synced() {
    with_logs(3, |log| async move {
        for (segment, when) in (0..SEGMENTS).flat_map(|segment| SYNCED.map(|when| (segment, when))) {
            let bytes = log.segment(segment);
            for length in (0..bytes.len()).step_by(9) {
                log.check(when, segment, Some(&bytes[..length]), 0, &format!("{length} bytes")).await;
            }
            // A running log still has the file open.
            if when != When::Running {
                log.check(when, segment, None, 0, "loss").await;
            }
        }
    });
}

#[test]
fn misdirected_write_skips_no_offset() {
    with_logs(16, |log| async move {
        // In a compacted log, later batches in the exact place of earlier ones look like a gap.
        let aligned = [(990, 198), (1000, 208), (0, 792), (10, 802)].into_iter().filter(|_| !log.has_gaps);
        for (from, to) in aligned.chain([(1024, 512)]) {
            let mut bytes = log.segment(1);
            bytes.copy_within(from..from + SECTOR_BYTES, to);
            for when in SYNCED {
                log.check(when, 1, Some(&bytes), log.per_segment, &format!("bytes from {from} at {to}")).await;
            }
        }
    });
}

#[test]
fn truncation_of_damaged_log_removes_exactly_the_later_batches() {
    with_logs(3, |original| async move {
        // The base offset, the length, the transactional flag, the last offset delta in both directions, the producer's id,
        // epoch and sequence number, and a record.
        let bits = [6 * 8, 10 * 8, 22 * 8 + 4, 25 * 8, 26 * 8, 43 * 8 + 7, 50 * 8, 52 * 8, 56 * 8 + 1, 80 * 8];
        let flips = (3..9).flat_map(|batch| bits.map(|bit| (batch, bit)));
        for ((batch, bit), kept) in flips.flat_map(|flip| (3..9).map(move |kept| (flip, kept))) {
            for is_located in [false, true] {
                let case =
                    format!("bit {bit} of batch {batch}, {kept} kept, {is_located}, gaps: {}", original.has_gaps);
                let (segment, bytes) = original.flipped(batch, bit);
                let (mut log, device) = original.open_damaged(When::Running, segment, Some(&bytes)).await;
                if is_located {
                    scrub(&mut log);
                }
                let mut model = original.model.clone();
                model.batches.truncate(kept);
                log.truncate_to(model.end()).expect("disk is healthy").await.expect("disk is healthy");
                assert_eq!(log.log_end_offset(), model.end(), "{case}");
                assert!(log.is_read_only() || log.producers() == &model.producers(), "{case}");
                if is_located && batch >= kept {
                    assert_eq!(base_offsets(&log).len(), kept, "{case}");
                }
                original.check_reads(&mut log, &model, &case);
                assert_eq!(log.damage().is_empty(), batch >= kept, "{case}");
                device.power_loss();
                let recovery = RecoveryMode::Unclean { recovery_point: original.model.end() };
                let reopened = open(log.disk(), tiny_config(), recovery).await.expect("log should open");
                assert_eq!(reopened.log_end_offset(), model.end(), "{case}");
            }
        }
    });
}
