use super::INVARIANT;
use crate::event::{ClusterEvent, Impairment};
use crate::invariants::fixture::{Fixture, Messages, assert_violation, messages, orders, producer, set};
use crate::{
    event::Inspection,
    invariants::fixture::files::{directory, synced},
};
use broker_events::ReplicaEvent;
use bytes::Bytes;
use metadata::record::ConfigResource;
use protocol::{
    api::Plane,
    compression::Compression,
    error_code::ErrorCode,
    ids::{
        BrokerId, CoordinatorEpoch, LeaderEpoch, Offset, PartitionEpoch, ProducerEpoch, ProducerId, Sequence,
        WallMillis,
    },
    messages::{
        DescribeProducersRequest, DescribeProducersResponse, ProduceRequest, ProduceResponse, TransactionalId,
        WriteTxnMarkersRequest, WriteTxnMarkersResponse, describe_producers_response::*, produce_request::*,
        produce_response::*, topic_name, write_txn_markers_request::*, write_txn_markers_response::*,
    },
    record_batch::{BatchBuilder, BatchHeader, EndTransactionMarker, patch},
    transaction::TransactionResult,
};
use scenario::fault::FaultKind;
use storage::event::{AppendOrigin, BatchKind, CleanedBatch, LogEvent, LogWrite};
use storage::inspection::{DerivedState, Rewrite};

const DAY_S: u64 = 86_400;

/// Returns a batch of producer 7 with one record, which has no key.
fn batch(epoch: i16, sequence: i32) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.push(WallMillis(0), None, Some(b"v"), &[]);
    builder.finish(ProducerId(7), ProducerEpoch(epoch), Sequence(sequence))
}

fn log_end(fixture: &Fixture) -> Offset {
    fixture.ledger.nodes.replica(BrokerId(1), orders()).unwrap().log_end_offset
}

fn append(mut fixture: Fixture, batch: &[u8]) -> Fixture {
    let mut batches = batch.to_vec();
    patch(&mut batches, log_end(&fixture), LeaderEpoch(0));
    let header = BatchHeader::parse(&batches).unwrap();
    fixture.ledger.written.observe(&LogWrite { partition: orders(), batches });
    let appended = LogEvent::Appended {
        partition: orders(),
        base_offset: header.base_offset,
        last_offset: header.last_offset(),
        leader_epoch: header.leader_epoch,
        crc: header.crc,
        producer_id: header.producer_id,
        producer_epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
        kind: if header.is_control() {
            BatchKind::Control(EndTransactionMarker::from_batch(batch))
        } else {
            BatchKind::Plain
        },
        origin: AppendOrigin::Leader,
    };
    fixture.log(1, appended)
}

fn success(offset: i64) -> PartitionProduceResponse {
    PartitionProduceResponse::default().with_base_offset(offset).with_log_append_time_ms(-1).with_log_start_offset(0)
}

fn error(code: ErrorCode) -> PartitionProduceResponse {
    PartitionProduceResponse::default().with_error_code(code.code())
}

fn error_naming(code: ErrorCode, records: &[i32]) -> PartitionProduceResponse {
    let named = records.iter().map(|index| BatchIndexAndErrorMessage::default().with_batch_index(*index));
    error(code).with_record_errors(named.collect())
}

fn produce(fixture: Fixture, sent: Bytes, appended: Option<Bytes>, result: PartitionProduceResponse) -> Fixture {
    let data = PartitionProduceData::default().with_records(Some(sent));
    let topic = TopicProduceData::default().with_name(topic_name("orders")).with_partition_data(vec![data]);
    let request = ProduceRequest::default().with_acks(-1).with_topic_data(vec![topic]);
    let request = request.with_transactional_id(Some(TransactionalId("payments".into())));
    let topic = TopicProduceResponse::default().with_partition_responses(vec![result]);
    let exchange = messages(9, &request, Some(ProduceResponse::default().with_responses(vec![topic])));

    let mut fixture = fixture.receive(1, 0, Plane::Client, &exchange);
    if let Some(appended) = appended {
        fixture = append(fixture, &appended);
    }
    fixture.complete(1, &exchange)
}

