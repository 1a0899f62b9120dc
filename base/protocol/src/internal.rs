//! Pure. Internal RPCs between gregor nodes that have no equivalent in Kafka. Their API keys start at 20,000, and
//! no client may send them.
//!
//! They implement the same traits as Kafka's messages, so one connection can carry both. `body.rs` derives their
//! encoding from the order of their fields, so a change of the fields needs a new version. `tests/tidy` checks that.

use crate::ids::{BrokerEpoch, BrokerId, IncarnationId, LeaderEpoch, MetadataOffset, Offset, TermId, TopicPartition};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

mod body;
mod broker_authenticate;
mod clean_shutdown;
mod committed_isr;
mod compaction_state;
mod directory_fault;
mod divergence;
mod envelope;
mod follower_sync;
mod leader_term;
mod log_extent;
mod log_start;
mod machines;
mod node_condition;
mod rebalance_history;
mod registration;
mod remote_tier;
mod removed_logs;
mod repair;
mod transactions;

pub use body::EncodedBytes;
pub use broker_authenticate::{BrokerAuthenticateRequest, BrokerAuthenticateResponse, is_node_client_id};
pub use clean_shutdown::CleanShutdownProof;
pub use committed_isr::{committed_min_isr, with_committed_min_isr};
pub use compaction_state::{CompactionState, Expiry};
pub use directory_fault::DirectoryFault;
pub(crate) use divergence::UNCOMMITTED_TAIL_TAG;
pub use divergence::is_tail_uncommitted;
pub use envelope::{
    denies_super_user, deny_super_user, envelope_offset, envelope_throttle_time, require_acls, requires_acls,
    with_envelope_offset, with_envelope_throttle_time,
};
pub(crate) use follower_sync::SYNC_REQUEST_TAG;
pub use follower_sync::{sync_request, synced_offset, with_synced_offset};
pub use leader_term::{leader_term, quorum_id, with_leader_term, with_quorum_id};
pub use log_extent::{EPOCHS_MAX, LogExtent};
pub use log_start::LogStart;
pub use machines::{machines, request_machines, requests_machines, syncs, with_machines, with_syncs};
pub use node_condition::{ConditionSeverity, DirectoryState, NodeCondition};
pub use rebalance_history::{RebalanceHistory, RebalanceSummary};
pub use registration::{MetadataCheckpoint, MetadataPosition, heartbeat_age, with_heartbeat_age};
pub(crate) use remote_tier::AWAITS_STORE_TAG;
pub use remote_tier::{RemoteTierReport, RestoreReport, StoredTopicReport, leader_awaits_store};
pub use removed_logs::{removed_logs, with_removed_logs};
pub use repair::{
    DamageReport, LogCondition, LogDescription, RepairStatus, ReplicaReadRequest, ReplicaReadResponse,
    accepts_data_loss, has_strays, with_accepted_data_loss, with_strays,
};
pub use transactions::{
    marker_decision, marker_leader_epoch, verified_topic_id, with_decision, with_leader_epochs, with_verified_topic_id,
};

/// The most replicas that a broker puts in one [`ReplicaLogInfoRequest`], so that its [cost](crate::cost) is admitted.
pub const REPORTED_REPLICAS_MAX: usize = 2_000;

/// The type of Raft message in a [`RaftRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RaftMessageType {
    /// A candidate requests a vote.
    Vote,
    /// A node checks whether it could win an election, without incrementing the term.
    PreVote,
    /// The leader replicates log entries or sends a heartbeat.
    AppendEntries,
    /// The leader sends a snapshot.
    Snapshot,
    /// A leader that is shutting down transfers leadership to another node.
    TransferLeader,
    /// Two controllers exchange their voter sets, log end positions and term histories.
    Status,
    /// One part of a message that is too large to send at once.
    Part,
    /// A controller of a dynamic quorum asks the leader to replicate to it.
    Join,
}

/// API key 20000, controller to controller: one Raft message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftRequest {
    /// The sender's cluster id. A request from another cluster is rejected.
    pub cluster_id: String,
    /// The type of the message in `body`.
    pub kind: RaftMessageType,
    /// The intended recipient. Any other node rejects the request.
    pub target: BrokerId,
    /// The Raft message, in the controller's encoding.
    #[serde(with = "body::byte_string")]
    pub body: Bytes,
}

/// The response to a [`RaftRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftResponse {
    /// The Kafka error code if the request could not be processed, otherwise 0.
    pub error_code: i16,
    /// The Raft response, in the controller's encoding.
    #[serde(with = "body::byte_string")]
    pub body: Bytes,
}

