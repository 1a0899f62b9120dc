//! Pure. gregor's tagged field in a controller's DescribeCluster response: the Raft term in which the controller that
//! it names leads. Kafka's brokers get the leader's epoch by fetching the metadata log (KIP-595).

use crate::messages::DescribeClusterResponse;
use bytes::Bytes;

const TAG: i32 = 20_000;

/// Adds the responding controller's current term.
pub fn with_leader_term(response: DescribeClusterResponse, term: u64) -> DescribeClusterResponse {
    response.with_unknown_tagged_field(TAG, Bytes::copy_from_slice(&term.to_be_bytes()))
}

/// Returns the term that [`with_leader_term`] added, or zero.
pub fn leader_term(response: &DescribeClusterResponse) -> u64 {
    let field = response.unknown_tagged_fields.get(&TAG);
    field.and_then(|bytes| bytes.first_chunk()).map_or(0, |bytes| u64::from_be_bytes(*bytes))
}
