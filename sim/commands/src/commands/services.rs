//! The commands that run a user's service.

pub mod arguments;
pub mod shrink;
pub mod sweep;
mod sweep_report;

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
