//! `compare`: measures the targets side by side. All of them run at the same time, and each round of a case loads one
//! after the other, so that the ratios within a round hold on a machine whose speed varies.

mod cases;
mod contender;
mod measurement;
mod summary;
mod warm_up;

use crate::{
    cluster::Cluster,
    counters::{self, Counts},
    partitions,
    statistics::{rounded, with_commas},
    target::{Program, SetupArgs, Target, parse_scale},
    waiting::progress,
};
use anyhow::{Result, ensure};
use cases::{CASES, Case};
use clap::builder::{PossibleValue, PossibleValuesParser};
use contender::{Contender, Failures};
use measurement::Measurement;
use serde::Serialize;
use std::{
    num::NonZeroUsize,
    time::{Duration, Instant},
};
use warm_up::WarmUp;

/// The name of the case without a load.
const IDLE: &str = "idle";
/// The length of the run that counts system calls, relative to one that is timed.
const COUNTED_SCALE: f64 = 0.5;
/// The share of a cluster's time that Kafka's warm-up may take under `--time-limit`.
const WARM_UP_SHARE: f64 = 0.5;

/// The options of `compare`.
#[derive(clap::Args)]
pub struct CompareArgs {
    #[command(flatten)]
    setup: SetupArgs,
    /// What to measure: gregor, kafka, kafka-flush (Kafka with flush.messages=1), unsynced (gregor without syncs), jbod
    /// (gregor with two log directories), ideal, or NAME=FILE for another build of gregor
    #[arg(
        long,
        value_name = "TARGET,..",
        value_delimiter = ',',
        default_value = "gregor,kafka,kafka-flush,unsynced,ideal"
    )]
    targets: Vec<String>,
    /// The cases to run (default: all)
    #[arg(long, value_name = "CASE,..", value_delimiter = ',', value_parser = case_names())]
    cases: Vec<String>,
    /// Measurements of each case on each target
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// Multiply the bytes and the time of each measurement by this
    #[arg(long, default_value_t = 1.0, value_parser = parse_scale)]
    scale: f64,
    /// The longest time to warm a Kafka cluster up
    #[arg(long, value_name = "SECONDS", default_value_t = 300)]
    warm_up: u64,
    /// Shorten the warm-up and leave out rounds, so that the cases other than idle take about this long
    #[arg(long, value_name = "SECONDS")]
    time_limit: Option<u32>,
    /// Leave out the run that counts system calls, context switches and replica fetches
    #[arg(long)]
    no_counts: bool,
    /// The time over which the CPU usage of an idle node is averaged
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=3600))]
    idle: u64,
    /// The numbers of partitions of the idle case
    #[arg(long, value_name = "COUNT,..", value_delimiter = ',', default_value = "1,10000")]
    idle_partitions: Vec<NonZeroUsize>,
}

fn case_names() -> PossibleValuesParser {
    let loads = CASES.iter().map(|case| PossibleValue::new(case.name).help(case.title));
    PossibleValuesParser::new(loads.chain([PossibleValue::new(IDLE).help("The CPU time of one node without clients")]))
}

/// Everything that `compare` has measured.
#[derive(Default, Serialize)]
struct Comparison {
    is_finished: bool,
    failures: Failures,
    /// Why this machine cannot count system calls, if so.
    counting_error: Option<String>,
    warm_ups: Vec<WarmUp>,
    loads: Vec<LoadResult>,
    idle: Vec<IdleResult>,
}

/// The rounds of one case on one target.
#[derive(Serialize)]
struct LoadResult {
    case: &'static str,
    target: String,
    rounds: Vec<Measurement>,
    counts_per_record: Option<Counts>,
}

/// The CPU usage of a node without clients.
#[derive(Serialize)]
struct IdleResult {
    partitions: usize,
    target: String,
    percent_of_core: f64,
}

impl Comparison {
    fn add(&mut self, case: &Case, target: &str, measurement: Measurement) {
        let known = self.loads.iter().position(|result| result.case == case.name && result.target == target);
        let index = known.unwrap_or(self.loads.len());
        if known.is_none() {
            let target = target.to_owned();
            self.loads.push(LoadResult { case: case.name, target, rounds: Vec::new(), counts_per_record: None });
        }

        match measurement.counts {
            Some(counts) => self.loads[index].counts_per_record = Some(counts),
            None => self.loads[index].rounds.push(measurement),
        }
    }
}

impl CompareArgs {
    /// Runs the cases, and rewrites the report after each. If one fails, the others run before this returns an error.
    pub fn run(&self) -> Result<()> {
        let targets = self.setup.targets(&self.targets)?;
        let mut sizes = vec![3, 1];
        sizes.retain(|nodes| targets.iter().any(|target| self.needs_cluster(target, *nodes)));
        ensure!(!sizes.is_empty(), "ideal runs none of these cases: add another target");

        let mut runner = Runner { args: self, targets: &targets, comparison: Comparison::default() };
        if !self.no_counts
            && let Err(error) = counters::check_available()
        {
            progress(format!("system calls will not be counted: {error:#}"));
            runner.comparison.counting_error = Some(format!("{error:#}"));
        }
        let outcome = runner.run(&sizes);

        let mut comparison = runner.comparison;
        comparison.is_finished = outcome.is_ok();
        summary::report(&comparison, &targets)?.write(&self.setup, &targets)?;
        ensure!(comparison.failures.0.is_empty(), "not everything was measured: the report lists the failures");
        outcome
    }

    fn is_selected(&self, case: &str) -> bool {
        self.cases.is_empty() || self.cases.iter().any(|name| name == case)
    }

