//! Tests of authorization. The expected error codes are those of Kafka's `KafkaApis` and `ControllerApis`.
//!
//! A client API without a request in this file gets a generated one, which must fail with one of [`DENIALS`]. Only an
//! API that needs no permission, or that filters a list instead of failing, must be added by hand.

#[path = "../../../base/protocol/tests/golden/generated.rs"]
pub mod generated;

use crate::{
    data::fetch_request,
    groups::{self, commit, coordinator},
    support::{
        CLUSTER, Cluster, RawConnection, batch, connect, connect_to_leader, eventually, list_offset, metadata, produce,
        produce_request, run, text,
    },
};
use bytes::Bytes;
use client::Connection;
use collections::SortedSet;
use protocol::{
    api::{self, API_TABLE, Api, Plane},
    error_code::ErrorCode,
    frame::{LENGTH_BYTES, decode_response, encode_request},
    ids::{BrokerEpoch, BrokerId, MetadataOffset, TopicId},
    internal::*,
    messages::*,
};
use runtime::{
    sync::{Lock, LockRank},
    time,
};
use std::{fmt::Debug, sync::Arc, time::Duration};
use tracing::{Dispatch, field::Field, span, subscriber::NoSubscriber};

const TOPIC_DENIED: ErrorCode = ErrorCode::TopicAuthorizationFailed;
const GROUP_DENIED: ErrorCode = ErrorCode::GroupAuthorizationFailed;
const CLUSTER_DENIED: ErrorCode = ErrorCode::ClusterAuthorizationFailed;
const TRANSACTION_DENIED: ErrorCode = ErrorCode::TransactionalIdAuthorizationFailed;
/// The errors with which an API may reject a client that has no permissions.
const DENIALS: [ErrorCode; 4] = [TOPIC_DENIED, GROUP_DENIED, CLUSTER_DENIED, TRANSACTION_DENIED];

pub const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
/// Denies every connection, because all are anonymous.
pub const ONLY_ADMIN: &[(&str, &str)] = &[AUTHORIZER, ("super.users", "User:admin")];
/// The least that a controller must allow for a cluster of one node to work.
pub const ONLY_NODES: &[(&str, &str)] = &[AUTHORIZER, ("super.users", "User:ANONYMOUS")];

/// The type and name of a config resource for each kind of permission, and the errors for them.
const CONFIG_RESOURCES: [(i8, &str); 3] = [(2, "orders"), (4, "1"), (32, "readers")];
const CONFIGS_DENIED: &[ErrorCode] = &[TOPIC_DENIED, CLUSTER_DENIED, GROUP_DENIED];

/// A connection that compares the error codes of each response with the expected ones, and records the API.
struct Requester {
    connection: Connection,
    is_to_controller: bool,
    keys: SortedSet<i16>,
}

impl Requester {
    async fn connect(address: &str) -> Self {
        let is_to_controller = address == Cluster::controller_address(1);
        Self { connection: connect(address).await, is_to_controller, keys: SortedSet::new() }
    }

    async fn send<R: Request<Response: Debug>>(
        &mut self,
        version: i16,
        request: R,
        errors: &[ErrorCode],
    ) -> R::Response {
        let response = self.connection.call_at(version, &request).await.unwrap();
        self.check(R::KEY, &response, errors);
        response
    }

    /// Sends a request to a broker, or to a controller as a broker does for the client `User:alice`.
    async fn forward<R: Request<Response: Debug>>(&mut self, version: i16, request: R, errors: &[ErrorCode]) {
        if !self.is_to_controller {
            self.send(version, request, errors).await;
            return;
        }
        let response = self.connection.call(&envelope(version, &request)).await.unwrap().response_data.unwrap();
        self.check(R::KEY, &decode_response::<R>(version, response).unwrap(), errors);
    }

    fn check(&mut self, key: i16, response: &dyn Debug, errors: &[ErrorCode]) {
        assert_eq!(error_codes(response), errors, "{response:?}");
        self.keys.insert(key);
    }
}

fn envelope(version: i16, request: &impl Request) -> EnvelopeRequest {
    EnvelopeRequest::default()
        .with_request_data(encode_request(1, None, version, request).unwrap().freeze().slice(LENGTH_BYTES..))
        .with_request_principal(Some(Bytes::from_static(b"User:alice")))
}

