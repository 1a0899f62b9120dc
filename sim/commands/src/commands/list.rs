//! `gregor sim list`: the names that a user can write in a scenario or on the command line.

use batch::driver;
use cli::output::{self, CliError, OutputFormat};
use sim::{
    built_in,
    scenario::{fault::FaultKind, schema},
};
use std::process::ExitCode;

/// The built-in scenarios that repeat a past bug of gregor, and show nothing about Kafka.
const REGRESSIONS: &str = "regressions/";

/// The arguments of `gregor sim list`.
#[derive(clap::Args)]
pub struct ListArgs {
    /// List the built-in scenarios and incidents instead, which `gregor sim run` takes by name
    #[arg(long)]
    scenarios: bool,
    /// Output format
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
}

impl ListArgs {
    /// Prints the list.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let mut list = NameList::default();
        if self.scenarios {
            list.add_scenarios(|name| !name.starts_with(REGRESSIONS))?;
        } else {
            for kind in FaultKind::for_users() {
                list.add("fault", kind.name(), &kind.summary());
            }
            for (name, about) in schema::workload_kinds(false).iter() {
                list.add("workload", name, about);
            }
        }
        list.print(self.output)
    }
}

/// Names, each with its kind and its description.
#[derive(Default)]
pub struct NameList {
    rows: Vec<Vec<String>>,
}

impl NameList {
    /// Adds a row.
    pub fn add(&mut self, kind: &str, name: &str, about: &str) {
        self.rows.push(vec![kind.to_owned(), name.to_owned(), about.to_owned()]);
    }

    /// Adds the built-in scenarios whose names are wanted, with their titles.
    pub fn add_scenarios(&mut self, is_wanted: fn(&str) -> bool) -> Result<(), CliError> {
        for (name, _) in built_in::scenarios() {
            if is_wanted(name) {
                let file = driver::load(name).map_err(CliError::new)?;
                self.add("scenario", name, &file.variants[0].scenario.title);
            }
        }
        Ok(())
    }

    /// Prints the rows in the order in which they were added.
    pub fn print(&self, format: OutputFormat) -> Result<ExitCode, CliError> {
        output::print_rows(format, &["KIND", "NAME", "DESCRIPTION"], &self.rows)?;
        Ok(ExitCode::SUCCESS)
    }
}
