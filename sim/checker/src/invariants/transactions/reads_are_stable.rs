//! Pure. A `read_committed` fetch returns only batches below the last stable offset. That offset is the first one of
//! the earliest transaction without a marker below the high watermark (`UnifiedLog.lastStableOffset`, Redpanda #3036).
//!
//! The offset may be higher than the replica's own high watermark implies, if the marker is committed: after a restart
//! the high watermark is stale. It may also pass the deleted batches of a transaction that is still open.

use crate::invariants::{AnyEvent, EventKind, ExemptionScope, Invariant, Ledger, ObservedEvent};
use broker_events::ReplicaEvent;

/// Compares the last stable offset of each `read_committed` fetch with the one of the committed log.
pub const INVARIANT: Invariant = Invariant {
    name: "reads_are_stable",
    description: "a read_committed fetch ends at the last stable offset, which is that of the committed log",
    exempts: ExemptionScope::Replica,
    ..Invariant::stateless(&[EventKind::Replica], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
    let AnyEvent::Replica(ReplicaEvent::ReadCommitted {
        partition, offsets, high_watermark, last_stable_offset, ..
    }) = observed.event
    else {
        return Ok(());
    };
    let Some(committed) = ledger.committed.get(*partition) else { return Ok(()) };
    let broker = observed.broker;
    if !offsets.is_empty() && offsets.end > *last_stable_offset {
        return Err(format!(
            "{partition}: broker {broker} serves up to {}, past its last stable offset {last_stable_offset}",
            offsets.end
        ));
    }
    let least = committed.transactions.last_stable_offset(*high_watermark);
    let most = ledger.contents().last_stable_offset_max(*partition).min(*high_watermark);
    if (least..=most).contains(last_stable_offset) {
        return Ok(());
    }
    Err(format!(
        "{partition}: broker {broker} has last stable offset {last_stable_offset} at high watermark \
         {high_watermark}, but the log implies {}",
        (*last_stable_offset).max(least).min(most)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders, producer};
    use protocol::{ids::Offset, transaction::TransactionResult};
    use storage::event::LogEvent;

    /// Offset 0 is committed at 1, and offset 2 is open.
    fn fixture() -> Fixture {
        let fixture = Fixture::new(INVARIANT).cluster().data(producer(1, 0));
        fixture.marker(producer(1, 0), TransactionResult::Commit).data(producer(1, 0))
    }

    #[test]
    fn check_fails_when_fetch_passes_last_stable_offset() {
        assert_eq!(fixture().read_committed((0, 2), (2, 3), &[]).verdict, Ok(()));
        assert_eq!(fixture().read_committed((3, 3), (2, 3), &[]).verdict, Ok(()));
        assert_violation(fixture().read_committed((0, 3), (2, 3), &[]).verdict, "past its last stable offset 2");
    }

    #[test]
    fn check_fails_when_last_stable_offset_is_too_high_or_too_low() {
        assert_violation(fixture().read_committed((0, 0), (3, 3), &[]).verdict, "has last stable offset 3");
        assert_violation(fixture().read_committed((0, 0), (0, 3), &[]).verdict, "has last stable offset 0");
        assert_eq!(fixture().read_committed((0, 0), (0, 1), &[]).verdict, Ok(()), "the high watermark is stale");
    }

    #[test]
    fn check_allows_last_stable_offset_past_deleted_batches() {
        let deleted = fixture().log(1, LogEvent::StartAdvanced { partition: orders(), to: Offset(3), kept_bytes: 0 });
        assert_eq!(deleted.read_committed((3, 3), (3, 3), &[]).verdict, Ok(()));
    }
}
