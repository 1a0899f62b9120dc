//! Pure. Invariants of idempotent producers and transactions.

use super::Invariant;

mod aborted_transactions_are_listed;
mod committed_records_are_not_skipped;
mod committed_transactions_are_durable;
mod compaction_keeps_markers;
mod decisions_are_stable;
mod fenced_epochs_do_not_append;
mod fenced_producers_do_not_commit;
mod group_offsets_advance;
mod lone_producer_never_fails;
mod markers_end_one_transaction;
mod no_circular_information_flow;
mod no_hanging_transactions;
mod only_committed_transactions_are_read;
mod pipeline_is_exactly_once;
mod producer_epochs_advance;
mod producer_ids_are_unique;
mod producer_sequence;
mod producer_state_matches_log;
mod reads_are_stable;
mod transaction_property;
mod transaction_state_matches_log;
mod transaction_transitions_are_legal;
mod transactions_are_atomic;
mod transactions_end;

pub(super) fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(reads_are_stable::ReadsAreStable),
        Box::new(aborted_transactions_are_listed::AbortedTransactionsAreListed),
        Box::new(producer_state_matches_log::ProducerStateMatchesLog),
        Box::new(producer_ids_are_unique::ProducerIdsAreUnique::default()),
        Box::new(fenced_epochs_do_not_append::FencedEpochsDoNotAppend::default()),
        Box::new(markers_end_one_transaction::MarkersEndOneTransaction::default()),
        Box::new(decisions_are_stable::DecisionsAreStable::default()),
        Box::new(transaction_transitions_are_legal::TransactionTransitionsAreLegal::default()),
        Box::new(no_hanging_transactions::NoHangingTransactions),
        Box::new(transaction_state_matches_log::TransactionStateMatchesLog),
        Box::new(compaction_keeps_markers::CompactionKeepsMarkers::default()),
        Box::new(transactions_end::TransactionsEnd::default()),
        Box::new(transactions_are_atomic::INVARIANT),
        Box::new(committed_transactions_are_durable::INVARIANT),
        Box::new(only_committed_transactions_are_read::INVARIANT),
        Box::new(committed_records_are_not_skipped::INVARIANT),
        Box::new(fenced_producers_do_not_commit::INVARIANT),
        Box::new(no_circular_information_flow::INVARIANT),
        Box::new(pipeline_is_exactly_once::INVARIANT),
        Box::new(group_offsets_advance::INVARIANT),
        Box::new(producer_epochs_advance::INVARIANT),
        Box::new(lone_producer_never_fails::INVARIANT),
        Box::new(producer_sequence::ProducerSequence::default()),
    ]
}
