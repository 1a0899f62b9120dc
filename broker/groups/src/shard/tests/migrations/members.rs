//! Tests of classic protocol members in a consumer group.

use super::super::{Orders, clock, heartbeat};
use super::harness::{MigrationFixture, REBALANCE, Reply, SESSION, as_instance, join_request, orders, subscription};
use crate::{
    classic::member_record_bytes,
    consumer::{GroupTimeouts, HeartbeatRequest},
    shard::*,
};

/// Creates a consumer group with one member of each protocol. Also returns the generation and the classic member's id.
fn mixed() -> (MigrationFixture, i32, String) {
    let mut fixture = MigrationFixture::new();
    assert_eq!(fixture.send(&heartbeat("m", 0)), Ok((2, Some(orders(&[0, 1, 2])))));
    let joined = fixture.join(JoinRequest { member_id_required: true, ..join_request("", &[]) });
    assert_eq!(fixture.reply(joined), Reply::Rejected(ErrorCode::MemberIdRequired));
    let id = fixture.member(joined);
    assert_eq!(fixture.join_now(join_request(&id, &[])), Reply::Joined(3));
    assert_eq!(fixture.sync_now(&id, 3), Reply::Synced(vec![]));
    (fixture, 3, id)
}

#[test]
fn classic_member_rejoins_after_its_partitions_are_released() {
    let (mut fixture, generation, id) = mixed();
    assert_eq!(fixture.heartbeat(&id, generation), Ok(()));
    let (epoch, keeps) = fixture.send_owned("m", 2, &[0, 1, 2]);
    let keeps: Vec<i32> = keeps.unwrap().values().flatten().map(|partition| partition.0).collect();
    assert_eq!((epoch, keeps.len()), (2, 2));
    assert_eq!(fixture.heartbeat(&id, generation), Ok(()));
    assert_eq!(fixture.send_owned("m", 2, &keeps).0, generation);
    // The partition is released, so the classic member rejoins in the same epoch.
    assert_eq!(fixture.heartbeat(&id, generation), Err(ErrorCode::RebalanceInProgress));
    assert_eq!(fixture.join_now(join_request(&id, &[])), Reply::Joined(generation));
    let Reply::Synced(assigned) = fixture.sync_now(&id, generation) else { panic!("expected an assignment") };
    assert_eq!(assigned.len(), 1);
    assert!(!keeps.contains(&assigned[0]));
    assert_eq!(fixture.heartbeat(&id, generation), Ok(()));
}

#[test]
fn join_response_names_protocol_and_no_leader() {
    let (mut fixture, generation, id) = mixed();
    let ticket = fixture.join(join_request(&id, &[]));
    let Some(DelayedResponse::Join(response)) = fixture.response(ticket) else {
        panic!("expected an immediate response")
    };
    assert_eq!((response.generation.0, &*response.leader, response.members.len()), (generation, "", 0));
    assert_eq!((response.protocol_type.as_deref(), response.protocol.as_deref()), (Some("consumer"), Some("range")));
    assert!(!response.skip_assignment);
}

#[test]
fn sync_serializes_assignment_in_subscription_version() {
    for version in [0, 1, 2, 3, 9] {
        let (mut fixture, generation, id) = mixed();
        fixture.send_owned("m", 2, &[0]);
        let protocols = vec![("range".to_owned(), subscription(version, &["orders"], &[]))];
        fixture.join_now(JoinRequest { protocols, ..join_request(&id, &[]) });
        let ticket = fixture.sync(&id, generation, &[]);
        let Some(DelayedResponse::Sync(response)) = fixture.response(ticket) else {
            panic!("expected an immediate response")
        };
        assert_eq!(response.assignment[..2], version.min(3).to_be_bytes(), "{version}");
    }
}

