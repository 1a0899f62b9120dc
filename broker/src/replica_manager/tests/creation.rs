//! Tests of concurrent log creation.

use super::*;
use crate::replica_manager::moving::PREFERENCES_MAX;
use storage::placeholder::{LogAbsence, Placeholder};

#[test]
fn concurrently_created_logs_are_spread_evenly_over_directories() {
    run(|| async {
        let mut broker = Fixture::new();
        broker.other_disks = vec![simulated::SimDisk::new(2)];
        broker.start().await;
        broker.register();
        (1..=200).for_each(|topic| broker.create_named(topic, &format!("t{topic}"), 1));
        let mut in_second = 0;
        for topic in 1..=200 {
            in_second += broker.await_leader(topic).await.directory();
        }
        assert_eq!(in_second, 100);
    });
}

#[test]
fn election_does_not_wait_for_pending_log_creations() {
    run(|| async {
        let mut broker = Fixture::new();
        broker.start().await;
        broker.register();
        broker.create_topic(1, 2);
        time::sleep(Duration::from_secs(1)).await;
        (2..=1_000).for_each(|topic| broker.create_named(topic, &format!("t{topic}"), 2));
        while broker.partitions().all().len() == 1 {
            time::sleep(Duration::from_micros(100)).await;
        }
        broker.publish(&[leader_change(1, Some(1), &[1])]);
        broker.await_leader(1).await;
        let created = broker.partitions().all().len();
        assert!(created < 500, "{created} logs were created first");
    });
}

fn other_broker() -> Record {
    Record::RegisterBroker {
        broker_id: BrokerId(2),
        incarnation_id: incarnation(9),
        listeners: Vec::new(),
        rack: None,
        directories: Vec::new(),
        fenced: true,
        controlled_shutdown: false,
        features: SortedMap::new(),
    }
}

/// Returns the records of a partition on this broker and broker 2, whose LastKnownELR is `member`.
fn leaderless_topic(topic: u128, member: BrokerId, directories: [DirectoryId; 2]) -> [Record; 2] {
    let partition = Record::Partition {
        topic_id: topic_id(topic),
        partition: PartitionIndex(0),
        replicas: vec![LOCAL, BrokerId(2)],
        directories: directories.to_vec(),
        isr: Vec::new(),
        elr: Vec::new(),
        last_known_elr: vec![member],
        leader: None,
        leader_epoch: LeaderEpoch(1),
        partition_epoch: PartitionEpoch(1),
        leader_recovery_state: LeaderRecoveryState::Recovered,
    };
    [Record::Topic { name: format!("t{topic}"), topic_id: topic_id(topic) }, partition]
}

#[test]
fn only_one_replica_starts_empty_when_all_directories_are_missing() {
    run(|| async {
        let mut broker = Fixture::new();
        broker.start().await;
        broker.register();
        broker.publish(&[other_broker()]);
        for (topic, last_leader) in [(1, LOCAL), (2, BrokerId(2))] {
            let missing = [901, 902].map(|id| DirectoryId(uuid::Uuid::from_u128(id)));
            broker.publish(&leaderless_topic(topic, last_leader, missing));
        }
        time::sleep(Duration::from_secs(1)).await;
        assert_eq!(broker.partitions().without_log().into_iter().collect::<Vec<_>>(), [tp(1)]);
        broker.partitions().shutdown(None).await;
        broker.disk.power_loss();
        broker.start().await;
        broker.register();
        let placeholder = broker.partitions().get(tp(2)).unwrap();
        assert_eq!(placeholder.locked().log().placeholder(), Some(marker(1, LogAbsence::MissingDirectory)));
        broker.publish(&[leader_change(2, Some(2), &[2])]);
        assert_eq!(placeholder.locked().log().placeholder(), None);
    });
}

#[test]
fn removed_log_is_placeholder_only_when_replica_is_in_last_known_elr() {
    run(|| async {
        let mut broker = Fixture::new();
        broker.start().await;
        broker.register();
        broker.publish(&[other_broker()]);
        for (topic, member) in [(1, LOCAL), (2, BrokerId(2))] {
            broker.publish(&leaderless_topic(topic, member, [DirectoryId::ZERO; 2]));
            time::sleep(Duration::from_secs(1)).await;
            assert_eq!(placeholder_of(&broker, topic), (member == LOCAL).then_some(marker(1, LogAbsence::UnknownLog)));
        }
    });
}