fn accept(fixture: Fixture, sent: Bytes) -> Fixture {
    let offset = log_end(&fixture).0;
    produce(fixture, sent.clone(), Some(sent), success(offset))
}

/// The leader has the sequence numbers 0 to 6 of epoch 1, at the same offsets.
fn written() -> Fixture {
    (0..7).map(|sequence| batch(1, sequence)).fold(Fixture::new(INVARIANT).cluster().lead(1, 0, 0), accept)
}

#[test]
fn batch_has_one_outcome_by_its_epoch_and_sequence() {
    for sent in [batch(1, 7), batch(2, 0)] {
        assert_eq!(accept(written(), sent.clone()).verdict, Ok(()));
        let rejected = produce(written(), sent, None, error(ErrorCode::OutOfOrderSequenceNumber));
        assert_violation(rejected.verdict, "the model allows [Append]");
    }

    let out_of_order = || error(ErrorCode::OutOfOrderSequenceNumber);
    for (sent, result) in [
        (batch(1, 2), success(2)),
        (batch(1, 1), out_of_order()),
        (batch(1, 8), out_of_order()),
        (batch(2, 7), out_of_order()),
        (batch(0, 7), error(ErrorCode::InvalidProducerEpoch)),
    ] {
        assert_eq!(produce(written(), sent.clone(), None, result).verdict, Ok(()));
        assert_violation(produce(written(), sent.clone(), None, success(6)).verdict, "has the outcome Duplicate");
        assert_violation(accept(written(), sent).verdict, "leader 1 appends");
    }
}

#[test]
fn batch_of_unknown_producer_must_not_overtake_retry() {
    let first_of_transaction = |sequence| {
        let mut builder = BatchBuilder::new(Compression::None).transactional();
        builder.push(WallMillis(0), None, Some(b"v"), &[]);
        builder.finish(ProducerId(8), ProducerEpoch(0), Sequence(sequence))
    };
    let failed = || produce(written(), first_of_transaction(3), None, error(ErrorCode::NotEnoughReplicas));

    assert_eq!(accept(written(), first_of_transaction(4)).verdict, Ok(()));
    assert_eq!(accept(failed(), first_of_transaction(3)).verdict, Ok(()));
    let rejected = produce(failed(), first_of_transaction(4), None, error(ErrorCode::OutOfOrderSequenceNumber));
    assert_eq!(rejected.verdict, Ok(()));
    assert_violation(accept(failed(), first_of_transaction(4)).verdict, "overtakes the retry of sequence 3");
}

#[test]
fn response_and_log_must_match_request() {
    for (appended, result, violation) in [
        (batch(1, 8), success(7), "is not the topic's form"),
        (batch(1, 7), success(6), "base offset 6"),
        (batch(1, 7), success(7).with_log_append_time_ms(5), "append time 5"),
        (batch(1, 7), success(7).with_log_start_offset(1), "log start offset 1"),
        (batch(1, 7), error(ErrorCode::NotEnoughReplicas), "but has appended it"),
    ] {
        assert_violation(produce(written(), batch(1, 7), Some(appended), result).verdict, violation);
    }
}

#[test]
fn retry_is_appended_again_only_after_truncation_or_expiry() {
    assert_eq!(accept(written().truncate(1, 7, 6), batch(1, 6)).verdict, Ok(()));
    assert_eq!(accept(written().wait(DAY_S), batch(1, 6)).verdict, Ok(()));

    let deleted = LogEvent::StartAdvanced { partition: orders(), to: Offset(7), kept_bytes: 0 };
    let removed = CleanedBatch { base_offset: Offset(6), last_offset: Offset(6), crc: None, removed: vec![Offset(6)] };
    let cleaned = LogEvent::Cleaned { partition: orders(), from: Offset(0), to: Offset(7), batches: vec![removed] };
    for fixture in [written().wait(DAY_S - 1), written().log(1, deleted), written().log(1, cleaned)] {
        assert_violation(accept(fixture, batch(1, 6)).verdict, "the model allows [Duplicate");
    }
}

