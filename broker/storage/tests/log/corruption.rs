//! Corruption tests: several faults at once, and the line between damage and a torn write. `damage.rs` has all single
//! faults.

use crate::support::*;
use gregor_storage::{Log, LogConfig, RecoveryMode};
use protocol::{
    compression::Compression,
    ids::{LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence},
    record_batch::{BatchBuilder, batches, crc32c, patch},
};
use runtime::{
    disk::{Disk, OpenMode},
    simulation::{self, disk::FileCorruption, now_ns, sleep_until_ns},
};

const BATCHES: i32 = 18;

/// Writes and closes a log with several segments and leader epochs. Returns its model.
async fn write_log(disk: &Disk) -> LogModel {
    let mut log = create(disk, tiny_config()).await;
    let mut model = LogModel::default();
    for at in 0..BATCHES {
        let batch = plain_batch(2, i64::from(at));
        model.append(&batch, at / 5);
        leader_append(&mut log, batch, at / 5).expect("disk is healthy");
    }
    assert!(log.segment_count() > 2);
    log.close().expect("disk is healthy").await.expect("disk is healthy");
    model
}

fn offsets(model: &LogModel) -> Vec<i64> {
    model.batches.iter().map(|(header, _)| header.base_offset.0).collect()
}

#[test]
fn recovery_keeps_batches_after_gap_when_leader_epoch_before_it_is_corrupt() {
    for is_opened_first in [false, true] {
        simulated(1, move |disk, device| async move {
            let mut model = write_log(&disk).await;
            let starts = |path: &str| -> Vec<u64> {
                let bytes = device.written(path).expect("file should exist");
                let sizes = batches(&bytes).map(|batch| batch.expect("batch is complete").1.len() as u64);
                sizes.scan(0, |end, size| Some(std::mem::replace(end, *end + size))).collect()
            };
            let first = segments(&device)[0].clone();
            let second = segments(&device)[1].clone();
            let first_positions = starts(&first);
            let second_positions = starts(&second);
            for begin in &second_positions {
                assert!(device.corrupt(&second, FileCorruption::FlipBit { position: begin + 30, bit: 0 }));
            }
            if is_opened_first {
                drop(open(&disk, tiny_config(), RecoveryMode::UnknownRecoveryPoint).await.expect("log should open"));
            }
            // The leader epoch of the first segment's last batch becomes 16384.
            let position = first_positions.last().expect("segment should have batches") + 14;
            assert!(device.corrupt(&first, FileCorruption::FlipBit { position, bit: 6 }));
            model.batches.drain(first_positions.len() - 1..first_positions.len() + second_positions.len());
            for _ in 0..2 {
                let log =
                    open(&disk, tiny_config(), RecoveryMode::UnknownRecoveryPoint).await.expect("log should open");
                assert_eq!(base_offsets(&log), offsets(&model), "{is_opened_first}");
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
        let log = open(&disk, tiny_config(), RecoveryMode::UnknownRecoveryPoint).await.expect("log should open");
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
fn damaged_records_below_recovery_point_keep_their_leader_epoch_when_next_one_is_not_checkpointed() {
    simulated(1, |disk, device| async move {
        let config = LogConfig { segment_bytes: 1 << 20, ..tiny_config() };
        let batch = plain_batch(1, 0);
        let mut log = create(&disk, config.clone()).await;
        for _ in 0..3 {
            leader_append(&mut log, batch.clone(), 0).expect("disk is healthy");
        }
        log.flush().await.expect("disk is healthy");
        leader_append(&mut log, batch.clone(), 1).expect("disk is healthy");
        drop(log);

        let path = segments(&device)[0].clone();
        for index in [1, 2] {
            let position = (index * batch.len() + 30) as u64;
            assert!(device.corrupt(&path, FileCorruption::FlipBit { position, bit: 0 }));
        }
        let unclean = RecoveryMode::Unclean { recovery_point: Offset(3) };
        let log = open(&disk, config, unclean).await.expect("log should open");

        assert_eq!(damaged(&log), [1, 2]);
        let starts = Vec::from_iter(log.epochs().iter().map(|entry| (entry.leader_epoch, entry.start_offset)));
        assert_eq!(starts, [(LeaderEpoch(0), Offset(0)), (LeaderEpoch(1), Offset(3))]);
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
            let log = open(&disk, config, RecoveryMode::Unclean { recovery_point: Offset(12) })
                .await
                .expect("log should open");
            assert_eq!(base_offsets(&log), (0..12).filter(|at| *at != corrupt as i64).collect::<Vec<_>>());
        });
    }
}

#[test]
fn recovery_loses_no_valid_batch_when_interrupted_by_power_loss() {
    for seed in 0..150 {
        simulated(seed, move |disk, device| async move {
            let model = write_log(&disk).await;
            let segment = segments(&device)[seed as usize % 2].clone();
            device.corrupt(&segment, FileCorruption::FlipBit { position: 80, bit: 1 });
            for restart in 0..4 {
                let until = now_ns() + simulation::draw("within", seed, restart) % 12_000_000;
                runtime::select! {
                    log = open(&disk, tiny_config(), RecoveryMode::UnknownRecoveryPoint) => drop(log.expect("log should open")),
                    () = sleep_until_ns(until) => {}
                }
                device.power_loss();
            }
            let log = open(&disk, tiny_config(), RecoveryMode::UnknownRecoveryPoint).await.expect("log should open");
            assert_eq!(base_offsets(&log).len(), BATCHES as usize - 1);
            assert_eq!((log.is_read_only(), log.log_end_offset()), (true, model.end()));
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
        assert_eq!((log.log_start_offset(), log.log_end_offset(), log.is_damaged()), (end, end, false));
    });
}

#[test]
fn log_lists_no_damage_below_log_start_offset() {
    simulated(1, |disk, device| async move {
        write_log(&disk).await;
        device.corrupt(&segments(&device)[0], FileCorruption::FlipBit { position: 80, bit: 1 });
        let mut log = open(&disk, tiny_config(), RecoveryMode::UnknownRecoveryPoint).await.expect("log should open");
        assert_eq!(damaged(&log), [0, 1]);
        log.set_log_start_offset(Offset(4)).expect("disk is healthy");
        assert!(log.damage().is_empty());
    });
}

#[test]
fn recovery_keeps_valid_batches_when_several_are_corrupt() {
    // Corrupt two payloads, a CRC and a payload, or a payload and a CRC.
    for (first, second) in [(80, 80), (17, 80), (80, 17)] {
        simulated(1, move |disk, device| async move {
            let model = write_log(&disk).await;
            let size = model.batches[0].1.len() as u64;
            for segment in [0, 2] {
                let path = &segments(&device)[segment];
                device.corrupt(path, FileCorruption::FlipBit { position: first, bit: 1 });
                device.corrupt(path, FileCorruption::FlipBit { position: 2 * size + second, bit: 1 });
            }
            gregor_storage::directory::mark_unrecovered(&disk, DIRECTORY).expect("disk is healthy");
            let log = open(&disk, tiny_config(), RecoveryMode::Unclean { recovery_point: model.end() })
                .await
                .expect("log should open");
            let present = base_offsets(&log);
            let lost: Vec<i64> = offsets(&model).into_iter().filter(|offset| !present.contains(offset)).collect();
            assert_eq!(lost, [0, 4, 28, 32], "{first} {second}");
        });
    }
}

#[test]
fn recovery_keeps_valid_batches_between_unreadable_headers() {
    simulated(1, |disk, device| async move {
        let config = LogConfig { segment_bytes: 1 << 20, index_interval_bytes: 0, ..tiny_config() };
        let mut log = create(&disk, config.clone()).await;
        let mut model = LogModel::default();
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
        let log =
            open(&disk, config, RecoveryMode::Unclean { recovery_point: model.end() }).await.expect("log should open");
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
fn recovery_prefers_next_segment_when_synced_segments_overlap() {
    simulated(1, |disk, device| async move {
        let model = write_log(&disk).await;
        let first = segments(&device)[0].clone();
        let second = segments(&device)[1].clone();
        // The first segment overlaps the second with a stale batch from an earlier leader epoch.
        let mut tail = model.batches[7].1.clone();
        patch(&mut tail, model.batches[7].0.base_offset, LeaderEpoch(0));
        assert_eq!(second[DIRECTORY.len() + 1..][..20].parse::<i64>(), Ok(model.batches[7].0.base_offset.0));
        disk.open(&first, OpenMode::Existing).expect("file should exist").append(&tail).expect("disk is healthy");
        let log = open(&disk, tiny_config(), RecoveryMode::Clean).await.expect("log should open");
        assert_eq!((base_offsets(&log), damaged(&log)), (offsets(&model), vec![]));
        assert_eq!(log.epoch_for(model.batches[7].0.base_offset), Some(model.batches[7].0.leader_epoch));
    });
}

#[test]
fn recovery_keeps_no_batch_whose_base_offset_was_in_a_lost_sector() {
    let size = plain_batch(2, 0).len();
    // For each of these counts, the sectors end within the first bytes of a batch.
    let splits = (1..40).filter(|sectors| (1..12).contains(&(sectors * 512 % size)));
    for (sectors, compacts) in splits.flat_map(|sectors| [(sectors, false), (sectors, true)]) {
        simulated(1, move |disk, device| async move {
            let config = LogConfig { segment_bytes: 1 << 20, index_interval_bytes: 0, compacts, ..tiny_config() };
            let mut log = create(&disk, config.clone()).await;
            for at in 0..300 {
                leader_append(&mut log, plain_batch(2, at), 0).expect("disk is healthy");
            }
            close(log).await;
            let file = disk.open(&segments(&device)[0], OpenMode::Existing).expect("disk is healthy");
            file.write_at(&vec![0; sectors * 512], 0).expect("disk is healthy");
            let present = base_offsets(&open(&disk, config, RecoveryMode::Clean).await.expect("log should open"));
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
        let log = open(&disk, config, RecoveryMode::Unclean { recovery_point: Offset(2 * last as i64 + 2) })
            .await
            .expect("log should open");
        assert_eq!((base_offsets(&log).last(), damaged(&log).len()), (Some(&(2 * last as i64)), 2));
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
fn recovery_accepts_compacted_log_without_marker_file() {
    for recovery in [RecoveryMode::Clean, CHECK_ALL] {
        simulated(1, move |disk, _| async move {
            let mut log = create(&disk, tiny_config()).await;
            for at in [0, 5, 9, 30, 31, 50] {
                let mut batch = plain_batch(1, at);
                patch(&mut batch, Offset(at), LeaderEpoch(0));
                log.append_as_follower(&batch).expect("disk is healthy");
            }
            log.close().expect("disk is healthy").await.expect("disk is healthy");
            mark_as_from_kafka(&disk).await;
            // Kafka writes no such marker file.
            disk.remove_file(&format!("{DIRECTORY}/compacted")).expect("marker file should exist");
            let log = open(&disk, tiny_config(), recovery).await.expect("log should open");
            assert_eq!((base_offsets(&log), log.is_damaged()), (vec![0, 5, 9, 30, 31, 50], false));
        });
    }
}

#[test]
fn stray_logs_are_removed_only_after_their_retention_and_only_copies_are_counted() {
    use gregor_storage::directory::{StrayKind, quarantine, remove_old_strays};
    for (kind, counted) in [(StrayKind::OnlyCopy, 1), (StrayKind::Torn, 0), (StrayKind::Leftover, 0)] {
        simulated(1, move |disk, _| async move {
            write_log(&disk).await;
            let old = quarantine(&disk, DIRECTORY, kind).await.expect("disk is healthy");
            sleep_until_ns(now_ns() + 1_000_000_000).await;
            let limit = protocol::ids::WallMillis(runtime::time::wall_now());
            write_log(&disk).await;
            let young = quarantine(&disk, DIRECTORY, kind).await.expect("disk is healthy");
            write_log(&disk).await;
            assert_eq!(remove_old_strays(&disk, limit).expect("disk is healthy"), counted);
            assert_eq!([&*old, &*young, DIRECTORY].map(|name| disk.exists(name)), [false, true, true]);
        });
    }
}

#[test]
fn lost_first_segment_stays_damage_without_recovery_point() {
    for (is_from_kafka, has_epochs) in [(false, true), (true, true), (false, false), (true, false)] {
        simulated(1, move |disk, device| async move {
            let model = write_log(&disk).await;
            if is_from_kafka {
                mark_as_from_kafka(&disk).await;
            }
            device.corrupt(&segments(&device)[0], FileCorruption::Remove);
            if !has_epochs {
                device.corrupt(&format!("{DIRECTORY}/leader-epoch-checkpoint"), FileCorruption::Remove);
            }
            for recovery in [CHECK_ALL, CHECK_ALL, RecoveryMode::Clean] {
                let log = open(&disk, tiny_config(), recovery).await.expect("log should open");
                assert_eq!((damaged(&log), log.is_read_only()), ((0..14).collect(), false));
                assert_eq!(base_offsets(&log), offsets(&model)[7..]);
                close(log).await;
            }
        });
    }
}

#[test]
fn deleted_records_return_with_their_leader_epochs_when_log_start_offset_is_lost() {
    for (start, epoch_end) in [(12, 12), (4, 10), (0, 10)] {
        simulated(1, move |disk, _| async move {
            write_log(&disk).await;
            let mut log = open(&disk, tiny_config(), RecoveryMode::Clean).await.expect("log should open");
            log.set_log_start_offset(Offset(12)).expect("disk is healthy");
            log.close().expect("disk is healthy").await.expect("disk is healthy");
            let log = Log::open_from(&disk, DIRECTORY, tiny_config(), (RecoveryMode::Clean, Offset(start)), NOW).await;
            let end = log.expect("log should open").end_offset_for(LeaderEpoch(0));
            assert_eq!(end.map(|end| end.end_offset), Some(Offset(epoch_end)));
        });
    }
}

#[test]
fn recovery_verifies_no_closed_segment_when_only_log_start_offset_is_lost() {
    simulated(1, move |disk, device| async move {
        write_log(&disk).await;
        let mut log = open(&disk, tiny_config(), RecoveryMode::Clean).await.expect("log should open");
        log.set_log_start_offset(Offset(12)).expect("disk is healthy");
        log.close().expect("disk is healthy").await.expect("disk is healthy");
        // Only a verification finds a flipped bit in a record.
        let second = &segments(&device)[1];
        let position = device.written(second).expect("file should exist").len() as u64 - 1;
        assert!(device.corrupt(second, FileCorruption::FlipBit { position, bit: 0 }));

        let log = open(&disk, tiny_config(), RecoveryMode::Clean).await.expect("log should open");

        assert!(!log.is_damaged());
        assert_eq!(log.end_offset_for(LeaderEpoch(0)).map(|end| end.end_offset), Some(Offset(10)));
    });
}

#[test]
fn missing_first_segment_is_damage_unless_log_start_offset_has_passed_it() {
    for (start, lost) in [(0, 0..14), (4, 4..14), (14, 0..0)] {
        simulated(1, move |disk, device| async move {
            write_log(&disk).await;
            let first = segments(&device)[0].replace(".log", ".");
            for path in
                device.files().iter().filter(|path| path.starts_with(&first) || path.ends_with("epoch-checkpoint"))
            {
                device.corrupt(path, FileCorruption::Remove);
            }
            let opened = Log::open_from(&disk, DIRECTORY, tiny_config(), (CHECK_ALL, Offset(start)), NOW).await;
            assert_eq!(damaged(&opened.expect("log should open")), Vec::from_iter(lost.clone()));
            let without_start = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
            assert_eq!(damaged(&without_start), Vec::from_iter(lost), "the leader epochs are stored again");
        });
    }
}

#[test]
fn empty_log_keeps_its_start_when_checkpoints_are_lost_one_after_the_other() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, tiny_config()).await;
        log.truncate_fully_and_start_at(Offset(14)).expect("disk is healthy").await.expect("disk is healthy");
        log.recovery_point_stored(Offset(14), Offset::ZERO);
        close(log).await;
        assert!(device.corrupt(&format!("{DIRECTORY}/leader-epoch-checkpoint"), FileCorruption::Remove));
        for start in [14, 0] {
            let opened = Log::open_from(&disk, DIRECTORY, tiny_config(), (CHECK_ALL, Offset(start)), NOW).await;
            assert_eq!(opened.expect("log should open").log_start_offset(), Offset(14));
        }
    });
}

#[test]
fn first_segment_that_kafka_has_deleted_from_log_of_gregor_is_no_damage() {
    simulated(1, |disk, device| async move {
        write_log(&disk).await;
        let mut log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
        log.set_log_start_offset(Offset(14)).expect("disk is healthy");
        let lines: Vec<_> =
            log.epochs().iter().map(|it| format!("{} {}\n", it.leader_epoch, it.start_offset)).collect();
        drop(log);
        let path = format!("{DIRECTORY}/leader-epoch-checkpoint");
        let text = format!("0\n{}\n{}", lines.len(), lines.concat());
        disk.write_atomically(&path, text.as_bytes()).await.expect("disk is healthy");
        device.corrupt(&segments(&device)[0], FileCorruption::Remove);
        let log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
        assert_eq!((log.log_start_offset(), log.is_damaged()), (Offset(14), false));
    });
}

#[test]
fn synced_batch_below_truncation_is_not_cut() {
    simulated(1, |disk, device| async move {
        let recovery = RecoveryMode::Unclean { recovery_point: write_log(&disk).await.end() };
        let mut log = open(&disk, tiny_config(), recovery).await.expect("log should open");
        log.truncate_to(Offset(4)).expect("disk is healthy").await.expect("disk is healthy");
        device.corrupt(&segments(&device)[0], FileCorruption::FlipBit { position: 180, bit: 1 });
        assert_eq!(damaged(&open(&disk, tiny_config(), recovery).await.expect("log should open")), [2, 3]);
    });
}

#[test]
fn scrub_reports_neighbours_with_same_wrong_leader_epoch() {
    simulated(1, |disk, device| async move {
        write_log(&disk).await;
        let mut log = open(&disk, tiny_config(), RecoveryMode::Clean).await.expect("log should open");
        for batch in [3, 4] {
            device.corrupt(&segments(&device)[0], FileCorruption::FlipBit { position: batch * 99 + 15, bit: 0 });
        }
        scrub(&mut log);
        assert_eq!(damaged(&log), [6, 7, 8, 9]);
    });
}

fn batch_with_value(value: &[u8]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.push(NOW, None, Some(value), &[]);
    builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE).to_vec()
}

/// Returns a batch whose start has the CRC of the whole and a length that differs in one bit, with a batch behind it.
fn batch_with_forged_batch() -> Vec<u8> {
    let mut batch = batch_with_value(&[1; 1100]);
    let mut forged = plain_batch(1, 0);
    patch(&mut forged, Offset(1), LeaderEpoch(0));
    let inner = batch.len() - 1024;
    let size = batch.len();
    batch[inner..][..forged.len()].copy_from_slice(&forged);
    // All bytes that end with their own CRC and the same last byte have the same CRC.
    for end in [inner, size] {
        let crc = crc32c(&batch[21..end - 5]);
        batch[end - 5..end].copy_from_slice(&u64::from(crc).to_le_bytes()[..5]);
    }
    let crc = crc32c(&batch[21..]);
    assert_eq!(crc, crc32c(&batch[21..inner]));
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch
}

#[test]
fn recovery_accepts_no_batch_from_record_of_torn_batch() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, LogConfig::default()).await;
        leader_append(&mut log, batch_with_forged_batch(), 0).expect("disk is healthy");
        device.corrupt(&segments(&device)[0], FileCorruption::LoseTail { length: 512 });
        let log = open(&disk, LogConfig::default(), CHECK_ALL).await.expect("log should open");
        assert_eq!((log.is_damaged(), log.log_end_offset()), (false, Offset(0)));
    });
}

#[test]
fn scrub_accepts_no_batch_from_record_of_damaged_batch() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, LogConfig::default()).await;
        leader_append(&mut log, batch_with_forged_batch(), 0).expect("disk is healthy");
        leader_append(&mut log, plain_batch(5, 0), 0).expect("disk is healthy");
        let file = disk.open(&segments(&device)[0], runtime::disk::OpenMode::Existing).expect("disk is healthy");
        file.write_at(&[0], 1000).expect("disk is healthy");
        scrub(&mut log);
        assert_eq!(damaged(&log), [0]);
    });
}
