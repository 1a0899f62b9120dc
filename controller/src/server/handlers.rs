//! Request dispatch for the controller plane.
//!
//! Every request is decoded and authorized here. Requests that may change metadata go to the event loop in
//! `decisions.rs`. Read-only requests are served from the committed and applied metadata.

mod broker_fetches;
mod envelope;
mod reads;

pub use broker_fetches::BrokerFetches;
pub(super) use reads::api_versions;

use super::decisions::ControllerHandle;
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
    internal::{MetadataFetchRequest, RaftMessageType, RaftRequest, RaftResponse},
    messages::{
        ApiVersionsRequest, DescribeAclsRequest, DescribeClusterRequest, DescribeConfigsRequest, Encodable,
        EnvelopeRequest, HeaderVersion, SaslAuthenticateRequest, SaslHandshakeRequest,
    },
};
use runtime::{sync::Lock, time};
use socket_server::{
    authorizer::{AclOperation, Authorizer, Resource},
    context::{RequestContext, ResponseAction, ResponseFuture},
    describe_acls,
    describe_configs::{self, DescribedNode},
    metrics::ServerMetrics,
    quotas::QuotaManager,
    sasl_session,
};
use std::{sync::Arc, time::Duration};

/// The timeout for handling a Raft RPC. It must allow the largest snapshot to be written to disk; the sender's own
/// timeout is shorter.
const RAFT_TIMEOUT: Duration = Duration::from_secs(3_600);

/// The request handlers of the controller plane and their shared dependencies.
pub struct ControllerApis {
    /// The name of the listener that the voters' addresses belong to.
    pub listener: Arc<str>,
    /// This controller's identity and the configured voters.
    pub quorum: QuorumConfig,
    /// The replicated metadata log.
    pub raft: Raft,
    /// The handle to the controller's event loop.
    pub controller: ControllerHandle,
    /// Authorizes each request.
    pub authorizer: Arc<Authorizer>,
    /// The usage of `controller_mutation_rate`.
    pub quotas: QuotaManager,
    /// How far each broker has fetched the metadata from this controller.
    pub broker_fetches: Lock<BrokerFetches>,
    /// The counts of connections and requests.
    pub metrics: Arc<ServerMetrics>,
    /// The timeout for requests that do not specify one.
    pub request_timeout: Duration,
    /// This node's static configuration.
    pub properties: Arc<Properties>,
}

/// Declares the dispatch of the controller plane's APIs in the table of `protocol::api`. An operation goes to the event
/// loop, an admin client's change takes the path of a forwarded one, and any other request goes to the method that its
/// row names.
macro_rules! dispatch {
    ([$($module:ident: $operation:ty,)*] [$($method:ident: $request:ty,)*]) => {
        impl ControllerApis {
            /// Decodes and authorizes a request, and returns the future of its response.
            ///
            /// # Errors
            /// If the request cannot be decoded. The connection is then closed.
            pub fn handle(
                self: Arc<Self>,
                context: RequestContext,
                head: &RequestHead,
            ) -> Result<ResponseFuture, FrameError> {
                use protocol::{internal::*, messages::*};
                Ok(match head.api_key.0 {
                    $(<$operation as Request>::KEY => self.submit::<$operation>(context, decode_body(head)?),)*
                    $(<$request as Request>::KEY => self.$method(context, decode_body(head)?),)*
                    _ => Box::pin(envelope::handle_direct(self, context, head.clone())),
                })
            }
        }
    };
}

protocol::with_apis!(controller, dispatch);

impl ControllerApis {
    fn envelope(self: Arc<Self>, context: RequestContext, request: EnvelopeRequest) -> ResponseFuture {
        Box::pin(async move { context.respond(&envelope::handle(&self, &context, request).await) })
    }

    /// ApiVersions needs no authorization, because a client sends it before it identifies itself.
    fn api_versions(self: Arc<Self>, context: RequestContext, request: ApiVersionsRequest) -> ResponseFuture {
        Box::pin(async move { context.respond(&api_versions(&self, context.api_version, &request)) })
    }

