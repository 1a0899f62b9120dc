//! `soak`: runs the same round of clients and a kill over and over on three nodes. It fails if a client finds a record
//! lost, if a node exits by itself, or if a node's use of a resource keeps growing.
//!
//! Node 1 is never killed, because a restart would hide its leaks. The others are killed in turn, and show what
//! accumulates across restarts.

mod clients;
mod curves;

use crate::{
    admin::Admin,
    cluster::{Cluster, NodeId},
    report::Report,
    target::SetupArgs,
    waiting::{self, join, progress},
};
use anyhow::{Context, Result, bail};
use clients::{Clients, Totals};
use curves::{Sample, Trend};
use serde::Serialize;
use std::{
    slice,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

/// The time for which the clients of a round write.
const ROUND: Duration = Duration::from_secs(20);
const DOWNTIME: Duration = Duration::from_secs(3);
/// Once elected, node 1 would stay the active controller, and no kill would hit one. At this interval of rounds it is
/// therefore paused for long enough to lose that role.
const PAUSE_ROUNDS: u64 = 4;
const PAUSE: Duration = Duration::from_secs(2);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// What Kafka's defaults keep for days expires within a minute, so that a node reaches a steady state.
const SETTINGS: &str = "\
log.roll.ms=10000
log.retention.check.interval.ms=2000
log.segment.delete.delay.ms=1000
log.stray.retention.ms=30000
log.cleaner.backoff.ms=2000
log.cleaner.delete.retention.ms=30000
producer.id.expiration.ms=60000
transactional.id.expiration.ms=60000
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
metadata.log.max.record.bytes.between.snapshots=65536
leader.imbalance.check.interval.seconds=5
group.initial.rebalance.delay.ms=0
gregor.http.listener={http}";

/// The options of `soak`.
#[derive(clap::Args)]
pub struct SoakArgs {
    #[command(flatten)]
    setup: SetupArgs,
    /// How long to run
    #[arg(long, default_value_t = 45, value_parser = clap::value_parser!(u64).range(3..=1_000_000))]
    minutes: u64,
    /// Records per second of each of the three workloads
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u64).range(10..=100_000))]
    rate: u64,
}

/// Everything that a soak has found.
#[derive(Default, Serialize)]
struct SoakResults {
    /// The reasons why the soak has failed.
    failures: Vec<String>,
    rounds: u64,
    /// Each round kills a node. This many of them were the active controller.
    controller_kills: u64,
    totals: Totals,
    trends: Vec<Trend>,
    samples: Vec<Sample>,
}

impl SoakArgs {
    /// Runs the soak and writes the report. If it fails, the nodes' data is kept.
    pub fn run(&self) -> Result<()> {
        let target = self.setup.target("gregor")?;
        let cluster = Cluster::start(&self.setup, &target, 3, "soak", SETTINGS)?;
        // Without it, there would be no samples, and so no curve that could fail.
        cluster
            .metric(1, curves::HEAP_METRIC)
            .context("cannot read the size of the heap, which needs a gregor after 0.1.0 and glibc 2.33 or later")?;
        let clients = Clients::new(&cluster, self.rate)?;
        let mut results = SoakResults::default();
        let is_done = AtomicBool::new(false);
        let started_at = Instant::now();
        let (outcome, samples) = thread::scope(|scope| {
            let sampler = scope.spawn(|| {
                let mut samples = Vec::new();
                while waiting::sleep(SAMPLE_INTERVAL).is_ok() && !is_done.load(Ordering::Relaxed) {
                    samples.extend(cluster.ids().filter_map(|id| Sample::take(&cluster, id, started_at)));
                }
                samples
            });
            let outcome = self.run_rounds(&cluster, &clients, &mut results);
            is_done.store(true, Ordering::Relaxed);
            (outcome, join(sampler))
        });
        let was_interrupted = waiting::check_interrupted().is_err();
        results.samples = samples;
        results.totals = clients.totals();
        results.trends = curves::trends(&results.samples);
        match outcome {
            Ok(()) => results.failures.extend(results.trends.iter().filter_map(Trend::failure)),
            Err(_) if was_interrupted => results.failures.push("interrupted".into()),
            Err(error) => results.failures.push(format!("{error:#}")),
        }
        let has_passed = results.failures.is_empty();
        report(results, started_at.elapsed()).write(&self.setup, slice::from_ref(&target))?;
        waiting::check_interrupted()?;
        if !has_passed {
            bail!("the soak failed: the nodes' data is in {}", cluster.keep_data().display());
        }
        cluster.stop()
    }

    fn run_rounds(&self, cluster: &Cluster, clients: &Clients<'_>, results: &mut SoakResults) -> Result<()> {
        let started_at = Instant::now();
        while started_at.elapsed() < Duration::from_secs(60 * self.minutes) {
            let round = results.rounds + 1;
            let victim = 2 + (round % 2) as NodeId;
            let (checked, killed) = thread::scope(|scope| {
                let checks = scope.spawn(|| clients.run_round(round));
                let killed = kill_and_restart(cluster, victim, round);
                (join(checks), killed)
            });
            // A node that has exited explains the errors of the clients.
            cluster.check_running()?;
            checked.with_context(|| format!("round {round}"))?;
            let was_controller = killed?;
            clients.wait_until_in_sync()?;
            results.rounds = round;
            results.controller_kills += u64::from(was_controller);
            let role = if was_controller { ", the active controller" } else { "" };
            progress(format!("round {round}: killed node {victim}{role}; nothing is lost"));
        }
        clients.check_compaction_ran()
    }
}

/// Kills a node at a time that differs from round to round, and restarts it. Returns whether it was the active
/// controller.
fn kill_and_restart(cluster: &Cluster, victim: NodeId, round: u64) -> Result<bool> {
    waiting::sleep(ROUND.mul_f64(0.25 + 0.05 * (round % 7) as f64))?;
    let admin = Admin { cluster, node: victim };
    if round % PAUSE_ROUNDS == 1 && admin.active_controller()? == 1 {
        cluster.pause_node(1, PAUSE)?;
    }
    let was_controller = admin.active_controller()? == victim;
    cluster.kill_node(victim)?;
    waiting::sleep(DOWNTIME)?;
    cluster.start_node(victim)?;
    Ok(was_controller)
}

fn report(results: SoakResults, length: Duration) -> Report<SoakResults> {
    let verdict = match &results.failures[..] {
        [] => "**PASSED**: nothing is lost, and no curve exceeds its limit.".to_owned(),
        failures => format!("**FAILED**\n\n- {}", failures.join("\n- ")),
    };
    let work = format!(
        "**{} rounds in {:.1} minutes**, each with a kill, {} of them of the active controller. {}",
        results.rounds,
        length.as_secs_f64() / 60.0,
        results.controller_kills,
        results.totals
    );
    let title = format!("Soak test: {}", if results.failures.is_empty() { "passed" } else { "failed" });
    let chart = curves::chart(title, &results.samples, &results.trends);
    let blocks = vec![work, curves::trend_table(&results.trends), curves::criterion(), verdict];
    Report { name: "soak", blocks, chart, results }
}
