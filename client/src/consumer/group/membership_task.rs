//! The membership task: one background task per consumer that joins the group and sends heartbeats, independently of
//! polls.
//!
//! It performs the actions of the membership state machine and passes the responses back to it. It stops when the
//! consumer closes.

use super::coordinator;
use crate::ClientError;
use crate::cluster::ConnectionPurpose;
use crate::consumer::membership::{Incarnation, MembershipAction, MembershipResponse, SubscriptionMetadata};
use crate::consumer::{GroupProtocol, Shared, now};
use crate::decision::{CoordinatorLoss, REQUEST_TIMEOUT, report_failed_request};
use collections::{SortedMap, SortedSet};
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, MonotonicMillis, TopicId};
use protocol::messages::Request;
use runtime::{rand, time};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The margin added to the rebalance timeout for JoinGroup and SyncGroup
/// (`AbstractCoordinator.JOIN_GROUP_TIMEOUT_LAPSE`).
const JOIN_GROUP_TIMEOUT_LAPSE: Duration = Duration::from_secs(5);

/// The metadata refresh interval while a subscribed or assigned topic is unknown.
const UNKNOWN_TOPIC_REFRESH: Duration = Duration::from_secs(1);

/// How long to wait for the coordinator's response.
#[derive(Clone, Copy)]
struct ResponseTimeout {
    after: Duration,
    /// The key of the setting from which that time follows.
    setting: Option<&'static str>,
}

/// Performs the state machine's actions, one at a time, until the consumer closes.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut changes = shared.cluster.changes();
    let mut unresolved = SortedSet::new();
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
        shared.report_membership_decisions();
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

/// Passes the current topic metadata to the state machine, and requests a refresh for newly assigned topic ids that it
/// cannot resolve. `unresolved` keeps the unresolved ids between calls. Returns true if any topic is still unknown.
fn update_metadata(shared: &Shared, unresolved: &mut SortedSet<TopicId>) -> bool {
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
    let names: SortedMap<TopicId, Arc<str>> = unresolved.iter().filter_map(name).collect();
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
        shared.update_membership(|membership| membership.on_response(incarnation, response, now(), rand::next()));
    }
}

async fn find_coordinator(shared: &Shared, incarnation: Incarnation) {
    let Err(error) = coordinator::ensure_known(shared).await else { return };
    tracing::debug!(%error, "group coordinator lookup failed");
    let mut state = shared.state.lock();
    let membership = &mut state.group().membership;
    match error.code() {
        Some(code) if !code.is_retriable() => membership.on_fatal_error(incarnation, code, None),
        Some(_) | None => membership.on_request_failed(incarnation, now(), rand::next()),
    }
}

/// Sends a request on the dedicated group connection, because the response may take as long as a rebalance.
async fn call<R: Request>(
    shared: &Shared,
    incarnation: Incarnation,
    request: &R,
    timeout: ResponseTimeout,
) -> Option<R::Response> {
    let coordinator = shared.state.lock().group().membership.session().coordinator();
    let result = match coordinator {
        Some(broker) => send(shared, broker, request, timeout).await,
        None => Err(ClientError::NoBroker { last: "the coordinator is unknown".to_owned() }),
    };
    match result {
        Ok(response) => Some(response),
        Err(error) => {
            tracing::debug!(%error, "request to the group coordinator failed");
            let mut state = shared.state.lock();
            let membership = &mut state.group().membership;
            match error {
                // An encoding error means that the request needs a version that the coordinator does not support.
                ClientError::UnsupportedVersion { .. } | ClientError::Encode { .. } => {
                    membership.on_fatal_error(incarnation, ErrorCode::UnsupportedVersion, Some(error.to_string()));
                }
                _ => {
                    if let Some(broker) = coordinator.filter(|_| membership.session().incarnation() == incarnation) {
                        membership
                            .session_mut()
                            .mark_coordinator_unknown(broker, CoordinatorLoss::RequestFailed(error));
                    }
                    membership.on_request_failed(incarnation, now(), rand::next());
                }
            }
            None
        }
    }
}

async fn send<R: Request>(
    shared: &Shared,
    broker: BrokerId,
    request: &R,
    timeout: ResponseTimeout,
) -> Result<R::Response, ClientError> {
    let connection =
        shared.cluster.connection(broker, ConnectionPurpose::Group, shared.options.request_timeout).await?;
    let result = connection.call_or_close(request, timeout.after).await;
    result.inspect_err(|error| {
        report_failed_request::<R>(broker, timeout.setting, error);
        // Commits have another connection here, and the same one in Java.
        if disconnects_from_coordinator(shared)
            && let Some(of_commits) = shared.cluster.existing_connection(broker, ConnectionPurpose::General)
        {
            error.close_on_timeout(&of_commits);
        }
    })
}

fn disconnects_from_coordinator(shared: &Shared) -> bool {
    let options = shared.options.group.as_ref().expect("the consumer has a group");
    matches!(&options.protocol, GroupProtocol::Classic(classic) if classic.disconnects_from_coordinator)
}

fn rebalance_timeout(shared: &Shared) -> ResponseTimeout {
    let options = shared.options.group.as_ref().expect("the consumer has a group");
    let after = options.effective_rebalance_timeout() + JOIN_GROUP_TIMEOUT_LAPSE;
    if after < shared.options.request_timeout {
        return request_timeout(shared);
    }
    ResponseTimeout { after, setting: options.rebalance_timeout.is_none().then_some("max.poll.interval.ms") }
}

fn heartbeat_timeout(shared: &Shared) -> ResponseTimeout {
    let after = shared.state.lock().group().membership.heartbeat_timeout();
    if after > shared.options.request_timeout {
        return request_timeout(shared);
    }
    let setting = match shared.options.group.as_ref().expect("the consumer has a group").protocol {
        GroupProtocol::Classic(_) => "session.timeout.ms",
        GroupProtocol::Consumer(_) => "group.consumer.heartbeat.interval.ms",
    };
    ResponseTimeout { after, setting: Some(setting) }
}

fn request_timeout(shared: &Shared) -> ResponseTimeout {
    ResponseTimeout { after: shared.options.request_timeout, setting: REQUEST_TIMEOUT }
}

/// Returns the partition counts of the group's topics, including those that only other members subscribe to. A topic
/// that is still unknown after one metadata refresh is treated as nonexistent.
async fn count_partitions(shared: &Shared, topics: &SortedSet<Arc<str>>) -> SortedMap<Arc<str>, i32> {
    for topic in topics {
        shared.cluster.track(topic);
    }
    let counts = shared.cluster.partition_counts(topics);
    if counts.len() == topics.len() {
        return counts;
    }
    // If the refresh fails, use the cached metadata. The counts are checked again after the next metadata update.
    let _ = time::timeout(shared.options.request_timeout, shared.cluster.refresh()).await;
    shared.cluster.partition_counts(topics)
}
