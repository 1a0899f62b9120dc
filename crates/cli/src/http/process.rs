//! Process metrics.

use crate::processes;
use broker::report::Sample;
use rustix::process::getpid;
use sysinfo::{Process, ProcessRefreshKind};

/// Returns memory, CPU time and open file metrics under the names that Prometheus client libraries use. Unavailable
/// ones are omitted.
pub fn samples() -> Vec<Sample> {
    processes::inspect(getpid(), ProcessRefreshKind::nothing().with_memory().with_cpu(), samples_of).unwrap_or_default()
}

fn samples_of(process: &Process) -> Vec<Sample> {
    let resident =
        Sample::gauge("process_resident_memory_bytes", "Resident memory size in bytes", process.memory() as f64);
    let cpu = Sample {
        value: process.accumulated_cpu_time() as f64 / 1000.0,
        ..Sample::counter("process_cpu_seconds_total", "Total user and system CPU time in seconds", 0)
    };
    let files = process.open_files();
    let files = files.map(|count| Sample::gauge("process_open_fds", "Number of open file descriptors", count as f64));
    [resident, cpu].into_iter().chain(files).collect()
}
