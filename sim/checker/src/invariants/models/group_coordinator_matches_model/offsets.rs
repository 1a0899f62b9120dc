//! Pure. The rules for committing, fetching and deleting offsets (`OffsetMetadataManager`).

mod messages;

pub(super) use messages::FETCH_GROUPS_SINCE;

use super::{
    Decision, Poll,
    classic::Phase,
    consumer::PartitionSet,
    group::{Group, Identity, Protocol},
    is_unavailable, require_equal, streams,
};
use collections::{SortedMap, SortedSet};
use groups::{classic::CONSUMER, ids::TopicName, record::Record};
use messages::{Commit, Fetch, Position, TopicKey};
use metadata::{
    config::broker_keys,
    image::{Image, TopicImage},
};
use protocol::{
    acl::ResourceType,
    coordinator::partition_for,
    error_code::ErrorCode,
    ids::{PartitionIndex, TopicId, TopicPartition},
    messages::{DeleteGroupsRequest, OffsetDeleteRequest},
    topic_name::OFFSETS_TOPIC,
};

/// The first version of OffsetFetch with an error code for the group.
const GROUP_ERROR_SINCE: i16 = 2;
/// The code and the offset with which librdkafka asks for a partition again, whatever the error of its group.
const UNSERVED_PARTITION: (ErrorCode, i64) = (ErrorCode::UnstableOffsetCommit, -1_000);

/// The fields of an offset record that a request determines.
#[derive(Debug, PartialEq)]
struct StoredOffset<'a> {
    topic: &'a str,
    topic_id: Option<TopicId>,
    partition: i32,
    position: Position<'a>,
    retention_ms: Option<i64>,
}

impl<'a> StoredOffset<'a> {
    fn of(record: &'a Record) -> Option<Self> {
        let Record::Offset { topic, partition, value: Some(value), .. } = record else { return None };
        let retention_ms = value.expires_at.map(|at| at.0.saturating_sub(value.committed_at.0));
        Some(Self { topic, topic_id: value.topic_id, partition: partition.0, position: value.into(), retention_ms })
    }
}

/// Returns the topic if it has the partition (`KafkaApis.handleOffsetCommitRequest`).
fn find_partition<'a>(image: &'a Image, topic: TopicKey<'_>, index: i32) -> Result<&'a TopicImage, ErrorCode> {
    let topic = match topic {
        TopicKey::Name(name) => image.topic_by_name(name).ok_or(ErrorCode::UnknownTopicOrPartition)?,
        TopicKey::Id(id) => image.topic(id).ok_or(ErrorCode::UnknownTopicId)?,
    };
    let tp = TopicPartition { topic_id: topic.id, partition: PartitionIndex(index) };
    image.partition(tp).map(|_| topic).ok_or(ErrorCode::UnknownTopicOrPartition)
}

/// Returns what a group may answer to the sender of a commit (`validateOffsetCommit` of each type of group).
fn commit_codes(poll: &Poll, commit: &Commit<'_>, partitions: &PartitionSet, image: &Image) -> Vec<ErrorCode> {
    let group = &poll.before;
    let sender = commit.sender;
    let is_transactional = commit.producer.is_some();
    let consumer = &group.consumer;

    let if_present = match group.protocol() {
        Protocol::Share => vec![ErrorCode::GroupIdNotFound],
        Protocol::Classic => vec![match (poll.classic.phase, poll.classic.identify(sender)) {
            (Phase::Empty, _) if sender.epoch < 0 => ErrorCode::None,
            _ if is_transactional && sender.is_anonymous() => ErrorCode::None,
            (Phase::CompletingRebalance, ErrorCode::None) if !is_transactional => ErrorCode::RebalanceInProgress,
            (_, identified) => identified,
        }],
        Protocol::Consumer => vec![match consumer.validate_epoch(sender) {
            _ if sender.epoch < 0 && consumer.members.is_empty() => ErrorCode::None,
            _ if is_transactional && sender.is_anonymous() && sender.epoch == -1 => ErrorCode::None,
            ErrorCode::UnknownMemberId => ErrorCode::UnknownMemberId,
            _ if !is_transactional && !commit.knows_consumer_groups && !consumer.is_classic(sender.member) => {
                ErrorCode::UnsupportedVersion
            }
            _ if consumer.has_kept(sender, partitions) => ErrorCode::None,
            ErrorCode::StaleMemberEpoch if !commit.knows_consumer_groups => ErrorCode::IllegalGeneration,
            result => result,
        }],
        Protocol::Streams => vec![match streams::validate_epoch(&group.streams, sender) {
            _ if sender.epoch < 0 && group.streams.members.is_empty() => ErrorCode::None,
            _ if is_transactional && sender.is_anonymous() && sender.epoch == -1 => ErrorCode::None,
            ErrorCode::UnknownMemberId => ErrorCode::UnknownMemberId,
            _ if !is_transactional && !commit.knows_consumer_groups => ErrorCode::UnsupportedVersion,
            _ if streams::has_kept(&group.streams, sender, partitions, image) => ErrorCode::None,
            ErrorCode::StaleMemberEpoch if !commit.knows_consumer_groups => ErrorCode::IllegalGeneration,
            result => result,
        }],
    };
    let if_absent = match sender.epoch {
        ..0 => ErrorCode::None,
        _ if commit.knows_consumer_groups => ErrorCode::GroupIdNotFound,
        _ => ErrorCode::IllegalGeneration,
    };
    poll.or_if_absent(if_present, if_absent)
}

