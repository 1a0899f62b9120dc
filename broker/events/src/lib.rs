//! The events that a broker and its replicas emit for observers such as the simulator's trace and invariants.
//!
//! They have a crate of their own so that the checker does not depend on the broker.

mod directories;
mod group_operation;
mod offsets;
mod registration;
mod replication;
mod share;
mod tier;
mod transaction_coordinator;

pub use directories::DirectoryAction;
pub use group_operation::GroupOperationEvent;
pub use offsets::OffsetsAction;
pub use registration::RegistrationRejection;
pub use replication::{
    IsrProposalFailure, IsrProposalReason, JoiningFollower, LaggingFollower, OutOfServiceReason, TruncationCause,
    TruncationReason,
};
pub use share::{ChangeCause, DeliveryAction, ShareEvent};
pub use tier::TierEvent;
pub use transaction_coordinator::TransactionEvent;

use collections::SortedSet;
use protocol::ids::{
    BrokerEpoch, BrokerId, LeaderEpoch, MetadataOffset, Offset, PartitionEpoch, ProducerId, TopicPartition,
};
use runtime::observe::{Digest, Event};
use std::sync::Arc;

/// A state change or an action of a broker.
#[derive(Clone, Debug)]
pub enum ReplicaEvent {
    /// The controller accepted the broker's registration. The broker uses this broker epoch from now on.
    Registered {
        /// The metadata offset of the registration.
        broker_epoch: BrokerEpoch,
    },
    /// The controller rejected the broker's registration, which the broker retries. A repetition has no event.
    RegistrationRejected(RegistrationRejection),
    /// The broker applied a committed metadata record to its image.
    MetadataApplied {
        /// The record's offset in the metadata log.
        offset: MetadataOffset,
        /// The metadata change, which the controller quorum has committed.
        record: Arc<metadata::record::Record>,
    },
    /// The broker loaded a metadata snapshot instead of replaying records.
    MetadataSnapshot {
        /// The next offset after the snapshot.
        next: MetadataOffset,
        /// The digest of the image in the snapshot.
        digest: u64,
    },
    /// The broker built a new metadata image from the records applied so far.
    MetadataImage {
        /// The next offset after the image.
        next: MetadataOffset,
        /// A hash of the image's contents, for comparison between nodes.
        digest: u64,
    },
    /// This replica became the leader and is ready to serve.
    BecameLeader {
        /// The partition that this broker now leads.
        partition: TopicPartition,
        /// The new leader epoch.
        leader_epoch: LeaderEpoch,
        /// The partition epoch at the transition.
        partition_epoch: PartitionEpoch,
        /// The committed ISR.
        isr: SortedSet<BrokerId>,
        /// The log end offset when the replica became the leader.
        leader_epoch_start_offset: Offset,
        /// The producer state at the log end offset.
        producers: Vec<(ProducerId, storage::producer_state::ProducerEntry)>,
        /// The initial high watermark, which may be stale.
        high_watermark: Offset,
    },
    /// This replica became a follower.
    BecameFollower {
        /// The partition that this broker now follows.
        partition: TopicPartition,
        /// The leader epoch in which the replica follows.
        leader_epoch: LeaderEpoch,
        /// The partition's leader, if it has one.
        leader: Option<BrokerId>,
        /// The offset after the last local record at the time of the transition.
        log_end_offset: Offset,
        /// The local high watermark at the time of the transition.
        high_watermark: Offset,
    },
    /// The high watermark changed, on the leader or on a follower.
    HighWatermark {
        /// The partition whose high watermark changed.
        partition: TopicPartition,
        /// The current leader epoch.
        leader_epoch: LeaderEpoch,
        /// Whether this replica is the leader.
        leading: bool,
        /// The new high watermark.
        high_watermark: Offset,
        /// The replica's log end offset at that moment.
        log_end_offset: Offset,
        /// The committed ISR as known to this replica (empty on a follower).
        isr: SortedSet<BrokerId>,
        /// The maximal ISR (empty on a follower).
        maximal_isr: SortedSet<BrokerId>,
        /// `min(min.insync.replicas, replicas)`.
        effective_min_isr: usize,
    },
    /// The leader recorded a follower's fetch position.
    FollowerFetched {
        /// The partition that the follower replicates from this broker.
        partition: TopicPartition,
        /// The current leader epoch.
        leader_epoch: LeaderEpoch,
        /// The follower that sent the fetch.
        follower: BrokerId,
        /// The registration epoch that the follower sent in its request.
        broker_epoch: BrokerEpoch,
        /// The follower's log end offset.
        fetch_offset: Offset,
        /// The offset below which the follower has synced its log, if it reports that.
        synced_offset: Option<Offset>,
    },
    /// The leader proposed an ISR change to the controller.
    IsrProposed {
        /// The partition whose ISR is to change.
        partition: TopicPartition,
        /// The current leader epoch.
        leader_epoch: LeaderEpoch,
        /// The committed ISR.
        isr: SortedSet<BrokerId>,
        /// The complete ISR that the leader requests, not only the change.
        proposed: SortedSet<BrokerId>,
        /// Why it does. [`IsrProposalReason::text`] has the text of this event.
        reason: IsrProposalReason,
    },
    /// A proposed ISR was not committed. A retry that fails in the same way has no event.
    IsrProposalFailed {
        /// The partition whose ISR was to change.
        partition: TopicPartition,
        /// The leader epoch of the proposal.
        leader_epoch: LeaderEpoch,
        /// The proposed ISR.
        proposed: SortedSet<BrokerId>,
        /// Why it was not. [`IsrProposalFailure::text`] has the text of this event.
        failure: IsrProposalFailure,
    },
    /// The leader learned that an ISR change is committed.
    IsrCommitted {
        /// The partition whose ISR changed.
        partition: TopicPartition,
        /// The current leader epoch.
        leader_epoch: LeaderEpoch,
        /// The partition epoch of the new ISR.
        partition_epoch: PartitionEpoch,
        /// The new committed ISR.
        isr: SortedSet<BrokerId>,
    },
    /// A produce with acks=all started to wait for the high watermark.
    ProduceDelayed {
        /// The partition that was appended to.
        partition: TopicPartition,
        /// The offset that the high watermark must reach.
        required: Offset,
        /// The timeout of the wait, in milliseconds.
        within_ms: u64,
    },
    /// A produce with acks=all stopped waiting, successfully or not.
    ProduceDelayEnded {
        /// The partition that was appended to.
        partition: TopicPartition,
        /// The offset that the high watermark had to reach.
        required: Offset,
    },
    /// The leader acknowledged a batch to its producer.
    Acknowledged {
        /// The partition that was appended to.
        partition: TopicPartition,
        /// The leader epoch at that moment. The batch may be from an earlier one.
        leader_epoch: LeaderEpoch,
        /// First offset of the batch.
        base_offset: Offset,
        /// Last offset of the batch.
        last_offset: Offset,
        /// The request's acks: -1 (all) or 1.
        acks: i16,
        /// The high watermark at that moment.
        high_watermark: Offset,
        /// Whether the batch was a duplicate of one appended earlier.
        duplicate: bool,
    },
    /// A follower served a consumer's fetch, possibly with no records (KIP-392).
    FollowerServed {
        /// The fetched partition.
        partition: TopicPartition,
        /// The latest leader epoch that the follower knows.
        leader_epoch: LeaderEpoch,
        /// The fetch offset.
        from: Offset,
        /// The offset after the last batch that is returned.
        to: Offset,
    },
    /// A replica served a `read_committed` fetch.
    ReadCommitted {
        /// The fetched partition.
        partition: TopicPartition,
        /// From the fetch offset to the end of the last batch that is returned. Empty if none is.
        offsets: std::ops::Range<Offset>,
        /// The high watermark that the last stable offset was computed from.
        high_watermark: Offset,
        /// The last stable offset in the response.
        last_stable_offset: Offset,
        /// The aborted transactions in the response: the producer id and the first offset of each.
        aborted: Vec<(ProducerId, Offset)>,
    },
    /// A follower truncated its log at the point where it diverges from the leader's.
    Diverged {
        /// The partition whose local log was truncated.
        partition: TopicPartition,
        /// The leader epoch in which the divergence was detected.
        leader_epoch: LeaderEpoch,
        /// The new log end offset.
        truncated_to: Offset,
        /// Why it did. [`TruncationCause::text`] has the text of this event.
        cause: TruncationCause,
    },
    /// A replica stops serving, or does not start to lead, by its own decision.
    OutOfService {
        /// The replica's partition.
        partition: TopicPartition,
        /// Whether the metadata names it as the leader.
        is_leader: bool,
        /// Why it does, and the text of this event.
        reason: OutOfServiceReason,
    },
    /// Records that a follower is about to truncate were durably quarantined in a `-stray` directory.
    Quarantined {
        /// The partition whose log held the records.
        partition: TopicPartition,
        /// The offset from which all records are quarantined.
        from: Offset,
    },
    /// The broker acted on the directory of a replica.
    Directory {
        /// The replica's partition.
        partition: TopicPartition,
        /// What the broker did.
        action: DirectoryAction,
    },
    /// This replica detected corruption in its stored data.
    CorruptionFound {
        /// The partition whose log is corrupt.
        partition: TopicPartition,
    },
    /// This follower received a corrupt batch from the leader and appended none of it.
    CorruptBatch {
        /// The fetched partition.
        partition: TopicPartition,
    },
    /// The group coordinator finished loading a partition, and serves its groups for this leader epoch.
    CoordinatorLoaded {
        /// The `__consumer_offsets` partition.
        partition: TopicPartition,
        /// The leader epoch of the shard.
        leader_epoch: LeaderEpoch,
        /// The log end offset when loading started.
        end: Offset,
        /// The group state that was rebuilt from the log.
        recorded: Arc<groups::shard::ReplayedState>,
    },
    /// The group coordinator appended a batch of records outside a transaction.
    GroupsWritten {
        /// The `__consumer_offsets` partition.
        partition: TopicPartition,
        /// The leader epoch in which the batch was appended.
        leader_epoch: LeaderEpoch,
        /// The first offset of the batch.
        base_offset: Offset,
        /// The offset after the last record of the batch.
        end: Offset,
        /// The records in the batch.
        records: Arc<[groups::record::Record]>,
    },
    /// The group coordinator made a decision, and all records that it depends on are committed.
    GroupDecided {
        /// The `__consumer_offsets` partition.
        partition: TopicPartition,
        /// What it decided about which group, and why.
        decision: Arc<groups::decision::GroupDecision>,
        /// How long ago it decided. The commit has taken that long.
        waited: std::time::Duration,
    },
    /// The group coordinator wrote or read offsets in a shard that has seen a transaction.
    GroupOffsets {
        /// The `__consumer_offsets` partition.
        partition: TopicPartition,
        /// The leader epoch of the shard.
        leader_epoch: LeaderEpoch,
        /// What the shard did.
        action: OffsetsAction,
    },
    /// The cleaner finished with a log, whether or not it found anything to remove.
    Compacted {
        /// The partition whose log was compacted.
        partition: TopicPartition,
        /// The first dirty offset.
        end: Offset,
    },
    /// `buggify!` failed a write of a coordinator or of a transaction.
    ErrorInjected,
    /// This broker stopped serving the replica.
    Stopped {
        /// The partition that this broker no longer leads or follows.
        partition: TopicPartition,
    },
}

