//! Tests of the data path: Produce, Fetch, ListOffsets and idempotent producers.

use crate::support::{
    Cluster, RawConnection, batch, batch_of, connect_to_leader, create_topic, eventually, leader, list_offset,
    metadata, produce, produce_request, run,
};
use protocol::{
    compression::Compression,
    error_code::ErrorCode,
    ids::{ProducerEpoch, ProducerId, Sequence, TopicId},
    messages::{
        FetchRequest, FetchResponse, InitProducerIdRequest, OffsetForLeaderEpochRequest, StrBytes, TransactionalId,
        fetch_request::{FetchPartition, FetchTopic, ReplicaState},
        offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic},
        produce_request::{PartitionProduceData, TopicProduceData},
        topic_name,
    },
    record_batch::{BatchHeader, check_crc, records},
};
use runtime::{task, time};
use std::time::Duration;

/// Builds a fetch of partition 0 with both the topic name and id, so that it is valid in every version.
pub(crate) fn fetch_request(
    topic: &str,
    topic_id: TopicId,
    offset: i64,
    min_bytes: i32,
    max_wait_ms: i32,
) -> FetchRequest {
    let partition =
        FetchPartition::default().with_partition(0).with_fetch_offset(offset).with_partition_max_bytes(1 << 20);
    let topic =
        FetchTopic::default().with_topic(topic_name(topic)).with_topic_id(topic_id.0).with_partitions(vec![partition]);
    FetchRequest::default()
        .with_max_wait_ms(max_wait_ms)
        .with_min_bytes(min_bytes)
        .with_max_bytes(1 << 20)
        .with_session_epoch(-1)
        .with_topics(vec![topic])
}

/// Returns the record values of a single-partition fetch response.
pub(crate) fn values(response: &FetchResponse) -> Vec<String> {
    let data = &response.responses[0].partitions[0];
    assert_eq!(ErrorCode::from_wire(data.error_code), ErrorCode::None);
    let mut bytes = data.records.clone().unwrap_or_default();
    let mut values = Vec::new();
    while !bytes.is_empty() {
        let header = protocol::record_batch::BatchHeader::parse(&bytes).unwrap();
        let batch = bytes.split_to(header.size());
        for record in records(&batch, 1 << 20).unwrap() {
            values.push(String::from_utf8(record.value.unwrap().to_vec()).unwrap());
        }
    }
    values
}

#[test]
fn produce_and_fetch_round_trip_in_every_version() {
    run(1, || async {
        let cluster = Cluster::start(3);
        let connection = cluster.connect_when_ready().await;
        let id = create_topic(&connection, "orders", 1, 3, &[]).await;
        let connection = connect_to_leader(&connection, "orders").await;
        let mut written = Vec::new();
        for version in 3..=13 {
            let value = format!("version {version}");
            let data = PartitionProduceData::default().with_index(0).with_records(Some(batch(&[&value])));
            let topic = TopicProduceData::default()
                .with_name(topic_name("orders"))
                .with_topic_id(id.0)
                .with_partition_data(vec![data]);
            let acks = if version % 2 == 0 { 1 } else { -1 };
            let request = protocol::messages::ProduceRequest::default()
                .with_acks(acks)
                .with_timeout_ms(10_000)
                .with_topic_data(vec![topic]);
            let response = connection.call_at(version, &request).await.unwrap();
            let response = &response.responses[0].partition_responses[0];
            assert_eq!((response.error_code, response.base_offset), (0, written.len() as i64), "version {version}");
            written.push(value);
        }
        eventually("the high watermark", async || {
            list_offset(&connection, "orders", -1, 10).await == (0, written.len() as i64)
        })
        .await;
        for version in 4..=18 {
            let response = connection.call_at(version, &fetch_request("orders", id, 0, 1, 1_000)).await.unwrap();
            assert_eq!(values(&response), written, "version {version}");
            let response = connection.call_at(version, &fetch_request("orders", id, 9, 1, 1_000)).await.unwrap();
            assert_eq!(values(&response), written[9..], "version {version}");
        }
        for version in 1..=10 {
            assert_eq!(list_offset(&connection, "orders", -2, version).await, (0, 0));
            assert_eq!(list_offset(&connection, "orders", -1, version).await, (0, 11));
        }
    });
}

