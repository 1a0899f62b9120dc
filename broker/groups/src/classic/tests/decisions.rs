//! Tests of the decisions of a classic group, and their reasons.

use super::*;
use crate::decision::{ClientReason, Decision};

/// Takes the group's decisions, and returns the texts of those that are not routine, with client ids as names.
fn decided(fixture: &mut Fixture) -> Vec<String> {
    let mut decisions = fixture.group.take_decisions();
    decisions.retain(|decision| !decision.is_routine());
    decisions.iter().map(|decision| decision.text(&|member| member.client_id.clone())).collect()
}

/// Returns a stable group of ann and bob, without the decisions that led to it.
fn settled() -> (Fixture, Vec<MemberId>) {
    let (mut fixture, ids) = Fixture::stable(&["ann", "bob"]);
    fixture.group.take_decisions();
    (fixture, ids)
}

#[test]
fn first_rebalance_waits_for_initial_delay() {
    let (mut fixture, _) = Fixture::stable(&["ann", "bob"]);
    let wait = "it waited 6.0 s, until the initial delay of 3.0 s (group.initial.rebalance.delay.ms), which each join \
                extends, was over";
    assert_eq!(
        decided(&mut fixture),
        [
            "adds ann to group g",
            "starts a rebalance of group g for generation 1: ann joined",
            "adds bob to group g",
            &format!(
                "ends the join phase of the rebalance of group g for generation 1, with 2 members led by ann: {wait}"
            ),
            &format!("completes the rebalance of group g in 6.0 s, with 2 members in generation 1: {wait}"),
        ]
    );
}

#[test]
fn rebalance_names_dead_member_that_it_waited_for() {
    let (mut fixture, ids) = settled();
    fixture.advance(2_000);
    fixture.join(consumer(&ids[0]));
    fixture.advance(SESSION - 2_000);
    fixture.sync_all(&ids[..1]);

    let texts = decided(&mut fixture);
    let expiry = "expired after 10.0 s without a heartbeat (session.timeout.ms)";
    assert_eq!(texts[0], "starts a rebalance of group g for generation 2: the group leader, ann, rejoined");
    assert_eq!(texts[1], format!("removes bob from group g: its session {expiry}"));
    assert_eq!(
        texts[3],
        format!(
            "completes the rebalance of group g in 8.0 s, with 1 member in generation 2: it waited 8.0 s, until the \
             session of bob {expiry}"
        )
    );
}

#[test]
fn member_that_only_sends_heartbeats_is_removed_by_rebalance_timeout() {
    let (mut fixture, ids) = settled();
    fixture.join(consumer(&ids[0]));
    fixture.advance_with_heartbeats(REBALANCE, &[&ids[1]]);

    let texts = decided(&mut fixture);
    let timeout = "the rebalance timeout of 60.0 s (max.poll.interval.ms)";
    assert_eq!(texts[1], format!("removes bob from group g: it did not rejoin within {timeout}"));
    assert!(texts[2].ends_with(&format!("until {timeout} expired for bob")), "{texts:?}");
}

#[test]
fn leave_keeps_client_reason() {
    let (mut fixture, ids) = settled();
    let reason = ClientReason::new(Some("consumer poll timeout has expired."));
    fixture.leave_all(vec![MemberIdentity { member: ids[1].clone(), instance: None, reason }]);

    let left = "left (client reason: \"consumer poll timeout has expired.\")";
    assert_eq!(
        decided(&mut fixture),
        [
            format!("removes bob from group g: it {left}"),
            format!("starts a rebalance of group g for generation 2: bob {left}"),
        ]
    );
}

#[test]
fn static_member_is_replaced_without_rebalance() {
    let (mut fixture, _) = Fixture::new().stabilized(vec![static_member("i")]);
    fixture.group.take_decisions();
    fixture.join(static_member("i"));

    let decisions = fixture.group.take_decisions();
    assert!(matches!(&decisions[..], [only] if matches!(only.what, Decision::StaticMemberReplaced { .. })));
}

#[test]
fn heartbeat_decides_nothing() {
    let (mut fixture, ids) = settled();
    fixture.advance_with_heartbeats(2 * SESSION, &[&ids[0], &ids[1]]);
    assert_eq!(fixture.group.take_decisions(), []);
}

#[test]
fn new_member_that_has_sent_a_heartbeat_is_removed_for_its_session() {
    let (mut fixture, ids) = settled();
    fixture.join(new_member("cat"));
    let new = fixture.group.members.ids().into_iter().find(|id| !ids.contains(id)).unwrap();
    assert_eq!(fixture.heartbeat(&new), Err(ErrorCode::RebalanceInProgress));
    fixture.advance_with_heartbeats(SESSION, &[&ids[0], &ids[1]]);

    let expiry = "removes cat from group g: its session expired after 10.0 s without a heartbeat (session.timeout.ms)";
    assert_eq!(decided(&mut fixture).last().unwrap(), expiry);
}
