//! Replica movement between log directories (KIP-113): reading the current log, and replacing it with the future
//! replica.
//!
//! `replica_manager::moving` copies the data. During the final catch-up the log is frozen: appends and truncations
//! fail. In Kafka they wait for the lock of `Partition.maybeReplaceCurrentWithFutureReplica`, so no client may notice:
//!
//! | Writer | While the log is frozen |
//! |---|---|
//! | A Produce request, a mirror's copier, a dead letter | Waits in [`Partition::append_when_ready`], without a limit |
//! | A request to a group or transaction coordinator; any coordinator's timer | Waits in [`Partition::wait_for_swap`] |
//! | A marker, the end of a transaction, a write of share state, a fetcher | Fails, and the broker retries |
//! | An administrator's marker | Fails with a retriable error |
//! | DeleteRecords and retention | Go on, and the copy takes over the log start offset |

use super::{Partition, Replica};
use crate::clock::wall_now;
use crate::event::DirectoryAction;
use crate::partition::activity::{LogGeneration, Repair};
use crate::partition::state::ReplicaRole;
use protocol::ids::Offset;
use protocol::internal::LogDescription;
use runtime::{rand, reachable, time};
use std::sync::{Arc, atomic::Ordering};
use std::time::Duration;
use storage::{Log, LogConfig, LogError, StrayKind, directory, inspection::Rewrite};

/// How long a coordinator waits, from the start of a freeze: the default `offsets.commit.timeout.ms`. After that, a
/// stalled target disk no longer delays the heartbeats that write nothing.
const COORDINATOR_WAIT_MAX: Duration = Duration::from_secs(5);

/// A snapshot of the source log of a move between log directories.
#[derive(Clone, Debug)]
pub struct MoveSource {
    pub(super) generation: LogGeneration,
    /// The offsets, leader epochs and damage of the log.
    pub log: LogDescription,
    /// The log's configuration.
    pub config: LogConfig,
    /// Whether the log may have gaps in its offsets.
    pub has_gaps: bool,
    /// The repair that the log needs, if any.
    pub repair: Option<Repair>,
    /// Set if the log may have records that its copy lacks, so that it is quarantined instead of deleted.
    pub kept_as: Option<StrayKind>,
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
    /// Returns a snapshot of the log to copy, or `None` if the replica is offline.
    pub fn move_source(&self) -> Option<MoveSource> {
        if self.is_offline() {
            return None;
        }
        let repair = self.activity.repair();
        let kept_as = if repair.is_some_and(|repair| repair.accepts_loss) {
            Some(StrayKind::OnlyCopy)
        } else {
            self.log.may_hide_records().then(|| self.kind_of_corrupt_records())
        };
        Some(MoveSource {
            generation: self.activity.generation(),
            log: self.describe_log(),
            config: self.log.config().clone(),
            has_gaps: self.log.has_gaps(),
            repair,
            kept_as,
        })
    }

    /// Returns the log for the next step of a copy that began at `origin` and depends on the batches below `end`, or
    /// `None` if the copy must restart.
    ///
    /// Nearly every former leader cuts its tail. A copy that has not reached the cut goes on, as Kafka's future log does
    /// (`ReplicaAlterLogDirsManager.markPartitionsForTruncation`), and `origin` is updated. A repair would otherwise
    /// never end if it takes longer than `leader.imbalance.check.interval.seconds`.
    pub fn continue_copy(&self, origin: &mut MoveSource, end: Offset) -> Option<MoveSource> {
        if self.activity.has_only_cut_tail(origin.generation, end) {
            reachable!("a copy of a log goes on after a truncation");
            origin.generation = self.activity.generation();
        }
        self.move_source().filter(|now| now.continues(origin))
    }

    /// Returns whether `copy`, which began at `origin`, can take the place of the frozen log. Only a follower's copy may
    /// end earlier, where its source has compacted the last batches away.
    fn may_replace_log(&self, copy: &Log, origin: &MoveSource) -> bool {
        let is_follower = matches!(self.state.role(), ReplicaRole::Follower);
        let end_min = if is_follower { self.log.log_start_offset() } else { self.log.log_end_offset() };
        self.activity.may_replace()
            && self.move_source().is_some_and(|now| now.continues(origin))
            && (end_min..=self.log.log_end_offset()).contains(&copy.log_end_offset())
    }

    /// Checks that the log may be modified. Uses the same error as a pending truncation sync, which all callers already
    /// handle.
    ///
    /// # Errors
    /// `SyncPending` while the log is frozen.
    pub(super) fn check_not_frozen(&self) -> Result<(), LogError> {
        if !self.activity.may_modify() {
            return Err(LogError::SyncPending { directory: self.log.directory().to_owned() });
        }
        Ok(())
    }

