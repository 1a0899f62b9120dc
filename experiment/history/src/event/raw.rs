//! Requests and responses of the raw protocol client, which bypasses the client library to test request validation.

use protocol::{error_code::ErrorCode, ids::Offset};
use runtime::observe::Digest;
use std::fmt;

/// A malformed or unusual request that is encoded by hand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RawRequest {
    /// Produce with a batch that violates the record batch format.
    Batch(BadBatch),
    /// Produce with a valid batch to an internal topic.
    ToInternalTopic {
        /// Whether the request uses the `client.id` of Kafka's own admin client.
        as_admin: bool,
    },
    /// Produce with a valid batch from a new producer whose first sequence number is not 0.
    FirstSequence,
    /// FindCoordinator for this many groups, as sent by an admin client that describes all groups.
    ManyGroups(usize),
    /// Metadata with a topic count that exceeds the size of the request.
    OversizedCount,
}

/// The defect in a malformed batch. The CRC is valid in every case except `Crc`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BadBatch {
    /// The CRC does not match.
    Crc,
    /// The record count in the header exceeds the batch's offset range.
    RecordCount,
    /// The batch is a control batch, which only brokers may write.
    Control,
    /// The compression codec is unknown.
    Codec,
    /// Trailing bytes follow the batch.
    Trailing,
    /// A key is longer than the batch.
    KeyLength,
    /// A value has a negative length other than -1 (null).
    NegativeLength,
    /// Two records have the same offset.
    RepeatedOffset,
    /// There is a gap between the offsets of two records.
    SkippedOffset,
    /// A record's header count exceeds its size in bytes.
    HeaderCount,
    /// The compressed payload is random bytes.
    Compressed,
}

impl BadBatch {
    /// The defects that header and CRC validation detects.
    pub const HEADER_DEFECTS: [Self; 5] = [Self::Crc, Self::RecordCount, Self::Control, Self::Codec, Self::Trailing];
    /// The defects that only parsing the records detects.
    pub const RECORD_DEFECTS: [Self; 6] = [
        Self::KeyLength,
        Self::NegativeLength,
        Self::RepeatedOffset,
        Self::SkippedOffset,
        Self::HeaderCount,
        Self::Compressed,
    ];
}

/// The result of a [`RawRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RawReply {
    /// The request succeeded. For Produce, this is the base offset of the batch.
    Accepted(Offset),
    /// The broker rejected the request with this error code.
    Rejected(ErrorCode),
    /// The broker closed this connection, while it served other requests before and after.
    Closed,
    /// The request timed out on a connection that stayed open.
    TimedOut,
    /// The result is indeterminate because the connection failed.
    Unknown,
}

impl RawRequest {
    pub(crate) fn digest(self, into: &mut Digest) {
        let (variant, value) = match self {
            Self::Batch(defect) => (0, defect as u64),
            Self::ToInternalTopic { as_admin } => (1, u64::from(as_admin)),
            Self::FirstSequence => (2, 0),
            Self::ManyGroups(count) => (3, count as u64),
            Self::OversizedCount => (4, 0),
        };
        into.u64(variant);
        into.u64(value);
    }
}

impl RawReply {
    pub(crate) fn digest(self, into: &mut Digest) {
        let (variant, value) = match self {
            Self::Accepted(offset) => (0, offset.0),
            Self::Rejected(error) => (1, i64::from(error.code())),
            Self::Closed => (2, 0),
            Self::TimedOut => (3, 0),
            Self::Unknown => (4, 0),
        };
        into.u64(variant);
        into.i64(value);
    }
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
            Self::Rejected(error) => write!(f, "rejected with {error:?}"),
            Self::Closed => f.write_str("closed the connection"),
            Self::TimedOut => f.write_str("no reply in time"),
            Self::Unknown => f.write_str("no reply"),
        }
    }
}
