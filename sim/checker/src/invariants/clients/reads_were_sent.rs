//! Pure. Every record that a consumer receives was produced to the partition that it was read from. This holds under
//! any amount of data loss: records may disappear, but are never fabricated.
//!
//! A record is recognized by its *tag*, the unique id that the simulator's producers put into it. A record without a
//! tag is accepted in a topic that may have other writers. Topics are compared by name: `log_matches_topic_id` tells a
//! recreated topic from its predecessor.

use crate::{
    event::ClientEvent,
    invariants::{AnyEvent, EventKind, InHistory, Invariant, Ledger, ObservedEvent, Tier, Verdict},
};

/// Detects consumed records that no producer sent to that partition.
pub const INVARIANT: Invariant = Invariant {
    name: "reads_were_sent",
    description: "every consumed record was produced to the partition that it was read from",
    tier: Tier::Guarantee,
    in_history: InHistory::Always,
    ..Invariant::stateless(&[EventKind::Client], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    if let AnyEvent::Client(ClientEvent::PolledForeign { from, offset, .. }) = observed.event
        && ledger.setup.untagged_topics.as_ref().is_some_and(|foreign| !foreign.contains(&*from.topic))
    {
        return fail!(
            offset(from.by_id(), *offset),
            "an untagged record was read from {from} at {offset}, but was never sent"
        );
    }
    let AnyEvent::Client(ClientEvent::Polled { from, offset, tag, .. }) = observed.event else { return Ok(()) };
    match ledger.sent.get(*tag) {
        Some(sent) if sent.to.has_same_name(from) => Ok(()),
        Some(sent) => fail!(
            offset(from.by_id(), *offset),
            "record {tag} was read from {from} at {offset}, but was sent to {}",
            sent.to
        ),
        None => {
            fail!(offset(from.by_id(), *offset), "record {tag} was read from {from} at {offset}, but was never sent")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::NamedPartition,
        invariants::fixture::{Fixture, assert_violation, named_partition, tag},
    };

    #[test]
    fn check_fails_when_read_record_was_never_sent() {
        let fixture = || Fixture::new(INVARIANT).invoked(1);
        assert_eq!(fixture().polled(1, 5, 0).verdict, Ok(()));
        assert_violation(fixture().polled(2, 5, 0).verdict, "at 5, but was never sent");
    }

    #[test]
    fn check_fails_when_record_was_sent_to_another_partition() {
        let elsewhere = NamedPartition { topic: "elsewhere".into(), ..named_partition() };
        let sent = ClientEvent::SendInvoked { to: elsewhere, tag: tag(1), safe: true, keyed: None };
        assert_violation(Fixture::new(INVARIANT).client(sent).polled(1, 5, 0).verdict, "was sent to elsewhere-0");
    }

    #[test]
    fn check_fails_on_untagged_record_when_all_producers_tag_records() {
        let reads = |foreign| {
            let mut fixture = Fixture::new(INVARIANT);
            fixture.ledger.setup.untagged_topics = foreign;
            let from = named_partition();
            let offset = protocol::ids::Offset(0);
            let reader = 0;
            fixture.client(ClientEvent::PolledForeign { from, offset, reader }).verdict
        };
        assert_eq!(reads(Some(["orders".to_owned()].into())), Ok(()));
        assert_eq!(reads(None), Ok(()));
        assert_violation(reads(Some(["fleeting".to_owned()].into())), "an untagged record was read");
    }
}
