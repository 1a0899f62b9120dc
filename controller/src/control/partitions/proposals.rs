//! Pure. AlterPartition: validates and commits the ISR changes that leaders propose (KIP-497).

use super::epochs::epoch_bump;
use super::{ChangeBuilder, is_electable, push_change, recover_if_lost};
use crate::control::{brokers::check_epoch, draft::MetadataDraft, sessions::BrokerSessions};
use metadata::event::{ChangeCause, Ineligibility, IsrRejection, RejectionReason};
use metadata::image::{Image, PartitionImage};
use metadata::record::LeaderRecoveryState;
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch, PartitionIndex, TopicId, TopicPartition};
use protocol::internal::{MetadataCheckpoint, with_committed_min_isr};
use protocol::messages::alter_partition_request::{BrokerState, PartitionData};
use protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, WireBrokerId, alter_partition_response as response,
};
use runtime::mutant;

/// Handles AlterPartition: ISR changes proposed by leaders (`ReplicationControlManager.alterPartition`, KIP-497).
///
/// The response has the checkpoint of the metadata that it reveals, and the request has the latest one that the leader
/// knows. If a restore has lost that one, the recovery starts and the error is `OFFSET_OUT_OF_RANGE`.
pub(in crate::control) fn alter(
    draft: &mut MetadataDraft<'_>,
    sessions: &BrokerSessions,
    request: &AlterPartitionRequest,
) -> AlterPartitionResponse {
    let sender = BrokerId::from(request.broker_id);
    if let Err(code) = check_epoch(draft.image(), sender, BrokerEpoch(request.broker_epoch)) {
        return AlterPartitionResponse::default().with_error_code(code as i16);
    }
    let known = request.unknown_tagged_fields.get(&MetadataCheckpoint::TAG);
    if recover_if_lost(draft, sender, known.and_then(|bytes| MetadataCheckpoint::decode(bytes))) {
        return AlterPartitionResponse::default().with_error_code(ErrorCode::OffsetOutOfRange.code());
    }
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let topic_id = TopicId(topic.topic_id);
        let alter = |partition| alter_one(draft, sessions, sender, topic_id, partition);
        let partitions = topic.partitions.iter().map(alter).collect();
        topics.push(response::TopicData::default().with_topic_id(topic.topic_id).with_partitions(partitions));
    }
    let checkpoint = draft.image().checkpoint().encode();
    AlterPartitionResponse::default().with_topics(topics).with_unknown_tagged_field(MetadataCheckpoint::TAG, checkpoint)
}

/// Decides one proposal. Its leader gets the resulting state even after a rejection, so that it needs no metadata for
/// its next proposal (`broker/src/partition/state/committed_isr.rs`).
fn alter_one(
    draft: &mut MetadataDraft<'_>,
    sessions: &BrokerSessions,
    sender: BrokerId,
    topic_id: TopicId,
    proposal: &PartitionData,
) -> response::PartitionData {
    let tp = TopicPartition { topic_id, partition: PartitionIndex(proposal.partition_index) };
    let code = change_isr(draft, sessions, sender, tp, proposal);
    let result = response::PartitionData::default().with_partition_index(tp.partition.0).with_error_code(code.code());
    let state = draft.image().partition(tp).filter(|state| state.leader == Some(sender));
    let Some((topic, state)) = draft.image().topic(topic_id).zip(state) else { return result };
    with_committed_min_isr(result, draft.election_config(&topic.name).effective_min_isr(state.replicas.len()))
        .with_leader_id(WireBrokerId(sender.0))
        .with_leader_epoch(state.leader_epoch.0)
        .with_isr(state.isr.iter().map(|replica| WireBrokerId(replica.0)).collect())
        .with_leader_recovery_state(state.leader_recovery_state.code())
        .with_partition_epoch(state.partition_epoch.0)
}

#[mutant("rejection-keeps-partition-epoch", code == ErrorCode::IneligibleReplica => false)]
fn change_isr(
    draft: &mut MetadataDraft<'_>,
    sessions: &BrokerSessions,
    sender: BrokerId,
    tp: TopicPartition,
    proposal: &PartitionData,
) -> ErrorCode {
    let (isr, leader_recovery_state) = match validate(draft.image(), sender, tp, proposal) {
        Ok(valid) => valid,
        Err(reason) => {
            let code = reject(draft, sender, tp, proposal, reason);
            runtime::sometimes!(
                code == ErrorCode::FencedLeaderEpoch,
                "controller: AlterPartition has a stale leader epoch"
            );
            runtime::sometimes!(
                code == ErrorCode::InvalidUpdateVersion,
                "controller: AlterPartition has a stale partition epoch"
            );
            runtime::sometimes!(
                code == ErrorCode::IneligibleReplica,
                "controller: AlterPartition proposes an ineligible replica"
            );
            // Unlike in Kafka. A leader waits for the proposed members until the partition epoch has passed that of
            // its proposal, because until then a late copy of the request can succeed.
            if code == ErrorCode::IneligibleReplica {
                draft.push(epoch_bump(tp, None));
            }
            return code;
        }
    };
    let image = draft.image().clone();
    let (topic, state) = image.topic(tp.topic_id).zip(image.partition(tp)).expect("the partition was just validated");
    // After a restore, a deposed leader could remove its successor before that reports the restore. The leader repeats
    // its proposal until the member has sent a heartbeat or is fenced.
    let awaited = state.isr.iter().find(|member| !isr.contains(member) && sessions.may_have_newer_metadata(**member));
    if let Some(member) = awaited {
        runtime::mark!("an ISR shrink waits for a member that may have newer metadata");
        return reject(draft, sender, tp, proposal, RejectionReason::AwaitsHeartbeat(*member));
    }
    let is_shrink = state.isr.iter().any(|member| !isr.contains(member));
    draft.set_cause(if is_shrink { ChangeCause::FollowerBehind } else { ChangeCause::FollowerCaughtUp });
    let acceptable = |replica| is_electable(&image, state, replica);
    let mut change = ChangeBuilder::new(&image, state, draft.election_config(&topic.name), &acceptable);
    // That is how a leader reports the sync (`broker/src/partition/state/one_machine.rs`).
    change.is_target_synced = !is_shrink && isr.len() == state.isr.len();
    change.isr = isr;
    change.leader_recovery_state = leader_recovery_state;
    push_change(draft, tp, state, &change.build());
    let state = draft.image().partition(tp).expect("a partition change does not remove the partition");
    if state.leader != Some(sender) {
        runtime::reachable!("controller: AlterPartition results in a new leader");
        return ErrorCode::NewLeaderElected;
    }
    ErrorCode::None
}

