//! Pure. When a group with members changes its protocol, and what the members keep (KIP-848).

use super::{
    super::{
        answers::{Generation, GroupAnswer},
        changes::Change,
        classic::{ClassicGroup, ClassicMember, JoinFields, millis, name_bytes, topics_in},
        group::Protocol,
        operation::GroupOperation,
        require_equal,
        timers::Timers,
    },
    ConsumerGroup, PartitionSet, existing_partitions, named_partitions,
};
use client::consumer::consumer_protocol::{Subscription, decode_assignment, decode_subscription};
use collections::SortedMap;
use groups::{
    classic::CONSUMER,
    decision::{Decision, UpgradeObstacle},
    ids::{MemberEpoch, MemberId},
    record::{ClassicMemberMetadata, CurrentAssignmentValue, MemberState, MemberValue},
};

/// The members of the classic group after a downgrade, each with the partitions of its assignment.
type Successors = SortedMap<MemberId, (ClassicMember, PartitionSet)>;

/// The upgrade.
impl GroupOperation<'_> {
    /// Returns the consumer group that the classic group becomes, unless it must stay as it is (`validateOnlineUpgrade`,
    /// `ConsumerGroup.fromClassicGroup`).
    pub(super) fn upgraded_group(&self) -> Option<ConsumerGroup> {
        let group = self.classic();
        let is_allowed = self.settings.may_upgrade
            && group.protocol_type == CONSUMER
            && group.members.len() <= self.settings.consumer_size_max;
        if !is_allowed || self.has_unmodelled_obstacle() {
            return None;
        }

        let names = group.members.values().take(1).flat_map(|member| &member.protocols).map(|(name, _)| name);
        let common = group.protocol.iter().chain(names).find(|name| group.all_support(name, None));
        let mut members = SortedMap::new();
        for (id, member) in &group.members {
            members.insert(id.clone(), upgraded_member(member, common?)?);
        }
        let assignments = self.upgraded_assignments(common.map_or("", String::as_str))?;
        let epoch = Some(group.generation);
        Some(ConsumerGroup { epoch, target_epoch: group.generation, members, assignments, ..ConsumerGroup::default() })
    }

    /// Each member keeps its assignment, and what it reports as owned unless another has that. Returns `None` if the leader
    /// has assigned a partition twice, or if something is malformed.
    fn upgraded_assignments(&self, protocol: &str) -> Option<SortedMap<MemberId, CurrentAssignmentValue>> {
        let group = self.classic();
        let mut owners = SortedMap::new();
        for (id, member) in &group.members {
            for tp in existing_partitions(self.image, &decode_assignment(&member.assignment).ok()?) {
                if owners.insert(tp, id).is_some() {
                    return None;
                }
            }
        }
        for (id, member) in &group.members {
            for tp in existing_partitions(self.image, &decode_subscription(member.metadata(protocol)?).ok()?.owned) {
                owners.entry(tp).or_insert(id);
            }
        }

        let stable = CurrentAssignmentValue {
            member_epoch: MemberEpoch(group.generation),
            previous_member_epoch: MemberEpoch(group.generation),
            state: MemberState::Stable,
            assigned: SortedMap::new(),
            pending_revocation: SortedMap::new(),
            assignment_epochs: SortedMap::new(),
        };
        let mut assignments: SortedMap<_, _> = group.members.keys().map(|id| (id.clone(), stable.clone())).collect();
        for ((topic, index), id) in owners {
            assignments.get_mut(id)?.assigned.entry(topic).or_default().insert(index);
        }
        Some(assignments)
    }

    /// Returns whether the coordinator has refused the upgrade for the user data or the size of the assignments.
    fn has_unmodelled_obstacle(&self) -> bool {
        self.decisions.iter().any(|decision| {
            matches!(
                decision,
                Decision::UpgradeRefused { obstacle: UpgradeObstacle::UserData | UpgradeObstacle::TooManyBytes, .. }
            )
        })
    }
}

/// Returns a member's record, whose first protocol is the common one, unless its subscription is malformed.
fn upgraded_member(member: &ClassicMember, common: &str) -> Option<MemberValue> {
    let mut protocols = member.protocols.clone();
    protocols.sort_by_key(|(name, _)| name != common);
    Some(MemberValue {
        instance: member.instance.clone(),
        rack: None,
        client_id: String::new(),
        client_host: String::new(),
        topics: topics_in(member.metadata(common)?)?.iter().map(|name| (**name).into()).collect(),
        regex: None,
        rebalance_timeout_ms: member.rebalance_timeout_ms as i32,
        assignor: None,
        classic: Some(ClassicMemberMetadata { session_timeout_ms: member.session_timeout_ms as i32, protocols }),
    })
}

