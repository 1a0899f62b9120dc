//! Pure. Topic creation and deletion: validates names, replica assignments and configs.
//!
//! Follows `ReplicationControlManager.createTopics`, `ControllerApis.createTopics` and `ControllerApis.deleteTopics`.
//! Each topic in a request succeeds or fails independently. The caller supplies the topic ids and the seed for replica
//! placement.

mod expansion;

pub(super) use expansion::expand;

use super::configs::{self, ApiError};
use super::directories;
use super::draft::MetadataDraft;
use super::placement;
use collections::{SortedMap, SortedSet};
use metadata::config::tiering::TieringRules;
use metadata::config::{Properties, broker_keys};
use metadata::image::Image;
use metadata::record::{LeaderRecoveryState, Record};
use protocol::error_code::ErrorCode;
use protocol::error_message;
use protocol::ids::{BrokerId, DirectoryId, LeaderEpoch, PartitionEpoch, PartitionIndex, TopicId};
use protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use protocol::messages::create_topics_response::CreatableTopicResult;
use protocol::messages::delete_topics_response::DeletableTopicResult;
use protocol::messages::{
    CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest, DeleteTopicsResponse, topic_name,
};
use protocol::topic_name;

/// The name of Kafka's metadata topic. As in Kafka, clients cannot create it.
const METADATA_TOPIC: &str = "__cluster_metadata";
/// The maximum number of partitions that one request may create (`ReplicationControlManager.MAX_PARTITIONS_PER_BATCH`).
pub(super) const PARTITIONS_PER_REQUEST: usize = 10_000;
/// The partition count in CreateTopics that selects the default, `num.partitions`.
const DEFAULT_COUNT: i32 = -1;
/// The first DeleteTopics version that supports TOPIC_DELETION_DISABLED.
const DELETION_DISABLED_SINCE: i16 = 3;

/// Handles CreateTopics. `topic_ids` holds a new id for each topic in the request.
///
/// A topic can fail with INVALID_REQUEST (42) for a duplicate name, INVALID_TOPIC_EXCEPTION (17), TOPIC_ALREADY_EXISTS
/// (36), INVALID_CONFIG (40), INVALID_PARTITIONS (37), INVALID_REPLICATION_FACTOR (38), INVALID_REPLICA_ASSIGNMENT
/// (39), or POLICY_VIOLATION (44) if the request has more than 10,000 partitions.
pub(super) fn create(
    draft: &mut MetadataDraft<'_>,
    request: &CreateTopicsRequest,
    topic_ids: &[TopicId],
    placement_seed: u64,
) -> CreateTopicsResponse {
    assert!(topic_ids.len() >= request.topics.len(), "{} ids for {} topics", topic_ids.len(), request.topics.len());
    let duplicates = duplicate_names(request.topics.iter().map(|topic| topic.name.as_str()));
    let is_too_large = is_too_large(draft.properties(), request);
    let mut results = Vec::with_capacity(request.topics.len());
    let mut reported = SortedSet::new();
    for (at, (topic, topic_id)) in request.topics.iter().zip(topic_ids).enumerate() {
        let name = topic.name.as_str();
        let created = if duplicates.contains(name) {
            if !reported.insert(name) {
                continue;
            }
            Err((ErrorCode::InvalidRequest, "Duplicate topic name.".to_owned()))
        } else if is_too_large {
            let reason = "Excessively large number of partitions per request.";
            Err((ErrorCode::PolicyViolation, reason.to_owned()))
        } else {
            create_one(draft, topic, *topic_id, placement_seed.wrapping_add(at as u64))
        };
        results.push(created.unwrap_or_else(|(code, message)| {
            CreatableTopicResult::default()
                .with_name(topic.name.clone())
                .with_error_code(code as i16)
                .with_error_message(Some(error_message::truncated(&message)))
        }));
    }
    CreateTopicsResponse::default().with_topics(results)
}

