//! Tests of JoinGroup and of the join phase.

use super::*;

#[test]
fn empty_group_waits_for_initial_rebalance_delay() {
    let mut fixture = Fixture::new();
    let ann = fixture.join(new_member("ann"));
    assert_eq!(fixture.group.state(), ClassicGroupState::PreparingRebalance);
    fixture.advance(DELAY - 1);
    assert!(fixture.is_pending(ann));
    fixture.advance(1);
    let response = fixture.joined(ann);
    assert_eq!(response.generation, Generation(1));
    assert_eq!((response.protocol_type.as_deref(), response.protocol.as_deref()), (Some("consumer"), Some("range")));
    assert_eq!(&*response.member, "ann-00000000-0000-0000-0000-000000000001");
    assert_eq!(response.leader, response.member);
    assert!(!response.skip_assignment);
    assert_eq!(fixture.group.state(), ClassicGroupState::CompletingRebalance);
    assert!(fixture.records.is_empty(), "a generation without an assignment is not recorded");
}

#[test]
fn initial_delay_is_extended_up_to_rebalance_timeout_while_members_join() {
    let mut fixture = Fixture::new();
    let brief = |name| JoinRequest { rebalance_timeout_ms: 7_000, ..new_member(name) };
    let first = fixture.join(brief("0"));
    for name in ["1", "2", "3", "4", "5"] {
        fixture.advance(1_300);
        fixture.join(brief(name));
    }
    assert_eq!(fixture.now, 6_500);
    assert!(fixture.is_pending(first), "the second delay ends at 6000, and a member joined during it");
    fixture.advance(499);
    assert!(fixture.is_pending(first), "the third delay ends at the rebalance timeout");
    fixture.advance(1);
    assert_eq!(fixture.joined(first).members.len(), 6);
}

#[test]
fn initial_delay_is_extended_once_for_one_new_member() {
    let mut fixture = Fixture::new();
    let ann = fixture.join(new_member("ann"));
    fixture.advance(2_000);
    let bob = fixture.join(new_member("bob"));
    fixture.advance(DELAY - 2_000);
    assert!(fixture.is_pending(ann));
    fixture.advance(DELAY);
    assert_eq!(fixture.joined(ann).generation, fixture.joined(bob).generation);
    assert_eq!(fixture.now, 2 * DELAY);
}

#[test]
fn join_response_lists_members_only_for_leader() {
    let mut fixture = Fixture::new();
    let ann = fixture.join(new_member("ann"));
    let bob = fixture.join(JoinRequest { protocols: vec![("range".to_owned(), "bob's".into())], ..new_member("bob") });
    fixture.advance(2 * DELAY);
    let ann = fixture.joined(ann);
    let bob = fixture.joined(bob);
    assert_eq!(ann.leader, ann.member);
    assert_eq!(bob.leader, ann.member);
    assert!(bob.members.is_empty());
    let listed: Vec<_> = ann.members.iter().map(|member| (&member.member, &member.metadata)).collect();
    assert_eq!(listed, [(&ann.member, &subscription(&["orders"])), (&bob.member, &Bytes::from("bob's"))]);
}

#[test]
fn new_member_triggers_rebalance_reported_by_heartbeat() {
    let (mut fixture, ids) = Fixture::stable(&["ann"]);
    let bob = fixture.join(new_member("bob"));
    assert_eq!(fixture.group.state(), ClassicGroupState::PreparingRebalance);
    assert_eq!(fixture.heartbeat(&ids[0]), Err(ErrorCode::RebalanceInProgress));
    assert!(fixture.is_pending(bob));
    let ann = fixture.join(consumer(&ids[0]));
    assert_eq!(fixture.joined(bob).generation, Generation(2));
    assert_eq!(fixture.joined(ann).members.len(), 2, "the previous leader rejoined and stays leader");
}

#[test]
fn member_is_removed_when_it_misses_rebalance_timeout() {
    let (mut fixture, ids) = Fixture::stable(&["ann", "bob"]);
    let eve = fixture.join(new_member("eve"));
    let bob = fixture.join(consumer(&ids[1]));
    fixture.advance_with_heartbeats(REBALANCE - 1_000, &[&ids[0]]);
    assert!(fixture.is_pending(bob));
    assert_eq!(fixture.group.size(), 3);
    fixture.advance_with_heartbeats(1_000, &[&ids[0]]);
    assert_eq!(fixture.heartbeat(&ids[0]), Err(ErrorCode::UnknownMemberId));
    assert_eq!(fixture.group.size(), 2);
    assert_eq!(fixture.joined(bob).leader, ids[1], "a new leader replaces the removed one");
    assert_eq!(fixture.joined(bob).members.len(), 2);
    assert!(fixture.joined(eve).members.is_empty());
}

