//! Pure. gregor's tagged fields in one partition of a follower's Fetch, with which a leader gets its records synced.
//!
//! The request has the offset below which the follower has synced its log. A follower that omits it is never asked to
//! sync. The response has a field only if the leader asks for a sync, and its value is the leader's log end offset.

use crate::ids::Offset;
use crate::messages::{fetch_request::FetchPartition, fetch_response::PartitionData};
use bytes::Bytes;

const SYNCED_OFFSET_TAG: i32 = 20_000;
pub(crate) const SYNC_REQUEST_TAG: i32 = 20_002;

/// Adds the offset below which the follower's log is durable, if it reports one.
pub fn with_synced_offset(partition: FetchPartition, synced_offset: Option<Offset>) -> FetchPartition {
    let Some(offset) = synced_offset else { return partition };
    partition.with_unknown_tagged_field(SYNCED_OFFSET_TAG, Bytes::copy_from_slice(&offset.0.to_be_bytes()))
}

/// Returns the offset that [`with_synced_offset`] added, if any.
pub fn synced_offset(partition: &FetchPartition) -> Option<Offset> {
    decode(partition.unknown_tagged_fields.get(&SYNCED_OFFSET_TAG)?)
}

/// Returns the leader's log end offset, if the leader asks the follower to sync.
pub fn sync_request(partition: &PartitionData) -> Option<Offset> {
    decode(partition.unknown_tagged_fields.get(&SYNC_REQUEST_TAG)?)
}

fn decode(field: &[u8]) -> Option<Offset> {
    Some(Offset(i64::from_be_bytes(*field.first_chunk()?)))
}
