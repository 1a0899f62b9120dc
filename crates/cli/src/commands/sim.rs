//! `gregor sim`: the deterministic simulator. A build without the simulator delegates to `gregor-sim`.

use crate::output::CliError;
use std::process::ExitCode;

#[cfg(feature = "simulation")]
#[path = "sim/subcommands.rs"]
mod subcommands;

/// Simulate whole clusters deterministically from a seed: run scenarios, search for bugs, replay failures
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  gregor sim run leader-power-loss --seeds 20\n  gregor sim sweep --seeds 200 \
         --twice\n  gregor sim replay swarm:5bd1e9@3f2a9c1b\n\nExit codes:\n  0    all runs passed\n  1    a run \
         failed\n  2    usage error\n  3    a run was not deterministic\n  4    the replay token is from another \
         code version\n  5    the failure did not reproduce\n  6    a coverage point, mutant or canary was \
         missed\n  7    the time limit expired before all seeds had run\n  8    internal error\n  125  inconclusive \
         (with --bisect)")]
pub struct SimArgs {
    #[cfg(feature = "simulation")]
    #[command(subcommand)]
    command: subcommands::SimCommand,
    #[cfg(not(feature = "simulation"))]
    #[command(flatten)]
    _arguments: crate::simulator::DelegatedArgs,
}

impl SimArgs {
    /// Runs the selected `gregor sim` subcommand.
    #[cfg(feature = "simulation")]
    pub fn run(self) -> Result<ExitCode, CliError> {
        self.command.run()
    }

    /// Runs the subcommand in `gregor-sim`.
    #[cfg(not(feature = "simulation"))]
    pub fn run(self) -> Result<ExitCode, CliError> {
        Err(crate::simulator::exec())
    }
}
