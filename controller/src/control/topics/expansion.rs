//! Pure. CreatePartitions: adds partitions to existing topics.
//!
//! Follows `ReplicationControlManager.createPartitions` and `ControllerApis.createPartitions`. The partition count can
//! only increase, and existing records stay in their partitions. Each topic in a request succeeds or fails
//! independently. The caller supplies the seed for replica placement.

use super::{
    PARTITIONS_PER_REQUEST, active_replicas, check_replicas, duplicate_names, new_partition, no_active_replica_error,
};
use crate::control::configs::ApiError;
use crate::control::directories;
use crate::control::draft::MetadataDraft;
use crate::control::placement;
use collections::SortedSet;
use metadata::config::tiering::TopicFolder;
use metadata::image::{Image, TopicImage};
use protocol::error_code::ErrorCode;
use protocol::error_message;
use protocol::ids::{BrokerId, LeaderEpoch, PartitionIndex};
use protocol::messages::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use protocol::topic_name::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};
use protocol::transaction::TRANSACTION_STATE_TOPIC;
use runtime::mutant;

/// Handles CreatePartitions.
///
/// A topic can fail with INVALID_REQUEST (42) for a duplicate name, UNKNOWN_TOPIC_OR_PARTITION (3), INVALID_PARTITIONS
/// (37) if the count is not an increase, INVALID_REPLICA_ASSIGNMENT (39), INVALID_REPLICATION_FACTOR (38), or
/// POLICY_VIOLATION (44) if the request adds more than 10,000 partitions.
pub(in crate::control) fn expand(
    draft: &mut MetadataDraft<'_>,
    request: &CreatePartitionsRequest,
    placement_seed: u64,
) -> CreatePartitionsResponse {
    let duplicates = duplicate_names(request.topics.iter().map(|topic| topic.name.as_str()));
    let requested = request.topics.iter().map(|topic| additional(draft.image(), topic)).fold(0, usize::saturating_add);
    let mut results = Vec::with_capacity(request.topics.len());
    let mut reported = SortedSet::new();
    for (at, topic) in request.topics.iter().enumerate() {
        let expanded = if duplicates.contains(topic.name.as_str()) {
            if !reported.insert(topic.name.as_str()) {
                continue;
            }
            Err((ErrorCode::InvalidRequest, "Duplicate topic name.".to_owned()))
        } else if requested > PARTITIONS_PER_REQUEST {
            let reason = "Excessively large number of partitions per request.";
            Err((ErrorCode::PolicyViolation, reason.to_owned()))
        } else {
            expand_one(draft, topic, placement_seed.wrapping_add(at as u64))
        };
        let result = CreatePartitionsTopicResult::default().with_name(topic.name.clone());
        results.push(match expanded {
            Ok(()) => result.with_error_message(None),
            Err((code, message)) => {
                result.with_error_code(code.code()).with_error_message(Some(error_message::truncated(&message)))
            }
        });
    }
    draft.discard_if(request.validate_only);
    CreatePartitionsResponse::default().with_results(results)
}

/// Returns the number of partitions that the request would add to a topic.
fn additional(image: &Image, requested: &CreatePartitionsTopic) -> usize {
    let existing = image.topic_by_name(requested.name.as_str()).map_or(0, TopicImage::partition_count);
    usize::try_from(requested.count).unwrap_or(0).saturating_sub(existing)
}

