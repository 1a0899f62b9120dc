//! `partitions`: measures what grows with the number of partitions, on a new cluster of three nodes for each number.

use crate::{
    admin::Admin,
    chart::{Chart, Curve, Panel, Plot, Section},
    cluster::{Cluster, NodeId},
    report::{Report, table},
    statistics::{rounded, with_commas},
    target::{Program, SetupArgs, Target},
    usage,
    waiting::{self, progress},
};
use anyhow::{Result, ensure};
use serde::Serialize;
use std::{
    collections::BTreeSet,
    num::NonZeroUsize,
    slice,
    time::{Duration, Instant},
};

const NODES: usize = 3;
const TOPIC_PARTITIONS_MAX: usize = 1_000;
/// The longest time that background work gets to end before idle CPU is measured.
const SETTLING_TIME_MAX: Duration = Duration::from_secs(10);

const METHOD: &str = "Each figure is from one run on three nodes. Every partition has three replicas and a record. \
    Creation lasts until every partition has acknowledged that record with acks=all. \
    Memory is resident and anonymous; per replica, it is the growth since the start. Failover lasts from SIGKILL \
    until every partition has a leader that answers ListOffsets. The first victim is not the active controller; the \
    second is. Restart lasts from the start of the first victim's new process until it is in every ISR.";

/// The options of `partitions`.
#[derive(clap::Args)]
pub struct PartitionsArgs {
    #[command(flatten)]
    setup: SetupArgs,
    /// What to measure: kafka, gregor, or NAME=FILE for another build of gregor
    #[arg(long, value_name = "TARGET,..", value_delimiter = ',', default_value = "gregor")]
    targets: Vec<String>,
    /// The numbers of partitions
    #[arg(long, value_name = "COUNT,..", value_delimiter = ',', default_value = "100,1000,10000,50000")]
    counts: Vec<NonZeroUsize>,
    /// The time over which idle CPU is averaged; a minute includes one checkpoint of the recovery points
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=3600))]
    idle: u64,
}

/// The results for one number of partitions on one target.
#[derive(Serialize)]
struct Costs {
    target: String,
    partitions: usize,
    idle_percent_of_core: f64,
    memory_mb_per_node: f64,
    memory_kb_per_replica: f64,
    creation_seconds: f64,
    restart_seconds: f64,
    failover_seconds: f64,
    controller_failover_seconds: f64,
}

type Figure = fn(&Costs) -> f64;
const FIGURES: [(&str, Figure); 7] = [
    ("Idle CPU per node, % of a core", |costs| costs.idle_percent_of_core),
    ("Memory per node, MB", |costs| costs.memory_mb_per_node),
    ("Memory per replica, KB", |costs| costs.memory_kb_per_replica),
    ("Restart, s", |costs| costs.restart_seconds),
    ("Failover, s", |costs| costs.failover_seconds),
    ("Failover with the controller, s", |costs| costs.controller_failover_seconds),
    ("Creation, s", |costs| costs.creation_seconds),
];

/// Returns the distinct counts, smallest first.
pub fn ascending(counts: &[NonZeroUsize]) -> BTreeSet<usize> {
    counts.iter().map(|count| count.get()).collect()
}

/// Creates partitions, writes a record to each, and waits for all replicas. Returns the topics.
pub fn create(cluster: &Cluster, prefix: &str, partitions: usize) -> Result<Vec<String>> {
    let admin = cluster.admin();
    let mut topics = Vec::new();
    for created in (0..partitions).step_by(TOPIC_PARTITIONS_MAX) {
        let topic = format!("{prefix}-{}", topics.len());
        admin.create_topic(&topic, TOPIC_PARTITIONS_MAX.min(partitions - created), &[])?;
        topics.push(topic);
    }
    topics.iter().try_for_each(|topic| admin.write_to_each_partition(topic))?;
    topics.iter().try_for_each(|topic| admin.wait_until_in_sync(topic))?;
    Ok(topics)
}

/// Leaves the clusters alone, and returns for each the percentage of a core that its average node uses.
pub fn idle_cpu(clusters: &[Cluster], time: Duration) -> Result<Vec<f64>> {
    let settling_time = SETTLING_TIME_MAX.min(time / 2);
    progress(format!("leaving the nodes idle for {} s", (settling_time + time).as_secs()));
    waiting::sleep(settling_time)?;

    let before = clusters.iter().map(Cluster::cpu_seconds_without_compilers).collect::<Result<Vec<_>>>()?;
    let seconds = timed(|| waiting::sleep(time))?;
    let percent = |(cluster, before): (&Cluster, f64)| {
        cluster.check_running()?;
        Ok(100.0 * (cluster.cpu_seconds_without_compilers()? - before) / seconds / cluster.size() as f64)
    };
    clusters.iter().zip(before).map(percent).collect()
}

fn timed(action: impl FnOnce() -> Result<()>) -> Result<f64> {
    let started_at = Instant::now();
    action()?;
    Ok(started_at.elapsed().as_secs_f64())
}

/// Returns an admin client of another node than `id`.
fn admin_beside(cluster: &Cluster, id: NodeId) -> Admin<'_> {
    Admin { cluster, node: id % NODES as NodeId + 1 }
}

