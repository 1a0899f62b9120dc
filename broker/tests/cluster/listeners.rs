//! Tests of several listeners, and of the inter-broker listener that clients and brokers share.

use crate::{
    authorization::error_codes,
    data::fetch_request,
    support::{
        Cluster, RawConnection, batch, connect, connect_to_leader, create_topic, eventually, leader, metadata, produce,
        run, text,
    },
};
use client::{Connection, ConnectionOptions};
use protocol::{
    error_code::ErrorCode,
    frame::encode_request,
    ids::TopicId,
    messages::{ApiVersionsRequest, FetchRequest, UpdateFeaturesRequest, update_features_request::FeatureUpdateKey},
    security::ClusterSecret,
};
use runtime::{net::Stream, time};
use std::time::Duration;

/// Creates `orders` with a replica on each broker. Returns a connection to its leader, and the leader's id.
async fn replicated_topic(cluster: &Cluster) -> (Connection, i32, TopicId) {
    let connection = cluster.connect_when_ready().await;
    let id = create_topic(&connection, "orders", 1, 3, &[("min.insync.replicas", "3")]).await;
    (connect_to_leader(&connection, "orders").await, leader(&connection, "orders", 0).await, id)
}

fn follower_fetch(id: TopicId, leader: i32) -> FetchRequest {
    fetch_request("orders", id, 0, 0, 0).with_replica_id((leader % 3 + 1).into())
}

/// Connects with the client id of a follower, and without proving anything.
async fn pose_as_follower(address: &str) -> Connection {
    let options = ConnectionOptions { client_id: "broker-1-fetcher-2".to_owned(), ..Default::default() };
    Connection::connect(address, options).await.unwrap()
}

#[test]
fn client_sees_addresses_of_its_own_listener_and_can_use_inter_broker_listener() {
    run(1, || async {
        let cluster = Cluster::start(3);
        let (outside, at, _) = replicated_topic(&cluster).await;
        let inside = connect(&Cluster::inter_broker_address(at)).await;
        for (connection, port) in [(outside, 9092), (inside, 9091)] {
            let ports: Vec<_> = metadata(&connection, &[]).await.brokers.iter().map(|broker| broker.port).collect();
            assert_eq!(ports, [port; 3]);
            assert_eq!(produce(&connection, "orders", 0, batch(&["a"]), -1).await.error_code, 0);
        }
    });
}

#[test]
fn leader_serves_follower_fetch_only_after_proof_of_cluster_secret() {
    run(2, || async {
        let cluster = Cluster::start(3);
        let (_, at, id) = replicated_topic(&cluster).await;
        let fetch = follower_fetch(id, at);
        let secret = Cluster::secret().await;
        for address in [Cluster::inter_broker_address(at), Cluster::address(at)] {
            let as_client = connect(&address).await.call_at(12, &fetch).await.unwrap();
            assert_eq!(error_codes(&as_client), [ErrorCode::TopicAuthorizationFailed]);
            assert!(pose_as_follower(&address).await.call_at(12, &fetch).await.is_err());
            for (from, secret) in [(1, ClusterSecret([0; 32])), (7, secret)] {
                assert!(Cluster::connect_as_at(&address, from, at, secret).await.is_err(), "broker {from}");
            }
            // The request has no broker epoch, which the leader checks only after the authorization.
            let as_broker = Cluster::connect_as_at(&address, 1, at, secret).await.unwrap();
            assert_eq!(error_codes(&as_broker.call_at(12, &fetch).await.unwrap()), [ErrorCode::NotLeaderOrFollower]);
        }
    });
}

