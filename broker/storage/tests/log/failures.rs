//! Tests with disk errors, corrupt files and invalid batches.

use crate::support::*;
use gregor_storage::{
    AppendError, Log, LogConfig, LogError, LogSlice, ReadError, RecoveryMode, producer_state::ProducerError,
};
use protocol::{
    compression::Compression,
    ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, WallMillis},
    record_batch::{BatchBuilder, BatchError},
};
use runtime::{
    disk::{Disk, OpenMode},
    simulation::{
        SimOptions,
        disk::{DiskFaults, FileCorruption},
    },
};
use std::{
    future::{Future, poll_fn},
    pin::Pin,
    task::Poll,
    time::Duration,
};

#[test]
fn log_goes_offline_after_failed_append() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, tiny_config()).await;
        leader_append(&mut log, plain_batch(2, 0), 0).expect("disk is healthy");
        device.set_faults(DiskFaults { short_write: 1000, ..DiskFaults::default() });
        assert!(matches!(leader_append(&mut log, plain_batch(2, 0), 0), Err(AppendError::Log(LogError::Io { .. }))));
        device.set_faults(DiskFaults::default());
        assert!(log.is_offline());
        assert!(matches!(
            leader_append(&mut log, plain_batch(2, 0), 0),
            Err(AppendError::Log(LogError::Offline { .. }))
        ));
        assert!(matches!(log.append_as_follower(&plain_batch(2, 0)), Err(AppendError::Log(LogError::Offline { .. }))));
        assert!(matches!(log.truncate_to(Offset(0)), Err(LogError::Offline { .. })));
        assert!(matches!(log.close(), Err(LogError::Offline { .. })));
        assert_eq!(log.log_end_offset(), Offset(2), "earlier appends must remain readable");
        assert_eq!(LogModel::from_log(&log).batches.len(), 1);
        let log = open(&disk, tiny_config(), RecoveryMode::Unclean { recovery_point: Offset(0) })
            .await
            .expect("log should open");
        assert_eq!(log.log_end_offset(), Offset(2));
    });
}

#[test]
fn log_goes_offline_unchanged_when_full_truncation_fails() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, tiny_config()).await;
        leader_append(&mut log, plain_batch(2, 0), 0).expect("disk is healthy");
        device.set_faults(DiskFaults { offline: true, ..DiskFaults::default() });
        assert!(log.truncate_fully_and_start_at(Offset(50)).is_err());
        assert!(log.is_offline());
        assert_eq!(log.log_end_offset(), Offset(2));
    });
}

#[test]
fn truncation_removes_nothing_without_space_for_its_marker() {
    for fully in [false, true] {
        simulated(1, move |disk, device| async move {
            let mut log = create(&disk, tiny_config()).await;
            leader_append(&mut log, plain_batch(2, 0), 0).expect("disk is healthy");
            log.flush().await.expect("disk is healthy");
            device.set_faults(DiskFaults { no_space: true, ..DiskFaults::default() });
            let task = if fully { log.truncate_fully_and_start_at(Offset(0)) } else { log.truncate_to(Offset(0)) };
            assert!(task.is_err() && log.is_offline());
            device.set_faults(DiskFaults::default());
            let recovery = RecoveryMode::Unclean { recovery_point: Offset(2) };
            let log = open(&disk, tiny_config(), recovery).await.expect("log should open");
            assert_eq!((log.log_end_offset(), log.is_damaged()), (Offset(2), false));
        });
    }
}

#[test]
fn log_goes_offline_after_failed_fsync() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, tiny_config()).await;
        leader_append(&mut log, plain_batch(2, 0), 0).expect("disk is healthy");
        device.set_faults(DiskFaults { sync_error: 1000, ..DiskFaults::default() });
        assert!(matches!(log.flush().await, Err(LogError::Io { .. })));
        device.set_faults(DiskFaults::default());
        assert!(leader_append(&mut log, plain_batch(2, 0), 0).is_err());
        assert_eq!(log.recovery_point(), Offset(0));
    });
}

