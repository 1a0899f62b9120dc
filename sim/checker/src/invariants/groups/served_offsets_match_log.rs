//! Pure. Offsets in transactions: after each marker and in each offset fetch, a coordinator's offset is the last one in
//! its log that is neither aborted nor in an open transaction (`OffsetMetadataManager.replayEndTransactionMarker`). A
//! commit is acknowledged only when it is committed in that log, so an acknowledged offset never gives way to an older
//! one, as it does if a commit marker revives an offset that a later commit has replaced (Redpanda's CORE-17000).
//!
//! Exemption: the coordinator has no offset because its topic was deleted.

use crate::invariants::{AnyEvent, EventKind, ExemptionScope, Invariant, Ledger, ObservedEvent};
use broker_events::{OffsetsAction, ReplicaEvent};
use groups::record::{CommittedOffset, Record};
use protocol::ids::Offset;

/// Detects a coordinator that serves a replaced, aborted or pending offset, or loses a committed one.
pub const INVARIANT: Invariant = Invariant {
    name: "served_offsets_match_log",
    description: "a group's offset is the last one in the log that is neither aborted nor pending",
    exempts: ExemptionScope::Replica,
    ..Invariant::stateless(&[EventKind::Replica], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
    let AnyEvent::Replica(ReplicaEvent::GroupOffsets {
        partition: log,
        action: OffsetsAction::TransactionEnded { offsets, .. } | OffsetsAction::Fetched { offsets, .. },
        ..
    }) = observed.event
    else {
        return Ok(());
    };
    for record in offsets.iter() {
        let Record::Offset { group, topic, partition, value } = record else { continue };
        let Some(logged) = ledger.contents().logged_offset(observed.broker, *log, Offset(i64::MAX), record) else {
            continue;
        };
        let is_deleted = value.is_none() && logged.committed.is_some_and(|it| ledger.metadata.is_of_deleted_topic(it));
        if value.as_ref() != logged.committed && !is_deleted {
            return Err(format!(
                "broker {} has {} for {topic}-{partition} of {group}, but its log has {}",
                observed.broker,
                describe(value.as_ref()),
                describe(logged.committed)
            ));
        }
    }
    Ok(())
}

fn describe(committed: Option<&CommittedOffset>) -> String {
    committed.map_or("no offset".to_owned(), |it| format!("offset {} ({})", it.offset, it.metadata))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, commit};
    use protocol::transaction::TransactionResult::{Abort, Commit};

    fn pending() -> Fixture {
        let fixture = Fixture::new(INVARIANT).cluster();
        fixture.offsets_log(0, None, commit(5, "")).offsets_log(1, Some(7), commit(6, ""))
    }

    fn serves(fixture: Fixture, offset: i64) -> Result<(), String> {
        let action = OffsetsAction::Fetched { require_stable: false, offsets: [commit(offset, "")].into() };
        fixture.offsets_action(action).verdict
    }

    #[test]
    fn check_fails_when_transactional_offset_is_served_without_commit_marker() {
        assert_eq!(serves(pending(), 5), Ok(()));
        assert_violation(serves(pending(), 6), "but its log has offset 5");
        for (producer, result, expected) in [(7, Commit, 6), (7, Abort, 5), (8, Commit, 5)] {
            let ended = || pending().offsets_marker(2, producer, result, vec![]);
            assert_eq!(serves(ended(), expected), Ok(()));
            assert_violation(serves(ended(), 11 - expected), &format!("but its log has offset {expected}"));
        }
    }

    #[test]
    fn check_fails_when_commit_marker_revives_replaced_offset() {
        let ended = |offset| pending().offsets_log(2, None, commit(9, "")).offsets_marker(3, 7, Commit, vec![offset]);
        assert_eq!(ended(commit(9, "")).verdict, Ok(()));
        assert_violation(ended(commit(6, "")).verdict, "but its log has offset 9");
    }

    #[test]
    fn ledger_lists_transactional_offset_at_its_commit_marker_unless_replaced() {
        let commits = |fixture: Fixture| -> Vec<_> {
            let tp = crate::invariants::fixture::orders_name();
            fixture.ledger.groups.commits("readers", &tp).map(|(end, it)| (end.0, it.unwrap().offset.0)).collect()
        };
        assert_eq!(commits(pending()), [(1, 5)]);
        assert_eq!(commits(pending().offsets_marker(2, 7, Abort, vec![])), [(1, 5)]);
        assert_eq!(commits(pending().offsets_marker(2, 7, Commit, vec![])), [(1, 5), (3, 6)]);
        let replaced = pending().offsets_log(2, Some(8), commit(9, "")).offsets_marker(3, 8, Commit, vec![]);
        assert_eq!(commits(replaced.offsets_marker(4, 7, Commit, vec![])), [(1, 5), (4, 9)]);
    }
}
