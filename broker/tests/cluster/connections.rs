//! Tests of framing, response order, connection limits and the conditions that close a connection.

use crate::configs;
use crate::support::{
    Cluster, RELAXED_LIMITS, RawConnection, batch, connect_to_leader, create_topic, leader, metadata, produce_request,
    run,
};
use bytes::{Buf, BufMut, BytesMut};
use protocol::{
    error_code::ErrorCode,
    frame::{decode_response, response_correlation_id},
    messages::{
        ApiVersionsRequest, FetchRequest, MetadataRequest, ProduceRequest, StrBytes,
        fetch_request::{FetchPartition, FetchTopic},
        topic_name,
    },
};
use runtime::time;
use std::time::Duration;

/// Builds a request frame with an arbitrary API key, version and body.
fn frame(key: i16, version: i16, body: &[u8]) -> BytesMut {
    let mut frame = BytesMut::new();
    frame.put_i32(10 + 2 + body.len() as i32 - 2);
    frame.put_i16(key);
    frame.put_i16(version);
    frame.put_i32(7);
    frame.put_i16(-1);
    frame.put_slice(body);
    frame
}

fn api_versions() -> ApiVersionsRequest {
    ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str("raw"))
        .with_client_software_version(StrBytes::from_static_str("1"))
}

#[test]
fn api_versions_responds_in_v0_when_request_version_is_unsupported() {
    run(1, || async {
        let _cluster = Cluster::start(1);
        let mut raw = RawConnection::connect(&Cluster::address(1)).await;
        raw.send(&frame(18, 99, &[1, 2, 3])).await;
        let mut response = raw.next().await.unwrap();
        assert_eq!((response.get_i32(), response.get_i16()), (7, ErrorCode::UnsupportedVersion.code()));
        assert_eq!((response.get_i32(), response.get_i16(), response.get_i16(), response.get_i16()), (1, 18, 0, 5));
        assert!(response.is_empty());
        raw.send_request(8, 4, &api_versions()).await;
        let response = decode_response::<ApiVersionsRequest>(4, raw.next().await.unwrap()).unwrap();
        assert_eq!(response.error_code, 0, "the connection stays open");
    });
}

#[test]
fn broker_closes_connection_on_unsupported_or_malformed_request() {
    run(2, || async {
        let _cluster = Cluster::start(1);
        let bad = [
            ("an unknown API key", frame(9_999, 0, &[])),
            ("a controller-only API key", frame(62, 0, &[])),
            ("an unsupported version", frame(3, 99, &[])),
            ("a truncated body", frame(3, 9, &[5])),
            ("an oversized length", BytesMut::from(&i32::MAX.to_be_bytes()[..])),
            ("a negative length", BytesMut::from(&(-1i32).to_be_bytes()[..])),
        ];
        for (what, bytes) in bad {
            let mut raw = RawConnection::connect(&Cluster::address(1)).await;
            raw.send(&bytes).await;
            assert_eq!(raw.next().await, None, "{what}");
        }
    });
}

#[test]
fn api_versions_requires_rebootstrap_when_client_expects_another_node() {
    use crate::support::{CLUSTER, text};
    run(1, || async {
        let cluster = Cluster::start(1);
        let connection = cluster.connect_when_ready().await;
        for (cluster_id, node_id, expected) in [
            (None, -1, ErrorCode::None),
            (Some(CLUSTER), 1, ErrorCode::None),
            (Some(CLUSTER), 2, ErrorCode::RebootstrapRequired),
            (Some("other"), 1, ErrorCode::RebootstrapRequired),
            (Some(CLUSTER), -1, ErrorCode::InvalidRequest),
            (None, 1, ErrorCode::InvalidRequest),
        ] {
            let request = api_versions().with_cluster_id(cluster_id.map(text)).with_node_id(node_id);
            assert_eq!(connection.call_at(5, &request).await.unwrap().error_code, expected.code());
        }
    });
}

