//! Pinned files, whose reads fail instead of returning bytes that were written after a truncation.
//!
//! A response refers to ranges of files for as long as its receiver takes to read it. A truncation is recorded before
//! it happens, and a read is checked after it has happened, so neither waits for the other.

use super::{File, Handle};
use std::{
    io,
    sync::{Arc, Mutex},
};

/// How a socket sends the ranges of a pinned file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PinMode {
    /// Through a buffer, so that the receiver never gets a changed byte.
    Copy,
    /// With `sendfile` where possible. The socket's buffer then refers to the page cache, so a truncation can still
    /// change the rest of the page at which it cuts, if that page is in flight.
    ZeroCopy,
}

/// The truncations of a file through any clone of one handle.
#[derive(Clone, Default)]
pub(super) struct Truncations {
    lengths: Arc<Mutex<Vec<u64>>>,
    /// If the handle is pinned, the number of truncations before that.
    pin: Option<(usize, PinMode)>,
}

impl Truncations {
    pub(super) fn record(&self, length: u64) {
        crate::lock(&self.lengths).push(length);
    }
}

impl File {
    pub(super) fn new(handle: Handle) -> Self {
        Self(handle, Truncations::default())
    }

    /// Returns a clone that fails with `UnexpectedEof` to read or send bytes that any clone truncates from now on.
    #[must_use]
    pub fn pinned(&self, mode: PinMode) -> Self {
        let mut pinned = self.clone();
        pinned.1.pin = Some((crate::lock(&self.1.lengths).len(), mode));
        pinned
    }

    /// Fails if the file is pinned, and has since been truncated below `end`.
    pub(crate) fn check_pin(&self, end: u64) -> io::Result<()> {
        let is_cut = |(known, _): (usize, _)| crate::lock(&self.1.lengths)[known..].iter().any(|length| *length < end);
        if self.1.pin.is_some_and(is_cut) {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the file was truncated while it was being sent"));
        }
        Ok(())
    }

    /// Returns whether the file is pinned with [`PinMode::Copy`].
    #[cfg(any(target_os = "linux", target_os = "android"))]
    pub(crate) fn must_be_copied(&self) -> bool {
        matches!(self.1.pin, Some((_, PinMode::Copy)))
    }
}
