//! The table of `gregor topic describe`, with the offsets of each partition, the columns of tiered storage, and its syncs.

use crate::{
    commands::partition_table,
    output::{self, CliError, OutputFormat},
    session::Session,
};
use administration::{
    changes::explain,
    health::{
        MachineSurvey, ProbePlan,
        tiering::{self, TierReports},
    },
    log_ranges::{self, LogRanges},
};
use client::{BrokerId, PartitionName, admin::TopicDescription};
use collections::SortedMap;
use protocol::ids::Offset;
use serde_json::{Value, json};
use std::{ops::Range, time::Duration};

const OFFSET_HEADINGS: [&str; 2] = ["LOG-START-OFFSET", "HIGH-WATERMARK"];
const TIER_HEADINGS: [&str; 4] = ["REMOTE-OFFSETS", "LOCAL-OFFSETS", "REMOTE-SIZE", "COPY-LAG"];
const MACHINE_HEADINGS: [&str; 2] = ["SYNCS", "MACHINE"];
/// The time that a leader may add to the command, which is most needed when one has failed.
const OFFSETS_TIMEOUT: Duration = Duration::from_secs(3);

/// Asks the leaders for their offsets, and whether they sync.
pub(super) async fn survey(session: &Session, topics: Vec<(&String, &TopicDescription)>) -> (LogRanges, MachineSurvey) {
    let led = led_partitions(session, topics);
    let mut by_address: SortedMap<String, Vec<PartitionName>> = SortedMap::new();
    for (tp, leader) in &led {
        if let Some(address) = session.cluster.view().brokers().get(leader) {
            by_address.entry(address.endpoint()).or_default().push(tp.clone());
        }
    }

    let plan = ProbePlan::new(&session.options(), OFFSETS_TIMEOUT);
    let ranges = Box::pin(log_ranges::list(&session.cluster, led, OFFSETS_TIMEOUT));
    let machines = Box::pin(MachineSurvey::of_leaders(&plan, &by_address));
    futures_util::future::join(ranges, machines).await
}

/// Returns each partition with its leader, unless that is known to have a fault.
fn led_partitions(session: &Session, topics: Vec<(&String, &TopicDescription)>) -> Vec<(PartitionName, BrokerId)> {
    let mut led = Vec::new();
    for (name, topic) in topics {
        for partition in &topic.partitions {
            let leader = partition.leader.filter(|leader| !session.has_fault(*leader));
            led.extend(leader.map(|leader| (PartitionName::new(name, partition.partition), leader)));
        }
    }
    led
}

/// Prints the table, and to standard error why offsets are missing, and what is wrong with tiered storage.
pub(super) fn print(
    topics: Vec<(&String, &TopicDescription)>,
    ranges: &LogRanges,
    reports: &TierReports,
    machines: &MachineSurvey,
    format: OutputFormat,
) -> Result<(), CliError> {
    let mut headings = [&partition_table::HEADINGS[..], &OFFSET_HEADINGS].concat();
    let mut rows = partition_table::rows(topics.iter().copied(), format);
    let leaders = topics.iter().flat_map(|(_, topic)| topic.partitions.iter().map(|partition| partition.leader));
    let names = topics.iter().flat_map(|(name, topic)| {
        topic.partitions.iter().map(move |partition| PartitionName::new(name, partition.partition))
    });
    for (row, name) in rows.iter_mut().zip(names.clone()) {
        let range = ranges.get(&name).and_then(|range| range.as_ref().ok());
        row.push(range.map(|range| range.start.0).into());
        row.push(range.map(|range| range.end.0).into());
    }
    if !reports.is_empty() {
        headings.extend(TIER_HEADINGS);
        for (row, name) in rows.iter_mut().zip(names.clone()) {
            let report = reports.get(&name);
            let loaded = report.filter(|report| report.remote_offsets.is_some());
            row.push(offsets(format, report.and_then(|report| report.remote_offsets.as_ref())));
            row.push(offsets(format, report.map(|report| &report.local_offsets)));
            row.push(output::bytes(format, loaded.map(|report| report.remote_bytes)));
            row.push(output::bytes(format, loaded.map(|report| report.lag_bytes)));
        }
    }
    headings.extend(MACHINE_HEADINGS);
    for ((row, name), leader) in rows.iter_mut().zip(names).zip(leaders) {
        row.push(machines.syncs.get(&name).map(|syncs| output::flag(format, *syncs, ["yes", "no"])).into());
        row.push(leader.and_then(|leader| machines.machines.get(&leader).cloned()).into());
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
