//! Fatal panics, which must terminate the process: a panic under a [`crate::sync::Lock`], whose state may be left
//! inconsistent, and a panic in a task started by [`crate::task::spawn_critical`]. In a simulation, every panic fails
//! the run.

use std::{sync::OnceLock, thread};

static HANDLER: OnceLock<fn()> = OnceLock::new();

/// Sets the handler that terminates the process after a fatal panic. Only the first call has an effect.
pub fn set_handler(handler: fn()) {
    let _ = HANDLER.set(handler);
}

/// Calls the fatal panic handler if a panic starts while this guard is in scope.
pub(crate) struct PanicGuard {
    /// Whether the thread was already unwinding: a destructor can take a lock during a non-fatal panic.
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
