//! Corruption tests: recovery removes the corrupt batches of a log and keeps all others.

use crate::support::*;
use gregor_storage::{Log, LogConfig, RecoveryMode};
use protocol::{
    ids::{Offset, PartitionIndex, ProducerId},
    record_batch::batches,
};
use runtime::{
    disk::{Disk, OpenMode},
    simulation::{self, disk::FileCorruption, now_ns, sleep_until_ns},
};

const BATCHES: i32 = 18;
const CHECK_ALL: RecoveryMode = RecoveryMode::Unclean { recovery_point: Offset(0) };

/// Writes and closes a log with several segments and leader epochs. Returns its model.
async fn write_log(disk: &Disk) -> LogModel {
    let (mut log, mut model) = (create(disk, tiny_config()).await, LogModel::default());
    for at in 0..BATCHES {
        let batch = plain_batch(2, i64::from(at));
        model.append(&batch, at / 5);
        leader_append(&mut log, batch, at / 5).expect("disk is healthy");
    }
    assert!(log.segment_count() > 2);
    log.close().expect("disk is healthy").await.expect("disk is healthy");
    model
}

/// Returns the base offsets of all batches, skipping gaps, and asserts that each batch is valid.
fn base_offsets(log: &Log) -> Vec<i64> {
    let (mut at, mut found) = (log.log_start_offset(), Vec::new());
    while at < log.log_end_offset() {
        let read = log.read(at, log.log_end_offset(), 300, true).expect("offset should be in range");
        read.check().expect("data should be valid");
        let bytes = read.slice.read().expect("read should succeed");
        found.extend(batches(&bytes).map(|batch| batch.expect("batch is complete").0.base_offset.0));
        at = read.next_offset.max(at.plus(1));
    }
    found
}

/// Returns the first missing offset, which another replica may still have.
fn missing_from(log: &Log) -> Option<Offset> {
    log.is_missing_records().then(|| log.complete_end_offset())
}

fn offsets(model: &LogModel) -> Vec<i64> {
    model.batches.iter().map(|(header, _)| header.base_offset.0).collect()
}

fn segments(device: &simulation::disk::SimDisk) -> Vec<String> {
    device.files().into_iter().filter(|path| path.starts_with(DIRECTORY) && path.ends_with(".log")).collect()
}

fn stray_count(device: &simulation::disk::SimDisk) -> usize {
    device
        .files()
        .iter()
        .filter(|path| path.contains("-stray/") && path.ends_with(".log") || path.ends_with(".stray"))
        .count()
}

/// Re-replicates as a follower does: truncates to the first missing record and appends the rest again. Asserts that the
/// log is complete.
async fn assert_re_replicates(mut log: Log, model: &LogModel) {
    while let Some(step) = log.truncate_to_missing().expect("disk is healthy") {
        step.await.expect("disk is healthy");
    }
    let missing = model.batches.iter().filter(|(header, _)| header.base_offset >= log.log_end_offset());
    let missing: Vec<u8> = missing.flat_map(|(_, bytes)| bytes.clone()).collect();
    if !missing.is_empty() {
        log.append_as_follower(&missing).expect("disk is healthy");
    }
    assert_eq!(base_offsets(&log), offsets(model));
}

