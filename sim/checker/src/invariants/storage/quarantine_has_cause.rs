//! Pure. A broker *quarantines* records by saving them in a separate directory, for an operator to inspect. A broker
//! that did so in ordinary operation would fill its disk, so each quarantine needs one of these causes:
//!
//! - The partition has had an unclean election, or the controllers were restored from a backup, at any time in the run.
//! - A fault has corrupted this replica, in any way.
//! - The partition is not assigned to the broker, which has neither led nor followed it since it started.
//! - The broker has no log of the partition, or one that ends at offset 0. The directory is then taken to be that of an
//!   earlier topic of the same name.
//!
//! A broker that finds two logs of a partition may also quarantine one. The other must have all of its synced batches
//! that were not deleted or compacted away, unless the replica is corrupt.
//!
//! `truncated_data_is_quarantined` checks the converse: that a broker quarantines records when it must.

use crate::{
    event::ClusterEvent,
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Batch,
};
use broker_events::{DirectoryAction, ReplicaEvent};
use collections::SortedSet;
use metadata::record::{LeaderRecoveryState, Record};
use protocol::ids::{BrokerId, Offset, TopicPartition};

/// Detects data that is quarantined without a cause.
pub const INVARIANT: Invariant = Invariant {
    name: "quarantine_has_cause",
    description: "a broker quarantines records only with a cause",
    ..Invariant::stateful::<QuarantineHasCause>(&[EventKind::Replica, EventKind::Controller, EventKind::Simulator])
};

#[derive(Default)]
struct QuarantineHasCause {
    /// The partitions that have had an unclean election.
    elected_uncleanly: SortedSet<TopicPartition>,
    /// The replicas that the running incarnation of their broker has served.
    served: SortedSet<(BrokerId, TopicPartition)>,
}

impl QuarantineHasCause {
    fn check_cause(&self, ledger: &Ledger, (broker, tp): (BrokerId, TopicPartition)) -> Verdict {
        // Without records, the directory is that of an earlier topic of the same name.
        if ledger.nodes.replica(broker, tp).is_none_or(|replica| replica.log_end_offset == Offset::ZERO) {
            return Ok(());
        }
        if self.elected_uncleanly.contains(&tp) || ledger.metadata.is_quorum_restored() {
            return Ok(());
        }
        let state = ledger.metadata.image_of(broker).partition(tp).filter(|state| state.replicas.contains(&broker));
        let has_cause = match state {
            Some(_) => ledger.corruption.is_corrupt(broker, tp),
            None => !self.served.contains(&(broker, tp)),
        };
        match has_cause {
            true => Ok(()),
            false => {
                fail!(
                    Replica(broker, tp),
                    "{tp}: broker {broker} quarantines records without an unclean election or corruption"
                )
            }
        }
    }

    fn metadata_changed(&mut self, ledger: &Ledger) {
        let Some((_, Record::PartitionChange { topic_id, partition, .. }, _)) = &ledger.metadata.new_record else {
            return;
        };
        let tp = TopicPartition { topic_id: *topic_id, partition: *partition };
        let Some(state) = ledger.metadata.image.partition(tp) else { return };
        let is_unclean = state.leader_recovery_state == LeaderRecoveryState::Recovering;
        if is_unclean {
            self.elected_uncleanly.insert(tp);
        }
    }
}

/// Checks that the log in use has the durable records of the second one, which the broker has quarantined.
fn check_duplicate(ledger: &Ledger, broker: BrokerId, tp: TopicPartition) -> Verdict {
    let quarantined = ledger.nodes.get(broker).and_then(|node| node.second_logs.get(&tp));
    let Some((kept, quarantined)) = ledger.nodes.replica(broker, tp).zip(quarantined) else { return Ok(()) };
    let is_lost = |batch: &&Batch| {
        kept.log.at(batch.base_offset) != Some(batch) && !ledger.compaction.is_compacted_away(tp, batch)
    };
    let from = kept.log_start_offset.max(quarantined.log_start_offset);
    match quarantined.log.between(from, quarantined.synced).iter().find(is_lost) {
        Some(lost) if !ledger.corruption.is_corrupt(broker, tp) => fail!(
            Replica(broker, tp),
            "{tp}: broker {broker} chooses between two logs, and quarantines the only one with its batch at offset {}",
            lost.base_offset
        ),
        _ => Ok(()),
    }
}

impl Check for QuarantineHasCause {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let broker = observed.broker;
        self.metadata_changed(ledger);
        match observed.event {
            AnyEvent::Replica(ReplicaEvent::Quarantined { partition, .. }) => {
                self.check_cause(ledger, (broker, *partition))?
            }
            AnyEvent::Replica(ReplicaEvent::Directory {
                partition,
                action: DirectoryAction::DuplicateQuarantined { .. },
            }) => check_duplicate(ledger, broker, *partition)?,
            AnyEvent::Replica(
                ReplicaEvent::BecameLeader { partition, .. } | ReplicaEvent::BecameFollower { partition, .. },
            ) => {
                self.served.insert((broker, *partition));
            }
            AnyEvent::Simulator(ClusterEvent::Crashed { broker, .. } | ClusterEvent::Stopped { broker }) => {
                self.served.retain(|(id, _)| id.0 != *broker);
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::DiskChange,
        invariants::fixture::{Fixture, assert_violation, elected, orders},
    };
    use storage::event::{AppendOrigin, LogEvent};

    /// Broker 1 has one committed record.
    fn with_record() -> Fixture {
        let fixture = Fixture::new(INVARIANT).cluster().lead(1, 0, 0);
        fixture.append(1, 0, 0, 7, AppendOrigin::Leader).high_watermark(1, 0, 1, &[1], &[1])
    }

    fn quarantine(fixture: Fixture) -> Fixture {
        fixture.replica(1, ReplicaEvent::Quarantined { partition: orders(), from: Offset::ZERO })
    }

    fn act(fixture: Fixture, action: DirectoryAction) -> Fixture {
        fixture.replica(1, ReplicaEvent::Directory { partition: orders(), action })
    }

    #[test]
    fn check_fails_when_records_are_quarantined_after_clean_election() {
        assert_violation(
            quarantine(with_record().record(elected(2, None))).verdict,
            "without an unclean election or corruption",
        );
        assert_eq!(quarantine(with_record().record(elected(2, Some(LeaderRecoveryState::Recovering)))).verdict, Ok(()));
    }

    #[test]
    fn check_fails_when_quarantined_duplicate_has_other_records() {
        let verdict = |crc| {
            let synced = with_record().log(1, LogEvent::Synced { partition: orders(), up_to: Offset(1) });
            let changes = [DiskChange::LogLeftBehind(orders()), DiskChange::DirectoryLost(vec![orders()])];
            let changes = changes.map(|change| ClusterEvent::DiskChanged { broker: 1, change });
            let fixture = changes.into_iter().fold(synced, Fixture::inject).append(1, 0, 0, crc, AppendOrigin::Leader);
            act(fixture, DirectoryAction::DuplicateQuarantined { log_directory: String::new() }).verdict
        };
        assert_eq!(verdict(7), Ok(()));
        assert_violation(verdict(8), "quarantines the only one with its batch");
    }
}
