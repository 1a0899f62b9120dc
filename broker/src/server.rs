//! The socket server: accepts connections on the listeners, enforces connection limits, and closes connections at
//! shutdown.
//!
//! This module does not parse requests. Clients and brokers use separate listeners, so that the APIs of one plane are
//! not available on the other. Started by `lib.rs`.

mod budget;
mod connection;
mod responses;

use crate::{config::ListenerConfig, handlers::Services};
use budget::RequestBudget;
use connection::ServerConnection;
use metadata::record::{Endpoint, SecurityProtocol};
use protocol::api::Plane;
use requests::{
    authorizer::{Authorizer, Principal},
    context::ConnectionInfo,
};
use runtime::{
    net::{Listener, Stream},
    sync::{Lock, Notify, OwnedSemaphorePermit, Semaphore, Shutdown, ShutdownTrigger, shutdown},
    task::{self, JoinHandle},
    time,
};
use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr},
    pin::pin,
    sync::Arc,
    time::Duration,
};

/// Lock rank of the connection registry. It is never held together with another lock.
const RANK: u8 = 50;
/// The backoff after a failed accept.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// A listener that is bound but does not accept connections yet.
pub(crate) struct BoundListener {
    listener: Listener,
    plane: Plane,
    endpoint: Endpoint,
}

/// The listeners of a broker and their open connections.
pub(crate) struct SocketServer {
    shared: Arc<Shared>,
    stop: ShutdownTrigger,
    accepting: Lock<Vec<JoinHandle<()>>>,
}

struct Shared {
    services: Arc<Services>,
    /// One permit for each client connection that `max.connections` allows.
    slots: Arc<Semaphore>,
    open: Lock<OpenConnections>,
    /// Notified when a connection closes.
    ended: Notify,
}

#[derive(Default)]
struct OpenConnections {
    next: u64,
    connections: BTreeMap<u64, Arc<Notify>>,
    by_ip: BTreeMap<IpAddr, usize>,
}

/// A connection's entry in the registry of open connections. Dropping it removes the entry.
struct ConnectionEntry {
    shared: Arc<Shared>,
    id: u64,
    ip: IpAddr,
    stop: Arc<Notify>,
    _slot: Option<OwnedSemaphorePermit>,
}

impl BoundListener {
    /// Binds a listener to its configured address.
    ///
    /// # Errors
    /// The operating system's error, for example if the address is in use or is not local.
    pub(crate) async fn bind(config: &ListenerConfig, plane: Plane) -> io::Result<Self> {
        let listener = Listener::bind(&config.bind).await?;
        let port = match config.advertised_port {
            0 => listener.local_address().port(),
            advertised => advertised,
        };
        let endpoint = Endpoint {
            name: config.name.clone(),
            host: config.advertised_host.clone(),
            port,
            security_protocol: SecurityProtocol::Plaintext,
        };
        Ok(Self { listener, plane, endpoint })
    }

    /// Returns the advertised endpoint.
    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Returns the bound socket address.
    pub(crate) fn local_address(&self) -> SocketAddr {
        self.listener.local_address()
    }
}

impl SocketServer {
    /// Creates a server without listeners.
    pub(crate) fn new(services: Arc<Services>) -> Self {
        let connections_max = services.server_config.connections_max;
        let shared = Arc::new(Shared {
            services,
            slots: Arc::new(Semaphore::new(connections_max.min(Semaphore::MAX_PERMITS))),
            open: Lock::new(RANK, OpenConnections::default()),
            ended: Notify::new(),
        });
        Self { shared, stop: shutdown().0, accepting: Lock::new(RANK, Vec::new()) }
    }

    /// Starts accepting connections on a listener.
    pub(crate) fn serve(&self, listener: BoundListener) {
        let accepting = task::spawn_critical(accept(self.shared.clone(), listener, self.stop.listener()));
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
        self.shared.open.lock().connections.values().for_each(|connection| connection.notify_one());
        loop {
            let mut ended = pin!(self.shared.ended.notified());
            ended.as_mut().enable();
            if self.shared.open.lock().connections.is_empty() {
                return;
            }
            ended.await;
        }
    }
}

