//! Coordinator lookup and retries for admin requests: sends each group's request to its coordinator until it completes
//! or times out.
//!
//! A [`AdminApiHandler`] builds the request for a version and parses the response; this module is independent of the
//! API. For the transaction APIs, a transactional id takes the place of the group.

use super::call::Destination;
use super::{ATTEMPT_TIMEOUT, Admin, AdminResults, back_off};
use crate::ClientError;
use crate::cluster::ConnectionPurpose;
use crate::cluster::coordinator::{CoordinatorType, coordinators};
use collections::{SortedMap, SortedSet};
use protocol::error_code::ErrorCode;
use protocol::ids::BrokerId;
use protocol::messages::Request;
use runtime::time::{self, Instant};
use std::time::Duration;

/// The timeout for connecting to a coordinator. After it, the coordinator is looked up again, because the broker may
/// have failed.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Builds the requests and parses the responses of one coordinator API.
pub(super) trait AdminApiHandler {
    /// The request type of the API.
    type Request: Request;
    /// The result for one group.
    type Output;
    /// Whether the keys are group ids or transactional ids.
    const COORDINATOR_TYPE: CoordinatorType = CoordinatorType::Group;
    /// The highest version that this handler supports.
    const VERSION_MAX: i16 = i16::MAX;
    /// The first version in which one request can cover several groups.
    const BATCHED_MIN_VERSION: i16 = 0;
    /// The error that a retry gets if an earlier attempt has taken effect.
    const CODE_IF_APPLIED: Option<ErrorCode> = None;

    /// Builds the request for `groups` at `version`.
    fn build_request(&self, groups: &[&str], version: i16) -> Self::Request;

    /// Parses the response of `broker` into a result for each group.
    fn handle_response(
        &self,
        broker: BrokerId,
        groups: &[&str],
        response: <Self::Request as Request>::Response,
    ) -> AdminResults<Self::Output>;
}

/// Returns the results of a response that does not name its group, because its request can have only one.
pub(super) fn only_result<T>(groups: &[&str], result: Result<T, ClientError>) -> AdminResults<T> {
    groups.first().map(|group| ((*group).to_owned(), result)).into_iter().collect()
}

/// The groups of each coordinator, and the groups whose lookup failed.
type CoordinatorLookup = (SortedMap<BrokerId, Vec<String>>, Vec<(String, ClientError)>);

impl Admin {
    /// Sends the request for each group to its coordinator, and returns a result for every group. If a coordinator is
    /// unavailable or still loading, repeats the lookup until the deadline.
    pub(super) async fn call_coordinators<Q: AdminApiHandler>(
        &self,
        handler: &Q,
        groups: &SortedSet<String>,
        deadline: Instant,
    ) -> AdminResults<Q::Output> {
        let mut results = AdminResults::new();
        let mut remaining = groups.clone();
        let mut attempted = SortedSet::new();
        let mut failures = 0u32;
        loop {
            let (found, failed) = self.find_coordinators(Q::COORDINATOR_TYPE, &remaining, deadline).await;
            results.extend(failed.into_iter().map(|(group, error)| (group, Err(error))));
            for (broker, groups) in found {
                for (group, mut result) in self.call_coordinator(handler, broker, &groups, deadline).await {
                    if let Some(code) = Q::CODE_IF_APPLIED {
                        result = result.map_err(|error| super::mark_retry(error, attempted.contains(&group), code));
                        if result.as_ref().is_err_and(|error| !error.is_unsent()) {
                            attempted.insert(group.clone());
                        }
                    }
                    results.insert(group, result);
                }
            }
            remaining.retain(|group| results.get(group).is_none_or(should_retry));
            if remaining.is_empty() || !back_off(deadline, &mut failures).await {
                let unavailable = ClientError::Broker { code: ErrorCode::CoordinatorNotAvailable, message: None };
                remaining.retain(|group| !results.contains_key(group));
                results.extend(remaining.into_iter().map(|group| (group, Err(unavailable.clone()))));
                return results;
            }
            tracing::debug!(groups = remaining.len(), failures, "retrying coordinator lookup");
        }
    }

