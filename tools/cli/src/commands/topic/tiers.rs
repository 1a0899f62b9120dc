//! The columns that `gregor topic describe` adds if a topic has tiered storage.

use crate::{
    commands::partition_table,
    output::{self, CliError, OutputFormat},
    session::Session,
};
use administration::health::tiering::{self, TierReports};
use client::{BrokerId, PartitionName, admin::TopicDescription};
use collections::SortedMap;
use futures_util::future::join_all;
use protocol::ids::Offset;
use runtime::time;
use serde_json::{Value, json};
use std::{ops::Range, time::Duration};

const HEADINGS: [&str; 4] = ["REMOTE-OFFSETS", "LOCAL-OFFSETS", "REMOTE-SIZE", "COPY-LAG"];
/// The time that the columns may add to the command.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Asks the leaders about their tiered partitions. One that is slow, or that denies `DESCRIBE` on the cluster, adds none.
pub(super) async fn survey(session: &Session, topics: &SortedMap<String, TopicDescription>) -> TierReports {
    let mut by_leader: SortedMap<BrokerId, Vec<PartitionName>> = SortedMap::new();
    for (name, topic) in topics {
        for partition in &topic.partitions {
            if let Some(leader) = partition.leader.filter(|leader| !session.has_fault(*leader)) {
                by_leader.entry(leader).or_default().push(PartitionName::new(name, partition.partition));
            }
        }
    }

    let mut calls = Vec::new();
    for (leader, partitions) in &by_leader {
        calls.push(time::timeout(TIMEOUT, session.admin.remote_tiers(*leader, partitions)));
    }
    join_all(calls).await.into_iter().filter_map(|response| response.ok()?.ok()).flatten().collect()
}

/// Prints the table of partitions, and to standard error what is wrong with their tiered storage.
pub(super) fn print_partitions(
    topics: Vec<(&String, &TopicDescription)>,
    reports: &TierReports,
    format: OutputFormat,
) -> Result<(), CliError> {
    let mut headings = partition_table::HEADINGS.to_vec();
    let mut rows = partition_table::rows(topics.iter().copied(), format);
    if !reports.is_empty() {
        headings.extend(HEADINGS);
        let names = topics.into_iter().flat_map(|(name, topic)| {
            topic.partitions.iter().map(move |partition| PartitionName::new(name, partition.partition))
        });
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
    for line in tiering::problems(reports) {
        eprintln!("gregor: {line}");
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
