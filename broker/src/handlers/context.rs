//! The context of one request, and the results that a handler can return.
//!
//! Nothing here is specific to an API. `server` creates the context, and every handler reads it.

use bytes::Bytes;
use futures_util::FutureExt;
use protocol::{
    api::{Api, Plane},
    frame::{RequestHead, encode_response},
    messages::{Encodable, HeaderVersion},
};
use runtime::{net::BodySlice, time::Instant};
use std::{
    fmt,
    future::Future,
    net::SocketAddr,
    pin::Pin,
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

/// The identity of a client, in Kafka's format: `User:alice`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Principal {
    /// The principal type: `User` for every connection.
    pub kind: String,
    /// The principal name, unique within its type.
    pub name: String,
}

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
    /// The client's throttle time, returned in each response's `throttle_time_ms`.
    pub throttle: Duration,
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

impl Principal {
    /// Returns the principal of unauthenticated connections (`KafkaPrincipal.ANONYMOUS`).
    pub fn anonymous() -> Self {
        Self { kind: "User".to_owned(), name: "ANONYMOUS".to_owned() }
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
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
            throttle: Duration::ZERO,
        }
    }

    /// Returns the `throttle_time_ms` for the response.
    pub fn throttle_time_ms(&self) -> i32 {
        i32::try_from(self.throttle.as_millis()).unwrap_or(i32::MAX)
    }

    /// Returns the instant `timeout_ms` from now, capped at the request's deadline.
    pub fn deadline_within(&self, timeout_ms: i32) -> Instant {
        let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
        (runtime::time::now() + timeout).min(self.deadline)
    }

    /// Encodes a response. A response that is invalid for its version is a broker bug, and closes the connection.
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
