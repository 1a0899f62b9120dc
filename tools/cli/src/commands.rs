//! The `gregor` subcommands. Each has one file, one variant in [`Command`] and one match arm in [`run`].

use crate::{
    Program, help,
    logging::{self, LogFormat, LogOptions},
    output::CliError,
    session::{Dependency, Session},
};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use runtime::task::block_on_real;
use std::process::ExitCode;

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
mod mirror;
mod moves;
mod partition_table;
mod produce;
mod profile;
mod quorum;
mod quota;
mod reassignment;
mod schema;
mod schema_registry;
pub mod server;
mod sim;
pub mod storage;
mod test;
mod topic;
mod transaction;
mod user;
mod verify;

pub use bootstrap::{BootstrapArgs, Intent};
pub use test::TestArgs;

/// A Kafka-compatible broker with a deterministic simulator: run a whole cluster from one seed, and replay it.
///
/// Without a command, starts a development server that listens on localhost only and stores its data in ./gregor-data.
#[derive(Parser)]
#[command(name = "gregor", disable_help_subcommand = true)]
#[command(after_help = "Examples:\n  gregor\n  gregor --tls --sasl scram\n  gregor cluster start -n 3\n  gregor sim \
         run leader-power-loss")]
struct Cli {
    /// Log filter, such as gregor_broker=debug,info (default: $GREGOR_LOG)
    #[arg(long, global = true, help_heading = help::GLOBAL_OPTIONS, value_name = "FILTER")]
    log: Option<String>,
    /// Log format
    #[arg(long, global = true, help_heading = help::GLOBAL_OPTIONS, value_enum, value_name = "FORMAT")]
    #[arg(env = logging::FORMAT_VARIABLE, hide_env_values = true)]
    log_format: Option<LogFormat>,
    #[command(flatten)]
    security: SecurityArgs,
    #[command(subcommand)]
    command: Option<Command>,
}

/// The headings of `--help`, each with the first variant of [`Command`] that it covers.
const HEADINGS: [(&str, &str); 4] = [
    ("Develop and test", "cluster"),
    ("Work with topics and groups", "topic"),
    ("Operate a cluster", "server"),
    ("Set up this tool", "profile"),
];

#[derive(Subcommand)]
enum Command {
    Cluster(cluster::ClusterArgs),
    Console(console::ConsoleArgs),
    SchemaRegistry(schema_registry::SchemaRegistryArgs),
    Sim(sim::SimArgs),
    Test(test::TestArgs),
    Verify(verify::VerifyArgs),
    Topic(topic::TopicArgs),
    Produce(produce::ProduceArgs),
    Consume(consume::ConsumeArgs),
    Schema(schema::SchemaArgs),
    Group(group::GroupArgs),
    Transaction(transaction::TransactionArgs),
    Mirror(mirror::MirrorArgs),
    Server(server::ServerArgs),
    Doctor(doctor::DoctorArgs),
    Config(config::ConfigArgs),
    User(user::UserArgs),
    Acl(acl::AclArgs),
    Quota(quota::QuotaArgs),
    Broker(broker::BrokerArgs),
    Reassignment(reassignment::ReassignmentArgs),
    Quorum(quorum::QuorumArgs),
    Storage(storage::StorageArgs),
    Log(log::LogArgs),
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

/// The default log filter of a server. It leaves out the notes on configuration keys, which every start would repeat.
pub const SERVER_LOG_FILTER: &str = "info,object_store=warn,openraft=error,gregor_cli::commands=warn";
/// The default log filter of the development server, whose log is the user's terminal.
const DEVELOPMENT_LOG_FILTER: &str = "warn,openraft=error,gregor_socket_server=info,gregor_security=info";
/// The timeout of an admin request.
pub const ADMIN_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(30);

/// Connects, and runs `action` under [`Session::watch`].
fn with_session<T>(
    bootstrap: &BootstrapArgs,
    intent: Intent,
    dependency: Dependency,
    action: impl AsyncFnOnce(&Session) -> Result<T, CliError>,
) -> Result<T, CliError> {
    block_on_real(async {
        let session = bootstrap.connect(intent).await?;
        session.watch(dependency, action(&session)).await
    })
}

/// Returns the version string, which also shows how much of the simulator the program includes, its code version and
/// its cryptography. The scripts in `packaging` read its first word, and look for the word `simulator`.
fn version(program: &Program) -> String {
    let simulator = match program.simulator {
        Some(_) => " with the simulator",
        None if runtime::HAS_SIMULATION => " with the simulator's runtime",
        None => "",
    };
    let details = format!("code version {}, cryptography: {}", program.code_version, security::provider_name());
    format!("{}{simulator} ({details})", env!("CARGO_PKG_VERSION"))
}

/// Returns the definition of the program's command line.
pub fn definition(program: &Program) -> clap::Command {
    let gregor = help::with_headings(Cli::command().version(version(program)), &HEADINGS);
    help::with_inherited_options_last(program.define_simulator_commands(gregor))
}

impl Cli {
    /// Initializes logging. `gregor server` does this later, because its configuration can set the log format.
    fn init_logging(&self) {
        let default = match self.command {
            Some(Command::Server(_)) => return,
            None => DEVELOPMENT_LOG_FILTER,
            // Simulated nodes do not log by default.
            Some(Command::Sim(_)) => "off",
            Some(_) => "error",
        };
        let filter = self.log_options().start(default);
        if self.command.is_none() {
            socket_server::log_levels::expose(Box::new(filter));
        }
    }

