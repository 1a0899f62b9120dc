//! Pure. The deadlines of a transaction, each counted from its cause while other faults go on:
//!
//! - The coordinator aborts an ongoing transaction within its timeout.
//! - A decided transaction is complete soon, if its partitions and that of its coordinator can commit.
//! - Once all markers of its current coordinator are committed it needs only the leaders, however slow their followers
//!   are. A new coordinator writes the markers again.
//!
//! A transactional id whose stored records the faults have destroyed is excused.
//!
//! All ids are excused once `__transaction_state` has a batch whose contents the checker does not know, after a failed
//! write. Each deadline has a few seconds of slack, and starts again after a fault on a node that it needs.

use super::Schedule;
use crate::{
    invariants::{Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::{Guarantee, Slack},
    time::SimTime,
};
use collections::SortedMap;
use metadata::image::Image;
use protocol::ids::{BrokerId, CoordinatorEpoch, TopicPartition};
use std::time::Duration;
use transactions::{
    metadata::{TransactionMetadata, TransactionState},
    record::TransactionalId,
};

/// A transaction in one of its states.
struct Phase {
    began_at: SimTime,
    /// When a marker of its producer was committed in each partition, and the marker's coordinator epoch.
    markers: SortedMap<TopicPartition, (SimTime, CoordinatorEpoch)>,
}

/// Detects transactions that stay in a state for longer than the parties that they need can explain.
pub const INVARIANT: Invariant = Invariant {
    name: "transactions_meet_deadlines",
    description: "an abandoned transaction is aborted within its timeout, and a decided one is complete soon",
    tier: Tier::Promptness,
    needs: &[Guarantee::KnownWrites, Guarantee::TransactionState],
    ..Invariant::stateful::<TransactionsMeetDeadlines>(&[EventKind::Replica, EventKind::Exchange])
};

#[derive(Default)]
struct TransactionsMeetDeadlines {
    schedule: Schedule,
    phases: SortedMap<TransactionalId, Phase>,
}

impl Phase {
    /// Returns the time since which the coordinator of `log` has had all that it needs to complete the transaction.
    fn completable_since(&self, ledger: &Ledger, log: TopicPartition, stored: &TransactionMetadata) -> Option<SimTime> {
        let leader = |tp| ledger.metadata.image.partition(tp)?.leader;
        let coordinator = leader(log)?;
        let all_marked_at = ledger
            .metadata
            .partitions_of(stored)
            .map(|tp| self.marked_at(ledger, log, tp))
            .max()
            .unwrap_or(SimTime::NEVER);
        let mut since = self.began_at.max(ledger.availability().committing_since(log).min(all_marked_at));
        since = since.max(ledger.availability().writable_since(log));
        for tp in ledger.metadata.partitions_of(stored) {
            let marked_at = self.marked_at(ledger, log, tp).max(ledger.availability().writable_since(tp));
            let parties = [coordinator, leader(tp)?];
            if !parties.iter().all(|broker| has_known_leaders(ledger, *broker, [log, tp])) {
                return None;
            }
            runtime::mark!(
                marked_at == SimTime::NEVER && is_overdue_behind_read_only_replica(ledger, tp, since),
                "an overdue transaction waits for a read-only member of the ISR"
            );
            since = since.max(ledger.availability().committing_since(tp).min(marked_at));
            since = ledger.undisturbed(since).on(&parties).since;
        }
        Some(since)
    }

    /// Returns when the marker of the current coordinator of `log` was committed in `tp`, or [`SimTime::NEVER`].
    fn marked_at(&self, ledger: &Ledger, log: TopicPartition, tp: TopicPartition) -> SimTime {
        let current = ledger.metadata.image.partition(log).map(|state| state.leader_epoch.0);
        self.markers.get(&tp).filter(|(_, epoch)| Some(epoch.0) == current).map_or(SimTime::NEVER, |(at, _)| *at)
    }
}

/// Returns whether only a read-only member of the ISR explains why a partition has not committed a marker in time.
fn is_overdue_behind_read_only_replica(ledger: &Ledger, tp: TopicPartition, since: SimTime) -> bool {
    let Some(state) = ledger.metadata.image.partition(tp) else { return false };
    let is_read_only = |id: &BrokerId| ledger.nodes.replica(*id, tp).is_some_and(|replica| !replica.damaged.is_empty());
    if !state.isr.iter().any(is_read_only) {
        return false;
    }

    ledger.undisturbed(since).with_writes(tp).on(&state.isr).exceeds(Duration::ZERO).is_some()
}

/// Returns whether a broker has known the current leaders of these partitions for as long as a deadline's slack.
fn has_known_leaders(ledger: &Ledger, broker: BrokerId, partitions: [TopicPartition; 2]) -> bool {
    let epochs = |image: &Image| partitions.map(|tp| image.partition(tp).map(|state| state.leader_epoch));
    ledger.availability().image_when(broker, ledger.now.saturating_sub(ledger.slack(Slack::Replication))).map(epochs)
        == Some(epochs(&ledger.metadata.image))
}

impl TransactionsMeetDeadlines {
    fn check_deadlines(&self, ledger: &Ledger) -> Verdict {
        for (id, phase) in &self.phases {
            let Some((stored, log)) = ledger.transactions.get(id).zip(ledger.metadata.transaction_partition(id)) else {
                continue;
            };
            // The next state may wait for a slow follower. Its own deadline starts when it is committed.
            let late = match stored.state {
                _ if !ledger.transactions.is_in_committed_state(id) => None,
                TransactionState::Ongoing => {
                    let timeout = Duration::from_millis(stored.timeout_ms.unsigned_abs().into());
                    ledger.undisturbed(phase.began_at).with_commits(log).exceeds(timeout)
                }
                _ => phase
                    .completable_since(ledger, log, stored)
                    .and_then(|since| ledger.undisturbed(since).exceeds(Duration::ZERO)),
            };
            if let Some(late) = late {
                INVARIANT.judge(
                    ledger,
                    fail!(transaction(id), "the transaction of {id} has stayed {} {late}", stored.state),
                )?;
            }
        }
        Ok(())
    }
}

impl Check for TransactionsMeetDeadlines {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        for change in &ledger.transactions.newly_committed {
            let [before, after] =
                [&change.before, &change.after].map(|it| it.as_ref().map(|it| (it.state, it.producer)));
            if !change.after.as_deref().is_some_and(crate::ledger::is_in_progress) {
                self.phases.remove(&change.id);
            } else if before != after {
                self.phases.insert(change.id.clone(), Phase { began_at: observed.at, markers: SortedMap::new() });
            }
        }
        for (tp, batch) in &ledger.committed.new_batches {
            let Some(marker) = batch.marker() else { continue };
            let has_producer = |id: &str| ledger.transactions.get(id).is_some_and(|it| it.producer == batch.producer());
            for (_, phase) in self.phases.iter_mut().filter(|(id, _)| has_producer(id)) {
                phase.markers.insert(*tp, (observed.at, marker.coordinator_epoch));
            }
        }
        if self.schedule.is_due(ledger) { self.check_deadlines(ledger) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::ClusterEvent,
        invariants::fixture::{Fixture, STATE_PARTITION, assert_violation, fetch, orders, producer, transaction},
    };
    use protocol::transaction::TRANSACTION_STATE_TOPIC;

    #[test]
    fn check_fails_when_transaction_outlasts_timeout_with_undisturbed_coordinator() {
        let verdict = |down, seconds| {
            let fixture = Fixture::new(INVARIANT).coordinator(TRANSACTION_STATE_TOPIC);
            let fixture = fixture.stored(TransactionState::Ongoing, producer(1, 0));
            let fixture = fixture.inject(ClusterEvent::Crashed { broker: down, power: false });
            fixture.wait(seconds).exchange(1, fetch(orders().topic_id)).verdict
        };
        assert_eq!(verdict(4, 5), Ok(()));
        assert_violation(verdict(4, 30), "has stayed Ongoing");
        assert_eq!(verdict(2, 30), Ok(()));
    }

    #[test]
    fn marker_of_earlier_coordinator_does_not_count() {
        let ledger = Fixture::new(INVARIANT).coordinator(TRANSACTION_STATE_TOPIC).ledger;
        let marked_at = |epoch| {
            let phase = Phase {
                began_at: SimTime::START,
                markers: [(orders(), (SimTime::from_millis(7), CoordinatorEpoch(epoch)))].into(),
            };
            phase.marked_at(&ledger, STATE_PARTITION, orders())
        };
        assert_eq!([0, -1].map(marked_at), [SimTime::from_millis(7), SimTime::NEVER]);
    }

    #[test]
    fn deadline_ends_when_uncommitted_records_lead_back_to_committed_state() {
        let fixture = Fixture::new(INVARIANT).coordinator(TRANSACTION_STATE_TOPIC);
        let fixture = fixture.stored(TransactionState::Ongoing, producer(1, 0)).wait(1);
        let state = |state| Some(transaction(state, producer(1, 0)));
        let fixture = fixture.written(1, "payments", state(TransactionState::CompleteAbort));
        let fixture = fixture.written(2, "payments", state(TransactionState::Ongoing));
        assert_eq!(fixture.wait(30).exchange(1, fetch(orders().topic_id)).verdict, Ok(()));
    }
}
