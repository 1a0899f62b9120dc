mod classic_groups;
mod consumer_groups;
mod streams;

use super::INVARIANT;
use crate::invariants::{
    AnyEvent,
    fixture::{
        Fixture, STATE_PARTITION, assert_violation, assignment, commit, epoch, generation, generation_with_member,
        list_groups, messages, orders, partition_of, producer,
    },
};
use broker_events::{GroupOperationEvent, OffsetsAction, ReplicaEvent};
use bytes::Bytes;
use groups::{
    decision::{Decision, GroupDecision, GroupMember, RebalanceReason, RemovalReason, Timeout},
    ids::{GroupEpoch, MemberEpoch},
    record::{MemberValue, Record, ShareRecord},
    shard::{GroupCoordinatorConfig, GroupShard, GroupType},
};
use protocol::{
    acl::{CLUSTER_NAME, ResourceType},
    api::Plane,
    coordinator::CoordinatorTime,
    error_code::ErrorCode,
    ids::{LeaderEpoch, MonotonicMillis, Offset, ProducerEpoch, ProducerId, Sequence, WallMillis},
    messages::*,
    topic_name::OFFSETS_TOPIC,
    transaction::TransactionResult,
};
use std::{sync::Arc, time::Duration};
use storage::event::{AppendOrigin, BatchKind, LogEvent};

type Messages = (Bytes, Option<Bytes>);

const OK: ErrorCode = ErrorCode::None;

fn readers() -> GroupId {
    GroupId("readers".into())
}

fn unloaded() -> Fixture {
    let topic = metadata::record::Record::Topic { name: OFFSETS_TOPIC.into(), topic_id: STATE_PARTITION.topic_id };
    let fixture = Fixture::new(INVARIANT).cluster().record(topic).record(partition_of(STATE_PARTITION, &[1]));
    let next = fixture.ledger.metadata.image.offset();
    fixture.replica(1, ReplicaEvent::MetadataImage { next, digest: 0 })
}

fn load(fixture: Fixture) -> Fixture {
    let recorded = Arc::new(GroupShard::new(GroupCoordinatorConfig::default()).replayed_state());
    let leader_epoch = LeaderEpoch(0);
    let loaded = ReplicaEvent::CoordinatorLoaded { partition: STATE_PARTITION, leader_epoch, end: Offset(0), recorded };
    end(fixture.replica(1, loaded), vec![], 0)
}

/// Ends an operation with these decisions, and with so many responses to JoinGroup and SyncGroup.
fn end(fixture: Fixture, decisions: Vec<Decision>, responses: usize) -> Fixture {
    let now_ms = fixture.at.since_start().as_millis() as u64;
    let wall = WallMillis(now_ms as i64);
    let clock = CoordinatorTime { now: MonotonicMillis(now_ms), wall, expiry: wall };
    let of_group = |what| GroupDecision { group: "readers".into(), group_type: GroupType::Classic, what };
    let decisions = decisions.into_iter().map(of_group).collect();
    let ended =
        GroupOperationEvent::Ended { partition: STATE_PARTITION, clock, is_appended: true, responses, decisions };
    fixture.observe(1, AnyEvent::GroupOperation(&ended))
}

/// The coordinator runs its timers.
fn expire(fixture: Fixture, records: Vec<Record>, decisions: Vec<Decision>, responses: usize) -> Fixture {
    let started = fixture.observe(1, AnyEvent::GroupOperation(&GroupOperationEvent::TimersRun(STATE_PARTITION)));
    end(write(started, records), decisions, responses)
}

fn named(id: &str) -> GroupMember {
    GroupMember { id: id.into(), ..GroupMember::default() }
}

/// Returns the decisions to remove a member, and to start the rebalance to `epoch`.
fn removal(id: &str, reason: fn(Timeout) -> RemovalReason, epoch: i32) -> Vec<Decision> {
    let reason = reason(Timeout { key: "", value: Duration::ZERO });
    let removed = Decision::MemberRemoved { member: named(id), reason: reason.clone() };
    vec![
        removed,
        Decision::RebalanceStarted { epoch, reason: RebalanceReason::MemberRemoved { member: named(id), reason } },
    ]
}