#[test]
fn rejected_batch_leaves_log_unchanged() {
    simulated(1, |disk, _| async move {
        let mut log = create(&disk, tiny_config()).await;
        let mut model = LogModel::default();
        let first = producer_batch((1, 0, 0), 2, 0);
        model.append(&first, 3);
        leader_append(&mut log, first, 3).expect("disk is healthy");

        let gap = leader_append(&mut log, producer_batch((1, 0, 5), 2, 0), 3);
        let expected = ProducerError::OutOfOrderSequence {
            producer_id: ProducerId(1),
            last: protocol::ids::Sequence(1),
            got: protocol::ids::Sequence(5),
        };
        assert!(matches!(gap, Err(AppendError::Producer(error)) if error == expected));
        assert!(matches!(
            leader_append(&mut log, plain_batch(200, 0), 3),
            Err(AppendError::TooLarge { limit: 700, .. })
        ));

        let again = LogModel::default().append(&plain_batch(1, 0), 3);
        let out_of_order = BatchError::OutOfOrderOffset { expected: Offset(2), got: Offset(0) };
        assert!(matches!(log.append_as_follower(&again), Err(AppendError::Invalid(error)) if error == out_of_order));
        let mut flipped = model.clone().append(&plain_batch(1, 0), 3);
        *flipped.last_mut().expect("bytes") ^= 1;
        assert!(matches!(log.append_as_follower(&flipped), Err(AppendError::Invalid(BatchError::BadCrc { .. }))));
        let older = model.clone().append(&plain_batch(1, 0), 2);
        let regressed = log.append_as_follower(&older);
        assert!(matches!(
            regressed,
            Err(AppendError::LeaderEpochDecreased { last: LeaderEpoch(3), got: LeaderEpoch(2) })
        ));
        assert_matches_model(&log, &model);
    });
}

#[test]
fn log_rejects_appends_until_deletion_of_truncated_segments_is_durable() {
    simulated(1, |disk, _| async move {
        let mut log = create(&disk, tiny_config()).await;
        for at in 0..20 {
            leader_append(&mut log, plain_batch(3, at), 0).expect("disk is healthy");
        }
        let task = log.truncate_to(Offset(6)).expect("disk is healthy");
        assert!(matches!(
            leader_append(&mut log, plain_batch(3, 0), 0),
            Err(AppendError::Log(LogError::SyncPending { .. }))
        ));
        task.await.expect("disk is healthy");
        leader_append(&mut log, plain_batch(3, 0), 0).expect("log should accept appends");
    });
}

#[test]
fn recovery_tolerates_missing_and_corrupt_indexes() {
    let corruptions = [
        FileCorruption::Remove,
        FileCorruption::LoseTail { length: 9 },
        FileCorruption::LoseTail { length: 0 },
        FileCorruption::FlipBit { position: 0, bit: 6 },
        FileCorruption::FlipBit { position: 5, bit: 3 },
        FileCorruption::FlipBit { position: 2, bit: 1 },
    ];
    for corruption in corruptions {
        for suffix in ["index", "timeindex"] {
            for recovery in [RecoveryMode::Clean, RecoveryMode::Unclean { recovery_point: Offset(0) }] {
                simulated(1, move |disk, device| async move {
                    let mut log = create(&disk, tiny_config()).await;
                    let mut model = LogModel::default();
                    for at in 0..40 {
                        let batch = producer_batch((1, 0, at * 2), 2, i64::from(at));
                        model.append(&batch, 0);
                        leader_append(&mut log, batch, 0).expect("disk is healthy");
                    }
                    log.close().expect("disk is healthy").await.expect("disk is healthy");
                    let files: Vec<_> = device.files().into_iter().filter(|path| path.ends_with(suffix)).collect();
                    assert!(files.iter().filter(|path| device.corrupt(path, corruption)).count() > 3);
                    let log = open(&disk, tiny_config(), recovery).await.expect("log should open");
                    assert_matches_model(&log, &model);
                    for timestamp in 0..40 {
                        let found = search(log.timestamp_lookup(protocol::ids::WallMillis(timestamp), model.end()));
                        // A time index entry that is too low only slows the lookup; one that is too high is detected or
                        // rebuilt.
                        if suffix == "index" || corruption == FileCorruption::Remove {
                            assert!(found.expect("log is intact").is_some());
                        }
                    }
                });
            }
        }
    }
}

