//! Tests of the values that have no checksum: a flipped bit in one removes no other record, and sound values are not
//! mistaken for corrupt ones.

use crate::support::*;
use gregor_storage::{LeaderEpochs, LogConfig, LogError, RecoveryMode};
use protocol::{
    ids::{LeaderEpoch, Offset, WallMillis},
    record_batch::patch,
};
use runtime::{
    disk::{Disk, OpenMode},
    simulation::disk::{FileCorruption, SimDisk},
};

fn compacted() -> LogConfig {
    LogConfig { compacts: true, ..LogConfig::default() }
}

fn path(base: i64, suffix: &str) -> String {
    format!("{DIRECTORY}/{base:020}.{suffix}")
}

/// Returns batches of one record at these offsets.
fn batches_at(offsets: &[i64]) -> Vec<u8> {
    let at = |offset: &i64| {
        let mut batch = plain_batch(1, 0);
        patch(&mut batch, Offset(*offset), LeaderEpoch(0));
        batch
    };
    offsets.iter().flat_map(at).collect()
}

/// Flips a bit of a file. Bits count from the lowest one of the first byte.
fn flip(device: &SimDisk, path: &str, bit: usize) {
    assert!(device.corrupt(path, FileCorruption::FlipBit { position: bit as u64 / 8, bit: (bit % 8) as u8 }));
}

/// Replaces the segments of an empty log, as an operator does who copies them from Kafka.
async fn install(disk: &Disk, segments: &[(i64, &[i64])]) {
    close(create(disk, LogConfig::default()).await).await;
    mark_as_from_kafka(disk).await;
    for (base, offsets) in segments {
        for (suffix, bytes) in [("log", batches_at(offsets)), ("index", Vec::new()), ("timeindex", Vec::new())] {
            disk.write_atomically(&path(*base, suffix), &bytes).await.expect("disk is healthy");
        }
    }
}

#[test]
fn recovery_rejects_only_last_batch_when_its_offsets_have_flipped_bit() {
    // The bits of the base offset and of the last offset delta.
    for bit in (0..64).chain(23 * 8..27 * 8) {
        for recovery in [RecoveryMode::Clean, CHECK_ALL] {
            simulated(1, move |disk, device| async move {
                let mut log = create(&disk, compacted()).await;
                log.append_as_follower(&batches_at(&[0, 1, 2])).expect("disk is healthy");
                if recovery == RecoveryMode::Clean {
                    close(log).await;
                }
                flip(&device, &path(0, "log"), batches_at(&[0, 1]).len() * 8 + bit);
                let log = open(&disk, compacted(), recovery).await.expect("log should open");
                let end = Offset(if recovery == RecoveryMode::Clean { 3 } else { 2 });
                assert_eq!((base_offsets(&log), log.log_end_offset()), (vec![0, 1], end), "bit {bit}");
                assert_eq!(log.is_damaged(), recovery == RecoveryMode::Clean, "bit {bit}");
            });
        }
    }
}

#[test]
fn recovery_drops_last_batch_when_flipped_bit_moves_it_by_its_record_count() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, LogConfig::default()).await;
        log.append_as_follower(&batches_at(&[0, 1, 2])).expect("disk is healthy");
        flip(&device, &path(0, "log"), (batches_at(&[0, 1]).len() + 7) * 8);
        let log = open(&disk, LogConfig::default(), CHECK_ALL).await.expect("log should open");
        assert_eq!((base_offsets(&log), log.log_end_offset()), (vec![0, 1], Offset(2)));
    });
}

#[test]
fn recovery_keeps_last_batch_when_gap_before_it_is_genuine() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, compacted()).await;
        log.append_as_follower(&batches_at(&[0, 1, 6])).expect("disk is healthy");
        log.flush().await.expect("disk is healthy");
        drop(log);
        device.power_loss();
        let log = open(&disk, compacted(), CHECK_ALL).await.expect("log should open");
        assert_eq!(base_offsets(&log), [0, 1, 6]);
    });
}

#[test]
fn recovery_keeps_records_and_epochs_when_leader_epoch_checkpoint_has_flipped_bit() {
    let file = "orders-3/leader-epoch-checkpoint";
    let length = LeaderEpochs::parse("0\n3\n1 0\n2 12\n4 24\n").expect("the text is valid").encode().len();
    // Only the four lowest bits turn a digit into another.
    for bit in (0..length * 8).filter(|bit| bit % 8 < 4) {
        for recovery in [RecoveryMode::Clean, RecoveryMode::Unclean { recovery_point: Offset(36) }] {
            simulated(1, move |disk, device| async move {
                let mut log = create(&disk, tiny_config()).await;
                let mut model = LogModel::default();
                for at in 0..18 {
                    model.append(&plain_batch(2, at), 1 << (at / 6));
                    leader_append(&mut log, plain_batch(2, at), 1 << (at / 6)).expect("disk is healthy");
                }
                close(log).await;
                assert_eq!(device.written(file).map(|bytes| bytes.len()), Some(length));
                flip(&device, file, bit);
                let log = open(&disk, tiny_config(), recovery).await.expect("log should open");
                assert_eq!(LogModel::from_log(&log), model, "bit {bit}");
                assert_eq!(log.epochs(), model.epochs().entries(), "bit {bit}");
            });
        }
    }
}

