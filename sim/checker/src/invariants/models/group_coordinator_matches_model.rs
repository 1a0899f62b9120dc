//! Pure. The reference model of the group coordinator: who is a member, when a group rebalances, who may commit, and which
//! offsets a group has.
//!
//! Suppose that `a` and `b` are in a classic group, `b` has a session timeout of 4 s, and its last heartbeat has arrived at
//! 10 s. At 14 s by its own clock, and no earlier, the coordinator must remove `b` with the reason `session-expired` and start
//! a rebalance. When `a` joins again, it must get the next generation at once.
//!
//! The model has two halves:
//!
//! - It runs each [`operation`] of a coordinator on its own copy of each classic group and consumer group, with [`timers`]
//!   of its own. That gives the decisions, the records and the [`answers`] about membership. `sim/checker/audit.md` lists where
//!   these rules differ from Kafka's. Of share groups and streams groups, it runs only the [`member_timers`].
//! - It replays the log of each coordinator's own replica, and judges the other responses by the state in which one of
//!   their polls has found the group. So it also knows what a deposed coordinator must answer.
//!
//! Other invariants judge the assignments that an assignor computes, the expiry of offsets, the producer of a
//! TxnOffsetCommit, and the errors that [`is_undecided`] lists. For OffsetFetch, the model does decide which response a
//! broker must give if it cannot serve the group. Only while the broker may have lost the controller does it accept two
//! codes, because no event shows when the broker notices that.

mod answers;
mod changes;
mod classic;
mod consumer;
mod descriptions;
mod group;
mod member_timers;
mod offsets;
mod operation;
mod schedule;
mod settings;
mod share;
mod streams;
#[cfg(test)]
mod tests;
mod timers;

use super::ReferenceModel;
use crate::{
    event::{ClusterEvent, RequestId},
    invariants::{AnyEvent, EventKind, Failure, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{BatchContents, Entity, Exemption, Guarantee, ServedRequest},
    time::SimTime,
};
use answers::OwedAnswer;
use broker_events::{DirectoryAction, GroupOperationEvent, OffsetsAction, ReplicaEvent};
use classic::ClassicGroup;
use collections::{SortedMap, SortedSet};
use consumer::KnownTopics;
use group::{Group, Protocol};
use groups::{
    ids::{GroupId, MemberId},
    record::{Record, ShareRecord},
};
use metadata::{config::broker_keys, image::Image};
use operation::LiveGroup;
use protocol::{
    acl::ResourceType,
    api::{self, ApiKey},
    coordinator::partition_for,
    error_code::ErrorCode,
    ids::{BrokerId, LeaderEpoch, MonotonicMillis, Offset, TopicPartition},
    messages::{self as wire, ConsumerGroupHeartbeatRequest},
    topic_name::OFFSETS_TOPIC,
    transaction::ProducerIdAndEpoch,
};
use schedule::{Announcement, EndedOperation, UnjudgedRecords};
use settings::Settings;
use std::{fmt::Debug, sync::Arc};

/// Compares each response of a group coordinator, and what the request has written, with Kafka's rules.
pub const INVARIANT: Invariant = Invariant {
    name: "group_coordinator_matches_model",
    description: "a group coordinator decides, writes and returns what follows from its log, its requests and its clock",
    exceptions: &[Exemption::SupersededReplica, Exemption::LossInPartition, Exemption::UnreportedWrite],
    ..Invariant::model::<GroupCoordinators>(&[
        EventKind::Handler,
        EventKind::GroupOperation,
        EventKind::Replica,
        EventKind::Simulator,
    ])
};

/// The violation of a response that says nothing about one of its groups.
const OMITTED: &str = "omitted the group";

#[derive(Default)]
struct GroupCoordinators {
    brokers: SortedMap<BrokerId, Coordinator>,
    known_topics: KnownTopics,
}

/// The group coordinator of one incarnation of a broker.
#[derive(Default)]
struct Coordinator {
    image: Arc<Image>,
    /// The partitions that it has loaded in their current leader epoch.
    shards: SortedMap<TopicPartition, Shard>,
    /// Its configuration by `image`, once an operation has needed it.
    settings: Option<Settings>,
    /// The answers to the requests that have reached their group, and have no response yet.
    answers: SortedMap<RequestId, OwedAnswer>,
    /// Until when a move between log directories has frozen each log. Timers wait for that.
    frozen_until: SortedMap<TopicPartition, SimTime>,
}

/// The groups of one partition of `__consumer_offsets`.
struct Shard {
    leader_epoch: LeaderEpoch,
    /// The ordinal of the event at which it was loaded.
    loaded_at: u64,
    groups: SortedMap<GroupId, Arc<Group>>,
    live: SortedMap<GroupId, LiveGroup>,
    announcement: Announcement,
    unjudged: SortedMap<GroupId, UnjudgedRecords>,
    /// The time until which the timers rest, because they could not write.
    timers_retry_at: MonotonicMillis,
    /// Why the ledger may not know the records that the coordinator has loaded.
    exemption: Option<Exemption>,
    /// The groups that may lack a record, which compaction has removed in favour of one that was then lost.
    incomplete_groups: SortedSet<GroupId>,
    /// A response that is right only if the shard had stopped serving, which no event shows. If the shard runs another
    /// operation without a reload, it had not.
    suspicion: Option<Failure>,
}

/// One group during one poll of a request.
#[derive(Clone)]
struct Poll {
    image: Arc<Image>,
    /// [`Shard::loaded_at`], or `None` if the broker does not serve the group.
    loaded_at: Option<u64>,
    exemption: Option<Exemption>,
    before: Arc<Group>,
    after: Arc<Group>,
    /// The classic group in memory, before the poll.
    classic: Arc<ClassicGroup>,
    /// The records with which the poll has changed the group.
    written: Vec<Record>,
    /// The producer of the transaction that has these records.
    producer: Option<ProducerIdAndEpoch>,
}

/// The polls of a request, for each group that it concerns.
type Polls = SortedMap<GroupId, Vec<Poll>>;

/// The hypothesis that a request was decided in one of its polls.
#[derive(Clone, Copy)]
struct Decision<'a> {
    ledger: &'a Ledger,
    served: &'a ServedRequest,
    group_id: &'a str,
    first_poll: &'a Poll,
    poll: &'a Poll,
}

