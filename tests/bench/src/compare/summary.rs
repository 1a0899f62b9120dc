//! The tables and the chart of a comparison. A table has a row for each case and a column for each target.

use super::{
    Comparison, LoadResult,
    cases::{CASES, Case, Load},
    measurement::{self, Measurement},
    warm_up::{self, WarmUp},
};
use crate::{
    chart::{Chart, Panel, Plot, Section},
    counters::Counts,
    production,
    report::{Report, table},
    statistics::{median, quantile, rounded, with_commas},
    target::{Program, Target},
    usage,
};
use anyhow::Result;

const LATENCY_NOTE: &str = "Under the production load, latency lasts from when a record was due until a consumer has \
    it, and includes up to 10 ms in the producer's batch. Elsewhere it is that of a request to a saturated broker.";
const COUNTS_NOTE: &str = "These are the counts of all nodes for 1,000 records, from a run that was not timed.";
/// The number of cores that other work may use before the report warns of it. That includes the targets that wait for
/// their turn.
const OTHER_CORES_MAX: f64 = 0.25;
/// The share of a fixed rate below which a target has not kept up.
const RATE_SHARE_MIN: f64 = 0.95;
/// The factor by which a target must be better to count as ahead.
const LEAD_MIN: f64 = 1.05;

/// A quantity that each round measures.
#[derive(Clone, Copy)]
struct Figure {
    name: &'static str,
    of: fn(&Measurement) -> f64,
    is_more_better: bool,
}

const RATE: Figure = Figure { name: "Records per second", of: |run| run.records_per_second, is_more_better: true };
const CPU: Figure = Figure { name: "CPU µs per record", of: |run| run.cpu_us_per_record, is_more_better: false };
const P50: Figure = Figure { name: "p50 in ms", of: |run| run.p50_ms, is_more_better: false };
const P99: Figure = Figure { name: "p99 in ms", of: |run| run.p99_ms, is_more_better: false };

/// Returns the figures by which a case is judged. A fixed rate is not one of them.
fn main_figures(case: &Case) -> [Figure; 3] {
    if case.load == Load::Production { [P50, CPU, P99] } else { [RATE, CPU, P99] }
}

/// Returns the size of a cluster in words.
pub fn nodes_text(nodes: usize) -> String {
    if nodes == 1 { "1 node".into() } else { format!("{nodes} nodes") }
}

/// A column of a table, with a cell for each of [`CASES`].
struct Column {
    heading: String,
    cells: Vec<Option<String>>,
}

impl Column {
    fn new(heading: String, cell: impl Fn(&Case) -> Option<String>) -> Self {
        Self { heading, cells: CASES.iter().map(cell).collect() }
    }
}

/// Returns a table without its empty rows and columns, unless all are empty.
fn case_table(title: &str, columns: impl IntoIterator<Item = Column>) -> Option<String> {
    let columns: Vec<Column> = columns.into_iter().filter(|column| column.cells.iter().any(Option::is_some)).collect();
    let mut headings = vec![title];
    headings.extend(columns.iter().map(|column| column.heading.as_str()));

    let mut rows = Vec::new();
    for (index, case) in CASES.iter().enumerate() {
        if columns.iter().any(|column| column.cells[index].is_some()) {
            let mut row = vec![case.title.to_owned()];
            row.extend(columns.iter().map(|column| column.cells[index].clone().unwrap_or_default()));
            rows.push(row);
        }
    }
    (!rows.is_empty()).then(|| table(&headings, 1, &rows))
}

/// Returns the tables under a heading and a note, unless there are none.
fn section(heading: &str, note: &str, tables: &[Option<String>]) -> Option<String> {
    let tables: Vec<&str> = tables.iter().filter_map(Option::as_deref).collect();
    (!tables.is_empty()).then(|| format!("## {heading}\n\n{note}\n\n{}", tables.join("\n\n")))
}

