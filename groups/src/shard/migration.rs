//! Pure. Groups that go over from one protocol to the other while they have members, and what members that speak the classic
//! protocol ask of consumer groups (KIP-848).

use super::{
    CoordinatorTime, DelayedResponse, Group, GroupShard, JoinRequest, LeaveResult, MemberIdentity, SyncRequest,
};
use crate::{
    classic::{ClassicConversion, ClassicGroup, JoinResponse, SyncResponse, distinct, member_record_bytes},
    consumer::{ClassicJoinResult, ConsumerGroup, HeartbeatContext, HeartbeatError, Topics, upgrade_records},
    effects::{Effects, Ticket},
    ids::{GroupId, MemberId},
    migration::ConvertedMember,
    record::Record,
};
use protocol::error_code::ErrorCode;
use std::collections::BTreeSet;
use uuid::Uuid;

/// The consumer group that takes the place of a classic group, and the records that make it.
pub(super) struct UpgradedGroup {
    pub group: ConsumerGroup,
    pub records: Vec<Record>,
}

impl GroupShard {
    /// The consumer group that a classic group with members becomes, as far as its members are concerned
    /// (`GroupMetadataManager.validateOnlineUpgrade`, `convertToConsumerGroup`).
    ///
    /// # Errors
    /// Why it stays a classic group.
    pub(super) fn upgrade(
        &self,
        id: &GroupId,
        classic: &ClassicGroup,
        topics: &dyn Topics,
    ) -> Result<UpgradedGroup, HeartbeatError> {
        let rejected = |reason| HeartbeatError::NotUpgraded { group: id.clone(), reason };
        if !self.config.migration.may_upgrade() {
            return Err(rejected("online upgrade is disabled"));
        }
        if !classic.has_consumer_protocol_type() {
            return Err(rejected("the group does not use the consumer embedded protocol"));
        }
        if classic.size() > self.config.consumer.size_max {
            return Err(rejected("the group size exceeds the consumer group maximum size"));
        }
        let members = classic.converted_members().ok_or_else(|| rejected("its members do not speak one protocol"))?;
        let records = upgrade_records(id, classic.generation(), &members, topics).map_err(rejected)?;
        let bytes =
            records.iter().map(Record::encode).map(|(key, value)| key.len() + value.map_or(0, |value| value.len()));
        if bytes.sum::<usize>() > self.config.consumer.record_bytes_max {
            return Err(rejected("the metadata of its members does not fit into one batch"));
        }
        let mut group = ConsumerGroup::new(id.clone());
        records.iter().for_each(|record| group.apply(record));
        runtime::reachable!("a classic group with members becomes a consumer group");
        Ok(UpgradedGroup { group, records })
    }

    /// JoinGroup to a consumer group that has members.
    pub(super) fn join_consumer_group(
        &mut self,
        id: &GroupId,
        mut request: JoinRequest,
        ticket: Ticket,
        uuid: Uuid,
        topics: &dyn Topics,
        clock: CoordinatorTime,
    ) -> Effects<DelayedResponse> {
        let rejected =
            |member, error| Effects::response(ticket, DelayedResponse::Join(JoinResponse::rejected(member, error)));
        let allowed = self.config.classic.min_session_timeout_ms..=self.config.classic.max_session_timeout_ms;
        if !allowed.contains(&request.session_timeout_ms) {
            return rejected(request.member, ErrorCode::InvalidSessionTimeout);
        }
        request.protocols = distinct(request.protocols);
        let existing = self.groups.get(id).and_then(Group::consumer).expect("whoever asks has seen it");
        let context = HeartbeatContext { topics, config: &self.config.consumer, wall: clock.wall, random: uuid };
        let joined = match existing.classic_join(&request, &context) {
            Ok(joined) => joined,
            Err(error) => return rejected(request.member, error),
        };
        if let Some(effects) = self.downgrade_by_joining(id, &request, &joined, ticket, topics, clock) {
            return effects;
        }
        self.pending_refresh = joined.session.map(|session| (id.clone(), session));
        Effects { records: joined.records, responses: vec![(ticket, DelayedResponse::Join(joined.response))] }
    }

