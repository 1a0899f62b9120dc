//! Tests of a start after an operator has moved a log to another log directory.

use super::*;
use runtime::disk::OpenMode;

/// Returns a running broker with two log directories. The first has a log with the offsets 2 to 4.
async fn with_deleted_records() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.other_disks.push(simulated::SimDisk::new(2));
    fixture.start().await;
    fixture.register();
    fixture.create_topic(1, 1);
    let partition = fixture.await_leader(1).await;
    for _ in 0..5 {
        append(&partition);
    }
    drop(partition.locked().delete_records(Some(Offset(2))).unwrap());
    fixture
}

/// Moves the log to the last log directory, and loses the files that are not kept.
fn move_log(fixture: &Fixture, is_kept: fn(&str) -> bool) {
    let from = Disk::simulated(fixture.disk.clone());
    let to = Disk::simulated(fixture.other_disks.last().unwrap().clone());
    to.create_directory("orders-0").unwrap();
    for path in fixture.disk.files().iter().filter(|path| path.starts_with("orders-0/") && is_kept(path)) {
        to.open(path, OpenMode::CreateNew).unwrap().append(&from.read(path).unwrap()).unwrap();
    }
    directory::remove(&from, "orders-0").unwrap();
}

/// Returns the log start offset and the high watermark.
fn loaded_offsets(fixture: &Fixture) -> (Offset, Offset) {
    let status = fixture.partitions().replicas.lock().unclaimed[&tp(1)].status();
    (status.log_start_offset, status.high_watermark)
}

#[test]
fn moved_log_keeps_its_checkpoints_in_known_and_in_new_directory() {
    for is_new in [false, true] {
        run(move || async move {
            let mut fixture = with_deleted_records().await;
            fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
            if is_new {
                fixture.other_disks.push(simulated::SimDisk::new(3));
            }
            move_log(&fixture, |_| true);
            let proof = fixture.start().await;
            assert_eq!(proof.is_some(), !is_new);
            assert!(fixture.corrupt_logs.is_empty());
            assert_eq!(loaded_offsets(&fixture), (Offset(2), Offset(5)));

            fixture.start().await;
            assert_eq!(loaded_offsets(&fixture), (Offset(2), Offset(5)), "the entries survive a crash");
        });
    }
}

#[test]
fn moved_log_is_reported_when_move_is_incomplete() {
    let filters: [fn(&str) -> bool; 2] = [|path| !path.contains(".log"), |path| !path.contains(".snapshot")];
    for is_kept in filters {
        run(move || async move {
            let mut fixture = with_deleted_records().await;
            fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
            move_log(&fixture, is_kept);
            fixture.start().await;
            assert_eq!(fixture.corrupt_logs, [("orders".to_owned(), PartitionIndex(0))]);
        });
    }
}

#[test]
fn moved_log_gets_its_topic_id_back() {
    run(|| async {
        let mut fixture = with_deleted_records().await;
        fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
        move_log(&fixture, |path| !path.contains("partition.metadata"));
        fixture.start().await;
        assert_eq!(loaded_offsets(&fixture), (Offset(2), Offset(5)));
    });
}

#[test]
fn log_that_is_moved_after_crash_is_not_cut_at_old_damage() {
    run(|| async {
        let mut fixture = with_deleted_records().await;
        let resource = ConfigResource::Topic("orders".into());
        fixture.publish(&[Record::Config { resource, name: "segment.bytes".into(), value: Some("1048576".into()) }]);
        let partition = fixture.await_leader(1).await;
        for _ in 0..3 {
            try_append_value(&partition, &vec![0; 600_000]).unwrap();
        }
        // Without a broker epoch, this leaves no clean shutdown file.
        fixture.partitions().shutdown(None).await;
        let flip = simulated::FileCorruption::FlipBit { position: 100, bit: 0 };
        assert!(fixture.disk.corrupt("orders-0/00000000000000000006.log", flip));
        move_log(&fixture, |_| true);
        fixture.start().await;
        let moved = fixture.partitions().replicas.lock().unclaimed[&tp(1)].clone();
        assert_eq!(moved.status().log_end_offset, Offset(8));
        assert!(moved.locked().is_damaged());
    });
}