fn write(fixture: Fixture, records: Vec<Record>) -> Fixture {
    let written = ReplicaEvent::GroupsWritten {
        partition: STATE_PARTITION,
        leader_epoch: LeaderEpoch(0),
        base_offset: Offset(0),
        end: Offset(1),
        records: records.into(),
    };
    fixture.replica(1, written)
}

fn act(fixture: Fixture, action: OffsetsAction) -> Fixture {
    fixture.replica(1, ReplicaEvent::GroupOffsets { partition: STATE_PARTITION, leader_epoch: LeaderEpoch(0), action })
}

/// Returns a coordinator that has loaded these records.
fn group(records: Vec<Record>) -> Fixture {
    let appended = LogEvent::Appended {
        partition: STATE_PARTITION,
        base_offset: Offset(0),
        last_offset: Offset(0),
        leader_epoch: LeaderEpoch(0),
        crc: 0,
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch::NONE,
        base_sequence: Sequence::NONE,
        kind: BatchKind::Plain,
        origin: AppendOrigin::Leader,
    };
    load(write(unloaded().log(1, appended), records))
}

/// Serves a request that writes these records.
fn serve(fixture: Fixture, messages: Messages, records: Vec<Record>) -> Fixture {
    write(fixture.receive(1, 0, Plane::Client, &messages), records).complete(1, &messages)
}

/// Serves a request about membership, whose operation writes these records and makes these decisions.
fn operate(fixture: Fixture, messages: Messages, records: Vec<Record>, decisions: Vec<Decision>) -> Fixture {
    let fixture = write(fixture.receive(1, 0, Plane::Client, &messages), records);
    let served = fixture.ledger.requests.running();
    let may_wait = served.is_some_and(|served| served.is(&[protocol::api::JOIN_GROUP, protocol::api::SYNC_GROUP]));
    end(fixture, decisions, usize::from(may_wait)).complete(1, &messages)
}

fn offset(offset: i64) -> Record {
    let mut record = commit(offset, "");
    if let Record::Offset { value: Some(value), .. } = &mut record {
        value.topic_id = Some(orders().topic_id);
    }
    record
}

fn offset_tombstone() -> Record {
    Record::Offset { group: "readers".into(), topic: "orders".into(), partition: orders().partition, value: None }
}

/// Returns generation 1 of a classic group, whose leader is `a`.
fn classic(member: &str, assigned: &'static str) -> Record {
    let mut record = generation_with_member(1, member, None);
    if let Record::ClassicGroup { value: Some(value), .. } = &mut record {
        value.leader = Some("a".into());
        value.protocol = Some("range".into());
        value.members[0].assignment = assigned.into();
    }
    record
}

/// Returns the record that moves `a` to member epoch 5 with `orders-0`, and makes these claims.
fn advanced(previous: i32, owned_since: i32) -> Record {
    let mut record = assignment("a", 5, &[0], &[]);
    if let Record::CurrentAssignment { value: Some(value), .. } = &mut record {
        value.previous_member_epoch = MemberEpoch(previous);
        value.assignment_epochs.insert((orders().topic_id, orders().partition), MemberEpoch(owned_since));
    }
    record
}

fn subscriber() -> MemberValue {
    MemberValue {
        instance: None,
        rack: None,
        client_id: String::new(),
        client_host: String::new(),
        topics: vec!["orders".into()],
        regex: None,
        rebalance_timeout_ms: 5_000,
        assignor: None,
        classic: None,
    }
}

/// Returns a consumer group in epoch 5, whose member `a` has `orders-0` as its target, and has this assignment.
fn consumer_with(current: Record) -> Fixture {
    let member = Record::Member { group: "readers".into(), member: "a".into(), value: Some(subscriber()) };
    let target = Record::TargetEpoch { group: "readers".into(), value: Some((GroupEpoch(5), WallMillis(1))) };
    let partitions = [(orders().topic_id, [orders().partition].into())].into();
    let targeted = Record::TargetAssignment { group: "readers".into(), member: "a".into(), value: Some(partitions) };
    group(vec![epoch(5), member, targeted, target, current])
}

