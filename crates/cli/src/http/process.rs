//! Process metrics, read from procfs where it is available.

use crate::procfs;
use broker::report::Sample;

/// Returns memory, CPU time and open file metrics under the names that Prometheus client libraries use. Unavailable
/// ones are omitted.
pub fn samples() -> Vec<Sample> {
    let resident = procfs::own_status("VmRSS:").map(|kib| {
        Sample::gauge("process_resident_memory_bytes", "Resident memory size in bytes", (kib * 1024) as f64)
    });
    let cpu = procfs::own_cpu_seconds().map(|seconds| Sample {
        value: seconds,
        ..Sample::counter("process_cpu_seconds_total", "Total user and system CPU time in seconds", 0)
    });
    let files = procfs::own_open_files();
    let files = files.map(|count| Sample::gauge("process_open_fds", "Number of open file descriptors", count as f64));
    [resident, cpu, files].into_iter().flatten().collect()
}
