//! Request forwarding: Envelope (58) wraps a client's request and principal, which a broker forwards to the controller
//! (KIP-590).
//!
//! `request_data` is the client's unmodified request, including its header. `response_data` is the response, including
//! its header, in the client's API version and with the client's correlation id. Neither has a length prefix.
//!
//! An admin client may also send such a request to the controller itself, without an envelope (KIP-919).

mod add_raft_voter;
mod describe_quorum;
mod remove_raft_voter;
mod unregister_controller;

use super::ControllerApis;
use crate::{
    control::operations::{IntoOperation, Operation, OperationInputs},
    raft::ReplicaKey,
};
use collections::SortedMap;
use protocol::{
    api::Plane,
    error_code::ErrorCode,
    frame::{LENGTH_BYTES, RequestHead, decode_body, encode_response, parse_request_head},
    ids::{BrokerId, DirectoryId, TopicId},
    internal::{denies_super_user, requires_acls, with_envelope_offset, with_envelope_throttle_time},
    messages::{
        Encodable, EnvelopeRequest, EnvelopeResponse, HeaderVersion, IncrementalAlterConfigsRequest,
        IncrementalAlterConfigsResponse, Request,
    },
};
use runtime::{mutant, rand, time};
use socket_server::{
    authorizer::{AclOperation, Principal, Resource},
    context::{ConnectionInfo, RequestContext, ResponseAction},
    log_levels,
};
use std::{net::IpAddr, sync::Arc, time::Duration};

/// Handles the embedded request and wraps its response. `NOT_CONTROLLER` is returned on the envelope, so that the
/// broker finds the active controller and the client never sees the error. The sender needs `ClusterAction`, and the
/// embedded request is authorized for the client's principal and address.
pub(super) async fn handle(
    handlers: &ControllerApis,
    context: &RequestContext,
    request: EnvelopeRequest,
) -> EnvelopeResponse {
    let result = async {
        context.authorize(AclOperation::ClusterAction, Resource::Cluster)?;
        let forwarded = ForwardedRequest::open(handlers, context, request)?;
        let ResponseAction::Send { head, .. } = forwarded.dispatch().await? else {
            return Err(ErrorCode::UnknownServerError);
        };
        Ok::<_, ErrorCode>((head.slice(LENGTH_BYTES..), forwarded.context.throttle_time_ms()))
    };
    match result.await {
        Ok((response, throttle_time_ms)) => {
            let response = EnvelopeResponse::default().with_response_data(Some(response));
            with_envelope_offset(with_envelope_throttle_time(response, throttle_time_ms), handlers.raft.applied().end())
        }
        Err(code) => EnvelopeResponse::default().with_error_code(code.code()),
    }
}

/// Handles a request that an admin client sends to the controller itself. A standby returns `NOT_CONTROLLER`.
pub(super) async fn handle_direct(
    apis: Arc<ControllerApis>,
    context: RequestContext,
    head: RequestHead,
) -> ResponseAction {
    // The controller may have become active since the request arrived, so the ACLs are read again.
    let is_leader = apis.raft.leadership().current().is_leader;
    let security = apis.raft.applied().security();
    let may_authorize = is_leader || !context.connection.authorizer.restricts(&context.connection.principal);
    let context = RequestContext { security, ..context };
    let request = ForwardedRequest { handlers: &apis, context, head, is_direct: true, may_authorize };
    request.dispatch().await.unwrap_or(ResponseAction::Close("the request cannot be decoded"))
}

/// A request that concerns Raft's state instead of the metadata.
trait QuorumRequest: Request {
    /// Authorizes and serves the request.
    ///
    /// # Errors
    /// `NOT_CONTROLLER` unless this controller leads.
    async fn handle(&self, apis: &ControllerApis, context: &RequestContext) -> Result<Self::Response, ErrorCode>;

    /// Returns the response for a request that failed as a whole.
    fn error_response(code: ErrorCode) -> Self::Response;
}

/// The error code and the message of a voter change that failed.
type VoterChangeFailure = (ErrorCode, String);

/// Authorizes a voter change, and returns the voter that it names (`KafkaRaftClient.handleAddVoterRequest`).
fn check_voter_change(
    apis: &ControllerApis,
    context: &RequestContext,
    cluster_id: Option<&str>,
    (id, directory_id): (i32, uuid::Uuid),
) -> Result<ReplicaKey, VoterChangeFailure> {
    let allowed = context.authorize(AclOperation::Alter, Resource::Cluster);
    let allowed = allowed.and_then(|()| cluster_id.map_or(Ok(()), |id| apis.check_cluster_id(id)));
    allowed.map_err(|code| (code, code.message().to_owned()))?;
    match (BrokerId::from_wire(id), DirectoryId(directory_id)) {
        (Some(id), directory_id) if directory_id.is_assigned() => Ok(ReplicaKey { id, directory_id }),
        _ => Err((ErrorCode::InvalidRequest, "The request didn't include a valid voter".to_owned())),
    }
}

