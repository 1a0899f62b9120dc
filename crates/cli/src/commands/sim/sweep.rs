//! `gregor sim run` and `gregor sim sweep`: executes many simulation runs, each in its own process, and reports the
//! results.

use super::{EXIT_COVERAGE_MISSED, EXIT_NOT_DETERMINISTIC, folder, guided, hexadecimal, junit, parallel};
use crate::output::{self, CliError, OutputFormat};
use runtime::{task::block_on_real, time};
use sim::{
    scenario::TimeSpan,
    search::{
        coverage::{self, Coverage},
        driver::{self, JobPlan, JobProgress, JobResult, ProcessOptions},
        token::{ReplayToken, SCENARIOS, SWARM, SimJob},
    },
    world::faults,
};
use std::{collections::BTreeMap, path::PathBuf, process::ExitCode};

/// The exit code when fewer runs finished than were requested.
const EXIT_TOO_FEW_RUNS: u8 = 7;
/// The exit code when a run's process exited without a report.
const EXIT_INTERNAL_ERROR: u8 = 8;
/// The exit code with which `git bisect run` skips a commit.
const EXIT_BISECT_SKIP: u8 = 125;
/// The number of seeds in a sweep if neither `--seeds` nor `--for` is given.
const DEFAULT_SEEDS: u64 = 100;
/// The maximum number of failed runs that get an output directory. Further ones rarely add information.
const FOLDERS_MAX: usize = 20;
/// How many of the least often reached coverage points are printed.
const RAREST_SHOWN: usize = 5;

/// The arguments of `gregor sim run`.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor sim run\n  gregor sim run isr --seeds 20 --twice\n  gregor sim run my.toml --junit junit.xml"
)]
pub struct SimRunArgs {
    /// Built-in scenarios, scenario groups such as isr, or scenario files (default: all built-in scenarios)
    names: Vec<String>,
    /// Run each scenario with seeds 1 to SEEDS instead of its own seeds
    #[arg(long)]
    seeds: Option<u64>,
    /// Only check that each scenario still catches its pinned mutants
    #[arg(long, conflicts_with_all = ["junit", "output", "twice", "hashes"])]
    pins_only: bool,
    #[command(flatten)]
    batch: BatchArgs,
}

/// The arguments of `gregor sim sweep`.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor sim sweep --seeds 500 --twice\n  gregor sim sweep --for 10m --junit junit.xml\n  gregor sim sweep --seeds 8000 --shard 3/8"
)]
pub struct SweepArgs {
    /// Number of seeds to run (default: 100, or unlimited with --for)
    #[arg(long)]
    seeds: Option<u64>,
    /// Time limit; with --seeds, exit with code 7 if it expires before all seeds have run
    #[arg(long = "for", value_name = "TIME", value_parser = TimeSpan::parse)]
    lasts: Option<TimeSpan>,
    /// First seed, in hexadecimal
    #[arg(long, default_value = "1", value_parser = hexadecimal)]
    from: u64,
    /// Run only shard K of N of the seeds, such as 3/8
    #[arg(long, value_name = "K/N", value_parser = Shard::parse)]
    shard: Option<Shard>,
    /// Enable this mutant (an injected bug)
    #[arg(long, value_parser = sim::mutants::resolve)]
    mutant: Option<String>,
    /// Use coverage-guided search: every second run mutates an earlier schedule that reached rare coverage points
    #[arg(long, conflicts_with_all = ["mutant", "shard"])]
    guided: bool,
    /// With --guided, the number of runs that finish before their coverage guides the next ones. It limits --jobs
    #[arg(long, value_name = "RUNS", requires = "guided", default_value_t = 32, value_parser = clap::value_parser!(u64).range(1..))]
    round: u64,
    #[command(flatten)]
    batch: BatchArgs,
}

