//! Request dispatch for the controller plane.
//!
//! Every request is decoded, given a context, throttled and authorized here. Requests that may change metadata go to
//! the event loop in `decisions.rs`. Read-only requests are served from the committed and applied metadata.

mod envelope;
mod reads;

use super::{
    connection::PendingResponse,
    context::{Authorizer, Principal, RequestContext},
    decisions::ControllerHandle,
};
use crate::{
    control::{ControlRequest, ControlResponse},
    raft::{QuorumConfig, Raft},
};
use bytes::Bytes;
use metadata::config::Properties;
use protocol::{
    api,
    error_code::ErrorCode,
    frame::{FrameError, RequestHead, decode_body},
    ids::BrokerId,
    internal::{MetadataFetchRequest, RaftRequest, RaftResponse, ReplicaLogInfoRequest, ReplicaLogInfoResponse},
    messages::{
        AllocateProducerIdsRequest, AllocateProducerIdsResponse, AlterPartitionRequest, AlterPartitionResponse,
        ApiVersionsRequest, AssignReplicasToDirsRequest, AssignReplicasToDirsResponse, BrokerHeartbeatRequest,
        BrokerHeartbeatResponse, BrokerRegistrationRequest, BrokerRegistrationResponse, DescribeClusterRequest,
        EnvelopeRequest,
    },
};
use runtime::time;
use std::{sync::Arc, time::Duration};

/// The timeout for handling a Raft RPC. It must allow the largest snapshot to be written to disk; the sender's own
/// timeout is shorter.
const RAFT_TIMEOUT: Duration = Duration::from_secs(3_600);

/// The request handlers of the controller plane and their shared dependencies.
pub struct ControllerApis {
    /// The listener name for request contexts.
    pub listener: Arc<str>,
    /// This controller's identity and the configured voters.
    pub quorum: QuorumConfig,
    /// The replicated metadata log.
    pub raft: Raft,
    /// The handle to the controller's event loop.
    pub controller: ControllerHandle,
    /// Authorizes each request.
    pub authorizer: Authorizer,
    /// The timeout for requests that do not specify one.
    pub request_timeout: Duration,
    /// This node's static configuration.
    pub properties: Arc<Properties>,
}

/// A decoded request whose response is pending.
pub struct InFlightRequest {
    /// The future of the encoded response.
    pub response: PendingResponse,
    /// The sending broker, if the request is a BrokerHeartbeat.
    pub heartbeat_of: Option<BrokerId>,
}

/// A decoded request of any API on the controller plane.
enum DecodedRequest {
    ApiVersions(ApiVersionsRequest),
    DescribeCluster(DescribeClusterRequest),
    MetadataFetch(MetadataFetchRequest),
    Raft(RaftRequest),
    Envelope(EnvelopeRequest),
    RegisterBroker(BrokerRegistrationRequest),
    Heartbeat(BrokerHeartbeatRequest),
    AlterPartition(AlterPartitionRequest),
    AllocateProducerIds(AllocateProducerIdsRequest),
    AssignReplicasToDirs(AssignReplicasToDirsRequest),
    ReplicaLogInfo(ReplicaLogInfoRequest),
}

impl DecodedRequest {
    fn decode(head: &RequestHead) -> Result<Self, FrameError> {
        Ok(match head.api_key {
            api::API_VERSIONS => Self::ApiVersions(decode_body(head)?),
            api::DESCRIBE_CLUSTER => Self::DescribeCluster(decode_body(head)?),
            api::METADATA_FETCH => Self::MetadataFetch(decode_body(head)?),
            api::RAFT => Self::Raft(decode_body(head)?),
            api::ENVELOPE => Self::Envelope(decode_body(head)?),
            api::BROKER_REGISTRATION => Self::RegisterBroker(decode_body(head)?),
            api::BROKER_HEARTBEAT => Self::Heartbeat(decode_body(head)?),
            api::ALTER_PARTITION => Self::AlterPartition(decode_body(head)?),
            api::ASSIGN_REPLICAS_TO_DIRS => Self::AssignReplicasToDirs(decode_body(head)?),
            api::ALLOCATE_PRODUCER_IDS => Self::AllocateProducerIds(decode_body(head)?),
            api::REPLICA_LOG_INFO => Self::ReplicaLogInfo(decode_body(head)?),
            other => return Err(FrameError::UnknownApi(other)),
        })
    }

