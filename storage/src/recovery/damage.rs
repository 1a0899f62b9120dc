//! A log in which something is not what was written: what is sound is kept, the rest is set aside.
//!
//! Records are then missing in the middle of the log, and a file says which ([`crate::log::Gap`]). Readers go on after the gap, as after
//! compaction. The gap comes to lie within a segment: between two segments nothing is ever missing, so that a segment that is
//! lost later is noticed.
//!
//! Each repair is durable before the log is loaded again, in an order in which a crash between two steps leaves the same damage or less.

use super::{
    leftovers::{BY_KAFKA, mark_gaps},
    remove_if_present,
    survey::Survey,
};
use crate::{
    error::LogError,
    gap_index::GAP_INDEX,
    log::Gap,
    segment::{Headers, stem},
    stray::{StrayCopy, pieces},
};
use protocol::ids::{Offset, TopicPartition};
use runtime::{
    disk::{Disk, File, Open},
    task,
};

/// What is wrong with a log.
#[derive(Clone, Debug)]
pub(super) enum Damage {
    /// No segment has the records from one offset to another, where the next segment begins, or the log ends.
    Missing { from: Offset, to: Option<Offset> },
    /// The file of this segment holds something that is not sound.
    Unsound { base: Offset, found: Survey, next: Option<Offset>, was_durable: bool },
    /// From this position on the file of a segment has what the next segment has, and that is newer.
    Superseded { base: Offset, position: u64 },
    /// The file that is named for this offset has records that the segment before it has.
    Foreign(Offset),
    /// Nothing: offsets are missing between batches, for the log was compacted, and nothing says so.
    Compacted,
}

/// Why a log is not loaded.
pub(super) enum Failure {
    Log(LogError),
    /// It is, once this is repaired.
    Damaged(Damage),
}

impl From<LogError> for Failure {
    fn from(error: LogError) -> Self {
        Self::Log(error)
    }
}

impl From<Damage> for Failure {
    fn from(damage: Damage) -> Self {
        Self::Damaged(damage)
    }
}

impl Damage {
    /// The first offset of the first segment that the repair changes.
    pub fn begins_at(&self) -> Offset {
        match self {
            Self::Unsound { base: offset, .. }
            | Self::Superseded { base: offset, .. }
            | Self::Missing { from: offset, .. }
            | Self::Foreign(offset) => *offset,
            Self::Compacted => Offset::ZERO,
        }
    }
}

