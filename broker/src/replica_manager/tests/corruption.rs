//! Tests of log corruption: replicas with a flipped bit on disk.

use super::*;
use crate::partition::{
    position::{FetchOrigin, FetchPosition, IsolationLevel},
    replica::fetching::{FetchAttempt, FetchError, FetchLimits, LogReadResult},
};
use futures_util::FutureExt;
use metadata::record::ConfigResource;
use protocol::internal::{DamageReport, RepairStatus};
use simulated::FileCorruption;

/// The first segment of topic 1.
const FIRST_SEGMENT: &str = "orders-0/00000000000000000000.log";

fn read(partition: &Arc<Partition>, from: i64) -> Result<LogReadResult, FetchError> {
    let position = FetchPosition { current_leader_epoch: None, fetch_offset: Offset(from), last_fetched_epoch: None };
    let reader = FetchOrigin::Consumer { isolation: IsolationLevel::ReadUncommitted, leader_only: true };
    let limits = FetchLimits { bytes_max: 1 << 20, at_least_one: true };
    let mut fetched = partition.locked().fetch(&position, &reader, limits, FetchAttempt::First)?;
    partition
        .verify(runtime::disk::DiskWork::Read, &mut fetched)
        .now_or_never()
        .expect("the data is in the page cache")
        .map(|()| fetched)
}

/// Returns a broker that leads topic 1 as the only ISR member, with a flipped bit in the first of several segments.
async fn corrupt_leader() -> (Fixture, Arc<Partition>) {
    let mut fixture = Fixture::registered().await;
    let resource = ConfigResource::Topic("orders".into());
    fixture.publish(&[Record::Config { resource, name: "segment.bytes".into(), value: Some("1024".into()) }]);
    fixture.create_topic(1, 1);
    let partition = fixture.await_leader(1).await;
    (0..60).for_each(|_| append(&partition));
    read(&partition, 0).expect("the log is still intact");
    fixture.disk.corrupt(FIRST_SEGMENT, FileCorruption::FlipBit { position: 200, bit: 3 });
    assert_eq!(sent_assignments(&mut fixture).len(), 1, "the broker has reported the replica's directory");
    (fixture, partition)
}

/// Returns the directory assignments that the broker has queued for the controller since the last call.
fn sent_assignments(fixture: &mut Fixture) -> Vec<DirectoryId> {
    let assignments = &mut fixture.channels.as_mut().expect("the broker is started").assignments;
    std::iter::from_fn(|| assignments.try_recv().ok()).map(|assigned| assigned.directory).collect()
}

async fn settle() {
    time::sleep(Duration::from_millis(500)).await;
}

#[test]
fn fetch_returns_valid_batches_before_corrupt_one() {
    run(|| async {
        let (broker, partition) = corrupt_leader().await;
        let records = read(&partition, 0).expect("two batches are valid").records.expect("records");
        assert_eq!((records.next_offset, records.slice.length), (Offset(2), 2 * 73));
        assert!(partition.locked().is_damaged());
        // The base offset of the second batch becomes 3. The CRC does not cover that field.
        broker.disk.corrupt(FIRST_SEGMENT, FileCorruption::FlipBit { position: 73 + 7, bit: 1 });
        assert_eq!(read(&partition, 0).expect("one batch is valid").records.expect("records").next_offset, Offset(1));
    });
}

/// Lets the repair of a replica run, and returns what it then reports.
async fn repair(fixture: &Fixture, partition: &Arc<Partition>) -> Option<DamageReport> {
    fixture.partitions().start_rebuild(partition);
    time::sleep(Duration::from_secs(2)).await;
    partition.locked().damage_report()
}

fn waiting(status: RepairStatus, is_read_only: bool) -> Option<DamageReport> {
    Some(DamageReport { offsets: [(2, 3)].map(|(from, to)| Offset(from)..Offset(to)).into(), is_read_only, status })
}

#[test]
fn only_replica_serves_other_records_and_keeps_damage_until_operator_accepts_loss() {
    run(|| async {
        let (mut fixture, partition) = corrupt_leader().await;
        assert_eq!(read(&partition, 2).unwrap_err().error_code(), ErrorCode::KafkaStorageError);
        assert_eq!(repair(&fixture, &partition).await, waiting(RepairStatus::NoIntactCopy, false));
        append(&partition);
        assert_eq!([1, 2, 3, 60].map(|offset| read(&partition, offset).is_ok()), [true, false, true, true]);
        assert!(sent_assignments(&mut fixture).is_empty() && fixture.partitions().failed_directories().is_empty());

        partition.locked().accept_data_loss().unwrap();
        assert_eq!(repair(&fixture, &partition).await, None);
        let records = read(&partition, 0).unwrap().records.unwrap().slice.read().unwrap();
        let counts = protocol::record_batch::batches(&records).map(|batch| batch.unwrap().0.record_count);
        assert_eq!(counts.take(4).collect::<Vec<_>>(), [1, 1, 0, 1]);
        append(&partition);
        assert_eq!(partition.status().log_end_offset, Offset(62));
        let directories = fixture.directories();
        assert!(directories.len() == 2 && directories[1].ends_with("-stray"), "{directories:?}");
    });
}

