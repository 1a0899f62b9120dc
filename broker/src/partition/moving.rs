//! Replica movement between log directories (KIP-113): reading the current log, and replacing it with the future
//! replica.
//!
//! `replica_manager::moving` copies the data. During the final catch-up the log is frozen: appends and truncations fail, and
//! producers and the fetcher retry.

use super::state::ReplicaRole;
use super::{Partition, Replica};
use protocol::ids::Offset;
use runtime::sync::LockGuard;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::{EpochEntry, Log, LogConfig, LogError, LogSlice};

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
}

/// A guard that blocks appends and truncations until it is dropped.
pub struct FreezeGuard(Arc<Partition>);

impl Drop for FreezeGuard {
    fn drop(&mut self) {
        self.0.replica.lock().is_frozen = false;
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

    /// Freezes the log. Returns `None` if the copy must restart.
    pub fn freeze(self: &Arc<Self>, view: &MoveSource) -> Option<FreezeGuard> {
        let mut replica = self.replica.lock();
        if !is_online(&replica) || replica.truncations != view.truncations || replica.is_frozen {
            return None;
        }
        replica.is_frozen = true;
        Some(FreezeGuard(self.clone()))
    }

    /// Replaces the frozen log with `copy` and returns the old log
    /// (`ReplicaManager.maybeReplaceCurrentWithFutureReplica`).
    ///
    /// # Errors
    /// Returns the copy if the replica is offline, or if the logs differ in start offset, end offset or latest leader
    /// epoch.
    pub fn replace_log(&self, copy: Log, directory: usize, _guard: &FreezeGuard) -> Result<Log, Box<Log>> {
        let mut replica = self.replica.lock();
        let same = replica.log.log_end_offset() == copy.log_end_offset()
            && replica.log.log_start_offset() == copy.log_start_offset()
            && replica.log.latest_epoch() == copy.latest_epoch();
        if !same || !is_online(&replica) {
            return Err(Box::new(copy));
        }
        let config = replica.log.config().clone();
        let old = std::mem::replace(&mut replica.log, copy);
        replica.log.set_config(config);
        let high_watermark = replica.state.high_watermark();
        replica.log.release_transactions(high_watermark);
        replica.moves += 1;
        self.directory.store(directory, Ordering::Release);
        Ok(old)
    }
}

fn is_online(replica: &LockGuard<'_, Replica>) -> bool {
    !matches!(replica.state.role(), ReplicaRole::Offline)
}
