//! Tests of unclean recovery, from the reports of the brokers to the elected leader.

mod histories;

use super::candidates::{Candidate, LogCondition, ends_before, most_complete};
use crate::control::fixture::{Fixture, TIMEOUT, line};
use crate::control::operations::ElectLeaders;
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use protocol::internal::{LogExtent, with_removed_logs};
use protocol::messages::ElectLeadersRequest;

/// Crashes and re-registers three brokers in turn, then unfences those in `unfenced`. All are in the LastKnownELR,
/// unless `configs` lower the minimum ISR.
fn crashed(configs: &[(&str, &str)], unfenced: &[i32]) -> Fixture {
    let mut fixture = Fixture::with_brokers(&[("min.insync.replicas", "3")], 3);
    fixture.topic("orders", &[&[1, 2, 3]], configs);
    (1..=3).for_each(|id| fixture.restart(id, 2, None));
    unfenced.iter().for_each(|id| drop(fixture.send_heartbeat(*id)));
    assert_eq!(leader(&fixture), None);
    fixture
}

fn leader(fixture: &Fixture) -> Option<i32> {
    fixture.partition("orders").leader.map(|leader| leader.0)
}

/// Sends the reports in order and returns the leader after each one.
fn leaders_after(fixture: &mut Fixture, reports: &[(i32, (i32, i64))]) -> Vec<Option<i32>> {
    let report = |(id, log_end): &(i32, (i32, i64))| {
        assert_eq!(fixture.report_log_end(*id, "orders", *log_end), ErrorCode::None);
        leader(fixture)
    };
    reports.iter().map(report).collect()
}

#[test]
fn recovery_elects_most_complete_replica_after_all_report() {
    let leaders = |ends: [(i32, i64); 3]| {
        let reports: Vec<_> = (1..=3).zip(ends).collect();
        leaders_after(&mut crashed(&[], &[1, 2, 3]), &reports)
    };
    assert_eq!(leaders([(0, 10), (0, 30), (0, 20)]), [None, None, Some(2)]);
    assert_eq!(leaders([(2, 10), (0, 30), (1, 20)]), [None, None, Some(2)], "the longest member wins in any epoch");
    assert_eq!(leaders([(0, 10), (0, 10), (0, 10)]), [None, None, Some(1)], "the preferred replica wins a tie");
    assert_eq!(
        leaders([(0, 10), (-1, 30), (-1, 0)]),
        [None, None, Some(2)],
        "a log emptied by retention is ranked by its end offset"
    );
}

/// Like [`crashed`], but broker 1 is not in the LastKnownELR.
fn crashed_without_broker_1(unfenced: &[i32]) -> Fixture {
    let fixture = crashed(&[("min.insync.replicas", "2")], unfenced);
    assert_eq!(line(fixture.partition("orders")), "leader none epoch 3  last 2,3");
    fixture
}

#[test]
fn recovery_waits_three_seconds_after_last_member_for_other_replica() {
    let mut fixture = crashed_without_broker_1(&[2, 3]);
    assert_eq!(leaders_after(&mut fixture, &[(2, (0, 20))]), [None]);
    fixture.now = fixture.now.plus(60_000);
    assert_eq!(leaders_after(&mut fixture, &[(2, (0, 20))]), [None]);
    for (wait_ms, expected) in [(0, None), (2_999, None), (1, Some(2))] {
        fixture.now = fixture.now.plus(wait_ms);
        assert_eq!(leaders_after(&mut fixture, &[(3, (0, 10))]), [expected]);
    }
}

#[test]
fn recovery_does_not_wait_for_other_replica_that_has_reported_and_stopped() {
    let mut fixture = crashed_without_broker_1(&[2, 3]);
    assert_eq!(leaders_after(&mut fixture, &[(1, (0, 21)), (2, (0, 20)), (3, (0, 10))]), [None; 3]);
    fixture.now = fixture.now.plus(3_000);
    assert_eq!(leaders_after(&mut fixture, &[(3, (0, 10))]), [Some(2)]);
}

