//! A log's side of the [journal](crate::journal): when its records may go there, and when its entries become void.
//!
//! The journal makes only records durable. So it is used only while nothing else of the log waits for a sync: no leader
//! epoch, index, snapshot, change of the directory or truncation. The first sync of a segment is thus a flush, which also
//! makes its tag durable.
//!
//! A roll, a truncation and the closing of the log make the tag *stale*. The next task of any kind syncs the segment and
//! durably removes the tag. Truncations and compaction wait for such a task before they change the segment.

use super::{Durability, SyncTask, TaskGuard};
use crate::journal::format::JournalEntry;
use crate::journal::{ENTRY_BYTES_MAX, Journal, JournalTag, TaggedSegment};
use crate::{error::LogError, event::LogEvent, markers::Marker, segment::Segment};
use protocol::ids::{Offset, WallMillis};
use runtime::disk::{File, FileSlice, cached_only};
use runtime::{mutant, reachable};
use std::sync::{Arc, Weak, atomic::Ordering};

/// The journal's part of a log's flush state.
#[derive(Default)]
pub(super) struct JournalUse {
    /// The offset below which the journal or the segments have all records.
    pub durable_offset: Offset,
    journal: Weak<Journal>,
    /// The tag of the active segment.
    current: Option<SegmentTag>,
    stale: Vec<SegmentTag>,
    /// Whether the log is closed, or is on another file system than the journal, which may be missing at a replay.
    is_ruled_out: bool,
}

/// A tag, and how far the entries of its segment may reach.
#[derive(Clone)]
struct SegmentTag {
    tag: JournalTag,
    file: File,
    /// The end of the segment when its last sync began, at which the next entry starts.
    end_offset: Offset,
    position: u64,
}

impl JournalUse {
    pub fn has_stale_tags(&self) -> bool {
        !self.stale.is_empty()
    }
}

impl Durability {
    /// Returns the offset below which a power loss takes no record.
    pub fn durable_offset(&self) -> Offset {
        let state = self.state.lock();
        state.journal.durable_offset.max(state.recovery_point)
    }

    /// Hands the new batches of the active segment to the journal. Returns `None` if the log must be flushed instead.
    pub fn journal(self: &Arc<Self>, journal: &Arc<Journal>, active: &Segment) -> Option<SyncTask> {
        let (tag, position) = self.start_of_entry()?;
        let length = Some(active.size - position).filter(|length| *length <= ENTRY_BYTES_MAX)?;
        // A page that has left the cache may have had a write error, which only an fsync reports.
        let slice = FileSlice { file: active.file.clone(), position, length };
        let batches = cached_only(|| slice.read()).ok()?.ok()?;

        let end_offset = active.end_offset;
        let entry = JournalEntry { tag_id: tag.id, position, end_offset, batches: &batches };
        let written = journal.submit(&entry, tag, TaggedSegment { log: self.clone(), file: slice.file })?;
        let running = {
            let state = &mut *self.state.lock();
            state.flushed_at = WallMillis(runtime::time::wall_now());
            state.register(end_offset)
        };
        self.note_sync_of(active);

        let guard = TaskGuard { shared: self.clone(), running: Some(running) };
        Some(SyncTask(Some(Box::pin(async move {
            let stopped = |_| LogError::Offline { directory: guard.shared.directory.clone() };
            let written = written.await.map_err(stopped).flatten();
            guard.shared.end_journaling(running, written)
        }))))
    }

    /// Returns the tag and the position of the next entry, if the journal alone can make the log durable.
    #[mutant("journal-skips-epochs", state.epochs_durable == state.epochs_changed => true)]
    fn start_of_entry(&self) -> Option<(JournalTag, u64)> {
        let is_blocked = self.is_offline() || self.sync_pending.load(Ordering::Acquire);
        let state = self.state.lock();
        let current = state.journal.current.as_ref()?;
        let is_rest_durable = state.journal.durable_offset.max(state.recovery_point) >= current.end_offset
            && state.epochs_durable == state.epochs_changed
            && state.dir_durable == state.dir_changed
            && state.aux_files.is_empty()
            && state.journal.stale.is_empty();
        (is_rest_durable && !is_blocked).then_some((current.tag, current.position))
    }

    fn end_journaling(&self, running: u64, written: Result<(), LogError>) -> Result<(), LogError> {
        let written = self.result_of_task(written);
        if let Err(error) = &written {
            self.fail(error, Offset::ZERO);
            return written;
        }

        let up_to = {
            let state = &mut *self.state.lock();
            // A truncation has lowered the target, and a full one has removed it.
            let Some(target) = state.running.remove(&running) else { return Ok(()) };
            state.journal.durable_offset = state.journal.durable_offset.max(target);
            target
        };
        if !self.is_offline() {
            let partition = self.partition;
            crate::event::emit(&self.disk, &self.directory, || LogEvent::Journaled { partition, up_to });
        }
        Ok(())
    }