#[mutant(
    "assigned-isr-has-fenced-broker",
    active_replicas(&image, replicas)
        => if requested.assignments.is_some() { replicas.clone() } else { active_replicas(&image, replicas) }
)]
fn expand_one(
    draft: &mut MetadataDraft<'_>,
    requested: &CreatePartitionsTopic,
    placement_seed: u64,
) -> Result<(), ApiError> {
    let image = draft.image().clone();
    let unknown = ErrorCode::UnknownTopicOrPartition;
    let topic = image.topic_by_name(requested.name.as_str()).ok_or_else(|| (unknown, unknown.message().to_owned()))?;
    let existing = topic.partition_count();
    let additional = check_count(topic, requested.count)?;
    let first = topic.partition(PartitionIndex(0)).expect("every topic has partition 0");
    let replication_factor = first.replication_factor();
    let assignments = match &requested.assignments {
        Some(given) => read_assignments(&image, given, additional, replication_factor)?,
        None => {
            let brokers = placement::usable_brokers(&image);
            let replicas = i16::try_from(replication_factor).unwrap_or(i16::MAX);
            placement::place(&brokers, placement_seed, additional, replicas).map_err(|error| {
                let reason = format!("Unable to replicate the partition {replication_factor} time(s): {error}");
                (ErrorCode::InvalidReplicationFactor, reason)
            })?
        }
    };
    let isrs = assignments.iter().map(|replicas| active_replicas(&image, replicas)).collect::<Vec<_>>();
    if let Some(at) = isrs.iter().position(Vec::is_empty) {
        return Err(no_active_replica_error(requested.assignments.is_some(), existing + at, &assignments[at]));
    }
    let leader_epoch = first_leader_epoch(&image, topic);
    for (partition, (replicas, isr)) in (existing as i32..).map(PartitionIndex).zip(assignments.iter().zip(isrs)) {
        let placed = directories::place(draft.image(), new_partition(topic.id, partition, replicas, isr, leader_epoch));
        draft.push(placed);
    }
    Ok(())
}

/// Returns the leader epoch with which partitions are added. If the metadata was restored, a tiered topic may have had them
/// before. Their manifests must then not pass for copies of the new logs, so the epochs must differ.
fn first_leader_epoch(image: &Image, topic: &TopicImage) -> LeaderEpoch {
    let epochs = topic.partitions().map(|(_, partition)| partition.leader_epoch);
    epochs.max().filter(|_| TopicFolder::of(image, topic).is_some()).unwrap_or(LeaderEpoch(0))
}

/// Validates the new partition count and returns the number of partitions to add.
fn check_count(topic: &TopicImage, count: i32) -> Result<usize, ApiError> {
    let existing = topic.partition_count();
    let wanted = usize::try_from(count).unwrap_or(0);
    // Kafka allows this, but most keys then map to a partition that does not hold their state.
    let harm = match &*topic.name {
        OFFSETS_TOPIC => Some("groups would lose their committed offsets"),
        TRANSACTION_STATE_TOPIC => Some("producers would not be fenced"),
        SHARE_STATE_TOPIC => Some("share groups would lose their acknowledgements"),
        _ => None,
    };
    if let Some(harm) = harm.filter(|_| wanted > existing) {
        return Err((ErrorCode::InvalidPartitions, format!("Cannot add partitions to {}: {harm}.", topic.name)));
    }
    if wanted > existing {
        return Ok(wanted - existing);
    }
    let reason = if wanted == existing {
        format!("Topic already has {existing} partition(s).")
    } else {
        let name = &topic.name;
        format!("The topic {name} currently has {existing} partition(s); {count} would not be an increase.")
    };
    Err((ErrorCode::InvalidPartitions, reason))
}