    /// Looks up the coordinators of `groups` with FindCoordinator on any broker.
    async fn find_coordinators(
        &self,
        coordinator_type: CoordinatorType,
        groups: &SortedSet<String>,
        deadline: Instant,
    ) -> CoordinatorLookup {
        let mut found = SortedMap::new();
        let mut failed = Vec::new();
        let mut remaining = groups.clone();
        while let Some(first) = remaining.first().cloned() {
            let request = |version| coordinator_type.request(version, remaining.iter().map(String::as_str));
            let result = self.call_with(Destination::AnyBroker, request, deadline).await;
            let response = match result {
                Ok(response) => response,
                Err(error) => {
                    failed.extend(remaining.into_iter().map(|group| (group, error.clone())));
                    break;
                }
            };
            for (group, result) in coordinators(&response, &first) {
                match result {
                    Ok(broker) => found.entry(broker).or_insert_with(Vec::new).push(group.clone()),
                    Err(error) => failed.push((group.clone(), error)),
                }
                remaining.remove(&group);
            }
            // A group that is missing from the response is looked up in the next round, if time remains.
            if !response.coordinators.is_empty() {
                break;
            }
        }
        let known = self.cluster.view();
        if found.keys().any(|broker| !known.brokers().contains_key(broker))
            && let Err(error) = self.cluster.refresh().await
        {
            tracing::debug!(%error, "metadata refresh for coordinator address failed");
        }
        (found, failed)
    }

    /// Sends the requests for `groups` to one coordinator, without retries.
    async fn call_coordinator<Q: AdminApiHandler>(
        &self,
        handler: &Q,
        broker: BrokerId,
        groups: &[String],
        deadline: Instant,
    ) -> AdminResults<Q::Output> {
        let connected = self
            .cluster
            .connection(broker, ConnectionPurpose::General, CONNECT_TIMEOUT.min(deadline - time::now()))
            .await;
        let negotiated = connected.and_then(|connection| {
            let version = connection.version_of::<Q::Request>()?.min(Q::VERSION_MAX);
            Ok((connection, version))
        });
        let (connection, version) = match negotiated {
            Ok(negotiated) => negotiated,
            Err(error) => return groups.iter().map(|group| (group.clone(), Err(error.clone()))).collect(),
        };
        let batch_size = if version < Q::BATCHED_MIN_VERSION { 1 } else { groups.len().max(1) };
        let mut results = AdminResults::new();
        for chunk in groups.chunks(batch_size) {
            let named: Vec<&str> = chunk.iter().map(String::as_str).collect();
            let timeout = ATTEMPT_TIMEOUT.min(deadline - time::now());
            let result = connection.call_at_or_close(version, &handler.build_request(&named, version), timeout).await;
            let mut parsed = match result {
                Ok(response) => handler.handle_response(broker, &named, response),
                Err(error) => named.iter().map(|group| ((*group).to_owned(), Err(error.clone()))).collect(),
            };
            for group in named {
                let missing = || ClientError::Protocol {
                    address: format!("broker {broker}"),
                    cause: format!("the response is missing group {group}"),
                };
                parsed.entry(group.to_owned()).or_insert_with(|| Err(missing()));
            }
            results.append(&mut parsed);
        }
        results
    }
}

/// Returns whether the request may succeed later or on another coordinator.
fn should_retry<T>(result: &Result<T, ClientError>) -> bool {
    result.as_ref().is_err_and(|error| match error.code() {
        Some(code) => is_coordinator_error(code) || code == ErrorCode::ConcurrentTransactions,
        None => error.is_retriable(),
    })
}

/// Returns whether `code` means that the broker is not the group's coordinator, or is not ready yet.
pub(super) fn is_coordinator_error(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress | ErrorCode::CoordinatorNotAvailable
    )
}
