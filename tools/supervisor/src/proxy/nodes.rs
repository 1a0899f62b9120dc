//! Forwards the bytes of a connection between two nodes.

use super::{CLIENTS, Route};
use bytes::BytesMut;
use runtime::net::Stream;
use std::sync::OnceLock;

/// The length prefix, the API key, the API version and the correlation id precede a request's client id.
const CLIENT_ID_POSITION: usize = 12;

/// Returns when the node's side has ended. The end of a connection does not cross a blocked link either.
pub(super) async fn forward(route: &Route, inbound: Stream, outbound: Stream) {
    let (mut from_peer, mut to_peer) = inbound.into_split();
    let (mut from_node, mut to_node) = outbound.into_split();
    let network = &route.proxy.network;
    let sender = OnceLock::new();
    let peer = || sender.get().copied().unwrap_or(CLIENTS);
    let requests = async {
        let mut buffer = BytesMut::new();
        while let Ok(1..) = from_peer.read(&mut buffer).await {
            if sender.get().is_none() {
                let Some(client_id) = client_id(&buffer) else { continue };
                sender.get_or_init(|| node_in(client_id));
            }
            network.pass((peer(), route.node)).await;
            if to_node.send(&buffer, &[]).await.is_err() {
                break;
            }
            buffer.clear();
        }
        network.pass((peer(), route.node)).await;
        // The node may have closed the connection already.
        to_node.shutdown().await.ok();
        std::future::pending().await
    };
    let responses = async {
        let mut buffer = BytesMut::new();
        while let Ok(1..) = from_node.read(&mut buffer).await {
            network.pass((route.node, peer())).await;
            if to_peer.send(&buffer, &[]).await.is_err() {
                return;
            }
            buffer.clear();
        }
        route.close_ports_if_down().await;
        network.pass((route.node, peer())).await;
    };
    runtime::select! {
        () = requests => {}
        () = responses => {}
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
