//! Tests of partition reassignment.

use super::*;
use crate::control::fixture::Fixture;
use protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;

const DONE: (ErrorCode, String) = (ErrorCode::None, String::new());

/// Creates six brokers and one partition with replicas on the first three.
fn orders(configs: &[(&str, &str)]) -> Fixture {
    let mut fixture = Fixture::with_brokers(&[("min.insync.replicas", "2")], 6);
    fixture.topic("orders", &[&[1, 2, 3]], configs);
    fixture
}

fn shown(fixture: &Fixture) -> String {
    crate::control::fixture::line(fixture.partition("orders"))
}

fn listed(fixture: &mut Fixture, topics: Option<Vec<ListPartitionReassignmentsTopics>>) -> String {
    let request = ListPartitionReassignmentsRequest::default().with_topics(topics);
    let response = fixture.decide(request);
    let ids = |ids: &[WireBrokerId]| ids.iter().map(|id| id.0.to_string()).collect::<Vec<_>>().join(",");
    let lines = response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| {
            let adding = ids(&partition.adding_replicas);
            let removing = ids(&partition.removing_replicas);
            let name = &topic.name;
            let index = partition.partition_index;
            let replicas = ids(&partition.replicas);
            format!("{}-{index} replicas {replicas} adding {adding} removing {removing}", name.as_str())
        })
    });
    lines.collect::<Vec<_>>().join("\n")
}

#[test]
fn reassignment_completes_when_all_target_replicas_are_in_isr() {
    let mut fixture = orders(&[]);
    assert_eq!(fixture.reassign("orders", Some(&[4, 5, 3]), true), DONE);
    insta::assert_snapshot!(shown(&fixture), @"leader 1 epoch 0  isr 1,2,3  replicas 4,5,3,1,2  adding 4,5  removing 1,2");
    insta::assert_snapshot!(listed(&mut fixture, None), @"orders-0 replicas 4,5,3,1,2 adding 4,5 removing 1,2");
    fixture.isr("orders", &[1, 2, 3, 4]);
    assert!(fixture.partition("orders").is_reassigning(), "broker 5 is not in the ISR");
    let proposal = fixture.isr_proposal("orders", &[1, 2, 3, 4, 5]);
    assert_eq!(fixture.alter_as(1, proposal), ErrorCode::NewLeaderElected, "broker 1 is no longer the leader");
    insta::assert_snapshot!(shown(&fixture), @"leader 4 epoch 1  isr 3,4,5");
    let replicas = &fixture.partition("orders").replicas;
    assert_eq!(*replicas, [BrokerId(4), BrokerId(5), BrokerId(3)]);
    assert_eq!(listed(&mut fixture, None), "");
}

#[test]
fn reassignment_bumps_leader_epoch_when_leader_stays() {
    let mut fixture = orders(&[]);
    assert_eq!(fixture.reassign("orders", Some(&[1, 4]), true), DONE);
    fixture.isr("orders", &[1, 2, 3, 4]);
    insta::assert_snapshot!(shown(&fixture), @"leader 1 epoch 1  isr 1,4");
    assert_eq!(fixture.partition("orders").replicas, [BrokerId(1), BrokerId(4)]);
}

#[test]
fn reassignment_completes_immediately_when_reordering_or_removing_replicas() {
    let mut fixture = orders(&[]);
    assert_eq!(fixture.reassign("orders", Some(&[3, 2, 1]), true), DONE);
    insta::assert_snapshot!(shown(&fixture), @"leader 1 epoch 0  isr 1,2,3");
    assert_eq!(fixture.partition("orders").preferred_leader(), Some(BrokerId(3)));
    assert_eq!(fixture.reassign("orders", Some(&[3, 2]), true), DONE);
    insta::assert_snapshot!(shown(&fixture), @"leader 3 epoch 1  isr 2,3");
    assert_eq!(fixture.reassign("orders", Some(&[3, 2]), true), DONE);
    assert!(fixture.records.is_empty(), "the assignment already equals the target");
}

#[test]
fn cancellation_reverts_assignment_and_fails_without_reassignment() {
    let mut fixture = orders(&[]);
    let none = (ErrorCode::NoReassignmentInProgress, "No partition reassignment is in progress.".to_owned());
    assert_eq!(fixture.reassign("orders", None, true), none);
    fixture.reassign("orders", Some(&[4, 5, 6]), true);
    fixture.isr("orders", &[1, 2, 3, 4]);
    assert_eq!(fixture.reassign("orders", None, true), DONE);
    insta::assert_snapshot!(shown(&fixture), @"leader 1 epoch 1  isr 1,2,3");
    assert_eq!(fixture.partition("orders").replicas, [BrokerId(1), BrokerId(2), BrokerId(3)]);
    assert_eq!(fixture.reassign("orders", None, true), none);
}

