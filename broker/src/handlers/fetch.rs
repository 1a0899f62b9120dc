//! Fetch (1): serves records to consumers and followers as zero-copy file slices.
//!
//! A fetch below `min_bytes` waits in purgatory on all its partitions, and reads again when one changes. `partition`
//! decides the readable range and the effect on the ISR; `session` resolves incremental fetches (KIP-227). With a
//! `selector`, a leader may send a consumer to a follower instead (KIP-392).
//! A partition that is `busy` with a slow write delays no other.

mod busy;
pub(super) mod encoding;
mod idle;
mod selector;
mod session;

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction},
    locate::{self, CurrentLeaders, TopicRef},
    new_partitions,
};
use crate::{
    delayed_fetch::DelayedFetch,
    fetch_sessions::{FetchContext, PartitionFetchParams, SessionPartition, SessionTopic},
    partition::{
        Partition,
        idle::ChangedReplicas,
        isr::FollowerFetch,
        position::{FetchOrigin, FetchPosition, IsolationLevel},
        replica::{
            fetching::{FetchAttempt, FetchLimits, LogReadResult},
            verifying::INLINE_CHECK_BYTES_MAX,
        },
    },
};
use busy::ReadStatus;
use encoding::{empty, encode, partition};
use futures_util::{StreamExt, stream::FuturesUnordered};
use metadata::image::{Image, TopicImage};
use protocol::{
    error_code::ErrorCode,
    fetch_response::{FetchedPartition, FetchedTopic},
    ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition},
    messages::FetchRequest,
};
use runtime::{
    buggify,
    disk::DiskWork,
    mutant, reachable, sometimes, task,
    time::{self, Instant},
};
use socket_server::authorizer::{AclOperation, Resource};
use std::{
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

const FOLLOWER_READS_SINCE: i16 = 11; // KIP-392: consumers may fetch from followers.
const TOPIC_IDS_SINCE: i16 = 13; // KIP-516: topics are identified by id.
const REPLICA_STATE_SINCE: i16 = 15; // KIP-903: a follower sends its broker epoch.
const CURRENT_LEADER_SINCE: i16 = 16; // KIP-951: a leadership error names the leader.
/// The pause of a delayed fetch whose partitions changed while it read them.
pub(super) const BUSY_PAUSE: Duration = Duration::from_millis(1);
/// The maximum number of concurrent disk prefetches for one fetch.
const PREFETCHES_MAX: usize = 4;
/// The bytes that a consumer fetch verifies before it yields to cheap requests. Hundreds can be ready at once.
const UNPACED_CHECK_BYTES_MAX: u64 = 128 << 10;
/// The size of an aborted transaction in a response: a producer id and an offset.
const ABORTED_BYTES: usize = 2 * size_of::<i64>();

struct Fetch {
    services: Arc<Services>,
    context: RequestContext,
    session: FetchContext,
    /// Set if the session may have idle partitions, which are not in `topics`.
    changes: Option<Arc<ChangedReplicas>>,
    follower: Option<(BrokerId, BrokerEpoch)>,
    /// The brokers to which a leader may send this consumer.
    closer_brokers: Vec<BrokerId>,
    isolation: IsolationLevel,
    bytes_min: usize,
    bytes_max: usize,
    /// Whether the client has exceeded its quota. It then gets no records.
    is_throttled: bool,
    deadline: Instant,
    topics: Vec<TopicFetch>,
}

struct TopicFetch {
    key: SessionTopic,
    name: String,
    topic_id: TopicId,
    partitions: Vec<PartitionFetch>,
}

struct PartitionFetch {
    partition: PartitionIndex,
    params: PartitionFetchParams,
    position: FetchPosition,
    reader: FetchOrigin,
    bytes_max: usize,
    replica: Result<Arc<Partition>, ErrorCode>,
    has_missed_first_read: AtomicBool,
}

/// The results of one read of all partitions, in fetch order.
#[derive(Default)]
struct ReadResults {
    partitions: Vec<Result<LogReadResult, ErrorCode>>,
    statuses: Vec<ReadStatus>,
    bytes: usize,
    /// The bytes that count towards `min_bytes`; a partition over its limit counts as that limit (`DelayedFetch`).
    available: usize,
    /// Whether waiting is pointless: there is an error, a diverging epoch, a preferred read replica or a request to
    /// sync, or a read reached a closed segment's end.
    is_final: bool,
    /// Whether the high watermark is newer than the one that the follower reported.
    has_new_high_watermark: bool,
    /// Whether a partition has records that could not be located from the page cache.
    is_uncached: bool,
}

/// Responds once `min_bytes` are available, waiting is pointless, or `max_wait_ms` has passed.
/// A follower fetch from a client gets `TOPIC_AUTHORIZATION_FAILED`, as in Kafka without `CLUSTER_ACTION`.
pub(super) fn handle(services: &Arc<Services>, context: &RequestContext, request: FetchRequest) -> HandlerResult {
    // Do not delay a follower: it retries, and producers wait for its other partitions.
    if request.replica_id.0 >= 0 || request.replica_state.replica_id.0 >= 0 {
        return fetch(services, context, request);
    }
    new_partitions::when_ready(services, context, request, fetch)
}

impl new_partitions::LeaderRequest for FetchRequest {
    // A consumer may include a deleted topic in every fetch.
    const WAITS_FOR_METADATA: bool = false;
    const OPERATION: AclOperation = AclOperation::Read;

    fn partitions(&self, version: i16) -> impl Iterator<Item = (TopicRef<'_>, PartitionIndex)> {
        self.topics.iter().flat_map(move |topic| {
            let by_id = version >= TOPIC_IDS_SINCE;
            let key = if by_id { TopicRef::Id(TopicId(topic.topic_id)) } else { TopicRef::Name(topic.topic.as_str()) };
            topic.partitions.iter().map(move |params| (key, PartitionIndex(params.partition)))
        })
    }

    fn timeout_ms(&self) -> i32 {
        self.max_wait_ms
    }
}

fn fetch(services: &Arc<Services>, context: &RequestContext, request: FetchRequest) -> HandlerResult {
    let (session, requested) = match session::resolve(services, context, &request) {
        Ok(resolved) => resolved,
        Err(error) => {
            sometimes!(error == ErrorCode::InvalidFetchSessionEpoch, "fetch request has an invalid session epoch");
            return HandlerResult::Done(encode(context, empty(context, error, 0)));
        }
    };
    let fetch = Fetch::new(services, context, &request, session, requested);
    let results = fetch.read(FetchAttempt::First);
    let satisfied = results.is_final || results.available >= fetch.bytes_min;
    let skip_wait = buggify!("fetch-without-wait");
    let is_empty = fetch.topics.is_empty() && fetch.changes.is_none();
    if satisfied || skip_wait || is_empty || fetch.deadline <= time::now() {
        return HandlerResult::done_or_running(fetch.complete(results));
    }
    HandlerResult::Waiting(Box::pin(fetch.wait(results)))
}

impl PartitionFetch {
    fn record_bytes_out(&self, bytes: usize) {
        let Ok(replica) = &self.replica else { return };
        match self.reader {
            FetchOrigin::Follower(_) => replica.on_sent_to_follower(bytes as u64),
            FetchOrigin::Consumer { .. } => replica.traffic().bytes_out.add(bytes as u64),
        }
    }

    fn record_failure(&self) {
        if let (Ok(replica), FetchOrigin::Consumer { .. }) = (&self.replica, &self.reader) {
            replica.traffic().failed_fetches.add(1);
        }
    }
}

impl Fetch {
    fn new(
        services: &Arc<Services>,
        context: &RequestContext,
        request: &FetchRequest,
        session: FetchContext,
        requested: Vec<(SessionPartition, PartitionFetchParams)>,
    ) -> Self {
        let version = context.api_version;
        let image = services.metadata.image();
        let allowance = context.fetch_allowance().unwrap_or(usize::MAX);
        let bytes_max = bytes(request.max_bytes).min(services.server_config.fetch_bytes_max).min(allowance);
        let follower = follower(request, version);
        let rack = if follower.is_some() { "" } else { request.rack_id.as_str() };
        let mut fetch = Self {
            services: services.clone(),
            context: context.clone(),
            changes: idle::changes(services, &session, follower),
            session,
            follower,
            closer_brokers: selector::closer_brokers(services, context, &image, rack),
            isolation: if request.isolation_level == 1 {
                IsolationLevel::ReadCommitted
            } else {
                IsolationLevel::ReadUncommitted
            },
            bytes_min: bytes(request.min_bytes).min(bytes_max),
            bytes_max,
            is_throttled: allowance == 0,
            deadline: context.deadline_within(request.max_wait_ms),
            topics: Vec::new(),
        };
        fetch.add(&image, requested);
        fetch
    }

    /// Looks up partitions, and adds them to those to read.
    #[mutant("client-fetches-as-follower", self.follower.is_some() && !self.is_from_follower() => false)]
    fn add(&mut self, image: &Image, requested: Vec<(SessionPartition, PartitionFetchParams)>) {
        let mut requested = requested.into_iter().peekable();
        while let Some(((key, _), _)) = requested.peek() {
            let key = key.clone();
            let found = match &key {
                SessionTopic::Id(id) => TopicRef::Id(*id),
                SessionTopic::Name(name) => TopicRef::Name(name),
            };
            let found = if self.is_from_follower() {
                found.find(image)
            } else {
                found.find_authorized(&self.context, AclOperation::Read, image)
            };
            let is_denied = self.follower.is_some() && !self.is_from_follower();
            let allowed = if is_denied { found.and(Err(ErrorCode::TopicAuthorizationFailed)) } else { found };
            let mut partitions = Vec::new();
            while let Some(((_, partition), params)) = requested.next_if(|((topic, _), _)| *topic == key) {
                partitions.push(self.partition(partition, params, allowed));
            }
            let (name, topic_id) = match (found, &key) {
                (Ok(topic), _) => (topic.name.to_string(), topic.id),
                (Err(_), SessionTopic::Id(id)) => (String::new(), *id),
                (Err(_), SessionTopic::Name(name)) => (name.to_string(), TopicId::ZERO),
            };
            self.topics.push(TopicFetch { key, name, topic_id, partitions });
        }
    }

    fn partition(
        &self,
        partition: PartitionIndex,
        params: PartitionFetchParams,
        topic: Result<&TopicImage, ErrorCode>,
    ) -> PartitionFetch {
        let epoch = |epoch: i32| (epoch >= 0).then_some(LeaderEpoch(epoch));
        let position = FetchPosition {
            current_leader_epoch: epoch(params.current_leader_epoch),
            fetch_offset: Offset(params.fetch_offset),
            last_fetched_epoch: epoch(params.last_fetched_epoch),
        };
        let reader = match self.follower {
            Some((follower, broker_epoch)) => FetchOrigin::Follower(FollowerFetch {
                follower,
                broker_epoch,
                fetch_offset: position.fetch_offset,
                log_start_offset: Offset(params.log_start_offset),
                // `i64::MAX` means that the follower sent no high watermark (KIP-1166).
                high_watermark: (params.high_watermark != i64::MAX).then_some(Offset(params.high_watermark)),
                synced_offset: params.synced_offset,
            }),
            None => FetchOrigin::Consumer {
                isolation: self.isolation,
                leader_only: self.context.api_version < FOLLOWER_READS_SINCE,
            },
        };
        let replica = topic.and_then(|topic| locate::replica_even_if_stalled(&self.services, topic, partition));
        let bytes_max = bytes(params.partition_max_bytes);
        let has_missed_first_read = AtomicBool::new(false);
        PartitionFetch { partition, params, position, reader, bytes_max, replica, has_missed_first_read }
    }

    fn is_from_follower(&self) -> bool {
        self.follower.is_some() && self.context.is_from_broker()
    }

    fn requested(&self) -> impl Iterator<Item = &PartitionFetch> {
        self.topics.iter().flat_map(|topic| &topic.partitions)
    }

    /// Reads every partition once. The first with records may return one oversized batch, to ensure progress (KIP-74).
    #[mutant("follower-stuck-at-large-batch", !self.is_throttled => !self.is_throttled && self.follower.is_none())]
    #[mutant("every-partition-exceeds-limit", results.bytes == 0 => true)]
    fn read(&self, arrival: FetchAttempt) -> ReadResults {
        let may_exceed_limit = !self.is_throttled;
        let mut results = ReadResults::default();
        for requested in self.requested() {
            let limits = FetchLimits {
                bytes_max: requested.bytes_max.min(self.bytes_max - results.bytes.min(self.bytes_max)),
                at_least_one: results.bytes == 0 && may_exceed_limit,
            };
            let (fetched, status) = requested.read(limits, arrival, &self.closer_brokers);
            results.statuses.push(status);
            match &fetched {
                Ok(fetched) => {
                    results.bytes += length(fetched) + fetched.aborted_transactions.len() * ABORTED_BYTES;
                    results.is_uncached |= fetched.uncached_bytes.is_some();
                    let partial = fetched.records.as_ref().filter(|records| records.next_offset < fetched.max_offset);
                    results.available += length(fetched).max(if partial.is_some() { limits.bytes_max } else { 0 });
                    results.is_final |= fetched.diverging.is_some()
                        || fetched.preferred_read_replica.is_some()
                        || fetched.sync_request.is_some()
                        || partial.is_some_and(|records| records.ends_segment);
                    if let FetchOrigin::Follower(FollowerFetch { high_watermark: Some(known), .. }) = requested.reader {
                        results.has_new_high_watermark |= known < fetched.high_watermark;
                    }
                }
                Err(_) => results.is_final |= status == ReadStatus::Read,
            }
            results.partitions.push(fetched);
        }
        results
    }

    /// Waits for `min_bytes` or the deadline. A new high watermark also completes a follower fetch, after a delay.
    async fn wait(mut self, mut results: ReadResults) -> ResponseAction {
        let mut is_repeated = false;
        loop {
            if results.is_uncached {
                results = Box::pin(self.prefetch(results)).await;
                if self.is_satisfied(&results) {
                    return self.complete(results).await;
                }
            }
            let wait = DelayedFetch::new();
            let busy = self.delay(&wait, results);
            // Appends may arrive faster than a fetch of many partitions can read them.
            if std::mem::replace(&mut is_repeated, true) && wait.is_notified() {
                time::sleep(BUSY_PAUSE).await;
            }
            let is_woken = time::timeout_at(self.deadline, self.woken_or_released(&wait, &busy)).await.is_ok();
            if is_woken && self.follower.is_some() {
                // Produce requests that have already arrived then share this response.
                task::yield_now().await;
            }
            let notified = self.add_changed() && is_woken && time::now() < self.deadline;
            results = self.read(FetchAttempt::Delayed);
            if !notified || self.is_satisfied(&results) {
                return self.complete(results).await;
            }
        }
    }

    fn is_satisfied(&self, results: &ReadResults) -> bool {
        results.is_final || results.has_new_high_watermark || results.available >= self.bytes_min
    }

    /// Loads the data that a read missed in the page cache, up to the response size limit, and reads again.
    async fn prefetch(&self, mut results: ReadResults) -> ReadResults {
        reachable!("fetch waits for the page cache");
        for arrival in
            [FetchAttempt::Prefetched, FetchAttempt::Prefetched, FetchAttempt::Prefetched, FetchAttempt::Blocking]
        {
            let mut loads = FuturesUnordered::new();
            let mut loading_bytes = 0;
            for (requested, fetched) in self.requested().zip(&results.partitions) {
                if let (Ok(replica), Ok(LogReadResult { uncached_bytes: Some(bytes), max_offset, .. })) =
                    (&requested.replica, fetched)
                {
                    let offsets = requested.position.fetch_offset..*max_offset;
                    loads.push(replica.until_stalled(replica.prefetch(self.disk_work(), offsets, *bytes)));
                    loading_bytes += bytes;
                    if loading_bytes >= self.bytes_max {
                        break;
                    }
                }
                if loads.len() == PREFETCHES_MAX {
                    loads.next().await;
                }
            }
            loads.count().await;
            results = self.read(arrival);
            if !results.is_uncached || results.bytes > 0 {
                break;
            }
        }
        // The next fetch gets the rest.
        ReadResults { is_final: results.is_final || results.is_uncached, is_uncached: false, ..results }
    }

    fn disk_work(&self) -> DiskWork {
        if self.follower.is_some() { DiskWork::InternalRead } else { DiskWork::Read }
    }

    /// Verifies the records and responds. Verifying earlier would repeat the work after each append to a delayed fetch.
    async fn complete(self, mut results: ReadResults) -> ResponseAction {
        if results.is_uncached {
            results = Box::pin(self.prefetch(results)).await;
        }
        let mut checked_bytes = 0;
        let mut unpaced_bytes = 0;
        for (requested, result) in self.requested().zip(&mut results.partitions) {
            let (Ok(replica), Ok(fetched)) = (&requested.replica, &mut *result) else { continue };
            let Some(bytes) = fetched.records.as_ref().map(storage::LogSlice::bytes_to_check) else { continue };
            if checked_bytes > INLINE_CHECK_BYTES_MAX {
                checked_bytes = 0;
                task::yield_now().await;
            }
            checked_bytes += bytes;
            unpaced_bytes += bytes;
            if self.follower.is_none() && unpaced_bytes > UNPACED_CHECK_BYTES_MAX {
                unpaced_bytes = 0;
                task::yield_to_cheap_work().await;
            }
            match replica.until_stalled(replica.verify(self.disk_work(), fetched)).await {
                Some(Ok(())) => {}
                Some(Err(error)) => *result = Err(error.error_code()),
                None => *result = Err(ErrorCode::KafkaStorageError),
            }
        }
        let depends_on_image = |result: &Result<LogReadResult, ErrorCode>| {
            use ErrorCode::{FencedLeaderEpoch, KafkaStorageError, NotLeaderOrFollower};
            matches!(result, Err(KafkaStorageError | NotLeaderOrFollower | FencedLeaderEpoch))
        };
        if self.follower.is_none() && results.partitions.iter().any(depends_on_image) {
            Box::pin(self.services.metadata.await_publication()).await;
        }
        for (requested, result) in self.requested().zip(&mut results.partitions) {
            if let (Ok(replica), Ok(fetched)) = (&requested.replica, &mut *result)
                && !replica.pin(fetched)
            {
                *result = Err(ErrorCode::NotLeaderOrFollower);
            }
        }
        self.response(results)
    }

    /// Removes the records that a consumer may no longer get: while its fetch waited, it may have lost a permission,
    /// its user may have been deleted, or other consumers may have used up its quota.
    #[mutant("waiting-fetch-keeps-permission", has_new_rules => false)]
    #[mutant(
        "throttled-fetch-out-of-range",
        authorized => if is_throttled { authorized.and(Err(ErrorCode::OffsetOutOfRange)) } else { authorized }
    )]
    fn withhold(&mut self, results: &mut ReadResults) {
        let before = std::mem::replace(&mut self.context.security, self.services.metadata.security());
        let has_new_rules = !Arc::ptr_eq(&before, &self.context.security);
        let is_throttled = self.context.fetch_allowance() == Some(0);
        if self.follower.is_some() || !(has_new_rules || is_throttled) {
            return;
        }
        // This is no error, because the client may have logged in without SCRAM. Otherwise its next request fails.
        let is_deleted = self.context.security.has_lost_credential(&before, self.context.connection.principal.name());
        let topics = self.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |_| topic));
        for (topic, result) in topics.zip(&mut results.partitions) {
            let Ok(fetched) = result else { continue };
            let authorized = self.context.authorize(AclOperation::Read, Resource::Topic(&topic.name));
            if let Err(error) = authorized {
                reachable!("waiting fetch loses its permission");
                *result = Err(error);
            } else if is_throttled || is_deleted {
                sometimes!(is_throttled, "quota withholds records from a consumer");
                fetched.records = None;
                results.bytes = 0;
                fetched.aborted_transactions.clear();
            }
        }
    }

    /// Tells a consumer that a partition was deleted or moved away while its fetch waited.
    fn report_removals(&self, results: &mut ReadResults) {
        let partitions = self.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| TopicPartition { topic_id: topic.topic_id, partition: it.partition })
        });
        for (tp, result) in partitions.zip(&mut results.partitions) {
            if let (Err(error), None) = (result, self.follower) {
                *error = locate::error_after_wait(&self.services, tp, *error);
            }
        }
    }

    #[mutant(
        "fetch-response-by-position",
        !is_sent => !is_sent || self.follower.is_none() && fetched.as_ref().is_ok_and(|fetched| length(fetched) == 0)
    )]
    #[mutant(
        "fetch-response-by-position",
        requested.partition
            => if self.follower.is_none() { &topic.partitions[partitions.len()] } else { requested }.partition,
        in partition(requested.partition, fetched, self.isolation)
    )]
    fn response(mut self, mut results: ReadResults) -> ResponseAction {
        self.report_removals(&mut results);
        self.withhold(&mut results);
        let Some((session_id, sent)) = self.update_session(&results) else {
            return encode(&self.context, empty(&self.context, ErrorCode::InvalidFetchSessionEpoch, 0));
        };
        self.set_idle(&results, &sent);
        let image = self.services.metadata.image();
        let mut leaders = CurrentLeaders::new(self.services.view(&image, &self.context));
        let mut response = empty(&self.context, ErrorCode::None, results.bytes);
        response.session_id = session_id;
        let mut read = results.partitions.into_iter().zip(sent);
        for topic in self.topics {
            let mut partitions = Vec::new();
            for (requested, (fetched, is_sent)) in topic.partitions.iter().zip(read.by_ref()) {
                if !is_sent {
                    continue;
                }
                partitions.push(match fetched {
                    Ok(fetched) => {
                        requested.record_bytes_out(length(&fetched));
                        partition(requested.partition, fetched, self.isolation)
                    }
                    Err(error) => {
                        requested.record_failure();
                        let tp = TopicPartition { topic_id: topic.topic_id, partition: requested.partition };
                        let mut failed = FetchedPartition::error(requested.partition, error);
                        if self.context.api_version >= CURRENT_LEADER_SINCE {
                            failed.current_leader = leaders.hint_for(error, tp);
                        }
                        failed
                    }
                });
            }
            if !partitions.is_empty() {
                response.topics.push(FetchedTopic { name: topic.name, topic_id: topic.topic_id, partitions });
            }
        }
        response.node_endpoints = encoding::endpoints(&leaders);
        encode(&self.context, response)
    }
}

/// Returns the follower's broker id and epoch, or `None` for a consumer (`FetchRequest.replicaId`).
fn follower(request: &FetchRequest, version: i16) -> Option<(BrokerId, BrokerEpoch)> {
    let (replica_id, replica_epoch) = if version >= REPLICA_STATE_SINCE {
        (request.replica_state.replica_id.0, request.replica_state.replica_epoch)
    } else {
        (request.replica_id.0, BrokerEpoch::UNKNOWN.0)
    };
    BrokerId::from_wire(replica_id).map(|follower| (follower, BrokerEpoch(replica_epoch)))
}

pub(super) fn bytes(count: i32) -> usize {
    usize::try_from(count).unwrap_or(0)
}

fn length(fetched: &LogReadResult) -> usize {
    fetched.records.as_ref().map_or(0, |records| usize::try_from(records.slice.length).unwrap_or(usize::MAX))
}
