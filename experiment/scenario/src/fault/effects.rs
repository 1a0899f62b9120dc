//! Pure. What a fault does to the processes, the network, the disks and the clocks of its target.
//!
//! The checker decides by these effects what it may expect of a cluster. It does not ask whether a fault is `disk-full`,
//! but whether [disk operations fail](DiskEffect::fails_operations). A question that covers several effects is a `match`
//! without a default, so a new effect does not compile until it has answered each of them.

/// Everything that a fault does directly. What follows from it is not listed: a killed process also stops sending, but
/// its network is unaffected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultEffects {
    /// The effect on the process of a node or a client.
    pub process: ProcessEffect,
    /// The effect on links, connections and messages.
    pub network: NetworkEffect,
    /// The effect on disks and on the files on them.
    pub disk: DiskEffect,
    /// The effect on a node's clocks.
    pub clock: ClockEffect,
}

/// What a fault does to the process of a node or a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessEffect {
    /// The fault leaves the process alone.
    None,
    /// It runs, but is short of CPU.
    Slow,
    /// It does not run, and later resumes with its memory and its connections.
    Paused,
    /// An operator takes it down gracefully. A new one follows, unless the fault removes a client.
    Restarted,
    /// It ends without warning, and a new one starts later.
    Killed,
    /// It ends without warning, and none takes its place.
    Lost,
    /// A controller keeps running, but is no longer a voter.
    RemovedFromQuorum,
}

impl ProcessEffect {
    /// Returns whether the process ends without a chance to finish its work.
    pub fn is_crash(self) -> bool {
        match self {
            Self::Killed | Self::Lost => true,
            Self::None | Self::Slow | Self::Paused | Self::Restarted | Self::RemovedFromQuorum => false,
        }
    }
}

/// What a fault does to the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NetworkEffect {
    /// The fault leaves the network alone.
    None,
    /// Some links deliver everything, but late.
    Slow,
    /// Some links deliver only at times, so TCP has to retransmit.
    Unreliable,
    /// Some links deliver nothing until the fault ends, in one direction or both.
    Cut,
    /// Every link between the targets and the other nodes is cut in both directions, so the cluster must take the
    /// targets for failed.
    Isolated,
    /// Connections close once, and new ones succeed at once.
    Reset,
    /// Name resolution delays or fails new connections. Open connections work.
    DnsFaulty,
    /// Requests to the object store of tiered storage fail or are late. Those between hosts do not.
    StoreFaulty,
    /// The messages of one API are held back, and may arrive long after the fault has ended.
    MessagesHeld,
    /// Requests of one API get an error, or no response.
    RequestsFail,
}

impl NetworkEffect {
    /// Returns whether no message passes the affected links while the fault lasts.
    pub fn blocks_links(self) -> bool {
        match self {
            Self::Cut | Self::Isolated => true,
            Self::None
            | Self::Slow
            | Self::Unreliable
            | Self::Reset
            | Self::DnsFaulty
            | Self::StoreFaulty
            | Self::MessagesHeld
            | Self::RequestsFail => false,
        }
    }
}

/// What a fault does to the disks of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskEffect {
    /// The fault leaves the disks alone.
    None,
    /// Writes, flushes and reads succeed, but take longer.
    Slow,
    /// Appends succeed, but each keeps its partition busy for a time that is far below the timeouts.
    Throttled,
    /// Some operations wait, at most until the fault ends, and then succeed.
    Stalled,
    /// Some operations fail.
    Errors,
    /// Every operation on one or all of the log directories fails.
    Offline,
    /// No operation on any disk returns.
    Hung,
    /// No operation on one of several log directories returns.
    DirectoryHung,
    /// The node starts without one of its log directories, which is back with its data at the end.
    DirectoryAway,
    /// Record batches are corrupted, and the simulator reports which.
    BatchesCorrupted,
    /// Files of any kind are corrupted, so any read may find damage.
    FilesCorrupted,
    /// Files that a broker can rebuild from its logs are lost or corrupted.
    DerivedFilesLost,
    /// Writes that have not been flushed may be lost.
    UnflushedLost,
    /// The logs of partitions are gone, or older ones or those of another broker are in their place.
    LogsReplaced,
    /// A controller's metadata log is gone, or another one is in its place.
    MetadataReplaced,
}

impl DiskEffect {
    /// Returns whether operations fail or time out on a disk that the node has been using.
    pub fn fails_operations(self) -> bool {
        match self {
            Self::Errors | Self::Offline | Self::Hung | Self::DirectoryHung => true,
            Self::None
            | Self::Slow
            | Self::Throttled
            | Self::Stalled
            | Self::DirectoryAway
            | Self::BatchesCorrupted
            | Self::FilesCorrupted
            | Self::DerivedFilesLost
            | Self::UnflushedLost
            | Self::LogsReplaced
            | Self::MetadataReplaced => false,
        }
    }

    /// Returns whether a running broker gives up the partitions of a log directory, without waiting for a timeout.
    pub fn takes_directory_offline(self) -> bool {
        match self {
            Self::Offline | Self::DirectoryAway => true,
            Self::None
            | Self::Slow
            | Self::Throttled
            | Self::Stalled
            | Self::Errors
            | Self::Hung
            | Self::DirectoryHung
            | Self::BatchesCorrupted
            | Self::FilesCorrupted
            | Self::DerivedFilesLost
            | Self::UnflushedLost
            | Self::LogsReplaced
            | Self::MetadataReplaced => false,
        }
    }

    /// Returns whether something is wrong with a broker's log directories. After a power loss nothing is: they have all
    /// that was flushed.
    pub fn impairs_log_directories(self) -> bool {
        match self {
            Self::Slow
            | Self::Throttled
            | Self::Stalled
            | Self::Errors
            | Self::Offline
            | Self::Hung
            | Self::DirectoryHung
            | Self::DirectoryAway
            | Self::BatchesCorrupted
            | Self::FilesCorrupted
            | Self::DerivedFilesLost
            | Self::LogsReplaced => true,
            Self::None | Self::UnflushedLost | Self::MetadataReplaced => false,
        }
    }
}

/// What a fault does to the clocks of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockEffect {
    /// The fault leaves the clocks alone.
    None,
    /// They run too fast or too slowly, and the wall clock has an offset in proportion to that.
    Drifts,
    /// The wall clock jumps by any amount, so state with a time limit may expire at once.
    Jumps,
}