#[test]
fn cancellation_needs_unclean_election_when_isr_has_only_adding_replicas() {
    let broken = |configs: &[(&str, &str)]| {
        let mut fixture = orders(configs);
        fixture.reassign("orders", Some(&[4, 5, 6]), true);
        fixture.isr("orders", &[1, 2, 3, 4, 5]);
        for id in [1, 2, 3] {
            fixture.fence(id);
        }
        for id in [1, 2, 3] {
            fixture.send_heartbeat(id);
        }
        fixture
    };
    let mut fixture = broken(&[]);
    insta::assert_snapshot!(shown(&fixture), @"leader 4 epoch 1  isr 4,5  replicas 4,5,6,1,2,3  adding 4,5,6  removing 1,2,3");
    let (code, why) = fixture.reassign("orders", None, true);
    assert_eq!(code, ErrorCode::InvalidReplicaAssignment);
    insta::assert_snapshot!(why, @"Unable to revert partition assignment for orders:0 because it would require an unclean leader election.");
    let mut fixture = broken(&[("unclean.leader.election.enable", "true")]);
    assert_eq!(fixture.reassign("orders", None, true), DONE);
    insta::assert_snapshot!(shown(&fixture), @"leader 1 epoch 2  isr 1  recovering");
}

#[test]
fn cancellation_fails_when_only_original_replica_is_out_of_sync() {
    let mut fixture = Fixture::with_brokers(&[], 3);
    fixture.topic("orders", &[&[1]], &[]);
    fixture.reassign("orders", Some(&[1, 2, 3]), true);
    fixture.isr("orders", &[1, 2]);
    fixture.fence(1);
    fixture.send_heartbeat(1);
    assert_eq!(fixture.reassign("orders", None, true).0, ErrorCode::InvalidReplicaAssignment);
}

#[test]
fn cancellation_fails_when_elr_has_only_adding_replica() {
    let mut fixture = Fixture::with_brokers(&[("min.insync.replicas", "2")], 4);
    fixture.topic("orders", &[&[1, 2]], &[]);
    fixture.reassign("orders", Some(&[3, 4]), true);
    fixture.isr("orders", &[1, 3]);
    fixture.fence(3);
    fixture.fence(1);
    fixture.restart(1, 2, None);
    assert_eq!(fixture.partition("orders").elr, [BrokerId(3)]);
    assert_eq!(fixture.reassign("orders", None, true).0, ErrorCode::InvalidReplicaAssignment);
}

#[test]
fn reassignment_accepts_new_target_before_completion() {
    let mut fixture = orders(&[]);
    fixture.reassign("orders", Some(&[1, 2, 4]), true);
    fixture.isr("orders", &[1, 2, 3]);
    assert_eq!(fixture.reassign("orders", Some(&[1, 4, 5]), true), DONE);
    insta::assert_snapshot!(shown(&fixture), @"leader 1 epoch 0  isr 1,2,3  replicas 1,4,5,2,3  adding 4,5  removing 2,3");
    assert_eq!(fixture.reassign("orders", Some(&[1, 2, 3]), true), DONE);
    insta::assert_snapshot!(shown(&fixture), @"leader 1 epoch 1  isr 1,2,3");
    assert_eq!(fixture.partition("orders").replicas, [BrokerId(1), BrokerId(2), BrokerId(3)]);
}

#[test]
fn reassignment_rejects_replication_factor_change_when_disallowed() {
    let mut fixture = orders(&[]);
    let (code, why) = fixture.reassign("orders", Some(&[1, 2]), false);
    assert_eq!((code, &*why), (ErrorCode::InvalidReplicationFactor, "The replication factor is changed from 3 to 2"));
    assert_eq!(fixture.reassign("orders", Some(&[4, 5, 6]), false), DONE);
    assert_eq!(fixture.reassign("orders", Some(&[1, 5]), false).0, ErrorCode::InvalidReplicationFactor);
    assert_eq!(fixture.reassign("orders", Some(&[1, 5, 6]), false), DONE);
}

