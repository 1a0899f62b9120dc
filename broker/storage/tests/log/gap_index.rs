//! Gap index tests: a bit flip that moves a batch within an offset gap is detected, and a corrupt gap index never
//! invalidates an intact log.

use crate::support::*;
use gregor_storage::{CleanError, CleanerConfig, Log, LogConfig, ReadError, RecoveryMode};
use protocol::{
    compression::Compression,
    ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, WallMillis},
    record_batch::{BatchBuilder, patch},
};
use runtime::{
    disk::Disk,
    simulation::{self, disk::FileCorruption},
};

/// The offsets of the closed segment's batches, which have one record each. Each stays in order when its lowest bit
/// flips.
const OFFSETS: [i64; 6] = [0, 3, 4, 8, 12, 15];

fn compacted() -> LogConfig {
    LogConfig { compacts: true, deletes: false, min_cleanable_dirty_ratio: 0.0, ..LogConfig::default() }
}

fn path(suffix: &str) -> String {
    format!("{DIRECTORY}/{:020}.{suffix}", 0)
}

fn keyed(key: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.push(WallMillis(key), Some(&[key as u8]), Some(&[0]), &[]);
    builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE).to_vec()
}

fn append_as_follower(log: &mut Log, offset: i64) {
    let mut batch = keyed(offset);
    patch(&mut batch, Offset(offset), LeaderEpoch(0));
    log.append_as_follower(&batch).expect("disk is healthy");
}

/// Creates a follower's log with a closed segment of [`OFFSETS`], and offset 16 in the active segment.
async fn replicated(disk: &Disk) -> Log {
    let mut log = create(disk, compacted()).await;
    OFFSETS.into_iter().for_each(|offset| append_as_follower(&mut log, offset));
    assert!(log.roll(NOW).expect("disk is healthy"));
    append_as_follower(&mut log, 16);
    log
}

/// Creates a log with the same offsets, whose gaps the cleaner produced.
async fn cleaned(disk: &Disk) -> Log {
    let mut log = create(disk, compacted()).await;
    for offset in 0..16 {
        leader_append(&mut log, keyed(if OFFSETS.contains(&offset) { offset } else { 15 }), 0)
            .expect("disk is healthy");
    }
    assert!(log.roll(NOW).expect("disk is healthy"));
    leader_append(&mut log, keyed(16), 0).expect("disk is healthy");
    let mut cleaning = log.begin_compaction(CleanerConfig::default(), Offset(17), NOW).expect("topic is compacted");
    cleaning.prepare().expect("data should be valid");
    while let Some(segment) = cleaning.clean_next().expect("data should be valid") {
        segment.sync().await.expect("disk is healthy");
        log.swap_in(segment).expect("log should be unchanged").remove(disk).expect("disk is healthy");
    }
    log
}

/// Flips the lowest bit of the base offset of a batch of the closed segment.
fn flip(device: &simulation::disk::SimDisk, batch: usize) {
    let position = (batch * keyed(0).len() + 7) as u64;
    assert!(device.corrupt(&path("log"), FileCorruption::FlipBit { position, bit: 0 }));
}

fn is_corrupt_at(log: &Log, offset: i64) -> bool {
    match log.read(Offset(offset), log.log_end_offset(), 1, true) {
        Ok(slice) => slice.check().is_err_and(|error| error.is_corruption()),
        Err(error) => matches!(error, ReadError::Log(error) if error.is_corruption()),
    }
}

fn all_offsets() -> Vec<i64> {
    OFFSETS.into_iter().chain([16]).collect()
}

#[test]
fn recovery_keeps_batch_after_gap_when_next_batch_has_moved_onto_it() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, compacted()).await;
        [0, 2, 3, 4, 5].into_iter().for_each(|offset| append_as_follower(&mut log, offset));
        assert!(log.roll(NOW).expect("disk is healthy"));
        append_as_follower(&mut log, 6);
        close(log).await;
        flip(&device, 2);
        let log = open(&disk, compacted(), RecoveryMode::UnknownRecoveryPoint).await.expect("log should open");
        assert_eq!(damaged(&log), [3]);
    });
}

#[test]
fn read_reports_corruption_when_batch_moved_within_gap() {
    #[allow(clippy::needless_range_loop, reason = "the batch index is used too")]
    for batch in 0..OFFSETS.len() {
        for is_cleaned in [false, true] {
            simulated(1, move |disk, device| async move {
                let log = if is_cleaned { cleaned(&disk).await } else { replicated(&disk).await };
                assert_eq!(base_offsets(&log), all_offsets());
                flip(&device, batch);
                assert!(is_corrupt_at(&log, OFFSETS[batch]), "batch {batch}, cleaned: {is_cleaned}");
                assert!(is_corrupt_at(&log, OFFSETS[batch] ^ 1), "batch {batch}, cleaned: {is_cleaned}");
            });
        }
    }
}

#[test]
fn read_reports_moved_batch_after_clean_restart() {
    simulated(1, |disk, device| async move {
        close(cleaned(&disk).await).await;
        flip(&device, 3);
        let log = open(&disk, compacted(), RecoveryMode::Clean).await.expect("log should open");
        assert!(is_corrupt_at(&log, 8) && !is_corrupt_at(&log, 12));
    });
}

#[test]
fn read_reports_moved_batch_when_gap_followed_restart_or_truncation() {
    for truncates in [false, true] {
        simulated(1, move |disk, device| async move {
            let mut log = create(&disk, compacted()).await;
            append_as_follower(&mut log, 0);
            if truncates {
                append_as_follower(&mut log, 1);
                log.truncate_to(Offset(1)).expect("disk is healthy").await.expect("disk is healthy");
                log.flush().await.expect("disk is healthy");
            } else {
                close(log).await;
                log = open(&disk, compacted(), RecoveryMode::Clean).await.expect("log should open");
            }
            append_as_follower(&mut log, 3);
            close(log).await;
            flip(&device, 0);
            let log = open(&disk, compacted(), RecoveryMode::Clean).await.expect("log should open");
            assert!(is_corrupt_at(&log, 0), "truncates: {truncates}");
        });
    }
}

