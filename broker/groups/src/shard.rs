//! Pure. A group coordinator shard: all groups of one `__consumer_offsets` partition, with request routing, timeouts
//! and offset expiration.
//!
//! The broker's coordinator passes it one request at a time, appends the resulting records, and applies them with
//! [`GroupShard::apply`] and [`GroupShard::on_applied`], together with the request's [`PreparedChange`]s. If the append
//! fails, it drops those and calls [`GroupShard::on_append_failed`] instead. Either way, it then reports
//! [`GroupShard::take_decisions`]. A new coordinator rebuilds the shard from the log with [`GroupShard::load`].
//! Source: Kafka's `GroupCoordinatorShard`.

mod decisions;
mod group;
mod history;
mod migration;
mod modern;
mod offset_commit;
mod prepared;
mod recorded;
mod replayed;
mod share;
mod streams;
#[cfg(test)]
mod tests;
mod transactions;

pub use crate::classic::{
    ClassicGroupDescription, DelayedResponse, JoinRequest, LeaveResult, MemberIdentity, SyncRequest,
};
pub use group::{GroupListing, GroupType};
pub use offset_commit::{Committer, PartitionCommit};
pub use prepared::PreparedChange;
pub use protocol::coordinator::CoordinatorTime;
pub use replayed::ReplayedState;
pub use share::ShareResult;

use crate::{
    classic::{self, ClassicGroup, JoinResponse, SyncResponse},
    consumer::{ConsumerGroupConfig, Topics},
    decision::GroupDecision,
    effects::{Effects, Ticket},
    ids::{Generation, GroupId, InstanceId, MemberId, TopicName},
    migration::MigrationPolicy,
    offsets::{GroupOffsets, OffsetStore},
    record::{ClassicGroupValue, Record},
};
use collections::{SortedMap, SortedSet};
use decisions::OpenRebalance;
use group::Group;
use history::ShardHistory;
use instrumentation::mutant;
use protocol::{
    error_code::ErrorCode,
    ids::{MonotonicMillis, WallMillis},
    share::StateEpoch,
};
use std::time::Duration;
use uuid::Uuid;

/// The maximum number of protocols in a JoinGroup. Clients send only a few, and matching them between members is
/// quadratic.
const PROTOCOLS_MAX: usize = 100;

/// The broker configuration for the group coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupCoordinatorConfig {
    /// The configuration of classic groups.
    pub classic: classic::ClassicGroupConfig,
    /// The configuration of consumer groups (KIP-848).
    pub consumer: ConsumerGroupConfig,
    /// The session timeout of a share group that does not override it: `group.share.session.timeout.ms`.
    pub share_session_timeout: Duration,
    /// The session timeout of a streams group that does not override it: `group.streams.session.timeout.ms`.
    pub streams_session_timeout: Duration,
    /// The permitted directions of online migration between the two protocols.
    pub migration: MigrationPolicy,
    /// How long the offsets of an empty group are retained, in milliseconds: `offsets.retention.minutes`.
    pub offsets_retention_ms: i64,
    /// How often the shard checks for expired offsets: `offsets.retention.check.interval.ms`.
    pub offsets_retention_check_interval_ms: u64,
    /// The maximum size of a committed offset's metadata, in bytes: `offset.metadata.max.bytes`.
    pub offset_metadata_bytes_max: usize,
}

impl Default for GroupCoordinatorConfig {
    fn default() -> Self {
        Self {
            classic: classic::ClassicGroupConfig::default(),
            consumer: ConsumerGroupConfig::default(),
            share_session_timeout: Duration::from_secs(45),
            streams_session_timeout: Duration::from_secs(45),
            migration: MigrationPolicy::default(),
            offsets_retention_ms: 7 * 24 * 3_600_000,
            offsets_retention_check_interval_ms: 600_000,
            offset_metadata_bytes_max: 4_096,
        }
    }
}

