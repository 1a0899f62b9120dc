//! Tests of the requests that wait while their leader gets a new leader epoch.

use super::*;

/// Returns a leader with one record and no followers, whose next leader epoch starts when the election is finished.
pub(crate) async fn between_epochs() -> (Arc<Partition>, PendingElection) {
    let fixture = Fixture::leading(&[1]).await;
    fixture.append(Acks::Leader).unwrap();
    let election = fixture.elect(1, 1, &[1]);
    (fixture.partition, election)
}

#[test]
fn delayed_produce_succeeds_when_leader_stays_in_new_epoch_without_its_follower() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2]).await;
        fixture.configure(1, ThrottledRoles::default());
        let mut delayed = fixture.append(Acks::All).unwrap().delayed.unwrap();
        // The first of the two epochs ends before it is durable.
        let elections = [fixture.elect(1, 1, &[1, 2]), fixture.elect(2, 2, &[1])];
        for election in elections {
            assert_eq!(delayed.wait().now_or_never(), None);
            election.finish().await;
        }
        assert_eq!(delayed.wait().now_or_never(), Some(Ok(())));
    });
}

#[test]
fn delayed_produce_waits_for_truncation_of_followers_when_epoch_of_other_leader_was_skipped() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2, 3]).await;
        let mut delayed = fixture.append(Acks::All).unwrap().delayed.unwrap();
        fixture.fetch(2, 1);
        // Broker 3 led epoch 1, and broker 2 replaced the batch with one of that epoch.
        fixture.elect(2, 2, &[1, 2, 3]).finish().await;
        let mut later = fixture.append(Acks::All).unwrap().delayed.unwrap();
        fixture.fetch(3, 2);
        let (position, reader) = follower_at(2, 1, None);
        let diverged = FetchPosition { last_fetched_epoch: Some(LeaderEpoch(1)), ..position };
        fixture.partition.locked().fetch(&diverged, &reader, ALL, FetchAttempt::First).unwrap();
        assert_eq!(delayed.wait().now_or_never(), None);
        fixture.fetch(2, 1);
        assert_eq!((delayed.wait().now_or_never(), later.wait().now_or_never()), (Some(Ok(())), None));
    });
}

#[test]
fn delayed_produce_fails_when_leader_follows_between_its_epochs() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2]).await;
        let delayed = fixture.append(Acks::All).unwrap().delayed.unwrap();
        let election = fixture.elect(1, 1, &[1, 2]);
        fixture.update(2, 2, 2, &[1, 2]);
        election.finish().await;
        fixture.elect(3, 3, &[1, 2]).finish().await;
        fixture.fetch(2, 1);
        assert_eq!(delayed.wait_until(soon()).await, Err(AckError::NotLeader));
    });
}

#[test]
fn coordinator_keeps_its_wait_but_starts_none_when_leader_stays_in_new_epoch() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2]).await;
        fixture.append(Acks::Leader).unwrap();
        let wait = || fixture.partition.locked().wait_committed(LeaderEpoch(0), Offset(1));
        let delayed = wait().unwrap().unwrap();
        fixture.elect(1, 1, &[1, 2]).finish().await;
        assert_eq!(wait().err(), Some(AckError::NotLeader));
        fixture.fetch(2, 1);
        assert_eq!(delayed.wait_until(soon()).await, Ok(()));
    });
}

#[test]
fn record_deletion_keeps_waiting_when_leader_stays_in_new_epoch() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2]).await;
        fixture.append(Acks::Leader).unwrap();
        fixture.fetch(2, 1);
        let deletion = fixture.partition.locked().delete_records(None).unwrap();
        let mut waiting = Box::pin(deletion.wait_for_replicas(soon()));
        assert_eq!(waiting.as_mut().now_or_never(), None);
        let election = fixture.elect(1, 1, &[1, 2]);
        assert_eq!(waiting.as_mut().now_or_never(), None);
        election.finish().await;
        for follower in [2, 3] {
            let (position, FetchOrigin::Follower(fetch)) = follower_at(follower, 1, None) else { unreachable!() };
            let reader = FetchOrigin::Follower(FollowerFetch { log_start_offset: Offset(1), ..fetch });
            fixture.partition.locked().fetch(&position, &reader, ALL, FetchAttempt::First).unwrap();
        }
        assert_eq!(waiting.await, Ok(Offset(1)));
    });
}
