//! The read path of a share partition. It locates the next available records as a consumer's fetch does, cuts the slice
//! to the batches that the member asks for, verifies those, and only then acquires them. It reads no record that this
//! process has written recently, only batch headers.

use super::SharePartition;
use crate::clock::monotonic_now;
use crate::delayed_fetch::DelayedFetch;
use crate::event::{ChangeCause, DeliveryAction};
use crate::partition::{
    position::{FetchOrigin, FetchPosition, IsolationLevel},
    replica::fetching::{FetchAttempt, FetchLimits, LogReadResult},
    storage_error,
};
use protocol::{error_code::ErrorCode, ids::Offset, record_batch::BatchHeader, share::StateBatch};
use runtime::disk::{DiskWork, FileSlice};
use shares::partition::{AcquireLimits, Acquisition, LogBatch};
use std::{
    ops::Range,
    sync::{Arc, Weak},
};

/// The most bytes that a fetch locates in one partition, which bounds the search for their aborted transactions.
const PARTITION_BYTES_MAX: usize = 8 << 20;

/// What is left of the limits of a ShareFetch request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShareFetchLimits {
    pub records: AcquireLimits,
    pub bytes: FetchLimits,
}

/// The result of a fetch from one share partition.
pub(crate) enum SharedRecords {
    /// There is nothing to acquire until the partition wakes its delayed fetches.
    None,
    /// Nothing was acquired, but another attempt may succeed at once.
    Retry,
    /// Whole batches, and the offsets in them that the member now holds.
    Acquired(FileSlice, Vec<StateBatch>),
}

/// Where a member's fetch would read.
struct NextRead {
    offsets: Range<Offset>,
    /// The high watermark, or the last stable offset.
    max_offset: Offset,
    /// Whether the replica is known to have neither records nor an error for this read.
    is_at_end: bool,
    position: FetchPosition,
    reader: FetchOrigin,
}

impl SharePartition {
    /// Returns `None` if the member has to wait for the share partition, whatever the log has.
    fn next_read(&self, member_id: &str, records_max: i64) -> Result<Option<NextRead>, ErrorCode> {
        let delivery = &mut *self.lock();
        delivery.error.map_or(Ok(()), Err)?;
        if delivery.holds_back(member_id) {
            self.emit(&|| DeliveryAction::Withheld);
            return Ok(None);
        }
        let Some(state) = &mut delivery.state else { return Ok(None) };
        let summary = self.partition.summary();
        let deleted = state.archive_deleted(summary.log_start_offset);
        let offsets = state.offsets_to_fetch(records_max);
        if !deleted.is_empty() {
            self.emit_change(&deleted, &|| ChangeCause::NoRecord);
            self.schedule(delivery);
        }
        let (isolation, max_offset) = if delivery.config.is_read_committed {
            (IsolationLevel::ReadCommitted, summary.last_stable_offset)
        } else {
            (IsolationLevel::ReadUncommitted, summary.high_watermark)
        };
        // A replica whose disk has timed out may never publish another summary.
        let is_serving = summary.is_leader && !self.partition.disk().has_timed_out();
        Ok(offsets.map(|offsets| NextRead {
            position: FetchPosition {
                current_leader_epoch: None,
                fetch_offset: offsets.start,
                last_fetched_epoch: None,
            },
            reader: FetchOrigin::Consumer { isolation, leader_only: true },
            is_at_end: is_serving && offsets.start >= max_offset,
            offsets,
            max_offset,
        }))
    }

    /// Makes the share partition and its replica notify `wait` if a fetch after this call could miss records.
    pub(crate) fn delay_fetch(&self, member_id: &str, wait: &Arc<DelayedFetch>) {
        let mut delivery = self.lock();
        if delivery.delayed_fetches.len() == delivery.delayed_fetches.capacity() {
            delivery.delayed_fetches.retain(|fetch| fetch.strong_count() > 0);
        }
        delivery.delayed_fetches.push(Arc::downgrade(wait));
        drop(delivery);
        let Ok(Some(read)) = self.next_read(member_id, 1) else { return };
        match self.partition.lock_unless_busy() {
            Ok(mut replica) => replica.delay_fetch(wait, &read.position, &read.reader, read.max_offset),
            Err(_) => wait.notify(),
        }
    }

