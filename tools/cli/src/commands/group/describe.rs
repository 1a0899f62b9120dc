//! `gregor group describe`: the offsets, consumer lag, members, state and rebalances of groups.

use super::{group_failure, rebalances};
use crate::{
    output::{self, CliError, OutputFormat},
    session::{Access, Dependency, Session},
    transaction_hints,
};
use administration::consumer_groups::{ConsumerGroupService, PartitionLag, by_topic};
use client::{
    PartitionName,
    admin::{GroupDescription, GroupState, GroupType},
};
use collections::{SortedMap, SortedSet};
use runtime::time;
use serde_json::{Value, json};
use std::time::Duration;

/// Show the committed offset, lag and assigned consumer of each partition, and the latest rebalances
///
/// LAG is the log end offset minus the committed offset. With compaction or transactions, the number of unread records
/// can be lower. LAG-SECONDS is the age of the first unread record, or 0 if there is none. For a group that keeps up,
/// it stays below the time that a record takes to be consumed, regardless of throughput; for a stalled group, it grows
/// by one every second. The age is computed by fetching that record, whose timestamp is set by the producer unless the
/// topic has message.timestamp.type=LogAppendTime. A dash marks a value that is unknown or absent: no committed offset,
/// no leader, or no assigned member.
///
/// Every partition of the group's topics is listed. One without a committed offset lags by its whole log.
///
/// For a share group, CURRENT-OFFSET is the start offset, below which every record is finished, and LAG counts the
/// unfinished offsets from there. Both are unknown until the first fetch. Use --members for the assignment.
///
/// For a streams group, the partitions are the inputs of its tasks, and a line says why it is not ready.
///
/// The table of a named group is followed by its last five rebalances: when each started, how long it took, why, and
/// whom it waited for. MOVED counts the partitions that members received. Use --rebalances for all that the coordinator
/// has, or for JSON. Apache Kafka keeps no such history.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor group describe billing\n  gregor group describe billing --watch\n  gregor group describe --all --overview\n  gregor \
         group describe billing --members -o json\n  gregor group describe billing --rebalances\n  # Export the committed offsets for reset-offsets \
         --from-file:\n  gregor group describe billing -o json | jq -r '.[] | select(.current_offset) | [.topic, \
         .partition, .current_offset] | @csv'"
)]
pub struct DescribeGroupsArgs {
    /// Groups to describe
    #[arg(required_unless_present = "all")]
    names: Vec<String>,
    /// Describe all consumer groups, share groups and streams groups
    #[arg(long, conflicts_with = "names")]
    all: bool,
    /// Show the members and their assigned partitions
    #[arg(long, conflicts_with = "overview")]
    members: bool,
    /// Show the group's state and coordinator
    #[arg(long)]
    overview: bool,
    /// Show the active and standby tasks of each member of a streams group
    #[arg(long, conflicts_with_all = ["members", "overview"])]
    tasks: bool,
    /// Show the recent rebalances: when, why, how long, and whom each waited for
    #[arg(long, conflicts_with_all = ["members", "overview", "tasks"])]
    rebalances: bool,
    /// Print the description repeatedly at this interval, until interrupted
    #[arg(short, long, value_parser = metadata::config::duration::parse, value_name = "DURATION")]
    #[arg(num_args = 0..=1, default_missing_value = "1s")]
    pub(super) watch: Option<Duration>,
}

type GroupDescriptions = SortedMap<String, GroupDescription>;

impl DescribeGroupsArgs {
    /// Returns the part of the cluster that the command needs.
    pub fn dependency(&self) -> Dependency {
        if self.all { Dependency::Brokers } else { Dependency::Groups(self.names.clone(), Access::Read) }
    }

    /// Describes the groups again and again. After the first time it outlasts a failure, such as that of a coordinator.
    pub async fn repeat(
        &self,
        session: &Session,
        groups: &ConsumerGroupService,
        format: OutputFormat,
        interval: Duration,
    ) -> Result<(), CliError> {
        let describe = || session.watch(self.dependency(), self.run(groups, format));
        describe().await?;
        loop {
            time::sleep(interval).await;
            if format == OutputFormat::Table {
                println!("\n{}", time::format_wall(time::wall_now()));
            }
            if let Err(error) = describe().await {
                eprintln!("gregor: {error}");
            }
        }
    }

