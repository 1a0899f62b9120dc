//! Replica movement between the log directories of this broker (KIP-113), and reporting of each replica's directory to
//! the controller (KIP-858).
//!
//! ```text
//!  copy to future log -> unassign the directory -> block appends -> copy the rest -> swap logs -> assign the directory
//! ```
//!
//! Kafka assigns the target before the swap, so its controller misses the loss of the source. An unassigned replica goes
//! offline with any directory of its broker.
//!
//! The log is not compacted during the copy ([`crate::partition::replica::compaction`]). As in Kafka, a move does not end while
//! records arrive faster than its throttle allows.
//!
//! A damaged log is repaired by a move, within its own log directory unless another move is running.
//!
//! A move that a restart interrupts starts over: the unfinished future log identifies the target directory.
//! [`crate::partition::replica::moving`], not this module, decides whether an append is allowed.
//!
//! A crash during the swap leaves one complete log, or two identical ones. If the next start finds two logs, it keeps
//! the one that contains the other (`broker/src/replica_manager/loading.rs`). Appends wait until the old log is
//! renamed, because a start without the target would otherwise serve a log that lacks them. A shutdown waits for that
//! too, and is not clean without it: nothing has synced the old log.

mod copying;
mod plan;

use super::{ReplicaManager, removal::remove_directory};
use crate::clock::wall_now;
use crate::event::DirectoryAction;
use crate::partition::{
    Partition, STALL_WAIT_MAX,
    context::DirAssignment,
    replica::moving::{FreezeGuard, MoveSource},
    storage_error,
};
use copying::FutureLog;
use metadata::image::Image;
use plan::CopyPosition;
use protocol::error_code::ErrorCode;
use protocol::ids::{DirectoryId, Offset, PartitionIndex, TopicPartition};
use runtime::disk::{Disk, Stalled};
use runtime::mutant;
use runtime::{mark, rand, reachable, sometimes, task, time};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;
use storage::{AppendError, Log, LogError, RecoveryMode, StrayKind, directory};

/// The poll interval while the throttle is exceeded or the metadata does not show the new directory yet.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The most replicas that do not exist here, and for which a log directory is noted.
pub(super) const PREFERENCES_MAX: usize = 100_000;

/// An ongoing move of a replica to another log directory. Dropping it cancels the move.
pub(super) struct ReplicaMove {
    to: usize,
    progress: Arc<MoveProgress>,
}

/// The progress of a future log, and the flag that cancels its move.
#[derive(Debug, Default)]
pub struct MoveProgress {
    end_offset: AtomicI64,
    bytes: AtomicU64,
    cancelled: AtomicBool,
}

/// The status of a future replica, as DescribeLogDirs reports it.
#[derive(Clone, Debug)]
pub struct FutureReplica {
    /// The topic of the replica that is moving to another log directory.
    pub topic: Arc<str>,
    /// The index of the moving partition within `topic`.
    pub partition: PartitionIndex,
    /// The size of the future log, in bytes.
    pub size: u64,
    /// The number of offsets by which the future log trails the current log.
    pub lag: i64,
}

/// The reason why a future log did not replace the current log.
#[derive(Debug, thiserror::Error)]
enum MoveError {
    /// The log was truncated since the copy started, or the copy cannot be continued. The move starts over.
    #[error("the log changed during the copy")]
    Changed,
    #[error("the replica is offline")]
    Offline,
    #[error("the move was cancelled")]
    Cancelled,
    #[error("the target log directory has failed")]
    TargetFailed,
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Append(#[from] AppendError),
}

impl From<Stalled> for MoveError {
    fn from(_: Stalled) -> Self {
        Self::Offline
    }
}

impl MoveError {
    /// Returns whether the error is a failure of the target disk. A full disk does not count.
    fn is_target_disk_failure(&self) -> bool {
        let (Self::Log(error) | Self::Append(AppendError::Log(error))) = self else { return false };
        error.is_disk_failure() && !error.is_disk_full()
    }
}

impl MoveProgress {
    fn record(&self, copy: &Log) {
        self.end_offset.store(copy.log_end_offset().0, Ordering::Relaxed);
        self.bytes.store(copy.size(), Ordering::Relaxed);
    }