/// Returns all error codes other than `NONE`, at any depth of the response.
pub fn error_codes(response: &dyn Debug) -> Vec<ErrorCode> {
    let response = format!("{response:?}");
    let codes = response.split("error_code: ").skip(1).map(|rest| rest.split([',', ' ']).next().unwrap());
    codes.map(|code| ErrorCode::from_wire(code.parse().unwrap())).filter(|code| !code.is_none()).collect()
}

macro_rules! decode_error_codes {
    ($($request:ty,)*) => {
        /// Like [`error_codes`], for an encoded response in the latest version of `api`.
        fn decode_error_codes(api: &Api, frame: Bytes) -> Vec<ErrorCode> {
            match api.key.0 {
                $(<$request as Request>::KEY => error_codes(&decode_response::<$request>(api.max, frame).unwrap()),)*
                other => panic!("API key {other} is not in API_TABLE"),
            }
        }
    };
}

protocol::with_apis!(all, decode_error_codes);

/// Returns whether broker 1 denies a request that is generated from the schema of `api`.
async fn denies_generated_request(api: &Api) -> bool {
    let frame = generated::frame(api, api.max, true);
    let mut connection = RawConnection::connect(&Cluster::address(1)).await;
    connection.send(&[&(frame.len() as i32).to_be_bytes()[..], &frame].concat()).await;
    let codes = decode_error_codes(api, connection.next().await.expect(api.name));
    !codes.is_empty() && codes.iter().all(|code| DENIALS.contains(code))
}

fn orders() -> TopicName {
    topic_name("orders")
}

fn readers() -> GroupId {
    GroupId(text("readers"))
}

async fn send_topic_requests(client: &mut Requester, id: TopicId) {
    let write = |topic| produce_request(topic, 0, batch(&["denied"]), -1);
    for topic in ["orders", "missing"] {
        client.send(9, write(topic), &[TOPIC_DENIED]).await;
        client.send(12, fetch_request(topic, id, 0, 1, 100), &[TOPIC_DENIED]).await;
        client.send(12, fetch_request(topic, id, 0, 1, 100).with_replica_id(2.into()), &[TOPIC_DENIED]).await;
        let named = metadata_request::MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
        let request = MetadataRequest::default().with_topics(Some(vec![named])).with_allow_auto_topic_creation(true);
        client.send(12, request, &[TOPIC_DENIED]).await;
        let named = describe_topic_partitions_request::TopicRequest::default().with_name(topic_name(topic));
        client.send(0, DescribeTopicPartitionsRequest::default().with_topics(vec![named]), &[TOPIC_DENIED]).await;
    }
    let mut by_id = write("");
    by_id.topic_data[0].topic_id = id.0;
    client.send(13, by_id, &[TOPIC_DENIED]).await;
    client.send(13, fetch_request("orders", id, 0, 1, 100), &[TOPIC_DENIED]).await;
    let transactional_id = Some(TransactionalId(text("payments")));
    client.send(9, write("orders").with_transactional_id(transactional_id.clone()), &[TOPIC_DENIED]).await;
    let mut transactional = batch(&["denied"]).to_vec();
    // The flag in the low byte of the attributes.
    transactional[22] |= 0x10;
    let request = produce_request("orders", 0, transactional.into(), -1);
    client.send(9, request.with_transactional_id(transactional_id.clone()), &[TRANSACTION_DENIED]).await;
    client
        .send(4, InitProducerIdRequest::default().with_transactional_id(transactional_id), &[TRANSACTION_DENIED])
        .await;
    client.send(4, InitProducerIdRequest::default().with_transactional_id(None), &[CLUSTER_DENIED]).await;

    let all = MetadataRequest::default().with_topics(None).with_include_cluster_authorized_operations(true);
    let all = client.send(10, all, &[]).await;
    assert_eq!((all.topics.len(), all.brokers.len(), all.cluster_authorized_operations), (0, 1, 0));
    assert!(client.send(0, DescribeTopicPartitionsRequest::default(), &[]).await.topics.is_empty());

    let topic = list_offsets_request::ListOffsetsTopic::default().with_name(orders());
    let request = ListOffsetsRequest::default().with_topics(vec![topic.with_partitions(vec![Default::default()])]);
    client.send(7, request, &[TOPIC_DENIED]).await;
    let topic = offset_for_leader_epoch_request::OffsetForLeaderTopic::default().with_topic(orders());
    let topic = topic.with_partitions(vec![Default::default()]);
    client.send(4, OffsetForLeaderEpochRequest::default().with_topics(vec![topic]), &[TOPIC_DENIED]).await;
    let partition = delete_records_request::DeleteRecordsPartition::default().with_offset(1);
    let topic = delete_records_request::DeleteRecordsTopic::default().with_name(orders());
    let request = DeleteRecordsRequest::default().with_topics(vec![topic.with_partitions(vec![partition])]);
    client.send(2, request, &[TOPIC_DENIED]).await;
    let topic = describe_producers_request::TopicRequest::default().with_name(orders()).with_partition_indexes(vec![0]);
    client.send(0, DescribeProducersRequest::default().with_topics(vec![topic]), &[TOPIC_DENIED]).await;
}