    /// Prints the groups that could be described, and fails if any could not.
    pub async fn run(&self, groups: &ConsumerGroupService, format: OutputFormat) -> Result<(), CliError> {
        let names = if self.all { groups.group_ids(None).await? } else { self.names.iter().cloned().collect() };
        let shows_lags = !(self.members || self.overview || self.tasks || self.rebalances);
        let adds_rebalances = shows_lags && !self.all && format == OutputFormat::Table;
        let outcomes = if self.rebalances || adds_rebalances {
            groups.admin.describe_groups_with_rebalances(&names).await
        } else {
            groups.admin.describe_groups(&names).await
        };

        let mut described = GroupDescriptions::new();
        let mut failures = Vec::new();
        for (group, outcome) in outcomes {
            match outcome {
                Ok(description) => drop(described.insert(group, description)),
                Err(error) => failures.push(group_failure(groups, &group, &error).await),
            }
        }
        // If every lookup failed, do not print an empty table.
        if !described.is_empty() || failures.is_empty() {
            match (self.members, self.overview) {
                (true, _) => print_members(&described, format)?,
                (_, true) => print_states(groups, &described, format).await?,
                _ if self.tasks => print_tasks(&described, format)?,
                _ if self.rebalances => failures.extend(rebalances::print_all(&described, format)?),
                _ => print_lags(groups, &described, format).await?,
            }
        }
        if adds_rebalances {
            rebalances::print_latest(&described);
        }
        for (group, description) in &described {
            for status in &description.statuses {
                eprintln!("group {group}: {status}");
            }
        }
        output::report_failures(failures)
    }
}

async fn print_lags(
    groups: &ConsumerGroupService,
    described: &GroupDescriptions,
    format: OutputFormat,
) -> Result<(), CliError> {
    let mut rows = Vec::new();
    let mut lagging = SortedSet::new();
    for (group, mut lags) in groups.lags(described).await? {
        lags.sort_by(|one, other| one.partition.cmp(&other.partition));
        let ages = groups.unread_ages(&lags).await;
        rows.extend(lags.iter().map(|lag| row(&group, lag, ages.get(&lag.partition))));
        for failure in lags.iter().filter_map(PartitionLag::failure) {
            eprintln!("group {group}: {failure}");
        }
        lagging.extend(lags.into_iter().filter(|lag| lag.lag() > Some(0)).map(|lag| lag.partition));
        match described[&group].state {
            GroupState::Empty => eprintln!("group {group} has no active members"),
            GroupState::NotReady => eprintln!("group {group} is not ready, and assigns no tasks"),
            GroupState::Stable if described[&group].group_type == GroupType::Share => {
                eprintln!("group {group} is a share group, whose members share the partitions: see --members");
            }
            GroupState::Stable | GroupState::Dead | GroupState::Other(_) => {}
            GroupState::PreparingRebalance
            | GroupState::CompletingRebalance
            | GroupState::Assigning
            | GroupState::Reconciling => eprintln!("group {group} is rebalancing"),
        }
    }
    let headings = [
        "GROUP",
        "TOPIC",
        "PARTITION",
        "CURRENT-OFFSET",
        "LOG-END-OFFSET",
        "LAG",
        "LAG-SECONDS",
        "CONSUMER-ID",
        "HOST",
        "CLIENT-ID",
    ];
    output::print_rows(format, &headings, &rows)?;
    transaction_hints::print_blocking(&groups.admin, &Vec::from_iter(lagging)).await;
    Ok(())
}

fn row(group: &str, lag: &PartitionLag, age: Option<&Duration>) -> Vec<Value> {
    let member = lag.member.as_ref();
    vec![
        group.into(),
        (&*lag.partition.topic).into(),
        lag.partition.partition.0.into(),
        lag.offset().map(|offset| offset.0).into(),
        lag.log_end.map(|end| end.0).into(),
        lag.lag().into(),
        age.map(|age| seconds(*age)).into(),
        member.map(|member| member.member_id.to_string()).into(),
        member.map(|member| member.client_host.trim_start_matches('/').to_owned()).into(),
        member.map(|member| member.client_id.clone()).into(),
    ]
}

