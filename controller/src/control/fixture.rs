//! The test fixture for the controller state machine. It checks the invariants after every record.

use super::*;
use crate::control::operations::{Bootstrap, CreateTopics, FenceBroker};
use metadata::delta;
use metadata::event::FencingReason;
use metadata::image::{METADATA_VERSION, PartitionImage};
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};
use protocol::internal::{LogExtent, MetadataCheckpoint, ReplicaLogInfo, ReplicaLogInfoRequest};
use protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use protocol::messages::broker_registration_request::{Feature, Listener};
use protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig};
use protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionRequest, BrokerHeartbeatRequest, BrokerHeartbeatResponse,
    BrokerRegistrationRequest, BrokerRegistrationResponse, CreateTopicsRequest, CreateTopicsResponse, StrBytes,
    UnregisterBrokerRequest, WireBrokerId, topic_name,
};
use std::fmt::Write;
use std::time::Duration;
use uuid::Uuid;

/// The cluster id in all tests.
pub(super) const CLUSTER: &str = "cluster";
/// The broker session timeout in all tests, in milliseconds.
pub(super) const TIMEOUT: u64 = 3_000;
/// The reason to fence a broker after [`TIMEOUT`].
pub(super) const EXPIRED: FencingReason = FencingReason::SessionExpired { timeout: Duration::from_millis(TIMEOUT) };

/// A controller, its metadata image and a manual clock. Every decision is committed immediately.
pub(super) struct Fixture {
    pub control: ControllerState,
    pub image: Image,
    pub now: MonotonicMillis,
    /// The records of the last decision.
    pub records: Vec<Record>,
    /// What those records change.
    pub changes: ChangeSet,
    topics: u128,
}

impl Fixture {
    /// Bootstraps a cluster with this static controller configuration.
    pub fn new(config: &[(&str, &str)]) -> Self {
        let with = |properties: Properties, (name, value): &(&str, &str)| {
            properties.with(name, value).expect("the config is valid")
        };
        let properties = Arc::new(config.iter().fold(Properties::new(), with));
        let config = ControllerStateConfig { cluster_id: CLUSTER.into(), properties, session_timeout_ms: TIMEOUT };
        let mut fixture = Self {
            control: ControllerState::new(config),
            image: Image::default(),
            now: MonotonicMillis(0),
            records: Vec::new(),
            changes: ChangeSet::default(),
            topics: 0,
        };
        fixture.decide(Bootstrap);
        fixture
    }

    /// Bootstraps a cluster with unfenced brokers 1 to `brokers`.
    pub fn with_brokers(config: &[(&str, &str)], brokers: i32) -> Self {
        let mut fixture = Self::new(config);
        for id in 1..=brokers {
            fixture.register(id, 1, None);
            fixture.send_heartbeat(id);
        }
        fixture
    }

    /// Fails over to a new active controller with this static configuration.
    pub fn fail_over(&mut self, config: &[(&str, &str)]) {
        self.control = control(config);
        self.control.activate(&self.image, self.now);
        self.decide(Bootstrap);
    }

    /// Handles a request, applies its records and checks the invariants after each.
    pub fn decide<O: Operation>(&mut self, operation: O) -> O::Response {
        let Decision { records, changes, response } = operation.handle(&mut self.control, &self.image, self.now);
        for record in &records {
            let before = self.image.clone();
            delta::apply(&mut self.image, before.offset(), record);
            invariants::check(&before, record, &self.image, &self.control.config.properties);
        }
        self.records = records;
        self.changes = changes;
        self.control.applied(&self.image, self.now);
        response
    }

    /// Advances the clock and returns the session effects that are due.
    pub fn wait(&mut self, millis: u64) -> Vec<SessionEffect> {
        self.now = self.now.plus(millis);
        self.control.sessions_mut().tick(self.now)
    }

    /// Returns a broker's epoch, or -1 if it is not registered.
    pub fn epoch(&self, id: i32) -> i64 {
        self.image.broker(BrokerId(id)).map_or(-1, |broker| broker.epoch.0)
    }

