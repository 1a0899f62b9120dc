//! The broker's side of the socket server in `base/socket-server/src/server.rs`: its listeners, and the rules for its
//! requests.
//!
//! Every listener serves clients, other brokers and the controllers' probes, and `proof` separates them. Started by
//! `lib.rs`.

mod proof;

use crate::{
    config::ListenerConfig,
    handlers::{self, Services},
};
use futures_util::future::BoxFuture;
use metadata::{
    image::{Image, SecurityImage},
    record::Endpoint,
};
use protocol::{
    api::{ApiKey, JOIN_GROUP, PRODUCE, Plane, SYNC_GROUP, WRITE_TXN_MARKERS},
    frame::{FrameError, RequestHead},
    messages::{ApiVersionsRequest, ApiVersionsResponse},
};
use runtime::{net::Listener, sync::watch};
use security::ListenerSecurity;
use socket_server::{
    context::{ConnectionInfo, HandlerResult, RequestContext},
    quotas::QuotaManager,
    server::{
        Handshake, HandshakeError, ListenerRole, RequestHandler, ServerLimits, ServerListener, ServerOptions,
        SocketServer,
    },
};
use std::{fmt, io, sync::Arc, time::Duration};

/// The deadline of a request, regardless of the client's timeout.
const REQUEST_MAX: Duration = Duration::from_secs(300);
/// The longest timeout that a group member can specify.
const GROUP_MAX: Duration = Duration::from_millis(i32::MAX as u64);

/// A listener that is bound but does not accept connections yet.
pub(crate) struct BoundListener {
    listener: ServerListener,
    endpoint: Endpoint,
}

struct BrokerHandler {
    services: Arc<Services>,
    /// True once the broker is unfenced and has the cluster's users and ACLs.
    is_serving: watch::Receiver<bool>,
}

/// Creates a server without listeners. Clients wait until `is_serving` is true.
pub(crate) fn create(services: &Arc<Services>, is_serving: watch::Receiver<bool>) -> SocketServer {
    SocketServer::new(ServerOptions {
        node_id: services.config.node_id,
        properties: services.config.properties.clone(),
        limits: ServerLimits::new(&services.config.properties),
        authorizer: services.authorizer.clone(),
        metrics: services.metrics.clone(),
        handler: Arc::new(BrokerHandler { services: services.clone(), is_serving }),
    })
}

impl BoundListener {
    /// Binds a listener to its configured address.
    ///
    /// # Errors
    /// The operating system's error, for example if the address is in use or is not local.
    pub(crate) async fn bind(
        config: &ListenerConfig,
        role: ListenerRole,
        security: Arc<ListenerSecurity>,
    ) -> io::Result<Self> {
        let socket = Listener::bind(&config.bind).await?;
        let port = match config.advertised_port {
            0 => socket.local_address().port(),
            advertised => advertised,
        };
        let name = config.name.clone();
        let host = config.advertised_host.clone();
        let endpoint = Endpoint { name, host, port, security_protocol: security.protocol };
        Ok(Self { listener: ServerListener { socket, security, role }, endpoint })
    }

    /// Returns the advertised endpoint.
    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// See [`ListenerSecurity::has_revocable_trust`].
    pub(crate) fn has_revocable_trust(&self) -> bool {
        self.listener.security.has_revocable_trust()
    }

    /// Starts accepting connections.
    pub(crate) fn serve(self, server: &SocketServer) {
        server.serve(self.listener);
    }
}

impl fmt::Display for BoundListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.endpoint.name, self.listener.socket.local_address())
    }
}

impl RequestHandler for BrokerHandler {
    fn image(&self) -> Arc<Image> {
        self.services.metadata.image()
    }

    fn security(&self) -> Arc<SecurityImage> {
        self.services.metadata.security()
    }

    fn quotas(&self) -> &QuotaManager {
        &self.services.quotas
    }

    fn api_versions(&self, plane: Plane, version: i16, request: &ApiVersionsRequest) -> ApiVersionsResponse {
        handlers::api_versions_for(&self.services, plane, version, request)
    }

    fn handle(&self, context: RequestContext, head: RequestHead) -> Result<HandlerResult, FrameError> {
        handlers::handle(&self.services, context, head)
    }

    /// JoinGroup and SyncGroup wait for the other members for up to the rebalance timeout (`max.poll.interval.ms`),
    /// which the group's timers enforce.
    fn timeout(&self, api_key: ApiKey) -> Duration {
        if [JOIN_GROUP, SYNC_GROUP].contains(&api_key) { GROUP_MAX } else { REQUEST_MAX }
    }

    /// These APIs take effect as they are authorized. Any other may do its work in a future that runs only once it is
    /// first in the queue, so a client that stops reading could keep an authorized request until its permission is
    /// gone.
    fn is_pipelined(&self, api_key: ApiKey) -> bool {
        api_key == PRODUCE || api_key == WRITE_TXN_MARKERS
    }

    fn until_serving(&self) -> BoxFuture<'_, bool> {
        Box::pin(async { self.is_serving.clone().wait_for(|is_serving| *is_serving).await.is_ok() })
    }

    fn receive_proof<'a>(
        &'a self,
        handshake: &'a mut Handshake,
        info: &'a Arc<ConnectionInfo>,
    ) -> BoxFuture<'a, Result<(), HandshakeError>> {
        Box::pin(proof::receive(self, handshake, info))
    }

    fn on_close<'a>(&'a self, info: &'a ConnectionInfo) -> BoxFuture<'a, ()> {
        Box::pin(async { self.services.shares.on_disconnection(info) })
    }
}
