//! ShareAcknowledge (79): a member of a share group reports what became of its records (KIP-932), or renews their locks
//! (KIP-1222). The response waits until the share coordinator has committed the changes.
//!
//! A ShareFetch does all of this before it fetches, so both handlers are built on [`ShareExchange`].

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction, ResponseFuture},
    fetch::encoding,
    locate::{self, CurrentLeaders, TopicRef},
};
use crate::{partition::Partition, share_partitions::PendingAcknowledgement};
use collections::SortedMap;
use metadata::{config::share::ShareGroupConfig, image::Image};
use protocol::{
    error_code::ErrorCode,
    fetch_response::{SharePartitionData, ShareResponseData},
    ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition},
    messages::{GroupId, ShareAcknowledgeRequest, StrBytes},
};
use runtime::disk::FileSlice;
use shares::{
    partition::{AcknowledgeError, Acknowledgements},
    sessions::{FINAL_EPOCH, INITIAL_EPOCH, SessionUpdate, ShareSessionKey},
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// The length of the longest member id (`KafkaApis.isMemberIdValid`).
const MEMBER_ID_CHARS_MAX: usize = 36;
/// How long a response waits for the share coordinator: through a failover, but not until clients time out.
const CONFIRMATION_WAIT_MS: i32 = 15_000;

/// The partitions of a request with their acknowledgements, or the error of malformed ones.
#[derive(Default)]
pub(super) struct RequestedPartitions(pub SortedMap<TopicPartition, Result<Acknowledgements, ErrorCode>>);

/// A request of a share session, and its response so far.
pub(super) struct ShareExchange {
    pub services: Arc<Services>,
    pub context: RequestContext,
    pub key: ShareSessionKey,
    results: SortedMap<TopicPartition, SharePartitionData<FileSlice>>,
    pending: Vec<(TopicPartition, PendingAcknowledgement)>,
}

/// Needs `Read` on the group and on each topic.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: ShareAcknowledgeRequest,
) -> HandlerResult {
    match start(services, context, &request) {
        Ok(exchange) => HandlerResult::Waiting(exchange.respond_when_confirmed()),
        Err(error) => HandlerResult::Done(refuse(context, error)),
    }
}

fn start(
    services: &Arc<Services>,
    context: &RequestContext,
    request: &ShareAcknowledgeRequest,
) -> Result<ShareExchange, ErrorCode> {
    let mut exchange = ShareExchange::new(services, context, request.group_id.as_ref(), request.member_id.as_ref())?;
    if request.share_session_epoch == INITIAL_EPOCH {
        return Err(ErrorCode::InvalidShareSessionEpoch);
    }
    let mut requested = RequestedPartitions::default();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let batches = partition.acknowledgement_batches.iter();
            let batches = batches.map(|batch| (batch.first_offset, batch.last_offset, &batch.acknowledge_types[..]));
            requested.add(TopicId(topic.topic_id), partition.partition_index, batches, request.is_renew_ack);
        }
    }
    exchange.apply(SessionUpdate { epoch: request.share_session_epoch, added: &[], forgotten: &[] }, requested)?;
    Ok(exchange)
}

impl RequestedPartitions {
    /// Adds a partition with the first offset, the last offset and the types of each acknowledgement batch.
    pub fn add<'a>(
        &mut self,
        topic_id: TopicId,
        partition: i32,
        batches: impl Iterator<Item = (i64, i64, &'a [i8])>,
        is_renewal: bool,
    ) {
        let tp = TopicPartition { topic_id, partition: PartitionIndex(partition) };
        let entry = self.0.entry(tp).or_insert(Ok(Acknowledgements::default()));
        let Ok(all) = entry else { return };
        for (first, last, types) in batches {
            if let Err(error) = all.push(Offset(first), Offset(last), types, is_renewal) {
                *entry = Err(error);
                return;
            }
        }
    }
}