#[test]
fn delayed_fetch_completes_on_append_or_after_max_wait() {
    run(2, || async {
        let cluster = Cluster::start(1);
        let connection = cluster.connect_when_ready().await;
        let id = create_topic(&connection, "orders", 1, 1, &[]).await;
        connect_to_leader(&connection, "orders").await;
        let started = time::now();
        let empty = connection.call_at(13, &fetch_request("orders", id, 0, 1, 300)).await.unwrap();
        assert_eq!(values(&empty), [""; 0]);
        assert!(time::now() - started >= Duration::from_millis(300));

        let other = Cluster::connect(1).await;
        let request = fetch_request("orders", id, 0, 1, 20_000);
        let waiting = task::spawn("fetch", async move { (other.call_at(13, &request).await.unwrap(), time::now()) });
        time::sleep(Duration::from_millis(500)).await;
        let written = time::now();
        produce(&connection, "orders", 0, batch(&["at last"]), 1).await;
        let (response, at) = waiting.await.unwrap();
        assert_eq!(values(&response), ["at last"]);
        assert!(at - written < Duration::from_millis(100), "an append wakes the fetch: {:?}", at - written);

        let started = time::now();
        let response = connection.call_at(13, &fetch_request("orders", id, 0, 10_000, 300)).await.unwrap();
        assert_eq!(values(&response), ["at last"], "the fetch returns less than min_bytes after the timeout");
        assert!(time::now() - started >= Duration::from_millis(300));
    });
}

#[test]
fn invalid_produce_returns_error_code_and_appends_nothing() {
    run(3, || async {
        let cluster = Cluster::start_with(3, &[("auto.create.topics.enable", "false")]);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 1, &[("max.message.bytes", "200")]).await;
        create_topic(&connection, "keyed", 1, 1, &[("cleanup.policy", "compact")]).await;
        let connection = connect_to_leader(&connection, "orders").await;
        let mut torn = batch(&["torn"]).to_vec();
        *torn.last_mut().unwrap() ^= 1;
        let large = "x".repeat(300);
        let cases = [
            ("acks", batch(&["a"]), 2, ErrorCode::InvalidRequiredAcks),
            ("crc", torn.into(), 1, ErrorCode::CorruptMessage),
            ("size", batch(&[&large]), 1, ErrorCode::MessageTooLarge),
            ("nothing", bytes::Bytes::new(), 1, ErrorCode::InvalidRecord),
            (
                "a nonzero first sequence",
                batch_of(&["a"], ProducerId(999_999), ProducerEpoch(0), Sequence(17)),
                1,
                ErrorCode::OutOfOrderSequenceNumber,
            ),
        ];
        for (what, records, acks, expected) in cases {
            let response = produce(&connection, "orders", 0, records, acks).await;
            assert_eq!((ErrorCode::from_wire(response.error_code), response.base_offset), (expected, -1), "{what}");
        }
        let unknown = produce(&connection, "none", 0, batch(&["a"]), 1).await;
        assert_eq!(ErrorCode::from_wire(unknown.error_code), ErrorCode::UnknownTopicOrPartition);
        let unknown = produce(&connection, "orders", 5, batch(&["a"]), 1).await;
        assert_eq!(ErrorCode::from_wire(unknown.error_code), ErrorCode::UnknownTopicOrPartition);
        assert_eq!(list_offset(&connection, "orders", -1, 7).await, (0, 0));

        let keyed = connect_to_leader(&connection, "keyed").await;
        let response = produce(&keyed, "keyed", 0, batch(&["no key", "none either"]), 1).await;
        assert_eq!(ErrorCode::from_wire(response.error_code), ErrorCode::InvalidRecord);
        assert_eq!(Vec::from_iter(response.record_errors.iter().map(|error| error.batch_index)), [0, 1]);

        // The second batch would take the response beyond the records that it may name.
        let mut request = produce_request("keyed", 0, batch(&vec![""; 60_000]), 1);
        let first = request.topic_data[0].partition_data[0].clone();
        request.topic_data[0].partition_data.push(first);
        let response = keyed.call_at(9, &request).await.unwrap();
        let results = response.responses[0].partition_responses.iter();
        let named = results.map(|result| (ErrorCode::from_wire(result.error_code), result.record_errors.len()));
        assert_eq!(Vec::from_iter(named), [(ErrorCode::InvalidRecord, 60_000), (ErrorCode::InvalidRecord, 0)]);
    });
}

