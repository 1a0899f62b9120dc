//! Read-only requests, served from the committed metadata that this node has applied.

use super::ControllerApis;
use metadata::image::reported_features;
use protocol::{
    api::{self, Plane},
    error_code::ErrorCode,
    ids::{BrokerId, MetadataOffset},
    internal::{MetadataFetchRequest, MetadataFetchResponse, MetadataPosition, with_leader_term, with_quorum_id},
    messages::{
        ApiVersionsRequest, ApiVersionsResponse, DescribeClusterRequest, DescribeClusterResponse, StrBytes,
        describe_cluster_response::DescribeClusterBroker,
    },
};
use runtime::{mutant, time};
use socket_server::{
    authorizer::{AclOperation, OPERATIONS_UNKNOWN, Resource},
    context::RequestContext,
};
use std::time::Duration;

/// The maximum bytes of records in a MetadataFetch response, apart from the rest of its last batch.
const BYTES_MAX: usize = 16 << 20;

/// The endpoint types of DescribeCluster (KIP-919).
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

/// Handles ApiVersions (18): returns the controller plane's APIs and the finalized features.
pub fn api_versions(handlers: &ControllerApis, version: i16, request: &ApiVersionsRequest) -> ApiVersionsResponse {
    if let Err(code) = api::validate_api_versions(version, request) {
        return ApiVersionsResponse::default().with_error_code(code.code());
    }
    let (finalized, supported) = reported_features(&handlers.raft.applied().image(), handlers.quorum.metadata_versions);
    api::api_versions_response(version, Plane::Controller, &finalized, &supported)
}

/// Handles DescribeCluster (60) on any controller: returns the voters, leader, term and quorum id. Fails with
/// `MISMATCHED_ENDPOINT_TYPE` for the broker endpoint type and `UNSUPPORTED_ENDPOINT_TYPE` for an unknown one
/// (`AuthHelper.computeDescribeClusterResponse`).
pub(super) fn describe_cluster(
    handlers: &ControllerApis,
    context: &RequestContext,
    request: &DescribeClusterRequest,
) -> DescribeClusterResponse {
    let response = DescribeClusterResponse::default()
        .with_throttle_time_ms(context.throttle_time_ms())
        .with_cluster_authorized_operations(OPERATIONS_UNKNOWN);
    let reject = |code: ErrorCode, message: &'static str| {
        let message = StrBytes::from_static_str(message);
        response.clone().with_error_code(code.code()).with_error_message(Some(message))
    };
    // `ControllerApis.handleDescribeCluster` requires `Alter`, so that only administrators use a controller directly.
    if let Err(code) = context.authorize(AclOperation::Alter, Resource::Cluster) {
        return reject(code, code.message());
    }
    match request.endpoint_type {
        CONTROLLERS => {}
        BROKERS => {
            let message =
                "The request was sent to an endpoint of type CONTROLLER, but we wanted an endpoint of type BROKER";
            return reject(ErrorCode::MismatchedEndpointType, message);
        }
        _ => return reject(ErrorCode::UnsupportedEndpointType, "Unsupported endpoint type"),
    }
    let members = handlers.raft.members();
    let leadership = handlers.raft.leadership().current();
    // A leader is of no use to a broker until it can tell to which quorum the leader belongs.
    let quorum_id = handlers.raft.quorum_id();
    let leader = quorum_id.and(leadership.leader).unwrap_or(BrokerId::NONE);
    // A leader that has removed itself is listed until it has handed over.
    let listed = members.nodes.iter().filter(|(id, member)| member.is_voter || **id == leader);
    let controllers = listed.filter_map(|(id, member)| {
        let (host, port) = member.address.rsplit_once(':')?;
        let host = StrBytes::from_string(host.trim_matches(['[', ']']).to_owned());
        let controller = DescribeClusterBroker::default().with_broker_id((*id).into()).with_host(host);
        Some(controller.with_port(port.parse().ok()?))
    });
    with_quorum_id(with_leader_term(response, leadership.term), quorum_id)
        .with_endpoint_type(CONTROLLERS)
        .with_cluster_id(StrBytes::from_string(handlers.quorum.cluster_id.clone()))
        .with_controller_id(leader.into())
        .with_brokers(controllers.collect())
}

/// Handles MetadataFetch (20001): returns committed records from an offset, or a snapshot if they are no longer
/// retained. Long-polls until there are new records or the leader changes. A broker gets records only if its history is
/// a prefix of this controller's; otherwise the leader returns `OFFSET_OUT_OF_RANGE`.
pub(super) async fn metadata_fetch(
    handlers: &ControllerApis,
    context: &RequestContext,
    request: &MetadataFetchRequest,
    authorized: Result<(), ErrorCode>,
) -> MetadataFetchResponse {
    let empty = |code: ErrorCode, leader: Option<BrokerId>| MetadataFetchResponse {
        error_code: code.code(),
        leader_id: leader.unwrap_or(BrokerId::NONE),
        end: MetadataOffset(0),
        snapshot: None,
        first: request.from,
        records: Vec::new(),
    };
    if let Err(code) = authorized.and_then(|()| handlers.check_cluster_id(&request.cluster_id)) {
        return empty(code, None);
    }
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    let until = (time::now() + wait).min(context.deadline);
    let bytes_max = usize::try_from(request.max_bytes).unwrap_or(0).min(BYTES_MAX);
    let from = request.from.max(MetadataOffset(0));
    let applied = handlers.raft.applied();
    let mut end = applied.watch_end();
    let mut leadership = handlers.raft.leadership();
    let leader = leadership.current().leader;
    let is_prefix = || has_prefix(handlers, MetadataPosition { offset: from, term_id: request.term_id });
    // Only a successful commit proves that the broker did not get its records from a newer leader.
    if !is_prefix() && leadership.current().is_leader {
        let barrier = time::timeout_at(context.deadline, handlers.raft.barrier()).await;
        if matches!(barrier, Ok(Ok(_))) && !is_prefix() {
            return empty(ErrorCode::OffsetOutOfRange, leader);
        }
    }
    // A sender must not grow the table with brokers that do not exist.
    if applied.image().broker(request.broker_id).is_some() {
        let applied_end = applied.end();
        handlers.broker_fetches.lock().record(request.broker_id, from, applied_end, crate::server::decisions::now());
    }
    let update = async {
        // Both watches exist before the first check, so no change is missed between the check and the wait.
        while (applied.end() <= from || !is_prefix()) && leadership.current().leader == leader {
            runtime::select! {
                changed = end.changed() => if changed.is_err() { return },
                changed = leadership.changed() => if !changed { return },
            }
        }
    };
    // A timeout is not an error: the response is then empty.
    let _ = time::timeout_at(until, update).await;
    if !is_prefix() {
        return MetadataFetchResponse { end: applied.end(), ..empty(ErrorCode::None, leadership.current().leader) };
    }
    let slice = applied.read(from, bytes_max);
    MetadataFetchResponse {
        error_code: ErrorCode::None.code(),
        leader_id: leadership.current().leader.unwrap_or(BrokerId::NONE),
        end: slice.end,
        snapshot: slice.snapshot,
        first: slice.first,
        records: slice.records,
    }
}

#[mutant("mixed-histories", handlers.raft.applied().image().history().contains(position) => true)]
fn has_prefix(handlers: &ControllerApis, position: MetadataPosition) -> bool {
    handlers.raft.applied().image().history().contains(position)
}