#[test]
fn members_stay_in_last_known_elr_unless_election_was_forced() {
    for (strategy, members) in [("Balanced", 2), ("Aggressive", 0)] {
        let mut fixture = crashed(&[("unclean.recovery.strategy", strategy)], &[1, 2, 3]);
        assert_eq!(leaders_after(&mut fixture, &[(1, (0, 10)), (2, (0, 20)), (3, (0, 10))]), [None, None, Some(2)]);
        assert_eq!(fixture.partition("orders").last_known_elr.len(), members, "{strategy}");
    }
}

#[test]
fn recovery_elects_other_replica_only_when_it_continues_longest_member() {
    for (epoch_start, elected) in [(10, 1), (9, 3)] {
        let mut fixture = crashed_without_broker_1(&[1, 2, 3]);
        let (tp, _) = fixture.image.partitions().next().unwrap();
        leaders_after(&mut fixture, &[(2, (0, 5)), (3, (0, 10))]);
        let epochs = vec![(LeaderEpoch(0), Offset(0)), (LeaderEpoch(1), Offset(epoch_start))];
        let log = LogExtent { last_epoch: Some(LeaderEpoch(1)), end: Offset(20), epochs, ..LogExtent::default() };
        fixture.report_extent(1, tp, log);
        assert_eq!(leader(&fixture), Some(elected));
    }
}

#[test]
fn log_from_before_unclean_election_loses_against_member_with_later_records() {
    fn log(leader_epoch: Option<i32>, start: i64, end: i64) -> LogExtent {
        let last_epoch = leader_epoch.map(LeaderEpoch);
        let epochs = last_epoch.map(|epoch| (epoch, Offset(start))).into_iter().collect();
        LogExtent { last_epoch, end: Offset(end), epochs, high_watermark: Offset(end) }
    }
    fn candidate(log: &LogExtent, is_member: bool) -> Candidate<'_> {
        Candidate {
            broker_id: BrokerId(is_member.into()),
            is_member,
            predates_unclean_election: ends_before(log, LeaderEpoch(5), is_member),
            is_electable: true,
            condition: LogCondition::Intact,
            log: Some(log),
        }
    }
    let member_wins = |member: LogExtent, other: LogExtent| {
        most_complete(&[candidate(&member, true), candidate(&other, false)]).unwrap().is_member
    };

    assert!(member_wins(log(Some(5), 50, 60), log(None, 100, 100)));
    assert!(member_wins(log(None, 60, 60), log(Some(4), 80, 100)));
    assert!(!member_wins(log(None, 60, 60), log(Some(5), 80, 100)), "the other log has followed the election");
    assert!(!member_wins(log(Some(4), 0, 50), log(None, 100, 100)), "nothing was written since the election");
    assert!(!member_wins(log(None, 0, 0), log(None, 100, 100)), "an empty disk never wins");

    let emptied = log(None, 60, 60);
    let complete = log(Some(4), 60, 100);
    let damaged = Candidate { condition: LogCondition::Damaged, ..candidate(&emptied, true) };
    assert!(!most_complete(&[damaged, candidate(&complete, false)]).unwrap().is_member);
}

#[test]
fn recovery_waits_for_all_replicas_when_member_has_lost_synced_records() {
    for loss in ["damaged", "removed", "unregistered"] {
        let mut fixture = crashed_without_broker_1(&[1, 3]);
        let (tp, _) = fixture.image.partitions().next().unwrap();
        let code = match loss {
            "damaged" => fixture.report_damage(2, tp),
            "removed" => fixture.report_placeholder(2, tp),
            _ => fixture.unregister(2),
        };
        assert_eq!(code, ErrorCode::None);
        leaders_after(&mut fixture, &[(3, (0, 5))]);
        fixture.now = fixture.now.plus(60_000);
        assert_eq!(leaders_after(&mut fixture, &[(3, (0, 5)), (1, (0, 10))]), [None, Some(1)], "{loss}");
    }
}

