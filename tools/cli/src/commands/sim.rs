//! `gregor sim`: the deterministic simulator. The crate `sim-commands` has its subcommands.

use crate::{Program, output::CliError, simulator::DelegatedArgs};
use std::process::ExitCode;

/// Simulate whole clusters deterministically: see what failures cost, run scenarios in CI, search for bugs
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor sim check --config server.properties\n  gregor sim init\n  gregor sim run \
         scenarios\n  gregor sim sweep scenarios/orders.toml\n  gregor sim service --input-topic orders --output-topic \
         invoices -- python3 billing.py\n  gregor sim replay gregor-runs/orders-1\n\nExit codes:\n  0    all runs \
         passed\n  1    a run missed an expectation or did not run as written (FAIL), or found a bug in gregor \
         (BUG)\n  2    the command line or a file is invalid, or a service does not work without faults\n  3    a run \
         was not deterministic\n  5    there is no failure to shrink or pin, or it did not reproduce\n  7    Kafka \
         could do worse than a run did (INCONCLUSIVE), the time limit expired, or no fault struck a service\n  8    a \
         run's process died or reached its time limit (ERROR)\n  130  it was interrupted"
)]
pub struct SimArgs {
    #[command(flatten)]
    arguments: DelegatedArgs,
}

impl SimArgs {
    /// Runs the selected `gregor sim` subcommand.
    pub fn run(self, program: &Program) -> Result<ExitCode, CliError> {
        Ok(program.require_simulator()?.sim(&self.arguments.0).unwrap_or_else(CliError::report_lines))
    }
}
