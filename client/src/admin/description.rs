//! Pure. The argument and result types of the admin client for topics, brokers and configuration, independent of the
//! wire format.

use crate::ClientError;
use collections::SortedMap;
use protocol::ids::{BrokerId, LeaderEpoch, PartitionIndex, TopicId};
use protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig};
use protocol::messages::create_topics_response::CreatableTopicResult;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_configs_response::DescribeConfigsResult;
use protocol::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponseTopic;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use protocol::messages::{DescribeClusterResponse, StrBytes, WireBrokerId, topic_name};

/// A topic to create.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTopic {
    /// The name, which no existing topic may have.
    pub name: String,
    /// The number of partitions; `None` uses the cluster's `num.partitions`.
    pub partitions: Option<i32>,
    /// The replication factor; `None` uses the cluster's `default.replication.factor`.
    pub replication_factor: Option<i16>,
    /// A manual replica assignment for each partition, preferred leader first. If it is set, the two counts above must
    /// be `None`.
    pub assignments: SortedMap<PartitionIndex, Vec<BrokerId>>,
    /// The topic-level configuration overrides.
    pub configs: SortedMap<String, String>,
}

impl NewTopic {
    /// Specifies a topic with the given partition count and replication factor.
    pub fn new(name: &str, partitions: i32, replication_factor: i16) -> Self {
        Self {
            name: name.to_owned(),
            partitions: Some(partitions),
            replication_factor: Some(replication_factor),
            ..Self::default()
        }
    }

    /// Adds a configuration override.
    #[must_use]
    pub fn with_config(mut self, key: &str, value: &str) -> Self {
        self.configs.insert(key.to_owned(), value.to_owned());
        self
    }

    pub(super) fn to_wire(&self) -> CreatableTopic {
        let assignment = |(partition, brokers): (&PartitionIndex, &Vec<BrokerId>)| {
            CreatableReplicaAssignment::default()
                .with_partition_index(partition.0)
                .with_broker_ids(brokers.iter().map(|broker| WireBrokerId(broker.0)).collect())
        };
        let config = |(key, value): (&String, &String)| {
            CreatableTopicConfig::default()
                .with_name(StrBytes::from_string(key.clone()))
                .with_value(Some(StrBytes::from_string(value.clone())))
        };
        CreatableTopic::default()
            .with_name(topic_name(&self.name))
            .with_num_partitions(self.partitions.unwrap_or(-1))
            .with_replication_factor(self.replication_factor.unwrap_or(-1))
            .with_assignments(self.assignments.iter().map(assignment).collect())
            .with_configs(self.configs.iter().map(config).collect())
    }
}

/// The metadata that CreateTopics returns for a new topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatedTopic {
    /// The topic id; all zeroes before CreateTopics version 7.
    pub topic_id: TopicId,
    /// The number of partitions, if the controller returns it.
    pub partitions: Option<i32>,
    /// The replication factor, if the controller returns it.
    pub replication_factor: Option<i16>,
}

impl CreatedTopic {
    pub(super) fn from_wire(topic: &CreatableTopicResult) -> Self {
        Self {
            topic_id: TopicId(topic.topic_id),
            partitions: (topic.num_partitions >= 0).then_some(topic.num_partitions),
            replication_factor: (topic.replication_factor >= 0).then_some(topic.replication_factor),
        }
    }
}

/// One entry in the list of the cluster's topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicListing {
    /// The name, which is unique among the existing topics.
    pub name: String,
    /// The id that distinguishes this topic from a deleted one of the same name.
    pub topic_id: TopicId,
    /// Whether this is an internal topic, such as `__consumer_offsets`.
    pub is_internal: bool,
    /// The number of partitions.
    pub partitions: usize,
}

impl TopicListing {
    pub(super) fn from_wire(topic: &MetadataResponseTopic) -> Option<Self> {
        Some(Self {
            name: topic.name.as_ref()?.to_string(),
            topic_id: TopicId(topic.topic_id),
            is_internal: topic.is_internal,
            partitions: topic.partitions.len(),
        })
    }
}