fn marker(leader_epoch: i32, absence: LogAbsence) -> Placeholder {
    Placeholder { leader_epoch: Some(LeaderEpoch(leader_epoch)), absence }
}

fn placeholder_of(broker: &Fixture, topic: u128) -> Option<Placeholder> {
    broker.partitions().get(tp(topic)).unwrap().locked().log().placeholder()
}

/// Returns a broker that has stopped with a placeholder for a missing log directory.
async fn stopped_with_placeholder() -> Fixture {
    let mut broker = Fixture::registered().await;
    broker.publish(&[other_broker()]);
    let missing = [901, 902].map(|id| DirectoryId(uuid::Uuid::from_u128(id)));
    broker.publish(&leaderless_topic(1, BrokerId(2), missing));
    time::sleep(Duration::from_secs(1)).await;
    broker.partitions().shutdown(None).await;
    broker
}

#[test]
fn placeholder_ends_when_unclean_election_has_passed_during_downtime() {
    run(|| async {
        let mut broker = stopped_with_placeholder().await;
        broker.start().await;
        broker.publish(&[leader_change(1, Some(2), &[2]), leader_change(1, None, &[])]);
        broker.register();
        assert_eq!(placeholder_of(&broker, 1), None);
    });
}

#[test]
fn empty_marker_of_earlier_version_gets_current_leader_epoch() {
    run(|| async {
        let mut broker = stopped_with_placeholder().await;
        let disk = Disk::simulated(broker.disk.clone());
        disk.write_atomically("t1-0/placeholder", b"").await.unwrap();
        broker.start().await;
        broker.publish(&[leader_change(1, Some(2), &[2]), leader_change(1, None, &[])]);
        broker.register();
        assert_eq!(placeholder_of(&broker, 1), Some(marker(3, LogAbsence::MissingDirectory)));

        broker.partitions().shutdown(None).await;
        broker.disk.power_loss();
        assert_eq!(
            &Disk::simulated(broker.disk.clone()).read("t1-0/placeholder").unwrap()[..],
            b"3 missing-directory\n"
        );
    });
}

#[test]
fn placeholder_cannot_be_moved() {
    run(|| async {
        let mut broker = stopped_with_placeholder().await;
        broker.other_disks = vec![simulated::SimDisk::new(2)];
        broker.start().await;
        broker.register();
        let placeholder = broker.partitions().get(tp(1)).unwrap();
        assert_eq!(
            broker.partitions().move_replica(placeholder, 1),
            Err(protocol::error_code::ErrorCode::KafkaStorageError)
        );
    });
}

#[test]
fn removed_log_is_reported_at_each_start_until_it_is_created_again() {
    run(|| async {
        let mut broker = Fixture::registered().await;
        broker.create_topic(1, 1);
        append(&broker.await_leader(1).await);
        broker.partitions().shutdown(None).await;
        directory::remove(&Disk::simulated(broker.disk.clone()), "orders-0").unwrap();
        for _ in 0..2 {
            broker.start().await;
            assert_eq!(broker.removed_logs, [tp(1)]);
            broker.partitions().shutdown(None).await;
        }

        broker.start().await;
        broker.register();
        broker.await_leader(1).await;
        broker.partitions().shutdown(None).await;
        broker.start().await;
        assert_eq!(broker.removed_logs, []);
    });
}

#[test]
fn only_replica_is_checkpointed_before_its_first_write() {
    run(|| async {
        let mut broker = Fixture::registered().await;
        let [topic, mut partition] = leaderless_topic(1, LOCAL, [DirectoryId::ZERO; 2]);
        if let Record::Partition { replicas, directories, isr, last_known_elr, leader, .. } = &mut partition {
            *replicas = vec![LOCAL];
            *isr = vec![LOCAL];
            *leader = Some(LOCAL);
            directories.clear();
            last_known_elr.clear();
        }
        broker.publish(&[topic, partition]);
        append(&broker.await_leader(1).await);

        broker.disk.power_loss();
        let checkpoint = Disk::simulated(broker.disk.clone()).read("topic-id-checkpoint").unwrap();
        assert!(checkpoint.starts_with(b"t1-0 "), "{checkpoint:?}");
    });
}

