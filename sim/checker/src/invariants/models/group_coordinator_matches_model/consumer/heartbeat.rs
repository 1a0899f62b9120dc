//! Pure. What a ConsumerGroupHeartbeat does (`GroupMetadataManager.consumerGroupHeartbeat`, `consumerGroupLeave`).

use super::{
    super::{
        answers::{GroupAnswer, Reconciliation},
        changes::Change,
        classic::Phase,
        group::{Identity, Protocol},
        operation::GroupOperation,
        require_equal,
        timers::{Timer, Timers},
    },
    ConsumerGroup, PartitionSet,
    assignments::MemberStep,
    sent_partitions,
};
use crate::event::RequestId;
use collections::SortedSet;
use groups::{
    ids::{MemberEpoch, MemberId},
    record::MemberValue,
};
use protocol::{error_code::ErrorCode, messages::ConsumerGroupHeartbeatRequest};

/// A ConsumerGroupHeartbeat.
struct Heartbeat<'a> {
    id: RequestId,
    request: &'a ConsumerGroupHeartbeatRequest,
    sender: Identity<'a>,
    /// The partitions that the sender reports as owned, unless they are unchanged.
    owned: Option<PartitionSet>,
}

impl GroupOperation<'_> {
    /// Source: `getOrMaybeCreateConsumerGroup`.
    pub(in super::super) fn consumer_heartbeat(
        &mut self,
        id: RequestId,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<(), String> {
        let sender = Identity::new(&request.member_id, request.instance_id.as_ref(), request.member_epoch);
        let owned = request.topic_partitions.as_ref();
        let owned = owned.map(|topics| sent_partitions(topics.iter().map(|topic| (topic.topic_id, &topic.partitions))));
        let heartbeat = Heartbeat { id, request, sender, owned };

        let result = match self.before.protocol() {
            Protocol::Consumer => self.serve_heartbeat(&heartbeat, &self.before.consumer, false),
            Protocol::Classic if sender.epoch == 0 && self.classic().phase == Phase::Empty => {
                self.serve_heartbeat(&heartbeat, &ConsumerGroup::default(), false)
            }
            Protocol::Classic if sender.epoch == 0 => match self.upgraded_group() {
                Some(upgraded) => self.serve_heartbeat(&heartbeat, &upgraded, true),
                None => {
                    self.expect(Change::RefuseUpgrade);
                    self.reject(id, ErrorCode::GroupIdNotFound);
                    Ok(())
                }
            },
            Protocol::Classic | Protocol::Share | Protocol::Streams => {
                self.reject(id, ErrorCode::GroupIdNotFound);
                Ok(())
            }
        };
        result.map_err(|what| sender.blame(&what))
    }

    fn serve_heartbeat(
        &mut self,
        heartbeat: &Heartbeat<'_>,
        before: &ConsumerGroup,
        is_upgrade: bool,
    ) -> Result<(), String> {
        let sender = heartbeat.sender;
        let error = if sender.epoch >= 0 && !before.has_room_for(sender, self.settings.consumer_size_max) {
            ErrorCode::GroupMaxSizeReached
        } else {
            before.validate_heartbeat(sender, heartbeat.owned.as_ref())
        };
        if !error.is_none() {
            self.reject(heartbeat.id, error);
            return Ok(());
        }

        if is_upgrade {
            self.reject_all_waiting();
        }
        if !self.is_appended {
            self.reject(heartbeat.id, ErrorCode::CoordinatorNotAvailable);
            return Ok(());
        }
        if is_upgrade {
            self.expect(Change::Migrate);
            self.live.classic = Default::default();
            self.live.timers = Timers::default();
            self.restart_consumer_timers();
        }

        if sender.epoch < 0 { self.leave_by_heartbeat(heartbeat) } else { self.stay(heartbeat, before, is_upgrade) }
    }

    /// A static member that leaves temporarily keeps its partitions until its session expires
    /// (`consumerGroupStaticMemberGroupLeave`).
    fn leave_by_heartbeat(&mut self, heartbeat: &Heartbeat<'_>) -> Result<(), String> {
        let member = MemberId::from(heartbeat.sender.member);
        let epoch = heartbeat.sender.epoch;
        let assignment = PartitionSet::new();
        let left = Reconciliation { member: member.clone(), epoch, interval_ms: 0, assignment, is_known: true };
        self.answer(heartbeat.id, GroupAnswer::Reconciled(left));
        if epoch != MemberEpoch::LEAVE_STATIC.0 {
            return self.remove_consumers(&[(member, "member-left")]);
        }

        let before = &self.before.consumer;
        let after = &self.after.consumer;
        self.live.timers.cancel(&Timer::Revocation(member.clone()));
        self.check_members(before, &[], None)?;
        require_equal("left the group epoch", after.epoch, before.epoch)?;
        require_equal("stored the member epoch", after.member_epoch(&member), epoch)?;
        require_equal("reserved the partitions", after.owned(&member), before.assigned(&member))
    }

    fn stay(&mut self, heartbeat: &Heartbeat<'_>, before: &ConsumerGroup, is_upgrade: bool) -> Result<(), String> {
        let Heartbeat { request, sender, .. } = *heartbeat;
        let after = &self.after.consumer;
        let member = if sender.member.is_empty() { self.new_member_id()? } else { sender.member.into() };
        let owner = before.instance_owner(sender.instance).filter(|_| sender.epoch == 0);
        let replaced = owner.filter(|owner| before.is_classic(owner) || before.has_left(owner)).map(MemberId::from);

        self.admit_consumer(before, replaced.as_ref(), &member)?;
        // A static member that replaces another one keeps none of its fields, even if it has the same member id.
        check_subscription(
            request,
            before.members.get(&member).filter(|_| replaced.is_none()),
            &after.members[&member],
        )?;
        self.check_regexes(&member)?;
        self.check_group_epoch(before, replaced.as_ref().unwrap_or(&member), &member, is_upgrade)?;
        let step = MemberStep { member: &member, replaced: replaced.as_ref(), owned: heartbeat.owned.as_ref() };
        self.check_assignments(before, &step)?;
        if sender.epoch == 0
            && after.assignments.get(&member).is_some_and(|current| !current.assignment_epochs.is_empty())
        {
            return Err("kept the epochs of abandoned partitions".to_owned());
        }

        self.renew_consumer_timers(&member);
        self.live.timers.cancel(&Timer::Rejoin(member.clone()));
        self.live.timers.cancel(&Timer::Sync(member.clone()));

        // After a lost response a member sends all fields, and only the response to that can show what it has missed.
        let subscribes = request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
        let is_full = request.rebalance_timeout_ms != -1 && subscribes && heartbeat.owned.is_some();
        let assignment = after.assigned(&member);
        let reconciliation = Reconciliation {
            epoch: after.member_epoch(&member),
            interval_ms: self.heartbeat_interval_ms(),
            is_known: sender.epoch > 0 && !is_full && assignment == before.assigned(&member),
            assignment,
            member,
        };
        self.answer(heartbeat.id, GroupAnswer::Reconciled(reconciliation));
        Ok(())
    }

    /// An override of one of the two keys can leave the interval no shorter than the session on this broker.
    fn heartbeat_interval_ms(&self) -> u64 {
        let session_ms = self.settings.session_timeout.of(self.image, self.group_id);
        let interval_ms = self.settings.heartbeat_interval.of(self.image, self.group_id);
        if interval_ms < session_ms { interval_ms } else { session_ms / 3 }
    }
}