/// Returns whether a request may have taken effect in spite of this error.
fn is_unavailable(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable | ErrorCode::CoordinatorLoadInProgress
    )
}

/// Returns whether an error of this API says nothing about the group's members and offsets. It concerns the broker, the
/// permissions, the producer, a configured limit or the form of the request.
fn is_undecided(api: ApiKey, error: ErrorCode) -> bool {
    use ErrorCode::*;
    match error {
        GroupAuthorizationFailed | TopicAuthorizationFailed | TransactionalIdAuthorizationFailed => true,
        InvalidProducerEpoch
        | InvalidProducerIdMapping
        | InvalidTxnState
        | TransactionAbortable
        | ConcurrentTransactions => api == api::TXN_OFFSET_COMMIT,
        StreamsInvalidTopology => api == api::STREAMS_GROUP_HEARTBEAT,
        UnsupportedVersion if api == api::STREAMS_GROUP_DESCRIBE => true,
        InvalidRequest | UnsupportedVersion | GroupMaxSizeReached => {
            matches!(api, api::SHARE_GROUP_HEARTBEAT | api::STREAMS_GROUP_HEARTBEAT)
        }
        _ => is_unavailable(error),
    }
}

/// Compares a part of a response or a record with what it must be.
fn require_equal<T: PartialEq + Debug>(what: &str, found: T, expected: T) -> Result<(), String> {
    if found == expected { Ok(()) } else { Err(format!("{what} {found:?} instead of {expected:?}")) }
}

/// Checks that a failover cannot undo the state from which a response follows (`CoordinatorRuntime`). That state ends
/// at `changed_until`.
fn require_committed(
    ledger: &Ledger,
    served: &ServedRequest,
    changed_until: Option<(TopicPartition, Offset)>,
) -> Result<(), String> {
    let Some((tp, end)) = changed_until else { return Ok(()) };
    let Some(replica) = ledger.nodes.replica(served.node, tp) else { return Ok(()) };
    // A replica that has stepped down since the commit may have lowered its high watermark.
    if replica.leading.is_some() && replica.high_watermark < end {
        return Err(format!(
            "responded at the high watermark {}, before offset {} was committed",
            replica.high_watermark,
            end.plus(-1)
        ));
    }
    Ok(())
}

