//! Pure. After the faults have ended, every transaction is complete within its timeout and 30 seconds, whether or not
//! its producer is alive. The time starts again when a node stops, and does not run while a partition may need an
//! operator. A transaction is excused if the faults destroyed its state, if it waits for a partition whose last copy is
//! corrupt, or if a failed write has left the checker unsure what `__transaction_state` contains.
//!
//! At the end of the run no partition has an open transaction, which would block `read_committed` consumers. This part
//! is skipped for all partitions after a loss that can break transactions, or if the final read of the partitions did
//! not finish.

use crate::{
    event::ClusterEvent,
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, RunEnd, Tier, Verdict},
    ledger::{Entity, Exemption, Guarantee, Slack, is_in_progress},
    time::SimTime,
};
use collections::SortedMap;
use protocol::ids::TopicPartition;
use std::time::Duration;
use transactions::record::TransactionalId;

/// Detects transactions that stay in progress after the faults have ended.
pub const INVARIANT: Invariant = Invariant {
    name: "transactions_end",
    description: "after the faults end, every transaction ends within its timeout, and no partition stays blocked",
    tier: Tier::Promptness,
    needs: &[Guarantee::KnownWrites, Guarantee::TransactionState],
    exceptions: &[Exemption::ExceededTolerance],
    ..Invariant::stateful::<TransactionsEnd>(&[EventKind::Replica, EventKind::Fetch, EventKind::Simulator])
};

#[derive(Default)]
struct TransactionsEnd {
    /// The start and the timeout of each transaction in progress.
    in_progress: SortedMap<TransactionalId, (SimTime, Duration)>,
    /// The time since which no fault has occurred, once the faults are healed.
    healthy_since: Option<SimTime>,
}

/// Returns whether the next step of a transaction needs a partition that accepts no writes, because its leader has
/// the last copy of a batch and that copy is corrupt: the followers cannot get past it, logs are read-only, or its
/// coordinator cannot load it (`docs/failures.md`).
fn waits_for_corrupt_leader(ledger: &Ledger, id: &str) -> bool {
    // A decided transaction needs a marker in each of its partitions.
    if let Some(stored) = ledger.transactions.get(id)
        && stored.state.prepared().is_some()
        && ledger.metadata.partitions_of(stored).any(|tp| is_blocked_by_corruption(ledger, tp))
    {
        return true;
    }
    ledger.metadata.transaction_partition(id).is_some_and(|tp| is_blocked_by_corruption(ledger, tp))
}

fn is_blocked_by_corruption(ledger: &Ledger, tp: TopicPartition) -> bool {
    let Some(state) = ledger.metadata.image.partition(tp) else { return false };
    let is_read_only = |broker| ledger.nodes.replica(broker, tp).is_some_and(|replica| !replica.damaged.is_empty());

    // A read-only follower rejoins the ISR as long as it has all committed offsets, but replicates nothing.
    let writable = state.isr.iter().filter(|broker| !is_read_only(**broker)).count();
    let is_blocked = writable < ledger.replication().effective_min_isr(tp)
        || state.leader.is_some_and(is_read_only)
        || ledger.availability().is_coordinator_loading(tp);
    is_blocked && ledger.replication().has_permanent_loss(tp)
}

