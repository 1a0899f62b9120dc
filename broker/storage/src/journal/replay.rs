//! The replay of the journals after a crash, before any log is opened.
//!
//! The replay looks for each tag in all log directories, because an operator may have moved or copied a log, and also among
//! the quarantined logs. It creates no file, and writes nothing behind a hole. It also writes the bytes that a segment seems to
//! have: after a failed fsync, the kernel serves them from its cache but never stores them. A journal is emptied only when
//! all its segments are synced, so a crash or an error leaves it for the next start.
//!
//! A log was durable up to its last entry, and its recovery is told so. If damage has taken an earlier round, and the
//! segment lacks those bytes, the log therefore counts as damaged, and not as torn.

use super::format::{self, JournalEntry, JournalTag};
use super::{CONCURRENT_SYNCS_MAX, JOURNAL, sync_all};
use crate::{error::LogError, segment::stem};
use collections::SortedMap;
use protocol::ids::Offset;
use runtime::disk::{Disk, DiskWork, File, OpenMode};
use runtime::{mutant, sometimes};
use std::{io::ErrorKind, sync::Arc};

/// What the replay has found in one log directory.
#[derive(Debug, Default)]
pub struct ReplayedJournals {
    /// The offset below which each log that had entries is durable, by the name of its directory.
    pub durable_offsets: SortedMap<String, Offset>,
    /// An error of the directory's own journal, or of a write to one of its logs. No log in it may be opened.
    pub failure: Option<LogError>,
}

/// Where the file of a tag is.
#[derive(Clone)]
struct TagLocation {
    id: u128,
    /// The index of the log directory.
    disk: usize,
    directory: String,
    segment: Offset,
}

/// A segment whose entries are written, and not yet synced.
struct RestoredSegment {
    directory: String,
    file: File,
    durable_offset: Offset,
}

/// Replays and empties the journals of a broker's log directories. Returns a result for each directory.
pub async fn replay(disks: &[Disk]) -> Vec<ReplayedJournals> {
    let mut results: Vec<_> = disks.iter().map(|_| ReplayedJournals::default()).collect();
    let has_entries = |disk: &Disk| {
        let is_empty = || disk.open(JOURNAL, OpenMode::Existing).and_then(|file| file.is_empty()).unwrap_or(false);
        disk.exists(JOURNAL) && !is_empty()
    };
    let with_journal: Vec<usize> = (0..disks.len()).filter(|number| has_entries(&disks[*number])).collect();
    if disks.iter().any(|disk| disk.exists(JOURNAL)) {
        // An operator may have moved a log with its tag to one of the other directories.
        for disk in disks.iter().filter(|disk| !disk.exists(JOURNAL)) {
            // Only such a log needs the file, and it reports the lack.
            let _ = disk.open(JOURNAL, OpenMode::Create);
        }
    }
    if with_journal.is_empty() {
        return results;
    }

    let mut tags = Vec::new();
    for (number, disk) in disks.iter().enumerate() {
        let own = disk.clone();
        match blocking(disk, move || find_tags(number, &own)).await {
            Ok(found) => tags.extend(found),
            Err(error) => results[number].failure = Some(error),
        }
    }
    for number in with_journal {
        if let Err(error) = replay_one(number, disks, &tags, &mut results).await {
            results[number].failure.get_or_insert(error);
        }
    }
    results
}

async fn blocking<T: Send + 'static>(
    disk: &Disk,
    work: impl FnOnce() -> Result<T, LogError> + Send + 'static,
) -> Result<T, LogError> {
    disk.blocking(DiskWork::Maintenance, work).await.map_err(|error| LogError::io("replay", JOURNAL, error))?
}

fn find_tags(number: usize, disk: &Disk) -> Result<Vec<TagLocation>, LogError> {
    let list = |path: &str| disk.list(path).map_err(|error| LogError::io("list", path, error));
    let mut tags = Vec::new();
    for (directory, kind) in crate::directory::list(disk)? {
        if kind == crate::directory::SubdirectoryKind::Other {
            continue;
        }
        let files = match list(&directory) {
            Err(error) if !error.is_disk_failure() => continue,
            files => files?,
        };
        for JournalTag { id, segment } in files.iter().filter_map(|file| JournalTag::parse(&file.name)) {
            tags.push(TagLocation { id, disk: number, directory: directory.clone(), segment });
        }
    }
    Ok(tags)
}

