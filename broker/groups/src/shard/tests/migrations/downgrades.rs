//! Tests of online downgrades: a consumer group becomes a classic group when only classic members remain.

use super::super::heartbeat;
use super::harness::{MigrationFixture, REBALANCE, Reply, SESSION, as_instance, join_request, orders, subscription};
use crate::{consumer::HeartbeatRequest, embedded, migration::MigrationPolicy, record::Record, shard::*};

/// Creates a group of two classic members and the consumer protocol member `new`, each with one partition. Also returns
/// the classic members' ids and the generation.
fn mixed(policy: MigrationPolicy) -> (MigrationFixture, [String; 2], i32) {
    let mut fixture = MigrationFixture::with(MigrationPolicy::Bidirectional);
    let ids = fixture.stable([as_instance(join_request("", &[]), "i1"), join_request("", &[])]);
    let generation = fixture.send(&heartbeat("new", 0)).unwrap().0;
    for id in &ids {
        let instance = (*id == ids[0]).then(|| "i1".into());
        let request = JoinRequest { instance, ..join_request(id, &[]) };
        assert_eq!(fixture.join_now(request), Reply::Joined(generation));
        assert!(matches!(fixture.sync_now(id, generation), Reply::Synced(assigned) if assigned.len() == 1));
    }
    assert!(fixture.send_owned("new", generation, &[]).1.is_some());
    assert_eq!(fixture.status(), (GroupType::Consumer, "Stable"));
    fixture.config.migration = policy;
    fixture.shard.config.migration = policy;
    (fixture, ids, generation)
}

fn leave(fixture: &mut MigrationFixture, member: &str, instance: Option<&str>) -> Result<i32, ErrorCode> {
    let request = HeartbeatRequest { topics: None, instance: instance.map(Into::into), ..heartbeat(member, -1) };
    fixture.send(&request).map(|(epoch, _)| epoch)
}

/// Completes a rebalance of the classic group: both members join and sync.
fn complete_rebalance(fixture: &mut MigrationFixture, ids: &[String; 2]) {
    let generation = fixture.classic().generation().0 + 1;
    let instance = (fixture.classic().to_value().members.iter())
        .find(|member| *member.member == *ids[0])
        .and_then(|member| member.instance.clone());
    let first = fixture.join(JoinRequest { instance, ..join_request(&ids[0], &[]) });
    assert_eq!(fixture.response(first), None);
    let second = fixture.join(join_request(&ids[1], &[]));
    assert_eq!((fixture.reply(first), fixture.reply(second)), (Reply::Joined(generation), Reply::Joined(generation)));
    let leader = fixture.classic().leader().unwrap().to_string();
    let follower = if leader == ids[0] { &ids[1] } else { &ids[0] };
    fixture.sync(follower, generation, &[]);
    assert!(matches!(
        fixture.sync_with(&leader, generation, &[(&leader, &[0, 1]), (follower, &[2])]),
        Reply::Synced(assigned) if assigned == [0, 1]
    ));
    assert_eq!(fixture.status(), (GroupType::Classic, "Stable"));
}

#[test]
fn group_downgrades_when_last_consumer_protocol_member_leaves() {
    let (mut fixture, ids, generation) = mixed(MigrationPolicy::Bidirectional);
    let before = fixture.log.len();
    assert_eq!(leave(&mut fixture, "new", None), Ok(-1));
    assert_eq!(fixture.status(), (GroupType::Classic, "PreparingRebalance"));
    let last = fixture.log.last().unwrap();
    let Record::ClassicGroup { value: Some(value), .. } = last else { panic!("{last:?}") };
    assert_eq!((value.generation.0, value.members.len(), &value.leader), (generation, 2, &None));
    let tombstones = fixture.log[before..fixture.log.len() - 1].iter();
    assert!(tombstones.clone().any(|record| matches!(record, Record::ConsumerGroup { value: None, .. })));
    assert_eq!(tombstones.filter(|record| matches!(record, Record::Member { value: None, .. })).count(), 3);
    // Each member keeps its partition.
    let assigned = |at: usize| embedded::assignment(&value.members[at].assignment, &super::super::Orders).unwrap();
    assert_ne!(assigned(0).partitions, assigned(1).partitions);
    assert!((0..2).all(|at| assigned(at).partitions.values().flatten().count() == 1));
    for id in &ids {
        assert_eq!(fixture.heartbeat(id, generation), Err(ErrorCode::RebalanceInProgress));
    }
    complete_rebalance(&mut fixture, &ids);
    // The group can be upgraded again.
    assert_eq!(fixture.send(&heartbeat("new", 0)).map(|(epoch, _)| epoch), Ok(generation + 2));
    assert_eq!(fixture.status().0, GroupType::Consumer);
}