#[test]
fn leader_rejoin_triggers_rebalance() {
    let (mut fixture, ids) = Fixture::stable(&["ann", "bob"]);
    let ann = fixture.join(consumer(&ids[0]));
    assert!(fixture.is_pending(ann));
    let bob = fixture.join(consumer(&ids[1]));
    assert_eq!(fixture.joined(ann).generation, Generation(2));
    assert_eq!(fixture.joined(bob).generation, Generation(2));
}

#[test]
fn follower_rejoin_returns_current_generation_when_unchanged() {
    let (mut fixture, ids) = Fixture::stable(&["ann", "bob"]);
    let bob = fixture.join(consumer(&ids[1]));
    let response = fixture.joined(bob);
    assert_eq!((response.generation, response.leader), (Generation(1), ids[0].clone()));
    assert!(response.members.is_empty());
    assert_eq!(fixture.group.state(), ClassicGroupState::Stable);
    let bob = fixture.join(JoinRequest { protocols: protocols_named(&["range", "sticky"]), ..consumer(&ids[1]) });
    assert!(fixture.is_pending(bob));
    assert_eq!(fixture.group.state(), ClassicGroupState::PreparingRebalance);
}

#[test]
fn rejoin_in_completing_rebalance_repeats_response_when_unchanged() {
    let (mut fixture, ids) = Fixture::stable(&["ann", "bob"]);
    let ann = fixture.join(consumer(&ids[0]));
    let bob = fixture.join(consumer(&ids[1]));
    let again = (fixture.join(consumer(&ids[0])), fixture.join(consumer(&ids[1])));
    assert_eq!(fixture.joined(again.0), fixture.joined(ann));
    assert_eq!(fixture.joined(again.1), fixture.joined(bob));
    let waiting = fixture.sync(&ids[1]);
    let changed = fixture.join(JoinRequest { protocols: protocols_named(&["sticky", "range"]), ..consumer(&ids[0]) });
    assert!(fixture.is_pending(changed));
    assert_eq!(fixture.sync_error(waiting), ErrorCode::RebalanceInProgress);
}

#[test]
fn pending_sync_fails_when_member_rejoins_with_new_protocols() {
    let (mut fixture, ids) = Fixture::stable(&["ann", "bob"]);
    fixture.join(consumer(&ids[0]));
    fixture.join(consumer(&ids[1]));
    let sync = fixture.sync(&ids[1]);
    let join = fixture.join(JoinRequest { protocols: protocols_named(&["sticky", "range"]), ..consumer(&ids[1]) });
    assert_eq!(fixture.sync_error(sync), ErrorCode::RebalanceInProgress);
    assert!(fixture.is_pending(join));
}

#[test]
fn second_join_replaces_pending_join_of_same_member() {
    let (mut fixture, ids) = Fixture::stable(&["ann", "bob"]);
    let first = fixture.join(consumer(&ids[0]));
    let second = fixture.join(consumer(&ids[0]));
    assert_eq!(fixture.join_error(first), ErrorCode::RebalanceInProgress);
    assert_eq!(fixture.join_response(first).member, ids[0]);
    assert!(fixture.is_pending(second));
    fixture.join(consumer(&ids[1]));
    assert_eq!(fixture.joined(second).generation, Generation(2));
}

#[test]
fn new_member_joins_after_member_id_required() {
    let mut fixture = Fixture::new();
    let first_join = fixture.join(JoinRequest { member_id_required: true, ..new_member("ann") });
    assert_eq!(fixture.join_error(first_join), ErrorCode::MemberIdRequired);
    let id = fixture.join_response(first_join).member.clone();
    assert_eq!(
        (fixture.group.state(), fixture.group.size(), fixture.group.pending()),
        (ClassicGroupState::Empty, 0, 1)
    );
    assert!(!fixture.group.is_simple());
    let ann = fixture.join(JoinRequest { member_id_required: true, ..consumer(&id) });
    assert_eq!((fixture.group.size(), fixture.group.pending()), (1, 0));
    fixture.advance(DELAY);
    assert_eq!(fixture.joined(ann).member, id);
}

