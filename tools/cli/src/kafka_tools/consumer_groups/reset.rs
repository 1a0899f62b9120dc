//! `--reset-offsets` of `kafka-consumer-groups` and `kafka-share-groups`: plans, commits and prints an offset reset.

use super::{COLUMN_MIN, client_error, column_width, command_error, format_table, selected_groups, topics};
use crate::terminal::DataOutput;
use crate::{
    kafka_tools::{broker_message, options::ToolOptions},
    output::{CliError, comma_list},
    properties,
};
use administration::consumer_groups::group_cell;
use administration::consumer_groups::{
    ConsumerGroupService, GroupKind, OffsetAdjustment, PartitionReset, ResetError, ResetScope, ResetTarget, parse_plan,
};
use administration::times;
use protocol::ids::Offset;
use std::path::Path;

/// The options that select the target of a reset. Exactly one is required.
const TARGET_OPTIONS: [&str; 8] = [
    "--to-offset",
    "--to-datetime",
    "--by-duration",
    "--to-earliest",
    "--to-latest",
    "--to-current",
    "--shift-by",
    "--from-file",
];
const NO_EXECUTE: &str = "WARN: No action will be performed as the --execute option is missing. You should add the --dry-run option explicitly if \
     you are scripting this command and want to keep the current default behavior without prompting.";
/// The maximum length of an unquoted CSV field, as in Kafka's CSV writer.
const UNQUOTED_LEN_MAX: usize = 24;

pub(super) async fn run(groups: &ConsumerGroupService, kind: GroupKind, options: &ToolOptions) -> Result<(), CliError> {
    let scope = scope(options)?;
    let option = target_option(options)?;
    if options.has("--dry-run") && options.has("--execute") {
        return Err(CliError::new("Option [reset-offsets] only accepts one of [execute] and [dry-run]"));
    }
    if !options.has("--dry-run") && !options.has("--execute") {
        eprintln!("{NO_EXECUTE}");
    }
    let mut resets = Vec::new();
    let mut errors = Vec::new();
    for group in selected_groups(groups, kind, options).await? {
        let target = target(options, option, kind, &group)?;
        if matches!(&target, ResetTarget::Plan(plan) if plan.is_empty()) {
            errors.push(format_lines!("\nError: No reset plan for group {group} found."));
            continue;
        }
        match reset(groups, &group, kind, &scope, &target, options.has("--execute")).await {
            Ok(plan) => resets.push((group, plan)),
            Err(ResetError::HasMembers { group, .. }) if kind == GroupKind::Share => {
                errors.push(format_lines!("Share group '{group}' is not empty."));
            }
            Err(ResetError::HasMembers { group, state }) => errors.push(format_lines!(
                "\nError: Assignments can only be reset if the group '{group}' is inactive, but the current state is {state}."
            )),
            Err(error) => {
                // Do not return yet: the table must show the groups that were already reset.
                errors.push(reset_error(kind, &error).message);
                break;
            }
        }
    }
    let is_single = options.all("--group").count() == 1;
    match options.has("--export") {
        true => DataOutput::print(&(csv(&resets, is_single) + "\n"))?,
        false => print!("{}", table(&resets)),
    }
    let last = errors.pop();
    for message in &errors {
        eprint!("{message}\n");
    }
    last.map_or(Ok(()), |message| Err(CliError::new(message)))
}

async fn reset(
    groups: &ConsumerGroupService,
    group: &str,
    kind: GroupKind,
    scope: &ResetScope,
    target: &ResetTarget,
    is_executed: bool,
) -> Result<Vec<PartitionReset>, ResetError> {
    groups.check_empty(group, Some(kind)).await?;
    let plan = match groups.plan(group, kind, scope, target).await {
        // With --all-topics, a group without committed offsets has an empty plan.
        Err(ResetError::NoCommittedOffsets(_)) => Vec::new(),
        planned => planned?,
    };
    for planned in plan.iter() {
        print_warning(planned);
    }
    if is_executed {
        groups.commit_plan(group, kind, &plan).await?;
    }
    Ok(plan)
}

