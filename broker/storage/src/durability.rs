//! Flush state of one log: its recovery point, and the tasks that fsync it.
//!
//! A [`SyncTask`] is created under the partition's lock and awaited outside it, while appends continue. The state that
//! the log and its tasks share is kept here, behind a separate, briefly held lock. A task that has started runs to
//! completion even if its caller stops waiting. If it fails, the log goes offline: an fsync is never retried.

mod tags;

use crate::{error::LogError, event::LogEvent, leader_epochs::LeaderEpochs};
use collections::SortedMap;
use protocol::ids::{Offset, TopicPartition, WallMillis};
use runtime::{
    disk::{Disk, DiskWork, File},
    mutant,
    sync::{AsyncMutex, Lock, LockRank, Notify},
    task,
};
use std::{
    fmt,
    future::Future,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};
use tags::JournalUse;

/// The checkpoint file that stores a log's [`LeaderEpochs`].
pub(crate) const EPOCHS_FILE: &str = "leader-epoch-checkpoint";

/// A pending fsync that owns the files it needs. It starts when it is first awaited, and then runs to completion in its
/// own task even if the caller stops waiting: the kernel reports a write error only once, so a retry could succeed
/// although data was dropped.
#[must_use = "nothing is durable until it is awaited"]
pub struct SyncTask(Option<Work>);

type Work = Pin<Box<dyn Future<Output = Result<(), LogError>> + Send>>;

impl SyncTask {
    /// Returns a task that is already complete.
    pub fn done() -> Self {
        Self(None)
    }

    /// Whether the task has no work to do.
    pub fn is_done(&self) -> bool {
        self.0.is_none()
    }
}

impl Future for SyncTask {
    type Output = Result<(), LogError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.as_mut().map_or(Poll::Ready(Ok(())), |work| work.as_mut().poll(context))
    }
}

impl fmt::Debug for SyncTask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SyncTask").field("done", &self.is_done()).finish()
    }
}

/// The data that one task must make durable.
#[derive(Default)]
pub(crate) struct SyncPlan {
    /// The files to fsync.
    pub files: Vec<File>,
    /// Whether to fsync the auxiliary files registered with [`Durability::register_aux_file`] too.
    pub aux_files: bool,
    /// Whether to write the leader epoch checkpoint, if it has changed.
    pub epochs: bool,
    /// Whether to fsync the directory, if its entries have changed.
    pub dir: bool,
    /// The recovery point once the task has succeeded.
    pub target: Option<Offset>,
    /// Whether this is the log's final task, which waits for all others and fails if any of them failed.
    pub is_last: bool,
    /// Whether the log stays online if there is no space for the leader epochs: their old file is intact, and they stay
    /// pending. The task then fails, but only after it has made everything else durable.
    pub tolerates_full_disk: bool,
}

/// The flush state that a log shares with its sync tasks.
pub(crate) struct Durability {
    disk: Disk,
    directory: String,
    partition: TopicPartition,
    offline: AtomicBool,
    /// Whether the log is offline because a write or an fsync failed.
    failed: AtomicBool,
    /// Whether appends are blocked until a truncation or a change of the directory is durable. Every task completes that.
    sync_pending: AtomicBool,
    state: Lock<FlushState>,
    /// Held while the leader epoch checkpoint is replaced, because concurrent writers would share one temporary file.
    writing_epochs: AsyncMutex<()>,
    /// Held while a task unblocks appends, so that no other one truncates the file after the next append.
    unblocking: AsyncMutex<()>,
    task_ended: Notify,
}