/// Returns the names that occur more than once.
fn duplicate_names<'a>(names: impl Iterator<Item = &'a str>) -> SortedSet<&'a str> {
    let mut seen = SortedSet::new();
    names.filter(|name| !seen.insert(*name)).collect()
}

/// Returns whether the request would create more than `PARTITIONS_PER_REQUEST` partitions.
pub(super) fn is_too_large(properties: &Properties, request: &CreateTopicsRequest) -> bool {
    let requested = request.topics.iter().map(|topic| requested_partitions(properties, topic));
    requested.fold(0, usize::saturating_add) > PARTITIONS_PER_REQUEST
}

/// Returns the topic's partition count: from its manual assignment, its explicit count, or `num.partitions`.
pub(super) fn requested_partitions(properties: &Properties, topic: &CreatableTopic) -> usize {
    match topic.num_partitions {
        _ if !topic.assignments.is_empty() => topic.assignments.len(),
        DEFAULT_COUNT => usize::try_from(properties.value(broker_keys::NUM_PARTITIONS)).unwrap_or(0),
        partitions => usize::try_from(partitions).unwrap_or(0),
    }
}

fn create_one(
    draft: &mut MetadataDraft<'_>,
    topic: &CreatableTopic,
    topic_id: TopicId,
    placement_seed: u64,
) -> Result<CreatableTopicResult, ApiError> {
    let name = topic.name.as_str();
    check_name(draft.image(), name)?;
    let topic_configs = configs::read(draft.properties(), &topic.configs)?;
    let tiering = TieringRules { image: draft.image(), properties: draft.properties(), topic: name };
    let leader_epoch =
        tiering.check_creation(&topic_configs).map_err(|error| (ErrorCode::InvalidConfig, error.to_string()))?;
    let assignments = if topic.assignments.is_empty() {
        place(draft, topic, placement_seed)?
    } else {
        read_assignments(draft.image(), topic)?
    };
    let isrs = assignments.iter().map(|replicas| active_replicas(draft.image(), replicas)).collect::<Vec<_>>();
    if let Some(partition) = isrs.iter().position(Vec::is_empty) {
        return Err(no_active_replica_error(!topic.assignments.is_empty(), partition, &assignments[partition]));
    }
    let replication_factor = assignments.first().map_or(0, Vec::len);
    draft.push(Record::Topic { name: name.to_owned(), topic_id });
    configs::record(draft, name, topic_configs);
    for (partition, (replicas, isr)) in (0..).map(PartitionIndex).zip(assignments.iter().zip(isrs)) {
        let placed = directories::place(draft.image(), new_partition(topic_id, partition, replicas, isr, leader_epoch));
        draft.push(placed);
    }
    Ok(CreatableTopicResult::default()
        .with_name(topic.name.clone())
        .with_topic_id(topic_id.0)
        .with_error_message(None)
        .with_num_partitions(assignments.len() as i32)
        .with_replication_factor(replication_factor as i16)
        .with_configs(Some(configs::described(draft, name))))
}

fn check_name(image: &Image, name: &str) -> Result<(), ApiError> {
    if name == METADATA_TOPIC {
        let reason = format!("Creation of internal topic {METADATA_TOPIC} is prohibited.");
        return Err((ErrorCode::InvalidRequest, reason));
    }
    if image.topic_by_name(name).is_some() {
        return Err((ErrorCode::TopicAlreadyExists, format!("Topic '{name}' already exists.")));
    }
    topic_name::validate(name)
        .map_err(|reason| (ErrorCode::InvalidTopicException, format!("Topic name is invalid: {reason}")))?;
    if let Some(other) = image.colliding_topic(name) {
        let reason = format!("Topic '{name}' collides with existing topic: {other}");
        return Err((ErrorCode::InvalidTopicException, reason));
    }
    check_case(image, name)
}

