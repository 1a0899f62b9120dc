//! Tests that the shard's next deadline follows each operation on a group of either type.

use super::super::{Orders, clock, heartbeat, non_member};
use super::harness::{MigrationFixture, Reply, SESSION, as_instance, join_request};
use crate::shard::*;

fn deadline(fixture: &MigrationFixture) -> u64 {
    fixture.shard.next_deadline().unwrap().0
}

/// Builds a JoinGroup whose rebalance timeout of 5 seconds is shorter than its session timeout.
fn short_rebalance(member: &str) -> JoinRequest {
    JoinRequest { rebalance_timeout_ms: 5_000, ..join_request(member, &[]) }
}

#[test]
fn deadline_follows_sync_commit_and_leave_in_classic_group() {
    let mut fixture = MigrationFixture::new();
    let [leader, follower] = fixture.stable([join_request("", &[]), join_request("", &[])]);
    fixture.join(short_rebalance(&leader));
    fixture.join(short_rebalance(&follower));
    let generation = fixture.classic().generation().0;
    fixture.sync(&leader, generation, &[]);
    assert_eq!(deadline(&fixture), 5_000);
    fixture.sync(&follower, generation, &[]);
    assert_eq!(deadline(&fixture), SESSION);
    fixture.advance(1_000);
    for member in [&leader, &follower] {
        let committer =
            Committer { member: member.as_str().into(), generation_or_member_epoch: generation, ..non_member() };
        assert_eq!(fixture.shard.commit(&"g".into(), &committer, vec![], None, &Orders, clock(1_000)).0, Ok(vec![]));
    }
    assert_eq!(deadline(&fixture), 1_000 + SESSION);
    fixture.leave(&[(&leader, None)]);
    assert_eq!(deadline(&fixture), 1_000 + 5_000);
}

#[test]
fn deadline_follows_join_phase_and_static_replacements_in_classic_group() {
    let mut fixture = MigrationFixture::new();
    let request = |names: &[&str], session_timeout_ms| {
        let request = as_instance(join_request("", &[]), "i");
        let protocols = names.iter().map(|name| ((*name).to_owned(), request.protocols[0].1.clone())).collect();
        JoinRequest { protocols, session_timeout_ms, ..request }
    };
    let ticket = fixture.join(request(&["range", "sticky"], 9_000));
    fixture.advance(0);
    assert_eq!(deadline(&fixture), 9_000);
    fixture.sync(&fixture.member(ticket), 1, &[]);
    assert_eq!(fixture.join_now(request(&["range", "sticky"], 8_000)), Reply::Joined(1));
    assert_eq!(deadline(&fixture), 8_000);
    // A replacement that changes the selected protocol rebalances the group, and writes no record.
    assert_eq!(fixture.join_now(request(&["sticky"], 7_000)), Reply::Joined(2));
    assert_eq!((fixture.status().1, deadline(&fixture)), ("CompletingRebalance", 7_000));
}

#[test]
fn deadline_follows_sync_and_member_expiration_in_consumer_group() {
    let mut fixture = MigrationFixture::new();
    fixture.send(&heartbeat("m", 0)).unwrap();
    let ticket = fixture.join(short_rebalance(""));
    assert_eq!(deadline(&fixture), 5_000);
    fixture.sync(&fixture.member(ticket), 3, &[]);
    assert_eq!(deadline(&fixture), SESSION);
    fixture.advance(SESSION);
    assert_eq!(deadline(&fixture), 45_000);
}
