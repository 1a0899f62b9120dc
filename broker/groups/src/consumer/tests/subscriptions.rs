//! Tests of subscription changes, topic metadata changes and regular expression subscriptions.

use super::harness::{ConsumerFixture, join, request};
use crate::consumer::HeartbeatRequest;
use crate::ids::TopicName;
use collections::SortedSet;
use protocol::error_code::ErrorCode;

fn subscribe(member: &str, member_epoch: i32, topics: &[&str]) -> HeartbeatRequest {
    let topics = topics.iter().map(|topic| TopicName::from(*topic)).collect();
    HeartbeatRequest { topics: Some(topics), ..request(member, member_epoch) }
}

fn join_regex(member: &str, regex: &str) -> HeartbeatRequest {
    HeartbeatRequest { regex: Some(regex.to_owned()), topics: None, ..join(member, &[]) }
}

#[test]
fn member_gets_partitions_of_added_topic() {
    let mut fixture = ConsumerFixture::new(&[("t", 1), ("u", 1)]);
    fixture.send_ok(&join("a", &["t"]));
    assert_eq!(fixture.send_ok(&subscribe("a", 2, &["u", "t", "u"])), "a @3 [t-0 u-0]");
    assert_eq!(fixture.send_ok(&subscribe("a", 3, &["t", "u"])), "a @3", "the subscription is unchanged");
}

#[test]
fn member_revokes_partitions_of_unsubscribed_topic() {
    let mut fixture = ConsumerFixture::new(&[("t", 1), ("u", 1)]);
    fixture.send_ok(&join("a", &["t", "u"]));
    assert_eq!(fixture.send_ok(&subscribe("a", 2, &["t"])), "a @2 [t-0]");
    assert_eq!(fixture.send_owned("a", 2, &[("t", &[0])]), "a @3");
}

#[test]
fn member_can_join_with_empty_subscription() {
    let mut fixture = ConsumerFixture::new(&[("t", 1)]);
    assert_eq!(fixture.send_ok(&join("a", &[])), "a @1 []");
    assert_eq!(fixture.send_ok(&join("b", &["t"])), "b @2 [t-0]");
    fixture.check("Reconciling 2/2\na @1 stable []\nb @2 stable [t-0]");
    assert_eq!(fixture.send_ok(&request("a", 1)), "a @2");
}

/// A member that unsubscribes from a topic during a revocation must immediately revoke that topic's partitions too.
#[test]
fn unsubscribe_extends_pending_revocation() {
    let mut fixture = ConsumerFixture::with_range(&[("t", 2), ("u", 2)]);
    fixture.send_ok(&join("a", &["t", "u"]));
    fixture.send_ok(&join("b", &["t"]));
    assert_eq!(fixture.send_ok(&request("a", 2)), "a @2 [t-0 u-0 u-1]");
    assert_eq!(fixture.send_ok(&subscribe("a", 2, &["t"])), "a @2 [t-0]");
    fixture.check("Reconciling 4/4\na @2 unrevoked [t-0] revoking [t-1 u-0 u-1]\nb @3 unreleased []");
    assert_eq!(fixture.send_owned("a", 2, &[("t", &[0])]), "a @4");
}

#[test]
fn new_partitions_are_assigned_on_next_heartbeat() {
    let mut fixture = ConsumerFixture::new(&[("t", 1), ("u", 1)]);
    fixture.send_ok(&join("a", &["t"]));
    assert!(!fixture.change_topic("u", 2), "no member subscribes to it");
    assert_eq!(fixture.send_ok(&request("a", 2)), "a @2");
    assert!(fixture.change_topic("t", 2));
    assert_eq!(fixture.send_ok(&request("a", 2)), "a @3 [t-0 t-1]");
    assert_eq!(fixture.send_ok(&request("a", 3)), "a @3");
}

#[test]
fn subscribed_topic_is_assigned_once_created() {
    let mut fixture = ConsumerFixture::new(&[]);
    assert_eq!(fixture.send_ok(&join("a", &["t"])), "a @2 []");
    assert!(fixture.change_topic("t", 1));
    assert_eq!(fixture.send_ok(&request("a", 2)), "a @3 [t-0]");
}

#[test]
fn partitions_of_deleted_topic_are_revoked() {
    let mut fixture = ConsumerFixture::new(&[("t", 1), ("u", 1)]);
    fixture.send_ok(&join("a", &["t", "u"]));
    let remaining = fixture.partitions(&[("u", &[0])]);
    assert!(fixture.change_topic("t", 0));
    assert_eq!(fixture.send_ok(&request("a", 2)), "a @2 [u-0]");
    assert_eq!(fixture.send_ok(&HeartbeatRequest { owned: Some(remaining), ..request("a", 2) }), "a @3");
    assert!(fixture.state().is_subscribed_to(&"t".into()));
}

#[test]
fn member_does_not_wait_for_partitions_of_deleted_topic() {
    let mut fixture = ConsumerFixture::new(&[("t", 2)]);
    fixture.send_ok(&join("a", &["t"]));
    fixture.send_ok(&join("b", &["t"]));
    // The group has not been notified yet, so its target assignment still has the topic.
    fixture.cluster.set("t", 0);
    fixture.send_ok(&request("b", 3));
    fixture.check("Reconciling 3/3\na @2 stable [?-0 ?-1]\nb @3 stable []");
}