#[test]
fn damage_that_recovery_finds_keeps_later_records_and_makes_log_read_only() {
    run(|| async {
        let (mut fixture, _) = corrupt_leader().await;
        fixture.partitions().shutdown(None).await;
        storage::directory::mark_unrecovered(&Disk::simulated(fixture.disk.clone()), "orders-0").unwrap();
        fixture.start().await;
        fixture.register();
        let partition = fixture.await_leader(1).await;
        assert_eq!(repair(&fixture, &partition).await, waiting(RepairStatus::NoIntactCopy, true));
        assert!(try_append(&partition).is_err() && read(&partition, 59).unwrap().records.is_some());
        partition.locked().accept_data_loss().unwrap();
        assert_eq!(repair(&fixture, &partition).await, None);
        append(&partition);
    });
}

#[test]
fn repair_resumes_after_restart() {
    run(|| async {
        let (mut fixture, partition) = corrupt_leader().await;
        read(&partition, 2).unwrap_err();
        repair(&fixture, &partition).await;
        fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
        time::sleep(Duration::from_secs(2)).await;
        fixture.start().await;
        fixture.register();
        let partition = fixture.await_leader(1).await;
        assert_eq!(repair(&fixture, &partition).await, waiting(RepairStatus::NoIntactCopy, false));
    });
}

#[test]
fn unopenable_log_is_kept_while_partition_has_no_leader() {
    run(|| async {
        let mut fixture = Fixture::registered().await;
        fixture.create_topic(1, 1);
        append(&fixture.await_leader(1).await);
        fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
        fixture.disk.corrupt("orders-0/partition.metadata", FileCorruption::FlipBit { position: 3, bit: 1 });
        fixture.start().await;
        fixture.publish(&[leader_change(1, None, &[])]);
        fixture.register();
        settle().await;
        assert!(fixture.partitions().get(tp(1)).is_none());
        assert_eq!(fixture.directories(), ["orders-0"], "the log may be the only copy");
        assert_eq!(sent_assignments(&mut fixture), [DirectoryId::LOST]);
        assert_eq!(fixture.partitions().without_log().into_iter().collect::<Vec<_>>(), [tp(1)]);
        fixture.partitions().write_recovery_points(0).await;
        let disk = Disk::simulated(fixture.disk.clone());
        let points = Checkpoint::read(&disk, storage::checkpoint::RECOVERY_POINT).expect("the checkpoint is readable");
        assert!(points.get("orders", PartitionIndex(0)) > Some(Offset::ZERO), "the log's recovery point is kept");
    });
}

#[test]
fn synced_batch_is_not_cut_when_one_record_of_the_log_end_is_lost() {
    let flip = FileCorruption::FlipBit { position: 30, bit: 1 };
    let checkpoint = storage::checkpoint::RECOVERY_POINT;
    let snapshot = "orders-0/00000000000000000001.snapshot";
    for (file, loss, clean_in) in [
        (checkpoint, FileCorruption::Remove, None),
        (checkpoint, flip, None),
        (snapshot, FileCorruption::Remove, Some(BrokerEpoch(7))),
    ] {
        run(move || async move {
            let mut fixture = Fixture::registered().await;
            fixture.create_topic(1, 1);
            append(&fixture.await_leader(1).await);
            fixture.partitions().shutdown(clean_in).await;
            assert!(fixture.disk.corrupt(FIRST_SEGMENT, flip));
            assert!(fixture.disk.corrupt(file, loss));
            fixture.start().await;
            assert!(fixture.disk.written(checkpoint).is_some());
            let status = fixture.partitions().replicas.lock().unclaimed[&tp(1)].status();
            assert_eq!(status.log_end_offset, Offset(1));
        });
    }
}

#[test]
fn unopenable_log_does_not_block_recreated_topic() {
    run(|| async {
        let mut fixture = Fixture::registered().await;
        fixture.create_topic(1, 1);
        append(&fixture.await_leader(1).await);
        fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
        fixture.disk.corrupt("orders-0/partition.metadata", FileCorruption::FlipBit { position: 3, bit: 1 });
        fixture.start().await;
        fixture.register();
        settle().await;
        fixture.delete_topic(1);
        fixture.create_topic(2, 1);
        assert_eq!(fixture.await_leader(2).await.status().log_end_offset, Offset(0));
    });
}

