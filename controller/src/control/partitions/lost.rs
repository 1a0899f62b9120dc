//! Pure. Replicas that have lost what they had: nobody is to follow them before they have copied it anew.

use super::{ChangeBuilder, change_record, is_electable, new_change, recovery};
use crate::control::draft::MetadataDraft;
use metadata::image::PartitionImage;
use metadata::record::Record;
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, DirectoryId, TopicPartition};

/// The record that does nothing but raise the leader epoch.
fn leader_epoch_bump(tp: TopicPartition, leader: BrokerId) -> Record {
    let TopicPartition { topic_id, partition } = tp;
    Record::PartitionChange {
        topic_id,
        partition,
        isr: None,
        elr: None,
        last_known_elr: None,
        leader: Some(Some(leader)),
        leader_recovery_state: None,
        replicas: None,
        adding_replicas: None,
        removing_replicas: None,
    }
}

/// A broker cannot read what it has of a partition: it is out of the ISR and the ELR and leads it no more, until it has
/// copied it anew. The leader epoch rises even where the leader stays, so that nothing counts any more of how far that
/// replica had come: its next life has the same broker epoch.
///
/// # Errors
/// `INELIGIBLE_REPLICA` when nobody else could lead who holds all that is committed: what can be read of it is then all
/// that there is, and is kept.
pub(in crate::control) fn mark_replica_lost(
    draft: &mut MetadataDraft<'_>,
    tp: TopicPartition,
    broker_id: BrokerId,
) -> Result<(), ErrorCode> {
    let image = draft.image().clone();
    let topic = image.topic(tp.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
    let state = topic.partition(tp.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let acceptable = |replica| replica != broker_id && is_electable(&image, state, replica);
    let mut change = ChangeBuilder::new(state, draft.election_config(&topic.name), &acceptable);
    change.isr.retain(|replica| *replica != broker_id);
    change.unclean = Some(broker_id);
    let outcome = change.build();
    let complete = |leader: &BrokerId| state.isr.contains(leader) || state.elr.contains(leader);
    let Some(leader) = outcome.leader.filter(complete) else { return Err(ErrorCode::IneligibleReplica) };
    let TopicPartition { topic_id, partition } = tp;
    let mut record = change_record(tp, state, &outcome).unwrap_or_else(|| leader_epoch_bump(tp, leader));
    if let Record::PartitionChange { leader: named, .. } = &mut record {
        *named = Some(Some(leader));
    }
    // First that it is lost: in the new leader epoch nothing is to be fetched for what is damaged.
    draft.push(Record::ReplicaDirectory { topic_id, partition, broker_id, directory: DirectoryId::LOST });
    draft.push(record);
    Ok(())
}

/// A replica begins with an empty log, because the directory that kept it is out of reach: nothing counts any more of what it had.
/// Where that is so of all replicas, there is nothing left to wait for, and it leads.
pub(in crate::control) fn reset_replica(draft: &mut MetadataDraft<'_>, tp: TopicPartition, broker_id: BrokerId) {
    let image = draft.image().clone();
    let (topic, state) = image.topic(tp.topic_id).zip(image.partition(tp)).expect("its directory was just recorded");
    let mut next = state.clone();
    next.elr.retain(|replica| *replica != broker_id);
    next.last_known_elr.retain(|replica| *replica != broker_id);
    let has = |replica| next.elr.contains(&replica) || image.is_online(state, replica);
    let may_have = |replica: &BrokerId| *replica != broker_id && has(*replica);
    let is_all_lost = state.leader.is_none() && !state.replicas.iter().any(may_have);
    if is_all_lost {
        (next.elr, next.last_known_elr) = (Vec::new(), vec![broker_id]);
    }
    if let Some(record) = change_record(tp, state, &next) {
        draft.push(record);
    }
    if is_all_lost {
        recovery::elect(draft, tp, broker_id);
    } else {
        elect_if_leaderless(draft, tp, &topic.name);
    }
}

/// A broker has started without the directories of some of its replicas: they are not eligible, so that nobody waits for them.
pub(in crate::control) fn remove_offline_from_elr(draft: &mut MetadataDraft<'_>, broker_id: BrokerId) {
    let image = draft.image().clone();
    for topic in image.topics() {
        let offline = |state: &PartitionImage| state.elr.contains(&broker_id) && !image.is_online(state, broker_id);
        for (partition, state) in topic.partitions().filter(|(_, state)| offline(state)) {
            let tp = TopicPartition { topic_id: topic.id, partition };
            let mut next = state.clone();
            next.elr.retain(|replica| *replica != broker_id);
            if let Some(record) = change_record(tp, state, &next) {
                draft.push(record);
            }
            elect_if_leaderless(draft, tp, &topic.name);
        }
    }
}

fn elect_if_leaderless(draft: &mut MetadataDraft<'_>, tp: TopicPartition, topic: &str) {
    let image = draft.image().clone();
    let Some(state) = image.partition(tp).filter(|state| state.leader.is_none()) else { return };
    let acceptable = |replica| is_electable(&image, state, replica);
    let outcome = new_change(draft.election_config(topic), state, &acceptable).build();
    if let Some(record) = change_record(tp, state, &outcome) {
        draft.push(record);
    }
}
