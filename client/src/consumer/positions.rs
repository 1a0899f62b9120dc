//! Pure. Where a consumer is in each partition that it was assigned, and what it has to ask before it can go on.
//!
//! A position moves when records are taken, when its user seeks, and when the reset policy says so for data that is gone. It
//! never moves because a leader changed: then it is validated, and a log that has been truncated below it is reported (KIP-320,
//! as `SubscriptionState` and `OffsetFetcher`; stricter in that no policy hides a truncation). Driven by `consumer`.

use crate::PartitionName;
use crate::cluster::Leader;
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, MonotonicMillis, Offset, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Where to begin when there is no position, or its data is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OffsetResetStrategy {
    /// At the first offset that the log still has.
    Earliest,
    /// Behind the last record.
    Latest,
    /// At the first record that is not older than this (`by_duration`, KIP-1106); behind the last one if all are.
    ByDuration(Duration),
}

/// The next record to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchPosition {
    /// Its offset.
    pub offset: Offset,
    /// The leader epoch of the record before it, as far as is known: what the position is validated by.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// Why a partition cannot be read on without its user. It rests until a seek.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PositionError {
    /// The log was truncated below the position: records that were read have been lost, and others may stand at their offsets.
    #[error("the log was truncated below offset {}", position.offset)]
    Truncated {
        /// Where the consumer was.
        position: FetchPosition,
        /// The leader epoch and the offset up to which the log is as it was, as far as the leader knows.
        diverges_at: Option<(LeaderEpoch, Offset)>,
    },
    /// The offset is not in the log, and the policy is to do nothing about it.
    #[error("offset {offset} is out of range")]
    OutOfRange {
        /// Where the consumer was.
        offset: Offset,
    },
    /// There is no position to begin at, and the policy is to do nothing about it.
    #[error("no position to begin at")]
    NoOffset,
    /// The cluster refuses, and would again.
    #[error("{0}")]
    Rejected(ErrorCode),
}

/// Names one question about one partition. The answer counts only while nothing else has happened to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchToken(u64);

/// A question to a partition's leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionRequest {
    /// About which partition.
    pub tp: PartitionName,
    /// To hand in with the answer.
    pub token: FetchToken,
    /// Whom to ask.
    pub leader: Leader,
    /// What to ask.
    pub kind: RequestKind,
}

/// What to ask a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// Where the log begins or ends (ListOffsets).
    ListOffsets(OffsetResetStrategy),
    /// Where this leader epoch ends (OffsetForLeaderEpoch).
    EpochEnd(LeaderEpoch),
    /// The records from here (Fetch).
    Fetch(FetchPosition),
}

/// What to ask now.
#[derive(Debug)]
pub struct PollPlan {
    /// Questions, in the order of partitions.
    pub requests: Vec<PartitionRequest>,
    /// Look again then, if nothing happens before.
    pub wake_at: Option<MonotonicMillis>,
    /// Some partition has no known leader.
    pub needs_metadata: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Waits for what the group has committed.
    Initializing,
    Resetting(OffsetResetStrategy),
    Validating {
        position: FetchPosition,
        /// The position is known to be out of range: what to do if it proves not to be truncated.
        out_of_range: bool,
    },
    Fetching(FetchPosition),
    /// Waits for a seek; the reason has been handed out.
    Failed,
}

#[derive(Debug)]
struct PartitionState {
    token: FetchToken,
    state: State,
    /// A question is under way, or its records are not all taken.
    is_busy: bool,
    /// Its user wants no records of it at the moment.
    is_paused: bool,
    /// The newest leader epoch under which the position is known to be good.
    validated_in: LeaderEpoch,
    retry_at: MonotonicMillis,
    /// The leader epoch that was asked last.
    requested_in: LeaderEpoch,
    /// Who was asked for the records that it is busy with.
    fetched_from: Option<BrokerId>,
    /// Its `state` and `validated_in` under earlier ids of its topic. An id returns when stale metadata had replaced it.
    former: BTreeMap<TopicId, (State, LeaderEpoch)>,
}