#[test]
fn replica_gets_log_when_removed_and_added_back_during_creation() {
    let replicas = |replicas: &[i32]| with_replicas(leader_change(1, Some(2), &[2]), replicas);
    let away = replicas(&[2]);
    let back = replicas(&[1, 2]);
    run(|| async move {
        let mut fixture = Fixture::registered().await;
        fixture.create_topic(1, 2);
        time::sleep(Duration::from_micros(20)).await;
        fixture.publish(&[away]);
        fixture.publish(&[back]);
        settle().await;
        assert!(fixture.partitions().get(tp(1)).is_some());
        assert!(fixture.partitions().without_log().is_empty());
    });
}

#[test]
fn removed_replica_is_quarantined_after_unclean_election() {
    for (isr, kept) in [(&[2][..], true), (&[1, 2], false)] {
        run(move || async move {
            let mut fixture = Fixture::registered().await;
            fixture.create_topic(1, 1);
            append(&fixture.await_leader(1).await);
            // Broker 1 was the only ISR member. It receives all later changes in one metadata update.
            fixture.publish(&[
                leader_change(1, Some(isr[0]), isr),
                with_replicas(leader_change(1, Some(2), &[2]), &[2]),
                leader_change(1, Some(2), &[2]),
            ]);
            assert!(fixture.partitions().get(tp(1)).is_none());
            let directories = fixture.directories();
            assert_eq!(directories.iter().any(|name| name.ends_with("-stray")), kept, "{directories:?}");
        });
    }
}

fn has_file(fixture: &Fixture, name: &str) -> bool {
    fixture.disk.files().iter().any(|path| path == name)
}

#[test]
fn unrecovered_marker_survives_clean_shutdowns_until_log_is_recovered() {
    run(|| async {
        let mut fixture = Fixture::registered().await;
        fixture.create_topic(1, 1);
        append(&fixture.await_leader(1).await);
        for clean in [None, Some(BrokerEpoch(7)), Some(BrokerEpoch(8))] {
            fixture.partitions().shutdown(clean).await;
            if clean.is_none() {
                fixture.disk.corrupt("orders-0/partition.metadata", FileCorruption::FlipBit { position: 3, bit: 1 });
            }
            fixture.start().await;
            assert!(fixture.disk.durable("orders-0/unrecovered").is_some());
        }
        fixture.partitions().shutdown(Some(BrokerEpoch(9))).await;
        fixture.disk.corrupt("orders-0/partition.metadata", FileCorruption::FlipBit { position: 3, bit: 1 });
        fixture.start().await;
        assert!(!has_file(&fixture, "orders-0/unrecovered"));
    });
}

/// Returns a broker whose only log of topic 1 has one record and cannot be opened.
async fn unopenable(others: Vec<simulated::SimDisk>) -> Fixture {
    let mut fixture = Fixture::registered().await;
    fixture.create_topic(1, 1);
    append(&fixture.await_leader(1).await);
    fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
    fixture.disk.corrupt("orders-0/partition.metadata", FileCorruption::FlipBit { position: 3, bit: 1 });
    fixture.other_disks = others;
    fixture.start().await;
    fixture.publish(&[leader_change(1, None, &[])]);
    fixture.register();
    settle().await;
    fixture
}

#[test]
fn unopenable_log_is_not_replaced_by_empty_log_in_another_directory() {
    run(|| async {
        let fixture = unopenable(vec![simulated::SimDisk::new(2)]).await;
        fixture.partitions().prefer_directory("orders", PartitionIndex(0), 1);
        time::sleep(Duration::from_secs(15)).await;
        assert!(fixture.partitions().get(tp(1)).is_none());
    });
}

#[test]
fn unopenable_log_is_quarantined_after_topic_deletion() {
    run(|| async {
        let mut fixture = unopenable(Vec::new()).await;
        fixture.partitions().quarantine_unassigned(0).await;
        assert_eq!(fixture.directories(), ["orders-0"]);
        fixture.delete_topic(1);
        fixture.partitions().quarantine_unassigned(0).await;
        let directories = fixture.directories();
        assert!(directories.len() == 1 && directories[0].ends_with("-stray"), "{directories:?}");
    });
}

#[test]
fn load_keeps_records_when_log_start_checkpoint_has_flipped_bit() {
    run(|| async {
        let mut fixture = Fixture::registered().await;
        fixture.create_topic(1, 1);
        let partition = fixture.await_leader(1).await;
        (0..5).for_each(|_| append(&partition));
        drop(partition.locked().delete_records(Some(Offset(1))).expect("the broker leads"));
        fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
        // The offset 1 becomes 9.
        let flip = FileCorruption::FlipBit { position: "0\n2\norders 0 ".len() as u64, bit: 3 };
        assert!(fixture.disk.corrupt(storage::checkpoint::LOG_START, flip));
        fixture.start().await;
        let status = fixture.partitions().replicas.lock().unclaimed[&tp(1)].status();
        assert_eq!((status.log_start_offset, status.log_end_offset), (Offset(0), Offset(5)));
    });
}