#[test]
fn group_downgrades_when_last_consumer_protocol_member_expires() {
    let (mut fixture, ids, generation) = mixed(MigrationPolicy::Downgrade);
    for _ in 0..45 {
        fixture.advance(1_000);
        for id in &ids {
            let _ = fixture.heartbeat(id, generation);
        }
    }
    assert_eq!(fixture.status(), (GroupType::Classic, "PreparingRebalance"));
    complete_rebalance(&mut fixture, &ids);
}

#[test]
fn group_does_not_downgrade_on_temporary_leave_of_static_member() {
    let mut fixture = MigrationFixture::new();
    let request = HeartbeatRequest { instance: Some("i".into()), ..heartbeat("m", 0) };
    fixture.send(&request).unwrap();
    let ticket = fixture.join(join_request("", &[]));
    let id = fixture.member(ticket);
    fixture.sync_now(&id, 2);
    let away = HeartbeatRequest { topics: None, instance: Some("i".into()), ..heartbeat("m", -2) };
    assert_eq!(fixture.send(&away).map(|(epoch, _)| epoch), Ok(-2));
    assert_eq!(fixture.status().0, GroupType::Consumer);
    assert_eq!(fixture.leave(&[("", Some("i"))]), [ErrorCode::None]);
    assert_eq!(fixture.status(), (GroupType::Classic, "PreparingRebalance"));
}

#[test]
fn leave_group_removes_members_of_both_protocols() {
    let (mut fixture, ids, _) = mixed(MigrationPolicy::Bidirectional);
    let results = fixture.leave(&[("new", None), ("unknown", None), ("x", Some("i1")), ("", Some("i1"))]);
    assert_eq!(results, [ErrorCode::None, ErrorCode::UnknownMemberId, ErrorCode::FencedInstanceId, ErrorCode::None]);
    assert_eq!(fixture.status().0, GroupType::Classic);
    let members = fixture.classic().to_value().members;
    assert_eq!(members.iter().map(|member| member.member.to_string()).collect::<Vec<_>>(), [ids[1].clone()]);
}

#[test]
fn group_does_not_downgrade_while_consumer_protocol_member_remains() {
    let (mut fixture, ids, generation) = mixed(MigrationPolicy::Bidirectional);
    assert_eq!(fixture.leave(&[(&ids[0], None)]), [ErrorCode::None]);
    assert_eq!(fixture.status().0, GroupType::Consumer);
    assert_eq!(fixture.heartbeat(&ids[1], generation), Err(ErrorCode::RebalanceInProgress));
    let before = fixture.log.len();
    assert_eq!(fixture.leave(&[("unknown", None)]), [ErrorCode::UnknownMemberId]);
    assert_eq!(fixture.log.len(), before);
    // All remaining members leave.
    assert_eq!(fixture.leave(&[(&ids[1], None), ("new", None)]), [ErrorCode::None; 2]);
    assert_eq!(fixture.status(), (GroupType::Consumer, "Empty"));
}

#[test]
fn downgrade_follows_migration_policy() {
    for (policy, kind) in [
        (MigrationPolicy::Bidirectional, GroupType::Classic),
        (MigrationPolicy::Upgrade, GroupType::Consumer),
        (MigrationPolicy::Downgrade, GroupType::Classic),
        (MigrationPolicy::Disabled, GroupType::Consumer),
    ] {
        let (mut fixture, ids, generation) = mixed(policy);
        assert_eq!(leave(&mut fixture, "new", None), Ok(-1));
        assert_eq!(fixture.status().0, kind, "{policy:?}");
        if kind == GroupType::Consumer {
            assert_eq!(fixture.join_now(join_request(&ids[1], &[])), Reply::Joined(generation + 1));
        }
    }
}

#[test]
fn group_does_not_downgrade_when_it_exceeds_classic_max_size() {
    let (mut fixture, _, _) = mixed(MigrationPolicy::Bidirectional);
    fixture.shard.config.classic.max_size = 1;
    assert_eq!(leave(&mut fixture, "new", None), Ok(-1));
    assert_eq!(fixture.status().0, GroupType::Consumer);
}

/// Creates a stable group of the static consumer protocol member `i` and one classic member.
fn with_static() -> (MigrationFixture, String, i32) {
    let mut fixture = MigrationFixture::new();
    let request = HeartbeatRequest { instance: Some("i".into()), ..heartbeat("m", 0) };
    fixture.send(&request).unwrap();
    let ticket = fixture.join(join_request("", &[]));
    let id = fixture.member(ticket);
    let ack = HeartbeatRequest { owned: Some(orders(&[])), topics: None, ..heartbeat("m", 2) };
    assert_eq!(fixture.send(&ack).map(|(epoch, _)| epoch), Ok(3));
    assert_eq!(fixture.join_now(join_request(&id, &[])), Reply::Joined(3));
    assert!(matches!(fixture.sync_now(&id, 3), Reply::Synced(assigned) if !assigned.is_empty()));
    assert_eq!(fixture.status(), (GroupType::Consumer, "Stable"));
    (fixture, id, 3)
}

