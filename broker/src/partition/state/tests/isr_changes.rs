//! ISR proposals, their responses, and the follower progress on which they are based.

use super::*;

/// Returns broker 1 as the leader of replicas 1, 2 and 3, alone in the ISR, in leader epoch 1 and partition epoch 5.
fn alone_in_isr() -> Fixture {
    replica(&[1, 2, 3], 0, 0).metadata(1, 1, 5, &[1]).durable(1)
}

fn progress(fixture: &Fixture) -> &FollowerProgress {
    fixture.state.follower_progress().unwrap()
}

/// Returns the ISR of the latest proposal, or an empty string if there was none.
fn proposed(fixture: &Fixture) -> String {
    list(fixture.proposal.iter().flat_map(IsrProposal::isr))
}

#[test]
fn leader_shrinks_isr_when_fetching_follower_is_behind_for_longer_than_lag_max() {
    let slow = leader_of(&[1, 2]).appended(10).fetched(2, 1).at(10).fetched(2, 2).at(20).fetched(2, 3);
    assert_eq!(proposed(&slow.clone().at(30).tick()), "");
    assert_eq!(proposed(&slow.at(31).tick()), "1");
}

#[test]
fn unfenced_follower_joins_isr_only_when_it_fetched_within_lag_max() {
    let unfenced = alone_in_isr().broker(2, 200, false).fetched(2, 0).broker(2, 200, true);
    assert_eq!(proposed(&unfenced.clone().at(30).tick()), "1,2");
    assert_eq!(proposed(&unfenced.at(31).tick()), "");
}

#[test]
fn leader_proposes_nothing_while_proposal_is_in_flight() {
    let expanding = alone_in_isr().fetched(2, 0);
    assert_eq!(expanding.clone().fetched(3, 0).proposal, expanding.proposal);
    let mut shrinking = leader_of(&[1, 2]).appended(5).at(31).tick();
    assert_eq!(shrinking.state.maybe_shrink_isr(shrinking.now), None);
}

#[test]
fn leader_proposes_unchanged_isr_to_end_recovery_only_without_followers() {
    assert_eq!(alone_in_isr().state.propose_recovered(), None);

    let mut elected = replica(&[1], 0, 0).metadata(1, 1, 5, &[1]);
    assert_eq!(elected.state.propose_recovered(), None);

    let mut leader = elected.durable(1);
    leader.proposal = leader.state.propose_recovered();
    assert_eq!(proposed(&leader), "1");
    assert_eq!(leader.state.propose_recovered(), None);
    assert!(!progress(&leader.committed(6)).is_in_flight());
}

#[test]
fn isr_expansion_resumes_when_backoff_ends() {
    let Fixture { mut state, now, cluster, .. } = alone_in_isr().fetched(2, 0).ineligible().metadata(1, 1, 6, &[1]);
    assert!(state.next_proposal(now.plus(99), &cluster).is_none());
    assert!(state.next_proposal(now.plus(100), &cluster).is_some());
}

#[test]
fn isr_expansion_backs_off_when_metadata_overtakes_rejection() {
    let rejected = alone_in_isr().fetched(2, 0);
    let proposal = rejected.proposal.clone().unwrap();
    let mut fixture = rejected.metadata(1, 1, 6, &[1]);
    let response = IsrResponse::failed(ErrorCode::IneligibleReplica);
    fixture.state.on_isr_response(&proposal, &response, fixture.now);
    assert!(!progress(&fixture.metadata(1, 1, 7, &[1])).is_in_flight());
}

#[test]
fn rejected_follower_is_neither_proposed_nor_awaited_until_metadata_has_rejection() {
    let waiting = alone_in_isr().fetched(2, 0).ineligible().at(3_600).fetched(2, 0).metadata(1, 1, 5, &[1]);
    assert!(!progress(&waiting).is_in_flight());
    assert_eq!(waiting.clone().appended(5).state.high_watermark(), Offset(5));
    assert_eq!(proposed(&waiting.clone().fetched(3, 0)), "1,3");
    assert!(progress(&waiting.metadata(1, 1, 6, &[1])).is_in_flight());
}

#[test]
fn leader_steps_down_when_restored_quorum_elects_in_lower_partition_epoch() {
    assert!(!alone_in_isr().fetched(2, 0).committed(9).metadata(2, 2, 6, &[2]).state.is_leader());
}

#[test]
fn follower_with_offline_replica_is_neither_proposed_nor_awaited() {
    let mut fixture = alone_in_isr();
    fixture.cluster.1 = Some(BrokerId(2));
    let fixture = fixture.fetched(2, 0).appended(5);
    assert_eq!((proposed(&fixture), fixture.state.high_watermark()), (String::new(), Offset(5)));
}

