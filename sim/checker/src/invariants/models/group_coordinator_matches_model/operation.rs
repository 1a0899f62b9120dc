//! Pure. What one operation of a coordinator must do to one classic group or consumer group.
//!
//! The model runs the operation itself: a request, the expired timers or a load. It then compares the result with what
//! the coordinator has decided and written. It takes from the coordinator only what Kafka leaves to chance or to an
//! assignor: new member ids, and the assignments of a consumer group.

use super::{
    answers::{GroupAnswer, LEAVE_LIST_SINCE},
    changes::Change,
    classic::{ClassicGroup, JoinFields, Phase, StoredGroup},
    consumer::KnownTopics,
    group::{Group, Identity, Protocol},
    member_timers::MemberSessions,
    require_equal,
    settings::Settings,
    timers::{Timer, Timers},
};
use crate::{
    event::RequestId,
    ledger::{Ledger, ServedRequest},
};
use groups::{
    classic::CONSUMER,
    decision::Decision,
    ids::{GroupId, MemberId},
    record::Record,
};
use metadata::image::Image;
use protocol::{
    coordinator::CoordinatorTime,
    error_code::ErrorCode,
    ids::MetadataOffset,
    messages::{
        ConsumerGroupHeartbeatRequest, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, OffsetCommitRequest,
        SyncGroupRequest,
    },
};
use std::sync::Arc;

/// What has made the coordinator run an operation.
#[derive(Clone, Copy)]
pub(super) enum OperationCause<'a> {
    Load,
    Timers,
    /// The timers could not run, because the log accepts no appends.
    Postponement,
    Request(&'a ServedRequest),
    /// Anything that must leave the members alone.
    Other,
}

/// What a coordinator knows of a group beyond its log, and loses in a failover.
#[derive(Default)]
pub(super) struct LiveGroup {
    /// It is empty if the group has another protocol.
    pub classic: Arc<ClassicGroup>,
    pub timers: Timers,
    pub sessions: MemberSessions,
    /// The metadata with which the topics of a consumer group were last compared.
    pub topics_compared_at: Option<MetadataOffset>,
}

pub(super) struct GroupOperation<'a> {
    pub ledger: &'a Ledger,
    pub settings: &'a Settings,
    pub image: &'a Image,
    pub known_topics: &'a mut KnownTopics,
    pub clock: CoordinatorTime,
    /// Whether the records of the operation, if it has any, are in the log.
    pub is_appended: bool,

    pub group_id: &'a GroupId,
    /// The group in the log, before and after the records of the operation.
    pub before: &'a Group,
    pub after: &'a Group,
    pub written: &'a [Record],
    /// What the coordinator says that it has decided.
    pub decisions: &'a [&'a Decision],
    pub live: &'a mut LiveGroup,

    /// What the coordinator must have decided.
    pub changes: Vec<Change>,
    pub answers: Vec<(RequestId, GroupAnswer)>,
    /// The record of a classic group that it must have written.
    pub record: Option<StoredGroup>,
    /// Whether the operation may change a consumer group, and the model has checked how.
    pub has_checked_consumers: bool,
}

