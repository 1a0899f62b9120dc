//! `kafka-consumer-groups` (`org.apache.kafka.tools.consumer.group.ConsumerGroupCommand`).
//!
//! The tables use no crate, because they reproduce Kafka's format strings, in which a cell that is wider than its
//! column shifts only the rest of its own row.

mod describe;
mod reset;
pub mod share;

use super::{
    BOOTSTRAP, COMMAND_CONFIG, Tool, ToolClientConfig, ZOOKEEPER, broker_message, check_invalid_args, milliseconds,
    options::{OptionError, OptionSpec, ToolOptions},
};
use crate::output::CliError;
use crate::terminal::escaping;
use administration::consumer_groups::{ConsumerGroupService, GroupKind, TopicScope};
use client::{
    ClientError, PartitionName,
    admin::{GroupState, GroupType},
};
use collections::{SortedMap, SortedSet};
use protocol::error_code::ErrorCode;
use regex::Regex;
use runtime::task::block_on_real;
use std::process::ExitCode;

pub const TOOL: Tool = Tool {
    name: "kafka-consumer-groups",
    about: "This tool helps to list all consumer groups, describe a consumer group, delete consumer group info, or reset \
            consumer group offsets.",
    options: OPTIONS,
    unsupported: &[ZOOKEEPER, ("--new-consumer", "omit it: the old consumer no longer exists")],
    log: Some("error"),
    run,
};

const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP,
    COMMAND_CONFIG,
    OptionSpec::flag(&["--list"], "List the groups."),
    OptionSpec::flag(&["--describe"], "Describe groups: their offsets and lag, or --members, or --state."),
    OptionSpec::flag(
        &["--reset-offsets"],
        "Reset the offsets of inactive groups. This is a dry run unless --execute is given.",
    ),
    OptionSpec::flag(&["--delete"], "Delete inactive groups and their committed offsets."),
    OptionSpec::flag(
        &["--delete-offsets"],
        "Delete a group's committed offsets for topics that it is not subscribed to.",
    ),
    OptionSpec::values(&["--group"], "GROUP", "The group. May be given more than once."),
    OptionSpec::flag(&["--all-groups"], "Apply to all groups."),
    OptionSpec::values(
        &["--topic"],
        "TOPIC[:PART,..]",
        "With --reset-offsets and --delete-offsets: a topic, optionally with a list of partitions.",
    ),
    OptionSpec::flag(
        &["--all-topics"],
        "With --reset-offsets: all partitions for which the group has committed offsets.",
    ),
    OptionSpec::flag(&["--offsets"], "With --describe: show the offsets and lag of each group. This is the default."),
    OptionSpec::flag(&["--members"], "With --describe: show the members of each group."),
    OptionSpec::optional(
        &["--state"],
        "STATE,..",
        "",
        "With --describe: show the state of each group. With --list: show states, or list only groups in these \
         states.",
    ),
    OptionSpec::flag(&["--verbose"], "With --describe: show additional columns."),
    OptionSpec::flag(&["--to-earliest"], "Reset to the earliest offset."),
    OptionSpec::flag(&["--to-latest"], "Reset to the latest offset."),
    OptionSpec::flag(&["--to-current"], "Reset to the current offset."),
    OptionSpec::value(&["--to-offset"], "OFFSET", "Reset to this offset."),
    OptionSpec::value(&["--shift-by"], "COUNT", "Shift the current offset by this number, which may be negative."),
    OptionSpec::value(
        &["--to-datetime"],
        "TIME",
        "Reset to the first record at or after this time. Format: YYYY-MM-DDTHH:mm:SS.sss",
    ),
    OptionSpec::value(
        &["--by-duration"],
        "DURATION",
        "Reset to the first record that is not older than this duration. Format: PnDTnHnMnS",
    ),
    OptionSpec::value(&["--from-file"], "FILE", "Reset to the offsets in a CSV file."),
    OptionSpec::flag(&["--dry-run"], "Show the result of --reset-offsets without committing it. This is the default."),
    OptionSpec::flag(&["--execute"], "Commit the result of --reset-offsets."),
    OptionSpec::flag(&["--export"], "Print the result of --reset-offsets as CSV."),
    OptionSpec::value(&["--timeout"], "MS", "The timeout of each admin operation."),
    // The tool for share groups has all options but these two.
    OptionSpec::value(
        &["--validate-regex"],
        "REGEX",
        "Check whether a regular expression is valid as a subscription pattern.",
    ),
    OptionSpec::optional(
        &["--type"],
        "TYPE,..",
        "",
        "With --list: show group types, or list only groups of these types: classic, consumer.",
    ),
];