#[test]
fn pending_member_expires_after_session_timeout() {
    let mut fixture = Fixture::new();
    let first_join = fixture.join(JoinRequest { member_id_required: true, ..new_member("ann") });
    let id = fixture.join_response(first_join).member.clone();
    fixture.advance(SESSION - 1);
    assert_eq!(fixture.group.pending(), 1);
    fixture.advance(1);
    assert_eq!(fixture.group.pending(), 0);
    let late = fixture.join(consumer(&id));
    assert_eq!(fixture.join_error(late), ErrorCode::UnknownMemberId);
    assert!(fixture.group.is_simple());
}

#[test]
fn rebalance_waits_for_pending_member_until_it_expires() {
    let (mut fixture, ids) = Fixture::stable(&["ann"]);
    fixture.join(JoinRequest { member_id_required: true, ..new_member("bob") });
    let ann = fixture.join(consumer(&ids[0]));
    assert!(fixture.is_pending(ann));
    fixture.advance(SESSION);
    assert_eq!(fixture.joined(ann).generation, Generation(2));
}

#[test]
fn first_join_expires_after_new_member_join_timeout() {
    let config = ClassicGroupConfig { new_member_join_timeout_ms: 50_000, ..ClassicGroupConfig::default() };
    let (mut fixture, ids) = Fixture::with(config).stabilized(vec![new_member("ann")]);
    let bob = fixture.join(new_member("bob"));
    fixture.advance_with_heartbeats(49_000, &[&ids[0]]);
    assert!(fixture.is_pending(bob));
    fixture.advance_with_heartbeats(1_000, &[&ids[0]]);
    assert_eq!(fixture.join_error(bob), ErrorCode::UnknownMemberId);
    assert_eq!(fixture.join_response(bob).member, MemberId::default());
}

#[test]
fn session_is_suspended_during_pending_join_and_restarts_on_response() {
    let (mut fixture, ids) = Fixture::stable(&["ann", "bob"]);
    let bob = fixture.join(JoinRequest { protocols: protocols_named(&["range", "sticky"]), ..consumer(&ids[1]) });
    fixture.advance_with_heartbeats(3 * SESSION, &[&ids[0]]);
    assert!(fixture.is_pending(bob));
    fixture.join(consumer(&ids[0]));
    assert_eq!(fixture.joined(bob).generation, Generation(2));
    fixture.advance(SESSION - 1);
    assert_eq!(fixture.group.size(), 2);
    fixture.advance(1);
    assert_eq!(fixture.group.size(), 0);
}

#[test]
fn session_expiration_removes_member_and_triggers_rebalance() {
    let (mut fixture, ids) = Fixture::stable(&["ann", "bob"]);
    fixture.advance(SESSION / 2);
    assert_eq!(fixture.heartbeat(&ids[1]), Ok(()));
    fixture.advance(SESSION / 2);
    assert_eq!(fixture.heartbeat(&ids[0]), Err(ErrorCode::UnknownMemberId));
    assert_eq!(fixture.heartbeat(&ids[1]), Err(ErrorCode::RebalanceInProgress));
    let bob = fixture.join(consumer(&ids[1]));
    assert_eq!(fixture.joined(bob).leader, ids[1]);
}

#[test]
fn group_records_empty_generation_when_last_session_expires() {
    let (mut fixture, _) = Fixture::stable(&["ann", "bob"]);
    fixture.advance(SESSION);
    assert_eq!((fixture.group.state(), fixture.group.generation()), (ClassicGroupState::Empty, Generation(2)));
    let value = fixture.recorded();
    assert_eq!((&*value.protocol_type, &value.protocol, &value.leader), ("consumer", &None, &None));
    assert_eq!((value.generation, value.state_since), (Generation(2), Some(fixture.wall())));
    assert!(value.members.is_empty());
    assert_eq!(fixture.group.next_deadline(), None);
}

#[test]
fn group_selects_common_protocol_with_most_votes() {
    let mut fixture = Fixture::new();
    let supporting =
        |name, protocols: &[&str]| JoinRequest { protocols: protocols_named(protocols), ..new_member(name) };
    let ann = fixture.join(supporting("ann", &["only", "range", "sticky"]));
    fixture.join(supporting("bob", &["sticky", "range"]));
    fixture.join(supporting("eve", &["sticky", "range"]));
    fixture.advance(2 * DELAY);
    assert_eq!(fixture.joined(ann).protocol.as_deref(), Some("sticky"));
}

