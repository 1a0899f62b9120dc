//! Pure. What consumers of a group tell each other through the coordinator, in Kafka's bytes: subscriptions and assignments.
//!
//! Both are a version and then the message of that version (`ConsumerProtocol`). It never decides who reads what: `assignors`
//! does. Driven by `membership` and `assignors`.

use super::membership::Generation;
use crate::PartitionName;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use protocol::ids::PartitionIndex;
use protocol::messages::consumer_protocol_assignment::TopicPartition as AssignedTopic;
use protocol::messages::consumer_protocol_subscription::TopicPartition as OwnedTopic;
use protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, Decodable, Encodable, StrBytes, TopicName, topic_name,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The highest version of both messages; a later one is read as if it were this one, for fields are only ever added.
const HIGHEST_VERSION: i16 = 3;

/// The kind of group that consumers make (`ConsumerProtocol.PROTOCOL_TYPE`).
pub const PROTOCOL_TYPE: &str = "consumer";

/// What a member would read, and what it has now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscription {
    /// The topics that it wants.
    pub topics: BTreeSet<Arc<str>>,
    /// What its assignor has to say beside.
    pub user_data: Option<Bytes>,
    /// The partitions that it has not given up (from version 1).
    pub owned: BTreeSet<PartitionName>,
    /// The generation in which it got them (from version 2); nothing when it is in none.
    pub generation: Option<Generation>,
    /// The rack that it stands in (from version 3).
    pub rack: Option<Arc<str>>,
}

/// Why bytes are not what a consumer says.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConsumerProtocolError {
    /// They end too soon, or have counts that cannot be.
    #[error("not a message of the consumer protocol: {0}")]
    Malformed(String),
    /// A version below zero.
    #[error("version {0} of the consumer protocol does not exist")]
    InvalidVersion(i16),
}

/// The bytes of a subscription, as `ConsumerProtocol.serializeSubscription` makes them: topics and partitions in order.
pub fn encode_subscription(subscription: &Subscription) -> Bytes {
    let owned = by_topic(&subscription.owned)
        .into_iter()
        .map(|(topic, partitions)| OwnedTopic::default().with_topic(topic).with_partitions(partitions));
    let topics = subscription.topics.iter().map(|topic| StrBytes::from_string(topic.to_string()));
    let message = ConsumerProtocolSubscription::default()
        .with_topics(topics.collect())
        .with_user_data(subscription.user_data.clone())
        .with_owned_partitions(owned.collect())
        .with_generation_id(subscription.generation.map_or(Generation::NONE.0, |generation| generation.0))
        .with_rack_id(subscription.rack.as_ref().map(|rack| StrBytes::from_string(rack.to_string())));
    encode_versioned(&message)
}

/// Reads a subscription of any version.
///
/// # Errors
/// [`ConsumerProtocolError`], for what another member may send and no coordinator checks.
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

/// The bytes of an assignment, as `ConsumerProtocol.serializeAssignment` makes them.
pub fn encode_assignment(partitions: &BTreeSet<PartitionName>) -> Bytes {
    let topics = by_topic(partitions)
        .into_iter()
        .map(|(topic, partitions)| AssignedTopic::default().with_topic(topic).with_partitions(partitions));
    encode_versioned(&ConsumerProtocolAssignment::default().with_assigned_partitions(topics.collect()))
}

/// Reads an assignment of any version. No bytes are no partitions: the coordinator has none for a member that the leader
/// left out.
///
/// # Errors
/// [`ConsumerProtocolError`], for what a leader may send and no coordinator checks.
pub fn decode_assignment(bytes: &Bytes) -> Result<BTreeSet<PartitionName>, ConsumerProtocolError> {
    if bytes.is_empty() {
        return Ok(BTreeSet::new());
    }
    let message: ConsumerProtocolAssignment = decode_versioned(bytes)?;
    let topics = message.assigned_partitions.iter();
    Ok(topics.flat_map(|topic| partitions_of(&topic.topic, &topic.partitions)).collect())
}

fn by_topic(partitions: &BTreeSet<PartitionName>) -> Vec<(TopicName, Vec<i32>)> {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for partition in partitions {
        topics.entry(&partition.topic).or_default().push(partition.partition.0);
    }
    topics.into_iter().map(|(topic, partitions)| (topic_name(topic), partitions)).collect()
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

/// Refuses a first count that is larger than the bytes behind it, for which the codec would reserve memory.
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

    fn owned(partitions: &[(&str, i32)]) -> BTreeSet<PartitionName> {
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
        let read = decode_subscription(&bytes).expect("it is sound");
        assert_eq!(read.topics, BTreeSet::from([Arc::from("a")]));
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
        assert_eq!(decode_assignment(&Bytes::new()), Ok(BTreeSet::new()));
    }

    proptest! {
        #[test]
        fn decoders_do_not_panic_on_arbitrary_bytes(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            let bytes = Bytes::from(bytes);
            let _ = (decode_subscription(&bytes), decode_assignment(&bytes));
        }
    }
}
