//! Pure. A producer id is given out once: to one transactional id, which never returns to it, or to one idempotent
//! producer. Its epoch is not negative and never falls, and a transaction leaves one epoch for the marker that fences
//! it (`TransactionMetadata.isEpochExhausted`, KAFKA-19367).
//!
//! Of two idempotent producers with one id, one gets a wrong acknowledgement or an unjustified error.
//!
//! The check sees only the ids in committed batches and in `__transaction_state`, and not the responses to
//! InitProducerId.

use crate::{
    invariants::{Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{Guarantee, TransactionTransition},
};
use collections::{SortedMap, SortedSet};
use protocol::ids::{ProducerEpoch, ProducerId};
use storage::event::BatchKind;
use transactions::{metadata::TransactionState, record::TransactionalId};

/// Detects producer ids that are used twice, and epochs that fall or overflow.
pub const INVARIANT: Invariant = Invariant {
    name: "producer_ids_are_unique",
    description: "no producer id is given out twice, and its epoch never falls or overflows",
    needs: &[Guarantee::TransactionState],
    ..Invariant::stateful::<ProducerIdsAreUnique>(&[EventKind::Replica])
};

#[derive(Default)]
struct ProducerIdsAreUnique {
    /// The transactional id that each producer id was given to.
    owners: SortedMap<ProducerId, TransactionalId>,
    /// The producer ids of batches outside transactions.
    idempotent: SortedSet<ProducerId>,
}

impl Check for ProducerIdsAreUnique {
    fn check(&mut self, ledger: &mut Ledger, _observed: &ObservedEvent<'_>) -> Verdict {
        for (partition, batch) in
            ledger.committed.new_batches.iter().filter(|(_, batch)| batch.kind == BatchKind::Plain)
        {
            if self.idempotent.insert(batch.producer_id)
                && let Some(owner) = self.owners.get(&batch.producer_id)
            {
                return fail!(
                    Producer(batch.producer_id),
                    "{partition}: an idempotent producer has id {}, like {owner}",
                    batch.producer_id
                );
            }
        }
        ledger.transactions.newly_committed.iter().try_for_each(|transition| self.check_transition(transition))
    }
}

impl ProducerIdsAreUnique {
    fn check_transition(&mut self, transition: &TransactionTransition) -> Verdict {
        let TransactionTransition { id, before, after: Some(after) } = transition else { return Ok(()) };
        let producer = after.producer;
        let is_exhausted = after.state == TransactionState::Ongoing && producer.epoch == ProducerEpoch(i16::MAX);
        if producer.id < ProducerId(0) || producer.epoch < ProducerEpoch(0) || is_exhausted {
            return fail!(transaction(id), "{id} is {} with {producer}", after.state);
        }
        if let Some(before) = before.as_ref().filter(|before| before.producer.id == producer.id) {
            return match producer.epoch < before.producer.epoch {
                true => fail!(transaction(id), "{id} has {producer} after epoch {}", before.producer.epoch),
                false => Ok(()),
            };
        }
        match self.owners.insert(producer.id, id.clone()) {
            Some(owner) => fail!(transaction(id), "{id} gets producer id {}, which {owner} has had", producer.id),
            None if self.idempotent.contains(&producer.id) => {
                fail!(transaction(id), "{id} gets producer id {}, which an idempotent producer has", producer.id)
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders, producer, transaction};
    use TransactionState::{Empty, Ongoing};
    use protocol::ids::Sequence;

    fn fixture() -> Fixture {
        Fixture::new(INVARIANT).cluster().stored(Empty, producer(1, 5))
    }

    #[test]
    fn check_fails_when_producer_id_is_given_out_twice() {
        let other = |id| fixture().stored_as("refunds", Some(transaction(Empty, producer(id, 0)))).verdict;
        assert_eq!(other(2), Ok(()));
        assert_violation(other(1), "gets producer id 1, which payments has had");
        assert_violation(
            fixture().stored(Empty, producer(2, 0)).stored(Empty, producer(1, 6)).verdict,
            "gets producer id 1, which payments has had",
        );
        let idempotent = |id| fixture().commit_batch(orders(), producer(id, 0), Sequence(0), BatchKind::Plain);
        assert_eq!(idempotent(2).verdict, Ok(()));
        assert_violation(idempotent(1).verdict, "an idempotent producer has id 1");
        assert_violation(
            idempotent(2).stored(Empty, producer(2, 0)).verdict,
            "gets producer id 2, which an idempotent producer has",
        );
    }

    #[test]
    fn check_fails_when_epoch_falls_or_is_exhausted() {
        assert_eq!(fixture().stored(Empty, producer(1, 6)).verdict, Ok(()));
        assert_violation(fixture().stored(Empty, producer(1, 4)).verdict, "in epoch 4 after epoch 5");
        assert_violation(
            fixture().stored(Empty, producer(2, i16::MIN)).verdict,
            "is Empty with producer 2 in epoch -32768",
        );
        assert_violation(
            fixture().stored(Ongoing, producer(1, i16::MAX)).verdict,
            "is Ongoing with producer 1 in epoch 32767",
        );
    }
}
