//! Pure. What the journal adds to the durable state of a log, and when its entries must be void.

use super::super::log_files::name_of;
use crate::event::{DirectoryImage, FileImage};
use protocol::ids::Offset;
use storage::journal::{JournalTag, format};

/// Returns the log as a replay of `journal` would leave it: each segment is stable as far as its entries continue it.
pub(super) fn after_replay(log: &DirectoryImage, journal: &[u8]) -> DirectoryImage {
    let mut entries = format::entries(journal);
    entries.sort_by_key(|entry| entry.position);
    let lasting_tags = log.durable_files().iter().filter(|file| log.file(&file.name).is_some());

    let mut replayed = log.clone();
    for tag in lasting_tags.filter_map(|file| JournalTag::parse(&file.name)) {
        let name = name_of(tag.segment, "log");
        let images = replayed.files.iter_mut().chain(replayed.files_at_last_sync.iter_mut().flatten());
        for segment in images.filter(|file| file.name == name) {
            for entry in entries.iter().filter(|entry| entry.tag_id == tag.id) {
                let range = entry.position as usize..entry.position as usize + entry.batches.len();
                if range.start <= segment.stable_length && segment.bytes.get(range.clone()) == Some(entry.batches) {
                    segment.stable_length = segment.stable_length.max(range.end);
                }
            }
        }
    }
    replayed
}

/// Requires that `files` have no tag of a segment below `end`, whose old bytes a replay would write back.
pub(super) fn require_no_tags_below(files: &[FileImage], end: Offset) -> Result<(), String> {
    match files.iter().filter_map(|file| JournalTag::parse(&file.name)).find(|tag| tag.segment < end) {
        Some(tag) => Err(format!("the journal's entries for segment {} are not void", tag.segment)),
        None => Ok(()),
    }
}
