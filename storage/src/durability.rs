//! What of one log is on the device, and the tasks that bring it there.
//!
//! A [`SyncTask`] is made under the partition's lock and awaited outside it; meanwhile the log goes on. What both sides must
//! agree on lies here, behind a lock of its own that is held for a few instructions.

use crate::{error::LogError, event::LogEvent, leader_epochs::LeaderEpochs};
use protocol::ids::{Offset, TopicPartition, WallMillis};
use runtime::{
    disk::{Disk, File},
    sync::{AsyncMutex, Lock, Notify},
    task::{self, JoinHandle},
};
use std::{
    collections::BTreeMap,
    fmt,
    future::Future,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

/// The file that holds a log's [`LeaderEpochs`].
pub(crate) const EPOCHS_FILE: &str = "leader-epoch-checkpoint";

/// The rank of the lock below: a partition's lock may be held, nothing is taken inside.
const RANK: u8 = 200;

/// Work that waits for the device. It owns what it needs. Nothing is durable before it is awaited; once it is, it runs in a task of
/// its own, and comes to its end whether or not somebody still waits: the system tells of an error once, and whoever tries again
/// would take what was dropped for written.
#[must_use = "nothing is durable until it is awaited"]
pub struct SyncTask {
    shared: Option<Arc<Durability>>,
    work: Work,
}

enum Work {
    Done,
    Waiting(Pin<Box<dyn Future<Output = Result<(), LogError>> + Send>>),
    Running(JoinHandle<Result<(), LogError>>),
}

impl SyncTask {
    /// Nothing to wait for.
    pub(crate) fn done() -> Self {
        Self { shared: None, work: Work::Done }
    }

    /// Whether there is nothing to wait for.
    pub fn is_done(&self) -> bool {
        matches!(self.work, Work::Done)
    }

    /// Begins, unless it has begun.
    fn start(&mut self) -> Option<&mut JoinHandle<Result<(), LogError>>> {
        if let (Work::Waiting(_), Some(shared)) = (&self.work, &self.shared)
            && let Work::Waiting(work) = std::mem::replace(&mut self.work, Work::Done)
        {
            shared.state.lock().running_tasks += 1;
            let shared = shared.clone();
            self.work = Work::Running(task::spawn(async move {
                let done = work.await;
                shared.state.lock().running_tasks -= 1;
                shared.task_ended.notify_waiters();
                done
            }));
        }
        match &mut self.work {
            Work::Running(running) => Some(running),
            Work::Done | Work::Waiting(_) => None,
        }
    }
}

impl Future for SyncTask {
    type Output = Result<(), LogError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        // S43 of the bug zoo: whoever gives up waiting ends the sync, and nobody hears of its error.
        if runtime::mutant!("S43")
            && let Work::Waiting(work) = &mut self.work
        {
            return work.as_mut().poll(context);
        }
        let Some(running) = self.start() else { return Poll::Ready(Ok(())) };
        let ended = std::task::ready!(Pin::new(running).poll(context));
        Poll::Ready(ended.unwrap_or_else(|error| Err(LogError::io("sync", "a log", std::io::Error::other(error)))))
    }
}

impl fmt::Debug for SyncTask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SyncTask").field("done", &self.is_done()).finish()
    }
}

/// What one task has to bring to the device.
#[derive(Default)]
pub(crate) struct SyncPlan {
    /// These files' bytes.
    pub files: Vec<File>,
    /// And those of the files that [`Durability::to_sync`] was told of.
    pub aux_files: bool,
    /// The leader epochs, if they have changed.
    pub epochs: bool,
    /// The directory's names, if they have changed.
    pub dir: bool,
    /// Then everything below this offset is durable.
    pub target: Option<Offset>,
    /// Whether nothing is written afterwards: then it ends after all others, and fails if one of them did.
    pub is_last: bool,
    /// Whether the log stays online if there is no space for the leader epochs: their old file is intact, and they stay pending.
    pub tolerates_full_disk: bool,
}

