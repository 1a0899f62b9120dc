//! The journal of a log directory, with which one fsync makes the new records of many logs durable.
//!
//! A log appends to its segment as always, and then hands the same bytes to the journal. One task writes all that waits as
//! a *round*, and syncs it. What arrives meanwhile is the next round. After a crash, [`replay`] writes the bytes to their
//! segments again, so log recovery finds what it would find if each segment had been synced. Kafka has no journal;
//! BookKeeper keeps its ledgers durable in this way.
//!
//! - **An entry counts only while its tag exists.** A [`JournalTag`] is a random id for one segment, and an empty file beside
//!   that segment. The log syncs the segment and removes the tag before it truncates or compacts it
//!   (`broker/storage/src/durability/tags.rs`). So the bytes under one tag never change, and an entry of any age is either right
//!   or void. A log that is deleted and created again, moved or repaired has no tag.
//! - **The file is reused in a circle** (`ring`). Before a part is overwritten, the segments with entries in it are synced,
//!   which *retires* it. A failed sync retires nothing.
//! - **The journal is optional.** It is created at the first need. While it is missing or full, and for a large write, a log
//!   syncs its own segment. Only a failure other than a full disk fails the log directory.
//! - **It does not keep the records of a deleted segment.** Unless later rounds overwrite them within a minute, the file is
//!   emptied, and filled again at the next need. A clean shutdown empties it too.
//! - **The file is never removed.** So a tag without it shows that somebody has separated a log from its journal, and
//!   its log directory stays offline.

pub mod format;
mod replay;
mod ring;

pub use format::JournalTag;
pub(crate) use replay::check_present;
pub use replay::{ReplayedJournals, replay};

use crate::{directory, durability::Durability, error::LogError};
use collections::SortedMap;
use format::{JournalEntry, RoundBuilder};
use ring::Ring;
use runtime::disk::{Disk, DiskWork, File, OpenMode};
use runtime::sync::{AsyncMutex, Lock, LockRank, Notify, oneshot};
use runtime::time::{self, Instant};
use runtime::{mutant, reachable, sometimes, task};
use std::{mem, sync::Arc, time::Duration};

/// The name of the file in its log directory.
pub const JOURNAL: &str = "gregor-journal";
/// The size of the file. The blocks that a replay allocates fit into the space that the log directory reserves.
const FILE_BYTES: u64 = 16 << 20;
/// A simulated journal is small, so that a short run fills it many times.
const SIMULATED_FILE_BYTES: u64 = 64 << 10;
/// A larger write syncs its own segment, so that bulk traffic is not written twice.
pub(crate) const ENTRY_BYTES_MAX: u64 = 32 << 10;
/// The file is filled in pieces of this size. The kernel caches a larger piece as one unit, and would write all of it for
/// each round.
const FILL_BYTES: usize = format::BLOCK_BYTES;
/// The most segments that are synced at a time.
const CONCURRENT_SYNCS_MAX: usize = 16;
/// The pause after a failed creation.
const RETRY_PAUSE: Duration = Duration::from_secs(60);
/// How long the records of a deleted segment may wait to be overwritten.
const DISCARD_DELAY: Duration = Duration::from_secs(60);
const SIMULATED_DISCARD_DELAY: Duration = Duration::from_secs(3);

/// The journal of one log directory.
pub struct Journal {
    disk: Disk,
    state: Lock<JournalState>,
    /// Held while the file is created, retired or emptied.
    upkeep: AsyncMutex<()>,
    writer_ended: Notify,
    on_failure: Box<dyn Fn() + Send + Sync>,
}

#[derive(Default)]
struct JournalState {
    file: Option<(File, Ring)>,
    phase: Phase,
    round: RoundBuilder,
    /// The logs that wait for `round`.
    waiting: Vec<WaitingSync>,
    is_writing: bool,
    is_retiring: bool,
    /// The segments with entries that only the journal keeps durable.
    unretired: SortedMap<JournalTag, TaggedSegment>,
    /// The earliest time for the next creation.
    create_at: Option<Instant>,
    /// Whether `unretired` may keep the file of a deleted log open.
    holds_discarded_files: bool,
    discarded: Option<DiscardedRecords>,
}

/// Records of deleted segments that the file may have.
#[derive(Clone, Copy)]
struct DiscardedRecords {
    /// When the file is emptied, unless the rounds below `first_end` are overwritten by then.
    remove_at: Instant,
    /// The ends of the ring at the first and at the last deletion.
    first_end: u64,
    last_end: u64,
}

