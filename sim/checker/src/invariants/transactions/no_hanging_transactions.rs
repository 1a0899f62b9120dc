//! Pure. Every transaction that is open in a partition is in progress at its coordinator, with that partition and that
//! producer epoch. Otherwise no marker would ever end it, and it would block `read_committed` consumers for good
//! (KIP-890, KAFKA-14402).
//!
//! The check compares committed logs. A leader appends only after the coordinator has committed the partition, and a
//! coordinator completes a transaction only after all its markers are committed. Deleted topics are exempt.

use crate::{
    invariants::{EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::{Guarantee, is_in_progress},
};
use protocol::{ids::TopicPartition, transaction::ProducerIdAndEpoch};
use storage::event::BatchKind;
use transactions::metadata::TransactionState;

/// Detects open transactions that no coordinator will end.
pub const INVARIANT: Invariant = Invariant {
    name: "no_hanging_transactions",
    description: "every open transaction in a partition is in progress at its coordinator",
    tier: Tier::Guarantee,
    needs: &[Guarantee::KnownWrites, Guarantee::TransactionState],
    ..Invariant::stateless(&[EventKind::Replica], check)
};

fn check(ledger: &mut Ledger, _observed: &ObservedEvent<'_>) -> Verdict {
    for (tp, batch) in ledger.committed.new_batches.iter().filter(|(_, batch)| batch.kind == BatchKind::Transactional) {
        check_registered(ledger, *tp, batch.producer()).map_err(|reason| {
            failure!(
                Producer(batch.producer_id),
                "{tp}: {} wrote offset {}, {reason}",
                batch.producer(),
                batch.base_offset
            )
        })?;
    }
    for before in ledger.transactions.newly_committed.iter().filter_map(|change| change.before.as_ref()) {
        for (tp, open) in
            ledger.contents().open_transactions().filter(|(_, open)| open.producer().id == before.producer.id)
        {
            check_registered(ledger, tp, open.producer()).map_err(|reason| {
                failure!(
                    Producer(before.producer.id),
                    "{tp}: {} has no marker for offset {}, {reason}",
                    open.producer(),
                    open.first_offset()
                )
            })?;
        }
    }
    Ok(())
}

/// Checks that the coordinator has a transaction of this producer in progress, and that it includes the partition.
fn check_registered(ledger: &Ledger, tp: TopicPartition, producer: ProducerIdAndEpoch) -> Result<(), String> {
    let Some(topic) = ledger.metadata.image.topic(tp.topic_id) else { return Ok(()) };
    let stored = ledger.transactions.of_producer(producer.id).ok_or("but no transactional id has that producer id")?;
    // A decision may bump the epoch.
    let bumps = 0..=i32::from(stored.state != TransactionState::Ongoing);
    if !is_in_progress(stored) || !bumps.contains(&(i32::from(stored.producer.epoch.0) - i32::from(producer.epoch.0))) {
        return Err(format!("but its coordinator has the state {} in epoch {}", stored.state, stored.producer.epoch));
    }
    match stored.partitions.get(&topic.name).is_some_and(|partitions| partitions.contains(&tp.partition)) {
        true => Ok(()),
        false => Err(format!("but its transaction has the partitions {:?}", stored.partitions)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, producer, transaction};
    use TransactionState::{CompleteAbort, Ongoing, PrepareAbort};
    use protocol::transaction::TransactionResult::Abort;

    fn fixture() -> Fixture {
        Fixture::new(INVARIANT).cluster()
    }

    #[test]
    fn check_fails_when_records_are_outside_registered_transaction() {
        let writes = |state, epoch| fixture().stored(state, producer(1, epoch)).data(producer(1, 0)).verdict;
        assert_eq!(writes(Ongoing, 0), Ok(()));
        assert_eq!(writes(PrepareAbort, 1), Ok(()));
        assert_violation(writes(Ongoing, 1), "its coordinator has the state Ongoing in epoch 1");
        assert_violation(writes(CompleteAbort, 0), "its coordinator has the state CompleteAbort in epoch 0");
        assert_violation(fixture().data(producer(1, 0)).verdict, "no transactional id has that producer id");
        let mut elsewhere = transaction(Ongoing, producer(1, 0));
        elsewhere.partitions.clear();
        assert_violation(
            fixture().stored_as("payments", Some(elsewhere)).data(producer(1, 0)).verdict,
            "has the partitions {}",
        );
    }

    #[test]
    fn check_fails_when_transaction_completes_without_marker() {
        let decided =
            || fixture().stored(Ongoing, producer(1, 0)).data(producer(1, 0)).stored(PrepareAbort, producer(1, 1));
        assert_eq!(decided().marker(producer(1, 1), Abort).stored(CompleteAbort, producer(1, 1)).verdict, Ok(()));
        assert_violation(decided().stored(CompleteAbort, producer(1, 1)).verdict, "has no marker for offset 0");
    }
}
