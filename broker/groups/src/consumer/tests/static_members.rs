//! Tests of static membership (KIP-345) in the consumer protocol (KIP-848).

use super::harness::{ConsumerFixture, as_instance, join, request};
use crate::consumer::{HeartbeatRequest, MemberTimeout};
use crate::decision::Decision;
use protocol::error_code::ErrorCode;

fn two() -> ConsumerFixture {
    let mut fixture = ConsumerFixture::new(&[("t", 2)]);
    fixture.send_ok(&as_instance(join("a", &["t"]), "i1"));
    fixture.send_ok(&as_instance(join("b", &["t"]), "i2"));
    fixture.send_owned("a", 2, &[("t", &[0])]);
    fixture.send_owned("b", 3, &[]);
    fixture.check("Stable 3/3\na @3 stable [t-0]\nb @3 stable [t-1]");
    fixture
}

#[test]
fn static_member_keeps_assignment_during_temporary_leave() {
    let mut fixture = two();
    assert_eq!(fixture.send_ok(&as_instance(request("b", -2), "i2")), "b @-2");
    fixture.check("Reconciling 3/3\na @3 stable [t-0]\nb @-2 stable [t-1]");
    // The other members are affected neither by the leave nor by the return under a new member id.
    assert_eq!(fixture.send_owned("a", 3, &[("t", &[0])]), "a @3");
    assert_eq!(fixture.send_ok(&as_instance(join("c", &["t"]), "i2")), "c @3 [t-1]");
    fixture.check("Stable 3/3\na @3 stable [t-0]\nc @3 stable [t-1]");
    assert_eq!(fixture.send_err(&as_instance(request("b", 3), "i2")), ErrorCode::FencedInstanceId);
    assert_eq!(fixture.send_err(&as_instance(request("b", -1), "i2")), ErrorCode::FencedInstanceId);
    assert_eq!(fixture.send_err(&request("b", 3)), ErrorCode::UnknownMemberId);
}

#[test]
fn static_member_can_return_with_same_member_id() {
    let mut fixture = two();
    fixture.send_ok(&as_instance(request("b", -2), "i2"));
    assert_eq!(fixture.send_ok(&as_instance(join("b", &["t"]), "i2")), "b @3 [t-1]");
    fixture.check("Stable 3/3\na @3 stable [t-0]\nb @3 stable [t-1]");
}

#[test]
fn old_epoch_is_fenced_after_temporary_leave() {
    let mut fixture = two();
    fixture.send_ok(&as_instance(request("b", -2), "i2"));
    assert_eq!(fixture.send_err(&as_instance(request("b", 3), "i2")), ErrorCode::FencedMemberEpoch);
}

#[test]
fn join_is_rejected_when_instance_id_is_unreleased() {
    let mut fixture = two();
    assert_eq!(fixture.send_err(&as_instance(join("c", &["t"]), "i2")), ErrorCode::UnreleasedInstanceId);
}

#[test]
fn static_member_can_rejoin_with_own_member_id_without_leaving() {
    let mut fixture = two();
    assert_eq!(fixture.send_ok(&as_instance(join("b", &["t"]), "i2")), "b @3 [t-1]");
}

#[test]
fn static_member_is_removed_when_session_expires_after_temporary_leave() {
    let mut fixture = two();
    fixture.advance(40_000);
    fixture.send_owned("a", 3, &[("t", &[0])]);
    fixture.send_ok(&as_instance(request("b", -2), "i2"));
    // The temporary leave did not renew the session.
    assert_eq!(fixture.advance(5_000), [("b".into(), MemberTimeout::Session)]);
    assert_eq!(fixture.send_owned("a", 3, &[("t", &[0])]), "a @4 [t-0 t-1]");
    assert_eq!(fixture.send_ok(&as_instance(join("c", &["t"]), "i2")), "c @5 []");
}

#[test]
fn permanent_leave_releases_partitions_of_static_member() {
    let mut fixture = two();
    fixture.send_ok(&as_instance(request("b", -1), "i2"));
    assert_eq!(fixture.send_owned("a", 3, &[("t", &[0])]), "a @4 [t-0 t-1]");
}

