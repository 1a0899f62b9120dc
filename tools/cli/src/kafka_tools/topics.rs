//! `kafka-topics` (`org.apache.kafka.tools.TopicCommand`).

use super::{
    BOOTSTRAP, COMMAND_CONFIG, Tool, ToolClientConfig, TopicFilter, ZOOKEEPER, action, broker_message,
    check_invalid_args,
    options::{OptionError, OptionSpec, ToolOptions},
};
use crate::output::{CliError, comma_list};
use client::{
    ClientError,
    admin::{Admin, ConfigEntry, ConfigResource, NewTopic, PartitionDescription, TopicDescription},
};
use collections::SortedMap;
use metadata::config::topic_keys;
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, PartitionIndex},
};
use runtime::task::block_on_real;
use std::process::ExitCode;

pub const TOOL: Tool = Tool {
    name: "kafka-topics",
    about: "This tool helps to create, delete, describe, or change a topic.",
    options: OPTIONS,
    unsupported: &[
        ZOOKEEPER,
        ("--delete-config", "use kafka-configs.sh --alter --topic TOPIC --delete-config KEY"),
        ("--partition-size-limit-per-response", "omit it: pagination is automatic"),
    ],
    log: Some("error"),
    run,
};

const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP,
    COMMAND_CONFIG,
    OptionSpec::flag(&["--list"], "List all available topics."),
    OptionSpec::flag(&["--create"], "Create a new topic."),
    OptionSpec::flag(&["--delete"], "Delete a topic."),
    OptionSpec::flag(&["--alter"], "Increase a topic's partition count. (Use kafka-configs.sh to alter its configs.)"),
    OptionSpec::flag(&["--describe"], "List details for the given topics."),
    OptionSpec::value(&["--topic"], "TOPIC", "The topic name. Except with --create, it is a regular expression."),
    OptionSpec::value(&["--topic-id"], "ID", "The id of the topic to describe."),
    OptionSpec::values(&["--config"], "NAME=VALUE", "A config override for the topic being created."),
    OptionSpec::value(
        &["--partitions"],
        "COUNT",
        "The number of partitions. Default with --create: the controller's num.partitions.",
    ),
    OptionSpec::value(
        &["--replication-factor"],
        "COUNT",
        "The number of replicas of each partition. Default: the controller's default.replication.factor.",
    ),
    OptionSpec::value(
        &["--replica-assignment"],
        "BROKER:BROKER,..",
        "The replicas of each new partition, the preferred leader first.",
    ),
    OptionSpec::flag(&["--under-replicated-partitions"], "Show only under-replicated partitions."),
    OptionSpec::flag(&["--unavailable-partitions"], "Show only partitions without a leader."),
    OptionSpec::flag(
        &["--under-min-isr-partitions"],
        "Show only partitions whose ISR is smaller than min.insync.replicas.",
    ),
    OptionSpec::flag(&["--at-min-isr-partitions"], "Show only partitions whose ISR size equals min.insync.replicas."),
    OptionSpec::flag(&["--topics-with-overrides"], "Show only topics that have non-default configs."),
    OptionSpec::flag(&["--if-exists"], "Do nothing if the topic does not exist."),
    OptionSpec::flag(&["--if-not-exists"], "Do nothing if the topic already exists."),
    OptionSpec::flag(&["--exclude-internal"], "Exclude internal topics."),
];

const ACTIONS: [&str; 5] = ["--list", "--describe", "--create", "--alter", "--delete"];
const RULES: &[(&str, &[&str])] = &[
    ("--topic-id", &["--describe"]),
    ("--config", &["--create"]),
    ("--partitions", &["--create", "--alter"]),
    ("--replication-factor", &["--create"]),
    ("--replica-assignment", &["--create"]),
    ("--under-replicated-partitions", &["--describe"]),
    ("--unavailable-partitions", &["--describe"]),
    ("--under-min-isr-partitions", &["--describe"]),
    ("--at-min-isr-partitions", &["--describe"]),
    ("--topics-with-overrides", &["--describe"]),
    ("--if-exists", &["--alter", "--delete", "--describe"]),
    ("--if-not-exists", &["--create"]),
    ("--exclude-internal", &["--list", "--describe"]),
];
/// The prefix of Kafka's error messages for this tool.
const ERROR_PREFIX: &str = "Error while executing topic command : ";
/// The source of a config that has its default value (`DescribeConfigsResponse.ConfigSource.DEFAULT_CONFIG`).
const DEFAULT_SOURCE: i8 = 5;

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    let settings = ToolClientConfig::new(options)?;
    let command = action(options, &ACTIONS, "--list, --describe, --create, --alter or --delete")?;
    check_invalid_args(options, command, RULES)?;
    block_on_real(async {
        let admin = settings.admin();
        match command {
            "--list" => list(&admin, options).await,
            "--describe" => describe(&admin, options).await,
            "--create" => create(&admin, options).await,
            "--alter" => alter(&admin, options).await,
            _ => delete(&admin, options).await,
        }
    })?;
    Ok(ExitCode::SUCCESS)
}

