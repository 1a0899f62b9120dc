//! A latency histogram that hot paths can update without a lock.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

/// The inclusive upper bound of each bucket but the last, in microseconds.
const BOUNDS_MICROS: [u64; 17] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
    5_000_000, 10_000_000, 30_000_000,
];
const BUCKETS: usize = BOUNDS_MICROS.len() + 1;

/// Counts durations in fixed buckets from 100 microseconds to 30 seconds.
#[derive(Debug, Default)]
pub struct LatencyHistogram {
    counts: [AtomicU64; BUCKETS],
    sum_micros: AtomicU64,
}

impl LatencyHistogram {
    /// Counts one duration, with two relaxed atomic additions.
    pub fn record(&self, duration: Duration) {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        self.counts[BOUNDS_MICROS.partition_point(|bound| *bound < micros)].fetch_add(1, Ordering::Relaxed);
        self.sum_micros.fetch_add(micros, Ordering::Relaxed);
    }

    /// Returns each bucket's upper bound in seconds, and its count, which excludes the lower buckets. The last bound is
    /// infinite.
    pub fn buckets(&self) -> [(f64, u64); BUCKETS] {
        std::array::from_fn(|at| {
            let bound = BOUNDS_MICROS.get(at).map_or(f64::INFINITY, |micros| *micros as f64 / 1e6);
            (bound, self.counts[at].load(Ordering::Relaxed))
        })
    }

    /// Returns the sum of all durations.
    pub fn sum(&self) -> Duration {
        Duration::from_micros(self.sum_micros.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histogram_counts_duration_in_first_bucket_that_includes_it() {
        let histogram = LatencyHistogram::default();
        for micros in [0, 100, 101, 30_000_001] {
            histogram.record(Duration::from_micros(micros));
        }
        let used: Vec<_> = histogram.buckets().into_iter().filter(|(_, count)| *count > 0).collect();
        assert_eq!(used, [(0.0001, 2), (0.00025, 1), (f64::INFINITY, 1)]);
        assert_eq!(histogram.sum(), Duration::from_micros(30_000_202));
    }
}
