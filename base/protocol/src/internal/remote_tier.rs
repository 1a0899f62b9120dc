//! The state of a partition's tiered storage, in a tagged field of DescribeLogDirs that Kafka's clients skip.

use crate::ids::Offset;
use crate::messages::describe_log_dirs_response::DescribeLogDirsPartition;
use serde::{Deserialize, Serialize};
use std::ops::Range;

const TAG: i32 = 20_001;

/// What the leader of a tiered partition knows of the two tiers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteTierReport {
    /// The offsets in the leader's local log.
    pub local_offsets: Range<Offset>,
    /// The offsets in the object store, or `None` until the leader has read the manifest.
    pub remote_offsets: Option<Range<Offset>>,
    /// The size of their batches.
    pub remote_bytes: u64,
    /// The number of segments that are due to be copied.
    pub lag_segments: u64,
    /// Their size.
    pub lag_bytes: u64,
    /// For how long there have always been such segments.
    pub lag_ms: u64,
    /// Why the last round of copying and deleting has failed, or a recent read.
    pub failure: Option<String>,
}

impl RemoteTierReport {
    /// Adds the report to the description of its replica.
    pub fn add_to(&self, replica: DescribeLogDirsPartition) -> DescribeLogDirsPartition {
        let bytes = postcard::to_extend(self, Vec::new()).expect("integers and strings can be serialized");
        replica.with_unknown_tagged_field(TAG, bytes.into())
    }

    /// Returns the report that [`Self::add_to`] added, or `None` unless the replica leads a tiered partition.
    pub fn of(replica: &DescribeLogDirsPartition) -> Option<Self> {
        postcard::from_bytes(replica.unknown_tagged_fields.get(&TAG)?).ok()
    }
}
