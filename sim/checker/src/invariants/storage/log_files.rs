//! Pure. The names and the contents of the files in a log's directory, for the invariants that look at them.

use crate::event::{DirectoryImage, FileImage};
use protocol::{
    ids::Offset,
    record_batch::{BatchHeader, batches},
};

/// The extensions of a segment's indexes.
pub const INDEXES: [&str; 5] = ["index", "timeindex", "gapindex", "txnindex", "txnchecksum"];

/// Returns the name of the file of this offset, such as `00000000000000000007.log`.
pub fn name_of(offset: Offset, extension: &str) -> String {
    format!("{:020}.{extension}", offset.0)
}

/// Returns the offset that a file is named for, and all that follows it, such as `log` or `log.swap`.
pub fn parse_name(name: &str) -> Option<(Offset, &str)> {
    let (digits, rest) = name.split_at_checked(20)?;
    Some((Offset(digits.parse().ok()?), rest.strip_prefix('.')?))
}

/// Returns the files with this extension, each with its offset, in order.
pub fn with_extension<'a>(files: &'a [FileImage], extension: &str) -> Vec<(Offset, &'a FileImage)> {
    let candidates = files.iter().filter(|file| file.name.get(21..) == Some(extension));
    candidates.filter_map(|file| Some((parse_name(&file.name)?.0, file))).collect()
}

/// Returns whether the name is that of a segment, an index or a producer snapshot that is in use.
pub fn is_segment_file(name: &str) -> bool {
    name.get(21..).is_some_and(|extension| matches!(extension, "log" | "snapshot") || INDEXES.contains(&extension))
}

/// Returns whether an injected fault has hit a file with one of these extensions.
pub fn has_corrupted(log: &DirectoryImage, extensions: &[&str]) -> bool {
    let mut corrupted = log.corrupted.iter().filter_map(|name| parse_name(name));
    corrupted.any(|(_, extension)| extensions.contains(&extension))
}

/// Returns whether an injected fault has hit the segment at `base_offset` or one of its indexes.
pub fn is_segment_corrupted(log: &DirectoryImage, base_offset: Offset) -> bool {
    let mut corrupted = log.corrupted.iter().filter_map(|name| parse_name(name));
    corrupted.any(|(offset, extension)| offset == base_offset && extension != "snapshot")
}

/// A batch in a segment file.
pub struct StoredBatch<'a> {
    pub header: BatchHeader,
    pub position: usize,
    pub bytes: &'a [u8],
}

/// Returns the batches of a segment, up to the first that is incomplete.
pub fn stored_batches(segment: &[u8]) -> impl Iterator<Item = StoredBatch<'_>> {
    let mut end = 0;
    batches(segment).map_while(Result::ok).map(move |(header, bytes)| {
        end += bytes.len();
        StoredBatch { header, position: end - bytes.len(), bytes }
    })
}
