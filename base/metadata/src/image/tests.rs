//! Tests of metadata images and snapshots.

use super::*;
use crate::delta::apply;
use crate::record::{ConfigResource, LeaderRecoveryState, Record};
use proptest::prelude::*;
use protocol::ids::{BrokerEpoch, DirectoryId, IncarnationId, LeaderEpoch, PartitionEpoch, PartitionIndex, ProducerId};
use uuid::Uuid;

/// Builds an image by applying records in sequence.
#[derive(Default)]
pub(crate) struct Fixture(pub Image);

impl Fixture {
    pub fn record(mut self, record: Record) -> Self {
        let offset = self.0.offset();
        apply(&mut self.0, offset, &record);
        self
    }

    pub fn broker(self, id: i32, incarnation: u128) -> Self {
        self.record(registration(id, incarnation))
    }

    pub fn topic(self, name: &str, id: u128, partitions: i32) -> Self {
        let topic_id = topic_id(id);
        let created = self.record(Record::Topic { name: name.into(), topic_id });
        (0..partitions)
            .fold(created, |fixture, partition| fixture.record(partition_record(topic_id, partition, &[1, 2, 3])))
    }
}

pub(crate) fn topic_id(id: u128) -> TopicId {
    TopicId(Uuid::from_u128(id))
}

pub(crate) fn registration(id: i32, incarnation: u128) -> Record {
    Record::RegisterBroker {
        broker_id: BrokerId(id),
        incarnation_id: IncarnationId(Uuid::from_u128(incarnation)),
        listeners: Vec::new(),
        rack: None,
        directories: vec![DirectoryId(Uuid::from_u128(1000 + id as u128))],
        fenced: true,
        controlled_shutdown: false,
        features: Default::default(),
    }
}

pub(crate) fn partition_record(topic_id: TopicId, partition: i32, replicas: &[i32]) -> Record {
    let replicas: Vec<BrokerId> = replicas.iter().copied().map(BrokerId).collect();
    Record::Partition {
        topic_id,
        partition: PartitionIndex(partition),
        directories: vec![DirectoryId::ZERO; replicas.len()],
        isr: replicas.clone(),
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        leader: replicas.first().copied(),
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        leader_recovery_state: LeaderRecoveryState::Recovered,
        replicas,
    }
}

fn sample_image() -> Image {
    Fixture::default()
        .record(Record::FeatureLevel { name: METADATA_VERSION.into(), level: METADATA_VERSION_RANGE.min })
        .broker(1, 11)
        .broker(2, 12)
        .topic("orders", 7, 3)
        .topic("audit", 3, 1)
        .record(Record::Config {
            resource: ConfigResource::Topic("orders".into()),
            name: "retention.ms".into(),
            value: Some("1000".into()),
        })
        .record(Record::ProducerIds {
            broker_id: BrokerId(1),
            broker_epoch: BrokerEpoch(1),
            next_producer_id: ProducerId(1000),
        })
        .record(Record::NoOp)
        .0
}

#[test]
fn snapshot_round_trips_image() {
    let image = sample_image();
    let read = Image::decode(&image.encode()).expect("snapshot should decode");
    assert_eq!(read, image);
    assert_eq!(read.digest(), image.digest());
    assert_eq!(read.offset(), image.offset());
}

#[test]
fn digest_changes_after_no_op_record() {
    let image = sample_image();
    let mut next = image.clone();
    apply(&mut next, image.offset(), &Record::NoOp);
    assert_ne!(next.digest(), image.digest());
}

#[test]
fn cloned_image_is_unaffected_by_later_records() {
    let image = sample_image();
    let kept = image.clone();
    let after = Fixture(image).record(Record::RemoveTopic { topic_id: topic_id(7) }).0;
    assert!(after.topic_by_name("orders").is_none());
    assert_eq!(kept, sample_image());
}

#[test]
fn image_looks_up_and_orders_topics_by_name_and_id() {
    let image = sample_image();
    let names =
        |topics: &mut dyn Iterator<Item = &TopicImage>| topics.map(|topic| topic.name.to_string()).collect::<Vec<_>>();
    assert_eq!(names(&mut image.topics_by_name()), ["audit", "orders"]);
    assert_eq!(names(&mut image.topics()), ["audit", "orders"], "ordered by id: 3, then 7");
    assert_eq!(image.topic_by_name("orders").map(|topic| topic.id), Some(topic_id(7)));
    assert_eq!(image.topic(topic_id(7)).map(TopicImage::partition_count), Some(3));
    assert_eq!(image.topic_names_from("b").collect::<Vec<_>>(), ["orders"]);
    assert_eq!(image.partitions().count(), 4);
}

#[test]
fn recreated_topic_does_not_inherit_configs() {
    let image = Fixture(sample_image()).record(Record::RemoveTopic { topic_id: topic_id(7) }).topic("orders", 8, 1).0;
    assert_eq!(image.configs.get(&ConfigResource::Topic("orders".into()), "retention.ms"), None);
}

