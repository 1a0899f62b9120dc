//! The moves of `kafka-reassign-partitions` between the log directories of a broker (KIP-113).

use super::{Invocation, files::ReplicaDirectories};
use crate::output::CliError;
use administration::health::ProbePlan;
use client::{BrokerId, ClientError, ErrorCode, PartitionName};
use collections::SortedSet;
use protocol::messages::DescribeLogDirsRequest;
use runtime::time;
use std::time::Duration;

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The directory of each replica, and that to which it is moving, if any.
#[derive(Default)]
pub(super) struct ReplicaLocations {
    pub(super) current: ReplicaDirectories,
    pub(super) future: ReplicaDirectories,
}

impl ReplicaLocations {
    /// Returns the line of `--verify` for a replica, and whether its move has ended (`replicaMoveStatesToString`).
    pub(super) fn status(&self, replica: &(BrokerId, PartitionName), target: &str) -> (String, bool) {
        let (id, tp) = replica;
        let current = self.current.get(replica);
        let future = self.future.get(replica);
        let line = match (current, future) {
            (None, _) => format!(
                "Partition {tp} is not found in any live log dir on broker {id}. There is likely an offline log \
                 directory on the broker."
            ),
            (_, Some(path)) if path == target => format!("Reassignment of replica {tp}-{id} is still in progress."),
            (_, Some(path)) => {
                format!("Partition {tp} on broker {id} is being moved to log dir {path} instead of {target}.")
            }
            (Some(path), None) if path == target => {
                format!("Reassignment of replica {tp}-{id} completed successfully.")
            }
            (Some(path), None) => {
                format!("Partition {tp} on broker {id} is not being moved from log dir {path} to {target}.")
            }
        };
        (line, current.is_some() && future.is_none())
    }
}

impl Invocation<'_> {
    /// Asks those of the brokers that are live where their replicas are.
    pub(super) async fn locate(&self, ids: SortedSet<BrokerId>) -> Result<ReplicaLocations, CliError> {
        let mut found = ReplicaLocations::default();
        let brokers = ProbePlan::new(&self.config.cluster, self.config.timeout);
        let request = DescribeLogDirsRequest::default().with_topics(None);
        for broker in self.admin.describe_cluster().await?.brokers.iter().filter(|it| ids.contains(&it.broker_id)) {
            let response = brokers.call(&administration::text::endpoint(broker), &request).await?;
            ClientError::from_code(response.error_code, None).map_or(Ok(()), Err)?;
            for directory in &response.results {
                for topic in &directory.topics {
                    for log in &topic.partitions {
                        let tp = PartitionName::new(&topic.name, log.partition_index.into());
                        let paths = if log.is_future_key { &mut found.future } else { &mut found.current };
                        paths.insert((broker.broker_id, tp), directory.log_dir.to_string());
                    }
                }
            }
        }
        Ok(found)
    }

    /// Starts the moves. A broker refuses one until it has learnt of its new replica (`executeMoves`).
    pub(super) async fn move_logs(&self, targets: &ReplicaDirectories) -> Result<(), CliError> {
        for ((id, tp), path) in targets {
            let started_at = time::now();
            while let Err(error) = self.admin.alter_replica_log_dir(*id, tp, path).await {
                if error.code() != Some(ErrorCode::ReplicaNotAvailable) {
                    return Err(CliError::new(format!("Failed to alter dir for {tp}-{id}: {error}")));
                }
                if started_at.elapsed() >= self.move_timeout {
                    let message = format!("Timed out before log directory move could be started for: {tp}-{id}");
                    return Err(CliError::new(message));
                }
                time::sleep(RETRY_PAUSE).await;
            }
            println!("Successfully started moving log directory to {path} for replica {tp} with broker {id} ");
        }
        Ok(())
    }
}
