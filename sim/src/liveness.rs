//! Pure. Who goes on once the faults are over: which producers had a new record acknowledged in which partition, which groups
//! processed one, and which other consumers read one. Nothing is restarted for a client that is stuck, so that it is found.

use crate::{
    event::{ClientEvent, MemberEvent, RecordTag},
    observed::AnyEvent,
};
use protocol::ids::{Offset, TopicPartition};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// See the module.
#[derive(Clone, Debug, Default)]
pub struct ClientLiveness {
    /// Whose reader each member of a group is.
    groups: BTreeMap<u32, String>,
    /// The first record that each producer has sent since the count began.
    first: BTreeMap<u32, u64>,
    /// Records of which their producers do not know yet what became of them, each with its topic.
    pending: BTreeMap<RecordTag, Arc<str>>,
    /// Those of them that were sent before the count began.
    old_pending: BTreeMap<RecordTag, Arc<str>>,
    acknowledged: BTreeSet<(u32, TopicPartition)>,
    processed: BTreeSet<(String, TopicPartition)>,
    read: BTreeSet<(u32, TopicPartition)>,
    /// How far each reader has come in each partition, ever.
    positions: BTreeMap<(u32, TopicPartition), Offset>,
}

impl ClientLiveness {
    /// Counts anew: only what is sent from now on shows that somebody goes on.
    pub fn begin(&mut self) {
        let Self { groups, pending, positions, .. } = std::mem::take(self);
        *self = Self { groups, old_pending: pending.clone(), pending, positions, ..Self::default() };
    }

    /// Takes an event in.
    pub fn observe(&mut self, fact: &AnyEvent<'_>) {
        match fact {
            AnyEvent::Client(ClientEvent::SendInvoked { to, tag, .. }) => {
                drop(self.pending.insert(*tag, to.topic.clone()))
            }
            AnyEvent::Client(
                ClientEvent::SendAcknowledged { tag, .. }
                | ClientEvent::SendRejected { tag, .. }
                | ClientEvent::SendUnknown { tag, .. },
            ) => {
                self.pending.remove(tag);
                self.old_pending.remove(tag);
            }
            AnyEvent::Client(
                ClientEvent::Polled { from, offset, reader, .. } | ClientEvent::PolledForeign { from, offset, reader },
            ) => drop(self.positions.insert((*reader, from.by_id()), offset.plus(1))),
            _ => {}
        }
        match fact {
            AnyEvent::Member(MemberEvent { member, .. }) if !self.groups.contains_key(&member.reader) => {
                self.groups.insert(member.reader, member.group.clone());
            }
            AnyEvent::Client(ClientEvent::SendInvoked { tag, .. }) => {
                self.first.entry(tag.writer).or_insert(tag.operation);
            }
            AnyEvent::Client(ClientEvent::SendAcknowledged { to, tag, .. }) if self.is_new(*tag) => {
                self.acknowledged.insert((tag.writer, to.by_id()));
            }
            AnyEvent::Client(ClientEvent::Polled { from, tag, reader, .. }) if self.is_new(*tag) => {
                match self.groups.get(reader) {
                    Some(group) => drop(self.processed.insert((group.clone(), from.by_id()))),
                    None => drop(self.read.insert((*reader, from.by_id()))),
                }
            }
            _ => {}
        }
    }

    fn is_new(&self, tag: RecordTag) -> bool {
        self.first.get(&tag.writer).is_some_and(|first| tag.operation >= *first)
    }

    /// A record that was sent before the count began to one of these topics, and whose producer still waits for its
    /// acknowledgement.
    pub fn stuck_record(&self, is_checked: impl Fn(&str) -> bool) -> Option<RecordTag> {
        self.old_pending.iter().find(|(_, topic)| is_checked(topic)).map(|(tag, _)| *tag)
    }

    /// Whether a new record of this producer was acknowledged in a partition.
    pub fn has_written(&self, writer: u32, to: TopicPartition) -> bool {
        self.acknowledged.contains(&(writer, to))
    }

    /// Whether this consumer without a group read a new record of a partition.
    pub fn has_read(&self, reader: u32, tp: TopicPartition) -> bool {
        self.read.contains(&(reader, tp))
    }

    /// One past the record of a partition that this reader has read last.
    pub fn position(&self, reader: u32, tp: TopicPartition) -> Offset {
        self.positions.get(&(reader, tp)).copied().unwrap_or(Offset::ZERO)
    }

    /// Whether a member of this group processed a new record of a partition.
    pub fn has_processed(&self, group: &str, tp: TopicPartition) -> bool {
        self.processed.contains(&(group.to_owned(), tp))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::MemberAction,
        invariants::fixture::{member, named_partition, orders, tag},
    };

    #[test]
    fn liveness_counts_only_records_sent_after_check_started() {
        let mut liveness = ClientLiveness::default();
        let observe = |liveness: &mut ClientLiveness, event| liveness.observe(&AnyEvent::Client(&event));
        let invoked = |operation| ClientEvent::SendInvoked {
            to: named_partition(),
            tag: tag(operation),
            safe: true,
            keyed: None,
        };
        let acknowledged = |operation| {
            let offset = Some(Offset(operation as i64));
            ClientEvent::SendAcknowledged { to: named_partition(), tag: tag(operation), offset, safe: true }
        };
        let reader = member(1).reader;
        let polled = |operation| ClientEvent::Polled {
            from: named_partition(),
            offset: Offset(operation as i64),
            tag: tag(operation),
            reader,
        };
        liveness.observe(&AnyEvent::Member(&MemberEvent { member: member(1), action: MemberAction::CommitsFirst }));
        observe(&mut liveness, invoked(1));
        liveness.begin();
        observe(&mut liveness, acknowledged(1));
        observe(&mut liveness, polled(1));
        assert!(!liveness.has_written(1, orders()) && !liveness.has_processed("readers", orders()));
        observe(&mut liveness, invoked(2));
        observe(&mut liveness, acknowledged(1));
        assert!(!liveness.has_written(1, orders()));
        observe(&mut liveness, acknowledged(2));
        observe(&mut liveness, polled(2));
        assert!(liveness.has_written(1, orders()) && liveness.has_processed("readers", orders()));
        let by_another = ClientEvent::Polled { from: named_partition(), offset: Offset(2), tag: tag(2), reader: 7 };
        assert!(!liveness.has_read(7, orders()));
        observe(&mut liveness, by_another);
        assert!(liveness.has_read(7, orders()) && !liveness.has_read(reader, orders()));
        assert_eq!([7, 8].map(|reader| liveness.position(reader, orders())), [Offset(3), Offset(0)]);
    }
}