    /// Returns the principal in the request body, or the anonymous principal if the API has no such field.
    fn principal(&self) -> Principal {
        match self {
            Self::MetadataFetch(request) => Principal::parse(&request.principal),
            Self::Raft(request) => Principal::parse(&request.principal),
            Self::ReplicaLogInfo(request) => Principal::parse(&request.principal),
            Self::Envelope(request) => envelope::principal(request),
            Self::ApiVersions(_)
            | Self::DescribeCluster(_)
            | Self::RegisterBroker(_)
            | Self::Heartbeat(_)
            | Self::AlterPartition(_)
            | Self::AssignReplicasToDirs(_)
            | Self::AllocateProducerIds(_) => Principal::anonymous(),
        }
    }

    fn heartbeat_of(&self) -> Option<BrokerId> {
        match self {
            Self::Heartbeat(request) => Some(request.broker_id.into()),
            Self::ApiVersions(_)
            | Self::DescribeCluster(_)
            | Self::MetadataFetch(_)
            | Self::Raft(_)
            | Self::Envelope(_)
            | Self::RegisterBroker(_)
            | Self::AlterPartition(_)
            | Self::AssignReplicasToDirs(_)
            | Self::ReplicaLogInfo(_)
            | Self::AllocateProducerIds(_) => None,
        }
    }
}

impl ControllerApis {
    /// Decodes and authorizes a request, and returns the future of its response.
    ///
    /// # Errors
    /// If the request cannot be decoded. The connection is then closed.
    pub fn handle(self: Arc<Self>, head: &RequestHead) -> Result<InFlightRequest, FrameError> {
        let call = DecodedRequest::decode(head)?;
        let mut context = RequestContext::new(self.listener.clone(), call.principal(), head, self.request_timeout);
        context.throttle = throttle(&context);
        // ApiVersions needs no authorization, because a client sends it before it identifies itself.
        let exempt = matches!(call, DecodedRequest::ApiVersions(_));
        let authorized = if exempt { Ok(()) } else { self.authorizer.authorize(&context) };
        let heartbeat_of = call.heartbeat_of();
        let response: PendingResponse = Box::pin(async move { self.respond(&context, call, authorized).await });
        Ok(InFlightRequest { response, heartbeat_of })
    }

