//! What happens to a connection before its requests are handled: it authenticates, and gets its plane.
//!
//! On a broker's listener, the client id of the first request says which plane the peer asks for. That id grants
//! nothing: the peer may probe the broker, but any other request needs the proof of the cluster secret first. Outside
//! this broker's own inter-broker listener, both also need `ClusterAction`, as every request of a broker does in Kafka.
//! On a controller's listener, `ClusterAction` makes a node. A client waits until the node serves clients, and needs a
//! slot under `max.connections`.

use super::{
    ListenerRole, Shared,
    connection::CloseReason,
    handshake::{HANDSHAKE_TIMEOUT, Handshake, HandshakeError},
    pending::{self, PendingTicket},
    registry::ConnectionEntry,
};
use crate::{context::ConnectionInfo, quotas::Quota};
use protocol::{api::Plane, internal::is_node_client_id};
use runtime::{mutant, net::Stream, time};
use security::ListenerSecurity;
use std::{net::SocketAddr, sync::Arc, time::Duration};

/// The longest wait for `max.connection.creation.rate`, which bounds the accepted connections that wait.
const RATE_WAIT_MAX: Duration = Duration::from_secs(5);
const TIMED_OUT: HandshakeError = HandshakeError::Refused("the connection was not admitted in time");

/// A connection that is accepted, and the limits that it has yet to pass.
pub(super) struct Admission {
    pub(super) shared: Arc<Shared>,
    pub(super) entry: ConnectionEntry,
    pub(super) peer: SocketAddr,
    pub(super) listener: Arc<ListenerSecurity>,
    pub(super) role: ListenerRole,
    /// The connection creation rates that it has not been charged to.
    pub(super) rates: Vec<Quota>,
    /// The limit because of which a client is refused, though a node is not.
    pub(super) refusal: Option<&'static str>,
    /// Whether a peer that may be a node can authenticate without waiting for the rates.
    pub(super) may_skip_limits: bool,
}

/// A connection whose requests may be handled.
pub(super) struct AdmittedConnection {
    pub(super) handshake: Handshake,
    pub(super) info: Arc<ConnectionInfo>,
}

/// Counts one connection towards each rate, and waits until it is within all of them.
pub(super) async fn wait_for_rates(rates: &[Quota]) {
    if let Some(pause) = rates.iter().map(|rate| rate.charge(1.0)).max().filter(|pause| !pause.is_zero()) {
        time::sleep(pause).await;
    }
}

/// Runs one step of an admission, unless the deadline passes or another connection takes the ticket.
async fn step<T>(
    work: impl Future<Output = Result<T, HandshakeError>>,
    deadline: Option<time::Instant>,
    ticket: Option<&PendingTicket>,
) -> Result<T, CloseReason> {
    let expired = async {
        match deadline {
            Some(deadline) => time::sleep_until(deadline).await,
            None => std::future::pending().await,
        }
    };
    runtime::select! {
        () = pending::evicted(ticket) => Err(CloseReason::Limit(pending::TOO_MANY)),
        done = work => done.map_err(CloseReason::Handshake),
        () = expired => Err(CloseReason::Handshake(TIMED_OUT)),
    }
}

impl Admission {
    /// Admits the connection. Without a `ticket`, it may be idle before its first request like any client.
    pub(super) async fn run(
        &mut self,
        stream: Stream,
        mut ticket: Option<PendingTicket>,
    ) -> Result<AdmittedConnection, CloseReason> {
        let mut deadline = time::now() + HANDSHAKE_TIMEOUT;
        let share = self.shared.client_budget.share(self.entry.stop_signal());
        let starting = Handshake::start(stream, self.peer, self.listener.clone(), share);
        let mut handshake = step(starting, Some(deadline), ticket.as_ref()).await?;
        if self.role == ListenerRole::Clients && !self.listener.protocol.uses_sasl() {
            // The peer has authenticated, and has passed the limits for clients.
            ticket = None;
        }
        let plane = match (self.role, &ticket) {
            (ListenerRole::Controller, _) => Plane::Controller,
            (_, Some(ticket)) => step(self.requested_plane(&mut handshake), Some(deadline), Some(ticket)).await?,
            (_, None) => {
                let idle_until = self.shared.options.limits.idle_max.map(|idle_max| time::now() + idle_max);
                let plane =
                    step(self.requested_plane(&mut handshake), idle_until, None).await.map_err(Self::as_if_admitted)?;
                deadline = time::now() + HANDSHAKE_TIMEOUT;
                plane
            }
        };
        step(self.authenticate(handshake, plane), Some(deadline), ticket.as_ref()).await
    }

