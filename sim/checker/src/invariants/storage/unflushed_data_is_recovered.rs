//! Pure. After an unclean shutdown a log goes through log recovery before it is used, however often the recovery is
//! interrupted. Nothing makes an unclean shutdown look clean (KAFKA-10471). `recovery_keeps_synced` covers the result
//! of the recovery.
//!
//! Recovery must scan every batch between the last sync and the end of the log that it opens. Ranges that it reports as
//! damaged, and gaps from compaction, count as scanned.

use crate::{
    event::ClusterEvent,
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Node,
};
use collections::SortedMap;
use protocol::ids::{BrokerId, Offset, TopicPartition};
use storage::event::LogEvent;

/// Checks that log recovery scans every batch that may not have been durable at a crash.
pub const INVARIANT: Invariant = Invariant {
    name: "unflushed_data_is_recovered",
    description: "after an unclean shutdown, log recovery scans every batch that may not be durable",
    precheck_kinds: &[EventKind::Log],
    ..Invariant::stateful::<UnflushedDataIsRecovered>(&[EventKind::Log, EventKind::Simulator])
};

#[derive(Default)]
struct UnflushedDataIsRecovered {
    /// The logs that were open at a crash, each with the offset ranges that the current incarnation has recovered.
    unclean: SortedMap<(BrokerId, TopicPartition), Vec<(Offset, Offset)>>,
}

/// Returns the start of the gap that compaction may have left just below `before` in a broker's log. The gap ends at a
/// batch that no cleaner has removed, such as that of another leader at the same offsets.
fn gap_start(ledger: &Ledger, broker: BrokerId, partition: TopicPartition, before: Offset) -> Offset {
    let Some(cleaned) = ledger.compaction.history(partition) else { return before };
    let start = cleaned.removed_run_start(before);
    let Some(replica) = ledger.nodes.replica(broker, partition) else { return start };
    let last_kept = replica.log.between(start, before).iter().rfind(|batch| !cleaned.is_same_batch_removed(batch));
    last_kept.map_or(start, |batch| batch.end().clamp(start, before))
}

