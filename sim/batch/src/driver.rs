//! Parallel job runner: executes each simulation run in a child process, optionally twice to check determinism.
//!
//! A separate process prevents static state from carrying over to the next run. The second run gets a different working
//! directory, environment and time zone, which exposes host state that leaks into the simulation.

use super::{downloaded, interruption};
use crate::repin;
use analysis::failure::{PROCESS_FAILURE, process_failure};
use collections::SortedMap;
use runtime::{disk::Disk, time};
use rustix::process::{Pid, Signal, kill_process};
use scenario::{Scenario, ScenarioFile, Variant};
use sim::{
    loading,
    run::{FailureKind, RunFailure, RunOptions, RunOutcome},
    search::{
        swarm,
        token::{self, ScenarioSource, SimJob},
    },
    time::SimTime,
};
use std::{
    collections::VecDeque,
    io::Write,
    os::unix::{fs::PermissionsExt, process::ExitStatusExt},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};
use tempfile::NamedTempFile;

/// The CPU time after which the process of a run is killed, in seconds. A scenario's `limit_factor` multiplies it.
const CPU_SECONDS_MAX: u64 = 1_800;
/// The real time after which the process of a run with a service is killed, for each round.
const SERVICE_ROUND_MAX: Duration = Duration::from_secs(600);

/// How long a process that is no longer needed gets to end by itself.
const TERMINATION_GRACE: Duration = Duration::from_millis(500);

/// The start of the line in which a child process announces a violation.
const VIOLATION_PREFIX: &str = "violation: ";

/// Writes a violation to standard error, where the parent finds it if this process then dies or is killed.
pub fn announce_violation(failure: &RunFailure) {
    let json = serde_json::to_string(failure).expect("a failure can be serialized");
    writeln!(std::io::stderr(), "{VIOLATION_PREFIX}{json}").ok();
}

/// Returns the failure of a process that has ended without a result, for the reason `what`. `errors` is its standard
/// error.
fn failure_of_process(errors: &str, what: String) -> RunFailure {
    let announced = |line: &str| serde_json::from_str::<RunFailure>(line.strip_prefix(VIOLATION_PREFIX)?).ok();
    match errors.lines().find_map(announced) {
        Some(violation) => violation.followed_by(&what),
        // The cause may be the host, so this is no violation.
        None => RunFailure { kind: FailureKind::Scenario, name: PROCESS_FAILURE.into(), what, ..RunFailure::default() },
    }
}

/// Returns the outcome of a job that has run twice, and the hash of the second run if it differs.
fn compare_runs(first: RunOutcome, second: RunOutcome) -> (RunOutcome, Option<String>) {
    // A run that has not finished has no hash to compare.
    match (first.has_hash(), second.has_hash()) {
        (true, true) if first.hash != second.hash => (first, Some(second.hash)),
        (true, true) => (first, None),
        _ if first.violations() > 0 => (first, None),
        (_, false) => (second, None),
        (false, true) if second.violations() > 0 => (second, None),
        (false, true) => (first, None),
    }
}

/// Returns a job's scenario and the name of its variant. The scenario is generated, built in, or read from a file.
///
/// # Errors
/// Returns a message if the variant is unknown, or the same as [`load`].
pub fn variant(job: &SimJob) -> Result<Variant, String> {
    variant_with(job, load)
}

/// A function that loads a scenario by its name.
pub type ScenarioLoader = fn(&str) -> Result<ScenarioFile, String>;

/// Like [`variant`], with another way to load the scenario.
///
/// # Errors
/// Returns a message if the variant is unknown, or that of `load`.
pub fn variant_with(job: &SimJob, load: ScenarioLoader) -> Result<Variant, String> {
    if token::is_generated(&job.source) {
        return Ok(Variant { name: None, scenario: sim::search::generate(job.seed) });
    }
    let ScenarioSource { name, variant, has_random_faults } = ScenarioSource::parse(&job.source);
    let variants = load(name)?.variants;
    let count = variants.len();
    let index = variant.map_or((count == 1).then_some(0), |number| number.checked_sub(1));
    let mut variant = index
        .and_then(|index| variants.into_iter().nth(index))
        .ok_or_else(|| format!("'{}' names no variant: write one from {name}#1 to {name}#{count}", job.source))?;
    if has_random_faults {
        variant.scenario = swarm::faults_over(&variant.scenario, job.seed);
    }
    // A run directory stores the scenario, so its replay has the same checks.
    variant.scenario.all_checks = job.all_checks || variant.scenario.needs_all_checks();
    Ok(variant)
}

