//! Tests of when a leader commits inherited records, together with the ranking of logs in unclean recovery.

use super::*;
use protocol::internal::{LogExtent, abandon};

/// Returns the leader of brokers 1 and 2 in `leader_epoch`. `log` has the leader epoch of each record.
fn elected(leader_epoch: i32, log: &[i32], high_watermark: usize) -> Fixture {
    replica(&[1, 2], log.len() as i64, high_watermark as i64).inherits(leader_epoch, log, &[1, 2])
}

impl Fixture {
    fn inherits(mut self, leader_epoch: i32, log: &[i32], isr: &[i32]) -> Self {
        self = self.metadata(1, leader_epoch, 0, isr);
        self.state.inherit(|offset| Some(LeaderEpoch(log[offset.0 as usize])));
        self.trace.clear();
        self.durable(leader_epoch)
    }
}

#[test]
fn leader_needs_no_controller_after_one_failover_or_without_uncommitted_records() {
    assert_eq!(elected(3, &[0, 2], 1).fetched(2, 2).trace, "-> high_watermark 2\n");
    assert_eq!(elected(3, &[0, 0], 2).fetched(2, 2).trace, "");
}

#[test]
fn record_from_before_skipped_epoch_is_committed_by_controller_or_by_own_record() {
    let proposed = || elected(2, &[0, 0], 0).fetched(2, 1).fetched(2, 2);
    assert_eq!(proposed().trace, "-> propose 1,2\n");
    assert_eq!(proposed().committed(1).trace, "-> propose 1,2\n-> high_watermark 2\n");
    assert_eq!(proposed().appended(3).fetched(2, 3).trace, "-> propose 1,2\n-> high_watermark 3\n");
}

#[test]
fn record_of_unknown_epoch_counts_as_from_before_skipped_one() {
    let mut leader = elected(2, &[0, 0], 0);
    leader.state.inherit(|offset| (offset > Offset::ZERO).then_some(LeaderEpoch(0)));
    assert_eq!(leader.fetched(2, 2).trace, "-> propose 1,2\n");
}

#[test]
fn only_replica_commits_inherited_records_at_once() {
    assert_eq!(replica(&[1], 1, 0).inherits(2, &[0], &[1]).trace, "-> high_watermark 1\n-> propose 1\n");
}

#[test]
fn epochs_are_not_abandoned_below_min_isr_or_by_isr_change() {
    let expanded = replica(&[1, 2], 1, 0).min_isr(2).inherits(2, &[0], &[1]).fetched(2, 1).committed(1);
    assert_eq!(expanded.trace, "-> propose 1,2\n-> propose 1,2\n");
    assert_eq!(expanded.committed(2).state.high_watermark(), Offset(1));
}

#[test]
fn abandonment_is_proposed_again_until_controller_accepts_it_in_this_epoch() {
    let proposed = || elected(2, &[0], 0).fetched(2, 1);
    assert_eq!(proposed().rejected(ErrorCode::RequestTimedOut).trace, "-> propose 1,2\n-> Retry\n");
    assert_eq!(proposed().ineligible().trace, "-> propose 1,2\n");
    assert_eq!(proposed().ineligible().at(1).tick().trace, "-> propose 1,2\n-> propose 1,2\n");
    assert_eq!(proposed().inherits(4, &[0], &[1, 2]).committed(1).fetched(2, 1).trace, "-> propose 1,2\n");
}

/// A partition after some leader epochs. A log is the leader epoch of each of its records.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct History {
    /// Every log that a replica can report, also after a power loss or from a backup.
    logs: SortedSet<Vec<i32>>,
    committed: Vec<i32>,
    /// The start and the end of each range of epochs that the controller has stored.
    skipped: Vec<(LeaderEpoch, LeaderEpoch)>,
}

impl History {
    /// Returns each state in which a leader with the log `inherited` can leave `epoch`.
    fn after_leader(&self, epoch: i32, inherited: &[i32], high_watermark: usize) -> Vec<Self> {
        let mut outcomes = Vec::new();
        for log in [inherited.to_vec(), [inherited, &[epoch]].concat()] {
            for replicated in self.committed.len()..=log.len() {
                let commit = |next: &mut Self, leader: &Fixture| {
                    next.committed = log[..self.committed.len().max(leader.state.high_watermark().0 as usize)].to_vec();
                    next.clone()
                };
                let leader =
                    elected(epoch, inherited, high_watermark).appended(log.len() as i64).fetched(2, replicated as i64);
                let mut next = self.clone();
                next.logs.insert(log.clone());
                outcomes.push(commit(&mut next, &leader));
                if let Some(last) = leader.proposal.as_ref().and_then(|proposal| proposal.inherited_epoch) {
                    next.skipped.push((last.next(), LeaderEpoch(epoch)));
                    // The response may be lost.
                    outcomes.push(next.clone());
                    outcomes.push(commit(&mut next, &leader.committed(1)));
                }
            }
        }
        outcomes
    }

    fn assert_complete_logs_win(&self) {
        let extent = |log: &[i32]| {
            let mut epochs: Vec<_> = log.iter().zip(0..).map(|(epoch, at)| (LeaderEpoch(*epoch), Offset(at))).collect();
            epochs.dedup_by_key(|(epoch, _)| *epoch);
            let (last_epoch, end) = (log.last().copied().map(LeaderEpoch), Offset(log.len() as i64));
            // The checkpoint may be later than the log.
            let high_watermark = end.min(Offset(self.committed.len() as i64));
            LogExtent { last_epoch, end, epochs, high_watermark, ..LogExtent::default() }
        };
        let mut abandoned = Vec::new();
        self.skipped.iter().for_each(|(start, end)| abandon(&mut abandoned, *start..*end));
        let (complete, others): (Vec<_>, Vec<_>) = self.logs.iter().partition(|log| log.starts_with(&self.committed));
        for (log, other) in complete.iter().flat_map(|log| others.iter().map(move |other| (log, other))) {
            let order = extent(log).compare(&extent(other), &abandoned);
            assert!(order.is_gt(), "{other:?} is elected before {log:?} and loses {:?}: {abandoned:?}", self.committed);
        }
    }
}

#[test]
fn log_with_all_committed_records_wins_after_every_history_of_six_leaders() {
    let logs = [vec![], vec![0], vec![0, 0]].into();
    let mut histories = SortedSet::from([History { logs, committed: Vec::new(), skipped: Vec::new() }]);
    for epoch in 1..6 {
        for history in std::mem::take(&mut histories) {
            for log in history.logs.iter().filter(|log| log.starts_with(&history.committed)) {
                let high_watermarks = 0..=history.committed.len();
                histories.extend(high_watermarks.flat_map(|known| history.after_leader(epoch, log, known)));
            }
        }
        histories.iter().for_each(History::assert_complete_logs_win);
    }
    assert!(histories.iter().any(|history| history.skipped.len() > 2));
}
