//! OffsetCommit (8): stores the consumed offsets of a group.

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction},
    coordination::{committed, owned, shard_for},
    locate::{self, TopicRef},
};
use groups::{
    ids::GroupId,
    shard::{Committer, PartitionCommit},
};
use protocol::{
    error_code::ErrorCode,
    ids::{LeaderEpoch, Offset, PartitionIndex, TopicId},
    messages::{
        OffsetCommitRequest, OffsetCommitResponse,
        offset_commit_request::OffsetCommitRequestPartition,
        offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic},
    },
};
use requests::authorizer::AclOperation;
use std::sync::Arc;

/// The versions in which a client can set the retention time of its offsets.
const RETENTION_VERSIONS: std::ops::RangeInclusive<i16> = 2..=4;
/// The wire value that selects the broker's default retention time.
const RETENTION_DEFAULT: i64 = -1;

/// Writes the valid offsets in one batch, and responds once the ISR has replicated it. An unknown partition gets
/// `UNKNOWN_TOPIC_OR_PARTITION`; if the member may not commit, all other partitions get the same error.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: OffsetCommitRequest,
) -> HandlerResult {
    let image = services.metadata.image();
    let shard = shard_for(services, context, AclOperation::Read, request.group_id.as_str());
    let (mut commits, mut rejections) = (Vec::new(), Vec::new());
    for topic in &request.topics {
        let found = match &shard {
            Err(ErrorCode::GroupAuthorizationFailed) => Err(ErrorCode::GroupAuthorizationFailed),
            _ => TopicRef::Name(topic.name.as_str()).find_authorized(context, AclOperation::Read, &image),
        };
        for partition in &topic.partitions {
            let topic_id = found.and_then(|found| locate::topic_id(found, PartitionIndex(partition.partition_index)));
            commits.extend(topic_id.ok().map(|topic_id| to_commit(topic.name.as_str(), topic_id, partition)));
            rejections.push(topic_id.err());
        }
    }
    let shard = match shard {
        Ok(shard) => shard,
        Err(error) => {
            return HandlerResult::Done(respond(context, &request, rejections, &mut std::iter::repeat(error)));
        }
    };
    let group = GroupId::from(request.group_id.as_str());
    let committer = Committer {
        member: request.member_id.as_str().into(),
        instance: owned(request.group_instance_id.as_ref()),
        generation_or_member_epoch: request.generation_id_or_member_epoch,
        api_version: context.api_version,
    };
    let has_retention =
        RETENTION_VERSIONS.contains(&context.api_version) && request.retention_time_ms != RETENTION_DEFAULT;
    let retention_ms = has_retention.then_some(request.retention_time_ms);
    // The topics are read under the lock: a concurrent topic deletion either rejects the commit or removes it
    // afterwards.
    let pending = shard.execute_write(|groups, clock| {
        groups.commit(&group, &committer, commits, retention_ms, &shard.topics(), clock)
    });
    let (services, context) = (services.clone(), context.clone());
    HandlerResult::Waiting(Box::pin(async move {
        match committed(&services, pending).await {
            Ok(Ok(codes)) => respond(&context, &request, rejections, &mut codes.into_iter()),
            Ok(Err(rejection)) => respond(&context, &request, rejections, &mut std::iter::repeat(rejection)),
            Err(error) => respond(&context, &request, rejections, &mut std::iter::repeat(commit_error(error))),
        }
    }))
}

fn to_commit(topic: &str, topic_id: TopicId, partition: &OffsetCommitRequestPartition) -> PartitionCommit {
    PartitionCommit {
        topic: topic.into(),
        topic_id,
        partition: PartitionIndex(partition.partition_index),
        offset: Offset(partition.committed_offset),
        leader_epoch: (partition.committed_leader_epoch >= 0).then_some(LeaderEpoch(partition.committed_leader_epoch)),
        metadata: owned(partition.committed_metadata.as_ref()).unwrap_or_default(),
    }
}

/// Maps a timeout to `COORDINATOR_NOT_AVAILABLE`, which old clients also recognize as retriable.
fn commit_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        error => error,
    }
}

/// Builds the response. `rejections` has an entry for each partition in request order, and `codes` yields the error
/// codes of those that were not rejected.
fn respond(
    context: &RequestContext,
    request: &OffsetCommitRequest,
    rejections: Vec<Option<ErrorCode>>,
    codes: &mut dyn Iterator<Item = ErrorCode>,
) -> ResponseAction {
    let mut codes = rejections.into_iter().map(|rejection| rejection.or_else(|| codes.next()));
    let mut response = OffsetCommitResponse::default().with_throttle_time_ms(context.throttle_time_ms());
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let code = codes.next().flatten().expect("there is one code for each partition");
            let partition = partition.partition_index;
            partitions.push(
                OffsetCommitResponsePartition::default().with_partition_index(partition).with_error_code(code.code()),
            );
        }
        let topic = OffsetCommitResponseTopic::default().with_name(topic.name.clone()).with_partitions(partitions);
        response.topics.push(topic);
    }
    context.respond(&response)
}
