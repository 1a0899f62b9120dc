//! Tests of the admin client against a fake cluster, in the simulator.

use super::*;
use crate::fake::{FakeCluster, RequestFault, TOPIC, run_simulated, wait_until};
use protocol::api;
use runtime::task;

fn admin(cluster: &FakeCluster) -> Admin {
    Admin::new(cluster.client(), Duration::from_secs(20))
}

#[test]
fn admin_creates_lists_and_deletes_topics() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(2, 1).await;
        let admin = admin(&cluster);
        let not_controller = RequestFault::Reject(ErrorCode::NotController);
        cluster.inject(api::CREATE_TOPICS, [not_controller, RequestFault::Disconnect]);
        let new_topics =
            [NewTopic::new("payments", 3, 2).with_config("retention.ms", "1000"), NewTopic::new(TOPIC, 1, 1)];
        let created = admin.create_topics(&new_topics, false).await.expect("the broker responds");
        assert_eq!(created["payments"].as_ref().map(|topic| topic.partitions), Ok(Some(3)));
        let exists = created[TOPIC].as_ref().expect_err("the topic already exists");
        assert_eq!(exists.code(), Some(ErrorCode::TopicAlreadyExists));
        let names = || async {
            let listed = admin.list_topics().await.expect("the broker responds");
            listed.into_iter().map(|topic| topic.name).collect::<Vec<_>>()
        };
        assert_eq!(names().await, [TOPIC, "payments"]);
        let deleted =
            admin.delete_topics(&["payments".to_owned(), TOPIC.to_owned()]).await.expect("the broker responds");
        assert_eq!(deleted["payments"], Ok(()));
        assert_eq!(deleted[TOPIC].as_ref().map_err(ClientError::code), Err(Some(ErrorCode::UnknownTopicOrPartition)));
        assert_eq!(names().await, [TOPIC]);
    });
}

#[test]
fn retry_of_change_is_no_plain_refusal_when_first_response_is_lost() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let admin = admin(&cluster);
        for key in [api::CREATE_TOPICS, api::CREATE_PARTITIONS, api::DELETE_TOPICS] {
            cluster.inject(key, [RequestFault::ApplyAndDisconnect]);
        }
        let topics = [NewTopic::new("payments", 3, 1)];
        let counts = SortedMap::from([("payments".to_owned(), 5)]);
        let names = ["payments".to_owned()];

        let created = admin.create_topics(&topics, false).await.expect("the broker responds");
        assert!(matches!(created["payments"], Err(ClientError::RefusedRetry { .. })), "{created:?}");
        let again = admin.create_topics(&topics, false).await.expect("the broker responds");
        assert!(matches!(again["payments"], Err(ClientError::Broker { .. })), "{again:?}");
        let grown = admin.create_partitions(&counts, false).await.expect("the broker responds");
        assert!(matches!(grown["payments"], Err(ClientError::RefusedRetry { .. })), "{grown:?}");
        let deleted = admin.delete_topics(&names).await.expect("the broker responds");
        assert!(matches!(deleted["payments"], Err(ClientError::RefusedRetry { .. })), "{deleted:?}");
    });
}

#[test]
fn slow_creation_succeeds_when_other_callers_time_out_behind_it() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let client = cluster.client();
        let patient = Admin::new(client.clone(), Duration::from_secs(20));
        let impatient = Admin::new(client, Duration::from_secs(1));
        cluster.inject(api::CREATE_TOPICS, [RequestFault::ApplyAndDelay(Duration::from_secs(10))]);
        let creation = async move { patient.create_topics(&[NewTopic::new("payments", 3, 1)], false).await };
        let creation = task::spawn("creation", creation);
        wait_until("the broker has the request", || cluster.versions_seen(api::CREATE_TOPICS).len() == 1).await;

        impatient.list_topics().await.expect_err("it waits behind the creation");
        impatient.list_topics().await.expect("a new connection is free");
        assert!(!creation.is_finished());
        let created = creation.await.expect("the task does not panic").expect("the broker responds");
        assert!(created["payments"].is_ok(), "{:?}", created["payments"]);
    });
}

