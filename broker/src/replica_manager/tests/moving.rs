//! Tests of replica movement between log directories under concurrent writes.

use super::*;
use crate::partition::{STALL_WAIT_MAX, context::DirAssignment};
use runtime::task;
use storage::LogConfig;

/// Returns a broker with two log directories and a leader replica in the first.
async fn two_directories() -> (Fixture, Arc<Partition>) {
    let mut fixture = Fixture::new();
    fixture.other_disks = vec![simulated::SimDisk::new(2)];
    fixture.start().await;
    fixture.register();
    fixture.create_topic(1, 1);
    let partition = fixture.await_leader(1).await;
    assert_eq!(partition.directory(), 0);
    publish_assignments(&mut fixture);
    (fixture, partition)
}

/// Acts as the controller: publishes each queued directory assignment in the metadata.
pub(super) fn publish_assignments(fixture: &mut Fixture) {
    while let Ok(assigned) = fixture.channels.as_mut().expect("the broker is started").assignments.try_recv() {
        let DirAssignment { partition: TopicPartition { topic_id, partition }, directory } = assigned;
        fixture.publish(&[Record::ReplicaDirectory { topic_id, partition, broker_id: LOCAL, directory }]);
    }
}

/// Appends records and publishes assignments until the move completes. Returns the number of appended records.
async fn write_until_moved(fixture: &mut Fixture, partition: &Arc<Partition>) -> i64 {
    let mut written = 0;
    for _ in 0..400 {
        if partition.directory() == 1 {
            return written;
        }
        publish_assignments(fixture);
        if try_append(partition).is_ok() {
            written += 1;
        }
        time::sleep(Duration::from_millis(3)).await;
    }
    panic!("the replica did not move");
}

fn record_count(partition: &Arc<Partition>) -> i64 {
    let status = partition.status();
    status.log_end_offset.0 - status.log_start_offset.0
}

async fn settle() {
    time::sleep(Duration::from_secs(1)).await;
}

#[test]
fn move_keeps_all_records_under_concurrent_writes() {
    run(|| async {
        let (mut fixture, partition) = two_directories().await;
        for _ in 0..50 {
            append(&partition);
        }
        fixture.partitions().start_move(partition.clone(), 1);
        assert_eq!(fixture.partitions().future_replicas(1).len(), 1);
        let written = write_until_moved(&mut fixture, &partition).await;
        assert!(written > 0, "appends succeed during the move");
        assert_eq!(record_count(&partition), 50 + written);
        partition.wait_for_swap().await;
        append(&partition);
        settle().await;
        assert!(fixture.partitions().future_replicas(1).is_empty());
        publish_assignments(&mut fixture);
        let assigned = fixture.partitions().directories[1].id;
        assert_eq!(fixture.image.partition(tp(1)).expect("the partition exists").directories[0], assigned);
        // After a restart the log is loaded from the new directory.
        fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
        assert_eq!(fixture.start().await, Some(BrokerEpoch(7)));
        let replicas = fixture.partitions().replicas.lock();
        assert_eq!(replicas.unclaimed[&tp(1)].directory(), 1);
        assert_eq!(record_count(&replicas.unclaimed[&tp(1)]), 51 + written);
    });
}

#[test]
fn move_leaves_one_complete_log_after_power_loss_at_any_point() {
    for millis in 0..40 {
        run(move || async move {
            let (mut fixture, partition) = two_directories().await;
            let log = LogConfig { flush_messages: 1, ..LogConfig::default() };
            partition.locked().set_config(ReplicaConfig {
                log,
                min_insync_replicas: 1,
                throttled: ThrottledRoles::default(),
            });
            for _ in 0..20 {
                let flushing = try_append(&partition).unwrap().flush.expect("each record is flushed");
                flushing.finish().await.unwrap();
            }
            fixture.partitions().start_move(partition.clone(), 1);
            for _ in 0..millis {
                publish_assignments(&mut fixture);
                time::sleep(Duration::from_millis(1)).await;
            }
            fixture.disk.power_loss();
            fixture.other_disks[0].power_loss();
            fixture.start().await;
            let found = {
                let replicas = fixture.partitions().replicas.lock();
                assert_eq!(record_count(&replicas.unclaimed[&tp(1)]), 20, "after {millis} ms");
                replicas.unclaimed[&tp(1)].clone()
            };
            // After it registers, the broker serves the loaded log and resumes any interrupted move.
            fixture.register();
            let resumed = fixture.await_leader(1).await;
            assert!(Arc::ptr_eq(&found, &resumed));
        });
    }
}

