//! `gregor sim init`: writes a first scenario and a CI job, optionally from a running gregor or Kafka.

use super::{check::read_cluster, cli_error};
use cli::{BootstrapArgs, output::CliError};
use deployment_check::init_project;
use std::{path::PathBuf, process::ExitCode};

/// The arguments of `gregor sim init`.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor sim init && gregor sim run scenarios\n  gregor sim init -b kafka-1:9092 \
                  --command-config admin.properties",
    mut_arg("bootstrap", |option| option.help(
        "Take the brokers, racks, controllers, topics and configs from this running gregor or Kafka; nothing in it is \
         changed"
    ))
)]
pub struct InitArgs {
    /// Root directory of your project; existing files are never overwritten
    #[arg(value_name = "DIR")]
    folder: Option<PathBuf>,
    #[command(flatten)]
    connection: BootstrapArgs,
}

impl InitArgs {
    /// Writes the files that do not exist yet, and prints what to run next.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let root = self.folder.unwrap_or_default();
        let cluster = if self.connection.names_cluster() { Some(read_cluster(&self.connection)?) } else { None };
        init_project(&root, cluster.as_ref(), &|line| print!("{line}\n")).map_err(cli_error)?;
        Ok(ExitCode::SUCCESS)
    }
}
