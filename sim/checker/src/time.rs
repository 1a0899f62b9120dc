//! Pure. The true time of a simulated run. A span of it is a [`Duration`].

use serde::{Deserialize, Serialize};
use std::{
    ops::{Add, AddAssign, Sub},
    time::Duration,
};

/// One second.
pub const SECOND: Duration = Duration::from_secs(1);

/// A point in the virtual time of a run. It is the same for all nodes, unlike the readings of their clocks, which
/// drift and jump.
///
/// The operators panic if the result is out of range, such as a negative span. It is serialized as nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SimTime {
    nanos: u64,
}

impl SimTime {
    /// The start of the run. A condition that has always held has done so since this time.
    pub const START: Self = Self::from_nanos(0);

    /// A time that no run reaches, such as the end of a lasting fault. Adding timeouts to it does not overflow.
    pub const NEVER: Self = Self::from_nanos(u64::MAX / 4);

    /// Returns the time that is so many nanoseconds after the start.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self { nanos }
    }

    /// Returns the time that is so many milliseconds after the start, or the last one that this type can hold.
    pub const fn from_millis(millis: u64) -> Self {
        Self::from_nanos(millis.saturating_mul(1_000_000))
    }

    /// Returns the nanoseconds since the start.
    pub const fn as_nanos(self) -> u64 {
        self.nanos
    }

    /// Returns the span from the start of the run to this time.
    pub const fn since_start(self) -> Duration {
        Duration::from_nanos(self.nanos)
    }

    /// Returns the span from `earlier` to this time, or zero if `earlier` is later.
    pub const fn saturating_since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.nanos.saturating_sub(earlier.nanos))
    }

    /// Returns the span between two times, whichever is earlier.
    pub const fn abs_diff(self, other: Self) -> Duration {
        Duration::from_nanos(self.nanos.abs_diff(other.nanos))
    }

    /// Returns the time that is `span` earlier, but not before the start.
    pub fn saturating_sub(self, span: Duration) -> Self {
        Self::from_nanos(self.nanos.saturating_sub(whole_nanos(span)))
    }
}

impl Add<Duration> for SimTime {
    type Output = Self;

    fn add(self, span: Duration) -> Self {
        Self::from_nanos(self.nanos.checked_add(whole_nanos(span)).expect("no deadline is centuries away"))
    }
}

impl AddAssign<Duration> for SimTime {
    fn add_assign(&mut self, span: Duration) {
        *self = *self + span;
    }
}

impl Sub for SimTime {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.nanos.checked_sub(earlier.nanos).expect("a span does not end before it begins"))
    }
}

/// Rounds a span down to milliseconds, in which Kafka states timestamps and configs. Saturates at `u64::MAX`.
pub fn whole_millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

fn whole_nanos(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}

/// Returns a span in seconds, for reports. [`Duration::as_secs_f64`] rounds twice, so that 1.14 s would print as
/// `1.1400000000000001`.
pub fn in_seconds(span: Duration) -> f64 {
    span.as_nanos() as f64 / 1e9
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saturating_operations_stop_at_zero() {
        let early = SimTime::from_millis(400);
        assert_eq!(early.saturating_sub(SECOND), SimTime::START);
        assert_eq!(early.saturating_since(SimTime::NEVER), Duration::ZERO);
        assert_eq!((early + SECOND).saturating_since(early), SECOND);
    }

    #[test]
    fn longest_timeout_can_be_added_to_never() {
        let timeout = Duration::from_millis(u64::from(u32::MAX));
        assert!(SimTime::NEVER + timeout > SimTime::NEVER);
    }

    #[test]
    fn seconds_print_without_rounding_error() {
        assert_eq!(in_seconds(Duration::from_millis(1_140)).to_string(), "1.14");
    }
}
