//! Carries out what a membership wants of its coordinator: one task a consumer, beside its polls, with the heartbeats in it.
//!
//! It has no opinion on an answer, but hands it to the machine. It ends with the consumer. Driven by `group`.

use super::coordinator;
use crate::cluster::ConnectionPurpose;
use crate::consumer::membership::{Incarnation, MembershipAction, MembershipResponse, SubscriptionMetadata};
use crate::consumer::{Shared, now};
use crate::error::ClientError;
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, MonotonicMillis, TopicId};
use protocol::messages::Request;
use runtime::{rand, time};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// What the coordinator may take beyond the time that it waits for members (`AbstractCoordinator.JOIN_GROUP_TIMEOUT_LAPSE`).
const JOIN_GROUP_TIMEOUT_LAPSE: Duration = Duration::from_secs(5);

/// How often to look whether a topic is known by now that is subscribed to, or is to be read.
const UNKNOWN_TOPIC_REFRESH: Duration = Duration::from_secs(1);

/// Does what the membership says, step by step, until the consumer ends.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut changes = shared.cluster.changes();
    let mut unresolved = BTreeSet::new();
    loop {
        let mut interrupted = pin!(shared.group_interrupted.notified());
        interrupted.as_mut().enable();
        changes.borrow_and_update();
        let is_missing = update_metadata(&shared, &mut unresolved);
        let action = {
            let mut state = shared.state.lock();
            if state.is_closed {
                return;
            }
            state.group().membership.next_action(now())
        };
        let MembershipAction::Wait(until) = action else {
            runtime::select! {
                () = interrupted => {}
                () = Box::pin(perform(&shared, action)) => {}
            }
            shared.poll_wakeup.notify_one();
            continue;
        };
        let until = until.map_or(time::Instant::from_nanos(u64::MAX), instant);
        let until = if is_missing { until.min(time::now() + UNKNOWN_TOPIC_REFRESH) } else { until };
        let keep_running = runtime::select! {
            () = shared.group_wakeup.notified() => true,
            () = interrupted => true,
            changed = changes.changed() => changed.is_ok(),
            () = time::sleep_until(until) => {
                if is_missing {
                    shared.cluster.request_refresh();
                }
                true
            },
        };
        if !keep_running {
            return;
        }
    }
}

fn instant(at: MonotonicMillis) -> time::Instant {
    time::now() + Duration::from_millis(at.since(now()))
}

/// Tells the machine what the cluster's topics are like now, and asks for those that it has just been told to read and does not
/// know: `unnamed` are those that it did not know before. True when a topic that it wants is not known.
fn update_metadata(shared: &Shared, unresolved: &mut BTreeSet<TopicId>) -> bool {
    let (subscription, watched, previous) = {
        let mut state = shared.state.lock();
        let group = state.group();
        (
            group.subscription.clone(),
            group.membership.watched_topics(),
            std::mem::replace(unresolved, group.membership.unresolved_topics()),
        )
    };
    let Some(subscription) = subscription else { return false };
    let name = |topic_id: &TopicId| Some((*topic_id, shared.cluster.topic_name(*topic_id)?));
    let names: BTreeMap<TopicId, Arc<str>> = unresolved.iter().filter_map(name).collect();
    unresolved.retain(|topic_id| !names.contains_key(topic_id));
    if !unresolved.is_subset(&previous) {
        shared.cluster.request_refresh();
    }
    let metadata = SubscriptionMetadata {
        topics: shared.subscribed_topics(&subscription),
        counts: shared.cluster.partition_counts(&watched),
        names,
    };
    let mut state = shared.state.lock();
    state.group().membership.on_metadata_update(&metadata);
    let has_callback = state.group().membership.has_callback();
    drop(state);
    if has_callback {
        shared.poll_wakeup.notify_one();
    }
    metadata.counts.len() < watched.len() || !unresolved.is_empty()
}

