//! Tests of share groups. After each operation, the fixture checks that the log replays to the shard's state.

use super::*;
use crate::{
    consumer::HeartbeatResponse,
    share::{
        ShareGroupError, ShareMembershipConfig,
        ShareStateChange::{self, Delete, Initialize},
        ShareStateOutcome::{self, Done, Failed, Fenced},
    },
};
use protocol::ids::TopicPartition;

const CONFIG: ShareMembershipConfig = ShareMembershipConfig {
    session_timeout: Duration::from_secs(45),
    heartbeat_interval: Duration::from_secs(5),
    assignment_interval: Duration::from_secs(1),
    size_max: 3,
};

/// The topic `orders` with this many partitions, or no topic.
struct Partitions(usize);

impl Topics for Partitions {
    fn topic(&self, name: &TopicName) -> Option<TopicSpec> {
        Orders.topic(name).filter(|_| self.0 > 0).map(|topic| TopicSpec { partitions: self.0, ..topic })
    }
    fn name(&self, id: TopicId) -> Option<TopicName> {
        Orders.name(id).filter(|_| self.0 > 0)
    }
    fn matching(&self, regex: &str) -> Result<SortedSet<TopicName>, InvalidRegex> {
        Orders.matching(regex)
    }
    fn version(&self) -> MetadataOffset {
        Orders.version()
    }
    fn matches_changed_at(&self) -> MetadataOffset {
        Orders.matches_changed_at()
    }
}

struct Fixture {
    shard: GroupShard,
    topics: Partitions,
    /// The fully compacted log, in the order of its keys.
    log: SortedMap<bytes::Bytes, Option<bytes::Bytes>>,
    now: u64,
}

impl Fixture {
    fn new() -> Self {
        Self { shard: shard(), topics: Partitions(2), log: SortedMap::new(), now: 0 }
    }

    /// Returns an empty group whose partitions were initialized in state epoch 1.
    fn initialized() -> Self {
        let mut fixture = Self::new();
        assert_eq!(fixture.heartbeat("a", 0), Ok((2, Some(vec![]))));
        assert_eq!(fixture.complete(1, &[Done, Done]), [Initialize(None); 2]);
        assert_eq!(fixture.heartbeat("a", -1), Ok((-1, None)));
        fixture
    }

    fn replay(&self) -> GroupShard {
        let mut shard = GroupShard::new(GroupCoordinatorConfig::default());
        self.log.iter().for_each(|(key, value)| shard.load(Record::decode(key, value.as_deref()).unwrap()));
        shard
    }

    fn fail_over(&mut self) {
        self.shard = self.replay();
        self.shard.configure_sessions(&|_, _| CONFIG.session_timeout);
        self.shard.loaded(clock(self.now));
    }

    fn write<T>(&mut self, (result, effects): (T, Effects<DelayedResponse>)) -> T {
        let records = apply_effects(&mut self.shard, effects, self.now);
        self.log.extend(records.iter().map(Record::encode));
        assert_eq!(self.replay().replayed_state(), self.shard.replayed_state());
        result
    }

    /// Sends a heartbeat one second after the last, and returns the member epoch and the assignment.
    fn heartbeat(&mut self, member: &str, epoch: i32) -> Result<(i32, Option<Vec<i32>>), ErrorCode> {
        self.now += 1_000;
        let member_epoch = MemberEpoch(epoch);
        let topics = (epoch == 0).then(|| vec!["orders".into()]);
        let request = HeartbeatRequest { member: member.into(), member_epoch, topics, ..Default::default() };
        let result = self.shard.share_heartbeat(&"g".into(), &request, &CONFIG, &self.topics, clock(self.now));
        let HeartbeatResponse { member_epoch, assignment, .. } = self.write(result).map_err(|error| error.code())?;
        Ok((member_epoch.0, assignment.map(|topics| topics.values().flatten().map(|index| index.0).collect())))
    }

    /// Answers the pending changes of a state epoch, and returns them.
    fn complete(&mut self, epoch: i32, outcomes: &[ShareStateOutcome]) -> Vec<ShareStateChange> {
        let changes = self.shard.share_state_changes("g", StateEpoch(epoch), &self.topics);
        let outcomes: Vec<_> = changes.iter().zip(outcomes).map(|((tp, _), outcome)| (*tp, *outcome)).collect();
        self.write(((), self.shard.complete_share_state_changes(&"g".into(), StateEpoch(epoch), &outcomes)));
        changes.into_iter().map(|(_, change)| change).collect()
    }