/// Every assigned partition.
#[derive(Debug)]
pub struct SubscriptionState {
    reset: Option<OffsetResetStrategy>,
    partitions: BTreeMap<PartitionName, PartitionState>,
    /// The id of the topic that the positions under each name belong to.
    topic_ids: BTreeMap<Arc<str>, TopicId>,
    fetching: BTreeSet<BrokerId>,
    last_token: u64,
    reloads: u64,
    failures: Vec<(PartitionName, PositionError)>,
}

impl SubscriptionState {
    /// Nothing assigned yet. `reset` is the policy, `auto.offset.reset`; nothing means `none`.
    pub fn new(reset: Option<OffsetResetStrategy>) -> Self {
        Self {
            reset,
            partitions: BTreeMap::new(),
            topic_ids: BTreeMap::new(),
            fetching: BTreeSet::new(),
            last_token: 0,
            reloads: 0,
            failures: Vec::new(),
        }
    }

    /// Replaces the assignment. Partitions that stay keep their position, new ones begin as the policy says.
    pub fn assign(&mut self, partitions: impl IntoIterator<Item = PartitionName>) {
        self.replace(partitions, Self::initialize);
    }

    /// As [`Positions::assign`], for a member of a group: new partitions wait for what the group has committed.
    pub fn assign_committed(&mut self, partitions: impl IntoIterator<Item = PartitionName>) {
        self.replace(partitions, |positions, tp| positions.set(&tp, State::Initializing));
    }

    fn replace(
        &mut self,
        partitions: impl IntoIterator<Item = PartitionName>,
        initialize: impl Fn(&mut Self, PartitionName),
    ) {
        let mut before = std::mem::take(&mut self.partitions);
        for tp in partitions {
            match before.remove(&tp) {
                Some(tracked) => drop(self.partitions.insert(tp, tracked)),
                None => initialize(self, tp),
            }
        }
        let assigned = &self.partitions;
        let id = |topic: &Arc<str>| (topic.clone(), self.topic_ids.get(topic).copied().unwrap_or(TopicId::ZERO));
        self.topic_ids = assigned.keys().map(|tp| id(&tp.topic)).collect();
        self.failures.retain(|(tp, _)| assigned.contains_key(tp));
    }

    fn initialize(&mut self, tp: PartitionName) {
        let state = match self.reset {
            Some(reset) => State::Resetting(reset),
            None => {
                self.failures.push((tp.clone(), PositionError::NoOffset));
                State::Failed
            }
        };
        self.set(&tp, state);
    }

    /// Resets the positions in recreated topics, where they would skip records; with a group it asks for the committed offsets again.
    /// `current` returns a name's id, zero if it is unknown. When a name returns to an earlier id, its earlier positions return too.
    pub fn reset_recreated(&mut self, has_group: bool, current: impl Fn(&str) -> TopicId) {
        let mut stale = Vec::new();
        for (topic, known) in &mut self.topic_ids {
            let current = current(topic);
            let before = *known;
            if current != TopicId::ZERO && current != before && std::mem::replace(known, current) != TopicId::ZERO {
                let partitions = self.partitions.keys().filter(|tp| tp.topic == *topic);
                stale.extend(partitions.map(|tp| (tp.clone(), before, current)));
            }
        }
        for (tp, before, current) in stale {
            let tracked = self.partitions.get_mut(&tp).expect("it is assigned");
            let (state, former) = (tracked.state, tracked.former.remove(&current));
            if matches!(state, State::Fetching(_) | State::Validating { .. }) {
                tracked.former.insert(before, (state, tracked.validated_in));
            }
            match (state, former) {
                (State::Failed, _) => {}
                (_, Some((state, validated_in))) => {
                    self.set(&tp, state);
                    self.partitions.get_mut(&tp).expect("it is assigned").validated_in = validated_in;
                }
                // A response that is on its way is about the old topic.
                (State::Resetting(_), None) => self.set(&tp, state),
                _ if has_group => self.set(&tp, State::Initializing),
                _ => self.initialize(tp),
            }
        }
    }