async fn send_group_requests(client: &mut Requester) {
    let denied = &[GROUP_DENIED];
    let find = FindCoordinatorRequest::default().with_coordinator_keys(vec![text("readers")]);
    client.send(4, find.clone(), denied).await;
    client.send(4, find.with_key_type(1), &[TRANSACTION_DENIED]).await;
    client.send(9, JoinGroupRequest::default().with_group_id(readers()), denied).await;
    client.send(2, ShareFetchRequest::default().with_group_id(Some(readers())), denied).await;
    client.send(2, ShareAcknowledgeRequest::default().with_group_id(Some(readers())), denied).await;
    client.send(4, SyncGroupRequest::default().with_group_id(readers()), denied).await;
    client.send(4, HeartbeatRequest::default().with_group_id(readers()), denied).await;
    client.send(5, LeaveGroupRequest::default().with_group_id(readers()), denied).await;
    client.send(1, ConsumerGroupHeartbeatRequest::default().with_group_id(readers()), denied).await;
    client.send(6, DescribeGroupsRequest::default().with_groups(vec![readers()]), denied).await;
    client.send(1, ConsumerGroupDescribeRequest::default().with_group_ids(vec![readers()]), denied).await;
    client.send(2, DeleteGroupsRequest::default().with_groups_names(vec![readers()]), denied).await;
    client.send(7, OffsetFetchRequest::default().with_group_id(readers()).with_topics(None), denied).await;
    assert!(client.send(5, ListGroupsRequest::default(), &[]).await.groups.is_empty());

    let topics = ["orders", "missing"].map(|name| {
        let topic = offset_commit_request::OffsetCommitRequestTopic::default().with_name(topic_name(name));
        topic.with_partitions(vec![Default::default()])
    });
    let request = OffsetCommitRequest::default().with_group_id(readers()).with_topics(topics.into());
    client.send(9, request, &[GROUP_DENIED; 2]).await;
    let topic = offset_delete_request::OffsetDeleteRequestTopic::default().with_name(orders());
    let topic = topic.with_partitions(vec![Default::default()]);
    client.send(0, OffsetDeleteRequest::default().with_group_id(readers()).with_topics(vec![topic]), denied).await;
}

async fn send_transaction_requests(client: &mut Requester) {
    let denied = &[TRANSACTION_DENIED];
    let payments = || TransactionalId(text("payments"));
    let topic = add_partitions_to_txn_request::AddPartitionsToTxnTopic::default().with_name(orders());
    let topics = vec![topic.with_partitions(vec![0])];
    let request = AddPartitionsToTxnRequest::default().with_v3_and_below_transactional_id(payments());
    client.send(3, request.with_v3_and_below_topics(topics.clone()), denied).await;
    let transaction = add_partitions_to_txn_request::AddPartitionsToTxnTransaction::default().with_topics(topics);
    client.send(5, AddPartitionsToTxnRequest::default().with_transactions(vec![transaction]), &[CLUSTER_DENIED]).await;
    let request = AddOffsetsToTxnRequest::default().with_transactional_id(payments());
    client.send(4, request.with_group_id(readers()), denied).await;
    client.send(5, EndTxnRequest::default().with_transactional_id(payments()), denied).await;
    client.send(0, DescribeTransactionsRequest::default().with_transactional_ids(vec![payments()]), denied).await;

    let topic = txn_offset_commit_request::TxnOffsetCommitRequestTopic::default().with_name(orders());
    let request = TxnOffsetCommitRequest::default().with_transactional_id(payments()).with_group_id(readers());
    client.send(5, request.with_topics(vec![topic.with_partitions(vec![Default::default()])]), denied).await;
    let topic = write_txn_markers_request::WritableTxnMarkerTopic::default().with_name(orders());
    let marker = write_txn_markers_request::WritableTxnMarker::default();
    let marker = marker.with_topics(vec![topic.with_partition_indexes(vec![0])]);
    client.send(1, WriteTxnMarkersRequest::default().with_markers(vec![marker]), &[CLUSTER_DENIED]).await;
}

