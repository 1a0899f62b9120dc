//! Partition reassignment, leader election and broker unregistration.

use super::{Admin, AdminResults, call::Destination};
use crate::ClientError;
use crate::PartitionName;
use crate::wire::{by_topic, indexes_by_topic};
use collections::SortedMap;
use protocol::ids::{BrokerId, PartitionIndex};
use protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use protocol::messages::elect_leaders_request::TopicPartitions;
use protocol::messages::{
    AlterPartitionReassignmentsRequest, ElectLeadersRequest, ListPartitionReassignmentsRequest,
    UnregisterBrokerRequest, WireBrokerId,
};
use runtime::time;

/// The type of a leader election (Kafka's `ElectionType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionType {
    /// Elects the preferred replica, which is the first in the assignment, if it is in the ISR.
    Preferred,
    /// Elects any live replica if the partition has no leader. Committed records may be lost.
    Unclean,
}

/// A partition reassignment in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    /// The replicas that had the partition before.
    pub sources: Vec<BrokerId>,
    /// The replicas afterwards, preferred leader first.
    pub target: Vec<BrokerId>,
}

impl Reassignment {
    /// Returns the brokers that copy the partition.
    pub fn adding(&self) -> impl Iterator<Item = BrokerId> {
        self.target.iter().copied().filter(|id| !self.sources.contains(id))
    }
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
        let topics = indexes_by_topic(partitions, |name, indexes| {
            TopicPartitions::default().with_topic(name).with_partitions(indexes)
        });
        self.request_elections(election, Some(topics)).await
    }

    /// Triggers the election in every partition that needs it. The results omit the others.
    ///
    /// # Errors
    /// As for [`Self::elect_leaders`].
    pub async fn elect_all_leaders(&self, election: ElectionType) -> Result<AdminResults<()>, ClientError> {
        self.request_elections(election, None).await
    }

    async fn request_elections(
        &self,
        election: ElectionType,
        topics: Option<Vec<TopicPartitions>>,
    ) -> Result<AdminResults<()>, ClientError> {
        let deadline = time::now() + self.timeout;
        let election_type = match election {
            ElectionType::Preferred => 0,
            ElectionType::Unclean => 1,
        };
        let request = ElectLeadersRequest::default()
            .with_election_type(election_type)
            .with_topic_partitions(topics)
            .with_timeout_ms(self.attempt_timeout_ms());
        let response = self.call(&request, deadline).await?;
        ClientError::check(response.error_code, None)?;
        let mut results = AdminResults::new();
        for topic in &response.replica_election_results {
            for result in &topic.partition_result {
                let outcome = ClientError::check(result.error_code, result.error_message.as_deref());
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
        ClientError::check(response.error_code, response.error_message.as_deref())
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
        targets: &SortedMap<PartitionName, Option<Vec<BrokerId>>>,
    ) -> Result<AdminResults<()>, ClientError> {
        self.reassign(targets, true).await
    }

    /// Reassigns partitions as [`Self::alter_partition_reassignments`] does, except that the controller rejects a
    /// change of the replication factor if it supports KIP-860.
    ///
    /// # Errors
    /// The same.
    pub async fn move_replicas(
        &self,
        targets: &SortedMap<PartitionName, Option<Vec<BrokerId>>>,
    ) -> Result<AdminResults<()>, ClientError> {
        self.reassign(targets, false).await
    }

    async fn reassign(
        &self,
        targets: &SortedMap<PartitionName, Option<Vec<BrokerId>>>,
        may_change_factor: bool,
    ) -> Result<AdminResults<()>, ClientError> {
        let deadline = time::now() + self.timeout;
        let partitions = targets.iter().map(|(name, replicas)| {
            let replicas = replicas.as_ref().map(|replicas| replicas.iter().map(|id| (*id).into()).collect());
            (name, ReassignablePartition::default().with_partition_index(name.partition.0).with_replicas(replicas))
        });
        let topics =
            by_topic(partitions, |name, entries| ReassignableTopic::default().with_name(name).with_partitions(entries));
        let request = AlterPartitionReassignmentsRequest::default()
            .with_topics(topics)
            .with_timeout_ms(self.attempt_timeout_ms());
        let request =
            |version: i16| request.clone().with_allow_replication_factor_change(may_change_factor || version == 0);
        let response = self.call_with(Destination::AnyBroker, request, deadline).await?;
        ClientError::check(response.error_code, response.error_message.as_deref())?;
        let mut results = AdminResults::new();
        for topic in &response.responses {
            for result in &topic.partitions {
                let outcome = ClientError::check(result.error_code, result.error_message.as_deref());
                results.insert(format!("{}-{}", topic.name.as_str(), result.partition_index), outcome);
            }
        }
        Ok(results)
    }

    /// Returns the reassignments in progress (ListPartitionReassignments, KIP-455). The active controller answers, so
    /// they are never out of date.
    ///
    /// # Errors
    /// When the controller returns an error, or no broker responds.
    pub async fn list_partition_reassignments(&self) -> Result<SortedMap<PartitionName, Reassignment>, ClientError> {
        let request =
            ListPartitionReassignmentsRequest::default().with_topics(None).with_timeout_ms(self.attempt_timeout_ms());
        let response = self.call(&request, time::now() + self.timeout).await?;
        ClientError::check(response.error_code, response.error_message.as_deref())?;
        let mut running = SortedMap::new();
        for topic in &response.topics {
            for partition in &topic.partitions {
                let without = |excluded: &[WireBrokerId]| -> Vec<BrokerId> {
                    partition.replicas.iter().filter(|id| !excluded.contains(id)).map(|id| BrokerId(id.0)).collect()
                };
                let sources = without(&partition.adding_replicas);
                let target = without(&partition.removing_replicas);
                let tp = PartitionName::new(topic.name.as_str(), PartitionIndex(partition.partition_index));
                running.insert(tp, Reassignment { sources, target });
            }
        }
        Ok(running)
    }
}
