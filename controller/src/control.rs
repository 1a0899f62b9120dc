//! Pure. What the active controller decides: a request and the metadata as it is give records, and an answer.
//!
//! A decision changes nothing. The shell (`server.rs`) takes requests one at a time and decides each against the image
//! of what is committed *and what is already proposed*; it proposes the records as one batch, and lets the response go
//! when they are committed and applied. A batch is applied whole, and after each single record of it the image is one
//! that may be: a broker leaves every ISR before it is fenced, and is unfenced before it leads.
//!
//! Beside what is replicated stands one local machine, [`Sessions`]: who was heard from, and when. Driven like this:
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

/// What a controller is told once.
#[derive(Clone, Debug)]
pub struct ControllerStateConfig {
    /// The cluster that brokers must mean, as `meta.properties` has it.
    pub cluster_id: String,
    /// This node's static settings: the defaults of topics, and what an administrator may do.
    pub properties: Arc<Properties>,
    /// How long a broker may be silent before it is fenced, in milliseconds: `broker.session.timeout.ms`.
    pub session_timeout_ms: u64,
}

/// Something to decide.
#[derive(Clone, Debug)]
pub enum ControlRequest {
    /// The first thing that an active controller proposes: what a new cluster needs, and what follows from other static
    /// settings than before. Nothing when all is there.
    Bootstrap,
    /// A broker starts, or makes its registration again (62).
    RegisterBroker(BrokerRegistrationRequest),
    /// A broker lives, and says what it wants (63).
    Heartbeat(BrokerHeartbeatRequest),
    /// A leader asks for other in-sync replicas (56).
    AlterPartition(AlterPartitionRequest),
    /// A broker needs producer ids to give away (67).
    AllocateProducerIds(AllocateProducerIdsRequest),
    /// A broker says in which directories replicas of it are (73).
    AssignReplicasToDirs(AssignReplicasToDirsRequest),
    /// A broker reports where its logs end of partitions without a leader (20003).
    ReplicaLogInfo(ReplicaLogInfoRequest),
    /// A client creates topics (19).
    CreateTopics {
        /// What it asks for.
        request: CreateTopicsRequest,
        /// A fresh identity for each topic of the request, in order: pure code has no randomness.
        topic_ids: Vec<TopicId>,
        /// Any number: where the placement of replicas starts.
        placement_seed: u64,
    },
    /// A client deletes topics (20).
    DeleteTopics {
        /// What it asks for.
        request: DeleteTopicsRequest,
        /// The request's version: an older client is told other things.
        version: i16,
    },
    /// A client wants more partitions (37).
    CreatePartitions {
        /// What it asks for.
        request: CreatePartitionsRequest,
        /// Any number: where the placement of replicas starts.
        placement_seed: u64,
    },
    /// A client wants leaders elected (43).
    ElectLeaders {
        /// What it asks for.
        request: ElectLeadersRequest,
        /// The request's version: before 1 an answer has no error of its own.
        version: i16,
    },
    /// A client wants other replicas, or to have them left as they were (45).
    AlterPartitionReassignments(AlterPartitionReassignmentsRequest),
    /// A client asks what is being moved (46).
    ListPartitionReassignments(ListPartitionReassignmentsRequest),
    /// A client wants features finalized (57).
    UpdateFeatures {
        /// What it asks for.
        request: UpdateFeaturesRequest,
        /// The request's version: an older client is told of each feature.
        version: i16,
        /// The levels of `metadata.version` that the other controllers support; `None` for one that did not respond.
        controllers: BTreeMap<BrokerId, Option<FeatureRange>>,
    },
    /// A client replaces the settings of topics and brokers (33).
    AlterConfigs(AlterConfigsRequest),
    /// A client changes single settings of topics and brokers (44).
    IncrementalAlterConfigs(IncrementalAlterConfigsRequest),
    /// A broker's session ended ([`SessionEffect::Fence`]).
    FenceBroker {
        /// Whose.
        broker_id: BrokerId,
        /// Under which registration.
        broker_epoch: BrokerEpoch,
    },
    /// An operator removes a broker's registration (64).
    UnregisterBroker {
        /// Whose.
        broker_id: BrokerId,
    },
    /// Time to give preferred leaders their partitions back (`auto.leader.rebalance.enable`).
    BalanceLeaders,
}