/// Loads a built-in scenario by name, or a scenario file if `name` ends in `.toml`.
///
/// # Errors
/// Returns a message if the name is unknown, or the file is unreadable, invalid or not [trusted](downloaded).
pub fn load(name: &str) -> Result<ScenarioFile, String> {
    if name.ends_with(".toml") {
        return downloaded::load(name);
    }
    let (name, text) = token::builtin_scenario(name)?;
    loading::load_text(name, text).map_err(|error| error.to_string())
}

/// Runs a job's scenario in the current process.
pub fn run_in_process(job: &SimJob, scenario: &Scenario, options: RunOptions) -> RunOutcome {
    analysis::run(scenario, job.seed, RunOptions { mutant: job.mutant.clone(), ..options })
}

/// Returns the options that record a run for its directory, with the detail around its `focus`.
pub fn recording_options(focus: SimTime) -> RunOptions {
    RunOptions { record: true, detail: analysis::failure::detail_around(focus), ..RunOptions::default() }
}

/// Limits the CPU time of this process to that of one run of a scenario. A lower limit stays.
pub fn limit_cpu_time(scenario: &Scenario) {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let seconds = CPU_SECONDS_MAX * u64::from(scenario.limit_factor());
    let old = getrlimit(Resource::Cpu);
    if old.current.is_none_or(|current| current > seconds) {
        setrlimit(Resource::Cpu, Rlimit { current: Some(seconds), ..old }).ok();
    }
}

/// Returns the CPU time that this process has used, in seconds.
pub fn cpu_seconds() -> f64 {
    let used = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    used.tv_sec as f64 + used.tv_nsec as f64 / 1e9
}

/// The result of a finished job.
#[derive(Clone, Debug)]
pub struct JobResult {
    /// The job that was run.
    pub job: SimJob,
    /// The outcome of the run, or of the first run if the job ran twice.
    pub outcome: RunOutcome,
    /// The trace hash of the second run, if there was one and its hash differs from the first.
    pub other_hash: Option<String>,
}

impl JobResult {
    /// Returns whether the run failed or was not deterministic.
    pub fn has_failed(&self) -> bool {
        self.outcome.failure.is_some() || self.other_hash.is_some()
    }
}

/// Sorts results by source, seed and mutant, so that they do not depend on which run has finished first.
pub fn sort_by_job(results: &mut [JobResult]) {
    results.sort_by(|one, other| one.job.cmp(&other.job));
}

/// Progress counters for a batch of jobs.
#[derive(Clone, Copy, Debug, Default)]
pub struct JobProgress {
    /// The number of finished jobs.
    pub done: usize,
    /// The number of jobs that failed or were nondeterministic.
    pub failed: usize,
}

/// A batch of jobs and the options for running it.
pub struct JobPlan {
    /// The jobs, in start order.
    pub jobs: Box<dyn Iterator<Item = SimJob>>,
    /// The maximum number of concurrent processes.
    pub parallel: usize,
    /// Runs one in so many jobs twice, in different environments.
    pub twice_every: Option<usize>,
    /// Whether to stop starting jobs once a run has caught its mutant, or its process has died.
    pub stop_when_caught: bool,
    /// The deadline after which no new job is started.
    pub deadline: Option<time::Instant>,
    /// The CPU time after which a run is killed, on Linux. Its memory is then limited too.
    pub cpu_time_max: Option<Duration>,
    /// The run directory that each of these jobs writes, and the focus of its earlier run.
    pub folders: SortedMap<SimJob, (PathBuf, SimTime)>,
}

impl JobPlan {
    /// Creates a plan that runs every job once, with at most `parallel` concurrent processes.
    pub fn new(jobs: impl IntoIterator<Item = SimJob> + 'static, parallel: usize) -> Self {
        let jobs = Box::new(jobs.into_iter());
        let folders = SortedMap::new();
        Self {
            jobs,
            parallel: parallel.max(1),
            twice_every: None,
            stop_when_caught: false,
            deadline: None,
            cpu_time_max: None,
            folders,
        }
    }
}

