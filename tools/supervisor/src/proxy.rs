//! A proxy that injects network faults and request faults. All connections to a node pass through it.
//!
//! On the listeners for other nodes it forwards bytes, and takes the sender from the first request's `client.id`. On
//! the client listeners it ends TLS and reads every request. While a node's own port refuses connections, the proxy
//! closes its port too, because a controller fences a broker at once only if the connection is refused.
//!
//! Its sockets, tasks and timers are those of `runtime`.

mod clients;
mod faults;
mod links;
mod log;
mod nodes;

pub use faults::{FaultStatus, RequestFault, RequestFaults};
pub use links::{CLIENTS, Link, LinkFault, NetworkFaults, SlowLink, links};
pub use log::{RecordedRequest, RequestFilter, RequestLog};

use crate::{ExternalListener, LocalNode, SupervisorError};
use collections::SortedMap;
use proxy::subjects::TopicNames;
use runtime::{
    net::{Listener, Stream},
    sync::{Lock, LockRank, Shutdown, mpsc, oneshot},
    task::{self, JoinHandle},
    time,
};
use security::ListenerSecurity;
use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

/// How often the port of a node that is down is tried.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);
/// A port that neither accepts nor refuses for this long belongs to a paused node with a full backlog.
const PROBE_TIMEOUT: Duration = Duration::from_millis(200);

/// The proxy in front of all nodes of a cluster.
pub struct Proxy {
    /// The faults of the links between nodes, and between clients and nodes.
    pub network: NetworkFaults,
    /// The faults of clients' requests.
    pub faults: RequestFaults,
    /// The latest requests of clients.
    pub log: RequestLog,
    topic_names: Lock<TopicNames>,
    encryption: ListenerSecurity,
    external: Option<ExternalListener>,
    /// The port of each broker on the external listener.
    external_ports: Lock<SortedMap<i32, u16>>,
    stop: Shutdown,
    acceptors: Lock<Vec<JoinHandle<()>>>,
}

/// One advertised port of a node.
struct Route {
    proxy: Arc<Proxy>,
    node: i32,
    address: SocketAddr,
    /// On the external listener, the host that responses must name.
    external_host: Option<String>,
    /// The address on which the node listens.
    target: String,
    is_for_clients: bool,
    /// For each port of the node, the requests to check whether the node is down.
    checks: Vec<mpsc::UnboundedSender<oneshot::Sender<()>>>,
}

impl Proxy {
    /// Creates a proxy without ports and faults. At `stop` it closes all ports and connections.
    pub(crate) fn new(encryption: ListenerSecurity, external: Option<ExternalListener>, stop: Shutdown) -> Arc<Self> {
        Arc::new(Self {
            network: NetworkFaults::default(),
            faults: RequestFaults::default(),
            log: RequestLog::default(),
            topic_names: Lock::new(LockRank::ProxyTopicNames, TopicNames::default()),
            encryption,
            external,
            external_ports: Lock::new(LockRank::Supervisor, SortedMap::new()),
            stop,
            acceptors: Lock::new(LockRank::Supervisor, Vec::new()),
        })
    }

    /// Listens on every port that a node advertises, and on its external port.
    pub(crate) async fn listen(self: &Arc<Self>, node: &LocalNode) -> Result<(), SupervisorError> {
        // The external port closes first, because a kill waits only for the others.
        let mut routes = Vec::new();
        if let Some((external, port)) = self.external.as_ref().zip(node.external_port) {
            self.external_ports.lock().insert(node.id, port);
            routes.push((external.socket(port), node.kafka_port, Some(external.host.clone())));
        }
        routes.extend(node.advertised_ports().map(|port| (SocketAddr::from((Ipv4Addr::LOCALHOST, port)), port, None)));
        let (checks, requests): (Vec<_>, Vec<_>) = routes.iter().map(|_| mpsc::unbounded_channel()).unzip();
        for ((address, port, external_host), requests) in routes.into_iter().zip(requests) {
            let route = Arc::new(Route {
                proxy: self.clone(),
                node: node.id,
                address,
                external_host,
                target: format!("127.0.0.1:{}", port + node.behind),
                is_for_clients: port == node.kafka_port,
                checks: checks.clone(),
            });
            let advice = "move the cluster with `gregor cluster start --free-ports`";
            let bound = route.bind().await.map_err(|error| crate::cannot_listen(&address.to_string(), &error, advice));
            let listener = bound.map_err(SupervisorError::conflict)?;
            let acceptor = self.spawn("proxy-acceptor", route.serve(listener, requests));
            self.acceptors.lock().push(acceptor);
        }
        Ok(())
    }

    /// Waits until the ports are closed after the stop.
    pub(crate) async fn stopped(&self) {
        let acceptors = std::mem::take(&mut *self.acceptors.lock());
        futures_util::future::join_all(acceptors).await;
    }

    fn spawn(&self, name: &'static str, work: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        let stop = self.stop.clone();
        let work = Box::pin(work);
        task::spawn(name, async move {
            runtime::select! {
                () = stop.requested() => {}
                () = work => {}
            }
        })
    }
}

impl Route {
    async fn bind(&self) -> std::io::Result<Listener> {
        Listener::bind(&self.address.to_string()).await
    }

    async fn is_node_down(&self) -> bool {
        matches!(time::timeout(PROBE_TIMEOUT, Stream::connect(&self.target)).await, Ok(Err(_)))
    }

    async fn serve(self: Arc<Self>, mut listener: Listener, mut checks: mpsc::UnboundedReceiver<oneshot::Sender<()>>) {
        loop {
            // Dropping a request answers it.
            let request = runtime::select! {
                request = checks.recv() => request,
                accepted = listener.accept() => {
                    match accepted {
                        Ok((stream, _)) => drop(self.proxy.spawn("proxy-connection", self.clone().connect(stream))),
                        Err(_) => time::sleep(RETRY_INTERVAL).await,
                    }
                    continue;
                }
            };
            if !self.is_node_down().await {
                continue;
            }
            drop((listener, request));
            listener = loop {
                while checks.try_recv().is_ok() {}
                time::sleep(RETRY_INTERVAL).await;
                if !self.is_node_down().await
                    && let Ok(listener) = self.bind().await
                {
                    break listener;
                }
            };
        }
    }

    /// Closes all ports of the node if it is down. A peer must not learn of the lost connection before that, or its
    /// next attempt would be accepted.
    async fn close_ports_if_down(&self) {
        for check in &self.checks {
            let (request, answered) = oneshot::channel();
            if check.send(request).is_ok() {
                answered.await.ok();
            }
        }
    }

    /// Proxies one accepted connection until it closes.
    async fn connect(self: Arc<Self>, inbound: Stream) {
        let Ok(outbound) = Stream::connect(&self.target).await else { return self.close_ports_if_down().await };
        match self.is_for_clients {
            true => Box::pin(clients::forward(&self, inbound, outbound)).await,
            false => Box::pin(nodes::forward(&self, inbound, outbound)).await,
        }
    }
}

#[cfg(test)]
mod tests;
