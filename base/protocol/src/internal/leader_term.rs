//! Pure. gregor's tagged field in a controller's DescribeCluster response: the Raft term in which the controller that
//! it names leads. Kafka's brokers get the leader's epoch by fetching the metadata log (KIP-595).
//! Terms compare only within one quorum, so another field has the quorum id.

use crate::{ids::TermId, messages::DescribeClusterResponse};
use bytes::Bytes;

const TERM_TAG: i32 = 20_000;
const QUORUM_ID_TAG: i32 = 20_001;

/// Adds the responding controller's current term.
pub fn with_leader_term(response: DescribeClusterResponse, term: u64) -> DescribeClusterResponse {
    response.with_unknown_tagged_field(TERM_TAG, Bytes::copy_from_slice(&term.to_be_bytes()))
}

/// Returns the term that [`with_leader_term`] added, or zero.
pub fn leader_term(response: &DescribeClusterResponse) -> u64 {
    let field = response.unknown_tagged_fields.get(&TERM_TAG);
    field.and_then(|bytes| bytes.first_chunk()).map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

/// Adds the id of the responding controller's quorum, if it has one.
pub fn with_quorum_id(mut response: DescribeClusterResponse, id: Option<TermId>) -> DescribeClusterResponse {
    response.unknown_tagged_fields.extend(id.map(|id| (QUORUM_ID_TAG, Bytes::copy_from_slice(&id.0.to_be_bytes()))));
    response
}

/// Returns the id that [`with_quorum_id`] added.
pub fn quorum_id(response: &DescribeClusterResponse) -> Option<TermId> {
    Some(TermId(u64::from_be_bytes(*response.unknown_tagged_fields.get(&QUORUM_ID_TAG)?.first_chunk()?)))
}
