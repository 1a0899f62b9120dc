//! Log completeness for unclean recovery: summarizes a replica's log, and decides which of two logs has more committed
//! records.

use crate::ids::{LeaderEpoch, Offset};
use serde::{Deserialize, Serialize};
use std::{cmp::Ordering, ops::Range};

/// The maximum number of leader epochs in a [`LogExtent`]. The most recent ones are kept.
pub const EPOCHS_MAX: usize = 16;

/// A summary of a replica's log: its end offset and recent leader epochs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogExtent {
    /// The leader epoch of the last record, or `None` if the log is empty.
    pub last_epoch: Option<LeaderEpoch>,
    /// Whether more than the header of one batch showed that epoch at the last start.
    pub is_last_epoch_confirmed: bool,
    /// The log end offset.
    pub end: Offset,
    /// The start offsets of up to [`EPOCHS_MAX`] of the most recent leader epochs, in ascending order.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The replica's high watermark, which after a crash is the checkpointed one.
    pub high_watermark: Offset,
    /// For each [disputed offset](Self::disputed_offset) that the controller has asked for, the offset after the batch
    /// that starts there and its CRC, or `None` if the log has no such intact batch.
    pub batches: Vec<(Offset, Option<(Offset, u32)>)>,
}

impl LogExtent {
    /// Returns where the last leader epoch starts, if only that epoch ranks this log above `other`. No CRC covers it, so
    /// the batch there must be compared.
    pub fn disputed_offset(&self, other: &Self) -> Option<Offset> {
        let last = self.epochs.iter().find(|(epoch, _)| Some(*epoch) == self.last_epoch)?;
        (other.last_epoch? < last.0 && other.end >= self.end && !other.epochs.contains(last)).then_some(last.1)
    }

    /// Returns whether electing this log instead of `other` loses nothing, although `other` ends in a later leader epoch.
    /// That epoch has one batch, and this log has the same one or has committed its offset. The high watermark proves that only
    /// without an `unclean_epoch`: an unclean election reuses offsets, and a checkpoint may be from before it. It may also be later
    /// than a log from a backup, so it does not count against a batch that is committed in a confirmed epoch.
    pub fn refutes(&self, other: &Self, unclean_epoch: Option<LeaderEpoch>) -> bool {
        let Some(start) = other.disputed_offset(self) else { return false };
        let batch = |log: &Self| log.batches.iter().find(|(at, _)| *at == start)?.1;
        let epoch_before = |log: &Self| log.epochs.iter().rfind(|(_, at)| *at < start).map(|(epoch, _)| *epoch);
        let is_same = batch(self) == batch(other) && epoch_before(self) == epoch_before(other);
        let is_confirmed = other.is_last_epoch_confirmed && start < other.high_watermark;
        let is_committed = start < self.high_watermark && unclean_epoch.is_none() && !is_confirmed;
        batch(other).is_some_and(|(end, _)| end == other.end) && (is_same || is_committed)
    }

    /// Returns `Greater` if this log is more complete than `other`. A log that has all committed records is more complete
    /// than one that does not, until an unclean election.
    ///
    /// The leader epochs of the last records decide, and then the end offsets. A log that retention has emptied has only
    /// the latter. Records of `abandoned` epochs only break a tie (`broker/src/partition/state/inherited.rs`). Damaged
    /// records count as present, because any other replica can replace them after the election.
    pub fn compare(&self, other: &Self, abandoned: &[Range<LeaderEpoch>]) -> Ordering {
        let without = |abandoned| match (self.end_against(other, abandoned), other.end_against(self, abandoned)) {
            ((Some(own), _), (Some(others), _)) if own != others => own.cmp(&others),
            ((_, own), (_, others)) => own.cmp(&others),
        };
        without(abandoned).then(without(&[]))
    }

    /// Returns the last leader epoch and the end offset, without the records of `abandoned` epochs that end the log.
    /// They count if `other` ends below the high watermark: a leader that lacked committed records may have abandoned them,
    /// after an unclean election or a metadata restore. A lower high watermark may be from after a truncation that was undone.
    fn end_against(&self, other: &Self, abandoned: &[Range<LeaderEpoch>]) -> (Option<LeaderEpoch>, Offset) {
        let is_abandoned = |epoch| abandoned.iter().any(|epochs| epochs.contains(&epoch));
        let Some(last) = self.last_epoch.filter(|last| is_abandoned(*last) && self.high_watermark <= other.end) else {
            return (self.last_epoch, self.end);
        };
        let last_kept = self.epochs.windows(2).rfind(|pair| pair[0].0 < last && !is_abandoned(pair[0].0));
        // Only committed records are deleted, so a first epoch above the high watermark means that the list is cut short.
        let deleted_below = self.epochs.first().map_or(self.end, |(_, start)| *start).min(self.high_watermark);
        last_kept.map_or((None, deleted_below), |pair| (Some(pair[0].0), pair[1].1))
    }
}

