//! Pure. The purgatory of one replica: delayed produces wait for the high watermark, and delayed fetches wait for data.
//!
//! These queues only return waiters in order. The owner, [`crate::partition`], completes and wakes them under the
//! replica's lock. `W` is the handle with which the owner reaches a waiter.

use protocol::ids::{LeaderEpoch, Offset};
use std::collections::BTreeMap;

/// The number of delayed fetches at which cancelled ones are first purged. The next purge runs when the count has
/// doubled.
const PURGE_THRESHOLD: usize = 16;

/// The key of a delayed produce in its queue. Keys sort in completion order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProduceKey {
    /// The required high watermark: the offset after the last record of the produce.
    pub required: Offset,
    arrival: u64,
}

/// The waiting acks=all produces, ordered by required offset. All belong to one leader epoch, and all must be completed
/// when it ends, even if their records are still in the log.
#[derive(Clone, Debug)]
pub struct ProduceQueue<W> {
    leader_epoch: LeaderEpoch,
    queue: BTreeMap<ProduceKey, W>,
    arrivals: u64,
}

impl<W> Default for ProduceQueue<W> {
    fn default() -> Self {
        Self { leader_epoch: LeaderEpoch::UNKNOWN, queue: BTreeMap::new(), arrivals: 0 }
    }
}

impl<W> ProduceQueue<W> {
    /// Adds a produce that waits for the high watermark to reach `required` within `leader_epoch`.
    ///
    /// # Panics
    /// If the queue contains a waiter of another leader epoch.
    pub fn insert(&mut self, leader_epoch: LeaderEpoch, required: Offset, waiter: W) -> ProduceKey {
        assert!(
            self.queue.is_empty() || self.leader_epoch == leader_epoch,
            "waiters of leader epoch {} must complete before epoch {leader_epoch} starts",
            self.leader_epoch
        );
        self.leader_epoch = leader_epoch;
        self.arrivals += 1;
        let key = ProduceKey { required, arrival: self.arrivals };
        self.queue.insert(key, waiter);
        key
    }

    /// Removes and returns the first waiter if the high watermark has reached its offset.
    pub fn pop_committed(&mut self, high_watermark: Offset) -> Option<(ProduceKey, W)> {
        let first = self.queue.first_entry().filter(|first| first.key().required <= high_watermark)?;
        Some(first.remove_entry())
    }

    /// Removes and returns the first waiter regardless of its offset.
    pub fn pop_first(&mut self) -> Option<(ProduceKey, W)> {
        self.queue.pop_first()
    }

    /// Returns the waiter with the given key, if it is still waiting.
    pub fn get_mut(&mut self, key: ProduceKey) -> Option<&mut W> {
        self.queue.get_mut(&key)
    }

    /// Removes a cancelled waiter.
    pub fn remove(&mut self, key: ProduceKey) -> Option<W> {
        self.queue.remove(&key)
    }

    /// Returns the number of waiting produces.
    pub fn len(&self) -> usize {
        self.queue.len()
    }

    /// Returns whether no produce is waiting.
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }
}

/// A delayed follower fetch.
#[derive(Clone, Debug)]
struct FollowerWaiter<W> {
    waiter: W,
    /// The follower's high watermark, if the request includes it.
    high_watermark: Option<Offset>,
    /// Whether the waiter was already notified of a newer high watermark.
    notified: bool,
}

/// The delayed fetches of one replica. Followers wait for the log end offset to advance, and consumers for the high
/// watermark.
#[derive(Clone, Debug)]
pub struct DelayedFetches<W> {
    followers: Vec<FollowerWaiter<W>>,
    consumers: Vec<W>,
    purge_at: usize,
}

impl<W> Default for DelayedFetches<W> {
    fn default() -> Self {
        Self { followers: Vec::new(), consumers: Vec::new(), purge_at: PURGE_THRESHOLD }
    }
}

impl<W> DelayedFetches<W> {
    /// Adds a follower fetch that waits for an append. `is_cancelled` identifies cancelled waiters, which may be
    /// purged.
    pub fn add_follower(&mut self, waiter: W, high_watermark: Option<Offset>, is_cancelled: impl Fn(&W) -> bool) {
        self.purge(is_cancelled);
        self.followers.push(FollowerWaiter { waiter, high_watermark, notified: false });
    }

    /// Adds a consumer fetch that waits for the high watermark to advance. `is_cancelled` is as for
    /// [`Self::add_follower`].
    pub fn add_consumer(&mut self, waiter: W, is_cancelled: impl Fn(&W) -> bool) {
        self.purge(is_cancelled);
        self.consumers.push(waiter);
    }

    /// Removes and returns all follower fetches, for example after an append.
    pub fn take_followers(&mut self) -> impl Iterator<Item = W> {
        self.followers.drain(..).map(|follower| follower.waiter)
    }

    /// Removes and returns all consumer fetches, for example after the high watermark advances.
    pub fn take_consumers(&mut self) -> impl Iterator<Item = W> {
        self.consumers.drain(..)
    }

