//! The events of a replica's place in the log directories: moves, duplicate logs and repairs.

use super::ReplicaEvent;
use protocol::ids::{Offset, TopicPartition};

/// What a broker did with the directory of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DirectoryAction {
    /// It began to move the replica to another log directory (KIP-113).
    MoveStarted,
    /// A request named the log directory that the replica is in, which ends any move.
    MoveCancelled,
    /// It gave the move up after an error.
    MoveAborted,
    /// It stopped changes to the log, to copy the last records.
    Frozen,
    /// The future replica replaced the frozen log.
    Moved,
    /// The log may change again.
    Unfrozen,
    /// It found two logs of the partition at startup, and quarantined one.
    DuplicateQuarantined {
        /// The path of the log directory with the quarantined log.
        log_directory: String,
    },
    /// A copy of verified batches replaced a damaged or outdated log. A power loss may undo that until `Unfrozen`.
    Rebuilt {
        /// The end of the copy, which is lower if compaction has removed the last batches.
        log_end_offset: Offset,
    },
}

impl DirectoryAction {
    /// Returns the hyphenated name of the action.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::MoveStarted => "move-started",
            Self::MoveCancelled => "move-cancelled",
            Self::MoveAborted => "move-aborted",
            Self::Frozen => "log-frozen",
            Self::Moved => "log-moved",
            Self::Unfrozen => "log-unfrozen",
            Self::DuplicateQuarantined { .. } => "duplicate-quarantined",
            Self::Rebuilt { .. } => "log-rebuilt",
        }
    }

    /// Emits the action as an event of this partition.
    pub fn emit(self, partition: TopicPartition) {
        runtime::observe::emit(|| ReplicaEvent::Directory { partition, action: self });
    }
}
