use super::*;
use crate::invariants::fixture::{Fixture, assert_violation, epoch_end, list_offsets, messages, orders};
use protocol::messages::{
    ListOffsetsResponse,
    list_offsets_request::ListOffsetsTopic,
    list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse},
    topic_name,
};
use storage::event::{CleanedBatch, LogEvent};

/// The last record is not committed.
fn log() -> Fixture {
    Fixture::new(INVARIANT).timed_log(&[10, 30, 20, 30, 40], 4)
}

fn exchange(
    fixture: Fixture,
    asked: ListOffsetsPartition,
    found: Vec<ListOffsetsPartitionResponse>,
) -> Result<(), String> {
    let asked = ListOffsetsTopic::default().with_name(topic_name("orders")).with_partitions(vec![asked]);
    let found = ListOffsetsTopicResponse::default().with_name(topic_name("orders")).with_partitions(found);
    let request = ListOffsetsRequest::default().with_topics(vec![asked]);
    fixture.serve(1, messages(7, &request, Some(ListOffsetsResponse::default().with_topics(vec![found])))).verdict
}

/// Broker 1 answers a lookup with an offset of leader epoch 0 and its timestamp, or with -1 for all three.
fn lookup(fixture: Fixture, target: i64, (offset, timestamp): (i64, i64)) -> Result<(), String> {
    let found = ListOffsetsPartitionResponse::default().with_offset(offset).with_timestamp(timestamp);
    let found = found.with_leader_epoch(if offset < 0 { -1 } else { 0 });
    exchange(fixture, ListOffsetsPartition::default().with_timestamp(target), vec![found])
}

#[test]
fn ends_of_log_are_exact() {
    assert_eq!(lookup(log(), -1, (4, -1)), Ok(()));
    assert_violation(lookup(log(), -1, (5, -1)), "not offset 4");
    assert_eq!(lookup(log().delete_below(1, 2), -2, (2, -1)), Ok(()));
    assert_violation(lookup(log().delete_below(1, 2), -2, (0, -1)), "not offset 2");
}

#[test]
fn search_finds_first_visible_record_that_is_late_enough() {
    assert_eq!(lookup(log(), 20, (1, 30)), Ok(()));
    assert_violation(lookup(log(), 20, (2, 20)), "not offset 1");
    assert_violation(lookup(log(), 20, (1, 20)), "not offset 1 (timestamp 30");
    assert_violation(lookup(log().delete_below(1, 2), 20, (1, 30)), "not offset 2");
    assert_violation(lookup(log(), 35, (4, 40)), "not offset -1");
}

#[test]
fn largest_timestamp_follows_truncation_and_compaction() {
    let truncated = || log().truncate(1, 5, 4);
    assert_eq!(lookup(log(), -3, (-1, -1)), Ok(()));
    assert_violation(lookup(truncated(), -3, (-1, -1)), "not offset 1");
    assert_violation(lookup(truncated(), -3, (3, 30)), "not offset 1");

    let compacted_on = |broker| {
        let removed =
            CleanedBatch { base_offset: Offset(1), last_offset: Offset(1), crc: None, removed: vec![Offset(1)] };
        truncated().log(
            broker,
            LogEvent::Cleaned { partition: orders(), from: Offset(0), to: Offset(2), batches: vec![removed] },
        )
    };
    assert_violation(lookup(compacted_on(1), -3, (1, 30)), "not offset 3");
    assert_eq!(lookup(compacted_on(2), -3, (1, 30)), Ok(()));
    assert_eq!(lookup(compacted_on(2), -3, (3, 30)), Ok(()));
}

#[test]
fn offset_is_unavailable_only_until_new_leader_has_caught_up() {
    let not_available = || list_offsets(ErrorCode::OffsetNotAvailable, -1);
    assert_eq!(log().lead(1, 1, 5).serve(1, not_available()).verdict, Ok(()));
    assert_violation(log().serve(1, not_available()).verdict, "not offset 4");
    assert_violation(lookup(log().lead(1, 1, 5), 50, (-1, -1)), "not OFFSET_NOT_AVAILABLE");
}

#[test]
fn epoch_ends_where_next_one_starts() {
    assert_eq!(log().lead(1, 2, 5).serve(1, epoch_end(0, 5)).verdict, Ok(()));
    assert_violation(log().serve(1, epoch_end(0, 4)).verdict, "not offset 5");
    assert_violation(log().lead(1, 2, 5).serve(1, epoch_end(1, 5)).verdict, "leader epoch 0)");
}

#[test]
fn response_has_requested_partitions_and_checks_their_leader_epoch() {
    let asked = ListOffsetsPartition::default;
    let found = ListOffsetsPartitionResponse::default;
    assert_violation(exchange(log(), asked(), vec![]), "has no answer");
    assert_violation(exchange(log(), asked(), vec![found().with_partition_index(1)]), "not requested");
    assert_violation(exchange(log(), asked().with_current_leader_epoch(1), vec![found()]), "not UNKNOWN_LEADER_EPOCH");
}

#[test]
fn error_is_predicted_or_excused() {
    let verdict = |fixture: Fixture, code| fixture.publish_metadata(1).serve(1, list_offsets(code, -1)).verdict;
    assert_eq!(verdict(log(), ErrorCode::TopicAuthorizationFailed), Ok(()));
    assert_violation(verdict(log(), ErrorCode::KafkaStorageError), "not offset 4");
    assert_violation(verdict(log(), ErrorCode::UnknownServerError), "which no lookup may get");

    assert_violation(verdict(log(), ErrorCode::NotLeaderOrFollower), "not offset 4");
    assert_eq!(verdict(log().lead(1, 1, 5), ErrorCode::NotLeaderOrFollower), Ok(()));
    // A truncation that has ended before the request arrives is no excuse.
    assert_violation(verdict(log().truncate(1, 5, 4), ErrorCode::NotLeaderOrFollower), "not offset 4");
}
