//! Pure. Collects the records of one request, and provides a view of the group with those records applied.

use super::state::ReplicatedGroupState;
use super::topics::metadata_hash;
use super::{HeartbeatContext, Topics};
use crate::decision::Decision;
use crate::ids::{GroupEpoch, MemberId};
use crate::record::{ConsumerGroupValue, CurrentAssignmentValue, Record, TopicPartitions};
use std::borrow::Cow;
use std::ops::Deref;

/// The epoch of a new group until there is something to assign. No member may get epoch 0 (`ModernGroup`).
const INITIAL_EPOCH: GroupEpoch = GroupEpoch(1);

/// The records of one request so far. Dereferences to the state with those records applied. The state is copied on the
/// first record, and most heartbeats add none.
pub(super) struct GroupDraft<'a> {
    state: Cow<'a, ReplicatedGroupState>,
    records: Vec<Record>,
    /// The decisions that take effect with the records.
    pub decisions: Vec<Decision>,
}

impl Deref for GroupDraft<'_> {
    type Target = ReplicatedGroupState;
    fn deref(&self) -> &ReplicatedGroupState {
        &self.state
    }
}

impl<'a> GroupDraft<'a> {
    /// Creates a draft without records.
    pub fn new(state: &'a ReplicatedGroupState) -> Self {
        Self { state: Cow::Borrowed(state), records: Vec::new(), decisions: Vec::new() }
    }

    /// Adds a record and applies it to the draft's state.
    pub fn add(&mut self, record: Record) {
        self.state.to_mut().apply(&record);
        self.records.push(record);
    }

    /// Returns the records in the order in which they were added.
    pub fn into_records(self) -> Vec<Record> {
        self.records
    }

    /// Returns the records followed by the member's new current assignment, without copying the state. For most
    /// heartbeats that write anything, this is the only record.
    pub fn into_records_with(mut self, member: &MemberId, current: CurrentAssignmentValue) -> Vec<Record> {
        let group = self.id().clone();
        self.records.push(Record::CurrentAssignment { group, member: member.clone(), value: Some(current) });
        self.records
    }

    /// Sets or tombstones the member's current assignment.
    pub fn set_current(&mut self, member: &MemberId, value: Option<CurrentAssignmentValue>) {
        self.add(Record::CurrentAssignment { group: self.id().clone(), member: member.clone(), value });
    }

    /// Sets or tombstones the member's target assignment.
    pub fn set_target(&mut self, member: &MemberId, value: Option<TopicPartitions>) {
        self.add(Record::TargetAssignment { group: self.id().clone(), member: member.clone(), value });
    }

    /// Tombstones a member, which releases its partitions (`removeMember`).
    pub fn remove_member(&mut self, member: &MemberId) {
        self.set_current(member, None);
        self.set_target(member, None);
        self.add(Record::Member { group: self.id().clone(), member: member.clone(), value: None });
    }

    /// Tombstones the resolved regular expressions that no member subscribes to any more
    /// (`maybeDeleteResolvedRegularExpressions`).
    pub fn remove_unused_regexes(&mut self) {
        let unused: Vec<_> = self.regexes().keys().filter(|regex| !self.is_regex_subscribed(regex)).cloned().collect();
        for regex in unused {
            self.add(Record::RegularExpression { group: self.id().clone(), regex, value: None });
        }
    }

    /// Bumps the group epoch if `force` is set, or if the metadata hash of the subscribed topics has changed
    /// (`updateSubscriptionMetadata`). A new group gets its record in any case.
    pub fn maybe_bump_epoch(&mut self, force: bool, topics: &dyn Topics) {
        let metadata_hash = metadata_hash(&self.known_topics(topics));
        let must_bump = force || metadata_hash != self.metadata_hash();
        if must_bump || self.value().is_none() {
            let before = self.value().map_or(INITIAL_EPOCH, |group| group.epoch);
            let epoch = if must_bump { before.next() } else { before };
            let value = ConsumerGroupValue { epoch, metadata_hash, empty_since: None };
            self.add(Record::ConsumerGroup { group: self.id().clone(), value: Some(value) });
        }
    }

    /// Computes a new target assignment if one is due.
    pub fn assign(&mut self, context: &HeartbeatContext<'_>) {
        if !super::target::is_assignment_due(self, context.config, context.wall) {
            instrumentation::sometimes!(
                self.group_epoch() > self.target_epoch(),
                "consumer group waits for its assignment interval"
            );
            return;
        }
        for (member, target) in super::target::changed_targets(self, context.topics, context.config) {
            self.set_target(&member, Some(target));
        }
        let epoch = self.group_epoch();
        self.add(Record::TargetEpoch { group: self.id().clone(), value: Some((epoch, context.wall)) });
    }
}
