//! `growth`: measures a large group, transactions and compaction at several sizes, to show whether a cost grows faster
//! than its work. Each case has a new cluster of each target, which is warmed up and then runs the sizes in turn.

mod bystander;
mod compaction;
mod deployment;
mod summary;
mod transactions;

use crate::{
    cluster::Cluster,
    partitions::ascending,
    statistics::with_commas,
    target::{Program, SetupArgs, Target},
    usage,
    waiting::progress,
};
use anyhow::{Context, Result, ensure};
use clap::builder::{PossibleValue, PossibleValuesParser};
use serde::Serialize;
use std::{
    collections::BTreeMap,
    num::NonZeroUsize,
    time::{Duration, Instant},
};

const CASES: [&Case; 4] = [&deployment::CLASSIC, &deployment::CONSUMER, &transactions::CASE, &compaction::CASE];

/// The options of `growth`.
#[derive(clap::Args)]
pub struct GrowthArgs {
    #[command(flatten)]
    setup: SetupArgs,
    /// What to measure: kafka, gregor, or NAME=FILE for another build of gregor
    #[arg(long, value_name = "TARGET,..", value_delimiter = ',', default_value = "kafka,gregor")]
    targets: Vec<String>,
    /// The cases to run (default: all)
    #[arg(long, value_name = "CASE,..", value_delimiter = ',', value_parser = case_names())]
    cases: Vec<String>,
    /// The sizes of the deployments: the numbers of members
    #[arg(long, value_name = "COUNT,..", value_delimiter = ',', default_value = "10,100,1000")]
    members: Vec<NonZeroUsize>,
    /// The sizes of the transactions case: the numbers of producers
    #[arg(long, value_name = "COUNT,..", value_delimiter = ',', default_value = "1,10,100")]
    producers: Vec<NonZeroUsize>,
    /// The sizes of the compaction case: the numbers of keys
    #[arg(long, value_name = "COUNT,..", value_delimiter = ',', default_value = "250000,1000000,4000000")]
    keys: Vec<NonZeroUsize>,
    /// The time for which the producers of the transactions case run
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=3600))]
    duration: u64,
    /// The time for which Kafka repeats each case before it is measured; with 0, no target is warmed up
    #[arg(long, value_name = "SECONDS", default_value_t = 120)]
    warm_up: u64,
}

fn case_names() -> PossibleValuesParser {
    PossibleValuesParser::new(CASES.map(|case| PossibleValue::new(case.name).help(case.title)))
}

/// A benchmark that has a size.
struct Case {
    name: &'static str,
    title: &'static str,
    /// What the size counts, as the heading of a table.
    unit: &'static str,
    /// The paragraph of the report that defines the figures.
    method: &'static str,
    nodes: usize,
    /// Lines of properties, for every target.
    settings: &'static [&'static str],
    sizes: fn(&GrowthArgs) -> &[NonZeroUsize],
    /// Runs the load, and fails if its result is wrong.
    run: fn(&Trial<'_>) -> Result<Figures>,
}

/// Values with their titles, in the order of the report.
type Figures = Vec<(&'static str, f64)>;

/// One run of a case.
struct Trial<'a> {
    cluster: &'a Cluster,
    /// A name for topics and groups, which no other trial on the cluster has.
    name: String,
    size: usize,
    /// The length of a load that does not end by itself.
    duration: Duration,
    is_warm_up: bool,
}

/// The time that some work has taken.
struct Cost {
    seconds: f64,
    /// The CPU time of all nodes, without that of the JVM's compilers.
    cpu_seconds: f64,
}

impl Trial<'_> {
    /// Returns the result of some work, and its cost.
    fn measure<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<(T, Cost)> {
        let cpu_before = self.cluster.cpu_seconds_without_compilers()?;
        let started_at = Instant::now();
        let result = work()?;
        let seconds = started_at.elapsed().as_secs_f64();
        let cpu_seconds = self.cluster.cpu_seconds_without_compilers()? - cpu_before;
        Ok((result, Cost { seconds, cpu_seconds }))
    }
}

