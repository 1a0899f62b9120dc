//! Partition reassignment, leader election and broker unregistration.

use super::{Admin, AdminResults};
use crate::PartitionName;
use crate::error::ClientError;
use protocol::ids::BrokerId;
use protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use protocol::messages::elect_leaders_request::TopicPartitions;
use protocol::messages::{
    AlterPartitionReassignmentsRequest, ElectLeadersRequest, UnregisterBrokerRequest, topic_name,
};
use runtime::time;
use std::collections::BTreeMap;

/// The type of a leader election (Kafka's `ElectionType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionType {
    /// Elects the preferred replica, which is the first in the assignment, if it is in the ISR.
    Preferred,
    /// Elects any live replica if the partition has no leader. Committed records may be lost.
    Unclean,
}

impl Admin {
    /// Triggers leader elections (ElectLeaders, KIP-460). A partition that already has the required leader fails with
    /// `ELECTION_NOT_NEEDED`.
    ///
    /// # Errors
    /// When no broker responds. An error for a single partition is returned in that partition's result, keyed by
    /// `topic-partition`.
    pub async fn elect_leaders(
        &self,
        election: ElectionType,
        partitions: &[PartitionName],
    ) -> Result<AdminResults<()>, ClientError> {
        let deadline = time::now() + self.timeout;
        let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for name in partitions {
            topics.entry(&name.topic).or_default().push(name.partition.0);
        }
        let topic = |(name, partitions): (&str, Vec<i32>)| {
            TopicPartitions::default().with_topic(topic_name(name)).with_partitions(partitions)
        };
        let election_type = match election {
            ElectionType::Preferred => 0,
            ElectionType::Unclean => 1,
        };
        let request = ElectLeadersRequest::default()
            .with_election_type(election_type)
            .with_topic_partitions(Some(topics.into_iter().map(topic).collect()))
            .with_timeout_ms(self.attempt_timeout_ms());
        let response = self.call(&request, deadline).await?;
        if let Some(error) = ClientError::from_code(response.error_code, None) {
            return Err(error);
        }
        let mut results = AdminResults::new();
        for topic in &response.replica_election_results {
            for result in &topic.partition_result {
                let message = result.error_message.as_ref().map(ToString::to_string);
                let outcome = ClientError::from_code(result.error_code, message).map_or(Ok(()), Err);
                results.insert(format!("{}-{}", topic.topic.as_str(), result.partition_id), outcome);
            }
        }
        Ok(results)
    }

    /// Unregisters a broker that is permanently removed from the cluster (UnregisterBroker, KIP-631).
    ///
    /// # Errors
    /// When the controller returns an error, or no broker responds.
    pub async fn unregister_broker(&self, broker_id: BrokerId) -> Result<(), ClientError> {
        let request = UnregisterBrokerRequest::default().with_broker_id(broker_id.into());
        let response = self.call(&request, time::now() + self.timeout).await?;
        let message = response.error_message.as_ref().map(ToString::to_string);
        ClientError::from_code(response.error_code, message).map_or(Ok(()), Err)
    }

    /// Reassigns partitions to the given replicas, preferred leader first; `None` cancels the ongoing reassignment
    /// (AlterPartitionReassignments, KIP-455).
    ///
    /// If a response is lost, the reassignment is started and the retry has no further effect.
    ///
    /// # Errors
    /// When no broker responds. An error for a single partition is returned in that partition's result, keyed by
    /// `topic-partition`.
    pub async fn alter_partition_reassignments(
        &self,
        targets: &BTreeMap<PartitionName, Option<Vec<BrokerId>>>,
    ) -> Result<AdminResults<()>, ClientError> {
        let deadline = time::now() + self.timeout;
        let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
        for (name, replicas) in targets {
            let replicas = replicas.as_ref().map(|replicas| replicas.iter().map(|id| (*id).into()).collect());
            let partition =
                ReassignablePartition::default().with_partition_index(name.partition.0).with_replicas(replicas);
            topics.entry(&name.topic).or_default().push(partition);
        }
        let topic = |(name, partitions): (&str, Vec<ReassignablePartition>)| {
            ReassignableTopic::default().with_name(topic_name(name)).with_partitions(partitions)
        };
        let request = AlterPartitionReassignmentsRequest::default()
            .with_topics(topics.into_iter().map(topic).collect())
            .with_timeout_ms(self.attempt_timeout_ms());
        let response = self.call(&request, deadline).await?;
        if let Some(error) = ClientError::from_code(response.error_code, None) {
            return Err(error);
        }
        let mut results = AdminResults::new();
        for topic in &response.responses {
            for result in &topic.partitions {
                let message = result.error_message.as_ref().map(ToString::to_string);
                let outcome = ClientError::from_code(result.error_code, message).map_or(Ok(()), Err);
                results.insert(format!("{}-{}", topic.name.as_str(), result.partition_index), outcome);
            }
        }
        Ok(results)
    }
}