#[test]
fn timestamp_lookup_reports_corruption_when_batch_moved_within_gap() {
    simulated(1, |disk, device| async move {
        let log = replicated(&disk).await;
        flip(&device, 3);
        let found = search(log.timestamp_lookup(WallMillis(8), log.log_end_offset()));
        assert!(found.is_err_and(|error| error.is_corruption()));
    });
}

#[test]
fn timestamp_lookup_reports_corruption_when_batch_moved_past_neighbour() {
    // Offset 4, between 3 and 8, becomes 0, 12 and 36. The log ends at 17.
    for bit in [2, 3, 5] {
        simulated(1, move |disk, device| async move {
            let log = replicated(&disk).await;
            let position = (2 * keyed(0).len() + 7) as u64;
            assert!(device.corrupt(&path("log"), FileCorruption::FlipBit { position, bit }));
            let found = search(log.timestamp_lookup(WallMillis(4), log.log_end_offset()));
            assert!(found.is_err_and(|error| error.is_corruption()), "bit {bit}");
        });
    }
}

#[test]
fn cleaner_reports_corruption_when_batch_moved_within_gap() {
    simulated(1, |disk, device| async move {
        let log = replicated(&disk).await;
        flip(&device, 3);
        let mut cleaning = log.begin_compaction(CleanerConfig::default(), Offset(17), NOW).expect("topic is compacted");
        assert!(matches!(cleaning.prepare(), Err(CleanError::Log(error)) if error.is_corruption()));
    });
}

#[test]
fn recovery_rejects_only_moved_batch_when_it_scans_or_rebuilds_index() {
    #[allow(clippy::needless_range_loop, reason = "the batch index is used too")]
    for batch in 0..OFFSETS.len() {
        for recovery in [RecoveryMode::UnknownRecoveryPoint, RecoveryMode::Clean] {
            simulated(1, move |disk, device| async move {
                close(replicated(&disk).await).await;
                flip(&device, batch);
                assert!(device.corrupt(&path("index"), FileCorruption::Remove));
                let mut others = all_offsets();
                others.remove(batch);
                for recovery in [recovery, RecoveryMode::UnknownRecoveryPoint] {
                    let log = open(&disk, compacted(), recovery).await.expect("log should open");
                    assert_eq!(base_offsets(&log), others, "batch {batch}, {recovery:?}");
                    assert!(damaged(&log).contains(&OFFSETS[batch]), "batch {batch}");
                }
            });
        }
    }
}

#[test]
fn log_stays_valid_when_gap_index_is_corrupt_or_lost() {
    let flips = (0..24 * OFFSETS.len() as u64).map(|position| FileCorruption::FlipBit { position, bit: 0 });
    for corruption in flips.chain([FileCorruption::Remove, FileCorruption::LoseTail { length: 21 }]) {
        simulated(1, move |disk, device| async move {
            close(replicated(&disk).await).await;
            assert!(device.corrupt(&path("gapindex"), corruption));
            for recovery in [RecoveryMode::Clean, CHECK_ALL] {
                let log = open(&disk, compacted(), recovery).await.expect("log should open");
                assert_eq!((base_offsets(&log), log.is_damaged()), (all_offsets(), false), "{corruption:?}");
            }
        });
    }
}

#[test]
fn log_stays_valid_when_another_program_compacted_segment() {
    simulated(1, |disk, device| async move {
        close(replicated(&disk).await).await;
        // Remove the batch at offset 8, so that the one at 12, which differs in one bit, takes its position.
        let bytes = device.written(&path("log")).expect("file should exist");
        let size = keyed(0).len();
        let rewritten = [&bytes[..3 * size], &bytes[4 * size..]].concat();
        disk.write_atomically(&path("log"), &rewritten).await.expect("disk is healthy");
        for recovery in [RecoveryMode::Clean, CHECK_ALL] {
            let log = open(&disk, compacted(), recovery).await.expect("log should open");
            assert_eq!((base_offsets(&log), log.is_damaged()), (vec![0, 3, 4, 12, 15, 16], false));
        }
    });
}

#[test]
fn log_stays_valid_when_identical_batch_took_position_of_compacted_one() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, compacted()).await;
        for offset in [0, 8, 9, 10] {
            let mut batch = keyed(0);
            patch(&mut batch, Offset(offset), LeaderEpoch(0));
            log.append_as_follower(&batch).expect("disk is healthy");
        }
        assert!(log.roll(NOW).expect("disk is healthy"));
        append_as_follower(&mut log, 11);
        close(log).await;
        let bytes = device.written(&path("log")).expect("file should exist");
        let size = keyed(0).len();
        let rewritten = [&bytes[..size], &bytes[2 * size..]].concat();
        disk.write_atomically(&path("log"), &rewritten).await.expect("disk is healthy");
        for recovery in [RecoveryMode::Clean, CHECK_ALL] {
            let log = open(&disk, compacted(), recovery).await.expect("log should open");
            assert_eq!((base_offsets(&log), log.is_damaged()), (vec![0, 9, 10, 11], false));
        }
    });
}

#[test]
fn log_removes_gap_index_when_truncation_left_no_entries() {
    simulated(1, |disk, _| async move {
        let mut log = replicated(&disk).await;
        log.truncate_to(Offset(0)).expect("disk is healthy").await.expect("disk is healthy");
        close(log).await;
        assert!(!disk.exists(&path("gapindex")));
    });
}