/// Kills a node, and returns the seconds until every partition has a leader again.
fn fail_over(cluster: &Cluster, victim: NodeId, topics: &[String]) -> Result<f64> {
    timed(|| {
        cluster.kill_node(victim)?;
        topics.iter().try_for_each(|topic| admin_beside(cluster, victim).wait_for_leaders(topic).map(drop))
    })
}

impl PartitionsArgs {
    /// Measures each number of partitions and rewrites the report after each. The first error ends the run.
    pub fn run(&self) -> Result<()> {
        let targets = self.setup.targets(&self.targets)?;
        ensure!(targets.iter().all(|it| it.program != Program::Ideal), "ideal has no failover: leave it out");
        let mut results = Vec::new();
        let outcome = self.measure_all(&targets, &mut results);
        if !results.is_empty() {
            let mut report = report(&results, &targets)?;
            if let Err(error) = &outcome {
                report.blocks.insert(0, format!("**The run is incomplete: {error:#}.**"));
            }
            report.write(&self.setup, &targets)?;
        }
        outcome
    }

    fn measure_all(&self, targets: &[Target], results: &mut Vec<Costs>) -> Result<()> {
        for partitions in ascending(&self.counts) {
            for target in targets {
                results.push(self.measure(target, partitions)?);
                report(results, targets)?.save(&self.setup, targets)?;
            }
        }
        Ok(())
    }

    fn measure(&self, target: &Target, partitions: usize) -> Result<Costs> {
        let say = |step: &str| progress(format!("{}, {} partitions: {step}", target.name, with_commas(partitions)));
        say("creating");
        let cluster = Cluster::start(&self.setup, target, NODES, &format!("partitions-{partitions}"), "")?;
        let empty_bytes = cluster.memory_bytes()? as f64;
        let mut topics = Vec::new();
        let creation_seconds = timed(|| create(&cluster, "many", partitions).map(|created| topics = created))?;
        let idle_time = Duration::from_secs(self.idle);
        let idle_percent_of_core = idle_cpu(slice::from_ref(&cluster), idle_time)?[0];
        let bytes = cluster.memory_bytes()? as f64;

        let victim = admin_beside(&cluster, cluster.admin().active_controller()?).node;
        say(&format!("killing node {victim}"));
        let failover_seconds = fail_over(&cluster, victim, &topics)?;
        // The node's own metadata is out of date when it starts, so another node is asked.
        let admin = admin_beside(&cluster, victim);
        say(&format!("restarting node {victim}"));
        let restart_seconds = timed(|| {
            cluster.start_node(victim)?;
            topics.iter().try_for_each(|topic| admin.wait_until_in_sync(topic))
        })?;

        waiting::sleep(SETTLING_TIME_MAX.min(idle_time / 6))?;
        let controller = admin.active_controller()?;
        say(&format!("killing node {controller}, the active controller"));
        let controller_failover_seconds = fail_over(&cluster, controller, &topics)?;
        say("deleting the data");
        cluster.stop()?;
        Ok(Costs {
            target: target.name.clone(),
            partitions,
            idle_percent_of_core,
            memory_mb_per_node: bytes / NODES as f64 / 1e6,
            memory_kb_per_replica: (bytes - empty_bytes) / (NODES * partitions) as f64 / 1e3,
            creation_seconds,
            restart_seconds,
            failover_seconds,
            controller_failover_seconds,
        })
    }
}

fn report<'a>(results: &'a [Costs], targets: &[Target]) -> Result<Report<&'a [Costs]>> {
    let counts: BTreeSet<usize> = results.iter().map(|costs| costs.partitions).collect();
    let position = |partitions: usize| (partitions as f64).log10();
    let mut rows = Vec::new();
    let mut panels = Vec::new();
    for (title, figure) in FIGURES {
        let mut curves = Vec::new();
        for (series, target) in targets.iter().enumerate() {
            let own = || results.iter().filter(|costs| costs.target == target.name);
            let mut row = vec![title.to_owned(), target.name.clone()];
            row.extend(own().map(|costs| rounded(figure(costs))));
            row.resize(2 + counts.len(), String::new());
            rows.push(row);
            curves.push(Curve { series, points: own().map(|it| (position(it.partitions), figure(it))).collect() });
        }
        let ticks = counts.iter().map(|count| (position(*count), with_commas(*count))).collect();
        panels.push(Panel { title: title.into(), plot: Plot::Curves { ticks, curves } });
    }
    let columns: Vec<String> = counts.iter().map(|count| with_commas(*count)).collect();
    let headings: Vec<&str> = ["Partitions", "Target"].into_iter().chain(columns.iter().map(String::as_str)).collect();
    let chart = Chart {
        title: "The cost of partitions".into(),
        subtitle: format!("Three nodes and three replicas on {}. One run for each point.", usage::machine()?),
        series: targets.iter().map(|target| target.name.clone()).collect(),
        sections: vec![Section { heading: "By the number of partitions, on a logarithmic axis".into(), panels }],
    };
    Ok(Report { name: "partitions", blocks: vec![table(&headings, 2, &rows), METHOD.into()], chart, results })
}
