//! How much one replica's log has, and which of two has more of what was committed.

use crate::ids::{LeaderEpoch, Offset};

/// How many leader epochs a log is described by, the newest ones.
pub const EPOCHS_MAX: usize = 16;

/// How much a log has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogExtent {
    /// The leader epoch of its last record, if there is one.
    pub last_epoch: Option<LeaderEpoch>,
    /// One past its last record.
    pub end: Offset,
    /// How many offsets before that are missing whose records another replica may have.
    pub missing: i64,
    /// Where its leader epochs begin, at most the last [`EPOCHS_MAX`], the newest one last.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
}

impl LogExtent {
    /// Whether a log has more of what was committed than another one.
    ///
    /// Of two logs the one whose last record has a later leader epoch has everything that was committed of the other, and more; it does
    /// not come first where it lacks more records than it adds. One without records, as retention leaves it, does not know its last
    /// leader epoch: then the ends say it.
    pub fn is_more_complete_than(&self, other: &Self) -> bool {
        match (self.last_epoch, other.last_epoch) {
            (Some(own), Some(others)) if own > others => self.missing <= self.offsets_beyond(other) + other.missing,
            (Some(own), Some(others)) if own < others => other.missing > other.offsets_beyond(self) + self.missing,
            _ => self.effective_end() > other.effective_end(),
        }
    }

    /// Up to where a log would go that has as many offsets, and none missing.
    fn effective_end(&self) -> i64 {
        self.end.0.saturating_sub(self.missing)
    }

    /// How many offsets it has beyond the prefix that it shares with a log of an older leader epoch.
    fn offsets_beyond(&self, older: &Self) -> i64 {
        let first_newer = self.epochs.iter().find(|(epoch, _)| Some(*epoch) > older.last_epoch);
        let shared = first_newer.map_or(self.end, |(_, start)| *start).min(older.end);
        self.end.0.saturating_sub(shared.0)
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
        assert!(log(&[], 30, 0).is_more_complete_than(&log(&[(0, 0)], 10, 0)), "its records have expired");
    }
}
