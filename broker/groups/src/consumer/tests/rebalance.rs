//! Tests of rebalancing: revoking partitions and assigning them to other members.

use super::harness::{ConsumerFixture, join, request};
use crate::assignors::Assignor;
use crate::consumer::{HeartbeatRequest, MemberTimeout};
use crate::record::{CurrentAssignmentValue, MemberState, Record, TopicPartitions};
use protocol::error_code::ErrorCode;

#[test]
fn partition_moves_after_revocation_is_acknowledged() {
    let mut fixture = ConsumerFixture::new(&[("t", 2)]);
    assert_eq!(fixture.send_ok(&join("a", &["t"])), "a @2 [t-0 t-1]");
    assert_eq!(fixture.send_ok(&join("b", &["t"])), "b @3 []");
    fixture.check(
        "Reconciling 3/3
         a @2 stable [t-0 t-1]
         b @3 unreleased []",
    );
    // Member a must revoke one partition, and has not acknowledged that yet.
    assert_eq!(fixture.send_owned("a", 2, &[("t", &[0, 1])]), "a @2 [t-0]");
    assert_eq!(fixture.send_ok(&request("a", 2)), "a @2");
    assert_eq!(fixture.send_owned("b", 3, &[]), "b @3");
    fixture.check(
        "Reconciling 3/3
         a @2 unrevoked [t-0] revoking [t-1]
         b @3 unreleased []",
    );
    assert_eq!(fixture.send_owned("a", 2, &[("t", &[0])]), "a @3");
    assert_eq!(fixture.send_owned("b", 3, &[]), "b @3 [t-1]");
    fixture.check(
        "Stable 3/3
         a @3 stable [t-0]
         b @3 stable [t-1]",
    );
}

#[test]
fn member_skips_revocation_when_it_no_longer_owns_partition() {
    let mut fixture = ConsumerFixture::new(&[("t", 2)]);
    fixture.send_ok(&join("a", &["t"]));
    fixture.send_ok(&join("b", &["t"]));
    assert_eq!(fixture.send_owned("a", 2, &[]), "a @3 [t-0]");
    assert_eq!(fixture.send_owned("b", 3, &[]), "b @3 [t-1]");
}

#[test]
fn one_revocation_releases_partitions_for_two_new_members() {
    let mut fixture = ConsumerFixture::new(&[("t", 4)]);
    fixture.send_ok(&join("a", &["t"]));
    fixture.send_ok(&join("b", &["t"]));
    fixture.send_ok(&join("c", &["t"]));
    // Member a skips epoch 3, and revokes the partitions for b and c together.
    fixture.send_owned("a", 2, &[("t", &[0, 1, 2, 3])]);
    fixture.check(
        "Reconciling 4/4
         a @2 unrevoked [t-0 t-1] revoking [t-2 t-3]
         b @3 unreleased []
         c @4 unreleased []",
    );
    fixture.send_owned("a", 2, &[("t", &[0, 1])]);
    assert_eq!(fixture.send_owned("b", 3, &[]), "b @4 [t-2]");
    assert_eq!(fixture.send_owned("c", 4, &[]), "c @4 [t-3]");
}

