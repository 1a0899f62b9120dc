//! Calls every function of the Rust library.

use gregor_testkit::{
    ClusterOptions, Kafka, NodeState, Readiness, RequestFault, RequestFilter, Selector, TopicOptions,
};
use rskafka::{
    client::{ClientBuilder, partition::UnknownTopicHandling},
    record::Record,
};
use std::{
    io::Write,
    process::{Child, Command, Stdio},
    sync::atomic::{AtomicU32, Ordering},
    thread,
    time::Duration,
};

/// One of gregor's commands, for what RSKafka lacks: groups and transactions.
struct Client(Child);

impl Client {
    fn start(kafka: &Kafka, arguments: &[&str]) -> Self {
        let mut command = Command::new(std::env::var("GREGOR").unwrap());
        command.args(arguments).envs(kafka.cluster().environment).stdin(Stdio::piped());
        Self(command.spawn().unwrap())
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

async fn produce(kafka: &Kafka, topic: &str, partition: i32) -> bool {
    let client = ClientBuilder::new(kafka.brokers()).client_id("shop & co").build().await.unwrap();
    let partition = client.partition_client(topic, partition, UnknownTopicHandling::Error).await.unwrap();
    let record = Record { key: None, value: None, headers: Default::default(), timestamp: Default::default() };
    partition.produce(vec![record], Default::default()).await.is_ok()
}

fn state(kafka: &Kafka, id: i32) -> NodeState {
    kafka.cluster().nodes.iter().find(|node| node.id == id).unwrap().state
}

#[tokio::test]
async fn request_faults() {
    let kafka = Kafka::acquire();
    let options = TopicOptions { partitions: Some(2), replication_factor: Some(3), configs: &[("retention.ms", "-1")] };
    let topic = kafka.topic_with("orders", options);
    let fault = RequestFault::error("Produce", "INVALID_RECORD").partition(&topic, 0).client_id("shop & co");
    let rejection = kafka.inject(fault.skip(1).always());
    assert!(produce(&kafka, &topic, 0).await && produce(&kafka, &topic, 1).await);
    assert_eq!(rejection.fired(), 0);
    assert!(!produce(&kafka, &topic, 0).await && !produce(&kafka, &topic, 0).await);
    rejection.wait_for(2, Duration::from_secs(60));
    let filter = RequestFilter { api: Some("Produce"), ..Default::default() };
    let last = RequestFilter { topic: Some(&topic), client_id: Some("shop & co"), last: Some(1), ..filter };
    let [request] = kafka.requests(last).try_into().unwrap();
    assert_eq!((&request.topics[&topic], request.fault), (&vec![0], Some(rejection.id())));
    assert_eq!(request.errors, ["INVALID_RECORD"]);
    assert_eq!(rejection.remove(), 2);

    let close = kafka.inject(RequestFault::close("Produce").topic(&topic).after().times(2));
    assert!(produce(&kafka, &topic, 0).await);
    let delay = kafka.inject(RequestFault::delay("Produce", Duration::from_millis(1)));
    assert!(produce(&kafka, &topic, 0).await);
    delay.wait();
    assert_eq!(kafka.inject(RequestFault::drop("Produce")).remove(), 0);

    kafka.reset();
    assert_eq!(close.fired(), 2);
    assert!(kafka.requests(filter).is_empty());
}

#[test]
fn node_faults() {
    let kafka = Kafka::acquire();
    let topic = kafka.topic("orders");
    let leader = kafka.select(Selector::leader_of(&topic, 0));
    assert_eq!(kafka.kill(Selector::leader_of(&topic, 0)), leader);
    assert_eq!(state(&kafka, leader[0]), NodeState::Down);
    kafka.ready(Readiness { topics: &[&topic], ..Default::default() });
    assert_ne!(kafka.select(format!("leader of {topic}-0")), leader);
    assert_eq!(kafka.restart(leader[0]), leader);
    kafka.ready(Readiness { in_sync: true, timeout: Some(Duration::from_secs(60)), ..Default::default() });
    let check = |nodes: Vec<i32>, expected| {
        assert_eq!((nodes, state(&kafka, 2)), (vec![2], expected));
        kafka.heal();
        assert_eq!(state(&kafka, 2), NodeState::Running);
    };
    check(kafka.pause(2), NodeState::Paused);
    check(kafka.isolate(2), NodeState::Isolated);
    check(kafka.client_cut(2), NodeState::CutFromClients);
    assert_eq!(kafka.rolling_restart("1,2"), [1, 2]);
    kafka.kill(3);
    drop(kafka);
    assert_eq!(state(&Kafka::acquire(), 3), NodeState::Running);
}

#[tokio::test]
async fn groups() {
    let kafka = Kafka::acquire();
    let topic = kafka.topic("orders");
    let group = kafka.group("billing/eu");
    assert!(produce(&kafka, &topic, 0).await);
    kafka.inject(RequestFault::delay("OffsetCommit", Duration::from_millis(1)).group(&group));
    let _member = Client::start(&kafka, &["consume", &topic, "--group", &group, "--from-beginning"]);
    kafka.ready(Readiness { topics: &[&topic], groups: &[&group], no_lag: true, ..Default::default() });
    let filter = RequestFilter { api: Some("OffsetCommit"), group: Some(&group), ..Default::default() };
    let commit = &kafka.requests(filter)[0];
    assert_eq!(kafka.select(Selector::group_coordinator(&group)), [commit.node]);
    assert_eq!(kafka.expire_member(&group, &commit.client_id).len(), 1);
    kafka.ready(Readiness { groups: &[&group], members: Some(1), ..Default::default() });
    assert_eq!(kafka.expire(&group).len(), 1);
}

#[test]
fn transactions() {
    let kafka = Kafka::acquire();
    let topic = kafka.topic("orders");
    let id = kafka.group("import");
    let delay = RequestFault::delay("Produce", Duration::from_millis(1)).after();
    let other = kafka.inject(delay.clone().transactional_id("other"));
    let written = kafka.inject(delay.transactional_id(&id));
    let mut producer = Client::start(&kafka, &["produce", &topic, "--transactional-id", &id]);
    writeln!(producer.0.stdin.as_ref().unwrap(), "order").unwrap();
    written.wait();
    assert_eq!(other.remove(), 0);
    let requests = kafka.requests(RequestFilter { transactional_id: Some(&id), ..Default::default() });
    assert_eq!(requests[0].transactional_id.as_ref(), Some(&id));
    assert_eq!(kafka.select(Selector::transaction_coordinator(&id)).len(), 1);
    kafka.abort(&id);
    assert!(!producer.0.wait().unwrap().success());
}

#[test]
fn options() {
    let properties = &[("num.partitions", "7")];
    let options = ClusterOptions {
        nodes: Some(1),
        racks: &["a"],
        properties,
        tls: true,
        sasl: Some("scram"),
        advertised_host: Some("127.0.0.2"),
        advertised_port: None,
    };
    let kafka = Kafka::acquire_with(options);
    assert!(kafka.cluster().environment["ADVERTISED_BOOTSTRAP_SERVERS"].starts_with("127.0.0.2:"));
    let cluster = kafka.cluster();
    assert_eq!(cluster.environment["KAFKA_BOOTSTRAP_SERVERS"], kafka.bootstrap_servers());
    assert!(kafka.schema_registry_url().starts_with("http://gregor:"));
    assert!(cluster.client_properties.is_some() && cluster.librdkafka_properties.is_some());
    assert_eq!(kafka.select(Selector::leader_of(&kafka.topic("orders"), 6)), kafka.select("rack a"));
    assert_eq!(vec![kafka.add_broker(Some("b"))], kafka.select("rack b"));
}

#[test]
fn threads_take_turns() {
    let holders = AtomicU32::new(0);
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                let kafka = Kafka::acquire();
                assert_eq!(holders.fetch_add(1, Ordering::SeqCst), 0);
                kafka.topic("orders");
                holders.fetch_sub(1, Ordering::SeqCst);
            });
        }
    });
}

#[test]
#[should_panic = "this test already holds the cluster"]
fn second_acquisition_fails() {
    let _both = (Kafka::acquire(), Kafka::acquire());
}
