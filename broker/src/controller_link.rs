//! The broker-to-controller channel: discovers the active controller, keeps one connection to it, and rediscovers it
//! after a controller failover.
//!
//! The link interprets no error code except `NOT_CONTROLLER`, and has no request queue: each caller awaits its own
//! response. Used by the broker lifecycle (registration, heartbeats), by ISR updates, and by handlers that forward to
//! the controller.
//!
//! A broker has several links, and the heartbeat link notifies the others of each active controller that it discovers.
//! A lost host does not close its connections, and a forwarded request may time out before its own link detects the
//! loss. A heartbeat that has no response after one heartbeat interval starts a search for a successor.
//!
//! A caller's deadline ends only its own wait. A request that was sent fails early only if its connection closes, or
//! another controller becomes active. The link abandons a connection when a request that no caller waits for any more
//! has had no response for the link's own timeout. Later requests then use a new connection, while the callers on the
//! old one keep waiting.

mod claims;

use crate::controller_addresses::{ControllerAddresses, QuorumLeader, describe_controllers};
use claims::LeaderClaims;
use connection::{ClientError, Connection, ConnectionOptions};
use futures_util::stream::{FuturesUnordered, StreamExt};
use protocol::error_code::ErrorCode;
use protocol::ids::BrokerId;
use protocol::internal::{ReplicaLogInfoResponse, leader_term};
use protocol::messages::{
    AllocateProducerIdsResponse, AlterPartitionResponse, AssignReplicasToDirsResponse, BrokerHeartbeatRequest,
    BrokerHeartbeatResponse, BrokerRegistrationResponse, EnvelopeResponse, Request,
};
use runtime::mutant;
use runtime::sync::{AsyncMutex, Lock, LockRank, OwnedAsyncMutexGuard, watch};
use runtime::task;
use runtime::time::{self, Instant};
use security::ClientSecurity;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The timeout for connecting to a controller, including version negotiation. A slower controller is skipped in favour
/// of one that responds.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_000);

/// How long one attempt waits for a controller before the link rediscovers the active controller.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(2_000);

/// The longest duration of one discovery. A caller that still waits then starts the next.
const DISCOVERY_TIME_MAX: Duration = Duration::from_secs(10);

/// How long a claim of an outdated term waits for a better one. A lost controller must not hold up the discovery.
const OUTDATED_CLAIM_WAIT: Duration = Duration::from_millis(200);

/// The initial and the maximum retry backoff.
const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(200);

/// A controller response in which the link can detect `NOT_CONTROLLER`.
pub trait ControllerResponse {
    /// Returns the top-level Kafka error code of the response.
    fn error_code(&self) -> i16;
}

/// Implements [`ControllerResponse`] for responses that have an `error_code` field.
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

/// The reason why a call got no response from the controller in time.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ControllerLinkError {
    /// No controller was known to be active before the deadline.
    #[error("timed out discovering the active controller at {known} addresses")]
    NoActiveController {
        /// The number of addresses that the broker knows.
        known: usize,
    },
    /// The call to the active controller failed. The request may have taken effect.
    #[error("the active controller {controller} did not respond")]
    NoResponse {
        /// The controller that the last attempt was sent to.
        controller: BrokerId,
        /// The error of the last attempt.
        #[source]
        cause: ClientError,
    },
    /// Another controller became active while the call waited for a response. The request may have taken effect.
    #[error("controller {controller} did not respond and may no longer be the active controller")]
    Replaced {
        /// The controller that the last attempt was sent to.
        controller: BrokerId,
    },
}

/// Whether a failed call is retried when the controller may already have processed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RetryPolicy {
    /// Always retry: the request is idempotent. An attempt lasts at most this long.
    Always(Duration),
    /// Retry only if the controller has certainly not processed the request.
    IfUnsent,
}

/// A connection to the active controller that follows controller failovers.
pub struct ControllerLink {
    controllers: Arc<ControllerAddresses>,
    client_id: String,
    security: Option<Arc<ClientSecurity>>,
    state: Lock<LinkState>,
    /// How long a connection may be unused and still get a request.
    idle_max: Option<Duration>,
    /// Held by the task that discovers the active controller.
    discovery: Arc<AsyncMutex<()>>,
    /// Other links of the same broker. They are notified of each active controller that this link discovers.
    siblings: Vec<Arc<ControllerLink>>,
    /// The active controller that this link, or one that notifies it, has discovered last.
    discovered: watch::Sender<Option<QuorumLeader>>,
    /// Whether a controller has denied this link, which is logged once.
    is_denied: AtomicBool,
}

#[derive(Default)]
struct LinkState {
    active: Option<ActiveConnection>,
    round_trip: Duration,
    /// When a caller last took the connection, or the link opened it.
    used_at: Option<Instant>,
}