#[derive(Clone, Default)]
enum Phase {
    #[default]
    Absent,
    Creating,
    Open,
    /// It accepts no entries, and is about to be emptied.
    Draining,
    /// The broker shuts down.
    Closed,
    /// The file stays as it is for the next start.
    Failed(LogError),
}

/// The segment of a tag, and the flush state of its log.
#[derive(Clone)]
pub(crate) struct TaggedSegment {
    pub log: Arc<Durability>,
    pub file: File,
}

struct WaitingSync {
    segment: TaggedSegment,
    done: oneshot::Sender<Result<(), LogError>>,
}

impl DiscardedRecords {
    fn below(end: u64) -> Self {
        let delay = if runtime::observe::is_simulated() { SIMULATED_DISCARD_DELAY } else { DISCARD_DELAY };
        Self { remove_at: time::now() + delay, first_end: end, last_end: end }
    }
}

impl Journal {
    /// Returns the journal of a log directory that has none, or whose journal has been [replayed](replay). `on_failure`
    /// must take that directory offline.
    pub fn new(disk: Disk, on_failure: impl Fn() + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self {
            disk,
            state: Lock::new(LockRank::Journal, JournalState::default()),
            upkeep: AsyncMutex::new(()),
            writer_ended: Notify::new(),
            on_failure: Box::new(on_failure),
        })
    }

    /// Returns whether the journal accepts entries. If it has no file, one is created in the background.
    pub(crate) fn prepare(self: &Arc<Self>) -> bool {
        let mut state = self.state.lock();
        if !matches!(state.phase, Phase::Absent) || state.create_at.is_some_and(|at| time::now() < at) {
            return matches!(state.phase, Phase::Open);
        }
        state.phase = Phase::Creating;
        drop(state);
        task::spawn("journal-creation", self.clone().create());
        false
    }

    /// Adds an entry to the next round, and returns the result of its sync. Returns `None` if there is no room.
    #[mutant("journal-overwrites-unretired", ring.has_room(round_bytes) => true)]
    #[mutant("retirement-skips-segments", tag => JournalTag { id: 0, ..tag }, in state.unretired.entry(tag))]
    pub(crate) fn submit(
        self: &Arc<Self>,
        entry: &JournalEntry<'_>,
        tag: JournalTag,
        segment: TaggedSegment,
    ) -> Option<oneshot::Receiver<Result<(), LogError>>> {
        let mut state = self.state.lock();
        let (Phase::Open, Some((_, ring))) = (&state.phase, &state.file) else { return None };
        let round_bytes = state.round.size_with(entry)?;
        if !ring.has_room(round_bytes) {
            reachable!("a log syncs its own segment because the journal is full");
            return None;
        }

        let (done, result) = oneshot::channel();
        state.round.push(entry);
        state.unretired.entry(tag).or_insert_with(|| segment.clone());
        state.waiting.push(WaitingSync { segment, done });
        let was_writing = mem::replace(&mut state.is_writing, true);
        drop(state);
        if !was_writing {
            task::spawn_critical("journal-writer", self.clone().write_rounds());
        }
        Some(result)
    }

    /// Forgets a tag whose segment is synced, and so lets the file of that segment close.
    pub(crate) fn forget(&self, tag: JournalTag) {
        let forgotten = self.state.lock().unretired.remove(&tag);
        drop(forgotten);
    }

    /// Notes that a log which has used the journal has deleted a segment, or was deleted or quarantined as a whole.
    pub(crate) fn on_discarded(&self, is_whole_log: bool) {
        let state = &mut *self.state.lock();
        let Some(end) = state.file.as_ref().map(|(_, ring)| ring.written_to()) else { return };
        state.holds_discarded_files |= is_whole_log;
        state.discarded.get_or_insert_with(|| DiscardedRecords::below(end)).last_end = end;
    }

    /// Lets go of the files of deleted logs, and of the records of deleted segments. Call it about every second.
    pub async fn drop_discarded(&self) {
        let (retires, removes) = {
            let state = &mut *self.state.lock();
            let mut removes = false;
            if let Some(due) = state.discarded.take_if(|discarded| time::now() >= discarded.remove_at)
                && let Some((_, ring)) = &state.file
            {
                removes = !ring.has_overwritten(due.first_end);
                let has_more = !removes && !ring.has_overwritten(due.last_end);
                state.discarded = has_more.then(|| DiscardedRecords::below(due.last_end));
            }
            (mem::take(&mut state.holds_discarded_files), removes)
        };
        // A failure has been reported.
        if removes {
            let _ = self.remove(Phase::Absent).await;
        } else if retires {
            let _upkeep = self.upkeep.lock().await;
            let _ = self.retire().await;
        }
    }

    /// Retires and empties the file for good. That needs no sync: an entry that returns is right or void.
    ///
    /// # Errors
    /// If the journal has failed. The shutdown is then unclean.
    pub async fn close(&self) -> Result<(), LogError> {
        self.remove(Phase::Closed).await
    }

    async fn create(self: Arc<Self>) {
        let _upkeep = self.upkeep.lock().await;
        if !matches!(self.state.lock().phase, Phase::Creating) {
            return;
        }
        let size = if runtime::observe::is_simulated() { SIMULATED_FILE_BYTES } else { FILE_BYTES };
        match self.create_file(size).await {
            Ok(file) => {
                let mut state = self.state.lock();
                state.file = Some((file, Ring::new(size)));
                state.phase = Phase::Open;
            }
            // No record depends on the file yet, and a disk that has failed will also fail the sync of a segment.
            Err(error) => {
                reachable!("logs sync themselves because the journal cannot be created");
                tracing::warn!(directory = %self.disk.root(), %error, "cannot create the journal: each log syncs itself");
                let _ = self.disk.open(JOURNAL, OpenMode::Existing).and_then(|file| file.truncate(0));
                let mut state = self.state.lock();
                state.phase = Phase::Absent;
                state.create_at = Some(time::now() + RETRY_PAUSE);
            }
        }
    }

    /// Writes zeroes, so that the sync of a round changes no metadata of the file system.
    async fn create_file(&self, size: u64) -> std::io::Result<File> {
        let disk = self.disk.clone();
        let fill = move || {
            if !directory::has_room(&disk, size) {
                return Err(std::io::Error::new(std::io::ErrorKind::StorageFull, "no storage space"));
            }
            let file = disk.open(JOURNAL, OpenMode::Create)?;
            file.truncate(0)?;
            for _ in 0..size / FILL_BYTES as u64 {
                file.append(&[0; FILL_BYTES])?;
            }
            std::io::Result::Ok(file)
        };
        let file = self.disk.blocking(DiskWork::Maintenance, fill).await??;
        file.sync().await?;
        self.disk.sync_directory("").await?;
        Ok(file)
    }

    /// Writes rounds until no log waits.
    async fn write_rounds(self: Arc<Self>) {
        // The logs of one request, or of one fetch response, are about to follow the first.
        task::yield_now().await;
        while let Some((file, position, round, waiting)) = self.take_round() {
            sometimes!(waiting.len() > 1, "one sync of the journal serves several logs");
            let written = match self.failure() {
                Some(error) => Err(error),
                None => self.write_round(&file, position, round).await,
            };
            match written {
                Err(error) if error.is_disk_full() => self.sync_without_journal(waiting).await,
                written => {
                    if let Err(error) = &written {
                        self.fail(error);
                    }
                    for WaitingSync { done, .. } in waiting {
                        let _ = done.send(written.clone());
                    }
                }
            }
            self.retire_if_due();
        }
        self.writer_ended.notify_waiters();
    }

    /// Returns the next round with its place in the file, or ends the writing.
    fn take_round(&self) -> Option<(File, u64, Vec<u8>, Vec<WaitingSync>)> {
        let state = &mut *self.state.lock();
        state.is_writing = !state.waiting.is_empty();
        let (file, ring) = state.file.as_mut().filter(|_| state.is_writing)?;
        let round = mem::take(&mut state.round).finish();
        Some((file.clone(), ring.take(round.len() as u64), round, mem::take(&mut state.waiting)))
    }

    #[mutant("failed-journal-sync-is-ignored", written.is_ok() => true)]
    async fn write_round(&self, file: &File, position: u64, round: Vec<u8>) -> Result<(), LogError> {
        let written = file.write_and_sync(round, position).await;
        if written.is_ok() {
            sometimes!(position == 0, "a round starts a lap of the journal");
            return Ok(());
        }
        written.map_err(|error| LogError::io("write", JOURNAL, error))
    }

    /// Gives the journal up for a while. A file system that copies on write needs space even to overwrite a block.
    async fn sync_without_journal(self: &Arc<Self>, waiting: Vec<WaitingSync>) {
        reachable!("logs sync themselves because the journal has no space");
        let was_open = {
            let mut state = self.state.lock();
            state.create_at = Some(time::now() + RETRY_PAUSE);
            let was_open = matches!(state.phase, Phase::Open);
            if was_open {
                state.phase = Phase::Draining;
            }
            was_open
        };
        if was_open {
            let journal = self.clone();
            task::spawn("journal-removal", async move { journal.remove(Phase::Absent).await });
        }
        for WaitingSync { segment, done } in waiting {
            let _ = done.send(segment.log.sync_segment(&segment.file).await);
        }
    }

    fn retire_if_due(self: &Arc<Self>) {
        let mut state = self.state.lock();
        let is_due = state.file.as_ref().is_some_and(|(_, ring)| ring.is_retirement_due(state.unretired.len()));
        if !is_due || mem::replace(&mut state.is_retiring, true) {
            return;
        }
        drop(state);

        let journal = self.clone();
        task::spawn("journal-retirement", async move {
            let _upkeep = journal.upkeep.lock().await;
            // A failure has been reported.
            let _ = journal.retire().await;
            journal.state.lock().is_retiring = false;
        });
    }

    /// Syncs the segments of all entries so far, and frees the space of their rounds. The caller holds `upkeep`.
    async fn retire(&self) -> Result<(), LogError> {
        self.failure().map_or(Ok(()), Err)?;
        let (segments, written_to, concurrency) = {
            let state = &mut *self.state.lock();
            let ring = state.file.as_ref().map(|(_, ring)| ring);
            let concurrency = ring.map_or(1, |ring| ring.concurrent_syncs(state.unretired.len()));
            (mem::take(&mut state.unretired), ring.map(Ring::written_to), concurrency)
        };
        let syncs = segments.values().map(|segment| segment.log.sync_segment(&segment.file)).collect();
        sync_all(syncs, concurrency).await.inspect_err(|error| self.fail(error))?;

        sometimes!(!segments.is_empty(), "the journal retires its entries");
        if let (Some((_, ring)), Some(written_to)) = (&mut self.state.lock().file, written_to) {
            ring.retire(written_to);
        }
        Ok(())
    }

    /// Retires all entries, empties the file, and goes on in the phase `next`.
    async fn remove(&self, next: Phase) -> Result<(), LogError> {
        let _upkeep = self.upkeep.lock().await;
        loop {
            let writer_ended = self.writer_ended.notified();
            {
                let mut state = self.state.lock();
                match &state.phase {
                    Phase::Failed(error) => return Err(error.clone()),
                    Phase::Closed => return Ok(()),
                    Phase::Absent | Phase::Creating | Phase::Open | Phase::Draining => state.phase = Phase::Draining,
                }
                if !state.is_writing {
                    break;
                }
            }
            writer_ended.await;
        }
        self.retire().await?;

        let file = self.state.lock().file.take();
        if let Some((file, _)) = file {
            let emptied = self.disk.blocking(DiskWork::Sync, move || file.truncate(0)).await.flatten();
            emptied.map_err(|error| LogError::io("truncate", JOURNAL, error)).inspect_err(|error| self.fail(error))?;
        }
        let state = &mut *self.state.lock();
        state.phase = next;
        state.discarded = None;
        Ok(())
    }

    fn failure(&self) -> Option<LogError> {
        if let Phase::Failed(error) = &self.state.lock().phase { Some(error.clone()) } else { None }
    }

    fn fail(&self, error: &LogError) {
        let before = mem::replace(&mut self.state.lock().phase, Phase::Failed(error.clone()));
        if !matches!(before, Phase::Failed(_)) {
            reachable!("the journal failed");
            tracing::error!(directory = %self.disk.root(), %error, "journal has failed");
            (self.on_failure)();
        }
    }
}

/// Awaits syncs a few at a time, so that the rounds of the journal get their turn on the disk. Returns the first error.
async fn sync_all(syncs: Vec<impl Future<Output = Result<(), LogError>>>, concurrency: usize) -> Result<(), LogError> {
    use futures_util::stream::{self, StreamExt};
    // No sync may be dropped, because the kernel reports its error only once.
    let results: Vec<_> = stream::iter(syncs).buffered(concurrency).collect().await;
    results.into_iter().collect()
}