#[test]
fn recovery_rebuilds_producer_state_and_epochs_and_ignores_unknown_files() {
    for corruption in
        [FileCorruption::Remove, FileCorruption::LoseTail { length: 0 }, FileCorruption::LoseTail { length: 3 }]
    {
        for recovery in [RecoveryMode::Clean, RecoveryMode::Unclean { recovery_point: Offset(0) }] {
            simulated(1, move |disk, device| async move {
                let mut log = create(&disk, tiny_config()).await;
                let mut model = LogModel::default();
                for at in 0..40 {
                    let batch = producer_batch((1, 0, at * 2), 2, i64::from(at));
                    model.append(&batch, at / 10);
                    leader_append(&mut log, batch, at / 10).expect("disk is healthy");
                }
                log.close().expect("disk is healthy").await.expect("disk is healthy");
                drop(log);
                let unknown_files =
                    [format!("{DIRECTORY}/notes.txt"), format!("{DIRECTORY}/0.log.bak"), "README".to_owned()];
                for path in &unknown_files {
                    disk.open(path, OpenMode::CreateNew)
                        .expect("disk is healthy")
                        .append(b"mine")
                        .expect("disk is healthy");
                }
                disk.create_directory(&format!("{DIRECTORY}/00000000000000000000.log.d")).expect("disk is healthy");
                let small = |path: &String| path.ends_with(".snapshot") || path.ends_with("leader-epoch-checkpoint");
                let files: Vec<_> = device.files().into_iter().filter(small).collect();
                assert!(files.iter().filter(|path| device.corrupt(path, corruption)).count() > 3);
                for _ in 0..2 {
                    assert_matches_model(&open(&disk, tiny_config(), recovery).await.expect("log should open"), &model);
                    assert!(
                        unknown_files
                            .iter()
                            .all(|path| disk.read(path).expect("unknown file should be kept") == b"mine")
                    );
                    assert!(disk.exists(&format!("{DIRECTORY}/00000000000000000000.log.d")));
                }
            });
        }
    }
}

#[test]
fn recovery_ignores_corrupt_segments_below_checkpointed_log_start_offset() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, tiny_config()).await;
        for at in 0..40 {
            leader_append(&mut log, plain_batch(3, at), 0).expect("disk is healthy");
        }
        log.flush().await.expect("disk is healthy");
        let recovery_point = log.recovery_point();
        let segments: Vec<_> = device.files().into_iter().filter(|path| path.ends_with(".log")).collect();
        drop(log);
        let base =
            |path: &str| Offset(path[DIRECTORY.len() + 1..][..20].parse().expect("file name should be an offset"));
        let start = base(&segments[3]).plus(1);
        assert!(
            device.corrupt(&segments[1], FileCorruption::Remove)
                && device.corrupt(&segments[2], FileCorruption::LoseTail { length: 7 })
        );
        let start_state = (RecoveryMode::Unclean { recovery_point }, start);
        for _ in 0..2 {
            let log = Log::open_from(&disk, DIRECTORY, tiny_config(), start_state, NOW).await.expect("log should open");
            assert_eq!((log.log_start_offset(), log.log_end_offset()), (start, Offset(120)));
            assert_eq!(log.segment_count(), segments.len() - 3);
        }
    });
}

#[test]
fn recovery_rebuilds_leader_epochs_when_checkpoint_is_lost() {
    for recovery in [RecoveryMode::Clean, RecoveryMode::Unclean { recovery_point: Offset(60) }] {
        simulated(1, move |disk, device| async move {
            let mut log = create(&disk, tiny_config()).await;
            let mut model = LogModel::default();
            for at in 0..40 {
                let batch = plain_batch(2, at);
                model.append(&batch, at as i32 / 9);
                leader_append(&mut log, batch, at as i32 / 9).expect("disk is healthy");
            }
            log.close().expect("disk is healthy").await.expect("disk is healthy");
            assert!(device.corrupt("orders-3/leader-epoch-checkpoint", FileCorruption::Remove));
            let log = open(&disk, tiny_config(), recovery).await.expect("log should open");
            assert_matches_model(&log, &model);
        });
    }
}

#[test]
fn log_fails_to_open_when_partition_metadata_is_corrupt() {
    simulated(1, |disk, device| async move {
        create(&disk, tiny_config()).await;
        assert!(device.corrupt("orders-3/partition.metadata", FileCorruption::FlipBit { position: 0, bit: 0 }));
        let opened = open(&disk, tiny_config(), RecoveryMode::Clean).await;
        assert!(matches!(opened, Err(LogError::Malformed { .. })));
        let again = gregor_storage::Log::create(
            &disk,
            DIRECTORY,
            topic_id(),
            protocol::ids::PartitionIndex(3),
            tiny_config(),
            NOW,
        )
        .await;
        assert!(matches!(again, Err(LogError::AlreadyExists { .. })));
    });
}

