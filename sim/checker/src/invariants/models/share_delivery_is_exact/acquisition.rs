//! Pure. The records that a fetch acquires (`SharePartition.acquire`).
//!
//! It takes the available records in order, from the first one to the end of what it has read, and stops early:
//!
//! | Mode | Before |
//! |---|---|
//! | `record_limit` | The first record beyond `MaxRecords` or beyond the window of locks |
//! | `batch_optimized` | The first batch that starts beyond one of the two |
//!
//! A record is *suspect* from half of the delivery limit on (`SharePartition.shouldThrottleRecordsDelivery`). It is
//! lent only with others of the same delivery count, in pieces that halve each time, and the last time alone.
//!
//! With `read_committed` it takes no record from the last stable offset on, even one outside any transaction.
//!
//! gregor's leader archives the offsets with nothing to deliver, where Kafka's lends them and waits for a gap.

use super::{
    settings::LeaderContext,
    window::{SharedRecord, Window},
};
use crate::ledger::{Batch, Entity, Guarantee, Ledger, Replica, ServedLog};
use protocol::{
    ids::{Offset, TopicPartition},
    record_batch,
    share::StateBatch,
};
use storage::event::BatchKind;

/// What was true when a fetch began to read. Records that become available during the read are left to the next fetch.
#[derive(Clone, Copy)]
pub struct LogRead {
    pub from: Offset,
    pub log_start_offset: Offset,
    pub is_read_committed: bool,
}

/// What a share group finds at an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    Record,
    Deleted,
    /// A marker, or no batch at all.
    NoRecord,
    Aborted,
    /// Compaction has emptied the marker of the record's transaction.
    OfUnknownResult,
    /// The record or its marker is not below the high watermark.
    Uncommitted,
}

/// The log of the replica that serves a share partition.
pub struct SharedLog<'a> {
    ledger: &'a Ledger,
    tp: TopicPartition,
    pub replica: &'a Replica,
}

impl<'a> SharedLog<'a> {
    pub fn of(leader: &LeaderContext<'a>, tp: TopicPartition) -> Option<Self> {
        Some(Self { ledger: leader.ledger, tp, replica: leader.ledger.nodes.replica(leader.broker, tp)? })
    }

