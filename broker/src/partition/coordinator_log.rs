//! Coordinator access to the partition that stores its records: loading the log, appending, and waiting for commits.
//!
//! Driven by [`crate::coordinator`]. A coordinator acts in one leader epoch, and its calls are rejected in any other.

use super::appending::{AckError, Acks, AppendError, LogAppendResult, NOT_TRANSACTIONAL};
use super::fetching::FetchError;
use super::purgatory::DelayedProduce;
use super::rejection::{AppendRejection, DeleteRecordsError, FetchRejection};
use super::{Partition, Replica};
use protocol::ids::{LeaderEpoch, Offset};
use protocol::record_batch::BatchHeader;
use std::sync::Arc;
use storage::{LogError, LogSlice, ReadError};

impl Partition {
    /// Returns the log end offset if this replica is the leader in `leader_epoch`.
    pub fn log_end_if_leader(&self, leader_epoch: LeaderEpoch) -> Option<Offset> {
        let replica = self.replica.lock();
        let end = runtime::mutated!(
            "loads-to-the-high-watermark",
            replica.state.log_end_offset(),
            replica.state.high_watermark()
        );
        is_leader_in(&replica, leader_epoch).then_some(end)
    }

    /// Returns the high watermark if this replica is the leader in `leader_epoch`.
    pub fn high_watermark_if_leader(&self, leader_epoch: LeaderEpoch) -> Option<Offset> {
        let replica = self.replica.lock();
        is_leader_in(&replica, leader_epoch).then(|| replica.state.high_watermark())
    }

    /// Checks that an append with acks=all is possible in `leader_epoch`.
    ///
    /// # Errors
    /// See [`AppendRejection`].
    pub fn check_append_in_epoch(&self, leader_epoch: LeaderEpoch) -> Result<(), AppendRejection> {
        check_append(&self.replica.lock(), leader_epoch)
    }

    /// Appends one batch with acks=all as the leader of `leader_epoch`. The epoch is checked under the lock of the
    /// append, so a closed shard cannot write into the epoch of its successor.
    ///
    /// # Errors
    /// See [`AppendError`].
    pub fn append_in_epoch(
        self: &Arc<Self>,
        leader_epoch: LeaderEpoch,
        batch: &mut [u8],
        header: BatchHeader,
    ) -> Result<LogAppendResult, AppendError> {
        let mut replica = self.replica.lock_to_write();
        check_append(&replica, leader_epoch)?;
        self.append_locked(&mut replica, NOT_TRANSACTIONAL, batch, &[header], Acks::All)
    }

    /// Reads batches from `from` as the leader of `leader_epoch`, including uncommitted ones, and at least one if any
    /// exists. The caller verifies them without the lock ([`LogSlice::check`]) and reports errors to
    /// [`Self::on_read_error`] with the returned log generation.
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

    /// Advances the log start offset to `before`. Does nothing after `leader_epoch`, because the next shard may be
    /// replaying those records.
    ///
    /// # Errors
    /// See [`DeleteRecordsError`].
    pub fn delete_records_in_epoch(&self, leader_epoch: LeaderEpoch, before: Offset) -> Result<(), DeleteRecordsError> {
        let mut replica = self.replica.lock();
        if is_leader_in(&replica, leader_epoch) && before > replica.state.log_start_offset() {
            runtime::reachable!("coordinator prunes its log");
            self.delete_locked(&mut replica, Some(before))?;
        }
        Ok(())
    }

    /// Reports the error of a read that ran without the lock. Returns false and ignores the error if the log has since
    /// been truncated or moved, because other records may now occupy that position.
    pub fn on_read_error(&self, error: &LogError, generation: u64) -> bool {
        let mut replica = self.replica.lock();
        let is_current = replica.log_generation() == generation;
        // A segment that retention or compaction removed may have been closed to free file descriptors.
        if is_current && !error.is_removed_file() {
            self.fail(&mut replica, error);
        }
        is_current
    }

    /// Returns a wait that completes when the high watermark reaches `end`, or `None` if it already has. The wait must
    /// start in `leader_epoch`, because other records may have these offsets later. It fails if the leader steps down.
    ///
    /// # Errors
    /// `NotLeader` if this replica is not the leader in that epoch.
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
        // The caller appended nothing, so it waits like a duplicate of the last record.
        Ok(Some(self.delay_produce(&mut replica, end.plus(-1), end.plus(-1), true)))
    }
}

pub(super) fn check_append(replica: &Replica, leader_epoch: LeaderEpoch) -> Result<(), AppendRejection> {
    if replica.state.check_append(true)? == leader_epoch { Ok(()) } else { Err(AppendRejection::NotLeader) }
}

fn is_leader_in(replica: &Replica, leader_epoch: LeaderEpoch) -> bool {
    replica.state.is_leader() && replica.state.leader_epoch() == leader_epoch
}