/// KAFKA-16147: a partition returns to a member's target while the member is still revoking it. The partition must keep
/// its owner throughout, and no other member may receive it.
#[test]
fn partition_keeps_owner_when_reassigned_to_revoking_member() {
    let mut fixture = ConsumerFixture::with_range(&[("t", 3)]);
    fixture.send_ok(&join("b", &["t"]));
    fixture.send_ok(&join("c", &["t"]));
    assert_eq!(fixture.send_owned("b", 2, &[("t", &[0, 1, 2])]), "b @2 [t-0 t-1]");
    fixture.check(
        "Reconciling 3/3
         b @2 unrevoked [t-0 t-1] revoking [t-2]
         c @3 unreleased []",
    );
    // One member leaves and another joins: the revoked partition returns to b's target, and then leaves it again.
    fixture.send_ok(&request("c", -1));
    assert_eq!(fixture.send_owned("b", 2, &[("t", &[0, 1, 2])]), "b @2");
    fixture.send_ok(&join("d", &["t"]));
    fixture.check(
        "Reconciling 5/5
         b @2 unrevoked [t-0 t-1] revoking [t-2]
         d @5 unreleased []",
    );
    assert_eq!(fixture.send_owned("d", 5, &[]), "d @5", "b has not acknowledged the revocation");
    fixture.send_ok(&request("d", -1));
    // Member b acknowledges the revocation, and immediately gets the partition again.
    assert_eq!(fixture.send_owned("b", 2, &[("t", &[0, 1])]), "b @6 [t-0 t-1 t-2]");
    let owner = fixture.state().owner(fixture.cluster.id("t"), 2.into()).expect("the partition has an owner");
    assert_eq!((&*owner.member, owner.member_epoch.0), ("b", 6));
    fixture.check("Stable 6/6\nb @6 stable [t-0 t-1 t-2]");
}

#[test]
fn partition_revoked_for_old_target_is_reassigned_immediately() {
    let mut fixture = ConsumerFixture::with_range(&[("t", 3)]);
    fixture.send_ok(&join("b", &["t"]));
    fixture.send_ok(&join("c", &["t"]));
    fixture.send_owned("b", 2, &[("t", &[0, 1, 2])]);
    fixture.send_ok(&request("c", -1));
    // Another member's heartbeat computes a target that assigns all partitions to b.
    fixture.send_ok(&join("z", &[]));
    assert_eq!(fixture.send_owned("b", 2, &[("t", &[0, 1])]), "b @4 [t-0 t-1 t-2]");
    fixture.check("Stable 4/4\nb @4 stable [t-0 t-1 t-2]\nz @4 stable []");
}

#[test]
fn member_is_fenced_when_revocation_times_out() {
    let mut fixture = ConsumerFixture::new(&[("t", 2)]);
    fixture.send_ok(&join("a", &["t"]));
    fixture.send_ok(&join("b", &["t"]));
    fixture.send_owned("a", 2, &[("t", &[0, 1])]);
    for _ in 0..2 {
        assert_eq!(fixture.advance(14_000), []);
        fixture.send_owned("a", 2, &[("t", &[0, 1])]);
        fixture.send_owned("b", 3, &[]);
    }
    assert_eq!(fixture.advance(2_000), [("a".into(), MemberTimeout::Revocation)]);
    assert_eq!(fixture.send_owned("b", 3, &[]), "b @4 [t-0 t-1]");
    assert_eq!(fixture.send_err(&request("a", 2)), ErrorCode::UnknownMemberId);
}

#[test]
fn member_stays_when_it_revokes_in_time() {
    let mut fixture = ConsumerFixture::new(&[("t", 2)]);
    fixture.send_ok(&join("a", &["t"]));
    fixture.send_ok(&join("b", &["t"]));
    fixture.send_owned("a", 2, &[("t", &[0, 1])]);
    fixture.advance(29_999);
    fixture.send_owned("a", 2, &[("t", &[0])]);
    fixture.send_owned("b", 3, &[]);
    assert_eq!(fixture.advance(10_000), []);
}

#[test]
fn revocation_timeout_restarts_when_more_partitions_are_revoked() {
    let mut fixture = ConsumerFixture::new(&[("t", 4), ("u", 2)]);
    fixture.send_ok(&join("a", &["t", "u"]));
    fixture.send_ok(&join("b", &["t", "u"]));
    fixture.send_owned("a", 2, &[("t", &[0, 1, 2, 3]), ("u", &[0, 1])]);
    fixture.advance(20_000);
    let fewer = HeartbeatRequest { topics: Some(vec!["u".into()]), ..request("a", 2) };
    fixture.send_ok(&fewer);
    fixture.send_owned("b", 3, &[]);
    assert_eq!(fixture.advance(29_999), []);
    assert_eq!(fixture.advance(1), [("a".into(), MemberTimeout::Revocation)]);
}

