//! Pure. Coordinator loading: a transaction coordinator loads the last state that was written for each transactional
//! id, regardless of log compaction (`TransactionStateManager.loadTransactionMetadata`).
//!
//! Any record may be the last before a failover, but some are replaced within milliseconds. Each must therefore decode
//! to the state that was written, whether or not a coordinator loads it (KAFKA-20310).
//!
//! Exemptions: a write that failed may be in the log although the coordinator never reported it. And an id may be
//! absent if its last record was compacted away in favour of a record that is lost. The nearest mutant is
//! `transactions-dropped-on-load`.

use crate::{
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{Exemption, Guarantee},
};
use broker_events::TransactionEvent;
use collections::SortedMap;
use protocol::ids::Offset;
use transactions::record::TransactionRecord;

/// Compares the state that a transaction coordinator loads with the uncompacted log.
pub const INVARIANT: Invariant = Invariant {
    name: "transaction_state_matches_log",
    description: "a transaction coordinator loads the state that was written, with or without compaction",
    needs: &[Guarantee::ReplicaHistory],
    exceptions: &[Exemption::LossInPartition],
    ..Invariant::stateless(&[EventKind::Replica], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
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
        for (offset, record) in (batch.base_offset.0..).zip(records) {
            written.insert(&record.id, (Offset(offset), record.metadata.as_ref()));
        }
    }

    for id in written.keys().copied().chain(stored.keys()) {
        let loaded = stored.get(id);
        let (offset, last_written) = written.get(&id).copied().unwrap_or_default();
        if loaded == last_written {
            continue;
        }

        let is_lost = loaded.is_none() && ledger.contents().has_lost_transaction_successor(*partition, id, offset);
        if !(is_lost && INVARIANT.grants(ledger, Exemption::LossInPartition)) {
            return fail!(
                Replica(observed.broker, *partition),
                "broker {} loaded {partition} up to {end} and has {loaded:?} for {id}, but {last_written:?} was written",
                observed.broker
            );
        }
    }
    Ok(())
}

fn check_preserved(record: &TransactionRecord) -> Verdict {
    let (key, value) = record.encode();
    match TransactionRecord::decode(&key, value.as_deref()) {
        Ok(decoded) if decoded == *record => Ok(()),
        decoded => fail!(transaction(&record.id), "{record:?} was written, but a coordinator would load {decoded:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, STATE_PARTITION, assert_violation, orders, producer, transaction};
    use protocol::ids::LeaderEpoch;
    use std::sync::Arc;
    use storage::event::{AppendOrigin, CleanedBatch, LogEvent};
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

    /// Broker 1 commits a record for each id, and compacts the first away. Then broker 2 loads the log without the third.
    fn loads_after_loss(written_ids: [&str; 3], loaded_ids: &[&str]) -> Result<(), String> {
        let partition = orders();
        let metadata = Arc::new(transaction(Ongoing, producer(1, 0)));
        let mut fixture = Fixture::new(INVARIANT).cluster();
        for (at, id) in (0..).zip(written_ids) {
            let written = TransactionEvent::Written {
                partition,
                leader_epoch: LeaderEpoch(1),
                base_offset: Offset(at),
                end: Offset(at + 1),
                records: [TransactionRecord { id: id.into(), metadata: Some(metadata.clone()) }].into(),
            };
            fixture = fixture.observe(1, AnyEvent::Coordinator(&written)).append(1, at, 1, 9, AppendOrigin::Leader);
        }
        for at in 0..2 {
            fixture = fixture.append(2, at, 1, 9, AppendOrigin::Follower);
        }

        let first = Offset(0);
        let batches = vec![CleanedBatch { base_offset: first, last_offset: first, crc: None, removed: vec![first] }];
        let cleaned = LogEvent::Cleaned { partition, from: first, to: Offset(3), batches };
        let fixture = fixture.high_watermark(1, 1, 3, &[1, 3], &[1, 3]).log(1, cleaned).elect_uncleanly(2, 2, 2);

        let stored = Arc::new(loaded_ids.iter().map(|&id| (id.into(), metadata.clone())).collect());
        let loaded = TransactionEvent::Loaded { partition, leader_epoch: LeaderEpoch(2), end: Offset(2), stored };
        fixture.observe(2, AnyEvent::Coordinator(&loaded)).verdict
    }

    #[test]
    fn check_accepts_absent_id_only_when_its_record_was_removed_for_lost_one() {
        assert_eq!(loads_after_loss(["a", "b", "a"], &["b"]), Ok(()));
        assert_violation(loads_after_loss(["a", "b", "a"], &[]), "has None for b");
        assert_violation(loads_after_loss(["a", "b", "b"], &["b"]), "has None for a");
        assert_violation(loads_after_loss(["a", "a", "a"], &[]), "has None for a");
    }
}
