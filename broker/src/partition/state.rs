//! Pure. The replica state machine: role, epochs, log offsets and high watermark, and the checks for produce and fetch.
//!
//! It never touches the log. The owner reports appends and truncations, and applies the returned effects. Driven by
//! [`crate::partition`] under the replica's lock.
//!
//! `broker/src/partition/state/high_watermark.rs` advances the high watermark, and `broker/src/partition/isr.rs`
//! decides when the ISR shrinks or expands.

mod committed_isr;
mod deletion;
mod flushed;
mod high_watermark;
mod idle;
mod invariants;
mod one_machine;
mod read_replica;
mod tiering;

use super::isr::{BrokerLookup, FollowerFetch, FollowerProgress, IsrProposal};
use super::position::{EpochEnd, FetchOrigin, FetchPlan, FetchPosition, FollowerPosition, IsolationLevel};
use super::rejection::{AppendRejection, FetchRejection};
use super::update::PartitionUpdate;
use collections::SortedSet;
use protocol::ids::{BrokerId, LeaderEpoch, MonotonicMillis, Offset, PartitionEpoch};
use protocol::internal::LogStart;
use runtime::mutant;
use std::time::Duration;

/// The replication role of a replica.
#[derive(Clone, Debug)]
pub enum ReplicaRole {
    /// The replica fetches from the leader, if there is one.
    Follower,
    /// The replica was elected, but does not serve as leader until the start offset of its epoch is durable.
    BecomingLeader(FollowerProgress),
    /// The replica is the leader.
    Leader(FollowerProgress),
    /// The log has failed or the replica was stopped. A failed log stays offline until the broker restarts.
    Offline,
}

/// The role transition that a metadata update causes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoleTransition {
    /// The update is stale, or the replica is offline.
    Ignored,
    /// The replica was elected, or remains the leader in a new epoch. The owner must make `(leader_epoch, start)`
    /// durable, and then call [`PartitionState::on_epoch_durable`].
    Elected {
        /// The new leader epoch.
        leader_epoch: LeaderEpoch,
        /// The start offset of the epoch, which is the current log end offset.
        start: Offset,
    },
    /// The replica remains the leader in the same epoch. The ISR or the assignment may have changed, so the owner must
    /// call [`PartitionState::reevaluate`].
    StillLeader,
    /// The replica is a follower. If the epoch is new, the owner must complete the delayed requests and restart
    /// fetching.
    Follows {
        /// Whether the leader epoch increased.
        new_epoch: bool,
        /// The leader, if there is one.
        leader: Option<BrokerId>,
    },
}

/// The actions that the owner must take after a state change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct ReplicaEffects {
    /// The new high watermark, if it advanced. Delayed requests below it can complete.
    pub high_watermark: Option<Offset>,
    /// The ISR change to send to the controller, if any.
    pub propose: Option<IsrProposal>,
}

/// The replication state of one replica of a partition.
#[derive(Clone, Debug)]
pub struct PartitionState {
    local: BrokerId,
    lag_max: Duration,
    role: ReplicaRole,
    leader: Option<BrokerId>,
    leader_epoch: LeaderEpoch,
    partition_epoch: PartitionEpoch,
    replicas: Vec<BrokerId>,
    adding_replicas: Vec<BrokerId>,
    removing_replicas: Vec<BrokerId>,
    /// Whether the latest applied metadata has a leader, and this replica in the ISR.
    is_in_sync: bool,
    min_insync_replicas: usize,
    /// The `min.insync.replicas` that came with the ISR, while that ISR is ahead of the metadata.
    min_isr_ahead: Option<usize>,
    /// When the leader of this epoch last renewed this follower's lease to serve consumers, unless it was revoked.
    lease_renewed_at: Option<MonotonicMillis>,
    log_start: LogStart,
    local_start_offset: Offset,
    log_end_offset: Offset,
    high_watermark: Offset,
    /// The first offset that must be flushed locally before it can be committed, if any.
    unflushed_from: Option<Offset>,
    /// On a leader, an offset below which its log is durable.
    synced_offset: Offset,
}

