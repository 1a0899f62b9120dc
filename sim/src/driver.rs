//! Many runs: one process each, several at a time, each twice in different surroundings where that is asked.
//!
//! A process of its own leaves no static behind for the next run, and another working directory, environment and time zone
//! for the second one show whatever leaks into a run.

use crate::{
    run::{self, RunOptions, RunOutcome},
    scenario::Scenario,
    swarm,
    token::{self, SWARM, SimJob},
};
use runtime::{disk::Disk, time};
use std::{
    collections::{BTreeMap, VecDeque},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

/// How long one run may take in real time before its process is given up.
const RUN_SECONDS_MAX: u64 = 600;

/// The scenario of a job, from the swarm, from what was built in, or from a file.
///
/// # Errors
/// Says what is wrong with the name or the file.
pub fn scenario(job: &SimJob) -> Result<Scenario, String> {
    if job.source == SWARM {
        return Ok(swarm::scenario(job.seed));
    }
    load_scenario(&job.source)
}

/// A scenario that was built in, or that is in a file.
///
/// # Errors
/// As [`scenario`].
pub fn load_scenario(source: &str) -> Result<Scenario, String> {
    if source.ends_with(".toml") {
        let path = PathBuf::from(source);
        let (folder, name) = (path.parent().unwrap_or(&path), path.file_name().unwrap_or_default().to_string_lossy());
        let folder = if folder.as_os_str().is_empty() { PathBuf::from(".") } else { folder.to_path_buf() };
        let bytes =
            Disk::real(folder).and_then(|disk| disk.read(&name)).map_err(|error| format!("{source}: {error}"))?;
        let text = String::from_utf8(bytes).map_err(|_| format!("{source} is not UTF-8"))?;
        return Scenario::parse(&text).map_err(|error| format!("{source}: {error}"));
    }
    let (name, text) = token::builtin_scenario(source)?;
    Scenario::parse(text).map_err(|error| format!("{name}: {error}"))
}

/// Runs one job in this process.
///
/// # Errors
/// As [`scenario`].
pub fn run_in_process(job: &SimJob, options: RunOptions) -> Result<RunOutcome, String> {
    let scenario = scenario(job)?;
    Ok(run::run(&scenario, job.seed, RunOptions { mutant: job.mutant.clone(), ..options }))
}

/// One job, done.
#[derive(Clone, Debug)]
pub struct JobResult {
    /// Which.
    pub job: SimJob,
    /// What it came to; of two runs, the first.
    pub outcome: RunOutcome,
    /// The hash of the second run, if there was one and it differs.
    pub other_hash: Option<String>,
}

/// How far a batch of jobs is.
#[derive(Clone, Copy, Debug, Default)]
pub struct JobProgress {
    /// Jobs done.
    pub done: usize,
    /// Jobs in all, where that is known.
    pub total: Option<usize>,
    /// Jobs that failed.
    pub failed: usize,
    /// Virtual seconds so far, second runs not counted.
    pub virtual_seconds: f64,
    /// CPU seconds so far, second runs not counted.
    pub cpu_seconds: f64,
}

/// What a batch of jobs is told.
pub struct JobPlan {
    /// The jobs.
    pub jobs: Box<dyn Iterator<Item = SimJob>>,
    /// How many processes at a time.
    pub parallel: usize,
    /// Each twice, in different surroundings.
    pub twice: bool,
    /// No further job is started once one has failed.
    pub stop_at_failure: bool,
    /// No job is started after.
    pub deadline: Option<time::Instant>,
}

impl JobPlan {
    /// Each job once, all of them, so many at a time.
    pub fn new(jobs: impl IntoIterator<Item = SimJob> + 'static, parallel: usize) -> Self {
        let jobs = Box::new(jobs.into_iter());
        Self { jobs, parallel: parallel.max(1), twice: false, stop_at_failure: false, deadline: None }
    }
}

/// What else a run in a process of its own is told.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProcessOptions<'a> {
    /// In the other surroundings.
    pub second: bool,
    /// The text of every event comes back with the outcome.
    pub keep_trace: bool,
    /// The leak that is let into it.
    pub canary: Option<&'a str>,
    /// Where what happened in it is written down: an absolute path.
    pub folder: Option<&'a Path>,
}