    /// The id of the topic that the positions under this name belong to, if it is known.
    pub fn topic_id(&self, topic: &str) -> Option<TopicId> {
        self.topic_ids.get(topic).copied().filter(|id| *id != TopicId::ZERO)
    }

    /// The assigned partitions.
    pub fn assignment(&self) -> impl Iterator<Item = &PartitionName> {
        self.partitions.keys()
    }

    /// Goes to an offset. With the leader epoch of the record before it, the position is validated first.
    ///
    /// False when the partition is not assigned.
    pub fn seek(&mut self, tp: &PartitionName, position: FetchPosition) -> bool {
        self.seek_under_every_id(tp, Self::state_at(position))
    }

    /// Goes to the beginning or the end, as the leader says where that is. False when the partition is not assigned.
    pub fn seek_to(&mut self, tp: &PartitionName, to: OffsetResetStrategy) -> bool {
        self.seek_under_every_id(tp, State::Resetting(to))
    }

    fn state_at(position: FetchPosition) -> State {
        match position.leader_epoch {
            Some(_) => State::Validating { position, out_of_range: false },
            None => State::Fetching(position),
        }
    }

    /// The user seeks by name, so the seek also holds when an earlier id of the topic returns.
    fn seek_under_every_id(&mut self, tp: &PartitionName, state: State) -> bool {
        if let Some(tracked) = self.partitions.get_mut(tp) {
            tracked.former.values_mut().for_each(|former| *former = (state, LeaderEpoch::UNKNOWN));
        }
        self.seek_in(tp, state)
    }

    fn seek_in(&mut self, tp: &PartitionName, state: State) -> bool {
        let is_assigned = self.partitions.contains_key(tp);
        if is_assigned {
            self.failures.retain(|(other, _)| other != tp);
            self.set(tp, state);
        }
        is_assigned
    }

    fn set(&mut self, tp: &PartitionName, state: State) {
        self.last_token += 1;
        self.reloads += u64::from(state == State::Initializing);
        let kept = self.partitions.remove(tp).map(|tracked| (tracked.is_paused, tracked.former));
        let (is_paused, former) = kept.unwrap_or_default();
        let tracked = PartitionState {
            token: FetchToken(self.last_token),
            state,
            is_busy: false,
            is_paused,
            validated_in: LeaderEpoch::UNKNOWN,
            retry_at: MonotonicMillis(0),
            requested_in: LeaderEpoch::UNKNOWN,
            fetched_from: None,
            former,
        };
        self.partitions.insert(tp.clone(), tracked);
    }

    /// The next offset that will be read; nothing while it is not known.
    pub fn position(&self, tp: &PartitionName) -> Option<FetchPosition> {
        match self.partitions.get(tp)?.state {
            State::Fetching(position) | State::Validating { position, .. } => Some(position),
            State::Initializing | State::Resetting(_) | State::Failed => None,
        }
    }

    /// Wants no records of a partition until [`Positions::resume`]; what has arrived of it is fetched again then. False when it
    /// is not assigned.
    pub fn pause(&mut self, tp: &PartitionName) -> bool {
        let Some(tracked) = self.partitions.get_mut(tp) else { return false };
        if !tracked.is_paused {
            tracked.is_paused = true;
            if matches!(tracked.state, State::Fetching(_)) {
                self.last_token += 1;
                tracked.token = FetchToken(self.last_token);
                tracked.is_busy = false;
                tracked.fetched_from = None;
            }
        }
        true
    }

    /// Wants records of a partition again. False when it is not assigned.
    pub fn resume(&mut self, tp: &PartitionName) -> bool {
        self.partitions.get_mut(tp).map(|tracked| tracked.is_paused = false).is_some()
    }