/// The options that `gregor sim run` and `gregor sim sweep` share.
#[derive(clap::Args)]
struct BatchArgs {
    /// Check determinism: execute each run twice in different process environments, and compare the trace hashes
    #[arg(long)]
    twice: bool,
    /// Number of parallel processes (default: the number of CPU cores)
    #[arg(long)]
    jobs: Option<usize>,
    /// Print the trace hash of every run
    #[arg(long)]
    hashes: bool,
    /// Directory in which each failed run gets a subdirectory with its event log, report and scenario
    #[arg(long, value_name = "DIR", default_value = "gregor-runs")]
    out: PathBuf,
    /// Also write the results to this file as JUnit XML
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
    /// Exit with code 125 for any result other than pass (0) or fail (1), for use with `git bisect run`
    #[arg(long)]
    bisect: bool,
    /// Output format; `json` prints one document that lists every failure with its replay token
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
}

/// One of several disjoint subsets of a sweep's seeds, counted from one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Shard {
    number: u64,
    total: u64,
}

impl Shard {
    fn parse(text: &str) -> Result<Self, String> {
        let parts = text.split_once('/').and_then(|(number, total)| Some((number.parse().ok()?, total.parse().ok()?)));
        match parts {
            Some((number, total)) if (1..=total).contains(&number) => Ok(Self { number, total }),
            _ => Err(format!("invalid shard '{text}': expected K/N with K from 1 to N, such as 3/8")),
        }
    }

    fn contains(self, index: u64) -> bool {
        index % self.total == self.number - 1
    }
}

impl SimRunArgs {
    /// Runs the selected scenarios, and then checks that they catch their pinned mutants.
    pub fn run(self) -> Result<ExitCode, CliError> {
        map_for_bisect(self.batch.bisect, self.run_scenarios())
    }

    fn run_scenarios(&self) -> Result<ExitCode, CliError> {
        let jobs = select_jobs(&self.names, self.seeds)?;
        let code = match self.pins_only {
            true => ExitCode::SUCCESS,
            false => run_jobs(plan(jobs.clone(), &self.batch), &self.batch, "scenarios", jobs.len() as u64, false)?,
        };
        let stale = check_pins(&jobs, &self.batch)?;
        Ok(if stale > 0 && code == ExitCode::SUCCESS { ExitCode::FAILURE } else { code })
    }
}

impl SweepArgs {
    /// Runs the sweep, and returns its exit code.
    pub fn run(self) -> Result<ExitCode, CliError> {
        map_for_bisect(self.batch.bisect, self.search())
    }

    fn search(&self) -> Result<ExitCode, CliError> {
        let count = self.seeds.unwrap_or(if self.lasts.is_some() { u64::MAX - self.from } else { DEFAULT_SEEDS });
        let (from, mutant, shard) = (self.from, self.mutant.clone(), self.shard);
        let seeds = (0..count).filter(move |index| shard.is_none_or(|shard| shard.contains(*index)));
        let required_runs = self.seeds.map_or(1, |count| match shard {
            Some(shard) => (0..count).filter(|index| shard.contains(*index)).count() as u64,
            None => count,
        });
        let checks_coverage = mutant.is_none();
        let deadline = self.lasts.map(|lasts| time::now() + lasts.0);
        if self.guided {
            let (folder, parallel) = (self.batch.out.clone(), parallel(self.batch.jobs));
            let twice = self.batch.twice;
            let search = guided::GuidedSearch { from, count, round: self.round, folder, parallel, twice, deadline };
            return run_and_report(&self.batch, "sweep", deadline, required_runs, checks_coverage, |on_result| {
                block_on_real(search.run(on_result))
            });
        }
        let job = move |index| SimJob { source: SWARM.into(), seed: from + index, mutant: mutant.clone() };
        let mut plan = plan(seeds.map(job), &self.batch);
        plan.deadline = deadline;
        run_jobs(plan, &self.batch, "sweep", required_runs, checks_coverage)
    }
}

fn plan(jobs: impl IntoIterator<Item = SimJob> + 'static, args: &BatchArgs) -> JobPlan {
    JobPlan { twice: args.twice, ..JobPlan::new(jobs, parallel(args.jobs)) }
}

