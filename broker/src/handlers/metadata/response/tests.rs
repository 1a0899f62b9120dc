use super::*;
use crate::handlers::fixture::{LISTENER, MetadataFixture, context, topic_id};
use metadata::record::Record;
use protocol::ids::{DirectoryId, PartitionIndex};
use protocol::{api::METADATA, frame::encode_response, messages::StrBytes};
use socket_server::authorizer::OPERATIONS_UNKNOWN;

/// The bits of `AclEntry.supportedOperations` for a topic and for the cluster.
const TOPIC_OPERATIONS: i32 = 0b1101_1111_1000;
const CLUSTER_OPERATIONS: i32 = 0b1_1111_1010_0000;

fn by_names(names: &[&'static str]) -> MetadataRequest {
    let topic = |name: &&'static str| {
        MetadataRequestTopic::default().with_name(Some(protocol::messages::TopicName(StrBytes::from_static_str(name))))
    };
    MetadataRequest::default().with_topics(Some(names.iter().map(topic).collect()))
}

fn by_id(id: TopicId) -> MetadataRequest {
    let topic = MetadataRequestTopic::default().with_name(None).with_topic_id(id.0);
    MetadataRequest::default().with_topics(Some(vec![topic]))
}

fn lookup(cluster: &MetadataFixture, request: &MetadataRequest, version: i16) -> MetadataResult {
    let view = ClusterView { image: cluster.image(), listener: LISTENER, node_id: BrokerId(2) };
    let lookup = build(&context(METADATA, version), view, "cluster", request, true);
    // Every response must be encodable in its version.
    encode_response(1, version, &lookup.response).expect("the response is valid for its version");
    lookup
}

/// Formats each topic of a response: its name and error, and each partition's leader, error, replicas, ISR and offline
/// replicas.
fn show(result: &MetadataResult) -> Vec<String> {
    let ids = |ids: &[WireBrokerId]| ids.iter().map(|id| id.0.to_string()).collect::<Vec<_>>().join(",");
    let topics = result.response.topics.iter().map(|topic| {
        let name = topic.name.as_ref().map_or("-", |name| name.as_str());
        let partitions = topic.partitions.iter().map(|partition| {
            let error = ErrorCode::from_wire(partition.error_code);
            let leader = partition.leader_id.0;
            let replicas = ids(&partition.replica_nodes);
            let isr = ids(&partition.isr_nodes);
            let offline = ids(&partition.offline_replicas);
            format!(" [{leader} {error} replicas {replicas} isr {isr} offline {offline}]")
        });
        format!("{name} {}{}", ErrorCode::from_wire(topic.error_code), partitions.collect::<String>())
    });
    topics.collect()
}

#[test]
fn response_is_valid_in_every_version() {
    let cluster = MetadataFixture::with_brokers(3).topic(1, "orders", 2).topic(2, "__consumer_offsets", 1).fenced(3);
    for version in 0..=13 {
        let mut request = by_names(&["orders", "missing", "__consumer_offsets", "no/name"]);
        request.include_cluster_authorized_operations = true;
        request.include_topic_authorized_operations = true;
        let result = lookup(&cluster, &request, version);
        let cluster_operations = if (8..=10).contains(&version) { CLUSTER_OPERATIONS } else { OPERATIONS_UNKNOWN };
        assert_eq!(result.response.cluster_authorized_operations, cluster_operations, "version {version}");
        let topic_operations = if version >= 8 { TOPIC_OPERATIONS } else { OPERATIONS_UNKNOWN };
        assert_eq!(result.response.topics[0].topic_authorized_operations, topic_operations, "version {version}");
        assert_eq!(result.missing, ["missing"]);
        assert!(result.response.topics[2].is_internal);
        assert_eq!(result.response.brokers.len(), 2, "a fenced broker is not listed");
        assert_eq!(result.response.controller_id.0, 2);
    }
}

