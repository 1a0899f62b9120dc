//! Automatic topic creation when a client requests metadata for a missing topic (`auto.create.topics.enable`), and
//! when the internal topic of a coordinator or of a streams group, or a dead-letter topic, is first needed.
//!
//! The broker waits for at most one CreateTopics request for each topic, however many clients request it
//! (`DefaultAutoTopicCreationManager`).

mod streams;

use crate::{config::ServerConfig, controller_link::ControllerLink, forwarding, metadata_cache::MetadataCache};
use collections::SortedSet;
use metadata::config::{Properties, broker_keys, topic_keys};
use protocol::{
    error_code::ErrorCode,
    messages::{
        CreateTopicsRequest, StrBytes,
        create_topics_request::{CreatableTopic, CreatableTopicConfig},
        create_topics_response::CreatableTopicResult,
        topic_name,
    },
    topic_name::{OFFSETS_TOPIC, SHARE_STATE_TOPIC},
    transaction::TRANSACTION_STATE_TOPIC,
};
use runtime::{
    sync::{Lock, LockRank},
    time::{self, Instant},
};
use socket_server::context::RequestContext;
use std::{sync::Arc, time::Duration};

/// The CreateTopics version sent to the controller.
const VERSION: i16 = 7;
/// The partition count or replication factor in CreateTopics that selects the controller's default (KIP-464).
const CONTROLLER_DEFAULT: i16 = -1;
/// How long a request waits for an internal topic to be created.
const INTERNAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The least time that the controller gets for a request.
const CONTROLLER_TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// Tracks the topics for which this broker has a creation request in flight.
pub(crate) struct AutoTopicCreation {
    properties: Arc<Properties>,
    metadata: MetadataCache,
    forwarding: Arc<ControllerLink>,
    in_flight: Lock<SortedSet<String>>,
    /// Never locked together with `in_flight`.
    streams_failures: Lock<streams::RecentFailures>,
}

/// The topic names that one task is creating. Dropping the guard removes them from the in-flight set.
struct InFlightGuard<'a> {
    owner: &'a AutoTopicCreation,
    names: Vec<String>,
}

impl AutoTopicCreation {
    /// Creates a manager with no requests in flight.
    pub(crate) fn new(properties: Arc<Properties>, metadata: MetadataCache, forwarding: Arc<ControllerLink>) -> Self {
        Self {
            properties,
            metadata,
            forwarding,
            in_flight: Lock::new(LockRank::AutoCreation, SortedSet::new()),
            streams_failures: Lock::new(LockRank::AutoCreation, streams::RecentFailures::default()),
        }
    }

    /// Creates the topics, and waits until the metadata has all of them or the deadline passes. Failures are only
    /// logged; the caller checks the metadata.
    ///
    /// `num.partitions` and `default.replication.factor` each come from this broker if it sets the key, and otherwise
    /// from the active controller, as in Kafka since 4.3 (KAFKA-19655).
    pub(crate) async fn create(&self, context: &RequestContext, names: Vec<String>, deadline: Instant) {
        self.create_for(Some(context), names, deadline).await;
    }

    async fn create_for(&self, client: Option<&RequestContext>, names: Vec<String>, deadline: Instant) {
        let guard = self.reserve(&names);
        if !guard.names.is_empty() && !request(self, client, &guard.names, deadline).await {
            return;
        }
        let created =
            self.metadata.wait_until(deadline, |image| names.iter().all(|name| image.topic_by_name(name).is_some()));
        created.await;
    }

    /// Like [`Self::create`], in the broker's own name: for a coordinator's topic, or else a dead-letter topic.
    /// Returns at once if the topic exists.
    pub(crate) async fn create_internal(&self, name: &str, deadline: Instant) {
        if self.metadata.image().topic_by_name(name).is_none() {
            let deadline = (time::now() + INTERNAL_TIMEOUT).min(deadline);
            Box::pin(self.create_for(None, vec![name.to_owned()], deadline)).await;
        }
    }

    /// Adds the names to the in-flight set, and returns a guard for those that were not in it yet.
    fn reserve(&self, names: &[String]) -> InFlightGuard<'_> {
        let mut in_flight = self.in_flight.lock();
        let names = names.iter().filter(|name| in_flight.insert((*name).clone())).cloned().collect();
        InFlightGuard { owner: self, names }
    }
}

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        let mut in_flight = self.owner.in_flight.lock();
        for name in &self.names {
            in_flight.remove(name);
        }
    }
}

/// Creates topics whose definitions follow from their names, and returns whether every topic now exists.
async fn request(
    owner: &AutoTopicCreation,
    client: Option<&RequestContext>,
    names: &[String],
    deadline: Instant,
) -> bool {
    let server_config = ServerConfig::new(&owner.properties);
    let topic = |name: &String| match name.as_str() {
        OFFSETS_TOPIC => offsets_topic(&server_config),
        TRANSACTION_STATE_TOPIC => transaction_state_topic(&owner.properties),
        SHARE_STATE_TOPIC => share_state_topic(&owner.properties),
        name if client.is_none() => dead_letter_topic(name),
        name => CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(server_config.num_partitions.unwrap_or(CONTROLLER_DEFAULT.into()))
            .with_replication_factor(server_config.default_replication_factor.unwrap_or(CONTROLLER_DEFAULT)),
    };
    let topics = names.iter().map(topic).collect();
    send(owner, client, topics, deadline).await.is_ok_and(|rejected| rejected.is_empty())
}

