//! Pure. Rebalances of consumer groups (KIP-848).
//!
//! A rebalance is incremental and has no group-wide barrier. Each member advances through its own heartbeats:
//!
//! 1. A change of the members, their subscriptions, their assignor or the subscribed topics bumps the group epoch
//!    ([`ConsumerGroup::advance_rebalance`], `broker/groups/src/consumer/leave.rs`).
//! 2. The coordinator computes a new target assignment, at most once in each assignment interval
//!    (`broker/groups/src/consumer/target.rs`, `broker/groups/src/assignors.rs`).
//! 3. Each member revokes the partitions that it loses, and receives new ones as their owners release them
//!    (`broker/groups/src/consumer/reconcile.rs`). A member that does not revoke in time is fenced
//!    (`broker/groups/src/consumer/timers.rs`).
//!
//! For the classic rebalance protocol, see `broker/groups/src/classic/rebalance.rs`.

use super::draft::GroupDraft;
use super::reconcile::Reconciliation;
use super::request::HeartbeatError;
use super::target::preferred_assignor;
use super::{ConsumerGroup, HeartbeatContext, topics};
use crate::decision::{Decision, GroupMember, RebalanceReason};
use crate::ids::MemberId;
use crate::record::{CurrentAssignmentValue, MemberState, Record, TopicPartitions};

/// The inputs of the target assignment that a request changed.
#[derive(Clone, Copy, Debug)]
pub(super) struct SubscriptionChange {
    /// Whether the member's subscription changed.
    pub subscription: bool,
    /// Whether a regular expression now resolves to different topics.
    pub topics: bool,
}

/// The result of one reconciliation step of a member.
pub(super) struct ReconcileResult {
    /// The records to append as one batch and then apply.
    pub records: Vec<Record>,
    /// The decisions that take effect with the records.
    pub decisions: Vec<Decision>,
    /// The member's current assignment after the step.
    pub current: CurrentAssignmentValue,
    /// Whether the member's assigned partitions changed.
    pub assignment_changed: bool,
    /// Whether the metadata hash of the subscribed topics was recomputed.
    pub refreshed: bool,
}

impl ConsumerGroup {
    /// Advances the rebalance as far as one request of `member` can, once the draft has that member's subscription.
    ///
    /// A member that `has_abandoned` its partitions may get the same ones back, but has not kept them: its commits with
    /// an earlier epoch are stale.
    pub(super) fn advance_rebalance(
        &self,
        mut draft: GroupDraft<'_>,
        member: &MemberId,
        changed: SubscriptionChange,
        owned: Option<&TopicPartitions>,
        has_abandoned: bool,
        context: &HeartbeatContext<'_>,
    ) -> Result<ReconcileResult, HeartbeatError> {
        // A new group epoch starts a rebalance. A new group leaves epoch 0 even if its first member has an empty
        // subscription.
        let is_new = draft.group_epoch().0 == 0;
        // Static members can all change their assignor without any other change of the group (KAFKA-20434).
        let has_new_assignor =
            preferred_assignor(&draft, context.config) != preferred_assignor(self.state(), context.config);
        let must_bump = changed.subscription || changed.topics || has_new_assignor;
        let refreshed = is_new || must_bump || self.needs_refresh;
        if refreshed {
            draft.maybe_bump_epoch(must_bump, context.topics);
        }
        if draft.group_epoch() != self.state().group_epoch() {
            let reason = self.rebalance_reason(&draft, member, changed, has_new_assignor);
            let epoch = draft.group_epoch().0;
            draft.decisions.push(Decision::RebalanceStarted { epoch, reason });
        }

        // The assignor computes a target for all members. Until it is due, they keep moving towards the previous one.
        draft.assign(context);

        // Only this member moves towards its target. The others do so in their own heartbeats.
        let before = draft.current(member);
        let mut current = reconcile_member(&draft, member, owned, context, changed.subscription)?;
        if has_abandoned {
            current.assignment_epochs.clear();
        }

        let assignment_changed = current.assigned != before.assigned;
        let decisions = std::mem::take(&mut draft.decisions);
        let records =
            if current == before { draft.into_records() } else { draft.into_records_with(member, current.clone()) };
        Ok(ReconcileResult { records, decisions, current, assignment_changed, refreshed })
    }

    /// Returns why a request of `member` has bumped the group epoch.
    fn rebalance_reason(
        &self,
        draft: &GroupDraft<'_>,
        member: &MemberId,
        changed: SubscriptionChange,
        has_new_assignor: bool,
    ) -> RebalanceReason {
        let is_new = self.state().group_epoch().0 == 0;
        if let Some(joined) = RebalanceReason::join_among(&draft.decisions).filter(|_| is_new || changed.subscription) {
            joined
        } else if changed.subscription {
            RebalanceReason::SubscriptionChanged { member: GroupMember::of(member, &draft.members()[member]) }
        } else if changed.topics {
            RebalanceReason::RegexMatchesChanged
        } else if self.state().metadata_hash() == topics::METADATA_HASH_UNKNOWN {
            RebalanceReason::Migrated
        } else if has_new_assignor && draft.metadata_hash() == self.state().metadata_hash() {
            RebalanceReason::AssignorChanged { member: GroupMember::of(member, &draft.members()[member]) }
        } else {
            RebalanceReason::TopicsChanged
        }
    }
}

/// Returns the member's current assignment after one reconciliation step.
fn reconcile_member(
    draft: &GroupDraft<'_>,
    member: &MemberId,
    owned: Option<&TopicPartitions>,
    context: &HeartbeatContext<'_>,
    subscription_changed: bool,
) -> Result<CurrentAssignmentValue, HeartbeatError> {
    if !subscription_changed && draft.is_reconciled(member) {
        return Ok(draft.current(member));
    }
    let value = &draft.members()[member];
    let resolved = value.regex.as_ref().and_then(|regex| draft.regexes().get(regex));
    let names = value.topics.iter().chain(resolved.into_iter().flat_map(|resolved| &resolved.topics));
    let empty = TopicPartitions::new();
    let reconciliation = Reconciliation {
        state: draft,
        member,
        current: draft.current(member),
        target_epoch: draft.target_epoch(),
        target: draft.targets().get(member).unwrap_or(&empty),
        subscribed: &draft.subscribed_ids(value, &topics::existing(context.topics, names)),
        subscription_changed,
        owned,
    };
    let next = reconciliation.next()?;
    match next.state {
        MemberState::Stable => instrumentation::reachable!("consumer group member reaches its target assignment"),
        MemberState::UnrevokedPartitions => instrumentation::reachable!("consumer group member must revoke partitions"),
        MemberState::UnreleasedPartitions => {
            instrumentation::reachable!("consumer group member waits for unreleased partitions")
        }
        MemberState::Unknown => {}
    }
    Ok(next)
}
