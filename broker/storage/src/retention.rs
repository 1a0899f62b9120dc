//! Pure. Log retention: selects the oldest segments that `retention.ms` and `retention.bytes` make eligible for
//! deletion.
//!
//! A segment that extends past the high watermark is never eligible, so uncommitted records are never deleted
//! (`UnifiedLog.deleteOldSegments`, KAFKA-5634). Called by [`crate::log::Log::apply_retention`].
//! `broker/src/replica_manager/retention.rs` drives retention and lists the files involved.

use crate::config::LogConfig;
use protocol::ids::{Offset, WallMillis};
use runtime::mutant;

/// The properties of a segment that retention depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RetentionCandidate {
    /// The offset after the segment's last record.
    pub end_offset: Offset,
    /// The segment size in bytes.
    pub size: u64,
    /// The largest record timestamp, or the file's modification time if the records have none.
    pub largest_timestamp: WallMillis,
}

/// Returns how many of the oldest segments can be deleted. The last of `segments` is the active segment: it is never
/// deleted while empty, and otherwise the log must roll first.
///
/// A segment is deleted if its largest timestamp is older than `retention.ms`, or if the log still holds at least
/// `retention.bytes` without it. Nothing is deleted unless `cleanup.policy` includes `delete`.
#[mutant("retention-past-hw", expired.min(segments.iter().take_while(committed).count()) => expired)]
pub(crate) fn deletable_count(
    segments: &[RetentionCandidate],
    config: &LogConfig,
    high_watermark: Offset,
    now: WallMillis,
) -> usize {
    let committed = |segment: &&RetentionCandidate| segment.end_offset <= high_watermark;
    let expired = beyond_retention(segments, config, now);
    expired.min(segments.iter().take_while(committed).count())
}

/// Like [`deletable_count`], but ignores the high watermark.
fn beyond_retention(segments: &[RetentionCandidate], config: &LogConfig, now: WallMillis) -> usize {
    if !config.deletes {
        return 0;
    }
    let size: u64 = segments.iter().map(|segment| segment.size).sum();
    let mut excess = u64::try_from(config.retention_bytes).map_or(0, |limit| size.saturating_sub(limit));
    let mut count = 0;
    for segment in segments {
        let is_empty_and_active = segment.size == 0 && count + 1 == segments.len();
        let too_old =
            config.retention_ms >= 0 && now.0.saturating_sub(segment.largest_timestamp.0) > config.retention_ms;
        let too_large = excess > 0 && excess >= segment.size;
        if is_empty_and_active || !(too_old || too_large) {
            break;
        }
        excess = excess.saturating_sub(segment.size);
        count += 1;
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn log() -> impl Strategy<Value = Vec<RetentionCandidate>> {
        prop::collection::vec((1..20i64, 0..1000u64, 0..5000i64), 1..12).prop_map(|segments| {
            let mut end = 0;
            let candidate = |(records, size, largest_timestamp)| {
                end += records;
                RetentionCandidate { end_offset: Offset(end), size, largest_timestamp: WallMillis(largest_timestamp) }
            };
            segments.into_iter().map(candidate).collect()
        })
    }

    fn config(retention_ms: i64, retention_bytes: i64) -> LogConfig {
        LogConfig { retention_ms, retention_bytes, ..LogConfig::default() }
    }

    #[test]
    fn time_retention_deletes_segment_when_largest_timestamp_exceeds_limit() {
        let candidate = |end, largest_timestamp| RetentionCandidate {
            end_offset: Offset(end),
            size: 10,
            largest_timestamp: WallMillis(largest_timestamp),
        };
        let segments = [candidate(5, 1000), candidate(9, 2000), candidate(12, 1000)];
        let expired_at = |now| deletable_count(&segments, &config(500, -1), Offset(12), WallMillis(now));
        assert_eq!([1500, 1501, 2500, 2501].map(expired_at), [0, 1, 1, 3]);
        assert_eq!(
            deletable_count(&segments, &config(-1, -1), Offset(12), WallMillis(i64::MAX)),
            0,
            "retention.ms=-1 is unlimited"
        );
    }

    #[test]
    fn size_retention_keeps_at_least_retention_bytes() {
        let segments = [30, 30, 40].map(|size| RetentionCandidate {
            end_offset: Offset(9),
            size,
            largest_timestamp: WallMillis(0),
        });
        let expired_with = |bytes| deletable_count(&segments, &config(-1, bytes), Offset(9), WallMillis(0));
        assert_eq!([-1, 100, 71, 70, 40, 39, 0].map(expired_with), [0, 0, 0, 1, 2, 2, 3]);
    }

    proptest! {
        #[test]
        fn retention_deletes_only_oldest_eligible_committed_segments(
            segments in log(), ms in -1..5000i64, bytes in -1..8000i64, high_watermark in 0..200i64, now in 0..10_000i64,
        ) {
            let count = deletable_count(&segments, &config(ms, bytes), Offset(high_watermark), WallMillis(now));
            let now = WallMillis(now);
            let (deleted, kept) = segments.split_at(count);
            let size = |segments: &[RetentionCandidate]| segments.iter().map(|segment| segment.size).sum::<u64>();
            for (at, segment) in deleted.iter().enumerate() {
                prop_assert!(segment.end_offset.0 <= high_watermark);
                let too_old = ms >= 0 && now.0 - segment.largest_timestamp.0 > ms;
                let too_large = bytes >= 0 && size(&segments[at + 1..]) >= bytes as u64;
                prop_assert!(too_old || too_large);
            }
            // The first retained segment is within `retention.ms`, the empty active segment, or not fully committed.
            if let Some(first) = kept.first() {
                let old = ms >= 0 && now.0 - first.largest_timestamp.0 > ms;
                let active = kept.len() == 1 && first.size == 0;
                prop_assert!(!old || active || first.end_offset.0 > high_watermark);
            }
        }

        #[test]
        fn retention_deletes_nothing_without_delete_policy(segments in log(), now in 0..10_000i64) {
            let config = LogConfig { deletes: false, ..config(0, 0) };
            prop_assert_eq!(deletable_count(&segments, &config, Offset(i64::MAX), WallMillis(now)), 0);
        }

        #[test]
        fn retention_is_monotonic_in_time_and_high_watermark(
            segments in log(), ms in 0..5000i64, high_watermark in 0..200i64, now in 0..10_000i64, later in 0..5000i64,
        ) {
            let at = |high_watermark, now| deletable_count(&segments, &config(ms, -1), Offset(high_watermark), WallMillis(now));
            prop_assert!(at(high_watermark, now) <= at(high_watermark, now + later));
            prop_assert!(at(high_watermark, now) <= at(high_watermark + later, now));
        }
    }
}