    fn check(&self, partition: &Partition) -> Result<(), MoveError> {
        if self.cancelled.load(Ordering::Relaxed) {
            return Err(MoveError::Cancelled);
        }
        if partition.lock()?.is_offline() { Err(MoveError::Offline) } else { Ok(()) }
    }
}

impl Drop for ReplicaMove {
    fn drop(&mut self) {
        self.progress.cancelled.store(true, Ordering::Relaxed);
    }
}

impl ReplicaManager {
    /// Returns the index of the log directory at `path`, as the target of a move (`ReplicaManager.alterReplicaLogDirs`).
    ///
    /// # Errors
    /// `LOG_DIR_NOT_FOUND` for an unknown path, `KAFKA_STORAGE_ERROR` if the directory has failed,
    /// `INVALID_REPLICA_ASSIGNMENT` if it is cordoned.
    pub fn move_target(&self, path: &str) -> Result<usize, ErrorCode> {
        let to = self.directories.iter().position(|directory| Path::new(&directory.disk.root()) == Path::new(path));
        let to = to.ok_or(ErrorCode::LogDirNotFound)?;
        if self.directories[to].has_failed() {
            return Err(ErrorCode::KafkaStorageError);
        }
        if self.is_cordoned(&self.directories[to].disk) {
            return Err(ErrorCode::InvalidReplicaAssignment);
        }
        Ok(to)
    }

    /// Notes the log directory in which to create a replica that this broker does not have. Its topic need not exist yet.
    /// Only the creation removes a note, so those beyond `PREFERENCES_MAX` are ignored.
    pub fn prefer_directory(&self, topic: &str, partition: PartitionIndex, to: usize) {
        let mut moves = self.moves.lock();
        let replica = (topic.into(), partition);
        if moves.preferred.len() < PREFERENCES_MAX || moves.preferred.contains_key(&replica) {
            moves.preferred.insert(replica, to);
        }
    }

    /// Moves a replica to a [`Self::move_target`]. If the replica is already there, any ongoing move is cancelled.
    ///
    /// # Errors
    /// `KAFKA_STORAGE_ERROR` if its directory has failed, or if it is a placeholder, whose copy would pass for the log.
    pub fn move_replica(self: &Arc<Self>, partition: Arc<Partition>, to: usize) -> Result<(), ErrorCode> {
        let replica = partition.lock_unless_stalled().map_err(storage_error)?;
        if replica.is_offline() || replica.log().placeholder().is_some() {
            return Err(ErrorCode::KafkaStorageError);
        }
        drop(replica);
        self.start_move(partition, to);
        Ok(())
    }

    pub(super) fn start_move(self: &Arc<Self>, partition: Arc<Partition>, to: usize) {
        let tp = partition.id();
        let mut moves = self.moves.lock();
        if moves.in_progress.get(&tp).is_some_and(|earlier| earlier.to == to) {
            return;
        }
        moves.in_progress.remove(&tp);
        if partition.directory() == to {
            DirectoryAction::MoveCancelled.emit(tp);
            return;
        }
        DirectoryAction::MoveStarted.emit(tp);
        moves.in_progress.insert(tp, self.spawn_move(partition, to));
    }

    /// Starts to rebuild a log in its own log directory, unless it is being copied already.
    pub(super) fn start_rebuild(self: &Arc<Self>, partition: &Arc<Partition>) {
        let start = || self.spawn_move(partition.clone(), partition.directory());
        self.moves.lock().in_progress.entry(partition.id()).or_insert_with(start);
    }

    fn spawn_move(self: &Arc<Self>, partition: Arc<Partition>, to: usize) -> ReplicaMove {
        let progress = Arc::new(MoveProgress::default());
        task::spawn("log-move", self.clone().run_move(partition, to, progress.clone()));
        ReplicaMove { to, progress }
    }

    /// Returns the future replicas that are being copied into a log directory.
    pub fn future_replicas(&self, number: usize) -> Vec<FutureReplica> {
        let moving: Vec<(TopicPartition, Arc<MoveProgress>)> = {
            let moves = self.moves.lock();
            let into = moves.in_progress.iter().filter(|(_, ongoing)| ongoing.to == number);
            into.map(|(tp, ongoing)| (*tp, ongoing.progress.clone())).collect()
        };
        let describe = |(tp, progress): (TopicPartition, Arc<MoveProgress>)| {
            let partition = self.get(tp).filter(|partition| partition.directory() != number)?;
            let end_offset = progress.end_offset.load(Ordering::Relaxed);
            let log_end_offset = partition.lock_unless_stalled().ok()?.state().log_end_offset();
            Some(FutureReplica {
                topic: partition.topic().clone(),
                partition: tp.partition,
                size: progress.bytes.load(Ordering::Relaxed),
                lag: (log_end_offset.0 - end_offset).max(0),
            })
        };
        moving.into_iter().filter_map(describe).collect()
    }

