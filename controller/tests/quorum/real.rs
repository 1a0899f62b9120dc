//! Quorum tests on real sockets and files, with ephemeral ports.

use crate::support::{
    CLUSTER, FakeBroker, RequestOutcome, connect, default_deadline, fetch_metadata, leader_reported_by,
};
use collections::SortedMap;
use gregor_controller::{Controller, ControllerConfig, ControllerError, RaftStartError};
use metadata::{config::Properties, image::Image, record::Record};
use protocol::{
    error_code::ErrorCode,
    frame::{LENGTH_BYTES, encode_request},
    ids::BrokerId,
    internal::require_acls,
    messages::{BrokerHeartbeatRequest, CreateAclsRequest, DescribeClusterRequest, EnvelopeRequest},
};
use runtime::{
    disk::Disk,
    net::Listener,
    task,
    time::{self, Instant},
};
use std::{sync::Arc, time::Duration};
use tempfile::TempDir;

fn disk_of(id: BrokerId, dir: &TempDir) -> Disk {
    Disk::real(dir.path().join(id.to_string())).unwrap()
}

fn config(id: BrokerId, voters: &SortedMap<BrokerId, String>) -> ControllerConfig {
    ControllerConfig::new(id, CLUSTER, "127.0.0.1:0", voters.clone(), Arc::new(Properties::new()))
}

/// Starts `count` controllers. Binds all listeners first to learn the voters' addresses.
async fn start(count: i32, dir: &TempDir) -> (SortedMap<BrokerId, String>, SortedMap<BrokerId, Controller>) {
    let mut listeners = SortedMap::new();
    for id in 1..=count {
        listeners.insert(BrokerId(id), Listener::bind("127.0.0.1:0").await.unwrap());
    }
    let voters: SortedMap<BrokerId, String> =
        listeners.iter().map(|(id, listener)| (*id, listener.local_address().to_string())).collect();
    let mut controllers = SortedMap::new();
    for (id, listener) in listeners {
        let controller = Controller::start_on(listener, config(id, &voters), disk_of(id, dir)).await.unwrap();
        controllers.insert(id, controller);
    }
    (voters, controllers)
}

async fn eventually(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let deadline: Instant = default_deadline();
    while !condition().await {
        assert!(time::now() < deadline, "timed out waiting for {what}");
        time::sleep(Duration::from_millis(20)).await;
    }
}

#[test]
fn quorum_keeps_metadata_after_active_controller_stops() {
    task::block_on_real(async {
        let dir = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let (voters, mut controllers) = start(3, &dir).await;
        // The listener accepts connections, so probes do not get the broker fenced.
        let listener = Listener::bind("127.0.0.1:0").await.unwrap();
        let mut broker = FakeBroker::new(101, &voters, "127.0.0.1", listener.local_address().port());
        broker.join(default_deadline()).await.unwrap();
        assert_eq!(broker.create_topic("before", default_deadline()).await, RequestOutcome::Succeeded);
        assert_eq!(
            broker.create_topic("before", default_deadline()).await,
            RequestOutcome::Rejected(ErrorCode::TopicAlreadyExists)
        );

        let active = broker.active().unwrap();
        controllers.remove(&active).unwrap().stop().await;
        broker.disconnect();
        assert_eq!(broker.create_topic("after", default_deadline()).await, RequestOutcome::Succeeded);
        assert_ne!(broker.active(), Some(active));
        assert_eq!(broker.delete_topic("before", default_deadline()).await, RequestOutcome::Succeeded);

        let two: Vec<&Controller> = controllers.values().collect();
        eventually("both controllers to have the same image", async || two[0].image() == two[1].image()).await;
        let image = two[0].image();
        assert!(image.topic_by_name("after").is_some() && image.topic_by_name("before").is_none());
        assert_eq!(two[0].image().digest(), two[1].image().digest());

        // The stopped controller restarts at the same address and catches up.
        let restarted_config = ControllerConfig { bind: voters[&active].clone(), ..config(active, &voters) };
        let restarted = Controller::start(restarted_config, disk_of(active, &dir)).await.unwrap();
        eventually("the restarted controller to catch up", async || restarted.image() == image).await;
        restarted.stop().await;
        for controller in controllers.into_values() {
            controller.stop().await;
        }
    });
}

#[test]
fn single_controller_recovers_metadata_after_restart() {
    task::block_on_real(async {
        let dir = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let (voters, mut controllers) = start(1, &dir).await;
        let mut broker = FakeBroker::new(101, &voters, "127.0.0.1", 9);
        broker.join(default_deadline()).await.unwrap();
        assert_eq!(broker.create_topic("kept", default_deadline()).await, RequestOutcome::Succeeded);
        let controller = controllers.remove(&BrokerId(1)).unwrap();
        let image = controller.image();
        controller.stop().await;

        let again = ControllerConfig { bind: voters[&BrokerId(1)].clone(), ..config(BrokerId(1), &voters) };
        let controller = Controller::start(again, disk_of(BrokerId(1), &dir)).await.unwrap();
        assert_eq!(controller.image(), image, "committed records must be replayed before startup completes");
        controller.stop().await;
    });
}