    /// Builds the registration request of one incarnation. `previous` is the broker epoch in its clean shutdown file.
    pub fn registration(&self, id: i32, start: u128, previous: Option<i64>) -> BrokerRegistrationRequest {
        let listener = Listener::default()
            .with_name(StrBytes::from_static_str("INTERNAL"))
            .with_host(StrBytes::from_static_str("localhost"))
            .with_port(9000 + id as u16);
        let feature = Feature::default()
            .with_name(StrBytes::from_static_str(METADATA_VERSION))
            .with_min_supported_version(7)
            .with_max_supported_version(metadata::image::METADATA_VERSION_RANGE.max);
        let transactions = Feature::default()
            .with_name(StrBytes::from_static_str(protocol::transaction::TRANSACTION_VERSION))
            .with_max_supported_version(2);
        let shares = transactions.clone().with_name(StrBytes::from_static_str(metadata::image::SHARE_VERSION));
        let journal = transactions.clone().with_name(StrBytes::from_static_str(metadata::image::JOURNAL_VERSION));
        BrokerRegistrationRequest::default()
            .with_broker_id(WireBrokerId(id))
            .with_cluster_id(StrBytes::from_static_str(CLUSTER))
            .with_incarnation_id(incarnation(id, start))
            .with_listeners(vec![listener])
            .with_features(vec![feature, transactions, shares, journal])
            .with_log_dirs(vec![Uuid::from_u128(1_000 + id as u128)])
            .with_previous_broker_epoch(previous.unwrap_or(-1))
    }

    /// Registers one incarnation of a broker.
    pub fn register(&mut self, id: i32, start: u128, previous: Option<i64>) -> BrokerRegistrationResponse {
        let request = self.registration(id, start, previous);
        self.decide(request)
    }

    /// Builds a heartbeat with the registered broker epoch and the latest metadata offset.
    pub fn heartbeat_request(&self, id: i32) -> BrokerHeartbeatRequest {
        let known = MetadataCheckpoint { position: self.image.history().position(), ..Default::default() };
        BrokerHeartbeatRequest::default()
            .with_unknown_tagged_field(MetadataCheckpoint::TAG, known.encode())
            .with_broker_id(WireBrokerId(id))
            .with_broker_epoch(self.epoch(id))
            .with_current_metadata_offset(self.image.offset().0 - 1)
    }

    /// Sends the given heartbeat request.
    pub fn send(&mut self, request: BrokerHeartbeatRequest) -> BrokerHeartbeatResponse {
        self.decide(request)
    }

    /// Sends a regular heartbeat, which unfences the broker.
    pub fn send_heartbeat(&mut self, id: i32) -> BrokerHeartbeatResponse {
        self.send(self.heartbeat_request(id))
    }

    /// Sends a heartbeat that requests a controlled shutdown.
    pub fn request_shutdown(&mut self, id: i32) -> BrokerHeartbeatResponse {
        self.send(self.heartbeat_request(id).with_want_shut_down(true))
    }

    /// Fences a broker as if its session had expired.
    pub fn fence(&mut self, id: i32) {
        let broker_id = BrokerId(id);
        let broker_epoch = BrokerEpoch(self.epoch(id));
        self.decide(FenceBroker { broker_id, broker_epoch, reason: EXPIRED });
    }

    /// Sends an UnregisterBroker request, and returns its error code.
    pub fn unregister(&mut self, id: i32) -> ErrorCode {
        let response = self.decide(UnregisterBrokerRequest::default().with_broker_id(WireBrokerId(id)));
        ErrorCode::from_code(response.error_code).expect("the error code is known")
    }

    /// Fences a broker and registers a new incarnation. `previous` is the broker epoch in its clean shutdown file.
    pub fn restart(&mut self, id: i32, start: u128, previous: Option<i64>) {
        self.fence(id);
        self.now = self.now.plus(TIMEOUT);
        let response = self.register(id, start, previous);
        assert_eq!(response.error_code, 0, "broker {id} failed to register");
    }

    /// Reports the last leader epoch and the log end offset of a broker's replica of partition 0.
    pub fn report_log_end(&mut self, id: i32, name: &str, log_end: (i32, i64)) -> ErrorCode {
        let topic_id = self.image.topic_by_name(name).expect("the topic exists").id;
        self.report_log_end_of(id, TopicPartition { topic_id, partition: PartitionIndex(0) }, log_end)
    }

    /// Like [`Self::report_log_end`], for any partition.
    pub fn report_log_end_of(
        &mut self,
        id: i32,
        partition: TopicPartition,
        (leader_epoch, end): (i32, i64),
    ) -> ErrorCode {
        let last_epoch = (leader_epoch >= 0).then_some(LeaderEpoch(leader_epoch));
        let epochs = last_epoch.map(|epoch| (epoch, Offset(0))).into_iter().collect();
        let extent = LogExtent { last_epoch, end: Offset(end), epochs, ..LogExtent::default() };
        self.report_extent(id, partition, extent)
    }

