//! The proxy between a client and a node that the test plays by hand.

use super::*;
use crate::{FailureKind, LocalSecurity, SecurityFlags, ports::Reservation};
use bytes::{Bytes, BytesMut};
use protocol::{
    api::Plane,
    error_code::ErrorCode,
    frame::{FrameReader, decode_body, decode_response, encode_request, encode_response, parse_request_head},
    messages::{
        DescribeConfigsRequest, DescribeConfigsResponse, FetchRequest, FetchResponse, HeartbeatRequest,
        HeartbeatResponse, MetadataRequest, MetadataResponse, ProduceRequest, ProduceResponse, Request,
        ShareFetchRequest, ShareFetchResponse,
        describe_configs_response::DescribeConfigsResult,
        fetch_request::{FetchPartition, FetchTopic},
        fetch_response::{FetchableTopicResponse, PartitionData},
        metadata_request::MetadataRequestTopic,
        metadata_response::{MetadataResponseBroker, MetadataResponseTopic},
        produce_request::{PartitionProduceData, TopicProduceData},
        produce_response::{PartitionProduceResponse, TopicProduceResponse},
        share_fetch_request, topic_name,
    },
};
use runtime::{
    sync::{ShutdownTrigger, shutdown},
    task::block_on_real,
};
use serde_json::{Value, json};

const NODE: i32 = 1;
const SOON: Duration = Duration::from_secs(30);
const BRIEFLY: Duration = Duration::from_millis(50);
const NOT_LEADER: i16 = ErrorCode::NotLeaderOrFollower.code();

struct Fixture {
    proxy: Arc<Proxy>,
    node: LocalNode,
    /// The node's listeners for clients and for other nodes.
    listeners: Vec<Listener>,
    _guards: (Reservation, ShutdownTrigger),
}

/// One end of a connection.
struct End(Stream, BytesMut);

impl Fixture {
    async fn new() -> Self {
        let ports = Reservation::any().unwrap();
        let (stop, stopping) = shutdown();
        let kafka_port = ports.first;
        let replication_port = ports.first + 1;
        let node = LocalNode {
            id: NODE,
            kafka_port,
            replication_port,
            external_port: Some(ports.first + 2),
            behind: 4,
            ..LocalNode::default()
        };
        let proxy = Proxy::new(
            LocalSecurity::new(SecurityFlags::default(), "".as_ref()).encryption(Vec::new()).unwrap(),
            Some(ExternalListener::new("gateway", None, Some(Ipv4Addr::LOCALHOST.into())).unwrap()),
            stopping,
        );
        proxy.listen(&node).await.unwrap();
        let mut listeners = Vec::new();
        for port in node.listening_ports() {
            listeners.push(Listener::bind(&format!("127.0.0.1:{port}")).await.unwrap());
        }
        Self { proxy, node, listeners, _guards: (ports, stop) }
    }

    /// Returns the peer's end and the node's end of a new connection to one of the listeners. None may have closed
    /// before, because the proxy then probes the listeners.
    async fn connect(&self, listener: usize) -> (End, End) {
        let peer = Stream::connect(&self.address(listener)).await.unwrap();
        (End(peer, BytesMut::new()), End(self.listeners[listener].accept().await.unwrap().0, BytesMut::new()))
    }

    fn address(&self, listener: usize) -> String {
        format!("127.0.0.1:{}", self.node.advertised_ports().nth(listener).unwrap())
    }

    fn add(&self, fault: Value) {
        self.proxy.faults.add(serde_json::from_value(fault).unwrap()).unwrap();
    }
}

impl End {
    async fn request<R: Request>(&mut self, client_id: &str, version: i16, request: &R) {
        self.0.send(&encode_request(7, Some(client_id), version, request).unwrap(), &[]).await.unwrap();
    }

    async fn respond<R: Request>(&mut self, version: i16, response: &R::Response) {
        self.0.send(&encode_response(7, version, response).unwrap(), &[]).await.unwrap();
    }

