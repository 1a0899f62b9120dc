//! Replica movement between the log directories of this broker (KIP-113), and reporting of each replica's directory to
//! the controller (KIP-858).
//!
//! ```text
//!  copy to future log -> controller records the directory -> block appends -> copy the rest -> swap logs
//! ```
//!
//! The log is not compacted during the copy ([`crate::partition::compaction`]). As in Kafka, a move does not end while
//! records arrive faster than its throttle allows.
//!
//! A move that a restart interrupts starts over: the unfinished future log identifies the target directory.
//! [`crate::partition::moving`], not this module, decides whether an append is allowed.
//!
//! A crash during the swap leaves one complete log, or two identical ones. If the next start finds two logs, it keeps
//! the one that contains the other (`broker/src/replica_manager/loading.rs`).

use super::ReplicaManager;
use crate::event::DirectoryAction;
use crate::partition::Partition;
use crate::partition::context::{DirAssignment, monotonic_now, wall_now};
use crate::partition::moving::{FreezeGuard, MoveSource};
use metadata::image::Image;
use protocol::error_code::ErrorCode;
use protocol::ids::{Offset, PartitionIndex, TopicPartition};
use runtime::disk::DiskWork;
use runtime::{mutated, rand, reachable, sometimes, task, time};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;
use storage::{AppendError, Log, LogError, ReadError, RecoveryMode, directory};

/// The maximum number of bytes to copy in one read.
const CHUNK_BYTES: usize = 1 << 20;
/// The maximum number of bytes that are left to copy when the log is frozen.
const FROZEN_BYTES_MAX: u64 = 16 << 20;
/// The poll interval while the throttle is exceeded or the metadata does not show the new directory yet.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Whether `replica.alter.log.dirs.io.max.bytes.per.second` slows a copy down.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pace {
    Throttled,
    /// Producers are waiting for the copy.
    Unthrottled,
}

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
    /// The log was truncated or its replica was elected since the copy started, or the log is missing records that it
    /// may still recover. The move starts over.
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
    Read(#[from] ReadError),
    #[error(transparent)]
    Append(#[from] AppendError),
}

impl MoveError {
    /// Returns whether the error is a failure of the target disk. A full disk does not count.
    fn is_target_disk_failure(&self) -> bool {
        let (Self::Log(error) | Self::Append(AppendError::Log(error))) = self else { return false };
        error.is_disk_failure() && !error.is_disk_full()
    }
}

/// Reports a read error of the source log to its partition, as a fetch does.
fn report_unreadable(partition: &Partition, view: &MoveSource, error: ReadError) -> MoveError {
    match &error {
        ReadError::Log(cause) if !partition.on_read_error(cause, view.generation) || cause.is_removed_file() => {
            MoveError::Changed
        }
        ReadError::Log(_) | ReadError::OutOfRange { .. } => MoveError::Read(error),
    }
}

/// Reads and verifies the next batches from `from`, if any. Returns them with the offset at which a log must end to
/// continue with them.
async fn read_chunk(partition: &Partition, view: &MoveSource, from: Offset) -> Result<(Offset, Vec<u8>), MoveError> {
    partition.prefetch(DiskWork::Maintenance, from..Offset(i64::MAX), CHUNK_BYTES).await;
    let chunk = partition.read_to_copy(from, view, CHUNK_BYTES);
    let chunk = chunk.map_err(|error| report_unreadable(partition, view, error))?.ok_or(MoveError::Changed)?;
    // If the log has gaps, the next batch may start after the requested offset.
    let start = chunk.base_offset.min(from);
    if chunk.slice.is_empty() {
        return Ok((start, Vec::new()));
    }
    let reading = move || chunk.check().map(|()| chunk.slice.read());
    let bytes = match partition.disk().blocking(DiskWork::Maintenance, reading).await {
        Ok(Ok(read)) => read,
        Ok(Err(error)) => return Err(report_unreadable(partition, view, ReadError::Log(error))),
        Err(error) => Err(error),
    };
    let bytes = bytes.map_err(|error| LogError::Malformed {
        path: partition.directory_name(),
        reason: format!("read failed: {error}"),
    })?;
    Ok((start, bytes))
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
        partition.move_source().map(|_| ()).ok_or(MoveError::Offline)
    }
}

