//! The way to the active controller: finds it, keeps one connection to it, and looks again when it has moved.
//!
//! It never decides what a refusal means beyond `NOT_CONTROLLER`, and keeps no queue: whoever calls waits. Driven by the
//! broker's lifecycle (registration, heartbeats), by ISR updates, and by handlers that forward to the controller.

use client::{ClientError, Connection, ConnectionOptions};
use futures_util::stream::{FuturesUnordered, StreamExt};
use protocol::error_code::ErrorCode;
use protocol::ids::BrokerId;
use protocol::internal::ReplicaLogInfoResponse;
use protocol::messages::{
    AllocateProducerIdsResponse, AlterPartitionResponse, AssignReplicasToDirsResponse, BrokerHeartbeatResponse,
    BrokerRegistrationResponse, DescribeClusterRequest, EnvelopeResponse, Request,
};
use runtime::sync::{AsyncMutex, Lock, Notify};
use runtime::time::{self, Instant};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The rank of the link's lock: taken under no other, and no other under it.
const RANK: u8 = 30;

/// How long opening a connection to a controller may take, its versions included: a controller that is slower than this
/// while another one answers is not the one to talk to.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_000);

/// How long a call may wait for one controller before the others are asked who leads now.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(2_000);

/// How long to wait before the controllers are asked again, at first and at most.
const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(200);

/// An answer of the controller, as far as the link must understand it.
pub trait ControllerResponse {
    /// The error of the answer as a whole, as Kafka numbers it.
    fn error_code(&self) -> i16;
}

/// Answers whose error code is a field of that name.
macro_rules! controller_responses {
    ($($response:ty),* $(,)?) => {
        $(impl ControllerResponse for $response {
            fn error_code(&self) -> i16 {
                self.error_code
            }
        })*
    };
}

controller_responses!(
    AllocateProducerIdsResponse,
    AlterPartitionResponse,
    AssignReplicasToDirsResponse,
    BrokerHeartbeatResponse,
    ReplicaLogInfoResponse,
    BrokerRegistrationResponse,
    EnvelopeResponse,
);

/// Why the controller gave no answer in time.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ControllerLinkError {
    /// No controller said that it is active, or named one that is.
    #[error("no active controller was found among {known} known in time")]
    NoActiveController {
        /// How many controllers are configured.
        known: usize,
    },
    /// The active controller was found, and the call to it failed. What it asked for may have happened.
    #[error("the active controller {controller} gave no answer")]
    NoResponse {
        /// The controller that was asked last.
        controller: BrokerId,
        /// What went wrong.
        #[source]
        cause: ClientError,
    },
    /// While the active controller gave no answer, the link left it for another. What was asked for may have happened.
    #[error("controller {controller} gave no answer and may not be the active one any more")]
    Replaced {
        /// The controller that was asked last.
        controller: BrokerId,
    },
}

/// Which calls may be sent again when it is not known whether the controller acted on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RetryPolicy {
    /// Always: twice is as good as once.
    Always,
    /// Only when the controller has certainly not acted.
    IfUnsent,
}

/// A connection to the active controller, found again whenever it moves.
pub struct ControllerLink {
    controllers: BTreeMap<BrokerId, String>,
    client_id: String,
    state: Lock<LinkState>,
    /// Held by whoever is asking around, so that only one does.
    discovery: AsyncMutex<()>,
    /// Other links of the same broker, which hear of each controller that this one finds.
    siblings: Vec<Arc<ControllerLink>>,
    /// Rung when the link leaves a controller.
    abandoned: Notify,
}

#[derive(Default)]
struct LinkState {
    active: Option<ActiveConnection>,
    /// The controller that failed us last. Others may still name it out of habit: only its own word counts.
    suspect: Option<BrokerId>,
    round_trip: Duration,
}

#[derive(Clone)]
struct ActiveConnection {
    id: BrokerId,
    connection: Connection,
}

impl ControllerLink {
    /// A link to the controllers at these addresses (`host:port`), which connects when first used.
    ///
    /// # Panics
    /// When there is no controller.
    pub fn new(controllers: BTreeMap<BrokerId, String>, client_id: impl Into<String>) -> Self {
        assert!(!controllers.is_empty(), "a broker needs at least one controller");
        Self {
            controllers,
            client_id: client_id.into(),
            state: Lock::new(RANK, LinkState::default()),
            discovery: AsyncMutex::new(()),
            siblings: Vec::new(),
            abandoned: Notify::new(),
        }
    }

