//! TxnOffsetCommit (28): adds the consumed offsets of a group to a producer's transaction (KIP-98, KIP-447).

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction},
    coordination::{committed, owned, shard_for_nonempty},
    locate::TopicRef,
    offset_commit::{CommitOutcome, RequestedCommits},
};
use crate::coordinator::{Shard, UncommittedResult};
use groups::shard::{Committer, GroupShard, PartitionCommit};
use protocol::{
    error_code::ErrorCode,
    ids::{ProducerEpoch, ProducerId},
    messages::{
        TxnOffsetCommitRequest, TxnOffsetCommitResponse,
        txn_offset_commit_response::{TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic},
    },
    transaction::ProducerIdAndEpoch,
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// The first version that identifies topics by id (KIP-1319).
const TOPIC_IDS_SINCE: i16 = 6;
/// The first version whose clients retry after `COORDINATOR_LOAD_IN_PROGRESS` (KAFKA-7296).
const LOAD_IN_PROGRESS_SINCE: i16 = 2;

/// Writes the valid offsets as transactional records, and responds once the ISR has replicated them. They are pending
/// until the transaction ends. Before that, the transaction coordinator verifies that the group's partition of
/// `__consumer_offsets` is in the transaction; from version 5 it adds the partition (KIP-890).
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: TxnOffsetCommitRequest,
) -> HandlerResult {
    let image = services.metadata.image();
    let shard = context
        .authorize(AclOperation::Write, Resource::TransactionalId(request.transactional_id.as_str()))
        .and_then(|()| shard_for_nonempty(services, context, AclOperation::Read, request.group_id.as_str()));
    let mut commits = RequestedCommits::default();
    for topic in &request.topics {
        let found =
            match &shard {
                Err(error @ (ErrorCode::TransactionalIdAuthorizationFailed | ErrorCode::GroupAuthorizationFailed)) => {
                    Err(*error)
                }
                _ => TopicRef::new(context.api_version >= TOPIC_IDS_SINCE, &topic.name, topic.topic_id)
                    .find_authorized(context, AclOperation::Read, &image),
            };
        for partition in &topic.partitions {
            let position = (partition.committed_offset, partition.committed_leader_epoch);
            commits.push(found, partition.partition_index, position, partition.committed_metadata.as_ref());
        }
    }
    let valid = commits.take_valid();
    let shard = match shard {
        Ok(shard) if !valid.is_empty() => shard,
        shard => return HandlerResult::Done(respond(context, &request, commits, shard.map(|_| Vec::new()))),
    };
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Running(Box::pin(async move {
        let pending = append(&services, &shard, &request, context.api_version, valid).await;
        HandlerResult::Waiting(Box::pin(async move {
            let outcome = committed(&services, pending).await.and_then(|outcome| outcome);
            respond(&context, &request, commits, outcome)
        }))
    }))
}

async fn append(
    services: &Services,
    shard: &Shard<GroupShard>,
    request: &TxnOffsetCommitRequest,
    api_version: i16,
    commits: Vec<PartitionCommit>,
) -> UncommittedResult<CommitOutcome> {
    let producer =
        ProducerIdAndEpoch { id: ProducerId(request.producer_id.0), epoch: ProducerEpoch(request.producer_epoch) };
    // Verification can be disabled, and no marker could end such a transaction.
    if producer.id.0 < 0 || producer.epoch.0 < 0 {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    let replica = shard.writable_replica()?;
    let transactional_id = request.transactional_id.as_str();
    let guard = services.verifier.verify_offset_commit(&replica, transactional_id, producer, api_version).await?;
    let committer = Committer {
        member: request.member_id.as_str().into(),
        instance: owned(request.group_instance_id.as_ref()),
        generation_or_member_epoch: request.generation_id_or_member_epoch,
        api_version,
        is_transactional: true,
    };
    runtime::mark!(shard.is_frozen(), "a TxnOffsetCommit waits for a log that a move has frozen");
    shard.wait_until_unfrozen().await;
    shard.commit_in_transaction(producer, &guard, &request.group_id.as_str().into(), &committer, commits)
}

fn respond(
    context: &RequestContext,
    request: &TxnOffsetCommitRequest,
    commits: RequestedCommits,
    outcome: CommitOutcome,
) -> ResponseAction {
    let mut codes = commits.codes(outcome.map_err(|error| match error {
        ErrorCode::CoordinatorLoadInProgress if context.api_version < LOAD_IN_PROGRESS_SINCE => {
            ErrorCode::CoordinatorNotAvailable
        }
        error => error,
    }));
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut codes).map(|(partition, code)| {
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(code.code())
        });
        TxnOffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_partitions(partitions.collect())
    });
    let response = TxnOffsetCommitResponse::default().with_throttle_time_ms(context.throttle_time_ms());
    context.respond(&response.with_topics(topics.collect()))
}
