//! Replicas of which a bit flipped on the disk.

use super::*;
use crate::partition::fetching::{Arrival, FetchError, FetchLimits, Fetched};
use crate::partition::state::{FetchPosition, Isolation, Reader};
use futures_util::FutureExt;
use metadata::record::ConfigResource;
use simulated::Damage;

/// The first segment of topic 1.
const CLOSED: &str = "orders-0/00000000000000000000.log";

fn read(partition: &Arc<Partition>, from: i64) -> Result<Fetched, FetchError> {
    let position = FetchPosition { current_leader_epoch: None, fetch_offset: Offset(from), last_fetched_epoch: None };
    let reader = Reader::Consumer { isolation: Isolation::ReadUncommitted, leader_only: true };
    let limits = FetchLimits { bytes_max: 1 << 20, at_least_one: true };
    let mut fetched = partition.fetch(&position, &reader, limits, Arrival::First)?;
    partition
        .verify(runtime::disk::DiskWork::Read, &mut fetched)
        .now_or_never()
        .expect("it is cached")
        .map(|()| fetched)
}

/// A broker that leads topic 1, alone in sync, with a bit flipped in the first of several segments.
async fn damaged() -> (Story, Arc<Partition>) {
    let mut story = Story::new();
    story.start().await;
    story.register();
    let resource = ConfigResource::Topic("orders".into());
    story.publish(&[Record::Config { resource, name: "segment.bytes".into(), value: Some("1024".into()) }]);
    story.create_topic(1, 1);
    let partition = story.leading(1).await;
    (0..60).for_each(|_| append(&partition));
    read(&partition, 0).expect("it is sound");
    story.platter.damage(CLOSED, Damage::FlipBit { position: 200, bit: 3 });
    assert_eq!(told(&mut story).len(), 1, "it has said where the replica is");
    (story, partition)
}

fn follows_2(story: &mut Story) {
    story.publish(&[changed(1, Some(2), &[2])]);
}

fn lost() -> Record {
    let TopicPartition { topic_id, partition } = of(1);
    Record::ReplicaDirectory { topic_id, partition, broker_id: LOCAL, directory: DirectoryId::LOST }
}

/// What the broker told the controller since it was asked last.
fn told(story: &mut Story) -> Vec<DirectoryId> {
    let assignments = &mut story.outgoing.as_mut().expect("it was started").assignments;
    std::iter::from_fn(|| assignments.try_recv().ok()).map(|assigned| assigned.directory).collect()
}

async fn a_while() {
    time::sleep(Duration::from_millis(500)).await;
}

#[test]
fn fetch_returns_the_sound_batches_before_a_corrupt_one() {
    run(|| async {
        let (mut broker, partition) = damaged().await;
        let records = read(&partition, 0).expect("two batches are sound").records.expect("records");
        assert_eq!((records.next_offset, records.slice.length), (Offset(2), 2 * 73));
        assert_eq!(told(&mut broker), [DirectoryId::LOST]);
        // The second batch claims offset 3, and its CRC is still right.
        broker.platter.damage(CLOSED, Damage::FlipBit { position: 73 + 7, bit: 1 });
        assert_eq!(read(&partition, 0).expect("one is sound").records.expect("records").next_offset, Offset(1));
    });
}

#[test]
fn a_damaged_leader_serves_what_is_sound_and_asks_to_be_relieved_once_a_second() {
    run(|| async {
        let (mut story, partition) = damaged().await;
        for _ in 0..2 {
            for _ in 0..5 {
                let refused = read(&partition, 2).expect_err("it is damaged");
                assert_eq!(refused.error_code(), ErrorCode::KafkaStorageError);
            }
            assert_eq!(told(&mut story), [DirectoryId::LOST]);
            time::sleep(Duration::from_secs(1)).await;
        }
        assert!(partition.standing().leads);
        append(&partition);
        assert!(read(&partition, 58).expect("that is sound").records.is_some());
        assert!(told(&mut story).is_empty() && story.partitions().failed_directories().is_empty());
    });
}

