//! Pure. The records of a group form a state that KIP-848 allows, and the coordinator answers according to that state
//! (`GroupMetadataManager`, `CurrentAssignmentBuilder`). A client recovers from most mistakes of this kind by joining
//! again, so its history does not show them.

use crate::event::Exchange;
use crate::invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent};
use crate::ledger::Exemption;
use crate::time::SimTime;
use broker_events::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use groups::record::{ClassicGroupValue, CurrentAssignmentValue, MemberState, MemberValue, Record, TopicPartitions};
use metadata::config::broker_keys;
use protocol::{
    api,
    error_code::ErrorCode,
    ids::{BrokerId, Offset, PartitionIndex, TopicId, TopicPartition},
};
use std::time::Duration;
use storage::event::LogEvent;

/// Checks each batch that changes a group, and each response to a member during which the group has not changed.
pub const INVARIANT: Invariant = Invariant {
    name: "group_state_is_valid",
    description: "a group's records form a valid state, and its members get the responses that follow from it",
    ..Invariant::stateful::<GroupStateIsValid>(&[EventKind::Replica, EventKind::Log, EventKind::Exchange])
};

#[derive(Default)]
struct GroupStateIsValid {
    /// When a record other than an offset was last written for each group.
    changed_at: SortedMap<String, SimTime>,
    /// The partitions that have had a failed write.
    failed: SortedSet<TopicPartition>,
    /// When each coordinator last finished loading.
    loaded_at: SortedMap<(BrokerId, TopicPartition), SimTime>,
}

/// A group as its records describe it.
#[derive(Default)]
struct LoggedGroup<'a> {
    /// The offset after its last record.
    end: Offset,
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

