//! What a node needs of its process: a log that never blocks, file descriptors, signals, and an exit after a panic.

use crate::logging::{self, announce};
use runtime::task::{self, JoinHandle, TerminationSignals};
use std::io;
use tracing::Level;

/// Prepares the process to run a node.
pub(super) fn prepare() -> io::Result<()> {
    logging::write_in_background()?;
    if let Err(error) = runtime::descriptors::raise_limit() {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
    runtime::descriptors::set_shortage_handler(|error| {
        tracing::warn!(%error, "a file operation waits for file descriptors or memory");
    });
    runtime::fatal::set_handler(|| exit(Level::ERROR, "the node exits: a panic left its state inconsistent", 1));
    Ok(())
}

/// Ends the process at SIGINT or SIGTERM until it is dropped. Process 1 of a container ignores signals that it does not handle,
/// and log recovery can take minutes and is safe to interrupt.
pub(super) struct ExitOnSignal(JoinHandle<()>);

/// The handlers of SIGINT and SIGTERM for a process that runs a node.
pub struct NodeSignals {
    pub(super) starting: ExitOnSignal,
    pub(super) running: TerminationSignals,
}

impl NodeSignals {
    /// Installs them.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn install() -> io::Result<Self> {
        let signals = TerminationSignals::install()?;
        let starting = ExitOnSignal(task::spawn(async {
            signals.received().await;
            exit(Level::INFO, "the node exits: it received a signal during startup", 0);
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