/// Checks an OffsetCommit or a TxnOffsetCommit: the code of each partition, and that exactly the accepted offsets were
/// written as they were sent.
pub(super) fn check_commit(decision: Decision<'_>) -> Result<(), String> {
    let Some(commit) = Commit::plain(decision).or_else(|| Commit::transactional(decision)) else { return Ok(()) };
    let asked: Vec<_> = commit.offsets.iter().map(|(key, _)| key).collect();
    require_equal("answered for", commit.codes.iter().map(|(key, _)| key).collect(), asked)?;

    // Topics are resolved on arrival. A TxnOffsetCommit then waits for the transaction coordinator.
    let on_arrival = &decision.first_poll.image;
    let mut partitions = PartitionSet::new();
    for ((topic, index), _) in &commit.offsets {
        if let Ok(topic) = find_partition(on_arrival, *topic, *index) {
            partitions.insert((topic.id, PartitionIndex(*index)));
        }
    }
    let of_group = commit_codes(decision.poll, &commit, &partitions, on_arrival);
    let metadata_bytes_max =
        decision.ledger.configs().broker_value(decision.served.node, broker_keys::OFFSET_METADATA_MAX_BYTES);

    let mut expected = Vec::new();
    for (&((topic, partition), position), &(_, code)) in commit.offsets.iter().zip(&commit.codes) {
        let topic = match find_partition(on_arrival, topic, partition) {
            Ok(topic) => topic,
            Err(error) if error.code() == code => continue,
            Err(error) => {
                decision.check_part(code, &[error])?;
                continue;
            }
        };
        let of_partition = match decision.poll.image.topic(topic.id) {
            None => ErrorCode::UnknownTopicOrPartition,
            Some(_) if position.metadata.len() > metadata_bytes_max => ErrorCode::OffsetMetadataTooLarge,
            Some(_) => ErrorCode::None,
        };
        let allowed: Vec<_> =
            of_group.iter().map(|error| if error.is_none() { of_partition } else { *error }).collect();
        if decision.check_part(code, &allowed).map_err(|what| commit.sender.blame(&what))? {
            let topic_id = Some(topic.id);
            let retention_ms = commit.retention_ms;
            expected.push(Some(StoredOffset { topic: &topic.name, topic_id, partition, position, retention_ms }));
        }
    }

    if !decision.poll.written.is_empty() {
        require_equal("wrote in the transaction of", decision.poll.producer, commit.producer)?;
    }
    require_equal("wrote the offsets", decision.poll.written.iter().map(StoredOffset::of).collect(), expected)
}

/// Returns what an OffsetFetch gets for one partition. Unlike in Kafka, a pending offset that a later commit has replaced
/// does not make the partition unstable.
fn fetched<'a>(group: &'a Group, topic: &str, index: i32, require_stable: bool) -> (ErrorCode, Position<'a>) {
    let records = group.offsets.get(&(TopicName::from(topic), PartitionIndex(index))).map_or(&[][..], Vec::as_slice);
    if require_stable && records.iter().any(|record| record.pending_in.is_some()) {
        return (ErrorCode::UnstableOffsetCommit, Position::NONE);
    }
    let in_effect = records.iter().find(|record| record.pending_in.is_none());
    (ErrorCode::None, in_effect.map_or(Position::NONE, |record| (&record.value).into()))
}