#[test]
fn log_fails_to_open_when_topic_id_has_flipped_bit() {
    simulated(1, |disk, device| async move {
        create(&disk, tiny_config()).await;
        flip(&device, "orders-3/partition.metadata", "version: 0\ntopic_id: ".len() * 8 + 1);
        assert!(matches!(open(&disk, tiny_config(), CHECK_ALL).await, Err(LogError::Malformed { .. })));
    });
}

#[test]
fn recovery_keeps_segments_when_swap_segment_ends_at_flipped_offset() {
    simulated(1, |disk, _| async move {
        install(&disk, &[(0, &[0, 1]), (2, &[2, 3]), (4, &[4])]).await;
        let swap = disk.open(&path(0, "log.swap"), OpenMode::CreateNew).expect("disk is healthy");
        swap.append(&batches_at(&[1 + 64])).expect("disk is healthy");
        let log = open(&disk, compacted(), CHECK_ALL).await.expect("log should open");
        assert_eq!(base_offsets(&log), [0, 1, 2, 3, 4]);
    });
}

#[test]
fn recovery_completes_swap_that_ends_in_gap_between_segments() {
    simulated(1, |disk, _| async move {
        install(&disk, &[(0, &[0, 1]), (2, &[2, 3]), (10, &[10, 11])]).await;
        let recovery = RecoveryMode::Unclean { recovery_point: Offset(10) };
        drop(open(&disk, LogConfig::default(), recovery).await.expect("log should open"));
        let swap = disk.open(&path(0, "log.swap"), OpenMode::CreateNew).expect("disk is healthy");
        swap.append(&batches_at(&[1, 3])).expect("disk is healthy");
        disk.remove_file(&path(0, "log")).expect("disk is healthy");
        let log = open(&disk, compacted(), recovery).await.expect("log should open");
        assert_eq!((base_offsets(&log), log.segment_count()), (vec![1, 3, 10, 11], 2));
    });
}

#[test]
fn recovery_keeps_all_batches_of_log_that_kafka_compacted() {
    for first in [&[7, 52, 97][..], &[0, 52], &[52]] {
        for recovery in [RecoveryMode::Clean, RecoveryMode::Unclean { recovery_point: Offset(200) }] {
            simulated(1, move |disk, _| async move {
                install(&disk, &[(0, first), (100, &[110, 199]), (200, &[200, 201])]).await;
                let log = open(&disk, LogConfig::default(), recovery).await.expect("log should open");
                assert_eq!(base_offsets(&log), [first, &[110, 199, 200, 201]].concat(), "{recovery:?}");
            });
        }
    }
}

#[test]
fn recovery_completes_swap_from_kafka_that_dropped_its_last_batch() {
    simulated(1, |disk, _| async move {
        install(&disk, &[(0, &[0, 1]), (2, &[2, 3, 4]), (5, &[5, 6])]).await;
        let swap = disk.open(&path(0, "log.swap"), OpenMode::CreateNew).expect("disk is healthy");
        swap.append(&batches_at(&[1, 3])).expect("disk is healthy");
        disk.remove_file(&path(0, "log")).expect("disk is healthy");
        let recovery = RecoveryMode::Unclean { recovery_point: Offset(5) };
        let log = open(&disk, compacted(), recovery).await.expect("log should open");
        assert_eq!((base_offsets(&log), log.is_damaged()), (vec![1, 3, 5, 6], false));
    });
}

#[test]
fn follower_rolls_before_relative_offset_overflows() {
    for offsets in [&[0, 1 << 30, (1 << 31) + 5][..], &[0, 1, 1 << 40, (1 << 40) + 1], &[1 << 40]] {
        simulated(1, move |disk, _| async move {
            let mut log = create(&disk, compacted()).await;
            log.append_as_follower(&batches_at(offsets)).expect("disk is healthy");
            assert_eq!(base_offsets(&log), offsets);
            close(log).await;
            for recovery in [RecoveryMode::Clean, CHECK_ALL] {
                let log = open(&disk, LogConfig::default(), recovery).await.expect("log should open");
                assert_eq!((base_offsets(&log), log.segment_count()), (offsets.to_vec(), 2), "{recovery:?}");
                assert!(!log.is_damaged());
            }
            let mut log = open(&disk, compacted(), CHECK_ALL).await.expect("log should open");
            log.truncate_to(Offset(1)).expect("disk is healthy").await.expect("disk is healthy");
            assert!(log.log_end_offset() <= Offset(1), "{}", log.log_end_offset());
        });
    }
}

