//! Tests of the kinds and the causes that decisions report.

use crate::control::fixture::{EXPIRED, Fixture, TIMEOUT};
use crate::control::operations::BalanceLeaders;
use metadata::event::{ChangeCause, ClusterChange, FencingReason, PartitionChangeKind, RestartKind};
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, PartitionIndex};
use protocol::internal::CleanShutdownProof;
use protocol::messages::AssignReplicasToDirsRequest;
use protocol::messages::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
use uuid::Uuid;

const ONE: BrokerId = BrokerId(1);

/// Returns the kind and the cause of each partition change of the last decision.
fn reported(fixture: &Fixture) -> Vec<(PartitionChangeKind, ChangeCause)> {
    fixture.changes.partitions.iter().map(|change| (change.kind, change.cause)).collect()
}

fn propose(fixture: &mut Fixture, leader: i32, isr: &[i32]) {
    let proposal = fixture.isr_proposal("orders", isr);
    assert_eq!(fixture.alter_as(leader, proposal), ErrorCode::None);
}

#[test]
fn failover_and_return_report_each_change_once_with_its_cause() {
    let mut fixture = Fixture::with_brokers(&[], 3);
    fixture.topic("orders", &[&[1, 2, 3], &[2, 1, 3]], &[]);
    fixture.topic("single", &[&[1], &[2]], &[]);
    assert!(reported(&fixture).is_empty());

    fixture.fence(1);
    let fenced = ChangeCause::Fenced(ONE, EXPIRED);
    let kinds = [PartitionChangeKind::Election, PartitionChangeKind::IsrShrink, PartitionChangeKind::Offline];
    assert_eq!(fixture.changes.cluster, [ClusterChange::Fenced(ONE, EXPIRED)]);
    assert_eq!(reported(&fixture), kinds.map(|kind| (kind, fenced)));
    let election = &fixture.changes.partitions[0];
    assert_eq!((election.previous_leader, election.leader), (Some(ONE), Some(BrokerId(2))));
    assert_eq!(election.leader_epoch, fixture.partition("orders").leader_epoch);
    assert_eq!(election.left, [ONE]);
    fixture.fence(1);
    assert!(fixture.changes.cluster.is_empty());

    fixture.send_heartbeat(1);
    assert_eq!(fixture.changes.cluster, [ClusterChange::Unfenced(ONE)]);
    assert_eq!(reported(&fixture), [(PartitionChangeKind::Election, ChangeCause::Unfenced(ONE))]);
    propose(&mut fixture, 2, &[2, 3, 1]);
    assert_eq!(reported(&fixture), [(PartitionChangeKind::IsrExpansion, ChangeCause::FollowerCaughtUp)]);
    fixture.decide(BalanceLeaders);
    assert_eq!(reported(&fixture), [(PartitionChangeKind::Election, ChangeCause::LeaderBalance)]);
    propose(&mut fixture, 1, &[1]);
    assert_eq!(reported(&fixture), [(PartitionChangeKind::IsrShrink, ChangeCause::FollowerBehind)]);
    assert_eq!(fixture.changes.partitions[0].left.len(), 2);
}

/// Returns the text of the only partition change of the last decision.
fn text(fixture: &Fixture) -> String {
    assert_eq!(fixture.changes.partitions.len(), 1, "{:?}", fixture.changes.partitions);
    fixture.changes.partitions[0].to_string()
}

#[test]
fn texts_say_why_election_is_needed_and_which_replicas_qualify() {
    let mut fixture = Fixture::with_brokers(&[], 3);
    fixture.topic("orders", &[&[1, 2, 3]], &[("min.insync.replicas", "2")]);
    fixture.fence(1);
    assert_eq!(
        text(&fixture),
        "elects broker 2 as leader in epoch 1, the first replica in the ISR 2,3: broker 1 is fenced"
    );
    assert_eq!(fixture.changes.partitions[0].partition_epoch, fixture.partition("orders").partition_epoch);
    fixture.fence(3);
    assert_eq!(
        text(&fixture),
        "shrinks the ISR to 2: broker 3 is fenced; the ISR is below min.insync.replicas, and the ELR is 3"
    );
    fixture.fence(2);
    assert_eq!(
        text(&fixture),
        "finds no leader: broker 2 is fenced; the ISR is empty, and no replica of the ELR 2,3 is available"
    );
    fixture.restart(2, 2, None);
    assert!(text(&fixture).starts_with("removes 2 from the ELR: broker 2 has restarted after an unclean shutdown"));
    fixture.send_heartbeat(3);
    assert!(text(&fixture).starts_with("elects broker 3 as leader in epoch 3, from the ELR: broker 3 is unfenced"));
}

#[test]
fn rejection_names_ineligible_member() {
    let mut fixture = Fixture::with_brokers(&[], 2);
    fixture.topic("orders", &[&[1, 2]], &[]);
    fixture.fence(2);
    let proposal = fixture.isr_proposal("orders", &[1, 2]);
    assert_eq!(fixture.alter_as(1, proposal), ErrorCode::IneligibleReplica);
    let texts: Vec<String> = fixture.changes.rejections.iter().map(ToString::to_string).collect();
    assert_eq!(texts, ["rejects the ISR 1,2 that broker 1 proposes: broker 2 is fenced"]);
}