#[test]
fn standby_controller_serves_metadata_fetch() {
    task::block_on_real(async {
        let dir = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let (voters, controllers) = start(3, &dir).await;
        let mut broker = FakeBroker::new(101, &voters, "127.0.0.1", 9);
        broker.register(default_deadline()).await.unwrap();
        let active = broker.active().unwrap();
        let follower = voters.iter().find(|(id, _)| **id != active).unwrap();
        let connection = connect(follower.1).await.unwrap();

        let mut image = Image::default();
        eventually("the registration", async || {
            let response = fetch_metadata(&connection, CLUSTER, image.history().position(), 1_000).await;
            assert_eq!((response.error_code, response.snapshot), (0, None));
            assert_eq!(response.first, image.offset());
            for bytes in response.records {
                let offset = image.offset();
                metadata::delta::apply(&mut image, offset, &Record::decode(&bytes).unwrap());
            }
            image.broker(broker.id).is_some()
        })
        .await;
        let registration = image.broker(broker.id).unwrap();
        assert_eq!((registration.epoch, registration.fenced), (broker.epoch, true));

        // With no new records, the fetch waits for the full `max_wait_ms`.
        let started = time::now();
        let response = fetch_metadata(&connection, CLUSTER, image.history().position(), 200).await;
        assert!(response.records.is_empty() && started.elapsed() >= Duration::from_millis(200));
        assert_eq!(response.leader_id, active);

        let rejected = fetch_metadata(&connection, "another cluster", image.history().position(), 0).await;
        assert_eq!(rejected.error_code, ErrorCode::InconsistentClusterId.code());
        for controller in controllers.into_values() {
            controller.stop().await;
        }
    });
}

#[test]
fn standby_controller_returns_not_controller_and_reports_leader() {
    task::block_on_real(async {
        let dir = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let (voters, controllers) = start(3, &dir).await;
        let mut active = None;
        eventually("a leader", async || {
            active = leader_reported_by(&voters[&BrokerId(1)]).await;
            active.is_some()
        })
        .await;
        let follower = voters.iter().find(|(id, _)| Some(**id) != active).unwrap();
        let connection = connect(follower.1).await.unwrap();
        let response = connection.call(&BrokerHeartbeatRequest::default().with_broker_id(101.into())).await.unwrap();
        assert_eq!(response.error_code, ErrorCode::NotController.code());

        // Its ACLs may be out of date, so it does not deny a forwarded request either.
        let request = encode_request(1, None, 2, &CreateAclsRequest::default()).unwrap().freeze().slice(LENGTH_BYTES..);
        let mut envelope = EnvelopeRequest::default().with_request_data(request);
        envelope.request_principal = Some("User:alice".into());
        require_acls(&mut envelope);
        assert_eq!(connection.call(&envelope).await.unwrap().error_code, ErrorCode::NotController.code());

        // On a busy host another election may occur, so retry until the controllers agree.
        eventually("DescribeCluster to return all voters and the leader", async || {
            active = leader_reported_by(&voters[&BrokerId(1)]).await;
            let response = connection.call(&DescribeClusterRequest::default().with_endpoint_type(2)).await.unwrap();
            let described: SortedMap<BrokerId, String> = response
                .brokers
                .iter()
                .map(|controller| (controller.broker_id.into(), format!("{}:{}", controller.host, controller.port)))
                .collect();
            active.is_some() && (described, BrokerId::from_wire(response.controller_id.0)) == (voters.clone(), active)
        })
        .await;
        let response = connection.call(&DescribeClusterRequest::default().with_endpoint_type(1)).await.unwrap();
        assert_eq!(response.error_code, ErrorCode::MismatchedEndpointType.code());
        for controller in controllers.into_values() {
            controller.stop().await;
        }
    });
}

#[test]
fn crashed_broker_is_fenced_before_session_expires() {
    task::block_on_real(async {
        let dir = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let (voters, mut controllers) = start(1, &dir).await;
        let listener = Listener::bind("127.0.0.1:0").await.unwrap();
        let mut broker = FakeBroker::new(101, &voters, "127.0.0.1", listener.local_address().port());
        broker.join(default_deadline()).await.unwrap();
        let controller = controllers.remove(&BrokerId(1)).unwrap();
        assert!(!controller.image().broker(broker.id).unwrap().fenced);
        let killed_at = time::now();
        drop(listener);
        broker.disconnect();
        eventually("the broker to be fenced", async || controller.image().broker(broker.id).unwrap().fenced).await;
        let elapsed = killed_at.elapsed();
        assert!(
            elapsed < Duration::from_millis(1_500),
            "fencing must take less than half the session timeout, took {elapsed:?}"
        );
        controller.stop().await;
    });
}

#[test]
fn start_fails_for_locked_directory_wrong_cluster_id_or_non_voter() {
    task::block_on_real(async {
        let dir = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let (voters, mut controllers) = start(1, &dir).await;
        let id = BrokerId(1);
        let second = Controller::start(config(id, &voters), disk_of(id, &dir)).await;
        assert!(matches!(second, Err(ControllerError::Locked { .. })), "{:?}", second.err());
        controllers.remove(&id).unwrap().stop().await;

        let other = ControllerConfig { cluster_id: "other".to_owned(), ..config(id, &voters) };
        let other = Controller::start(other, disk_of(id, &dir)).await;
        assert!(matches!(other, Err(ControllerError::Raft(RaftStartError::Log(_)))), "{:?}", other.err());

        let non_voter = Controller::start(config(BrokerId(9), &voters), disk_of(BrokerId(9), &dir)).await;
        assert!(matches!(non_voter, Err(ControllerError::NotAVoter(BrokerId(9)))));
    });
}