#[test]
fn non_leader_returns_current_leader_and_its_endpoint() {
    run(4, || async {
        let cluster = Cluster::start(3);
        let connection = cluster.connect_when_ready().await;
        let id = create_topic(&connection, "orders", 1, 1, &[]).await;
        connect_to_leader(&connection, "orders").await;
        let at = leader(&connection, "orders", 0).await;
        let other = Cluster::connect(at % 3 + 1).await;
        eventually("the topic on another broker", async || leader(&other, "orders", 0).await == at).await;
        let request = produce_request("orders", 0, batch(&["a"]), 1);
        let response = other.call_at(12, &request).await.unwrap();
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!(ErrorCode::from_wire(partition.error_code), ErrorCode::NotLeaderOrFollower);
        assert_eq!(partition.current_leader.leader_id.0, at);
        let endpoint = &response.node_endpoints[0];
        assert_eq!((endpoint.node_id.0, endpoint.port), (at, 9092));
        let response = other.call_at(16, &fetch_request("orders", id, 0, 1, 100)).await.unwrap();
        let partition = &response.responses[0].partitions[0];
        assert_eq!(ErrorCode::from_wire(partition.error_code), ErrorCode::NotLeaderOrFollower);
        assert_eq!((partition.current_leader.leader_id.0, response.node_endpoints[0].node_id.0), (at, at));
    });
}

#[test]
fn acks_zero_produce_gets_no_response_and_closes_connection_on_error() {
    run(5, || async {
        let cluster = Cluster::start(1);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 1, &[]).await;
        connect_to_leader(&connection, "orders").await;
        let mut raw = RawConnection::connect(&Cluster::address(1)).await;
        raw.send_request(1, 9, &produce_request("orders", 0, batch(&["a"]), 0)).await;
        raw.send_request(2, 9, &produce_request("orders", 0, batch(&["b"]), 1)).await;
        let response = protocol::frame::response_correlation_id(&raw.next().await.unwrap()).unwrap();
        assert_eq!(response, 2, "the acks=0 request gets no response");
        raw.send_request(3, 9, &produce_request("none", 0, batch(&["c"]), 0)).await;
        assert_eq!(raw.next().await, None);
        assert_eq!(list_offset(&connection, "orders", -1, 7).await, (0, 2));
    });
}

#[test]
fn idempotent_producer_writes_each_batch_once() {
    run(6, || async {
        let cluster = Cluster::start(3);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 3, &[]).await;
        let connection = connect_to_leader(&connection, "orders").await;
        let mut ids = Vec::new();
        for node in [1, 2, 3, 1] {
            let request = InitProducerIdRequest::default().with_transactional_id(None).with_transaction_timeout_ms(0);
            let response = Cluster::connect(node).await.call(&request).await.unwrap();
            assert_eq!((response.error_code, response.producer_epoch), (0, 0));
            ids.push(response.producer_id.0);
        }
        let mut unique = ids.clone();
        unique.sort_unstable();
        unique.dedup();
        assert_eq!(unique.len(), ids.len(), "producer ids must be unique: {ids:?}");
        assert!(unique[0] > 1 << 32, "a log from Kafka may have these ids: {ids:?}");

        let producer_id = ProducerId(ids[0]);
        let send = async |sequence: i32| {
            let records = batch_of(&["a", "b"], producer_id, ProducerEpoch(0), Sequence(sequence));
            let response = produce(&connection, "orders", 0, records, -1).await;
            (ErrorCode::from_wire(response.error_code), response.base_offset)
        };
        assert_eq!(send(0).await, (ErrorCode::None, 0));
        assert_eq!(send(2).await, (ErrorCode::None, 2));
        assert_eq!(send(0).await, (ErrorCode::None, 0), "a duplicate gets the original offset");
        assert_eq!(send(7).await, (ErrorCode::OutOfOrderSequenceNumber, -1));
        assert_eq!(list_offset(&connection, "orders", -1, 7).await, (0, 4));

        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(TransactionalId(StrBytes::from_static_str("payments"))))
            .with_transaction_timeout_ms(1_000);
        let response = connection.call(&request).await.unwrap();
        assert_eq!(ErrorCode::from_wire(response.error_code), ErrorCode::NotCoordinator);
    });
}