#[test]
fn a_damaged_replica_is_copied_anew_once_another_leads() {
    run(|| async {
        let (mut story, partition) = damaged().await;
        read(&partition, 2).expect_err("it is damaged");
        // In two steps, as a broker may hear of it.
        story.publish(&[lost()]);
        assert!(partition.standing().leads);
        told(&mut story);
        follows_2(&mut story);
        a_while().await;
        let anew = story.partitions().get(of(1)).expect("it has a log again");
        assert!(!Arc::ptr_eq(&anew, &partition) && anew.standing().log_end_offset == Offset(0));
        assert_eq!(told(&mut story), story.partitions().online_directories());
        let directories = story.directories();
        assert!(directories.len() == 2 && directories[1].ends_with("-stray"), "{directories:?}");
        // As long as the metadata does not say where it is, it says so again; it stays what it is.
        follows_2(&mut story);
        a_while().await;
        assert_eq!(told(&mut story), story.partitions().online_directories());
        assert!(Arc::ptr_eq(&anew, &story.partitions().get(of(1)).expect("it stays")));
    });
}

#[test]
fn a_broker_that_stops_before_that_copies_it_anew_after_its_start() {
    run(|| async {
        let (mut story, partition) = damaged().await;
        read(&partition, 2).expect_err("it is damaged");
        story.partitions().shutdown(None).await;
        story.start().await;
        story.publish(&[lost()]);
        follows_2(&mut story);
        story.register();
        a_while().await;
        let anew = story.partitions().get(of(1)).expect("it has a log");
        assert_eq!(anew.standing().log_end_offset, Offset(0));
    });
}

#[test]
fn a_log_that_cannot_be_opened_is_kept_while_nobody_else_leads() {
    run(|| async {
        let mut story = Story::new();
        story.start().await;
        story.register();
        story.create_topic(1, 1);
        append(&story.leading(1).await);
        story.partitions().shutdown(Some(BrokerEpoch(7))).await;
        story.platter.damage("orders-0/partition.metadata", Damage::FlipBit { position: 3, bit: 1 });
        story.start().await;
        story.publish(&[changed(1, None, &[])]);
        story.register();
        a_while().await;
        assert!(story.partitions().get(of(1)).is_none());
        assert_eq!(story.directories(), ["orders-0"], "it may be all that there is");
        assert_eq!(told(&mut story), [DirectoryId::LOST]);
        assert_eq!(story.partitions().without_log().into_iter().collect::<Vec<_>>(), [(of(1), false)]);
        story.partitions().checkpoint_recovery_points().await;
        let disk = Disk::simulated(story.platter.clone());
        let points = Checkpoint::read(&disk, storage::checkpoint::RECOVERY_POINT).expect("it can be read");
        assert!(points.get("orders", PartitionIndex(0)) > Some(Offset::ZERO), "what is durable of it is still known");
    });
}

#[test]
fn a_log_that_cannot_be_opened_does_not_keep_its_name_from_a_new_topic() {
    run(|| async {
        let mut story = Story::new();
        story.start().await;
        story.register();
        story.create_topic(1, 1);
        append(&story.leading(1).await);
        story.partitions().shutdown(Some(BrokerEpoch(7))).await;
        story.platter.damage("orders-0/partition.metadata", Damage::FlipBit { position: 3, bit: 1 });
        story.start().await;
        story.register();
        a_while().await;
        story.delete_topic(1);
        story.create_topic(2, 1);
        assert_eq!(story.leading(2).await.standing().log_end_offset, Offset(0));
    });
}

#[test]
fn a_replica_that_leaves_and_comes_back_while_its_log_is_created_has_one() {
    let replicas = |replicas: &[i32]| assigned(changed(1, Some(2), &[2]), replicas);
    let (away, back) = (replicas(&[2]), replicas(&[1, 2]));
    run(|| async move {
        let mut story = Story::new();
        story.start().await;
        story.register();
        story.create_topic(1, 2);
        time::sleep(Duration::from_micros(20)).await;
        story.publish(&[away]);
        story.publish(&[back]);
        a_while().await;
        assert!(story.partitions().get(of(1)).is_some());
        assert!(story.partitions().without_log().is_empty());
    });
}

#[test]
fn a_replica_that_leaves_after_an_unclean_election_is_kept_aside() {
    for (isr, kept) in [(&[2][..], true), (&[1, 2], false)] {
        run(move || async move {
            let mut fixture = Story::new();
            fixture.start().await;
            fixture.register();
            fixture.create_topic(1, 1);
            append(&fixture.leading(1).await);
            // Broker 1 was the only one in sync. It hears of the rest at once.
            fixture.publish(&[
                changed(1, Some(isr[0]), isr),
                assigned(changed(1, Some(2), &[2]), &[2]),
                changed(1, Some(2), &[2]),
            ]);
            assert!(fixture.partitions().get(of(1)).is_none());
            let directories = fixture.directories();
            assert_eq!(directories.iter().any(|name| name.ends_with("-stray")), kept, "{directories:?}");
        });
    }
}

