//! Pure. The acquisition of records by a member (`SharePartition.acquire`).
//!
//! The leader archives what it cannot deliver: deleted records, gaps between batches, transaction markers, empty batches
//! and, with `read_committed`, aborted records. Kafka lends most of those offsets, and the member reports them as gaps.
//! Here a member does that only for the records that compaction has removed from within a batch.

use super::{
    SharePartitionState, after, offsets,
    window::{Durability, RecordStatus},
};
use collections::SortedSet;
use instrumentation::{mutant, sometimes};
use protocol::{
    ids::{MonotonicMillis, Offset, ProducerId},
    record_batch::BatchHeader,
    share::{DeliveryState, StateBatch},
};
use std::{ops::Range, sync::Arc};

/// How many offsets beyond `share.partition.max.record.locks` finish a batch. Kafka has no limit. With this one, the
/// stored state fits into a record even if each offset differs from the next.
const OVERRUN_MAX: i64 = 20_000;

/// Whether a fetch may exceed its number of records (KIP-1206).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcquireMode {
    /// It may, to finish a batch.
    BatchOptimized,
    /// It may not.
    RecordLimit,
}

/// How much a member asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcquireLimits {
    /// How strict `records_max` is.
    pub mode: AcquireMode,
    /// The number of offsets to acquire.
    pub records_max: i64,
    /// The number of offsets that no mode exceeds, because the member could not acknowledge more.
    pub room: i64,
    /// The number of offsets after which [`AcquireMode::BatchOptimized`] starts a new range with the next batch.
    pub batch_size: i64,
}

/// A record batch of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogBatch {
    /// The offsets that the batch spans.
    pub offsets: Range<Offset>,
    /// Whether it has records that the group may read.
    pub is_deliverable: bool,
}

/// The result of a fetch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acquisition {
    /// The records that the member now holds, in offset order.
    pub acquired: Vec<StateBatch>,
    /// The offsets that have nothing to deliver.
    pub archived: Vec<StateBatch>,
}

/// Consecutive records that a member may acquire.
struct AvailableRange {
    offsets: Range<Offset>,
    delivery_count: i16,
    first_delivery_size: i64,
}

/// The records that a fetch has chosen so far, and what is left of its limits.
struct Selection {
    limits: AcquireLimits,
    /// The delivery count of the suspect records to which this fetch is confined.
    isolated: Option<i16>,
    acquired: Vec<StateBatch>,
    undeliverable: Vec<Range<Offset>>,
}

impl LogBatch {
    /// Describes consecutive batches. `aborted` has the producer id and the first offset of each aborted transaction
    /// among them, and is empty with `read_uncommitted`.
    #[mutant("share-delivers-aborted", !is_aborted => true)]
    pub fn of_headers(headers: &[BatchHeader], mut aborted: Vec<(ProducerId, Offset)>) -> Vec<Self> {
        aborted.sort_by_key(|(_, first_offset)| *first_offset);
        let mut aborted = aborted.into_iter().peekable();
        let mut aborting = SortedSet::new();
        let describe = |header: &BatchHeader| {
            while let Some((producer_id, _)) = aborted.next_if(|(_, first)| *first <= header.last_offset()) {
                aborting.insert(producer_id);
            }
            if header.is_control() {
                aborting.remove(&header.producer_id);
            }
            let is_aborted = header.is_transactional() && aborting.contains(&header.producer_id);
            sometimes!(is_aborted, "a share partition read an aborted batch");
            let is_deliverable = !is_aborted && !header.is_control() && header.record_count > 0;
            Self { offsets: header.base_offset..header.next_offset(), is_deliverable }
        };
        headers.iter().map(describe).collect()
    }
}

impl SharePartitionState {
    /// Returns the offsets to read from the log for `records_max` records, or `None` if the limit on locks allows none.
    pub fn offsets_to_fetch(&self, records_max: i64) -> Option<Range<Offset>> {
        let mut wanted = None;
        let mut left = records_max;
        let limit = self.acquisition_limit();
        for AvailableRange { offsets, .. } in self.available() {
            sometimes!(offsets.start >= limit, "a share partition reached its limit on record locks");
            let end = offsets.end.min(limit).min(after(offsets.start, left));
            if end <= offsets.start {
                break;
            }
            left -= end.0 - offsets.start.0;
            wanted.get_or_insert(offsets).end = end;
        }
        wanted
    }

    /// Archives the available records that retention or DeleteRecords has removed. Acquired ones stay with their holder.
    pub fn archive_deleted(&mut self, log_start_offset: Offset) -> Vec<StateBatch> {
        let deleted = self.available().map(|range| range.offsets.start..range.offsets.end.min(log_start_offset));
        let deleted: Vec<_> = deleted.take_while(|offsets| !offsets.is_empty()).collect();
        sometimes!(!deleted.is_empty(), "the log start offset passed unfinished records of a share group");
        self.archive(&deleted)
    }

    /// Lends a member the available records of `batches`, which a read of the log at `fetch_offset` has returned.
    pub fn acquire(
        &mut self,
        member_id: &Arc<str>,
        fetch_offset: Offset,
        batches: &[LogBatch],
        limits: AcquireLimits,
        now: MonotonicMillis,
    ) -> Acquisition {
        let Selection { acquired, undeliverable, .. } = self.select(fetch_offset, batches, limits);
        let ranges = acquired.iter().map(offsets).collect::<Vec<_>>();
        let lock = self.new_lock(member_id, now);
        self.window.change(&ranges, &mut |at, status| {
            if status.delivery_count == 0 {
                status.first_delivery_size = ranges[at].end.0 - ranges[at].start.0;
            }
            status.delivery_count = acquired[at].delivery_count;
            (status.state, status.durability) = (DeliveryState::Acquired, Durability::Stored);
            status.lock = Some(lock.clone());
        });
        Acquisition { acquired, archived: self.archive(&undeliverable) }
    }