const ACTIONS: [&str; 5] = ["--list", "--describe", "--delete", "--reset-offsets", "--delete-offsets"];
const RULES: &[(&str, &[&str])] = &[
    ("--group", &["--describe", "--delete", "--reset-offsets", "--delete-offsets"]),
    ("--all-groups", &["--describe", "--delete", "--reset-offsets"]),
    ("--topic", &["--delete", "--reset-offsets", "--delete-offsets"]),
    ("--offsets", &["--describe"]),
    ("--members", &["--describe"]),
    ("--verbose", &["--describe"]),
    ("--state", &["--describe", "--list"]),
    ("--type", &["--list"]),
];
/// The placeholder for an unknown value (`MISSING_COLUMN_VALUE`).
const MISSING: &str = "-";
/// The minimum width of most columns.
const COLUMN_MIN: usize = 15;

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    if let Some(pattern) = options.get("--validate-regex") {
        println!("{}", validate_regex(pattern));
        return Ok(ExitCode::SUCCESS);
    }
    run_for(GroupKind::Consumer, options)
}

fn run_for(kind: GroupKind, options: &ToolOptions) -> Result<ExitCode, CliError> {
    let mut settings = ToolClientConfig::new(options)?;
    if let Some(timeout) = options.get("--timeout") {
        settings.timeout = milliseconds("--timeout", timeout)?;
    }
    let action_names = ACTIONS.join(", ") + if kind == GroupKind::Consumer { ", --validate-regex" } else { "." };
    let command = super::action(options, &ACTIONS, &action_names)?;
    check_invalid_args(options, command, RULES)?;
    check_options(options, command)?;
    block_on_real(async {
        let groups = ConsumerGroupService::new(settings.cluster.clone(), settings.timeout);
        match (command, kind) {
            ("--list", GroupKind::Consumer) => list(&groups, options).await,
            ("--list", GroupKind::Share) => share::list(&groups, options).await,
            ("--describe", GroupKind::Consumer) => Box::pin(describe::run(&groups, options)).await,
            ("--describe", GroupKind::Share) => Box::pin(share::describe(&groups, options)).await,
            ("--reset-offsets", _) => Box::pin(reset::run(&groups, kind, options)).await,
            ("--delete", _) => delete(&groups, kind, options).await,
            (_, GroupKind::Consumer) => delete_offsets(&groups, options).await,
            (_, GroupKind::Share) => share::delete_offsets(&groups, options).await,
        }
    })?;
    Ok(ExitCode::SUCCESS)
}

