//! Turns Ctrl-C and `SIGTERM` into an error of the driver, so that a command removes its temporary files and reports the
//! runs that have finished.

pub use analysis::check_command::EXIT_INTERRUPTED;
use runtime::task::{TerminationSignals, block_on_real, spawn_detached_thread};
use std::{
    io,
    sync::atomic::{AtomicBool, Ordering},
};

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Starts to watch for the signals. A second one ends the process at once.
///
/// # Errors
/// The thread cannot be started.
pub fn watch() -> io::Result<()> {
    let received = async || {
        TerminationSignals::install().ok()?.received().await;
        Some(())
    };
    spawn_detached_thread("signals", move || {
        block_on_real(async {
            received().await?;
            note();
            received().await.map(|()| std::process::exit(EXIT_INTERRUPTED.into()))
        });
    })
}

pub(super) fn note() {
    IS_INTERRUPTED.store(true, Ordering::Relaxed);
}

/// Fails once a signal has arrived.
pub fn check() -> io::Result<()> {
    if IS_INTERRUPTED.load(Ordering::Relaxed) { Err(io::Error::other("interrupted")) } else { Ok(()) }
}