/// Starts a move to the second log directory, and waits until the copy there has the name of a log.
async fn move_until_renamed(fixture: &mut Fixture, partition: &Arc<Partition>) {
    fixture.partitions().start_move(partition.clone(), 1);
    while !fixture.partitions().directories[1].disk.exists(&partition.directory_name()) {
        publish_assignments(fixture);
        time::sleep(Duration::from_micros(10)).await;
    }
}

#[test]
fn old_log_lacks_no_record_and_gets_no_clean_shutdown_when_target_hangs_after_swap() {
    run(|| async {
        let (mut fixture, partition) = two_directories().await;
        append(&partition);
        move_until_renamed(&mut fixture, &partition).await;
        // The move stops at the target's checkpoints, which it writes between the swap and the old log's deletion.
        let partitions = fixture.partitions().clone();
        let _hang = partitions.directories[1].checkpoints.lock().await;
        settle().await;
        assert_eq!(partition.directory(), 1);
        assert!(try_append(&partition).is_err(), "the old log would lack this record");

        partitions.close_directory(0, Some(BrokerEpoch(7))).await;
        // The operator turns the machine off, and removes the disk that hangs.
        fixture.disk.power_loss();
        fixture.other_disks.clear();
        assert_eq!(fixture.start().await, None);
    });
}

#[test]
fn shutdown_during_swap_is_clean_when_old_log_is_renamed_soon() {
    run(|| async {
        let (mut fixture, partition) = two_directories().await;
        append(&partition);
        move_until_renamed(&mut fixture, &partition).await;
        let partitions = fixture.partitions().clone();
        let slow_checkpoint = partitions.directories[1].moves_checkpointed_at.lock().await;
        settle().await;
        assert_eq!(partition.directory(), 1);

        let stopping = partitions.clone();
        let shutdown = task::spawn("shutdown", async move { stopping.shutdown(Some(BrokerEpoch(7))).await });
        time::sleep(STALL_WAIT_MAX / 2).await;
        drop(slow_checkpoint);
        shutdown.await.unwrap();
        drop(partitions);
        assert_eq!(fixture.start().await, Some(BrokerEpoch(7)));
        let replicas = fixture.partitions().replicas.lock();
        assert_eq!(replicas.unclaimed[&tp(1)].directory(), 1);
        assert_eq!(record_count(&replicas.unclaimed[&tp(1)]), 1);
    });
}

#[test]
fn appends_resume_after_swap_when_source_is_slow() {
    run(|| async {
        let (mut fixture, partition) = two_directories().await;
        move_until_renamed(&mut fixture, &partition).await;
        while partition.directory() == 0 {
            time::sleep(Duration::from_micros(10)).await;
        }
        fixture.disk.set_faults(simulated::DiskFaults { stalled_sync: true, ..Default::default() });
        settle().await;
        assert!(try_append(&partition).is_err(), "the old log still has its name after a power loss");
        time::sleep(STALL_WAIT_MAX).await;
        append(&partition);

        fixture.disk.set_faults(simulated::DiskFaults::default());
        settle().await;
        fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
        assert_eq!(fixture.start().await, Some(BrokerEpoch(7)), "the old log was renamed in the end");
    });
}

#[test]
fn copy_loses_its_name_when_its_rename_cannot_be_synced() {
    run(|| async {
        let (mut fixture, partition) = two_directories().await;
        move_until_renamed(&mut fixture, &partition).await;
        fixture.other_disks[0].set_faults(simulated::DiskFaults { sync_error: 1000, ..Default::default() });
        settle().await;
        assert_eq!(partition.directory(), 0);
        append(&partition);
        let target = &fixture.partitions().directories[1];
        assert!(target.has_failed());
        assert!(!target.disk.exists(&partition.directory_name()), "a start without the source would serve the copy");
    });
}

#[test]
fn checkpoint_serves_the_moves_that_have_swapped_before_it_began() {
    run(|| async {
        let (fixture, _partition) = two_directories().await;
        let partitions = fixture.partitions().clone();
        let checkpoint = || {
            let partitions = partitions.clone();
            task::spawn("move", async move { partitions.checkpoint_moved_logs(1).await })
        };
        let target = &partitions.directories[1];
        // Another move has its turn, and no further checkpoint can be written.
        let mut turn = target.moves_checkpointed_at.lock().await;
        let files = target.checkpoints.lock().await;
        let earlier = checkpoint();
        settle().await;
        let began_at = time::now();
        let later = checkpoint();
        settle().await;
        *turn = Some(began_at);
        drop(turn);

        settle().await;
        assert!(earlier.is_finished(), "it needs no checkpoint of its own");
        assert!(!later.is_finished(), "that checkpoint may lack its log");
        drop(files);
        later.await.unwrap();
        assert!(*target.moves_checkpointed_at.lock().await > Some(began_at));
    });
}

