//! Tests of offset commit and fetch validation, and of listing, describing and deleting a group.

use super::harness::{ConsumerFixture, as_instance, join, request};
use crate::consumer::{ConsumerGroup, ConsumerGroupState, MemberType};
use crate::ids::{MemberEpoch, MemberId};
use crate::record::{ClassicMemberMetadata, Record};
use protocol::{error_code::ErrorCode, ids::PartitionIndex};

fn commit(fixture: &ConsumerFixture, member: &str, epoch: i32, version: i16, transactional: bool) -> Option<ErrorCode> {
    let member = member.into();
    let epoch = MemberEpoch(epoch);
    fixture.group.validate_commit(&member, epoch, [].into_iter(), version, transactional).err().map(|e| e.code())
}

/// Returns whether the member may commit these partitions of topic `t` in the epoch.
fn may_commit(fixture: &ConsumerFixture, member: &str, epoch: i32, partitions: &[i32]) -> bool {
    let partitions = partitions.iter().map(|index| (fixture.cluster.id("t"), PartitionIndex(*index)));
    fixture.group.validate_commit(&member.into(), MemberEpoch(epoch), partitions, 9, false).is_ok()
}

fn fetch(fixture: &ConsumerFixture, member: Option<&str>, epoch: i32) -> Option<ErrorCode> {
    let member = member.map(MemberId::from);
    fixture.group.validate_fetch(member.as_ref(), MemberEpoch(epoch)).err().map(|e| e.code())
}

#[test]
fn commit_requires_member_with_current_epoch() {
    let mut fixture = ConsumerFixture::new(&[("t", 1)]);
    fixture.send_ok(&join("a", &["t"]));
    assert_eq!(commit(&fixture, "a", 2, 9, false), None);
    assert_eq!(commit(&fixture, "a", 0, 9, false), Some(ErrorCode::StaleMemberEpoch));
    assert_eq!(commit(&fixture, "a", 3, 9, false), Some(ErrorCode::StaleMemberEpoch));
    assert_eq!(commit(&fixture, "b", 2, 9, false), Some(ErrorCode::UnknownMemberId));
    assert_eq!(commit(&fixture, "", -1, 9, false), Some(ErrorCode::UnknownMemberId), "the group has members");
    assert_eq!(commit(&fixture, "a", 2, 8, false), Some(ErrorCode::UnsupportedVersion));
    assert_eq!(commit(&fixture, "a", 2, 3, true), None, "TxnOffsetCommit has separate version numbers");
    assert_eq!(commit(&fixture, "b", 2, 8, false), Some(ErrorCode::UnknownMemberId));
}

#[test]
fn commit_with_older_epoch_succeeds_only_for_partitions_kept_since() {
    let mut fixture = ConsumerFixture::new(&[("t", 2), ("other", 1)]);
    fixture.send_ok(&join("a", &["t"]));
    fixture.send_ok(&join("b", &["other"]));
    assert_eq!(fixture.send_ok(&request("a", 2)), "a @3");
    assert!(may_commit(&fixture, "a", 2, &[0, 1]));
    assert!(!may_commit(&fixture, "a", 0, &[0]) && !may_commit(&fixture, "a", 4, &[0]));

    fixture.send_ok(&join("c", &["t"]));
    assert_eq!(fixture.send_ok(&request("a", 3)), "a @3 [t-0]");
    assert!(may_commit(&fixture, "a", 2, &[0, 1]), "a partition is owned until it is revoked");
    assert_eq!(fixture.send_owned("a", 3, &[("t", &[0])]), "a @4");
    assert!(may_commit(&fixture, "a", 2, &[0]) && !may_commit(&fixture, "a", 3, &[0, 1]));

    fixture.send_ok(&request("c", -1));
    assert_eq!(fixture.send_ok(&request("a", 4)), "a @5 [t-0 t-1]");
    fixture.reload();
    assert!(may_commit(&fixture, "a", 2, &[0]));
    assert!(!may_commit(&fixture, "a", 4, &[1]), "another member may have committed meanwhile");
}

#[test]
fn commit_with_older_epoch_fails_when_member_has_rejoined_since() {
    for is_reconciled in [false, true] {
        let mut fixture = ConsumerFixture::new(&[("t", 1), ("other", 1)]);
        fixture.send_ok(&join("a", &["t"]));
        fixture.send_ok(&join("b", &["other"]));
        if is_reconciled {
            fixture.send_ok(&request("a", 2));
        }
        assert_eq!(fixture.send_ok(&join("a", &["t"])), "a @3 [t-0]");
        fixture.reload();
        assert!(may_commit(&fixture, "a", 3, &[0]) && !may_commit(&fixture, "a", 2, &[0]));
    }
}

#[test]
fn commit_with_older_epoch_fails_when_static_member_has_rejoined_since() {
    let mut fixture = ConsumerFixture::new(&[("t", 1), ("other", 1)]);
    fixture.send_ok(&as_instance(join("a", &["t"]), "i"));
    fixture.send_ok(&join("b", &["other"]));
    fixture.send_ok(&request("a", 2));
    fixture.send_ok(&as_instance(request("a", -2), "i"));
    assert!(!may_commit(&fixture, "a", 2, &[0]));
    assert_eq!(fixture.send_ok(&as_instance(join("a", &["t"]), "i")), "a @3 [t-0]");
    assert!(!may_commit(&fixture, "a", 2, &[0]));
}

