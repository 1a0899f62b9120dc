//! Measures the CPU time of runs in this process, with and without the checks of invariants.

use super::BatchError;
use crate::run::{self, RunOptions, RunOutcome};
use scenario::Scenario;

/// How often each scenario runs with and without checks. The fastest round counts, because noise on a shared host only
/// ever slows a run down.
const ROUNDS: u32 = 4;

/// The totals of several runs.
#[derive(Default)]
pub struct BenchTotals {
    /// The simulated time.
    pub virtual_seconds: f64,
    /// The CPU time with the checks.
    pub cpu_seconds: f64,
    /// The CPU time without them.
    pub unchecked_cpu_seconds: f64,
    /// The number of events in the traces.
    pub events: u64,
}

/// Runs each scenario with its first seed.
///
/// # Errors
/// A run fails. The message starts with `name`.
pub fn measure(name: &str, scenarios: &[Scenario]) -> Result<BenchTotals, BatchError> {
    let mut totals = BenchTotals::default();
    for scenario in scenarios {
        let mut checked = f64::INFINITY;
        let mut unchecked = f64::INFINITY;
        let mut outcome = RunOutcome::default();
        for _ in 0..ROUNDS {
            let seconds;
            (outcome, seconds) = timed(scenario, false);
            if let Some(failure) = outcome.failure {
                return Err(BatchError::Failed(format!("{name}: {}: {}", failure.name, failure.what)));
            }
            checked = checked.min(seconds);
            unchecked = unchecked.min(timed(scenario, true).1);
        }
        totals.cpu_seconds += checked;
        totals.unchecked_cpu_seconds += unchecked;
        totals.virtual_seconds += outcome.virtual_seconds;
        totals.events += outcome.events;
    }
    Ok(totals)
}

fn timed(scenario: &Scenario, unchecked: bool) -> (RunOutcome, f64) {
    let before = cpu_seconds();
    let seed = scenario.seeds.first().copied().unwrap_or(1);
    let outcome = run::run(scenario, seed, RunOptions { unchecked, ..RunOptions::default() });
    (outcome, cpu_seconds() - before)
}

/// Returns the CPU time that this process has used.
pub fn cpu_seconds() -> f64 {
    let used = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    used.tv_sec as f64 + used.tv_nsec as f64 / 1e9
}