    /// A client that is idle, or whose first request is invalid, has not failed a handshake.
    fn as_if_admitted(reason: CloseReason) -> CloseReason {
        match reason {
            CloseReason::Handshake(HandshakeError::Frame(_)) => CloseReason::Requested("a request cannot be parsed"),
            CloseReason::Handshake(HandshakeError::Refused(_)) => CloseReason::Idle,
            other => other,
        }
    }

    async fn requested_plane(&self, handshake: &mut Handshake) -> Result<Plane, HandshakeError> {
        let limits = &self.shared.options.limits;
        let uses_sasl = self.listener.protocol.uses_sasl();
        let first = handshake.peek(if uses_sasl { self.listener.frame_bytes_max } else { limits.request_bytes_max });
        let (_, client_id) = first.await.inspect_err(|error| handshake.log_unexpected(error))?;
        Ok(if is_node_client_id(&client_id) { Plane::InterBroker } else { Plane::Client })
    }

    #[mutant("one-listener-for-brokers", is_allowed => self.role == ListenerRole::Shared)]
    async fn authenticate(
        &mut self,
        mut handshake: Handshake,
        plane: Plane,
    ) -> Result<AdmittedConnection, HandshakeError> {
        let options = self.shared.options.clone();
        let handler = &*options.handler;
        if plane == Plane::Client {
            self.pass_client_limits().await?;
        } else if !self.may_skip_limits {
            self.pass_rates().await?;
        }
        let api_versions = |version, request: &_| handler.api_versions(plane, version, request);
        handshake.authenticate(plane, || handler.security(), api_versions).await?;
        let name = self.listener.name.clone();
        let principal = handshake.principal.clone();
        let authorizer = options.authorizer.clone();
        let metrics = options.metrics.clone();
        let info = Arc::new(ConnectionInfo::new(name, plane, self.peer, principal, authorizer, metrics));
        // The ACLs of a controller that has just started may be outdated.
        if plane == Plane::Controller && info.authorizer.restricts(&info.principal) && !handler.until_serving().await {
            return Err(TIMED_OUT);
        }
        match plane {
            Plane::Client => {}
            Plane::InterBroker => {
                let is_allowed = self.role == ListenerRole::Shared || info.has_cluster_action(&handler.security());
                if !is_allowed {
                    let listener = &*info.listener;
                    let principal = info.principal.name();
                    tracing::info!(listener, peer = %self.peer, principal, "node refused: principal lacks ClusterAction");
                    return Err(HandshakeError::Refused("the principal lacks ClusterAction"));
                }
                handler.receive_proof(&mut handshake, &info).await?;
                self.entry.exempt_node(self.peer.ip());
            }
            Plane::Controller if info.has_cluster_action(&handler.security()) => self.entry.exempt_node(self.peer.ip()),
            Plane::Controller => self.pass_client_limits().await?,
        }
        Ok(AdmittedConnection { handshake, info })
    }

    async fn pass_client_limits(&mut self) -> Result<(), HandshakeError> {
        self.refusal.map_or(Ok(()), |reason| Err(HandshakeError::Refused(reason)))?;
        if !self.shared.options.handler.until_serving().await {
            return Err(TIMED_OUT);
        }
        self.pass_rates().await?;
        self.entry.acquire_slot().await;
        Ok(())
    }

    async fn pass_rates(&mut self) -> Result<(), HandshakeError> {
        let rates = std::mem::take(&mut self.rates);
        if rates.iter().any(|rate| rate.charge(0.0) > RATE_WAIT_MAX) {
            return Err(HandshakeError::Refused("max.connection.creation.rate reached"));
        }
        wait_for_rates(&rates).await;
        Ok(())
    }
}
