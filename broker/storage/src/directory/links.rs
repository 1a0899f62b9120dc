//! The deletion of a log whose directory is a symbolic link, and of a segment whose file is one.
//!
//! An operator has made the directory behind the link, and it may have other files, such as `lost+found`. So it stays, and
//! only the files with the names of a log are removed. A quarantined link is removed days after it was renamed, when that
//! directory may hold a log that is in use. Then only the link goes. So it does in a copy of a log directory, whose links
//! lead to the original's records.

use super::{META_PROPERTIES, parse_name};
use crate::cleaner::{CLEANED_SUFFIX, SWAP_SUFFIX};
use crate::durability::EPOCHS_FILE;
use crate::error::LogError;
use crate::gap_index::GAP_INDEX;
use crate::markers::Marker;
use crate::recovery::{PARTITION_METADATA, remove_if_present};
use crate::transaction_index::{TXN_CHECKSUM, TXN_INDEX};
use runtime::disk::Disk;
use std::path::Path;

/// The extensions of the files that are named after an offset.
const OFFSET_EXTENSIONS: [&str; 7] = ["log", "index", "timeindex", "snapshot", GAP_INDEX, TXN_INDEX, TXN_CHECKSUM];
const OFFSET_DIGITS: usize = 20;
/// What a file's name gains while it is written, replaced or deleted.
const PASSING_SUFFIXES: [&str; 4] = [".tmp", ".deleted", CLEANED_SUFFIX, SWAP_SUFFIX];

/// Removes the file behind `path`, if that is a link to a segment outside all log directories. Blocks on I/O. An error is
/// only logged, because it must not keep this disk's own space from being freed.
pub(crate) fn remove_segment_behind(disk: &Disk, path: &str) {
    let is_segment = path.rsplit('/').next().is_some_and(|name| name.contains(".log") && is_file_of_log(name));
    let Some(target) = is_segment.then(|| disk.link_target(path)).flatten() else { return };
    let (Some(folder), Some(name)) = (target.parent(), target.file_name()) else { return };
    let folder = Disk::real_unchecked(folder);
    let target = target.display();
    if folder.exists(PARTITION_METADATA) || disk.is_copy(path) {
        tracing::warn!(path, %target, "broker removes only the link of a segment: another log may use its target");
    } else if let Err(error) = folder.remove_file(&name.to_string_lossy()) {
        tracing::warn!(path, %target, %error, "broker cannot remove the file behind the link of a segment");
    }
}

/// Removes the files of a log that lie behind links: that of its directory, and those of its segments. Blocks on I/O.
///
/// # Errors
/// On an I/O error.
pub(super) fn remove_log_behind(disk: &Disk, directory: &str) -> Result<(), LogError> {
    let target = disk.link_target(directory);
    if let Some(target) = &target
        && may_be_in_use(disk, directory, target)?
    {
        let target = target.display();
        tracing::warn!(directory, %target, "broker removes only the link of a log: another log may use its target");
        return Ok(());
    }

    for name in disk.files_behind_links(directory).map_err(|error| LogError::io("list", directory, error))? {
        if is_file_of_log(&name) {
            remove_if_present(disk, &format!("{directory}/{name}"))?;
        }
    }
    Ok(())
}

/// Returns whether another name leads to the target of `link`, the link is a copy of one, or a log has been put there since the link was renamed.
fn may_be_in_use(disk: &Disk, link: &str, target: &Path) -> Result<bool, LogError> {
    let entries = disk.list("").map_err(|error| LogError::io("list", disk.root(), error))?;
    let mut others = entries.iter().filter(|entry| entry.is_directory && entry.name != link);
    let has_other_link = others.any(|other| disk.link_target(&other.name).as_deref() == Some(target));

    let has_name_of_log = target.file_name().is_some_and(|name| parse_name(&name.to_string_lossy()).is_some());
    let is_log_directory = |parent: &Path| Disk::real_unchecked(parent).exists(META_PROPERTIES);
    let is_partition_directory = has_name_of_log && target.parent().is_some_and(is_log_directory);

    let has_newer_log = disk.changed_at(&format!("{link}/{PARTITION_METADATA}")) > disk.changed_at(link);
    Ok(has_other_link || is_partition_directory || has_newer_log || disk.is_copy(link))
}