/// Options for a run in a child process.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProcessOptions<'a> {
    /// Whether this is the second run of a determinism check, which uses a different environment.
    pub second: bool,
    /// Whether the outcome includes the text of every event.
    pub keep_trace: bool,
    /// The canary to enable: a deliberate source of nondeterminism.
    pub canary: Option<&'a str>,
    /// The run directory that receives the recording of the run.
    pub folder: Option<&'a Path>,
    /// The moment around which that recording has the detail. Without one, the process runs once more to find it.
    pub focus: Option<SimTime>,
    /// Whether a run with a service is replayed, and gets its directory, even if it passes.
    pub records: bool,
    /// The file in which a run with a service keeps the last lines that the service has printed.
    pub output_file: Option<&'a Path>,
    /// The file in which a run with a service keeps its progress.
    pub status_file: Option<&'a Path>,
    /// The number of its rounds, or 0 without a service.
    pub service_rounds: u32,
}

struct RunningJob {
    job: usize,
    second: bool,
    child: Child,
    report: PathBuf,
    /// The process's standard error.
    errors: NamedTempFile,
    started_at: time::Instant,
    /// The limit of a run with a service, which takes real time. Any other run may wait as long as the host makes it.
    real_time_max: Option<Duration>,
    has_timed_out: bool,
    has_mutant: bool,
}

impl Drop for RunningJob {
    /// Ends a process that still runs because its batch has failed.
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            // After this signal, the process ends the command of an assertion before itself.
            kill_process(Pid::from_child(&self.child), Signal::TERM).ok();
            let since = time::now();
            while matches!(self.child.try_wait(), Ok(None)) && since.elapsed() < TERMINATION_GRACE {
                std::thread::yield_now();
            }
        }
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

/// Creates a temporary directory for what passes between processes. That has the passwords of a scenario.
pub(super) fn private_directory(prefix: &str) -> std::io::Result<tempfile::TempDir> {
    tempfile::Builder::new().prefix(prefix).permissions(std::fs::Permissions::from_mode(0o700)).tempdir()
}

/// The temporary directory in which child processes write their reports.
struct ReportDir {
    directory: tempfile::TempDir,
    disk: Disk,
}

impl ReportDir {
    fn new() -> std::io::Result<Self> {
        let directory = private_directory("gregor-sim-")?;
        Ok(Self { disk: Disk::real(directory.path())?, directory })
    }
}

/// Runs the jobs and calls `on_result` as each one finishes. Results are in job order only if one job runs at a time.
/// They lack their `states`, for which a long sweep has no room.
///
/// # Errors
/// Fails if a process cannot be started.
pub async fn execute(
    plan: JobPlan,
    mut on_result: impl FnMut(&JobProgress, &JobResult),
) -> std::io::Result<Vec<JobResult>> {
    let mut all = Vec::new();
    for_each_result(plan, async |progress, mut done| {
        on_result(&progress, &done);
        done.outcome.states = Vec::new();
        all.push(done);
        Ok(())
    })
    .await?;
    Ok(all)
}

