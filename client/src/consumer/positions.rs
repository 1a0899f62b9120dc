//! Pure. The fetch position of each assigned partition, with offset reset and log truncation detection (KIP-320).
//!
//! A position moves only when records are consumed, on a seek, or on an offset reset. After a leader change it is
//! validated, and a truncation below it is reported. Source: Kafka's `SubscriptionState` and `OffsetFetcher`, except
//! that an offset reset never hides a truncation, and that a new leader cancels the reset that its predecessor caused.

mod partition_state;
mod read_replica;
mod stall;

pub use read_replica::ReadReplica;
pub use stall::FetchStall;

use crate::PartitionName;
use crate::cluster::Leader;
use crate::decision::{ClientDecision, ResetReason};
use collections::{SortedMap, SortedSet};
use partition_state::{PartitionState, State};
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, MonotonicMillis, Offset, TopicId};
use runtime::mutant;
use std::sync::Arc;
use std::time::Duration;

/// Where to start when the position is missing or out of range (`auto.offset.reset`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OffsetResetStrategy {
    /// At the log start offset.
    Earliest,
    /// At the end of the partition.
    Latest,
    /// At the first record no older than this, or at the end if there is none (`by_duration`, KIP-1106).
    ByDuration(Duration),
}

/// How a consumer deals with a new leader and with an invalid position. The default follows Kafka's Java consumer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PositionRules {
    /// Whether it keeps no leader epochs. After a truncation, it then misses the records that reuse offsets.
    pub ignores_truncation: bool,
    /// Whether an offset that is out of range ignores the reset strategy. One before the log moves to its start, and one
    /// after the log waits for it to grow.
    pub never_resets: bool,
    /// Whether a retry waits for its backoff even if the partition has a new leader.
    pub always_backs_off: bool,
}

impl PositionRules {
    fn kept_part(self, position: FetchPosition) -> FetchPosition {
        if self.ignores_truncation { FetchPosition { leader_epoch: None, ..position } } else { position }
    }
}

/// The position of the next record to fetch from a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchPosition {
    /// The offset of the next record.
    pub offset: Offset,
    /// The leader epoch of the previous record, if known. Used to validate the position.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// An error that stops fetching from a partition until the application seeks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PositionError {
    /// The log was truncated below the position: consumed records were lost, and their offsets may be reused.
    #[error("the log was truncated below offset {}", position.offset)]
    Truncated {
        /// The position that failed validation.
        position: FetchPosition,
        /// The leader epoch and offset at which the logs diverge, if the leader knows them.
        diverges_at: Option<(LeaderEpoch, Offset)>,
    },
    /// The offset is out of range, and the reset strategy is `none`.
    #[error("offset {offset} is out of range")]
    OutOfRange {
        /// The fetch offset that the leader rejected.
        offset: Offset,
    },
    /// The partition has no initial offset, and the reset strategy is `none`.
    #[error("no initial offset and no offset reset strategy")]
    NoOffset,
    /// The broker returned a non-retriable error.
    #[error("{0}")]
    Rejected(ErrorCode),
}

/// Ties a response to a partition's state. A seek, pause or new assignment invalidates it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchToken(u64);

/// One partition's share of a request to a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionRequest {
    /// The partition that the request is for.
    pub tp: PartitionName,
    /// The token to pass back with the response.
    pub token: FetchToken,
    /// The partition's leader, whose epoch the request carries.
    pub leader: Leader,
    /// The replica to send the request to. Only a fetch goes to a follower.
    pub replica: ReadReplica,
    /// The API to call, with its argument.
    pub kind: RequestKind,
}

/// The request that a partition needs next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// Reset the position (ListOffsets).
    ListOffsets(OffsetResetStrategy),
    /// Look up the end offset of this leader epoch, to validate the position (OffsetForLeaderEpoch).
    EpochEnd(LeaderEpoch),
    /// Fetch records from this position.
    Fetch(FetchPosition),
}

/// The requests that are due, and when to plan again.
#[derive(Debug)]
pub struct PollPlan {
    /// The requests, sorted by partition.
    pub requests: Vec<PartitionRequest>,
    /// When the earliest retry backoff ends.
    pub wake_at: Option<MonotonicMillis>,
    /// Whether some partition has no usable leader, so that the metadata must be refreshed.
    pub needs_metadata: bool,
}

