//! Pure. ISR management on the leader: follower progress, ISR expansion and ISR shrinking.
//!
//! This module never reads a log or contacts the controller: [`super::state`] feeds it events and forwards its
//! proposals. The state lasts for one leader epoch, because progress from an earlier epoch must not count in a later
//! one.
//!
//! The leader cannot change the ISR by itself. It *proposes* a new one to the controller, one proposal at a time:
//!
//! 1. [`FollowerProgress::on_fetch`] records how much of the log a follower has, and when it was last caught up.
//! 2. [`FollowerProgress::propose_shrink`] leaves out the followers that lag, and
//!    [`FollowerProgress::propose_expansion`] adds those that have caught up.
//! 3. `broker/src/replication/isr_updates.rs` sends the proposal, and `controller/src/control/partitions/proposals.rs`
//!    commits or rejects it.
//! 4. `broker/src/partition/state/committed_isr.rs` learns the result. Until then, the high watermark waits for the
//!    members of both the old and the proposed ISR, which together are the *maximal ISR*
//!    ([`FollowerProgress::replicated_to`], `broker/src/partition/state/high_watermark.rs`).

use super::update::PartitionUpdate;
use crate::event::{IsrProposalFailure, IsrProposalReason, JoiningFollower, LaggingFollower};
use collections::SortedSet;
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, MonotonicMillis, Offset, PartitionEpoch};
use runtime::mutant;
use std::time::Duration;

/// The backoff before the next ISR expansion after the controller rejects a proposal with `INELIGIBLE_REPLICA`.
const EXPAND_BACKOFF: Duration = Duration::from_millis(100);

/// The broker metadata that determines whether a replica may join the ISR (KIP-841, KIP-858, KIP-903).
pub trait BrokerLookup {
    /// Returns the epoch of the broker's registration, whether or not the broker is fenced.
    fn broker_epoch(&self, broker_id: BrokerId) -> Option<BrokerEpoch>;

    /// Returns whether the broker is registered, unfenced and not in controlled shutdown.
    fn is_active(&self, broker_id: BrokerId) -> bool;

    /// Returns whether the broker is in the ELR of this partition, and so can be elected before it fetches again.
    fn is_eligible_leader(&self, broker_id: BrokerId) -> bool;

    /// Returns whether the broker's replica of this partition is in a log directory that has failed or is gone.
    fn has_offline_replica(&self, broker_id: BrokerId) -> bool;

    /// Returns whether a record that only these brokers have must be synced, because they share a machine.
    fn must_sync(&self, brokers: impl Iterator<Item = BrokerId>) -> bool;
}

/// The replica state that a follower reports in a fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerFetch {
    /// The broker that sent the request.
    pub follower: BrokerId,
    /// The epoch of the sender's registration, which distinguishes its restarts (KIP-903).
    pub broker_epoch: BrokerEpoch,
    /// The fetch offset. The follower has all records below it.
    pub fetch_offset: Offset,
    /// The first offset that the follower still retains.
    pub log_start_offset: Offset,
    /// The follower's high watermark, or `None` before Fetch version 18 (KIP-1166).
    pub high_watermark: Option<Offset>,
    /// The offset below which the follower's log is durable, or `None` if it does not sync at a leader's request.
    pub synced_offset: Option<Offset>,
}

/// A new ISR that the leader requests the controller to commit (AlterPartition, KIP-497).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrProposal {
    /// The leader epoch in which the proposal is made.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch on which the proposal is based.
    pub partition_epoch: PartitionEpoch,
    /// The proposed members, each with the broker epoch of its last fetch. The epoch is unknown for the leader and for
    /// a member that has not fetched in this leader epoch (KIP-903).
    pub members: Vec<(BrokerId, BrokerEpoch)>,
    /// Why the leader proposes them. The controller does not learn it.
    pub reason: IsrProposalReason,
}

