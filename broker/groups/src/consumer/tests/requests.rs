//! Tests of request validation, member epoch fencing and session timeouts.

use super::harness::{ConsumerFixture, as_instance, join, request};
use crate::consumer::{ConsumerGroupConfig, HeartbeatRequest, MemberTimeout};
use crate::ids::{MemberEpoch, MemberId};
use crate::record::TopicPartitions;
use protocol::error_code::ErrorCode;
use std::time::Duration;

#[test]
fn join_is_invalid_when_required_field_is_missing() {
    let mut fixture = ConsumerFixture::new(&[("t", 3)]);
    let valid = join("a", &["t"]);
    let owned = Some(fixture.partitions(&[("t", &[0])]));
    let invalid = [
        HeartbeatRequest { member: MemberId::default(), ..valid.clone() },
        HeartbeatRequest { rebalance_timeout_ms: None, ..valid.clone() },
        HeartbeatRequest { topics: None, ..valid.clone() },
        HeartbeatRequest { owned: None, ..valid.clone() },
        HeartbeatRequest { owned, ..valid.clone() },
        HeartbeatRequest { rack: Some(" ".to_owned()), ..valid.clone() },
        as_instance(valid.clone(), ""),
    ];
    for request in invalid {
        assert_eq!(fixture.send_err(&request), ErrorCode::InvalidRequest, "{request:?}");
    }
    assert_eq!(fixture.send_ok(&valid), "a @2 [t-0 t-1 t-2]");
}