/// Keeps what is sound, and sets aside what was on the device and is not.
///
/// # Errors
/// `NoSpaceToRepair`; otherwise when the disk refuses.
pub(super) async fn repair(
    disk: &Disk,
    directory: &str,
    partition: TopicPartition,
    damage: Damage,
) -> Result<(), LogError> {
    runtime::reachable!("a damaged log was repaired");
    let at = damage.begins_at();
    let repaired = Repair { disk, directory, partition }.run(damage).await;
    repaired.map_err(|error| match error.is_for_lack_of_space() {
        // The others in the log directory are as good as ever.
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
    async fn run(&self, damage: Damage) -> Result<(), LogError> {
        let directory = self.directory;
        match damage {
            Damage::Missing { from, to } => {
                tracing::error!(directory, %from, ?to, "records are missing from a log: a segment is gone, or has lost its end");
                self.note(from, to).await?;
                match to {
                    None => drop(self.open(from, Open::Create)?),
                    Some(to) if self.spans(to, from) => self.rename(to, from)?,
                    // The log begins where it did.
                    Some(_) => drop(self.open(from, Open::Create)?),
                }
                self.sync_names().await
            }
            Damage::Compacted => {
                let marked = mark_gaps(self.disk, directory)?;
                let failed = |error| LogError::io("write", directory, error);
                marked.write_at(BY_KAFKA, 0).map_err(failed)?;
                marked.sync().await.map_err(failed)?;
                self.sync_names().await
            }
            Damage::Foreign(base) => {
                let path = self.path(base);
                tracing::error!(path, "a segment has records that are in the one before it, and is set aside");
                self.set_aside(base).await?;
                remove_if_present(self.disk, &path)?;
                self.remove_indexes(base)?;
                self.sync_names().await
            }
            Damage::Superseded { base, position } => {
                tracing::warn!(path = self.path(base), position, "a segment is truncated to where the next one begins");
                self.truncate(base, position).await
            }
            Damage::Unsound { base, found, next, was_durable } => {
                let (from, to) = (found.first.next_offset, found.sound_again_at(next));
                tracing::error!(
                    path = self.path(base), position = found.first.end, %from, ?to,
                    "records are missing from a log: they are not what was written"
                );
                if to != Some(from) {
                    self.note(from, to).await?;
                }
                if was_durable {
                    self.set_aside(base).await?;
                }
                self.split(base, found).await
            }
        }
    }

    fn path(&self, base: Offset) -> String {
        format!("{}.log", stem(self.directory, base))
    }

    fn open(&self, base: Offset, how: Open) -> Result<File, LogError> {
        let path = self.path(base);
        self.disk.open(&path, how).map_err(|error| LogError::io("open", path, error))
    }

    /// First of all: what is missing must not be taken for compacted.
    async fn note(&self, from: Offset, to: Option<Offset>) -> Result<(), LogError> {
        let gap = Gap { from, to: to.unwrap_or(Offset(i64::MAX)), is_accepted: false };
        gap.note(self.disk, self.directory).await?;
        let marked = mark_gaps(self.disk, self.directory)?;
        marked.sync().await.map_err(|error| LogError::io("sync", self.directory, error))
    }

    /// Copies a segment's file to where an operator finds it.
    async fn set_aside(&self, base: Offset) -> Result<(), LogError> {
        let file = self.open(base, Open::Existing)?;
        let mut copy = StrayCopy::new(self.disk, self.directory, self.partition, u64::MAX);
        let copied = task::blocking(move || {
            let copied = pieces(&file, 0, u64::MAX, |bytes| copy.append(base, bytes));
            (copy, copied)
        });
        let (mut copy, copied) = copied.await.map_err(|error| LogError::io("copy", self.directory, error))?;
        let done = match copied {
            Ok(()) => copy.finish().await,
            Err(error) => Err(error),
        };
        if done.is_err() {
            // Another attempt writes another copy.
            let _ = copy.discard();
        }
        done
    }

    /// Cuts a segment after its first sound batches, and makes a segment of those behind.
    async fn split(&self, base: Offset, found: Survey) -> Result<(), LogError> {
        let from = found.first.next_offset;
        if !found.rest.is_empty() {
            self.write_rest(base, from, &found).await?;
        }
        if from > base || found.rest.is_empty() {
            self.truncate(base, found.first.end).await?;
        }
        self.remove_indexes(from)?;
        self.remove_indexes(base)?;
        self.sync_names().await
    }

    /// Writes the sound batches of a segment behind the first that is missing to a file of their own, which may take its place.
    async fn write_rest(&self, base: Offset, from: Offset, found: &Survey) -> Result<(), LogError> {
        let file = self.open(base, Open::Existing)?;
        let (path, runs) = (self.path(from), found.rest.clone());
        let unfinished = format!("{path}.tmp");
        let to = self.disk.open(&unfinished, Open::Create);
        let to = to.map_err(|error| LogError::io("create", &unfinished, error))?;
        to.truncate(0).map_err(|error| LogError::io("truncate", &unfinished, error))?;
        let into = to.clone();
        let append = move |bytes: &[u8]| {
            into.append(bytes).map(drop).map_err(|error| LogError::io("append to", "a segment", error))
        };
        let copied =
            task::blocking(move || runs.iter().try_for_each(|run| pieces(&file, run.position, run.end, &append)));
        let copied = copied.await.map_err(|error| LogError::io("copy", self.directory, error))?;
        if copied.is_err() {
            remove_if_present(self.disk, &unfinished)?;
        }
        copied?;
        to.sync().await.map_err(|error| LogError::io("sync", &unfinished, error))?;
        self.disk.rename(&unfinished, &path).map_err(|error| LogError::io("rename", &unfinished, error))?;
        self.sync_names().await
    }

    async fn truncate(&self, base: Offset, to: u64) -> Result<(), LogError> {
        let file = self.open(base, Open::Existing)?;
        file.truncate(to).map_err(|error| LogError::io("truncate", self.path(base), error))?;
        file.sync().await.map_err(|error| LogError::io("sync", self.path(base), error))?;
        self.remove_indexes(base)
    }

    /// Whether the indexes of a segment would have room for its last offset if it began earlier.
    fn spans(&self, base: Offset, earlier: Offset) -> bool {
        let Ok(file) = self.open(base, Open::Existing) else { return false };
        let mut headers = Headers::new(file.clone(), stem(self.directory, base).into(), 0, file.len().unwrap_or(0));
        let mut last = base;
        while let Ok(Some((header, _))) = headers.next() {
            last = last.max(header.last_offset());
        }
        last.0 - earlier.0 <= i64::from(i32::MAX)
    }

    /// Lets a segment begin earlier than its first batch.
    fn rename(&self, from: Offset, to: Offset) -> Result<(), LogError> {
        let path = self.path(from);
        self.disk.rename(&path, &self.path(to)).map_err(|error| LogError::io("rename", path, error))?;
        self.remove_indexes(to)?;
        // No batch has changed its position, and the gap index may be the only evidence that one has changed its offset.
        let [old, new] = [from, to].map(|base| format!("{}.{GAP_INDEX}", stem(self.directory, base)));
        if self.disk.exists(&old) {
            self.disk.rename(&old, &new).map_err(|error| LogError::io("rename", &old, error))?;
        }
        self.remove_indexes(from)
    }

    fn remove_indexes(&self, base: Offset) -> Result<(), LogError> {
        let stem = stem(self.directory, base);
        let mut suffixes = ["index", "timeindex", "txnindex", GAP_INDEX].into_iter();
        suffixes.try_for_each(|suffix| remove_if_present(self.disk, &format!("{stem}.{suffix}")))
    }

    async fn sync_names(&self) -> Result<(), LogError> {
        let synced = self.disk.sync_directory(self.directory).await;
        synced.map_err(|error| LogError::io("sync", self.directory, error))
    }
}
