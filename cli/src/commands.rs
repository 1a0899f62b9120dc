//! The `gregor` subcommands. Each has one file, one variant in [`Command`] and one match arm in [`run`].

use crate::{
    logging::{self, LogFormat, LogOptions},
    output::CliError,
    properties::split_list,
};
use clap::{Parser, Subcommand};
use client::{
    admin::Admin,
    cluster::{Cluster, ClusterOptions},
};
use std::process::ExitCode;

mod cluster;
mod completion;
mod config;
mod consume;
mod dev;
mod doctor;
mod group;
mod install_tools;
mod leaderless;
pub mod log;
mod man;
mod produce;
mod profile;
pub mod server;
mod sim;
pub mod storage;
mod test;
mod topic;
mod transaction;
mod verify;

/// A Kafka-compatible broker with a deterministic simulator: run a whole cluster from one seed, and replay it.
///
/// Without a command, starts a development server that listens on localhost only and stores its data in ./gregor-data.
#[derive(Parser)]
#[command(name = "gregor", version = version(), after_help = "Examples:\n  gregor\n  gregor cluster start -n 3\n  gregor sim run leader-power-loss", disable_help_subcommand = true)]
pub struct Cli {
    /// Log filter, such as `info` or `broker=debug,info` (default: the GREGOR_LOG environment variable)
    #[arg(long, global = true, value_name = "FILTER")]
    log: Option<String>,
    /// Log output format
    #[arg(long, global = true, value_enum, env = logging::FORMAT_VARIABLE, value_name = "FORMAT", hide_env_values = true)]
    log_format: Option<LogFormat>,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    Server(server::ServerArgs),
    Storage(storage::StorageArgs),
    Cluster(cluster::ClusterArgs),
    Topic(topic::TopicArgs),
    Config(config::ConfigArgs),
    Produce(produce::ProduceArgs),
    Consume(consume::ConsumeArgs),
    Group(group::GroupArgs),
    Transaction(transaction::TransactionArgs),
    Verify(verify::VerifyArgs),
    Log(log::LogArgs),
    Sim(sim::SimArgs),
    Doctor(doctor::DoctorArgs),
    Test(test::TestArgs),
    Profile(profile::ProfileArgs),
    InstallTools(install_tools::InstallToolsArgs),
    Completion(completion::CompletionArgs),
    Man(man::ManArgs),
}

/// The default log filter of a server.
pub const SERVER_LOG_FILTER: &str = "warn,openraft=error";
/// The timeout of an admin request.
pub const ADMIN_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(30);

/// Creates an admin client with the default timeout. The caller must be inside the runtime.
fn admin_client(options: ClusterOptions) -> Admin {
    Admin::new(Cluster::new(options), ADMIN_TIMEOUT)
}

/// Returns the version string, which also shows whether this binary includes the simulator.
fn version() -> &'static str {
    if cfg!(madsim) { concat!(env!("CARGO_PKG_VERSION"), " with the simulator") } else { env!("CARGO_PKG_VERSION") }
}

impl Cli {
    /// Initializes logging. `gregor server` does this later, because its configuration can set the log format.
    pub fn init_logging(&self) {
        match self.command {
            Some(Command::Server(_)) => {}
            None => self.log_options().start(SERVER_LOG_FILTER),
            // Simulated nodes do not log by default.
            Some(Command::Sim(_)) => self.log_options().start("off"),
            Some(_) => self.log_options().start("error"),
        }
    }

    fn log_options(&self) -> LogOptions {
        LogOptions { filter: self.log.clone(), format: self.log_format }
    }
}

/// Fails if a `gregor` from other source has started this program as its `gregor-sim`. The results would show nothing
/// about that `gregor`.
fn check_caller_version() -> Result<(), CliError> {
    match std::env::var(crate::CALLER_VERSION_VARIABLE) {
        Ok(caller) if caller != ::sim::CODE_VERSION => Err(CliError::usage(format!(
            "gregor has code version {caller}, but gregor-sim has {}: install the gregor-sim of the same build, or run \
             gregor-sim directly",
            ::sim::CODE_VERSION
        ))),
        _ => Ok(()),
    }
}

