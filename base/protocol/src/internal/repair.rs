//! Pure. The messages of the repair of a damaged log: the RPC with which a replica reads from another one, and gregor's
//! tagged fields in DescribeLogDirs and AlterReplicaLogDirs.

use super::{CompactionState, body};
use crate::ids::{LeaderEpoch, Offset, TopicPartition};
use crate::messages::AlterReplicaLogDirsRequest;
use crate::messages::describe_log_dirs_response::{DescribeLogDirsPartition, DescribeLogDirsResult};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::ops::Range;

const TAG: i32 = 20_000;

/// API key 20006, replica to replica: reads verified batches, whatever the roles of the two are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaReadRequest {
    /// The partition to read.
    pub partition: TopicPartition,
    /// The offsets to read, which must end between two batches. An empty range requests only the description.
    pub offsets: Range<Offset>,
}

/// The response to a [`ReplicaReadRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaReadResponse {
    /// The Kafka error code; the other fields are valid only if it is 0.
    pub error_code: i16,
    /// The log at the time of the read.
    pub log: LogDescription,
    /// All batches that the log has from the first requested offset up to `next_offset`.
    #[serde(with = "body::byte_string")]
    pub records: Bytes,
    /// The offset at which the next read starts.
    pub next_offset: Offset,
}

/// What a replica needs to know of a log in order to copy from it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogDescription {
    /// The log start offset and the log end offset.
    pub offsets: Range<Offset>,
    /// The ranges that are known to be damaged, in ascending order.
    pub damage: Vec<Range<Offset>>,
    /// Whether the log must be rebuilt. Its damage may not have been located yet.
    pub condition: LogCondition,
    /// The start offset of each leader epoch, in ascending order.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The last leader epoch in which the log was a prefix of the leader's.
    pub agreed_epoch: Option<LeaderEpoch>,
    /// What compaction has removed.
    pub compaction: CompactionState,
    /// The total size of the segments, in bytes.
    pub size: u64,
}

/// How fit a log is to lead, the best first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LogCondition {
    /// It has no known damage.
    #[default]
    Intact,
    /// It must be rebuilt, and accepts appends meanwhile.
    NeedsRepair,
    /// It rejects appends until it is rebuilt.
    ReadOnly,
}

/// What the repair of a replica is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RepairStatus {
    /// The broker verifies or copies the log.
    #[default]
    Rebuilding,
    /// No replica that responds has records that can replace the damaged ones.
    NoIntactCopy,
    /// The log directory has no room for a second copy of the log.
    NoSpace,
}

/// The damage of one replica, in a DescribeLogDirs response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamageReport {
    /// The offsets that cannot be read, as far as they have been located.
    pub offsets: Vec<Range<Offset>>,
    /// Whether the replica also rejects appends and `read_committed` consumers.
    pub is_read_only: bool,
    /// The progress of the repair.
    pub status: RepairStatus,
}

impl DamageReport {
    /// Adds the report to the description of its replica.
    pub fn add_to(&self, replica: DescribeLogDirsPartition) -> DescribeLogDirsPartition {
        let bytes = postcard::to_vec(self).expect("integers can be serialized");
        replica.with_unknown_tagged_field(TAG, bytes.into())
    }

    /// Returns the report that [`Self::add_to`] added, or `None` if the replica has no known damage.
    pub fn of(replica: &DescribeLogDirsPartition) -> Option<Self> {
        postcard::from_bytes(replica.unknown_tagged_fields.get(&TAG)?).ok()
    }
}

/// Marks a log directory with quarantined records that may exist nowhere else.
pub fn with_strays(directory: DescribeLogDirsResult) -> DescribeLogDirsResult {
    directory.with_unknown_tagged_field(TAG, Bytes::new())
}

/// Returns whether [`with_strays`] was applied.
pub fn has_strays(directory: &DescribeLogDirsResult) -> bool {
    directory.unknown_tagged_fields.contains_key(&TAG)
}

/// Makes the request move nothing. Instead, the leaders that it names give up the damaged records of which no running
/// replica has an intact copy. Needs version 2.
pub fn with_accepted_data_loss(request: AlterReplicaLogDirsRequest) -> AlterReplicaLogDirsRequest {
    request.with_unknown_tagged_field(TAG, Bytes::new())
}

/// Returns whether [`with_accepted_data_loss`] was applied.
pub fn accepts_data_loss(request: &AlterReplicaLogDirsRequest) -> bool {
    request.unknown_tagged_fields.contains_key(&TAG)
}
