//! The order of the batches that wait for a replica whose disk is slow.
//!
//! A connection normally appends one batch before it reads the next. Once it stops waiting for a batch, that batch has a
//! place here, and every later batch for the replica takes a place behind it. That holds across connections, so a
//! producer that reconnects does not overtake its waiting batches. Offset commits wait here in the same way.

use collections::SortedMap;
use runtime::{
    sync::{Lock, LockRank, Notify},
    time::{self, Instant},
};
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

/// The places of the batches that wait for one replica. It is empty while the disk keeps up.
pub struct AppendQueue {
    /// Spares an ordinary append the lock.
    is_used: AtomicBool,
    places: Lock<Places>,
}

#[derive(Default)]
struct Places {
    next_number: u64,
    /// The signal of each place, which is notified when that becomes the first.
    by_number: SortedMap<u64, Arc<Notify>>,
    /// Since when the first place has been the first.
    advanced_at: Option<Instant>,
}

/// A batch's place in an [`AppendQueue`]. Dropping it lets the next batch go on.
pub struct QueuePlace {
    queue: Arc<AppendQueue>,
    number: u64,
    became_first: Arc<Notify>,
}

impl Default for AppendQueue {
    fn default() -> Self {
        Self { is_used: AtomicBool::new(false), places: Lock::new(LockRank::Innermost, Places::default()) }
    }
}

impl AppendQueue {
    /// Returns whether no batch has a place.
    pub fn is_empty(&self) -> bool {
        !self.is_used.load(Ordering::Acquire)
    }

    /// Returns since when the same batch has been the first, or `None` if the queue is empty.
    pub fn advanced_at(&self) -> Option<Instant> {
        self.places.lock().advanced_at
    }

    /// Takes the last place.
    pub fn enter(self: &Arc<Self>) -> QueuePlace {
        let became_first = Arc::new(Notify::new());
        let mut places = self.places.lock();
        let number = places.next_number;
        places.next_number += 1;
        places.by_number.insert(number, became_first.clone());
        places.advanced_at.get_or_insert_with(time::now);
        self.is_used.store(true, Ordering::Release);
        QueuePlace { queue: self.clone(), number, became_first }
    }
}

impl Places {
    fn is_first(&self, number: u64) -> bool {
        self.by_number.keys().next() == Some(&number)
    }
}

impl QueuePlace {
    /// Waits until all earlier places are given up.
    pub async fn turn(&self) {
        while !self.is_first() {
            self.became_first.notified().await;
        }
    }

    fn is_first(&self) -> bool {
        self.queue.places.lock().is_first(self.number)
    }
}

impl Drop for QueuePlace {
    fn drop(&mut self) {
        let mut places = self.queue.places.lock();
        let was_first = places.is_first(self.number);
        places.by_number.remove(&self.number);
        if !was_first {
            return;
        }

        let next = places.by_number.values().next().cloned();
        places.advanced_at = next.is_some().then(time::now);
        match next {
            Some(next) => next.notify_one(),
            None => self.queue.is_used.store(false, Ordering::Release),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn place_gets_its_turn_only_when_all_earlier_ones_are_given_up() {
        let queue = Arc::new(AppendQueue::default());
        let [first, second, third] = [(); 3].map(|()| queue.enter());
        assert_eq!(first.turn().now_or_never(), Some(()));

        let mut last_turn = Box::pin(third.turn());
        drop(second);
        assert_eq!(last_turn.as_mut().now_or_never(), None);
        drop(first);
        assert_eq!(last_turn.now_or_never(), Some(()));

        assert!(!queue.is_empty());
        drop(third);
        assert_eq!((queue.is_empty(), queue.advanced_at()), (true, None));
    }
}