#[test]
fn join_is_rejected_without_common_protocol() {
    let (mut fixture, ids) = Fixture::stable(&["ann", "bob"]);
    let requests = [
        JoinRequest { protocols: protocols_named(&["sticky"]), ..new_member("eve") },
        JoinRequest { protocols: Vec::new(), ..new_member("eve") },
        JoinRequest { protocol_type: "connect".to_owned(), ..new_member("eve") },
        JoinRequest { protocols: protocols_named(&["sticky"]), ..consumer(&ids[1]) },
    ];
    for request in requests {
        let member = request.member.clone();
        let ticket = fixture.join(request);
        assert_eq!(fixture.join_error(ticket), ErrorCode::InconsistentGroupProtocol);
        assert_eq!(fixture.join_response(ticket).member, member);
    }
    assert_eq!(fixture.group.state(), ClassicGroupState::Stable);
}

#[test]
fn first_join_is_rejected_without_protocol_or_protocol_type() {
    let mut fixture = Fixture::new();
    for request in [
        JoinRequest { protocols: Vec::new(), ..new_member("ann") },
        JoinRequest { protocol_type: String::new(), ..new_member("ann") },
    ] {
        let ticket = fixture.join(request);
        assert_eq!(fixture.join_error(ticket), ErrorCode::InconsistentGroupProtocol);
    }
    fixture.join(JoinRequest { protocol_type: "connect".to_owned(), ..new_member("ann") });
    assert_eq!(fixture.group.listing().protocol_type, "connect");
}

#[test]
fn join_keeps_first_of_duplicate_protocols() {
    let mut fixture = Fixture::new();
    let twice = vec![("range".to_owned(), "first".into()), ("range".to_owned(), "second".into())];
    let ann = fixture.join(JoinRequest { protocols: twice, ..new_member("ann") });
    fixture.advance(DELAY);
    assert_eq!(fixture.joined(ann).members[0].metadata, Bytes::from("first"));
}

#[test]
fn join_is_rejected_when_session_timeout_is_out_of_range() {
    let mut fixture = Fixture::new();
    for (session_timeout_ms, error) in [
        (5_999, Some(ErrorCode::InvalidSessionTimeout)),
        (1_800_001, Some(ErrorCode::InvalidSessionTimeout)),
        (6_000, None),
        (1_800_000, None),
    ] {
        let ticket = fixture.join(JoinRequest { session_timeout_ms, ..new_member("ann") });
        assert_eq!(fixture.responses.get(&ticket).map(|_| fixture.join_error(ticket)), error, "{session_timeout_ms}");
    }
}

#[test]
fn rebalance_timeout_defaults_to_session_timeout() {
    let old = JoinRequest { rebalance_timeout_ms: -1, ..new_member("ann") };
    let (mut fixture, ids) = Fixture::new().stabilized(vec![old]);
    assert_eq!(fixture.recorded().members[0].rebalance_timeout_ms, i32::try_from(SESSION).unwrap());
    let old = JoinRequest { rebalance_timeout_ms: -1, ..new_member("bob") };
    let bob = fixture.join(old);
    fixture.advance_with_heartbeats(SESSION, &[&ids[0]]);
    assert_eq!(fixture.joined(bob).members.len(), 1);
}

#[test]
fn full_group_rejects_joins_beyond_max_size() {
    let config = ClassicGroupConfig { max_size: 2, ..ClassicGroupConfig::default() };
    let (mut fixture, ids) = Fixture::with(config).stabilized(vec![new_member("ann"), new_member("bob")]);
    let eve = fixture.join(new_member("eve"));
    assert_eq!(fixture.join_error(eve), ErrorCode::GroupMaxSizeReached);
    assert_eq!(fixture.join_response(eve).member, MemberId::default());
    assert_eq!(fixture.group.state(), ClassicGroupState::Stable);
    let ann = fixture.join(consumer(&ids[0]));
    let eve = fixture.join(new_member("eve"));
    assert!(fixture.is_pending(eve), "the group has room for one more join");
    let bob = fixture.join(consumer(&ids[1]));
    assert_eq!(fixture.join_error(bob), ErrorCode::GroupMaxSizeReached);
    assert_eq!(fixture.joined(ann).members.len(), 2, "removing bob completes the join phase");
}

#[test]
fn pending_member_is_removed_when_group_is_full() {
    let config = ClassicGroupConfig { max_size: 1, ..ClassicGroupConfig::default() };
    let mut fixture = Fixture::with(config);
    let first_join = fixture.join(JoinRequest { member_id_required: true, ..new_member("ann") });
    let id = fixture.join_response(first_join).member.clone();
    fixture.join(new_member("bob"));
    let ann = fixture.join(consumer(&id));
    assert_eq!(fixture.join_error(ann), ErrorCode::GroupMaxSizeReached);
    assert_eq!(fixture.group.pending(), 0);
}

