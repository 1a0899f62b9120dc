//! Pure. Stable offsets: an offset fetch with `require_stable` returns no offset for a partition while an open
//! transaction can still change it (KIP-447). A consumer that resumed from there would process the records of that
//! transaction a second time.
//!
//! A pending offset does not count once a later record with its key has taken effect, or its topic is deleted.

use crate::invariants::{AnyEvent, EventKind, ExemptionScope, Invariant, Ledger, ObservedEvent};
use broker_events::{OffsetsAction, ReplicaEvent};
use groups::record::Record;
use protocol::ids::Offset;

/// Detects a stable offset fetch that succeeds for a partition with a pending offset.
pub const INVARIANT: Invariant = Invariant {
    name: "stable_offsets_are_decided",
    description: "an offset fetch with require_stable returns no offset that an open transaction can still change",
    exempts: ExemptionScope::Replica,
    ..Invariant::stateless(&[EventKind::Replica], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
    let AnyEvent::Replica(ReplicaEvent::GroupOffsets {
        partition: log,
        action: OffsetsAction::Fetched { require_stable: true, offsets },
        ..
    }) = observed.event
    else {
        return Ok(());
    };
    for record in offsets.iter() {
        if let Record::Offset { group, topic, partition, .. } = record
            && let Some(logged) = ledger.contents().logged_offset(observed.broker, *log, Offset(i64::MAX), record)
            && let Some(producer) = logged.pending
        {
            return Err(format!(
                "broker {} returns {topic}-{partition} of {group} as stable, but producer {producer} has a pending \
                 offset for it",
                observed.broker
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, commit};
    use protocol::transaction::TransactionResult::{Abort, Commit};

    #[test]
    fn check_fails_when_stable_fetch_ignores_pending_offset() {
        let pending = || Fixture::new(INVARIANT).cluster().offsets_log(0, Some(7), commit(6, ""));
        let fetches = |fixture: Fixture, require_stable| {
            let action = OffsetsAction::Fetched { require_stable, offsets: [commit(5, "")].into() };
            fixture.offsets_action(action).verdict
        };
        assert_eq!(fetches(pending(), false), Ok(()));
        assert_violation(fetches(pending(), true), "producer 7 has a pending offset");
        assert_violation(
            fetches(pending().offsets_marker(1, 8, Commit, vec![]), true),
            "producer 7 has a pending offset",
        );
        assert_eq!(fetches(pending().offsets_marker(1, 7, Abort, vec![]), true), Ok(()));
        assert_eq!(fetches(pending().offsets_log(1, None, commit(5, "")), true), Ok(()));
    }
}