/// Runs the selected subcommand, or the development server if there is none.
pub fn run(arguments: Cli) -> Result<ExitCode, CliError> {
    if matches!(arguments.command, Some(Command::Sim(_) | Command::Cluster(_))) {
        check_caller_version()?;
    }
    let log_options = arguments.log_options();
    match arguments.command {
        None => dev::run(),
        Some(Command::Server(command)) => command.run(log_options),
        Some(Command::Storage(command)) => command.run(),
        Some(Command::Cluster(command)) => command.run(),
        Some(Command::Topic(command)) => command.run(),
        Some(Command::Config(command)) => command.run(),
        Some(Command::Produce(command)) => command.run(),
        Some(Command::Consume(command)) => command.run(),
        Some(Command::Group(command)) => command.run(),
        Some(Command::Transaction(command)) => command.run(),
        Some(Command::Verify(command)) => command.run(),
        Some(Command::Log(command)) => command.run(),
        Some(Command::Sim(command)) => command.run(),
        Some(Command::Doctor(command)) => command.run(),
        Some(Command::Test(command)) => command.run(),
        Some(Command::Profile(command)) => command.run(),
        Some(Command::InstallTools(command)) => command.run(),
        Some(Command::Completion(command)) => command.run(),
        Some(Command::Man(command)) => command.run(),
    }
}

/// The `--bootstrap` option of the commands that connect to a cluster.
#[derive(clap::Args)]
pub struct BootstrapArgs {
    /// Bootstrap servers (default: KAFKA_BOOTSTRAP_SERVERS, then the current profile, then localhost:9092)
    #[arg(long, short, env = "GREGOR_BOOTSTRAP", value_name = "HOST:PORT,..", global = true)]
    bootstrap: Option<String>,
}

/// The environment variable from which Kafka clients conventionally take their bootstrap servers.
const BOOTSTRAP_VARIABLE: &str = "KAFKA_BOOTSTRAP_SERVERS";
const BOOTSTRAP_DEFAULT: &str = "localhost:9092";

impl BootstrapArgs {
    /// Returns the bootstrap addresses from the option, the environment, the current profile or the default, in that
    /// order.
    ///
    /// # Errors
    /// Fails if the profiles file cannot be read.
    pub fn servers(&self) -> Result<Vec<String>, CliError> {
        let variable = || std::env::var(BOOTSTRAP_VARIABLE).ok().filter(|servers| !servers.trim().is_empty());
        let configured = match self.bootstrap.clone().or_else(variable) {
            Some(servers) => Some(servers),
            None => profile::current_bootstrap()?,
        };
        Ok(split_list(configured.as_deref().unwrap_or(BOOTSTRAP_DEFAULT)).map(String::from).collect())
    }

    /// Returns the client options for the bootstrap servers. No connection is opened yet.
    ///
    /// # Errors
    /// Same as [`BootstrapArgs::servers`].
    pub fn options(&self) -> Result<ClusterOptions, CliError> {
        Ok(ClusterOptions::new(self.servers()?))
    }
}

/// Parses a duration such as `300ms`, `10s`, `2m` or `1h`.
pub fn duration(text: &str) -> Result<std::time::Duration, String> {
    let digits = text.len() - text.trim_start_matches(|symbol: char| symbol.is_ascii_digit()).len();
    let (number, unit) = text.split_at(digits);
    let invalid = || format!("invalid duration '{text}': expected a value such as 300ms, 10s or 2m");
    let number: u64 = number.parse().map_err(|_| invalid())?;
    let unit_ms = match unit {
        "ms" => 1,
        "s" => 1_000,
        "m" => 60_000,
        "h" => 3_600_000,
        _ => return Err(invalid()),
    };
    number.checked_mul(unit_ms).map(std::time::Duration::from_millis).ok_or_else(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn bootstrap_addresses_are_split_at_commas_and_trimmed() {
        assert_eq!(split_list(" a:1,, b:2 ").collect::<Vec<_>>(), ["a:1", "b:2"]);
    }

    #[test]
    fn duration_parses_known_units_and_rejects_others() {
        assert_eq!(duration("2m"), Ok(Duration::from_secs(120)));
        assert_eq!(duration("300ms"), Ok(Duration::from_millis(300)));
        assert_eq!(duration("1h"), Ok(Duration::from_secs(3600)));
        assert!(duration("2 minutes").is_err());
        assert!(duration("18446744073709551615h").is_err());
    }
}