    fn reset(&mut self, offset: i64) -> Result<(), ShareGroupError> {
        self.write(self.shard.alter_share_offsets(&"g".into(), &[(FIRST, Some(Offset(offset)))], &self.topics))
    }

    fn resize(&mut self, partitions: usize) {
        self.topics = Partitions(partitions);
        self.shard.on_topics_changed(&["orders".into()].into());
        let records = self.shard.remove_stale_topics(&self.topics);
        self.write(((), Effects { records, ..Effects::default() }));
    }
}

const FIRST: TopicPartition = TopicPartition { topic_id: ORDERS, partition: PartitionIndex(0) };

#[test]
fn partition_is_assigned_only_after_its_initialization_which_survives_failover() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.heartbeat("a", 0), Ok((2, Some(vec![]))));
    fixture.complete(1, &[Failed, Done]);
    assert_eq!(fixture.heartbeat("a", 2), Ok((3, Some(vec![1]))));
    fixture.fail_over();
    assert_eq!(fixture.heartbeat("a", 3), Ok((3, None)));
    assert_eq!(fixture.complete(1, &[Done]), [Initialize(None)]);
    assert_eq!(fixture.heartbeat("a", 3), Ok((4, Some(vec![0, 1]))));
    assert_eq!(fixture.heartbeat("a", 3), Ok((4, Some(vec![0, 1]))), "the response was lost");
    for epoch in [2, 5] {
        assert_eq!(fixture.heartbeat("a", epoch), Err(ErrorCode::FencedMemberEpoch));
    }
}

#[test]
fn added_partition_starts_at_zero_and_deleted_topic_is_forgotten() {
    let mut fixture = Fixture::initialized();
    assert_eq!(fixture.heartbeat("a", 0), Ok((4, Some(vec![0, 1]))));
    fixture.resize(3);
    assert_eq!(fixture.heartbeat("a", 4), Ok((5, None)));
    assert_eq!(fixture.complete(2, &[Done]), [Initialize(Some(Offset::ZERO))]);
    assert_eq!(fixture.heartbeat("a", 5), Ok((6, Some(vec![0, 1, 2]))));
    fixture.resize(0);
    assert_eq!(fixture.heartbeat("a", 6), Ok((7, Some(vec![]))));
    assert!(fixture.shard.share_partitions("g").is_empty());
}

#[test]
fn group_limits_its_size_and_assignments_and_expires_members_but_not_itself() {
    let mut fixture = Fixture::initialized();
    fixture.heartbeat("a", 0).unwrap();
    fixture.now -= 1;
    assert_eq!(fixture.heartbeat("b", 0), Ok((4, Some(vec![]))), "the assignment interval has not passed");
    assert_eq!(fixture.heartbeat("b", 4), Ok((5, Some(vec![1]))));
    assert_eq!(fixture.heartbeat("c", 5), Err(ErrorCode::UnknownMemberId));
    assert_eq!(fixture.heartbeat("c", 0).map(|(_, assigned)| assigned.unwrap().len()), Ok(1));
    assert_eq!(fixture.heartbeat("d", 0), Err(ErrorCode::GroupMaxSizeReached));
    assert_eq!(fixture.reset(1), Err(ErrorCode::NonEmptyGroup.into()));
    assert_eq!(fixture.shard.delete("g").0, Err(ErrorCode::NonEmptyGroup));
    fixture.fail_over();
    for (after, state) in [(44_999, "Stable"), (45_000, "Empty"), (1 << 40, "Empty")] {
        let effects = fixture.shard.expire(clock(fixture.now + after), &fixture.topics);
        fixture.write(((), effects));
        assert_eq!(fixture.shard.list()[0].state, state);
    }
}

#[test]
fn reset_stays_pending_until_its_own_epoch_is_confirmed() {
    let mut fixture = Fixture::initialized();
    assert_eq!((fixture.reset(5), fixture.reset(7)), (Ok(()), Ok(())));
    assert_eq!(fixture.shard.complete_share_state_changes(&"g".into(), StateEpoch(2), &[(FIRST, Done)]).records, []);
    assert_eq!(fixture.heartbeat("a", 0), Ok((4, Some(vec![1]))));
    fixture.complete(3, &[Fenced(StateEpoch(20))]);
    assert_eq!(fixture.complete(21, &[Done]), [Initialize(Some(Offset(7)))]);
    assert!(fixture.shard.pending_state_epochs("g").is_empty());
}