#[test]
fn last_known_elr_lasts_until_isr_has_minimum_size() {
    let mut fixture = Fixture::with_brokers(&[("min.insync.replicas", "2")], 3);
    fixture.topic("orders", &[&[1, 2, 3]], &[]);
    fixture.restart(3, 2, None);
    fixture.restart(2, 2, None);
    assert_eq!(line(fixture.partition("orders")), "leader 1 epoch 0  isr 1  last 2");
    fixture.send_heartbeat(3);
    fixture.isr("orders", &[1, 3]);
    assert_eq!(line(fixture.partition("orders")), "leader 1 epoch 0  isr 1,3");
}

#[test]
fn recovery_waits_when_most_complete_replica_is_fenced() {
    let mut fixture = crashed(&[], &[1, 2]);
    assert_eq!(leaders_after(&mut fixture, &[(1, (0, 10)), (2, (0, 20)), (3, (0, 30))]), [None; 3]);
    fixture.send_heartbeat(3);
    assert_eq!(leaders_after(&mut fixture, &[(1, (0, 10))]), [Some(3)]);
}

#[test]
fn recovery_does_not_elect_empty_adding_replica() {
    let mut fixture = Fixture::with_brokers(&[], 3);
    fixture.topic("orders", &[&[1, 2]], &[]);
    assert_eq!(fixture.reassign("orders", Some(&[3]), true).0, ErrorCode::None);
    [1, 2].iter().for_each(|id| fixture.restart(*id, 2, None));
    assert_eq!(leaders_after(&mut fixture, &[(1, (0, 20)), (2, (0, 10)), (3, (-1, 0))]), [None; 3]);
    fixture.send_heartbeat(2);
    assert_eq!(leaders_after(&mut fixture, &[(2, (0, 10))]), [None]);
    fixture.send_heartbeat(1);
    assert_eq!(leaders_after(&mut fixture, &[(1, (0, 20))]), [Some(1)]);
}

#[test]
fn recovery_ignores_reports_from_earlier_leader_epoch() {
    let mut fixture = crashed(&[], &[1, 2, 3]);
    assert_eq!(leaders_after(&mut fixture, &[(1, (0, 10)), (2, (0, 30)), (3, (0, 20))]), [None, None, Some(2)]);
    (1..=3).for_each(|id| fixture.restart(id, 3, None));
    (1..=3).for_each(|id| drop(fixture.send_heartbeat(id)));
    assert_eq!(leaders_after(&mut fixture, &[(1, (2, 40)), (3, (2, 50)), (2, (2, 45))]), [None, None, Some(3)]);
}

#[test]
fn recovery_waits_for_absent_broker_until_unregistered() {
    let mut fixture = crashed(&[], &[1, 2]);
    assert_eq!(leaders_after(&mut fixture, &[(1, (0, 10)), (2, (0, 20))]), [None, None]);
    fixture.unregister(3);
    assert_eq!(leaders_after(&mut fixture, &[(1, (0, 10))]), [Some(2)]);
}

#[test]
fn recovery_waits_for_replica_without_usable_log() {
    let mut fixture = crashed(&[], &[1, 2, 3]);
    assert_eq!(leaders_after(&mut fixture, &[(1, (-1, -1)), (2, (0, 10)), (3, (0, 20))]), [None; 3]);
    assert_eq!(leaders_after(&mut fixture, &[(1, (0, 30))]), [Some(1)]);
}

#[test]
fn recovery_does_not_wait_for_removed_log_of_replica_that_is_no_member() {
    let mut fixture = crashed_without_broker_1(&[1, 2, 3]);
    let (tp, _) = fixture.image.partitions().next().unwrap();
    fixture.report_removed_log(1, tp);
    assert_eq!(leaders_after(&mut fixture, &[(2, (0, 20)), (3, (0, 10))]), [None, Some(2)]);
}

