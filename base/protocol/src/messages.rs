//! Pure. Re-exports Kafka's message types from the `kafka-protocol` crate. No other file imports them from that crate.
//!
//! Bytes from a peer pass [`crate::guard`] before they are decoded. The data path (record batches and the Fetch
//! response) has hand-written codecs. Integer wrappers whose names clash with types in [`crate::ids`] are re-exported
//! with the prefix `Wire`.

use crate::ids;

// The request, the response and their two modules, for each API that has a definition in `base/protocol/messages`.
include!(concat!(env!("OUT_DIR"), "/messages.rs"));

pub use kafka_protocol::messages::{
    BrokerId as WireBrokerId, GroupId, ProducerId as WireProducerId, RequestHeader, ResponseHeader, TopicName,
    TransactionalId,
};
pub use kafka_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, consumer_protocol_assignment,
    consumer_protocol_subscription,
};
pub use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
pub use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, Request, StrBytes, VersionRange};

impl From<ids::BrokerId> for WireBrokerId {
    fn from(id: ids::BrokerId) -> Self {
        Self(id.0)
    }
}

impl From<WireBrokerId> for ids::BrokerId {
    fn from(id: WireBrokerId) -> Self {
        Self(id.0)
    }
}

impl From<ids::ProducerId> for WireProducerId {
    fn from(id: ids::ProducerId) -> Self {
        Self(id.0)
    }
}

impl From<WireProducerId> for ids::ProducerId {
    fn from(id: WireProducerId) -> Self {
        Self(id.0)
    }
}

/// Converts a topic name to the type that the message structs use.
pub fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}
