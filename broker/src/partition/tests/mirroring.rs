//! Tests of appends to a mirror.

use super::*;
use crate::partition::rejection::AppendRejection;
use protocol::record_batch::{
    TimestampType,
    mirroring::{OFFSETS_MAX, gap_marker, validate_mirrored},
};

/// Returns the leader of a mirror whose segments are smaller than a batch.
async fn mirror(isr: &[i32]) -> Fixture {
    let fixture = Fixture::leading(isr).await;
    let log = LogConfig {
        is_mirror: true,
        segment_bytes: 70,
        message_timestamp_type: TimestampType::LogAppendTime,
        ..LogConfig::default()
    };
    let config = ReplicaConfig { log, min_insync_replicas: 1, throttled: ThrottledRoles::default() };
    fixture.partition.locked().set_config(config);
    fixture
}

/// Appends a batch between each two neighbouring offsets, and returns the new end.
fn copy(fixture: &Fixture, boundaries: &[i64]) -> Result<i64, ErrorCode> {
    let mut bytes = Vec::new();
    for pair in boundaries.windows(2) {
        bytes.extend_from_slice(&gap_marker(Offset(pair[0])..Offset(pair[1]), LeaderEpoch(9), WallMillis(1)));
    }
    let headers = validate_mirrored(&bytes).unwrap();
    let appended = fixture.partition.locked().append_mirrored(&mut bytes, &headers);
    assert_eq!(BatchHeader::parse(&bytes).unwrap().max_timestamp, WallMillis(1));
    appended.map(|appended| appended.last_offset.0 + 1).map_err(|error| error.error_code())
}

fn lead_in(fixture: &Fixture, from: i64, to: i64) {
    let mut bytes = gap_marker(Offset(from)..Offset(to), LeaderEpoch::UNKNOWN, WallMillis(-1));
    let headers = validate_mirrored(&bytes).unwrap();
    let appended = fixture.partition.locked().append_mirrored(&mut bytes, &headers);
    assert_eq!(appended.unwrap().last_offset, Offset(to - 1));
}

/// Returns whether a consumer gets a batch at this offset.
fn serves(fixture: &Fixture, offset: i64) -> Result<bool, ErrorCode> {
    let (position, reader) = consumer_at(offset);
    let read = fixture.partition.locked().fetch(&position, &reader, ALL, FetchAttempt::First);
    read.map(|read| read.records.is_some()).map_err(|error| error.error_code())
}

#[test]
fn consumer_at_end_of_mirror_is_out_of_range_and_never_reads_lead_in() {
    run(|| async {
        let fixture = mirror(&[1, 2]).await;
        assert_eq!(copy(&fixture, &[0, 5]), Ok(5));
        fixture.fetch(2, 5);
        lead_in(&fixture, 5, 40);
        assert_eq!(serves(&fixture, 0), Ok(true));
        assert_eq!(serves(&fixture, 5), Ok(false));

        assert_eq!(fixture.fetch(2, 40).log_start_offset, Offset(40));
        assert_eq!(serves(&fixture, 5), Err(ErrorCode::OffsetOutOfRange));
    });
}

#[test]
fn only_replica_of_mirror_starts_after_lead_in_at_once() {
    run(|| async {
        let fixture = mirror(&[1]).await;
        assert_eq!(copy(&fixture, &[0, 5]), Ok(5));
        lead_in(&fixture, 5, 40);
        assert_eq!(fixture.partition.locked().mirrored_offsets(), Ok(Offset(40)..Offset(40)));
    });
}

#[test]
fn lead_in_of_earlier_leader_epoch_deletes_nothing() {
    run(|| async {
        let fixture = mirror(&[1, 2]).await;
        lead_in(&fixture, 0, 40);
        fixture.update(2, 1, 1, &[1, 2]);
        fixture.elect(2, 2, &[1, 2]).finish().await;
        fixture.fetch(2, 40);
        assert_eq!(fixture.partition.locked().mirrored_offsets(), Ok(Offset(0)..Offset(40)));
    });
}

#[test]
fn mirror_appends_only_at_its_log_end() {
    run(|| async {
        let fixture = mirror(&[1]).await;
        assert_eq!(copy(&fixture, &[0, 3, 4, 10]), Ok(10));
        assert_eq!(copy(&fixture, &[4, 10]), Err(ErrorCode::OffsetOutOfRange));
        assert_eq!(copy(&fixture, &[11, 12]), Err(ErrorCode::OffsetOutOfRange));
        for start in (0..5).map(|count| 10 + count * OFFSETS_MAX) {
            assert_eq!(copy(&fixture, &[start, start + OFFSETS_MAX]), Ok(start + OFFSETS_MAX));
        }
    });
}

#[test]
fn mirror_reports_its_end_only_when_that_is_committed() {
    run(|| async {
        let fixture = mirror(&[1, 2]).await;
        assert_eq!(copy(&fixture, &[0, 5]), Ok(5));
        assert_eq!(fixture.partition.locked().mirrored_offsets(), Err(AppendRejection::EndNotCommitted));
        fixture.fetch(2, 5);
        assert_eq!(fixture.partition.locked().mirrored_offsets(), Ok(Offset(0)..Offset(5)));
    });
}

#[test]
fn promotion_admits_producers_and_excludes_copiers() {
    run(|| async {
        let fixture = mirror(&[1]).await;
        assert_eq!(copy(&fixture, &[0, 5]), Ok(5));
        assert_eq!(fixture.append(Acks::All).unwrap_err().error_code(), ErrorCode::PolicyViolation);

        fixture.configure(1, ThrottledRoles::default());
        assert_eq!(copy(&fixture, &[5, 6]), Err(ErrorCode::PolicyViolation));
        assert_eq!(fixture.append(Acks::All).unwrap().base_offset, Offset(5));
    });
}

#[test]
fn tiered_mirror_never_reports_its_local_start_as_its_start() {
    run(|| async {
        let fixture = mirror(&[1]).await;
        assert_eq!(copy(&fixture, &[0, 3, 5]), Ok(5));
        fixture.partition.locked().delete_records(Some(Offset(3))).unwrap();
        let tiering = storage::TieringConfig {
            copies: true,
            local_retention_ms: -1,
            local_retention_bytes: -1,
            copy_lag_ms: 0,
            copy_lag_bytes: -1,
        };
        let log = LogConfig { is_mirror: true, tiering: Some(tiering), ..LogConfig::default() };
        let config = ReplicaConfig { log, min_insync_replicas: 1, throttled: ThrottledRoles::default() };
        fixture.partition.locked().set_config(config);
        assert_eq!(fixture.partition.locked().mirrored_offsets(), Ok(Offset(3)..Offset(5)), "nothing is offloaded");

        let offloaded = protocol::internal::LogStart { offset: Offset(0), generation: Some(0) };
        fixture.partition.locked().restore_log_start(Offset(3), Some(offloaded));
        assert_eq!(fixture.partition.locked().mirrored_offsets(), Err(AppendRejection::StartUnknown));
        assert_eq!(copy(&fixture, &[5, 6]), Err(ErrorCode::OffsetNotAvailable));
    });
}
