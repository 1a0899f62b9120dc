//! A TCP proxy that injects network faults between real nodes. All connections to a node pass through a port of this
//! process, which forwards, blocks or delays the bytes depending on the sender and the receiver.
//!
//! The sender is identified by the process that owns the other end of the connection, so the nodes may be any program.
//! While a node's own port refuses connections, the proxy closes its port too.

use crate::{local_cluster::LocalCluster, output::CliError};
use bytes::BytesMut;
use runtime::{
    net::{Listener, ReadHalf, Stream, WriteHalf},
    sync::{AsyncMutex, Lock, Notify},
    task::{self, JoinHandle},
    time,
};
use rustix::process::{Pid, getpid};
use std::{collections::BTreeMap, fs, process::Command, sync::Arc, time::Duration};

/// The sender id of the clients, which run in this process.
pub const CLIENTS: i32 = 0;
/// How often a blocked link, or the port of a node that is down, is polled.
const TICK: Duration = Duration::from_millis(10);
/// How often the owner of a socket is looked up. The kernel's table may skip an entry while other sockets close.
const LOOKUPS_MAX: usize = 3;
/// The lock rank. No other lock is acquired while this one is held.
const RANK: u8 = 210;

/// The direction from one node, or from [`CLIENTS`], to another.
pub type Link = (i32, i32);

/// What a fault does to the bytes on a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkFault {
    /// They are held until the fault ends, as TCP retransmits them after a network partition.
    Block,
    /// They arrive this much later. Of several delays, the longest applies.
    Delay(Duration),
}

/// One advertised port of a node.
struct Route {
    node: i32,
    port: u16,
    /// The address on which the node listens.
    target: String,
    /// Notified when the target has refused a connection.
    refused: Notify,
}

/// The fault-injecting proxy in front of all nodes of a local cluster.
#[derive(Clone)]
pub struct FaultProxy {
    cluster: Arc<LocalCluster>,
    faults: Arc<Lock<BTreeMap<Link, Vec<LinkFault>>>>,
}

/// The tasks that listen on the proxy's ports.
pub struct ProxyListeners(Vec<JoinHandle<()>>);

impl ProxyListeners {
    /// Closes the ports. Open connections last until one end closes them.
    pub async fn close(self) {
        for acceptor in self.0 {
            acceptor.abort();
            // The result is the cancellation.
            let _ = acceptor.await;
        }
    }
}

impl FaultProxy {
    /// Creates a proxy without faults.
    pub fn new(cluster: &LocalCluster) -> Self {
        Self { cluster: Arc::new(cluster.clone()), faults: Arc::new(Lock::new(RANK, BTreeMap::new())) }
    }

    /// Listens on every port that the nodes advertise.
    ///
    /// # Errors
    /// A port is in use.
    pub async fn listen(&self) -> Result<ProxyListeners, CliError> {
        let mut acceptors = Vec::new();
        for node in &self.cluster.nodes {
            let ports = [node.kafka_port, node.replication_port, node.controller_port];
            for port in ports.into_iter().filter(|port| *port != 0) {
                let listener = Listener::bind(&format!("127.0.0.1:{port}")).await.map_err(|error| {
                    CliError::new(format!("cannot listen on port {port} ({error}): choose another --base-port"))
                })?;
                let target = format!("127.0.0.1:{}", port + node.behind);
                let route = Arc::new(Route { node: node.id, port, target, refused: Notify::new() });
                acceptors.push(task::spawn("proxy-acceptor", self.clone().serve(listener, route)));
            }
        }
        Ok(ProxyListeners(acceptors))
    }

    /// Adds a fault to each link. Faults are counted, and each must be removed separately.
    pub fn add(&self, links: &[Link], fault: LinkFault) {
        let mut faults = self.faults.lock();
        links.iter().for_each(|link| faults.entry(*link).or_default().push(fault));
    }

    /// Removes a fault that [`Self::add`] has added.
    pub fn remove(&self, links: &[Link], fault: LinkFault) {
        let mut faults = self.faults.lock();
        for link in links {
            let active = faults.entry(*link).or_default();
            if let Some(index) = active.iter().position(|one| *one == fault) {
                active.remove(index);
            }
        }
    }

