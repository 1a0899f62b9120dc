//! Pure. Compaction policy: the cleanable range of a log, whether compaction is due, and how segments are grouped.
//!
//! The rules are those of `LogCleanerManager.cleanableOffsets`, `LogToClean` and `Cleaner.groupSegmentsBySize`.

use crate::config::LogConfig;
use protocol::ids::{Offset, WallMillis};
use runtime::mutant;

/// The properties of a segment that the compaction policy uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CleanerSegmentInfo {
    pub base_offset: Offset,
    /// The size of the log file, in bytes.
    pub size: u64,
    /// The size of the offset index, in bytes.
    pub index_bytes: u64,
    /// The size of the time index, in bytes.
    pub time_index_bytes: u64,
    /// The timestamp of the first batch.
    pub first_timestamp: Option<WallMillis>,
    /// The largest timestamp of any batch.
    pub largest_timestamp: WallMillis,
}

/// The offsets of a log that bound its cleanable range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogOffsets {
    /// The offset below which the log is known to be compacted.
    pub first_dirty: Offset,
    pub log_start_offset: Offset,
    pub log_end_offset: Offset,
    /// The last stable offset, which never exceeds the high watermark.
    pub last_stable_offset: Offset,
}

/// The offset range of a log that may be compacted, and its size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanableRange {
    /// The start of the range. Below it each key has one record.
    pub first_dirty: Offset,
    /// The exclusive end of the range.
    pub first_uncleanable: Offset,
    /// The size in bytes of the segments below the first dirty offset.
    pub clean_bytes: u64,
    /// The size in bytes of the dirty segments that end within the range.
    pub cleanable_bytes: u64,
    /// Whether a dirty record is older than `max.compaction.lag.ms`.
    pub is_overdue: bool,
}

impl CleanableRange {
    /// Returns the cleanable bytes as a fraction of the clean and cleanable bytes, from 0 to 1.
    pub fn dirty_ratio(&self) -> f64 {
        let total = self.clean_bytes + self.cleanable_bytes;
        if total == 0 { 0.0 } else { self.cleanable_bytes as f64 / total as f64 }
    }

    /// Whether compaction is due: the dirty ratio exceeds `min.cleanable.dirty.ratio`, or the log is overdue.
    pub fn is_due(&self, config: &LogConfig) -> bool {
        self.cleanable_bytes > 0 && (self.is_overdue || self.dirty_ratio() > config.min_cleanable_dirty_ratio)
    }
}

/// Returns the cleanable range of a log. The last of `segments` is the active one, which is never compacted.
pub(crate) fn cleanable(
    segments: &[CleanerSegmentInfo],
    at: &LogOffsets,
    config: &LogConfig,
    now: WallMillis,
) -> CleanableRange {
    // A checkpointed offset outside the log is stale, so the whole log counts as dirty.
    let is_valid = at.log_start_offset <= at.first_dirty && at.first_dirty <= at.log_end_offset;
    let first_dirty = if is_valid { at.first_dirty } else { at.log_start_offset };
    let (active, closed) = segments.split_last().expect("a log has an active segment");
    let dirty = if first_dirty >= active.base_offset { &[] } else { &closed[segment_index(closed, first_dirty)..] };

    let mut limit = at.last_stable_offset.min(active.base_offset);
    if let Some(too_recent) = first_within_min_lag(dirty, config, now) {
        limit = limit.min(too_recent);
    }
    let first_uncleanable = limit.max(first_dirty);

    // The sizes count only whole segments.
    let uncleanable_segment = if first_uncleanable >= active.base_offset {
        active
    } else {
        &closed[segment_index(closed, first_uncleanable)]
    };
    CleanableRange {
        first_dirty,
        first_uncleanable,
        clean_bytes: size_below(closed, first_dirty),
        cleanable_bytes: size_below(dirty, uncleanable_segment.base_offset),
        is_overdue: exceeds_max_lag(dirty, config, now),
    }
}

