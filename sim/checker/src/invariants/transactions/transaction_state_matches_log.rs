//! Pure. Coordinator loading: a transaction coordinator loads the last state that was written for each transactional
//! id, regardless of log compaction (`TransactionStateManager.loadTransactionMetadata`).
//!
//! Any record may be the last before a failover, but some are replaced within milliseconds. Each must therefore decode
//! to the state that was written, whether or not a coordinator loads it (KAFKA-20310).
//!
//! Exemptions: a write that failed may be in the log although the coordinator never reported it. And if faults destroy
//! records that the cleaner has read, the earlier records of their keys are gone too.

use crate::invariants::{AnyEvent, EventKind, ExemptionScope, Invariant, Ledger, ObservedEvent};
use broker_events::TransactionEvent;
use collections::SortedMap;
use protocol::ids::Offset;
use transactions::record::TransactionRecord;

/// Compares the state that a transaction coordinator loads with the uncompacted log.
pub const INVARIANT: Invariant = Invariant {
    name: "transaction_state_matches_log",
    description: "a transaction coordinator loads the state that was written, with or without compaction",
    exempts: ExemptionScope::Replica,
    ..Invariant::stateless(&[EventKind::Replica], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
    if let AnyEvent::Coordinator(TransactionEvent::Written { records, .. }) = observed.event {
        return records.iter().try_for_each(check_preserved);
    }
    let AnyEvent::Coordinator(TransactionEvent::Loaded { partition, end, stored, .. }) = observed.event else {
        return Ok(());
    };
    let log = ledger.nodes.replica(observed.broker, *partition).map(|replica| replica.log.between(Offset::ZERO, *end));
    let mut written = SortedMap::new();
    for batch in log.into_iter().flatten() {
        let Some(records) = ledger.transactions.written(*partition, batch) else { return Ok(()) };
        written.extend(records.iter().map(|record| (&record.id, record.metadata.as_ref())));
    }
    let last_written = |id| written.get(id).copied().flatten();
    match written.keys().copied().chain(stored.keys()).find(|id| stored.get(*id) != last_written(*id)) {
        Some(_) if ledger.excuses().covers_loaded_state(*partition) => Ok(()),
        Some(id) => Err(format!(
            "{} loaded {partition} up to {end} and has {:?} for {id}, but {:?} was written",
            observed.broker,
            stored.get(id),
            last_written(id)
        )),
        None => Ok(()),
    }
}

fn check_preserved(record: &TransactionRecord) -> Result<(), String> {
    let (key, value) = record.encode();
    match TransactionRecord::decode(&key, value.as_deref()) {
        Ok(decoded) if decoded == *record => Ok(()),
        decoded => Err(format!("{record:?} was written, but a coordinator would load {decoded:?}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, STATE_PARTITION, assert_violation, producer, transaction};
    use protocol::ids::LeaderEpoch;
    use std::sync::Arc;
    use transactions::metadata::{
        TransactionMetadata,
        TransactionState::{Empty, Ongoing},
    };

    #[test]
    fn check_fails_when_loaded_state_is_not_last_written() {
        let loads = |end, state: Option<_>| {
            let fixture = Fixture::new(INVARIANT).cluster().stored(Empty, producer(1, 0));
            let fixture = fixture.stored(Ongoing, producer(1, 0)).stored_as("payments", None);
            let stored = state.map(|state| ("payments".into(), Arc::new(transaction(state, producer(1, 0)))));
            let partition = STATE_PARTITION;
            let leader_epoch = LeaderEpoch(1);
            let stored = Arc::new(stored.into_iter().collect());
            let loaded = TransactionEvent::Loaded { partition, leader_epoch, end: Offset(end), stored };
            fixture.observe(1, AnyEvent::Coordinator(&loaded)).verdict
        };
        assert_eq!(loads(2, Some(Ongoing)), Ok(()));
        assert_eq!(loads(3, None), Ok(()));
        assert_violation(loads(2, Some(Empty)), "up to 2 and has Some");
        assert_violation(loads(2, None), "up to 2 and has None");
        assert_violation(loads(3, Some(Ongoing)), "up to 3 and has Some");
    }

    #[test]
    fn check_fails_when_record_does_not_preserve_state() {
        // The record of the state `Empty` has no partitions.
        let metadata = TransactionMetadata { state: Empty, ..transaction(Ongoing, producer(1, 0)) };
        let fixture = Fixture::new(INVARIANT).cluster().stored_as("payments", Some(metadata));
        assert_violation(fixture.verdict, "was written, but a coordinator would load");
    }
}
