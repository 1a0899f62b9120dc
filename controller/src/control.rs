//! Pure. The active controller's state machine: turns a request and a metadata image into records and a response.
//!
//! A decision has no side effects. The I/O layer (`server.rs`) takes one request at a time and decides it against an
//! image that includes committed *and already proposed* records. It proposes the records as one batch, and sends the
//! response once they are committed and applied. A batch is applied atomically, and the image is also valid after each
//! individual record: a broker leaves every ISR before it is fenced, and is unfenced before it becomes a leader.
//!
//! Broker liveness is not replicated: [`BrokerSessions`] tracks heartbeats in memory. The I/O layer makes these calls:
//!
//! ```text
//!   became active    control.activate(&image, now)           -> effects: probe every broker
//!   a request        control.handle(&image, request, now)    -> Decision { records, response }
//!   records applied  control.applied(&image, now)
//!   a timer          control.sessions_mut().tick(now)        -> effects: probe, fence
//! ```

mod alter_configs;
mod brokers;
mod configs;
mod directories;
mod draft;
mod features;
mod partitions;
mod placement;
mod producer_ids;
mod recoveries;
mod sessions;
mod slices;
mod topics;

pub use partitions::is_unclean_election;
pub use sessions::{BrokerSessions, ProbeResult, SessionEffect};

use draft::MetadataDraft;
use metadata::config::Properties;
use metadata::image::{Image, METADATA_VERSION, supported_metadata_versions};
use metadata::record::{FeatureRange, Record};
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, MonotonicMillis, TermId, TopicId};
use protocol::internal::{MetadataCheckpoint, ReplicaLogInfoRequest, ReplicaLogInfoResponse, with_heartbeat_age};
use protocol::messages::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, AlterConfigsRequest, AlterConfigsResponse,
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, AlterPartitionRequest,
    AlterPartitionResponse, AssignReplicasToDirsRequest, AssignReplicasToDirsResponse, BrokerHeartbeatRequest,
    BrokerHeartbeatResponse, BrokerRegistrationRequest, BrokerRegistrationResponse, CreatePartitionsRequest,
    CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
    ElectLeadersRequest, ElectLeadersResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, UpdateFeaturesRequest,
    UpdateFeaturesResponse,
};
use recoveries::RecoveryTracker;
use std::{collections::BTreeMap, sync::Arc};

/// The static configuration of the controller state machine.
#[derive(Clone, Debug)]
pub struct ControllerStateConfig {
    /// The cluster id from `meta.properties`. A broker must register with the same id.
    pub cluster_id: String,
    /// This node's static configuration, which includes topic defaults and limits on admin operations.
    pub properties: Arc<Properties>,
    /// `broker.session.timeout.ms`: the time without a heartbeat after which a broker is fenced, in milliseconds.
    pub session_timeout_ms: u64,
}

