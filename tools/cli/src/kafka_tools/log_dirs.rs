//! `kafka-log-dirs` (`org.apache.kafka.tools.LogDirsCommand`): the replicas in each log directory, and their sizes.

use super::{
    BOOTSTRAP, COMMAND_CONFIG, Tool, ToolClientConfig,
    lists::parse_brokers,
    options::{OptionSpec, ToolOptions},
};
use crate::{
    output::{CliError, comma_list},
    properties::split_list,
};
use administration::{health::ProbePlan, text::endpoint};
use client::{BrokerId, ClientError, ErrorCode, admin::BrokerDescription};
use collections::SortedSet;
use protocol::messages::{DescribeLogDirsRequest, describe_log_dirs_response::DescribeLogDirsResult};
use runtime::task::block_on_real;
use serde_json::{Value, json};
use std::process::ExitCode;

pub const TOOL: Tool = Tool {
    name: "kafka-log-dirs",
    about: "This tool shows how brokers use their log directories.",
    options: &[
        // Here `--broker-list` is not its alias.
        OptionSpec { names: &["--bootstrap-server"], ..BOOTSTRAP },
        COMMAND_CONFIG,
        OptionSpec::flag(&["--describe"], "Describe the log directories."),
        OptionSpec::value(&["--broker-list"], "ID,..", "Only these brokers."),
        OptionSpec::value(&["--topic-list"], "TOPIC,..", "Only these topics."),
    ],
    unsupported: &[],
    log: Some("error"),
    run,
};

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    let config = ToolClientConfig::new(options)?;
    options.required("--describe")?;
    let wanted = parse_brokers(options.get("--broker-list").unwrap_or_default())?;
    let topics: Vec<&str> = split_list(options.get("--topic-list").unwrap_or_default()).collect();
    block_on_real(async {
        let brokers = select(config.admin().describe_cluster().await?.brokers, &wanted)?;
        println!("Querying brokers for log directories information");
        let probes = ProbePlan::new(&config.cluster, config.timeout);
        let request = DescribeLogDirsRequest::default().with_topics(None);
        let mut described = Vec::new();
        for broker in &brokers {
            let response = probes.call(&endpoint(broker), &request).await?;
            if let Some(error) = ClientError::from_code(response.error_code, None) {
                return Err(CliError::from(error));
            }
            let directories: Vec<Value> = response.results.iter().map(|result| describe(result, &topics)).collect();
            described.push(json!({ "broker": broker.broker_id, "logDirs": directories }));
        }
        println!("Received log directory information from brokers {}", comma_list(&ids(&brokers)));
        println!("{}", json!({ "brokers": described, "version": 1 }));
        Ok(ExitCode::SUCCESS)
    })
}

fn ids(brokers: &[BrokerDescription]) -> Vec<BrokerId> {
    brokers.iter().map(|broker| broker.broker_id).collect()
}

/// Returns the wanted brokers, which must be live, or all if none is named.
fn select(mut live: Vec<BrokerDescription>, wanted: &SortedSet<BrokerId>) -> Result<Vec<BrokerDescription>, CliError> {
    let live_ids = ids(&live);
    let unknown: Vec<BrokerId> = wanted.iter().copied().filter(|id| !live_ids.contains(id)).collect();
    if !unknown.is_empty() {
        return Err(CliError::new(format!(
            "ERROR: The given brokers do not exist from --broker-list: {}. Current existent brokers: {}",
            comma_list(&unknown),
            comma_list(&live_ids)
        )));
    }
    live.retain(|broker| wanted.is_empty() || wanted.contains(&broker.broker_id));
    Ok(live)
}

/// Returns a directory with the replicas of `topics`, or of all topics if that is empty. The keys are in Kafka's order.
fn describe(directory: &DescribeLogDirsResult, topics: &[&str]) -> Value {
    let mut replicas = Vec::new();
    for topic in directory.topics.iter().filter(|topic| topics.is_empty() || topics.contains(&topic.name.as_str())) {
        for log in &topic.partitions {
            replicas.push(json!({
                "partition": format!("{}-{}", topic.name.as_str(), log.partition_index),
                "size": log.partition_size,
                "offsetLag": log.offset_lag,
                "isFuture": log.is_future_key,
            }));
        }
    }
    // Scripts search the output for the name of Kafka's exception.
    let error = ClientError::from_code(directory.error_code, None).map(|error| match error.code() {
        Some(ErrorCode::KafkaStorageError) => "org.apache.kafka.common.errors.KafkaStorageException",
        _ => "org.apache.kafka.common.errors.UnknownServerException",
    });
    json!({ "partitions": replicas, "error": error, "logDir": directory.log_dir.as_str() })
}
