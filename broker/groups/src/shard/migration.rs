//! Pure. Online migration between the classic and the consumer protocol, and classic requests to consumer groups
//! (KIP-848).
//!
//! A migration is one batch of records: the tombstones of the old group, followed by the records of the new one.

use super::{
    CoordinatorTime, DelayedResponse, Group, GroupShard, JoinRequest, LeaveResult, MemberIdentity, PreparedChange,
    SyncRequest, decisions::with_downgrade,
};
use crate::{
    classic::{ClassicConversion, ClassicGroup, JoinResponse, SyncResponse, distinct, member_record_bytes},
    consumer::{ClassicJoinResult, ConsumerGroup, HeartbeatContext, Topics, upgrade_records},
    decision::{Decision, RebalanceReason, Removal, UpgradeObstacle},
    effects::{Effects, Ticket},
    ids::{GroupId, MemberId},
    migration::ConvertedMember,
    record::Record,
};
use collections::SortedSet;
use protocol::error_code::ErrorCode;
use uuid::Uuid;

/// The consumer group that replaces a classic group, and the records that create it.
pub(super) struct UpgradedGroup {
    pub group: ConsumerGroup,
    pub records: Vec<Record>,
}

impl GroupShard {
    /// Converts a non-empty classic group to a consumer group, without changing the shard
    /// (`GroupMetadataManager.validateOnlineUpgrade`, `convertToConsumerGroup`).
    ///
    /// # Errors
    /// The reason why the group cannot be upgraded.
    pub(super) fn upgrade(
        &self,
        id: &GroupId,
        classic: &ClassicGroup,
        topics: &dyn Topics,
    ) -> Result<UpgradedGroup, UpgradeObstacle> {
        if !self.config.migration.may_upgrade() {
            return Err(UpgradeObstacle::Policy);
        }
        if !classic.has_consumer_protocol_type() {
            return Err(UpgradeObstacle::OtherProtocolType);
        }
        if classic.size() > self.config.consumer.size_max {
            return Err(UpgradeObstacle::TooManyMembers);
        }
        let members = classic.converted_members().ok_or(UpgradeObstacle::NoCommonProtocol)?;
        let records = upgrade_records(id, classic.generation(), &members, topics)?;
        let bytes =
            records.iter().map(Record::encode).map(|(key, value)| key.len() + value.map_or(0, |value| value.len()));
        if bytes.sum::<usize>() > self.config.consumer.record_bytes_max {
            return Err(UpgradeObstacle::TooManyBytes);
        }
        let mut group = ConsumerGroup::new(id.clone());
        records.iter().for_each(|record| group.apply(record));
        instrumentation::reachable!("classic group is upgraded online to a consumer group");
        Ok(UpgradedGroup { group, records })
    }

    /// Handles a JoinGroup for a non-empty consumer group.
    pub(super) fn join_consumer_group(
        &self,
        id: &GroupId,
        mut request: JoinRequest,
        ticket: Ticket,
        uuid: Uuid,
        topics: &dyn Topics,
        clock: CoordinatorTime,
    ) -> Effects<DelayedResponse> {
        let rejected =
            |member, error| Effects::response(ticket, DelayedResponse::Join(JoinResponse::rejected(member, error)));
        if !self.config.classic.allows_session_timeout(request.session_timeout_ms) {
            return rejected(request.member, ErrorCode::InvalidSessionTimeout);
        }
        request.protocols = distinct(request.protocols);
        let existing = self.groups.get(id).and_then(Group::consumer).expect("the caller checked the group type");
        let context = HeartbeatContext { topics, config: self.consumer_config(id), wall: clock.wall, random: uuid };
        let joined = match existing.classic_join(&request, &context) {
            Ok(joined) => joined,
            Err(error) => return rejected(MemberId::default(), error),
        };
        if let Some(effects) = self.downgrade_by_joining(id, &request, &joined, ticket, topics, clock) {
            return effects;
        }
        let mut effects = Effects::response(ticket, DelayedResponse::Join(joined.response));
        effects.records = joined.records;
        effects.prepared.extend(PreparedChange::decisions(id, joined.decisions));
        if let Some(session) = joined.session {
            effects.prepared.push(PreparedChange::ConsumerSession { group: id.clone(), session, is_upgrade: false });
        }
        effects
    }

