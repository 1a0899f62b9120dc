//! Runs unit tests and seeds with an automatic mutant enabled, each in its own process.
//!
//! A mutant may loop or allocate without end, so each process has a time limit and, on Linux, limits on memory and
//! output.

#![allow(clippy::disallowed_methods, reason = "this code starts processes on the host, outside any simulation")]

use crate::{
    batch::BatchError,
    mutants::auto,
    run::RunOutcome,
    search::{driver::limit_resources, repin::catching_failure, token::SimJob},
};
use collections::SortedSet;
use runtime::time;
use std::{
    fmt, fs, io,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::Duration,
};
use tempfile::TempDir;

/// The time limit of a check without a mutant.
const BASELINE_TIME_MAX: Duration = Duration::from_secs(600);
/// With a mutant, a check may take this many times as long as without, plus [`EXTRA_TIME`]. Both are generous, because
/// a timeout counts as a catch.
const SLOWDOWN_MAX: u32 = 10;
const EXTRA_TIME: Duration = Duration::from_secs(20);

/// A unit test or a simulated run, which fails if it catches a mutant.
pub enum Check {
    /// One test of a crate's library.
    Test {
        /// The directory of the crate.
        directory: PathBuf,
        /// The test binary.
        binary: PathBuf,
        /// The full name of the test.
        name: String,
    },
    /// A simulated run.
    Run(SimJob),
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Test { name, .. } => f.write_str(name),
            Self::Run(job) => write!(f, "{}:{:x}", job.source, job.seed),
        }
    }
}

/// A check that has passed without a mutant.
pub struct Baseline {
    /// The test or seed.
    pub check: Check,
    /// How long it took.
    pub duration: Duration,
    /// The ids of the mutants that would have changed one of its values.
    pub reached: SortedSet<String>,
    hash: Option<String>,
}

/// How a check has ended.
struct CheckResult {
    failure: Option<String>,
    stderr: String,
    /// The trace hash of a simulated run that has come to an end.
    hash: Option<String>,
}

/// Builds the unit tests as `make auto-mutants` does, and lists those of the crates in these directories.
///
/// # Errors
/// Fails if the working directory is not the source tree, or if the build fails.
pub fn unit_tests(crates: &SortedSet<&str>) -> Result<Vec<Check>, BatchError> {
    if let Some(name) = crates.iter().find(|name| !Path::new(name).join("Cargo.toml").exists()) {
        return Err(BatchError::Usage(format!("{name}/Cargo.toml not found: run --auto in gregor's source directory")));
    }
    // A selection of packages would change the features of the dependencies, and rebuild them.
    let build = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .args(["test", "--workspace", "--features=auto-mutants", "--lib", "--no-run"])
        .arg("--message-format=json-render-diagnostics")
        // The variable would replace the flags that enable the simulator.
        .env_remove("RUSTFLAGS")
        .stderr(Stdio::inherit())
        .output()
        .map_err(|error| BatchError::Failed(format!("cannot run cargo, which builds the unit tests: {error}")))?;
    if !build.status.success() {
        return Err(BatchError::Failed("the unit tests do not build".into()));
    }
    let root = std::env::current_dir()?;
    let mut tests = Vec::new();
    for message in serde_json::Deserializer::from_slice(&build.stdout).into_iter::<serde_json::Value>() {
        let message = message?;
        let (Some(binary), Some(manifest)) = (message["executable"].as_str(), message["manifest_path"].as_str()) else {
            continue;
        };
        if let Some(directory) =
            crates.iter().find(|directory| root.join(directory).join("Cargo.toml") == Path::new(manifest))
        {
            let list = Command::new(binary).args(["--list", "--format=terse"]).output()?.stdout;
            let test =
                |test: &str| Check::Test { directory: directory.into(), binary: binary.into(), name: test.into() };
            tests.extend(
                String::from_utf8_lossy(&list).lines().filter_map(|line| line.strip_suffix(": test")).map(test),
            );
        }
    }
    Ok(tests)
}

/// Runs checks in parallel. It owns a temporary directory for their output.
pub struct Runner<'a> {
    on_progress: &'a (dyn Fn(String) + Sync),
    jobs: usize,
    directory: TempDir,
    runs: AtomicUsize,
}

impl<'a> Runner<'a> {
    /// Creates a runner for `jobs` concurrent processes.
    pub fn new(jobs: usize, on_progress: &'a (dyn Fn(String) + Sync)) -> io::Result<Self> {
        let directory = TempDir::with_prefix("gregor-mutants-")?;
        Ok(Self { on_progress, jobs: jobs.max(1), directory, runs: AtomicUsize::new(0) })
    }

    /// Runs each check without a mutant. Returns them in the same order.
    ///
    /// # Errors
    /// Fails if a check fails, because it would then seem to catch every mutant.
    pub fn baselines(&self, label: &str, checks: Vec<Check>) -> Result<Vec<Baseline>, BatchError> {
        self.for_each(&format!("{label} without a mutant"), checks, |check| {
            let started_at = time::now();
            let CheckResult { failure, stderr, hash } = self.run(&check, auto::REPORT, BASELINE_TIME_MAX)?;
            if let Some(failure) = failure {
                return Err(BatchError::Failed(format!("{check} does not pass without a mutant: {failure}")));
            }
            let id = |line: &str| Some(line.split_once(auto::REPORT_PREFIX)?.1.to_string());
            Ok(Baseline {
                check,
                duration: started_at.elapsed(),
                reached: stderr.lines().filter_map(id).collect(),
                hash,
            })
        })
    }

