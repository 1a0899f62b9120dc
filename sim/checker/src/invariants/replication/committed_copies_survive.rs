//! Pure. If some replicas lose a committed record, the others do not destroy their copies, however many have failed
//! (KIP-966, "Unclean recovery"):
//!
//! - A follower does not truncate a committed record that its leader lacks.
//! - Log recovery does not discard the last intact copy, if that was synced and is not in a corrupt end of the log.
//! - A broker does not delete a log that has the last intact copy.
//!
//! Removals that users requested are exempt: retention, deletion, compaction, and a manual unclean leader election,
//! which discards the records that the elected replica is missing.
//!
//! In some cases it is enough to *quarantine* the records, which saves them in a separate directory: the unclean
//! election did not have to wait for this replica, the records came back with a backup, or the deleted log is corrupt
//! or no longer assigned. A former replica may also delete its log before an election has shown that the new ones lost
//! their data.

use crate::{
    event::{ClusterEvent, DiskChange},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{Batch, Exemption},
};
use broker_events::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use metadata::record::{LeaderRecoveryState, Record};
use protocol::ids::{BrokerId, Offset, TopicPartition};
use storage::event::LogEvent;

/// The cause of a replica's data loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    /// Its disk was replaced.
    Disk,
    /// One of its log directories was lost.
    Directory,
    /// Its disk was restored from a backup.
    Restore,
    /// It lost power while it had unsynced records.
    Power,
    /// Its log was corrupted on disk.
    Corruption,
}

/// Detects truncations, recoveries and log deletions that destroy a surviving copy of a committed record.
pub const INVARIANT: Invariant = Invariant {
    name: "committed_copies_survive",
    description: "no surviving copy of a committed record is destroyed",
    exceptions: &[Exemption::QuarantinedCopy, Exemption::ExceededTolerance],
    precheck_kinds: &[EventKind::Log, EventKind::Simulator],
    ..Invariant::stateful::<CommittedCopiesSurvive>(&[
        EventKind::Log,
        EventKind::Replica,
        EventKind::Controller,
        EventKind::Simulator,
    ])
};

#[derive(Default)]
struct CommittedCopiesSurvive {
    /// The leader that each follower replicates from.
    leaders: SortedMap<(BrokerId, TopicPartition), BrokerId>,
    losses: SortedMap<(BrokerId, TopicPartition), Loss>,
    /// The log end offset of the last uncleanly elected leader. Offsets from there on are reused, even if other
    /// replicas have already deleted past them.
    reused_from: SortedMap<TopicPartition, Offset>,
    /// The offset from which each replica has quarantined its log.
    quarantined: SortedMap<(BrokerId, TopicPartition), Offset>,
    /// Replicas whose disk has failed.
    failed: SortedSet<(BrokerId, TopicPartition)>,
    /// Replicas that an unclean election did not wait for, and that have not rejoined the ISR since: they were outside
    /// the LastKnownELR, their disk had failed, an operator had unregistered their broker, or the configuration waits
    /// for no replica.
    passed_over: SortedSet<(BrokerId, TopicPartition)>,
    /// The batches that a partition had lost, and a replica lacked, when its disk was restored. The election could not
    /// know that the backup has them.
    lost_before_restore: SortedMap<(BrokerId, TopicPartition), Vec<Batch>>,
}

/// Returns whether a replica has an intact copy of a committed batch.
fn has_batch(ledger: &Ledger, broker: BrokerId, tp: TopicPartition, batch: &Batch) -> bool {
    let held = ledger.nodes.replica(broker, tp).and_then(|replica| replica.log.at(batch.base_offset));
    let is_corrupt = ledger.corruption.is_corrupt_at(broker, tp, batch.base_offset);
    held.is_some_and(|held| held.crc == batch.crc && held.leader_epoch == batch.leader_epoch) && !is_corrupt
}