/// An input of the controller state machine: an RPC (API key in parentheses) or an internal event.
#[derive(Clone, Debug)]
pub enum ControlRequest {
    /// The first proposal of a newly active controller. It initializes a new cluster and applies the effects of a
    /// changed static configuration. It writes no records if the metadata is up to date.
    Bootstrap,
    /// BrokerRegistration (62): a broker registers at startup, or repeats its registration.
    RegisterBroker(BrokerRegistrationRequest),
    /// BrokerHeartbeat (63): a broker renews its session and may request fencing or shutdown.
    Heartbeat(BrokerHeartbeatRequest),
    /// AlterPartition (56): a leader proposes an ISR change.
    AlterPartition(AlterPartitionRequest),
    /// AllocateProducerIds (67): a broker requests a block of producer ids.
    AllocateProducerIds(AllocateProducerIdsRequest),
    /// AssignReplicasToDirs (73): a broker reports the log directories of its replicas.
    AssignReplicasToDirs(AssignReplicasToDirsRequest),
    /// ReplicaLogInfo (20003): a broker reports the log ends of its replicas of leaderless partitions.
    ReplicaLogInfo(ReplicaLogInfoRequest),
    /// CreateTopics (19): a client creates topics.
    CreateTopics {
        /// The client's request.
        request: CreateTopicsRequest,
        /// A new topic id for each topic of the request, in order. The caller generates them: pure code has no
        /// randomness.
        topic_ids: Vec<TopicId>,
        /// The random seed for replica placement.
        placement_seed: u64,
    },
    /// DeleteTopics (20): a client deletes topics.
    DeleteTopics {
        /// The client's request.
        request: DeleteTopicsRequest,
        /// The request version, on which the response depends.
        version: i16,
    },
    /// CreatePartitions (37): a client adds partitions to topics.
    CreatePartitions {
        /// The client's request.
        request: CreatePartitionsRequest,
        /// The random seed for replica placement.
        placement_seed: u64,
    },
    /// ElectLeaders (43): a client triggers preferred or unclean leader elections.
    ElectLeaders {
        /// The client's request.
        request: ElectLeadersRequest,
        /// The request version. A version 0 response has no top-level error code.
        version: i16,
    },
    /// AlterPartitionReassignments (45): a client starts or cancels reassignments.
    AlterPartitionReassignments(AlterPartitionReassignmentsRequest),
    /// ListPartitionReassignments (46): a client lists the ongoing reassignments.
    ListPartitionReassignments(ListPartitionReassignmentsRequest),
    /// UpdateFeatures (57): a client finalizes feature levels.
    UpdateFeatures {
        /// The client's request.
        request: UpdateFeaturesRequest,
        /// The request version. Before version 2 the response has a result for each feature.
        version: i16,
        /// The levels of `metadata.version` that the other controllers support; `None` for one that did not respond.
        controllers: BTreeMap<BrokerId, Option<FeatureRange>>,
    },
    /// AlterConfigs (33): a client replaces the dynamic configs of resources.
    AlterConfigs(AlterConfigsRequest),
    /// IncrementalAlterConfigs (44): a client changes individual dynamic configs of resources.
    IncrementalAlterConfigs(IncrementalAlterConfigsRequest),
    /// Fences a broker whose session has ended ([`SessionEffect::Fence`]).
    FenceBroker {
        /// The broker to fence.
        broker_id: BrokerId,
        /// The broker epoch of the session that ended.
        broker_epoch: BrokerEpoch,
    },
    /// UnregisterBroker (64): an operator removes a broker's registration.
    UnregisterBroker {
        /// The broker to unregister.
        broker_id: BrokerId,
    },
    /// Runs the periodic preferred leader election (`auto.leader.rebalance.enable`).
    BalanceLeaders,
}

impl ControlRequest {
    /// Returns whether the request originates from a broker, as opposed to being forwarded for a client.
    pub fn is_from_broker(&self) -> bool {
        matches!(
            self,
            Self::RegisterBroker(_)
                | Self::Heartbeat(_)
                | Self::AlterPartition(_)
                | Self::AllocateProducerIds(_)
                | Self::AssignReplicasToDirs(_)
                | Self::ReplicaLogInfo(_)
        )
    }
}

/// The response to a [`ControlRequest`], sent once the records are committed and applied.
#[derive(Clone, Debug, PartialEq)]
pub enum ControlResponse {
    /// The result of an internal event, which has no response.
    Done,
    /// The response to [`ControlRequest::RegisterBroker`].
    RegisterBroker(BrokerRegistrationResponse),
    /// The response to [`ControlRequest::Heartbeat`].
    Heartbeat(BrokerHeartbeatResponse),
    /// The response to [`ControlRequest::AlterPartition`].
    AlterPartition(AlterPartitionResponse),
    /// The response to [`ControlRequest::AssignReplicasToDirs`].
    AssignReplicasToDirs(AssignReplicasToDirsResponse),
    /// The response to [`ControlRequest::ReplicaLogInfo`].
    ReplicaLogInfo(ReplicaLogInfoResponse),
    /// The response to [`ControlRequest::AllocateProducerIds`].
    AllocateProducerIds(AllocateProducerIdsResponse),
    /// The response to [`ControlRequest::CreateTopics`].
    CreateTopics(CreateTopicsResponse),
    /// The response to [`ControlRequest::DeleteTopics`].
    DeleteTopics(DeleteTopicsResponse),
    /// The response to [`ControlRequest::CreatePartitions`].
    CreatePartitions(CreatePartitionsResponse),
    /// The response to [`ControlRequest::ElectLeaders`].
    ElectLeaders(ElectLeadersResponse),
    /// The response to [`ControlRequest::AlterPartitionReassignments`].
    AlterPartitionReassignments(AlterPartitionReassignmentsResponse),
    /// The response to [`ControlRequest::ListPartitionReassignments`].
    ListPartitionReassignments(ListPartitionReassignmentsResponse),
    /// The response to [`ControlRequest::UpdateFeatures`].
    UpdateFeatures(UpdateFeaturesResponse),
    /// The response to [`ControlRequest::AlterConfigs`].
    AlterConfigs(AlterConfigsResponse),
    /// The response to [`ControlRequest::IncrementalAlterConfigs`].
    IncrementalAlterConfigs(IncrementalAlterConfigsResponse),
    /// The response to [`ControlRequest::UnregisterBroker`].
    UnregisterBroker(ErrorCode),
}