#[test]
fn join_is_invalid_when_metadata_exceeds_record_limit() {
    let mut fixture = ConsumerFixture::new(&[("t", 3)]);
    fixture.config.record_bytes_max = 10_000;
    let names: Vec<String> = (0..100).map(|at| format!("{at:0>100}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    assert_eq!(fixture.send_err(&join("a", &names)), ErrorCode::InvalidRequest);
    assert_eq!(fixture.send_ok(&join("a", &names[..90])), "a @2 []");
}

#[test]
fn heartbeat_is_invalid_with_epoch_below_minus_two() {
    assert_eq!(ConsumerFixture::new(&[]).send_err(&request("a", -3)), ErrorCode::InvalidRequest);
}

#[test]
fn temporary_leave_requires_instance_id() {
    assert_eq!(ConsumerFixture::new(&[]).send_err(&request("a", -2)), ErrorCode::InvalidRequest);
}

#[test]
fn join_is_rejected_when_assignor_is_not_configured() {
    let mut fixture = ConsumerFixture::new(&[("t", 3)]);
    fixture.config.assignors.pop();
    for assignor in ["range", "sticky"] {
        let request = HeartbeatRequest { assignor: Some(assignor.to_owned()), ..join("a", &["t"]) };
        assert_eq!(fixture.send_err(&request), ErrorCode::UnsupportedAssignor);
    }
}

#[test]
fn coordinator_generates_member_id_in_version_0() {
    let mut fixture = ConsumerFixture::new(&[("t", 1)]);
    let request = HeartbeatRequest { api_version: 0, member: MemberId::default(), ..join("", &["t"]) };
    assert_eq!(fixture.send_ok(&request), "00000000-0000-0000-0000-000000000001 @2 [t-0]");
}

#[test]
fn heartbeat_is_rejected_for_unknown_group_or_member() {
    let mut fixture = ConsumerFixture::new(&[("t", 3)]);
    assert_eq!(fixture.send_err(&request("a", 1)), ErrorCode::GroupIdNotFound);
    assert_eq!(fixture.send_err(&request("a", -1)), ErrorCode::GroupIdNotFound);
    fixture.send_ok(&join("a", &["t"]));
    assert_eq!(fixture.send_err(&request("b", 1)), ErrorCode::UnknownMemberId);
    assert_eq!(fixture.send_err(&request("b", -1)), ErrorCode::UnknownMemberId);
    assert_eq!(fixture.send_err(&as_instance(request("a", 1), "i")), ErrorCode::UnknownMemberId);
    assert_eq!(fixture.send_err(&as_instance(request("a", -1), "i")), ErrorCode::UnknownMemberId);
}

#[test]
fn full_group_rejects_only_new_members() {
    let mut fixture = ConsumerFixture::new(&[("t", 3)]);
    fixture.config.size_max = 1;
    fixture.send_ok(&join("a", &["t"]));
    assert_eq!(fixture.send_err(&join("b", &["t"])), ErrorCode::GroupMaxSizeReached);
    assert_eq!(fixture.send_ok(&request("a", 2)), "a @2");
    assert_eq!(fixture.send_ok(&join("a", &["t"])), "a @2 [t-0 t-1 t-2]");
}

#[test]
fn heartbeat_is_fenced_when_epoch_is_ahead() {
    let mut fixture = ConsumerFixture::new(&[("t", 3)]);
    fixture.send_ok(&join("a", &["t"]));
    assert_eq!(fixture.send_err(&request("a", 3)), ErrorCode::FencedMemberEpoch);
}

#[test]
fn previous_epoch_is_accepted_when_owned_partitions_are_assigned() {
    let mut fixture = ConsumerFixture::new(&[("t", 2)]);
    fixture.send_ok(&join("a", &["t"]));
    fixture.send_ok(&join("b", &["t"]));
    assert_eq!(fixture.send_owned("a", 2, &[("t", &[0, 1])]), "a @2 [t-0]");
    assert_eq!(fixture.send_owned("a", 2, &[("t", &[0])]), "a @3");

    // The response was lost, so the member repeats its previous epoch.
    assert_eq!(fixture.send_owned("a", 2, &[("t", &[0])]), "a @3");
    assert_eq!(fixture.send_owned("a", 2, &[]), "a @3");
    let all = HeartbeatRequest { owned: Some(fixture.partitions(&[("t", &[0, 1])])), ..request("a", 2) };
    assert_eq!(fixture.send_err(&all), ErrorCode::FencedMemberEpoch);
    assert_eq!(
        fixture.send_err(&request("a", 2)),
        ErrorCode::FencedMemberEpoch,
        "the request omits the owned partitions"
    );
}

#[test]
fn heartbeat_is_fenced_when_epoch_is_older_than_previous() {
    let mut fixture = ConsumerFixture::new(&[("t", 2)]);
    fixture.send_ok(&join("a", &["t"]));
    for epoch in 2..4 {
        fixture.change_topic("t", 2 + epoch as usize);
        fixture.send_owned("a", epoch, &[("t", &[0, 1])]);
    }
    let old = HeartbeatRequest { owned: Some(TopicPartitions::new()), ..request("a", 2) };
    assert_eq!(fixture.send_err(&old), ErrorCode::FencedMemberEpoch);
}

#[test]
fn rejoining_member_keeps_its_assignment() {
    let mut fixture = ConsumerFixture::new(&[("t", 2)]);
    fixture.send_ok(&join("a", &["t"]));
    fixture.change_topic("t", 3);
    assert_eq!(fixture.send_ok(&join("a", &["t"])), "a @3 [t-0 t-1 t-2]");
    assert_eq!(fixture.send_ok(&join("a", &["t"])), "a @3 [t-0 t-1 t-2]");
}

#[test]
fn response_includes_heartbeat_interval() {
    let mut fixture = ConsumerFixture::new(&[("t", 1)]);
    fixture.config.heartbeat_interval = Duration::from_millis(77);
    let joined = fixture.send(&join("a", &["t"])).expect("the heartbeat succeeds");
    assert_eq!(joined.response.heartbeat_interval, Duration::from_millis(77));
    let left = fixture.send(&request("a", -1)).expect("the heartbeat succeeds");
    assert_eq!((left.response.member_epoch, left.response.heartbeat_interval), (MemberEpoch(-1), Duration::ZERO));
    assert_eq!(left.session, None);
}

#[test]
fn response_includes_assignment_when_changed_or_request_is_full() {
    let mut fixture = ConsumerFixture::new(&[("t", 1)]);
    assert_eq!(fixture.send_ok(&join("a", &["t"])), "a @2 [t-0]");
    assert_eq!(fixture.send_ok(&request("a", 2)), "a @2");
    let full = HeartbeatRequest { member_epoch: MemberEpoch(2), ..join("a", &["t"]) };
    assert_eq!(fixture.send_ok(&full), "a @2 [t-0]");
    fixture.change_topic("t", 2);
    assert_eq!(fixture.send_ok(&request("a", 2)), "a @3 [t-0 t-1]");
}

#[test]
fn heartbeat_writes_no_records_when_nothing_changes() {
    let mut fixture = ConsumerFixture::new(&[("t", 1)]);
    fixture.send_ok(&join("a", &["t"]));
    let heartbeat = fixture.dry_run(&request("a", 2)).expect("the heartbeat succeeds");
    assert_eq!(heartbeat.records, []);
}

#[test]
fn member_is_fenced_when_session_expires() {
    let mut fixture = ConsumerFixture::new(&[("t", 2)]);
    fixture.send_ok(&join("a", &["t"]));
    fixture.advance(30_000);
    fixture.send_ok(&join("b", &["t"]));
    assert_eq!(fixture.advance(14_999), []);
    assert_eq!(fixture.advance(1), [("a".into(), MemberTimeout::Session)]);
    assert_eq!(fixture.send_owned("b", 3, &[]), "b @4 [t-0 t-1]");
    assert_eq!(fixture.send_err(&request("a", 2)), ErrorCode::UnknownMemberId);
}

#[test]
fn heartbeat_restarts_session_timeout() {
    let mut fixture = ConsumerFixture::new(&[("t", 2)]);
    fixture.send_ok(&join("a", &["t"]));
    for _ in 0..3 {
        assert_eq!(fixture.advance(44_999), []);
        fixture.send_ok(&request("a", 2));
    }
    assert_eq!(fixture.advance(45_000), [("a".into(), MemberTimeout::Session)]);
    fixture.check("Empty 3/3");
    assert_eq!(fixture.group.next_deadline(), None);
}

#[test]
fn heartbeat_is_invalid_when_group_id_is_blank() {
    let result = join("a", &["t"]).validate(&" ".into(), &ConsumerGroupConfig::default());
    assert_eq!(result.map_err(|error| error.code()), Err(ErrorCode::InvalidRequest));
}

#[test]
fn heartbeat_requires_member_id_in_version_0_unless_it_joins() {
    let request = HeartbeatRequest { api_version: 0, ..request("", 1) };
    assert_eq!(ConsumerFixture::new(&[]).send_err(&request), ErrorCode::InvalidRequest);
}

#[test]
fn heartbeat_is_valid_when_metadata_equals_record_limit() {
    // The bound on the record's size is its strings plus a fixed overhead.
    let config = ConsumerGroupConfig { record_bytes_max: 100 + "aclient/host".len(), ..Default::default() };
    assert_eq!(["a", "ab"].map(|member| request(member, 1).validate(&"g".into(), &config).is_ok()), [true, false]);
}

#[test]
fn request_is_full_when_it_has_rebalance_timeout_subscription_and_owned_partitions() {
    let full = HeartbeatRequest { member_epoch: MemberEpoch(1), ..join("a", &["t"]) };
    for (request, expected) in [
        (HeartbeatRequest { topics: None, regex: Some("t*".to_owned()), ..full.clone() }, true),
        (HeartbeatRequest { topics: None, ..full.clone() }, false),
        (HeartbeatRequest { rebalance_timeout_ms: None, ..full.clone() }, false),
        (HeartbeatRequest { owned: None, ..full }, false),
    ] {
        assert_eq!(request.is_full(), expected, "{request:?}");
    }
}
