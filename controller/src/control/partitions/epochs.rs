//! Pure. Records that change nothing but a partition's epochs, and so invalidate the requests that name the old ones.

use metadata::{image::Image, record::Record};
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, TopicPartition};
use protocol::messages::alter_partition_request::PartitionData;

/// Returns a record that bumps the partition epoch. If it names the current `leader`, it bumps the leader epoch too.
#[instrumentation::mutate]
pub(super) fn epoch_bump(tp: TopicPartition, leader: Option<BrokerId>) -> Record {
    let TopicPartition { topic_id, partition } = tp;
    Record::PartitionChange {
        topic_id,
        partition,
        isr: None,
        elr: None,
        last_known_elr: None,
        leader: leader.map(Some),
        leader_recovery_state: None,
        replicas: None,
        adding_replicas: None,
        removing_replicas: None,
    }
}

/// Returns whether the rejection of a proposal with `code` must bump the partition epoch. Kafka never does.
///
/// A leader waits for the proposed members until the partition epoch has passed that of its proposal, because until
/// then a late copy of the request can succeed. The proposal's epoch is ahead if a restore of the quorum has lost a
/// change: each retry then brings it one closer. A deposed controller cannot commit the bump.
#[instrumentation::mutate]
pub(super) fn needs_epoch_bump(
    image: &Image,
    sender: BrokerId,
    tp: TopicPartition,
    proposal: &PartitionData,
    code: ErrorCode,
) -> bool {
    let is_ahead = image.partition(tp).is_some_and(|state| {
        (state.leader, state.leader_epoch.0) == (Some(sender), proposal.leader_epoch)
            && state.partition_epoch.0 < proposal.partition_epoch
    });
    runtime::mutated!("restore-freezes-isr", is_ahead, false)
        || runtime::mutated!("rejection-keeps-partition-epoch", code == ErrorCode::IneligibleReplica, false)
}