impl IsrProposal {
    /// Returns the broker ids of the proposed members.
    pub fn isr(&self) -> SortedSet<BrokerId> {
        self.members.iter().map(|(member, _)| *member).collect()
    }

    fn contains(&self, broker_id: BrokerId) -> bool {
        self.members.iter().any(|(member, _)| *member == broker_id)
    }
}

/// A state of a partition that the controller has committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedIsr {
    /// The leader epoch of the state.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch, which orders the states of one leader epoch.
    pub partition_epoch: PartitionEpoch,
    /// All members, including the leader.
    pub isr: SortedSet<BrokerId>,
    /// The effective `min.insync.replicas` at the time.
    pub min_isr: usize,
}

/// The result of one proposal in an AlterPartition request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrResponse {
    /// Why the controller rejected the proposal or the request failed, or `ErrorCode::None`.
    pub error: ErrorCode,
    /// The state after the controller's decision, unless the request failed or another broker leads.
    pub committed: Option<CommittedIsr>,
}

impl IsrResponse {
    /// Returns a result that says nothing about the partition.
    pub fn failed(error: ErrorCode) -> Self {
        Self { error, committed: None }
    }

    /// Returns why `proposal` is not committed, or `None` if it is, as by an earlier copy of the request.
    fn failure_of(&self, proposal: &IsrProposal) -> Option<IsrProposalFailure> {
        match self.error {
            ErrorCode::None | ErrorCode::NewLeaderElected => None,
            ErrorCode::NetworkException => Some(IsrProposalFailure::NoController),
            _ if self.committed.as_ref().is_some_and(|committed| committed.isr == proposal.isr()) => None,
            error => Some(IsrProposalFailure::Error(error)),
        }
    }
}

/// The state of a follower at its last fetch in this leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FetchState {
    log_end_offset: Offset,
    log_start_offset: Offset,
    synced_offset: Option<Offset>,
    broker_epoch: BrokerEpoch,
    fetched_at: MonotonicMillis,
    first_fetched_at: MonotonicMillis,
    /// The highest leader log end offset at this fetch or any earlier one.
    leader_end_at_fetch: Offset,
}

#[derive(Clone, Debug)]
struct Follower {
    broker_id: BrokerId,
    /// `None` until the follower has fetched in this leader epoch.
    progress: Option<FetchState>,
    /// The last time at which the follower was caught up with the leader's log end offset.
    caught_up_at: Option<MonotonicMillis>,
    /// Whether the controller has rejected the follower for a reason that the metadata may not show yet.
    is_ineligible: bool,
}

impl Follower {
    fn new(broker_id: BrokerId, caught_up_at: Option<MonotonicMillis>) -> Self {
        Self { broker_id, progress: None, caught_up_at, is_ineligible: false }
    }

    /// Returns the follower's log end offset, or a value below every offset until it has fetched in this leader epoch.
    fn log_end_offset(&self) -> Offset {
        self.progress.map_or(Offset::UNKNOWN, |progress| progress.log_end_offset)
    }

    /// Returns the offset below which the follower's copy counts: its log end offset or, if records must be synced, the
    /// part that it has synced. A follower that cannot be asked to sync would otherwise stop all commits.
    fn counted_to(&self, requires_sync: bool) -> Offset {
        let synced_offset = self.progress.and_then(|progress| progress.synced_offset).filter(|_| requires_sync);
        synced_offset.map_or(self.log_end_offset(), |synced| synced.min(self.log_end_offset()))
    }

    fn as_lagging(&self, now: MonotonicMillis) -> LaggingFollower {
        LaggingFollower {
            broker_id: self.broker_id,
            log_end_offset: self.progress.map(|progress| progress.log_end_offset),
            behind_for: self.caught_up_at.map(|at| Duration::from_millis(now.since(at))),
        }
    }

