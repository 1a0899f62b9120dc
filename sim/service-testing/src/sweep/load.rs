//! Decides whether the host has room for one more run. A run mostly waits, so many share a core.

use runtime::{task, time};
use std::time::Duration;
use sysinfo::System;

/// The interval over which the CPU load is measured. At most one further run starts in each.
pub const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// Above this share of the cores, a service could be too slow for its own timeouts.
const BUSY_SHARE_MAX: f32 = 0.75;
const RUNS_PER_CORE_MAX: usize = 16;
const FREE_BYTES_MIN: u64 = 1 << 30;

pub struct HostLoad {
    system: System,
    sampled_at: time::Instant,
}

impl HostLoad {
    pub fn new() -> Self {
        let mut system = System::new().expect("sysinfo supports every system for which gregor compiles");
        system.refresh_cpu_usage();
        Self { system, sampled_at: time::now() }
    }

    /// Returns whether a run may start beside this many.
    pub fn has_room(&mut self, running: usize) -> bool {
        let cores = task::parallelism();
        if running < cores || self.sampled_at.elapsed() < SAMPLE_INTERVAL {
            return running < cores;
        }
        self.sampled_at = time::now();
        self.system.refresh_cpu_usage();
        self.system.refresh_memory();
        // A container may have fewer cores and less memory than its host.
        let busy_cores = self.system.cpus().iter().map(|cpu| cpu.usage() / 100.0).sum::<f32>();
        let available = self.system.available_memory();
        let limits = self.system.cgroup_limits();
        let free_bytes = limits.map_or(available, |it| available.min(it.total_memory.saturating_sub(it.rss)));
        busy_cores < BUSY_SHARE_MAX * cores as f32 && free_bytes > FREE_BYTES_MIN && running < RUNS_PER_CORE_MAX * cores
    }
}
