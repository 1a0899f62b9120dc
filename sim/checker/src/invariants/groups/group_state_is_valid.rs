//! Pure. The records of a group form a state that KIP-848 allows (`GroupMetadataManager`, `CurrentAssignmentBuilder`).
//! A client recovers from most mistakes of this kind by joining again, so its history does not show them.
//!
//! For example, no partition is in the target assignments of two members, and no member's epoch is ahead of its
//! group's. The function `defect` has the list. Few of these rules concern classic groups, and none concerns share
//! groups. `group_coordinator_matches_model` checks when the members and the epochs change.
//!
//! A group is excused if the faults destroyed its records, or once a write to its partition of `__consumer_offsets` has
//! failed.

use crate::{
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Guarantee,
};
use broker_events::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use groups::record::{ClassicGroupValue, CurrentAssignmentValue, MemberState, MemberValue, Record, TopicPartitions};
use protocol::ids::{Offset, PartitionIndex, TopicId};

/// Checks each batch that changes a group.
pub const INVARIANT: Invariant = Invariant {
    name: "group_state_is_valid",
    description: "a group's records form a valid state",
    needs: &[Guarantee::GroupState, Guarantee::KnownWrites],
    ..Invariant::stateless(&[EventKind::Replica], check)
};

/// A group as its records describe it.
#[derive(Default)]
struct LoggedGroup<'a> {
    classic: Option<&'a ClassicGroupValue>,
    epoch: Option<i32>,
    target_epoch: Option<i32>,
    members: SortedMap<&'a str, &'a MemberValue>,
    targets: SortedMap<&'a str, &'a TopicPartitions>,
    assignments: SortedMap<&'a str, &'a CurrentAssignmentValue>,
}

fn put<'a, T>(map: &mut SortedMap<&'a str, &'a T>, member: &'a str, value: &'a Option<T>) {
    match value {
        Some(value) => map.insert(member, value),
        None => map.remove(member),
    };
}

fn partitions(all: &TopicPartitions) -> impl Iterator<Item = (TopicId, PartitionIndex)> {
    all.iter().flat_map(|(topic, partitions)| partitions.iter().map(|partition| (*topic, *partition)))
}

fn are_distinct<T: Ord>(mut all: impl Iterator<Item = T>) -> bool {
    let mut seen = SortedSet::new();
    all.all(|one| seen.insert(one))
}

fn is_led_by_member(group: &ClassicGroupValue) -> bool {
    group.members.iter().any(|member| group.leader.as_ref() == Some(&member.member))
}

impl<'a> LoggedGroup<'a> {
    fn before(ledger: &'a Ledger, name: &'a str, limit: Offset) -> Self {
        let mut group = Self::default();
        for (_, record) in ledger.groups.membership(name).take_while(|(end, _)| *end <= limit) {
            match record {
                Record::ClassicGroup { value, .. } => group.classic = value.as_ref(),
                Record::ConsumerGroup { value, .. } => group.epoch = value.as_ref().map(|value| value.epoch.0),
                Record::TargetEpoch { value, .. } => group.target_epoch = value.map(|(epoch, _)| epoch.0),
                Record::Member { member, value, .. } => put(&mut group.members, member, value),
                Record::TargetAssignment { member, value, .. } => put(&mut group.targets, member, value),
                Record::CurrentAssignment { member, value, .. } => put(&mut group.assignments, member, value),
                Record::Offset { .. }
                | Record::PartitionMetadata { .. }
                | Record::RegularExpression { .. }
                | Record::Share { .. }
                | Record::Streams { .. } => {}
            }
        }
        group
    }

    /// Says what is wrong with this state, or with the change from `old`.
    fn defect(&self, old: &Self) -> Option<&'static str> {
        if let Some(classic) = self.classic {
            if self.epoch.is_some() {
                return Some("it is both a classic and a consumer group");
            }
            // The record of a downgrade has no leader, which tells the next coordinator that the group must rebalance.
            let is_downgrade = !old.members.is_empty();
            if !classic.members.is_empty() && !is_led_by_member(classic) && !is_downgrade {
                return Some("its leader is no member");
            }
        }

        if !self.members.keys().eq(self.assignments.keys()) {
            return Some("its members are not those that have an assignment");
        }
        if !self.targets.keys().all(|id| self.members.contains_key(id)) {
            return Some("a target assignment has no member");
        }
        if !are_distinct(self.members.values().filter_map(|member| member.instance.as_ref())) {
            return Some("two members have one instance id");
        }

