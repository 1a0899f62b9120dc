//! Pure. Partition reassignment (KIP-455).
//!
//! A reassignment starts by adding the new replicas to the assignment. It completes when all target replicas are in the
//! ISR, which [`super::ChangeBuilder::build`] checks on every ISR change, and can be cancelled until then. Each
//! partition of a request succeeds or fails independently. Source: Kafka's
//! `ReplicationControlManager.alterPartitionReassignments`.

use super::{ChangeBuilder, Election, is_electable, push_change};
use crate::control::configs::ApiError;
use crate::control::draft::MetadataDraft;
use crate::control::topics::check_replicas;
use metadata::config::RecoveryStrategy;
use metadata::event::ChangeCause;
use metadata::image::{Image, PartitionImage, TopicImage};
use protocol::error_code::ErrorCode;
use protocol::error_message;
use protocol::ids::{BrokerId, PartitionIndex, TopicPartition};
use protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse, WireBrokerId, topic_name,
};
use runtime::mutant;

/// Starts, replaces or cancels reassignments. A null replica list cancels the partition's reassignment.
///
/// A partition fails with UNKNOWN_TOPIC_OR_PARTITION (3), INVALID_REPLICA_ASSIGNMENT (39), NO_REASSIGNMENT_IN_PROGRESS
/// (85), or INVALID_REPLICATION_FACTOR (38) if the request disallows changing the replication factor (KIP-860).
pub(in crate::control) fn reassign(
    draft: &mut MetadataDraft<'_>,
    request: &AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    draft.set_cause(ChangeCause::Reassignment);
    let allow_rf_change = request.allow_replication_factor_change;
    let mut responses = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for requested in &topic.partitions {
            let result = ReassignablePartitionResponse::default().with_partition_index(requested.partition_index);
            partitions.push(match reassign_one(draft, topic.name.as_str(), requested, allow_rf_change) {
                Ok(()) => result.with_error_message(None),
                Err((code, why)) => {
                    result.with_error_code(code.code()).with_error_message(Some(error_message::truncated(&why)))
                }
            });
        }
        responses.push(ReassignableTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions));
    }
    AlterPartitionReassignmentsResponse::default()
        .with_allow_replication_factor_change(allow_rf_change)
        .with_error_message(None)
        .with_responses(responses)
}

#[mutant("cancellation-is-ignored", &outcome => if is_cancelled { state } else { &outcome })]
fn reassign_one(
    draft: &mut MetadataDraft<'_>,
    name: &str,
    requested: &ReassignablePartition,
    allow_rf_change: bool,
) -> Result<(), ApiError> {
    let image = draft.image().clone();
    let unknown = |why: String| (ErrorCode::UnknownTopicOrPartition, why);
    let index = PartitionIndex(requested.partition_index);
    let topic = image.topic_by_name(name).ok_or_else(|| unknown(format!("Unable to find a topic named {name}.")))?;
    let state = topic.partition(index).ok_or_else(|| unknown(format!("Unable to find partition {name}:{index}.")))?;
    let acceptable = |replica| is_electable(&image, state, replica);
    let mut change = ChangeBuilder::new(&image, state, draft.election_config(name), &acceptable);
    // A leaderless partition is left to unclean recovery, which finds the most complete replica.
    if state.leader.is_some() && draft.election_config(name).unclean_recovery_strategy == RecoveryStrategy::Aggressive {
        change.election = Election::Unclean;
    }
    match &requested.replicas {
        Some(target) => {
            let target: Vec<BrokerId> = target.iter().map(|id| BrokerId::from(*id)).collect();
            check_replicas(&image, &target, target.len())?;
            check_replication_factor(state, target.len(), allow_rf_change)?;
            let ReassignmentReplicas { replicas, adding, removing } = reassignment_replicas(state, target);
            (change.replicas, change.adding_replicas, change.removing_replicas) = (replicas, adding, removing);
        }
        None if !state.is_reassigning() => {
            let code = ErrorCode::NoReassignmentInProgress;
            return Err((code, code.message().to_owned()));
        }
        None => {
            change.replicas.retain(|replica| !state.adding_replicas.contains(replica));
            change.isr.retain(|replica| !state.adding_replicas.contains(replica));
            change.adding_replicas.clear();
            change.removing_replicas.clear();
        }
    }
    let is_cancelled = requested.replicas.is_none();
    let is_clean = change.election != Election::Unclean;
    let outcome = change.build();
    let is_complete = |replica| state.isr.contains(replica) || state.elr.contains(replica);
    // Reject a cancellation if no remaining replica is known to have all committed records
    // (`PartitionReassignmentRevert.unclean`) or can lead now: the current leader would delete its copy. Unlike
    // Kafka, count the ELR as well as the ISR, because its members have all committed records.
    let ends_leaderless = state.leader.is_some() && outcome.leader.is_none();
    if is_cancelled && (is_clean && !outcome.replicas.iter().any(is_complete) || ends_leaderless) {
        let why = format!(
            "Unable to revert partition assignment for {name}:{index} because it would require an unclean leader election."
        );
        return Err((ErrorCode::InvalidReplicaAssignment, why));
    }
    let tp = TopicPartition { topic_id: topic.id, partition: index };
    push_change(draft, tp, state, &outcome);
    Ok(())
}

