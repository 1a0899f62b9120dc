//! `gregor storage`: generates cluster IDs and formats log directories, like `kafka-storage`.

use crate::{
    node_process::{self, format_error},
    output::{self, CliError, OutputFormat},
};
use clap::Subcommand;
use node::{FormatOptions, InitialControllers, Node, random_cluster_id};
use runtime::{disk::Disk, task::block_on_real};
use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};
use storage::directory::MetaProperties;

/// Generate cluster IDs, and format and inspect log directories
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor storage random-uuid\n  gregor storage describe -c server.properties\n  gregor storage format -t $(gregor storage random-uuid) -c server.properties"
)]
pub struct StorageArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Print a new random cluster ID
    RandomUuid,
    /// Format a node's log directories by writing meta.properties into each
    Format(FormatArgs),
    /// Show a node's log directories and the cluster that each is formatted for
    Describe {
        /// Path to the node's properties file
        #[arg(long, short, value_name = "FILE")]
        config: PathBuf,
        /// Output format
        #[arg(long, short, value_enum, default_value = "table")]
        output: OutputFormat,
    },
}

#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor storage format -t $CLUSTER_ID -c broker.properties\n  gregor storage format -t $CLUSTER_ID -c controller-1.properties --standalone\n  gregor storage format -t $CLUSTER_ID -c controller-2.properties --no-initial-controllers"
)]
struct FormatArgs {
    /// Cluster ID
    #[arg(long, short = 't', value_name = "ID", allow_hyphen_values = true)]
    cluster_id: String,
    /// Path to the node's properties file
    #[arg(long, short, value_name = "FILE")]
    config: PathBuf,
    /// Skip the directories that are already formatted
    #[arg(long)]
    ignore_formatted: bool,
    /// A user for a new cluster, as 'SCRAM-SHA-256=[name=NAME,password=PASSWORD]'; give it to every controller
    #[arg(long, value_name = "USER")]
    add_scram: Vec<String>,
    /// Found a dynamic quorum with this controller as its only voter
    #[arg(long, group = "quorum")]
    standalone: bool,
    /// Found a dynamic quorum with these voters; give each of them the same list
    #[arg(long, value_name = "ID@HOST:PORT:DIRECTORY_ID,..", group = "quorum")]
    initial_controllers: Option<String>,
    /// Join a dynamic quorum that other controllers found
    #[arg(long, group = "quorum")]
    no_initial_controllers: bool,
    /// Start a new cluster with the transaction.version and share.version of this Kafka release, such as 3.9
    #[arg(long, value_name = "VERSION")]
    release_version: Option<String>,
    /// Start a new cluster with this level of a feature, such as transaction.version=1
    #[arg(long, value_name = "NAME=LEVEL")]
    feature: Vec<String>,
}

impl FormatArgs {
    fn run(self) -> Result<(), CliError> {
        let node = node_process::configure(&super::server::load(Some(&self.config), &[])?)?;
        let options = FormatOptions {
            ignore_formatted: self.ignore_formatted,
            users: self.add_scram,
            initial_controllers: (self.initial_controllers.map(InitialControllers::Listed))
                .or(self.standalone.then_some(InitialControllers::Standalone))
                .or(self.no_initial_controllers.then_some(InitialControllers::Joining)),
            release_version: self.release_version,
            features: self.feature,
        };
        for directory in block_on_real(node.format(&self.cluster_id, &options)).map_err(format_error)? {
            println!("formatted {} for cluster {}", directory.display(), self.cluster_id);
        }
        Ok(())
    }
}

/// Returns a node's log directories, each with its `meta.properties` if it is formatted.
///
/// # Errors
/// Fails if a directory cannot be read.
pub fn read_directories(node: &Node) -> Result<Vec<(PathBuf, Option<MetaProperties>)>, CliError> {
    let read = |directory: PathBuf| {
        // Check first, because opening a missing directory would create it.
        let meta = if directory.is_dir() { MetaProperties::read(&Disk::real(&directory)?)? } else { None };
        Ok((directory, meta))
    };
    node.config().directories().into_iter().map(read).collect()
}

/// Prints a row for each directory. Returns whether all of them are formatted.
fn describe(config: &Path, output: OutputFormat) -> Result<bool, CliError> {
    let directories = read_directories(&node_process::configure(&super::server::load(Some(config), &[])?)?)?;
    let row = |(directory, meta): &(PathBuf, Option<MetaProperties>)| {
        let meta = meta.as_ref();
        vec![
            directory.display().to_string(),
            meta.map_or_else(|| "not formatted".into(), |meta| meta.cluster_id.clone()),
            meta.map(|meta| meta.node_id.to_string()).unwrap_or_default(),
            meta.and_then(|meta| meta.directory_id).map(|id| id.to_string()).unwrap_or_default(),
        ]
    };
    let rows: Vec<Vec<String>> = directories.iter().map(row).collect();
    output::print_rows(output, &["DIRECTORY", "CLUSTER ID", "NODE", "DIRECTORY ID"], &rows)?;
    Ok(directories.iter().all(|(_, meta)| meta.is_some()))
}

impl StorageArgs {
    /// Runs the selected `gregor storage` subcommand.
    pub fn run(self) -> Result<ExitCode, CliError> {
        match self.command {
            Command::RandomUuid => println!("{}", random_cluster_id()),
            Command::Format(arguments) => arguments.run()?,
            Command::Describe { config, output } => return Ok(ExitCode::from(u8::from(!describe(&config, output)?))),
        }
        Ok(ExitCode::SUCCESS)
    }
}
