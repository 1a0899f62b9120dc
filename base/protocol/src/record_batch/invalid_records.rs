//! Pure. The records because of which a leader rejects a well-formed batch (KIP-467).
//!
//! The Java client and librdkafka report a record that the response does not name as valid, so that the application
//! may send it again. So a response names all invalid records of a batch, or none. With none, they fail each record
//! with the batch's error. Source: `LogValidator.processRecordErrors`.

use crate::error_code::ErrorCode;
use std::fmt;

/// The most invalid records that one Produce response names. A small compressed batch can have millions.
pub const NAMED_RECORDS_MAX: usize = 100_000;

/// The reason why a topic does not accept a well-formed record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordDefect {
    /// The producer has set the timestamp type of the batch to LogAppendTime.
    LogAppendTime,
    /// The batch is compressed, and the record exceeds `max.decompressed.message.bytes`.
    TooLarge,
    /// The topic is compacted, and the record has no key.
    NoKey,
    /// The timestamp is more than `message.timestamp.before.max.ms` before the broker's time.
    TooEarly,
    /// The timestamp is more than `message.timestamp.after.max.ms` after the broker's time.
    TooLate,
}

impl RecordDefect {
    /// Returns the error message for the record.
    pub fn message(self) -> &'static str {
        match self {
            Self::LogAppendTime => "a producer may not set the timestamp type to LogAppendTime",
            Self::TooLarge => "the record exceeds max.decompressed.message.bytes",
            Self::NoKey => "a record of a compacted topic needs a key",
            Self::TooEarly => "the timestamp is more than message.timestamp.before.max.ms in the past",
            Self::TooLate => "the timestamp is more than message.timestamp.after.max.ms in the future",
        }
    }

    fn concerns_timestamp(self) -> bool {
        match self {
            Self::LogAppendTime | Self::TooEarly | Self::TooLate => true,
            Self::TooLarge | Self::NoKey => false,
        }
    }
}

/// The invalid records of one batch, of which there is at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidRecords {
    /// The first [`NAMED_RECORDS_MAX`] of them, each with its index in the batch.
    first: Vec<(i32, RecordDefect)>,
    count: usize,
    has_invalid_timestamp: bool,
}

impl InvalidRecords {
    /// Collects the indexes and defects of invalid records. Returns `None` if there are none.
    pub(super) fn collect(defects: impl Iterator<Item = (i32, RecordDefect)>) -> Option<Self> {
        let mut invalid = Self { first: Vec::new(), count: 0, has_invalid_timestamp: false };
        for (index, defect) in defects {
            invalid.count += 1;
            invalid.has_invalid_timestamp |= defect.concerns_timestamp();
            if invalid.count <= NAMED_RECORDS_MAX {
                invalid.first.push((index, defect));
            }
        }
        (invalid.count > 0).then_some(invalid)
    }

    /// Returns the index and the defect of every invalid record in ascending order, or nothing if there are more than
    /// [`NAMED_RECORDS_MAX`].
    pub fn named(&self) -> &[(i32, RecordDefect)] {
        if self.count > self.first.len() {
            return &[];
        }
        &self.first
    }

    /// Returns `INVALID_TIMESTAMP` if that is the defect of any record, and otherwise `INVALID_RECORD`.
    pub fn error_code(&self) -> ErrorCode {
        if self.has_invalid_timestamp { ErrorCode::InvalidTimestamp } else { ErrorCode::InvalidRecord }
    }
}

impl fmt::Display for InvalidRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (index, defect) = self.first[0];
        match self.count {
            1 => write!(f, "record {index} is invalid: {}", defect.message()),
            count => write!(f, "{count} records are invalid, first record {index}: {}", defect.message()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_record_is_named_when_not_all_can_be() {
        let keyless = || (0..).map(|index| (index, RecordDefect::NoKey)).take(NAMED_RECORDS_MAX);
        let at_limit = InvalidRecords::collect(keyless()).unwrap();
        assert_eq!(at_limit.named().len(), NAMED_RECORDS_MAX);
        assert_eq!(at_limit.error_code(), ErrorCode::InvalidRecord);

        let beyond = InvalidRecords::collect(keyless().chain([(100_000, RecordDefect::TooLate)])).unwrap();
        assert!(beyond.named().is_empty());
        assert_eq!(beyond.first.len(), NAMED_RECORDS_MAX);
        assert_eq!(beyond.error_code(), ErrorCode::InvalidTimestamp);
        assert!(beyond.to_string().starts_with("100001 records are invalid, first record 0"), "{beyond}");
    }
}