/// Like [`execute`], but keeps no results. A result may lead to further jobs: the plan ends only when it yields `None`
/// while no job is running.
///
/// # Errors
/// Fails if a process cannot be started, or with the first error of `on_result`.
pub async fn for_each_result(
    mut plan: JobPlan,
    mut on_result: impl AsyncFnMut(JobProgress, JobResult) -> std::io::Result<()>,
) -> std::io::Result<()> {
    let scratch = ReportDir::new()?;
    let mut progress = JobProgress::default();
    let mut started = Vec::<SimJob>::new();
    let mut waiting = VecDeque::<(usize, bool)>::new();
    let mut running = Vec::<RunningJob>::new();
    let mut unpaired: SortedMap<usize, (bool, RunOutcome)> = SortedMap::new();
    let mut stop = false;
    let runs_twice = |job: usize| plan.twice_every.is_some_and(|every| is_sampled(job, every));
    loop {
        while running.len() < plan.parallel {
            if waiting.is_empty() && !stop && plan.deadline.is_none_or(|deadline| time::now() < deadline) {
                let Some(job) = plan.jobs.next() else { break };
                waiting.push_back((started.len(), false));
                if runs_twice(started.len()) {
                    waiting.push_back((started.len(), true));
                }
                started.push(job);
            }
            let Some((job, second)) = waiting.pop_front() else { break };
            let folder = plan.folders.get(&started[job]).filter(|_| !second);
            let (folder, focus) = folder.map(|(path, focus)| (path.as_path(), *focus)).unzip();
            let options = ProcessOptions { second, folder, focus, ..ProcessOptions::default() };
            let process = start(&started[job], job, options, &scratch)?;
            if let Some(limit) = plan.cpu_time_max {
                limit_resources(&process.child, limit);
            }
            running.push(process);
        }
        if running.is_empty() {
            break;
        }
        time::sleep(running.iter().map(RunningJob::poll_interval).min().unwrap_or_default()).await;
        interruption::check()?;
        for at in (0..running.len()).rev() {
            if !running[at].has_exited() {
                continue;
            }
            let mut ended = running.swap_remove(at);
            ended.check_interruption()?;
            let outcome = ended.outcome(&scratch.disk);
            let (outcome, second) = match (runs_twice(ended.job), unpaired.remove(&ended.job)) {
                (false, _) => (outcome, None),
                (true, Some((true, second))) => (outcome, Some(second)),
                (true, Some((false, first))) => (first, Some(outcome)),
                (true, None) => {
                    unpaired.insert(ended.job, (ended.second, outcome));
                    continue;
                }
            };
            let (outcome, other_hash) = match second {
                Some(second) => compare_runs(outcome, second),
                None => (outcome, None),
            };
            let is_decisive = repin::catching_failure(&outcome).or(process_failure(&outcome)).is_some();
            stop |= plan.stop_when_caught && is_decisive;
            let done = JobResult { job: started[ended.job].clone(), outcome, other_hash };
            progress.add(&done);
            on_result(progress, done).await?;
        }
    }
    Ok(())
}

/// Returns whether the job with this number is the one among `every` that runs twice. Its place in each block moves, so
/// that the sample has all variants and all kinds of seeds.
pub fn is_sampled(job: usize, every: usize) -> bool {
    job % every == job / every % every
}

impl JobProgress {
    /// Counts a finished job.
    pub fn add(&mut self, done: &JobResult) {
        self.done += 1;
        self.failed += usize::from(done.has_failed());
    }
}

/// Reruns one job in a child process.
///
/// # Errors
/// Fails if the process cannot be started.
pub async fn rerun(job: &SimJob, options: ProcessOptions<'_>) -> std::io::Result<RunOutcome> {
    let scratch = ReportDir::new()?;
    let mut running = start(job, 0, options, &scratch)?;
    while !running.has_exited() {
        time::sleep(running.poll_interval()).await;
        interruption::check()?;
    }
    running.check_interruption()?;
    Ok(running.outcome(&scratch.disk))
}

/// The point at which the traces of two runs of one job diverge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceDivergence {
    /// The last events that the traces have in common.
    pub before: Vec<String>,
    /// The first events after the divergence, for each of the two traces.
    pub after: [Vec<String>; 2],
}

/// The number of events reported before and after a divergence.
const CONTEXT: usize = 4;

impl TraceDivergence {
    /// Returns the first divergence of two traces (one event per line), or `None` if they are equal.
    pub fn first(one: &[String], other: &[String]) -> Option<Self> {
        let at = one.iter().zip(other).position(|(one, other)| one != other).unwrap_or(one.len().min(other.len()));
        let after = |lines: &[String]| lines[at..lines.len().min(at + CONTEXT)].to_vec();
        let before = one[at.saturating_sub(CONTEXT)..at].to_vec();
        (one.len() > at || other.len() > at).then(|| Self { before, after: [after(one), after(other)] })
    }
}

/// Runs a job twice in different environments with full traces, and returns the first divergence.
///
/// # Errors
/// Fails if a process cannot be started, or ends without a trace.
pub async fn find_divergence(job: &SimJob, canary: Option<&str>) -> std::io::Result<Option<TraceDivergence>> {
    let one = rerun(job, ProcessOptions { keep_trace: true, canary, ..ProcessOptions::default() }).await?;
    let other =
        rerun(job, ProcessOptions { keep_trace: true, canary, second: true, ..ProcessOptions::default() }).await?;
    if let Some(failure) = [&one, &other].iter().find_map(|run| run.failure.as_ref().filter(|_| run.kept.is_empty())) {
        return Err(std::io::Error::other(failure.what.clone()));
    }
    Ok(TraceDivergence::first(&one.kept, &other.kept))
}

