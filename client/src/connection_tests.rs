//! Tests of a connection against brokers with late, invalid or missing responses, over real and simulated sockets.

use crate::fake::{FakeCluster, RequestFault, TOPIC, run_simulated, wait_until};
use bytes::BytesMut;
use connection::{ClientError, CloseCause, Connection, ConnectionOptions};
use protocol::api;
use protocol::ids::BrokerId;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::{ApiVersionsRequest, CreateTopicsRequest, MetadataRequest, topic_name};
use runtime::net::{Listener, Stream};
use runtime::{task, time};
use std::future::Future;
use std::time::Duration;

const BROKER: BrokerId = BrokerId(1);

async fn connect(cluster: &FakeCluster) -> Connection {
    Connection::connect(&cluster.address(BROKER), ConnectionOptions::default()).await.expect("the broker listens")
}

fn metadata() -> MetadataRequest {
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(TOPIC)));
    MetadataRequest::default().with_topics(Some(vec![topic]))
}

const SOON: Duration = Duration::from_millis(50);

/// Also runs a test on real sockets. Only for tests in which no sleep or short timeout decides the order of events.
fn run_real_and_simulated<F: Future<Output = ()> + 'static>(test: fn() -> F) {
    task::block_on_real(test());
    run_simulated(test);
}

#[test]
fn connection_negotiates_latest_versions_once() {
    run_real_and_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let connection = connect(&cluster).await;
        assert_eq!(connection.version_of::<MetadataRequest>(), Ok(13));
        let response = connection.call(&metadata()).await.expect("the broker responds");
        assert_eq!(response.topics[0].name, Some(topic_name(TOPIC)));
        assert_eq!(cluster.versions_seen(api::API_VERSIONS), [4]);
        assert_eq!(cluster.versions_seen(api::METADATA), [13]);
    });
}

#[test]
fn handshake_retries_at_lower_version_when_broker_is_older() {
    run_real_and_simulated(|| async {
        for (newest, expected) in [(3, vec![4, 3]), (0, vec![4, 0])] {
            let cluster = FakeCluster::start(1, 1).await;
            cluster.set_api_versions_max(newest);
            let connection = connect(&cluster).await;
            assert_eq!(cluster.versions_seen(api::API_VERSIONS), expected);
            connection.call(&metadata()).await.expect("the broker responds");
        }
    });
}

#[test]
fn connection_pipelines_many_requests() {
    run_real_and_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let connection = connect(&cluster).await;
        let version = connection.version_of::<MetadataRequest>().expect("the API is supported");
        let submitted: Vec<_> =
            (0..100).map(|_| connection.submit(version, &metadata(), Duration::from_secs(60)).expect("open")).collect();
        // Each request gets its own response, even when they are awaited in reverse order.
        for pending in submitted.into_iter().rev() {
            pending.wait().await.expect("the broker responds");
        }
    });
}

#[test]
fn connection_drops_late_response_and_stays_open() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let connection = connect(&cluster).await;
        cluster.inject(api::METADATA, [RequestFault::Delay(SOON * 4)]);
        let late = connection.call_with_timeout(&metadata(), SOON).await;
        assert!(matches!(late, Err(ClientError::Timeout { sent: true, .. })), "{late:?}");
        connection.call(&metadata()).await.expect("the next request gets its own response");
        assert!(!connection.is_closed());
    });
}

#[test]
fn connection_closes_when_abandoned_request_exceeds_request_timeout() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let options = ConnectionOptions { request_timeout: SOON * 4, ..ConnectionOptions::default() };
        let connection = Connection::connect(&cluster.address(BROKER), options).await.expect("the broker listens");
        cluster.inject(api::METADATA, [RequestFault::Delay(Duration::from_secs(500))]);
        let version = connection.version_of::<MetadataRequest>().expect("the API is supported");
        // Abandon this request.
        drop(connection.submit(version, &metadata(), SOON).expect("open"));
        let result = connection.call_with_timeout(&metadata(), SOON).await;
        assert!(matches!(result, Err(ClientError::Timeout { sent: true, .. })), "{result:?}");
        time::sleep(SOON * 4).await;
        let closed = connection.call(&metadata()).await.expect_err("the peer is unresponsive");
        assert!(
            matches!(closed, ClientError::Closed { sent: false, cause: CloseCause::Unresponsive, .. }),
            "{closed:?}"
        );
        assert!(connection.is_closed());
    });
}