/// Describes a group for a violation.
fn describe_group(group: &Group, classic: &ClassicGroup) -> String {
    match group.protocol() {
        Protocol::Classic if !group.has_records() && !classic.is_in_use() => "absent from the log".to_owned(),
        Protocol::Classic => classic.to_string(),
        Protocol::Consumer => group.consumer.to_string(),
        Protocol::Share => format!("a share group with {}", member_list(group.share.members.iter())),
        Protocol::Streams => format!("a streams group with {}", member_list(group.streams.members.keys())),
    }
}

fn member_list<'a>(members: impl Iterator<Item = &'a MemberId>) -> String {
    let ids: Vec<&str> = members.map(|member| &**member).collect();
    if ids.is_empty() { "no member".to_owned() } else { ids.join(", ") }
}

impl Poll {
    fn must_exist(&self) -> bool {
        self.before.has_records() || self.classic.is_in_use()
    }

    /// Returns the allowed codes, given those of a group that exists and that of one that does not.
    fn or_if_absent(&self, mut if_present: Vec<ErrorCode>, if_absent: ErrorCode) -> Vec<ErrorCode> {
        if self.must_exist() {
            return if_present;
        }
        if !self.before.may_be_in_memory {
            if_present.clear();
        }
        if_present.push(if_absent);
        if_present
    }
}

impl<'a> Decision<'a> {
    /// Returns the group as the request has found it.
    fn group(self) -> &'a Group {
        &self.poll.before
    }

    /// Returns the request and its response, if both are well-formed.
    fn messages<R: wire::Request<Response: Send + 'static> + Send + 'static>(self) -> Option<(&'a R, &'a R::Response)> {
        self.served.request::<R>().zip(self.served.response::<R>())
    }

    /// Returns whether the sender may describe a resource. A list omits the others.
    fn may_describe(self, kind: ResourceType, name: &str) -> bool {
        self.ledger.access.may_describe(self.served, kind, name)
    }

    fn is_undecided(self, error: ErrorCode) -> bool {
        is_undecided(self.served.head.api_key, error) || error == ErrorCode::InvalidGroupId && self.group_id.is_empty()
    }

    /// Checks the error code of a part of the request, and returns whether the coordinator has accepted that part. A
    /// request that has written was accepted, even if it has then waited in vain for the commit.
    fn check_part(self, code: i16, allowed: &[ErrorCode]) -> Result<bool, String> {
        let error = ErrorCode::from_wire(code);
        if self.is_undecided(error) {
            return Ok(is_unavailable(error) && !self.poll.written.is_empty() && allowed.contains(&ErrorCode::None));
        }
        if self.poll.loaded_at.is_none() {
            return Err(format!("returned {error} without having loaded the group"));
        }
        if !allowed.contains(&error) {
            let names: SortedSet<&str> = allowed.iter().map(|error| error.name()).collect();
            return Err(format!("returned {error} instead of {}", Vec::from_iter(names).join(" or ")));
        }
        require_committed(self.ledger, self.served, self.poll.after.changed_until)?;
        Ok(error.is_none())
    }

    /// Like [`Self::check_part`], for the code of the whole request, which must write nothing unless it is accepted.
    fn check_code(self, code: i16, allowed: &[ErrorCode]) -> Result<bool, String> {
        let is_accepted = self.check_part(code, allowed)?;
        if !is_accepted && !self.poll.written.is_empty() {
            return Err(format!("is to be rejected, but wrote {:?}", self.poll.written));
        }
        Ok(is_accepted)
    }

    /// Checks that the request has not made a share group or a streams group larger than its limit.
    fn check_size(self) -> Result<(), String> {
        let before = self.group();
        let after = &self.poll.after;
        let (size_before, size, key) = match before.protocol() {
            Protocol::Classic | Protocol::Consumer => return Ok(()),
            Protocol::Share => {
                (before.share.members.len(), after.share.members.len(), broker_keys::GROUP_SHARE_MAX_SIZE)
            }
            Protocol::Streams => {
                (before.streams.members.len(), after.streams.members.len(), broker_keys::GROUP_STREAMS_MAX_SIZE)
            }
        };
        if size > size_before && size > self.ledger.configs().broker_value(self.served.node, key) {
            return Err(format!("admitted member number {size} instead of returning GROUP_MAX_SIZE_REACHED"));
        }
        Ok(())
    }

    fn check(self) -> Result<(), String> {
        self.check_size()?;
        match self.served.head.api_key {
            api::OFFSET_COMMIT | api::TXN_OFFSET_COMMIT => offsets::check_commit(self),
            api::OFFSET_FETCH => offsets::check_fetch(self),
            api::OFFSET_DELETE => offsets::check_offset_deletion(self),
            api::DELETE_GROUPS => offsets::check_group_deletion(self),
            api::SHARE_GROUP_HEARTBEAT => share::check_heartbeat(self),
            api::STREAMS_GROUP_HEARTBEAT => streams::check_heartbeat(self),
            api::STREAMS_GROUP_DESCRIBE => streams::check_description(self),
            api::DESCRIBE_GROUPS => descriptions::check_classic(self),
            api::CONSUMER_GROUP_DESCRIBE => descriptions::check_consumer(self),
            api::LIST_GROUPS => descriptions::check_listing(self),
            _ => unreachable!("{} is not modelled", self.served),
        }
    }
}

