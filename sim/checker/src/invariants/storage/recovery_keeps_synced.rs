//! Pure. After a power loss, a log still has every record that was synced to disk. If only the process crashed, it has
//! the unsynced ones too. It has no record that was never written to it. The check compares the start and the end of
//! the log, and the batches that recovery scans up to the first corrupt one.
//!
//! Records may come back if their truncation was not synced, and a failed write may have left whole batches. Records
//! may be missing if they were deleted or compacted away, or if the log was being truncated or emptied when its disk
//! failed.
//!
//! Corruption that reaches the stored recovery point, or lies above it, looks like a torn write. Recovery may then cut
//! the log there, even if later records were synced.

use crate::{
    event::{ClusterEvent, DiskChange},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::{Batch, Node},
};
use collections::SortedSet;
use protocol::ids::{BrokerId, Offset, TopicPartition};
use storage::event::LogEvent;

/// Compares each recovered log with its contents before the crash.
pub const INVARIANT: Invariant = Invariant {
    name: "recovery_keeps_synced",
    description: "log recovery keeps all synced records and adds none that were not written",
    tier: Tier::Guarantee,
    precheck_kinds: &[EventKind::Log],
    ..Invariant::stateful::<RecoveryKeepsSynced>(&[EventKind::Log, EventKind::Simulator])
};

#[derive(Default)]
struct RecoveryKeepsSynced {
    /// The replicas whose host lost power since they were last opened. All others had at most a process crash and must
    /// lose nothing. A process crash during recovery does not clear the entry, because the data stays lost.
    lost_power: SortedSet<(BrokerId, TopicPartition)>,
}

/// Checks that a recovered batch is the last one that was written at its offset, and not one that a truncation removed.
fn recovered(ledger: &Ledger, broker: BrokerId, event: &LogEvent) -> Verdict {
    let LogEvent::Recovered { partition, base_offset, leader_epoch, crc, .. } = event else {
        return Ok(());
    };
    let Some(replica) = ledger.nodes.replica(broker, *partition) else { return Ok(()) };
    // The CRC does not cover the leader epoch, so recovery may find a different epoch from the first corrupt batch on.
    let is_intact = ledger.corruption.first_offset(broker, *partition).is_none_or(|corrupt| *base_offset < corrupt);
    if !is_intact || replica.emptying {
        return Ok(());
    }
    let written = ledger.compaction.written_crc(*partition, *base_offset, *crc);
    match replica.log.at(*base_offset) {
        Some(held) if held.crc != written || held.leader_epoch != *leader_epoch => fail!(
            Replica(broker, *partition),
            "{partition}: broker {broker} wrote batch {:08x} of leader epoch {} at offset {base_offset}, but \
             recovered {written:08x} of leader epoch {leader_epoch}",
            held.crc,
            held.leader_epoch
        ),
        _ => Ok(()),
    }
}