/// Sends CreateTopics to the controller, and returns the results of the topics that it has rejected.
async fn send(
    owner: &AutoTopicCreation,
    client: Option<&RequestContext>,
    topics: Vec<CreatableTopic>,
    deadline: Instant,
) -> Result<Vec<CreatableTopicResult>, ErrorCode> {
    // The controller drops a request at its timeout, but other callers may wait for these topics longer than this one.
    let timeout = (deadline - time::now()).max(CONTROLLER_TIMEOUT_MIN);
    let timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
    let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(timeout_ms);
    let mut rejected = match forwarding::to_controller(&owner.forwarding, client, VERSION, &request, deadline).await {
        Ok((response, _)) => response.topics,
        Err(error) => {
            tracing::warn!(topics = request.topics.len(), %error, "automatic topic creation request failed");
            return Err(error);
        }
    };

    let existing = [ErrorCode::None.code(), ErrorCode::TopicAlreadyExists.code()];
    rejected.retain(|topic| !existing.contains(&topic.error_code));
    if let [first, others @ ..] = &rejected[..] {
        let topic = first.name.as_str();
        let error = ErrorCode::from_wire(first.error_code);
        let reason = first.error_message.as_deref().unwrap_or_default();
        tracing::warn!(topic, %error, %reason, other_topics = others.len(), "automatic topic creation failed");
    }
    Ok(rejected)
}

/// Returns the definition of `__consumer_offsets` (`GroupCoordinator.groupMetadataTopicConfigs`).
fn offsets_topic(server_config: &ServerConfig) -> CreatableTopic {
    CreatableTopic::default()
        .with_name(topic_name(OFFSETS_TOPIC))
        .with_num_partitions(server_config.offsets_topic_partitions)
        .with_replication_factor(server_config.offsets_topic_replicas)
        .with_configs(vec![
            config(topic_keys::CLEANUP_POLICY.name(), "compact".to_owned()),
            config(topic_keys::SEGMENT_BYTES.name(), server_config.offsets_topic_segment_bytes.to_string()),
            config(topic_keys::COMPRESSION_TYPE.name(), "producer".to_owned()),
        ])
}

/// Returns the definition of `__transaction_state` (`TransactionStateManager.transactionTopicConfigs`).
fn transaction_state_topic(properties: &Properties) -> CreatableTopic {
    let replicas =
        i16::try_from(properties.value(broker_keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR)).unwrap_or(i16::MAX);
    CreatableTopic::default()
        .with_name(topic_name(TRANSACTION_STATE_TOPIC))
        .with_num_partitions(properties.value(broker_keys::TRANSACTION_STATE_LOG_NUM_PARTITIONS))
        .with_replication_factor(replicas)
        .with_configs(vec![
            config(topic_keys::CLEANUP_POLICY.name(), "compact".to_owned()),
            config(
                topic_keys::SEGMENT_BYTES.name(),
                properties.value(broker_keys::TRANSACTION_STATE_LOG_SEGMENT_BYTES).to_string(),
            ),
            config(topic_keys::COMPRESSION_TYPE.name(), "uncompressed".to_owned()),
            config(
                topic_keys::MIN_INSYNC_REPLICAS.name(),
                properties.value(broker_keys::TRANSACTION_STATE_LOG_MIN_ISR).to_string(),
            ),
            config(topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE.name(), "false".to_owned()),
        ])
}

/// Returns the definition of `__share_group_state` (`ShareCoordinatorService.shareGroupStateTopicConfigs`).
fn share_state_topic(properties: &Properties) -> CreatableTopic {
    let replicas = properties.value(broker_keys::SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR);
    CreatableTopic::default()
        .with_name(topic_name(SHARE_STATE_TOPIC))
        .with_num_partitions(properties.value(broker_keys::SHARE_COORDINATOR_STATE_TOPIC_NUM_PARTITIONS))
        .with_replication_factor(i16::try_from(replicas).unwrap_or(i16::MAX))
        .with_configs(vec![
            config(topic_keys::CLEANUP_POLICY.name(), "delete".to_owned()),
            config(
                topic_keys::SEGMENT_BYTES.name(),
                properties.value(broker_keys::SHARE_COORDINATOR_STATE_TOPIC_SEGMENT_BYTES).to_string(),
            ),
            config(topic_keys::COMPRESSION_TYPE.name(), "producer".to_owned()),
            config(
                topic_keys::MIN_INSYNC_REPLICAS.name(),
                properties.value(broker_keys::SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR).to_string(),
            ),
            config(topic_keys::RETENTION_MS.name(), "-1".to_owned()),
            // Kafka omits this, so that a broker's `log.retention.bytes` can delete snapshots that are still needed.
            config(topic_keys::RETENTION_BYTES.name(), "-1".to_owned()),
            // Kafka omits this too. A share partition whose state is lost delivers nothing until it is reset.
            config(topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE.name(), "false".to_owned()),
        ])
}

/// Returns the definition of a dead-letter topic (`ShareGroupDLQStateManager.createTopicBuilder`).
fn dead_letter_topic(name: &str) -> CreatableTopic {
    let configs = vec![
        config(topic_keys::ERRORS_DEADLETTERQUEUE_GROUP_ENABLE.name(), "true".to_owned()),
        config(topic_keys::MESSAGE_TIMESTAMP_TYPE.name(), "CreateTime".to_owned()),
    ];
    CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(CONTROLLER_DEFAULT.into())
        .with_replication_factor(CONTROLLER_DEFAULT)
        .with_configs(configs)
}

fn config(name: &str, value: String) -> CreatableTopicConfig {
    CreatableTopicConfig::default()
        .with_name(StrBytes::from_string(name.to_string()))
        .with_value(Some(StrBytes::from_string(value)))
}
