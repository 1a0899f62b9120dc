//! The loads that `compare` knows, and one measurement of a load.

use crate::{
    cluster::Cluster,
    load::{self, Budget, Client, Traffic},
    share::ShareGroup,
    statistics::quantile,
    target::Program,
    usage,
};
use anyhow::{Context, Result, ensure};
use serde::Serialize;
use std::{
    fs, process,
    sync::atomic::{AtomicU32, Ordering},
    time::{Duration, Instant},
};

/// Producers stop at the first of these limits, times `--scale`. The bytes stay in the page cache of a small machine.
const BYTES: f64 = 400e6;
const TIME: Duration = Duration::from_secs(2);

const SMALL_RECORDS: Traffic =
    Traffic { partitions: 12, value_bytes: 100, batch_records: 600, connections: 2, in_flight: 5 };
const LARGE_RECORDS: Traffic = Traffic { value_bytes: 1024, batch_records: 250, ..SMALL_RECORDS };
const SINGLE_RECORDS: Traffic =
    Traffic { partitions: 16, value_bytes: 124, batch_records: 1, connections: 16, in_flight: 1 };

/// How the records are read. gregor verifies old ones before it sends them; the other targets never do.
#[derive(Clone, Copy, PartialEq)]
enum Reading {
    /// The node has appended them within the last 30 seconds.
    Recent,
    /// The node has restarted since. Only gregor does that, because Kafka would lose its warm-up.
    Old,
    /// A share group acquires and accepts recent records.
    Shared,
}

/// A load on a cluster of some size.
pub struct Case {
    pub name: &'static str,
    pub title: &'static str,
    pub nodes: usize,
    traffic: Traffic,
    /// Set if the case measures how the records are read, instead of how they are written.
    consumes: Option<Reading>,
}

/// All cases, in the order of the report.
pub const CASES: &[Case] = &[
    Case {
        name: "produce-100b-1p",
        title: "Produce 100 B records in 64 KiB batches, 1 partition",
        nodes: 1,
        traffic: Traffic { partitions: 1, ..SMALL_RECORDS },
        consumes: None,
    },
    Case {
        name: "produce-100b-12p",
        title: "Produce 100 B records in 64 KiB batches, 12 partitions",
        nodes: 1,
        traffic: SMALL_RECORDS,
        consumes: None,
    },
    Case {
        name: "produce-1k-12p",
        title: "Produce 1 KiB records in 256 KiB batches, 12 partitions",
        nodes: 1,
        traffic: LARGE_RECORDS,
        consumes: None,
    },
    Case {
        name: "consume-recent-1p",
        title: "Consume recent 100 B records from the page cache, 1 partition",
        nodes: 1,
        traffic: Traffic { partitions: 1, ..SMALL_RECORDS },
        consumes: Some(Reading::Recent),
    },
    Case {
        name: "consume-recent-12p",
        title: "Consume recent 100 B records from the page cache, 12 partitions",
        nodes: 1,
        traffic: SMALL_RECORDS,
        consumes: Some(Reading::Recent),
    },
    Case {
        name: "consume-old-1p",
        title: "Consume old 100 B records from the page cache, 1 partition",
        nodes: 1,
        traffic: Traffic { partitions: 1, ..SMALL_RECORDS },
        consumes: Some(Reading::Old),
    },
    Case {
        name: "consume-old-12p",
        title: "Consume old 100 B records from the page cache, 12 partitions",
        nodes: 1,
        traffic: SMALL_RECORDS,
        consumes: Some(Reading::Old),
    },
    Case {
        name: "single-1c",
        title: "Produce one 124 B record per request, 1 connection",
        nodes: 1,
        traffic: Traffic { partitions: 1, ..SINGLE_RECORDS },
        consumes: None,
    },
    Case {
        name: "single-16c",
        title: "Produce one 124 B record per request, 16 connections",
        nodes: 1,
        traffic: SINGLE_RECORDS,
        consumes: None,
    },
    Case {
        name: "share-8c",
        title: "Eight share consumers accept 100 B records in 16 KiB batches, 4 partitions",
        nodes: 1,
        traffic: Traffic { partitions: 4, batch_records: 150, ..SMALL_RECORDS },
        consumes: Some(Reading::Shared),
    },
    Case {
        name: "replicated-100b-12p",
        title: "Three nodes, acks=all: produce 100 B records in 64 KiB batches, 12 partitions",
        nodes: 3,
        traffic: SMALL_RECORDS,
        consumes: None,
    },
    Case {
        name: "replicated-single-16c",
        title: "Three nodes, acks=all: produce one 124 B record per request, 16 connections",
        nodes: 3,
        traffic: SINGLE_RECORDS,
        consumes: None,
    },
];

