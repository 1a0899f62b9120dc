//! Tests of transactions in both protocols with raw requests: verification, markers, fencing, timeouts and failover.

use crate::data::fetch_request;
use crate::support::{Cluster, connect, create_topic, default_deadline, eventually, metadata, produce_request, run};
use client::Connection;
use protocol::{
    compression::Compression,
    error_code::ErrorCode,
    ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, TopicId, WallMillis},
    internal::{with_decision, with_leader_epochs},
    messages::{
        AddPartitionsToTxnRequest, EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest, Request, StrBytes,
        TransactionalId, WriteTxnMarkersRequest,
        add_partitions_to_txn_request::AddPartitionsToTxnTopic,
        topic_name,
        write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
    },
    record_batch::{BatchBuilder, BatchHeader, records},
    transaction::{
        TransactionResult::{self, Abort, Commit},
        TransactionVersion::{self, V1, V2},
    },
};
use runtime::time;
use std::time::Duration;

const TOPIC: &str = "orders";
/// Each broker leads one partition, so that every test has a local and a remote coordinator.
const PARTITIONS: [i32; 3] = [0, 1, 2];

fn text(text: &'static str) -> StrBytes {
    StrBytes::from_static_str(text)
}

async fn start(replicas: i16, configs: &[(&str, &str)]) -> Cluster {
    let cluster = Cluster::start_with(3, &[&[("transaction.state.log.num.partitions", "1")], configs].concat());
    cluster.await_brokers().await;
    create_topic(&Cluster::connect(1).await, TOPIC, 3, replicas, &[]).await;
    cluster
}

/// A partition's leader according to the metadata of one broker.
struct Leader {
    id: i32,
    epoch: LeaderEpoch,
    topic_id: TopicId,
}

/// A transactional producer and a consumer that send one request at a time, and retry retriable errors.
struct TestClient {
    transactional_id: TransactionalId,
    version: TransactionVersion,
    /// The broker that is asked for leaders and coordinators.
    bootstrap: i32,
    id: i64,
    epoch: i16,
    sequences: [i32; 3],
}