impl Check for RecoveryKeepsSynced {
    fn precheck(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        if let AnyEvent::Log(event @ LogEvent::Recovered { .. }) = observed.event {
            return recovered(ledger, observed.broker, event);
        }
        let AnyEvent::Log(LogEvent::Opened { partition, log_start_offset, log_end_offset, .. }) = observed.event else {
            return Ok(());
        };
        let Some(replica) = ledger.nodes.replica(observed.broker, *partition) else { return Ok(()) };
        let broker = observed.broker;
        let deleted = ledger.committed.deleted_below(*partition);
        let start = replica.log_start_offset.max(deleted);
        if *log_start_offset > start {
            return fail!(
                Replica(broker, *partition),
                "{partition}: broker {broker} recovered log start offset {log_start_offset}, but it was {start}"
            );
        }
        let lost_power = self.lost_power.contains(&(broker, *partition));
        let floor = if lost_power { replica.synced } else { replica.log_end_offset };
        // A log that was being reset to
        // its leader's log start offset may have been emptied before a disk error interrupted the reset.
        let floor = if replica.emptying { Offset::ZERO } else { floor };
        // A write that failed below the reported log end went to a log that had just been truncated. If the truncation
        // failed just after a gap, the log ends with the batch before the gap.
        let floor = if replica.failed_write_end > Offset::ZERO && replica.failed_write_end < floor {
            let kept = replica.log.between(Offset::ZERO, replica.failed_write_end).last();
            kept.map_or(replica.log_start_offset, Batch::end).min(replica.failed_write_end)
        } else {
            floor
        };
        let floor = ledger.replication().corrupt_tail(broker, *partition).map_or(floor, |tail| tail.min(floor));
        let before = replica.log.between(Offset::ZERO, floor).iter().rev();
        let compacted = before.take_while(|batch| ledger.compaction.is_compacted_away(*partition, batch));
        let floor = compacted.last().map_or(floor, |batch| batch.base_offset);
        // A log that is truncated there ends with the last batch that compaction retained.
        let floor = ledger.compaction.history(*partition).map_or(floor, |cleaned| cleaned.removed_run_start(floor));
        if *log_end_offset < floor {
            return fail!(
                Replica(broker, *partition),
                "{partition}: broker {broker} had records up to {floor}, but recovered up to {log_end_offset}"
            );
        }
        // An unsynced truncation may be undone, and a partial write may have left complete batches.
        let before = replica.end_before_truncation().max(replica.failed_write_end);
        if *log_end_offset > before {
            return fail!(
                Replica(broker, *partition),
                "{partition}: broker {broker} wrote up to {before}, but recovered {log_end_offset}"
            );
        }
        Ok(())
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        match observed.event {
            // A backup of a running node contains only synced data.
            AnyEvent::Simulator(
                ClusterEvent::Crashed { broker, power: true }
                | ClusterEvent::DiskChanged { broker, change: DiskChange::PartitionsRestored },
            ) => {
                let broker = BrokerId(*broker);
                let replicas = ledger.nodes.get(broker).into_iter().flat_map(Node::partitions);
                self.lost_power.extend(replicas.map(|partition| (broker, *partition)));
            }
            // The host may have lost power since this log was last in use.
            AnyEvent::Simulator(ClusterEvent::DiskChanged { broker, change: DiskChange::SecondLogUsed(partition) }) => {
                self.lost_power.insert((BrokerId(*broker), *partition));
            }
            AnyEvent::Log(LogEvent::Opened { partition, .. }) => {
                self.lost_power.remove(&(observed.broker, *partition));
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders};
    use protocol::ids::{LeaderEpoch, ProducerEpoch, ProducerId, Sequence};
    use storage::event::AppendOrigin;

    fn verdict(crashes: &[bool], recovered: i64) -> Result<(), String> {
        let fixture = Fixture::new(INVARIANT).append(1, 0, 0, 9, AppendOrigin::Leader);
        let fixture = fixture.log(1, LogEvent::Synced { partition: orders(), up_to: Offset(1) });
        let fixture = fixture.append(1, 1, 0, 9, AppendOrigin::Leader);
        let crash = |fixture: Fixture, power: &bool| fixture.inject(ClusterEvent::Crashed { broker: 1, power: *power });
        let fixture = crashes.iter().fold(fixture, crash);
        let opened = LogEvent::Opened {
            partition: orders(),
            log_start_offset: Offset(0),
            log_end_offset: Offset(recovered),
            truncated_bytes: 0,
        };
        fixture.log(1, opened).verdict
    }

    #[test]
    fn check_fails_when_recovered_batch_differs_from_written_batch() {
        let recovers = |crc, synced| {
            let fixture = Fixture::new(INVARIANT).append(1, 0, 0, 9, AppendOrigin::Leader);
            let fixture = fixture.append(1, 1, 0, 9, AppendOrigin::Leader);
            let fixture = fixture.log(1, LogEvent::Synced { partition: orders(), up_to: Offset(synced) });
            let recovered = LogEvent::Recovered {
                partition: orders(),
                base_offset: Offset(1),
                last_offset: Offset(1),
                leader_epoch: LeaderEpoch(0),
                crc,
                producer_id: ProducerId::NONE,
                producer_epoch: ProducerEpoch::NONE,
                base_sequence: Sequence::NONE,
                kind: storage::event::BatchKind::Plain,
            };
            fixture.inject(ClusterEvent::Crashed { broker: 1, power: true }).log(1, recovered).verdict
        };
        assert_eq!(recovers(9, 2), Ok(()));
        assert_violation(recovers(8, 2), "but recovered 00000008");
        assert_violation(recovers(8, 1), "but recovered 00000008");
    }

    #[test]
    fn check_requires_batches_before_gap_when_truncation_fails_after_it() {
        let opens = |end| {
            let fixture = Fixture::new(INVARIANT).append(1, 0, 0, 9, AppendOrigin::Follower);
            let fixture = fixture.append(1, 5, 0, 9, AppendOrigin::Follower);
            let fixture = fixture.log(1, LogEvent::Failed { partition: orders(), writing: Offset(5) });
            let log_start_offset = Offset::ZERO;
            let log_end_offset = Offset(end);
            let opened = LogEvent::Opened { partition: orders(), log_start_offset, log_end_offset, truncated_bytes: 0 };
            fixture.inject(ClusterEvent::Crashed { broker: 1, power: false }).log(1, opened).verdict
        };
        assert_eq!(opens(1), Ok(()));
        assert_violation(opens(0), "had records up to 1, but recovered up to 0");
    }

    #[test]
    fn check_allows_loss_of_corrupt_tail_only_above_recovery_point() {
        let opens = |corrupt, end| {
            let partition = orders();
            let fixture = Fixture::new(INVARIANT);
            let fixture = (0..3).fold(fixture, |fixture, at| fixture.append(1, at, 0, 9, AppendOrigin::Leader));
            let fixture = fixture.inject(ClusterEvent::Corrupted { broker: 1, partition, offset: Offset(corrupt) });
            let fixture = fixture.inject(ClusterEvent::Crashed { broker: 1, power: false });
            let fixture = fixture.log(1, LogEvent::TailVerified { partition, from: Offset(1) });
            let log_start_offset = Offset::ZERO;
            let log_end_offset = Offset(end);
            fixture.log(1, LogEvent::Opened { partition, log_start_offset, log_end_offset, truncated_bytes: 0 }).verdict
        };
        assert_eq!(opens(2, 2), Ok(()));
        assert_eq!(opens(1, 1), Ok(()));
        // The tail is intact.
        assert_violation(opens(0, 2), "had records up to 3, but recovered up to 2");
        // Damage is cut.
        assert_violation(opens(0, 0), "had records up to 3, but recovered up to 0");
        // A batch below the recovery point is missing.
        assert_violation(opens(1, 0), "had records up to 1, but recovered up to 0");
    }

    #[test]
    fn check_fails_when_recovery_loses_start_of_log() {
        let opens = |deleted: bool| {
            let fixture = Fixture::new(INVARIANT).append(1, 0, 0, 9, AppendOrigin::Leader);
            let mut fixture = fixture.append(1, 1, 0, 9, AppendOrigin::Leader);
            if deleted {
                fixture = fixture.log(1, LogEvent::StartAdvanced { partition: orders(), to: Offset(1), kept_bytes: 0 });
            }
            let log_start_offset = Offset(1);
            let log_end_offset = Offset(2);
            let opened = LogEvent::Opened { partition: orders(), log_start_offset, log_end_offset, truncated_bytes: 0 };
            fixture.inject(ClusterEvent::Crashed { broker: 1, power: false }).log(1, opened).verdict
        };
        assert_eq!(opens(true), Ok(()));
        assert_violation(opens(false), "recovered log start offset 1, but it was 0");
    }

    #[test]
    fn check_fails_when_power_loss_drops_synced_records() {
        assert_eq!(verdict(&[true], 1), Ok(()));
        assert_violation(verdict(&[true], 0), "had records up to 1, but recovered up to 0");
    }

    #[test]
    fn check_allows_undoing_truncation_only_until_it_is_synced() {
        let partition = orders();
        let recovers = |later: &[LogEvent], end| {
            let fixture =
                (0..3).fold(Fixture::new(INVARIANT), |fixture, at| fixture.append(1, at, 0, 9, AppendOrigin::Leader));
            let to = Offset(1);
            let from = Offset(3);
            let fixture = fixture.log(1, LogEvent::Truncated { partition, to, from });
            let fixture = fixture.log(1, LogEvent::Synced { partition, up_to: to });
            let fixture = later.iter().fold(fixture, |fixture, event| fixture.log(1, event.clone()));
            let fixture = fixture.inject(ClusterEvent::Crashed { broker: 1, power: true });
            let log_start_offset = Offset(0);
            let log_end_offset = Offset(end);
            let opened = LogEvent::Opened { partition, log_start_offset, log_end_offset, truncated_bytes: 0 };
            fixture.log(1, opened).verdict
        };
        assert_eq!(recovers(&[], 3), Ok(()));
        assert_violation(recovers(&[], 4), "wrote up to 3, but recovered 4");
        let reset = [LogEvent::Restarted { partition, at: Offset(2) }, LogEvent::TruncationSynced { partition }];
        assert_eq!(recovers(&reset[..1], 3), Ok(()));
        assert_violation(recovers(&reset[1..], 3), "wrote up to 1, but recovered 3");
        assert_violation(recovers(&reset, 3), "wrote up to 2, but recovered 3");
    }

    #[test]
    fn check_ignores_sync_that_completes_after_log_deletion() {
        let fixture = Fixture::new(INVARIANT).append(1, 0, 0, 9, AppendOrigin::Leader);
        let fixture = fixture.log(1, LogEvent::Deleted { partition: orders() });
        let fixture = fixture.log(1, LogEvent::Synced { partition: orders(), up_to: Offset(1) });
        let opened = LogEvent::Opened {
            partition: orders(),
            log_start_offset: Offset(0),
            log_end_offset: Offset(0),
            truncated_bytes: 0,
        };
        assert_eq!(fixture.inject(ClusterEvent::Crashed { broker: 1, power: true }).log(1, opened).verdict, Ok(()));
    }

    #[test]
    fn check_allows_empty_log_after_interrupted_reset() {
        let fixture = || Fixture::new(INVARIANT).append(1, 0, 0, 9, AppendOrigin::Leader);
        let opened = || LogEvent::Opened {
            partition: orders(),
            log_start_offset: Offset(0),
            log_end_offset: Offset(0),
            truncated_bytes: 0,
        };
        let emptying = LogEvent::Emptying { partition: orders(), at: Offset(7) };
        let emptied = || fixture().log(1, emptying.clone()).log(1, opened());
        assert_eq!(emptied().verdict, Ok(()));
        assert_violation(fixture().log(1, opened()).verdict, "had records up to 1, but recovered up to 0");
        let again = emptied().append(1, 0, 1, 9, AppendOrigin::Follower);
        assert_violation(again.log(1, opened()).verdict, "had records up to 1, but recovered up to 0");
    }

    #[test]
    fn check_fails_when_recovery_extends_past_failed_write() {
        let recovered = |end: i64| {
            let fixture = Fixture::new(INVARIANT).append(1, 0, 0, 9, AppendOrigin::Leader);
            let fixture = fixture.log(1, LogEvent::Failed { partition: orders(), writing: Offset(3) });
            let fixture = fixture.inject(ClusterEvent::Crashed { broker: 1, power: false });
            let start = Offset(0);
            let end = Offset(end);
            let opened = LogEvent::Opened {
                partition: orders(),
                log_start_offset: start,
                log_end_offset: end,
                truncated_bytes: 0,
            };
            fixture.log(1, opened).verdict
        };
        assert_eq!(recovered(3), Ok(()));
        assert_violation(recovered(4), "wrote up to 3, but recovered 4");
    }

    #[test]
    fn check_remembers_power_loss_when_process_crashes_during_recovery() {
        assert_eq!(verdict(&[true, false], 1), Ok(()));
        assert_violation(verdict(&[true, false], 0), "had records up to 1, but recovered up to 0");
    }

    #[test]
    fn check_requires_unchanged_log_end_after_process_crash() {
        assert_eq!(verdict(&[false], 2), Ok(()));
        assert_violation(verdict(&[false], 1), "had records up to 2, but recovered up to 1");
        assert_violation(verdict(&[false], 3), "wrote up to 2, but recovered 3");
    }

    #[test]
    fn check_requires_synced_records_when_power_loss_undoes_log_deletion() {
        let recovers = |end| {
            let fixture =
                (0..3).fold(Fixture::new(INVARIANT), |fixture, at| fixture.append(1, at, 0, 9, AppendOrigin::Leader));
            let fixture = fixture.log(1, LogEvent::Synced { partition: orders(), up_to: Offset(2) });
            let fixture = fixture.log(1, LogEvent::Deleted { partition: orders() });
            let fixture = fixture.inject(ClusterEvent::Crashed { broker: 1, power: true });
            let fixture = (0..end).fold(fixture, |fixture, at| fixture.log(1, found(at)));
            let log_start_offset = Offset(0);
            let log_end_offset = Offset(end);
            let opened = LogEvent::Opened { partition: orders(), log_start_offset, log_end_offset, truncated_bytes: 0 };
            fixture.log(1, opened).verdict
        };
        assert_eq!(recovers(2), Ok(()));
        assert_violation(recovers(1), "had records up to 2, but recovered up to 1");
    }

    fn found(offset: i64) -> LogEvent {
        LogEvent::Recovered {
            partition: orders(),
            base_offset: Offset(offset),
            last_offset: Offset(offset),
            leader_epoch: LeaderEpoch(0),
            crc: 9,
            producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch::NONE,
            base_sequence: Sequence::NONE,
            kind: storage::event::BatchKind::Plain,
        }
    }
}