/// Flips one bit of a segment and asserts that recovery keeps every other batch, also after further restarts.
fn check_bit_flip(segment: usize, position: u64, recovery: RecoveryMode) {
    simulated(1, move |disk, device| async move {
        let model = write_log(&disk).await;
        let path = segments(&device)[segment].clone();
        let before: u64 = segments(&device)[..segment]
            .iter()
            .map(|path| device.written(path).expect("file should exist").len() as u64)
            .sum();
        assert!(device.corrupt(&path, FileCorruption::FlipBit { position, bit: 4 }));
        let mut end = 0;
        let corrupt = model.batches.iter().position(|(_, bytes)| {
            end += bytes.len() as u64;
            end > before + position
        });
        let corrupt = corrupt.expect("position should be inside a batch");
        let mut intact = model.clone();
        intact.batches.remove(corrupt);
        let context = format!("byte {position} of {path}, {recovery:?}");
        for restart in 0..3 {
            let recovery = if restart == 0 { recovery } else { CHECK_ALL };
            let log = open(&disk, tiny_config(), recovery).await.expect("log should open");
            assert_eq!(base_offsets(&log), offsets(&intact), "{context}");
            // A corrupt last batch is indistinguishable from a torn write.
            let is_torn = corrupt + 1 == BATCHES as usize;
            let missing = model.batches[corrupt].0.base_offset;
            assert!(is_torn || missing_from(&log) == Some(missing), "{context}: {:?}", missing_from(&log));
        }
        assert_re_replicates(open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open"), &model).await;
    });
}

#[test]
fn recovery_drops_only_affected_batch_after_bit_flip() {
    for position in 0..450 {
        check_bit_flip(position as usize % 2, position, CHECK_ALL);
    }
    for position in (0..300).step_by(3) {
        check_bit_flip(2, position, CHECK_ALL);
    }
}

#[test]
fn recovery_keeps_next_segment_when_last_batch_is_corrupt() {
    // Bytes of the base offset, length, leader epoch, magic, CRC, and the fields that the CRC covers.
    for byte in [0, 7, 8, 11, 12, 15, 16, 17, 21, 23, 30, 60] {
        for bit in [0, 7] {
            simulated(1, move |disk, device| async move {
                let model = write_log(&disk).await;
                let path = segments(&device)[1].clone();
                let size = device.written(&path).expect("file should exist").len() as u64;
                let next = segments(&device)[2][DIRECTORY.len() + 1..][..20]
                    .parse()
                    .map(Offset)
                    .expect("file name should be an offset");
                let last = model
                    .batches
                    .iter()
                    .find(|(header, _)| header.next_offset() == next)
                    .expect("segment should have a last batch");
                device.corrupt(&path, FileCorruption::FlipBit { position: size - last.1.len() as u64 + byte, bit });
                let log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
                let others = offsets(&model).into_iter().filter(|offset| *offset != last.0.base_offset.0);
                assert_eq!(base_offsets(&log), others.collect::<Vec<_>>(), "bit {bit} of byte {byte}");
            });
        }
    }
}

#[test]
fn recovery_rejects_first_batch_with_negative_leader_epoch() {
    simulated(1, |disk, device| async move {
        let mut model = write_log(&disk).await;
        assert!(device.corrupt(&segments(&device)[0], FileCorruption::FlipBit { position: 12, bit: 7 }));
        model.batches.remove(0);
        let log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
        assert_eq!(base_offsets(&log), offsets(&model));
        assert!(log.is_missing_records());
    });
}

#[test]
fn recovery_keeps_batches_after_gap_when_leader_epoch_before_it_is_corrupt() {
    for is_repaired_first in [false, true] {
        simulated(1, move |disk, device| async move {
            let mut model = write_log(&disk).await;
            let starts = |path: &str| -> Vec<u64> {
                let bytes = device.written(path).expect("file should exist");
                let sizes = batches(&bytes).map(|batch| batch.expect("batch is complete").1.len() as u64);
                sizes.scan(0, |end, size| Some(std::mem::replace(end, *end + size))).collect()
            };
            let (first, second) = (segments(&device)[0].clone(), segments(&device)[1].clone());
            let (first_positions, second_positions) = (starts(&first), starts(&second));
            for begin in &second_positions {
                assert!(device.corrupt(&second, FileCorruption::FlipBit { position: begin + 30, bit: 0 }));
            }
            if is_repaired_first {
                drop(open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open"));
            }
            // The leader epoch of the first segment's last batch becomes 16384.
            let position = first_positions.last().expect("segment should have batches") + 14;
            assert!(device.corrupt(&first, FileCorruption::FlipBit { position, bit: 6 }));
            model.batches.drain(first_positions.len() - 1..first_positions.len() + second_positions.len());
            for _ in 0..2 {
                let log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
                assert_eq!(base_offsets(&log), offsets(&model), "{is_repaired_first}");
            }
        });
    }
}

#[test]
fn leader_epoch_starts_at_gap_when_its_first_records_are_lost() {
    simulated(1, |disk, device| async move {
        let model = write_log(&disk).await;
        let (lost, _) = &model.batches[5];
        assert!(model.batches[4].0.leader_epoch < lost.leader_epoch);
        let path = segments(&device)[0].clone();
        let position: usize = model.batches[..5].iter().map(|(_, bytes)| bytes.len()).sum();
        assert!(device.corrupt(&path, FileCorruption::FlipBit { position: position as u64 + 30, bit: 0 }));
        // Simulate an epoch that was not checkpointed yet.
        disk.remove_file(&format!("{DIRECTORY}/leader-epoch-checkpoint")).expect("disk is healthy");
        let log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
        let epoch_entry =
            |log: &Log| log.epochs().iter().find(|entry| entry.leader_epoch == lost.leader_epoch).copied();
        assert_eq!(epoch_entry(&log).expect("epoch should be in the cache").start_offset, lost.base_offset);
        // A follower that replicates the log derives the same start offset.
        let sent: Vec<u8> =
            [&model.batches[..5], &model.batches[6..]].concat().into_iter().flat_map(|(_, bytes)| bytes).collect();
        let mut other = Log::create(&disk, "other-0", topic_id(), PartitionIndex(0), tiny_config(), NOW)
            .await
            .expect("log should be created");
        other.append_as_follower(&sent).expect("disk is healthy");
        assert_eq!(epoch_entry(&other).expect("follower should have the epoch").start_offset, lost.base_offset);
    });
}

#[test]
fn retry_is_no_duplicate_when_its_batch_was_lost_above_recovery_point() {
    simulated(1, |disk, device| async move {
        let config = LogConfig { segment_bytes: 100, ..tiny_config() };
        let mut log = create(&disk, config.clone()).await;
        let batches = [producer_batch((7, 0, 0), 1, 0), producer_batch((7, 0, 1), 1, 1), plain_batch(1, 2)];
        for batch in batches.iter().cloned().chain([plain_batch(1, 3)]) {
            leader_append(&mut log, batch, 0).expect("disk is healthy");
        }
        log.close().expect("disk is healthy").await.expect("disk is healthy");
        device.corrupt(&segments(&device)[1], FileCorruption::FlipBit { position: 70, bit: 0 });
        let mut log = open(&disk, config, CHECK_ALL).await.expect("log should open");
        assert_eq!(base_offsets(&log), [0, 2, 3]);
        assert!(!leader_append(&mut log, batches[1].clone(), 1).expect("the retry is appended").duplicate);
    });
}

#[test]
fn retry_is_no_duplicate_when_its_batch_was_lost_inside_segment() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, tiny_config()).await;
        let lost = producer_batch((7, 0, 0), 1, 0);
        for batch in [lost.clone(), plain_batch(1, 1)] {
            leader_append(&mut log, batch, 0).expect("disk is healthy");
        }
        log.close().expect("disk is healthy").await.expect("disk is healthy");
        device.corrupt(&segments(&device)[0], FileCorruption::FlipBit { position: 70, bit: 0 });
        let mut log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
        assert!(!leader_append(&mut log, lost, 1).expect("the retry is appended").duplicate);
    });
}