impl Drop for ReplicaMove {
    fn drop(&mut self) {
        self.progress.cancelled.store(true, Ordering::Relaxed);
    }
}

impl ReplicaManager {
    /// Moves a replica to the log directory at `path` (`ReplicaManager.alterReplicaLogDirs`). If the replica is already
    /// there, any ongoing move is cancelled. If the replica does not exist on this broker yet, it will be created
    /// there.
    ///
    /// # Errors
    /// `LOG_DIR_NOT_FOUND` for an unknown path, `KAFKA_STORAGE_ERROR` if either directory has failed,
    /// `REPLICA_NOT_AVAILABLE` if the replica does not exist on this broker yet.
    pub fn move_replica(self: &Arc<Self>, tp: TopicPartition, path: &str) -> Result<(), ErrorCode> {
        let to = self.directories.iter().position(|directory| directory.disk.root() == path);
        let to = to.ok_or(ErrorCode::LogDirNotFound)?;
        if self.directories[to].has_failed() {
            return Err(ErrorCode::KafkaStorageError);
        }
        let Some(partition) = self.get(tp) else {
            self.moves.lock().preferred.insert(tp, to);
            return Err(ErrorCode::ReplicaNotAvailable);
        };
        if partition.unless_stalled(|| partition.move_source()).flatten().is_none() {
            return Err(ErrorCode::KafkaStorageError);
        }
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
            return DirectoryAction::MoveCancelled.emit(tp);
        }
        DirectoryAction::MoveStarted.emit(tp);
        let progress = Arc::new(MoveProgress::default());
        task::spawn("log-move", self.clone().run_move(partition, to, progress.clone()));
        moves.in_progress.insert(tp, ReplicaMove { to, progress });
    }

    /// Returns the future replicas that are being copied into a log directory.
    pub fn future_replicas(&self, number: usize) -> Vec<FutureReplica> {
        let moving: Vec<(TopicPartition, Arc<MoveProgress>)> = {
            let moves = self.moves.lock();
            let into = moves.in_progress.iter().filter(|(_, ongoing)| ongoing.to == number);
            into.map(|(tp, ongoing)| (*tp, ongoing.progress.clone())).collect()
        };
        let describe = |(tp, progress): (TopicPartition, Arc<MoveProgress>)| {
            let partition = self.get(tp)?;
            let end_offset = progress.end_offset.load(Ordering::Relaxed);
            Some(FutureReplica {
                topic: partition.topic().clone(),
                partition: tp.partition,
                size: progress.bytes.load(Ordering::Relaxed),
                lag: (partition.unless_stalled(|| partition.status())?.log_end_offset.0 - end_offset).max(0),
            })
        };
        moving.into_iter().filter_map(describe).collect()
    }

    /// Reports the log directory of a replica to the controller if the metadata has a different one.
    pub(super) fn correct_assignment(&self, image: &Image, partition: &Partition) {
        if self.assigned_directory(image, partition.id()) != Some(partition.directory()) {
            self.assign(partition.id(), partition.directory());
        }
    }

    fn assign(&self, partition: TopicPartition, number: usize) {
        reachable!("a broker reports a replica's log directory to the controller");
        // The send fails only if the receiver has already stopped.
        let _ = self.context.assignments.send(DirAssignment { partition, directory: self.directories[number].id });
    }

    fn assigned_directory(&self, image: &Image, tp: TopicPartition) -> Option<usize> {
        let assigned_directory = image.partition(tp)?.directory_of(self.context.local);
        self.directories.iter().position(|directory| directory.id == assigned_directory)
    }

    /// Runs a move until the future log replaces the current log, the move is cancelled, or the replica or a directory
    /// fails.
    async fn run_move(self: Arc<Self>, partition: Arc<Partition>, to: usize, progress: Arc<MoveProgress>) {
        let (this, moved, shared) = (self.clone(), partition.clone(), progress.clone());
        let attempts = async move { this.copy_until_done(&moved, to, &shared).await };
        if self.directories[to].disk.isolate(Duration::MAX, attempts).await.is_none() {
            tracing::warn!(partition = %partition.id(), "replica move aborted: the target log directory hangs");
            DirectoryAction::MoveAborted.emit(partition.id());
            partition.unfreeze();
            self.correct_assignment(&self.context.image.get(), &partition);
        }
        let (mut moves, tp) = (self.moves.lock(), partition.id());
        if moves.in_progress.get(&tp).is_some_and(|ongoing| Arc::ptr_eq(&ongoing.progress, &progress)) {
            moves.in_progress.remove(&tp);
        }
    }

    async fn copy_until_done(self: &Arc<Self>, partition: &Arc<Partition>, to: usize, progress: &MoveProgress) {
        loop {
            let name = directory::future_name(&partition.directory_name(), rand::uuid());
            match self.copy(partition, to, &name, progress).await {
                Ok(()) => break,
                Err(MoveError::Changed) => {
                    sometimes!(true, "a log changed while it was copied to another directory");
                    self.discard(to, &name).await;
                    time::sleep(POLL_INTERVAL).await;
                }
                // Keep the future log: it identifies the target directory after the next start.
                Err(MoveError::Offline) => break,
                Err(error) => {
                    tracing::warn!(partition = %partition.id(), %error, "replica move between log directories aborted");
                    if !matches!(error, MoveError::Cancelled) {
                        DirectoryAction::MoveAborted.emit(partition.id());
                    }
                    if error.is_target_disk_failure() {
                        self.fail_directory(to);
                    }
                    self.discard(to, &name).await;
                    // An assignment would overwrite the report that the replica is corrupt.
                    if !matches!(&error, MoveError::Read(ReadError::Log(cause)) if cause.is_corruption()) {
                        self.correct_assignment(&self.context.image.get(), partition);
                    }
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
        progress: &MoveProgress,
    ) -> Result<(), MoveError> {
        progress.check(partition)?;
        if partition.is_missing_records() {
            return Err(MoveError::Changed);
        }
        let _pause = partition.pause_compaction();
        let view = partition.move_source().ok_or(MoveError::Offline)?;
        let (disk, tp) = (self.directories[to].disk.clone(), partition.id());
        let mut copy = Log::create(&disk, name, tp.topic_id, tp.partition, view.config.clone(), wall_now()).await?;
        if view.has_gaps {
            copy.allow_gaps()?;
        }
        self.converge(partition, &view, &mut copy, progress).await?;
        if self.directories.len() > 1 {
            self.assign(tp, to);
            while self.assigned_directory(&self.context.image.get(), tp) != Some(to) {
                progress.check(partition)?;
                if self.directories[to].has_failed() {
                    return Err(MoveError::TargetFailed);
                }
                time::sleep(POLL_INTERVAL).await;
            }
        }
        self.converge(partition, &view, &mut copy, progress).await?;
        let held = partition.freeze(&view).ok_or(MoveError::Changed)?;
        self.catch_up(partition, &view, &mut copy, progress, Pace::Unthrottled).await?;
        let latest = partition.move_source().ok_or(MoveError::Offline)?;
        let end = copy.log_end_offset();
        for epoch in latest.epochs.iter().filter(|epoch| epoch.start_offset >= end) {
            copy.assign_epoch(epoch.leader_epoch, epoch.start_offset).await?;
        }
        if latest.log_start_offset > copy.log_start_offset() {
            copy.set_log_start_offset(latest.log_start_offset)?;
        }
        copy.set_repairing(latest.is_repairing)?;
        copy.set_origin(latest.origin)?;
        copy.close()?.await?;
        drop(copy);
        self.swap_in(partition, to, name, &latest, held).await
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
        let (from, final_name) = (partition.directory(), partition.directory_name());
        let disk = self.directories[to].disk.clone();
        self.remove_checkpoints(to, partition.topic(), partition.id().partition).await?;
        let io = |error| LogError::Malformed { path: final_name.clone(), reason: format!("rename failed: {error}") };
        disk.rename(name, &final_name).map_err(io)?;
        disk.sync_directory("").await.map_err(io)?;
        let start_state = (RecoveryMode::Clean, view.log_start_offset);
        let opened = Log::open_from(&disk, &final_name, view.config.clone(), start_state, wall_now()).await;
        let switched = opened.map(|copy| partition.replace_log(copy, to, &held));
        drop(held);
        match switched {
            Ok(Ok(old)) => {
                reachable!("a replica moved to another directory");
                tracing::info!(partition = %partition.id(), topic = %partition.topic(), to = %disk.root(), "replica moved to another log directory");
                self.checkpoint_log_starts(to).await;
                self.delete_log(from, &old);
                Ok(())
            }
            Ok(Err(copy)) => {
                self.delete_log(to, &copy);
                Err(MoveError::Changed)
            }
            Err(error) => {
                self.quarantine(to, &final_name);
                Err(error.into())
            }
        }
    }

    /// Copies and flushes the future log, until so little arrives meanwhile that producers can wait for the rest.
    async fn converge(
        &self,
        partition: &Arc<Partition>,
        view: &MoveSource,
        copy: &mut Log,
        progress: &MoveProgress,
    ) -> Result<(), MoveError> {
        loop {
            let last = partition.status().log_end_offset.plus(-1);
            let size = partition.size_from(last);
            self.catch_up(partition, view, copy, progress, Pace::Throttled).await?;
            copy.flush().await?;
            if partition.size_from(last).saturating_sub(size) <= FROZEN_BYTES_MAX {
                return Ok(());
            }
        }
    }

    /// Copies up to the log end offset at the time of the call: under load the copy would never reach a later one.
    /// Skips the records that retention or DeleteRecords removes before they are copied.
    async fn catch_up(
        &self,
        partition: &Arc<Partition>,
        view: &MoveSource,
        copy: &mut Log,
        progress: &MoveProgress,
        pace: Pace,
    ) -> Result<(), MoveError> {
        let target = partition.status().log_end_offset;
        while copy.log_end_offset() < target {
            progress.check(partition)?;
            while pace == Pace::Throttled && self.context.throttles.moves.is_exceeded(monotonic_now()) {
                progress.check(partition)?;
                time::sleep(POLL_INTERVAL).await;
            }
            let from = copy.log_end_offset().max(partition.status().log_start_offset);
            let from = mutated!("deletion-aborts-move", from, copy.log_end_offset().max(view.log_start_offset));
            let is_overtaken = || mutated!("deletion-aborts-move", partition.status().log_start_offset > from, false);
            let (start, bytes) = match read_chunk(partition, view, from).await {
                Err(_) if is_overtaken() => continue,
                chunk => chunk?,
            };
            if copy.log_end_offset() < start {
                copy.truncate_fully_with_producers(partition.producers_below(start))?.await?;
            }
            if bytes.is_empty() {
                break;
            }
            copy.append_as_follower(&bytes)?;
            copy.release_transactions(partition.status().high_watermark);
            self.context.throttles.moves.record(bytes.len() as u64, monotonic_now());
            progress.record(copy);
        }
        progress.record(copy);
        Ok(())
    }

    /// Deletes an unfinished future log.
    async fn discard(&self, number: usize, name: &str) {
        let (disk, name) = (self.directories[number].disk.clone(), name.to_owned());
        let removed = disk.clone().blocking(DiskWork::Maintenance, move || directory::remove(&disk, &name)).await;
        if !matches!(removed, Ok(Ok(()))) {
            tracing::warn!(result = ?removed, "failed to delete unfinished future log");
        }
    }

    /// Restarts the moves that the last shutdown or crash interrupted, for the replicas that this broker still hosts.
    pub(super) fn resume_moves(self: &Arc<Self>, image: &Image) {
        let interrupted = std::mem::take(&mut self.moves.lock().interrupted);
        for (topic, partition, to) in interrupted {
            let Some(topic) = image.topic_by_name(&topic) else { continue };
            let Some(replica) = self.get(TopicPartition { topic_id: topic.id, partition }) else { continue };
            self.start_move(replica, to);
        }
    }
}
