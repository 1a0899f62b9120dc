//! Turns the repeated failures of calls to one peer into two log lines: that it does not respond, and that it does again.

use runtime::time::Instant;
use std::time::Duration;

/// A failure starts a new outage if the peer was not called for this long, because it may have worked meanwhile.
const GAP_MAX: Duration = Duration::from_secs(10);

/// Tracks for how long the calls to one peer have been failing.
#[derive(Debug, Default)]
pub struct PeerOutage(Option<Failures>);

#[derive(Debug)]
struct Failures {
    /// When the first of the failed calls started.
    since: Instant,
    /// When the last one ended.
    until: Instant,
    is_reported: bool,
}

impl PeerOutage {
    /// Records a call that started at `called_at` and has failed `now`. Returns true once in each outage, when it has
    /// lasted for `patience`.
    pub fn on_failure(&mut self, called_at: Instant, now: Instant, patience: Duration) -> bool {
        self.0.take_if(|failures| called_at > failures.until + GAP_MAX);
        let failures = self.0.get_or_insert(Failures { since: called_at, until: now, is_reported: false });
        failures.until = now;
        let is_due = !failures.is_reported && now >= failures.since + patience;
        failures.is_reported |= is_due;
        is_due
    }

    /// Records a response. Returns the length of the outage that it ends, in whole milliseconds, if that was reported and
    /// has lasted until now.
    pub fn on_success(&mut self, now: Instant) -> Option<Duration> {
        let failures = self.0.take().filter(|failures| failures.is_reported && now <= failures.until + GAP_MAX)?;
        Some(Duration::from_millis(now.as_millis() - failures.since.as_millis()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: u64) -> Instant {
        Instant::from_nanos(second * 1_000_000_000)
    }

    #[test]
    fn outage_is_reported_once_and_only_when_failures_last() {
        let patience = Duration::from_secs(2);
        let mut outage = PeerOutage::default();
        assert!(!outage.on_failure(at(0), at(1), patience));
        assert_eq!(outage.on_success(at(1)), None);

        let reported = [5, 6, 7, 8].map(|second| outage.on_failure(at(second), at(second), patience));
        assert_eq!(reported, [false, false, true, false]);
        assert_eq!(outage.on_success(at(9)), Some(Duration::from_secs(4)));

        assert!(!outage.on_failure(at(20), at(20), patience));
        assert!(!outage.on_failure(at(60), at(60), patience), "the peer was not called in between");
    }
}
