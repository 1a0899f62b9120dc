//! Request dispatch: maps each API to its handler, and runs the steps common to all requests.
//!
//! A handler authorizes and validates the request, calls one lower layer, and builds the response. It runs on its
//! connection's task and must not block; work that has to wait is returned as a future ([`HandlerResult`]).

mod add_offsets_to_txn;
mod add_partitions_to_txn;
mod add_raft_voter;
mod alter_client_quotas;
mod alter_configs;
mod alter_partition_reassignments;
mod alter_replica_log_dirs;
mod alter_share_group_offsets;
mod alter_user_scram_credentials;
mod api_versions;
mod broker_authenticate;
mod broker_probe;
mod config_validation;
mod consumer_group_describe;
mod consumer_group_heartbeat;
mod coordination;
mod create_acls;
mod create_partitions;
mod create_topics;
mod delete_acls;
mod delete_groups;
mod delete_records;
mod delete_share_group_offsets;
mod delete_topics;
mod describe_acls;
mod describe_client_quotas;
mod describe_cluster;
mod describe_configs;
mod describe_groups;
mod describe_log_dirs;
mod describe_producers;
mod describe_quorum;
mod describe_share_group_offsets;
mod describe_topic_partitions;
mod describe_transactions;
mod describe_user_scram_credentials;
mod elect_leaders;
mod end_txn;
mod fetch;
mod find_coordinator;
#[cfg(test)]
pub(crate) mod fixture;
mod forward;
mod heartbeat;
mod incremental_alter_configs;
mod init_producer_id;
mod join_group;
mod leave_group;
mod list_config_resources;
mod list_groups;
mod list_offsets;
mod list_partition_reassignments;
mod list_transactions;
mod listener_configs;
mod locate;
mod metadata;
mod new_partitions;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod offset_for_leader_epoch;
mod produce;
mod producer_ids;
mod producer_snapshot;
mod remove_raft_voter;
mod replica_read;
mod sasl_authenticate;
mod sasl_handshake;
mod share_acknowledge;
mod share_fetch;
mod share_group_describe;
mod share_group_heartbeat;
mod share_state;
mod streams_group_describe;
mod streams_group_heartbeat;
mod streams_group_topology_description_update;
mod sync_group;
mod txn_offset_commit;
mod unregister_broker;
mod unregister_controller;
mod update_features;
mod view;
mod write_txn_markers;

use crate::group_coordinator::regex_matcher::RegexMatcher;
use crate::{
    conditions::ConditionSources,
    config::{BrokerConfig, ServerConfig},
    controller_link::ControllerLink,
    fetch_sessions::FetchSessionCache,
    group_coordinator::GroupCoordinator,
    inter_broker::InterBrokerClient,
    lifecycle::BrokerLifecycle,
    metadata_cache::MetadataCache,
    reachability::Reachability,
    replica_manager::ReplicaManager,
    replication::catch_up::CatchUp,
    share_coordinator::{ShareCoordinator, dead_letters::DeadLetterWriter, persister::SharePersister},
    share_partitions::SharePartitionManager,
    topic_configs::TopicConfigCache,
    transaction_coordinator::{
        TransactionCoordinator,
        markers::{MarkerSender, MarkerWriter},
        verification::TransactionVerifier,
    },
};
use ::metadata::image::Image;
use collections::SortedSet;
use producer_ids::ProducerIdManager;
use protocol::frame::{FrameError, RequestHead, decode_body};
use protocol::internal::NodeCondition;
use runtime::sync::{Lock, LockRank};
use socket_server::{
    authorizer::Authorizer,
    conditions::ControllerConditions,
    context::QueuedWrite,
    context::{self, HandlerResult, RequestContext},
    metrics::ServerMetrics,
    node_security::NodeSecurity,
    quotas::QuotaManager,
};
use std::sync::{Arc, OnceLock};
use tracing::Instrument;
use view::ClusterView;

use crate::auto_creation::AutoTopicCreation;
pub(crate) use api_versions::api_versions_for;
pub(crate) use broker_authenticate::{BrokerChallenge, ChallengeOutcome};

/// A broker's links to the other nodes.
pub struct NodeLinks {
    /// See [`Services::controllers`].
    pub controllers: Arc<ControllerLink>,
    /// See [`Services::forwarding`].
    pub forwarding: Arc<ControllerLink>,
    /// Connects to other brokers.
    pub brokers: InterBrokerClient,
}

