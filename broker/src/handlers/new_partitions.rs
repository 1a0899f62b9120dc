//! Delays a client's request by up to one second if the first leader of a new partition is not ready.
//!
//! A client can learn of a new partition before its leader has the metadata or the log. Kafka responds with
//! `UNKNOWN_TOPIC_OR_PARTITION` or `NOT_LEADER_OR_FOLLOWER` then, and clients that do not retry fail.
//!
//! A Produce request waits longer if a slow disk delays the new log.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    locate::TopicRef,
};
use crate::partition::STALL_POLL_INTERVAL;
use metadata::image::Image;
use protocol::ids::{LeaderEpoch, PartitionIndex, TopicPartition};
use runtime::time;
use socket_server::authorizer::{AclOperation, Resource};
use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

/// How long a request waits for a partition to appear in the metadata. A request for a deleted topic waits the full
/// time.
const METADATA_WAIT_MAX: Duration = Duration::from_millis(250);
/// The total time that a request may wait. Its other partitions, and later requests on the connection, wait too.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// After a wait times out, the connection's requests skip the wait for this long. The waits of pipelined requests would
/// add up.
const BACKOFF: Duration = Duration::from_secs(5);

/// A request that must be sent to the leader of its partitions.
pub(super) trait LeaderRequest: Send + Sync + 'static {
    /// Whether the request also waits for partitions that are missing from the metadata.
    const WAITS_FOR_METADATA: bool;
    /// Whether the request goes on waiting for as long as a log directory is slow.
    const WAITS_FOR_DISK: bool = false;
    /// The permission that the request needs on its topics.
    const OPERATION: AclOperation;

    /// Returns the partitions of the request in this API version.
    fn partitions(&self, version: i16) -> impl Iterator<Item = (TopicRef<'_>, PartitionIndex)>;

    /// Returns how long the client allows the request to wait, in milliseconds.
    fn timeout_ms(&self) -> i32;
}

/// Calls `handle` immediately, or after a wait if the request includes a new partition that this broker cannot serve
/// yet.
pub(super) fn when_ready<R: LeaderRequest>(
    services: &Arc<Services>,
    context: &RequestContext,
    request: R,
    handle: fn(&Arc<Services>, &RequestContext, R) -> HandlerResult,
) -> HandlerResult {
    let image = services.metadata.image();
    let version = context.api_version;
    let is_known = move |request: &R, image: &Image| {
        !R::WAITS_FOR_METADATA || request.partitions(version).all(|requested| find(image, requested).is_some())
    };
    if is_known(&request, &image) && starting(services, &image, &request, version).next().is_none() {
        return handle(services, context, request);
    }
    let now = time::now();
    // The length of a wait would reveal whether a topic exists.
    let is_denied = request.partitions(version).any(|(topic, _)| match topic {
        TopicRef::Name(name) => !context.is_authorized(R::OPERATION, Resource::Topic(name)),
        TopicRef::Id(_) => false,
    });
    let waits_for_disk = |services: &Services| R::WAITS_FOR_DISK && services.partitions.has_slow_directory();
    let backs_off = now.as_millis() < context.connection.no_wait_before_ms.load(Ordering::Relaxed);
    if is_denied || (backs_off && !waits_for_disk(services)) {
        return handle(services, context, request);
    }
    let mut deadline = context.deadline_within(request.timeout_ms()).min(now + WAIT_MAX);
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Running(Box::pin(async move {
        let metadata_deadline = deadline.min(now + METADATA_WAIT_MAX);
        let was_found = services.metadata.wait_until(metadata_deadline, |image| is_known(&request, image)).await;
        let starting: Vec<_> = starting(&services, &services.metadata.image(), &request, version).collect();
        runtime::sometimes!(!starting.is_empty(), "request waits for the leader of a new partition");
        for tp in starting {
            services.partitions.wait_until_started(tp, deadline).await;
            while services.partitions.is_starting(tp) && waits_for_disk(&services) {
                // The log gets the usual time once the disk answers.
                while services.partitions.is_starting(tp) && waits_for_disk(&services) {
                    services.partitions.wait_until_started(tp, time::now() + STALL_POLL_INTERVAL).await;
                }
                deadline = time::now() + WAIT_MAX;
                services.partitions.wait_until_started(tp, deadline).await;
            }
        }
        if request.timeout_ms() > 0 && (!was_found || time::now() >= deadline) {
            context.connection.no_wait_before_ms.store((time::now() + BACKOFF).as_millis(), Ordering::Relaxed);
        }
        handle(&services, &context, request)
    }))
}

fn find(image: &Image, (topic_ref, partition): (TopicRef<'_>, PartitionIndex)) -> Option<TopicPartition> {
    let topic = topic_ref.find(image).ok()?;
    topic.partition(partition).map(|_| TopicPartition { topic_id: topic.id, partition })
}

/// Returns the requested partitions for which this broker is the initial leader but is not ready yet. Later elections
/// delay no request, because the client may have to go to another broker.
fn starting<'a>(
    services: &'a Services,
    image: &'a Image,
    request: &'a impl LeaderRequest,
    version: i16,
) -> impl Iterator<Item = TopicPartition> {
    request.partitions(version).filter_map(|requested| find(image, requested)).filter(|tp| {
        let first = (Some(services.config.node_id), LeaderEpoch(0));
        image.partition(*tp).is_some_and(|state| (state.leader, state.leader_epoch) == first)
            && services.partitions.is_starting(*tp)
    })
}
