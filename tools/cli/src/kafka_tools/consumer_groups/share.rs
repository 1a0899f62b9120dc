//! `kafka-share-groups` (`org.apache.kafka.tools.consumer.group.ShareGroupCommand`): what differs from the tool for
//! consumer groups.

use super::describe::{assignment, coordinator, described_groups, or_missing, width_of};
use super::{COLUMN_MIN, OPTIONS, client_error, column_width, format_row, format_table, parse_list, run_for};
use crate::{
    kafka_tools::{Tool, broker_message, options::ToolOptions},
    output::CliError,
};
use administration::consumer_groups::{ConsumerGroupService, GroupKind, PartitionLag};
use client::admin::{GroupDescription, GroupState, GroupType};
use collections::SortedSet;
use std::process::ExitCode;

pub const TOOL: Tool = Tool {
    name: "kafka-share-groups",
    about: "This tool helps to list, describe, delete and manage the offsets of share groups.",
    options: OPTIONS.split_at(OPTIONS.len() - 2).0,
    unsupported: &[],
    log: Some("error"),
    run,
};

/// The columns that only `--verbose` shows.
const VERBOSE_COLUMNS: [&str; 4] = ["LEADER-EPOCH", "MEMBER-EPOCH", "GROUP-EPOCH", "ASSIGNMENT-EPOCH"];

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    if options.has("--reset-offsets") && !options.has("--execute") && !options.has("--dry-run") {
        return Err(CliError::new("Option [reset-offsets] takes the option: [execute] or [dry-run]"));
    }
    run_for(GroupKind::Share, options)
}

pub(super) async fn list(groups: &ConsumerGroupService, options: &ToolOptions) -> Result<(), CliError> {
    let is_valid = |state: &GroupState| matches!(state, GroupState::Stable | GroupState::Empty | GroupState::Dead);
    let parse = |name: &str| Some(GroupState::from_name(name)).filter(is_valid);
    let states = parse_list(options, "--state", parse, "Stable, Empty, Dead")?;
    let listed = groups.admin.list_groups(&states, &SortedSet::from([GroupType::Share])).await;
    let listed = listed.map_err(|error| client_error(GroupKind::Share, &error))?;
    if !options.has("--state") {
        for group in listed.iter() {
            println!("{}", group.group_id);
        }
        return Ok(());
    }
    let widths = [column_width(listed.iter().map(|group| &*group.group_id), COLUMN_MIN)];
    println!("{}", format_row(&["GROUP", "STATE"], &widths));
    for group in listed {
        println!("{}", format_row(&[&group.group_id, &or_missing(group.state)], &widths));
    }
    Ok(())
}

pub(super) async fn describe(groups: &ConsumerGroupService, options: &ToolOptions) -> Result<(), CliError> {
    let failed = |error| client_error(GroupKind::Share, &error);
    let described = described_groups(groups, GroupKind::Share, options).await?;
    let is_verbose = options.has("--verbose");
    if !options.has("--members") && !options.has("--state") {
        for (group, rows) in groups.lags(&described).await.map_err(failed)? {
            print!("{}", offsets(&group, &rows, is_verbose));
            for failure in rows.iter().filter_map(PartitionLag::failure) {
                eprintln!("WARN {failure}");
            }
        }
        return Ok(());
    }
    let cluster = groups.admin.describe_cluster().await.map_err(failed)?;
    for (group, description) in &described {
        if description.members.is_empty() {
            eprintln!("\nShare group '{group}' has no active members.");
        }
        if options.has("--state") {
            print!("{}", state(group, description, coordinator(description, &cluster), is_verbose));
        } else if !description.members.is_empty() {
            print!("{}", members(group, description, is_verbose));
        }
    }
    Ok(())
}

/// Formats a table from the heading and the minimum width of each column. The last one is not padded.
fn table(columns: &[(&str, usize)], rows: &[Vec<String>], is_verbose: bool) -> String {
    let shown = (0..columns.len()).filter(|at| is_verbose || !VERBOSE_COLUMNS.contains(&columns[*at].0));
    let (headings, mut widths): (Vec<&str>, Vec<usize>) =
        shown.clone().map(|at| (columns[at].0, width_of(rows, at, columns[at].1))).unzip();
    widths.pop();
    let rows: Vec<Vec<String>> = rows.iter().map(|row| shown.clone().map(|at| row[at].clone()).collect()).collect();
    format_table(&headings, &widths, &rows)
}

fn offsets(group: &str, rows: &[PartitionLag], is_verbose: bool) -> String {
    if rows.is_empty() {
        return format_lines!("\nShare group '{group}' has no offset information.\n");
    }
    let cells = |row: &PartitionLag| {
        vec![
            group.to_owned(),
            row.partition.topic.to_string(),
            row.partition.partition.to_string(),
            or_missing(row.share.as_ref().and_then(|share| share.leader_epoch)),
            or_missing(row.offset()),
            or_missing(row.lag()),
        ]
    };
    let columns =
        [("GROUP", 15), ("TOPIC", 15), ("PARTITION", 10), ("LEADER-EPOCH", 13), ("START-OFFSET", 13), ("LAG", 0)];
    table(&columns, &Vec::from_iter(rows.iter().map(cells)), is_verbose)
}

fn state(group: &str, description: &GroupDescription, coordinator: String, is_verbose: bool) -> String {
    let row = vec![
        group.to_owned(),
        coordinator,
        description.state.to_string(),
        or_missing(description.group_epoch),
        or_missing(description.target_assignment_epoch),
        description.members.len().to_string(),
    ];
    let columns = [
        ("GROUP", 15),
        ("COORDINATOR (ID)", 25),
        ("STATE", 15),
        ("GROUP-EPOCH", 12),
        ("ASSIGNMENT-EPOCH", 17),
        ("#MEMBERS", 0),
    ];
    table(&columns, &[row], is_verbose)
}

fn members(group: &str, description: &GroupDescription, is_verbose: bool) -> String {
    let rows = description.members.iter().map(|member| {
        vec![
            group.to_owned(),
            member.member_id.to_string(),
            member.client_host.clone(),
            member.client_id.clone(),
            member.assignment.len().to_string(),
            or_missing(member.member_epoch),
            assignment(&member.assignment),
        ]
    });
    let columns = [
        ("GROUP", 15),
        ("CONSUMER-ID", 15),
        ("HOST", 15),
        ("CLIENT-ID", 15),
        ("#PARTITIONS", 12),
        ("MEMBER-EPOCH", 13),
        ("ASSIGNMENT", 0),
    ];
    table(&columns, &Vec::from_iter(rows), is_verbose)
}

pub(super) async fn delete_offsets(groups: &ConsumerGroupService, options: &ToolOptions) -> Result<(), CliError> {
    let topics = options.all("--topic").map(String::from).collect();
    let results = groups.admin.delete_share_group_offsets(options.required("--group")?, &topics).await;
    let results = results.map_err(|error| CliError::new(format_lines!("\nError: {}", broker_message(&error))))?;
    let rows = results.iter().map(|(topic, result)| match result {
        Ok(()) => vec![topic.clone(), "Successful".to_owned()],
        Err(error) => vec![topic.clone(), format!("Error: {}", broker_message(error))],
    });
    print!("{}", table(&[("TOPIC", COLUMN_MIN), ("STATUS", 0)], &Vec::from_iter(rows), false));
    match results.values().all(Result::is_ok) {
        true => Ok(()),
        false => Err(CliError::new("\nError: The offsets of some topics were not deleted.")),
    }
}
