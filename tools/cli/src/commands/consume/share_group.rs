//! `gregor consume --share-group`: prints and acknowledges records as a member of a share group.

use super::{
    CLOSE_TIMEOUT, Condition, ConsumeArgs, IsolationArg, JOINING_CLOSE_TIMEOUT, RecordPrinter, has_connection,
};
use crate::{
    output::CliError,
    session::{Access, Activity, Dependency, Session},
    share_reader::ShareReader,
};
use administration::shell;
use client::{
    AcknowledgeType, PartitionIndex, PartitionName,
    admin::{ConfigResource, ProducerDescription},
};
use protocol::{
    ids::{CoordinatorEpoch, TopicPartition},
    share::SharePartitionKey,
};
use runtime::task;

/// The acknowledgement of each printed record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum AcknowledgeArg {
    /// The record is finished
    Accept,
    /// The record is delivered again, until the delivery limit gives it up
    Release,
    /// The record is given up, and goes to the group's dead-letter topic if it has one
    Reject,
}

fn set_config(config: &str, group: &str) -> String {
    format!("gregor config set {config} {}", shell::option("--group", group))
}

/// Returns `false` also for a user who may not describe the group's configs.
async fn delivers_aborted_records(session: &Session, group: &str) -> bool {
    let described = session.admin.describe_configs(&[ConfigResource::Group(group.to_owned())]).await;
    let mut configs = described.into_iter().flatten().filter_map(|description| description.entries.ok());
    configs.any(|entries| {
        entries.get("share.isolation.level").is_some_and(|entry| entry.value.as_deref() == Some("read_uncommitted"))
    })
}

impl ConsumeArgs {
    /// Rejects the options that only the configuration of a share group can set.
    pub(super) fn check_share_options(&self) -> Result<(), CliError> {
        let Some(group) = &self.share_group else { return Ok(()) };
        let (option, config) = match (self.from_beginning, self.isolation) {
            (true, _) => ("--from-beginning", "share.auto.offset.reset=earliest"),
            (_, Some(IsolationArg::ReadCommitted)) => ("--isolation", "share.isolation.level=read_committed"),
            (false, Some(IsolationArg::ReadUncommitted) | None) => return Ok(()),
        };
        let command = set_config(config, group);
        Err(CliError::usage(format!("{option} does not apply to one member of a share group: run `{command}`")))
    }

    /// Refuses to print aborted records that the user has not asked for. A member cannot leave them out by itself,
    /// because the broker does not mark what it delivers. The topic's first transaction can begin at any time.
    async fn check_isolation(&self, session: &Session, group: &str, name: &str) -> Result<(), CliError> {
        let topic = session.cluster.topic(name, session.timeout).await?;
        let partitions = topic.partitions.keys().map(|index| PartitionName::new(name, *index)).collect();
        let described = session.admin.describe_producers(&partitions, None).await?;
        let is_transactional = |producer: &ProducerDescription| {
            producer.transaction_start.is_some() || producer.coordinator_epoch != CoordinatorEpoch::UNKNOWN
        };
        if !described.values().flatten().flatten().any(is_transactional) {
            return Ok(());
        }
        Err(CliError::usage(format!(
            "{name} has transactions, and the share group delivers aborted records too: run `{}`, or add --isolation \
             read_uncommitted",
            set_config("share.isolation.level=read_committed", group)
        )))
    }

    async fn share_partitions(&self, session: &Session, group: &str, name: &str) -> Result<Vec<String>, CliError> {
        let topic = session.cluster.topic(name, session.timeout).await?;
        let key = |index: &PartitionIndex| {
            let tp = TopicPartition { topic_id: topic.topic_id, partition: *index };
            SharePartitionKey { group_id: group.to_owned(), tp }.to_string()
        };
        Ok(topic.partitions.keys().map(key).collect())
    }

    /// Consumes until the record limit or a termination signal.
    pub(super) async fn consume_in_share_group(&self, session: &Session, group: &str) -> Result<(), CliError> {
        let kind = match self.acknowledge {
            AcknowledgeArg::Accept => AcknowledgeType::Accept,
            AcknowledgeArg::Release => AcknowledgeType::Release,
            AcknowledgeArg::Reject => AcknowledgeType::Reject,
        };
        let mut keys = Vec::new();
        for topic in &self.topics {
            keys.extend(session.watch(self.dependency(topic), self.share_partitions(session, group, topic)).await?);
        }
        let state = Dependency::SharePartitions(keys);
        let may_get_aborted = self.isolation.is_none() && Box::pin(delivers_aborted_records(session, group)).await;
        let checked_topics = if may_get_aborted { &self.topics[..] } else { &[] };
        for topic in checked_topics {
            session.watch(self.dependency(topic), Box::pin(self.check_isolation(session, group, topic))).await?;
        }
        let mut printer = RecordPrinter::new(self, session, None)?;
        let options = ShareReader::options(group, self.max_records.is_some());
        let reader = ShareReader::new(session.cluster.clone(), options, &self.topics, kind);
        let joining = Activity::default();
        let fetching = Activity::default();
        let loading = Activity::default();
        let work = async {
            let mut is_member = Condition::new(&joining);
            let mut is_served = Condition::new(&fetching);
            let mut has_delivered = Condition::new(&loading);
            let mut remaining = self.max_records.unwrap_or(u64::MAX);
            while remaining > 0 {
                let records = reader.poll(remaining).await?;
                // Every member of a share group gets a partition.
                let assignment = reader.consumer.assignment();
                is_member.set(!assignment.is_empty());
                is_served.set(!records.is_empty() || assignment.iter().all(|tp| has_connection(session, tp)));
                if !records.is_empty() {
                    has_delivered.set(true);
                    for topic in checked_topics {
                        Box::pin(self.check_isolation(session, group, topic)).await?;
                    }
                }
                printer.print_deliveries(&records)?;
                reader.acknowledge(&records).await?;
                remaining -= records.len() as u64;
            }
            Ok(())
        };
        let coordinator = Dependency::Groups(vec![group.to_owned()], Access::Read);
        let work = self.watch_leaders(session, &fetching, session.watch_stream(&state, &loading, work));
        let result = runtime::select! {
            result = session.watch_stream(&coordinator, &joining, work) => result,
            result = task::termination_requested() => result.map_err(CliError::from),
        };
        let cannot_join = result.is_err() && reader.consumer.assignment().is_empty();
        reader.close(if cannot_join { JOINING_CLOSE_TIMEOUT } else { CLOSE_TIMEOUT }).await;
        result
    }
}
