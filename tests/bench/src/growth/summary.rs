//! The report of `growth`: for each case, a table and a row of panels by size.

use super::{CASES, Case, Point};
use crate::{
    chart::{Chart, Curve, Panel, Plot, Section},
    report::{Report, table},
    statistics::{rounded, with_commas},
    target::Target,
    usage,
};
use anyhow::Result;
use std::collections::BTreeSet;

/// While the compilers use more cores than this, a JVM may still become faster.
const COMPILER_CORES_MAX: f64 = 0.1;

/// Returns the report of the cases that have a point.
pub fn report<'a>(points: &'a [Point], targets: &[Target], warm_up_seconds: u64) -> Result<Report<&'a [Point]>> {
    let mut blocks = vec![format!(
        "Each figure is from one run, whose result was verified. CPU time is that of all nodes, without the JVM's \
         compilers. Kafka's warm-up is {warm_up_seconds} s for each case."
    )];
    let mut sections = Vec::new();
    for case in CASES {
        let own: Vec<&Point> = points.iter().filter(|point| point.case == case.name).collect();
        if own.is_empty() {
            continue;
        }

        blocks.push(format!("## {}", case.title));
        blocks.push(case_table(case, &own, targets));
        blocks.extend(cold_warning(&own));
        blocks.push(case.method.into());
        sections.push(case_section(case, &own, targets));
    }

    let chart = Chart {
        title: "The cost of groups, transactions and compaction".into(),
        subtitle: format!("On {}. One run for each point, and sizes on a logarithmic axis.", usage::machine()?),
        series: targets.iter().map(|target| target.name.clone()).collect(),
        sections,
    };
    Ok(Report { name: "growth", blocks, chart, results: points })
}

fn sizes(points: &[&Point]) -> BTreeSet<usize> {
    points.iter().map(|point| point.size).collect()
}

/// Returns the sizes that a target has run, smallest first, each with the figure at an index.
fn values(points: &[&Point], target: &Target, figure: usize) -> Vec<(usize, f64)> {
    let own = points.iter().filter(|point| point.target == target.name);
    own.map(|point| (point.size, point.figures[figure].1)).collect()
}

fn case_table(case: &Case, points: &[&Point], targets: &[Target]) -> String {
    let columns: Vec<String> = sizes(points).into_iter().map(with_commas).collect();
    let headings: Vec<&str> = [case.unit, "Target"].into_iter().chain(columns.iter().map(String::as_str)).collect();
    let mut rows = Vec::new();
    for (figure, (title, _)) in points[0].figures.iter().enumerate() {
        for target in targets {
            let mut row = vec![title.to_string(), target.name.clone()];
            row.extend(values(points, target, figure).into_iter().map(|(_, value)| rounded(value)));
            row.resize(headings.len(), String::new());
            rows.push(row);
        }
    }
    table(&headings, 2, &rows)
}

fn cold_warning(points: &[&Point]) -> Option<String> {
    let cores = points.iter().map(|point| point.compiler_cores).fold(0.0, f64::max);
    let warning = format!("**Kafka was not fully warm: in one run, its compilers used {cores:.2} cores.**");
    (cores > COMPILER_CORES_MAX).then_some(warning)
}

fn case_section(case: &Case, points: &[&Point], targets: &[Target]) -> Section {
    let position = |size: usize| (size as f64).log10();
    let mut panels = Vec::new();
    for (figure, (title, _)) in points[0].figures.iter().enumerate() {
        let mut curves = Vec::new();
        for (series, target) in targets.iter().enumerate() {
            let values = values(points, target, figure).into_iter();
            curves.push(Curve { series, points: values.map(|(size, value)| (position(size), value)).collect() });
        }
        let ticks = sizes(points).into_iter().map(|size| (position(size), with_commas(size))).collect();
        panels.push(Panel { title: title.to_string(), plot: Plot::Curves { ticks, curves } });
    }
    Section { heading: format!("{}, by the number of {}", case.title, case.unit.to_lowercase()), panels }
}