#[test]
fn incremental_fetch_returns_only_changed_partitions() {
    run(7, || async {
        let cluster = Cluster::start(1);
        let connection = cluster.connect_when_ready().await;
        let id = create_topic(&connection, "orders", 1, 1, &[]).await;
        connect_to_leader(&connection, "orders").await;
        let full = |session_id, epoch| {
            fetch_request("orders", id, 0, 0, 0).with_session_id(session_id).with_session_epoch(epoch)
        };
        // An incremental fetch that lists no partitions reads all partitions in the session.
        let incremental = |session_id, epoch| full(session_id, epoch).with_topics(Vec::new());
        let fetched = async |request: FetchRequest| {
            let response = connection.call_at(12, &request).await.unwrap();
            let fetched = response.responses.iter().flat_map(|topic| &topic.partitions);
            let has_records: Vec<bool> =
                fetched.map(|fetched| fetched.records.as_ref().is_some_and(|bytes| !bytes.is_empty())).collect();
            (ErrorCode::from_wire(response.error_code), response.session_id, has_records)
        };
        let (error, session, has_records) = fetched(full(0, 0)).await;
        assert_eq!((error, has_records), (ErrorCode::None, vec![false]));
        assert!(session > 0, "{session}");
        assert_eq!(fetched(incremental(session, 1)).await, (ErrorCode::None, session, vec![]));
        produce(&connection, "orders", 0, batch(&["a"]), -1).await;
        assert_eq!(fetched(incremental(session, 2)).await, (ErrorCode::None, session, vec![true]));
        assert_eq!(fetched(incremental(session, 2)).await, (ErrorCode::InvalidFetchSessionEpoch, 0, vec![]));
        assert_eq!(fetched(incremental(session + 1, 1)).await, (ErrorCode::FetchSessionIdNotFound, 0, vec![]));
        let with_ids = connection.call_at(13, &incremental(session, 3)).await.unwrap();
        assert_eq!(ErrorCode::from_wire(with_ids.error_code), ErrorCode::FetchSessionTopicIdError);
        assert_eq!(fetched(full(session, -1)).await, (ErrorCode::None, 0, vec![true]));
        assert_eq!(fetched(incremental(session, 3)).await, (ErrorCode::FetchSessionIdNotFound, 0, vec![]));
    });
}

#[test]
fn invalid_fetch_returns_same_error_codes_as_kafka() {
    run(8, || async {
        let cluster = Cluster::start(1);
        let connection = cluster.connect_when_ready().await;
        let id = create_topic(&connection, "orders", 1, 1, &[]).await;
        connect_to_leader(&connection, "orders").await;
        produce(&connection, "orders", 0, batch(&["a"]), -1).await;
        let error = async |request: FetchRequest, version: i16| {
            let response = connection.call_at(version, &request).await.unwrap();
            ErrorCode::from_wire(response.responses[0].partitions[0].error_code)
        };
        let good = || fetch_request("orders", id, 0, 1, 5_000);
        assert_eq!(
            error(fetch_request("none", TopicId(id.0), 0, 1, 5_000), 12).await,
            ErrorCode::UnknownTopicOrPartition
        );
        let unknown = TopicId(uuid::Uuid::from_u128(77));
        assert_eq!(error(fetch_request("orders", unknown, 0, 1, 5_000), 13).await, ErrorCode::UnknownTopicId);
        assert_eq!(error(fetch_request("orders", id, 9, 1, 5_000), 13).await, ErrorCode::OffsetOutOfRange);
        let mut epoch = good();
        epoch.topics[0].partitions[0].current_leader_epoch = 7;
        assert_eq!(error(epoch, 13).await, ErrorCode::UnknownLeaderEpoch);
        let follower = good().with_replica_state(ReplicaState::default().with_replica_id(2.into()));
        assert_eq!(error(follower, 15).await, ErrorCode::TopicAuthorizationFailed);
        assert_eq!(error(good(), 13).await, ErrorCode::None);
    });
}

#[test]
fn offset_for_leader_epoch_returns_epoch_end_offset() {
    run(9, || async {
        let cluster = Cluster::start(1);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 1, &[]).await;
        connect_to_leader(&connection, "orders").await;
        produce(&connection, "orders", 0, batch(&["a", "b"]), -1).await;
        let leader_epoch = metadata(&connection, &["orders"]).await.topics[0].partitions[0].leader_epoch;
        for version in 2..=4 {
            let epoch_end = async |epoch: i32| {
                let partition = OffsetForLeaderPartition::default()
                    .with_partition(0)
                    .with_current_leader_epoch(leader_epoch)
                    .with_leader_epoch(epoch);
                let topic =
                    OffsetForLeaderTopic::default().with_topic(topic_name("orders")).with_partitions(vec![partition]);
                let request =
                    OffsetForLeaderEpochRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
                let response = connection.call_at(version, &request).await.unwrap();
                let end = &response.topics[0].partitions[0];
                (end.error_code, end.leader_epoch, end.end_offset)
            };
            assert_eq!(epoch_end(leader_epoch).await, (0, leader_epoch, 2), "version {version}");
            assert_eq!(epoch_end(leader_epoch + 5).await, (0, -1, -1), "version {version}");
        }
    });
}