    /// Returns `None` at the end of the connection.
    async fn frame(&mut self) -> Option<Bytes> {
        loop {
            if let Some(frame) = FrameReader::new(usize::MAX).next(&mut self.1).unwrap() {
                return Some(frame);
            }
            time::timeout(SOON, self.0.read(&mut self.1)).await.unwrap().ok().filter(|count| *count > 0)?;
        }
    }

    async fn is_silent(&mut self) -> bool {
        time::timeout(BRIEFLY, self.frame()).await.is_err()
    }

    async fn received<R: Request>(&mut self) -> R {
        decode_body(&parse_request_head(self.frame().await.unwrap(), Plane::Client).unwrap()).unwrap()
    }

    async fn response<R: Request>(&mut self, version: i16) -> R::Response {
        decode_response::<R>(version, self.frame().await.unwrap()).unwrap()
    }
}

fn produce(partitions: &[i32]) -> ProduceRequest {
    let partition = |index: &i32| PartitionProduceData::default().with_index(*index).with_records(Some("x".into()));
    let topic = TopicProduceData::default().with_name(topic_name("orders"));
    let topic = topic.with_partition_data(partitions.iter().map(partition).collect());
    ProduceRequest::default().with_acks(-1).with_topic_data(vec![topic])
}

fn produced(index: i32, error_code: i16) -> ProduceResponse {
    let partition = PartitionProduceResponse::default().with_index(index).with_error_code(error_code);
    let topic = TopicProduceResponse::default().with_name(topic_name("orders"));
    ProduceResponse::default().with_responses(vec![topic.with_partition_responses(vec![partition.with_base_offset(5)])])
}

/// Returns the index, the error code and the offset of each partition.
fn results(response: &ProduceResponse) -> Vec<(i32, i16, i64)> {
    assert_eq!(response.responses.len(), 1);
    response.responses[0].partition_responses.iter().map(|it| (it.index, it.error_code, it.base_offset)).collect()
}

#[test]
fn only_external_client_gets_external_address_and_faults_strike_it() {
    block_on_real(async {
        let fixture = Fixture::new().await;
        let local = fixture.node.kafka_port;
        let port = fixture.node.external_port.unwrap();
        let naming = |host: &'static str, port: u16| {
            let broker = MetadataResponseBroker::default().with_node_id(NODE.into()).with_host(host.into());
            MetadataResponse::default().with_brokers(vec![broker.with_port(port.into())])
        };
        let mut open = Vec::new();
        for (host, port) in [("localhost", local), ("gateway", port)] {
            let mut client = End(Stream::connect(&format!("127.0.0.1:{port}")).await.unwrap(), BytesMut::new());
            let mut node = End(fixture.listeners[0].accept().await.unwrap().0, BytesMut::new());
            client.request("shop", 12, &MetadataRequest::default()).await;
            node.received::<MetadataRequest>().await;
            node.respond::<MetadataRequest>(12, &naming("localhost", local)).await;
            assert_eq!(client.response::<MetadataRequest>(12).await, naming(host, port));
            open.push((client, node));
        }
        fixture.add(json!({"api": "Produce", "action": "close"}));
        let (external, _) = &mut open[1];
        external.request("shop", 9, &produce(&[0])).await;
        assert_eq!(external.frame().await, None);
    });
}

#[test]
fn error_withholds_only_selected_partition_and_keeps_responses_in_order() {
    block_on_real(async {
        let fixture = Fixture::new().await;
        let (mut client, mut node) = fixture.connect(0).await;
        for version in [3, 9, 12] {
            let error = "NOT_LEADER_OR_FOLLOWER";
            fixture.add(json!({"api": "Produce", "topic": "orders", "partition": 0, "error": error, "times": 2}));
            for partitions in [&[0, 1][..], &[0], &[0]] {
                client.request("app", version, &produce(partitions)).await;
            }
            assert_eq!(node.received::<ProduceRequest>().await, produce(&[1]));
            assert_eq!(node.received::<ProduceRequest>().await, produce(&[0]));
            for index in [1, 0] {
                node.respond::<ProduceRequest>(version, &produced(index, 0)).await;
            }
            for expected in [&[(1, 0, 5), (0, NOT_LEADER, -1)][..], &[(0, NOT_LEADER, -1)], &[(0, 0, 5)]] {
                assert_eq!(results(&client.response::<ProduceRequest>(version).await), expected);
            }
        }
    });
}