impl RunningJob {
    /// Returns how long to wait before the next look at the process. Each wakeup costs CPU time.
    fn poll_interval(&self) -> Duration {
        (self.started_at.elapsed() / 50).clamp(Duration::from_millis(8), Duration::from_millis(100))
    }

    fn has_exited(&mut self) -> bool {
        let is_running = matches!(self.child.try_wait(), Ok(None));
        if is_running && self.real_time_max.is_some_and(|limit| self.started_at.elapsed() > limit) {
            self.has_timed_out = true;
            self.child.kill().ok();
        }
        !is_running
    }

    /// Ctrl-C reaches all processes at once, so this one may have died of it before its parent has noticed.
    fn check_interruption(&mut self) -> std::io::Result<()> {
        let status = self.child.wait()?;
        if status.signal() == Some(Signal::INT.as_raw()) || status.code() == Some(interruption::EXIT_INTERRUPTED.into())
        {
            interruption::note();
        }
        interruption::check()
    }

    /// Returns the outcome that the exited process has reported, or else a failure that says how it ended.
    fn outcome(&mut self, disk: &Disk) -> RunOutcome {
        let name = self.report.file_name().expect("report path has a file name").to_string_lossy().into_owned();
        let read = disk.read(&name).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        disk.remove_file(&name).ok();
        read.unwrap_or_else(|| {
            let errors = runtime::text::read(self.errors.path()).unwrap_or_default();
            let failure = failure_of_process(&errors, self.describe_end(&errors));
            RunOutcome { failure: Some(failure), has_mutant: self.has_mutant, ..RunOutcome::default() }
        })
    }

    fn describe_end(&mut self, errors: &str) -> String {
        if let Some(limit) = self.real_time_max.filter(|_| self.has_timed_out) {
            return format!(
                "its process was killed at the limit of {} s of real time: shorten the duration",
                limit.as_secs()
            );
        }
        let status = self.child.wait();
        if status.as_ref().is_ok_and(|status| status.signal() == Some(Signal::XCPU.as_raw())) {
            return "its process has reached the limit on CPU time: shorten the duration, lower the clients' rate, or raise \
                    'limit_factor'"
                .into();
        }
        let status = status.map_or_else(|error| error.to_string(), |status| status.to_string());
        let is_message = |line: &&str| !line.starts_with("note:") && !line.starts_with(VIOLATION_PREFIX);
        let last = errors.lines().filter(is_message).rfind(|line| !line.trim().is_empty());
        let last = last.map_or(String::new(), |line| {
            format!(": {}", line.trim().trim_start_matches(protocol::wording::ERROR_PREFIX))
        });
        format!("its process died ({status}){last}")
    }
}