/// Checks the response for a group of an OffsetFetch that the broker has not served. Its code must be `NOT_COORDINATOR`
/// if the broker's metadata names another coordinator, and else `COORDINATOR_LOAD_IN_PROGRESS`. A broker that has lost
/// the controller must return the former. No event shows when it notices that, so both pass while it only may have.
pub(super) fn check_unserved_fetch(decision: Decision<'_>, polls: &[Poll]) -> Result<(), String> {
    // `check_fetch` reports a response that lacks the group.
    let Ok(Some(fetch)) = Fetch::new(decision) else { return Ok(()) };
    let error = ErrorCode::from_wire(fetch.code);
    if !is_unavailable(error) {
        return Ok(());
    }

    let Decision { ledger, served, group_id, .. } = decision;
    let is_cut_off = ledger.availability().surely_lacks_controller(served.node, served.received_at);
    let expected = |poll: &Poll| {
        let topic = poll.image.topic_by_name(OFFSETS_TOPIC);
        let state = topic.and_then(|topic| topic.partition(partition_for(group_id, topic.partition_count())));
        match state.and_then(|state| state.leader) {
            _ if is_cut_off => ErrorCode::NotCoordinator,
            Some(leader) if leader != served.node => ErrorCode::NotCoordinator,
            Some(_) | None => ErrorCode::CoordinatorLoadInProgress,
        }
    };
    let is_right = polls.iter().any(|poll| expected(poll) == error)
        || error == ErrorCode::NotCoordinator
            && ledger.availability().may_lack_controller(served.node, served.received_at);
    if !is_right {
        return Err(format!("returned {error} instead of {} for {group_id}", expected(decision.poll)));
    }

    if fetch.require_stable {
        let asked: SortedSet<_> = fetch.partitions.iter().flatten().copied().collect();
        require_equal("asked to repeat the fetch of", fetch.results.keys().copied().collect(), asked)?;
        for (code, position) in fetch.results.values() {
            require_equal("returned", (*code, position.offset), UNSERVED_PARTITION)?;
        }
    } else if served.version() >= GROUP_ERROR_SINCE && !fetch.results.is_empty() {
        return Err(format!("listed partitions with {error} for {group_id}, although the fetch was not stable"));
    }
    Ok(())
}

/// Checks one group of an OffsetFetch (`fetchOffsets`, `fetchAllOffsets`, `ConsumerGroup.validateOffsetFetch`).
pub(super) fn check_fetch(decision: Decision<'_>) -> Result<(), String> {
    let Some(fetch) = Fetch::new(decision)? else { return Ok(()) };
    let group = decision.group();
    let image = &decision.poll.image;

    let sender = Identity { member: fetch.member.unwrap_or_default(), instance: None, epoch: fetch.member_epoch };
    let names_member = fetch.member.is_some() || sender.epoch >= 0;
    let allowed = match group.protocol() {
        Protocol::Consumer if names_member => group.consumer.validate_epoch(sender),
        Protocol::Streams if names_member => streams::validate_epoch(&group.streams, sender),
        _ => ErrorCode::None,
    };
    if !decision.check_code(fetch.code, &[allowed]).map_err(|what| sender.blame(&what))? {
        return Ok(());
    }

    let mut asked: SortedSet<_> = fetch.partitions.iter().flatten().copied().collect();
    if fetch.partitions.is_none() {
        for ((name, index), records) in &group.offsets {
            let id = image.topic_by_name(name).map_or(TopicId::ZERO, |topic| topic.id);
            let topic = TopicKey::new(fetch.has_topic_ids, name, id.0);
            let is_visible = decision.may_describe(ResourceType::Topic, name);
            if (records[0].pending_in.is_none() || fetch.require_stable) && is_visible {
                asked.insert((topic, index.0));
            }
        }
    }
    require_equal("answered for", fetch.results.keys().copied().collect(), asked)?;

    for (&(topic, index), &found) in &fetch.results {
        let name = match topic {
            TopicKey::Name(name) => Some(name),
            TopicKey::Id(id) => image.topic(id).map(|topic| &*topic.name),
        };
        let (error, mut position) = match name {
            _ if found.0 == ErrorCode::TopicAuthorizationFailed => (found.0, Position::NONE),
            Some(name) => fetched(group, name, index, fetch.require_stable),
            None => (ErrorCode::UnknownTopicId, Position::NONE),
        };
        if !fetch.has_leader_epochs {
            position.leader_epoch = -1;
        }
        require_equal("returned", found, (error, position)).map_err(|what| format!("{what} for {topic:?}-{index}"))?;
    }
    Ok(())
}

