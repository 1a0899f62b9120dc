//! Producer state transfer to a follower whose log is empty.
//!
//! A follower that starts at the leader's log start offset has not seen the deleted batches. If it became leader
//! without their producer state, it would append a retry of such a batch as a duplicate, as Kafka does. It therefore
//! gets the producer state from the leader before it fetches, like a follower of a tiered partition (KIP-405). Driven
//! by `replication::fetcher`; checked by the invariant `one_offset_per_value`.

use super::Replica;
use crate::partition::position::FollowerPosition;
use crate::partition::rejection::FetchRejection;
use protocol::ids::{LeaderEpoch, Offset, ProducerId};
use runtime::sometimes;
use runtime::task::JoinHandle;
use storage::producer_state::ProducerEntry;
use storage::{LogError, ProducerState};

impl Replica {
    /// Returns the producer state at the log end offset (`UnifiedLog.activeProducers`). Followers also serve this.
    ///
    /// # Errors
    /// If the log is offline.
    pub fn producers(&self) -> Result<Vec<(ProducerId, ProducerEntry)>, FetchRejection> {
        self.state.check_epoch(None, false)?;
        Ok(self.log.producers().iter().map(|(producer_id, entry)| (producer_id, *entry)).collect())
    }

    /// Returns whether the log is empty, has no producer state, and has not been seeded since its last truncation.
    pub fn needs_producer_state(&self) -> bool {
        let is_seeded = self.producers_seeded == Some(self.activity.generation().truncations);
        !is_seeded && self.log.needs_producer_state()
    }

    /// Returns the leader's producer state as of `offset`. The state is empty if that offset cannot be committed yet,
    /// because a batch that may still be truncated must not count as appended.
    ///
    /// # Errors
    /// If this replica is not the leader in that leader epoch.
    pub fn committed_producers_below(
        &self,
        current_leader_epoch: LeaderEpoch,
        offset: Offset,
    ) -> Result<ProducerState, FetchRejection> {
        self.state.check_epoch(Some(current_leader_epoch), true)?;
        // The follower's log start offset was below an earlier high watermark, which a new leader may not have reached
        // yet.
        let epoch_start = self.state.follower_progress().map_or(Offset::ZERO, |progress| progress.epoch_start());
        let is_committed = offset <= self.state.high_watermark().max(epoch_start);
        Ok(if is_committed { self.log.producers_below(offset) } else { ProducerState::new(offset) })
    }

    /// Seeds the empty log with the preceding producer state, unless `position` is stale. Returns the sync to await
    /// before the next fetch.
    ///
    /// # Errors
    /// If the log is frozen for a move to another log directory; or if the disk fails, which takes the replica offline.
    pub fn seed_producers(
        &mut self,
        position: &FollowerPosition,
        producers: ProducerState,
    ) -> Result<Option<JoinHandle<()>>, LogError> {
        if !self.is_at(position) {
            return Ok(None);
        }
        if !producers.is_empty() {
            self.check_not_frozen()?;
            // A future replica in another log directory does not have this state, so its copy must restart.
            self.activity.on_truncated();
        }
        let durable = self.log.seed_producers(producers).inspect_err(|error| self.fail(error))?;
        self.producers_seeded = Some(self.activity.generation().truncations);
        // The state is this leader's, so a restart inside a batch may keep it even after an unclean election.
        self.agreed_epoch = Some(position.leader_epoch);
        sometimes!(!durable.is_done(), "empty log was seeded with the producer state of deleted records");
        if durable.is_done() {
            return Ok(None);
        }
        Ok(Some(self.spawn_sync(durable)))
    }
}