/// The state machine for the groups and committed offsets of one `__consumer_offsets` partition.
pub struct GroupShard {
    config: GroupCoordinatorConfig,
    /// Replaces `config.consumer` for the groups that override the broker's timeouts.
    overrides: SortedMap<GroupId, ConsumerGroupConfig>,
    groups: SortedMap<GroupId, Group>,
    /// The groups whose id a group of another type has in `groups`; `broker/groups/src/shard/recorded.rs` says when.
    shadowed: SortedMap<(GroupId, GroupType), Group>,
    /// The highest state epoch that any share group has taken, including the deleted ones.
    last_state_epoch: StateEpoch,
    offsets: OffsetStore,
    /// The latest record of each classic group; used only while the log is loaded.
    loading: SortedMap<GroupId, ClassicGroupValue>,
    /// The next deadline of each group, ordered by time; `due_by_group` holds the same entries by group.
    due: SortedSet<(MonotonicMillis, GroupId)>,
    due_by_group: SortedMap<GroupId, MonotonicMillis>,
    /// The time of the next check for expired offsets.
    expiry_at: Option<MonotonicMillis>,
    /// The rebalances of consumer, share and streams groups that have not ended.
    rebalances: SortedMap<GroupId, OpenRebalance>,
    /// The decisions since [`Self::take_decisions`].
    decisions: Vec<GroupDecision>,
    history: ShardHistory,
}

impl GroupShard {
    /// Creates an empty shard.
    pub fn new(config: GroupCoordinatorConfig) -> Self {
        Self {
            config,
            overrides: SortedMap::new(),
            groups: SortedMap::new(),
            shadowed: SortedMap::new(),
            last_state_epoch: StateEpoch(0),
            offsets: OffsetStore::default(),
            loading: SortedMap::new(),
            due: SortedSet::new(),
            due_by_group: SortedMap::new(),
            expiry_at: None,
            rebalances: SortedMap::new(),
            decisions: Vec::new(),
            history: ShardHistory::default(),
        }
    }

    // ------------------------------------------------------------------------------------------------------- loading

    /// Replays the next record of the log; call before [`Self::loaded`]. Keys may arrive in any order, because a
    /// compacted log can start at any point of a group's history.
    pub fn load(&mut self, record: Record) {
        match record {
            Record::Offset { group, topic, partition, value } => {
                self.offsets.apply(&group, &topic, partition, value.as_ref());
            }
            Record::ClassicGroup { group, value: Some(value) } => drop(self.loading.insert(group, value)),
            Record::ClassicGroup { group, value: None } => drop(self.loading.remove(&group)),
            Record::ConsumerGroup { .. }
            | Record::PartitionMetadata { .. }
            | Record::Member { .. }
            | Record::TargetEpoch { .. }
            | Record::TargetAssignment { .. }
            | Record::CurrentAssignment { .. }
            | Record::RegularExpression { .. }
            | Record::Share { .. }
            | Record::Streams { .. } => self.apply_to_group(&record),
        }
    }

    /// Completes loading after the last record: builds the groups, and starts their members' sessions.
    pub fn loaded(&mut self, clock: CoordinatorTime) {
        self.settle_contested_ids();
        for (group, value) in std::mem::take(&mut self.loading) {
            // If both exist, the other group is newer: its records were written after the classic group was replaced
            // or dropped.
            if self.has_group(&group) {
                continue;
            }
            let loaded = ClassicGroup::from_value(group.clone(), &value, self.config.classic, clock.now, clock.wall);
            self.groups.insert(group, Group::Classic(loaded));
        }
        self.restart_consumer_sessions(clock.now);
        self.resume_rebalances(clock.now);
        let simple: Vec<GroupId> = self.offsets.groups().filter(|group| !self.has_group(group)).cloned().collect();
        for group in &simple {
            self.get_or_create(group, clock.wall);
        }
        self.expiry_at = Some(self.next_expiry(clock.now));
    }

    /// Restarts the timers of the members of all groups but classic ones, after a period in which the coordinator
    /// accepted no heartbeats.
    pub fn restart_consumer_sessions(&mut self, now: MonotonicMillis) {
        let shadowed = self.shadowed.iter_mut().map(|((id, _), group)| (id, group));
        for (id, group) in self.groups.iter_mut().chain(shadowed) {
            match group {
                Group::Classic(_) => {}
                Group::Consumer(group) => group.on_loaded(now, self.overrides.get(id).unwrap_or(&self.config.consumer)),
                Group::Share(group) => group.restart_sessions(now),
                Group::Streams(group) => group.restart_sessions(now),
            }
        }
        let all: Vec<GroupId> = self.groups.keys().cloned().collect();
        all.iter().for_each(|group| self.schedule(group));
    }