/// With `bisect`, maps every result other than pass or fail to the exit code that skips the commit.
fn map_for_bisect(bisect: bool, result: Result<ExitCode, CliError>) -> Result<ExitCode, CliError> {
    match result {
        result if !bisect => result,
        Ok(code) if code == ExitCode::SUCCESS || code == ExitCode::FAILURE => Ok(code),
        Ok(_) => Ok(ExitCode::from(EXIT_BISECT_SKIP)),
        Err(failure) => {
            eprintln!("{failure}");
            Ok(ExitCode::from(EXIT_BISECT_SKIP))
        }
    }
}

/// Expands scenario names, groups and files into one job per seed.
fn select_jobs(names: &[String], seeds: Option<u64>) -> Result<Vec<SimJob>, CliError> {
    let builtin = || SCENARIOS.iter().map(|(full, _)| full.to_string());
    let mut sources: Vec<String> = if names.is_empty() { builtin().collect() } else { Vec::new() };
    for name in names {
        let in_group: Vec<String> = builtin().filter(|full| full.starts_with(&format!("{name}/"))).collect();
        sources.extend(if in_group.is_empty() { vec![name.clone()] } else { in_group });
    }
    let mut jobs = Vec::new();
    for source in sources {
        let scenario = driver::load_scenario(&source).map_err(CliError::usage)?;
        let source = if source.ends_with(".toml") {
            std::path::absolute(&source)?.to_string_lossy().into_owned()
        } else {
            sim::search::token::builtin_scenario(&source).map_err(CliError::usage)?.0.to_string()
        };
        let own = scenario.seeds_or_default();
        let seeds = seeds.map_or(own, |count| (1..=count).collect());
        let job = |seed| SimJob { source: source.clone(), seed, mutant: None };
        jobs.extend(seeds.into_iter().map(job));
    }
    Ok(jobs)
}

/// Runs the jobs, shows progress and prints the results. `required_runs` is the number of runs that must finish. With
/// `checks_coverage`, a sufficiently long sweep must also reach every coverage point.
fn run_jobs(
    plan: JobPlan,
    args: &BatchArgs,
    label: &str,
    required_runs: u64,
    checks_coverage: bool,
) -> Result<ExitCode, CliError> {
    run_and_report(args, label, plan.deadline, required_runs, checks_coverage, |on_result| {
        Ok(block_on_real(driver::execute(plan, on_result))?)
    })
}

/// Like [`run_jobs`], but `execute` runs the jobs and reports each result through its callback.
fn run_and_report(
    args: &BatchArgs,
    label: &str,
    deadline: Option<time::Instant>,
    required_runs: u64,
    checks_coverage: bool,
    execute: impl FnOnce(&mut dyn FnMut(&JobProgress, &JobResult)) -> Result<Vec<JobResult>, CliError>,
) -> Result<ExitCode, CliError> {
    let started_at = time::now();
    let line = output::progress_line(label);
    let mut all = execute(&mut |progress, done| {
        line.set_message(progress_message(progress, started_at, deadline));
        if args.output == OutputFormat::Table && has_failed(done) {
            line.suspend(|| print_failure(done));
        }
    })?;
    line.finish_and_clear();
    all.sort_by(|a, b| a.job.cmp(&b.job));
    let folders = block_on_real(record_failures(&mut all, args))?;
    let seconds = started_at.elapsed().as_secs_f64();
    let coverage = checks_coverage.then(|| Coverage::of(all.iter().map(|done| &done.outcome)));
    match args.output {
        OutputFormat::Table => {
            if args.hashes {
                all.iter().for_each(|done| println!("{}  {}", ReplayToken::of(&done.job), done.outcome.hash));
            }
            print_summary(&all, label, args.twice, seconds);
            coverage.iter().for_each(print_coverage);
        }
        OutputFormat::Json => {
            let mut document = document(&all, args, &folders, seconds);
            if let Some(coverage) = &coverage {
                document["coverage"] = serde_json::json!(coverage.names);
            }
            output::print_json(&document)?;
        }
    }
    if let Some(file) = &args.junit {
        block_on_real(folder::write(file, junit::xml(label, &all, seconds).as_bytes()))?;
    }
    let is_missing = coverage.is_some_and(|coverage| !coverage.missing().is_empty());
    Ok(ExitCode::from(match exit_code(&all) {
        0 if (all.len() as u64) < required_runs => EXIT_TOO_FEW_RUNS,
        0 if is_missing && all.len() >= coverage::MIN_RUNS => EXIT_COVERAGE_MISSED,
        code => code,
    }))
}

