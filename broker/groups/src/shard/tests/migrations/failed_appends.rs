//! Tests that a failed append changes nothing that the log determines, and that the group then recovers. After each
//! operation the fixture compares the shard with a replay of its log.

use super::super::heartbeat;
use super::harness::{MigrationFixture, Reply, SESSION, as_instance, join_request};
use crate::{consumer::HeartbeatRequest, ids::Generation, shard::GroupType};
use protocol::error_code::ErrorCode;

/// Returns a classic group whose only member has joined and has yet to send its assignment.
fn completing_rebalance() -> (MigrationFixture, String) {
    let mut fixture = MigrationFixture::new();
    let ticket = fixture.join(join_request("", &[]));
    fixture.advance(0);
    let member = fixture.member(ticket);
    (fixture, member)
}

#[test]
fn classic_group_is_not_stable_until_its_assignment_is_appended() {
    let (mut fixture, member) = completing_rebalance();
    fixture.failing_appends = 1;
    fixture.sync(&member, 1, &[(&member, &[0])]);
    assert_eq!(fixture.status(), (GroupType::Classic, "CompletingRebalance"));
    assert_eq!(fixture.join_now(join_request(&member, &[])), Reply::Joined(1));
    assert_eq!(fixture.sync_with(&member, 1, &[(&member, &[1, 2])]), Reply::Synced(vec![1, 2]));
    assert_eq!(fixture.status(), (GroupType::Classic, "Stable"));
}

#[test]
fn leader_is_removed_when_it_does_not_repeat_its_assignment() {
    let (mut fixture, member) = completing_rebalance();
    fixture.failing_appends = 1;
    fixture.sync(&member, 1, &[(&member, &[0])]);
    for _ in 0..5 {
        let _ = fixture.heartbeat(&member, 1);
        fixture.advance(SESSION / 2);
    }
    assert_eq!(fixture.status(), (GroupType::Classic, "Empty"));
}

#[test]
fn classic_group_repeats_record_of_empty_generation() {
    let (mut fixture, member) = completing_rebalance();
    fixture.failing_appends = 1;
    fixture.leave(&[(&member, None)]);
    assert_eq!((fixture.status().1, fixture.classic().generation()), ("PreparingRebalance", Generation(1)));
    fixture.advance(1_000);
    assert_eq!((fixture.status().1, fixture.classic().generation()), ("Empty", Generation(2)));
    assert_eq!(fixture.log.len(), 1);
}

#[test]
fn static_member_keeps_its_member_id_when_its_replacement_is_not_appended() {
    let mut fixture = MigrationFixture::new();
    let instance = |name| as_instance(join_request("", &[]), name);
    let [first, _] = fixture.stable([instance("i"), instance("j")]);
    let generation = fixture.classic().generation().0;
    fixture.failing_appends = 1;
    fixture.join(instance("i"));
    assert_eq!((fixture.failing_appends, fixture.heartbeat(&first, generation)), (0, Ok(())));
    assert_eq!(fixture.join_now(instance("i")), Reply::Joined(generation));
    assert!(fixture.heartbeat(&first, generation).is_err());
}

#[test]
fn group_keeps_its_type_when_upgrade_or_downgrade_is_not_appended() {
    let mut fixture = MigrationFixture::new();
    let [first, _] = fixture.stable([join_request("", &[]), join_request("", &[])]);
    let generation = fixture.classic().generation().0;
    fixture.failing_appends = 1;
    let _ = fixture.send(&heartbeat("m", 0));
    assert_eq!(fixture.status(), (GroupType::Classic, "Stable"));
    assert_eq!(fixture.heartbeat(&first, generation), Ok(()));

    fixture.send(&heartbeat("m", 0)).expect("the group is upgraded");
    let leave = HeartbeatRequest { topics: None, ..heartbeat("m", -1) };
    fixture.failing_appends = 1;
    let _ = fixture.send(&leave);
    assert_eq!(fixture.status().0, GroupType::Consumer);
    fixture.send(&leave).expect("the member leaves");
    assert_eq!(fixture.status().0, GroupType::Classic);
}

#[test]
fn consumer_group_member_expires_when_first_removal_is_not_appended() {
    let mut fixture = MigrationFixture::new();
    fixture.send(&heartbeat("m", 0)).expect("the member joins");
    fixture.failing_appends = 1;
    fixture.advance(60_000);
    assert_eq!((fixture.failing_appends, fixture.status()), (0, (GroupType::Consumer, "Empty")));

    fixture.failing_appends = 1;
    fixture.join(join_request("", &[]));
    assert_eq!(fixture.status(), (GroupType::Consumer, "Empty"));
}

