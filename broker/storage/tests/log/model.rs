//! Model-based tests: a log behaves like an in-memory list of batches.

use crate::support::*;
use gregor_storage::{LogConfig, ReadError, RecoveryMode};
use proptest::prelude::*;
use protocol::{
    ids::{LeaderEpoch, Offset, WallMillis},
    record_batch::{TimestampType, check_crc},
};

#[derive(Clone, Debug)]
enum Step {
    LeaderAppend { producer: i64, records: usize, timestamp: i64 },
    FollowerAppend { batches: Vec<usize>, epoch_bump: i32, timestamp: i64 },
    Truncate { percent: i64 },
    Roll,
    Flush,
    Reopen { clean: bool },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        6 => (-1..3i64, 1..6usize, 0..500i64).prop_map(|(producer, records, timestamp)| Step::LeaderAppend { producer, records, timestamp }),
        3 => (proptest::collection::vec(1..6usize, 1..5), 0..2i32, 0..500i64)
            .prop_map(|(batches, epoch_bump, timestamp)| Step::FollowerAppend { batches, epoch_bump, timestamp }),
        1 => (0..100i64).prop_map(|percent| Step::Truncate { percent }),
        1 => Just(Step::Roll),
        1 => Just(Step::Flush),
        1 => any::<bool>().prop_map(|clean| Step::Reopen { clean }),
    ];
    proptest::collection::vec(step, 1..40)
}

/// Applies the steps to a log and to the model, and asserts after each step that they agree.
async fn run_steps(disk: runtime::disk::Disk, steps: Vec<Step>) {
    let mut log = create(&disk, tiny_config()).await;
    let mut model = LogModel::default();
    let mut epoch = 0;
    for step in steps {
        match step {
            Step::LeaderAppend { producer, records, timestamp } => {
                let last = log
                    .producers()
                    .get(protocol::ids::ProducerId(producer))
                    .and_then(|entry| entry.last_batch().copied());
                let sequence = if producer < 0 { -1 } else { last.map_or(0, |batch| batch.last_sequence.0 + 1) };
                let batch = producer_batch((producer, if producer < 0 { -1 } else { 0 }, sequence), records, timestamp);
                let base_offset = model.end();
                model.append(&batch, epoch);
                let appended = leader_append(&mut log, batch.clone(), epoch).expect("disk is healthy");
                assert_eq!((appended.base_offset, appended.last_offset), (base_offset, model.end().plus(-1)));
                if producer >= 0 {
                    let again = leader_append(&mut log, batch, epoch).expect("retry should be accepted");
                    assert_eq!(
                        (again.base_offset, again.last_offset, again.duplicate),
                        (base_offset, appended.last_offset, true)
                    );
                }
            }
            Step::FollowerAppend { batches, epoch_bump, timestamp } => {
                epoch += epoch_bump;
                let written: Vec<u8> =
                    batches.iter().flat_map(|records| model.append(&plain_batch(*records, timestamp), epoch)).collect();
                log.append_as_follower(&written).expect("disk is healthy");
            }
            Step::Truncate { percent } => {
                let offset = Offset(model.end().0 * percent / 100);
                model.truncate(offset);
                log.truncate_to(offset).expect("disk is healthy").await.expect("disk is healthy");
                epoch += 1;
            }
            Step::Roll => {
                log.roll(NOW).expect("disk is healthy");
            }
            Step::Flush => {
                log.flush().await.expect("disk is healthy");
                assert_eq!(log.recovery_point(), model.end());
            }
            Step::Reopen { clean } => {
                let recovery = if clean {
                    log.close().expect("disk is healthy").await.expect("disk is healthy");
                    RecoveryMode::Clean
                } else {
                    RecoveryMode::Unclean { recovery_point: log.recovery_point() }
                };
                drop(log);
                log = open(&disk, tiny_config(), recovery).await.expect("log should open");
            }
        }
        assert_matches_model(&log, &model);
    }
    check_reads(&log, &model);
}

