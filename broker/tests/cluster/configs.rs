//! Tests of dynamic configuration changes on running brokers.

use crate::support::{Cluster, batch, connect_to_leader, create_topic, eventually, leader, produce_request, run, text};
use client::Connection;
use protocol::{
    error_code::ErrorCode,
    messages::{
        AlterConfigsRequest, ConsumerGroupHeartbeatRequest, DescribeConfigsRequest, GroupId,
        IncrementalAlterConfigsRequest, alter_configs_request,
        describe_configs_request::DescribeConfigsResource,
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
        topic_name,
    },
};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const GROUP: i8 = 32;

/// Sets one config of a resource with IncrementalAlterConfigs, or deletes it if `value` is `None`.
pub(crate) async fn set(connection: &Connection, kind: i8, name: &str, key: &str, value: Option<&str>) -> ErrorCode {
    let change = AlterableConfig::default()
        .with_name(text(key))
        .with_config_operation(i8::from(value.is_none()))
        .with_value(value.map(text));
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(vec![change]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = connection.call_at(1, &request).await.unwrap();
    ErrorCode::from_wire(response.responses[0].error_code)
}

/// Returns the value of a config and the id of its config source.
async fn described_value(connection: &Connection, kind: i8, name: &str, key: &str) -> Option<(String, i8)> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configuration_keys(Some(vec![text(key)]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = connection.call_at(4, &request).await.unwrap();
    let config = response.results.first()?.configs.first()?;
    Some((config.value.as_ref()?.to_string(), config.config_source))
}

async fn produce_error(connection: &Connection, value: &str) -> ErrorCode {
    let response = connection.call_at(9, &produce_request("orders", 0, batch(&[value]), -1)).await.unwrap();
    ErrorCode::from_wire(response.responses[0].partition_responses[0].error_code)
}

#[test]
fn dynamic_config_takes_effect_without_restart() {
    run(1, || async {
        let cluster = Cluster::start(3);
        cluster.await_brokers().await;
        let connection = Cluster::connect(2).await;
        create_topic(&connection, "orders", 1, 3, &[]).await;
        let to_leader = connect_to_leader(&connection, "orders").await;
        let large = "x".repeat(2_000);
        assert_eq!(produce_error(&to_leader, &large).await, ErrorCode::None);

        assert_eq!(set(&connection, TOPIC, "orders", "max.message.bytes", Some("1000")).await, ErrorCode::None);
        eventually("the topic-level limit", async || {
            produce_error(&to_leader, &large).await == ErrorCode::MessageTooLarge
        })
        .await;
        assert_eq!(set(&connection, TOPIC, "orders", "max.message.bytes", None).await, ErrorCode::None);
        eventually("the default limit", async || produce_error(&to_leader, &large).await == ErrorCode::None).await;

        assert_eq!(set(&connection, BROKER, "", "message.max.bytes", Some("1500")).await, ErrorCode::None);
        eventually("the cluster-wide limit", async || {
            produce_error(&to_leader, &large).await == ErrorCode::MessageTooLarge
        })
        .await;
        let leader_id = leader(&connection, "orders", 0).await.to_string();
        assert_eq!(set(&to_leader, BROKER, &leader_id, "message.max.bytes", Some("5000")).await, ErrorCode::None);
        eventually("the per-broker limit", async || produce_error(&to_leader, &large).await == ErrorCode::None).await;
        assert_eq!(
            described_value(&to_leader, TOPIC, "orders", "max.message.bytes").await,
            Some(("5000".to_owned(), 2))
        );
        assert_eq!(described_value(&to_leader, BROKER, "", "message.max.bytes").await, Some(("1500".to_owned(), 3)));
    });
}

#[test]
fn produce_succeeds_when_min_isr_is_raised_above_replication_factor() {
    run(2, || async {
        let cluster = Cluster::start(2);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 1, &[]).await;
        let to_leader = connect_to_leader(&connection, "orders").await;
        assert_eq!(set(&connection, TOPIC, "orders", "min.insync.replicas", Some("2")).await, ErrorCode::None);
        eventually("the new min.insync.replicas", async || {
            described_value(&to_leader, TOPIC, "orders", "min.insync.replicas").await == Some(("2".to_owned(), 1))
        })
        .await;
        assert_eq!(
            produce_error(&to_leader, "one").await,
            ErrorCode::None,
            "the minimum is capped at the replication factor"
        );
    });
}

#[test]
fn broker_rejects_invalid_config_changes_and_serves_legacy_alter_configs() {
    run(3, || async {
        let cluster = Cluster::start(2);
        let connection = cluster.connect_when_ready().await;
        assert_eq!(set(&connection, BROKER, "2", "log.retention.ms", Some("5")).await, ErrorCode::InvalidRequest);
        assert_eq!(set(&connection, BROKER, "1", "node.id", Some("5")).await, ErrorCode::InvalidRequest);
        assert_eq!(
            set(&connection, TOPIC, "nowhere", "retention.ms", Some("5")).await,
            ErrorCode::UnknownTopicOrPartition
        );
        create_topic(&connection, "orders", 1, 2, &[("segment.ms", "5000")]).await;
        let config = alter_configs_request::AlterableConfig::default()
            .with_name(text("retention.ms"))
            .with_value(Some(text("7000")));
        let resource = alter_configs_request::AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(text("orders"))
            .with_configs(vec![config]);
        for version in 0..=2 {
            let request = AlterConfigsRequest::default().with_resources(vec![resource.clone()]);
            let response = connection.call_at(version, &request).await.unwrap();
            assert_eq!(response.responses[0].error_code, 0);
        }
        eventually("the omitted config to revert to its default", async || {
            described_value(&connection, TOPIC, "orders", "segment.ms").await == Some(("604800000".to_owned(), 5))
        })
        .await;
        assert_eq!(described_value(&connection, TOPIC, "orders", "retention.ms").await, Some(("7000".to_owned(), 1)));
    });
}

/// Joins group `g` and returns the heartbeat interval of the response.
async fn heartbeat_interval_ms(coordinator: &Connection) -> i32 {
    let request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_member_id(text("member"))
        .with_rebalance_timeout_ms(5_000)
        .with_subscribed_topic_names(Some(vec![topic_name("orders")]))
        .with_topic_partitions(Some(Vec::new()));
    coordinator.call_at(1, &request).await.unwrap().heartbeat_interval_ms
}

#[test]
fn coordinator_applies_group_heartbeat_interval_on_load_and_on_change() {
    run(4, || async {
        let configs = [("offsets.topic.num.partitions", "2"), ("offsets.topic.replication.factor", "1")];
        let cluster = Cluster::start_with(1, &configs);
        cluster.await_brokers().await;
        let connection = Cluster::connect(1).await;
        let key = "consumer.heartbeat.interval.ms";
        // `__consumer_offsets` does not exist yet, so the coordinator reads the config when it loads.
        assert_eq!(set(&connection, GROUP, "g", key, Some("7000")).await, ErrorCode::None);
        let (_, coordinator) = crate::groups::coordinator(1, "g", None).await;
        assert_eq!(heartbeat_interval_ms(&coordinator).await, 7_000);
        assert_eq!(described_value(&connection, GROUP, "g", key).await, Some(("7000".to_owned(), 8)));

        for (value, expected) in [(Some("9000"), 9_000), (None, 5_000)] {
            assert_eq!(set(&connection, GROUP, "g", key, value).await, ErrorCode::None);
            eventually("the new interval", async || heartbeat_interval_ms(&coordinator).await == expected).await;
        }
    });
}