/// Writes and closes a log of 100 KB whose records all have timestamp 1024. Returns the size of a batch.
async fn write_equal_timestamps(disk: &Disk) -> usize {
    let mut log = create(disk, LogConfig::default()).await;
    let batch = plain_batch(1, 1024);
    for _ in 0..100_000 / batch.len() {
        leader_append(&mut log, batch.clone(), 0).expect("disk is healthy");
    }
    close(log).await;
    batch.len()
}

#[test]
fn clean_start_skips_middle_of_segment_when_largest_timestamp_comes_early() {
    simulated(1, |disk, device| async move {
        let size = write_equal_timestamps(&disk).await;
        // Recovery would notice this magic byte if it read the header.
        flip(&device, &path(0, "log"), (300 * size + 16) * 8);
        let log = open(&disk, LogConfig::default(), RecoveryMode::Clean).await.expect("log should open");
        assert!(!log.is_damaged());
    });
}

#[test]
fn retention_deletes_segment_on_time_when_time_index_misstates_its_timestamp() {
    let understated = FileCorruption::FlipBit { position: 6, bit: 2 };
    let overstated = FileCorruption::FlipBit { position: 2, bit: 0 };
    for corruption in [understated, overstated, FileCorruption::LoseTail { length: 0 }] {
        simulated(1, move |disk, device| async move {
            write_equal_timestamps(&disk).await;
            assert!(device.corrupt(&path(0, "timeindex"), corruption));
            let config = LogConfig { retention_ms: 1000, ..LogConfig::default() };
            let mut log = open(&disk, config, RecoveryMode::Clean).await.expect("log should open");
            let end = log.log_end_offset();
            assert_eq!(delete_old_segments(&mut log, WallMillis(2024), end), 0);
            assert_eq!(delete_old_segments(&mut log, WallMillis(2025), end), 1);
        });
    }
}

#[test]
fn timestamp_lookup_skips_no_record_when_time_index_has_flipped_bit() {
    simulated(1, |disk, device| async move {
        let config = || LogConfig { index_interval_bytes: 1, ..LogConfig::default() };
        let mut log = create(&disk, config()).await;
        for timestamp in [1024, 1025, 1026] {
            leader_append(&mut log, plain_batch(1, timestamp), 0).expect("disk is healthy");
        }
        close(log).await;
        // The first entry now says that no record before offset 1 has a timestamp above 1.
        flip(&device, &path(0, "timeindex"), 6 * 8 + 2);

        let log = open(&disk, config(), RecoveryMode::Clean).await.expect("log should open");
        let found = search(log.timestamp_lookup(WallMillis(1000), Offset(3))).expect("disk is healthy");
        assert_eq!(found.map(|record| record.offset), Some(Offset(0)));
    });
}

#[test]
fn first_segment_lookup_holds_one_segment_however_many_follow() {
    simulated(1, |disk, _| async move {
        let mut log = create(&disk, tiny_config()).await;
        for timestamp in 0..200 {
            leader_append(&mut log, plain_batch(1, timestamp), 0).expect("disk is healthy");
        }
        assert!(log.segment_count() > 10);

        for timestamp in 0..200 {
            let lookup = log.first_segment_lookup(WallMillis(timestamp), log.log_end_offset());
            assert_eq!(lookup.segment_count(), 1);
            let found = search(lookup).expect("disk is healthy");
            assert_eq!(found.map(|record| record.offset), Some(Offset(timestamp)));
        }
    });
}

#[test]
fn timestamp_lookups_find_first_record_when_time_index_names_later_batch_with_same_timestamp() {
    simulated(1, |disk, device| async move {
        let config = || LogConfig { index_interval_bytes: 1, ..LogConfig::default() };
        let mut log = create(&disk, config()).await;
        for timestamp in [1000, 1000, 1024, 1024] {
            leader_append(&mut log, plain_batch(1, timestamp), 0).expect("disk is healthy");
        }
        close(log).await;
        // The offset of the second entry changes from 2 to 3.
        flip(&device, &path(0, "timeindex"), 23 * 8);

        let log = open(&disk, config(), RecoveryMode::Clean).await.expect("log should open");
        let by_timestamp = log.timestamp_lookup(WallMillis(1024), Offset(4));
        let largest = log.max_timestamp_lookup(Offset(4)).expect("disk is healthy");
        for lookup in [by_timestamp, largest] {
            let found = search(lookup).expect("disk is healthy");
            assert_eq!(found.map(|record| record.offset), Some(Offset(2)));
        }
    });
}
