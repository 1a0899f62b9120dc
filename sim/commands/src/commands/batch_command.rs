//! What the commands share that execute many runs, each in its own process: they write a directory for those that fail,
//! and report the results.

use super::{
    EXIT_COVERAGE_MISSED, EXIT_INTERNAL_ERROR, EXIT_NOT_DETERMINISTIC, advice,
    batch_report::{BatchCommand, BatchReport, FinishedRun},
    cli_error, coverage, junit,
    output_file::OutputFile,
    parallel, results,
    runner::{self, RunCounter},
};
use crate::progress::Progress;
use analysis::failure::{self, process_failure};
use batch::{
    advice::AdviceCase,
    driver::{self, JobPlan, JobResult},
    folder, interruption,
    runner::CachingRunner,
    selection::SelectedScenario,
};
use cli::output::{self, CliError, OutputFormat};
use collections::SortedMap;
use runtime::{task::block_on_real, time};
use secrets::Syntax;
use service_testing::jobs;
use sim::{
    run::{FailureKind, RunOutcome},
    search::{
        coverage::{Coverage, MIN_RUNS, StateGrowth},
        token::{ReplayToken, SimJob},
    },
    time::SimTime,
};
use std::{path::PathBuf, rc::Rc};

/// The exit code when nothing failed, but an open question remains or fewer runs finished than were requested.
pub const EXIT_INCONCLUSIVE: u8 = 7;
/// The maximum number of failed runs that get a directory. Further ones rarely add information.
const FOLDERS_MAX: usize = 20;
/// The maximum number of directories for the seeds with which one variant misses one expectation.
const FOLDERS_PER_EXPECTATION_MAX: usize = 3;
/// The maximum number of distinct results that get further runs: to try changes, or with lagging followers.
const ADVISED_MAX: usize = 5;

/// The options that say where the results of a batch go.
#[derive(clap::Args)]
pub struct BatchArgs {
    /// Directory in which a failed run gets a run directory, with its report, event log and scenario. A later run of
    /// the same scenario and seed removes it, unless it has a service
    #[arg(long, value_name = "DIR", default_value = folder::RUNS)]
    pub out: PathBuf,
    /// Also write the results to this file as JUnit XML
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
    /// Also append the results to this file as Markdown, such as "$GITHUB_STEP_SUMMARY"
    #[arg(long, value_name = "FILE")]
    summary: Option<PathBuf>,
    /// Output format; `json` prints one document with the outcomes of every run
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
}

/// What a batch runs, and when it is complete.
pub struct BatchSpec<'a> {
    /// The command that executes it.
    pub command: BatchCommand,
    /// The scenarios. There are none if each is generated from its seed.
    pub scenarios: &'a [SelectedScenario],
    /// The maximum number of concurrent processes.
    pub parallel: usize,
    /// The number of runs that must finish, unless only the deadline ends the batch.
    pub total: Option<usize>,
    /// The time after which no run starts.
    pub deadline: Option<time::Instant>,
    /// One in so many runs is executed twice.
    pub twice_every: Option<usize>,
    /// Whether a sufficiently long batch must reach every coverage point.
    pub checks_coverage: bool,
    /// Whether to try the changes that may cure a missed expectation, and to make the run with lagging followers.
    pub gives_advice: bool,
    /// Whether the results include the trace hash of every run.
    pub prints_hashes: bool,
    /// Whether every scenario has a row in the table of outcomes.
    pub is_verbose: bool,
}

impl<'a> BatchSpec<'a> {
    /// Describes a batch without a limit or a further check. `jobs` is the value of `--jobs`.
    pub fn new(command: BatchCommand, scenarios: &'a [SelectedScenario], jobs: Option<usize>) -> Self {
        Self {
            command,
            scenarios,
            parallel: parallel(jobs),
            total: None,
            deadline: None,
            twice_every: None,
            checks_coverage: false,
            gives_advice: false,
            prints_hashes: false,
            is_verbose: false,
        }
    }

    fn plan(&self, jobs: impl Iterator<Item = SimJob> + 'static) -> JobPlan {
        JobPlan { twice_every: self.twice_every, deadline: self.deadline, ..JobPlan::new(jobs, self.parallel) }
    }
}

/// The files that get the results of a batch.
pub struct ResultFiles {
    junit: Option<OutputFile>,
    summary: Option<OutputFile>,
}

impl ResultFiles {
    /// Writes the results.
    pub fn write(self, report: &BatchReport<'_>) -> Result<(), CliError> {
        self.junit.map(|file| file.write(&junit::xml(report), Syntax::Markup)).transpose()?;
        self.summary.map(|file| file.write(&report.markdown(), Syntax::Markdown)).transpose().map(drop)
    }
}