/// The current metadata of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicDescription {
    /// The id that distinguishes this topic from a deleted one of the same name.
    pub topic_id: TopicId,
    /// Whether this is an internal topic, such as `__consumer_offsets`.
    pub is_internal: bool,
    /// The partitions, ordered by index.
    pub partitions: Vec<PartitionDescription>,
}

/// The leader, replicas and ISR of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionDescription {
    /// The zero-based index within the topic.
    pub partition: PartitionIndex,
    /// The leader, or `None` if the partition has no leader.
    pub leader: Option<BrokerId>,
    /// The current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The assigned replicas, preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// The in-sync replicas.
    pub isr: Vec<BrokerId>,
    /// The replicas that can be elected when no ISR member is available (KIP-966); `None` if the broker does not return
    /// them.
    pub eligible_leader_replicas: Option<Vec<BrokerId>>,
    /// The last known ELR (KIP-966); `None` if the broker does not return it.
    pub last_known_eligible_leader_replicas: Option<Vec<BrokerId>>,
    /// The assigned replicas that are offline.
    pub offline_replicas: Vec<BrokerId>,
}

fn ids(brokers: &[WireBrokerId]) -> Vec<BrokerId> {
    brokers.iter().map(|broker| BrokerId(broker.0)).collect()
}

impl From<&MetadataResponsePartition> for PartitionDescription {
    fn from(partition: &MetadataResponsePartition) -> Self {
        Self {
            partition: PartitionIndex(partition.partition_index),
            leader: BrokerId::from_wire(partition.leader_id.0),
            leader_epoch: LeaderEpoch(partition.leader_epoch),
            replicas: ids(&partition.replica_nodes),
            isr: ids(&partition.isr_nodes),
            eligible_leader_replicas: None,
            last_known_eligible_leader_replicas: None,
            offline_replicas: ids(&partition.offline_replicas),
        }
    }
}

impl TopicDescription {
    pub(super) fn from_metadata(topic: &MetadataResponseTopic) -> Option<(String, Result<Self, ClientError>)> {
        let name = topic.name.as_ref()?.to_string();
        if let Some(error) = ClientError::from_code(topic.error_code, None) {
            return Some((name, Err(error)));
        }
        let mut partitions: Vec<_> = topic.partitions.iter().map(PartitionDescription::from).collect();
        partitions.sort_by_key(|partition| partition.partition);
        let described = Self { topic_id: TopicId(topic.topic_id), is_internal: topic.is_internal, partitions };
        Some((name, Ok(described)))
    }

    pub(super) fn from_page(
        topic: &DescribeTopicPartitionsResponseTopic,
    ) -> Option<(String, Result<Self, ClientError>)> {
        let name = topic.name.as_ref()?.to_string();
        if let Some(error) = ClientError::from_code(topic.error_code, None) {
            return Some((name, Err(error)));
        }
        let partitions = topic.partitions.iter().map(|partition| PartitionDescription {
            partition: PartitionIndex(partition.partition_index),
            leader: BrokerId::from_wire(partition.leader_id.0),
            leader_epoch: LeaderEpoch(partition.leader_epoch),
            replicas: ids(&partition.replica_nodes),
            isr: ids(&partition.isr_nodes),
            eligible_leader_replicas: partition.eligible_leader_replicas.as_deref().map(ids),
            last_known_eligible_leader_replicas: partition.last_known_elr.as_deref().map(ids),
            offline_replicas: ids(&partition.offline_replicas),
        });
        let partitions = partitions.collect();
        let described = Self { topic_id: TopicId(topic.topic_id), is_internal: topic.is_internal, partitions };
        Some((name, Ok(described)))
    }
}

/// The id, controller and brokers of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterDescription {
    /// The id with which the cluster's storage was formatted.
    pub cluster_id: String,
    /// The broker that accepts requests for the controller.
    pub controller: Option<BrokerId>,
    /// The brokers, sorted by id.
    pub brokers: Vec<BrokerDescription>,
}

