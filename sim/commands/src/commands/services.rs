//! The commands that run a user's service.

mod arguments;
pub mod search;
mod search_report;
pub mod shrink;

use cli::output::CliError;
use runtime::task::block_on_real;
use std::{path::PathBuf, process::ExitCode};

/// Runs the watchdog of a run.
pub fn watch(directory: PathBuf) -> Result<ExitCode, CliError> {
    block_on_real(async {
        supervisor::watchdog::run_watchdog(directory).await?;
        Ok(ExitCode::SUCCESS)
    })
}