impl BatchArgs {
    /// Opens the files for the results.
    pub fn open_files(&self) -> Result<ResultFiles, CliError> {
        let junit = self.junit.as_deref().map(OutputFile::replace).transpose()?;
        Ok(ResultFiles { junit, summary: self.summary.as_deref().map(OutputFile::append).transpose()? })
    }

    /// Prints a result in the chosen format.
    pub fn print_result(&self, text: &str, document: &serde_json::Value) -> Result<(), CliError> {
        if self.output == OutputFormat::Json {
            return output::print_json(document);
        }
        print!("{text}");
        Ok(())
    }

    /// Prints a status line. With JSON output it goes to standard error, so that standard output stays valid JSON.
    pub fn print_status(&self, line: &str) {
        match self.output {
            OutputFormat::Table => print!("{line}\n"),
            OutputFormat::Json => eprint!("{line}\n"),
        }
    }

    /// Runs the jobs, and then those `with_services`. Reports the results, and returns the exit code.
    pub fn run_jobs(
        &self,
        spec: &BatchSpec<'_>,
        jobs: impl Iterator<Item = SimJob> + 'static,
        with_services: Vec<SimJob>,
    ) -> Result<u8, CliError> {
        let files = self.open_files()?;
        let started_at = time::now();
        let counter = Rc::new(RunCounter::start(spec.command.name(), spec.total, spec.deadline));
        let jobs = jobs.inspect({
            let counter = counter.clone();
            move |job| counter.add_running(job)
        });
        let mut progress = driver::JobProgress::default();
        let mut growth = matches!(spec.command, BatchCommand::SelftestSweep).then(StateGrowth::default);
        let mut all = Vec::new();
        let mut on_result = |done: &JobResult| {
            // A long sweep has no room for the states.
            all.push(JobResult {
                outcome: RunOutcome { states: Vec::new(), ..done.outcome.clone() },
                job: done.job.clone(),
                other_hash: done.other_hash.clone(),
            });
            progress.add(done);
            let states = growth.as_mut().map(|growth| {
                growth.add(&done.outcome);
                growth.total_and_recent().0
            });
            counter.remove_running(&done.job);
            counter.update(&progress, states);
            // A long search may be cancelled before it reports.
            if spec.scenarios.is_empty() && done.has_failed() {
                let name = done.outcome.failure.as_ref().map_or("nondeterminism", |failure| &failure.name);
                let line = format!("found {name}: gregor sim replay {}", ReplayToken::of(&done.job));
                counter.line.suspend(|| self.print_status(&line));
            }
        };

        let finished = block_on_real(async {
            driver::for_each_result(spec.plan(jobs), async |_, done| {
                on_result(&done);
                Ok(())
            })
            .await?;
            jobs::run_in_turn(with_services, &self.out, spec.twice_every.is_some(), &mut on_result).await
        });
        drop(counter);
        if interruption::check().is_ok() {
            finished.map_err(cli_error)?;
        }

        let mut report = BatchReport::new(spec.command, spec.scenarios, all);
        report.is_verbose = spec.is_verbose;
        if interruption::check().is_ok() {
            self.investigate(&mut report, spec);
        }
        spec.scenarios.iter().try_for_each(SelectedScenario::check_unchanged).map_err(cli_error)?;
        report.seconds = started_at.elapsed().as_secs_f64();
        report.further_cpu_seconds += driver::cpu_seconds();
        let coverage = spec.checks_coverage.then(|| Coverage::of(report.runs.iter().map(|run| &run.done.outcome)));
        let count = report.runs.len();
        let required = spec.total.unwrap_or(1);
        let misses_coverage =
            coverage.as_ref().is_some_and(|it| it.runs as usize >= MIN_RUNS && !it.missing().is_empty());
        report.repeated =
            spec.twice_every.map_or(0, |every| (0..count).filter(|job| driver::is_sampled(*job, every)).count());
        report.problems.extend(
            (count < required && spec.deadline.is_some_and(|deadline| time::now() >= deadline))
                .then(|| format!("the time limit expired after {count} of {required} runs")),
        );
        let is_interrupted = interruption::check().is_err();
        report.problems.extend(is_interrupted.then(|| format!("interrupted after {}", results::counted(count, "run"))));
        if misses_coverage {
            report.problems.push("the search missed a coverage point".into());
        }
        let unused = report.unused_assertions();
        report.problems.extend(unused.clone());
        self.print(&report, coverage.as_ref(), growth.as_ref(), spec.prints_hashes)?;
        for problem in &report.problems {
            self.print_status(problem);
        }
        // The results are printed first, because the disk may be full.
        files.write(&report)?;
        Ok(match exit_code(&report.runs) {
            _ if is_interrupted => interruption::EXIT_INTERRUPTED,
            0 if count < required || !unused.is_empty() => EXIT_INCONCLUSIVE,
            0 if misses_coverage => EXIT_COVERAGE_MISSED,
            code => code,
        })
    }