#[test]
fn api_versions_returns_invalid_request_without_client_software_name() {
    run(3, || async {
        let _cluster = Cluster::start(1);
        let mut raw = RawConnection::connect(&Cluster::address(1)).await;
        raw.send_request(1, 3, &ApiVersionsRequest::default()).await;
        let response = decode_response::<ApiVersionsRequest>(3, raw.next().await.unwrap()).unwrap();
        assert_eq!(ErrorCode::from_wire(response.error_code), ErrorCode::InvalidRequest);
    });
}

#[test]
fn pipelined_requests_get_responses_in_request_order() {
    run(4, || async {
        let cluster = Cluster::start(3);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 3, &[]).await;
        let leader = leader(&connection, "orders", 0).await;
        connect_to_leader(&connection, "orders").await;
        let mut raw = RawConnection::connect(&Cluster::address(leader)).await;
        let mut bytes = BytesMut::new();
        let encode = |id, version, request: &ProduceRequest| {
            protocol::frame::encode_request(id, Some("raw"), version, request).unwrap()
        };
        // Three acks=all produce requests, which wait for the followers, interleaved with Metadata requests, which do
        // not.
        for id in 0..3 {
            bytes.extend_from_slice(&encode(10 * id, 9, &produce_request("orders", 0, batch(&["a"]), -1)));
            let metadata = MetadataRequest::default().with_topics(None);
            bytes.extend_from_slice(&protocol::frame::encode_request(10 * id + 1, None, 9, &metadata).unwrap());
        }
        // Send in two chunks, split inside a frame.
        let (one, two) = bytes.split_at(bytes.len() - 7);
        raw.send(one).await;
        time::sleep(Duration::from_millis(30)).await;
        raw.send(two).await;
        let mut order = Vec::new();
        for _ in 0..6 {
            let response = raw.next().await.unwrap();
            let id = response_correlation_id(&response).unwrap();
            if id % 10 == 0 {
                let produced = decode_response::<ProduceRequest>(9, response).unwrap();
                let partition = &produced.responses[0].partition_responses[0];
                assert_eq!((partition.error_code, partition.base_offset), (0, i64::from(id) / 10));
            }
            order.push(id);
        }
        assert_eq!(order, [0, 1, 10, 11, 20, 21]);
    });
}

#[test]
fn delayed_fetch_blocks_later_requests_on_its_connection() {
    run(5, || async {
        let cluster = Cluster::start(1);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 1, &[]).await;
        connect_to_leader(&connection, "orders").await;
        let mut raw = RawConnection::connect(&Cluster::address(1)).await;
        let partition = FetchPartition::default().with_partition(0).with_partition_max_bytes(1 << 20);
        let topic = FetchTopic::default().with_topic(topic_name("orders")).with_partitions(vec![partition]);
        let fetch = FetchRequest::default()
            .with_max_wait_ms(400)
            .with_min_bytes(1)
            .with_session_epoch(-1)
            .with_topics(vec![topic]);
        let started = time::now();
        raw.send_request(1, 12, &fetch).await;
        raw.send_request(2, 9, &MetadataRequest::default().with_topics(None)).await;
        assert_eq!(response_correlation_id(&raw.next().await.unwrap()).unwrap(), 1);
        assert!(time::now() - started >= Duration::from_millis(400));
        assert_eq!(response_correlation_id(&raw.next().await.unwrap()).unwrap(), 2);
    });
}

#[test]
fn broker_closes_connections_above_per_ip_limit() {
    run(6, || async {
        let _cluster = Cluster::start_with(1, &[("max.connections.per.ip", "3")]);
        // These connections come from the test's address. The broker's internal connections use a different one.
        let mut raw = Vec::new();
        for _ in 0..3 {
            let mut one = RawConnection::connect(&Cluster::address(1)).await;
            one.send_request(1, 4, &api_versions()).await;
            assert!(one.next().await.is_some());
            raw.push(one);
        }
        let mut fourth = runtime::net::Stream::connect(&Cluster::address(1)).await.unwrap();
        let mut buffer = BytesMut::new();
        assert!(matches!(fourth.read(&mut buffer).await, Ok(0) | Err(_)));
        drop(raw);
        metadata(&Cluster::connect(1).await, &[]).await;
    });
}

