//! `kafka-get-offsets` (`org.apache.kafka.tools.GetOffsetShell`).

use super::{
    BOOTSTRAP, COMMAND_CONFIG, Tool, ToolClientConfig, TopicFilter,
    options::{OptionSpec, ToolOptions},
};
use crate::output::CliError;
use client::{
    PartitionName,
    cluster::Cluster,
    consumer::{Consumer, ConsumerOptions},
};
use collections::SortedMap;
use protocol::ids::{PartitionIndex, WallMillis};
use runtime::task::block_on_real;
use std::process::ExitCode;

pub const TOOL: Tool = Tool {
    name: "kafka-get-offsets",
    about: "An interactive shell for getting topic-partition offsets.",
    options: OPTIONS,
    unsupported: &[],
    log: Some("error"),
    run,
};

const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP,
    COMMAND_CONFIG,
    OptionSpec::value(&["--topic"], "TOPIC", "A regular expression that selects topics. Default: all topics."),
    OptionSpec::value(&["--partitions"], "ID,..", "The partition ids. Default: all partitions."),
    OptionSpec::value(
        &["--topic-partitions"],
        "TOPIC:PART,..",
        "Topic-partition patterns: a regular expression, and a partition id or a range ID-ID with an exclusive end.",
    ),
    OptionSpec::value(
        &["--time"],
        "TIME",
        "The offset to get: latest, earliest, max-timestamp, earliest-local, latest-tiered, earliest-pending-upload, or \
         a Unix timestamp in milliseconds. Default: latest.",
    ),
    OptionSpec::flag(&["--exclude-internal-topics"], "Exclude internal topics."),
];

/// A topic filter and the partitions to select in matching topics
/// (`GetOffsetShell.createTopicPartitionFilterWithPatternList`).
struct TopicPartitionFilter {
    topics: TopicFilter,
    partitions: PartitionFilter,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum PartitionFilter {
    All,
    /// A range with an inclusive start and an exclusive end.
    Range(i32, i32),
    Some(Vec<i32>),
}

impl PartitionFilter {
    fn contains(&self, partition: i32) -> bool {
        match self {
            Self::All => true,
            Self::Range(from, to) => (*from..*to).contains(&partition),
            Self::Some(all) => all.contains(&partition),
        }
    }

    /// Parses a partition id, or a range whose start or end may be omitted. An empty string selects all partitions.
    fn parse(text: &str) -> Option<Self> {
        let end = |text: &str, default: i32| if text.is_empty() { Some(default) } else { text.parse().ok() };
        match text.split_once('-') {
            _ if text.is_empty() => Some(Self::All),
            Some((from, to)) => Some(Self::Range(end(from, 0)?, end(to, i32::MAX)?)),
            None => text.parse().ok().map(|id| Self::Some(vec![id])),
        }
    }
}

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    let settings = ToolClientConfig::new(options)?;
    if options.has("--topic-partitions") && (options.has("--topic") || options.has("--partitions")) {
        return Err(command_error("--topic-partitions cannot be used with --topic or --partitions"));
    }
    let rules = rules(options)?;
    let time = time(options.get("--time").unwrap_or("latest"))?;
    block_on_real(async {
        let admin = settings.admin();
        let mut timestamps = SortedMap::new();
        for topic in admin.list_topics().await.map_err(|error| command_error(&error.to_string()))? {
            let rules: Vec<&TopicPartitionFilter> =
                rules.iter().filter(|rule| rule.topics.allows(&topic.name, topic.is_internal)).collect();
            for partition in 0..topic.partitions as i32 {
                if rules.iter().any(|rule| rule.partitions.contains(partition)) {
                    timestamps.insert(PartitionName::new(&topic.name, PartitionIndex(partition)), time);
                }
            }
        }
        if timestamps.is_empty() {
            return Err(command_error("Could not match any topic-partitions with the specified filters"));
        }
        let consumer = Consumer::new(Cluster::new(settings.cluster.clone()), ConsumerOptions::default());
        let found = consumer.offsets_for_times(timestamps, settings.timeout).await;
        for (partition, found) in found.map_err(|error| command_error(&error.to_string()))? {
            // Omit a partition that has no matching record.
            if let Some(found) = found {
                println!("{}:{}:{}", partition.topic, partition.partition, found.offset);
            }
        }
        Ok(ExitCode::SUCCESS)
    })
}

fn command_error(reason: &str) -> CliError {
    CliError::new(format!("Error occurred: {reason}"))
}

fn rules(options: &ToolOptions) -> Result<Vec<TopicPartitionFilter>, CliError> {
    let exclude_internal = options.has("--exclude-internal-topics");
    if let Some(list) = options.get("--topic-partitions") {
        let rule = |part: &str| {
            let (topic, partitions) = part.split_once(':').unwrap_or((part, ""));
            let topic = Some(topic).filter(|topic| !topic.is_empty());
            let invalid = || command_error(&format!("Invalid rule specification: {part}"));
            let partitions = PartitionFilter::parse(partitions).ok_or_else(invalid)?;
            Ok(TopicPartitionFilter { topics: TopicFilter::new(topic, exclude_internal)?, partitions })
        };
        return list.split(',').map(str::trim).map(rule).collect();
    }
    let partitions = match options.get("--partitions") {
        Some(list) => {
            let ids: Result<Vec<i32>, _> = list.split(',').map(|id| id.trim().parse()).collect();
            PartitionFilter::Some(ids.map_err(|_| {
                command_error(&format!(
                    "--partitions expects a comma separated list of numeric partition ids, but received: {list}"
                ))
            })?)
        }
        None => PartitionFilter::All,
    };
    Ok(vec![TopicPartitionFilter { topics: TopicFilter::new(options.get("--topic"), exclude_internal)?, partitions }])
}

/// Parses `--time` into a ListOffsets timestamp (`OffsetSpec`, `ListOffsetsRequest`).
fn time(text: &str) -> Result<WallMillis, CliError> {
    match text {
        "latest" => Ok(WallMillis(-1)),
        "earliest" => Ok(WallMillis(-2)),
        "max-timestamp" => Ok(WallMillis(-3)),
        "earliest-local" => Ok(WallMillis(-4)),
        "latest-tiered" => Ok(WallMillis(-5)),
        "earliest-pending-upload" => Ok(WallMillis(-6)),
        number => number.parse().map(WallMillis).map_err(|_| {
            command_error(&format!(
                "Malformed time argument {text}. Please use -1 or latest / -2 or earliest / -3 or max-timestamp, or a \
                 specified long format timestamp"
            ))
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partition_range_excludes_its_end() {
        let contains = |text: &str| {
            let partitions = PartitionFilter::parse(text).expect("valid");
            (0..5).filter(|partition| partitions.contains(*partition)).map(|p| p.to_string()).collect::<String>()
        };
        assert_eq!(
            [contains(""), contains("2"), contains("1-3"), contains("3-"), contains("-2")],
            ["01234", "2", "12", "34", "01"]
        );
        assert_eq!(PartitionFilter::parse("x"), None);
    }

    #[test]
    fn time_option_accepts_names_and_timestamps() {
        assert_eq!(time("earliest").ok(), Some(WallMillis(-2)));
        assert_eq!(time("-3").ok(), time("max-timestamp").ok());
        assert_eq!(time("1000").ok(), Some(WallMillis(1000)));
        assert!(time("yesterday").is_err());
    }
}