/// Returns that group if `a` has got `orders-0` in epoch 4, and is still there.
fn lagging_consumer() -> Fixture {
    consumer_with(assignment("a", 4, &[0], &[]))
}

fn consumer() -> Fixture {
    consumer_with(advanced(4, 4))
}

/// Commits offset 7 of `orders-0`.
fn commits(member: &'static str, epoch: i32, error: ErrorCode) -> Messages {
    let sent = offset_commit_request::OffsetCommitRequestPartition::default().with_committed_offset(7);
    let topic = offset_commit_request::OffsetCommitRequestTopic::default().with_name(topic_name("orders"));
    let request = OffsetCommitRequest::default()
        .with_group_id(readers())
        .with_member_id(member.into())
        .with_generation_id_or_member_epoch(epoch)
        .with_topics(vec![topic.with_partitions(vec![sent])]);
    let result = offset_commit_response::OffsetCommitResponsePartition::default().with_error_code(error.code());
    let topic = offset_commit_response::OffsetCommitResponseTopic::default().with_name(topic_name("orders"));
    messages(9, &request, Some(OffsetCommitResponse::default().with_topics(vec![topic.with_partitions(vec![result])])))
}

fn committed(fixture: Fixture) -> Fixture {
    serve(fixture, commits("", -1, OK), vec![offset(7)])
}

/// Producer 1 commits offset 0 of `orders-0`, and the coordinator writes it for `writer`.
fn pending(fixture: Fixture, writer: i64) -> Fixture {
    let topic = txn_offset_commit_request::TxnOffsetCommitRequestTopic::default().with_name(topic_name("orders"));
    let request = TxnOffsetCommitRequest::default().with_group_id(readers()).with_producer_id(WireProducerId(1));
    let request = request.with_topics(vec![topic.with_partitions(vec![Default::default()])]);
    let topic = txn_offset_commit_response::TxnOffsetCommitResponseTopic::default().with_name(topic_name("orders"));
    let response =
        TxnOffsetCommitResponse::default().with_topics(vec![topic.with_partitions(vec![Default::default()])]);
    let messages = messages(3, &request, Some(response));

    let records = [offset(0)].into();
    let written =
        OffsetsAction::Written { base_offset: Offset(0), end: Offset(1), producer: producer(writer, 0), records };
    act(fixture.receive(1, 0, Plane::Client, &messages), written).complete(1, &messages)
}

/// Fetches all offsets, and gets this one for `orders-0`.
fn fetches(require_stable: bool, offset: i64) -> Messages {
    let request = OffsetFetchRequest::default().with_group_id(readers()).with_topics(None);
    let found = offset_fetch_response::OffsetFetchResponsePartition::default().with_committed_offset(offset);
    let topic = offset_fetch_response::OffsetFetchResponseTopic::default().with_name(topic_name("orders"));
    let response = OffsetFetchResponse::default().with_topics(vec![topic.with_partitions(vec![found])]);
    messages(7, &request.with_require_stable(require_stable), Some(response))
}

#[test]
fn commit_needs_epoch_since_which_member_has_owned_partition() {
    let accepted = |member, epoch| serve(consumer(), commits(member, epoch, OK), vec![offset(7)]).verdict;
    assert_eq!(accepted("a", 4), Ok(()));
    assert_eq!(accepted("a", 5), Ok(()));
    assert_violation(accepted("a", 3), "instead of STALE_MEMBER_EPOCH");
    assert_violation(accepted("a", 6), "instead of STALE_MEMBER_EPOCH");
    assert_violation(accepted("", -1), "instead of UNKNOWN_MEMBER_ID");
    assert_violation(consumer().serve(1, commits("a", 4, ErrorCode::StaleMemberEpoch)).verdict, "instead of NONE");
}