/// Returns a replica's initial high watermark. The checkpoint is only a hint and may lie outside the log, so it is
/// clamped (`UnifiedLog.updateHighWatermark`).
pub fn initial_high_watermark(checkpoint: Offset, log_start_offset: Offset, log_end_offset: Offset) -> Offset {
    checkpoint.clamp(log_start_offset, log_end_offset)
}

impl PartitionState {
    /// Creates the state for a log that was just loaded or created, before any metadata is applied.
    pub fn new(local: BrokerId, lag_max: Duration, log: (Offset, Offset), high_watermark: Offset) -> Self {
        let (local_start_offset, log_end_offset) = log;
        let state = Self {
            local,
            lag_max,
            role: ReplicaRole::Follower,
            leader: None,
            leader_epoch: LeaderEpoch::UNKNOWN,
            partition_epoch: PartitionEpoch(-1),
            replicas: Vec::new(),
            adding_replicas: Vec::new(),
            removing_replicas: Vec::new(),
            is_in_sync: false,
            min_insync_replicas: 1,
            min_isr_ahead: None,
            lease_renewed_at: None,
            log_start: LogStart::default(),
            local_start_offset,
            log_end_offset,
            high_watermark,
            unflushed_from: None,
            synced_offset: Offset::ZERO,
        };
        state.assert_invariants();
        state
    }

    /// Returns the replica's current role.
    pub fn role(&self) -> &ReplicaRole {
        &self.role
    }

    /// Returns whether the replica is serving as the leader.
    pub fn is_leader(&self) -> bool {
        matches!(self.role, ReplicaRole::Leader(_))
    }

    /// Returns whether the replica is the leader, or will be once its epoch is durable. Its log only grows meanwhile.
    pub fn is_elected(&self) -> bool {
        matches!(self.role, ReplicaRole::BecomingLeader(_) | ReplicaRole::Leader(_))
    }

    /// Returns whether the latest applied metadata has a leader, and this replica in the ISR.
    pub fn is_in_sync(&self) -> bool {
        self.is_in_sync
    }

    /// Returns the leader according to the metadata, if any.
    pub fn leader(&self) -> Option<BrokerId> {
        self.leader
    }

    /// Returns the leader epoch of the latest applied metadata.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// Returns the partition epoch of the latest applied metadata or AlterPartition response.
    pub fn partition_epoch(&self) -> PartitionEpoch {
        self.partition_epoch
    }

    /// Returns the offset after the last record that this replica knows to be committed.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Returns the first offset of the local log. With tiered storage, consumers can read from [`Self::log_start`] on.
    pub fn local_start_offset(&self) -> Offset {
        self.local_start_offset
    }

    /// Returns the offset after the last record.
    pub fn log_end_offset(&self) -> Offset {
        self.log_end_offset
    }

    /// Returns the follower progress if this replica is the leader.
    pub fn follower_progress(&self) -> Option<&FollowerProgress> {
        match &self.role {
            ReplicaRole::Leader(follower_progress) => Some(follower_progress),
            ReplicaRole::Follower | ReplicaRole::BecomingLeader(_) | ReplicaRole::Offline => None,
        }
    }

    /// Returns the ISR size that acks=all requires: `min.insync.replicas`, capped at the number of replicas
    /// (`Partition.effectiveMinIsr`).
    ///
    /// An ISR from an AlterPartition response can arrive before the metadata that raises `min.insync.replicas`. The
    /// response's value then counts too, or the high watermark could pass the replicas in the controller's ELR.
    pub fn effective_min_isr(&self) -> usize {
        self.min_insync_replicas.min(self.replicas.len().max(1)).max(self.min_isr_ahead.unwrap_or(0))
    }

    /// Sets the topic's `min.insync.replicas`. The caller must then call [`Self::reevaluate`].
    pub fn set_min_insync_replicas(&mut self, min_insync_replicas: usize) {
        self.min_insync_replicas = min_insync_replicas;
    }

