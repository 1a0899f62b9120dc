//! Tests of which timeout fences a member, and when.

use super::harness::{ConsumerFixture, as_instance, join, request};
use crate::consumer::{MemberTimeout, timers::MemberTimers};
use protocol::ids::MonotonicMillis;
use std::time::Duration;

#[test]
fn member_expires_at_earliest_deadline_and_session_timeout_takes_precedence() {
    for (session, revocation, now, expected) in [
        (10, 20, 10, MemberTimeout::Session),
        (20, 10, 19, MemberTimeout::Revocation),
        (20, 10, 20, MemberTimeout::Session),
    ] {
        let mut timers = MemberTimers::default();
        let revocation = Some(Duration::from_millis(revocation));
        timers.start(&"a".into(), MonotonicMillis(0), Duration::from_millis(session), revocation);
        assert_eq!(timers.next_deadline(), Some(MonotonicMillis(10)));
        assert_eq!(timers.expired(MonotonicMillis(now))["a"], expected);
    }
}

#[test]
fn expire_writes_no_records_when_no_timeout_has_expired() {
    let mut fixture = ConsumerFixture::new(&[("t", 1)]);
    fixture.send_ok(&join("a", &["t"]));
    assert_eq!(fixture.group.expire(fixture.now(), &fixture.cluster).records, []);
}

#[test]
fn failover_starts_no_revocation_timeout_when_member_left_temporarily() {
    let mut fixture = ConsumerFixture::new(&[("t", 2)]);
    fixture.send_ok(&as_instance(join("a", &["t"]), "i"));
    fixture.send_ok(&join("b", &["t"]));
    fixture.send_owned("a", 2, &[("t", &[0, 1])]);
    fixture.send_ok(&as_instance(request("a", -2), "i"));
    fixture.reload();
    assert_eq!(fixture.advance(44_999), []);
}
