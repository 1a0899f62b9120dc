//! Pure. ISR management on the leader: follower progress, ISR expansion and ISR shrinking.
//!
//! This module never reads a log or contacts the controller: [`super::state`] feeds it events and forwards its
//! proposals. The state lasts for one leader epoch, because progress from an earlier epoch must not count in a later
//! one.
//!
//! # High watermark
//!
//! The high watermark is the offset below which records are committed. Consumers read only below it, and an acks=all
//! produce completes when it passes the batch. The leader advances it to the lowest log end offset among the current
//! and proposed ISR members and the caught-up followers that are about to join. It does not advance while the ISR is
//! smaller than `min.insync.replicas` (KIP-966). A follower learns it from fetch responses.
//!
//! - This module computes the bound from the followers' fetch offsets, and `broker/src/partition/state.rs` advances the
//!   high watermark.
//! - `broker/src/partition/state/flushed.rs` holds it back until a forced flush completes.
//! - `broker/src/partition/purgatory.rs` holds the requests that wait for it.
//! - `broker/src/replication/isr_updates.rs` sends ISR changes to the controller.
//! - `broker/src/replica_manager/checkpoints.rs` writes it to disk, as a hint for the next start.

use collections::SortedSet;
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, MonotonicMillis, Offset, PartitionEpoch};
use std::time::Duration;

/// The backoff before the next ISR expansion after the controller rejects a proposal, for example with
/// `INELIGIBLE_REPLICA`.
const EXPAND_BACKOFF: Duration = Duration::from_millis(100);

/// How long a leader waits for the metadata after its proposal was superseded. A restore of the quorum may have undone
/// the bump of the partition epoch, so that it never arrives.
const SUPERSEDED_WAIT: Duration = Duration::from_secs(30);

/// The broker metadata that determines whether a replica may join the ISR (KIP-841, KIP-858, KIP-903).
pub trait BrokerLookup {
    /// Returns the epoch of the broker's registration, whether or not the broker is fenced.
    fn broker_epoch(&self, broker_id: BrokerId) -> Option<BrokerEpoch>;

    /// Returns whether the broker is registered, unfenced and not in controlled shutdown.
    fn is_active(&self, broker_id: BrokerId) -> bool;

    /// Returns whether the broker's replica of this partition is in a log directory that has failed or is gone.
    fn has_offline_replica(&self, broker_id: BrokerId) -> bool;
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
}

/// Identifies one proposal of a leader, so that a late response to an earlier proposal can be discarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProposalId(pub u64);

/// A new ISR that the leader requests the controller to commit (AlterPartition, KIP-497).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrProposal {
    /// The id that matches the response to this proposal.
    pub id: ProposalId,
    /// The leader epoch in which the proposal is made.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch on which the proposal is based.
    pub partition_epoch: PartitionEpoch,
    /// The proposed members, each with the broker epoch of its last fetch. The epoch is unknown for the leader and for
    /// a member that has not fetched in this leader epoch (KIP-903).
    pub members: Vec<(BrokerId, BrokerEpoch)>,
}

#[instrumentation::mutate]
impl IsrProposal {
    /// Returns the broker ids of the proposed members.
    pub fn isr(&self) -> SortedSet<BrokerId> {
        self.members.iter().map(|(member, _)| *member).collect()
    }

    fn contains(&self, broker_id: BrokerId) -> bool {
        self.members.iter().any(|(member, _)| *member == broker_id)
    }
}

/// The controller's AlterPartition response for one proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IsrResponse {
    /// The controller committed a new ISR.
    Committed {
        /// The leader epoch in the controller's response.
        leader_epoch: LeaderEpoch,
        /// The partition epoch after the change.
        partition_epoch: PartitionEpoch,
        /// The complete ISR after the change.
        isr: SortedSet<BrokerId>,
    },
    /// The controller rejected a member as ineligible, and bumped the partition epoch, so that no earlier copy of the
    /// request can succeed.
    Superseded,
    /// The controller rejected the proposal, or the request failed.
    Rejected(ErrorCode),
}

