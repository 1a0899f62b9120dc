//! Moving replicas between the log directories of this broker (KIP-113), and telling the controller where each one is
//! (KIP-858).
//!
//! ```text
//!  a copy beside the log -> the controller knows -> the log stands still -> the rest -> the copy is the log
//! ```
//!
//! A move that a restart interrupts begins anew: an unfinished copy says where it was to go. It never decides what may be
//! appended: [`crate::partition::moving`] does.

use super::{HostedPartition, ReplicaManager};
use crate::partition::Partition;
use crate::partition::context::{DirAssignment, monotonic_now, wall_now};
use crate::partition::moving::{FreezeGuard, MoveSource};
use metadata::image::Image;
use protocol::error_code::ErrorCode;
use protocol::ids::{Offset, PartitionIndex, TopicPartition};
use runtime::disk::DiskWork;
use runtime::{rand, reachable, sometimes, task, time};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;
use storage::{AppendError, Log, LogError, ReadError, RecoveryMode, directory};

/// Bytes that are copied at once.
const CHUNK_BYTES: usize = 1 << 20;
/// How long to wait before looking again: at a throttle that is used up, or at metadata that has not come.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A replica on its way to another directory.
pub(super) struct ReplicaMove {
    to: usize,
    progress: Arc<MoveProgress>,
}

/// How far a copy is.
#[derive(Debug, Default)]
pub struct MoveProgress {
    end_offset: AtomicI64,
    bytes: AtomicU64,
    cancelled: AtomicBool,
}

/// A copy that is under way, for whoever describes the directories.
#[derive(Clone, Debug)]
pub struct FutureReplica {
    /// The topic's name.
    pub topic: Arc<str>,
    /// Which of its partitions.
    pub partition: PartitionIndex,
    /// One past the last record that was copied.
    pub end_offset: Offset,
    /// Bytes that were copied.
    pub size: u64,
    /// How many offsets the copy is behind.
    pub lag: i64,
}

/// Why a copy did not become the log.
#[derive(Debug, thiserror::Error)]
enum MoveError {
    /// The log was cut, or its replica elected, since the copy began, or it lacks records that it may get again: it begins anew.
    #[error("the log changed")]
    Changed,
    #[error("the replica is offline")]
    Offline,
    #[error("it is to be elsewhere")]
    Cancelled,
    #[error("the log directory that it moves to has failed")]
    TargetFailed,
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Append(#[from] AppendError),
}

impl MoveError {
    /// Whether the disk to which the log is copied failed.
    fn is_target_disk_failure(&self) -> bool {
        let (Self::Log(error) | Self::Append(AppendError::Log(error))) = self else { return false };
        error.is_disk_failure() && !error.is_disk_full()
    }
}

/// Reports an error of the log that is copied, as a fetch does.
fn report_unreadable(partition: &Partition, view: &MoveSource, error: ReadError) -> MoveError {
    match &error {
        ReadError::Log(cause) if !partition.on_read_error(cause, view.generation) || cause.is_removed_file() => {
            MoveError::Changed
        }
        ReadError::Log(_) | ReadError::OutOfRange { .. } => MoveError::Read(error),
    }
}

impl MoveProgress {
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
    /// Brings a replica to the log directory at this path (`ReplicaManager.alterReplicaLogDirs`). A replica that is there
    /// already stays, and a move elsewhere is over; one that is not here yet will be created there.
    ///
    /// # Errors
    /// `LOG_DIR_NOT_FOUND`, `KAFKA_STORAGE_ERROR` where either directory failed, `REPLICA_NOT_AVAILABLE` for a replica that
    /// is not here yet.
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
        if partition.move_source().is_none() {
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
            return;
        }
        let progress = Arc::new(MoveProgress::default());
        task::spawn(self.clone().run_move(partition, to, progress.clone()));
        moves.in_progress.insert(tp, ReplicaMove { to, progress });
    }

