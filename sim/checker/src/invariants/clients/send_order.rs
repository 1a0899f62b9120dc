//! Pure. The records of one idempotent producer are in each partition in the order in which it sent them (KIP-98;
//! nonmonotonic sends in Jepsen's `kafka.clj`).
//!
//! The order is taken from the consumer that reads all partitions at the end of the run, so records that are removed
//! before then are not checked. Nor is a retry that was appended after `producer.id.expiration.ms`.

use crate::{
    event::{ClientEvent, NamedPartition, RecordTag},
    invariants::{AnyEvent, Check, EventKind, InHistory, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::Guarantee,
};
use collections::SortedMap;
use protocol::ids::Offset;

/// Detects reordered records from idempotent producers.
pub const INVARIANT: Invariant = Invariant {
    name: "send_order",
    description: "an idempotent producer's records appear in send order",
    tier: Tier::Guarantee,
    needs: &[Guarantee::ProducerMemory],
    in_history: InHistory::Always,
    ..Invariant::stateful::<SendOrder>(&[EventKind::Client])
};

#[derive(Default)]
struct SendOrder {
    last: SortedMap<(NamedPartition, u32), (RecordTag, Offset)>,
}

impl Check for SendOrder {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let AnyEvent::Client(ClientEvent::Polled { from, offset, tag, reader: ClientEvent::DRAIN }) = observed.event
        else {
            return Ok(());
        };
        if !ledger.sent.get(*tag).is_some_and(|sent| sent.safe) {
            return Ok(());
        }

        let flow = (from.clone(), tag.writer);
        if let Some((earlier, at)) = self.last.get(&flow).filter(|(earlier, _)| earlier.operation >= tag.operation) {
            return fail!(
                Record(*tag, from.by_id(), vec![*offset]),
                "{from}: record {earlier} at offset {at} precedes {tag} at offset {offset}"
            );
        }
        self.last.insert(flow, (*tag, *offset));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation};

    #[test]
    fn check_fails_when_records_are_out_of_send_order() {
        let fixture = || Fixture::new(INVARIANT).invoked(1).invoked(2);
        assert_eq!(fixture().polled(1, 5, ClientEvent::DRAIN).polled(2, 6, ClientEvent::DRAIN).verdict, Ok(()));
        assert_violation(
            fixture().polled(2, 5, ClientEvent::DRAIN).polled(1, 6, ClientEvent::DRAIN).verdict,
            "1:2 at offset 5 precedes 1:1",
        );
    }
}
