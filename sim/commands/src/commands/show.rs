//! `gregor sim show`: prints what a run directory has recorded.

use super::{
    cli_error,
    filter::{FilterArgs, check_names, print_json, seconds},
    results,
};
use analysis::{event_log::format_event_log, state::SelectedState};
use batch::folder;
use cli::output::{CliError, OutputFormat};
use sim::recording::names::HostNames;
use std::{path::PathBuf, process::ExitCode};

/// The arguments of `gregor sim show`.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  gregor sim show gregor-runs/orders-1\n  gregor sim show gregor-runs/orders-1 \
                        --node 2 --topic-partition orders-0\n  gregor sim show gregor-runs/orders-1 --at 12s")]
pub struct ShowArgs {
    /// Run directory
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// Print the state of the quorum, the replicas and the groups at this time in the timeline, not the events
    #[arg(long, value_name = "TIME", value_parser = seconds, allow_hyphen_values = true)]
    #[arg(conflicts_with_all = ["from_time", "to_time"])]
    at: Option<f64>,
    #[command(flatten)]
    filter: FilterArgs,
    /// Output format; `json` prints the history as JSON lines, or with --at the state as one document
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
}

impl ShowArgs {
    /// Prints the event log and the result of a recorded run, or its state at one time.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let summary = folder::read_summary(&self.folder).map_err(cli_error)?;
        let entries = folder::read_timeline(&self.folder).map_err(cli_error)?;
        let names = HostNames::of(&folder::read_scenario(&self.folder).map_err(cli_error)?);
        let filter = self.filter.resolve(&names)?;
        check_names(&filter, &entries)?;
        if self.output == OutputFormat::Json {
            return print_json(&entries, &names, &filter, self.at).map(|()| ExitCode::SUCCESS);
        }
        if let Some(at) = self.at {
            let state = SelectedState::at(&entries, at, &filter).map_err(CliError::usage)?.text();
            print!("{}\n\n{state}", results::heading(&summary));
            return Ok(ExitCode::SUCCESS);
        }

        print!("{}\n\n", results::heading(&summary));
        print!("{}\n", format_event_log(&entries, &names, &filter));
        print!("{}", results::single_run(&summary));
        println!("\nreplay: gregor sim replay {}", results::quoted(&self.folder.to_string_lossy()));
        print!("{}", results::trace_command(&summary, &self.folder.to_string_lossy(), false));
        println!("report: {}", self.folder.join(folder::REPORT).display());
        Ok(ExitCode::SUCCESS)
    }
}
