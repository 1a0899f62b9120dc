//! The events that report each request of an inspected node: its arrival, each poll of its handler, and its response.
//!
//! A simulation has one thread, so everything that a node does during a poll is the work of that request, and the
//! response can depend only on what was true during one of the polls. The simulator's reference models use this to
//! judge a response where it is decided, without any help from the handler. Only the self-test inspects its nodes.

use crate::authorizer::Principal;
use crate::context::{ConnectionInfo, HandlerResult, QueuedWrite, ResponseAction, ResponseFuture};
use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use protocol::{
    api::{self, ApiKey, Plane},
    frame::{LENGTH_BYTES, RequestHead},
};
use runtime::{
    net::BodySlice,
    observe::{self, Digest, Event},
};
use std::{
    future::poll_fn,
    net::SocketAddr,
    sync::atomic::{AtomicU64, Ordering},
    task::Poll,
};

/// The APIs that are not reported, because they are frequent and no model needs them.
const UNREPORTED: [ApiKey; 4] = [api::API_VERSIONS, api::RAFT, api::METADATA_FETCH, api::BROKER_PROBE];

/// Identifies a request among those of all nodes. A request that arrives later has a larger id. Only that order is
/// the same in each run of a seed, because the simulations of one process share the counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId(pub u64);

/// A request that a node has passed to its handler.
#[derive(Clone, Debug)]
pub struct IncomingRequest {
    /// The id that the later events of the request have.
    pub id: RequestId,
    /// The header and the body, as they arrived.
    pub head: RequestHead,
    /// The plane of the connection.
    pub plane: Plane,
    /// The sender's address, whose port identifies the connection.
    pub peer: SocketAddr,
    /// The identity with which the sender has authenticated.
    pub principal: Principal,
}

/// The start or the end of one poll of a request's handler.
///
/// If the connection closes or the node stops while a request is suspended, that request has no further event.
#[derive(Clone, Debug)]
pub enum HandlerEvent {
    /// The first poll starts.
    Received(IncomingRequest),
    /// A later poll starts. It may find that the request must go on waiting.
    Resumed(RequestId),
    /// The poll has ended, and the request waits.
    Suspended,
    /// The poll has ended with this response frame, without its length. The client may never receive it. There is none
    /// for `acks=0`, if the connection closes instead, or if a file no longer has the response's records.
    Completed(Option<Bytes>),
}

impl Event for HandlerEvent {
    fn kind(&self) -> &'static str {
        match self {
            Self::Received(_) => "request-received",
            Self::Resumed(_) => "request-resumed",
            Self::Suspended => "request-suspended",
            Self::Completed(_) => "request-completed",
        }
    }

    /// These events are no part of the trace.
    fn digest(&self, _into: &mut Digest) {}
}

/// Reports that the handler of a request is about to be called. Returns `None` if the request is not reported.
#[inline]
pub(crate) fn report_arrival(connection: &ConnectionInfo, head: &RequestHead) -> Option<RequestId> {
    static NEXT_ID: AtomicU64 = AtomicU64::new(0);
    if !observe::is_inspected() || UNREPORTED.contains(&head.api_key) {
        return None;
    }

    // A handler patches batches in place only if nothing shares their buffer.
    let mut head = head.clone();
    head.body = Bytes::copy_from_slice(&head.body);
    head.client_id = head.client_id.map(|id| id.as_str().to_owned().into());

    let id = RequestId(NEXT_ID.fetch_add(1, Ordering::Relaxed));
    let principal = connection.principal.clone();
    let request = IncomingRequest { id, head, plane: connection.plane, peer: connection.peer, principal };
    observe::show(|| HandlerEvent::Received(request));
    Some(id)
}

/// Reports that the handler could not decode the request, if its arrival was reported.
pub(crate) fn report_malformed(id: Option<RequestId>) {
    if id.is_some() {
        observe::show(|| HandlerEvent::Completed(None));
    }
}

/// Reports that a poll has ended with `outcome`, and makes its future report the later polls.
pub(crate) fn report_outcome(id: RequestId, outcome: HandlerResult) -> HandlerResult {
    let reporting = match outcome {
        HandlerResult::Done(response) => {
            observe::show(|| HandlerEvent::Completed(frame(&response)));
            return HandlerResult::Done(response);
        }
        HandlerResult::Delayed(response) => HandlerResult::Delayed(report_polls(id, response)),
        HandlerResult::Concurrent(response) => HandlerResult::Concurrent(report_polls(id, response)),
        HandlerResult::Waiting(response) => HandlerResult::Waiting(report_polls(id, response)),
        HandlerResult::Running(work) => HandlerResult::Running(report_work(id, work)),
        HandlerResult::Queued(QueuedWrite { work, has_response }) => {
            HandlerResult::Queued(QueuedWrite { work: report_work(id, work), has_response })
        }
    };
    observe::show(|| HandlerEvent::Suspended);
    reporting
}

fn report_work(id: RequestId, mut work: BoxFuture<'static, HandlerResult>) -> BoxFuture<'static, HandlerResult> {
    Box::pin(poll_fn(move |context| {
        observe::show(|| HandlerEvent::Resumed(id));
        let polled = work.as_mut().poll(context);
        if polled.is_pending() {
            observe::show(|| HandlerEvent::Suspended);
        }
        polled.map(|next| report_outcome(id, next))
    }))
}

fn report_polls(id: RequestId, mut response: ResponseFuture) -> ResponseFuture {
    Box::pin(poll_fn(move |context| {
        observe::show(|| HandlerEvent::Resumed(id));
        let polled = response.as_mut().poll(context);
        observe::show(|| match &polled {
            Poll::Ready(response) => HandlerEvent::Completed(frame(response)),
            Poll::Pending => HandlerEvent::Suspended,
        });
        polled
    }))
}

/// Returns the bytes of a response, without its length.
fn frame(response: &ResponseAction) -> Option<Bytes> {
    let ResponseAction::Send { head, body } = response else { return None };
    if body.is_empty() {
        return Some(head.slice(LENGTH_BYTES..));
    }

    let mut frame = BytesMut::from(&head[..]);
    for slice in body {
        match slice {
            BodySlice::Bytes(bytes) => frame.extend_from_slice(bytes),
            BodySlice::File(range) => frame.extend_from_slice(&range.peek()?),
        }
    }
    Some(frame.freeze().slice(LENGTH_BYTES..))
}