    /// Runs a check with a mutant enabled. Returns how it failed, or `None` if it passed. A failure counts only if it
    /// repeats, because the host may have killed or suspended the process.
    pub fn failure(&self, baseline: &Baseline, mutant: &str) -> io::Result<Option<String>> {
        let run = || self.run(&baseline.check, mutant, baseline.duration * SLOWDOWN_MAX + EXTRA_TIME);
        Ok(if run()?.failure.is_some() { run()?.failure } else { None })
    }

    /// Returns whether a simulated run has another trace with a mutant, or `None` if it then never ends.
    pub fn changes_trace(&self, baseline: &Baseline, mutant: &str) -> io::Result<Option<bool>> {
        let result = self.run(&baseline.check, mutant, baseline.duration * SLOWDOWN_MAX)?;
        Ok(result.hash.is_some().then(|| result.hash != baseline.hash))
    }

    /// Calls `work` for each item on several threads, and reports the progress. Returns the results in order.
    ///
    /// # Errors
    /// Returns an error of `work`. No further item is started after it.
    pub fn for_each<T: Send, R: Send>(
        &self,
        label: &str,
        items: Vec<T>,
        work: impl Fn(T) -> Result<R, BatchError> + Sync,
    ) -> Result<Vec<R>, BatchError> {
        let total = items.len();
        (self.on_progress)(label.to_owned());
        let queue = Mutex::new(items.into_iter().enumerate());
        let results = Mutex::new(Vec::new());
        let queue = || queue.lock().expect("no thread panics with the lock");
        let next = || queue().next();
        thread::scope(|scope| {
            for _ in 0..self.jobs {
                scope.spawn(|| {
                    while let Some((index, item)) = next() {
                        let result = work(item).inspect_err(|_| queue().by_ref().for_each(drop));
                        let mut results = results.lock().expect("no thread panics with the lock");
                        results.push((index, result));
                        (self.on_progress)(format!("{label}: {} of {total} done", results.len()));
                    }
                });
            }
        });
        let mut results = results.into_inner().expect("no thread panics with the lock");
        results.sort_by_key(|(index, _)| *index);
        results.into_iter().map(|(_, result)| result).collect()
    }

    /// Runs a check with [`auto::VARIABLE`] set to `selected`.
    fn run(&self, check: &Check, selected: &str, time_max: Duration) -> io::Result<CheckResult> {
        let stderr_path = self.directory.path().join(self.runs.fetch_add(1, Ordering::Relaxed).to_string());
        let report_path = stderr_path.with_extension("json");
        let mut command = command(check, &report_path)?;
        command.env(auto::VARIABLE, selected).stdin(Stdio::null()).stdout(Stdio::null());
        let mut child = command.stderr(fs::File::create(&stderr_path)?).spawn()?;
        limit_resources(&child, time_max);
        let deadline = time::now() + time_max;
        let mut hash = None;
        let failure = loop {
            match child.try_wait()? {
                Some(status) if !status.success() => break Some(status.to_string()),
                Some(_) if matches!(check, Check::Test { .. }) => break None,
                Some(_) => {
                    let outcome: RunOutcome = serde_json::from_slice(&fs::read(&report_path)?)?;
                    fs::remove_file(&report_path)?;
                    hash = Some(outcome.hash.clone());
                    break catching_failure(&outcome).map(|failure| failure.name.clone());
                }
                None if time::now() > deadline => {
                    child.kill()?;
                    child.wait()?;
                    break Some("timed out".into());
                }
                None => thread::sleep(Duration::from_millis(2)),
            }
        };
        let stderr = String::from_utf8_lossy(&fs::read(&stderr_path)?).into_owned();
        fs::remove_file(&stderr_path)?;
        Ok(CheckResult { failure, stderr, hash })
    }
}

fn command(check: &Check, report: &Path) -> io::Result<Command> {
    let mut command;
    match check {
        Check::Test { directory, binary, name } => {
            command = Command::new(binary);
            command.current_dir(directory).args(["--exact", name, "--nocapture"]);
            // A failing test must not write into the source tree, or spend time on explaining the failure.
            command.env("INSTA_UPDATE", "no").env("INSTA_WORKSPACE_ROOT", std::env::current_dir()?);
            command.env("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1").env("PROPTEST_MAX_SHRINK_ITERS", "0");
            // With the same cases in every run, a property test reaches what it reported.
            command.env("PROPTEST_RNG_SEED", "1").env_remove("GREGOR_BLESS");
        }
        Check::Run(SimJob { source, seed, .. }) => {
            command = Command::new(std::env::current_exe()?);
            command.args(["sim", "one", source, "--seed", &format!("{seed:x}"), "--report"]).arg(report);
        }
    }
    command.env("RUST_BACKTRACE", "0");
    Ok(command)
}
