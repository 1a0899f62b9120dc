//! Prefetching: loads records into the page cache without holding the partition's lock during disk I/O.
//!
//! A consumer fetch waits for the load. A follower fetch does not, because producers are waiting on its other
//! partitions. It gets no records for this partition and is notified when they are loaded.

use super::{FollowerPrefetch, Partition, Replica};
use protocol::ids::{BrokerId, Offset};
use runtime::disk::DiskWork;
use runtime::{disk, reachable, task};
use std::ops::Range;
use storage::LogSlice;

impl Partition {
    /// Loads the indexes and batch headers that locate these records, and for a consumer their aborted transactions.
    /// Returns the slice of the records, or `None` on any error.
    pub async fn prefetch(&self, kind: DiskWork, offsets: Range<Offset>, bytes_max: usize) -> Option<LogSlice> {
        let locate = || {
            let log = &self.lock_unless_stalled().ok()?.log;
            let from = offsets.start.max(log.log_start_offset());
            let records = log.read(from, offsets.end, bytes_max, true).ok()?;
            if kind == DiskWork::Read {
                log.aborted_transactions(from..records.next_offset).ok()?;
            }
            Some(records)
        };
        disk::prefetch(kind, locate).await?
    }
}

impl Replica {
    /// Starts a background prefetch of these records for a follower.
    pub(super) fn prefetch_for(&mut self, follower: BrokerId, offsets: Range<Offset>, bytes_max: usize) {
        reachable!("follower fetch skipped a partition that is not in the page cache");
        self.prefetches.insert(follower, FollowerPrefetch::Running);
        let partition = self.partition();
        task::spawn_critical("log-prefetch", async move {
            if let Some(records) = partition.prefetch(DiskWork::InternalRead, offsets, bytes_max).await {
                // The next fetch reports any error.
                let _ = records.slice.clone().load(DiskWork::InternalRead).await;
                if records.has_stored_gap_index() {
                    let _ = partition.disk().blocking(DiskWork::InternalRead, move || records.load_gap_entries()).await;
                }
            }
            let Ok(mut replica) = partition.lock() else { return };
            replica.prefetches.insert(follower, FollowerPrefetch::Completed);
            replica.purgatory.wake_followers();
        });
    }

    /// Returns the state of a follower's prefetch. A completed prefetch is returned only once.
    pub(super) fn take_prefetch(&mut self, follower: BrokerId) -> Option<FollowerPrefetch> {
        match self.prefetches.get(&follower)? {
            FollowerPrefetch::Running => Some(FollowerPrefetch::Running),
            FollowerPrefetch::Completed => self.prefetches.remove(&follower),
        }
    }
}
