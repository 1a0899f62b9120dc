//! Pure. A record that was acknowledged with `acks=all` is not lost (KIP-966; lost and unseen records in Jepsen's
//! `kafka.clj`). A run ends with the *final drain*: all faults end, and a new consumer reads every partition from its
//! start. It must receive each such record, unless:
//!
//! - retention, DeleteRecords or compaction has removed it. `deletion_is_allowed` and `compaction_keeps_latest_value`
//!   check those removals;
//! - its topic was deleted;
//! - the faults destroyed more copies of it than the partition can spare.
//!
//! If the record's offset is unknown, any removal or loss in its partition excuses it. Nothing is checked if the drain
//! does not finish.

use crate::{
    event::NamedPartition,
    invariants::{InHistory, Invariant, Ledger, RunEnd, Tier, Verdict},
    ledger::{Entity, Guarantee},
};
use history::outcomes::OutcomeName;
use protocol::ids::Offset;

/// Detects acknowledged records that the final drain did not read.
pub const INVARIANT: Invariant = Invariant {
    name: "acked_records_are_durable",
    description: "a record acknowledged with acks=all is never lost",
    tier: Tier::Guarantee,
    needs: &[Guarantee::Records, Guarantee::TransactionState],
    harm: &[OutcomeName::Lost],
    in_history: InHistory::WithoutRemoval,
    ..Invariant::at_end(at_end)
};

fn at_end(ledger: &mut Ledger, end: &RunEnd) -> Verdict {
    if !end.drained {
        return Ok(());
    }
    let missing = ledger.sent.all().filter(|(_, sent)| sent.acked && !sent.drained);
    // Records of deleted topics are exempt.
    let exists =
        |at: &NamedPartition| ledger.has_only_client_history() || ledger.metadata.image.partition(at.by_id()).is_some();
    let missing = missing.map(|(tag, sent)| (tag, &sent.to, sent.offset));
    let missing = missing.filter(|(_, partition, _)| exists(partition));
    // Records removed by deletion (`deletion_is_allowed`) or by compaction (`compaction_keeps_latest_value`) do not
    // count as lost.
    let lost = missing.filter(|(_, partition, offset)| match offset {
        Some(offset) => {
            *offset >= ledger.committed.expired_below(partition.by_id())
                && !ledger.compaction.is_removed(partition, *offset)
        }
        None => {
            ledger.committed.expired_below(partition.by_id()) == Offset::ZERO
                && !ledger.compaction.is_any_removed(partition)
        }
    });
    let mut lost = lost.filter(|(tag, partition, offset)| {
        !INVARIANT.is_excused(ledger, &Entity::Record(*tag, partition.by_id(), Vec::from_iter(*offset)))
    });
    let Some((tag, partition, offset)) = lost.next() else { return Ok(()) };
    let lost = 1 + lost.count();
    let offsets = Vec::from_iter(offset);
    let offset = offset.map_or_else(String::new, |offset| format!(" offset {offset}"));
    fail!(
        Record(tag, partition.by_id(), offsets),
        "record {tag} was acknowledged at {partition}{offset} but is lost ({lost} lost in total)"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::ClientEvent,
        invariants::fixture::{Fixture, assert_violation, named_partition, tag},
    };

    #[test]
    fn check_fails_when_drain_misses_acknowledged_record() {
        let end = RunEnd { drained: true, ..RunEnd::default() };
        let fixture = || Fixture::new(INVARIANT).acknowledged(1, 5).acknowledged(2, 6);
        assert_eq!(fixture().polled(1, 5, ClientEvent::DRAIN).polled(2, 6, ClientEvent::DRAIN).end(&end), Ok(()));
        assert_violation(
            fixture().polled(1, 5, ClientEvent::DRAIN).polled(2, 6, 0).end(&end),
            "acknowledged at orders-0 offset 6 but is lost",
        );
    }

    #[test]
    fn check_fails_when_record_acknowledged_without_offset_is_lost() {
        let end = RunEnd { drained: true, ..RunEnd::default() };
        let acknowledged = |safe| {
            let event = ClientEvent::SendAcknowledged { to: named_partition(), tag: tag(1), offset: None, safe };
            Fixture::new(INVARIANT).invoked(1).client(event)
        };
        assert_violation(acknowledged(true).end(&end), "acknowledged at orders-0 but is lost");
        assert_eq!(acknowledged(true).polled(1, 5, ClientEvent::DRAIN).end(&end), Ok(()));
        assert_eq!(acknowledged(false).end(&end), Ok(()));
    }

    #[test]
    fn check_fails_when_record_of_non_idempotent_producer_is_lost() {
        let end = RunEnd { drained: true, ..RunEnd::default() };
        let sent = ClientEvent::SendInvoked { to: named_partition(), tag: tag(1), safe: false, keyed: None };
        let fixture = || Fixture::new(INVARIANT).client(sent.clone()).acknowledged(1, 5);
        assert_violation(fixture().end(&end), "acknowledged at orders-0 offset 5 but is lost");
        assert_eq!(fixture().polled(1, 5, ClientEvent::DRAIN).end(&end), Ok(()));
    }
}
