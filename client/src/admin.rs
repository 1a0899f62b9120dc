//! The admin client: manages topics, configuration, groups, transactions and security, and describes the cluster.
//!
//! ```no_run
//! use gregor_client::{Admin, Cluster, ClusterOptions, NewTopic};
//! use std::time::Duration;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let cluster = Cluster::new(ClusterOptions::new(["localhost:9092"]));
//!     let admin = Admin::new(cluster, Duration::from_secs(30));
//!     let topics = [NewTopic::new("orders", 6, 3), NewTopic::new("transfers", 1, 3)];
//!     let validate_only = false;
//!     for (name, result) in admin.create_topics(&topics, validate_only).await? {
//!         match result {
//!             Ok(_) => println!("created {name}"),
//!             Err(error) => eprintln!("cannot create {name}: {error}"),
//!         }
//!     }
//!     Ok(())
//! }
//! ```
//!
//! A request goes to any broker, which forwards it to the controller if necessary, or to the specific broker that it
//! concerns. Retriable failures are retried, possibly on another broker, until the timeout. The admin client keeps no
//! state.

mod acls;
mod call;
mod config_resources;
mod coordinators;
mod deletion;
mod description;
mod features;
mod groups;
mod leaders;
mod log_dirs;
mod quorum;
mod quotas;
mod reassignment;
mod scram;
mod transactions;
mod unread;

pub use description::{
    AlterConfigOp, AlterConfigOps, BrokerDescription, ClusterDescription, ConfigDescription, ConfigEntry,
    ConfigResource, ConfigSynonym, CreatedTopic, NewTopic, PartitionDescription, TopicDescription, TopicListing,
};
pub use groups::{
    DescribedMemberEpoch, GroupDescription, GroupEpoch, GroupListing, GroupState, GroupType, MemberDescription,
    PartitionResults, SharePartitionOffset, StreamsThread,
};
pub use leaders::LeaderResults;
pub use log_dirs::LogDirDescription;
pub use protocol::internal::{RebalanceHistory, RebalanceSummary};
pub use quorum::{QuorumDescription, QuorumReplica, VoterEndpoint};
pub use quotas::{ClientQuota, QuotaMatch};
pub use reassignment::{ElectionType, Reassignment};
pub use scram::{ScramCredentialChange, ScramCredentialInfo};
pub use transactions::{ProducerDescription, TransactionDescription, TransactionFilter, TransactionListing};

use crate::ClientError;
use crate::cluster::Cluster;
use crate::retry::Backoff;
use crate::wire::millis_on_wire;
use call::Destination;
use collections::{SortedMap, SortedSet};
use protocol::error_code::ErrorCode;
use protocol::ids::BrokerId;
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, DescribeClusterRequest, DescribeConfigsRequest,
    DescribeTopicPartitionsRequest, IncrementalAlterConfigsRequest, MetadataRequest, topic_name,
};
use runtime::{rand, time};
use std::time::Duration;

/// The backoff between retries of a request.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
/// The timeout of one attempt on one broker, within the timeout of the whole call.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(15);
/// The partition limit of one DescribeTopicPartitions response. Kafka's tools request the same limit.
const PARTITIONS_PER_PAGE: i32 = 2000;

/// The endpoint types of DescribeCluster (KIP-919).
const BROKER_ENDPOINTS: i8 = 1;
pub(crate) const CONTROLLER_ENDPOINTS: i8 = 2;

/// The first version of DeleteTopics that identifies each topic by a struct with a name or an id.
const NAMES_OR_IDS_MIN_VERSION: i16 = 6;

/// The result for each topic, group or partition of a call, by name.
pub type AdminResults<T> = SortedMap<String, Result<T, ClientError>>;

/// An admin client for one cluster. Cheap to clone.
#[derive(Clone)]
pub struct Admin {
    cluster: Cluster,
    timeout: Duration,
}

impl Admin {
    /// Creates an admin client. Each call takes at most `timeout`.
    pub fn new(cluster: Cluster, timeout: Duration) -> Self {
        Self { cluster, timeout }
    }