    /// The same, and whatever it finds the other is told, which may be asked too seldom to notice by itself.
    pub fn notifying(mut self, sibling: Arc<ControllerLink>) -> Self {
        self.siblings.push(sibling);
        self
    }

    /// The controllers that were configured.
    pub fn controllers(&self) -> &BTreeMap<BrokerId, String> {
        &self.controllers
    }

    /// The controller that the link is connected to, if it is to any.
    pub fn active_controller(&self) -> Option<BrokerId> {
        self.state.lock().active.as_ref().map(|active| active.id)
    }

    /// How long the active controller's last response took; zero before the first one.
    pub fn round_trip(&self) -> Duration {
        self.state.lock().round_trip
    }

    /// Waits until the present connection breaks; for ever if there is none.
    pub async fn disconnected(&self) {
        let closed = self.state.lock().active.as_ref().map(|active| active.connection.closed());
        match closed {
            Some(closed) => drop(closed.await),
            None => std::future::pending().await,
        }
    }

    /// Asks the active controller, and again, at whichever controller is active then, until it answers with anything but
    /// `NOT_CONTROLLER`. For requests that may be repeated: the controller may have acted on an attempt whose answer was
    /// lost.
    ///
    /// # Errors
    /// When the deadline passes first.
    pub async fn call<R>(&self, request: &R, deadline: Instant) -> Result<R::Response, ControllerLinkError>
    where
        R: Request,
        R::Response: ControllerResponse,
    {
        self.call_with_retry(request, deadline, RetryPolicy::Always).await
    }

    /// As [`Self::call`], but asks again only when the controller has certainly not acted: it refused with
    /// `NOT_CONTROLLER`, or never saw the request. One attempt may then last as long as the deadline allows, and as this
    /// controller is the active one.
    ///
    /// # Errors
    /// When the deadline passes, the connection breaks after the request has left, or another controller becomes active.
    pub async fn call_once<R>(&self, request: &R, deadline: Instant) -> Result<R::Response, ControllerLinkError>
    where
        R: Request,
        R::Response: ControllerResponse,
    {
        self.call_with_retry(request, deadline, RetryPolicy::IfUnsent).await
    }

