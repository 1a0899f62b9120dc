//! Pure. Producer fencing: once a partition has a batch or a marker with some producer epoch, it accepts no
//! transactional records with a lower epoch of that producer, and no marker with a lower epoch ends a transaction.
//!
//! `appends_match_model` checks this for as long as the leader must remember the producer. This check has no such limit,
//! because a leader that has forgotten it verifies the epoch with the coordinator, unless that has lost the later epoch
//! too. A repeated marker that ends nothing may have any epoch.

use crate::{
    invariants::{Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{Entity, Guarantee},
};
use collections::SortedMap;
use metadata::config::broker_keys;
use protocol::ids::{ProducerEpoch, ProducerId, TopicPartition};

/// Detects committed batches with a fenced producer epoch.
pub const INVARIANT: Invariant = Invariant {
    name: "fenced_epochs_do_not_append",
    description: "a partition accepts no transaction from a producer epoch after it has stored a higher one",
    needs: &[Guarantee::ReplicaHistory, Guarantee::TransactionState],
    ..Invariant::stateful::<FencedEpochsDoNotAppend>(&[EventKind::Replica])
};

#[derive(Default)]
struct FencedEpochsDoNotAppend {
    /// The highest epoch of each producer, by partition.
    epochs: SortedMap<(TopicPartition, ProducerId), ProducerEpoch>,
}

impl Check for FencedEpochsDoNotAppend {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        if let Some(tp) = ledger.committed.newly_cut {
            self.epochs.retain(|(other, _), _| *other != tp);
            for batch in ledger.committed[&tp].log.all() {
                let highest = self.epochs.entry((tp, batch.producer_id)).or_insert(batch.producer_epoch);
                *highest = batch.producer_epoch.max(*highest);
            }
            return Ok(());
        }
        for (tp, batch) in
            ledger.committed.new_batches.iter().filter(|(_, batch)| batch.producer_id != ProducerId::NONE)
        {
            let highest = self.epochs.entry((*tp, batch.producer_id)).or_insert(batch.producer_epoch);
            let has_effect = || ledger.committed[tp].transactions.of(batch).is_some();
            let may_be_reused = || {
                ledger.setup.has_property(broker_keys::PRODUCER_ID_EXPIRATION_MS)
                    && INVARIANT.is_excused(ledger, &Entity::Producer(batch.producer_id))
            };
            if batch.producer_epoch < *highest && has_effect() && !may_be_reused() {
                return fail!(
                    Replica(observed.broker, *tp),
                    "{tp}: offset {} is from {}, after epoch {highest}",
                    batch.base_offset,
                    batch.producer()
                );
            }
            *highest = batch.producer_epoch.max(*highest);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, producer};
    use protocol::transaction::TransactionResult::Abort;

    #[test]
    fn check_fails_when_fenced_epoch_appends_or_ends_transaction() {
        let fenced = || {
            let fixture = Fixture::new(INVARIANT).cluster();
            fixture.data(producer(1, 0)).marker(producer(1, 1), Abort)
        };
        assert_eq!(fenced().marker(producer(1, 0), Abort).data(producer(1, 1)).data(producer(2, 0)).verdict, Ok(()));
        assert_violation(fenced().data(producer(1, 0)).verdict, "in epoch 0, after epoch 1");
        assert_violation(
            fenced().data(producer(1, 2)).marker(producer(1, 1), Abort).verdict,
            "in epoch 1, after epoch 2",
        );
    }

    #[test]
    fn check_allows_fenced_epoch_only_if_producer_may_expire_and_has_lost_state() {
        let verdict = |may_expire: bool, kept| {
            let mut fixture = Fixture::new(INVARIANT).cluster();
            fixture.ledger.setup.server_properties.extend(may_expire.then(|| "producer.id.expiration.ms".to_owned()));
            let fixture = fixture.marker(producer(1, 1), Abort).data(producer(1, 1)).truncate(1, 2, kept);
            fixture.elect_uncleanly(1, 0, kept).data(producer(1, 0)).verdict
        };
        assert_eq!(verdict(true, 1), Ok(()));
        assert_violation(verdict(false, 1), "in epoch 0, after epoch 1");
        assert_violation(verdict(true, 2), "in epoch 0, after epoch 1");
    }
}
