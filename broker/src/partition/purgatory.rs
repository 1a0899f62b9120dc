//! Pure. Who waits on one replica: produces until the high watermark has passed them, fetches until there is more to read.
//!
//! It never decides what a waiter is told and never wakes one itself: it hands them out in order. Driven by
//! [`crate::partition`], under that replica's lock. `W` is whatever the owner needs in order to reach the waiter.

use protocol::ids::{LeaderEpoch, Offset};
use std::collections::BTreeMap;

/// Parked fetches are looked through for those that have given up once there are this many, and at each doubling.
const PURGE_THRESHOLD: usize = 16;

/// Where a produce stands in the queue. Ordered as the produces are released.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProduceKey {
    /// The high watermark that it waits for: one past its last record.
    pub required: Offset,
    arrival: u64,
}

/// The produces with acks=all that wait, in the order in which the high watermark will reach them. All belong to one leader
/// epoch: when it ends, everyone is told (never "my record is still in the log").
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
    /// Lets a produce wait until the high watermark is at `required`, within `leader_epoch`.
    ///
    /// # Panics
    /// When somebody waits from another leader epoch.
    pub fn insert(&mut self, leader_epoch: LeaderEpoch, required: Offset, waiter: W) -> ProduceKey {
        assert!(
            self.queue.is_empty() || self.leader_epoch == leader_epoch,
            "waiters of leader epoch {} are told before epoch {leader_epoch} begins",
            self.leader_epoch
        );
        self.leader_epoch = leader_epoch;
        self.arrivals += 1;
        let key = ProduceKey { required, arrival: self.arrivals };
        self.queue.insert(key, waiter);
        key
    }

    /// Takes out the first waiter that the high watermark has reached.
    pub fn pop_committed(&mut self, high_watermark: Offset) -> Option<(ProduceKey, W)> {
        let first = self.queue.first_entry().filter(|first| first.key().required <= high_watermark)?;
        Some(first.remove_entry())
    }

    /// Takes out the first waiter, reached or not.
    pub fn pop_first(&mut self) -> Option<(ProduceKey, W)> {
        self.queue.pop_first()
    }

    /// The waiter at a place, while it waits.
    pub fn get_mut(&mut self, key: ProduceKey) -> Option<&mut W> {
        self.queue.get_mut(&key)
    }

    /// Takes out a waiter that has given up.
    pub fn remove(&mut self, key: ProduceKey) -> Option<W> {
        self.queue.remove(&key)
    }

    /// How many wait.
    pub fn len(&self) -> usize {
        self.queue.len()
    }

    /// Whether nobody waits.
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }
}

/// A follower's fetch that waits for more of the log.
#[derive(Clone, Debug)]
struct FollowerWaiter<W> {
    waiter: W,
    /// The high watermark that the follower knows, if it says so.
    high_watermark: Option<Offset>,
    /// Whether the waiter has been handed out because that is behind.
    notified: bool,
}

/// The fetches that wait: followers' for the log end to move, consumers' for the high watermark.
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
    /// Lets a follower's fetch wait until something is appended. `is_over` says of a waiter that nobody waits on it any
    /// more.
    pub fn add_follower(&mut self, waiter: W, high_watermark: Option<Offset>, is_cancelled: impl Fn(&W) -> bool) {
        self.purge(is_cancelled);
        self.followers.push(FollowerWaiter { waiter, high_watermark, notified: false });
    }

    /// Lets a consumer's fetch wait until the high watermark moves. `is_over` as in [`Self::park_follower`].
    pub fn add_consumer(&mut self, waiter: W, is_cancelled: impl Fn(&W) -> bool) {
        self.purge(is_cancelled);
        self.consumers.push(waiter);
    }

    /// Something was appended: hands out every follower's fetch.
    pub fn take_followers(&mut self) -> impl Iterator<Item = W> {
        self.followers.drain(..).map(|follower| follower.waiter)
    }

    /// The high watermark moved: hands out every consumer's fetch.
    pub fn take_consumers(&mut self) -> impl Iterator<Item = W> {
        self.consumers.drain(..)
    }

    /// The high watermark moved: the followers' fetches whose senders now know an older one, each once. They stay parked
    /// (KIP-392: a follower that serves consumers needs a fresh high watermark; KIP-1166: it says which one it knows).
    pub fn followers_behind(&mut self, high_watermark: Offset) -> impl Iterator<Item = &W> {
        self.followers.iter_mut().filter_map(move |follower| {
            let behind = !follower.notified && follower.high_watermark.is_some_and(|known| known < high_watermark);
            follower.notified |= behind;
            behind.then_some(&follower.waiter)
        })
    }

    /// How many wait, or did and gave up.
    pub fn len(&self) -> usize {
        self.followers.len() + self.consumers.len()
    }

    /// Whether nobody waits.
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
    #[should_panic(expected = "waiters of leader epoch 4 are told before epoch 5 begins")]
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
            assert!(fetches.len() <= PURGE_THRESHOLD + 4, "{} fetches are parked", fetches.len());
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
