//! Pure. The records that each consumer group has read, by topic id and partition.

use super::Ledger;
use crate::event::{ClientEvent, MemberAction, MemberEvent, NamedPartition, PartitionName};
use collections::{SortedMap, SortedSet};
use protocol::ids::{Offset, TopicPartition};

/// The offsets of one partition that the members of a group have read.
#[derive(Clone, Debug, Default)]
struct ReadProgress {
    /// The end of the contiguous prefix that has been read.
    below: Offset,
    /// The offsets that have been read beyond that prefix.
    ahead: SortedSet<Offset>,
}

impl ReadProgress {
    fn insert(&mut self, offset: Offset) {
        self.ahead.insert(offset);
        self.advance();
    }

    /// Extends the prefix over the records that no member can read.
    fn skip(&mut self, deleted: Offset, is_removed: impl Fn(Offset) -> bool) {
        self.below = self.below.max(deleted);
        self.advance();
        while is_removed(self.below) {
            self.below = self.below.plus(1);
            self.advance();
        }
    }

    fn advance(&mut self) {
        self.ahead = self.ahead.split_off(&self.below);
        while self.ahead.remove(&self.below) {
            self.below = self.below.plus(1);
        }
    }
}

/// The read progress of all groups.
#[derive(Clone, Debug, Default)]
pub struct GroupReads {
    groups: SortedMap<u32, String>,
    read: SortedMap<String, SortedMap<NamedPartition, ReadProgress>>,
    /// The groups that may skip records: they commit before they process, or reset their positions to the end.
    skipping: SortedSet<String>,
    /// The groups that skip records if they have no valid position.
    pub(super) resetting_to_end: SortedSet<String>,
    /// The groups of which a coordinator has deleted an offset. `active_offsets_do_not_expire` checks that it may.
    pub(super) with_deleted_offsets: SortedSet<String>,
}

impl GroupReads {
    /// Applies an event of a group member.
    pub(super) fn member_event(&mut self, MemberEvent { member, action }: &MemberEvent) {
        self.groups.entry(member.reader).or_insert_with(|| member.group.clone());
        self.read.entry(member.group.clone()).or_default();
        if *action == MemberAction::CommitsFirst {
            self.skipping.insert(member.group.clone());
        }
    }

    /// Records a polled offset, if its reader is a group member.
    pub(super) fn client_event(&mut self, event: &ClientEvent) {
        let (ClientEvent::Polled { from, offset, reader, .. } | ClientEvent::PolledForeign { from, offset, reader }) =
            event
        else {
            return;
        };
        if let Some(read) = self.groups.get(reader).and_then(|group| self.read.get_mut(group)) {
            read.entry(from.clone()).or_default().insert(*offset);
        }
    }
}

impl Ledger {
    fn is_unreadable(&self, tp: &NamedPartition, offset: Offset) -> bool {
        self.is_removed(tp, offset) || self.is_skipped(tp.by_id(), offset) || self.excuses_offset(tp.by_id(), offset)
    }

    /// Returns the group of the member with this reader id.
    pub fn group_of_reader(&self, reader: u32) -> Option<&str> {
        self.reads.groups.get(&reader).map(String::as_str)
    }

    /// Returns whether a group commits before it processes, or may have reset its position to the end of a partition.
    fn may_skip(&self, group: &str, tp: &NamedPartition) -> bool {
        self.reads.skipping.contains(group)
            || self.reads.resetting_to_end.contains(group) && self.may_lack_position(group, tp.by_id())
    }

    /// Returns whether a group's committed offset in a partition may be gone or out of range, so that
    /// `auto.offset.reset` decides where it continues.
    pub fn may_lack_position(&self, group: &str, tp: TopicPartition) -> bool {
        self.has_loss(tp)
            || self.deleted_below(tp) > Offset::ZERO
            || self.has_group_lost_state(group)
            || self.has_deleted_offsets(group)
    }

    /// Returns whether an offset of the group has expired, or was deleted with its topic.
    pub fn has_deleted_offsets(&self, group: &str) -> bool {
        self.reads.with_deleted_offsets.contains(group)
    }

    /// Records that a group's `auto.offset.reset` may make it skip records.
    pub(super) fn allow_skipping(&mut self, group: String) {
        self.reads.skipping.insert(group);
    }

    /// Returns the offset below which a group has read every available record of a partition. Returns `None` if the
    /// group may skip records.
    pub fn group_read_offset(&mut self, group: &str, tp: &NamedPartition) -> Option<Offset> {
        if self.may_skip(group, tp) {
            return None;
        }
        let mut read = self.reads.read.get_mut(group)?.remove(tp).unwrap_or_default();
        read.skip(self.deleted_below(tp.by_id()), |offset| self.is_unreadable(tp, offset));
        let below = read.below;
        self.reads.read.get_mut(group)?.insert(tp.clone(), read);
        Some(below)
    }

    /// Returns whether a group has read records from this partition of another topic with the same name.
    pub fn group_read_same_name_topic(&self, group: &str, tp: &NamedPartition) -> bool {
        let mut read = self.reads.read.get(group).into_iter().flatten();
        read.any(|(other, read)| {
            let has_read = read.below > Offset::ZERO || !read.ahead.is_empty();
            has_read && other.name() == tp.name() && other.topic_id != tp.topic_id
        })
    }

    /// Like [`Self::group_read_offset`], but by topic name: returns the highest offset over all topics that have had
    /// this name. A member that has not yet seen the deletion of a topic commits its position in the deleted topic.
    pub fn group_max_read_offset(&mut self, group: &str, name: &PartitionName) -> Option<Offset> {
        let read = self.reads.read.get(group).into_iter().flat_map(SortedMap::keys);
        let known = read.filter(|tp| tp.topic == name.topic && tp.partition == name.partition).cloned();
        let all: SortedSet<NamedPartition> = known.chain(self.current_partition(&name.topic, name.partition)).collect();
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
}
