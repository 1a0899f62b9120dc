//! `gregor group`: group administration, the equivalent of `kafka-consumer-groups` and `kafka-share-groups`.

mod describe;
mod rebalances;
mod reset;

use super::{BootstrapArgs, Intent};
use crate::{
    output::{self, CliError, OutputFormat},
    session::{Access, Dependency, Session, did_you_mean},
};
use administration::{
    changes::explain,
    consumer_groups::{ConsumerGroupService, GroupKind, PartitionLag, TopicScope},
    shell,
};
use clap::Subcommand;
use client::{
    PartitionName,
    admin::{GroupState, GroupType},
};
use collections::{SortedMap, SortedSet};
use protocol::error_code::ErrorCode;
use runtime::task::block_on_real;
use serde_json::{Value, json};
use std::{process::ExitCode, time::Duration};

/// The time that each request for the lag may add to the list of groups.
const LAG_TIMEOUT: Duration = Duration::from_secs(5);

/// List, describe and delete consumer and share groups, and reset their offsets
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor group list --state stable,empty\n  gregor group describe billing\n  gregor group reset-offsets billing --topic orders --to-earliest --execute\n  gregor group delete billing\n  gregor config set share.auto.offset.reset=earliest --group workers"
)]
pub struct GroupArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// Output format
    #[arg(long, short, value_enum, default_value = "table", global = true)]
    output: OutputFormat,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// List groups with their type, protocol type, state and lag
    ///
    /// LAG is the sum of the lags that `describe` shows. A dash means that the group has no offsets, or that the lag in
    /// one of its partitions is unknown.
    #[command(
        after_help = "Examples:\n  gregor group list\n  gregor group list --state stable --type consumer -o json"
    )]
    List {
        /// List only the groups in these states
        #[arg(long, value_name = "STATE,..", value_delimiter = ',', value_parser = state)]
        state: Vec<GroupState>,
        /// List only the groups of these types: classic, consumer (KIP-848), share or streams
        #[arg(long = "type", value_name = "TYPE,..", value_delimiter = ',', value_parser = kind)]
        types: Vec<GroupType>,
    },
    Describe(describe::DescribeGroupsArgs),
    ResetOffsets(reset::ResetOffsetsArgs),
    /// Delete empty groups and their committed offsets
    #[command(after_help = "Examples:\n  gregor group delete billing\n  gregor group delete billing reports")]
    Delete {
        /// Groups to delete
        #[arg(required = true)]
        names: Vec<String>,
    },
    /// Delete a group's committed offsets for topics that no member subscribes to
    ///
    /// A share group must have no members, and loses its state for whole topics.
    #[command(
        after_help = "Examples:\n  gregor group delete-offsets billing --topic orders\n  gregor group delete-offsets billing --topic orders:0,1"
    )]
    DeleteOffsets {
        /// Group ID
        group: String,
        /// Topic, optionally with a list of partitions; can be repeated
        #[arg(long = "topic", required = true, value_name = "TOPIC[:PARTITION,..]", value_parser = TopicScope::parse)]
        topics: Vec<TopicScope>,
    },
}

fn state(text: &str) -> Result<GroupState, String> {
    match GroupState::from_name(text.trim()) {
        GroupState::Other(name) => {
            let known: Vec<String> = GroupState::known().map(|state| state.to_string()).collect();
            Err(format!("unknown group state {name}: expected one of {}", known.join(", ")))
        }
        known => Ok(known),
    }
}

fn kind(text: &str) -> Result<GroupType, String> {
    match GroupType::from_name(text.trim()) {
        GroupType::Other(name) => {
            Err(format!("unknown group type {name}: expected classic, consumer, share or streams"))
        }
        known => Ok(known),
    }
}