impl TestClient {
    async fn init(transactional_id: &'static str, version: TransactionVersion, timeout_ms: i32) -> Self {
        let transactional_id = TransactionalId(text(transactional_id));
        let mut client = Self { transactional_id, version, bootstrap: 1, id: -1, epoch: -1, sequences: [0; 3] };
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(client.transactional_id.clone()))
            .with_transaction_timeout_ms(timeout_ms);
        let response = client.call(None, 4, &request, |response| response.error_code).await.unwrap();
        (client.id, client.epoch) = (response.producer_id.0, response.producer_epoch);
        client
    }

    async fn coordinator(&self) -> Option<i32> {
        let keys = vec![self.transactional_id.0.clone()];
        let request = FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(keys);
        let found = Cluster::connect(self.bootstrap).await.call(&request).await.unwrap().coordinators.remove(0);
        (found.error_code == 0).then_some(found.node_id.0)
    }

    async fn leader(&self, partition: i32) -> Option<Leader> {
        let topic = metadata(&Cluster::connect(self.bootstrap).await, &[TOPIC]).await.topics.remove(0);
        let state =
            topic.partitions.iter().find(|state| state.partition_index == partition && state.leader_id.0 > 0)?;
        Some(Leader {
            id: state.leader_id.0,
            epoch: LeaderEpoch(state.leader_epoch),
            topic_id: TopicId(topic.topic_id),
        })
    }

    /// Sends a request to the leader of `partition`, or else to the coordinator, until its outcome is final.
    async fn call<R: Request>(
        &self,
        partition: Option<i32>,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, ErrorCode> {
        let deadline = default_deadline();
        loop {
            let broker = match partition {
                Some(partition) => self.leader(partition).await.map(|leader| leader.id),
                None => self.coordinator().await,
            };
            if let Some(broker) = broker
                && let Ok(connection) = Connection::connect(&Cluster::address(broker), Default::default()).await
                && let Ok(response) = connection.call_at(version, request).await
            {
                match ErrorCode::from_wire(code(&response)) {
                    ErrorCode::None => return Ok(response),
                    error if error.is_retriable() && time::now() < deadline => {}
                    error => return Err(error),
                }
            }
            assert!(time::now() < deadline, "no broker responds to API {}", R::KEY);
            time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Writes `value` to each of the partitions in the current transaction.
    async fn send(&mut self, partitions: &[i32], value: &str) {
        if self.version == V1 {
            let topic =
                AddPartitionsToTxnTopic::default().with_name(topic_name(TOPIC)).with_partitions(partitions.into());
            let request = AddPartitionsToTxnRequest::default()
                .with_v3_and_below_transactional_id(self.transactional_id.clone())
                .with_v3_and_below_producer_id(self.id.into())
                .with_v3_and_below_producer_epoch(self.epoch)
                .with_v3_and_below_topics(vec![topic]);
            let added = self.call(None, 3, &request, |response| {
                response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
            });
            added.await.unwrap();
        }
        for &partition in partitions {
            assert_eq!(self.produce(partition, value, if self.version == V1 { 11 } else { 12 }).await, Ok(()));
            self.sequences[partition as usize] += 1;
        }
    }

    /// Sends the partition's next batch, and neither adds the partition nor advances the sequence number.
    async fn produce(&self, partition: i32, value: &str, version: i16) -> Result<(), ErrorCode> {
        let mut batch = BatchBuilder::new(Compression::None).transactional();
        batch.push(WallMillis(time::wall_now()), None, Some(value.as_bytes()), &[]);
        let sequence = Sequence(self.sequences[partition as usize]);
        let batch = batch.finish(ProducerId(self.id), ProducerEpoch(self.epoch), sequence);
        let transactional_id = Some(self.transactional_id.clone()).filter(|id| !id.is_empty());
        let request = produce_request(TOPIC, partition, batch, -1).with_transactional_id(transactional_id);
        let produced =
            self.call(Some(partition), version, &request, |all| all.responses[0].partition_responses[0].error_code);
        produced.await.map(drop)
    }

    async fn end(&mut self, result: TransactionResult) -> Result<(), ErrorCode> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.transactional_id.clone())
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_committed(result.is_commit());
        let response =
            self.call(None, if self.version == V1 { 4 } else { 5 }, &request, |ended| ended.error_code).await?;
        if self.version == V2 {
            (self.id, self.epoch, self.sequences) = (response.producer_id.0, response.producer_epoch, [0; 3]);
        }
        Ok(())
    }

    /// Returns the values that a `read_committed` consumer sees, and whether it reaches the high watermark.
    async fn read(&self, partition: i32) -> (Vec<String>, bool) {
        let mut request = fetch_request(TOPIC, TopicId(uuid::Uuid::nil()), 0, 0, 0).with_isolation_level(1);
        request.topics[0].partitions[0].partition = partition;
        let fetched = self.call(Some(partition), 12, &request, |all| all.responses[0].partitions[0].error_code).await;
        let data = fetched.unwrap().responses.remove(0).partitions.remove(0);
        let (mut aborted, mut bytes) =
            (data.aborted_transactions.unwrap_or_default(), data.records.unwrap_or_default());
        let mut values = Vec::new();
        while !bytes.is_empty() {
            let header = BatchHeader::parse(&bytes).unwrap();
            let batch = bytes.split_to(header.size());
            assert!(header.base_offset.0 < data.last_stable_offset);
            let abort = aborted.iter().position(|abort| {
                abort.producer_id.0 == header.producer_id.0 && abort.first_offset <= header.base_offset.0
            });
            match abort {
                Some(position) if header.is_control() => drop(aborted.remove(position)),
                None if !header.is_control() => {
                    let value = records(&batch, 1 << 20).unwrap().remove(0).value.unwrap();
                    values.push(String::from_utf8(value.to_vec()).unwrap());
                }
                _ => {}
            }
        }
        (values, data.last_stable_offset == data.high_watermark)
    }

    /// Waits until the partitions have no open transaction, and exactly these committed values.
    async fn await_values(&self, partitions: &[i32], expected: &[&str]) {
        for &partition in partitions {
            eventually(&format!("{expected:?} in partition {partition}"), async || {
                let (values, is_stable) = self.read(partition).await;
                is_stable && values == expected
            })
            .await;
        }
    }

    fn abort_marker(&self, topic: WritableTxnMarkerTopic) -> WritableTxnMarker {
        WritableTxnMarker::default()
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_topics(vec![topic.with_name(topic_name(TOPIC)).with_partition_indexes(vec![0])])
    }
}