    /// Reports the log directory of a replica, or none during a swap, if the metadata differs. Returns whether it does.
    pub(super) fn correct_assignment(&self, image: &Image, partition: &Partition) -> bool {
        let tp = partition.id();
        let local = self.context.local;
        let Some(state) = image.partition(tp).filter(|state| state.replicas.contains(&local)) else { return false };
        let is_swapping = self.moves.lock().swapping.contains_key(&tp) && image.is_online(state, local);
        let directory = if is_swapping { DirectoryId::ZERO } else { self.directories[partition.directory()].id };
        let differs = state.directory_of(local) != directory;
        if differs {
            reachable!("a broker reports a replica's log directory to the controller");
            // The send fails only if the receiver has already stopped.
            let _ = self.context.assignments.send(DirAssignment { partition: tp, directory });
        }
        differs
    }

    async fn await_assignment(&self, replica: &Partition, to: usize, progress: &MoveProgress) -> Result<(), MoveError> {
        while self.correct_assignment(&self.context.image.get(), replica) {
            time::sleep(POLL_INTERVAL).await;
            progress.check(replica)?;
            if self.directories[to].has_failed() {
                return Err(MoveError::TargetFailed);
            }
        }
        Ok(())
    }

    /// Makes this move the one that swaps the replica's log. Returns false while an earlier move still is: that one may
    /// not have removed the old log yet, whose name a move back needs.
    fn begin_swap(&self, tp: TopicPartition, progress: &Arc<MoveProgress>) -> bool {
        let mut moves = self.moves.lock();
        let owner = moves.swapping.entry(tp).or_insert_with(|| progress.clone());
        Arc::ptr_eq(owner, progress)
    }

    /// Runs a move until the future log replaces the current log, the move is cancelled, or the replica or a directory
    /// fails.
    async fn run_move(self: Arc<Self>, partition: Arc<Partition>, to: usize, progress: Arc<MoveProgress>) {
        let this = self.clone();
        let moved = partition.clone();
        let shared = progress.clone();
        let attempts = async move { this.copy_until_done(&moved, to, &shared).await };
        if self.directories[to].disk.isolate(Duration::MAX, attempts).await.is_none() {
            tracing::warn!(partition = %partition.id(), "replica move aborted: the target log directory hangs");
            DirectoryAction::MoveAborted.emit(partition.id());
            partition.unfreeze();
        }
        let mut moves = self.moves.lock();
        let tp = partition.id();
        if moves.in_progress.get(&tp).is_some_and(|ongoing| Arc::ptr_eq(&ongoing.progress, &progress)) {
            moves.in_progress.remove(&tp);
        }
        if moves.swapping.get(&tp).is_some_and(|owner| Arc::ptr_eq(owner, &progress)) {
            moves.swapping.remove(&tp);
        }
        drop(moves);
        self.correct_assignment(&self.context.image.get(), &partition);
    }

    #[mutant("cancelled-move-leaves-copy", to => partition.directory(), in &self.directories[to])]
    async fn copy_until_done(self: &Arc<Self>, partition: &Arc<Partition>, to: usize, progress: &Arc<MoveProgress>) {
        loop {
            let name = directory::future_name(&partition.directory_name(), rand::uuid());
            match self.copy(partition, to, &name, progress).await {
                Ok(()) => break,
                Err(MoveError::Changed) => {
                    sometimes!(true, "a log changed while it was copied to another directory");
                    remove_directory(&self.directories[to].disk, name).await;
                    time::sleep(POLL_INTERVAL).await;
                }
                // Keep the future log: it identifies the target directory after the next start.
                Err(MoveError::Offline) => break,
                Err(error) => {
                    if !matches!(error, MoveError::Cancelled) {
                        tracing::warn!(partition = %partition.id(), %error, "copy of a log aborted");
                        DirectoryAction::MoveAborted.emit(partition.id());
                    }
                    if error.is_target_disk_failure() {
                        self.fail_directory(to);
                    }
                    let target = &self.directories[to];
                    remove_directory(&target.disk, name).await;
                    break;
                }
            }
        }
    }