    fn is_blocked(&self, link: Link) -> bool {
        self.faults.lock().get(&link).is_some_and(|active| active.contains(&LinkFault::Block))
    }

    async fn unblocked(&self, link: Link) {
        while self.is_blocked(link) {
            time::sleep(TICK).await;
        }
    }

    fn delay(&self, link: Link) -> Option<Duration> {
        let delay_of = |fault: &LinkFault| if let LinkFault::Delay(delay) = fault { Some(*delay) } else { None };
        self.faults.lock().get(&link)?.iter().filter_map(delay_of).max()
    }

    async fn serve(self, mut listener: Listener, route: Arc<Route>) {
        loop {
            let accepted = runtime::select! {
                accepted = listener.accept() => Some(accepted),
                () = route.refused.notified() => None,
            };
            match accepted {
                Some(Ok((stream, peer))) => {
                    drop(task::spawn("proxy-connection", self.clone().connect(stream, peer.port(), route.clone())));
                }
                Some(Err(_)) => time::sleep(TICK).await,
                // The notification may be older than the node's restart.
                None if Stream::connect(&route.target).await.is_ok() => {}
                None => {
                    drop(listener);
                    listener = reopen(&route).await;
                }
            }
        }
    }

    /// Returns whether any link from or to this node has a fault.
    fn affects(&self, node: i32) -> bool {
        self.faults.lock().iter().any(|((from, to), active)| !active.is_empty() && [*from, *to].contains(&node))
    }

    /// Proxies one accepted connection until it closes.
    async fn connect(self, inbound: Stream, source_port: u16, route: Arc<Route>) {
        let (ports, sender) = ((source_port, route.port), Arc::new(AsyncMutex::new(None)));
        let requests = Direction { proxy: self, ports, node: route.node, sender, is_inbound: true };
        let responses = Direction { is_inbound: false, ..requests.clone() };
        if requests.pass().await.is_none() || responses.pass().await.is_none() {
            return;
        }
        let Ok(outbound) = Stream::connect(&route.target).await else { return route.refused.notify_one() };
        let ((inbound_read, inbound_write), (outbound_read, outbound_write)) =
            (inbound.into_split(), outbound.into_split());
        let requests = task::spawn("proxy-requests", requests.forward(inbound_read, outbound_write));
        responses.forward(outbound_read, inbound_write).await;
        // The node's side has ended, so no further request would get a response.
        requests.abort();
    }

    /// Returns the node that has the connection with these source and destination ports, [`CLIENTS`] if this process
    /// has it, and otherwise `None`.
    fn sender(&self, ports: (u16, u16)) -> Option<i32> {
        (0..LOOKUPS_MAX).find_map(|_| {
            let nodes = self.cluster.nodes.iter().filter_map(|node| Some((node.id, self.cluster.pid(node.id)?)));
            socket_owner(ports, [(CLIENTS, getpid())].into_iter().chain(nodes))
        })
    }
}

/// One direction of a connection to a node.
#[derive(Clone)]
struct Direction {
    proxy: FaultProxy,
    /// The source and the destination port.
    ports: (u16, u16),
    node: i32,
    /// Who opened the connection. The lookup reads every socket of the host, which on a busy one takes longer than a
    /// node waits for a connection, so it is made only once a fault needs it.
    sender: Arc<AsyncMutex<Option<i32>>>,
    is_inbound: bool,
}

impl Direction {
    /// Waits for as long as the faults hold the next bytes. Returns `None` if the sender is unknown, because its bytes
    /// would bypass the faults.
    async fn pass(&self) -> Option<()> {
        if !self.proxy.affects(self.node) {
            return Some(());
        }
        let sender = self.sender().await?;
        let link = if self.is_inbound { (sender, self.node) } else { (self.node, sender) };
        if let Some(delay) = self.proxy.delay(link) {
            time::sleep(delay).await;
        }
        self.proxy.unblocked(link).await;
        Some(())
    }

