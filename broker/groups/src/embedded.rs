//! Pure. The embedded consumer protocol: the subscriptions and assignments that classic consumers exchange through the
//! coordinator. The coordinator must parse them to assign partitions to classic members of a consumer group, and to
//! take over the leader's assignment in an upgrade.
//!
//! Each is a version number followed by a message of that version (`ConsumerProtocol`). A newer version is parsed as
//! the highest known one, because versions only add fields.

use crate::{
    consumer::Topics,
    ids::TopicName,
    record::{RecordError, TopicPartitions},
};
use bytes::{BufMut, Bytes};
use collections::SortedSet;
use protocol::coordinator::wire::{RecordReader, RecordWriter};
use protocol::guard::MessageLimits;
use protocol::ids::PartitionIndex;

/// The highest known version of both messages.
const HIGHEST_VERSION: i16 = 3;
/// The first version with the owned partitions (KIP-429).
const OWNED_SINCE: i16 = 1;
/// The first version with the generation of the owned partitions (KIP-792).
const GENERATION_SINCE: i16 = 2;
/// The first version with the member's rack (KIP-881).
const RACK_SINCE: i16 = 3;
/// The most topics in a subscription. The guard cannot count them, because they are opaque bytes in the request.
pub(crate) const TOPICS_MAX: usize = MessageLimits::REQUEST.total_elements_max;

/// A parsed `ConsumerProtocolSubscription`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Subscription {
    /// The subscribed topics.
    pub topics: SortedSet<TopicName>,
    /// The partitions that the member still owns, omitting topics that do not exist.
    pub owned: TopicPartitions,
    /// The member's rack, if set.
    pub rack: Option<String>,
}

fn versioned(bytes: &[u8]) -> Result<(RecordReader<'_>, i16), RecordError> {
    let mut reader = RecordReader::new(bytes);
    let version = reader.i16()?;
    if version < 0 { Err(RecordError::UnknownValue(version)) } else { Ok((reader, version.min(HIGHEST_VERSION))) }
}

/// Reads partitions by topic name and maps them to topic ids, omitting topics that do not exist.
fn partitions(reader: &mut RecordReader<'_>, topics: &dyn Topics) -> Result<TopicPartitions, RecordError> {
    let mut known = TopicPartitions::new();
    reader.list(|reader| {
        let name = TopicName::from(reader.string()?);
        let partitions = reader.list(|reader| reader.i32().map(PartitionIndex))?;
        if let Some(topic) = topics.topic(&name) {
            known.entry(topic.id).or_default().extend(partitions);
        }
        Ok(())
    })?;
    known.retain(|_, partitions| !partitions.is_empty());
    Ok(known)
}

/// Returns the version of a message, capped at the highest known one (`ConsumerProtocol.deserializeVersion`).
///
/// # Errors
/// If the version is missing or negative.
pub(crate) fn version(bytes: &[u8]) -> Result<i16, RecordError> {
    versioned(bytes).map(|(_, version)| version)
}

/// Parses a subscription (`ConsumerProtocol.deserializeConsumerProtocolSubscription`).
///
/// # Errors
/// If the bytes are malformed, or name more than [`TOPICS_MAX`] topics.
pub(crate) fn subscription(bytes: &[u8], topics: &dyn Topics) -> Result<Subscription, RecordError> {
    let (mut reader, version) = versioned(bytes)?;
    let mut names = SortedSet::new();
    reader.list(|reader| {
        names.insert(TopicName::from(reader.string()?));
        if names.len() > TOPICS_MAX { Err(RecordError::Malformed) } else { Ok(()) }
    })?;
    reader.nullable_bytes()?;
    let owned = if version >= OWNED_SINCE { partitions(&mut reader, topics)? } else { TopicPartitions::new() };
    if version >= GENERATION_SINCE {
        reader.i32()?;
    }
    let rack = if version >= RACK_SINCE { reader.nullable_string()? } else { None };
    let rack = rack.filter(|rack| !rack.is_empty()).map(str::to_owned);
    Ok(Subscription { topics: names, owned, rack })
}

/// A parsed `ConsumerProtocolAssignment`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Assignment {
    /// The assigned partitions, omitting topics that do not exist.
    pub partitions: TopicPartitions,
    /// Whether the assignor attached user data.
    pub has_user_data: bool,
}

/// Parses an assignment (`ConsumerProtocol.deserializeConsumerProtocolAssignment`). Empty bytes mean that the member
/// has not been assigned partitions yet.
///
/// # Errors
/// If the bytes are malformed.
pub(crate) fn assignment(bytes: &[u8], topics: &dyn Topics) -> Result<Assignment, RecordError> {
    if bytes.is_empty() {
        return Ok(Assignment::default());
    }
    let (mut reader, _) = versioned(bytes)?;
    let partitions = partitions(&mut reader, topics)?;
    let has_user_data = reader.nullable_bytes()?.is_some_and(|data| !data.is_empty());
    Ok(Assignment { partitions, has_user_data })
}

