//! Tests of the conditions and the assignments of an online downgrade.

use super::harness::{ConsumerFixture, join, request};
use crate::embedded;
use crate::ids::MemberId;
use crate::record::{ClassicMemberMetadata, Record};
use collections::SortedSet;

/// Creates a group in which `a` keeps partition 0 and is revoking partition 1 for `b`.
fn revoking() -> ConsumerFixture {
    let mut fixture = ConsumerFixture::new(&[("t", 2)]);
    fixture.send_ok(&join("a", &["t"]));
    fixture.send_ok(&join("b", &["t"]));
    assert_eq!(fixture.send_owned("a", 2, &[("t", &[0, 1])]), "a @2 [t-0]");
    fixture
}

fn ids(members: &[&str]) -> SortedSet<MemberId> {
    members.iter().copied().map(MemberId::from).collect()
}

#[test]
fn group_is_classic_when_members_remain_and_all_are_classic() {
    let mut fixture = revoking();
    let mut value = fixture.state().members()["a"].clone();
    value.classic = Some(ClassicMemberMetadata { session_timeout_ms: 6_000, protocols: Vec::new() });
    fixture.append(&[Record::Member { group: "g".into(), member: "a".into(), value: Some(value) }]);
    for (leaving, expected) in [(ids(&["b"]), true), (ids(&[]), false), (ids(&["a", "b"]), false)] {
        assert_eq!(fixture.group.is_classic_without(&leaving), expected, "{leaving:?}");
    }
}

#[test]
fn group_is_reconciled_when_remaining_members_have_reached_up_to_date_target() {
    let mut fixture = revoking();
    fixture.send_owned("a", 2, &[("t", &[0])]);
    assert!(!fixture.group.is_reconciled_without(&ids(&["a"])), "b has not received its partition");
    assert!(fixture.group.is_reconciled_without(&ids(&["b"])));
    fixture.send_ok(&request("b", -1));
    assert!(!fixture.group.is_reconciled_without(&ids(&[])), "the target assignment is out of date");
}

#[test]
fn owned_assignment_includes_partitions_pending_revocation() {
    let fixture = revoking();
    let bytes = fixture.group.owned_assignment(&"a".into(), &1_i16.to_be_bytes(), &fixture.cluster).unwrap();
    let owned = embedded::assignment(&bytes, &fixture.cluster).unwrap().partitions;
    assert_eq!(owned, fixture.partitions(&[("t", &[0, 1])]));
}