#[test]
fn commit_is_fenced_in_each_other_type_of_group() {
    let accepted = |records, member, epoch| serve(group(records), commits(member, epoch, OK), vec![offset(7)]).verdict;
    assert_eq!(accepted(vec![classic("a", "")], "a", 1), Ok(()));
    assert_violation(accepted(vec![classic("a", "")], "a", 2), "instead of ILLEGAL_GENERATION");
    assert_violation(accepted(vec![classic("a", "")], "b", 1), "instead of UNKNOWN_MEMBER_ID");
    assert_violation(accepted(vec![], "a", 1), "instead of GROUP_ID_NOT_FOUND");
    let share = Record::Share { group: "readers".into(), record: ShareRecord::Epoch(Some(Default::default())) };
    assert_violation(accepted(vec![share], "", -1), "instead of GROUP_ID_NOT_FOUND");
    assert_violation(unloaded().serve(1, commits("", -1, OK)).verdict, "without having loaded");
}

#[test]
fn commit_writes_exactly_what_was_accepted() {
    let wrote = |epoch, error, records| serve(consumer(), commits("a", epoch, error), records).verdict;
    assert_eq!(wrote(5, ErrorCode::NotCoordinator, vec![offset(7)]), Ok(()));
    assert_violation(wrote(3, ErrorCode::NotCoordinator, vec![offset(7)]), "wrote the offsets");
    assert_violation(wrote(5, OK, vec![offset(8)]), "wrote the offsets");
    assert_violation(wrote(5, OK, vec![]), "wrote the offsets []");
    assert_violation(pending(consumer(), 2).verdict, "wrote in the transaction of");
    assert_violation(write(group(vec![]), vec![offset(7)]).verdict, "no request has asked for");
}

#[test]
fn response_waits_until_records_of_group_are_committed() {
    let fixture = Fixture::new(INVARIANT).coordinator(OFFSETS_TOPIC);
    let next = fixture.ledger.metadata.image.offset();
    let leading = load(fixture.replica(1, ReplicaEvent::MetadataImage { next, digest: 0 }));
    assert_violation(committed(leading).verdict, "before offset 0 was committed");
}

#[test]
fn fetch_returns_last_offset_in_log_order_that_has_taken_effect() {
    let ended = |fixture, result| {
        act(fixture, OffsetsAction::TransactionEnded { offset: Offset(1), producer: producer(1, 0), result })
    };
    let open = || pending(committed(group(vec![])), 1);
    assert_eq!(open().serve(1, fetches(false, 7)).verdict, Ok(()));
    assert_violation(open().serve(1, fetches(true, 7)).verdict, "instead of (UnstableOffsetCommit");
    assert_eq!(ended(open(), TransactionResult::Commit).serve(1, fetches(true, 0)).verdict, Ok(()));
    assert_eq!(ended(open(), TransactionResult::Abort).serve(1, fetches(true, 7)).verdict, Ok(()));

    let replaced = ended(committed(open()), TransactionResult::Commit);
    assert_violation(replaced.serve(1, fetches(true, 0)).verdict, "instead of (None, Position { offset: 7");
    assert_violation(group(vec![]).serve(1, fetches(false, 7)).verdict, "answered for");
}

/// Judges the response to an OffsetFetch of version 7, a minute after the last election of a controller.
fn judge_unserved(
    mut fixture: Fixture,
    broker: i32,
    request: &OffsetFetchRequest,
    response: OffsetFetchResponse,
) -> Result<(), String> {
    fixture.ledger.health.active_controller = Some((protocol::ids::BrokerId(1), fixture.ledger.now));
    let next = fixture.ledger.metadata.image.offset();
    let informed = fixture.wait(60).replica(broker, ReplicaEvent::MetadataImage { next, digest: 0 });
    informed.serve(broker, messages(7, request, Some(response))).verdict
}