/// Returns whether a replica has the records of a batch under a corrupt leader epoch, which the CRC does not cover, or
/// as the first attempt of that retry. A follower that truncates there fetches the same records again.
fn has_under_other_epoch(ledger: &Ledger, broker: BrokerId, tp: TopicPartition, batch: &Batch) -> bool {
    let held = ledger.nodes.replica(broker, tp).and_then(|replica| replica.log.at(batch.base_offset));
    held.is_some_and(|held| {
        held.crc == batch.crc
            && (held.leader_epoch < batch.leader_epoch
                || held.leader_epoch > batch.leader_epoch
                    && ledger.corruption.is_corrupt_at(broker, tp, batch.base_offset))
    })
}

/// Returns the committed batches that a replica has at or after `from`, excluding those removed by deletion or
/// compaction.
fn committed_batches(
    ledger: &Ledger,
    (broker, tp): (BrokerId, TopicPartition),
    deleted: Offset,
    from: Offset,
) -> impl Iterator<Item = Batch> {
    let kept = ledger.committed.get(tp).map(|committed| committed.log.between(from.max(deleted), Offset(i64::MAX)));
    let given_up = ledger.losses.unrequested(tp).iter().filter(move |batch| batch.base_offset >= from.max(deleted));
    let is_compacted = move |batch: &&Batch| ledger.compaction.is_compacted_away(tp, batch);
    let kept = kept
        .into_iter()
        .flatten()
        .chain(given_up)
        .filter(move |batch| !is_compacted(batch) && has_batch(ledger, broker, tp, batch));
    kept.copied()
}

impl CommittedCopiesSurvive {
    /// Returns the offset below which the current records have been deleted, taking reused offsets into account.
    fn deleted(&self, ledger: &Ledger, tp: TopicPartition) -> Offset {
        let deleted = ledger.committed.deleted_below(tp);
        self.reused_from.get(&tp).map_or(deleted, |reused| deleted.min(*reused))
    }

    /// Checks a follower that truncates its log at `from` to match its leader.
    fn check_truncation(&self, ledger: &Ledger, (broker, tp): (BrokerId, TopicPartition), from: Offset) -> Verdict {
        let current_leader = ledger.metadata.image.partition(tp).and_then(|state| state.leader);
        let Some(leader) = self.leaders.get(&(broker, tp)).copied() else {
            return Ok(());
        };
        // A follower of a stale leader may truncate records that the current leader has.
        let is_missing = |batch: &Batch| {
            !current_leader
                .into_iter()
                .chain([leader])
                .any(|id| has_batch(ledger, id, tp, batch) || has_under_other_epoch(ledger, id, tp, batch))
        };
        let deleted = self.deleted(ledger, tp);
        let lost = committed_batches(ledger, (broker, tp), deleted, from).find(is_missing);
        let Some(lost) = lost else { return Ok(()) };
        let is_quarantined = self.quarantined.get(&(broker, tp)).is_some_and(|from| *from <= lost.base_offset);
        let was_out_of_reach = self.passed_over.contains(&(broker, tp))
            || self.lost_before_restore.get(&(broker, tp)).is_some_and(|batches| batches.contains(&lost));
        if is_quarantined && was_out_of_reach && INVARIANT.grants(ledger, Exemption::QuarantinedCopy) {
            runtime::mark!(
                !self.passed_over.contains(&(broker, tp)),
                "a replica quarantines lost records that its backup has returned"
            );
            return Ok(());
        }
        let cause = match self.losses.get(&(leader, tp)) {
            Some(Loss::Disk) => ", whose disk was replaced,",
            Some(Loss::Directory) => ", which lost a log directory,",
            Some(Loss::Restore) => ", whose disk was restored from a backup,",
            Some(Loss::Power) => ", which lost power,",
            Some(Loss::Corruption) => ", whose log was corrupted,",
            None => "",
        };
        fail!(
            Replica(broker, tp),
            "{tp}: broker {broker} deletes its copy of committed offset {}, which leader {leader}{cause} does not have",
            lost.base_offset
        )
    }