    /// Locates records, and loads what that needs into the page cache. Returns `None` if the caller should try again.
    async fn locate(&self, read: &NextRead, limits: FetchLimits) -> Result<Option<LogReadResult>, ErrorCode> {
        let partition = &self.partition;
        for attempt in [FetchAttempt::First, FetchAttempt::Prefetched, FetchAttempt::Blocking] {
            let fetched = match partition.lock_unless_busy() {
                Ok(mut leader) => leader.fetch(&read.position, &read.reader, limits, attempt),
                Err(_) if partition.is_responsive() => break,
                Err(stalled) => return Err(storage_error(stalled)),
            };
            match fetched.map_err(|error| error.error_code()) {
                // The log start offset has just moved, or the replica is syncing its next leader epoch. If it has lost the
                // leadership, the share partition is about to end.
                Err(ErrorCode::OffsetOutOfRange | ErrorCode::NotLeaderOrFollower) => break,
                Ok(LogReadResult { uncached_bytes: Some(bytes), max_offset, .. }) => {
                    let prefetch = partition.prefetch(DiskWork::Read, read.offsets.start..max_offset, bytes);
                    Box::pin(partition.until_stalled(prefetch)).await.ok_or(ErrorCode::KafkaStorageError)?;
                }
                fetched => return fetched.map(Some),
            }
        }
        Ok(None)
    }

    /// Returns how many of `bytes_min` bytes the log has from the first available record on. An error counts as all.
    pub(crate) async fn available_bytes(&self, member_id: &str, bytes_min: usize) -> usize {
        let read = match self.next_read(member_id, 1) {
            Ok(Some(read)) if !read.is_at_end => read,
            Ok(_) => return 0,
            Err(_) => return bytes_min,
        };
        match self.locate(&read, FetchLimits { bytes_max: bytes_min, at_least_one: true }).await {
            Ok(Some(LogReadResult { records: Some(records), max_offset, .. })) if records.next_offset >= max_offset => {
                records.slice.length as usize
            }
            _ => bytes_min,
        }
    }

    /// Acquires the next available records for a member.
    ///
    /// # Errors
    /// If the share partition has ended, or the log cannot be read. Nothing is acquired then.
    pub(crate) async fn fetch(
        &self,
        member_id: &Arc<str>,
        limits: ShareFetchLimits,
    ) -> Result<SharedRecords, ErrorCode> {
        let _turn = self.fetch_turn.lock().await;
        let partition = &self.partition;
        let read = self.next_read(member_id, limits.records.records_max)?;
        let Some(read) = read.filter(|read| !read.is_at_end) else {
            return Ok(SharedRecords::None);
        };
        self.emit(&|| DeliveryAction::Reading);
        let bytes = FetchLimits { bytes_max: limits.bytes.bytes_max.min(PARTITION_BYTES_MAX), ..limits.bytes };
        let Some(mut fetched) = self.locate(&read, bytes).await? else { return Ok(SharedRecords::Retry) };
        if let Some(remote_wait) = &fetched.remote_wait {
            self.emit(&|| DeliveryAction::Withheld);
            for delayed in self.lock().delayed_fetches.iter().filter_map(Weak::upgrade) {
                remote_wait.subscribe(&delayed);
            }
            return Ok(SharedRecords::None);
        }
        let headers = partition.until_stalled(partition.verify_until(read.offsets.end, &mut fetched)).await;
        let headers = headers.ok_or(ErrorCode::KafkaStorageError)?.map_err(|error| error.error_code())?;
        if !partition.pin(&mut fetched) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let Some(records) = fetched.records else { return Ok(SharedRecords::None) };
        let batches = LogBatch::of_headers(&headers, fetched.aborted_transactions);
        let acquired = self.acquire(member_id, read.offsets.start, &batches, limits.records)?;
        let (Some(first), Some(last)) = (acquired.first(), acquired.last()) else { return Ok(SharedRecords::Retry) };
        let size = |headers: &[BatchHeader]| headers.iter().map(|header| header.size() as u64).sum::<u64>();
        let start = size(&headers[..headers.partition_point(|header| header.last_offset() < first.first_offset)]);
        let end = size(&headers[..headers.partition_point(|header| header.base_offset <= last.last_offset)]);
        partition.traffic().bytes_out.add(end - start);
        let slice = FileSlice { position: records.slice.position + start, length: end - start, ..records.slice };
        Ok(SharedRecords::Acquired(slice, acquired))
    }

    fn acquire(
        &self,
        member_id: &Arc<str>,
        fetch_offset: Offset,
        batches: &[LogBatch],
        limits: AcquireLimits,
    ) -> Result<Vec<StateBatch>, ErrorCode> {
        let delivery = &mut *self.lock();
        delivery.error.map_or(Ok(()), Err)?;
        if delivery.holds_back(member_id) {
            self.emit(&|| DeliveryAction::Withheld);
            return Ok(Vec::new());
        }
        let Some(state) = &mut delivery.state else { return Ok(Vec::new()) };
        let Acquisition { acquired, archived } =
            state.acquire(member_id, fetch_offset, batches, limits, monotonic_now());
        if !archived.is_empty() {
            self.emit_change(&archived, &|| ChangeCause::NoRecord);
        }
        self.emit_change(&acquired, &|| ChangeCause::Fetch(member_id.clone()));
        self.metrics.count_deliveries(&acquired);
        self.schedule(delivery);
        Ok(acquired)
    }
}
