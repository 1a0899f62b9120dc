//! What requests may know of a replica without its lock, which a slow write can hold. Each holder of the lock publishes
//! the summary before it releases the lock, so a reader sees the replica as it was before the hold in progress.

use super::activity::LogGeneration;
use super::config::ThrottledRoles;
use protocol::ids::{LeaderEpoch, Offset};

/// The state of a replica at the last release of its lock.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ReplicaSummary {
    pub is_leader: bool,
    pub awaits_first_leadership: bool,
    pub throttled: ThrottledRoles,
    pub leader_epoch: LeaderEpoch,
    /// The offset below which the replica knows the records to be deleted. `None` unless the topic is tiered.
    pub tiered_start: Option<Offset>,
    /// -1 while only the manifest of a tiered partition has it.
    pub log_start_offset: Offset,
    pub last_stable_offset: Offset,
    pub high_watermark: Offset,
    pub log_generation: LogGeneration,
}

impl ReplicaSummary {
    pub fn is_tiered(&self) -> bool {
        self.tiered_start.is_some()
    }
}
