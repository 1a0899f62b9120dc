//! Pure. The errors of a transactional producer, in the classes of KIP-1050: each names what the caller must do next.

use crate::ClientError;
use protocol::error_code::ErrorCode;

/// An error from one of the producer's transaction methods.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// The operation did not complete within `max.block.ms`, and continues in the background. Call the same method
    /// again. After a commit the outcome is unknown, so the transaction cannot be aborted instead.
    #[error("the operation is still in progress, call it again: {0}")]
    Retriable(ClientError),
    /// The transaction is not committed and never will be. Abort it; the producer can then begin the next one.
    #[error("the transaction must be aborted: {0}")]
    Abortable(ClientError),
    /// The producer cannot continue and must be closed. After a commit the outcome is unknown, because an attempt that
    /// got no response may have succeeded.
    #[error("the producer must be closed: {0}")]
    Fatal(ClientError),
    /// The call is not allowed in the producer's state, and had no effect.
    #[error(transparent)]
    Misuse(#[from] TransactionMisuse),
}

impl TransactionError {
    /// Returns Kafka's error code, if the cause has one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Retriable(cause) | Self::Abortable(cause) | Self::Fatal(cause) => cause.code(),
            Self::Misuse(_) => None,
        }
    }

    /// Returns whether the producer has lost its transactional id to a later epoch (`ProducerFencedException`).
    pub fn is_fenced(&self) -> bool {
        matches!(self, Self::Fatal(cause) if cause.code() == Some(ErrorCode::ProducerFenced))
    }
}

/// A call that the producer's state does not allow (`IllegalStateException` in the Java client).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionMisuse {
    /// The producer has no transactional id.
    #[error("the producer is not transactional: set transactional_id")]
    NotTransactional,
    /// The producer has no producer id yet.
    #[error("transactions are not initialized: call init_transactions first")]
    NotInitialized,
    /// An earlier call has initialized the producer.
    #[error("transactions are already initialized")]
    AlreadyInitialized,
    /// The call requires an open transaction.
    #[error("no transaction is open: call begin_transaction first")]
    NoTransaction,
    /// Transactions do not nest.
    #[error("a transaction is already open: commit or abort it first")]
    AlreadyOpen,
    /// This operation was started, and has not returned its result.
    #[error("{} has not returned its result: call it again", .0.method())]
    Pending(TransactionOperation),
}

/// An operation that continues in the background when its call times out or is cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionOperation {
    /// Acquires the producer id, and fences earlier producers.
    Init,
    /// Flushes the transaction and commits it.
    Commit,
    /// Discards the unsent records and aborts the transaction.
    Abort,
}

impl TransactionOperation {
    /// Returns the name of the producer's method that starts the operation.
    pub const fn method(self) -> &'static str {
        match self {
            Self::Init => "init_transactions",
            Self::Commit => "commit_transaction",
            Self::Abort => "abort_transaction",
        }
    }
}

/// Returns whether an error of any request stops the producer.
pub(super) fn is_fatal(error: &ClientError) -> bool {
    matches!(error, ClientError::Stopped | ClientError::UnsupportedVersion { .. } | ClientError::Encode { .. })
        || matches!(error, ClientError::Authentication { .. })
        || matches!(
            error.code(),
            Some(
                ErrorCode::TransactionalIdAuthorizationFailed
                    | ErrorCode::ClusterAuthorizationFailed
                    | ErrorCode::UnsupportedVersion
            )
        )
}

/// Returns whether a failed request may have taken effect, or may do so later. A coordinator that fails to replicate a
/// write returns `NOT_COORDINATOR` or `COORDINATOR_NOT_AVAILABLE`, and its successor may have that write.
pub(super) fn may_take_effect(error: &ClientError) -> bool {
    match error.code() {
        Some(ErrorCode::ConcurrentTransactions | ErrorCode::CoordinatorLoadInProgress) => false,
        Some(code) => code.is_retriable() || code == ErrorCode::UnknownServerError,
        None => !error.is_unsent(),
    }
}

pub(super) fn is_unanswered(error: &ClientError) -> bool {
    error.code().is_none() && !error.is_unsent()
}

/// Returns whether the coordinator may have bumped the epoch after a timeout, so that an abort alone does not help.
pub(super) fn suggests_stale_epoch(error: &ClientError) -> bool {
    matches!(
        error.code(),
        Some(ErrorCode::UnknownProducerId | ErrorCode::InvalidProducerEpoch | ErrorCode::TransactionAbortable)
    )
}

pub(super) fn invalid_state(message: &str) -> ClientError {
    ClientError::Broker { code: ErrorCode::InvalidTxnState, message: Some(message.to_owned()) }
}

pub(super) fn fenced() -> ClientError {
    ClientError::Broker { code: ErrorCode::ProducerFenced, message: None }
}
