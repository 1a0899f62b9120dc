//! Pure. The instants at which a node answers, or deletes something, because it takes some state for durable. Each comes with
//! what the simulated disk has at that instant.

use super::{DirectoryImage, FileImage};
use metadata::event::{RaftEntryId, RaftPromise, StoredRaftLog};
use protocol::ids::{Offset, TopicPartition};

/// An action that relies on durable state, and the files that hold that state.
#[derive(Clone, Debug)]
pub enum Promise {
    /// A controller relies on its Raft log.
    Raft(RaftAction, DurableRaftState),
    /// A controller applies an entry. This is the root of its metadata directory.
    AppliesEntry(DirectoryImage),
    /// A node is about to give this file another name.
    RenamesFile(FileImage, String),
    /// A broker relies on one log.
    Log {
        /// What it does.
        action: LogAction,
        /// The log's partition, if the ledger follows this log.
        in_use: Option<TopicPartition>,
        /// The log's files.
        log: DirectoryImage,
    },
    /// A broker is about to replace its checkpoint of the recovery points.
    CheckpointsRecoveryPoints {
        /// The new checkpoint.
        checkpoint: FileImage,
        /// The directories on that disk that are not synced completely.
        unsynced: Vec<DirectoryImage>,
    },
    /// A broker is about to put the clean shutdown file on a disk, where these directories are not synced completely.
    ShutsDownCleanly(Vec<DirectoryImage>),
}

/// What a controller does on the strength of its Raft log.
#[derive(Clone, Copy, Debug)]
pub enum RaftAction {
    /// It sends a message.
    Sends(RaftPromise),
    /// It counts itself among those that have this entry.
    ReportsSynced(RaftEntryId),
    /// It is about to delete a segment, at whose end the log had this last entry.
    DeletesSegment(Option<RaftEntryId>),
}

/// What a controller has after any power loss.
#[derive(Clone, Copy, Debug, Default)]
pub struct DurableRaftState {
    /// The result of replaying its synced frames.
    pub log: StoredRaftLog,
    /// The last entry that its snapshot covers.
    pub snapshot: Option<RaftEntryId>,
}

/// What a broker does on the strength of a log's files. A `root` is that of the log directory.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the text of each variant documents its fields")]
pub enum LogAction {
    /// It opens the log. After a move, it then deletes the original.
    Opens,
    /// It has written the batch at `base_offset`, the first since the log was opened, truncated or replaced.
    FirstAppends { base_offset: Offset, root: DirectoryImage },
    /// It raises the recovery point to this offset.
    Flushes(Offset),
    /// It takes the records below `up_to` for durable, without a flush. `journal` has the blocks of the journal that no power
    /// loss can change, and zeroes in place of the others.
    Journals { up_to: Offset, journal: Vec<u8> },
    /// It takes a truncation for durable, and so fetches again.
    EndsTruncation,
    /// It is about to remove the segment at `base_offset`, or to rename it to `.deleted`.
    DeletesSegment { base_offset: Offset, root: DirectoryImage },
    /// It is about to swap in a segment that is compacted up to this offset.
    SwapsCleanedSegment(Offset),
    /// It takes the log for compacted up to this offset.
    EndsCompaction(Offset),
    /// It lets a request succeed that deletes the records below `before`.
    DeletesRecords { before: Offset, root: DirectoryImage },
    /// It is about to give a copy the name of the log.
    PromotesCopy,
    /// It takes this directory for a copy of records that it may now truncate.
    Quarantines,
}
