//! Tests of DeleteRecords, DescribeLogDirs, DescribeProducers, log corruption and log directory failure.

use crate::support::{
    Cluster, batch, batch_of, connect_to_leader, create_topic, eventually, leader, list_offset, metadata, produce, run,
    text,
};
use client::{Admin, ClusterOptions, Connection, PartitionName};
use collections::SortedMap;
use protocol::{
    error_code::ErrorCode,
    ids::{Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence},
    messages::{
        AlterConfigsRequest, CreateTopicsRequest, DeleteRecordsRequest, DescribeLogDirsRequest,
        DescribeProducersRequest, InitProducerIdRequest,
        alter_configs_request::{AlterConfigsResource, AlterableConfig},
        create_topics_request::CreatableTopic,
        delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
        describe_log_dirs_request::DescribableLogDirTopic,
        describe_producers_request::TopicRequest,
        topic_name,
    },
};
use runtime::{
    simulation::{self, disk::FileCorruption},
    time,
};
use std::time::Duration;

pub(crate) fn admin(nodes: i32) -> Admin {
    let options = ClusterOptions::new((1..=nodes).map(Cluster::address));
    Admin::new(client::Cluster::new(options), Duration::from_secs(25))
}

/// Sends DeleteRecords in every version, and returns the error code, which must be the same in all.
pub(crate) async fn delete(connection: &Connection, topic: &str, offset: i64) -> ErrorCode {
    let partition = DeleteRecordsPartition::default().with_partition_index(0).with_offset(offset);
    let topic = DeleteRecordsTopic::default().with_name(topic_name(topic)).with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    let mut codes = Vec::new();
    for version in 0..=2 {
        let response = connection.call_at(version, &request).await.unwrap();
        codes.push(ErrorCode::from_wire(response.topics[0].partitions[0].error_code));
    }
    assert!(codes.iter().all(|code| *code == codes[0]), "{codes:?}");
    codes[0]
}

#[test]
fn deleted_records_stay_deleted_after_leader_failover() {
    run(21, || async {
        let mut cluster = Cluster::start(3);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 3, &[]).await;
        let to_leader = connect_to_leader(&connection, "orders").await;
        for _ in 0..10 {
            assert_eq!(produce(&to_leader, "orders", 0, batch(&["one", "two"]), -1).await.error_code, 0);
        }
        let partition = PartitionName::new("orders", PartitionIndex(0));
        let before = |offset| SortedMap::from([(partition.clone(), offset)]);
        let deleted = admin(3).delete_records(&before(Some(Offset(7)))).await.unwrap();
        assert_eq!(deleted[&partition].as_ref().unwrap(), &Offset(7));
        assert_eq!(list_offset(&to_leader, "orders", -2, 5).await, (0, 7));

        let first = leader(&connection, "orders", 0).await;
        cluster.power_off(first);
        let survivor = Cluster::connect(if first == 1 { 2 } else { 1 }).await;
        eventually("another leader", async || ![-1, first].contains(&leader(&survivor, "orders", 0).await)).await;
        let to_leader = connect_to_leader(&survivor, "orders").await;
        assert_eq!(list_offset(&to_leader, "orders", -2, 5).await, (0, 7));
        // Without an offset, the request deletes up to the high watermark. It does not wait for the broker that is
        // down.
        let deleted = admin(3).delete_records(&before(None)).await.unwrap();
        assert_eq!(deleted[&partition].as_ref().unwrap(), &Offset(20));
        assert_eq!(list_offset(&to_leader, "orders", -1, 5).await, (0, 20));

        // The restarted broker adopts the log start offset of the others.
        cluster.boot(first);
        let second = leader(&survivor, "orders", 0).await;
        cluster.await_brokers().await;
        eventually("the third replica to reach the log start offset", async || {
            let deleted = admin(3).delete_records(&before(Some(Offset(20)))).await.unwrap();
            deleted[&partition].as_ref().is_ok_and(|start| *start == Offset(20))
        })
        .await;
        cluster.power_off(second);
        let survivor = Cluster::connect(first).await;
        eventually("another leader", async || ![-1, second].contains(&leader(&survivor, "orders", 0).await)).await;
        let to_leader = connect_to_leader(&survivor, "orders").await;
        assert_eq!(list_offset(&to_leader, "orders", -2, 5).await, (0, 20));
    });
}

