//! One request on its way through the broker, and what it comes to.
//!
//! Nothing here knows what any API means. Made by `server`, read by every handler.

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

/// Who asks, as Kafka names it: `User:alice`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Principal {
    /// The kind: `User` for everybody who connects.
    pub kind: String,
    /// The name within its kind.
    pub name: String,
}

/// What all requests of one connection have in common.
#[derive(Debug)]
pub struct ConnectionInfo {
    /// The name of the listener that accepted it.
    pub listener: Arc<str>,
    /// Which plane that listener serves.
    pub plane: Plane,
    /// Who connected.
    pub principal: Principal,
    /// From where.
    pub peer: SocketAddr,
    /// Before this monotonic time its requests do not wait for new partitions.
    pub no_wait_before_ms: AtomicU64,
}

/// One request: what its header and its connection say.
#[derive(Clone)]
pub struct RequestContext {
    /// The connection that it came over.
    pub connection: Arc<ConnectionInfo>,
    /// The API that it asks for.
    pub api: &'static Api,
    /// In which version.
    pub api_version: i16,
    /// What its answer must repeat.
    pub correlation_id: i32,
    /// How the client calls itself.
    pub client_id: Option<Arc<str>>,
    /// By when it must have its answer; a handler may give it less.
    pub deadline: Instant,
    /// For how long the client is asked to send nothing, in every answer's `throttle_time_ms`.
    pub throttle: Duration,
}

/// An answer, or what is done instead of answering.
#[derive(Debug)]
pub enum ResponseAction {
    /// These bytes, and after them these slices.
    Send {
        /// The first bytes, from the length on.
        head: Bytes,
        /// Records in files or in memory, and the bytes between them.
        body: Vec<BodySlice>,
    },
    /// No answer at all: produce with `acks=0`.
    NoOp,
    /// The connection closes, for this reason.
    Close(&'static str),
}

/// An answer to come.
pub type ResponseFuture = Pin<Box<dyn Future<Output = ResponseAction> + Send>>;

/// What handling a request came to.
pub enum HandlerResult {
    /// It has its answer.
    Done(ResponseAction),
    /// It waits, and requests behind it on its connection may begin.
    Delayed(ResponseFuture),
    /// It waits, and requests behind it on its connection wait with it.
    Waiting(ResponseFuture),
    /// It has not taken effect yet. It goes on at once, and requests behind it wait until it has its next outcome.
    Running(Pin<Box<dyn Future<Output = HandlerResult> + Send>>),
}

impl HandlerResult {
    /// `Done` if the response is ready without waiting, as it usually is; otherwise `Running`.
    pub fn done_or_running(response: impl Future<Output = ResponseAction> + Send + 'static) -> Self {
        let mut response = Box::pin(response);
        match response.as_mut().now_or_never() {
            Some(response) => Self::Done(response),
            // It may be queued for a thread of a disk, which it must take or leave even while its connection is busy sending.
            None => Self::Running(Box::pin(response.map(Self::Done))),
        }
    }
}

impl ResponseAction {
    /// The bytes that it holds in memory; records in files do not count.
    pub fn memory_bytes(&self) -> usize {
        let Self::Send { head, body } = self else { return 0 };
        let in_memory = |slice: &BodySlice| if let BodySlice::Bytes(bytes) = slice { bytes.len() } else { 0 };
        head.len() + body.iter().map(in_memory).sum::<usize>()
    }
}

impl Principal {
    /// Whoever connects without authenticating (`KafkaPrincipal.ANONYMOUS`).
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
    /// What `head` asks for, over this connection. It keeps nothing of the request's own memory.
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

    /// The `throttle_time_ms` of the answer.
    pub fn throttle_time_ms(&self) -> i32 {
        i32::try_from(self.throttle.as_millis()).unwrap_or(i32::MAX)
    }

    /// The deadline that the client gave in its request, in milliseconds from now, within the one that holds anyway.
    pub fn deadline_within(&self, timeout_ms: i32) -> Instant {
        let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
        (runtime::time::now() + timeout).min(self.deadline)
    }

    /// Puts a response into bytes. One that does not fit its version is a mistake of ours; the client sees its connection close.
    pub fn respond<T: Encodable + HeaderVersion>(&self, response: &T) -> ResponseAction {
        match encode_response(self.correlation_id, self.api_version, response) {
            Ok(bytes) => ResponseAction::Send { head: bytes.freeze(), body: Vec::new() },
            Err(error) => {
                tracing::error!(api = self.api.name, version = self.api_version, %error, "a response cannot be encoded");
                ResponseAction::Close("its response cannot be encoded")
            }
        }
    }

    /// As [`Self::answer`], of a request that is handled to its end.
    pub fn done<T: Encodable + HeaderVersion>(&self, response: &T) -> HandlerResult {
        HandlerResult::Done(self.respond(response))
    }
}
