//! Tests of a start with directories that the broker must not change or choose between.

use super::*;
use runtime::disk::OpenMode;

#[test]
fn load_leaves_directories_of_others_unchanged() {
    run(|| async {
        let mut fixture = Fixture::new();
        let disk = Disk::simulated(fixture.disk.clone());
        let paths = [
            "backups-do-not-delete/precious",
            "logs-2026/server.log",
            "notes-stray/unfinished",
            "orders-0.old-delete/precious",
            "orders-0.plans-future/precious",
        ];
        for path in paths {
            disk.create_directory(path.split_once('/').unwrap().0).unwrap();
            disk.open(path, OpenMode::CreateNew).unwrap().append(b"text").unwrap();
        }
        fixture.start().await;
        fixture.register();
        fixture.partitions().quarantine_unassigned(0).await;
        let mut files = fixture.disk.files();
        files.retain(|path| path.contains('/'));
        assert_eq!(files, paths);
    });
}

#[test]
fn load_removes_directory_of_interrupted_creation_but_not_an_empty_one() {
    run(|| async {
        let mut fixture = Fixture::new();
        let disk = Disk::simulated(fixture.disk.clone());
        disk.create_directory("orders-0").unwrap();
        disk.open("orders-0/00000000000000000000.log", OpenMode::CreateNew).unwrap();
        disk.create_directory("orders-1").unwrap();

        fixture.start().await;

        assert!(!disk.exists("orders-0"));
        assert!(disk.exists("orders-1"));
    });
}

#[test]
fn start_counts_disk_as_nearly_full_after_quota_has_released_its_reserve() {
    run(|| async {
        let mut fixture = Fixture::new();
        let disk = Disk::simulated(fixture.disk.clone());
        disk.open("reserved-space", OpenMode::CreateNew).unwrap().append(b"space").unwrap();
        fixture.start().await;
        assert!(!fixture.partitions().started_nearly_full());

        assert!(storage::directory::release_reserve(&disk).unwrap());
        assert!(!storage::directory::release_reserve(&disk).unwrap());
        fixture.start().await;
        assert!(fixture.partitions().started_nearly_full());

        storage::directory::check_quota(&disk);
        fixture.start().await;
        assert!(!fixture.partitions().started_nearly_full());
    });
}

#[test]
fn load_syncs_each_directory_when_many_logs_are_recovered() {
    run(|| async {
        let topics = 1..=crate::replica_manager::loading::SHARED_SYNC_LOGS_MIN as u128;
        let mut fixture = Fixture::registered().await;
        for topic in topics.clone() {
            fixture.create_named(topic, &format!("t{topic}"), 1);
        }
        let disk = Disk::simulated(fixture.disk.clone());
        for topic in topics.clone() {
            fixture.await_leader(topic).await;
            disk.open(&format!("t{topic}-0/unsynced"), OpenMode::CreateNew).unwrap();
        }

        fixture.start().await;
        fixture.disk.power_loss();

        for topic in topics {
            assert!(disk.exists(&format!("t{topic}-0/unsynced")), "topic {topic}");
        }
    });
}

#[test]
fn load_lowers_checkpointed_high_watermark_to_log_end() {
    run(|| async {
        let mut fixture = Fixture::registered().await;
        fixture.create_topic(1, 1);
        let partition = fixture.await_leader(1).await;
        append(&partition);
        let topic = partition.topic().clone();
        drop(partition);
        fixture.partitions().shutdown(None).await;

        let disk = Disk::simulated(fixture.disk.clone());
        let mut ahead = storage::Checkpoint::default();
        ahead.set(&topic, PartitionIndex(0), Offset(5));
        ahead.write(&disk, storage::checkpoint::HIGH_WATERMARK).await.unwrap();
        fixture.start().await;

        let stored = storage::Checkpoint::read(&disk, storage::checkpoint::HIGH_WATERMARK).unwrap();
        assert_eq!(stored.get(&topic, PartitionIndex(0)), Some(Offset(1)));
    });
}

/// Returns a stopped broker with two logs of one partition. The first has three records. The second started empty in a
/// later leader epoch, while the first disk was left out, and has `records`.
async fn with_two_logs(records: usize) -> Fixture {
    let mut fixture = Fixture::registered().await;
    fixture.create_topic(1, 1);
    let partition = fixture.await_leader(1).await;
    (0..3).for_each(|_| append(&partition));
    fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
    let first = std::mem::replace(&mut fixture.disk, simulated::SimDisk::new(2));
    fixture.start().await;
    fixture.publish(&[leader_change(1, Some(1), &[1])]);
    fixture.register();
    let partition = fixture.await_leader(1).await;
    (0..records).for_each(|_| append(&partition));
    fixture.partitions().shutdown(Some(BrokerEpoch(8))).await;
    fixture.other_disks = vec![first];
    (fixture.partitions, fixture.channels) = (None, None);
    fixture
}

#[test]
fn load_fails_and_renames_nothing_when_partition_has_two_different_logs() {
    for records in [1, 3, 5] {
        run(move || async move {
            let fixture = with_two_logs(records).await;
            assert!(matches!(fixture.load(CLUSTER).await, Err(LogDirLoadError::DuplicateLog { .. })));
            for disk in [&fixture.disk, &fixture.other_disks[0]] {
                assert!(disk.files().iter().any(|path| path == "orders-0/partition.metadata"));
            }
        });
    }
}

#[test]
fn load_quarantines_duplicate_log_when_other_log_contains_it() {
    run(|| async {
        let mut fixture = with_two_logs(0).await;
        fixture.start().await;
        assert_eq!(fixture.partitions().replicas.lock().unclaimed[&tp(1)].status().log_end_offset, Offset(3));
        assert!(fixture.directories()[0].ends_with("-leftover-stray"), "{:?}", fixture.directories());
        assert_eq!(fixture.partitions().describe_directories()[0].strays, 0);
    });
}

/// Copies the log of topic 1 to a new disk.
fn copy_log(fixture: &Fixture) -> simulated::SimDisk {
    let copy = simulated::SimDisk::new(2);
    let from = Disk::simulated(fixture.disk.clone());
    let to = Disk::simulated(copy.clone());
    to.create_directory("orders-0").unwrap();
    for path in fixture.disk.files().iter().filter(|path| path.starts_with("orders-0/")) {
        to.open(path, OpenMode::CreateNew).unwrap().append(&from.read(path).unwrap()).unwrap();
    }
    copy
}

#[test]
fn load_quarantines_stale_copy_after_deletions_and_elections() {
    for (elections, start) in [(0, 2), (2, 4), (20, 0)] {
        run(move || async move {
            let mut fixture = Fixture::registered().await;
            fixture.create_topic(1, 1);
            let partition = fixture.await_leader(1).await;
            (0..3).for_each(|_| append(&partition));
            let stale = copy_log(&fixture);
            for _ in 0..elections {
                fixture.publish(&[leader_change(1, Some(1), &[1])]);
                append(&fixture.await_leader(1).await);
            }
            drop(partition.locked().delete_records(Some(Offset(start))).unwrap());
            fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
            fixture.other_disks = vec![std::mem::replace(&mut fixture.disk, stale)];
            fixture.start().await;
            let status = fixture.partitions().replicas.lock().unclaimed[&tp(1)].status();
            assert_eq!((status.log_start_offset, status.log_end_offset), (Offset(start), Offset(3 + elections)));
        });
    }
}
