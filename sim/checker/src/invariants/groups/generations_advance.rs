//! Pure. The generation of a classic group, and the group and member epochs of a consumer group, never decrease, even
//! across coordinator failovers. A member gets partitions only in a generation or epoch that is committed in
//! `__consumer_offsets`: the coordinator stores the assignment before it answers the SyncGroup or the heartbeat
//! (KIP-848).
//!
//! The count may start again once the group or the member is deleted, or a static member has left. The writes of a
//! coordinator that has been replaced are not checked.

use crate::{
    event::{MemberAction, MemberEvent},
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::Guarantee,
};
use broker_events::ReplicaEvent;
use groups::{ids::MemberEpoch, record::Record};
use protocol::ids::Offset;

/// Detects generations and epochs that decrease, or that reach a member before they are committed.
pub const INVARIANT: Invariant = Invariant {
    name: "generations_advance",
    description: "a group's generation or epoch never decreases, and is committed before a member receives it",
    tier: Tier::Guarantee,
    needs: &[Guarantee::GroupState],
    ..Invariant::stateless(&[EventKind::Replica, EventKind::Member], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    match observed.event {
        AnyEvent::Replica(ReplicaEvent::GroupsWritten { partition, leader_epoch, base_offset, records, .. })
            if ledger.groups.is_latest(*partition, *leader_epoch) =>
        {
            records.iter().try_for_each(|record| check_monotonic(ledger, *base_offset, record))
        }
        // A member that has been fenced in the meantime reports a negative generation.
        AnyEvent::Member(MemberEvent { member, action: MemberAction::Assigned { id, generation, .. } })
            if *generation >= 0 =>
        {
            let committed = ledger.contents().group_high_watermark(&member.group);
            let classic = ledger.groups.classic(&member.group).filter(|(end, _)| *end <= committed);
            let assignments = ledger.groups.assignments(&member.group);
            let assignments = assignments.filter(|(end, owner, _)| *end <= committed && ***owner == **id);
            let generations = classic.filter_map(|(_, value)| Some(value?.generation.0));
            let mut known = generations.chain(assignments.filter_map(|(_, _, value)| Some(value?.member_epoch.0)));
            if !known.any(|known| known == *generation) {
                return fail!(group(&member.group), "{member} is in generation {generation}, which is not committed");
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

fn check_monotonic(ledger: &Ledger, base_offset: Offset, record: &Record) -> Verdict {
    let groups = &ledger.groups;
    let (what, member, before, after) = match record {
        Record::ClassicGroup { group, value: Some(value) } => {
            let before = groups.classic(group).rev().find(|(end, _)| *end <= base_offset);
            ("generation", None, before.and_then(|(_, value)| Some(value?.generation.0)), value.generation.0)
        }
        Record::ConsumerGroup { group, value: Some(value) } => {
            let before = groups.epochs(group).rev().find(|(end, _)| *end <= base_offset);
            ("epoch", None, before.and_then(|(_, epoch)| Some(epoch?.0)), value.epoch.0)
        }
        // A static member that leaves temporarily has no epoch until it rejoins.
        Record::CurrentAssignment { group, member, value: Some(value) } if value.member_epoch >= MemberEpoch::JOIN => {
            let before = groups.assignments(group).rev().find(|(end, id, _)| *end <= base_offset && *id == member);
            let before = before.and_then(|(_, _, value)| Some(value?.member_epoch.0));
            ("epoch", Some(member), before, value.member_epoch.0)
        }
        _ => return Ok(()),
    };
    match before {
        Some(before) if before > after => {
            let group = record.group();
            let owner = member.map_or(group.to_string(), |member| format!("{member} in {group}"));
            fail!(group(group), "the {what} of {owner} decreased from {before} to {after}")
        }
        Some(_) | None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::ClusterEvent;
    use crate::invariants::fixture::{Fixture, assert_violation, assignment, epoch, generation, member};
    use storage::event::AppendOrigin;

    fn assigned(generation: i32) -> MemberEvent {
        MemberEvent {
            member: member(1),
            action: MemberAction::Assigned { id: "a".into(), generation, partitions: vec![] },
        }
    }

    #[test]
    fn check_fails_when_generation_decreases() {
        let fixture = || Fixture::new(INVARIANT).cluster().groups(0, 1, vec![generation(4)]);
        assert_eq!(fixture().groups(1, 1, vec![generation(4)]).groups(2, 1, vec![generation(5)]).verdict, Ok(()));
        assert_violation(
            fixture().groups(1, 1, vec![generation(3)]).verdict,
            "generation of readers decreased from 4 to 3",
        );
        // The new coordinator never had generation 4, and no member received it.
        assert_eq!(fixture().groups(0, 2, vec![generation(3)]).verdict, Ok(()));
        let replaced = fixture().groups(0, 2, vec![generation(5)]).groups(1, 2, vec![generation(6)]);
        assert_eq!(
            replaced.groups(2, 1, vec![generation(5)]).verdict,
            Ok(()),
            "a stale coordinator's write is never committed"
        );
    }

    #[test]
    fn superseded_coordinator_counts_again_once_it_commits_after_quorum_restore() {
        let committed = || {
            let superseded = Fixture::new(INVARIANT).cluster().lead(1, 1, 0).groups(0, 2, vec![generation(4)]);
            let offset = superseded.ledger.metadata.image.offset();
            (superseded.append(1, 0, 1, 0, AppendOrigin::Leader).groups(0, 1, vec![generation(5)]))
                .inject(ClusterEvent::QuorumRestored { offset })
                .high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3])
        };
        assert_eq!(committed().member(assigned(5)).verdict, Ok(()));
        assert_violation(committed().member(assigned(4)).verdict, "generation 4, which is not committed");
        assert_violation(committed().groups(1, 1, vec![generation(4)]).verdict, "decreased from 5 to 4");
    }

    #[test]
    fn check_fails_when_group_or_member_epoch_decreases() {
        let member_a = |epoch| assignment("a", epoch, &[], &[]);
        let fixture = || Fixture::new(INVARIANT).cluster().groups(0, 1, vec![epoch(4), member_a(4)]);
        assert_eq!(
            fixture().groups(2, 1, vec![epoch(5), member_a(5)]).groups(4, 1, vec![member_a(-2)]).verdict,
            Ok(())
        );
        assert_violation(fixture().groups(2, 1, vec![epoch(3)]).verdict, "epoch of readers decreased from 4 to 3");
        assert_violation(
            fixture().groups(2, 1, vec![member_a(3)]).verdict,
            "epoch of a in readers decreased from 4 to 3",
        );
        assert_eq!(fixture().groups(2, 1, vec![assignment("b", 3, &[], &[])]).verdict, Ok(()));
    }

    #[test]
    fn check_fails_when_member_is_assigned_in_uncommitted_epoch() {
        let written = || Fixture::new(INVARIANT).cluster().groups(0, 1, vec![assignment("a", 4, &[], &[])]);
        assert_eq!(written().high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]).member(assigned(4)).verdict, Ok(()));
        assert_violation(
            written().high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]).member(assigned(5)).verdict,
            "generation 5, which is not committed",
        );
        assert_violation(written().member(assigned(4)).verdict, "generation 4, which is not committed");
    }

    #[test]
    fn check_fails_when_member_is_assigned_in_uncommitted_generation() {
        let written = || Fixture::new(INVARIANT).cluster().groups(0, 1, vec![generation(4)]);
        assert_eq!(written().high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]).member(assigned(4)).verdict, Ok(()));
        assert_violation(
            written().high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]).member(assigned(5)).verdict,
            "generation 5, which is not committed",
        );
        assert_violation(written().member(assigned(4)).verdict, "generation 4, which is not committed");
    }

    #[test]
    fn check_fails_when_epoch_is_committed_only_for_another_member() {
        let verdict = |id: &str| {
            let fixture = Fixture::new(INVARIANT).cluster().groups(0, 1, vec![assignment(id, 4, &[], &[])]);
            fixture.high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]).member(assigned(4)).verdict
        };
        assert_eq!(verdict("a"), Ok(()));
        assert_violation(verdict("b"), "generation 4, which is not committed");
    }
}