    /// The copies that are on their way into a directory.
    pub fn future_replicas(&self, number: usize) -> Vec<FutureReplica> {
        let moving: Vec<(TopicPartition, Arc<MoveProgress>)> = {
            let moves = self.moves.lock();
            let into = moves.in_progress.iter().filter(|(_, ongoing)| ongoing.to == number);
            into.map(|(tp, ongoing)| (*tp, ongoing.progress.clone())).collect()
        };
        let describe = |(tp, progress): (TopicPartition, Arc<MoveProgress>)| {
            let partition = self.get(tp)?;
            let end_offset = Offset(progress.end_offset.load(Ordering::Relaxed));
            Some(FutureReplica {
                topic: partition.topic().clone(),
                partition: tp.partition,
                end_offset,
                size: progress.bytes.load(Ordering::Relaxed),
                lag: (partition.status().log_end_offset.0 - end_offset.0).max(0),
            })
        };
        moving.into_iter().filter_map(describe).collect()
    }

    /// Tells the controller where a replica is, if the metadata says otherwise.
    pub(super) fn correct_assignment(&self, image: &Image, partition: &Partition) {
        if self.assigned_directory(image, partition.id()) != Some(partition.directory()) {
            self.assign(partition.id(), partition.directory());
        }
    }

    fn assign(&self, partition: TopicPartition, number: usize) {
        reachable!("a broker tells the controller in which directory a replica is");
        // A receiver that is gone has stopped already.
        let _ = self.context.assignments.send(DirAssignment { partition, directory: self.directories[number].id });
    }

    fn assigned_directory(&self, image: &Image, tp: TopicPartition) -> Option<usize> {
        let assigned_directory = image.partition(tp)?.directory_of(self.context.local);
        self.directories.iter().position(|directory| directory.id == assigned_directory)
    }

