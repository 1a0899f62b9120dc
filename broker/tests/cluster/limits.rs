//! Tests of the socket server's limits on connections, memory and idleness, on the listeners of brokers and controllers.

use crate::{
    authentication::{self, login},
    data::fetch_request,
    support::{Cluster, RELAXED_LIMITS, RawConnection, batch, connect_to_leader, create_topic, produce_request, run},
};
use bytes::BytesMut;
use client::Connection;
use protocol::{
    frame::{decode_response, encode_request},
    ids::TopicId,
    messages::{ApiVersionsRequest, FetchRequest, ProduceRequest},
};
use runtime::{net::Stream, task, time};
use std::time::Duration;

/// Starts one node with the topic `orders`.
async fn single_node(configs: &[(&str, &str)]) -> (Cluster, Connection) {
    let cluster = Cluster::start_with(1, &[&[RELAXED_LIMITS], configs].concat());
    let connection = cluster.connect_when_ready().await;
    create_topic(&connection, "orders", 1, 1, &[]).await;
    connect_to_leader(&connection, "orders").await;
    (cluster, connection)
}

fn large_produce(bytes: usize) -> ProduceRequest {
    produce_request("orders", 0, batch(&[&"x".repeat(bytes)]), 1)
}

/// Opens a connection that has sent `bytes` of a request of 1 MB.
async fn unfinished(address: &str, bytes: usize) -> Stream {
    let mut stream = Stream::connect(address).await.unwrap();
    stream.send(&[&1_000_000i32.to_be_bytes()[..], &vec![0; bytes]].concat(), &[]).await.unwrap();
    stream
}

async fn is_closed(stream: &mut Stream) -> bool {
    matches!(time::timeout(Duration::from_millis(100), stream.read(&mut BytesMut::new())).await, Ok(Ok(0) | Err(_)))
}

#[test]
fn request_passes_silent_and_trickling_connections_that_fill_the_budget() {
    run(1, || async {
        let (_cluster, connection) = single_node(&[("queued.max.request.bytes", "1000000")]).await;
        let mut silent = Vec::new();
        for _ in 0..20 {
            silent.push(unfinished(&Cluster::address(1), 60_000).await);
        }
        for _ in 0..10 {
            let mut trickling = unfinished(&Cluster::address(1), 70_000).await;
            task::spawn("trickle", async move {
                while trickling.send(&[0], &[]).await.is_ok() {
                    time::sleep(Duration::from_millis(100)).await;
                }
            });
        }
        let started = time::now();
        let response = connection.call_at(9, &large_produce(500_000)).await.unwrap();
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        assert!(started.elapsed() < Duration::from_secs(4), "{:?}", started.elapsed());
        assert!(is_closed(&mut silent[0]).await);
    });
}

#[test]
fn long_polls_keep_no_producer_waiting_although_they_exceed_the_budget() {
    run(2, || async {
        let (_cluster, connection) = single_node(&[("queued.max.request.bytes", "1000000")]).await;
        let mut fetch = fetch_request("orders", TopicId::ZERO, 0, i32::MAX, 200_000).with_session_epoch(-1);
        fetch.topics[0].partitions = vec![fetch.topics[0].partitions[0].clone(); 600];
        let mut waiting = Vec::new();
        for _ in 0..2 {
            let mut stream = Stream::connect(&Cluster::address(1)).await.unwrap();
            stream.send(&encode_request::<FetchRequest>(1, None, 12, &fetch).unwrap(), &[]).await.unwrap();
            time::sleep(Duration::from_secs(10)).await;
            assert!(!is_closed(&mut stream).await);
            waiting.push(stream);
        }
        let started = time::now();
        connection.call_at(9, &large_produce(500_000)).await.unwrap();
        assert!(started.elapsed() < Duration::from_millis(100), "{:?}", started.elapsed());
        assert!(!is_closed(&mut waiting[0]).await);
    });
}

#[test]
fn connection_is_not_idle_while_request_or_response_moves_slowly() {
    run(3, || async {
        let (_cluster, connection) = single_node(&[("connections.max.idle.ms", "4000")]).await;
        for _ in 0..4 {
            connection.call_at(9, &large_produce(900_000)).await.unwrap();
        }
        let mut producer = RawConnection::connect(&Cluster::address(1)).await;
        for piece in encode_request(1, None, 9, &large_produce(10_000)).unwrap().chunks(1_000) {
            time::sleep(Duration::from_secs(1)).await;
            producer.send(piece).await;
        }
        decode_response::<ProduceRequest>(9, producer.next().await.unwrap()).unwrap();

        let mut fetch = fetch_request("orders", TopicId::ZERO, 0, 1, 0).with_session_epoch(-1).with_max_bytes(i32::MAX);
        fetch.topics[0].partitions[0].partition_max_bytes = i32::MAX;
        let (mut consumer, mut received) = (Stream::connect(&Cluster::address(1)).await.unwrap(), BytesMut::new());
        consumer.send(&encode_request(1, None, 12, &fetch).unwrap(), &[]).await.unwrap();
        while received.len() < 3_600_000 {
            let count = consumer.read(&mut received).await.unwrap();
            assert_ne!(count, 0, "closed after {} bytes", received.len());
            // 500 KB a second.
            time::sleep(Duration::from_micros(2 * count as u64)).await;
        }
    });
}

#[test]
fn client_id_of_node_gets_no_login_attempt_beyond_limit_of_its_address() {
    run(4, || async {
        let (_cluster, _admin) = authentication::start(1, &[("max.connections.per.ip", "4")]).await;
        let request = encode_request(1, Some("broker-7-fetcher-0"), 0, &ApiVersionsRequest::default()).unwrap();
        let (mut streams, mut closed) = (Vec::new(), Vec::new());
        for _ in 0..4 {
            let mut stream = Stream::connect(&Cluster::address(1)).await.unwrap();
            stream.send(&request, &[]).await.unwrap();
            closed.push(is_closed(&mut stream).await);
            streams.push(stream);
        }
        assert_eq!(closed, [false, false, false, true], "the admin client has the fourth connection");
    });
}

#[test]
fn controller_limits_connections_of_principals_without_cluster_action() {
    run(5, || async {
        let (_cluster, _admin) = authentication::start(1, &[("max.connections.per.ip", "4")]).await;
        let (address, mut connections) = (Cluster::controller_address(1), Vec::new());
        for (user, expected) in [("admin", 6), ("alice", 4)] {
            let mut served = 0;
            for _ in 0..6 {
                let Ok(connection) = login(&address, "PLAIN", user, user).await else { continue };
                served += usize::from(connection.call_at(0, &ApiVersionsRequest::default()).await.is_ok());
                connections.push(connection);
            }
            assert_eq!(served, expected, "{user}");
        }
    });
}
