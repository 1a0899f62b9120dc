//! `gregor sim shrink` and `gregor sim pin`: minimize a failing run, and save it as a regression scenario.

use super::{EXIT_VERSION_MISMATCH, folder, parallel};
use crate::output::{CliError, progress_line, table};
use runtime::{disk::Disk, task::block_on_real, time};
use sim::{
    run::RunOutcome,
    scenario::Scenario,
    search::{
        driver::{self, JobPlan},
        shrink,
        token::{CODE_VERSION, ReplayToken, SimJob},
    },
};
use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};
use tempfile::TempDir;

/// The exit code when the run does not fail, or fails differently.
const EXIT_NOT_REPRODUCED: u8 = 5;
/// How many times the minimized scenario must reproduce the failure.
const CONFIRMATION_RUNS: usize = 3;
/// The directory of the regression scenarios.
const REGRESSIONS: &str = "scenarios/regressions";

/// The arguments of `gregor sim shrink`.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor sim shrink swarm:5bd1e9+ack-after-stepdown@3f2a9c1b\n  gregor sim pin shrunk.toml:5bd1e9+ack-after-stepdown@3f2a9c1b --name late-joiner"
)]
pub struct ShrinkArgs {
    /// Replay token of the failed run
    token: String,
    /// Output file for the minimized scenario
    #[arg(long, value_name = "FILE", default_value = "shrunk.toml")]
    out: PathBuf,
    /// Time limit, in minutes
    #[arg(long, default_value_t = 5)]
    minutes: u64,
    /// Number of parallel processes (default: the number of CPU cores)
    #[arg(long)]
    jobs: Option<usize>,
}

/// The arguments of `gregor sim pin`.
#[derive(clap::Args)]
pub struct PinArgs {
    /// Replay token printed by a failed run or by `gregor sim shrink`
    token: String,
    /// Name of the new regression scenario
    #[arg(long)]
    name: String,
}

/// Parses a replay token into its job. Returns an exit code instead if the token is from another code version.
fn job(token: &str) -> Result<Result<SimJob, ExitCode>, CliError> {
    let token = ReplayToken::parse(token).map_err(CliError::usage)?;
    if token.code_version != CODE_VERSION {
        println!("code version mismatch: this build is {CODE_VERSION}, but the token is from {}", token.code_version);
        return Ok(Err(ExitCode::from(EXIT_VERSION_MISMATCH)));
    }
    let mut job = token.job;
    if job.source.ends_with(".toml") {
        job.source = std::path::absolute(&job.source)?.to_string_lossy().into_owned();
    }
    Ok(Ok(job))
}

/// Runs the jobs, and returns their outcomes in the same order.
async fn outcomes(jobs: Vec<SimJob>, parallel: usize) -> Result<Vec<RunOutcome>, CliError> {
    let mut done = driver::execute(JobPlan::new(jobs.clone(), parallel), |_, _| {}).await?;
    let at = |job: &SimJob| jobs.iter().position(|one| one == job);
    done.sort_by_key(|done| at(&done.job));
    Ok(done.into_iter().map(|done| done.outcome).collect())
}

fn violated_invariant(outcome: &RunOutcome) -> Option<&str> {
    outcome.failure.as_ref().map(|failure| &*failure.invariant)
}

/// Writes candidate scenarios to temporary files, and runs them with the seed and mutant of the original job.
struct CandidateRunner {
    folder: TempDir,
    disk: Disk,
    job: SimJob,
    parallel: usize,
    written: u32,
}

impl CandidateRunner {
    fn new(job: SimJob, parallel: usize) -> Result<Self, CliError> {
        let folder = TempDir::with_prefix("gregor-shrink-")?;
        let disk = Disk::real(folder.path())?;
        Ok(Self { folder, disk, job, parallel, written: 0 })
    }

