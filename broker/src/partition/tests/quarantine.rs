//! Tests of the quarantine of possibly acknowledged records before a follower truncates them.

use super::*;
use crate::event::TruncationReason;
use crate::partition::{
    position::{EpochEnd, Truncation},
    replica::replicating::LeaderData,
};
use metadata::record::{LeaderRecoveryState, Record};
use protocol::ids::DirectoryId;
use runtime::simulation::disk::{DiskFaults, FileCorruption};
use storage::StrayKind;

/// No test here depends on the reason of a truncation.
const REASON: TruncationReason = TruncationReason::CorruptEpoch;

/// Returns a follower in leader epoch 1 with four records and a high watermark of 2.
async fn follower() -> Fixture {
    let leader = Fixture::leading(&[1, 2]).await;
    let follower = Fixture::new(2).await;
    (0..4).for_each(|_| drop(leader.append(Acks::None).unwrap()));
    follower.update(1, 0, 0, &[1, 2]);
    let position = follower.partition.locked().follower_position(LeaderEpoch(0)).unwrap();
    let records = leader.fetch(2, 0).records.unwrap().slice.read().unwrap();
    let data = LeaderData {
        records: &records,
        high_watermark: Offset(2),
        offloaded_start: None,
        log_start_offset: Offset(0),
        compaction: Default::default(),
        sync_request: None,
        awaits_store: false,
    };
    assert!(follower.partition.locked().append_as_follower(&position, &data).unwrap().is_current);
    follower.update(3, 1, 1, &[3]);
    follower
}

/// Requests a truncation as a fetch response would, and returns the resulting log end offset.
fn truncate(fixture: &Fixture, to: i64) -> i64 {
    let position = fixture.partition.locked().follower_position(LeaderEpoch(1)).unwrap();
    fixture
        .partition
        .locked()
        .truncate(&position, StrayKind::OnlyCopy, |_| (Truncation::To(Offset(to)), REASON))
        .unwrap();
    fixture.partition.status().log_end_offset.0
}

fn strays(fixture: &Fixture) -> usize {
    fixture.sim_disk.files().iter().filter(|path| path.contains("-stray/") && path.ends_with(".log")).count()
}

async fn wait_for_copy() {
    time::sleep(Duration::from_millis(300)).await;
}

#[test]
fn follower_quarantines_committed_records_before_truncation() {
    run(|| async {
        let fixture = follower().await;
        assert_eq!(truncate(&fixture, 1), 4, "the quarantine copy is in progress");
        assert!(fixture.partition.locked().activity().fetch_pause().is_some());
        wait_for_copy().await;
        assert_eq!((fixture.partition.locked().activity().fetch_pause(), strays(&fixture)), (None, 1));
        assert_eq!((truncate(&fixture, 1), strays(&fixture)), (1, 1));
    });
}

#[test]
fn follower_serves_no_consumer_between_divergence_and_truncation() {
    run(|| async {
        let fixture = follower().await;
        let (position, _) = consumer_at(0);
        fixture.update(3, 1, 2, &[2, 3]);
        let reader = FetchOrigin::Consumer { isolation: IsolationLevel::ReadUncommitted, leader_only: false };
        let fetch = || fixture.partition.locked().fetch(&position, &reader, ALL, FetchAttempt::Blocking);
        let served = || {
            fetch().map(|it| it.records.map(|records| records.next_offset.0).ok_or(it.preferred_read_replica)).unwrap()
        };
        fixture.renew_lease();
        let mut before = fetch().unwrap();
        assert_eq!(served(), Ok(2));
        truncate(&fixture, 1);
        assert_eq!(served(), Err(Some(BrokerId(3))), "the consumer is sent to the leader");
        wait_for_copy().await;
        assert_eq!(served(), Err(Some(BrokerId(3))), "the consumer is sent to the leader");
        truncate(&fixture, 1);
        fixture.renew_lease();
        assert_eq!(served(), Ok(1));
        assert!(!fixture.partition.pin(&mut before));
    });
}

#[test]
fn follower_truncates_immediately_when_tail_is_uncommitted() {
    run(|| async {
        let fixture = follower().await;
        assert_eq!((truncate(&fixture, 2), strays(&fixture)), (2, 0));
    });
}

#[test]
fn follower_quarantines_nothing_when_empty_log_restarts_at_lower_offset() {
    run(|| async {
        let fixture = follower().await;
        // The leader's log starts at 15, inside a batch that starts at 10.
        for start in [Offset(15), Offset(10)] {
            let position = fixture.partition.locked().follower_position(LeaderEpoch(1)).unwrap();
            fixture
                .partition
                .locked()
                .truncate(&position, StrayKind::OnlyCopy, |_| (Truncation::RestartAt(start), REASON))
                .unwrap();
            wait_for_copy().await;
            assert_eq!((fixture.partition.status().log_end_offset, strays(&fixture)), (start, 0));
        }
    });
}

#[test]
fn follower_quarantines_records_above_high_watermark_after_unclean_election() {
    run(|| async {
        let fixture = follower().await;
        elect_uncleanly(&fixture);
        assert_eq!(truncate(&fixture, 3), 4);
        wait_for_copy().await;
        assert_eq!((truncate(&fixture, 3), strays(&fixture)), (3, 1));
    });
}

#[test]
fn follower_quarantines_after_unclean_election_when_last_epoch_is_corrupt() {
    run(|| async {
        let fixture = follower().await;
        // Simulates recovery after a bit flip: the log ends in an epoch that the partition has not reached.
        drop(fixture.partition.locked().log_mut().assign_epoch(LeaderEpoch(64)));
        assert_eq!(fixture.partition.locked().log().latest_epoch(), Some(LeaderEpoch(64)));
        elect_uncleanly(&fixture);
        assert_eq!(truncate(&fixture, 3), 4, "the last record is being quarantined");
        wait_for_copy().await;
        assert_eq!((truncate(&fixture, 3), strays(&fixture)), (3, 1));
    });
}