#[derive(Clone)]
struct ActiveConnection {
    id: BrokerId,
    /// The Raft term in which the controller claimed to lead.
    term: u64,
    connection: Connection,
}

impl ActiveConnection {
    /// Returns whether `leader` is another controller, or the same one in a later term.
    #[mutant("retries-dead-controller", self.id != leader.id || self.term < leader.term => false)]
    fn is_replaced_by(&self, leader: QuorumLeader) -> bool {
        self.id != leader.id || self.term < leader.term
    }
}

impl ControllerLink {
    /// Creates a link to the controllers. It connects on first use.
    pub fn new(
        controllers: Arc<ControllerAddresses>,
        client_id: impl Into<String>,
        security: Option<Arc<ClientSecurity>>,
    ) -> Self {
        Self {
            controllers,
            client_id: client_id.into(),
            security,
            state: Lock::new(LockRank::ControllerLink, LinkState::default()),
            idle_max: None,
            discovery: Arc::default(),
            siblings: Vec::new(),
            discovered: watch::channel(None).0,
            is_denied: AtomicBool::new(false),
        }
    }

    /// Makes this link notify `sibling` of each active controller that it discovers. The sibling may be used too rarely
    /// to detect a failover itself.
    pub fn notifying(mut self, sibling: Arc<ControllerLink>) -> Self {
        self.siblings.push(sibling);
        self
    }

    /// Makes this link replace a connection that it has not used for `idle_max`. The controller closes an idle one, and
    /// a request that crosses with that may have taken effect, for all that [`Self::call_once`] knows.
    pub fn reconnecting_after(mut self, idle_max: Option<Duration>) -> Self {
        self.idle_max = idle_max;
        self
    }

    /// Returns the addresses that this link shares with the broker's other links.
    pub fn addresses(&self) -> &ControllerAddresses {
        &self.controllers
    }

    /// Returns the round-trip time of the last response from the active controller; zero before the first response.
    pub fn round_trip(&self) -> Duration {
        self.state.lock().round_trip
    }

    /// Waits until the current connection closes. Never completes if there is no connection.
    pub async fn disconnected(&self) {
        let closed = self.state.lock().active.as_ref().map(|active| active.connection.closed());
        match closed {
            Some(closed) => {
                let _ = closed.await;
            }
            None => std::future::pending().await,
        }
    }

    /// Sends the request to the active controller, and retries across failovers until the response is not
    /// `NOT_CONTROLLER`. The request must be idempotent: the controller may have processed an attempt whose response
    /// was lost.
    ///
    /// # Errors
    /// If the deadline passes first.
    pub async fn call<R>(self: &Arc<Self>, request: &R, deadline: Instant) -> Result<R::Response, ControllerLinkError>
    where
        R: Request,
        R::Response: ControllerResponse,
    {
        self.call_with_retry(request, deadline, RetryPolicy::Always(ATTEMPT_TIMEOUT), None).await
    }

    /// Like [`Self::call`], but gives up on a silent controller in time to reach its successor before the session
    /// expires there. The other third of the session is for the heartbeat interval and the discovery.
    ///
    /// The controllers may have a shorter `session_timeout` than this broker, so the link also looks for a successor
    /// after each `interval` without a response. Kafka gives up on the request at that point (KAFKA-19294). This link
    /// keeps waiting meanwhile, because the controller may only be slow.
    ///
    /// # Errors
    /// If the deadline passes first.
    pub async fn heartbeat(
        self: &Arc<Self>,
        request: &BrokerHeartbeatRequest,
        interval: Duration,
        session_timeout: Duration,
        deadline: Instant,
    ) -> Result<BrokerHeartbeatResponse, ControllerLinkError> {
        let attempt = ATTEMPT_TIMEOUT.min(session_timeout * 2 / 3);
        self.call_with_retry(request, deadline, RetryPolicy::Always(attempt), Some(interval)).await
    }

    /// Like [`Self::call`], but retries only if the controller has certainly not processed the request: it returned
    /// `NOT_CONTROLLER`, or the request was never sent. One attempt may last until the deadline, as long as that
    /// controller stays active.
    ///
    /// # Errors
    /// If the deadline passes, the connection closes after the request was sent, or another controller becomes active.
    pub async fn call_once<R>(
        self: &Arc<Self>,
        request: &R,
        deadline: Instant,
    ) -> Result<R::Response, ControllerLinkError>
    where
        R: Request,
        R::Response: ControllerResponse,
    {
        self.call_with_retry(request, deadline, RetryPolicy::IfUnsent, None).await
    }

