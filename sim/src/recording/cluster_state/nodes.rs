//! Pure. The state of the controller quorum, and of the process of each node and client.

use super::Since;
use scenario::fault::FaultKind;
use serde::{Deserialize, Serialize};

/// The controller quorum as a whole, and what it has committed about the brokers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct QuorumStatus {
    /// The voters, as last committed.
    pub voters: Vec<i32>,
    /// How many of them run, are not paused, and have begun to vote.
    pub can_vote: usize,
    /// The most of those that can reach each other.
    pub can_agree: usize,
    /// The controller that takes itself for active, or of several the one with the highest term.
    pub active_controller: Option<i32>,
    /// The offset of the last committed metadata record.
    pub metadata_offset: Option<i64>,
    /// The brokers that are registered and not fenced.
    pub brokers: Vec<i32>,
}

/// An entry of the Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPosition {
    /// Its index.
    pub index: u64,
    /// The term in which it was appended.
    pub term: u64,
}

/// What the current process of a controller has reported.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ControllerState {
    /// Whether it takes part in elections.
    pub is_voting: bool,
    /// The term in which it takes itself for active.
    pub active_term: Option<u64>,
    /// The last entry on its disk, which outlives the process.
    pub synced: Option<LogPosition>,
    /// The last entry that it has applied.
    pub applied: Option<LogPosition>,
}

/// What has ended a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProcessEnd {
    /// It was killed, or has exited with an error.
    Crash,
    /// Its host lost power.
    PowerLoss,
    /// It shut down on request.
    Shutdown,
    /// Its data disk was replaced.
    DiskLoss,
}

/// The last start or end of a process that has ended at least once.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct ProcessChange {
    /// When it happened.
    pub since: Since,
    /// What ended the last process.
    pub after: ProcessEnd,
}

/// A fault that a host is under.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HostFault {
    /// Its kind.
    pub kind: FaultKind,
    /// Its start.
    pub since: Since,
    /// The name of the other end, if it affects one link.
    pub peer: Option<String>,
    /// The API, if it affects the messages of one.
    pub api: Option<String>,
}

/// What concerns a node as a broker.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BrokerState {
    /// Since when the controller has it as fenced. A registration fences a broker too.
    pub fenced_since: Option<Since>,
    /// The broker epoch of its current process.
    pub epoch: Option<i64>,
    /// The offset of the last metadata record that this process has applied.
    pub metadata_offset: Option<i64>,
}

/// A node or a client.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct HostState {
    /// Its name, such as `broker 2` or `consumer 1`.
    pub name: String,
    /// For a node: whether its process runs.
    pub is_running: Option<bool>,
    /// For a node: the last start or end of its process.
    pub process: Option<ProcessChange>,
    /// The faults in progress.
    pub faults: Vec<HostFault>,
    /// For a broker: its registration and its metadata.
    pub broker: Option<BrokerState>,
}
