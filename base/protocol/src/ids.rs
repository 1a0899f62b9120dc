//! Pure. Newtypes for Kafka's ids, offsets, epochs and timestamps, so that function signatures do not use bare
//! integers.
//!
//! Each numeric type is an ordered, copyable wrapper that prints as its number. Each kind of epoch has a distinct type.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde::{Deserialize, Serialize};
use std::fmt;
use uuid::Uuid;

/// Declares an integer newtype with the standard derives, `Display` and `From`.
macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(pub $inner);
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
        impl From<$inner> for $name {
            fn from(value: $inner) -> Self {
                Self(value)
            }
        }
    };
}

number!(
    /// The `node.id` of a broker or controller.
    BrokerId(i32)
);
number!(
    /// A partition's index within its topic.
    PartitionIndex(i32)
);
number!(
    /// The logical position of a record in a partition's log.
    Offset(i64)
);
number!(
    /// A counter that increases with each leader change of a partition. The leader writes it into each batch.
    LeaderEpoch(i32)
);
number!(
    /// A counter that increases with each change of a partition's metadata, including changes that keep the leader.
    PartitionEpoch(i32)
);
number!(
    /// The metadata offset of a broker's registration. It identifies one incarnation of the broker (KIP-841, KIP-903).
    BrokerEpoch(i64)
);
number!(
    /// The id of an idempotent or transactional producer (KIP-98).
    ProducerId(i64)
);
number!(
    /// A counter that increases when a new producer instance takes over a producer id, or on an epoch bump (KIP-98,
    /// KIP-360).
    ProducerEpoch(i16)
);
number!(
    /// The leader epoch of the `__transaction_state` partition in which a transaction coordinator acts. Partitions
    /// reject the markers of an older one.
    CoordinatorEpoch(i32)
);
number!(
    /// The sequence number of a record, per producer and partition. It wraps to zero after 2^31-1.
    Sequence(i32)
);
number!(
    /// The position of a record in the cluster metadata log. It is not a Raft index: one Raft entry may hold several
    /// records.
    MetadataOffset(i64)
);
number!(
    /// The random id of one term of an active controller. Unlike Raft term numbers, it does not repeat after a restore
    /// from a backup.
    TermId(u64)
);
number!(
    /// A time in milliseconds on a node's monotonic clock. It is never sent, stored or compared between nodes.
    MonotonicMillis(u64)
);
number!(
    /// A Kafka timestamp: milliseconds since the Unix epoch on a wall clock, which may be wrong and may jump.
    WallMillis(i64)
);

impl BrokerId {
    /// The wire value for "no broker".
    pub const NONE: Self = Self(-1);

    /// Converts an id from the wire. Returns `None` for a negative id.
    pub fn from_wire(id: i32) -> Option<Self> {
        (id >= 0).then_some(Self(id))
    }
}

impl Offset {
    /// The first offset of an empty log.
    pub const ZERO: Self = Self(0);
    /// The wire value for an unknown offset.
    pub const UNKNOWN: Self = Self(-1);

    /// Returns this offset advanced by `count` records.
    #[must_use]
    pub fn plus(self, count: i64) -> Self {
        Self(self.0 + count)
    }
}

impl LeaderEpoch {
    /// The wire value for an unknown leader epoch.
    pub const UNKNOWN: Self = Self(-1);

    /// Returns this epoch plus one.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl PartitionEpoch {
    /// Returns this epoch plus one.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl BrokerEpoch {
    /// The wire value for an unknown broker epoch.
    pub const UNKNOWN: Self = Self(-1);
}

impl ProducerId {
    /// The producer id of batches that are neither idempotent nor transactional.
    pub const NONE: Self = Self(-1);
}

impl ProducerEpoch {
    /// The producer epoch of batches that are neither idempotent nor transactional.
    pub const NONE: Self = Self(-1);
}

impl CoordinatorEpoch {
    /// The value before a partition has seen a marker of the producer.
    pub const UNKNOWN: Self = Self(-1);
}

impl Sequence {
    /// The base sequence of batches that are neither idempotent nor transactional.
    pub const NONE: Self = Self(-1);

    /// Returns this sequence number advanced by `count` records, wrapping to zero after 2^31-1
    /// (`DefaultRecordBatch.incrementSequence`).
    #[must_use]
    pub fn plus(self, count: i32) -> Self {
        Self(((i64::from(self.0) + i64::from(count)) & i64::from(i32::MAX)) as i32)
    }
}

