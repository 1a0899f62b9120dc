//! The resources that processes use, as Linux reports them.

use anyhow::{Context, Result};
use nix::{
    time::clock_getcpuclockid,
    unistd::{Pid, SysconfVar, sysconf},
};
use std::{fs, os::unix::fs::MetadataExt, path::Path, time::Duration};

/// Returns the CPU time of a process in user space and in the kernel, including that of threads that have ended.
pub fn cpu_time(pid: u32) -> Result<Duration> {
    Ok(clock_getcpuclockid(Pid::from_raw(pid as i32))?.now()?.into())
}

/// Returns the ids of the threads with which a JVM compiles code.
pub fn compiler_threads(pid: u32) -> Result<Vec<u32>> {
    let mut threads = Vec::new();
    for entry in fs::read_dir(format!("/proc/{pid}/task"))?.flatten() {
        // A thread may have ended meanwhile. Linux cuts a name off after 15 bytes.
        let name = fs::read_to_string(entry.path().join("comm")).unwrap_or_default();
        if name.contains("CompilerThre") {
            threads.push(entry.file_name().to_string_lossy().parse()?);
        }
    }
    Ok(threads)
}

/// Returns the CPU seconds of some running threads together.
pub fn thread_cpu_seconds(threads: &[u32]) -> Result<f64> {
    let mut nanoseconds = 0;
    for thread in threads {
        let statistics = fs::read_to_string(format!("/proc/{thread}/schedstat"))?;
        nanoseconds += statistics.split(' ').next().unwrap_or_default().parse::<u64>()?;
    }
    Ok(nanoseconds as f64 / 1e9)
}

/// Returns the CPU seconds of all processes, without the interrupts that ran in them.
pub fn machine_cpu_seconds() -> Result<f64> {
    const USER_NICE_SYSTEM: [usize; 3] = [1, 2, 3];
    machine_seconds(&USER_NICE_SYSTEM)
}

/// Returns the CPU seconds that a hypervisor has given to other machines while this one had work.
pub fn stolen_cpu_seconds() -> Result<f64> {
    const STEAL: [usize; 1] = [8];
    machine_seconds(&STEAL)
}

/// Returns the sum of some columns of the first line of `/proc/stat`.
fn machine_seconds(columns: &[usize]) -> Result<f64> {
    let text = fs::read_to_string("/proc/stat")?;
    let fields: Vec<&str> = text.split_whitespace().take(9).collect();
    let ticks = columns.iter().map(|at| fields[*at].parse::<f64>()).sum::<Result<f64, _>>()?;
    Ok(ticks / sysconf(SysconfVar::CLK_TCK)?.context("the length of a clock tick is unknown")? as f64)
}

/// Returns the resident anonymous memory of a process: its heap and stacks, without its code and the page cache.
pub fn memory_bytes(pid: u32) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let field = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).context("the process has exited")?;
    Ok(field.trim_end_matches("kB").trim().parse::<u64>()? << 10)
}

/// Returns the number of open file descriptors of a process.
pub fn descriptors(pid: u32) -> Result<usize> {
    Ok(fs::read_dir(format!("/proc/{pid}/fd"))?.count())
}

/// Returns the space that a file or a directory takes on the disk. What is deleted meanwhile counts as empty.
pub fn disk_bytes(path: &Path) -> u64 {
    let own = fs::symlink_metadata(path).map_or(0, |metadata| metadata.blocks() * 512);
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    own + entries.map(|entry| disk_bytes(&entry.path())).sum::<u64>()
}

/// Describes the processors and the kernel.
pub fn machine() -> Result<String> {
    let processors = fs::read_to_string("/proc/cpuinfo")?;
    let model = processors.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    Ok(format!(
        "{} cores ({}), Linux {}",
        std::thread::available_parallelism()?,
        model.map_or(std::env::consts::ARCH, |(_, name)| name),
        fs::read_to_string("/proc/sys/kernel/osrelease")?.trim()
    ))
}
