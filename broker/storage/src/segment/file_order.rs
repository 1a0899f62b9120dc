//! The steps that remove or rename the files of a segment, in the order on which log recovery relies after a power loss.

use super::{INDEX_SUFFIXES, stem};
use crate::{error::LogError, recovery::remove_if_present};
use protocol::ids::Offset;
use runtime::{disk::Disk, mutant};

/// Lets a later change of the directory survive a power loss only together with all earlier ones.
#[mutant("directory-changes-are-not-ordered", directory => "missing", in disk.order_changes(directory))]
pub(crate) fn order_changes(disk: &Disk, directory: &str) -> Result<(), LogError> {
    disk.order_changes(directory).map_err(|error| LogError::io("sync", directory, error))
}

/// Calls `remove` with the path of each file that the segment at `base` may have.
///
/// The log file goes before the other files, because recovery cannot notice that a transaction index is missing. It also
/// goes before the next segment's, so that segments which go one by one leave no gap.
pub(crate) fn remove_segment_with(
    (disk, directory): (&Disk, &str),
    base: Offset,
    keeps_snapshot: bool,
    mut remove: impl FnMut(String) -> Result<(), LogError>,
) -> Result<(), LogError> {
    let stem = stem(directory, base);
    remove(format!("{stem}.log"))?;
    order_changes(disk, directory)?;
    for suffix in INDEX_SUFFIXES.into_iter().chain((!keeps_snapshot).then_some("snapshot")) {
        remove(format!("{stem}.{suffix}"))?;
    }
    Ok(())
}

/// Deletes a segment's log file, indexes and producer snapshot.
pub(crate) fn remove_segment(disk: &Disk, directory: &str, base: Offset) -> Result<(), LogError> {
    remove_segment_with((disk, directory), base, false, |path| remove_if_present(disk, &path))
}

/// Calls `rename` with the suffix of each file that a compacted segment may have. The offset index comes first, as
/// [`INDEX_SUFFIXES`] explains. The log file comes last and commits the step, because indexes can be rebuilt.
pub(crate) fn rename_segment_with(
    (disk, directory): (&Disk, &str),
    mut rename: impl FnMut(&str) -> Result<(), LogError>,
) -> Result<(), LogError> {
    let [offset_index, others @ ..] = INDEX_SUFFIXES;
    rename(offset_index)?;
    order_changes(disk, directory)?;
    for suffix in others {
        rename(suffix)?;
    }
    order_changes(disk, directory)?;
    rename("log")
}
