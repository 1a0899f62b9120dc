use super::*;
use crate::event::{ClusterEvent, Impairment};
use crate::invariants::fixture::{classic_heartbeat, classic_sync};
use broker_events::DirectoryAction;
use client::consumer::consumer_protocol::{Subscription, encode_subscription};
use groups::decision::{Wait, WaitEnd};
use groups::record::{ClassicGroupValue, ClassicMemberValue};

fn subscription(topic: &str) -> Bytes {
    encode_subscription(&Subscription { topics: [topic.into()].into(), ..Subscription::default() })
}

/// Returns generation 1, which `a` leads. Its session timeout is 30 s, that of `b` 7 s, and the rebalance timeout 20 s.
fn pair(instance_of_b: Option<&str>) -> ClassicGroupValue {
    let Record::ClassicGroup { value: Some(mut value), .. } = classic("a", "") else { unreachable!("it is a group") };
    let member = |id: &str, session_timeout_ms, instance: Option<&str>| ClassicMemberValue {
        member: id.into(),
        instance: instance.map(Into::into),
        session_timeout_ms,
        rebalance_timeout_ms: 20_000,
        subscription: subscription("orders"),
        ..value.members[0].clone()
    };
    value.members = vec![member("a", 30_000, None), member("b", 7_000, instance_of_b)];
    value
}

fn record(value: ClassicGroupValue) -> Record {
    Record::ClassicGroup { group: "readers".into(), value: Some(value) }
}

fn stable() -> Fixture {
    group(vec![record(pair(None))])
}

fn join(member: &'static str, topic: &str) -> JoinGroupRequest {
    let protocol = join_group_request::JoinGroupRequestProtocol::default().with_name("range".into());
    JoinGroupRequest::default()
        .with_group_id(readers())
        .with_member_id(member.into())
        .with_session_timeout_ms(30_000)
        .with_rebalance_timeout_ms(20_000)
        .with_protocol_type("consumer".into())
        .with_protocols(vec![protocol.with_metadata(subscription(topic))])
}

fn joined(member: &'static str, generation: i32, members: &[&'static str]) -> JoinGroupResponse {
    let listed = |id: &&'static str| {
        let listed = join_group_response::JoinGroupResponseMember::default().with_member_id((*id).into());
        listed.with_metadata(subscription("orders"))
    };
    JoinGroupResponse::default()
        .with_member_id(member.into())
        .with_generation_id(generation)
        .with_leader("a".into())
        .with_protocol_name(Some("range".into()))
        .with_members(members.iter().map(listed).collect())
}

/// The leader joins again with request 1, which starts a rebalance and waits for `b`.
fn waiting_for_b(fixture: Fixture) -> Fixture {
    let received = fixture.receive(1, 1, Plane::Client, &messages(5, &join("a", "orders"), None));
    let reason = RebalanceReason::LeaderRejoined { member: named("a"), client_reason: None };
    end(received, vec![Decision::RebalanceStarted { epoch: 2, reason }], 0).suspend(1)
}

fn join_phase_ended(members: usize) -> Decision {
    let wait = Wait { took: Duration::ZERO, ended_by: WaitEnd::Nothing };
    Decision::JoinPhaseEnded { epoch: 2, members, leader: named("a"), wait }
}

fn b_expires() -> Decision {
    removal("b", RemovalReason::SessionExpired, 2).remove(0)
}

/// Returns generation 2, in which only `a` is left, and has not got its JoinGroup response yet.
fn without_b() -> Fixture {
    expire(waiting_for_b(stable()).wait(7), vec![], vec![b_expires(), join_phase_ended(1)], 1)
}

#[test]
fn session_expires_exactly_when_due() {
    let removes = |seconds, reason| expire(stable().wait(seconds), vec![], removal("b", reason, 2), 0).verdict;
    assert_eq!(removes(7, RemovalReason::SessionExpired), Ok(()));
    assert_violation(removes(6, RemovalReason::SessionExpired), "which is not due; the session of b has 997 ms left");
    assert_violation(removes(7, RemovalReason::SyncTimedOut), "but must remove b (session-expired)");
    assert_violation(removes(8, RemovalReason::SessionExpired), "1003 ms late to end the session of b");
    assert_violation(expire(stable().wait(7), vec![], vec![], 0).verdict, "did not remove b (session-expired)");
}