/// Returns the groups that a well-formed request names.
fn named_groups(served: &ServedRequest) -> Option<Vec<&wire::GroupId>> {
    let only = match served.head.api_key {
        api::OFFSET_COMMIT => &served.request::<wire::OffsetCommitRequest>()?.group_id,
        api::TXN_OFFSET_COMMIT => &served.request::<wire::TxnOffsetCommitRequest>()?.group_id,
        api::OFFSET_DELETE => &served.request::<wire::OffsetDeleteRequest>()?.group_id,
        api::SHARE_GROUP_HEARTBEAT => &served.request::<wire::ShareGroupHeartbeatRequest>()?.group_id,
        api::STREAMS_GROUP_HEARTBEAT => &served.request::<wire::StreamsGroupHeartbeatRequest>()?.group_id,
        api::STREAMS_GROUP_DESCRIBE => {
            return Some(served.request::<wire::StreamsGroupDescribeRequest>()?.group_ids.iter().collect());
        }
        api::OFFSET_FETCH => {
            let request = served.request::<wire::OffsetFetchRequest>()?;
            if served.version() >= offsets::FETCH_GROUPS_SINCE {
                return Some(request.groups.iter().map(|group| &group.group_id).collect());
            }
            &request.group_id
        }
        api::DELETE_GROUPS => {
            return Some(served.request::<wire::DeleteGroupsRequest>()?.groups_names.iter().collect());
        }
        api::DESCRIBE_GROUPS => return Some(served.request::<wire::DescribeGroupsRequest>()?.groups.iter().collect()),
        _ => return Some(served.request::<wire::ConsumerGroupDescribeRequest>()?.group_ids.iter().collect()),
    };
    Some(vec![only])
}

impl Shard {
    fn load(ledger: &Ledger, observed: &ObservedEvent<'_>, tp: TopicPartition, leader_epoch: LeaderEpoch) -> Self {
        // Compaction may have removed a record in favour of one that was then lost.
        let exemption = ledger
            .has_lost(&Entity::Replica(observed.broker, tp), Guarantee::ReplicaHistory)
            .then_some(Exemption::SupersededReplica);
        let removed = ledger.contents().group_records_with_lost_successor(observed.broker, tp, Offset(i64::MAX));
        let incomplete_groups = removed.iter().map(|record| record.group().clone()).collect();
        let mut shard = Self {
            leader_epoch,
            loaded_at: observed.ordinal,
            groups: SortedMap::new(),
            live: SortedMap::new(),
            announcement: Announcement::Load,
            unjudged: SortedMap::new(),
            timers_retry_at: MonotonicMillis(0),
            exemption,
            incomplete_groups,
            suspicion: None,
        };

        for batch in ledger.contents().coordinator_log(observed.broker, tp, Offset(i64::MAX)) {
            match batch {
                Some(batch) => shard.apply(batch),
                None => shard.exemption = Some(Exemption::UnreportedWrite),
            }
        }
        for group in shard.groups.values_mut().map(Arc::make_mut) {
            group.may_be_in_memory = !group.offsets.is_empty();
        }
        shard
    }