#[test]
fn commit_without_epoch_succeeds_when_group_is_empty() {
    let mut fixture = ConsumerFixture::new(&[("t", 1)]);
    fixture.send_ok(&join("a", &["t"]));
    fixture.send_ok(&request("a", -1));
    assert_eq!(commit(&fixture, "", -1, 2, false), None);
    assert_eq!(commit(&fixture, "a", 1, 9, false), Some(ErrorCode::UnknownMemberId));
}

#[test]
fn offset_fetch_requires_current_epoch_or_no_member() {
    let mut fixture = ConsumerFixture::new(&[("t", 1)]);
    fixture.send_ok(&join("a", &["t"]));
    assert_eq!(fetch(&fixture, None, -1), None);
    assert_eq!(fetch(&fixture, Some("a"), 2), None);
    assert_eq!(fetch(&fixture, Some("a"), 3), Some(ErrorCode::StaleMemberEpoch));
    assert_eq!(fetch(&fixture, Some("b"), 2), Some(ErrorCode::UnknownMemberId));
    assert_eq!(fetch(&fixture, None, 2), Some(ErrorCode::UnknownMemberId));
}

#[test]
fn classic_member_uses_generation_and_own_session_timeout() {
    let mut fixture = ConsumerFixture::new(&[("t", 1)]);
    fixture.send_ok(&join("a", &["t"]));
    let mut value = fixture.state().members()["a"].clone();
    value.classic = Some(ClassicMemberMetadata { session_timeout_ms: 6_000, protocols: Vec::new() });
    fixture.append(&[Record::Member { group: "g".into(), member: "a".into(), value: Some(value) }]);
    assert_eq!(commit(&fixture, "a", 2, 2, false), None);
    assert_eq!(commit(&fixture, "a", 3, 2, false), Some(ErrorCode::IllegalGeneration));
    let described = fixture.group.describe(&fixture.cluster, &fixture.config);
    assert_eq!(described.members[0].member_type, MemberType::Classic);
    // A classic member uses its own session timeout.
    fixture.reload();
    assert_eq!(fixture.advance(5_999), []);
    assert_eq!(fixture.advance(1).len(), 1);
}

#[test]
fn describe_returns_current_and_target_assignments() {
    let mut fixture = ConsumerFixture::new(&[("t", 2)]);
    fixture.send_ok(&as_instance(join("a", &["t"]), "i"));
    fixture.send_ok(&join("b", &["t"]));
    let described = fixture.group.describe(&fixture.cluster, &fixture.config);
    assert_eq!(
        (described.state, described.group_epoch.0, described.target_epoch.0),
        (ConsumerGroupState::Reconciling, 3, 3)
    );
    let a = &described.members[0];
    assert_eq!((&*a.member, a.member_epoch, a.member_type), ("a", MemberEpoch(2), MemberType::Consumer));
    assert_eq!(a.value.instance, Some("i".into()));
    let counts: Vec<_> = described
        .members
        .iter()
        .map(|m| [&m.assignment, &m.target].map(|topics| topics.iter().map(|t| t.partitions.len()).sum::<usize>()))
        .collect();
    assert_eq!(counts, [[2, 1], [0, 1]]);
    assert_eq!(&*a.assignment[0].topic, "t");
    let owned = Some(fixture.partitions(&[("t", &[0, 1])]));
    let heartbeat = as_instance(crate::consumer::HeartbeatRequest { owned, ..super::harness::request("a", 2) }, "i");
    assert_eq!(fixture.send_ok(&heartbeat).matches("t-").count(), 1, "a must revoke a partition");
    let described = fixture.group.describe(&fixture.cluster, &fixture.config);
    assert_eq!(described.members[0].assignment[0].partitions.len(), 2, "a has not revoked it yet");
    fixture.cluster.set("t", 0);
    let described = fixture.group.describe(&fixture.cluster, &fixture.config);
    assert!(described.members[0].assignment.is_empty(), "a deleted topic is omitted");
}

#[test]
fn listing_includes_group_type_and_state() {
    let mut fixture = ConsumerFixture::new(&[("t", 1)]);
    fixture.send_ok(&join("a", &["t"]));
    let listing = fixture.group.listing();
    assert_eq!((&*listing.group, listing.protocol_type, listing.group_type), ("g", "consumer", "consumer"));
    assert_eq!(listing.state.name(), "Stable");
}

#[test]
fn delete_requires_empty_group_and_removes_all_records() {
    let mut fixture = ConsumerFixture::new(&[("t", 1)]);
    let code = |group: &ConsumerGroup| group.validate_delete().err().map(|e| e.code());
    assert_eq!(code(&fixture.group), Some(ErrorCode::GroupIdNotFound));
    fixture.send_ok(&join("a", &["t"]));
    assert_eq!(code(&fixture.group), Some(ErrorCode::NonEmptyGroup));
    fixture.send_ok(&request("a", -1));
    assert_eq!(code(&fixture.group), None);
    assert!(!fixture.group.is_absent());
    fixture.append(&fixture.group.delete());
    assert!(fixture.group.is_absent());
    assert_eq!(fixture.group.group_state(), ConsumerGroupState::Dead);
}

#[test]
fn commit_and_fetch_require_member_when_epoch_is_zero() {
    let fixture = ConsumerFixture::new(&[]);
    assert_eq!(commit(&fixture, "", 0, 9, false), Some(ErrorCode::UnknownMemberId));
    assert_eq!(fetch(&fixture, None, 0), Some(ErrorCode::UnknownMemberId));
}
