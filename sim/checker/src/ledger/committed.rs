//! Pure. The committed log of each partition.

use super::{Batch, Batches, PartitionTransaction, PartitionTransactions, Visibility};
use crate::time::SimTime;
use collections::SortedMap;
use protocol::{
    ids::{BrokerId, LeaderEpoch, Offset, TopicPartition},
    transaction::TransactionResult,
};
use std::{ops::Index, time::Duration};
use storage::event::BatchKind;

/// The batches of a partition that have been below the high watermark of a legitimate leader.
#[derive(Clone, Debug, Default)]
pub struct CommittedLog {
    /// The committed batches, in offset order.
    pub log: Batches,
    /// The transactions in these batches.
    pub transactions: PartitionTransactions,
    /// The highest high watermark that any leader has set, or after a loss, that is left of it.
    pub true_high_watermark: Offset,
    /// The highest high watermark that any leader has set, even if its records were lost.
    pub highest_high_watermark: Offset,
    /// The leader with the highest leader epoch that has started.
    pub leader: Option<(BrokerId, LeaderEpoch)>,
    /// The time of the latest unclean election, and the highest high watermark of any leader since
    /// then.
    since_unclean: Option<(SimTime, Offset)>,
}

impl CommittedLog {
    /// Returns the offset below which consumers may read at `now`. Records that an unclean election
    /// discarded may still reach consumers for a minute.
    pub fn readable_end(&self, now: SimTime) -> Offset {
        const STALE_READ_WINDOW: Duration = Duration::from_secs(60);
        match self.since_unclean {
            Some((at, high_watermark)) if now > at + STALE_READ_WINDOW => high_watermark,
            _ => self.highest_high_watermark,
        }
    }

    /// Returns whether a leader has started in a later epoch.
    pub(super) fn has_leader_after(&self, epoch: LeaderEpoch) -> bool {
        self.leader.is_some_and(|(_, latest)| epoch < latest)
    }

    /// Records an unclean election, at which the old and the new leaders serve records below `served_end`.
    pub(super) fn elected_uncleanly(&mut self, served_end: Offset, now: SimTime) {
        self.since_unclean = Some((now, served_end));
    }

    /// Records the high watermark of a leader whose log agrees with this one below `agreed_end`.
    pub(super) fn advance(&mut self, agreed_end: Offset, high_watermark: Offset) {
        self.true_high_watermark = self.true_high_watermark.max(agreed_end);
        self.highest_high_watermark = self.highest_high_watermark.max(high_watermark);
        if let Some((_, highest)) = &mut self.since_unclean {
            *highest = (*highest).max(high_watermark);
        }
    }

    /// Replaces the batches by those that a new leader, whose log ends at `leader_end`, has kept.
    pub(super) fn keep_only(&mut self, kept: Vec<Batch>, first_lost: Offset, leader_end: Offset) {
        self.transactions = PartitionTransactions::replay(&kept);
        self.log = kept.into_iter().collect();
        let kept_end = self.log.end().max(first_lost);
        self.true_high_watermark = self.true_high_watermark.min(kept_end).min(leader_end);
    }
}

/// The committed logs of all partitions that have had a leader.
#[derive(Default)]
pub struct CommittedLogs {
    logs: SortedMap<TopicPartition, CommittedLog>,
    /// The highest log start offset that any replica of each partition has advanced to.
    pub deleted: SortedMap<TopicPartition, Offset>,
    /// The same for consumers. It is lower where tiered storage has the records in between.
    expired: SortedMap<TopicPartition, Offset>,
    /// The batches that the latest event committed, each with its partition.
    pub new_batches: Vec<(TopicPartition, Batch)>,
    /// The partition from whose committed log the latest event removed batches.
    pub newly_cut: Option<TopicPartition>,
}

/// Panics if the partition has never had a leader.
impl Index<&TopicPartition> for CommittedLogs {
    type Output = CommittedLog;