#[test]
fn rejection_names_exactly_the_invalid_records() {
    let verdict = |named: &[i32]| {
        let mut builder = BatchBuilder::new(Compression::None);
        for key in [None, Some(b"k".as_slice()), None] {
            builder.push(WallMillis(0), key, Some(b"v"), &[]);
        }
        let sent = builder.finish(ProducerId(7), ProducerEpoch(1), Sequence(7));
        let compacted = written().configure(ConfigResource::Topic("orders".into()), "cleanup.policy", Some("compact"));
        produce(compacted, sent, None, error_naming(ErrorCode::InvalidRecord, named)).verdict
    };

    assert_eq!(verdict(&[0, 2]), Ok(()));
    for named in [vec![], vec![0], vec![2, 0], vec![0, 1, 2], vec![0, 2, 3]] {
        assert_violation(verdict(&named), "names the wrong records");
    }
}

#[test]
fn topic_config_decides_error() {
    for (name, value, code) in [
        ("max.message.bytes", "68", ErrorCode::MessageTooLarge),
        ("cleanup.policy", "compact", ErrorCode::InvalidRecord),
        ("message.timestamp.before.max.ms", "1", ErrorCode::InvalidTimestamp),
    ] {
        let configured = || written().configure(ConfigResource::Topic("orders".into()), name, Some(value));
        let rejection = if code == ErrorCode::MessageTooLarge { error(code) } else { error_naming(code, &[0]) };
        assert_eq!(produce(configured(), batch(1, 7), None, rejection).verdict, Ok(()));
        assert_violation(accept(configured(), batch(1, 7)).verdict, "the model allows [Reject");
        assert_violation(produce(written(), batch(1, 7), None, error(code)).verdict, "the model allows [Append]");
    }
}

#[test]
fn small_isr_rejects_batch_with_acks_all() {
    let with_isr = |isr: &[i32]| {
        let fixture = written().configure(ConfigResource::Topic("orders".into()), "min.insync.replicas", Some("2"));
        let image = &fixture.ledger.metadata.image;
        let published = ReplicaEvent::MetadataImage { next: image.offset(), digest: image.digest() };
        fixture.replica(1, published).wait(20).high_watermark(1, 0, 7, isr, isr)
    };
    let reject = |fixture| produce(fixture, batch(1, 7), None, error(ErrorCode::NotEnoughReplicas));
    assert_eq!(reject(with_isr(&[1])).verdict, Ok(()));
    assert_violation(reject(with_isr(&[1, 2])).verdict, "the model allows [Append]");
    assert_violation(accept(with_isr(&[1]), batch(1, 7)).verdict, "the model allows [Reject");
}

/// An administrator aborts a transaction of producer 7. The leader appends the marker if it reports success.
fn write_marker(fixture: Fixture, epoch: i16, coordinator_epoch: i32, code: ErrorCode) -> Fixture {
    let topic = WritableTxnMarkerTopic::default().with_name(topic_name("orders")).with_partition_indexes(vec![0]);
    let sent = WritableTxnMarker::default().with_producer_id(ProducerId(7).into()).with_producer_epoch(epoch);
    let sent = sent.with_coordinator_epoch(coordinator_epoch).with_topics(vec![topic]);
    let result = WritableTxnMarkerPartitionResult::default().with_error_code(code.code());
    let topic = WritableTxnMarkerTopicResult::default().with_partitions(vec![result]);
    let results = vec![WritableTxnMarkerResult::default().with_topics(vec![topic])];
    let request = WriteTxnMarkersRequest::default().with_markers(vec![sent]);
    let exchange = messages(1, &request, Some(WriteTxnMarkersResponse::default().with_markers(results)));

    let mut fixture = fixture.receive(1, 0, Plane::Client, &exchange);
    if code == ErrorCode::None {
        fixture = append_marker(fixture, epoch, coordinator_epoch);
    }
    fixture.complete(1, &exchange)
}

