//! Periodic flushes, and forced flushes, which must complete before a record is committed. `flush.messages` forces
//! one, and so does an ISR on one machine (`broker/src/partition/state/one_machine.rs`).
//!
//! A forced flush goes through the journal of the log directory where it can (`broker/storage/src/journal.rs`). If no
//! request waits for it, it may be put off for a moment (`broker/src/partition/sync_schedule.rs`).
//!
//! A replica runs at most one flush at a time, which covers everything appended before it started. The flush has its
//! own task, so its error reaches the replica even if the request is cancelled. An append that triggers a flush is
//! committed only once it is durable on this replica, as in Kafka, which flushes before the append returns
//! (`UnifiedLog.append`). Other appends are not delayed.

use super::{Partition, Replica};
use crate::clock::wall_now;
use crate::partition::acknowledgement::{AckError, FlushWait};
use crate::partition::changes::Job;
use crate::partition::isr::BrokerLookup;
use protocol::ids::{BrokerId, Offset, WallMillis};
use runtime::sync::oneshot;
use runtime::task::JoinHandle;
use runtime::time::{self, Instant};
use runtime::{mutant, reachable, task};
use std::sync::Arc;
use storage::{LogConfig, SyncTask};

/// A time at which every `flush.ms` has passed, except for the default, which means never.
const FAR_FUTURE: WallMillis = WallMillis(i64::MAX - 1);

/// A forced flush, and the index of the log directory in which it runs.
struct StartedFlush {
    task: SyncTask,
    directory: usize,
}

enum NextFlush {
    Started(StartedFlush),
    At(Instant),
}

/// A handle for awaiting the flush of appended records.
#[derive(Debug)]
pub struct PendingFlush {
    partition: Arc<Partition>,
    wait: FlushWait,
}

impl PendingFlush {
    /// Waits until the records are durable.
    ///
    /// # Errors
    /// `Offline` if the disk fails, or `NotLeader` if the log was truncated in the meantime.
    pub async fn finish(self) -> Result<(), AckError> {
        loop {
            let flush_ended = self.partition.shared.flush_ended.notified();
            {
                let replica = self.partition.lock()?;
                if replica.is_offline() {
                    return Err(AckError::Offline);
                }
                if let Some(result) = self.wait.result(&replica.activity, replica.log.durable_offset()) {
                    return result;
                }
            }
            flush_ended.await;
        }
    }
}

impl Replica {
    /// Completes a sync even if the handle is dropped. A follower fetches nothing until then, and after a truncation the
    /// log rejects appends.
    pub(super) fn spawn_sync(&mut self, durable: SyncTask) -> JoinHandle<()> {
        self.activity.begin_sync();
        let partition = self.partition();
        let directory = self.directory();
        task::spawn("log-sync", async move {
            let synced = durable.await;
            let Ok(mut replica) = partition.lock() else { return };
            replica.activity.end_sync();
            if let Err(error) = synced
                && directory == replica.directory()
            {
                replica.fail(&error);
            }
        })
    }

    /// Checkpoints the high watermark if a truncation has lowered it from `before`, and fetches nothing until then.
    /// New records will take the removed offsets, and after a crash the old entry would count them as committed. Kafka
    /// leaves this to the periodic `ReplicaManager.checkpointHighWatermarks`.
    #[mutant("truncation-keeps-checkpoint", self.state.high_watermark() >= before => true)]
    pub(super) fn checkpoint_if_lowered(&mut self, before: Offset) {
        if self.state.high_watermark() >= before {
            return;
        }
        self.activity.begin_sync();
        let written = self.request_checkpoint();
        let partition = self.partition();
        task::spawn("high-watermark-checkpoint", async move {
            let _ = written.await;
            if let Ok(mut replica) = partition.lock() {
                replica.activity.end_sync();
            }
        });
    }