impl GroupArgs {
    /// Runs the selected `gregor group` subcommand.
    pub fn run(self) -> Result<ExitCode, CliError> {
        block_on_real(async move {
            let session = self.bootstrap.connect(self.command.intent()).await?;
            let groups = ConsumerGroupService::new(session.options(), session.timeout);
            let format = self.output;
            if let Command::Describe(describe) = &self.command
                && let Some(interval) = describe.watch
            {
                return Box::pin(describe.repeat(&session, &groups, format, interval)).await;
            }
            let dependency = self.command.dependency();
            let work = async {
                match self.command {
                    Command::List { state, types } => list(&session, &groups, state, types, format).await,
                    Command::Describe(describe) => Box::pin(describe.run(&groups, format)).await,
                    Command::ResetOffsets(reset) => Box::pin(reset.run(&session, &groups, format)).await,
                    Command::Delete { names } => delete(&groups, names, format).await,
                    Command::DeleteOffsets { group, topics } => {
                        Box::pin(delete_offsets(&groups, &group, &topics, format)).await
                    }
                }
            };
            session.watch(dependency, work).await
        })?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Command {
    fn intent(&self) -> Intent {
        match self {
            Self::List { .. } | Self::Describe(_) => Intent::Read,
            Self::ResetOffsets(reset) => Intent::change_if(reset.execute),
            Self::Delete { .. } | Self::DeleteOffsets { .. } => Intent::Change,
        }
    }

    fn dependency(&self) -> Dependency {
        match self {
            Self::List { .. } => Dependency::Brokers,
            Self::Describe(describe) => describe.dependency(),
            Self::ResetOffsets(reset) => reset.dependency(),
            Self::Delete { names } => Dependency::Groups(names.clone(), Access::Change),
            Self::DeleteOffsets { group, .. } => Dependency::Groups(vec![group.clone()], Access::Change),
        }
    }
}

/// Returns the lag of those groups for which it is known, and says on standard error why it is not for the others.
async fn total_lags(session: &Session, names: SortedSet<String>) -> SortedMap<String, i64> {
    let groups = ConsumerGroupService::new(session.options(), LAG_TIMEOUT);
    let mut described = SortedMap::new();
    for (name, outcome) in Box::pin(groups.admin.describe_groups(&names)).await {
        match outcome {
            Ok(description) => drop(described.insert(name, description)),
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => {}
            Err(error) => eprintln!("gregor: the lag of group {name} is unknown: {}", explain(&error)),
        }
    }
    let lags = Box::pin(groups.lags(&described)).await.unwrap_or_else(|error| {
        eprintln!("gregor: the lag is unknown: {}", explain(&error));
        SortedMap::new()
    });
    lags.into_iter().filter_map(|(name, rows)| Some((name, PartitionLag::total(&rows)?))).collect()
}

async fn list(
    session: &Session,
    groups: &ConsumerGroupService,
    states: Vec<GroupState>,
    types: Vec<GroupType>,
    format: OutputFormat,
) -> Result<(), CliError> {
    let listed = groups.admin.list_groups(&states.into_iter().collect(), &types.into_iter().collect()).await?;
    let with_offsets = listed.iter().filter(|group| GroupKind::of_listed(group).is_some());
    let lags = Box::pin(total_lags(session, with_offsets.map(|group| group.group_id.clone()).collect())).await;
    let rows: Vec<Vec<Value>> = listed
        .into_iter()
        .map(|group| {
            let lag = lags.get(&group.group_id).copied();
            vec![
                group.group_id.into(),
                group.group_type.map(|kind| kind.to_string()).into(),
                Some(group.protocol_type).filter(|name| !name.is_empty()).into(),
                group.state.map(|state| state.to_string()).into(),
                lag.into(),
            ]
        })
        .collect();
    output::print_rows(format, &["GROUP", "TYPE", "PROTOCOL-TYPE", "STATE", "LAG"], &rows)
}

/// Converts a coordinator's error for one group into a one-line message.
async fn group_failure(groups: &ConsumerGroupService, group: &str, error: &client::ClientError) -> CliError {
    CliError::new(match error.code() {
        Some(ErrorCode::GroupIdNotFound) => {
            let known = Box::pin(groups.group_ids(None)).await.unwrap_or_default().into_iter();
            format!("group {group} does not exist{}", did_you_mean(group, known.filter(|id| id != group)))
        }
        Some(ErrorCode::NonEmptyGroup) => {
            let describe = shell::command("group describe", group, &["--members"], &[]);
            format!("group {group} has active members: stop them first (see `{describe}`)")
        }
        _ => format!("group {group}: {}", explain(error)),
    })
}

/// The same for the error of a request that changes the group.
async fn change_failure(groups: &ConsumerGroupService, group: &str, error: client::ClientError) -> CliError {
    match &error {
        client::ClientError::Broker { code: ErrorCode::GroupIdNotFound | ErrorCode::NonEmptyGroup, .. } => {
            group_failure(groups, group, &error).await
        }
        _ => CliError::of_change(format!("group {group}"), error),
    }
}

async fn delete(groups: &ConsumerGroupService, names: Vec<String>, format: OutputFormat) -> Result<(), CliError> {
    let mut changes = Vec::new();
    for (group, outcome) in groups.admin.delete_groups(&names.into_iter().collect()).await {
        changes.push(match outcome {
            Ok(()) => Ok((format!("deleted group {group}"), json!({ "group": group }))),
            Err(error) => Err(change_failure(groups, &group, error).await),
        });
    }
    output::print_changes(format, changes)
}

async fn delete_offsets(
    groups: &ConsumerGroupService,
    group: &str,
    topics: &[TopicScope],
    format: OutputFormat,
) -> Result<(), CliError> {
    let kind = match groups.admin.describe_groups(&SortedSet::from([group.to_owned()])).await.remove(group) {
        Some(Ok(described)) => GroupKind::of(&described),
        // The next request fails too, or finds no offsets.
        Some(Err(_)) | None => GroupKind::Consumer,
    };
    let committed = match groups.offsets_of(group, kind).await {
        Ok(offsets) => offsets.partitions(),
        Err(error) => return Err(group_failure(groups, group, &error).await),
    };
    let mut partitions: SortedSet<PartitionName> = SortedSet::new();
    for topic in topics {
        let selected = topic.select(committed.iter());
        let unknown = selected.iter().find(|partition| !committed.contains(*partition));
        if let Some(partition) = unknown {
            return Err(CliError::new(format!("group {group} has no committed offset for {partition}")));
        }
        if selected.is_empty() {
            let name = &topic.topic;
            let known = committed.iter().map(|partition| partition.topic.to_string());
            let suggestion = did_you_mean(name, known);
            return Err(CliError::new(format!("group {group} has no committed offsets for topic {name}{suggestion}")));
        }
        partitions.extend(selected);
    }
    if kind == GroupKind::Share {
        return delete_share_offsets(groups, group, topics, format).await;
    }
    let outcomes = match groups.admin.delete_group_offsets(group, &partitions).await {
        Ok(outcomes) => outcomes,
        Err(error) => return Err(change_failure(groups, group, error).await),
    };
    let changes = outcomes.into_iter().map(|(partition, outcome)| match outcome {
        Ok(()) => Ok((
            format!("deleted the offset of group {group} for {partition}"),
            json!({ "group": group, "topic": &*partition.topic, "partition": partition.partition.0 }),
        )),
        Err(error) if error.code() == Some(ErrorCode::GroupSubscribedToTopic) => Err(CliError::new(format!(
            "{partition}: group {group} is subscribed to the topic: stop its consumers first"
        ))),
        Err(error) => Err(CliError::of_change(partition, error)),
    });
    output::print_changes(format, changes)
}

async fn delete_share_offsets(
    groups: &ConsumerGroupService,
    group: &str,
    topics: &[TopicScope],
    format: OutputFormat,
) -> Result<(), CliError> {
    if let Some(TopicScope { topic, .. }) = topics.iter().find(|topic| !topic.partitions.is_empty()) {
        return Err(CliError::usage(format!(
            "a share group deletes the offsets of whole topics: write {}",
            shell::option("--topic", topic)
        )));
    }
    let names = topics.iter().map(|topic| topic.topic.clone()).collect();
    let outcomes = match groups.admin.delete_share_group_offsets(group, &names).await {
        Ok(outcomes) => outcomes,
        Err(error) => return Err(change_failure(groups, group, error).await),
    };
    let changes = outcomes.into_iter().map(|(topic, outcome)| match outcome {
        Ok(()) => {
            Ok((format!("deleted the offsets of group {group} for {topic}"), json!({ "group": group, "topic": topic })))
        }
        Err(error) => Err(CliError::of_change(topic, error)),
    });
    output::print_changes(format, changes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_filters_reject_unknown_states_and_types() {
        assert_eq!(state("stable"), Ok(GroupState::Stable));
        assert!(
            state("happy").is_err_and(|message| message.contains("unknown group state happy: expected one of Empty, "))
        );
        assert_eq!(kind("Classic"), Ok(GroupType::Classic));
        assert_eq!(kind("share"), Ok(GroupType::Share));
        assert!(kind("modern").is_err());
    }
}
