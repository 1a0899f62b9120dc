//! `gregor sim bench`: measures the simulator's speed in virtual seconds per CPU second, and the overhead of invariant
//! checks.

use super::cpu_seconds;
use crate::output::{self, CliError, OutputFormat, Progress};
use sim::{
    run::{self, RunOptions, RunOutcome},
    scenario::Scenario,
    search::swarm,
};
use std::process::ExitCode;

const IDLE: &str = "title = \"idle\"\nduration = \"600s\"\n[[topic]]\nname = \"orders\"\n";
/// The number of seeds for each generated workload.
const SEEDS: u64 = 5;
/// How often each scenario runs with and without checks. The fastest round counts, because noise on a shared host only
/// ever slows a run down.
const ROUNDS: u32 = 4;

/// The totals of several runs.
#[derive(Default)]
struct BenchTotals {
    virtual_seconds: f64,
    cpu_seconds: f64,
    unchecked_cpu_seconds: f64,
    events: u64,
}

/// Runs an idle cluster, swarm seeds and the load scenario in this process, and prints the speedup of each: virtual
/// seconds per CPU second.
pub(super) fn run(format: OutputFormat) -> Result<ExitCode, CliError> {
    let idle = Scenario::parse(IDLE)?;
    let loads: [(&str, Vec<Scenario>); 3] = [
        ("idle: 3 nodes", vec![idle]),
        ("swarm: the scenarios of a sweep", (1..=SEEDS).map(swarm::scenario).collect()),
        ("load: 500 records/s, 5 brokers, 3 controllers, faults", (1..=SEEDS).map(swarm::benchmark).collect()),
    ];
    let mut rows = Vec::new();
    for (name, scenarios) in loads {
        let progress = Progress::start("bench");
        progress.set(name);
        let totals = measure(name, &scenarios)?;
        let checks = (1.0 - totals.unchecked_cpu_seconds / totals.cpu_seconds) * 100.0;
        rows.push(vec![
            name.into(),
            format!("{:.0}", totals.virtual_seconds),
            format!("{:.2}", totals.cpu_seconds),
            format!("{:.0}", totals.virtual_seconds / totals.cpu_seconds),
            format!("{:.0}", scenarios.len() as f64 / totals.cpu_seconds * 60.0),
            format!("{checks:.0} %"),
            totals.events.to_string(),
        ]);
    }
    let headings =
        ["WORKLOAD", "VIRTUAL SECONDS", "CPU SECONDS", "SPEEDUP", "RUNS PER CPU MINUTE", "CHECK OVERHEAD", "EVENTS"];
    output::print_rows(format, &headings, &rows)?;
    if format == OutputFormat::Table
        && let Some(peak_kib) = peak_memory_kib()
    {
        println!("peak memory: {} MiB", peak_kib / 1024);
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the peak resident memory of this process on Linux, and `None` elsewhere. `sysinfo` has only the current size.
fn peak_memory_kib() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?.split_whitespace().next()?.parse().ok()
}

fn measure(name: &str, scenarios: &[Scenario]) -> Result<BenchTotals, CliError> {
    let mut totals = BenchTotals::default();
    for scenario in scenarios {
        let (mut checked, mut unchecked) = (f64::INFINITY, f64::INFINITY);
        let mut outcome = RunOutcome::default();
        for _ in 0..ROUNDS {
            let seconds;
            (outcome, seconds) = timed(scenario, false);
            if let Some(failure) = outcome.failure {
                return Err(CliError::new(format!("{name}: {}: {}", failure.name, failure.what)));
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