#[test]
fn recreated_topic_is_revoked_and_assigned_as_new_topic() {
    let mut fixture = ConsumerFixture::new(&[("t", 1)]);
    fixture.send_ok(&join("a", &["t"]));
    let old = fixture.partitions(&[("t", &[0])]);
    fixture.change_topic("t", 0);
    fixture.change_topic("t", 1);
    assert_eq!(fixture.send_ok(&HeartbeatRequest { owned: Some(old), ..request("a", 2) }), "a @2 []");
    assert_eq!(fixture.send_owned("a", 2, &[]), "a @3 [t-0]");
}

#[test]
fn reload_detects_missed_metadata_change() {
    let mut fixture = ConsumerFixture::new(&[("t", 1)]);
    fixture.send_ok(&join("a", &["t"]));
    fixture.cluster.set("t", 2);
    assert_eq!(fixture.send_ok(&request("a", 2)), "a @2", "the group was not notified of the change");
    fixture.reload();
    assert_eq!(fixture.send_ok(&request("a", 2)), "a @3 [t-0 t-1]");
}

#[test]
fn regex_subscribes_to_matching_topics() {
    let mut fixture = ConsumerFixture::new(&[("aa", 1), ("ab", 1), ("b", 1)]);
    assert_eq!(fixture.send_ok(&join_regex("m", "a*")), "m @2 [aa-0 ab-0]");
    assert!(fixture.state().is_subscribed_to(&"ab".into()));
    assert!(!fixture.state().is_subscribed_to(&"b".into()));
    let more = HeartbeatRequest { topics: Some(vec!["b".into()]), ..request("m", 2) };
    assert_eq!(fixture.send_ok(&more), "m @3 [aa-0 ab-0 b-0]");
    let named = HeartbeatRequest { regex: Some(String::new()), ..request("m", 3) };
    assert_eq!(fixture.send_ok(&named), "m @3 [b-0]");
    assert_eq!(fixture.state().regexes().len(), 0);
    assert!(!fixture.state().is_subscribed_to(&"ab".into()));
}

#[test]
fn invalid_regex_is_rejected() {
    let mut fixture = ConsumerFixture::new(&[("aa", 1)]);
    assert_eq!(fixture.send_err(&join_regex("m", "[")), ErrorCode::InvalidRegularExpression);
    assert!(fixture.group.is_absent());
}

#[test]
fn regex_matches_new_topic_only_after_minimum_refresh_interval() {
    let mut fixture = ConsumerFixture::new(&[("aa", 1)]);
    fixture.send_ok(&join_regex("m", "a*"));
    fixture.change_topic("ab", 1);
    fixture.advance(10_000);
    assert_eq!(fixture.send_ok(&request("m", 2)), "m @2");
    fixture.advance(1);
    assert_eq!(fixture.send_ok(&request("m", 2)), "m @3 [aa-0 ab-0]");
}

#[test]
fn regex_matches_new_topic_when_wall_clock_stepped_back() {
    let mut fixture = ConsumerFixture::new(&[("aa", 1)]);
    fixture.send_ok(&join_regex("m", "a*"));
    fixture.change_topic("ab", 1);
    fixture.now -= 300_000;
    assert_eq!(fixture.send_ok(&request("m", 2)), "m @3 [aa-0 ab-0]");
}

#[test]
fn regex_is_resolved_again_after_refresh_interval() {
    let mut fixture = ConsumerFixture::new(&[("aa", 1), ("ab", 1)]);
    fixture.send_ok(&join_regex("m", "a*"));
    fixture.cluster.topics.remove("ab");
    for _ in 0..15 {
        fixture.advance(40_000);
        assert_eq!(fixture.send_ok(&request("m", 2)), "m @2");
    }
    fixture.advance(1);
    let aa = Some(fixture.partitions(&[("aa", &[0])]));
    assert_eq!(fixture.send_ok(&HeartbeatRequest { owned: aa, ..request("m", 2) }), "m @3 [aa-0]");
}

#[test]
fn regex_is_removed_when_last_subscriber_leaves() {
    let mut fixture = ConsumerFixture::new(&[("aa", 2)]);
    fixture.send_ok(&join_regex("m", "a*"));
    fixture.send_ok(&join_regex("n", "a*"));
    fixture.send_ok(&request("m", -1));
    assert_eq!(fixture.state().regexes().keys().collect::<Vec<_>>(), ["a*"]);
    assert_eq!(fixture.send_owned("n", 3, &[]), "n @4 [aa-0 aa-1]");
    fixture.send_ok(&request("n", -1));
    assert_eq!(fixture.state().regexes().len(), 0);
    assert_eq!(fixture.state().subscribed_topics().collect::<SortedSet<_>>(), SortedSet::new());
}

#[test]
fn assignment_is_balanced_across_name_and_regex_subscriptions() {
    let mut fixture = ConsumerFixture::new(&[("aa", 2), ("ab", 2)]);
    assert_eq!(fixture.send_ok(&join("m", &["aa"])), "m @2 [aa-0 aa-1]");
    assert_eq!(fixture.send_ok(&join_regex("n", "a*")), "n @3 [ab-0 ab-1]");
    fixture.send_ok(&request("m", 2));
    fixture.check("Stable 3/3\nm @3 stable [aa-0 aa-1]\nn @3 stable [ab-0 ab-1]");
}