    fn exemption_for(&self, group: &str) -> Option<Exemption> {
        self.exemption.or(self.incomplete_groups.contains(group).then_some(Exemption::LossInPartition))
    }

    fn group(&self, id: &str) -> Arc<Group> {
        self.groups.get(id).cloned().unwrap_or_default()
    }

    fn classic(&self, id: &str) -> Arc<ClassicGroup> {
        self.live.get(id).map(|live| live.classic.clone()).unwrap_or_default()
    }

    /// Keeps a record about members for the end of its operation, before it is applied.
    fn note_unjudged(&mut self, record: &Record) {
        match record {
            Record::Share { record: ShareRecord::Member(..) | ShareRecord::CurrentAssignment(..), .. } => {}
            Record::Offset { .. } | Record::Share { .. } | Record::PartitionMetadata { .. } => return,
            _ => {}
        }
        let id = record.group();
        if !self.unjudged.contains_key(id) {
            self.unjudged.insert(id.clone(), UnjudgedRecords { before: self.group(id), records: Vec::new() });
        }
        self.unjudged.get_mut(id).expect("the group was just added").records.push(record.clone());
    }

    fn group_mut(&mut self, id: &GroupId) -> &mut Group {
        let group = self.groups.entry(id.clone()).or_default();
        Arc::make_mut(group)
    }

    fn apply(&mut self, batch: &BatchContents) {
        let producer = match batch {
            BatchContents::Plain(_) => None,
            BatchContents::Transactional(producer, _) => Some(*producer),
            BatchContents::Marker(producer, result) => {
                for group in self.groups.values_mut().filter(|group| group.has_pending_offset(*producer)) {
                    Arc::make_mut(group).end_transaction(*producer, *result);
                }
                return;
            }
        };
        for record in batch.records().iter().filter(|record| !record.is_no_op()) {
            self.group_mut(record.group()).apply(record, producer);
        }
    }
}

impl Coordinator {
    fn shard_of(&mut self, group: &str) -> Option<&mut Shard> {
        let topic = self.image.topic_by_name(OFFSETS_TOPIC).filter(|topic| topic.partition_count() > 0)?;
        let partition = partition_for(group, topic.partition_count());
        self.shards.get_mut(&TopicPartition { topic_id: topic.id, partition })
    }

    /// Follows the broker's metadata, its loads, its transaction markers and its frozen logs.
    fn follow(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>, event: &ReplicaEvent) {
        match event {
            ReplicaEvent::MetadataImage { .. } | ReplicaEvent::MetadataSnapshot { .. } => {
                self.image = Arc::new(ledger.metadata.published_by(observed.broker).clone());
                self.settings = None;
                self.follow_image();
            }
            ReplicaEvent::CoordinatorLoaded { partition, leader_epoch, .. } => {
                let shard = Shard::load(ledger, observed, *partition, *leader_epoch);
                self.shards.insert(*partition, shard);
                self.follow_image();
            }
            ReplicaEvent::GroupOffsets {
                partition,
                action: OffsetsAction::TransactionEnded { producer, result, .. },
                ..
            } => {
                if let Some(shard) = self.shards.get_mut(partition) {
                    shard.apply(&BatchContents::Marker(producer.id, *result));
                }
            }
            ReplicaEvent::Directory { partition, action: DirectoryAction::Frozen } => {
                self.frozen_until.insert(*partition, SimTime::NEVER);
            }
            ReplicaEvent::Directory { partition, action: DirectoryAction::Unfrozen } => {
                self.frozen_until.insert(*partition, ledger.now);
            }
            _ => {}
        }
    }

