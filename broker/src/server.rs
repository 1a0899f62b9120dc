//! The socket server: accepts connections on the listeners, enforces connection limits, and closes connections at
//! shutdown.
//!
//! Every listener serves clients. The inter-broker listener also serves other brokers and the controllers' probes, and
//! `admission` separates them. Started by `lib.rs`.

mod admission;
mod budget;
mod connection;
mod registry;
mod responses;

use crate::{config::ListenerConfig, handlers::Services};
use budget::RequestBudget;
use connection::ServerConnection;
use metadata::record::Endpoint;
use protocol::api::Plane;
use registry::{ConnectionEntry, ConnectionRegistry};
use requests::{
    authorizer::Principal,
    pending::{self, PendingConnections, PendingTicket},
    quotas::Quota,
};
use runtime::{
    net::{Listener, Stream},
    sync::{Lock, Shutdown, ShutdownTrigger, shutdown, watch},
    task::{self, JoinHandle},
    time,
};
use security::ListenerSecurity;
use std::{fmt, io, net::SocketAddr, sync::Arc, time::Duration};

/// Lock rank of the list of acceptors and of the broker's connection rate. Neither is held together with the other.
const RANK: u8 = 50;
/// The backoff after a failed accept.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// How many connections the inter-broker listener accepts beyond the limits for clients, because they may be from
/// brokers, and for how long such a connection is safe from being replaced by the next one.
const OVERFLOW_MAX: usize = 16;
const OVERFLOW_GRACE: Duration = Duration::from_millis(50);
const CREATION_RATE: &str = "max.connection.creation.rate";

/// Which peers a listener serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ListenerRole {
    /// Only clients.
    Clients,
    /// Clients and nodes: the inter-broker listener.
    Shared,
    /// Only nodes, and only until the cluster has a secret. A broker with a single `PLAINTEXT` listener opens this
    /// second port, so that it never has to trust an unproven broker on the port of its clients.
    Interim,
}

/// A listener that is bound but does not accept connections yet.
pub(crate) struct BoundListener {
    listener: Listener,
    endpoint: Endpoint,
    security: Arc<ListenerSecurity>,
    role: ListenerRole,
}

/// The listeners of a broker and their open connections.
pub(crate) struct SocketServer {
    shared: Arc<Shared>,
    stop: ShutdownTrigger,
    accepting: Lock<Vec<JoinHandle<()>>>,
}

struct Shared {
    services: Arc<Services>,
    /// True once the broker is unfenced and has the cluster's users and ACLs.
    is_serving: watch::Receiver<bool>,
    registry: Arc<ConnectionRegistry>,
    /// Brokers have a budget of their own, so that clients cannot stall replication.
    client_budget: Arc<RequestBudget>,
    broker_budget: Arc<RequestBudget>,
    /// The value of `max.connection.creation.rate`, and its usage.
    creation_rate: Lock<Option<(i64, Quota)>>,
}

/// The state of one listener's accept loop.
struct Acceptor {
    bound: BoundListener,
    creation_rate: Option<Quota>,
    handshakes: Arc<PendingConnections>,
    overflow: Arc<PendingConnections>,
    /// Whether the last connection was refused for lack of file descriptors, which has been logged.
    is_refusing: bool,
}

/// A new connection that is within the limits.
struct AcceptedConnection {
    entry: ConnectionEntry,
    peer: SocketAddr,
    listener: Arc<ListenerSecurity>,
    role: ListenerRole,
    /// The connection creation rates that a client has yet to pass.
    rates: Vec<Quota>,
    /// The limit because of which a client is refused, though a node is not.
    refusal: Option<&'static str>,
    /// Present if the connection is beyond the limits for clients, or has yet to authenticate.
    ticket: Option<PendingTicket>,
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
        let listener = Listener::bind(&config.bind).await?;
        let port = match config.advertised_port {
            0 => listener.local_address().port(),
            advertised => advertised,
        };
        let (name, host) = (config.name.clone(), config.advertised_host.clone());
        Ok(Self {
            listener,
            endpoint: Endpoint { name, host, port, security_protocol: security.protocol },
            security,
            role,
        })
    }

    /// Returns the advertised endpoint.
    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }
}

impl fmt::Display for BoundListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.endpoint.name, self.listener.local_address())
    }
}

impl SocketServer {
    /// Creates a server without listeners. Clients wait until `is_serving` is true.
    pub(crate) fn new(services: Arc<Services>, is_serving: watch::Receiver<bool>) -> Self {
        let budget = || RequestBudget::new(services.server_config.queued_bytes_max);
        let shared = Arc::new(Shared {
            registry: ConnectionRegistry::new(services.clone()),
            client_budget: budget(),
            broker_budget: budget(),
            creation_rate: Lock::new(RANK, None),
            is_serving,
            services,
        });
        Self { shared, stop: shutdown().0, accepting: Lock::new(RANK, Vec::new()) }
    }

    /// Starts accepting connections on a listener.
    pub(crate) fn serve(&self, listener: BoundListener) {
        let accepting =
            task::spawn_critical("broker-acceptor", accept(self.shared.clone(), listener, self.stop.listener()));
        self.accepting.lock().push(accepting);
    }

    /// Stops accepting, closes all connections, and waits until they are closed.
    pub(crate) async fn stop(&self) {
        self.stop.request();
        let accepting = std::mem::take(&mut *self.accepting.lock());
        for accepting in accepting {
            // An acceptor that panicked has already reported the panic and stopped.
            let _ = accepting.await;
        }
        self.shared.registry.close_all().await;
    }
}

