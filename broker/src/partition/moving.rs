//! Replica movement between log directories (KIP-113): reading the current log, and replacing it with the future
//! replica.
//!
//! `replica_manager::moving` copies the data. During the final catch-up the log is frozen: appends and truncations
//! fail. A Produce request waits for the end of that, and the coordinators' requests and the fetcher are retried.

use super::appending::{AppendError, LogAppendResult};
use super::rejection::AppendRejection;
use super::state::ReplicaRole;
use super::{Partition, Replica};
use crate::event::DirectoryAction;
use protocol::ids::Offset;
use runtime::sync::LockGuard;
use runtime::time;
use std::sync::Arc;
use std::time::Duration;
use storage::{CopyOrigin, EpochEntry, Log, LogConfig, LogError, LogSlice};

/// How long an append waits for a frozen log. A stalled target disk must not block the producer's connection for ever.
const FROZEN_WAIT_MAX: Duration = Duration::from_secs(10);

/// A snapshot of the source log of a move between log directories.
#[derive(Clone, Debug)]
pub struct MoveSource {
    /// The log's truncation count. A copy that started at another count is invalid.
    pub truncations: u64,
    /// The log generation, for [`Partition::on_read_error`].
    pub generation: u64,
    /// The offset of the first retained record.
    pub log_start_offset: Offset,
    /// The offset after the last record.
    pub log_end_offset: Offset,
    /// The entries of the leader epoch cache.
    pub epochs: Vec<EpochEntry>,
    /// The log's configuration.
    pub config: LogConfig,
    /// Whether the log may have gaps in its offsets.
    pub has_gaps: bool,
    /// Whether the log is itself a partial copy of a compacted log.
    pub is_repairing: bool,
    /// The origin of that copy, if it started empty.
    pub origin: Option<CopyOrigin>,
}

/// A guard that blocks appends and truncations until it is dropped.
pub struct FreezeGuard(Arc<Partition>);

impl Drop for FreezeGuard {
    fn drop(&mut self) {
        self.0.unfreeze();
    }
}

impl Replica {
    /// Checks that the log may be modified. Uses the same error as a pending truncation sync, which all callers already
    /// handle.
    ///
    /// # Errors
    /// `SyncPending` while the log is frozen.
    pub(super) fn check_not_frozen(&self) -> Result<(), LogError> {
        if self.is_frozen { Err(LogError::SyncPending { directory: self.log.directory().to_owned() }) } else { Ok(()) }
    }
}

impl Partition {
    /// Returns a snapshot of the log to copy, or `None` if the replica is offline.
    pub fn move_source(&self) -> Option<MoveSource> {
        let replica = self.replica.lock();
        is_online(&replica).then(|| MoveSource {
            truncations: replica.truncations,
            generation: replica.log_generation(),
            log_start_offset: replica.log.log_start_offset(),
            log_end_offset: replica.log.log_end_offset(),
            epochs: replica.log.epochs().to_vec(),
            config: replica.log.config().clone(),
            has_gaps: replica.log.has_gaps(),
            is_repairing: replica.log.is_repairing(),
            origin: replica.log.origin(),
        })
    }

    /// Reads the next batches from `from`; the slice is empty at the log end. Returns `None` if the copy must restart.
    ///
    /// # Errors
    /// If the log cannot be read at that offset, for example because the records have been deleted.
    pub fn read_to_copy(
        &self,
        from: Offset,
        view: &MoveSource,
        bytes_max: usize,
    ) -> Result<Option<LogSlice>, storage::ReadError> {
        let replica = self.replica.lock();
        if !is_online(&replica) || replica.truncations != view.truncations {
            return Ok(None);
        }
        let end = replica.log.log_end_offset();
        replica.log.read(from, end, bytes_max, true).map(Some)
    }

    /// Returns the total size in bytes of the segments that end after `offset`.
    pub fn size_from(&self, offset: Offset) -> u64 {
        self.replica.lock().log.size_from(offset)
    }

    /// Calls `append` in its turn, and again after the swap if it finds the log frozen. In Kafka an
    /// append waits for the lock of the swap (`Partition.maybeReplaceCurrentWithFutureReplica`).
    ///
    /// # Errors
    /// `Stalled`, and those of `append`, which include `Frozen` only if the swap has stalled.
    pub async fn append_when_ready(
        &self,
        mut append: impl FnMut() -> Result<LogAppendResult, AppendError>,
    ) -> Result<LogAppendResult, AppendError> {
        match self.append_in_turn(&mut append).await {
            Err(AppendError::Rejected(AppendRejection::Frozen)) => {}
            result => return result,
        }
        // Boxed, so that other appends do not allocate room for this future.
        Box::pin(self.wait_until_unfrozen()).await;
        self.unless_stalled(append).unwrap_or(Err(AppendRejection::Stalled.into())).inspect_err(|error| {
            if matches!(error, AppendError::Rejected(AppendRejection::Frozen)) {
                DirectoryAction::ProduceRejected.emit(self.id);
            }
        })
    }

    async fn wait_until_unfrozen(&self) {
        let unfrozen = self.replica.lock().unfrozen.clone();
        let unfrozen = unfrozen.notified();
        let is_frozen = self.replica.lock().is_frozen;
        if runtime::mutated!("move-rejects-produce", is_frozen, false) {
            let _ = time::timeout(FROZEN_WAIT_MAX, unfrozen).await;
        }
    }

    /// Freezes the log. Returns `None` if the copy must restart.
    pub fn freeze(self: &Arc<Self>, view: &MoveSource) -> Option<FreezeGuard> {
        let mut replica = self.replica.lock();
        if !is_online(&replica) || replica.truncations != view.truncations || replica.is_frozen {
            return None;
        }
        replica.is_frozen = true;
        DirectoryAction::Frozen.emit(self.id);
        Some(FreezeGuard(self.clone()))
    }

    /// Ends a freeze, as dropping its guard does. The task that has the guard may be blocked on the target disk.
    pub fn unfreeze(&self) {
        let mut replica = self.replica.lock();
        if std::mem::take(&mut replica.is_frozen) {
            replica.unfrozen.notify_waiters();
            DirectoryAction::Unfrozen.emit(self.id);
        }
    }

    /// Replaces the frozen log with `copy` and returns the old log
    /// (`ReplicaManager.maybeReplaceCurrentWithFutureReplica`).
    ///
    /// # Errors
    /// Returns the copy if the replica is offline, or if the logs differ in end offset or latest leader epoch.
    pub fn replace_log(&self, mut copy: Log, directory: usize, _guard: &FreezeGuard) -> Result<Log, Box<Log>> {
        let mut replica = self.replica.lock();
        let same =
            replica.log.log_end_offset() == copy.log_end_offset() && replica.log.latest_epoch() == copy.latest_epoch();
        // Retention and DeleteRecords advance the start offset of a frozen log too.
        if !same || !is_online(&replica) || copy.set_log_start_offset(replica.log.log_start_offset()).is_err() {
            return Err(Box::new(copy));
        }
        self.replica.set_disk(copy.disk().clone());
        self.changes.on_moved(directory);
        let config = replica.log.config().clone();
        let old = std::mem::replace(&mut *replica.log, copy);
        replica.log.set_config(config);
        if old.was_compactable() {
            replica.log.mark_compactable();
        }
        let high_watermark = replica.state.high_watermark();
        replica.log.release_transactions(high_watermark);
        replica.moves += 1;
        DirectoryAction::Moved.emit(self.id);
        Ok(old)
    }
}

fn is_online(replica: &LockGuard<'_, Replica>) -> bool {
    !matches!(replica.state.role(), ReplicaRole::Offline)
}
