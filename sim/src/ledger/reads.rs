//! Pure. What the members of groups have read of each partition, by the id of its topic.

use super::Ledger;
use crate::event::{ClientEvent, MemberAction, MemberEvent, NamedPartition, PartitionName};
use protocol::ids::Offset;
use std::collections::{BTreeMap, BTreeSet};

/// What the members of a group have read of a partition.
#[derive(Clone, Debug, Default)]
struct ReadProgress {
    /// All below.
    below: Offset,
    /// And these.
    ahead: BTreeSet<Offset>,
}

impl ReadProgress {
    fn insert(&mut self, offset: Offset) {
        self.ahead.insert(offset);
        self.advance();
    }

    /// No member can read what was deleted, or what a cleaner took out.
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

/// What groups have read.
#[derive(Clone, Debug, Default)]
pub struct GroupReads {
    groups: BTreeMap<u32, String>,
    read: BTreeMap<String, BTreeMap<NamedPartition, ReadProgress>>,
    /// The groups whose members commit first what they process then: they may leave records out.
    at_most_once: BTreeSet<String>,
}

impl GroupReads {
    /// Accounts for what a member did.
    pub(super) fn member_event(&mut self, MemberEvent { member, action }: &MemberEvent) {
        self.groups.entry(member.reader).or_insert_with(|| member.group.clone());
        self.read.entry(member.group.clone()).or_default();
        if *action == MemberAction::CommitsFirst {
            self.at_most_once.insert(member.group.clone());
        }
    }

    /// Accounts for what a reader received.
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
    /// Up to where the members of a group have read all that there is of a partition. Nothing where they commit first what they
    /// process then, and may leave records out.
    pub fn group_read_offset(&mut self, group: &str, tp: &NamedPartition) -> Option<Offset> {
        if self.reads.at_most_once.contains(group) {
            return None;
        }
        let mut read = self.reads.read.get_mut(group)?.remove(tp).unwrap_or_default();
        read.skip(self.deleted_below(tp), |offset| self.is_removed(tp, offset));
        let below = read.below;
        self.reads.read.get_mut(group)?.insert(tp.clone(), read);
        Some(below)
    }

    /// Whether a group has read records of this partition of another topic with the same name.
    pub fn group_read_same_name_topic(&self, group: &str, tp: &NamedPartition) -> bool {
        let mut read = self.reads.read.get(group).into_iter().flatten();
        read.any(|(other, read)| {
            let has_read = read.below > Offset::ZERO || !read.ahead.is_empty();
            has_read && other.name() == tp.name() && other.topic_id != tp.topic_id
        })
    }

    /// As [`Self::group_has_read`], by name, in whichever of the topics that have had this name the group has read most: a member
    /// that does not know yet that a topic was deleted commits what it has read of it.
    pub fn group_max_read_offset(&mut self, group: &str, name: &PartitionName) -> Option<Offset> {
        let read = self.reads.read.get(group).into_iter().flat_map(BTreeMap::keys);
        let known = read.filter(|tp| tp.topic == name.topic && tp.partition == name.partition).cloned();
        let all: BTreeSet<NamedPartition> = known.chain(self.current_partition(&name.topic, name.partition)).collect();
        let mut highest = all.iter().filter_map(|tp| self.group_read_offset(group, tp)).max()?;
        // A member may go on in one of them from a position in another.
        for tp in all.iter().cycle().take(all.len() * (all.len() - 1)) {
            let mut read = self.reads.read[group][tp].clone();
            read.skip(highest, |offset| self.is_removed(tp, offset));
            highest = read.below;
        }
        Some(highest)
    }
}