impl Check for TransactionsEnd {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let now = observed.at;
        for change in &ledger.transactions.newly_committed {
            match change.after.as_ref().filter(|after| is_in_progress(after)) {
                Some(after) => {
                    let timeout = Duration::from_millis(after.timeout_ms.unsigned_abs().into());
                    self.in_progress.entry(change.id.clone()).or_insert((now, timeout));
                }
                None => {
                    self.in_progress.remove(&change.id);
                }
            }
        }
        match observed.event {
            AnyEvent::Simulator(ClusterEvent::Healed) => self.healthy_since = Some(now),
            AnyEvent::Simulator(ClusterEvent::Crashed { .. } | ClusterEvent::Stopped { .. }) => {
                self.healthy_since = self.healthy_since.map(|_| now);
            }
            _ => {}
        }
        let Some(healthy_since) = self.healthy_since.filter(|_| !self.in_progress.is_empty()) else { return Ok(()) };
        if ledger.guarantees.may_need_operator(&ledger.metadata.image)
            && INVARIANT.grants(ledger, Exemption::ExceededTolerance)
        {
            self.healthy_since = Some(now);
            return Ok(());
        }
        let is_overdue = |(began, timeout): &(SimTime, Duration)| {
            ledger.undisturbed(healthy_since).after(*began).exceeds_by(Slack::Recovery, *timeout).is_some()
        };
        self.in_progress.retain(|id, times| {
            let is_blocked =
                || waits_for_corrupt_leader(ledger, id) && INVARIANT.grants(ledger, Exemption::ExceededTolerance);
            !(is_overdue(times) && (INVARIANT.is_excused(ledger, &Entity::transaction(id)) || is_blocked()))
        });
        match self.in_progress.iter().find(|(_, times)| is_overdue(times)) {
            Some((id, (began, timeout))) => fail!(
                transaction(id),
                "a transaction of {id} has been in progress for {} s, but its timeout is {} ms",
                (now - *began).as_secs(),
                timeout.as_millis()
            ),
            None => Ok(()),
        }
    }

    fn at_end(&mut self, ledger: &mut Ledger, end: &RunEnd) -> Verdict {
        // After a loss, the run does not wait for transactions to end.
        let is_excused = || INVARIANT.is_excused(ledger, &Entity::Cluster);
        match ledger.contents().open_transactions().next().filter(|_| end.drained && !is_excused()) {
            Some((tp, open)) => fail!(
                offset(tp, open.first_offset()),
                "{tp}: the transaction of {} from offset {} never ended",
                open.producer(),
                open.first_offset()
            ),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::Budget,
        invariants::fixture::{Fixture, STATE_PARTITION, assert_violation, in_sync, orders, partition_of, producer},
    };
    use metadata::record::{ConfigResource, Record};
    use protocol::{
        ids::Offset,
        transaction::{TRANSACTION_STATE_TOPIC, TransactionResult},
    };
    use storage::event::LogEvent;
    use transactions::metadata::TransactionState::{CompleteAbort, Ongoing, PrepareAbort};

    fn ongoing() -> Fixture {
        Fixture::new(INVARIANT).cluster().stored(Ongoing, producer(1, 0)).data(producer(1, 0))
    }

    #[test]
    fn check_fails_when_transaction_outlasts_timeout_after_healing() {
        let healed = || ongoing().wait(100).inject(ClusterEvent::Healed);
        assert_eq!(healed().wait(34).data(producer(1, 0)).verdict, Ok(()));
        assert_violation(healed().wait(36).data(producer(1, 0)).verdict, "has been in progress for 136 s");
        assert_violation(
            healed().stored(PrepareAbort, producer(1, 1)).wait(36).data(producer(2, 0)).verdict,
            "has been in progress for 136 s",
        );
        assert_eq!(healed().stored(CompleteAbort, producer(1, 1)).wait(36).data(producer(2, 0)).verdict, Ok(()));
    }

    #[test]
    fn check_fails_at_end_when_partition_has_open_transaction() {
        let drained = RunEnd { drained: true, ..RunEnd::default() };
        assert_eq!(ongoing().marker(producer(1, 1), TransactionResult::Abort).end(&drained), Ok(()));
        assert_violation(ongoing().end(&drained), "from offset 0 never ended");
    }

    #[test]
    fn check_excuses_only_decided_transaction_whose_partition_is_held_under_min_isr_by_corruption() {
        let verdict = |state, is_corrupt, min_isr: &str| {
            let built = ClusterEvent::Built { controllers: 3, budget: Budget::Beyond, replica_lag_ms: 2_000 };
            let resource = ConfigResource::Topic("orders".into());
            let name = "min.insync.replicas".into();
            let mut fixture = ongoing().inject(built).stored(state, producer(1, 0)).record(in_sync(&[1]));
            fixture = fixture.record(Record::Config { resource, name, value: Some(min_isr.into()) });
            fixture.ledger.setup.controller_properties = vec![Default::default()];
            if is_corrupt {
                fixture = fixture.inject(ClusterEvent::Corrupted { broker: 1, partition: orders(), offset: Offset(0) });
            }
            fixture.inject(ClusterEvent::Healed).wait(36).data(producer(2, 0)).verdict
        };
        assert_eq!(verdict(PrepareAbort, true, "2"), Ok(()));
        assert_violation(verdict(PrepareAbort, true, "1"), "has been in progress for 36 s");
        assert_violation(verdict(PrepareAbort, false, "2"), "has been in progress for 36 s");
        assert_violation(verdict(Ongoing, true, "2"), "has been in progress for 36 s");
    }

    #[test]
    fn check_does_not_count_read_only_follower_towards_min_isr() {
        let verdict = |corrupt: &[i32], min_isr: &str| {
            let built = ClusterEvent::Built { controllers: 3, budget: Budget::Beyond, replica_lag_ms: 2_000 };
            let resource = ConfigResource::Topic("orders".into());
            let name = "min.insync.replicas".into();
            let mut fixture = ongoing().inject(built).stored(PrepareAbort, producer(1, 0)).record(in_sync(&[1, 2]));
            fixture = fixture.record(Record::Config { resource, name, value: Some(min_isr.into()) });
            fixture.ledger.setup.controller_properties = vec![Default::default()];
            let partition = orders();
            let from = Offset(0);
            let to = Offset(1);
            for &broker in corrupt {
                fixture = fixture.inject(ClusterEvent::Corrupted { broker, partition, offset: from });
            }
            let opened = LogEvent::Opened { partition, log_start_offset: from, log_end_offset: to, truncated_bytes: 0 };
            fixture = fixture.log(2, LogEvent::Damaged { partition, from, to }).log(2, opened);
            fixture.inject(ClusterEvent::Healed).wait(36).data(producer(2, 0)).verdict
        };
        assert_eq!(verdict(&[1, 2, 3], "2"), Ok(()));
        assert_violation(verdict(&[1, 2, 3], "1"), "has been in progress for 36 s");
        assert_violation(verdict(&[2], "2"), "has been in progress for 36 s");
    }

    #[test]
    fn check_excuses_transaction_only_if_corruption_keeps_its_coordinator_from_loading() {
        let partition = STATE_PARTITION;
        let loading = || {
            let created = Record::Topic { name: TRANSACTION_STATE_TOPIC.into(), topic_id: partition.topic_id };
            Fixture::new(INVARIANT).cluster().record(created).record(partition_of(partition, &[1, 2, 3]))
        };
        let verdict = |fixture: Fixture, is_corrupt: bool| {
            let built = ClusterEvent::Built { controllers: 3, budget: Budget::Beyond, replica_lag_ms: 2_000 };
            let mut fixture = fixture.inject(built).stored(Ongoing, producer(1, 0));
            for broker in (1..=3).filter(|_| is_corrupt) {
                fixture = fixture.inject(ClusterEvent::Corrupted { broker, partition, offset: Offset(0) });
            }
            fixture.inject(ClusterEvent::Healed).wait(36).data(producer(2, 0)).verdict
        };
        assert_eq!(verdict(loading(), true), Ok(()));
        assert_violation(verdict(loading(), false), "has been in progress for 36 s");
        assert_violation(
            verdict(Fixture::new(INVARIANT).coordinator(TRANSACTION_STATE_TOPIC), true),
            "has been in progress for 36 s",
        );
    }
}