    async fn run(&mut self, scenarios: &[Scenario]) -> Result<Vec<RunOutcome>, CliError> {
        let mut jobs = Vec::with_capacity(scenarios.len());
        for scenario in scenarios {
            let name = format!("{}.toml", self.written);
            self.written += 1;
            self.disk.write_atomically(&name, scenario.to_toml().as_bytes()).await?;
            jobs.push(SimJob {
                source: self.folder.path().join(name).to_string_lossy().into_owned(),
                ..self.job.clone()
            });
        }
        outcomes(jobs, self.parallel).await
    }
}

impl ShrinkArgs {
    /// Minimizes the failing run, and writes the resulting scenario file.
    pub fn run(self) -> Result<ExitCode, CliError> {
        match job(&self.token)? {
            Ok(job) => block_on_real(self.shrink(job)),
            Err(code) => Ok(code),
        }
    }

    async fn shrink(self, job: SimJob) -> Result<ExitCode, CliError> {
        let scenario = driver::scenario(&job).map_err(CliError::usage)?;
        let first = outcomes(vec![job.clone()], 1).await?.remove(0);
        let Some(violated) = violated_invariant(&first).map(str::to_owned) else {
            println!("{} does not fail", self.token);
            return Ok(ExitCode::from(EXIT_NOT_REPRODUCED));
        };
        println!("{violated} was violated; minimizing the scenario for up to {} minutes", self.minutes);
        let mut runner = CandidateRunner::new(job.clone(), parallel(self.jobs))?;
        let mut shrinker = shrink::Shrinker::new(scenario.clone());
        let deadline = time::now() + Duration::from_secs(60 * self.minutes);
        let line = progress_line("shrink");
        let complete = loop {
            let candidates = shrinker.candidates(runner.parallel);
            if candidates.is_empty() {
                break true;
            }
            if time::now() >= deadline {
                break false;
            }
            let fails: Vec<bool> = runner
                .run(&candidates)
                .await?
                .iter()
                .map(|outcome| violated_invariant(outcome) == Some(&*violated))
                .collect();
            shrinker.record_results(candidates, &fails);
            line.set_message(progress_message(&shrinker));
        };
        line.finish_and_clear();
        let best = replace_times_with_conditions(&mut runner, shrinker.best.clone(), &violated, deadline).await?;
        let minimized = Scenario {
            title: format!("Minimized from {}, which violates {violated}", self.token),
            seeds: vec![job.seed],
            pins: job.mutant.iter().cloned().collect(),
            ..best
        };
        let reruns = runner.run(&vec![minimized.clone(); CONFIRMATION_RUNS]).await?;
        let reproduced = reruns.iter().filter(|outcome| violated_invariant(outcome) == Some(&*violated)).count();
        folder::write(&self.out, minimized.to_toml().as_bytes()).await?;
        let small = reruns.first().ok_or_else(|| CliError::new("the minimized scenario was not run"))?;
        println!("{}", comparison_table((&scenario, &first), (&minimized, small)));
        let stop_reason = if complete { "no further reduction is possible" } else { "the time limit expired" };
        println!(
            "ran {} candidates: {stop_reason}; the result reproduces the failure in {reproduced} of \
             {CONFIRMATION_RUNS} runs",
            shrinker.evaluated
        );
        let source = self.out.to_string_lossy().into_owned();
        let token = ReplayToken::of(&SimJob { source, ..job });
        println!(
            "wrote {}\nreplay:  gregor sim replay {token}\npin:     gregor sim pin {token} --name NAME",
            self.out.display()
        );
        Ok(if reproduced == CONFIRMATION_RUNS { ExitCode::SUCCESS } else { ExitCode::from(EXIT_NOT_REPRODUCED) })
    }
}

/// Replaces the fixed time of each step with a `when` condition, wherever the run still fails in the same way.
async fn replace_times_with_conditions(
    runner: &mut CandidateRunner,
    mut best: Scenario,
    violated: &str,
    deadline: time::Instant,
) -> Result<Scenario, CliError> {
    let ran = runner.run(std::slice::from_ref(&best)).await?;
    let just_true = ran.into_iter().next().map(|outcome| outcome.just_true).unwrap_or_default();
    for (step, conditions) in just_true {
        let candidates = shrink::conditional_candidates(&best, step, &conditions);
        if time::now() >= deadline || candidates.is_empty() {
            continue;
        }
        let ran = runner.run(&candidates).await?;
        let fails = candidates.into_iter().zip(ran).find(|(_, outcome)| violated_invariant(outcome) == Some(violated));
        best = fails.map_or(best, |(candidate, _)| candidate);
    }
    Ok(best)
}