#[test]
fn client_waits_until_dynamic_connection_limit_is_raised() {
    run(6, || async {
        const BROKER: i8 = 4;
        let cluster = Cluster::start(1);
        let admin = cluster.connect_when_ready().await;
        for (broker, key) in [("", "max.connections"), ("1", "listener.name.plaintext.max.connections")] {
            assert_eq!(configs::set(&admin, BROKER, broker, key, Some("1")).await, ErrorCode::None, "{key}");
            time::sleep(Duration::from_secs(1)).await;
            let mut waiting = RawConnection::connect_at_once(&Cluster::address(1)).await;
            waiting.send_request(1, 4, &api_versions()).await;
            assert!(time::timeout(Duration::from_secs(2), waiting.next()).await.is_err(), "{key}");

            assert_eq!(configs::set(&admin, BROKER, broker, key, Some("9")).await, ErrorCode::None, "{key}");
            assert!(waiting.next().await.is_some(), "{key}");
        }
    });
}

#[test]
fn broker_closes_connection_after_idle_timeout() {
    run(7, || async {
        let _cluster = Cluster::start_with(1, &[("connections.max.idle.ms", "2000")]);
        let mut raw = RawConnection::connect(&Cluster::address(1)).await;
        raw.send_request(1, 4, &api_versions()).await;
        assert!(raw.next().await.is_some());
        let started = time::now();
        assert_eq!(raw.next().await, None);
        let idle = time::now() - started;
        assert!(idle >= Duration::from_millis(1_900) && idle < Duration::from_secs(4), "{idle:?}");
    });
}

#[test]
fn requests_complete_when_larger_than_queued_max_request_bytes() {
    run(8, || async {
        let cluster = Cluster::start_with(1, &[RELAXED_LIMITS, ("queued.max.request.bytes", "1000")]);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 1, &[]).await;
        connect_to_leader(&connection, "orders").await;
        let large = "x".repeat(200_000);
        let mut writers = Vec::new();
        for _ in 0..6 {
            let mut raw = RawConnection::connect(&Cluster::address(1)).await;
            let request = produce_request("orders", 0, batch(&[&large]), 1);
            writers.push(runtime::task::spawn("writer", async move {
                raw.send_request(1, 9, &request).await;
                let response = decode_response::<ProduceRequest>(9, raw.next().await.unwrap()).unwrap();
                response.responses[0].partition_responses[0].base_offset
            }));
        }
        let mut offsets = Vec::new();
        for writer in writers {
            offsets.push(writer.await.unwrap());
        }
        offsets.sort_unstable();
        assert_eq!(offsets, [0, 1, 2, 3, 4, 5]);
    });
}

#[test]
fn broker_closes_connection_when_client_does_not_read_responses() {
    run(9, || async {
        let cluster = Cluster::start_with(1, &[("connections.max.idle.ms", "3000")]);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 1, &[]).await;
        connect_to_leader(&connection, "orders").await;
        let large = "x".repeat(900_000);
        let response = connection.call_at(9, &produce_request("orders", 0, batch(&[&large]), 1)).await.unwrap();
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        let mut raw = RawConnection::connect(&Cluster::address(1)).await;
        let partition = FetchPartition::default().with_partition(0).with_partition_max_bytes(1 << 20);
        let topic = FetchTopic::default().with_topic(topic_name("orders")).with_partitions(vec![partition]);
        let fetch = FetchRequest::default().with_min_bytes(1).with_session_epoch(-1).with_topics(vec![topic]);
        for id in 0..4 {
            raw.send_request(id, 12, &fetch).await;
        }
        time::sleep(Duration::from_secs(8)).await;
        let mut responses = 0;
        while raw.next().await.is_some() {
            responses += 1;
        }
        assert!(responses < 4, "the broker should have closed the connection, but sent {responses} responses");
    });
}