/// The broker components that all request handlers share.
pub struct Services {
    /// The startup configuration.
    pub config: BrokerConfig,
    /// The parsed configuration values that requests read.
    pub server_config: ServerConfig,
    /// The cached cluster metadata.
    pub metadata: MetadataCache,
    /// All replicas on this broker.
    pub partitions: Arc<ReplicaManager>,
    /// The group coordinator.
    pub coordinator: Arc<GroupCoordinator>,
    /// The transaction coordinator.
    pub transactions: Arc<TransactionCoordinator>,
    /// Appends transaction markers to the partitions that this broker leads.
    pub marker_writer: MarkerWriter,
    /// Checks with its coordinator that a transaction includes a partition, before the first append.
    pub verifier: TransactionVerifier,
    /// The share coordinator.
    pub share_coordinator: Arc<ShareCoordinator>,
    /// The client of all share coordinators.
    pub share_persister: Arc<SharePersister>,
    /// Writes the dead letters of share groups.
    pub dead_letters: Arc<DeadLetterWriter>,
    /// The link to the active controller for the broker's own requests.
    pub controllers: Arc<ControllerLink>,
    /// A separate link for forwarded client requests, which may be large.
    pub forwarding: Arc<ControllerLink>,
    /// The broker's registration and heartbeat state.
    pub lifecycle: BrokerLifecycle,
    /// Which other brokers have reached this one.
    pub reachability: Reachability,
    /// Whether the broker has caught up with the leaders since it started.
    pub catch_up: CatchUp,
    /// The controller in the same process, whose conditions are the node's too.
    pub local_controller: OnceLock<ControllerConditions>,
    /// The broker's request and connection counters.
    pub metrics: Arc<ServerMetrics>,
    /// The certificates and SASL mechanisms of the listeners.
    pub security: Arc<NodeSecurity>,
    /// The authorization settings.
    pub authorizer: Arc<Authorizer>,
    /// The usage of client quotas.
    pub quotas: QuotaManager,
    /// The incremental fetch sessions of followers and consumers.
    pub fetch_sessions: Lock<FetchSessionCache>,
    /// The share sessions, and the share partitions that this broker leads.
    pub shares: Arc<SharePartitionManager>,
    producer_ids: ProducerIdManager,
    topic_configs: TopicConfigCache,
    validation_slots: produce::ValidationSlots,
    regex_matcher: RegexMatcher,
    auto_creation: Arc<AutoTopicCreation>,
}

/// Removes duplicate elements from a request: a client could otherwise multiply a large response by repeating one name.
fn distinct<T, K: Ord>(mut elements: Vec<T>, key: impl Fn(&T) -> K) -> Vec<T> {
    let mut seen = SortedSet::new();
    elements.retain(|element| seen.insert(key(element)));
    elements
}

impl Services {
    /// Creates the shared components. The metadata cache starts empty.
    pub fn new(
        config: BrokerConfig,
        partitions: Arc<ReplicaManager>,
        NodeLinks { controllers, forwarding, brokers }: NodeLinks,
        security: NodeSecurity,
        lifecycle: BrokerLifecycle,
    ) -> Self {
        let node_id = config.node_id;
        let properties = &config.properties;
        let server_config = ServerConfig::new(properties);
        let metadata = MetadataCache::new();
        let auto_creation = Arc::new(AutoTopicCreation::new(properties.clone(), metadata.clone(), forwarding.clone()));
        let share_coordinator = Arc::new(ShareCoordinator::new(node_id, properties, partitions.clone()));
        let share_persister = Arc::new(SharePersister::new(&brokers, &metadata, &share_coordinator, &auto_creation));
        let dead_letters =
            Arc::new(DeadLetterWriter::new(&brokers, properties, &metadata, &partitions, &auto_creation));
        let coordinator = GroupCoordinator::new(node_id, properties, partitions.clone(), share_persister.clone());
        let shares = SharePartitionManager::new(
            properties.clone(),
            metadata.clone(),
            partitions.context().clone(),
            share_persister.clone(),
            dead_letters.clone(),
        );
        let marker_writer = MarkerWriter::new(partitions.clone(), coordinator.clone());
        let markers = MarkerSender::new(&brokers, metadata.clone(), marker_writer.clone());
        let transactions = TransactionCoordinator::new(node_id, properties, partitions.clone(), markers);
        Self {
            fetch_sessions: Lock::new(
                LockRank::FetchSessions,
                FetchSessionCache::new(server_config.fetch_session_slots).within(properties.memory_limit),
            ),
            shares,
            server_config,
            verifier: TransactionVerifier::new(&config, &brokers, metadata.clone(), transactions.clone()),
            metadata,
            coordinator,
            transactions,
            marker_writer,
            partitions,
            controllers,
            forwarding,
            lifecycle,
            reachability: Reachability::default(),
            catch_up: CatchUp::default(),
            local_controller: OnceLock::new(),
            metrics: Arc::default(),
            security: Arc::new(security),
            authorizer: Arc::new(Authorizer::new(properties)),
            quotas: QuotaManager::new(properties),
            producer_ids: ProducerIdManager::new(config.node_id),
            validation_slots: produce::ValidationSlots::default(),
            regex_matcher: RegexMatcher::default(),
            topic_configs: TopicConfigCache::new(config.properties.clone()),
            auto_creation,
            share_coordinator,
            share_persister,
            dead_letters,
            config,
        }
    }