impl MetadataOffset {
    /// Returns this offset plus one.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl MonotonicMillis {
    /// Returns the milliseconds elapsed since `earlier`, or zero if `earlier` is the later time.
    pub fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// Returns this time advanced by `millis`, saturating on overflow.
    #[must_use]
    pub fn plus(self, millis: u64) -> Self {
        Self(self.0.saturating_add(millis))
    }
}

/// Declares a UUID newtype that prints in Kafka's format: 22 characters of URL-safe base64.
macro_rules! identity {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
        pub struct $name(pub Uuid);
        // The order is that of the bytes. Most keys of sorted maps start with an id, and numbers compare without a call.
        impl Ord for $name {
            #[inline]
            fn cmp(&self, other: &Self) -> std::cmp::Ordering {
                self.0.as_u128().cmp(&other.0.as_u128())
            }
        }
        impl PartialOrd for $name {
            #[inline]
            fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
                Some(self.cmp(other))
            }
        }
        impl $name {
            /// The all-zero UUID, which means "no id".
            pub const ZERO: Self = Self(Uuid::nil());

            /// Parses Kafka's 22-character base64 format. Returns `None` if the text is not in canonical form.
            pub fn parse(text: &str) -> Option<Self> {
                Uuid::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(text).ok()?).ok().map(Self)
            }
        }
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&BASE64_URL_SAFE_NO_PAD.encode(self.0))
            }
        }
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
        impl From<Uuid> for $name {
            fn from(value: Uuid) -> Self {
                Self(value)
            }
        }
    };
}

identity!(
    /// The unique id of a topic (KIP-516). A topic that is deleted and recreated gets a new id.
    TopicId
);
identity!(
    /// The unique id of a log directory, stored in its `meta.properties` (KIP-858).
    DirectoryId
);
impl DirectoryId {
    /// The directory id of a replica whose log is no longer available on its broker (`DirectoryId.LOST`).
    pub const LOST: Self = Self(Uuid::from_u128(1));

    /// Returns whether this id refers to an actual directory, that is, it is neither unassigned nor lost.
    pub fn is_assigned(self) -> bool {
        self != Self::ZERO && self != Self::LOST
    }
}

identity!(
    /// The unique id of one run of a broker process (KIP-631).
    IncarnationId
);
identity!(
    /// The cluster id: 16 bytes, in the format that `kafka-storage random-uuid` prints.
    ClusterUuid
);

/// A partition, identified by topic id and partition index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TopicPartition {
    /// The topic id. Topic names are used only at external interfaces.
    pub topic_id: TopicId,
    /// The partition's index within the topic.
    pub partition: PartitionIndex,
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic_id, self.partition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn topic_id_prints_in_kafka_format() {
        let id = TopicId(Uuid::from_u128(0x0123_4567_89ab_cdef_0123_4567_89ab_cdef));
        assert_eq!(id.to_string(), "ASNFZ4mrze8BI0VniavN7w");
        assert_eq!(TopicId::ZERO.to_string(), "AAAAAAAAAAAAAAAAAAAAAA");
    }

    #[test]
    fn topic_id_rejects_wrong_length_padding_alphabet_and_trailing_bits() {
        for ending in ["", "wAA", "w==", "+", "x"] {
            assert_eq!(TopicId::parse(&format!("ASNFZ4mrze8BI0VniavN7{ending}")), None, "{ending}");
        }
    }

    #[test]
    fn sequence_wraps_to_zero_after_i32_max() {
        assert_eq!(Sequence(i32::MAX).plus(1), Sequence(0));
        assert_eq!(Sequence(i32::MAX - 1).plus(3), Sequence(1));
    }

    proptest! {
        #[test]
        fn topic_id_round_trips_through_text(bits: u128) {
            let id = TopicId(Uuid::from_u128(bits));
            prop_assert_eq!(TopicId::parse(&id.to_string()), Some(id));
        }

        #[test]
        fn topic_id_parses_only_canonical_text(text in "[A-Za-z0-9_-]{22}") {
            if let Some(id) = TopicId::parse(&text) {
                prop_assert_eq!(id.to_string(), text);
            }
        }
    }
}
