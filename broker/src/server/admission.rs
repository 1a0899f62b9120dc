//! What happens to a connection before its requests are handled: it authenticates, and gets its plane.
//!
//! On the inter-broker listener, the client id of the first request separates nodes from clients. That id grants
//! nothing. A node may probe this broker, but any other request needs the proof of the cluster secret first, whatever
//! the security protocol and the ACLs are. A client waits until the broker is unfenced, and needs a slot under
//! `max.connections`.

use super::{ListenerRole, Shared, registry::ConnectionEntry};
use crate::handlers::{self, BrokerChallenge, ChallengeOutcome, api_versions_for};
use metadata::{image::SECURITY_SINCE, record::SecurityProtocol};
use protocol::{
    api::{API_VERSIONS, BROKER_AUTHENTICATE, BROKER_PROBE, Plane},
    frame::{RequestHead, decode_body, encode_unsupported_api_versions},
    internal::is_node_client_id,
};
use requests::{
    authorizer::{AclOperation, Requester, Resource},
    context::{ConnectionInfo, HandlerResult, RequestContext},
    handshake::{HANDSHAKE_TIMEOUT, Handshake, HandshakeError},
    quotas::Quota,
};
use runtime::{net::Stream, time};
use security::ListenerSecurity;
use std::{net::SocketAddr, sync::Arc, time::Duration};

/// The longest wait for `max.connection.creation.rate`, which bounds the accepted connections that wait.
const RATE_WAIT_MAX: Duration = Duration::from_secs(5);
const TIMED_OUT: HandshakeError = HandshakeError::Refused("the connection was not admitted in time");

/// The admission of one connection.
pub(super) struct Admission<'a> {
    pub(super) shared: &'a Shared,
    pub(super) entry: &'a mut ConnectionEntry,
    pub(super) peer: SocketAddr,
    pub(super) listener: Arc<ListenerSecurity>,
    pub(super) role: ListenerRole,
    pub(super) rates: Vec<Quota>,
    pub(super) refusal: Option<&'static str>,
}

/// A connection whose requests may be handled.
pub(super) struct AdmittedConnection {
    pub(super) handshake: Handshake,
    pub(super) info: Arc<ConnectionInfo>,
    /// Whether this is a broker that was admitted without a proof. It must connect again once there is a secret.
    pub(super) lacks_proof: bool,
}

/// Counts one connection towards each rate, and waits until it is within all of them.
pub(super) async fn wait_for_rates(rates: &[Quota]) {
    if let Some(pause) = rates.iter().map(|rate| rate.charge(1.0)).max().filter(|pause| !pause.is_zero()) {
        time::sleep(pause).await;
    }
}