    /// The paused partitions, in order.
    pub fn paused(&self) -> impl Iterator<Item = &PartitionName> {
        self.partitions.iter().filter(|(_, tracked)| tracked.is_paused).map(|(tp, _)| tp)
    }

    /// How many times a partition has begun again from the group's committed offset.
    pub fn reloads(&self) -> u64 {
        self.reloads
    }

    /// What to commit: where each partition is that is known to be somewhere.
    pub fn consumed(&self) -> impl Iterator<Item = (&PartitionName, FetchPosition)> {
        let ahead = i64::from(runtime::mutant!("S24"));
        self.partitions.keys().filter_map(move |tp| {
            let position = self.position(tp)?;
            if ahead > 0 {
                runtime::mutant_diverged!("S24");
            }
            Some((tp, FetchPosition { offset: position.offset.plus(ahead), ..position }))
        })
    }

    /// The partitions to ask the group's coordinator about at `now`, and when to look again if there are others.
    pub fn plan_committed(
        &mut self,
        now: MonotonicMillis,
    ) -> (Vec<(PartitionName, FetchToken)>, Option<MonotonicMillis>) {
        let (mut requested, mut wake_at) = (Vec::new(), None);
        let awaiting = self.partitions.iter_mut();
        for (tp, tracked) in awaiting.filter(|(_, tracked)| tracked.state == State::Initializing && !tracked.is_busy) {
            if now < tracked.retry_at {
                wake_at = Some(wake_at.map_or(tracked.retry_at, |at: MonotonicMillis| at.min(tracked.retry_at)));
                continue;
            }
            tracked.is_busy = true;
            requested.push((tp.clone(), tracked.token));
        }
        (requested, wake_at)
    }

    /// The coordinator said where the group is in a partition, nothing when it has committed nothing: then it begins as the
    /// policy says.
    pub fn on_committed_offset(&mut self, tp: &PartitionName, token: FetchToken, committed: Option<FetchPosition>) {
        if !self.is_current(tp, token) {
            return;
        }
        match committed {
            Some(position) => drop(self.seek_in(tp, Self::state_at(position))),
            None => self.initialize(tp.clone()),
        }
    }

    /// What to ask at `now`, where `leader` says who leads a partition.
    pub fn plan(&mut self, now: MonotonicMillis, mut leader: impl FnMut(&PartitionName) -> Option<Leader>) -> PollPlan {
        let mut plan = PollPlan { requests: Vec::new(), wake_at: None, needs_metadata: false };
        let mut fetching_from = BTreeSet::new();
        // While records of one partition wait to be taken, its leader is not asked about the others: that fetch could find
        // nothing, wait, and hold back the next one about the first (as `AbstractFetch` since KAFKA-17182).
        let busy = self.partitions.values().filter(|tracked| tracked.is_busy);
        let buffered: BTreeSet<BrokerId> = busy.filter_map(|tracked| tracked.fetched_from).collect();
        for (tp, tracked) in &mut self.partitions {
            if tracked.is_busy || matches!(tracked.state, State::Failed | State::Initializing) {
                continue;
            }
            let Some(leader) = leader(tp).filter(|leader| tracked.can_validate_with(*leader)) else {
                plan.needs_metadata = true;
                continue;
            };
            if now < tracked.retry_at && leader.leader_epoch <= tracked.requested_in {
                plan.wake_at = Some(plan.wake_at.map_or(tracked.retry_at, |at| at.min(tracked.retry_at)));
                continue;
            }
            let kind = tracked.next_request(leader);
            if matches!(kind, RequestKind::Fetch(_)) {
                if tracked.is_paused {
                    continue;
                }
                if self.fetching.contains(&leader.broker) || buffered.contains(&leader.broker) {
                    continue;
                }
                fetching_from.insert(leader.broker);
            }
            tracked.is_busy = true;
            tracked.requested_in = leader.leader_epoch;
            tracked.fetched_from = matches!(kind, RequestKind::Fetch(_)).then_some(leader.broker);
            plan.requests.push(PartitionRequest { tp: tp.clone(), token: tracked.token, leader, kind });
        }
        self.fetching.append(&mut fetching_from);
        plan
    }