impl Check for UnflushedDataIsRecovered {
    fn precheck(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let AnyEvent::Log(LogEvent::Opened { partition, log_start_offset, log_end_offset, .. }) = observed.event else {
            return Ok(());
        };
        let broker = observed.broker;
        let Some(recovered) = self.unclean.remove(&(broker, *partition)) else { return Ok(()) };
        let Some(replica) = ledger.nodes.replica(broker, *partition) else { return Ok(()) };
        let durable_end = replica.synced_before_truncation().max(*log_start_offset).min(*log_end_offset);
        // Recovery cannot scan records that compaction removed.
        let end = gap_start(ledger, broker, *partition, *log_end_offset);
        // The ranges that the log reports as damaged count as scanned.
        let scanned = || recovered.iter().chain(&replica.found_damaged).copied();
        // So do the gaps that it replicated from its leader.
        let never_written = |at: Offset| {
            let next = replica.log.between(at, Offset(i64::MAX)).first().map(|batch| batch.base_offset);
            next.filter(|next| *next > at && replica.log.at(at).is_none()).map(|next| (at, next))
        };
        // The ledger fills such a gap with the batches that compaction removed from it, on any replica.
        let compacted = |at: Offset| {
            let cleaned = ledger.compaction.history(*partition)?;
            let batch = replica.log.at(at)?;
            cleaned.is_same_batch_removed(batch).then(|| (at, batch.end()))
        };
        let mut at = durable_end;
        while let Some((_, to)) =
            scanned().find(|(from, to)| *from <= at && at < *to).or_else(|| never_written(at)).or_else(|| compacted(at))
        {
            at = to;
        }
        if at >= end {
            return Ok(());
        }
        fail!(
            Replica(broker, *partition),
            "{partition}: broker {broker} crashed with its log durable up to {durable_end}, and opened it up to \
             {log_end_offset} after recovering only {recovered:?}"
        )
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        match observed.event {
            AnyEvent::Simulator(ClusterEvent::Crashed { broker, .. }) => {
                let broker = BrokerId(*broker);
                let replicas = ledger.nodes.get(broker).into_iter().flat_map(Node::partitions);
                self.unclean.extend(replicas.map(|partition| ((broker, *partition), Vec::new())));
            }
            AnyEvent::Log(LogEvent::Recovered { partition, base_offset, last_offset, .. }) => {
                if let Some(recovered) = self.unclean.get_mut(&(observed.broker, *partition)) {
                    let begin = gap_start(ledger, observed.broker, *partition, *base_offset);
                    match recovered.last_mut().filter(|(from, to)| (*from..=*to).contains(&begin)) {
                        Some((_, to)) => *to = (*to).max(last_offset.plus(1)),
                        None => recovered.push((begin, last_offset.plus(1))),
                    }
                }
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
    use storage::event::{AppendOrigin, CleanedBatch};

    fn recovered(offset: i64) -> LogEvent {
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

    #[test]
    fn recovery_may_skip_gaps_replicated_from_leader() {
        let recovers = |offsets: &[i64]| {
            let fixture = Fixture::new(INVARIANT);
            let fixture = [0, 1, 5, 6]
                .into_iter()
                .fold(fixture, |fixture, at| fixture.append(1, at, 0, 9, AppendOrigin::Follower));
            let fixture = fixture.inject(ClusterEvent::Crashed { broker: 1, power: false });
            let partition = orders();
            let log_start_offset = Offset(0);
            let log_end_offset = Offset(7);
            let fixture = offsets.iter().fold(fixture, |fixture, offset| fixture.log(1, recovered(*offset)));
            fixture.log(1, LogEvent::Opened { partition, log_start_offset, log_end_offset, truncated_bytes: 0 }).verdict
        };
        assert_eq!(recovers(&[0, 1, 5, 6]), Ok(()));
        assert_violation(
            recovers(&[0, 1, 6]),
            "after recovering only [(Offset(0), Offset(2)), (Offset(6), Offset(7))]",
        );
    }

    #[test]
    fn recovery_may_skip_replicated_gap_that_starts_with_compacted_batch() {
        let recovers = |offsets: &[i64]| {
            let fixture = Fixture::new(INVARIANT);
            let fixture = (0..5).fold(fixture, |fixture, offset| fixture.append(2, offset, 0, 9, AppendOrigin::Leader));
            let gone =
                CleanedBatch { base_offset: Offset(1), last_offset: Offset(1), crc: None, removed: vec![Offset(1)] };
            let partition = orders();
            let from = Offset(0);
            let to = Offset(5);
            let fixture = fixture.log(2, LogEvent::Cleaned { partition, from, to, batches: vec![gone] });
            let fixture =
                [0, 3, 4].into_iter().fold(fixture, |fixture, at| fixture.append(1, at, 0, 9, AppendOrigin::Follower));
            let fixture = fixture.inject(ClusterEvent::Crashed { broker: 1, power: false });
            let fixture = offsets.iter().fold(fixture, |fixture, offset| fixture.log(1, recovered(*offset)));
            fixture
                .log(1, LogEvent::Opened { partition, log_start_offset: from, log_end_offset: to, truncated_bytes: 0 })
                .verdict
        };
        assert_eq!(recovers(&[0, 3, 4]), Ok(()));
        assert_violation(recovers(&[0, 4]), "after recovering only [(Offset(0), Offset(1)), (Offset(4), Offset(5))]");
    }

    #[test]
    fn recovery_must_scan_batch_when_compacted_one_is_of_another_epoch() {
        // Broker 2 removes offset 1. Broker 1 has that offset in epoch 0, followed by a gap, and does not scan it.
        let recovers = |compacted_epoch| {
            let partition = orders();
            let from = Offset(0);
            let to = Offset(4);
            let gone =
                CleanedBatch { base_offset: Offset(1), last_offset: Offset(1), crc: None, removed: vec![Offset(1)] };
            let mut fixture = Fixture::new(INVARIANT);
            for offset in 0..4 {
                fixture = fixture.append(2, offset, compacted_epoch, 9, AppendOrigin::Leader);
            }
            fixture = fixture.log(2, LogEvent::Cleaned { partition, from, to, batches: vec![gone] });
            for offset in [0, 1, 3] {
                fixture = fixture.append(1, offset, 0, 9, AppendOrigin::Follower);
            }

            let crashed = fixture.inject(ClusterEvent::Crashed { broker: 1, power: false });
            let opened = LogEvent::Opened { partition, log_start_offset: from, log_end_offset: to, truncated_bytes: 0 };
            crashed.log(1, recovered(0)).log(1, recovered(3)).log(1, opened).verdict
        };
        assert_eq!(recovers(0), Ok(()));
        assert_violation(recovers(1), "after recovering only [(Offset(0), Offset(1)), (Offset(3), Offset(4))]");
    }

    /// Appends three records, syncs the first, crashes, recovers `offsets`, and opens the log.
    fn verdict(offsets: &[i64]) -> Result<(), String> {
        verdict_with_gap(None, offsets)
    }

    /// Like `verdict`, for a log that reports the offset `missing` as missing.
    fn verdict_with_gap(missing: Option<i64>, offsets: &[i64]) -> Result<(), String> {
        let fixture = Fixture::new(INVARIANT);
        let fixture = (0..3).fold(fixture, |fixture, offset| fixture.append(1, offset, 0, 9, AppendOrigin::Leader));
        let fixture = fixture.log(1, LogEvent::Synced { partition: orders(), up_to: Offset(1) });
        let fixture = fixture.inject(ClusterEvent::Crashed { broker: 1, power: false });
        let fixture = offsets.iter().fold(fixture, |fixture, offset| fixture.log(1, recovered(*offset)));
        let partition = orders();
        let log_start_offset = Offset(0);
        let log_end_offset = Offset(3);
        let fixture = missing.into_iter().fold(fixture, |fixture, at| {
            fixture.log(1, LogEvent::Damaged { partition, from: Offset(at), to: Offset(at + 1) })
        });
        fixture.log(1, LogEvent::Opened { partition, log_start_offset, log_end_offset, truncated_bytes: 0 }).verdict
    }

    fn removed_batch(offset: i64) -> CleanedBatch {
        let offset = Offset(offset);
        CleanedBatch { base_offset: offset, last_offset: offset, crc: None, removed: [offset].into() }
    }

    #[test]
    fn check_fails_when_recovery_skips_last_batch_whose_offset_was_compacted_in_other_epoch() {
        let partition = orders();
        let cleaned = LogEvent::Cleaned { partition, from: Offset(0), to: Offset(1), batches: vec![removed_batch(0)] };
        let opened =
            LogEvent::Opened { partition, log_start_offset: Offset(0), log_end_offset: Offset(1), truncated_bytes: 0 };
        let fixture = Fixture::new(INVARIANT)
            .append(1, 0, 0, 9, AppendOrigin::Leader)
            .inject(ClusterEvent::Crashed { broker: 1, power: false })
            .append(2, 0, 1, 8, AppendOrigin::Leader)
            .log(2, cleaned)
            .log(1, opened);
        assert_violation(fixture.verdict, "after recovering only []");
    }

    #[test]
    fn recovery_may_skip_only_records_removed_by_compaction() {
        let recovers = |removed: &[i64]| {
            let fixture = Fixture::new(INVARIANT);
            let fixture = (0..5).fold(fixture, |fixture, offset| fixture.append(1, offset, 0, 9, AppendOrigin::Leader));
            let batches = removed.iter().copied().map(removed_batch).collect();
            let partition = orders();
            let from = Offset(0);
            let to = Offset(4);
            let fixture = fixture.log(1, LogEvent::Cleaned { partition, from, to, batches });
            let fixture = fixture.inject(ClusterEvent::Crashed { broker: 1, power: false });
            let fixture = [0, 3, 4].into_iter().fold(fixture, |fixture, offset| fixture.log(1, recovered(offset)));
            let log_start_offset = Offset(0);
            let log_end_offset = Offset(5);
            fixture.log(1, LogEvent::Opened { partition, log_start_offset, log_end_offset, truncated_bytes: 0 }).verdict
        };
        assert_eq!(recovers(&[1, 2]), Ok(()));
        assert_violation(recovers(&[1]), "after recovering only [(Offset(0), Offset(1)), (Offset(3), Offset(5))]");
    }

    #[test]
    fn check_fails_when_recovery_skips_unsynced_batches_after_crash() {
        assert_eq!(verdict(&[1, 2]), Ok(()));
        assert_eq!(verdict(&[0, 1, 2]), Ok(()));
        assert_violation(verdict(&[]), "after recovering only []");
        assert_violation(verdict(&[2]), "after recovering only [(Offset(2), Offset(3))]");
        assert_violation(verdict(&[0, 2]), "after recovering only [(Offset(0), Offset(1)), (Offset(2), Offset(3))]");
        assert_eq!(verdict_with_gap(Some(1), &[0, 2]), Ok(()));
        assert_violation(
            verdict_with_gap(Some(0), &[0, 2]),
            "after recovering only [(Offset(0), Offset(1)), (Offset(2), Offset(3))]",
        );
    }

    #[test]
    fn segments_count_as_durable_when_power_loss_undoes_their_removal() {
        let opens = |removal: LogEvent| {
            let fixture = (0..3)
                .fold(Fixture::new(INVARIANT), |fixture, offset| fixture.append(1, offset, 0, 9, AppendOrigin::Leader));
            let fixture = fixture.log(1, LogEvent::Synced { partition: orders(), up_to: Offset(3) }).log(1, removal);
            let fixture = fixture.inject(ClusterEvent::Crashed { broker: 1, power: true }).log(1, recovered(2));
            let partition = orders();
            let log_start_offset = Offset(0);
            let log_end_offset = Offset(3);
            fixture.log(1, LogEvent::Opened { partition, log_start_offset, log_end_offset, truncated_bytes: 0 })
        };
        let removals = [
            LogEvent::Restarted { partition: orders(), at: Offset(9) },
            LogEvent::Truncated { partition: orders(), to: Offset(1), from: Offset(3) },
        ];
        for removal in removals {
            let fixture = opens(removal);
            assert_eq!(fixture.verdict, Ok(()));
            let replica = fixture.ledger.nodes.replica(BrokerId(1), orders()).expect("the replica exists again");
            assert_eq!(replica.log.all().len(), 3);
        }
    }
}
