//! What a coordinator needs of the partition that keeps its records: to read all of it as its leader, and to wait until what
//! it has seen is committed.
//!
//! Driven by [`crate::coordinator`]. A coordinator acts in one leader epoch, and whatever it asks in another is refused.

use super::appending::{AckError, DelayedProduce};
use super::fetching::FetchError;
use super::rejection::{AppendRejection, FetchRejection};
use super::{Partition, Replica};
use protocol::ids::{LeaderEpoch, Offset};
use std::sync::Arc;
use storage::{LogError, LogSlice, ReadError};

impl Partition {
    /// Where the log ends, if this replica leads in this leader epoch.
    pub fn log_end_if_leader(&self, leader_epoch: LeaderEpoch) -> Option<Offset> {
        let replica = self.replica.lock();
        let (high_watermark, log_end_offset) = (replica.state.high_watermark(), replica.state.log_end_offset());
        if high_watermark < log_end_offset && runtime::mutant!("S25") {
            runtime::mutant_diverged!("S25");
            return is_leader_in(&replica, leader_epoch).then_some(high_watermark);
        }
        is_leader_in(&replica, leader_epoch).then_some(log_end_offset)
    }

    /// Whether something can be appended in this leader epoch that everybody in sync is to have.
    ///
    /// # Errors
    /// See [`AppendRefusal`].
    pub fn check_append_in_epoch(&self, leader_epoch: LeaderEpoch) -> Result<(), AppendRejection> {
        let replica = self.replica.lock();
        match replica.state.check_append(true)? {
            current if current == leader_epoch => Ok(()),
            _ => Err(AppendRejection::NotLeader),
        }
    }

    /// Reads batches from an offset on, committed or not, as whoever leads in this epoch: at least one, if there is any. The
    /// caller checks them ([`LogSlice::check`]), without a lock, and says what is wrong with them to [`Self::on_unreadable`], with
    /// the number that comes with them.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub fn read_in_epoch(
        &self,
        leader_epoch: LeaderEpoch,
        from: Offset,
        bytes_max: usize,
    ) -> Result<Option<(LogSlice, u64)>, FetchError> {
        let mut replica = self.replica.lock();
        if !is_leader_in(&replica, leader_epoch) {
            return Err(FetchRejection::NotLeader.into());
        }
        let from = from.max(replica.state.log_start_offset());
        let generation = replica.log_generation();
        match replica.log.read(from, replica.state.log_end_offset(), bytes_max, true) {
            Ok(found) => Ok((!found.slice.is_empty()).then_some((found, generation))),
            Err(error) => {
                if let ReadError::Log(cause) = &error {
                    self.fail(&mut replica, cause);
                }
                Err(error.into())
            }
        }
    }

    /// Reports the error of a read that ran without the lock. Returns false, and ignores the error, if the log was truncated or
    /// moved since: other records may be in that place now.
    pub fn on_read_error(&self, error: &LogError, generation: u64) -> bool {
        let mut replica = self.replica.lock();
        let is_current = replica.log_generation() == generation;
        // A segment that retention or compaction removed may have been closed for lack of descriptors.
        if is_current && !error.is_removed_file() {
            self.fail(&mut replica, error);
        }
        is_current
    }

    /// What to wait for until everything below `end` is committed; nothing if it is. In another leader epoch than that in
    /// which it was seen it may never be.
    ///
    /// # Errors
    /// `NotLeader` where this replica does not lead in that epoch.
    pub fn wait_committed(
        self: &Arc<Self>,
        leader_epoch: LeaderEpoch,
        end: Offset,
    ) -> Result<Option<DelayedProduce>, AckError> {
        let mut replica = self.replica.lock();
        if !is_leader_in(&replica, leader_epoch) {
            return Err(AckError::NotLeader);
        }
        if replica.state.high_watermark() >= end {
            return Ok(None);
        }
        Ok(Some(self.wait_for_commit(&mut replica, leader_epoch, end)))
    }
}

fn is_leader_in(replica: &Replica, leader_epoch: LeaderEpoch) -> bool {
    replica.state.is_leader() && replica.state.leader_epoch() == leader_epoch
}