fn invalid(error: protocol::frame::FrameError) -> ErrorCode {
    tracing::warn!(%error, "cannot decode forwarded request");
    ErrorCode::InvalidRequest
}

/// A client's request, inside an envelope or on its own. Its methods return the encoded response, or the error for the envelope.
struct ForwardedRequest<'a> {
    handlers: &'a ControllerApis,
    context: RequestContext,
    head: RequestHead,
    /// Whether the client sent it to the controller itself.
    is_direct: bool,
    /// False on a standby, if the ACLs apply to the client. It may lack the latest ones, and a client does not retry a
    /// denial.
    may_authorize: bool,
}

/// Declares the dispatch of the forwarded APIs in the table of `protocol::api`.
macro_rules! dispatch {
    ([$($operation:ident: $request:ty,)*] [$($module:ident: $quorum:ty,)*]) => {
        impl ForwardedRequest<'_> {
            async fn dispatch(&self) -> Result<ResponseAction, ErrorCode> {
                use protocol::messages::*;
                match self.head.api_key.0 {
                    IncrementalAlterConfigsRequest::KEY if self.is_direct => Box::pin(self.alter_configs()).await,
                    $(<$request as Request>::KEY => self.submit(self.decode::<$request>()?, None).await,)*
                    $(<$quorum as Request>::KEY => Box::pin(self.ask_quorum::<$quorum>()).await,)*
                    other => {
                        tracing::warn!(api = other, "forwarded request rejected: not a controller API");
                        Err(ErrorCode::InvalidRequest)
                    }
                }
            }
        }
    };
}

protocol::with_apis!(envelope, dispatch);