#[test]
fn inter_broker_plane_serves_replication_but_no_produce_to_ordinary_topic() {
    run(10, || async {
        let cluster = Cluster::start(3);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 3, &[]).await;
        let at = leader(&connection, "orders", 0).await;
        produce(&connect_to_leader(&connection, "orders").await, "orders", 0, batch(&["a"]), -1).await;
        let in_sync = metadata(&connection, &["orders"]).await.topics[0].partitions[0].isr_nodes.len();
        assert_eq!(in_sync, 3);
        let brokers = Cluster::connect_as_broker(at).await;
        let request = produce_request("orders", 0, batch(&["b"]), 1);
        let code = brokers.call_at(12, &request).await.unwrap().responses[0].partition_responses[0].error_code;
        assert_eq!(code, ErrorCode::TopicAuthorizationFailed.code(), "a broker produces only dead letters");
    });
}

#[test]
fn broker_recompresses_batches_to_topic_compression_type() {
    run(1, || async {
        let cluster = Cluster::start(1);
        let connection = cluster.connect_when_ready().await;
        let id = create_topic(&connection, "orders", 1, 1, &[("compression.type", "gzip")]).await;
        let to_leader = connect_to_leader(&connection, "orders").await;
        let response = produce(&to_leader, "orders", 0, batch(&[&"x".repeat(2_000)]), -1).await;
        assert_eq!(ErrorCode::from_wire(response.error_code), ErrorCode::None);
        let response = to_leader.call(&fetch_request("orders", id, 0, 0, 0)).await.unwrap();
        let records = response.responses[0].partitions[0].records.clone().unwrap();
        let header = BatchHeader::parse(&records).unwrap();
        assert!(header.compression() == Some(Compression::Gzip) && header.size() < 500, "{header:?}");
        check_crc(&header, &records).unwrap();
    });
}

#[test]
fn first_request_succeeds_when_topic_was_just_created() {
    run(31, || async {
        let cluster = Cluster::start(3);
        cluster.await_brokers().await;
        let brokers = [Cluster::connect(1).await, Cluster::connect(2).await, Cluster::connect(3).await];
        for number in 0..18 {
            let topic = format!("new-{number}");
            if number % 2 == 0 {
                create_topic(&brokers[0], &topic, 1, 3, &[]).await;
            } else {
                let named = protocol::messages::metadata_request::MetadataRequestTopic::default();
                let request = protocol::messages::MetadataRequest::default()
                    .with_topics(Some(vec![named.with_name(Some(topic_name(&topic)))]))
                    .with_allow_auto_topic_creation(true);
                brokers[0].call(&request).await.unwrap();
            }
            let connection = &brokers[leader(&brokers[0], &topic, 0).await as usize - 1];
            let error_code = match number % 4 {
                0 | 1 => produce(connection, &topic, 0, batch(&["first"]), -1).await.error_code,
                _ => list_offset(connection, &topic, -1, 7).await.0,
            };
            assert_eq!(ErrorCode::from_wire(error_code), ErrorCode::None, "{topic}");
        }
    });
}

#[test]
fn produce_succeeds_when_cluster_never_issued_producer_id() {
    run(32, || async {
        let cluster = Cluster::start(1);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 1, &[]).await;
        connect_to_leader(&connection, "orders").await;
        for (producer_id, sequence, offset) in [(70_000, 0, 0), (70_001, 17, 1)] {
            let records = batch_of(&["a"], ProducerId(producer_id), ProducerEpoch(1), Sequence(sequence));
            let response = produce(&connection, "orders", 0, records, -1).await;
            assert_eq!((response.error_code, response.base_offset), (0, offset));
        }
    });
}