async fn send_sasl_requests(sender: &mut Requester) {
    sender.send(1, SaslHandshakeRequest::default(), &[ErrorCode::IllegalSaslState]).await;
    sender.send(2, SaslAuthenticateRequest::default(), &[ErrorCode::IllegalSaslState]).await;
}

async fn send_cluster_requests(client: &mut Requester) {
    let denied = &[CLUSTER_DENIED];
    client.send(0, ApiVersionsRequest::default(), &[]).await;
    send_sasl_requests(client).await;
    client.send(2, ListTransactionsRequest::default(), &[]).await;
    let request = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    assert_eq!(client.send(2, request, &[]).await.cluster_authorized_operations, 0);
    client.send(4, DescribeLogDirsRequest::default(), denied).await;
    client.send(1, DescribeClientQuotasRequest::default(), denied).await;
    client.send(0, DescribeUserScramCredentialsRequest::default(), denied).await;
    client.send(1, ListConfigResourcesRequest::default(), denied).await;

    let topic = alter_replica_log_dirs_request::AlterReplicaLogDirTopic::default().with_name(orders());
    let directory = alter_replica_log_dirs_request::AlterReplicaLogDir::default();
    let directory = directory.with_topics(vec![topic.with_partitions(vec![0])]);
    client.send(2, AlterReplicaLogDirsRequest::default().with_dirs(vec![directory]), denied).await;

    Box::pin(send_admin_requests(client)).await;
}

/// Sends the requests that both brokers and controllers take from a client.
async fn send_admin_requests(client: &mut Requester) {
    let denied = &[CLUSTER_DENIED];
    let resources = CONFIG_RESOURCES.map(|(kind, name)| {
        let resource = describe_configs_request::DescribeConfigsResource::default();
        resource.with_resource_type(kind).with_resource_name(text(name))
    });
    client.send(4, DescribeConfigsRequest::default().with_resources(resources.into()), CONFIGS_DENIED).await;
    let request = DescribeAclsRequest::default().with_resource_type_filter(1).with_operation(1).with_permission_type(1);
    client.send(3, request.with_pattern_type_filter(1), denied).await;
    let acl = create_acls_request::AclCreation::default().with_resource_type(2).with_resource_pattern_type(3);
    let acl = acl.with_operation(3).with_permission_type(3);
    client.send(3, CreateAclsRequest::default().with_creations(vec![acl]), denied).await;
    let filter = delete_acls_request::DeleteAclsFilter::default().with_resource_type_filter(1);
    let filter = filter.with_pattern_type_filter(1).with_operation(1).with_permission_type(1);
    client.send(3, DeleteAclsRequest::default().with_filters(vec![filter]), denied).await;
    let (configs, incremental) = config_changes();
    client.send(2, configs, CONFIGS_DENIED).await;
    client.send(1, incremental, CONFIGS_DENIED).await;
    client.send(0, AlterPartitionReassignmentsRequest::default(), denied).await;
    client.send(0, ListPartitionReassignmentsRequest::default(), denied).await;
    client.send(2, DescribeQuorumRequest::default(), denied).await;
    client.send(0, AddRaftVoterRequest::default(), denied).await;
    client.send(0, UnregisterControllerRequest::default(), denied).await;
    client.send(0, RemoveRaftVoterRequest::default(), denied).await;
    client.send(1, UpdateFeaturesRequest::default(), denied).await;
    client.send(0, UnregisterBrokerRequest::default().with_broker_id(1.into()), denied).await;
}