    /// Notes that a sync of the whole active segment begins.
    fn note_sync_of(&self, active: &Segment) {
        if let Some(current) = &mut self.state.lock().journal.current {
            current.end_offset = active.end_offset;
            current.position = active.size;
        }
    }

    /// Prepares a flush of the whole log, so that the journal can take the records that follow it.
    pub fn tag_before_flush(&self, journal: &Arc<Journal>, active: &Segment) {
        let (has_tag, is_ruled_out) = {
            let state = self.state.lock();
            (state.journal.current.is_some(), state.journal.is_ruled_out)
        };
        // A log that has a tag brings a removed journal back too.
        let is_open = !is_ruled_out && journal.prepare();
        if is_open && !has_tag && self.check_no_sync_pending().is_ok() && !self.is_offline() {
            self.create_tag(journal, active);
        }
        self.note_sync_of(active);
    }

    fn create_tag(&self, journal: &Arc<Journal>, active: &Segment) {
        if !self.disk.is_on_root_file_system(&self.directory) {
            self.state.lock().journal.is_ruled_out = true;
            return;
        }
        let tag = JournalTag { id: runtime::rand::uuid().as_u128(), segment: active.base_offset };
        // Without a tag, as on a full disk, the log goes on syncing itself.
        if Marker::Journal(tag).create(&self.disk, &self.directory).is_ok() {
            let state = &mut *self.state.lock();
            state.dir_changed += 1;
            state.journal.journal = Arc::downgrade(journal);
            let file = active.file.clone();
            state.journal.current =
                Some(SegmentTag { tag, file, end_offset: active.end_offset, position: active.size });
        }
    }

    /// Ends the use of the active segment's tag, before that segment is closed or truncated.
    pub fn make_tag_stale(&self) {
        let journal = &mut self.state.lock().journal;
        journal.stale.extend(journal.current.take());
    }

    /// Ends the use of the journal for good.
    pub fn leave_journal(&self) {
        self.make_tag_stale();
        self.state.lock().journal.is_ruled_out = true;
    }

    /// Removes the files of all tags at once, before all records are deleted. A new segment may get the name of an old one.
    pub fn remove_tags_now(&self) -> Result<(), LogError> {
        self.make_tag_stale();
        let tags: Vec<JournalTag> = self.state.lock().journal.stale.iter().map(|stale| stale.tag).collect();
        tags.into_iter().try_for_each(|tag| Marker::Journal(tag).remove(&self.disk, &self.directory))
    }

    /// Syncs the segments of the stale tags, and then removes those tags durably.
    #[mutant("stale-tag-stays", stale.is_empty() => true)]
    pub(super) async fn remove_stale_tags(&self) -> Result<(), LogError> {
        let (stale, journal) = {
            let state = self.state.lock();
            (state.journal.stale.clone(), state.journal.journal.upgrade())
        };
        if stale.is_empty() {
            return Ok(());
        }
        reachable!("a log removes the tag of its entries in the journal");
        for SegmentTag { tag, file, end_offset, .. } in &stale {
            if self.recovery_point() < *end_offset {
                self.sync_segment(file).await?;
            }
            self.check_online()?;
            Marker::Journal(*tag).remove(&self.disk, &self.directory)?;
            journal.iter().for_each(|journal| journal.forget(*tag));
        }

        let dir_version = {
            let state = &mut *self.state.lock();
            state.dir_changed += 1;
            state.dir_changed
        };
        self.sync_dir(dir_version).await?;
        let is_removed = |tag: &JournalTag| stale.iter().any(|removed| removed.tag == *tag);
        self.state.lock().journal.stale.retain(|stale| !is_removed(&stale.tag));
        Ok(())
    }

    /// Syncs a segment that has entries in the journal, also that of a log which was quarantined. Fails if any sync of the
    /// log has failed, because the kernel may have dropped this segment's pages then.
    pub async fn sync_segment(&self, file: &File) -> Result<(), LogError> {
        let synced = file.sync().await.map_err(|error| LogError::io("sync", &self.directory, error));
        synced.inspect_err(|error| self.fail(error, Offset::ZERO))?;
        self.result_of_task(Ok(()))
    }

    /// Tells the journal that this log or one of its segments is being discarded, if the log has used it.
    pub fn on_discarded(&self) {
        let journal = self.state.lock().journal.journal.upgrade();
        journal.iter().for_each(|journal| journal.on_discarded(self.is_offline()));
    }
}