/// Asserts that reads from every offset, and timestamp lookups, agree with the model.
fn check_reads(log: &gregor_storage::Log, model: &LogModel) {
    let end = model.end();
    for from in 0..=end.0 {
        let from = Offset(from);
        for (bound, max_bytes) in
            [(end, 1), (end, 250), (end, 1 << 20), (Offset(from.0 + 3), 1 << 20), (Offset(end.0 * 2 / 3), 400)]
        {
            let read = log.read(from, bound, max_bytes, true).expect("in range");
            let bytes = read.slice.read().expect("disk is healthy");
            let first_index = model
                .batches
                .iter()
                .position(|(header, _)| header.last_offset() >= from)
                .unwrap_or(model.batches.len());
            let wanted = model.batches[first_index..].iter().take_while(|(header, _)| header.last_offset() < bound);
            let wanted: Vec<u8> = wanted.flat_map(|(_, bytes)| bytes.clone()).collect();
            assert!(wanted.starts_with(&bytes), "read from {from} to {bound} must return a prefix of the model");
            assert_eq!(
                bytes.is_empty(),
                wanted.is_empty(),
                "read from {from} to {bound} must return at least one batch if any exists"
            );
            let first = model.batches.get(first_index).map_or(0, |(_, bytes)| bytes.len());
            assert!(bytes.len() <= max_bytes.max(first));
            assert!(read.next_offset <= bound.max(from));
        }
    }
    assert!(matches!(log.read(end.plus(1), end.plus(2), 10, true), Err(ReadError::OutOfRange { .. })));
    for timestamp in [0, 100, 250, 499, 600] {
        let first = model.batches.iter().find_map(|(header, bytes)| {
            let records = protocol::record_batch::records(bytes, 1 << 20).expect("batch is valid");
            let found = records.into_iter().find(|record| record.timestamp >= WallMillis(timestamp))?;
            Some((found.offset, found.timestamp, header.leader_epoch))
        });
        let found = search(log.timestamp_lookup(WallMillis(timestamp), end)).expect("disk is healthy");
        assert_eq!(
            found.map(|found| (found.offset, found.timestamp, found.leader_epoch)),
            first,
            "timestamp {timestamp}"
        );
    }
    let largest = model.batches.iter().map(|(header, _)| header.max_timestamp).max();
    let found = log.max_timestamp_lookup(end).and_then(search).expect("disk is healthy");
    assert_eq!(found.map(|found| found.timestamp), largest);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(150))]
    #[test]
    fn log_matches_model_under_random_operations(steps in steps(), seed: u64) {
        simulated(seed, |disk, _| run_steps(disk, steps));
    }
}

#[test]
fn log_reads_closed_segments_through_index_files() {
    simulated(1, |disk, _| async move {
        let config = LogConfig { segment_bytes: 20_000, index_interval_bytes: 300, ..LogConfig::default() };
        let mut log = create(&disk, config.clone()).await;
        let mut model = LogModel::default();
        for at in 0..1500 {
            let batch = plain_batch(1 + at % 3, at as i64 % 500);
            model.append(&batch, 0);
            leader_append(&mut log, batch, 0).expect("disk is healthy");
        }
        assert!(log.segment_count() > 5);
        for step in (0..model.end().0).step_by(37) {
            let read = log.read(Offset(step), model.end(), 5000, true).expect("in range");
            assert!(read.base_offset <= Offset(step) && Offset(step) < read.next_offset);
            let first = model.batches.partition_point(|(header, _)| header.last_offset() < Offset(step));
            let next = model.batches.partition_point(|(header, _)| header.last_offset() < read.next_offset);
            let wanted: Vec<u8> = model.batches[first..next].iter().flat_map(|(_, bytes)| bytes.clone()).collect();
            assert_eq!(read.slice.read().expect("disk is healthy"), wanted, "read from {step}");
            assert!(wanted.len() <= 5000, "read from {step} returned {} bytes", wanted.len());
            assert!(
                read.ends_segment || wanted.len() + model.batches[next].1.len() > 5000,
                "read from {step} stopped after {} bytes, although the next batch fits",
                wanted.len()
            );
        }
        assert_matches_model(&log, &model);
        log.close().expect("disk is healthy").await.expect("disk is healthy");
        let log = open(&disk, config, RecoveryMode::Clean).await.expect("log should open");
        assert_matches_model(&log, &model);
    });
}

#[test]
fn leader_sets_log_append_time_and_recomputes_crc() {
    simulated(1, |disk, _| async move {
        let config = LogConfig { message_timestamp_type: TimestampType::LogAppendTime, ..tiny_config() };
        let mut log = create(&disk, config).await;
        let appended = leader_append(&mut log, plain_batch(3, 5), 0).expect("disk is healthy");
        assert_eq!(appended.log_append_time, Some(NOW));
        let (header, bytes) = LogModel::from_log(&log).batches.remove(0);
        assert_eq!((header.max_timestamp, header.timestamp_type()), (NOW, TimestampType::LogAppendTime));
        check_crc(&header, &bytes).expect("CRC should be recomputed");
        let found = search(log.timestamp_lookup(NOW, Offset(3)))
            .expect("disk is healthy")
            .expect("lookup should find a record");
        assert_eq!((found.offset, found.timestamp), (Offset(0), NOW));
    });
}

