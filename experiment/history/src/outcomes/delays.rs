//! Pure. The latency of writes and of reads, and the lag of readers. All times are in nanoseconds.

/// The values behind the latencies and the lag of a run, each with a time, in ascending order of that time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DelaySeries {
    /// The send of each record that was acknowledged, and its latency.
    pub writes: Vec<(u64, u64)>,
    /// The send of each record, and its latency for each reader.
    pub reads: Vec<(u64, u64)>,
    /// Each change in the lag of the reader with the largest one.
    pub lag: Vec<(u64, u64)>,
}

impl DelaySeries {
    /// Adds a reader, for which each record was waiting from one time to another.
    pub(super) fn add_reader(&mut self, waits: &[(u64, u64)]) {
        let waits = waits.iter().filter(|(from, to)| from < to);
        let mut changes: Vec<(u64, i64)> = waits.flat_map(|(from, to)| [(*from, 1), (*to, -1)]).collect();
        changes.sort_unstable();
        let mut waiting = 0_u64;
        let apply = |(at, change)| {
            waiting = waiting.checked_add_signed(change).expect("a record is processed only after it has waited");
            (at, waiting)
        };
        let lag: Vec<(u64, u64)> = changes.into_iter().map(apply).collect();
        if largest(&lag) > largest(&self.lag) {
            self.lag = lag;
        }
    }
}

/// Returns the largest value of a series, or 0.
pub(super) fn largest(series: &[(u64, u64)]) -> u64 {
    series.iter().map(|(_, value)| *value).max().unwrap_or(0)
}

/// Returns the lowest latency that 99 % of a series do not exceed, in milliseconds.
pub(super) fn p99_ms(series: &[(u64, u64)]) -> Option<u64> {
    let mut latencies: Vec<u64> = series.iter().map(|(_, latency)| *latency).collect();
    let rank = (latencies.len() * 99).div_ceil(100).checked_sub(1)?;
    Some(*latencies.select_nth_unstable(rank).1 / 1_000_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentile_leaves_out_the_slowest_hundredth() {
        let p99_up_to = |most: u64| p99_ms(&Vec::from_iter((1..=most).rev().map(|millis| (0, millis * 1_000_000))));
        assert_eq!([0, 1, 99, 100, 250].map(p99_up_to), [None, Some(1), Some(99), Some(99), Some(248)]);
    }

    #[test]
    fn lag_is_that_of_one_reader_and_ignores_record_processed_before_its_acknowledgement() {
        let mut series = DelaySeries::default();
        series.add_reader(&[(1, 5), (2, 4), (4, 6), (3, 2)]);
        series.add_reader(&[(1, 9)]);
        assert_eq!(series.lag, [(1, 1), (2, 2), (4, 1), (4, 2), (5, 1), (6, 0)]);
    }
}