impl Event for ReplicaEvent {
    fn kind(&self) -> &'static str {
        match self {
            Self::Registered { .. } => "registered",
            Self::RegistrationRejected(_) => "registration-rejected",
            Self::MetadataApplied { .. } => "metadata-applied",
            Self::MetadataSnapshot { .. } => "metadata-snapshot",
            Self::BecameLeader { .. } => "became-leader",
            Self::BecameFollower { .. } => "became-follower",
            Self::HighWatermark { .. } => "high-watermark",
            Self::FollowerFetched { .. } => "follower-fetched",
            Self::IsrProposed { .. } => "isr-proposed",
            Self::IsrProposalFailed { .. } => "isr-proposal-failed",
            Self::OutOfService { .. } => "out-of-service",
            Self::IsrCommitted { .. } => "isr-committed",
            Self::ProduceDelayed { .. } => "produce-waits",
            Self::ProduceDelayEnded { .. } => "produce-waited",
            Self::Acknowledged { .. } => "acknowledged",
            Self::MetadataImage { .. } => "metadata-image",
            Self::FollowerServed { .. } => "follower-served",
            Self::ReadCommitted { .. } => "read-committed",
            Self::Diverged { .. } => "diverged",
            Self::Quarantined { .. } => "quarantined",
            Self::Directory { action, .. } => action.kind(),
            Self::CorruptionFound { .. } => "corruption-detected",
            Self::CorruptBatch { .. } => "corrupt-batch",
            Self::CoordinatorLoaded { .. } => "coordinator-loaded",
            Self::GroupsWritten { .. } => "groups-written",
            Self::GroupDecided { decision, .. } => decision.what.name(),
            Self::GroupOffsets { action, .. } => action.kind(),
            Self::Compacted { .. } => "compacted",
            Self::ErrorInjected => "error-injected",
            Self::Stopped { .. } => "stopped",
        }
    }

    fn digest(&self, into: &mut Digest) {
        match self {
            Self::ErrorInjected | Self::RegistrationRejected(_) => {}
            Self::Registered { broker_epoch } => into.i64(broker_epoch.0),
            Self::MetadataApplied { offset, record } => {
                into.i64(offset.0);
                into.bytes(&record.encode());
            }
            Self::MetadataSnapshot { next, digest } | Self::MetadataImage { next, digest } => {
                into.i64(next.0);
                into.u64(*digest);
            }
            Self::BecameLeader { partition, leader_epoch, partition_epoch, isr, high_watermark, .. } => {
                partition_and_epoch(into, partition, *leader_epoch);
                into.i64(i64::from(partition_epoch.0));
                brokers(into, isr);
                into.i64(high_watermark.0);
            }
            Self::BecameFollower { partition, leader_epoch, leader, log_end_offset, high_watermark } => {
                partition_and_epoch(into, partition, *leader_epoch);
                let leader = leader.map_or(-1, |leader| i64::from(leader.0));
                into.i64(leader);
                into.i64(log_end_offset.0);
                into.i64(high_watermark.0);
            }
            Self::HighWatermark { partition, leader_epoch, high_watermark, maximal_isr, .. } => {
                partition_and_epoch(into, partition, *leader_epoch);
                into.i64(high_watermark.0);
                brokers(into, maximal_isr);
            }
            Self::FollowerFetched { partition, leader_epoch, follower, fetch_offset, .. } => {
                partition_and_epoch(into, partition, *leader_epoch);
                into.i64(i64::from(follower.0));
                into.i64(fetch_offset.0);
            }
            Self::IsrProposed { partition, leader_epoch, proposed, .. }
            | Self::IsrProposalFailed { partition, leader_epoch, proposed, .. } => {
                partition_and_epoch(into, partition, *leader_epoch);
                brokers(into, proposed);
            }
            Self::IsrCommitted { partition, leader_epoch, partition_epoch, isr } => {
                partition_and_epoch(into, partition, *leader_epoch);
                into.i64(i64::from(partition_epoch.0));
                brokers(into, isr);
            }
            Self::Acknowledged { partition, leader_epoch, base_offset, last_offset, acks, .. } => {
                partition_and_epoch(into, partition, *leader_epoch);
                into.i64(base_offset.0);
                into.i64(last_offset.0);
                into.i64(i64::from(*acks));
            }
            Self::Diverged { partition, leader_epoch, truncated_to: offset, .. }
            | Self::FollowerServed { partition, leader_epoch, to: offset, .. }
            | Self::CoordinatorLoaded { partition, leader_epoch, end: offset, .. } => {
                log_position(into, partition, *leader_epoch, *offset);
            }
            Self::GroupsWritten { partition, leader_epoch, base_offset, records, .. } => {
                partition_and_epoch(into, partition, *leader_epoch);
                group_records(into, *base_offset, records);
            }
            Self::GroupDecided { decision, .. } => into.bytes(decision.group.as_bytes()),
            Self::GroupOffsets { action, .. } => action.digest(into),
            Self::ProduceDelayed { partition, required: offset, .. }
            | Self::ProduceDelayEnded { partition, required: offset }
            | Self::Compacted { partition, end: offset, .. }
            | Self::Quarantined { partition, from: offset }
            | Self::ReadCommitted { partition, last_stable_offset: offset, .. } => {
                log_position(into, partition, LeaderEpoch::UNKNOWN, *offset);
            }
            Self::Directory { partition, .. }
            | Self::CorruptionFound { partition }
            | Self::CorruptBatch { partition }
            | Self::OutOfService { partition, .. }
            | Self::Stopped { partition } => partition_and_epoch(into, partition, LeaderEpoch::UNKNOWN),
        }
    }
}

fn partition_and_epoch(into: &mut Digest, partition: &TopicPartition, leader_epoch: LeaderEpoch) {
    into.bytes(partition.topic_id.0.as_bytes());
    into.i64(i64::from(partition.partition.0));
    into.i64(i64::from(leader_epoch.0));
}

fn log_position(into: &mut Digest, partition: &TopicPartition, leader_epoch: LeaderEpoch, offset: Offset) {
    partition_and_epoch(into, partition, leader_epoch);
    into.i64(offset.0);
}

fn group_records(into: &mut Digest, base_offset: Offset, records: &[groups::record::Record]) {
    into.i64(base_offset.0);
    for (key, value) in records.iter().map(groups::record::Record::encode) {
        into.bytes(&key);
        into.bytes(&value.unwrap_or_default());
    }
}

fn brokers(into: &mut Digest, brokers: &SortedSet<BrokerId>) {
    into.u64(brokers.len() as u64);
    for broker in brokers {
        into.i64(i64::from(broker.0));
    }
}
