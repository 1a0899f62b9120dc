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
            is_confirmed: true,
            generation: 1,
            copies: true,
            local_retention_ms: -1,
            local_retention_bytes: -1,
            copy_lag_ms: 0,
            copy_lag_bytes: -1,
        };
        let log = LogConfig { is_mirror: true, tiering: Some(tiering), ..LogConfig::default() };
        let config = ReplicaConfig { log, min_insync_replicas: 1, throttled: ThrottledRoles::default() };
        fixture.partition.locked().set_config(config);

        assert_eq!(fixture.partition.locked().mirrored_offsets(), Err(AppendRejection::StartUnknown));
        assert_eq!(copy(&fixture, &[5, 6]), Err(ErrorCode::OffsetNotAvailable));
    });
}