#[test]
fn log_detects_retries_of_last_five_batches_after_restart() {
    simulated(1, |disk, _| async move {
        let mut log = create(&disk, tiny_config()).await;
        for at in 0..9 {
            leader_append(&mut log, producer_batch((1, 0, at), 1, 0), 0).expect("disk is healthy");
        }
        log.close().expect("disk is healthy").await.expect("disk is healthy");
        let mut log = open(&disk, tiny_config(), RecoveryMode::Clean).await.expect("log should open");
        for at in 4..9 {
            let again = leader_append(&mut log, producer_batch((1, 0, at), 1, 0), 0).expect("retry should be accepted");
            assert_eq!((again.base_offset, again.duplicate), (Offset(i64::from(at)), true));
        }
    });
}

#[test]
fn mutant_loses_producer_state_after_last_snapshot() {
    let options = SimOptions { mutant: Some("producer-state-not-rebuilt".to_owned()), ..SimOptions::default() };
    let outcome = run_with(1, options, |disk, _| async move {
        let mut log = create(&disk, tiny_config()).await;
        leader_append(&mut log, producer_batch((1, 0, 0), 1, 0), 0).expect("disk is healthy");
        let log = {
            drop(log);
            open(&disk, tiny_config(), RecoveryMode::Unclean { recovery_point: Offset(0) })
                .await
                .expect("log should open")
        };
        assert_eq!(log.producers().get(ProducerId(1)), None);
    });
    outcome.result.expect("scenario should pass");
    assert_eq!(outcome.diverged.get("producer-state-not-rebuilt"), Some(&1));
}

/// Reads and validates the whole log in chunks of `chunk_bytes` bytes. Returns the bytes, or the first error.
fn read_all(log: &Log, chunk_bytes: usize) -> Result<Vec<u8>, ReadError> {
    let mut bytes = Vec::new();
    let mut at = Offset(0);
    while at < log.log_end_offset() {
        let found = log.read(at, log.log_end_offset(), chunk_bytes, true)?;
        found.check()?;
        assert!(found.next_offset > at, "{found:?}");
        bytes.extend(found.slice.read().expect("disk is healthy"));
        at = found.next_offset;
    }
    Ok(bytes)
}

/// Reads and validates the batch that contains an offset.
fn read_batch(log: &Log, at: i64) -> Result<LogSlice, ReadError> {
    let found = log.read(Offset(at), log.log_end_offset(), 1, true)?;
    found.check()?;
    Ok(found)
}

#[test]
fn read_detects_every_bit_flip_in_closed_segment() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, tiny_config()).await;
        let mut model = LogModel::default();
        for (at, epoch) in (0..20).map(|at| (at, if at < 3 { 0 } else { 2 + at / 10 })) {
            let batch = producer_batch((1, 0, at * 2), 2, i64::from(at));
            model.append(&batch, epoch);
            leader_append(&mut log, batch, epoch).expect("disk is healthy");
        }
        log.flush().await.expect("disk is healthy");
        assert!(log.segment_count() > 1, "{} bytes", log.size());
        assert_eq!(read_all(&log, 1).expect("data should be valid"), model.bytes());
        assert_eq!(read_all(&log, 1 << 20).expect("data should be valid"), model.bytes());
        let originals: Vec<LogSlice> = (0..40).map(|at| read_batch(&log, at).expect("data should be valid")).collect();
        let bytes: Vec<Vec<u8>> = originals.iter().map(|batch| batch.slice.read().expect("disk is healthy")).collect();
        let files = device.files().into_iter().filter(|path| path.ends_with(".log"));
        let mut closed: Vec<String> = files.collect();
        closed.pop().expect("log should have an active segment");
        let bits = closed.iter().flat_map(|path| {
            let size = device.written(path).expect("segment should exist").len() as u64;
            (0..size * 8).map(move |bit| (path, bit / 8, (bit % 8) as u8))
        });
        for (path, position, bit) in bits {
            device.corrupt(path, FileCorruption::FlipBit { position, bit });
            for chunk_bytes in [1, 1 << 20] {
                match read_all(&log, chunk_bytes) {
                    Err(ReadError::Log(error)) => assert!(error.is_corruption(), "{error}"),
                    other => panic!("bit {bit} of byte {position} of {path}: {other:?}"),
                }
            }
            // A read at any offset returns either the original batch or an error.
            for (at, (original, bytes)) in (0..).zip(originals.iter().zip(&bytes)) {
                let Ok(found) = read_batch(&log, at) else { continue };
                let offsets = |batch: &LogSlice| (batch.base_offset, batch.next_offset);
                assert_eq!(offsets(&found), offsets(original), "bit {bit} of byte {position} of {path}, offset {at}");
                assert_eq!(&found.slice.read().expect("disk is healthy"), bytes);
            }
            device.corrupt(path, FileCorruption::FlipBit { position, bit });
        }
        assert_eq!(read_all(&log, 1).expect("restored log should be valid"), model.bytes());
    });
}

