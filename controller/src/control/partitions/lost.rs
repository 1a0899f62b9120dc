//! Pure. Replicas whose log cannot be opened or whose disk was replaced. They must be re-replicated before they can
//! lead.
//!
//! A broker reports a replica without a log by assigning it to the lost directory (AssignReplicasToDirs). If another replica
//! has all committed records, that one leads, in a new leader epoch even if it was already the leader. The recreated
//! replica has the same broker epoch, so only a new leader epoch discards the leader's record of its progress. If no
//! other replica has all committed records, the controller rejects the report and the files are kept.

use super::{ChangeBuilder, change_record, is_electable, push_change};
use crate::control::draft::MetadataDraft;
use metadata::event::ChangeCause;
use metadata::image::PartitionImage;
use metadata::record::Record;
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, DirectoryId, TopicPartition};

/// Handles a replica without a log: removes it from the ISR, the ELR and the leadership until it is re-replicated. The leader
/// epoch is bumped even if the leader stays. That invalidates the leader's view of the replica's progress, which is
/// necessary because the recreated replica has the same broker epoch.
///
/// # Errors
/// `INELIGIBLE_REPLICA` if no other replica with all committed records can lead. The files
/// may then be the only copy, and are kept.
pub(in crate::control) fn mark_replica_lost(
    draft: &mut MetadataDraft<'_>,
    tp: TopicPartition,
    broker_id: BrokerId,
) -> Result<(), ErrorCode> {
    let image = draft.image().clone();
    let topic = image.topic(tp.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
    let state = topic.partition(tp.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let acceptable = |replica| replica != broker_id && is_electable(&image, state, replica);
    let mut change = ChangeBuilder::new(&image, state, draft.election_config(&topic.name), &acceptable);
    change.isr.retain(|replica| *replica != broker_id);
    change.unclean = Some(broker_id);
    let outcome = change.build();
    let complete = |leader: &BrokerId| state.isr.contains(leader) || state.elr.contains(leader);
    let Some(leader) = outcome.leader.filter(complete) else { return Err(ErrorCode::IneligibleReplica) };
    let TopicPartition { topic_id, partition } = tp;
    let mut record = change_record(tp, state, &outcome).unwrap_or_else(|| super::epoch_bump(tp, Some(leader)));
    if let Record::PartitionChange { leader: named, .. } = &mut record {
        *named = Some(Some(leader));
    }
    draft.set_cause(ChangeCause::LogLost(broker_id));
    // Mark the replica as lost first, so that the old log does not fetch in the new leader epoch.
    draft.push(Record::ReplicaDirectory { topic_id, partition, broker_id, directory: DirectoryId::LOST });
    draft.push(record);
    Ok(())
}

/// Handles a replica that is recreated empty because its log is missing: removes it from the ELR and the LastKnownELR.
/// Kafka would then elect the empty log if the partition has no other replica.
pub(in crate::control) fn reset_replica(draft: &mut MetadataDraft<'_>, tp: TopicPartition, broker_id: BrokerId) {
    let image = draft.image().clone();
    let state = image.partition(tp).expect("the caller has looked up the partition");
    let mut next = state.clone();
    next.elr.retain(|replica| *replica != broker_id);
    next.last_known_elr.retain(|replica| *replica != broker_id);
    draft.set_cause(ChangeCause::LogLost(broker_id));
    push_change(draft, tp, state, &next);
    elect_if_leaderless(draft, tp);
}

/// Removes a restarted broker from the ELRs of the partitions whose directories it no longer has: it cannot show
/// that those logs are intact. It enters their LastKnownELRs, so unclean recovery still waits for those logs.
pub(in crate::control) fn remove_offline_from_elr(draft: &mut MetadataDraft<'_>, broker_id: BrokerId) {
    let image = draft.image().clone();
    let offline = |state: &PartitionImage| state.elr.contains(&broker_id) && !image.is_online(state, broker_id);
    for (tp, state) in image.partitions().filter(|(_, state)| offline(state)) {
        let topic = image.topic(tp.topic_id).expect("a partition has a topic");
        let acceptable = |replica| is_electable(&image, state, replica);
        let mut change = ChangeBuilder::new(&image, state, draft.election_config(&topic.name), &acceptable);
        change.unclean = Some(broker_id);
        push_change(draft, tp, state, &change.build());
    }
}

/// Keeps a restarted broker from leading the partitions of which it has the only replica, and has `removed` that log. The
/// controller would otherwise elect it as soon as it is unfenced, without its report.
pub(in crate::control) fn reset_only_replicas(
    draft: &mut MetadataDraft<'_>,
    broker_id: BrokerId,
    removed: impl Iterator<Item = TopicPartition>,
) {
    if !draft.properties().has_unclean_recovery() {
        return;
    }
    // A replica that is still in the ELR has proved by its clean shutdown that the log was empty.
    let is_only_copy = |state: &PartitionImage| state.replicas == [broker_id] && state.last_known_elr == [broker_id];
    for tp in removed {
        if draft.image().partition(tp).is_some_and(is_only_copy) {
            reset_replica(draft, tp, broker_id);
        }
    }
}

fn elect_if_leaderless(draft: &mut MetadataDraft<'_>, tp: TopicPartition) {
    let image = draft.image().clone();
    let leaderless = image.partition(tp).filter(|state| state.leader.is_none());
    let Some((topic, state)) = image.topic(tp.topic_id).zip(leaderless) else { return };
    let acceptable = |replica| is_electable(&image, state, replica);
    let outcome = ChangeBuilder::new(&image, state, draft.election_config(&topic.name), &acceptable).build();
    push_change(draft, tp, state, &outcome);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::fixture::{Fixture, TIMEOUT, line};
    use protocol::messages::AssignReplicasToDirsRequest;
    use protocol::messages::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
    use uuid::Uuid;

    fn spare_directory(id: i32) -> Uuid {
        Uuid::from_u128(2_000 + id as u128)
    }

    /// Creates a partition with `min.insync.replicas=3`. Each of its brokers also has an empty spare directory.
    fn cluster(replicas: &[i32]) -> Fixture {
        let mut fixture = Fixture::new(&[]);
        for &id in replicas {
            let mut request = fixture.registration(id, 1, None);
            request.log_dirs.push(spare_directory(id));
            fixture.decide(request);
            fixture.send_heartbeat(id);
        }
        fixture.topic("orders", &[replicas], &[("min.insync.replicas", "3")]);
        fixture
    }

    fn fail_directory(fixture: &mut Fixture, id: i32) {
        let directory = fixture.partition("orders").directory_of(BrokerId(id));
        fixture.send(fixture.heartbeat_request(id).with_offline_log_dirs(vec![directory.0]));
    }

    /// Assigns a broker's replica to a directory, and returns the resulting partition state.
    fn assign(fixture: &mut Fixture, id: i32, directory: Uuid) -> Result<String, ErrorCode> {
        let topic_id = fixture.image.topic_by_name("orders").unwrap().id.0;
        let topic = TopicData::default().with_topic_id(topic_id).with_partitions(vec![PartitionData::default()]);
        let request = AssignReplicasToDirsRequest::default()
            .with_broker_id(id.into())
            .with_broker_epoch(fixture.epoch(id))
            .with_directories(vec![DirectoryData::default().with_id(directory).with_topics(vec![topic])]);
        match ErrorCode::from_wire(fixture.decide(request).directories[0].topics[0].partitions[0].error_code) {
            ErrorCode::None => Ok(line(fixture.partition("orders"))),
            code => Err(code),
        }
    }

    #[test]
    fn corrupt_leader_is_replaced_only_when_another_complete_replica_is_active() {
        assert_eq!(assign(&mut cluster(&[1]), 1, DirectoryId::LOST.0), Err(ErrorCode::IneligibleReplica));
        let mut fixture = cluster(&[1, 2]);
        fixture.fence(2);
        assert_eq!(assign(&mut fixture, 1, DirectoryId::LOST.0), Err(ErrorCode::IneligibleReplica));
        fixture.send_heartbeat(2);
        assert_eq!(assign(&mut fixture, 1, DirectoryId::LOST.0).unwrap(), "leader 2 epoch 1  isr 2  last 1");
    }

    #[test]
    fn recreated_replica_leaves_elr_and_is_not_elected_while_another_member_remains() {
        for (id, expected) in [(1, "leader none epoch 2  elr 2"), (2, "leader none epoch 2  elr 1")] {
            let mut fixture = cluster(&[1, 2]);
            [1, 2].into_iter().for_each(|id| fail_directory(&mut fixture, id));
            assert_eq!(line(fixture.partition("orders")), "leader none epoch 2  elr 1,2");
            assert_eq!(assign(&mut fixture, id, spare_directory(id)).unwrap(), expected);
        }
    }

    #[test]
    fn recreated_replica_is_not_elected_when_all_other_directories_are_missing() {
        let mut fixture = cluster(&[1, 2]);
        [1, 2].into_iter().for_each(|id| fail_directory(&mut fixture, id));
        fixture.fence(2);
        fixture.wait(TIMEOUT);
        fixture.decide(fixture.registration(2, 2, None).with_log_dirs(vec![spare_directory(2)]));
        assert_eq!(assign(&mut fixture, 1, spare_directory(1)).unwrap(), "leader none epoch 2  last 2");
    }
}