pub(super) fn has_failed(done: &JobResult) -> bool {
    done.outcome.failure.is_some() || done.other_hash.is_some()
}

/// Reruns each failed job in a new process, which writes its output directory. For a nondeterministic job, also finds
/// the first event that differs. Returns the directories.
async fn record_failures(all: &mut [JobResult], args: &BatchArgs) -> Result<BTreeMap<SimJob, PathBuf>, CliError> {
    let mut folders = BTreeMap::new();
    for done in all.iter_mut().filter(|done| has_failed(done)).take(FOLDERS_MAX) {
        let path = std::path::absolute(args.out.join(folder::name(&done.job)))?;
        let rerun =
            driver::rerun(&done.job, ProcessOptions { folder: Some(&path), ..ProcessOptions::default() }).await?;
        if rerun.hash != done.outcome.hash {
            done.other_hash.get_or_insert(rerun.hash);
        }
        if done.other_hash.is_some() {
            print_divergence(done, args).await?;
        }
        print_status(args, format!("{}  event log and report: {}", ReplayToken::of(&done.job), path.display()));
        folders.insert(done.job.clone(), path);
    }
    Ok(folders)
}

async fn print_divergence(done: &JobResult, args: &BatchArgs) -> Result<(), CliError> {
    print_status(
        args,
        format!("{} is not deterministic; searching for the first event that differs", ReplayToken::of(&done.job)),
    );
    let Some(difference) = driver::find_divergence(&done.job, None).await? else {
        print_status(args, "     two further runs were identical: the difference is intermittent".into());
        return Ok(());
    };
    difference.before.iter().for_each(|line| print_status(args, format!("       {line}")));
    for (side, lines) in ["run 1", "run 2"].iter().zip(&difference.after) {
        lines.iter().for_each(|line| print_status(args, format!("{side:>5}  {line}")));
    }
    Ok(())
}

/// Runs each scenario with each of its pinned mutants, and prints the invariant that catches it. Returns the number of
/// pins that are no longer caught, which means that the scenario is stale.
fn check_pins(jobs: &[SimJob], args: &BatchArgs) -> Result<usize, CliError> {
    let mut seeds: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    jobs.iter().for_each(|job| seeds.entry(&job.source).or_default().push(job.seed));
    // The untried seeds of each pin. A round runs the next seed of every uncaught pin, which keeps all cores busy.
    let mut uncaught = BTreeMap::new();
    for (source, seeds) in &seeds {
        for pin in driver::load_scenario(source).map_err(CliError::usage)?.pins {
            uncaught.insert((source.to_string(), pin), seeds.iter());
        }
    }
    loop {
        let mut round = Vec::new();
        for ((source, pin), seeds) in &mut uncaught {
            round.extend(seeds.next().map(|seed| SimJob {
                source: source.clone(),
                seed: *seed,
                mutant: Some(pin.clone()),
            }));
        }
        if round.is_empty() {
            break;
        }
        let mut all = block_on_real(driver::execute(JobPlan::new(round, parallel(args.jobs)), |_, _| {}))?;
        all.sort_by(|one, other| one.job.cmp(&other.job));
        for done in all {
            if let (SimJob { source, seed, mutant: Some(pin) }, Some(failure)) = (done.job, done.outcome.failure) {
                print_status(
                    args,
                    format!("mutant {pin} pinned by {source}: caught by {} with seed {seed:x}", failure.invariant),
                );
                uncaught.remove(&(source, pin));
            }
        }
    }
    for (source, pin) in uncaught.keys() {
        print_status(args, format!("STALE {source}: none of its seeds catches {pin}; run `gregor sim repin`"));
    }
    Ok(uncaught.len())
}

