//! File descriptor management under the process's open file limit (`RLIMIT_NOFILE`), which log files and connections
//! share.
//!
//! Files use at most half of the limit: idle files are closed and reopened on demand. The highest descriptors below the
//! limit are reserved. Client connections may use none of the reserve, other connections its first half, and files all
//! of it.
//!
//! A file operation that fails for lack of descriptors or memory waits and retries. It does not count as a disk
//! failure.

mod cache;

pub use cache::removed_open_files;
pub(crate) use cache::{CachedDescriptor, close_idle, remove, rename, rename_away, tick};

use rustix::{
    io::Errno,
    process::{Resource, Rlimit, getrlimit, setrlimit},
};
use std::{
    fmt, io,
    os::fd::AsRawFd,
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// The reserve is an eighth of the limit, and at most this many descriptors.
const RESERVED_MAX: u64 = 4_096;
/// `OPEN_MAX` in the `sys/syslimits.h` of macOS.
const MACOS_OPEN_MAX: u64 = 10_240;
/// The backoff before retrying a system call that failed for lack of descriptors or memory.
const SHORTAGE_PAUSE: Duration = Duration::from_millis(5);
/// The number of backoffs between two calls of the shortage handler.
const SHORTAGE_REPORT_EVERY: u64 = 1_000;

static SHORTAGE_HANDLER: OnceLock<fn(&io::Error)> = OnceLock::new();
/// The time of the last backoff, in nanoseconds.
static LAST_SHORTAGE: AtomicU64 = AtomicU64::new(0);

/// Raises the soft limit to the hard limit, as the JVM does for Kafka.
///
/// # Errors
/// Fails if `setrlimit` fails; the limit is then unchanged.
pub fn raise_limit() -> io::Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    // On macOS the hard limit is usually infinite, which setrlimit(2) does not accept as a soft limit.
    let current = maximum.or(Some(limit().max(MACOS_OPEN_MAX)));
    Ok(setrlimit(Resource::Nofile, Rlimit { current, maximum })?)
}

/// Sets the handler that is called every five seconds while a file operation waits for descriptors or memory. Only the
/// first call has an effect.
pub fn set_shortage_handler(handler: fn(&io::Error)) {
    let _ = SHORTAGE_HANDLER.set(handler);
}

/// The error returned to the remaining readers of a file that this process removed and then had to close.
#[derive(Debug)]
struct RemovedFile;

impl fmt::Display for RemovedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the file was removed, and closed for lack of file descriptors")
    }
}

impl std::error::Error for RemovedFile {}

/// Returns whether an operation failed because this process removed the file and then closed it to free its descriptor.
/// Such an error does not indicate a disk failure.
pub fn is_removed_file(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<RemovedFile>())
}

fn limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

fn reserve(limit: u64) -> u64 {
    (limit / 8).min(RESERVED_MAX)
}

/// POSIX assigns the lowest free number, so all descriptors below a new one are in use.
fn is_in_reserve(descriptor: &impl AsRawFd, divisor: u64) -> bool {
    let limit = limit();
    descriptor.as_raw_fd() as u64 >= limit - reserve(limit) / divisor
}

/// Returns whether a new descriptor is in the reserve, which client connections must not use.
pub(crate) fn is_reserved(descriptor: &impl AsRawFd) -> bool {
    is_in_reserve(descriptor, 1)
}

/// Returns whether a new descriptor is in the upper half of the reserve, which only files may use.
pub(crate) fn is_reserved_for_files(descriptor: &impl AsRawFd) -> bool {
    is_in_reserve(descriptor, 2)
}

/// Returns when any file operation last waited for descriptors or memory, in nanoseconds of [`crate::time::now`].
pub(crate) fn last_shortage() -> u64 {
    LAST_SHORTAGE.load(Ordering::Relaxed)
}

/// Retries an idempotent file operation while the system is out of descriptors or memory; such errors are not disk
/// failures. Must not be used for `fsync`: a retry could succeed although the kernel dropped the dirty pages.
pub(crate) fn retry_while_busy<T>(mut operation: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let mut pauses = 0u64;
    loop {
        let error = match operation() {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        match Errno::from_io_error(&error) {
            Some(Errno::MFILE | Errno::NFILE) if close_idle() => continue,
            Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM | Errno::AGAIN) => {}
            _ => return Err(error),
        }
        std::thread::sleep(SHORTAGE_PAUSE);
        LAST_SHORTAGE.store(crate::time::now().as_nanos(), Ordering::Relaxed);
        pauses += 1;
        if let Some(handler) = SHORTAGE_HANDLER.get().filter(|_| pauses.is_multiple_of(SHORTAGE_REPORT_EVERY)) {
            handler(&error);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_while_busy_retries_shortage_but_not_disk_error() {
        let mut errors = [Errno::NOMEM, Errno::AGAIN, Errno::IO].into_iter();
        let result = retry_while_busy(|| errors.next().map_or(Ok(()), |errno| Err(errno.into())));
        assert_eq!(Errno::from_io_error(&result.unwrap_err()), Some(Errno::IO));
    }

    #[test]
    fn retry_while_busy_retries_when_out_of_descriptors() {
        const NAME: &str = "descriptors::tests::retry_while_busy_retries_when_out_of_descriptors";
        const IS_ALONE: &str = "DESCRIPTORS_TEST_IS_ALONE";
        if std::env::var_os(IS_ALONE).is_none() {
            // These errors close idle files, including those of other tests, so this test runs in a separate process.
            let mut command = std::process::Command::new(std::env::current_exe().unwrap());
            let output = command.args(["--exact", NAME]).env(IS_ALONE, "1").output().unwrap();
            let report = String::from_utf8_lossy(&output.stdout);
            assert!(output.status.success() && report.contains(" 1 passed"), "{report}");
            return;
        }
        let mut errors = [Errno::MFILE, Errno::NFILE].into_iter();
        retry_while_busy(|| errors.next().map_or(Ok(()), |errno| Err(errno.into()))).unwrap();
    }
}
