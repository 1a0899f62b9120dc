//! The `gregor` subcommands. Each has one file, one variant in [`Command`] and one match arm in [`run`].

use crate::{
    client_config,
    local_security::SecurityFlags,
    logging::{self, LogFormat, LogOptions},
    output::CliError,
    properties::{self, split_list},
};
use clap::{Parser, Subcommand};
use client::{
    admin::Admin,
    cluster::{Cluster, ClusterOptions},
};
use std::{path::PathBuf, process::ExitCode, sync::LazyLock};

mod acl;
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
#[command(name = "gregor", version = version(), disable_help_subcommand = true)]
#[command(after_help = "Examples:\n  gregor\n  gregor --tls --sasl scram\n  gregor cluster start -n 3\n  gregor sim \
         run leader-power-loss")]
pub struct Cli {
    /// Log filter, such as `info` or `gregor_broker=debug,info` (default: the GREGOR_LOG environment variable)
    #[arg(long, global = true, value_name = "FILTER")]
    log: Option<String>,
    /// Log output format
    #[arg(long, global = true, value_enum, env = logging::FORMAT_VARIABLE, value_name = "FORMAT", hide_env_values = true)]
    log_format: Option<LogFormat>,
    #[command(flatten)]
    security: SecurityFlags,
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
    Acl(acl::AclArgs),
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
pub const SERVER_LOG_FILTER: &str = "warn,openraft=error,gregor_requests=info,gregor_security=info";
/// The timeout of an admin request.
pub const ADMIN_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(30);

/// Creates an admin client with the default timeout. The caller must be inside the runtime.
fn admin_client(options: ClusterOptions) -> Admin {
    Admin::new(Cluster::new(options), ADMIN_TIMEOUT)
}

/// Returns the version string, which also shows whether this binary includes the simulator, and its cryptography.
fn version() -> &'static str {
    static VERSION: LazyLock<String> = LazyLock::new(|| {
        let simulator = if cfg!(feature = "simulation") { " with the simulator" } else { "" };
        format!("{}{simulator} (cryptography: {})", env!("CARGO_PKG_VERSION"), security::provider_name())
    });
    &VERSION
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
        Ok(caller) if caller != code_version::CODE_VERSION => Err(CliError::usage(format!(
            "gregor has code version {caller}, but gregor-sim has {}: install the gregor-sim of the same build, or run \
             gregor-sim directly",
            code_version::CODE_VERSION
        ))),
        _ => Ok(()),
    }
}

/// Runs the selected subcommand, or the development server if there is none.
pub fn run(arguments: Cli) -> Result<ExitCode, CliError> {
    if matches!(arguments.command, Some(Command::Sim(_) | Command::Cluster(_))) {
        check_caller_version()?;
    }
    if arguments.command.is_some() && arguments.security.is_enabled() {
        return Err(CliError::usage(
            "--tls and --sasl belong after `cluster start` or `test`: other commands connect with --command-config",
        ));
    }
    let log_options = arguments.log_options();
    match arguments.command {
        None => dev::run(arguments.security),
        Some(Command::Server(command)) => command.run(log_options),
        Some(Command::Storage(command)) => command.run(),
        Some(Command::Cluster(command)) => command.run(),
        Some(Command::Topic(command)) => command.run(),
        Some(Command::Config(command)) => command.run(),
        Some(Command::Produce(command)) => command.run(),
        Some(Command::Consume(command)) => command.run(),
        Some(Command::Group(command)) => command.run(),
        Some(Command::Transaction(command)) => command.run(),
        Some(Command::Acl(command)) => command.run(),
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

/// The `--bootstrap` and `--command-config` options of the commands that connect to a cluster.
#[derive(clap::Args)]
pub struct BootstrapArgs {
    /// Bootstrap servers (default: --command-config, KAFKA_BOOTSTRAP_SERVERS, the current profile, localhost:9092)
    #[arg(long, short, env = "GREGOR_BOOTSTRAP", value_name = "HOST:PORT,..", global = true)]
    bootstrap: Option<String>,
    /// Properties file of a Kafka client, with security.protocol and the ssl.* and sasl.* keys
    /// (default: GREGOR_COMMAND_CONFIG, or the current profile's file)
    #[arg(long, value_name = "FILE", global = true)]
    command_config: Option<PathBuf>,
}

/// The environment variable from which Kafka clients conventionally take their bootstrap servers.
const BOOTSTRAP_VARIABLE: &str = "KAFKA_BOOTSTRAP_SERVERS";
const BOOTSTRAP_DEFAULT: &str = "localhost:9092";

impl BootstrapArgs {
    /// Returns the client options. No connection is opened yet.
    ///
    /// The bootstrap servers come from the option, the file of `--command-config`, the environment, the current profile
    /// or the default, in that order. A profile's file applies only together with its servers, so that its password
    /// is never sent to another cluster.
    ///
    /// # Errors
    /// The profiles or the client's properties cannot be read, or are invalid. It is unclear whether the profile's file
    /// or the environment's applies.
    pub fn options(&self) -> Result<ClusterOptions, CliError> {
        let inherited = std::env::var_os(client_config::FILE_VARIABLE).filter(|path| !path.is_empty());
        let file = self.command_config.clone().or(inherited.map(PathBuf::from));
        let mut properties = file.as_deref().map(properties::read).transpose()?;
        let variable = std::env::var(BOOTSTRAP_VARIABLE).ok();
        let in_file = properties.iter().flatten().rfind(|(key, _)| key == "bootstrap.servers");
        let others = in_file.map(|(_, servers)| servers.clone()).into_iter().chain(variable);
        let mut servers = self.bootstrap.iter().cloned().chain(others.filter(|it| !it.trim().is_empty())).next();
        if servers.is_none()
            && let Some(profile) = profile::current()?
        {
            servers = Some(profile.bootstrap);
            if file.is_some() && self.command_config.is_none() {
                return Err(CliError::new(format!(
                    "{} names a file without bootstrap.servers, and a profile is current: unset the variable, or give \
                     --bootstrap or --command-config",
                    client_config::FILE_VARIABLE
                )));
            }
            if properties.is_none() {
                properties = profile.command_config.as_deref().map(properties::read).transpose()?;
            }
        }
        let properties = properties.unwrap_or_default();
        let unused = properties.iter().filter(|(key, _)| !client_config::is_connection_key(key));
        unused.for_each(|(key, _)| client_config::warn_without_effect(key));
        let servers = split_list(servers.as_deref().unwrap_or(BOOTSTRAP_DEFAULT)).map(String::from).collect();
        client_config::cluster_options(servers, &properties)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bootstrap_addresses_are_split_at_commas_and_trimmed() {
        assert_eq!(split_list(" a:1,, b:2 ").collect::<Vec<_>>(), ["a:1", "b:2"]);
    }
}
