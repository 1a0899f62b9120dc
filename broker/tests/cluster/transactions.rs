//! Tests of transactions in both protocols with raw requests: verification, markers, fencing, timeouts and failover.

use crate::data::fetch_request;
use crate::groups;
use crate::support::{Cluster, create_topic, default_deadline, eventually, metadata, produce_request, run, text};
use client::Connection;
use futures_util::future::join_all;
use protocol::{
    compression::Compression,
    error_code::ErrorCode,
    ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, TopicId, WallMillis},
    internal::{with_decision, with_leader_epochs},
    messages::{
        AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, CreateTopicsRequest, EndTxnRequest, FindCoordinatorRequest,
        GroupId, InitProducerIdRequest, OffsetFetchRequest, Request, TransactionalId, TxnOffsetCommitRequest,
        WriteTxnMarkersRequest,
        add_partitions_to_txn_request::AddPartitionsToTxnTopic,
        create_topics_request::{CreatableReplicaAssignment, CreatableTopic},
        offset_fetch_request::OffsetFetchRequestTopic,
        topic_name,
        txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
        write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
    },
    record_batch::{BatchBuilder, BatchHeader, records},
    transaction::{
        TRANSACTION_STATE_TOPIC,
        TransactionResult::{self, Abort, Commit},
        TransactionVersion::{self, V1, V2},
    },
};
use runtime::time;
use std::time::Duration;

const TOPIC: &str = "orders";
const GROUP: &str = "readers";
/// Each broker leads one partition, so that every test has a local and a remote coordinator.
const PARTITIONS: [i32; 3] = [0, 1, 2];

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

    /// Adds the group to the transaction, unless the protocol leaves that to the group coordinator.
    async fn add_offsets(&self) {
        if self.version == V1 {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(self.transactional_id.clone())
                .with_producer_id(self.id.into())
                .with_producer_epoch(self.epoch)
                .with_group_id(GroupId(text(GROUP)));
            self.call(None, 3, &request, |response| response.error_code).await.unwrap();
        }
    }

    /// Commits `offset` for an unknown partition and for partition 0, and returns the final code of the latter.
    async fn commit_offset(&self, coordinator: &Connection, version: i16, generation: i32, offset: i64) -> ErrorCode {
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
        let partitions = [99, 0].map(|index| partition.clone().with_partition_index(index));
        let topic = TxnOffsetCommitRequestTopic::default().with_name(topic_name(TOPIC));
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.transactional_id.clone())
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_group_id(GroupId(text(GROUP)))
            .with_generation_id_or_member_epoch(generation)
            .with_topics(vec![topic.with_partitions(partitions.into())]);
        let mut code = ErrorCode::None;
        eventually("the outcome of TxnOffsetCommit", async || {
            let partitions = coordinator.call_at(version, &request).await.unwrap().topics.remove(0).partitions;
            assert_eq!(ErrorCode::from_wire(partitions[0].error_code), ErrorCode::UnknownTopicOrPartition);
            code = ErrorCode::from_wire(partitions[1].error_code);
            !code.is_retriable()
        })
        .await;
        code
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
        let mut aborted = data.aborted_transactions.unwrap_or_default();
        let mut bytes = data.records.unwrap_or_default();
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

/// Returns the group's offset for partition 0, unless an open transaction may change it.
async fn stable_offset(coordinator: &Connection) -> Result<i64, ErrorCode> {
    let topic = OffsetFetchRequestTopic::default().with_name(topic_name(TOPIC)).with_partition_indexes(vec![0]);
    let request = OffsetFetchRequest::default().with_group_id(GroupId(text(GROUP))).with_topics(Some(vec![topic]));
    let response = coordinator.call_at(7, &request.with_require_stable(true)).await.unwrap();
    let Some(topic) = response.topics.first() else { return Err(ErrorCode::from_wire(response.error_code)) };
    let partition = &topic.partitions[0];
    match ErrorCode::from_wire(partition.error_code) {
        ErrorCode::None => Ok(partition.committed_offset),
        error => Err(error),
    }
}

