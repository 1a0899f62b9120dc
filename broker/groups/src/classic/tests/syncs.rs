//! Tests of SyncGroup and Heartbeat.

use super::*;

/// Creates a group whose two members have joined generation 1 and have not sent SyncGroup. The first is the leader.
fn completing() -> (Fixture, Vec<MemberId>) {
    let mut fixture = Fixture::new();
    let tickets = [fixture.join(new_member("ann")), fixture.join(new_member("bob"))];
    fixture.advance(2 * DELAY);
    let ids = tickets.map(|ticket| fixture.joined(ticket).member).to_vec();
    (fixture, ids)
}

fn sync_request(member: &MemberId) -> SyncRequest {
    SyncRequest {
        member: member.clone(),
        instance: None,
        generation: Generation(1),
        protocol_type: Some("consumer".to_owned()),
        protocol: Some("range".to_owned()),
        assignments: Vec::new(),
    }
}

#[test]
fn follower_sync_waits_for_leader_and_assignment_is_recorded() {
    let (mut fixture, ids) = completing();
    let bob = fixture.sync(&ids[1]);
    assert!(fixture.is_pending(bob));
    assert!(fixture.records.is_empty());
    let ann = fixture.sync(&ids[0]);
    assert_eq!(fixture.synced(ann).assignment, assignment_for(&ids[0], Generation(1)));
    assert_eq!(fixture.synced(bob).assignment, assignment_for(&ids[1], Generation(1)));
    let response = fixture.synced(bob);
    assert_eq!((response.protocol_type.as_deref(), response.protocol.as_deref()), (Some("consumer"), Some("range")));
    assert_eq!(fixture.records.len(), 1);
    let value = fixture.recorded();
    assert_eq!((value.generation, value.leader.as_ref()), (Generation(1), Some(&ids[0])));
    assert_eq!(value.members[1].assignment, assignment_for(&ids[1], Generation(1)));
    assert_eq!(value.members[1].subscription, subscription(&["orders"]));
}

#[test]
fn follower_sync_completes_immediately_when_group_is_stable() {
    let (mut fixture, ids) = completing();
    fixture.sync(&ids[0]);
    assert_eq!(fixture.group.state(), ClassicGroupState::Stable);
    let bob = fixture.sync(&ids[1]);
    assert_eq!(fixture.synced(bob).assignment, assignment_for(&ids[1], Generation(1)));
    assert_eq!(fixture.records.len(), 1);
}

#[test]
fn sync_gives_omitted_member_empty_assignment_and_ignores_non_members() {
    let (mut fixture, ids) = completing();
    let assignments = vec![(ids[0].clone(), "all".into()), ("unknown".into(), "much".into())];
    let ann = fixture.sync_as(SyncRequest { assignments, ..sync_request(&ids[0]) });
    assert_eq!(fixture.synced(ann).assignment, Bytes::from("all"));
    let bob = fixture.sync(&ids[1]);
    assert_eq!(fixture.synced(bob).assignment, Bytes::new());
    assert_eq!(fixture.recorded().members.len(), 2);
}

#[test]
fn sync_ignores_assignments_from_follower() {
    let (mut fixture, ids) = completing();
    let bob =
        fixture.sync_as(SyncRequest { assignments: vec![(ids[1].clone(), "all".into())], ..sync_request(&ids[1]) });
    assert!(fixture.is_pending(bob));
    fixture.sync(&ids[0]);
    assert_eq!(fixture.synced(bob).assignment, assignment_for(&ids[1], Generation(1)));
}

#[test]
fn invalid_sync_returns_matching_error_code() {
    let (mut fixture, ids) = completing();
    for (request, error) in [
        (sync_request(&"unknown".into()), ErrorCode::UnknownMemberId),
        (SyncRequest { instance: Some("i".into()), ..sync_request(&ids[1]) }, ErrorCode::UnknownMemberId),
        (SyncRequest { generation: Generation(0), ..sync_request(&ids[1]) }, ErrorCode::IllegalGeneration),
        (SyncRequest { generation: Generation(2), ..sync_request(&ids[1]) }, ErrorCode::IllegalGeneration),
        (
            SyncRequest { protocol_type: Some("connect".to_owned()), ..sync_request(&ids[1]) },
            ErrorCode::InconsistentGroupProtocol,
        ),
        (
            SyncRequest { protocol: Some("sticky".to_owned()), ..sync_request(&ids[1]) },
            ErrorCode::InconsistentGroupProtocol,
        ),
    ] {
        let ticket = fixture.sync_as(request);
        assert_eq!(fixture.sync_error(ticket), error);
    }
    let ticket = fixture.sync_as(SyncRequest { protocol_type: None, protocol: None, ..sync_request(&ids[1]) });
    assert!(fixture.is_pending(ticket));
    fixture.join(new_member("eve"));
    let ticket = fixture.sync_as(sync_request(&ids[0]));
    assert_eq!(fixture.sync_error(ticket), ErrorCode::RebalanceInProgress);
}

