//! Checks a plan against the `min.insync.replicas` of its topics, and keeps them writable during a copy.
//!
//! A leader caps the setting at the number of replicas, which includes new ones that are not in sync yet. A topic that
//! inherits a value above its replication factor therefore gets that factor as its own value until the copy has ended.
//! That is what `acks=all` has guaranteed so far. A value that the user has set on the topic never changes.

use crate::{
    logging::announce,
    output::{CliError, counted},
};
use administration::placement::{PartitionMove, PlacementSurvey};
use client::{
    Admin, ClientError, ErrorCode,
    admin::{AlterConfigOp, AlterConfigOps, ConfigEntry, ConfigResource},
};
use collections::SortedMap;
use metadata::config::{ConfigSource, topic_keys};

const KEY: &str = topic_keys::MIN_INSYNC_REPLICAS.name();
/// The number of topics in one DescribeConfigs request.
const TOPICS_PER_REQUEST: usize = 500;

/// The values that some topics have during a copy, by topic name.
#[derive(Default)]
pub struct TemporaryMinIsr(SortedMap<String, usize>);

impl TemporaryMinIsr {
    /// Sets the values. Says first how to delete them, in case the command is killed.
    pub async fn set(&self, admin: &Admin) -> Result<(), ClientError> {
        for (topic, count) in &self.0 {
            let message = format!(
                "setting {KEY}={count} on topic {topic} during the copy, so that writes continue; if this command is \
                 killed, undo that with {}",
                delete_command(topic)
            );
            announce(tracing::Level::INFO, &message);
            alter(admin, topic, AlterConfigOp::Set(count.to_string())).await?;
        }
        Ok(())
    }

    /// Deletes the values, except where a reassignment continues. It is safe to repeat.
    pub async fn delete(&mut self, admin: &Admin) -> Result<(), ClientError> {
        if self.0.is_empty() {
            return Ok(());
        }
        let running = admin.list_partition_reassignments().await?;
        let topics: Vec<String> = self.0.keys().cloned().collect();
        for topic in topics {
            if !running.keys().any(|tp| *tp.topic == *topic) {
                // An operator may have set another value meanwhile. A broker's metadata may still show none.
                let current = describe(admin, &topic).await?.as_ref().and_then(read);
                if current.is_none_or(|(value, is_inherited)| is_inherited || value == self.0[&topic]) {
                    alter(admin, &topic, AlterConfigOp::Delete).await?;
                }
                self.0.remove(&topic);
            }
        }
        Ok(())
    }

    /// Warns of each value that has not been deleted.
    pub fn warn(&self) {
        for (topic, count) in &self.0 {
            let command = delete_command(topic);
            let message = format!("topic {topic} may still have {KEY}={count}: after the copy, run {command}");
            announce(tracing::Level::WARN, &message);
        }
    }
}

fn delete_command(topic: &str) -> String {
    format!("`gregor config delete {KEY} --topic {topic}`")
}

async fn alter(admin: &Admin, topic: &str, change: AlterConfigOp) -> Result<(), ClientError> {
    let operations = AlterConfigOps::from([(KEY.to_owned(), change)]);
    let changes = SortedMap::from([(ConfigResource::Topic(topic.to_owned()), operations)]);
    let mut errors = admin.incremental_alter_configs(&changes, false).await?.into_values().filter_map(Result::err);
    errors.find(|error| error.code() != Some(ErrorCode::UnknownTopicOrPartition)).map_or(Ok(()), Err)
}

async fn describe(admin: &Admin, topic: &str) -> Result<Option<ConfigEntry>, ClientError> {
    let described = admin.describe_configs(&[ConfigResource::Topic(topic.to_owned())]).await?.pop();
    Ok(described.and_then(|it| it.entries.ok()?.remove(KEY)))
}

/// Returns the value that applies to a topic, and whether the topic inherits it.
fn read(entry: &ConfigEntry) -> Option<(usize, bool)> {
    Some((entry.value.as_ref()?.parse().ok()?, entry.source != ConfigSource::DynamicTopic.code()))
}