    /// Handles a SyncGroup for a consumer group.
    pub(super) fn sync_consumer_group(
        &mut self,
        id: &GroupId,
        request: &SyncRequest,
        ticket: Ticket,
        topics: &dyn Topics,
        clock: CoordinatorTime,
    ) -> Effects<DelayedResponse> {
        let existing = match self.groups.get_mut(id) {
            Some(Group::Consumer(existing)) => existing,
            _ => unreachable!("the caller checked the group type"),
        };
        let response = existing.classic_sync(request, topics, clock.now).unwrap_or_else(SyncResponse::rejected);
        self.schedule(id);
        Effects::response(ticket, DelayedResponse::Sync(response))
    }

    /// Handles a LeaveGroup for a consumer group.
    pub(super) fn leave_consumer_group(
        &self,
        id: &GroupId,
        leaving: Vec<MemberIdentity>,
        topics: &dyn Topics,
        clock: CoordinatorTime,
    ) -> (Vec<LeaveResult>, Effects<DelayedResponse>) {
        let existing = self.groups.get(id).and_then(Group::consumer).expect("the caller checked the group type");
        let (results, departing) = existing.classic_leave(leaving);
        if departing.is_empty() {
            return (results, Effects::default());
        }
        let removed = existing.remove(departing.keys(), topics);
        let removals: Vec<Removal> =
            departing.into_iter().map(|(member, reason)| self.removal(id, &member, reason)).collect();
        (results, self.fence(id, &removals, removed, topics, clock))
    }

    /// Removes members from a consumer group with the records in `removed`. If only classic members remain, it
    /// downgrades the group without the removed members instead, where that is possible
    /// (`GroupMetadataManager.consumerGroupFenceMembers`).
    pub(super) fn fence(
        &self,
        id: &GroupId,
        removals: &[Removal],
        removed: Vec<Record>,
        topics: &dyn Topics,
        clock: CoordinatorTime,
    ) -> Effects<DelayedResponse> {
        let departing: &SortedSet<MemberId> = &removals.iter().map(|removal| removal.member.id.clone()).collect();
        let removed = self.removal_effects(id, removals, removed);
        let Some(existing) = self.groups.get(id).and_then(Group::consumer) else { return removed };
        let remaining = existing.state().members().len().saturating_sub(departing.len());
        if departing.is_empty() || !existing.is_classic_without(departing) || !self.may_downgrade(remaining) {
            return removed;
        }
        let Some(members) = existing.converted_members(departing, topics) else { return removed };
        let decisions = removals.iter().cloned().map(Decision::from).collect();
        let Some((mut successor, mut effects)) = self.successor(id, members, decisions, clock) else { return removed };
        effects.extend(successor.rebalance_after_downgrade(removals[0].clone().into(), None, clock.now, clock.wall));
        effects.prepared.push(prepare_downgrade(id, successor));
        effects
    }

    /// Whether the migration policy and the maximum size of classic groups allow a downgrade with this many members.
    fn may_downgrade(&self, members: usize) -> bool {
        self.config.migration.may_downgrade() && members <= self.config.classic.max_size
    }

