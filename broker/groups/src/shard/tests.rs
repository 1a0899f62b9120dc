mod decisions;
mod history;
mod migrations;
mod offsets;
mod share;
mod streams;
mod transactions;

use super::*;
use crate::{
    classic::ClassicGroupState,
    consumer::{GroupTimeouts, HeartbeatRequest, InvalidRegex, TopicSpec},
    ids::MemberEpoch,
};
use protocol::ids::{MetadataOffset, Offset, PartitionIndex, TopicId};
use std::time::Duration;

fn clock(now: u64) -> CoordinatorTime {
    let wall = WallMillis(1_000_000 + now as i64);
    CoordinatorTime { now: MonotonicMillis(now), wall, expiry: wall }
}

fn shard() -> GroupShard {
    let config = GroupCoordinatorConfig {
        offsets_retention_ms: 60_000,
        offsets_retention_check_interval_ms: 1_000,
        ..GroupCoordinatorConfig::default()
    };
    let mut shard = GroupShard::new(config);
    shard.loaded(clock(0));
    shard
}

fn commit(partition: i32, offset: i64) -> PartitionCommit {
    PartitionCommit {
        topic: "orders".into(),
        topic_id: ORDERS,
        partition: PartitionIndex(partition),
        offset: Offset(offset),
        leader_epoch: None,
        metadata: String::new(),
    }
}

fn non_member() -> Committer {
    Committer {
        member: MemberId::default(),
        instance: None,
        generation_or_member_epoch: -1,
        api_version: 8,
        is_transactional: false,
    }
}

/// Applies an operation as the coordinator does after the append, and returns its records.
fn apply_effects(shard: &mut GroupShard, effects: Effects<DelayedResponse>, now: u64) -> Vec<Record> {
    let Effects { records, mut prepared, .. } = effects;
    for record in &records {
        shard.apply(record, &mut prepared);
    }
    shard.on_applied(prepared, clock(now));
    records
}

/// Takes the shard's decisions, and returns their texts with bare member ids.
fn decided(shard: &mut GroupShard) -> Vec<String> {
    let decisions = shard.take_decisions();
    decisions.iter().map(|decision| decision.text(&|member| member.id.to_string())).collect()
}

/// Commits an offset as a consumer with manual partition assignment, and applies the records.
fn committed(shard: &mut GroupShard, group: &str, now: u64) -> Vec<Record> {
    let (result, effects) = shard.commit(&group.into(), &non_member(), vec![commit(0, 7)], None, &Orders, clock(now));
    assert_eq!(result, Ok(vec![ErrorCode::None]));
    apply_effects(shard, effects, now)
}

fn join(member: &str) -> JoinRequest {
    JoinRequest {
        member: member.into(),
        instance: None,
        client_id: "client".into(),
        client_host: "/10.0.0.1".into(),
        protocol_type: "consumer".into(),
        protocols: vec![("range".into(), bytes::Bytes::new())],
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 20_000,
        member_id_required: true,
        may_skip_assignment: true,
        reason: None,
    }
}

#[test]
fn simple_group_exists_until_its_offsets_expire() {
    let mut shard = shard();
    committed(&mut shard, "g", 500);
    assert_eq!(shard.list().len(), 1);
    assert_eq!(shard.describe("g").map(|described| described.state), Some(ClassicGroupState::Empty));
    let tombstones = |shard: &mut GroupShard, now| {
        let effects = shard.expire(clock(now), &Orders);
        apply_effects(shard, effects, now).len()
    };
    assert_eq!(tombstones(&mut shard, 60_000), 0);
    // One tombstone for the offset, and one for the group that has no offsets left.
    assert_eq!(tombstones(&mut shard, 61_000), 2);
    assert_eq!((shard.list(), shard.offsets_of("g")), (vec![], None));
}

#[test]
fn commit_with_generation_is_rejected_when_group_does_not_exist() {
    let mut shard = shard();
    let committer = Committer { member: "m".into(), generation_or_member_epoch: 3, ..non_member() };
    let (result, effects) = shard.commit(&"g".into(), &committer, vec![commit(0, 7)], None, &Orders, clock(0));
    assert_eq!(result, Err(ErrorCode::IllegalGeneration));
    assert!(effects.records.is_empty() && effects.prepared.is_empty() && effects.responses.is_empty(), "{effects:?}");
    assert_eq!(shard.list(), []);
}