    fn log_options(&self) -> LogOptions {
        LogOptions { filter: self.log.clone(), format: self.log_format }
    }
}

/// Prints the help or an error of the parser, and exits. Both may quote a secret, from a variable or from an argument.
fn exit_with(error: &clap::Error) -> ! {
    let text = error.render().to_string();
    if crate::terminal::masked(&text) == text {
        error.exit()
    }
    if error.use_stderr() {
        eprint!("{text}");
    } else {
        print!("{text}");
    }
    std::process::exit(error.exit_code())
}

/// Parses the arguments of the process, and runs the selected subcommand, or the development server if there is none.
pub fn run(program: &Program) -> Result<ExitCode, CliError> {
    let mut gregor = definition(program);
    let matches = match gregor.try_get_matches_from_mut(std::env::args_os()) {
        Ok(matches) => matches,
        Err(error) => return Err(bootstrap::explain_dir_option(&gregor, &error).unwrap_or_else(|| exit_with(&error))),
    };
    // A server would keep the definition for as long as it runs.
    drop(gregor);

    let arguments = Cli::from_arg_matches(&matches).unwrap_or_else(|error| exit_with(&error));
    arguments.init_logging();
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
        Some(Command::Cluster(command)) => command.run(program),
        Some(Command::Console(command)) => command.run(),
        Some(Command::SchemaRegistry(command)) => command.run(),
        Some(Command::Broker(command)) => command.run(),
        Some(Command::Quorum(command)) => command.run(),
        Some(Command::Topic(command)) => command.run(),
        Some(Command::Config(command)) => command.run(),
        Some(Command::Produce(command)) => command.run(),
        Some(Command::Consume(command)) => command.run(),
        Some(Command::Schema(command)) => command.run(),
        Some(Command::Group(command)) => command.run(),
        Some(Command::Transaction(command)) => command.run(),
        Some(Command::Mirror(command)) => command.run(),
        Some(Command::Acl(command)) => command.run(),
        Some(Command::User(command)) => command.run(),
        Some(Command::Quota(command)) => command.run(),
        Some(Command::Reassignment(command)) => command.run(),
        Some(Command::Verify(command)) => command.run(),
        Some(Command::Log(command)) => command.run(),
        Some(Command::Sim(command)) => command.run(program),
        Some(Command::Doctor(command)) => command.run(),
        Some(Command::Test(command)) => command.run(program),
        Some(Command::Profile(command)) => command.run(),
        Some(Command::InstallTools(command)) => command.run(),
        Some(Command::Completion(command)) => command.run(program),
        Some(Command::Man(command)) => command.run(program),
    }
}