fn append_marker(fixture: Fixture, epoch: i16, coordinator_epoch: i32) -> Fixture {
    let marker = EndTransactionMarker {
        result: TransactionResult::Abort,
        coordinator_epoch: CoordinatorEpoch(coordinator_epoch),
    };
    let next_event_at = WallMillis(super::wall_clock(&fixture.ledger, BrokerId(1)).0 + 1);
    append(fixture, &marker.to_batch(producer(7, epoch), next_event_at))
}

#[test]
fn marker_is_fenced_by_producer_epoch_and_coordinator_epoch() {
    let marked = || write_marker(written(), 2, 5, ErrorCode::None);
    for (epoch, coordinator_epoch, code) in
        [(1, 5, ErrorCode::InvalidProducerEpoch), (2, 4, ErrorCode::TransactionCoordinatorFenced)]
    {
        assert_eq!(write_marker(marked(), epoch, coordinator_epoch, code).verdict, Ok(()));
        assert_violation(
            write_marker(marked(), epoch, coordinator_epoch, ErrorCode::None).verdict,
            "the request has only",
        );
        assert_violation(append_marker(marked(), epoch, coordinator_epoch).verdict, "has the outcome Append");
        assert_violation(write_marker(marked(), 2, 5, code).verdict, "the model allows [Append]");
    }
}

#[test]
fn description_must_equal_log() {
    let verdict = |states: Vec<ProducerState>| {
        let partition = PartitionResponse::default().with_active_producers(states);
        let topic = TopicResponse::default().with_name(topic_name("orders")).with_partitions(vec![partition]);
        let response = DescribeProducersResponse::default().with_topics(vec![topic]);
        written().serve(1, messages(0, &DescribeProducersRequest::default(), Some(response))).verdict
    };
    let state = || {
        let state = ProducerState::default().with_producer_id(ProducerId(7).into()).with_producer_epoch(1);
        state.with_last_sequence(6).with_last_timestamp(0).with_coordinator_epoch(-1).with_current_txn_start_offset(-1)
    };
    assert_eq!(verdict(vec![state()]), Ok(()));
    assert_violation(verdict(Vec::new()), "has no producer state");
    assert_violation(verdict(vec![state().with_last_sequence(5)]), "has producer epoch 1 and last sequence 5");
    assert_violation(verdict(vec![state().with_last_timestamp(1)]), "last timestamp 1");
    assert_violation(verdict(vec![state().with_coordinator_epoch(0)]), "coordinator epoch");
    assert_violation(verdict(vec![state().with_current_txn_start_offset(6)]), "transaction start");
}

/// Returns the state after those batches of [`written`] that have these sequence numbers.
fn replayed(sequences: std::ops::Range<i32>) -> storage::ProducerState {
    let mut state = storage::ProducerState::new(Offset::ZERO);
    for sequence in sequences {
        let header = BatchHeader::parse(&batch(1, sequence)).unwrap();
        state.apply(&BatchHeader { base_offset: Offset(sequence.into()), ..header }, None);
    }
    state
}

#[test]
fn rewritten_state_and_each_snapshot_match_batches_below_them() {
    let verdict = |producers, snapshot: storage::ProducerState| {
        let state =
            DerivedState { after: Rewrite::Opening, log_end_offset: Offset(7), segments: Vec::new(), producers };
        let log = directory(&[synced("3.snapshot", snapshot.encode_snapshot())]);
        written().inspect(1, &Inspection::RewrittenLog { in_use: Some(orders()), state, log }).verdict
    };
    assert_eq!(verdict(replayed(0..7), replayed(0..3)), Ok(()));
    assert_violation(verdict(replayed(3..7), replayed(0..3)), "it has forgotten the batch at offset 2");
    assert_violation(
        verdict(replayed(0..7), replayed(0..4)),
        "its snapshot at 3 has producer epoch 1 and last sequence 3",
    );
}