impl ControlRequest {
    /// Whether a broker sends it for itself, and not on behalf of a client.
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

/// What is answered once the records are committed and applied.
#[derive(Clone, Debug, PartialEq)]
pub enum ControlResponse {
    /// Nobody waits for an answer.
    Done,
    /// To [`ControlRequest::RegisterBroker`].
    RegisterBroker(BrokerRegistrationResponse),
    /// To [`ControlRequest::Heartbeat`].
    Heartbeat(BrokerHeartbeatResponse),
    /// To [`ControlRequest::AlterPartition`].
    AlterPartition(AlterPartitionResponse),
    /// To [`ControlRequest::AssignReplicasToDirs`].
    AssignReplicasToDirs(AssignReplicasToDirsResponse),
    /// To [`ControlRequest::ReplicaLogInfo`].
    ReplicaLogInfo(ReplicaLogInfoResponse),
    /// To [`ControlRequest::AllocateProducerIds`].
    AllocateProducerIds(AllocateProducerIdsResponse),
    /// To [`ControlRequest::CreateTopics`].
    CreateTopics(CreateTopicsResponse),
    /// To [`ControlRequest::DeleteTopics`].
    DeleteTopics(DeleteTopicsResponse),
    /// To [`ControlRequest::CreatePartitions`].
    CreatePartitions(CreatePartitionsResponse),
    /// To [`ControlRequest::ElectLeaders`].
    ElectLeaders(ElectLeadersResponse),
    /// To [`ControlRequest::AlterPartitionReassignments`].
    AlterPartitionReassignments(AlterPartitionReassignmentsResponse),
    /// To [`ControlRequest::ListPartitionReassignments`].
    ListPartitionReassignments(ListPartitionReassignmentsResponse),
    /// To [`ControlRequest::UpdateFeatures`].
    UpdateFeatures(UpdateFeaturesResponse),
    /// To [`ControlRequest::AlterConfigs`].
    AlterConfigs(AlterConfigsResponse),
    /// To [`ControlRequest::IncrementalAlterConfigs`].
    IncrementalAlterConfigs(IncrementalAlterConfigsResponse),
    /// To [`ControlRequest::UnregisterBroker`].
    UnregisterBroker(ErrorCode),
}

/// What was decided: the records are one batch, all or nothing. Without records, the response may leave once everything
/// that the image held when it was decided is committed.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision {
    /// What changes, in order.
    pub records: Vec<Record>,
    /// What is answered then.
    pub response: ControlResponse,
}

/// See the module.
#[derive(Debug)]
pub struct ControllerState {
    config: ControllerStateConfig,
    sessions: BrokerSessions,
    recoveries: RecoveryTracker,
    term_id: Option<TermId>,
}

impl ControllerState {
    /// A controller that is not active and knows of no broker.
    pub fn new(config: ControllerStateConfig) -> Self {
        let sessions = BrokerSessions::new(config.session_timeout_ms);
        Self { config, sessions, recoveries: RecoveryTracker::default(), term_id: None }
    }

    /// This controller leads a new term, which [`ControlRequest::Bootstrap`] records under this random id.
    pub fn begin_term(&mut self, term_id: TermId) {
        self.term_id = Some(term_id);
    }

    /// Who was heard from.
    pub fn sessions(&self) -> &BrokerSessions {
        &self.sessions
    }

    /// Who was heard from, to be told of probes and broken connections.
    pub fn sessions_mut(&mut self) -> &mut BrokerSessions {
        &mut self.sessions
    }

    /// This controller became active: every session starts anew, and every broker is to be probed at once.
    pub fn activate(&mut self, image: &Image, now: MonotonicMillis) -> Vec<SessionEffect> {
        self.recoveries.clear();
        if partitions::is_recovering_from_restore(image) {
            self.recoveries.record_restore(now);
        }
        self.sessions.activate(image, now)
    }

    /// Records were committed and applied, and this is the image now.
    pub fn applied(&mut self, image: &Image, now: MonotonicMillis) {
        self.sessions.applied(image, now);
    }

    /// Takes note of what a request says about its sender, then decides it.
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

    /// Decides a request against an image. Changes nothing, and never fails: a refusal is an answer.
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

/// What a new cluster needs: the level of its metadata. Nothing else is finalized, so no client uses what is not served.
/// And what an older one needs whose static settings changed with this controller's start.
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