#[test]
fn commit_rejects_only_partition_with_oversized_metadata() {
    let mut shard = shard();
    let long = PartitionCommit { metadata: "x".repeat(4_097), ..commit(1, 8) };
    let (result, effects) = shard.commit(&"g".into(), &non_member(), vec![commit(0, 7), long], None, &Orders, clock(0));
    assert_eq!(result, Ok(vec![ErrorCode::None, ErrorCode::OffsetMetadataTooLarge]));
    assert_eq!(effects.records.len(), 1);
}

#[test]
fn load_restores_offsets_and_ignores_orphan_tombstones() {
    let mut first = shard();
    let records = committed(&mut first, "g", 500);
    let mut other = GroupShard::new(GroupCoordinatorConfig::default());
    other.load(Record::Offset { group: "g".into(), topic: "orders".into(), partition: PartitionIndex(9), value: None });
    other.load(Record::ClassicGroup { group: "never".into(), value: None });
    records.into_iter().for_each(|record| other.load(record));
    other.loaded(clock(0));
    assert_eq!(other.offsets_of("g"), first.offsets_of("g"));
    assert_eq!(other.list(), first.list());
}

#[test]
fn delete_removes_simple_group_and_its_offsets() {
    let mut shard = shard();
    committed(&mut shard, "g", 500);
    let (result, effects) = shard.delete("g");
    assert_eq!((result, effects.records.len()), (Ok(()), 2));
    effects.records.iter().for_each(|record| shard.apply_record(record));
    assert_eq!(shard.delete("g").0, Err(ErrorCode::GroupIdNotFound));
}

#[test]
fn group_is_dropped_when_its_only_pending_member_expires() {
    let mut shard = shard();
    for number in 0..50_u128 {
        let group = GroupId::from(format!("g{number}"));
        let effects = shard.join(&group, join(""), Ticket(number as u64), Uuid::from_u128(number), &Orders, clock(0));
        assert!(
            matches!(&effects.responses[..], [(_, DelayedResponse::Join(result))] if result.error == ErrorCode::MemberIdRequired)
        );
    }
    assert_eq!(shard.groups.len(), 50);
    let _ = shard.expire(clock(10_001), &Orders);
    assert_eq!((shard.groups.len(), shard.due.len(), shard.due_by_group.len()), (0, 0, 0));
}

#[test]
fn classic_requests_return_unknown_member_id_when_group_does_not_exist() {
    let mut shard = shard();
    let effects = shard.join(&"g".into(), join("unknown"), Ticket(1), Uuid::nil(), &Orders, clock(0));
    assert!(
        matches!(&effects.responses[..], [(_, DelayedResponse::Join(result))] if result.error == ErrorCode::UnknownMemberId)
    );
    let heartbeat = shard.heartbeat(&"g".into(), &"unknown".into(), None, Generation(1), clock(0));
    assert_eq!(heartbeat, Err(ErrorCode::UnknownMemberId));
    assert_eq!(shard.leave(&"g".into(), vec![], &Orders, clock(0)).0, Err(ErrorCode::UnknownMemberId));
    assert!(shard.list().is_empty());
}

/// Topic metadata with the single topic `orders`, which has three partitions.
struct Orders;

const ORDERS: TopicId = TopicId(Uuid::from_u128(7));

impl Topics for Orders {
    fn topic(&self, name: &TopicName) -> Option<TopicSpec> {
        (&**name == "orders").then_some(TopicSpec { id: ORDERS, partitions: 3 })
    }

    fn name(&self, id: TopicId) -> Option<TopicName> {
        (id == ORDERS).then(|| "orders".into())
    }

    fn matching(&self, _regex: &str) -> Result<SortedSet<TopicName>, InvalidRegex> {
        Ok(SortedSet::new())
    }

    fn version(&self) -> MetadataOffset {
        MetadataOffset(1)
    }

    fn matches_changed_at(&self) -> MetadataOffset {
        MetadataOffset(1)
    }
}

fn heartbeat(member: &str, epoch: i32) -> HeartbeatRequest {
    HeartbeatRequest {
        api_version: 1,
        member: member.into(),
        member_epoch: MemberEpoch(epoch),
        instance: None,
        rack: None,
        rebalance_timeout_ms: Some(30_000),
        topics: Some(vec!["orders".into()]),
        regex: None,
        assignor: None,
        owned: (epoch == 0).then(Default::default),
        client_id: "client".into(),
        client_host: "/10.0.0.1".into(),
    }
}