#[derive(Default)]
struct FlushState {
    /// The number of tasks that are running.
    running_tasks: usize,
    recovery_point: Offset,
    /// The highest recovery point that the checkpoint file may contain.
    recovery_point_max: Offset,
    /// The target offsets of the tasks in flight. A truncation lowers them.
    running: SortedMap<u64, Offset>,
    last_task_id: u64,
    epochs: String,
    epochs_changed: u64,
    epochs_durable: u64,
    dir_changed: u64,
    dir_durable: u64,
    /// The directory change that must be durable before the next append.
    barrier: u64,
    /// The file and its new length, while a truncation is not durable. A later truncation includes the earlier one.
    truncation: Option<(File, u64)>,
    /// The number of truncations so far.
    truncations: u64,
    /// The auxiliary files that have not been fsynced yet.
    aux_files: Vec<AuxFile>,
    aux_registered: u64,
    /// The time at which the last task with a target offset was created.
    flushed_at: WallMillis,
    journal: JournalUse,
}

impl FlushState {
    /// Notes the target offset of a new task, and returns the task's id.
    fn register(&mut self, target: Offset) -> u64 {
        self.last_task_id += 1;
        self.running.insert(self.last_task_id, target);
        self.last_task_id
    }
}

/// An auxiliary file that is written once: an index of a closed segment, or a producer snapshot.
struct AuxFile {
    /// The file's registration number, counted from one.
    number: u64,
    /// The file is needed only while the log end offset is at least this.
    min_end_offset: Offset,
    file: File,
}

impl Durability {
    /// Creates the state of a newly opened log. `recovery_point` is the value that the checkpoint file may contain, and
    /// `epochs` is the content of the leader epoch checkpoint.
    pub fn new(
        disk: &Disk,
        directory: &str,
        partition: TopicPartition,
        recovery_point: Offset,
        log_end_offset: Offset,
        epochs: &LeaderEpochs,
    ) -> Arc<Self> {
        let state = FlushState {
            recovery_point: recovery_point.min(log_end_offset),
            recovery_point_max: recovery_point,
            epochs: epochs.encode(),
            flushed_at: WallMillis(runtime::time::wall_now()),
            ..FlushState::default()
        };
        Arc::new(Self {
            disk: disk.clone(),
            directory: directory.to_owned(),
            partition,
            offline: AtomicBool::new(false),
            failed: AtomicBool::new(false),
            sync_pending: AtomicBool::new(false),
            state: Lock::new(LockRank::Durability, state),
            writing_epochs: AsyncMutex::new(()),
            unblocking: AsyncMutex::new(()),
            task_ended: Notify::new(),
        })
    }

    /// Fails with `Offline` once a write or an fsync has failed.
    #[mutant("append-after-failure", self.is_offline() => false)]
    pub fn check_online(&self) -> Result<(), LogError> {
        if self.is_offline() { Err(LogError::Offline { directory: self.directory.clone() }) } else { Ok(()) }
    }

    pub fn is_offline(&self) -> bool {
        self.offline.load(Ordering::Acquire)
    }

    /// Takes the log offline after a failed write or fsync: the on-disk state is unknown, and a retry would not reveal
    /// it. Some of the records in flight, up to `writing`, may be in the log when it is reopened.
    pub fn fail(&self, error: &LogError, writing: Offset) {
        self.failed.store(true, Ordering::Release);
        if self.offline.swap(true, Ordering::AcqRel) {
            return;
        }
        tracing::error!(directory = self.directory, %error, "log is offline after an I/O error");
        let partition = self.partition;
        crate::event::emit(&self.disk, &self.directory, || LogEvent::Failed { partition, writing });
    }

    /// Takes the log offline without an error, because it is being discarded.
    pub fn go_offline(&self) {
        self.offline.store(true, Ordering::Release);
        self.on_discarded();
    }

    /// Fails while a truncation or a change of the directory is not yet durable.
    pub fn check_no_sync_pending(&self) -> Result<(), LogError> {
        if self.sync_pending.load(Ordering::Acquire) {
            Err(LogError::SyncPending { directory: self.directory.clone() })
        } else {
            Ok(())
        }
    }

    /// Returns the offset below which the segments are synced, with their indexes, snapshots and leader epochs.
    pub fn recovery_point(&self) -> Offset {
        self.state.lock().recovery_point
    }

    pub fn recovery_point_max(&self) -> Offset {
        self.state.lock().recovery_point_max
    }

