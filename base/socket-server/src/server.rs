//! The socket server of brokers and controllers: everything between accepting a connection and writing the last byte of
//! a response, like Kafka's `SocketServer`. It does not interpret request bodies; a [`RequestHandler`] does.
//!
//! The limits are here, so that every API and every listener has them:
//!
//! | Resource | Limit | Module |
//! |---|---|---|
//! | Connections | `max.connections`, the limits per address, the creation rates | `registry`, `acceptor` |
//! | Handshakes | A deadline, and a number for each listener | `admission`, `pending` |
//! | Memory | `queued.max.request.bytes`, from a request's first byte to its response's last | `budget` |
//! | Writes that wait for a slow disk | Half of that in addition | `budget`, `connection` |
//! | CPU | A time slice for each connection, and turns for expensive requests | `connection` |
//!
//! Nodes are exempt from the limits on connections and have a memory budget of their own, so that clients cannot stall
//! replication, Raft or heartbeats. A connection is a node's only after it has authenticated as one.

mod acceptor;
mod admission;
mod budget;
mod connection;
mod handshake;
mod pending;
mod registry;
mod responses;

pub use handshake::{HANDSHAKE_TIMEOUT, Handshake, HandshakeError};

use crate::{
    authorizer::Authorizer,
    context::{ConnectionInfo, HandlerResult, RequestContext},
    metrics::ServerMetrics,
    quotas::QuotaManager,
};
use budget::RequestBudget;
use futures_util::future::BoxFuture;
use metadata::{
    config::{Properties, broker_keys},
    image::{Image, SecurityImage},
};
use protocol::{
    api::{ApiKey, Plane},
    frame::{FrameError, RequestHead},
    ids::BrokerId,
    messages::{ApiVersionsRequest, ApiVersionsResponse},
};
use registry::ConnectionRegistry;
use runtime::{
    net::Listener,
    sync::{Lock, LockRank, ShutdownTrigger, shutdown},
    task::{self, JoinHandle},
};
use security::ListenerSecurity;
use std::{sync::Arc, time::Duration};

/// The memory budget if `queued.max.request.bytes` sets none, and memory is plentiful.
const QUEUED_BYTES_DEFAULT: usize = 256 << 20;

/// What a broker or a controller does with the requests of its connections.
pub trait RequestHandler: Send + Sync + 'static {
    /// Returns the node's current metadata, which has the dynamic limits.
    fn image(&self) -> Arc<Image>;

    /// Returns the current ACLs, users and quotas. Called for each request.
    fn security(&self) -> Arc<SecurityImage>;

    /// Returns the usage of the quotas.
    fn quotas(&self) -> &QuotaManager;

    /// Answers an ApiVersions request that precedes authentication.
    fn api_versions(&self, plane: Plane, version: i16, request: &ApiVersionsRequest) -> ApiVersionsResponse;

    /// Handles one request until it completes or has to wait. Must not block.
    ///
    /// # Errors
    /// The body cannot be decoded. The connection is then closed.
    fn handle(&self, context: RequestContext, head: RequestHead) -> Result<HandlerResult, FrameError>;

    /// Returns the time that a request has for its response.
    fn timeout(&self, api_key: ApiKey) -> Duration;

    /// Returns whether a request may start before the earlier responses of its connection are sent.
    fn is_pipelined(&self, api_key: ApiKey) -> bool;

    /// Waits until the node serves clients. Returns false if it is stopping.
    fn until_serving(&self) -> BoxFuture<'_, bool> {
        Box::pin(std::future::ready(true))
    }

    /// Serves a peer that asks for the inter-broker plane until it has proven that it is a broker.
    ///
    /// # Errors
    /// The peer gives no valid proof.
    fn receive_proof<'a>(
        &'a self,
        _handshake: &'a mut Handshake,
        _info: &'a Arc<ConnectionInfo>,
    ) -> BoxFuture<'a, Result<(), HandshakeError>> {
        Box::pin(std::future::ready(Err(HandshakeError::Refused("this node has no inter-broker listener"))))
    }

    /// Called after an admitted connection has closed, unless the server is stopping.
    fn on_close<'a>(&'a self, _info: &'a ConnectionInfo) -> BoxFuture<'a, ()> {
        Box::pin(std::future::ready(()))
    }
}

/// Which peers a listener serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenerRole {
    /// Clients, and the nodes that have this listener as their inter-broker listener, as during a change of it. Such a
    /// node needs `ClusterAction`, and is subject to the limits for clients until it is admitted.
    Clients,
    /// Clients and nodes: the inter-broker listener.
    Shared,
    /// A controller's listener. A principal with `ClusterAction` is a node, and any other a client.
    Controller,
}

