//! Pure. Log compaction removes a marker only after all records of its transaction, and only after
//! `delete.retention.ms`. Without the marker a replica would take the records for part of the producer's next
//! transaction (KAFKA-14055, KIP-534). Compaction also stays below the last stable offset.
//!
//! The time counts from the commit of the marker, and may be short by as much as the clocks are wrong. A record counts
//! as removed once any replica has removed it.

use crate::{
    invariants::{
        AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict,
        storage::compaction_keeps_latest_value::delete_retention_ms,
    },
    ledger::{Exemption, Guarantee},
    time::{SimTime, whole_millis},
};
use collections::SortedMap;
use protocol::ids::{Offset, TopicPartition};
use storage::event::LogEvent;

/// Checks each compaction pass against the transactions in the committed log.
pub const INVARIANT: Invariant = Invariant {
    name: "compaction_keeps_markers",
    description: "compaction stays below the last stable offset, and a marker outlives the records of its \
                  transaction",
    needs: &[Guarantee::ReplicaHistory],
    exceptions: &[Exemption::ClockError],
    ..Invariant::stateful::<CompactionKeepsMarkers>(&[EventKind::Replica, EventKind::Log])
};

#[derive(Default)]
struct CompactionKeepsMarkers {
    /// The time at which each marker was committed.
    committed_at: SortedMap<(TopicPartition, Offset), SimTime>,
}

impl Check for CompactionKeepsMarkers {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let markers = ledger.committed.new_batches.iter().filter(|(_, batch)| batch.marker().is_some());
        self.committed_at.extend(markers.map(|(tp, batch)| ((*tp, batch.base_offset), observed.at)));
        let AnyEvent::Log(LogEvent::Cleaned { partition, batches, .. }) = observed.event else { return Ok(()) };
        let (Some(committed), Some(topic)) =
            (ledger.committed.get(*partition), ledger.metadata.image.topic(partition.topic_id))
        else {
            return Ok(());
        };
        let stable = ledger.contents().last_stable_offset_max(*partition);
        let deleted = ledger.committed.deleted_below(*partition);
        for cleaned in batches.iter().filter(|cleaned| cleaned.crc.is_none() || !cleaned.removed.is_empty()) {
            let offset = cleaned.base_offset;
            let violation = |what| {
                fail!(
                    Replica(observed.broker, *partition),
                    "{partition}: broker {} removed offset {offset}, {what}",
                    observed.broker
                )
            };
            if offset >= stable {
                return violation(format!("but the last stable offset is {stable}"));
            }
            let marker = committed.log.at(offset).filter(|batch| batch.marker().is_some());
            let Some(transaction) = marker.and_then(|marker| committed.transactions.of(marker)) else { continue };
            let mut retained = transaction.batches.iter().filter(|batch| batch.base_offset >= deleted);
            if let Some(batch) = retained.find(|batch| !ledger.compaction.is_emptied(*partition, batch)) {
                return violation(format!("the marker of the records at {}", batch.base_offset));
            }
            let committed_at = self.committed_at[&(*partition, offset)];
            let missing_ms =
                delete_retention_ms(ledger, topic.id).saturating_sub(whole_millis(observed.at - committed_at));
            let is_clock_error = || {
                missing_ms <= ledger.clocks.age_error_ms(observed.broker, ledger.now)
                    && INVARIANT.grants(ledger, Exemption::ClockError)
            };
            if missing_ms > 0 && !is_clock_error() {
                return violation(format!("a marker, {missing_ms} ms before delete.retention.ms had passed"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders, producer};
    use protocol::transaction::TransactionResult;
    use storage::event::CleanedBatch;

    /// Offset 0 is aborted at 1, and offset 2 is open. The cleaner removes `removed` after `seconds`.
    fn compacts(seconds: u64, removed: &[i64]) -> Result<(), String> {
        let fixture = Fixture::new(INVARIANT).cluster().data(producer(1, 0));
        let fixture = fixture.marker(producer(1, 0), TransactionResult::Abort).data(producer(1, 0));
        let batch = |at| CleanedBatch { base_offset: at, last_offset: at, crc: None, removed: vec![at] };
        let batches = removed.iter().copied().map(Offset).map(batch).collect();
        let cleaned = LogEvent::Cleaned { partition: orders(), from: Offset(0), to: Offset(3), batches };
        fixture.wait(seconds).log(1, cleaned).verdict
    }

    #[test]
    fn check_fails_when_marker_is_removed_before_its_records_or_too_early() {
        const DAY: u64 = 86_400;
        assert_eq!(compacts(0, &[0]), Ok(()));
        assert_eq!(compacts(DAY, &[0, 1]), Ok(()));
        assert_violation(compacts(DAY, &[1]), "the marker of the records at 0");
        assert_violation(compacts(0, &[0, 1]), "before delete.retention.ms had passed");
    }

    #[test]
    fn check_fails_when_open_transaction_is_compacted() {
        assert_violation(compacts(0, &[2]), "the last stable offset is 2");
    }
}