    async fn respond(
        &self,
        context: &RequestContext,
        call: DecodedRequest,
        authorized: Result<(), ErrorCode>,
    ) -> Option<Bytes> {
        let throttle_time_ms = context.throttle_time_ms();
        match call {
            DecodedRequest::ApiVersions(request) => context.respond(&reads::api_versions(self, context, &request)),
            DecodedRequest::DescribeCluster(request) => {
                context.respond(&reads::describe_cluster(self, context, &request, authorized))
            }
            DecodedRequest::MetadataFetch(request) => {
                context.respond(&reads::metadata_fetch(self, context, &request, authorized).await)
            }
            DecodedRequest::Raft(request) => context.respond(&self.raft(request, authorized).await),
            DecodedRequest::Envelope(request) => {
                context.respond(&envelope::handle(self, context, request, authorized).await)
            }
            DecodedRequest::RegisterBroker(request) => {
                let decided = self.decide(context, ControlRequest::RegisterBroker(request), authorized).await;
                let response = match decided {
                    Ok(ControlResponse::RegisterBroker(response)) => response,
                    other => BrokerRegistrationResponse::default().with_error_code(error_of(other).code()),
                };
                context.respond(&response.with_throttle_time_ms(throttle_time_ms))
            }
            DecodedRequest::Heartbeat(request) => {
                let decided = self.decide(context, ControlRequest::Heartbeat(request), authorized).await;
                let response = match decided {
                    Ok(ControlResponse::Heartbeat(response)) => response,
                    other => BrokerHeartbeatResponse::default().with_error_code(error_of(other).code()),
                };
                context.respond(&response.with_throttle_time_ms(throttle_time_ms))
            }
            DecodedRequest::AlterPartition(request) => {
                let decided = self.decide(context, ControlRequest::AlterPartition(request), authorized).await;
                let response = match decided {
                    Ok(ControlResponse::AlterPartition(response)) => response,
                    other => AlterPartitionResponse::default().with_error_code(error_of(other).code()),
                };
                context.respond(&response.with_throttle_time_ms(throttle_time_ms))
            }
            DecodedRequest::AssignReplicasToDirs(request) => {
                let decided = self.decide(context, ControlRequest::AssignReplicasToDirs(request), authorized).await;
                let response = match decided {
                    Ok(ControlResponse::AssignReplicasToDirs(response)) => response,
                    other => AssignReplicasToDirsResponse::default().with_error_code(error_of(other).code()),
                };
                context.respond(&response.with_throttle_time_ms(throttle_time_ms))
            }
            DecodedRequest::ReplicaLogInfo(request) => {
                let authorized = authorized.and_then(|()| self.check_cluster_id(&request.cluster_id));
                let response = match self.decide(context, ControlRequest::ReplicaLogInfo(request), authorized).await {
                    Ok(ControlResponse::ReplicaLogInfo(response)) => response,
                    other => ReplicaLogInfoResponse { error_code: error_of(other).code() },
                };
                context.respond(&response)
            }
            DecodedRequest::AllocateProducerIds(request) => {
                let decided = self.decide(context, ControlRequest::AllocateProducerIds(request), authorized).await;
                let response = match decided {
                    Ok(ControlResponse::AllocateProducerIds(response)) => response,
                    other => AllocateProducerIdsResponse::default().with_error_code(error_of(other).code()),
                };
                context.respond(&response.with_throttle_time_ms(throttle_time_ms))
            }
        }
    }

    async fn decide(
        &self,
        context: &RequestContext,
        request: ControlRequest,
        authorized: Result<(), ErrorCode>,
    ) -> Result<ControlResponse, ErrorCode> {
        authorized?;
        self.controller.decide(request, context.deadline).await
    }

    /// Returns `INCONSISTENT_CLUSTER_ID` unless `cluster_id` is this cluster's id.
    fn check_cluster_id(&self, cluster_id: &str) -> Result<(), ErrorCode> {
        if cluster_id == self.quorum.cluster_id {
            return Ok(());
        }
        tracing::warn!(
            peer_cluster_id = cluster_id,
            cluster_id = self.quorum.cluster_id,
            "request rejected: inconsistent cluster id"
        );
        Err(ErrorCode::InconsistentClusterId)
    }

    async fn raft(&self, request: RaftRequest, authorized: Result<(), ErrorCode>) -> RaftResponse {
        let result = async {
            authorized?;
            self.check_cluster_id(&request.cluster_id)?;
            if request.target != self.quorum.node_id {
                tracing::warn!(target = request.target.0, "Raft request rejected: addressed to a different controller");
                return Err(ErrorCode::InvalidRequest);
            }
            let handled = self.raft.handle(request.kind, request.body);
            time::timeout(RAFT_TIMEOUT, handled).await.unwrap_or(Err(ErrorCode::RequestTimedOut))
        };
        match result.await {
            Ok(body) => RaftResponse { error_code: ErrorCode::None.code(), body },
            Err(code) => RaftResponse { error_code: code.code(), body: Bytes::new() },
        }
    }
}

/// Returns the throttle time, which is always zero. Requests between nodes are exempt from quotas, as in Kafka
/// (`ClientRequestQuotaManager.maybeRecordExempt`), and throttling a forwarded request is up to the broker that
/// received it.
fn throttle(_context: &RequestContext) -> Duration {
    Duration::ZERO
}

/// Returns the error code of a failed request. Panics on a response, which here is always of the wrong type.
fn error_of(decided: Result<ControlResponse, ErrorCode>) -> ErrorCode {
    match decided {
        Ok(other) => unreachable!("response type does not match the request: {other:?}"),
        Err(code) => code,
    }
}
