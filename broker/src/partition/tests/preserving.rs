//! Records that a follower truncates although they may have been acknowledged.

use super::*;
use crate::partition::copying::FromLeader;
use crate::partition::state::Cut;
use metadata::record::{LeaderRecoveryState, Record};
use protocol::ids::DirectoryId;
use runtime::simulation::disk::Faults;

/// A follower in leader epoch 1 that has four records, of which two are committed as far as it knows.
async fn follower() -> Bench {
    let (leader, follower) = (Bench::leading(&[1, 2]).await, Bench::new(2).await);
    (0..4).for_each(|_| drop(leader.append(Acks::None).unwrap()));
    follower.update(1, 0, 0, &[1, 2]);
    let asked = follower.partition.follower_position(LeaderEpoch(0)).unwrap();
    let records = leader.fetch(2, 0).records.unwrap().slice.read().unwrap();
    let sent = FromLeader { records: &records, high_watermark: Offset(2), log_start_offset: Offset(0) };
    assert!(follower.partition.append_as_follower(&asked, &sent).unwrap().current);
    follower.update(3, 1, 1, &[3]);
    follower
}

/// Truncates as a fetch's answer says, and answers where the log ends then.
fn truncate(bench: &Bench, to: i64) -> i64 {
    let asked = bench.partition.follower_position(LeaderEpoch(1)).unwrap();
    bench.partition.truncate(&asked, |_| Cut::To(Offset(to))).unwrap();
    bench.partition.standing().log_end_offset.0
}

fn strays(bench: &Bench) -> usize {
    bench.platter.files().iter().filter(|path| path.contains("-stray/") && path.ends_with(".log")).count()
}

async fn a_while() {
    time::sleep(Duration::from_millis(300)).await;
}

#[test]
fn follower_sets_committed_records_aside_before_it_truncates_them() {
    run(|| async {
        let bench = follower().await;
        assert_eq!(truncate(&bench, 1), 4, "they are being copied");
        assert!(bench.partition.fetch_pause().is_some());
        a_while().await;
        assert_eq!((bench.partition.fetch_pause(), strays(&bench)), (None, 1));
        assert_eq!((truncate(&bench, 1), strays(&bench)), (1, 1));
    });
}

#[test]
fn follower_truncates_a_tail_that_nobody_was_promised_at_once() {
    run(|| async {
        let bench = follower().await;
        assert_eq!((truncate(&bench, 2), strays(&bench)), (2, 0));
    });
}

#[test]
fn follower_sets_nothing_aside_when_its_empty_log_restarts_at_a_lower_offset() {
    run(|| async {
        let bench = follower().await;
        // The leader's log starts at 15, inside a batch that starts at 10.
        for start in [Offset(15), Offset(10)] {
            let asked = bench.partition.follower_position(LeaderEpoch(1)).unwrap();
            bench.partition.truncate(&asked, |_| Cut::RestartAt(start)).unwrap();
            a_while().await;
            assert_eq!((bench.partition.standing().log_end_offset, strays(&bench)), (start, 0));
        }
    });
}

#[test]
fn after_an_unclean_election_every_record_may_have_been_acknowledged() {
    run(|| async {
        let bench = follower().await;
        elect_uncleanly(&bench);
        assert_eq!(truncate(&bench, 3), 4);
        a_while().await;
        assert_eq!((truncate(&bench, 3), strays(&bench)), (3, 1));
    });
}

#[test]
fn follower_sets_records_aside_after_an_unclean_election_when_its_last_leader_epoch_is_corrupt() {
    run(|| async {
        let bench = follower().await;
        // As after a recovery that read a flipped bit: the log ends in an epoch that the partition has not reached.
        drop(bench.partition.replica.lock().log.assign_epoch(LeaderEpoch(64), Offset(4)));
        assert_eq!(bench.partition.latest_epoch(), Some(LeaderEpoch(64)));
        elect_uncleanly(&bench);
        assert_eq!(truncate(&bench, 3), 4, "the last record is being copied");
        a_while().await;
        assert_eq!((truncate(&bench, 3), strays(&bench)), (3, 1));
    });
}

#[test]
fn leaving_replica_keeps_records_from_before_an_unclean_election_although_it_followed_the_new_leader() {
    run(|| async {
        let bench = follower().await;
        assert!(!bench.partition.is_worth_keeping());
        elect_uncleanly(&bench);
        assert!(bench.partition.is_worth_keeping());
        let asked = bench.partition.follower_position(LeaderEpoch(1)).unwrap();
        let sent = FromLeader { records: &[], high_watermark: Offset(4), log_start_offset: Offset(0) };
        assert!(bench.partition.append_as_follower(&asked, &sent).unwrap().current);
        assert!(bench.partition.is_worth_keeping(), "the leader may have a gap below the fetch offset");
    });
}

/// Broker 3 is elected uncleanly, in leader epoch 1.
fn elect_uncleanly(bench: &Bench) {
    let mut delta = Delta::new(&bench.context.image.get());
    let (topic_id, partition) = (tp().topic_id, tp().partition);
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
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        leader_recovery_state: LeaderRecoveryState::Recovered,
    });
    delta.apply(&Record::PartitionChange {
        topic_id,
        partition,
        isr: Some(ids(&[3])),
        elr: None,
        last_known_elr: None,
        leader: Some(Some(BrokerId(3))),
        leader_recovery_state: Some(LeaderRecoveryState::Recovering),
        replicas: None,
        adding_replicas: None,
        removing_replicas: None,
    });
    bench.context.image.set(Arc::new(delta.finish().0));
}

#[test]
fn follower_keeps_its_log_while_there_is_no_space_for_a_copy() {
    run(|| async {
        let bench = follower().await;
        bench.platter.set_faults(Faults { no_space: true, ..Faults::default() });
        assert_eq!(truncate(&bench, 1), 4);
        a_while().await;
        assert!(bench.partition.fetch_pause().is_some() && !bench.partition.is_offline());
        bench.platter.set_faults(Faults::default());
        time::sleep(Duration::from_secs(6)).await;
        assert_eq!(truncate(&bench, 1), 4);
        a_while().await;
        assert_eq!((truncate(&bench, 1), strays(&bench)), (1, 1));
    });
}