    /// Downgrades the group if a joining static classic member replaces the last consumer protocol member
    /// (`GroupMetadataManager.validateOnlineDowngradeWithReplacedMember`).
    ///
    /// The new member immediately gets the target assignment of the replaced one, unless its subscription differs
    /// (KAFKA-19546), a topic has changed or other members are still reconciling; then the group rebalances. Kafka does
    /// not check the other members, so two members may consume the same partition.
    fn downgrade_by_joining(
        &self,
        id: &GroupId,
        request: &JoinRequest,
        joined: &ClassicJoinResult,
        ticket: Ticket,
        topics: &dyn Topics,
        clock: CoordinatorTime,
    ) -> Option<Effects<DelayedResponse>> {
        let joining = &joined.session.as_ref()?.member;
        let existing = self.groups.get(id).and_then(Group::consumer)?;
        let replaced = existing.state().static_member(request.instance.as_ref()?)?.clone();
        let others = SortedSet::from([replaced.clone()]);
        let previous = &existing.state().members()[&replaced];
        let all = existing.state().members().len();
        let is_last = previous.classic.is_none() && (all == 1 || existing.is_classic_without(&others));
        if !is_last || !self.may_downgrade(all) {
            return None;
        }
        let has_new_topics = joined.decisions.iter().any(|decision| {
            matches!(decision, Decision::RebalanceStarted { reason: RebalanceReason::TopicsChanged, .. })
        });
        let skip_rebalance = !joined.subscription_changed && !has_new_topics && existing.is_reconciled_without(&others);
        let mut members = existing.converted_members(&others, topics)?;
        let (_, subscription) = request.protocols.first()?;
        members.push(ConvertedMember {
            member: joining.clone(),
            instance: request.instance.clone(),
            client_id: request.client_id.clone(),
            client_host: request.client_host.clone(),
            rebalance_timeout_ms: crate::classic::rebalance_timeout_ms(
                request.rebalance_timeout_ms,
                request.session_timeout_ms,
            ),
            session_timeout_ms: request.session_timeout_ms,
            assignment: if skip_rebalance {
                existing.target_assignment(&replaced, subscription, topics)?
            } else {
                existing.owned_assignment(&replaced, subscription, topics)?
            },
            protocols: request.protocols.clone(),
        });

        // The classic group starts the rebalance that the join would have started in the consumer group.
        let mut decisions = Vec::new();
        let mut reason = RebalanceReason::Migrated;
        for decision in joined.decisions.iter().cloned() {
            match decision {
                Decision::RebalanceStarted { reason: cause, .. } => reason = cause,
                other => decisions.push(other),
            }
        }
        let (mut successor, mut effects) = self.successor(id, members, decisions, clock)?;
        effects.extend(if skip_rebalance {
            successor.join_after_downgrade(joining, ticket, clock.now)
        } else {
            successor.rebalance_after_downgrade(reason, Some((joining, ticket)), clock.now, clock.wall)
        });
        effects.prepared.push(prepare_downgrade(id, successor));
        Some(effects)
    }

    /// Builds the classic group that succeeds a consumer group, and the consumer group's tombstones. Returns `None` if
    /// the members have no protocol in common, or do not fit into one record
    /// (`GroupMetadataManager.convertToClassicGroup`). `decisions` are those that lead to the downgrade.
    fn successor(
        &self,
        id: &GroupId,
        members: Vec<ConvertedMember>,
        decisions: Vec<Decision>,
        clock: CoordinatorTime,
    ) -> Option<(ClassicGroup, Effects<DelayedResponse>)> {
        let existing = self.groups.get(id).and_then(Group::consumer)?;
        let supports = |member: &ConvertedMember, name: &str| member.protocols.iter().any(|(known, _)| known == name);
        let protocols = &members.first()?.protocols;
        if !protocols.iter().any(|(name, _)| members.iter().all(|member| supports(member, name))) {
            return None;
        }
        let bytes = |member: &ConvertedMember| {
            let instance = member.instance.as_deref();
            member_record_bytes(&member.client_id, &member.client_host, instance, &member.protocols)
                + member.assignment.len()
        };
        if members.iter().map(bytes).sum::<usize>() > self.config.classic.record_bytes_max {
            return None;
        }
        let conversion = ClassicConversion { group: id.clone(), generation: existing.generation(), members };
        let mut successor = ClassicGroup::from_consumer_group(conversion, self.config.classic, clock.now, clock.wall);
        let progress = self.rebalances.get(id).map(|open| open.progress_after(&decisions, clock.now));
        successor.inherit(with_downgrade(id, decisions), progress);
        Some((successor, Effects { records: existing.delete(), ..Effects::default() }))
    }
}

/// Returns the change by which the successor replaces the consumer group when its record is applied.
fn prepare_downgrade(id: &GroupId, successor: ClassicGroup) -> PreparedChange {
    instrumentation::reachable!("consumer group is downgraded online to a classic group");
    PreparedChange::successor(id, successor)
}
