//! Pure. A `read_committed` fetch lists the aborted transactions in its batches, and no others. A consumer skips a
//! producer's batches from each listed offset to the next ABORT marker, so a missing entry exposes aborted records and
//! a wrong one hides committed records (`UnifiedLog.collectAbortedTransactions`, KIP-98).
//!
//! A transaction needs no entry for batches that compaction has emptied. Its entry may start at a later batch if the
//! earlier ones were removed.
//!
//! If an unclean election loses a marker, the transaction ends a second time, perhaps with another result. An object in
//! tiered storage keeps the first result, so a read of it is not judged for that transaction.

use crate::{
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{Batch, CommittedLog, Entity, Guarantee},
};
use broker_events::ReplicaEvent;
use protocol::{
    ids::{Offset, ProducerId, TopicPartition},
    transaction::TransactionResult,
    wording::offset_range,
};

/// Compares the aborted transactions of each `read_committed` fetch with those of the committed log.
pub const INVARIANT: Invariant = Invariant {
    name: "aborted_transactions_are_listed",
    description: "a read_committed fetch lists exactly the aborted transactions in its batches",
    needs: &[Guarantee::ReplicaHistory],
    ..Invariant::stateless(&[EventKind::Replica], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let AnyEvent::Replica(ReplicaEvent::ReadCommitted { partition, offsets, aborted, .. }) = observed.event else {
        return Ok(());
    };
    let Some(committed) = ledger.committed.get(*partition).filter(|_| !offsets.is_empty()) else { return Ok(()) };
    let violation = |reason: String| {
        let broker = observed.broker;
        let served = offset_range(offsets.start, offsets.end.plus(-1));
        fail!(Replica(broker, *partition), "{partition}: broker {broker} serves {served}, {reason}")
    };
    let replica = ledger.nodes.replica(observed.broker, *partition);
    let is_remote = replica.is_some_and(|replica| replica.is_offloaded(offsets.start));
    let has_two_results = |offset: Offset| is_remote && was_open_at_loss(ledger, *partition, committed, offset);

    let from = committed.log.containing(offsets.start).map_or(offsets.start, |batch| batch.base_offset);
    for batch in committed.log.between(from, offsets.end) {
        let Some(transaction) = committed.transactions.of(batch).filter(|_| batch.marker().is_none()) else {
            continue;
        };
        let starts = transaction.first_offset()..=batch.base_offset;
        let is_listed = aborted.iter().any(|(id, first)| *id == batch.producer_id && starts.contains(first));
        if transaction.result() == Some(TransactionResult::Abort)
            && !is_listed
            && !ledger.compaction.is_emptied(*partition, batch)
            && !has_two_results(batch.base_offset)
        {
            return violation(format!("but does not list the aborted transaction of offset {}", batch.base_offset));
        }
    }
    let mut relevant = aborted.iter().filter(|(_, first)| *first < offsets.end && !has_two_results(*first));
    match relevant.find(|(id, first)| !is_aborted(committed, *id, *first, offsets.start)) {
        Some((id, first)) => {
            violation(format!("and lists producer {id} from {first}, which aborted no such transaction there"))
        }
        None => Ok(()),
    }
}

/// Returns whether batches were lost between the one at `offset` and the end of its transaction.
fn was_open_at_loss(ledger: &Ledger, tp: TopicPartition, committed: &CommittedLog, offset: Offset) -> bool {
    let Some(batch) = committed.log.at(offset) else { return false };
    let transaction = committed.transactions.of(batch);
    let Some(marker) = transaction.and_then(|transaction| transaction.marker) else { return false };
    batch.leader_epoch < marker.leader_epoch
        && (offset.0..=marker.base_offset.0)
            .any(|at| ledger.has_lost(&Entity::offset(tp, Offset(at)), Guarantee::Records))
}

/// Returns whether the producer's first marker from offset `first` on is an ABORT marker at or after `fetch_offset`.
fn is_aborted(committed: &CommittedLog, id: ProducerId, first: Offset, fetch_offset: Offset) -> bool {
    let batches = committed.log.between(first, committed.log.end());
    let is_abort = |batch: &Batch| batch.marker().is_some_and(|marker| marker.result == TransactionResult::Abort);
    let marker = batches.iter().find(|batch| batch.producer_id == id && batch.marker().is_some());
    // A transaction without a marker is below the last stable offset only if its batches were deleted.
    marker.is_none_or(|marker| is_abort(marker) && marker.base_offset >= fetch_offset)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders, producer};
    use storage::event::{CleanedBatch, LogEvent};

    /// Producer 1 aborts offset 0 at 1, and commits offset 2 at 3.
    fn fixture() -> Fixture {
        let fixture = Fixture::new(INVARIANT).cluster().data(producer(1, 0));
        let fixture = fixture.marker(producer(1, 0), TransactionResult::Abort).data(producer(1, 0));
        fixture.marker(producer(1, 0), TransactionResult::Commit)
    }

    #[test]
    fn check_fails_when_aborted_transaction_is_not_listed() {
        assert_eq!(fixture().read_committed((0, 4), (4, 4), &[(1, 0)]).verdict, Ok(()));
        assert_eq!(fixture().read_committed((1, 4), (4, 4), &[]).verdict, Ok(()));
        assert_violation(
            fixture().read_committed((0, 4), (4, 4), &[]).verdict,
            "does not list the aborted transaction",
        );
        assert_violation(
            fixture().read_committed((0, 4), (4, 4), &[(2, 0)]).verdict,
            "does not list the aborted transaction",
        );
    }

    #[test]
    fn check_fails_when_entry_hides_committed_records() {
        assert_violation(fixture().read_committed((2, 4), (4, 4), &[(1, 2)]).verdict, "lists producer 1 from 2");
        // The marker is not served.
        assert_violation(fixture().read_committed((2, 4), (4, 4), &[(1, 0)]).verdict, "lists producer 1 from 0");
    }

    #[test]
    fn check_requires_no_entry_for_compacted_records() {
        let batch =
            CleanedBatch { base_offset: Offset(0), last_offset: Offset(0), crc: None, removed: vec![Offset(0)] };
        let cleaned = LogEvent::Cleaned { partition: orders(), from: Offset(0), to: Offset(2), batches: vec![batch] };
        assert_eq!(fixture().log(1, cleaned).read_committed((0, 4), (4, 4), &[]).verdict, Ok(()));
    }
}
