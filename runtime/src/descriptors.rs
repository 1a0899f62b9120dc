//! The process's limit on file descriptors, which log segments and connections share.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::{io, os::fd::AsRawFd};

/// The last descriptors below the limit are kept for logs and other nodes: an eighth, and at most this many.
const RESERVED_MAX: u64 = 4_096;

/// Raises the soft limit to the hard limit, as the JVM does for Kafka.
///
/// # Errors
/// When the system refuses; the limit is then unchanged.
pub fn raise_limit() -> io::Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    Ok(setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?)
}

/// POSIX assigns the lowest free number, so a new descriptor's number shows that all below it are in use.
pub(crate) fn is_reserved(descriptor: &impl AsRawFd) -> bool {
    let limit = getrlimit(Resource::Nofile).current;
    limit.is_some_and(|limit| descriptor.as_raw_fd() as u64 >= limit - (limit / 8).min(RESERVED_MAX))
}
