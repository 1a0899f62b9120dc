//! `kafka-leader-election` (`org.apache.kafka.tools.LeaderElectionCommand`): preferred and unclean elections (KIP-460).

use super::{
    BOOTSTRAP, COMMAND_CONFIG, Tool, ToolClientConfig, ZOOKEEPER, action, broker_message, check_invalid_args,
    lists::{parse_json, repeated},
    options::{OptionError, OptionSpec, ToolOptions},
};
use crate::{output::CliError, properties};
use client::{
    ErrorCode, PartitionIndex, PartitionName,
    admin::{AdminResults, ElectionType},
};
use runtime::task::block_on_real;
use serde::Deserialize;
use std::{path::Path, process::ExitCode};

pub const TOOL: Tool = Tool {
    name: "kafka-leader-election",
    about: "This tool elects new leaders for a set of partitions.",
    options: &[
        BOOTSTRAP,
        OptionSpec { names: &["--command-config", "--admin.config"], ..COMMAND_CONFIG },
        OptionSpec::value(&["--election-type"], "TYPE", "preferred, or unclean for partitions without a leader."),
        OptionSpec::flag(&["--all-topic-partitions"], "All partitions that need such an election."),
        OptionSpec::value(&["--topic"], "TOPIC", "The topic of one partition."),
        OptionSpec::value(&["--partition"], "INDEX", "The index of that partition."),
        OptionSpec::value(&["--path-to-json-file"], "FILE", EXAMPLE),
    ],
    unsupported: &[ZOOKEEPER],
    log: Some("error"),
    run,
};

const EXAMPLE: &str = r#"{"partitions":[{"topic":"orders","partition":0}]}"#;
const SELECTORS: &[&str] = &["--topic", "--all-topic-partitions", "--path-to-json-file"];

#[derive(Deserialize)]
struct ElectionFile {
    partitions: Vec<ElectionEntry>,
}

#[derive(Deserialize)]
struct ElectionEntry {
    topic: String,
    partition: i32,
}

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    let config = ToolClientConfig::new(options)?;
    let type_name = options.required("--election-type")?.to_ascii_uppercase();
    let election = match type_name.as_str() {
        "PREFERRED" => ElectionType::Preferred,
        "UNCLEAN" => ElectionType::Unclean,
        _ => return Err(CliError::new("--election-type must be preferred or unclean")),
    };
    let named = named_partitions(options)?;
    let results = block_on_real(async {
        let admin = config.admin();
        match named {
            Some(partitions) => admin.elect_leaders(election, &partitions).await,
            None => admin.elect_all_leaders(election).await,
        }
    })?;
    report(&type_name, results)
}

/// Returns the partitions that the options name, or `None` for `--all-topic-partitions`.
fn named_partitions(options: &ToolOptions) -> Result<Option<Vec<PartitionName>>, CliError> {
    let selector = action(options, SELECTORS, &SELECTORS.join(", "))?;
    check_invalid_args(options, selector, &[("--partition", &["--topic"])])?;
    if let Some(topic) = options.get("--topic") {
        let index = options.number("--partition")?.ok_or(OptionError::Missing("partition"))?;
        return Ok(Some(vec![PartitionName::new(topic, PartitionIndex(index))]));
    }
    let Some(path) = options.get("--path-to-json-file") else { return Ok(None) };
    let file: ElectionFile = parse_json(&properties::read_text(Path::new(path))?, EXAMPLE)?;
    let name = |entry: &ElectionEntry| PartitionName::new(&entry.topic, PartitionIndex(entry.partition));
    let partitions: Vec<PartitionName> = file.partitions.iter().map(name).collect();
    if let Some(tp) = repeated(&partitions) {
        return Err(CliError::new(format!("Replica election data contains duplicate partitions: [{tp}]")));
    }
    Ok(Some(partitions))
}

fn report(type_name: &str, results: AdminResults<()>) -> Result<ExitCode, CliError> {
    let mut elected = Vec::new();
    let mut unchanged = Vec::new();
    let mut failed = Vec::new();
    for (tp, result) in results {
        match result {
            Ok(()) => elected.push(tp),
            Err(error) if error.code() == Some(ErrorCode::ElectionNotNeeded) => unchanged.push(tp),
            Err(error) => failed.push((tp, error)),
        }
    }
    if !elected.is_empty() {
        println!("Successfully completed leader election ({type_name}) for partitions {}", elected.join(", "));
    }
    if !unchanged.is_empty() {
        println!("Valid replica already elected for partitions {}", unchanged.join(", "));
    }
    for (tp, error) in &failed {
        println!("Error completing leader election ({type_name}) for partition: {tp}: {}", broker_message(error));
    }
    if !failed.is_empty() {
        return Err(CliError::new(format!("{} replica(s) could not be elected", failed.len())));
    }
    Ok(ExitCode::SUCCESS)
}