    /// Returns the node's conditions, the worst first.
    pub async fn conditions(&self) -> Vec<NodeCondition> {
        let sources = ConditionSources {
            properties: &self.config.properties,
            partitions: &self.partitions,
            catch_up: &self.catch_up,
            dead_letters: &self.dead_letters,
            security: &self.security,
            controller: self.local_controller.get(),
        };
        sources.list().await
    }

    /// Returns `image` as the clients of the request's listener see it.
    fn view<'a>(&self, image: &'a Image, context: &'a RequestContext) -> ClusterView<'a> {
        ClusterView { image, listener: &context.connection.listener, node_id: self.config.node_id }
    }
}

type Handler = fn(&Arc<Services>, &RequestContext, RequestHead) -> Result<HandlerResult, FrameError>;

/// Declares the function that finds the handler of each API in the table of `protocol::api`. That is the `handle` of the
/// API's module, or [`forward::handle`] if the module implements [`forward::ForwardedRequest`].
macro_rules! dispatch {
    ([$($module:ident: $request:ty,)*] [$($forwarded_module:ident: $forwarded:ty,)*]) => {
        fn handler(key: i16) -> Option<Handler> {
            use protocol::{internal::*, messages::*};
            match key {
                $(<$request as Request>::KEY => Some(|services, context, head| {
                    Ok(self::$module::handle(services, context, decode::<$request>(head)?))
                }),)*
                $(<$forwarded as Request>::KEY => Some(|services, context, head| {
                    Ok(forward::handle(services, context, decode::<$forwarded>(head)?))
                }),)*
                _ => None,
            }
        }
    };
}

protocol::with_apis!(broker, dispatch);

/// Decodes a request and drops `head`, so that only the request references the frame's buffer.
fn decode<R: protocol::messages::Request>(head: RequestHead) -> Result<R, FrameError> {
    decode_body(&head)
}

/// Handles one request until it completes or has to wait.
///
/// # Errors
/// If the body cannot be decoded as the request that the header declares. The connection is then closed.
pub(crate) fn handle(
    services: &Arc<Services>,
    context: RequestContext,
    head: RequestHead,
) -> Result<HandlerResult, FrameError> {
    let handler = handler(head.api_key.0).ok_or(FrameError::UnknownApi(head.api_key))?;
    let span = tracing::debug_span!("request", api = context.api.name, correlation_id = context.correlation_id);
    let outcome = span.in_scope(|| context.metered(|| handler(services, &context, head)))?;
    if span.is_disabled() {
        return Ok(outcome);
    }
    Ok(match outcome {
        HandlerResult::Done(response) => HandlerResult::Done(response),
        HandlerResult::Delayed(response) => HandlerResult::Delayed(Box::pin(response.instrument(span))),
        HandlerResult::Concurrent(response) => HandlerResult::Concurrent(Box::pin(response.instrument(span))),
        HandlerResult::Running(work) => HandlerResult::Running(Box::pin(work.instrument(span))),
        HandlerResult::Queued(QueuedWrite { work, has_response }) => {
            HandlerResult::Queued(QueuedWrite { work: Box::pin(work.instrument(span)), has_response })
        }
        HandlerResult::Waiting(response) => HandlerResult::Waiting(Box::pin(response.instrument(span))),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::api::{API_TABLE, Plane};

    #[test]
    fn handler_table_covers_exactly_client_and_inter_broker_apis() {
        for api in API_TABLE {
            let is_served = api.is_on(Plane::Client) || api.is_on(Plane::InterBroker);
            assert_eq!(handler(api.key.0).is_some(), is_served, "{}", api.name);
        }
    }
}
