//! Tests advice with a progress line.

use super::cli_error;
use crate::progress::Progress;
use cli::output::CliError;
use runtime::task::block_on_real;
use sim::{
    batch::{
        advice::{self, AdviceCase},
        runner::CachingRunner,
    },
    scenario::advice::Trial,
};

/// Returns the trials of each case.
pub fn try_changes(cases: &[AdviceCase], runner: &mut CachingRunner) -> Result<Vec<Vec<Trial>>, CliError> {
    block_on_real(advice::try_changes(cases, runner, &progress_line())).map_err(cli_error)
}

/// Starts the line, and returns a function that shows the finished and the planned runs of a round on it.
pub fn progress_line() -> impl Fn(usize, usize) {
    let line = Progress::start("trying changes");
    move |done, total| line.set(format!("{done} of {total} runs of this round done"))
}
