//! A rate limit for the log lines that any client can cause: denials, failed logins and invalid requests.
//!
//! Without it, a client could fill the disk, or push other lines out of the log queue. Each place in the code has its
//! own limit, so that a flood of one message hides no other.

use collections::SortedMap;
use runtime::time::wall_now;
use std::sync::Mutex;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::{Layer, layer::Context};

/// The prefixes of the log targets whose lines clients cause.
const TARGETS: [&str; 3] = ["gregor_socket_server", "gregor_security", "gregor_broker::handlers"];
/// The most lines from one place in one interval.
const LINES_MAX: u64 = 200;
const INTERVAL_MS: i64 = 10_000;

/// Drops the lines beyond the limit. Lines below the level INFO are exempt, because an operator has asked for them.
#[derive(Default)]
pub(super) struct RateLimit {
    /// By the name of the event, which includes its file and line.
    intervals: Mutex<SortedMap<&'static str, Interval>>,
}

#[derive(Default)]
struct Interval {
    started_at_ms: i64,
    lines: u64,
}

impl Interval {
    /// Counts a line, and returns its number within the interval, from 1.
    fn count(&mut self, now_ms: i64) -> u64 {
        if !(self.started_at_ms..self.started_at_ms + INTERVAL_MS).contains(&now_ms) {
            *self = Self { started_at_ms: now_ms, lines: 0 };
        }
        self.lines += 1;
        self.lines
    }
}

impl<S: Subscriber> Layer<S> for RateLimit {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let metadata = event.metadata();
        let target = event.metadata().target();
        if *metadata.level() > Level::INFO || !TARGETS.iter().any(|prefix| target.starts_with(prefix)) {
            return true;
        }
        let Ok(mut intervals) = self.intervals.lock() else { return true };
        let number = intervals.entry(metadata.name()).or_default().count(wall_now());
        drop(intervals);
        if number == LINES_MAX + 1 {
            let seconds = INTERVAL_MS / 1_000;
            let message =
                format!("log rate limit reached: {target} repeats a line over {LINES_MAX} times in {seconds} s");
            super::announce(Level::WARN, &message);
        }
        number <= LINES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_restarts_after_its_end_and_when_clock_goes_back() {
        let mut interval = Interval::default();
        let numbers = [50_000, 50_001, 59_999, 60_000, 60_001, 10].map(|now_ms| interval.count(now_ms));
        assert_eq!(numbers, [1, 2, 3, 1, 2, 1]);
    }
}
