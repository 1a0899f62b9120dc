//! Pure. The embedded consumer protocol of classic groups: the serialized subscriptions and assignments that members
//! exchange through the coordinator.
//!
//! Each is a version number followed by a message of that version (`ConsumerProtocol`). This module only encodes and
//! decodes; `assignors` computes the assignment.

use super::membership::Generation;
use crate::PartitionName;
use crate::wire::indexes_by_topic;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use collections::SortedSet;
use protocol::ids::PartitionIndex;
use protocol::messages::consumer_protocol_assignment::TopicPartition as AssignedTopic;
use protocol::messages::consumer_protocol_subscription::TopicPartition as OwnedTopic;
use protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, Decodable, Encodable, StrBytes, TopicName,
};
use std::sync::Arc;

/// The highest known version of both messages. Later versions only add fields, so they are decoded as this one.
const HIGHEST_VERSION: i16 = 3;

/// The protocol type of groups of consumers (`ConsumerProtocol.PROTOCOL_TYPE`).
pub const PROTOCOL_TYPE: &str = "consumer";

/// A member's subscribed topics and owned partitions, as sent in JoinGroup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscription {
    /// The subscribed topics.
    pub topics: SortedSet<Arc<str>>,
    /// Assignor-specific data.
    pub user_data: Option<Bytes>,
    /// The partitions that the member still owns (version 1 and later).
    pub owned: SortedSet<PartitionName>,
    /// The generation in which those partitions were assigned, if any (version 2 and later).
    pub generation: Option<Generation>,
    /// The member's rack (version 3 and later).
    pub rack: Option<Arc<str>>,
}

/// An error in decoding a subscription or an assignment.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConsumerProtocolError {
    /// The message is truncated or has an invalid element count.
    #[error("malformed consumer protocol message: {0}")]
    Malformed(String),
    /// The version is negative.
    #[error("invalid consumer protocol version {0}")]
    InvalidVersion(i16),
}

/// Serializes a subscription with sorted topics and partitions, like `ConsumerProtocol.serializeSubscription`.
pub fn encode_subscription(subscription: &Subscription) -> Bytes {
    let owned = indexes_by_topic(&subscription.owned, |name, indexes| {
        OwnedTopic::default().with_topic(name).with_partitions(indexes)
    });
    let topics = subscription.topics.iter().map(|topic| StrBytes::from_string(topic.to_string()));
    let message = ConsumerProtocolSubscription::default()
        .with_topics(topics.collect())
        .with_user_data(subscription.user_data.clone())
        .with_owned_partitions(owned)
        .with_generation_id(subscription.generation.map_or(Generation::NONE.0, |generation| generation.0))
        .with_rack_id(subscription.rack.as_ref().map(|rack| StrBytes::from_string(rack.to_string())));
    encode_versioned(&message)
}

/// Deserializes a subscription of any version.
///
/// # Errors
/// [`ConsumerProtocolError`] if the bytes are malformed. They come from another member, and the coordinator does not
/// validate them.
pub fn decode_subscription(bytes: &Bytes) -> Result<Subscription, ConsumerProtocolError> {
    let message: ConsumerProtocolSubscription = decode_versioned(bytes)?;
    let owned = message.owned_partitions.iter().flat_map(|topic| partitions_of(&topic.topic, &topic.partitions));
    Ok(Subscription {
        topics: message.topics.iter().map(|topic| Arc::from(topic.as_str())).collect(),
        user_data: message.user_data.clone(),
        owned: owned.collect(),
        generation: (message.generation_id >= 0).then_some(Generation(message.generation_id)),
        rack: message.rack_id.as_ref().filter(|rack| !rack.is_empty()).map(|rack| Arc::from(rack.as_str())),
    })
}

/// Serializes an assignment, like `ConsumerProtocol.serializeAssignment`.
pub fn encode_assignment(partitions: &SortedSet<PartitionName>) -> Bytes {
    let topics = indexes_by_topic(partitions, |name, indexes| {
        AssignedTopic::default().with_topic(name).with_partitions(indexes)
    });
    encode_versioned(&ConsumerProtocolAssignment::default().with_assigned_partitions(topics))
}

/// Deserializes an assignment of any version. Empty bytes are an empty assignment: the coordinator sends them to a
/// member that the group leader omitted.
///
/// # Errors
/// [`ConsumerProtocolError`] if the bytes are malformed. They come from the group leader, and the coordinator does not
/// validate them.
pub fn decode_assignment(bytes: &Bytes) -> Result<SortedSet<PartitionName>, ConsumerProtocolError> {
    if bytes.is_empty() {
        return Ok(SortedSet::new());
    }
    let message: ConsumerProtocolAssignment = decode_versioned(bytes)?;
    let topics = message.assigned_partitions.iter();
    Ok(topics.flat_map(|topic| partitions_of(&topic.topic, &topic.partitions)).collect())
}