    fn as_joining(&self, now: MonotonicMillis) -> JoiningFollower {
        JoiningFollower {
            broker_id: self.broker_id,
            broker_epoch: self.progress.map_or(BrokerEpoch::UNKNOWN, |progress| progress.broker_epoch),
            log_end_offset: self.log_end_offset(),
            fetch_age: Duration::from_millis(self.progress.map_or(0, |progress| now.since(progress.fetched_at))),
        }
    }
}

/// The leader's view of a partition's followers and ISR in one leader epoch.
#[derive(Clone, Debug)]
pub struct FollowerProgress {
    local: BrokerId,
    /// `replica.lag.time.max.ms`.
    lag_max: Duration,
    /// The start offset of the leader epoch.
    epoch_start: Offset,
    followers: Vec<Follower>,
    /// The committed ISR.
    isr: SortedSet<BrokerId>,
    /// The proposal whose result the leader does not know yet.
    in_flight: Option<IsrProposal>,
    /// How the last attempt to commit that proposal has failed.
    last_failure: Option<IsrProposalFailure>,
    /// The earliest time at which an ISR expansion may be proposed.
    expand_from: MonotonicMillis,
    /// Whether a copy of a record counts only once it is synced (`broker/src/partition/state/one_machine.rs`).
    requires_sync: bool,
}

impl FollowerProgress {
    /// Creates the state for a leader epoch that starts at offset `epoch_start`. No follower has fetched yet.
    pub fn new(local: BrokerId, lag_max: Duration, epoch_start: Offset) -> Self {
        Self {
            local,
            lag_max,
            epoch_start,
            followers: Vec::new(),
            isr: SortedSet::new(),
            in_flight: None,
            last_failure: None,
            expand_from: MonotonicMillis(0),
            requires_sync: false,
        }
    }

    /// Applies the assignment and the ISR from the metadata. New followers in the ISR count as caught up at `now`;
    /// existing followers keep their progress.
    ///
    /// # Panics
    /// If the leader or an ISR member is not in `replicas`.
    pub fn assign(&mut self, update: &PartitionUpdate<'_>, now: MonotonicMillis) {
        let PartitionUpdate { replicas, isr, partition_epoch, .. } = *update;
        assert!(replicas.contains(&self.local), "leader {} is not in the replicas {replicas:?}", self.local);
        self.followers.retain(|follower| replicas.contains(&follower.broker_id));
        for replica in replicas.iter().filter(|replica| **replica != self.local) {
            if !self.is_follower(*replica) {
                self.followers.push(Follower::new(*replica, isr.contains(replica).then_some(now)));
            }
        }
        self.followers.sort_by_key(|follower| follower.broker_id);
        self.followers.iter_mut().for_each(|follower| follower.is_ineligible = false);
        self.commit(partition_epoch, isr.iter().copied().collect());
        assert!(
            self.isr.iter().all(|member| replicas.contains(member)),
            "ISR {isr:?} is not a subset of replicas {replicas:?}"
        );
    }

    /// Sets the committed ISR; nothing else changes it. That ends the proposal in flight if a late copy of its request
    /// would be rejected, or would change nothing.
    pub fn commit(&mut self, partition_epoch: PartitionEpoch, isr: SortedSet<BrokerId>) {
        self.in_flight.take_if(|proposal| proposal.partition_epoch < partition_epoch || proposal.isr() == isr);
        self.isr = isr;
    }

    /// Returns whether `isr` consists of this leader and any of its followers.
    pub fn is_valid_isr(&self, isr: &SortedSet<BrokerId>) -> bool {
        isr.contains(&self.local) && isr.iter().all(|member| *member == self.local || self.is_follower(*member))
    }

    /// Returns the committed ISR.
    pub fn isr(&self) -> &SortedSet<BrokerId> {
        &self.isr
    }