#[test]
fn new_leader_checkpoints_epoch_at_log_end_offset() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, tiny_config()).await;
        leader_append(&mut log, plain_batch(3, 5), 1).expect("disk is healthy");
        log.assign_epoch(LeaderEpoch(4)).expect("disk is healthy");
        log.flush().await.expect("disk is healthy");
        assert!(device.durable("orders-3/leader-epoch-checkpoint").is_some_and(|file| file.ends_with(b"\n1 0\n4 3\n")));
        assert_eq!(log.end_offset_for(LeaderEpoch(1)).map(|end| end.end_offset), Some(Offset(3)));
        assert_eq!(log.end_offset_for(LeaderEpoch(4)).map(|end| end.end_offset), Some(Offset(3)));
        // The epoch has no records, so a truncation at or past the log end offset removes it.
        assert!(log.truncate_to(Offset(10)).expect("disk is healthy").is_done());
        assert_eq!(log.latest_epoch(), Some(LeaderEpoch(1)));
    });
}

#[test]
fn retention_deletes_old_segments_only_below_high_watermark() {
    simulated(1, |disk, _| async move {
        let config = LogConfig { retention_ms: 1000, ..tiny_config() };
        let mut log = create(&disk, config).await;
        for at in 0..30 {
            leader_append(&mut log, plain_batch(3, at), 0).expect("disk is healthy");
        }
        assert!(log.segment_count() > 3);
        let high_watermark = Offset(20);
        let deleted = delete_old_segments(&mut log, WallMillis(5000), high_watermark);
        assert!(deleted > 0 && log.log_start_offset() > Offset(0) && log.log_start_offset() <= high_watermark);
        assert_eq!(
            log.epochs()[0].start_offset,
            log.log_start_offset(),
            "first epoch must start at the log start offset"
        );
        assert!(matches!(log.read(Offset(0), Offset(90), 100, true), Err(ReadError::OutOfRange { .. })));
        delete_old_segments(&mut log, WallMillis(5000), Offset(90));
        assert_eq!((log.log_start_offset(), log.log_end_offset(), log.size()), (Offset(90), Offset(90), 0));
        leader_append(&mut log, plain_batch(3, 5000), 0).expect("log should accept appends");
        assert_eq!(log.log_end_offset(), Offset(93));
    });
}

#[test]
fn retention_keeps_at_least_retention_bytes() {
    simulated(1, |disk, _| async move {
        let config = LogConfig { retention_bytes: 1500, ..tiny_config() };
        let mut log = create(&disk, config).await;
        for at in 0..60 {
            leader_append(&mut log, plain_batch(3, at), 0).expect("disk is healthy");
        }
        let high_watermark = log.log_end_offset();
        delete_old_segments(&mut log, NOW, high_watermark);
        assert!((1500..1500 + 700).contains(&log.size()), "{}", log.size());
    });
}

#[test]
fn full_truncation_restarts_log_at_given_offset() {
    simulated(1, |disk, _| async move {
        let mut log = create(&disk, tiny_config()).await;
        for at in 0..20 {
            leader_append(&mut log, producer_batch((1, 0, at * 3), 3, 0), 2).expect("disk is healthy");
        }
        log.truncate_fully_and_start_at(Offset(500)).expect("disk is healthy").await.expect("disk is healthy");
        assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(500), Offset(500)));
        assert_eq!((log.latest_epoch(), log.producers().iter().count()), (None, 0));
        let mut model = LogModel { start_offset: Offset(500), ..LogModel::default() };
        let batch = model.append(&plain_batch(2, 0), 5);
        log.append_as_follower(&batch).expect("disk is healthy");
        assert_matches_model(&log, &model);
        let log = open(&disk, tiny_config(), RecoveryMode::Unclean { recovery_point: Offset(0) })
            .await
            .expect("log should open");
        assert_matches_model(&log, &model);
    });
}

#[test]
fn deleted_partition_is_renamed_until_removal() {
    simulated(1, |disk, _| async move {
        let mut log = create(&disk, tiny_config()).await;
        leader_append(&mut log, plain_batch(2, 0), 0).expect("disk is healthy");
        let name = log.mark_deleted().expect("disk is healthy");
        assert!(leader_append(&mut log, plain_batch(2, 0), 0).is_err());
        let listed = gregor_storage::directory::list(&disk).expect("disk is healthy");
        assert_eq!(listed, [(name.clone(), gregor_storage::directory::SubdirectoryKind::Deleted)]);
        gregor_storage::directory::remove(&disk, &name).expect("disk is healthy");
        gregor_storage::directory::remove(&disk, &name).expect("removal should be idempotent");
        assert_eq!(gregor_storage::directory::list(&disk).expect("disk is healthy"), []);
        create(&disk, tiny_config()).await;
    });
}
