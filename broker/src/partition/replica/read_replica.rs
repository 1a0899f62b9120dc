//! Fetching from followers (KIP-392): sends consumers between the leader and its followers, and keeps a follower's
//! lease. `broker/src/partition/state/read_replica.rs` has the rules.

use super::Replica;
use super::fetching::LogReadResult;
use crate::clock::monotonic_now;
use crate::partition::position::{FetchOrigin, FetchPosition, FollowerPosition};
use protocol::ids::{BrokerId, MonotonicMillis, Offset};
use runtime::reachable;

impl Replica {
    /// Returns a result without records that sends a consumer to one of the `candidates`, if this replica is the leader
    /// and one of them can serve the position (`ReplicaManager.readFromLog`).
    pub fn redirect(&mut self, position: &FetchPosition, candidates: &[BrokerId]) -> Option<LogReadResult> {
        if candidates.is_empty() {
            return None;
        }
        self.credit_idle_fetches();
        let follower = self.state.preferred_read_replica(position, candidates, monotonic_now())?;
        reachable!("leader sent a consumer to a follower");
        Some(self.redirection(position, follower))
    }

    /// Renews or revokes the lease. See [`crate::partition::state::PartitionState::on_leader_response`].
    pub fn on_leader_response(&mut self, sent: &FollowerPosition, committed: Option<Offset>, at: MonotonicMillis) {
        self.state.on_leader_response(sent, committed, at);
        if !self.state.is_leased() {
            self.purgatory.wake_consumers();
        }
    }

    /// Returns whether a consumer must go to the leader: this follower has no lease, is about to discard records, or
    /// has deleted the offset, which the leader may still have.
    pub(super) fn turns_away(&mut self, position: &FetchPosition, reader: &FetchOrigin) -> bool {
        if self.state.is_leader() || self.state.check_position(position, reader).is_err() {
            return false;
        }
        self.credit_idle_fetches();
        !self.state.serves_consumers(monotonic_now())
            || self.is_discarding()
            || position.fetch_offset < self.first_local_offset()
    }

    /// Returns a result without records that sends a consumer to `broker`.
    pub(super) fn redirection(&self, position: &FetchPosition, broker: BrokerId) -> LogReadResult {
        LogReadResult {
            records: None,
            aborted_transactions: Vec::new(),
            diverging: None,
            is_tail_uncommitted: false,
            preferred_read_replica: Some(broker),
            compaction: None,
            offloaded_start: None,
            sync_request: None,
            awaits_store: false,
            high_watermark: self.state.high_watermark(),
            last_stable_offset: self.fetchable_stable_offset(),
            log_start_offset: self.reported_log_start(),
            max_offset: position.fetch_offset,
            uncached_bytes: None,
            remote_wait: None,
            generation: self.activity.generation(),
            pinned: None,
        }
    }
}