/// Handles a heartbeat as the coordinator does: applies the records, then starts the timers.
fn send(shard: &mut GroupShard, request: &HeartbeatRequest, now: u64) -> (Result<i32, ErrorCode>, Vec<Record>) {
    let (result, effects) = shard.consumer_heartbeat(&"g".into(), request, &Orders, Uuid::nil(), clock(now));
    let records = apply_effects(shard, effects, now);
    (result.map(|response| response.member_epoch.0).map_err(|error| error.code()), records)
}

#[test]
fn consumer_group_is_listed_and_deleted_after_its_member_expires() {
    let mut shard = shard();
    let (epoch, records) = send(&mut shard, &heartbeat("m", 0), 0);
    assert_eq!(epoch, Ok(2));
    assert!(records.len() >= 4, "{records:?}");
    let listed = &shard.list()[0];
    assert_eq!((&*listed.group, listed.state, listed.group_type), ("g", "Stable", GroupType::Consumer));
    assert_eq!(shard.describe("g"), None);
    assert_eq!(shard.describe_consumer("g", &Orders).map(|described| described.members.len()), Some(1));
    assert_eq!(shard.delete("g").0, Err(ErrorCode::NonEmptyGroup));
    // The member sends no more heartbeats, and is removed when its session expires.
    assert_eq!(shard.next_deadline(), Some(MonotonicMillis(1_000)));
    let effects = shard.expire(clock(45_000), &Orders);
    effects.records.iter().for_each(|record| shard.apply_record(record));
    assert_eq!(shard.list().first().map(|listed| listed.state), Some("Empty"));
    let (result, effects) = shard.delete("g");
    assert_eq!(result, Ok(()));
    effects.records.iter().for_each(|record| shard.apply_record(record));
    assert!(shard.list().is_empty() && shard.due.is_empty());
}

#[test]
fn heartbeat_does_not_restart_session_when_its_effects_are_dropped() {
    let mut shard = shard();
    assert_eq!(send(&mut shard, &heartbeat("m", 0), 0).0, Ok(2));
    let (result, dropped) = shard.consumer_heartbeat(&"g".into(), &heartbeat("m", 2), &Orders, Uuid::nil(), clock(900));
    assert!(result.is_ok() && !dropped.prepared.is_empty(), "{dropped:?}");

    // The next operation that succeeds does not complete the heartbeat.
    committed(&mut shard, "other", 900);
    assert_eq!(shard.due_by_group.get("g"), Some(&MonotonicMillis(45_000)));
}

#[test]
fn member_expires_by_group_session_timeout_when_overridden() {
    let timeouts = GroupTimeouts { session_timeout: Some(Duration::from_secs(10)), ..GroupTimeouts::default() };
    for restarts_sessions in [false, true] {
        let mut shard = shard();
        shard.configure_group("g".into(), timeouts);
        assert_eq!(send(&mut shard, &heartbeat("m", 0), 0).0, Ok(2));
        if restarts_sessions {
            shard.restart_consumer_sessions(MonotonicMillis(0));
        }
        assert!(shard.expire(clock(9_999), &Orders).records.is_empty());
        assert!(!shard.expire(clock(10_000), &Orders).records.is_empty());
    }
}

#[test]
fn offset_commit_and_fetch_validate_member_epoch() {
    let mut shard = shard();
    assert_eq!(send(&mut shard, &heartbeat("m", 0), 0).0, Ok(2));
    let commits = |shard: &mut GroupShard, epoch| {
        let committer =
            Committer { member: "m".into(), generation_or_member_epoch: epoch, api_version: 9, ..non_member() };
        shard.commit(&"g".into(), &committer, vec![commit(0, 7)], None, &Orders, clock(1)).0
    };
    assert_eq!(commits(&mut shard, 2), Ok(vec![ErrorCode::None]));
    assert_eq!(commits(&mut shard, 0), Err(ErrorCode::StaleMemberEpoch));
    assert_eq!(shard.check_fetch("g", Some(&"m".into()), MemberEpoch(0)), Err(ErrorCode::StaleMemberEpoch));
    assert_eq!(shard.check_fetch("g", Some(&"m".into()), MemberEpoch(2)), Ok(()));
    assert_eq!(shard.check_fetch("g", None, MemberEpoch(-1)), Ok(()));
}

