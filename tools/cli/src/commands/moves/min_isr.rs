//! Checks a plan against the `min.insync.replicas` of its topics, and keeps them writable during a copy.
//!
//! A leader caps the setting at the number of replicas, which includes new ones that are not in sync yet. A topic that
//! inherits a value above its replication factor therefore gets that factor as its own value until the copy has ended.
//! That is what `acks=all` has guaranteed so far. A value that the user has set on the topic never changes.
//! If the command is interrupted, the next one that covers the topic deletes that value.

use crate::{
    logging::announce,
    output::{CliError, counted},
};
use administration::placement::{MinIsr, PartitionMove, PlacementGoal, PlacementSurvey};
use client::{
    Admin, ClientError, ErrorCode,
    admin::{AlterConfigOp, AlterConfigOps, ConfigResource},
};
use collections::{SortedMap, SortedSet};

const KEY: &str = MinIsr::KEY;

/// The values that some topics have during a copy, by topic name.
pub struct TemporaryMinIsr(SortedMap<String, usize>);

impl TemporaryMinIsr {
    /// Returns the values that earlier runs have left on these topics.
    pub async fn find(admin: &Admin, topics: SortedSet<String>) -> Result<Self, ClientError> {
        let settings = MinIsr::describe(admin, topics).await?.into_iter();
        Ok(Self(settings.filter_map(|(topic, setting)| Some((topic, setting.ok()??.temporary?))).collect()))
    }

    /// Deletes the values, except where a reassignment continues. It is safe to repeat.
    pub async fn delete(&mut self, admin: &Admin) -> Result<(), ClientError> {
        if self.0.is_empty() {
            return Ok(());
        }
        let running = admin.list_partition_reassignments().await?;
        for (topic, count) in self.0.clone() {
            if !running.keys().any(|tp| *tp.topic == *topic) {
                // An operator may have set another value meanwhile. Apache Kafka does not return the leading zero.
                let own = describe(admin, &topic).await?.and_then(|setting| setting.own);
                if own.is_none_or(|own| own == count) {
                    alter(admin, &topic, AlterConfigOp::Delete).await?;
                    announce(tracing::Level::INFO, &format!("topic {topic} has the brokers' {KEY} again"));
                }
                self.0.remove(&topic);
            }
        }
        Ok(())
    }

    /// Sets the values.
    pub async fn set(&self, admin: &Admin) -> Result<(), ClientError> {
        for (topic, count) in &self.0 {
            let message = format!("setting {KEY}={count} on topic {topic} during the copy, so that writes continue");
            announce(tracing::Level::INFO, &message);
            alter(admin, topic, AlterConfigOp::Set(MinIsr::temporary_text(*count))).await?;
        }
        Ok(())
    }

    /// Warns of each value that has not been deleted.
    pub fn warn(&self) {
        for (topic, count) in &self.0 {
            let message = format!(
                "topic {topic} may still have {KEY}={count}: run this command again, or after the copy {}",
                delete_command(topic)
            );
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

async fn describe(admin: &Admin, topic: &str) -> Result<Option<MinIsr>, ClientError> {
    let mut settings = MinIsr::describe(admin, [topic.to_owned()]).await?;
    Ok(settings.remove(topic).and_then(|setting| setting.ok()?))
}

/// Warns if the user's value on a topic is below that of the brokers and below `factor`.
pub async fn warn_if_lowered(admin: &Admin, topic: &str, factor: usize) -> Result<(), ClientError> {
    if let Some(MinIsr { own: Some(own), inherited, .. }) = describe(admin, topic).await?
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
/// run only warns, so that it still shows its plan. Returns the values that the plan needs, and those that an earlier run
/// has left on the topics of the goal.
pub async fn check(
    admin: &Admin,
    survey: &PlacementSurvey,
    goal: &PlacementGoal,
    moves: &[PartitionMove],
    may_interrupt: bool,
    is_dry_run: bool,
) -> Result<TemporaryMinIsr, CliError> {
    let mut moves_by_topic: SortedMap<&str, Vec<&PartitionMove>> = SortedMap::new();
    for change in moves {
        moves_by_topic.entry(&change.tp.topic).or_default().push(change);
    }
    let mut most_replicas: SortedMap<&str, usize> = SortedMap::new();
    for (tp, (_, described)) in &survey.partitions {
        let most = most_replicas.entry(&tp.topic).or_default();
        *most = described.replicas.len().max(*most);
    }
    let covered = survey.partitions.keys().filter(|tp| goal.covers(tp));
    let topics = SortedSet::from_iter(covered.map(|tp| tp.topic.to_string()));

    let mut temporary = SortedMap::new();
    for (topic, setting) in MinIsr::describe(admin, topics).await? {
        if let Ok(Some(MinIsr { temporary: Some(count), .. })) = setting {
            temporary.insert(topic.clone(), count);
        }
        let Some(moves) = moves_by_topic.get(topic.as_str()) else { continue };

        let unknown = format!("cannot read {KEY} of topic {topic}");
        let setting = setting.map_err(|error| format!("{unknown}: {error}")).and_then(|setting| setting.ok_or(unknown));
        let verdict = setting.and_then(|setting| {
            let min_isr = setting.lasting();
            // Any lower value would weaken the partition with the most replicas.
            let lowest = setting.temporary.or(most_replicas.get(topic.as_str()).copied()).unwrap_or(min_isr);
            let interrupts = |count: usize| moves.iter().any(|change| change.interrupts_writes(count));
            let lowers = setting.own.is_none() && !may_interrupt && interrupts(min_isr) && !interrupts(lowest);
            if lowers {
                temporary.insert(topic.clone(), lowest);
            }
            judge(moves, min_isr, may_interrupt || lowers)
        });
        match verdict {
            Err(refusal) if !is_dry_run => return Err(CliError::new(refusal)),
            Err(warning) | Ok(Some(warning)) => announce(tracing::Level::WARN, &warning),
            Ok(None) => {}
        }
    }
    Ok(TemporaryMinIsr(temporary))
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
