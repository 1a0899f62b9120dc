//! `gregor sim pin`: saves a run as a scenario file, which `gregor sim run` then repeats.

use super::{
    EXIT_INTERNAL_ERROR, EXIT_NOT_REPRODUCED, cli_error, parallel, replay::RunLocator, results, runner,
    shrink::MINIMIZED,
};
use analysis::failure::process_failure;
use batch::{driver::JobPlan, folder, repin, runner::ScenarioRunner, saving};
use cli::output::CliError;
use runtime::task::block_on_real;
use sim::{run::FailureKind, search::token::SimJob};
use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

/// The directory of a user's scenarios.
const SCENARIOS: &str = "scenarios";
/// The directory of the regression scenarios in gregor's source tree.
const REGRESSIONS: &str = "scenarios/regressions";

/// The arguments of `gregor sim pin`.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor sim pin gregor-runs/orders-sweep-7 --name slow-failover\n  gregor sim pin \
                        shrunk.toml --name late-joiner --out tests/scenarios"
)]
pub struct PinArgs {
    #[command(flatten)]
    run: RunLocator,
    /// Name of the new scenario file
    #[arg(long, value_parser = file_stem)]
    name: String,
    /// Directory of the new file (default: scenarios, or scenarios/regressions in gregor's source tree)
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Replace the file if it exists
    #[arg(long)]
    force: bool,
}

fn file_stem(text: &str) -> Result<String, String> {
    let stem = text.strip_suffix(".toml").unwrap_or(text);
    let is_valid = !stem.is_empty() && !stem.starts_with('.') && !stem.contains('/');
    is_valid
        .then(|| stem.to_owned())
        .ok_or_else(|| "write a name such as slow-failover; --out sets the directory".into())
}

/// Returns the nearest directory of this Git work tree that has [`SCENARIOS`], if it is above the working directory.
fn project_above() -> Option<PathBuf> {
    let here = std::env::current_dir().ok()?;
    let work_tree = here.ancestors().find(|directory| directory.join(".git").exists())?;
    let mut directories = here.ancestors().take_while(|directory| directory.starts_with(work_tree));
    let project = directories.find(|directory| directory.join(SCENARIOS).is_dir())?;
    (project != here.as_path()).then(|| folder::relative(project))
}

impl PinArgs {
    /// Repeats the run, saves its scenario, and says whether that passes. A run with a mutant must catch it.
    pub fn run(self) -> Result<ExitCode, CliError> {
        if self.out.is_none()
            && let Some(project) = project_above()
        {
            return Err(CliError::usage(format!(
                "your scenarios are in {}: run this in the root of your project, or write --out DIR",
                project.join(SCENARIOS).display()
            )));
        }

        let is_builtin =
            self.out.is_none() && Path::new(REGRESSIONS).is_dir() && Path::new("sim/program/build.rs").is_file();
        let parent = self.out.unwrap_or_else(|| if is_builtin { REGRESSIONS } else { SCENARIOS }.into());
        let path = parent.join(format!("{}.toml", self.name));
        if path.exists() && !self.force {
            let message = format!("{} exists: write another --name, or --force to replace it", path.display());
            return Err(CliError::usage(message));
        }
        let run = self.run.locate()?;
        let has_changed_files = run.check_files()?;
        let mut jobs = vec![SimJob { mutant: None, ..run.job.clone() }, run.job.clone()];
        jobs.dedup();
        let mut ran = runner::execute("pin", JobPlan::new(jobs, parallel(None)))?;
        ran.sort_by_key(|done| done.job.mutant.is_some());
        if let Some(failure) = ran.iter().find_map(|done| process_failure(&done.outcome)) {
            let message = format!("not saved: the run did not finish: {}", failure.what);
            return Err(CliError { message, code: EXIT_INTERNAL_ERROR });
        }
        run.warn_if_different(&ran.last().expect("the plan has the run's job").outcome);
        if service_testing::jobs::is_unusable(&ran[0].outcome) {
            return Err(CliError::usage(format!("not saved. {}", ran[0].outcome.verdict())));
        }
        if ran.get(1).is_some_and(|mutated| repin::catching_failure(&mutated.outcome).is_none()) {
            let message = "not saved: the scenario does not catch the mutant".into();
            return Err(CliError { message, code: EXIT_NOT_REPRODUCED });
        }
        let mut outcome = ran.swap_remove(0).outcome;
        let mut scenario = folder::with_run(run.variant.scenario.clone(), &run.job);
        if let Some(failure) = &outcome.failure
            && failure.kind != FailureKind::Scenario
            && block_on_real(saving::needs_first_steps(&scenario, failure)).map_err(cli_error)?
        {
            scenario = saving::allowing_a_fix(scenario);
        }
        let scenario = block_on_real(saving::requiring_its_faults(scenario)).map_err(cli_error)?;
        let saved = block_on_real(run.save(&scenario, &path, &format!("Pinned from {}.", run.describe())))?;
        println!("saved {}", path.display());
        if has_changed_files {
            let runner = ScenarioRunner { parallel: 1, mutant: None };
            outcome = block_on_real(runner.run(&[saved], &|_| {})).map_err(cli_error)?.remove(0);
        }
        let command = format!("`gregor sim run {}`", results::quoted(&parent.to_string_lossy()));
        let untested = outcome.service.as_ref().and_then(|summary| summary.inconclusive.as_deref());
        let prospect = match (&outcome.failure, &run.job.mutant) {
            (Some(_), _) => format!("{} {command} fails in CI until that is fixed.", outcome.verdict()),
            (None, None) if outcome.is_inconclusive() => {
                format!("{} {command} says why, and fails in CI until that is settled.", outcome.verdict())
            }
            (None, Some(mutant)) => {
                format!("It passes. `gregor sim selftest pins` checks that it still catches {mutant}.")
            }
            (None, None) => match untested {
                Some(why) => format!("Inconclusive: {why}."),
                None => format!("It passes. {command} fails in CI if that changes."),
            },
        };
        print!("{}", results::wrap(&prospect, ""));
        if !is_builtin && scenario.title.starts_with(MINIMIZED) {
            println!("A minimized scenario can pass after a partial fix. Keep the original in CI too, or pin its run.");
        }
        if is_builtin {
            println!("Run `make build` to build it into gregor.");
        }
        if is_builtin && scenario.pins.is_empty() && scenario.marks.is_empty() {
            println!("It pins no mutant. Put a mark! into the branch of your fix, and name it in 'marks'.");
        }
        Ok(ExitCode::SUCCESS)
    }
}