#[test]
fn new_leader_detects_retry_when_it_never_had_deleted_batch() {
    use protocol::messages::{DeleteRecordsRequest, delete_records_request as delete};
    // Offset 4 is the end of the log, and offset 3 is inside its last batch.
    for log_start in [4, 3] {
        run(33, move || async move {
            let mut cluster = Cluster::start(3);
            let connection = cluster.connect_when_ready().await;
            create_topic(&connection, "orders", 1, 2, &[("min.insync.replicas", "1")]).await;
            let connection = connect_to_leader(&connection, "orders").await;
            let state = async || metadata(&connection, &["orders"]).await.topics[0].partitions[0].clone();
            let old = state().await.replica_nodes[0].0;
            let new = state().await.replica_nodes[1].0;
            cluster.stop(new).await;
            let batch_from =
                |producer_id| batch_of(&["a", "b"], ProducerId(producer_id), ProducerEpoch(0), Sequence(0));
            for (producer_id, offset) in [(7, 0), (8, 2)] {
                assert_eq!(produce(&connection, "orders", 0, batch_from(producer_id), -1).await.base_offset, offset);
            }
            let partition = delete::DeleteRecordsPartition::default().with_offset(log_start);
            let topic =
                delete::DeleteRecordsTopic::default().with_name(topic_name("orders")).with_partitions(vec![partition]);
            let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(5_000);
            assert_eq!(connection.call(&request).await.unwrap().topics[0].partitions[0].error_code, 0);
            cluster.boot(new);
            eventually("the follower to rejoin the ISR", async || state().await.isr_nodes.len() == 2).await;
            cluster.stop(old).await;
            let connection = Cluster::connect(new).await;
            eventually("the new leader", async || list_offset(&connection, "orders", -1, 7).await == (0, 4)).await;
            let retried = produce(&connection, "orders", 0, batch_from(7), -1).await;
            assert_eq!((retried.error_code, retried.base_offset), (0, 0), "log start {log_start}");
        });
    }
}

#[test]
fn pipelined_requests_wait_only_once_when_their_topic_does_not_exist() {
    run(34, || async {
        let cluster = Cluster::start(1);
        cluster.await_brokers().await;
        let mut raw = RawConnection::connect(&Cluster::address(1)).await;
        let started = time::now();
        for correlation_id in 0..20 {
            raw.send_request(correlation_id, 9, &produce_request("deleted", 0, batch(&["a"]), 1)).await;
        }
        for _ in 0..20 {
            raw.next().await.unwrap();
        }
        assert!(time::now() - started < Duration::from_millis(500), "virtual time: {:?}", time::now() - started);
    });
}

#[test]
fn follower_gets_producer_state_when_it_restarts_log_after_unclean_election() {
    use protocol::messages::{DeleteRecordsRequest, delete_records_request as delete};
    run(35, || async {
        let mut cluster = Cluster::start(5);
        cluster.await_brokers().await;
        let configs = [("min.insync.replicas", "1"), ("unclean.leader.election.enable", "true")];
        let connection = Cluster::connect(1).await;
        create_topic(&connection, "orders", 1, 2, &configs).await;
        let connection = connect_to_leader(&connection, "orders").await;
        let replicas = metadata(&connection, &["orders"]).await.topics[0].partitions[0].replica_nodes.clone();
        let first = replicas[0].0;
        let second = replicas[1].0;
        let batch_from = |producer_id| batch_of(&["a", "b"], ProducerId(producer_id), ProducerEpoch(0), Sequence(0));
        cluster.stop(second).await;
        for producer_id in [6, 7] {
            assert_eq!(produce(&connection, "orders", 0, batch_from(producer_id), -1).await.error_code, 0);
        }
        cluster.stop(first).await;
        cluster.boot(second);
        time::sleep(Duration::from_secs(10)).await;
        let connection = Cluster::connect(second).await;
        eventually("the unclean leader", async || list_offset(&connection, "orders", -1, 7).await == (0, 0)).await;
        for producer_id in [8, 9] {
            assert_eq!(produce(&connection, "orders", 0, batch_from(producer_id), -1).await.error_code, 0);
        }
        let partition = delete::DeleteRecordsPartition::default().with_offset(2);
        let topic =
            delete::DeleteRecordsTopic::default().with_name(topic_name("orders")).with_partitions(vec![partition]);
        let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(5_000);
        assert_eq!(connection.call(&request).await.unwrap().topics[0].partitions[0].error_code, 0);
        cluster.boot(first);
        let in_sync = async || metadata(&connection, &["orders"]).await.topics[0].partitions[0].isr_nodes.len();
        eventually("the follower to rejoin the ISR", async || in_sync().await == 2).await;
        cluster.stop(second).await;
        let connection = Cluster::connect(first).await;
        eventually("the new leader", async || list_offset(&connection, "orders", -1, 7).await == (0, 4)).await;
        let retried = produce(&connection, "orders", 0, batch_from(8), -1).await;
        assert_eq!((retried.error_code, retried.base_offset), (0, 0));
    });
}
