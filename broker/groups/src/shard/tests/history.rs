//! Tests of the history of rebalances.

use super::*;
use crate::{decision::RebalanceReason, embedded::encode_assignment, record::TopicPartitions};
use protocol::internal::RebalanceSummary;

fn shard_with_history(bytes_max: usize) -> GroupShard {
    let mut shard = shard();
    shard.start_history(bytes_max, &Orders, clock(0).wall);
    shard
}

/// Applies an operation, and adds its decisions to the history, as the coordinator does.
fn finish(shard: &mut GroupShard, effects: Effects<DelayedResponse>, now: u64) {
    apply_effects(shard, effects, now);
    shard.forget_deleted_groups();
    let decisions = shard.take_decisions();
    shard.add_to_history(&decisions, &Orders, clock(now).now, clock(now).wall);
}

fn beat(shard: &mut GroupShard, group: &str, request: &HeartbeatRequest, now: u64) {
    let (result, effects) = shard.consumer_heartbeat(&group.into(), request, &Orders, Uuid::nil(), clock(now));
    assert!(result.is_ok(), "{result:?}");
    finish(shard, effects, now);
}

fn expire(shard: &mut GroupShard, now: u64) {
    let effects = shard.expire(clock(now), &Orders);
    finish(shard, effects, now);
}

/// Lets a member join a group without members, and leave it a second later: two rebalances.
fn visit(shard: &mut GroupShard, group: &str, now: u64) {
    beat(shard, group, &heartbeat("m", 0), now);
    beat(shard, group, &heartbeat("m", -1), now + 1_000);
}

fn rebalances(shard: &GroupShard, group: &str, now: u64) -> Vec<RebalanceSummary> {
    shard.rebalance_history(group, MonotonicMillis(now)).rebalances
}

fn orders(partitions: &[i32]) -> TopicPartitions {
    TopicPartitions::from([(ORDERS, partitions.iter().copied().map(PartitionIndex).collect())])
}

/// Sends a JoinGroup of a static member, which needs no second request for its id. Returns that id.
fn join_static(shard: &mut GroupShard, instance: &str, member: &str, now: u64) -> MemberId {
    let request = JoinRequest { instance: Some(instance.into()), ..join(member) };
    let effects = shard.join(&"g".into(), request, Ticket(now), Uuid::from_u128(now.into()), &Orders, clock(now));
    finish(shard, effects, now);
    let members = shard.describe("g").unwrap().members;
    members.into_iter().find(|member| member.instance.as_deref() == Some(instance)).unwrap().member
}

fn assign(shard: &mut GroupShard, generation: i32, assigned: &[(&MemberId, &[i32])], now: u64) {
    let encoded =
        |(id, partitions): &(&MemberId, &[i32])| ((*id).clone(), encode_assignment(&orders(partitions), 0, &Orders));
    let request = SyncRequest {
        member: assigned[0].0.clone(),
        instance: None,
        generation: Generation(generation),
        protocol_type: None,
        protocol: None,
        assignments: assigned.iter().map(encoded).collect(),
    };
    let effects = shard.sync(&"g".into(), request, Ticket(now), &Orders, clock(now));
    finish(shard, effects, now);
}

#[test]
fn consumer_group_shows_whom_it_waits_for_and_then_whom_it_waited_for() {
    let mut shard = shard_with_history(usize::MAX);
    beat(&mut shard, "g", &heartbeat("a", 0), 0);
    beat(&mut shard, "g", &heartbeat("b", 0), 5_000);
    let current = rebalances(&shard, "g", 9_000).remove(0);
    assert_eq!((current.is_in_progress, current.took_ms, current.moved), (true, 4_000, None));
    assert_eq!(
        current.clauses(),
        [
            "member b (client client, 10.0.0.1) joined",
            "the group waits for a heartbeat of member a (client client, 10.0.0.1)"
        ]
    );

    expire(&mut shard, 45_000);
    beat(&mut shard, "g", &heartbeat("b", 3), 47_000);
    let [ended, first] = <[_; 2]>::try_from(rebalances(&shard, "g", 60_000)).unwrap();
    assert_eq!((first.started, first.moved, first.wait), (clock(0).wall, Some(3), None));
    assert_eq!((ended.started, ended.took_ms, ended.is_in_progress), (clock(5_000).wall, 42_000, false));
    assert_eq!((ended.reason.as_str(), ended.caused_by.as_deref()), ("member-joined", Some("b")));
    assert_eq!((ended.epoch, ended.moved, ended.restarts), (4, Some(3), 1));
    assert_eq!(ended.waited_for, ["a"]);
    let clauses = ended.clauses();
    assert!(
        clauses.len() == 2 && clauses[1].starts_with("the group waited 40.0 s, until the session of member a"),
        "{clauses:?}"
    );
}

