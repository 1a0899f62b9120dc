//! Repair of a corrupt log: valid batches are kept, and corrupt data is quarantined.
//!
//! A repair leaves a gap in the middle of the log, which a marker file records ([`crate::log::Gap`]). Reads skip the
//! gap, as they do after compaction. The gap is placed inside a segment: segments stay contiguous, so that the later
//! loss of a segment is detected.
//!
//! Each repair is durable before the log is loaded again. Its steps are ordered so that a crash between any two adds no
//! corruption.
//!
//! **Limitation.** A transaction whose marker is lost loses its outcome (`docs/running.md`). The marker is not
//! recreated: the transaction index has neither its epochs nor any COMMIT, and a replica that has the original would
//! differ at that offset. The repair logs the aborted transactions that are affected.

use super::{
    leftovers::{COMPACTED_BY_KAFKA, mark_gaps},
    remove_if_present,
    survey::{SegmentSurvey, ValidRun},
};
use crate::{
    error::LogError,
    gap_index::GAP_INDEX,
    log::Gap,
    producer_state::AbortedTransaction,
    segment::{HeaderIterator, INDEX_SUFFIXES, stem},
    stray::{StrayCopy, for_each_chunk},
    transaction_index::{TXN_INDEX, salvage},
};
use collections::SortedSet;
use protocol::ids::{Offset, TopicPartition};
use runtime::{
    disk::{Disk, File, OpenMode},
    task,
};
use std::ops::Range;

/// A defect that recovery must repair before it can load the log.
#[derive(Clone, Debug)]
pub(super) enum LogDefect {
    /// No segment holds the records in `from..to`. `to` is the base offset of the next segment, or `None` at the end of
    /// the log.
    Missing { from: Offset, to: Option<Offset> },
    /// The segment file contains invalid batches.
    Corrupt { base: Offset, survey: SegmentSurvey, next: Option<Offset>, was_durable: bool },
    /// From `position` on, the segment overlaps the next segment, which is newer.
    Superseded { base: Offset, position: u64 },
    /// The segment with this base offset is misplaced: its offsets belong to the previous segment.
    Misplaced(Offset),
    /// Not corruption: the log has offset gaps because it was compacted, but it has no marker file for compaction.
    Compacted,
}

/// The reason why an attempt to load a log failed.
pub(super) enum LoadError {
    Log(LogError),
    /// The log must be repaired before the next attempt.
    NeedsRepair(LogDefect),
    /// As `NeedsRepair`, and the next attempt must continue a scan of all segments: the repair may remove the batch
    /// that caused the scan.
    FullScanNeedsRepair(LogDefect),
}

impl From<LogError> for LoadError {
    fn from(error: LogError) -> Self {
        Self::Log(error)
    }
}

impl From<LogDefect> for LoadError {
    fn from(defect: LogDefect) -> Self {
        Self::NeedsRepair(defect)
    }
}

impl LogDefect {
    /// Returns the base offset of the first segment that the repair changes.
    pub fn start_offset(&self) -> Offset {
        match self {
            Self::Corrupt { base: offset, .. }
            | Self::Superseded { base: offset, .. }
            | Self::Missing { from: offset, .. }
            | Self::Misplaced(offset) => *offset,
            Self::Compacted => Offset::ZERO,
        }
    }
}

/// Repairs one defect: keeps the valid batches, and quarantines corrupt data that had been durable.
///
/// # Errors
/// `NoSpaceToRepair` if the disk is full; otherwise the I/O error.
pub(super) async fn repair(
    disk: &Disk,
    directory: &str,
    partition: TopicPartition,
    defect: LogDefect,
) -> Result<(), LogError> {
    runtime::reachable!("recovery repaired a corrupt log");
    let at = defect.start_offset();
    let repaired = Repair { disk, directory, partition }.run(defect).await;
    repaired.map_err(|error| match error.is_disk_full() {
        // Only this log fails; the other logs in the log directory are unaffected.
        true => LogError::NoSpaceToRepair { path: format!("{}.log", stem(directory, at)) },
        false => error,
    })
}

