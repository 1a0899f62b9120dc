//! The tables and the chart of a comparison.

use super::{
    Comparison, LoadResult,
    cases::{CASES, Measurement},
    warm_up::{self, WarmUp},
};
use crate::{
    chart::{Chart, Panel, Plot, Section},
    report::{Report, table},
    statistics::{median, quantile, rounded, with_commas},
    target::Target,
    usage,
};
use anyhow::Result;

const DURABILITY: &str = "No target syncs to disk before it acknowledges. An acknowledged record is in the page cache \
    of the node (one node, acks=1), or of every node in the ISR (three nodes, acks=all, min.insync.replicas=2).";
/// The number of cores that other work may use before the report warns of it.
const OTHER_CORES_MAX: f64 = 0.25;

type Figure = fn(&Measurement) -> f64;
const RATE: Figure = |round| round.records_per_second;
const CPU: Figure = |round| round.cpu_us_per_record;
const CPU_RATE: Figure = |round| 1e6 / round.cpu_us_per_record;
const P50: Figure = |round| round.p50_ms;
const P99: Figure = |round| round.p99_ms;

/// Returns the size of a cluster in words.
pub fn nodes_text(nodes: usize) -> String {
    if nodes == 1 { "1 node".into() } else { format!("{nodes} nodes") }
}

impl LoadResult {
    fn median(&self, figure: Figure) -> f64 {
        median(self.rounds.iter().map(figure))
    }

    /// Returns the median, the lowest and the highest of the ratios to `baseline` in the same round.
    fn ratio(&self, baseline: &Self, figure: Figure) -> String {
        if self.target == baseline.target {
            return String::new();
        }
        let ratios = || self.rounds.iter().zip(&baseline.rounds).map(|(own, other)| figure(own) / figure(other));
        let [middle, lowest, highest] = [0.5, 0.0, 1.0].map(|share| quantile(ratios(), share));
        format!("{middle:.2} ({lowest:.2}-{highest:.2})")
    }
}

/// Summarizes a comparison.
pub fn report(comparison: Comparison, targets: &[Target], rounds: u16) -> Result<Report<Comparison>> {
    let mut blocks = Vec::new();
    if !comparison.loads.is_empty() {
        blocks.push(load_table(&comparison));
        blocks.push(format!(
            "Each figure is the median of {rounds} rounds. A ratio is to the case's first target in the same round, \
             with its lowest and highest value. CPU is the time of all nodes per record. Latency is that of a request."
        ));
        blocks.push(DURABILITY.into());
    }
    if !comparison.idle.is_empty() {
        let rows = comparison.idle.iter();
        let rows = rows.map(|it| vec![with_commas(it.partitions), it.target.clone(), rounded(it.percent_of_core)]);
        blocks.push(table(&["Partitions of an idle node", "Target", "% of a core"], 2, &rows.collect::<Vec<_>>()));
    }
    if !comparison.warm_ups.is_empty() {
        let outcomes: Vec<String> = comparison.warm_ups.iter().map(describe_warm_up).collect();
        blocks.push(format!("{} {}", outcomes.join(" "), warm_up::criterion()));
    }
    let all_rounds = || comparison.loads.iter().flat_map(|result| &result.rounds);
    let other_cores =
        all_rounds().map(|it| it.other_cpu_seconds).sum::<f64>() / all_rounds().map(|it| it.seconds).sum::<f64>();
    let mut subtitle = format!("Medians of {rounds} rounds on {}. No fsync before a response.", usage::machine()?);
    if other_cores > OTHER_CORES_MAX {
        blocks
            .push(format!("**Other work used {other_cores:.1} cores during the measurements, which distorts them.**"));
        subtitle += " The machine was busy.";
    }
    if comparison.warm_ups.iter().any(|warm_up| !warm_up.is_level) {
        subtitle += " Kafka was not warm.";
    }
    let series: Vec<String> = targets.iter().map(|target| target.name.clone()).collect();
    let sections = sections(&comparison, &series);
    let chart = Chart { title: "Throughput, CPU time and latency".into(), subtitle, series, sections };
    Ok(Report { name: "compare", blocks, chart, results: comparison })
}

fn describe_warm_up(warm_up: &WarmUp) -> String {
    let target = &warm_up.target;
    let nodes = nodes_text(warm_up.nodes);
    let seconds = warm_up.seconds;
    let nodes = nodes + if warm_up.is_shared { " and a share group" } else { "" };
    if warm_up.is_level {
        format!("The rate of {target} with {nodes} was level after a warm-up of {seconds} s.")
    } else {
        format!("**The rate of {target} with {nodes} was not level after {seconds} s: raise `--warm-up`.**")
    }
}

fn load_table(comparison: &Comparison) -> String {
    let mut rows = Vec::new();
    for results in comparison.loads.chunk_by(|one, next| one.case == next.case) {
        let baseline = &results[0];
        rows.extend(results.iter().map(|result| {
            vec![
                result.case.to_owned(),
                result.target.clone(),
                rounded(result.median(RATE)),
                result.ratio(baseline, RATE),
                rounded(result.median(CPU)),
                result.ratio(baseline, CPU),
                rounded(result.median(CPU_RATE)),
                rounded(result.median(P50)),
                rounded(result.median(P99)),
                result.ratio(baseline, P99),
            ]
        }));
    }
    table(
        &["Case", "Target", "Records/s", "Ratio", "CPU, µs", "Ratio", "Records/CPU s", "p50, ms", "p99, ms", "Ratio"],
        2,
        &rows,
    )
}

fn sections(comparison: &Comparison, series: &[String]) -> Vec<Section> {
    let index = |target: &str| series.iter().position(|name| name == target).expect("a result is of a target");
    let mut sections = Vec::new();
    for case in CASES.iter().filter(|case| comparison.loads.iter().any(|result| result.case == case.name)) {
        let panel = |(title, figure): (&str, Figure)| {
            let results = comparison.loads.iter().filter(|result| result.case == case.name);
            let bars = results.map(|result| (index(&result.target), result.median(figure)));
            Panel { title: title.into(), plot: Plot::Bars(bars.collect()) }
        };
        let figures = [
            ("Records per second (more is better)", RATE),
            ("CPU µs per record (less is better)", CPU),
            ("p99 of a request, ms (less is better)", P99),
        ];
        sections.push(Section { heading: case.title.into(), panels: figures.map(panel).into() });
    }
    if !comparison.idle.is_empty() {
        let panels = comparison.idle.chunk_by(|one, next| one.partitions == next.partitions).map(|results| Panel {
            title: format!("Partitions: {}", with_commas(results[0].partitions)),
            plot: Plot::Bars(results.iter().map(|it| (index(&it.target), it.percent_of_core)).collect()),
        });
        sections.push(Section { heading: "Idle node, % of a core (less is better)".into(), panels: panels.collect() });
    }
    sections
}
