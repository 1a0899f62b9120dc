//! Batches the first fetches of new partitions when a fetcher has many partitions.
//!
//! A new partition cancels the waiting fetch, and the next fetch needs a new connection and reads every partition that
//! is not idle yet. One for each of thousands of new partitions would take CPU time away from the creation of their
//! logs. A partition that has records, or is past its first leader epoch, is never delayed.

use runtime::time::Instant;
use std::sync::atomic::{AtomicU64, Ordering};

/// Up to this many partitions, a fetch is cheap enough to repeat for each new partition.
const UNBATCHED_PARTITIONS_MAX: usize = 200;

/// The batching interval per followed partition, in nanoseconds: many times the cost of fetching a partition.
const NANOS_PER_PARTITION: u64 = 250_000;

/// The maximum batching interval, in nanoseconds: 268 ms.
const INTERVAL_NANOS_MAX: u64 = 1 << 28;

/// Detects a burst of new partitions.
#[derive(Default)]
pub(super) struct AdditionBatcher {
    /// The instant, in nanoseconds, until which another new partition continues the burst.
    burst_end: AtomicU64,
}

impl AdditionBatcher {
    /// Returns when to first fetch a partition that joins `partitions` others. `None` means immediately, as for the
    /// first partition of a burst.
    pub(super) fn first_fetch(&self, now: Instant, is_new: bool, partitions: usize) -> Option<Instant> {
        let interval = interval_nanos(is_new, partitions)?;
        let burst_end = self.burst_end.swap(now.as_nanos() + interval, Ordering::Relaxed);
        (now.as_nanos() < burst_end).then(|| retry(now, is_new, partitions))
    }
}

/// Rounds the `due` time of a retry up to the next batch. The leader rejects fetches of a new partition until it has
/// created the log.
pub(super) fn retry(due: Instant, is_new: bool, partitions: usize) -> Instant {
    let interval = interval_nanos(is_new, partitions).unwrap_or(1);
    Instant::from_nanos(due.as_nanos().next_multiple_of(interval))
}

/// Returns the batching interval, if batching applies. It is a power of two, so that batches stay aligned as it grows.
fn interval_nanos(is_new: bool, partitions: usize) -> Option<u64> {
    let nanos = NANOS_PER_PARTITION.saturating_mul(partitions as u64).min(INTERVAL_NANOS_MAX);
    (is_new && partitions > UNBATCHED_PARTITIONS_MAX).then(|| 1 << nanos.ilog2())
}

#[cfg(test)]
mod tests {
    use super::*;
    use collections::SortedSet;

    /// Returns the number of distinct first-fetch times of 1,000 partitions that are added 1 ms apart.
    fn fetches(is_new: bool, partitions: usize) -> usize {
        let additions = AdditionBatcher::default();
        let arrivals = (0..1_000).map(|index| Instant::from_nanos(1 + index * 1_000_000));
        let fetches = arrivals.map(|now| {
            let at = additions.first_fetch(now, is_new, partitions).unwrap_or(now);
            assert!(now <= at && at.as_nanos() - now.as_nanos() < INTERVAL_NANOS_MAX);
            at
        });
        fetches.collect::<SortedSet<_>>().len()
    }

    #[test]
    fn new_partitions_share_fetches_only_when_fetcher_has_many() {
        assert_eq!((fetches(true, 200), fetches(true, 2_000), fetches(true, usize::MAX)), (1_000, 5, 5));
    }

    #[test]
    fn fetcher_delays_neither_failover_nor_single_new_partition() {
        let now = Instant::from_nanos(1);
        assert_eq!(fetches(false, 2_000), 1_000);
        assert_eq!(retry(now, false, 2_000), now);
        assert_eq!(AdditionBatcher::default().first_fetch(now, true, 2_000), None);
    }
}