    /// Creates topics. With `validate_only`, returns the same results without creating anything.
    ///
    /// If a response is lost, the topic is created and the retry fails with `TOPIC_ALREADY_EXISTS`, as a
    /// [`ClientError::RefusedRetry`].
    ///
    /// # Errors
    /// When no broker responds. An error for a single topic is returned in that topic's result.
    pub async fn create_topics(
        &self,
        topics: &[NewTopic],
        validate_only: bool,
    ) -> Result<AdminResults<CreatedTopic>, ClientError> {
        let deadline = time::now() + self.timeout;
        let mut results = AdminResults::new();
        let mut remaining: SortedMap<&str, &NewTopic> =
            topics.iter().map(|topic| (topic.name.as_str(), topic)).collect();
        let mut failures = 0u32;
        let mut may_be_applied = false;
        loop {
            let request = CreateTopicsRequest::default()
                .with_topics(remaining.values().map(|topic| topic.to_wire()).collect())
                .with_timeout_ms(self.attempt_timeout_ms())
                .with_validate_only(validate_only);
            let make = |_: i16| request.clone();
            let response = self.call_change(Destination::AnyBroker, make, deadline, &mut may_be_applied).await?;
            for topic in &response.topics {
                let result = ClientError::check(topic.error_code, topic.error_message.as_deref())
                    .map(|()| CreatedTopic::from_wire(topic))
                    .map_err(|error| mark_retry(error, may_be_applied, ErrorCode::TopicAlreadyExists));
                results.insert(topic.name.to_string(), result);
            }
            may_be_applied |= results.values().any(has_lost_controller);
            remaining.retain(|name, _| !results.get(*name).is_none_or(is_final));
            if remaining.is_empty() || !back_off(deadline, &mut failures).await {
                return Ok(results);
            }
        }
    }

    /// Increases the partition count of each topic to the given total. The controller assigns the replicas. With
    /// `validate_only`, returns the same results without adding partitions.
    ///
    /// If a response is lost, the partitions are added and the retry fails with `INVALID_PARTITIONS`, as a
    /// [`ClientError::RefusedRetry`].
    ///
    /// # Errors
    /// When no broker responds. An error for a single topic is returned in that topic's result.
    pub async fn create_partitions(
        &self,
        counts: &SortedMap<String, i32>,
        validate_only: bool,
    ) -> Result<AdminResults<()>, ClientError> {
        let deadline = time::now() + self.timeout;
        let mut results = AdminResults::new();
        let mut remaining = counts.clone();
        let mut failures = 0u32;
        let mut may_be_applied = false;
        loop {
            let topic = |(name, count): (&String, &i32)| {
                CreatePartitionsTopic::default().with_name(topic_name(name)).with_count(*count).with_assignments(None)
            };
            let request = CreatePartitionsRequest::default()
                .with_topics(remaining.iter().map(topic).collect())
                .with_timeout_ms(self.attempt_timeout_ms())
                .with_validate_only(validate_only);
            let make = |_: i16| request.clone();
            let response = self.call_change(Destination::AnyBroker, make, deadline, &mut may_be_applied).await?;
            for topic in &response.results {
                let result = ClientError::check(topic.error_code, topic.error_message.as_deref())
                    .map_err(|error| mark_retry(error, may_be_applied, ErrorCode::InvalidPartitions));
                results.insert(topic.name.to_string(), result);
            }
            may_be_applied |= results.values().any(has_lost_controller);
            remaining.retain(|name, _| !results.get(name).is_none_or(is_final));
            if remaining.is_empty() || !back_off(deadline, &mut failures).await {
                return Ok(results);
            }
        }
    }

    /// Deletes topics by name.
    ///
    /// If a response is lost, the topic is deleted and the retry fails with `UNKNOWN_TOPIC_OR_PARTITION`, as a
    /// [`ClientError::RefusedRetry`].
    ///
    /// # Errors
    /// When no broker responds. An error for a single topic is returned in that topic's result.
    pub async fn delete_topics(&self, topics: &[String]) -> Result<AdminResults<()>, ClientError> {
        let deadline = time::now() + self.timeout;
        let mut results = AdminResults::new();
        let mut remaining: SortedSet<&str> = topics.iter().map(String::as_str).collect();
        let mut failures = 0u32;
        let mut may_be_applied = false;
        loop {
            let request = |version| {
                let request = DeleteTopicsRequest::default().with_timeout_ms(self.attempt_timeout_ms());
                let names = remaining.iter().map(|name| topic_name(name));
                if version < NAMES_OR_IDS_MIN_VERSION {
                    return request.with_topic_names(names.collect());
                }
                request.with_topics(names.map(|name| DeleteTopicState::default().with_name(Some(name))).collect())
            };
            let response = self.call_change(Destination::AnyBroker, request, deadline, &mut may_be_applied).await?;
            for topic in &response.responses {
                let name = topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default();
                let result = ClientError::check(topic.error_code, topic.error_message.as_deref())
                    .map_err(|error| mark_retry(error, may_be_applied, ErrorCode::UnknownTopicOrPartition));
                results.insert(name, result);
            }
            may_be_applied |= results.values().any(has_lost_controller);
            remaining.retain(|name| !results.get(*name).is_none_or(is_final));
            if remaining.is_empty() || !back_off(deadline, &mut failures).await {
                return Ok(results);
            }
        }
    }

