//! Sleeping, threads and progress lines. SIGINT, SIGTERM and SIGHUP turn a sleep into an error, so that the nodes are
//! stopped and their data is deleted on the way out.

use anyhow::{Context, Result, ensure};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use std::{
    fmt::Display,
    fs, panic,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, ScopedJoinHandle},
    time::{Duration, Instant},
};

static IS_INTERRUPTED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);
static STARTED_AT: LazyLock<Instant> = LazyLock::new(Instant::now);
/// The longest time for which a sleep ignores a signal.
const SIGNAL_DELAY_MAX: Duration = Duration::from_millis(200);

/// Starts to record signals, and starts the clock of the progress lines.
pub fn watch_signals() -> Result<()> {
    LazyLock::force(&STARTED_AT);
    // Under nohup, a closed terminal must not end the run.
    let hangup = (!is_ignored(SIGHUP)?).then_some(SIGHUP);
    for signal in [SIGINT, SIGTERM].into_iter().chain(hangup) {
        signal_hook::flag::register(signal, Arc::clone(&IS_INTERRUPTED))?;
    }
    Ok(())
}

fn is_ignored(signal: i32) -> Result<bool> {
    let status = fs::read_to_string("/proc/self/status")?;
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).context("/proc has no signal mask")?;
    Ok(u64::from_str_radix(mask.trim(), 16)? & (1 << (signal - 1)) != 0)
}

/// Fails if a signal has arrived.
pub fn check_interrupted() -> Result<()> {
    ensure!(!IS_INTERRUPTED.load(Ordering::Relaxed), "interrupted");
    Ok(())
}

/// Sleeps, and fails when a signal arrives.
pub fn sleep(duration: Duration) -> Result<()> {
    let deadline = Instant::now() + duration;
    while let Some(left) = deadline.checked_duration_since(Instant::now()) {
        check_interrupted()?;
        thread::sleep(left.min(SIGNAL_DELAY_MAX));
    }
    check_interrupted()
}

/// Returns the result of a thread, and passes its panic on.
pub fn join<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|payload| panic::resume_unwind(payload))
}

/// Prints a line to standard error, with the time since the start.
pub fn progress(line: impl Display) {
    let seconds = STARTED_AT.elapsed().as_secs();
    eprintln!("{:2}:{:02}  {line}", seconds / 60, seconds % 60);
}