    /// Writes the directories of failed runs, and makes the further runs. An error is only a warning, because the results
    /// matter more.
    fn investigate(&self, report: &mut BatchReport<'_>, spec: &BatchSpec<'_>) {
        let warn = |result: Result<(), CliError>| {
            if let Some(error) = result.err().filter(|_| interruption::check().is_ok()) {
                eprintln!("warning: {error}");
            }
        };
        warn(self.record_failures(report, spec.parallel));
        if spec.gives_advice {
            warn(advise(report, spec.parallel).and_then(|()| record_advice(report)));
            self.run_with_lagging_followers(report);
        }
    }

    fn print(
        &self,
        report: &BatchReport<'_>,
        coverage: Option<&Coverage>,
        growth: Option<&StateGrowth>,
        prints_hashes: bool,
    ) -> Result<(), CliError> {
        let hashes = report.runs.iter().map(|run| (ReplayToken::of(&run.done.job).to_string(), &run.done.outcome.hash));
        if self.output == OutputFormat::Json {
            let mut document = report.document();
            if let Some(growth) = growth {
                document["growth"] = coverage::growth_json(growth);
            }
            if let Some(coverage) = coverage {
                document["coverage"] = serde_json::json!(coverage.names);
            }
            if prints_hashes {
                document["hashes"] = serde_json::json!(hashes.collect::<SortedMap<_, _>>());
            }
            return output::print_json(&document);
        }
        if prints_hashes {
            for (token, hash) in hashes {
                println!("{token}  {hash}");
            }
        }
        print!("{}", report.text());
        if let Some(growth) = growth {
            print!("{}", coverage::growth_text(growth));
        }
        if let Some(coverage) = coverage {
            print!("{}", coverage::points_text(coverage));
        }
        Ok(())
    }

    /// Removes the directories that these runs supersede, and reruns failed jobs in processes that write theirs. For a
    /// nondeterministic job, also finds the first event that differs.
    fn record_failures(&self, report: &mut BatchReport<'_>, parallel: usize) -> Result<(), CliError> {
        let rerun = report.runs.iter().filter(|run| !run.has_service()).map(|run| &run.done.job);
        report.earlier_folders = folder::remove_superseded(&self.out, rerun).map_err(cli_error)?;
        let mut folders = SortedMap::<SimJob, (PathBuf, SimTime)>::new();
        for JobResult { job, outcome, .. } in worth_recording(report) {
            let path = folder::free_path(&self.out, job, |path| folders.values().any(|(taken, _)| taken == path));
            folders.insert(job.clone(), (path, failure::focus(outcome)));
        }
        let plan = JobPlan::new(folders.keys().cloned().collect::<Vec<_>>(), parallel);
        for rerun in runner::execute("writing reports", JobPlan { folders: folders.clone(), ..plan })? {
            report.further_cpu_seconds += rerun.outcome.cpu_seconds;
            let run = report.runs.iter_mut().find(|run| run.done.job == rerun.job).expect("the job has run before");
            if let Some(failure) = rerun.outcome.failure.as_ref().filter(|_| !rerun.outcome.has_hash()) {
                eprintln!("warning: {} has no run directory: {}", run.describe(), failure.what);
                continue;
            }
            run.folder = folders.remove(&rerun.job).map(|(path, _)| path);
            run.done.outcome.failure_state.clone_from(&rerun.outcome.failure_state);
            if run.done.outcome.has_hash() && rerun.outcome.hash != run.done.outcome.hash {
                run.done.other_hash.get_or_insert(rerun.outcome.hash);
            }
            if run.done.other_hash.is_some() {
                self.print_divergence(&run.done.job)?;
            }
        }
        Ok(())
    }

