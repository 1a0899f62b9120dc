//! Protocol-level tests of the transaction coordinator: its topic, both protocols, timeouts, failover and inspection.

use crate::support::{Cluster, connect_to_leader, create_topic, eventually, list_offset, metadata, run, text};
use client::Connection;
use protocol::{
    error_code::ErrorCode,
    messages::{add_partitions_to_txn_request::AddPartitionsToTxnTopic, *},
};
use runtime::time;
use std::time::Duration;

type Producer = (i64, i16);

const NEW_INSTANCE: Producer = (-1, -1);

fn payments() -> TransactionalId {
    TransactionalId(text("payments"))
}

fn outcome<T>(error_code: i16, value: T) -> Result<T, ErrorCode> {
    if error_code == 0 { Ok(value) } else { Err(ErrorCode::from_wire(error_code)) }
}

async fn cluster(nodes: i32) -> Cluster {
    let replicas = nodes.to_string();
    let configs = [
        ("transaction.state.log.num.partitions", "2"),
        ("transaction.state.log.replication.factor", &replicas),
        ("transaction.state.log.min.isr", "1"),
        ("offsets.topic.num.partitions", "1"),
        ("offsets.topic.replication.factor", &replicas),
    ];
    let cluster = Cluster::start_with(nodes, &configs);
    cluster.await_brokers().await;
    create_topic(&Cluster::connect(1).await, "orders", 2, nodes as i16, &[]).await;
    cluster
}

/// Waits until `bootstrap` names a coordinator other than `excluded` that has loaded its partition.
async fn coordinator(bootstrap: i32, excluded: Option<i32>) -> (i32, Connection) {
    let mut found = None;
    eventually("a transaction coordinator", async || {
        let request = FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(vec![text("payments")]);
        let id = Cluster::connect(bootstrap).await.call(&request).await.unwrap().coordinators[0].node_id.0;
        if id < 0 || Some(id) == excluded {
            return false;
        }
        let connection = Cluster::connect(id).await;
        let is_loaded = matches!(describe(&connection).await, Ok(_) | Err(ErrorCode::TransactionalIdNotFound));
        found = Some((id, connection));
        is_loaded
    })
    .await;
    found.unwrap()
}

async fn init(connection: &Connection, version: i16, (id, epoch): Producer) -> Result<Producer, ErrorCode> {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(payments()))
        .with_transaction_timeout_ms(20_000)
        .with_producer_id(id.into())
        .with_producer_epoch(epoch);
    let response = connection.call_at(version, &request).await.unwrap();
    outcome(response.error_code, (response.producer_id.0, response.producer_epoch))
}

async fn add(connection: &Connection, (id, epoch): Producer, topic: &str, partitions: &[i32]) -> Vec<ErrorCode> {
    let topic = AddPartitionsToTxnTopic::default().with_name(topic_name(topic)).with_partitions(partitions.to_vec());
    let request = AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(payments())
        .with_v3_and_below_producer_id(id.into())
        .with_v3_and_below_producer_epoch(epoch)
        .with_v3_and_below_topics(vec![topic]);
    let response = connection.call_at(3, &request).await.unwrap();
    let results = &response.results_by_topic_v3_and_below[0].results_by_partition;
    results.iter().map(|result| ErrorCode::from_wire(result.partition_error_code)).collect()
}

async fn commit(connection: &Connection, version: i16, (id, epoch): Producer) -> Result<Producer, ErrorCode> {
    let request = EndTxnRequest::default()
        .with_transactional_id(payments())
        .with_producer_id(id.into())
        .with_producer_epoch(epoch)
        .with_committed(true);
    let response = connection.call_at(version, &request).await.unwrap();
    outcome(response.error_code, (response.producer_id.0, response.producer_epoch))
}

/// Returns the state of the transactional id, followed by the topics of its transaction.
async fn describe(connection: &Connection) -> Result<String, ErrorCode> {
    let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![payments()]);
    let state = connection.call(&request).await.unwrap().transaction_states.remove(0);
    let topics = state.topics.iter().map(|topic| format!(" {}{:?}", topic.topic.as_str(), topic.partitions));
    outcome(state.error_code, state.transaction_state.to_string() + &topics.collect::<String>())
}

async fn await_state(connection: &Connection, state: &str) {
    eventually(state, async || describe(connection).await.as_deref() == Ok(state)).await;
}

#[test]
fn next_transaction_starts_without_concurrent_transactions_error() {
    run(1, || async {
        let _cluster = cluster(3).await;
        let (_, connection) = coordinator(1, None).await;
        assert!(metadata(&connection, &["__transaction_state"]).await.topics[0].is_internal);
        let mut producer = init(&connection, 4, NEW_INSTANCE).await.unwrap();
        for version in [3, 5, 5, 3] {
            assert_eq!(add(&connection, producer, "orders", &[0, 1]).await, [ErrorCode::None; 2]);
            let next = commit(&connection, version, producer).await.unwrap();
            assert_eq!(commit(&connection, version, producer).await, Ok(next), "a retry gets the same response");
            if version == 5 {
                assert_eq!(next, (producer.0, producer.1 + 1));
                producer = next;
            }
        }
        await_state(&connection, "CompleteCommit").await;
        let leader = connect_to_leader(&connection, "orders").await;
        assert_eq!(list_offset(&leader, "orders", -1, 7).await, (0, 4), "one marker for each transaction");
    });
}