fn start(job: &SimJob, index: usize, options: ProcessOptions<'_>, scratch: &ReportDir) -> std::io::Result<RunningJob> {
    let report = scratch.directory.path().join(format!("{index}-{}.json", options.second));
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["sim", "one", "--seed", &job.seed.to_string()]);
    command.arg("--report").arg(&report);
    if let Some(mutant) = &job.mutant {
        command.args(["--mutant", mutant]);
    }
    if job.all_checks {
        command.arg("--all-checks");
    }
    if let Some(canary) = options.canary {
        command.args(["--canary", canary]);
    }
    if let Some(folder) = options.folder {
        command.arg("--out").arg(folder);
    }
    if let Some(focus) = options.focus {
        command.args(["--focus", &focus.as_nanos().to_string()]);
    }
    if let Some(path) = options.output_file {
        command.arg("--output-file").arg(path);
    }
    if let Some(path) = options.status_file {
        command.arg("--status-file").arg(path);
    }
    if downloaded::are_commands_allowed() {
        command.arg(downloaded::ALLOW_OPTION);
    }
    if options.keep_trace {
        command.arg("--trace");
    }
    // The report records a panic in the run, and a replay shows its location.
    let errors = NamedTempFile::new_in(scratch.directory.path())?;
    command.stdout(Stdio::null()).stderr(errors.reopen()?);
    // The pipe closes when this process ends, even if it is killed.
    command.arg("--watch-stdin").stdin(Stdio::piped());
    if options.second && token::is_generated(&job.source) {
        command.current_dir("/");
    }
    if options.second || options.records {
        // Recording only the second run also verifies that it does not change the trace.
        command.arg("--record");
    }
    if options.second {
        command.env_clear().env("TZ", "Asia/Kathmandu").env("HOME", "/nowhere").env("PADDING", "x".repeat(4_000));
    }
    let child = command.env("RUST_BACKTRACE", "0").args(["--", &job.source]).spawn().map_err(|error| {
        let program = command.get_program().display();
        std::io::Error::new(error.kind(), format!("cannot start {program}: {error}"))
    })?;
    let second = options.second;
    let started_at = time::now();
    let real_time_max = (options.service_rounds > 0).then(|| SERVICE_ROUND_MAX * options.service_rounds);
    let has_mutant = job.mutant.is_some();
    Ok(RunningJob {
        job: index,
        second,
        child,
        report,
        errors,
        started_at,
        real_time_max,
        has_timed_out: false,
        has_mutant,
    })
}

/// Limits the CPU time, memory and output of a process with mutants. The limits hold even if this process is killed first.
#[cfg(target_os = "linux")]
fn limit_resources(child: &Child, time_max: Duration) {
    use rustix::process::{Resource, Rlimit, prlimit};
    let cpu_seconds = time_max.as_secs() + 1;
    let limits =
        [(Resource::Data, 4 << 30), (Resource::Fsize, 1 << 28), (Resource::Core, 0), (Resource::Cpu, cpu_seconds)];
    for (resource, limit) in limits {
        // This fails if the process has already exited, or already has a lower limit.
        prlimit(Some(Pid::from_child(child)), resource, Rlimit { current: Some(limit), maximum: Some(limit) }).ok();
    }
}

#[cfg(not(target_os = "linux"))]
fn limit_resources(_: &Child, _: Duration) {}

#[cfg(test)]
mod tests {
    use super::*;

    fn violation() -> RunFailure {
        RunFailure { name: "one_owner".into(), what: "two owners".into(), ..RunFailure::default() }
    }

    #[test]
    fn process_that_dies_after_a_violation_reports_the_violation_first() {
        let errors = format!("{VIOLATION_PREFIX}{}\nstack overflow\n", serde_json::to_string(&violation()).unwrap());
        let failure = failure_of_process(&errors, "its process died".into());
        assert_eq!((failure.kind, failure.name.as_str()), (FailureKind::Violation, "one_owner"));
        assert_eq!(failure.what, "two owners. After that, the run did not finish: its process died");
        assert_eq!(failure_of_process("stack overflow\n", String::new()).name, PROCESS_FAILURE);
    }

    #[test]
    fn job_that_runs_twice_keeps_its_violation_when_one_process_dies() {
        let passed = RunOutcome { hash: "a".into(), ..RunOutcome::default() };
        let violated = RunOutcome { failure: Some(violation()), ..passed.clone() };
        let died = RunOutcome { failure: Some(failure_of_process("", String::new())), ..RunOutcome::default() };
        for (one, expected) in [(violated, "one_owner"), (passed, PROCESS_FAILURE)] {
            for (outcome, other_hash) in [compare_runs(one.clone(), died.clone()), compare_runs(died.clone(), one)] {
                assert_eq!((outcome.failure.unwrap().name.as_str(), other_hash), (expected, None));
            }
        }
    }

    #[test]
    fn trace_divergence_reports_first_differing_event_with_context() {
        let trace = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let diverge = |one: &str, other: &str| TraceDivergence::first(&trace(one), &trace(other));
        assert_eq!(diverge("a b c", "a b c"), None);
        let found = diverge("a b c d e f g h i j k", "a b c d e X").expect("traces differ");
        assert_eq!(found.before, ["b", "c", "d", "e"]);
        assert_eq!(found.after, [trace("f g h i"), trace("X")]);
        assert_eq!(diverge("a b", "a").expect("one trace is longer").after, [trace("b"), Vec::new()]);
    }
}