    async fn copy(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        to: usize,
        name: &str,
        progress: &Arc<MoveProgress>,
    ) -> Result<(), MoveError> {
        progress.check(partition)?;
        let _pause = partition.lock()?.pause_compaction();
        let origin = &mut partition.lock()?.move_source().ok_or(MoveError::Offline)?;
        let disk = self.directories[to].disk.clone();
        let tp = partition.id();
        let is_in_place = partition.directory() == to;
        let mut log = Log::create(&disk, name, tp.topic_id, tp.partition, origin.config.clone(), wall_now()).await?;
        if origin.has_gaps {
            log.allow_gaps()?;
        }
        if partition.sync_new_damage().await {
            self.write_recovery_points(partition.directory()).await;
            partition.locate_damage().await?;
        }
        let mut copy = FutureLog {
            manager: self,
            partition,
            position: CopyPosition::at(origin.log.offsets.start),
            producers_taken_at: Offset::ZERO,
            origin,
            progress,
            log,
            is_in_place,
            peers: None,
            asked_for: None,
            borrowed_epoch: None,
        };
        copy.converge().await?;
        if !is_in_place {
            // The report of an earlier move must not arrive after this swap.
            self.await_assignment(partition, to, progress).await?;
            while !self.begin_swap(tp, progress) {
                mark!("a move waits for an earlier one to remove its old log");
                time::sleep(POLL_INTERVAL).await;
                progress.check(partition)?;
            }
            self.await_assignment(partition, to, progress).await?;
            copy.converge().await?;
        }
        let held = partition.lock()?.freeze(copy.origin).ok_or(MoveError::Changed)?;
        if runtime::buggify!("slow-log-swap") {
            time::sleep(Duration::from_millis(rand::range(1..200))).await;
        }
        copy.catch_up(true).await?;
        let mut copy = copy.log;
        copy.close()?.await?;
        if origin.kept_as.is_some() {
            tracing::warn!(partition = %tp, topic = %partition.topic(), "quarantining damaged log as stray: it may have records that its copy lacks");
        }
        if is_in_place {
            self.swap_in_place(partition, copy, origin, held).await
        } else {
            self.swap_in(partition, to, name, origin, held).await
        }
    }

    /// Swaps the future log in for the current log of the same log directory.
    async fn swap_in_place(
        &self,
        partition: &Partition,
        copy: Log,
        origin: &MoveSource,
        held: FreezeGuard,
    ) -> Result<(), MoveError> {
        let number = partition.directory();
        // Another replica may have compacted its part less far.
        partition.lock()?.forget_compaction();
        self.checkpoint_cleaner_offsets(number).await;
        let checkpoints = self.directories[number].checkpoints.lock().await;
        if checkpoints.first_dirty_offsets.get(partition.topic(), partition.id().partition).is_some() {
            return Err(MoveError::TargetFailed);
        }
        drop(checkpoints);
        let (retired, kept_as) =
            partition.replace_log_in_place(&copy, origin, &held).await.ok_or(MoveError::Changed)?;
        if let Err(error) = copy.disk().sync_directory("").await {
            partition.on_failure(&LogError::io("sync", copy.disk().root(), error));
            return Ok(());
        }
        drop(held);
        if let Some(kind) = kept_as {
            self.directories[number].count_stray(kind);
        } else {
            let delay = partition.lock()?.file_delete_delay();
            self.remove_later(number, retired, delay);
        }
        Ok(())
    }

