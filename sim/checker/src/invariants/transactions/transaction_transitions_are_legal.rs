//! Pure. The committed records of a transactional id follow the state machine of KIP-98 and KIP-890
//! (`TransactionState.validPreviousStates`). A transaction keeps its producer and its partitions until it is complete,
//! and its decision is final.
//!
//! A new coordinator may write a decision again. `one_coordinator` checks that a record comes from the coordinator of
//! its leader epoch.

use crate::invariants::{Check, EventKind, ExemptionScope, Invariant, Ledger, ObservedEvent};
use crate::ledger::{TransactionTransition, is_in_progress};
use collections::SortedMap;
use protocol::ids::TopicPartition;
use transactions::{
    metadata::{TransactionMetadata, TransactionState},
    record::TransactionalId,
};

/// Checks each committed record of `__transaction_state` against the previous one of its id.
pub const INVARIANT: Invariant = Invariant {
    name: "transaction_transitions_are_legal",
    description: "a transactional id stays in one partition of __transaction_state, and changes only by legal \
                  transitions",
    exempts: ExemptionScope::CoordinatorState,
    ..Invariant::stateful::<TransactionTransitionsAreLegal>(&[EventKind::Replica])
};

#[derive(Default)]
struct TransactionTransitionsAreLegal {
    /// The partition that received each id's first record.
    partitions: SortedMap<TransactionalId, TopicPartition>,
}

impl Check for TransactionTransitionsAreLegal {
    fn check(&mut self, ledger: &mut Ledger, _observed: &ObservedEvent<'_>) -> Result<(), String> {
        for TransactionTransition { id, partition, before, after } in &ledger.transactions.newly_committed {
            let first = *self.partitions.entry(id.clone()).or_insert(*partition);
            if first != *partition {
                return Err(format!("{id} was stored in {first}, but has a record in {partition}"));
            }
            let is_legal = match (before, after) {
                (Some(before), Some(after)) => is_legal(before, after),
                (None, Some(after)) => after.state == TransactionState::Empty,
                (Some(before), None) => !is_in_progress(before),
                (None, None) => false,
            };
            if !is_legal {
                let [before, after] = [before, after].map(|metadata| describe(metadata.as_deref()));
                return Err(format!("{id} changes from {before} to {after}"));
            }
        }
        Ok(())
    }
}

fn is_legal(before: &TransactionMetadata, after: &TransactionMetadata) -> bool {
    use TransactionState::{CompleteAbort, CompleteCommit, Empty, Ongoing, PrepareAbort, PrepareCommit};
    let has_same_producer = after.producer == before.producer;
    let has_same_id = after.producer.id == before.producer.id;
    let keeps_partitions = before
        .partitions
        .iter()
        .all(|(topic, partitions)| after.partitions.get(topic).is_some_and(|now| now.is_superset(partitions)));
    match (before.state, after.state) {
        (Empty | CompleteCommit | CompleteAbort, Empty) => !has_same_producer,
        (Empty | CompleteCommit | CompleteAbort, Ongoing) => has_same_producer,
        // The abort of a transaction that the coordinator has not seen only bumps the epoch.
        (Empty | CompleteCommit | CompleteAbort, PrepareAbort) => has_same_id && after.partitions.is_empty(),
        (Ongoing, Ongoing) => has_same_producer && keeps_partitions,
        (Ongoing, PrepareCommit | PrepareAbort) => has_same_id && after.partitions == before.partitions,
        (PrepareCommit, PrepareCommit) | (PrepareAbort, PrepareAbort) => {
            has_same_producer && after.partitions == before.partitions
        }
        (PrepareCommit, CompleteCommit) | (PrepareAbort, CompleteAbort) => {
            before.next_producer_id.map_or(has_same_producer, |next| after.producer.id == next)
        }
        _ => false,
    }
}

fn describe(metadata: Option<&TransactionMetadata>) -> String {
    metadata.map_or("absent".into(), |metadata| {
        format!("{} with {} and partitions {:?}", metadata.state, metadata.producer, metadata.partitions)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, producer, transaction};
    use TransactionState::{CompleteAbort, CompleteCommit, Empty, Ongoing, PrepareAbort, PrepareCommit};

    fn after(states: &[TransactionState]) -> Fixture {
        let fixture = Fixture::new(INVARIANT).cluster();
        states.iter().fold(fixture, |fixture, state| fixture.stored(*state, producer(1, 0)))
    }

    #[test]
    fn check_fails_when_state_is_skipped_or_decision_is_revised() {
        assert_eq!(after(&[Empty, Ongoing, PrepareCommit, PrepareCommit, CompleteCommit, Ongoing]).verdict, Ok(()));
        assert_violation(after(&[Ongoing]).verdict, "from absent to Ongoing");
        assert_violation(after(&[Empty, Ongoing, CompleteCommit]).verdict, "to CompleteCommit");
        assert_violation(after(&[Empty, Ongoing, PrepareCommit, PrepareAbort]).verdict, "to PrepareAbort");
        assert_violation(after(&[Empty, Ongoing, PrepareCommit, CompleteAbort]).verdict, "to CompleteAbort");
    }

    #[test]
    fn check_fails_when_transaction_in_progress_expires_or_loses_partition() {
        assert_eq!(after(&[Empty]).stored_as("payments", None).verdict, Ok(()));
        assert_violation(after(&[Empty, Ongoing]).stored_as("payments", None).verdict, "to absent");
        let without =
            TransactionMetadata { partitions: SortedMap::new(), ..transaction(PrepareCommit, producer(1, 0)) };
        assert_violation(
            after(&[Empty, Ongoing]).stored_as("payments", Some(without)).verdict,
            "to PrepareCommit with producer 1 in epoch 0 and partitions {}",
        );
    }
}
