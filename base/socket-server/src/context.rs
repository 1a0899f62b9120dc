//! The context of one request, and the results that a handler can return.
//!
//! Nothing here is specific to an API. A node's listener creates the context, and every handler reads it.

use crate::{
    authorizer::{AclOperation, Authorizer, OPERATIONS_UNKNOWN, Principal, Requester, Resource, Verdict, remedy},
    metrics::ServerMetrics,
    quotas::{ClientQuotas, Quota},
};
use bytes::Bytes;
use collections::SortedSet;
use futures_util::FutureExt;
use metadata::image::SecurityImage;
use protocol::{
    api::{Api, Plane},
    cost::RESPONSE_BYTES_MAX,
    error_code::ErrorCode,
    frame::{LENGTH_BYTES, RequestHead, encode_response_within},
    guard,
    ids::BrokerId,
    messages::{Encodable, HeaderVersion},
};
use runtime::{
    net::BodySlice,
    sync::{Lock, LockRank},
    time::Instant,
};
use std::{
    future::Future,
    net::SocketAddr,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

/// The number of characters after which a name that the client chose is truncated in the log.
const LOGGED_MAX: usize = 300;

/// The state that all requests of one connection share.
pub struct ConnectionInfo {
    /// The name of the listener that accepted the connection.
    pub listener: Arc<str>,
    /// The plane, which determines the APIs that the connection may use.
    pub plane: Plane,
    /// The identity of the client.
    pub principal: Principal,
    /// The client's socket address.
    pub peer: SocketAddr,
    /// The authorizer of this node.
    pub authorizer: Arc<Authorizer>,
    /// The counters of the server that accepted the connection.
    pub metrics: Arc<ServerMetrics>,
    /// On a controller, the brokers whose heartbeats the connection has carried.
    pub heartbeat_senders: Lock<SortedSet<BrokerId>>,
    /// The monotonic time, in milliseconds, before which the connection's requests do not wait for new partitions.
    pub no_wait_before_ms: AtomicU64,
    /// On a broker, the id by which share sessions refer to the connection; zero until it has used one.
    pub share_connection_id: AtomicU64,
    /// The bytes of [`RequestContext::charge_session`], until the server adds them to the cost of the request.
    pub(crate) session_bytes: AtomicUsize,
    /// The monotonic time, in nanoseconds, before which no further request is handled; zero if it was never throttled.
    muted_until_ns: AtomicU64,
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
    /// The ACLs, users and quotas at the request's arrival. All checks of the request use them.
    pub security: Arc<SecurityImage>,
    /// The client's quotas; `None` if the cluster has none, or the sender is a node.
    pub quotas: Option<Arc<ClientQuotas>>,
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
    /// The request has taken effect and has dropped its frame. The response is pending, and later requests on the
    /// connection may start.
    Delayed(ResponseFuture),
    /// The future runs beside those of the connection's other requests, and keeps to its own deadline.
    Concurrent(ResponseFuture),
    /// The response is pending, and later requests on the connection wait for it.
    Waiting(ResponseFuture),
    /// The request has not taken effect yet. The future starts immediately, and later requests wait until it returns
    /// the next outcome.
    Running(Pin<Box<dyn Future<Output = HandlerResult> + Send>>),
    /// A write waits for a slow disk. It goes on even if the connection closes. Later writes may start, so the handler
    /// must have secured their order.
    Queued(QueuedWrite),
}

/// The rest of a request whose write waits for a slow disk.
pub struct QueuedWrite {
    /// Returns the next outcome once the write has taken effect, or its disk has failed.
    pub work: Pin<Box<dyn Future<Output = HandlerResult> + Send>>,
    /// Whether the client gets a response, for which the later responses must wait.
    pub has_response: bool,
}

impl HandlerResult {
    /// Charges the time that each poll of the remaining work takes.
    fn timed(self, quota: &Quota) -> Self {
        fn timed<T>(mut work: Pin<Box<dyn Future<Output = T> + Send>>, quota: Quota) -> impl Future<Output = T> {
            std::future::poll_fn(move |context| quota.time(|| work.as_mut().poll(context)))
        }
        let quota = quota.clone();
        match self {
            Self::Done(response) => Self::Done(response),
            Self::Delayed(response) => Self::Delayed(Box::pin(timed(response, quota))),
            Self::Concurrent(response) => Self::Concurrent(Box::pin(timed(response, quota))),
            Self::Waiting(response) => Self::Waiting(Box::pin(timed(response, quota))),
            Self::Running(work) => {
                Self::Running(Box::pin(timed(work, quota.clone()).map(move |next| next.timed(&quota))))
            }
            Self::Queued(QueuedWrite { work, has_response }) => {
                let work = Box::pin(timed(work, quota.clone()).map(move |next| next.timed(&quota)));
                Self::Queued(QueuedWrite { work, has_response })
            }
        }
    }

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
    /// Describes a connection whose peer has authenticated as `principal`.
    pub fn new(
        listener: Arc<str>,
        plane: Plane,
        peer: SocketAddr,
        principal: Principal,
        authorizer: Arc<Authorizer>,
        metrics: Arc<ServerMetrics>,
    ) -> Self {
        let heartbeat_senders = Lock::new(LockRank::ServerConnection, SortedSet::new());
        let no_wait_before_ms = 0.into();
        let muted_until_ns = 0.into();
        Self {
            listener,
            plane,
            principal,
            peer,
            authorizer,
            metrics,
            heartbeat_senders,
            no_wait_before_ms,
            share_connection_id: 0.into(),
            session_bytes: 0.into(),
            muted_until_ns,
        }
    }

    /// Returns whether the principal may act as a node.
    pub fn has_cluster_action(&self, security: &SecurityImage) -> bool {
        let requester = Requester { principal: &self.principal, host: Some(self.peer.ip()) };
        self.authorizer.decide(&security.acls, requester, AclOperation::ClusterAction, Resource::Cluster).is_allowed()
    }

    /// Returns the end of the connection's throttle time, unless it has passed. Until then the server handles none of
    /// its requests (KIP-219).
    #[inline]
    pub fn muted_until(&self) -> Option<Instant> {
        let until = self.muted_until_ns.load(Ordering::Relaxed);
        (until != 0).then(|| Instant::from_nanos(until)).filter(|until| *until > runtime::time::now())
    }
}

impl RequestContext {
    /// Creates the context for `head` on this connection. It does not retain the request buffer.
    pub fn new(
        connection: Arc<ConnectionInfo>,
        head: &RequestHead,
        client_id: Option<Arc<str>>,
        deadline: Instant,
        security: Arc<SecurityImage>,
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
            security,
            quotas: None,
        }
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
    /// The inter-broker plane grants `ClusterAction`. Its senders have the cluster secret, which a controller gives
    /// only to principals with that permission.
    #[inline]
    pub fn is_authorized(&self, operation: AclOperation, resource: Resource<'_>) -> bool {
        (self.is_from_broker() && operation == AclOperation::ClusterAction)
            || self.decide(operation, resource).is_allowed()
    }

    #[inline]
    fn decide(&self, operation: AclOperation, resource: Resource<'_>) -> Verdict<'_> {
        let ConnectionInfo { authorizer, principal, peer, .. } = &*self.connection;
        authorizer.decide(&self.security.acls, Requester { principal, host: Some(peer.ip()) }, operation, resource)
    }

    #[cold]
    fn deny(&self, operation: AclOperation, resource: Resource<'_>) -> ErrorCode {
        if !self.is_denial_logged.swap(true, Ordering::Relaxed) {
            let principal = &self.connection.principal;
            let name = format!("{resource:?}");
            let client_id = self.client_id.as_deref().unwrap_or_default();
            tracing::info!(
                principal = format!("{principal:.LOGGED_MAX$}"),
                host = %self.connection.peer.ip(),
                ?operation,
                resource = %format!("{name:.LOGGED_MAX$}"),
                api = self.api.name,
                listener = &*self.connection.listener,
                client_id = format!("{client_id:.LOGGED_MAX$}"),
                to_allow = remedy(self.decide(operation, resource), principal, operation, resource),
                "request denied: authorization failed"
            );
        }
        resource.authorization_error()
    }

    /// Returns whether the sender is a broker of this cluster, and may therefore act as a follower or a coordinator.
    #[inline]
    pub fn is_from_broker(&self) -> bool {
        self.connection.plane == Plane::InterBroker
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
        allowed.fold(0, |bits, operation| bits | (1 << operation.code()))
    }

    /// Runs the request's handler. Charges the handler's time to the client's quota.
    #[inline]
    pub fn metered<E>(&self, handler: impl FnOnce() -> Result<HandlerResult, E>) -> Result<HandlerResult, E> {
        let Some(quota) = self.quotas.as_ref().and_then(|quotas| quotas.request.as_ref()) else { return handler() };
        // The handler encodes the response, so its own time can only count towards the next throttle time.
        self.mute(quota.charge(0.0));
        quota.time(handler).map(|outcome| outcome.timed(quota))
    }

    /// Charges the memory budget for the `bytes` that the request holds for the partitions of its session, until it has
    /// its response. The request need not name them, so its estimate omits them. Call it before the handler returns.
    pub fn charge_session(&self, bytes: usize) {
        self.connection.session_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Charges the size of a Produce request to the client's quota. A request that `is_denied` counts towards the
    /// principal's own quota, but not towards one that it shares with others.
    #[inline]
    pub fn charge_produce(&self, is_denied: impl FnOnce() -> bool) {
        if let Some(ClientQuotas { produce: Some(quota), is_produce_shared, .. }) = self.quotas.as_deref()
            && !(*is_produce_shared && is_denied())
        {
            self.mute(quota.charge(self.request_bytes as f64));
        }
    }

    /// Returns the most bytes of records that a fetch may return, or `None` without a quota. While the quota is
    /// exceeded this is zero, so that a client gains nothing from a new connection.
    #[inline]
    pub fn fetch_allowance(&self) -> Option<usize> {
        let allowance = |quota: &Quota| if quota.charge(0.0).is_zero() { quota.burst_size() as usize + 1 } else { 0 };
        self.quotas.as_ref()?.fetch.as_ref().map(allowance)
    }

    /// Charges fetched bytes to the client's quota, and returns the response's `throttle_time_ms`.
    #[inline]
    pub fn charge_fetch(&self, bytes: usize) -> i32 {
        if let Some(quota) = self.quotas.as_ref().and_then(|quotas| quotas.fetch.as_ref()) {
            self.mute(quota.charge(bytes as f64));
        }
        self.throttle_time_ms()
    }

    /// Charges partitions that are created or deleted to the client's quota (KIP-599).
    ///
    /// # Errors
    /// `THROTTLING_QUOTA_EXCEEDED` if the quota is already exceeded, from the API version `strict_since`. Older clients
    /// do not know that error, and are only throttled.
    pub fn charge_mutations(&self, partitions: usize, strict_since: i16) -> Result<(), ErrorCode> {
        let Some(quota) = self.quotas.as_ref().and_then(|quotas| quotas.mutation.as_ref()) else { return Ok(()) };
        if self.api_version < strict_since {
            self.mute(quota.charge(partitions as f64));
            return Ok(());
        }
        quota.try_charge(partitions as f64).map(drop).map_err(|pause| {
            self.mute(pause);
            ErrorCode::ThrottlingQuotaExceeded
        })
    }

    /// Takes back the charge for partitions that were not created after all, and shortens the throttle time to match.
    pub fn refund_mutations(&self, partitions: usize) {
        let Some(quota) = self.quotas.as_ref().and_then(|quotas| quotas.mutation.as_ref()) else { return };
        let pause = quota.charge(-(partitions as f64));
        if self.connection.muted_until_ns.swap(0, Ordering::Relaxed) != 0 {
            self.mute(pause);
        }
    }

    /// Keeps the connection from starting another request for `pause`.
    pub fn mute(&self, pause: Duration) {
        if !pause.is_zero() {
            self.connection.muted_until_ns.fetch_max((runtime::time::now() + pause).as_nanos(), Ordering::Relaxed);
        }
    }

    /// Returns the response's `throttle_time_ms`: the time for which the connection stays muted.
    #[inline]
    pub fn throttle_time_ms(&self) -> i32 {
        let remaining =
            |until: Instant| until.as_nanos().saturating_sub(runtime::time::now().as_nanos()).div_ceil(1_000_000);
        self.connection.muted_until().map_or(0, |until| i32::try_from(remaining(until)).unwrap_or(i32::MAX))
    }

    /// Returns the instant `timeout_ms` from now, capped at the request's deadline.
    pub fn deadline_within(&self, timeout_ms: i32) -> Instant {
        let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
        (runtime::time::now() + timeout).min(self.deadline)
    }

    /// Encodes a response. A response that is invalid for its version is a bug, and closes the connection. So does
    /// one to a client that exceeds [`RESPONSE_BYTES_MAX`].
    pub fn respond<T: Encodable + HeaderVersion>(&self, response: &T) -> ResponseAction {
        let bytes_max = if self.connection.plane == Plane::Client { RESPONSE_BYTES_MAX } else { usize::MAX };
        match encode_response_within(self.correlation_id, self.api_version, response, bytes_max) {
            Ok(bytes) => {
                self.count_errors(&bytes);
                ResponseAction::Send { head: bytes.freeze(), body: Vec::new() }
            }
            Err(error) => {
                tracing::error!(api = self.api.name, version = self.api_version, %error, "response encoding failed");
                ResponseAction::Close("response encoding failed")
            }
        }
    }

    /// Counts the error codes that the API's schema finds in the frame of a response.
    fn count_errors(&self, frame: &[u8]) {
        let api = self.api;
        let version = self.api_version;
        // The header has the correlation id, and from its version 1 an empty section of tagged fields.
        let body = &frame[LENGTH_BYTES + size_of::<i32>() + usize::from(api.response_header_version(version) >= 1)..];
        let mut count = |code| self.count_error(ErrorCode::from_wire(code));
        // The guard is stricter than the encoder. A response that it rejects is sent, and counted up to that field.
        let _ = guard::visit_error_codes(api.response, version, body, &mut count);
    }

    /// Counts one error code in the metrics, for a response that [`Self::respond`] does not encode.
    #[inline]
    pub fn count_error(&self, error: ErrorCode) {
        if !error.is_none() {
            self.connection.metrics.error(self.api, error);
        }
    }

    /// Like [`Self::respond`], but returns the response as a completed outcome.
    pub fn done<T: Encodable + HeaderVersion>(&self, response: &T) -> HandlerResult {
        HandlerResult::Done(self.respond(response))
    }
}
