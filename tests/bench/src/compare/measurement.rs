//! One run of a case on a cluster: its topic, its clients and its figures.

use super::cases::{Case, Load};
use crate::{
    cluster::Cluster,
    counters::{Counters, Counts},
    load::{self, Budget, Client, Traffic},
    production::ProductionLoad,
    share::ShareGroup,
    statistics::quantile,
    target::Program,
    usage, waiting,
};
use anyhow::{Result, ensure};
use serde::Serialize;
use std::{
    fs, process,
    sync::atomic::{AtomicU32, Ordering},
    time::{Duration, Instant},
};

/// Producers stop at the first of these limits, times `--scale`. The bytes stay in the page cache of a small machine.
const BYTES: f64 = 400e6;
const TIME: Duration = Duration::from_secs(2);
/// The bytes for a share group, and the length of the production load, both times `--scale`.
const SHARED_BYTES: f64 = 150e6;
const PRODUCTION_TIME: Duration = Duration::from_secs(8);
/// The time for a restarted node to load its coordinators.
const RESTART_SETTLING_TIME: Duration = Duration::from_millis(200);

/// The figures of one run.
#[derive(Default, Serialize)]
pub struct Measurement {
    pub records: u64,
    pub seconds: f64,
    pub records_per_second: f64,
    /// The CPU time of all nodes, without that of the JVM's compilers, which a broker stops needing after some time.
    pub cpu_us_per_record: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub compiler_cpu_seconds: f64,
    /// The CPU time of everything but the nodes and the load generator, including other virtual machines.
    pub other_cpu_seconds: f64,
    #[serde(skip)]
    pub counts: Option<Counts>,
}

/// Returns the average number of cores that the JVM's compilers have used.
pub fn compiler_cores(runs: &[Measurement]) -> f64 {
    let seconds: f64 = runs.iter().map(|run| run.seconds).sum();
    runs.iter().map(|run| run.compiler_cpu_seconds).sum::<f64>() / seconds
}

/// Where and how to run a case.
pub struct Trial<'a> {
    pub cluster: &'a Cluster,
    pub scale: f64,
    /// Whether to count system calls and the like, which distorts the other figures.
    pub is_counted: bool,
}