/// Shared by a log and its tasks.
pub(crate) struct Durability {
    disk: Disk,
    directory: String,
    partition: TopicPartition,
    offline: AtomicBool,
    /// Whether it is so because a write or a sync failed.
    failed: AtomicBool,
    /// Whether a removal of files, or a cut that waits for it, is not durable.
    sync_pending: AtomicBool,
    state: Lock<FlushState>,
    /// Held while the epochs' file is replaced: two at once would share one temporary file.
    writing_epochs: AsyncMutex<()>,
    task_ended: Notify,
}

struct FlushState {
    /// How many tasks are being carried out.
    running_tasks: usize,
    recovery_point: Offset,
    /// The highest recovery point that a checkpoint file may hold.
    recovery_point_max: Offset,
    /// The targets of tasks that are under way, lowered by truncations.
    running: BTreeMap<u64, Offset>,
    last_task_id: u64,
    epochs: String,
    epochs_changed: u64,
    epochs_durable: u64,
    dir_changed: u64,
    dir_durable: u64,
    /// The change of names that must be durable before anything is appended.
    barrier: u64,
    /// Files to be cut, each when a change of names is durable.
    truncations: Vec<(u64, File, u64)>,
    /// Files other than the segments' that are to be synced, until they are.
    aux_files: Vec<AuxFile>,
    aux_registered: u64,
    /// When a task with a target was last begun.
    flushed_at: WallMillis,
}

/// A file beside the segments that was written once: an index of a closed segment, a snapshot of the producers.
struct AuxFile {
    /// Which of those that were ever noted, counted from one.
    number: u64,
    /// The offset below which the log must reach for it to be of use.
    min_end_offset: Offset,
    file: File,
}

impl Durability {
    /// For a log that was just opened: `recovery_point` is what the checkpoint file may hold, and `epochs` is what the
    /// epochs' file holds.
    pub fn new(
        disk: &Disk,
        directory: &str,
        partition: TopicPartition,
        recovery_point: Offset,
        log_end_offset: Offset,
        epochs: &LeaderEpochs,
    ) -> Arc<Self> {
        let state = FlushState {
            running_tasks: 0,
            recovery_point: recovery_point.min(log_end_offset),
            recovery_point_max: recovery_point,
            running: BTreeMap::new(),
            last_task_id: 0,
            epochs: epochs.encode(),
            epochs_changed: 0,
            epochs_durable: 0,
            dir_changed: 0,
            dir_durable: 0,
            barrier: 0,
            truncations: Vec::new(),
            aux_files: Vec::new(),
            aux_registered: 0,
            flushed_at: WallMillis(runtime::time::wall_now()),
        };
        Arc::new(Self {
            disk: disk.clone(),
            directory: directory.to_owned(),
            partition,
            offline: AtomicBool::new(false),
            failed: AtomicBool::new(false),
            sync_pending: AtomicBool::new(false),
            state: Lock::new(RANK, state),
            writing_epochs: AsyncMutex::new(()),
            task_ended: Notify::new(),
        })
    }

    /// Fails once a write or a sync has failed.
    pub fn check_online(&self) -> Result<(), LogError> {
        // S14 of the bug zoo writes on after a failure.
        if runtime::mutant!("S14") {
            if self.is_offline() {
                runtime::mutant_diverged!("S14");
            }
            return Ok(());
        }
        if self.is_offline() { Err(LogError::Offline { directory: self.directory.clone() }) } else { Ok(()) }
    }

    pub fn is_offline(&self) -> bool {
        self.offline.load(Ordering::Acquire)
    }