fn partitions_of(topic: &TopicName, partitions: &[i32]) -> Vec<PartitionName> {
    let topic: Arc<str> = Arc::from(topic.as_str());
    let name = |index: &i32| PartitionName { topic: topic.clone(), partition: PartitionIndex(*index) };
    partitions.iter().map(name).collect()
}

fn encode_versioned(message: &impl Encodable) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(HIGHEST_VERSION);
    message.encode(&mut bytes, HIGHEST_VERSION).expect("version 3 has every field");
    bytes.freeze()
}

fn decode_versioned<M: Decodable>(bytes: &Bytes) -> Result<M, ConsumerProtocolError> {
    let mut rest = bytes.clone();
    let version = rest.try_get_i16().map_err(|error| ConsumerProtocolError::Malformed(error.to_string()))?;
    if version < 0 {
        return Err(ConsumerProtocolError::InvalidVersion(version));
    }
    check_counts(&rest)?;
    M::decode(&mut rest, version.min(HIGHEST_VERSION))
        .map_err(|error| ConsumerProtocolError::Malformed(error.to_string()))
}

/// Rejects a leading element count that exceeds the remaining bytes, before the codec allocates memory for it.
fn check_counts(rest: &Bytes) -> Result<(), ConsumerProtocolError> {
    let count = rest.first_chunk().map_or(0, |bytes| i32::from_be_bytes(*bytes));
    if usize::try_from(count).is_ok_and(|count| count <= rest.len()) {
        return Ok(());
    }
    Err(ConsumerProtocolError::Malformed(format!("{count} topics in {} bytes", rest.len())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn owned(partitions: &[(&str, i32)]) -> SortedSet<PartitionName> {
        partitions.iter().map(|(topic, index)| PartitionName::new(topic, PartitionIndex(*index))).collect()
    }

    #[test]
    fn subscription_encoding_matches_kafka() {
        let subscription = Subscription {
            topics: ["b", "a"].map(Arc::from).into(),
            user_data: None,
            owned: owned(&[("a", 1), ("a", 0)]),
            generation: Some(Generation(7)),
            rack: Some(Arc::from("r")),
        };
        let bytes = encode_subscription(&subscription);
        let expected = [
            &[0, 3][..],
            &[0, 0, 0, 2, 0, 1, b'a', 0, 1, b'b'],
            &[255, 255, 255, 255],
            &[0, 0, 0, 1, 0, 1, b'a', 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 1],
            &[0, 0, 0, 7],
            &[0, 1, b'r'],
        ];
        assert_eq!(bytes, expected.concat());
        assert_eq!(decode_subscription(&bytes), Ok(subscription));
    }

    #[test]
    fn subscription_decodes_at_version_zero() {
        let bytes = Bytes::from_static(&[0, 0, 0, 0, 0, 1, 0, 1, b'a', 0, 0, 0, 1, 9]);
        let read = decode_subscription(&bytes).expect("the subscription is valid");
        assert_eq!(read.topics, SortedSet::from([Arc::from("a")]));
        assert_eq!((read.user_data.as_deref(), read.generation, read.rack), (Some(&[9][..]), None, None));
    }

    #[test]
    fn subscription_decodes_known_fields_of_future_version() {
        let mut bytes = encode_subscription(&Subscription::default()).to_vec();
        bytes[1] = 9;
        bytes.extend([1, 2, 3]);
        assert_eq!(decode_subscription(&bytes.into()), Ok(Subscription::default()));
    }

    #[test]
    fn assignment_encoding_matches_kafka() {
        let partitions = owned(&[("t", 2), ("t", 0)]);
        let bytes = encode_assignment(&partitions);
        let expected = [&[0, 3, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 2][..], &[255, 255, 255, 255]];
        assert_eq!(bytes, expected.concat());
        assert_eq!(decode_assignment(&bytes), Ok(partitions));
        assert_eq!(decode_assignment(&Bytes::new()), Ok(SortedSet::new()));
    }

    proptest! {
        #[test]
        fn decoders_do_not_panic_on_arbitrary_bytes(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            let bytes = Bytes::from(bytes);
            let _ = (decode_subscription(&bytes), decode_assignment(&bytes));
        }
    }
}
