//! A TCP proxy that injects network faults between real nodes. All connections to a node pass through a port of this
//! process, which forwards, blocks or delays the bytes depending on the sender and the receiver.
//!
//! The sender is identified by the process that owns the other end of the connection.

use crate::local_cluster::LocalCluster;
use bytes::BytesMut;
use runtime::{
    net::{Listener, ReadHalf, Stream, WriteHalf},
    sync::Lock,
    task, time,
};
use rustix::process::Pid;
use std::{collections::BTreeMap, fs, io, process::Command, sync::Arc, time::Duration};

/// The sender ID of connections that no node owns, which are those of the clients in this process.
pub const CLIENTS: i32 = 0;
/// How often a blocked link is polled.
const TICK: Duration = Duration::from_millis(10);
/// The lock rank. No other lock is acquired while this one is held.
const RANK: u8 = 210;

/// The active faults of each directed link. Blocks are counted, and each must be removed separately.
#[derive(Default)]
struct LinkFaults {
    blocks: BTreeMap<(i32, i32), u32>,
    delays: BTreeMap<(i32, i32), Vec<Duration>>,
}

/// The fault-injecting proxy in front of all nodes of a local cluster.
#[derive(Clone)]
pub struct FaultProxy {
    cluster: Arc<LocalCluster>,
    links: Arc<Lock<LinkFaults>>,
}

impl FaultProxy {
    /// Listens on every port that the nodes advertise.
    ///
    /// # Errors
    /// Fails if a port is in use.
    pub async fn start(cluster: &LocalCluster) -> io::Result<Self> {
        let proxy =
            Self { cluster: Arc::new(cluster.clone()), links: Arc::new(Lock::new(RANK, LinkFaults::default())) };
        for node in &cluster.nodes {
            let ports = [node.kafka_port, node.replication_port, node.controller_port];
            for port in ports.into_iter().filter(|port| *port != 0) {
                let listener = Listener::bind(&format!("127.0.0.1:{port}")).await?;
                let target = format!("127.0.0.1:{}", port + node.behind);
                task::spawn("proxy-acceptor", proxy.clone().serve(listener, target, node.id));
            }
        }
        Ok(proxy)
    }

    /// Blocks the traffic from one node to another until it is unblocked. [`CLIENTS`] stands for all clients.
    pub fn block(&self, from: i32, to: i32) {
        *self.links.lock().blocks.entry((from, to)).or_default() += 1;
    }

    /// Removes one block from a link.
    pub fn unblock(&self, from: i32, to: i32) {
        let mut links = self.links.lock();
        if let Some(blocks) = links.blocks.get_mut(&(from, to)) {
            *blocks = blocks.saturating_sub(1);
        }
    }

    /// Adds a delay to a link, or with `None` removes the delay that was added last.
    pub fn slow(&self, from: i32, to: i32, delay: Option<Duration>) {
        let mut links = self.links.lock();
        let delays = links.delays.entry((from, to)).or_default();
        match delay {
            Some(delay) => delays.push(delay),
            None => drop(delays.pop()),
        }
    }

    fn is_blocked(&self, link: (i32, i32)) -> bool {
        self.links.lock().blocks.get(&link).is_some_and(|blocks| *blocks > 0)
    }

    fn delay(&self, link: (i32, i32)) -> Duration {
        self.links.lock().delays.get(&link).and_then(|delays| delays.iter().max().copied()).unwrap_or_default()
    }

    async fn serve(self, listener: Listener, target: String, to: i32) {
        loop {
            match listener.accept().await {
                Ok((stream, peer)) => {
                    drop(task::spawn("proxy-connection", self.clone().connect(stream, peer.port(), target.clone(), to)))
                }
                Err(_) => time::sleep(TICK).await,
            }
        }
    }

    /// Proxies one accepted connection until it closes.
    async fn connect(self, inbound: Stream, port: u16, target: String, to: i32) {
        let from = self.port_owner(port);
        while self.is_blocked((from, to)) || self.is_blocked((to, from)) {
            time::sleep(TICK).await;
        }
        // The node is down. Closing the connection stands in for refusing it.
        let Ok(outbound) = Stream::connect(&target).await else { return };
        let ((inbound_read, inbound_write), (outbound_read, outbound_write)) =
            (inbound.into_split(), outbound.into_split());
        let requests = task::spawn("proxy-requests", self.clone().forward(inbound_read, outbound_write, (from, to)));
        self.forward(outbound_read, inbound_write, (to, from)).await;
        // The node's side has ended, so no further request would get a response.
        requests.abort();
    }

    async fn forward(self, mut read: ReadHalf, mut write: WriteHalf, link: (i32, i32)) {
        let mut buffer = BytesMut::with_capacity(1 << 16);
        while let Ok(1..) = read.read(&mut buffer).await {
            let delay = self.delay(link);
            if !delay.is_zero() {
                time::sleep(delay).await;
            }
            while self.is_blocked(link) {
                time::sleep(TICK).await;
            }
            if write.send(&buffer, &[]).await.is_err() {
                return;
            }
            buffer.clear();
        }
        // The peer may have closed the connection already.
        write.shutdown().await.ok();
    }

    /// Returns the node whose process owns the socket with this local port, or [`CLIENTS`] if no node does.
    fn port_owner(&self, port: u16) -> i32 {
        let running = self.cluster.nodes.iter().filter_map(|node| Some((node.id, self.cluster.pid(node.id)?)));
        socket_owner(port, running).unwrap_or(CLIENTS)
    }
}