    /// Asks for a checkpoint of the high watermarks. The channel closes when the write has ended, also if it failed.
    pub(super) fn request_checkpoint(&self) -> oneshot::Receiver<()> {
        let (request, written) = oneshot::channel();
        let _ = self.context.checkpoint_requests[self.directory()].send(request);
        written
    }

    /// Returns whether the number of unflushed records has reached `flush.messages`.
    pub(super) fn needs_flush(&self) -> bool {
        let unflushed = self.log.log_end_offset().0 - self.log.durable_offset().0;
        u64::try_from(unflushed).is_ok_and(|unflushed| unflushed >= self.log.config().flush_messages)
    }

    /// Starts and returns a flush if one is due, for example after a segment roll or because of `flush.ms`. The replica
    /// stays scheduled until no flush can become due without a change to the log.
    #[mutant("idle-log-is-never-flushed", self.log.is_flush_due(FAR_FUTURE) => false)]
    pub fn flush_if_due(&self) -> Option<SyncTask> {
        if self.is_offline() {
            return None;
        }
        if self.log.is_flush_due(FAR_FUTURE) {
            self.changes.schedule(Job::Flush);
        }
        self.log.is_flush_due(wall_now()).then(|| self.log.flush())
    }

    /// Records that the checkpoint files now hold these as the log's recovery point and its first dirty offset.
    pub fn recovery_point_stored(&mut self, stored: Offset, stored_first_dirty: Offset) {
        // Idle replicas get this call too. It changes no offset, but makes a flush due after a truncation.
        self.log.untracked().recovery_point_stored(stored, stored_first_dirty);
        if self.log.is_flush_due(FAR_FUTURE) {
            self.changes.schedule(Job::Flush);
        }
    }

    /// Starts a flush if `flush.messages` requires one, and returns its handle. The high watermark does not pass `from`
    /// until it completes.
    pub(super) fn flush_if_needed(&mut self, from: Offset) -> Option<PendingFlush> {
        if !self.needs_flush() {
            return None;
        }
        self.state.await_flush(from);
        self.begin_flush();
        Some(self.pending_flush())
    }

    /// Flushes what a follower has appended from `from` on, if `flush.messages` or the leader asks for that. Returns the
    /// flush that the next fetch must wait for. `sync_request` is the log end offset of a leader that asks.
    ///
    /// A fetch at the leader's log end would wait there, and could not report the flush. A follower that is behind goes
    /// on fetching, or it could copy only one response in the time of each sync.
    pub(super) fn flush_as_follower(&mut self, from: Offset, sync_request: Option<Offset>) -> Option<PendingFlush> {
        let forced = self.flush_if_needed(from);
        let Some(leader_end) = sync_request.filter(|_| forced.is_none()) else {
            self.activity.fetch_during_flush(false);
            return forced;
        };
        self.begin_flush();
        let end = self.log.log_end_offset();
        let is_catching_up = from < end && end < leader_end;
        self.activity.fetch_during_flush(is_catching_up);
        (!is_catching_up).then(|| self.pending_flush())
    }

    /// Returns whether this replica, as a follower, will have to sync what it fetches while the partition has this ISR.
    pub fn syncs_as_follower(&self, isr: &[BrokerId]) -> bool {
        let brokers = isr.iter().copied().chain([self.context.local]);
        self.log.config().flush_messages < LogConfig::default().flush_messages
            || self.context.brokers_of(self.id).must_sync(brokers)
    }

    /// Starts a flush if this leader counts only synced records, and has others.
    pub(super) fn flush_if_sync_required(&mut self) {
        if self.state.lacks_sync() {
            self.begin_flush();
        }
    }

    fn pending_flush(&self) -> PendingFlush {
        let wait = FlushWait { end: self.log.log_end_offset(), truncations: self.activity.generation().truncations };
        PendingFlush { partition: self.partition(), wait }
    }