/// Summarizes a comparison, which may still be in progress.
pub fn report<'a>(comparison: &'a Comparison, targets: &[Target]) -> Result<Report<&'a Comparison>> {
    let summary = Summary { comparison, targets };
    let counts = [
        summary.count_table("System calls", |counts| Some(counts.system_calls)),
        summary.count_table("Context switches", |counts| Some(counts.context_switches)),
        summary.count_table("Replica fetches", |counts| counts.replica_fetches),
    ];
    let sections = [
        section("Throughput and CPU time", &summary.rounds_note(), &[summary.table(RATE), summary.table(CPU)]),
        section("Latency", LATENCY_NOTE, &[summary.table(P50), summary.table(P99)]),
        section("System calls, context switches and replica fetches", COUNTS_NOTE, &counts),
        section("An idle node", "Each figure is one measurement, in % of a core.", &[summary.idle_table()]),
        summary.warm_up_section(),
        summary.not_ahead_section(),
    ];

    let mut blocks: Vec<String> = summary.warnings().iter().map(|warning| format!("**{warning}.**")).collect();
    blocks.extend(sections.into_iter().flatten());
    Ok(Report { name: "compare", blocks, chart: summary.chart()?, results: comparison })
}

struct Summary<'a> {
    comparison: &'a Comparison,
    targets: &'a [Target],
}

