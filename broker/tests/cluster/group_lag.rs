//! Tests of the metrics for the lag of groups.

use crate::{
    administration::reassign,
    authorization::error_codes,
    groups::{cluster, commit, consumer_heartbeat, coordinator},
    share_delivery::Member,
    share_groups::reset,
    support::{Cluster, batch, connect_to_leader, create_topic, eventually, leader, metadata, produce, run, text},
};
use client::Connection;
use protocol::{
    error_code::ErrorCode,
    ids::TopicId,
    messages::{GroupId, OffsetCommitRequest, offset_commit_request::*, topic_name},
    share::AcknowledgeType::{Accept, Release},
};
use runtime::time;
use socket_server::exposition;
use std::time::Duration;

/// Returns the text of a new measurement on a node.
async fn scrape(cluster: &Cluster, id: i32, all_partitions: bool) -> String {
    time::sleep(Duration::from_secs(5)).await;
    let lag = cluster.broker(id).group_lag().await.unwrap();
    exposition::encode(move |out| lag.write(out, all_partitions))
}

/// Returns the values of all series of a metric.
fn values(scrape: &str, metric: &str) -> Vec<i64> {
    let series = scrape.lines().filter(|line| line.split(['{', ' ']).next() == Some(metric));
    series.map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect()
}

/// Commits one offset for each partition of the topic `spread`.
async fn commit_spread(coordinator: &Connection, group: &str, offsets: &[i64]) {
    let mut topic = OffsetCommitRequestTopic::default().with_name(topic_name("spread"));
    for (index, offset) in (0..).zip(offsets) {
        let partition = OffsetCommitRequestPartition::default().with_partition_index(index);
        topic.partitions.push(partition.with_committed_offset(*offset));
    }
    let request = OffsetCommitRequest::default().with_group_id(GroupId(text(group))).with_topics(vec![topic]);
    assert_eq!(error_codes(&coordinator.call_at(9, &request).await.unwrap()), []);
}

#[test]
fn only_coordinator_reports_lag_of_each_group_type_when_another_broker_leads() {
    run(1, || async {
        let cluster = cluster(3).await;
        let (id, connection) = coordinator(1, "g", None).await;
        let other = id % 3 + 1;
        assert_eq!(reassign(&connection, "orders", Some(&[other])).await, ErrorCode::None);
        eventually("the move", async || leader(&connection, "orders", 0).await == other).await;
        let to_leader = connect_to_leader(&connection, "orders").await;
        assert_eq!(produce(&to_leader, "orders", 0, batch(&["a"; 10]), -1).await.error_code, 0);

        let (_, epoch, _) = consumer_heartbeat(&connection, "member", 0, None).await;
        assert_eq!(commit(&connection, "g", ("member", epoch), 1, "").await.0, ErrorCode::None);
        assert_eq!(commit(&connection, "classic", ("", -1), 2, "").await.0, ErrorCode::None);
        assert_eq!(reset(&connection, 3).await, []);
        let topic_id = TopicId(metadata(&connection, &["orders"]).await.topics[0].topic_id);
        let mut worker = Member::new(&connection, "a", topic_id).await;
        assert_eq!(worker.fetch(3).await, [(3, 5, 1)]);
        assert_eq!(worker.acknowledge(3, &[Release, Accept, Accept]).await, []);

        let text = scrape(&cluster, id, false).await;
        assert_eq!(values(&text, "kafka_consumergroup_members"), [1, 0, 0]);
        assert_eq!(values(&text, "kafka_consumergroup_current_offset"), [1, 2, 3]);
        assert_eq!(values(&text, "kafka_consumergroup_lag_sum"), [9, 8, 5]);
        assert!(text.contains(r#"kafka_consumergroup_lag{consumergroup="workers",topic="orders",partition="0"} 5"#));
        assert!(!scrape(&cluster, other, false).await.contains("consumergroup="));
    });
}

#[test]
fn whole_log_is_lag_until_first_commit() {
    use protocol::messages::{
        DeleteRecordsRequest,
        delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
    };
    run(4, || async {
        let cluster = cluster(3).await;
        let (id, connection) = coordinator(1, "g", None).await;
        let other = id % 3 + 1;
        assert_eq!(reassign(&connection, "orders", Some(&[other])).await, ErrorCode::None);
        eventually("the move", async || leader(&connection, "orders", 0).await == other).await;
        create_topic(&connection, "spread", 2, 1, &[]).await;
        for (name, log_start) in [("orders", 3), ("spread", 4)] {
            let to_leader = connect_to_leader(&connection, name).await;
            assert_eq!(produce(&to_leader, name, 0, batch(&["a"; 10]), -1).await.error_code, 0);
            let partition = DeleteRecordsPartition::default().with_offset(log_start);
            let topic = DeleteRecordsTopic::default().with_name(topic_name(name)).with_partitions(vec![partition]);
            let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(5_000);
            assert_eq!(to_leader.call(&request).await.unwrap().topics[0].partitions[0].error_code, 0);
        }
        // One group only subscribes, and the other has committed only in another partition.
        assert_eq!(consumer_heartbeat(&connection, "member", 0, None).await.0, ErrorCode::None);
        commit_spread(&connection, "classic", &[-1, 0]).await;

        let text = scrape(&cluster, id, false).await;
        assert_eq!(values(&text, "kafka_consumergroup_lag_sum"), [7, 6]);
        assert_eq!(values(&text, "kafka_consumergroup_current_offset_sum"), [3, 4]);
    });
}

#[test]
fn topic_has_no_sum_while_one_leader_is_down() {
    run(2, || async {
        let mut cluster = cluster(3).await;
        let (id, connection) = coordinator(1, "g", None).await;
        create_topic(&connection, "spread", 3, 1, &[]).await;
        let to_leader = connect_to_leader(&connection, "spread").await;
        assert_eq!(produce(&to_leader, "spread", 0, batch(&["a"; 4]), -1).await.error_code, 0);
        commit_spread(&connection, "g", &[1, 0, i64::MAX]).await;
        assert_eq!(values(&scrape(&cluster, id, false).await, "kafka_consumergroup_lag_sum"), [3]);

        cluster.power_off(id % 3 + 1);
        let text = scrape(&cluster, id, false).await;
        assert_eq!(values(&text, "kafka_consumergroup_lag").len(), 2);
        assert_eq!(values(&text, "gregor_group_lag_unknown_partitions"), [1]);
        assert!(values(&text, "kafka_consumergroup_lag_sum").is_empty());
    });
}

#[test]
fn series_are_bounded_when_clients_commit_many_offsets() {
    run(3, || async {
        let cluster = cluster(1).await;
        let (id, connection) = coordinator(1, "g", None).await;
        create_topic(&connection, "spread", 100, 1, &[]).await;
        commit_spread(&connection, &"g".repeat(256), &[0]).await;
        for group in 0..51 {
            commit_spread(&connection, &group.to_string(), &[0; 100]).await;
        }
        let text = scrape(&cluster, id, false).await;
        assert_eq!(values(&text, "gregor_group_lag_omitted_groups"), [1]);
        assert_eq!(values(&text, "kafka_consumergroup_lag_sum").len(), 51);
        assert!(values(&text, "kafka_consumergroup_lag").is_empty());
        assert_eq!(values(&scrape(&cluster, id, true).await, "kafka_consumergroup_lag").len(), 5_100);
    });
}