    /// A write or a sync failed: what the device holds is not known any more, and trying again would not tell. Of what was
    /// being written, up to `writing`, a part may be in the log when it is opened again.
    pub fn fail(&self, error: &LogError, writing: Offset) {
        self.failed.store(true, Ordering::Release);
        if self.offline.swap(true, Ordering::AcqRel) {
            return;
        }
        tracing::error!(directory = self.directory, %error, "a log goes offline");
        let partition = self.partition;
        runtime::observe::emit(|| LogEvent::Failed { partition, writing });
    }

    /// Nothing is written any more, for the log is not wanted.
    pub fn go_offline(&self) {
        self.offline.store(true, Ordering::Release);
    }

    /// Fails while a removal of segments is not durable.
    pub fn check_no_sync_pending(&self) -> Result<(), LogError> {
        if self.sync_pending.load(Ordering::Acquire) {
            Err(LogError::SyncPending { directory: self.directory.clone() })
        } else {
            Ok(())
        }
    }

    /// Below this everything is durable; one below the log's start after a cut to its start.
    pub fn recovery_point(&self) -> Offset {
        self.state.lock().recovery_point
    }

    pub fn recovery_point_max(&self) -> Offset {
        self.state.lock().recovery_point_max
    }

    pub fn flushed_at(&self) -> WallMillis {
        self.state.lock().flushed_at
    }

    /// The checkpoint file now holds this recovery point.
    pub fn recovery_point_stored(&self, stored: Offset) {
        let state = &mut *self.state.lock();
        state.recovery_point_max = stored.max(state.recovery_point);
    }

    /// The log was cut: what lies above is not there to be durable. Nor is the cut itself, before the file that was cut is
    /// synced: the offset before it does not count as durable either, so that the next flush includes that file.
    pub fn truncated(&self, to: Offset) {
        let state = &mut *self.state.lock();
        state.recovery_point = state.recovery_point.min(to.plus(-1));
        // A sync that is under way began before the cut.
        state.running.values_mut().for_each(|target| *target = (*target).min(to.plus(-1)));
    }

    /// The log was emptied, and begins anew at an offset that need not be lower.
    pub fn truncated_fully(&self, at: Offset) {
        let state = &mut *self.state.lock();
        state.running.clear();
        state.truncations.clear();
        state.aux_files.clear();
        state.recovery_point = at;
        state.recovery_point_max = state.recovery_point_max.max(at);
    }

    /// The epochs have changed.
    pub fn set_epochs(&self, epochs: &LeaderEpochs) {
        let state = &mut *self.state.lock();
        state.epochs = epochs.encode();
        state.epochs_changed += 1;
    }

    /// A file beside the segments was written and is not touched any more: the next flush syncs it, and once one has, none
    /// does again. It is of no use to a log that ends below `useful_from`.
    pub fn register_aux_file(&self, min_end_offset: Offset, file: File) {
        let state = &mut *self.state.lock();
        state.aux_registered += 1;
        state.aux_files.push(AuxFile { number: state.aux_registered, min_end_offset, file });
    }

    /// The log ends at `end`: files that are of use only above need no sync.
    pub fn drop_aux_files_above(&self, end: Offset) {
        self.state.lock().aux_files.retain(|aux| aux.min_end_offset <= end);
    }

    /// How many files beside the segments the next flush will sync.
    #[cfg(test)]
    pub fn aux_files(&self) -> usize {
        self.state.lock().aux_files.len()
    }

    /// Files were created or removed.
    pub fn dir_changed(&self) {
        self.state.lock().dir_changed += 1;
    }

    /// Files were removed that must not come back: nothing may be appended until that is durable, and then `cut`, a file
    /// and its new length, is to be carried out. A cut before would be seen, after a crash, beside what was removed.
    pub fn block_until_dir_synced(&self, truncation: Option<(File, u64)>) {
        let state = &mut *self.state.lock();
        state.dir_changed += 1;
        state.barrier = state.dir_changed;
        self.sync_pending.store(true, Ordering::Release);
        let barrier = state.barrier;
        state.truncations.extend(truncation.map(|(file, length)| (barrier, file, length)));
    }