fn config_changes() -> (AlterConfigsRequest, IncrementalAlterConfigsRequest) {
    let resources = CONFIG_RESOURCES.map(|(kind, name)| {
        let config = alter_configs_request::AlterableConfig::default().with_name(text("retention.ms"));
        let resource = alter_configs_request::AlterConfigsResource::default().with_resource_type(kind);
        resource.with_resource_name(text(name)).with_configs(vec![config.with_value(Some(text("1")))])
    });
    let configs = AlterConfigsRequest::default().with_resources(resources.into());
    let resources = CONFIG_RESOURCES.map(|(kind, name)| {
        let config = incremental_alter_configs_request::AlterableConfig::default().with_name(text("retention.ms"));
        let resource = incremental_alter_configs_request::AlterConfigsResource::default().with_resource_type(kind);
        resource.with_resource_name(text(name)).with_configs(vec![config.with_value(Some(text("1")))])
    });
    (configs, IncrementalAlterConfigsRequest::default().with_resources(resources.into()))
}

async fn forward_requests(broker: &mut Requester, id: TopicId) {
    let topic = create_topics_request::CreatableTopic::default().with_name(topic_name("missing"));
    let topic = topic.with_num_partitions(1).with_replication_factor(1);
    broker.forward(7, CreateTopicsRequest::default().with_topics(vec![topic]), &[TOPIC_DENIED]).await;
    let topic = create_partitions_request::CreatePartitionsTopic::default().with_name(orders()).with_count(2);
    let request = CreatePartitionsRequest::default().with_topics(vec![topic.with_assignments(None)]);
    broker.forward(3, request.with_timeout_ms(5_000), &[TOPIC_DENIED]).await;
    let delete = DeleteTopicsRequest::default().with_timeout_ms(5_000);
    broker.forward(5, delete.clone().with_topic_names(vec![orders(), topic_name("missing")]), &[TOPIC_DENIED; 2]).await;
    let topic = delete_topics_request::DeleteTopicState::default().with_name(None).with_topic_id(id.0);
    broker.forward(6, delete.with_topics(vec![topic]), &[TOPIC_DENIED]).await;

    let (configs, incremental) = config_changes();
    broker.forward(2, configs, CONFIGS_DENIED).await;
    broker.forward(1, incremental, CONFIGS_DENIED).await;

    let denied = &[CLUSTER_DENIED];
    broker.forward(2, ElectLeadersRequest::default(), denied).await;
    broker.forward(0, AlterPartitionReassignmentsRequest::default(), denied).await;
    broker.forward(0, ListPartitionReassignmentsRequest::default(), denied).await;
    broker.forward(2, DescribeQuorumRequest::default(), denied).await;
    broker.forward(0, AddRaftVoterRequest::default(), denied).await;
    broker.forward(0, UnregisterControllerRequest::default(), denied).await;
    broker.forward(0, RemoveRaftVoterRequest::default(), denied).await;
    broker.forward(1, UpdateFeaturesRequest::default(), denied).await;
    broker.forward(0, UnregisterBrokerRequest::default().with_broker_id(1.into()), denied).await;
}

async fn send_controller_requests(node: &mut Requester) {
    let denied = &[CLUSTER_DENIED];
    node.send(0, ApiVersionsRequest::default(), &[]).await;
    send_sasl_requests(node).await;
    node.send(0, EnvelopeRequest::default().with_request_principal(Some("User:admin".into())), denied).await;
    node.send(1, DescribeClusterRequest::default().with_endpoint_type(2), denied).await;
    node.send(0, BrokerRegistrationRequest::default(), denied).await;
    node.send(0, BrokerHeartbeatRequest::default(), denied).await;
    node.send(2, AlterPartitionRequest::default(), denied).await;
    node.send(0, AllocateProducerIdsRequest::default(), denied).await;
    node.send(0, AssignReplicasToDirsRequest::default(), denied).await;
    Box::pin(send_admin_requests(node)).await;

    let cluster_id = || CLUSTER.to_owned();
    let broker_id = BrokerId(1);
    let kind = RaftMessageType::Vote;
    let body = Bytes::new();
    node.send(0, RaftRequest { cluster_id: cluster_id(), kind, target: broker_id, body }, denied).await;
    let fetch = MetadataFetchRequest {
        cluster_id: cluster_id(),
        broker_id,
        from: MetadataOffset(0),
        term_id: None,
        max_wait_ms: 0,
        max_bytes: 1 << 20,
    };
    node.send(0, fetch, denied).await;
    let broker_epoch = BrokerEpoch(1);
    let replicas = Vec::new();
    let report = ReplicaLogInfoRequest { cluster_id: cluster_id(), broker_id, broker_epoch, replicas };
    node.send(0, report, denied).await;
}