/// Sends the heartbeat that would upgrade the group, and fails its append.
fn fail_upgrade(fixture: &mut MigrationFixture) {
    fixture.failing_appends = 1;
    let _ = fixture.send(&heartbeat("m", 0));
    assert_eq!((fixture.failing_appends, fixture.status().0), (0, GroupType::Classic));
}

/// Returns a group of two members whose join phase is complete: the leader, the follower and the generation.
fn waiting_for_assignment() -> (MigrationFixture, [String; 2], i32) {
    let mut fixture = MigrationFixture::new();
    let [leader, follower] = fixture.stable([join_request("", &[]), join_request("", &[])]);
    fixture.join(join_request(&leader, &[0, 1]));
    fixture.join(join_request(&follower, &[2]));
    let generation = fixture.classic().generation().0;
    (fixture, [leader, follower], generation)
}

#[test]
fn join_phase_waits_for_member_whose_join_a_failed_upgrade_rejected() {
    let mut fixture = MigrationFixture::new();
    let [one, two] = fixture.stable([join_request("", &[]), join_request("", &[])]);
    let generation = fixture.classic().generation().0;
    let rejected = fixture.join(join_request(&one, &[0, 1]));
    fail_upgrade(&mut fixture);
    assert_eq!(fixture.reply(rejected), Reply::Rejected(ErrorCode::RebalanceInProgress));
    let pending = fixture.join(join_request(&two, &[2]));
    assert_eq!(fixture.response(pending), None);
    assert_eq!(fixture.join_now(join_request(&one, &[0, 1])), Reply::Joined(generation + 1));
    assert_eq!(fixture.reply(pending), Reply::Joined(generation + 1));
}

#[test]
fn new_member_does_not_expire_while_it_rejoins_after_failed_upgrade() {
    let mut fixture = MigrationFixture::new();
    let others = fixture.stable([join_request("", &[]), join_request("", &[])]);
    let generation = fixture.classic().generation().0;
    let rejected = fixture.join(join_request("", &[]));
    fail_upgrade(&mut fixture);
    let member = fixture.member(rejected);
    let pending = fixture.join(join_request(&member, &[]));
    for _ in 0..3 {
        fixture.advance(SESSION / 2);
        for other in &others {
            assert_eq!(fixture.heartbeat(other, generation), Err(ErrorCode::RebalanceInProgress));
        }
    }
    assert_eq!(fixture.response(pending), None);
}

#[test]
fn session_restarts_for_member_whose_sync_a_failed_upgrade_rejected() {
    let (mut fixture, [leader, follower], generation) = waiting_for_assignment();
    let rejected = fixture.sync(&follower, generation, &[]);
    // The follower's session deadline passes while its request is pending.
    for _ in 0..2 {
        fixture.advance(SESSION / 2);
        assert_eq!(fixture.heartbeat(&leader, generation), Ok(()));
    }
    fail_upgrade(&mut fixture);
    assert_eq!(fixture.reply(rejected), Reply::Rejected(ErrorCode::RebalanceInProgress));
    assert_eq!(fixture.sync_with(&leader, generation, &[(&leader, &[0])]), Reply::Synced(vec![0]));
    fixture.advance(SESSION - 1);
    assert_eq!(fixture.heartbeat(&leader, generation), Ok(()));
    fixture.advance(1);
    assert_eq!(fixture.heartbeat(&follower, generation), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn follower_syncs_again_when_assignment_is_not_appended() {
    let (mut fixture, [leader, follower], generation) = waiting_for_assignment();
    let failed = fixture.sync(&follower, generation, &[]);
    fixture.failing_appends = 1;
    fixture.sync(&leader, generation, &[(&follower, &[0])]);
    assert_eq!(fixture.reply(failed), Reply::Rejected(ErrorCode::CoordinatorNotAvailable));
    let pending = fixture.sync(&follower, generation, &[]);
    fixture.sync(&leader, generation, &[(&follower, &[1])]);
    assert_eq!(fixture.reply(pending), Reply::Synced(vec![1]));
}

#[test]
fn later_record_does_not_revive_static_replacement_that_was_not_appended() {
    let mut fixture = MigrationFixture::new();
    let instance = |name| as_instance(join_request("", &[]), name);
    let [first, second] = fixture.stable([instance("i"), instance("j")]);
    fixture.failing_appends = 1;
    fixture.join(instance("i"));
    assert_eq!(fixture.leave(&[(&first, None), (&second, None)]), [ErrorCode::None; 2]);
    assert_eq!(fixture.status(), (GroupType::Classic, "Empty"));
}