    async fn call_with_retry<R>(
        self: &Arc<Self>,
        request: &R,
        deadline: Instant,
        retry: RetryPolicy,
        search_interval: Option<Duration>,
    ) -> Result<R::Response, ControllerLinkError>
    where
        R: Request,
        R::Response: ControllerResponse,
    {
        let mut backoff = BACKOFF_MIN;
        loop {
            let active = self.active(deadline).await?;
            let sent_at = time::now();
            // The request must not take effect after its caller has gone.
            if sent_at >= deadline {
                return Err(self.no_active_controller());
            }
            let remaining = deadline - sent_at;
            let attempt = if let RetryPolicy::Always(limit) = retry { remaining.min(limit) } else { remaining };
            let response = runtime::select! {
                response = active.connection.call_with_timeout(request, attempt) => response,
                () = self.wait_until_replaced(&active) => {
                    return Err(ControllerLinkError::Replaced { controller: active.id });
                }
                () = self.find_successor(&active, search_interval) => {
                    runtime::mark!("heartbeat leaves a silent controller for its successor");
                    self.abandon(&active);
                    continue;
                }
            };
            let cause = match response {
                Ok(response) if response.error_code() != ErrorCode::NotController.code() => {
                    self.state.lock().round_trip = time::now() - sent_at;
                    return Ok(response);
                }
                Ok(_) => None,
                // The caller's deadline says nothing about the controller. The connection has its own timeout.
                Err(cause @ ClientError::Timeout { .. }) if retry == RetryPolicy::IfUnsent => {
                    return Err(ControllerLinkError::NoResponse { controller: active.id, cause });
                }
                Err(cause) => Some(cause),
            };
            runtime::mark!(
                matches!(cause, Some(ClientError::Timeout { .. })) && attempt < remaining.min(ATTEMPT_TIMEOUT),
                "heartbeat gives up on a silent controller early for a short session"
            );
            self.abandon(&active);
            if let Some(cause) = cause {
                let is_retriable = retry != RetryPolicy::IfUnsent || cause.is_unsent();
                if !is_retriable || time::now() + backoff >= deadline {
                    return Err(ControllerLinkError::NoResponse { controller: active.id, cause });
                }
            }
            time::sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    /// Abandons the current controller if a sibling link found another one active, or the same one in a later term. It
    /// may have lost power without closing the connection. A caller's deadline may be too short to detect that, and a
    /// forwarded request cannot be retried.
    fn on_active_discovered(&self, leader: QuorumLeader) {
        self.discovered.send_replace(Some(leader));
        let active = self.state.lock().active.clone();
        if let Some(active) = active.filter(|active| active.is_replaced_by(leader)) {
            runtime::mark!(active.id == leader.id, "broker drops its connection to a controller that leads again");
            self.abandon(&active);
        }
    }

    /// Completes one attempt timeout after a successor of `active` is discovered, which gives a live controller time to
    /// return `NOT_CONTROLLER`.
    async fn wait_until_replaced(&self, active: &ActiveConnection) {
        let mut discovered = self.discovered.subscribe();
        // The wait cannot fail, because this link holds the sender.
        let _ = discovered.wait_for(|leader| leader.is_some_and(|leader| active.is_replaced_by(leader))).await;
        time::sleep(ATTEMPT_TIMEOUT).await;
    }

    /// Searches after each `interval`, and completes when a controller claims to lead in a later term than `silent`.
    /// Never completes without an interval.
    #[mutant("heartbeat-waits-for-lost-controller", term > silent.term => false)]
    async fn find_successor(&self, silent: &ActiveConnection, interval: Option<Duration>) {
        let Some(interval) = interval else { return std::future::pending().await };
        loop {
            time::sleep(interval).await;
            let (term, _) = self.discover().await;
            if term > silent.term {
                return;
            }
        }
    }

    /// Sends no further request on a connection. It closes once no caller waits on it.
    fn abandon(&self, abandoned: &ActiveConnection) {
        let mut state = self.state.lock();
        if state.active.as_ref().is_some_and(|active| active.connection.is_same(&abandoned.connection)) {
            state.active = None;
        }
    }

    fn connected(&self) -> Option<ActiveConnection> {
        let mut state = self.state.lock();
        let now = time::now();
        let used_at = state.used_at.replace(now);
        let is_idle = used_at.zip(self.idle_max).is_some_and(|(used_at, idle_max)| now - used_at >= idle_max);
        if is_idle || state.active.as_ref().is_some_and(|active| active.connection.is_closed()) {
            state.active = None;
        }
        state.active.clone()
    }

    async fn active(self: &Arc<Self>, deadline: Instant) -> Result<ActiveConnection, ControllerLinkError> {
        if let Some(active) = self.connected() {
            return Ok(active);
        }
        time::timeout_at(deadline, self.wait_for_discovery(deadline)).await.map_err(|_| self.no_active_controller())
    }

    /// A discovery has its own task, and a least duration. Callers that gave up one after another would otherwise each
    /// start it again, and none would have the time to finish it.
    async fn wait_for_discovery(self: &Arc<Self>, deadline: Instant) -> ActiveConnection {
        loop {
            let turn = self.discovery.clone().lock_owned().await;
            if let Some(active) = self.connected() {
                return active;
            }
            let limit = (deadline - time::now()).clamp(ATTEMPT_TIMEOUT, DISCOVERY_TIME_MAX);
            task::spawn_critical("controller-discovery", self.clone().discover_within(limit, turn));
        }
    }

    fn no_active_controller(&self) -> ControllerLinkError {
        ControllerLinkError::NoActiveController { known: self.controllers.candidates().len() }
    }

    /// Asks the active controller for the voters, if it is found before the deadline.
    pub async fn refresh_voters(self: &Arc<Self>, deadline: Instant) {
        let Ok(active) = self.active(deadline).await else { return };
        let Some(address) = self.controllers.known().remove(&active.id) else {
            self.abandon(&active);
            return;
        };
        let described = self.describe(Some(active.id), &address, &active.connection).await;
        if described.and_then(|(_, leader)| leader) != Some(active.id) {
            self.abandon(&active);
        }
    }

    /// Connects the link to the active controller, if it is found within `limit`.
    async fn discover_within(self: Arc<Self>, limit: Duration, _turn: OwnedAsyncMutexGuard<()>) {
        let Ok((term, active)) = time::timeout(limit, self.discover()).await else { return };
        let leader = QuorumLeader { id: active.id, term };
        self.controllers.set_leader(leader);
        self.discovered.send_replace(Some(leader));
        {
            let mut state = self.state.lock();
            state.active = Some(active);
            state.used_at = Some(time::now());
        }
        for sibling in &self.siblings {
            sibling.on_active_discovered(leader);
        }
    }

    /// Queries all controllers concurrently, with backoff, until one claims to lead. Returns it and its term.
    async fn discover(&self) -> (u64, ActiveConnection) {
        let mut backoff = BACKOFF_MIN;
        loop {
            if let Some(found) = self.query_all().await {
                return found;
            }
            time::sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    /// Returns the leader and its term. Only a controller's own claim counts, because a follower keeps naming a leader
    /// that has failed or has lost its majority.
    async fn query_all(&self) -> Option<(u64, ActiveConnection)> {
        let query = |(id, address): (Option<BrokerId>, String)| async move {
            let connection = self.connect(&address).await?;
            Some((id, self.describe(id, &address, &connection).await?, connection))
        };
        let mut queried = self.controllers.candidates();
        let mut queries: FuturesUnordered<_> = queried.iter().cloned().map(query).collect();
        let mut claims = LeaderClaims::new(self.controllers.leader().map_or(0, |leader| leader.term));
        while !claims.is_decided() {
            let next = if claims.has_claim() {
                time::timeout(OUTDATED_CLAIM_WAIT, queries.next()).await.ok().flatten()
            } else {
                queries.next().await
            };
            let Some(response) = next else { break };
            let Some((id, (term, leader), connection)) = response else { continue };
            let claimant = id.filter(|_| id == leader);
            claims.on_response(term, claimant.map(|id| ActiveConnection { id, term, connection }));
            // The response may have brought the leader's address, or the id of a bootstrap server.
            let named = leader.and_then(|id| Some((leader, self.controllers.known().remove(&id)?)));
            if let Some(named) = named.filter(|named| !queried.contains(named)) {
                queried.push(named.clone());
                queries.push(query(named));
            }
        }
        claims.into_best()
    }

    /// Asks controller `id` for the voters, and returns its term and the leader that it names.
    async fn describe(
        &self,
        id: Option<BrokerId>,
        address: &str,
        connection: &Connection,
    ) -> Option<(u64, Option<BrokerId>)> {
        let response = connection.call_with_timeout(&describe_controllers(), CONNECT_TIMEOUT).await.ok()?;
        if response.error_code == ErrorCode::ClusterAuthorizationFailed.code()
            && !self.is_denied.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                controller = address,
                "controller denies this broker: add its principal to the controller's super.users"
            );
        }
        let is_usable = response.error_code == ErrorCode::None.code() && self.controllers.learn(id, address, &response);
        is_usable.then(|| (leader_term(&response), BrokerId::from_wire(response.controller_id.0)))
    }

    async fn connect(&self, address: &str) -> Option<Connection> {
        let options = ConnectionOptions {
            client_id: self.client_id.clone(),
            connect_timeout: CONNECT_TIMEOUT,
            request_timeout: ATTEMPT_TIMEOUT,
            security: self.security.clone(),
            ..ConnectionOptions::default()
        };
        match Connection::connect(address, options).await {
            Ok(connection) => Some(connection),
            Err(error) => {
                tracing::debug!(controller = address, %error, "connection to controller failed");
                None
            }
        }
    }
}
