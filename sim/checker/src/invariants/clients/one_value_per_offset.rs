//! Pure. All clients see the same record at a given offset of a partition (inconsistent offsets in Jepsen's
//! `kafka.clj`). That covers polls, deliveries to share consumers, and acknowledgements with `acks=all`. An offset may
//! be used again if the faults destroyed its record.
//!
//! Records are compared by their *tag*, the unique id that the simulator's producers put into each. All records without
//! a tag count as equal.

use crate::{
    event::{ClientEvent, NamedPartition, RecordTag, ShareAction, ShareClientEvent},
    invariants::{AnyEvent, Check, EventKind, Failure, InHistory, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::{Entity, Guarantee},
};
use collections::SortedMap;
use protocol::ids::Offset;

/// Detects offsets at which clients see two different records.
pub const INVARIANT: Invariant = Invariant {
    name: "one_value_per_offset",
    description: "all clients see the same record at a given offset",
    tier: Tier::Guarantee,
    needs: &[Guarantee::Records, Guarantee::TransactionState],
    in_history: InHistory::Always,
    ..Invariant::stateful::<OneValuePerOffset>(&[EventKind::Client, EventKind::Member])
};

#[derive(Default)]
struct OneValuePerOffset {
    /// The first record seen at each offset; `None` for one without a tag, which no workload wrote.
    seen: SortedMap<NamedPartition, SortedMap<Offset, Option<RecordTag>>>,
}

impl Check for OneValuePerOffset {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let (tp, offset, tag) = match observed.event {
            AnyEvent::Client(ClientEvent::SendAcknowledged { to, tag, offset: Some(offset), safe: true }) => {
                (to, offset, Some(*tag))
            }
            AnyEvent::Client(ClientEvent::Polled { from, offset, tag, .. }) => (from, offset, Some(*tag)),
            AnyEvent::Client(ClientEvent::PolledForeign { from, offset, .. }) => (from, offset, None),
            AnyEvent::ShareClient(ShareClientEvent { action: ShareAction::Delivered(it), .. }) => {
                (&it.from, &it.offset, it.tag)
            }
            _ => return Ok(()),
        };
        let seen = match self.seen.get_mut(tp) {
            Some(seen) => seen,
            None => self.seen.entry(tp.clone()).or_default(),
        };
        let known = seen.entry(*offset).or_insert(tag);
        let first = *known;
        let record = |tag: Option<RecordTag>| match tag {
            Some(tag) => Entity::Record(tag, tp.by_id(), vec![*offset]),
            None => Entity::offset(tp.by_id(), *offset),
        };
        if first == tag || INVARIANT.is_excused(ledger, &record(tag)) {
            return Ok(());
        }
        if INVARIANT.is_excused(ledger, &record(first)) {
            *known = tag;
            return Ok(());
        }
        let name = |tag: Option<RecordTag>| tag.map_or("a record without a tag".to_owned(), |tag| tag.to_string());
        let message = format!("{tp} offset {offset} was {}, now it is {}", name(first), name(tag));
        Err(Failure { entity: record(tag), message })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, named_partition};

    #[test]
    fn check_fails_when_offset_has_two_records() {
        assert_eq!(Fixture::new(INVARIANT).acknowledged(1, 5).polled(1, 5, 0).verdict, Ok(()));
        assert_violation(
            Fixture::new(INVARIANT).acknowledged(1, 5).polled(2, 5, 0).verdict,
            "offset 5 was 1:1, now it is 1:2",
        );
    }

    #[test]
    fn check_fails_when_untagged_record_is_at_acknowledged_offset() {
        let polled = |offset| {
            let foreign = ClientEvent::PolledForeign { from: named_partition(), offset: Offset(offset), reader: 0 };
            Fixture::new(INVARIANT).acknowledged(1, 5).client(foreign).verdict
        };
        assert_eq!(polled(6), Ok(()));
        assert_violation(polled(5), "offset 5 was 1:1, now it is a record without a tag");
    }
}
