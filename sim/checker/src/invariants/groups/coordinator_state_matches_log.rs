//! Pure. Coordinator loading: the state that a group coordinator loads equals a replay of all group records in the
//! order in which they were written, regardless of log compaction (`CoordinatorLoaderImpl`, KAFKA-17306). This includes
//! the pending offsets of open transactions.
//!
//! A batch that no coordinator wrote has no effect on group state. Exemption: after a failed write to the partition,
//! part of the write may be in the log although the coordinator never reported it, so its contents are unknown.
//! And a group is exempt while the last record of one of its keys was compacted away in favour of a record that is lost.
//! The nearest mutant is `tombstones-skipped-on-load`.
//!
//! The replay uses the coordinator's own code, so a record that this code always applies wrongly goes unnoticed.

use crate::{
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{BatchContents, Exemption, Guarantee},
};
use broker_events::ReplicaEvent;
use groups::shard::{GroupCoordinatorConfig, GroupShard, ReplayedState};
use protocol::ids::{BrokerId, Offset, TopicPartition};

/// Compares the state that a coordinator loads with a replay of the uncompacted log.
pub const INVARIANT: Invariant = Invariant {
    name: "coordinator_state_matches_log",
    description: "a coordinator loads the group state that was written, with or without compaction",
    needs: &[Guarantee::ReplicaHistory],
    exceptions: &[Exemption::LossInPartition, Exemption::UnreportedWrite],
    ..Invariant::stateless(&[EventKind::Replica], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let AnyEvent::Replica(ReplicaEvent::CoordinatorLoaded { partition, end, recorded, .. }) = observed.event else {
        return Ok(());
    };
    let Some(expected) = replay(ledger, observed.broker, *partition, *end) else { return Ok(()) };
    let Some(difference) = recorded.difference(&expected) else { return Ok(()) };

    let removed = ledger.contents().group_records_with_lost_successor(observed.broker, *partition, *end);
    let unexplained = recorded.difference_apart_from(&expected, &removed);
    if unexplained.is_none() && INVARIANT.grants(ledger, Exemption::LossInPartition) {
        return Ok(());
    }
    fail!(
        Replica(observed.broker, *partition),
        "broker {} loaded {partition} up to {end}, but its state differs from the written records: {}",
        observed.broker,
        unexplained.unwrap_or(difference)
    )
}
/// Replays a replica's log as if it had never been compacted. Returns `None` if the log has an unreported batch
/// that a coordinator may have written.
fn replay(ledger: &Ledger, broker: BrokerId, partition: TopicPartition, end: Offset) -> Option<ReplayedState> {
    let mut groups = GroupShard::new(GroupCoordinatorConfig::default());
    for contents in ledger.contents().coordinator_log(broker, partition, end) {
        match contents {
            Some(BatchContents::Plain(records)) => {
                for record in records.iter() {
                    groups.load(record.clone());
                }
            }
            Some(BatchContents::Transactional(producer, records)) => {
                for record in records.iter() {
                    groups.load_transactional(*producer, record.clone());
                }
            }
            Some(BatchContents::Marker(producer, result)) => {
                groups.end_transaction(*producer, *result);
            }
            None if ledger.transactions.has_failed_write(partition)
                && INVARIANT.grants(ledger, Exemption::UnreportedWrite) =>
            {
                return None;
            }
            None => {}
        }
    }
    Some(groups.replayed_state())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, commit, epoch, orders};
    use groups::record::Record;
    use protocol::ids::LeaderEpoch;
    use std::sync::Arc;
    use storage::event::{AppendOrigin, CleanedBatch, LogEvent};

    /// Two batches are written, and broker 2 has replicated the first `batches` of them.
    fn replicated(batches: i64) -> Fixture {
        let fixture = Fixture::new(INVARIANT).cluster();
        let fixture = fixture.groups(0, 1, vec![commit(5, "a")]).groups(1, 1, vec![epoch(3)]);
        (0..batches).fold(fixture, |fixture, at| fixture.append(2, at, 1, at as u32, AppendOrigin::Follower))
    }

    fn loads(fixture: Fixture, end: i64, records: Vec<Record>) -> Result<(), String> {
        let mut groups = GroupShard::new(GroupCoordinatorConfig::default());
        records.into_iter().for_each(|record| groups.load(record));
        let partition = orders();
        let leader_epoch = LeaderEpoch(2);
        let recorded = Arc::new(groups.replayed_state());
        fixture
            .replica(2, ReplicaEvent::CoordinatorLoaded { partition, leader_epoch, end: Offset(end), recorded })
            .verdict
    }

    #[test]
    fn check_fails_when_loaded_state_is_incomplete_or_different() {
        assert_eq!(loads(replicated(2), 2, vec![epoch(3), commit(5, "a")]), Ok(()));
        assert_eq!(loads(replicated(1), 1, vec![commit(5, "a")]), Ok(()));
        assert_violation(loads(replicated(2), 2, vec![commit(5, "a")]), "differs from the written records");
        assert_violation(loads(replicated(2), 2, vec![commit(5, "a"), epoch(4)]), "differs from the written records");
        assert_violation(loads(replicated(1), 1, vec![commit(5, "a"), epoch(3)]), "differs from the written records");
        assert_violation(loads(replicated(2), 2, vec![]), "differs from the written records");
    }

    /// Broker 1 commits three batches, and compacts the first away. Then broker 2 leads without the third.
    fn loses_last_batch(cleaned_end: i64, lost: Record) -> Fixture {
        let mut fixture = replicated(2).groups(2, 1, vec![lost]);
        for at in 0..3 {
            fixture = fixture.append(1, at, 1, at as u32, AppendOrigin::Leader);
        }

        let first = Offset(0);
        let batches = vec![CleanedBatch { base_offset: first, last_offset: first, crc: None, removed: vec![first] }];
        let cleaned = LogEvent::Cleaned { partition: orders(), from: first, to: Offset(cleaned_end), batches };
        fixture.high_watermark(1, 1, 3, &[1, 3], &[1, 3]).log(1, cleaned).elect_uncleanly(2, 2, 2)
    }

    #[test]
    fn check_accepts_missing_record_only_when_cleaner_had_read_the_lost_one() {
        assert_eq!(loads(loses_last_batch(3, commit(6, "a")), 2, vec![epoch(3)]), Ok(()));
        assert_violation(
            loads(loses_last_batch(2, commit(6, "a")), 2, vec![epoch(3)]),
            "differs from the written records",
        );
    }

    #[test]
    fn check_fails_when_lost_record_has_another_key_than_missing_one() {
        assert_violation(loads(loses_last_batch(3, epoch(4)), 2, vec![epoch(3)]), "readers is");
    }

    #[test]
    fn check_fails_when_key_of_lost_record_was_written_again() {
        let fixture = loses_last_batch(3, commit(6, "a")).groups(2, 2, vec![commit(7, "a")]);
        let fixture = fixture.append(2, 2, 2, 7, AppendOrigin::Leader);
        assert_violation(loads(fixture, 3, vec![epoch(3)]), "readers is");
    }

    #[test]
    fn check_fails_when_another_group_differs_than_that_of_lost_record() {
        let mut unwritten = epoch(1);
        if let Record::ConsumerGroup { group, .. } = &mut unwritten {
            *group = "writers".into();
        }
        assert_violation(loads(loses_last_batch(3, commit(6, "a")), 2, vec![epoch(3), unwritten]), "writers is");
    }

    #[test]
    fn check_compares_loaded_state_with_coordinators_own_log() {
        // The next leader wrote a different batch at offset 1, and the replica may hold either version.
        let fixture = || replicated(1).groups(1, 2, vec![epoch(9)]);
        assert_eq!(
            loads(fixture().append(2, 1, 2, 7, AppendOrigin::Follower), 2, vec![commit(5, "a"), epoch(9)]),
            Ok(())
        );
        assert_eq!(
            loads(fixture().append(2, 1, 1, 1, AppendOrigin::Follower), 2, vec![commit(5, "a"), epoch(3)]),
            Ok(())
        );
        assert_violation(
            loads(fixture().append(2, 1, 2, 7, AppendOrigin::Follower), 2, vec![commit(5, "a"), epoch(3)]),
            "differs from the written records",
        );
        // A batch that no coordinator wrote has no effect, but after a failed write its contents are unknown.
        let unknown = || fixture().append(2, 1, 3, 7, AppendOrigin::Follower);
        assert_eq!(loads(unknown(), 2, vec![commit(5, "a")]), Ok(()));
        assert_violation(loads(unknown(), 2, vec![commit(5, "a"), epoch(3)]), "differs from the written records");
        let failed = unknown().log(1, LogEvent::Failed { partition: orders(), writing: Offset(2) });
        assert_eq!(loads(failed, 2, vec![commit(5, "a"), epoch(3)]), Ok(()));
    }
}
