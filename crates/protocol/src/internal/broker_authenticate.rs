//! The RPC with which a broker proves to another broker that it knows the cluster secret, and the client ids that
//! select the inter-broker plane.

use super::MessageBody;
use super::wire::{end_of_struct, put_bytes, skip_tagged_fields, take_bytes, unsigned_size};
use crate::ids::BrokerId;
use crate::messages::{ByteBuf, ByteBufMut};
use bytes::Bytes;

/// API key 20005, broker to broker. The first request on a connection has no proof, and gets a challenge. The second
/// has the proof for that challenge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerAuthenticateRequest {
    /// The sender.
    pub broker_id: BrokerId,
    /// Empty in the first request.
    pub proof: Bytes,
}

/// The response to a [`BrokerAuthenticateRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerAuthenticateResponse {
    /// The Kafka error code. After an error, the receiver closes the connection.
    pub error_code: i16,
    /// Random bytes for the sender to sign. Empty once the sender is accepted.
    pub challenge: Bytes,
}

/// Returns whether a node, and not a client, uses this client id for connections to the inter-broker listener. The id
/// only selects the plane; it grants nothing.
pub fn is_node_client_id(client_id: &str) -> bool {
    let is_id = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    match client_id.splitn(3, '-').collect::<Vec<_>>()[..] {
        ["controller", id, "probe"] | ["broker", id, "txn-marker-sender" | "txn-marker-retries" | "txn-verifier"] => {
            is_id(id)
        }
        ["broker", id, purpose] => is_id(id) && purpose.strip_prefix("fetcher-").is_some_and(is_id),
        _ => false,
    }
}

impl MessageBody for BrokerAuthenticateRequest {
    fn write(&self, buf: &mut impl ByteBufMut) {
        buf.put_i32(self.broker_id.0);
        put_bytes(buf, &self.proof);
        end_of_struct(buf);
    }

    fn size(&self) -> usize {
        4 + unsigned_size(self.proof.len() + 1) + self.proof.len() + 1
    }

    fn read(buf: &mut impl ByteBuf) -> anyhow::Result<Self> {
        let request = Self { broker_id: BrokerId(buf.try_get_i32()?), proof: take_bytes(buf)? };
        skip_tagged_fields(buf)?;
        Ok(request)
    }
}

impl MessageBody for BrokerAuthenticateResponse {
    fn write(&self, buf: &mut impl ByteBufMut) {
        buf.put_i16(self.error_code);
        put_bytes(buf, &self.challenge);
        end_of_struct(buf);
    }

    fn size(&self) -> usize {
        2 + unsigned_size(self.challenge.len() + 1) + self.challenge.len() + 1
    }

    fn read(buf: &mut impl ByteBuf) -> anyhow::Result<Self> {
        let response = Self { error_code: buf.try_get_i16()?, challenge: take_bytes(buf)? };
        skip_tagged_fields(buf)?;
        Ok(response)
    }
}
