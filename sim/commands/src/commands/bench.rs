//! `gregor sim bench`: measures the simulator's speed in virtual seconds per CPU second, and the overhead of invariant
//! checks.

use super::cli_error;
use crate::progress::Progress;
use cli::output::{self, CliError, OutputFormat};
use sim::{batch::bench::measure, scenario::Scenario, search::swarm};
use std::process::ExitCode;

const IDLE: &str =
    "title = \"idle\"\nduration = \"600s\"\ncluster.defaults = \"gregor\"\n[[topic]]\nname = \"orders\"\n";
const USER: &str = r#"
title = "user"
duration = "120s"
topic = [{ name = "orders", partitions = 6, min_insync_replicas = 2 }]
workload = [{ kind = "produce", topic = "orders" }, { kind = "group", topic = "orders", clients = 2 }]
timeline = [{ at = "20s", fault = "kill", node = "leader of orders-0", duration = "30s" }]
"#;
const LOAD: &str = r#"
title = "load"
duration = "45s"
cluster = { brokers = 5, combined = false, defaults = "gregor" }
topic = [{ name = "orders", partitions = 6, min_insync_replicas = 2 }]
workload = [{ kind = "produce", topic = "orders", clients = 5, rate_per_s = 100 }]
timeline = [{ at = "5s", every = "15s", fault = "kill", node = "leader of orders-0", duration = "5s" }]
"#;
/// The number of generated scenarios.
const SEEDS: u64 = 20;

/// Runs some typical scenarios in this process, and prints the speedup of each: virtual
/// seconds per CPU second.
pub(super) fn run(format: OutputFormat) -> Result<ExitCode, CliError> {
    let loads: [(&str, Vec<Scenario>); 4] = [
        ("idle: 3 nodes", vec![Scenario::parse(IDLE)?]),
        ("user: 20 records/s, a group, Kafka's defaults, a kill", vec![Scenario::parse(USER)?]),
        ("swarm: the scenarios of a sweep", (1..=SEEDS).map(swarm::scenario).collect()),
        ("load: 500 records/s, 5 brokers, 3 controllers, faults", vec![Scenario::parse(LOAD)?]),
    ];
    let mut rows = Vec::new();
    for (name, scenarios) in loads {
        let progress = Progress::start("bench");
        progress.set(name);
        let totals = measure(name, &scenarios).map_err(cli_error)?;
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
