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
    /// The replica's high watermark, which after a crash is the checkpointed one.
    pub high_watermark: Offset,
    /// The base offset of the last batch, if only that batch shows `last_epoch`, which its CRC does not cover.
    pub unconfirmed_from: Option<Offset>,
}

impl LogExtent {
    /// Returns whether this log shows that the last leader epoch of `other` is corrupt: it starts among the committed
    /// records of an earlier one. Only an unclean election allows that, and `unclean_epoch` is that of the last one.
    pub fn refutes(&self, other: &Self, unclean_epoch: Option<LeaderEpoch>) -> bool {
        let is_earlier = self.last_epoch.is_some() && (unclean_epoch..other.last_epoch).contains(&self.last_epoch);
        is_earlier && other.unconfirmed_from.is_some_and(|start| start < self.high_watermark)
    }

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

    fn log(epochs: &[(i32, i64)], end: i64) -> LogExtent {
        let epochs: Vec<_> = epochs.iter().map(|(epoch, start)| (LeaderEpoch(*epoch), Offset(*start))).collect();
        LogExtent {
            last_epoch: epochs.last().map(|(epoch, _)| *epoch),
            end: Offset(end),
            epochs,
            ..LogExtent::default()
        }
    }

    #[test]
    fn committed_records_refute_only_later_leader_epoch_without_unclean_election() {
        let doubtful = LogExtent { unconfirmed_from: Some(Offset(9)), ..log(&[(2, 0), (3, 9)], 10) };
        let refutes = |epochs: &[(i32, i64)], unclean_epoch: Option<i32>| {
            let witness = LogExtent { high_watermark: Offset(10), ..log(epochs, 10) };
            witness.refutes(&doubtful, unclean_epoch.map(LeaderEpoch))
        };
        assert_eq!([None, Some(2), Some(3)].map(|unclean| refutes(&[(2, 0)], unclean)), [true, true, false]);
        assert!(!refutes(&[(2, 0), (3, 9)], None) && !refutes(&[], None));
    }

    #[test]
    fn higher_leader_epoch_wins_over_longer_log() {
        let (newer, longer) = (log(&[(0, 0), (3, 100)], 101), log(&[(0, 0), (2, 90)], 500));
        assert!(newer.is_more_complete_than(&longer) && !longer.is_more_complete_than(&newer));
    }

    #[test]
    fn log_with_more_records_wins_when_leader_epochs_are_equal() {
        assert!(log(&[(1, 0)], 900).is_more_complete_than(&log(&[(1, 0)], 894)));
        assert!(!log(&[(1, 0)], 900).is_more_complete_than(&log(&[(1, 0)], 900)));
        assert!(log(&[], 30).is_more_complete_than(&log(&[(0, 0)], 10)), "retention has emptied the longer log");
    }
}