#[test]
fn response_lists_all_topics_for_null_list_or_empty_list_in_version_0() {
    let cluster = MetadataFixture::with_brokers(1).topic(9, "a", 1).topic(1, "b", 1);
    let names = |request: &MetadataRequest, version| {
        let topics = lookup(&cluster, request, version).response.topics;
        topics.iter().map(|topic| topic.name.as_ref().expect("the topic has a name").to_string()).collect::<Vec<_>>()
    };
    assert_eq!(names(&MetadataRequest::default().with_topics(None), 5), ["a", "b"]);
    assert_eq!(names(&by_names(&[]), 0), ["a", "b"]);
    assert_eq!(names(&by_names(&[]), 1), [""; 0]);
}

#[test]
fn fenced_replica_is_reported_offline_and_omitted_in_version_0() {
    let cluster = MetadataFixture::with_brokers(3).topic(1, "orders", 1).fenced(3);
    let request = by_names(&["orders"]);
    assert_eq!(show(&lookup(&cluster, &request, 5)), ["orders NONE [1 NONE replicas 1,2,3 isr 1,2,3 offline 3]"]);
    assert_eq!(
        show(&lookup(&cluster, &request, 0)),
        ["orders NONE [1 REPLICA_NOT_AVAILABLE replicas 1,2 isr 1,2 offline 3]"]
    );
}

#[test]
fn replica_is_reported_offline_when_its_log_directory_is_missing() {
    let cluster = MetadataFixture::with_brokers(2).topic(1, "orders", 1).with(Record::ReplicaDirectory {
        topic_id: topic_id(1),
        partition: PartitionIndex(0),
        broker_id: BrokerId(2),
        directory: DirectoryId(uuid::Uuid::from_u128(900)),
    });
    let shown = show(&lookup(&cluster, &by_names(&["orders"]), 9));
    assert_eq!(shown, ["orders NONE [1 NONE replicas 1,2 isr 1,2 offline 2]"]);
}

#[test]
fn partition_reports_leader_not_available_when_leader_is_fenced() {
    let cluster = MetadataFixture::with_brokers(2).topic(1, "orders", 1).fenced(1);
    assert_eq!(
        show(&lookup(&cluster, &by_names(&["orders"]), 9)),
        ["orders NONE [-1 LEADER_NOT_AVAILABLE replicas 1,2 isr 1,2 offline 1]"]
    );
}

#[test]
fn lookup_by_topic_id_works_from_version_12() {
    let cluster = MetadataFixture::with_brokers(1).topic(1, "orders", 1);
    let known = by_id(topic_id(1));
    assert_eq!(show(&lookup(&cluster, &known, 12)), ["orders NONE [1 NONE replicas 1 isr 1 offline ]"]);
    assert_eq!(show(&lookup(&cluster, &by_id(topic_id(2)), 13)), ["- UNKNOWN_TOPIC_ID"]);
    assert_eq!(lookup(&cluster, &by_id(topic_id(2)), 13).response.topics[0].topic_id, topic_id(2).0);
    let view = ClusterView { image: cluster.image(), listener: LISTENER, node_id: BrokerId(1) };
    assert_eq!(show(&build(&context(METADATA, 11), view, "cluster", &known, true)), [" INVALID_REQUEST"]);
}

#[test]
fn unknown_topic_has_authorized_operations_when_they_are_requested() {
    let cluster = MetadataFixture::with_brokers(1);
    let operations = |is_requested| {
        let request = by_names(&["gone"]).with_include_topic_authorized_operations(is_requested);
        lookup(&cluster, &request, 9).response.topics[0].topic_authorized_operations
    };
    assert_eq!([operations(true), operations(false)], [3576, i32::MIN]);
}

#[test]
fn invalid_topic_name_is_not_auto_created() {
    let cluster = MetadataFixture::with_brokers(1);
    let result = lookup(&cluster, &by_names(&["a/b", "", "fine"]), 9);
    assert_eq!(
        show(&result),
        ["a/b INVALID_TOPIC_EXCEPTION", " INVALID_TOPIC_EXCEPTION", "fine UNKNOWN_TOPIC_OR_PARTITION"]
    );
    assert_eq!(result.missing, ["fine"]);
}
