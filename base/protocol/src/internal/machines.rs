//! Pure. The brokers' machines, and whether a partition syncs its records before it commits them.
//!
//! A client asks for both with an empty tagged field in a DescribeLogDirs request. Kafka and gregor 0.3.0 skip it. The
//! leader reports what it has decided, so a tool needs no copy of the rule.

use crate::ids::BrokerId;
use crate::messages::{
    DescribeLogDirsRequest, DescribeLogDirsResponse, describe_log_dirs_response::DescribeLogDirsPartition,
};
use bytes::Bytes;

/// The tag in the request, in the response, and in each of its partitions.
const TAG: i32 = 20_010;

/// Makes the request ask for the machines and the syncs.
pub fn request_machines(request: DescribeLogDirsRequest) -> DescribeLogDirsRequest {
    request.with_unknown_tagged_field(TAG, Bytes::new())
}

/// Returns whether [`request_machines`] was applied.
pub fn requests_machines(request: &DescribeLogDirsRequest) -> bool {
    request.unknown_tagged_fields.contains_key(&TAG)
}

/// Adds the machine of each broker that has registered one, as an operator should see it.
pub fn with_machines(response: DescribeLogDirsResponse, machines: &[(BrokerId, String)]) -> DescribeLogDirsResponse {
    let bytes = postcard::to_vec(machines).expect("integers and strings can be serialized");
    response.with_unknown_tagged_field(TAG, bytes.into())
}

/// Returns what [`with_machines`] added.
pub fn machines(response: &DescribeLogDirsResponse) -> Vec<(BrokerId, String)> {
    response.unknown_tagged_fields.get(&TAG).and_then(|bytes| postcard::from_bytes(bytes).ok()).unwrap_or_default()
}

/// Adds to the description of a leader whether it commits only synced records.
pub fn with_syncs(replica: DescribeLogDirsPartition, syncs: bool) -> DescribeLogDirsPartition {
    replica.with_unknown_tagged_field(TAG, vec![u8::from(syncs)].into())
}

/// Returns what [`with_syncs`] added.
pub fn syncs(replica: &DescribeLogDirsPartition) -> Option<bool> {
    Some(*replica.unknown_tagged_fields.get(&TAG)?.first()? != 0)
}
