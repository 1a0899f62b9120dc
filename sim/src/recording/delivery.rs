//! Pure. Delivery semantics of consumer groups, as counters. A record is reprocessed when a member resumes from another
//! member's last commit (at-least-once), and skipped when a member commits it but never processes it (at-most-once).

use crate::event::{ClientEvent, GroupMember, MemberEvent, NamedPartition, RecordTag, observed::AnyEvent};
use protocol::ids::Offset;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

/// A set of records, identified by partition and offset.
type Records = BTreeSet<(NamedPartition, Offset)>;

/// Counts the records that consumer groups reprocessed or skipped in a run.
#[derive(Clone, Debug, Default)]
pub struct DeliveryStats {
    groups: BTreeMap<u32, String>,
    processed: BTreeMap<String, Records>,
    /// The records that the final drain read, from the start of each partition.
    drained: Records,
    /// The number of times that a group processed a record that it had already processed.
    pub reprocessed: u64,
}

impl DeliveryStats {
    /// Updates the counters for one event.
    pub fn count(&mut self, fact: &AnyEvent<'_>) {
        match fact {
            AnyEvent::Member(MemberEvent { member: GroupMember { group, reader }, .. })
                if !self.groups.contains_key(reader) =>
            {
                self.groups.insert(*reader, group.clone());
            }
            // The last record of each partition is written after the groups have stopped, so it does not count.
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

    /// Returns whether the run had no consumer groups.
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Returns the number of records that a group never processed, summed over all groups. Only partitions from which
    /// the group processed at least one record count.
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
        write!(f, "reprocessed {}  skipped {}", self.reprocessed, self.skipped())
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
        assert_eq!(delivery.to_string(), "reprocessed 1  skipped 2");
    }
}