#[test]
fn follower_rejoins_isr_when_leader_log_starts_inside_batch() {
    run(22, || async {
        let mut cluster = Cluster::start(3);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 3, &[]).await;
        let first = leader(&connection, "orders", 0).await;
        let to_leader = connect_to_leader(&connection, "orders").await;
        let follower = first % 3 + 1;
        cluster.power_off(follower);
        for _ in 0..3 {
            assert_eq!(
                produce(&to_leader, "orders", 0, batch(&["one", "two", "three", "four"]), 1).await.error_code,
                0
            );
        }
        let partition = PartitionName::new("orders", PartitionIndex(0));
        let committed = async || list_offset(&to_leader, "orders", -1, 5).await == (0, 12);
        eventually("all records to be committed", committed).await;
        let inside = SortedMap::from([(partition.clone(), Some(Offset(6)))]);
        assert_eq!(admin(3).delete_records(&inside).await.unwrap()[&partition].as_ref().unwrap(), &Offset(6));
        cluster.boot(follower);
        eventually("a full ISR", async || {
            metadata(&to_leader, &["orders"]).await.topics[0].partitions[0].isr_nodes.len() == 3
        })
        .await;
        cluster.power_off(first);
        let survivor = Cluster::connect(follower).await;
        eventually("another leader", async || ![-1, first].contains(&leader(&survivor, "orders", 0).await)).await;
        let to_leader = connect_to_leader(&survivor, "orders").await;
        assert_eq!(list_offset(&to_leader, "orders", -2, 5).await, (0, 6));
    });
}

#[test]
fn invalid_delete_records_returns_same_error_codes_as_kafka() {
    run(22, || async {
        let cluster = Cluster::start(1);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 1, &[]).await;
        create_topic(&connection, "table", 1, 1, &[("cleanup.policy", "compact")]).await;
        connect_to_leader(&connection, "table").await;
        let to_leader = connect_to_leader(&connection, "orders").await;
        assert_eq!(produce(&to_leader, "orders", 0, batch(&["one"]), -1).await.error_code, 0);
        assert_eq!(delete(&to_leader, "orders", 2).await, ErrorCode::OffsetOutOfRange);
        assert_eq!(delete(&to_leader, "orders", -2).await, ErrorCode::OffsetOutOfRange);
        assert_eq!(delete(&to_leader, "nothing", 0).await, ErrorCode::UnknownTopicOrPartition);
        assert_eq!(delete(&to_leader, "table", 9).await, ErrorCode::PolicyViolation);
        assert_eq!(delete(&to_leader, "table", 0).await, ErrorCode::PolicyViolation);
        assert_eq!(delete(&to_leader, "orders", 0).await, ErrorCode::None);
        let unknown = SortedMap::from([(PartitionName::new("nothing", PartitionIndex(0)), None)]);
        let outcomes = admin(1).delete_records(&unknown).await.unwrap();
        let error = outcomes.into_values().next().unwrap().unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::UnknownTopicOrPartition));
    });
}

#[test]
fn describe_log_dirs_returns_directories_and_their_replicas() {
    run(23, || async {
        let cluster = Cluster::start(1);
        let connection = cluster.connect_when_ready().await;
        for topic in ["orders", "audit"] {
            create_topic(&connection, topic, 2, 1, &[]).await;
        }
        let to_leader = connect_to_leader(&connection, "orders").await;
        let records = batch(&["one"]);
        let size = records.len() as i64;
        // A write waits until its log has been created.
        for (topic, partition) in [("orders", 0), ("orders", 1), ("audit", 0), ("audit", 1)] {
            assert_eq!(produce(&to_leader, topic, partition, records.clone(), -1).await.error_code, 0);
        }
        let wanted = DescribableLogDirTopic::default().with_topic(topic_name("orders")).with_partitions(vec![0, 7]);
        for version in 1..=4 {
            for topics in [None, Some(vec![wanted.clone()])] {
                let request = DescribeLogDirsRequest::default().with_topics(topics.clone());
                let response = to_leader.call_at(version, &request).await.unwrap();
                let [directory] = &response.results[..] else { panic!("{response:?}") };
                assert_eq!((response.error_code, directory.error_code), (0, 0));
                assert_eq!(directory.log_dir.as_str(), "/simulated/1");
                let partitions = directory.topics.iter().flat_map(|topic| &topic.partitions).count();
                assert_eq!(partitions, if topics.is_some() { 1 } else { 4 });
                let orders = directory.topics.iter().find(|topic| topic.name == topic_name("orders")).unwrap();
                let described = &orders.partitions[0];
                assert_eq!((described.partition_size, described.offset_lag, described.is_future_key), (size, 0, false));
            }
        }
    });
}