#[test]
fn join_is_rejected_for_unknown_member_id() {
    let (mut fixture, _) = Fixture::stable(&["ann"]);
    let ticket = fixture.join(consumer(&"unknown".into()));
    assert_eq!(fixture.join_error(ticket), ErrorCode::UnknownMemberId);
    assert_eq!(&*fixture.join_response(ticket).member, "unknown");
    let mut fixture = Fixture::new();
    let ticket = fixture.join(consumer(&"unknown".into()));
    assert_eq!(fixture.join_error(ticket), ErrorCode::UnknownMemberId);
    assert_eq!(fixture.group.state(), ClassicGroupState::Empty);
}

#[test]
fn generation_wraps_to_one_on_overflow() {
    let (mut fixture, ids) = Fixture::stable(&["ann"]);
    fixture.group.generation = Generation(i32::MAX);
    let ann = fixture.join(consumer(&ids[0]));
    assert_eq!(fixture.joined(ann).generation, Generation(1));
}

#[test]
fn initial_delay_applies_again_after_group_was_empty() {
    let (mut fixture, ids) = Fixture::stable(&["ann"]);
    assert_eq!(fixture.leave(&ids[0]), ErrorCode::None);
    let ann = fixture.join(new_member("ann"));
    fixture.advance(DELAY - 1);
    assert!(fixture.is_pending(ann));
    fixture.advance(1);
    assert_eq!(fixture.joined(ann).generation, Generation(3));
}

#[test]
fn initial_delay_continues_when_only_member_leaves() {
    let mut fixture = Fixture::new();
    let ann = fixture.join(new_member("ann"));
    let id = fixture.group.leader().cloned().expect("the group has a member");
    assert_eq!(fixture.leave(&id), ErrorCode::None);
    assert_eq!(fixture.join_error(ann), ErrorCode::UnknownMemberId);
    assert_eq!(fixture.group.state(), ClassicGroupState::PreparingRebalance);
    let bob = fixture.join(new_member("bob"));
    fixture.advance(2 * DELAY);
    assert_eq!(fixture.joined(bob).leader, fixture.joined(bob).member);
    let id = fixture.joined(bob).member;
    fixture.leave(&id);
    assert_eq!(fixture.group.state(), ClassicGroupState::Empty);
}

#[test]
fn rejoin_updates_metadata_and_timeouts() {
    let (mut fixture, ids) = Fixture::stable(&["ann", "bob"]);
    let ann = fixture.join(consumer(&ids[0]));
    let protocols = vec![("range".to_owned(), "updated".into())];
    fixture.join(JoinRequest {
        protocols,
        session_timeout_ms: 20_000,
        rebalance_timeout_ms: 90_000,
        ..consumer(&ids[1])
    });
    assert_eq!(fixture.joined(ann).members[1].metadata, Bytes::from("updated"));
    fixture.sync_all(&ids);
    let recorded = &fixture.recorded().members[1];
    assert_eq!((recorded.session_timeout_ms, recorded.rebalance_timeout_ms), (20_000, 90_000));
    fixture.advance_with_heartbeats(19_000, &[&ids[0]]);
    assert_eq!(fixture.group.size(), 2);
    fixture.advance_with_heartbeats(1_000, &[&ids[0]]);
    assert_eq!(fixture.group.size(), 1);
}

#[test]
fn empty_group_accepts_another_protocol_type() {
    let (mut fixture, ids) = Fixture::stable(&["ann"]);
    fixture.leave(&ids[0]);
    let worker = JoinRequest { protocol_type: "connect".to_owned(), ..new_member("ann") };
    let ann = fixture.join(worker);
    fixture.advance(DELAY);
    assert_eq!(fixture.joined(ann).protocol_type.as_deref(), Some("connect"));
}

#[test]
fn first_join_completes_on_next_expire_when_initial_delay_is_zero() {
    let mut fixture =
        Fixture::with(ClassicGroupConfig { initial_rebalance_delay_ms: 0, ..ClassicGroupConfig::default() });
    let ann = fixture.join(new_member("ann"));
    assert_eq!(fixture.group.next_deadline(), Some(fixture.at()));
    fixture.advance(0);
    assert_eq!(fixture.joined(ann).generation, Generation(1));
}

