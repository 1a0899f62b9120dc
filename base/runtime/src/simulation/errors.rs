//! The I/O errors of simulated disks and sockets.
//!
//! The text of an error reaches responses, and so the trace hash. That of an error number comes from the C library, and
//! that of a bare [`ErrorKind`] from the version of Rust, so a simulation has its own.

use std::io::{self, ErrorKind};

/// A failure of the device. The standard library has no kind for it.
pub(super) const EIO: ErrorKind = ErrorKind::Other;
/// A full disk.
pub(super) const ENOSPC: ErrorKind = ErrorKind::StorageFull;

/// Returns an error whose text is the same on every platform.
pub(super) fn io_error(kind: ErrorKind) -> io::Error {
    let text = match kind {
        EIO => "Input/output error (os error 5)",
        ENOSPC => "No space left on device (os error 28)",
        ErrorKind::AddrInUse => "address in use",
        ErrorKind::AddrNotAvailable => "address not available",
        ErrorKind::AlreadyExists => "entity already exists",
        ErrorKind::BrokenPipe => "broken pipe",
        ErrorKind::ConnectionRefused => "connection refused",
        ErrorKind::ConnectionReset => "connection reset",
        ErrorKind::HostUnreachable => "host unreachable",
        ErrorKind::IsADirectory => "is a directory",
        ErrorKind::NotADirectory => "not a directory",
        ErrorKind::NotConnected => "not connected",
        ErrorKind::NotFound => "entity not found",
        ErrorKind::TimedOut => "timed out",
        ErrorKind::WouldBlock => "operation would block",
        _ => unreachable!("a simulated error of the kind {kind:?} needs a text"),
    };
    io::Error::new(kind, text)
}
