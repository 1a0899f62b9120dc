//! The causes for which a record is certain not to be in the log.

use client::ClientError;
use protocol::error_code::ErrorCode;

/// Why a producer or a broker has rejected a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejectionCause {
    /// It exceeds a limit of the producer itself, which is this many bytes.
    OverProducerLimit(usize),
    /// The producer's buffer had no room for it.
    BufferFull,
    /// An error of the Kafka protocol.
    Code(ErrorCode),
    /// Any other error, such as a timeout before the first attempt.
    Other,
}

impl RejectionCause {
    /// Returns the cause of a send that has failed with this error.
    pub fn of(error: &ClientError) -> Self {
        match error {
            ClientError::RecordTooLarge { limit, .. } => Self::OverProducerLimit(*limit),
            ClientError::BufferFull { .. } => Self::BufferFull,
            other => other.code().map_or(Self::Other, Self::Code),
        }
    }

    /// Returns whether the size of the record is the cause, at the producer or at a broker.
    pub fn is_too_large(self) -> bool {
        match self {
            Self::OverProducerLimit(_) => true,
            Self::Code(code) => matches!(code, ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge),
            Self::BufferFull | Self::Other => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_is_the_cause_by_the_error_code_and_not_by_the_message() {
        let is_too_large = |error| RejectionCause::of(&error).is_too_large();
        assert!(is_too_large(ClientError::RecordTooLarge { bytes: 9, limit: 8 }));
        assert!(is_too_large(ClientError::Broker { code: ErrorCode::RecordListTooLarge, message: None }));
        let message = Some("MESSAGE_TOO_LARGE".to_owned());
        assert!(!is_too_large(ClientError::Broker { code: ErrorCode::InvalidRecord, message }));
    }
}
