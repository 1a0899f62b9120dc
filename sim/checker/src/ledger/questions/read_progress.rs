//! Pure. How far has a group read a partition without a gap? A record that no member can read leaves no gap.

use crate::{
    event::{NamedPartition, PartitionName},
    ledger::Ledger,
};
use collections::{SortedMap, SortedSet};
use protocol::ids::Offset;

impl Ledger {
    /// Returns the offset below which a group has read every available record of a partition. Returns `None` if the
    /// group may skip records.
    pub fn group_read_offset(&mut self, group: &str, tp: &NamedPartition) -> Option<Offset> {
        if self.may_skip(group, tp) {
            return None;
        }
        let mut read = self.reads.read.get_mut(group)?.remove(tp).unwrap_or_default();
        read.skip(self.committed.expired_below(tp.by_id()), |offset| self.is_unreadable(tp, offset));
        let below = read.below;
        self.reads.read.get_mut(group)?.insert(tp.clone(), read);
        Some(below)
    }

    /// Like [`Self::group_read_offset`], but by topic name: returns the highest offset over all topics that have had
    /// this name. A member that has not yet seen the deletion of a topic commits its position in the deleted topic.
    pub fn group_max_read_offset(&mut self, group: &str, name: &PartitionName) -> Option<Offset> {
        let read = self.reads.read.get(group).into_iter().flat_map(SortedMap::keys);
        let known = read.filter(|tp| tp.topic == name.topic && tp.partition == name.partition).cloned();
        let all: SortedSet<NamedPartition> =
            known.chain(self.metadata.current_partition(&name.topic, name.partition)).collect();
        if all.iter().any(|tp| self.may_skip(group, tp)) {
            return None;
        }
        let mut highest = all.iter().filter_map(|tp| self.group_read_offset(group, tp)).max()?;
        // A member may resume in one of these topics from a position in another.
        for tp in all.iter().cycle().take(all.len() * (all.len() - 1)) {
            let mut read = self.reads.read[group][tp].clone();
            read.skip(highest, |offset| self.is_unreadable(tp, offset));
            highest = read.below;
        }
        Some(highest)
    }

    /// Returns whether a group commits before it processes, or may have reset its position to the end of a partition.
    fn may_skip(&self, group: &str, tp: &NamedPartition) -> bool {
        self.reads.skipping.contains(group)
            || self.reads.resetting_to_end.contains(group)
                && self.exemption_rules().may_lack_position(group, tp.by_id())
    }

    fn is_unreadable(&self, tp: &NamedPartition, offset: Offset) -> bool {
        self.compaction.is_removed(tp, offset)
            || self.committed.is_skipped(tp.by_id(), offset)
            || self.losses.is_lost(tp.by_id(), offset)
    }
}