    /// Returns, once each, the follower fetches whose high watermark is below `high_watermark`, without removing them.
    /// A follower that serves consumers needs a current high watermark (KIP-392) and reports its own in the fetch
    /// (KIP-1166).
    pub fn followers_behind(&mut self, high_watermark: Offset) -> impl Iterator<Item = &W> {
        self.followers.iter_mut().filter_map(move |follower| {
            let behind = !follower.notified && follower.high_watermark.is_some_and(|known| known < high_watermark);
            follower.notified |= behind;
            behind.then_some(&follower.waiter)
        })
    }

    /// Returns the number of delayed fetches, including cancelled ones that have not been purged.
    pub fn len(&self) -> usize {
        self.followers.len() + self.consumers.len()
    }

    /// Returns whether there are no delayed fetches.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn purge(&mut self, is_cancelled: impl Fn(&W) -> bool) {
        if self.len() >= self.purge_at {
            self.followers.retain(|follower| !is_cancelled(&follower.waiter));
            self.consumers.retain(|consumer| !is_cancelled(consumer));
            self.purge_at = (self.len() * 2).max(PURGE_THRESHOLD);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const EPOCH: LeaderEpoch = LeaderEpoch(4);

    fn released<W>(produces: &mut ProduceQueue<W>, high_watermark: i64) -> Vec<(i64, W)> {
        std::iter::from_fn(|| produces.pop_committed(Offset(high_watermark)))
            .map(|(key, waiter)| (key.required.0, waiter))
            .collect()
    }

    #[test]
    fn produce_queue_releases_waiters_by_offset_then_arrival() {
        let mut produces = ProduceQueue::default();
        for (required, name) in [(10, "first"), (12, "second"), (10, "duplicate of the first"), (15, "third")] {
            produces.insert(EPOCH, Offset(required), name);
        }
        assert_eq!(released(&mut produces, 9), []);
        assert_eq!(released(&mut produces, 12), [(10, "first"), (10, "duplicate of the first"), (12, "second")]);
        assert_eq!(produces.len(), 1);
        assert_eq!(produces.pop_first().map(|(_, waiter)| waiter), Some("third"));
    }

    #[test]
    fn produce_queue_skips_waiter_after_cancellation() {
        let mut produces = ProduceQueue::default();
        let key = produces.insert(EPOCH, Offset(3), "gone");
        produces.insert(EPOCH, Offset(3), "patient");
        assert_eq!(produces.remove(key), Some("gone"));
        assert_eq!(produces.remove(key), None);
        assert_eq!(released(&mut produces, 3), [(3, "patient")]);
    }

    #[test]
    #[should_panic(expected = "waiters of leader epoch 4 must complete before epoch 5 starts")]
    fn produce_queue_panics_when_leader_epochs_are_mixed() {
        let mut produces = ProduceQueue::default();
        produces.insert(EPOCH, Offset(3), ());
        produces.insert(EPOCH.next(), Offset(4), ());
    }

    #[test]
    fn follower_fetch_is_notified_once_for_high_watermark_and_again_on_append() {
        let mut fetches = DelayedFetches::default();
        fetches.add_follower("knows 5", Some(Offset(5)), |_| false);
        fetches.add_follower("knows 7", Some(Offset(7)), |_| false);
        fetches.add_follower("old version", None, |_| false);
        fetches.add_consumer("consumer", |_| false);
        assert_eq!(fetches.followers_behind(Offset(7)).collect::<Vec<_>>(), [&"knows 5"]);
        assert_eq!(fetches.followers_behind(Offset(8)).collect::<Vec<_>>(), [&"knows 7"]);
        assert_eq!(fetches.take_followers().collect::<Vec<_>>(), ["knows 5", "knows 7", "old version"]);
        assert_eq!(fetches.take_consumers().collect::<Vec<_>>(), ["consumer"]);
        assert!(fetches.is_empty());
    }

    #[test]
    fn delayed_fetches_are_purged_after_cancellation() {
        let mut fetches = DelayedFetches::default();
        for at in 0..10_000 {
            fetches.add_follower(at, None, |earlier| *earlier < at - 3);
            assert!(fetches.len() <= PURGE_THRESHOLD + 4, "{} fetches are delayed", fetches.len());
        }
    }

    proptest! {
        #[test]
        fn produce_queue_releases_each_waiter_once_and_never_early(
            required in prop::collection::vec(0i64..50, 0..40),
            high_watermarks in prop::collection::vec(0i64..60, 0..10),
        ) {
            let mut produces = ProduceQueue::default();
            for (at, offset) in required.iter().enumerate() {
                produces.insert(EPOCH, Offset(*offset), at);
            }
            let mut seen = Vec::new();
            for high_watermark in high_watermarks {
                for (offset, at) in released(&mut produces, high_watermark) {
                    prop_assert!(offset <= high_watermark);
                    prop_assert_eq!(offset, required[at]);
                    seen.push(at);
                }
            }
            while let Some((_, at)) = produces.pop_first() {
                seen.push(at);
            }
            seen.sort_unstable();
            prop_assert_eq!(seen, (0..required.len()).collect::<Vec<_>>());
        }
    }
}
