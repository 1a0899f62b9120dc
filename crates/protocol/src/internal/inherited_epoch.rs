//! Pure. gregor's tagged field in one partition of an AlterPartition request: the leader epoch of the last record that the
//! leader has inherited. It says that the ISR has that record (`broker/src/partition/state/inherited.rs`).

use crate::ids::LeaderEpoch;
use crate::messages::alter_partition_request::PartitionData;
use bytes::Bytes;

const TAG: i32 = 20_000;

/// Adds the field, if there is an epoch.
pub fn with_inherited_epoch(mut partition: PartitionData, epoch: Option<LeaderEpoch>) -> PartitionData {
    if let Some(epoch) = epoch {
        partition.unknown_tagged_fields.insert(TAG, Bytes::copy_from_slice(&epoch.0.to_be_bytes()));
    }
    partition
}

/// Returns the epoch that [`with_inherited_epoch`] added, if any.
pub fn inherited_epoch(partition: &PartitionData) -> Option<LeaderEpoch> {
    Some(LeaderEpoch(i32::from_be_bytes(*partition.unknown_tagged_fields.get(&TAG)?.first_chunk()?)))
}
