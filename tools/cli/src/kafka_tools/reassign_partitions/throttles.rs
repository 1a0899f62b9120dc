//! The throttles of `kafka-reassign-partitions`. As in Kafka, and unlike those of gregor's own commands, they replace
//! and remove whatever the brokers and the topics have.

use super::{Invocation, files::ReassignmentFile};
use crate::output::{CliError, comma_list};
use administration::placement::{RATE_KEYS, REPLICA_KEYS, Reassignments, replica_lists};
use client::{
    BrokerId, ErrorCode,
    admin::{AlterConfigOp, AlterConfigOps, ConfigResource},
};
use collections::{SortedMap, SortedSet};
use metadata::config::broker_keys;
use protocol::wording::plural;

const LOG_DIR_RATE_KEY: &str = broker_keys::REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND.name();

impl Invocation<'_> {
    /// Returns the rate of an option. A negative one is no limit.
    pub(super) fn rate(&self, option: &'static str) -> Result<Option<i64>, CliError> {
        Ok(self.options.number(option)?.filter(|rate: &i64| *rate >= 0))
    }

    /// Throttles these reassignments, and the moves between log directories in the file.
    pub(super) async fn set_throttles(
        &self,
        [between_brokers, between_directories]: [Option<i64>; 2],
        reassignments: &Reassignments,
        file: &ReassignmentFile,
    ) -> Result<(), CliError> {
        if between_brokers.or(between_directories).is_some() {
            println!(
                "Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle \
                 is removed."
            );
        }
        if let Some(rate) = between_brokers {
            let topics = replica_lists(reassignments, "").into_iter().map(|(topic, lists)| {
                let values = lists.map(|list| AlterConfigOp::Set(list.join(",")));
                (ConfigResource::Topic(topic), REPLICA_KEYS.map(String::from).into_iter().zip(values).collect())
            });
            self.alter(topics.collect()).await?;
            let ids = reassignments.values().flat_map(|it| it.sources.iter().chain(&it.target)).copied().collect();
            self.alter_brokers(&ids, &RATE_KEYS, AlterConfigOp::Set(rate.to_string())).await?;
            println!("The inter-broker throttle limit was set to {rate} B/s");
        }
        if let Some(rate) = between_directories {
            let ids = file.brokers_with_directories();
            self.alter_brokers(&ids, &[LOG_DIR_RATE_KEY], AlterConfigOp::Set(rate.to_string())).await?;
            println!("The replica-alter-dir throttle limit was set to {rate} B/s");
        }
        Ok(())
    }

    /// Removes the throttles of all brokers and of the topics in the file, except with `--preserve-throttles`.
    pub(super) async fn clear_throttles(&self, file: &ReassignmentFile) -> Result<(), CliError> {
        if self.options.has("--preserve-throttles") {
            return Ok(());
        }
        let ids: SortedSet<BrokerId> = self.admin.list_brokers().await?.iter().map(|it| it.broker_id).collect();
        let names = comma_list(&Vec::from_iter(&ids));
        let topics = file.topics();
        println!("Clearing broker-level throttles on broker{} {names}", plural(ids.len(), "", "s"));
        self.alter_brokers(&ids, &[RATE_KEYS[0], RATE_KEYS[1], LOG_DIR_RATE_KEY], AlterConfigOp::Delete).await?;
        println!("Clearing topic-level throttles on topic{} {}", plural(topics.len(), "", "s"), comma_list(&topics));
        let deletions: AlterConfigOps = REPLICA_KEYS.map(|key| (key.to_owned(), AlterConfigOp::Delete)).into();
        self.alter(topics.into_iter().map(|topic| (ConfigResource::Topic(topic), deletions.clone())).collect()).await
    }

    /// Only a broker itself accepts a change of its configuration, and replicas often move because one is down.
    async fn alter_brokers(
        &self,
        ids: &SortedSet<BrokerId>,
        keys: &[&str],
        change: AlterConfigOp,
    ) -> Result<(), CliError> {
        let live = self.admin.describe_cluster().await?.brokers;
        let (up, down): (Vec<BrokerId>, Vec<BrokerId>) =
            ids.iter().partition(|id| live.iter().any(|broker| broker.broker_id == **id));
        for id in down.iter() {
            eprintln!("Warning: broker {id} is down, so its throttle is unchanged.");
        }
        let changes: AlterConfigOps = keys.iter().map(|key| ((*key).to_owned(), change.clone())).collect();
        self.alter(up.into_iter().map(|id| (ConfigResource::Broker(Some(id)), changes.clone())).collect()).await
    }

    async fn alter(&self, changes: SortedMap<ConfigResource, AlterConfigOps>) -> Result<(), CliError> {
        let mut errors =
            self.admin.incremental_alter_configs(&changes, false).await?.into_values().filter_map(Result::err);
        Ok(errors.find(|error| error.code() != Some(ErrorCode::UnknownTopicOrPartition)).map_or(Ok(()), Err)?)
    }
}
