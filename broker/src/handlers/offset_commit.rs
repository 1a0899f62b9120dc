//! OffsetCommit (8): stores the consumed offsets of a group.

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction},
    coordination::{committed, owned, shard_for, when_writable},
    locate::{self, TopicRef},
};
use groups::{
    ids::GroupId,
    shard::{Committer, PartitionCommit},
};
use metadata::image::TopicImage;
use protocol::{
    error_code::ErrorCode,
    ids::{LeaderEpoch, Offset, PartitionIndex},
    messages::{
        OffsetCommitRequest, OffsetCommitResponse, StrBytes,
        offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic},
    },
};
use runtime::mutant;
use socket_server::authorizer::AclOperation;
use std::sync::Arc;

/// The versions in which a client can set the retention time of its offsets.
const RETENTION_VERSIONS: std::ops::RangeInclusive<i16> = 2..=4;
/// The first version that identifies topics by id (KIP-848).
const TOPIC_IDS_SINCE: i16 = 10;
/// The wire value that selects the broker's default retention time.
const RETENTION_DEFAULT: i64 = -1;

/// The error code of each valid partition, or the error of them all.
pub(super) type CommitOutcome = Result<Vec<ErrorCode>, ErrorCode>;

/// The partitions of an OffsetCommit or a TxnOffsetCommit request.
#[derive(Default)]
pub(super) struct RequestedCommits {
    valid: Vec<PartitionCommit>,
    /// For each partition in request order, the error if it is not valid.
    rejections: Vec<Option<ErrorCode>>,
}

impl RequestedCommits {
    /// Adds the next partition of the request. It is valid if it exists in `topic`.
    pub(super) fn push(
        &mut self,
        topic: Result<&TopicImage, ErrorCode>,
        partition: i32,
        (offset, leader_epoch): (i64, i32),
        metadata: Option<&StrBytes>,
    ) {
        let partition = PartitionIndex(partition);
        let commit = topic.and_then(|topic| {
            Ok(PartitionCommit {
                topic_id: locate::topic_id(topic, partition)?,
                topic: (*topic.name).into(),
                partition,
                offset: Offset(offset),
                leader_epoch: (leader_epoch >= 0).then_some(LeaderEpoch(leader_epoch)),
                metadata: owned(metadata).unwrap_or_default(),
            })
        });
        self.rejections.push(commit.as_ref().err().copied());
        self.valid.extend(commit);
    }

    pub(super) fn take_valid(&mut self) -> Vec<PartitionCommit> {
        std::mem::take(&mut self.valid)
    }

    /// Returns the error code of each partition in request order.
    pub(super) fn codes(self, outcome: CommitOutcome) -> impl Iterator<Item = ErrorCode> {
        let mut outcome = outcome.map(Vec::into_iter);
        self.rejections.into_iter().map(move |rejection| match (rejection, &mut outcome) {
            (Some(error), _) | (None, &mut Err(error)) => error,
            (None, Ok(codes)) => codes.next().expect("there is one code for each valid partition"),
        })
    }
}

/// Writes the valid offsets in one batch, and responds once the ISR has replicated it. An unknown partition gets
/// `UNKNOWN_TOPIC_OR_PARTITION`, and the id of a deleted topic `UNKNOWN_TOPIC_ID`. If the member may not commit, all
/// other partitions get the same error.
#[mutant(
    "offset-commit-needs-only-describe",
    AclOperation::Read => AclOperation::Describe,
    in requested.find_authorized(context, AclOperation::Read, &image)
)]
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: OffsetCommitRequest,
) -> HandlerResult {
    let image = services.metadata.image();
    let shard = shard_for(services, context, AclOperation::Read, request.group_id.as_str());
    let mut commits = RequestedCommits::default();
    for topic in &request.topics {
        let requested = TopicRef::new(context.api_version >= TOPIC_IDS_SINCE, &topic.name, topic.topic_id);
        let found = match &shard {
            Err(ErrorCode::GroupAuthorizationFailed) => Err(ErrorCode::GroupAuthorizationFailed),
            _ => requested.find_authorized(context, AclOperation::Read, &image),
        };
        for partition in &topic.partitions {
            let position = (partition.committed_offset, partition.committed_leader_epoch);
            commits.push(found, partition.partition_index, position, partition.committed_metadata.as_ref());
        }
    }
    let shard = match shard {
        Ok(shard) => shard,
        Err(error) => return HandlerResult::Done(respond(context, &request, commits, Err(error))),
    };
    let group = GroupId::from(request.group_id.as_str());
    let committer = Committer {
        member: request.member_id.as_str().into(),
        instance: owned(request.group_instance_id.as_ref()),
        generation_or_member_epoch: request.generation_id_or_member_epoch,
        api_version: context.api_version,
        is_transactional: false,
    };
    let has_retention =
        RETENTION_VERSIONS.contains(&context.api_version) && request.retention_time_ms != RETENTION_DEFAULT;
    let retention_ms = has_retention.then_some(request.retention_time_ms);
    let services = services.clone();
    let context = context.clone();
    when_writable(shard, move |shard| {
        // The topics are read under the lock: a concurrent topic deletion either rejects the commit or removes it
        // afterwards.
        let pending = shard.execute_write(|groups, clock| {
            groups.commit(&group, &committer, commits.take_valid(), retention_ms, &shard.topics(), clock)
        });
        HandlerResult::Waiting(Box::pin(async move {
            let outcome = committed(&services, pending).await.map_err(commit_error).and_then(|outcome| outcome);
            respond(&context, &request, commits, outcome)
        }))
    })
}

/// Maps a timeout to `COORDINATOR_NOT_AVAILABLE`, which old clients also recognize as retriable.
fn commit_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        error => error,
    }
}

fn respond(
    context: &RequestContext,
    request: &OffsetCommitRequest,
    commits: RequestedCommits,
    outcome: CommitOutcome,
) -> ResponseAction {
    let mut codes = commits.codes(outcome);
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut codes).map(|(partition, code)| {
            OffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(code.code())
        });
        OffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_partitions(partitions.collect())
    });
    let response = OffsetCommitResponse::default().with_throttle_time_ms(context.throttle_time_ms());
    context.respond(&response.with_topics(topics.collect()))
}