fn first_broken<const N: usize>(rules: [(bool, &'static str); N]) -> Option<&'static str> {
    rules.into_iter().find_map(|(holds, what)| (!holds).then_some(what))
}

impl<'a> LoggedGroup<'a> {
    fn before(ledger: &'a Ledger, name: &'a str, limit: Offset) -> Self {
        let mut group = Self::default();
        for (end, record) in ledger.groups.membership(name).take_while(|(end, _)| *end <= limit) {
            group.end = end;
            match record {
                Record::ClassicGroup { value, .. } => group.classic = value.as_ref(),
                Record::ConsumerGroup { value, .. } => group.epoch = value.as_ref().map(|value| value.epoch.0),
                Record::TargetEpoch { value, .. } => group.target_epoch = value.map(|epoch| epoch.0),
                Record::Member { member, value, .. } => put(&mut group.members, member, value),
                Record::TargetAssignment { member, value, .. } => put(&mut group.targets, member, value),
                Record::CurrentAssignment { member, value, .. } => put(&mut group.assignments, member, value),
                Record::Offset { .. }
                | Record::PartitionMetadata { .. }
                | Record::RegularExpression { .. }
                | Record::Share { .. } => {}
            }
        }
        group
    }

    /// Says what is wrong with this state, or with the change from `old`.
    fn defect(&self, old: &Self) -> Option<&'static str> {
        let Self { classic, epoch, target_epoch, members, targets, assignments, .. } = self;
        let has_leader = |it: &ClassicGroupValue| it.members.iter().any(|one| it.leader.as_ref() == Some(&one.member));
        // Its record has no leader, which tells the next coordinator that the group must rebalance.
        let is_downgrade = !old.members.is_empty();
        let subscriptions = |group: &Self| -> SortedMap<&'a str, _> {
            let named = group.members.iter().filter(|(_, it)| !it.topics.is_empty());
            named.map(|(id, &it)| (it.instance.as_deref().unwrap_or(id), &it.topics)).collect()
        };
        let has_reached_target = |(id, it): (&&str, &&CurrentAssignmentValue)| {
            let is_done = it.state == MemberState::Stable && Some(it.member_epoch.0) == *epoch;
            !is_done || partitions(&it.assigned).eq(self.target(id))
        };
        let is_revoking = |it: &CurrentAssignmentValue| it.state == MemberState::UnrevokedPartitions;
        first_broken([
            (classic.is_none() || epoch.is_none(), "it is both a classic and a consumer group"),
            (
                classic.is_none_or(|it| it.members.is_empty() || has_leader(it) || is_downgrade),
                "its leader is no member",
            ),
            (members.keys().eq(assignments.keys()), "its members are not those that have an assignment"),
            (targets.keys().all(|id| members.contains_key(id)), "a target assignment has no member"),
            (are_distinct(members.values().filter_map(|it| it.instance.as_ref())), "two members have one instance id"),
            (are_distinct(targets.values().flat_map(|it| partitions(it))), "a partition is in two target assignments"),
            (target_epoch <= epoch, "its assignment epoch is above its group epoch"),
            (
                assignments.values().all(|it| Some(it.member_epoch.0) <= *target_epoch),
                "a member epoch is above its assignment epoch",
            ),
            (assignments.iter().all(has_reached_target), "a stable member does not have its target assignment"),
            (
                assignments.values().all(|it| it.pending_revocation.is_empty() || is_revoking(it)),
                "a member has partitions to revoke, but is not revoking",
            ),
            (
                *epoch != old.epoch || subscriptions(self) == subscriptions(old),
                "its subscriptions have changed within a group epoch",
            ),
        ])
    }

    /// Returns whether its members could form a classic group.
    fn is_all_classic(&self) -> bool {
        let protocols = |it: &&'a MemberValue| it.classic.iter().flat_map(|it| &it.protocols).map(|(name, _)| name);
        let is_common = |name| self.members.values().all(|member| protocols(member).any(|other| other == name));
        self.members.values().take(1).flat_map(protocols).any(is_common)
    }

    fn target(&self, id: &str) -> impl Iterator<Item = (TopicId, PartitionIndex)> {
        self.targets.get(id).into_iter().flat_map(|it| partitions(it))
    }

    /// Returns whether a member is behind the group epoch, or lacks partitions that nobody else has any more.
    fn can_advance(&self, id: &str, own: &CurrentAssignmentValue) -> bool {
        let others = self.assignments.iter().filter(|(other, _)| **other != id);
        let mut taken = others.flat_map(|(_, it)| partitions(&it.assigned).chain(partitions(&it.pending_revocation)));
        Some(own.member_epoch.0) < self.epoch
            || own.state == MemberState::UnreleasedPartitions && !taken.any(|tp| self.target(id).any(|it| it == tp))
    }

    /// Says what is wrong with a response to a member of a consumer group, for which nothing was written.
    fn wrong_response(&self, exchange: &Exchange, id: &str, error: ErrorCode) -> Option<&'static str> {
        let own = self.assignments.get(id).filter(|it| it.member_epoch.0 >= 0)?;
        let is_revoking = own.state == MemberState::UnrevokedPartitions;
        let epoch = exchange.generation();
        let is_heartbeat = exchange.is(&[api::CONSUMER_GROUP_HEARTBEAT]);
        match error {
            ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId | ErrorCode::UnreleasedInstanceId => {
                Some("it is a member")
            }
            ErrorCode::None if exchange.is(&[api::LEAVE_GROUP]) || is_heartbeat && epoch < Some(0) => {
                Some("it has not been removed")
            }
            ErrorCode::None if is_heartbeat => {
                (!is_revoking && self.can_advance(id, own)).then_some("its assignment could have advanced")
            }
            ErrorCode::None | ErrorCode::RebalanceInProgress if exchange.is(&[api::HEARTBEAT]) => {
                let must_rejoin = is_revoking || self.can_advance(id, own);
                (must_rejoin == error.is_none()).then_some(if must_rejoin {
                    "it must rejoin"
                } else {
                    "it need not rejoin"
                })
            }
            _ => None,
        }
    }
}

