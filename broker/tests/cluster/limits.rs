//! Tests of the limits on connections, memory, idleness and what clients hold, on brokers and controllers.

use crate::{
    authentication::{self, login},
    data::fetch_request,
    support::{
        Cluster, RELAXED_LIMITS, RawConnection, batch, batch_of, connect_to_leader, create_topic, produce,
        produce_request, run,
    },
};
use bytes::BytesMut;
use client::Connection;
use protocol::{
    error_code::ErrorCode,
    frame::{decode_response, encode_request},
    ids::{ProducerEpoch, ProducerId, Sequence, TopicId},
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
fn incremental_fetch_is_charged_for_the_partitions_of_its_session() {
    run(8, || async {
        let (cluster, connection) = single_node(&[]).await;
        create_topic(&connection, "wide", 200, 1, &[]).await;
        time::sleep(Duration::from_secs(10)).await;
        let mut fetch = fetch_request("wide", TopicId::ZERO, 0, 1, 5_000).with_session_epoch(0);
        let first = fetch.topics[0].partitions[0].clone();
        fetch.topics[0].partitions = (0..200).map(|index| first.clone().with_partition(index)).collect();
        let session_id = connection.call_at(12, &fetch).await.unwrap().session_id;

        let incremental = fetch.with_topics(vec![]).with_session_id(session_id).with_session_epoch(1);
        let mut waiting = RawConnection::connect(&Cluster::address(1)).await;
        waiting.send_request(1, 12, &incremental).await;
        time::sleep(Duration::from_secs(1)).await;
        assert!(cluster.request_memory(1) > 40_000);
        waiting.next().await.unwrap();
        assert_eq!(cluster.request_memory(1), 0);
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
        let mut consumer = Stream::connect(&Cluster::address(1)).await.unwrap();
        let mut received = BytesMut::new();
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
        let mut streams = Vec::new();
        let mut closed = Vec::new();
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
        let address = Cluster::controller_address(1);
        let mut connections = Vec::new();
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

#[test]
fn unread_fetch_response_loses_its_connection_only_when_its_segment_is_deleted() {
    for (retention_ms, is_sent) in [("20000", false), ("-1", true)] {
        run(20, move || async move {
            let configs = [
                ("log.retention.ms", retention_ms),
                ("log.retention.check.interval.ms", "1000"),
                ("log.segment.delete.delay.ms", "1000"),
            ];
            let (_cluster, connection) = single_node(&configs).await;
            for _ in 0..8 {
                connection.call_at(9, &large_produce(900_000)).await.unwrap();
            }
            let mut fetch = fetch_request("orders", TopicId::ZERO, 0, 1, 0).with_max_bytes(i32::MAX);
            fetch.topics[0].partitions[0].partition_max_bytes = i32::MAX;
            let mut unread = RawConnection::connect(&Cluster::address(1)).await;
            unread.send_request(1, 12, &fetch).await;
            time::sleep(Duration::from_secs(60)).await;
            assert_eq!(unread.next().await.is_some(), is_sent);
        });
    }
}

#[test]
fn producer_limit_rejects_only_new_producers_of_the_full_partition_and_forgets_none() {
    run(21, || async {
        let configs = [
            ("gregor.producer.ids.max", "2"),
            ("producer.id.expiration.ms", "30000"),
            ("log.retention.check.interval.ms", "1000"),
        ];
        let (_cluster, connection) = single_node(&configs).await;
        create_topic(&connection, "audit", 1, 1, &[]).await;
        let send = async |topic, id, sequence| {
            let batch = batch_of(&["a"], ProducerId(id), ProducerEpoch(0), Sequence(sequence));
            let result = produce(&connection, topic, 0, batch, -1).await;
            if result.error_code == 0 { Ok(result.base_offset) } else { Err(ErrorCode::from_wire(result.error_code)) }
        };
        assert_eq!([send("orders", 1, 0).await, send("orders", 2, 0).await], [Ok(0), Ok(1)]);
        assert_eq!(send("orders", 3, 0).await, Err(ErrorCode::PolicyViolation));
        assert_eq!([send("orders", 1, 0).await, send("orders", 1, 1).await], [Ok(0), Ok(2)]);
        assert_eq!(send("audit", 3, 0).await, Ok(0));
        time::sleep(Duration::from_secs(60)).await;
        assert_eq!(send("orders", 3, 0).await, Ok(3));
    });
}

#[test]
fn default_budgets_follow_memory_limit_and_configured_ones_do_not() {
    use metadata::config::{
        Properties, broker_keys,
        effective::{ConfigLayers, broker_value},
        memory::MemoryLimit,
    };
    const KEYS: [&str; 3] = ["queued.max.request.bytes", "log.cleaner.dedupe.buffer.size", "gregor.producer.ids.max"];
    let budgets = |limit, configs: &[(&str, &str)]| {
        let mut properties = crate::support::with_configs(Properties::new(), configs);
        properties.memory_limit = MemoryLimit(limit);
        let image = metadata::image::Image::default();
        let layers = ConfigLayers::for_broker(&image, &properties, None);
        let queued = socket_server::server::ServerLimits::new(&properties).queued_bytes_max as i64;
        let dedupe_buffer = broker_value(&layers, broker_keys::LOG_CLEANER_DEDUPE_BUFFER_SIZE);
        let producer_ids = broker_value(&layers, broker_keys::GREGOR_PRODUCER_IDS_MAX.as_number());
        [queued, dedupe_buffer, producer_ids]
    };
    assert_eq!(budgets(None, &[]), [256 << 20, 128 << 20, 1_000_000]);
    assert_eq!(budgets(Some(64 << 30), &[]), budgets(None, &[]));
    assert_eq!(budgets(Some(512 << 20), &[]), [32 << 20, 16 << 20, 125_000]);
    assert_eq!(budgets(Some(1), &[]), [8 << 20, 4 << 20, 31_250]);
    assert_eq!(budgets(Some(512 << 20), &KEYS.map(|key| (key, "200000000"))), [200_000_000; 3]);
}