/// Prints a status line. With JSON output it goes to standard error, so that standard output stays valid JSON.
fn print_status(args: &BatchArgs, line: String) {
    match args.output {
        OutputFormat::Table => println!("{line}"),
        OutputFormat::Json => eprintln!("{line}"),
    }
}

/// Returns how often each kind of fault was injected.
fn injected_faults(all: &[JobResult]) -> BTreeMap<&str, u64> {
    let mut injected_faults: BTreeMap<&str, u64> = faults::all().iter().map(|kind| (kind.name, 0)).collect();
    for (kind, count) in all.iter().flat_map(|done| &done.outcome.faults) {
        *injected_faults.entry(kind.as_str()).or_default() += count;
    }
    injected_faults
}

/// Returns the results as one JSON document.
fn document(
    all: &[JobResult],
    args: &BatchArgs,
    folders: &BTreeMap<SimJob, PathBuf>,
    seconds: f64,
) -> serde_json::Value {
    let injected_faults = injected_faults(all);
    let failure = |done: &JobResult| {
        let failure = done.outcome.failure.as_ref();
        serde_json::json!({
            "source": done.job.source,
            "seed": format!("{:x}", done.job.seed),
            "invariant": failure.map(|failure| failure.invariant.to_string()),
            "message": failure.map(|failure| failure.what.to_string()),
            "at_virtual_seconds": failure.map(|failure| failure.at_seconds),
            "after_faults": failure.map(|failure| failure.after_faults),
            "is_deterministic": done.other_hash.is_none(),
            "replay": ReplayToken::of(&done.job).to_string(),
            "folder": folders.get(&done.job).map(|path| path.display().to_string()),
        })
    };
    let mut document = serde_json::json!({
        "runs": all.len(),
        "failed": all.iter().filter(|done| done.outcome.failure.is_some()).count(),
        "run_twice": args.twice,
        "not_deterministic": all.iter().filter(|done| done.other_hash.is_some()).count(),
        "virtual_minutes": all.iter().map(|done| done.outcome.virtual_seconds).sum::<f64>() / 60.0,
        "acknowledged": all.iter().map(|done| done.outcome.acknowledged).sum::<u64>(),
        "runs_with_leader_change": all.iter().filter(|done| done.outcome.leader_changes > 0).count(),
        "faults_injected": injected_faults,
        "failures": all.iter().filter(|done| has_failed(done)).map(failure).collect::<Vec<_>>(),
        "cpu_seconds": cpu_seconds(all),
        "seconds": seconds,
    });
    if args.hashes {
        let hash = |done: &JobResult| (ReplayToken::of(&done.job).to_string(), done.outcome.hash.to_string().into());
        let hashes: serde_json::Map<String, serde_json::Value> = all.iter().map(hash).collect();
        document["hashes"] = hashes.into();
    }
    document
}

fn cpu_seconds(all: &[JobResult]) -> f64 {
    all.iter().map(|done| done.outcome.cpu_seconds).sum()
}

fn progress_message(progress: &JobProgress, started_at: time::Instant, deadline: Option<time::Instant>) -> String {
    let JobProgress { done, total, failed, virtual_seconds, cpu_seconds } = progress;
    let (hours, rate) = (virtual_seconds / 3600.0, virtual_seconds / cpu_seconds.max(0.001));
    let by_count = total.map(|total| started_at.elapsed().as_secs_f64() / *done as f64 * (total - done) as f64);
    let by_time = deadline.map(|deadline| (deadline - time::now().min(deadline)).as_secs_f64());
    let left = by_count.into_iter().chain(by_time).fold(f64::INFINITY, f64::min);
    let total = total.filter(|total| *total < 1 << 40).map_or(String::new(), |total| format!("/{total}"));
    format!(
        "{done}{total}  {failed} failed  {hours:.2} virtual hours  {rate:.0} virtual seconds per CPU \
         second  {left:.0} s left"
    )
}

