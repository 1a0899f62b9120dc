//! Protocol-level tests of how streams groups create their internal topics.

use crate::{
    groups::coordinator,
    support::{Cluster, create_topic, eventually, metadata, run, text},
};
use client::Connection;
use protocol::messages::{
    DescribeConfigsRequest, GroupId, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    describe_configs_request::DescribeConfigsResource, streams_group_heartbeat_request as wire, topic_name,
};

const GROUP: &str = "totals";
const CHANGELOG: &str = "totals-changelog";
const TOPIC_RESOURCE: i8 = 2;

/// Starts three nodes with two partitions of `orders`, and connects to the group's coordinator.
async fn start() -> (Cluster, Connection) {
    let configs = [
        ("offsets.topic.num.partitions", "1"),
        ("auto.create.topics.enable", "false"),
        ("group.streams.initial.rebalance.delay.ms", "0"),
        ("group.streams.assignment.interval.ms", "0"),
    ];
    let cluster = Cluster::start_with(3, &configs);
    create_topic(&cluster.connect_when_ready().await, "orders", 2, 3, &[]).await;
    let (_, connection) = coordinator(1, GROUP, None).await;
    (cluster, connection)
}

async fn join(connection: &Connection, replication_factor: i16) -> StreamsGroupHeartbeatResponse {
    let compacted = wire::KeyValue::default().with_key(text("cleanup.policy")).with_value(text("compact"));
    let changelog = wire::TopicInfo::default()
        .with_name(topic_name(CHANGELOG))
        .with_replication_factor(replication_factor)
        .with_topic_configs(vec![compacted]);
    let subtopology = wire::Subtopology::default()
        .with_subtopology_id(text("0"))
        .with_source_topics(vec![topic_name("orders")])
        .with_state_changelog_topics(vec![changelog]);
    let request = StreamsGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text(GROUP)))
        .with_member_id(text("member"))
        .with_process_id(Some(text("process")))
        .with_rebalance_timeout_ms(60_000)
        .with_topology(Some(wire::Topology::default().with_subtopologies(vec![subtopology])))
        .with_active_tasks(Some(Vec::new()))
        .with_standby_tasks(Some(Vec::new()))
        .with_warmup_tasks(Some(Vec::new()));
    let response = connection.call(&request).await.unwrap();
    assert_eq!(response.error_code, 0, "{response:?}");
    response
}

#[test]
fn heartbeat_creates_changelog_as_topology_describes_it() {
    run(1, || async {
        let (_cluster, connection) = start().await;
        eventually("tasks", async || !join(&connection, 2).await.active_tasks.unwrap().is_empty()).await;

        let described = metadata(&connection, &[CHANGELOG]).await;
        let partitions = described.topics[0].partitions.iter();
        assert_eq!(partitions.map(|partition| partition.replica_nodes.len()).collect::<Vec<_>>(), [2, 2]);

        let resource = DescribeConfigsResource::default()
            .with_resource_type(TOPIC_RESOURCE)
            .with_resource_name(text(CHANGELOG))
            .with_configuration_keys(Some(vec![text("cleanup.policy")]));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        assert_eq!(connection.call(&request).await.unwrap().results[0].configs[0].value, Some(text("compact")));
    });
}

#[test]
fn status_has_reason_when_controller_rejects_changelog() {
    run(2, || async {
        let (_cluster, connection) = start().await;
        // The second heartbeat falls into the backoff.
        for _ in 0..2 {
            let statuses = join(&connection, 4).await.status.unwrap();
            let detail = statuses[0].status_detail.as_str();
            let expected = format!("Internal topics are missing: {CHANGELOG}; Creation failed: {CHANGELOG} (");
            assert!(detail.starts_with(&expected), "{detail}");
        }
    });
}