#[test]
fn leave_releases_partitions_immediately() {
    let mut fixture = ConsumerFixture::new(&[("t", 2)]);
    fixture.send_ok(&join("a", &["t"]));
    fixture.send_ok(&join("b", &["t"]));
    fixture.send_ok(&request("a", -1));
    fixture.check("Assigning 3/4\nb @3 unreleased []");
    assert_eq!(fixture.send_owned("b", 3, &[]), "b @4 [t-0 t-1]");
}

#[test]
fn group_becomes_empty_when_last_member_leaves() {
    let mut fixture = ConsumerFixture::new(&[("t", 2)]);
    fixture.send_ok(&join("a", &["t"]));
    fixture.send_ok(&request("a", -1));
    fixture.check("Empty 3/3");
    assert_eq!(fixture.state().metadata_hash(), 0);
    assert!(fixture.state().subscribed_topics().next().is_none());
    assert_eq!(fixture.send_ok(&join("a", &["t"])), "a @4 [t-0 t-1]");
}

#[test]
fn group_uses_assignor_preferred_by_most_members() {
    let mut fixture = ConsumerFixture::new(&[("t", 3)]);
    let choosing =
        |member, assignor: &str| HeartbeatRequest { assignor: Some(assignor.to_owned()), ..join(member, &["t"]) };
    fixture.send_ok(&join("a", &["t"]));
    let assignor = |fixture: &ConsumerFixture| fixture.group.describe(&fixture.cluster, &fixture.config).assignor;
    assert_eq!(assignor(&fixture), Assignor::Uniform);
    fixture.send_ok(&choosing("b", "range"));
    assert_eq!(assignor(&fixture), Assignor::Range);
    fixture.send_ok(&choosing("c", "uniform"));
    assert_eq!(assignor(&fixture), Assignor::Uniform);
    fixture.send_ok(&choosing("a", "range"));
    assert_eq!(assignor(&fixture), Assignor::Range);
}

#[test]
fn member_in_unknown_state_is_fenced_until_it_owns_nothing() {
    let mut fixture = ConsumerFixture::new(&[("t", 2)]);
    fixture.send_ok(&join("a", &["t"]));
    let value = CurrentAssignmentValue { state: MemberState::Unknown, ..fixture.state().currents()["a"].clone() };
    fixture.append(&[Record::CurrentAssignment { group: "g".into(), member: "a".into(), value: Some(value) }]);
    let owned = Some(fixture.partitions(&[("t", &[0])]));
    assert_eq!(fixture.send_err(&HeartbeatRequest { owned, ..request("a", 2) }), ErrorCode::FencedMemberEpoch);
    assert_eq!(fixture.send_err(&request("a", 2)), ErrorCode::FencedMemberEpoch);
    let nothing = Some(TopicPartitions::new());
    fixture.send_ok(&HeartbeatRequest { owned: nothing, ..request("a", 2) });
    fixture.check("Stable 2/2\na @2 stable [t-0 t-1]");
}

#[test]
fn rebalance_writes_only_targets_that_change() {
    let mut fixture = ConsumerFixture::new(&[("t", 1), ("u", 1)]);
    fixture.send_ok(&join("a", &["t"]));
    let records = fixture.send(&join("b", &["u"])).unwrap().records;
    let targets: Vec<_> = records.iter().filter(|record| matches!(record, Record::TargetAssignment { .. })).collect();
    assert!(matches!(targets[..], [Record::TargetAssignment { member, .. }] if &**member == "b"), "{targets:?}");
}

#[test]
fn revoking_member_keeps_its_assignment_when_topic_is_deleted() {
    let mut fixture = ConsumerFixture::with_range(&[("t", 2), ("u", 1)]);
    fixture.send_ok(&join("a", &["t", "u"]));
    fixture.send_ok(&join("b", &["t"]));
    assert_eq!(fixture.send_ok(&request("a", 2)), "a @2 [t-0 u-0]");
    fixture.change_topic("u", 0);
    assert_eq!(fixture.send_ok(&request("a", 2)), "a @2");
    assert_eq!(fixture.send_owned("a", 2, &[("t", &[0])]), "a @4 [t-0]");
}