#[test]
fn classic_group_shows_each_wait_and_counts_only_partitions_that_change_owner() {
    let mut shard = shard_with_history(usize::MAX);
    let wait = |shard: &GroupShard| rebalances(shard, "g", 10_000).remove(0).wait.unwrap();
    join_static(&mut shard, "a", "", 1);
    assert!(wait(&shard).contains("(group.initial.rebalance.delay.ms)"), "{}", wait(&shard));
    expire(&mut shard, 3_001);
    let a = shard.describe("g").unwrap().members.remove(0).member;
    assert!(wait(&shard).starts_with(&format!("the group waits for the assignment from the group leader, member {a}")));
    assign(&mut shard, 1, &[(&a, &[0, 1, 2])], 3_100);

    // The restart of a static member changes its member id, and moves nothing.
    let a = join_static(&mut shard, "a", "", 4_000);
    let b = join_static(&mut shard, "b", "", 5_000);
    assert_eq!(rebalances(&shard, "g", 5_500)[0].waited_for, [a.to_string()]);
    assert!(wait(&shard).ends_with("to rejoin"), "{}", wait(&shard));
    join_static(&mut shard, "a", &a, 7_000);
    assign(&mut shard, 2, &[(&a, &[0, 1]), (&b, &[2])], 7_100);

    let ended: Vec<_> = rebalances(&shard, "g", 8_000).iter().map(|ended| (ended.took_ms, ended.moved)).collect();
    assert_eq!(ended, [(2_100, Some(1)), (3_099, Some(3))]);
}

#[test]
fn new_coordinator_starts_its_history_from_loaded_assignment() {
    let mut first = shard();
    let log = send(&mut first, &heartbeat("a", 0), 0).1;
    let mut shard = GroupShard::new(GroupCoordinatorConfig::default());
    log.into_iter().for_each(|record| shard.load(record));
    shard.loaded(clock(2_000));
    shard.start_history(usize::MAX, &Orders, clock(2_000).wall);
    let history = shard.rebalance_history("g", MonotonicMillis(2_000));
    assert_eq!((history.since, history.rebalances), (clock(2_000).wall, vec![]));

    let topics = Some(vec!["orders".into(), "absent".into()]);
    beat(&mut shard, "g", &HeartbeatRequest { topics, ..heartbeat("a", 2) }, 4_000);
    let ended = rebalances(&shard, "g", 4_000).remove(0);
    assert_eq!((ended.reason.as_str(), ended.moved), ("subscription-changed", Some(0)));
}

#[test]
fn history_outlasts_change_of_protocol_but_not_deletion() {
    let mut shard = shard_with_history(usize::MAX);
    visit(&mut shard, "g", 0);
    join_static(&mut shard, "a", "", 2_000);
    assert_eq!(rebalances(&shard, "g", 2_000).len(), 3);

    visit(&mut shard, "other", 3_000);
    let (result, effects) = shard.delete("other");
    assert_eq!(result, Ok(()));
    finish(&mut shard, effects, 5_000);
    assert_eq!(rebalances(&shard, "other", 5_000), []);
    assert_eq!(rebalances(&shard, "g", 5_000).len(), 3);
}

#[test]
fn group_keeps_its_last_50_rebalances_and_says_since_when() {
    let mut shard = shard_with_history(usize::MAX);
    visit(&mut shard, "quiet", 0);
    for round in 1..=30 {
        visit(&mut shard, "g", round * 2_000);
    }
    let history = shard.rebalance_history("g", MonotonicMillis(70_000));
    assert_eq!((history.rebalances.len(), history.since), (50, clock(12_000).wall));
    let quiet = shard.rebalance_history("quiet", MonotonicMillis(70_000));
    assert_eq!((quiet.rebalances.len(), quiet.since), (2, clock(0).wall));
}

#[test]
fn shard_drops_oldest_rebalances_of_any_group_when_its_memory_is_used_up() {
    // That is enough for three of these rebalances.
    let mut shard = shard_with_history(2_000);
    for (group, now) in [("first", 0), ("second", 2_000), ("third", 4_000)] {
        visit(&mut shard, group, now);
    }
    assert_eq!(["first", "second", "third"].map(|group| rebalances(&shard, group, 6_000).len()), [0, 1, 2]);
    assert_eq!(shard.rebalance_history("first", MonotonicMillis(6_000)).since, clock(2_001).wall);
}

/// The metrics count only the listed names, and the compiler cannot compare a list with a `match`.
#[test]
fn list_of_reasons_has_each_name_of_removal_and_rebalance() {
    let source = include_str!("../../decision.rs");
    let mut names = SortedSet::new();
    for reason in ["\nimpl RemovalReason {", "\nimpl RebalanceReason {"] {
        let (_, methods) = source.split_once(reason).unwrap();
        let (_, rest) = methods.split_once("pub fn name(").unwrap();
        let (body, _) = rest.split_once("\n    }").unwrap();
        names.extend(body.split('"').skip(1).step_by(2));
    }
    assert_eq!(Vec::from_iter(names), RebalanceReason::NAMES);
}
