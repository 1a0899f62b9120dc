//! Loads records into the page cache, without holding the partition's lock while the device works.
//!
//! A consumer's fetch waits for that. A follower's does not, because producers wait for its other partitions: it gets no records
//! of this one, and is notified when they are loaded.

use super::{Partition, Replica};
use protocol::ids::{BrokerId, Offset};
use runtime::disk::{self, Disk, DiskWork};
use runtime::task;
use std::{ops::Range, sync::Arc};
use storage::LogSlice;

/// The state of a load for one follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FollowerPrefetch {
    Running,
    /// The next fetch waits for the device if it must, so that it makes progress or meets the disk's error.
    Completed,
}

impl Partition {
    /// The disk that holds the log now.
    pub fn disk(&self) -> Disk {
        self.replica.lock().log.disk().clone()
    }

    /// Loads the indexes and headers that locate these records, and returns where they were; `None` after any error.
    pub async fn prefetch(&self, kind: DiskWork, offsets: Range<Offset>, bytes_max: usize) -> Option<LogSlice> {
        let locate = || {
            let log = &self.replica.lock().log;
            log.read(offsets.start.max(log.log_start_offset()), offsets.end, bytes_max, true)
        };
        disk::prefetch(kind, locate).await?.ok()
    }

    /// Begins to load these records for a follower.
    pub(super) fn prefetch_for(
        self: &Arc<Self>,
        replica: &mut Replica,
        follower: BrokerId,
        offsets: Range<Offset>,
        bytes_max: usize,
    ) {
        runtime::reachable!("a follower's fetch goes on without a partition that is not cached");
        replica.loads.insert(follower, FollowerPrefetch::Running);
        let partition = self.clone();
        task::spawn_critical(async move {
            if let Some(records) = partition.prefetch(DiskWork::InternalRead, offsets, bytes_max).await {
                // The next fetch meets the error.
                let _ = records.slice.clone().load(DiskWork::InternalRead).await;
                if records.has_stored_gap_index() {
                    let _ = partition.disk().blocking(DiskWork::InternalRead, move || records.load_gap_entries()).await;
                }
            }
            let mut replica = partition.replica.lock();
            replica.loads.insert(follower, FollowerPrefetch::Completed);
            replica.delayed_fetches.take_followers().for_each(|fetch| fetch.notify());
        });
    }
}

impl Replica {
    /// The state of a follower's load; one that has ended is returned once.
    pub(super) fn take_prefetch(&mut self, follower: BrokerId) -> Option<FollowerPrefetch> {
        match self.loads.get(&follower)? {
            FollowerPrefetch::Running => Some(FollowerPrefetch::Running),
            FollowerPrefetch::Completed => self.loads.remove(&follower),
        }
    }

    /// Changes when what was read without the lock stops saying anything about this log and its disk.
    pub(super) fn log_generation(&self) -> u64 {
        self.truncations + self.moves
    }
}
