//! Pure. The replicated state of a consumer group: the latest value of each record key, and indexes derived from those
//! values.
//!
//! The state does not depend on overwritten records or on the order of different keys, so it can be rebuilt from the
//! log after any compaction.

use super::layered::LayeredMap;
use super::owners::{PartitionOwner, PartitionOwners};
use super::topics::{TopicSpec, Topics};
use crate::ids::{GroupEpoch, GroupId, InstanceId, MemberEpoch, MemberId, TopicName};
use crate::record::{
    AssignmentEpochs, ConsumerGroupValue, CurrentAssignmentValue, MemberState, MemberValue, Record,
    RegularExpressionValue, TopicPartitions,
};
use collections::{SortedMap, SortedSet};
use protocol::ids::{PartitionIndex, TopicId, WallMillis};

/// The time in the record of a target assignment that no assignor has computed. It does not delay the next one.
pub(super) const NEVER_ASSIGNED: WallMillis = WallMillis(0);

/// The state of one consumer group that is replicated through `__consumer_offsets`. The cost of a copy does not grow
/// with the number of members or partitions.
#[derive(Clone, Debug, PartialEq)]
pub struct ReplicatedGroupState {
    id: GroupId,
    group: Option<ConsumerGroupValue>,
    members: LayeredMap<MemberId, MemberValue>,
    regexes: SortedMap<String, RegularExpressionValue>,
    /// The epoch of the target assignment, and when it was computed.
    target_epoch: Option<(GroupEpoch, WallMillis)>,
    targets: LayeredMap<MemberId, TopicPartitions>,
    currents: LayeredMap<MemberId, CurrentAssignmentValue>,
    /// The owner of each partition; derived from `currents`.
    owners: PartitionOwners,
    /// The member id for each instance id; derived from `members`.
    instances: LayeredMap<InstanceId, MemberId>,
    /// For each topic, the number of members that subscribe by name plus the number of regular expressions that resolve
    /// to it; derived from `members` and `regexes`.
    subscriptions: SortedMap<TopicName, usize>,
    /// The number of members that subscribe to each regular expression; derived from `members`.
    regex_members: SortedMap<String, usize>,
    /// The number of members that prefer each server-side assignor; derived from `members`.
    assignor_votes: SortedMap<String, usize>,
    /// The number of members that use the classic protocol; derived from `members`.
    classic_members: usize,
    /// The number of classic members that support each protocol; derived from `members`.
    classic_protocols: SortedMap<String, usize>,
}

/// Increments or decrements a reference count, and removes the key at zero.
fn count<K: Ord + Clone>(counts: &mut SortedMap<K, usize>, key: &K, increment: bool) {
    let count = counts.entry(key.clone()).or_default();
    if increment {
        *count += 1;
    } else {
        *count -= 1;
        if *count == 0 {
            counts.remove(key);
        }
    }
}

/// Inserts the value, or removes the key if there is none. Returns the previous value.
pub(crate) fn set<K: Ord + Clone, V: Clone>(map: &mut SortedMap<K, V>, key: &K, value: Option<&V>) -> Option<V> {
    match value {
        Some(value) => map.insert(key.clone(), value.clone()),
        None => map.remove(key),
    }
}

impl ReplicatedGroupState {
    /// Creates the state of a group that has no records.
    pub(super) fn new(id: GroupId) -> Self {
        Self {
            id,
            group: None,
            members: LayeredMap::default(),
            regexes: SortedMap::new(),
            target_epoch: None,
            targets: LayeredMap::default(),
            currents: LayeredMap::default(),
            owners: PartitionOwners::default(),
            instances: LayeredMap::default(),
            subscriptions: SortedMap::new(),
            regex_members: SortedMap::new(),
            assignor_votes: SortedMap::new(),
            classic_members: 0,
            classic_protocols: SortedMap::new(),
        }
    }

