//! What a client asks that speaks the protocol by hand, and what it is answered.

use protocol::{error_code::ErrorCode, ids::Offset};
use std::fmt;

/// A request that no client library sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RawRequest {
    /// Produce, with a batch that breaks a rule of the format.
    Batch(BadBatch),
    /// Produce, with a sound batch for a topic that only brokers write to.
    ToInternalTopic {
        /// By a client whose `client.id` is that of Kafka's own admin client.
        as_admin: bool,
    },
    /// Produce, with a sound batch by a new producer whose first sequence is not 0.
    FirstSequence,
    /// FindCoordinator for so many groups, as an admin client asks that describes all groups.
    ManyGroups(usize),
    /// Metadata whose count of topics is larger than the request.
    OversizedCount,
}

/// What is wrong with a batch. Unless it is the CRC, that is right.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BadBatch {
    /// The CRC.
    Crc,
    /// The header counts more records than it has offsets.
    RecordCount,
    /// It is a control batch: only brokers write those.
    Control,
    /// Its codec does not exist.
    Codec,
    /// Bytes follow it.
    Trailing,
    /// A key is longer than the batch.
    KeyLength,
    /// A value has a negative length other than that of null.
    NegativeLength,
    /// Two records have the same offset.
    RepeatedOffset,
    /// Two records have offsets with a gap between them.
    SkippedOffset,
    /// A record has more headers than bytes.
    HeaderCount,
    /// Its compressed records are random bytes.
    Compressed,
}

impl BadBatch {
    /// What the header or the CRC shows.
    pub const HEADER_DEFECTS: [Self; 5] = [Self::Crc, Self::RecordCount, Self::Control, Self::Codec, Self::Trailing];
    /// What only the records show.
    pub const RECORD_DEFECTS: [Self; 6] = [
        Self::KeyLength,
        Self::NegativeLength,
        Self::RepeatedOffset,
        Self::SkippedOffset,
        Self::HeaderCount,
        Self::Compressed,
    ];
}

/// The reply to a [`RawRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RawReply {
    /// It was done; a batch stands at this offset.
    Accepted(Offset),
    /// It was refused.
    Rejected(ErrorCode),
    /// The broker closed the connection, and answered others before and after.
    Closed,
    /// No reply came in time on a connection that was open all the while.
    TimedOut,
    /// Nothing can be said: the connection broke.
    Unknown,
}

impl fmt::Display for RawRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Batch(bad) => write!(f, "a batch with a bad {bad:?}"),
            Self::ToInternalTopic { as_admin: false } => f.write_str("a batch for an internal topic"),
            Self::ToInternalTopic { as_admin: true } => {
                f.write_str("a batch for an internal topic, as an admin client")
            }
            Self::FirstSequence => f.write_str("a new producer's batch whose sequence is not 0"),
            Self::ManyGroups(count) => write!(f, "the coordinators of {count} groups"),
            Self::OversizedCount => f.write_str("metadata of 2147483646 topics"),
        }
    }
}

impl fmt::Display for RawReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Accepted(offset) => write!(f, "accepted at {offset}"),
            Self::Rejected(error) => write!(f, "refused with {error:?}"),
            Self::Closed => f.write_str("closed the connection"),
            Self::TimedOut => f.write_str("no reply in time"),
            Self::Unknown => f.write_str("no reply"),
        }
    }
}