/// Accepts connections until shutdown is requested.
async fn accept(shared: Arc<Shared>, bound: BoundListener, stop: Shutdown) {
    let name: Arc<str> = bound.endpoint.name.as_str().into();
    // Each listener has a separate budget, so that clients cannot stall replication.
    let budget = RequestBudget::new(shared.services.server_config.queued_bytes_max);
    let authorizer = Arc::new(Authorizer::new(&shared.services.config.properties));
    if bound.plane == Plane::Client && authorizer.denies_all(&Principal::anonymous()) {
        tracing::warn!(
            listener = &*name,
            "listener denies all clients: add User:ANONYMOUS to super.users, or unset authorizer.class.name"
        );
    }
    let mut is_refusing = false;
    loop {
        let accepted = runtime::select! {
            () = stop.requested() => return,
            accepted = accept_next(&shared, &bound) => accepted,
        };
        match accepted {
            Ok((_, stream, _)) if bound.plane == Plane::Client && stream.uses_reserved_descriptor() => {
                if !std::mem::replace(&mut is_refusing, true) {
                    tracing::warn!(
                        listener = &*name,
                        "listener refuses connections: too many open files; raise ulimit -Hn"
                    );
                }
            }
            Ok((slot, stream, peer)) => {
                is_refusing = false;
                let Some(entry) = ConnectionEntry::register(&shared, peer.ip(), slot) else {
                    tracing::debug!(%peer, listener = &*name, "connection rejected: max.connections.per.ip reached");
                    continue;
                };
                let info = ConnectionInfo::new(name.clone(), bound.plane, peer, authorizer.clone());
                task::spawn(serve(entry, stream, info, budget.clone()));
            }
            Err(error) => {
                tracing::warn!(listener = &*name, %error, "failed to accept connection");
                time::sleep(ACCEPT_RETRY).await;
            }
        }
    }
}

/// Accepts the next connection. The client listener first waits for a free slot under `max.connections`. Other
/// listeners are exempt, so that clients cannot block inter-broker connections (`ConnectionQuotas`, the protected
/// listener).
async fn accept_next(
    shared: &Shared,
    bound: &BoundListener,
) -> io::Result<(Option<OwnedSemaphorePermit>, Stream, SocketAddr)> {
    let slot = match bound.plane {
        Plane::Client => {
            let slot = shared.slots.clone().acquire_owned().await;
            Some(slot.expect("the connection semaphore is never closed"))
        }
        Plane::InterBroker | Plane::Controller => None,
    };
    let (stream, peer) = bound.listener.accept().await?;
    Ok((slot, stream, peer))
}

async fn serve(entry: ConnectionEntry, stream: Stream, info: ConnectionInfo, budget: Arc<RequestBudget>) {
    let (peer, listener) = (info.peer, info.listener.clone());
    let connection = ServerConnection::new(stream, info, entry.shared.services.clone(), budget);
    let closed = connection.serve(entry.stop.clone()).await;
    tracing::debug!(%peer, listener = &*listener, reason = %closed, "connection closed");
}

impl ConnectionEntry {
    /// Registers a connection from `ip`. Returns `None` if the address has reached `max.connections.per.ip`.
    fn register(shared: &Arc<Shared>, ip: IpAddr, slot: Option<OwnedSemaphorePermit>) -> Option<Self> {
        let per_ip_max = shared.services.connections_per_ip_max();
        let mut open = shared.open.lock();
        if open.by_ip.get(&ip).is_some_and(|from_ip| *from_ip >= per_ip_max) {
            return None;
        }
        *open.by_ip.entry(ip).or_default() += 1;
        let id = open.next;
        open.next += 1;
        let stop = Arc::new(Notify::new());
        open.connections.insert(id, stop.clone());
        shared.services.metrics.connections.add(1);
        Some(Self { shared: shared.clone(), id, ip, stop, _slot: slot })
    }
}

impl Drop for ConnectionEntry {
    fn drop(&mut self) {
        {
            let mut open = self.shared.open.lock();
            open.connections.remove(&self.id);
            let from_ip = open.by_ip.get_mut(&self.ip).expect("the address was counted at registration");
            *from_ip -= 1;
            if *from_ip == 0 {
                open.by_ip.remove(&self.ip);
            }
        }
        self.shared.services.metrics.connections_closed.add(1);
        self.shared.ended.notify_waiters();
    }
}
