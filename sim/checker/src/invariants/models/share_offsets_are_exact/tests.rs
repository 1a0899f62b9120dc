use super::*;
use crate::invariants::fixture::{assert_violation, messages, orders, partition_of, shares::*};
use broker_events::{DeliveryAction, ShareEvent};
use groups::record::{Record as GroupRecord, ShareRecord, ShareTopic, ShareTopicsValue};
use metadata::record::{ConfigResource, Record};
use protocol::{
    api::Plane,
    ids::{LeaderEpoch, PartitionEpoch, ProducerEpoch, ProducerId, Sequence, WallMillis},
    messages::{
        AlterShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponse, GroupId,
        alter_share_group_offsets_request::{
            AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
        },
        alter_share_group_offsets_response::{
            AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
        },
        describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup,
        describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseTopic,
        topic_name,
    },
    share::StateEpoch,
    topic_name::OFFSETS_TOPIC,
};
use shares::{
    record::{ShareStateRecord, ShareStateValue},
    state::ShareState,
};
use storage::event::{AppendOrigin, BatchKind, LogEvent};
use uuid::Uuid;

/// The partition of both coordinators.
const INTERNAL: TopicPartition =
    TopicPartition { topic_id: TopicId(Uuid::from_u128(77)), partition: PartitionIndex(0) };

/// At 60 s, `orders-0` has three records, of which the last two are five seconds old.
fn cluster(offset_reset: &str) -> Fixture {
    let fixture = Fixture::new(INVARIANT)
        .timed_log(&[0, 55_000, 55_000], 3)
        .record(Record::Topic { name: OFFSETS_TOPIC.into(), topic_id: INTERNAL.topic_id })
        .record(partition_of(INTERNAL, &[1]))
        .configure(ConfigResource::Group("workers".into()), "share.auto.offset.reset", Some(offset_reset));
    let image = &fixture.ledger.metadata.image;
    let published = ReplicaEvent::MetadataImage { next: image.offset(), digest: image.digest() };
    let elected = ReplicaEvent::BecameLeader {
        partition: INTERNAL,
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        isr: Default::default(),
        leader_epoch_start_offset: Offset::ZERO,
        producers: Vec::new(),
        high_watermark: Offset::ZERO,
    };
    fixture.replica(1, published).replica(1, elected)
}

/// The group coordinator writes the state of `orders` at this offset of its log.
fn record(fixture: Fixture, offset: i64, topic: ShareTopic) -> Fixture {
    let base_offset = Offset(offset);
    let leader_epoch = LeaderEpoch(0);
    let appended = LogEvent::Appended {
        partition: INTERNAL,
        base_offset,
        last_offset: base_offset,
        leader_epoch,
        crc: 0,
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch::NONE,
        base_sequence: Sequence::NONE,
        kind: BatchKind::Plain,
        origin: AppendOrigin::Leader,
    };

    let topics = [(orders().topic_id, ShareTopic { name: "orders".into(), ..topic })].into();
    let record = ShareRecord::Topics(Some(ShareTopicsValue { topics, deletes_group: false }));
    let records = [GroupRecord::Share { group: "workers".into(), record }].into();
    let end = base_offset.plus(1);
    fixture
        .log(1, appended)
        .replica(1, ReplicaEvent::GroupsWritten { partition: INTERNAL, leader_epoch, base_offset, end, records })
}

fn initializing(start: i64) -> ShareTopic {
    ShareTopic {
        initializing: [(PartitionIndex(0), (StateEpoch(1), Some(Offset(start))))].into(),
        ..Default::default()
    }
}

fn snapshot(fixture: Fixture, start: i64) -> Fixture {
    let state = ShareState { state_epoch: StateEpoch(1), start_offset: Some(Offset(start)), ..Default::default() };
    let value = ShareStateValue { snapshot_epoch: 0, snapshot_times: Some((WallMillis(0), WallMillis(0))), state };
    let records = [ShareStateRecord { key: key(), value: Some(value) }].into();
    let written =
        ShareEvent::Written { partition: INTERNAL, leader_epoch: LeaderEpoch(0), base_offset: Offset(0), records };
    fixture.observe(1, AnyEvent::Share(&written))
}

/// An operator resets `orders-0` to offset 1.
fn reset(error: ErrorCode, partition_error: ErrorCode, work: fn(Fixture) -> Fixture) -> Fixture {
    let partitions = vec![AlterShareGroupOffsetsRequestPartition::default().with_start_offset(1)];
    let topic =
        AlterShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name("orders")).with_partitions(partitions);
    let request =
        AlterShareGroupOffsetsRequest::default().with_group_id(GroupId("workers".into())).with_topics(vec![topic]);

    let partitions = vec![AlterShareGroupOffsetsResponsePartition::default().with_error_code(partition_error.code())];
    let topic = AlterShareGroupOffsetsResponseTopic::default()
        .with_topic_name(topic_name("orders"))
        .with_partitions(partitions);
    let response = AlterShareGroupOffsetsResponse::default().with_error_code(error.code()).with_responses(vec![topic]);

    let messages = messages(0, &request, Some(response));
    work(cluster("latest").receive(1, 0, Plane::Client, &messages)).complete(1, &messages)
}