/// The assigned partitions of a consumer and their fetch states.
#[derive(Debug)]
pub struct SubscriptionState {
    reset: Option<OffsetResetStrategy>,
    rules: PositionRules,
    partitions: SortedMap<PartitionName, PartitionState>,
    /// The id of the topic that the positions under each name belong to.
    topic_ids: SortedMap<Arc<str>, TopicId>,
    fetching: SortedSet<BrokerId>,
    last_token: u64,
    reloads: u64,
    failures: Vec<(PartitionName, PositionError)>,
    /// The resets and truncations that the fetcher has not reported yet.
    decisions: Vec<ClientDecision>,
}

impl SubscriptionState {
    /// Creates an empty assignment. `reset` is `auto.offset.reset`, where `None` means `none`.
    pub fn new(reset: Option<OffsetResetStrategy>) -> Self {
        Self {
            reset,
            rules: PositionRules::default(),
            partitions: SortedMap::new(),
            topic_ids: SortedMap::new(),
            fetching: SortedSet::new(),
            last_token: 0,
            reloads: 0,
            failures: Vec::new(),
            decisions: Vec::new(),
        }
    }

    /// Replaces the default rules.
    #[must_use]
    pub fn with_rules(self, rules: PositionRules) -> Self {
        Self { rules, ..self }
    }

    /// Replaces the assignment. Retained partitions keep their position; new ones follow the reset strategy.
    pub fn assign(&mut self, partitions: impl IntoIterator<Item = PartitionName>) {
        self.replace(partitions, Self::initialize);
    }

    /// Like [`SubscriptionState::assign`], but new partitions wait for the group's committed offsets.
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