#[test]
fn a_damaged_log_on_a_full_disk_is_kept_and_repaired_by_the_next_start() {
    run(|| async {
        let (mut fixture, partition) = damaged().await;
        read(&partition, 2).expect_err("it is damaged");
        fixture.partitions().shutdown(None).await;
        fixture.platter.set_faults(simulated::Faults { no_space: true, ..Default::default() });
        fixture.start().await;
        fixture.publish(&[changed(1, None, &[])]);
        fixture.register();
        time::sleep(Duration::from_secs(15)).await;
        assert!(fixture.partitions().get(of(1)).is_none() && fixture.partitions().online_directories().len() == 1);
        let without_log = fixture.partitions().without_log();
        assert_eq!(without_log.into_iter().collect::<Vec<_>>(), [(of(1), true)], "it has records");
        // Its disk has room again for the clean shutdown file, which would say too much of this log.
        fixture.platter.set_faults(simulated::Faults::default());
        fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
        assert!(!has_file(&fixture, ".kafka_cleanshutdown"));
        // What tries again in vain ends by then.
        time::sleep(Duration::from_secs(15)).await;
        fixture.platter.set_faults(simulated::Faults::default());
        fixture.start().await;
        fixture.register();
        a_while().await;
        let repaired = fixture.partitions().get(of(1)).expect("it has a log again");
        assert_eq!(repaired.standing().log_end_offset, Offset(60));
        assert!(repaired.lacks_records());
    });
}

fn has_file(fixture: &Story, name: &str) -> bool {
    fixture.platter.files().iter().any(|path| path == name)
}

#[test]
fn a_clean_shutdown_says_nothing_of_a_log_that_was_not_recovered_before() {
    run(|| async {
        let mut fixture = Story::new();
        fixture.start().await;
        fixture.register();
        fixture.create_topic(1, 1);
        append(&fixture.leading(1).await);
        for clean in [None, Some(BrokerEpoch(7)), Some(BrokerEpoch(8))] {
            fixture.partitions().shutdown(clean).await;
            if clean.is_none() {
                fixture.platter.damage("orders-0/partition.metadata", Damage::FlipBit { position: 3, bit: 1 });
            }
            fixture.start().await;
            assert!(fixture.platter.durable("orders-0/unrecovered").is_some());
        }
        fixture.partitions().shutdown(Some(BrokerEpoch(9))).await;
        fixture.platter.damage("orders-0/partition.metadata", Damage::FlipBit { position: 3, bit: 1 });
        fixture.start().await;
        assert!(!has_file(&fixture, "orders-0/unrecovered"));
    });
}

/// A broker whose only log of topic 1 has one record and cannot be opened.
async fn unopenable(others: Vec<simulated::Disk>) -> Story {
    let mut fixture = Story::new();
    fixture.start().await;
    fixture.register();
    fixture.create_topic(1, 1);
    append(&fixture.leading(1).await);
    fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
    fixture.platter.damage("orders-0/partition.metadata", Damage::FlipBit { position: 3, bit: 1 });
    fixture.others = others;
    fixture.start().await;
    fixture.publish(&[changed(1, None, &[])]);
    fixture.register();
    a_while().await;
    fixture
}

#[test]
fn a_log_that_cannot_be_opened_is_not_replaced_by_an_empty_one_in_another_directory() {
    run(|| async {
        let fixture = unopenable(vec![simulated::Disk::new(2)]).await;
        let other = fixture.partitions().describe_directories()[1].disk.root();
        assert_eq!(fixture.partitions().move_replica(of(1), &other), Err(ErrorCode::ReplicaNotAvailable));
        time::sleep(Duration::from_secs(15)).await;
        assert!(fixture.partitions().get(of(1)).is_none());
    });
}

#[test]
fn a_log_that_cannot_be_opened_is_set_aside_once_its_topic_is_deleted() {
    run(|| async {
        let mut fixture = unopenable(Vec::new()).await;
        fixture.partitions().set_unassigned_aside(0).await;
        assert_eq!(fixture.directories(), ["orders-0"]);
        fixture.delete_topic(1);
        fixture.partitions().set_unassigned_aside(0).await;
        let directories = fixture.directories();
        assert!(directories.len() == 1 && directories[0].ends_with("-stray"), "{directories:?}");
    });
}