fn starting_at_1() -> Fixture {
    let fixture = reset(ErrorCode::None, ErrorCode::None, |fixture| snapshot(record(fixture, 0, initializing(1)), 1));
    record(fixture, 1, ShareTopic { initialized: [PartitionIndex(0)].into(), ..Default::default() })
}

#[test]
fn reset_is_confirmed_exactly_when_its_offset_is_stored() {
    let confirmed = |work| reset(ErrorCode::None, ErrorCode::None, work).verdict;
    assert_eq!(starting_at_1().verdict, Ok(()));
    assert_violation(confirmed(|it| it), "that it has not recorded");
    assert_violation(confirmed(|it| record(it, 0, initializing(2))), "lets orders-0 start at");
    assert_violation(confirmed(|it| record(it, 0, initializing(1))), "no share coordinator has stored");
    assert_violation(reset(ErrorCode::NonEmptyGroup, ErrorCode::None, |it| it).verdict, "returns NON_EMPTY_GROUP");
    assert_violation(reset(ErrorCode::None, ErrorCode::InvalidRequest, |it| it).verdict, "refuses a valid change");
}

#[test]
fn state_changes_only_on_request() {
    let deleting = ShareTopic { deleting: Some(StateEpoch(2)), ..Default::default() };
    assert_violation(record(starting_at_1(), 2, deleting).verdict, "deletes the offsets of orders unasked");
    assert_violation(record(starting_at_1(), 2, initializing(0)).verdict, "resets orders-0 unasked");
    assert_violation(snapshot(starting_at_1(), 2).verdict, "changes the stored state");
}

#[test]
fn leader_loads_and_stores_what_coordinator_has() {
    let writing = starting_at_1().share_loaded(1, 1).share_leader(DeliveryAction::Writing(starting_at(2)));
    assert_eq!(snapshot(writing, 2).share_leader(DeliveryAction::Stored(Offset(2))).verdict, Ok(()));
    assert_violation(starting_at_1().share_loaded(1, 0).verdict, "loads StoredState");
    assert_violation(starting_at_1().share_loaded(1, 1).share_stored(2).verdict, "which no coordinator has");
}

#[test]
fn description_has_stored_start_offset_and_lag() {
    let describe = |partitions| {
        let id = || GroupId("workers".into());
        let asked = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(id()).with_topics(None);
        let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![asked]);
        let topic = DescribeShareGroupOffsetsResponseTopic::default().with_topic_name(topic_name("orders"));
        let group = DescribedGroup::default().with_group_id(id()).with_topics(vec![topic.with_partitions(partitions)]);
        let response = DescribeShareGroupOffsetsResponse::default().with_groups(vec![group]);
        starting_at_1().serve(1, messages(1, &request, Some(response))).verdict
    };
    let at = |start, lag| vec![DescribedPartition::default().with_start_offset(start).with_lag(lag)];
    assert_eq!(describe(at(1, 2)), Ok(()));
    assert_violation(describe(at(1, 1)), "start offset 1 and lag 1");
    assert_violation(describe(at(-1, -1)), "start offset -1");
    assert_violation(describe(Vec::new()), "does not describe");
}

#[test]
fn description_has_topic_exactly_if_sender_may_describe_it() {
    let describe = |fixture: Fixture, has_orders: bool| {
        let id = || GroupId("workers".into());
        let asked = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(id()).with_topics(None);
        let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![asked]);
        let topic = DescribeShareGroupOffsetsResponseTopic::default().with_topic_name(topic_name("orders"));
        let topic = topic.with_partitions(vec![DescribedPartition::default().with_start_offset(1).with_lag(2)]);
        let topics = if has_orders { vec![topic] } else { Vec::new() };
        let group = DescribedGroup::default().with_group_id(id()).with_topics(topics);
        let response = DescribeShareGroupOffsetsResponse::default().with_groups(vec![group]);
        fixture.serve(1, messages(1, &request, Some(response))).verdict
    };
    let hidden = || starting_at_1().secured();
    let visible = || hidden().allow_describe(ResourceType::Topic, "orders");

    assert_eq!(describe(hidden(), false), Ok(()));
    assert_eq!(describe(visible(), true), Ok(()));
    assert_violation(describe(hidden(), true), "may not describe");
    assert_violation(describe(visible(), false), "does not describe");
}

#[test]
fn new_share_partition_starts_where_its_config_says() {
    for (strategy, start) in [("earliest", 0), ("latest", 3), ("by_duration:PT10S", 1), ("by_duration:PT1S", 3)] {
        let choose = |offset| {
            let choosing = cluster(strategy).share_leader(DeliveryAction::ChoosingStart);
            choosing.share_leader(DeliveryAction::ChoseStart(Offset(offset))).verdict
        };
        assert_eq!(choose(start), Ok(()));
        assert_violation(choose(2), "starts at offset 2");
    }
}