#[test]
fn timeout_closes_connection_only_when_no_earlier_request_is_awaited() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let connection = connect(&cluster).await;
        let version = connection.version_of::<MetadataRequest>().expect("the API is supported");
        cluster.inject(api::METADATA, [RequestFault::Delay(SOON * 10)]);
        let slow = connection.submit(version, &metadata(), SOON * 20).expect("open");
        let behind = connection.call_or_close(&metadata(), SOON).await;
        assert!(matches!(behind, Err(ClientError::Timeout { .. })), "{behind:?}");
        slow.wait().await.expect("the connection is still open");
        connection.call(&metadata()).await.expect("it takes new requests");

        cluster.inject(api::METADATA, [RequestFault::Delay(SOON * 10)]);
        connection.call_or_close(&metadata(), SOON).await.expect_err("the response is late");
        assert!(connection.is_closed());
    });
}

#[test]
fn timeout_closes_connection_behind_reauthentication() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let connection = connect(&cluster).await;
        cluster.inject(api::SASL_HANDSHAKE, [RequestFault::Delay(SOON * 10)]);
        let handshake = protocol::messages::SaslHandshakeRequest::default();
        let _renewal = connection.submit(1, &handshake, SOON * 20).expect("open");
        connection.call_or_close(&metadata(), SOON).await.expect_err("the response is late");
        assert!(connection.is_closed());
    });
}

#[test]
fn admin_request_outlasts_timeout_of_abandoned_request() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let options = ConnectionOptions { request_timeout: SOON, ..ConnectionOptions::default() };
        let connection = Connection::connect(&cluster.address(BROKER), options).await.expect("the broker listens");
        cluster.inject(api::CREATE_TOPICS, [RequestFault::Delay(SOON * 10)]);
        let version = connection.version_of::<CreateTopicsRequest>().expect("the API is supported");
        let creation = connection.submit(version, &CreateTopicsRequest::default(), SOON * 20).expect("open");
        connection.call(&metadata()).await.expect_err("it waits behind the creation");
        time::sleep(SOON).await;

        let refused = connection.call(&metadata()).await.expect_err("the connection is retired");
        assert!(matches!(refused, ClientError::Closed { sent: false, .. }), "{refused:?}");
        assert_eq!(connection.closed().await, CloseCause::Unresponsive);
        creation.wait().await.expect("the broker responds");
    });
}

#[test]
fn pending_requests_fail_immediately_when_peer_closes() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let connection = connect(&cluster).await;
        cluster.inject(api::METADATA, [RequestFault::Delay(SOON), RequestFault::Disconnect]);
        let version = connection.version_of::<MetadataRequest>().expect("the API is supported");
        let submitted: Vec<_> =
            (0..4).map(|_| connection.submit(version, &metadata(), Duration::from_secs(500)).expect("open")).collect();
        let started = time::now();
        let mut failed = 0;
        for (at, pending) in submitted.into_iter().enumerate() {
            match pending.wait().await {
                Err(ClientError::Closed { sent: true, .. }) => failed += 1,
                // The first response arrives before the close, unless the connection was reset.
                Ok(_) if at == 0 => {}
                other => panic!("expected Closed, got {other:?}"),
            }
        }
        assert!(failed >= 3, "only {failed} calls failed");
        assert!(started.elapsed() < Duration::from_secs(5), "the calls failed before their deadline");
        assert!(connection.is_closed());
        let after = connection.call(&metadata()).await.expect_err("the connection is closed");
        assert!(after.is_unsent() && after.is_retriable(), "{after:?}");
    });
}

#[test]
fn closed_future_resolves_when_last_handle_is_dropped() {
    run_real_and_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let connection = connect(&cluster).await;
        let closed = connection.closed();
        let copy = connection.clone();
        drop(connection);
        assert!(!copy.is_closed(), "another handle exists");
        drop(copy);
        assert_eq!(closed.await, CloseCause::Local);
    });
}

#[test]
fn connect_fails_with_connection_refused_when_broker_is_stopped() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(2, 1).await;
        let address = cluster.address(BrokerId(2));
        cluster.stop_broker(BrokerId(2));
        time::sleep(SOON).await;
        let error =
            Connection::connect(&address, ConnectionOptions::default()).await.expect_err("the broker is stopped");
        assert!(matches!(error, ClientError::Connect { kind: std::io::ErrorKind::ConnectionRefused, .. }), "{error:?}");
    });
}

/// Starts a listener that passes each accepted stream to `serve`. Returns its address.
async fn listen<F>(serve: fn(Stream) -> F) -> String
where
    F: Future<Output = ()> + Send + 'static,
{
    let listener = Listener::bind("127.0.0.1:0").await.expect("a free port is available");
    let address = format!("127.0.0.1:{}", listener.local_address().port());
    task::spawn("acceptor", async move {
        while let Ok((stream, _)) = listener.accept().await {
            task::spawn("connection", serve(stream));
        }
    });
    address
}