#[test]
fn describe_producers_returns_active_producers() {
    run(24, || async {
        let cluster = Cluster::start(1);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 1, &[]).await;
        let to_leader = connect_to_leader(&connection, "orders").await;
        let request = InitProducerIdRequest::default().with_transactional_id(None).with_transaction_timeout_ms(0);
        let id = to_leader.call(&request).await.unwrap().producer_id.0;
        let records = batch_of(&["one", "two"], ProducerId(id), ProducerEpoch(0), Sequence(0));
        assert_eq!(produce(&to_leader, "orders", 0, records, -1).await.error_code, 0);
        let topics = ["orders", "nothing"]
            .map(|name| TopicRequest::default().with_name(topic_name(name)).with_partition_indexes(vec![0]));
        let request = DescribeProducersRequest::default().with_topics(topics.to_vec());
        let response = to_leader.call(&request).await.unwrap();
        let described = &response.topics[0].partitions[0];
        let [producer] = &described.active_producers[..] else { panic!("{described:?}") };
        assert_eq!((producer.producer_id.0, producer.producer_epoch, producer.last_sequence), (id, 0, 1));
        assert_eq!((producer.coordinator_epoch, producer.current_txn_start_offset), (-1, -1));
        let unknown = &response.topics[1].partitions[0];
        assert_eq!(ErrorCode::from_wire(unknown.error_code), ErrorCode::UnknownTopicOrPartition);
    });
}

#[test]
fn former_leader_forgets_uncommitted_batch_when_its_log_ends_at_new_leaders_log_start() {
    run(27, || async {
        let mut cluster = Cluster::start(3);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 2, &[("flush.messages", "1")]).await;
        let to_first = connect_to_leader(&connection, "orders").await;
        assert_eq!(produce(&to_first, "orders", 0, batch(&["a"]), -1).await.error_code, 0);
        let replicas = metadata(&to_first, &["orders"]).await.topics[0].partitions[0].replica_nodes.clone();
        let [first, second] = [0, 1].map(|at| replicas[at].0);
        let to_second = Cluster::connect(second).await;

        // The paused follower's last fetch may return offset 1, but not offset 2.
        simulation::pause(cluster.host(second));
        let retried = batch_of(&["c"], ProducerId(7), ProducerEpoch(0), Sequence(0));
        for (records, offset) in [(batch(&["b"]), 1), (retried.clone(), 2)] {
            assert_eq!(produce(&to_first, "orders", 0, records, 1).await.base_offset, offset);
            time::sleep(Duration::from_millis(100)).await;
        }
        cluster.power_off(first);
        simulation::resume(cluster.host(second));
        eventually("another record at offset 2", async || {
            produce(&to_second, "orders", 0, batch(&["d"]), -1).await.base_offset == 2
        })
        .await;
        assert_eq!(delete(&to_second, "orders", 3).await, ErrorCode::None);

        cluster.boot(first);
        eventually("a full ISR", async || {
            metadata(&to_second, &["orders"]).await.topics[0].partitions[0].isr_nodes.len() == 2
        })
        .await;
        time::sleep(Duration::from_secs(1)).await;
        cluster.stop(second).await;
        let to_first = Cluster::connect(first).await;
        eventually("a failover", async || leader(&to_first, "orders", 0).await == first).await;
        let response = produce(&to_first, "orders", 0, retried, -1).await;
        assert_eq!((response.error_code, response.base_offset), (0, 3), "the retry is no duplicate");
    });
}

#[test]
fn replica_is_rebuilt_when_durable_records_are_corrupt() {
    run(25, || async {
        let mut cluster = Cluster::start(3);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 3, &[("segment.bytes", "1048576")]).await;
        let first = leader(&connection, "orders", 0).await;
        let to_leader = connect_to_leader(&connection, "orders").await;
        let value = "x".repeat(300_000);
        let fill = async |batches| {
            for _ in 0..batches {
                assert_eq!(produce(&to_leader, "orders", 0, batch(&[&value]), -1).await.error_code, 0);
            }
        };
        // A segment holds three batches. The recovery point is checkpointed inside the second segment.
        fill(5).await;
        time::sleep(Duration::from_secs(2)).await;
        let follower = first % 3 + 1;
        cluster.power_off(follower);
        let corruption = FileCorruption::FlipBit { position: 1000, bit: 1 };
        assert!(
            cluster.corrupt(follower, "orders-0/00000000000000000003.log", corruption),
            "{:?}",
            cluster.files(follower)
        );
        cluster.boot(follower);
        eventually("the replacement of the log", async || {
            cluster.files(follower).iter().any(|path| path.starts_with("orders-0.") && path.contains("-delete/"))
        })
        .await;
        eventually("a full ISR", async || {
            metadata(&to_leader, &["orders"]).await.topics[0].partitions[0].isr_nodes.len() == 3
        })
        .await;
        assert!(!cluster.files(follower).iter().any(|path| path.contains("-stray/") || path.contains("-future/")));
    });
}