/// Returns a batch with one record of 1 MiB.
fn large_batch() -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.push(WallMillis(0), None, Some(&vec![7; 1 << 20]), &[]);
    builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE).to_vec()
}

/// Creates a truncated log whose checkpointed recovery point is above its log end offset.
async fn log_with_stale_recovery_point(disk: &Disk) -> Log {
    let mut log = create(disk, LogConfig { segment_bytes: 2 << 20, ..tiny_config() }).await;
    for at in 0..50 {
        leader_append(&mut log, plain_batch(3, at), 0).expect("disk is healthy");
    }
    log.flush().await.expect("disk is healthy");
    log.recovery_point_stored(log.recovery_point(), Offset::ZERO);
    log.truncate_to(Offset(2)).expect("disk is healthy").await.expect("disk is healthy");
    log
}

#[test]
fn segment_awaiting_flush_rejects_appends_beyond_hard_limit() {
    simulated(1, |disk, _| async move {
        let mut log = log_with_stale_recovery_point(&disk).await;
        let error = (0..99)
            .find_map(|_| leader_append(&mut log, large_batch(), 0).err())
            .expect("segment should reach its hard limit");
        assert!(matches!(error, AppendError::Log(LogError::SyncPending { .. })), "{error}");
        assert_eq!((log.is_offline(), log.segment_count(), log.size() >> 20), (false, 1, 31));
        log.flush().await.expect("disk is healthy");
        leader_append(&mut log, large_batch(), 0).expect("log should roll after the flush");
        assert_eq!(log.segment_count(), 2);
    });
}

#[test]
fn follower_appends_prefix_that_fits_segment_awaiting_flush() {
    simulated(1, |disk, _| async move {
        let mut log = log_with_stale_recovery_point(&disk).await;
        let mut model = LogModel::default();
        let sent: Vec<Vec<u8>> = (0..40).map(|_| model.append(&large_batch(), 1)).collect();
        let appended = log.append_as_follower(&sent.concat()).expect("a prefix should fit");
        assert_eq!((appended.last_offset, log.segment_count()), (Offset(30), 1));
        assert!(log.append_as_follower(&sent[31..].concat()).is_err());
        log.flush().await.expect("disk is healthy");
        log.append_as_follower(&sent[31..].concat()).expect("log should roll after the flush");
        assert_eq!(log.log_end_offset(), Offset(40));
    });
}

#[test]
fn log_goes_offline_when_fsync_fails_after_caller_cancelled() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, tiny_config()).await;
        leader_append(&mut log, plain_batch(2, 0), 0).expect("disk is healthy");
        device.set_faults(DiskFaults { sync_error: 1000, ..DiskFaults::default() });
        let mut flush = log.flush();
        assert!(poll_fn(|context| Poll::Ready(Pin::new(&mut flush).poll(context).is_pending())).await);
        drop(flush);
        runtime::time::sleep(Duration::from_secs(9)).await;
        device.set_faults(DiskFaults::default());
        assert!(log.is_offline());
        assert!(matches!(log.close(), Err(LogError::Offline { .. })));
    });
}

#[test]
fn retention_uses_file_modification_time_when_records_have_no_timestamp() {
    simulated(1, |disk, _| async move {
        let config = LogConfig { retention_ms: 1000, ..tiny_config() };
        let mut log = create(&disk, config.clone()).await;
        leader_append(&mut log, plain_batch(1, -1), 0).expect("disk is healthy");
        let written = runtime::time::wall_now();
        log.close().expect("disk is healthy").await.expect("disk is healthy");
        drop(log);
        for (later, deleted) in [(900, 0), (1100, 1)] {
            let now = WallMillis(written + later);
            let log = Log::open_from(&disk, DIRECTORY, config.clone(), (RecoveryMode::Clean, Offset::ZERO), now).await;
            let mut log = log.expect("log should open after a clean shutdown");
            assert_eq!(delete_old_segments(&mut log, now, Offset(1)), deleted);
            log.close().expect("disk is healthy").await.expect("disk is healthy");
        }
    });
}