/// Returns why a LeaveGroup removes a member. An operator names a static one by its instance id alone (KIP-345).
pub(super) fn leave_reason(named: Identity<'_>) -> &'static str {
    if named.member.is_empty() { "removed-by-admin" } else { "member-left" }
}

/// The means of the rules.
impl GroupOperation<'_> {
    pub fn classic(&self) -> &ClassicGroup {
        &self.live.classic
    }

    pub fn classic_mut(&mut self) -> &mut ClassicGroup {
        Arc::make_mut(&mut self.live.classic)
    }

    pub fn start_timer(&mut self, timer: Timer, timeout_ms: u64) {
        self.live.timers.set(timer, self.clock.now.plus(timeout_ms));
    }

    pub fn answer(&mut self, request: RequestId, answer: GroupAnswer) {
        self.answers.push((request, answer));
    }

    pub fn reject(&mut self, request: RequestId, error: ErrorCode) {
        self.answer(request, GroupAnswer::Code(error));
    }

    pub fn expect(&mut self, change: Change) {
        self.changes.push(change);
    }

    /// Expects a rebalance to start. The coordinator may give any of the reasons, all of which are true.
    pub fn expect_rebalance(&mut self, epoch: i32, reasons: &[&'static str]) {
        let is_given =
            |reason: &&'static str| self.reported().any(|change| change == Change::StartRebalance { epoch, reason });
        let reason = reasons.iter().copied().find(is_given).unwrap_or(reasons[0]);
        self.expect(Change::StartRebalance { epoch, reason });
    }

    pub fn reported(&self) -> impl Iterator<Item = Change> {
        self.decisions.iter().filter_map(|decision| Change::of(decision))
    }

    /// Returns the id that the coordinator has made up for a new member.
    pub fn new_member_id(&self) -> Result<MemberId, String> {
        let admitted = self.reported().find_map(|change| match change {
            Change::Admit(id) | Change::Replace { new: id, .. } => Some(id),
            _ => None,
        });
        admitted.ok_or_else(|| "did not admit the sender".to_owned())
    }
}

/// The causes.
impl GroupOperation<'_> {
    /// Takes the step, and checks that the coordinator has taken the same one.
    pub fn run(&mut self, cause: OperationCause<'_>) -> Result<(), String> {
        match (cause, self.before.protocol()) {
            (OperationCause::Request(served), _) => self.serve(served)?,
            (OperationCause::Load, Protocol::Classic) => {
                if let Some(record) = &self.before.classic_record {
                    self.load_classic_group(record);
                }
            }
            (OperationCause::Load, Protocol::Consumer) => self.load_consumer_group(),
            (OperationCause::Timers, Protocol::Classic) => self.expire_classic_timers(),
            (OperationCause::Timers, Protocol::Consumer) => self.expire_consumer_timers()?,
            // The coordinator has rejected the heartbeats, so it must not hold their absence against the members.
            (OperationCause::Postponement, Protocol::Consumer) => self.restart_consumer_timers(),
            (
                OperationCause::Load | OperationCause::Timers | OperationCause::Postponement | OperationCause::Other,
                _,
            ) => {}
        }

        self.follow_member_timers(cause)?;
        self.compare_changes()?;
        self.compare_records()
    }

    fn serve(&mut self, served: &ServedRequest) -> Result<(), String> {
        let id = served.id;
        let is_consumer_group = self.before.protocol() == Protocol::Consumer;
        if let Some(request) = served.request::<HeartbeatRequest>() {
            let sender = Identity::new(&request.member_id, request.group_instance_id.as_ref(), request.generation_id);
            let code = if is_consumer_group {
                self.heartbeat_consumer_group(sender)
            } else {
                self.heartbeat_classic_group(sender)
            };
            self.answer(id, GroupAnswer::Code(code));
        } else if let Some(request) = served.request::<ConsumerGroupHeartbeatRequest>() {
            self.consumer_heartbeat(id, request)?;
        } else if let Some(request) = served.request::<JoinGroupRequest>() {
            if self.settings.classic_sessions_ms.contains(&request.session_timeout_ms.into()) {
                self.join(&JoinFields::new(served, request))?;
            } else {
                self.reject(id, ErrorCode::InvalidSessionTimeout);
            }
        } else if let Some(request) = served.request::<SyncGroupRequest>() {
            let sender = Identity::new(&request.member_id, request.group_instance_id.as_ref(), request.generation_id);
            if is_consumer_group {
                self.sync_consumer_group(id, sender, request);
            } else {
                self.sync_classic_group(id, sender, request);
            }
        } else if let Some(request) = served.request::<LeaveGroupRequest>() {
            let leaving = leaving_members(request, served.version());
            let codes = if is_consumer_group {
                self.leave_consumer_group(&leaving)?
            } else {
                self.leave_classic_group(&leaving)
            };
            self.answer(id, GroupAnswer::Left(codes));
        } else if let Some(request) = served.request::<OffsetCommitRequest>() {
            let epoch = request.generation_id_or_member_epoch;
            self.commit_to_classic_group(Identity::new(&request.member_id, request.group_instance_id.as_ref(), epoch));
        }
        Ok(())
    }

    /// Source: `GroupMetadataManager.classicGroupJoin`.
    fn join(&mut self, join: &JoinFields<'_>) -> Result<(), String> {
        // A join that has a record to write has no effect without it.
        if !self.is_appended {
            self.reject(join.id, ErrorCode::CoordinatorNotAvailable);
            return Ok(());
        }

        let before = self.before;
        match before.protocol() {
            Protocol::Classic => self.join_classic_group(join),
            Protocol::Consumer if !before.consumer.members.is_empty() => self.join_consumer_group(join),
            Protocol::Consumer | Protocol::Streams if before.streams.members.is_empty() => {
                self.replace_empty_group(join)
            }
            Protocol::Consumer | Protocol::Streams | Protocol::Share => {
                self.reject(join.id, ErrorCode::InconsistentGroupProtocol);
                Ok(())
            }
        }
    }

    /// A classic group takes the place of an empty one of another protocol, unless it rejects the join
    /// (`maybeDeleteEmptyConsumerGroup`).
    fn replace_empty_group(&mut self, join: &JoinFields<'_>) -> Result<(), String> {
        *self.classic_mut() = ClassicGroup::stable(0, CONSUMER, Default::default());
        let empty = self.classic().stored();
        // A log that has lost a batch can have left the session of an assignment without a member.
        let former_timers = std::mem::take(&mut self.live.timers);
        self.join_classic_group(join)?;
        if self.classic().is_in_use() {
            self.record = Some(empty);
        } else {
            self.live.timers = former_timers;
        }
        Ok(())
    }
}

