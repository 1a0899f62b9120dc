//! Pure. What a consumer group whose members all speak the classic protocol leaves to the classic group that it becomes.

use super::ConsumerGroup;
use super::topics::Topics;
use crate::embedded;
use crate::ids::{Generation, MemberId};
use crate::migration::ConvertedMember;
use crate::record::{ClassicMemberMetadata, MemberValue, TopicPartitions};
use std::collections::BTreeSet;

impl ConsumerGroup {
    /// Whether all members speak the classic protocol, but for these, who go; somebody must be left
    /// (`ConsumerGroup.allMembersUseClassicProtocolExcept`).
    pub(crate) fn is_classic_without(&self, leaving: &BTreeSet<MemberId>) -> bool {
        let mut remaining = self.state().members().iter().filter(|(member, _)| !leaving.contains(*member)).peekable();
        remaining.peek().is_some() && remaining.all(|(_, value)| value.classic.is_some())
    }

    /// Whether everybody has what it is to have, and nobody is to have anything else, but for these.
    pub(crate) fn is_reconciled_without(&self, leaving: &BTreeSet<MemberId>) -> bool {
        let state = self.state();
        let mut remaining = state.members().keys().filter(|member| !leaving.contains(*member));
        state.group_epoch() == state.target_epoch() && remaining.all(|member| state.is_reconciled(member))
    }

    /// The generation of the classic group that it becomes.
    pub(crate) fn generation(&self) -> Generation {
        Generation(self.state().group_epoch().0)
    }

    /// What the members are to a classic group, without these, who go: each has what it holds. Nothing where their
    /// subscriptions cannot be read (`ClassicGroup.fromConsumerGroup`).
    pub(crate) fn converted_members(
        &self,
        leaving: &BTreeSet<MemberId>,
        topics: &dyn Topics,
    ) -> Option<Vec<ConvertedMember>> {
        let remaining = self.state().members().iter().filter(|(member, _)| !leaving.contains(*member));
        remaining.map(|(member, value)| self.convert_member(member, value, topics)).collect()
    }

    fn convert_member(&self, member: &MemberId, value: &MemberValue, topics: &dyn Topics) -> Option<ConvertedMember> {
        let ClassicMemberMetadata { session_timeout_ms, protocols } = value.classic.clone()?;
        Some(ConvertedMember {
            member: member.clone(),
            instance: value.instance.clone(),
            client_id: value.client_id.clone(),
            client_host: value.client_host.clone(),
            rebalance_timeout_ms: value.rebalance_timeout_ms,
            session_timeout_ms,
            assignment: self.owned_assignment(member, &protocols.first()?.1, topics)?,
            protocols,
        })
    }

    /// The partitions that a member may be reading, as an assignment in the version of this subscription. Kafka records the target
    /// instead, and an upgrade before the next rebalance then gives a partition to one member while another still reads it.
    pub(crate) fn owned_assignment(
        &self,
        member: &MemberId,
        subscription: &[u8],
        topics: &dyn Topics,
    ) -> Option<bytes::Bytes> {
        let current = self.state().current(member);
        let mut owned = current.assigned.clone();
        for (topic, partitions) in &current.pending_revocation {
            owned.entry(*topic).or_default().extend(partitions);
        }
        Some(embedded::encode_assignment(&owned, embedded::version(subscription).ok()?, topics))
    }

    /// What a member is to have, for one that says this of itself.
    pub(crate) fn target_assignment(
        &self,
        member: &MemberId,
        subscription: &[u8],
        topics: &dyn Topics,
    ) -> Option<bytes::Bytes> {
        let empty = TopicPartitions::new();
        let target = self.state().targets().get(member).unwrap_or(&empty);
        Some(embedded::encode_assignment(target, embedded::version(subscription).ok()?, topics))
    }
}