    /// Drops the shards whose leader epoch has ended, and the offsets of deleted topics. Their tombstones follow when the
    /// partition accepts writes.
    fn follow_image(&mut self) {
        let image = &self.image;
        self.shards
            .retain(|tp, shard| image.partition(*tp).is_some_and(|state| state.leader_epoch == shard.leader_epoch));
        for group in self.shards.values_mut().flat_map(|shard| shard.groups.values_mut()) {
            Arc::make_mut(group).forget_deleted_topics(image);
        }
    }

    fn start_poll(&mut self, id: &str) -> Poll {
        let image = self.image.clone();
        let shard = self.shard_of(id).map(|shard| &*shard);
        let before = shard.map(|shard| shard.group(id)).unwrap_or_default();
        Poll {
            image,
            loaded_at: shard.map(|shard| shard.loaded_at),
            exemption: shard.and_then(|shard| shard.exemption_for(id)),
            after: before.clone(),
            before,
            classic: shard.map(|shard| shard.classic(id)).unwrap_or_default(),
            written: Vec::new(),
            producer: None,
        }
    }

    /// Applies the records of a batch, and attributes them to the poll that has appended it.
    fn append(
        &mut self,
        tp: TopicPartition,
        end: Offset,
        records: &[Record],
        producer: Option<ProducerIdAndEpoch>,
        known_topics: &mut KnownTopics,
        mut cause: Option<(&ServedRequest, &mut Polls)>,
    ) -> Verdict {
        // `one_coordinator` reports a write without a load.
        let Some(shard) = self.shards.get_mut(&tp) else { return Ok(()) };
        let served = cause.as_ref().map(|(served, _)| *served);
        let heartbeat = served.and_then(ServedRequest::request::<ConsumerGroupHeartbeatRequest>);
        let is_commit = served.is_some_and(|served| served.is(&[api::OFFSET_COMMIT, api::TXN_OFFSET_COMMIT]));
        let member_group = served.and_then(schedule::member_group);

        let mut verdict = Ok(());
        for record in records.iter().filter(|record| !record.is_no_op()) {
            let id = record.group();
            shard.note_unjudged(record);
            let group = shard.group_mut(id);
            let is_cleanup = group.is_topic_cleanup(record);
            verdict = verdict
                .and(group.consumer.check_claims(record, heartbeat).map_err(|what| failure!(group(id), "{what}")));
            group.apply(record, producer.map(|producer| producer.id));
            if !is_cleanup {
                group.changed_until = Some((tp, end));
            }

            let poll = cause.as_mut().and_then(|(_, polls)| polls.get_mut(id)?.last_mut());
            let is_offset = matches!(record, Record::Offset { value: Some(_), .. });
            let is_foreign = served.is_some() && poll.is_none() && member_group != Some(id) && !is_cleanup;
            if is_foreign || is_offset && !is_commit {
                verdict = fail!(group(id), "no request has asked for {record:?}");
            }
            if let Some(poll) = poll.filter(|_| !is_cleanup) {
                poll.written.push(record.clone());
                poll.producer = producer;
            }
        }

        for record in records {
            if let Record::ConsumerGroup { group, value: Some(_) } = record {
                known_topics.note(&shard.groups[group].consumer, &self.image);
            }
        }
        for (id, polls) in cause.into_iter().flat_map(|(_, polls)| polls.iter_mut()) {
            if let Some((poll, group)) = polls.last_mut().zip(shard.groups.get(id)) {
                poll.after = group.clone();
            }
        }
        verdict
    }