    pub fn report_extent(&mut self, id: i32, partition: TopicPartition, extent: LogExtent) -> ErrorCode {
        let log = Some(extent).filter(|extent| extent.end != Offset::UNKNOWN);
        let info = ReplicaLogInfo { log, ..self.no_log(partition) };
        self.report(id, info)
    }

    /// Reports a damaged log.
    pub fn report_damage(&mut self, id: i32, partition: TopicPartition) -> ErrorCode {
        let info = ReplicaLogInfo { log: Some(LogExtent::default()), is_corrupt: true, ..self.no_log(partition) };
        self.report(id, info)
    }

    /// Reports an empty log that stands in for one in a missing log directory.
    pub fn report_placeholder(&mut self, id: i32, partition: TopicPartition) -> ErrorCode {
        let info = ReplicaLogInfo { log: Some(LogExtent::default()), is_placeholder: true, ..self.no_log(partition) };
        self.report(id, info)
    }

    /// Reports an empty log that stands in for one that has vanished from its log directory.
    pub fn report_removed_log(&mut self, id: i32, partition: TopicPartition) -> ErrorCode {
        let log = Some(LogExtent::default());
        self.report(id, ReplicaLogInfo { log, is_placeholder: true, is_corrupt: true, ..self.no_log(partition) })
    }

    /// Reports that a replica has no usable log.
    pub fn report_no_log(&mut self, id: i32, partition: TopicPartition) -> ErrorCode {
        self.report(id, self.no_log(partition))
    }

    fn no_log(&self, partition: TopicPartition) -> ReplicaLogInfo {
        ReplicaLogInfo {
            partition,
            current_leader_epoch: self.image.partition(partition).expect("the partition exists").leader_epoch,
            log: None,
            is_corrupt: false,
            is_placeholder: false,
        }
    }

    fn report(&mut self, id: i32, info: ReplicaLogInfo) -> ErrorCode {
        let request = ReplicaLogInfoRequest {
            cluster_id: CLUSTER.into(),
            broker_id: BrokerId(id),
            broker_epoch: BrokerEpoch(self.epoch(id)),
            replicas: vec![info],
        };
        let response = self.decide(request);
        ErrorCode::from_code(response.error_code).expect("the error code is known")
    }

    /// Creates a topic with a manual assignment: one replica list per partition.
    pub fn topic(&mut self, name: &str, replicas: &[&[i32]], configs: &[(&str, &str)]) {
        let assignment = |(partition, replicas): (i32, &&[i32])| {
            CreatableReplicaAssignment::default()
                .with_partition_index(partition)
                .with_broker_ids(replicas.iter().copied().map(WireBrokerId).collect())
        };
        let topic = CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments((0..).zip(replicas).map(assignment).collect())
            .with_configs(configs.iter().map(config).collect());
        let response = self.create(CreateTopicsRequest::default().with_topics(vec![topic]));
        assert_eq!(response.topics[0].error_code, 0, "{:?}", response.topics[0].error_message);
    }

    /// Sends a CreateTopics request with new topic ids and a fixed placement seed.
    pub fn create(&mut self, request: CreateTopicsRequest) -> CreateTopicsResponse {
        let topic_ids = request.topics.iter().map(|_| self.fresh_topic_id()).collect();
        let request = CreateTopics { request, topic_ids, placement_seed: 1 };
        self.decide(request)
    }

    fn fresh_topic_id(&mut self) -> TopicId {
        self.topics += 1;
        TopicId(Uuid::from_u128(self.topics))
    }

    /// Returns partition 0 of a topic.
    pub fn partition(&self, name: &str) -> &PartitionImage {
        let topic = self.image.topic_by_name(name).expect("the topic exists");
        topic.partition(PartitionIndex(0)).expect("every topic has partition 0")
    }

    /// Builds an AlterPartition proposal of this ISR for partition 0 of a topic, with the current epochs.
    pub fn isr_proposal(&self, name: &str, isr: &[i32]) -> (TopicPartition, PartitionData) {
        let state = self.partition(name);
        let member =
            |id: &i32| BrokerState::default().with_broker_id(WireBrokerId(*id)).with_broker_epoch(self.epoch(*id));
        let proposal = PartitionData::default()
            .with_partition_index(0)
            .with_leader_epoch(state.leader_epoch.0)
            .with_partition_epoch(state.partition_epoch.0)
            .with_new_isr_with_epochs(isr.iter().map(member).collect());
        let topic_id = self.image.topic_by_name(name).expect("the topic exists").id;
        (TopicPartition { topic_id, partition: PartitionIndex(0) }, proposal)
    }

