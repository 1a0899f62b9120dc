//! Records that are missing in the middle of a log: they were damaged, or lost with their segment.
//!
//! An empty file for each gap says so (`<first offset>-<offset after it>.missing`). A follower copies them again from its leader. Where the
//! leader has none either, or the replica is elected without them, the gap is accepted (`….accepted`): the log counts as whole.
//! Gaps may overlap: recovery notes one for each damaged segment, from the last record before it.

use super::Log;
use crate::{
    durability::{SyncPlan, SyncTask},
    error::LogError,
    recovery,
};
use protocol::ids::Offset;
use runtime::disk::{Disk, OpenMode};

/// Records that are missing, from one offset to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The first that is missing.
    pub from: Offset,
    /// The first that is there again; `i64::MAX` where the log ends with the gap.
    pub to: Offset,
    /// Whether the log counts as whole without them.
    pub is_accepted: bool,
}

impl Gap {
    /// What the name of such a file says.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let (offsets, suffix) = name.rsplit_once('.')?;
        let (from, to) = offsets.split_once('-')?;
        let is_accepted = suffix == "accepted";
        let is_marker = is_accepted || suffix == "missing";
        Some(Self { from: Offset(from.parse().ok()?), to: Offset(to.parse().ok()?), is_accepted }).filter(|_| is_marker)
    }

    fn path(&self, directory: &str) -> String {
        let suffix = if self.is_accepted { "accepted" } else { "missing" };
        format!("{directory}/{:020}-{:020}.{suffix}", self.from.0, self.to.0)
    }

    /// Notes the gap, durably.
    ///
    /// # Errors
    /// When the disk refuses.
    pub(crate) async fn persist(&self, disk: &Disk, directory: &str) -> Result<(), LogError> {
        let path = self.path(directory);
        disk.open(&path, OpenMode::Create).map_err(|error| LogError::io("create", &path, error))?;
        disk.sync_directory(directory).await.map_err(|error| LogError::io("sync", directory, error))
    }
}

impl Log {
    /// The gaps that are noted.
    pub fn gaps(&self) -> &[Gap] {
        &self.missing
    }

    /// The first gap that is not accepted, from the log's first offset on.
    pub fn first_gap(&self) -> Option<Gap> {
        let start = self.log_start_offset;
        let gaps = self.missing.iter().filter(|gap| gap.to > start && !gap.is_accepted);
        gaps.map(|gap| Gap { from: gap.from.max(start), ..*gap }).min_by_key(|gap| gap.from)
    }

    /// Whether records are missing, and another replica may have them: the log counts up to the first only.
    pub fn is_missing_records(&self) -> bool {
        self.first_gap().is_some()
    }

    /// How many offsets are missing whose records another replica may have.
    pub fn missing_offsets(&self) -> i64 {
        let (start, end) = (self.log_start_offset, self.log_end_offset());
        let mut missing: Vec<&Gap> = self.missing.iter().filter(|gap| !gap.is_accepted).collect();
        missing.sort_by_key(|gap| gap.from);
        let (mut count, mut counted_to) = (0, start);
        for gap in missing {
            count += (gap.to.min(end).0 - gap.from.max(counted_to).0).max(0);
            counted_to = counted_to.max(gap.to);
        }
        count
    }

    /// One past the last record before the first that another replica may have.
    pub fn complete_end_offset(&self) -> Offset {
        self.first_gap().map_or(self.log_end_offset(), |gap| gap.from.min(self.log_end_offset()))
    }

    /// Truncates the log to the first record that is missing, as a follower does that can copy it again, in steps: await each task, and
    /// call this again until there is none. The notes go last, once the truncation is on the device.
    ///
    /// # Errors
    /// When the disk refuses; the log is then offline.
    pub fn truncate_to_missing(&mut self) -> Result<Option<SyncTask>, LogError> {
        let Some(gap) = self.first_gap() else { return Ok(None) };
        if gap.from < self.log_end_offset() {
            return self.truncate_to(gap.from).map(Some);
        }
        if self.durability.recovery_point() < self.log_end_offset() {
            return Ok(Some(self.flush()));
        }
        let end = self.log_end_offset();
        let cleared = self.change_gaps(|disk, directory, gap| match gap.from >= end || !gap.is_accepted {
            true => recovery::remove_if_present(disk, &gap.path(directory)).map(|()| None),
            false => Ok(Some(gap)),
        });
        cleared.map(Some)
    }

    /// No replica that leads has the records that are missing before an offset. Await the task before anything is appended. Nothing, where
    /// none are missing.
    ///
    /// # Errors
    /// When the disk refuses; the log is then offline.
    pub fn accept_missing(&mut self, before: Offset) -> Result<Option<SyncTask>, LogError> {
        if !self.is_missing_records() {
            return Ok(None);
        }
        let end = self.log_end_offset();
        let accepted = self.change_gaps(|disk, directory, gap| {
            // The leader may have the rest of a gap that ends later.
            if gap.to > before {
                return Ok(Some(gap));
            }
            // Nothing is there behind it, and what is appended follows what is there.
            if gap.from >= end {
                return recovery::remove_if_present(disk, &gap.path(directory)).map(|()| None);
            }
            let (from, accepted) = (gap.path(directory), Gap { is_accepted: true, ..gap });
            if !gap.is_accepted {
                let renamed = disk.rename(&from, &accepted.path(directory));
                renamed.map_err(|error| LogError::io("rename", from, error))?;
            }
            Ok(Some(accepted))
        });
        accepted.map(Some)
    }

    fn change_gaps(
        &mut self,
        change: impl Fn(&Disk, &str, Gap) -> Result<Option<Gap>, LogError>,
    ) -> Result<SyncTask, LogError> {
        self.check_online()?;
        let changed = self.missing.iter().map(|gap| change(&self.disk, &self.directory, *gap));
        let changed: Result<Vec<Option<Gap>>, LogError> = changed.collect();
        self.missing = self.offline_on_error(changed)?.into_iter().flatten().collect();
        self.durability.block_until_dir_synced(None);
        Ok(self.durability.task(SyncPlan { dir: true, ..SyncPlan::default() }))
    }
}