    pub fn flushed_at(&self) -> WallMillis {
        self.state.lock().flushed_at
    }

    /// Records that the checkpoint file now contains the recovery point `stored`.
    pub fn recovery_point_stored(&self, stored: Offset) {
        let state = &mut *self.state.lock();
        state.recovery_point_max = stored.max(state.recovery_point);
    }

    /// Lowers the recovery point after a truncation.
    pub fn truncated(&self, to: Offset) {
        let state = &mut *self.state.lock();
        state.recovery_point = state.recovery_point.min(to);
        state.journal.durable_offset = state.journal.durable_offset.min(to);
        // The tasks in flight started before the truncation.
        for target in state.running.values_mut() {
            *target = (*target).min(to);
        }
    }

    /// Resets the state after a full truncation. The new start offset `at` may be higher than the old end.
    pub fn truncated_fully(&self, at: Offset) {
        let state = &mut *self.state.lock();
        state.running.clear();
        state.aux_files.clear();
        state.journal.durable_offset = Offset::ZERO;
        // A power loss may still restore the old log.
        state.recovery_point = state.recovery_point.min(at);
    }

    /// Schedules the changed leader epochs to be checkpointed.
    pub fn set_epochs(&self, epochs: &LeaderEpochs) {
        let state = &mut *self.state.lock();
        state.epochs = epochs.encode();
        state.epochs_changed += 1;
    }

    /// Registers a completely written auxiliary file. Flushes include it until one succeeds. A log that ends below
    /// `min_end_offset` does not need it.
    pub fn register_aux_file(&self, min_end_offset: Offset, file: File) {
        let state = &mut *self.state.lock();
        state.aux_registered += 1;
        state.aux_files.push(AuxFile { number: state.aux_registered, min_end_offset, file });
    }

    /// Whether an index or a producer snapshot below the recovery point is waiting for a flush.
    pub fn has_aux_files_below_recovery_point(&self) -> bool {
        let state = self.state.lock();
        state.aux_files.iter().any(|aux| Offset::ZERO < aux.min_end_offset && aux.min_end_offset < state.recovery_point)
    }

    /// Drops the auxiliary files that a log ending at `end` does not need.
    pub fn drop_aux_files_above(&self, end: Offset) {
        self.state.lock().aux_files.retain(|aux| aux.min_end_offset <= end);
    }

    /// Records that files were created or deleted, so the directory needs an fsync.
    pub fn dir_changed(&self) {
        self.state.lock().dir_changed += 1;
    }

    /// Records a change of the directory that a crash must not undo, and blocks appends until it is durable.
    pub fn block_until_dir_synced(&self) {
        let state = &mut *self.state.lock();
        state.dir_changed += 1;
        state.barrier = state.dir_changed;
        self.sync_pending.store(true, Ordering::Release);
    }

    /// Blocks appends until a task has durably truncated `file` to `length` bytes.
    pub fn block_until_truncated(&self, file: File, length: u64) {
        let state = &mut *self.state.lock();
        state.truncation = Some((file, length));
        state.truncations += 1;
        self.sync_pending.store(true, Ordering::Release);
    }

    /// Whether a crash could undo the last truncation.
    pub fn has_unsynced_truncation(&self) -> bool {
        self.state.lock().truncation.is_some()
    }

