use super::*;
use crate::invariants::fixture::{Fixture, assert_violation, messages};
use bytes::Bytes;
use protocol::{
    api::Plane,
    frame::LENGTH_BYTES,
    messages::{
        DescribeQuorumResponse, EnvelopeRequest, EnvelopeResponse, RemoveRaftVoterResponse, WireBrokerId,
        describe_quorum_response::{PartitionData, TopicData},
    },
};
use uuid::Uuid;

type Messages = (Bytes, Option<Bytes>);

fn directory(id: i32) -> Uuid {
    Uuid::from_u128(100 + id as u128)
}

fn members(voters: &[i32], observers: &[i32]) -> QuorumMembers {
    let keys = |ids: &[i32]| ids.iter().map(|id| (BrokerId(*id), DirectoryId(directory(*id)))).collect();
    QuorumMembers { voters: keys(voters), observers: keys(observers) }
}

fn commit(fixture: Fixture, index: u64, voters: &[i32], observers: &[i32]) -> Fixture {
    let members = Some(members(voters, observers));
    fixture.controller(1, ControllerEvent::EntryApplied { entry: RaftEntryId { term: 1, index }, members })
}

fn quorum() -> Fixture {
    commit(Fixture::new(INVARIANT).with_controllers(&[1, 2, 3]), 0, &[1, 2, 3], &[])
}

fn removal(id: i32, directory: Uuid, answer: ErrorCode) -> Messages {
    let request = RemoveRaftVoterRequest::default().with_cluster_id(None).with_voter_id(id);
    let response = RemoveRaftVoterResponse::default().with_error_code(answer.code());
    messages(0, &request.with_voter_directory_id(directory), Some(response))
}

fn without_change(messages: Messages) -> Result<(), String> {
    quorum().receive(1, 0, Plane::Controller, &messages).complete(1, &messages).verdict
}

fn with_third_removed(messages: Messages) -> Result<(), String> {
    let waiting = quorum().receive(1, 0, Plane::Controller, &messages).suspend(1);
    commit(waiting, 1, &[1, 2], &[3]).resume(1, 0).complete(1, &messages).verdict
}

#[test]
fn removal_is_confirmed_only_when_it_is_committed() {
    assert_eq!(with_third_removed(removal(3, directory(3), ErrorCode::None)), Ok(()));
    assert_violation(without_change(removal(3, directory(3), ErrorCode::None)), "without committing it");
    assert_violation(with_third_removed(removal(3, directory(3), ErrorCode::VoterNotFound)), "but has committed it");
}

#[test]
fn refusal_needs_its_reason() {
    assert_eq!(without_change(removal(3, directory(9), ErrorCode::VoterNotFound)), Ok(()));
    assert_violation(without_change(removal(3, directory(3), ErrorCode::VoterNotFound)), "without a reason");
    assert_violation(without_change(removal(3, Uuid::nil(), ErrorCode::VoterNotFound)), "instead of INVALID_REQUEST");
}

#[test]
fn request_in_envelope_is_judged() {
    let (request, response) = removal(3, directory(3), ErrorCode::None);
    let envelope = EnvelopeRequest::default().with_request_data(request.slice(LENGTH_BYTES..));
    let response = EnvelopeResponse::default().with_response_data(response);
    assert_violation(without_change(messages(0, &envelope, Some(response))), "without committing it");
}

#[test]
fn change_needs_request_for_that_directory() {
    assert_violation(with_third_removed(removal(3, directory(9), ErrorCode::None)), "which no request asks for");

    let joining = quorum().controller(3, ControllerEvent::JoinRequested { directory_id: DirectoryId(directory(9)) });
    assert_eq!(commit(joining, 1, &[1, 2], &[3]).verdict, Ok(()));
}

#[test]
fn change_needs_live_majority_of_new_voters() {
    let appended = |crashed| {
        let reason = metadata::event::ActivationReason::NoLeader;
        let leading = quorum().controller(1, ControllerEvent::Activated { term: 1, reason });
        let faulty = leading.inject(ClusterEvent::Crashed { broker: crashed, power: false }).wait(1);
        let waiting = faulty.receive(1, 0, Plane::Controller, &removal(3, directory(3), ErrorCode::None)).suspend(1);
        let entry = RaftEntryId { term: 1, index: 1 };
        waiting.controller(1, ControllerEvent::MembersAppended { entry, members: members(&[1, 2], &[3]) }).verdict
    };
    assert_eq!(appended(3), Ok(()));
    assert_violation(appended(2), "have no majority without 2");
}

#[test]
fn removed_voter_joins_again_only_after_restart() {
    let removed = || {
        let waiting = quorum().wait(60).receive(1, 0, Plane::Controller, &removal(3, directory(3), ErrorCode::None));
        commit(waiting.suspend(1), 1, &[1, 2], &[3])
    };
    let join = || ControllerEvent::JoinRequested { directory_id: DirectoryId(directory(3)) };
    assert_violation(removed().controller(3, join()).verdict, "although it was removed");
    assert_eq!(removed().inject(ClusterEvent::Started { broker: 3 }).controller(3, join()).verdict, Ok(()));
}

#[test]
fn dynamic_quorum_starts_with_configured_voters() {
    let fixture = Fixture::new(INVARIANT).with_controllers(&[1, 2, 3]);
    assert_violation(commit(fixture, 7, &[1, 2], &[]).verdict, "other voters than configured");
}

#[test]
fn description_has_leader_and_logged_voters() {
    let describe = |term, voters: &[i32]| {
        let voters = voters.iter().map(|id| ReplicaState::default().with_replica_id(WireBrokerId(*id)));
        let partition = PartitionData::default().with_leader_id(WireBrokerId(1)).with_leader_epoch(term);
        let topic = TopicData::default().with_partitions(vec![partition.with_current_voters(voters.collect())]);
        let response = DescribeQuorumResponse::default().with_topics(vec![topic]);
        without_change(messages(1, &DescribeQuorumRequest::default(), Some(response)))
    };
    assert_eq!(describe(1, &[1, 2, 3]), Ok(()));
    assert_violation(describe(2, &[1, 2, 3]), "instead of 1 in term 1");
    assert_violation(describe(1, &[1, 2]), "but its log lists");
}

#[test]
fn description_has_no_other_observers_than_brokers_that_are_no_members() {
    let describe = |observer: i32| {
        let replica = |id| ReplicaState::default().with_replica_id(WireBrokerId(id));
        let partition = PartitionData::default()
            .with_leader_id(WireBrokerId(1))
            .with_leader_epoch(1)
            .with_current_voters([1, 2, 3].map(replica).into())
            .with_observers(vec![replica(observer)]);
        let topic = TopicData::default().with_partitions(vec![partition]);
        let response = DescribeQuorumResponse::default().with_topics(vec![topic]);
        let messages = messages(1, &DescribeQuorumRequest::default(), Some(response));

        let register = crate::invariants::fixture::register;
        let cluster = quorum().record(register(3)).record(register(4));
        cluster.receive(1, 0, Plane::Controller, &messages).complete(1, &messages).verdict
    };
    assert_eq!(describe(4), Ok(()));
    assert_violation(describe(3), "but its log lists");
    assert_violation(describe(5), "but its log lists");
}