/// The leader's reaction to an AlterPartition error (`Partition.handleAlterPartitionError`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IsrErrorAction {
    /// The proposal was not applied and never will be. The leader reverts to the committed ISR.
    RollBack,
    /// The proposal may have been applied, and the local metadata is stale. It stays in flight until newer metadata
    /// arrives.
    AwaitMetadata,
    /// The outcome is unknown. The leader retries the same proposal.
    Retry,
}

/// Classifies an AlterPartition error code.
#[instrumentation::mutate]
pub fn error_action(error: ErrorCode) -> IsrErrorAction {
    match error {
        ErrorCode::OperationNotAttempted | ErrorCode::IneligibleReplica => IsrErrorAction::RollBack,
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::UnknownTopicId
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::InvalidUpdateVersion
        | ErrorCode::InvalidRequest
        | ErrorCode::NewLeaderElected => IsrErrorAction::AwaitMetadata,
        _ => IsrErrorAction::Retry,
    }
}

/// The state of a follower at its last fetch in this leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FetchState {
    log_end_offset: Offset,
    log_start_offset: Offset,
    broker_epoch: BrokerEpoch,
    fetched_at: MonotonicMillis,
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
}

#[instrumentation::mutate]
impl Follower {
    fn new(broker_id: BrokerId, caught_up_at: Option<MonotonicMillis>) -> Self {
        Self { broker_id, progress: None, caught_up_at }
    }

    /// Returns the follower's log end offset, or a value below every offset until it has fetched in this leader epoch.
    fn log_end_offset(&self) -> Offset {
        self.progress.map_or(Offset::UNKNOWN, |progress| progress.log_end_offset)
    }

    /// Returns whether the follower is at the log end, or was caught up within `lag_max` (`ReplicaState.isCaughtUp`).
    fn is_caught_up(&self, leader_end: Offset, now: MonotonicMillis, lag_max: Duration) -> bool {
        self.log_end_offset() == leader_end
            || self.caught_up_at.is_some_and(|at| Duration::from_millis(now.since(at)) <= lag_max)
    }
}

/// The leader's view of a partition's followers and ISR in one leader epoch.
#[derive(Clone, Debug)]
pub struct FollowerProgress {
    local: BrokerId,
    lag_max: Duration,
    /// The start offset of the leader epoch.
    epoch_start: Offset,
    followers: Vec<Follower>,
    /// The committed ISR.
    isr: SortedSet<BrokerId>,
    in_flight: Option<IsrProposal>,
    proposals: u64,
    /// The earliest time at which an ISR expansion may be proposed.
    expand_from: MonotonicMillis,
    /// The time until which no follower joins the ISR, unless newer metadata arrives.
    superseded_until: MonotonicMillis,
}