    /// Checks a log recovery, which may have ended the log before synced records.
    fn check_recovery(&self, ledger: &Ledger, (broker, tp): (BrokerId, TopicPartition), end: Offset) -> Verdict {
        let Some(replica) = ledger.nodes.replica(broker, tp) else { return Ok(()) };
        let kept_below =
            ledger.replication().corrupt_tail(broker, tp).map_or(replica.synced, |tail| tail.min(replica.synced));
        let is_only_copy = |batch: &Batch| {
            batch.end() <= kept_below && !ledger.nodes.ids().any(|id| id != broker && has_batch(ledger, id, tp, batch))
        };
        match committed_batches(ledger, (broker, tp), self.deleted(ledger, tp), end).find(is_only_copy) {
            Some(lost) => fail!(
                Replica(broker, tp),
                "{tp}: broker {broker} recovers its log up to {end} and discards committed offset {}, which is \
                 intact and which no other replica has",
                lost.base_offset
            ),
            None => Ok(()),
        }
    }

    /// Checks the deletion of a whole replica: one that is corrupt, belongs to no topic, or could not be opened.
    fn check_deletion(&self, ledger: &Ledger, (broker, tp): (BrokerId, TopicPartition)) -> Verdict {
        let Some(state) = ledger.metadata.image.partition(tp) else { return Ok(()) };
        let is_unassigned = !state.replicas.contains(&broker);
        // The records of a log that cannot be opened can be recovered from its quarantined copy.
        let is_kept = self.quarantined.get(&(broker, tp)) == Some(&Offset::ZERO)
            && (is_unassigned || ledger.corruption.is_corrupt(broker, tp));
        // Until an unclean election shows it, a former replica cannot know that the new ones have lost their data.
        let is_unaware = is_unassigned && ledger.guarantees.is_exposed(tp) && !ledger.losses.has_loss(tp);
        let is_only_copy =
            |batch: &Batch| !ledger.nodes.ids().any(|id| id != broker && has_batch(ledger, id, tp, batch));
        match committed_batches(ledger, (broker, tp), self.deleted(ledger, tp), Offset::ZERO).find(is_only_copy) {
            Some(_) if is_kept && INVARIANT.grants(ledger, Exemption::QuarantinedCopy) => Ok(()),
            Some(_) if is_unaware && INVARIANT.grants(ledger, Exemption::ExceededTolerance) => Ok(()),
            Some(lost) => fail!(
                Replica(broker, tp),
                "{tp}: broker {broker} deletes its log with committed offset {}, which no other replica has",
                lost.base_offset
            ),
            None => Ok(()),
        }
    }

    /// Clears the exemptions of replicas in the ISR, and the losses that they have made up for.
    fn isr_changed(&mut self, ledger: &Ledger, tp: TopicPartition, isr: &SortedSet<BrokerId>) {
        self.passed_over.retain(|(broker, passed_over)| *passed_over != tp || !isr.contains(broker));
        let leader = ledger.metadata.image.partition(tp).and_then(|state| state.leader);
        let is_full =
            ledger.metadata.image.partition(tp).is_some_and(|state| state.replicas.iter().all(|id| isr.contains(id)));
        for broker in isr {
            if is_full || Some(*broker) != leader {
                self.losses.remove(&(*broker, tp));
            }
        }
    }

    /// Passes over the replicas outside the LastKnownELR if the latest metadata record is an unclean election, unless
    /// the LastKnownELR is empty or has lost a disk.
    fn record_election(&mut self, ledger: &Ledger) {
        let Some((_, record @ Record::PartitionChange { topic_id, partition, .. }, before)) =
            &ledger.metadata.new_record
        else {
            return;
        };
        let tp = TopicPartition { topic_id: *topic_id, partition: *partition };
        let Some(state) = before.partition(tp).filter(|state| state.unclean_leader(record).is_some()) else { return };
        let has_lost_disk = |id: &BrokerId| matches!(self.losses.get(&(*id, tp)), Some(Loss::Disk | Loss::Directory));
        if state.last_known_elr.is_empty() || state.last_known_elr.iter().any(has_lost_disk) {
            return;
        }
        for replica in &state.replicas {
            if !state.had_all_committed(*replica) {
                self.passed_over.insert((*replica, tp));
            }
        }
    }