#[test]
fn leader_refuses_unproven_broker_and_replicates_before_and_after_upgrade() {
    for has_one_listener in [false, true] {
        run(3, move || async move {
            let limit = [("gregor.metadata.version.max", "30")];
            let lifted = [("gregor.metadata.version.max", "31")];
            let mut cluster = match has_one_listener {
                true => Cluster::start_with_one_listener(3, &limit).await,
                false => Cluster::start_with(3, &limit),
            };
            replicated_topic(&cluster).await;
            for id in 1..=3 {
                cluster.stop(id).await;
                cluster.boot_with(id, &lifted, &lifted);
                Cluster::connect(id).await;
                time::sleep(Duration::from_secs(3)).await;
            }
            let admin = Cluster::connect(1).await;
            let to_leader = connect_to_leader(&admin, "orders").await;
            let at = leader(&admin, "orders", 0).await;
            let address = if has_one_listener { Cluster::address(at) } else { Cluster::inter_broker_address(at) };
            let fetch = follower_fetch(TopicId::ZERO, at);
            assert!(pose_as_follower(&address).await.call_at(12, &fetch).await.is_err());
            assert_eq!(produce(&to_leader, "orders", 0, batch(&["a"]), -1).await.error_code, 0);

            let update = FeatureUpdateKey::default().with_feature(text("metadata.version")).with_max_version_level(31);
            let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
            assert_eq!(error_codes(&admin.call(&request).await.unwrap()), []);
            time::sleep(Duration::from_secs(1)).await;
            assert!(pose_as_follower(&address).await.call_at(12, &fetch).await.is_err());
            assert_eq!(produce(&to_leader, "orders", 0, batch(&["b"]), -1).await.error_code, 0);
        });
    }
}

#[test]
fn broker_connects_when_clients_at_its_address_exceed_limits() {
    for limit in [("max.connections.per.ip", "10"), ("max.connection.creation.rate", "2")] {
        run(5, move || async move {
            let cluster = Cluster::start_with(3, &[limit]);
            cluster.await_brokers().await;
            let secret = Cluster::secret().await;
            let mut clients = Vec::new();
            let request = encode_request(1, None, 0, &ApiVersionsRequest::default()).unwrap();
            for _ in 0..60 {
                let mut client = Stream::connect(&Cluster::inter_broker_address(2)).await.unwrap();
                client.send(&request, &[]).await.unwrap();
                clients.push(client);
            }
            let options = ConnectionOptions { connect_timeout: Duration::from_secs(1), ..Default::default() };
            assert!(Connection::connect(&Cluster::inter_broker_address(2), options).await.is_err(), "{limit:?}");
            let started = time::now();
            Cluster::connect_as(1, 2, secret).await.unwrap();
            assert!(started.elapsed() < Duration::from_secs(1), "{limit:?}");
        });
    }
}

#[test]
fn node_of_later_build_learns_api_versions_before_its_proof() {
    run(6, || async {
        let _cluster = Cluster::start(1);
        let mut raw = RawConnection::connect(&Cluster::address(1)).await;
        let mut request = encode_request(1, Some("broker-2-fetcher-1"), 0, &ApiVersionsRequest::default()).unwrap();
        request[7] = 99;
        raw.send(&request).await;
        assert_eq!(raw.next().await.unwrap()[4..6], ErrorCode::UnsupportedVersion.code().to_be_bytes());
    });
}

#[test]
fn follower_connects_when_clients_have_taken_all_connections() {
    run(4, || async {
        let mut cluster = Cluster::start_with(3, &[("max.connections", "6")]);
        let (to_leader, at, _) = replicated_topic(&cluster).await;
        let mut waiting = RawConnection::connect(&Cluster::address(at)).await;
        let mut idle = Vec::new();
        for _ in 0..60 {
            idle.push(Stream::connect(&Cluster::inter_broker_address(at)).await.unwrap());
        }
        let options = ConnectionOptions { connect_timeout: Duration::from_secs(1), ..Default::default() };
        for address in [Cluster::address(at), Cluster::inter_broker_address(at)] {
            assert!(Connection::connect(&address, options.clone()).await.is_err(), "{address} is full");
        }
        cluster.stop(at % 3 + 1).await;
        cluster.boot(at % 3 + 1);
        eventually("all replicas to acknowledge", async || {
            produce(&to_leader, "orders", 0, batch(&["a"]), -1).await.error_code == 0
        })
        .await;
        drop(idle);
        waiting.send_request(1, 0, &ApiVersionsRequest::default()).await;
        assert!(waiting.next().await.is_some());
        Cluster::connect(at).await;
    });
}
