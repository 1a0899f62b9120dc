//! The producer state that precedes an empty log.
//!
//! A follower that starts at its leader's log start has not seen the deleted batches. Elected without their producers, it would
//! append a retry of one of them again, as Kafka does. So it gets the producers from the leader before it fetches, as a
//! follower of a tiered partition does (KIP-405). Driven by `replication::fetcher`; watched by `one_offset_per_value`.

use super::Partition;
use super::rejection::FetchRejection;
use super::replicating::is_current;
use super::state::FollowerPosition;
use protocol::ids::{LeaderEpoch, Offset};
use runtime::task::JoinHandle;
use std::sync::Arc;
use storage::{LogError, ProducerState};

impl Partition {
    /// The leader's producers as of `offset`. None where that offset cannot be committed yet: a batch that may still be truncated
    /// must not count as appended.
    ///
    /// # Errors
    /// When this replica does not lead in that leader epoch.
    pub fn committed_producers_below(
        &self,
        current_leader_epoch: LeaderEpoch,
        offset: Offset,
    ) -> Result<ProducerState, FetchRejection> {
        let replica = self.replica.lock();
        replica.state.check_epoch(Some(current_leader_epoch), true)?;
        // A follower's log start was below an earlier high watermark, which a new leader's may not have reached yet.
        let epoch_start = replica.state.follower_progress().map_or(Offset::ZERO, |progress| progress.epoch_start());
        let is_committed = offset <= replica.state.high_watermark().max(epoch_start);
        Ok(if is_committed { replica.log.producers().below(offset) } else { ProducerState::new(offset) })
    }

    /// This replica's producers as of `offset`, which is not above its log start.
    pub fn producers_below(&self, offset: Offset) -> ProducerState {
        self.replica.lock().log.producers().below(offset)
    }

    /// Whether the log is empty, knows no producers, and has not asked a leader for them since it was last truncated.
    pub fn needs_producer_state(&self) -> bool {
        let replica = self.replica.lock();
        replica.producers_seeded != Some(replica.truncations) && replica.log.needs_producer_state()
    }

    /// Gives the empty log the producers before it, unless the replica has moved on from `asked`. Returns what must end before the
    /// next fetch.
    ///
    /// # Errors
    /// While the log moves to another directory; or when the disk fails, which takes the replica offline.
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
            // A copy in another log directory lacks them, and must start again.
            replica.truncations += 1;
        }
        let durable = replica.log.seed_producers(producers).inspect_err(|error| self.fail(&mut replica, error))?;
        replica.producers_seeded = Some(replica.truncations);
        runtime::sometimes!(!durable.is_done(), "an empty log took over the producers of deleted records");
        Ok((!durable.is_done()).then(|| self.spawn_sync(&mut replica, durable)))
    }
}