fn is_file_of_log(mut name: &str) -> bool {
    while let Some(shorter) = PASSING_SUFFIXES.iter().find_map(|suffix| name.strip_suffix(suffix)) {
        name = shorter;
    }
    let is_of_offset = name.split_once('.').is_some_and(|(offset, extension)| {
        let is_offset = offset.len() == OFFSET_DIGITS && offset.bytes().all(|digit| digit.is_ascii_digit());
        is_offset && OFFSET_EXTENSIONS.contains(&extension)
    });
    is_of_offset || name == PARTITION_METADATA || name == EPOCHS_FILE || Marker::parse(name).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::remove;
    use runtime::disk::OpenMode;
    use std::os::unix::fs::symlink;
    use tempfile::TempDir;

    const LINK: &str = "orders-0.0123456789abcdef0123456789abcdef-delete";
    const OWN: [&str; 5] = [
        "00000000000000000000.log",
        "00000000000000000007.index.deleted",
        "compacted",
        "leader-epoch-checkpoint",
        "partition.metadata",
    ];
    const FOREIGN: [&str; 3] = ["00000000000000000000.log.bak", "backup.log", "notes.txt"];

    /// A log directory with a link to `other/orders-0`, which has all of the files above.
    struct Fixture {
        root: TempDir,
        disk: Disk,
        outside: Disk,
    }

    impl Fixture {
        fn new() -> Self {
            let root = tempfile::tempdir().unwrap();
            let outside = Disk::real_unchecked(root.path());
            for directory in ["data", "other", "other/orders-0"] {
                outside.create_directory(directory).unwrap();
            }
            let fixture = Self { disk: Disk::real_unchecked(root.path().join("data")), root, outside };
            for name in OWN.iter().chain(&FOREIGN) {
                fixture.create(&format!("other/orders-0/{name}"));
            }
            fixture.link(LINK);
            fixture
        }

        fn create(&self, path: &str) {
            self.outside.open(path, OpenMode::CreateNew).unwrap();
        }

        fn link(&self, name: &str) {
            symlink("../other/orders-0", self.root.path().join("data").join(name)).unwrap();
        }

        fn left_after_removal(&self) -> Vec<String> {
            remove(&self.disk, LINK).unwrap();
            assert!(!self.disk.exists(LINK));
            self.outside.list("other/orders-0").unwrap().into_iter().map(|entry| entry.name).collect()
        }
    }

    #[test]
    fn removal_takes_only_files_of_log_from_behind_link() {
        assert_eq!(Fixture::new().left_after_removal(), FOREIGN);
    }

    #[test]
    fn removal_takes_file_behind_link_of_segment_unless_another_log_has_it() {
        let fixture = Fixture::new();
        fixture.create("other/moved.log");
        fixture.disk.create_directory("payments-0").unwrap();
        let shared = "other/orders-0/00000000000000000000.log";
        for (target, offset) in [("other/moved.log", 0), (shared, 1)] {
            let link = fixture.root.path().join(format!("data/payments-0/{offset:020}.log"));
            symlink(fixture.root.path().join(target), link).unwrap();
        }

        remove(&fixture.disk, "payments-0").unwrap();
        assert!(!fixture.outside.exists("other/moved.log") && fixture.outside.exists(shared));
    }

    #[test]
    fn removal_takes_only_link_when_another_log_may_use_its_target() {
        let linked_again = Fixture::new();
        linked_again.link("orders-0");

        let in_log_directory = Fixture::new();
        in_log_directory.create("other/meta.properties");

        let reused = Fixture::new();
        let metadata = "other/orders-0/partition.metadata";
        // The clock of a file system is coarse.
        while reused.outside.changed_at(metadata) <= reused.disk.changed_at(LINK) {
            reused.outside.remove_file(metadata).unwrap();
            reused.create(metadata);
        }

        // `cp -a` gives the new link the modification time of the original.
        let copied = Fixture::new();
        let mut touch = std::process::Command::new("touch");
        touch.args(["-h", "-t", "200001010000"]).arg(copied.root.path().join("data").join(LINK));
        assert!(touch.status().unwrap().success());

        for fixture in [linked_again, in_log_directory, reused, copied] {
            assert_eq!(fixture.left_after_removal().len(), OWN.len() + FOREIGN.len());
        }
    }
}