#[test]
fn recovery_waits_for_removed_logs_of_members_unless_another_is_intact() {
    let mut fixture = crashed_without_broker_1(&[1, 2, 3]);
    let (tp, _) = fixture.image.partitions().next().unwrap();
    fixture.report_removed_log(2, tp);
    fixture.report_removed_log(3, tp);
    assert_eq!(leaders_after(&mut fixture, &[(1, (0, 5)), (3, (0, 10))]), [None, Some(3)]);
}

/// Crashes the only replica of a partition, and starts it without the log.
fn only_replica_without_log() -> (Fixture, TopicPartition) {
    let mut fixture = Fixture::with_brokers(&[], 1);
    fixture.topic("orders", &[&[1]], &[]);
    let (tp, _) = fixture.image.partitions().next().unwrap();
    fixture.fence(1);
    fixture.wait(TIMEOUT);
    fixture.decide(with_removed_logs(fixture.registration(1, 2, None), &[tp]));
    fixture.send_heartbeat(1);
    fixture.report_removed_log(1, tp);
    assert_eq!(leader(&fixture), None);
    (fixture, tp)
}

#[test]
fn only_replica_without_log_leads_when_log_returns() {
    let (mut fixture, _) = only_replica_without_log();
    fixture.restart(1, 3, None);
    fixture.send_heartbeat(1);
    assert_eq!(leader(&fixture), None);
    assert_eq!(leaders_after(&mut fixture, &[(1, (0, 20))]), [Some(1)]);
}

#[test]
fn only_replica_without_log_leads_when_operator_forces_election() {
    let (mut fixture, tp) = only_replica_without_log();
    fixture.now = fixture.now.plus(60_000);
    fixture.report_removed_log(1, tp);
    assert_eq!(leader(&fixture), None);
    let request = ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None);
    fixture.decide(ElectLeaders { request, version: 2 });
    assert_eq!(leader(&fixture), Some(1));
}

#[test]
fn recovery_waits_for_log_behind_placeholder_until_operator_forces_election() {
    let mut fixture = crashed_without_broker_1(&[1, 2, 3]);
    let (tp, _) = fixture.image.partitions().next().expect("the topic has one partition");
    fixture.report_placeholder(1, tp);
    assert_eq!(leaders_after(&mut fixture, &[(2, (0, 20)), (3, (0, 10))]), [None; 2]);
    fixture.now = fixture.now.plus(60_000);
    assert_eq!(leaders_after(&mut fixture, &[(2, (0, 20))]), [None]);
    let request = ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None);
    fixture.decide(ElectLeaders { request, version: 2 });
    assert_eq!(leader(&fixture), Some(2));
}

#[test]
fn recovery_waits_when_directory_of_most_complete_replica_fails() {
    let mut fixture = crashed(&[], &[1, 2]);
    let orders = fixture.partition("orders").directories[2].0;
    let other = uuid::Uuid::from_u128(9_999);
    fixture.now = fixture.now.plus(TIMEOUT);
    let request = fixture.registration(3, 3, None).with_log_dirs(vec![orders, other]);
    fixture.decide(request);
    assert_eq!(leaders_after(&mut fixture, &[(1, (0, 10)), (3, (0, 30))]), [None; 2]);
    fixture.send_heartbeat(3);
    let request = fixture.heartbeat_request(3).with_offline_log_dirs(vec![orders]);
    fixture.send(request);
    assert_eq!(leaders_after(&mut fixture, &[(2, (0, 20))]), [None]);
}

#[test]
fn operator_election_requires_reports_from_all_active_replicas() {
    let mut fixture = crashed(&[], &[1, 2]);
    let elect = |fixture: &mut Fixture| {
        let request = ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None);
        fixture.decide(ElectLeaders { request, version: 2 });
        leader(fixture)
    };
    assert_eq!(elect(&mut fixture), None);
    leaders_after(&mut fixture, &[(1, (0, 10))]);
    fixture.now = fixture.now.plus(3_600_000);
    assert_eq!(elect(&mut fixture), None, "broker 2 is active and has not reported");
    leaders_after(&mut fixture, &[(2, (0, 20))]);
    assert_eq!(elect(&mut fixture), Some(2));
}