    async fn sender(&self) -> Option<i32> {
        let mut sender = self.sender.lock().await;
        if sender.is_none() {
            let (proxy, ports) = (self.proxy.clone(), self.ports);
            *sender = task::blocking(move || proxy.sender(ports)).await.ok()?;
        }
        *sender
    }

    async fn forward(self, mut read: ReadHalf, mut write: WriteHalf) {
        let mut buffer = BytesMut::with_capacity(1 << 16);
        while let Ok(1..) = read.read(&mut buffer).await {
            if self.pass().await.is_none() || write.send(&buffer, &[]).await.is_err() {
                break;
            }
            buffer.clear();
        }
        // The end of a connection does not cross a blocked link either. A sender that has closed its socket can no
        // longer be identified, so its end waits for every fault of the node.
        if self.pass().await.is_none() {
            while self.proxy.affects(self.node) {
                time::sleep(TICK).await;
            }
        }
        // The peer may have closed the connection already.
        write.shutdown().await.ok();
    }
}

/// Waits until the node accepts connections again, and then listens on its advertised port.
async fn reopen(route: &Route) -> Listener {
    loop {
        if Stream::connect(&route.target).await.is_ok()
            && let Ok(listener) = Listener::bind(&format!("127.0.0.1:{}", route.port)).await
        {
            return listener;
        }
        time::sleep(TICK).await;
    }
}

/// Returns the first of these senders whose process has the loopback connection with these source and destination
/// ports. `sysinfo` does not list sockets, so this reads procfs on Linux, and runs the slower `lsof` elsewhere.
fn socket_owner(ports: (u16, u16), mut senders: impl Iterator<Item = (i32, Pid)>) -> Option<i32> {
    let owner = if cfg!(target_os = "linux") {
        let socket = procfs_socket_name(ports)?;
        senders.find(|(_, pid)| procfs_has_open(*pid, &socket))
    } else {
        senders.find(|(_, pid)| lsof_has_connection(*pid, ports))
    };
    owner.map(|(id, _)| id)
}

/// Returns the name (`socket:[inode]`) of a TCP socket. Connections to different ports may share a source port.
fn procfs_socket_name((source, destination): (u16, u16)) -> Option<String> {
    let [local, remote] = [source, destination].map(|port| format!("0100007F:{port:04X}"));
    // In tcp6, an IPv4-mapped address ends with the IPv4 address.
    ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().find_map(|table| {
        let text = fs::read_to_string(table).ok()?;
        text.lines().filter(|line| line.contains(&local)).find_map(|line| {
            let fields: Vec<&str> = line.split_whitespace().collect();
            let is_match = fields.get(1)?.ends_with(&local) && fields.get(2)?.ends_with(&remote);
            fields.get(9).filter(|inode| is_match && **inode != "0").map(|inode| format!("socket:[{inode}]"))
        })
    })
}

fn procfs_has_open(pid: Pid, name: &str) -> bool {
    let Ok(files) = fs::read_dir(format!("/proc/{}/fd", pid.as_raw_nonzero())) else { return false };
    files.flatten().any(|file| fs::read_link(file.path()).is_ok_and(|link| link.to_string_lossy() == name))
}

