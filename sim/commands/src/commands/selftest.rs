//! `gregor sim selftest`: everything that tests gregor itself. The Makefile has targets that call it.

mod advice;
mod list;
mod mutants;
mod pins;
mod repin;
mod scenarios;
mod score;
mod sweep;

use super::cli_error;
use batch::selection::ScenarioSelection;
use cli::output::CliError;
use sim::built_in;
use std::process::ExitCode;

/// The arguments of `gregor sim selftest`.
#[derive(clap::Args)]
#[command(after_help = "Exit codes, besides those of gregor sim:\n  3    two executions of a run differed\n  6    a \
                        coverage point, mutant or canary was missed\n  125  with --bisect, the runs neither passed \
                        nor failed")]
pub struct SelftestArgs {
    #[command(subcommand)]
    command: SelftestCommand,
}

#[derive(clap::Subcommand)]
enum SelftestCommand {
    /// Run the built-in scenarios
    Scenarios(scenarios::ScenariosArgs),
    /// Search for bugs in gregor, with a random cluster, random clients and random faults for each seed
    Sweep(sweep::GeneratedSweepArgs),
    /// Check that each scenario still catches the mutants that it pins
    Pins(pins::PinsArgs),
    /// Check that the simulator catches every mutant (injected bug) and canary (injected nondeterminism)
    Mutants(mutants::MutantsArgs),
    /// Measure how many mutants the random search catches within a fixed CPU time
    Score(score::ScoreArgs),
    /// Find new seeds for the scenarios that no longer reach their marks or catch their mutants, and update their files
    Repin(repin::RepinArgs),
    /// List all faults, workloads, built-in scenarios, invariants, canaries and mutants
    List(list::FullListArgs),
    /// List the settings that advice can give the clients of each library, for a test with the real libraries
    Advice(advice::AdviceListArgs),
}

impl SelftestArgs {
    /// Runs the selected subcommand.
    pub fn run(self) -> Result<ExitCode, CliError> {
        match self.command {
            SelftestCommand::Scenarios(scenarios) => scenarios.run(),
            SelftestCommand::Sweep(sweep) => sweep.run(),
            SelftestCommand::Pins(pins) => pins.run(),
            SelftestCommand::Mutants(mutants) => mutants.run(),
            SelftestCommand::Score(score) => score.run(),
            SelftestCommand::Repin(repin) => repin.run(),
            SelftestCommand::List(list) => list.run(),
            SelftestCommand::Advice(advice) => advice.run(),
        }
    }
}

/// Loads the named scenarios, or all built-in ones if there is no name.
fn load_scenarios(names: &[String]) -> Result<ScenarioSelection, CliError> {
    let all: Vec<String> = built_in::scenarios().iter().map(|(name, _)| (*name).to_owned()).collect();
    let names = if names.is_empty() { &all[..] } else { names };
    ScenarioSelection::load(names, false).map_err(cli_error)
}
