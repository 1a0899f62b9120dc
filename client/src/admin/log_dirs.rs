//! DescribeLogDirs and AlterReplicaLogDirs: lists a broker's log directories, and moves replicas between them (KIP-113).

use super::Admin;
use crate::ClientError;
use crate::PartitionName;
use crate::wire::indexes_by_topic;
use collections::{SortedMap, SortedSet};
use protocol::ids::{BrokerId, PartitionIndex};
use protocol::internal::RemoteTierReport;
use protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest, topic_name};
use runtime::time;

/// One log directory of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDirDescription {
    /// The absolute path of the directory.
    pub path: String,
    /// Whether the directory has failed, in which case it lists no replica.
    pub is_offline: bool,
    /// The replicas in the directory, without those that are still moving to it.
    pub replicas: SortedSet<PartitionName>,
    /// The total size of those replicas, in bytes.
    pub replica_bytes: u64,
    /// The free space of its file system in bytes, if the broker reports it (KIP-827).
    pub free_bytes: Option<u64>,
}

impl Admin {
    /// Returns the log directories of a broker.
    ///
    /// # Errors
    /// When the broker does not respond, or rejects the request.
    pub async fn describe_log_dirs(&self, broker: BrokerId) -> Result<Vec<LogDirDescription>, ClientError> {
        let request = DescribeLogDirsRequest::default().with_topics(None);
        let response = self.call_broker(broker, &request, time::now() + self.timeout).await?;
        let error = ClientError::from_code(response.error_code, None);
        error.map_or_else(|| Ok(response.results.iter().map(parse_directory).collect()), Err)
    }

    /// Returns whether a broker receives no new replicas, because all of its online log directories are cordoned
    /// (KIP-1066).
    ///
    /// # Errors
    /// When the broker does not respond, or rejects the request.
    pub async fn is_cordoned(&self, broker: BrokerId) -> Result<bool, ClientError> {
        let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
        let response = self.call_broker(broker, &request, time::now() + self.timeout).await?;
        ClientError::check(response.error_code, None)?;
        let mut online = response.results.iter().filter(|directory| directory.error_code == 0).peekable();
        Ok(online.peek().is_some() && online.all(|directory| directory.is_cordoned))
    }

    /// Describes the tiers of those `partitions` that are tiered and that a broker leads. Apache Kafka describes none.
    ///
    /// # Errors
    /// When the broker does not respond, or rejects the request.
    pub async fn remote_tiers(
        &self,
        broker: BrokerId,
        partitions: &[PartitionName],
    ) -> Result<SortedMap<PartitionName, RemoteTierReport>, ClientError> {
        let topic = |name, indexes| DescribableLogDirTopic::default().with_topic(name).with_partitions(indexes);
        let request = DescribeLogDirsRequest::default().with_topics(Some(indexes_by_topic(partitions, topic)));
        let response = self.call_broker(broker, &request, time::now() + self.timeout).await?;
        ClientError::check(response.error_code, None)?;

        let mut reports = SortedMap::new();
        for topic in response.results.iter().flat_map(|directory| &directory.topics) {
            for log in &topic.partitions {
                if let Some(report) = RemoteTierReport::of(log) {
                    reports
                        .insert(PartitionName::new(topic.name.as_str(), PartitionIndex(log.partition_index)), report);
                }
            }
        }
        Ok(reports)
    }

    /// Returns the size in bytes of a broker's logs: of all, or only of those of some partitions.
    ///
    /// # Errors
    /// When the broker does not respond, or rejects the request.
    pub async fn log_sizes(
        &self,
        broker: BrokerId,
        only: Option<&[PartitionName]>,
    ) -> Result<SortedMap<PartitionName, u64>, ClientError> {
        let topic = |name, indexes| DescribableLogDirTopic::default().with_topic(name).with_partitions(indexes);
        let request = DescribeLogDirsRequest::default().with_topics(only.map(|only| indexes_by_topic(only, topic)));
        let response = self.call_broker(broker, &request, time::now() + self.timeout).await?;
        ClientError::check(response.error_code, None)?;
        let mut sizes = SortedMap::new();
        for topic in response.results.iter().flat_map(|directory| &directory.topics) {
            for log in topic.partitions.iter().filter(|log| !log.is_future_key) {
                let tp = PartitionName::new(topic.name.as_str(), PartitionIndex(log.partition_index));
                sizes.insert(tp, u64::try_from(log.partition_size).unwrap_or_default());
            }
        }
        Ok(sizes)
    }

    /// Starts to move a broker's replica to its log directory at `path`. The move continues in the background.
    ///
    /// # Errors
    /// When the broker does not respond, has no such directory or replica, or one of the two directories has failed.
    pub async fn alter_replica_log_dir(
        &self,
        broker: BrokerId,
        replica: &PartitionName,
        path: &str,
    ) -> Result<(), ClientError> {
        let topic = AlterReplicaLogDirTopic::default()
            .with_name(topic_name(&replica.topic))
            .with_partitions(vec![replica.partition.0]);
        let directory = AlterReplicaLogDir::default().with_path(path.to_owned().into()).with_topics(vec![topic]);
        let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![directory]);
        let response = self.call_broker(broker, &request, time::now() + self.timeout).await?;
        let mut results = response.results.iter().flat_map(|topic| &topic.partitions);
        results.find_map(|result| ClientError::from_code(result.error_code, None)).map_or(Ok(()), Err)
    }
}

fn parse_directory(result: &DescribeLogDirsResult) -> LogDirDescription {
    let replicas = result.topics.iter().flat_map(|topic| {
        let current = topic.partitions.iter().filter(|replica| !replica.is_future_key);
        current.map(|replica| PartitionName::new(topic.name.as_str(), PartitionIndex(replica.partition_index)))
    });
    let logs = result.topics.iter().flat_map(|topic| &topic.partitions).filter(|replica| !replica.is_future_key);
    LogDirDescription {
        path: result.log_dir.to_string(),
        is_offline: result.error_code != 0,
        replicas: replicas.collect(),
        replica_bytes: logs.map(|replica| u64::try_from(replica.partition_size).unwrap_or_default()).sum(),
        free_bytes: u64::try_from(result.usable_bytes).ok(),
    }
}