/// Validates the manual assignment and returns the replicas of each new partition.
fn read_assignments(
    image: &Image,
    given: &[CreatePartitionsAssignment],
    additional: usize,
    replication_factor: usize,
) -> Result<Vec<Vec<BrokerId>>, ApiError> {
    if given.len() != additional {
        let reason = format!(
            "Attempted to add {additional} additional partition(s), but only {} assignment(s) were specified.",
            given.len()
        );
        return Err((ErrorCode::InvalidReplicaAssignment, reason));
    }
    let read = |assignment: &CreatePartitionsAssignment| {
        let replicas: Vec<BrokerId> = assignment.broker_ids.iter().map(|id| BrokerId::from(*id)).collect();
        check_replicas(image, &replicas, replication_factor)?;
        Ok(replicas)
    };
    given.iter().map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::fixture::{Fixture, line};
    use crate::control::operations::CreatePartitions;
    use protocol::messages::{WireBrokerId, topic_name};

    fn grow_to(name: &str, count: i32) -> CreatePartitionsTopic {
        CreatePartitionsTopic::default().with_name(topic_name(name)).with_count(count).with_assignments(None)
    }

    fn grow_with_replicas(name: &str, count: i32, replicas: &[&[i32]]) -> CreatePartitionsTopic {
        let assignment = |replicas: &&[i32]| {
            let ids = replicas.iter().copied().map(WireBrokerId).collect();
            CreatePartitionsAssignment::default().with_broker_ids(ids)
        };
        grow_to(name, count).with_assignments(Some(replicas.iter().map(assignment).collect()))
    }

    /// Sends a CreatePartitions request and formats the result as one line per topic.
    fn outcomes(fixture: &mut Fixture, topics: Vec<CreatePartitionsTopic>, validate_only: bool) -> String {
        let request = CreatePartitionsRequest::default().with_topics(topics).with_validate_only(validate_only);
        let response = fixture.decide(CreatePartitions { request, placement_seed: 1 });
        let line = |result: CreatePartitionsTopicResult| {
            let code = ErrorCode::from_code(result.error_code).expect("the error code is known");
            let message = result.error_message.map(|message| message.to_string()).unwrap_or_default();
            format!("{} {code} {message}", result.name.as_str()).trim_end().to_owned()
        };
        response.results.into_iter().map(line).collect::<Vec<_>>().join("\n")
    }

    fn partitions(fixture: &Fixture, name: &str) -> String {
        let topic = fixture.image.topic_by_name(name).expect("the topic exists");
        topic.partitions().map(|(_, state)| line(state)).collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn create_partitions_keeps_replication_factor() {
        let mut fixture = Fixture::with_brokers(&[], 3);
        fixture.topic("orders", &[&[1, 2]], &[]);
        assert_eq!(outcomes(&mut fixture, vec![grow_to("orders", 3)], false), "orders NONE");
        let topic = fixture.image.topic_by_name("orders").expect("the topic exists");
        assert_eq!(topic.partitions().map(|(_, state)| state.replicas.len()).collect::<Vec<_>>(), [2, 2, 2]);
        assert_eq!(topic.partitions().map(|(index, _)| index.0).collect::<Vec<_>>(), [0, 1, 2]);
    }

    #[test]
    fn create_partitions_leaves_fenced_replica_out_of_isr() {
        let mut fixture = Fixture::with_brokers(&[], 3);
        fixture.topic("orders", &[&[1, 2]], &[]);
        fixture.fence(3);
        assert_eq!(
            outcomes(&mut fixture, vec![grow_with_replicas("orders", 3, &[&[3, 1], &[2, 3]])], false),
            "orders NONE"
        );
        insta::assert_snapshot!(partitions(&fixture, "orders"), @"
        leader 1 epoch 0  isr 1,2
        leader 1 epoch 0  isr 1
        leader 2 epoch 0  isr 2
        ");
    }

    #[test]
    fn create_partitions_writes_no_records_when_validate_only() {
        let mut fixture = Fixture::with_brokers(&[], 1);
        fixture.topic("orders", &[&[1]], &[]);
        let requested = || vec![grow_to("orders", 3), grow_to("gone", 3)];
        let validated = outcomes(&mut fixture, requested(), true);
        assert!(fixture.records.is_empty());
        assert_eq!(outcomes(&mut fixture, requested(), false), validated);
        assert_eq!(fixture.records.len(), 2);
    }

    #[test]
    fn create_partitions_rejects_invalid_counts_and_assignments() {
        let mut fixture = Fixture::with_brokers(&[], 3);
        for name in ["a", "b", "c", "d", "e", "f", "g", "h", "i"] {
            fixture.topic(name, &[&[1, 2], &[2, 1]], &[]);
        }
        fixture.fence(3);
        let topics = vec![
            grow_to("gone", 3),
            grow_to("a", 2),
            grow_to("b", 1),
            grow_to("c", -1),
            grow_with_replicas("d", 4, &[&[1, 2]]),
            grow_with_replicas("e", 3, &[&[]]),
            grow_with_replicas("f", 3, &[&[1, 9]]),
            grow_with_replicas("g", 3, &[&[1, 1]]),
            grow_with_replicas("h", 3, &[&[1]]),
            grow_to("i", 3),
            grow_to("i", 4),
        ];
        insta::assert_snapshot!(outcomes(&mut fixture, topics, false), @"
        gone UNKNOWN_TOPIC_OR_PARTITION This server does not host this topic-partition.
        a INVALID_PARTITIONS Topic already has 2 partition(s).
        b INVALID_PARTITIONS The topic b currently has 2 partition(s); 1 would not be an increase.
        c INVALID_PARTITIONS The topic c currently has 2 partition(s); -1 would not be an increase.
        d INVALID_REPLICA_ASSIGNMENT Attempted to add 2 additional partition(s), but only 1 assignment(s) were specified.
        e INVALID_REPLICA_ASSIGNMENT The manual partition assignment includes an empty replica list.
        f INVALID_REPLICA_ASSIGNMENT The manual partition assignment includes broker 9, but no such broker is registered.
        g INVALID_REPLICA_ASSIGNMENT The manual partition assignment includes the broker 1 more than once.
        h INVALID_REPLICA_ASSIGNMENT The manual partition assignment includes a partition with 1 replica(s), but this is not consistent with previous partitions, which have 2 replica(s).
        i INVALID_REQUEST Duplicate topic name.
        ");
        assert!(fixture.records.is_empty());
        fixture.topic("alone", &[&[1]], &[]);
        insta::assert_snapshot!(outcomes(&mut fixture, vec![grow_with_replicas("alone", 2, &[&[3]])], false), @"alone INVALID_REPLICA_ASSIGNMENT All brokers specified in the manual partition assignment for partition 1 are fenced or in controlled shutdown.");
        insta::assert_snapshot!(outcomes(&mut fixture, vec![grow_to("alone", 10_002)], false), @"alone POLICY_VIOLATION Excessively large number of partitions per request.");
        fixture.fence(1);
        fixture.fence(2);
        insta::assert_snapshot!(outcomes(&mut fixture, vec![grow_to("alone", 2)], false), @"alone INVALID_REPLICATION_FACTOR Unable to replicate the partition 1 time(s): All brokers are currently fenced, or have all their log directories cordoned.");
    }

    #[test]
    fn create_partitions_validates_assignment_when_exactly_at_partition_limit() {
        let mut fixture = Fixture::with_brokers(&[], 1);
        fixture.topic("orders", &[&[1]], &[]);
        let outcome = outcomes(&mut fixture, vec![grow_with_replicas("orders", 10_001, &[])], false);
        assert!(outcome.contains("INVALID_REPLICA_ASSIGNMENT Attempted to add 10000"), "{outcome}");
    }

    #[test]
    fn create_partitions_rejects_increase_of_coordinator_topics() {
        for topic in [OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC, SHARE_STATE_TOPIC] {
            let mut fixture = Fixture::with_brokers(&[], 1);
            fixture.topic(topic, &[&[1]], &[]);
            for (count, reason) in [(2, "Cannot add partitions"), (1, "Topic already has 1")] {
                let outcome = outcomes(&mut fixture, vec![grow_to(topic, count)], false);
                assert!(outcome.contains(&format!("INVALID_PARTITIONS {reason}")), "{outcome}");
            }
        }
    }
}