    /// Returns the union of the committed and the proposed ISR. It is a superset of the controller's ISR, whether or
    /// not the proposal was applied (KIP-497).
    pub fn maximal_isr(&self) -> SortedSet<BrokerId> {
        let mut maximal = self.isr.clone();
        maximal.extend(self.in_flight.iter().flat_map(IsrProposal::isr));
        maximal
    }

    /// Returns the size of the maximal ISR without allocating.
    pub fn maximal_isr_size(&self) -> usize {
        let proposed = self.in_flight.iter().flat_map(|proposal| &proposal.members);
        self.isr.len() + proposed.filter(|(member, _)| !self.isr.contains(member)).count()
    }

    /// Returns whether a proposal is in flight.
    pub fn is_in_flight(&self) -> bool {
        self.in_flight.is_some()
    }

    /// Moves the start of a leader epoch in which no follower has fetched yet.
    pub fn restart_at(&mut self, epoch_start: Offset) {
        self.epoch_start = epoch_start;
    }

    /// Returns the start offset of the leader epoch.
    pub fn epoch_start(&self) -> Offset {
        self.epoch_start
    }

    /// Returns a follower's log end offset, if it has fetched in this leader epoch.
    pub fn log_end_offset_of(&self, follower: BrokerId) -> Option<Offset> {
        self.follower(follower)?.progress.map(|progress| progress.log_end_offset)
    }

    /// Returns whether a copy of a record counts only once it is synced.
    pub fn requires_sync(&self) -> bool {
        self.requires_sync
    }

    /// Sets whether a copy of a record counts only once it is synced.
    pub fn set_requires_sync(&mut self, requires_sync: bool) {
        self.requires_sync = requires_sync;
    }

    /// Returns the offset below which a follower's copy counts, or [`Offset::UNKNOWN`] until it has fetched.
    pub fn counted_offset_of(&self, follower: BrokerId) -> Offset {
        self.follower(follower).map_or(Offset::UNKNOWN, |follower| follower.counted_to(self.requires_sync))
    }

    /// Returns a follower's log start offset, if it has fetched in this leader epoch.
    pub fn log_start_offset_of(&self, follower: BrokerId) -> Option<Offset> {
        self.follower(follower)?.progress.map(|progress| progress.log_start_offset)
    }

    /// Returns the times of a follower's first and last known fetch in this leader epoch, if it has fetched.
    pub fn fetch_times(&self, follower: BrokerId) -> Option<(MonotonicMillis, MonotonicMillis)> {
        let Follower { progress, caught_up_at, .. } = self.follower(follower)?;
        progress.map(|it| (it.first_fetched_at, caught_up_at.map_or(it.fetched_at, |at| at.max(it.fetched_at))))
    }

    /// Returns each follower with its log end offset or [`Offset::UNKNOWN`], ordered by broker id.
    pub fn followers(&self) -> impl Iterator<Item = (BrokerId, Offset)> {
        self.followers.iter().map(|follower| (follower.broker_id, follower.log_end_offset()))
    }

    /// Returns the follower among `candidates` that is in the ISR, has `offset`, and is most caught up: by log end
    /// offset, then by the time at which it was caught up, then by id (`ReplicaView.comparator`).
    pub fn most_caught_up(&self, candidates: &[BrokerId], offset: Offset) -> Option<BrokerId> {
        let has_offset = |progress: FetchState| (progress.log_start_offset..=progress.log_end_offset).contains(&offset);
        let followers = candidates.iter().filter(|id| self.isr.contains(id)).filter_map(|id| self.follower(*id));
        followers
            .filter(|follower| follower.progress.is_some_and(has_offset))
            .max_by_key(|follower| (follower.log_end_offset(), follower.caught_up_at, follower.broker_id))
            .map(|follower| follower.broker_id)
    }

