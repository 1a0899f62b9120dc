//! Broker liveness probes, which detect a failed broker before its session expires.
//!
//! A probe is a single attempt. [`BrokerSessions`](crate::control::BrokerSessions) interprets the result and decides
//! whether to probe again.

use crate::{ControllerConfig, control::ProbeResult, raft::applied::AppliedMetadata};
use collections::SortedMap;
use connection::{ClientError, Connection, ConnectionOptions};
use futures_util::future::join_all;
use metadata::image::BrokerImage;
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerEpoch, BrokerId},
    internal::BrokerProbeRequest,
};
use runtime::{
    sync::{Lock, LockRank},
    time::{self, Instant},
};
use security::{ClientSecurity, SecurityConfigError};
use socket_server::node_security::NodeSecurity;
use std::{io, sync::Arc, time::Duration};

/// If a broker is still unfenced this long after it refused a connection, it was alive when it refused.
const FENCED_WITHIN: Duration = Duration::from_secs(2);
/// The connect timeout and the request timeout of a probe.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1_000);

/// The broker to probe and its address.
#[derive(Clone, Debug)]
struct ProbeTarget {
    broker_id: BrokerId,
    /// The broker's listener, as `host:port`.
    address: String,
}

impl ProbeTarget {
    /// Selects the broker's inter-broker listener, or else its first listener. Returns `None` if it has no listener.
    fn new(broker_id: BrokerId, broker: &BrokerImage, inter_broker_listener: &str) -> Option<Self> {
        let endpoint = broker.listener(inter_broker_listener).or(broker.listeners.first())?;
        Some(Self { broker_id, address: endpoint.address() })
    }
}

/// Whether this controller's probes have ever reached a registered broker.
#[derive(Clone, Copy, Debug)]
enum Reachability {
    Unknown,
    RefusingSince(Instant),
    Reached,
}

/// Probes brokers and tracks which of them this controller has reached, because a firewall or a wrong advertised
/// address also causes refused connections.
pub struct BrokerProber {
    request: BrokerProbeRequest,
    inter_broker_listener: String,
    /// The login to that listener. An error means that this node has none, and leaves failures to the session timeout.
    login: Result<Option<Arc<ClientSecurity>>, SecurityConfigError>,
    /// By registration.
    reachability: Lock<SortedMap<(BrokerId, BrokerEpoch), Reachability>>,
}

impl BrokerProber {
    /// Creates a prober with no recorded results.
    pub async fn new(config: &ControllerConfig, security: &mut NodeSecurity) -> Self {
        let login = security.add_broker_login(&config.inter_broker_listener).await;
        if let Err(error) = &login {
            tracing::info!(%error, "controller cannot probe brokers: it fences them when their sessions expire");
        }
        let request = BrokerProbeRequest { cluster_id: config.cluster_id.clone(), controller_id: config.node_id };
        Self {
            request,
            login,
            inter_broker_listener: config.inter_broker_listener.clone(),
            reachability: Lock::new(LockRank::BrokerProbes, SortedMap::new()),
        }
    }

    /// Probes each new registration. Standby controllers do so too, so that they can trust a refused connection as
    /// soon as they become active.
    pub async fn probe_new_brokers(&self, applied: &AppliedMetadata) {
        let mut end = applied.watch_end();
        loop {
            let image = applied.image();
            self.reachability
                .lock()
                .retain(|(id, epoch), _| image.broker(*id).is_some_and(|broker| broker.epoch == *epoch));
            let is_due =
                |(id, broker): &(BrokerId, &BrokerImage)| match self.reachability.lock().get(&(*id, broker.epoch)) {
                    None => true,
                    // A listener that authenticates may not accept connections until its broker has current metadata.
                    Some(Reachability::Unknown) => matches!(self.login, Ok(Some(_))) && image.is_active(*id),
                    Some(Reachability::RefusingSince(_) | Reachability::Reached) => false,
                };
            let new: Vec<_> = image.brokers().filter(is_due).collect();
            let probes: Vec<_> = new.into_iter().map(|(id, broker)| self.probe(id, broker)).collect();
            join_all(probes).await;
            if end.changed().await.is_err() {
                return;
            }
        }
    }

    /// Connects to a broker and requests its incarnation id.
    pub async fn probe(&self, broker_id: BrokerId, broker: &BrokerImage) -> ProbeResult {
        let result = match (ProbeTarget::new(broker_id, broker, &self.inter_broker_listener), &self.login) {
            (Some(target), Ok(login)) => probe(&target, &self.request, login.clone()).await,
            (None, _) | (_, Err(_)) => ProbeResult::Unreachable,
        };
        let mut reachability = self.reachability.lock();
        let known = reachability.entry((broker_id, broker.epoch)).or_insert(Reachability::Unknown);
        match (result, *known) {
            (ProbeResult::Alive { .. }, _) => {
                *known = Reachability::Reached;
                result
            }
            (ProbeResult::Refused, Reachability::Unknown) => {
                *known = Reachability::RefusingSince(time::now());
                ProbeResult::NeverReached { refused_while_alive: false }
            }
            (ProbeResult::Refused, Reachability::RefusingSince(since)) => {
                ProbeResult::NeverReached { refused_while_alive: since.elapsed() >= FENCED_WITHIN }
            }
            (ProbeResult::Refused, Reachability::Reached)
            | (ProbeResult::Unreachable | ProbeResult::NeverReached { .. }, _) => result,
        }
    }
}

async fn probe(
    target: &ProbeTarget,
    request: &BrokerProbeRequest,
    security: Option<Arc<ClientSecurity>>,
) -> ProbeResult {
    match send_probe(target, request, security).await {
        Ok(result) => result,
        Err(ClientError::Connect { kind: io::ErrorKind::ConnectionRefused, .. }) => ProbeResult::Refused,
        Err(error) => {
            tracing::debug!(broker_id = target.broker_id.0, %error, "broker probe inconclusive");
            ProbeResult::Unreachable
        }
    }
}

async fn send_probe(
    target: &ProbeTarget,
    request: &BrokerProbeRequest,
    security: Option<Arc<ClientSecurity>>,
) -> Result<ProbeResult, ClientError> {
    let options = ConnectionOptions {
        client_id: format!("controller-{}-probe", request.controller_id),
        connect_timeout: PROBE_TIMEOUT,
        request_timeout: PROBE_TIMEOUT,
        frame_bytes_max: 1 << 16,
        security,
        broker: None,
        is_observed: false,
    };
    let connection = Connection::connect(&target.address, options).await?;
    let response = connection.call(request).await?;
    // A response from a different process at that address proves nothing about this broker.
    let is_alive = response.error_code == ErrorCode::None.code() && response.broker_id == target.broker_id;
    let incarnation_id = response.incarnation_id;
    Ok(if is_alive { ProbeResult::Alive { incarnation_id } } else { ProbeResult::Unreachable })
}