#[test]
fn producers_survive_deletion_and_new_snapshot_is_readable() {
    let verdict = |after, producers| {
        let state = DerivedState { after, log_end_offset: Offset(7), segments: Vec::new(), producers };
        let log = directory(&[synced("7.snapshot", vec![0; 4])]);
        written().inspect(1, &Inspection::RewrittenLog { in_use: Some(orders()), state, log }).verdict
    };
    assert_eq!(verdict(Rewrite::Deletion, replayed(0..7)), Ok(()));
    assert_violation(verdict(Rewrite::Deletion, replayed(3..7)), "it has forgotten the batch at offset 2");
    assert_eq!(verdict(Rewrite::Opening, replayed(0..7)), Ok(()));
    assert_violation(verdict(Rewrite::Roll, replayed(0..7)), "its new snapshot at 7 is unreadable");
}

#[test]
fn new_leader_must_retain_last_five_batches() {
    let verdict = |first_replayed: i32| {
        let state = replayed(first_replayed..7);
        let elected = ReplicaEvent::BecameLeader {
            partition: orders(),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            isr: set(&[1, 2, 3]),
            leader_epoch_start_offset: Offset(7),
            producers: state.iter().map(|(id, entry)| (id, *entry)).collect(),
            high_watermark: Offset(0),
        };
        written().replica(1, elected).verdict
    };
    assert_eq!(verdict(2), Ok(()));
    assert_violation(verdict(3), "has forgotten the batch at offset 2");
}

#[test]
fn steady_leader_does_not_deny_its_role() {
    let after = |seconds| {
        let fixture = written().publish_metadata(1).wait(seconds);
        produce(fixture, batch(1, 7), None, error(ErrorCode::NotLeaderOrFollower)).verdict
    };
    assert_eq!(after(0), Ok(()));
    assert_violation(after(2), "is the undisturbed leader");
}

/// Returns a Produce request with the first batch of a transaction, and a response with `code`.
fn refused_transactional_batch(version: i16, code: ErrorCode) -> Messages {
    let mut builder = BatchBuilder::new(Compression::None).transactional();
    builder.push(WallMillis(0), None, Some(b"v"), &[]);
    let sent = builder.finish(ProducerId(7), ProducerEpoch(1), Sequence(7));
    let data = PartitionProduceData::default().with_records(Some(sent));
    let topic = TopicProduceData::default().with_name(topic_name("orders")).with_partition_data(vec![data]);
    let request = ProduceRequest::default().with_acks(-1).with_topic_data(vec![topic]);
    let request = request.with_transactional_id(Some(TransactionalId("payments".into())));
    let topic = TopicProduceResponse::default().with_partition_responses(vec![error(code)]);
    messages(version, &request, Some(ProduceResponse::default().with_responses(vec![topic])))
}

/// Broker 1 gets the first batch of a transaction, and returns `code`. Meanwhile broker 2 may refuse the producer.
fn refuse_transaction(refusal: Option<ErrorCode>, code: ErrorCode) -> Result<(), String> {
    use protocol::messages::{
        AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
        add_partitions_to_txn_request::AddPartitionsToTxnTransaction, add_partitions_to_txn_response::*,
    };
    let exchange = refused_transactional_batch(9, code);
    let mut fixture = written().receive(1, 0, Plane::Client, &exchange).suspend(1);

    if let Some(refusal) = refusal {
        let asked = AddPartitionsToTxnTransaction::default().with_producer_id(ProducerId(7).into());
        let request = AddPartitionsToTxnRequest::default().with_transactions(vec![asked]);
        let partition = AddPartitionsToTxnPartitionResult::default().with_partition_error_code(refusal.code());
        let topic = AddPartitionsToTxnTopicResult::default().with_results_by_partition(vec![partition]);
        let result = AddPartitionsToTxnResult::default().with_topic_results(vec![topic]);
        let response = AddPartitionsToTxnResponse::default().with_results_by_transaction(vec![result]);
        let verification = messages(4, &request, Some(response));
        fixture = fixture.receive(2, 1, Plane::Client, &verification).complete(2, &verification);
    }
    fixture.resume(1, 0).complete(1, &exchange).verdict
}