/// The replica lists at the start of a reassignment.
struct ReassignmentReplicas {
    replicas: Vec<BrokerId>,
    adding: Vec<BrokerId>,
    removing: Vec<BrokerId>,
}

/// Returns the target replicas followed by the removing replicas. An adding replica of an earlier reassignment stays an
/// adding replica if it is in the target, and otherwise becomes a removing replica (`PartitionReassignmentReplicas`).
fn reassignment_replicas(state: &PartitionImage, target: Vec<BrokerId>) -> ReassignmentReplicas {
    let mut removing: Vec<BrokerId> =
        state.replicas.iter().copied().filter(|replica| !target.contains(replica)).collect();
    removing.sort_unstable();
    let is_new = |replica: &BrokerId| !state.replicas.contains(replica) || state.adding_replicas.contains(replica);
    let mut adding: Vec<BrokerId> = target.iter().copied().filter(is_new).collect();
    adding.sort_unstable();
    let replicas = target.into_iter().chain(removing.iter().copied()).collect();
    ReassignmentReplicas { replicas, adding, removing }
}

/// Rejects a change of the replication factor unless it is allowed (KIP-860). During a reassignment, the size of its
/// target counts as the current factor.
fn check_replication_factor(state: &PartitionImage, wanted: usize, allow_rf_change: bool) -> Result<(), ApiError> {
    let present = state.replicas.len() - state.removing_replicas.len();
    if allow_rf_change || present == wanted {
        return Ok(());
    }
    let why = format!("The replication factor is changed from {present} to {wanted}");
    Err((ErrorCode::InvalidReplicationFactor, why))
}

/// Lists the ongoing reassignments of the requested partitions, or of all
/// (`ReplicationControlManager.listPartitionReassignments`).
pub(in crate::control) fn list(
    image: &Image,
    request: &ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let topics: Vec<OngoingTopicReassignment> = match &request.topics {
        None => {
            let all = |topic: &TopicImage| ongoing(topic, topic.partitions().map(|(index, _)| index));
            image.topics_by_name().filter_map(all).collect()
        }
        Some(topics) => {
            let named = topics.iter().filter_map(|requested| {
                let topic = image.topic_by_name(requested.name.as_str())?;
                ongoing(topic, requested.partition_indexes.iter().copied().map(PartitionIndex))
            });
            named.collect()
        }
    };
    ListPartitionReassignmentsResponse::default().with_error_message(None).with_topics(topics)
}

/// Returns the ongoing reassignments among these partitions of a topic, or `None` if there are none.
fn ongoing(topic: &TopicImage, partitions: impl Iterator<Item = PartitionIndex>) -> Option<OngoingTopicReassignment> {
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|broker| WireBrokerId(broker.0)).collect();
    let reassigning = partitions.filter_map(|index| {
        let state = topic.partition(index).filter(|state| state.is_reassigning())?;
        let reassignment = OngoingPartitionReassignment::default()
            .with_partition_index(index.0)
            .with_replicas(ids(&state.replicas))
            .with_adding_replicas(ids(&state.adding_replicas))
            .with_removing_replicas(ids(&state.removing_replicas));
        Some(reassignment)
    });
    let reassigning: Vec<OngoingPartitionReassignment> = reassigning.collect();
    (!reassigning.is_empty())
        .then(|| OngoingTopicReassignment::default().with_name(topic_name(&topic.name)).with_partitions(reassigning))
}

#[cfg(test)]
mod tests;