#[instrumentation::mutate]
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
            proposals: 0,
            expand_from: MonotonicMillis(0),
            superseded_until: MonotonicMillis(0),
        }
    }

    /// Applies the assignment and the ISR from the metadata. New followers in the ISR count as caught up at `now`;
    /// existing followers keep their progress.
    ///
    /// # Panics
    /// If the leader or an ISR member is not in `replicas`.
    pub fn assign(&mut self, replicas: &[BrokerId], isr: &[BrokerId], now: MonotonicMillis) {
        assert!(replicas.contains(&self.local), "leader {} is not in the replicas {replicas:?}", self.local);
        self.followers.retain(|follower| replicas.contains(&follower.broker_id));
        for replica in replicas.iter().filter(|replica| **replica != self.local) {
            if !self.is_follower(*replica) {
                self.followers.push(Follower::new(*replica, isr.contains(replica).then_some(now)));
            }
        }
        self.followers.sort_by_key(|follower| follower.broker_id);
        self.isr = isr.iter().copied().collect();
        assert!(
            self.isr.iter().all(|member| replicas.contains(member)),
            "ISR {isr:?} is not a subset of replicas {replicas:?}"
        );
    }

    /// Discards the in-flight proposal after newer metadata arrives. The proposal is based on an older partition epoch,
    /// so it either was already applied or never will be.
    pub fn clear_in_flight(&mut self) {
        self.in_flight = None;
        self.superseded_until = MonotonicMillis(0);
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

    /// Returns the start offset of the leader epoch.
    pub fn epoch_start(&self) -> Offset {
        self.epoch_start
    }

    /// Returns a follower's log end offset, if it has fetched in this leader epoch.
    pub fn log_end_offset_of(&self, follower: BrokerId) -> Option<Offset> {
        self.follower(follower)?.progress.map(|progress| progress.log_end_offset)
    }

    /// Returns a follower's log start offset, if it has fetched in this leader epoch.
    pub fn log_start_offset_of(&self, follower: BrokerId) -> Option<Offset> {
        self.follower(follower)?.progress.map(|progress| progress.log_start_offset)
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
    /// fenced one, so that a rolling restart does not make DeleteRecords time out.
    pub fn low_watermark(&self, log_start_offset: Offset, brokers: &impl BrokerLookup) -> Offset {
        let live = self.followers.iter().filter(|follower| brokers.is_active(follower.broker_id));
        let starts =
            live.map(|follower| follower.progress.map_or(Offset::UNKNOWN, |progress| progress.log_start_offset));
        runtime::mutated!("deleted-on-the-leader", starts.fold(log_start_offset, Offset::min), log_start_offset)
    }

    /// Returns whether the broker is one of the partition's followers.
    pub fn is_follower(&self, broker_id: BrokerId) -> bool {
        self.follower(broker_id).is_some()
    }

    /// Returns whether `broker_epoch` is older than one known from the metadata or from the follower's fetches. If so,
    /// a later incarnation may have lost the records that this fetch reports (KIP-903).
    pub fn is_stale(&self, follower: BrokerId, broker_epoch: BrokerEpoch, brokers: &impl BrokerLookup) -> bool {
        let registered = brokers.broker_epoch(follower);
        let seen = self.follower(follower).and_then(|follower| follower.progress).map(|progress| progress.broker_epoch);
        let is_stale = registered.max(seen).is_some_and(|known| broker_epoch < known);
        runtime::mutated!("stale-broker-epoch", is_stale, false)
    }

    /// Records a follower's fetch, which confirms that it has all records below `fetch_offset`. Ignores other brokers.
    ///
    /// `leader_end` is the leader's log end offset before the fetch was served, so that continuous appends do not keep
    /// a follower out of sync forever (`Replica.updateFetchStateOrThrow`).
    pub fn on_fetch(&mut self, fetch: &FollowerFetch, leader_end: Offset, now: MonotonicMillis) {
        let Some(follower) = self.followers.iter_mut().find(|follower| follower.broker_id == fetch.follower) else {
            return;
        };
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
            broker_epoch: fetch.broker_epoch,
            fetched_at: now,
            leader_end_at_fetch: leader_end.max(leader_end_before),
        });
    }

    /// Returns whether the follower's last recorded fetch reported the same state as this one.
    pub fn has_recorded(&self, fetch: &FollowerFetch) -> bool {
        let recorded = self.follower(fetch.follower).and_then(|follower| follower.progress);
        recorded.map(|recorded| (recorded.log_end_offset, recorded.log_start_offset, recorded.broker_epoch))
            == Some((fetch.fetch_offset, fetch.log_start_offset, fetch.broker_epoch))
    }

    /// Records that a follower was at the leader's log end offset at the time `at`. Ignores other brokers.
    pub fn on_caught_up(&mut self, follower: BrokerId, at: MonotonicMillis) {
        if let Some(follower) = self.followers.iter_mut().find(|known| known.broker_id == follower) {
            follower.caught_up_at = follower.caught_up_at.max(Some(at));
        }
    }

    /// Returns the upper bound of the high watermark: the lowest log end offset among the maximal ISR and the caught-up
    /// followers that are eligible to join it (`Partition.maybeIncrementLeaderHW`).
    ///
    /// Without the second group, a follower might never catch up with a leader that is alone in the ISR.
    pub fn replicated_to(&self, log_end_offset: Offset, now: MonotonicMillis, brokers: &impl BrokerLookup) -> Offset {
        let mut lowest = log_end_offset;
        for follower in &self.followers {
            let reached = follower.log_end_offset();
            let is_awaited = reached < lowest
                && (self.is_in_maximal_isr(follower.broker_id)
                    || self.is_joining(follower, log_end_offset, now, brokers));
            if runtime::mutated!(
                "no-maximal-isr",
                is_awaited,
                is_awaited && (!self.is_in_flight() || self.isr.contains(&follower.broker_id))
            ) {
                lowest = reached;
            }
        }
        lowest
    }

    /// Proposes to add every in-sync follower to the ISR, unless a proposal is in flight (`Partition.maybeExpandIsr`).
    /// The maximal ISR includes the new members immediately, before the controller responds.
    ///
    /// A follower must have reached the high watermark *and* the start offset of this epoch. A new leader's high
    /// watermark may be behind the committed records, so a follower without those records could otherwise be elected
    /// (KAFKA-7128).
    ///
    /// The follower must also have fetched recently. Kafka checks for expansion only on a fetch, but gregor checks on
    /// every change. While the high watermark cannot advance, a follower that stopped fetching would otherwise rejoin
    /// immediately.
    pub fn propose_expansion(
        &mut self,
        leader_epoch: LeaderEpoch,
        partition_epoch: PartitionEpoch,
        high_watermark: Offset,
        now: MonotonicMillis,
        brokers: &impl BrokerLookup,
    ) -> Option<IsrProposal> {
        let backs_off = now < self.expand_from || now < self.superseded_until;
        if self.in_flight.is_some() || backs_off || self.isr.len() > self.followers.len() {
            return None;
        }
        let has_enough = |end: Offset| {
            runtime::mutated!(
                "isr-join-below-epoch-start",
                end >= high_watermark.max(self.epoch_start),
                end >= high_watermark
            )
        };
        let joins = |follower: &&Follower| {
            !self.isr.contains(&follower.broker_id)
                && has_enough(follower.log_end_offset())
                && self.has_fetched_recently(follower, now)
                && self.is_eligible(follower, brokers)
        };
        let joining: Vec<BrokerId> = self.followers.iter().filter(joins).map(|follower| follower.broker_id).collect();
        if joining.is_empty() {
            return None;
        }
        let proposed = self.isr.iter().copied().chain(joining).collect();
        Some(self.propose(leader_epoch, partition_epoch, proposed))
    }

    /// Proposes to remove the members that have not been caught up within `replica.lag.time.max.ms`, unless a proposal
    /// is in flight (`Partition.maybeShrinkIsr`).
    ///
    /// The maximal ISR does not shrink yet, because the proposal may fail.
    pub fn propose_shrink(
        &mut self,
        leader_epoch: LeaderEpoch,
        partition_epoch: PartitionEpoch,
        log_end_offset: Offset,
        now: MonotonicMillis,
    ) -> Option<IsrProposal> {
        if self.in_flight.is_some() {
            return None;
        }
        let stays = |member: &BrokerId| {
            let follower = self.follower(*member);
            follower.is_none_or(|follower| follower.is_caught_up(log_end_offset, now, self.lag_max))
        };
        let staying: SortedSet<BrokerId> = self.isr.iter().copied().filter(stays).collect();
        (staying.len() < self.isr.len()).then(|| self.propose(leader_epoch, partition_epoch, staying))
    }

    /// Returns the in-flight proposal if its id is `id`.
    pub fn in_flight(&self, id: ProposalId) -> Option<&IsrProposal> {
        self.in_flight.as_ref().filter(|proposal| proposal.id == id)
    }

    /// Sets the committed ISR and clears the in-flight proposal.
    pub fn commit(&mut self, isr: SortedSet<BrokerId>) {
        assert!(isr.contains(&self.local), "leader {} is not in the ISR {isr:?}", self.local);
        self.isr = isr;
        self.in_flight = None;
    }

    /// Reverts to the committed ISR after the in-flight proposal was definitively rejected.
    pub fn roll_back(&mut self) {
        self.in_flight = None;
    }

    /// Delays the next expansion after a rejection, even one that the metadata has overtaken: the controller writes a
    /// record for each proposal with an ineligible member.
    pub fn back_off(&mut self, now: MonotonicMillis) {
        self.expand_from = now.plus(EXPAND_BACKOFF.as_millis() as u64);
    }

    /// Reverts to the committed ISR, and neither proposes nor waits for other followers until newer metadata arrives.
    /// An expansion is certain to fail before that, and its members would hold back the high watermark.
    pub fn supersede(&mut self, now: MonotonicMillis) {
        self.roll_back();
        self.superseded_until = now.plus(SUPERSEDED_WAIT.as_millis() as u64);
    }

    fn propose(
        &mut self,
        leader_epoch: LeaderEpoch,
        partition_epoch: PartitionEpoch,
        proposed: SortedSet<BrokerId>,
    ) -> IsrProposal {
        self.proposals += 1;
        let epoch_of = |member: BrokerId| {
            let progress = self.follower(member).and_then(|follower| follower.progress);
            progress.map_or(BrokerEpoch::UNKNOWN, |progress| progress.broker_epoch)
        };
        let proposal = IsrProposal {
            id: ProposalId(self.proposals),
            leader_epoch,
            partition_epoch,
            members: proposed.into_iter().map(|member| (member, epoch_of(member))).collect(),
        };
        assert!(
            proposal.contains(self.local),
            "leader {} is not in the proposed ISR {:?}",
            self.local,
            proposal.members
        );
        self.in_flight.insert(proposal).clone()
    }

    fn follower(&self, broker_id: BrokerId) -> Option<&Follower> {
        self.followers.iter().find(|follower| follower.broker_id == broker_id)
    }

    fn is_in_maximal_isr(&self, broker_id: BrokerId) -> bool {
        self.isr.contains(&broker_id) || self.in_flight.as_ref().is_some_and(|proposal| proposal.contains(broker_id))
    }

    /// Returns whether the follower has fetched within `replica.lag.time.max.ms`.
    fn has_fetched_recently(&self, follower: &Follower, now: MonotonicMillis) -> bool {
        let is_recent = |progress: FetchState| Duration::from_millis(now.since(progress.fetched_at)) <= self.lag_max;
        runtime::mutated!("isr-join-on-stale-fetch", follower.progress.is_some_and(is_recent), true)
    }

    fn is_joining(
        &self,
        follower: &Follower,
        leader_end: Offset,
        now: MonotonicMillis,
        brokers: &impl BrokerLookup,
    ) -> bool {
        now >= self.superseded_until
            && follower.is_caught_up(leader_end, now, self.lag_max)
            && self.is_eligible(follower, brokers)
    }

    /// Returns whether the controller would accept the follower into the ISR: its broker is active, and it has fetched
    /// in this leader epoch with the broker epoch that the metadata lists (`Partition.isReplicaIsrEligible`).
    ///
    /// Unlike Kafka's leader, it also checks the log directory. A follower whose disk has failed would otherwise hold
    /// back the high watermark for `replica.lag.time.max.ms`.
    fn is_eligible(&self, follower: &Follower, brokers: &impl BrokerLookup) -> bool {
        let registered = brokers.broker_epoch(follower.broker_id);
        let is_active = brokers.is_active(follower.broker_id);
        let same_incarnation = |progress: FetchState| {
            runtime::mutated!("stale-broker-epoch", registered == Some(progress.broker_epoch), true)
        };
        runtime::mutated!("fenced-joins-isr", is_active, true)
            && follower.progress.is_some_and(same_incarnation)
            && !brokers.has_offline_replica(follower.broker_id)
    }
}
