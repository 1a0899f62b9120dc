//! Pure. Every marker states a decision that its coordinator has committed, and a marker that ends a transaction states
//! the decision on that very transaction. A late marker of an earlier transaction must not end the next one
//! (KAFKA-19446), and neither must the marker of a coordinator whose decision was truncated.
//! An administrator's request counts as a decision (KIP-664). The gap markers of a mirror belong to no transaction.
//!
//! `transaction_coordinator_matches_model` checks that the coordinator never revises a decision.

use crate::{
    invariants::{Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Guarantee,
};
use collections::SortedSet;
use protocol::transaction::{ProducerIdAndEpoch, TransactionResult};
use protocol::{api::Plane, ids::ProducerEpoch, messages::WriteTxnMarkersRequest};
use transactions::metadata::TransactionMetadata;

/// Compares each committed marker with the decisions in `__transaction_state`.
pub const INVARIANT: Invariant = Invariant {
    name: "decisions_are_stable",
    description: "a transaction ends in every partition as its coordinator decided, and only after the decision",
    needs: &[Guarantee::KnownWrites, Guarantee::TransactionState],
    ..Invariant::stateful::<DecisionsAreStable>(&[EventKind::Log, EventKind::Replica])
};

#[derive(Default)]
struct DecisionsAreStable {
    /// All decisions that have been committed.
    decisions: SortedSet<(ProducerIdAndEpoch, TransactionResult)>,
}

impl Check for DecisionsAreStable {
    fn check(&mut self, ledger: &mut Ledger, _observed: &ObservedEvent<'_>) -> Verdict {
        let of_client = ledger.requests.running().filter(|request| request.plane == Plane::Client);
        if let Some(request) = of_client.and_then(|request| request.request::<WriteTxnMarkersRequest>()) {
            for marker in &request.markers {
                let producer =
                    ProducerIdAndEpoch { id: marker.producer_id.into(), epoch: ProducerEpoch(marker.producer_epoch) };
                self.decisions.insert((producer, TransactionResult::from_committed(marker.transaction_result)));
            }
        }

        let logs = &ledger.transactions;
        self.decisions.extend(logs.newly_committed.iter().filter_map(|change| decision(change.after.as_ref()?)));
        for (tp, batch) in &ledger.committed.new_batches {
            let Some(result) = batch.marker().map(|marker| marker.result) else { continue };
            if batch.is_gap_marker() && ledger.mirrors.get(tp.topic_id).is_some() {
                continue;
            }
            let producer = batch.producer();
            let offset = batch.base_offset;
            let violation = |reason| {
                fail!(Producer(producer.id), "{tp}: the {result} marker of {producer} at offset {offset} {reason}")
            };
            if !self.decisions.contains(&(producer, result)) {
                return violation("was never decided".to_owned());
            }
            let stored = logs.of_producer(producer.id);
            // The coordinator does not wait for the marker of a deleted partition.
            if let Some(ended) =
                ledger.committed[tp].transactions.of(batch).filter(|_| !ledger.metadata.is_topic_deleted(*tp))
                && stored.and_then(decision) != Some((producer, result))
            {
                let state = stored.map_or("unknown".into(), |now| format!("{} with {}", now.state, now.producer));
                return violation(format!("ends the transaction from {}, which is {state}", ended.first_offset()));
            }
        }
        Ok(())
    }
}

fn decision(metadata: &TransactionMetadata) -> Option<(ProducerIdAndEpoch, TransactionResult)> {
    Some((metadata.producer, metadata.state.prepared()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, producer};
    use TransactionResult::{Abort, Commit};
    use transactions::metadata::TransactionState::{CompleteCommit, Ongoing, PrepareCommit};

    fn ongoing() -> Fixture {
        Fixture::new(INVARIANT).cluster().stored(Ongoing, producer(1, 0)).data(producer(1, 0))
    }

    #[test]
    fn check_fails_when_marker_precedes_or_contradicts_decision() {
        let decided = || ongoing().stored(PrepareCommit, producer(1, 0));
        assert_eq!(decided().marker(producer(1, 0), Commit).verdict, Ok(()));
        assert_violation(decided().marker(producer(1, 0), Abort).verdict, "was never decided");
        assert_violation(ongoing().marker(producer(1, 0), Commit).verdict, "was never decided");
    }

    #[test]
    fn check_fails_when_repeated_marker_ends_next_transaction() {
        let next = || {
            let ended = ongoing().stored(PrepareCommit, producer(1, 0)).marker(producer(1, 0), Commit);
            ended.stored(CompleteCommit, producer(1, 0)).stored(Ongoing, producer(1, 0))
        };
        assert_eq!(next().marker(producer(1, 0), Commit).verdict, Ok(()));
        assert_violation(
            next().data(producer(1, 0)).marker(producer(1, 0), Commit).verdict,
            "ends the transaction from 2, which is Ongoing",
        );
    }
}