/// Rejects a name whose directories some broker could not tell from those of another topic. Kafka has no such check.
/// Any broker counts, because a reassignment can give it both topics.
fn check_case(image: &Image, name: &str) -> Result<(), ApiError> {
    let found = image.brokers().find(|(_, broker)| broker.features.contains_key(topic_name::IGNORES_CASE_FEATURE));
    let Some((broker_id, _)) = found else { return Ok(()) };

    // The internal topics are created when they are first needed, which no user's topic may prevent.
    let reserved = topic_name::INTERNAL_TOPICS.into_iter().chain([METADATA_TOPIC]);
    let mut taken = image.topics_by_name().map(|topic| &*topic.name).chain(reserved);
    let Some(other) = taken.find(|other| *other != name && other.eq_ignore_ascii_case(name)) else { return Ok(()) };
    let reason = format!(
        "Topic '{name}' collides with existing topic '{other}', because the file system of broker {broker_id} ignores \
         case: choose a name that differs in more than case."
    );
    Err((ErrorCode::InvalidTopicException, reason))
}

/// Computes the replica assignment of a topic that has no manual assignment.
fn place(draft: &MetadataDraft<'_>, topic: &CreatableTopic, seed: u64) -> Result<Vec<Vec<BrokerId>>, ApiError> {
    let replication_factor = match topic.replication_factor {
        -1 => draft.properties().value(broker_keys::DEFAULT_REPLICATION_FACTOR) as i16,
        given if given < 1 => {
            let reason = "Replication factor must be larger than 0, or -1 to use the default value.";
            return Err((ErrorCode::InvalidReplicationFactor, reason.to_owned()));
        }
        given => given,
    };
    if topic.num_partitions != DEFAULT_COUNT && topic.num_partitions < 1 {
        let reason = "Number of partitions was set to an invalid non-positive value.";
        return Err((ErrorCode::InvalidPartitions, reason.to_owned()));
    }
    let brokers = placement::usable_brokers(draft.image());
    placement::place(&brokers, seed, requested_partitions(draft.properties(), topic), replication_factor).map_err(
        |error| {
            let reason = format!("Unable to replicate the partition {replication_factor} time(s): {error}");
            (ErrorCode::InvalidReplicationFactor, reason)
        },
    )
}

/// Validates the manual assignment and returns the replicas of each partition
/// (`ReplicationControlManager.validateManualPartitionAssignment`).
fn read_assignments(image: &Image, topic: &CreatableTopic) -> Result<Vec<Vec<BrokerId>>, ApiError> {
    let request = |reason: &str| {
        Err((ErrorCode::InvalidRequest, format!("A manual partition assignment was specified, but {reason}")))
    };
    let assignment = |reason: String| Err((ErrorCode::InvalidReplicaAssignment, reason));
    if topic.replication_factor != -1 {
        return request("replication factor was not set to -1.");
    }
    if topic.num_partitions != DEFAULT_COUNT {
        return request("numPartitions was not set to -1.");
    }
    let mut by_partition: SortedMap<i32, Vec<BrokerId>> = SortedMap::new();
    let mut expected = None;
    for CreatableReplicaAssignment { partition_index, broker_ids, .. } in &topic.assignments {
        if by_partition.contains_key(partition_index) {
            return assignment(format!("Found multiple manual partition assignments for partition {partition_index}"));
        }
        let replicas: Vec<BrokerId> = broker_ids.iter().map(|id| BrokerId::from(*id)).collect();
        check_replicas(image, &replicas, *expected.get_or_insert(replicas.len()))?;
        by_partition.insert(*partition_index, replicas);
    }
    if !by_partition.keys().copied().eq(0..by_partition.len() as i32) {
        return assignment("partitions should be a consecutive 0-based integer sequence".to_owned());
    }
    Ok(by_partition.into_values().collect())
}

