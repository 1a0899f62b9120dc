//! `gregor sim shrink`: minimizes the scenario of a failing run.

use super::{
    EXIT_INTERNAL_ERROR, EXIT_NOT_REPRODUCED, cli_error, parallel,
    replay::{LocatedRun, RunLocator},
    results, services,
};
use crate::progress::Progress;
use analysis::failure::process_failure;
use batch::{folder, interruption, minimize::Minimization, runner::ScenarioRunner, saving};
use cli::output::{CliError, table};
use runtime::{task::block_on_real, time};
use sim::{
    run::{FailureKind, RunOutcome},
    scenario::{Scenario, TimeSpan},
    search::{
        shrink,
        token::{ReplayToken, SimJob},
    },
};
use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

/// How many times the minimized scenario must reproduce the failure.
const CONFIRMATION_RUNS: usize = 3;

/// The start of a result's title. Only a file with such a title is replaced. A scenario has no other field for its
/// origin.
pub const MINIMIZED: &str = "Minimized from";

/// The arguments of `gregor sim shrink`.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  gregor sim shrink gregor-runs/orders-sweep-7\n  gregor sim shrink orders.toml \
                        --seed 2 --out-file small.toml")]
pub struct ShrinkArgs {
    #[command(flatten)]
    run: RunLocator,
    /// Output file for the minimized scenario
    #[arg(long, value_name = "FILE", default_value = "shrunk.toml")]
    out_file: PathBuf,
    /// Time limit of the search. The result then runs again, to confirm it
    #[arg(long = "for", value_name = "DURATION", default_value = "5m", value_parser = TimeSpan::parse)]
    time_limit: TimeSpan,
    /// Number of parallel processes (default: the number of CPU cores)
    #[arg(long, short, value_name = "COUNT")]
    jobs: Option<usize>,
}

impl ShrinkArgs {
    /// Minimizes the failing run, and writes the resulting scenario file.
    pub fn run(self) -> Result<ExitCode, CliError> {
        if self.out_file.extension().is_none_or(|extension| extension != "toml") {
            return Err(CliError::usage(format!(
                "--out-file {} is not a scenario: write a .toml file",
                self.out_file.display()
            )));
        }
        let run = self.run.locate()?;
        block_on_real(self.shrink(&run)).map(ExitCode::from)
    }

    async fn shrink(&self, run: &LocatedRun) -> Result<u8, CliError> {
        let job = &run.job;
        let scenario = folder::with_run(run.variant.scenario.clone(), &run.job);
        let runner = ScenarioRunner { parallel: parallel(self.jobs), mutant: job.mutant.clone() };
        if runtime::text::read(&self.out_file).is_ok_and(|text| !is_result(&text)) {
            return Err(CliError::usage(format!("{} exists: give --out-file another file", self.out_file.display())));
        }
        let has_changed_files = run.check_files()?;
        let deadline = time::now() + self.time_limit.0;
        if scenario.service().is_some() {
            let known = run.recorded_failure.clone().filter(|failure| failure.kind == FailureKind::Service);
            let titled = (scenario, format!("{MINIMIZED}: {}", run.variant.scenario.title));
            let known = known.map(|it| it.name);
            return Box::pin(services::shrink::minimize(run, titled, known, &self.out_file, deadline)).await;
        }
        let progress = Progress::start("shrink");
        progress.set("repeating the run");
        let first = runner.run(std::slice::from_ref(&scenario), &|_| {}).await.map_err(cli_error)?.remove(0);
        progress.suspend(|| print!("{}\n{}", run.describe(), results::wrap(&results::verdict(&first), "")));
        progress.suspend(|| run.warn_if_different(&first));
        let failure = first.failure.as_ref().filter(|failure| failure.kind != FailureKind::Scenario);
        let Some((failure, start)) =
            failure.zip(shrink::for_any_size(scenario.clone(), &first.missed, first.failed_assertion()))
        else {
            drop(progress);
            return Ok(explain_refusal(&first));
        };
        let fails = results::describe_failure(failure);
        let length = self.time_limit;
        progress.suspend(|| println!("Searching for up to {length} for a smaller scenario that also {fails}."));
        let search = Minimization { runner, job, failed: &first, deadline };
        let mut shrinker = shrink::Shrinker::new(start);
        let show = |shrinker: &shrink::Shrinker| {
            let steps = results::counted(shrinker.best.timeline.len(), "step");
            let duration = shrinker.best.duration;
            progress.set(format!("{} candidates tried; the best has {steps} in {duration}", shrinker.evaluated));
        };
        let is_complete =
            unless_interrupted(search.reduce(&mut shrinker, &show).await).map_err(cli_error)? == Some(true);
        let best = folder::with_run(shrinker.best.clone(), job);
        let best = if is_complete { saving::allowing_a_fix(best) } else { best };
        let best =
            unless_interrupted(saving::requiring_its_faults(best.clone()).await).map_err(cli_error)?.unwrap_or(best);
        let title = match failure.kind {
            // The title stays after the fix, so it keeps what the scenario should show.
            FailureKind::Expectation => format!("{MINIMIZED} {}: {}", run.describe(), scenario.title),
            _ => format!("{MINIMIZED} {}, which {fails}", run.describe()),
        };
        let minimized = Scenario { title, ..best };
        let saved = run.save(&minimized, &self.out_file, "").await?;
        progress.set("confirming the result");
        // A file that has changed may already have the fix.
        let confirmed = if has_changed_files { minimized.clone() } else { saved };
        let reruns = search.runner.run(&vec![confirmed; CONFIRMATION_RUNS], &|_| {}).await;
        let Some(reruns) = unless_interrupted(reruns).map_err(cli_error)? else {
            drop(progress);
            return Ok(report_interruption(&minimized, &self.out_file));
        };
        let reproduced = reruns.iter().filter(|outcome| search.has_same_failure(outcome)).count();
        drop(progress);
        print!("\n{}\n", comparison_table((&scenario, &first), (&minimized, &reruns[0])));
        let reason = if is_complete { "no further reduction is possible" } else { "the time limit expired" };
        println!("Tried {}: {reason}.", results::counted(shrinker.evaluated, "candidate"));
        let condition = if has_changed_files { ", with the properties of the original run" } else { "" };
        println!("The result {fails} in {reproduced} of {CONFIRMATION_RUNS} runs{condition}.");
        let source = folder::relative(&self.out_file).to_string_lossy().into_owned();
        let token = ReplayToken::of(&SimJob { source: source.clone(), ..job.clone() }).to_string();
        let argument = results::quoted(if job.mutant.is_some() { &token } else { &source });
        println!("wrote:  {}\nreplay: gregor sim replay {argument}", self.out_file.display());
        println!("pin:    gregor sim pin {argument} --name NAME");
        Ok(if reproduced == CONFIRMATION_RUNS { 0 } else { EXIT_NOT_REPRODUCED })
    }
}

