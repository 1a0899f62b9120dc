//! Tests of metadata record replay.

use super::*;
use crate::image::tests::{Fixture, partition_record, registration, topic_id};
use proptest::prelude::*;
use protocol::ids::{IncarnationId, LeaderEpoch, PartitionEpoch, PartitionIndex};
use uuid::Uuid;

fn change(partition: i32, leader: Option<Option<i32>>, isr: Option<&[i32]>) -> Record {
    Record::PartitionChange {
        topic_id: topic_id(7),
        partition: PartitionIndex(partition),
        isr: isr.map(|isr| isr.iter().copied().map(BrokerId).collect()),
        elr: None,
        last_known_elr: None,
        leader: leader.map(|leader| leader.map(BrokerId)),
        leader_recovery_state: None,
        replicas: None,
        adding_replicas: None,
        removing_replicas: None,
    }
}

fn epochs(image: &Image) -> (LeaderEpoch, PartitionEpoch) {
    let tp = TopicPartition { topic_id: topic_id(7), partition: PartitionIndex(0) };
    let state = image.partition(tp).expect("fixture should have the partition");
    (state.leader_epoch, state.partition_epoch)
}

#[test]
fn partition_change_bumps_leader_epoch_only_when_it_sets_leader() {
    let fixture = Fixture::default().topic("orders", 7, 1).record(change(0, None, Some(&[1, 2])));
    assert_eq!(epochs(&fixture.0), (LeaderEpoch(0), PartitionEpoch(1)));
    let fixture = fixture.record(change(0, Some(Some(2)), Some(&[2])));
    assert_eq!(epochs(&fixture.0), (LeaderEpoch(1), PartitionEpoch(2)));
    let fixture = fixture.record(change(0, Some(None), Some(&[])));
    assert_eq!(epochs(&fixture.0), (LeaderEpoch(2), PartitionEpoch(3)));
}

#[test]
fn broker_epoch_equals_registration_offset() {
    let fixture = Fixture::default().record(Record::NoOp).broker(1, 11);
    assert_eq!(fixture.0.broker(BrokerId(1)).map(|broker| broker.epoch), Some(BrokerEpoch(1)));
    let fixture = fixture.record(Record::NoOp).broker(1, 12);
    assert_eq!(fixture.0.broker(BrokerId(1)).map(|broker| broker.epoch), Some(BrokerEpoch(3)));
}

#[test]
fn broker_keeps_epoch_when_same_incarnation_registers_again() {
    let fixture = Fixture::default().record(Record::NoOp).broker(1, 11).record(Record::NoOp).broker(1, 11);
    let broker = fixture.0.broker(BrokerId(1)).expect("registered");
    assert_eq!((broker.epoch, broker.incarnation_id), (BrokerEpoch(1), IncarnationId(Uuid::from_u128(11))));
}

#[test]
fn controlled_shutdown_offset_is_kept_until_next_incarnation() {
    let shutdown = Record::BrokerControlledShutdown { broker_id: BrokerId(1), broker_epoch: BrokerEpoch(0) };
    let fixture = Fixture::default().broker(1, 11).record(Record::NoOp).record(shutdown);
    let broker = fixture.0.broker(BrokerId(1)).expect("registered");
    assert_eq!((broker.controlled_shutdown, broker.controlled_shutdown_offset), (true, Some(MetadataOffset(2))));
    let fixture = fixture.broker(1, 12);
    let broker = fixture.0.broker(BrokerId(1)).expect("registered");
    assert_eq!((broker.controlled_shutdown, broker.controlled_shutdown_offset), (false, None));
}