/// Validates one partition's replica list: it must name `expected` distinct, registered, uncordoned brokers.
pub(super) fn check_replicas(image: &Image, replicas: &[BrokerId], expected: usize) -> Result<(), ApiError> {
    let reject = |reason: String| {
        Err((ErrorCode::InvalidReplicaAssignment, format!("The manual partition assignment {reason}")))
    };
    if replicas.is_empty() {
        return reject("includes an empty replica list.".to_owned());
    }
    let mut seen = SortedSet::new();
    for replica in replicas {
        if image.broker(*replica).is_none() {
            return reject(format!("includes broker {replica}, but no such broker is registered."));
        }
        if image.broker(*replica).is_some_and(|broker| broker.is_cordoned()) {
            return reject(format!("includes broker {replica}, but all its log directories are cordoned."));
        }
        if !seen.insert(replica) {
            return reject(format!("includes the broker {replica} more than once."));
        }
    }
    if replicas.len() != expected {
        return reject(format!(
            "includes a partition with {} replica(s), but this is not consistent with previous partitions, which have \
             {expected} replica(s).",
            replicas.len()
        ));
    }
    Ok(())
}

fn active_replicas(image: &Image, replicas: &[BrokerId]) -> Vec<BrokerId> {
    replicas.iter().copied().filter(|replica| image.is_active(*replica)).collect()
}

/// Returns the error for a new partition whose replicas are all fenced or in controlled shutdown.
fn no_active_replica_error(is_manual: bool, partition: usize, replicas: &[BrokerId]) -> ApiError {
    if !is_manual {
        let reason = format!(
            "Unable to replicate the partition {} time(s): All brokers are currently fenced or in controlled shutdown.",
            replicas.len()
        );
        (ErrorCode::InvalidReplicationFactor, reason)
    } else {
        let reason = format!(
            "All brokers specified in the manual partition assignment for partition {partition} are fenced or in \
             controlled shutdown."
        );
        (ErrorCode::InvalidReplicaAssignment, reason)
    }
}

fn new_partition(
    topic_id: TopicId,
    partition: PartitionIndex,
    replicas: &[BrokerId],
    isr: Vec<BrokerId>,
    leader_epoch: LeaderEpoch,
) -> Record {
    Record::Partition {
        topic_id,
        partition,
        replicas: replicas.to_vec(),
        directories: vec![DirectoryId::ZERO; replicas.len()],
        leader: isr.first().copied(),
        isr,
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        leader_epoch,
        partition_epoch: PartitionEpoch(0),
        leader_recovery_state: LeaderRecoveryState::Recovered,
    }
}

/// Handles DeleteTopics, by topic name or topic id.
///
/// A topic can fail with TOPIC_DELETION_DISABLED (73; INVALID_REQUEST for older clients), INVALID_REQUEST (42) if it is
/// listed twice or not identified, UNKNOWN_TOPIC_OR_PARTITION (3) or UNKNOWN_TOPIC_ID (100).
pub(super) fn delete(
    draft: &mut MetadataDraft<'_>,
    request: &DeleteTopicsRequest,
    version: i16,
) -> DeleteTopicsResponse {
    let requested = topics_to_delete(request);
    let enabled = draft.properties().value(broker_keys::DELETE_TOPIC_ENABLE);
    let duplicates = duplicate_topics(draft.image(), &requested);
    let mut results = Vec::with_capacity(requested.len());
    let mut reported = SortedSet::new();
    for topic in requested {
        let deleted = if !enabled {
            Err(deletion_disabled(version))
        } else if duplicates.contains(&topic) {
            if !reported.insert(topic.clone()) {
                continue;
            }
            Err(topic.duplicate_error())
        } else {
            topic.find(draft.image())
        };
        let result = match deleted {
            Ok((name, topic_id)) => {
                draft.push(Record::RemoveTopic { topic_id });
                DeletableTopicResult::default().with_name(Some(topic_name(&name))).with_topic_id(topic_id.0)
            }
            Err((code, message)) => topic.error_result(code, message),
        };
        results.push(result);
    }
    DeleteTopicsResponse::default().with_responses(results)
}