impl Trial<'_> {
    /// Measures a case on a new topic, and waits until the nodes have deleted it again.
    pub fn run(&self, case: &Case) -> Result<Measurement> {
        static TOPICS: AtomicU32 = AtomicU32::new(0);
        let topic = format!("{}-{:06}", case.name, TOPICS.fetch_add(1, Ordering::Relaxed));
        let admin = self.cluster.admin();
        admin.create_topic(&topic, case.load.partitions(), case.load.topic_configs())?;
        // The measurement starts when every log is open and every follower fetches.
        admin.write_to_each_partition(&topic)?;

        let measured = self.run_load(case.load, &topic);
        self.cluster.check_running()?;
        let measurement = measured?;

        admin.delete_topic(&topic)?;
        self.cluster.wait_for(&format!("the files of {topic} to be deleted"), || self.check_deleted(&topic))?;
        Ok(measurement)
    }

    fn check_deleted(&self, topic: &str) -> Result<()> {
        for directory in self.cluster.ids().flat_map(|id| self.cluster.log_directories(id)) {
            let mut names = fs::read_dir(directory)?.flatten().map(|entry| entry.file_name());
            ensure!(!names.any(|name| name.to_string_lossy().starts_with(topic)), "{} has some", directory.display());
        }
        Ok(())
    }

    fn run_load(&self, load: Load, topic: &str) -> Result<Measurement> {
        let cluster = self.cluster;
        match load {
            Load::Produce(traffic) | Load::ProduceDurably(traffic) => {
                let budget = Budget::new(BYTES * self.scale, TIME.mul_f64(self.scale));
                self.measure_writes(topic, load::producers(cluster, topic, traffic, &budget)?)
            }
            Load::Production => {
                let production = ProductionLoad::new(cluster, topic, PRODUCTION_TIME.mul_f64(self.scale))?;
                self.measure_writes(topic, production.clients(cluster)?)
            }
            Load::ConsumeRecent(traffic) => {
                self.fill(topic, traffic, BYTES)?;
                self.measure(load::consumers(cluster, topic)?)
            }
            Load::ConsumeOld(traffic) => {
                self.fill(topic, traffic, BYTES)?;
                if matches!(cluster.target.program, Program::Gregor(_)) {
                    self.restart(topic)?;
                }
                self.measure(load::consumers(cluster, topic)?)
            }
            Load::ConsumeShared(traffic) => {
                self.fill(topic, traffic, SHARED_BYTES)?;
                let group = ShareGroup::join(cluster, topic)?;
                let measurement = self.measure(group.consumers()?)?;
                group.finish()?;
                Ok(measurement)
            }
        }
    }

    /// Writes the same amount on every target, however long that takes.
    fn fill(&self, topic: &str, traffic: Traffic, bytes: f64) -> Result<()> {
        let before = self.stored_records(topic)?;
        let budget = Budget::new(bytes * self.scale, Duration::MAX);
        let produced = load::run(load::producers(self.cluster, topic, traffic, &budget)?)?;
        self.wait_for_records(topic, before + produced.records)
    }

    fn restart(&self, topic: &str) -> Result<()> {
        let records = self.stored_records(topic)?;
        for id in self.cluster.ids() {
            self.cluster.kill_node(id)?;
            self.cluster.start_node(id)?;
        }
        self.wait_for_records(topic, records)?;
        waiting::sleep(RESTART_SETTLING_TIME)
    }

    fn stored_records(&self, topic: &str) -> Result<u64> {
        Ok(self.cluster.admin().wait_for_leaders(topic)?.values().sum::<i64>() as u64)
    }

    fn wait_for_records(&self, topic: &str, acknowledged: u64) -> Result<()> {
        self.cluster.wait_for("the high watermarks", || {
            let stored = self.stored_records(topic)?;
            ensure!(stored == acknowledged, "{topic} has {stored} of {acknowledged} acknowledged records");
            Ok(())
        })
    }

    fn measure_writes(&self, topic: &str, clients: Vec<Client<'_>>) -> Result<Measurement> {
        let before = self.stored_records(topic)?;
        let measurement = self.measure(clients)?;
        self.wait_for_records(topic, before + measurement.records)?;
        Ok(measurement)
    }

    fn measure(&self, clients: Vec<Client<'_>>) -> Result<Measurement> {
        let compilers = self.cluster.compiler_threads()?;
        let counters = self.is_counted.then(|| Counters::start(self.cluster)).transpose()?;
        let before = CpuSeconds::read(self.cluster, &compilers)?;
        let started_at = Instant::now();
        let completed = load::run(clients)?;
        let seconds = started_at.elapsed().as_secs_f64();
        let after = CpuSeconds::read(self.cluster, &compilers)?;
        let counts = counters.map(|counters| counters.finish(completed.records)).transpose()?;
        ensure!(completed.records > 0, "no request was sent: raise --scale");

        let latency_ms = |share| quantile(completed.latencies.iter().map(|latency| latency.as_secs_f64() * 1e3), share);
        Ok(Measurement {
            records: completed.records,
            seconds,
            records_per_second: completed.records as f64 / seconds,
            cpu_us_per_record: (after.nodes - before.nodes) * 1e6 / completed.records as f64,
            p50_ms: latency_ms(0.5),
            p99_ms: latency_ms(0.99),
            compiler_cpu_seconds: after.compilers - before.compilers,
            other_cpu_seconds: after.others_since(&before),
            counts,
        })
    }
}

/// The machine's CPU time so far, in parts that do not overlap. That of the load generator is in none.
struct CpuSeconds {
    nodes: f64,
    compilers: f64,
    other_processes: f64,
    stolen: f64,
}

impl CpuSeconds {
    fn read(cluster: &Cluster, compiler_threads: &[u32]) -> Result<Self> {
        let processes = cluster.cpu_seconds()?;
        let compilers = usage::thread_cpu_seconds(compiler_threads)?;
        let own = usage::cpu_time(process::id())?.as_secs_f64();
        let other_processes = usage::machine_cpu_seconds()? - processes - own;
        Ok(Self { nodes: processes - compilers, compilers, other_processes, stolen: usage::stolen_cpu_seconds()? })
    }

    /// Returns the time that has gone to other processes and machines.
    fn others_since(&self, before: &Self) -> f64 {
        // Many kernels count interrupts in the time of a process, but not in the sum of all processes. Under network
        // load, that makes this difference negative, which must not offset the stolen time.
        let other_processes = (self.other_processes - before.other_processes).max(0.0);
        other_processes + self.stolen - before.stolen
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interrupts_do_not_hide_stolen_time() {
        let before = CpuSeconds { nodes: 1.0, compilers: 0.0, other_processes: 100.0, stolen: 10.0 };
        let after = |other_processes| CpuSeconds { other_processes, stolen: 10.5, ..before };

        assert_eq!(after(99.5).others_since(&before), 0.5);
        assert_eq!(after(102.0).others_since(&before), 2.5);
    }
}
