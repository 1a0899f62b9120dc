//! Clocks and timers: the host's in production, and per-node clocks derived from virtual time in a simulation.
//!
//! This crate defines its own [`Instant`] because a simulated node's clocks may drift. Third-party code that reads the
//! operating system's clock sees the unskewed virtual time.

use pin_project_lite::pin_project;
use std::{
    fmt,
    future::Future,
    ops::{Add, AddAssign, Sub, SubAssign},
    pin::Pin,
    sync::LazyLock,
    task::{Context, Poll},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// A point on this node's monotonic clock, in nanoseconds since the start of the process or run. It has no meaning
/// elsewhere, so it is never sent to another node or stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(u64);

static PROCESS_START: LazyLock<std::time::Instant> = LazyLock::new(std::time::Instant::now);

impl Instant {
    /// Returns the instant that is `nanos` nanoseconds after the clock's origin.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Returns the nanoseconds since the clock's origin.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Returns the whole milliseconds since the clock's origin.
    pub const fn as_millis(self) -> u64 {
        self.0 / 1_000_000
    }

    /// Returns the time since this instant, or zero if it is in the future.
    pub fn elapsed(self) -> Duration {
        now() - self
    }
}

/// Reads this node's monotonic clock, which never jumps or goes backwards.
pub fn now() -> Instant {
    #[cfg(feature = "simulation")]
    if let Some(process) = crate::simulation::current_process() {
        return Instant(crate::simulation::local_now(process));
    }
    Instant(u64::try_from(PROCESS_START.elapsed().as_nanos()).unwrap_or(u64::MAX))
}

/// Reads this node's wall clock, in milliseconds since the Unix epoch. It may be skewed, drift and jump.
pub fn wall_now() -> i64 {
    #[cfg(feature = "simulation")]
    if let Some(process) = crate::simulation::current_process() {
        return crate::simulation::local_wall(process);
    }
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// Formats milliseconds since the Unix epoch as `2026-11-21T11:23:05.123Z` (UTC), for logs and reports. A time
/// beyond the year 9999, which a client may put in a record, is formatted as the number.
pub fn format_wall(millis: i64) -> String {
    jiff::Timestamp::from_millisecond(millis).map_or_else(|_| millis.to_string(), |time| format!("{time:.3}"))
}

/// Waits for `duration` on the node's monotonic clock.
pub fn sleep(duration: Duration) -> Sleep {
    sleep_until(now() + duration)
}

/// Waits until `deadline` on the node's monotonic clock; completes immediately if it has passed.
pub fn sleep_until(deadline: Instant) -> Sleep {
    #[cfg(feature = "simulation")]
    if let Some(process) = crate::simulation::current_process() {
        return Sleep { deadline, kind: SleepKind::Simulated(crate::simulation::Timer::at_local(process, deadline.0)) };
    }
    Sleep { deadline, kind: SleepKind::Real(Box::pin(tokio::time::sleep_until(real_deadline(deadline)))) }
}

fn real_deadline(deadline: Instant) -> tokio::time::Instant {
    // Caps the deadline at a century so that the addition cannot overflow; tokio's own "far future" is thirty years.
    const CENTURY: u64 = 100 * 365 * 86_400 * 1_000_000_000;
    (*PROCESS_START + Duration::from_nanos(deadline.0.min(CENTURY))).into()
}

/// Applies a timeout to a future, measured on the node's monotonic clock.
pub fn timeout<F: Future>(duration: Duration, future: F) -> Timeout<F> {
    timeout_at(now() + duration, future)
}

/// Applies a deadline on the node's monotonic clock to a future. The future is polled first, so it wins if both are
/// ready.
pub fn timeout_at<F: Future>(deadline: Instant, future: F) -> Timeout<F> {
    Timeout { future, sleep: sleep_until(deadline) }
}

/// A future that completes at its deadline, returned by [`sleep`] and [`sleep_until`].
#[must_use = "futures do nothing unless polled"]
pub struct Sleep {
    deadline: Instant,
    kind: SleepKind,
}

enum SleepKind {
    Real(Pin<Box<tokio::time::Sleep>>),
    #[cfg(feature = "simulation")]
    Simulated(crate::simulation::Timer),
}

impl Sleep {
    /// Returns the instant at which the sleep completes.
    pub fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Changes the deadline, even if it has passed. This is cheaper than creating a new sleep.
    pub fn reset(&mut self, deadline: Instant) {
        self.deadline = deadline;
        either!(&mut self.kind, SleepKind,
            sleep => sleep.as_mut().reset(real_deadline(deadline)),
            timer => timer.reset_local(deadline.0))
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        #[cfg(feature = "simulation")]
        let deadline = self.deadline;
        match &mut self.kind {
            SleepKind::Real(sleep) => sleep.as_mut().poll(context),
            #[cfg(feature = "simulation")]
            SleepKind::Simulated(timer) => timer.poll_local(deadline.0, context),
        }
    }
}

impl fmt::Debug for Sleep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sleep").field("deadline", &self.deadline).finish()
    }
}

pin_project! {
    /// A future with a deadline, returned by [`timeout`] and [`timeout_at`].
    #[must_use = "futures do nothing unless polled"]
    pub struct Timeout<F> { #[pin] future: F, sleep: Sleep }
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        if let Poll::Ready(output) = this.future.poll(context) {
            return Poll::Ready(Ok(output));
        }
        Pin::new(this.sleep).poll(context).map(|()| Err(Elapsed))
    }
}

/// The error returned when the deadline of a [`Timeout`] passes before its future completes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Elapsed;

impl fmt::Display for Elapsed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("deadline has elapsed")
    }
}

impl std::error::Error for Elapsed {}

impl From<Elapsed> for std::io::Error {
    fn from(elapsed: Elapsed) -> Self {
        Self::new(std::io::ErrorKind::TimedOut, elapsed)
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// Saturates at the maximum instant.
impl Add<Duration> for Instant {
    type Output = Self;
    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(nanos(duration)))
    }
}

/// Saturates at the clock's origin.
impl Sub<Duration> for Instant {
    type Output = Self;
    fn sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(nanos(duration)))
    }
}

/// Saturates at zero if `earlier` is the later instant.
impl Sub for Instant {
    type Output = Duration;
    fn sub(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl SubAssign<Duration> for Instant {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_wall_produces_rfc_3339_in_utc() {
        assert_eq!(format_wall(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(format_wall(951_827_696_789), "2000-02-29T12:34:56.789Z");
        assert_eq!(format_wall(1_795_260_185_123), "2026-11-21T11:23:05.123Z");
        assert_eq!(format_wall(-1), "1969-12-31T23:59:59.999Z");
        assert_eq!(format_wall(i64::MAX), "9223372036854775807");
    }

    #[test]
    fn instant_arithmetic_saturates() {
        let instant = Instant::from_nanos(5);
        assert_eq!(instant - Duration::from_secs(1), Instant::from_nanos(0));
        assert_eq!(instant + Duration::MAX, Instant::from_nanos(u64::MAX));
        assert_eq!(instant - Instant::from_nanos(9), Duration::ZERO);
    }
}
