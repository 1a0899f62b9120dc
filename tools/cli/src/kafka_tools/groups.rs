//! `kafka-groups` (`org.apache.kafka.tools.GroupsCommand`): lists the groups of all types.

use super::{
    BOOTSTRAP, COMMAND_CONFIG, Tool, ToolClientConfig, action, broker_message, check_invalid_args,
    options::{OptionSpec, ToolOptions},
};
use crate::output::CliError;
use collections::SortedSet;
use runtime::task::block_on_real;
use std::process::ExitCode;

pub const TOOL: Tool = Tool {
    name: "kafka-groups",
    about: "This tool helps to list groups of all types.",
    options: &[
        BOOTSTRAP,
        COMMAND_CONFIG,
        OptionSpec::flag(&["--list"], "List the groups."),
        OptionSpec::value(&["--group-type"], "TYPE", "Only groups of this type: classic, consumer, share or streams."),
        OptionSpec::value(&["--protocol"], "PROTOCOL", "Only groups with this protocol type."),
        OptionSpec::flag(&["--consumer"], "Only consumer groups, of either type."),
        OptionSpec::flag(&["--share"], "Only share groups."),
        OptionSpec::flag(&["--streams"], "Only streams groups."),
    ],
    unsupported: &[],
    log: Some("error"),
    run,
};

/// Each of the last three filters excludes all others.
const RULES: &[(&str, &[&str])] = &[
    ("--group-type", &[]),
    ("--protocol", &[]),
    ("--consumer", &["--consumer"]),
    ("--share", &["--share"]),
    ("--streams", &["--streams"]),
];
const COLUMN_MIN: usize = 20;

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    let config = ToolClientConfig::new(options)?;
    action(options, &["--list"], "--list.")?;
    let mut wanted = options.get("--group-type").map(str::to_ascii_lowercase);
    if wanted.as_deref().is_some_and(|name| !["classic", "consumer", "share", "streams"].contains(&name)) {
        return Err(CliError::new("--group-type must be a valid group type: classic, consumer, share or streams"));
    }
    if let Some(filter) = ["--consumer", "--share", "--streams"].into_iter().find(|filter| options.has(filter)) {
        check_invalid_args(options, filter, RULES)?;
        wanted = (filter != "--consumer").then(|| filter.trim_start_matches('-').to_owned());
    }
    let listed = block_on_real(async { config.admin().list_groups(&SortedSet::new(), &SortedSet::new()).await })
        .map_err(|error| CliError::new(format!("Error while executing groups command : {}", broker_message(&error))))?;
    let mut rows = Vec::new();
    for group in listed {
        let group_type = group.group_type.as_ref().map(ToString::to_string).unwrap_or_default();
        if wanted.as_ref().is_none_or(|wanted| wanted.eq_ignore_ascii_case(&group_type))
            && options.get("--protocol").is_none_or(|protocol| protocol == group.protocol_type)
            && (!options.has("--consumer") || group.is_consumer_group())
        {
            rows.push([group.group_id, group_type, group.protocol_type]);
        }
    }
    let width = rows.iter().flatten().map(|cell| cell.chars().count()).fold(COLUMN_MIN, usize::max);
    println!("{:width$} {:width$} {:width$}", "GROUP", "TYPE", "PROTOCOL");
    for [group, group_type, protocol] in rows {
        println!("{group:width$} {group_type:width$} {protocol:width$} ");
    }
    Ok(ExitCode::SUCCESS)
}
