//! Producer state transfer to a follower whose log is empty.
//!
//! A follower that starts at the leader's log start offset has not seen the deleted batches. If it became leader
//! without their producer state, it would append a retry of such a batch as a duplicate, as Kafka does. It therefore
//! gets the producer state from the leader before it fetches, like a follower of a tiered partition (KIP-405). Driven
//! by `replication::fetcher`; checked by the invariant `one_offset_per_value`.

use super::Partition;
use super::rejection::FetchRejection;
use super::replicating::is_current;
use super::state::FollowerPosition;
use protocol::ids::{LeaderEpoch, Offset};
use runtime::task::JoinHandle;
use std::sync::Arc;
use storage::{LogError, ProducerState};

impl super::Replica {
    /// See [`Partition::needs_producer_state`].
    pub(super) fn needs_producer_state(&self) -> bool {
        self.producers_seeded != Some(self.truncations) && self.log.needs_producer_state()
    }
}

impl Partition {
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
        let replica = self.replica.lock();
        replica.state.check_epoch(Some(current_leader_epoch), true)?;
        // The follower's log start offset was below an earlier high watermark, which a new leader may not have reached
        // yet.
        let epoch_start = replica.state.follower_progress().map_or(Offset::ZERO, |progress| progress.epoch_start());
        let is_committed = offset <= replica.state.high_watermark().max(epoch_start);
        Ok(if is_committed { replica.log.producers_below(offset) } else { ProducerState::new(offset) })
    }

    /// Returns this replica's producer state as of `offset`, which must not exceed the log start offset.
    pub fn producers_below(&self, offset: Offset) -> ProducerState {
        self.replica.lock().log.producers_below(offset)
    }

    /// Returns whether the log is empty, has no producer state, and has not been seeded since its last truncation.
    pub fn needs_producer_state(&self) -> bool {
        self.replica.lock().needs_producer_state()
    }

    /// Seeds the empty log with the preceding producer state, unless `position` is stale. Returns the sync to await
    /// before the next fetch.
    ///
    /// # Errors
    /// If the log is frozen for a move to another log directory; or if the disk fails, which takes the replica offline.
    pub fn seed_producers(
        self: &Arc<Self>,
        position: &FollowerPosition,
        producers: ProducerState,
    ) -> Result<Option<JoinHandle<()>>, LogError> {
        let mut replica = self.replica.lock();
        if !is_current(&replica, position) {
            return Ok(None);
        }
        if !producers.is_empty() {
            replica.check_not_frozen()?;
            // A future replica in another log directory does not have this state, so its copy must restart.
            replica.truncations += 1;
        }
        let durable = replica.log.seed_producers(producers).inspect_err(|error| self.fail(&mut replica, error))?;
        replica.producers_seeded = Some(replica.truncations);
        // The state is this leader's, so a restart inside a batch may keep it even after an unclean election.
        replica.agreed_epoch = Some(position.leader_epoch);
        runtime::sometimes!(!durable.is_done(), "empty log was seeded with the producer state of deleted records");
        Ok((!durable.is_done()).then(|| self.spawn_sync(&mut replica, durable)))
    }
}