#[test]
fn recovery_keeps_neighbour_when_corrupt_base_offset_duplicates_it() {
    for corrupt in 1..12 {
        simulated(1, move |disk, device| async move {
            let config = LogConfig { segment_bytes: 1 << 20, ..tiny_config() };
            let mut log = create(&disk, config.clone()).await;
            for at in 0..12 {
                leader_append(&mut log, plain_batch(1, at), 0).expect("disk is healthy");
            }
            log.close().expect("disk is healthy").await.expect("disk is healthy");
            let size = log.size() / 12;
            device.corrupt(&segments(&device)[0], FileCorruption::FlipBit { position: corrupt * size + 7, bit: 0 });
            let log = open(&disk, config, CHECK_ALL).await.expect("log should open");
            assert_eq!(base_offsets(&log), (0..12).filter(|at| *at != corrupt as i64).collect::<Vec<_>>());
        });
    }
}

#[test]
fn recovery_quarantines_corrupt_segment_when_log_is_marked_corrupt() {
    simulated(1, |disk, device| async move {
        let model = write_log(&disk).await;
        device.corrupt(&segments(&device)[1], FileCorruption::FlipBit { position: 80, bit: 1 });
        let mut log = open(&disk, tiny_config(), RecoveryMode::Clean).await.expect("log should open");
        assert_eq!(missing_from(&log), None, "recovery must skip validation after a clean shutdown");
        log.mark_corrupt().expect("disk is healthy");
        log.close().expect("disk is healthy").await.expect("disk is healthy");
        let log = open(&disk, tiny_config(), RecoveryMode::Clean).await.expect("log should open");
        assert_eq!((base_offsets(&log).len(), stray_count(&device)), (BATCHES as usize - 1, 1));
        assert_re_replicates(log, &model).await;
    });
}

#[test]
fn recovery_validates_remaining_segments_after_dropping_batch_that_contradicts_epoch_checkpoint() {
    simulated(1, |disk, device| async move {
        let model = write_log(&disk).await;
        // The last batch of leader epoch 0 gets epoch 2.
        let position = 4 * model.batches[0].1.len() as u64 + 15;
        assert!(device.corrupt(&segments(&device)[0], FileCorruption::FlipBit { position, bit: 1 }));
        // Only a scan finds this flip, in the records of the batch at offset 14.
        assert!(device.corrupt(&segments(&device)[1], FileCorruption::FlipBit { position: 80, bit: 1 }));
        let log = open(&disk, tiny_config(), RecoveryMode::Clean).await.expect("log should open");
        let present = base_offsets(&log);
        assert!(!present.contains(&14) && present.contains(&16), "{present:?}");
        assert_eq!(log.log_end_offset(), model.end());
    });
}

