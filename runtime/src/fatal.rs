//! Panics that a process must not survive: under a [`crate::sync::Lock`], whose state may be inconsistent afterwards, and in a
//! task of [`crate::task::spawn_critical`]. In a simulated world every panic fails the run.

use std::{sync::OnceLock, thread};

static HANDLER: OnceLock<fn()> = OnceLock::new();

/// Sets what ends the process after such a panic. Only the first call has an effect.
pub fn set_handler(handler: fn()) {
    let _ = HANDLER.set(handler);
}

/// Calls the handler if a panic starts while it lives.
pub(crate) struct PanicGuard {
    /// A destructor can take a lock during the unwinding of a harmless panic.
    was_panicking: bool,
}

impl PanicGuard {
    #[inline]
    pub(crate) fn new() -> Self {
        Self { was_panicking: thread::panicking() }
    }
}

impl Drop for PanicGuard {
    #[inline]
    fn drop(&mut self) {
        if thread::panicking()
            && !self.was_panicking
            && let Some(handler) = HANDLER.get()
        {
            handler();
        }
    }
}