#[test]
fn unserved_fetch_is_redirected_only_if_another_broker_may_be_coordinator() {
    use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
    let verdict = |fixture: Fixture, broker: i32, error: ErrorCode| {
        let request = OffsetFetchRequest::default().with_group_id(readers()).with_topics(None);
        judge_unserved(fixture, broker, &request, OffsetFetchResponse::default().with_error_code(error.code()))
    };
    let without_topic = || Fixture::new(INVARIANT).cluster();
    let stressed = || {
        let mut fixture = unloaded();
        fixture.ledger.health.injects_until = crate::time::SimTime::NEVER;
        fixture
    };
    let loading = "instead of COORDINATOR_LOAD_IN_PROGRESS";

    assert_eq!(verdict(unloaded(), 1, CoordinatorLoadInProgress), Ok(()));
    assert_violation(verdict(unloaded(), 1, CoordinatorNotAvailable), loading);
    assert_violation(verdict(unloaded(), 1, NotCoordinator), loading);
    assert_eq!(verdict(stressed(), 1, NotCoordinator), Ok(()));
    assert_violation(verdict(stressed(), 1, CoordinatorNotAvailable), loading);
    assert_eq!(verdict(without_topic(), 1, CoordinatorLoadInProgress), Ok(()));
    assert_violation(verdict(without_topic(), 1, NotCoordinator), loading);
    assert_eq!(verdict(unloaded(), 2, NotCoordinator), Ok(()));
    assert_violation(verdict(unloaded(), 2, CoordinatorLoadInProgress), "instead of NOT_COORDINATOR");
}

#[test]
fn unserved_fetch_must_be_redirected_by_broker_that_is_cut_off() {
    let verdict = |error: ErrorCode| {
        let isolated = crate::event::ClusterEvent::FaultBegan {
            id: 1,
            kind: scenario::fault::FaultKind::Isolate,
            what: String::new(),
            impairs: crate::event::Impairment::Cut(vec![1], Vec::new()),
        };
        let mut fixture = unloaded().inject(isolated);
        fixture.ledger.health.voters = crate::invariants::fixture::set(&[4]);
        let request = OffsetFetchRequest::default().with_group_id(readers()).with_topics(None);
        judge_unserved(fixture, 1, &request, OffsetFetchResponse::default().with_error_code(error.code()))
    };
    assert_eq!(verdict(ErrorCode::NotCoordinator), Ok(()));
    assert_violation(verdict(ErrorCode::CoordinatorLoadInProgress), "instead of NOT_COORDINATOR");
}

#[test]
fn unserved_fetch_makes_librdkafka_ask_again_for_each_partition_only_if_stable() {
    let verdict = |is_stable: bool, offset: Option<i64>| {
        let topic = offset_fetch_request::OffsetFetchRequestTopic::default().with_name(topic_name("orders"));
        let topics = vec![topic.with_partition_indexes(vec![0])];
        let request = OffsetFetchRequest::default().with_group_id(readers()).with_topics(Some(topics));
        let request = request.with_require_stable(is_stable);

        let unstable = ErrorCode::UnstableOffsetCommit.code();
        let partition = offset_fetch_response::OffsetFetchResponsePartition::default().with_error_code(unstable);
        let partitions = Vec::from_iter(offset.map(|offset| partition.with_committed_offset(offset)));
        let topic = offset_fetch_response::OffsetFetchResponseTopic::default().with_name(topic_name("orders"));
        let response = OffsetFetchResponse::default().with_error_code(ErrorCode::NotCoordinator.code());
        judge_unserved(unloaded(), 2, &request, response.with_topics(vec![topic.with_partitions(partitions)]))
    };

    assert_eq!(verdict(true, Some(-1_000)), Ok(()));
    assert_violation(verdict(true, Some(-1)), "instead of (UnstableOffsetCommit, -1000)");
    assert_violation(verdict(true, None), "asked to repeat the fetch of");
    assert_eq!(verdict(false, None), Ok(()));
    assert_violation(verdict(false, Some(-1_000)), "the fetch was not stable");
}