    /// A fetch request to `broker` has been answered, or has failed.
    pub fn on_fetch_done(&mut self, broker: BrokerId) {
        self.fetching.remove(&broker);
    }

    /// Whether an answer to this ticket still counts.
    pub fn is_current(&self, tp: &PartitionName, token: FetchToken) -> bool {
        self.partitions.get(tp).is_some_and(|tracked| tracked.token == token)
    }

    fn current(&mut self, tp: &PartitionName, token: FetchToken) -> Option<&mut PartitionState> {
        self.partitions.get_mut(tp).filter(|tracked| tracked.token == token)
    }

    /// The leader said where the log begins or ends.
    pub fn on_listed_offset(&mut self, tp: &PartitionName, token: FetchToken, offset: Offset) {
        let Some(tracked) = self.current(tp, token) else { return };
        tracked.is_busy = false;
        // The epoch that ListOffsets names is of the record at the offset, not of the one before: it validates nothing.
        tracked.state = State::Fetching(FetchPosition { offset, leader_epoch: None });
        tracked.validated_in = tracked.requested_in;
    }

    /// The leader has no record as late as was asked: the next one comes behind the last.
    pub fn on_timestamp_not_found(&mut self, tp: &PartitionName, token: FetchToken) {
        if self.is_current(tp, token) {
            self.set(tp, State::Resetting(OffsetResetStrategy::Latest));
        }
    }

    /// The leader said where the position's leader epoch ends in its log; `end` is nothing when it does not know the epoch.
    pub fn on_epoch_end(&mut self, tp: &PartitionName, token: FetchToken, end: Option<(LeaderEpoch, Offset)>) {
        let reset = self.reset;
        let Some(tracked) = self.current(tp, token) else { return };
        tracked.is_busy = false;
        let State::Validating { position, out_of_range } = tracked.state else { return };
        let requested = position.leader_epoch.unwrap_or(LeaderEpoch::UNKNOWN);
        let is_valid = end.is_some_and(|(leader_epoch, offset)| leader_epoch >= requested && offset >= position.offset);
        if !is_valid {
            return self.fail(tp, PositionError::Truncated { position, diverges_at: end });
        }
        match (out_of_range, reset) {
            (false, _) => {
                tracked.validated_in = tracked.requested_in;
                tracked.state = State::Fetching(position);
            }
            (true, Some(reset)) => tracked.state = State::Resetting(reset),
            (true, None) => self.fail(tp, PositionError::OutOfRange { offset: position.offset }),
        }
    }

    /// The leader says that its log parted from the position's at this point (`diverging_epoch` of a fetch).
    pub fn on_divergence(&mut self, tp: &PartitionName, token: FetchToken, at: (LeaderEpoch, Offset)) {
        if !self.is_current(tp, token) {
            return;
        }
        let Some(position) = self.position(tp) else { return };
        self.fail(tp, PositionError::Truncated { position, diverges_at: Some(at) });
    }

    /// The leader answered with an error, or not at all (`None`). Ask again after `wait_ms`, unless there is a newer leader.
    /// True when newer metadata may help.
    pub fn on_error(
        &mut self,
        tp: &PartitionName,
        token: FetchToken,
        code: Option<ErrorCode>,
        now: MonotonicMillis,
        backoff_ms: u64,
    ) -> bool {
        let reset = self.reset;
        let Some(tracked) = self.current(tp, token) else { return false };
        tracked.is_busy = false;
        tracked.retry_at = now.plus(backoff_ms);
        match (code, tracked.state) {
            (Some(ErrorCode::OffsetOutOfRange), State::Fetching(position)) => {
                if position.leader_epoch.is_some() {
                    // Gone by retention, or by truncation? Only the first is what the policy is for.
                    tracked.state = State::Validating { position, out_of_range: true };
                } else if let Some(reset) = reset {
                    tracked.state = State::Resetting(reset);
                } else {
                    self.fail(tp, PositionError::OutOfRange { offset: position.offset });
                    return false;
                }
                clear_backoff(self.current(tp, token));
                false
            }
            (Some(code), _) if is_fatal(code) => {
                self.fail(tp, PositionError::Rejected(code));
                false
            }
            (Some(ErrorCode::OffsetNotAvailable), _) => false,
            (Some(_) | None, _) => true,
        }
    }