/// A listener that is bound but does not accept connections yet.
pub struct ServerListener {
    /// The listening socket.
    pub socket: Listener,
    /// The listener's name, and its TLS and SASL configuration.
    pub security: Arc<ListenerSecurity>,
    /// The peers that it serves.
    pub role: ListenerRole,
}

/// The limits that cannot change while a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServerLimits {
    /// `connections.max.idle.ms`; `None` if it is negative: idle connections are never closed.
    pub idle_max: Option<Duration>,
    /// `socket.request.max.bytes`
    pub request_bytes_max: usize,
    /// `queued.max.requests`: in gregor, the maximum number of in-flight requests per connection.
    pub queued_requests_max: usize,
    /// `queued.max.request.bytes`: the size of each memory budget.
    pub queued_bytes_max: usize,
}

/// What a [`SocketServer`] needs from its node.
pub struct ServerOptions {
    /// `node.id`, which selects the node's dynamic configuration.
    pub node_id: BrokerId,
    /// The node's static configuration.
    pub properties: Arc<Properties>,
    /// The limits on connections and requests.
    pub limits: ServerLimits,
    /// Decides the permissions of each connection's principal.
    pub authorizer: Arc<Authorizer>,
    /// Receives the counts of connections and requests.
    pub metrics: Arc<ServerMetrics>,
    /// Serves the requests.
    pub handler: Arc<dyn RequestHandler>,
}

/// The listeners of a broker or a controller, and their open connections.
pub struct SocketServer {
    shared: Arc<Shared>,
    stop: ShutdownTrigger,
    accepting: Lock<Vec<JoinHandle<()>>>,
}

/// What all connections of a server use.
struct Shared {
    options: Arc<ServerOptions>,
    registry: Arc<ConnectionRegistry>,
    client_budget: Arc<RequestBudget>,
    node_budget: Arc<RequestBudget>,
}

impl ServerLimits {
    /// Reads the limits from a node's static configuration.
    pub fn new(properties: &Properties) -> Self {
        let queued_bytes_default = properties.memory_limit.scale(QUEUED_BYTES_DEFAULT);
        Self {
            idle_max: u64::try_from(properties.value(broker_keys::CONNECTIONS_MAX_IDLE_MS))
                .ok()
                .map(Duration::from_millis),
            request_bytes_max: properties.value(broker_keys::SOCKET_REQUEST_MAX_BYTES),
            queued_requests_max: properties.value(broker_keys::QUEUED_MAX_REQUESTS),
            queued_bytes_max: usize::try_from(properties.value(broker_keys::QUEUED_MAX_REQUEST_BYTES))
                .unwrap_or(queued_bytes_default),
        }
    }
}

impl SocketServer {
    /// Creates a server without listeners.
    pub fn new(options: ServerOptions) -> Self {
        let options = Arc::new(options);
        let budget = |name| RequestBudget::new(&options.limits, options.metrics.budget(name));
        let shared = Shared {
            registry: ConnectionRegistry::new(options.clone()),
            client_budget: budget("clients"),
            node_budget: budget("nodes"),
            options: options.clone(),
        };
        Self { shared: Arc::new(shared), stop: shutdown().0, accepting: Lock::new(LockRank::Server, Vec::new()) }
    }

    /// Accepts connections on a listener until the server stops.
    pub fn serve(&self, listener: ServerListener) {
        let name = if listener.role == ListenerRole::Controller { "controller-acceptor" } else { "broker-acceptor" };
        let shared = self.shared.clone();
        let stop = self.stop.listener();
        let accepting = task::spawn_critical(name, async move {
            runtime::select! {
                () = stop.requested() => {}
                () = acceptor::run(shared, listener) => {}
            }
        });
        self.accepting.lock().push(accepting);
    }

    /// Returns whether a request waits for a slow disk. Its connection may have closed.
    pub fn has_queued_writes(&self) -> bool {
        self.shared.client_budget.queued_bytes() + self.shared.node_budget.queued_bytes() > 0
    }

    /// Stops accepting, closes all connections, and waits until they are closed.
    pub async fn stop(&self) {
        self.stop.request();
        let accepting = std::mem::take(&mut *self.accepting.lock());
        for accepting in accepting {
            // An acceptor that panicked has already reported the panic and stopped.
            let _ = accepting.await;
        }
        self.shared.registry.close_all().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_use_defaults_and_negative_idle_timeout_means_none() {
        let limits = ServerLimits::new(&Properties::new());
        assert_eq!(limits.idle_max, Some(Duration::from_secs(600)));
        assert_eq!((limits.request_bytes_max, limits.queued_bytes_max), (100 << 20, 256 << 20));
        let properties = Properties::new().with("connections.max.idle.ms", "-1").unwrap();
        assert_eq!(ServerLimits::new(&properties).idle_max, None);
    }
}
