//! What stands between real nodes so that scenarios can break the network: everybody reaches a node through a port of this
//! process, which passes bytes on, holds them back, or takes its time, by who sends and who receives.
//!
//! Who sends is known by the process that holds the other end of the connection, so this works where there is a procfs.

use crate::{local_cluster::LocalCluster, procfs};
use bytes::BytesMut;
use runtime::{
    net::{Listener, ReadHalf, Stream, WriteHalf},
    sync::Lock,
    task, time,
};
use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

/// Whom connections come from that no node holds: the clients in this process.
pub const CLIENTS: i32 = 0;
/// How often a way that is cut is looked at.
const TICK: Duration = Duration::from_millis(10);
/// The rank of the lock: nothing is taken under it.
const RANK: u8 = 210;

/// What is wrong with the ways between nodes. Cuts are counted: each wants to be taken back.
#[derive(Default)]
struct LinkFaults {
    blocks: BTreeMap<(i32, i32), u32>,
    delays: BTreeMap<(i32, i32), Vec<Duration>>,
}

/// See the module.
#[derive(Clone)]
pub struct FaultProxy {
    cluster: Arc<LocalCluster>,
    links: Arc<Lock<LinkFaults>>,
}

impl FaultProxy {
    /// Listens wherever the nodes are known to be.
    ///
    /// # Errors
    /// A port is taken.
    pub async fn start(cluster: &LocalCluster) -> io::Result<Self> {
        let proxy =
            Self { cluster: Arc::new(cluster.clone()), links: Arc::new(Lock::new(RANK, LinkFaults::default())) };
        for node in &cluster.nodes {
            let ports = [node.kafka_port, node.replication_port, node.controller_port];
            for port in ports.into_iter().filter(|port| *port != 0) {
                let listener = Listener::bind(&format!("127.0.0.1:{port}")).await?;
                let target = format!("127.0.0.1:{}", port + node.behind);
                task::spawn(proxy.clone().serve(listener, target, node.id));
            }
        }
        Ok(proxy)
    }

    /// Holds back whatever one sends to the other; [`CLIENTS`] is all clients.
    pub fn block(&self, from: i32, to: i32) {
        *self.links.lock().blocks.entry((from, to)).or_default() += 1;
    }

    /// Takes one cut back.
    pub fn unblock(&self, from: i32, to: i32) {
        let mut links = self.links.lock();
        if let Some(blocks) = links.blocks.get_mut(&(from, to)) {
            *blocks = blocks.saturating_sub(1);
        }
    }

    /// Makes a way take longer, or takes the last such delay back.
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
                Ok((stream, peer)) => drop(task::spawn(self.clone().connect(stream, peer.port(), target.clone(), to))),
                Err(_) => time::sleep(TICK).await,
            }
        }
    }

    /// A connection, from when its first end is here until both are gone.
    async fn connect(self, inbound: Stream, port: u16, target: String, to: i32) {
        let from = self.port_owner(port);
        while self.is_blocked((from, to)) || self.is_blocked((to, from)) {
            time::sleep(TICK).await;
        }
        // A node that is down: the connection ends, as one does that is refused.
        let Ok(outbound) = Stream::connect(&target).await else { return };
        let ((inbound_read, inbound_write), (outbound_read, outbound_write)) =
            (inbound.into_split(), outbound.into_split());
        let requests = task::spawn(self.clone().forward(inbound_read, outbound_write, (from, to)));
        self.forward(outbound_read, inbound_write, (to, from)).await;
        // What the other direction still carries has nobody to answer it.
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
        // The other end may have gone already.
        write.shutdown().await.ok();
    }

    /// The node whose process holds the end of a connection with this port; the clients, if none does.
    fn port_owner(&self, port: u16) -> i32 {
        let Some(socket) = procfs::socket_with_port(port) else { return CLIENTS };
        let owns_socket =
            |id: &i32| self.cluster.pid(*id).is_some_and(|pid| procfs::has_open(pid.as_raw_nonzero().get(), &socket));
        self.cluster.nodes.iter().map(|node| node.id).find(owns_socket).unwrap_or(CLIENTS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local_cluster::ClusterSize;
    use runtime::task::block_on_real;

    const NODE: i32 = 1;

    /// A proxy before something that answers with what it hears, and a connection through it. No process of the cluster runs:
    /// whoever connects is a client.
    async fn connect_through_proxy(test: &str) -> (FaultProxy, Stream) {
        let folder = std::env::temp_dir().join(format!("gregor-proxy-{test}-{}", std::process::id()));
        let size = ClusterSize { brokers: 1, controllers: None };
        let created = LocalCluster::create_behind_proxy(&folder, size, 29_092, &BTreeMap::new()).await;
        let cluster = created.map_err(|failure| failure.to_string()).expect("the folder can be written");
        // Nothing is started from it.
        let _ = std::fs::remove_dir_all(&folder);
        let echo = Listener::bind("127.0.0.1:0").await.expect("a port is free");
        let target = echo.local_address().to_string();
        task::spawn(async move {
            while let Ok((mut stream, _)) = echo.accept().await {
                let mut received = BytesMut::new();
                while let Ok(1..) = stream.read(&mut received).await {
                    stream.send(&received.split(), &[]).await.expect("it listens");
                }
            }
        });
        let proxy = FaultProxy { cluster: Arc::new(cluster), links: Arc::new(Lock::new(RANK, LinkFaults::default())) };
        let listener = Listener::bind("127.0.0.1:0").await.expect("a port is free");
        let address = listener.local_address().to_string();
        task::spawn(proxy.clone().serve(listener, target, NODE));
        (proxy, Stream::connect(&address).await.expect("the proxy listens"))
    }

    async fn receive(stream: &mut Stream, within: Duration) -> Option<BytesMut> {
        let mut received = BytesMut::new();
        time::timeout(within, stream.read(&mut received)).await.ok()?.expect("the connection stays");
        Some(received)
    }

    #[test]
    fn proxy_delivers_held_bytes_only_after_every_block_is_removed() {
        block_on_real(async {
            let (proxy, mut stream) = connect_through_proxy("cuts").await;
            for link in [(CLIENTS, NODE), (NODE, CLIENTS)] {
                stream.send(b"before", &[]).await.expect("it is open");
                assert_eq!(receive(&mut stream, Duration::from_secs(10)).await.as_deref(), Some(&b"before"[..]));
                (0..2).for_each(|_| proxy.block(link.0, link.1));
                stream.send(b"after", &[]).await.expect("it is open");
                assert_eq!(receive(&mut stream, Duration::from_millis(100)).await, None, "{link:?}");
                proxy.unblock(link.0, link.1);
                assert_eq!(receive(&mut stream, Duration::from_millis(100)).await, None, "{link:?} is cut once more");
                proxy.unblock(link.0, link.1);
                assert_eq!(receive(&mut stream, Duration::from_secs(10)).await.as_deref(), Some(&b"after"[..]));
            }
        });
    }

    #[test]
    fn proxy_attributes_connection_to_clients_when_no_node_owns_socket() {
        block_on_real(async {
            let (proxy, stream) = connect_through_proxy("holder").await;
            let port = stream.local_address().expect("it is open").port();
            let socket = procfs::socket_with_port(port).expect("it is open");
            assert!(procfs::has_open(std::process::id() as i32, &socket));
            assert_eq!(proxy.port_owner(port), CLIENTS);
        });
    }
}
