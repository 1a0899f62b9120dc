//! Pure. The records between two markers of a producer are all from one transaction of the application, and so from
//! one producer epoch (KIP-890).
//!
//! Exemption: in the older transaction protocol, a producer's own late request may join its next transaction
//! (KAFKA-17754). A late marker is no excuse in either protocol, because leaders drop a marker that they have already
//! written.

use crate::{
    event::{ClientEvent, TransactionName},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{Entity, Exemption, Guarantee},
};
use collections::SortedMap;
use protocol::ids::{Offset, TopicPartition};

/// Detects transactions in a partition that mix the records of several application transactions.
pub const INVARIANT: Invariant = Invariant {
    name: "markers_end_one_transaction",
    description: "a marker decides the records of exactly one application transaction",
    needs: &[Guarantee::TransactionState, Guarantee::Records],
    exceptions: &[Exemption::LateTransactionRequest],
    ..Invariant::stateful::<MarkersEndOneTransaction>(&[EventKind::Replica, EventKind::Client])
};

#[derive(Default)]
struct MarkersEndOneTransaction {
    /// The application transaction that clients have seen in each transaction of a partition, by its first offset.
    seen: SortedMap<(TopicPartition, Offset), TransactionName>,
}

impl Check for MarkersEndOneTransaction {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        for (tp, batch) in ledger.committed.new_batches.iter().filter(|(_, batch)| batch.marker().is_none()) {
            if let Some(transaction) = ledger.committed[tp].transactions.of(batch)
                && transaction.producer() != batch.producer()
            {
                let first = transaction.first_offset();
                let earlier = transaction.producer();
                return fail!(
                    Producer(batch.producer_id),
                    "{tp}: offset {} of {} joins the transaction that {earlier} began at {first}",
                    batch.base_offset,
                    batch.producer()
                );
            }
        }
        let AnyEvent::Client(
            ClientEvent::SendAcknowledged { to: at, tag, offset: Some(offset), .. }
            | ClientEvent::Polled { from: at, tag, offset, .. },
        ) = observed.event
        else {
            return Ok(());
        };
        let clients = &ledger.client_transactions;
        let committed = ledger.committed.get(at.by_id()).filter(|_| !ledger.metadata.is_topic_deleted(at.by_id()));
        let committed =
            committed.filter(|_| !ledger.has_lost(&Entity::offset(at.by_id(), *offset), Guarantee::Records));
        let Some((name, committed)) = clients.transaction_of(*tag).zip(committed) else {
            return Ok(());
        };
        let Some(transaction) = committed.log.containing(*offset).and_then(|batch| committed.transactions.of(batch))
        else {
            return fail!(
                Producer(clients.producer_of(name)),
                "{at}: offset {offset} has a record of {name}, but is in no transaction"
            );
        };
        let first = transaction.first_offset();
        let other = *self.seen.entry((at.by_id(), first)).or_insert(name);
        let is_late = || [name, other].into_iter().any(|name| clients.may_be_affected_by_late_request(name));
        if other == name
            || is_late() && INVARIANT.grants(ledger, Exemption::LateTransactionRequest)
            || INVARIANT.is_excused(ledger, &Entity::offset(at.by_id(), first))
        {
            return Ok(());
        }
        fail!(
            Producer(clients.producer_of(name)),
            "{at}: the transaction from offset {first} has records of {other} and, at {offset}, of {name}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::{TransactionAction, TransactionEvent},
        invariants::fixture::{Fixture, assert_violation, producer},
    };
    use client::UnansweredRequests;
    use protocol::transaction::{TransactionResult::Commit, TransactionVersion};

    fn fixture() -> Fixture {
        Fixture::new(INVARIANT).cluster()
    }

    /// The client begins a transaction, and its record is acknowledged at `offset`.
    fn writes(fixture: Fixture, number: u32, offset: i64) -> Fixture {
        let version = TransactionVersion::V1;
        let unanswered = UnansweredRequests::default();
        let began = TransactionAction::Began { number, producer: producer(1, 0), version, unanswered };
        let fixture = act(fixture, began).invoked(number.into()).data(producer(1, 0));
        fixture.acknowledged(number.into(), offset)
    }

    fn act(fixture: Fixture, action: TransactionAction) -> Fixture {
        fixture.observe(-1, AnyEvent::Transaction(&TransactionEvent { client: 1, action }))
    }

    #[test]
    fn check_fails_when_no_marker_separates_application_transactions() {
        let first =
            || writes(act(fixture(), TransactionAction::InitInvoked { transactional_id: "payments".into() }), 0, 0);
        assert_eq!(writes(first().marker(producer(1, 0), Commit), 1, 2).verdict, Ok(()));
        assert_violation(writes(first(), 1, 1).verdict, "has records of T1.0 and, at 1, of T1.1");
    }

    #[test]
    fn check_fails_when_transaction_spans_two_epochs() {
        let first = || fixture().data(producer(1, 0));
        assert_eq!(first().marker(producer(1, 1), Commit).data(producer(1, 1)).verdict, Ok(()));
        assert_violation(first().data(producer(1, 1)).verdict, "joins the transaction");
    }

    #[test]
    fn check_fails_when_record_of_transaction_is_in_plain_batch() {
        let version = TransactionVersion::V1;
        let unanswered = UnansweredRequests::default();
        let began = TransactionAction::Began { number: 0, producer: producer(1, 0), version, unanswered };
        let initialized = act(fixture(), TransactionAction::InitInvoked { transactional_id: "payments".into() });
        let appended = act(initialized, began).invoked(0).append(1, 0, 0, 9, storage::event::AppendOrigin::Leader);
        let committed = appended.high_watermark(1, 0, 1, &[1, 2], &[1, 2]);
        assert_violation(committed.acknowledged(0, 0).verdict, "but is in no transaction");
    }
}