#[test]
fn load_reports_log_that_backup_has_replaced_with_its_checkpoints() {
    run(|| async {
        let mut fixture = Fixture::registered().await;
        fixture.create_topic(1, 1);
        let partition = fixture.await_leader(1).await;
        append(&partition);
        fixture.partitions().write_recovery_points(0).await;
        let paths = fixture.disk.files().into_iter().filter(|path| path.contains("orders") || path.contains("point"));
        let backup: Vec<_> = paths.map(|path| (fixture.disk.written(&path).unwrap(), path)).collect();
        append(&partition);
        fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;

        for path in fixture.disk.files().iter().filter(|path| path.starts_with("orders-0/")) {
            fixture.disk.corrupt(path, FileCorruption::Remove);
        }
        for (bytes, path) in backup {
            Disk::simulated(fixture.disk.clone()).write_atomically(&path, &bytes).await.unwrap();
        }
        assert_eq!(fixture.start().await, Some(BrokerEpoch(7)));
        assert_eq!(fixture.corrupt_logs, [("orders".to_owned(), tp(1).partition)]);
    });
}

#[test]
fn read_for_copy_at_log_end_is_out_of_range_and_no_damage() {
    run(|| async {
        let mut fixture = Fixture::registered().await;
        fixture.create_topic(1, 1);
        let partition = fixture.await_leader(1).await;
        append(&partition);
        assert_eq!(partition.read_for_copy(Offset(1)..Offset(2)).await.err(), Some(ErrorCode::OffsetOutOfRange));
        assert!(!partition.locked().is_damaged());
    });
}

#[test]
fn missing_first_segment_needs_repair_only_in_compacted_or_internal_topic_and_does_not_stop_retention() {
    let cases =
        [("orders", "delete", false), ("orders", "compact,delete", true), ("__share_group_state", "delete", true)];
    for (topic, policy, needs_repair) in cases {
        run(move || async move {
            let set = |name: &str, value: &str| Record::Config {
                resource: ConfigResource::Topic(topic.into()),
                name: name.into(),
                value: Some(value.into()),
            };
            let mut fixture = Fixture::registered().await;
            fixture.publish(&[set("segment.bytes", "1024")]);
            fixture.create_named(1, topic, 1);
            let partition = fixture.await_leader(1).await;
            (0..60).for_each(|_| append(&partition));
            fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
            assert!(fixture.disk.corrupt(&FIRST_SEGMENT.replace("orders", topic), FileCorruption::Remove));
            fixture.start().await;
            assert_eq!(fixture.corrupt_logs, []);
            fixture.register();
            let partition = fixture.await_leader(1).await;
            fixture.publish(&[set("cleanup.policy", policy)]);
            assert_eq!(partition.locked().needs_repair(), needs_repair, "{topic} {policy}");
            let error = if needs_repair { ErrorCode::KafkaStorageError } else { ErrorCode::OffsetOutOfRange };
            assert_eq!(read(&partition, 0).unwrap_err().error_code(), error);
            assert_eq!(partition.status().log_start_offset, Offset(0), "broker 2 may have the records");
            assert!(partition.locked().apply_retention());
            assert_eq!(partition.status().log_start_offset, Offset(60));
        });
    }
}

#[test]
fn repair_copies_nothing_without_room_for_expected_size() {
    run(|| async {
        let (fixture, partition) = corrupt_leader().await;
        read(&partition, 2).unwrap_err();
        partition.locked().accept_data_loss().unwrap();
        partition.locked().expect_rebuilt_size(partition.disk().space().unwrap().usable_bytes);
        assert_eq!(repair(&fixture, &partition).await, waiting(RepairStatus::NoSpace, false));
        let used_bytes = fixture.disk.used_bytes();
        let directories = fixture.directories();
        repair(&fixture, &partition).await;
        assert_eq!((fixture.disk.used_bytes(), fixture.directories()), (used_bytes, directories));
    });
}

#[test]
fn bad_batch_in_closed_segment_of_new_log_is_cut_unless_recovery_points_are_lost() {
    for (is_lost, log_end_offset) in [(false, 2), (true, 60)] {
        run(move || async move {
            let (mut fixture, _) = corrupt_leader().await;
            if is_lost {
                assert!(fixture.disk.corrupt(checkpoints::RECOVERY_POINT_COPY, FileCorruption::Remove));
            }
            fixture.start().await;
            let partition = fixture.partitions().replicas.lock().unclaimed[&tp(1)].clone();
            let is_damaged = partition.locked().is_damaged();
            assert_eq!((is_damaged, partition.status().log_end_offset), (is_lost, Offset(log_end_offset)));
        });
    }
}