/// The results of one case at one size on one target.
#[derive(Serialize)]
struct Point {
    case: &'static str,
    target: String,
    size: usize,
    #[serde(serialize_with = "serialize_by_title")]
    figures: Figures,
    /// The cores that the JVM's compilers have used on average. A warm JVM needs next to none.
    compiler_cores: f64,
}

fn serialize_by_title<S: serde::Serializer>(figures: &Figures, serializer: S) -> Result<S::Ok, S::Error> {
    figures.iter().copied().collect::<BTreeMap<_, _>>().serialize(serializer)
}

impl GrowthArgs {
    /// Measures each case, and rewrites the report after each size. The first error ends the run.
    pub fn run(&self) -> Result<()> {
        let targets = self.setup.targets(&self.targets)?;
        ensure!(targets.iter().all(|it| it.program != Program::Ideal), "ideal runs none of these cases: leave it out");
        let mut points = Vec::new();
        let outcome = self.measure_all(&targets, &mut points);
        if !points.is_empty() {
            let mut report = summary::report(&points, &targets, self.warm_up)?;
            if let Err(error) = &outcome {
                report.blocks.insert(0, format!("**The run is incomplete: {error:#}.**"));
            }
            report.write(&self.setup, &targets)?;
        }
        outcome
    }

    fn measure_all(&self, targets: &[Target], points: &mut Vec<Point>) -> Result<()> {
        let is_selected = |case: &&Case| self.cases.is_empty() || self.cases.iter().any(|name| name == case.name);
        for case in CASES.into_iter().filter(is_selected) {
            let sizes: Vec<usize> = ascending((case.sizes)(self)).into_iter().collect();
            for target in targets {
                let failure = || format!("`{}` failed on {}", case.name, target.name);
                let cluster = Cluster::start(&self.setup, target, case.nodes, case.name, &case.settings.join("\n"))?;
                self.warm_up(case, &cluster, &sizes).with_context(failure)?;
                for size in &sizes {
                    points.push(self.measure(case, &cluster, *size).with_context(failure)?);
                    summary::report(points, targets, self.warm_up)?.save(&self.setup, targets)?;
                }
                cluster.stop()?;
            }
        }
        Ok(())
    }

    /// Runs the middle size: once on a native program, and on Kafka until the time is over.
    fn warm_up(&self, case: &Case, cluster: &Cluster, sizes: &[usize]) -> Result<()> {
        let size = sizes[(sizes.len() - 1) / 2];
        let deadline = Instant::now() + Duration::from_secs(self.warm_up);
        let passes_max = if cluster.target.program == Program::Kafka { usize::MAX } else { 1 };
        for pass in (1..=passes_max).take_while(|_| Instant::now() < deadline) {
            progress(format!("{}, {}: warming up, pass {pass}", cluster.target.name, case.name));
            let name = format!("warm-up-{pass}");
            (case.run)(&Trial { cluster, name, size, duration: Duration::from_secs(self.duration), is_warm_up: true })?;
        }
        Ok(())
    }

    fn measure(&self, case: &Case, cluster: &Cluster, size: usize) -> Result<Point> {
        let target = cluster.target.name.clone();
        progress(format!("{target}, {}: {} {}", case.name, with_commas(size), case.unit.to_lowercase()));
        let compilers = cluster.compiler_threads()?;
        let compiler_seconds_before = usage::thread_cpu_seconds(&compilers)?;
        let started_at = Instant::now();

        let name = format!("measured-{size}");
        let trial = Trial { cluster, name, size, duration: Duration::from_secs(self.duration), is_warm_up: false };
        let figures = (case.run)(&trial)?;

        let compiler_seconds = usage::thread_cpu_seconds(&compilers)? - compiler_seconds_before;
        let compiler_cores = compiler_seconds / started_at.elapsed().as_secs_f64();
        Ok(Point { case: case.name, target, size, figures, compiler_cores })
    }
}