#[test]
fn dropped_response_spares_failed_request_and_silences_connection_until_heal() {
    block_on_real(async {
        let fixture = Fixture::new().await;
        let (mut client, mut node) = fixture.connect(0).await;
        fixture.add(json!({"api": "Produce", "action": "drop", "when": "after"}));
        for code in [NOT_LEADER, 0, 0] {
            client.request("app", 9, &produce(&[0])).await;
            node.received::<ProduceRequest>().await;
            node.respond::<ProduceRequest>(9, &produced(0, code)).await;
        }
        assert_eq!(results(&client.response::<ProduceRequest>(9).await), [(0, NOT_LEADER, 5)]);
        while fixture.proxy.faults.list()[0].fired == 0 {
            assert!(client.is_silent().await);
        }
        assert!(client.is_silent().await);
        fixture.proxy.faults.deactivate();
        assert_eq!(client.frame().await, None);
    });
}

#[test]
fn fault_skips_other_clients_and_supervisor() {
    block_on_real(async {
        let fixture = Fixture::new().await;
        fixture.add(json!({"api": "Heartbeat", "action": "close", "client_id": "other"}));
        fixture.add(json!({"api": "Heartbeat", "error": "REBALANCE_IN_PROGRESS", "skip": 1}));
        let (mut client, mut node) = fixture.connect(0).await;
        for (client_id, code) in [(crate::CLIENT_ID, 0), ("app", 0), ("app", 27), ("app", 0)] {
            client.request(client_id, 4, &HeartbeatRequest::default()).await;
            if code == 0 {
                node.received::<HeartbeatRequest>().await;
                node.respond::<HeartbeatRequest>(4, &HeartbeatResponse::default()).await;
            }
            assert_eq!(client.response::<HeartbeatRequest>(4).await.error_code, code);
        }
        assert_eq!(Vec::from_iter(fixture.proxy.faults.list().iter().map(|fault| fault.fired)), [0, 1]);
        let recorded = fixture.proxy.log.all();
        assert_eq!(Vec::from_iter(recorded.iter().map(|it| it.fault.get().copied())), [None, Some(2), None]);
    });
}

#[test]
fn fetch_by_topic_id_gets_error_instead_of_records_and_no_session() {
    block_on_real(async {
        let fixture = Fixture::new().await;
        let id = runtime::rand::uuid();
        let (mut client, mut node) = fixture.connect(0).await;
        client.request("app", 12, &MetadataRequest::default()).await;
        node.received::<MetadataRequest>().await;
        let topic = MetadataResponseTopic::default().with_name(Some(topic_name("orders"))).with_topic_id(id);
        node.respond::<MetadataRequest>(12, &MetadataResponse::default().with_topics(vec![topic])).await;
        client.frame().await;

        fixture.add(json!({"api": "Fetch", "topic": "orders", "partition": 1, "error": "NOT_LEADER_OR_FOLLOWER"}));
        let wanted = [0, 1].map(|index| FetchPartition::default().with_partition(index));
        let topics = vec![FetchTopic::default().with_topic_id(id).with_partitions(wanted.into())];
        client.request("app", 16, &FetchRequest::default().with_session_epoch(0).with_topics(topics)).await;
        assert_eq!(node.received::<FetchRequest>().await.session_epoch, -1);
        let read = [0, 1].map(|it| PartitionData::default().with_partition_index(it).with_records(Some("x".into())));
        let topics = vec![FetchableTopicResponse::default().with_topic_id(id).with_partitions(read.into())];
        node.respond::<FetchRequest>(16, &FetchResponse::default().with_responses(topics)).await;
        let response = client.response::<FetchRequest>(16).await;
        let partitions = response.responses[0].partitions.iter();
        let got: Vec<_> = partitions.map(|it| (it.partition_index, it.error_code, it.records.clone())).collect();
        assert_eq!(got, [(0, 0, Some("x".into())), (1, NOT_LEADER, Some("".into()))]);
    });
}