    /// Starts a flush of the whole log unless one is running. A running flush starts the next one if needed.
    pub(super) fn begin_flush(&mut self) {
        if self.activity.begin_flush() {
            task::spawn_critical("log-flush", self.partition().flush(self.next_flush()));
        }
    }

    /// Notes that a request waits for the commit of `offset`, so that no sync of it is put off.
    pub(super) fn await_sync_of(&mut self, offset: Offset) {
        let was_awaited = self.is_sync_awaited();
        self.awaited_end = self.awaited_end.max(offset.plus(1));
        if !was_awaited && self.activity.is_flushing() {
            self.shared.sync_awaited.notify_waiters();
        }
    }

    /// Returns whether anything but consumers waits for the next sync. A follower cannot know, and assumes so.
    fn is_sync_awaited(&self) -> bool {
        !self.state.requires_sync() || self.awaited_end > self.log.durable_offset() || self.needs_flush()
    }

    fn next_flush(&self) -> NextFlush {
        if !self.is_sync_awaited() {
            let now = time::now();
            let start = self.context.syncs[self.directory()].schedule.lock().start_time(now);
            if start > now {
                return NextFlush::At(start);
            }
        }
        NextFlush::Started(self.start_flush())
    }

    fn start_flush(&self) -> StartedFlush {
        let directory = self.directory();
        StartedFlush { task: self.log.sync_records(self.context.journal(directory)), directory }
    }
}

impl Partition {
    /// Flushes the log if it has unflushed records, and returns whether it has done so. Appends and fetches go on
    /// meanwhile. On a full disk, the replica stays online and is scheduled again.
    pub async fn flush_in_background(&self) -> bool {
        let (flush, generation) = {
            let Ok(replica) = self.lock() else { return false };
            if replica.is_offline() || replica.log.recovery_point() >= replica.log.log_end_offset() {
                return false;
            }
            (replica.log.flush_unless_full(), replica.activity.generation())
        };
        let Err(error) = flush.await else { return true };

        let Ok(mut replica) = self.lock() else { return false };
        let is_same_log = replica.activity.generation().replacements == generation.replacements;
        if is_same_log && replica.log.is_offline() {
            replica.fail(&error);
        } else {
            self.changes.schedule(Job::BackgroundFlush);
        }
        false
    }

    /// Starts a flush at `start`, or as soon as a request waits for it. Returns `None` if the replica has gone offline.
    async fn start_flush_at(&self, start: Instant) -> Option<StartedFlush> {
        reachable!("a sync for which no producer waits is put off");
        let awaited = self.shared.sync_awaited.notified();
        if !self.lock().ok()?.is_sync_awaited() {
            let _ = time::timeout_at(start, awaited).await;
        }

        let mut replica = self.lock().ok()?;
        if replica.is_offline() {
            replica.activity.end_flush();
            self.shared.flush_ended.notify_waiters();
            return None;
        }
        Some(replica.start_flush())
    }

    /// Awaits a flush, and starts further ones for as long as they are required.
    async fn flush(self: Arc<Self>, mut next: NextFlush) {
        loop {
            let started = match next {
                NextFlush::Started(started) => Some(started),
                NextFlush::At(start) => self.start_flush_at(start).await,
            };
            let Some(StartedFlush { task, directory }) = started else { return };
            let flushed = task.await;
            let Ok(mut replica) = self.lock() else { return };
            if let Err(error) = flushed
                && directory == self.directory()
            {
                replica.activity.end_flush();
                replica.fail(&error);
                self.shared.flush_ended.notify_waiters();
                return;
            }

            let needs_flush = replica.needs_flush();
            let flushed_to = replica.log.durable_offset();
            replica.state.on_flushed(needs_flush.then_some(flushed_to));
            replica.reevaluate();
            self.shared.flush_ended.notify_waiters();
            let is_due_again = needs_flush || replica.state.lacks_sync();
            if !is_due_again || replica.is_offline() {
                replica.activity.end_flush();
                return;
            }
            next = replica.next_flush();
        }
    }
}
