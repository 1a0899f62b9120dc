//! Pure. Exclusive partition ownership: within a generation no two members consume the same partition, and a
//! coordinator never assigns a partition before its previous owner has revoked it (violated for consumer groups by
//! KAFKA-16147; Kafka's `ConsumerCoordinator` for classic groups).
//!
//! A classic group assigns topics by name. A consumer group assigns them by id (KIP-848), so the partitions of a
//! recreated topic do not wait for the revocation of those of the deleted one.
//!
//! A member that was removed from its group may go on consuming in its old generation until it learns of that. So may a
//! static member, one with a `group.instance.id`, that has missed a rebalance (KIP-345). A classic member that a
//! consumer group admits again learns of it only from its next assignment.

use super::readmissions::Readmissions;
use crate::{
    event::{ClientEvent, GroupMember, MemberAction, MemberEvent, PartitionName},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::{Exemption, Guarantee},
    time::{SimTime, whole_millis},
};
use broker_events::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use groups::record::Record;
use protocol::ids::TopicId;

/// Detects partitions that two members of a group own at the same time.
pub const INVARIANT: Invariant = Invariant {
    name: "one_owner",
    description: "within a generation, each partition is consumed by at most one member",
    tier: Tier::Guarantee,
    needs: &[Guarantee::GroupState],
    exceptions: &[Exemption::ReadmittedMember, Exemption::MissedRebalance],
    ..Invariant::stateful::<OneOwner>(&[EventKind::Replica, EventKind::Member, EventKind::Client])
};

#[derive(Default)]
struct OneOwner {
    /// The member behind each reader id.
    members: SortedMap<u32, GroupMember>,
    /// Each member's partitions, with the topic that had the name when the member got them.
    owned: SortedMap<GroupMember, SortedMap<PartitionName, Option<TopicId>>>,
    owners: SortedMap<(String, i32), SortedMap<PartitionName, GroupMember>>,
    /// By member and generation: a partition that the member still owned when it was assigned to another member. The
    /// first member must not take part in that generation.
    overtaken: SortedMap<(GroupMember, i32), Takeover>,
    /// The member id and the time of each member's last assignment.
    joined: SortedMap<GroupMember, (String, SimTime)>,
    readmissions: Readmissions,
    /// The members that were admitted again, and have not completed a rebalance since.
    readmitted: SortedSet<GroupMember>,
}

/// The assignment of a partition that another member still owned.
struct Takeover {
    partition: PartitionName,
    taker: GroupMember,
    taker_id: String,
    /// Whether the taker's group was deleted by then. The taker may later join the new one with the same id and epoch.
    was_deleted: bool,
}

