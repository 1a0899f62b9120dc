//! Pure. What the version of a request means for its verification, and the error codes that a failed one becomes
//! (`ReplicaManager.handleProduceAppend`, `AddPartitionsToTxnManager`).

use crate::partition::rejection::AppendRejection;
use protocol::{error_code::ErrorCode, transaction::TransactionVersion};
use runtime::mutant;

/// What a client supports, judging by its request version (Kafka's `TransactionSupportedOperation`). The feature level
/// has no say: brokers and clients learn of its changes at different times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SupportedOperation {
    /// The client adds its partitions itself, and does not know `TRANSACTION_ABORTABLE`.
    Verify,
    /// The client adds its partitions itself, and knows `TRANSACTION_ABORTABLE`.
    VerifyAbortable,
    /// The leader adds the partition to the transaction.
    AddPartition,
}

impl SupportedOperation {
    /// Returns the operation of a Produce request.
    pub fn of_produce(api_version: i16) -> Self {
        match api_version {
            ..=10 => Self::Verify,
            11 => Self::VerifyAbortable,
            12.. => Self::AddPartition,
        }
    }

    /// Returns the operation of a TxnOffsetCommit request.
    pub fn of_offset_commit(api_version: i16) -> Self {
        match api_version {
            ..=3 => Self::Verify,
            4 => Self::VerifyAbortable,
            5.. => Self::AddPartition,
        }
    }

    /// Returns the protocol whose rules apply to the request's batches.
    pub fn version(self) -> TransactionVersion {
        if self == Self::AddPartition { TransactionVersion::V2 } else { TransactionVersion::V0 }
    }
}

/// The reason why a partition is not verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VerificationError {
    /// The local replica cannot append.
    #[error(transparent)]
    Replica(AppendRejection),
    /// The coordinator refused, or could not be asked.
    #[error("unable to verify that the partition is in the transaction: {0}")]
    Coordinator(ErrorCode),
}

impl VerificationError {
    /// Returns the code for a Produce response. `NOT_ENOUGH_REPLICAS` stands for the coordinator's retriable errors,
    /// because every client retries it, and none refreshes its metadata.
    #[mutant("unanswered-verification-is-final", ErrorCode::NotEnoughReplicas => ErrorCode::InvalidTxnState)]
    pub fn produce_error(self, operation: SupportedOperation) -> ErrorCode {
        match self {
            Self::Replica(rejection) => rejection.error_code(),
            Self::Coordinator(error) => translate(error, operation, ErrorCode::NotEnoughReplicas),
        }
    }

    /// Returns the code for a TxnOffsetCommit response, in which `NOT_COORDINATOR` refers to the group coordinator.
    pub fn offset_commit_error(self, operation: SupportedOperation) -> ErrorCode {
        match self {
            Self::Replica(_) => ErrorCode::NotCoordinator,
            Self::Coordinator(error) => translate(error, operation, ErrorCode::CoordinatorLoadInProgress),
        }
    }
}

fn translate(error: ErrorCode, operation: SupportedOperation, retriable: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionAbortable if operation == SupportedOperation::Verify => ErrorCode::InvalidTxnState,
        ErrorCode::ConcurrentTransactions if operation == SupportedOperation::AddPartition => error,
        ErrorCode::ConcurrentTransactions | ErrorCode::OperationNotAttempted => retriable,
        _ if error.is_retriable() => retriable,
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ErrorCode::*;

    #[test]
    fn coordinator_errors_are_translated_by_request_version() {
        let produce = |error| {
            let operations = [10, 11, 12].map(SupportedOperation::of_produce);
            operations.map(|operation| VerificationError::Coordinator(error).produce_error(operation))
        };
        assert_eq!(produce(TransactionAbortable), [InvalidTxnState, TransactionAbortable, TransactionAbortable]);
        assert_eq!(produce(ConcurrentTransactions), [NotEnoughReplicas, NotEnoughReplicas, ConcurrentTransactions]);
        assert_eq!(produce(ProducerFenced), [InvalidProducerEpoch; 3]);
        assert_eq!(produce(InvalidProducerIdMapping), [InvalidProducerIdMapping; 3]);
        for error in [NotCoordinator, CoordinatorNotAvailable, NetworkException, OperationNotAttempted] {
            assert_eq!(produce(error), [NotEnoughReplicas; 3]);
        }
        let commit = |error| {
            let operations = [3, 4, 5].map(SupportedOperation::of_offset_commit);
            operations.map(|operation| VerificationError::Coordinator(error).offset_commit_error(operation))
        };
        assert_eq!(commit(TransactionAbortable), [InvalidTxnState, TransactionAbortable, TransactionAbortable]);
        assert_eq!(commit(NotCoordinator), [CoordinatorLoadInProgress; 3]);
    }
}
