//! Tests that one client's deadline ends only its own wait for the controller. Durations are in virtual time.

use super::{QuorumCluster, THREE};
use crate::support::{Cluster, metadata, run};
use futures_util::{future::join_all, join};
use protocol::{
    error_code::ErrorCode,
    messages::{
        CreateTopicsRequest, InitProducerIdRequest, MetadataRequest, Request, create_topics_request::CreatableTopic,
        metadata_request::MetadataRequestTopic, topic_name,
    },
};
use runtime::{
    simulation::{self, disk::DiskFaults, net},
    time,
};
use std::time::Duration;

const CONTROLLER: i32 = 101;
const SECOND: Duration = Duration::from_secs(1);

/// Starts one controller and one broker, whose session outlasts the pauses of these tests.
async fn single_controller() -> QuorumCluster {
    QuorumCluster::start(&[CONTROLLER], &[("broker.session.timeout.ms", "30000")]).await
}

fn creation(name: &str, timeout_ms: i32) -> CreateTopicsRequest {
    let topic = CreatableTopic::default().with_name(topic_name(name)).with_num_partitions(1).with_replication_factor(1);
    CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(timeout_ms)
}

/// Sends a request as a new client, after a delay.
async fn call_after<R: Request>(delay: Duration, request: &R) -> R::Response {
    time::sleep(delay).await;
    let connection = Cluster::connect(1).await;
    connection.call(request).await.unwrap()
}

async fn create(name: &str, timeout_ms: i32) -> ErrorCode {
    let response = call_after(Duration::ZERO, &creation(name, timeout_ms)).await;
    ErrorCode::from_wire(response.topics[0].error_code)
}

async fn create_automatically(delay: Duration, name: &str) -> ErrorCode {
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(name)));
    let request = MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(true);
    ErrorCode::from_wire(call_after(delay, &request).await.topics[0].error_code)
}

/// Checks that the controller serves again, and has not created the topic before.
async fn assert_never_created(name: &str) {
    assert_eq!(create("later", 20_000).await, ErrorCode::None);
    let response = metadata(&Cluster::connect(1).await, &[name]).await;
    assert_eq!(ErrorCode::from_wire(response.topics[0].error_code), ErrorCode::UnknownTopicOrPartition);
}

#[test]
fn request_outlasts_pause_of_controller_when_others_time_out() {
    run(1, || async {
        let mut cluster = single_controller().await;
        let controller = cluster.node(CONTROLLER).0;
        simulation::pause(controller);
        let others = async {
            assert_eq!(create_automatically(Duration::ZERO, "automatic").await, ErrorCode::UnknownTopicOrPartition);
            time::sleep(SECOND).await;
            // By now the connection has had its own timeout, so the link looks for a controller first.
            assert_eq!(create("unsent", 1_000).await, ErrorCode::RequestTimedOut);
            time::sleep(3 * SECOND).await;
            simulation::resume(controller);
        };
        let (patient, impatient, ()) = join!(create("patient", 60_000), create("impatient", 1_000), others);
        assert_eq!((patient, impatient), (ErrorCode::None, ErrorCode::RequestTimedOut));
        assert_never_created("unsent").await;
    });
}

#[test]
fn request_fails_before_its_timeout_when_another_controller_becomes_active() {
    run(2, || async {
        let mut cluster = QuorumCluster::start(THREE, &[]).await;
        let active = cluster.controllers.lock().unwrap()[&CONTROLLER].upgrade().unwrap().leader().unwrap();
        simulation::pause(cluster.node(active.0).0);
        let paused_at = time::now();

        // The second request makes the link abandon the connection on which the first one waits.
        let others = async {
            assert_eq!(create("impatient", 1_000).await, ErrorCode::RequestTimedOut);
            time::sleep(Duration::from_millis(100)).await;
            create("next", 20_000).await
        };
        let (patient, next) = join!(create("patient", 60_000), others);
        assert_eq!((patient, next), (ErrorCode::RequestTimedOut, ErrorCode::None));
        assert!(paused_at.elapsed() < 15 * SECOND, "{:?}", paused_at.elapsed());
    });
}

#[test]
fn request_is_not_sent_when_client_disconnects_before_controller_is_found() {
    run(3, || async {
        let mut cluster = single_controller().await;
        cluster.kill(&[CONTROLLER]);
        time::sleep(SECOND).await;

        let connection = Cluster::connect(1).await;
        connection.call_with_timeout(&creation("unwanted", 60_000), SECOND).await.unwrap_err();
        connection.close();
        time::sleep(SECOND).await;

        cluster.restart(&[CONTROLLER]);
        assert_never_created("unwanted").await;
    });
}

#[test]
fn automatic_creation_serves_second_client_when_first_has_timed_out() {
    run(4, || async {
        let mut cluster = single_controller().await;
        let disk = cluster.node(CONTROLLER).1.clone();
        disk.set_faults(DiskFaults { stalled_sync: true, ..DiskFaults::default() });
        let stall = async {
            time::sleep(Duration::from_millis(1_800)).await;
            disk.set_faults(DiskFaults::default());
        };

        // The commit of another topic keeps the automatic creation in the controller's queue.
        let (other, first, second, ()) = join!(
            create("other", 20_000),
            create_automatically(Duration::from_millis(100), "wanted"),
            create_automatically(Duration::from_millis(1_400), "wanted"),
            stall,
        );
        assert_eq!((other, first, second), (ErrorCode::None, ErrorCode::UnknownTopicOrPartition, ErrorCode::None));
    });
}

/// Sends `request` from one client after another, at intervals that are shorter than the round trip to the controller,
/// which is paused for the first half of the time. Returns the last response.
async fn last_response_of_crowd<R: Request>(request: &R) -> R::Response {
    const INTERVAL: Duration = Duration::from_millis(100);
    const CLIENTS: u32 = 140;

    let mut cluster = single_controller().await;
    let broker = cluster.node(1).0;
    let controller = cluster.node(CONTROLLER).0;
    let slow = net::LinkConfig { delay: net::LinkDelay::Constant(INTERVAL), ..net::LinkConfig::default() };
    net::set_link(broker, controller, slow);
    net::set_link(controller, broker, slow);

    let pause = async {
        simulation::pause(controller);
        time::sleep(INTERVAL * CLIENTS / 2).await;
        simulation::resume(controller);
    };
    let clients = (0..CLIENTS).map(|number| call_after(INTERVAL * number, request));
    let ((), mut responses) = join!(pause, join_all(clients));
    responses.pop().unwrap()
}

#[test]
fn discovery_completes_when_its_callers_time_out_one_after_another() {
    run(5, || async {
        let response = last_response_of_crowd(&creation("wanted", 2_000).with_validate_only(true)).await;
        assert_eq!(ErrorCode::from_wire(response.topics[0].error_code), ErrorCode::None);
    });
}

#[test]
fn producer_ids_are_allocated_when_their_callers_time_out_one_after_another() {
    run(6, || async {
        let response = last_response_of_crowd(&InitProducerIdRequest::default().with_transactional_id(None)).await;
        assert_eq!(ErrorCode::from_wire(response.error_code), ErrorCode::None);
    });
}