impl Check for OneOwner {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        if let Some((member, _)) = self.readmissions.observe(&observed.event) {
            self.readmitted.insert(member.clone());
        }
        if let AnyEvent::Replica(ReplicaEvent::GroupsWritten { partition, leader_epoch, records, .. }) = observed.event
        {
            if !ledger.groups.is_latest(*partition, *leader_epoch) {
                return Ok(());
            }
            let assignments = records.iter().filter(|record| matches!(record, Record::CurrentAssignment { .. }));
            let groups: SortedSet<&str> = assignments.map(|record| &**record.group()).collect();
            // Generations restart when a group is deleted or migrates to the other protocol.
            for tombstone in records.iter().filter(|record| is_tombstone(record)) {
                self.owners.retain(|(group, _), _| **group != **tombstone.group());
            }
            return groups.into_iter().try_for_each(|group| check_disjoint(ledger, group));
        }
        if let AnyEvent::Client(
            ClientEvent::Polled { from, reader, .. } | ClientEvent::PolledForeign { from, reader, .. },
        ) = observed.event
        {
            return self.check_poll(*reader, &from.name());
        }
        let AnyEvent::Member(MemberEvent { member, action }) = observed.event else { return Ok(()) };
        self.members.entry(member.reader).or_insert_with(|| member.clone());
        match action {
            MemberAction::Assigned { id, generation, partitions } => {
                self.joined.insert(member.clone(), (id.clone(), observed.at));
                let is_readmitted = self.readmitted.remove(member);
                let is_deleted = |id: &str| is_of_deleted_group(ledger, &member.group, id, *generation);
                if let Some(Takeover { partition, taker, taker_id, was_deleted }) =
                    self.overtaken.get(&(member.clone(), *generation))
                    && (*was_deleted || is_deleted(taker_id)) == is_deleted(id)
                    && !(is_readmitted && INVARIANT.grants(ledger, Exemption::ReadmittedMember))
                {
                    return fail!(
                        group(&member.group),
                        "{member} is in generation {generation}, in which {taker} got {partition} before it was revoked"
                    );
                }
                if is_readmitted {
                    self.overtaken.retain(|(overtaken, _), _| overtaken != member);
                }
                self.note_overtaken(ledger, member, id, *generation, partitions);
                let owned = self.owned.entry(member.clone()).or_default();
                owned.extend(
                    partitions
                        .iter()
                        .map(|tp| (tp.clone(), ledger.metadata.image.topic_by_name(&tp.topic).map(|it| it.id))),
                );
                if is_deleted(id) {
                    return Ok(());
                }
                let owners = self.owners.entry((member.group.clone(), *generation)).or_default();
                for tp in owned.keys() {
                    let owner = owners.entry(tp.clone()).or_insert_with(|| member.clone());
                    if owner != member {
                        return fail!(
                            group(&member.group),
                            "{member} and {owner} both own {tp} in generation {generation}"
                        );
                    }
                }
            }
            MemberAction::Revoked { partitions, lost } => {
                // The member has learned that it was fenced. A static member stays in the generations that it misses,
                // and rejoins the latest one.
                if *lost {
                    self.overtaken.retain(|(overtaken, _), _| overtaken != member);
                }
                let owned = self.owned.entry(member.clone()).or_default();
                owned.retain(|tp, _| !partitions.contains(tp));
            }
            // A restarted static member gets its assignment back in the same generation (KIP-345).
            MemberAction::Ended => {
                self.owned.remove(member);
                for owners in self.owners.values_mut() {
                    owners.retain(|_, owner| owner != member);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl OneOwner {
    /// Records the other members that still own one of the partitions that a member has just got.
    fn note_overtaken(
        &mut self,
        ledger: &Ledger,
        member: &GroupMember,
        id: &str,
        generation: i32,
        partitions: &[PartitionName],
    ) {
        let topic_of = |tp: &PartitionName| {
            assigned_topics(ledger, &member.group, id, tp).find(|(epoch, _)| *epoch == generation).map(|(_, it)| it)
        };
        for other in self.owned.keys().filter(|other| *other != member && other.group == member.group) {
            if let Some(tp) = partitions.iter().find(|tp| self.owns(ledger, other, tp, || topic_of(tp)))
                && !self.may_have_missed_rebalance(ledger, other, ledger.now)
            {
                let was_deleted = is_of_deleted_group(ledger, &member.group, id, generation);
                runtime::mark!(was_deleted, "a late assignment of a deleted group overlaps one of the new group");
                let takeover =
                    Takeover { partition: tp.clone(), taker: member.clone(), taker_id: id.to_owned(), was_deleted };
                self.overtaken.insert((other.clone(), generation), takeover);
            }
        }
    }

    /// Returns whether a member owns a partition of this name, and of this topic if there is one.
    fn owns(
        &self,
        ledger: &Ledger,
        member: &GroupMember,
        tp: &PartitionName,
        topic: impl FnOnce() -> Option<TopicId>,
    ) -> bool {
        let Some(named) = self.owned[member].get(tp) else { return false };
        let assigned = assigned_topics(ledger, &member.group, &self.joined[member].0, tp).next();
        let is_same_topic = topic().is_none_or(|topic| assigned.map(|(_, it)| it).or(*named) == Some(topic));
        runtime::mark!(!is_same_topic, "a member gets a recreated topic while another has the deleted one");
        is_same_topic
    }

    /// A static member that does not rejoin within the rebalance timeout stays in the group, while others get its
    /// partitions (KIP-345, `GroupMetadataManager.completeClassicGroupJoin`).
    fn may_have_missed_rebalance(&self, ledger: &Ledger, member: &GroupMember, now: SimTime) -> bool {
        let Some((id, joined_at)) = self.joined.get(member) else { return false };
        let Some((_, Some(group))) = ledger.groups.classic(&member.group).next_back() else { return false };
        let Some(stored) = group.members.iter().find(|stored| *stored.member == **id) else { return false };
        if stored.instance.is_none() {
            return false;
        }

        let has_timed_out = whole_millis(now - *joined_at) >= stored.rebalance_timeout_ms as u64;
        has_timed_out && INVARIANT.grants(ledger, Exemption::MissedRebalance)
    }

    /// Checks that a group member consumes only partitions that it owns.
    fn check_poll(&self, reader: u32, from: &PartitionName) -> Verdict {
        let Some(member) = self.members.get(&reader) else { return Ok(()) };
        match self.owned.get(member) {
            Some(owned) if owned.contains_key(from) => Ok(()),
            _ => fail!(group(&member.group), "{member} consumes {from}, which it does not own"),
        }
    }
}

/// Returns whether a late response has made a member part of a group that is deleted by now. Its generation
/// only has the same number as one of the new group. A migration also writes a tombstone, but keeps the member.
fn is_of_deleted_group(ledger: &Ledger, group: &str, id: &str, generation: i32) -> bool {
    let last_assignment = ledger.groups.assignments(group).rev().find(|(_, member, _)| ***member == *id);
    let has_migrated = matches!(last_assignment, Some((_, _, Some(_))));
    if has_migrated {
        return false;
    }

    let mut was_member = false;
    let mut is_deleted = false;
    for (_, record) in ledger.groups.membership(group) {
        let admits_member = match record {
            Record::ClassicGroup { value: Some(classic), .. } => {
                classic.generation.0 == generation && classic.members.iter().any(|member| *member.member == *id)
            }
            Record::CurrentAssignment { member, value: Some(current), .. } => {
                current.member_epoch.0 == generation && **member == *id
            }
            _ => false,
        };
        if admits_member {
            was_member = true;
            is_deleted = false;
        } else if is_tombstone(record) {
            is_deleted = was_member;
        }
    }
    is_deleted
}

fn is_tombstone(record: &Record) -> bool {
    matches!(record, Record::ConsumerGroup { value: None, .. } | Record::ClassicGroup { value: None, .. })
}

/// Returns the member epoch and the topic of each record that assigns a partition of this name to a member of a
/// consumer group, latest first.
fn assigned_topics<'a>(
    ledger: &'a Ledger,
    group: &'a str,
    id: &'a str,
    tp: &'a PartitionName,
) -> impl Iterator<Item = (i32, TopicId)> {
    let has_name =
        move |topic: TopicId| ledger.metadata.incarnation_of(topic).is_some_and(|(name, _)| *name == *tp.topic);
    ledger.groups.assignments(group).rev().filter_map(move |(_, member, value)| {
        let value = value.filter(|_| **member == *id)?;
        let (topic, _) = value.assigned.iter().find(|(topic, all)| all.contains(&tp.partition) && has_name(**topic))?;
        Some((value.member_epoch.0, *topic))
    })
}

/// Checks that the coordinator's current assignments for a consumer group are disjoint.
fn check_disjoint(ledger: &Ledger, group: &str) -> Verdict {
    let mut members = SortedMap::new();
    for (_, member, value) in ledger.groups.assignments(group) {
        members.insert(member, value);
    }
    let mut owners = SortedMap::new();
    for (member, value) in members.into_iter().filter_map(|(member, value)| Some((member, value?))) {
        for (topic, partitions) in value.assigned.iter().chain(&value.pending_revocation) {
            for partition in partitions {
                if let Some(other) = owners.insert((topic, partition), member) {
                    return fail!(
                        group(group),
                        "the coordinator of {group} assigned {topic}-{partition} to both {member} and {other}"
                    );
                }
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{
        Fixture, assert_violation, assignment, classic_admission, generation_with_member, member, orders, orders_name,
    };

    fn assigned(reader: u32, generation: i32, partitions: Vec<PartitionName>) -> MemberEvent {
        MemberEvent {
            member: member(reader),
            action: MemberAction::Assigned { id: String::new(), generation, partitions },
        }
    }

    #[test]
    fn check_fails_when_partition_has_two_owners_in_one_generation() {
        let fixture = || Fixture::new(INVARIANT).member(assigned(1, 3, vec![orders_name()]));
        assert_eq!(fixture().member(assigned(2, 4, vec![orders_name()])).verdict, Ok(()));
        assert_eq!(fixture().member(assigned(2, 3, vec![])).verdict, Ok(()));
        assert_violation(
            fixture().member(assigned(2, 3, vec![orders_name()])).verdict,
            "both own orders-0 in generation 3",
        );
    }

    #[test]
    fn late_assignment_conflicts_only_with_epoch_of_same_consumer_group() {
        let verdict = |is_deleted: bool| {
            let removal = Record::CurrentAssignment { group: "readers".into(), member: "".into(), value: None };
            let mut records = vec![assignment("", 1, &[0], &[]), removal];
            if is_deleted {
                records.push(Record::ConsumerGroup { group: "readers".into(), value: None });
            }
            let action = MemberAction::Assigned { id: "b".into(), generation: 1, partitions: vec![orders_name()] };
            let fixture = Fixture::new(INVARIANT).cluster().groups(0, 1, records);
            let fixture = fixture.member(MemberEvent { member: member(2), action });
            fixture.member(assigned(1, 1, vec![orders_name()])).verdict
        };
        assert_violation(verdict(false), "both own orders-0 in generation 1");
        assert_eq!(verdict(true), Ok(()));
    }

    #[test]
    fn late_assignment_conflicts_only_with_generation_of_same_group() {
        let verdict = |is_deleted: bool| {
            let first = generation_with_member(1, "", None);
            let tombstone = is_deleted.then(|| Record::ClassicGroup { group: first.group().clone(), value: None });
            let records = [first].into_iter().chain(tombstone).chain([generation_with_member(1, "b", None)]).collect();
            let action = MemberAction::Assigned { id: "b".into(), generation: 1, partitions: vec![orders_name()] };
            let fixture = Fixture::new(INVARIANT)
                .cluster()
                .groups(0, 1, records)
                .member(MemberEvent { member: member(2), action });
            fixture.member(assigned(1, 1, vec![orders_name()])).verdict
        };
        assert_violation(verdict(false), "both own orders-0 in generation 1");
        assert_eq!(verdict(true), Ok(()));
    }

    #[test]
    fn late_assignment_overtakes_only_members_of_same_group() {
        let verdict = |is_deleted: bool| {
            let late = generation_with_member(2, "b", None);
            let tombstone = is_deleted.then(|| Record::ClassicGroup { group: late.group().clone(), value: None });
            let records = [late].into_iter().chain(tombstone).chain([generation_with_member(1, "", None)]).collect();
            let taken = MemberAction::Assigned { id: "b".into(), generation: 2, partitions: vec![orders_name()] };
            let revoked = MemberAction::Revoked { partitions: vec![orders_name()], lost: false };
            (Fixture::new(INVARIANT).cluster().groups(0, 1, records))
                .member(assigned(1, 1, vec![orders_name()]))
                .member(MemberEvent { member: member(2), action: taken })
                .member(MemberEvent { member: member(1), action: revoked })
                .member(assigned(1, 2, vec![]))
                .verdict
        };
        assert_violation(verdict(false), "got orders-0 before it was revoked");
        assert_eq!(verdict(true), Ok(()));
    }

    #[test]
    fn member_of_deleted_group_overtakes_again_only_after_it_has_joined_the_new_one() {
        let late = generation_with_member(2, "b", None);
        let tombstone = Record::ClassicGroup { group: late.group().clone(), value: None };
        let records = vec![late.clone(), tombstone, generation_with_member(1, "", None)];
        let taken = || {
            let action = MemberAction::Assigned { id: "b".into(), generation: 2, partitions: vec![orders_name()] };
            MemberEvent { member: member(2), action }
        };
        let rejoined = || {
            (Fixture::new(INVARIANT).cluster().groups(0, 1, records.clone()))
                .member(assigned(1, 1, vec![orders_name()]))
                .member(taken())
                .groups(3, 1, vec![late.clone()])
        };
        let verdict = |fixture: Fixture| {
            let action = MemberAction::Revoked { partitions: vec![orders_name()], lost: false };
            fixture.member(MemberEvent { member: member(1), action }).member(assigned(1, 2, vec![])).verdict
        };
        assert_eq!(verdict(rejoined()), Ok(()));
        assert_violation(verdict(rejoined().member(taken())), "got orders-0 before it was revoked");
    }

    #[test]
    fn check_fails_when_partition_has_two_owners_after_migration() {
        let classic = generation_with_member(1, "", None);
        let tombstone = Record::ClassicGroup { group: classic.group().clone(), value: None };
        let records = vec![classic, tombstone, assignment("", 1, &[0], &[])];
        let fixture =
            Fixture::new(INVARIANT).cluster().groups(0, 1, records).member(assigned(1, 1, vec![orders_name()]));
        assert_eq!(fixture.verdict, Ok(()));
        assert_violation(
            fixture.member(assigned(2, 1, vec![orders_name()])).verdict,
            "both own orders-0 in generation 1",
        );
    }

    #[test]
    fn check_fails_when_partition_is_assigned_before_revocation() {
        let fixture = || Fixture::new(INVARIANT).cluster().groups(0, 1, vec![assignment("a", 3, &[0, 1], &[])]);
        let revoking = || fixture().groups(1, 1, vec![assignment("a", 3, &[0], &[1])]);
        assert_violation(revoking().groups(2, 1, vec![assignment("b", 4, &[1], &[])]).verdict, "to both b and a");
        let revoked = || revoking().groups(2, 1, vec![assignment("a", 4, &[0], &[])]);
        assert_eq!(revoked().groups(3, 1, vec![assignment("b", 4, &[1], &[])]).verdict, Ok(()));
        assert_violation(revoked().groups(3, 1, vec![assignment("b", 4, &[0], &[])]).verdict, "to both b and a");
        // The new coordinator never had the first assignment.
        assert_eq!(fixture().groups(0, 2, vec![assignment("b", 4, &[1], &[])]).verdict, Ok(()));
    }

    #[test]
    fn check_ignores_assignment_from_stale_coordinator() {
        let next = Fixture::new(INVARIANT).cluster().groups(0, 2, vec![assignment("a", 3, &[0, 1], &[])]);
        let next = next.groups(1, 1, vec![assignment("b", 4, &[1], &[])]);
        assert_eq!(next.verdict, Ok(()));
        assert_violation(next.groups(1, 2, vec![assignment("b", 4, &[1], &[])]).verdict, "to both b and a");
    }

    #[test]
    fn check_fails_when_member_takes_partition_that_another_still_owns() {
        let revocation = MemberAction::Revoked { partitions: vec![orders_name()], lost: false };
        let taken = Fixture::new(INVARIANT).member(assigned(1, 3, vec![orders_name()])).member(assigned(
            2,
            4,
            vec![orders_name()],
        ));
        let revoked = taken.member(MemberEvent { member: member(1), action: revocation });
        assert_violation(revoked.member(assigned(1, 4, vec![])).verdict, "got orders-0 before it was revoked");
        let lost = MemberAction::Revoked { partitions: vec![orders_name()], lost: true };
        let taken = Fixture::new(INVARIANT).member(assigned(1, 3, vec![orders_name()])).member(assigned(
            2,
            4,
            vec![orders_name()],
        ));
        let lost = taken.member(MemberEvent { member: member(1), action: lost });
        assert_eq!(lost.member(assigned(1, 4, vec![])).verdict, Ok(()));
    }

    #[test]
    fn check_allows_only_static_member_to_stay_after_missed_rebalance() {
        let verdict = |instance: Option<&str>, seconds| {
            let record = generation_with_member(4, "", instance);
            let fixture = Fixture::new(INVARIANT).cluster().member(assigned(1, 3, vec![orders_name()])).wait(seconds);
            let taken = fixture.groups(0, 1, vec![record]).member(assigned(2, 4, vec![orders_name()]));
            let action = MemberAction::Revoked { partitions: vec![orders_name()], lost: false };
            taken.member(MemberEvent { member: member(1), action }).member(assigned(1, 4, vec![])).verdict
        };
        assert_eq!(verdict(Some("a"), 6), Ok(()));
        assert_violation(verdict(Some("a"), 4), "got orders-0 before it was revoked");
        assert_violation(verdict(None, 6), "got orders-0 before it was revoked");
    }

    #[test]
    fn check_allows_only_readmitted_member_to_stay_after_it_was_overtaken() {
        let verdict = |admitted: &str| {
            let fixture = Fixture::new(INVARIANT).cluster().member(assigned(1, 3, vec![orders_name()]));
            let taken = MemberAction::Assigned { id: "b".into(), generation: 4, partitions: vec![orders_name()] };
            let fixture = fixture.member(MemberEvent { member: member(2), action: taken });
            let fixture = fixture.groups(0, 1, classic_admission(admitted, 4));
            let revoked = MemberAction::Revoked { partitions: vec![orders_name()], lost: false };
            fixture.member(MemberEvent { member: member(1), action: revoked }).member(assigned(1, 4, vec![])).verdict
        };
        assert_eq!(verdict(""), Ok(()));
        assert_violation(verdict("c"), "got orders-0 before it was revoked");
    }

    #[test]
    fn check_carries_retained_partitions_into_next_generation() {
        let revocation = MemberAction::Revoked { partitions: vec![orders_name()], lost: false };
        let fixture = || Fixture::new(INVARIANT).member(assigned(1, 3, vec![orders_name()]));
        let keeps = fixture().member(assigned(1, 4, vec![])).member(assigned(2, 4, vec![orders_name()]));
        assert_violation(keeps.verdict, "both own orders-0 in generation 4");
        let revokes = fixture().member(MemberEvent { member: member(1), action: revocation });
        assert_eq!(revokes.member(assigned(1, 4, vec![])).member(assigned(2, 4, vec![orders_name()])).verdict, Ok(()));
    }

    #[test]
    fn check_fails_when_member_consumes_revoked_partition() {
        let fixture = || Fixture::new(INVARIANT).member(assigned(1, 3, vec![orders_name()]));
        assert_eq!(fixture().polled(1, 0, member(1).reader).verdict, Ok(()));
        let revocation = MemberAction::Revoked { partitions: vec![orders_name()], lost: false };
        let fixture = fixture().member(MemberEvent { member: member(1), action: revocation });
        assert_violation(fixture.polled(1, 0, member(1).reader).verdict, "consumes orders-0, which it does not own");
    }

    #[test]
    fn check_tells_recreated_topic_from_deleted_one_only_in_consumer_group() {
        use metadata::record::Record::{RemoveTopic, Topic};
        let deleted = orders().topic_id;
        let recreated = TopicId(uuid::Uuid::from_u128(71));
        let verdict = |topic: Option<TopicId>| {
            let mut record = assignment("b", 4, &[], &[]);
            if let Record::CurrentAssignment { value: Some(value), .. } = &mut record {
                value.assigned.extend(topic.map(|topic| (topic, [orders().partition].into())));
            }
            let taken = MemberAction::Assigned { id: "b".into(), generation: 4, partitions: vec![orders_name()] };
            let revoked = MemberAction::Revoked { partitions: vec![orders_name()], lost: false };
            (Fixture::new(INVARIANT).cluster().member(assigned(1, 3, vec![orders_name()])))
                .record(RemoveTopic { topic_id: deleted })
                .record(Topic { name: "orders".into(), topic_id: recreated })
                .groups(0, 1, vec![record])
                .member(MemberEvent { member: member(2), action: taken })
                .member(MemberEvent { member: member(1), action: revoked })
                .member(assigned(1, 4, vec![]))
                .verdict
        };
        assert_eq!(verdict(Some(recreated)), Ok(()));
        assert_violation(verdict(Some(deleted)), "got orders-0 before it was revoked");
        assert_violation(verdict(None), "got orders-0 before it was revoked");
    }
}
