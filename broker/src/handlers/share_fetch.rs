//! ShareFetch (78): lends records to a member of a share group (KIP-932), as zero-copy file slices.
//!
//! The acknowledgements of the request are stored first. That frees their locks for this fetch, and no new lock runs
//! while the response waits for the share coordinator. The fetch then waits until it can acquire a record, which may
//! follow an append, a release, an expiry or a move of the start offset. As in Kafka, an error of one partition does not
//! end the wait for the others.
//!
//! The response has the partitions that the request names, and those of the session that have records or an error.
//!
//! The work follows the session and not the request, and so do the bounds. The memory budget charges a fetch for all
//! partitions of its session. A session has one fetch in flight: the next one, from any connection, ends its wait. And a
//! member gets no more records than one request may acknowledge.

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction, ResponseFuture},
    fetch::{BUSY_PAUSE, bytes, encoding},
    locate,
    share_acknowledge::{RequestedPartitions, ShareExchange, refuse},
};
use crate::{
    delayed_fetch::DelayedFetch,
    partition::replica::fetching::FetchLimits,
    share_partitions::{ShareFetchLimits, SharePartition, SharedRecords},
};
use protocol::{
    error_code::ErrorCode,
    ids::{PartitionIndex, TopicId, TopicPartition},
    messages::ShareFetchRequest,
};
use runtime::{
    sync::Shutdown,
    task,
    time::{self, Instant},
};
use shares::{
    partition::{AcquireLimits, AcquireMode},
    sessions::{FINAL_EPOCH, HELD_OFFSETS_MAX, INITIAL_EPOCH, SessionUpdate},
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// The number of attempts in a row after which a fetch pauses, because its replicas are busy or keep changing.
const UNPAUSED_ATTEMPTS_MAX: u32 = 4;
/// The memory of a waiting fetch for one partition: its entry, and its error or its places among the delayed fetches.
const PARTITION_BYTES: usize = 128;

struct ShareFetch {
    exchange: ShareExchange,
    /// Signals that the session has ended or has a later fetch. Nobody waits for this response then.
    superseded: Shutdown,
    /// The partitions without an error, in the order of this fetch. One that has no turn to load yet is `None`.
    partitions: Vec<(TopicPartition, Option<Arc<SharePartition>>)>,
    /// The other partitions. Their results are several times larger, and are built only for the response.
    errors: Vec<(TopicPartition, ErrorCode)>,
    limits: ShareFetchLimits,
    bytes_min: usize,
    fetched_bytes: usize,
    deadline: Instant,
}

/// Needs `Read` on the group and on each topic.
pub(super) fn handle(services: &Arc<Services>, context: &RequestContext, request: ShareFetchRequest) -> HandlerResult {
    match start(services, context, &request) {
        Ok(response) => HandlerResult::Waiting(response),
        // The client tries again at once, so Kafka lets it wait.
        Err(error @ ErrorCode::ShareSessionLimitReached) => {
            let deadline = context.deadline_within(request.max_wait_ms);
            let context = context.clone();
            HandlerResult::Waiting(Box::pin(async move {
                time::sleep_until(deadline).await;
                refuse(&context, error)
            }))
        }
        Err(error) => HandlerResult::Done(refuse(context, error)),
    }
}

fn limits(services: &Services, request: &ShareFetchRequest) -> Result<ShareFetchLimits, ErrorCode> {
    let mode = match request.share_acquire_mode {
        0 => AcquireMode::BatchOptimized,
        1 => AcquireMode::RecordLimit,
        _ => return Err(ErrorCode::InvalidRequest),
    };
    // A renewal fetches nothing, so that its response is not delayed (KIP-1222).
    if request.is_renew_ack
        && [request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms] != [0; 4]
    {
        return Err(ErrorCode::InvalidRequest);
    }
    let bytes_max = bytes(request.max_bytes).min(services.server_config.fetch_bytes_max);
    Ok(ShareFetchLimits {
        records: AcquireLimits {
            mode,
            records_max: request.max_records.into(),
            room: HELD_OFFSETS_MAX,
            batch_size: request.batch_size.into(),
        },
        bytes: FetchLimits { bytes_max, at_least_one: true },
    })
}

/// Applies what the request says about its session and its acknowledgements.
fn apply(exchange: &mut ShareExchange, request: &ShareFetchRequest) -> Result<(), ErrorCode> {
    let mut requested = RequestedPartitions::default();
    let mut has_acknowledgements = false;
    for topic in &request.topics {
        for partition in &topic.partitions {
            has_acknowledgements |= !partition.acknowledgement_batches.is_empty();
            let batches = partition.acknowledgement_batches.iter();
            let batches = batches.map(|batch| (batch.first_offset, batch.last_offset, &batch.acknowledge_types[..]));
            requested.add(TopicId(topic.topic_id), partition.partition_index, batches, request.is_renew_ack);
        }
    }
    if has_acknowledgements && request.share_session_epoch == INITIAL_EPOCH {
        return Err(ErrorCode::InvalidRequest);
    }
    let added = requested.0.keys().copied().collect::<Vec<_>>();
    let mut forgotten = Vec::new();
    for topic in &request.forgotten_topics_data {
        let tp = |index: &i32| TopicPartition { topic_id: TopicId(topic.topic_id), partition: PartitionIndex(*index) };
        forgotten.extend(topic.partitions.iter().map(tp));
    }
    let update = SessionUpdate { epoch: request.share_session_epoch, added: &added, forgotten: &forgotten };
    exchange.apply(update, if has_acknowledgements { requested } else { RequestedPartitions::default() })?;
    for tp in added {
        exchange.result(tp);
    }
    Ok(())
}

fn start(
    services: &Arc<Services>,
    context: &RequestContext,
    request: &ShareFetchRequest,
) -> Result<ResponseFuture, ErrorCode> {
    let mut exchange = ShareExchange::new(services, context, request.group_id.as_ref(), request.member_id.as_ref())?;
    let limits = limits(services, request)?;
    apply(&mut exchange, request)?;
    if request.share_session_epoch == FINAL_EPOCH || request.is_renew_ack {
        return Ok(exchange.respond_when_confirmed());
    }
    let (partitions, superseded) = services.shares.start_fetch(&exchange.key);
    context.charge_session(partitions.len() * PARTITION_BYTES);
    let fetch = ShareFetch {
        exchange,
        superseded,
        partitions: partitions.into_iter().map(|tp| (tp, None)).collect(),
        errors: Vec::new(),
        limits,
        bytes_min: bytes(request.min_bytes),
        fetched_bytes: 0,
        deadline: context.deadline_within(request.max_wait_ms),
    };
    Ok(Box::pin(fetch.run()))
}

impl ShareFetch {
    async fn run(mut self) -> ResponseAction {
        self.exchange.confirm().await;
        self.look_up();
        for partition in self.partitions.iter().filter_map(|(_, partition)| partition.as_ref()) {
            self.limits.records.room -= partition.held_by(&self.exchange.key.member_id);
        }
        if self.limits.records.room > 0 {
            self.wait_for_records().await;
        } else {
            // The member would fetch again at once.
            let _ = time::timeout_at(self.deadline, self.superseded.requested()).await;
        }
        if !self.superseded.is_requested() {
            // A deleted replica goes offline before the image without it is published.
            if self.errors.iter().any(|(_, error)| *error == ErrorCode::KafkaStorageError) {
                Box::pin(self.exchange.services.metadata.await_publication()).await;
            }
            for (tp, error) in self.errors {
                let error = locate::error_after_wait(&self.exchange.services, tp, error);
                self.exchange.result(tp).fetch_error = error;
            }
        }
        self.exchange.context.charge_fetch(self.fetched_bytes);
        self.exchange.respond().await
    }

    /// Authorizes the partitions and finds their share partitions. Those with an error leave the fetch.
    fn look_up(&mut self) {
        let Self { exchange, partitions, errors, .. } = self;
        let image = exchange.services.metadata.image();
        partitions.retain_mut(|(tp, partition)| {
            let replica = exchange.replica(&image, *tp);
            let found =
                replica.and_then(|replica| exchange.services.shares.get_or_load(&exchange.key.group_id, replica));
            match found {
                Ok(found) => {
                    *partition = found;
                    true
                }
                Err(error) => {
                    errors.push((*tp, error));
                    false
                }
            }
        });
    }

    async fn wait_for_records(&mut self) {
        // Most fetches find records, and need not register anywhere.
        let mut wait = None::<Arc<DelayedFetch>>;
        let mut attempts = 0;
        while self.may_acquire() {
            let is_last = time::now() >= self.deadline;
            let should_retry = (is_last || self.has_min_bytes().await) && self.acquire().await;
            if is_last || self.fetched_bytes > 0 || self.partitions.is_empty() {
                return;
            }
            attempts += 1;
            if let Some(wait) = wait.filter(|wait| !should_retry && !wait.is_notified()) {
                attempts = 0;
                let _ = time::timeout_at(self.deadline, self.superseded.unless_requested(wait.ready())).await;
            } else if attempts >= UNPAUSED_ATTEMPTS_MAX {
                attempts = 0;
                time::sleep(BUSY_PAUSE).await;
            }
            let next = DelayedFetch::new();
            for partition in self.partitions.iter().filter_map(|(_, partition)| partition.as_ref()) {
                partition.delay_fetch(&self.exchange.key.member_id, &next);
            }
            wait = Some(next);
        }
    }

    /// Returns whether the member may still get records. While the fetch waited, it may have lost its session, a
    /// permission or its user, and other clients may have used up its quota.
    fn may_acquire(&mut self) -> bool {
        let ShareExchange { services, context, key, .. } = &mut self.exchange;
        let bytes_max = &mut self.limits.bytes.bytes_max;
        *bytes_max = context.fetch_allowance().unwrap_or(usize::MAX).min(*bytes_max);
        if self.superseded.is_requested() {
            return false;
        }
        let before = std::mem::replace(&mut context.security, services.metadata.security());
        if !Arc::ptr_eq(&before, &context.security) {
            // The next request gets the error. This one has the results of acknowledgements to deliver.
            if context.security.has_lost_credential(&before, context.connection.principal.name())
                || !context.is_authorized(AclOperation::Read, Resource::Group(&key.group_id))
            {
                return false;
            }
            self.look_up();
        }
        self.has_room()
    }

    fn has_room(&self) -> bool {
        self.limits.records.records_max > 0 && self.limits.records.room > 0 && self.limits.bytes.bytes_max > 0
    }

    async fn has_min_bytes(&self) -> bool {
        let mut missing = self.bytes_min.min(self.limits.bytes.bytes_max);
        // Any record that can be acquired has one byte.
        if missing <= 1 {
            return true;
        }
        for (_, partition) in &self.partitions {
            if let (Some(partition), 1..) = (partition, missing) {
                let available = Box::pin(partition.available_bytes(&self.exchange.key.member_id, missing)).await;
                missing = missing.saturating_sub(available);
            }
        }
        missing == 0
    }

    /// Acquires records from each partition in turn, up to the limits. Returns whether one is worth another attempt.
    async fn acquire(&mut self) -> bool {
        let mut should_retry = false;
        for (tp, partition) in std::mem::take(&mut self.partitions) {
            let fetched = match &partition {
                Some(partition) if self.has_room() => partition.fetch(&self.exchange.key.member_id, self.limits).await,
                _ => Ok(SharedRecords::None),
            };
            match fetched {
                Ok(SharedRecords::Acquired(records, acquired)) => {
                    let count: i64 = acquired.iter().map(|batch| batch.last_offset.0 - batch.first_offset.0 + 1).sum();
                    let bytes_max = self.limits.bytes.bytes_max.saturating_sub(encoding::length(&records));
                    self.limits.records.records_max -= count;
                    self.limits.records.room -= count;
                    self.limits.bytes = FetchLimits { bytes_max, at_least_one: false };
                    self.fetched_bytes += encoding::length(&records);
                    let result = self.exchange.result(tp);
                    result.records = Some(records);
                    result.acquired = acquired;
                }
                Ok(nothing) => {
                    should_retry |= matches!(nothing, SharedRecords::Retry);
                    self.partitions.push((tp, partition));
                }
                Err(error) => self.errors.push((tp, error)),
            }
            if task::is_time_slice_expired() {
                task::yield_now().await;
            }
        }
        should_retry
    }
}
