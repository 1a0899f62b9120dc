//! Log completeness for unclean recovery: summarizes a replica's log, and decides which of two logs has more committed
//! records.

use crate::ids::{LeaderEpoch, Offset};
use serde::{Deserialize, Serialize};

/// The maximum number of leader epochs in a [`LogExtent`]. The most recent ones are kept.
pub const EPOCHS_MAX: usize = 16;

/// A summary of a replica's log: its end offset and recent leader epochs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogExtent {
    /// The leader epoch of the last record, or `None` if the log is empty.
    pub last_epoch: Option<LeaderEpoch>,
    /// The log end offset.
    pub end: Offset,
    /// The start offsets of up to [`EPOCHS_MAX`] of the most recent leader epochs, in ascending order.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
}

impl LogExtent {
    /// Returns whether this log has more committed records than `other`.
    ///
    /// The log whose last record has the higher leader epoch contains all committed records of the other log, and more.
    /// A log that retention has emptied has no last leader epoch. In that case, or if the epochs are equal, the end
    /// offsets decide. Damaged records count as present, because any other replica can replace them after the election.
    pub fn is_more_complete_than(&self, other: &Self) -> bool {
        match (self.last_epoch, other.last_epoch) {
            (Some(own), Some(others)) if own != others => own > others,
            _ => self.end > other.end,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(epochs: &[(i32, i64)], end: i64, missing: i64) -> LogExtent {
        let epochs: Vec<_> = epochs.iter().map(|(epoch, start)| (LeaderEpoch(*epoch), Offset(*start))).collect();
        LogExtent { last_epoch: epochs.last().map(|(epoch, _)| *epoch), end: Offset(end), missing, epochs }
    }

    #[test]
    fn higher_leader_epoch_wins_over_longer_log() {
        let (newer, longer) = (log(&[(0, 0), (3, 100)], 101, 0), log(&[(0, 0), (2, 90)], 500, 0));
        assert!(newer.is_more_complete_than(&longer) && !longer.is_more_complete_than(&newer));
    }

    #[test]
    fn higher_leader_epoch_loses_when_missing_more_records_than_it_adds() {
        let intact = log(&[(2, 0)], 1_000, 0);
        let adds = |count: i64, missing| log(&[(2, 0), (3, 1_000)], 1_000 + count, missing);
        assert!(intact.is_more_complete_than(&adds(10, 900)) && !adds(10, 900).is_more_complete_than(&intact));
        assert!(adds(10, 5).is_more_complete_than(&intact) && !intact.is_more_complete_than(&adds(10, 5)));
        let also_incomplete = log(&[(2, 0)], 1_000, 950);
        assert!(adds(10, 900).is_more_complete_than(&also_incomplete));
    }

    #[test]
    fn short_stale_log_loses_to_long_log_with_small_gap() {
        let (stale, long) = (log(&[(2, 0)], 5, 0), log(&[(2, 0), (3, 1_000)], 1_010, 11));
        assert!(long.is_more_complete_than(&stale) && !stale.is_more_complete_than(&long));
    }

    #[test]
    fn log_with_more_records_wins_when_leader_epochs_are_equal() {
        assert!(log(&[(1, 0)], 900, 5).is_more_complete_than(&log(&[(1, 0)], 894, 0)));
        assert!(!log(&[(1, 0)], 900, 5).is_more_complete_than(&log(&[(1, 0)], 895, 0)));
        assert!(log(&[], 30, 0).is_more_complete_than(&log(&[(0, 0)], 10, 0)), "retention has emptied the longer log");
    }
}