#[test]
fn connect_times_out_when_peer_never_responds() {
    run_real_and_simulated(|| async {
        let address = listen(|stream| async move {
            let _held = stream;
            time::sleep(Duration::from_secs(600)).await;
        });
        let options = ConnectionOptions { connect_timeout: SOON, ..ConnectionOptions::default() };
        let error = Connection::connect(&address.await, options).await.expect_err("the peer does not respond");
        assert!(matches!(error, ClientError::ConnectTimedOut { .. }), "{error:?}");
    });
}

#[test]
fn connect_fails_with_protocol_error_when_frame_is_oversized() {
    run_real_and_simulated(|| async {
        let address = listen(|mut stream| async move {
            let mut buffer = BytesMut::new();
            let _ = stream.read(&mut buffer).await;
            let _ = stream.send(&[0x7f, 0xff, 0xff, 0xff], &[]).await;
            time::sleep(Duration::from_secs(600)).await;
        });
        let error = Connection::connect(&address.await, ConnectionOptions::default())
            .await
            .expect_err("the frame is too large");
        assert!(matches!(error, ClientError::Protocol { .. }), "{error:?}");
    });
}

#[test]
fn requests_time_out_and_close_completes_when_peer_does_not_read() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let connection = connect(&cluster).await;
        cluster.inject(api::METADATA, [RequestFault::Delay(Duration::from_secs(600))]);
        let version = connection.version_of::<MetadataRequest>().expect("the API is supported");
        // The requests exceed the capacity of any socket buffer.
        let topic = MetadataRequestTopic::default().with_name(Some(topic_name(&"x".repeat(200))));
        let large = MetadataRequest::default().with_topics(Some(vec![topic; 5000]));
        let submitted: Vec<_> = (0..40).map(|_| connection.submit(version, &large, SOON * 4).expect("open")).collect();
        let mut unsent = 0;
        for pending in submitted {
            let failed = pending.wait().await.expect_err("the peer does not respond");
            unsent += usize::from(failed.is_unsent());
        }
        assert!(unsent > 0, "unsent requests were cancelled");
        connection.close();
        let closed = connection.closed().await;
        assert_eq!(closed, CloseCause::Local);
    });
}

#[test]
fn one_way_requests_fail_when_connection_closes_before_they_are_written() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let connection = connect(&cluster).await;
        cluster.inject(api::METADATA, [RequestFault::Delay(Duration::from_secs(600))]);
        let version = connection.version_of::<MetadataRequest>().expect("the API is supported");
        let submit = |request| connection.submit_one_way(version, &request, Duration::from_secs(500)).expect("open");
        submit(metadata()).wait().await.expect("the socket accepts a small request");
        wait_until("the broker stops reading", || cluster.versions_seen(api::METADATA).len() == 1).await;
        // The request exceeds the capacity of any socket buffer.
        let topic = MetadataRequestTopic::default().with_name(Some(topic_name(&"x".repeat(24_000))));
        let started = submit(MetadataRequest::default().with_topics(Some(vec![topic; 1000])));
        let queued = submit(metadata());
        connection.close();
        assert!(matches!(started.wait().await, Err(ClientError::Closed { sent: true, .. })));
        assert!(matches!(queued.wait().await, Err(ClientError::Closed { sent: false, .. })));
    });
}

#[test]
fn connection_removes_waiter_when_pending_response_is_dropped() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let connection = connect(&cluster).await;
        cluster.inject(api::METADATA, [RequestFault::Delay(SOON * 2)]);
        let version = connection.version_of::<MetadataRequest>().expect("the API is supported");
        drop(connection.submit(version, &metadata(), Duration::from_secs(5)).expect("open"));
        assert_eq!(connection.in_flight_requests(), 0);
        wait_until("the broker received the request", || cluster.versions_seen(api::METADATA).len() == 1).await;
        connection.call(&metadata()).await.expect("the broker responds");
    });
}

#[test]
fn call_fails_with_unsupported_version_when_peer_does_not_serve_api() {
    run_real_and_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let connection = connect(&cluster).await;
        let request = protocol::messages::AlterPartitionRequest::default();
        let error = connection.call(&request).await.expect_err("the client listener does not serve this API");
        assert!(matches!(error, ClientError::UnsupportedVersion { .. }), "{error:?}");
        assert!(connection.call(&ApiVersionsRequest::default()).await.is_ok());
    });
}

#[test]
fn broker_sends_no_proof_to_peer_without_common_version() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let secret = protocol::security::ClusterSecret([0; 32]);
        let broker = Some(connection::BrokerIdentity { broker_id: BrokerId(2), receiver: BROKER, secret });
        let options = ConnectionOptions { broker, ..ConnectionOptions::default() };
        let result = Connection::connect(&cluster.address(BROKER), options).await;
        assert!(matches!(result, Err(ClientError::UnsupportedVersion { .. })), "{result:?}");
    });
}