#[test]
fn truncated_records_do_not_reappear_before_newer_ones_after_power_loss() {
    for seed in 0..60 {
        simulated(seed, move |disk, device| async move {
            let recovery = RecoveryMode::Unclean { recovery_point: Offset::ZERO };
            let mut log = create(&disk, tiny_config()).await;
            for at in 0..10 {
                leader_append(&mut log, plain_batch(2, at), 0).expect("disk is healthy");
            }
            // Simulate kernel writeback of all files, without a flush by the log.
            for path in device.files() {
                disk.open(&path, OpenMode::Existing).expect("file should exist").sync().await.expect("disk is healthy");
            }
            log.truncate_to(Offset(18)).expect("disk is healthy").await.expect("disk is healthy");
            leader_append(&mut log, plain_batch(2, 10), 1).expect("disk is healthy");
            if seed % 2 == 0 {
                drop(log);
                log = open(&disk, tiny_config(), recovery).await.expect("log should open");
            }
            log.roll(WallMillis(0)).expect("disk is healthy");
            leader_append(&mut log, plain_batch(2, 11), 1).expect("disk is healthy");
            disk.sync_directory(DIRECTORY).await.expect("disk is healthy");
            drop(log);
            device.power_loss();
            let log = open(&disk, tiny_config(), recovery).await.expect("log should open");
            let epochs: Vec<i32> =
                LogModel::from_log(&log).batches.iter().skip(9).map(|(header, _)| header.leader_epoch.0).collect();
            assert_ne!(epochs, [0, 1], "seed {seed}");
        });
    }
}

#[test]
fn producer_snapshots_survive_earlier_failed_fsync() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, tiny_config()).await;
        for sequence in 0..30 {
            leader_append(&mut log, producer_batch((1, 0, sequence), 1, 0), 0).expect("disk is healthy");
        }
        drop(log);

        let mut snapshots = device.files();
        snapshots.retain(|path| path.ends_with(".snapshot"));
        assert!(!snapshots.is_empty(), "the log has rolled");
        device.set_faults(DiskFaults { sync_error: 1000, ..DiskFaults::default() });
        for path in &snapshots {
            assert!(disk.open(path, OpenMode::Existing).expect("the file exists").sync().await.is_err());
        }
        device.set_faults(DiskFaults::default());

        let recovery = RecoveryMode::Unclean { recovery_point: Offset(0) };
        let log = open(&disk, tiny_config(), recovery).await.expect("log should open");
        log.flush().await.expect("disk is healthy");
        drop(log);
        let contents = || snapshots.iter().map(|path| disk.read(path).expect("the file exists")).collect::<Vec<_>>();
        let flushed = contents();
        device.power_loss();
        assert_eq!(contents(), flushed);
    });
}

#[test]
fn batches_appended_after_truncation_survive_earlier_failed_fsync() {
    simulated(1, |disk, device| async move {
        let mut log = log_with_stale_recovery_point(&disk).await;
        let recovery = RecoveryMode::Unclean { recovery_point: Offset(150) };
        leader_append(&mut log, plain_batch(3, 0), 1).expect("disk is healthy");
        log.flush().await.expect("disk is healthy");
        for at in 1..10 {
            leader_append(&mut log, plain_batch(3, at), 1).expect("disk is healthy");
        }
        let model = LogModel::from_log(&log);
        device.set_faults(DiskFaults { sync_error: 1000, ..DiskFaults::default() });
        assert!(log.flush().await.is_err());
        device.set_faults(DiskFaults::default());
        drop(log);
        // After the failed fsync, the page cache still serves the unwritten data until the power fails.
        let mut log = open(&disk, tiny_config(), recovery).await.expect("log should open");
        log.flush().await.expect("disk is healthy");
        log.recovery_point_stored(log.recovery_point(), Offset::ZERO);
        drop(log);
        assert!(!device.files().iter().any(|path| path.ends_with("truncated")));
        device.power_loss();
        let log = open(&disk, tiny_config(), RecoveryMode::Unclean { recovery_point: model.end() })
            .await
            .expect("log should open");
        assert_eq!(LogModel::from_log(&log), model);
    });
}
