//! `gregor sim selftest list`: every name that the simulator knows.

use crate::commands::list::NameList;
use cli::output::{CliError, OutputFormat};
use runtime::simulation::canaries;
use sim::{
    invariants, mutants,
    scenario::{fault::FaultKind, schema},
};
use std::process::ExitCode;

/// The arguments of `gregor sim selftest list`.
#[derive(clap::Args)]
pub struct FullListArgs {
    /// Output format
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
}

impl FullListArgs {
    /// Prints the list.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let mut list = NameList::default();
        for kind in FaultKind::ALL {
            list.add("fault", kind.name(), &kind.summary());
        }
        for is_internal in [false, true] {
            for (name, about) in schema::workload_kinds(is_internal).iter() {
                list.add("workload", name, about);
            }
        }
        list.add_scenarios(|_| true)?;
        for invariant in invariants::all().iter() {
            list.add("invariant", invariant.name, &format!("{}: {}", invariant.tier.name(), invariant.description));
        }
        for canary in canaries::ALL.iter() {
            list.add("canary", canary.name, canary.about);
        }
        for mutant in mutants::all() {
            list.add("mutant", mutant.name, mutant.about);
        }
        list.print(self.output)
    }
}