/// Accepts connections until shutdown is requested.
async fn accept(shared: Arc<Shared>, bound: BoundListener, stop: Shutdown) {
    let (Services { config, authorizer, quotas, .. }, listener) = (&*shared.services, bound.security.name.clone());
    let is_plain = bound.security.protocol == metadata::record::SecurityProtocol::Plaintext;
    let role = bound.role;
    if is_plain && role != ListenerRole::Interim && authorizer.needs_acls(&Principal::anonymous()) {
        tracing::warn!(
            listener = &*listener,
            "listener does not authenticate: its clients need ACLs for User:ANONYMOUS"
        );
    }
    let mut acceptor = Acceptor {
        creation_rate: config
            .properties
            .listener_long(&listener, CREATION_RATE)
            .map(|rate| quotas.unshared(rate.max(1) as f64)),
        handshakes: PendingConnections::for_handshakes(),
        overflow: PendingConnections::new(OVERFLOW_MAX, OVERFLOW_GRACE),
        is_refusing: false,
        bound,
    };
    let mut obsolete = std::pin::pin!(async {
        if role != ListenerRole::Interim {
            return std::future::pending().await;
        }
        let far_future = time::now() + Duration::from_secs(u64::from(u32::MAX));
        shared.services.metadata.wait_until(far_future, |image| image.security.cluster_secret.is_some()).await
    });
    loop {
        let accepted = runtime::select! {
            () = stop.requested() => return,
            _ = &mut obsolete => return,
            accepted = acceptor.accept_next(&shared) => accepted,
        };
        match accepted {
            Ok(Some((stream, accepted))) => {
                drop(task::spawn("broker-connection", serve(shared.clone(), stream, accepted)))
            }
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(listener = &*listener, %error, "failed to accept connection");
                time::sleep(ACCEPT_RETRY).await;
            }
        }
    }
}

impl Acceptor {
    /// Accepts the next connection, or returns `None` after refusing one. At `max.connections` or a creation rate it
    /// waits, and further clients wait in the backlog. The inter-broker listener leaves all limits to the admission,
    /// which knows who the peer is, so that clients cannot lock brokers out.
    async fn accept_next(&mut self, shared: &Shared) -> io::Result<Option<(Stream, AcceptedConnection)>> {
        let (stream, peer) = self.bound.listener.accept().await?;
        let (listener, role) = (self.bound.security.clone(), self.bound.role);
        let is_short = stream.uses_reserved_descriptor();
        if !std::mem::replace(&mut self.is_refusing, is_short) && is_short {
            tracing::warn!(
                listener = &*listener.name,
                "listener refuses connections: too many open files; raise ulimit -Hn"
            );
        }
        let mut entry = shared.registry.register(&listener.name);
        let refusal = if is_short { Some("too many open files") } else { entry.count_address(peer.ip()).err() };
        let mut rates = self.creation_rates(shared);
        if role == ListenerRole::Clients {
            if let Some(reason) = refusal {
                tracing::debug!(%peer, listener = &*listener.name, reason, "connection rejected");
                return Ok(None);
            }
            admission::wait_for_rates(&std::mem::take(&mut rates)).await;
            entry.acquire_slot().await;
        }
        let ticket = if refusal.is_some() || !entry.try_acquire_slot() {
            Some(self.overflow.admit(peer.ip()).await)
        } else if listener.protocol.uses_tls() || listener.protocol.uses_sasl() {
            Some(self.handshakes.admit(peer.ip()).await)
        } else {
            None
        };
        Ok(Some((stream, AcceptedConnection { entry, peer, listener, role, rates, refusal, ticket })))
    }

    /// Returns the broker's and the listener's `max.connection.creation.rate`, as far as they are set.
    fn creation_rates(&self, shared: &Shared) -> Vec<Quota> {
        let rate = shared.services.dynamic_long(CREATION_RATE);
        let broker = (rate < i64::from(i32::MAX)).then(|| {
            let mut current = shared.creation_rate.lock();
            current.take_if(|(before, _)| *before != rate);
            current.get_or_insert_with(|| (rate, shared.services.quotas.unshared(rate.max(1) as f64))).1.clone()
        });
        broker.into_iter().chain(self.creation_rate.clone()).collect()
    }
}

async fn serve(shared: Arc<Shared>, stream: Stream, accepted: AcceptedConnection) {
    let AcceptedConnection { mut entry, peer, listener, role, rates, refusal, ticket } = accepted;
    let (name, stop) = (listener.name.clone(), entry.stop_signal());
    let admission = admission::Admission { shared: &shared, entry: &mut entry, peer, listener, role, rates, refusal };
    let admitted = runtime::select! {
        admitted = Box::pin(admission.run(stream, ticket.is_some())) => admitted.map_err(|error| error.to_string()),
        () = pending::evicted(ticket.as_ref()) => Err("too many connections are not authenticated".to_owned()),
        () = stop.notified() => Err("the broker is shutting down".to_owned()),
    };
    drop(ticket);
    let reason = match admitted {
        Ok(admitted) => {
            let budget =
                if admitted.info.plane == Plane::Client { &shared.client_budget } else { &shared.broker_budget };
            ServerConnection::new(admitted, shared.services.clone(), budget.clone()).serve(stop).await.to_string()
        }
        Err(reason) => reason,
    };
    tracing::debug!(%peer, listener = &*name, reason, "connection closed");
}