#[test]
fn share_fetch_error_takes_unnamed_partition_out_of_session_for_one_request() {
    block_on_real(async {
        let fixture = Fixture::new().await;
        let id = runtime::rand::uuid();
        let (mut client, mut node) = fixture.connect(0).await;
        client.request("app", 12, &MetadataRequest::default()).await;
        node.received::<MetadataRequest>().await;
        let topic = MetadataResponseTopic::default().with_name(Some(topic_name("orders"))).with_topic_id(id);
        node.respond::<MetadataRequest>(12, &MetadataResponse::default().with_topics(vec![topic])).await;
        client.frame().await;

        fixture.add(json!({"api": "ShareFetch", "topic": "orders", "error": "NOT_LEADER_OR_FOLLOWER", "skip": 1}));
        let topic = share_fetch_request::FetchTopic::default().with_topic_id(id);
        let all = vec![topic.with_partitions(vec![share_fetch_request::FetchPartition::default()])];
        for (epoch, named, fails) in [(0, all.clone(), false), (1, vec![], true), (2, vec![], false)] {
            let request = ShareFetchRequest::default().with_share_session_epoch(epoch).with_topics(named);
            client.request("app", 1, &request).await;
            let received = node.received::<ShareFetchRequest>().await;
            assert_eq!(received.topics, if fails { vec![] } else { all.clone() });
            assert_eq!(received.forgotten_topics_data.len(), usize::from(fails));
            node.respond::<ShareFetchRequest>(1, &ShareFetchResponse::default()).await;
            let response = client.response::<ShareFetchRequest>(1).await;
            let partition = response.responses.first().map(|topic| &topic.partitions[0]);
            let codes = partition.map(|it| [it.error_code, it.acknowledge_error_code]);
            assert_eq!((response.error_code, codes), (0, fails.then_some([NOT_LEADER; 2])));
        }
    });
}

#[test]
fn metadata_error_waits_for_request_with_topic_and_keeps_broker_from_creating_it() {
    block_on_real(async {
        let fixture = Fixture::new().await;
        let (mut client, mut node) = fixture.connect(0).await;
        fixture.add(json!({"api": "Metadata", "error": "TOPIC_AUTHORIZATION_FAILED"}));
        let ghost = MetadataRequestTopic::default().with_name(Some(topic_name("ghost")));
        for (topics, codes) in [(vec![], vec![]), (vec![ghost], vec![29])] {
            client.request("app", 12, &MetadataRequest::default().with_topics(Some(topics))).await;
            assert_eq!(node.received::<MetadataRequest>().await.topics, Some(Vec::new()));
            node.respond::<MetadataRequest>(12, &MetadataResponse::default()).await;
            let response = client.response::<MetadataRequest>(12).await;
            assert_eq!(Vec::from_iter(response.topics.iter().map(|topic| topic.error_code)), codes);
        }
    });
}

#[test]
fn fault_after_write_ignores_error_of_other_partition_and_acks_0_keeps_rest() {
    block_on_real(async {
        let fixture = Fixture::new().await;
        let (mut client, mut node) = fixture.connect(0).await;
        fixture.add(json!({"api": "Produce", "topic": "orders", "partition": 0, "action": "close", "when": "after"}));
        client.request("app", 9, &produce(&[0, 1])).await;
        node.received::<ProduceRequest>().await;
        let mut response = produced(0, 0);
        response.responses.extend(produced(1, NOT_LEADER).responses);
        node.respond::<ProduceRequest>(9, &response).await;
        assert_eq!(client.frame().await, None);

        let fixture = Fixture::new().await;
        let (mut client, mut node) = fixture.connect(0).await;
        fixture.add(json!({"api": "Produce", "topic": "orders", "partition": 0, "error": "CORRUPT_MESSAGE"}));
        client.request("app", 9, &produce(&[0, 1]).with_acks(0)).await;
        assert_eq!(node.received::<ProduceRequest>().await, produce(&[1]).with_acks(0));
        assert_eq!(client.frame().await, None);
    });
}

