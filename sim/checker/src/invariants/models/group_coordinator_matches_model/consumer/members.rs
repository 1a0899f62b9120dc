//! Pure. How the members of a consumer group come and go, and which timers each of them has (KIP-848).

use super::{
    super::{
        changes::Change,
        classic::millis,
        operation::GroupOperation,
        require_equal,
        timers::{Timer, Timers},
    },
    ConsumerGroup,
};
use collections::{SortedMap, SortedSet};
use groups::{
    ids::MemberId,
    record::{MemberState, Record},
};

/// A member that must be removed, with the name of the reason.
pub(super) type Removal = (MemberId, &'static str);

/// Members.
impl GroupOperation<'_> {
    /// Checks that the group has the members of `before` without those `removed`, and with `sender`. The records of the
    /// others are as they were.
    pub(super) fn check_members(
        &mut self,
        before: &ConsumerGroup,
        removed: &[&MemberId],
        sender: Option<&MemberId>,
    ) -> Result<(), String> {
        self.has_checked_consumers = true;
        let after = &self.after.consumer;
        let is_unchanged = !self.written.iter().any(|record| matches!(record, Record::Member { .. }));
        if is_unchanged && removed.is_empty() && sender.is_none_or(|sender| after.members.contains_key(sender)) {
            return Ok(());
        }

        let others = || before.members.iter().filter(|(id, _)| !removed.contains(id) && Some(*id) != sender);
        let expected: SortedSet<&MemberId> = others().map(|(id, _)| id).chain(sender).collect();
        require_equal("left the members", after.members.keys().collect(), expected)?;
        for (id, value) in others() {
            let stored = &after.members[id];
            let found = (&stored.instance, &stored.topics, stored.rebalance_timeout_ms, &stored.classic);
            let expected = (&value.instance, &value.topics, value.rebalance_timeout_ms, &value.classic);
            if found != expected {
                return Err(format!("stored {found:?} instead of {expected:?} for {id}"));
            }
        }
        Ok(())
    }

    /// Checks that the sender of an accepted request is a member, in the place of `replaced` if it has a predecessor.
    pub(super) fn admit_consumer(
        &mut self,
        before: &ConsumerGroup,
        replaced: Option<&MemberId>,
        member: &MemberId,
    ) -> Result<(), String> {
        if let Some(old) = replaced {
            self.expect(Change::Replace { old: old.clone(), new: member.clone() });
            self.live.timers.cancel_all_of(old);
        } else if !before.members.contains_key(member) {
            self.expect(Change::Admit(member.clone()));
        }
        self.check_members(before, replaced.as_slice(), Some(member))
    }

    /// Each removal starts a rebalance (`consumerGroupFenceMembers`).
    pub(super) fn remove_consumers(&mut self, removals: &[Removal]) -> Result<(), String> {
        if removals.is_empty() || !self.is_appended {
            return Ok(());
        }
        for (member, reason) in removals {
            self.expect(Change::Remove { member: member.clone(), reason });
            self.live.timers.cancel_all_of(member);
        }

        let removed: Vec<&MemberId> = removals.iter().map(|(member, _)| member).collect();
        let reasons: Vec<&str> = removals.iter().map(|(_, reason)| *reason).collect();
        if self.downgrade_without(&removed, &reasons)? {
            return Ok(());
        }

        let before = &self.before.consumer;
        let epoch = before.group_epoch() + 1;
        self.expect_rebalance(epoch, &reasons);
        // A missing decision says more than the record that follows from it.
        self.compare_changes()?;
        self.check_members(before, &removed, None)?;
        self.check_bystanders(before, None)?;
        require_equal("left the group epoch", self.after.consumer.epoch, Some(epoch))
    }
}

/// Timers.
impl GroupOperation<'_> {
    /// The coordinator may report a rebalance that it finds unfinished, which changes nothing.
    pub(in super::super) fn load_consumer_group(&mut self) {
        self.restart_consumer_timers();
        let resumed =
            Change::StartRebalance { epoch: self.before.consumer.group_epoch(), reason: "coordinator-loaded" };
        if self.before.consumer.state() != "Stable" && self.reported().any(|change| change == resumed) {
            self.expect(resumed);
        }
    }

    /// Source: `GroupMetadataManager.onLoaded`.
    pub(in super::super) fn restart_consumer_timers(&mut self) {
        self.live.timers = Timers::default();
        let group = &self.after.consumer;
        // A log that has lost a batch can have the assignment of a member without its record.
        for member in group.members.keys().chain(group.assignments.keys()).chain(group.targets.keys()) {
            self.renew_consumer_timers(member);
        }
    }

    /// Renews a member's session. The time for a revocation starts with each new assignment that asks for one. A classic
    /// member revokes by joining again instead (`scheduleConsumerGroupSessionTimeout`, `maybeReconcile`).
    pub(super) fn renew_consumer_timers(&mut self, member: &MemberId) {
        let group = &self.after.consumer;
        let value = group.members.get(member);
        let classic = value.and_then(|value| value.classic.as_ref());
        let session_ms = match classic {
            Some(classic) => millis(classic.session_timeout_ms),
            None => self.settings.session_timeout.of(self.image, self.group_id),
        };
        self.start_timer(Timer::Session(member.clone()), session_ms);

        let revocation = Timer::Revocation(member.clone());
        // A static member that leaves temporarily has given up its partitions, although its record keeps that state.
        let is_revoking = group.is_in(member, MemberState::UnrevokedPartitions) && !group.has_left(member);
        let revoking = value.filter(|_| classic.is_none() && is_revoking);
        if revoking.is_none() || group.assignments.get(member) != self.before.consumer.assignments.get(member) {
            self.live.timers.cancel(&revocation);
        }
        if let Some(value) = revoking {
            self.live.timers.set_if_absent(revocation, self.clock.now.plus(millis(value.rebalance_timeout_ms)));
        }
    }

    /// Removes each member with an expired timer. If several of its timers have expired, each is a true reason.
    pub(in super::super) fn expire_consumer_timers(&mut self) -> Result<(), String> {
        let mut removals = SortedMap::new();
        for (member, reason) in self.live.timers.expired(self.clock.now).filter_map(Timer::removal) {
            let is_given = self.reported().any(|change| change == Change::Remove { member: member.clone(), reason });
            if is_given || !removals.contains_key(member) {
                removals.insert(member.clone(), reason);
            }
        }
        self.remove_consumers(&Vec::from_iter(removals))
    }
}