/// Rejects invalid combinations of options (`ConsumerGroupCommandOptions.checkArgs`).
fn check_options(options: &ToolOptions, command: &str) -> Result<(), CliError> {
    let has = |names: &[&str]| names.iter().filter(|name| options.has(name)).count();
    let bare = command.trim_start_matches('-');
    if ["--describe", "--delete", "--reset-offsets"].contains(&command) && has(&["--group", "--all-groups"]) == 0 {
        return Err(CliError::new(format!("Option [{bare}] takes one of these options: [group], [all-groups]")));
    }
    if has(&["--group", "--all-groups"]) == 2 {
        return Err(CliError::new("Option \"[group]\" can't be used with option \"[all-groups]\""));
    }
    if command == "--describe" && has(&["--members", "--offsets", "--state"]) > 1 {
        return Err(CliError::new(format!(
            "Option [{bare}] takes at most one of these options: [members], [offsets], [state]"
        )));
    }
    if command == "--describe" && options.get("--state").is_some_and(|state| !state.is_empty()) {
        return Err(CliError::new(format!("Option [{bare}] does not take a value for [state]")));
    }
    if command == "--delete" && options.has("--topic") {
        return Err(CliError::new(
            "The consumer does not support topic-specific offset deletion from a consumer group.",
        ));
    }
    if command == "--delete-offsets" && options.all("--group").count() > 1 {
        return Err(OptionError::Repeated("--group").into());
    }
    if command == "--delete-offsets" && has(&["--group", "--topic"]) < 2 {
        return Err(CliError::new(format!("Option [{bare}] takes the following options: [group], [topic]")));
    }
    Ok(())
}

fn validate_regex(pattern: &str) -> String {
    match Regex::new(&protocol::pattern::from_re2(pattern)) {
        Ok(_) => format!("The regular expression `{pattern}` is valid."),
        Err(error) => {
            let message = error.to_string();
            let cause = message.rsplit("error: ").next().unwrap_or(&message).trim().to_owned();
            format!("The regular expression `{pattern}` is invalid: {cause}.")
        }
    }
}

fn client_error(kind: GroupKind, error: &ClientError) -> CliError {
    command_error(kind, &broker_message(error))
}

fn command_error(kind: GroupKind, reason: &str) -> CliError {
    CliError::new(format_lines!("\nError: Executing {kind} command failed due to {reason}"))
}

/// Pads each cell to its width and joins the cells with a space. Cells beyond `widths` are not padded.
fn format_row(cells: &[&str], widths: &[usize]) -> String {
    let padded = cells.iter().zip(widths.iter().chain(std::iter::repeat(&0)));
    padded.map(|(cell, width)| format!("{:<width$}", escaping::word(cell))).collect::<Vec<_>>().join(" ")
}

/// Formats a blank line, the headings and the rows, with each cell padded to its column's width.
fn format_table(headings: &[&str], widths: &[usize], rows: &[Vec<String>]) -> String {
    let mut text = format_lines!("\n{}\n", format_row(headings, widths));
    for row in rows {
        let cells: Vec<&str> = row.iter().map(String::as_str).collect();
        text += &format!("{}\n", format_row(&cells, widths));
    }
    text
}

/// Returns the width of the longest cell, or `min` if that is larger.
fn column_width<'a>(cells: impl IntoIterator<Item = &'a str>, min: usize) -> usize {
    cells.into_iter().map(|cell| cell.chars().count()).max().unwrap_or(0).max(min)
}

/// Returns the ids of the groups that `--group` or `--all-groups` selects.
async fn selected_groups(
    groups: &ConsumerGroupService,
    kind: GroupKind,
    options: &ToolOptions,
) -> Result<SortedSet<String>, CliError> {
    if !options.has("--all-groups") {
        return Ok(options.all("--group").map(String::from).collect());
    }
    groups.group_ids(Some(kind)).await.map_err(|error| client_error(kind, &error))
}

/// Parses an option's comma-separated list. Returns an empty set if there is no list, and an error for an unknown name.
fn parse_list<T: Ord>(
    options: &ToolOptions,
    option: &str,
    parse: impl Fn(&str) -> Option<T>,
    valid: &str,
) -> Result<SortedSet<T>, CliError> {
    let Some(list) = options.get(option).filter(|list| !list.is_empty()) else { return Ok(SortedSet::new()) };
    let noun = option.trim_start_matches('-');
    let invalid = || CliError::new(format!("Invalid {noun} list '{list}'. Valid {noun}s are: {valid}"));
    list.split(',').map(|name| parse(name.trim()).ok_or_else(invalid)).collect()
}