    /// Adds the run with lagging followers to the first run of each distinct inconclusive result that calls for it.
    fn run_with_lagging_followers(&self, report: &mut BatchReport<'_>) {
        let firsts = Vec::from_iter(report.inconclusive().iter().map(|runs| runs[0].done.job.clone()));
        let mut count = 0;
        for run in report.runs.iter_mut().filter(|run| firsts.contains(&run.done.job)) {
            let Some(selected) = run.selected.filter(|_| count < ADVISED_MAX) else { continue };
            run.lagging_run = advice::lagging_run(&run.done.job, &selected.scenario, &run.done.outcome, &self.out);
            if let Some(further) = &run.lagging_run {
                report.further_cpu_seconds += further.cpu_seconds;
                count += 1;
            }
        }
    }

    fn print_divergence(&self, job: &SimJob) -> Result<(), CliError> {
        self.print_status(&format!("{} is not deterministic", ReplayToken::of(job)));
        let progress = Progress::start("searching for the first event that differs");
        let difference = block_on_real(driver::find_divergence(job, None))?;
        drop(progress);
        let Some(difference) = difference else {
            self.print_status("     two further runs were identical: the difference is intermittent");
            return Ok(());
        };
        for line in &difference.before {
            self.print_status(&format!("       {line}"));
        }
        for (side, lines) in ["run 1", "run 2"].iter().zip(&difference.after) {
            for line in lines {
                self.print_status(&format!("{side:>5}  {line}"));
            }
        }
        Ok(())
    }
}

/// Tries changes on the first run of each distinct failure.
fn advise(report: &mut BatchReport<'_>, parallel: usize) -> Result<(), CliError> {
    let case_of = |runs: Vec<&FinishedRun<'_>>| {
        let JobResult { job, outcome, other_hash: None } = &runs[0].done else { return None };
        let case = AdviceCase::of_failed_run(&runs[0].selected?.scenario, job.seed, outcome)?;
        let other_seeds = runs[1..].iter().map(|run| run.done.job.seed).collect();
        Some((job.clone(), AdviceCase { other_seeds, ..case }))
    };
    let all = report.failures().into_iter().filter_map(case_of).filter(|(_, case)| !case.changes.is_empty());
    let (jobs, mut cases): (Vec<_>, Vec<_>) = all.unzip();
    if cases.len() > ADVISED_MAX {
        eprintln!("note: changes are tried only for the first {ADVISED_MAX} failures: run the others alone");
        cases.truncate(ADVISED_MAX);
    }
    let mut runner = CachingRunner::new(parallel);
    for (job, trials) in jobs.iter().zip(advice::try_changes(&cases, &mut runner)?) {
        report.runs.iter_mut().find(|run| run.done.job == *job).expect("the job has run").trials = trials;
    }
    report.further_cpu_seconds += runner.cpu_seconds();
    Ok(())
}

/// Adds the changes that were tried for each distinct failure to the reports of its runs.
fn record_advice(report: &BatchReport<'_>) -> Result<(), CliError> {
    for runs in report.failures() {
        let items = runs[0].advice();
        if items.is_empty() {
            continue;
        }
        for path in runs.iter().filter_map(|run| run.folder.as_deref()) {
            folder::add_advice(path, &items).map_err(cli_error)?;
        }
    }
    Ok(())
}

/// Returns the jobs that get a run directory. Each distinct failure gets one before any gets a second.
fn worth_recording<'a>(report: &'a BatchReport<'_>) -> Vec<&'a JobResult> {
    let mut ranked = Vec::new();
    for runs in
        report.failures().into_iter().filter(|runs| runs[0].status() != results::ERROR && !runs[0].has_service())
    {
        let is_bug = runs[0].done.outcome.failure.as_ref().is_none_or(|failure| failure.kind == FailureKind::Violation);
        let most = if is_bug { FOLDERS_MAX } else { FOLDERS_PER_EXPECTATION_MAX };
        ranked.extend(runs.into_iter().take(most).map(|run| &run.done).enumerate());
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().take(FOLDERS_MAX).map(|(_, done)| done).collect()
}

/// Returns the exit code that the runs themselves give.
pub fn exit_code(runs: &[FinishedRun<'_>]) -> u8 {
    if runs.iter().any(|run| jobs::is_unusable(&run.done.outcome)) {
        CliError::usage("").code
    } else if runs.iter().any(|run| process_failure(&run.done.outcome).is_some()) {
        EXIT_INTERNAL_ERROR
    } else if runs.iter().any(|run| run.done.other_hash.is_some()) {
        EXIT_NOT_DETERMINISTIC
    } else if runs.iter().any(|run| run.done.has_failed()) {
        1
    } else if runs.iter().any(|run| run.status() == results::INCONCLUSIVE) {
        EXIT_INCONCLUSIVE
    } else {
        0
    }
}
