//! Pure. What a leader knows about the records that a follower must truncate.

use crate::messages::fetch_response::PartitionData;

/// The tag of an empty field in one partition of the response to a follower's Fetch.
pub(crate) const UNCOMMITTED_TAIL_TAG: i32 = 20_004;

/// Returns whether the leader knows that the records after the diverging epoch were never committed.
pub fn is_tail_uncommitted(partition: &PartitionData) -> bool {
    partition.unknown_tagged_fields.contains_key(&UNCOMMITTED_TAIL_TAG)
}
