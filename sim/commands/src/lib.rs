//! The commands that need the simulator: `gregor sim`, `gregor cluster run` and `gregor test --scenario`. They parse
//! arguments and print results; `batch`, `deployment-check` and `service-testing` do the work of `gregor sim`.

// They escape what they print.
#[macro_use(eprint, eprintln, print, println)]
extern crate cli;

mod cluster_run;
mod commands;
mod progress;
#[cfg(test)]
mod tests;

use clap::{ArgMatches, Args, Command, FromArgMatches, Subcommand};
use cli::{Program, SimulatorCommands, TestArgs, output::CliError};
use cluster_run::ClusterRunArgs;
use commands::SimCommand;
use futures_util::future::LocalBoxFuture;
use sim::built_in::BuiltIn;
use std::process::ExitCode;

/// Runs the command line of `gregor` with these commands, and returns its exit code.
pub fn main(built_in: BuiltIn) -> ExitCode {
    built_in.install();
    cli::main(&Program { code_version: built_in.code_version, simulator: Some(&Simulator) })
}

struct Simulator;

impl SimulatorCommands for Simulator {
    fn define_sim(&self, command: Command) -> Command {
        let command = SimCommand::augment_subcommands(command).subcommand_required(true).arg_required_else_help(true);
        cli::help::with_headings(command, &commands::HEADINGS)
    }

    fn sim(&self, matches: &ArgMatches) -> Result<ExitCode, CliError> {
        SimCommand::from_arg_matches(matches)?.run()
    }

    fn define_cluster_run(&self, command: Command) -> Command {
        ClusterRunArgs::augment_args(command)
    }

    fn cluster_run(&self, matches: ArgMatches) -> LocalBoxFuture<'_, Result<ExitCode, CliError>> {
        Box::pin(async move { ClusterRunArgs::from_arg_matches(&matches)?.run().await })
    }

    fn test_with_scenario(&self, test: &TestArgs, source: &str) -> Result<ExitCode, CliError> {
        let scenario = cluster_run::load_for_test(source)?;
        test.run_during(scenario.cluster.clone(), async |supervisor, command| {
            let (code, missed) = cluster_run::play_during(&scenario, supervisor, command).await?;
            Ok((code?, missed))
        })
    }
}
