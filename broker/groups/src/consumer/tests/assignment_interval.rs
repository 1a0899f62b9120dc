//! Tests of the minimum time between two target assignments (KIP-1263).

use super::harness::{ConsumerFixture, join, request};
use std::time::Duration;

/// Returns a group with an interval of one second, whose first member got its assignment at 5 s.
fn assigned() -> ConsumerFixture {
    let mut fixture = ConsumerFixture::new(&[("t", 3)]);
    fixture.config.assignment_interval = Duration::from_secs(1);
    fixture.now = 5_000;
    assert_eq!(fixture.send_ok(&join("a", &["t"])), "a @2 [t-0 t-1 t-2]");
    fixture
}

#[test]
fn joins_within_the_interval_share_one_assignment() {
    let mut fixture = assigned();
    assert_eq!(fixture.send_ok(&join("b", &["t"])), "b @2 []");
    fixture.now = 5_999;
    assert_eq!(fixture.send_ok(&join("c", &["t"])), "c @2 []");
    fixture.check("Assigning 2/4\na @2 stable [t-0 t-1 t-2]\nb @2 stable []\nc @2 stable []");

    fixture.now = 6_000;
    assert_eq!(fixture.send_owned("a", 2, &[("t", &[0, 1, 2])]), "a @2 [t-0]");
    assert_eq!(fixture.state().target_epoch().0, 4);
}

#[test]
fn unsubscribed_topic_is_revoked_within_the_interval() {
    let mut fixture = assigned();
    let unsubscribe = crate::consumer::HeartbeatRequest { topics: Some(Vec::new()), ..request("a", 2) };
    assert_eq!(fixture.send_ok(&unsubscribe), "a @2 []");
}

#[test]
fn first_member_of_emptied_group_does_not_wait() {
    let mut fixture = assigned();
    fixture.send_ok(&request("a", -1));
    assert_eq!(fixture.send_ok(&join("b", &["t"])), "b @4 [t-0 t-1 t-2]");
}

#[test]
fn clock_that_steps_back_does_not_postpone_the_assignment() {
    let mut fixture = assigned();
    fixture.now = 4_000;
    assert_eq!(fixture.send_ok(&join("b", &["t"])), "b @3 []");
}
