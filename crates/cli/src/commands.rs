//! The `gregor` subcommands. Each has one file, one variant in [`Command`] and one match arm in [`run`].

use crate::{
    logging::{self, LogFormat, LogOptions},
    output::CliError,
};
use clap::{Parser, Subcommand};
use std::{process::ExitCode, sync::LazyLock};

mod acl;
mod bootstrap;
mod broker;
mod cluster;
mod completion;
mod config;
mod console;
mod consume;
mod dev;
mod doctor;
mod group;
mod install_tools;
pub mod log;
mod man;
mod partition_table;
mod produce;
mod profile;
mod quorum;
pub mod server;
mod sim;
pub mod storage;
mod test;
mod topic;
mod transaction;
mod verify;

pub use bootstrap::BootstrapArgs;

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
    security: SecurityArgs,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    Server(server::ServerArgs),
    Storage(storage::StorageArgs),
    Cluster(cluster::ClusterArgs),
    Console(console::ConsoleArgs),
    Broker(broker::BrokerArgs),
    Quorum(quorum::QuorumArgs),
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

// Not a doc comment, which clap would show as the description of each command that has these options.
#[derive(clap::Args)]
struct SecurityArgs {
    /// Encrypt connections with TLS, using a new certificate authority and a certificate for localhost
    #[arg(long)]
    tls: bool,
    /// Require a login and enforce ACLs, with the users admin (a super user) and alice, and random passwords
    #[arg(long, value_enum, value_name = "MECHANISM")]
    sasl: Option<MechanismArg>,
}

#[derive(clap::ValueEnum, Clone, Copy)]
enum MechanismArg {
    /// SCRAM-SHA-512, with users in the metadata log
    Scram,
    /// PLAIN, with users in a JAAS file
    Plain,
}

impl SecurityArgs {
    fn flags(&self) -> supervisor::SecurityFlags {
        let sasl = self.sasl.map(|mechanism| match mechanism {
            MechanismArg::Scram => supervisor::Mechanism::Scram,
            MechanismArg::Plain => supervisor::Mechanism::Plain,
        });
        supervisor::SecurityFlags { tls: self.tls, sasl }
    }
}

/// The default log filter of a server.
pub const SERVER_LOG_FILTER: &str = "warn,openraft=error,gregor_requests=info,gregor_security=info";
/// The timeout of an admin request.
pub const ADMIN_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(30);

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
    if matches!(arguments.command, Some(Command::Sim(_) | Command::Cluster(_) | Command::Test(_))) {
        check_caller_version()?;
    }
    if arguments.command.is_some() && arguments.security.flags().is_enabled() {
        return Err(CliError::usage(
            "--tls and --sasl belong after `cluster start` or `test`: other commands connect with --command-config",
        ));
    }
    let log_options = arguments.log_options();
    match arguments.command {
        None => dev::run(arguments.security.flags()),
        Some(Command::Server(command)) => command.run(log_options),
        Some(Command::Storage(command)) => command.run(),
        Some(Command::Cluster(command)) => command.run(),
        Some(Command::Console(command)) => command.run(),
        Some(Command::Broker(command)) => command.run(),
        Some(Command::Quorum(command)) => command.run(),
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