impl Admission<'_> {
    /// Admits the connection. Unless it `is_pending`, it may be idle before its first request like any client.
    pub(super) async fn run(self, stream: Stream, is_pending: bool) -> Result<AdmittedConnection, HandshakeError> {
        let mut deadline = time::now() + HANDSHAKE_TIMEOUT;
        let starting = Handshake::start(stream, self.peer, self.listener.clone());
        let mut handshake = time::timeout_at(deadline, starting).await.map_err(|_| TIMED_OUT)??;
        let mut is_node = false;
        if self.role != ListenerRole::Clients {
            let idle_max = self.shared.services.server_config.connections_idle_max;
            let limit = if is_pending { Some(HANDSHAKE_TIMEOUT) } else { idle_max };
            let bytes_max = match self.listener.protocol.uses_sasl() {
                true => self.listener.frame_bytes_max,
                false => self.shared.services.server_config.request_bytes_max,
            };
            let first = match limit {
                Some(limit) => time::timeout(limit, handshake.peek(bytes_max)).await.map_err(|_| TIMED_OUT)?,
                None => handshake.peek(bytes_max).await,
            };
            (is_node, deadline) = (is_node_client_id(&first?.1), time::now() + HANDSHAKE_TIMEOUT);
        }
        let refusal = self.refusal.or((self.role == ListenerRole::Interim).then_some("this port serves only brokers"));
        if let Some(reason) = refusal.filter(|_| !is_node) {
            return Err(HandshakeError::Refused(reason));
        }
        let plane = if is_node { Plane::InterBroker } else { Plane::Client };
        time::timeout_at(deadline, self.authenticate(handshake, plane)).await.map_err(|_| TIMED_OUT)?
    }

    async fn authenticate(self, mut handshake: Handshake, plane: Plane) -> Result<AdmittedConnection, HandshakeError> {
        let services = &self.shared.services;
        if plane == Plane::Client {
            // An error means that the broker is stopping.
            self.shared.is_serving.clone().wait_for(|is_serving| *is_serving).await.map_err(|_| TIMED_OUT)?;
            if self.rates.iter().any(|rate| rate.charge(0.0) > RATE_WAIT_MAX) {
                return Err(HandshakeError::Refused("max.connection.creation.rate reached"));
            }
            wait_for_rates(&self.rates).await;
            self.entry.acquire_slot().await;
        }
        let api_versions = |version, request: &_| api_versions_for(services, plane, version, request);
        handshake.authenticate(plane, || services.metadata.security(), api_versions).await?;
        let (name, principal) = (self.listener.name.clone(), handshake.principal.clone());
        let info = Arc::new(ConnectionInfo::new(name, plane, self.peer, principal, services.authorizer.clone()));
        let mut lacks_proof = false;
        if plane == Plane::InterBroker {
            lacks_proof = !self.receive_proof(&mut handshake, &info).await?;
            self.entry.exempt();
        }
        Ok(AdmittedConnection { handshake, info, lacks_proof })
    }

    /// Serves a node until it has proven the cluster secret. Returns false if it is admitted without a proof.
    async fn receive_proof(
        &self,
        handshake: &mut Handshake,
        info: &Arc<ConnectionInfo>,
    ) -> Result<bool, HandshakeError> {
        let (services, mut challenge) = (&self.shared.services, BrokerChallenge::default());
        let context = |head: &RequestHead| {
            RequestContext::new(info.clone(), head, None, time::now() + HANDSHAKE_TIMEOUT, services.metadata.security())
        };
        loop {
            let (key, _) = handshake.peek(services.server_config.request_bytes_max).await?;
            if key == API_VERSIONS || key == BROKER_PROBE {
                let head = handshake.next_request(Plane::InterBroker).await?;
                if head.is_unsupported_api_versions() {
                    handshake.stream.send(&encode_unsupported_api_versions(head.correlation_id), &[]).await?;
                    continue;
                }
                match handlers::handle(services, context(&head), head)? {
                    HandlerResult::Done(response) => handshake.respond(response).await?,
                    _ => unreachable!("ApiVersions and BrokerProbe never wait"),
                }
            } else if key == BROKER_AUTHENTICATE {
                let head = handshake.next_request(Plane::InterBroker).await?;
                let outcome = match self.needs_no_proof(info) {
                    true => ChallengeOutcome::Waived,
                    false => challenge.step(&services.metadata.image(), services.config.node_id, &decode_body(&head)?),
                };
                handshake.respond(context(&head).respond(&outcome.response())).await?;
                match outcome {
                    ChallengeOutcome::Challenged(_) => {}
                    ChallengeOutcome::Proven => return Ok(true),
                    ChallengeOutcome::Waived => return Ok(false),
                    ChallengeOutcome::Rejected(reason) => return Err(self.reject(reason)),
                }
            } else if self.needs_no_proof(info) {
                return Ok(false);
            } else {
                return Err(self.reject("the sender has not proven the cluster secret"));
            }
        }
    }

    /// Until the cluster finalizes the level that has a secret, brokers of older builds must be able to replicate.
    /// They use the interim port, or an inter-broker listener that they expect clients not to reach.
    fn needs_no_proof(&self, info: &ConnectionInfo) -> bool {
        let image = self.shared.services.metadata.image();
        // A broker that still replays the metadata log passes through the old levels.
        let is_current = *self.shared.is_serving.borrow();
        let requester = Requester { principal: &info.principal, host: Some(info.peer.ip()) };
        let verdict =
            info.authorizer.decide(&image.security.acls, requester, AclOperation::ClusterAction, Resource::Cluster);
        let is_trusted = match self.listener.protocol {
            SecurityProtocol::Plaintext => {
                self.role == ListenerRole::Interim || self.shared.services.config.listeners.len() > 1
            }
            SecurityProtocol::Ssl | SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => verdict.is_allowed(),
        };
        is_current && is_trusted && image.features.metadata_version() < SECURITY_SINCE
    }

    fn reject(&self, reason: &'static str) -> HandshakeError {
        let listener = &*self.listener.name;
        tracing::info!(target: "gregor_security", listener, peer = %self.peer, reason, "broker authentication failed");
        HandshakeError::Refused(reason)
    }
}