#[test]
fn log_directory_failure_takes_its_replicas_offline_but_not_broker() {
    run(26, || async {
        let cluster = Cluster::start_on(3, 2, &[]);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 12, 3, &[]).await;
        let leaders = async || {
            let described = metadata(&connection, &["orders"]).await;
            let mut partitions = described.topics[0].partitions.clone();
            partitions.sort_by_key(|partition| partition.partition_index);
            partitions.iter().map(|partition| partition.leader_id.0).collect::<Vec<_>>()
        };
        let connections = [Cluster::connect(1).await, Cluster::connect(2).await, Cluster::connect(3).await];
        let write_everywhere = async || {
            for partition in 0..12 {
                eventually("a leader that accepts a record", async || {
                    let leader = leaders().await[partition as usize];
                    let Some(to_leader) = usize::try_from(leader - 1).ok().and_then(|at| connections.get(at)) else {
                        return false;
                    };
                    produce(to_leader, "orders", partition, batch(&["one"]), -1).await.error_code == 0
                })
                .await;
            }
        };
        write_everywhere().await;
        let before = leaders().await;
        // Each broker has the odd partitions in its second log directory.
        let leads = |node: i32, odd: usize| (0..12).any(|at| before[at] == node && at % 2 == odd);
        let node = (1..=3).find(|node| leads(*node, 0) && leads(*node, 1)).unwrap();
        cluster.fail_second_disk(node);
        write_everywhere().await;
        let after = leaders().await;
        for at in (0..12).filter(|at| before[*at] == node) {
            assert_eq!(after[at] == node, at % 2 == 0, "{before:?} {after:?}");
        }
        assert_eq!(metadata(&connection, &[]).await.brokers.len(), 3, "the broker stays unfenced");
        let described =
            connections[node as usize - 1].call(&DescribeLogDirsRequest::default().with_topics(None)).await.unwrap();
        let codes: Vec<_> = described.results.iter().map(|one| ErrorCode::from_wire(one.error_code)).collect();
        assert_eq!(codes, [ErrorCode::None, ErrorCode::KafkaStorageError]);
    });
}

#[test]
fn cordoned_directory_receives_no_new_replica() {
    run(1, || async {
        let cluster = Cluster::start_on(1, 2, &[]);
        let connection = cluster.connect_when_ready().await;
        let describe =
            async || connection.call(&DescribeLogDirsRequest::default().with_topics(None)).await.unwrap().results;
        let cordon = async |value: &str| {
            let config = AlterableConfig::default().with_name(text("cordoned.log.dirs")).with_value(Some(text(value)));
            let broker = AlterConfigsResource::default().with_resource_type(4).with_resource_name(text("1"));
            let request = AlterConfigsRequest::default().with_resources(vec![broker.with_configs(vec![config])]);
            ErrorCode::from_wire(connection.call(&request).await.unwrap().responses[0].error_code)
        };
        assert_eq!(cordon("/absent").await, ErrorCode::InvalidRequest);
        assert_eq!(cordon(describe().await[0].log_dir.as_str()).await, ErrorCode::None);
        create_topic(&connection, "orders", 4, 1, &[]).await;
        eventually("all logs are in the other directory", async || {
            describe().await[1].topics.first().is_some_and(|topic| topic.partitions.len() == 4)
        })
        .await;
        assert!(describe().await.iter().map(|directory| directory.is_cordoned).eq([true, false]));

        let topic =
            CreatableTopic::default().with_name(topic_name("bills")).with_num_partitions(1).with_replication_factor(1);
        let create = CreateTopicsRequest::default().with_topics(vec![topic]).with_validate_only(true);
        for (value, expected) in [("*", ErrorCode::InvalidReplicationFactor), ("", ErrorCode::None)] {
            assert_eq!(cordon(value).await, ErrorCode::None);
            eventually("the controller follows the cordon", async || {
                connection.call(&create).await.unwrap().topics[0].error_code == expected.code()
            })
            .await;
        }
    });
}
