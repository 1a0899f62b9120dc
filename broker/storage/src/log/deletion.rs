//! Segment deletion for retention and DeleteRecords, and deletion of a whole log.
//!
//! Deletion takes three steps, so that a crash at any point leaves a log that can be opened and whose start offset has
//! not moved back. The log start offset advances; the caller checkpoints it (`log-start-offset-checkpoint`); and the
//! segments below it are renamed to `.deleted`. Their files are removed later, when responses no longer read from them.
//!
//! A producer's state must outlive its batches. The second and the third step therefore each follow a successful
//! [`Log::sync_before_deletion`], and log recovery deletes no segment that a readable snapshot does not replace.

use super::Log;
use crate::{
    durability::{SyncPlan, SyncTask},
    error::LogError,
    event::LogEvent,
    inspection::Rewrite,
    recovery,
    retention::{self, RetentionCandidate},
    segment::{Segment, file_order},
};
use protocol::ids::{Offset, WallMillis};
use runtime::{disk::Disk, mutant};
use std::{future::Future, io};

/// The suffix of a file that is pending deletion (`LogFileUtils.DELETED_FILE_SUFFIX`).
const DELETED_SUFFIX: &str = ".deleted";

/// Renamed segment files that are pending deletion.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct DeletedFiles(Vec<String>);

impl DeletedFiles {
    /// Whether there are no files to delete.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Deletes the files, normally after `file.delete.delay.ms`. Blocks on I/O. A missing file or directory is not an
    /// error.
    ///
    /// # Errors
    /// On an I/O error.
    #[mutant("deleted-file-stays", &self.0[..] => &self.0[1..])]
    pub fn remove(&self, disk: &Disk) -> Result<(), LogError> {
        for path in &self.0[..] {
            recovery::remove_if_present(disk, path)?;
        }
        Ok(())
    }
}

impl Log {
    /// Advances the log start offset past the oldest segments that breach `retention.ms` or `retention.bytes` and end
    /// at or below `high_watermark`. Rolls the active segment if it is among them. Returns whether any segments are now
    /// below the log start offset, for any reason. If so, checkpoint that offset and call
    /// [`Self::delete_segments_below`], each after [`Self::sync_before_deletion`].
    ///
    /// # Errors
    /// On an I/O error, which takes the log offline.
    pub fn apply_retention(&mut self, now: WallMillis, high_watermark: Offset) -> Result<bool, LogError> {
        self.check_online()?;
        let info = |segment: &Segment| RetentionCandidate {
            end_offset: segment.end_offset,
            size: segment.size,
            largest_timestamp: segment.largest_timestamp(),
        };
        let mut infos: Vec<RetentionCandidate> = self.segments.iter().map(info).collect();
        // Missing first segments have no timestamps, and expire with the next one.
        infos[0].largest_timestamp = self.present_segments()[0].largest_timestamp();
        let mut count = retention::deletable_count(&infos, &self.config, high_watermark, now);
        if count == self.segments.len() && !self.roll(now)? {
            count -= 1;
        }
        if count > 0 {
            let start = self.segments[count].base_offset;
            self.set_log_start_offset(start)?;
        }
        Ok(self.segments_below(self.log_start_offset) > 0)
    }

    /// Returns a task that makes the producer state at the log start offset durable: the snapshots, and the batches below
    /// that offset. It also writes the leader epoch checkpoint: without `log-start-offset-checkpoint`, only the first
    /// leader epoch tells recovery that the deleted segments were not lost.
    ///
    /// If the disk has no space for the leader epochs the task fails, but the log stays online and the producer state is
    /// durable, so that the deletion can free space.
    pub fn sync_before_deletion(&self) -> SyncTask {
        let from = self.recovery_point();
        let to = self.log_start_offset;
        let unflushed =
            self.segments.iter().filter(|segment| segment.base_offset.max(from) < segment.end_offset.min(to));
        let files = unflushed.map(|segment| segment.file.clone()).collect();
        let plan = SyncPlan { files, epochs: true, aux_files: true, dir: true, ..SyncPlan::default() };
        self.durability.task(SyncPlan { tolerates_full_disk: true, ..plan })
    }

    /// Renames the files of the closed segments that end at or below `checkpointed` to `.deleted`, and returns them.
    /// `checkpointed` is the checkpointed log start offset. No segment above it is deleted, because a crash could leave
    /// the segments in any state.
    ///
    /// # Errors
    /// On an I/O error, which takes the log offline.
    #[mutant(
        "retention-keeps-producer-snapshots",
        false => true,
        in self.rename_deleted(segment.base_offset, false, &mut deleted)
    )]
    pub fn delete_segments_below(&mut self, checkpointed: Offset) -> Result<DeletedFiles, LogError> {
        self.check_online()?;
        let count = self.segments_below(checkpointed.min(self.log_start_offset));
        let removed: Vec<Segment> = self.segments.drain(..count).collect();
        self.segments_with_aborts = self.segments_with_aborts.split_off(&self.segments[0].base_offset);
        let mut deleted = DeletedFiles::default();
        for segment in &removed {
            let renamed = self.rename_deleted(segment.base_offset, false, &mut deleted);
            self.offline_on_error(renamed)?;
            self.durability.dir_changed();
        }
        runtime::sometimes!(!removed.is_empty(), "segments below the log start offset were deleted");
        self.assert_invariants();
        self.show_derived_state(Rewrite::Deletion);
        Ok(deleted)
    }

    /// Returns the number of closed segments that end at or below `offset`.
    pub(super) fn segments_below(&self, offset: Offset) -> usize {
        let closed = &self.segments[..self.segments.len() - 1];
        closed.iter().take_while(|segment| segment.end_offset <= offset).count()
    }

    /// Takes the log offline, renames its directory to `-delete`, and returns the new name. The rename is durable after
    /// the next fsync of the disk's root. [`crate::directory::remove`] deletes the directory.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn mark_deleted(&self) -> Result<String, LogError> {
        self.durability.go_offline();
        let to = crate::directory::deleted_name(&self.directory, runtime::rand::uuid());
        match self.disk.rename_away(&self.directory, &to) {
            // An operator has removed the directory.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            renamed => renamed.map_err(|error| LogError::io("rename", &self.directory, error))?,
        }
        let partition = self.partition;
        self.emit(|| LogEvent::Deleted { partition });
        Ok(to)
    }

    /// Stops all writes to the directory, because the log is being discarded and another log may reuse its name.
    pub fn abandon(&self) {
        self.durability.go_offline();
    }

    /// Returns a future for the running sync tasks, or `None` if there are none. Await it before another log reuses the
    /// directory name, because a task may replace files by path.
    pub fn wait_for_tasks(&self) -> Option<impl Future<Output = ()> + Send + use<>> {
        let durability = self.durability.clone();
        durability.is_busy().then_some(async move { durability.wait_for_tasks(0).await })
    }

    /// Renames the files that the segment at `base` has to their `.deleted` names.
    pub(super) fn rename_deleted(
        &mut self,
        base: Offset,
        keeps_snapshot: bool,
        deleted: &mut DeletedFiles,
    ) -> Result<(), LogError> {
        self.durability.on_discarded();
        file_order::remove_segment_with((&self.disk, &self.directory), base, keeps_snapshot, |from| {
            let to = format!("{from}{DELETED_SUFFIX}");
            match self.disk.rename(&from, &to) {
                Ok(()) => deleted.0.push(to),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(LogError::io("rename", from, error)),
            }
            Ok(())
        })?;
        if !keeps_snapshot {
            self.snapshots.remove(&base);
        }
        Ok(())
    }
}