/// Returns the first of these nodes whose process has a TCP connection from this loopback port. `sysinfo` does not list
/// sockets, so this reads procfs on Linux, and runs the slower `lsof` elsewhere.
fn socket_owner(port: u16, mut nodes: impl Iterator<Item = (i32, Pid)>) -> Option<i32> {
    let owner = if cfg!(target_os = "linux") {
        let socket = procfs_socket_name(port)?;
        nodes.find(|(_, pid)| procfs_has_open(*pid, &socket))
    } else {
        nodes.find(|(_, pid)| lsof_has_connection(*pid, port))
    };
    owner.map(|(id, _)| id)
}

/// Returns the name (`socket:[inode]`) of the TCP socket whose local address is this loopback port.
fn procfs_socket_name(port: u16) -> Option<String> {
    let local_address = format!("0100007F:{port:04X}");
    // In tcp6, an IPv4-mapped address ends with the IPv4 address.
    ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().find_map(|table| {
        let text = fs::read_to_string(table).ok()?;
        text.lines().find_map(|line| {
            let fields: Vec<&str> = line.split_whitespace().collect();
            let inode = fields.get(1)?.ends_with(&local_address).then(|| fields.get(9)).flatten()?;
            (*inode != "0").then(|| format!("socket:[{inode}]"))
        })
    })
}

fn procfs_has_open(pid: Pid, name: &str) -> bool {
    let Ok(files) = fs::read_dir(format!("/proc/{}/fd", pid.as_raw_nonzero())) else { return false };
    files.flatten().any(|file| fs::read_link(file.path()).is_ok_and(|link| link.to_string_lossy() == name))
}

fn lsof_has_connection(pid: Pid, port: u16) -> bool {
    let listed =
        Command::new("lsof").args(["-nP", "-Fn", "-a", "-iTCP", "-p", &pid.as_raw_nonzero().to_string()]).output();
    listed.is_ok_and(|listed| String::from_utf8_lossy(&listed.stdout).contains(&format!("127.0.0.1:{port}->")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local_cluster::ClusterSize;
    use runtime::task::block_on_real;

    const NODE: i32 = 1;

    /// Starts a proxy in front of an echo server and connects through it. No node process runs, so every connection
    /// counts as a client's.
    async fn connect_through_proxy() -> (FaultProxy, Stream) {
        let folder = tempfile::tempdir().expect("the directory is created");
        let size = ClusterSize { brokers: 1, controllers: None };
        let created = LocalCluster::create_behind_proxy(folder.path(), size, 29_092, &BTreeMap::new()).await;
        let cluster = created.map_err(|failure| failure.to_string()).expect("the temporary directory is writable");
        let echo = Listener::bind("127.0.0.1:0").await.expect("a port is free");
        let target = echo.local_address().to_string();
        task::spawn("echo", async move {
            while let Ok((mut stream, _)) = echo.accept().await {
                let mut received = BytesMut::new();
                while let Ok(1..) = stream.read(&mut received).await {
                    stream.send(&received.split(), &[]).await.expect("the peer is still connected");
                }
            }
        });
        let proxy = FaultProxy { cluster: Arc::new(cluster), links: Arc::new(Lock::new(RANK, LinkFaults::default())) };
        let listener = Listener::bind("127.0.0.1:0").await.expect("a port is free");
        let address = listener.local_address().to_string();
        task::spawn("proxy-acceptor", proxy.clone().serve(listener, target, NODE));
        (proxy, Stream::connect(&address).await.expect("the proxy is listening"))
    }

    async fn receive(stream: &mut Stream, within: Duration) -> Option<BytesMut> {
        let mut received = BytesMut::new();
        time::timeout(within, stream.read(&mut received)).await.ok()?.expect("the connection stays open");
        Some(received)
    }

    #[test]
    fn proxy_delivers_held_bytes_only_after_every_block_is_removed() {
        block_on_real(async {
            let (proxy, mut stream) = connect_through_proxy().await;
            for link in [(CLIENTS, NODE), (NODE, CLIENTS)] {
                stream.send(b"before", &[]).await.expect("the connection is open");
                assert_eq!(receive(&mut stream, Duration::from_secs(10)).await.as_deref(), Some(&b"before"[..]));
                (0..2).for_each(|_| proxy.block(link.0, link.1));
                stream.send(b"after", &[]).await.expect("the connection is open");
                assert_eq!(receive(&mut stream, Duration::from_millis(100)).await, None, "{link:?}");
                proxy.unblock(link.0, link.1);
                assert_eq!(
                    receive(&mut stream, Duration::from_millis(100)).await,
                    None,
                    "{link:?} still has one block"
                );
                proxy.unblock(link.0, link.1);
                assert_eq!(receive(&mut stream, Duration::from_secs(10)).await.as_deref(), Some(&b"after"[..]));
            }
        });
    }

    #[test]
    fn proxy_attributes_connection_to_clients_when_no_node_owns_socket() {
        block_on_real(async {
            let (proxy, stream) = connect_through_proxy().await;
            let port = stream.local_address().expect("the connection is open").port();
            assert_eq!(socket_owner(port, [(NODE, rustix::process::getpid())].into_iter()), Some(NODE));
            assert_eq!(proxy.port_owner(port), CLIENTS);
        });
    }
}
