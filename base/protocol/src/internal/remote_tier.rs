//! The state of a partition's tiered storage, in a tagged field of DescribeLogDirs that Kafka's clients skip.

use crate::ids::Offset;
use crate::messages::describe_log_dirs_response::DescribeLogDirsPartition;
use serde::{Deserialize, Serialize};
use std::ops::Range;

const TAG: i32 = 20_001;
const RESTORE_TAG: i32 = 20_002;
const STORED_TOPIC_TAG: i32 = 20_011;
/// The tag of an empty field in one partition of the response to a follower's Fetch.
pub(crate) const AWAITS_STORE_TAG: i32 = 20_003;

/// Returns whether the leader has yet to compare its log with the object store, after all replicas were down.
pub fn leader_awaits_store(partition: &crate::messages::fetch_response::PartitionData) -> bool {
    partition.unknown_tagged_fields.contains_key(&AWAITS_STORE_TAG)
}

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
    /// It has a tagged field of its own, which version 0.1.0 does not send.
    #[serde(skip)]
    pub restore: RestoreReport,
    /// It has a tagged field of its own too, which version 0.3.0 does not send.
    #[serde(skip)]
    pub stored_topic: Option<StoredTopicReport>,
}

/// What the object store says about a partition's topic. After a restore, that is newer than the metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoredTopicReport {
    /// The store has not answered this leader yet.
    #[default]
    Unread,
    /// The store has no manifest of this topic, or the cluster keeps the manifest current.
    NothingNewer,
    /// The store has a folder of the topic that the metadata does not know.
    Forgotten,
    /// The manifest has this number of partitions, and these names and values of configs.
    Found(usize, Vec<(String, String)>),
}

/// What a partition waits for after a crash or a restore, and what `gregor cluster take-store` would do to it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreReport {
    /// Whether the leader accepts no writes, because it lacks records of the store or may do so.
    pub refuses_writes: bool,
    /// Whether the manifest has a later leader epoch, or records that the leader's log does not have.
    pub has_conflict: bool,
    /// The records in the store that the leader's log lacks, or in whose place it has others.
    pub adopted: Option<Range<Offset>>,
    /// The records of the leader's log that it would quarantine.
    pub quarantined: Option<Range<Offset>>,
    /// The records in the store that the topic's retention would delete, if it applied now.
    pub expired: Option<Range<Offset>>,
}

impl RemoteTierReport {
    /// Adds the report to the description of its replica.
    pub fn add_to(&self, replica: DescribeLogDirsPartition) -> DescribeLogDirsPartition {
        let bytes = postcard::to_vec(self).expect("integers and strings can be serialized");
        let restore = postcard::to_vec(&self.restore).expect("integers can be serialized");
        let stored_topic = postcard::to_vec(&self.stored_topic).expect("integers and strings can be serialized");
        replica
            .with_unknown_tagged_field(TAG, bytes.into())
            .with_unknown_tagged_field(RESTORE_TAG, restore.into())
            .with_unknown_tagged_field(STORED_TOPIC_TAG, stored_topic.into())
    }

    /// Returns the report that [`Self::add_to`] added, or `None` unless the replica leads a tiered partition.
    pub fn of(replica: &DescribeLogDirsPartition) -> Option<Self> {
        let fields = &replica.unknown_tagged_fields;
        let report: Self = postcard::from_bytes(fields.get(&TAG)?).ok()?;
        let restore = fields.get(&RESTORE_TAG).and_then(|bytes| postcard::from_bytes(bytes).ok());
        let stored_topic = fields.get(&STORED_TOPIC_TAG).and_then(|bytes| postcard::from_bytes(bytes).ok()?);
        Some(Self { restore: restore.unwrap_or_default(), stored_topic, ..report })
    }
}