#[test]
fn coordinator_adds_all_partitions_or_none_and_creates_offsets_topic() {
    run(2, || async {
        let _cluster = cluster(1).await;
        let (_, connection) = coordinator(1, None).await;
        let producer = init(&connection, 4, NEW_INSTANCE).await.unwrap();
        let errors = [ErrorCode::OperationNotAttempted, ErrorCode::UnknownTopicOrPartition];
        assert_eq!(add(&connection, producer, "orders", &[0, 2]).await, errors);
        assert_eq!(
            add(&connection, producer, "__transaction_state", &[0]).await,
            [ErrorCode::TopicAuthorizationFailed]
        );
        assert_eq!(describe(&connection).await.unwrap(), "Empty");
        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(payments())
            .with_producer_id(producer.0.into())
            .with_producer_epoch(producer.1)
            .with_group_id(GroupId(text("readers")));
        assert_eq!(connection.call(&request).await.unwrap().error_code, 0);
        assert_eq!(describe(&connection).await.unwrap(), "Ongoing __consumer_offsets[0]");

        let all = ListTransactionsRequest::default;
        for (request, count) in [
            (all().with_state_filters(vec![text("Ongoing")]).with_producer_id_filters(vec![producer.0.into()]), 1),
            (all().with_state_filters(vec![text("Odd")]), 0),
            (all().with_producer_id_filters(vec![(producer.0 + 1).into()]), 0),
            (all().with_duration_filter(10_000), 0),
            (all().with_transactional_id_pattern(Some(text("pay.*"))), 1),
            (all().with_transactional_id_pattern(Some(text("pay"))), 0),
        ] {
            let response = connection.call_at(2, &request).await.unwrap();
            assert_eq!((response.error_code, response.transaction_states.len()), (0, count), "{request:?}");
        }
    });
}

#[test]
fn second_instance_fences_first_with_error_code_of_request_version() {
    run(3, || async {
        let _cluster = cluster(1).await;
        let (_, connection) = coordinator(1, None).await;
        let first = init(&connection, 4, NEW_INSTANCE).await.unwrap();
        add(&connection, first, "orders", &[0]).await;
        assert_eq!(init(&connection, 4, NEW_INSTANCE).await, Err(ErrorCode::ConcurrentTransactions));
        await_state(&connection, "CompleteAbort").await;
        assert_eq!(init(&connection, 4, NEW_INSTANCE).await, Ok((first.0, first.1 + 2)));
        assert_eq!(commit(&connection, 1, first).await, Err(ErrorCode::InvalidProducerEpoch));
        assert_eq!(commit(&connection, 2, first).await, Err(ErrorCode::ProducerFenced));
        assert_eq!(init(&connection, 3, first).await, Err(ErrorCode::InvalidProducerEpoch));
        assert_eq!(init(&connection, 4, first).await, Err(ErrorCode::ProducerFenced));
    });
}

#[test]
fn next_coordinator_aborts_timed_out_transaction_and_producer_continues() {
    run(4, || async {
        let mut cluster = cluster(3).await;
        let (first, connection) = coordinator(1, None).await;
        let producer = init(&connection, 4, NEW_INSTANCE).await.unwrap();
        assert_eq!(add(&connection, producer, "orders", &[0, 1]).await, [ErrorCode::None; 2]);
        cluster.power_off(first);
        time::sleep(Duration::from_secs(20)).await;
        let (_, connection) = coordinator(first % 3 + 1, Some(first)).await;
        await_state(&connection, "CompleteAbort").await;
        assert_eq!(commit(&connection, 3, producer).await, Err(ErrorCode::InvalidProducerEpoch));
        assert_eq!(commit(&connection, 5, producer).await, Err(ErrorCode::InvalidProducerEpoch));
        assert_eq!(init(&connection, 4, producer).await, Ok((producer.0, producer.1 + 1)));
    });
}

#[test]
fn next_coordinator_completes_commit_and_answers_its_retry() {
    run(5, || async {
        let mut cluster = cluster(3).await;
        let (first, connection) = coordinator(1, None).await;
        let producer = init(&connection, 4, NEW_INSTANCE).await.unwrap();
        assert_eq!(add(&connection, producer, "orders", &[0, 1]).await, [ErrorCode::None; 2]);
        let next = commit(&connection, 5, producer).await.unwrap();
        cluster.power_off(first);
        let (_, connection) = coordinator(first % 3 + 1, Some(first)).await;
        assert_eq!(commit(&connection, 5, producer).await, Ok(next));
        await_state(&connection, "CompleteCommit").await;
    });
}

#[test]
fn list_returns_committed_state_when_partition_cannot_commit() {
    run(1, || async {
        let mut cluster = cluster(3).await;
        let (id, connection) = coordinator(1, None).await;
        let producer = init(&connection, 4, NEW_INSTANCE).await.unwrap();
        assert_eq!(add(&connection, producer, "orders", &[0]).await, [ErrorCode::None]);
        (1..=3).filter(|other| *other != id).for_each(|other| cluster.power_off(other));
        assert!(time::timeout(Duration::from_millis(200), commit(&connection, 3, producer)).await.is_err());

        let connection = Cluster::connect(id).await;
        for (state, count) in [("Ongoing", 1), ("PrepareCommit", 0)] {
            let request = ListTransactionsRequest::default().with_state_filters(vec![text(state)]);
            let response = connection.call(&request).await.unwrap();
            assert_eq!((response.error_code, response.transaction_states.len()), (0, count), "{state}");
        }
    });
}