#[test]
fn registration_reports_how_previous_incarnation_ended() {
    let mut fixture = Fixture::with_brokers(&[], 1);
    fixture.request_shutdown(1);
    assert_eq!(fixture.changes.cluster, [ClusterChange::Fenced(ONE, FencingReason::Shutdown)]);
    let clean_epoch = fixture.epoch(1);
    fixture.restart(1, 2, Some(clean_epoch));
    assert_eq!(fixture.changes.cluster, [ClusterChange::Registered(ONE, Some(RestartKind::CleanShutdown))]);
    fixture.restart(1, 3, None);
    assert_eq!(fixture.changes.cluster, [ClusterChange::Registered(ONE, Some(RestartKind::UncleanShutdown))]);
}

/// Crashes three replicas of the ISR, and lets those in `returning` report their logs.
fn crash_all(configs: &[(&str, &str)], returning: &[i32]) -> Fixture {
    let mut fixture = Fixture::with_brokers(&[("min.insync.replicas", "3")], 3);
    fixture.topic("orders", &[&[1, 2, 3]], configs);
    for id in 1..=3 {
        fixture.restart(id, 2, None);
    }
    for id in returning {
        fixture.send_heartbeat(*id);
    }
    for id in returning {
        fixture.report_log_end(*id, "orders", (0, i64::from(*id)));
    }
    fixture
}

#[test]
fn recovery_is_unclean_only_when_member_was_not_compared() {
    let aggressive = [("unclean.leader.election.enable", "true")];
    let recovery = [(PartitionChangeKind::Recovery, ChangeCause::AllMembersCompared)];
    let unclean = [(PartitionChangeKind::UncleanElection, ChangeCause::MemberMissing)];
    assert_eq!(reported(&crash_all(&[], &[1, 2, 3])), recovery);
    assert_eq!(reported(&crash_all(&aggressive, &[1, 2, 3])), recovery);
    assert_eq!(reported(&crash_all(&aggressive, &[1, 2])), unclean);
    assert!(text(&crash_all(&aggressive, &[1, 2])).contains("most complete log (broker 1 ends at offset 1"));

    let mut unregistered = crash_all(&[], &[1, 2]);
    assert_eq!(unregistered.unregister(3), ErrorCode::None);
    unregistered.report_log_end(1, "orders", (0, 1));
    assert_eq!(reported(&unregistered), unclean);

    let mut damaged = crash_all(&[], &[1, 2]);
    let (tp, _) = damaged.image.partitions().next().unwrap();
    damaged.send_heartbeat(3);
    damaged.report_damage(3, tp);
    assert_eq!(reported(&damaged), unclean);
}

#[test]
fn only_replica_is_not_elected_when_its_disk_was_replaced() {
    let mut fixture = Fixture::with_brokers(&[], 1);
    fixture.topic("orders", &[&[1]], &[]);
    fixture.restart(1, 2, None);
    fixture.send_heartbeat(1);
    assert_eq!(reported(&fixture), [(PartitionChangeKind::Recovery, ChangeCause::Unfenced(ONE))]);

    let new_disk = Uuid::from_u128(2_000);
    fixture.fence(1);
    fixture.wait(TIMEOUT);
    fixture.decide(fixture.registration(1, 3, None).with_log_dirs(vec![new_disk]));
    assert_eq!(fixture.changes.cluster, [ClusterChange::Registered(ONE, Some(RestartKind::LostDirectory))]);
    fixture.send_heartbeat(1);
    let topic_id = fixture.image.topic_by_name("orders").unwrap().id.0;
    let topic = TopicData::default().with_topic_id(topic_id).with_partitions(vec![PartitionData::default()]);
    let request = AssignReplicasToDirsRequest::default()
        .with_broker_id(1.into())
        .with_broker_epoch(fixture.epoch(1))
        .with_directories(vec![DirectoryData::default().with_id(new_disk).with_topics(vec![topic])]);
    fixture.decide(request);
    let (_, state) = fixture.image.partitions().next().unwrap();
    assert_eq!((state.leader, &state.last_known_elr[..]), (None, &[][..]));
}

#[test]
fn election_of_only_replica_is_unclean_when_it_has_lost_records_since_clean_shutdown() {
    let mut fixture = Fixture::with_brokers(&[], 1);
    fixture.topic("orders", &[&[1]], &[]);
    fixture.topic("intact", &[&[1]], &[]);
    let broker_epoch = BrokerEpoch(fixture.epoch(1));
    fixture.fence(1);
    fixture.wait(TIMEOUT);

    let mut request = fixture.registration(1, 2, None);
    let corrupt_logs = vec![("orders".to_owned(), PartitionIndex(0))];
    CleanShutdownProof { broker_epoch, corrupt_logs }.add_to(&mut request);
    fixture.decide(request);
    assert_eq!(reported(&fixture), [(PartitionChangeKind::UncleanElection, ChangeCause::LogDamaged(ONE))]);
}