    fn index(&self, tp: &TopicPartition) -> &CommittedLog {
        &self.logs[tp]
    }
}

impl CommittedLogs {
    /// Returns the committed log of a partition, if it has had a leader.
    pub fn get(&self, tp: TopicPartition) -> Option<&CommittedLog> {
        self.logs.get(&tp)
    }

    /// Returns all committed logs, including those of deleted topics.
    pub fn iter(&self) -> impl Iterator<Item = (&TopicPartition, &CommittedLog)> {
        self.logs.iter()
    }

    /// Returns the offset below which the records of the partition are committed.
    pub fn true_high_watermark(&self, tp: TopicPartition) -> Offset {
        self.logs.get(&tp).map_or(Offset::ZERO, |committed| committed.true_high_watermark)
    }

    /// Returns the offset below which consumers may find no records.
    pub fn expired_below(&self, tp: TopicPartition) -> Offset {
        self.expired.get(&tp).copied().unwrap_or(Offset::ZERO)
    }

    /// Returns the offset below which records were deleted from the log of a replica.
    pub fn deleted_below(&self, tp: TopicPartition) -> Offset {
        self.deleted.get(&tp).copied().unwrap_or(Offset::ZERO)
    }

    /// Returns the visibility of a committed record. An offset that is not committed counts as visible.
    pub fn visibility(&self, tp: TopicPartition, offset: Offset) -> Visibility {
        let Some(committed) = self.logs.get(&tp) else { return Visibility::Visible };
        let Some(batch) = committed.log.containing(offset) else { return Visibility::Visible };
        match batch.kind {
            BatchKind::Plain => Visibility::Visible,
            BatchKind::Control(_) => Visibility::Marker,
            BatchKind::Transactional => match committed.transactions.of(batch).and_then(PartitionTransaction::result) {
                Some(TransactionResult::Commit) => Visibility::Visible,
                Some(TransactionResult::Abort) => Visibility::Aborted,
                None => Visibility::Undecided,
            },
        }
    }

    /// Returns whether `read_committed` consumers skip this offset: it holds a marker or an aborted record.
    pub fn is_skipped(&self, tp: TopicPartition, offset: Offset) -> bool {
        matches!(self.visibility(tp, offset), Visibility::Aborted | Visibility::Marker)
    }

    /// Returns the committed batches outside transactions whose producer had already gone as far. They are retries that
    /// a leader did not recognize.
    pub fn repeated_batches(&self, tp: TopicPartition) -> Vec<&Batch> {
        let mut furthest = SortedMap::new();
        let mut repeated = Vec::new();
        let batches = self.logs.get(&tp).into_iter().flat_map(|committed| committed.log.all());
        for batch in batches.filter(|batch| batch.kind == BatchKind::Plain && batch.producer_id.0 >= 0) {
            let position = (batch.producer_epoch, batch.base_sequence);
            if Some(&position) <= furthest.get(&batch.producer_id) {
                repeated.push(batch);
            } else {
                furthest.insert(batch.producer_id, position);
            }
        }
        repeated
    }

    pub(super) fn log_mut(&mut self, tp: TopicPartition) -> &mut CommittedLog {
        self.logs.entry(tp).or_default()
    }

    pub(super) fn push(&mut self, tp: TopicPartition, batch: &Batch) {
        let committed = self.log_mut(tp);
        committed.log.push(*batch);
        committed.transactions.push(batch);
        self.new_batches.push((tp, *batch));
    }

    pub(super) fn expire_below(&mut self, tp: TopicPartition, log_start_offset: Offset) {
        let expired = self.expired.entry(tp).or_default();
        *expired = (*expired).max(log_start_offset);
    }

    pub(super) fn delete_below(&mut self, tp: TopicPartition, log_start_offset: Offset) {
        let deleted = self.deleted.entry(tp).or_default();
        *deleted = (*deleted).max(log_start_offset);
    }
}
