//! Pure. Leader epoch cache: the cache lists exactly the epochs of the log's batches, each with its first offset in the
//! log. At most one more entry may start at the log end offset, for a leader that has not appended yet, and not if the
//! log was just truncated there (`LeaderEpochFileCache`).
//!
//! Replicas use this cache to find where their logs diverge. An entry may be missing or start elsewhere if compaction
//! has removed the batches that would show it. Entries that start in a damaged range are ignored.

use crate::{
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{Batch, CompactionHistory, Replica},
};
use collections::SortedMap;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use storage::event::LogEvent;

/// Compares each log's leader epoch cache with its batches.
pub const INVARIANT: Invariant = Invariant {
    name: "epoch_cache_matches_log",
    description: "a log's leader epoch cache matches its batches",
    ..Invariant::stateful::<EpochCacheMatchesLog>(&[EventKind::Log])
};

#[derive(Default)]
struct EpochCacheMatchesLog {
    /// The truncation offset of each log that has not reported its epochs since the truncation.
    truncated: SortedMap<(BrokerId, TopicPartition), Offset>,
}

/// Computes the leader epoch entries from a replica's batches at and after `start`.
fn recomputed(replica: &Replica, start: Offset) -> Vec<(LeaderEpoch, Offset)> {
    let mut epochs: Vec<(LeaderEpoch, Offset)> = Vec::new();
    for batch in replica.log.all().iter().filter(|batch| batch.end() > start) {
        if epochs.last().is_none_or(|(last, _)| *last != batch.leader_epoch) {
            epochs.push((batch.leader_epoch, batch.base_offset.max(start)));
        }
    }
    epochs
}

/// Adjusts the expected entries for a log that was replicated after compaction. An epoch whose batches were all removed
/// may be absent, and other epochs may start at their first remaining batch.
fn adjust_for_compaction(
    expected: &mut Vec<(LeaderEpoch, Offset)>,
    cached: &[(LeaderEpoch, Offset)],
    replica: &Replica,
    cleaned: &CompactionHistory,
) {
    let start_of = |epoch| cached.iter().find(|(cached, _)| *cached == epoch).map(|(_, start)| *start);
    let are_removed = |from: Offset, to: Offset, epoch| {
        let mut batches = replica.log.between(from, to).iter().filter(|batch| batch.leader_epoch == epoch);
        batches.all(|batch| cleaned.is_batch_removed(batch.base_offset))
    };
    expected.retain_mut(|(epoch, start)| match start_of(*epoch) {
        Some(later) => {
            if later > *start && are_removed(*start, later, *epoch) {
                *start = later;
            }
            true
        }
        None => !are_removed(*start, replica.log_end_offset, *epoch),
    });
    // Merge two ranges of one epoch if everything between them was removed.
    expected.dedup_by_key(|(epoch, _)| *epoch);
}

impl Check for EpochCacheMatchesLog {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let (partition, entries) = match observed.event {
            AnyEvent::Log(LogEvent::Truncated { partition, to, .. }) => {
                self.truncated.insert((observed.broker, *partition), *to);
                return Ok(());
            }
            AnyEvent::Log(LogEvent::Epochs { partition, entries }) => (partition, entries),
            _ => return Ok(()),
        };
        let truncated = self.truncated.remove(&(observed.broker, *partition));
        let Some(replica) = ledger.nodes.replica(observed.broker, *partition) else { return Ok(()) };
        let cached: Vec<_> = entries.iter().map(|entry| (entry.leader_epoch, entry.start_offset)).collect();
        // A newly opened log starts at its first segment until its log start offset is loaded; the epoch cache is
        // already trimmed.
        let deleted = ledger.committed.deleted_below(*partition);
        let first_start = cached.first().map_or(replica.log_end_offset, |(_, start)| *start);
        let first = Some(first_start).filter(|start| *start <= deleted);
        let start = replica.log_start_offset.max(first.unwrap_or(Offset::ZERO));
        let mut expected = recomputed(replica, start);
        let end = replica.log_end_offset;
        if let Some(cleaned) = ledger.compaction.history(*partition) {
            adjust_for_compaction(&mut expected, &cached, replica, cleaned);
        }
        // An epoch may start with batches that compaction removed, at offsets where the ledger has only another
        // leader's batches.
        let is_removed = |batch: &Batch| ledger.compaction.is_compacted_away(*partition, batch);
        for (epoch, start) in &mut expected {
            let earlier = cached.iter().find(|(cached, earlier)| cached == epoch && *earlier < *start);
            if let Some((_, earlier)) =
                earlier.filter(|(_, earlier)| replica.log.between(*earlier, *start).iter().all(is_removed))
            {
                *start = *earlier;
            }
        }
        // Ignore entries that start in a damaged range: the cache may or may not have them.
        let is_damaged = |offset: Offset| replica.damaged.iter().any(|(from, to)| (*from..=*to).contains(&offset));
        let cached: Vec<_> = cached.into_iter().filter(|(_, start)| !is_damaged(*start)).collect();
        expected.retain(|(_, start)| !is_damaged(*start));
        let is_increasing = cached.windows(2).all(|pair| pair[0].0 < pair[1].0 && pair[0].1 < pair[1].1);
        let same = cached.strip_prefix(&*expected).is_some_and(|more| match more {
            [] => true,
            [(_, start)] => *start == end && truncated.is_none_or(|truncated| *start < truncated),
            _ => false,
        });
        if is_increasing && same {
            return Ok(());
        }
        fail!(
            Replica(observed.broker, *partition),
            "{partition}: broker {} has epoch cache {cached:?}, but its log has {expected:?} and ends at {end}",
            observed.broker
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders};
    use storage::{EpochEntry, event::AppendOrigin};