#[test]
fn isr_response_is_stale_when_another_proposal_is_in_flight() {
    let first = alone_in_isr().fetched(2, 0);
    let proposal = first.proposal.clone().unwrap();
    let same_leader_epoch = first.clone().metadata(1, 1, 6, &[1]);
    let next_leader_epoch = first.metadata(1, 2, 6, &[1]).durable(2).fetched(2, 0);
    for mut fixture in [same_leader_epoch, next_leader_epoch] {
        let response = IsrResponse::failed(ErrorCode::IneligibleReplica);
        let result = fixture.state.on_isr_response(&proposal, &response, fixture.now);
        assert!(!result);
        assert!(progress(&fixture).is_in_flight());
    }
}

#[test]
fn leader_applies_committed_isr_only_when_epochs_are_current_and_it_is_a_member() {
    // Returns the resulting ISR and partition epoch, and whether the proposal is still in flight.
    let respond = |leader_epoch, partition_epoch, isr: &[i32]| {
        let mut fixture = alone_in_isr().fetched(2, 0).broker(2, 200, false);
        fixture = fixture.responded(response(ErrorCode::None, (leader_epoch, partition_epoch), ids(isr), 1));
        (list(fixture.state.isr()), fixture.state.partition_epoch().0, progress(&fixture).is_in_flight())
    };
    assert_eq!(respond(1, 6, &[1, 2]), ("1,2".into(), 6, false));
    assert_eq!(respond(1, 5, &[1]), ("1".into(), 5, true), "a late copy can still succeed");
    assert_eq!(respond(1, 6, &[1, 4]), ("1".into(), 5, true), "a member is no replica");
    assert_eq!(respond(2, 6, &[1, 2]), ("1".into(), 5, true), "another leader epoch");
    assert_eq!(respond(1, 4, &[1, 2]), ("1".into(), 5, true), "an older partition epoch");
    assert_eq!(respond(1, 6, &[2, 3]), ("1".into(), 5, true), "the leader is not a member");
}

#[test]
fn proposal_stays_in_flight_when_metadata_repeats_partition_epoch() {
    let expanding = alone_in_isr().fetched(2, 0).broker(2, 200, false);
    assert!(progress(&expanding.metadata(1, 1, 5, &[1])).is_in_flight());
}

#[test]
fn leader_acknowledges_only_when_maximal_isr_has_min_isr_distinct_members() {
    let expanding = alone_in_isr().fetched(2, 0);
    assert!(expanding.clone().min_isr(2).state.may_acknowledge());
    assert!(!expanding.min_isr(3).state.may_acknowledge());
}

#[test]
fn high_watermark_waits_for_slowest_isr_member_in_any_position() {
    for (slow, fast) in [(2, 3), (3, 2)] {
        let fixture = leader_of(&[1, 2, 3]).appended(10).fetched(slow, 4).fetched(fast, 8);
        assert_eq!(fixture.state.high_watermark(), Offset(4));
    }
}

#[test]
fn high_watermark_waits_for_fenced_follower_only_when_it_was_proposed() {
    let fenced_before_fetch = alone_in_isr().broker(2, 200, false).fetched(2, 0);
    assert_eq!(fenced_before_fetch.appended(5).state.high_watermark(), Offset(5));
    let fenced_after_proposal = alone_in_isr().fetched(2, 0).broker(2, 200, false);
    assert_eq!(fenced_after_proposal.appended(5).state.high_watermark(), Offset(0));
}

#[test]
fn leader_tracks_assigned_followers_in_broker_id_order_after_reassignment() {
    let mut fixture = leader_of(&[1, 3, 4]).appended(5).fetched(3, 5).fetched(4, 5);
    fixture.replicas = ids(&[1, 4, 2]);
    let followers: Vec<_> = progress(&fixture.metadata(1, 0, 1, &[1, 4])).followers().collect();
    assert_eq!(followers, [(BrokerId(2), Offset::UNKNOWN), (BrokerId(4), Offset(5))]);
}

#[test]
fn broker_epoch_is_stale_when_follower_fetched_with_newer_one_than_metadata_has() {
    let fixture = leader_of(&[1, 2]).fetched_as(2, 0, BrokerEpoch(201));
    let is_stale = |epoch| progress(&fixture).is_stale(BrokerId(2), BrokerEpoch(epoch), &fixture.cluster);
    assert_eq!([200, 201].map(is_stale), [true, false]);
}