    /// Begins a task. The syncs of its files cover what was written until now.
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
            let running = target.map(|target| {
                state.last_task_id += 1;
                state.running.insert(state.last_task_id, target);
                state.last_task_id
            });
            let dir = (dir && state.dir_durable < state.dir_changed).then_some(state.dir_changed);
            (epochs && state.epochs_durable < state.epochs_changed, dir, running, aux_files)
        };
        if files.is_empty() && !epochs && dir.is_none() && running.is_none() && !is_last {
            return SyncTask::done();
        }
        let syncs: Vec<_> = files.iter().map(File::sync).collect();
        let guard = TaskGuard { shared: self.clone(), running };
        let work = async move {
            let done = guard.shared.execute(syncs, epochs, dir).await;
            if let Err(error @ LogError::Io { action: "write", .. }) = &done
                && tolerates_full_disk
                && error.is_disk_full()
            {
                return done;
            }
            if is_last {
                guard.shared.wait_for_tasks(1).await;
            }
            guard.shared.end(guard.running, aux_files, done)
        };
        SyncTask { shared: Some(self.clone()), work: Work::Waiting(Box::pin(work)) }
    }

    /// Whether anything is being brought to the device.
    pub fn is_busy(&self) -> bool {
        self.state.lock().running_tasks > 0
    }

    /// Waits until no more than so many tasks are being carried out.
    pub async fn wait_for_tasks(&self, max_running: usize) {
        loop {
            let ended = self.task_ended.notified();
            if self.state.lock().running_tasks <= max_running {
                return;
            }
            ended.await;
        }
    }

    async fn execute(
        &self,
        syncs: Vec<impl Future<Output = std::io::Result<()>>>,
        epochs: bool,
        dir_version: Option<u64>,
    ) -> Result<(), LogError> {
        self.check_online()?;
        // The epochs come first: below a recovery point they are not found again by reading the log.
        if epochs {
            self.write_epochs().await?;
        }
        for sync in syncs {
            sync.await.map_err(|error| LogError::io("sync", &self.directory, error))?;
        }
        if let Some(dir_version) = dir_version {
            self.sync_dir(dir_version).await?;
        }
        Ok(())
    }

    async fn write_epochs(&self) -> Result<(), LogError> {
        let _writing = self.writing_epochs.lock().await;
        let (contents, changed, durable, dir_version) = {
            let state = self.state.lock();
            (state.epochs.clone(), state.epochs_changed, state.epochs_durable, state.dir_changed)
        };
        if durable >= changed {
            return Ok(()); // another task wrote these meanwhile
        }
        let path = format!("{}/{EPOCHS_FILE}", self.directory);
        let written = self.disk.write_atomically(&path, contents.as_bytes()).await;
        written.map_err(|error| LogError::io("write", path, error))?;
        {
            let state = &mut *self.state.lock();
            state.epochs_durable = state.epochs_durable.max(changed);
        }
        // The directory was synced along with it.
        self.on_dir_synced(dir_version).await
    }

    async fn sync_dir(&self, dir_version: u64) -> Result<(), LogError> {
        if self.state.lock().dir_durable >= dir_version {
            return Ok(());
        }
        let synced = self.disk.sync_directory(&self.directory).await;
        synced.map_err(|error| LogError::io("sync", &self.directory, error))?;
        self.on_dir_synced(dir_version).await
    }

    /// The changes of names up to this one are durable: carries out the cuts that waited for it, and brings them to the device.
    async fn on_dir_synced(&self, dir_version: u64) -> Result<(), LogError> {
        for file in self.apply_truncations(dir_version)? {
            file.sync().await.map_err(|error| LogError::io("sync", &self.directory, error))?;
        }
        Ok(())
    }

    /// Answers which files were cut.
    fn apply_truncations(&self, dir_version: u64) -> Result<Vec<File>, LogError> {
        let state = &mut *self.state.lock();
        let mut truncated = Vec::new();
        state.dir_durable = state.dir_durable.max(dir_version);
        for (barrier, file, length) in &state.truncations {
            if *barrier <= dir_version && file.len().is_ok_and(|current| current > *length) {
                file.truncate(*length).map_err(|error| LogError::io("truncate", &self.directory, error))?;
                truncated.push(file.clone());
            }
        }
        state.truncations.retain(|(barrier, ..)| *barrier > dir_version);
        if state.barrier <= state.dir_durable && state.truncations.is_empty() {
            self.sync_pending.store(false, Ordering::Release);
        }
        Ok(truncated)
    }

    /// A task is over, which synced the first `others` of the files beside the segments too. One that succeeded beside one
    /// that failed has not: the system tells of an error once, to whoever asks first, and what it dropped may be this one's.
    fn end(&self, running: Option<u64>, aux_count: u64, done: Result<(), LogError>) -> Result<(), LogError> {
        let has_failed = self.failed.load(Ordering::Acquire);
        // Whatever becomes of a log that is not wanted any more is no failure: its directory may have another name by now.
        let done = if self.is_offline() && !has_failed { Ok(()) } else { done };
        let done = ignored_if_mutant(done).and_then(|()| match has_failed {
            true => Err(LogError::Offline { directory: self.directory.clone() }),
            false => Ok(()),
        });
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
            (Ok(()), Some(up_to)) => {
                let partition = self.partition;
                runtime::observe::emit(|| LogEvent::Synced { partition, up_to });
            }
            (Ok(()), None) => {}
            (Err(error), _) => self.fail(error, Offset::ZERO),
        }
        done
    }
}

