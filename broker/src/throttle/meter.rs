//! Pure. Byte rate measurement over a sliding series of sample windows (`SimpleRate`, `SampledStat`).

use protocol::ids::MonotonicMillis;
use std::collections::VecDeque;

/// A byte rate, measured over the most recent windows.
#[derive(Clone, Debug)]
pub struct RateMeter {
    window_ms: u64,
    windows: usize,
    /// The start time and byte count of each window, oldest first.
    samples: VecDeque<(MonotonicMillis, u64)>,
}

impl RateMeter {
    /// Creates an empty meter with `windows` windows of `window_ms` each.
    pub fn new(windows: usize, window_ms: u64) -> Self {
        Self { window_ms: window_ms.max(1), windows: windows.max(1), samples: VecDeque::new() }
    }

    /// Adds bytes to the current window, and starts a new window if that one has ended.
    pub fn record(&mut self, bytes: u64, now: MonotonicMillis) {
        match self.samples.back_mut().filter(|(began, _)| now.since(*began) < self.window_ms) {
            Some((_, total)) => *total = total.saturating_add(bytes),
            None => self.samples.push_back((now, bytes)),
        }
        while self.samples.len() > self.windows {
            self.samples.pop_front();
        }
    }

    /// Returns whether the measured rate exceeds `bytes_per_second`. The elapsed time counts as at least one window, so
    /// that the first bytes after a pause do not look like a burst.
    pub fn exceeds(&self, bytes_per_second: u64, now: MonotonicMillis) -> bool {
        let kept = self.window_ms.saturating_mul(self.windows as u64);
        let recent = || self.samples.iter().filter(|(began, _)| now.since(*began) < kept);
        let Some((oldest, _)) = recent().next() else { return false };
        let total: u128 = recent().map(|(_, bytes)| u128::from(*bytes)).sum();
        let elapsed_ms = now.since(*oldest).max(self.window_ms);
        total * 1_000 > u128::from(bytes_per_second) * u128::from(elapsed_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> MonotonicMillis {
        MonotonicMillis(millis)
    }

    #[test]
    fn meter_exceeds_quota_above_rate_and_recovers_over_time() {
        let mut meter = RateMeter::new(11, 1_000);
        assert!(!meter.exceeds(0, at(0)), "an empty meter does not exceed a quota of zero");
        meter.record(1_000, at(0));
        assert!(!meter.exceeds(1_000, at(0)));
        meter.record(1, at(500));
        assert!(meter.exceeds(1_000, at(500)));
        assert!(meter.exceeds(1_000, at(1_000)));
        assert!(!meter.exceeds(1_000, at(1_001)));
    }

    #[test]
    fn burst_exceeds_quota_until_its_window_expires() {
        let mut meter = RateMeter::new(11, 1_000);
        meter.record(50_000, at(0));
        assert!(meter.exceeds(1_000, at(10_999)));
        assert!(!meter.exceeds(1_000, at(11_000)));
    }

    #[test]
    fn steady_traffic_at_quota_never_exceeds_it() {
        let mut meter = RateMeter::new(11, 1_000);
        for second in 0..60 {
            assert!(!meter.exceeds(1_000, at(second * 1_000)));
            meter.record(1_000, at(second * 1_000));
        }
        meter.record(2_000, at(60_000));
        assert!(meter.exceeds(1_000, at(60_000)));
    }
}