#[test]
fn invalid_classic_request_returns_matching_error_code() {
    let (mut fixture, generation, id) = mixed();
    for (member, generation, error) in [
        ("unknown", generation, ErrorCode::UnknownMemberId),
        ("m", 2, ErrorCode::UnknownMemberId),
        (&id, generation - 1, ErrorCode::IllegalGeneration),
    ] {
        assert_eq!(fixture.heartbeat(member, generation), Err(error));
        assert_eq!(fixture.sync_now(member, generation), Reply::Rejected(error));
    }
    let sync = |fixture: &mut MigrationFixture, kind: &str, protocol: &str, instance: Option<&str>, ticket| {
        let request = SyncRequest {
            member: id.as_str().into(),
            instance: instance.map(Into::into),
            generation: Generation(generation),
            protocol_type: Some(kind.into()),
            protocol: Some(protocol.into()),
            assignments: vec![],
        };
        let effects = fixture.shard.sync(&"g".into(), request, Ticket(ticket), &Orders, clock(0));
        fixture.apply(effects);
        fixture.reply(Ticket(ticket))
    };
    let inconsistent = Reply::Rejected(ErrorCode::InconsistentGroupProtocol);
    assert_eq!(sync(&mut fixture, "connect", "range", None, 90), inconsistent);
    assert_eq!(sync(&mut fixture, "consumer", "sticky", None, 91), inconsistent);
    assert_eq!(sync(&mut fixture, "consumer", "range", Some("i"), 92), Reply::Rejected(ErrorCode::UnknownMemberId));
    let error_of = |fixture: &mut MigrationFixture, change: &dyn Fn(&mut JoinRequest)| {
        let mut request = join_request("", &[]);
        change(&mut request);
        match fixture.join_now(request) {
            Reply::Rejected(error) => error,
            other => panic!("{other:?}"),
        }
    };
    let error = error_of(&mut fixture, &|join| join.protocols = vec![("sticky".into(), subscription(1, &[], &[]))]);
    assert_eq!(error, ErrorCode::InconsistentGroupProtocol);
    assert_eq!(error_of(&mut fixture, &|join| join.protocols.clear()), ErrorCode::InconsistentGroupProtocol);
    assert_eq!(error_of(&mut fixture, &|join| join.protocol_type = "x".into()), ErrorCode::InconsistentGroupProtocol);
    assert_eq!(error_of(&mut fixture, &|join| join.session_timeout_ms = 1), ErrorCode::InvalidSessionTimeout);
    let malformed = |join: &mut JoinRequest| join.protocols[0].1 = bytes::Bytes::from_static(b"?");
    assert_eq!(error_of(&mut fixture, &malformed), ErrorCode::UnknownServerError);
    let lost = |join: &mut JoinRequest| (join.member, join.instance) = ("x".into(), Some("i".into()));
    assert_eq!(error_of(&mut fixture, &lost), ErrorCode::UnknownMemberId);
}

#[test]
fn removed_member_is_admitted_as_new_member_when_it_lists_its_old_partitions() {
    for asks_for_new_id in [false, true] {
        let (mut fixture, generation, mut id) = mixed();
        fixture.advance(SESSION);
        assert_eq!(fixture.heartbeat(&id, generation), Err(ErrorCode::UnknownMemberId));
        if asks_for_new_id {
            let ticket = fixture.join(JoinRequest { member_id_required: true, ..join_request("", &[2]) });
            id = fixture.member(ticket);
        }
        assert_eq!(fixture.join_now(join_request(&id, &[2])), Reply::Joined(generation + 2));
        assert_eq!(fixture.sync_now(&id, generation + 2), Reply::Synced(vec![]), "another member owns the partition");
    }
}

#[test]
fn static_classic_member_returns_to_full_group_with_another_assignor() {
    let mut fixture = MigrationFixture::new();
    fixture.shard.config.consumer.size_max = 2;
    fixture.send(&heartbeat("m", 0)).unwrap();
    assert_eq!(fixture.join_now(as_instance(join_request("", &[]), "i")), Reply::Joined(3));

    let protocols = vec![("sticky".to_owned(), subscription(1, &["orders"], &[]))];
    let sticky = JoinRequest { protocols, ..join_request("", &[]) };
    assert_eq!(fixture.join_now(as_instance(sticky.clone(), "i")), Reply::Joined(3));
    assert_eq!(fixture.join_now(as_instance(sticky, "j")), Reply::Rejected(ErrorCode::GroupMaxSizeReached));
}