async fn perform(shared: &Shared, action: MembershipAction) {
    match action {
        MembershipAction::Wait(_) => {}
        MembershipAction::FindCoordinator(incarnation) => find_coordinator(shared, incarnation).await,
        MembershipAction::JoinGroup(incarnation, request) => {
            let response = call(shared, incarnation, &*request, rebalance_timeout(shared)).await;
            deliver(shared, incarnation, response.as_ref().map(MembershipResponse::JoinGroup));
        }
        MembershipAction::CountPartitions(incarnation, topics) => {
            let counts = count_partitions(shared, &topics).await;
            deliver(shared, incarnation, Some(MembershipResponse::PartitionCounts(&counts)));
        }
        MembershipAction::SyncGroup(incarnation, request) => {
            let response = call(shared, incarnation, &*request, rebalance_timeout(shared)).await;
            deliver(shared, incarnation, response.as_ref().map(MembershipResponse::SyncGroup));
        }
        MembershipAction::Heartbeat(incarnation, request) => {
            let response = call(shared, incarnation, &*request, heartbeat_timeout(shared)).await;
            deliver(shared, incarnation, response.as_ref().map(MembershipResponse::Heartbeat));
        }
        MembershipAction::ConsumerGroupHeartbeat(incarnation, request) => {
            let response = call(shared, incarnation, &*request, heartbeat_timeout(shared)).await;
            deliver(shared, incarnation, response.as_ref().map(MembershipResponse::ConsumerGroupHeartbeat));
        }
        MembershipAction::Leave(request) => {
            let coordinator = shared.state.lock().group().membership.session().coordinator();
            if let (Some(broker), Some(request)) = (coordinator, request) {
                coordinator::leave(&shared.cluster, broker, &request, shared.options.request_timeout).await;
            }
        }
    }
}

fn deliver(shared: &Shared, incarnation: Incarnation, response: Option<MembershipResponse<'_>>) {
    if let Some(response) = response {
        shared.state.lock().group().membership.on_response(incarnation, response, now(), rand::next());
    }
}

async fn find_coordinator(shared: &Shared, incarnation: Incarnation) {
    let Err(error) = coordinator::ensure_known(shared).await else { return };
    tracing::debug!(%error, "the group's coordinator is not found");
    let mut state = shared.state.lock();
    let membership = &mut state.group().membership;
    match error.code() {
        Some(code) if !code.is_retriable() => membership.on_fatal_error(incarnation, code, None),
        Some(_) | None => membership.on_request_failed(incarnation, now(), rand::next()),
    }
}

/// Sends a request in the group's own lane, for its answer may take as long as a rebalance.
async fn call<R: Request>(
    shared: &Shared,
    incarnation: Incarnation,
    request: &R,
    timeout: Duration,
) -> Option<R::Response> {
    let coordinator = shared.state.lock().group().membership.session().coordinator();
    let result = match coordinator {
        Some(broker) => send(shared, broker, request, timeout).await,
        None => Err(ClientError::NoBroker { last: "the coordinator is not known any more".to_owned() }),
    };
    match result {
        Ok(response) => Some(response),
        Err(error) => {
            tracing::debug!(%error, "no answer from the group's coordinator");
            let mut state = shared.state.lock();
            let membership = &mut state.group().membership;
            match error {
                // What cannot be encoded takes a version that the coordinator does not serve.
                ClientError::UnsupportedVersion { .. } | ClientError::Encode { .. } => {
                    membership.on_fatal_error(incarnation, ErrorCode::UnsupportedVersion, Some(error.to_string()));
                }
                _ => membership.on_request_failed(incarnation, now(), rand::next()),
            }
            None
        }
    }
}

async fn send<R: Request>(
    shared: &Shared,
    broker: BrokerId,
    request: &R,
    timeout: Duration,
) -> Result<R::Response, ClientError> {
    let connection =
        shared.cluster.connection(broker, ConnectionPurpose::Group, shared.options.request_timeout).await?;
    connection.call_with_timeout(request, timeout).await.inspect_err(|error| error.close_on_timeout(&connection))
}

fn rebalance_timeout(shared: &Shared) -> Duration {
    let max_poll_interval = shared.state.lock().group().membership.session().options().max_poll_interval;
    shared.options.request_timeout.max(max_poll_interval + JOIN_GROUP_TIMEOUT_LAPSE)
}

fn heartbeat_timeout(shared: &Shared) -> Duration {
    shared.options.request_timeout.min(shared.state.lock().group().membership.heartbeat_timeout())
}

/// Finds out about topics that only other members want. What is not known after one more look does not exist.
async fn count_partitions(shared: &Shared, topics: &BTreeSet<Arc<str>>) -> BTreeMap<Arc<str>, i32> {
    for topic in topics {
        shared.cluster.track(topic);
    }
    let counts = shared.cluster.partition_counts(topics);
    if counts.len() == topics.len() {
        return counts;
    }
    // Without an answer, what is known has to do: the next change of metadata is looked at again.
    let _ = time::timeout(shared.options.request_timeout, shared.cluster.refresh()).await;
    shared.cluster.partition_counts(topics)
}