    pub fn batch_with(&self, offset: Offset) -> Option<&'a Batch> {
        self.ledger.batches_from(self.tp, self.replica, offset).containing(offset)
    }

    pub fn content(&self, offset: Offset, read: LogRead) -> Content {
        match self.batch_with(offset) {
            _ if offset < read.log_start_offset => Content::Deleted,
            _ if offset >= self.replica.high_watermark => Content::Uncommitted,
            None | Some(Batch { kind: BatchKind::Control(_), .. }) => Content::NoRecord,
            Some(batch) if batch.kind == BatchKind::Transactional && read.is_read_committed => self.result_of(batch),
            Some(_) => Content::Record,
        }
    }

    /// Returns the highest possible last stable offset, if that limits the read and the replica still leads.
    pub fn stable_end(&self, leader: &LeaderContext<'_>, read: LogRead) -> Option<Offset> {
        let log = ServedLog::find(self.ledger, leader.broker, self.tp)?;
        (read.is_read_committed && log.is_leader()).then(|| *log.last_stable_offsets().end())
    }

    fn result_of(&self, batch: &Batch) -> Content {
        let later = self
            .ledger
            .batches_from(self.tp, self.replica, batch.end())
            .between(batch.end(), self.replica.high_watermark);
        let ends_it =
            |next: &&Batch| next.producer_id == batch.producer_id && matches!(next.kind, BatchKind::Control(_));
        match later.iter().find(ends_it).map(Batch::marker) {
            None => Content::Uncommitted,
            Some(None) => Content::OfUnknownResult,
            Some(Some(marker)) if marker.result.is_commit() => Content::Record,
            Some(Some(_)) => Content::Aborted,
        }
    }

    /// Returns whether a group may pass an offset without processing it. The ledger has each log as it was written, and
    /// knows only that some replica has compacted a record away, or has given it up as damaged.
    pub fn may_skip(&self, offset: Offset, is_read_committed: bool) -> bool {
        let read = LogRead { from: offset, log_start_offset: self.replica.client_start(), is_read_committed };
        !matches!(self.content(offset, read), Content::Record | Content::Uncommitted)
            || self.ledger.compaction.history(self.tp).is_some_and(|history| history.is_record_removed(offset))
            || super::INVARIANT.is_excused(self.ledger, &Entity::offset(self.tp, offset))
    }

    /// Returns whether a fetch has work to do if the replica has this high watermark.
    pub fn has_available(&self, leader: &LeaderContext<'_>, window: &Window, high_watermark: Offset) -> bool {
        let first = window.first_available();
        if self.replica.leading.is_none() || first >= window.limit(leader).min(high_watermark) {
            return false;
        }
        if !leader.settings.is_read_committed {
            return true;
        }
        // After a loss, the replica may have open transactions that the committed log lacks.
        let committed = self
            .ledger
            .committed
            .get(self.tp)
            .filter(|_| !self.ledger.has_lost(&Entity::Partition(self.tp), Guarantee::WholePartition));
        committed.is_some_and(|log| first < log.transactions.last_stable_offset(high_watermark))
    }

    /// Returns the offsets that a fetch must acquire, given that it has read as far as the leader's ranges reach, and
    /// at least one batch.
    pub fn select(
        &self,
        leader: &LeaderContext<'_>,
        window: &Window,
        read: LogRead,
        reported: &[StateBatch],
        mut budget: RecordBudget,
    ) -> Vec<Offset> {
        let last_read = reported.last().map_or(read.from, |range| range.last_offset);
        let read_end = self.batch_with(last_read).map_or(last_read.plus(1), Batch::end);
        let limit = window.limit(leader);

        let mut selected = Vec::<Offset>::new();
        for offset in (read.from.0..read_end.0).map(Offset).filter(|offset| window.is_available(*offset)) {
            let record = window.record(offset);
            let mut finishes_batch = false;
            let mut extends_range = false;
            if let Some(&previous) = selected.last() {
                let before = window.record(previous);
                let has_same_count = before.delivery_count == record.delivery_count;
                if !has_same_count && piece_size(leader, before).or(piece_size(leader, record)).is_some() {
                    break;
                }
                let batch = self.batch_with(previous);
                finishes_batch = !budget.is_strict && batch.is_some_and(|batch| offset <= batch.last_offset);
                extends_range = finishes_batch && has_same_count && offset == previous.plus(1);
            } else if let Some(size) = piece_size(leader, record) {
                budget = RecordBudget { left: budget.left.min(size), is_strict: true };
            }

            if budget.left <= 0 && !finishes_batch || offset >= limit && !extends_range {
                break;
            }
            selected.push(offset);
            budget.left -= 1;
        }
        selected
    }
}

/// What is left of a request's `MaxRecords`.
#[derive(Clone, Copy)]
pub struct RecordBudget {
    pub left: i64,
    pub is_strict: bool,
}

/// Returns with how many records at most a suspect one is lent, or `None` if it is not suspect.
fn piece_size(leader: &LeaderContext<'_>, record: &SharedRecord) -> Option<i64> {
    let limit = leader.settings.delivery_count_limit;
    let suspect_from = ((limit + 1) / 2).max(2);
    match i64::from(record.delivery_count) {
        count if count < suspect_from => None,
        count if count + 1 >= limit => Some(1),
        count => Some((record.range_size >> (count - suspect_from + 1)).max(1)),
    }
}

/// Checks that the bytes of a response have each of these batches of the log intact. Returns their batch count.
pub fn check_bytes(bytes: &[u8], required: &[Batch]) -> Result<usize, String> {
    let mut headers = Vec::new();
    for batch in record_batch::batches(bytes) {
        let intact = batch.and_then(|(header, bytes)| record_batch::check_crc(&header, bytes).map(|()| header));
        headers.push(intact.map_err(|error| format!("returns a corrupt batch: {error}"))?);
    }

    let mut returned = headers.iter().map(|header| (header.base_offset, header.last_offset(), header.leader_epoch));
    for &Batch { base_offset, last_offset, leader_epoch, .. } in required {
        if !returned.any(|header| header == (base_offset, last_offset, leader_epoch)) {
            return Err(format!("lends records of the batch at offset {base_offset}, which its response lacks"));
        }
    }
    Ok(headers.len())
}
