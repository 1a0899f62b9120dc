//! One `syncfs` in place of hundreds of `fsync` calls, like PostgreSQL's `recovery_init_sync_method=syncfs`.
//!
//! It is as safe as `fsync` only on a local file system, and only from Linux 5.17, before which it could ignore a failed
//! journal commit. It also writes all other dirty pages of the file system, so it is cheaper only if there are few.

use super::real::RealDisk;
use std::{fs, io, path::Path};

/// The most data that may be waiting for the device, in KiB. The syncs of the metadata log may queue behind it, for a
/// second on a slow cloud disk.
const UNWRITTEN_KIB_MAX: usize = 128 << 10;
const LINUX_VERSION_MIN: (u32, u32) = (5, 17);

/// Syncs the file system of a disk, and reports every writeback error since its own creation.
pub(super) struct FileSystemSync<'a> {
    disk: &'a RealDisk,
    root: fs::File,
}

impl<'a> FileSystemSync<'a> {
    /// Returns `None` unless `syncfs` is known to be safe and cheap.
    pub fn if_suitable(disk: &'a RealDisk) -> Option<Self> {
        let release = fs::read_to_string("/proc/sys/kernel/osrelease").ok()?;
        if parse_version(&release)? < LINUX_VERSION_MIN {
            return None;
        }
        let memory = fs::read_to_string("/proc/meminfo").ok()?;
        let unwritten_kib = parse_kib(&memory, "Dirty:")? + parse_kib(&memory, "Writeback:")?;
        if unwritten_kib > UNWRITTEN_KIB_MAX {
            return None;
        }

        let root = disk.call_at("", |path| fs::File::open(path)).ok()?;
        let is_supported = disk.call_at("", is_ext4_or_xfs).ok()?;
        is_supported.then_some(Self { disk, root })
    }

    /// Makes all earlier changes of files and directories durable.
    pub fn sync(&self) -> io::Result<()> {
        self.disk.call_at("", |_| self.disk.timed_sync(|| sync_file_system(&self.root)))?;
        // On ext4 without a journal, `syncfs` writes the last metadata after it has flushed the device's cache. The probe
        // flushes it again. An `fsync` of the root would too, but could take an error that a later one must report.
        match self.disk.probe() {
            // The probe needs a free block. Failing for that would fail logs whose files are complete.
            Err(error) if super::is_out_of_space(&error) => self.disk.sync_directory(""),
            probed => probed,
        }
    }
}

pub(super) fn is_ext4_or_xfs(path: &Path) -> io::Result<bool> {
    // `EXT4_SUPER_MAGIC` and `XFS_SUPER_MAGIC` in statfs(2). The type of the field depends on the platform.
    Ok(matches!(rustix::fs::statfs(path)?.f_type, 0xef53 | 0x5846_5342))
}

#[cfg(target_os = "linux")]
fn sync_file_system(file: &fs::File) -> io::Result<()> {
    Ok(rustix::fs::syncfs(file)?)
}

#[cfg(not(target_os = "linux"))]
fn sync_file_system(_file: &fs::File) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns the major and minor version of a kernel release such as `6.1.0-18-amd64`.
fn parse_version(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split('.');
    let major = numbers.next()?.parse().ok()?;
    let minor = numbers.next()?.parse().ok()?;
    Some((major, minor))
}

/// Returns an amount from the text of `/proc/meminfo`.
fn parse_kib(memory: &str, label: &str) -> Option<usize> {
    let amount = memory.lines().find_map(|line| line.strip_prefix(label))?;
    amount.strip_suffix("kB")?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kernel_versions_compare_as_numbers() {
        assert!(parse_version("5.4.0-150-generic\n").unwrap() < LINUX_VERSION_MIN);
        assert!(parse_version("6.1.0-18-amd64\n").unwrap() > LINUX_VERSION_MIN);
        assert_eq!(parse_version("unknown"), None);
    }

    #[test]
    fn dirty_data_is_unknown_without_its_line() {
        assert_eq!(parse_kib("MemFree:  7 kB\nDirty:     95532 kB\n", "Dirty:"), Some(95_532));
        assert_eq!(parse_kib("MemFree:  7 kB\n", "Dirty:"), None);
    }
}