impl Summary<'_> {
    fn result(&self, case: &Case, target: &Target) -> Option<&LoadResult> {
        self.comparison.loads.iter().find(|result| result.case == case.name && result.target == target.name)
    }

    fn rounds(&self, case: &Case, target: &Target) -> Option<&[Measurement]> {
        self.result(case, target).map(|result| &result.rounds[..]).filter(|rounds| !rounds.is_empty())
    }

    fn median(&self, case: &Case, target: &Target, figure: Figure) -> Option<f64> {
        Some(median(self.rounds(case, target)?.iter().map(figure.of)))
    }

    /// Returns the ratio of each round.
    fn ratios(&self, case: &Case, target: &Target, baseline: &Target, figure: Figure) -> Option<Vec<f64>> {
        let pairs = self.rounds(case, target)?.iter().zip(self.rounds(case, baseline)?);
        Some(pairs.map(|(own, other)| (figure.of)(own) / (figure.of)(other)).collect())
    }

    fn first_gregor(&self) -> Option<&Target> {
        self.targets.iter().find(|target| matches!(target.program, Program::Gregor(_)))
    }

    fn kafka(&self) -> Option<&Target> {
        self.targets.iter().find(|target| target.program == Program::Kafka)
    }

    /// Returns each target that gets a ratio, with its baseline: the first build of gregor is compared with the other
    /// programs, and each further build with the first.
    fn pairs(&self) -> Vec<(&Target, &Target)> {
        let Some(gregor) = self.first_gregor() else { return Vec::new() };
        let others = self.targets.iter().filter(|other| other.name != gregor.name);
        let pairs = others.map(|other| match other.program {
            Program::Gregor(_) => (other, gregor),
            Program::Ideal | Program::Kafka => (gregor, other),
        });
        pairs.collect()
    }

    fn table(&self, figure: Figure) -> Option<String> {
        let mut columns = Vec::new();
        for target in self.targets {
            columns.push(Column::new(target.name.clone(), |case| self.median(case, target, figure).map(rounded)));
        }
        for (target, baseline) in self.pairs() {
            let heading = format!("{} / {}", target.name, baseline.name);
            columns.push(Column::new(heading, |case| Some(ratio_text(&self.ratios(case, target, baseline, figure)?))));
        }
        case_table(figure.name, columns)
    }

    fn count_table(&self, title: &str, count: fn(Counts) -> Option<f64>) -> Option<String> {
        let columns = self.targets.iter().map(|target| {
            Column::new(target.name.clone(), |case| {
                let per_record = count(self.result(case, target)?.counts_per_record?)?;
                Some(rounded(per_record * 1e3))
            })
        });
        case_table(title, columns)
    }

    /// Returns the idle usage at each number of partitions, by the index of the target.
    fn idle_usage(&self) -> Vec<(usize, Vec<(usize, f64)>)> {
        let mut by_partitions = Vec::new();
        for results in self.comparison.idle.chunk_by(|one, next| one.partitions == next.partitions) {
            let usage = self.targets.iter().enumerate().filter_map(|(index, target)| {
                let result = results.iter().find(|result| result.target == target.name)?;
                Some((index, result.percent_of_core))
            });
            by_partitions.push((results[0].partitions, usage.collect()));
        }
        by_partitions
    }

    fn idle_table(&self) -> Option<String> {
        let by_partitions = self.idle_usage();
        let (_, first_row) = by_partitions.first()?;
        let mut headings = vec!["Partitions"];
        headings.extend(first_row.iter().map(|(index, _)| self.targets[*index].name.as_str()));

        let mut rows = Vec::new();
        for (partitions, usage) in by_partitions {
            let mut row = vec![with_commas(partitions)];
            row.extend(usage.iter().map(|(_, percent)| rounded(*percent)));
            rows.push(row);
        }
        Some(table(&headings, 1, &rows))
    }

    fn rounds_note(&self) -> String {
        let counts = || self.comparison.loads.iter().map(|result| result.rounds.len()).filter(|count| *count > 0);
        let fewest = counts().min().unwrap_or(0);
        let most = counts().max().unwrap_or(0);
        let rounds = match most {
            1 => "one round".to_owned(),
            _ if fewest == most => format!("{most} rounds"),
            _ => format!("{fewest} to {most} rounds"),
        };
        format!(
            "Each figure is the median of {rounds}. A ratio compares two runs of the same round, and has its lowest \
             and highest value in brackets. CPU time is that of all nodes."
        )
    }

    fn warm_up_section(&self) -> Option<String> {
        let kafka = self.kafka()?;
        let outcomes: Vec<String> = self.comparison.warm_ups.iter().map(describe_warm_up).collect();
        let note = format!(
            "{} {}\n\nKafka's CPU time leaves out the JVM's compilers. Where they still ran, they took cores from the \
             broker, and a longer warm-up would improve its figures.",
            outcomes.join(" "),
            warm_up::criterion()
        );
        let compilers = Column::new("Cores for compiling".into(), |case| {
            Some(format!("{:.2}", measurement::compiler_cores(self.rounds(case, kafka)?)))
        });
        section("How warm Kafka was", &note, &[case_table("During the rounds", [compilers])])
    }

    fn not_ahead_section(&self) -> Option<String> {
        let gregor = self.first_gregor()?;
        let kafka = self.kafka()?;
        let mut compared = 0;
        let mut rows = Vec::new();
        for case in CASES {
            for figure in main_figures(case) {
                let Some(ratios) = self.ratios(case, gregor, kafka, figure) else { continue };
                let ratio = median(ratios.iter().copied());
                let lead = if figure.is_more_better { ratio } else { 1.0 / ratio };
                compared += 1;
                if lead < LEAD_MIN {
                    rows.push(vec![case.title.to_owned(), figure.name.to_owned(), ratio_text(&ratios)]);
                }
            }
        }

        let name = &gregor.name;
        let ahead = compared - rows.len();
        let mut text = format!(
            "## Where {name} is not ahead\n\nOf the chart's {compared} figures under load, {name} is better than Kafka \
             by a factor of at least {LEAD_MIN} in **{ahead}**."
        );
        if !rows.is_empty() {
            text += " These are the others:\n\n";
            text += &table(&["Case", "Figure", &format!("{name} / {}", kafka.name)], 2, &rows);
        }
        (compared > 0).then_some(text)
    }

    fn other_cores(&self) -> f64 {
        let runs = || self.comparison.loads.iter().flat_map(|result| &result.rounds);
        runs().map(|run| run.other_cpu_seconds).sum::<f64>() / runs().map(|run| run.seconds).sum::<f64>()
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = self.comparison.failures.0.clone();
        if !self.comparison.is_finished {
            warnings.push("The run is incomplete".into());
        }
        if let Some(error) = &self.comparison.counting_error {
            warnings.push(format!("Counting system calls needs `ss`, `perf` and the right to trace: {error}"));
        }
        let rate_min = production::RECORDS_PER_SECOND as f64 * RATE_SHARE_MIN;
        for case in CASES.iter().filter(|case| case.load == Load::Production) {
            for target in self.targets {
                if self.median(case, target, RATE).is_some_and(|rate| rate < rate_min) {
                    warnings.push(format!("{} did not keep up with the production load", target.name));
                }
            }
        }
        let other_cores = self.other_cores();
        if other_cores > OTHER_CORES_MAX {
            warnings.push(format!("Other work used {other_cores:.1} cores during the rounds, which distorts them"));
        }
        warnings
    }

    fn panel(&self, case: &Case, figure: Figure) -> Panel {
        let bar = |(index, target)| Some((index, self.median(case, target, figure)?));
        let bars = self.targets.iter().enumerate().filter_map(bar).collect();
        let better = if figure.is_more_better { "more" } else { "less" };
        Panel { title: format!("{} ({better} is better)", figure.name), plot: Plot::Bars(bars) }
    }

    fn chart(&self) -> Result<Chart> {
        let mut subtitle = format!("Medians on {}.", usage::machine()?);
        if self.other_cores() > OTHER_CORES_MAX {
            subtitle += " The machine was busy.";
        }
        if self.comparison.warm_ups.iter().any(|warm_up| !warm_up.is_level) {
            subtitle += " Kafka was not fully warm.";
        }

        let mut sections = Vec::new();
        for case in CASES {
            if self.targets.iter().any(|target| self.rounds(case, target).is_some()) {
                let panels = main_figures(case).map(|figure| self.panel(case, figure));
                sections.push(Section { heading: case.title.into(), panels: panels.into() });
            }
        }
        let mut panels = Vec::new();
        for (partitions, usage) in self.idle_usage() {
            panels.push(Panel { title: format!("Partitions: {}", with_commas(partitions)), plot: Plot::Bars(usage) });
        }
        if !panels.is_empty() {
            sections.push(Section { heading: "Idle node, % of a core (less is better)".into(), panels });
        }

        let series = self.targets.iter().map(|target| target.name.clone()).collect();
        Ok(Chart { title: "Throughput, CPU time and latency".into(), subtitle, series, sections })
    }
}