fn progress_message(shrinker: &shrink::Shrinker) -> String {
    let steps = shrinker.best.timeline.len();
    format!("{} candidates  {steps} steps left  duration {}", shrinker.evaluated, shrinker.best.lasts)
}

/// Returns a table that compares the original scenario with the minimized one.
fn comparison_table(before: (&Scenario, &RunOutcome), after: (&Scenario, &RunOutcome)) -> String {
    let row = |label: &str, measure: &dyn Fn(&Scenario, &RunOutcome) -> String| {
        vec![label.to_owned(), measure(before.0, before.1), measure(after.0, after.1)]
    };
    let sent = |history: &str| history.split_whitespace().nth(1).unwrap_or("0").to_owned();
    let rows = [
        row("faults injected", &|_, outcome| outcome.faults.values().sum::<u64>().to_string()),
        row("timeline steps", &|scenario, _| scenario.timeline.len().to_string()),
        row("duration", &|scenario, _| scenario.lasts.to_string()),
        row("clients", &|scenario, _| scenario.workloads.iter().map(|load| load.clients).sum::<i32>().to_string()),
        row("records sent", &|_, outcome| sent(&outcome.history)),
        row("partitions", &|scenario, _| scenario.topics.iter().map(|topic| topic.partitions).sum::<i32>().to_string()),
        row("brokers", &|scenario, _| scenario.cluster.brokers.to_string()),
    ];
    table(&["METRIC", "BEFORE", "AFTER"], &rows)
}

impl PinArgs {
    /// Saves the run's scenario as a regression scenario, provided that it passes without a mutant and catches the
    /// token's mutant, if any.
    pub fn run(self) -> Result<ExitCode, CliError> {
        if !Path::new("scenarios").is_dir() {
            return Err(CliError::usage(
                "directory 'scenarios' not found: run this command at the root of gregor's source tree",
            ));
        }
        match job(&self.token)? {
            Ok(job) => block_on_real(self.pin(job)),
            Err(code) => Ok(code),
        }
    }

    async fn pin(self, job: SimJob) -> Result<ExitCode, CliError> {
        let scenario = driver::scenario(&job).map_err(CliError::usage)?;
        let pins: Vec<String> = job.mutant.iter().cloned().collect();
        let regression = Scenario { seeds: vec![job.seed], pins, ..scenario };
        let unmutated = SimJob { mutant: None, ..job.clone() };
        let ran = outcomes(if job.mutant.is_some() { vec![job, unmutated] } else { vec![job] }, parallel(None)).await?;
        let passes = ran.last().is_some_and(|outcome| violated_invariant(outcome).is_none());
        let catches =
            regression.pins.is_empty() || ran.first().is_some_and(|outcome| violated_invariant(outcome).is_some());
        if !passes || !catches {
            let reason = if passes {
                "the scenario does not catch the mutant"
            } else {
                "the scenario fails without a mutant: fix that failure first"
            };
            println!("not saved: {reason}");
            return Ok(ExitCode::from(EXIT_NOT_REPRODUCED));
        }
        let path = Path::new(REGRESSIONS).join(format!("{}.toml", self.name));
        folder::write(&path, regression.to_toml().as_bytes()).await?;
        let path = path.display();
        println!("saved {path}: run it with `gregor sim run {path}`, or by name after rebuilding gregor");
        println!("run `make bless` to rebuild and to record its expected output");
        if regression.pins.is_empty() {
            println!("the scenario pins no mutant, so no check will notice if it stops exercising the bug");
        }
        Ok(ExitCode::SUCCESS)
    }
}