#[test]
fn downgrade_by_static_replacement_keeps_assignment_without_rebalance() {
    let (mut fixture, id, generation) = with_static();
    let had: Vec<i32> = fixture.assigned_to("m").values().flatten().map(|partition| partition.0).collect();
    let ticket = fixture.join(as_instance(join_request("", &[]), "i"));
    assert_eq!(fixture.reply(ticket), Reply::Joined(generation));
    let Some(DelayedResponse::Join(response)) = fixture.response(ticket) else { panic!("expected a join response") };
    assert_eq!((&*response.leader, response.members.len()), ("", 0));
    // The other member is not affected.
    assert_eq!(fixture.status(), (GroupType::Classic, "Stable"));
    assert_eq!(fixture.heartbeat(&id, generation), Ok(()));
    let joined = fixture.member(ticket);
    assert_eq!(fixture.sync_now(&joined, generation), Reply::Synced(had));
    assert_eq!(fixture.classic().to_value().members.len(), 2);
}

#[test]
fn downgrade_by_static_replacement_rebalances_when_subscription_differs() {
    let (mut fixture, id, generation) = with_static();
    let protocols = vec![("range".to_owned(), subscription(1, &["bills"], &[]))];
    let pending = fixture.join(as_instance(JoinRequest { protocols, ..join_request("", &[]) }, "i"));
    assert_eq!(fixture.response(pending), None);
    assert_eq!(fixture.status(), (GroupType::Classic, "PreparingRebalance"));
    assert_eq!(fixture.heartbeat(&id, generation), Err(ErrorCode::RebalanceInProgress));
    assert_eq!(fixture.join_now(join_request(&id, &[])), Reply::Joined(generation + 1));
    assert_eq!(fixture.reply(pending), Reply::Joined(generation + 1));
}

#[test]
fn downgrade_by_static_replacement_rebalances_when_group_is_not_reconciled() {
    let (mut fixture, id, generation) = with_static();
    // A third member joins and leaves, so that the group is no longer reconciled.
    fixture.send(&heartbeat("n", 0)).unwrap();
    assert_eq!(leave(&mut fixture, "n", None), Ok(-1));
    let pending = fixture.join(as_instance(join_request("", &[]), "i"));
    assert_eq!(fixture.response(pending), None);
    assert_eq!(fixture.heartbeat(&id, generation), Err(ErrorCode::IllegalGeneration));
    fixture.join(join_request(&id, &[]));
    assert!(matches!(fixture.reply(pending), Reply::Joined(_)));
}

#[test]
fn group_downgrades_when_only_static_member_switches_protocol() {
    let mut fixture = MigrationFixture::new();
    fixture.send(&HeartbeatRequest { instance: Some("i".into()), ..heartbeat("m", 0) }).unwrap();
    let ticket = fixture.join(as_instance(join_request("", &[]), "i"));
    assert_eq!(fixture.reply(ticket), Reply::Joined(2));
    assert_eq!(fixture.status(), (GroupType::Classic, "Stable"));
    let id = fixture.member(ticket);
    assert_eq!(fixture.sync_now(&id, 2), Reply::Synced(vec![0, 1, 2]));
}

#[test]
fn downgrade_rebalance_resumes_after_coordinator_failover() {
    let (mut fixture, ids, generation) = mixed(MigrationPolicy::Bidirectional);
    assert_eq!(leave(&mut fixture, "new", None), Ok(-1));
    fixture.reload();
    assert_eq!(fixture.status(), (GroupType::Classic, "PreparingRebalance"));
    assert_eq!(fixture.heartbeat(&ids[0], generation), Err(ErrorCode::RebalanceInProgress));
    complete_rebalance(&mut fixture, &ids);
    fixture.reload();
    assert_eq!(fixture.status(), (GroupType::Classic, "Stable"));
}

#[test]
fn sessions_expire_normally_after_downgrade() {
    let (mut fixture, ids, generation) = mixed(MigrationPolicy::Bidirectional);
    assert_eq!(leave(&mut fixture, "new", None), Ok(-1));
    assert_eq!(fixture.heartbeat(&ids[1], generation), Err(ErrorCode::RebalanceInProgress));
    fixture.advance(SESSION - 1);
    assert_eq!(fixture.classic().size(), 2);
    fixture.advance(REBALANCE);
    assert_eq!(fixture.status(), (GroupType::Classic, "Empty"));
}