    /// Applies a record that this shard produced and that is now in the log. `prepared` is from the same operation.
    /// If it has a successor for the record's classic group, that successor leaves it and becomes the group.
    pub fn apply(&mut self, record: &Record, prepared: &mut Vec<PreparedChange>) {
        if let Record::ClassicGroup { group, value: Some(_) } = record
            && let Some(successor) = prepared::take_successor(prepared, group)
        {
            self.rebalances.remove(group);
            self.groups.insert(group.clone(), Group::Classic(successor));
            self.schedule(group);
        } else {
            self.apply_record(record);
        }
    }

    /// Applies a record for which nothing was prepared.
    fn apply_record(&mut self, record: &Record) {
        match record {
            Record::Offset { group, topic, partition, value } => {
                self.offsets.apply(group, topic, *partition, value.as_ref());
                if let Some(value) = value {
                    self.get_or_create(group, value.committed_at);
                }
            }
            Record::ClassicGroup { group, value: None } => {
                if matches!(self.groups.get(group), Some(Group::Classic(_))) {
                    self.groups.remove(group);
                }
                self.schedule(group);
            }
            Record::ClassicGroup { group, value: Some(value) } => {
                if let Some(classic) = self.groups.get_mut(group).and_then(Group::classic_mut) {
                    classic.apply(value);
                }
                self.schedule(group);
            }
            Record::ConsumerGroup { .. }
            | Record::PartitionMetadata { .. }
            | Record::Member { .. }
            | Record::TargetEpoch { .. }
            | Record::TargetAssignment { .. }
            | Record::CurrentAssignment { .. }
            | Record::RegularExpression { .. }
            | Record::Share { .. }
            | Record::Streams { .. } => self.apply_to_group(record),
        }
    }

    /// Call instead of [`Self::apply`] if none of an operation's records were appended. Restores the timers of its
    /// groups, so that a timeout returns its records again.
    pub fn on_append_failed(&mut self, records: &[Record]) {
        records.iter().for_each(|record| self.schedule(record.group()));
    }

    // ------------------------------------------------------------------------------------------------------- members

    /// Handles a JoinGroup. `random` is a random UUID for a new member's id. A non-empty consumer group admits the
    /// member as a classic member; an empty one, or an empty streams group, is replaced by a classic group.
    pub fn join(
        &mut self,
        group: &GroupId,
        request: JoinRequest,
        ticket: Ticket,
        random: Uuid,
        topics: &dyn Topics,
        clock: CoordinatorTime,
    ) -> Effects<DelayedResponse> {
        let rejected =
            |member, error| Effects::response(ticket, DelayedResponse::Join(JoinResponse::rejected(member, error)));
        if request.protocols.len() > PROTOCOLS_MAX {
            return rejected(request.member, ErrorCode::InconsistentGroupProtocol);
        }
        match self.groups.get(group) {
            Some(Group::Share(_)) => {
                return rejected(MemberId::default(), ErrorCode::InconsistentGroupProtocol);
            }
            Some(Group::Streams(existing)) if !existing.state.members.is_empty() => {
                return rejected(MemberId::default(), ErrorCode::InconsistentGroupProtocol);
            }
            None if !request.member.is_empty() => return rejected(request.member, ErrorCode::UnknownMemberId),
            Some(Group::Consumer(existing)) if !existing.state().members().is_empty() => {
                return self.join_consumer_group(group, request, ticket, random, topics, clock);
            }
            // The group is empty and the new member uses the classic protocol (`maybeDeleteEmptyConsumerGroup`,
            // `maybeDeleteEmptyStreamsGroup`).
            Some(existing @ (Group::Consumer(_) | Group::Streams(_))) => {
                let empty_since = existing.empty_since().unwrap_or(clock.wall);
                let mut successor = ClassicGroup::new_empty_since(group.clone(), self.config.classic, empty_since);
                let mut records = existing.delete(group);
                records.push(Record::ClassicGroup { group: group.clone(), value: Some(successor.to_value()) });
                let joined = successor.join(request, ticket, random, clock.now, clock.wall);
                // A rejected join must not replace the group.
                if successor.size() + successor.pending() == 0 {
                    return joined;
                }
                records.extend(joined.records);
                let prepared = vec![PreparedChange::successor(group, successor)];
                return Effects { records, prepared, responses: joined.responses };
            }
            Some(Group::Classic(existing)) if existing.is_recorded_join(&request) => {
                let mut successor = existing.clone();
                let mut effects = successor.join(request, ticket, random, clock.now, clock.wall);
                if effects.records.is_empty() {
                    // The join was rejected or started a rebalance, which is a change of membership only.
                    self.groups.insert(group.clone(), Group::Classic(successor));
                    self.schedule(group);
                } else {
                    effects.prepared.push(PreparedChange::successor(group, successor));
                }
                return effects;
            }
            None | Some(Group::Classic(_)) => {}
        }
        let joining = self.get_or_create(group, clock.wall).classic_mut().expect("other types are handled above");
        let effects = joining.join(request, ticket, random, clock.now, clock.wall);
        self.schedule(group);
        self.drop_if_unused(group);
        effects
    }