    /// On a listener with SASL, the connection's `SaslSession` serves this API and the next.
    fn sasl_handshake(self: Arc<Self>, context: RequestContext, _: SaslHandshakeRequest) -> ResponseFuture {
        Box::pin(std::future::ready(context.respond(&sasl_session::unexpected_handshake())))
    }

    fn sasl_authenticate(self: Arc<Self>, context: RequestContext, _: SaslAuthenticateRequest) -> ResponseFuture {
        Box::pin(std::future::ready(context.respond(&sasl_session::unexpected_authenticate())))
    }

    fn describe_cluster(self: Arc<Self>, context: RequestContext, request: DescribeClusterRequest) -> ResponseFuture {
        Box::pin(async move { context.respond(&reads::describe_cluster(&self, &context, &request)) })
    }

    fn describe_acls(self: Arc<Self>, context: RequestContext, request: DescribeAclsRequest) -> ResponseFuture {
        Box::pin(async move { describe_acls::respond(&self.authorizer, &context, &request) })
    }

    fn describe_configs(self: Arc<Self>, context: RequestContext, request: DescribeConfigsRequest) -> ResponseFuture {
        Box::pin(async move {
            let image = self.raft.applied().image();
            let node = DescribedNode { id: self.quorum.node_id, properties: &self.properties, image: &image };
            describe_configs::respond(&node, &context, &request)
        })
    }

    fn metadata_fetch(self: Arc<Self>, context: RequestContext, request: MetadataFetchRequest) -> ResponseFuture {
        let authorized = authorize_node(&context);
        Box::pin(async move { context.respond(&reads::metadata_fetch(&self, &context, &request, authorized).await) })
    }

    fn raft(self: Arc<Self>, context: RequestContext, request: RaftRequest) -> ResponseFuture {
        let authorized = authorize_node(&context);
        Box::pin(async move { context.respond(&self.raft_response(request, authorized).await) })
    }

    /// Authorizes and starts a broker's request.
    fn submit<O>(self: Arc<Self>, context: RequestContext, operation: O) -> ResponseFuture
    where
        O: Operation<Response: Encodable + HeaderVersion>,
    {
        let mut authorized = authorize_node(&context);
        if let Some(cluster_id) = operation.cluster_id_to_check() {
            authorized = authorized.and_then(|()| self.check_cluster_id(cluster_id));
        }
        if let Some(heartbeat) = operation.as_heartbeat().filter(|_| authorized.is_ok()) {
            let broker_id = heartbeat.broker_id.into();
            let senders = &context.connection.heartbeat_senders;
            let is_new = !senders.lock().contains(&broker_id);
            // A sender must not grow the set with brokers that do not exist.
            if is_new && self.raft.applied().image().broker(broker_id).is_some() {
                senders.lock().insert(broker_id);
            }
        }
        Box::pin(self.decide(context, operation, authorized))
    }

    /// Runs a broker's request on the event loop, and encodes its response or error response.
    async fn decide<O>(
        self: Arc<Self>,
        context: RequestContext,
        operation: O,
        authorized: Result<(), ErrorCode>,
    ) -> ResponseAction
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
            peer_cluster_id = format!("{cluster_id:.100}"),
            cluster_id = self.quorum.cluster_id,
            "request rejected: inconsistent cluster id"
        );
        Err(ErrorCode::InconsistentClusterId)
    }

    async fn raft_response(&self, request: RaftRequest, authorized: Result<(), ErrorCode>) -> RaftResponse {
        let result = async {
            authorized?;
            self.check_cluster_id(&request.cluster_id)?;
            // A controller does not know the node id of a bootstrap server.
            let is_for_any = (request.kind, request.target) == (RaftMessageType::Status, BrokerId::NONE);
            if request.target != self.quorum.node_id && !is_for_any {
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

/// Checks that the sender may act as a broker or a controller.
fn authorize_node(context: &RequestContext) -> Result<(), ErrorCode> {
    context.authorize(AclOperation::ClusterAction, Resource::Cluster)
}
