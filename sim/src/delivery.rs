//! Pure. How often the members of groups processed what was written: some records again, where somebody went on from the last
//! commit of another (at least once), and some never, where somebody had committed them before (at most once).

use crate::{
    event::{ClientEvent, GroupMember, MemberEvent, NamedPartition, RecordTag},
    observed::AnyEvent,
};
use protocol::ids::Offset;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

/// Which records, by where they are.
type Records = BTreeSet<(NamedPartition, Offset)>;

/// See the module.
#[derive(Clone, Debug, Default)]
pub struct DeliveryStats {
    groups: BTreeMap<u32, String>,
    processed: BTreeMap<String, Records>,
    /// Of the topics that groups read, when all was read from its beginning in the end.
    drained: Records,
    /// How many records were processed again by members of the same group.
    pub reprocessed: u64,
}

impl DeliveryStats {
    /// Counts one event.
    pub fn count(&mut self, fact: &AnyEvent<'_>) {
        match fact {
            AnyEvent::Member(MemberEvent { member: GroupMember { group, reader }, .. })
                if !self.groups.contains_key(reader) =>
            {
                self.groups.insert(*reader, group.clone());
            }
            // The last record of each partition is written when the groups have gone, and is none of theirs.
            AnyEvent::Client(ClientEvent::Polled { reader: ClientEvent::DRAIN, tag, .. })
                if tag.writer == RecordTag::DRAIN_WRITER => {}
            AnyEvent::Client(ClientEvent::Polled { from, offset, reader: ClientEvent::DRAIN, .. }) => {
                self.drained.insert((from.clone(), *offset));
            }
            AnyEvent::Client(ClientEvent::Polled { from, offset, reader, .. }) => {
                if let Some(group) = self.groups.get(reader) {
                    let processed = self.processed.entry(group.clone()).or_default();
                    self.reprocessed += u64::from(!processed.insert((from.clone(), *offset)));
                }
            }
            _ => {}
        }
    }

    /// Whether there were groups.
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// How many records no member of a group has processed, of the partitions of which somebody in it has processed any.
    pub fn skipped(&self) -> u64 {
        let skipped_by_group = |processed: &Records| {
            let partitions: BTreeSet<&NamedPartition> = processed.iter().map(|(partition, _)| partition).collect();
            self.drained.difference(processed).filter(|(partition, _)| partitions.contains(partition)).count() as u64
        };
        self.processed.values().map(skipped_by_group).sum()
    }
}

impl fmt::Display for DeliveryStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "processed again {}  left out {}", self.reprocessed, self.skipped())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::MemberAction,
        invariants::fixture::{member, named_partition},
    };

    fn polled(delivery: &mut DeliveryStats, reader: u32, offset: i64) {
        let writer = if offset < 4 { 1 } else { RecordTag::DRAIN_WRITER };
        let tag = RecordTag { writer, operation: offset as u64 };
        let event = ClientEvent::Polled { from: named_partition(), offset: Offset(offset), tag, reader };
        delivery.count(&AnyEvent::Client(&event));
    }

    #[test]
    fn delivery_stats_count_reprocessed_and_skipped_records() {
        let mut delivery = DeliveryStats::default();
        for number in [1, 2] {
            delivery.count(&AnyEvent::Member(&MemberEvent { member: member(number), action: MemberAction::Ended }));
        }
        polled(&mut delivery, 77, 0);
        assert_eq!((delivery.reprocessed, delivery.skipped()), (0, 0));
        polled(&mut delivery, member(1).reader, 0);
        polled(&mut delivery, member(1).reader, 1);
        polled(&mut delivery, member(2).reader, 1);
        (0..5).for_each(|offset| polled(&mut delivery, ClientEvent::DRAIN, offset));
        assert_eq!(delivery.to_string(), "processed again 1  left out 2");
    }
}