/// API key 20001, broker to controller: fetches metadata records starting at an offset. Any controller can serve it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetadataFetchRequest {
    /// The sender's cluster id.
    pub cluster_id: String,
    /// The id of the fetching broker.
    pub broker_id: BrokerId,
    /// The fetch offset: the first record that the broker does not have.
    pub from: MetadataOffset,
    /// The term id of the record before the fetch offset, if the metadata records one.
    pub term_id: Option<TermId>,
    /// The maximum time that the controller waits for new records before it responds, in milliseconds.
    pub max_wait_ms: i32,
    /// The maximum size of the response, in bytes. The last batch is sent whole, even beyond it.
    pub max_bytes: i32,
}

/// The response to a [`MetadataFetchRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetadataFetchResponse {
    /// The Kafka error code; the other fields are valid only if it is 0. `OFFSET_OUT_OF_RANGE` means that the broker
    /// has records that the quorum has lost.
    pub error_code: i16,
    /// The active controller as known to the responding controller, or [`BrokerId::NONE`].
    pub leader_id: BrokerId,
    /// The offset after the last committed record.
    pub end: MetadataOffset,
    /// The end offset and encoded image of a snapshot, sent if the requested records are no longer retained.
    #[serde(with = "body::snapshot")]
    pub snapshot: Option<(MetadataOffset, Bytes)>,
    /// The offset of the first entry of `records`.
    pub first: MetadataOffset,
    /// The encoded records, at consecutive offsets.
    #[serde(with = "body::byte_strings")]
    pub records: Vec<Bytes>,
}

/// API key 20002, controller to broker: a liveness probe that returns the broker's incarnation. A newly elected active
/// controller probes every broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerProbeRequest {
    /// The sender's cluster id.
    pub cluster_id: String,
    /// The id of the probing controller.
    pub controller_id: BrokerId,
}

/// The response to a [`BrokerProbeRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerProbeResponse {
    /// The Kafka error code; the other fields are valid only if it is 0.
    pub error_code: i16,
    /// The id of the responding broker.
    pub broker_id: BrokerId,
    /// The epoch of the broker's registration, or [`BrokerEpoch::UNKNOWN`].
    pub broker_epoch: BrokerEpoch,
    /// The incarnation id of the running broker process.
    pub incarnation_id: IncarnationId,
}

/// API key 20003, broker to active controller: reports the log ends of the broker's replicas of leaderless partitions,
/// so that the controller can elect the most complete replica (KIP-966, "Unclean recovery"). In the KIP, the controller
/// instead polls the brokers with GetReplicaLogInfo.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaLogInfoRequest {
    /// The sender's cluster id.
    pub cluster_id: String,
    /// The id of the reporting broker.
    pub broker_id: BrokerId,
    /// The epoch of the broker's current registration.
    pub broker_epoch: BrokerEpoch,
    /// One report for each replica.
    pub replicas: Vec<ReplicaLogInfo>,
}

/// The log state of one replica, as reported for unclean recovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaLogInfo {
    /// The partition that the replica belongs to.
    pub partition: TopicPartition,
    /// The partition's leader epoch in the broker's metadata.
    pub current_leader_epoch: LeaderEpoch,
    /// The extent of the replica's log, or `None` if the replica has no readable log.
    pub log: Option<LogExtent>,
    /// Whether the log is damaged. A leader reports that in order to hand over its leadership. A placeholder counts as
    /// damaged if the log that it stands in for was removed from an online log directory.
    pub is_corrupt: bool,
    /// Whether the log is an empty placeholder for one that was removed, or is in a missing log directory.
    pub is_placeholder: bool,
}

/// The response to a [`ReplicaLogInfoRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaLogInfoResponse {
    /// The Kafka error code, or 0 if the controller accepted the report.
    pub error_code: i16,
}

/// API key 20004, follower to leader: requests the idempotent producer state that precedes the follower's empty log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerSnapshotRequest {
    /// The partition whose producer state is requested.
    pub partition: TopicPartition,
    /// The leader epoch that the follower uses for its fetches.
    pub current_leader_epoch: LeaderEpoch,
    /// The start offset of the follower's empty log.
    pub offset: Offset,
}

/// The response to a [`ProducerSnapshotRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerSnapshotResponse {
    /// The Kafka error code; `snapshot` is valid only if it is 0.
    pub error_code: i16,
    /// The producer state at the requested offset, in the format of a `.snapshot` file.
    #[serde(with = "body::byte_string")]
    pub snapshot: Bytes,
}

#[cfg(test)]
mod tests;