fn ratio_text(ratios: &[f64]) -> String {
    let [middle, lowest, highest] = [0.5, 0.0, 1.0].map(|share| quantile(ratios.iter().copied(), share));
    format!("{middle:.2} ({lowest:.2}-{highest:.2})")
}

fn describe_warm_up(warm_up: &WarmUp) -> String {
    let nodes = nodes_text(warm_up.nodes);
    let WarmUp { target, seconds, .. } = warm_up;
    if warm_up.is_level {
        format!("With {nodes}, the rate of `{target}` was level after a warm-up of {seconds} s.")
    } else {
        format!("**With {nodes}, the rate of `{target}` was not level after a warm-up of {seconds} s.**")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn markdown(comparison: &Comparison) -> String {
        let targets = [("kafka", Program::Kafka), ("gregor", Program::Gregor("gregor".into()))]
            .map(|(name, program)| Target { name: name.into(), version: String::new(), program, log_directories: 1 });
        report(comparison, &targets).unwrap().blocks.join("\n")
    }

    fn run(records_per_second: f64, cpu_us_per_record: f64, p99_ms: f64) -> Measurement {
        Measurement { records_per_second, cpu_us_per_record, p99_ms, ..Measurement::default() }
    }

    #[test]
    fn report_lists_figures_that_are_worse_or_tied() {
        let mut comparison = Comparison::default();
        comparison.add(&CASES[1], "kafka", run(100.0, 1.0, 1.0));
        comparison.add(&CASES[1], "gregor", run(102.0, 2.0, 0.5));

        let markdown = markdown(&comparison);
        let (_, not_ahead) = markdown.split_once("is not ahead").unwrap();
        assert_eq!([RATE, CPU, P99].map(|figure| not_ahead.contains(figure.name)), [true, true, false]);
    }

    #[test]
    fn counted_run_is_not_timed() {
        let counts = Some(Counts { system_calls: 3.0, context_switches: 1.0, replica_fetches: None });
        let mut comparison = Comparison::default();
        comparison.add(&CASES[1], "gregor", Measurement { counts, ..run(1.0, 1.0, 1.0) });

        let markdown = markdown(&comparison);
        assert!(markdown.contains("3,000") && !markdown.contains(CPU.name), "{markdown}");
    }
}
