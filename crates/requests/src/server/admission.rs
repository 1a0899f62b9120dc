//! What happens to a connection before its requests are handled: it authenticates, and gets its plane.
//!
//! On the inter-broker listener, the client id of the first request says which plane the peer asks for. That id grants
//! nothing: the peer may probe the broker, but any other request needs the proof of the cluster secret first. On a
//! controller's listener, `ClusterAction` makes a node. A client waits until the node serves clients, and needs a slot
//! under `max.connections`.

use super::{
    ListenerRole, Shared,
    handshake::{HANDSHAKE_TIMEOUT, Handshake, HandshakeError},
    registry::ConnectionEntry,
};
use crate::{context::ConnectionInfo, quotas::Quota};
use protocol::{api::Plane, internal::is_node_client_id};
use runtime::{net::Stream, time};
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

impl Admission {
    /// Admits the connection. Unless it `is_pending`, it may be idle before its first request like any client.
    pub(super) async fn run(&mut self, stream: Stream, is_pending: bool) -> Result<AdmittedConnection, HandshakeError> {
        let mut deadline = time::now() + HANDSHAKE_TIMEOUT;
        let share = self.shared.client_budget.share(self.entry.stop_signal());
        let starting = Handshake::start(stream, self.peer, self.listener.clone(), share);
        let mut handshake = time::timeout_at(deadline, starting).await.map_err(|_| TIMED_OUT)??;
        let plane = match self.role {
            ListenerRole::Clients => Plane::Client,
            ListenerRole::Controller => Plane::Controller,
            ListenerRole::Shared => {
                let plane = self.requested_plane(&mut handshake, is_pending).await?;
                if !is_pending {
                    deadline = time::now() + HANDSHAKE_TIMEOUT;
                }
                plane
            }
        };
        time::timeout_at(deadline, self.authenticate(handshake, plane)).await.map_err(|_| TIMED_OUT)?
    }

    async fn requested_plane(&self, handshake: &mut Handshake, is_pending: bool) -> Result<Plane, HandshakeError> {
        let limits = &self.shared.options.limits;
        let uses_sasl = self.listener.protocol.uses_sasl();
        let first = handshake.peek(if uses_sasl { self.listener.frame_bytes_max } else { limits.request_bytes_max });
        let (_, client_id) = match if is_pending { Some(HANDSHAKE_TIMEOUT) } else { limits.idle_max } {
            Some(limit) => time::timeout(limit, first).await.map_err(|_| TIMED_OUT)??,
            None => first.await?,
        };
        Ok(if is_node_client_id(&client_id) { Plane::InterBroker } else { Plane::Client })
    }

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
        let (name, principal) = (self.listener.name.clone(), handshake.principal.clone());
        let (authorizer, metrics) = (options.authorizer.clone(), options.metrics.clone());
        let info = Arc::new(ConnectionInfo::new(name, plane, self.peer, principal, authorizer, metrics));
        // The ACLs of a controller that has just started may be outdated.
        if plane == Plane::Controller && info.authorizer.restricts(&info.principal) && !handler.until_serving().await {
            return Err(TIMED_OUT);
        }
        match plane {
            Plane::Client => {}
            Plane::InterBroker => {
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