    /// Nothing came of the question, and nothing is wrong: a fetch without records.
    pub fn on_empty_fetch(&mut self, tp: &PartitionName, token: FetchToken) {
        if let Some(tracked) = self.current(tp, token) {
            tracked.is_busy = false;
        }
    }

    /// Records up to `position` have been taken; `is_drained` when there are no more of this fetch. False when the ticket is
    /// no longer current: then they must not be handed out.
    pub fn advance(&mut self, tp: &PartitionName, token: FetchToken, position: FetchPosition, drained: bool) -> bool {
        let Some(tracked) = self.current(tp, token) else { return false };
        let State::Fetching(before) = tracked.state else { return false };
        assert!(position.offset >= before.offset, "{} is before {}", position.offset, before.offset);
        tracked.state = State::Fetching(position);
        // They came from the leader of the epoch that was asked.
        tracked.validated_in = tracked.requested_in;
        tracked.is_busy = !drained;
        true
    }

    fn fail(&mut self, tp: &PartitionName, error: PositionError) {
        self.set(tp, State::Failed);
        self.failures.push((tp.clone(), error));
    }

    /// The oldest failure that has not been handed out yet. Its partition rests until a seek.
    pub fn next_failure(&mut self) -> Option<(PartitionName, PositionError)> {
        (!self.failures.is_empty()).then(|| self.failures.remove(0))
    }
}

/// A state that follows from an answer is acted on at once: the wait is for the same question again.
fn clear_backoff(tracked: Option<&mut PartitionState>) {
    if let Some(tracked) = tracked {
        tracked.retry_at = MonotonicMillis(0);
    }
}

impl PartitionState {
    /// Whether a leader may say if a position from elsewhere is good: one of an older leader epoch than the position's has not
    /// heard of it, and would call it truncated (`Metadata.updateLastSeenEpochIfNewer`).
    fn can_validate_with(&self, leader: Leader) -> bool {
        match self.state {
            State::Validating { position, out_of_range: false } if self.validated_in == LeaderEpoch::UNKNOWN => {
                leader.leader_epoch == LeaderEpoch::UNKNOWN
                    || position.leader_epoch.is_none_or(|leader_epoch| leader_epoch <= leader.leader_epoch)
            }
            State::Validating { .. }
            | State::Fetching(_)
            | State::Initializing
            | State::Resetting(_)
            | State::Failed => true,
        }
    }

    /// What to ask `leader`. A position that was good under an older leader epoch is validated first.
    fn next_request(&mut self, leader: Leader) -> RequestKind {
        if let State::Fetching(position) = self.state
            && leader.leader_epoch > self.validated_in
            && position.leader_epoch.is_some()
        {
            self.state = State::Validating { position, out_of_range: false };
        }
        match self.state {
            State::Resetting(to) => RequestKind::ListOffsets(to),
            State::Fetching(position) => RequestKind::Fetch(position),
            State::Validating { position, .. } => match position.leader_epoch {
                Some(leader_epoch) => RequestKind::EpochEnd(leader_epoch),
                None => RequestKind::Fetch(position),
            },
            State::Failed | State::Initializing => unreachable!("its leader is not asked about it"),
        }
    }
}

/// Whether the cluster would say the same again.
fn is_fatal(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::InvalidTopicException
            | ErrorCode::UnsupportedVersion
            | ErrorCode::UnsupportedForMessageFormat
            | ErrorCode::UnsupportedCompressionType
            | ErrorCode::InvalidRequest
    )
}

#[cfg(test)]
mod tests;