#[test]
fn error_keeps_key_of_result() {
    block_on_real(async {
        let fixture = Fixture::new().await;
        let (mut client, mut node) = fixture.connect(0).await;
        fixture.add(json!({"api": "DescribeConfigs", "error": "TOPIC_AUTHORIZATION_FAILED"}));
        client.request("app", 4, &DescribeConfigsRequest::default()).await;
        node.frame().await;
        let result = DescribeConfigsResult::default().with_resource_type(2).with_resource_name("orders".into());
        node.respond::<DescribeConfigsRequest>(4, &DescribeConfigsResponse::default().with_results(vec![result])).await;
        let got = client.response::<DescribeConfigsRequest>(4).await.results.remove(0);
        assert_eq!((got.error_code, got.resource_type, got.resource_name.as_str()), (29, 2, "orders"));
    });
}

#[test]
fn fault_is_rejected_with_its_field_when_it_cannot_work() {
    for (fault, field) in [
        (json!({"api": "BrokerHeartbeat", "action": "drop"}), "api"),
        (json!({"api": "Produce"}), "error"),
        (json!({"api": "Produce", "error": "NONE"}), "error"),
        (json!({"api": "Produce", "error": "CORRUPT_MESSAGE", "action": "drop"}), "action"),
        (json!({"api": "Produce", "action": "delay"}), "ms"),
        (json!({"api": "Produce", "action": "drop", "ms": 5}), "ms"),
        (json!({"api": "Produce", "action": "drop", "times": 0}), "times"),
        (json!({"api": "Produce", "action": "drop", "partition": 0}), "partition"),
        (json!({"api": "Produce", "action": "drop", "group": "g"}), "group"),
        (json!({"api": "JoinGroup", "action": "drop", "topic": "t"}), "topic"),
        (json!({"api": "CreateAcls", "error": "NOT_CONTROLLER"}), "when"),
    ] {
        let error = RequestFaults::default().add(serde_json::from_value(fault.clone()).unwrap()).unwrap_err();
        assert_eq!(error.kind, FailureKind::Invalid(field.into()), "{fault}");
    }
}

#[test]
fn blocked_link_holds_bytes_of_its_sender_until_every_block_is_removed() {
    block_on_real(async {
        let fixture = Fixture::new().await;
        let links = [(2, NODE); 2];
        fixture.proxy.network.add(&links, LinkFault::Block);
        let (mut blocked, mut held) = fixture.connect(1).await;
        let (mut other, mut passed) = fixture.connect(1).await;
        blocked.request("broker-2-fetcher", 4, &HeartbeatRequest::default()).await;
        other.request("broker-3-fetcher", 4, &HeartbeatRequest::default()).await;
        assert!(passed.frame().await.is_some());
        for link in links {
            assert!(held.is_silent().await);
            fixture.proxy.network.remove(&[link], LinkFault::Block);
        }
        assert!(held.frame().await.is_some());

        fixture.proxy.network.add(&[(NODE, 2)], LinkFault::Block);
        drop(held);
        assert!(blocked.is_silent().await, "the end of a connection does not cross either");
        fixture.proxy.network.clear();
        assert_eq!(blocked.frame().await, None);
    });
}

#[test]
fn all_ports_refuse_by_the_time_that_peer_loses_its_connection() {
    block_on_real(async {
        let mut fixture = Fixture::new().await;
        let (mut peer, node) = fixture.connect(1).await;
        fixture.listeners.clear();
        drop(node);
        assert_eq!(peer.frame().await, None);
        for listener in [0, 1] {
            assert!(Stream::connect(&fixture.address(listener)).await.is_err());
        }
    });
}
