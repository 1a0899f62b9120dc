//! `gregor sim show`: prints what a run directory has recorded.

use super::{cli_error, results};
use cli::output::CliError;
use sim::{
    batch::folder,
    report::event_log::{EventLogFilter, format_event_log},
};
use std::{path::PathBuf, process::ExitCode};

/// The arguments of `gregor sim show`.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  gregor sim show gregor-runs/orders-1\n  gregor sim show gregor-runs/orders-1 \
                        --node 2 --topic-partition orders-0")]
pub struct ShowArgs {
    /// Run directory
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// Show only the events of this node
    #[arg(long, value_name = "ID")]
    node: Option<i32>,
    /// Show only the events of this partition, such as orders-0
    #[arg(long, value_name = "TOPIC-PARTITION")]
    topic_partition: Option<String>,
}

impl ShowArgs {
    /// Prints the event log and the result of a recorded run.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let summary = folder::read_summary(&self.folder).map_err(cli_error)?;
        let entries = folder::read_timeline(&self.folder).map_err(cli_error)?;
        println!("{}\n", results::heading(&summary));
        let filter = EventLogFilter { node: self.node, partition: self.topic_partition };
        println!("{}", format_event_log(&entries, &filter));
        print!("{}", results::single_run(&summary));
        println!("\nreplay: gregor sim replay {}", results::quoted(&self.folder.to_string_lossy()));
        println!("report: {}", self.folder.join(folder::REPORT).display());
        Ok(ExitCode::SUCCESS)
    }
}