#[test]
fn offset_deletion_removes_pending_offset_unless_topic_is_subscribed() {
    let topic = offset_delete_request::OffsetDeleteRequestTopic::default().with_name(topic_name("orders"));
    let topics = vec![topic.with_partitions(vec![Default::default()])];
    let request = OffsetDeleteRequest::default().with_group_id(readers()).with_topics(topics);
    let topic = offset_delete_response::OffsetDeleteResponseTopic::default().with_name(topic_name("orders"));
    let response = OffsetDeleteResponse::default().with_topics(vec![topic.with_partitions(vec![Default::default()])]);
    let deletes = |fixture, records| serve(fixture, messages(0, &request, Some(response.clone())), records).verdict;

    assert_eq!(deletes(pending(group(vec![]), 1), vec![offset_tombstone()]), Ok(()));
    assert_violation(deletes(pending(group(vec![]), 1), vec![]), "kept the offsets of");
    assert_violation(deletes(consumer(), vec![]), "instead of GROUP_SUBSCRIBED_TO_TOPIC");
}

#[test]
fn group_deletion_needs_empty_group_and_leaves_nothing() {
    let deletes = |fixture, error: ErrorCode, records| {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![readers()]);
        let result = delete_groups_response::DeletableGroupResult::default().with_group_id(readers());
        let response = DeleteGroupsResponse::default().with_results(vec![result.with_error_code(error.code())]);
        serve(fixture, messages(2, &request, Some(response)), records).verdict
    };
    assert_eq!(deletes(committed(group(vec![])), OK, vec![offset_tombstone()]), Ok(()));
    assert_violation(deletes(committed(group(vec![])), OK, vec![]), "left records of the group");
    assert_violation(deletes(consumer(), OK, vec![]), "instead of NON_EMPTY_GROUP");
    assert_violation(deletes(consumer(), ErrorCode::NonEmptyGroup, vec![epoch(6)]), "is to be rejected, but wrote");
}

#[test]
fn assignment_record_must_agree_with_earlier_ones() {
    assert_violation(write(lagging_consumer(), vec![advanced(3, 4)]).verdict, "previous epoch 3 instead of 4");
    assert_violation(write(lagging_consumer(), vec![advanced(4, 3)]).verdict, "gets the assignment epochs");
}

#[test]
fn share_heartbeat_stores_member_and_its_previous_epoch() {
    let joins = |records: Vec<ShareRecord>| {
        let request = ShareGroupHeartbeatRequest::default().with_group_id(readers()).with_member_id("a".into());
        let response = ShareGroupHeartbeatResponse::default().with_member_epoch(2);
        let records = records.into_iter().map(|record| Record::Share { group: "readers".into(), record });
        serve(group(vec![]), messages(1, &request, Some(response)), records.collect()).verdict
    };
    let stored = |previous| {
        let current = groups::record::ShareAssignmentValue {
            member_epoch: MemberEpoch(2),
            previous_member_epoch: MemberEpoch(previous),
            ..Default::default()
        };
        vec![
            ShareRecord::Member("a".into(), Some(subscriber())),
            ShareRecord::CurrentAssignment("a".into(), Some(current)),
        ]
    };
    assert_eq!(joins(stored(0)), Ok(()));
    assert_violation(joins(stored(1)), "stored the previous epoch");
    assert_violation(joins(vec![]), "left the membership");
}

#[test]
fn share_member_is_removed_exactly_when_its_session_ends() {
    let share = |record| Record::Share { group: "readers".into(), record };
    let member = |value| share(ShareRecord::Member("a".into(), value));
    let loaded = || group(vec![share(ShareRecord::Epoch(Some(Default::default()))), member(Some(subscriber()))]);
    assert_eq!(expire(loaded().wait(45), vec![member(None)], vec![], 0).verdict, Ok(()));
    assert_violation(expire(loaded().wait(44), vec![member(None)], vec![], 0).verdict, "removed a, which is not due");
    assert_violation(expire(loaded().wait(45), vec![], vec![], 0).verdict, "did not end the session of a");
}