/// S13 of the bug zoo: a sync that failed is taken for one that will succeed the next time, and so for no matter.
fn ignored_if_mutant(done: Result<(), LogError>) -> Result<(), LogError> {
    if !runtime::mutant!("S13") || done.is_ok() {
        return done;
    }
    runtime::mutant_diverged!("S13");
    Ok(())
}

/// A task's entry among those that are under way; gone with the task.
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
#[cfg(madsim)]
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
                let file = disk.open(name, OpenMode::CreateNew).expect("a healthy disk");
                file.append(b"index").expect("a healthy disk");
                file
            };
            let flush = || shared.task(SyncPlan { aux_files: true, target: Some(Offset(9)), ..SyncPlan::default() });
            shared.register_aux_file(Offset(3), write("first"));
            let in_flight = flush();
            shared.register_aux_file(Offset(5), write("second"));
            assert_eq!(shared.aux_files(), 2, "nothing is synced yet");
            in_flight.await.expect("a healthy disk");
            assert_eq!(shared.aux_files(), 1, "the second file was written after the flush began");
            device.set_faults(DiskFaults { sync_error: 1000, ..DiskFaults::default() });
            let failed = shared.task(SyncPlan { aux_files: true, target: Some(Offset(12)), ..SyncPlan::default() });
            assert!(failed.await.is_err());
            assert_eq!(shared.aux_files(), 1, "a flush that failed syncs nothing");
            assert!(shared.is_offline());
        });
        run.result.expect("the scenario holds");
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
            let file = disk.open("first", OpenMode::CreateNew).expect("a healthy disk");
            file.append(b"index").expect("a healthy disk");
            shared.register_aux_file(Offset(3), file);
            device.set_faults(DiskFaults { sync_error: 1000, ..DiskFaults::default() });
            let failed = shared.task(SyncPlan { aux_files: true, target: Some(Offset(12)), ..SyncPlan::default() });
            assert!(failed.await.is_err());
            device.set_faults(DiskFaults::default());
            assert!(concurrent.await.is_err());
            assert_eq!(shared.recovery_point(), Offset::ZERO);
        });
        run.result.expect("the scenario holds");
    }
}
