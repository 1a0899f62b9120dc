//! `gregor sim selftest advice`: every setting of a client that a run or a deployment check can advise.

use batch::driver;
use cli::output::{self, CliError, OutputFormat};
use knowledge::advice::advised_clients;
use sim::built_in;
use std::process::ExitCode;

/// The built-in scenarios whose cures a deployment check advises. Each is the last value of the `[matrix]`.
const INCIDENTS: &str = "incidents/";

/// The arguments of `gregor sim selftest advice`.
#[derive(clap::Args)]
pub struct AdviceListArgs {
    /// Output format
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
}

impl AdviceListArgs {
    /// Prints a row for each client with one piece of advice.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let mut cures = Vec::new();
        for (name, _) in built_in::scenarios().iter().filter(|(name, _)| name.starts_with(INCIDENTS)) {
            let file = driver::load(name).map_err(CliError::new)?;
            for (key, values) in &file.matrix.0 {
                cures.extend(values.last().map(|value| format!("{key}={value}")));
            }
        }

        let mut rows = Vec::new();
        for client in advised_clients(&cures) {
            let settings = Vec::from_iter(client.properties.iter().map(|(key, value)| format!("{key}={value}")));
            rows.push(vec![client.library.to_string(), client.kind.to_owned(), settings.join(" ")]);
        }
        output::print_rows(self.output, &["LIBRARY", "WORKLOAD", "SETTINGS"], &rows)?;
        Ok(ExitCode::SUCCESS)
    }
}
