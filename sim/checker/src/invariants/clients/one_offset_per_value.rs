//! Pure. A record from an idempotent producer has the same offset in its acknowledgement and in every poll (KIP-98;
//! duplicates in Jepsen's `kafka.clj`). A duplicate that no client sees is left to `appends_match_model`.
//!
//! A record may get a second offset if the faults destroyed it at one of the two, if its topic was deleted and created
//! again, or if it was retried after `producer.id.expiration.ms`.

use crate::{
    event::ClientEvent,
    invariants::{AnyEvent, EventKind, InHistory, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::Guarantee,
};

/// Detects records from idempotent producers that clients see at two offsets.
pub const INVARIANT: Invariant = Invariant {
    name: "one_offset_per_value",
    description: "a record from an idempotent producer is never duplicated",
    tier: Tier::Guarantee,
    needs: &[Guarantee::Records, Guarantee::ProducerMemory],
    in_history: InHistory::Always,
    ..Invariant::stateless(&[EventKind::Client], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let (tp, offset, tag) = match observed.event {
        AnyEvent::Client(ClientEvent::SendAcknowledged { to, tag, offset: Some(offset), .. }) => (to, offset, tag),
        AnyEvent::Client(ClientEvent::Polled { from, offset, tag, .. }) => (from, offset, tag),
        _ => return Ok(()),
    };
    let Some(sent) = ledger.sent.get(*tag).filter(|sent| sent.safe) else { return Ok(()) };
    match sent.offset {
        // A recreated topic may get the record again, if the producer never received the deleted topic's
        // acknowledgement.
        Some(_) if sent.to.topic_id != tp.topic_id => Ok(()),
        Some(first) if (&sent.to, first) != (tp, *offset) => {
            fail!(
                Record(*tag, tp.by_id(), vec![first, *offset]),
                "record {tag} appears at {} offset {first} and at {tp} offset {offset}",
                sent.to
            )
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders, producer};
    use protocol::ids::Sequence;
    use storage::event::BatchKind;

    #[test]
    fn check_fails_when_record_appears_at_two_offsets() {
        let fixture = || Fixture::new(INVARIANT).invoked(1).acknowledged(1, 5);
        assert_eq!(fixture().polled(1, 5, 0).verdict, Ok(()));
        assert_violation(fixture().polled(1, 6, 0).verdict, "at orders-0 offset 5 and at orders-0 offset 6");
    }

    #[test]
    fn check_allows_second_offset_only_for_retry_of_producer_that_may_expire() {
        let verdict = |may_expire: bool, second_sequence| {
            let mut fixture = Fixture::new(INVARIANT).cluster();
            fixture.ledger.setup.server_properties.extend(may_expire.then(|| "producer.id.expiration.ms".to_owned()));
            for sequence in [0, second_sequence] {
                fixture = fixture.commit_batch(orders(), producer(1, 0), Sequence(sequence), BatchKind::Plain);
            }
            fixture.invoked(1).acknowledged(1, 1).polled(1, 0, 0).verdict
        };
        assert_eq!(verdict(true, 0), Ok(()));
        assert_violation(verdict(false, 0), "appears at");
        assert_violation(verdict(true, 1), "appears at");
    }
}
