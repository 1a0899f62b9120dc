//! Pure. What a coordinator writes about a streams group (KIP-1071) is safe, and a replay restores it. After each
//! batch:
//!
//! - An active task has one owner, and no process holds a task twice. A task counts until its member has revoked it.
//! - A new target assignment is balanced, and has every standby that the processes allow (KAFKA-20899).
//! - It moves no active task without need, and if the last one is still right and even, it stays.
//! - The encoded records give the same group, even if compaction removes the latest ones that have been replaced while
//!   the loader has already read older ones (KAFKA-19862, KAFKA-19661). A real loader meets that too rarely.
//!
//! `group_coordinator_matches_model` checks which tasks exist, and when a member may lose one. Exemption: after a
//! failed write, the log may have a batch that the coordinator never reported.

use crate::{
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{Guarantee, LoggedStreamsGroup},
};
use broker_events::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use groups::{
    ids::{GroupId, MemberId},
    record::{Record, StreamsRecord, TaskId, TaskRole, Tasks},
    shard::{GroupCoordinatorConfig, GroupShard},
};
use protocol::ids::Offset;

/// Checks each streams group that a batch changes.
pub const INVARIANT: Invariant = Invariant {
    name: "streams_state_is_valid",
    description: "a streams group's tasks have one owner, are assigned evenly and stay, and survive any replay",
    needs: &[Guarantee::GroupState, Guarantee::KnownWrites],
    ..Invariant::stateless(&[EventKind::Replica], check)
};

/// The number of latest records that the simulated loader reads only after their compaction.
const COMPACTED_RECORDS: usize = 12;

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let AnyEvent::Replica(ReplicaEvent::GroupsWritten { partition, leader_epoch, base_offset, end, records }) =
        observed.event
    else {
        return Ok(());
    };
    if !ledger.groups.is_latest(*partition, *leader_epoch) {
        return Ok(());
    }

    let changes = records.iter().filter(|record| matches!(record, Record::Streams { .. }));
    for id in changes.map(Record::group).collect::<SortedSet<_>>() {
        if let Err(what) = check_batch(ledger, id, *base_offset, *end) {
            INVARIANT.judge(ledger, fail!(group(id), "streams group {id}: {what}"))?;
        }
    }
    Ok(())
}

fn check_batch(ledger: &Ledger, id: &GroupId, base_offset: Offset, end: Offset) -> Result<(), String> {
    let records = ledger.groups.streams_records(id, end);
    let before = ledger.groups.streams_group(id, base_offset);
    let after = LoggedStreamsGroup::replay(&records);

    check_owners(&after)?;
    if after.target_epoch() != before.target_epoch() {
        let tasks: SortedSet<TaskId> = after.targets.values().flat_map(Tasks::keys).cloned().collect();
        check_target(&after, &after.targets, &tasks)?;
        check_stickiness(&after, &before.targets, &tasks)?;
    }
    check_replay(id, &records)
}

fn check_owners(group: &LoggedStreamsGroup) -> Result<(), String> {
    if !group.members.keys().eq(group.assignments.keys()) {
        return Err("its members are not those that have an assignment".to_owned());
    }
    for member in group.members.keys() {
        for (task, role) in group.held(member) {
            if let Some(rival) = group.rival(member, &task, role) {
                return Err(format!("{member} has {task:?} as {role:?} while {rival} holds it"));
            }
        }
    }
    Ok(())
}

fn active_tasks(target: Option<&Tasks>) -> SortedSet<TaskId> {
    let active = target.into_iter().flatten().filter(|(_, role)| **role == TaskRole::Active);
    active.map(|(task, _)| task.clone()).collect()
}

fn is_even(loads: &[usize]) -> bool {
    loads.iter().max().zip(loads.iter().min()).is_none_or(|(most, least)| most - least <= 1)
}

/// Checks that `targets` assign `tasks` well to the members of `group`.
fn check_target(
    group: &LoggedStreamsGroup,
    targets: &SortedMap<MemberId, Tasks>,
    tasks: &SortedSet<TaskId>,
) -> Result<(), String> {
    if !group.members.keys().eq(targets.keys()) {
        return Err("its members are not those that have a target".to_owned());
    }
    let loads: Vec<usize> = targets.values().map(|target| active_tasks(Some(target)).len()).collect();
    if !is_even(&loads) || loads.iter().sum::<usize>() != tasks.len() {
        return Err(format!("its members are to have {loads:?} of {} active tasks", tasks.len()));
    }

    let processes: SortedSet<_> = group.members.values().map(|member| &member.process).collect();
    let standbys: usize = group.setting("num.standby.replicas").and_then(|text| text.parse().ok()).unwrap_or(0);
    for task in tasks {
        let subtopology = group.topology.as_ref().and_then(|topology| topology.subtopologies.get(&task.subtopology));
        let is_stateful = subtopology.is_some_and(|subtopology| !subtopology.changelogs.is_empty());
        let copies = if is_stateful { processes.len().min(1 + standbys) } else { 1 };

        let holders: Vec<&MemberId> = targets.keys().filter(|member| targets[*member].contains_key(task)).collect();
        let holding: SortedSet<_> = holders.iter().map(|member| &group.members[*member].process).collect();
        let has_owner = holders.iter().any(|member| targets[*member][task] == TaskRole::Active);
        if holders.len() != copies || holding.len() != copies || !has_owner {
            return Err(format!("{task:?} is to be on {holders:?}, but needs an owner and {copies} processes"));
        }
    }
    Ok(())
}