fn command_error(error: ClientError) -> CliError {
    CliError::new(format!("{ERROR_PREFIX}{}", broker_message(&error)))
}

/// Returns the topics that match `--topic`. No match is an error, except with `--if-exists` or `--list`.
async fn selected_topics(admin: &Admin, options: &ToolOptions) -> Result<Vec<String>, CliError> {
    let filter = TopicFilter::new(options.get("--topic"), options.has("--exclude-internal"))?;
    let topics = filter.topics(admin).await.map_err(command_error)?;
    match options.get("--topic") {
        Some(name) if topics.is_empty() && !options.has("--if-exists") && !options.has("--list") => {
            Err(CliError::new(format!("{ERROR_PREFIX}Topic '{name}' does not exist as expected")))
        }
        _ => Ok(topics),
    }
}

async fn list(admin: &Admin, options: &ToolOptions) -> Result<(), CliError> {
    for topic in selected_topics(admin, options).await?.iter() {
        println!("{topic}");
    }
    Ok(())
}

async fn create(admin: &Admin, options: &ToolOptions) -> Result<(), CliError> {
    let name = options.required("--topic")?;
    let assignments = options.get("--replica-assignment").map(assignment).transpose()?.unwrap_or_default();
    if !assignments.is_empty() {
        let counts = [("--partitions", &[][..]), ("--replication-factor", &[][..])];
        check_invalid_args(options, "--replica-assignment", &counts)?;
    }
    let mut configs = SortedMap::new();
    for pair in options.all("--config") {
        let (key, value) = pair.split_once('=').ok_or_else(|| {
            CliError::new(
                "requirement failed: Invalid topic config: all configs to be added must be in the format \"key=val\".",
            )
        })?;
        configs.insert(key.trim().to_owned(), value.trim().to_owned());
    }
    if name.contains(['.', '_']) {
        println!(
            "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. \
             To avoid issues it is best to use either, but not both."
        );
    }
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: options.number("--partitions")?,
        replication_factor: options.number("--replication-factor")?,
        assignments,
        configs,
    };
    for (name, result) in admin.create_topics(&[topic], false).await.map_err(command_error)? {
        match result {
            Ok(_) => println!("Created topic {name}."),
            Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) && options.has("--if-not-exists") => {}
            Err(error) => return Err(command_error(error)),
        }
    }
    Ok(())
}

/// Parses `--replica-assignment`. In `1:2,2:3`, partition 0 is on brokers 1 and 2, and partition 1 on brokers 2 and 3.
fn assignment(text: &str) -> Result<SortedMap<PartitionIndex, Vec<BrokerId>>, OptionError> {
    let invalid = || OptionError::InvalidNumber { option: "--replica-assignment", value: text.to_owned() };
    let brokers = |part: &str| part.split(':').map(|id| id.trim().parse().map(BrokerId)).collect::<Result<Vec<_>, _>>();
    let partition =
        |(index, part): (usize, &str)| Ok((PartitionIndex(index as i32), brokers(part).map_err(|_| invalid())?));
    text.split(',').enumerate().map(partition).collect()
}

async fn alter(admin: &Admin, options: &ToolOptions) -> Result<(), CliError> {
    options.required("--topic")?;
    let count = options.required("--partitions").and_then(|_| options.number("--partitions"))?;
    let Some(count) = count else { return Ok(()) };
    let counts: SortedMap<String, i32> =
        selected_topics(admin, options).await?.into_iter().map(|name| (name, count)).collect();
    if counts.is_empty() {
        return Ok(());
    }
    for result in admin.create_partitions(&counts, false).await.map_err(command_error)?.into_values() {
        result.map_err(command_error)?;
    }
    Ok(())
}