#[test]
fn classic_member_rejoins_only_when_the_assignment_interval_has_passed() {
    let (mut fixture, generation, id) = mixed();
    let assignment_interval = Some(std::time::Duration::from_secs(1));
    fixture.shard.configure_group("g".into(), GroupTimeouts { assignment_interval, ..GroupTimeouts::default() });
    assert_eq!(fixture.send(&heartbeat("n", 0)).map(|(epoch, _)| epoch), Ok(generation));

    fixture.advance(999);
    assert_eq!(fixture.heartbeat(&id, generation), Ok(()));
    assert_eq!(fixture.sync_now(&id, generation), Reply::Synced(vec![]));
    fixture.advance(1);
    assert_eq!(fixture.heartbeat(&id, generation), Err(ErrorCode::RebalanceInProgress));
    assert_eq!(fixture.join_now(join_request(&id, &[])), Reply::Joined(generation + 1));
}

#[test]
fn full_consumer_group_rejects_classic_join() {
    let mut fixture = MigrationFixture::new();
    fixture.config.consumer.size_max = 1;
    fixture.shard = GroupShard::new(fixture.config.clone());
    assert_eq!(fixture.send(&heartbeat("m", 0)).map(|(epoch, _)| epoch), Ok(2));
    assert_eq!(fixture.join_now(join_request("", &[])), Reply::Rejected(ErrorCode::GroupMaxSizeReached));
}

#[test]
fn classic_member_is_fenced_on_session_join_or_sync_timeout() {
    // Session timeout: the member sends no heartbeats.
    let (mut fixture, generation, id) = mixed();
    fixture.advance(SESSION);
    assert_eq!(fixture.heartbeat(&id, generation), Err(ErrorCode::UnknownMemberId));
    // Join timeout: the member sends heartbeats but does not rejoin.
    let alive = |fixture: &mut MigrationFixture, id: &str, generation: i32, millis: u64| {
        for _ in 0..millis / 1_000 {
            fixture.advance(1_000);
            let _ = fixture.heartbeat(id, generation);
        }
        fixture.heartbeat(id, generation)
    };
    let (mut fixture, generation, id) = mixed();
    fixture.send(&heartbeat("n", 0)).unwrap();
    assert_eq!(fixture.heartbeat(&id, generation), Err(ErrorCode::RebalanceInProgress));
    let response = alive(&mut fixture, &id, generation, REBALANCE - 1_000);
    assert_eq!(response, Err(ErrorCode::RebalanceInProgress));
    assert_eq!(alive(&mut fixture, &id, generation, 1_000), Err(ErrorCode::UnknownMemberId));
    // Sync timeout: the member has joined but does not send SyncGroup.
    let (mut fixture, generation, id) = mixed();
    assert_eq!(fixture.join_now(join_request(&id, &[])), Reply::Joined(generation));
    assert_eq!(alive(&mut fixture, &id, generation, REBALANCE - 1_000), Ok(()));
    assert_eq!(alive(&mut fixture, &id, generation, 1_000), Err(ErrorCode::UnknownMemberId));
    // A member that has synced stays as long as it sends heartbeats.
    let (mut fixture, generation, id) = mixed();
    assert_eq!(alive(&mut fixture, &id, generation, 2 * REBALANCE), Ok(()));
}

