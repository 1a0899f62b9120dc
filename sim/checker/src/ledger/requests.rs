//! Pure. The requests that nodes are handling, and the one whose handler is being polled.
//!
//! This is the input of the reference models. It covers every sender: clients, whether well-behaved or not, and other
//! nodes. Every event between the start and the end of a poll is the work of [`ServedRequests::running`].

use super::MetadataHistory;
use crate::{
    event::{ClusterEvent, HandlerEvent, IncomingRequest, RequestId},
    time::SimTime,
};
use bytes::Bytes;
use collections::SortedMap;
use protocol::{
    api::{ApiKey, Plane},
    frame::{RequestHead, decode_body, decode_response},
    ids::{BrokerId, MetadataOffset},
    messages::{ProduceRequest, Request},
    record_batch::mirroring,
};
use socket_server::authorizer::Principal;
use std::{any::Any, cell::OnceCell, fmt, net::SocketAddr};

/// A message that is decoded when a check first needs it. It is `None` if the bytes are malformed.
type DecodedMessage = OnceCell<Option<Box<dyn Any + Send>>>;

/// A request as the node that handles it has received it, and its response once that is decided.
pub struct ServedRequest {
    /// The key under which a model keeps what it knows of the request.
    pub id: RequestId,
    /// The node that handles the request.
    pub node: BrokerId,
    /// The header, and the encoded body.
    pub head: RequestHead,
    /// The plane of the connection.
    pub plane: Plane,
    /// The sender's address, whose port identifies the connection.
    pub peer: SocketAddr,
    /// The identity with which the sender has authenticated.
    pub principal: Principal,
    /// When the handler was first polled.
    pub received_at: SimTime,
    /// The next offset of the image that the broker had published then, whose ACLs authorize the whole request.
    pub image_on_arrival: MetadataOffset,
    response_frame: Option<Bytes>,
    request: DecodedMessage,
    response: DecodedMessage,
}

impl ServedRequest {
    fn new(node: BrokerId, incoming: &IncomingRequest, metadata: &MetadataHistory, now: SimTime) -> Self {
        Self {
            id: incoming.id,
            node,
            head: incoming.head.clone(),
            plane: incoming.plane,
            peer: incoming.peer,
            principal: incoming.principal.clone(),
            received_at: now,
            image_on_arrival: metadata.published_by(node).offset(),
            response_frame: None,
            request: OnceCell::new(),
            response: OnceCell::new(),
        }
    }

    /// Returns whether the request is of one of these APIs.
    pub fn is(&self, apis: &[ApiKey]) -> bool {
        apis.contains(&self.head.api_key)
    }

    /// Returns whether this is the Produce request of a mirror's copier.
    pub fn is_mirror_append(&self) -> bool {
        self.request::<ProduceRequest>().is_some_and(mirroring::is_mirror_append)
    }

    /// Returns the API version of the request and of its response.
    pub fn version(&self) -> i16 {
        self.head.api_version
    }

    /// Returns the request if it is a well-formed `R`.
    pub fn request<R: Request + Send + 'static>(&self) -> Option<&R> {
        if !self.is(&[ApiKey(R::KEY)]) {
            return None;
        }
        let decoded = self.request.get_or_init(|| Some(Box::new(decode_body::<R>(&self.head).ok()?)));
        decoded.as_ref()?.downcast_ref()
    }

    /// Returns the response if the request is an `R` and has completed with one.
    ///
    /// # Panics
    /// If the node's response is malformed.
    pub fn response<R: Request<Response: Send + 'static>>(&self) -> Option<&R::Response> {
        let frame = self.response_frame.as_ref().filter(|_| self.is(&[ApiKey(R::KEY)]))?;
        let decoded = self.response.get_or_init(|| {
            let response = decode_response::<R>(self.version(), frame.clone());
            Some(Box::new(response.expect("a node's response is well-formed")))
        });
        decoded.as_ref()?.downcast_ref()
    }
}

impl fmt::Display for ServedRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} v{} on node {}", self.head.api.name, self.version(), self.node)
    }
}

/// What the latest event has said about the running request.
#[derive(Clone, Copy, Default)]
enum PollStatus {
    #[default]
    Running,
    Suspended,
    Completed,
}

/// The requests that have arrived and have no response yet.
#[derive(Default)]
pub struct ServedRequests {
    running: Option<Box<ServedRequest>>,
    status: PollStatus,
    /// A request whose connection has closed stays here until its node stops.
    suspended: SortedMap<RequestId, Box<ServedRequest>>,
}

impl ServedRequests {
    /// Returns the request whose handler has caused the latest event. The events that start and end a poll count as
    /// part of it. A timer or another task has no request, even if a request has started that task.
    pub fn running(&self) -> Option<&ServedRequest> {
        self.running.as_deref()
    }

    pub(super) fn observe(&mut self, node: BrokerId, event: &HandlerEvent, metadata: &MetadataHistory, now: SimTime) {
        match event {
            HandlerEvent::Received(incoming) => {
                self.running = Some(Box::new(ServedRequest::new(node, incoming, metadata, now)))
            }
            HandlerEvent::Resumed(id) => self.running = self.suspended.remove(id),
            HandlerEvent::Suspended => self.status = PollStatus::Suspended,
            HandlerEvent::Completed(frame) => {
                self.status = PollStatus::Completed;
                if let Some(running) = &mut self.running {
                    running.response_frame = frame.clone();
                }
            }
        }
    }

    pub(super) fn cluster_event(&mut self, event: &ClusterEvent) {
        if let ClusterEvent::Crashed { broker, .. } | ClusterEvent::Stopped { broker } = event {
            self.running.take_if(|request| request.node.0 == *broker);
            self.suspended.retain(|_, request| request.node.0 != *broker);
        }
    }

    /// Puts the running request aside if the previous event has ended its poll.
    pub(super) fn forget_previous_event(&mut self) {
        match std::mem::take(&mut self.status) {
            PollStatus::Running => {}
            PollStatus::Completed => self.running = None,
            PollStatus::Suspended => {
                if let Some(request) = self.running.take() {
                    self.suspended.insert(request.id, request);
                }
            }
        }
    }
}
