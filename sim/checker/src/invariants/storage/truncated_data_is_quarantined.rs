//! Pure. After an unclean leader election, a follower may have committed records that its leader lacks. Before it
//! truncates them or deletes its log, it must *quarantine* them: save them in a separate directory. An operator who
//! chose to continue without them may still want to recover them.
//!
//! Batches that are corrupt, deleted or compacted away need not be saved. When a whole log is deleted, an intact copy
//! on another member of the ISR is enough. Nothing is checked while the partition has no leader.

use crate::{
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Batch,
};
use broker_events::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use metadata::record::LeaderRecoveryState;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use storage::event::LogEvent;

/// The base offset, the leader epoch and the CRC of a batch.
type BatchIdentity = (Offset, LeaderEpoch, u32);

/// Detects committed records that are removed after an unclean election without a quarantined copy.
pub const INVARIANT: Invariant = Invariant {
    name: "truncated_data_is_quarantined",
    description: "a follower quarantines committed records that its leader is missing before it removes them",
    precheck_kinds: &[EventKind::Replica, EventKind::Log],
    ..Invariant::stateful::<TruncatedDataIsQuarantined>(&[EventKind::Replica, EventKind::Log])
};

#[derive(Default)]
struct TruncatedDataIsQuarantined {
    /// The batches that were committed before unclean elections.
    committed: SortedMap<TopicPartition, SortedSet<BatchIdentity>>,
    /// The intact batches that each broker has quarantined.
    quarantined: SortedMap<(BrokerId, TopicPartition), SortedSet<BatchIdentity>>,
}

fn identity(batch: &Batch) -> BatchIdentity {
    (batch.base_offset, batch.leader_epoch, batch.crc)
}

impl TruncatedDataIsQuarantined {
    /// Checks a truncation, or a log deletion if `to` is `None`. For a deletion, a copy on any other ISR member is
    /// enough.
    fn check_removal(&self, ledger: &Ledger, (broker, tp): (BrokerId, TopicPartition), to: Option<Offset>) -> Verdict {
        let Some((state, leader)) = ledger.metadata.image.partition(tp).and_then(|state| Some((state, state.leader?)))
        else {
            return Ok(());
        };
        if leader == broker {
            return Ok(());
        }
        let (Some(committed), Some(replica)) = (self.committed.get(&tp), ledger.nodes.replica(broker, tp)) else {
            return Ok(());
        };
        let deleted = ledger.committed.deleted_below(tp);
        let is_quarantined =
            |batch: &Batch| self.quarantined.get(&(broker, tp)).is_some_and(|kept| kept.contains(&identity(batch)));
        let is_corrupt = |id: BrokerId, batch: &Batch| ledger.corruption.is_corrupt_at(id, tp, batch.base_offset);
        let in_sync = state.isr.iter().copied().filter(|replica| to.is_none() && *replica != broker);
        let others: SortedSet<BrokerId> = in_sync.chain([leader]).collect();
        let held = |id: &BrokerId, batch: &Batch| ledger.nodes.replica(*id, tp)?.log.at(batch.base_offset).copied();
        let counts = |id: &BrokerId, batch: &Batch| *id == leader || !is_corrupt(*id, batch);
        let has = |batch: &Batch| others.iter().any(|id| held(id, batch).as_ref() == Some(batch) && counts(id, batch));
        let removed = replica.log.between(to.unwrap_or(Offset::ZERO).max(deleted), Offset(i64::MAX)).iter();
        // The ledger's logs include the batches that compaction has removed.
        let is_compacted =
            |batch: &Batch| ledger.compaction.history(tp).is_some_and(|it| it.is_same_batch_removed(batch));
        let intact = removed.filter(|batch| !is_corrupt(broker, batch) && !is_compacted(batch));
        let mut lost = intact.filter(|batch| committed.contains(&identity(batch)) && !has(batch));
        match lost.find(|batch| !is_quarantined(batch)) {
            Some(lost) => fail!(
                Replica(broker, tp),
                "{tp}: broker {broker} removes committed offset {}, which leader {leader} is missing, without \
                 quarantining it",
                lost.base_offset
            ),
            None => Ok(()),
        }
    }
}

