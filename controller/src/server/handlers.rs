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
    control::operations::Operation,
    raft::{QuorumConfig, Raft},
};
use bytes::Bytes;
use metadata::config::Properties;
use protocol::{
    error_code::ErrorCode,
    frame::{FrameError, RequestHead, decode_body},
    ids::BrokerId,
    internal::{MetadataFetchRequest, RaftRequest, RaftResponse},
    messages::{ApiVersionsRequest, DescribeClusterRequest, Encodable, EnvelopeRequest, HeaderVersion},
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

/// Declares the dispatch of the controller plane's APIs in the table of `protocol::api`. An operation goes to the event
/// loop, and any other request to the method that its row names.
macro_rules! dispatch {
    ([$($module:ident: $operation:ty,)*] [$($method:ident: $request:ty,)*]) => {
        impl ControllerApis {
            /// Decodes and authorizes a request, and returns the future of its response.
            ///
            /// # Errors
            /// If the request cannot be decoded. The connection is then closed.
            pub fn handle(self: Arc<Self>, head: &RequestHead) -> Result<InFlightRequest, FrameError> {
                use protocol::{internal::*, messages::*};
                Ok(match head.api_key.0 {
                    $(<$operation as Request>::KEY => self.submit::<$operation>(head, decode_body(head)?),)*
                    $(<$request as Request>::KEY => {
                        InFlightRequest { response: self.$method(head, decode_body(head)?), heartbeat_of: None }
                    })*
                    _ => return Err(FrameError::UnknownApi(head.api_key)),
                })
            }
        }
    };
}

protocol::with_apis!(controller, dispatch);

impl ControllerApis {
    fn envelope(self: Arc<Self>, head: &RequestHead, request: EnvelopeRequest) -> PendingResponse {
        let (context, authorized) = self.authorize(head, envelope::principal(&request));
        Box::pin(async move { context.respond(&envelope::handle(&self, &context, request, authorized).await) })
    }

    /// ApiVersions needs no authorization, because a client sends it before it identifies itself.
    fn api_versions(self: Arc<Self>, head: &RequestHead, request: ApiVersionsRequest) -> PendingResponse {
        let context = self.context(head, Principal::anonymous());
        Box::pin(async move { context.respond(&reads::api_versions(&self, &context, &request)) })
    }

    fn describe_cluster(self: Arc<Self>, head: &RequestHead, request: DescribeClusterRequest) -> PendingResponse {
        let (context, authorized) = self.authorize(head, Principal::anonymous());
        Box::pin(async move { context.respond(&reads::describe_cluster(&self, &context, &request, authorized)) })
    }

    fn metadata_fetch(self: Arc<Self>, head: &RequestHead, request: MetadataFetchRequest) -> PendingResponse {
        let (context, authorized) = self.authorize(head, Principal::parse(&request.principal));
        Box::pin(async move { context.respond(&reads::metadata_fetch(&self, &context, &request, authorized).await) })
    }

    fn raft(self: Arc<Self>, head: &RequestHead, request: RaftRequest) -> PendingResponse {
        let (context, authorized) = self.authorize(head, Principal::parse(&request.principal));
        Box::pin(async move { context.respond(&self.raft_response(request, authorized).await) })
    }

    fn context(&self, head: &RequestHead, principal: Principal) -> RequestContext {
        let mut context = RequestContext::new(self.listener.clone(), principal, head, self.request_timeout);
        context.throttle = throttle(&context);
        context
    }

    /// Returns a request's context and the result of its authorization.
    fn authorize(&self, head: &RequestHead, principal: Principal) -> (RequestContext, Result<(), ErrorCode>) {
        let context = self.context(head, principal);
        let authorized = self.authorizer.authorize(&context);
        (context, authorized)
    }

    /// Authorizes and starts a broker's request.
    fn submit<O>(self: Arc<Self>, head: &RequestHead, operation: O) -> InFlightRequest
    where
        O: Operation<Response: Encodable + HeaderVersion>,
    {
        let heartbeat_of = operation.as_heartbeat().map(|heartbeat| heartbeat.broker_id.into());
        let (context, mut authorized) = self.authorize(head, Principal::parse(operation.principal()));
        if let Some(cluster_id) = operation.cluster_id_to_check() {
            authorized = authorized.and_then(|()| self.check_cluster_id(cluster_id));
        }
        InFlightRequest { response: Box::pin(self.decide(context, operation, authorized)), heartbeat_of }
    }

    /// Runs a broker's request on the event loop, and encodes its response or error response.
    async fn decide<O>(
        self: Arc<Self>,
        context: RequestContext,
        operation: O,
        authorized: Result<(), ErrorCode>,
    ) -> Option<Bytes>
    where
        O: Operation<Response: Encodable + HeaderVersion>,
    {
        let decided = match authorized {
            Ok(()) => self.controller.decide(operation.clone(), context.deadline).await,
            Err(code) => Err(code),
        };
        let response = decided.unwrap_or_else(|code| operation.error_response(code));
        context.respond(&(O::WITH_THROTTLE_TIME)(response, context.throttle_time_ms()))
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

    async fn raft_response(&self, request: RaftRequest, authorized: Result<(), ErrorCode>) -> RaftResponse {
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