#[test]
fn pending_sync_fails_when_new_member_joins() {
    let (mut fixture, ids) = completing();
    let bob = fixture.sync(&ids[1]);
    fixture.join(new_member("eve"));
    assert_eq!(fixture.sync_error(bob), ErrorCode::RebalanceInProgress);
    assert_eq!(fixture.group.state(), ClassicGroupState::PreparingRebalance);
}

#[test]
fn second_sync_replaces_pending_sync_of_same_member() {
    let (mut fixture, ids) = completing();
    let first = fixture.sync(&ids[1]);
    let second = fixture.sync(&ids[1]);
    assert_eq!(fixture.sync_error(first), ErrorCode::RebalanceInProgress);
    fixture.sync(&ids[0]);
    assert_eq!(fixture.synced(second).assignment, assignment_for(&ids[1], Generation(1)));
}

#[test]
fn leader_is_removed_when_it_misses_sync_deadline() {
    let (mut fixture, ids) = completing();
    let bob = fixture.sync(&ids[1]);
    fixture.advance_with_heartbeats(REBALANCE - 1_000, &[&ids[0]]);
    assert!(fixture.is_pending(bob));
    fixture.advance_with_heartbeats(1_000, &[]);
    assert_eq!(fixture.sync_error(bob), ErrorCode::RebalanceInProgress);
    assert_eq!(fixture.heartbeat(&ids[0]), Err(ErrorCode::UnknownMemberId));
    assert_eq!(fixture.group.leader(), Some(&ids[1]));
    assert_eq!(fixture.group.state(), ClassicGroupState::PreparingRebalance);
}

#[test]
fn follower_of_stable_group_is_removed_when_it_misses_sync_deadline() {
    let (mut fixture, ids) = completing();
    fixture.sync(&ids[0]);
    fixture.advance_with_heartbeats(REBALANCE, &[&ids[0], &ids[1]]);
    assert_eq!(fixture.heartbeat(&ids[1]), Err(ErrorCode::UnknownMemberId));
    assert_eq!(fixture.heartbeat(&ids[0]), Err(ErrorCode::RebalanceInProgress));
}

#[test]
fn sync_deadline_is_cancelled_when_all_members_have_synced() {
    let (mut fixture, ids) = Fixture::stable(&["ann", "bob"]);
    fixture.advance_with_heartbeats(2 * REBALANCE, &[&ids[0], &ids[1]]);
    assert_eq!((fixture.group.state(), fixture.group.size()), (ClassicGroupState::Stable, 2));
    assert_eq!(fixture.group.next_deadline(), Some(MonotonicMillis(fixture.now + SESSION)));
}

#[test]
fn rebalance_does_not_wait_for_member_that_left_before_sync() {
    let (mut fixture, ids) = completing();
    fixture.sync(&ids[0]);
    fixture.leave(&ids[1]);
    let ann = fixture.join(consumer(&ids[0]));
    assert_eq!(fixture.joined(ann).generation, Generation(2));
}