#[test]
fn log_is_not_created_while_metadata_assigns_another_directory() {
    run(|| async {
        let mut broker = Fixture::new();
        broker.other_disks = vec![simulated::SimDisk::new(2)];
        broker.start().await;
        broker.register();
        broker.partitions().prefer_directory("orders", PartitionIndex(0), 1);
        let TopicPartition { topic_id, partition } = tp(1);
        let directory = broker.partitions().directories[0].id;
        broker.create_topic(1, 1);
        broker.publish(&[Record::ReplicaDirectory { topic_id, partition, broker_id: LOCAL, directory }]);
        time::sleep(Duration::from_secs(1)).await;
        assert!(broker.partitions().get(tp(1)).is_none());
        super::moving::publish_assignments(&mut broker);
        assert_eq!(broker.await_leader(1).await.directory(), 1);
    });
}

#[test]
fn broker_notes_directories_for_bounded_number_of_missing_replicas() {
    run(|| async {
        let broker = Fixture::registered().await;
        for partition in 0..=PREFERENCES_MAX as i32 {
            broker.partitions().prefer_directory("orders", PartitionIndex(partition), 0);
        }
        assert_eq!(broker.partitions().moves.lock().preferred.len(), PREFERENCES_MAX);
    });
}

async fn broker_that_ignores_case() -> Fixture {
    let mut broker = Fixture::new();
    broker.disk.ignore_case();
    broker.start().await;
    broker.register();
    assert!(broker.partitions().ignores_case());
    broker
}

#[test]
fn topics_in_different_case_both_get_logs_when_file_system_respects_case() {
    run(|| async {
        let mut broker = Fixture::registered().await;
        broker.create_named(1, "Orders", 1);
        broker.create_named(2, "orders", 1);
        broker.await_leader(1).await;
        broker.await_leader(2).await;
        assert!(!broker.partitions().ignores_case());
        assert_eq!(broker.directories(), ["Orders-0", "orders-0"]);
    });
}

#[test]
fn log_outlives_topic_in_other_case_when_file_system_ignores_case() {
    run(|| async {
        let mut broker = broker_that_ignores_case().await;
        broker.create_named(1, "Orders", 1);
        append(&broker.await_leader(1).await);
        broker.create_named(2, "orders", 1);
        time::sleep(Duration::from_secs(1)).await;
        assert!(broker.partitions().without_log().contains(&tp(2)));

        broker.partitions().shutdown(None).await;
        broker.disk.power_loss();
        broker.start().await;
        broker.register();
        time::sleep(Duration::from_secs(1)).await;
        broker.delete_topic(2);
        time::sleep(Duration::from_secs(1)).await;
        assert_eq!(broker.directories(), ["Orders-0"]);
        assert_eq!(broker.partitions().get(tp(1)).unwrap().locked().log().log_end_offset(), Offset(1));
    });
}

#[test]
fn one_of_two_concurrent_logs_waits_for_name_when_file_system_ignores_case() {
    run(|| async {
        let mut broker = broker_that_ignores_case().await;
        broker.create_named(1, "Orders", 1);
        broker.create_named(2, "orders", 1);
        time::sleep(Duration::from_secs(1)).await;
        assert_eq!(broker.partitions().all().len(), 1);
        assert_eq!(broker.directories().len(), 1);

        let first = if broker.partitions().get(tp(1)).is_some() { 1 } else { 2 };
        broker.delete_topic(first);
        time::sleep(Duration::from_secs(11)).await;
        broker.await_leader(3 - first).await;
    });
}

#[test]
fn metadata_log_keeps_its_directory_when_file_system_ignores_case() {
    run(|| async {
        let mut broker = broker_that_ignores_case().await;
        let disk = Disk::simulated(broker.disk.clone());
        disk.create_directory("__cluster_metadata-0").unwrap();
        disk.write_atomically("__cluster_metadata-0/00000000000000000000.log", b"records").await.unwrap();
        broker.create_named(1, "__CLUSTER_METADATA", 1);
        time::sleep(Duration::from_secs(1)).await;
        assert!(broker.partitions().without_log().contains(&tp(1)));
        assert_eq!(broker.directories(), ["__cluster_metadata-0"]);
    });
}