#[test]
fn empty_group_changes_protocol_and_keeps_offsets() {
    let mut shard = shard();
    committed(&mut shard, "g", 0);
    assert_eq!(send(&mut shard, &heartbeat("m", 6), 1).0, Err(ErrorCode::GroupIdNotFound));
    let (epoch, records) = send(&mut shard, &heartbeat("m", 0), 2);
    assert_eq!(epoch, Ok(2));
    assert!(matches!(records[0], Record::ClassicGroup { value: None, .. }));
    assert_eq!(shard.list()[0].group_type, GroupType::Consumer);
    assert_eq!(send(&mut shard, &HeartbeatRequest { topics: None, ..heartbeat("m", -1) }, 4).0, Ok(-1));
    let joined = shard.join(&"g".into(), join(""), Ticket(2), Uuid::from_u128(2), &Orders, clock(5));
    assert!(
        matches!(&joined.responses[..], [(_, DelayedResponse::Join(result))] if result.error == ErrorCode::MemberIdRequired)
    );
    apply_effects(&mut shard, joined, 5);
    assert_eq!(shard.list()[0].group_type, GroupType::Classic);
    assert_eq!(shard.offsets_of("g").map(|topics| topics.len()), Some(1));
}

#[test]
fn load_restores_consumer_group_and_starts_timers() {
    let mut first = shard();
    let mut records = send(&mut first, &heartbeat("m", 0), 0).1;
    records.extend(send(&mut first, &heartbeat("n", 0), 1).1);
    let mut other = GroupShard::new(GroupCoordinatorConfig::default());
    records.into_iter().for_each(|record| other.load(record));
    other.loaded(clock(9));
    assert_eq!(other.list(), first.list());
    let state = |shard: &GroupShard| shard.groups["g"].consumer().map(|group| group.state().clone());
    assert_eq!(state(&other), state(&first));
    assert!(other.due_by_group.contains_key("g"));
}

#[test]
fn consumer_group_rejects_classic_join_that_exceeds_record_limit() {
    let mut shard = shard();
    shard.config.consumer.record_bytes_max = 10_000;
    assert_eq!(send(&mut shard, &heartbeat("m", 0), 0).0, Ok(2));
    let request = JoinRequest { protocols: vec![("range".into(), vec![0; 20_000].into())], ..join("n") };
    let joined = shard.join(&"g".into(), request, Ticket(1), Uuid::nil(), &Orders, clock(1));
    assert!(
        matches!(&joined.responses[..], [(_, DelayedResponse::Join(response))] if response.error == ErrorCode::GroupMaxSizeReached)
    );
    assert_eq!(joined.records, []);
}

#[test]
fn commit_is_rejected_when_topic_was_recreated() {
    let stale = PartitionCommit { topic_id: TopicId(Uuid::max()), ..commit(0, 7) };
    let (codes, effects) = shard().commit(&"g".into(), &non_member(), vec![stale], None, &Orders, clock(0));
    assert_eq!((codes, effects.records), (Ok(vec![ErrorCode::UnknownTopicOrPartition]), vec![]));
}

#[test]
fn offset_retention_starts_when_consumer_group_is_empty_and_survives_failover() {
    let mut first = shard();
    let mut log = committed(&mut first, "g", 0);
    log.extend(send(&mut first, &heartbeat("m", 0), 0).1);
    log.extend(send(&mut first, &HeartbeatRequest { topics: None, ..heartbeat("m", -1) }, 100_000).1);
    log.extend(first.expire(clock(101_000), &Orders).records);
    let mut second = GroupShard::new(first.config.clone());
    for (key, value) in log.iter().map(Record::encode) {
        second.load(Record::decode(&key, value.as_deref()).unwrap());
    }
    second.loaded(clock(150_000));
    for (now, is_kept) in [(160_000, true), (161_000, false)] {
        second.expire(clock(now), &Orders).records.iter().for_each(|record| second.apply_record(record));
        assert_eq!(second.offsets_of("g").is_some(), is_kept, "at {now}");
    }
}

/// Returns the record of an empty classic group without a protocol type.
fn empty_classic_record(generation: i32) -> Record {
    let empty = ClassicGroup::new("g".into(), classic::ClassicGroupConfig::default(), WallMillis(0)).to_value();
    let value = Some(ClassicGroupValue { generation: Generation(generation), ..empty });
    Record::ClassicGroup { group: "g".into(), value }
}

#[test]
fn load_keeps_consumer_group_when_classic_record_has_no_tombstone() {
    let mut other = GroupShard::new(GroupCoordinatorConfig::default());
    other.load(empty_classic_record(0));
    send(&mut shard(), &heartbeat("m", 0), 0).1.into_iter().for_each(|record| other.load(record));
    other.loaded(clock(0));
    assert_eq!(other.list()[0].group_type, GroupType::Consumer);
}

