//! `gregor sim`: the deterministic simulator. A build without the simulator prints where to get it.

use crate::output::CliError;
use std::process::ExitCode;

#[cfg(madsim)]
#[path = "sim/subcommands.rs"]
mod subcommands;

/// Simulate whole clusters deterministically from a seed: run scenarios, search for bugs, replay failures
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor sim run leader-power-loss --seeds 20\n  gregor sim sweep --seeds 200 --twice\n  gregor sim replay swarm:5bd1e9@3f2a9c1b\n\nExit codes: 0 all held, 1 something broke, 2 usage, 3 not deterministic, 4 another code version,\n5 failed but not as before, 6 something that must be reached was not,\n7 the time was over before the seeds were, 8 internal error, 125 cannot be judged (--bisect)."
)]
pub struct SimArgs {
    #[cfg(madsim)]
    #[command(subcommand)]
    command: subcommands::SimCommand,
    #[cfg(not(madsim))]
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, hide = true)]
    _rest: Vec<String>,
}

impl SimArgs {
    /// Runs the selected `gregor sim` subcommand.
    #[cfg(madsim)]
    pub fn run(self) -> Result<ExitCode, CliError> {
        self.command.run()
    }

    /// Fails with a usage error that names the build with the simulator.
    #[cfg(not(madsim))]
    pub fn run(self) -> Result<ExitCode, CliError> {
        Err(CliError::usage(
            "this build serves only; the simulator is in gregor-sim, the same source built by `make build`",
        ))
    }
}