    /// Handles a SyncGroup for a group of either type.
    pub fn sync(
        &mut self,
        group: &GroupId,
        request: SyncRequest,
        ticket: Ticket,
        topics: &dyn Topics,
        clock: CoordinatorTime,
    ) -> Effects<DelayedResponse> {
        let found = match self.groups.get_mut(group) {
            Some(Group::Classic(found)) => found,
            Some(Group::Consumer(_)) => return self.sync_consumer_group(group, &request, ticket, topics, clock),
            Some(Group::Share(_) | Group::Streams(_)) | None => {
                return Effects::response(
                    ticket,
                    DelayedResponse::Sync(SyncResponse::rejected(ErrorCode::UnknownMemberId)),
                );
            }
        };
        let effects = found.sync(request, ticket, clock.now, clock.wall);
        self.schedule(group);
        effects
    }

    /// Handles a classic Heartbeat for a group of either type.
    ///
    /// # Errors
    /// The error code for the response (`GroupMetadataManager.classicGroupHeartbeat`).
    pub fn heartbeat(
        &mut self,
        group: &GroupId,
        member: &MemberId,
        instance: Option<&InstanceId>,
        generation: Generation,
        clock: CoordinatorTime,
    ) -> Result<(), ErrorCode> {
        let outcome = match self.groups.get_mut(group).ok_or(ErrorCode::UnknownMemberId)? {
            Group::Classic(found) => found.heartbeat(member, instance, generation, clock.now),
            Group::Consumer(found) => {
                let config = self.overrides.get(group).unwrap_or(&self.config.consumer);
                found.classic_heartbeat(member, instance, generation, config, clock)
            }
            Group::Share(_) | Group::Streams(_) => Err(ErrorCode::UnknownMemberId),
        };
        self.schedule(group);
        outcome
    }

    /// Handles a LeaveGroup for a group of either type.
    ///
    /// # Errors
    /// `UNKNOWN_MEMBER_ID` if the group does not exist.
    pub fn leave(
        &mut self,
        group: &GroupId,
        leaving: Vec<MemberIdentity>,
        topics: &dyn Topics,
        clock: CoordinatorTime,
    ) -> (Result<Vec<LeaveResult>, ErrorCode>, Effects<DelayedResponse>) {
        let found = match self.groups.get_mut(group) {
            Some(Group::Classic(found)) => found,
            Some(Group::Consumer(_)) => {
                let (results, effects) = self.leave_consumer_group(group, leaving, topics, clock);
                return (Ok(results), effects);
            }
            Some(Group::Share(_) | Group::Streams(_)) | None => {
                return (Err(ErrorCode::UnknownMemberId), Effects::default());
            }
        };
        let (results, effects) = found.leave(leaving, clock.now, clock.wall);
        self.schedule(group);
        self.drop_if_unused(group);
        (Ok(results), effects)
    }

    // -------------------------------------------------------------------------------------------------------- groups

    /// Returns all groups, for ListGroups.
    pub fn list(&self) -> Vec<GroupListing> {
        self.groups.iter().map(|(id, group)| group.list(id)).collect()
    }

