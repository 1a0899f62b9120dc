//! The limit on producer state: `gregor.producer.ids.max`.
//!
//! A replica keeps about 340 bytes for each producer id until `producer.id.expiration.ms`, so an application that
//! creates a producer for each record exhausts the memory of every broker (KIP-936, KAFKA-15063).
//!
//! No state is evicted, because the retry of a forgotten producer's first batch looks like a new producer's, and would
//! be appended twice. While the broker is at the limit, a leader instead rejects *new* producers, if its partition has
//! at least an equal share of the limit. Known producers and the other partitions go on, so leaders admit at most twice
//! the limit. Followers count too, but accept whatever their leader has.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// The producer ids of a broker's replicas. An id counts once for each replica that has its state.
#[derive(Default)]
pub struct ProducerLimit {
    /// Zero until the broker has its configuration.
    max: AtomicUsize,
    count: AtomicUsize,
    replicas: AtomicUsize,
    rejected: AtomicUsize,
}

impl ProducerLimit {
    /// Applies the value of `gregor.producer.ids.max`.
    pub fn set_max(&self, max: u64) {
        self.max.store(usize::try_from(max).unwrap_or(usize::MAX), Relaxed);
    }

    /// Returns the value of `gregor.producer.ids.max`.
    pub fn max(&self) -> usize {
        self.max.load(Relaxed)
    }

    /// Returns the number of producer ids in all replicas.
    pub fn count(&self) -> usize {
        self.count.load(Relaxed)
    }

    /// Returns the number of batches that the limit has rejected.
    pub fn rejected(&self) -> usize {
        self.rejected.load(Relaxed)
    }

    pub(super) fn new_share(self: &Arc<Self>) -> ProducerShare {
        self.replicas.fetch_add(1, Relaxed);
        ProducerShare { limit: self.clone(), count: 0 }
    }

    /// Returns whether a replica with so many producers has no room for another.
    pub(super) fn is_reached(&self, producers: usize) -> bool {
        let max = self.max();
        let is_broker_full = max > 0 && self.count() >= max;
        is_broker_full && producers.saturating_mul(self.replicas.load(Relaxed)) >= max
    }

    /// Counts a rejected batch, and returns how many there have been.
    pub(super) fn count_rejection(&self) -> usize {
        self.rejected.fetch_add(1, Relaxed) + 1
    }
}

/// One replica's part of the count, until it is dropped.
pub(super) struct ProducerShare {
    limit: Arc<ProducerLimit>,
    count: usize,
}

impl ProducerShare {
    pub(super) fn set(&mut self, count: usize) {
        if count != self.count {
            self.limit.count.fetch_add(count.wrapping_sub(self.count), Relaxed);
            self.count = count;
        }
    }
}

impl Drop for ProducerShare {
    fn drop(&mut self) {
        self.set(0);
        self.limit.replicas.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_applies_only_while_broker_is_full_and_only_from_an_equal_share() {
        let limit = Arc::new(ProducerLimit::default());
        limit.set_max(10);
        let mut flooded = limit.new_share();
        let mut other = limit.new_share();
        flooded.set(9);
        assert!(!limit.is_reached(9));
        other.set(1);
        assert_eq!([4, 5, 9].map(|producers| limit.is_reached(producers)), [false, true, true]);
        flooded.set(8);
        assert!(!limit.is_reached(8));
        drop(flooded);
        assert_eq!(limit.count(), 1);
    }
}