#[test]
fn aggressive_recovery_does_not_wait_for_fenced_broker() {
    for aggressive in [("unclean.leader.election.enable", "true"), ("unclean.recovery.strategy", "Aggressive")] {
        let mut fixture = crashed(&[aggressive], &[1, 2]);
        assert_eq!(leaders_after(&mut fixture, &[(1, (0, 20)), (2, (0, 10))]), [None, Some(1)]);
    }
}

#[test]
fn operator_election_chooses_most_complete_active_replica() {
    let mut fixture = crashed(&[("unclean.recovery.strategy", "none")], &[1, 2, 3]);
    assert_eq!(leaders_after(&mut fixture, &[(1, (0, 10)), (2, (0, 20)), (3, (0, 15))]), [None; 3]);
    let request = ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None);
    fixture.decide(ElectLeaders { request, version: 2 });
    assert_eq!(leader(&fixture), Some(2));
}

#[test]
fn recovery_ignores_reports_from_earlier_broker_epoch() {
    let mut fixture = crashed(&[], &[1, 2, 3]);
    leaders_after(&mut fixture, &[(1, (0, 30)), (2, (0, 20))]);
    fixture.restart(1, 3, None);
    fixture.send_heartbeat(1);
    assert_eq!(leaders_after(&mut fixture, &[(3, (0, 10)), (1, (0, 10))]), [None, Some(2)]);
}

#[test]
fn balanced_recovery_waits_for_fenced_elr_member_after_all_report() {
    let mut fixture = Fixture::with_brokers(&[], 2);
    fixture.topic("orders", &[&[1, 2]], &[]);
    [1, 2].into_iter().for_each(|id| fixture.fence(id));
    fixture.send_heartbeat(1);
    assert_eq!(leaders_after(&mut fixture, &[(1, (0, 30)), (2, (0, 20))]), [None; 2]);
}

#[test]
fn recovery_waits_for_missing_directory_until_it_returns() {
    let mut fixture = crashed(&[], &[1, 2]);
    fixture.wait(TIMEOUT);
    fixture.decide(fixture.registration(3, 3, None).with_log_dirs(vec![uuid::Uuid::from_u128(9_999)]));
    assert_eq!(leaders_after(&mut fixture, &[(1, (0, 10)), (2, (0, 20))]), [None; 2]);
    fixture.send_heartbeat(3);
    assert_eq!(leaders_after(&mut fixture, &[(3, (-1, -1)), (1, (0, 10))]), [None; 2]);
    fixture.restart(3, 4, None);
    fixture.send_heartbeat(3);
    assert_eq!(leaders_after(&mut fixture, &[(3, (0, 30))]), [Some(3)]);
}

#[test]
fn aggressive_recovery_stops_waiting_for_active_broker_after_three_seconds() {
    let mut fixture = crashed(&[("unclean.recovery.strategy", "Aggressive")], &[1, 2]);
    for (wait_ms, expected) in [(0, None), (2_999, None), (1, Some(1))] {
        fixture.wait(wait_ms);
        assert_eq!(leaders_after(&mut fixture, &[(1, (0, 10))]), [expected]);
    }
}

#[test]
fn disabled_recovery_elects_no_leader_after_restore() {
    let mut fixture = crashed(&[("unclean.recovery.strategy", "none")], &[1, 2, 3]);
    fixture.control.recoveries.record_restore(fixture.now);
    assert_eq!(leaders_after(&mut fixture, &[(1, (0, 10)), (2, (0, 20)), (3, (0, 15))]), [None; 3]);
}

#[test]
fn operator_election_chooses_any_active_replica_when_none_has_log() {
    let mut fixture = crashed(&[], &[2]);
    leaders_after(&mut fixture, &[(2, (-1, -1))]);
    let request = ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None);
    fixture.decide(ElectLeaders { request, version: 2 });
    assert_eq!(leader(&fixture), Some(2));
}