#[test]
fn delta_reports_only_changed_entries() {
    let base = Fixture::default().broker(1, 11).broker(2, 12).topic("orders", 7, 2).topic("audit", 9, 1).0;
    let mut delta = Delta::new(&base);
    delta.apply(&Record::UnfenceBroker { broker_id: BrokerId(2), broker_epoch: BrokerEpoch(1) });
    delta.apply(&change(1, Some(Some(2)), None));
    delta.apply(&Record::RemoveTopic { topic_id: topic_id(9) });
    delta.apply(&Record::Topic { name: "new".into(), topic_id: topic_id(5) });
    delta.apply(&partition_record(topic_id(5), 0, &[1]));
    let (image, changes) = delta.finish();
    assert_eq!(changes.brokers, [BrokerId(2)].into());
    assert_eq!(changes.topics_created, [topic_id(5)].into());
    assert_eq!(changes.topics_removed.values().map(|topic| &*topic.name).collect::<Vec<_>>(), ["audit"]);
    let tp = |topic, partition| TopicPartition { topic_id: topic_id(topic), partition: PartitionIndex(partition) };
    assert_eq!(changes.partitions, [tp(5, 0), tp(7, 1)].into());
    assert!(changes.configs.is_empty() && !changes.features && !changes.producer_ids);
    assert_eq!(MetadataChanges::between(&base, &image), changes, "comparing the images must give the same changes");
}

#[test]
fn delta_is_empty_when_topic_is_created_and_deleted() {
    let mut delta = Delta::new(&Image::default());
    delta.apply(&Record::Topic { name: "brief".into(), topic_id: topic_id(1) });
    delta.apply(&Record::RemoveTopic { topic_id: topic_id(1) });
    assert!(delta.finish().1.is_empty());
}

#[test]
fn delta_reports_recreated_topic_as_removed_and_created() {
    let base = Fixture::default().topic("orders", 7, 1).0;
    let mut delta = Delta::new(&base);
    delta.apply(&Record::RemoveTopic { topic_id: topic_id(7) });
    delta.apply(&Record::Topic { name: "orders".into(), topic_id: topic_id(8) });
    let (image, changes) = delta.finish();
    assert_eq!(changes.topics_created, [topic_id(8)].into());
    assert!(changes.topics_removed.contains_key(&topic_id(7)));
    assert_eq!(image.topic_by_name("orders").map(|topic| topic.id), Some(topic_id(8)));
}

#[test]
#[should_panic(expected = "FenceBroker has the wrong broker epoch for broker 1")]
fn apply_panics_on_stale_broker_epoch() {
    let fence = Record::FenceBroker { broker_id: BrokerId(1), broker_epoch: BrokerEpoch(0) };
    let _ = Fixture::default().broker(1, 11).broker(1, 12).record(fence);
}

#[test]
#[should_panic(expected = "is applied out of order")]
fn apply_panics_on_out_of_order_record() {
    apply(&mut Image::default(), MetadataOffset(1), &Record::NoOp);
}

#[test]
#[should_panic(expected = "are already allocated")]
fn apply_panics_when_producer_id_block_is_allocated_twice() {
    let block =
        Record::ProducerIds { broker_id: BrokerId(1), broker_epoch: BrokerEpoch(0), next_producer_id: 1000.into() };
    let _ = Fixture::default().record(block.clone()).record(block);
}

proptest! {
    /// Replays a random valid log over a few brokers and topics twice: in one pass, and with a snapshot in between.
    #[test]
    fn snapshot_plus_log_tail_equals_full_replay(
        steps in proptest::collection::vec((0..7_u8, 0..3_i32, 0..100_u128), 1..60),
        split in any::<prop::sample::Index>(),
    ) {
        let mut image = Image::default();
        let mut records = Vec::new();
        for (kind, id, fresh) in steps {
            let candidate = valid_record(&image, kind, id, fresh);
            let offset = image.offset();
            apply(&mut image, offset, &candidate);
            records.push(candidate);
        }
        let split = split.index(records.len());
        let head = records[..split].iter().fold(Fixture::default(), |fixture, record| fixture.record(record.clone())).0;
        let restored = Image::decode(&head.encode()).expect("snapshot should decode");
        let end = records[split..].iter().fold(Fixture(restored), |fixture, record| fixture.record(record.clone())).0;
        prop_assert_eq!(end.digest(), image.digest());
        prop_assert_eq!(end, image);
    }
}

