//! The entry point of the `gregor` binary. Each command is one file in `commands/`. When invoked by the name of one of
//! Kafka's scripts, the binary runs the matching tool in `kafka_tools/` instead.

mod acls;
mod allocator;
mod client_config;
mod commands;
mod committer;
mod config_providers;
mod deliveries;
mod environment;
mod health;
mod http;
mod kafka_tools;
mod logging;
mod node_process;
mod output;
mod processes;
mod properties;
mod session;
#[cfg(any(test, not(feature = "simulation")))]
#[cfg_attr(feature = "simulation", expect(dead_code, reason = "a build with the simulator only tests this module"))]
mod simulator;
mod transaction_hints;

use clap::Parser;
use std::process::ExitCode;

/// The environment variable in which a deployed `gregor` passes its code version to `gregor-sim`.
const CALLER_VERSION_VARIABLE: &str = "GREGOR_CALLER_CODE_VERSION";

fn main() -> ExitCode {
    allocator::limit_arenas();
    let code = run();
    logging::flush();
    code
}

fn run() -> ExitCode {
    output::exit_on_broken_pipe();
    #[cfg(feature = "simulation")]
    {
        // Otherwise a server would run with an injected bug, and a replay token would not name it. Only the single runs
        // that `sim selftest --auto` starts may have one.
        use sim::mutants::auto::VARIABLE;
        if std::env::var_os(VARIABLE).is_some() && !std::env::args_os().skip(1).take(2).eq(["sim", "one"]) {
            eprintln!("error: {VARIABLE} is only for unit tests: unset it, and use `gregor sim sweep --mutant ID`");
            return ExitCode::from(2);
        }
    }
    let mut args = std::env::args_os().map(|argument| argument.to_string_lossy().into_owned());
    let name = args.next().unwrap_or_default();
    if let Some(code) = kafka_tools::run(&name, args) {
        return code;
    }
    let arguments = commands::Cli::parse();
    arguments.init_logging();
    match commands::run(arguments) {
        Ok(code) => code,
        Err(failure) => {
            logging::announce(tracing::Level::ERROR, &failure.message);
            ExitCode::from(failure.code)
        }
    }
}
