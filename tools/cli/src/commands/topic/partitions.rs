//! The table of `gregor topic describe`, with the offsets of each partition and the columns of tiered storage.

use crate::{
    commands::partition_table,
    output::{self, CliError, OutputFormat},
    session::Session,
};
use administration::{
    changes::explain,
    health::tiering::{self, TierReports},
    log_ranges::{self, LogRanges},
};
use client::{PartitionName, admin::TopicDescription};
use protocol::ids::Offset;
use serde_json::{Value, json};
use std::{ops::Range, time::Duration};

const OFFSET_HEADINGS: [&str; 2] = ["LOG-START-OFFSET", "HIGH-WATERMARK"];
const TIER_HEADINGS: [&str; 4] = ["REMOTE-OFFSETS", "LOCAL-OFFSETS", "REMOTE-SIZE", "COPY-LAG"];
/// The time that a leader may add to the command, which is most needed when one has failed.
const OFFSETS_TIMEOUT: Duration = Duration::from_secs(3);

/// Asks the leaders for their offsets, except those that are known to have a fault.
pub(super) async fn log_ranges(session: &Session, topics: Vec<(&String, &TopicDescription)>) -> LogRanges {
    let mut led = Vec::new();
    for (name, topic) in topics {
        for partition in &topic.partitions {
            let leader = partition.leader.filter(|leader| !session.has_fault(*leader));
            led.extend(leader.map(|leader| (PartitionName::new(name, partition.partition), leader)));
        }
    }
    log_ranges::list(&session.cluster, led, OFFSETS_TIMEOUT).await
}

/// Prints the table, and to standard error why offsets are missing, and what is wrong with tiered storage.
pub(super) fn print(
    topics: Vec<(&String, &TopicDescription)>,
    ranges: &LogRanges,
    reports: &TierReports,
    format: OutputFormat,
) -> Result<(), CliError> {
    let mut headings = [&partition_table::HEADINGS[..], &OFFSET_HEADINGS].concat();
    let mut rows = partition_table::rows(topics.iter().copied(), format);
    let names = topics.into_iter().flat_map(|(name, topic)| {
        topic.partitions.iter().map(move |partition| PartitionName::new(name, partition.partition))
    });
    for (row, name) in rows.iter_mut().zip(names.clone()) {
        let range = ranges.get(&name).and_then(|range| range.as_ref().ok());
        row.push(range.map(|range| range.start.0).into());
        row.push(range.map(|range| range.end.0).into());
    }
    if !reports.is_empty() {
        headings.extend(TIER_HEADINGS);
        for (row, name) in rows.iter_mut().zip(names) {
            let report = reports.get(&name);
            let loaded = report.filter(|report| report.remote_offsets.is_some());
            row.push(offsets(format, report.and_then(|report| report.remote_offsets.as_ref())));
            row.push(offsets(format, report.map(|report| &report.local_offsets)));
            row.push(output::bytes(format, loaded.map(|report| report.remote_bytes)));
            row.push(output::bytes(format, loaded.map(|report| report.lag_bytes)));
        }
    }

    output::print_rows(format, &headings, &rows)?;
    if let Some((tp, error)) = ranges.iter().find_map(|(tp, range)| Some((tp, range.as_ref().err()?))) {
        eprintln!("gregor: the offsets of {tp} are unknown: {}", explain(error));
    }
    for problem in tiering::problems(reports) {
        eprintln!("gregor: {}", problem.message);
    }
    Ok(())
}

fn offsets(format: OutputFormat, range: Option<&Range<Offset>>) -> Value {
    match range {
        None => Value::Null,
        Some(range) if format != OutputFormat::Table => json!({ "start": range.start.0, "end": range.end.0 }),
        Some(range) if range.is_empty() => "none".into(),
        Some(range) => format!("{}-{}", range.start, range.end.plus(-1)).into(),
    }
}