#[test]
fn member_id_truncates_long_prefix() {
    let mut fixture = Fixture::new();
    // Each character has two bytes, so the limit falls in the middle of one.
    let ann = fixture.join(new_member(&"\u{e4}".repeat(16_000)));
    let bob = fixture.join(static_member(&"b".repeat(32_767)));
    fixture.advance(2 * DELAY);
    let ids = [fixture.joined(ann).member, fixture.joined(bob).member];
    assert_eq!(ids[0].len(), 248 + 37);
    assert_eq!(ids[1].len(), 249 + 37);
    fixture.sync_all(&ids);
    let (key, value) = fixture.records.last().expect("a stable group is recorded").encode();
    let read = Record::decode(&key, value.as_deref()).expect("the record decodes");
    assert_eq!(&read, fixture.records.last().expect("a stable group is recorded"));
}

#[test]
fn join_is_rejected_when_group_metadata_exceeds_record_limit() {
    let config = ClassicGroupConfig { record_bytes_max: 10_000, ..ClassicGroupConfig::default() };
    let large = |name| JoinRequest { protocols: vec![("range".to_owned(), vec![0; 4_000].into())], ..new_member(name) };
    let mut fixture = Fixture::with(config);
    let ann = fixture.join(large("ann"));
    let bob = fixture.join(large("bob"));
    let cid = fixture.join(large("cid"));
    assert_eq!(fixture.join_error(cid), ErrorCode::GroupMaxSizeReached);
    let brief = fixture.join(new_member("dan"));
    fixture.advance(2 * DELAY);
    assert_eq!([ann, bob, brief].map(|ticket| fixture.joined(ticket).generation), [Generation(1); 3]);
    // A rejoin with the same metadata needs no additional space.
    let ann = fixture.joined(ann).member;
    let again = fixture.join(JoinRequest { member: ann, ..large("ann") });
    assert_eq!(fixture.joined(again).generation, Generation(1));
}

#[test]
fn join_is_rejected_when_instance_id_exceeds_record_limit() {
    let mut fixture = Fixture::with(ClassicGroupConfig { record_bytes_max: 10_000, ..ClassicGroupConfig::default() });
    let ticket = fixture.join(static_member(&"i".repeat(10_000)));
    assert_eq!(fixture.join_error(ticket), ErrorCode::GroupMaxSizeReached);
}

#[test]
fn member_stays_when_its_rejoin_is_too_large() {
    let fixture = Fixture::with(ClassicGroupConfig { record_bytes_max: 10_000, ..ClassicGroupConfig::default() });
    let (mut fixture, ids) = fixture.stabilized(vec![new_member("ann")]);
    let protocols = vec![("range".to_owned(), vec![0; 20_000].into())];
    let ticket = fixture.join(JoinRequest { protocols, ..consumer(&ids[0]) });
    assert_eq!(fixture.join_error(ticket), ErrorCode::GroupMaxSizeReached);
    assert_eq!(fixture.heartbeat(&ids[0]), Ok(()));
}

#[test]
fn pending_member_is_removed_when_its_join_is_too_large() {
    let mut fixture = Fixture::with(ClassicGroupConfig { record_bytes_max: 10_000, ..ClassicGroupConfig::default() });
    let first_join = fixture.join(JoinRequest { member_id_required: true, ..new_member("ann") });
    let id = fixture.join_response(first_join).member.clone();
    let protocols = vec![("range".to_owned(), vec![0; 20_000].into())];
    let ticket = fixture.join(JoinRequest { protocols, ..consumer(&id) });
    assert_eq!((fixture.join_error(ticket), fixture.group.pending()), (ErrorCode::GroupMaxSizeReached, 0));
}

#[test]
fn full_group_accepts_retry_of_pending_join() {
    let mut fixture = Fixture::with(ClassicGroupConfig { max_size: 1, ..ClassicGroupConfig::default() });
    fixture.join(new_member("ann"));
    let id = fixture.group.leader().cloned().unwrap();
    let retry = fixture.join(consumer(&id));
    fixture.advance(DELAY);
    assert_eq!(fixture.joined(retry).member, id);
}

#[test]
fn exhausted_initial_delay_completes_join_before_later_timeouts_when_expire_is_late() {
    let mut fixture = Fixture::new();
    let tickets =
        ["ann", "bob"].map(|name| fixture.join(JoinRequest { rebalance_timeout_ms: 3_000, ..new_member(name) }));
    fixture.now = millis(fixture.group.config.new_member_join_timeout_ms);
    fixture.advance(0);
    assert_eq!(tickets.map(|ticket| fixture.join_error(ticket)), [ErrorCode::None; 2]);
}
