//! The errors of log operations, and their Kafka error codes.

use crate::producer_state::ProducerError;
use protocol::{
    error_code::ErrorCode,
    ids::{LeaderEpoch, Offset},
    record_batch::BatchError,
};
use std::{io, sync::Arc};

/// A storage failure that prevents an operation on a log.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LogError {
    /// An I/O operation failed.
    #[error("cannot {action} {path}: {source}")]
    Io {
        /// The operation, as a verb.
        action: &'static str,
        /// The file or directory.
        path: String,
        /// The operating system's error.
        source: Arc<io::Error>,
    },
    /// An earlier write or fsync failed. The log rejects all writes until it is reopened.
    #[error("the log in {directory} is offline after an earlier failure")]
    Offline {
        /// The partition's directory.
        directory: String,
    },
    /// Segments were deleted and the deletion is not durable yet. Await the task that the truncation returned.
    #[error("the log in {directory} waits for its truncation to be durable")]
    SyncPending {
        /// The partition's directory.
        directory: String,
    },
    /// Stored data is corrupt at a position that recovery must not truncate.
    #[error("{path} is corrupt at byte {position}: {reason}")]
    Corrupt {
        /// The corrupt file.
        path: String,
        /// The byte position in the file.
        position: u64,
        /// A description of the corruption.
        reason: String,
    },
    /// A transaction index changed while the log was open. The records are not affected: see
    /// [`crate::Log::repair_transaction_index`].
    #[error("{path} is corrupt: {reason}")]
    CorruptTransactionIndex {
        /// The index file.
        path: String,
        /// A description of the corruption.
        reason: &'static str,
    },
    /// A metadata or checkpoint file cannot be parsed.
    #[error("{path} is malformed: {reason}")]
    Malformed {
        /// The malformed file.
        path: String,
        /// A description of the defect.
        reason: String,
    },
    /// The producer state and the transaction indexes of a damaged log are incomplete until it is rebuilt.
    #[error("the log in {directory} is damaged, and is read-only until it is repaired")]
    ReadOnly {
        /// The partition's directory.
        directory: String,
    },
    /// The log directory belongs to a node of Apache Kafka.
    #[error(
        "Apache Kafka wrote {file}, and gregor cannot take over its directories: use empty ones, and copy the topics \
         with `gregor mirror`"
    )]
    KafkaDirectory {
        /// A file in the log directory that shows this.
        file: &'static str,
    },
    /// The name of a new log differs only in case from that of another directory.
    #[error(
        "{directory} would be the same directory as {other}, because the file system ignores case: move one of the \
         partitions to another broker, or use a case-sensitive file system"
    )]
    NameTaken {
        /// The partition's directory.
        directory: String,
        /// The directory that exists.
        other: String,
    },
    /// The directory for a new log already holds one.
    #[error("{directory} already holds a log")]
    AlreadyExists {
        /// The partition's directory.
        directory: String,
    },
}

impl LogError {
    /// Wraps the I/O error of a file operation. `action` is a verb, such as "write".
    pub fn io(action: &'static str, path: impl Into<String>, source: io::Error) -> Self {
        Self::Io { action, path: path.into(), source: Arc::new(source) }
    }

    /// Whether the disk itself failed, as opposed to one file being missing or invalid. A disk failure takes the whole
    /// log directory offline (as an `IOException` does in `LogManager.loadLogs`).
    pub fn is_disk_failure(&self) -> bool {
        use io::ErrorKind::{AlreadyExists, IsADirectory, NotADirectory, NotFound, UnexpectedEof, WouldBlock};
        let is_file_error =
            |kind| matches!(kind, AlreadyExists | IsADirectory | NotADirectory | NotFound | UnexpectedEof | WouldBlock);
        matches!(self, Self::Io { source, .. } if !is_file_error(source.kind()))
    }

    /// Whether a read failed because this process has deleted the file.
    pub fn is_removed_file(&self) -> bool {
        matches!(self, Self::Io { source, .. } if runtime::descriptors::is_removed_file(source))
    }

    /// Whether a file does not exist.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Io { source, .. } if source.kind() == io::ErrorKind::NotFound)
    }

    /// Whether the disk is full or a quota is exceeded.
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if runtime::disk::is_out_of_space(source))
    }

    /// Whether stored data is corrupt although the disk works. This log needs repair, but the others in its log
    /// directory are not affected. A corrupt transaction index does not count, because it can be rebuilt.
    pub fn is_corruption(&self) -> bool {
        matches!(self, Self::Corrupt { .. } | Self::Malformed { .. } | Self::ReadOnly { .. })
    }

    /// Returns the error code for clients and followers, which is always `KAFKA_STORAGE_ERROR`.
    pub fn error_code(&self) -> ErrorCode {
        ErrorCode::KafkaStorageError
    }
}

/// A failed append. The log is unchanged for every variant except `Log`.
#[derive(Clone, Debug, thiserror::Error)]
pub enum AppendError {
    /// The batch conflicts with the partition's producer state.
    #[error(transparent)]
    Producer(#[from] ProducerError),
    /// The batches of one append must go into one segment, and these exceed `segment.bytes`.
    #[error("{size} bytes do not fit a segment of {limit}")]
    TooLarge {
        /// The size of the append, in bytes.
        size: usize,
        /// `segment.bytes`.
        limit: u64,
    },
    /// A batch from the leader is corrupt, or does not start at the log end offset.
    #[error(transparent)]
    Invalid(#[from] BatchError),
    /// A batch from the leader has a lower leader epoch than the previous batch.
    #[error("a batch of leader epoch {got} follows one of {last}")]
    LeaderEpochDecreased {
        /// The leader epoch of the previous batch.
        last: LeaderEpoch,
        /// The leader epoch of the rejected batch.
        got: LeaderEpoch,
    },
    /// The log is not writable.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl AppendError {
    /// Returns the error code for the produce response.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            Self::Producer(error) => error.error_code(),
            Self::TooLarge { .. } => ErrorCode::RecordListTooLarge,
            Self::Invalid(error) => error.error_code(),
            Self::LeaderEpochDecreased { .. } => ErrorCode::CorruptMessage,
            Self::Log(error) => error.error_code(),
        }
    }
}

/// A failed read.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReadError {
    /// The offset is outside the log's range.
    #[error("offset {offset} is outside {log_start_offset}..={log_end_offset}")]
    OutOfRange {
        /// The requested offset.
        offset: Offset,
        /// The first readable offset.
        log_start_offset: Offset,
        /// The offset after the last record.
        log_end_offset: Offset,
    },
    /// The log cannot be read.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl ReadError {
    /// Returns the error code for the fetch response.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            Self::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            Self::Log(error) => error.error_code(),
        }
    }
}