/// The result of a request: one atomic batch of records, and a response. If there are no records, the response may be
/// sent once the image that the decision was based on is committed.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision {
    /// The metadata records to commit, in order.
    pub records: Vec<Record>,
    /// The response to send after the commit.
    pub response: ControlResponse,
}

/// The controller state machine. It holds the state that is not replicated: broker sessions, the log reports for
/// unclean recovery, and the id of the current term.
#[derive(Debug)]
pub struct ControllerState {
    config: ControllerStateConfig,
    sessions: BrokerSessions,
    recoveries: RecoveryTracker,
    term_id: Option<TermId>,
}

impl ControllerState {
    /// Creates an inactive controller without broker sessions.
    pub fn new(config: ControllerStateConfig) -> Self {
        let sessions = BrokerSessions::new(config.session_timeout_ms);
        Self { config, sessions, recoveries: RecoveryTracker::default(), term_id: None }
    }

    /// Sets the random id of the term that this controller now leads. [`ControlRequest::Bootstrap`] records it.
    pub fn begin_term(&mut self, term_id: TermId) {
        self.term_id = Some(term_id);
    }

    /// Returns the broker sessions.
    pub fn sessions(&self) -> &BrokerSessions {
        &self.sessions
    }

    /// Returns the broker sessions, so that the caller can report probe results and broken connections.
    pub fn sessions_mut(&mut self) -> &mut BrokerSessions {
        &mut self.sessions
    }

    /// Called when this controller becomes active. Restarts all broker sessions and returns an immediate probe for each
    /// broker.
    pub fn activate(&mut self, image: &Image, now: MonotonicMillis) -> Vec<SessionEffect> {
        self.recoveries.clear();
        if partitions::is_recovering_from_restore(image) {
            self.recoveries.record_restore(now);
        }
        self.sessions.activate(image, now)
    }

    /// Updates the broker sessions from the new image after records were committed and applied.
    pub fn applied(&mut self, image: &Image, now: MonotonicMillis) {
        self.sessions.applied(image, now);
    }

    /// Decides a request and updates the in-memory state: the sender's session and the log reports.
    pub fn handle(&mut self, image: &Image, request: ControlRequest, now: MonotonicMillis) -> Decision {
        let mut sender = None;
        if let ControlRequest::Heartbeat(heartbeat) = &request {
            self.sessions.heartbeat(image, heartbeat, now);
            sender = Some(BrokerId::from(heartbeat.broker_id));
        }
        if let ControlRequest::ReplicaLogInfo(report) = &request {
            self.recoveries.record_reports(image, report, now);
        }
        let checkpoint = if let ControlRequest::RegisterBroker(request) = &request {
            MetadataCheckpoint::from_request(request)
        } else {
            None
        };
        let decision = self.decide(image, request, now);
        if !decision.records.is_empty()
            && checkpoint.is_some_and(|checkpoint| partitions::is_metadata_lost(image, &checkpoint))
        {
            self.recoveries.record_restore(now);
        }
        if let (Some(broker_id), ControlResponse::Heartbeat(response)) = (sender, &decision.response)
            && response.should_shut_down
        {
            self.sessions.end_session(broker_id);
        }
        decision
    }

