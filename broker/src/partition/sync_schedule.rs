//! When a log directory syncs records for which no producer waits.
//!
//! A write with `acks=1` is acknowledged at once, and only its consumers wait for its sync. Under load those syncs start
//! at common times, a little apart, so that one round of the journal serves many writes. The first after a pause starts at
//! once.

use runtime::time::Instant;
use std::time::Duration;

/// The least time between two such syncs, and so the most that one is put off.
const INTERVAL: Duration = Duration::from_millis(4);

/// The start times of one log directory's syncs.
#[derive(Debug, Default)]
pub struct SyncSchedule {
    latest: Option<Instant>,
}

impl SyncSchedule {
    /// Returns when a sync that is wanted `now` starts.
    pub fn start_time(&mut self, now: Instant) -> Instant {
        let start = match self.latest {
            Some(latest) if latest > now => latest,
            Some(latest) => now.max(latest + INTERVAL),
            None => now,
        };
        *self.latest.insert(start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn syncs_share_start_times_under_load_and_start_at_once_after_pause() {
        let mut schedule = SyncSchedule::default();
        let at = |millis: u64| Instant::from_nanos(millis * 1_000_000);
        let starts = [10, 11, 13, 14, 15, 30].map(|millis| schedule.start_time(at(millis)));
        assert_eq!(starts, [10, 14, 14, 18, 18, 30].map(at));
    }
}