    /// Creates a task for `plan`. Its fsyncs cover all data written so far.
    pub fn task(self: &Arc<Self>, plan: SyncPlan) -> SyncTask {
        let SyncPlan { mut files, aux_files, epochs, dir, target, is_last, tolerates_full_disk } = plan;
        let (epochs, dir, running, aux_files) = {
            let state = &mut *self.state.lock();
            if aux_files {
                files.extend(state.aux_files.iter().map(|aux| aux.file.clone()));
            }
            let aux_files = if aux_files { state.aux_registered } else { 0 };
            if target.is_some() {
                state.flushed_at = WallMillis(runtime::time::wall_now());
            }
            let target = target.filter(|target| *target > state.recovery_point);
            let running = target.map(|target| state.register(target));
            let dir = (dir && state.dir_durable < state.dir_changed).then_some(state.dir_changed);
            (epochs && state.epochs_durable < state.epochs_changed, dir, running, aux_files)
        };
        let is_blocked = self.sync_pending.load(Ordering::Acquire) || self.state.lock().journal.has_stale_tags();
        if files.is_empty() && !epochs && dir.is_none() && running.is_none() && !is_last && !is_blocked {
            return SyncTask::done();
        }
        let syncs: Vec<_> = files.iter().map(File::sync).collect();
        let guard = TaskGuard { shared: self.clone(), running };
        let work = async move {
            let done = match guard.shared.execute(syncs, epochs, dir, tolerates_full_disk).await {
                Ok(Some(tolerated)) => return Err(tolerated),
                Ok(None) => Ok(()),
                Err(error) => Err(error),
            };
            if is_last {
                guard.shared.wait_for_tasks(1).await;
            }
            guard.shared.end(guard.running, aux_files, done)
        };
        SyncTask(Some(Box::pin(self.clone().run(Box::pin(work)))))
    }

    /// Runs `work` in a task of its own.
    async fn run(self: Arc<Self>, work: Work) -> Result<(), LogError> {
        self.state.lock().running_tasks += 1;
        let running = task::spawn("storage-sync", async move {
            let done = work.await;
            self.state.lock().running_tasks -= 1;
            self.task_ended.notify_waiters();
            done
        });
        running.await.map_err(|error| LogError::io("sync", "a log", std::io::Error::other(error)))?
    }

    /// Whether a sync task is running.
    pub fn is_busy(&self) -> bool {
        self.state.lock().running_tasks > 0
    }

    /// Waits until at most `max_running` tasks are running.
    pub async fn wait_for_tasks(&self, max_running: usize) {
        loop {
            let ended = self.task_ended.notified();
            if self.state.lock().running_tasks <= max_running {
                return;
            }
            ended.await;
        }
    }

    /// Returns the error of the leader epochs if the disk is too full for them, and the task `tolerates_full_disk`.
    async fn execute(
        &self,
        syncs: Vec<impl Future<Output = std::io::Result<()>>>,
        epochs: bool,
        dir_version: Option<u64>,
        tolerates_full_disk: bool,
    ) -> Result<Option<LogError>, LogError> {
        self.check_online()?;
        // Write the leader epochs first, because recovery does not rebuild them below the recovery point.
        let written = if epochs { self.write_epochs().await } else { Ok(()) };
        let tolerated = match written {
            Ok(()) => None,
            Err(error) if tolerates_full_disk && error.is_disk_full() => Some(error),
            Err(error) => return Err(error),
        };
        for sync in syncs {
            sync.await.map_err(|error| LogError::io("sync", &self.directory, error))?;
        }
        if !self.sync_pending.load(Ordering::Acquire) {
            self.remove_stale_tags().await?;
        }
        if let Some(dir_version) = dir_version {
            self.sync_dir(dir_version).await?;
        }
        while self.sync_pending.load(Ordering::Acquire) {
            self.unblock_appends().await?;
        }
        Ok(tolerated)
    }

    async fn write_epochs(&self) -> Result<(), LogError> {
        let _writing = self.writing_epochs.lock().await;
        let (contents, changed, durable, dir_version) = {
            let state = self.state.lock();
            (state.epochs.clone(), state.epochs_changed, state.epochs_durable, state.dir_changed)
        };
        if durable >= changed {
            return Ok(()); // a concurrent task has written them
        }
        let path = format!("{}/{EPOCHS_FILE}", self.directory);
        let written = self.disk.write_atomically(&path, contents.as_bytes()).await;
        written.map_err(|error| LogError::io("write", path, error))?;
        {
            let state = &mut *self.state.lock();
            state.epochs_durable = state.epochs_durable.max(changed);
        }
        // The atomic write also fsynced the directory.
        self.on_dir_synced(dir_version);
        Ok(())
    }