fn lsof_has_connection(pid: Pid, (source, destination): (u16, u16)) -> bool {
    let name = format!("127.0.0.1:{source}->127.0.0.1:{destination}");
    let listed =
        Command::new("lsof").args(["-nP", "-Fn", "-a", "-iTCP", "-p", &pid.as_raw_nonzero().to_string()]).output();
    listed.is_ok_and(|listed| String::from_utf8_lossy(&listed.stdout).lines().any(|line| line.ends_with(&name)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use runtime::task::block_on_real;
    use sim::scenario::ClusterSpec;

    const NODE: i32 = 1;
    const SOON: Duration = Duration::from_secs(10);
    const BRIEFLY: Duration = Duration::from_millis(100);

    /// Echoes one connection at a time.
    async fn echo(listener: Listener) {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut received = BytesMut::new();
            while let Ok(1..) = stream.read(&mut received).await {
                stream.send(&received.split(), &[]).await.expect("the peer is still connected");
            }
        }
    }

    /// Starts a proxy in front of an echo server. Returns the proxy, its route and the server's task.
    async fn proxy_before_echo() -> (FaultProxy, Arc<Route>, JoinHandle<()>) {
        let folder = tempfile::tempdir().expect("the directory is created");
        let spec = ClusterSpec { brokers: 1, ..ClusterSpec::default() };
        let created = LocalCluster::create_behind_proxy(folder.path(), &spec, 29_092, |_| true).await;
        let proxy = FaultProxy::new(&created.expect("the temporary directory is writable"));
        let server = Listener::bind("127.0.0.1:0").await.expect("a port is free");
        let listener = Listener::bind("127.0.0.1:0").await.expect("a port is free");
        let (port, target) = (listener.local_address().port(), server.local_address().to_string());
        let route = Arc::new(Route { node: NODE, port, target, refused: Notify::new() });
        task::spawn("proxy-acceptor", proxy.clone().serve(listener, route.clone()));
        (proxy, route, task::spawn("echo", echo(server)))
    }

    async fn connect(route: &Route) -> Option<Stream> {
        Stream::connect(&format!("127.0.0.1:{}", route.port)).await.ok()
    }

    async fn receive(stream: &mut Stream, within: Duration) -> Option<BytesMut> {
        let mut received = BytesMut::new();
        time::timeout(within, stream.read(&mut received)).await.ok()?.expect("the connection is not reset");
        Some(received)
    }

    #[test]
    fn proxy_delivers_held_bytes_only_after_every_block_is_removed() {
        block_on_real(async {
            let (proxy, route, _server) = proxy_before_echo().await;
            let mut stream = connect(&route).await.expect("the proxy is listening");
            for link in [(CLIENTS, NODE), (NODE, CLIENTS)] {
                stream.send(b"before", &[]).await.expect("the connection is open");
                assert_eq!(receive(&mut stream, SOON).await.as_deref(), Some(&b"before"[..]));
                proxy.add(&[link, link], LinkFault::Block);
                stream.send(b"after", &[]).await.expect("the connection is open");
                for _ in 0..2 {
                    assert_eq!(receive(&mut stream, BRIEFLY).await, None, "{link:?}");
                    proxy.remove(&[link], LinkFault::Block);
                }
                assert_eq!(receive(&mut stream, SOON).await.as_deref(), Some(&b"after"[..]));
            }
        });
    }

    #[test]
    fn proxy_holds_end_of_connection_when_link_is_blocked() {
        block_on_real(async {
            let (proxy, route, server) = proxy_before_echo().await;
            let mut stream = connect(&route).await.expect("the proxy is listening");
            stream.send(b"open", &[]).await.expect("the connection is open");
            assert!(receive(&mut stream, SOON).await.is_some());
            proxy.add(&[(NODE, CLIENTS)], LinkFault::Block);
            server.abort();
            assert_eq!(receive(&mut stream, BRIEFLY).await, None);
            proxy.remove(&[(NODE, CLIENTS)], LinkFault::Block);
            assert_eq!(receive(&mut stream, SOON).await, Some(BytesMut::new()));
        });
    }

    #[test]
    fn proxy_refuses_connections_when_node_is_down() {
        block_on_real(async {
            let (_proxy, route, server) = proxy_before_echo().await;
            server.abort();
            let refused = async {
                while let Some(_open) = connect(&route).await {
                    time::sleep(BRIEFLY).await;
                }
            };
            assert!(time::timeout(SOON, refused).await.is_ok());
        });
    }

    #[test]
    fn socket_has_owner_only_when_both_ports_match() {
        block_on_real(async {
            let (proxy, route, _server) = proxy_before_echo().await;
            let stream = connect(&route).await.expect("the proxy is listening");
            let source = stream.local_address().expect("the connection is open").port();
            assert_eq!(proxy.sender((source, route.port)), Some(CLIENTS));
            assert_eq!(proxy.sender((source, 1)), None);
        });
    }
}