/// The downgrade.
impl GroupOperation<'_> {
    /// Downgrades the group if only classic members remain, and returns whether it has. Those must take over the
    /// partitions of the removed ones (`validateOnlineDowngradeWithFencedMembers`).
    pub(super) fn downgrade_without(
        &mut self,
        removed: &[&MemberId],
        reasons: &[&'static str],
    ) -> Result<bool, String> {
        let Some(successors) = self.classic_members_without(removed) else { return Ok(false) };
        if !self.must_downgrade(&successors) {
            return Ok(false);
        }
        self.downgrade(successors)?;
        self.store_unfinished();
        self.start_rebalance(reasons);
        Ok(true)
    }

    /// Downgrades the group if a static classic member takes the place of the last member with the consumer protocol, and
    /// returns whether it has (`validateOnlineDowngradeWithReplacedMember`).
    pub(super) fn downgrade_by_join(
        &mut self,
        join: &JoinFields<'_>,
        member: &MemberId,
        subscription: &Subscription,
    ) -> Result<bool, String> {
        let before = &self.before.consumer;
        let owner = before.instance_owner(join.sender.instance).filter(|owner| !before.is_classic(owner));
        let Some(replaced) = owner.map(MemberId::from) else { return Ok(false) };
        let Some(mut successors) = self.classic_members_without(&[&replaced]) else { return Ok(false) };

        let mut reasons = Vec::new();
        let topics = subscription.topics.iter().map(|name| &**name).collect();
        if before.subscription(&replaced) != (topics, None) {
            reasons.push("subscription-changed");
        }
        let has_started = self.reported().any(|change| matches!(change, Change::StartRebalance { .. }));
        if self.have_topics_changed(before).unwrap_or(has_started) {
            reasons.push("topics-changed");
        }
        let is_reconciled = |id: &MemberId| before.is_in(id, MemberState::Stable) && !before.is_behind(id);
        if before.is_assigning() || !successors.keys().all(is_reconciled) {
            reasons.push("migrated");
            // The rebalance that is under way also takes in that the predecessor's choice no longer counts.
            reasons.extend(before.members[&replaced].assignor.is_some().then_some("assignor-changed"));
        }

        let partitions = if reasons.is_empty() { before.target(&replaced) } else { before.owned(&replaced) };
        successors.insert(member.clone(), (join.member.clone(), partitions));
        if !self.must_downgrade(&successors) {
            return Ok(false);
        }

        if join.sender.member.is_empty() {
            self.expect(Change::Replace { old: replaced, new: member.clone() });
        }
        self.downgrade(successors)?;
        if reasons.is_empty() {
            let generation = self.classic().generation_for(member);
            let as_follower = Generation { leader: MemberId::default(), members: Vec::new(), ..generation };
            self.record = Some(self.classic().stored());
            self.answer(join.id, GroupAnswer::Joined(as_follower));
        } else {
            self.store_unfinished();
            self.wait_for_generation(member, join.id);
            self.start_rebalance(&reasons);
        }
        Ok(true)
    }

    /// Returns the other members with all that they may still read, unless one has the consumer protocol.
    fn classic_members_without(&self, removed: &[&MemberId]) -> Option<Successors> {
        let group = &self.before.consumer;
        let mut successors = Successors::new();
        for (id, value) in group.members.iter().filter(|(id, _)| !removed.contains(id)) {
            let classic = value.classic.as_ref()?;
            let member = ClassicMember {
                instance: value.instance.clone(),
                session_timeout_ms: millis(classic.session_timeout_ms),
                rebalance_timeout_ms: millis(value.rebalance_timeout_ms),
                protocols: classic.protocols.clone(),
                name_bytes: name_bytes(&value.client_id, &value.client_host, value.instance.as_deref()),
                ..ClassicMember::default()
            };
            successors.insert(id.clone(), (member, group.owned(id)));
        }
        Some(successors)
    }

    /// The model does not encode assignments, so it leaves it to the coordinator whether a group that fills more than half
    /// of a record fits into one.
    fn must_downgrade(&self, successors: &Successors) -> bool {
        let members = || successors.values().map(|(member, _)| member);
        let mut names = members().take(1).flat_map(|member| &member.protocols).map(|(name, _)| name);
        let has_common_protocol = names.any(|name| members().all(|member| member.metadata(name).is_some()));

        let partitions: usize = successors.values().map(|(_, partitions)| partitions.len()).sum();
        let bytes = members().map(ClassicMember::record_bytes).sum::<usize>() + size_of::<i32>() * partitions;
        let fits = 2 * bytes <= self.settings.record_bytes_max || self.after.protocol() == Protocol::Classic;
        self.settings.may_downgrade && successors.len() <= self.settings.classic_size_max && has_common_protocol && fits
    }

    /// Makes a stable classic group, whose generation is the group epoch (`convertToClassicGroup`).
    fn downgrade(&mut self, successors: Successors) -> Result<(), String> {
        let record = self.after.classic_record.as_ref().filter(|_| self.after.protocol() == Protocol::Classic);
        let record = record.ok_or("did not downgrade a group that has only classic members")?;

        let mut members = SortedMap::new();
        for (id, (member, partitions)) in successors {
            let stored = record.members.iter().find(|stored| stored.member == id);
            let assignment = stored.map(|stored| stored.assignment.clone()).unwrap_or_default();
            let expected = named_partitions(self.image, &partitions);
            require_equal(&format!("stored for {id} the assignment"), decode_assignment(&assignment), Ok(expected))?;
            members.insert(id, ClassicMember { assignment, ..member });
        }

        self.expect(Change::Migrate);
        self.has_checked_consumers = true;
        self.live.timers = Timers::default();
        *self.classic_mut() = ClassicGroup::stable(self.before.consumer.group_epoch(), CONSUMER, members);
        for id in self.classic_member_ids() {
            self.renew_classic_session(&id);
        }
        Ok(())
    }

    /// Expects a record without a leader, from which the next coordinator learns that the group must rebalance.
    fn store_unfinished(&mut self) {
        let mut stored = self.classic().stored();
        stored.leader = None;
        self.record = Some(stored);
    }
}