#[test]
fn timers_may_be_late_only_while_their_node_is_hindered() {
    let after_pause = |seconds| {
        let kind = scenario::fault::FaultKind::Pause;
        let paused = ClusterEvent::FaultBegan { id: 1, kind, what: String::new(), impairs: Impairment::Nodes(vec![1]) };
        let resumed = stable().inject(paused).wait(9).inject(ClusterEvent::FaultEnded { id: 1, kind, what: None });
        expire(resumed.wait(seconds), vec![], removal("b", RemovalReason::SessionExpired, 2), 0).verdict
    };
    assert_eq!(after_pause(0), Ok(()));
    assert_violation(after_pause(1), "late to end the session of b");
}

#[test]
fn timers_wait_for_a_frozen_log_and_may_be_late_by_the_drift_of_their_clock() {
    let expired = |fixture| expire(fixture, vec![], removal("b", RemovalReason::SessionExpired, 2), 0).verdict;
    let moved = |action| ReplicaEvent::Directory { partition: STATE_PARTITION, action };
    let unfrozen =
        || stable().replica(1, moved(DirectoryAction::Frozen)).wait(9).replica(1, moved(DirectoryAction::Unfrozen));
    assert_eq!(expired(unfrozen()), Ok(()));
    assert_violation(expired(unfrozen().wait(1)), "late to end the session of b");

    let fast = || stable().inject(ClusterEvent::ClockSet { broker: 1, offset_ms: 0, rate_ppm: 150_000 });
    assert_eq!(expired(fast().wait(8)), Ok(()));
    assert_violation(expired(fast().wait(9)), "late to end the session of b");
}

#[test]
fn responses_name_the_protocol_and_the_members_that_leave() {
    let join = messages(7, &join("b", "orders"), Some(joined("b", 1, &[])));
    assert_violation(operate(stable(), join, vec![], vec![]).verdict, "returned the protocol type None");

    let sync = SyncGroupRequest::default().with_group_id(readers()).with_member_id("b".into()).with_generation_id(1);
    let sync = sync.with_protocol_type(Some("consumer".into())).with_protocol_name(Some("range".into()));
    let sync = messages(5, &sync, Some(SyncGroupResponse::default()));
    assert_violation(operate(stable(), sync, vec![], vec![]).verdict, "returned the protocol (None, None)");

    let stranger = leave_group_request::MemberIdentity::default().with_member_id("c".into());
    let leave = LeaveGroupRequest::default().with_group_id(readers()).with_members(vec![stranger]);
    let leave = messages(3, &leave, Some(LeaveGroupResponse::default()));
    assert_violation(operate(stable(), leave, vec![], vec![]).verdict, "returned for its members []");
}

#[test]
fn commit_renews_session() {
    let renewed = operate(stable().wait(5), commits("b", 1, OK), vec![offset(7)], vec![]);
    let expired = expire(renewed.wait(2), vec![], removal("b", RemovalReason::SessionExpired, 2), 0);
    assert_violation(expired.verdict, "which is not due");
}

#[test]
fn join_phase_ends_when_the_last_absent_member_is_removed() {
    assert_eq!(without_b().verdict, Ok(()));
    let expired = |decisions, responses| expire(waiting_for_b(stable()).wait(7), vec![], decisions, responses).verdict;
    assert_violation(expired(vec![b_expires()], 0), "did not end the join phase of generation 2");
    assert_violation(expired(vec![b_expires(), join_phase_ended(1)], 0), "answered 0 JoinGroup and SyncGroup requests");
}

#[test]
fn join_gets_its_generation_only_after_the_join_phase() {
    let responds = |fixture: Fixture, response| {
        fixture.resume(1, 1).complete(1, &messages(5, &join("a", "orders"), Some(response))).verdict
    };
    assert_eq!(responds(without_b(), joined("a", 2, &["a"])), Ok(()));
    assert_violation(responds(without_b(), joined("a", 2, &["a", "b"])), "returned the members");
    assert_violation(responds(without_b(), joined("a", 1, &["a"])), "returned the generation 1");
    assert_violation(responds(waiting_for_b(stable()), joined("a", 2, &["a"])), "must wait for the rebalance");
}