    /// Returns the offset below which an acquisition must begin.
    fn acquisition_limit(&self) -> Offset {
        after(self.start_offset(), self.config.record_locks_max.into()).max(self.end_offset())
    }

    /// Returns the available records in offset order. The last range has no end.
    #[mutant("share-acquires-unwritten-release", span.status.is_stored() => true)]
    fn available(&self) -> impl Iterator<Item = AvailableRange> {
        let range = |offsets, &RecordStatus { delivery_count, first_delivery_size, .. }: &RecordStatus| {
            AvailableRange { offsets, delivery_count, first_delivery_size }
        };
        let spans =
            self.window.spans().filter(|span| span.status.state == DeliveryState::Available && span.status.is_stored());
        let undelivered = range(self.end_offset()..Offset(i64::MAX), &RecordStatus::NEW);
        spans.map(move |span| range(span.offsets.clone(), &span.status)).chain([undelivered])
    }

    #[mutant(
        "share-acquires-past-read",
        batch.offsets.end => if self.acquisition_limit() == self.end_offset() && batches.last() == Some(batch) {
            after(first, selection.limits.records_max).min(self.end_offset()).max(batch.offsets.end)
        } else {
            batch.offsets.end
        },
        in if is_gap { batch.offsets.start } else { batch.offsets.end }
    )]
    fn select(&self, fetch_offset: Offset, batches: &[LogBatch], limits: AcquireLimits) -> Selection {
        let mut selection = Selection { limits, isolated: None, acquired: Vec::new(), undeliverable: Vec::new() };
        let mut available = self.available().peekable();
        let mut position = fetch_offset;
        for batch in batches {
            let may_acquire = selection.limits.records_max > 0;
            while position < batch.offsets.end {
                while available.next_if(|range| range.offsets.end <= position).is_some() {}
                let Some(range) = available.peek().filter(|range| range.offsets.start < batch.offsets.end) else {
                    break;
                };
                let first = position.max(range.offsets.start);
                let is_gap = first < batch.offsets.start;
                position = range.offsets.end.min(if is_gap { batch.offsets.start } else { batch.offsets.end });
                if is_gap || !batch.is_deliverable {
                    selection.undeliverable.push(first..position);
                } else if !may_acquire || !self.take(&mut selection, range, batch, first..position) {
                    return selection;
                }
            }
        }
        selection
    }

    /// Selects as much as the limits allow of `offsets`, which `range` and `batch` share. Returns whether that is all.
    #[mutant(
        "share-acquires-from-batch-start",
        offsets.start => if offsets.start == self.start_offset() { batch.offsets.start } else { offsets.start },
        in offsets.start..end
    )]
    fn take(
        &self,
        selection: &mut Selection,
        range: &AvailableRange,
        batch: &LogBatch,
        offsets: Range<Offset>,
    ) -> bool {
        let Selection { limits, isolated, acquired, .. } = selection;
        let piece_size = self.isolated_piece_size(range);
        if let (Some(size), true) = (piece_size, acquired.is_empty()) {
            *isolated = Some(range.delivery_count);
            (limits.mode, limits.records_max) = (AcquireMode::RecordLimit, limits.records_max.min(size));
        }
        let limit = self.acquisition_limit();
        let end = offsets.end.min(match limits.mode {
            AcquireMode::RecordLimit => limit.min(after(offsets.start, limits.records_max)),
            AcquireMode::BatchOptimized => {
                limit.max(after(self.start_offset(), i64::from(self.config.record_locks_max) + OVERRUN_MAX))
            }
        });
        let end = end.min(after(offsets.start, limits.room));
        if offsets.start >= end.min(limit) || *isolated != piece_size.map(|_| range.delivery_count) {
            return false;
        }
        limits.records_max -= end.0 - offsets.start.0;
        limits.room -= end.0 - offsets.start.0;
        let taken = offsets.start..end;
        let last_offset = taken.end.plus(-1);
        let delivery_count = range.delivery_count.saturating_add(1);
        let may_split = limits.mode == AcquireMode::BatchOptimized && taken.start == batch.offsets.start;
        let is_continued = |last: &StateBatch| {
            (last.last_offset.plus(1), last.delivery_count) == (taken.start, delivery_count)
                && !(may_split && taken.start.0 - last.first_offset.0 >= limits.batch_size)
        };
        match acquired.last_mut() {
            Some(last) if is_continued(last) => last.last_offset = last_offset,
            _ => acquired.push(StateBatch {
                first_offset: taken.start,
                last_offset,
                state: DeliveryState::Acquired,
                delivery_count,
            }),
        }
        end == offsets.end
    }

    /// From half the delivery limit, records are lent apart from others, in pieces that halve with each delivery, and
    /// the last time one by one. A record that makes its consumer fail then takes no other with it
    /// (`SharePartition.shouldThrottleRecordsDelivery`). The first two deliveries are never isolated.
    fn isolated_piece_size(&self, range: &AvailableRange) -> Option<i64> {
        let limit = self.config.delivery_count_limit;
        let halvings = u32::try_from(range.delivery_count - (limit - limit / 2).max(2)).ok()? + 1;
        let is_last_delivery = range.delivery_count >= limit - 1;
        Some(if is_last_delivery { 1 } else { range.first_delivery_size.unbounded_shr(halvings).max(1) })
    }
}