/// Adds the epochs that a leader's log skips to the `abandoned` ones, of which the latest [`EPOCHS_MAX`] ranges are kept:
/// the leader may crash before it commits anything. The epoch of its last inherited record counts again.
pub fn abandon(abandoned: &mut Vec<Range<LeaderEpoch>>, skipped: Range<LeaderEpoch>) {
    let inherited = LeaderEpoch(skipped.start.0.saturating_sub(1));
    abandoned.iter_mut().for_each(|epochs| epochs.end = epochs.end.min(inherited));
    abandoned.retain(|epochs| !epochs.is_empty());
    abandoned.push(skipped);
    abandoned.drain(..abandoned.len().saturating_sub(EPOCHS_MAX));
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

    fn with_batch(log: LogExtent, crc: u32) -> LogExtent {
        LogExtent { batches: vec![(Offset(9), Some((Offset(10), crc)))], ..log }
    }

    #[test]
    fn same_batch_refutes_leader_epoch_only_if_no_record_is_lost() {
        let refutes = |epochs: &[(i32, i64)], crc, doubtful_end| {
            with_batch(log(epochs, 100), crc)
                .refutes(&with_batch(log(&[(0, 0), (2, 5), (4, 9)], doubtful_end), 7), None)
        };
        assert!(refutes(&[(0, 0), (2, 5)], 7, 10) && refutes(&[(0, 0), (2, 5), (3, 9)], 7, 10));
        assert!(!refutes(&[(0, 0), (2, 5)], 8, 10), "the batches differ");
        assert!(!refutes(&[(0, 0), (2, 5)], 7, 11), "the epoch has a second batch");
        assert!(!refutes(&[(0, 0)], 7, 10), "the logs diverge before the batch");
    }

    #[test]
    fn committed_records_refute_only_later_leader_epoch_without_unclean_election() {
        let doubtful = with_batch(log(&[(2, 0), (3, 9)], 10), 7);
        let refutes = |epochs: &[(i32, i64)], unclean_epoch: Option<i32>| {
            let witness = LogExtent { high_watermark: Offset(10), ..log(epochs, 10) };
            witness.refutes(&doubtful, unclean_epoch.map(LeaderEpoch))
        };
        assert_eq!([None, Some(2), Some(3)].map(|unclean| refutes(&[(2, 0)], unclean)), [true, false, false]);
        assert!(!refutes(&[(2, 0), (3, 9)], None) && !refutes(&[], None));
        let from_backup = LogExtent { high_watermark: Offset(10), ..log(&[(2, 0)], 10) };
        let restarted = LogExtent { is_last_epoch_confirmed: true, ..doubtful };
        assert!(from_backup.refutes(&restarted, None), "a clean shutdown checkpoints a flipped epoch too");
        assert!(!from_backup.refutes(&LogExtent { high_watermark: Offset(10), ..restarted }, None));
    }

    #[test]
    fn log_that_starts_in_abandoned_epoch_counts_up_to_its_committed_start() {
        let compare = |high_watermark, other_end| {
            let deposed = LogExtent { high_watermark: Offset(high_watermark), ..log(&[(1, 9)], 20) };
            deposed.compare(&log(&[(0, 0)], other_end), &[LeaderEpoch(1)..LeaderEpoch(2)])
        };
        assert!(compare(9, 9).is_gt() && compare(10, 10).is_lt() && compare(5, 6).is_lt());
        assert!(compare(11, 10).is_gt(), "the other log lacks committed records");
    }

    #[test]
    fn only_latest_abandoned_epochs_are_kept() {
        let (mut abandoned, skipped) = (Vec::new(), |at| LeaderEpoch(2 * at + 1)..LeaderEpoch(2 * at + 2));
        (0..20).for_each(|at| abandon(&mut abandoned, skipped(at)));
        assert_eq!(abandoned, Vec::from_iter((4..20).map(skipped)));
    }

    #[test]
    fn higher_leader_epoch_wins_over_longer_log() {
        let (newer, longer) = (log(&[(0, 0), (3, 100)], 101), log(&[(0, 0), (2, 90)], 500));
        assert!(newer.compare(&longer, &[]).is_gt() && longer.compare(&newer, &[]).is_lt());
    }

    #[test]
    fn log_with_more_records_wins_when_leader_epochs_are_equal() {
        assert!(log(&[(1, 0)], 900).compare(&log(&[(1, 0)], 894), &[]).is_gt());
        assert!(log(&[(1, 0)], 900).compare(&log(&[(1, 0)], 900), &[]).is_eq());
        assert!(log(&[], 30).compare(&log(&[(0, 0)], 10), &[]).is_gt(), "retention has emptied the longer log");
    }
}