    /// Checks that some poll explains the response for one group. If a poll has written, it must be that one.
    fn explain(&self, ledger: &Ledger, served: &ServedRequest, group_id: &str, polls: &[Poll]) -> Result<(), String> {
        if served.is(&[api::OFFSET_FETCH]) {
            let decision = Decision { ledger, served, group_id, first_poll: &polls[0], poll: &polls[0] };
            offsets::check_unserved_fetch(decision, polls)?;
        }

        let has_written = polls.iter().any(|poll| !poll.written.is_empty());
        let mut violation = None;
        for poll in polls.iter().filter(|poll| !has_written || !poll.written.is_empty()) {
            let decision = Decision { ledger, served, group_id, first_poll: &polls[0], poll };
            let Err(what) = decision.check() else { return Ok(()) };

            // The deletion of a topic completes that of a share group at once, and the tombstones may follow later.
            if poll.before.share.is_being_deleted {
                let deleted = Poll { before: Arc::default(), ..poll.clone() };
                if (Decision { poll: &deleted, ..decision }).check().is_ok() {
                    return Ok(());
                }
            }
            violation.get_or_insert((what, poll));
        }

        let (what, poll) = violation.expect("a request has a poll");
        let exemption = polls.iter().find_map(|poll| poll.exemption);
        if exemption.is_some_and(|exemption| INVARIANT.grants(ledger, exemption)) {
            return Ok(());
        }
        Err(format!("{what}; {group_id} is {}", describe_group(&poll.before, &poll.classic)))
    }

    /// Checks the response to a request about membership.
    fn check_answer(&mut self, ledger: &Ledger, served: &ServedRequest) -> Verdict {
        let owed = self.answers.remove(&served.id);
        let Some((id, error)) = answers::group_of(served).zip(answers::error_of(served)) else { return Ok(()) };
        let id = id.as_str();
        let Some(owed) = owed else {
            // A shard that does not serve accepts each Heartbeat (`GroupCoordinatorService.heartbeat`).
            if served.is(&[api::HEARTBEAT]) && error.is_none() {
                runtime::mark!("a coordinator that has not loaded its groups accepts a heartbeat");
                if let Some(shard) = self.shard_of(id) {
                    shard.suspicion =
                        Some(failure!(group(id), "an earlier {served} succeeded without having asked {id}"));
                }
                return Ok(());
            }
            let settings = self.settings.get_or_insert_with(|| Settings::new(ledger, &self.image, served.node));
            return answers::check_unserved(served, error, settings).map_err(|what| failure!(group(id), "{what}"));
        };

        if let Some(response) =
            served.response::<wire::JoinGroupRequest>().filter(|_| error == ErrorCode::MemberIdRequired)
            && let Some(live) = self.shard_of(id).and_then(|shard| shard.live.get_mut(id))
            && let Some(pending) = Arc::make_mut(&mut live.classic).pending.get_mut(&served.id)
        {
            *pending = Some(response.member_id.as_str().into());
        }

        let Err(what) = owed.check(ledger, served, error) else { return Ok(()) };
        if owed.exemption.is_some_and(|exemption| INVARIANT.grants(ledger, exemption)) {
            return Ok(());
        }
        let poll = self.start_poll(id);
        fail!(group(id), "{what}; {id} is {}", describe_group(&poll.before, &poll.classic))
    }

    /// Notes what the running operation is for.
    fn announce(&mut self, partition: TopicPartition, announcement: Announcement) {
        if let Some(shard) = self.shards.get_mut(&partition) {
            shard.announcement = announcement;
        }
    }
}

impl ReferenceModel for GroupCoordinators {
    const APIS: &[ApiKey] = &[
        api::OFFSET_COMMIT,
        api::TXN_OFFSET_COMMIT,
        api::OFFSET_FETCH,
        api::OFFSET_DELETE,
        api::DELETE_GROUPS,
        api::JOIN_GROUP,
        api::SYNC_GROUP,
        api::HEARTBEAT,
        api::LEAVE_GROUP,
        api::CONSUMER_GROUP_HEARTBEAT,
        api::SHARE_GROUP_HEARTBEAT,
        api::STREAMS_GROUP_HEARTBEAT,
        api::STREAMS_GROUP_DESCRIBE,
        api::DESCRIBE_GROUPS,
        api::CONSUMER_GROUP_DESCRIBE,
        api::LIST_GROUPS,
    ];

    type Expected = Polls;