    /// Applies the partition's metadata (`Partition.makeLeader`, `Partition.makeFollower`).
    ///
    /// A state that is older than the replica's is ignored (`broker/src/partition/state/committed_isr.rs`). Follower
    /// progress is reset if and only if the leader epoch increases.
    pub fn on_metadata(&mut self, update: &PartitionUpdate<'_>, now: MonotonicMillis) -> RoleTransition {
        let offline = matches!(self.role, ReplicaRole::Offline);
        if offline || (update.leader_epoch, update.partition_epoch) < (self.leader_epoch, self.partition_epoch) {
            return RoleTransition::Ignored;
        }
        let new_epoch = update.leader_epoch > self.leader_epoch;
        if new_epoch {
            self.lease_renewed_at = None;
        }
        self.min_isr_ahead = None;
        self.partition_epoch = update.partition_epoch;
        self.leader_epoch = update.leader_epoch;
        self.leader = update.leader;
        self.replicas = update.replicas.to_vec();
        self.adding_replicas = update.adding_replicas.to_vec();
        self.removing_replicas = update.removing_replicas.to_vec();
        self.is_in_sync = update.leader.is_some() && update.isr.contains(&self.local);
        if update.leader != Some(self.local) {
            self.role = ReplicaRole::Follower;
            self.assert_invariants();
            return RoleTransition::Follows { new_epoch, leader: update.leader };
        }
        if new_epoch {
            let start = self.log_end_offset;
            let mut progress = FollowerProgress::new(self.local, self.lag_max, start);
            progress.assign(update, now);
            self.role = ReplicaRole::BecomingLeader(progress);
            self.assert_invariants();
            return RoleTransition::Elected { leader_epoch: update.leader_epoch, start };
        }
        let progress = match &mut self.role {
            ReplicaRole::BecomingLeader(progress) | ReplicaRole::Leader(progress) => progress,
            ReplicaRole::Follower | ReplicaRole::Offline => {
                panic!("broker {} became leader within leader epoch {}", self.local, self.leader_epoch)
            }
        };
        progress.assign(update, now);
        self.assert_invariants();
        RoleTransition::StillLeader
    }

    /// Completes the transition to leader once the start offset of `leader_epoch` is durable. Returns `None` if the
    /// epoch has ended.
    pub fn on_epoch_durable(
        &mut self,
        leader_epoch: LeaderEpoch,
        now: MonotonicMillis,
        brokers: &impl BrokerLookup,
    ) -> Option<ReplicaEffects> {
        if self.leader_epoch != leader_epoch || !matches!(self.role, ReplicaRole::BecomingLeader(_)) {
            return None;
        }
        let ReplicaRole::BecomingLeader(progress) = std::mem::replace(&mut self.role, ReplicaRole::Follower) else {
            return None;
        };
        self.role = ReplicaRole::Leader(progress);
        self.assert_invariants();
        Some(self.reevaluate(now, brokers))
    }

    /// Takes the replica offline. It rejects all further requests.
    pub fn go_offline(&mut self) {
        self.role = ReplicaRole::Offline;
    }

    /// Checks that a produce may be appended and returns the leader epoch (`Partition.appendRecordsToLeader`).
    ///
    /// # Errors
    /// `NotLeader` or `Offline`; otherwise `NotEnoughReplicas` if the request has acks=all and the ISR is too small.
    pub fn check_append(&self, acks_all: bool) -> Result<LeaderEpoch, AppendRejection> {
        let in_sync = match &self.role {
            ReplicaRole::Leader(in_sync) => in_sync.isr().len(),
            ReplicaRole::Follower | ReplicaRole::BecomingLeader(_) => return Err(AppendRejection::NotLeader),
            ReplicaRole::Offline => return Err(AppendRejection::Offline),
        };
        let effective_min_isr = self.effective_min_isr();
        if acks_all && in_sync < effective_min_isr {
            return Err(AppendRejection::NotEnoughReplicas { in_sync, effective_min_isr });
        }
        Ok(self.leader_epoch)
    }

    /// Returns whether the maximal ISR is still large enough to acknowledge a committed acks=all batch
    /// (`Partition.checkEnoughReplicasReachOffset`).
    pub fn may_acknowledge(&self) -> bool {
        self.follower_progress().is_some_and(|progress| progress.maximal_isr_size() >= self.effective_min_isr())
    }

