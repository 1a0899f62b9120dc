//! Pure. Applies records to the groups that consist of nothing else: those of every type but classic.
//!
//! An id belongs to one group at a time, but a replay can meet two types of records for it: compaction may remove the
//! tombstones of the earlier group while the log is loaded. The second group is then *shadowed*. It collects its
//! records, and takes the id when the first has none left, so the result does not depend on the order of the keys. Only
//! a log that has lost tombstones ends with both.

use super::{Group, GroupShard, GroupType};
use crate::{
    consumer::ConsumerGroup,
    ids::GroupId,
    record::{Record, ShareRecord},
    share::{ShareGroup, ShareGroupState},
    streams::StreamsGroupState,
};
use std::time::Duration;

impl Group {
    /// Returns a group without records, of the type that `record` belongs to.
    fn empty_for(record: &Record) -> Self {
        match record {
            Record::Share { .. } => Self::Share(ShareGroup::default()),
            Record::Streams { .. } => Self::Streams(Box::default()),
            _ => Self::Consumer(ConsumerGroup::new(record.group().clone())),
        }
    }

    /// Applies a record of the group's type, and returns whether the group has any record left.
    fn apply(&mut self, record: &Record) -> bool {
        match (self, record) {
            (Self::Consumer(group), _) => {
                group.apply(record);
                !group.is_absent()
            }
            (Self::Share(group), Record::Share { record, .. }) => {
                group.apply(record);
                group.state != ShareGroupState::default()
            }
            (Self::Streams(group), Record::Streams { record, .. }) => {
                group.apply(record);
                group.state != StreamsGroupState::default()
            }
            (group, _) => unreachable!("{record:?} was applied to a {} group", group.group_type().name()),
        }
    }
}

impl GroupShard {
    /// Sets the session timeout of each loaded group that otherwise gets it with each heartbeat. Call before
    /// [`Self::loaded`].
    pub fn configure_sessions(&mut self, session_timeout: &dyn Fn(&str, GroupType) -> Duration) {
        let shadowed = self.shadowed.iter_mut().map(|((id, _), group)| (id, group));
        for (id, group) in self.groups.iter_mut().chain(shadowed) {
            match group {
                Group::Classic(_) | Group::Consumer(_) => {}
                Group::Share(group) => group.session_timeout = session_timeout(id, GroupType::Share),
                Group::Streams(group) => group.session_timeout = session_timeout(id, GroupType::Streams),
            }
        }
    }

    /// Applies a record that is neither an offset nor a classic group.
    pub(super) fn apply_to_group(&mut self, record: &Record) {
        if let Record::Share { record: ShareRecord::LastStateEpoch(epoch), .. } = record {
            self.last_state_epoch = *epoch;
        }

        let id = record.group();
        let empty = Group::empty_for(record);
        let group_type = empty.group_type();
        if self.groups.get(id).is_some_and(|owner| owner.group_type() != group_type) {
            let key = (id.clone(), group_type);
            let has_records = self.shadowed.entry(key.clone()).or_insert(empty).apply(record);
            if !has_records {
                self.shadowed.remove(&key);
            }
            return;
        }

        let has_records = self.groups.entry(id.clone()).or_insert(empty).apply(record);
        if !has_records {
            self.groups.remove(id);
            self.reveal_shadowed(id);
        }
        self.schedule(id);
    }

    /// Gives each id that still has several groups to the first of their types, so that all coordinators agree.
    pub(super) fn settle_contested_ids(&mut self) {
        let contested: Vec<GroupId> = self.shadowed.keys().map(|(id, _)| id.clone()).collect();
        for id in contested {
            if let Some(owner) = self.groups.remove(&id) {
                self.shadowed.insert((id.clone(), owner.group_type()), owner);
            }
            self.reveal_shadowed(&id);
        }
    }

    fn reveal_shadowed(&mut self, id: &GroupId) {
        let first = self.shadowed.keys().find(|(shadowed, _)| shadowed == id).cloned();
        if let Some(group) = first.and_then(|key| self.shadowed.remove(&key)) {
            self.groups.insert(id.clone(), group);
        }
    }
}
