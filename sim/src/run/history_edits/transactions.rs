//! History edits for transactions: what producers report of their transactions, and what consumers receive.

use super::*;
use crate::event::TransactionAction;
use client::{ClientError, TransactionError, UnansweredRequests};
use protocol::{
    error_code::ErrorCode,
    ids::{PartitionIndex, ProducerEpoch},
};

/// The `transact` client is client 1, and the pipeline member is client 2.
const TRANSACTIONS: &str = r#"
title = "A pipeline processes transactions while a leader crashes and restarts"
duration = "12s"
stress = true
timeline = [{ at = "5s", fault = "kill", node = "leader of orders-0", duration = "2s" }]
[cluster]
defaults = "short"
[[topic]]
name = "orders"
partitions = 2
min_insync_replicas = 2
[[topic]]
name = "invoices"
min_insync_replicas = 2
[[workload]]
kind = "transact"
topic = "orders"
[[workload]]
kind = "pipeline"
topic = "orders"
transactions = { topics = ["invoices"] }
"#;

fn action(entry: &HistoryEntry, of: u32) -> Option<&TransactionAction> {
    match &entry.event {
        OwnedEvent::Transaction(TransactionEvent { client, action }) if *client == of => Some(action),
        _ => None,
    }
}

fn set_action(entry: &mut HistoryEntry, client: u32, action: TransactionAction) {
    entry.event = OwnedEvent::Transaction(TransactionEvent { client, action });
}

/// Returns the indexes of the first send and of the last event of a client's first transaction that has records and
/// ends with `end`.
fn transaction(history: &History, client: u32, end: &TransactionAction) -> (usize, usize) {
    let mut first_send = None;
    for (at, entry) in history.iter().enumerate() {
        match (&entry.event, action(entry, client), first_send) {
            (OwnedEvent::Client(ClientEvent::SendInvoked { tag, .. }), _, None) if tag.writer == client => {
                first_send = Some(at);
            }
            (_, Some(TransactionAction::Began { .. }), _) => first_send = None,
            (_, Some(action), Some(first_send)) if action == end => return (first_send, at),
            _ => {}
        }
    }
    panic!("client {client} has no transaction with records that ends with {end:?}");
}

/// Returns the index of the client's last action before `end` that matches.
fn last_before(history: &History, client: u32, end: usize, is_match: fn(&TransactionAction) -> bool) -> usize {
    history[..end].iter().rposition(|entry| action(entry, client).is_some_and(is_match)).expect("the action occurs")
}

/// Adds a record to client 1's first committed transaction, which reaches no partition.
fn lose_committed_record(history: &mut History) {
    let (sent, end) = transaction(history, 1, &TransactionAction::Committed);
    let mut extra = history[sent].clone();
    let OwnedEvent::Client(ClientEvent::SendInvoked { tag, .. }) = &mut extra.event else { unreachable!() };
    tag.operation += 1_000_000;
    let invoked = last_before(history, 1, end, |action| *action == TransactionAction::CommitInvoked);
    history.insert(invoked, extra);
}

fn tear_transaction_without_result(history: &mut History) {
    lose_committed_record(history);
    history.remove(transaction(history, 1, &TransactionAction::Committed).1);
}

fn abort_transaction_that_is_read(history: &mut History) {
    let (_, end) = transaction(history, 1, &TransactionAction::Committed);
    set_action(&mut history[end], 1, TransactionAction::CommitRejected { error: "TRANSACTION_ABORTABLE".into() });
}

fn fence_producer_before_its_commit(history: &mut History) {
    let (sent, _) = transaction(history, 1, &TransactionAction::Committed);
    let began = last_before(history, 1, sent, |action| matches!(action, TransactionAction::Began { .. }));
    let Some(&TransactionAction::Began { mut producer, unanswered, .. }) = action(&history[began], 1) else {
        unreachable!()
    };
    producer.id.0 += 1_000_000;
    let invoked = TransactionAction::InitInvoked { transactional_id: "transact-0-0".into() };
    for action in [TransactionAction::Initialized { producer, unanswered }, invoked] {
        history.insert(sent, history[sent].clone());
        set_action(&mut history[sent], 99, action);
    }
}

fn commit_input_that_is_processed_again(history: &mut History) {
    let (_, end) = transaction(history, 2, &TransactionAction::Aborted);
    let invoked = last_before(history, 2, end, |action| *action == TransactionAction::AbortInvoked);
    set_action(&mut history[invoked], 2, TransactionAction::CommitInvoked);
    set_action(&mut history[end], 2, TransactionAction::Committed);
}

fn skip_input_record(history: &mut History) {
    let (sent, _) = transaction(history, 2, &TransactionAction::Committed);
    let is_input = |entry: &HistoryEntry| match entry.event {
        OwnedEvent::Client(ClientEvent::Polled { reader, .. }) => reader >= ClientEvent::FIRST_MEMBER,
        _ => false,
    };
    history.remove(history[..sent].iter().rposition(is_input).expect("a poll precedes the send"));
}

fn lose_group_offsets(history: &mut History) {
    let at =
        last_before(history, 2, history.len(), |action| matches!(action, TransactionAction::OffsetsFetched { .. }));
    let offsets = [(PartitionName::new("orders", PartitionIndex(0)), None)].into();
    set_action(&mut history[at], 2, TransactionAction::OffsetsFetched { offsets });
}

fn overflow_epoch(history: &mut History) {
    let at = last_before(history, 1, history.len(), |action| matches!(action, TransactionAction::Began { .. }));
    if let OwnedEvent::Transaction(TransactionEvent { action: TransactionAction::Began { producer, .. }, .. }) =
        &mut history[at].event
    {
        producer.epoch = ProducerEpoch(i16::MIN);
    }
}

fn fence_lone_producer(history: &mut History) {
    let (_, end) = transaction(history, 1, &TransactionAction::Aborted);
    let fenced = ClientError::from_code(ErrorCode::ProducerFenced.code(), None).expect("the code is an error");
    let error = TransactionError::Fatal(fenced);
    let unanswered = UnansweredRequests::default();
    set_action(&mut history[end], 1, TransactionAction::Failed { error, unanswered });
}

fn skip_committed_record(history: &mut History) {
    let is_read = |event: &OwnedEvent| matches!(event, OwnedEvent::Client(ClientEvent::Polled { reader: 1, .. }));
    history.remove(middle(history, is_read));
}

const EDITS: &[Edit] = &[
    (lose_committed_record, &["committed_transactions_are_durable"]),
    (tear_transaction_without_result, &["transactions_are_atomic"]),
    (abort_transaction_that_is_read, &["only_committed_transactions_are_read"]),
    (fence_producer_before_its_commit, &["fenced_producers_do_not_commit"]),
    (
        commit_input_that_is_processed_again,
        &["pipeline_is_exactly_once", "committed_transactions_are_durable", "group_offsets_advance"],
    ),
    (skip_input_record, &["pipeline_is_exactly_once"]),
    (lose_group_offsets, &["group_offsets_advance"]),
    (overflow_epoch, &["producer_epochs_advance"]),
    (fence_lone_producer, &["lone_producer_never_fails"]),
    (skip_committed_record, &["committed_records_are_not_skipped", "polls_in_order"]),
];

#[test]
fn transaction_invariants_catch_every_edit_of_clean_history() {
    assert_edits_are_caught(TRANSACTIONS, EDITS);
}