    /// Records a leader append. Returns the high watermark if it advanced, which happens when the leader is alone in
    /// the ISR.
    pub fn on_leader_append(
        &mut self,
        log_end_offset: Offset,
        now: MonotonicMillis,
        brokers: &impl BrokerLookup,
    ) -> Option<Offset> {
        assert!(self.is_leader(), "leader append in role {:?}", self.role);
        assert!(log_end_offset >= self.log_end_offset, "{log_end_offset} >= {}", self.log_end_offset);
        self.log_end_offset = log_end_offset;
        self.assert_invariants();
        self.advance_high_watermark(now, brokers)
    }

    /// Validates a fetch and decides how to serve it. The checks run in Kafka's order: epoch, role, sender, offset,
    /// divergence (`Partition.fetchRecords`, `readRecords`; KAFKA-12996 for the order of the last two).
    ///
    /// `log_start_offset` is where the log starts for this reader, which may be in the remote tier.
    /// `epoch_end` returns the log's [`EpochEnd`] for an epoch. A follower serves consumers only below its own high
    /// watermark. Up to its log end a fetch waits, as in Kafka, because the leader sends consumers there. Beyond it the
    /// offset may exist on the leader, so the error is not `OFFSET_OUT_OF_RANGE` (KIP-392).
    ///
    /// # Errors
    /// See [`FetchRejection`].
    #[mutant(
        "out-of-range-past-hw",
        offset < log_start_offset
            => offset < log_start_offset
                || self.is_leader() && offset > self.high_watermark && matches!(reader, FetchOrigin::Consumer { .. })
    )]
    pub fn plan_fetch(
        &self,
        log_start_offset: Offset,
        position: &FetchPosition,
        reader: &FetchOrigin,
        last_stable_offset: Offset,
        epoch_end: impl FnOnce(LeaderEpoch) -> Option<EpochEnd>,
        brokers: &impl BrokerLookup,
    ) -> Result<FetchPlan, FetchRejection> {
        self.check_reader(position, reader, brokers)?;
        let offset = position.fetch_offset;
        let log_end_offset = self.log_end_offset;
        let out_of_range = FetchRejection::OffsetOutOfRange { offset, log_start_offset, log_end_offset };
        let not_available = FetchRejection::OffsetNotAvailable { offset, high_watermark: self.high_watermark };
        if offset < log_start_offset {
            return Err(out_of_range);
        }
        let is_leader = self.is_leader();
        // Only the committed part of a follower's log can show that the reader's log diverges.
        let known_end = if position.last_fetched_epoch.is_some() { self.high_watermark } else { log_end_offset };
        if !is_leader && offset > known_end {
            return Err(not_available);
        }
        if let Some(last_fetched_epoch) = position.last_fetched_epoch {
            let end = epoch_end(last_fetched_epoch).ok_or(if is_leader { out_of_range } else { not_available })?;
            // The epochs below the log start offset are forgotten, so any log that ends there seems to match. Outside
            // the ISR it may end in other batches, and its producer state would take their retries for duplicates and
            // lack transaction markers. The follower therefore restarts its log. Kafka has no such rule.
            let is_unverifiable = offset == log_start_offset
                && offset > Offset::ZERO
                && last_fetched_epoch < self.leader_epoch
                && matches!(reader, FetchOrigin::Follower(fetch) if !self.maximal_isr().contains(&fetch.follower));
            if is_unverifiable || end.leader_epoch < last_fetched_epoch || end.end_offset < offset {
                return Ok(FetchPlan::Diverges(end));
            }
        }
        if offset > log_end_offset {
            return Err(out_of_range);
        }
        Ok(FetchPlan::Read { max_offset: self.upper_bound(reader, last_stable_offset) })
    }

    /// Returns the exclusive upper bound of the offsets that `reader` may fetch.
    #[mutant(
        "follower-reads-past-hw",
        end.min(self.high_watermark)
            => if self.is_leader() { end.min(self.high_watermark) } else { self.log_end_offset }
    )]
    #[mutant("reads-past-hw", end.min(self.high_watermark) => self.log_end_offset)]
    pub fn upper_bound(&self, reader: &FetchOrigin, last_stable_offset: Offset) -> Offset {
        let end = match reader {
            FetchOrigin::Follower(_) => return self.log_end_offset,
            FetchOrigin::Consumer { isolation: IsolationLevel::ReadUncommitted, .. } => self.high_watermark,
            FetchOrigin::Consumer { isolation: IsolationLevel::ReadCommitted, .. } => last_stable_offset,
        };
        end.min(self.high_watermark)
    }

    fn check_reader(
        &self,
        position: &FetchPosition,
        reader: &FetchOrigin,
        brokers: &impl BrokerLookup,
    ) -> Result<(), FetchRejection> {
        self.check_position(position, reader)?;
        if let (FetchOrigin::Follower(fetch), Some(progress)) = (reader, self.follower_progress()) {
            let follower = fetch.follower;
            if !progress.is_follower(follower) {
                let has_leader_epoch = position.current_leader_epoch.is_some();
                return Err(FetchRejection::UnknownReplica { follower, has_leader_epoch });
            }
            if progress.is_stale(follower, fetch.broker_epoch, brokers) {
                return Err(FetchRejection::StaleBrokerEpoch { follower });
            }
        }
        Ok(())
    }

    /// Checks the sender's leader epoch and, if `leader_only`, that this replica is the leader
    /// (`Partition.getLocalLog`). This ensures that a follower's progress counts only in the current leader epoch
    /// (KIP-320).
    ///
    /// # Errors
    /// `Offline`, `FencedLeaderEpoch`, `UnknownLeaderEpoch` or `NotLeader`.
    pub fn check_epoch(&self, requested: Option<LeaderEpoch>, leader_only: bool) -> Result<(), FetchRejection> {
        let current = self.leader_epoch;
        match &self.role {
            ReplicaRole::Offline => return Err(FetchRejection::Offline),
            ReplicaRole::Follower | ReplicaRole::BecomingLeader(_) | ReplicaRole::Leader(_) => {}
        }
        match requested {
            Some(requested) if requested < current => Err(FetchRejection::FencedLeaderEpoch { requested, current }),
            Some(requested) if requested > current => Err(FetchRejection::UnknownLeaderEpoch { requested, current }),
            _ if leader_only && !self.is_leader() => Err(FetchRejection::NotLeader),
            _ => Ok(()),
        }
    }

    /// Returns whether this leader's high watermark may still be behind the previous leader's (KIP-207).
    pub fn has_stale_high_watermark(&self) -> bool {
        self.follower_progress().is_some_and(|progress| self.high_watermark < progress.epoch_start())
    }

    /// Updates a follower's progress after a non-diverging fetch that was served at the current log end offset
    /// (`Partition.updateFollowerFetchState`).
    pub fn on_follower_fetch(
        &mut self,
        fetch: &FollowerFetch,
        now: MonotonicMillis,
        brokers: &impl BrokerLookup,
    ) -> ReplicaEffects {
        let log_end_offset = self.log_end_offset;
        let ReplicaRole::Leader(progress) = &mut self.role else { return ReplicaEffects::default() };
        let before = progress.log_end_offset_of(fetch.follower);
        let counted_before = progress.counted_offset_of(fetch.follower);
        progress.on_fetch(fetch, log_end_offset, now);
        let moved = before != Some(fetch.fetch_offset) || counted_before != progress.counted_offset_of(fetch.follower);
        let high_watermark = if moved { self.advance_high_watermark(now, brokers) } else { None };
        ReplicaEffects { high_watermark, propose: self.next_proposal(now, brokers) }
    }

    /// Records a follower append and the leader's `high_watermark`. Returns the local high watermark if it advanced
    /// (`ReplicaFetcherThread.processPartitionData`).
    ///
    /// The local high watermark never decreases here, even if a new leader initially reports a lower one.
    #[mutant("follower-commits-its-log", committed => log_end_offset)]
    pub fn on_follower_append(&mut self, log_end_offset: Offset, high_watermark: Offset) -> Option<Offset> {
        assert!(matches!(self.role, ReplicaRole::Follower), "follower append in role {:?}", self.role);
        assert!(log_end_offset >= self.log_end_offset, "{log_end_offset} >= {}", self.log_end_offset);
        self.log_end_offset = log_end_offset;
        self.assert_invariants();
        let committed = high_watermark.min(log_end_offset);
        self.raise_high_watermark(committed)
    }

    /// Records a truncation to `log_end_offset`. A truncation below the log start offset lowers that offset too.
    pub fn on_truncated(&mut self, log_start_offset: Offset, log_end_offset: Offset) {
        assert!(matches!(self.role, ReplicaRole::Follower), "truncation in role {:?}", self.role);
        assert!(log_end_offset <= self.log_end_offset, "{log_end_offset} <= {}", self.log_end_offset);
        assert!(log_start_offset <= log_end_offset, "{log_start_offset} <= {log_end_offset}");
        self.log_start.offset = self.log_start.offset.min(log_start_offset);
        self.local_start_offset = log_start_offset;
        self.log_end_offset = log_end_offset;
        self.lease_renewed_at = None;
        self.high_watermark = self.high_watermark.clamp(log_start_offset, log_end_offset);
        self.assert_invariants();
    }

    /// Records a full truncation, after which the empty log starts at `offset`.
    pub fn on_restarted_at(&mut self, offset: Offset) {
        assert!(matches!(self.role, ReplicaRole::Follower), "full truncation in role {:?}", self.role);
        // Only the leader can say whether the earlier records are deleted or offloaded.
        self.log_start = LogStart::default();
        self.local_start_offset = offset;
        self.log_end_offset = offset;
        self.high_watermark = offset;
        self.lease_renewed_at = None;
        self.assert_invariants();
    }

    /// Records an increase of the log start offset.
    pub fn on_log_start(&mut self, log_start_offset: Offset) {
        assert!(log_start_offset >= self.local_start_offset, "{log_start_offset} >= {}", self.local_start_offset);
        assert!(log_start_offset <= self.log_end_offset, "{log_start_offset} <= {}", self.log_end_offset);
        self.local_start_offset = log_start_offset;
        self.high_watermark = self.high_watermark.max(log_start_offset);
        self.assert_invariants();
    }

    /// Re-evaluates the high watermark and then ISR expansion. In this order, a follower that was just removed must
    /// first reach the new high watermark. The call is cheap if nothing changed.
    #[mutant("hw-advance-unnoticed", self.advance_high_watermark(now, brokers) => None)]
    pub fn reevaluate(&mut self, now: MonotonicMillis, brokers: &impl BrokerLookup) -> ReplicaEffects {
        self.decide_on_sync(brokers);
        let high_watermark = self.advance_high_watermark(now, brokers);
        ReplicaEffects { high_watermark, propose: self.next_proposal(now, brokers) }
    }

    /// Applies [`FollowerProgress::propose_shrink`] if this replica is the leader. The proposal does not move the high
    /// watermark until the controller has committed it.
    ///
    /// The caller must still call [`Self::reevaluate`], because time has passed: a follower that was about to join the
    /// ISR stops holding back the high watermark once it lags.
    pub fn maybe_shrink_isr(&mut self, now: MonotonicMillis) -> Option<IsrProposal> {
        let ReplicaRole::Leader(progress) = &mut self.role else { return None };
        progress.propose_shrink(self.leader_epoch, self.partition_epoch, self.log_end_offset, now)
    }

    /// Proposes to expand the ISR, or else to complete a reassignment, if this replica is the leader and that is due.
    fn next_proposal(&mut self, now: MonotonicMillis, brokers: &impl BrokerLookup) -> Option<IsrProposal> {
        let ReplicaRole::Leader(progress) = &mut self.role else { return None };
        let expansion =
            progress.propose_expansion(self.leader_epoch, self.partition_epoch, self.high_watermark, now, brokers);
        expansion.or_else(|| self.propose_completion())
    }

    /// Returns the committed ISR, or an empty set unless this replica is the leader.
    pub fn isr(&self) -> SortedSet<BrokerId> {
        self.follower_progress().map(|progress| progress.isr().clone()).unwrap_or_default()
    }

    /// Returns the maximal ISR, or an empty set unless this replica is the leader.
    pub fn maximal_isr(&self) -> SortedSet<BrokerId> {
        self.follower_progress().map(FollowerProgress::maximal_isr).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests;