impl Check for TruncatedDataIsQuarantined {
    fn precheck(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        match observed.event {
            AnyEvent::Log(LogEvent::Truncated { partition, to, .. }) => {
                self.check_removal(ledger, (observed.broker, *partition), Some(*to))
            }
            AnyEvent::Log(LogEvent::Deleted { partition }) => {
                self.check_removal(ledger, (observed.broker, *partition), None)
            }
            // Save the committed batches now: on this event the ledger drops those that the new leader is missing.
            AnyEvent::Replica(ReplicaEvent::BecameLeader { partition, .. }) => {
                let state = ledger.metadata.image.partition(*partition).map(|state| state.leader_recovery_state);
                if state == Some(LeaderRecoveryState::Recovering)
                    && let Some(committed) = ledger.committed.get(*partition)
                {
                    let before = committed.log.all().iter().map(identity);
                    self.committed.entry(*partition).or_default().extend(before);
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let broker = observed.broker;
        if let AnyEvent::Replica(&ReplicaEvent::Quarantined { partition, from }) = observed.event
            && let Some(replica) = ledger.nodes.replica(broker, partition)
        {
            let batches = replica.log.all().iter().filter(|batch| batch.base_offset >= from);
            let intact = batches.filter(|batch| !ledger.corruption.is_corrupt_at(broker, partition, batch.base_offset));
            self.quarantined.entry((broker, partition)).or_default().extend(intact.map(identity));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, elected, in_sync, orders};
    use storage::event::{AppendOrigin, CleanedBatch};

    /// Brokers 1 and 3 have two committed records, and broker 2, which has one of them, is elected uncleanly.
    fn unclean_election() -> Fixture {
        let fixture = Fixture::new(INVARIANT).cluster();
        let fixture = fixture.append(1, 0, 0, 7, AppendOrigin::Leader).append(1, 1, 0, 8, AppendOrigin::Leader);
        let fixture = fixture.append(3, 0, 0, 7, AppendOrigin::Follower).append(3, 1, 0, 8, AppendOrigin::Follower);
        let fixture = fixture.append(2, 0, 0, 7, AppendOrigin::Follower).high_watermark(1, 0, 2, &[1, 3], &[1, 3]);
        fixture.record(elected(2, Some(LeaderRecoveryState::Recovering))).lead(2, 1, 1)
    }

    #[test]
    fn check_fails_when_committed_records_are_truncated_without_quarantine() {
        let quarantined = |from| ReplicaEvent::Quarantined { partition: orders(), from: Offset(from) };
        assert_violation(unclean_election().truncate(3, 2, 1).verdict, "removes committed offset 1");
        assert_eq!(unclean_election().replica(3, quarantined(1)).truncate(3, 2, 1).verdict, Ok(()));
        // Wrong broker.
        assert_violation(
            unclean_election().replica(1, quarantined(1)).truncate(3, 2, 1).verdict,
            "removes committed offset 1",
        );
    }

    #[test]
    fn check_allows_second_removal_only_of_batch_that_was_quarantined() {
        let fetched_again = |from| {
            let fixture = unclean_election().replica(3, ReplicaEvent::Quarantined { partition: orders(), from });
            let mut fixture = fixture.truncate(3, 2, 1);
            fixture.verdict = Ok(());
            fixture.append(3, 1, 0, 8, AppendOrigin::Follower)
        };
        assert_eq!(fetched_again(Offset(1)).truncate(3, 2, 1).verdict, Ok(()));
        assert_violation(fetched_again(Offset(2)).truncate(3, 2, 1).verdict, "removes committed offset 1");
    }

    #[test]
    fn check_fails_when_deleted_log_has_committed_records_missing_from_isr() {
        let deleted = LogEvent::Deleted { partition: orders() };
        let quarantined = ReplicaEvent::Quarantined { partition: orders(), from: Offset::ZERO };
        assert_violation(unclean_election().log(3, deleted.clone()).verdict, "removes committed offset 1");
        assert_eq!(unclean_election().replica(3, quarantined).log(3, deleted.clone()).verdict, Ok(()));
        // Broker 1 also has the records, and is in the ISR.
        assert_eq!(unclean_election().record(in_sync(&[1, 2])).log(3, deleted.clone()).verdict, Ok(()));
        let corrupted = crate::event::ClusterEvent::Corrupted { broker: 1, partition: orders(), offset: Offset(1) };
        assert_violation(
            unclean_election().record(in_sync(&[1, 2])).inject(corrupted).log(3, deleted).verdict,
            "removes committed offset 1",
        );
    }

    #[test]
    fn check_allows_truncation_when_records_are_on_leader_or_uncommitted() {
        let fixture = unclean_election().append(2, 1, 0, 8, AppendOrigin::Leader);
        assert_eq!(fixture.truncate(3, 2, 1).verdict, Ok(()));
        let fixture = unclean_election().append(3, 2, 0, 9, AppendOrigin::Follower);
        assert_eq!(fixture.truncate(3, 3, 2).verdict, Ok(()));
    }

    #[test]
    fn check_allows_truncation_over_batch_that_was_compacted_away() {
        let from = Offset(1);
        let to = Offset(2);
        let batches = vec![CleanedBatch { base_offset: from, last_offset: from, crc: None, removed: vec![from] }];
        let compacted = unclean_election().log(3, LogEvent::Cleaned { partition: orders(), from, to, batches });
        assert_eq!(compacted.truncate(3, 2, 1).verdict, Ok(()));
    }
}