    /// SyncGroup to a consumer group.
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
            Some(Group::Classic(_)) | None => unreachable!("whoever asks has seen it"),
        };
        let response = existing.classic_sync(request, topics, clock.now).unwrap_or_else(SyncResponse::rejected);
        self.schedule(id);
        Effects::response(ticket, DelayedResponse::Sync(response))
    }

    /// LeaveGroup to a consumer group.
    pub(super) fn leave_consumer_group(
        &mut self,
        id: &GroupId,
        leaving: Vec<MemberIdentity>,
        topics: &dyn Topics,
        clock: CoordinatorTime,
    ) -> (Vec<LeaveResult>, Effects<DelayedResponse>) {
        let existing = self.groups.get(id).and_then(Group::consumer).expect("whoever asks has seen it");
        let (results, departing) = existing.classic_leave(leaving);
        if departing.is_empty() {
            return (results, Effects::default());
        }
        let removed = existing.remove(&departing, topics);
        (results, self.fence(id, &departing, removed, topics, clock))
    }

    /// Members of a consumer group go for good, by these records; or else, where only such are left that speak the classic
    /// protocol, the group becomes a classic group without them (`GroupMetadataManager.consumerGroupFenceMembers`).
    pub(super) fn fence(
        &mut self,
        id: &GroupId,
        departing: &BTreeSet<MemberId>,
        removed: Vec<Record>,
        topics: &dyn Topics,
        clock: CoordinatorTime,
    ) -> Effects<DelayedResponse> {
        let removed = Effects { records: removed, responses: Vec::new() };
        let Some(existing) = self.groups.get(id).and_then(Group::consumer) else { return removed };
        let remaining = existing.state().members().len().saturating_sub(departing.len());
        if departing.is_empty() || !existing.is_classic_without(departing) || !self.may_downgrade(remaining) {
            return removed;
        }
        let Some(members) = existing.converted_members(departing, topics) else { return removed };
        let Some((mut successor, mut effects)) = self.successor(id, members, clock) else { return removed };
        effects.extend(successor.rebalance_after_downgrade(None, clock.now, clock.wall));
        self.install_successor(id, successor);
        effects
    }

    /// Whether a consumer group may become a classic group of so many members.
    fn may_downgrade(&self, members: usize) -> bool {
        self.config.migration.may_downgrade() && members <= self.config.classic.max_size
    }

    /// By joining, a static member that speaks the classic protocol takes the place of the last that did not, and the group
    /// becomes a classic group (`GroupMetadataManager.validateOnlineDowngradeWithReplacedMember`).
    ///
    /// It has at once what the other was to have, unless it asks for other topics. Where others have not all that they are to
    /// have, or hold more, it waits for a rebalance too: Kafka does not, and so may have a partition read twice.
    fn downgrade_by_joining(
        &mut self,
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
        let others = BTreeSet::from([replaced.clone()]);
        let (previous, all) = (&existing.state().members()[&replaced], existing.state().members().len());
        let is_last = previous.classic.is_none() && (all == 1 || existing.is_classic_without(&others));
        if !is_last || !self.may_downgrade(all) {
            return None;
        }
        let skip_rebalance = !joined.subscription_changed && existing.is_reconciled_without(&others);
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
        let (mut successor, mut effects) = self.successor(id, members, clock)?;
        effects.extend(if skip_rebalance {
            successor.join_after_downgrade(joining, ticket)
        } else {
            successor.rebalance_after_downgrade(Some((joining, ticket)), clock.now, clock.wall)
        });
        self.install_successor(id, successor);
        Some(effects)
    }

    /// The classic group that a consumer group becomes, and the records that leave nothing of that; nothing where there is no
    /// protocol that all members speak, or they do not fit into one record (`GroupMetadataManager.convertToClassicGroup`).
    fn successor(
        &self,
        id: &GroupId,
        members: Vec<ConvertedMember>,
        clock: CoordinatorTime,
    ) -> Option<(ClassicGroup, Effects<DelayedResponse>)> {
        let existing = self.groups.get(id).and_then(Group::consumer)?;
        let supports = |member: &ConvertedMember, name: &str| member.protocols.iter().any(|(known, _)| known == name);
        let protocols = &members.first()?.protocols;
        if !protocols.iter().any(|(name, _)| members.iter().all(|member| supports(member, name))) {
            return None;
        }
        let bytes = |member: &ConvertedMember| {
            member_record_bytes(&member.client_id, &member.client_host, &member.protocols) + member.assignment.len()
        };
        if members.iter().map(bytes).sum::<usize>() > self.config.classic.record_bytes_max {
            return None;
        }
        let conversion = ClassicConversion { group: id.clone(), generation: existing.generation(), members };
        let successor = ClassicGroup::from_consumer_group(conversion, self.config.classic, clock.now, clock.wall);
        Some((successor, Effects { records: existing.delete(), responses: Vec::new() }))
    }

    /// From now on the group is this classic group: what is decided of one is so at once.
    fn install_successor(&mut self, id: &GroupId, successor: ClassicGroup) {
        runtime::reachable!("a consumer group with members becomes a classic group");
        self.groups.insert(id.clone(), Group::Classic(successor));
        self.schedule(id);
    }
}
