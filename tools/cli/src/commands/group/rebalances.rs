//! The recent rebalances in `gregor group describe`.

use crate::output::{self, CliError, OutputFormat};
use crate::terminal::escaping;
use client::admin::{GroupDescription, RebalanceHistory, RebalanceSummary};
use collections::SortedMap;
use protocol::wording::{counted, seconds};
use runtime::time::format_wall;
use serde_json::{Value, json};
use std::time::Duration;

/// The most rebalances that follow the table of partitions.
const LATEST_MAX: usize = 5;

/// Prints the latest rebalances of each group below the table of partitions.
pub(super) fn print_latest(described: &SortedMap<String, GroupDescription>) {
    for (group, description) in described {
        match &description.rebalances {
            Some(history) => print!("\n{}", section(group, history, LATEST_MAX)),
            None => eprintln!("{}", unavailable(group)),
        }
    }
}

/// Prints all rebalances that the coordinators have. Returns a failure for each group that has no history.
pub(super) fn print_all(
    described: &SortedMap<String, GroupDescription>,
    format: OutputFormat,
) -> Result<Vec<CliError>, CliError> {
    let mut histories = Vec::new();
    let mut failures = Vec::new();
    for (group, description) in described {
        match &description.rebalances {
            Some(history) => histories.push((group, history)),
            None => failures.push(CliError::new(unavailable(group))),
        }
    }

    if format == OutputFormat::Table {
        let sections: Vec<String> =
            histories.iter().map(|(group, history)| section(group, history, usize::MAX)).collect();
        print!("{}", sections.join("\n"));
    } else if !histories.is_empty() || failures.is_empty() {
        output::print_json(&histories.iter().map(|(group, history)| group_json(group, history)).collect::<Value>())?;
    }
    Ok(failures)
}

fn unavailable(group: &str) -> String {
    format!("group {group}: {}", RebalanceHistory::UNAVAILABLE)
}

fn section(group: &str, history: &RebalanceHistory, rows_max: usize) -> String {
    let group = escaping::word(group);
    let since = format_wall(history.since.0);
    let count = history.rebalances.len();
    if count == 0 {
        return format!("Group {group} has not rebalanced since {since}, when its history starts.\n");
    }

    let mut caption = format!("Group {group} has had {} since {since}.", counted(count, "rebalance"));
    if count > rows_max {
        caption += &format!(" These are the last {rows_max}, and --rebalances shows all.");
    }
    let rows: Vec<Vec<String>> = history.rebalances.iter().take(rows_max).map(row).collect();
    format!("{caption}\n{}", output::table(&["STARTED", "TOOK", "MOVED", "REASON"], &rows))
}

fn row(rebalance: &RebalanceSummary) -> Vec<String> {
    let took = seconds(Duration::from_millis(rebalance.took_ms));
    vec![
        format_wall(rebalance.started.0),
        if rebalance.is_in_progress { format!("{took} so far") } else { took },
        rebalance.moved.map_or("-".to_owned(), |moved| moved.to_string()),
        rebalance.clauses().iter().map(|clause| escaping::word(clause)).collect::<Vec<_>>().join("\n"),
    ]
}

fn group_json(group: &str, history: &RebalanceHistory) -> Value {
    let rebalances: Value = history.rebalances.iter().map(rebalance_json).collect();
    json!({ "group": group, "since": format_wall(history.since.0), "rebalances": rebalances })
}

fn rebalance_json(rebalance: &RebalanceSummary) -> Value {
    json!({
        "started": format_wall(rebalance.started.0),
        "took_ms": rebalance.took_ms,
        "in_progress": rebalance.is_in_progress,
        "epoch": rebalance.epoch,
        "moved": rebalance.moved,
        "reason": rebalance.reason,
        "caused_by": rebalance.caused_by,
        "restarts": rebalance.restarts,
        "waited_for": rebalance.waited_for,
        "text": rebalance.clauses().join("; "),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::WallMillis;

    #[test]
    fn section_has_one_clause_on_each_line_and_says_what_it_omits() {
        let ended = RebalanceSummary {
            started: WallMillis(1_000),
            took_ms: 30,
            moved: Some(2),
            cause: "b left".to_owned(),
            ..RebalanceSummary::default()
        };
        let current = RebalanceSummary {
            started: WallMillis(9_000),
            took_ms: 4_200,
            is_in_progress: true,
            cause: "c joined".to_owned(),
            restarts: 2,
            restart_cause: Some("d joined".to_owned()),
            wait: Some("the group waits for a to rejoin".to_owned()),
            ..RebalanceSummary::default()
        };
        let history = RebalanceHistory { since: WallMillis(0), rebalances: vec![current, ended.clone(), ended] };
        insta::assert_snapshot!(section("g", &history, 2), @r"
        Group g has had 3 rebalances since 1970-01-01T00:00:00.000Z. These are the last 2, and --rebalances shows all.
        STARTED                   TOOK          MOVED  REASON
        1970-01-01T00:00:09.000Z  4.2 s so far  -      c joined
                                                       the rebalance started again 2 times, last because d joined
                                                       the group waits for a to rejoin
        1970-01-01T00:00:01.000Z  30 ms         2      b left
        ");
    }
}