#[test]
fn deletion_resumes_after_failover_and_recreated_group_gets_higher_state_epoch() {
    let mut fixture = Fixture::initialized();
    assert_eq!(fixture.write(fixture.shard.delete("g")), Ok(()));
    fixture.complete(2, &[Done, Failed]);
    fixture.fail_over();
    assert_eq!(fixture.complete(2, &[Done, Done]), [Delete; 2]);
    assert_eq!((fixture.shard.list(), fixture.log.values().flatten().count()), (vec![], 1));
    fixture.fail_over();
    assert_eq!(fixture.heartbeat("a", 2), Err(ErrorCode::GroupIdNotFound));
    fixture.heartbeat("a", 0).unwrap();
    assert_eq!(fixture.complete(3, &[Done, Done]), [Initialize(None); 2]);
}

#[test]
fn member_that_joins_during_deletion_gets_new_state() {
    let mut fixture = Fixture::initialized();
    assert_eq!(fixture.write(fixture.shard.delete("g")), Ok(()));
    assert_eq!(fixture.heartbeat("a", 0), Ok((4, Some(vec![]))));
    assert_eq!(fixture.complete(3, &[Done, Done]), [Initialize(None); 2]);
    assert_eq!(fixture.complete(2, &[Done, Done]), [Delete; 2]);
    assert_eq!(fixture.heartbeat("a", 4), Ok((5, Some(vec![0, 1]))));
    fixture.resize(0);
    assert_eq!(fixture.shard.list()[0].state, "Stable");
}

#[test]
fn empty_group_keeps_its_id_from_other_group_types() {
    let mut shard = Fixture::initialized().shard;
    let id = GroupId::from("g");
    let (result, _) = shard.commit(&id, &non_member(), vec![commit(0, 7)], None, &Orders, clock(0));
    assert_eq!(result, Err(ErrorCode::GroupIdNotFound));
    let (result, _) = shard.consumer_heartbeat(&id, &HeartbeatRequest::default(), &Orders, Uuid::nil(), clock(0));
    assert_eq!(result.unwrap_err().to_string(), "Group g is not a consumer group.");
    let rejected = JoinResponse::rejected(MemberId::default(), ErrorCode::InconsistentGroupProtocol);
    let joined = shard.join(&id, join(""), Ticket(1), Uuid::nil(), &Orders, clock(0));
    assert_eq!(joined.responses, [(Ticket(1), DelayedResponse::Join(rejected))]);
    assert!(joined.records.is_empty() && joined.prepared.is_empty(), "{joined:?}");

    committed(&mut shard, "simple", 0);
    let create = |id: &str| shard.alter_share_offsets(&id.into(), &[(FIRST, None)], &Orders).0;
    assert_eq!(create("simple"), Err(ShareGroupError::OtherType("simple".into())));
    assert_eq!((create(&"x".repeat(512)), create(&"x".repeat(513))), (Ok(()), Err(ShareGroupError::GroupIdTooLong)));
}

#[test]
fn share_group_keeps_its_id_when_log_has_record_of_dropped_classic_group() {
    let mut fixture = Fixture::initialized();
    let unused = ClassicGroup::new("g".into(), classic::ClassicGroupConfig::default(), WallMillis(0));
    fixture.log.extend([Record::ClassicGroup { group: "g".into(), value: Some(unused.to_value()) }.encode()]);
    fixture.fail_over();
    assert_eq!(fixture.heartbeat("a", 0), Ok((4, Some(vec![0, 1]))));
}

#[test]
fn share_group_reports_why_it_rebalances() {
    let mut fixture = Fixture::new();
    fixture.heartbeat("a", 0).unwrap();
    fixture.complete(1, &[Done, Done]);
    fixture.heartbeat("a", 2).unwrap();
    fixture.now += 45_000;
    let expired = fixture.shard.expire(clock(fixture.now), &fixture.topics);
    fixture.write(((), expired));

    let expiry = "expired after 45.0 s without a heartbeat (group.share.session.timeout.ms)";
    assert_eq!(
        decided(&mut fixture.shard),
        [
            "adds a to share group g",
            "starts a rebalance of share group g for group epoch 2: a joined",
            "completes the rebalance of share group g in 0 ms, with 1 member in group epoch 2",
            "starts a rebalance of share group g for group epoch 3: the share state of subscribed partitions became \
             ready",
            "completes the rebalance of share group g in 0 ms, with 1 member in group epoch 3",
            &format!("removes a from share group g: its session {expiry}"),
            &format!("starts a rebalance of share group g for group epoch 4: the session of a {expiry}"),
            "completes the rebalance of share group g in 0 ms, with no members in group epoch 4",
        ]
    );
}
