//! Process setup for a node: non-blocking logging, the file descriptor limit, signal handlers, and exit after a fatal
//! panic.

use crate::logging::{self, announce};
use runtime::task::{self, JoinHandle, TerminationSignals};
use std::io;
use tracing::Level;

/// Starts background logging, raises the open file limit, and installs the handlers for resource shortages and fatal
/// panics.
pub(super) fn prepare() -> io::Result<()> {
    logging::write_in_background()?;
    if let Err(error) = runtime::descriptors::raise_limit() {
        tracing::warn!(%error, "failed to raise the open file limit");
    }
    runtime::descriptors::set_shortage_handler(|error| {
        tracing::warn!(%error, "file operation blocked: out of file descriptors or memory");
    });
    runtime::fatal::set_handler(|| exit(Level::ERROR, "node exiting: a panic left its state inconsistent", 1));
    Ok(())
}

/// Exits the process on SIGINT or SIGTERM until this guard is dropped. PID 1 of a container ignores signals that it
/// does not handle, and log recovery can take minutes and is safe to interrupt.
pub(super) struct ExitOnSignal(JoinHandle<()>);

/// The SIGINT and SIGTERM handlers of a node: immediate exit during startup, graceful shutdown afterwards.
pub struct NodeSignals {
    pub(super) starting: ExitOnSignal,
    pub(super) running: TerminationSignals,
}

impl NodeSignals {
    /// Installs the signal handlers.
    ///
    /// # Errors
    /// The operating system rejects a handler.
    pub fn install() -> io::Result<Self> {
        let signals = TerminationSignals::install()?;
        let starting = ExitOnSignal(task::spawn(async {
            signals.received().await;
            exit(Level::INFO, "node exiting: received a termination signal during startup", 0);
        }));
        Ok(Self { starting, running: TerminationSignals::install()? })
    }
}

impl Drop for ExitOnSignal {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn exit(level: Level, message: &str, code: i32) {
    announce(level, message);
    logging::flush();
    std::process::exit(code);
}
