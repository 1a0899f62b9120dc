//! Pure. What must a consumer or a coordinator find in a log, after retention, compaction and aborted transactions?

use crate::{
    event::NamedPartition,
    ledger::{
        BatchContents, Ledger, LoggedOffset, PartitionTransaction,
        groups::offsets::{has_same_key, latest_first},
        is_in_progress,
    },
};
use groups::record::Record;
use protocol::ids::{BrokerId, Offset, TopicPartition};

/// Reads records, transactions and the state of groups from the logs in the ledger.
#[derive(Clone, Copy)]
pub struct LogContents<'a> {
    pub(super) ledger: &'a Ledger,
}

impl<'a> LogContents<'a> {
    /// Returns whether `[from, to)` contains a committed record that no replica has deleted or compacted away, and
    /// that `read_committed` consumers do not skip.
    pub fn has_records(self, tp: TopicPartition, from: Offset, to: Offset) -> bool {
        let Some(committed) = self.ledger.committed.get(tp) else { return false };
        let from = from.max(self.ledger.committed.expired_below(tp));
        let first_batch = committed.log.containing(from);
        let later_batches = committed.log.between(from.plus(1), to);

        for batch in first_batch.into_iter().chain(later_batches) {
            let start = batch.base_offset.max(from);
            let end = batch.end().min(to);
            if (start.0..end.0).any(|offset| self.is_readable(tp, Offset(offset))) {
                return true;
            }
        }
        false
    }

    fn is_readable(self, tp: TopicPartition, offset: Offset) -> bool {
        let history = self.ledger.compaction.history(tp);
        let is_compacted_away = history.is_some_and(|history| history.is_record_removed(offset));
        !is_compacted_away && !self.ledger.committed.is_skipped(tp, offset)
    }

    pub(in crate::ledger) fn may_be_removed(self, tp: &NamedPartition, offset: Option<Offset>) -> bool {
        let ledger = self.ledger;
        let tp = ledger.metadata.resolve_topic_id(tp);
        let deleted_below = ledger.committed.expired_below(tp.by_id());
        ledger.metadata.is_topic_deleted(tp.by_id())
            || match offset {
                Some(offset) => offset < deleted_below || ledger.compaction.is_removed(&tp, offset),
                None => deleted_below > Offset::ZERO || ledger.compaction.is_any_removed(&tp),
            }
    }

    /// Returns the highest offset at which an open transaction may start on a replica, or `None` if a replica need not
    /// know of it. Its first batches may have been deleted, or compacted away before its marker was lost.
    pub fn first_offset_max(self, tp: TopicPartition, open: &PartitionTransaction) -> Option<Offset> {
        let ledger = self.ledger;
        let cleaned = ledger.compaction.history(tp).filter(|_| ledger.losses.has_lost_batch_of(tp, open.producer()));
        let is_removed = |batch| cleaned.is_some_and(|cleaned| cleaned.is_same_batch_removed(batch));
        let first = open
            .batches
            .iter()
            .find(|batch| batch.base_offset >= ledger.committed.deleted_below(tp) && !is_removed(*batch));
        first.map(|batch| batch.base_offset)
    }

    /// Returns the highest last stable offset that a replica may have.
    pub fn last_stable_offset_max(self, tp: TopicPartition) -> Offset {
        let Some(committed) = self.ledger.committed.get(tp) else { return Offset::ZERO };
        let starts = committed.transactions.open().filter_map(|open| self.first_offset_max(tp, open));
        starts.fold(committed.true_high_watermark, Offset::min)
    }

    /// Returns the transactions without a committed marker, in the partitions that exist.
    pub fn open_transactions(self) -> impl Iterator<Item = (TopicPartition, &'a PartitionTransaction)> {
        let existing = self.ledger.committed.iter().filter(move |(tp, _)| !self.ledger.metadata.is_topic_deleted(**tp));
        existing.flat_map(|(tp, committed)| committed.transactions.open().map(|open| (*tp, open)))
    }

    /// Returns whether a transaction is in progress, in a partition or at a coordinator.
    pub fn has_transactions_in_progress(self) -> bool {
        let logs = &self.ledger.transactions;
        self.open_transactions().next().is_some()
            || !logs.is_incomplete && logs.all().any(|(_, metadata)| is_in_progress(metadata))
    }

    /// Returns the offset below which the records of a group are committed.
    pub fn group_high_watermark(self, group: &str) -> Offset {
        self.ledger
            .groups
            .partition_for(group)
            .map_or(Offset::ZERO, |log| self.ledger.committed.true_high_watermark(log))
    }

    /// Returns the batches of a replica below `end` as if its log had never been compacted. A batch that no
    /// coordinator has reported is `None`.
    pub fn coordinator_log(
        self,
        broker: BrokerId,
        tp: TopicPartition,
        end: Offset,
    ) -> impl DoubleEndedIterator<Item = Option<&'a BatchContents>> {
        let log = self.ledger.nodes.replica(broker, tp).map(|replica| replica.log.between(Offset::ZERO, end));
        log.into_iter().flatten().map(move |batch| self.ledger.groups.written(tp, batch))
    }

    /// Returns what a replica's log below `end` holds for the key of an offset record; `None` if a batch with unknown
    /// contents may decide it.
    pub fn logged_offset(
        self,
        broker: BrokerId,
        tp: TopicPartition,
        end: Offset,
        key: &Record,
    ) -> Option<LoggedOffset<'a>> {
        let mut pending = None;
        for entry in latest_first(self.coordinator_log(broker, tp, end)) {
            let (record, producer, is_open) = entry?;
            match record {
                Record::Offset { value, .. } if has_same_key(record, key) => {
                    if !is_open {
                        return Some(LoggedOffset { committed: value.as_ref(), pending });
                    }
                    let is_live = value.as_ref().is_some_and(|value| !self.ledger.metadata.is_of_deleted_topic(value));
                    pending = pending.or(producer.filter(|_| is_live));
                }
                _ => {}
            }
        }
        Some(LoggedOffset { committed: None, pending })
    }

    /// Returns the records that belong to open transactions in a replica's log below `end`.
    pub fn open_offsets(self, broker: BrokerId, tp: TopicPartition, end: Offset) -> impl Iterator<Item = &'a Record> {
        let records = latest_first(self.coordinator_log(broker, tp, end));
        records.map_while(|entry| entry).filter_map(|(record, _, is_open)| is_open.then_some(record))
    }

    /// Returns whether a partition has committed a record, or any of its replicas has appended one.
    pub(in crate::ledger) fn has_had_records(self, tp: TopicPartition) -> bool {
        let mut replicas = self.ledger.nodes.replicas_of(tp);
        self.ledger.committed.true_high_watermark(tp) > Offset::ZERO
            || replicas.any(|replica| replica.log_end_offset > Offset::ZERO)
    }
}