struct RunningJob {
    job: usize,
    second: bool,
    child: Child,
    report: PathBuf,
    started_at: time::Instant,
}

/// Where the processes of this one put their reports.
struct ReportDir {
    path: PathBuf,
    disk: Disk,
}

impl ReportDir {
    fn new() -> std::io::Result<Self> {
        let path = std::env::temp_dir().join(format!("gregor-sim-{}", std::process::id()));
        Ok(Self { disk: Disk::real(&path)?, path })
    }
}

/// Runs the jobs and reports each as it is done, in the order of the jobs where one runs at a time.
///
/// # Errors
/// A process that could not be started.
pub async fn execute(
    mut plan: JobPlan,
    mut on_result: impl FnMut(&JobProgress, &JobResult),
) -> std::io::Result<Vec<JobResult>> {
    let scratch = ReportDir::new()?;
    let mut progress = JobProgress { total: plan.jobs.size_hint().1, ..JobProgress::default() };
    let (mut all, mut started) = (Vec::new(), Vec::<SimJob>::new());
    let (mut waiting, mut running) = (VecDeque::<(usize, bool)>::new(), Vec::<RunningJob>::new());
    let mut unpaired: BTreeMap<usize, (bool, RunOutcome)> = BTreeMap::new();
    let mut stop = false;
    loop {
        while running.len() < plan.parallel {
            if waiting.is_empty() && !stop && plan.deadline.is_none_or(|deadline| time::now() < deadline) {
                let Some(job) = plan.jobs.next() else { break };
                waiting.push_back((started.len(), false));
                waiting.extend(plan.twice.then_some((started.len(), true)));
                started.push(job);
            }
            let Some((job, second)) = waiting.pop_front() else { break };
            running.push(start(&started[job], job, ProcessOptions { second, ..ProcessOptions::default() }, &scratch)?);
        }
        if running.is_empty() {
            break;
        }
        time::sleep(Duration::from_millis(2)).await;
        for at in (0..running.len()).rev() {
            if !running[at].has_exited() {
                continue;
            }
            let ended = running.swap_remove(at);
            let outcome = read_report(&scratch.disk, &ended.report);
            let (outcome, second) = match (plan.twice, unpaired.remove(&ended.job)) {
                (false, _) => (outcome, None),
                (true, Some((true, second))) => (outcome, Some(second)),
                (true, Some((false, first))) => (first, Some(outcome)),
                (true, None) => {
                    unpaired.insert(ended.job, (ended.second, outcome));
                    continue;
                }
            };
            let other_hash = second.map(|second| second.hash).filter(|hash| *hash != outcome.hash);
            let done = JobResult { job: started[ended.job].clone(), outcome, other_hash };
            progress.add(&done);
            stop |= plan.stop_at_failure && progress.failed > 0;
            on_result(&progress, &done);
            all.push(done);
        }
    }
    scratch.disk.remove_directory("").ok();
    Ok(all)
}

impl JobProgress {
    /// This and what came after it.
    pub fn merge(&self, later: &Self) -> Self {
        Self {
            done: self.done + later.done,
            total: self.total,
            failed: self.failed + later.failed,
            virtual_seconds: self.virtual_seconds + later.virtual_seconds,
            cpu_seconds: self.cpu_seconds + later.cpu_seconds,
        }
    }

    fn add(&mut self, done: &JobResult) {
        self.done += 1;
        self.virtual_seconds += done.outcome.virtual_seconds;
        self.cpu_seconds += done.outcome.cpu_seconds;
        self.failed += usize::from(done.outcome.failure.is_some() || done.other_hash.is_some());
    }
}

/// Runs one job once more, in a process of its own.
///
/// # Errors
/// The process could not be started.
pub async fn rerun(job: &SimJob, options: ProcessOptions<'_>) -> std::io::Result<RunOutcome> {
    let scratch = ReportDir::new()?;
    let mut running = start(job, 0, options, &scratch)?;
    while !running.has_exited() {
        time::sleep(Duration::from_millis(2)).await;
    }
    let outcome = read_report(&scratch.disk, &running.report);
    scratch.disk.remove_directory("").ok();
    Ok(outcome)
}

