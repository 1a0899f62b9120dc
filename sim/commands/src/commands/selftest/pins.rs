//! `gregor sim selftest pins`: checks that each scenario still catches the mutants that it pins.

use super::load_scenarios;
use crate::commands::{parallel, runner};
use batch::{
    pins::{self, PinSeeds},
    repin,
};
use cli::output::CliError;
use sim::{run::RunOutcome, search::token::SimJob};
use std::process::ExitCode;

/// The arguments of `gregor sim selftest pins`.
#[derive(clap::Args)]
pub struct PinsArgs {
    /// Built-in scenarios, groups of them such as isr, files or directories (default: all built-in scenarios)
    #[arg(value_name = "SCENARIO")]
    names: Vec<String>,
    /// Number of parallel processes (default: the number of CPU cores)
    #[arg(long, short, value_name = "COUNT")]
    jobs: Option<usize>,
}

impl PinsArgs {
    /// Prints the failure that catches each pinned mutant. Exits with code 1 if a pin is stale.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let mut all = PinSeeds::new();
        for selected in load_scenarios(&self.names)?.scenarios {
            for pin in &selected.scenario.pins {
                let seeds = selected.scenario.seeds_or_default().into_iter().collect();
                all.insert((selected.source.clone(), pin.clone()), seeds);
            }
        }
        if all.is_empty() {
            return Err(CliError::usage("none of these scenarios pins a mutant: name others"));
        }

        let execute = |plan| runner::execute("checking pins", plan);
        let stale = pins::find_stale(all, parallel(self.jobs), &execute, &print_run)?;
        for (source, pin) in &stale {
            println!("STALE {source}: none of its seeds catches {pin}; run `gregor sim selftest repin`");
        }
        Ok(if stale.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}

fn print_run(pin: &str, SimJob { source, seed, .. }: &SimJob, outcome: &RunOutcome) {
    let result = match (repin::catching_failure(outcome), &outcome.failure) {
        (Some(failure), _) => format!("caught by {} with seed {seed}", failure.name),
        (None, Some(failure)) => format!("seed {seed} does not count: {}", failure.what),
        (None, None) => return,
    };
    println!("mutant {pin} pinned by {source}: {result}");
}