    /// Resets positions in recreated topics, where they would skip records. With a group, refetches committed offsets.
    /// `current` returns a topic's id, or zero if unknown. If an earlier id returns, its positions are restored.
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
            let tracked = self.partitions.get_mut(&tp).expect("the partition is assigned");
            let state = tracked.state;
            let former = tracked.former.remove(&current);
            let kept = tracked.rejected.map_or(state, State::at);
            if matches!(kept, State::Fetching(_) | State::Validating { .. }) {
                tracked.former.insert(before, (kept, tracked.validated_in));
            }
            match (state, former) {
                (State::Failed, _) => {}
                (_, Some((state, validated_in))) => {
                    self.set(&tp, state);
                    self.partitions.get_mut(&tp).expect("the partition is assigned").validated_in = validated_in;
                }
                // Invalidate any in-flight response, which refers to the old topic.
                (State::Resetting(_), None) => self.set(&tp, state),
                _ if has_group => self.set(&tp, State::Initializing),
                _ => self.initialize(tp),
            }
        }
    }

    /// Returns the id of the topic that the positions under this name belong to, if known.
    pub fn topic_id(&self, topic: &str) -> Option<TopicId> {
        self.topic_ids.get(topic).copied().filter(|id| *id != TopicId::ZERO)
    }

    /// Returns the assigned partitions, sorted.
    pub fn assignment(&self) -> impl Iterator<Item = &PartitionName> {
        self.partitions.keys()
    }

    /// Sets the position, which is validated first if it has a leader epoch. Returns false if not assigned.
    pub fn seek(&mut self, tp: &PartitionName, position: FetchPosition) -> bool {
        self.seek_under_every_id(tp, State::at(position))
    }

    /// Requests an offset reset with this strategy. Returns false if the partition is not assigned.
    pub fn seek_to(&mut self, tp: &PartitionName, to: OffsetResetStrategy) -> bool {
        self.seek_under_every_id(tp, State::Resetting(to))
    }

    /// Discards all positions, so that they are initialized from the group's committed offsets again.
    pub fn rewind_to_committed(&mut self) {
        for tp in self.assignment().cloned().collect::<Vec<_>>() {
            self.seek_under_every_id(&tp, State::Initializing);
        }
    }

    /// The application seeks by topic name, so the seek also applies if an earlier topic id returns.
    fn seek_under_every_id(&mut self, tp: &PartitionName, state: State) -> bool {
        if let Some(tracked) = self.partitions.get_mut(tp) {
            for former in tracked.former.values_mut() {
                *former = (state, LeaderEpoch::UNKNOWN);
            }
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
        let kept = self.partitions.remove(tp).map(|tracked| (tracked.is_paused, tracked.former, tracked.reload));
        let (is_paused, former, reload) = kept.unwrap_or_default();
        let reload = if state == State::Initializing { self.reloads } else { reload };
        let tracked = PartitionState {
            reload,
            token: FetchToken(self.last_token),
            state,
            is_busy: false,
            is_paused,
            validated_in: LeaderEpoch::UNKNOWN,
            retry_at: MonotonicMillis(0),
            requested_in: LeaderEpoch::UNKNOWN,
            fetched_from: None,
            read_replica: ReadReplica::Leader,
            rejected: None,
            is_uncommitted: false,
            stall: None,
            former,
        };
        self.partitions.insert(tp.clone(), tracked);
    }

    /// Returns the position of the next record, or `None` while it is unknown.
    pub fn position(&self, tp: &PartitionName) -> Option<FetchPosition> {
        match self.partitions.get(tp)?.state {
            State::Fetching(position) | State::Validating { position, .. } => Some(position),
            State::Initializing | State::Resetting(_) | State::Failed => None,
        }
    }

    /// Suspends fetching until [`SubscriptionState::resume`], and discards buffered records. Returns false if not
    /// assigned.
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

    /// Resumes fetching from a partition. Returns false if it is not assigned.
    pub fn resume(&mut self, tp: &PartitionName) -> bool {
        self.partitions.get_mut(tp).map(|tracked| tracked.is_paused = false).is_some()
    }

    /// Returns the paused partitions, sorted.
    pub fn paused(&self) -> impl Iterator<Item = &PartitionName> {
        self.partitions.iter().filter(|(_, tracked)| tracked.is_paused).map(|(tp, _)| tp)
    }

    /// Returns how many times a partition has been initialized from the group's committed offset.
    pub fn reloads(&self) -> u64 {
        self.reloads
    }

    /// Returns whether the partition was initialized again after [`Self::reloads`] returned `reloads`.
    pub fn is_reloaded_since(&self, tp: &PartitionName, reloads: u64) -> bool {
        self.partitions.get(tp).is_some_and(|tracked| tracked.reload > reloads)
    }

    /// Returns the offsets to commit: the position of every partition that has one, or had one before the offset reset
    /// that is in progress.
    #[mutant("commits-ahead", position => FetchPosition { offset: position.offset.plus(1), ..position })]
    pub fn consumed(&self) -> impl Iterator<Item = (&PartitionName, FetchPosition)> {
        self.partitions.iter().filter_map(move |(tp, tracked)| {
            let position = self.position(tp).or(tracked.rejected)?;
            Some((tp, position))
        })
    }

    /// Returns the partitions whose committed offsets to fetch at `now`, and when the next retry is due.
    pub fn plan_committed(
        &mut self,
        now: MonotonicMillis,
    ) -> (Vec<(PartitionName, FetchToken)>, Option<MonotonicMillis>) {
        let mut requested = Vec::new();
        let mut wake_at = None;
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

    /// Initializes a position from the committed offset, or by the reset strategy if there is none.
    pub fn on_committed_offset(&mut self, tp: &PartitionName, token: FetchToken, committed: Option<FetchPosition>) {
        if !self.is_current(tp, token) {
            return;
        }
        match committed {
            Some(position) => drop(self.seek_in(tp, State::at(self.rules.kept_part(position)))),
            None => {
                self.initialize(tp.clone());
                self.partitions.get_mut(tp).expect("the partition is assigned").is_uncommitted = true;
            }
        }
    }

    /// Returns the requests to send at `now`. `leader` looks up the leader of a partition.
    pub fn plan(&mut self, now: MonotonicMillis, mut leader: impl FnMut(&PartitionName) -> Option<Leader>) -> PollPlan {
        let mut plan = PollPlan { requests: Vec::new(), wake_at: None, needs_metadata: false };
        let mut fetching_from = SortedSet::new();
        // Do not fetch from a broker while records from it are buffered: a fetch for its other partitions could wait
        // for data and delay the next fetch of the buffered one (as `AbstractFetch` since KAFKA-17182).
        let busy = self.partitions.values().filter(|tracked| tracked.is_busy);
        let buffered: SortedSet<BrokerId> = busy.filter_map(|tracked| tracked.fetched_from).collect();
        for (tp, tracked) in &mut self.partitions {
            if tracked.is_busy || matches!(tracked.state, State::Failed | State::Initializing) {
                continue;
            }
            let Some(leader) = leader(tp).filter(|leader| tracked.can_validate_with(*leader)) else {
                plan.needs_metadata = true;
                continue;
            };
            if now < tracked.retry_at && (self.rules.always_backs_off || leader.leader_epoch <= tracked.requested_in) {
                plan.wake_at = Some(plan.wake_at.map_or(tracked.retry_at, |at| at.min(tracked.retry_at)));
                continue;
            }
            let kind = tracked.next_request(leader);
            let is_fetch = matches!(kind, RequestKind::Fetch(_));
            tracked.read_replica = tracked.read_replica.unless_expired(leader, now);
            let replica = if is_fetch { tracked.read_replica } else { ReadReplica::Leader };
            let broker = replica.follower().unwrap_or(leader.broker);
            if is_fetch {
                if tracked.is_paused {
                    continue;
                }
                if self.fetching.contains(&broker) || buffered.contains(&broker) {
                    continue;
                }
                fetching_from.insert(broker);
            }
            tracked.is_busy = true;
            tracked.requested_in = leader.leader_epoch;
            tracked.fetched_from = is_fetch.then_some(broker);
            plan.requests.push(PartitionRequest { tp: tp.clone(), token: tracked.token, leader, replica, kind });
        }
        self.fetching.append(&mut fetching_from);
        plan
    }

    /// Records that the fetch request to `broker` has completed or failed.
    pub fn on_fetch_done(&mut self, broker: BrokerId) {
        self.fetching.remove(&broker);
    }

    /// Returns whether a response with this token is still valid.
    pub fn is_current(&self, tp: &PartitionName, token: FetchToken) -> bool {
        self.partitions.get(tp).is_some_and(|tracked| tracked.token == token)
    }

    fn current(&mut self, tp: &PartitionName, token: FetchToken) -> Option<&mut PartitionState> {
        self.partitions.get_mut(tp).filter(|tracked| tracked.token == token)
    }

    /// Completes an offset reset with the offset that ListOffsets returned.
    #[mutant("no-fetch-after-reset", false => tracked.rejected.is_some())]
    pub fn on_listed_offset(&mut self, tp: &PartitionName, token: FetchToken, offset: Offset) {
        let rules = self.rules;
        let Some(tracked) = self.current(tp, token) else { return };
        tracked.is_busy = false;
        let offset = match tracked.rejected {
            Some(rejected) if rules.never_resets => offset.max(rejected.offset),
            Some(_) | None => offset,
        };
        // ListOffsets returns the epoch of the record at the offset, not of the previous one, so it cannot validate.
        tracked.state = State::Fetching(FetchPosition { offset, leader_epoch: None });
        tracked.validated_in = tracked.requested_in;

        let is_uncommitted = std::mem::take(&mut tracked.is_uncommitted);
        let (reason, strategy) = match tracked.rejected.take() {
            Some(rejected) if rejected.offset == offset => return,
            Some(rejected) => (ResetReason::OutOfRange(rejected.offset), self.reset.filter(|_| !rules.never_resets)),
            None if is_uncommitted => (ResetReason::NoCommittedOffset, self.reset),
            // The application has assigned the partition, or has asked for this position.
            None => return,
        };
        self.decisions.push(ClientDecision::PositionReset { partition: tp.clone(), to: offset, strategy, reason });
    }

    /// Returns the resets of positions and the detected truncations since the last call.
    pub fn take_decisions(&mut self) -> Vec<ClientDecision> {
        std::mem::take(&mut self.decisions)
    }

    /// Falls back to the latest offset after a lookup by timestamp found no record.
    pub fn on_timestamp_not_found(&mut self, tp: &PartitionName, token: FetchToken) {
        if let Some(tracked) = self.current(tp, token) {
            tracked.is_busy = false;
            tracked.state = State::Resetting(OffsetResetStrategy::Latest);
        }
    }

    /// Validates the position against its epoch's end offset. `end` is `None` if the leader does not know the epoch.
    pub fn on_epoch_end(&mut self, tp: &PartitionName, token: FetchToken, end: Option<(LeaderEpoch, Offset)>) {
        let reset = self.reset;
        let Some(tracked) = self.current(tp, token) else { return };
        tracked.is_busy = false;
        let State::Validating { position, out_of_range } = tracked.state else { return };
        let requested = position.leader_epoch.unwrap_or(LeaderEpoch::UNKNOWN);
        let is_valid = end.is_some_and(|(leader_epoch, offset)| leader_epoch >= requested && offset >= position.offset);
        if !is_valid {
            return self.fail(tp, truncated(position, end));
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

    /// Reports a log truncation when a fetch response has a `diverging_epoch`.
    pub fn on_divergence(&mut self, tp: &PartitionName, token: FetchToken, at: (LeaderEpoch, Offset)) {
        if !self.is_current(tp, token) {
            return;
        }
        let Some(position) = self.position(tp) else { return };
        self.fail(tp, truncated(position, Some(at)));
    }

    /// Handles an error code, or a missing response (`None`). The request is retried after `backoff_ms`, or as soon as
    /// there is a newer leader. Returns true if a metadata refresh may help.
    pub fn on_error(
        &mut self,
        tp: &PartitionName,
        token: FetchToken,
        code: Option<ErrorCode>,
        now: MonotonicMillis,
        backoff_ms: u64,
    ) -> bool {
        let reset = self.reset;
        let rules = self.rules;
        let Some(tracked) = self.current(tp, token) else { return false };
        tracked.is_busy = false;
        tracked.retry_at = now.plus(backoff_ms);
        // Only the leader's error says something about the position: a follower may have deleted records earlier.
        if tracked.fetched_from.is_some() && tracked.read_replica.follower().is_some() {
            tracked.read_replica = ReadReplica::fallback(now);
            return true;
        }
        match (code, tracked.state) {
            (Some(ErrorCode::OffsetOutOfRange), State::Fetching(position)) => {
                tracked.rejected = Some(position);
                if rules.never_resets {
                    tracked.state = State::Resetting(OffsetResetStrategy::Earliest);
                    return false;
                }
                if position.leader_epoch.is_some() {
                    // Validate first: the reset strategy applies after retention, but not after a truncation.
                    tracked.state = State::Validating { position, out_of_range: true };
                } else if let Some(reset) = reset {
                    tracked.state = State::Resetting(reset);
                } else {
                    self.fail(tp, PositionError::OutOfRange { offset: position.offset });
                    return false;
                }
                // The backoff applies only to a retry of the same request.
                tracked.retry_at = MonotonicMillis(0);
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

    /// Handles a fetch in which the leader named a preferred read replica, which the consumer uses until `until`.
    pub fn on_redirect(&mut self, tp: &PartitionName, token: FetchToken, broker: BrokerId, until: MonotonicMillis) {
        if let Some(tracked) = self.current(tp, token) {
            tracked.is_busy = false;
            tracked.read_replica = ReadReplica::Follower { broker, leader_epoch: tracked.requested_in, until };
        }
    }

    /// Handles a successful fetch that returned no records.
    pub fn on_empty_fetch(&mut self, tp: &PartitionName, token: FetchToken) {
        if let Some(tracked) = self.current(tp, token) {
            tracked.is_busy = false;
        }
    }

    /// Advances the position after records were consumed. `drained` means that the fetch is exhausted. Returns false if
    /// the token is stale, in which case the records must be discarded.
    pub fn advance(&mut self, tp: &PartitionName, token: FetchToken, position: FetchPosition, drained: bool) -> bool {
        let position = self.rules.kept_part(position);
        let Some(tracked) = self.current(tp, token) else { return false };
        let State::Fetching(before) = tracked.state else { return false };
        assert!(position.offset >= before.offset, "{} is before {}", position.offset, before.offset);
        tracked.state = State::Fetching(position);
        // The records came from the leader of the requested epoch, or from one of its in-sync followers.
        tracked.validated_in = tracked.requested_in;
        tracked.is_busy = !drained;
        true
    }

    fn fail(&mut self, tp: &PartitionName, error: PositionError) {
        if let PositionError::Truncated { position, diverges_at } = error {
            self.decisions.push(ClientDecision::TruncationDetected {
                partition: tp.clone(),
                position: position.offset,
                diverges_at: diverges_at.map(|(_, offset)| offset),
            });
        }
        self.set(tp, State::Failed);
        self.failures.push((tp.clone(), error));
    }

    /// Removes and returns the oldest unreported error. Its partition is not fetched until a seek.
    pub fn next_failure(&mut self) -> Option<(PartitionName, PositionError)> {
        (!self.failures.is_empty()).then(|| self.failures.remove(0))
    }
}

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

/// An earlier epoch can `end` after the position. An application that continued there would skip records.
fn truncated(position: FetchPosition, end: Option<(LeaderEpoch, Offset)>) -> PositionError {
    PositionError::Truncated { position, diverges_at: end.map(|(epoch, offset)| (epoch, offset.min(position.offset))) }
}

#[cfg(test)]
mod tests;
