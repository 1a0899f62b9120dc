//! Tests of leader election, ELR maintenance and the records of partition changes.

use super::*;
use crate::control::fixture::line;
use crate::control::operations::{CreateTopics, Operation};
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::{CreateTopicsRequest, topic_name};

fn draft(fixture: &Fixture) -> MetadataDraft<'_> {
    MetadataDraft::new(&fixture.image, &fixture.control.config.properties)
}

/// Returns the only partition of an image.
fn only(image: &Image) -> (TopicPartition, &PartitionImage) {
    image.partitions().next().unwrap()
}

/// Creates three brokers and a partition with a minimum ISR of two, then fences these brokers in turn.
fn with_fenced(replicas: &[i32], fenced: &[i32]) -> Fixture {
    let mut fixture = Fixture::with_brokers(MIN_2, 3);
    fixture.topic("orders", &[replicas], &[]);
    fenced.iter().for_each(|id| fixture.fence(*id));
    fixture
}

#[test]
fn unclean_recovery_elects_only_acceptable_replica_and_clears_elr() {
    let fixture = with_fenced(&[1, 2, 3], &[3, 2, 1]);
    let state = fixture.partition("orders");
    let config = draft(&fixture).election_config("orders");
    let image = Image::default();
    let leaderless = "leader none epoch 1  elr 1,2";
    for (chosen, active, expected) in
        [(3, 3, "leader 3 epoch 1  isr 3  recovering"), (2, 3, leaderless), (4, 4, leaderless)]
    {
        let acceptable = |replica| replica == BrokerId(active);
        let mut change = ChangeBuilder::new(&image, state, config, &acceptable);
        change.election = Election::Recovery(BrokerId(chosen));
        assert_eq!(line(&change.build()), expected, "broker {chosen} is chosen");
    }
}

#[test]
fn elr_is_cleared_when_isr_meets_lowered_min_isr() {
    // Broker 1 is still the leader, or is elected from the ELR.
    for fenced in [&[2][..], &[2, 1]] {
        let fixture = with_fenced(&[1, 2], fenced);
        let mut draft = draft(&fixture);
        let resource = ConfigResource::Topic("orders".into());
        draft.push(Record::Config { resource, name: "min.insync.replicas".into(), value: Some("1".into()) });
        update_elrs(&mut draft);
        fixture.heartbeat_request(1).decide(&fixture.control, &mut draft, fixture.now);
        let (_, state) = only(draft.image());
        assert_eq!((&*state.isr, &*state.elr), (&[BrokerId(1)][..], &[][..]), "fenced: {fenced:?}");
    }
}

#[test]
fn change_record_is_written_when_only_one_list_differs() {
    let fixture = with_fenced(&[1, 2], &[]);
    let (tp, old) = only(&fixture.image);
    for new in [
        PartitionImage { last_known_elr: vec![BrokerId(2)], ..old.clone() },
        PartitionImage { adding_replicas: vec![BrokerId(2)], ..old.clone() },
        PartitionImage { removing_replicas: vec![BrokerId(2)], ..old.clone() },
    ] {
        assert!(change_record(tp, old, &new).is_some(), "{new:?}");
    }
}

#[test]
fn election_is_unclean_only_when_recovering_leader_is_outside_isr_and_elr() {
    use LeaderRecoveryState::{Recovered, Recovering};
    let fixture = with_fenced(&[1, 2, 3], &[3, 2]);
    let (tp, state) = only(&fixture.image);
    let before = PartitionImage { leader: None, ..state.clone() };
    assert_eq!(line(&before), "leader none epoch 0  isr 1  elr 2");
    for (leader, leader_recovery_state, is_unclean) in
        [(1, Recovering, false), (2, Recovering, false), (3, Recovering, true), (3, Recovered, false)]
    {
        let after = PartitionImage { leader: Some(BrokerId(leader)), leader_recovery_state, ..before.clone() };
        let record = change_record(tp, &before, &after).unwrap();
        assert_eq!(before.unclean_leader(&record).is_some(), is_unclean, "{record:?}");
    }
}

#[test]
fn corrupt_leader_is_replaced_only_by_another_active_replica() {
    for (fixture, expected) in [
        (with_fenced(&[1, 2], &[]), "leader 2 epoch 1  isr 2  last 1"),
        (with_fenced(&[1, 2], &[2]), "leader none epoch 1  elr 2  last 1"),
        (with_fenced(&[1], &[]), "leader none epoch 1  last 1"),
    ] {
        let mut draft = draft(&fixture);
        remove_corrupt(&mut draft, BrokerId(1), &[("orders".into(), PartitionIndex(0))]);
        assert_eq!(line(only(draft.image()).1), expected);
    }
}

#[test]
fn partition_in_recovery_is_unchanged_by_leader_balancing_and_removal_of_other_broker() {
    let fixture = with_fenced(&[1], &[]);
    let (tp, state) = only(&fixture.image);
    // The state after a metadata restore.
    let in_recovery = PartitionImage { leader: None, isr: Vec::new(), ..state.clone() };
    let mut draft = draft(&fixture);
    draft.push(change_record(tp, state, &in_recovery).unwrap());
    remove_broker(&mut draft, BrokerId(2), RemovalKind::Unclean);
    remove_corrupt(&mut draft, BrokerId(2), &[("orders".into(), PartitionIndex(0))]);
    balance_leaders(&mut draft);
    assert_eq!(draft.into_decision(()).records[1..], []);
}

#[test]
fn leader_balancing_moves_all_leaderships_in_one_round() {
    let fixture = Fixture::with_brokers(&[], 2);
    let mut draft = draft(&fixture);
    let topic = CreatableTopic::default().with_name(topic_name("orders")).with_replication_factor(2);
    let request = CreateTopicsRequest::default().with_topics(vec![topic.with_num_partitions(1_001)]);
    let create = CreateTopics { request, topic_ids: vec![TopicId(uuid::Uuid::from_u128(1))], placement_seed: 1 };
    create.decide(&fixture.control, &mut draft, fixture.now);
    for (tp, state) in draft.image().clone().partitions() {
        let failed_over = PartitionImage { leader: Some(state.replicas[1]), ..state.clone() };
        draft.push(change_record(tp, state, &failed_over).unwrap());
    }
    for elections in [1_001, 0] {
        let before = draft.len();
        balance_leaders(&mut draft);
        assert_eq!(draft.len() - before, elections);
    }
}