    /// Copies until the copy has taken the log's place, or the replica or a directory is gone.
    async fn run_move(self: Arc<Self>, partition: Arc<Partition>, to: usize, progress: Arc<MoveProgress>) {
        loop {
            let name = directory::future_name(&partition.directory_name(), rand::uuid());
            match self.copy(&partition, to, &name, &progress).await {
                Ok(()) => break,
                Err(MoveError::Changed) => {
                    sometimes!(true, "a log changed while it was copied to another directory");
                    self.discard(to, &name).await;
                    time::sleep(POLL_INTERVAL).await;
                }
                // What is there says after the next start where the replica was to go.
                Err(MoveError::Offline) => break,
                Err(error) => {
                    tracing::warn!(partition = %partition.id(), %error, "a replica stays in its directory");
                    if error.is_target_disk_failure() {
                        self.fail_directory(to);
                    }
                    self.discard(to, &name).await;
                    // An assignment would overwrite the report that the replica is corrupt.
                    if !matches!(&error, MoveError::Read(ReadError::Log(cause)) if cause.is_corruption()) {
                        self.correct_assignment(&self.context.image.get(), &partition);
                    }
                    break;
                }
            }
        }
        let (mut moves, tp) = (self.moves.lock(), partition.id());
        if moves.in_progress.get(&tp).is_some_and(|ongoing| Arc::ptr_eq(&ongoing.progress, &progress)) {
            moves.in_progress.remove(&tp);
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
        let view = partition.move_source().ok_or(MoveError::Offline)?;
        let (disk, tp) = (self.directories[to].disk.clone(), partition.id());
        let mut copy = Log::create(&disk, name, tp.topic_id, tp.partition, view.config.clone(), wall_now()).await?;
        if view.has_gaps {
            copy.allow_gaps()?;
        }
        self.catch_up(partition, &view, &mut copy, progress).await?;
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
        self.catch_up(partition, &view, &mut copy, progress).await?;
        copy.flush().await?;
        let held = partition.freeze(&view).ok_or(MoveError::Changed)?;
        self.catch_up(partition, &view, &mut copy, progress).await?;
        let latest = partition.move_source().ok_or(MoveError::Offline)?;
        let end = copy.log_end_offset();
        for epoch in latest.epochs.iter().filter(|epoch| epoch.start_offset >= end) {
            copy.assign_epoch(epoch.leader_epoch, epoch.start_offset).await?;
        }
        if latest.log_start_offset > copy.log_start_offset() {
            copy.set_log_start_offset(latest.log_start_offset)?;
        }
        copy.close()?.await?;
        drop(copy);
        self.swap_in(partition, to, name, &latest, held).await
    }

    /// Gives the copy the log's name, and puts it in its place.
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
        let io =
            |error| LogError::Malformed { path: final_name.clone(), reason: format!("cannot be renamed: {error}") };
        disk.rename(name, &final_name).map_err(io)?;
        disk.sync_directory("").await.map_err(io)?;
        let start_state = (RecoveryMode::Clean, view.log_start_offset);
        let opened = Log::open_from(&disk, &final_name, view.config.clone(), start_state, wall_now()).await;
        let switched = opened.map(|copy| partition.replace_log(copy, to, &held));
        drop(held);
        match switched {
            Ok(Ok(old)) => {
                reachable!("a replica moved to another directory");
                tracing::info!(partition = %partition.id(), topic = %partition.topic(), to = %disk.root(), "a replica moved");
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

    /// Copies what is there now, no faster than `replica.alter.log.dirs.io.max.bytes.per.second`.
    async fn catch_up(
        &self,
        partition: &Arc<Partition>,
        view: &MoveSource,
        copy: &mut Log,
        progress: &MoveProgress,
    ) -> Result<(), MoveError> {
        loop {
            progress.check(partition)?;
            while self.context.throttles.moves.is_exceeded(monotonic_now()) {
                progress.check(partition)?;
                time::sleep(POLL_INTERVAL).await;
            }
            let from = copy.log_end_offset().max(view.log_start_offset);
            partition.prefetch(DiskWork::Maintenance, from..Offset(i64::MAX), CHUNK_BYTES).await;
            let chunk = partition.read_to_copy(from, view, CHUNK_BYTES);
            let chunk = chunk.map_err(|error| report_unreadable(partition, view, error))?.ok_or(MoveError::Changed)?;
            // Where offsets are missing the next batch may begin later than what was asked for.
            let start = chunk.base_offset.min(from);
            if copy.log_end_offset() < start {
                copy.truncate_fully_with_producers(partition.producers_below(start))?.await?;
            }
            if chunk.slice.is_empty() {
                progress.end_offset.store(copy.log_end_offset().0, Ordering::Relaxed);
                return Ok(());
            }
            let reading = move || chunk.check().map(|()| chunk.slice.read());
            let bytes = match partition.disk().blocking(DiskWork::Maintenance, reading).await {
                Ok(Ok(read)) => read,
                Ok(Err(error)) => return Err(report_unreadable(partition, view, ReadError::Log(error))),
                Err(error) => Err(error),
            };
            let bytes = bytes.map_err(|error| LogError::Malformed {
                path: partition.directory_name(),
                reason: format!("cannot be read: {error}"),
            })?;
            copy.append_as_follower(&bytes)?;
            self.context.throttles.moves.record(bytes.len() as u64, monotonic_now());
            progress.end_offset.store(copy.log_end_offset().0, Ordering::Relaxed);
            progress.bytes.store(copy.size(), Ordering::Relaxed);
        }
    }

    /// Removes an unfinished copy.
    async fn discard(&self, number: usize, name: &str) {
        let (disk, name) = (self.directories[number].disk.clone(), name.to_owned());
        let removed = disk.clone().blocking(DiskWork::Maintenance, move || directory::remove(&disk, &name)).await;
        if !matches!(removed, Ok(Ok(()))) {
            tracing::warn!(?removed, "an unfinished copy of a log is not removed");
        }
    }

    /// The topic is here again after a start: what was moving goes on moving.
    pub(super) fn resume_moves(self: &Arc<Self>, image: &Image) {
        let interrupted = std::mem::take(&mut self.moves.lock().interrupted);
        for (topic, partition, to) in interrupted {
            let Some(topic) = image.topic_by_name(&topic) else { continue };
            let tp = TopicPartition { topic_id: topic.id, partition };
            let replica = match self.replicas.lock().hosted.get(&tp) {
                Some(HostedPartition::Online(partition)) => partition.clone(),
                Some(HostedPartition::Creating(_)) | None => continue,
            };
            self.start_move(replica, to);
        }
    }
}