/// A broker and its advertised endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerDescription {
    /// The `node.id` in the broker's configuration.
    pub broker_id: BrokerId,
    /// The advertised host name or IP address.
    pub host: String,
    /// The advertised port.
    pub port: i32,
    /// The broker's rack, if it has one.
    pub rack: Option<String>,
    /// Whether the broker is fenced.
    pub is_fenced: bool,
}

impl ClusterDescription {
    pub(super) fn from_wire(response: &DescribeClusterResponse) -> Self {
        let brokers = response.brokers.iter().map(|broker| BrokerDescription {
            broker_id: broker.broker_id.into(),
            host: broker.host.to_string(),
            port: broker.port,
            rack: broker.rack.as_ref().map(ToString::to_string),
            is_fenced: broker.is_fenced,
        });
        let mut brokers: Vec<BrokerDescription> = brokers.collect();
        brokers.sort_by_key(|broker| broker.broker_id);
        Self {
            cluster_id: response.cluster_id.to_string(),
            controller: BrokerId::from_wire(response.controller_id.0),
            brokers,
        }
    }
}

/// A resource that has configuration.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigResource {
    /// A topic, by name.
    Topic(String),
    /// A broker; `None` is the cluster-wide default for all brokers.
    Broker(Option<BrokerId>),
    /// The log levels of a broker (KIP-412).
    BrokerLoggers(BrokerId),
    /// A group, by its id (KIP-848).
    Group(String),
    /// A client metrics subscription, by name (KIP-714).
    ClientMetrics(String),
}

/// Resource types on the wire (`ConfigResource.Type`).
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
pub(super) const CLIENT_METRICS: i8 = 16;
pub(super) const GROUP: i8 = 32;

impl ConfigResource {
    /// Returns the broker that must receive requests for this resource, or `None` if any broker can.
    pub(super) fn broker(&self) -> Option<BrokerId> {
        match self {
            Self::Topic(_) | Self::Group(_) | Self::ClientMetrics(_) => None,
            Self::Broker(broker) => *broker,
            Self::BrokerLoggers(broker) => Some(*broker),
        }
    }

    /// Returns the resource type and resource name of the wire format.
    fn type_and_name(&self) -> (i8, String) {
        match self {
            Self::Topic(name) => (TOPIC, name.clone()),
            Self::Group(name) => (GROUP, name.clone()),
            Self::ClientMetrics(name) => (CLIENT_METRICS, name.clone()),
            Self::Broker(broker) => (BROKER, broker.map(|broker| broker.to_string()).unwrap_or_default()),
            Self::BrokerLoggers(broker) => (BROKER_LOGGER, broker.to_string()),
        }
    }

    pub(super) fn to_alter(&self, changes: &AlterConfigOps) -> AlterConfigsResource {
        let (resource_type, name) = self.type_and_name();
        let change = |(key, change): (&String, &AlterConfigOp)| {
            let (operation, value) = change.to_wire();
            AlterableConfig::default()
                .with_name(StrBytes::from_string(key.clone()))
                .with_config_operation(operation)
                .with_value(value.map(|value| StrBytes::from_string(value.to_owned())))
        };
        AlterConfigsResource::default()
            .with_resource_type(resource_type)
            .with_resource_name(StrBytes::from_string(name))
            .with_configs(changes.iter().map(change).collect())
    }

    pub(super) fn to_wire(&self) -> DescribeConfigsResource {
        let (resource_type, name) = self.type_and_name();
        DescribeConfigsResource::default()
            .with_resource_type(resource_type)
            .with_resource_name(StrBytes::from_string(name))
            .with_configuration_keys(None)
    }

    pub(super) fn from_wire(resource_type: i8, name: &str) -> Option<Self> {
        match resource_type {
            TOPIC => Some(Self::Topic(name.to_owned())),
            GROUP => Some(Self::Group(name.to_owned())),
            CLIENT_METRICS => Some(Self::ClientMetrics(name.to_owned())),
            BROKER if name.is_empty() => Some(Self::Broker(None)),
            BROKER => Some(Self::Broker(Some(BrokerId(name.parse().ok()?)))),
            BROKER_LOGGER => Some(Self::BrokerLoggers(BrokerId(name.parse().ok()?))),
            _ => None,
        }
    }
}