/// Reports the rejection of a proposal, and returns its error code.
fn reject(
    draft: &mut MetadataDraft<'_>,
    sender: BrokerId,
    tp: TopicPartition,
    proposal: &PartitionData,
    reason: RejectionReason,
) -> ErrorCode {
    let partition_epoch = PartitionEpoch(proposal.partition_epoch);
    let proposed = proposed_isr(proposal).iter().map(|member| BrokerId::from(member.broker_id)).collect();
    draft.report_rejection(IsrRejection { partition: tp, sender, partition_epoch, proposed, reason });
    reason.code()
}

/// Validates and parses a proposal, in Kafka's order (`ReplicationControlManager.validateAlterPartitionData`).
fn validate(
    image: &Image,
    sender: BrokerId,
    tp: TopicPartition,
    proposal: &PartitionData,
) -> Result<(Vec<BrokerId>, LeaderRecoveryState), RejectionReason> {
    if tp.topic_id == TopicId::ZERO || image.topic(tp.topic_id).is_none() {
        return Err(RejectionReason::UnknownTopic);
    }
    let state = image.partition(tp).ok_or(RejectionReason::UnknownPartition)?;
    let leader_epoch = LeaderEpoch(proposal.leader_epoch);
    let partition_epoch = PartitionEpoch(proposal.partition_epoch);
    // An epoch from the future means that the leader has seen a newer active controller.
    if leader_epoch > state.leader_epoch || partition_epoch > state.partition_epoch {
        return Err(RejectionReason::NewerMetadata);
    }
    if leader_epoch < state.leader_epoch {
        return Err(RejectionReason::StaleLeaderEpoch { proposed: leader_epoch, current: state.leader_epoch });
    }
    if state.leader != Some(sender) {
        return Err(RejectionReason::Invalid);
    }
    if partition_epoch < state.partition_epoch {
        return Err(RejectionReason::StalePartitionEpoch { proposed: partition_epoch, current: state.partition_epoch });
    }
    let proposed = proposed_isr(proposal);
    let isr: Vec<BrokerId> = proposed.iter().map(|member| BrokerId::from(member.broker_id)).collect();
    let duplicate = isr.iter().enumerate().any(|(at, member)| isr[..at].contains(member));
    let non_replica = isr.iter().any(|member| !state.replicas.contains(member));
    // The leader check also rejects an empty ISR.
    if duplicate || non_replica || !isr.contains(&sender) {
        return Err(RejectionReason::Invalid);
    }
    let recovery = LeaderRecoveryState::from_code(proposal.leader_recovery_state).ok_or(RejectionReason::Invalid)?;
    if recovery == LeaderRecoveryState::Recovering
        && (isr.len() > 1 || state.leader_recovery_state == LeaderRecoveryState::Recovered)
    {
        return Err(RejectionReason::Invalid);
    }
    for member in &proposed {
        check_eligible(image, state, member)
            .map_err(|why| RejectionReason::Ineligible(member.broker_id.into(), why))?;
    }
    Ok((isr, recovery))
}

/// Returns the proposed ISR. It has broker epochs from version 3 on, and -1 before.
fn proposed_isr(proposal: &PartitionData) -> Vec<BrokerState> {
    let without_epoch = |id: &WireBrokerId| BrokerState::default().with_broker_id(*id).with_broker_epoch(-1);
    if proposal.new_isr_with_epochs.is_empty() {
        proposal.new_isr.iter().map(without_epoch).collect()
    } else {
        proposal.new_isr_with_epochs.clone()
    }
}

/// Checks that a replica may be in the ISR: its broker is registered, unfenced, not shutting down and has the
/// broker epoch that the leader saw (KIP-841, KIP-903), and its log directory is online (KIP-858).
#[mutant("fenced-joins-isr", broker.is_active() => true)]
#[mutant("stale-broker-epoch", same_epoch => true)]
fn check_eligible(image: &Image, state: &PartitionImage, member: &BrokerState) -> Result<(), Ineligibility> {
    let broker_id = BrokerId::from(member.broker_id);
    let broker = image.broker(broker_id).ok_or(Ineligibility::Unregistered)?;
    let proposed = BrokerEpoch(member.broker_epoch);
    let same_epoch = proposed == BrokerEpoch::UNKNOWN || proposed == broker.epoch;
    match (broker.is_active(), same_epoch, image.is_online(state, broker_id)) {
        (false, _, _) if broker.fenced => Err(Ineligibility::Fenced),
        (false, _, _) => Err(Ineligibility::ShuttingDown),
        (true, false, _) => Err(Ineligibility::OtherIncarnation { proposed, registered: broker.epoch }),
        (true, true, false) => Err(Ineligibility::DirectoryOffline),
        (true, true, true) => Ok(()),
    }
}