#[test]
fn image_drops_resource_when_last_config_is_deleted() {
    let set = |value: Option<&str>| Record::Config {
        resource: ConfigResource::Broker(None),
        name: "log.retention.ms".into(),
        value: value.map(str::to_owned),
    };
    let image = Fixture::default().record(set(Some("5"))).record(set(None)).0;
    assert_eq!(image.configs, ConfigsImage::default());
}

#[test]
fn snapshot_round_trips_reassignment() {
    let reassign = |adding: &[i32], removing: &[i32]| Record::PartitionChange {
        topic_id: topic_id(7),
        partition: PartitionIndex(1),
        isr: None,
        elr: None,
        last_known_elr: None,
        leader: None,
        leader_recovery_state: None,
        replicas: None,
        adding_replicas: Some(adding.iter().copied().map(BrokerId).collect()),
        removing_replicas: Some(removing.iter().copied().map(BrokerId).collect()),
    };
    let image = Fixture(sample_image()).record(reassign(&[2], &[1])).0;
    assert_eq!(Image::decode(&image.encode()).expect("snapshot should decode"), image);
    let image = Fixture(image).record(reassign(&[], &[])).0;
    assert_eq!(Image::decode(&image.encode()).expect("snapshot should decode"), image);
}

#[test]
fn image_records_leader_epoch_of_unclean_election() {
    let change = |isr: &[i32], leader: Option<i32>| Record::PartitionChange {
        topic_id: topic_id(7),
        partition: PartitionIndex(1),
        isr: Some(isr.iter().copied().map(BrokerId).collect()),
        elr: None,
        last_known_elr: None,
        leader: leader.map(|leader| Some(BrokerId(leader))),
        leader_recovery_state: Some(match isr {
            [_] => crate::record::LeaderRecoveryState::Recovering,
            _ => crate::record::LeaderRecoveryState::Recovered,
        }),
        replicas: None,
        adding_replicas: None,
        removing_replicas: None,
    };
    let tp = TopicPartition { topic_id: topic_id(7), partition: PartitionIndex(1) };
    let unclean_epoch = |image: &Image| {
        let decoded = Image::decode(&image.encode()).expect("snapshot should decode");
        assert_eq!(decoded, *image);
        decoded.partition(tp).expect("partition should exist").unclean_epoch
    };
    let replicas: Vec<i32> = sample_image()
        .partition(TopicPartition { topic_id: topic_id(7), partition: PartitionIndex(1) })
        .expect("partition should exist")
        .replicas
        .iter()
        .map(|id| id.0)
        .collect();
    assert!(replicas.len() > 1);
    let elected = |leader: i32| change(&[leader], Some(leader));
    let clean = Fixture(sample_image()).record(elected(replicas[0]));
    assert_eq!(unclean_epoch(&clean.0), None);
    let joined = Fixture(clean.0.clone()).record(change(&replicas, Some(replicas[1])));
    assert_eq!(unclean_epoch(&joined.0), None, "a reassignment may elect a replica as it joins the ISR");
    let unclean = clean.record(elected(replicas[1]));
    let epoch = unclean.0.partition(tp).map(|state| state.leader_epoch);
    assert_eq!(unclean_epoch(&unclean.0), epoch);
    let again = unclean.record(elected(replicas[1])).record(change(&replicas, None));
    assert_eq!(unclean_epoch(&again.0), epoch, "a clean election must keep the unclean epoch");
}

#[test]
fn metadata_version_is_rejected_on_both_sides_of_supported_range() {
    let supported = METADATA_VERSION_RANGE;
    let check = |level| UnsupportedMetadataVersion::check(level, supported);
    assert_eq!([supported.min, supported.max].map(check), [Ok(()), Ok(())]);
    for (level, remedy) in [(supported.min - 1, "create a new cluster"), (supported.max + 1, "upgrade this node")] {
        let error = check(level).expect_err("the level is out of range").to_string();
        assert!(error.ends_with(remedy), "{error}");
    }
}

#[test]
fn snapshot_decode_reports_unknown_version() {
    let error = Image::decode(&[0, 9]).expect_err("no such version");
    insta::assert_snapshot!(error, @"metadata snapshot of unknown version 9, this build reads versions 7 and 8");
}

proptest! {
    #[test]
    fn snapshot_decode_never_panics_on_arbitrary_bytes(bytes in proptest::collection::vec(any::<u8>(), 0..128)) {
        let _ = Image::decode(&[&sample_image().encode()[..2], &bytes[..]].concat());
    }

    #[test]
    fn snapshot_decode_rejects_truncated_input(length in any::<prop::sample::Index>()) {
        let bytes = sample_image().encode();
        prop_assert!(Image::decode(&bytes[..length.index(bytes.len())]).is_err());
    }
}

#[test]
fn snapshot_round_trips_configs_of_each_resource_type() {
    let resources =
        [ConfigResource::Broker(None), ConfigResource::Group("g".into()), ConfigResource::ClientMetrics("m".into())];
    for resource in resources {
        let record = Record::Config { resource, name: "key".into(), value: Some("value".into()) };
        let image = Fixture::default().record(record).0;
        let bytes = image.encode();
        assert_eq!(Image::decode(&bytes).expect("snapshot should decode").configs, image.configs);
    }
}