#[test]
fn follower_starts_rebalance_exactly_if_its_metadata_has_changed() {
    let rejoins = |topic, decisions| {
        operate(stable(), messages(5, &join("b", topic), Some(joined("b", 1, &[]))), vec![], decisions).verdict
    };
    let reason = RebalanceReason::MetadataChanged { member: named("b"), client_reason: None };
    assert_eq!(rejoins("orders", vec![]), Ok(()));
    assert_violation(rejoins("bills", vec![]), "did not start the rebalance to epoch 2 (member-metadata-changed)");
    assert_violation(rejoins("orders", vec![Decision::RebalanceStarted { epoch: 2, reason }]), "which is not due");
}

#[test]
fn heartbeat_shows_whether_the_group_rebalances() {
    let beats = |fixture, error| operate(fixture, classic_heartbeat(error), vec![], vec![]).verdict;
    assert_eq!(beats(stable(), OK), Ok(()));
    assert_violation(beats(stable(), ErrorCode::UnknownMemberId), "instead of NONE");
    assert_violation(beats(waiting_for_b(stable()), OK), "instead of REBALANCE_IN_PROGRESS");

    let accepted = || stable().serve(1, classic_heartbeat(OK));
    assert_violation(end(accepted(), vec![], 0).verdict, "an earlier Heartbeat");
    assert_eq!(load(accepted()).verdict, Ok(()));
}

#[test]
fn new_dynamic_member_must_ask_for_its_id() {
    let verdict = |version, error: ErrorCode| {
        let response = JoinGroupResponse::default().with_member_id("c".into()).with_error_code(error.code());
        operate(stable(), messages(version, &join("", "orders"), Some(response)), vec![], vec![]).verdict
    };
    assert_eq!(verdict(5, ErrorCode::MemberIdRequired), Ok(()));
    assert_violation(verdict(5, OK), "instead of MEMBER_ID_REQUIRED");
    assert_violation(verdict(3, ErrorCode::MemberIdRequired), "did not admit the sender");
}

#[test]
fn static_member_outlasts_join_phase_and_returns_without_rebalance() {
    let mut patient = pair(Some("second"));
    patient.members[1].session_timeout_ms = 30_000;
    let timed_out =
        |decisions| expire(waiting_for_b(group(vec![record(patient.clone())])).wait(20), vec![], decisions, 1);
    assert_eq!(timed_out(vec![join_phase_ended(2)]).verdict, Ok(()));
    let evicted = removal("b", RemovalReason::RejoinTimedOut, 2).remove(0);
    assert_violation(timed_out(vec![evicted, join_phase_ended(1)]).verdict, "decided to remove b (rejoin-timeout)");

    let returns = |topic, stored_id: &str| {
        let request = join("", topic).with_group_instance_id(Some("second".into()));
        let replaced = Decision::StaticMemberReplaced { old: named("b"), new: named("c"), client_reason: None };
        let mut stored = patient.clone();
        stored.members[1].member = stored_id.into();
        let messages = messages(5, &request, Some(joined("c", 1, &[])));
        operate(group(vec![record(patient.clone())]), messages, vec![record(stored)], vec![replaced]).verdict
    };
    assert_eq!(returns("orders", "c"), Ok(()));
    assert_violation(returns("orders", "b"), "stored the classic group");
    assert_violation(returns("bills", "c"), "did not start the rebalance to epoch 2 (subscription-changed)");
}

#[test]
fn leader_must_sync_in_time_and_its_assignment_is_stored() {
    let synced = |assignment: &'static str| {
        let mut stored = ClassicGroupValue { generation: groups::ids::Generation(2), ..pair(None) };
        stored.members.pop();
        stored.members[0].assignment = assignment.into();
        let request = SyncGroupRequest::default().with_group_id(readers()).with_member_id("a".into());
        let messages = messages(3, &request.with_generation_id(2), Some(SyncGroupResponse::default()));
        operate(without_b(), messages, vec![record(stored)], vec![]).verdict
    };
    assert_eq!(synced(""), Ok(()));
    assert_violation(synced("other"), "stored the classic group");
    assert_violation(operate(without_b(), classic_sync("a"), vec![], vec![]).verdict, "instead of ILLEGAL_GENERATION");
    assert_violation(expire(without_b().wait(20), vec![], vec![], 0).verdict, "did not remove a (sync-timeout)");
}