/// Checks that a member's record has the fields of its heartbeat, and keeps those that the heartbeat omits.
fn check_subscription(
    request: &ConsumerGroupHeartbeatRequest,
    before: Option<&MemberValue>,
    stored: &MemberValue,
) -> Result<(), String> {
    let blank = MemberValue { topics: Vec::new(), rack: None, regex: None, assignor: None, ..stored.clone() };
    let before = before.unwrap_or(&blank);
    let topics: SortedSet<&str> = match &request.subscribed_topic_names {
        Some(names) => names.iter().map(|name| name.as_str()).collect(),
        None => before.topics.iter().map(|name| &**name).collect(),
    };
    require_equal("stored the topics", stored.topics.iter().map(|name| &**name).collect(), topics)?;

    let texts = [
        (stored.instance.as_deref(), &request.instance_id, before.instance.as_deref()),
        (stored.rack.as_deref(), &request.rack_id, before.rack.as_deref()),
        (stored.regex.as_deref(), &request.subscribed_topic_regex, before.regex.as_deref()),
        (stored.assignor.as_deref(), &request.server_assignor, before.assignor.as_deref()),
    ];
    for (stored, sent, before) in texts {
        require_equal("stored", stored, sent.as_deref().or(before).filter(|text| !text.is_empty()))?;
    }

    let sent_ms = request.rebalance_timeout_ms;
    let timeout_ms = if sent_ms == -1 { before.rebalance_timeout_ms } else { sent_ms };
    require_equal("stored the rebalance timeout", stored.rebalance_timeout_ms, timeout_ms)?;
    require_equal("stored the classic metadata", stored.classic.as_ref(), None)
}