    /// Returns the lowest log start offset of the leader and its followers on active brokers
    /// (`Partition.lowWatermarkIfLeader`). Unlike Kafka, it ignores a follower in controlled shutdown as well as a
    /// fenced one, so that a rolling restart does not make DeleteRecords time out. It does wait for one in the ELR, whose
    /// election would bring the records back.
    #[mutant("deleted-on-the-leader", starts.fold(log_start_offset, Offset::min) => log_start_offset)]
    pub fn low_watermark(&self, log_start_offset: Offset, brokers: &impl BrokerLookup) -> Offset {
        let counts = |id| brokers.is_active(id) || brokers.is_eligible_leader(id);
        let live = self.followers.iter().filter(|follower| counts(follower.broker_id));
        let starts =
            live.map(|follower| follower.progress.map_or(Offset::UNKNOWN, |progress| progress.log_start_offset));
        starts.fold(log_start_offset, Offset::min)
    }

    /// Returns whether the broker is one of the partition's followers.
    pub fn is_follower(&self, broker_id: BrokerId) -> bool {
        self.follower(broker_id).is_some()
    }

    /// Returns whether `broker_epoch` is older than one known from the metadata or from the follower's fetches. If so,
    /// a later incarnation may have lost the records that this fetch reports (KIP-903).
    #[mutant("stale-broker-epoch", registered.max(seen).is_some_and(|known| broker_epoch < known) => false)]
    pub fn is_stale(&self, follower: BrokerId, broker_epoch: BrokerEpoch, brokers: &impl BrokerLookup) -> bool {
        let registered = brokers.broker_epoch(follower);
        let seen = self.follower(follower).and_then(|follower| follower.progress).map(|progress| progress.broker_epoch);
        registered.max(seen).is_some_and(|known| broker_epoch < known)
    }

    /// Records a follower's fetch, which confirms that it has all records below `fetch_offset`. Ignores other brokers.
    ///
    /// `leader_end` is the leader's log end offset before the fetch was served, so that continuous appends do not keep
    /// a follower out of sync forever (`Replica.updateFetchStateOrThrow`).
    ///
    /// Unlike in Kafka, a follower outside the ISR that has restarted with fewer records no longer counts as caught up.
    /// The high watermark would otherwise wait while it fills a new disk, for up to `replica.lag.time.max.ms`.
    #[mutant("slow-follower-stays-in-isr", before.map(|before| before.fetched_at) => Some(now))]
    #[mutant("busy-follower-leaves-isr", before.map(|before| before.fetched_at) => None)]
    pub fn on_fetch(&mut self, fetch: &FollowerFetch, leader_end: Offset, now: MonotonicMillis) {
        let Some(follower) = self.followers.iter_mut().find(|follower| follower.broker_id == fetch.follower) else {
            return;
        };
        let has_lost_records = follower.progress.is_some_and(|before| {
            fetch.broker_epoch > before.broker_epoch && fetch.fetch_offset < before.log_end_offset
        });
        if has_lost_records && !self.isr.contains(&fetch.follower) {
            follower.caught_up_at = None;
        }
        let caught_up_at = if fetch.fetch_offset >= leader_end {
            Some(now)
        } else {
            let before = follower.progress.filter(|before| fetch.fetch_offset >= before.leader_end_at_fetch);
            before.map(|before| before.fetched_at)
        };
        follower.caught_up_at = follower.caught_up_at.max(caught_up_at);
        let leader_end_before = follower.progress.map_or(leader_end, |progress| progress.leader_end_at_fetch);
        follower.progress = Some(FetchState {
            log_end_offset: fetch.fetch_offset,
            log_start_offset: fetch.log_start_offset,
            synced_offset: fetch.synced_offset,
            broker_epoch: fetch.broker_epoch,
            fetched_at: now,
            first_fetched_at: follower.progress.map_or(now, |progress| progress.first_fetched_at),
            leader_end_at_fetch: leader_end.max(leader_end_before),
        });
    }