async fn delete(admin: &Admin, options: &ToolOptions) -> Result<(), CliError> {
    options.required("--topic")?;
    let topics = selected_topics(admin, options).await?;
    if topics.is_empty() {
        return Ok(());
    }
    for result in admin.delete_topics(&topics).await.map_err(command_error)?.into_values() {
        result.map_err(command_error)?;
    }
    Ok(())
}

async fn describe(admin: &Admin, options: &ToolOptions) -> Result<(), CliError> {
    let topics = match options.get("--topic-id") {
        Some(id) => {
            let listed = admin.list_topics().await.map_err(command_error)?;
            let named = listed.into_iter().find(|topic| topic.topic_id.to_string() == id).map(|topic| topic.name);
            if named.is_none() && !options.has("--if-exists") {
                return Err(CliError::new(format!("{ERROR_PREFIX}TopicId '{id}' does not exist as expected")));
            }
            named.into_iter().collect()
        }
        None => selected_topics(admin, options).await?,
    };
    if topics.is_empty() {
        return Ok(());
    }
    let resources: Vec<ConfigResource> = topics.iter().cloned().map(ConfigResource::Topic).collect();
    let described = admin.describe_topics(&topics).await.map_err(command_error)?;
    let mut configs = SortedMap::new();
    for description in admin.describe_configs(&resources).await.map_err(command_error)? {
        if let (ConfigResource::Topic(name), Ok(entries)) = (description.resource, description.entries) {
            configs.insert(name, entries);
        }
    }
    let filter = DescribeFilter::new(options);
    for (name, topic) in described {
        match topic {
            Ok(topic) => print!("{}", filter.text(&name, &topic, configs.get(&name))),
            // The topic was deleted after it was listed.
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
            Err(error) => return Err(command_error(error)),
        }
    }
    Ok(())
}

/// The `--describe` options that filter topics and partitions.
#[derive(Clone, Copy, Debug, Default)]
struct DescribeFilter {
    under_replicated: bool,
    unavailable: bool,
    under_min_isr: bool,
    at_min_isr: bool,
    overrides: bool,
}

impl DescribeFilter {
    fn new(options: &ToolOptions) -> Self {
        Self {
            under_replicated: options.has("--under-replicated-partitions"),
            unavailable: options.has("--unavailable-partitions"),
            under_min_isr: options.has("--under-min-isr-partitions"),
            at_min_isr: options.has("--at-min-isr-partitions"),
            overrides: options.has("--topics-with-overrides"),
        }
    }

    fn filters_partitions(self) -> bool {
        self.under_replicated || self.unavailable || self.under_min_isr || self.at_min_isr
    }

    fn includes(self, partition: &PartitionDescription, min_isr: Option<usize>) -> bool {
        let in_sync = partition.isr.len();
        !self.filters_partitions()
            || (self.under_replicated && in_sync < partition.replicas.len())
            || (self.unavailable && partition.leader.is_none())
            || (self.under_min_isr && min_isr.is_some_and(|min| in_sync < min))
            || (self.at_min_isr && min_isr.is_some_and(|min| in_sync == min))
    }

    /// Formats a line for the topic and one for each partition, omitting those that are filtered out
    /// (`TopicService.describeTopic`).
    fn text(self, name: &str, topic: &TopicDescription, configs: Option<&SortedMap<String, ConfigEntry>>) -> String {
        let value = |entry: &ConfigEntry| entry.value.clone().unwrap_or_default();
        let min_isr = configs.and_then(|all| value(all.get(topic_keys::MIN_INSYNC_REPLICAS.name())?).parse().ok());
        let overridden: Vec<String> = configs
            .into_iter()
            .flatten()
            .filter(|(_, entry)| entry.source != DEFAULT_SOURCE)
            .map(|(key, entry)| format!("{key}={}", value(entry)))
            .collect();
        let mut text = String::new();
        let omits_topic_line = self.filters_partitions() || (self.overrides && overridden.is_empty());
        if !omits_topic_line {
            let replicas = topic.partitions.first().map_or(0, |partition| partition.replicas.len());
            text += &format_lines!(
                "Topic: {name}\tTopicId: {}\tPartitionCount: {}\tReplicationFactor: {replicas}\tConfigs: {}\n",
                topic.topic_id,
                topic.partitions.len(),
                overridden.join(",")
            );
        }
        if self.overrides {
            return text;
        }
        for partition in topic.partitions.iter().filter(|partition| self.includes(partition, min_isr)) {
            text += &partition_line(name, partition);
        }
        text
    }
}

