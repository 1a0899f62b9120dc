//! Pure. A group that becomes a consumer group, or was one, while it has members (KIP-848).

use super::members::{Member, Members};
use super::messages::{DelayedResponse, JoinResponse};
use super::{CONSUMER, ClassicGroup, ClassicGroupConfig, ClassicGroupState, Timestamps};
use crate::effects::{Effects, Ticket};
use crate::ids::{Generation, GroupId, MemberId};
use crate::migration::ConvertedMember;
use crate::record::{ClassicGroupValue, Record};
use protocol::error_code::ErrorCode;
use protocol::ids::{MonotonicMillis, WallMillis};

/// What a consumer group leaves to the classic group that it becomes.
pub(crate) struct ClassicConversion {
    /// Which group it is.
    pub group: GroupId,
    /// Its epoch.
    pub generation: Generation,
    /// Its members; there is one at least, and one protocol that all speak.
    pub members: Vec<ConvertedMember>,
}

impl ClassicGroup {
    /// Ends the group here, because a consumer group takes its place: whoever waits is told to join again, and finds the
    /// consumer group then (`GroupMetadataManager.convertToConsumerGroup`).
    pub(crate) fn close_for_upgrade(&mut self, wall: WallMillis) -> Effects<DelayedResponse> {
        let mut out = self.close(ErrorCode::RebalanceInProgress, wall);
        out.records.push(Record::ClassicGroup { group: self.group.clone(), value: None });
        out
    }

    /// What the members are to a consumer group: nothing where there is no protocol that they all speak. What they say for it
    /// comes first, as it is what a consumer group reads.
    pub(crate) fn converted_members(&self) -> Option<Vec<ConvertedMember>> {
        if self.members.is_empty() {
            // All have left while their first rebalance was prepared.
            return Some(Vec::new());
        }
        let all_support = |protocol: &&str| self.members.iter().all(|(_, member)| member.metadata(protocol).is_some());
        // A group that has never had a generation has chosen none.
        let protocol = self.protocol.as_deref().filter(all_support).or_else(|| self.members.common_protocol())?;
        let converted = |(id, member): (&MemberId, &Member)| {
            let mut protocols = member.protocols.clone();
            protocols.sort_by_key(|(name, _)| name != protocol);
            ConvertedMember {
                member: id.clone(),
                instance: member.instance.clone(),
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                rebalance_timeout_ms: member.rebalance_timeout_ms,
                session_timeout_ms: member.session_timeout_ms,
                protocols,
                assignment: member.assignment.clone(),
            }
        };
        Some(self.members.iter().map(converted).collect())
    }

    /// A stable group that was a consumer group until now; everybody's session begins anew (`ClassicGroup.fromConsumerGroup`).
    pub(crate) fn from_consumer_group(
        conversion: ClassicConversion,
        config: ClassicGroupConfig,
        now: MonotonicMillis,
        wall: WallMillis,
    ) -> Self {
        let mut successor = Self::new(conversion.group, config, wall);
        successor.state = ClassicGroupState::Stable;
        successor.generation = conversion.generation;
        successor.protocol_type = Some(CONSUMER.to_owned());
        for converted in conversion.members {
            successor.members.add_converted(converted, now);
        }
        successor.leader = successor.members.first().cloned();
        successor.protocol = successor.members.select_protocol().map(ToOwned::to_owned);
        successor.subscribed = successor.subscribed_topics();
        successor.assert_invariants();
        successor
    }

    /// Rebalances the group that was a consumer group until now, and records it (`GroupMetadataManager.convertToClassicGroup`).
    /// With `joining`, a member's JoinGroup waits for the generation that begins.
    ///
    /// The record names no leader. By that a coordinator that takes over before the generation has begun knows that somebody's
    /// partitions are yet to be given to others; Kafka's leaves them to nobody until the next rebalance.
    pub(crate) fn rebalance_after_downgrade(
        &mut self,
        joining: Option<(&MemberId, Ticket)>,
        now: MonotonicMillis,
        wall: WallMillis,
    ) -> Effects<DelayedResponse> {
        let mut out = Effects::default();
        let value = ClassicGroupValue { leader: None, ..self.to_value() };
        out.records.push(Record::ClassicGroup { group: self.group.clone(), value: Some(value) });
        if let Some((member, ticket)) = joining {
            self.members.begin_join(member, ticket);
        }
        self.prepare_rebalance(Timestamps { now, wall }, &mut out);
        self.assert_invariants();
        out
    }

    /// Records the group that was a consumer group until now, and tells the member by whose joining it is a classic group that
    /// it is in: it asks for its assignment, and assigns nothing.
    pub(crate) fn join_after_downgrade(&self, member: &MemberId, ticket: Ticket) -> Effects<DelayedResponse> {
        let response = JoinResponse { leader: MemberId::default(), members: Vec::new(), ..self.join_response(member) };
        Effects { records: vec![self.record()], responses: vec![(ticket, DelayedResponse::Join(response))] }
    }
}

impl Members {
    fn add_converted(&mut self, converted: ConvertedMember, now: MonotonicMillis) {
        let member = Member {
            instance: converted.instance,
            client_id: converted.client_id,
            client_host: converted.client_host,
            rebalance_timeout_ms: converted.rebalance_timeout_ms,
            session_timeout_ms: converted.session_timeout_ms,
            protocols: converted.protocols,
            assignment: converted.assignment,
            ..Member::default()
        };
        self.add(converted.member.clone(), member);
        self.keep_alive(&converted.member, now);
    }

    /// A protocol that all members speak.
    fn common_protocol(&self) -> Option<&str> {
        let (_, first) = self.iter().next()?;
        let all_support = |name: &&str| self.iter().all(|(_, member)| member.metadata(name).is_some());
        first.protocols.iter().map(|(name, _)| name.as_str()).find(all_support)
    }
}
