//! `gregor storage`: generates cluster IDs and formats log directories, like `kafka-storage`.

use crate::{
    node_process::{self, format_error},
    output::{self, CliError, OutputFormat},
};
use clap::Subcommand;
use node::{Node, random_cluster_id};
use runtime::{disk::Disk, task::block_on_real};
use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};
use storage::directory::MetaProperties;

/// Generate cluster IDs, and format and inspect log directories
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor storage random-uuid\n  gregor storage info -c server.properties\n  gregor storage format -t $(gregor storage random-uuid) -c server.properties"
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
    Format {
        /// Cluster ID
        #[arg(long, short = 't', value_name = "ID")]
        cluster_id: String,
        /// Path to the node's properties file
        #[arg(long, short, value_name = "FILE")]
        config: PathBuf,
        /// Skip the directories that are already formatted
        #[arg(long, short = 'g')]
        ignore_formatted: bool,
        /// A user for a new cluster, as 'SCRAM-SHA-256=[name=NAME,password=PASSWORD]'; give it to every controller
        #[arg(long, short = 'S', value_name = "USER")]
        add_scram: Vec<String>,
    },
    /// Show a node's log directories and the cluster that each is formatted for
    Info {
        /// Path to the node's properties file
        #[arg(long, short, value_name = "FILE")]
        config: PathBuf,
        /// Output format
        #[arg(long, short, value_enum, default_value = "table")]
        output: OutputFormat,
    },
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
fn info(config: &Path, output: OutputFormat) -> Result<bool, CliError> {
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
            Command::Format { cluster_id, config, ignore_formatted, add_scram } => {
                let node = node_process::configure(&super::server::load(Some(&config), &[])?)?;
                for directory in
                    block_on_real(node.format(&cluster_id, ignore_formatted, &add_scram)).map_err(format_error)?
                {
                    println!("formatted {} for cluster {cluster_id}", directory.display());
                }
            }
            Command::Info { config, output } => return Ok(ExitCode::from(u8::from(!info(&config, output)?))),
        }
        Ok(ExitCode::SUCCESS)
    }
}