    fn verdict(cached: &[(i32, i64)]) -> Result<(), String> {
        let fixture =
            Fixture::new(INVARIANT).append(1, 0, 2, 9, AppendOrigin::Leader).append(1, 1, 2, 9, AppendOrigin::Leader);
        let fixture = fixture.append(1, 2, 5, 9, AppendOrigin::Leader);
        check_epochs(fixture, cached)
    }

    fn check_epochs(fixture: Fixture, cached: &[(i32, i64)]) -> Result<(), String> {
        report_epochs(fixture, cached).verdict
    }

    fn report_epochs(fixture: Fixture, cached: &[(i32, i64)]) -> Fixture {
        let entry = |(epoch, start): &(i32, i64)| EpochEntry {
            leader_epoch: LeaderEpoch(*epoch),
            start_offset: Offset(*start),
        };
        let entries = cached.iter().map(entry).collect();
        fixture.log(1, LogEvent::Epochs { partition: orders(), entries })
    }

    #[test]
    fn check_allows_later_epoch_start_only_when_first_batches_are_compacted() {
        let cleaned = |removed: &[i64]| {
            let fixture = Fixture::new(INVARIANT).append(1, 0, 2, 9, AppendOrigin::Leader);
            let fixture = fixture.append(1, 1, 2, 9, AppendOrigin::Leader).append(1, 2, 5, 9, AppendOrigin::Leader);
            let batch = |at: &i64| storage::event::CleanedBatch {
                base_offset: Offset(*at),
                last_offset: Offset(*at),
                crc: None,
                removed: vec![],
            };
            let batches = removed.iter().map(batch).collect();
            fixture.log(1, LogEvent::Cleaned { partition: orders(), from: Offset(0), to: Offset(2), batches })
        };
        assert_eq!(check_epochs(cleaned(&[0]), &[(2, 0), (5, 2)]), Ok(()));
        assert_eq!(check_epochs(cleaned(&[0]), &[(2, 1), (5, 2)]), Ok(()));
        assert_violation(check_epochs(cleaned(&[0]), &[(5, 2)]), "has epoch cache [(LeaderEpoch(5), Offset(2))]");
        assert_eq!(check_epochs(cleaned(&[0, 1]), &[(5, 2)]), Ok(()));
        assert_violation(check_epochs(cleaned(&[1]), &[(2, 1), (5, 2)]), "(LeaderEpoch(2), Offset(1))");
    }

    #[test]
    fn check_fails_when_cache_keeps_truncated_epoch() {
        let truncated = || {
            let fixture = Fixture::new(INVARIANT).append(1, 0, 2, 9, AppendOrigin::Leader);
            let fixture = fixture.append(1, 1, 5, 9, AppendOrigin::Leader);
            fixture.log(1, LogEvent::Truncated { partition: orders(), to: Offset(1), from: Offset(2) })
        };
        assert_eq!(check_epochs(truncated(), &[(2, 0)]), Ok(()));
        assert_violation(check_epochs(truncated(), &[(2, 0), (5, 1)]), "(LeaderEpoch(5), Offset(1))], but its log has");
    }

    #[test]
    fn check_allows_empty_cache_when_all_records_were_deleted() {
        let opened = LogEvent::Opened {
            partition: orders(),
            log_start_offset: Offset(0),
            log_end_offset: Offset(1),
            truncated_bytes: 0,
        };
        let fixture = |to| {
            let fixture = Fixture::new(INVARIANT).append(1, 0, 2, 9, AppendOrigin::Leader);
            let fixture =
                fixture.log(1, LogEvent::StartAdvanced { partition: orders(), to: Offset(to), kept_bytes: 0 });
            check_epochs(fixture.log(1, opened.clone()), &[])
        };
        assert_eq!(fixture(1), Ok(()));
        assert_violation(fixture(0), "has epoch cache []");
    }

    #[test]
    fn check_lowers_log_start_when_log_is_truncated_below_it() {
        let truncated = || {
            let fixture = Fixture::new(INVARIANT).append(1, 0, 2, 9, AppendOrigin::Leader);
            let fixture = fixture.append(1, 1, 2, 9, AppendOrigin::Leader);
            let fixture = fixture.log(1, LogEvent::StartAdvanced { partition: orders(), to: Offset(1), kept_bytes: 0 });
            let fixture = fixture.log(1, LogEvent::Truncated { partition: orders(), to: Offset(0), from: Offset(2) });
            report_epochs(fixture, &[]).append(1, 0, 6, 9, AppendOrigin::Follower)
        };
        assert_eq!(check_epochs(truncated(), &[(6, 0)]), Ok(()));
        assert_violation(check_epochs(truncated(), &[(5, 0)]), "has epoch cache [(LeaderEpoch(5), Offset(0))]");
    }

    #[test]
    fn check_fails_when_cache_does_not_match_batches() {
        assert_eq!(verdict(&[(2, 0), (5, 2)]), Ok(()));
        assert_eq!(verdict(&[(2, 0), (5, 2), (7, 3)]), Ok(()), "a new leader has not appended yet");
        assert_violation(verdict(&[(2, 0), (5, 2), (7, 4)]), "(LeaderEpoch(7), Offset(4))], but its log has");
        assert_violation(verdict(&[(2, 0), (5, 2), (7, 3), (8, 3)]), "(LeaderEpoch(8), Offset(3))], but its log has");
        assert_violation(verdict(&[(2, 0), (5, 1)]), "(LeaderEpoch(5), Offset(1))], but its log has");
        assert_violation(verdict(&[(2, 0)]), "(LeaderEpoch(2), Offset(0))], but its log has");
    }
}
