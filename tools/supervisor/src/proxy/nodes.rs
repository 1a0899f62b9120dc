//! Forwards the bytes of a connection between two nodes.

use super::{CLIENTS, Link, NetworkFaults, Route};
use bytes::BytesMut;
use runtime::{
    net::{ReadHalf, Stream, WriteHalf},
    sync::mpsc,
    time::{self, Instant},
};
use std::{io, sync::OnceLock};

/// The length prefix, the API key, the API version and the correlation id precede a request's client id.
const CLIENT_ID_POSITION: usize = 12;
/// The most reads that can be under way on a link, which is enough for a follower's fetch of 10 MiB.
const READS_IN_FLIGHT_MAX: usize = 256;

/// Returns when the node's side has ended. The end of a connection does not cross a blocked link either.
pub(super) async fn forward(route: &Route, inbound: Stream, outbound: Stream) {
    let (from_peer, mut to_peer) = inbound.into_split();
    let (from_node, mut to_node) = outbound.into_split();
    let network = &route.proxy.network;
    let sender = OnceLock::new();
    let peer = || sender.get().copied().unwrap_or(CLIENTS);
    let request_link = |bytes: &[u8]| {
        if sender.get().is_none() {
            let client_id = client_id(bytes)?;
            sender.get_or_init(|| node_in(client_id));
        }
        Some((peer(), route.node))
    };
    let response_link = |_: &[u8]| Some((route.node, peer()));

    let requests = async {
        carry(network, from_peer, &mut to_node, request_link).await.ok();
        network.pass((peer(), route.node)).await;
        // The node may have closed the connection already.
        to_node.shutdown().await.ok();
        std::future::pending().await
    };
    let responses = async {
        if carry(network, from_node, &mut to_peer, response_link).await.is_err() {
            return;
        }
        route.close_ports_if_down().await;
        network.pass((route.node, peer())).await;
    };
    runtime::select! {
        () = requests => {}
        () = responses => {}
    }
}

/// Forwards one direction until it ends. It reads on while earlier bytes wait, so that the delays of a long message do
/// not add up. `link_of` returns the link that bytes cross, or `None` until enough of them have arrived to tell.
async fn carry(
    network: &NetworkFaults,
    mut from: ReadHalf,
    to: &mut WriteHalf,
    link_of: impl Fn(&[u8]) -> Option<Link>,
) -> io::Result<()> {
    let (queue, mut queued) = mpsc::channel::<(Link, Instant, Vec<u8>)>(READS_IN_FLIGHT_MAX);
    let receiving = async {
        let mut buffer = BytesMut::new();
        while let Ok(1..) = from.read(&mut buffer).await {
            let Some(link) = link_of(&buffer[..]) else { continue };
            queue.send((link, time::now(), buffer.to_vec())).await.ok();
            buffer.clear();
        }
        drop(queue);
        std::future::pending::<io::Result<()>>().await
    };
    let sending = async {
        while let Some((link, sent_at, bytes)) = queued.recv().await {
            network.pass_since(link, sent_at).await;
            to.send(&bytes, &[]).await?;
        }
        Ok::<(), io::Error>(())
    };
    runtime::select! {
        result = receiving => result,
        result = sending => result,
    }
}

/// Returns the client id of the request at the start of `bytes`, or `None` until it has arrived.
fn client_id(bytes: &[u8]) -> Option<&[u8]> {
    let (length, rest) = bytes.get(CLIENT_ID_POSITION..)?.split_first_chunk()?;
    rest.get(..usize::try_from(i16::from_be_bytes(*length)).unwrap_or(0))
}

/// In gregor and in Apache Kafka, the client id of a node's connection has its `node.id`, in one of these forms.
fn node_in(client_id: &[u8]) -> i32 {
    match String::from_utf8_lossy(client_id).split('-').collect::<Vec<_>>()[..] {
        ["broker" | "controller", id, ..] | [.., "client", id] | [id] => id.parse().unwrap_or(CLIENTS),
        _ => CLIENTS,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{frame::encode_request, messages::ApiVersionsRequest};

    #[test]
    fn sender_is_read_from_client_id_once_it_is_complete() {
        for (name, node) in [("broker-2-fetcher-1", 2), ("controller-101", 101), ("raft-client-3", 3), ("7", 7)] {
            let frame = encode_request(1, Some(name), 0, &ApiVersionsRequest::default()).unwrap();
            assert_eq!(client_id(&frame).map(node_in), Some(node));
            assert_eq!(client_id(&frame[..frame.len() - 1]), None);
        }
        assert_eq!([node_in(b"gregor"), node_in(b"adminclient-1")], [CLIENTS; 2]);
    }
}