    /// Renames the future log and swaps it in for the current log.
    async fn swap_in(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        to: usize,
        name: &str,
        view: &MoveSource,
        held: FreezeGuard,
    ) -> Result<(), MoveError> {
        let from = partition.directory();
        let final_name = partition.directory_name();
        let disk = self.directories[to].disk.clone();
        self.remove_checkpoints(to, partition.topic(), partition.id().partition).await?;
        // A log that is in the way is no failure of the disk.
        let malformed =
            |error| LogError::Malformed { path: final_name.clone(), reason: format!("rename failed: {error}") };
        disk.rename(name, &final_name).map_err(malformed)?;

        // The copy has the name of a log now, so it must be swapped in or removed below, even if the lock is lost.
        let copy = match open_renamed_copy(&disk, &final_name, view).await {
            Ok(copy) => copy,
            Err(error) => {
                self.quarantine(to, &final_name, StrayKind::Leftover);
                return Err(error.into());
            }
        };
        let kept_as = partition.lock().ok().and_then(|replica| replica.move_source()?.kept_as);
        let replaced_logs = &self.directories[from].replaced_logs;
        replaced_logs.fetch_add(1, Ordering::AcqRel);
        let old = match partition.replace_log(copy, to, view, &held) {
            Ok(old) => old,
            Err(copy) => {
                replaced_logs.fetch_sub(1, Ordering::AcqRel);
                self.delete_log(to, &copy);
                return Err(MoveError::Changed);
            }
        };
        reachable!("a replica moved to another directory");
        tracing::info!(partition = %partition.id(), topic = %partition.topic(), to = %disk.root(), "replica moved to another log directory");

        // If the target hangs here, this task ends, and the old log keeps its name for good.
        self.checkpoint_moved_logs(to).await;
        // The replica does not need the source any more, so it waits only briefly for a slow one. The task goes on.
        let renaming = task::spawn("log-deletion", self.clone().rename_old_log(from, old, kept_as));
        let _ = time::timeout(STALL_WAIT_MAX, renaming).await;
        drop(held);
        Ok(())
    }

    /// Checkpoints the logs that have moved to a log directory until now. A checkpoint visits all its replicas, and the
    /// producers of each move are waiting, so one serves all moves that have swapped before it.
    pub(super) async fn checkpoint_moved_logs(&self, number: usize) {
        let swapped_at = time::now();
        let mut checkpointed_at = self.directories[number].moves_checkpointed_at.lock().await;
        if *checkpointed_at > Some(swapped_at) {
            return;
        }
        let began_at = time::now();
        self.write_recovery_points(number).await;
        *checkpointed_at = Some(began_at);
    }

    /// Durably renames the log that a move has replaced: for deletion, or as a stray of the kind `kept_as`.
    async fn rename_old_log(self: Arc<Self>, number: usize, old: Log, kept_as: Option<StrayKind>) {
        if let Some(kind) = kept_as {
            old.abandon();
            self.quarantine(number, old.directory(), kind);
        } else {
            self.delete_log(number, &old);
        }

        let directory = &self.directories[number];
        match directory.disk.sync_directory("").await {
            Ok(()) => {
                directory.replaced_logs.fetch_sub(1, Ordering::AcqRel);
            }
            Err(error) => tracing::warn!(%error, "failed to sync log directory: a power loss may restore a moved log"),
        }
    }

    /// Waits until the logs that moves have replaced in a log directory are renamed, but not for a disk that hangs.
    pub(super) async fn await_replaced_logs(&self, number: usize) {
        let deadline = time::now() + STALL_WAIT_MAX;
        while self.directories[number].replaced_logs.load(Ordering::Acquire) > 0 && time::now() < deadline {
            time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Restarts the moves and repairs that a shutdown or crash interrupted, for the replicas that this broker still hosts.
    pub(super) fn resume_moves(self: &Arc<Self>, image: &Image) {
        let interrupted = std::mem::take(&mut self.moves.lock().interrupted);
        for (topic, partition, to) in interrupted {
            let Some(topic) = image.topic_by_name(&topic) else { continue };
            let Some(replica) = self.get(TopicPartition { topic_id: topic.id, partition }) else { continue };
            if replica.directory() != to {
                self.start_move(replica, to);
                continue;
            }
            // Nothing else remembers the repair, so a task waits for a stalled replica.
            task::spawn("log-repair-request", async move {
                if let Ok(mut damaged) = replica.lock() {
                    damaged.request_repair();
                }
            });
        }
    }
}

/// Makes the new name of a complete copy durable, and opens the copy.
async fn open_renamed_copy(disk: &Disk, name: &str, origin: &MoveSource) -> Result<Log, LogError> {
    disk.sync_directory("").await.map_err(|error| LogError::io("sync", disk.root(), error))?;
    // This log directory has not checkpointed the log start offset, so the log keeps all its segments.
    let start_state = (RecoveryMode::Clean, Offset::ZERO);
    Log::open_from(disk, name, origin.config.clone(), start_state, wall_now()).await
}
