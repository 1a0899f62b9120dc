use super::*;
use crate::invariants::fixture::{
    Fixture, assert_violation, messages, orders, partition_of, producer, set, timed_batch,
};
use bytes::Bytes;
use protocol::messages::{
    WireBrokerId,
    fetch_request::{FetchPartition, FetchTopic},
    fetch_response::{EpochEndOffset, FetchableTopicResponse},
};

const SESSION: i32 = 7;

/// Four batches, of which three are committed.
fn log() -> Fixture {
    Fixture::new(INVARIANT).timed_log(&[0; 4], 3)
}

fn at(offset: i64) -> FetchPartition {
    FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(1_000)
}

fn request(asked: FetchPartition) -> FetchRequest {
    let topic = FetchTopic::default().with_topic_id(orders().topic_id.0).with_partitions(vec![asked]);
    FetchRequest::default().with_topics(vec![topic])
}

/// Returns an entry with the offsets of [`log`], and these of its batches.
fn entry(offsets: &[i64]) -> PartitionData {
    let records = offsets.iter().flat_map(|offset| timed_batch(*offset, 0)).collect();
    PartitionData::default()
        .with_high_watermark(3)
        .with_last_stable_offset(3)
        .with_log_start_offset(0)
        .with_records(Some(records))
}

fn exchange(request: &FetchRequest, entries: Vec<PartitionData>) -> (Bytes, Option<Bytes>) {
    let topic = FetchableTopicResponse::default().with_topic_id(orders().topic_id.0).with_partitions(entries);
    let session_id = if request.session_epoch < 0 { 0 } else { SESSION };
    messages(13, request, Some(FetchResponse::default().with_session_id(session_id).with_responses(vec![topic])))
}

fn fetch(asked: FetchPartition, entry: PartitionData) -> Result<(), String> {
    log().serve(1, exchange(&request(asked), vec![entry])).verdict
}

#[test]
fn batches_are_those_of_log_from_fetch_offset_to_high_watermark() {
    assert_eq!(fetch(at(1), entry(&[1, 2])), Ok(()));
    assert_violation(fetch(at(1), entry(&[0, 1])), "ends before 1");
    assert_violation(fetch(at(0), entry(&[0, 2])), "skips the batch at offset 1");
    assert_violation(fetch(at(2), entry(&[2, 3])), "may only up to 3");
    assert_violation(fetch(at(1), entry(&[]).with_records(Some(timed_batch(1, 9).into()))), "not in the log");
    assert_violation(fetch(at(1), entry(&[1]).with_partition_index(1)), "not requested");
}

#[test]
fn only_first_batch_exceeds_limit_and_it_must() {
    let small = || at(0).with_partition_max_bytes(1);
    assert_eq!(fetch(small(), entry(&[0])), Ok(()));
    assert_violation(fetch(small(), entry(&[0, 1])), "room for 1");
    assert_violation(fetch(small(), entry(&[])), "no records at all");
}

/// Adds `orders-1`, with one committed record.
fn with_second_partition(fixture: Fixture) -> Fixture {
    use protocol::ids::*;
    let partition = TopicPartition { partition: PartitionIndex(1), ..orders() };
    let leader_epoch = LeaderEpoch(0);
    let appended = LogEvent::Appended {
        partition,
        base_offset: Offset(0),
        last_offset: Offset(0),
        leader_epoch,
        crc: 0,
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch::NONE,
        base_sequence: Sequence::NONE,
        kind: storage::event::BatchKind::Plain,
        origin: storage::event::AppendOrigin::Leader,
    };
    let leads = ReplicaEvent::BecameLeader {
        partition,
        leader_epoch,
        partition_epoch: PartitionEpoch(0),
        isr: set(&[1, 2, 3]),
        leader_epoch_start_offset: Offset(0),
        producers: Vec::new(),
        high_watermark: Offset(0),
    };
    let committed = ReplicaEvent::HighWatermark {
        partition,
        leader_epoch,
        leading: true,
        high_watermark: Offset(1),
        log_end_offset: Offset(1),
        isr: set(&[1, 2, 3]),
        maximal_isr: set(&[1, 2, 3]),
        effective_min_isr: 2,
    };
    fixture.record(partition_of(partition, &[1, 2, 3])).replica(1, leads).log(1, appended).replica(1, committed)
}

#[test]
fn records_that_fail_their_check_may_have_taken_the_room_of_another_partition() {
    let beside_failure_at = |offset| {
        let mut request = request(at(0));
        request.topics[0].partitions.insert(0, at(offset).with_partition(1));
        let failed = entry(&[]).with_partition_index(1).with_error_code(ErrorCode::KafkaStorageError.code());
        with_second_partition(log()).serve(1, exchange(&request, vec![failed, entry(&[])])).verdict
    };
    assert_eq!(beside_failure_at(0), Ok(()));
    assert_violation(beside_failure_at(1), "no records at all");
}

#[test]
fn position_decides_between_read_divergence_and_error() {
    let out_of_range = || entry(&[]).with_error_code(ErrorCode::OffsetOutOfRange.code());
    assert_eq!(fetch(at(5), out_of_range()), Ok(()));
    assert_violation(fetch(at(4), out_of_range()), "not a read up to 3");
    assert_violation(fetch(at(3).with_current_leader_epoch(1), entry(&[])), "not UNKNOWN_LEADER_EPOCH");

    let diverging = |end| entry(&[]).with_diverging_epoch(EpochEndOffset::default().with_epoch(0).with_end_offset(end));
    assert_eq!(fetch(at(5).with_last_fetched_epoch(0), diverging(4)), Ok(()));
    assert_violation(fetch(at(5).with_last_fetched_epoch(0), diverging(3)), "not diverging epoch 0 that ends at 4");
}

