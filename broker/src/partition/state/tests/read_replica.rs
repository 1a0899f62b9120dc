//! Fetching from followers: the leader's choice of a replica, and when a follower serves.

use super::*;

fn position(leader_epoch: i32, offset: i64) -> FetchPosition {
    let current_leader_epoch = Some(LeaderEpoch(leader_epoch));
    FetchPosition { current_leader_epoch, fetch_offset: Offset(offset), last_fetched_epoch: None }
}

fn preferred(fixture: &Fixture, offset: i64, candidates: &[i32]) -> Option<i32> {
    fixture.state.preferred_read_replica(&position(0, offset), &ids(candidates), fixture.now).map(|follower| follower.0)
}

#[test]
fn leader_prefers_only_in_sync_candidate_that_has_offset() {
    let mut fixture = leader_of(&[1, 2, 3]).appended(10).fetched(2, 0).at(1).fetched(2, 6);
    assert_eq!(preferred(&fixture, 6, &[2, 3]), Some(2));
    assert_eq!(preferred(&fixture, 7, &[2]), None, "above the follower's log end offset");
    assert_eq!(preferred(&fixture, 0, &[3, 4]), None, "one has not fetched, and the other has no replica");
    assert_eq!(
        fixture.state.preferred_read_replica(&position(1, 0), &ids(&[2]), fixture.now),
        None,
        "another leader epoch"
    );
    let fetch = FollowerFetch { log_start_offset: Offset(4), ..fetch_of(2, 6, BrokerEpoch(200)) };
    drop(fixture.state.on_follower_fetch(&fetch, fixture.now, &fixture.cluster));
    assert_eq!([3, 4].map(|offset| preferred(&fixture, offset, &[2])), [None, Some(2)]);
    assert_eq!(preferred(&fixture.metadata(1, 0, 1, &[1, 3]), 4, &[2]), None, "outside the ISR");
}

#[test]
fn leader_prefers_longest_log_then_latest_catch_up_then_highest_id() {
    let fixture = leader_of(&[1, 2, 3]).appended(10).fetched(2, 0).fetched(3, 0).at(1).fetched(2, 8).fetched(3, 7);
    assert_eq!(preferred(&fixture, 0, &[2, 3]), Some(2));
    let fixture = fixture.fetched(2, 10).fetched(3, 10);
    assert_eq!(preferred(&fixture, 0, &[3, 2]), Some(3));
    assert_eq!(preferred(&fixture.at(2).fetched(2, 10), 0, &[2, 3]), Some(2));
}

#[test]
fn leader_prefers_follower_only_while_it_has_lease() {
    let first = leader_of(&[1, 2]).appended(5).fetched(2, 5);
    assert_eq!(preferred(&first, 0, &[2]), None, "the follower has had no response");
    let leased = first.at(1).fetched(2, 5);
    assert_eq!([16, 17].map(|at| preferred(&leased.clone().at(at), 0, &[2])), [Some(2), None]);
    assert_eq!(preferred(&leased.fetched(2, 4), 0, &[2]), None, "it fetches a committed record again");
}

#[test]
fn follower_serves_consumers_only_under_lease() {
    let serves = |fixture: Fixture| fixture.state.serves_consumers(fixture.now);
    let respond = |mut fixture: Fixture, fetch_offset, committed: Option<i64>| {
        let sent = FollowerPosition {
            leader_epoch: LeaderEpoch(0),
            fetch_offset: Offset(fetch_offset),
            last_fetched_epoch: None,
            log_start_offset: Offset(0),
            stored_start_offset: Offset(0),
            high_watermark: Offset(8),
            synced_offset: None,
        };
        fixture.state.on_leader_response(&sent, committed.map(Offset), fixture.now);
        fixture
    };
    let follower = || replica(&[1, 2, 3], 10, 8).metadata(2, 0, 0, &[1, 2]);
    let leased = || respond(follower(), 10, Some(10));
    assert!(!serves(follower()) && serves(leased().metadata(2, 0, 1, &[2])), "the metadata does not decide");
    assert_eq!([30, 31].map(|at| serves(leased().at(at))), [true, false]);
    for (fetch_offset, committed) in [(10, None), (10, Some(11)), (7, Some(7)), (11, Some(10))] {
        assert!(!serves(respond(leased(), fetch_offset, committed)), "{fetch_offset}, {committed:?}");
    }
    assert!(!serves(respond(leased().metadata(3, 1, 1, &[1, 3]), 10, Some(10))), "another leader epoch");
    let mut idle = leased().at(60);
    idle.state.on_idle_response(LeaderEpoch(0), idle.now);
    assert!(serves(idle.clone()));
    idle.state.on_truncated(Offset(0), Offset(9));
    idle.state.on_idle_response(LeaderEpoch(0), idle.now);
    assert!(!serves(idle));
}

#[test]
fn follower_compares_last_fetched_epoch_only_below_high_watermark() {
    let Fixture { state, cluster, .. } = replica(&[1, 2], 10, 8).metadata(2, 1, 0, &[1, 2]);
    let reader = FetchOrigin::Consumer { isolation: IsolationLevel::ReadUncommitted, leader_only: false };
    let end = EpochEnd { leader_epoch: LeaderEpoch(0), end_offset: Offset(10) };
    let plan = |offset| {
        let position = FetchPosition { last_fetched_epoch: Some(LeaderEpoch(1)), ..position(1, offset) };
        state
            .plan_fetch(state.local_start_offset(), &position, &reader, Offset(8), |_| Some(end), &cluster)
            .map_err(FetchRejection::error_code)
    };
    assert_eq!([plan(8), plan(9)], [Ok(FetchPlan::Diverges(end)), Err(ErrorCode::OffsetNotAvailable)]);
}