    /// Decides a request against an image, without side effects. Never fails: a rejection is an error code in the
    /// response.
    pub fn decide(&self, image: &Image, request: ControlRequest, now: MonotonicMillis) -> Decision {
        let mut draft = MetadataDraft::new(image, &self.config.properties);
        let response = match request {
            ControlRequest::Bootstrap => {
                bootstrap(&mut draft, self.term_id);
                ControlResponse::Done
            }
            ControlRequest::RegisterBroker(request) => self.register(&mut draft, &request, now),
            ControlRequest::Heartbeat(request) => {
                ControlResponse::Heartbeat(brokers::heartbeat(&mut draft, &self.sessions, &request))
            }
            ControlRequest::ReplicaLogInfo(request) => {
                ControlResponse::ReplicaLogInfo(partitions::recover(&mut draft, &self.recoveries, &request, now))
            }
            ControlRequest::AlterPartition(request) => {
                ControlResponse::AlterPartition(partitions::alter(&mut draft, &request))
            }
            ControlRequest::AssignReplicasToDirs(request) => {
                ControlResponse::AssignReplicasToDirs(directories::assign(&mut draft, request))
            }
            ControlRequest::AllocateProducerIds(request) => {
                ControlResponse::AllocateProducerIds(producer_ids::allocate(&mut draft, &request))
            }
            ControlRequest::CreateTopics { request, topic_ids, placement_seed } => {
                let response = topics::create(&mut draft, &request, &topic_ids, placement_seed);
                draft.discard_if(request.validate_only);
                ControlResponse::CreateTopics(response)
            }
            ControlRequest::DeleteTopics { request, version } => {
                ControlResponse::DeleteTopics(topics::delete(&mut draft, &request, version))
            }
            ControlRequest::CreatePartitions { request, placement_seed } => {
                ControlResponse::CreatePartitions(topics::expand(&mut draft, &request, placement_seed))
            }
            ControlRequest::ElectLeaders { request, version } => {
                ControlResponse::ElectLeaders(partitions::elect(&mut draft, &self.recoveries, &request, version))
            }
            ControlRequest::AlterPartitionReassignments(request) => {
                ControlResponse::AlterPartitionReassignments(partitions::reassign(&mut draft, &request))
            }
            ControlRequest::ListPartitionReassignments(request) => {
                ControlResponse::ListPartitionReassignments(partitions::list_reassignments(image, &request))
            }
            ControlRequest::UpdateFeatures { request, version, controllers } => {
                let response = features::update(&mut draft, &request, version, &controllers, self.term_id);
                ControlResponse::UpdateFeatures(response)
            }
            ControlRequest::AlterConfigs(request) => {
                ControlResponse::AlterConfigs(alter_configs::legacy_alter(&mut draft, &request))
            }
            ControlRequest::IncrementalAlterConfigs(request) => {
                ControlResponse::IncrementalAlterConfigs(alter_configs::incremental_alter(&mut draft, &request))
            }
            ControlRequest::FenceBroker { broker_id, broker_epoch } => {
                brokers::fence_registration(&mut draft, broker_id, broker_epoch);
                ControlResponse::Done
            }
            ControlRequest::UnregisterBroker { broker_id } => {
                ControlResponse::UnregisterBroker(brokers::unregister(&mut draft, &self.sessions, broker_id, now))
            }
            ControlRequest::BalanceLeaders => {
                partitions::balance_leaders(&mut draft);
                ControlResponse::Done
            }
        };
        Decision { records: draft.into_records(), response }
    }

    fn register(
        &self,
        draft: &mut MetadataDraft<'_>,
        request: &BrokerRegistrationRequest,
        now: MonotonicMillis,
    ) -> ControlResponse {
        let live = |broker_id, broker_epoch| self.sessions.is_live(broker_id, broker_epoch, now);
        let mut response = brokers::register(draft, &self.config.cluster_id, live, request);
        if response.error_code == ErrorCode::DuplicateBrokerRegistration.code()
            && let Some(age_ms) = self.sessions.heartbeat_age_ms(request.broker_id.into(), now)
        {
            response = with_heartbeat_age(response, age_ms);
        }
        ControlResponse::RegisterBroker(response)
    }
}

/// Finalizes `metadata.version` in a new cluster. No other feature is finalized, so clients do not use unsupported
/// features. Also records the term, and updates an existing cluster whose static configuration changed with this
/// controller's start.
fn bootstrap(draft: &mut MetadataDraft<'_>, term_id: Option<TermId>) {
    if draft.image().features.is_empty() {
        let level = supported_metadata_versions(draft.properties()).max;
        draft.push(Record::FeatureLevel { name: METADATA_VERSION.to_owned(), level });
    }
    features::record_term(draft, term_id);
    alter_configs::set_cluster_min_isr(draft);
    partitions::update_elrs(draft);
}

#[cfg(test)]
mod fixture;
#[cfg(test)]
mod invariants;
#[cfg(test)]
mod tests;
