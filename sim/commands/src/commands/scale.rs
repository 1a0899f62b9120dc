//! `gregor sim scale`: measures how the controllers' traffic and the failover time grow with the number of brokers.

use super::seed_number;
use crate::progress::Progress;
use cli::output::{self, CliError, OutputFormat};
use collections::SortedSet;
use serde::Serialize;
use sim::scale::{ClusterSize, ScaleFigure, ScaleRun};
use std::process::ExitCode;

/// The arguments of `gregor sim scale`.
#[derive(clap::Args)]
pub struct ScaleArgs {
    /// The numbers of brokers, each from 3 to 100
    #[arg(long, value_name = "COUNT,..", value_delimiter = ',', default_value = "10,30,100")]
    #[arg(value_parser = clap::value_parser!(u32).range(3..=100))]
    brokers: Vec<u32>,
    /// The number of partitions that each broker leads, from 2 to 100; each has three replicas
    #[arg(long, value_name = "COUNT", default_value_t = 10, value_parser = clap::value_parser!(u32).range(2..=100))]
    partitions_per_broker: u32,
    /// The seed of every run
    #[arg(long, default_value_t = 1, value_parser = seed_number)]
    seed: u64,
    /// Output format
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
}

/// A figure with its value for each number of brokers.
#[derive(Serialize)]
struct FigureRow {
    period: &'static str,
    name: &'static str,
    values: Vec<Option<f64>>,
}

impl ScaleArgs {
    /// Runs a cluster of each size, smallest first, and prints the figures.
    pub(super) fn run(self) -> Result<ExitCode, CliError> {
        let Self { brokers, partitions_per_broker, seed, output: format } = self;
        let sizes: SortedSet<u32> = brokers.into_iter().collect();
        let progress = Progress::start("scale");
        let mut runs = Vec::new();
        for (done, brokers) in sizes.iter().copied().enumerate() {
            progress.set(format!("{brokers} brokers, cluster {} of {}", done + 1, sizes.len()));
            let run = ClusterSize { brokers, partitions_per_broker }.measure(seed);
            runs.push(run.map_err(|error| CliError::new(format!("{brokers} brokers: {error}")))?);
        }
        drop(progress);
        let figures = rows(&runs);
        match format {
            OutputFormat::Table => print_table(&sizes, &figures),
            OutputFormat::Json => output::print_json(&serde_json::json!({
                "seed": seed,
                "brokers": sizes,
                "partitions_per_broker": partitions_per_broker,
                "figures": figures,
                "runs": runs,
            }))?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn rows(runs: &[ScaleRun]) -> Vec<FigureRow> {
    let columns: Vec<Vec<ScaleFigure>> = runs.iter().map(ScaleRun::figures).collect();
    let row = |(index, figure): (usize, &ScaleFigure)| FigureRow {
        period: figure.period,
        name: figure.name,
        values: columns.iter().map(|column| column[index].value).collect(),
    };
    columns.first().into_iter().flatten().enumerate().map(row).collect()
}

fn print_table(sizes: &SortedSet<u32>, figures: &[FigureRow]) {
    let columns: Vec<String> = sizes.iter().map(|brokers| format!("{brokers} BROKERS")).collect();
    let headings: Vec<&str> = ["PERIOD", "FIGURE"].into_iter().chain(columns.iter().map(String::as_str)).collect();
    let cell = |value: &Option<f64>| match value {
        Some(value) if *value < 100.0 && value.fract() != 0.0 => format!("{value:.1}"),
        Some(value) => format!("{value:.0}"),
        None => "-".to_owned(),
    };
    let cells = |row: &FigureRow| -> Vec<String> {
        [row.period, row.name].map(str::to_owned).into_iter().chain(row.values.iter().map(cell)).collect()
    };
    print!("{}", output::table(&headings, &figures.iter().map(cells).collect::<Vec<_>>()));
}