async fn write_marker(connection: &Connection, marker: WritableTxnMarker) -> ErrorCode {
    let response = connection.call(&WriteTxnMarkersRequest::default().with_markers(vec![marker])).await.unwrap();
    ErrorCode::from_wire(response.markers[0].topics[0].partitions[0].error_code)
}

fn run_both<F: Future<Output = ()> + 'static>(seed: u64, test: fn(TransactionVersion) -> F) {
    for version in [V1, V2] {
        run(seed, move || test(version));
    }
}

#[test]
fn read_committed_fetch_returns_committed_transactions_only() {
    run_both(1, |version| async move {
        let _cluster = start(3, &[]).await;
        let mut client = TestClient::init("payments", version, 60_000).await;
        for (value, result) in [("first", Commit), ("aborted", Abort), ("second", Commit)] {
            client.send(&PARTITIONS, value).await;
            client.end(result).await.unwrap();
        }
        client.await_values(&PARTITIONS, &["first", "second"]).await;
        client.send(&PARTITIONS, "open").await;
        for partition in PARTITIONS {
            assert_eq!(client.read(partition).await, (vec!["first".to_owned(), "second".to_owned()], false));
        }
    });
}

#[test]
fn second_producer_fences_first_and_aborts_its_transaction() {
    run_both(2, |version| async move {
        let _cluster = start(3, &[]).await;
        let mut first = TestClient::init("payments", version, 60_000).await;
        first.send(&[0], "fenced").await;
        let mut second = TestClient::init("payments", version, 60_000).await;
        for partition in PARTITIONS {
            let produced = first.produce(partition, "fenced", if version == V1 { 11 } else { 12 }).await;
            assert_eq!(produced, Err(ErrorCode::InvalidProducerEpoch));
        }
        assert_eq!(first.end(Commit).await, Err(ErrorCode::ProducerFenced));
        second.send(&PARTITIONS, "second").await;
        second.end(Commit).await.unwrap();
        second.await_values(&PARTITIONS, &["second"]).await;
    });
}

#[test]
fn coordinator_aborts_transaction_after_timeout() {
    run_both(3, |version| async move {
        let _cluster = start(3, &[]).await;
        let mut client = TestClient::init("payments", version, 3_000).await;
        client.send(&PARTITIONS, "slow").await;
        assert_eq!(client.read(0).await, (Vec::new(), false));
        client.await_values(&PARTITIONS, &[]).await;
        assert_eq!(client.produce(0, "late", 11).await, Err(ErrorCode::InvalidProducerEpoch));
        assert!(client.end(Commit).await.is_err());
    });
}

#[test]
fn late_produce_is_rejected_and_duplicate_is_acknowledged_after_abort() {
    run(4, || async {
        let _cluster = start(3, &[]).await;
        let mut client = TestClient::init("payments", V1, 60_000).await;
        client.send(&PARTITIONS, "aborted").await;
        client.end(Abort).await.unwrap();
        client.await_values(&PARTITIONS, &[]).await;
        for partition in PARTITIONS {
            assert_eq!(client.produce(partition, "late", 10).await, Err(ErrorCode::InvalidTxnState));
            assert_eq!(client.produce(partition, "late", 11).await, Err(ErrorCode::TransactionAbortable));
        }
        client.sequences = [0; 3];
        assert_eq!(client.produce(0, "aborted", 11).await, Ok(()));
        client.transactional_id = TransactionalId(text(""));
        assert_eq!(client.produce(0, "aborted", 11).await, Err(ErrorCode::TransactionalIdAuthorizationFailed));
        client.await_values(&PARTITIONS, &[]).await;
    });
}