/// Warns if a topic's own value is below that of the brokers and below `factor`, as an interrupted run leaves it.
pub async fn warn_if_lowered(admin: &Admin, topic: &str, factor: usize) -> Result<(), ClientError> {
    let Some(entry) = describe(admin, topic).await? else { return Ok(()) };
    let inherited = entry.synonyms.get(1).and_then(|it| it.value.as_ref()?.parse::<usize>().ok());
    if let (Some((own, false)), Some(inherited)) = (read(&entry), inherited)
        && own < inherited.min(factor)
    {
        let command = delete_command(topic);
        let message =
            format!("topic {topic} keeps {KEY}={own}: for the brokers' {inherited}, run {command} afterwards");
        announce(tracing::Level::WARN, &message);
    }
    Ok(())
}

/// Refuses a plan that weakens what `acks=all` guarantees, or that interrupts such writes without permission. A dry
/// run only warns, so that it still shows its plan. Returns the values that the plan needs.
pub async fn check(
    admin: &Admin,
    survey: &PlacementSurvey,
    moves: &[PartitionMove],
    may_interrupt: bool,
    is_dry_run: bool,
) -> Result<TemporaryMinIsr, CliError> {
    let mut topics: SortedMap<ConfigResource, Vec<&PartitionMove>> = SortedMap::new();
    for change in moves {
        topics.entry(ConfigResource::Topic(change.tp.topic.to_string())).or_default().push(change);
    }
    let mut most_replicas: SortedMap<&str, usize> = SortedMap::new();
    for (tp, (_, described)) in &survey.partitions {
        let most = most_replicas.entry(&tp.topic).or_default();
        *most = described.replicas.len().max(*most);
    }
    let mut temporary = TemporaryMinIsr::default();
    for chunk in Vec::from_iter(topics.keys().cloned()).chunks(TOPICS_PER_REQUEST) {
        for described in admin.describe_configs(chunk).await? {
            let Some(moves) = topics.get(&described.resource) else { continue };
            let topic: &str = &moves[0].tp.topic;
            let unknown = format!("cannot read {KEY} of topic {topic}");
            let setting = match described.entries {
                Ok(entries) => entries.get(KEY).and_then(read).ok_or(unknown),
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => continue,
                Err(error) => Err(format!("{unknown}: {error}")),
            };
            let verdict = setting.and_then(|(min_isr, is_inherited)| {
                // Any lower value would weaken the partition with the most replicas.
                let lowest = most_replicas.get(topic).copied().unwrap_or(min_isr);
                let interrupts = |count: usize| moves.iter().any(|change| change.interrupts_writes(count));
                let lowers = is_inherited && !may_interrupt && interrupts(min_isr) && !interrupts(lowest);
                if lowers {
                    temporary.0.insert(topic.to_owned(), lowest);
                }
                judge(moves, min_isr, may_interrupt || lowers)
            });
            match verdict {
                Err(refusal) if !is_dry_run => return Err(CliError::new(refusal)),
                Err(warning) | Ok(Some(warning)) => announce(tracing::Level::WARN, &warning),
                Ok(None) => {}
            }
        }
    }
    Ok(temporary)
}

/// Returns why the moves of one topic must not start, or else a warning about them, if any.
fn judge(moves: &[&PartitionMove], min_isr: usize, may_interrupt: bool) -> Result<Option<String>, String> {
    let mut warning = None;
    for change in moves {
        let topic = &change.tp.topic;
        let before = change.from.len();
        let after = change.to.len();
        let setting = format!("topic {topic} has {KEY}={min_isr}");
        let lower = format!("first run `gregor config set {KEY}={} --topic {topic}`", before.min(after));
        if after < before.min(min_isr) {
            return Err(format!("{setting}, which {} cannot meet: {lower}", counted(after, "replica")));
        }
        if change.interrupts_writes(min_isr) && !may_interrupt {
            return Err(format!(
                "{setting} but {}, so writes with acks=all would fail until the new replicas are in sync: {lower}, or \
                 add --interrupt-writes",
                counted(before, "replica")
            ));
        }
        if after != before && after <= min_isr {
            warning = Some(format!("{setting}, so writes with acks=all will fail whenever one replica is down"));
        }
    }
    Ok(warning)
}