impl<'a> ForwardedRequest<'a> {
    /// An envelope without a principal holds a request of the broker itself.
    #[mutant("envelope-loses-host", ip.map_or(*peer, |ip| (ip, 0).into()) => *peer)]
    #[mutant("envelope-loses-principal", (needs_acls, is_ordinary_user) => (false, false))]
    #[mutant("envelope-loses-principal", client.unwrap_or_else(|| principal.clone()) => principal.clone())]
    fn open(
        handlers: &'a ControllerApis,
        sender: &RequestContext,
        envelope: EnvelopeRequest,
    ) -> Result<Self, ErrorCode> {
        let ConnectionInfo { listener, plane, principal, peer, authorizer, .. } = &*sender.connection;
        let client =
            envelope.request_principal.as_deref().map(|bytes| Principal::parse(&String::from_utf8_lossy(bytes)));
        let address = &envelope.client_host_address[..];
        let ip =
            <[u8; 4]>::try_from(address).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(address).map(IpAddr::from));
        let peer = ip.map_or(*peer, |ip| (ip, 0).into());
        let needs_acls = requires_acls(&envelope);
        let is_ordinary_user = denies_super_user(&envelope);
        let head = parse_request_head(envelope.request_data, Plane::Client).map_err(invalid)?;
        let client_id = head.client_id.as_deref();
        // The controller may have become active since the envelope arrived, so the image is read second.
        let is_leader = handlers.raft.leadership().current().is_leader;
        let security = handlers.raft.applied().image().security.clone();
        let quotas = client
            .as_ref()
            .and_then(|client| handlers.quotas.for_client(&security, client.name(), client_id.unwrap_or_default()));
        let authorizer = match (needs_acls, is_ordinary_user) {
            (true, _) => Arc::default(),
            (false, true) => Arc::new(authorizer.without_super_users()),
            (false, false) => authorizer.clone(),
        };
        let client = client.unwrap_or_else(|| principal.clone());
        let may_authorize = is_leader || !authorizer.restricts(&client);
        let client = ConnectionInfo::new(listener.clone(), *plane, peer, client, authorizer, handlers.metrics.clone());
        let context = RequestContext::new(client.into(), &head, client_id.map(Arc::from), sender.deadline, security);
        Ok(Self { handlers, context: RequestContext { quotas, ..context }, head, is_direct: false, may_authorize })
    }

    fn respond<T: Encodable + HeaderVersion>(&self, response: &T) -> Result<ResponseAction, ErrorCode> {
        if self.is_direct {
            return Ok(self.context.respond(response));
        }
        let RequestHead { api, api_version, correlation_id, .. } = self.head;
        let frame = encode_response(correlation_id, api_version, response).map_err(|error| {
            tracing::error!(api = api.name, version = api_version, %error, "failed to encode response");
            ErrorCode::UnknownServerError
        })?;
        Ok(ResponseAction::Send { head: frame.freeze(), body: Vec::new() })
    }

    /// Sends `response`, which has `NOT_CONTROLLER`, to a client. A broker gets the error on the envelope.
    fn redirect<T: Encodable + HeaderVersion>(&self, response: &T) -> Result<ResponseAction, ErrorCode> {
        if self.is_direct { self.respond(response) } else { Err(ErrorCode::NotController) }
    }

    fn decode<R: Request>(&self) -> Result<R, ErrorCode> {
        decode_body(&self.head).map_err(invalid)
    }

    /// Changes this node's log levels, also on a standby, and submits the other resources
    /// (`ControllerApis.handleIncrementalAlterConfigs`).
    async fn alter_configs(&self) -> Result<ResponseAction, ErrorCode> {
        let mut request: IncrementalAlterConfigsRequest = self.decode()?;
        let (of_loggers, others): (Vec<_>, Vec<_>) =
            request.resources.drain(..).partition(log_levels::is_about_loggers);

        let node_id = self.handlers.quorum.node_id;
        let alter = |resource| log_levels::alter(node_id, &self.context, resource, request.validate_only);
        let served = IncrementalAlterConfigsResponse::default().with_responses(of_loggers.iter().map(alter).collect());
        if others.is_empty() {
            return self.respond(&served.with_throttle_time_ms(self.context.throttle_time_ms()));
        }
        self.submit(request.with_resources(others), Some(served)).await
    }

    async fn ask_quorum<R: QuorumRequest>(&self) -> Result<ResponseAction, ErrorCode> {
        let request: R = self.decode()?;
        if self.may_authorize
            && let Ok(response) = request.handle(self.handlers, &self.context).await
        {
            return self.respond(&response);
        }
        self.redirect(&R::error_response(ErrorCode::NotController))
    }

    /// Authorizes and decides a request. `served` is the response for the parts that the caller has removed from it.
    async fn submit<R: IntoOperation>(
        &self,
        request: R,
        served: Option<<R::Operation as Operation>::Response>,
    ) -> Result<ResponseAction, ErrorCode> {
        // A denied request must not make this controller connect to the others.
        let is_queried = R::NEEDS_CONTROLLERS
            && self.may_authorize
            && self.context.is_authorized(R::Operation::CLUSTER_OPERATION, Resource::Cluster);
        let controllers = if is_queried { self.handlers.raft.features_of_peers().await } else { SortedMap::new() };
        let version = self.head.api_version;
        let inputs = OperationInputs {
            version,
            is_forwarded: !self.is_direct,
            controller_ids: self.handlers.raft.members().nodes.into_keys().collect(),
            random_seed: rand::next,
            random_topic_id,
            controllers,
        };
        let mut operation = request.into_operation(inputs);
        if !self.may_authorize {
            let mut response = operation.error_response(ErrorCode::NotController);
            if let Some(served) = served {
                R::Operation::append(&mut response, served);
            }
            return self.redirect(&response);
        }
        let image = self.handlers.raft.applied().image();
        let properties = &self.handlers.properties;
        let has_quotas = self.context.quotas.is_some();
        let authorized = operation.authorize(&self.context, &image);
        let authorized = authorized
            .map(|denied| [denied, has_quotas.then(|| operation.charge(&self.context, &image, properties)).flatten()]);
        let (decided, removed) = match authorized {
            Ok(removed) => (self.decide(&operation).await, removed),
            Err(code) => (Err(code), [None, None]),
        };
        let is_standby = matches!(decided, Err(ErrorCode::NotController));
        let mut response = match decided {
            Ok(response) => response,
            Err(code) => operation.error_response(code),
        };
        if has_quotas {
            self.context.refund_mutations(operation.refund(&response, &image, properties));
        }
        for removed in removed.into_iter().flatten().chain(served) {
            R::Operation::append(&mut response, removed);
        }
        if is_standby {
            return self.redirect(&response);
        }
        R::Operation::redact(&mut response, &self.context);
        self.respond(&(R::Operation::WITH_THROTTLE_TIME)(response, self.context.throttle_time_ms()))
    }

    /// Runs an operation on the event loop, and fails it with `REQUEST_TIMED_OUT` after the client's timeout.
    async fn decide<O: Operation>(&self, operation: &O) -> Result<O::Response, ErrorCode> {
        let deadline = time::now() + Duration::from_millis(u64::try_from(operation.timeout_ms()).unwrap_or(0));
        let mut slice_deadline = self.context.deadline;
        let mut merged = None;
        // Submit one slice at a time, so that other requests are processed in between.
        for slice in operation.clone().into_slices(&self.handlers.properties) {
            match (self.handlers.controller.decide(slice, deadline.min(slice_deadline)).await, &mut merged) {
                (Ok(response), Some(merged)) => O::append(merged, response),
                (Ok(response), None) => merged = Some(response),
                (Err(code), None) => return Err(code),
                // Earlier slices are committed, so the broker must not retry the request.
                (Err(_), Some(_)) => return Err(ErrorCode::RequestTimedOut),
            }
            slice_deadline = time::now() + self.handlers.request_timeout;
        }
        Ok(merged.expect("a request has at least one slice"))
    }
}

/// Generates a random topic id. As in Kafka (`Uuid.randomUuid`), its string form never starts with a dash, which
/// command-line tools would parse as an option.
fn random_topic_id() -> TopicId {
    loop {
        let id = TopicId(rand::uuid());
        if !id.to_string().starts_with('-') {
            return id;
        }
    }
}