#[test]
fn final_error_of_verification_needs_refusal_of_coordinator() {
    use ErrorCode::{InvalidProducerEpoch, InvalidTxnState, NotCoordinator, NotEnoughReplicas, ProducerFenced};
    assert_eq!(refuse_transaction(None, NotEnoughReplicas), Ok(()));
    assert_eq!(refuse_transaction(Some(ProducerFenced), InvalidProducerEpoch), Ok(()));
    for refusal in [None, Some(NotCoordinator), Some(ProducerFenced)] {
        assert_violation(refuse_transaction(refusal, InvalidTxnState), "has the outcome Reject(InvalidTxnState)");
    }
}

#[test]
fn marker_during_verification_explains_abortable_transaction() {
    let verdict = |version, has_marker| {
        let exchange = refused_transactional_batch(version, ErrorCode::TransactionAbortable);
        let mut fixture = written().receive(1, 1, Plane::Client, &exchange).suspend(1);
        if has_marker {
            fixture = write_marker(fixture, 1, 5, ErrorCode::None);
        }
        fixture.resume(1, 1).complete(1, &exchange).verdict
    };
    assert_eq!(verdict(11, true), Ok(()));
    assert_violation(verdict(11, false), "has the outcome Reject(TransactionAbortable)");
    // With transaction version 2 the producer must retry.
    assert_violation(verdict(12, true), "has the outcome Reject(TransactionAbortable)");
    // An old client does not know this code.
    assert_violation(verdict(9, true), "has the outcome Reject(TransactionAbortable)");
}

#[test]
fn steady_leader_must_not_claim_failed_disk_or_unknown_topic() {
    for code in [ErrorCode::KafkaStorageError, ErrorCode::UnknownTopicOrPartition] {
        let verdict = |damaged_broker| {
            let fixture = written().publish_metadata(1).wait(5);
            let damage = ClusterEvent::Corrupted { broker: damaged_broker, partition: orders(), offset: Offset(0) };
            produce(fixture.inject(damage), batch(1, 7), None, error(code)).verdict
        };
        assert_eq!(verdict(1), Ok(()));
        assert_violation(verdict(2), "is the undisturbed leader");
    }
}

/// Returns a leader whose disk has had a fault for this many seconds.
fn under(kind: FaultKind, seconds: u64) -> Fixture {
    let began = ClusterEvent::FaultBegan { id: 1, kind, what: String::new(), impairs: Impairment::Nodes(vec![1]) };
    published(written()).wait(2).inject(began).wait(seconds)
}

fn published(fixture: Fixture) -> Fixture {
    let next = fixture.ledger.metadata.image.offset();
    fixture.replica(1, ReplicaEvent::MetadataImage { next, digest: 0 })
}

/// Returns a Produce request with acks=0.
fn unacknowledged(sent: Bytes) -> Messages {
    let data = PartitionProduceData::default().with_records(Some(sent));
    let topic = TopicProduceData::default().with_name(topic_name("orders")).with_partition_data(vec![data]);
    messages(9, &ProduceRequest::default().with_acks(0).with_topic_data(vec![topic]), None)
}

#[test]
fn batch_is_neither_rejected_nor_dropped_until_its_disk_may_have_failed() {
    let rejected = |fixture| produce(fixture, batch(1, 7), None, error(ErrorCode::KafkaStorageError)).verdict;
    let dropped = |fixture: Fixture| {
        let exchange = unacknowledged(batch(1, 7));
        fixture.receive(1, 0, Plane::Client, &exchange).complete(1, &exchange).verdict
    };
    for kind in [FaultKind::ReplicaStall, FaultKind::DiskHang] {
        assert_violation(rejected(under(kind, 8)), "returns KAFKA_STORAGE_ERROR, although its disk is slow at worst");
        assert_violation(dropped(under(kind, 8)), "drops a batch with acks=0");
    }
    for (kind, seconds) in [(FaultKind::DiskHang, 30), (FaultKind::DiskError, 0)] {
        assert_eq!(rejected(under(kind, seconds)), Ok(()));
        assert_eq!(dropped(under(kind, seconds)), Ok(()));
    }
}