        self.assignment_defect()
    }

    /// Says what is wrong with the target assignment, or with the members' progress towards it.
    fn assignment_defect(&self) -> Option<&'static str> {
        if !are_distinct(self.targets.values().flat_map(|target| partitions(target))) {
            return Some("a partition is in two target assignments");
        }
        if self.target_epoch > self.epoch {
            return Some("its assignment epoch is above its group epoch");
        }
        if self.assignments.values().any(|current| Some(current.member_epoch.0) > self.target_epoch) {
            return Some("a member epoch is above its assignment epoch");
        }

        for (id, current) in &self.assignments {
            let is_reconciled = current.state == MemberState::Stable && Some(current.member_epoch.0) == self.epoch;
            if is_reconciled && !partitions(&current.assigned).eq(self.target(id)) {
                return Some("a stable member does not have its target assignment");
            }
        }
        for current in self.assignments.values() {
            if !current.pending_revocation.is_empty() && current.state != MemberState::UnrevokedPartitions {
                return Some("a member has partitions to revoke, but is not revoking");
            }
        }
        None
    }

    fn target(&self, id: &str) -> impl Iterator<Item = (TopicId, PartitionIndex)> {
        self.targets.get(id).into_iter().flat_map(|it| partitions(it))
    }
}

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let AnyEvent::Replica(ReplicaEvent::GroupsWritten { partition, leader_epoch, base_offset, end, records }) =
        observed.event
    else {
        return Ok(());
    };
    if !ledger.groups.is_latest(*partition, *leader_epoch) {
        return Ok(());
    }

    let changes = records.iter().filter(|it| !matches!(it, Record::Offset { .. }) && !it.is_no_op());
    for name in changes.map(Record::group).collect::<SortedSet<_>>() {
        let old = LoggedGroup::before(ledger, name, *base_offset);
        if let Some(what) = LoggedGroup::before(ledger, name, *end).defect(&old) {
            INVARIANT.judge(ledger, fail!(group(name), "group {name}: {what}"))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{
        Fixture, assert_violation, assignment, epoch, generation, generation_with_member, orders,
    };
    use groups::ids::GroupEpoch;

    fn verdict(records: Vec<Record>) -> Result<(), String> {
        Fixture::new(INVARIANT).cluster().groups(0, 1, records).verdict
    }

    fn target_epoch(epoch: i32) -> Record {
        Record::TargetEpoch { group: "readers".into(), value: Some((GroupEpoch(epoch), protocol::ids::WallMillis(0))) }
    }

    /// Returns a record that makes `orders-0` the target assignment of a member.
    fn target(member: &str) -> Record {
        let partitions = [(orders().topic_id, [orders().partition].into())].into();
        Record::TargetAssignment { group: "readers".into(), member: member.into(), value: Some(partitions) }
    }

    fn subscription(member: &str, instance: &str, topic: &str) -> Record {
        let value = MemberValue {
            instance: Some(instance.into()),
            rack: None,
            client_id: String::new(),
            client_host: String::new(),
            topics: [topic.into()].into(),
            regex: None,
            rebalance_timeout_ms: 1,
            assignor: None,
            classic: None,
        };
        Record::Member { group: "readers".into(), member: member.into(), value: Some(value) }
    }

    /// Writes a valid group in epoch 4, whose stable members `a` and `b` have no partitions, and then `changes`.
    fn changed(changes: Vec<Record>) -> Result<(), String> {
        let mut records = vec![epoch(4), target_epoch(4)];
        for member in ["a", "b"] {
            let mut stable = assignment(member, 4, &[], &[]);
            if let Record::CurrentAssignment { value: Some(value), .. } = &mut stable {
                value.pending_revocation.clear();
            }
            records.extend([subscription(member, member, "orders"), stable]);
        }
        let end = records.len() as i64;
        Fixture::new(INVARIANT).cluster().groups(0, 1, records).groups(end, 1, changes).verdict
    }

    #[test]
    fn check_fails_when_records_do_not_form_a_group() {
        assert_eq!(verdict(vec![epoch(4)]), Ok(()));
        assert_violation(verdict(vec![epoch(4), generation(4)]), "both a classic and a consumer group");
        assert_violation(
            verdict(vec![epoch(4), assignment("a", 4, &[], &[])]),
            "its members are not those that have an assignment",
        );
        assert_violation(verdict(vec![generation_with_member(4, "a", None)]), "its leader is no member");
    }

    #[test]
    fn check_fails_when_epochs_of_consumer_group_do_not_fit() {
        assert_eq!(changed(vec![epoch(5), subscription("a", "a", "bills")]), Ok(()));
        assert_violation(changed(vec![target_epoch(5)]), "its assignment epoch is above its group epoch");
        assert_violation(changed(vec![target_epoch(3)]), "a member epoch is above its assignment epoch");
    }

    #[test]
    fn check_fails_when_members_and_assignments_do_not_fit() {
        assert_violation(changed(vec![subscription("b", "a", "orders")]), "two members have one instance id");
        assert_violation(changed(vec![target("c")]), "a target assignment has no member");
        assert_violation(changed(vec![target("a"), target("b")]), "a partition is in two target assignments");
        assert_violation(changed(vec![target("a")]), "a stable member does not have its target assignment");
        assert_violation(changed(vec![assignment("a", 4, &[], &[0])]), "has partitions to revoke, but is not revoking");
    }
}