#[test]
fn replica_keeps_records_predating_unclean_election_until_it_follows_new_leader() {
    run(|| async {
        let fixture = follower().await;
        assert!(!fixture.partition.locked().predates_unclean_election());
        elect_uncleanly(&fixture);
        assert!(fixture.partition.locked().predates_unclean_election());
        let position = fixture.partition.locked().follower_position(LeaderEpoch(1)).unwrap();
        let data = LeaderData {
            records: &[],
            high_watermark: Offset(4),
            offloaded_start: None,
            log_start_offset: Offset(0),
            compaction: Default::default(),
            sync_request: None,
            awaits_store: false,
        };
        assert!(fixture.partition.locked().append_as_follower(&position, &data).unwrap().is_current);
        assert!(!fixture.partition.locked().predates_unclean_election());
    });
}

#[test]
fn leader_tells_which_diverging_records_a_clean_election_had_passed_over() {
    run(|| async {
        let fixture = Fixture::leading(&[1]).await;
        for leader_epoch in [1, 3] {
            fixture.append(Acks::None).unwrap();
            if leader_epoch == 3 {
                fixture
                    .context
                    .image
                    .set(Arc::new(leaderless(&fixture, LeaderEpoch(2)).finish().0), &Default::default());
                fixture.partition.locked().note_clean_epochs();
            }
            fixture.elect(leader_epoch, leader_epoch, &[1]).finish().await;
        }
        fixture.append(Acks::None).unwrap();

        let is_uncommitted = |leader_epoch, end_offset| {
            let end = EpochEnd { leader_epoch: LeaderEpoch(leader_epoch), end_offset: Offset(end_offset) };
            fixture.partition.locked().was_passed_over_cleanly(end)
        };
        assert_eq!([is_uncommitted(0, 1), is_uncommitted(1, 2)], [true, false]);
    });
}

/// Returns metadata in which the partition has no leader, and only broker 1 is in sync.
fn leaderless(fixture: &Fixture, leader_epoch: LeaderEpoch) -> Delta {
    let mut delta = Delta::new(&fixture.context.image.get());
    let topic_id = tp().topic_id;
    let partition = tp().partition;
    delta.apply(&Record::Topic { name: "orders".into(), topic_id });
    delta.apply(&Record::Partition {
        topic_id,
        partition,
        replicas: ids(&[1, 2, 3]),
        directories: vec![DirectoryId::ZERO; 3],
        isr: ids(&[1]),
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        leader: None,
        leader_epoch,
        partition_epoch: PartitionEpoch(0),
        leader_recovery_state: LeaderRecoveryState::Recovered,
    });
    delta
}

/// Applies metadata in which broker 3 wins an unclean election in leader epoch 1.
fn elect_uncleanly(fixture: &Fixture) {
    let mut delta = leaderless(fixture, LeaderEpoch(0));
    delta.apply(&Record::PartitionChange {
        topic_id: tp().topic_id,
        partition: tp().partition,
        isr: Some(ids(&[3])),
        elr: None,
        last_known_elr: None,
        leader: Some(Some(BrokerId(3))),
        leader_recovery_state: Some(LeaderRecoveryState::Recovering),
        replicas: None,
        adding_replicas: None,
        removing_replicas: None,
    });
    fixture.context.image.set(Arc::new(delta.finish().0), &Default::default());
}

#[test]
fn follower_defers_truncation_when_disk_has_no_space_for_quarantine() {
    run(|| async {
        let fixture = follower().await;
        fixture.sim_disk.set_faults(DiskFaults { no_space: true, ..DiskFaults::default() });
        assert_eq!(truncate(&fixture, 1), 4);
        wait_for_copy().await;
        assert!(
            fixture.partition.locked().activity().fetch_pause().is_some() && !fixture.partition.locked().is_offline()
        );
        fixture.sim_disk.set_faults(DiskFaults::default());
        time::sleep(Duration::from_secs(6)).await;
        assert_eq!(truncate(&fixture, 1), 4);
        wait_for_copy().await;
        assert_eq!((truncate(&fixture, 1), strays(&fixture)), (1, 1));
    });
}

#[test]
fn follower_quarantines_all_later_batches_when_base_offset_is_corrupt() {
    for corrupt in 2..5 {
        run(move || async move {
            let fixture = Fixture::leading(&[1]).await;
            let log_file = "orders-0/00000000000000000000.log";
            for _ in 0..6 {
                append(&fixture.partition, &[0; 400_000], Acks::None).unwrap();
            }
            let size = fixture.sim_disk.written(log_file).unwrap().len() / 6;
            // The segment caches the positions of its last 128 batches.
            (0..128).for_each(|_| drop(fixture.append(Acks::None).unwrap()));
            fixture.update(3, 1, 1, &[3]);
            let flip = FileCorruption::FlipBit { position: (corrupt * size + 3) as u64, bit: 0 };
            assert!(fixture.sim_disk.corrupt(log_file, flip));
            assert_eq!(truncate(&fixture, 1), 134, "the quarantine copy is in progress");
            wait_for_copy().await;
            let files = fixture.sim_disk.files();
            let copies = files.iter().filter(|path| path.contains("-stray/") && path.ends_with(".log"));
            let copied: usize = copies.map(|path| fixture.sim_disk.written(path).unwrap().len()).sum();
            assert!(copied >= 5 * size, "{copied} bytes were copied when batch {corrupt} is corrupt");
        });
    }
}
