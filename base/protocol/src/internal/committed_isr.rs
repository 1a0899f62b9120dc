//! Pure. gregor's tagged field in one partition of an AlterPartition response: the effective `min.insync.replicas`.
//!
//! Its presence also says that the epochs and the ISR are the partition's committed state, whatever the error code is.
//! Kafka's controller sends those only with a success.

use crate::messages::alter_partition_response::PartitionData;
use bytes::Bytes;

const TAG: i32 = 20_000;

/// Adds the ISR size below which the controller keeps an ELR for the partition.
pub fn with_committed_min_isr(partition: PartitionData, min_isr: usize) -> PartitionData {
    let min_isr = u32::try_from(min_isr).unwrap_or(u32::MAX);
    partition.with_unknown_tagged_field(TAG, Bytes::copy_from_slice(&min_isr.to_be_bytes()))
}

/// Returns the size that [`with_committed_min_isr`] added, if any.
pub fn committed_min_isr(partition: &PartitionData) -> Option<usize> {
    usize::try_from(u32::from_be_bytes(*partition.unknown_tagged_fields.get(&TAG)?.first_chunk()?)).ok()
}