/// The comparison.
impl GroupOperation<'_> {
    pub fn compare_changes(&self) -> Result<(), String> {
        let reported: Vec<Change> = self.reported().collect();
        let missing = self.changes.iter().find(|change| !reported.contains(change));
        let needless = reported.iter().find(|change| !self.changes.contains(change));
        match (needless, missing) {
            (None, None) => Ok(()),
            (None, Some(missing)) => Err(format!("did not {missing}")),
            (Some(needless), Some(missing)) => Err(format!("decided to {needless}, but must {missing}")),
            (Some(needless), None) => {
                let mut reasons = vec![format!("decided to {needless}, which is not due")];
                reasons.extend(self.live.timers.describe(needless.removed_member(), self.clock.now));
                Err(reasons.join("; "))
            }
        }
    }

    fn compare_records(&mut self) -> Result<(), String> {
        let last_classic = self.written.iter().rev().find_map(|record| match record {
            Record::ClassicGroup { value, .. } => Some(value.as_ref()),
            _ => None,
        });
        let stored = last_classic.flatten().map(StoredGroup::of);
        // The coordinator may write an empty group again, to start the retention of its offsets.
        let is_rewritten = self.record.is_none() && stored.is_some() && self.classic().phase == Phase::Empty;
        let expected = if is_rewritten { Some(self.classic().stored()) } else { self.record.take() };
        require_equal("stored the classic group", stored, expected)?;

        let is_classic_gone = last_classic == Some(None) || self.after.protocol() != Protocol::Classic;
        if is_classic_gone && !self.classic().is_blank() {
            require_equal("deleted the classic group in the state", self.classic().phase, Phase::Empty)?;
            for request in std::mem::take(&mut self.live.classic).pending.keys() {
                self.live.timers.cancel(&Timer::Pending(*request));
            }
        }

        if self.has_checked_consumers || self.written.is_empty() {
            return Ok(());
        }
        let before = &self.before.consumer;
        let after = &self.after.consumer;
        require_equal("left the members", &after.members, &before.members)?;
        require_equal("left the assignments", &after.assignments, &before.assignments)?;
        require_equal("left the group epoch", after.epoch.or(before.epoch), before.epoch)
    }
}

fn leaving_members(request: &LeaveGroupRequest, version: i16) -> Vec<Identity<'_>> {
    if version < LEAVE_LIST_SINCE {
        return vec![Identity::new(&request.member_id, None, -1)];
    }
    request.members.iter().map(|named| Identity::new(&named.member_id, named.group_instance_id.as_ref(), -1)).collect()
}
