//! Makes the further runs of a scenario, with a progress line.

use super::cli_error;
use crate::progress::Progress;
use batch::{
    advice::{self, AdviceCase},
    lagging_followers::{self, LaggingRun},
    runner::CachingRunner,
};
use cli::output::CliError;
use knowledge::advice::Trial;
use runtime::task::block_on_real;
use sim::{run::RunOutcome, scenario::Scenario, search::token::SimJob};
use std::path::Path;

/// Returns the trials of each case.
pub fn try_changes(cases: &[AdviceCase], runner: &mut CachingRunner) -> Result<Vec<Vec<Trial>>, CliError> {
    block_on_real(advice::try_changes(cases, runner, &progress_line())).map_err(cli_error)
}

/// Returns the run with lagging followers, if the outcome of a job calls for one. It gets a directory in `parent`. An error
/// is only a warning, because the result of the job matters more.
pub fn lagging_run(job: &SimJob, scenario: &Scenario, outcome: &RunOutcome, parent: &Path) -> Option<LaggingRun> {
    let further = block_on_real(lagging_followers::run(job, scenario, outcome, parent));
    further.inspect_err(|error| eprintln!("warning: {error}")).ok().flatten()
}

/// Starts the line, and returns a function that shows the finished and the planned runs of a round on it.
pub fn progress_line() -> impl Fn(usize, usize) {
    let line = Progress::start("trying changes");
    move |done, total| line.set(format!("{done} of {total} runs of this round done"))
}