/// Returns an age in seconds: with one decimal below ten seconds, and as an integer otherwise.
fn seconds(age: Duration) -> Value {
    let tenths = age.as_millis() / 100;
    if tenths >= 100 || tenths == 0 && age.is_zero() { json!(age.as_secs()) } else { json!(tenths as f64 / 10.0) }
}

fn print_members(described: &GroupDescriptions, format: OutputFormat) -> Result<(), CliError> {
    let assignment = |partitions: &SortedSet<PartitionName>| json!(by_topic(partitions));
    let mut rows: Vec<Vec<Value>> = Vec::new();
    for (group, description) in described {
        rows.extend(description.members.iter().map(|member| {
            vec![
                group.clone().into(),
                member.member_id.to_string().into(),
                member.instance_id.clone().into(),
                member.client_host.trim_start_matches('/').into(),
                member.client_id.clone().into(),
                member.member_epoch.map(|epoch| epoch.0).into(),
                member.assignment.len().into(),
                assignment(&member.assignment),
                member.target_assignment.as_ref().map(assignment).into(),
            ]
        }));
        if description.members.is_empty() {
            eprintln!("group {group} has no active members");
        }
    }
    let headings = [
        "GROUP",
        "CONSUMER-ID",
        "INSTANCE-ID",
        "HOST",
        "CLIENT-ID",
        "EPOCH",
        "PARTITIONS",
        "ASSIGNMENT",
        "TARGET-ASSIGNMENT",
    ];
    output::print_rows(format, &headings, &rows)
}

fn print_tasks(described: &GroupDescriptions, format: OutputFormat) -> Result<(), CliError> {
    let mut rows: Vec<Vec<Value>> = Vec::new();
    for (group, description) in described {
        if description.group_type != GroupType::Streams {
            eprintln!("group {group} is not a streams group, so it has no tasks: see --members");
        } else if description.members.is_empty() {
            eprintln!("group {group} has no active members");
        }

        // Member ids are random. Client ids put the threads of a process together.
        let mut members = Vec::from_iter(&description.members);
        members.sort_by(|one, other| one.client_id.cmp(&other.client_id));
        for member in members {
            let Some(thread) = &member.thread else { continue };
            rows.push(vec![
                group.clone().into(),
                member.client_id.clone().into(),
                thread.process_id.clone().into(),
                thread.endpoint.clone().into(),
                thread.active_tasks.clone().into(),
                thread.standby_tasks.clone().into(),
            ]);
        }
    }
    output::print_rows(format, &["GROUP", "CLIENT-ID", "PROCESS", "ENDPOINT", "ACTIVE", "STANDBY"], &rows)
}

async fn print_states(
    groups: &ConsumerGroupService,
    described: &GroupDescriptions,
    format: OutputFormat,
) -> Result<(), CliError> {
    let cluster = groups.admin.describe_cluster().await?;
    let address = |group: &GroupDescription| {
        let broker = cluster.brokers.iter().find(|broker| broker.broker_id == group.coordinator);
        broker.map(administration::text::endpoint)
    };
    let rows: Vec<Vec<Value>> = described
        .iter()
        .map(|(group, description)| {
            vec![
                group.clone().into(),
                description.group_type.to_string().into(),
                description.state.to_string().into(),
                description.members.len().into(),
                Some(description.assignor.clone()).filter(|name| !name.is_empty()).into(),
                description.group_epoch.map(|epoch| epoch.0).into(),
                description.target_assignment_epoch.map(|epoch| epoch.0).into(),
                description.coordinator.0.into(),
                address(description).into(),
            ]
        })
        .collect();
    let headings = [
        "GROUP",
        "TYPE",
        "STATE",
        "MEMBERS",
        "ASSIGNOR",
        "EPOCH",
        "TARGET-EPOCH",
        "COORDINATOR",
        "COORDINATOR-ADDRESS",
    ];
    output::print_rows(format, &headings, &rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_seconds_has_one_decimal_when_below_ten_seconds() {
        let formatted = |ms| seconds(Duration::from_millis(ms)).to_string();
        assert_eq!(
            [formatted(0), formatted(40), formatted(1_250), formatted(9_999), formatted(61_900)],
            ["0", "0.0", "1.2", "9.9", "61"]
        );
    }
}