    /// Freezes the log for a copy that began at `origin`. Returns `None` if the copy must restart.
    pub fn freeze(&mut self, origin: &MoveSource) -> Option<FreezeGuard> {
        if !self.move_source()?.continues(origin) {
            return None;
        }
        if !self.activity.freeze() {
            return None;
        }
        let wait_until = time::now() + COORDINATOR_WAIT_MAX;
        self.shared.frozen_wait_until_ms.store(wait_until.as_millis(), Ordering::Release);
        DirectoryAction::Frozen.emit(self.id);
        Some(FreezeGuard(self.partition()))
    }

    fn exchange_directories(&mut self, copy: &Log) -> Option<(String, Option<StrayKind>)> {
        let name = self.directory_name();
        let kept_as = self.move_source()?.kept_as;
        let retired = match kept_as {
            Some(kind) => directory::stray_name(&name, kind),
            None => directory::deleted_name(&name, rand::uuid()),
        };
        if let Err(error) = self.log.replace_with(copy.directory(), &retired, wall_now()) {
            self.fail(&error);
            return None;
        }
        self.on_log_replaced();
        Some((retired, kept_as))
    }

    fn on_log_replaced(&mut self) {
        let repair = self.activity.on_replaced();
        let start = self.log.log_start_offset();
        let end = self.log.log_end_offset();
        if end < self.state.log_end_offset() {
            let before = self.state.high_watermark();
            self.state.on_truncated(start, end);
            self.checkpoint_if_lowered(before);
        }
        if let Some(repair) = repair {
            self.on_repaired(repair);
        }
        let high_watermark = self.state.high_watermark();
        let leader_epoch = self.state.leader_epoch();
        self.log.release_transactions(high_watermark);
        // The copy knows only the leader epochs that have batches.
        self.log.emit_epochs();
        self.log.show_derived_state(Rewrite::Replacement);
        if self.state.is_elected()
            && let Err(error) = self.log.assign_epoch(leader_epoch)
        {
            self.fail(&error);
        }
    }
}

impl Partition {
    /// Returns how much longer a coordinator should wait for the swap, or `None` if the log is not frozen or the swap
    /// has stalled. It takes no lock.
    pub fn swap_wait(&self) -> Option<Duration> {
        let until_ms = self.shared.frozen_wait_until_ms.load(Ordering::Acquire);
        let now_ms = time::now().as_millis();
        (now_ms < until_ms).then(|| Duration::from_millis(until_ms - now_ms))
    }

    /// Waits until the log is no longer frozen, but for at most [`Self::swap_wait`].
    pub async fn wait_for_swap(&self) {
        let unfrozen = self.shared.unfrozen.notified();
        if let Some(wait) = self.swap_wait() {
            let _ = time::timeout(wait, unfrozen).await;
        }
    }

    /// Ends a freeze, as dropping its guard does. The task that has the guard may be blocked on the target disk.
    pub fn unfreeze(&self) {
        let Ok(mut replica) = self.lock() else { return };
        if replica.activity.unfreeze() {
            self.shared.frozen_wait_until_ms.store(0, Ordering::Release);
            self.shared.unfrozen.notify_waiters();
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
        let Ok(mut replica) = self.lock() else { return Err(Box::new(copy)) };
        // Retention and DeleteRecords advance the start offset of a frozen log too.
        if !replica.may_replace_log(&copy, origin) || copy.set_log_start_offset(replica.log.log_start_offset()).is_err()
        {
            return Err(Box::new(copy));
        }
        // Other tasks may have given the lock up for lost, so the replica must fail with its old log directory.
        if self.replica.has_timed_out() {
            return Err(Box::new(copy));
        }
        self.replica.set_disk(copy.disk().clone());
        self.changes.on_moved(directory);
        copy.set_config(replica.log.config().clone());
        let old = std::mem::replace(&mut *replica.log, copy);
        DirectoryAction::Moved.emit(self.id);
        replica.on_log_replaced();
        Ok(old)
    }

    /// Like [`Self::replace_log`], for a closed copy in the same log directory. Returns the new name of the old log and
    /// its kind if it is quarantined, or `None` if nothing was replaced.
    pub async fn replace_log_in_place(
        &self,
        copy: &Log,
        origin: &MoveSource,
        _guard: &FreezeGuard,
    ) -> Option<(String, Option<StrayKind>)> {
        loop {
            let running = {
                let mut replica = self.lock().ok()?;
                match replica.log.wait_for_tasks() {
                    Some(running) => running,
                    None if replica.may_replace_log(copy, origin) => {
                        return replica.exchange_directories(copy);
                    }
                    None => return None,
                }
            };
            running.await;
        }
    }
}