/// Serializes an assignment in the given version, omitting deleted topics (`Utils.toConsumerProtocolAssignment`,
/// `ConsumerProtocol.serializeAssignment`).
pub(crate) fn encode_assignment(partitions: &TopicPartitions, version: i16, topics: &dyn Topics) -> Bytes {
    let named: Vec<_> =
        partitions.iter().filter_map(|(topic, partitions)| Some((topics.name(*topic)?, partitions))).collect();
    let mut writer = RecordWriter::new(version, false);
    writer.list(named.into_iter(), |writer, (topic, partitions)| {
        writer.string(&topic);
        writer.list(partitions.iter(), |writer, partition| writer.bytes.put_i32(partition.0));
    });
    // The user data is null.
    writer.bytes.put_i32(-1);
    writer.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consumer::{InvalidRegex, TopicSpec};
    use proptest::prelude::*;
    use protocol::ids::{MetadataOffset, TopicId};
    use uuid::Uuid;

    /// Topic metadata with the single topic `t`.
    struct OneTopic;

    const T: TopicId = TopicId(Uuid::from_u128(1));

    impl Topics for OneTopic {
        fn topic(&self, name: &TopicName) -> Option<TopicSpec> {
            (&**name == "t").then_some(TopicSpec { id: T, partitions: 3 })
        }

        fn name(&self, id: TopicId) -> Option<TopicName> {
            (id == T).then(|| "t".into())
        }

        fn matching(&self, _regex: &str) -> Result<SortedSet<TopicName>, InvalidRegex> {
            Ok(SortedSet::new())
        }

        fn version(&self) -> MetadataOffset {
            MetadataOffset(1)
        }

        fn matches_changed_at(&self) -> MetadataOffset {
            MetadataOffset(1)
        }
    }

    /// A version 3 subscription to `t`, with user data, the owned partitions `t-2` and `u-0`, generation 5 and rack
    /// `r`.
    const SUBSCRIPTION: &[u8] = &[
        0, 3, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 1, 7, 0, 0, 0, 2, 0, 1, b't', 0, 0, 0, 1, 0, 0, 0, 2, 0, 1, b'u', 0, 0,
        0, 1, 0, 0, 0, 0, 0, 0, 0, 5, 0, 1, b'r',
    ];

    fn partition_of_t(partition: i32) -> TopicPartitions {
        TopicPartitions::from([(T, SortedSet::from([PartitionIndex(partition)]))])
    }

    #[test]
    fn subscription_parses_only_fields_of_its_version() {
        let parsed = subscription(SUBSCRIPTION, &OneTopic).expect("the subscription is valid");
        assert_eq!((&parsed.owned, parsed.rack.as_deref()), (&partition_of_t(2), Some("r")));
        assert_eq!(parsed.topics, SortedSet::from(["t".into()]));
        let with_version = |version: u8| {
            let mut bytes = SUBSCRIPTION.to_vec();
            bytes[1] = version;
            subscription(&bytes, &OneTopic).expect("the subscription is valid")
        };
        assert_eq!(with_version(9), parsed);
        assert_eq!((with_version(2).owned, with_version(2).rack), (partition_of_t(2), None));
        assert_eq!((with_version(0).owned, with_version(0).topics), (TopicPartitions::new(), parsed.topics));
        assert_eq!(version(&[255, 255]), Err(RecordError::UnknownValue(-1)));
    }

    #[test]
    fn subscription_is_rejected_when_truncated() {
        for length in 0..SUBSCRIPTION.len() {
            assert!(subscription(&SUBSCRIPTION[..length], &OneTopic).is_err(), "{length}");
        }
    }

    #[test]
    fn assignment_round_trips_without_deleted_topics() {
        let mut assigned = partition_of_t(1);
        assigned.insert(TopicId(Uuid::from_u128(9)), SortedSet::from([PartitionIndex(0)]));
        let bytes = encode_assignment(&assigned, 2, &OneTopic);
        assert_eq!(&bytes[..], [0, 2, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 1, 0, 0, 0, 1, 255, 255, 255, 255]);
        let read = assignment(&bytes, &OneTopic);
        assert_eq!(read, Ok(Assignment { partitions: partition_of_t(1), has_user_data: false }));
        assert_eq!(assignment(&[], &OneTopic), Ok(Assignment::default()));
    }

    #[test]
    fn subscription_of_version_2_is_rejected_without_generation() {
        let bytes = [&[0, 2], &SUBSCRIPTION[2..SUBSCRIPTION.len() - 7]].concat();
        assert_eq!(subscription(&bytes, &OneTopic), Err(RecordError::TooShort));
    }

    #[test]
    fn subscription_has_no_rack_when_rack_is_empty() {
        let bytes = [&SUBSCRIPTION[..SUBSCRIPTION.len() - 3], &[0, 0]].concat();
        assert_eq!(subscription(&bytes, &OneTopic).unwrap().rack, None);
    }

    #[test]
    fn assignment_omits_topic_without_partitions() {
        let bytes = [0, 0, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 0, 255, 255, 255, 255];
        assert_eq!(assignment(&bytes, &OneTopic), Ok(Assignment::default()));
    }

    proptest! {
        #[test]
        fn parsers_never_panic_on_arbitrary_bytes(bytes: Vec<u8>) {
            let _ = (subscription(&bytes, &OneTopic), assignment(&bytes, &OneTopic));
        }
    }
}