#[test]
fn recovery_keeps_other_segments_when_one_is_missing_empty_or_short() {
    for corruption in
        [FileCorruption::Remove, FileCorruption::LoseTail { length: 0 }, FileCorruption::LoseTail { length: 150 }]
    {
        for recovery in
            [RecoveryMode::Clean, CHECK_ALL, RecoveryMode::Unclean { recovery_point: Offset(BATCHES.into()) }]
        {
            simulated(1, move |disk, device| async move {
                let model = write_log(&disk).await;
                let (path, next) = (segments(&device)[1].clone(), segments(&device)[2].clone());
                let base = |path: &str| {
                    Offset(path[DIRECTORY.len() + 1..][..20].parse().expect("file name should be an offset"))
                };
                assert!(device.corrupt(&path, corruption));
                // An index that does not match must not prevent recovery.
                device.corrupt(&path.replace(".log", ".index"), FileCorruption::LoseTail { length: 0 });
                let log = open(&disk, tiny_config(), recovery).await.expect("log should open");
                let present = base_offsets(&log);
                let from = missing_from(&log).expect("records are missing");
                assert!(base(&path) <= from && from < base(&next), "{corruption:?} {recovery:?}: {from}");
                let others = offsets(&model).into_iter().filter(|offset| !(from.0..base(&next).0).contains(offset));
                assert_eq!(present, others.collect::<Vec<_>>(), "{corruption:?} {recovery:?}");
                assert_eq!(log.log_end_offset(), model.end());
                assert_re_replicates(log, &model).await;
            });
        }
    }
}

#[test]
fn recovery_quarantines_misplaced_segment() {
    for recovery in [RecoveryMode::Clean, CHECK_ALL] {
        simulated(1, move |disk, device| async move {
            let model = write_log(&disk).await;
            let bytes = disk.read(&segments(&device)[1]).expect("disk is healthy");
            let stray = disk.open(&format!("{DIRECTORY}/{:020}.log", 3), OpenMode::CreateNew).expect("disk is healthy");
            stray.append(&bytes).expect("disk is healthy");
            let log = open(&disk, tiny_config(), recovery).await.expect("log should open");
            assert_eq!((base_offsets(&log), stray_count(&device)), (offsets(&model), 1));
        });
    }
}