impl ShareExchange {
    /// Validates the ids of a request, and authorizes its group.
    ///
    /// # Errors
    /// `UNSUPPORTED_VERSION` while `share.version` is 0, `INVALID_REQUEST` or `GROUP_AUTHORIZATION_FAILED`.
    pub fn new(
        services: &Arc<Services>,
        context: &RequestContext,
        group_id: Option<&GroupId>,
        member_id: Option<&StrBytes>,
    ) -> Result<Self, ErrorCode> {
        if !services.metadata.image().features.has_share_groups() {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let group_id = group_id.ok_or(ErrorCode::InvalidRequest)?.as_str();
        context.authorize(AclOperation::Read, Resource::Group(group_id))?;
        let member_id = member_id.filter(|id| (1..=MEMBER_ID_CHARS_MAX).contains(&id.chars().count()));
        let member_id = member_id.ok_or(ErrorCode::InvalidRequest)?.as_str();
        Ok(Self {
            services: services.clone(),
            context: context.clone(),
            key: ShareSessionKey { group_id: group_id.into(), member_id: member_id.into() },
            results: SortedMap::new(),
            pending: Vec::new(),
        })
    }

    /// Updates the session, applies the acknowledgements, and closes the session if this is its last request.
    ///
    /// # Errors
    /// Those of the session. No acknowledgement is applied then.
    pub fn apply(&mut self, update: SessionUpdate<'_>, requested: RequestedPartitions) -> Result<(), ErrorCode> {
        self.services.shares.update_session(&self.key, &self.context.connection, update)?;
        let image = self.services.metadata.image();
        for (tp, acknowledgements) in requested.0 {
            let applied = self.acknowledge(&image, tp, acknowledgements);
            let result = self.result(tp);
            if let Err(AcknowledgeError { code, message }) = applied {
                result.acknowledge_error = (code, message);
            }
        }
        if update.epoch == FINAL_EPOCH {
            self.services.shares.close_session(&self.key);
        }
        Ok(())
    }

    fn acknowledge(
        &mut self,
        image: &Image,
        tp: TopicPartition,
        acknowledgements: Result<Acknowledgements, ErrorCode>,
    ) -> Result<(), AcknowledgeError> {
        self.replica(image, tp)?;
        let acknowledgements = acknowledgements?;
        if acknowledgements.is_empty() {
            return Ok(());
        }
        let Some(partition) = self.services.shares.get(&self.key.group_id, tp) else {
            // Kafka has no such check, and so names no new leader.
            self.services.shares.leader_epoch(tp)?;
            return Err(ErrorCode::UnknownTopicOrPartition.into());
        };
        self.pending.push((tp, partition.acknowledge(&self.key.member_id, &acknowledgements)?));
        Ok(())
    }

    /// Authorizes a partition, and returns its replica.
    ///
    /// # Errors
    /// See [`TopicRef::find_authorized`] and [`locate::replica`].
    pub fn replica(&self, image: &Image, tp: TopicPartition) -> Result<Arc<Partition>, ErrorCode> {
        let topic = TopicRef::Id(tp.topic_id).find_authorized(&self.context, AclOperation::Read, image)?;
        locate::replica_even_if_stalled(&self.services, topic, tp.partition)
    }

    /// Returns the result of a partition, which the response has from now on.
    pub fn result(&mut self, tp: TopicPartition) -> &mut SharePartitionData<FileSlice> {
        self.results.entry(tp).or_insert_with(|| SharePartitionData::new(tp))
    }

    /// Waits until the acknowledgements are stored, or have an error. Must precede [`Self::respond`].
    pub async fn confirm(&mut self) {
        let deadline = self.context.deadline_within(CONFIRMATION_WAIT_MS);
        for (tp, pending) in std::mem::take(&mut self.pending) {
            if let Err(error) = pending.confirmed(deadline).await {
                self.result(tp).acknowledge_error = (error, error.message());
            }
        }
    }

    /// Completes a request that fetches nothing.
    pub fn respond_when_confirmed(mut self) -> ResponseFuture {
        Box::pin(async move {
            self.confirm().await;
            self.respond().await
        })
    }

    /// Builds the response, which names the current leaders of the partitions that have moved.
    pub async fn respond(self) -> ResponseAction {
        const MOVED: ErrorCode = ErrorCode::NotLeaderOrFollower;
        let Self { services, context, key, results, pending } = self;
        assert!(pending.is_empty(), "{} partitions have unconfirmed acknowledgements", pending.len());
        let mut partitions: Vec<_> = results.into_values().collect();
        let has_moved = |it: &SharePartitionData<FileSlice>| it.fetch_error == MOVED || it.acknowledge_error.0 == MOVED;
        if partitions.iter().any(has_moved) {
            Box::pin(services.metadata.await_publication()).await;
        }
        let image = services.metadata.image();
        let mut leaders = CurrentLeaders::new(services.view(&image, &context));
        for partition in partitions.iter_mut().filter(|partition| has_moved(partition)) {
            let leader = leaders.hint_for(MOVED, partition.tp);
            partition.current_leader = leader.unwrap_or((BrokerId::NONE, LeaderEpoch::UNKNOWN));
        }
        let config = ShareGroupConfig::of(&image, &services.config.properties, &key.group_id);
        let response = ShareResponseData {
            acquisition_lock_timeout_ms: i32::try_from(config.record_lock_duration.as_millis()).unwrap_or(i32::MAX),
            partitions,
            node_endpoints: encoding::endpoints(&leaders),
            ..empty(&context, ErrorCode::None)
        };
        encode(&context, response)
    }
}

/// Returns a response with a top-level error.
pub(super) fn refuse(context: &RequestContext, error: ErrorCode) -> ResponseAction {
    encode(context, empty(context, error))
}

fn empty(context: &RequestContext, error_code: ErrorCode) -> ShareResponseData<FileSlice> {
    ShareResponseData {
        throttle_time_ms: context.throttle_time_ms(),
        error_code,
        acquisition_lock_timeout_ms: 0,
        partitions: Vec::new(),
        node_endpoints: Vec::new(),
    }
}

fn encode(context: &RequestContext, response: ShareResponseData<FileSlice>) -> ResponseAction {
    context.count_error(response.error_code);
    for partition in &response.partitions {
        context.count_error(partition.fetch_error);
        context.count_error(partition.acknowledge_error.0);
    }
    encoding::send(response.encode(context.api.key, context.api_version, context.correlation_id, encoding::length))
}
