//! The context of one request, and the results that a handler can return.
//!
//! Nothing here is specific to an API. A node's listener creates the context, and every handler reads it.

use crate::authorizer::{AclOperation, Authorizer, OPERATIONS_UNKNOWN, Principal, Resource};
use bytes::Bytes;
use futures_util::FutureExt;
use protocol::{
    api::{Api, Plane},
    error_code::ErrorCode,
    frame::{RequestHead, encode_response},
    messages::{Encodable, HeaderVersion},
};
use runtime::{net::BodySlice, time::Instant};
use std::{
    future::Future,
    net::SocketAddr,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

/// The number of characters after which a name that the client chose is truncated in the log.
const LOGGED_MAX: usize = 300;

/// The state that all requests of one connection share.
#[derive(Debug)]
pub struct ConnectionInfo {
    /// The name of the listener that accepted the connection.
    pub listener: Arc<str>,
    /// The plane that the listener serves.
    pub plane: Plane,
    /// The identity of the client.
    pub principal: Principal,
    /// The client's socket address.
    pub peer: SocketAddr,
    /// The authorizer of this node.
    pub authorizer: Arc<Authorizer>,
    /// The monotonic time, in milliseconds, before which the connection's requests do not wait for new partitions.
    pub no_wait_before_ms: AtomicU64,
}

/// The header fields and the connection of one request.
#[derive(Clone)]
pub struct RequestContext {
    /// The connection that the request arrived on.
    pub connection: Arc<ConnectionInfo>,
    /// The API that the header's API key selects.
    pub api: &'static Api,
    /// The schema version of both the request and its response.
    pub api_version: i16,
    /// The correlation id that the response must echo.
    pub correlation_id: i32,
    /// The client id from the request header.
    pub client_id: Option<Arc<str>>,
    /// The deadline for the response. A handler may use an earlier one.
    pub deadline: Instant,
    /// The size of the request's body, in bytes.
    pub request_bytes: usize,
    /// Whether a denial of this request has been logged. Clones of the context share it.
    pub is_denial_logged: Arc<AtomicBool>,
}

/// The action that completes a request: send a response, send nothing, or close the connection.
#[derive(Debug)]
pub enum ResponseAction {
    /// Send `head`, followed by the slices of `body`.
    Send {
        /// The first bytes of the frame, starting with the length prefix.
        head: Bytes,
        /// Records in files or in memory, and the bytes between them.
        body: Vec<BodySlice>,
    },
    /// Send no response: a produce with `acks=0`.
    NoOp,
    /// Close the connection for the given reason.
    Close(&'static str),
}

/// A future that resolves to the response.
pub type ResponseFuture = Pin<Box<dyn Future<Output = ResponseAction> + Send>>;

/// The result of calling a handler: a response, or a future and its effect on later requests of the connection.
pub enum HandlerResult {
    /// The response is ready.
    Done(ResponseAction),
    /// The response is pending, and later requests on the connection may start.
    Delayed(ResponseFuture),
    /// The response is pending, and later requests on the connection wait for it.
    Waiting(ResponseFuture),
    /// The request has not taken effect yet. The future starts immediately, and later requests wait until it returns
    /// the next outcome.
    Running(Pin<Box<dyn Future<Output = HandlerResult> + Send>>),
}

impl HandlerResult {
    /// Returns `Done` if the response is ready without waiting, as it usually is; otherwise `Running`.
    pub fn done_or_running(response: impl Future<Output = ResponseAction> + Send + 'static) -> Self {
        let mut response = Box::pin(response);
        match response.as_mut().now_or_never() {
            Some(response) => Self::Done(response),
            // The future may be queued for a disk thread, so it must be polled even while its connection is busy
            // sending.
            None => Self::Running(Box::pin(response.map(Self::Done))),
        }
    }
}

impl ResponseAction {
    /// Returns the bytes that the response holds in memory. Records in files do not count.
    pub fn memory_bytes(&self) -> usize {
        let Self::Send { head, body } = self else { return 0 };
        let in_memory = |slice: &BodySlice| if let BodySlice::Bytes(bytes) = slice { bytes.len() } else { 0 };
        head.len() + body.iter().map(in_memory).sum::<usize>()
    }
}

impl ConnectionInfo {
    /// Describes a newly accepted connection. Its principal is anonymous, because listeners do not authenticate.
    pub fn new(listener: Arc<str>, plane: Plane, peer: SocketAddr, authorizer: Arc<Authorizer>) -> Self {
        Self { listener, plane, principal: Principal::anonymous(), peer, authorizer, no_wait_before_ms: 0.into() }
    }
}

impl RequestContext {
    /// Creates the context for `head` on this connection. It does not retain the request buffer.
    pub fn new(
        connection: Arc<ConnectionInfo>,
        head: &RequestHead,
        client_id: Option<Arc<str>>,
        deadline: Instant,
    ) -> Self {
        Self {
            connection,
            api: head.api,
            api_version: head.api_version,
            correlation_id: head.correlation_id,
            client_id,
            deadline,
            request_bytes: head.body.len(),
            is_denial_logged: Arc::default(),
        }
    }

    /// Returns this context with the principal that an Envelope or an internal request names in its body.
    pub fn with_principal(self, principal: Principal) -> Self {
        let authorizer = self.connection.authorizer.clone();
        self.with_identity(principal, authorizer)
    }

    /// Returns this context with an authorizer that allows nothing, for a request that the forwarding broker denies.
    pub fn without_permissions(self) -> Self {
        let principal = self.connection.principal.clone();
        self.with_identity(principal, Arc::default())
    }

    fn with_identity(self, principal: Principal, authorizer: Arc<Authorizer>) -> Self {
        let ConnectionInfo { listener, plane, peer, .. } = &*self.connection;
        let connection = ConnectionInfo::new(listener.clone(), *plane, *peer, authorizer);
        Self { connection: Arc::new(ConnectionInfo { principal, ..connection }), ..self }
    }

    /// Checks that the principal may perform `operation` on `resource`, and logs the request's first denial. A handler
    /// calls this before it looks the resource up, so that the response does not reveal whether the resource exists.
    ///
    /// # Errors
    /// The `AUTHORIZATION_FAILED` code of the resource's type.
    #[inline]
    pub fn authorize(&self, operation: AclOperation, resource: Resource<'_>) -> Result<(), ErrorCode> {
        if self.is_authorized(operation, resource) { Ok(()) } else { Err(self.deny(operation, resource)) }
    }

    /// Like [`Self::authorize`], but logs nothing: for filtering a list, or when another permission is also sufficient.
    ///
    /// The inter-broker listener grants `ClusterAction` to every sender. Followers do not authenticate, so they would
    /// otherwise need `User:ANONYMOUS` as a super user, and that would admit every client too.
    #[inline]
    pub fn is_authorized(&self, operation: AclOperation, resource: Resource<'_>) -> bool {
        let ConnectionInfo { authorizer, principal, plane, .. } = &*self.connection;
        authorizer.allows(principal, operation, resource)
            || (*plane == Plane::InterBroker && operation == AclOperation::ClusterAction)
    }

    #[cold]
    fn deny(&self, operation: AclOperation, resource: Resource<'_>) -> ErrorCode {
        if !self.is_denial_logged.swap(true, Ordering::Relaxed) {
            let (principal, resource) = (&self.connection.principal, format!("{resource:?}"));
            let client_id = self.client_id.as_deref().unwrap_or_default();
            tracing::info!(
                principal = format!("{principal:.LOGGED_MAX$}"),
                ?operation,
                resource = %format!("{resource:.LOGGED_MAX$}"),
                api = self.api.name,
                listener = &*self.connection.listener,
                client_id = format!("{client_id:.LOGGED_MAX$}"),
                "request denied: authorization failed"
            );
        }
        resource.authorization_error()
    }

    /// Returns whether the sender may act as a follower: it needs the inter-broker listener and `ClusterAction`.
    #[inline]
    pub fn is_from_broker(&self) -> bool {
        self.connection.plane == Plane::InterBroker
            && self.is_authorized(AclOperation::ClusterAction, Resource::Cluster)
    }

    /// Checks that the principal may create `topic`, with `Create` on the cluster or on the topic (KIP-277).
    ///
    /// # Errors
    /// `TOPIC_AUTHORIZATION_FAILED`.
    pub fn authorize_creation(&self, topic: &str) -> Result<(), ErrorCode> {
        if self.is_authorized(AclOperation::Create, Resource::Cluster) {
            return Ok(());
        }
        self.authorize(AclOperation::Create, Resource::Topic(topic))
    }

    /// Returns an `authorized_operations` field (KIP-430): one bit for the code of each allowed operation, or none if
    /// the principal may not describe the resource. Unless `is_requested`, returns [`OPERATIONS_UNKNOWN`].
    pub fn authorized_operations(&self, is_requested: bool, resource: Resource<'_>) -> i32 {
        if !is_requested {
            return OPERATIONS_UNKNOWN;
        }
        if !self.is_authorized(AclOperation::Describe, resource) {
            return 0;
        }
        let allowed = resource.operations().iter().filter(|operation| self.is_authorized(**operation, resource));
        allowed.fold(0, |bits, operation| bits | (1 << *operation as i32))
    }

    /// Returns the `throttle_time_ms` of a request that has been handled, and that produced or fetched this many bytes.
    /// It is always zero, because there are no quotas.
    #[inline]
    pub fn throttle(&self, _bytes: usize) -> i32 {
        0
    }

    /// Like [`Self::throttle`], for a request that neither produces nor fetches records.
    #[inline]
    pub fn throttle_time_ms(&self) -> i32 {
        self.throttle(0)
    }

    /// Returns the instant `timeout_ms` from now, capped at the request's deadline.
    pub fn deadline_within(&self, timeout_ms: i32) -> Instant {
        let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
        (runtime::time::now() + timeout).min(self.deadline)
    }

    /// Encodes a response. A response that is invalid for its version is a bug, and closes the connection.
    pub fn respond<T: Encodable + HeaderVersion>(&self, response: &T) -> ResponseAction {
        match encode_response(self.correlation_id, self.api_version, response) {
            Ok(bytes) => ResponseAction::Send { head: bytes.freeze(), body: Vec::new() },
            Err(error) => {
                tracing::error!(api = self.api.name, version = self.api_version, %error, "response encoding failed");
                ResponseAction::Close("response encoding failed")
            }
        }
    }

    /// Like [`Self::respond`], but returns the response as a completed outcome.
    pub fn done<T: Encodable + HeaderVersion>(&self, response: &T) -> HandlerResult {
        HandlerResult::Done(self.respond(response))
    }
}
