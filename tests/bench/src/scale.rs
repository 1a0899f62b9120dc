//! `scale`: runs `gregor sim scale`, and draws its figures as curves over the number of brokers.

use crate::{
    chart::{Chart, Curve, Panel, Plot, Section},
    report::{Report, table},
    statistics::rounded,
    target::Program,
};
use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::{Value, json};
use std::{
    fs,
    path::PathBuf,
    process::{Command, Stdio},
};

const METHOD: &str = "Each column is one simulated run with three dedicated controllers, three replicas of each \
    partition, and one producer. Times are virtual, and include no CPU time. Bytes are those of requests and \
    responses. After a broker's failure, recovery lasts until every partition has a leader that knows it; after its \
    return, until it is in every ISR; and after a crash of the controller alone, until the next one has responded to a \
    heartbeat of every broker. The controllers' requests and bytes include their idle traffic until the change has \
    reached every broker.";

/// The options of `scale`.
#[derive(clap::Args)]
pub struct ScaleArgs {
    /// A gregor program that has the simulator
    #[arg(long, value_name = "FILE", default_value = "target/gregor-sim")]
    simulator: PathBuf,
    /// The numbers of brokers, each from 3 to 100
    #[arg(long, value_name = "COUNT,..", default_value = "10,30,100")]
    brokers: String,
    /// The number of partitions that each broker leads, from 2 to 100
    #[arg(long, value_name = "COUNT", default_value = "10")]
    partitions_per_broker: String,
    /// The seed of every run
    #[arg(long, default_value = "1")]
    seed: String,
    /// Directory for the results
    #[arg(long, value_name = "DIR", default_value = "target/bench/results")]
    output: PathBuf,
}

/// The fields of the simulator's output that the report shows.
#[derive(Deserialize)]
struct Measurements {
    seed: u64,
    brokers: Vec<u32>,
    partitions_per_broker: u32,
    figures: Vec<Figure>,
}

/// A figure of one period, with its value for each number of brokers. A recovery that took too long has none.
#[derive(Deserialize)]
struct Figure {
    period: String,
    name: String,
    values: Vec<Option<f64>>,
}

impl ScaleArgs {
    /// Runs the simulator, which prints its own progress, and writes the report.
    pub fn run(&self) -> Result<()> {
        let program = self.simulator.display();
        ensure!(self.simulator.exists(), "{program} does not exist: run `make simulator`, or write --simulator FILE");
        let version = Program::Gregor(self.simulator.clone()).version()?;
        fs::create_dir_all(&self.output).with_context(|| format!("cannot create {}", self.output.display()))?;
        tempfile::tempfile_in(&self.output).with_context(|| format!("cannot write to {}", self.output.display()))?;
        let mut command = Command::new(&self.simulator);
        command.args(["sim", "scale", "-o", "json", "--brokers", &self.brokers, "--seed", &self.seed]);
        command.args(["--partitions-per-broker", &self.partitions_per_broker]).stderr(Stdio::inherit());
        let output = command.output().with_context(|| format!("cannot run {program}"))?;
        ensure!(output.status.success(), "{program} failed: {}", output.status);
        let results: Value = serde_json::from_slice(&output.stdout).context("the simulator printed invalid JSON")?;
        let measured = Measurements::deserialize(&results).context("the simulator printed an unknown format")?;
        let blocks = vec![measured.table(), METHOD.into()];
        let report = Report { name: "scale", blocks, chart: measured.chart(), results };
        report.write_with(&self.output, &[format!("- Simulator: {version}")], json!({ "simulator": version }))
    }
}

/// Returns the distinct names in the order of their first occurrence.
fn distinct<'a>(names: impl Iterator<Item = &'a String>) -> Vec<String> {
    let mut distinct = Vec::new();
    for name in names {
        if !distinct.contains(name) {
            distinct.push(name.clone());
        }
    }
    distinct
}

impl Measurements {
    fn table(&self) -> String {
        let columns: Vec<String> = self.brokers.iter().map(|count| format!("{count} brokers")).collect();
        let headings: Vec<&str> = ["Period", "Figure"].into_iter().chain(columns.iter().map(String::as_str)).collect();
        let row = |figure: &Figure| -> Vec<String> {
            let cell =
                |value: f64| if value < 100.0 && value.fract() == 0.0 { value.to_string() } else { rounded(value) };
            let values = figure.values.iter().map(|value| value.map_or("-".into(), cell));
            [figure.period.clone(), figure.name.clone()].into_iter().chain(values).collect()
        };
        table(&headings, 2, &self.figures.iter().map(row).collect::<Vec<_>>())
    }

    fn chart(&self) -> Chart {
        let series = distinct(self.figures.iter().map(|figure| &figure.period));
        let (idle, failures): (Vec<&Figure>, _) = self.figures.iter().partition(|figure| figure.period == "Idle");
        let section = |heading: &str, figures: Vec<&Figure>| {
            let names = distinct(figures.iter().map(|figure| &figure.name));
            let panels = names.into_iter().map(|name| self.panel(name, &figures, &series)).collect();
            Section { heading: heading.into(), panels }
        };
        let sections = vec![section("While idle", idle), section("For one failure or return", failures)];
        let subtitle = format!(
            "Simulated with seed {}: three controllers, {} partitions per broker, three replicas. The axis is the \
             number of brokers, so linear growth is a straight line.",
            self.seed, self.partitions_per_broker
        );
        Chart { title: "The cost of brokers".into(), subtitle, series, sections }
    }

    /// Returns a panel with a curve for each of the figures that have its title as their name.
    fn panel(&self, title: String, figures: &[&Figure], periods: &[String]) -> Panel {
        let curve = |(series, period): (usize, &String)| {
            let figure = figures.iter().find(|figure| figure.name == title && figure.period == *period)?;
            let values = self.brokers.iter().zip(&figure.values);
            let points = values.filter_map(|(count, value)| Some((f64::from(*count), (*value)?))).collect();
            Some(Curve { series, points })
        };
        let curves = periods.iter().enumerate().filter_map(curve).collect();
        let ticks = self.brokers.iter().map(|count| (f64::from(*count), count.to_string())).collect();
        Panel { title, plot: Plot::Curves { ticks, curves } }
    }
}
