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
pub(super) mod no_hanging_transactions;
mod only_committed_transactions_are_read;
mod pipeline_is_exactly_once;
mod producer_epochs_advance;
mod producer_ids_are_bounded;
mod producer_ids_are_unique;
mod transaction_state_matches_log;
mod transactions_are_atomic;
mod transactions_end;

pub(super) const ALL: &[Invariant] = &[
    aborted_transactions_are_listed::INVARIANT,
    producer_ids_are_unique::INVARIANT,
    fenced_epochs_do_not_append::INVARIANT,
    markers_end_one_transaction::INVARIANT,
    decisions_are_stable::INVARIANT,
    no_hanging_transactions::INVARIANT,
    transaction_state_matches_log::INVARIANT,
    compaction_keeps_markers::INVARIANT,
    transactions_end::INVARIANT,
    transactions_are_atomic::INVARIANT,
    committed_transactions_are_durable::INVARIANT,
    only_committed_transactions_are_read::INVARIANT,
    committed_records_are_not_skipped::INVARIANT,
    fenced_producers_do_not_commit::INVARIANT,
    no_circular_information_flow::INVARIANT,
    pipeline_is_exactly_once::INVARIANT,
    group_offsets_advance::INVARIANT,
    producer_epochs_advance::INVARIANT,
    lone_producer_never_fails::INVARIANT,
    producer_ids_are_bounded::INVARIANT,
];