/// Describes what the denied requests try to change: topics, records, configs, groups and committed offsets.
async fn cluster_state() -> String {
    let (_, connection) = coordinator(1, "readers", None).await;
    connect_to_leader(&connection, "orders").await;
    let topics = connection.call(&MetadataRequest::default().with_topics(None)).await.unwrap().topics;
    let topics: Vec<_> = topics.iter().map(|topic| (&topic.name, topic.topic_id, topic.partitions.len())).collect();
    let offsets = [list_offset(&connection, "orders", -2, 5).await, list_offset(&connection, "orders", -1, 5).await];
    let resource = describe_configs_request::DescribeConfigsResource::default().with_configuration_keys(None);
    let resource = resource.with_resource_type(2).with_resource_name(text("orders"));
    let configs = connection.call(&DescribeConfigsRequest::default().with_resources(vec![resource])).await.unwrap();
    let listed = connection.call(&ListGroupsRequest::default()).await.unwrap();
    let committed = groups::fetch(&connection, "readers", 0).await;
    format!("{topics:?} {offsets:?} {configs:?} {listed:?} {committed:?}")
}

pub async fn restart(cluster: &mut Cluster, id: i32, broker: &[(&str, &str)], controller: &[(&str, &str)]) {
    cluster.stop(id).await;
    cluster.boot_with(id, broker, controller);
}

#[test]
fn every_api_returns_kafkas_error_and_changes_nothing_when_principal_has_no_permissions() {
    run(1, || async {
        let mut cluster = groups::cluster(1).await;
        let (_, connection) = coordinator(1, "readers", None).await;
        let id = TopicId(metadata(&connection, &["orders"]).await.topics[0].topic_id);
        assert_eq!(produce(&connection, "orders", 0, batch(&["a", "b"]), -1).await.error_code, 0);
        assert_eq!(commit(&connection, "readers", ("", -1), 1, "").await.0, ErrorCode::None);
        let before = cluster_state().await;

        restart(&mut cluster, 1, ONLY_ADMIN, ONLY_NODES).await;
        let mut client = Requester::connect(&Cluster::address(1)).await;
        Box::pin(send_topic_requests(&mut client, id)).await;
        Box::pin(send_group_requests(&mut client)).await;
        Box::pin(send_transaction_requests(&mut client)).await;
        Box::pin(send_cluster_requests(&mut client)).await;
        Box::pin(forward_requests(&mut client, id)).await;
        for api in API_TABLE.iter().filter(|api| api.is_on(Plane::Client) && !client.keys.contains(&api.key.0)) {
            assert!(denies_generated_request(api).await, "authorize {}, or send it in this test", api.name);
        }
        for (key, is_denied) in
            [(api::HEARTBEAT, true), (api::CREATE_PARTITIONS, true), (api::LIST_TRANSACTIONS, false)]
        {
            assert_eq!(denies_generated_request(api::find(key).unwrap()).await, is_denied, "API {key}");
        }
        let mut broker = Requester::connect(&Cluster::controller_address(1)).await;
        Box::pin(forward_requests(&mut broker, id)).await;

        restart(&mut cluster, 1, &[], &[]).await;
        assert_eq!(cluster_state().await, before);

        restart(&mut cluster, 1, &[], ONLY_ADMIN).await;
        let mut node = Requester::connect(&Cluster::controller_address(1)).await;
        Box::pin(send_controller_requests(&mut node)).await;

        for api in API_TABLE.iter().filter(|api| api.is_on(Plane::Controller)) {
            assert!(
                node.keys.contains(&api.key.0),
                "authorize {} on the controller, and send it in this test",
                api.name
            );
        }
    });
}

#[test]
fn follower_rejoins_isr_when_leader_denies_anonymous_clients() {
    run(2, || async {
        let mut cluster = groups::cluster(3).await;
        // Broker 3 stays open, to report the ISR. Its restart moves the leadership to one of the others.
        for (id, configs) in [(1, ONLY_ADMIN), (2, ONLY_ADMIN), (3, &[][..])] {
            restart(&mut cluster, id, configs, &[]).await;
            Cluster::connect(id).await;
            let connection = Cluster::connect(3).await;
            eventually("a full ISR", async || {
                metadata(&connection, &["orders"]).await.topics[0].partitions[0].isr_nodes.len() == 3
            })
            .await;
        }
    });
}