fn scope(options: &ToolOptions) -> Result<ResetScope, CliError> {
    match (options.has("--all-topics"), options.has("--topic"), options.has("--from-file")) {
        (.., true) => Ok(ResetScope::Plan),
        (true, ..) => Ok(ResetScope::Committed),
        (_, true, _) => Ok(ResetScope::Topics(topics(options)?)),
        _ => Err(CliError::new("One of the reset scopes should be defined: --all-topics, --topic.")),
    }
}

/// Returns the one option of [`TARGET_OPTIONS`] that is given.
fn target_option(options: &ToolOptions) -> Result<&'static str, CliError> {
    let target_option: Vec<&str> = TARGET_OPTIONS.into_iter().filter(|target| options.has(target)).collect();
    let bare = |name: &str| name.trim_start_matches('-').to_owned();
    match target_option[..] {
        [target] => Ok(target),
        [one, other, ..] => {
            Err(CliError::new(format!("Option \"[{}]\" can't be used with option \"[{}]\"", bare(one), bare(other))))
        }
        [] => {
            let names: Vec<String> = TARGET_OPTIONS.iter().map(|target| format!("[{}]", bare(target))).collect();
            let names = names.join(", ");
            Err(CliError::new(format!("Option '[reset-offsets]' requires one of the following scenarios: {names}")))
        }
    }
}

fn target(options: &ToolOptions, option: &str, kind: GroupKind, group: &str) -> Result<ResetTarget, CliError> {
    let value = options.get(option).unwrap_or_default();
    Ok(match option {
        "--to-offset" => ResetTarget::Offset(Offset(options.number("--to-offset")?.unwrap_or_default())),
        "--shift-by" => ResetTarget::Shift(options.number("--shift-by")?.unwrap_or_default()),
        "--to-datetime" | "--by-duration" => {
            ResetTarget::Time(times::parse(value).map_err(|error| command_error(kind, &error))?)
        }
        "--to-earliest" => ResetTarget::Earliest,
        "--to-latest" => ResetTarget::Latest,
        "--to-current" => ResetTarget::Current,
        _ => {
            let text = properties::read_text(Path::new(value))?;
            if options.all("--group").count() != 1
                && text
                    .lines()
                    .any(|line| line.trim_end_matches([',', ';', '\t', ' ']).split([',', ';', '\t']).count() == 3)
            {
                return Err(command_error(
                    kind,
                    &format!("{value}: a plan for several groups needs GROUP,TOPIC,PARTITION,OFFSET"),
                ));
            }
            ResetTarget::Plan(
                parse_plan(&text, group).map_err(|error| command_error(kind, &format!("{value}: {error}")))?,
            )
        }
    })
}

fn reset_error(kind: GroupKind, error: &ResetError) -> CliError {
    match error {
        ResetError::UnknownPartitions(absent) => {
            command_error(kind, &format!("The partitions \"{}\" do not exist", comma_list(absent)))
        }
        ResetError::NoLeaders(leaderless) => {
            command_error(kind, &format!("The partitions \"{}\" have no leader", comma_list(leaderless)))
        }
        ResetError::NoOffsetToShift(partition) => command_error(
            kind,
            &format!("Cannot shift offset for partition {partition} since there is no current committed offset"),
        ),
        ResetError::CommitFailed { error: error @ client::ClientError::Broker { .. }, .. } => {
            command_error(kind, &broker_message(error))
        }
        ResetError::CommitFailed { error, .. } | ResetError::Client(error) => client_error(kind, error),
        ResetError::HasMembers { .. }
        | ResetError::WrongKind(..)
        | ResetError::UnknownTopic(_)
        | ResetError::NoCommittedOffsets(_) => command_error(kind, &error.to_string()),
    }
}

