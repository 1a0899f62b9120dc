//! Pure. What the requests of the classic protocol do to a consumer group (KIP-848). None of them waits.

use super::{
    super::{
        answers::{Generation, GroupAnswer},
        classic::{JoinFields, millis, names_protocol},
        group::Identity,
        operation::{GroupOperation, leave_reason},
        require_equal,
        timers::Timer,
    },
    assignments::MemberStep,
    existing_partitions, named_partitions,
};
use crate::event::RequestId;
use client::consumer::consumer_protocol::{Subscription, decode_subscription};
use collections::SortedMap;
use groups::{
    classic::CONSUMER,
    ids::MemberId,
    record::{MemberState, MemberValue},
};
use protocol::{error_code::ErrorCode, messages::SyncGroupRequest};

impl GroupOperation<'_> {
    /// Source: `classicGroupJoinToConsumerGroup`.
    pub(in super::super) fn join_consumer_group(&mut self, join: &JoinFields<'_>) -> Result<(), String> {
        let before = &self.before.consumer;
        let after = &self.after.consumer;
        let subscription = match self.validate_join(join) {
            Ok(subscription) => subscription,
            Err(error) => {
                self.reject(join.id, error);
                return Ok(());
            }
        };

        let member = if join.sender.member.is_empty() { self.new_member_id()? } else { join.sender.member.into() };
        if self.downgrade_by_join(join, &member, &subscription)? {
            return Ok(());
        }
        let replaced = before.instance_owner(join.claimed_instance()).map(MemberId::from);
        self.admit_consumer(before, replaced.as_ref(), &member)?;
        check_stored_member(join, &subscription, &after.members[&member])?;
        self.check_group_epoch(before, replaced.as_ref().unwrap_or(&member), &member, false)?;
        let owned = existing_partitions(self.image, &subscription.owned);
        self.check_assignments(
            before,
            &MemberStep { member: &member, replaced: replaced.as_ref(), owned: Some(&owned) },
        )?;

        self.renew_consumer_timers(&member);
        self.live.timers.cancel(&Timer::Rejoin(member.clone()));
        self.start_timer(Timer::Sync(member.clone()), join.member.rebalance_timeout_ms);

        let generation = Generation {
            number: after.member_epoch(&member),
            member,
            leader: MemberId::default(),
            protocol_type: CONSUMER.to_owned(),
            protocol: join.protocol_names().next().unwrap_or_default().to_owned(),
            members: Vec::new(),
            skips_assignment: false,
        };
        self.answer(join.id, GroupAnswer::Joined(generation));
        Ok(())
    }

    /// Returns the subscription of a JoinGroup that the group accepts. It keeps no record of `MEMBER_ID_REQUIRED`, so it
    /// admits a dynamic member with any id.
    fn validate_join(&self, join: &JoinFields<'_>) -> Result<Subscription, ErrorCode> {
        let group = &self.before.consumer;
        let sender = join.sender;
        // The member's record has the subscription twice: as it was sent, and parsed.
        let is_too_large = 2 * join.member.record_bytes() > self.settings.record_bytes_max;
        if is_too_large || !group.has_room_for(sender, self.settings.consumer_size_max) {
            return Err(ErrorCode::GroupMaxSizeReached);
        }

        let predecessor = group.instance_owner(join.claimed_instance());
        let others = group.members.iter().filter(|(id, _)| Some(&***id) != predecessor);
        let classic_members = others.filter_map(|(_, member)| member.classic.as_ref());
        let all_support =
            |name: &str| classic_members.clone().all(|member| member.protocols.iter().any(|(known, _)| known == name));
        if join.protocol_type != CONSUMER || !join.protocol_names().any(all_support) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }

        if join.needs_member_id() {
            return Err(ErrorCode::MemberIdRequired);
        }
        if sender.instance.is_some() && !sender.member.is_empty() && !group.validate(sender).is_none() {
            return Err(group.validate(sender));
        }
        let (_, metadata) = &join.member.protocols[0];
        decode_subscription(metadata).map_err(|_| ErrorCode::UnknownServerError)
    }

    /// A member that is behind must join again, unless it has already done so and revokes partitions
    /// (`classicGroupSyncToConsumerGroup`, `throwIfRebalanceInProgress`).
    pub(in super::super) fn sync_consumer_group(
        &mut self,
        id: RequestId,
        sender: Identity<'_>,
        request: &SyncGroupRequest,
    ) {
        let group = &self.before.consumer;
        let error = group.validate_classic(sender);
        if !error.is_none() {
            return self.reject(id, error);
        }

        let member = MemberId::from(sender.member);
        let protocols = group.members[&member].classic.iter().flat_map(|classic| &classic.protocols);
        if !names_protocol(request, CONSUMER, protocols.map(|(name, _)| name.as_str()).next()) {
            self.reject(id, ErrorCode::InconsistentGroupProtocol);
        } else if group.is_behind(&member) && !group.is_in(&member, MemberState::UnrevokedPartitions) {
            self.start_rejoin_timer(&member);
            self.reject(id, ErrorCode::RebalanceInProgress);
        } else {
            self.live.timers.cancel(&Timer::Sync(member.clone()));
            self.renew_consumer_timers(&member);
            self.answer(id, GroupAnswer::SyncedPartitions(named_partitions(self.image, &group.assigned(&member))));
        }
    }

    /// Source: `classicGroupHeartbeatToConsumerGroup`.
    pub(in super::super) fn heartbeat_consumer_group(&mut self, sender: Identity<'_>) -> ErrorCode {
        let group = &self.before.consumer;
        let error = group.validate_classic(sender);
        if !error.is_none() {
            return error;
        }

        let member = MemberId::from(sender.member);
        self.renew_consumer_timers(&member);
        let is_revoking = group.is_in(&member, MemberState::UnrevokedPartitions);
        let is_assignment_due = group.is_assigning() && self.may_assign(group);
        if is_revoking || group.can_advance(&member) || is_assignment_due {
            self.start_rejoin_timer(&member);
            return ErrorCode::RebalanceInProgress;
        }
        ErrorCode::None
    }

    /// Source: `scheduleConsumerGroupJoinTimeoutIfAbsent`.
    fn start_rejoin_timer(&mut self, member: &MemberId) {
        let timeout_ms = millis(self.before.consumer.members[member].rebalance_timeout_ms);
        self.live.timers.set_if_absent(Timer::Rejoin(member.clone()), self.clock.now.plus(timeout_ms));
    }

    /// Returns the code for each member, which may have either protocol (`classicGroupLeaveToConsumerGroup`).
    pub(in super::super) fn leave_consumer_group(
        &mut self,
        leaving: &[Identity<'_>],
    ) -> Result<Vec<ErrorCode>, String> {
        let group = &self.before.consumer;
        let mut codes = Vec::new();
        let mut removals = SortedMap::new();
        for named in leaving {
            let owner = group.instance_owner(named.instance).filter(|_| named.member.is_empty());
            let member = owner.unwrap_or(named.member);
            let code = group.validate(Identity { member, ..*named });
            if code.is_none() {
                removals.insert(MemberId::from(member), leave_reason(*named));
            }
            codes.push(code);
        }
        self.remove_consumers(&Vec::from_iter(removals))?;
        Ok(codes)
    }
}

/// Checks that a member's record has the fields of its JoinGroup.
fn check_stored_member(join: &JoinFields<'_>, subscription: &Subscription, stored: &MemberValue) -> Result<(), String> {
    let topics = stored.topics.iter().map(|name| &**name);
    require_equal::<Vec<_>>(
        "stored the topics",
        topics.collect(),
        subscription.topics.iter().map(|name| &**name).collect(),
    )?;
    require_equal("stored the expression", stored.regex.as_deref(), None)?;
    require_equal(
        "stored the rebalance timeout",
        millis(stored.rebalance_timeout_ms),
        join.member.rebalance_timeout_ms,
    )?;

    let classic = stored.classic.as_ref().map(|classic| (millis(classic.session_timeout_ms), &classic.protocols));
    let sent = (join.member.session_timeout_ms, &join.member.protocols);
    require_equal("stored the session timeout and the protocols", classic, Some(sent))
}