impl GroupStateIsValid {
    fn wrong_batch(&mut self, ledger: &Ledger, name: &str, base_offset: Offset, end: Offset) -> Option<&'static str> {
        self.changed_at.insert(name.to_owned(), ledger.now);
        let [old, new] = [base_offset, end].map(|limit| LoggedGroup::before(ledger, name, limit));
        let may_downgrade = !ledger.setup.has_property(broker_keys::GROUP_CONSUMER_MIGRATION_POLICY)
            && !ledger.setup.has_property(broker_keys::GROUP_MAX_SIZE);
        new.defect(&old)
            .or((may_downgrade && new.is_all_classic()).then_some("it was not downgraded to a classic group"))
    }

    fn wrong_response(&self, ledger: &Ledger, name: &str, exchange: &Exchange) -> Option<String> {
        let id = exchange.member()?;
        let tp = ledger.metadata.offsets_partition(name)?;
        let leads_since = ledger.health.role_changed_at(exchange.broker, tp);
        ledger.nodes.replica(exchange.broker, tp)?.leading.filter(|epoch| ledger.groups.is_latest(tp, *epoch))?;
        self.changed_at.get(name).filter(|at| leads_since.max(**at) < exchange.sent_at)?;
        let group = LoggedGroup::before(ledger, name, Offset(i64::MAX));
        if group.end > ledger.committed.true_high_watermark(tp) {
            return None;
        }
        let mut errors = exchange.answers().into_iter().map(|entry| entry.error());
        let error = errors.find(|error| !error.is_none()).unwrap_or(ErrorCode::None);
        // A loading coordinator accepts every heartbeat (`GroupCoordinatorService.heartbeat`).
        let loaded_at = self.loaded_at.get(&(exchange.broker, tp));
        let is_loaded = loaded_at.is_some_and(|at| (leads_since..exchange.sent_at).contains(at));
        let has_written = self.changed_at.get(name).is_some_and(|at| *at >= leads_since);
        if !is_loaded && !has_written && error.is_none() && exchange.is(&[api::HEARTBEAT]) {
            return None;
        }
        let what = group.wrong_response(exchange, id, error).or_else(|| {
            // A classic group writes no record when it removes a member. But each has new timeouts after a failover.
            let member = group.classic?.members.iter().find(|it| *it.member == *id && it.instance.is_none())?;
            let timeout = u64::from(member.session_timeout_ms.min(member.rebalance_timeout_ms).unsigned_abs());
            let is_kept = ledger.now < leads_since + Duration::from_millis(timeout) / 2
                && !ledger.sessions.member(name, id)?.has_left;
            (is_kept && error == ErrorCode::UnknownMemberId).then_some("its new coordinator has just loaded it")
        })?;
        Some(format!("{exchange} returned {error} to {id}, but {what}"))
    }

    fn verdict(&self, ledger: &Ledger, name: &str, what: &str) -> Result<(), String> {
        let has_failed = ledger.metadata.offsets_partition(name).is_some_and(|tp| self.failed.contains(&tp));
        let is_excused = ledger.excuses().has_group_lost_state(name)
            && ledger.exemptions.grant(Exemption::LostGroupState)
            || has_failed && ledger.exemptions.grant(Exemption::UnreportedWrite);
        if is_excused { Ok(()) } else { Err(format!("group {name}: {what}")) }
    }
}

impl Check for GroupStateIsValid {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        match observed.event {
            AnyEvent::Log(LogEvent::Failed { partition, .. }) => _ = self.failed.insert(*partition),
            AnyEvent::Replica(ReplicaEvent::CoordinatorLoaded { partition, .. }) => {
                self.loaded_at.insert((observed.broker, *partition), ledger.now);
            }
            AnyEvent::Replica(ReplicaEvent::GroupsWritten { partition, leader_epoch, base_offset, end, records })
                if ledger.groups.is_latest(*partition, *leader_epoch) =>
            {
                let changes = records.iter().filter(|it| !matches!(it, Record::Offset { .. }) && !it.is_no_op());
                for name in changes.map(Record::group).collect::<SortedSet<_>>() {
                    if let Some(what) = self.wrong_batch(ledger, name, *base_offset, *end) {
                        self.verdict(ledger, name, what)?;
                    }
                }
            }
            AnyEvent::Exchange(exchange)
                if exchange.is(&[
                    api::JOIN_GROUP,
                    api::SYNC_GROUP,
                    api::HEARTBEAT,
                    api::LEAVE_GROUP,
                    api::CONSUMER_GROUP_HEARTBEAT,
                ]) && exchange.response().is_some() =>
            {
                let name = exchange.request().text("group_id");
                if let Some(what) = self.wrong_response(ledger, name, exchange) {
                    self.verdict(ledger, name, &what)?;
                }
            }
            _ => {}
        }
        Ok(())
    }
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
        Record::TargetEpoch { group: "readers".into(), value: Some(GroupEpoch(epoch)) }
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
        assert_violation(
            changed(vec![subscription("a", "a", "bills")]),
            "subscriptions have changed within a group epoch",
        );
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