    /// Applies a record. A tombstone for an absent key is ignored (KAFKA-17306).
    ///
    /// # Panics
    /// If the record belongs to another group.
    pub(super) fn apply(&mut self, record: &Record) {
        match record {
            Record::ConsumerGroup { group, value } => {
                self.assert_same_group(group);
                self.group.clone_from(value);
            }
            Record::TargetEpoch { group, value } => {
                self.assert_same_group(group);
                self.target_epoch = *value;
            }
            Record::TargetAssignment { group, member, value } => {
                self.assert_same_group(group);
                self.targets.set(member, value.clone());
            }
            Record::CurrentAssignment { group, member, value } => {
                self.assert_same_group(group);
                let before = self.currents.set(member, value.clone());
                self.owners.replace(member, before.as_ref(), value.as_ref());
            }
            Record::Member { group, member, value } => {
                self.assert_same_group(group);
                let before = self.members.set(member, value.clone());
                self.index_member(member, before.as_ref(), false);
                self.index_member(member, value.as_ref(), true);
            }
            Record::RegularExpression { group, regex, value } => {
                self.assert_same_group(group);
                let before = set(&mut self.regexes, regex, value.as_ref());
                for (value, increment) in [(before.as_ref(), false), (value.as_ref(), true)] {
                    for topic in value.into_iter().flat_map(|value| &value.topics) {
                        count(&mut self.subscriptions, topic, increment);
                    }
                }
            }
            // The partition metadata that Kafka wrote before 4.1 is recomputed instead. The other records are not
            // consumer group state.
            Record::PartitionMetadata { group }
            | Record::ClassicGroup { group, .. }
            | Record::Share { group, .. }
            | Record::Streams { group, .. }
            | Record::Offset { group, .. } => {
                self.assert_same_group(group);
            }
        }
    }

    fn assert_same_group(&self, group: &GroupId) {
        assert!(*group == self.id, "a record of group {group} was applied to group {}", self.id);
    }

    /// Adds a member's metadata to the derived indexes, or removes it.
    fn index_member(&mut self, member: &MemberId, value: Option<&MemberValue>, added: bool) {
        let Some(value) = value else { return };
        for topic in &value.topics {
            count(&mut self.subscriptions, topic, added);
        }
        if let Some(regex) = &value.regex {
            count(&mut self.regex_members, regex, added);
        }
        if let Some(assignor) = &value.assignor {
            count(&mut self.assignor_votes, assignor, added);
        }
        if let Some(classic) = &value.classic {
            self.classic_members = if added { self.classic_members + 1 } else { self.classic_members - 1 };
            for (protocol, _) in &classic.protocols {
                count(&mut self.classic_protocols, protocol, added);
            }
        }
        if let Some(instance) = &value.instance {
            if added {
                self.instances.set(instance, Some(member.clone()));
            } else if self.instances.get(instance) == Some(member) {
                self.instances.set(instance, None);
            }
        }
    }

    /// Returns the `group.id`, which is part of the key of each of the group's records.
    pub fn id(&self) -> &GroupId {
        &self.id
    }

    /// Whether the group has no live records.
    pub fn is_absent(&self) -> bool {
        self.group.is_none()
            && self.target_epoch.is_none()
            && self.members.is_empty()
            && self.regexes.is_empty()
            && self.targets.is_empty()
            && self.currents.is_empty()
    }

    /// Returns the group epoch; zero before the first member joins.
    pub fn group_epoch(&self) -> GroupEpoch {
        self.group.as_ref().map_or(GroupEpoch(0), |group| group.epoch)
    }

    /// Returns the metadata hash of the subscribed topics at the last epoch bump.
    pub fn metadata_hash(&self) -> i64 {
        self.group.as_ref().map_or(0, |group| group.metadata_hash)
    }

    /// Returns the value of the group's metadata record, if it has one.
    pub(crate) fn value(&self) -> Option<&ConsumerGroupValue> {
        self.group.as_ref()
    }

    /// Returns the epoch of the target assignment; zero before the first assignment.
    pub fn target_epoch(&self) -> GroupEpoch {
        self.target_epoch.map_or(GroupEpoch(0), |(epoch, _)| epoch)
    }

    /// Returns when the assignor last ran, or [`NEVER_ASSIGNED`].
    pub(super) fn assigned_at(&self) -> WallMillis {
        self.target_epoch.map_or(NEVER_ASSIGNED, |(_, assigned_at)| assigned_at)
    }

    /// Returns the number of members that prefer this server-side assignor.
    pub(super) fn votes_for(&self, assignor: &str) -> usize {
        self.assignor_votes.get(assignor).copied().unwrap_or(0)
    }

    /// Returns the number of members that use the classic protocol.
    pub(super) fn classic_members(&self) -> usize {
        self.classic_members
    }

    /// Returns the number of classic members that support this protocol.
    pub(super) fn supporters_of(&self, protocol: &str) -> usize {
        self.classic_protocols.get(protocol).copied().unwrap_or(0)
    }

    /// Returns the metadata of each member.
    pub fn members(&self) -> &LayeredMap<MemberId, MemberValue> {
        &self.members
    }