    async fn sync_dir(&self, dir_version: u64) -> Result<(), LogError> {
        if self.state.lock().dir_durable >= dir_version {
            return Ok(());
        }
        let synced = self.disk.sync_directory(&self.directory).await;
        synced.map_err(|error| LogError::io("sync", &self.directory, error))?;
        self.on_dir_synced(dir_version);
        Ok(())
    }

    /// Records that the directory is durable up to this change.
    fn on_dir_synced(&self, dir_version: u64) {
        let state = &mut *self.state.lock();
        state.dir_durable = state.dir_durable.max(dir_version);
    }

    /// Makes durable what appends wait for, and unblocks them unless they have been blocked again meanwhile.
    async fn unblock_appends(&self) -> Result<(), LogError> {
        let _unblocking = self.unblocking.lock().await;
        self.check_online()?;
        let (barrier, truncation, truncations) = {
            let state = self.state.lock();
            (state.barrier, state.truncation.clone(), state.truncations)
        };
        // The directory comes first, or a crash could leave the truncated file followed by the deleted segments.
        self.sync_dir(barrier).await?;
        self.remove_stale_tags().await?;
        if let Some((file, length)) = &truncation {
            self.truncate_file(file, *length).await?;
        }
        self.check_online()?;
        {
            let state = &mut *self.state.lock();
            if state.barrier > barrier || state.truncations > truncations {
                return Ok(());
            }
            state.truncation = None;
            self.sync_pending.store(false, Ordering::Release);
        }
        if truncation.is_some() {
            let partition = self.partition;
            crate::event::emit(&self.disk, &self.directory, || LogEvent::TruncationSynced { partition });
        }
        Ok(())
    }

    /// Truncates and syncs a file, unless a later truncation has deleted it.
    #[mutant("truncation-is-not-synced", exists => false)]
    async fn truncate_file(&self, file: &File, length: u64) -> Result<(), LogError> {
        let own = file.clone();
        let truncate = move || if own.len()? > length { own.truncate(length) } else { Ok(()) };
        let truncated = self.disk.blocking(DiskWork::Sync, truncate).await.flatten();
        let exists = match truncated.map_err(|error| LogError::io("truncate", &self.directory, error)) {
            Ok(()) => true,
            Err(error) if error.is_removed_file() => false,
            Err(error) => return Err(error),
        };
        if exists {
            file.sync().await.map_err(|error| LogError::io("sync", &self.directory, error))?;
        }
        Ok(())
    }

    /// Returns the result of a task. It fails if a concurrent one failed: the kernel reports a write error only to the
    /// first caller, and the dropped pages may have been this task's.
    #[mutant("failed-sync-is-ignored", is_discarded => is_discarded || done.is_err())]
    fn result_of_task(&self, done: Result<(), LogError>) -> Result<(), LogError> {
        let has_failed = self.failed.load(Ordering::Acquire);
        // Errors on a discarded log are ignored, because its directory may have been renamed.
        let is_discarded = self.is_offline() && !has_failed;
        let done = if is_discarded { Ok(()) } else { done };
        if done.is_ok() && has_failed { Err(LogError::Offline { directory: self.directory.clone() }) } else { done }
    }

    /// Completes a task that also fsynced the auxiliary files numbered up to `aux_count`.
    fn end(&self, running: Option<u64>, aux_count: u64, done: Result<(), LogError>) -> Result<(), LogError> {
        let done = self.result_of_task(done);
        let target = {
            let state = &mut *self.state.lock();
            if done.is_ok() {
                state.aux_files.retain(|aux| aux.number > aux_count);
            }
            let target = running.and_then(|running| state.running.remove(&running));
            if let (Ok(()), Some(target)) = (&done, target) {
                state.recovery_point = state.recovery_point.max(target);
                state.recovery_point_max = state.recovery_point_max.max(target);
            }
            target
        };
        match (&done, target) {
            (Ok(()), Some(up_to)) if !self.is_offline() => {
                let partition = self.partition;
                crate::event::emit(&self.disk, &self.directory, || LogEvent::Synced { partition, up_to });
            }
            (Ok(()), _) => {}
            (Err(error), _) => self.fail(error, Offset::ZERO),
        }
        done
    }
}