    /// Returns whether the follower's last recorded fetch reported the same state as this one.
    pub fn has_recorded(&self, fetch: &FollowerFetch) -> bool {
        let recorded = self.follower(fetch.follower).and_then(|follower| follower.progress);
        recorded.is_some_and(|recorded| {
            recorded.log_end_offset == fetch.fetch_offset
                && recorded.log_start_offset == fetch.log_start_offset
                && recorded.synced_offset == fetch.synced_offset
                && recorded.broker_epoch == fetch.broker_epoch
        })
    }

    /// Records that a follower was at the leader's log end offset at the time `at`. Ignores other brokers.
    pub fn on_caught_up(&mut self, follower: BrokerId, at: MonotonicMillis) {
        if let Some(follower) = self.followers.iter_mut().find(|known| known.broker_id == follower) {
            follower.caught_up_at = follower.caught_up_at.max(Some(at));
        }
    }

    /// Returns the offset below which all current, proposed and joining members of the ISR have the leader's records.
    /// It is the upper bound of the high watermark (`Partition.maybeIncrementLeaderHW`).
    #[mutant(
        "no-maximal-isr",
        is_awaited => is_awaited && (!self.is_in_flight() || self.isr.contains(&follower.broker_id))
    )]
    pub fn replicated_to(&self, leader_end: Offset, now: MonotonicMillis, brokers: &impl BrokerLookup) -> Offset {
        let mut lowest = leader_end;
        for follower in &self.followers {
            let counted_to = follower.counted_to(self.requires_sync);
            if counted_to >= lowest {
                continue;
            }
            // A proposed member counts, because the controller may have accepted it already. So does a follower that
            // is about to join: it might otherwise never reach the high watermark of a leader that is alone in the ISR.
            let is_awaited =
                self.is_in_maximal_isr(follower.broker_id) || self.is_joining(follower, leader_end, now, brokers);
            if is_awaited {
                lowest = counted_to;
            }
        }
        lowest
    }

    /// Proposes to remove the lagging followers from the ISR, so that they stop holding back the high watermark
    /// (`Partition.maybeShrinkIsr`). The leader calls it every half `replica.lag.time.max.ms`.
    pub fn propose_shrink(
        &mut self,
        leader_epoch: LeaderEpoch,
        partition_epoch: PartitionEpoch,
        leader_end: Offset,
        now: MonotonicMillis,
    ) -> Option<IsrProposal> {
        // The controller has yet to decide on the previous proposal.
        if self.is_in_flight() {
            return None;
        }

        // Lag is a time, not a number of records: a follower stays if it has the leader's whole log, or had it within
        // the last `replica.lag.time.max.ms`. The leader itself always stays.
        let mut staying = self.isr.clone();
        let mut lagging = Vec::new();
        for follower in &self.followers {
            if self.isr.contains(&follower.broker_id) && !self.is_caught_up(follower, leader_end, now) {
                staying.remove(&follower.broker_id);
                lagging.push(follower.as_lagging(now));
            }
        }
        if lagging.is_empty() {
            return None;
        }

        // The lagging ones stay in the ISR, and hold back the high watermark, until the controller has committed this.
        let reason = IsrProposalReason::Lagging { followers: lagging, leader_end, lag_max: self.lag_max };
        Some(self.propose(leader_epoch, partition_epoch, staying, reason))
    }

    /// Proposes to add every in-sync follower to the ISR, unless a proposal is in flight (`Partition.maybeExpandIsr`).
    /// The maximal ISR includes the new members immediately, before the controller responds.
    #[mutant("isr-join-below-epoch-start", end >= high_watermark.max(self.epoch_start) => end >= high_watermark)]
    #[mutant(
        "isr-join-needs-new-record",
        has_all_committed(follower.counted_to(self.requires_sync))
            => has_all_committed(follower.counted_to(self.requires_sync)) && follower.log_end_offset() > self.epoch_start
    )]
    pub fn propose_expansion(
        &mut self,
        leader_epoch: LeaderEpoch,
        partition_epoch: PartitionEpoch,
        high_watermark: Offset,
        now: MonotonicMillis,
        brokers: &impl BrokerLookup,
    ) -> Option<IsrProposal> {
        let is_backing_off = now < self.expand_from;
        let has_all_replicas = self.isr.len() > self.followers.len();
        if self.is_in_flight() || is_backing_off || has_all_replicas {
            return None;
        }

        // A member can be elected, so it needs every committed record. A new leader's high watermark may be behind
        // those, but the start of its epoch is not (KAFKA-7128).
        let has_all_committed = |end: Offset| end >= high_watermark.max(self.epoch_start);
        // The fetch must be recent. Kafka checks for expansion only on a fetch, but gregor checks on every change:
        // while the high watermark cannot advance, a follower that has stopped fetching would rejoin at once.
        let joins = |follower: &&Follower| {
            !self.isr.contains(&follower.broker_id)
                && has_all_committed(follower.counted_to(self.requires_sync))
                && self.has_fetched_recently(follower, now)
                && self.is_eligible(follower, brokers)
        };
        let joining: Vec<_> = self.followers.iter().filter(joins).map(|follower| follower.as_joining(now)).collect();
        if joining.is_empty() {
            return None;
        }

        let proposed = self.isr.iter().copied().chain(joining.iter().map(|follower| follower.broker_id)).collect();
        let reason = IsrProposalReason::CaughtUp { followers: joining, high_watermark, epoch_start: self.epoch_start };
        Some(self.propose(leader_epoch, partition_epoch, proposed, reason))
    }

    /// Returns the proposal in flight, if any.
    pub fn in_flight(&self) -> Option<&IsrProposal> {
        self.in_flight.as_ref()
    }

    /// Returns why the proposal in flight has failed, unless its last attempt has failed in the same way.
    pub fn note_failure(&mut self, proposal: &IsrProposal, response: &IsrResponse) -> Option<IsrProposalFailure> {
        let failure = response.failure_of(proposal).filter(|_| self.in_flight() == Some(proposal))?;
        let is_new = self.last_failure.replace(failure) != Some(failure);
        is_new.then_some(failure)
    }

    /// Delays the next expansion after a rejection, even one that the metadata has overtaken: the controller writes a
    /// record for each proposal with an ineligible member.
    pub fn back_off(&mut self, now: MonotonicMillis) {
        self.expand_from = now.plus(EXPAND_BACKOFF.as_millis() as u64);
    }

    /// Neither proposes nor waits for the followers that a rejected proposal would have added, until [`Self::assign`]
    /// brings the metadata of the rejection.
    pub fn mark_ineligible(&mut self, rejected: &IsrProposal) {
        for follower in &mut self.followers {
            follower.is_ineligible |= rejected.contains(follower.broker_id) && !self.isr.contains(&follower.broker_id);
        }
    }

    /// Puts a proposal in flight. The maximal ISR loses no member yet, because the proposal may fail.
    pub(super) fn propose(
        &mut self,
        leader_epoch: LeaderEpoch,
        partition_epoch: PartitionEpoch,
        proposed: SortedSet<BrokerId>,
        reason: IsrProposalReason,
    ) -> IsrProposal {
        let epoch_of = |member: BrokerId| {
            let progress = self.follower(member).and_then(|follower| follower.progress);
            progress.map_or(BrokerEpoch::UNKNOWN, |progress| progress.broker_epoch)
        };
        let proposal = IsrProposal {
            leader_epoch,
            partition_epoch,
            members: proposed.into_iter().map(|member| (member, epoch_of(member))).collect(),
            reason,
        };
        assert!(
            proposal.contains(self.local),
            "leader {} is not in the proposed ISR {:?}",
            self.local,
            proposal.members
        );
        self.last_failure = None;
        self.in_flight.insert(proposal).clone()
    }

    fn follower(&self, broker_id: BrokerId) -> Option<&Follower> {
        self.followers.iter().find(|follower| follower.broker_id == broker_id)
    }

    fn is_in_maximal_isr(&self, broker_id: BrokerId) -> bool {
        self.isr.contains(&broker_id) || self.in_flight.as_ref().is_some_and(|proposal| proposal.contains(broker_id))
    }

    /// Returns whether the follower has fetched within `replica.lag.time.max.ms`.
    #[mutant("isr-join-on-stale-fetch", follower.progress.is_some_and(is_recent) => true)]
    fn has_fetched_recently(&self, follower: &Follower, now: MonotonicMillis) -> bool {
        let is_recent = |progress: FetchState| Duration::from_millis(now.since(progress.fetched_at)) <= self.lag_max;
        follower.progress.is_some_and(is_recent)
    }

    /// Returns whether the follower is at the log end, or was caught up within `lag_max` (`ReplicaState.isCaughtUp`).
    /// A follower whose required sync hangs is not at the end, or it would hold back the high watermark for ever.
    #[mutant("unsynced-follower-stays-in-isr", self.requires_sync => false)]
    #[mutant("idle-follower-leaves-isr", follower.counted_to(self.requires_sync) == leader_end => false)]
    fn is_caught_up(&self, follower: &Follower, leader_end: Offset, now: MonotonicMillis) -> bool {
        follower.counted_to(self.requires_sync) == leader_end
            || follower.caught_up_at.is_some_and(|at| Duration::from_millis(now.since(at)) <= self.lag_max)
    }

    /// Returns whether the follower keeps up with the leader, and the controller would accept it into the ISR.
    #[mutant("hw-waits-for-stopped-follower", self.is_eligible(follower, brokers) => true)]
    fn is_joining(
        &self,
        follower: &Follower,
        leader_end: Offset,
        now: MonotonicMillis,
        brokers: &impl BrokerLookup,
    ) -> bool {
        self.is_caught_up(follower, leader_end, now) && self.is_eligible(follower, brokers)
    }

    /// Returns whether the controller would accept the follower into the ISR: its broker is active, and it has fetched
    /// in this leader epoch with the broker epoch that the metadata lists (`Partition.isReplicaIsrEligible`).
    ///
    /// Unlike Kafka's leader, it also checks the log directory. A follower whose disk has failed would otherwise hold
    /// back the high watermark for `replica.lag.time.max.ms`.
    #[mutant("stale-broker-epoch", registered == Some(progress.broker_epoch) => true)]
    #[mutant("fenced-joins-isr", brokers.is_active(follower.broker_id) => true)]
    fn is_eligible(&self, follower: &Follower, brokers: &impl BrokerLookup) -> bool {
        let registered = brokers.broker_epoch(follower.broker_id);
        let same_incarnation = |progress: FetchState| registered == Some(progress.broker_epoch);
        brokers.is_active(follower.broker_id)
            && follower.progress.is_some_and(same_incarnation)
            && !follower.is_ineligible
            && !brokers.has_offline_replica(follower.broker_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_of_proposal_is_reported_once_until_it_fails_in_another_way() {
        let leader = BrokerId(1);
        let mut progress = FollowerProgress::new(leader, Duration::from_secs(30), Offset::ZERO);
        let isr = SortedSet::from([leader]);
        let proposal = progress.propose(LeaderEpoch(0), PartitionEpoch(0), isr, IsrProposalReason::Recovered);
        let mut fail = |error| progress.note_failure(&proposal, &IsrResponse::failed(error));

        assert_eq!(fail(ErrorCode::NetworkException), Some(IsrProposalFailure::NoController));
        assert_eq!(fail(ErrorCode::NetworkException), None);
        assert_eq!(fail(ErrorCode::FencedLeaderEpoch), Some(IsrProposalFailure::Error(ErrorCode::FencedLeaderEpoch)));
        assert_eq!(fail(ErrorCode::None), None);
    }
}