    /// Lists all topics of the cluster, sorted by name.
    ///
    /// # Errors
    /// When no broker responds.
    pub async fn list_topics(&self) -> Result<Vec<TopicListing>, ClientError> {
        let request = MetadataRequest::default().with_topics(None).with_allow_auto_topic_creation(false);
        let response = self.call(&request, time::now() + self.timeout).await?;
        let mut topics: Vec<TopicListing> = response.topics.iter().filter_map(TopicListing::from_wire).collect();
        topics.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(topics)
    }

    /// Describes topics with DescribeTopicPartitions (KIP-966), which includes the eligible leader replicas. Falls back
    /// to Metadata if the broker does not support that API.
    ///
    /// # Errors
    /// When no broker responds. An error for a single topic is returned in that topic's result.
    pub async fn describe_topics(&self, topics: &[String]) -> Result<AdminResults<TopicDescription>, ClientError> {
        // A broker would take an empty list for all topics.
        if topics.is_empty() {
            return Ok(AdminResults::new());
        }

        let deadline = time::now() + self.timeout;
        let paged = self.describe_paged(topics, deadline).await;
        match paged {
            Err(ClientError::UnsupportedVersion { .. }) => {}
            paged => return paged,
        }
        let request = metadata_request(topics.iter().map(String::as_str));
        let response = self.call(&request, deadline).await?;
        Ok(response.topics.iter().filter_map(TopicDescription::from_metadata).collect())
    }

    async fn describe_paged(
        &self,
        topics: &[String],
        deadline: time::Instant,
    ) -> Result<AdminResults<TopicDescription>, ClientError> {
        // Each page continues at the cursor of the previous one, so the topics are requested in sorted order.
        let mut names: Vec<&String> = topics.iter().collect();
        names.sort();
        let mut described: AdminResults<TopicDescription> = AdminResults::new();
        let mut cursor: Option<Cursor> = None;
        loop {
            let request = DescribeTopicPartitionsRequest::default()
                .with_topics(names.iter().map(|name| TopicRequest::default().with_name(topic_name(name))).collect())
                .with_response_partition_limit(PARTITIONS_PER_PAGE)
                .with_cursor(cursor.take());
            let response = self.call(&request, deadline).await?;
            for topic in &response.topics {
                let Some((name, result)) = TopicDescription::from_page(topic) else { continue };
                match (described.get_mut(&name), result) {
                    (Some(Ok(known)), Ok(more)) => known.partitions.extend(more.partitions),
                    (_, result) => drop(described.insert(name, result)),
                }
            }
            let Some(next) = response.next_cursor else { return Ok(described) };
            names.retain(|name| name.as_str() >= next.topic_name.as_str());
            let from = Cursor::default().with_topic_name(next.topic_name).with_partition_index(next.partition_index);
            cursor = Some(from);
        }
    }

    /// Describes the cluster: its id, its controller and its brokers. Does not request fenced brokers (KIP-1073).
    ///
    /// # Errors
    /// When no broker responds, or the broker returns an error.
    pub async fn describe_cluster(&self) -> Result<ClusterDescription, ClientError> {
        let endpoint_type = if self.cluster.is_of_controllers() { CONTROLLER_ENDPOINTS } else { BROKER_ENDPOINTS };
        let request = DescribeClusterRequest::default().with_endpoint_type(endpoint_type);
        let response = self.call(&request, time::now() + self.timeout).await?;
        ClientError::check(response.error_code, response.error_message.as_deref())?;
        Ok(ClusterDescription::from_wire(&response))
    }

    /// Lists the registered brokers, sorted by id. They include the fenced ones if the cluster supports KIP-1073.
    ///
    /// # Errors
    /// When no broker responds, or the broker returns an error.
    pub async fn list_brokers(&self) -> Result<Vec<BrokerDescription>, ClientError> {
        let request = |version: i16| DescribeClusterRequest::default().with_include_fenced_brokers(version >= 2);
        let response = self.call_with(Destination::AnyBroker, request, time::now() + self.timeout).await?;
        ClientError::check(response.error_code, response.error_message.as_deref())?;
        Ok(ClusterDescription::from_wire(&response).brokers)
    }

