//! Pure. If a record was acknowledged before another was sent to the same partition, it has the lower offset.
//!
//! Both must be acknowledged with `acks=all`, and the second must come from an idempotent producer. They are not
//! compared if the faults destroyed one of them, or if the topic was recreated in between.

use crate::{
    event::{ClientEvent, NamedPartition, RecordTag},
    invariants::{AnyEvent, Check, EventKind, InHistory, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::{Entity, Guarantee},
};
use collections::SortedMap;
use protocol::ids::{Offset, TopicId};

/// Detects acknowledged offsets that contradict the real-time order of sends.
pub const INVARIANT: Invariant = Invariant {
    name: "real_time_order",
    description: "a record acknowledged before another is sent has the lower offset",
    tier: Tier::Guarantee,
    needs: &[Guarantee::Records, Guarantee::TransactionState],
    in_history: InHistory::Always,
    ..Invariant::stateful::<RealTimeOrder>(&[EventKind::Client])
};

#[derive(Default)]
struct RealTimeOrder {
    /// The highest acknowledged offset of each partition.
    acknowledged: SortedMap<NamedPartition, Offset>,
    /// For each pending record, the topic id and the highest acknowledged offset at the time that it was sent.
    at_invocation: SortedMap<RecordTag, (TopicId, Offset)>,
}

impl Check for RealTimeOrder {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        match observed.event {
            AnyEvent::Client(ClientEvent::SendInvoked { to, tag, safe: true, .. }) => {
                let to = ledger.metadata.resolve_topic_id(to);
                if let Some(offset) = self.acknowledged.get(&to) {
                    self.at_invocation.insert(*tag, (to.topic_id, *offset));
                }
                Ok(())
            }
            AnyEvent::Client(ClientEvent::SendAcknowledged { to, tag, offset: Some(offset), safe: true }) => {
                let before = self.at_invocation.remove(tag);
                let largest = self.acknowledged.entry(to.clone()).or_insert(*offset);
                *largest = (*largest).max(*offset);
                match before {
                    Some((topic_id, before))
                        if topic_id == to.topic_id
                            && before >= *offset
                            && ![before, *offset]
                                .into_iter()
                                .any(|at| INVARIANT.is_excused(ledger, &Entity::offset(to.by_id(), at))) =>
                    {
                        fail!(
                            Record(*tag, to.by_id(), vec![*offset]),
                            "{to}: offset {before} was acknowledged before {tag} was sent, but {tag} is at offset \
                         {offset}"
                        )
                    }
                    _ => Ok(()),
                }
            }
            AnyEvent::Client(ClientEvent::SendRejected { tag, .. } | ClientEvent::SendUnknown { tag, .. }) => {
                self.at_invocation.remove(tag);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, named_partition, tag};

    #[test]
    fn check_fails_when_later_record_gets_lower_offset() {
        let fixture = || Fixture::new(INVARIANT).invoked(1).acknowledged(1, 5).invoked(2);
        assert_eq!(fixture().acknowledged(2, 6).verdict, Ok(()));
        assert_violation(fixture().acknowledged(2, 4).verdict, "before 1:2 was sent, but 1:2 is at offset 4");
    }

    #[test]
    fn check_covers_record_sent_before_topic_id_is_known() {
        let to = NamedPartition { topic_id: TopicId::ZERO, ..named_partition() };
        let invoked = ClientEvent::SendInvoked { to, tag: tag(2), safe: true, keyed: None };
        let fixture = Fixture::new(INVARIANT).cluster().invoked(1).acknowledged(1, 5).client(invoked);
        assert_violation(fixture.acknowledged(2, 4).verdict, "before 1:2 was sent, but 1:2 is at offset 4");
    }
}