/// Returns a record of the requested kind that is consistent with the image, or a no-op.
fn valid_record(image: &Image, kind: u8, id: i32, fresh: u128) -> Record {
    let broker = image.broker(BrokerId(id));
    let topic = image.topics().nth(id as usize);
    match (kind, broker, topic) {
        (0, _, _) => registration(id, fresh),
        (1, Some(broker), _) => Record::FenceBroker { broker_id: BrokerId(id), broker_epoch: broker.epoch },
        (2, Some(broker), _) => Record::UnfenceBroker { broker_id: BrokerId(id), broker_epoch: broker.epoch },
        (3, _, _) if image.topic(topic_id(fresh)).is_none() => {
            Record::Topic { name: format!("topic-{fresh}"), topic_id: topic_id(fresh) }
        }
        (4, _, Some(topic)) => partition_record(topic.id, topic.partition_count() as i32, &[0, 1, 2]),
        (5, _, Some(topic)) if topic.partition_count() > 0 => Record::PartitionChange {
            topic_id: topic.id,
            partition: PartitionIndex(0),
            isr: Some(vec![BrokerId(id)]),
            elr: None,
            last_known_elr: None,
            leader: fresh.is_multiple_of(2).then_some(Some(BrokerId(id))),
            leader_recovery_state: None,
            replicas: None,
            adding_replicas: None,
            removing_replicas: None,
        },
        (6, _, Some(topic)) => Record::RemoveTopic { topic_id: topic.id },
        _ => Record::NoOp,
    }
}

#[test]
fn delta_reports_topic_as_expanded_only_when_it_gains_partitions() {
    let base = Fixture::default().topic("orders", 7, 1).topic("audit", 9, 1).0;
    let mut delta = Delta::new(&base);
    delta.apply(&change(0, Some(Some(2)), Some(&[2])));
    delta.apply(&partition_record(topic_id(9), 1, &[1]));
    delta.apply(&Record::Topic { name: "new".into(), topic_id: topic_id(5) });
    delta.apply(&partition_record(topic_id(5), 0, &[1]));
    assert_eq!(delta.finish().1.topics_expanded, [topic_id(9)].into());
}

#[test]
fn replica_counts_follow_records_and_survive_snapshot() {
    let first = DirectoryId(Uuid::from_u128(1_001));
    let second = DirectoryId(Uuid::from_u128(1_002));
    let assign = |index, broker, directory| Record::ReplicaDirectory {
        topic_id: topic_id(7),
        partition: PartitionIndex(index),
        broker_id: BrokerId(broker),
        directory,
    };
    let mut placed = partition_record(topic_id(7), 1, &[1, 2]);
    if let Record::Partition { directories, .. } = &mut placed {
        *directories = vec![first, second];
    }
    let mut reassigned = change(1, None, Some(&[1]));
    if let Record::PartitionChange { replicas, .. } = &mut reassigned {
        *replicas = Some(vec![BrokerId(3), BrokerId(1)]);
    }

    let mut fixture = Fixture::default().topic("orders.eu", 7, 1);
    for (record, counts) in [
        (placed, [1, 1]),
        (assign(0, 1, first), [2, 1]),
        (assign(0, 1, second), [1, 2]),
        (assign(0, 1, DirectoryId::LOST), [1, 1]),
        (reassigned, [1, 0]),
        (Record::RemoveTopic { topic_id: topic_id(7) }, [0, 0]),
    ] {
        fixture = fixture.record(record);
        assert_eq!([first, second].map(|directory| fixture.0.replica_count(directory)), counts);
        assert_eq!(Image::decode(&fixture.0.encode()).unwrap(), fixture.0);
    }
}

#[test]
fn name_collides_until_other_topic_is_deleted() {
    let fixture = Fixture::default().topic("a.b_c", 7, 1).topic("a.b_d", 8, 1);
    assert_eq!(fixture.0.colliding_topic("a_b.c"), Some("a.b_c"));
    assert_eq!(fixture.0.colliding_topic("a_b"), None);
    let fixture = fixture.record(Record::RemoveTopic { topic_id: topic_id(7) });
    assert_eq!(fixture.0.colliding_topic("a_b.c"), None);
}
