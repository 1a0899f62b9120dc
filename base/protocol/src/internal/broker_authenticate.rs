//! The RPC with which a broker proves to another broker that it knows the cluster secret, and the client ids that
//! select the inter-broker plane.

use super::body;
use crate::ids::BrokerId;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// API key 20005, broker to broker. The first request on a connection has no proof, and gets a challenge. The second
/// has the proof for that challenge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerAuthenticateRequest {
    /// The sender.
    pub broker_id: BrokerId,
    /// Empty in the first request.
    #[serde(with = "body::byte_string")]
    pub proof: Bytes,
}

/// The response to a [`BrokerAuthenticateRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerAuthenticateResponse {
    /// The Kafka error code. After an error, the receiver closes the connection.
    pub error_code: i16,
    /// Random bytes for the sender to sign. Empty once the sender is accepted.
    #[serde(with = "body::byte_string")]
    pub challenge: Bytes,
}

/// Returns whether a node, and not a client, uses this client id for connections to a broker's listener. The id
/// only selects the plane; it grants nothing.
pub fn is_node_client_id(client_id: &str) -> bool {
    let is_id = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    match client_id.splitn(3, '-').collect::<Vec<_>>()[..] {
        ["controller", id, "probe"]
        | ["broker", id, "txn-marker-sender" | "txn-marker-retries" | "txn-verifier" | "repair"]
        | ["broker", id, "share-state" | "share-lag" | "dead-letters" | "reachability"] => is_id(id),
        ["broker", id, purpose] => is_id(id) && purpose.strip_prefix("fetcher-").is_some_and(is_id),
        _ => false,
    }
}
