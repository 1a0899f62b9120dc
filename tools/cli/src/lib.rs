//! The command line of `gregor`, without the simulator. Each command is one file in `commands/`. When invoked by the
//! name of one of Kafka's scripts, the program runs the matching tool in `kafka_tools/` instead.

// The macros apply only to the modules that follow.
#[macro_use]
pub mod terminal;

mod acls;
pub mod advice;
mod allocator;
mod cgroup;
mod client_config;
mod commands;
mod committer;
mod config_providers;
mod deliveries;
mod environment;
mod health;
pub mod help;
mod http;
mod input_lines;
mod kafka_tools;
pub mod logging;
mod node_process;
pub mod output;
mod processes;
mod properties;
mod registry_options;
mod session;
mod share_reader;
mod simulator;
mod transaction_hints;
mod watchdog;

pub use commands::{ADMIN_TIMEOUT, BootstrapArgs, Intent, TestArgs, definition};
pub use kafka_tools::parse_reassignment;
pub use session::{Dependency, Session};
pub use simulator::SimulatorCommands;

use output::CliError;
use std::process::ExitCode;

/// What differs between the programs `gregor` and `gregor-sim`.
pub struct Program {
    /// The digest of the source code.
    pub code_version: &'static str,
    /// The commands that need the simulator, if the program links it.
    pub simulator: Option<&'static dyn SimulatorCommands>,
}

/// Runs the command that the arguments of the process name, and returns its exit code.
pub fn main(program: &Program) -> ExitCode {
    allocator::limit_arenas();
    output::hide_panics_at_shutdown();
    let result = run(program);
    // The reason for the exit must be the last line: that is where people and the local cluster look for it.
    logging::summarise();
    let code = result.unwrap_or_else(|failure| {
        logging::announce(tracing::Level::ERROR, &failure.message);
        ExitCode::from(failure.code)
    });
    logging::flush();
    code
}

fn run(program: &Program) -> Result<ExitCode, CliError> {
    let mut args = std::env::args_os().map(|argument| argument.to_string_lossy().into_owned());
    let name = args.next().unwrap_or_default();
    let args = Vec::from_iter(args);
    // What follows `--accept` is the name of a question, which may be that of a password, and a hash.
    let is_input = |(index, _): &(usize, &String)| *index == 0 || args[index - 1] != "--accept";
    secrets::remember_command(&Vec::from_iter(args.iter().enumerate().filter(is_input).map(|(_, word)| word.clone())));
    match kafka_tools::run(&name, args) {
        Some(code) => Ok(code),
        None => commands::run(program),
    }
}
