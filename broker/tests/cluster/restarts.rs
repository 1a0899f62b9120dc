//! Tests of broker restarts after a clean shutdown or a power loss.

use crate::support::{
    Cluster, batch, connect_to_leader, create_topic, eventually, leader, list_offset, metadata, produce, run,
};
use gregor_broker::BrokerNotReady;
use protocol::{
    error_code::ErrorCode,
    messages::{
        DeleteRecordsRequest, DeleteTopicsRequest,
        delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
        topic_name,
    },
};
use runtime::simulation::net::{LinkConfig, set_link};
use runtime::time;
use std::time::Duration;

#[test]
fn controlled_shutdown_moves_leadership_promptly() {
    run(1, || async {
        let mut cluster = Cluster::start(3);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 3, &[("min.insync.replicas", "2")]).await;
        let old = leader(&connection, "orders", 0).await;
        produce(&connect_to_leader(&connection, "orders").await, "orders", 0, batch(&["before"]), -1).await;
        let watcher = Cluster::connect(old % 3 + 1).await;
        let started = time::now();
        cluster.stop(old).await;
        eventually("another leader", async || ![old, -1].contains(&leader(&watcher, "orders", 0).await)).await;
        let took = time::now() - started;
        assert!(took < Duration::from_secs(2), "{took:?}");
        let new = leader(&watcher, "orders", 0).await;
        let connection = Cluster::connect(new).await;
        eventually("a successful produce to the new leader", async || {
            produce(&connection, "orders", 0, batch(&["after"]), -1).await.error_code == 0
        })
        .await;

        cluster.boot(old);
        eventually("a full ISR", async || {
            let response = metadata(&watcher, &["orders"]).await;
            response.topics[0].partitions[0].isr_nodes.len() == 3
        })
        .await;
    });
}

/// KAFKA-19996: the high watermark stands still, so the follower is in the ISR long before it has the records.
#[test]
fn follower_is_not_ready_until_it_has_the_records_above_the_high_watermark() {
    run(2, || async {
        let mut cluster = Cluster::start_with(3, &[("replica.lag.time.max.ms", "30000")]);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 3, &[("min.insync.replicas", "3")]).await;
        let leader = leader(&connection, "orders", 0).await;
        let follower = leader % 3 + 1;
        let to_leader = connect_to_leader(&connection, "orders").await;
        cluster.stop(follower).await;
        let value = "x".repeat(100_000);
        for _ in 0..100 {
            assert_eq!(produce(&to_leader, "orders", 0, batch(&[&value]), 1).await.error_code, 0);
        }

        let slow = LinkConfig { bandwidth: Some(1_000_000), ..LinkConfig::default() };
        set_link(cluster.host(leader), cluster.host(follower), slow);
        cluster.boot(follower);
        cluster.await_start(follower).await;
        let reason = || cluster.broker(follower).not_ready_reason();
        eventually("a full ISR", async || reason() == Some(BrokerNotReady::BehindLeader)).await;
        let conditions = cluster.broker(follower).conditions().await;
        assert!(conditions.iter().any(|condition| condition.name == "catching_up"), "{conditions:?}");

        eventually("readiness", async || reason().is_none()).await;
        assert!(cluster.used_bytes(follower) > 100 * value.len());
    });
}

#[test]
fn acknowledged_records_survive_leader_power_loss() {
    for seed in 1..=5 {
        run(seed, || async {
            let mut cluster = Cluster::start(3);
            let connection = cluster.connect_when_ready().await;
            create_topic(&connection, "orders", 1, 3, &[("min.insync.replicas", "2")]).await;
            let old = leader(&connection, "orders", 0).await;
            let first = connect_to_leader(&connection, "orders").await;
            for _ in 0..10 {
                assert_eq!(produce(&first, "orders", 0, batch(&["kept"]), -1).await.error_code, 0);
            }
            cluster.power_off(old);
            let started = time::now();
            let watcher = Cluster::connect(old % 3 + 1).await;
            eventually("another leader", async || ![old, -1].contains(&leader(&watcher, "orders", 0).await)).await;
            let second = Cluster::connect(leader(&watcher, "orders", 0).await).await;
            let mut response = produce(&second, "orders", 0, batch(&["next"]), -1).await;
            while response.error_code != 0 {
                assert!(
                    time::now() - started < Duration::from_secs(20),
                    "{:?}",
                    ErrorCode::from_wire(response.error_code)
                );
                time::sleep(Duration::from_millis(20)).await;
                response = produce(&second, "orders", 0, batch(&["next"]), -1).await;
            }
            assert!(response.base_offset >= 10, "{}", response.base_offset);
            cluster.boot(old);
            eventually("a full ISR", async || {
                let response = metadata(&watcher, &["orders"]).await;
                response.topics[0].partitions[0].isr_nodes.len() == 3
            })
            .await;
        });
    }
}

