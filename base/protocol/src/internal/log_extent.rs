//! The summary of a replica's log, with which unclean recovery compares it to the logs of the other replicas.

use crate::ids::{LeaderEpoch, Offset};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;

/// The maximum number of leader epochs in a [`LogExtent`]. The most recent ones are kept.
pub const EPOCHS_MAX: usize = 16;

/// A summary of a replica's log: its end offset and recent leader epochs. Damaged records count as present, because
/// any other replica can replace them after the election.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogExtent {
    /// The leader epoch of the last record, or `None` if the log is empty.
    pub last_epoch: Option<LeaderEpoch>,
    /// The log end offset.
    pub end: Offset,
    /// The start offsets of up to [`EPOCHS_MAX`] of the most recent leader epochs, in ascending order.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The replica's high watermark, which after a crash is the checkpointed one.
    pub high_watermark: Offset,
}

impl LogExtent {
    /// Returns `Greater` if this log ends in a later leader epoch than `other`, or in the same one at a higher offset.
    /// A log that retention has emptied has no leader epoch, so only the offsets count.
    pub fn compare(&self, other: &Self) -> Ordering {
        match (self.last_epoch, other.last_epoch) {
            (Some(own), Some(others)) if own != others => own.cmp(&others),
            _ => self.end.cmp(&other.end),
        }
    }

    /// Returns whether this log equals `other` up to the end of `other`. Two logs that have the same leader epoch at an
    /// offset are equal up to that offset (KIP-101).
    ///
    /// If one of them no longer knows that epoch, this log must have committed the offset. Then it has at least the
    /// committed records of `other`.
    pub fn continues(&self, other: &Self) -> bool {
        if self.end < other.end {
            return false;
        }
        let own_epoch = self.epochs.iter().rfind(|(_, start)| *start < other.end);
        match (own_epoch, other.last_epoch) {
            (Some((own, _)), Some(others)) => *own == others,
            _ => self.high_watermark >= other.end,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(epochs: &[(i32, i64)], end: i64) -> LogExtent {
        let epochs: Vec<_> = epochs.iter().map(|(epoch, start)| (LeaderEpoch(*epoch), Offset(*start))).collect();
        let last_epoch = epochs.last().map(|(epoch, _)| *epoch);
        LogExtent { last_epoch, end: Offset(end), epochs, high_watermark: Offset::ZERO }
    }

    #[test]
    fn higher_leader_epoch_wins_over_longer_log() {
        let newer = log(&[(0, 0), (3, 100)], 101);
        let longer = log(&[(0, 0), (2, 90)], 500);
        assert!(newer.compare(&longer).is_gt());
        assert!(longer.compare(&newer).is_lt());
    }

    #[test]
    fn log_with_more_records_wins_when_leader_epochs_are_equal() {
        assert!(log(&[(1, 0)], 900).compare(&log(&[(1, 0)], 894)).is_gt());
        assert!(log(&[(1, 0)], 900).compare(&log(&[(1, 0)], 900)).is_eq());
        assert!(log(&[], 30).compare(&log(&[(0, 0)], 10)).is_gt(), "retention has emptied the longer log");
    }

    #[test]
    fn log_continues_another_when_it_has_same_leader_epoch_at_its_last_offset() {
        let shorter = log(&[(0, 0)], 10);
        assert!(shorter.continues(&shorter));
        assert!(shorter.continues(&log(&[], 0)));
        assert!(log(&[(0, 0), (1, 10)], 20).continues(&shorter));
        assert!(!log(&[(0, 0), (1, 9)], 20).continues(&shorter));
        assert!(!log(&[(0, 0)], 9).continues(&shorter));
    }

    #[test]
    fn high_watermark_decides_when_leader_epoch_is_unknown() {
        for (own_epochs, other) in [([(5, 10)], log(&[(0, 0)], 10)), ([(0, 0)], log(&[], 10))] {
            let committed_to = |offset| LogExtent { high_watermark: Offset(offset), ..log(&own_epochs, 20) };
            assert!(committed_to(10).continues(&other));
            assert!(!committed_to(9).continues(&other));
        }
    }
}