fn partition_line(name: &str, partition: &PartitionDescription) -> String {
    let eligible = |brokers: &Option<Vec<BrokerId>>| brokers.as_deref().map_or("N/A".to_owned(), comma_list);
    format!(
        "\tTopic: {name}\tPartition: {}\tLeader: {}\tReplicas: {}\tIsr: {}\tElr: {}\tLastKnownElr: {}\n",
        partition.partition,
        partition.leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string()),
        comma_list(&partition.replicas),
        comma_list(&partition.isr),
        eligible(&partition.eligible_leader_replicas),
        eligible(&partition.last_known_eligible_leader_replicas),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::{LeaderEpoch, TopicId};

    fn topic() -> TopicDescription {
        let partition = |index: i32, leader: Option<i32>, isr: &[i32]| PartitionDescription {
            partition: PartitionIndex(index),
            leader: leader.map(BrokerId),
            leader_epoch: LeaderEpoch(4),
            replicas: vec![BrokerId(1), BrokerId(2), BrokerId(3)],
            isr: isr.iter().copied().map(BrokerId).collect(),
            eligible_leader_replicas: Some(Vec::new()),
            last_known_eligible_leader_replicas: None,
            offline_replicas: Vec::new(),
        };
        let partitions =
            vec![partition(0, Some(1), &[1, 2, 3]), partition(1, Some(2), &[2, 3]), partition(2, None, &[3])];
        TopicDescription { topic_id: TopicId::ZERO, is_internal: false, partitions }
    }

    fn configs() -> SortedMap<String, ConfigEntry> {
        let entry = |value: &str, source: i8| ConfigEntry {
            value: Some(value.to_owned()),
            source,
            is_read_only: false,
            is_sensitive: false,
            synonyms: Vec::new(),
        };
        SortedMap::from([
            ("min.insync.replicas".to_owned(), entry("2", 4)),
            ("retention.ms".to_owned(), entry("1", 1)),
            ("segment.ms".to_owned(), entry("1", DEFAULT_SOURCE)),
        ])
    }

    #[test]
    fn describe_output_matches_kafka_layout() {
        let text = DescribeFilter::default().text("orders", &topic(), Some(&configs()));
        let expected = "Topic: orders\tTopicId: AAAAAAAAAAAAAAAAAAAAAA\tPartitionCount: 3\tReplicationFactor: 3\tConfigs: \
                        min.insync.replicas=2,retention.ms=1\n\
                        \tTopic: orders\tPartition: 0\tLeader: 1\tReplicas: 1,2,3\tIsr: 1,2,3\tElr: \tLastKnownElr: N/A\n\
                        \tTopic: orders\tPartition: 1\tLeader: 2\tReplicas: 1,2,3\tIsr: 2,3\tElr: \tLastKnownElr: N/A\n\
                        \tTopic: orders\tPartition: 2\tLeader: none\tReplicas: 1,2,3\tIsr: 3\tElr: \tLastKnownElr: N/A\n";
        assert_eq!(text, expected);
    }

    #[test]
    fn describe_prints_only_partitions_matching_filter() {
        let partitions = |filter: DescribeFilter| {
            let text = filter.text("orders", &topic(), Some(&configs()));
            let index = |line: &str| line.split('\t').nth(2).map(|part| part.replace("Partition: ", ""));
            text.lines().map(|line| index(line).unwrap_or_default()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(partitions(DescribeFilter { under_replicated: true, ..DescribeFilter::default() }), "1 2");
        assert_eq!(partitions(DescribeFilter { unavailable: true, ..DescribeFilter::default() }), "2");
        assert_eq!(partitions(DescribeFilter { under_min_isr: true, ..DescribeFilter::default() }), "2");
        assert_eq!(partitions(DescribeFilter { at_min_isr: true, ..DescribeFilter::default() }), "1");
    }

    #[test]
    fn replica_assignment_parses_brokers_of_each_partition() {
        let parsed = assignment("1:2, 2:3").expect("valid");
        assert_eq!(parsed[&PartitionIndex(1)], [BrokerId(2), BrokerId(3)]);
        assert!(assignment("1:x").is_err());
    }
}
