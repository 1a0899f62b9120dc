//! Replica movement between log directories (KIP-113): reading the current log, and replacing it with the future
//! replica.
//!
//! `replica_manager::moving` copies the data. During the final catch-up the log is frozen: appends and truncations
//! fail. A Produce request waits for the end of that, and the coordinators' requests and the fetcher are retried.

use super::appending::{AppendError, LogAppendResult};
use super::context::wall_now;
use super::rejection::AppendRejection;
use super::repair::Repair;
use super::state::ReplicaRole;
use super::{Partition, Replica};
use crate::event::DirectoryAction;
use protocol::ids::Offset;
use protocol::internal::LogDescription;
use runtime::sync::LockGuard;
use runtime::time;
use std::sync::Arc;
use std::time::Duration;
use storage::{Log, LogConfig, LogError, directory};

/// How long an append waits for a frozen log. A stalled target disk must not block the producer's connection for ever.
const FROZEN_WAIT_MAX: Duration = Duration::from_secs(10);

/// A snapshot of the source log of a move between log directories.
#[derive(Clone, Debug)]
pub struct MoveSource {
    pub(super) generation: u64,
    /// The offsets, leader epochs and damage of the log.
    pub log: LogDescription,
    /// The log's configuration.
    pub config: LogConfig,
    /// Whether the log may have gaps in its offsets.
    pub has_gaps: bool,
    /// The repair that the log needs, if any.
    pub repair: Option<Repair>,
    /// Whether the log may have records that its copy lacks, so that it is quarantined instead of deleted.
    pub is_kept: bool,
}

impl MoveSource {
    /// Returns whether a copy that began with the log in the state `earlier` can go on.
    pub fn continues(&self, earlier: &Self) -> bool {
        let outdated_by = |source: &Self| source.repair.and_then(|repair| repair.outdated_by);
        self.generation == earlier.generation && outdated_by(self) == outdated_by(earlier)
    }
}

/// A guard that blocks appends and truncations until it is dropped.
pub struct FreezeGuard(Arc<Partition>);

impl Drop for FreezeGuard {
    fn drop(&mut self) {
        self.0.unfreeze();
    }
}

impl Replica {
    fn move_source(&self) -> Option<MoveSource> {
        (!matches!(self.state.role(), ReplicaRole::Offline)).then(|| MoveSource {
            generation: self.log_generation(),
            log: self.describe_log(),
            config: self.log.config().clone(),
            has_gaps: self.log.has_gaps(),
            repair: self.repair,
            is_kept: self.log.may_hide_records() || self.repair.is_some_and(|repair| repair.accepts_loss),
        })
    }

    /// Returns whether `copy`, which began at `origin`, can take the place of the frozen log. Only a follower's copy may
    /// end earlier, where its source has compacted the last batches away.
    fn may_replace_log(&self, copy: &Log, origin: &MoveSource) -> bool {
        let is_follower = matches!(self.state.role(), ReplicaRole::Follower);
        let end_min = if is_follower { self.log.log_start_offset() } else { self.log.log_end_offset() };
        self.is_frozen
            && self.move_source().is_some_and(|now| now.continues(origin))
            && (end_min..=self.log.log_end_offset()).contains(&copy.log_end_offset())
    }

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
        self.replica.lock().move_source()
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
        if replica.is_frozen || !replica.move_source()?.continues(view) {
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
    /// Returns the copy if the replica is offline, or its log has changed since `origin`.
    pub fn replace_log(
        &self,
        mut copy: Log,
        directory: usize,
        origin: &MoveSource,
        _guard: &FreezeGuard,
    ) -> Result<Log, Box<Log>> {
        let mut replica = self.replica.lock();
        // Retention and DeleteRecords advance the start offset of a frozen log too.
        if !replica.may_replace_log(&copy, origin) || copy.set_log_start_offset(replica.log.log_start_offset()).is_err()
        {
            return Err(Box::new(copy));
        }
        self.replica.set_disk(copy.disk().clone());
        self.changes.on_moved(directory);
        copy.set_config(replica.log.config().clone());
        let old = std::mem::replace(&mut *replica.log, copy);
        DirectoryAction::Moved.emit(self.id);
        self.on_log_replaced(&mut replica);
        Ok(old)
    }

    /// Like [`Self::replace_log`], for a closed copy in the same log directory. Returns the new name of the old log and
    /// whether it is quarantined, or `None` if nothing was replaced.
    pub async fn replace_log_in_place(
        &self,
        copy: &Log,
        origin: &MoveSource,
        _guard: &FreezeGuard,
    ) -> Option<(String, bool)> {
        loop {
            let running = {
                let mut replica = self.replica.lock();
                match replica.log.wait_for_tasks() {
                    Some(running) => running,
                    None if replica.may_replace_log(copy, origin) => {
                        return self.exchange_directories(&mut replica, copy);
                    }
                    None => return None,
                }
            };
            running.await;
        }
    }

    fn exchange_directories(&self, replica: &mut LockGuard<'_, Replica>, copy: &Log) -> Option<(String, bool)> {
        let name = self.directory_name();
        let is_kept = replica.move_source()?.is_kept;
        let retired =
            if is_kept { directory::stray_name(&name) } else { directory::deleted_name(&name, runtime::rand::uuid()) };
        replica
            .log
            .replace_with(copy.directory(), &retired, wall_now())
            .inspect_err(|error| self.fail(replica, error))
            .ok()?;
        self.on_log_replaced(replica);
        Some((retired, is_kept))
    }

    fn on_log_replaced(&self, replica: &mut LockGuard<'_, Replica>) {
        replica.moves += 1;
        let start = replica.log.log_start_offset();
        let end = replica.log.log_end_offset();
        if end < replica.state.log_end_offset() {
            replica.state.on_truncated(start, end);
        }
        self.end_repair(replica);
        let high_watermark = replica.state.high_watermark();
        let leader_epoch = replica.state.leader_epoch();
        replica.log.release_transactions(high_watermark);
        // The copy knows only the leader epochs that have batches.
        if replica.state.is_elected()
            && let Err(error) = replica.log.assign_epoch(leader_epoch)
        {
            self.fail(replica, &error);
        }
    }
}