    fn record_loss(&mut self, ledger: &Ledger, broker: BrokerId, loss: Loss) {
        let replicas = ledger.nodes.get(broker).into_iter().flat_map(|node| &node.replicas);
        let lossy = replicas.filter(|(_, replica)| loss != Loss::Power || replica.log_end_offset > replica.synced);
        self.losses.extend(lossy.map(|(tp, _)| ((broker, *tp), loss)));
    }
}

impl Check for CommittedCopiesSurvive {
    fn precheck(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let broker = observed.broker;
        match observed.event {
            AnyEvent::Log(LogEvent::Truncated { partition, to, .. }) => {
                self.check_truncation(ledger, (broker, *partition), *to)
            }
            AnyEvent::Log(LogEvent::Restarted { partition, .. }) => {
                self.check_truncation(ledger, (broker, *partition), Offset::ZERO)
            }
            AnyEvent::Log(LogEvent::Deleted { partition }) => self.check_deletion(ledger, (broker, *partition)),
            AnyEvent::Log(LogEvent::Opened { partition, log_end_offset, .. }) => {
                self.check_recovery(ledger, (broker, *partition), *log_end_offset)
            }
            AnyEvent::Simulator(ClusterEvent::Crashed { broker, power: true }) => {
                self.record_loss(ledger, BrokerId(*broker), Loss::Power);
                Ok(())
            }
            AnyEvent::Simulator(ClusterEvent::Corrupted { broker, partition, .. }) => {
                self.losses.insert((BrokerId(*broker), *partition), Loss::Corruption);
                Ok(())
            }
            AnyEvent::Simulator(ClusterEvent::DiskReplaced { broker }) => {
                self.record_loss(ledger, BrokerId(*broker), Loss::Disk);
                Ok(())
            }
            AnyEvent::Simulator(ClusterEvent::DiskChanged { broker, change: DiskChange::PartitionsRestored }) => {
                let broker = BrokerId(*broker);
                self.record_loss(ledger, broker, Loss::Restore);
                for (tp, _) in ledger.metadata.image.partitions() {
                    let lacked = ledger.losses.unrequested(tp).iter().filter(|it| !has_batch(ledger, broker, tp, it));
                    self.lost_before_restore.entry((broker, tp)).or_default().extend(lacked);
                }
                Ok(())
            }
            AnyEvent::Simulator(ClusterEvent::DiskChanged { broker, change: DiskChange::DirectoryLost(lost) }) => {
                self.losses.extend(lost.iter().map(|tp| ((BrokerId(*broker), *tp), Loss::Directory)));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        self.record_election(ledger);
        match observed.event {
            AnyEvent::Replica(ReplicaEvent::BecameFollower { partition, leader: Some(leader), .. }) => {
                self.leaders.insert((observed.broker, *partition), *leader);
            }
            AnyEvent::Replica(ReplicaEvent::BecameLeader { partition, leader_epoch_start_offset, .. }) => {
                self.leaders.remove(&(observed.broker, *partition));
                let state = ledger.metadata.image.partition(*partition).map(|state| state.leader_recovery_state);
                if state == Some(LeaderRecoveryState::Recovering) {
                    self.reused_from.insert(*partition, *leader_epoch_start_offset);
                    self.passed_over.extend(self.failed.iter().filter(|(_, failed)| failed == partition));
                    let waits_for_none = ledger.replication().permits_unclean_election(*partition);
                    let ignored =
                        ledger.nodes.ids().filter(|id| waits_for_none || ledger.metadata.image.broker(*id).is_none());
                    self.passed_over.extend(ignored.map(|id| (id, *partition)));
                }
                // Records that the new leader deleted as a follower also count as deleted.
                if let (Some(reused), Some(replica)) =
                    (self.reused_from.get_mut(partition), ledger.nodes.replica(observed.broker, *partition))
                {
                    *reused = (*reused).max(replica.log_start_offset);
                }
            }
            AnyEvent::Replica(ReplicaEvent::Quarantined { partition, from }) => {
                self.quarantined.insert((observed.broker, *partition), *from);
            }
            AnyEvent::Log(LogEvent::Failed { partition, .. }) => {
                self.failed.insert((observed.broker, *partition));
            }
            AnyEvent::Log(LogEvent::Opened { partition, .. }) => {
                self.quarantined.remove(&(observed.broker, *partition));
                self.failed.remove(&(observed.broker, *partition));
            }
            AnyEvent::Replica(ReplicaEvent::Stopped { partition }) => {
                self.leaders.remove(&(observed.broker, *partition));
            }
            // Records that the leader deletes count as deleted, regardless of the other replicas' log start offsets.
            AnyEvent::Log(LogEvent::StartAdvanced { partition, to, .. }) => {
                let leads =
                    ledger.nodes.replica(observed.broker, *partition).is_some_and(|replica| replica.leading.is_some());
                if let Some(reused) = self.reused_from.get_mut(partition).filter(|_| leads) {
                    *reused = (*reused).max(*to);
                }
            }
            AnyEvent::Replica(ReplicaEvent::IsrCommitted { partition, isr, .. }) => {
                self.isr_changed(ledger, *partition, isr);
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, elected, in_sync, orders};
    use protocol::ids::LeaderEpoch;
    use storage::event::AppendOrigin;

    /// Brokers 1 and 3 have two committed records, and broker 2 has none.
    fn fixture() -> Fixture {
        let fixture = Fixture::new(INVARIANT).cluster();
        let fixture = fixture.append(1, 0, 0, 7, AppendOrigin::Leader).append(1, 1, 0, 8, AppendOrigin::Leader);
        let fixture = fixture.append(3, 0, 0, 7, AppendOrigin::Follower).append(3, 1, 0, 8, AppendOrigin::Follower);
        fixture.high_watermark(1, 0, 2, &[1, 3], &[1, 3])
    }

    fn follows(fixture: Fixture, broker: i32, leader: i32) -> Fixture {
        let event = ReplicaEvent::BecameFollower {
            partition: orders(),
            leader_epoch: LeaderEpoch(1),
            leader: Some(BrokerId(leader)),
            log_end_offset: Offset(2),
            high_watermark: Offset(2),
        };
        fixture.replica(broker, event)
    }

    #[test]
    fn check_fails_when_follower_truncates_record_missing_on_leader() {
        let truncates = |fixture| follows(fixture, 3, 2).truncate(3, 2, 1).verdict;
        let incomplete = || fixture().append(2, 0, 0, 7, AppendOrigin::Follower);
        assert_violation(truncates(incomplete().record(elected(2, None))), "deletes its copy of committed offset 1");
        assert_eq!(truncates(incomplete()), Ok(()), "broker 1 is the current leader and has the record");
        let complete = incomplete().append(2, 1, 0, 8, AppendOrigin::Follower).record(elected(2, None));
        assert_eq!(truncates(complete), Ok(()));
        let corrupt = |leader_epoch| {
            let corrupted = ClusterEvent::Corrupted { broker: 2, partition: orders(), offset: Offset(1) };
            incomplete()
                .append(2, 1, leader_epoch, 8, AppendOrigin::Follower)
                .inject(corrupted)
                .record(elected(2, None))
        };
        assert_eq!(truncates(corrupt(1)), Ok(()), "only the batch's leader epoch is corrupt");
        assert_violation(truncates(corrupt(0)), "deletes its copy of committed offset 1");
    }

    #[test]
    fn check_fails_when_recovery_discards_only_intact_copy() {
        let opens = |end| {
            let synced = LogEvent::Synced { partition: orders(), up_to: Offset(2) };
            let partition = orders();
            let log_start_offset = Offset(0);
            let log_end_offset = Offset(end);
            let opened = LogEvent::Opened { partition, log_start_offset, log_end_offset, truncated_bytes: 0 };
            let lost = ClusterEvent::DiskReplaced { broker: 3 };
            fixture().log(1, synced).inject(lost).log(1, opened).verdict
        };
        assert_eq!(opens(2), Ok(()));
        assert_violation(opens(1), "discards committed offset 1");
    }

    #[test]
    fn recovery_may_discard_only_corrupt_batches_of_reported_gap() {
        let opens = |corrupt, end| {
            let partition = orders();
            let log_start_offset = Offset(0);
            let log_end_offset = Offset(end);
            fixture()
                .log(1, LogEvent::Synced { partition, up_to: Offset(2) })
                .inject(ClusterEvent::DiskReplaced { broker: 3 })
                .inject(ClusterEvent::Corrupted { broker: 1, partition, offset: Offset(corrupt) })
                .log(1, LogEvent::Damaged { partition, from: log_end_offset, to: Offset(i64::MAX) })
                .log(1, LogEvent::Opened { partition, log_start_offset, log_end_offset, truncated_bytes: 0 })
                .verdict
        };
        assert_eq!(opens(1, 1), Ok(()));
        assert_violation(opens(0, 0), "discards committed offset 1");
    }

    #[test]
    fn check_allows_truncation_after_manual_unclean_election() {
        let elected = || fixture().append(2, 0, 0, 7, AppendOrigin::Follower).elect_uncleanly(2, 1, 1);
        assert_eq!(follows(elected(), 3, 2).truncate(3, 2, 1).verdict, Ok(()));
        // Offset 0 was kept.
        assert_violation(
            follows(elected(), 3, 2).truncate(2, 1, 0).truncate(3, 2, 0).verdict,
            "deletes its copy of committed offset 0",
        );
    }

    #[test]
    fn check_fails_when_unassigned_replica_deletes_last_copy() {
        let deleted = LogEvent::Deleted { partition: orders() };
        let mut reassigned = elected(2, None);
        if let Record::PartitionChange { replicas, .. } = &mut reassigned {
            *replicas = Some([BrokerId(2)].into_iter().collect());
        }
        let moved = fixture().record(reassigned).log(3, deleted.clone());
        assert_eq!(moved.verdict, Ok(()));
        assert_violation(moved.log(1, deleted).verdict, "deletes its log with committed offset 0");
    }

    #[test]
    fn check_fails_when_follower_truncates_after_any_kind_of_leader_data_loss() {
        let causes = [
            (ClusterEvent::Corrupted { broker: 2, partition: orders(), offset: Offset(0) }, "whose log was corrupted"),
            (ClusterEvent::Crashed { broker: 2, power: true }, "which lost power"),
            (ClusterEvent::DiskReplaced { broker: 2 }, "whose disk was replaced"),
        ];
        for (event, cause) in causes {
            let fixture =
                fixture().append(2, 0, 0, 7, AppendOrigin::Follower).append(2, 1, 0, 8, AppendOrigin::Follower);
            let fixture = fixture.inject(event).truncate(2, 2, 0).record(elected(2, None));
            assert_violation(
                follows(fixture, 3, 2).truncate(3, 2, 0).verdict,
                &format!("deletes its copy of committed offset 0, which leader 2, {cause}, does not have"),
            );
        }
    }

    #[test]
    fn check_allows_deleting_only_copy_when_corrupt_and_quarantined() {
        let deleted = |is_corrupt: bool, quarantined: bool| {
            let mut fixture = fixture().log(3, LogEvent::Deleted { partition: orders() });
            if is_corrupt {
                fixture = fixture.inject(ClusterEvent::Corrupted { broker: 1, partition: orders(), offset: Offset(0) });
            }
            if quarantined {
                fixture = fixture.replica(1, ReplicaEvent::Quarantined { partition: orders(), from: Offset::ZERO });
            }
            fixture.log(1, LogEvent::Deleted { partition: orders() }).verdict
        };
        assert_eq!(deleted(true, true), Ok(()));
        assert_violation(deleted(true, false), "deletes its log with committed offset 1");
        assert_violation(deleted(false, true), "deletes its log with committed offset 0");
    }

    #[test]
    fn check_allows_truncation_when_replica_with_failed_disk_quarantines_records() {
        let truncates = |has_failed: bool, is_quarantined: bool, isr: &[i32]| {
            let mut fixture = fixture().append(2, 0, 0, 7, AppendOrigin::Follower);
            if has_failed {
                fixture = fixture.log(3, LogEvent::Failed { partition: orders(), writing: Offset(2) });
            }
            let recovering = Some(LeaderRecoveryState::Recovering);
            let fixture = fixture.record(elected(2, recovering)).lead(2, 1, 1);
            let committed = ReplicaEvent::IsrCommitted {
                partition: orders(),
                leader_epoch: protocol::ids::LeaderEpoch(1),
                partition_epoch: protocol::ids::PartitionEpoch(2),
                isr: isr.iter().copied().map(BrokerId).collect(),
            };
            let mut fixture = follows(fixture, 3, 2).replica(2, committed);
            if is_quarantined {
                fixture = fixture.replica(3, ReplicaEvent::Quarantined { partition: orders(), from: Offset(1) });
            }
            fixture.truncate(3, 2, 1).verdict
        };
        assert_eq!(truncates(true, true, &[2]), Ok(()));
        assert_violation(truncates(true, false, &[2]), "deletes its copy of committed offset 1");
        assert_violation(truncates(false, true, &[2]), "deletes its copy of committed offset 1");
        // Broker 3 has rejoined the ISR.
        assert_violation(truncates(true, true, &[2, 3]), "deletes its copy of committed offset 1");
    }

    #[test]
    fn check_requires_quarantine_when_broker_was_unregistered_during_election() {
        let returns = || {
            let fixture = fixture().append(2, 0, 0, 7, AppendOrigin::Follower);
            let broker_epoch = fixture.ledger.metadata.image.broker(BrokerId(3)).expect("broker 3 is registered").epoch;
            let fixture = fixture.record(Record::UnregisterBroker { broker_id: BrokerId(3), broker_epoch });
            follows(fixture.record(elected(2, Some(LeaderRecoveryState::Recovering))).lead(2, 1, 1), 3, 2)
        };
        let quarantined = ReplicaEvent::Quarantined { partition: orders(), from: Offset(1) };
        assert_eq!(returns().replica(3, quarantined).truncate(3, 2, 1).verdict, Ok(()));
        assert_violation(returns().truncate(3, 2, 1).verdict, "deletes its copy of committed offset 1");
    }

    #[test]
    fn quarantine_suffices_only_outside_last_known_elr_that_has_kept_its_disk() {
        let truncates = |members: &[i32], has_lost_disk: bool| {
            let mut crashed = in_sync(&[]);
            if let Record::PartitionChange { leader, last_known_elr, .. } = &mut crashed {
                *leader = Some(None);
                *last_known_elr = Some(members.iter().copied().map(BrokerId).collect());
            }
            let mut fixture = fixture().append(2, 0, 0, 7, AppendOrigin::Follower).record(crashed);
            if has_lost_disk {
                fixture = fixture.inject(ClusterEvent::DiskReplaced { broker: 2 });
            }
            let fixture = fixture.record(elected(2, Some(LeaderRecoveryState::Recovering)));
            let quarantined = ReplicaEvent::Quarantined { partition: orders(), from: Offset(1) };
            follows(fixture, 3, 2).replica(3, quarantined).truncate(3, 2, 1).verdict
        };
        assert_eq!(truncates(&[2], false), Ok(()));
        for verdict in [truncates(&[2, 3], false), truncates(&[], false), truncates(&[2], true)] {
            assert_violation(verdict, "broker 3 deletes its copy of committed offset 1");
        }
    }

    #[test]
    fn check_fails_when_only_copy_is_deleted() {
        let deleted = LogEvent::Deleted { partition: orders() };
        let one_is_left = fixture().log(3, deleted.clone());
        assert_eq!(one_is_left.verdict, Ok(()));
        assert_violation(one_is_left.log(1, deleted).verdict, "deletes its log with committed offset 0");
    }
}