/// Creates a topic with these replicas for each partition.
async fn create_assigned(name: &str, replicas: &[&[i32]]) {
    let assignments = (0..).zip(replicas).map(|(partition, brokers)| {
        let brokers = brokers.iter().map(|id| (*id).into()).collect();
        CreatableReplicaAssignment::default().with_partition_index(partition).with_broker_ids(brokers)
    });
    let topic = CreatableTopic::default().with_name(topic_name(name)).with_assignments(assignments.collect());
    let topics = vec![topic.with_num_partitions(-1).with_replication_factor(-1)];
    let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(20_000);
    assert_eq!(Cluster::connect(1).await.call(&request).await.unwrap().topics[0].error_code, 0);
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
        let id = client.id;
        let epoch = client.epoch;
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
        let connection = Cluster::connect_as_broker(leader.id).await;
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
fn isolated_coordinator_neither_acknowledges_commit_nor_fences_producer() {
    run(11, || async {
        let mut cluster = start(3, &[]).await;
        let mut client = TestClient::init("payments", V1, 120_000).await;
        client.send(&[0], "first").await;
        client.end(Commit).await.unwrap();
        client.await_values(&[0], &["first"]).await;
        let coordinator = client.coordinator().await.unwrap();
        let connection = Cluster::connect(coordinator).await;
        time::sleep(Duration::from_secs(1)).await;
        // For all that the coordinator knows, another one has opened the next transaction, or bumped the epoch.
        (1..=3).filter(|id| *id != coordinator).for_each(|id| cluster.power_off(id));
        // The hash of the unknown id is that of "payments", so it has the same coordinator.
        for (id, epoch) in [("payments", client.epoch), ("payments", client.epoch + 1), ("paymenuT", client.epoch)] {
            let request = EndTxnRequest::default()
                .with_transactional_id(text(id).into())
                .with_producer_id(client.id.into())
                .with_producer_epoch(epoch)
                .with_committed(true);
            let code = ErrorCode::from_wire(connection.call_at(4, &request).await.unwrap().error_code);
            assert!(code.is_retriable(), "{code:?} for {id} in epoch {epoch}");
        }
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
        let mut local = Vec::new();
        let mut remote = Vec::new();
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

#[test]
fn stalled_transaction_state_partition_delays_no_verification_in_another() {
    run(10, || async {
        let mut cluster = Cluster::start_with(3, &[("replica.lag.time.max.ms", "30000")]);
        cluster.await_brokers().await;
        create_assigned(TRANSACTION_STATE_TOPIC, &[&[1, 2], &[1, 3]]).await;
        create_assigned(TOPIC, &[&[3]]).await;
        // A one-letter id is in partition 0 if its character code is even.
        let stalled = join_all(["b", "d", "f", "h", "j"].map(|id| TestClient::init(id, V2, 60_000))).await;
        let healthy = TestClient::init("a", V2, 60_000).await;
        time::sleep(Duration::from_secs(1)).await;
        cluster.power_off(2);
        // Each verification arrives alone, so that they take all connections that they can get.
        let waiting = join_all((0..).zip(&stalled).map(async |(at, client)| {
            time::sleep(Duration::from_millis(100 * at)).await;
            client.produce(0, "stalled", 12).await
        }));
        let produced = async {
            time::sleep(Duration::from_secs(1)).await;
            time::timeout_at(time::now() + Duration::from_secs(1), healthy.produce(0, "healthy", 12)).await.ok()
        };
        runtime::select! {
            outcomes = waiting => panic!("partition 0 is not stalled: {outcomes:?}"),
            outcome = produced => assert_eq!(outcome, Some(Ok(()))),
        }
    });
}

#[test]
fn txn_offset_commit_is_pending_until_transaction_ends() {
    run_both(11, |version| async move {
        let _cluster = start(3, &[("offsets.topic.num.partitions", "1")]).await;
        let (_, coordinator) = groups::coordinator(1, GROUP, None).await;
        let mut client = TestClient::init("payments", version, 60_000).await;
        for (offset, result, expected) in [(3, Abort, -1), (5, Commit, 5), (9, Abort, 5)] {
            client.add_offsets().await;
            let code = client.commit_offset(&coordinator, if version == V1 { 4 } else { 5 }, -1, offset).await;
            assert_eq!(code, ErrorCode::None);
            assert_eq!(stable_offset(&coordinator).await, Err(ErrorCode::UnstableOffsetCommit));
            client.end(result).await.unwrap();
            eventually("the marker", async || stable_offset(&coordinator).await.is_ok()).await;
            assert_eq!(stable_offset(&coordinator).await, Ok(expected));
        }
    });
}

#[test]
fn txn_offset_commit_is_rejected_outside_transaction_and_for_stale_member_or_producer() {
    run(12, || async {
        let _cluster = start(3, &[("offsets.topic.num.partitions", "1")]).await;
        let (_, coordinator) = groups::coordinator(1, GROUP, None).await;
        let mut client = TestClient::init("payments", V1, 60_000).await;
        assert_eq!(client.commit_offset(&coordinator, 3, -1, 5).await, ErrorCode::InvalidTxnState);
        assert_eq!(client.commit_offset(&coordinator, 4, -1, 5).await, ErrorCode::TransactionAbortable);
        client.add_offsets().await;
        assert_eq!(client.commit_offset(&coordinator, 4, 7, 5).await, ErrorCode::IllegalGeneration);
        TestClient::init("payments", V1, 60_000).await;
        assert_eq!(client.commit_offset(&coordinator, 4, -1, 5).await, ErrorCode::InvalidProducerEpoch);
        client.id = -1;
        assert_eq!(client.commit_offset(&coordinator, 4, -1, 5).await, ErrorCode::InvalidProducerIdMapping);
        assert_eq!(stable_offset(&coordinator).await, Ok(-1));
    });
}