    /// Describes all configuration keys of the resources, with their synonyms. The request for a broker resource goes
    /// to that broker.
    ///
    /// # Errors
    /// When no broker responds. An error for a single resource is returned in that resource's description.
    pub async fn describe_configs(&self, resources: &[ConfigResource]) -> Result<Vec<ConfigDescription>, ClientError> {
        let deadline = time::now() + self.timeout;
        let mut by_broker: SortedMap<Option<BrokerId>, Vec<&ConfigResource>> = SortedMap::new();
        for resource in resources {
            by_broker.entry(resource.broker()).or_default().push(resource);
        }
        let mut described = Vec::new();
        for (broker, resources) in by_broker {
            let request = DescribeConfigsRequest::default()
                .with_resources(resources.into_iter().map(ConfigResource::to_wire).collect())
                .with_include_synonyms(true);
            let response = match broker {
                Some(broker) => self.call_broker(broker, &request, deadline).await?,
                None => self.call(&request, deadline).await?,
            };
            described.extend(response.results.iter().filter_map(ConfigDescription::from_wire));
        }
        Ok(described)
    }

    /// Alters individual configuration keys (IncrementalAlterConfigs, KIP-339). The changes to one resource are atomic.
    /// The request for a broker resource goes to that broker, unless this is a client of the controllers (KIP-919). With
    /// `validate_only`, returns the same results without changing anything.
    ///
    /// If a response is lost, the change is applied and the retry has no further effect.
    ///
    /// # Errors
    /// When no broker responds. An error for a single resource is returned in that resource's result.
    pub async fn incremental_alter_configs(
        &self,
        changes: &SortedMap<ConfigResource, AlterConfigOps>,
        validate_only: bool,
    ) -> Result<SortedMap<ConfigResource, Result<(), ClientError>>, ClientError> {
        let deadline = time::now() + self.timeout;
        let mut by_broker: SortedMap<Option<BrokerId>, Vec<_>> = SortedMap::new();
        for (resource, changes) in changes {
            let broker = resource.broker().filter(|_| !self.cluster.is_of_controllers());
            by_broker.entry(broker).or_default().push(resource.to_alter(changes));
        }
        let mut results = SortedMap::new();
        for (broker, resources) in by_broker {
            let request =
                IncrementalAlterConfigsRequest::default().with_resources(resources).with_validate_only(validate_only);
            let response = match broker {
                Some(broker) => self.call_broker(broker, &request, deadline).await?,
                None => self.call(&request, deadline).await?,
            };
            for altered in &response.responses {
                let result = ClientError::check(altered.error_code, altered.error_message.as_deref());
                if let Some(resource) = ConfigResource::from_wire(altered.resource_type, &altered.resource_name) {
                    results.insert(resource, result);
                }
            }
        }
        Ok(results)
    }

    fn attempt_timeout_ms(&self) -> i32 {
        millis_on_wire(self.timeout.min(ATTEMPT_TIMEOUT))
    }
}

/// Builds a Metadata request for `topics` that does not create them.
fn metadata_request<'a>(topics: impl Iterator<Item = &'a str>) -> MetadataRequest {
    let topics = topics.map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(name))));
    MetadataRequest::default().with_topics(Some(topics.collect())).with_allow_auto_topic_creation(false)
}

/// Returns whether a result must not be retried. An unknown topic is final here, although a fetch would retry it.
fn is_final<T>(result: &Result<T, ClientError>) -> bool {
    let code = result.as_ref().err().and_then(ClientError::code);
    !matches!(code, Some(ErrorCode::NotController | ErrorCode::BrokerNotAvailable | ErrorCode::ThrottlingQuotaExceeded))
}

/// Returns whether the controller has resigned, which it can do after it has appended the change.
fn has_lost_controller<T>(result: &Result<T, ClientError>) -> bool {
    result.as_ref().err().and_then(ClientError::code) == Some(ErrorCode::NotController)
}

/// Marks the error `code_if_applied`, which a retry gets if an earlier attempt has succeeded.
fn mark_retry(error: ClientError, may_be_applied: bool, code_if_applied: ErrorCode) -> ClientError {
    match error {
        ClientError::Broker { code, message } if may_be_applied && code == code_if_applied => {
            ClientError::RefusedRetry { code, message }
        }
        other => other,
    }
}

/// Sleeps for the retry backoff. Returns false, without sleeping, if the backoff would reach the deadline.
async fn back_off(deadline: time::Instant, failures: &mut u32) -> bool {
    *failures = failures.saturating_add(1);
    let until = time::now() + BACKOFF.after(*failures, rand::next());
    if until >= deadline {
        return false;
    }
    time::sleep_until(until).await;
    true
}

#[cfg(test)]
mod tests;