async fn list(groups: &ConsumerGroupService, options: &ToolOptions) -> Result<(), CliError> {
    let is_valid = |state: &GroupState| !matches!(state, GroupState::NotReady | GroupState::Other(_));
    let valid = GroupState::known().filter(is_valid).map(|state| state.to_string()).collect::<Vec<_>>().join(", ");
    let state = |name: &str| Some(GroupState::from_name(name)).filter(is_valid);
    let kind = |name: &str| {
        Some(GroupType::from_name(name)).filter(|kind| matches!(kind, GroupType::Classic | GroupType::Consumer))
    };
    let states = parse_list(options, "--state", state, &valid)?;
    let types = parse_list(options, "--type", kind, "Classic, Consumer")?;
    let listed =
        groups.admin.list_groups(&states, &types).await.map_err(|error| client_error(GroupKind::Consumer, &error))?;
    let listed: Vec<_> = listed.into_iter().filter(|group| group.is_consumer_group()).collect();
    if !options.has("--state") && !options.has("--type") {
        for group in &listed {
            println!("{}", group.group_id);
        }
        return Ok(());
    }
    let widths = [column_width(listed.iter().map(|group| &*group.group_id), COLUMN_MIN) + 10, 20, 20];
    let print = |group: &str, kind: &str, state: &str| {
        let mut cells = vec![group];
        if options.has("--type") {
            cells.push(kind);
        }
        if options.has("--state") {
            cells.push(state);
        }
        println!("{}", format_row(&cells, &widths));
    };
    print("GROUP", "TYPE", "STATE");
    for group in &listed {
        let kind = group.group_type.as_ref().map_or("Unknown".to_owned(), ToString::to_string);
        let state = group.state.as_ref().map_or("Unknown".to_owned(), ToString::to_string);
        print(&group.group_id, &kind, &state);
    }
    Ok(())
}

async fn delete(groups: &ConsumerGroupService, kind: GroupKind, options: &ToolOptions) -> Result<(), CliError> {
    let mut names = selected_groups(groups, kind, options).await?;
    let mut results = SortedMap::new();
    // DeleteGroups deletes a group of any type. Only Kafka's tool for share groups checks the type first.
    if kind == GroupKind::Share {
        let existing = groups.group_ids(Some(kind)).await.map_err(|error| client_error(kind, &error))?;
        for group in names.difference(&existing) {
            let message = Some(format!("Group '{group}' is not a share group."));
            results.insert(group.clone(), Err(ClientError::Broker { code: ErrorCode::GroupIdNotFound, message }));
        }
        names.retain(|group| existing.contains(group));
    }
    results.extend(groups.admin.delete_groups(&names).await);
    let deleted: Vec<String> =
        results.iter().filter(|(_, result)| result.is_ok()).map(|(group, _)| format!("'{group}'")).collect();
    let deleted = deleted.join(", ");
    if results.values().all(Result::is_ok) {
        println!("Deletion of requested {kind}s ({deleted}) was successful.");
        return Ok(());
    }
    let mut message = format_lines!("\nError: Deletion of some {kind}s failed:");
    for (group, result) in &results {
        if let Err(error) = result {
            message += &format_lines!("\n* Group '{group}' could not be deleted due to: {}", broker_message(error));
        }
    }
    if !deleted.is_empty() {
        message += &format_lines!("\n\nThese {kind}s were deleted successfully: {deleted}");
    }
    Err(CliError::new(message))
}

/// Parses the `--topic` options.
fn topics(options: &ToolOptions) -> Result<Vec<TopicScope>, CliError> {
    options.all("--topic").map(TopicScope::parse).collect::<Result<_, _>>().map_err(CliError::new)
}