#[test]
fn sync_timeout_is_cancelled_when_member_switches_to_consumer_protocol() {
    let (mut fixture, generation, id) = mixed();
    assert_eq!(fixture.join_now(join_request(&id, &[])), Reply::Joined(generation));
    assert_eq!(fixture.send(&heartbeat(&id, 0)).map(|(epoch, _)| epoch), Ok(generation));
    fixture.advance(REBALANCE + 1_000);
    assert_eq!(fixture.send_owned(&id, generation, &[]).0, generation);
    assert_eq!(fixture.heartbeat(&id, generation), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn commit_validates_generation_of_classic_member() {
    let (mut fixture, generation, id) = mixed();
    let mut commits = |generation| {
        let committer = Committer {
            member: id.as_str().into(),
            instance: None,
            generation_or_member_epoch: generation,
            api_version: 2,
            is_transactional: false,
        };
        fixture.shard.commit(&"g".into(), &committer, vec![], None, &Orders, clock(0)).0
    };
    assert_eq!(commits(generation), Ok(vec![]));
    assert_eq!(commits(generation - 1), Err(ErrorCode::IllegalGeneration));
}

#[test]
fn classic_member_replaces_static_member_and_drops_its_regex() {
    let mut fixture = MigrationFixture::new();
    let request = HeartbeatRequest { instance: Some("i".into()), ..heartbeat("m", 0) };
    let by_regex = HeartbeatRequest { topics: None, regex: Some("ord.*".into()), ..heartbeat("n", 0) };
    assert_eq!(fixture.send(&request).map(|(epoch, _)| epoch), Ok(2));
    fixture.send(&HeartbeatRequest { instance: Some("j".into()), ..by_regex }).unwrap();
    let ticket = fixture.join(as_instance(join_request("", &[]), "j"));
    assert!(matches!(fixture.reply(ticket), Reply::Joined(_)));
    let group = fixture.shard.groups["g"].consumer().unwrap();
    let member = &group.state().members()[&*fixture.member(ticket)];
    assert_eq!((member.regex.as_ref(), &*member.topics[0]), (None, "orders"));
    assert!(group.state().regexes().is_empty() && !group.state().members().contains_key("n"));
    let fenced = as_instance(join_request("n", &[]), "j");
    assert_eq!(fixture.join_now(fenced), Reply::Rejected(ErrorCode::FencedInstanceId));
}

#[test]
fn session_restarts_after_coordinator_failover() {
    let (mut fixture, generation, id) = mixed();
    fixture.advance(9_000);
    fixture.reload();
    fixture.advance(9_999);
    assert_eq!(fixture.heartbeat(&id, generation), Ok(()));
}

#[test]
fn join_keeps_first_protocol_when_names_repeat() {
    let (mut fixture, _, id) = mixed();
    let mut request = join_request(&id, &[]);
    let first = request.protocols.clone();
    request.protocols.push(("range".into(), subscription(1, &["bills"], &[])));
    fixture.join(request);
    let members = fixture.shard.groups["g"].consumer().unwrap().state().members();
    assert_eq!(members[&*id].classic.as_ref().unwrap().protocols, first);
}

#[test]
fn classic_member_rejoins_when_group_and_record_are_at_their_limits() {
    let (mut fixture, generation, id) = mixed();
    let request = join_request(&id, &[]);
    let bytes = 2 * member_record_bytes(&request.client_id, &request.client_host, None, &request.protocols);
    fixture.shard.config.consumer.size_max = 2;
    fixture.shard.config.consumer.record_bytes_max = bytes;
    assert_eq!(fixture.join_now(request.clone()), Reply::Joined(generation));
    fixture.shard.config.consumer.record_bytes_max = bytes - 1;
    assert_eq!(fixture.join_now(request), Reply::Rejected(ErrorCode::GroupMaxSizeReached));
}

#[test]
fn join_requires_no_new_member_id_when_member_is_known_or_static() {
    let (mut fixture, generation, id) = mixed();
    let request = |member| JoinRequest { member_id_required: true, ..join_request(member, &[]) };
    assert_eq!(fixture.join_now(request(&id)), Reply::Joined(generation));
    assert_eq!(fixture.join_now(as_instance(request(""), "i")), Reply::Joined(generation + 1));
}

#[test]
fn static_classic_member_leaves_when_member_id_matches_instance_id() {
    let (mut fixture, _, _) = mixed();
    let ticket = fixture.join(as_instance(join_request("", &[]), "i"));
    assert_eq!(fixture.leave(&[(&fixture.member(ticket), Some("i"))]), [ErrorCode::None]);
}

#[test]
fn static_replacement_keeps_inherited_partitions_until_it_revokes_them() {
    let mut fixture = MigrationFixture::new();
    fixture.send(&HeartbeatRequest { instance: Some("i".into()), ..heartbeat("m", 0) }).unwrap();
    fixture.send(&heartbeat("n", 0)).unwrap();
    let ticket = fixture.join(as_instance(join_request("", &[0, 1, 2]), "i"));
    assert!(matches!(fixture.reply(ticket), Reply::Joined(_)));
    assert_eq!(fixture.send_owned("n", 3, &[]), (3, None));
    fixture.join(as_instance(join_request(&fixture.member(ticket), &[0, 1]), "i"));
    assert_eq!(fixture.send_owned("n", 3, &[]), (3, Some(orders(&[2]))));
}

#[test]
fn sync_restarts_session_timeout() {
    let (mut fixture, generation, id) = mixed();
    fixture.advance(SESSION - 1);
    fixture.sync_now(&id, generation);
    fixture.advance(SESSION - 1);
    assert_eq!(fixture.heartbeat(&id, generation), Ok(()));
}

/// Upgrades a group of two classic members, of which the first must revoke partition 1. Also returns their generation
/// and ids.
fn upgraded() -> (MigrationFixture, i32, [String; 2]) {
    let mut fixture = MigrationFixture::new();
    let ids = fixture.stable([join_request("", &[]), join_request("", &[])]);
    let generation = fixture.classic().generation().0;
    fixture.send(&heartbeat("new", 0)).unwrap();
    (fixture, generation, ids)
}

/// Asserts that the member is fenced after exactly its rebalance timeout, although it sends heartbeats.
#[track_caller]
fn assert_join_times_out(fixture: &mut MigrationFixture, id: &str, generation: i32) {
    for millis in [SESSION - 1, 1, REBALANCE - SESSION - 1] {
        fixture.advance(millis);
        assert_eq!(fixture.heartbeat(id, generation), Err(ErrorCode::RebalanceInProgress));
    }
    fixture.advance(1);
    assert_eq!(fixture.heartbeat(id, generation), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn sync_starts_join_timeout_when_member_must_rejoin() {
    let (mut fixture, generation, [one, _]) = upgraded();
    assert_eq!(fixture.sync_now(&one, generation), Reply::Rejected(ErrorCode::RebalanceInProgress));
    assert_join_times_out(&mut fixture, &one, generation);
}

#[test]
fn sync_keeps_join_timeout_running_when_member_is_revoking() {
    let (mut fixture, generation, [one, _]) = upgraded();
    fixture.join(join_request(&one, &[0, 1]));
    assert_eq!(fixture.heartbeat(&one, generation), Err(ErrorCode::RebalanceInProgress));
    assert_eq!(fixture.sync_now(&one, generation), Reply::Synced(vec![0]));
    assert_join_times_out(&mut fixture, &one, generation);
}

#[test]
fn failover_starts_no_revocation_timeout_for_classic_member() {
    let (mut fixture, generation, [one, _]) = upgraded();
    fixture.join(JoinRequest { rebalance_timeout_ms: 1_000, ..join_request(&one, &[0, 1]) });
    fixture.reload();
    fixture.advance(SESSION - 1);
    assert_eq!(fixture.heartbeat(&one, generation), Err(ErrorCode::RebalanceInProgress));
}

#[test]
fn classic_member_with_partial_assignment_rejoins_when_the_rest_is_released() {
    let (mut fixture, generation, [one, two]) = upgraded();
    let unsubscribe = |owned| JoinRequest {
        protocols: vec![("range".into(), subscription(1, &[], owned))],
        ..join_request(&one, &[])
    };
    fixture.join(unsubscribe(&[0, 1]));
    assert_eq!(fixture.join_now(join_request(&two, &[2])), Reply::Joined(generation + 2));
    assert_eq!(fixture.heartbeat(&two, generation + 2), Ok(()));
    fixture.join(unsubscribe(&[]));
    assert_eq!(fixture.heartbeat(&two, generation + 2), Err(ErrorCode::RebalanceInProgress));
}