/// Where two runs of one job went apart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceDivergence {
    /// The last events that both have.
    pub before: Vec<String>,
    /// What came then in the one, and in the other.
    pub after: [Vec<String>; 2],
}

/// How much of each side is told.
const CONTEXT: usize = 4;

impl TraceDivergence {
    /// The first one of two traces, a line an event; nothing where they are equal.
    pub fn first(one: &[String], other: &[String]) -> Option<Self> {
        let at = one.iter().zip(other).position(|(one, other)| one != other).unwrap_or(one.len().min(other.len()));
        let after = |lines: &[String]| lines[at..lines.len().min(at + CONTEXT)].to_vec();
        let before = one[at.saturating_sub(CONTEXT)..at].to_vec();
        (one.len() > at || other.len() > at).then(|| Self { before, after: [after(one), after(other)] })
    }
}

/// Runs a job twice in different surroundings, keeps every event, and looks for the first that differs.
///
/// # Errors
/// A process that could not be started.
pub async fn find_divergence(job: &SimJob, canary: Option<&str>) -> std::io::Result<Option<TraceDivergence>> {
    let one = rerun(job, ProcessOptions { keep_trace: true, canary, ..ProcessOptions::default() }).await?;
    let other =
        rerun(job, ProcessOptions { keep_trace: true, canary, second: true, ..ProcessOptions::default() }).await?;
    Ok(TraceDivergence::first(&one.kept, &other.kept))
}

impl RunningJob {
    fn has_exited(&mut self) -> bool {
        if self.started_at.elapsed() > Duration::from_secs(RUN_SECONDS_MAX) {
            self.child.kill().ok();
        }
        !matches!(self.child.try_wait(), Ok(None))
    }
}

fn start(job: &SimJob, index: usize, options: ProcessOptions<'_>, scratch: &ReportDir) -> std::io::Result<RunningJob> {
    let report = scratch.path.join(format!("{index}-{}.json", options.second));
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["sim", "one", &job.source, "--seed", &format!("{:x}", job.seed)]);
    command.arg("--report").arg(&report);
    if let Some(mutant) = &job.mutant {
        // A planted bug may well panic: its report says so, and a replay tells where.
        command.args(["--mutant", mutant]).stderr(Stdio::null());
    }
    if let Some(canary) = options.canary {
        command.args(["--canary", canary]);
    }
    if let Some(folder) = options.folder {
        command.arg("--folder").arg(folder);
    }
    if options.keep_trace {
        command.arg("--keep");
    }
    command.stdin(Stdio::null()).stdout(Stdio::null());
    if options.second && job.source == SWARM {
        command.current_dir("/");
    }
    if options.second {
        // A run that is recorded is the same run.
        command.arg("--record");
        command.env_clear().env("TZ", "Asia/Kathmandu").env("HOME", "/nowhere").env("PADDING", "x".repeat(4_000));
    }
    Ok(RunningJob { job: index, second: options.second, child: command.spawn()?, report, started_at: time::now() })
}

fn read_report(disk: &Disk, report: &Path) -> RunOutcome {
    let name = report.file_name().expect("it has a name").to_string_lossy();
    let read = disk.read(&name).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
    disk.remove_file(&name).ok();
    read.unwrap_or_else(|| RunOutcome {
        failure: Some(run::RunFailure {
            invariant: "process".into(),
            what: "the run's process ended without a report".into(),
            at_seconds: 0.0,
            after_faults: 0,
        }),
        ..RunOutcome::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trace_divergence_reports_first_differing_event_with_context() {
        let trace = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let diverge = |one: &str, other: &str| TraceDivergence::first(&trace(one), &trace(other));
        assert_eq!(diverge("a b c", "a b c"), None);
        let found = diverge("a b c d e f g h i j k", "a b c d e X").expect("they differ");
        assert_eq!(found.before, ["b", "c", "d", "e"]);
        assert_eq!(found.after, [trace("f g h i"), trace("X")]);
        assert_eq!(diverge("a b", "a").expect("one is longer").after, [trace("b"), Vec::new()]);
    }
}