struct Repair<'a> {
    disk: &'a Disk,
    directory: &'a str,
    partition: TopicPartition,
}

impl Repair<'_> {
    async fn run(&self, defect: LogDefect) -> Result<(), LogError> {
        let directory = self.directory;
        match defect {
            LogDefect::Missing { from, to } => {
                tracing::error!(directory, %from, ?to, "log recovery found missing records: a segment is missing or truncated");
                self.log_lost_aborts(from, to, &[]);
                self.record_gap(from, to).await?;
                match to {
                    None => drop(self.open(from, OpenMode::Create)?),
                    Some(to) if self.can_rebase(to, from) => self.rebase(to, from)?,
                    // An empty segment preserves the log start offset.
                    Some(_) => drop(self.open(from, OpenMode::Create)?),
                }
                self.sync_directory().await
            }
            LogDefect::Compacted => {
                let marker = mark_gaps(self.disk, directory)?;
                let failed = |error| LogError::io("write", directory, error);
                marker.write_at(COMPACTED_BY_KAFKA, 0).map_err(failed)?;
                marker.sync().await.map_err(failed)?;
                self.sync_directory().await
            }
            LogDefect::Misplaced(base) => {
                let path = self.path(base);
                tracing::error!(path, "quarantining segment: its offsets overlap the previous segment");
                self.quarantine(base).await?;
                remove_if_present(self.disk, &path)?;
                self.remove_indexes(base)?;
                self.sync_directory().await
            }
            LogDefect::Superseded { base, position } => {
                tracing::warn!(
                    path = self.path(base),
                    position,
                    "truncating segment to the base offset of the next segment"
                );
                self.truncate(base, position).await
            }
            LogDefect::Corrupt { base, survey, next, was_durable } => {
                let (from, to) = (survey.first.next_offset, survey.gap_end_offset(next));
                tracing::error!(
                    path = self.path(base), position = survey.first.end, %from, ?to,
                    "log recovery found corrupt batches: their records are missing from the log"
                );
                self.log_lost_aborts(from, next, &survey.rest);
                if to != Some(from) {
                    self.record_gap(from, to).await?;
                }
                if was_durable {
                    self.quarantine(base).await?;
                }
                self.split(base, survey).await
            }
        }
    }

    fn path(&self, base: Offset) -> String {
        format!("{}.log", stem(self.directory, base))
    }

    fn open(&self, base: Offset, mode: OpenMode) -> Result<File, LogError> {
        let path = self.path(base);
        self.disk.open(&path, mode).map_err(|error| LogError::io("open", path, error))
    }

    fn log_lost_aborts(&self, from: Offset, to: Option<Offset>, kept: &[ValidRun]) {
        let directory = self.directory;
        match self.lost_aborts(from..to.unwrap_or(Offset(i64::MAX)), kept) {
            Ok(lost) => {
                for AbortedTransaction { producer_id, first_offset, last_offset, .. } in lost {
                    tracing::error!(
                        directory, %producer_id, %first_offset, %last_offset,
                        "an ABORT marker is lost: unless another replica has it, consumers may read the aborted records"
                    );
                }
            }
            Err(error) => tracing::warn!(directory, %error, "cannot determine whether ABORT markers are lost"),
        }
    }

    /// Returns the aborted transactions whose markers are within `offsets`, but in none of the `kept` runs.
    fn lost_aborts(&self, offsets: Range<Offset>, kept: &[ValidRun]) -> Result<Vec<AbortedTransaction>, LogError> {
        let files = self.disk.list(self.directory).map_err(|error| LogError::io("list", self.directory, error))?;
        let base_of = |name: &str| name.strip_suffix(TXN_INDEX)?.strip_suffix('.')?.parse().ok().map(Offset);
        let bases: SortedSet<Offset> = files.iter().filter_map(|file| base_of(&file.name)).collect();
        let mut lost = Vec::new();
        for base in bases.range(..offsets.start).next_back().into_iter().chain(bases.range(offsets.start..)) {
            if *base < offsets.end {
                lost.extend(salvage(self.disk, &stem(self.directory, *base))?);
            }
        }
        let is_kept = |marker| kept.iter().any(|run| (run.base_offset..run.next_offset).contains(&marker));
        lost.retain(|entry| offsets.contains(&entry.last_offset) && !is_kept(entry.last_offset));
        Ok(lost)
    }

    /// Writes the gap's marker file durably. This must be the first step, so that lost records are never mistaken for
    /// compacted ones.
    async fn record_gap(&self, from: Offset, to: Option<Offset>) -> Result<(), LogError> {
        let gap = Gap { from, to: to.unwrap_or(Offset(i64::MAX)), is_accepted: false };
        gap.persist(self.disk, self.directory).await?;
        let marker = mark_gaps(self.disk, self.directory)?;
        marker.sync().await.map_err(|error| LogError::io("sync", self.directory, error))
    }

    /// Copies a segment file to a `-stray` directory, where an operator can inspect it.
    async fn quarantine(&self, base: Offset) -> Result<(), LogError> {
        let file = self.open(base, OpenMode::Existing)?;
        let mut copy = StrayCopy::new(self.disk, self.directory, self.partition, u64::MAX);
        let copied = task::blocking(move || {
            let copied = for_each_chunk(&file, 0, u64::MAX, |bytes| copy.append(base, bytes));
            (copy, copied)
        });
        let (mut copy, copied) = copied.await.map_err(|error| LogError::io("copy", self.directory, error))?;
        let done = match copied {
            Ok(()) => copy.finish().await,
            Err(error) => Err(error),
        };
        if done.is_err() {
            // The next attempt writes a new copy.
            let _ = copy.discard();
        }
        done
    }

    /// Truncates a segment to its valid prefix, and moves the valid batches after the corruption to a new segment.
    async fn split(&self, base: Offset, survey: SegmentSurvey) -> Result<(), LogError> {
        let from = survey.first.next_offset;
        if !survey.rest.is_empty() {
            self.write_remainder(base, from, &survey).await?;
        }
        if from > base || survey.rest.is_empty() {
            self.truncate(base, survey.first.end).await?;
        }
        self.remove_indexes(from)?;
        self.remove_indexes(base)?;
        self.sync_directory().await
    }

    /// Writes the valid batches after the first corrupt one to a segment with base offset `from`. If that is `base`, it
    /// replaces the original.
    async fn write_remainder(&self, base: Offset, from: Offset, survey: &SegmentSurvey) -> Result<(), LogError> {
        let file = self.open(base, OpenMode::Existing)?;
        let (path, runs) = (self.path(from), survey.rest.clone());
        let tmp_path = format!("{path}.tmp");
        let to = self.disk.open(&tmp_path, OpenMode::Create);
        let to = to.map_err(|error| LogError::io("create", &tmp_path, error))?;
        to.truncate(0).map_err(|error| LogError::io("truncate", &tmp_path, error))?;
        let into = to.clone();
        let append = move |bytes: &[u8]| {
            into.append(bytes).map(drop).map_err(|error| LogError::io("append to", "a segment", error))
        };
        let copied = task::blocking(move || {
            runs.iter().try_for_each(|run| for_each_chunk(&file, run.position, run.end, &append))
        });
        let copied = copied.await.map_err(|error| LogError::io("copy", self.directory, error))?;
        if copied.is_err() {
            remove_if_present(self.disk, &tmp_path)?;
        }
        copied?;
        to.sync().await.map_err(|error| LogError::io("sync", &tmp_path, error))?;
        self.disk.rename(&tmp_path, &path).map_err(|error| LogError::io("rename", &tmp_path, error))?;
        self.sync_directory().await
    }

    async fn truncate(&self, base: Offset, to: u64) -> Result<(), LogError> {
        let file = self.open(base, OpenMode::Existing)?;
        file.truncate(to).map_err(|error| LogError::io("truncate", self.path(base), error))?;
        file.sync().await.map_err(|error| LogError::io("sync", self.path(base), error))?;
        self.remove_indexes(base)
    }

    /// Returns whether the segment's last offset would still fit a 32-bit relative offset if its base offset were
    /// `earlier`.
    fn can_rebase(&self, base: Offset, earlier: Offset) -> bool {
        let Ok(file) = self.open(base, OpenMode::Existing) else { return false };
        let mut headers =
            HeaderIterator::new(file.clone(), stem(self.directory, base).into(), 0, file.len().unwrap_or(0));
        let mut last = base;
        while let Ok(Some((header, _))) = headers.next() {
            last = last.max(header.last_offset());
        }
        last.0 - earlier.0 <= i64::from(i32::MAX)
    }

    /// Renames a segment to a base offset below its first batch.
    fn rebase(&self, from: Offset, to: Offset) -> Result<(), LogError> {
        let path = self.path(from);
        self.disk.rename(&path, &self.path(to)).map_err(|error| LogError::io("rename", path, error))?;
        self.remove_indexes(to)?;
        // Keep the gap index: file positions are unchanged, and it may be the only evidence of a corrupt base offset.
        let [old, new] = [from, to].map(|base| format!("{}.{GAP_INDEX}", stem(self.directory, base)));
        if self.disk.exists(&old) {
            self.disk.rename(&old, &new).map_err(|error| LogError::io("rename", &old, error))?;
        }
        self.remove_indexes(from)
    }

    fn remove_indexes(&self, base: Offset) -> Result<(), LogError> {
        let stem = stem(self.directory, base);
        INDEX_SUFFIXES.iter().try_for_each(|suffix| remove_if_present(self.disk, &format!("{stem}.{suffix}")))
    }

    async fn sync_directory(&self) -> Result<(), LogError> {
        let synced = self.disk.sync_directory(self.directory).await;
        synced.map_err(|error| LogError::io("sync", self.directory, error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transaction_index::TransactionIndex;
    use protocol::ids::{PartitionIndex, ProducerId, TopicId};
    use runtime::simulation::{
        self, SimOptions,
        disk::{FileCorruption, SimDisk},
    };

    #[test]
    fn repair_finds_lost_abort_markers_in_intact_indexes() {
        let test = || async {
            let (device, directory) = (SimDisk::new(1), "t-0");
            let disk = Disk::simulated(device.clone());
            disk.create_directory(directory).unwrap();
            let aborted = |marker| AbortedTransaction {
                producer_id: ProducerId(7),
                first_offset: Offset(marker - 1),
                last_offset: Offset(marker),
                last_stable_offset: Offset(marker + 1),
            };
            for base in [0, 10, 20] {
                let index = TransactionIndex::from_entries([1, 3, 5].map(|at| aborted(base + at)));
                index.write(&disk, (&stem(directory, Offset(base)), ""), 0).unwrap();
            }
            let partition = TopicPartition { topic_id: TopicId(uuid::Uuid::nil()), partition: PartitionIndex(0) };
            let kept = [ValidRun { next_offset: Offset(6), ..ValidRun::empty(Offset(4)) }];
            let lost = || Repair { disk: &disk, directory, partition }.lost_aborts(Offset(3)..Offset(13), &kept);
            assert_eq!(lost().unwrap(), [3, 11].map(aborted));
            let path = format!("{}.{TXN_INDEX}", stem(directory, Offset(10)));
            assert!(device.corrupt(&path, FileCorruption::FlipBit { position: 9, bit: 0 }));
            assert_eq!(lost().unwrap(), [aborted(3)]);
        };
        simulation::run(1, SimOptions::default(), test).result.expect("the test passes");
    }
}