#[test]
fn group_does_not_migrate_when_members_exceed_record_limit() {
    let (mut fixture, _, _) = mixed(MigrationPolicy::Bidirectional);
    fixture.shard.config.classic.record_bytes_max = 50;
    assert_eq!(leave(&mut fixture, "new", None), Ok(-1));
    assert_eq!(fixture.status().0, GroupType::Consumer);

    let mut fixture = MigrationFixture::new();
    let large = || JoinRequest { client_id: "c".repeat(5_000), ..join_request("", &[]) };
    fixture.stable([large(), large()]);
    fixture.shard.config.consumer.record_bytes_max = 8_000;
    assert!(fixture.send(&heartbeat("new", 0)).is_err());
    assert_eq!(fixture.status().0, GroupType::Classic);
}

#[test]
fn empty_consumer_group_survives_rejected_classic_join() {
    let mut fixture = MigrationFixture::new();
    fixture.send(&heartbeat("new", 0)).unwrap();
    leave(&mut fixture, "new", None).unwrap();
    let written = fixture.log.len();
    fixture.join(join_request("stale", &[]));
    assert_eq!((fixture.log.len(), fixture.status().0), (written, GroupType::Consumer));

    fixture.join(JoinRequest { member_id_required: true, ..join_request("", &[]) });
    fixture.reload();
    assert!(matches!(fixture.classic().offset_expiration(), Some(crate::classic::OffsetExpiration::Since(_))));
}

#[test]
fn downgrade_records_owned_partitions_when_targets_are_not_reached() {
    let mut fixture = MigrationFixture::new();
    fixture.stable([join_request("", &[]), join_request("", &[])]);
    let assignments = |group: &crate::classic::ClassicGroup| -> Vec<_> {
        let members = group.to_value().members.into_iter();
        members
            .map(|member| embedded::assignment(&member.assignment, &super::super::Orders).unwrap().partitions)
            .collect()
    };
    let before = assignments(fixture.classic());
    fixture.send(&heartbeat("new", 0)).unwrap();
    leave(&mut fixture, "new", None).unwrap();
    assert_eq!(assignments(fixture.classic()), before);
}

#[test]
fn downgrade_by_static_replacement_follows_policy_and_limits() {
    let request = as_instance(join_request("", &[]), "i");
    let bytes = classic::member_record_bytes(&request.client_id, &request.client_host, Some("i"), &request.protocols)
        + embedded::encode_assignment(&orders(&[0, 1, 2]), 1, &super::super::Orders).len();
    for (policy, record_bytes_max, kind) in [
        (MigrationPolicy::Downgrade, bytes, GroupType::Classic),
        (MigrationPolicy::Downgrade, bytes - 1, GroupType::Consumer),
        (MigrationPolicy::Upgrade, bytes, GroupType::Consumer),
    ] {
        let mut fixture = MigrationFixture::with(policy);
        fixture.shard.config.classic.max_size = 1;
        fixture.shard.config.classic.record_bytes_max = record_bytes_max;
        fixture.send(&HeartbeatRequest { instance: Some("i".into()), ..heartbeat("m", 0) }).unwrap();
        assert_eq!(fixture.join_now(request.clone()), Reply::Joined(2));
        assert_eq!(fixture.status().0, kind, "{policy:?}, {record_bytes_max}");
    }
}

#[test]
fn group_does_not_downgrade_when_replaced_static_member_is_classic() {
    let (mut fixture, _, generation) = mixed(MigrationPolicy::Disabled);
    assert_eq!(leave(&mut fixture, "new", None), Ok(-1));
    fixture.shard.config.migration = MigrationPolicy::Bidirectional;
    assert_eq!(fixture.join_now(as_instance(join_request("", &[]), "i1")), Reply::Joined(generation + 1));
    assert_eq!(fixture.status().0, GroupType::Consumer);
}

#[test]
fn downgrade_by_static_replacement_assigns_target_that_replaced_member_had_not_reached() {
    let (mut fixture, id, generation) = with_static();
    // The classic member unsubscribes, which adds its partition to the target of the static member.
    let protocols = vec![("range".to_owned(), subscription(1, &["bills"], &[]))];
    fixture.join(JoinRequest { protocols, ..join_request(&id, &[]) });
    let ticket = fixture.join(as_instance(join_request("", &[]), "i"));
    assert_eq!(fixture.status(), (GroupType::Classic, "Stable"));
    assert_eq!(fixture.sync_now(&fixture.member(ticket), generation + 1), Reply::Synced(vec![0, 1, 2]));
}