#[test]
fn cancelled_move_removes_future_log() {
    run(|| async {
        let (mut fixture, partition) = two_directories().await;
        append(&partition);
        fixture.partitions().start_move(partition.clone(), 1);
        time::sleep(Duration::from_millis(30)).await;
        fixture.partitions().start_move(partition.clone(), 0);
        settle().await;
        publish_assignments(&mut fixture);
        settle().await;
        assert_eq!(partition.directory(), 0);
        assert!(fixture.partitions().future_replicas(1).is_empty());
        let listed = fixture.partitions().directories[1].disk.list("").expect("the disk is online");
        assert!(listed.iter().all(|entry| !entry.name.contains("orders")), "{listed:?}");
        append(&partition);
        assert_eq!(
            fixture.image.partition(tp(1)).expect("the partition exists").directories[0],
            fixture.partitions().directories[0].id
        );
    });
}

#[test]
fn replica_is_unassigned_until_its_log_has_moved() {
    run(|| async {
        let (mut fixture, partition) = two_directories().await;
        fixture.partitions().start_move(partition.clone(), 1);
        let target = fixture.partitions().directories[1].id;
        for expected in [(0, protocol::ids::DirectoryId::ZERO), (1, target)] {
            settle().await;
            publish_assignments(&mut fixture);
            assert_eq!((partition.directory(), fixture.image.partition(tp(1)).unwrap().directory_of(LOCAL)), expected);
        }
    });
}

#[test]
fn topic_deletion_during_move_removes_both_logs() {
    run(|| async {
        let (mut fixture, partition) = two_directories().await;
        append(&partition);
        fixture.partitions().start_move(partition.clone(), 1);
        time::sleep(Duration::from_millis(5)).await;
        fixture.publish(&[Record::RemoveTopic { topic_id: topic_id(1) }]);
        time::sleep(Duration::from_secs(90)).await;
        for directory in &fixture.partitions().directories {
            let listed = directory.disk.list("").expect("the disk is online");
            assert!(listed.iter().all(|entry| !entry.name.contains("orders")), "{listed:?}");
        }
    });
}

#[test]
fn move_fails_for_unknown_or_offline_directory() {
    run(|| async {
        let (fixture, _) = two_directories().await;
        let partitions = fixture.partitions();
        assert_eq!(partitions.move_target("nowhere"), Err(ErrorCode::LogDirNotFound));
        let target = partitions.directories[1].disk.root();
        assert_eq!(partitions.move_target(&target), Ok(1));
        partitions.fail_directory(1);
        assert_eq!(partitions.move_target(&target), Err(ErrorCode::KafkaStorageError));
    });
}

#[test]
fn move_waits_at_damage_and_keeps_old_log_when_operator_accepts_loss() {
    run(|| async {
        let (mut fixture, partition) = two_directories().await;
        (0..3).for_each(|_| append(&partition));
        // The CRC does not cover the leader epoch, bytes 12 to 16 of a batch.
        let flip = simulated::FileCorruption::FlipBit { position: 15, bit: 6 };
        assert!(fixture.disk.corrupt("orders-0/00000000000000000000.log", flip));
        publish_assignments(&mut fixture);
        fixture.partitions().start_move(partition.clone(), 1);
        settle().await;
        assert!(partition.locked().is_damaged() && partition.directory() == 0);
        partition.locked().accept_data_loss().unwrap();
        time::sleep(Duration::from_secs(3)).await;
        publish_assignments(&mut fixture);
        settle().await;
        assert!(!partition.locked().is_damaged() && partition.directory() == 1);
        assert!(fixture.directories().iter().any(|name| name.ends_with("-stray")));
    });
}

#[test]
fn move_completes_when_records_are_deleted_before_they_are_copied() {
    run(|| async {
        let (mut fixture, partition) = two_directories().await;
        append(&partition);
        fixture.partitions().start_move(partition.clone(), 1);
        // The move has copied one record, and waits for the controller.
        settle().await;
        (0..9).for_each(|_| append(&partition));
        partition.locked().delete_records(Some(Offset(5))).unwrap();
        publish_assignments(&mut fixture);
        settle().await;
        assert_eq!((partition.directory(), partition.status().log_start_offset), (1, Offset(5)));
        assert_eq!(record_count(&partition), 5);
    });
}

#[test]
fn append_waits_while_log_is_frozen() {
    run(|| async {
        let (_fixture, partition) = two_directories().await;
        let origin = partition.locked().move_source().unwrap();
        let frozen = partition.locked().freeze(&origin).unwrap();
        let append = || partition.append_when_ready(|replica| append_to(replica, b"value"));
        let swap = async {
            time::sleep(Duration::from_secs(25)).await;
            drop(frozen);
        };
        let (appended, ()) = futures_util::future::join(append(), swap).await;
        assert_eq!(appended.unwrap().base_offset, Offset(0));
    });
}