#[test]
fn overlapping_gaps_count_once_and_are_accepted_separately() {
    simulated(1, |disk, device| async move {
        write_log(&disk).await;
        device.corrupt(&segments(&device)[0], FileCorruption::FlipBit { position: 80, bit: 1 });
        drop(open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open"));
        disk.open(&format!("{DIRECTORY}/{:020}-{:020}.missing", 0, 1), OpenMode::CreateNew).expect("disk is healthy");
        let mut log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
        assert_eq!((log.gaps().len(), log.missing_offsets()), (2, 2));
        for (before, still_missing) in [(1, Some(Offset(0))), (2, None)] {
            let accepted = log.accept_missing(Offset(before)).expect("disk is healthy");
            accepted.expect("records are missing").await.expect("disk is healthy");
            assert_eq!(missing_from(&log), still_missing);
        }
    });
}

#[test]
fn leader_serves_reads_and_appends_after_accepting_gap() {
    simulated(1, |disk, device| async move {
        let model = write_log(&disk).await;
        device.corrupt(&segments(&device)[0], FileCorruption::FlipBit { position: 80, bit: 1 });
        let mut log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
        assert_eq!((missing_from(&log), log.complete_end_offset()), (Some(Offset(0)), Offset(0)));
        log.accept_missing(Offset(i64::MAX))
            .expect("disk is healthy")
            .expect("records are missing")
            .await
            .expect("disk is healthy");
        leader_append(&mut log, plain_batch(2, 0), 9).expect("disk is healthy");
        let read = log.read(Offset(0), log.log_end_offset(), 1, true).expect("in range");
        assert_eq!(read.base_offset, Offset(2), "read must skip the gap");
        log.flush().await.expect("disk is healthy");
        let recovery = RecoveryMode::Unclean { recovery_point: log.recovery_point() };
        drop(log);
        device.power_loss();
        let log = open(&disk, tiny_config(), recovery).await.expect("log should open");
        assert_eq!((missing_from(&log), base_offsets(&log).len()), (None, model.batches.len()));
    });
}

#[test]
fn repair_loses_no_valid_batch_when_interrupted_by_power_loss() {
    for seed in 0..150 {
        simulated(seed, move |disk, device| async move {
            let model = write_log(&disk).await;
            let segment = segments(&device)[seed as usize % 3].clone();
            device.corrupt(&segment, FileCorruption::FlipBit { position: 80, bit: 1 });
            for restart in 0..4 {
                let until = now_ns() + simulation::draw("within", seed, restart) % 12_000_000;
                runtime::select! {
                    log = open(&disk, tiny_config(), CHECK_ALL) => drop(log.expect("log should open")),
                    () = sleep_until_ns(until) => {}
                }
                device.power_loss();
            }
            let log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
            assert_eq!(base_offsets(&log).len(), BATCHES as usize - 1);
            assert!(missing_from(&log).is_some());
            assert_re_replicates(log, &model).await;
        });
    }
}

#[test]
fn recovery_reports_missing_records_when_first_segment_is_lost() {
    for recovery in [RecoveryMode::Clean, CHECK_ALL] {
        simulated(1, move |disk, device| async move {
            let model = write_log(&disk).await;
            device.corrupt(&segments(&device)[0], FileCorruption::Remove);
            for _ in 0..2 {
                let log = open(&disk, tiny_config(), recovery).await.expect("log should open");
                assert_eq!((log.log_start_offset(), missing_from(&log)), (Offset(0), Some(Offset(0))));
                let read = log.read(Offset(0), log.log_end_offset(), 1, true).expect("in range");
                assert!(read.base_offset > Offset(2), "read must skip the lost segment");
                log.flush().await.expect("disk is healthy");
            }
            assert_re_replicates(open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open"), &model).await;
        });
    }
}

#[test]
fn recovery_does_not_report_expired_segments_as_missing_without_log_start_checkpoint() {
    simulated(1, |disk, _device| async move {
        let end = write_log(&disk).await.end();
        let config = LogConfig { retention_ms: 1, ..tiny_config() };
        let mut log = open(&disk, config, RecoveryMode::Clean).await.expect("log should open");
        assert!(log.apply_retention(NOW, end).expect("disk is healthy"));
        log.sync_before_deletion().await.expect("disk is healthy");
        log.delete_segments_below(end).expect("disk is healthy");
        drop(log);
        let log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
        assert_eq!((log.log_start_offset(), log.log_end_offset(), missing_from(&log)), (end, end, None));
    });
}

#[test]
fn recovery_detects_segment_lost_after_earlier_repair() {
    simulated(1, |disk, device| async move {
        let model = write_log(&disk).await;
        device.corrupt(&segments(&device)[0], FileCorruption::FlipBit { position: 150, bit: 1 });
        let mut log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
        log.accept_missing(Offset(i64::MAX))
            .expect("disk is healthy")
            .expect("records are missing")
            .await
            .expect("disk is healthy");
        log.close().expect("disk is healthy").await.expect("disk is healthy");
        let lost = segments(&device)[2].clone();
        device.corrupt(&lost, FileCorruption::Remove);
        for recovery in [RecoveryMode::Clean, RecoveryMode::Unclean { recovery_point: model.end() }] {
            let log = open(&disk, tiny_config(), recovery).await.expect("log should open");
            assert!(missing_from(&log) > Some(Offset(2)), "{recovery:?}: {:?}", missing_from(&log));
        }
    });
}

#[test]
fn log_ignores_gap_below_log_start_offset() {
    simulated(1, |disk, device| async move {
        write_log(&disk).await;
        device.corrupt(&segments(&device)[0], FileCorruption::FlipBit { position: 80, bit: 1 });
        let mut log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
        assert_eq!(missing_from(&log), Some(Offset(0)));
        log.set_log_start_offset(Offset(4)).expect("disk is healthy");
        assert_eq!((missing_from(&log), log.complete_end_offset()), (None, log.log_end_offset()));
    });
}

#[test]
fn recovery_keeps_valid_batches_when_several_are_corrupt() {
    // Corrupt two payloads, a magic byte and a payload, or a payload and a magic byte.
    for (first, second) in [(80, 80), (16, 80), (80, 16)] {
        simulated(1, move |disk, device| async move {
            let model = write_log(&disk).await;
            let size = model.batches[0].1.len() as u64;
            for segment in [0, 2] {
                let path = &segments(&device)[segment];
                device.corrupt(path, FileCorruption::FlipBit { position: first, bit: 1 });
                device.corrupt(path, FileCorruption::FlipBit { position: 2 * size + second, bit: 1 });
            }
            let log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
            let present = base_offsets(&log);
            let lost: Vec<i64> = offsets(&model).into_iter().filter(|offset| !present.contains(offset)).collect();
            assert_eq!(lost, [0, 4, 28, 32], "{first} {second}");
            assert_eq!(missing_from(&log), Some(Offset(0)));
        });
    }
}

#[test]
fn recovery_keeps_valid_batches_between_unreadable_headers() {
    simulated(1, |disk, device| async move {
        let config = LogConfig { segment_bytes: 1 << 20, ..tiny_config() };
        let (mut log, mut model) = (create(&disk, config.clone()).await, LogModel::default());
        for at in 0..60 {
            let batch = plain_batch(2, at);
            model.append(&batch, 0);
            leader_append(&mut log, batch, 0).expect("disk is healthy");
        }
        log.close().expect("disk is healthy").await.expect("disk is healthy");
        let unreadable = [5, 20, 21, 40];
        let size = model.batches[0].1.len() as u64;
        for batch in unreadable {
            device.corrupt(&segments(&device)[0], FileCorruption::FlipBit { position: batch * size + 16, bit: 1 });
        }
        device.corrupt(&segments(&device)[0], FileCorruption::FlipBit { position: 30 * size + 80, bit: 1 });
        let log = open(&disk, config, CHECK_ALL).await.expect("log should open");
        let intact = (0..60).filter(|batch| !unreadable.contains(batch) && *batch != 30).map(|batch| 2 * batch as i64);
        assert_eq!(base_offsets(&log), intact.collect::<Vec<_>>());
    });
}

/// A message with magic 1, the format before Kafka 0.11.
const OLD_MESSAGE: &[u8] = b"\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x1b\xb9\xa7\xb7\xc5\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\xff\xff\xff\xff\x00\x00\x00\x05hello";

#[test]
fn recovery_fails_without_changing_segment_in_legacy_message_format() {
    simulated(1, |disk, device| async move {
        write_log(&disk).await;
        let path = segments(&device)[0].clone();
        let bytes = [OLD_MESSAGE, &disk.read(&path).expect("disk is healthy")].concat();
        let file = disk.open(&path, OpenMode::Existing).expect("disk is healthy");
        file.truncate(0).expect("disk is healthy");
        file.append(&bytes).expect("disk is healthy");
        let error = open(&disk, tiny_config(), CHECK_ALL).await.expect_err("legacy format should be rejected");
        assert!(error.to_string().contains("before Kafka 0.11"), "{error}");
        assert_eq!(disk.read(&path).expect("disk is healthy"), bytes);
    });
}

#[test]
fn cleanly_closed_log_opens_after_bit_flip_in_last_batch_of_segment() {
    for position in 0..99 {
        simulated(1, move |disk, device| async move {
            write_log(&disk).await;
            let path = segments(&device)[1].clone();
            // The last batch of a closed segment, which is read when its index is opened.
            let last = device.written(&path).expect("file should exist").len() as u64 - 99;
            device.corrupt(&path, FileCorruption::FlipBit { position: last + position, bit: (position % 8) as u8 });
            let log = open(&disk, tiny_config(), RecoveryMode::Clean).await.expect("log should open");
            assert_eq!(log.log_end_offset(), Offset(2 * i64::from(BATCHES)));
        });
    }
}

#[test]
fn recovery_prefers_next_segment_when_crash_undid_truncation() {
    simulated(1, |disk, device| async move {
        let model = write_log(&disk).await;
        let (first, second) = (segments(&device)[0].clone(), segments(&device)[1].clone());
        // The first segment overlaps the second with a stale batch from an earlier leader epoch.
        let mut tail = model.batches[7].1.clone();
        protocol::record_batch::patch(&mut tail, model.batches[7].0.base_offset, protocol::ids::LeaderEpoch(0));
        assert_eq!(second[DIRECTORY.len() + 1..][..20].parse::<i64>(), Ok(model.batches[7].0.base_offset.0));
        disk.open(&first, OpenMode::Existing).expect("file should exist").append(&tail).expect("disk is healthy");
        let log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
        assert_eq!((base_offsets(&log), missing_from(&log)), (offsets(&model), None));
        assert_eq!(log.epoch_for(model.batches[7].0.base_offset), Some(model.batches[7].0.leader_epoch));
    });
}

#[test]
fn recovery_drops_only_overwritten_batches_after_misdirected_write() {
    for from in (0..900).step_by(37) {
        simulated(1, move |disk, device| async move {
            let config = gregor_storage::LogConfig { segment_bytes: 1 << 20, ..tiny_config() };
            let (mut log, mut model) = (create(&disk, config.clone()).await, LogModel::default());
            for at in 0..40 {
                model.append(&plain_batch(2, at), 0);
                leader_append(&mut log, plain_batch(2, at), 0).expect("disk is healthy");
            }
            log.flush().await.expect("disk is healthy");
            drop(log);
            // Write a sector with batches from offset 30 on over earlier batches.
            device.corrupt(&segments(&device)[0], FileCorruption::Misdirect { from: 1485 + from, to: 600 });
            let log = open(&disk, config, CHECK_ALL).await.expect("log should open");
            let present = base_offsets(&log);
            let lost: Vec<i64> = offsets(&model).into_iter().filter(|offset| !present.contains(offset)).collect();
            assert!(lost.len() <= 7 && lost.iter().all(|offset| (12..=24).contains(offset)), "{from}: {lost:?}");
            assert_re_replicates(log, &model).await;
        });
    }
}

#[test]
fn recovery_keeps_no_batch_whose_base_offset_was_in_a_lost_sector() {
    let size = plain_batch(2, 0).len();
    // For each of these counts, the sectors end within the first bytes of a batch.
    let splits = (1..40).filter(|sectors| (1..12).contains(&(sectors * 512 % size)));
    for (sectors, compacts) in splits.flat_map(|sectors| [(sectors, false), (sectors, true)]) {
        simulated(1, move |disk, device| async move {
            let config = LogConfig { segment_bytes: 1 << 20, compacts, ..tiny_config() };
            let mut log = create(&disk, config.clone()).await;
            for at in 0..300 {
                leader_append(&mut log, plain_batch(2, at), 0).expect("disk is healthy");
            }
            log.flush().await.expect("disk is healthy");
            drop(log);
            let file = disk.open(&segments(&device)[0], OpenMode::Existing).expect("disk is healthy");
            file.write_at(&vec![0; sectors * 512], 0).expect("disk is healthy");
            let present = base_offsets(&open(&disk, config, CHECK_ALL).await.expect("log should open"));
            let first = (sectors * 512 / size) as i64;
            let is_from = |first| present.iter().copied().eq((first..300).map(|batch| 2 * batch));
            assert!(is_from(first) || is_from(first + 1), "{sectors} sectors, compacts {compacts}: {present:?}");
        });
    }
}

#[test]
fn recovery_keeps_last_batch_at_sector_boundary_when_corrupt_batch_before_it_confirms_its_offset() {
    simulated(1, move |disk, device| async move {
        let size = plain_batch(2, 0).len();
        let last = (2..).find(|batch| (501..512).contains(&(batch * size % 512))).expect("a batch starts there");
        let config = LogConfig { segment_bytes: 1 << 20, compacts: true, ..tiny_config() };
        let mut log = create(&disk, config.clone()).await;
        for at in 0..=last {
            leader_append(&mut log, plain_batch(2, at as i64), 0).expect("disk is healthy");
        }
        log.flush().await.expect("disk is healthy");
        drop(log);
        device.corrupt(&segments(&device)[0], FileCorruption::FlipBit { position: (last * size - 3) as u64, bit: 1 });
        let log = open(&disk, config, CHECK_ALL).await.expect("log should open");
        assert_eq!((base_offsets(&log).last(), log.missing_offsets()), (Some(&(2 * last as i64)), 2));
    });
}

#[test]
fn recovery_keeps_producer_state_when_gap_is_below_log_start() {
    simulated(1, move |disk, device| async move {
        write_log(&disk).await;
        device.corrupt(&segments(&device)[0], FileCorruption::FlipBit { position: 180, bit: 1 });
        let mut log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
        assert!(log.is_missing_records());
        leader_append(&mut log, producer_batch((1, 0, 0), 1, 0), 4).expect("disk is healthy");
        let producers = log.producers().below(Offset(100));
        log.truncate_fully_with_producers(producers).expect("disk is healthy").await.expect("disk is healthy");
        drop(log);
        let log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
        assert!(!log.is_missing_records() && log.producers().get(ProducerId(1)).is_some());
    });
}

#[test]
fn producer_state_survives_power_loss_after_retention_has_deleted_all_segments() {
    for seed in 0..8 {
        simulated(seed, move |disk, device| async move {
            let mut log = create(&disk, LogConfig { retention_ms: 1, ..tiny_config() }).await;
            leader_append(&mut log, producer_batch((1, 0, 0), 1, 0), 0).expect("disk is healthy");
            log.flush().await.expect("disk is healthy");
            assert!(log.apply_retention(NOW, Offset(1)).expect("disk is healthy"));
            log.sync_before_deletion().await.expect("disk is healthy");
            log.delete_segments_below(Offset(1)).expect("disk is healthy").remove(&disk).expect("disk is healthy");
            disk.sync_directory(log.directory()).await.expect("disk is healthy");
            drop(log);
            device.power_loss();
            let log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
            assert!(log.size() == 0 && log.producers().get(ProducerId(1)).is_some(), "seed {seed}");
        });
    }
}

#[test]
fn producer_state_survives_power_loss_at_each_step_of_a_deletion() {
    // The log rolls at its start offset before the sync, after it, or never.
    for (seed, rolls_before, rolls_after) in (0..48).map(|seed| (seed, seed % 3 == 0, seed % 3 == 1)) {
        simulated(seed, move |disk, device| async move {
            let mut log = create(&disk, tiny_config()).await;
            leader_append(&mut log, producer_batch((1, 0, 0), 1, 0), 0).expect("disk is healthy");
            log.set_log_start_offset(Offset(1)).expect("disk is healthy");
            assert!(!rolls_before || log.roll(NOW).expect("disk is healthy"));
            let no_space = seed % 2 == 0;
            device.set_faults(simulation::disk::DiskFaults { no_space, ..Default::default() });
            assert_eq!((log.sync_before_deletion().await.is_err(), log.is_offline()), (no_space, false));
            device.set_faults(Default::default());
            assert!(!rolls_after || log.roll(NOW).expect("disk is healthy"));
            let directory = log.directory().to_owned();
            for step in ["checkpoint", "deletion of the segments"] {
                disk.sync_directory(&directory).await.expect("disk is healthy");
                drop(log);
                device.power_loss();
                let opened = Log::open_from(&disk, &directory, tiny_config(), (CHECK_ALL, Offset(1)), NOW).await;
                log = opened.expect("log should open");
                assert!(log.producers().get(ProducerId(1)).is_some(), "seed {seed}, after the {step}");
                log.sync_before_deletion().await.expect("disk is healthy");
                log.delete_segments_below(Offset(1)).expect("disk is healthy").remove(&disk).expect("disk is healthy");
            }
        });
    }
}

#[test]
fn accepted_gap_stays_accepted_after_restart() {
    // Corruption inside a segment, and in its last batch.
    for position in [80, 6 * 99 + 80] {
        simulated(1, move |disk, device| async move {
            write_log(&disk).await;
            device.corrupt(&segments(&device)[0], FileCorruption::FlipBit { position, bit: 1 });
            let mut log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
            assert!(log.is_missing_records());
            log.accept_missing(Offset(i64::MAX))
                .expect("disk is healthy")
                .expect("records are missing")
                .await
                .expect("disk is healthy");
            log.close().expect("disk is healthy").await.expect("disk is healthy");
            for recovery in
                [RecoveryMode::Clean, CHECK_ALL, RecoveryMode::Unclean { recovery_point: log.log_end_offset() }]
            {
                let log = open(&disk, tiny_config(), recovery).await.expect("log should open");
                assert!(!log.is_missing_records() && !log.gaps().is_empty(), "{position} {recovery:?}");
                assert_eq!(base_offsets(&log).len(), BATCHES as usize - 1);
            }
        });
    }
}

#[test]
fn recovery_accepts_compacted_log_without_marker_file() {
    for recovery in [RecoveryMode::Clean, CHECK_ALL] {
        simulated(1, move |disk, _| async move {
            let mut log = create(&disk, tiny_config()).await;
            for at in [0, 5, 9, 30, 31, 50] {
                let mut batch = plain_batch(1, at);
                protocol::record_batch::patch(&mut batch, Offset(at), protocol::ids::LeaderEpoch(0));
                log.append_as_follower(&batch).expect("disk is healthy");
            }
            log.close().expect("disk is healthy").await.expect("disk is healthy");
            // Kafka writes no such marker file.
            disk.remove_file(&format!("{DIRECTORY}/compacted")).expect("marker file should exist");
            let log = open(&disk, tiny_config(), recovery).await.expect("log should open");
            assert_eq!((base_offsets(&log), log.is_missing_records()), (vec![0, 5, 9, 30, 31, 50], false));
        });
    }
}

#[test]
fn stray_logs_are_counted_and_removed_only_after_their_retention() {
    use gregor_storage::directory::{quarantine, remove_old_strays};
    simulated(1, |disk, _| async move {
        write_log(&disk).await;
        let old = quarantine(&disk, DIRECTORY).await.expect("disk is healthy");
        sleep_until_ns(now_ns() + 1_000_000_000).await;
        let limit = protocol::ids::WallMillis(runtime::time::wall_now());
        write_log(&disk).await;
        let young = quarantine(&disk, DIRECTORY).await.expect("disk is healthy");
        write_log(&disk).await;
        assert_eq!(remove_old_strays(&disk, limit).expect("disk is healthy"), 1);
        assert_eq!([&*old, &*young, DIRECTORY].map(|name| disk.exists(name)), [false, true, true]);
    });
}
