//! Pure. What the controller has decided about a partition.

use protocol::ids::{BrokerId, LeaderEpoch, PartitionEpoch};

/// The leadership, assignment and ISR of a partition, as given by the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionUpdate<'a> {
    /// The leader, if there is one.
    pub leader: Option<BrokerId>,
    /// The leader epoch, which increases with each leader change.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch, which increases with each change to the partition.
    pub partition_epoch: PartitionEpoch,
    /// The assigned replicas.
    pub replicas: &'a [BrokerId],
    /// Those that a reassignment adds, and its cancellation removes.
    pub adding_replicas: &'a [BrokerId],
    /// Those that a reassignment removes when it completes.
    pub removing_replicas: &'a [BrokerId],
    /// The committed ISR.
    pub isr: &'a [BrokerId],
}