    fn cases_of(&self, target: &Target, nodes: usize) -> Vec<&'static Case> {
        let selected = CASES.iter().filter(|case| self.is_selected(case.name));
        selected.filter(|case| case.nodes == nodes && case.runs_on(&target.program)).collect()
    }

    fn has_idle_case(&self, target: &Target, nodes: usize) -> bool {
        self.is_selected(IDLE) && nodes == 1 && target.program != Program::Ideal
    }

    fn needs_cluster(&self, target: &Target, nodes: usize) -> bool {
        self.has_idle_case(target, nodes) || !self.cases_of(target, nodes).is_empty()
    }
}

/// A comparison in progress.
struct Runner<'a> {
    args: &'a CompareArgs,
    targets: &'a [Target],
    comparison: Comparison,
}

impl<'a> Runner<'a> {
    /// Measures each size of cluster, in an equal share of the time that is left.
    fn run(&mut self, sizes: &[usize]) -> Result<()> {
        let started_at = Instant::now();
        let time_limit = Duration::from_secs(self.args.time_limit.unwrap_or(u32::MAX).into());
        for (done, nodes) in sizes.iter().enumerate() {
            let time_left = time_limit.saturating_sub(started_at.elapsed());
            self.run_size(*nodes, time_left / (sizes.len() - done) as u32)?;
        }
        Ok(())
    }

    fn run_size(&mut self, nodes: usize, time: Duration) -> Result<()> {
        let deadline = Instant::now() + time;
        let warm_up_limit = Duration::from_secs(self.args.warm_up).min(time.mul_f64(WARM_UP_SHARE));
        let mut contenders = self.start_warm(nodes, warm_up_limit)?;

        if !self.args.no_counts && self.comparison.counting_error.is_none() {
            self.run_round(&mut contenders, None)?;
        }
        for round in 1..=self.args.rounds {
            let started_at = Instant::now();
            self.run_round(&mut contenders, Some(round))?;
            // The rounds end as close to the deadline as they can.
            if Instant::now() + started_at.elapsed() / 2 > deadline {
                break;
            }
        }

        let mut idle_clusters = Vec::new();
        for Contender { cluster, .. } in contenders {
            if self.args.has_idle_case(&cluster.target, nodes) {
                idle_clusters.push(cluster);
            } else {
                cluster.stop()?;
            }
        }
        if !idle_clusters.is_empty()
            && let Err(error) = self.measure_idle(&idle_clusters)
        {
            self.comparison.failures.record("`idle`", &error)?;
        }
        idle_clusters.into_iter().try_for_each(Cluster::stop)
    }

    fn start_warm(&mut self, nodes: usize, warm_up_limit: Duration) -> Result<Vec<Contender<'a>>> {
        let args = self.args;
        let failures = &mut self.comparison.failures;
        let mut contenders = Vec::new();
        for target in self.targets.iter().filter(|target| args.needs_cluster(target, nodes)) {
            let cluster = format!("{} with {}", target.name, summary::nodes_text(nodes));
            progress(format!("starting {cluster}"));
            match Contender::start(&args.setup, target, nodes, args.cases_of(target, nodes)) {
                Ok(contender) => contenders.push(contender),
                Err(error) => failures.record(&format!("Starting {cluster}"), &error)?,
            }
        }

        for contender in &mut contenders {
            if let Some(warm_up) = warm_up::run(contender, args.scale, warm_up_limit, failures)? {
                self.comparison.warm_ups.push(warm_up);
            }
        }
        Ok(contenders)
    }

    /// Runs each case once on each target. The round without a number is the one that counts system calls.
    fn run_round(&mut self, contenders: &mut [Contender<'_>], number: Option<u16>) -> Result<()> {
        let is_counted = number.is_none();
        let scale = if is_counted { self.args.scale * COUNTED_SCALE } else { self.args.scale };
        let round = number.map_or("counting".to_owned(), |number| format!("round {number}"));
        // No target always follows the same one.
        contenders.reverse();

        for case in CASES {
            let mut figures = Vec::new();
            for contender in &mut *contenders {
                let Some(run) = contender.run(case, scale, is_counted, &mut self.comparison.failures)? else {
                    continue;
                };
                let target = &contender.cluster.target.name;
                let rate = rounded(run.records_per_second);
                figures.push(format!("{target} {rate}/s at {} µs", rounded(run.cpu_us_per_record)));
                self.comparison.add(case, target, run);
            }
            if !figures.is_empty() {
                figures.sort();
                progress(format!("{round}, {}: {}", case.name, figures.join(", ")));
                self.save()?;
            }
        }
        Ok(())
    }

    fn measure_idle(&mut self, clusters: &[Cluster]) -> Result<()> {
        let mut existing = 0;
        for partitions in partitions::ascending(&self.args.idle_partitions) {
            progress(format!("{IDLE}: growing to {} partitions", with_commas(partitions)));
            for cluster in clusters {
                partitions::create(cluster, &format!("{IDLE}-{partitions}"), partitions - existing)?;
            }
            existing = partitions;

            let percentages = partitions::idle_cpu(clusters, Duration::from_secs(self.args.idle))?;
            for (cluster, percent_of_core) in clusters.iter().zip(percentages) {
                let target = cluster.target.name.clone();
                self.comparison.idle.push(IdleResult { partitions, target, percent_of_core });
            }
            self.save()?;
        }
        Ok(())
    }

    fn save(&self) -> Result<()> {
        summary::report(&self.comparison, self.targets)?.save(&self.args.setup, self.targets).map(drop)
    }
}
