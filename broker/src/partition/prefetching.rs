//! Prefetching: loads records into the page cache without holding the partition's lock during disk I/O.
//!
//! A consumer fetch waits for the load. A follower fetch does not, because producers are waiting on its other
//! partitions. It gets no records for this partition and is notified when they are loaded.

use super::{Partition, Replica};
use protocol::ids::{BrokerId, Offset};
use runtime::disk::{self, DiskWork};
use runtime::task;
use std::{ops::Range, sync::Arc};
use storage::LogSlice;

/// The state of a background prefetch for one follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FollowerPrefetch {
    Running,
    /// The next fetch may block on the disk, so that it either makes progress or hits the I/O error.
    Completed,
}

impl Partition {
    /// Loads the indexes and batch headers that locate these records, and for a consumer their aborted transactions.
    /// Returns the slice of the records, or `None` on any error.
    pub async fn prefetch(&self, kind: DiskWork, offsets: Range<Offset>, bytes_max: usize) -> Option<LogSlice> {
        let locate = || {
            let log = &self.replica.lock().log;
            let from = offsets.start.max(log.log_start_offset());
            let records = log.read(from, offsets.end, bytes_max, true).ok()?;
            if kind == DiskWork::Read {
                log.aborted_transactions(from..records.next_offset).ok()?;
            }
            Some(records)
        };
        disk::prefetch(kind, || self.unless_stalled(locate).flatten()).await?
    }

    /// Starts a background prefetch of these records for a follower.
    pub(super) fn prefetch_for(
        self: &Arc<Self>,
        replica: &mut Replica,
        follower: BrokerId,
        offsets: Range<Offset>,
        bytes_max: usize,
    ) {
        runtime::reachable!("follower fetch skipped a partition that is not in the page cache");
        replica.loads.insert(follower, FollowerPrefetch::Running);
        let partition = self.clone();
        task::spawn_critical("log-prefetch", async move {
            if let Some(records) = partition.prefetch(DiskWork::InternalRead, offsets, bytes_max).await {
                // The next fetch reports any error.
                let _ = records.slice.clone().load(DiskWork::InternalRead).await;
                if records.has_stored_gap_index() {
                    let _ = partition.disk().blocking(DiskWork::InternalRead, move || records.load_gap_entries()).await;
                }
            }
            let mut replica = partition.replica.lock();
            replica.loads.insert(follower, FollowerPrefetch::Completed);
            replica.purgatory.wake_followers();
        });
    }
}

impl Replica {
    /// Returns the state of a follower's prefetch. A completed prefetch is returned only once.
    pub(super) fn take_prefetch(&mut self, follower: BrokerId) -> Option<FollowerPrefetch> {
        match self.loads.get(&follower)? {
            FollowerPrefetch::Running => Some(FollowerPrefetch::Running),
            FollowerPrefetch::Completed => self.loads.remove(&follower),
        }
    }

    /// Returns a counter that changes on each truncation or move, which invalidates reads made without the lock.
    pub(super) fn log_generation(&self) -> u64 {
        self.truncations + self.moves
    }
}