    async fn call_with_retry<R>(
        &self,
        request: &R,
        deadline: Instant,
        retry: RetryPolicy,
    ) -> Result<R::Response, ControllerLinkError>
    where
        R: Request,
        R::Response: ControllerResponse,
    {
        let mut backoff = BACKOFF_MIN;
        loop {
            let active = self.active(deadline).await?;
            let sent_at = time::now();
            let remaining = deadline - sent_at;
            let attempt = if retry == RetryPolicy::Always { remaining.min(ATTEMPT_TIMEOUT) } else { remaining };
            let response = runtime::select! {
                response = active.connection.call_with_timeout(request, attempt) => response,
                () = self.wait_until_abandoned() => {
                    return Err(ControllerLinkError::Replaced { controller: active.id });
                }
            };
            let cause = match response {
                Ok(response) if response.error_code() != ErrorCode::NotController.code() => {
                    let mut state = self.state.lock();
                    (state.suspect, state.round_trip) = (None, time::now() - sent_at);
                    return Ok(response);
                }
                Ok(_) => None,
                Err(cause) => Some(cause),
            };
            self.abandon(&active);
            if let Some(cause) = cause {
                let is_retriable = retry == RetryPolicy::Always || cause.is_unsent();
                if !is_retriable || time::now() + backoff >= deadline {
                    return Err(ControllerLinkError::NoResponse { controller: active.id, cause });
                }
            }
            time::sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    /// The connection to the active controller, opened if need be. For callers with requests of their own shape; one that
    /// learns that the controller is not active (or that the connection hangs) says so by [`Self::not_active`].
    ///
    /// # Errors
    /// [`ControllerLinkError::NoActiveController`] when none is found before the deadline.
    pub async fn connection(&self, deadline: Instant) -> Result<(BrokerId, Connection), ControllerLinkError> {
        self.active(deadline).await.map(|active| (active.id, active.connection))
    }

    /// Says that this controller is not active, or not reachable: the next call looks for another. Harmless when the link
    /// has moved on.
    pub fn mark_inactive(&self, controller: BrokerId) {
        let active = self.state.lock().active.clone();
        if let Some(active) = active.filter(|active| active.id == controller) {
            self.abandon(&active);
        }
    }

    /// Another link found this controller active. The one that this link is connected to may be gone without a word, and
    /// whoever waits for it may have no time to find out.
    fn on_active_discovered(&self, found: BrokerId) {
        let active = self.state.lock().active.clone();
        if let Some(active) = active.filter(|active| active.id != found) {
            if runtime::mutant!("S26") {
                runtime::mutant_diverged!("S26");
            } else {
                self.abandon(&active);
            }
        }
    }

    /// Ends when the link has left a controller for as long as one that lives takes to say that it is not the active one.
    async fn wait_until_abandoned(&self) {
        self.abandoned.notified().await;
        time::sleep(ATTEMPT_TIMEOUT).await;
    }

    fn abandon(&self, abandoned: &ActiveConnection) {
        let mut state = self.state.lock();
        if state.active.as_ref().is_some_and(|active| active.connection.is_same(&abandoned.connection)) {
            state.active = None;
            state.suspect = Some(abandoned.id);
            drop(state);
            self.abandoned.notify_waiters();
        }
    }

    fn connected(&self) -> Option<ActiveConnection> {
        let mut state = self.state.lock();
        if state.active.as_ref().is_some_and(|active| active.connection.is_closed()) {
            state.suspect = state.active.take().map(|active| active.id);
        }
        state.active.clone()
    }

    async fn active(&self, deadline: Instant) -> Result<ActiveConnection, ControllerLinkError> {
        if let Some(active) = self.connected() {
            return Ok(active);
        }
        let none = ControllerLinkError::NoActiveController { known: self.controllers.len() };
        time::timeout_at(deadline, self.discover()).await.map_err(|_| none)
    }

    /// Asks every controller at once who is active, until one names one that can be reached.
    async fn discover(&self) -> ActiveConnection {
        let _discovery = self.discovery.lock().await;
        let mut backoff = BACKOFF_MIN;
        loop {
            // Somebody else may have found it while we waited for our turn.
            if let Some(active) = self.connected() {
                return active;
            }
            let suspect = self.state.lock().suspect;
            if let Some(active) = self.query_all(suspect).await {
                self.state.lock().active = Some(active.clone());
                for sibling in &self.siblings {
                    sibling.on_active_discovered(active.id);
                }
                return active;
            }
            time::sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    async fn query_all(&self, suspect: Option<BrokerId>) -> Option<ActiveConnection> {
        let mut queries: FuturesUnordered<_> = self.controllers.keys().map(|id| self.query(*id)).collect();
        while let Some((id, response)) = queries.next().await {
            let Some((connection, reported)) = response else { continue };
            if reported == id {
                return Some(ActiveConnection { id, connection });
            }
            if suspect == Some(reported) {
                continue;
            }
            if let Some(connection) = self.connect(reported).await {
                return Some(ActiveConnection { id: reported, connection });
            }
        }
        None
    }

    /// Whom this controller takes for active, with the connection on which it said so.
    async fn query(&self, id: BrokerId) -> (BrokerId, Option<(Connection, BrokerId)>) {
        let response = async {
            let connection = self.connect(id).await?;
            // Endpoint type 2 asks a controller about controllers (KIP-919).
            let request = DescribeClusterRequest::default().with_endpoint_type(2);
            let response = connection.call_with_timeout(&request, CONNECT_TIMEOUT).await.ok()?;
            let reported = BrokerId::from_wire(response.controller_id.0)?;
            (response.error_code == ErrorCode::None.code()).then_some((connection, reported))
        };
        (id, response.await)
    }

    async fn connect(&self, id: BrokerId) -> Option<Connection> {
        let address = self.controllers.get(&id)?;
        let options = ConnectionOptions {
            client_id: self.client_id.clone(),
            connect_timeout: CONNECT_TIMEOUT,
            ..ConnectionOptions::default()
        };
        match Connection::connect(address, options).await {
            Ok(connection) => Some(connection),
            Err(error) => {
                tracing::debug!(controller = id.0, %error, "cannot reach a controller");
                None
            }
        }
    }
}

impl std::fmt::Debug for ControllerLink {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ControllerLink").field("active", &self.active_controller()).finish_non_exhaustive()
    }
}