#[test]
fn late_produce_of_earlier_epoch_adds_no_partition() {
    run(5, || async {
        let _cluster = start(3, &[]).await;
        let mut client = TestClient::init("payments", V2, 60_000).await;
        let (id, epoch) = (client.id, client.epoch);
        client.send(&[0], "aborted").await;
        client.end(Abort).await.unwrap();
        client.await_values(&[0], &[]).await;
        let late = TestClient { id, epoch, ..client };
        for partition in [1, 2] {
            assert!(late.produce(partition, "late", 12).await.is_err());
        }
        late.await_values(&PARTITIONS, &[]).await;
    });
}

#[test]
fn late_marker_does_not_end_next_transaction() {
    run(6, || async {
        let _cluster = start(3, &[]).await;
        let mut client = TestClient::init("payments", V1, 60_000).await;
        client.send(&[0], "aborted").await;
        client.end(Abort).await.unwrap();
        client.send(&[0], "next").await;
        let leader = client.leader(0).await.unwrap();
        let connection = connect(&Cluster::inter_broker_address(leader.id)).await;
        for (topic_id, epoch, expected) in [
            (leader.topic_id, leader.epoch, ErrorCode::None),
            (leader.topic_id, LeaderEpoch(leader.epoch.0 + 1), ErrorCode::NotLeaderOrFollower),
            (TopicId(uuid::Uuid::max()), leader.epoch, ErrorCode::UnknownTopicOrPartition),
        ] {
            let marker = client.abort_marker(with_leader_epochs(WritableTxnMarkerTopic::default(), topic_id, &[epoch]));
            assert_eq!(write_marker(&connection, with_decision(marker, V1, Offset(2))).await, expected);
        }
        client.end(Commit).await.unwrap();
        client.await_values(&[0], &["next"]).await;
    });
}

#[test]
fn administrator_aborts_transaction_that_hangs_without_verification() {
    run(7, || async {
        let _cluster = start(3, &[("transaction.partition.verification.enable", "false")]).await;
        let client = TestClient::init("payments", V1, 1_000).await;
        assert_eq!(client.produce(0, "hanging", 11).await, Ok(()));
        time::sleep(Duration::from_secs(5)).await;
        assert_eq!(client.read(0).await, (Vec::new(), false));
        let connection = Cluster::connect(client.leader(0).await.unwrap().id).await;
        assert_eq!(write_marker(&connection, client.abort_marker(Default::default())).await, ErrorCode::None);
        assert_eq!(client.read(0).await, (Vec::new(), true));
    });
}

#[test]
fn transaction_commits_after_coordinator_failover() {
    run_both(8, |version| async move {
        let mut cluster = start(3, &[]).await;
        let mut client = TestClient::init("payments", version, 120_000).await;
        client.send(&PARTITIONS, "before").await;
        let coordinator = client.coordinator().await.unwrap();
        cluster.power_off(coordinator);
        client.bootstrap = coordinator % 3 + 1;
        client.send(&PARTITIONS, "after").await;
        client.end(Commit).await.unwrap();
        client.await_values(&PARTITIONS, &["before", "after"]).await;
    });
}

#[test]
fn leaderless_partition_gets_marker_from_next_coordinator_and_delays_no_other_transaction() {
    run_both(9, |version| async move {
        let mut cluster = start(1, &[]).await;
        let mut client = TestClient::init("payments", version, 120_000).await;
        let mut other = TestClient::init("refunds", version, 120_000).await;
        client.send(&PARTITIONS, "payment").await;
        let coordinator = client.coordinator().await.unwrap();
        let (mut local, mut remote) = (Vec::new(), Vec::new());
        for partition in PARTITIONS {
            let leader = client.leader(partition).await.unwrap().id;
            if leader == coordinator { local.push(partition) } else { remote.push((partition, leader)) }
        }
        let (leaderless, stopped) = remote[0];
        cluster.stop(stopped).await;
        (client.bootstrap, other.bootstrap) = (coordinator, coordinator);
        client.end(Commit).await.unwrap();
        other.send(&local, "refund").await;
        other.end(Commit).await.unwrap();
        other.await_values(&local, &["payment", "refund"]).await;

        cluster.power_off(coordinator);
        cluster.boot(stopped);
        client.bootstrap = stopped;
        client.await_values(&[leaderless], &["payment"]).await;
    });
}
