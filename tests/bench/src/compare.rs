//! `compare`: measures the targets side by side. All of them run at the same time, and each round of a case loads one
//! after the other, so that the ratios within a round hold on a machine whose speed varies.

mod cases;
mod summary;
mod warm_up;

use crate::{
    cluster::Cluster,
    partitions, share,
    statistics::{rounded, with_commas},
    target::{Program, SetupArgs, Target, parse_scale},
    waiting::progress,
};
use anyhow::{Result, bail};
use cases::{CASES, Case, Measurement};
use clap::builder::{PossibleValue, PossibleValuesParser};
use serde::Serialize;
use std::{num::NonZeroUsize, time::Duration};
use warm_up::WarmUp;

/// The name of the case without a load.
const IDLE: &str = "idle";
/// Deleted topics must leave the disk before the next measurement. Kafka would keep them for a minute.
const SETTINGS: &str = "log.segment.delete.delay.ms=250\nlog.initial.task.delay.ms=0";

/// The options of `compare`.
#[derive(clap::Args)]
pub struct CompareArgs {
    #[command(flatten)]
    setup: SetupArgs,
    /// What to measure: ideal, kafka, gregor, jbod (gregor with two log directories), or NAME=FILE for another build
    /// of gregor; ratios are to the first
    #[arg(long, value_name = "TARGET,..", value_delimiter = ',', default_value = "ideal,kafka,gregor")]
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
}

/// The CPU usage of a node without clients.
#[derive(Serialize)]
struct IdleResult {
    partitions: usize,
    target: String,
    percent_of_core: f64,
}

impl CompareArgs {
    /// Runs the cases and writes the report. After an error, the report has the cases that were completed.
    pub fn run(&self) -> Result<()> {
        let targets = self.setup.targets(&self.targets)?;
        let mut comparison = Comparison::default();
        // Share groups get their own node, because their internal topics would distort the idle case.
        let kinds = [(1, false), (1, true), (3, false)];
        let outcome = kinds.into_iter().try_for_each(|kind| self.run_on(kind, &targets, &mut comparison));
        if comparison.loads.is_empty() && comparison.idle.is_empty() {
            outcome?;
            bail!("nothing to measure: ideal has only one node, no groups and no idle case, so add another target");
        }
        summary::report(comparison, &targets, self.rounds)?.write(&self.setup, &targets)?;
        outcome
    }

    fn is_selected(&self, case: &str) -> bool {
        self.cases.is_empty() || self.cases.iter().any(|name| name == case)
    }

    /// Runs the cases for one size of cluster, either those with a share group or the others.
    fn run_on(&self, (nodes, is_shared): (usize, bool), targets: &[Target], comparison: &mut Comparison) -> Result<()> {
        let cases = CASES.iter().filter(|it| it.nodes == nodes && it.is_shared() == is_shared);
        let cases: Vec<&Case> = cases.filter(|it| self.is_selected(it.name)).collect();
        let is_plain = nodes == 1 && !is_shared;
        let has_idle = is_plain && self.is_selected(IDLE);
        if cases.is_empty() && !has_idle {
            return Ok(());
        }
        let (purpose, settings) = match is_shared {
            true => ("compare-share".to_owned(), format!("{SETTINGS}\n{}", share::SETTINGS)),
            false => (format!("compare-{nodes}"), SETTINGS.to_owned()),
        };
        let mut clusters = Vec::new();
        for target in targets.iter().filter(|target| is_plain || target.program != Program::Ideal) {
            progress(format!("starting {} with {}", target.name, summary::nodes_text(nodes)));
            let cluster = Cluster::start(&self.setup, target, nodes, &purpose, &settings)?;
            if !cases.is_empty() {
                let limit = Duration::from_secs(self.warm_up);
                comparison.warm_ups.extend(warm_up::run(&cluster, &cases, self.scale, limit)?);
            }
            clusters.push(cluster);
        }
        for case in cases {
            comparison.loads.extend(self.measure_load(case, &clusters)?);
        }
        clusters.retain(|cluster| cluster.target.program != Program::Ideal);
        if has_idle && !clusters.is_empty() {
            comparison.idle = self.measure_idle(&clusters)?;
        }
        Ok(())
    }

    fn measure_load(&self, case: &Case, clusters: &[Cluster]) -> Result<Vec<LoadResult>> {
        let new = |it: &Cluster| LoadResult { case: case.name, target: it.target.name.clone(), rounds: Vec::new() };
        let mut results: Vec<LoadResult> = clusters.iter().map(new).collect();
        for round in 0..usize::from(self.rounds) {
            // Each round starts with another target, so that none always follows the same one.
            for index in (0..clusters.len()).map(|turn| (round + turn) % clusters.len()) {
                results[index].rounds.push(case.measure(&clusters[index], self.scale)?);
            }
            let rate = |it: &LoadResult| format!("{} {}", it.target, rounded(it.rounds[round].records_per_second));
            let rates = results.iter().map(rate).collect::<Vec<_>>().join("  ");
            progress(format!("{} {}/{}: records per second: {rates}", case.name, round + 1, self.rounds));
        }
        Ok(results)
    }

    fn measure_idle(&self, clusters: &[Cluster]) -> Result<Vec<IdleResult>> {
        let mut results = Vec::new();
        let mut existing = 0;
        for partitions in partitions::ascending(&self.idle_partitions) {
            progress(format!("{IDLE}: growing to {} partitions", with_commas(partitions)));
            for cluster in clusters {
                partitions::create(cluster, &format!("{IDLE}-{partitions}"), partitions - existing)?;
            }
            existing = partitions;
            for (cluster, percent_of_core) in clusters.iter().zip(partitions::idle_cpu(clusters, self.scale)?) {
                results.push(IdleResult { partitions, target: cluster.target.name.clone(), percent_of_core });
            }
        }
        Ok(results)
    }
}