#[test]
fn session_does_not_expire_during_pending_sync() {
    let (mut fixture, ids) = completing();
    let bob = fixture.sync(&ids[1]);
    fixture.advance_with_heartbeats(3 * SESSION, &[&ids[0]]);
    assert!(fixture.is_pending(bob));
    fixture.sync(&ids[0]);
    assert_eq!(fixture.group.size(), 2);
    fixture.advance_with_heartbeats(SESSION, &[&ids[0]]);
    assert_eq!(fixture.heartbeat(&ids[1]), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn invalid_heartbeat_returns_matching_error_code() {
    let (mut fixture, ids) = Fixture::stable(&["ann"]);
    let now = fixture.at();
    let mut heartbeat = |member: &MemberId, instance: Option<&str>, generation| {
        let instance = instance.map(InstanceId::from);
        fixture.group.heartbeat(member, instance.as_ref(), Generation(generation), now)
    };
    assert_eq!(heartbeat(&ids[0], None, 1), Ok(()));
    assert_eq!(heartbeat(&"unknown".into(), None, 1), Err(ErrorCode::UnknownMemberId));
    assert_eq!(heartbeat(&ids[0], Some("i"), 1), Err(ErrorCode::UnknownMemberId));
    assert_eq!(heartbeat(&ids[0], None, 0), Err(ErrorCode::IllegalGeneration));
    assert_eq!(heartbeat(&ids[0], None, 2), Err(ErrorCode::IllegalGeneration));
    let mut fixture = Fixture::new();
    let first_join = fixture.join(JoinRequest { member_id_required: true, ..new_member("bob") });
    let pending = fixture.join_response(first_join).member.clone();
    assert_eq!(fixture.heartbeat(&pending), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn invalid_heartbeat_does_not_renew_session() {
    let (mut fixture, ids) = Fixture::stable(&["ann"]);
    fixture.advance(SESSION - 1);
    let now = fixture.at();
    assert_eq!(fixture.group.heartbeat(&ids[0], None, Generation(7), now), Err(ErrorCode::IllegalGeneration));
    fixture.advance(1);
    assert_eq!(fixture.group.size(), 0);
}

#[test]
fn describe_includes_metadata_only_when_group_is_stable() {
    let (mut fixture, ids) = completing();
    let described = fixture.group.describe();
    assert_eq!(
        (described.state.name(), &*described.protocol_type, &*described.protocol),
        ("CompletingRebalance", "consumer", "")
    );
    assert_eq!(described.members[0].metadata, Bytes::new());
    fixture.sync_all(&ids);
    let described = fixture.group.describe();
    assert_eq!((described.state.name(), &*described.protocol), ("Stable", "range"));
    assert_eq!(
        described.members[1],
        ClassicMemberDescription {
            member: ids[1].clone(),
            instance: None,
            client_id: "bob".to_owned(),
            client_host: "/127.0.0.1".to_owned(),
            metadata: subscription(&["orders"]),
            assignment: assignment_for(&ids[1], Generation(1)),
        }
    );
    let listing = fixture.group.listing();
    assert_eq!((&*listing.group, &*listing.protocol_type, listing.state), ("g", "consumer", ClassicGroupState::Stable));
}

#[test]
fn sync_deadline_is_cancelled_when_rebalance_starts() {
    let (mut fixture, ids) = completing();
    fixture.sync(&ids[0]);
    fixture.advance_with_heartbeats(REBALANCE / 2, &[&ids[0], &ids[1]]);
    let eve = fixture.join(new_member("eve"));
    fixture.advance_with_heartbeats(REBALANCE / 2, &[&ids[0], &ids[1]]);
    assert!(fixture.is_pending(eve));
    assert_eq!(fixture.group.size(), 3, "the rebalance cancels the sync deadline");
}

#[test]
fn assignments_are_cleared_when_completing_rebalance_is_interrupted() {
    let (mut fixture, ids) = Fixture::stable(&["ann", "bob"]);
    let assigned = |fixture: &Fixture| {
        fixture.group.describe().members.iter().filter(|member| !member.assignment.is_empty()).count()
    };
    fixture.join(consumer(&ids[0]));
    assert_eq!(assigned(&fixture), 2, "members keep their assignments during the join phase");
    fixture.join(consumer(&ids[1]));
    fixture.join(new_member("eve"));
    assert_eq!(fixture.group.state(), ClassicGroupState::PreparingRebalance);
    assert_eq!(assigned(&fixture), 0);
}

#[test]
fn sync_fails_and_group_rebalances_when_assignments_exceed_record_limit() {
    let mut fixture = Fixture::with(ClassicGroupConfig { record_bytes_max: 10_000, ..ClassicGroupConfig::default() });
    let tickets = [fixture.join(new_member("ann")), fixture.join(new_member("bob"))];
    fixture.advance(2 * DELAY);
    let ids = tickets.map(|ticket| fixture.joined(ticket).member);
    let bob = fixture.sync(&ids[1]);
    let assignments = ids.iter().map(|id| (id.clone(), vec![0; 5_000].into())).collect();
    let ann = fixture.sync_as(SyncRequest { assignments, ..sync_request(&ids[0]) });
    assert_eq!([ann, bob].map(|ticket| fixture.sync_error(ticket)), [ErrorCode::UnknownServerError; 2]);
    assert_eq!(fixture.group.state(), ClassicGroupState::PreparingRebalance);
    assert!(fixture.records.is_empty());
    for id in &ids {
        fixture.join(consumer(id));
    }
    fixture.sync_all(&ids);
}

#[test]
fn sync_reports_rebalance_in_progress_before_any_protocol_is_selected() {
    let mut fixture = Fixture::new();
    fixture.join(new_member("ann"));
    let id = fixture.group.leader().cloned().unwrap();
    let ticket = fixture.sync_as(SyncRequest { generation: Generation(0), ..sync_request(&id) });
    assert_eq!(fixture.sync_error(ticket), ErrorCode::RebalanceInProgress);
}

#[test]
fn join_and_sync_succeed_when_record_is_exactly_at_limit() {
    let join = new_member("ann");
    let record_bytes_max = member_record_bytes(&join.client_id, &join.client_host, None, &join.protocols);
    let mut fixture = Fixture::with(ClassicGroupConfig { record_bytes_max, ..ClassicGroupConfig::default() });
    let ann = fixture.join(join);
    fixture.advance(DELAY);
    let sync = fixture.sync_as(sync_request(&fixture.joined(ann).member));
    assert_eq!(fixture.sync_error(sync), ErrorCode::None);
}