/// Returns the base offset of the first segment with a record that is younger than `min.compaction.lag.ms`.
#[mutant("compaction-ignores-min-lag", now.0.saturating_sub(config.min_compaction_lag_ms) => now.0)]
fn first_within_min_lag(segments: &[CleanerSegmentInfo], config: &LogConfig, now: WallMillis) -> Option<Offset> {
    if config.min_compaction_lag_ms <= 0 {
        return None;
    }
    let cutoff_ms = now.0.saturating_sub(config.min_compaction_lag_ms);
    let segment = segments.iter().find(|segment| segment.largest_timestamp.0 > cutoff_ms)?;
    Some(segment.base_offset)
}

/// Returns whether the first timestamp of any segment is older than `max.compaction.lag.ms`.
fn exceeds_max_lag(segments: &[CleanerSegmentInfo], config: &LogConfig, now: WallMillis) -> bool {
    let cutoff_ms = now.0.saturating_sub(config.max_compaction_lag_ms);
    let mut first_timestamps = segments.iter().filter_map(|segment| segment.first_timestamp);
    first_timestamps.any(|timestamp| timestamp.0 > 0 && timestamp.0 < cutoff_ms)
}

/// Returns the bytes of the segments that start below `offset`.
fn size_below(segments: &[CleanerSegmentInfo], offset: Offset) -> u64 {
    let count = segments.partition_point(|segment| segment.base_offset < offset);
    segments[..count].iter().map(|segment| segment.size).sum()
}

/// Returns the index of the segment that contains `offset`, or 0 if the offset precedes all segments.
fn segment_index(segments: &[CleanerSegmentInfo], offset: Offset) -> usize {
    segments.partition_point(|segment| segment.base_offset <= offset).saturating_sub(1)
}

