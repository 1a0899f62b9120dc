//! What a run keeps for its trace: the traffic on the network, and the log lines.

use super::{logs::LogLine, messages::FlowId};
use crate::time::SimTime;
use bytes::Bytes;
use collections::SortedMap;
use protocol::ids::TopicId;
pub use runtime::simulation::net::NetworkEventKind;

/// What a run keeps for a trace, besides its recording.
#[derive(Clone, Copy, Debug, Default)]
pub struct CaptureOptions {
    /// Whether to keep the bytes on the network. The trace also needs the detail of the recording.
    pub traffic: bool,
    /// Whether to keep the log lines that the log filter of this process lets pass.
    pub logs: bool,
}

/// What a run has kept.
#[derive(Clone, Debug, Default)]
pub struct Capture {
    /// What was asked for.
    pub options: CaptureOptions,
    /// The events of the network, in order.
    pub packets: Vec<Packet>,
    /// The log lines, in order, each with its time and its host.
    pub logs: Vec<(SimTime, i32, LogLine)>,
    /// The name of each topic that has existed.
    pub topics: SortedMap<TopicId, String>,
}

/// An event of the simulated network.
#[derive(Clone, Debug)]
pub struct Packet {
    /// When it happened.
    pub at: SimTime,
    /// The connection, and the direction in it.
    pub flow: FlowId,
    /// Whether that is the direction of the requests.
    pub is_from_initiator: bool,
    /// What happened.
    pub kind: NetworkEventKind,
    /// The number of bytes that were sent, delivered or dropped.
    pub bytes: u64,
    /// The bytes that were sent.
    pub payload: Vec<Bytes>,
}