    /// Sends an AlterPartition request from `sender`, and returns the partition's error code.
    pub fn alter_as(&mut self, sender: i32, (tp, proposal): (TopicPartition, PartitionData)) -> ErrorCode {
        let topic = TopicData::default().with_topic_id(tp.topic_id.0).with_partitions(vec![proposal]);
        let request = AlterPartitionRequest::default()
            .with_broker_id(WireBrokerId(sender))
            .with_broker_epoch(self.epoch(sender))
            .with_topics(vec![topic]);
        let response = self.decide(request);
        let partition = response.topics.first().map(|topic| topic.partitions[0].error_code);
        ErrorCode::from_code(partition.unwrap_or(response.error_code)).expect("the error code is known")
    }

    /// Reassigns partition 0 of a topic, or cancels its reassignment. Returns the partition's error code and message.
    pub fn reassign(&mut self, name: &str, replicas: Option<&[i32]>, allow_rf_change: bool) -> (ErrorCode, String) {
        let replicas = replicas.map(|replicas| replicas.iter().copied().map(WireBrokerId).collect());
        let partition = ReassignablePartition::default().with_partition_index(0).with_replicas(replicas);
        let topic = ReassignableTopic::default().with_name(topic_name(name)).with_partitions(vec![partition]);
        let request = AlterPartitionReassignmentsRequest::default()
            .with_allow_replication_factor_change(allow_rf_change)
            .with_topics(vec![topic]);
        let response = self.decide(request);
        let result = &response.responses[0].partitions[0];
        let message = result.error_message.as_ref().map(ToString::to_string).unwrap_or_default();
        (ErrorCode::from_code(result.error_code).expect("the error code is known"), message)
    }

    /// Sets the ISR of partition 0 of a topic with an AlterPartition request from its leader.
    pub fn isr(&mut self, name: &str, isr: &[i32]) {
        let leader = self.partition(name).leader.expect("the partition has a leader").0;
        let proposal = self.isr_proposal(name, isr);
        assert_eq!(self.alter_as(leader, proposal), ErrorCode::None);
    }

    /// Formats the brokers and partitions, one per line.
    pub fn show(&self) -> String {
        let mut shown = String::new();
        for (id, broker) in self.image.brokers() {
            let state = match (broker.fenced, broker.controlled_shutdown) {
                (true, _) => "fenced",
                (false, true) => "leaving",
                (false, false) => "unfenced",
            };
            writeln!(shown, "broker {id}  {state}").expect("writing to a String cannot fail");
        }
        for topic in self.image.topics_by_name() {
            for (partition, state) in topic.partitions() {
                writeln!(shown, "{}-{partition}  {}", topic.name, line(state))
                    .expect("writing to a String cannot fail");
            }
        }
        shown
    }
}

/// Creates a controller with this static configuration.
fn control(config: &[(&str, &str)]) -> ControllerState {
    let with = |properties: Properties, (name, value): &(&str, &str)| {
        properties.with(name, value).expect("the config is valid")
    };
    let properties = Arc::new(config.iter().fold(Properties::new(), with));
    ControllerState::new(ControllerStateConfig { cluster_id: CLUSTER.into(), properties, session_timeout_ms: TIMEOUT })
}

/// Returns the incarnation id for a broker's `start`-th start.
pub(super) fn incarnation(id: i32, start: u128) -> Uuid {
    Uuid::from_u128((id as u128) << 32 | start)
}

/// Builds a config entry for CreateTopics.
pub(super) fn config((name, value): &(&str, &str)) -> CreatableTopicConfig {
    CreatableTopicConfig::default()
        .with_name(StrBytes::from_string((*name).to_owned()))
        .with_value(Some(StrBytes::from_string((*value).to_owned())))
}

/// Formats a partition on one line, omitting empty lists.
pub(super) fn line(state: &PartitionImage) -> String {
    let list = |name: &str, members: &[BrokerId]| match members {
        [] => String::new(),
        members => {
            let members: Vec<String> = members.iter().map(ToString::to_string).collect();
            format!("  {name} {}", members.join(","))
        }
    };
    let leader = state.leader.map_or("none".to_owned(), |leader| leader.to_string());
    let mut line = format!("leader {leader} epoch {}", state.leader_epoch);
    line += &list("isr", &state.isr);
    line += &list("elr", &state.elr);
    line += &list("last", &state.last_known_elr);
    if state.is_reassigning() {
        line += &list("replicas", &state.replicas);
        line += &list("adding", &state.adding_replicas);
        line += &list("removing", &state.removing_replicas);
    }
    if state.leader_recovery_state == metadata::record::LeaderRecoveryState::Recovering {
        line += "  recovering";
    }
    line
}