#[test]
fn open_transaction_holds_last_stable_offset() {
    let verdict = |stable| {
        let fixture = Fixture::new(INVARIANT).timed_log(&[0; 2], 2).data(producer(1, 0));
        fixture.serve(1, exchange(&request(at(3)), vec![entry(&[]).with_last_stable_offset(stable)])).verdict
    };
    assert_eq!(verdict(2), Ok(()));
    assert_violation(verdict(1), "last stable 2 to 2");
    assert_violation(verdict(3), "last stable 2 to 2");
}

#[test]
fn response_has_aborted_transactions_that_were_checked() {
    let exchange = exchange(&request(at(0)).with_isolation_level(1), vec![entry(&[0])]);
    let verdict = |aborted: &[(i64, i64)]| {
        let fixture = log().receive(1, 0, api::Plane::Client, &exchange);
        fixture.read_committed((0, 1), (3, 3), aborted).complete(1, &exchange).verdict
    };
    assert_eq!(verdict(&[]), Ok(()));
    assert_violation(verdict(&[(1, 0)]), "lists the aborted transactions []");
}

#[test]
fn session_omits_only_unchanged_partition_and_takes_each_epoch_once() {
    let session = || log().serve(1, exchange(&request(at(3)).with_session_epoch(0), vec![entry(&[])]));
    let next = |epoch| FetchRequest::default().with_session_id(SESSION).with_session_epoch(epoch);
    assert_eq!(session().serve(1, exchange(&next(1), vec![])).verdict, Ok(()));
    assert_violation(session().delete_below(1, 1).serve(1, exchange(&next(1), vec![])).verdict, "omits it");
    assert_violation(session().serve(1, exchange(&next(2), vec![])).verdict, "accepts the wrong session epoch");

    let rejection = FetchResponse::default().with_error_code(ErrorCode::InvalidFetchSessionEpoch.code());
    assert_violation(session().serve(1, messages(13, &next(1), Some(rejection))).verdict, "rejects the right");
}

#[test]
fn session_is_read_again_when_its_terms_change() {
    let first = request(at(3)).with_session_epoch(0);
    let session = || log().serve(1, exchange(&first, vec![entry(&[])]));
    let next = FetchRequest::default().with_session_id(SESSION).with_session_epoch(1);
    assert_eq!(session().serve(1, exchange(&next, vec![])).verdict, Ok(()));

    // A follower may read the fourth batch, which is not committed.
    let as_follower = next.with_replica_id(WireBrokerId(2));
    assert_eq!(session().serve(1, exchange(&as_follower, vec![entry(&[3])])).verdict, Ok(()));
}

#[test]
fn follower_is_put_off_only_briefly() {
    let empty = || exchange(&request(at(3)).with_replica_id(WireBrokerId(2)), vec![entry(&[])]);
    let after = |count| (0..count).fold(log(), |fixture, _| fixture.wait(1).serve(1, empty())).verdict;
    assert_eq!(after(3), Ok(()));
    assert_violation(after(4), "withheld the batch at offset 3");

    let mut stressed = log();
    stressed.ledger.health.injects_until = crate::time::SimTime::NEVER;
    assert_violation(
        (0..30).fold(stressed, |fixture, _| fixture.wait(1).serve(1, empty())).verdict,
        "from 21 responses",
    );
}

#[test]
fn waiting_fetch_is_woken_by_records() {
    let exchange = exchange(&request(at(2)), vec![entry(&[2])]);
    let after = |seconds| {
        let fixture = Fixture::new(INVARIANT).timed_log(&[0; 4], 2).receive(1, 0, api::Plane::Client, &exchange);
        let fixture = fixture.suspend(1).high_watermark(1, 0, 3, &[1, 2, 3], &[1, 2, 3]);
        fixture.wait(seconds).resume(1, 0).complete(1, &exchange).verdict
    };
    assert_eq!(after(0), Ok(()));
    assert_violation(after(1), "goes on waiting");
}

#[test]
fn error_is_predicted_or_excused() {
    let verdict = |node, code: ErrorCode| {
        let refused = exchange(&request(at(0)), vec![entry(&[]).with_error_code(code.code())]);
        log().publish_metadata(node).serve(node, refused).verdict
    };
    assert_eq!(verdict(1, ErrorCode::TopicAuthorizationFailed), Ok(()));
    assert_violation(verdict(1, ErrorCode::KafkaStorageError), "not a read up to 3");
    assert_violation(verdict(1, ErrorCode::UnknownServerError), "which no fetch may get");
    assert_eq!(verdict(2, ErrorCode::NotLeaderOrFollower), Ok(()));
    assert_violation(verdict(1, ErrorCode::NotLeaderOrFollower), "not a read up to 3");

    let failed = FetchResponse::default().with_error_code(ErrorCode::UnknownServerError.code());
    assert_violation(log().serve(1, messages(13, &request(at(0)), Some(failed))).verdict, "no error of a session");
}