fn deletion_disabled(version: i16) -> ApiError {
    if version < DELETION_DISABLED_SINCE {
        (ErrorCode::InvalidRequest, "Topic deletion is disabled.".to_owned())
    } else {
        (ErrorCode::TopicDeletionDisabled, ErrorCode::TopicDeletionDisabled.message().to_owned())
    }
}

/// A topic as identified in a DeleteTopics request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum TopicRef {
    ByName(String),
    ById(TopicId),
    Both(String, TopicId),
    Neither,
}

impl TopicRef {
    fn find(&self, image: &Image) -> Result<(String, TopicId), ApiError> {
        let unknown = |code: ErrorCode| (code, code.message().to_owned());
        let invalid = |reason: &str| Err((ErrorCode::InvalidRequest, reason.to_owned()));
        let topic = match self {
            Self::ByName(name) => {
                image.topic_by_name(name).ok_or_else(|| unknown(ErrorCode::UnknownTopicOrPartition))?
            }
            Self::ById(topic_id) => image.topic(*topic_id).ok_or_else(|| unknown(ErrorCode::UnknownTopicId))?,
            Self::Both(..) => return invalid("You may not specify both topic name and topic id."),
            Self::Neither => return invalid("Neither topic name nor id were specified."),
        };
        Ok((topic.name.to_string(), topic.id))
    }

    fn duplicate_error(&self) -> ApiError {
        let reason = match self {
            Self::ByName(_) => "Duplicate topic name.",
            Self::ById(_) | Self::Both(..) | Self::Neither => "Duplicate topic id.",
        };
        (ErrorCode::InvalidRequest, reason.to_owned())
    }

    fn error_result(&self, code: ErrorCode, message: String) -> DeletableTopicResult {
        let (name, topic_id) = match self {
            Self::ByName(name) => (Some(name), TopicId::ZERO),
            Self::ById(topic_id) => (None, *topic_id),
            Self::Both(name, topic_id) => (Some(name), *topic_id),
            Self::Neither => (None, TopicId::ZERO),
        };
        DeletableTopicResult::default()
            .with_name(name.map(|name| topic_name(name)))
            .with_topic_id(topic_id.0)
            .with_error_code(code as i16)
            .with_error_message(Some(error_message::truncated(&message)))
    }
}

/// Returns the request's topics in order. Versions before 6 identify a topic by name, later versions by name or id.
fn topics_to_delete(request: &DeleteTopicsRequest) -> Vec<TopicRef> {
    let by_name = request.topic_names.iter().map(|name| TopicRef::ByName(name.to_string()));
    let by_either = request.topics.iter().map(|topic| {
        let topic_id = TopicId(topic.topic_id);
        match (&topic.name, topic_id) {
            (Some(name), TopicId::ZERO) => TopicRef::ByName(name.to_string()),
            (Some(name), _) => TopicRef::Both(name.to_string(), topic_id),
            (None, TopicId::ZERO) => TopicRef::Neither,
            (None, _) => TopicRef::ById(topic_id),
        }
    });
    by_name.chain(by_either).collect()
}

/// Returns the topics that a request lists more than once: by the same name, by the same id, or once by each.
fn duplicate_topics(image: &Image, requested: &[TopicRef]) -> SortedSet<TopicRef> {
    let mut by_id: SortedMap<TopicId, Vec<&TopicRef>> = SortedMap::new();
    let mut duplicates = SortedSet::new();
    let mut seen = SortedSet::new();
    for topic in requested {
        if matches!(topic, TopicRef::ByName(_) | TopicRef::ById(_)) {
            if !seen.insert(topic) {
                duplicates.insert(topic.clone());
            } else if let Ok((_, topic_id)) = topic.find(image) {
                by_id.entry(topic_id).or_default().push(topic);
            }
        }
    }
    duplicates.extend(by_id.into_values().filter(|topics| topics.len() > 1).flatten().cloned());
    duplicates
}

#[cfg(test)]
mod tests;
