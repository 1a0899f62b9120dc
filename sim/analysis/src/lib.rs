//! What stands above the simulator's engine: it explains a run, and shows it.
//!
//! The engine gives a recording and a verdict. The [`event_log`], the [`state`], the [`run_history`], the [`trace`] and
//! the [`report`] are views of that recording, and only they turn its facts into text.

pub mod check_command;
pub mod event_log;
pub mod failure;
mod findings;
pub mod references;
pub mod report;
pub mod run_history;
pub mod state;
pub mod trace;

use scenario::Scenario;
use sim::run::{RunOptions, RunOutcome, run_with_causes};

/// Runs a scenario with a seed, and explains its outcomes and its failure. It executes no [`check_command`].
pub fn run(scenario: &Scenario, seed: u64, options: RunOptions) -> RunOutcome {
    let (mut outcome, causes) = run_with_causes(scenario, seed, options);
    if let Some(causes) = causes {
        outcome.findings = findings::of_run(&failure::with_asserted_lag(scenario, &outcome), &causes);
        outcome.findings.sort_by_key(|finding| outcome.missed.iter().all(|missed| missed.name != finding.outcome));
    }
    failure::describe(scenario, &mut outcome);
    outcome
}