async fn delete_offsets(groups: &ConsumerGroupService, options: &ToolOptions) -> Result<(), CliError> {
    let group = options.required("--group")?;
    let topics = topics(options)?;
    let whole_topics: Vec<String> =
        topics.iter().filter(|topic| topic.partitions.is_empty()).map(|topic| topic.topic.clone()).collect();
    let mut existing = SortedSet::new();
    let mut statuses = SortedMap::new();
    for (name, result) in
        groups.admin.describe_topics(&whole_topics).await.map_err(|error| client_error(GroupKind::Consumer, &error))?
    {
        match result {
            Ok(topic) => {
                existing.extend(topic.partitions.iter().map(|info| PartitionName::new(&name, info.partition)));
            }
            Err(error) => drop(statuses.insert((name, MISSING.to_owned()), Err(error))),
        }
    }
    let partitions = topics.iter().flat_map(|topic| topic.select(existing.iter())).collect();
    let result = groups.admin.delete_group_offsets(group, &partitions).await;
    let group_error = result.as_ref().err().cloned();
    let results = match result {
        Ok(results) => results,
        Err(error) => partitions.into_iter().map(|partition| (partition, Err(error.clone()))).collect(),
    };
    let row_key = |partition: PartitionName| (partition.topic.to_string(), partition.partition.to_string());
    statuses.extend(results.into_iter().map(|(partition, result)| (row_key(partition), result)));
    let overall = match (group_error, statuses.values().any(Result::is_err)) {
        (None, false) => {
            println!("Request succeeded for deleting offsets from group {group}.");
            Ok(())
        }
        (Some(error), _) if error.code() != Some(ErrorCode::UnknownServerError) => {
            Err(CliError::new(format_lines!("\nError: {}", broker_message(&error))))
        }
        _ => Err(CliError::new("\nError: Encountered some partition-level error, see the follow-up details.")),
    };
    let widths = [column_width(statuses.keys().map(|(topic, _)| &**topic), COLUMN_MIN), 10, COLUMN_MIN];
    println!("\n{}", format_row(&["TOPIC", "PARTITION", "STATUS"], &widths));
    for ((topic, partition), result) in &statuses {
        let status =
            result.as_ref().map_or_else(|error| format!("Error: {}", broker_message(error)), |()| "Successful".into());
        println!("{}", format_row(&[topic, partition, &status], &widths));
    }
    overall
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(text: &str) -> Result<(), String> {
        let options =
            ToolOptions::parse(OPTIONS, text.split(' ').map(String::from)).map_err(|error| error.to_string())?;
        let command = super::super::action(&options, &ACTIONS, "one").map_err(|failure| failure.message)?;
        check_invalid_args(&options, command, RULES)
            .and_then(|()| check_options(&options, command))
            .map_err(|failure| failure.message)
    }

    #[test]
    fn conflicting_options_are_rejected_with_kafka_messages() {
        for (text, expected) in [
            ("--describe", "Option [describe] takes one of these options: [group], [all-groups]"),
            ("--describe --group g --members --state", "takes at most one of these options"),
            ("--describe --group g --state Stable", "Option [describe] does not take a value for [state]"),
            ("--list --group g", "Option \"[group]\" can't be used with option \"[list]\""),
            ("--delete --group g --topic t", "does not support topic-specific offset deletion"),
            ("--delete-offsets --group g", "Option [delete-offsets] takes the following options: [group], [topic]"),
            ("--list --describe", "exactly one action"),
            ("--delete --group g --all-groups", "can't be used with option \"[all-groups]\""),
        ] {
            assert!(checked(text).is_err_and(|message| message.contains(expected)), "{text}: {:?}", checked(text));
        }
        for text in
            ["--list", "--list --state", "--list --state stable,empty --type", "--describe --all-groups --state"]
        {
            assert_eq!(checked(text), Ok(()), "{text}");
        }
    }

    #[test]
    fn validate_regex_reports_valid_and_invalid_patterns() {
        assert_eq!(validate_regex("or.*"), "The regular expression `or.*` is valid.");
        assert_eq!(validate_regex("("), "The regular expression `(` is invalid: unclosed group.");
    }
}
