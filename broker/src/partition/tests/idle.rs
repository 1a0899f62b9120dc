//! Tests of [`crate::partition::idle`]: when fetches may skip a replica, what ends that, and that a follower stays in sync
//! meanwhile.

use super::*;
use crate::partition::{
    idle::{ChangedReplicas, IdleCondition, IdleWatch},
    replica::replicating::LeaderData,
};

/// Returns an empty replica on broker 2 that follows broker 1 in leader epoch 0.
pub(crate) async fn following() -> (Arc<Partition>, Arc<ReplicaContext>) {
    let fixture = Fixture::new(2).await;
    fixture.update(1, 0, 0, &[1, 2]);
    fixture.renew_lease();
    (fixture.partition, fixture.context)
}

/// Sends a follower's fetch to the leader, and tries to skip its repetitions.
fn fetch_and_watch(fixture: &Fixture, at: (i32, i64, i64), changes: &Arc<ChangedReplicas>) -> Option<IdleWatch> {
    let (position, reader @ FetchOrigin::Follower(fetch)) = follower_at(at.0, at.1, Some(at.2)) else { unreachable!() };
    let fetched = fixture.partition.locked().fetch(&position, &reader, ALL, FetchAttempt::First).unwrap();
    let leader_epoch = LeaderEpoch(0);
    let log_start_offset = fetched.log_start_offset;
    fixture
        .partition
        .locked()
        .watch(IdleCondition::Leader { fetch, leader_epoch, log_start_offset, offloaded_start: None }, changes)
}

/// Lets twice the lag limit pass with a request every second, then appends, and returns whether the ISR shrinks.
async fn shrinks_after_requests(mut fixture: Fixture, changes: &ChangedReplicas) -> bool {
    for _ in 0..2 * LAG_MAX.as_secs() {
        time::sleep(Duration::from_secs(1)).await;
        changes.on_request(monotonic_now());
    }
    fixture.append(Acks::Leader).unwrap();
    fixture.partition.locked().tick();
    fixture.proposals.try_recv().is_ok()
}

#[test]
fn leader_is_idle_only_for_isr_member_that_knows_everything() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2]).await;
        let changes = Arc::default();
        fixture.append(Acks::Leader).unwrap();
        let is_idle = |at| fetch_and_watch(&fixture, at, &changes).is_some();
        assert!(!is_idle((2, 0, 0)), "the follower lacks a record");
        assert!(!is_idle((2, 1, 0)), "the follower lacks the high watermark");
        assert!(is_idle((2, 1, 1)));
        assert!(!is_idle((3, 1, 1)), "the follower is not in the ISR");
    });
}

#[test]
fn leader_is_not_idle_while_another_follower_holds_back_high_watermark() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2, 3]).await;
        let changes = Arc::default();
        fixture.append(Acks::Leader).unwrap();
        assert!(fetch_and_watch(&fixture, (2, 1, 0), &changes).is_none());
    });
}

#[test]
fn watch_of_leader_reports_each_relevant_change_once() {
    let changes: [fn(&Fixture); 5] = [
        |fixture| drop(fixture.append(Acks::Leader)),
        |fixture| drop(fixture.update(2, 1, 1, &[1, 2])),
        |fixture| drop(fixture.update(1, 1, 1, &[1, 2])),
        |fixture| drop(fixture.update(1, 0, 1, &[1])),
        |fixture| fixture.partition.locked().stop(),
    ];
    for (index, change) in changes.into_iter().enumerate() {
        run(move || async move {
            let fixture = Fixture::leading(&[1, 2]).await;
            let changes = Arc::default();
            let _watch = fetch_and_watch(&fixture, (2, 0, 0), &changes).unwrap();
            fixture.fetch(3, 0);
            fixture.partition.locked().tick();
            assert_eq!(changes.take(), [], "change {index}");
            change(&fixture);
            changes.ready().await;
            fixture.partition.locked().stop();
            assert_eq!(changes.take(), [tp()], "change {index}");
        });
    }
}

#[test]
fn follower_stays_in_isr_when_its_fetches_were_skipped() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2]).await;
        let changes = Arc::default();
        let _watch = fetch_and_watch(&fixture, (2, 0, 0), &changes).unwrap();
        assert!(!shrinks_after_requests(fixture, &changes).await);
    });
}

#[test]
fn follower_leaves_isr_when_its_session_has_forgotten_partition() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2]).await;
        let changes = Arc::default();
        drop(fetch_and_watch(&fixture, (2, 0, 0), &changes).unwrap());
        assert!(shrinks_after_requests(fixture, &changes).await);
        assert_eq!(changes.take(), []);
    });
}

#[test]
fn follower_leaves_isr_when_its_session_is_silent() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2]).await;
        let changes = Arc::default();
        let _watch = fetch_and_watch(&fixture, (2, 0, 0), &changes).unwrap();
        assert!(shrinks_after_requests(fixture, &ChangedReplicas::default()).await);
    });
}

#[test]
fn watch_of_follower_ends_when_position_changes() {
    run(|| async {
        let fixture = Fixture::new(2).await;
        let changes = Arc::default();
        fixture.update(1, 0, 0, &[1, 2]);
        let position = fixture.partition.locked().follower_position(LeaderEpoch(0)).unwrap();
        let watch = |position| fixture.partition.locked().watch(IdleCondition::Follower(position), &changes);
        assert!(watch(position).is_none(), "a replica without a lease needs the next response");
        fixture.renew_lease();
        assert!(watch(FollowerPosition { fetch_offset: Offset(1), ..position }).is_none());
        let _watch = watch(position).unwrap();
        let nothing = LeaderData {
            records: &[],
            high_watermark: Offset(0),
            offloaded_start: None,
            log_start_offset: Offset(0),
            compaction: Default::default(),
            sync_request: None,
            awaits_store: false,
        };
        fixture.partition.locked().append_as_follower(&position, &nothing).unwrap();
        assert_eq!(changes.take(), []);
        fixture.update(3, 1, 1, &[2, 3]);
        assert_eq!(changes.take(), [tp()]);
    });
}
