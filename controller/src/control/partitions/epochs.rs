//! Pure. Records that change nothing but a partition's epochs, and so invalidate the requests that name the old ones.

use crate::control::draft::MetadataDraft;
use metadata::record::Record;
use protocol::ids::{BrokerId, LeaderEpoch, TopicPartition};
use std::ops::Range;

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

/// Writes the record that sets a partition's abandoned leader epochs, unless it has these.
#[instrumentation::mutate]
pub(super) fn set_abandoned(draft: &mut MetadataDraft<'_>, tp: TopicPartition, epochs: Option<Range<LeaderEpoch>>) {
    if draft.image().partition(tp).is_some_and(|state| state.abandoned_epochs != epochs) {
        draft.push(Record::AbandonedEpochs { topic_id: tp.topic_id, partition: tp.partition, epochs });
    }
}