fn check_stickiness(
    group: &LoggedStreamsGroup,
    previous: &SortedMap<MemberId, Tasks>,
    tasks: &SortedSet<TaskId>,
) -> Result<(), String> {
    for (member, target) in &group.targets {
        let mut old = active_tasks(previous.get(member));
        old.retain(|task| tasks.contains(task));
        let new = active_tasks(Some(target));
        if !old.is_subset(&new) && !new.is_subset(&old) {
            return Err(format!("{member} is to exchange the active tasks {old:?} for {new:?}"));
        }
    }

    let loads: Vec<usize> = previous.values().map(Tasks::len).collect();
    let has_only_these = previous.values().flat_map(Tasks::keys).all(|task| tasks.contains(task));
    if has_only_these && is_even(&loads) && check_target(group, previous, tasks).is_ok() && *previous != group.targets {
        return Err(format!("the balanced assignment {previous:?} becomes {:?}", group.targets));
    }
    Ok(())
}

fn check_replay(id: &GroupId, records: &[&StreamsRecord]) -> Result<(), String> {
    let mut expected = GroupShard::new(GroupCoordinatorConfig::default());
    for record in LoggedStreamsGroup::compact(records) {
        expected.load(Record::Streams { group: id.clone(), record: record.clone() });
    }

    let mut loaded = GroupShard::new(GroupCoordinatorConfig::default());
    let (older, latest) = records.split_at(records.len().saturating_sub(COMPACTED_RECORDS));
    for record in LoggedStreamsGroup::compact(older).into_iter().chain(LoggedStreamsGroup::compact(latest)) {
        let (key, value) = Record::Streams { group: id.clone(), record: record.clone() }.encode();
        loaded.load(Record::decode(&key, value.as_deref()).map_err(|error| format!("{record:?}: {error}"))?);
    }

    match loaded.replayed_state().difference(&expected.replayed_state()) {
        Some(difference) => Err(format!("a loader would not restore it: {difference}")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{
        Fixture, assert_violation,
        streams::{current, group_epoch, target, target_epoch, thread, topology},
    };

    const MEMBERS: [&str; 3] = ["a1", "a2", "b1"];

    fn holding(roles: [&str; 3]) -> Fixture {
        let mut records = vec![topology(Some("changelog")), group_epoch(5, 0, 1)];
        for (member, roles) in MEMBERS.into_iter().zip(roles) {
            records.extend([thread(member), current(member, roles)]);
        }
        Fixture::new(INVARIANT).cluster().groups(0, 0, records)
    }

    fn assigning(steps: &[[&str; 3]]) -> Result<(), String> {
        let mut fixture = holding([""; 3]);
        for (epoch, roles) in (2_i32..).zip(steps) {
            let targets = MEMBERS.into_iter().zip(roles).map(|(member, roles)| target(member, roles));
            fixture = fixture.groups(4 * i64::from(epoch), 0, targets.chain([target_epoch(epoch)]).collect());
        }
        fixture.verdict
    }

    #[test]
    fn check_fails_when_task_has_two_owners_or_is_twice_in_one_process() {
        assert_eq!(holding(["A", "", "s"]).verdict, Ok(()));
        assert_violation(holding(["A", "", "A"]).verdict, "a1 has 0_0 as Active while b1 holds it");
        assert_violation(holding(["s", "A", ""]).verdict, "a1 has 0_0 as Standby while a2 holds it");
    }

    #[test]
    fn check_fails_when_target_is_uneven_or_lacks_standby() {
        assert_eq!(assigning(&[["A-", "-A", "ss"]]), Ok(()));
        assert_violation(assigning(&[["AA", "", "ss"]]), "[2, 0, 0] of 2 active tasks");
        assert_violation(assigning(&[["A-", "-A", "s-"]]), "0_1 is to be on");
        assert_violation(assigning(&[["As", "-A", "s-"]]), "0_1 is to be on");
    }

    #[test]
    fn check_fails_when_tasks_move_without_need() {
        let first = ["A-", "-A", "ss"];
        assert_eq!(assigning(&[first, first]), Ok(()));
        assert_violation(assigning(&[first, ["-A", "A-", "ss"]]), "a1 is to exchange");
        assert_violation(assigning(&[first, ["A-", "-s", "sA"]]), "the balanced assignment");
    }

    #[test]
    fn check_fails_when_encoding_loses_a_field() {
        assert_violation(holding([""; 3]).groups(8, 0, vec![group_epoch(6, -1, 1)]).verdict, "would not restore it");
    }
}
