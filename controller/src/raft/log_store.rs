//! The on-disk Raft log: implements openraft's log storage.
//!
//! Every write appends a frame to the active segment, so votes, entries and truncations become durable in the order in
//! which openraft issued them. Writes go to the page cache immediately. Syncs use group commit: one fsync completes the
//! callbacks of all writes that arrived during the previous fsync. After a failed write or fsync the log rejects
//! further writes, because the state on disk is unknown. `log_store/contents.rs` interprets the frames; this file
//! contains no Raft logic.

pub(super) mod contents;
pub(super) mod frames;
mod segments;

pub use contents::LogOwner;
pub use segments::LogOpenError;

use crate::event::ControllerEvent;
use crate::raft::admission::RaftProgress;
use crate::raft::backoff::ElectionBackoff;
use crate::raft::reporting::{entry_id, listed_members};
use crate::raft::types::{LogEntry, LogId, Membership, RaftTypes, Vote};
use contents::{LogContents, LogFrame};
use openraft::{
    OptionalSend,
    storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage},
};
use runtime::{
    disk::Disk,
    mutant,
    observe::emit,
    rand,
    sync::{Lock, LockGuard, LockRank, oneshot},
    task, time,
};
use segments::{ActiveSegment, SealedSegment, SegmentDirectory};
use std::{
    collections::VecDeque,
    fmt::Debug,
    io,
    ops::RangeBounds,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// The maximum bytes of entries in one AppendEntries request, unless a single entry is larger.
const READ_BYTES_MAX: usize = 1 << 20;

/// A handle to the Raft log. Clones share the log.
#[derive(Clone)]
pub struct LogStore(Arc<Shared>);

struct Shared {
    directory: SegmentDirectory,
    segment_bytes: u64,
    state: Lock<State>,
    backoff: Lock<ElectionBackoff>,
    /// Whether the log has opened with entries that may not be durable.
    has_unsynced_recovery: AtomicBool,
}

struct State {
    contents: LogContents,
    active: ActiveSegment,
    sealed: VecDeque<SealedSegment>,
    /// The waiters to notify once all writes so far are durable.
    waiters: Vec<SyncWaiter>,
    /// Whether a sync task is running. That task checks `waiters` again before it exits.
    syncing: bool,
    failed: Option<String>,
}

enum SyncWaiter {
    Appended(IOFlushed<RaftTypes>),
    Durable(oneshot::Sender<io::Result<()>>),
}

impl SyncWaiter {
    fn complete(self, result: &Result<(), String>) {
        let result = result.clone().map_err(io::Error::other);
        match self {
            Self::Appended(callback) => callback.io_completed(result),
            // The caller may have been cancelled.
            Self::Durable(sender) => drop(sender.send(result)),
        }
    }
}

impl State {
    /// Writes frames to the page cache. Readers see them immediately.
    ///
    /// # Panics
    /// If a frame is inconsistent with the log: it leaves a gap or truncates committed entries.
    fn write(&mut self, frames: impl IntoIterator<Item = LogFrame>) -> io::Result<()> {
        if let Some(failed) = &self.failed {
            return Err(io::Error::other(failed.clone()));
        }
        let mut bytes = Vec::new();
        for frame in frames {
            frames::write(&mut bytes, self.active.durable_bytes, &segments::encode(&frame));
            if let LogFrame::Entry(entry) = &frame {
                self.active.last_index = self.active.last_index.max(Some(entry.log_id.index));
                if let Some(members) = listed_members(entry) {
                    emit(|| ControllerEvent::MembersAppended { entry: entry_id(entry.log_id), members });
                }
            }
            let applied = self.contents.apply(frame);
            assert!(applied.is_ok(), "openraft issued an inconsistent log write: {applied:?}");
        }
        self.active.append(&bytes).inspect_err(|error| self.failed = Some(error.to_string()))
    }
}

fn report_synced(last: Option<LogId>) {
    if let Some(last) = last {
        emit(|| ControllerEvent::LogSynced { last: entry_id(last) });
    }
}

impl LogStore {
    /// Opens or creates the log in the directory `path`. A segment rolls when it reaches `segment_bytes`.
    ///
    /// # Errors
    /// [`LogOpenError`].
    pub async fn open(disk: &Disk, path: &str, identity: &LogOwner, segment_bytes: u64) -> Result<Self, LogOpenError> {
        let directory = SegmentDirectory::create(disk, path).await?;
        let segments::RecoveredLog { contents, active, sealed } = directory.open(identity).await?;
        let has_unsynced_recovery = AtomicBool::new(active.has_stale_tail());
        if !active.has_stale_tail() {
            report_synced(contents.last());
        }
        let state = State { contents, active, sealed, waiters: Vec::new(), syncing: false, failed: None };
        let state = Lock::new(LockRank::RaftLog, state);
        let backoff = Lock::new(LockRank::RaftLog, ElectionBackoff::default());
        Ok(Self(Arc::new(Shared { directory, segment_bytes, state, backoff, has_unsynced_recovery })))
    }

    /// Returns whether another thread holds the log's lock for some milliseconds, as a blocked write does.
    pub fn is_locked(&self) -> bool {
        self.0.state.lock_unless(|| true).is_none()
    }

    /// Returns the election backoff, which follows the time that votes take to store, and the current time for it.
    pub fn backoff(&self) -> (LockGuard<'_, ElectionBackoff>, Duration) {
        (self.0.backoff.lock(), Duration::from_nanos(time::now().as_nanos()))
    }

    /// Returns the term of the latest vote and the id of the last entry.
    pub fn progress(&self) -> RaftProgress {
        let contents = &self.0.state.lock().contents;
        RaftProgress { term: contents.vote().map_or(0, |vote| vote.leader_id.term), last: contents.last() }
    }

    /// Returns the memberships in the log, oldest first.
    pub fn memberships(&self) -> Vec<Membership> {
        self.0.state.lock().contents.memberships()
    }

    /// Returns whether a leader's entry `id` conflicts with a committed entry. Ignores a deposed leader, whose entries
    /// may conflict.
    pub fn contradicts_committed(&self, leader: &Vote, id: LogId) -> bool {
        let contents = &self.0.state.lock().contents;
        contents.vote().is_none_or(|own| own.leader_id.term <= leader.leader_id.term)
            && contents.contradicts_committed(id)
    }

    /// Registers a waiter for all writes so far to become durable, and starts a sync task if none is running.
    fn notify_when_durable(&self, state: &mut State, waiter: SyncWaiter) {
        state.waiters.push(waiter);
        if !state.syncing {
            state.syncing = true;
            task::spawn("raft-log-sync", self.clone().sync());
        }
    }

    /// Syncs the active segment repeatedly until no waiters remain.
    async fn sync(self) {
        loop {
            let (waiting, ordinal, written_bytes, last, sync) = {
                let mut state = self.0.state.lock();
                if state.waiters.is_empty() {
                    state.syncing = false;
                    return;
                }
                (
                    std::mem::take(&mut state.waiters),
                    state.active.ordinal,
                    state.active.written_bytes,
                    state.contents.last(),
                    state.active.file.sync(),
                )
            };
            let mut result = sync.await.map_err(|error| error.to_string());
            {
                let mut state = self.0.state.lock();
                match (&result, &state.failed) {
                    // A flush from outside openraft may complete after the segment has rolled.
                    (Ok(()), None) if ordinal != state.active.ordinal => {}
                    (Ok(()), None) => state.active.durable_bytes = written_bytes,
                    (Ok(()), Some(failed)) => result = Err(failed.clone()),
                    (Err(error), _) => state.failed = Some(error.clone()),
                }
            }
            if result.is_ok() {
                report_synced(last);
            }
            for waiting in waiting {
                waiting.complete(&result);
            }
        }
    }

    /// Writes the frame, if any, and waits until it and all earlier writes are durable.
    async fn write_durably(&self, frame: Option<LogFrame>) -> io::Result<()> {
        let durable = {
            let mut state = self.0.state.lock();
            state.write(frame)?;
            let (sender, receiver) = oneshot::channel();
            self.notify_when_durable(&mut state, SyncWaiter::Durable(sender));
            receiver
        };
        durable.await.map_err(|_| io::Error::other("the log is closed"))?
    }

    /// Waits until all writes so far are durable. This is the last step of a graceful shutdown.
    ///
    /// # Errors
    /// If this or an earlier write or sync failed.
    pub async fn flush(&self) -> io::Result<()> {
        self.write_durably(None).await
    }

    /// Makes the entries durable that the log could not write again when it opened on a full disk. openraft takes all
    /// entries that it finds for durable, and would acknowledge them to a leader without a write.
    ///
    /// # Errors
    /// If the disk is still full, or as [`Self::flush`].
    pub async fn sync_recovered_entries(&self) -> io::Result<()> {
        if !self.0.has_unsynced_recovery.load(Ordering::Acquire) {
            return Ok(());
        }
        self.0.state.lock().active.rewrite_stale_tail()?;
        self.flush().await?;
        self.0.has_unsynced_recovery.store(false, Ordering::Release);
        Ok(())
    }

    /// Rolls a new segment if the active one is full. There are no concurrent writes, because openraft writes from one
    /// task.
    async fn roll_if_full(&self) -> io::Result<()> {
        let full = self.0.state.lock().active.written_bytes >= self.0.segment_bytes;
        if !full && !runtime::buggify!("early-metadata-segment-roll") {
            return Ok(());
        }
        self.flush().await?;
        let (ordinal, header) = {
            let state = self.0.state.lock();
            (state.active.ordinal + 1, state.contents.segment_header())
        };
        let active = self.0.directory.create_segment(ordinal, &header).await?;
        self.0.directory.record_newest(ordinal).await?;
        let mut state = self.0.state.lock();
        let sealed = state.active.seal();
        state.sealed.push_back(sealed);
        state.active = active;
        Ok(())
    }
}

impl RaftLogReader<RaftTypes> for LogStore {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<LogEntry>> {
        Ok(self.0.state.lock().contents.entries(range).cloned().collect())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<LogEntry>> {
        let state = self.0.state.lock();
        let one_by_one = runtime::buggify!("single-entry-raft-append");
        let bytes_max = if one_by_one { 1 } else { READ_BYTES_MAX };
        let mut bytes = 0;
        let fits = |entry: &&LogEntry| {
            let has_entry = bytes > 0;
            bytes += 1 + size(entry);
            !has_entry || bytes <= bytes_max
        };
        Ok(state.contents.entries(start..end).take_while(fits).cloned().collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.0.state.lock().contents.vote())
    }
}

/// Returns the approximate size of an entry in bytes.
fn size(entry: &LogEntry) -> usize {
    match &entry.payload {
        openraft::EntryPayload::Blank | openraft::EntryPayload::Membership(_) => 0,
        openraft::EntryPayload::Normal(batch) => batch.size(),
    }
}

impl RaftLogStorage<RaftTypes> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<RaftTypes>> {
        let state = self.0.state.lock();
        Ok(LogState { last_purged_log_id: state.contents.purged(), last_log_id: state.contents.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    #[mutant("vote-is-not-stored", *vote => if vote.committed { *vote } else { Vote::new(0, protocol::ids::BrokerId::NONE) })]
    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let started = time::now();
        self.write_durably(Some(LogFrame::Vote(*vote))).await?;
        let (mut backoff, now) = self.backoff();
        backoff.on_vote_stored(now, started.elapsed(), vote.committed, || rand::range(0..100) as u32);
        Ok(())
    }

    /// Writes the commit point without a sync; it becomes durable with the next entry. After a restart a single node
    /// reapplies the entries up to it. If a power loss drops the write, the node only has to wait for its election.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.0.state.lock().write([LogFrame::Committed(committed)])
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.0.state.lock().contents.committed())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<RaftTypes>) -> io::Result<()>
    where
        I: IntoIterator<Item = LogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        {
            let mut state = self.0.state.lock();
            state.write(entries.into_iter().map(LogFrame::Entry))?;
            self.notify_when_durable(&mut state, SyncWaiter::Appended(callback));
        }
        self.roll_if_full().await
    }

    async fn truncate_after(&mut self, after: Option<LogId>) -> io::Result<()> {
        self.write_durably(Some(LogFrame::Truncated(after))).await
    }

    #[mutant("purged-metadata-segments-stay", up_to.index => 0)]
    async fn purge(&mut self, up_to: LogId) -> io::Result<()> {
        self.write_durably(Some(LogFrame::Purged(up_to))).await?;
        let purged = SealedSegment::take_purged(&mut self.0.state.lock().sealed, up_to.index);
        self.0.directory.remove(purged).await
    }
}

#[cfg(test)]
mod tests;