/// One run of a case on one target.
#[derive(Serialize)]
pub struct Measurement {
    pub records: u64,
    pub seconds: f64,
    pub records_per_second: f64,
    /// The CPU time of all nodes. It is also the CPU seconds per million records.
    pub cpu_us_per_record: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    /// The CPU time of everything but the nodes and the load generator.
    pub other_cpu_seconds: f64,
}

impl Case {
    /// Returns whether the case needs a share group.
    pub fn is_shared(&self) -> bool {
        self.consumes == Some(Reading::Shared)
    }

    /// Measures the case on a new topic, and waits until the nodes have deleted it again.
    pub fn measure(&self, cluster: &Cluster, scale: f64) -> Result<Measurement> {
        static TOPICS: AtomicU32 = AtomicU32::new(0);
        let topic = format!("{}-{:06}", self.name, TOPICS.fetch_add(1, Ordering::Relaxed));
        let admin = cluster.admin();
        admin.create_topic(&topic, self.traffic.partitions, &[])?;
        // The measurement starts when every log is open and every follower fetches.
        admin.write_to_each_partition(&topic)?;
        let measured = self.measure_on(cluster, &topic, scale);
        cluster.check_running()?;
        let measurement = measured.with_context(|| format!("{} on {}", self.name, cluster.target.name))?;
        admin.delete_topic(&topic)?;
        cluster.wait_for(&format!("the files of {topic} to be deleted"), || {
            for directory in cluster.ids().flat_map(|id| cluster.log_directories(id)) {
                let mut names = fs::read_dir(directory)?.flatten().map(|entry| entry.file_name());
                ensure!(!names.any(|it| it.to_string_lossy().starts_with(&topic)), "{} has some", directory.display());
            }
            Ok(())
        })?;
        Ok(measurement)
    }

    fn measure_on(&self, cluster: &Cluster, topic: &str, scale: f64) -> Result<Measurement> {
        let stored = || cluster.admin().wait_for_leaders(topic).map(|ends| ends.values().sum::<i64>() as u64);
        let before = stored()?;
        // Every target's consumer reads the same amount, however long it takes to write.
        let budget =
            Budget::new(BYTES * scale, if self.consumes.is_some() { Duration::MAX } else { TIME.mul_f64(scale) });
        let produced = measure(cluster, load::producers(cluster, topic, self.traffic, &budget)?)?;
        let is_stored = || {
            let added = stored()?.saturating_sub(before);
            let acknowledged = produced.records;
            ensure!(added == acknowledged, "{topic} has {added} of {acknowledged} acknowledged records");
            Ok(())
        };
        cluster.wait_for("the high watermarks", is_stored)?;
        if self.consumes == Some(Reading::Old) && matches!(cluster.target.program, Program::Gregor(_)) {
            cluster.ids().try_for_each(|id| cluster.kill_node(id).and_then(|()| cluster.start_node(id)))?;
            cluster.wait_for("the restart", is_stored)?;
        }
        match self.consumes {
            None => Ok(produced),
            Some(Reading::Recent | Reading::Old) => measure(cluster, load::consumers(cluster, topic)?),
            Some(Reading::Shared) => {
                let group = ShareGroup::join(cluster, topic)?;
                let measurement = measure(cluster, group.consumers()?)?;
                group.finish().map(|()| measurement)
            }
        }
    }
}

fn measure(cluster: &Cluster, clients: Vec<Client<'_>>) -> Result<Measurement> {
    let cpu_seconds = || -> Result<(f64, f64)> {
        let nodes = cluster.cpu_seconds()?;
        let own = usage::cpu_time(process::id())?.as_secs_f64();
        Ok((nodes, usage::machine_cpu_seconds()? - nodes - own))
    };
    let (nodes_before, other_before) = cpu_seconds()?;
    let started_at = Instant::now();
    let completed = load::run(clients)?;
    let seconds = started_at.elapsed().as_secs_f64();
    let (nodes_after, other_after) = cpu_seconds()?;
    ensure!(completed.records > 0, "no request was sent: raise --scale");
    let latency_ms = |share| quantile(completed.latencies.iter().map(|latency| latency.as_secs_f64() * 1e3), share);
    Ok(Measurement {
        records: completed.records,
        seconds,
        records_per_second: completed.records as f64 / seconds,
        cpu_us_per_record: (nodes_after - nodes_before) * 1e6 / completed.records as f64,
        p50_ms: latency_ms(0.5),
        p99_ms: latency_ms(0.99),
        other_cpu_seconds: other_after - other_before,
    })
}
