//! Pure. A new leader's state of the transactional producers equals a replay of its log, whether it was built by
//! appends, from a snapshot or after a truncation (`ProducerStateManager`, KAFKA-9892). `producer_sequence` covers the
//! other producers by the effect of their state.
//!
//! Batches that were deleted or compacted away need not be reflected, and a producer without an open transaction may
//! have expired if the scenario shortens `producer.id.expiration.ms`. A log with a gap is exempt.

use crate::invariants::{AnyEvent, EventKind, ExemptionScope, Invariant, Ledger, ObservedEvent};
use crate::ledger::{Batch, Exemption, PartitionTransaction, PartitionTransactions};
use broker_events::ReplicaEvent;
use collections::SortedMap;
use metadata::config::broker_keys;
use protocol::ids::{ProducerId, TopicPartition};
use storage::{event::BatchKind, producer_state::ProducerEntry};

/// Compares the producer state of each new leader with its log.
pub const INVARIANT: Invariant = Invariant {
    name: "producer_state_matches_log",
    description: "a leader's producer epochs, sequence numbers and open transactions equal a replay of its log",
    exempts: ExemptionScope::Replica,
    ..Invariant::stateless(&[EventKind::Replica], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
    let AnyEvent::Replica(ReplicaEvent::BecameLeader { partition, producers, .. }) = observed.event else {
        return Ok(());
    };
    let Some(replica) = ledger.nodes.replica(observed.broker, *partition) else { return Ok(()) };
    // The broker cannot replay the batches in a gap.
    if !replica.damaged.is_empty() {
        return Ok(());
    }

    let batches = replica.log.all();
    let transactions = PartitionTransactions::replay(batches);
    let mut last_batches: SortedMap<ProducerId, &Batch> = SortedMap::new();
    for batch in batches {
        if batch.kind != BatchKind::Plain {
            last_batches.insert(batch.producer_id, batch);
        }
    }

    for (id, last) in last_batches {
        let entry = producers.iter().find(|(known, _)| *known == id).map(|(_, entry)| entry);
        let open = transactions.open().find(|open| open.producer().id == id);
        if let Some(difference) = difference(ledger, *partition, entry, last, open) {
            return Err(format!("{partition}: on leader {}, producer {id} {difference}", observed.broker));
        }
    }
    Ok(())
}

/// Describes how a producer's entry differs from its last batch, and from its open transaction.
fn difference(
    ledger: &Ledger,
    tp: TopicPartition,
    entry: Option<&ProducerEntry>,
    last: &Batch,
    open: Option<&PartitionTransaction>,
) -> Option<String> {
    let at = last.base_offset;
    let deleted = ledger.committed.deleted_below(tp);
    let starts_at = |first| open.is_some_and(|open| open.batches.iter().any(|batch| batch.base_offset == first));
    let open_from = open.and_then(|open| ledger.contents().first_offset_max(tp, open));
    match (entry.and_then(|entry| entry.transaction_first_offset), open_from) {
        (Some(first), _) if last.kind != BatchKind::Transactional => {
            return Some(format!("has a transaction open from {first}, but its last batch is the marker at {at}"));
        }
        (None, Some(from)) => return Some(format!("has no open transaction, but offset {from} has no marker")),
        (Some(first), Some(from)) if first > from || first >= deleted && !starts_at(first) => {
            return Some(format!("has a transaction open from {first}, but it is open from {from}"));
        }
        _ => {}
    }
    if at < deleted || ledger.compaction.is_emptied(tp, last) {
        return None;
    }
    let Some(entry) = entry else {
        let may_expire = ledger.setup.has_property(broker_keys::PRODUCER_ID_EXPIRATION_MS)
            && ledger.exemptions.grant(Exemption::ExpiredProducer);
        return (!may_expire).then(|| format!("is unknown, but wrote offset {at}"));
    };
    if entry.producer_epoch != last.producer_epoch {
        return Some(format!("has epoch {}, but wrote offset {at} in {}", entry.producer_epoch, last.producer_epoch));
    }
    let known = entry.last_batch().map(|batch| (batch.first_sequence(), batch.last_offset));
    (last.kind == BatchKind::Transactional && known != Some((last.base_sequence, last.last_offset)))
        .then(|| format!("has the last batch {known:?}, but wrote sequence {} at offset {at}", last.base_sequence))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders, producer, set};
    use protocol::{
        compression::Compression,
        ids::{LeaderEpoch, Offset, PartitionEpoch, ProducerEpoch, Sequence, WallMillis},
        record_batch::{BatchBuilder, BatchHeader},
        transaction::TransactionResult,
    };
    use storage::{
        event::{CleanedBatch, LogEvent},
        producer_state::ProducerState,
    };

    /// Returns the entry of a producer after a transactional record at offset 0.
    fn entry(epoch: i16) -> ProducerEntry {
        entry_at(0, epoch)
    }

    fn entry_at(offset: i64, epoch: i16) -> ProducerEntry {
        let mut builder = BatchBuilder::new(Compression::None).transactional();
        builder.push(WallMillis(0), None, None, &[]);
        let batch = builder.finish(ProducerId(1), ProducerEpoch(epoch), Sequence(0));
        let header = BatchHeader { base_offset: Offset(offset), ..BatchHeader::parse(&batch).unwrap() };
        let mut state = ProducerState::new(header.base_offset);
        state.apply(&header, None);
        *state.get(ProducerId(1)).unwrap()
    }

    fn leads(fixture: Fixture, entry: Option<ProducerEntry>) -> Result<(), String> {
        let event = ReplicaEvent::BecameLeader {
            partition: orders(),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            isr: set(&[1, 2, 3]),
            leader_epoch_start_offset: Offset(1),
            producers: entry.into_iter().map(|entry| (ProducerId(1), entry)).collect(),
            high_watermark: Offset(0),
        };
        fixture.replica(1, event).verdict
    }

    fn open() -> Fixture {
        Fixture::new(INVARIANT).cluster().data(producer(1, 3))
    }

    #[test]
    fn check_fails_when_open_transaction_or_epoch_is_forgotten() {
        assert_eq!(leads(open(), Some(entry(3))), Ok(()));
        assert_violation(leads(open(), None), "has no open transaction");
        assert_violation(leads(open(), Some(entry(2))), "has epoch 2, but wrote offset 0 in 3");
        assert_violation(
            leads(open(), Some(ProducerEntry { transaction_first_offset: None, ..entry(3) })),
            "has no open transaction",
        );
    }

    #[test]
    fn check_fails_when_marker_is_forgotten() {
        let ended = || open().marker(producer(1, 3), TransactionResult::Commit);
        assert_eq!(leads(ended(), Some(ProducerEntry { transaction_first_offset: None, ..entry(3) })), Ok(()));
        assert_violation(leads(ended(), Some(entry(3))), "its last batch is the marker");
        assert_violation(leads(ended(), None), "is unknown, but wrote offset 1");
    }

    #[test]
    fn check_allows_transaction_to_start_later_only_if_it_was_compacted_before_its_marker_was_lost() {
        let late = || Some(ProducerEntry { transaction_first_offset: Some(Offset(1)), ..entry_at(1, 3) });
        let from = Offset(0);
        let to = Offset(1);
        let batches = vec![CleanedBatch { base_offset: from, last_offset: from, crc: None, removed: vec![from] }];
        let cleaned = LogEvent::Cleaned { partition: orders(), from, to, batches };
        let two = || open().data(producer(1, 3));
        let lose_marker = |fixture: Fixture| {
            let mut elected = fixture.truncate(1, 3, 2).elect_uncleanly(1, 1, 2);
            // The fixture's election reports no producers.
            elected.verdict = Ok(());
            elected
        };
        let ended = || two().marker(producer(1, 3), TransactionResult::Commit);
        assert_violation(leads(two().log(1, cleaned.clone()), late()), "open from 1, but it is open from 0");
        assert_violation(leads(lose_marker(ended()), late()), "open from 1, but it is open from 0");
        assert_eq!(leads(lose_marker(ended().log(1, cleaned)), late()), Ok(()));
    }

    #[test]
    fn check_fails_when_last_batch_is_forgotten() {
        assert_violation(leads(open().data(producer(1, 3)), Some(entry(3))), "but wrote sequence 0 at offset 1");
    }
}