/// Replays the journal of one log directory. An error of a directory with its logs fails that directory, and keeps the
/// journal. The journal's own directory then fails too, because it cannot start a new one.
async fn replay_one(
    number: usize,
    disks: &[Disk],
    tags: &[TagLocation],
    results: &mut [ReplayedJournals],
) -> Result<(), LogError> {
    let own = disks[number].clone();
    let read = move || own.read(JOURNAL).map_err(|error| LogError::io("read", JOURNAL, error));
    let journal = Arc::new(blocking(&disks[number], read).await?);

    let mut segments = 0;
    let mut failure = results[number].failure.clone();
    for (target, disk) in disks.iter().enumerate() {
        let local_tags = tags.iter().filter(|tag| tag.disk == target).cloned().collect();
        match restore_and_sync(disk, journal.clone(), local_tags).await {
            Ok(restored) => {
                segments += restored.len();
                for RestoredSegment { directory, durable_offset, .. } in restored {
                    let offset = results[target].durable_offsets.entry(directory).or_default();
                    *offset = durable_offset.max(*offset);
                }
            }
            Err(error) => failure = Some(results[target].failure.get_or_insert(error).clone()),
        }
    }
    failure.map_or(Ok(()), Err)?;

    sometimes!(segments > 0, "a broker replays its journal");
    tracing::info!(directory = %disks[number].root(), segments, "broker has replayed its journal");
    let own = disks[number].clone();
    let empty = move || own.open(JOURNAL, OpenMode::Existing)?.truncate(0);
    blocking(&disks[number], move || empty().map_err(|error| LogError::io("truncate", JOURNAL, error))).await
}

/// Checks that the log directory of a log with a tag has a journal, which the replay has thus seen.
///
/// # Errors
/// If it has none. The log may lack committed records, and nothing else would show that. The error fails the whole log
/// directory, whose other logs would otherwise create a new journal.
pub(crate) fn check_present(disk: &Disk, directory: &str) -> Result<(), LogError> {
    let explain = |error: std::io::Error| match error.kind() {
        ErrorKind::NotFound => std::io::Error::other(format!(
            "it is missing, and may have the newest records of {directory}: put it back, or create it empty to go on \
             without them"
        )),
        _ => error,
    };
    disk.open(JOURNAL, OpenMode::Existing).map(drop).map_err(|error| LogError::io("open", JOURNAL, explain(error)))
}

#[mutant("replay-is-not-synced", restored.is_empty() => true)]
async fn restore_and_sync(
    disk: &Disk,
    journal: Arc<Vec<u8>>,
    tags: Vec<TagLocation>,
) -> Result<Vec<RestoredSegment>, LogError> {
    if tags.is_empty() {
        return Ok(Vec::new());
    }
    let own = disk.clone();
    let restored = blocking(disk, move || restore_segments(&own, &journal, &tags)).await?;
    if !restored.is_empty() {
        sync_all(restored.iter().map(sync).collect(), CONCURRENT_SYNCS_MAX).await?;
    }
    Ok(restored)
}

async fn sync(segment: &RestoredSegment) -> Result<(), LogError> {
    segment.file.sync().await.map_err(|error| LogError::io("sync", &segment.directory, error))
}

#[mutant("journal-is-not-replayed", format::entries(journal) => Vec::new())]
fn restore_segments(disk: &Disk, journal: &[u8], tags: &[TagLocation]) -> Result<Vec<RestoredSegment>, LogError> {
    let mut entries = format::entries(journal);
    entries.sort_by_key(|entry| (entry.tag_id, entry.position));
    let by_tag: SortedMap<u128, &[JournalEntry<'_>]> =
        entries.chunk_by(|one, other| one.tag_id == other.tag_id).map(|chunk| (chunk[0].tag_id, chunk)).collect();
    sometimes!(by_tag.len() > tags.len(), "the replay skips the entries of a tag that was removed");

    let mut restored = Vec::new();
    for TagLocation { id, directory, segment, .. } in tags {
        let Some(of_segment) = by_tag.get(id) else { continue };
        let path = format!("{}.log", stem(directory, *segment));
        let file = match disk.open(&path, OpenMode::Existing) {
            Ok(file) => file,
            // A truncation or retention has deleted it.
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            Err(error) => return Err(LogError::io("open", path, error)),
        };
        write_entries(&file, &path, of_segment).map_err(|error| LogError::io("write", &path, error))?;
        let durable_offset = of_segment.iter().map(|entry| entry.end_offset).max().unwrap_or_default();
        restored.push(RestoredSegment { directory: directory.clone(), file, durable_offset });
    }
    Ok(restored)
}

/// `entries` are in the order of their positions.
#[mutant("replay-trusts-segment-length", entry.batches => if entry.position < length { &[] } else { entry.batches })]
fn write_entries(file: &File, path: &str, entries: &[JournalEntry<'_>]) -> std::io::Result<()> {
    let modified = file.modified()?;
    for entry in entries {
        let length = file.len()?;
        if entry.position > length {
            tracing::error!(path, length, position = entry.position, "segment ends before an entry of the journal");
            break;
        }
        sometimes!(entry.position == length, "the replay restores records that a segment has lost");
        file.write_at(entry.batches, entry.position)?;
    }
    // Retention uses the modification time for records without a timestamp. Only the file's owner may set it.
    let _ = file.set_modified(modified);
    Ok(())
}
