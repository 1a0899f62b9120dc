//! Pure. When a share group gives a record up, the leader writes a *dead letter* about it to the group's dead-letter
//! topic, and only then marks it as finished (KIP-1191). The consumer that reads all partitions at the end of the run
//! must find that letter.
//!
//! No letter is required if:
//!
//! - the group no longer names a topic, or that was missing;
//! - the topic has lost or removed any record, or one of the two topics was deleted;
//! - the record was finished after the final read had begun, or that read did not complete.

use crate::{
    event::{ClientEvent, RecordTag, ShareAction, ShareClientEvent},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, RunEnd, Tier, Verdict},
    ledger::{Entity, Guarantee, each_offset},
};
use broker_events::{ChangeCause, DeliveryAction, ShareEvent};
use collections::SortedMap;
use metadata::config::share::ShareGroupConfig;
use protocol::{
    ids::{BrokerId, Offset, TopicId, TopicPartition},
    share::SharePartitionKey,
};

pub const INVARIANT: Invariant = Invariant {
    name: "dead_letters_are_kept",
    description: "a record that a share group has given up is in its dead-letter topic",
    tier: Tier::Guarantee,
    needs: &[Guarantee::MetadataHistory, Guarantee::LaterRecords],
    ..Invariant::stateful::<DeadLettersAreKept>(&[EventKind::Share, EventKind::Member, EventKind::Client])
};

#[derive(Default)]
struct DeadLettersAreKept {
    /// The dead-letter topic of each archived record whose letter the final read has not found yet.
    unread: SortedMap<(SharePartitionKey, Offset), TopicId>,
    /// Whether the final read has begun to write the records at which it stops. Later letters may follow those.
    is_ending: bool,
}

fn named_topic(ledger: &Ledger, broker: BrokerId, group: &str) -> Option<TopicId> {
    let image = ledger.metadata.image_of(broker);
    let properties = ledger.setup.node_properties.get(&broker)?;
    let name = ShareGroupConfig::of(image, properties, group).dead_letter_topic?;
    Some(image.topic_by_name(&name)?.id)
}

fn may_lack_letters(ledger: &Ledger, topic_id: TopicId) -> bool {
    let Some(topic) = ledger.metadata.image.topic(topic_id) else { return true };
    topic.partitions().map(|(partition, _)| TopicPartition { topic_id, partition }).any(|tp| {
        ledger.committed.expired_below(tp) > Offset::ZERO
            || ledger.compaction.history(tp).is_some_and(|cleaned| cleaned.has_removals())
            || INVARIANT.is_excused(ledger, &Entity::offset(tp, Offset::ZERO))
    })
}

impl Check for DeadLettersAreKept {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        match observed.event {
            AnyEvent::Share(ShareEvent::Leader(key, _, DeliveryAction::Changed(ChangeCause::DeadLetter, batches)))
                if !self.is_ending =>
            {
                if let Some(topic) = named_topic(ledger, observed.broker, &key.group_id) {
                    self.unread.extend(each_offset(batches).map(|(offset, _)| ((key.clone(), offset), topic)));
                }
            }
            AnyEvent::Client(ClientEvent::SendInvoked { tag, .. }) => {
                self.is_ending |= tag.writer == RecordTag::DRAIN_WRITER;
            }
            AnyEvent::ShareClient(ShareClientEvent {
                group,
                action: ShareAction::DeadLetterRead(name, offset, _),
                ..
            }) => {
                if let Some(tp) = ledger.metadata.resolve_name(name) {
                    self.unread.remove(&(SharePartitionKey { group_id: group.to_string(), tp }, *offset));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn at_end(&mut self, ledger: &mut Ledger, end: &RunEnd) -> Verdict {
        let mut unread =
            self.unread.iter().filter(|((key, _), _)| end.drained && !ledger.metadata.is_topic_deleted(key.tp));
        match unread.find(|(_, topic)| !may_lack_letters(ledger, **topic)) {
            Some(((key, offset), topic)) => {
                fail!(
                    SharePartition(key.clone()),
                    "{} has given up {} offset {offset}, which {topic} lacks",
                    key.group_id,
                    key.tp
                )
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        invariants::fixture::{assert_violation, shares::*},
        time::SimTime,
    };

    #[test]
    fn check_fails_when_final_read_misses_letter() {
        let mut check = DeadLettersAreKept::default();
        let mut ledger = held(INVARIANT).ledger;
        let end = RunEnd { unsettled: None, drained: true };
        check.unread.insert((key(), Offset(0)), key().tp.topic_id);
        assert_violation(check.at_end(&mut ledger, &end).map_err(|failure| failure.message), "workers has given up");
        let action = ShareAction::DeadLetterRead(named_partition().name(), Offset(0), None);
        let read = ShareClientEvent { group: "workers".into(), member_id: "".into(), action };
        let observed = ObservedEvent {
            at: SimTime::START,
            ordinal: 0,
            broker: BrokerId(1001),
            event: AnyEvent::ShareClient(&read),
        };
        assert_eq!(check.check(&mut ledger, &observed), Ok(()));
        assert_eq!(check.at_end(&mut ledger, &end), Ok(()));
    }
}