    /// Returns each group of any type with its number of members.
    pub fn member_counts(&self) -> impl Iterator<Item = (&GroupId, usize)> {
        self.groups.iter().map(|(id, group)| (id, group.member_count()))
    }

    /// Returns the topics that the members of a group subscribe to, unless it is a share group.
    pub fn subscriptions_of(&self, group: &str) -> Vec<TopicName> {
        match self.groups.get(group) {
            Some(Group::Classic(group)) => group.known_subscriptions(),
            Some(Group::Consumer(group)) => group.state().subscribed_topics().cloned().collect(),
            Some(Group::Streams(group)) => group.state.subscribed_topics(),
            Some(Group::Share(_)) | None => Vec::new(),
        }
    }

    /// Describes a classic group; `None` if no classic group has this id.
    pub fn describe(&self, group: &str) -> Option<ClassicGroupDescription> {
        self.groups.get(group).and_then(Group::classic).map(ClassicGroup::describe)
    }

    /// Handles DeleteGroups for one group: tombstones the group and all its committed and pending offsets. A share
    /// group remains until the share coordinators have deleted its state.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`, `NON_EMPTY_GROUP`.
    pub fn delete(&self, group: &str) -> (Result<(), ErrorCode>, Effects<DelayedResponse>) {
        if self.is_share_group(group) {
            let (result, effects) = self.change_share_group(&group.into(), false, |draft| draft.delete_group());
            return (result.map_err(|error| error.code()), effects);
        }

        let mut effects = Effects::default();
        let Some(found) = self.groups.get(group) else { return (Err(ErrorCode::GroupIdNotFound), effects) };
        if let Err(error) = found.check_delete() {
            return (Err(error), effects);
        }
        effects.records = self.offsets.group_tombstones(group);
        effects.records.extend(found.delete(&group.into()));
        (Ok(()), effects)
    }

    /// Removes the offsets and share partitions of deleted topics immediately, and returns the records. An offset
    /// that was committed for a later topic of the same name stays.
    pub fn remove_deleted_topics(&mut self, deleted: &SortedSet<TopicName>, topics: &dyn Topics) -> Vec<Record> {
        let tombstones = self.offsets.topic_tombstones(deleted, |name| topics.topic(name).map(|topic| topic.id));
        self.remove_topic_state(tombstones, topics)
    }

    /// Like [`Self::remove_deleted_topics`], for the topics that were deleted before the shard was loaded. It compares
    /// the topic id of every offset, and also finds the partitions that a restore of the metadata has taken away.
    pub fn remove_stale_topics(&mut self, topics: &dyn Topics) -> Vec<Record> {
        let tombstones = self.offsets.stale_tombstones(topics);
        self.remove_topic_state(tombstones, topics)
    }

    /// Adds the removal of share partitions without a topic to `records`, and applies them.
    fn remove_topic_state(&mut self, mut records: Vec<Record>, topics: &dyn Topics) -> Vec<Record> {
        for id in self.share_group_ids() {
            let mut draft = self.share_draft(id);
            draft.remove_deleted_topics(topics);
            records.extend(draft.records);
        }
        records.iter().for_each(|record| self.apply_record(record));
        records
    }

    /// Notes that topics were created, deleted or expanded, so that the groups that subscribe to them recheck
    /// their assignments.
    pub fn on_topics_changed(&mut self, changed: &SortedSet<TopicName>) {
        for group in self.groups.values_mut() {
            match group {
                // A streams group compares the metadata offset at each heartbeat.
                Group::Classic(_) | Group::Streams(_) => {}
                Group::Consumer(group) => _ = group.on_metadata_change(changed),
                Group::Share(group) => group.on_metadata_change(changed),
            }
        }
    }

    /// Returns all committed offsets of a group.
    pub fn offsets_of(&self, group: &str) -> Option<&GroupOffsets> {
        self.offsets.for_group(group)
    }

    // ------------------------------------------------------------------------------------------------------ timeouts

    /// Returns the next time at which [`Self::expire`] must run.
    pub fn next_deadline(&self) -> Option<MonotonicMillis> {
        let first = self.due.first().map(|(due, _)| *due);
        first.into_iter().chain(self.expiry_at).min()
    }