    /// Returns the member id of the static member with this instance id.
    pub fn static_member(&self, instance: &InstanceId) -> Option<&MemberId> {
        self.instances.get(instance)
    }

    /// Returns the target assignment of each member.
    pub fn targets(&self) -> &LayeredMap<MemberId, TopicPartitions> {
        &self.targets
    }

    /// Returns the current assignment of each member.
    pub fn currents(&self) -> &LayeredMap<MemberId, CurrentAssignmentValue> {
        &self.currents
    }

    /// Returns a member's current assignment; empty and at epoch 0 for a new member.
    pub(super) fn current(&self, member: &MemberId) -> CurrentAssignmentValue {
        self.currents.get(member).cloned().unwrap_or_else(|| CurrentAssignmentValue {
            member_epoch: MemberEpoch::JOIN,
            previous_member_epoch: MemberEpoch::JOIN,
            state: MemberState::Stable,
            assigned: TopicPartitions::new(),
            pending_revocation: TopicPartitions::new(),
            assignment_epochs: AssignmentEpochs::new(),
        })
    }

    /// Returns a member's epoch; zero for a new member.
    pub fn member_epoch(&self, member: &MemberId) -> MemberEpoch {
        self.currents.get(member).map_or(MemberEpoch::JOIN, |current| current.member_epoch)
    }

    /// Returns the member that has the partition assigned or pending revocation.
    pub fn owner(&self, topic: TopicId, partition: PartitionIndex) -> Option<&PartitionOwner> {
        self.owners.get(topic, partition)
    }

    /// Whether the member has partitions pending revocation, and has not left temporarily.
    pub(super) fn is_revoking(&self, member: &MemberId) -> bool {
        self.currents.get(member).is_some_and(|current| {
            current.state == MemberState::UnrevokedPartitions && current.member_epoch != MemberEpoch::LEAVE_STATIC
        })
    }

    /// Whether the member has reached the latest target assignment (`isReconciledTo`).
    pub(super) fn is_reconciled(&self, member: &MemberId) -> bool {
        self.currents.get(member).is_some_and(|current| {
            current.state == MemberState::Stable && current.member_epoch == MemberEpoch::from(self.target_epoch())
        })
    }

    /// Returns the resolved regular expressions.
    pub fn regexes(&self) -> &SortedMap<String, RegularExpressionValue> {
        &self.regexes
    }

    /// Returns the regular expressions that members subscribe to, resolved or not.
    pub(super) fn subscribed_regexes(&self) -> impl Iterator<Item = &String> {
        self.regex_members.keys()
    }

    /// Whether any member subscribes to this regular expression.
    pub(super) fn is_regex_subscribed(&self, regex: &str) -> bool {
        self.regex_members.contains_key(regex)
    }

    /// Returns the topics that the group subscribes to by name or by regular expression, whether or not they exist.
    /// Their offsets do not expire and cannot be deleted (`isSubscribedToTopic`).
    pub fn subscribed_topics(&self) -> impl Iterator<Item = &TopicName> {
        self.subscriptions.keys()
    }

    /// Whether the group subscribes to the topic, by name or by regular expression.
    pub fn is_subscribed_to(&self, topic: &TopicName) -> bool {
        self.subscriptions.contains_key(topic)
    }

    /// Whether the group subscribes to one of these topics. Visits only the smaller of the two sets.
    pub fn is_subscribed_to_any(&self, topics: &SortedSet<TopicName>) -> bool {
        if topics.len() <= self.subscriptions.len() {
            topics.iter().any(|topic| self.is_subscribed_to(topic))
        } else {
            self.subscribed_topics().any(|topic| topics.contains(topic))
        }
    }

    /// Returns the ids of the topics in `known` that a member subscribes to. An unresolved regular expression matches
    /// no topic.
    pub(super) fn subscribed_ids(
        &self,
        member: &MemberValue,
        known: &SortedMap<TopicName, TopicSpec>,
    ) -> SortedSet<TopicId> {
        let resolved = member.regex.as_ref().and_then(|regex| self.regexes.get(regex));
        let by_regex = resolved.into_iter().flat_map(|resolved| &resolved.topics);
        member.topics.iter().chain(by_regex).filter_map(|name| Some(known.get(name)?.id)).collect()
    }

    /// Returns the metadata of the subscribed topics that exist.
    pub(super) fn known_topics(&self, topics: &dyn Topics) -> SortedMap<TopicName, TopicSpec> {
        super::topics::existing(topics, self.subscribed_topics())
    }
}
