//! The end of a real file that was written a moment ago, and so is in the page cache.
//!
//! Followers and most consumers fetch a batch within milliseconds of its append. The write is then as good a sign that
//! the bytes are cached as a probe would be: either describes a moment before they are sent, and the kernel cannot
//! evict a page until it has written it back.

use crate::time::Instant;
use std::time::Duration;

/// How long written bytes count as cached, at most.
const FRESH_FOR: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct FreshBytes {
    /// The time and the position of the first append that counts.
    first: Option<(Instant, u64)>,
}

impl FreshBytes {
    pub fn on_append(&mut self, position: u64, now: Instant) {
        // Each append stays fresh for half of the period, unless a later one starts the next period.
        if self.first.is_none_or(|(at, _)| now - at >= FRESH_FOR / 2) {
            self.first = Some((now, position));
        }
    }

    /// Forgets all appends, because a sync lets the kernel evict their pages.
    pub fn on_sync(&mut self) {
        self.first = None;
    }

    /// Returns whether all bytes from `position` on are fresh.
    pub fn covers(&self, position: u64, now: Instant) -> bool {
        self.first.is_some_and(|(at, from)| from <= position && now - at < FRESH_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Instant {
        Instant::from_nanos(millis * 1_000_000)
    }

    #[test]
    fn appends_are_fresh_until_they_are_old_or_synced() {
        let mut fresh = FreshBytes::default();
        fresh.on_append(10, at(0));
        fresh.on_append(20, at(40));
        assert!(!fresh.covers(9, at(40)));
        assert!(fresh.covers(10, at(99)));
        assert!(!fresh.covers(10, at(100)));

        fresh.on_append(30, at(100));
        assert!(!fresh.covers(10, at(100)));
        assert!(fresh.covers(30, at(100)));

        fresh.on_sync();
        assert!(!fresh.covers(30, at(100)));
    }
}