    /// Processes the expired timeouts of all groups, and runs the offset retention check if it is due.
    pub fn expire(&mut self, clock: CoordinatorTime, topics: &dyn Topics) -> Effects<DelayedResponse> {
        let mut effects = Effects::default();
        while let Some((due, group)) = self.due.first().cloned()
            && due <= clock.now
        {
            match self.groups.get_mut(&group) {
                Some(Group::Classic(found)) => effects.extend(found.expire(clock.now, clock.wall)),
                // The group's timers are cancelled when these records are applied.
                Some(Group::Consumer(found)) => {
                    let expired = found.expire(clock.now, topics);
                    let removals = self.expirations(&group, &expired.members);
                    effects.extend(self.fence(&group, &removals, expired.records, topics, clock));
                }
                Some(Group::Share(_)) => effects.extend(self.expire_share_members(&group, clock.now, topics)),
                Some(Group::Streams(_)) => effects.extend(self.expire_streams_members(&group, clock.now)),
                None => {}
            }
            self.unschedule(&group);
            if matches!(self.groups.get(&group), Some(Group::Classic(_))) {
                self.schedule(&group);
                self.drop_if_unused(&group);
            }
        }
        if self.expiry_at.is_some_and(|at| at <= clock.now) {
            self.expiry_at = Some(self.next_expiry(clock.now));
            effects.records.extend(self.expire_offsets(clock));
        }
        effects
    }

    /// Returns tombstones for expired offsets and for empty groups that have no offsets left, and starts the retention
    /// of newly empty groups (`cleanupGroupMetadata`).
    #[mutant("empty-group-stays", all && group.is_unused() => false)]
    fn expire_offsets(&self, clock: CoordinatorTime) -> Vec<Record> {
        let mut records = Vec::new();
        let retention = (clock.expiry, self.config.offsets_retention_ms);
        for (id, group) in &self.groups {
            let subscribes_to = |topic: &str| group.is_subscribed(topic);
            let (expired, all) =
                self.offsets.expired_tombstones(id, group.expiration_condition(), subscribes_to, retention);
            records.extend(expired);
            if all && group.is_unused() {
                records.extend(group.delete(id));
            } else {
                records.extend(group.start_retention(id, clock.wall));
            }
        }
        records
    }

    fn next_expiry(&self, now: MonotonicMillis) -> MonotonicMillis {
        MonotonicMillis(now.0.saturating_add(self.config.offsets_retention_check_interval_ms.max(1)))
    }

    /// Follows each change of a group: takes the decisions of a classic group, and updates the deadline index.
    fn schedule(&mut self, group: &GroupId) {
        let mut found = self.groups.get_mut(group);
        match &mut found {
            Some(Group::Classic(classic)) => self.decisions.extend(classic.take_decisions()),
            Some(Group::Consumer(_) | Group::Share(_) | Group::Streams(_)) => {}
            None => self.history.on_group_removed(group),
        }

        let next = found.and_then(|found| found.next_deadline());
        if self.due_by_group.get(group).copied() == next {
            return;
        }
        self.unschedule(group);
        if let Some(due) = next {
            self.due_by_group.insert(group.clone(), due);
            self.due.insert((due, group.clone()));
        }
    }

    fn unschedule(&mut self, group: &GroupId) {
        if let Some(before) = self.due_by_group.remove(group) {
            self.due.remove(&(before, group.clone()));
        }
    }

    fn has_group(&self, group: &str) -> bool {
        self.groups.contains_key(group)
    }

    fn get_or_create(&mut self, group: &GroupId, wall: WallMillis) -> &mut Group {
        let config = self.config.classic;
        let new = || Group::Classic(ClassicGroup::new(group.clone(), config, wall));
        self.groups.entry(group.clone()).or_insert_with(new)
    }

    /// Drops a classic group that never had a member and has no offsets, so that rejected joins and aborted
    /// transactions do not leak groups.
    fn drop_if_unused(&mut self, group: &GroupId) {
        let unused = |found: &ClassicGroup| found.is_simple() && found.generation() == Generation(0);
        if self.groups.get(group).and_then(Group::classic).is_some_and(unused) && !self.offsets.has_group(group) {
            self.groups.remove(group);
            self.schedule(group);
        }
    }
}