fn is_subscribed(poll: &Poll, topic: &str) -> bool {
    let group = &poll.before;
    match group.protocol() {
        Protocol::Consumer => group.consumer.is_subscribed(topic),
        Protocol::Streams => group.streams.subscriber(topic).is_some(),
        Protocol::Classic | Protocol::Share => poll.classic.is_subscribed(topic),
    }
}

/// Checks an OffsetDelete, which also deletes pending offsets (`deleteOffsets`, KIP-496).
pub(super) fn check_offset_deletion(decision: Decision<'_>) -> Result<(), String> {
    let Some((request, response)) = decision.messages::<OffsetDeleteRequest>() else { return Ok(()) };
    let group = decision.group();

    let classic = &decision.poll.classic;
    let has_other_members = classic.phase != Phase::Empty && classic.protocol_type != CONSUMER;
    let if_present = match group.protocol() {
        Protocol::Share => vec![ErrorCode::GroupIdNotFound],
        Protocol::Classic if has_other_members => vec![ErrorCode::NonEmptyGroup],
        Protocol::Classic | Protocol::Consumer | Protocol::Streams => vec![ErrorCode::None],
    };
    decision.check_code(response.error_code, &decision.poll.or_if_absent(if_present, ErrorCode::GroupIdNotFound))?;
    if response.error_code != 0 {
        return Ok(());
    }

    let mut codes = SortedMap::new();
    for topic in &response.topics {
        for partition in &topic.partitions {
            codes.insert((topic.name.as_str(), partition.partition_index), partition.error_code);
        }
    }
    let mut asked = SortedSet::new();
    for topic in &request.topics {
        asked.extend(topic.partitions.iter().map(|partition| (topic.name.as_str(), partition.partition_index)));
    }
    require_equal("answered for", codes.keys().copied().collect(), asked)?;

    let mut kept: SortedSet<_> = group.offsets.keys().cloned().collect();
    for ((topic, index), code) in codes {
        let found = find_partition(&decision.poll.image, TopicKey::Name(topic), index);
        let expected = match found {
            Err(error) => error,
            Ok(_) if is_subscribed(decision.poll, topic) => ErrorCode::GroupSubscribedToTopic,
            Ok(_) => ErrorCode::None,
        };
        if decision.check_part(code, &[expected])? {
            kept.remove(&(TopicName::from(topic), PartitionIndex(index)));
        }
    }
    require_equal("kept the offsets of", decision.poll.after.offsets.keys().cloned().collect(), kept)
}

/// Checks one group of a DeleteGroups (`GroupCoordinatorShard.deleteGroups`).
pub(super) fn check_group_deletion(decision: Decision<'_>) -> Result<(), String> {
    let Some((_, response)) = decision.messages::<DeleteGroupsRequest>() else { return Ok(()) };
    let result = response.results.iter().find(|result| result.group_id.as_str() == decision.group_id);
    let result = result.ok_or(super::OMITTED)?;
    let group = decision.group();

    let code = |is_empty| if is_empty { ErrorCode::None } else { ErrorCode::NonEmptyGroup };
    let if_present = match group.protocol() {
        Protocol::Classic => vec![code(decision.poll.classic.phase == Phase::Empty)],
        Protocol::Consumer => vec![code(group.consumer.members.is_empty())],
        Protocol::Share => vec![code(group.share.members.is_empty())],
        Protocol::Streams => vec![code(group.streams.members.is_empty())],
    };
    let is_accepted =
        decision.check_code(result.error_code, &decision.poll.or_if_absent(if_present, ErrorCode::GroupIdNotFound))?;

    let after = &decision.poll.after;
    let has_remains = after.has_records() || after.consumer.target_epoch > 0 || !after.consumer.regexes.is_empty();
    if is_accepted && has_remains && !after.share.is_being_deleted {
        return Err(format!("left records of the group, among them {} offsets", after.offsets.len()));
    }
    Ok(())
}