#[test]
fn descriptions_agree_with_log() {
    let of_classic = |state: &'static str, protocol_type: &'static str| {
        let request = DescribeGroupsRequest::default().with_groups(vec![readers()]);
        let described = describe_groups_response::DescribedGroup::default().with_group_id(readers());
        let described = described.with_group_state(state.into()).with_protocol_type(protocol_type.into());
        let described = described.with_protocol_data("range".into());
        let response = DescribeGroupsResponse::default().with_groups(vec![described]);
        group(vec![classic("a", "")]).serve(1, messages(5, &request, Some(response))).verdict
    };
    assert_violation(of_classic("Empty", "consumer"), "returned the state Empty");
    assert_violation(of_classic("Stable", "connect"), "returned the protocol");
    assert_violation(of_classic("Stable", "consumer"), "returned the members");

    let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![readers()]);
    let described = consumer_group_describe_response::DescribedGroup::default().with_group_id(readers());
    let response =
        ConsumerGroupDescribeResponse::default().with_groups(vec![described.with_group_state("Stable".into())]);
    assert_violation(consumer().serve(1, messages(1, &request, Some(response))).verdict, "returned the epochs");
}

#[test]
fn listing_has_exactly_the_groups_that_exist() {
    let lists = |records| {
        let listed = list_groups_response::ListedGroup::default().with_group_id(readers());
        let listed = listed
            .with_group_state("Empty".into())
            .with_group_type("classic".into())
            .with_protocol_type("consumer".into());
        let response = ListGroupsResponse::default().with_groups(vec![listed]);
        group(records).serve(1, messages(5, &ListGroupsRequest::default(), Some(response))).verdict
    };
    assert_eq!(lists(vec![generation(1)]), Ok(()));
    assert_violation(lists(vec![epoch(1)]), "returned the type");
    assert_violation(lists(vec![]), "a group that it does not have");
    assert_violation(end(consumer().serve(1, list_groups(OK)), vec![], 0).verdict, "omitted the group");
}

#[test]
fn list_has_group_exactly_if_sender_may_describe_it_or_cluster() {
    let listed = list_groups_response::ListedGroup::default().with_group_id(readers());
    let listed =
        listed.with_group_state("Empty".into()).with_group_type("classic".into()).with_protocol_type("consumer".into());
    let response = ListGroupsResponse::default().with_groups(vec![listed]);
    let lists = || messages(5, &ListGroupsRequest::default(), Some(response.clone()));
    let hidden = || group(vec![generation(1)]).secured();
    // An omission is a violation only once the shard has shown that it still serves.
    let omits = |fixture: Fixture| end(fixture.serve(1, list_groups(OK)), vec![], 0).verdict;

    assert_eq!(omits(hidden()), Ok(()));
    assert_violation(hidden().serve(1, lists()).verdict, "may not describe");
    for (kind, name) in [(ResourceType::Group, "readers"), (ResourceType::Cluster, CLUSTER_NAME)] {
        assert_eq!(hidden().allow_describe(kind, name).serve(1, lists()).verdict, Ok(()));
        assert_violation(omits(hidden().allow_describe(kind, name)), "omitted the group");
    }
}

#[test]
fn fetch_of_all_offsets_has_topic_exactly_if_sender_may_describe_it() {
    let request = OffsetFetchRequest::default().with_group_id(readers()).with_topics(None);
    let nothing = || messages(7, &request, Some(OffsetFetchResponse::default()));
    let hidden = || serve(consumer(), commits("a", 5, OK), vec![offset(7)]).secured();
    let visible = || hidden().allow_describe(ResourceType::Topic, "orders");

    assert_eq!(hidden().serve(1, nothing()).verdict, Ok(()));
    assert_eq!(visible().serve(1, fetches(false, 7)).verdict, Ok(()));
    assert_violation(hidden().serve(1, fetches(false, 7)).verdict, "answered for");
    assert_violation(visible().serve(1, nothing()).verdict, "answered for");
}