fn print_failure(done: &JobResult) {
    if let Some(failure) = &done.outcome.failure {
        println!("FAIL {}  seed {:x} of {}", failure.invariant, done.job.seed, done.job.source);
        println!("     {}", failure.what);
        println!("     at virtual time {:.3} s, after {} faults", failure.at_seconds, failure.after_faults);
    }
    if let Some(other) = &done.other_hash {
        println!(
            "NOT DETERMINISTIC  seed {:x} of {}: trace hashes {} and {other}",
            done.job.seed, done.job.source, done.outcome.hash
        );
    }
    println!("     replay:  gregor sim replay {}", ReplayToken::of(&done.job));
}

fn exit_code(all: &[JobResult]) -> u8 {
    let process = |done: &JobResult| {
        done.outcome.failure.as_ref().is_some_and(|failure| failure.invariant == driver::PROCESS_FAILURE)
    };
    if all.iter().any(process) {
        EXIT_INTERNAL_ERROR
    } else if all.iter().any(|done| done.other_hash.is_some()) {
        EXIT_NOT_DETERMINISTIC
    } else {
        u8::from(all.iter().any(|done| done.outcome.failure.is_some()))
    }
}

fn print_summary(all: &[JobResult], label: &str, twice: bool, seconds: f64) {
    let failed = all.iter().filter(|done| done.outcome.failure.is_some()).count();
    let different = all.iter().filter(|done| done.other_hash.is_some()).count();
    let virtual_minutes = all.iter().map(|done| done.outcome.virtual_seconds).sum::<f64>() / 60.0;
    let acknowledged: u64 = all.iter().map(|done| done.outcome.acknowledged).sum();
    println!(
        "{label}: {} runs, {failed} failed, {virtual_minutes:.1} virtual minutes, {acknowledged} records acknowledged",
        all.len()
    );
    if twice {
        println!(
            "determinism check (each run executed twice): {} identical, {different} different",
            all.len() - different
        );
    }
    let changed = all.iter().filter(|done| done.outcome.leader_changes > 0).count();
    println!("leader changes in {changed} of {} runs", all.len());
    let injected = injected_faults(all).into_iter().filter(|(_, count)| *count > 0);
    let rows: Vec<Vec<String>> = injected.map(|(kind, count)| vec![kind.to_owned(), count.to_string()]).collect();
    if !rows.is_empty() {
        print!("{}", output::table(&["FAULT", "INJECTED"], &rows));
    }
    let minutes = cpu_seconds(all) * if twice { 2.0 } else { 1.0 } / 60.0;
    println!("wall clock {seconds:.1} s, {minutes:.1} CPU minutes");
}

/// Prints the coverage of a sweep, with the missed and the rarest coverage points.
fn print_coverage(coverage: &Coverage) {
    let missing = coverage.missing();
    println!(
        "coverage: reached {} of {} coverage points and faults",
        coverage.names.len() - missing.len(),
        coverage.names.len()
    );
    missing.iter().for_each(|name| println!("  missed, or reached too rarely: {name}"));
    for (name, runs) in coverage.rarest(RAREST_SHOWN) {
        println!("  reached in only {runs} runs: {name}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_cover_every_seed_exactly_once() {
        let shards: Vec<Shard> = (1..=8).map(|number| Shard { number, total: 8 }).collect();
        assert!((0..1000).all(|index| shards.iter().filter(|shard| shard.contains(index)).count() == 1));
        assert_eq!(Shard::parse("3/8"), Ok(Shard { number: 3, total: 8 }));
        for invalid in ["0/8", "9/8", "3", "a/b", "1/0"] {
            assert!(Shard::parse(invalid).is_err(), "{invalid}");
        }
    }
}