/// An incremental operation on one configuration key (KIP-339).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AlterConfigOp {
    /// Sets the value.
    Set(String),
    /// Deletes the value, so that the next configuration source applies.
    Delete,
    /// Adds these comma-separated values to a list-valued key.
    Append(String),
    /// Removes these comma-separated values from a list-valued key.
    Subtract(String),
}

impl AlterConfigOp {
    /// Returns the operation's wire code (`AlterConfigOp.OpType`) and its value.
    fn to_wire(&self) -> (i8, Option<&str>) {
        match self {
            Self::Set(value) => (0, Some(value)),
            Self::Delete => (1, None),
            Self::Append(value) => (2, Some(value)),
            Self::Subtract(value) => (3, Some(value)),
        }
    }
}

/// The operations on the configuration of one resource, by key.
pub type AlterConfigOps = SortedMap<String, AlterConfigOp>;

/// The configuration of a resource, or the error that the broker returned for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigDescription {
    /// The described resource.
    pub resource: ConfigResource,
    /// The configuration entries, by key.
    pub entries: Result<SortedMap<String, ConfigEntry>, ClientError>,
}

/// The value and attributes of one configuration key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigEntry {
    /// The value; `None` if the key is sensitive.
    pub value: Option<String>,
    /// The source of the value, as its wire code: 1 topic, 2 dynamic broker, 3 dynamic broker default, 4 static broker,
    /// 5 default.
    pub source: i8,
    /// Whether the key cannot be altered.
    pub is_read_only: bool,
    /// Whether the value is sensitive, in which case the broker omits it.
    pub is_sensitive: bool,
    /// The values of the key in each configuration source, in order of precedence.
    pub synonyms: Vec<ConfigSynonym>,
}

/// The value of a key in one configuration source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigSynonym {
    /// The name of the key in that source.
    pub name: String,
    /// The value in that source.
    pub value: Option<String>,
    /// The source, encoded as in [`ConfigEntry::source`].
    pub source: i8,
}

impl ConfigDescription {
    pub(super) fn from_wire(result: &DescribeConfigsResult) -> Option<Self> {
        let resource = ConfigResource::from_wire(result.resource_type, &result.resource_name)?;
        let message = result.error_message.as_ref().map(ToString::to_string);
        if let Some(error) = ClientError::from_code(result.error_code, message) {
            return Some(Self { resource, entries: Err(error) });
        }
        let text = |value: &Option<StrBytes>| value.as_ref().map(ToString::to_string);
        let entries = result.configs.iter().map(|config| {
            let synonyms = config.synonyms.iter().map(|synonym| ConfigSynonym {
                name: synonym.name.to_string(),
                value: text(&synonym.value),
                source: synonym.source,
            });
            let entry = ConfigEntry {
                value: text(&config.value),
                source: config.config_source,
                is_read_only: config.read_only,
                is_sensitive: config.is_sensitive,
                synonyms: synonyms.collect(),
            };
            (config.name.to_string(), entry)
        });
        Some(Self { resource, entries: Ok(entries.collect()) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_topic_encodes_minus_one_when_counts_are_unset() {
        let topic = NewTopic { name: "orders".to_owned(), ..NewTopic::default() }.to_wire();
        assert_eq!((topic.num_partitions, topic.replication_factor), (-1, -1));
    }

    #[test]
    fn config_resource_round_trips_through_wire_format() {
        let resources = [
            ConfigResource::Topic("orders".to_owned()),
            ConfigResource::Group("g".to_owned()),
            ConfigResource::ClientMetrics("m".to_owned()),
            ConfigResource::BrokerLoggers(BrokerId(3)),
            ConfigResource::Broker(None),
            ConfigResource::Broker(Some(BrokerId(3))),
        ];
        for resource in resources {
            let wire = resource.to_wire();
            assert_eq!(ConfigResource::from_wire(wire.resource_type, &wire.resource_name), Some(resource));
        }
    }
}