#[test]
fn reassignment_rejects_invalid_replicas_and_unknown_topic() {
    let mut fixture = orders(&[]);
    fixture.topic("audit", &[&[1]], &[]);
    let mut rejection = |replicas: &[i32]| {
        let (code, why) = fixture.reassign("orders", Some(replicas), true);
        format!("{code} {why}\n")
    };
    let rejection = [rejection(&[]), rejection(&[1, 1]), rejection(&[1, 9])].concat();
    insta::assert_snapshot!(rejection, @"
    INVALID_REPLICA_ASSIGNMENT The manual partition assignment includes an empty replica list.
    INVALID_REPLICA_ASSIGNMENT The manual partition assignment includes the broker 1 more than once.
    INVALID_REPLICA_ASSIGNMENT The manual partition assignment includes broker 9, but no such broker is registered.
    ");
    assert!(fixture.records.is_empty());
    let gone = ReassignablePartition::default().with_partition_index(0).with_replicas(None);
    let topic = protocol::messages::alter_partition_reassignments_request::ReassignableTopic::default()
        .with_name(topic_name("gone"))
        .with_partitions(vec![gone]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    let response = fixture.decide(request);
    let code = response.responses[0].partitions[0].error_code;
    assert_eq!(ErrorCode::from_code(code), Some(ErrorCode::UnknownTopicOrPartition));
}

#[test]
fn list_reassignments_returns_only_requested_partitions() {
    let mut fixture = orders(&[]);
    fixture.topic("audit", &[&[1]], &[]);
    fixture.reassign("audit", Some(&[2]), true);
    fixture.reassign("orders", Some(&[1, 2, 4]), true);
    let topic = |name: &str, partitions: &[i32]| {
        ListPartitionReassignmentsTopics::default()
            .with_name(topic_name(name))
            .with_partition_indexes(partitions.to_vec())
    };
    let named = vec![topic("orders", &[0, 1]), topic("audit", &[7]), topic("gone", &[0])];
    assert_eq!(listed(&mut fixture, Some(named)), "orders-0 replicas 1,2,4,3 adding 4 removing 3");
    assert_eq!(listed(&mut fixture, None).lines().count(), 2);
}

#[test]
fn reassignment_completes_when_it_only_adds_replicas() {
    let mut fixture = orders(&[]);
    fixture.reassign("orders", Some(&[1, 2, 3, 4]), true);
    fixture.isr("orders", &[1, 2, 3, 4]);
    assert_eq!(shown(&fixture), "leader 1 epoch 0  isr 1,2,3,4");
}

#[test]
fn reassignment_completes_when_last_target_replica_is_elected_from_elr() {
    let mut fixture = orders(&[]);
    [3, 2, 1].into_iter().for_each(|id| fixture.fence(id));
    fixture.reassign("orders", Some(&[2]), true);
    fixture.send_heartbeat(2);
    assert_eq!(shown(&fixture), "leader 2 epoch 2  isr 2");
}

#[test]
fn reassignment_sorts_adding_and_removing_replicas_by_id() {
    let mut fixture = orders(&[]);
    fixture.reassign("orders", Some(&[3, 2, 1]), true);
    fixture.reassign("orders", Some(&[5, 4]), true);
    assert_eq!(listed(&mut fixture, None), "orders-0 replicas 5,4,1,2,3 adding 4,5 removing 1,2,3");
}

#[test]
fn reassignment_starts_without_election_when_partition_awaits_unclean_recovery() {
    let mut fixture = orders(&[("unclean.leader.election.enable", "true")]);
    (1..=3).for_each(|id| fixture.restart(id, 2, None));
    assert_eq!(fixture.reassign("orders", Some(&[4]), true), DONE);
    assert_eq!(fixture.partition("orders").leader, None);
}

#[test]
fn cancellation_with_originals_in_elr_succeeds_only_when_partition_is_already_leaderless() {
    let mut fixture = orders(&[]);
    fixture.reassign("orders", Some(&[4, 5]), true);
    fixture.isr("orders", &[1, 4]);
    fixture.fence(1);
    assert_eq!(fixture.reassign("orders", None, true).0, ErrorCode::InvalidReplicaAssignment, "broker 4 leads");
    fixture.fence(4);
    assert_eq!(fixture.reassign("orders", None, true), DONE);
    assert_eq!(fixture.partition("orders").elr, [BrokerId(1)]);
}

#[test]
fn reassignment_to_one_machine_completes_when_leader_reports_sync() {
    let mut fixture = Fixture::new(&[]);
    for (id, machine) in [(1, "a"), (2, "a"), (3, "b")] {
        let mut request = fixture.registration(id, 1, None);
        let (name, range) = metadata::image::Machine::new(Some(machine), "", false).features().remove(0);
        let feature = protocol::messages::broker_registration_request::Feature::default().with_name(name.into());
        request.features.push(feature.with_max_supported_version(range.max));
        fixture.decide(request);
        fixture.send_heartbeat(id);
    }
    fixture.topic("orders", &[&[1, 2, 3]], &[]);
    fixture.topic("payments", &[&[1, 2, 3]], &[]);

    assert_eq!(fixture.reassign("payments", Some(&[1, 3]), true), DONE);
    assert!(!fixture.partition("payments").is_reassigning(), "the target spans two machines");

    assert_eq!(fixture.reassign("orders", Some(&[1, 2]), true), DONE);
    insta::assert_snapshot!(shown(&fixture), @"leader 1 epoch 0  isr 1,2,3  replicas 1,2,3  removing 3");
    fixture.isr("orders", &[1, 2, 3]);
    insta::assert_snapshot!(shown(&fixture), @"leader 1 epoch 1  isr 1,2");
}