/// A guard that removes a task's target offset from the state when the task is dropped.
struct TaskGuard {
    shared: Arc<Durability>,
    running: Option<u64>,
}

impl Drop for TaskGuard {
    fn drop(&mut self) {
        if let Some(running) = self.running {
            self.shared.state.lock().running.remove(&running);
        }
    }
}

impl fmt::Debug for Durability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Durability").field("directory", &self.directory).field("offline", &self.is_offline()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::{PartitionIndex, TopicId};
    use runtime::{
        disk::OpenMode,
        simulation::{self, SimOptions, disk::DiskFaults},
    };

    #[test]
    fn aux_file_stays_pending_until_later_flush_succeeds() {
        let run = simulation::run(1, SimOptions::default(), || async {
            let device = simulation::disk::SimDisk::new(1);
            let disk = Disk::simulated(device.clone());
            let partition =
                TopicPartition { topic_id: TopicId(uuid::Uuid::from_u128(1)), partition: PartitionIndex(0) };
            let epochs = LeaderEpochs::default();
            let shared = Durability::new(&disk, "", partition, Offset::ZERO, Offset::ZERO, &epochs);
            let write = |name: &str| {
                let file = disk.open(name, OpenMode::CreateNew).expect("the disk has no faults");
                file.append(b"index").expect("the disk has no faults");
                file
            };
            let flush = || shared.task(SyncPlan { aux_files: true, target: Some(Offset(9)), ..SyncPlan::default() });
            shared.register_aux_file(Offset(3), write("first"));
            let in_flight = flush();
            shared.register_aux_file(Offset(5), write("second"));
            assert_eq!(shared.state.lock().aux_files.len(), 2, "no file is synced yet");
            in_flight.await.expect("the disk has no faults");
            assert_eq!(shared.state.lock().aux_files.len(), 1, "the second file was written after the flush began");
            device.set_faults(DiskFaults { sync_error: 1000, ..DiskFaults::default() });
            let failed = shared.task(SyncPlan { aux_files: true, target: Some(Offset(12)), ..SyncPlan::default() });
            assert!(failed.await.is_err());
            assert_eq!(shared.state.lock().aux_files.len(), 1, "a failed flush leaves the file pending");
            assert!(shared.is_offline());
        });
        run.result.expect("the simulation succeeds");
    }

    #[test]
    fn flush_fails_when_concurrent_flush_failed() {
        let run = simulation::run(1, SimOptions::default(), || async {
            let device = simulation::disk::SimDisk::new(1);
            let disk = Disk::simulated(device.clone());
            let partition =
                TopicPartition { topic_id: TopicId(uuid::Uuid::from_u128(1)), partition: PartitionIndex(0) };
            let epochs = LeaderEpochs::default();
            let shared = Durability::new(&disk, "", partition, Offset::ZERO, Offset::ZERO, &epochs);
            let concurrent = shared.task(SyncPlan { target: Some(Offset(9)), ..SyncPlan::default() });
            let file = disk.open("first", OpenMode::CreateNew).expect("the disk has no faults");
            file.append(b"index").expect("the disk has no faults");
            shared.register_aux_file(Offset(3), file);
            device.set_faults(DiskFaults { sync_error: 1000, ..DiskFaults::default() });
            let failed = shared.task(SyncPlan { aux_files: true, target: Some(Offset(12)), ..SyncPlan::default() });
            assert!(failed.await.is_err());
            device.set_faults(DiskFaults::default());
            assert!(concurrent.await.is_err());
            assert_eq!(shared.recovery_point(), Offset::ZERO);
        });
        run.result.expect("the simulation succeeds");
    }
}
