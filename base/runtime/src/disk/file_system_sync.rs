//! One `syncfs` in place of hundreds of `fsync` calls, like PostgreSQL's `recovery_init_sync_method=syncfs`.
//!
//! It is as safe as `fsync` only on a local file system, and only from Linux 5.17, before which it could ignore a failed
//! journal commit. It also writes all other dirty pages of the file system, so it is cheaper only if there are few.

use super::real::RealDisk;
use std::{fs, io};

/// Fewer syncs than this take little time on their own.
const SYNCS_MIN: usize = 128;
/// The dirty data that a device writes in about the time of one sync, in KiB.
const KIB_PER_SYNC: usize = 512;
/// The most dirty data that is written at once, in KiB. The syncs of the metadata log may have to wait behind it.
const DIRTY_KIB_MAX: usize = 512 << 10;
const LINUX_VERSION_MIN: (u32, u32) = (5, 17);

/// Syncs the file system of a disk, and reports every writeback error since its own creation.
pub(super) struct FileSystemSync<'a> {
    disk: &'a RealDisk,
    root: fs::File,
}

impl<'a> FileSystemSync<'a> {
    /// Returns `None` unless `syncfs` is known to be as safe as this number of syncs, and cheaper.
    pub fn instead_of(disk: &'a RealDisk, syncs: usize) -> Option<Self> {
        // EXPERIMENT
        if syncs < SYNCS_MIN || crate::process::switch('f') {
            return None;
        }
        let release = fs::read_to_string("/proc/sys/kernel/osrelease").ok()?;
        if parse_version(&release)? < LINUX_VERSION_MIN {
            return None;
        }
        let memory = fs::read_to_string("/proc/meminfo").ok()?;
        if parse_dirty_kib(&memory)? > syncs.saturating_mul(KIB_PER_SYNC).min(DIRTY_KIB_MAX) {
            return None;
        }

        let root = disk.call_at("", |path| fs::File::open(path)).ok()?;
        let is_supported = disk.health.call(|| is_ext4_or_xfs(&root)).ok()?;
        is_supported.then_some(Self { disk, root })
    }

    /// Makes all earlier changes of files and directories durable.
    pub fn sync(&self) -> io::Result<()> {
        self.disk.call_at("", |_| {
            sync_file_system(&self.root)?;
            // On ext4 without a journal, `syncfs` writes the last metadata after it has flushed the device's cache.
            self.root.sync_all()
        })
    }
}

fn is_ext4_or_xfs(file: &fs::File) -> io::Result<bool> {
    // `EXT4_SUPER_MAGIC` and `XFS_SUPER_MAGIC` in statfs(2). The type of the field depends on the platform.
    Ok(matches!(rustix::fs::fstatfs(file)?.f_type, 0xef53 | 0x5846_5342))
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

/// Returns the dirty data of all file systems, from the text of `/proc/meminfo`.
fn parse_dirty_kib(memory: &str) -> Option<usize> {
    let amount = memory.lines().find_map(|line| line.strip_prefix("Dirty:"))?;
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
        assert_eq!(parse_dirty_kib("MemFree:  7 kB\nDirty:     95532 kB\n"), Some(95_532));
        assert_eq!(parse_dirty_kib("MemFree:  7 kB\n"), None);
    }
}
