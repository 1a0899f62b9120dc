//! Pure. Fetching from followers (KIP-392): which replica may serve a fetch, and to which one a leader sends a consumer.
//!
//! A follower serves the records below its own high watermark, and only under a **lease** from its leader. A fetch
//! response renews the lease if it shows that the follower's log is a prefix of the leader's and has every committed
//! record, as each member of the ISR has. Any other response revokes it, and so does a truncation or a new leader
//! epoch. It expires after `replica.lag.time.max.ms`. A follower without a lease sends its consumers to the leader.
//!
//! The ISR in the follower's metadata plays no part, so late metadata cannot make two replicas send a consumer to each
//! other. The lease bounds how stale a follower is; no clock decides which records it serves. Kafka has no lease.

use super::{FetchOrigin, FetchPosition, FetchRejection, FollowerPosition, PartitionState, ReplicaRole};
use protocol::ids::{BrokerId, LeaderEpoch, MonotonicMillis, Offset};
use runtime::mutant;
use std::time::Duration;

impl PartitionState {
    /// Checks that a fetch has the current leader epoch and that this replica has the role for it.
    ///
    /// # Errors
    /// As for [`Self::check_epoch`].
    #[mutant(
        "unfenced-fetch",
        position.current_leader_epoch
            => position
                .current_leader_epoch
                .filter(|epoch| *epoch == self.leader_epoch || !matches!(reader, FetchOrigin::Follower(_)))
    )]
    pub fn check_position(&self, position: &FetchPosition, reader: &FetchOrigin) -> Result<(), FetchRejection> {
        let leader_only = !matches!(reader, FetchOrigin::Consumer { leader_only: false, .. });
        self.check_epoch(position.current_leader_epoch, leader_only)
    }

    /// Renews the lease as of `at`, or revokes it, for the response to a fetch from `sent`. `committed` is the leader's
    /// high watermark, or `None` if the leader did not accept the position.
    #[mutant("lagging-follower-keeps-lease", committed <= sent.fetch_offset => true)]
    pub fn on_leader_response(&mut self, sent: &FollowerPosition, committed: Option<Offset>, at: MonotonicMillis) {
        if matches!(self.role, ReplicaRole::Follower) && sent.leader_epoch == self.leader_epoch {
            // The leader has compared only the records below the fetch offset.
            let is_compared = (self.high_watermark..=self.log_end_offset).contains(&sent.fetch_offset);
            let is_complete = committed.is_some_and(|committed| committed <= sent.fetch_offset);
            self.lease_renewed_at = (is_compared && is_complete).then_some(at);
        }
    }

    /// Renews a lease that is not revoked, for a response in `leader_epoch` that skipped this idle replica.
    pub fn on_idle_response(&mut self, leader_epoch: LeaderEpoch, at: MonotonicMillis) {
        if leader_epoch == self.leader_epoch {
            self.lease_renewed_at = self.lease_renewed_at.map(|renewed_at| renewed_at.max(at));
        }
    }

    /// Returns whether this follower has a lease, which may have expired.
    pub fn is_leased(&self) -> bool {
        self.lease_renewed_at.is_some()
    }

    /// Returns whether this replica leads, or has a lease that has not expired.
    #[mutant("lease-never-expires", Duration::from_millis(now.since(at)) <= self.lag_max => true)]
    pub fn serves_consumers(&self, now: MonotonicMillis) -> bool {
        let lasts = |at| Duration::from_millis(now.since(at)) <= self.lag_max;
        self.is_elected() || self.lease_renewed_at.is_some_and(lasts)
    }

    /// Returns the follower among `candidates` from which a consumer should fetch instead, if this replica is the
    /// leader in the consumer's leader epoch (`ReplicaManager.findPreferredReadReplica`).
    ///
    /// The follower must have half of its lease left. A fetch shows that the response to the one before has arrived.
    #[mutant(
        "redirect-outside-isr",
        progress.most_caught_up(&leased, position.fetch_offset)
            => progress
                .most_caught_up(&leased, position.fetch_offset)
                .or(candidates.iter().copied().find(|id| self.replicas.contains(id) && !self.isr().contains(id)))
    )]
    pub fn preferred_read_replica(
        &self,
        position: &FetchPosition,
        candidates: &[BrokerId],
        now: MonotonicMillis,
    ) -> Option<BrokerId> {
        self.check_epoch(position.current_leader_epoch, true).ok()?;
        let progress = self.follower_progress()?;
        let is_renewed = |(first, last)| first < last && Duration::from_millis(now.since(last)) <= self.lag_max / 2;
        let has_lease = |id: &BrokerId| {
            progress.log_end_offset_of(*id) >= Some(self.high_watermark)
                && progress.fetch_times(*id).is_some_and(is_renewed)
        };
        let leased: Vec<BrokerId> = candidates.iter().copied().filter(has_lease).collect();
        progress.most_caught_up(&leased, position.fetch_offset)
    }
}