#[test]
fn temporary_leave_completes_pending_revocation() {
    let mut fixture = ConsumerFixture::new(&[("t", 2)]);
    fixture.send_ok(&as_instance(join("a", &["t"]), "i1"));
    fixture.send_ok(&join("b", &["t"]));
    fixture.send_owned("a", 2, &[("t", &[0, 1])]);
    fixture.send_ok(&as_instance(request("a", -2), "i1"));
    assert_eq!(fixture.send_owned("b", 3, &[]), "b @3 [t-1]");
    // The revocation timeout no longer applies.
    fixture.advance(31_000);
    fixture.send_owned("b", 3, &[("t", &[1])]);
    assert_eq!(fixture.send_ok(&as_instance(join("c", &["t"]), "i1")), "c @3 [t-0]");
}

#[test]
fn static_member_is_reassigned_when_it_returns_with_new_subscription() {
    let mut fixture = ConsumerFixture::new(&[("t", 2), ("u", 1)]);
    fixture.send_ok(&as_instance(join("a", &["t"]), "i1"));
    fixture.send_ok(&as_instance(request("a", -2), "i1"));
    assert_eq!(fixture.send_ok(&as_instance(join("c", &["u"]), "i1")), "c @3 [u-0]");
    fixture.check("Stable 3/3\nc @3 stable [u-0]");
}

#[test]
fn replacement_member_keeps_no_field_that_its_join_omits() {
    let mut fixture = ConsumerFixture::new(&[("t", 1), ("u", 1)]);
    let [rack, assignor, regex] = ["r", "range", "u*"].map(|text| Some(text.to_owned()));
    let first = HeartbeatRequest { rack, assignor, regex, ..join("a", &["t"]) };
    assert_eq!(fixture.send_ok(&as_instance(first, "i1")), "a @2 [t-0 u-0]");
    fixture.send_ok(&as_instance(request("a", -2), "i1"));

    assert_eq!(fixture.send_ok(&as_instance(join("c", &["t"]), "i1")), "c @3 [t-0]");
    let member = &fixture.state().members()["c"];
    assert_eq!([&member.rack, &member.assignor, &member.regex], [&None; 3]);
    assert_eq!(fixture.state().members().len(), 1);
    assert_eq!(fixture.state().static_member(&"i1".into()), Some(&"c".into()));
}

#[test]
fn static_member_returns_to_full_group() {
    let mut fixture = two();
    fixture.config.size_max = 2;
    assert_eq!(fixture.send_err(&as_instance(join("c", &["t"]), "i2")), ErrorCode::UnreleasedInstanceId);
    fixture.send_ok(&as_instance(request("b", -2), "i2"));
    assert_eq!(fixture.send_err(&as_instance(join("c", &["t"]), "i3")), ErrorCode::GroupMaxSizeReached);
    assert_eq!(fixture.send_ok(&as_instance(join("c", &["t"]), "i2")), "c @3 [t-1]");
}

#[test]
fn returning_member_starts_rebalance_only_when_it_changes_the_assignor_of_the_group() {
    for (assignor, reasons) in [("uniform", vec![]), ("range", vec!["assignor-changed"])] {
        let mut fixture = two();
        fixture.send_ok(&as_instance(request("b", -2), "i2"));
        let returning = HeartbeatRequest { assignor: Some(assignor.to_owned()), ..join("c", &["t"]) };
        let decisions = fixture.send(&as_instance(returning, "i2")).unwrap().decisions;
        let started = decisions.iter().filter_map(|decision| match decision {
            Decision::RebalanceStarted { reason, .. } => Some(reason.name()),
            _ => None,
        });
        assert_eq!(started.collect::<Vec<_>>(), reasons);
    }
}

#[test]
fn previous_epoch_is_fenced_after_temporary_leave() {
    let mut fixture = two();
    fixture.send_ok(&as_instance(request("a", -2), "i1"));
    let delayed = HeartbeatRequest { owned: Some(fixture.partitions(&[("t", &[0])])), ..request("a", 2) };
    assert_eq!(fixture.send_err(&as_instance(delayed, "i1")), ErrorCode::FencedMemberEpoch);
}