    fn before_poll(&mut self, _ledger: &Ledger, served: &ServedRequest, polls: &mut Polls) {
        if served.is(&answers::APIS) {
            return;
        }
        let coordinator = self.brokers.entry(served.node).or_default();
        if polls.is_empty() {
            for id in named_groups(served).unwrap_or_default() {
                polls.insert(id.as_str().into(), Vec::new());
            }
        }
        if served.is(&[api::LIST_GROUPS]) {
            for id in coordinator.shards.values().flat_map(|shard| shard.groups.keys().chain(shard.live.keys())) {
                polls.entry(id.clone()).or_default();
            }
        }

        for (id, polls) in polls.iter_mut() {
            polls.push(coordinator.start_poll(id));
        }
    }

    fn observe(
        &mut self,
        ledger: &Ledger,
        observed: &ObservedEvent<'_>,
        cause: Option<(&ServedRequest, &mut Polls)>,
    ) -> Verdict {
        if let AnyEvent::Simulator(ClusterEvent::Started { broker }) = observed.event {
            self.brokers.remove(&BrokerId(*broker));
        }
        if let AnyEvent::GroupOperation(event) = observed.event {
            return self.follow_operation(ledger, observed.broker, event, cause.map(|(served, _)| served));
        }
        let AnyEvent::Replica(event) = observed.event else { return Ok(()) };
        let coordinator = self.brokers.entry(observed.broker).or_default();

        let (tp, end, records, producer) = match event {
            ReplicaEvent::GroupsWritten { partition, end, records, .. } => (*partition, *end, records, None),
            ReplicaEvent::GroupOffsets {
                partition,
                action: OffsetsAction::Written { end, producer, records, .. },
                ..
            } => (*partition, *end, records, Some(*producer)),
            _ => {
                coordinator.follow(ledger, observed, event);
                return Ok(());
            }
        };
        let verdict = coordinator.append(tp, end, records, producer, &mut self.known_topics, cause);

        let shard = coordinator.shards.get(&tp);
        let exemption = records.iter().find_map(|record| shard?.exemption_for(record.group()));
        if verdict.is_err() && exemption.is_some_and(|exemption| INVARIANT.grants(ledger, exemption)) {
            return Ok(());
        }
        verdict
    }

    fn judge(&mut self, ledger: &Ledger, served: &ServedRequest, mut polls: Polls) -> Verdict {
        let coordinator = self.brokers.entry(served.node).or_default();
        if served.is(&answers::APIS) {
            return coordinator.check_answer(ledger, served);
        }

        let listed = served.response::<wire::ListGroupsRequest>().map(|response| &response.groups);
        for id in listed.into_iter().flatten().map(|listing| listing.group_id.as_str()) {
            polls.entry(id.into()).or_insert_with(|| vec![coordinator.start_poll(id)]);
        }

        for (id, polls) in polls.iter() {
            let Err(what) = coordinator.explain(ledger, served, id, polls) else { continue };

            // The groups of a shard that does not serve are not listed.
            if listed.is_none_or(|listed| listed.iter().any(|listing| listing.group_id.as_str() == &**id)) {
                return fail!(group(id), "{what}");
            }
            if let Some(shard) = coordinator.shard_of(id).filter(|shard| Some(shard.loaded_at) == polls[0].loaded_at) {
                shard.suspicion = Some(failure!(group(id), "an earlier {served} {what}"));
            }
        }
        Ok(())
    }
}

impl GroupCoordinators {
    fn follow_operation(
        &mut self,
        ledger: &Ledger,
        node: BrokerId,
        event: &GroupOperationEvent,
        served: Option<&ServedRequest>,
    ) -> Verdict {
        let coordinator = self.brokers.entry(node).or_default();
        match *event {
            GroupOperationEvent::TimersRun(tp) => coordinator.announce(tp, Announcement::Timers),
            GroupOperationEvent::TimersPostponed(tp) => coordinator.announce(tp, Announcement::Postponement),
            GroupOperationEvent::StoppedAtRegex(tp) => coordinator.announce(tp, Announcement::StoppedAtRegex),
            GroupOperationEvent::Ended { partition, clock, is_appended, responses, ref decisions } => {
                let ended = EndedOperation { node, partition, clock, is_appended, responses, decisions, served };
                return coordinator.end_operation(ledger, &mut self.known_topics, ended);
            }
        }
        Ok(())
    }
}