#[test]
fn create_topics_creates_nothing_when_validate_only() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let admin = admin(&cluster);
        let created = admin.create_topics(&[NewTopic::new("payments", 3, 1)], true).await.expect("the broker responds");
        assert!(created["payments"].is_ok());
        assert_eq!(admin.list_topics().await.expect("the broker responds").len(), 1);
    });
}

#[test]
fn create_partitions_increases_count_and_rejects_decrease() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let admin = admin(&cluster);
        admin.create_topics(&[NewTopic::new("payments", 3, 1)], false).await.expect("the broker responds");
        cluster.inject(api::CREATE_PARTITIONS, [RequestFault::Reject(ErrorCode::NotController)]);
        let counts = |count| SortedMap::from([("payments".to_owned(), count), ("gone".to_owned(), count)]);
        let grown = admin.create_partitions(&counts(5), false).await.expect("the broker responds");
        assert_eq!(grown["payments"], Ok(()));
        assert_eq!(grown["gone"].as_ref().map_err(ClientError::code), Err(Some(ErrorCode::UnknownTopicOrPartition)));
        let again = admin.create_partitions(&counts(4), false).await.expect("the broker responds");
        assert_eq!(again["payments"].as_ref().map_err(ClientError::code), Err(Some(ErrorCode::InvalidPartitions)));
    });
}

#[test]
fn describe_topics_merges_all_pages() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 5).await;
        let described = admin(&cluster).describe_topics(&[TOPIC.to_owned()]).await.expect("the broker responds");
        let partitions = &described[TOPIC].as_ref().expect("the topic exists").partitions;
        assert_eq!(partitions.iter().map(|partition| partition.partition.0).collect::<Vec<_>>(), [0, 1, 2, 3, 4]);
        assert_eq!(cluster.versions_seen(api::DESCRIBE_TOPIC_PARTITIONS).len(), 3);
    });
}

#[test]
fn describe_topics_sends_no_request_when_list_is_empty() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        assert!(admin(&cluster).describe_topics(&[]).await.expect("nothing can fail").is_empty());
        assert!(cluster.versions_seen(api::DESCRIBE_TOPIC_PARTITIONS).is_empty());
    });
}

#[test]
fn describe_cluster_returns_id_controller_and_brokers() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(3, 1).await;
        let described = admin(&cluster).describe_cluster().await.expect("the broker responds");
        assert_eq!((described.cluster_id.as_str(), described.brokers.len()), ("fake", 3));
        assert_eq!(described.controller, Some(BrokerId(1)));
    });
}

#[test]
fn alter_configs_sends_broker_resource_to_that_broker() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(3, 1).await;
        let set = || AlterConfigOps::from([("x".to_owned(), AlterConfigOp::Set("1".to_owned()))]);
        let resources = [
            ConfigResource::Topic(TOPIC.to_owned()),
            ConfigResource::Broker(Some(BrokerId(2))),
            ConfigResource::Broker(Some(BrokerId(3))),
        ];
        let changes = resources.iter().map(|resource| (resource.clone(), set())).collect();
        let outcomes = admin(&cluster).incremental_alter_configs(&changes, false).await.expect("the broker responds");
        assert_eq!(outcomes, resources.map(|resource| (resource, Ok(()))).into());
    });
}

#[test]
fn admin_fails_within_timeout_when_no_broker_is_reachable() {
    run_simulated(|| async {
        let admin = Admin::new(Cluster::new(crate::ClusterOptions::new(["127.0.0.1:1"])), Duration::from_millis(300));
        let started = time::now();
        let error = admin.list_topics().await.expect_err("no broker listens on the address");
        assert!(matches!(error, ClientError::NoBroker { .. }), "{error:?}");
        assert!(started.elapsed() < Duration::from_secs(5));
    });
}