/// Prints Kafka's warning if the new offset differs from the requested one.
fn print_warning(reset: &PartitionReset) {
    let partition = &reset.partition;
    let to = reset.new_offset;
    match reset.adjustment {
        Some(OffsetAdjustment::AboveEnd { requested }) => eprintln!(
            "WARN New offset ({requested}) is higher than latest offset for topic partition {partition}. Value will be set to {to}."
        ),
        Some(OffsetAdjustment::BelowStart { requested }) => eprintln!(
            "WARN New offset ({requested}) is lower than earliest offset for topic partition {partition}. Value will be set to {to}."
        ),
        Some(OffsetAdjustment::NoRecordAfterTime) => println!(
            "\nWarn: Partition {} from topic {} is empty. Falling back to latest known offset.",
            partition.partition, partition.topic
        ),
        Some(OffsetAdjustment::NoCommittedOffset) | None => {}
    }
}

fn table(resets: &[(String, Vec<PartitionReset>)]) -> String {
    if resets.is_empty() {
        return "\n".to_owned();
    }
    let topic_names = resets.iter().flat_map(|(_, plan)| plan.iter().map(|reset| &*reset.partition.topic));
    let widths =
        [column_width(resets.iter().map(|(group, _)| &**group), COLUMN_MIN), column_width(topic_names, COLUMN_MIN), 10];
    let mut rows = Vec::new();
    for (group, plan) in resets {
        for PartitionReset { partition: tp, new_offset, .. } in plan {
            rows.push(vec![group.clone(), tp.topic.to_string(), tp.partition.to_string(), new_offset.to_string()]);
        }
    }
    format_table(&["GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"], &widths, &rows)
}

fn csv(resets: &[(String, Vec<PartitionReset>)], is_single: bool) -> String {
    let field = |text: &str| match text.len() > UNQUOTED_LEN_MAX || text.chars().any(|symbol| symbol <= ',') {
        true => format!("\"{}\"", text.replace('"', "\"\"")),
        false => text.to_owned(),
    };
    let mut text = String::new();
    for (group, plan) in resets {
        for reset in plan {
            if !is_single {
                text += &format!("{},", field(&group_cell(group)));
            }
            text += &format!("{},{},{}\n", field(&reset.partition.topic), reset.partition.partition, reset.new_offset);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::PartitionName;
    use protocol::ids::PartitionIndex;

    fn resets(group: &str, topic: &str) -> Vec<(String, Vec<PartitionReset>)> {
        let partition = PartitionName::new(topic, PartitionIndex(1));
        vec![(
            group.to_owned(),
            vec![PartitionReset { partition, current: None, new_offset: Offset(7), adjustment: None }],
        )]
    }

    #[test]
    fn exported_csv_parses_as_reset_plan() {
        for (group, topic, line) in [
            ("billing", "orders", "orders,1,7\n"),
            ("billing", "orders.of.all.our.customers", "\"orders.of.all.our.customers\",1,7\n"),
        ] {
            let written = csv(&resets(group, topic), true);
            assert_eq!(written, line);
            assert_eq!(parse_plan(&written, group).expect("the plan is valid").len(), 1);
        }
        for group in ["=1+1", "'=1+1", "a,orders,0,0\norders,0,0\n"] {
            let written = csv(&resets(group, "orders"), false);
            assert!(!written.trim_start_matches('"').starts_with('='), "{written}");
            assert_eq!(parse_plan(&written, group).expect("the plan is valid").len(), 1);
            assert_eq!(parse_plan(&written, "a").expect("the plan is valid").len(), 0);
        }
        let written = csv(&resets("a,\"b\"", "orders"), false);
        assert_eq!(written, "\"a,\"\"b\"\"\",orders,1,7\n");
        assert_eq!(parse_plan(&written, "a,\"b\"").expect("the plan is valid").len(), 1);
        assert_eq!(parse_plan(&written, "other").expect("the plan is valid").len(), 0);
    }

    #[test]
    fn reset_table_matches_kafka_layout() {
        assert_eq!(
            table(&resets("billing", "orders")),
            "\nGROUP           TOPIC           PARTITION  NEW-OFFSET\nbilling         orders          1          7\n"
        );
    }
}