/// Turns the error with which Ctrl-C ends some runs into `None`.
pub fn unless_interrupted<T, E>(result: Result<T, E>) -> Result<Option<T>, E> {
    match result {
        Err(_) if interruption::check().is_err() => Ok(None),
        result => result.map(Some),
    }
}

/// Prints where an interrupted search has saved its best scenario, and returns the exit code.
pub fn report_interruption(best: &Scenario, path: &Path) -> u8 {
    let steps = results::counted(best.timeline.len(), "step");
    println!("interrupted: {} has the smallest failing scenario so far, with {steps}", path.display());
    interruption::EXIT_INTERRUPTED
}

/// Returns whether this command has written the text of a file. The quotes around a title depend on what it contains.
fn is_result(text: &str) -> bool {
    text.strip_prefix("title = ")
        .is_some_and(|title| title.trim_start_matches(['"', '\'', '\n']).starts_with(MINIMIZED))
}

/// Prints why a run is not minimized, and returns the exit code.
fn explain_refusal(outcome: &RunOutcome) -> u8 {
    if process_failure(outcome).is_some() {
        return EXIT_INTERNAL_ERROR;
    }
    match outcome.failure {
        Some(_) => println!("Not minimized: a scenario that is too small would fail in the same way."),
        None => println!("Not minimized: the run does not fail."),
    }
    EXIT_NOT_REPRODUCED
}

/// Returns a table that compares the original scenario with the minimized one.
fn comparison_table(before: (&Scenario, &RunOutcome), after: (&Scenario, &RunOutcome)) -> String {
    let row = |label: &str, measure: &dyn Fn(&Scenario, &RunOutcome) -> String| {
        vec![label.to_owned(), measure(before.0, before.1), measure(after.0, after.1)]
    };
    let mut rows = vec![
        row("faults injected", &|_, outcome| outcome.faults_injected().to_string()),
        row("timeline steps", &|scenario, _| scenario.timeline.len().to_string()),
        row("duration", &|scenario, _| scenario.duration.to_string()),
        row("clients", &|scenario, _| scenario.clients().count().to_string()),
        row("partitions", &|scenario, _| scenario.topics.iter().map(|topic| topic.partitions).sum::<i32>().to_string()),
        row("brokers", &|scenario, _| scenario.cluster.brokers.to_string()),
    ];
    for name in before.1.missed.iter().map(|missed| missed.name) {
        rows.push(row(name.key(), &|_, run| run.outcomes.get(name).map_or("-".into(), |value| name.format(value))));
    }
    table(&["METRIC", "BEFORE", "AFTER"], &rows)
}