/// Sends a JoinGroup that gets an immediate response, and returns that response.
fn join_now(shard: &mut GroupShard, request: JoinRequest) -> JoinResponse {
    match shard.join(&"g".into(), request, Ticket(1), Uuid::nil(), &Orders, clock(0)).responses.pop() {
        Some((_, DelayedResponse::Join(response))) => response,
        other => panic!("{other:?}"),
    }
}

#[test]
fn join_is_rejected_when_it_has_too_many_protocols() {
    for (count, error) in
        [(PROTOCOLS_MAX, ErrorCode::MemberIdRequired), (PROTOCOLS_MAX + 1, ErrorCode::InconsistentGroupProtocol)]
    {
        let protocols = (0..count).map(|number| (number.to_string(), bytes::Bytes::new())).collect();
        assert_eq!(join_now(&mut shard(), JoinRequest { protocols, ..join("") }).error, error);
    }
}

#[test]
fn rejected_join_drops_group_only_when_it_has_no_offsets_and_no_generation() {
    let is_kept = |shard: &mut GroupShard| {
        let invalid = JoinRequest { session_timeout_ms: 1, ..join("") };
        assert_eq!(join_now(shard, invalid).error, ErrorCode::InvalidSessionTimeout);
        !shard.list().is_empty()
    };
    let mut shard = shard();
    assert!(!is_kept(&mut shard));
    committed(&mut shard, "g", 0);
    assert!(is_kept(&mut shard));
    shard.offsets.group_tombstones("g").iter().for_each(|record| shard.apply_record(record));
    assert!(!is_kept(&mut shard));
    shard.load(empty_classic_record(3));
    shard.loaded(clock(0));
    assert!(is_kept(&mut shard));
}

#[test]
fn group_is_dropped_when_its_only_pending_member_leaves() {
    let mut shard = shard();
    let member = join_now(&mut shard, join("")).member;
    let _ = shard.leave(&"g".into(), vec![MemberIdentity { member, instance: None, reason: None }], &Orders, clock(1));
    assert_eq!(shard.list(), []);
}

#[test]
fn delete_cancels_deadline_of_pending_member() {
    let mut shard = shard();
    join_now(&mut shard, join(""));
    shard.delete("g").1.records.iter().for_each(|record| shard.apply_record(record));
    assert!(shard.list().is_empty() && shard.due.is_empty());
}

#[test]
fn heartbeat_interval_follows_group_override_while_below_session_timeout() {
    let mut shard = shard();
    // The broker's defaults are 45 and 5 seconds. The last row removes the override.
    for (session, interval, expected) in
        [(Some(9), Some(8), 8), (Some(9), Some(9), 3), (Some(3), None, 1), (None, None, 5)]
    {
        let [session_timeout, heartbeat_interval] = [session, interval].map(|secs| secs.map(Duration::from_secs));
        shard.configure_group(
            "g".into(),
            GroupTimeouts { session_timeout, heartbeat_interval, assignment_interval: None },
        );
        let (response, _) = shard.consumer_heartbeat(&"g".into(), &heartbeat("m", 0), &Orders, Uuid::nil(), clock(0));
        assert_eq!(response.unwrap().heartbeat_interval.as_secs(), expected, "{session:?}, {interval:?}");
    }
}

/// Topic metadata after `orders` was deleted and created again with another id.
struct Recreated;

impl Topics for Recreated {
    fn topic(&self, name: &TopicName) -> Option<TopicSpec> {
        Orders.topic(name).map(|topic| TopicSpec { id: TopicId(Uuid::max()), ..topic })
    }

    fn name(&self, id: TopicId) -> Option<TopicName> {
        (id == TopicId(Uuid::max())).then(|| "orders".into())
    }

    fn matching(&self, regex: &str) -> Result<SortedSet<TopicName>, InvalidRegex> {
        Orders.matching(regex)
    }

    fn version(&self) -> MetadataOffset {
        MetadataOffset(2)
    }

    fn matches_changed_at(&self) -> MetadataOffset {
        MetadataOffset(2)
    }
}

#[test]
fn consumer_group_is_reassigned_when_subscribed_topic_changes() {
    let mut shard = shard();
    assert_eq!(send(&mut shard, &heartbeat("m", 0), 0).0, Ok(2));
    shard.on_topics_changed(&SortedSet::from(["orders".into()]));
    let (_, effects) = shard.consumer_heartbeat(&"g".into(), &heartbeat("m", 2), &Recreated, Uuid::nil(), clock(1));
    let is_new_target =
        |record: &Record| matches!(record, Record::TargetEpoch { value: Some((epoch, _)), .. } if epoch.0 == 3);
    assert!(effects.records.iter().any(is_new_target), "{effects:?}");
}