#[test]
fn single_node_keeps_topics_and_records_across_restart() {
    run(9, || async {
        let mut cluster = Cluster::start(1);
        let connection = cluster.connect_when_ready().await;
        let id = create_topic(&connection, "orders", 1, 1, &[]).await;
        connect_to_leader(&connection, "orders").await;
        produce(&connection, "orders", 0, batch(&["a", "b", "c"]), -1).await;
        cluster.stop(1).await;
        cluster.boot(1);
        let connection = Cluster::connect(1).await;
        eventually("the partition leader", async || leader(&connection, "orders", 0).await == 1).await;
        assert_eq!(metadata(&connection, &["orders"]).await.topics[0].topic_id, id.0);
        eventually("a successful produce after the restart", async || {
            let response = produce(&connection, "orders", 0, batch(&["d"]), -1).await;
            response.error_code == 0 && response.base_offset == 3
        })
        .await;
    });
}

#[test]
fn cluster_shutdown_does_not_wait_for_stopped_controllers() {
    run(10, || async {
        let mut cluster = Cluster::start(3);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 6, 3, &[]).await;
        let started = time::now();
        for id in 1..=3 {
            cluster.stop(id).await;
        }
        let took = time::now() - started;
        assert!(took < Duration::from_secs(8), "{took:?}");
    });
}

#[test]
fn broker_retries_without_quorum_and_serves_when_controllers_return() {
    run(11, || async {
        let mut cluster = Cluster::start(3);
        cluster.await_brokers().await;
        for id in [1, 2, 3] {
            cluster.power_off(id);
        }
        cluster.boot(1);
        time::sleep(Duration::from_secs(20)).await;
        cluster.boot(2);
        cluster.boot(3);
        cluster.await_brokers().await;
    });
}

#[test]
fn broker_sees_new_topic_id_when_topic_was_recreated_while_it_was_down() {
    run(12, || async {
        let mut cluster = Cluster::start(3);
        let connection = cluster.connect_when_ready().await;
        let first = create_topic(&connection, "orders", 1, 3, &[]).await;
        let to_leader = connect_to_leader(&connection, "orders").await;
        assert_eq!(produce(&to_leader, "orders", 0, batch(&["old"]), -1).await.error_code, 0);
        cluster.stop(3).await;
        let deletion =
            DeleteTopicsRequest::default().with_topic_names(vec![topic_name("orders")]).with_timeout_ms(20_000);
        let deleted = connection.call_at(4, &deletion).await.unwrap();
        assert_eq!(ErrorCode::from_wire(deleted.responses[0].error_code), ErrorCode::None);
        let second = create_topic(&connection, "orders", 1, 2, &[]).await;
        assert_ne!(first, second);
        let to_leader = connect_to_leader(&connection, "orders").await;
        let response = produce(&to_leader, "orders", 0, batch(&["new"]), -1).await;
        assert_eq!((response.error_code, response.base_offset), (0, 0));
        cluster.boot(3);
        let third = Cluster::connect(3).await;
        eventually("the new topic on the third broker", async || {
            metadata(&third, &["orders"]).await.topics[0].topic_id == second.0
        })
        .await;
    });
}

#[test]
fn deleted_records_stay_deleted_when_follower_leads_after_power_loss_of_all() {
    for seed in 1..=3 {
        run(seed, || async {
            let mut cluster = Cluster::start(3);
            let admin = cluster.connect_when_ready().await;
            create_topic(&admin, "orders", 1, 3, &[("flush.messages", "1")]).await;
            let to_leader = connect_to_leader(&admin, "orders").await;
            assert_eq!(produce(&to_leader, "orders", 0, batch(&["a", "b", "c"]), -1).await.error_code, 0);
            let old = leader(&admin, "orders", 0).await;
            let partition = DeleteRecordsPartition::default().with_offset(2);
            let topic = DeleteRecordsTopic::default().with_name(topic_name("orders")).with_partitions(vec![partition]);
            let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(5_000);
            assert_eq!(to_leader.call(&request).await.unwrap().topics[0].partitions[0].error_code, 0);

            for id in 1..=3 {
                cluster.power_off(id);
            }
            // Without their leader, the followers have only what they have stored.
            let followers = Vec::from_iter((1..=3).filter(|id| *id != old));
            for id in &followers {
                cluster.boot(*id);
            }
            for id in followers {
                cluster.await_start(id).await;
                let replicas = || cluster.broker(id).partitions().all();
                eventually("the follower has its replica", async || !replicas().is_empty()).await;
                assert_eq!(replicas()[0].lock().unwrap().state().local_start_offset().0, 2, "broker {id}");
            }
            cluster.boot(old);
            let admin = cluster.connect_when_ready().await;
            let earliest = async || {
                let id = leader(&admin, "orders", 0).await;
                id > 0 && list_offset(&Cluster::connect(id).await, "orders", -2, 7).await == (0, 2)
            };
            eventually("the new leader starts after the deleted records", earliest).await;
        });
    }
}