/// Returns the number of segments in each group that is merged into one cleaned segment. A group's size is limited by
/// `segment.bytes`, its indexes by `segment.index.bytes`, and its offsets must fit one index.
pub(crate) fn groups(segments: &[CleanerSegmentInfo], first_uncleanable: Offset, config: &LogConfig) -> Vec<usize> {
    let mut groups = Vec::new();
    let mut rest = segments;
    while let Some(first) = rest.first() {
        let mut size = first.size;
        let mut index = first.index_bytes;
        let mut time_index = first.time_index_bytes;
        let mut count = 1;
        while let Some(next) = rest.get(count) {
            let last_offset = rest.get(count + 1).map_or(first_uncleanable, |after| after.base_offset).plus(-1);
            let fits = size + next.size <= config.segment_bytes
                && index + next.index_bytes <= config.segment_index_bytes
                && time_index + next.time_index_bytes <= config.segment_index_bytes
                && (next.size == 0 || last_offset.0 - first.base_offset.0 <= i64::from(i32::MAX));
            if !fits {
                break;
            }
            size += next.size;
            index += next.index_bytes;
            time_index += next.time_index_bytes;
            count += 1;
        }
        groups.push(count);
        rest = &rest[count..];
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn segment(base_offset: i64, size: u64, timestamp: i64) -> CleanerSegmentInfo {
        CleanerSegmentInfo {
            base_offset: Offset(base_offset),
            size,
            index_bytes: size / 10,
            time_index_bytes: size / 10,
            first_timestamp: Some(WallMillis(timestamp)),
            largest_timestamp: WallMillis(timestamp),
        }
    }

    fn at(first_dirty: i64, last_stable_offset: i64) -> LogOffsets {
        LogOffsets {
            first_dirty: Offset(first_dirty),
            log_start_offset: Offset(0),
            log_end_offset: Offset(40),
            last_stable_offset: Offset(last_stable_offset),
        }
    }

    const SEGMENTS: [i64; 4] = [0, 10, 20, 30];

    fn log() -> Vec<CleanerSegmentInfo> {
        SEGMENTS.into_iter().map(|base| segment(base, 100, 1000 + base)).collect()
    }

    fn compacted() -> LogConfig {
        LogConfig { compacts: true, deletes: false, ..LogConfig::default() }
    }

    fn bounds(position: LogOffsets, config: &LogConfig, now: i64) -> (i64, i64, u64, u64) {
        let found = cleanable(&log(), &position, config, WallMillis(now));
        (found.first_dirty.0, found.first_uncleanable.0, found.clean_bytes, found.cleanable_bytes)
    }

    #[test]
    fn cleanable_range_excludes_active_segment_and_unstable_offsets() {
        assert_eq!(bounds(at(0, 40), &compacted(), 2000), (0, 30, 0, 300));
        assert_eq!(bounds(at(0, 15), &compacted(), 2000), (0, 15, 0, 100), "a partly cleanable segment does not count");
        assert_eq!(bounds(at(20, 40), &compacted(), 2000), (20, 30, 200, 100));
        assert_eq!(bounds(at(30, 40), &compacted(), 2000), (30, 30, 300, 0));
        assert_eq!(bounds(at(35, 40), &compacted(), 2000), (35, 35, 300, 0));
        assert_eq!(bounds(at(20, 5), &compacted(), 2000), (20, 20, 200, 0), "the high watermark moved backwards");
    }

    #[test]
    fn cleanable_range_excludes_segments_within_min_compaction_lag() {
        let config = LogConfig { min_compaction_lag_ms: 100, ..compacted() };
        assert_eq!(bounds(at(0, 40), &config, 1115), (0, 20, 0, 200));
        assert_eq!(bounds(at(0, 40), &config, 1099), (0, 0, 0, 0));
        assert_eq!(bounds(at(0, 40), &config, 5000), (0, 30, 0, 300));
    }

    #[test]
    fn first_dirty_offset_resets_to_log_start_when_out_of_range() {
        assert_eq!(bounds(at(41, 40), &compacted(), 2000), (0, 30, 0, 300));
        let moved = LogOffsets { log_start_offset: Offset(15), ..at(3, 40) };
        assert_eq!(bounds(moved, &compacted(), 2000).0, 15);
    }

    #[test]
    fn compaction_is_due_when_dirty_ratio_or_max_lag_is_exceeded() {
        let due =
            |position, config: &LogConfig, now| cleanable(&log(), &position, config, WallMillis(now)).is_due(config);
        let half = LogConfig { min_cleanable_dirty_ratio: 0.5, ..compacted() };
        assert!(due(at(10, 40), &half, 2000));
        assert!(!due(at(20, 40), &half, 2000));
        let exactly = LogConfig { min_cleanable_dirty_ratio: 1.0, ..compacted() };
        assert!(!due(at(0, 40), &exactly, 2000), "the ratio must be exceeded, as in LogCleanerManager");
        let lag = LogConfig { max_compaction_lag_ms: 500, ..exactly };
        assert!(!due(at(0, 40), &lag, 1500));
        assert!(due(at(0, 40), &lag, 1501));
        assert!(!due(at(30, 40), &lag, 9000), "only the active segment is dirty");
        assert!(!due(at(0, 5), &lag, 9000), "no segment is cleanable");
    }

    proptest! {
        #[test]
        fn segment_group_respects_segment_and_index_size_limits(
            sizes in prop::collection::vec(0..900u64, 0..20), segment_bytes in 1..2000u64, segment_index_bytes in 1..200u64,
        ) {
            let config = LogConfig { segment_bytes, segment_index_bytes, ..compacted() };
            let segments: Vec<CleanerSegmentInfo> = sizes.iter().enumerate().map(|(at, size)| segment(at as i64 * 10, *size, 0)).collect();
            let counts = groups(&segments, Offset(1000), &config);
            prop_assert_eq!(counts.iter().sum::<usize>(), segments.len());
            let mut rest = &segments[..];
            for count in counts {
                let (group, after) = rest.split_at(count);
                let size: u64 = group.iter().map(|segment| segment.size).sum();
                let index: u64 = group.iter().map(|segment| segment.index_bytes).sum();
                prop_assert!(count == 1 || (size <= segment_bytes && index <= segment_index_bytes));
                if let Some(next) = after.first() {
                    prop_assert!(size + next.size > segment_bytes || index + next.index_bytes > segment_index_bytes);
                }
                rest = after;
            }
        }
    }

    #[test]
    fn segment_group_ends_before_relative_offset_overflows() {
        let far = i64::from(i32::MAX);
        let segments = [segment(0, 10, 0), segment(far, 10, 0), segment(far + 5, 10, 0)];
        assert_eq!(groups(&segments, Offset(far + 9), &compacted()), [1, 2]);
        assert_eq!(groups(&segments[..2], Offset(far + 1), &compacted()), [2]);
        assert_eq!(groups(&segments[..2], Offset(far + 2), &compacted()), [1, 1]);
    }
}