#[test]
fn inter_broker_listener_serves_followers_but_not_consumers_when_clients_are_denied() {
    run(3, || async {
        let mut cluster = groups::cluster(3).await;
        let id = TopicId(metadata(&Cluster::connect(1).await, &["orders"]).await.topics[0].topic_id);
        restart(&mut cluster, 1, ONLY_ADMIN, &[]).await;
        Cluster::connect(1).await;
        let elsewhere = Cluster::connect_as_at(&Cluster::address(1), 1, 1, Cluster::secret().await).await;
        assert!(elsewhere.is_err(), "on another listener, the secret does not replace ClusterAction");
        let connection = Cluster::connect_as_broker(1).await;
        let mut sender = Requester { connection, is_to_controller: false, keys: SortedSet::new() };
        sender.send(12, fetch_request("orders", id, 0, 1, 100), &[TOPIC_DENIED]).await;

        // The error for an unknown topic shows that the request passed authorization.
        let unknown = &[ErrorCode::UnknownTopicOrPartition];
        let topic = list_offsets_request::ListOffsetsTopic::default().with_name(topic_name("missing"));
        let request = ListOffsetsRequest::default().with_topics(vec![topic.with_partitions(vec![Default::default()])]);
        // A group coordinator asks as a consumer, for the lag of a share group.
        sender.send(7, request.clone().with_replica_id((-1).into()), unknown).await;
        sender.send(7, request.with_replica_id(2.into()), unknown).await;
        let topic = offset_for_leader_epoch_request::OffsetForLeaderTopic::default().with_topic(topic_name("missing"));
        let request = OffsetForLeaderEpochRequest::default().with_replica_id(2.into());
        sender.send(4, request.with_topics(vec![topic.with_partitions(vec![Default::default()])]), unknown).await;
    });
}

#[test]
fn controller_denies_update_features_without_waiting_for_unreachable_peer() {
    run(4, || async {
        let mut cluster = groups::cluster(3).await;
        let connection = connect(&Cluster::controller_address(1)).await;
        cluster.power_off(2);
        let mut request = envelope(1, &UpdateFeaturesRequest::default());
        let start = time::now();
        require_acls(&mut request);
        let response = connection.call(&request).await.unwrap().response_data.unwrap();
        assert_eq!(error_codes(&decode_response::<UpdateFeaturesRequest>(1, response).unwrap()), [CLUSTER_DENIED]);
        assert!(time::now() - start < Duration::from_millis(200));
    });
}

/// Collects the level and the fields of each log line at `INFO` or above.
pub struct LogLines(pub Arc<Lock<Vec<String>>>);

impl tracing::Subscriber for LogLines {
    fn enabled(&self, metadata: &tracing::Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() <= tracing::Level::INFO
    }

    fn event(&self, event: &tracing::Event<'_>) {
        let mut line = event.metadata().level().to_string();
        event.record(&mut |_: &Field, value: &dyn Debug| line.push_str(&format!(" {value:?}")));
        self.0.lock().push(line);
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

#[test]
fn broker_warns_once_and_logs_one_short_line_per_request_when_clients_are_denied() {
    run(5, || async {
        // With a single subscriber, `tracing` lets another test's thread disable a log statement for all threads.
        let _second = Dispatch::new(NoSubscriber::new());
        let lines = Arc::new(Lock::new(LockRank::Innermost, Vec::new()));
        let _guard = tracing::subscriber::set_default(LogLines(lines.clone()));
        let mut cluster = groups::cluster(1).await;
        restart(&mut cluster, 1, ONLY_ADMIN, &[]).await;

        let long = "x".repeat(30_000);
        let names = [long.as_str(), "orders", "missing"].map(|name| Some(topic_name(name)));
        let topics = names.map(|name| metadata_request::MetadataRequestTopic::default().with_name(name));
        let request = MetadataRequest::default().with_topics(Some(topics.into()));
        let mut connection = RawConnection::connect(&Cluster::address(1)).await;
        for _ in 0..2 {
            connection.send(&encode_request(1, Some(&long), 12, &request).unwrap()).await;
            connection.next().await.unwrap();
        }
        let lines = lines.lock().clone();
        let count = |start: &str| lines.iter().filter(|line| line.starts_with(start)).count();
        assert_eq!((count("WARN listener does not authenticate"), count("INFO request denied")), (1, 2), "{lines:?}");
        assert!(lines.iter().all(|line| line.len() < long.len()));
    });
}
