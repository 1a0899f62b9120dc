//! Pure. The session state that both group protocols share: the current coordinator, the retry backoff and the poll
//! timer (`max.poll.interval.ms`).
//!
//! It is independent of the requests being sent. Updated by the membership state machines, and by `group` when a
//! coordinator is found or lost and when a poll starts or ends.

use super::options::GroupOptions;
use super::{Incarnation, MembershipAction, millis};
use crate::retry::Backoff;
use protocol::ids::{BrokerId, MonotonicMillis};

/// A member's coordinator, incarnation, retry backoff and poll timer.
#[derive(Debug)]
pub struct MemberSession {
    options: GroupOptions,
    retry_backoff: Backoff,
    coordinator: Option<BrokerId>,
    incarnation: u64,
    failures: u32,
    retry_at: MonotonicMillis,
    /// When the coordinator was discovered or last responded successfully.
    last_response_at: MonotonicMillis,
    /// When the last poll ended. `None` while a poll is in progress.
    last_poll_at: Option<MonotonicMillis>,
}

impl MemberSession {
    /// Creates a session with an unknown coordinator. `retry_backoff` is the delay before a retry after an error.
    pub fn new(options: GroupOptions, retry_backoff: Backoff) -> Self {
        Self {
            options,
            retry_backoff,
            coordinator: None,
            incarnation: 0,
            failures: 0,
            retry_at: MonotonicMillis(0),
            last_response_at: MonotonicMillis(0),
            last_poll_at: None,
        }
    }

    /// Returns the group configuration.
    pub fn options(&self) -> &GroupOptions {
        &self.options
    }

    /// Returns the group coordinator, if it is known.
    pub fn coordinator(&self) -> Option<BrokerId> {
        self.coordinator
    }

    /// Records a discovered coordinator, and resets the backoff.
    pub fn set_coordinator(&mut self, coordinator: BrokerId, now: MonotonicMillis) {
        self.coordinator = Some(coordinator);
        self.failures = 0;
        self.retry_at = now;
        self.last_response_at = now;
    }

    /// Marks the coordinator as unknown after a failed request to `broker`, unless another one has been discovered
    /// since.
    pub fn mark_coordinator_unknown(&mut self, broker: BrokerId) {
        if self.coordinator == Some(broker) {
            self.coordinator = None;
        }
    }

    /// Suspends the poll timer while a poll is in progress.
    pub fn on_poll_start(&mut self) {
        self.last_poll_at = None;
    }

    /// Restarts the poll timer after a poll or a subscribe. The next poll must start within `max.poll.interval.ms`.
    pub fn on_poll_end(&mut self, now: MonotonicMillis) {
        self.last_poll_at = Some(now);
    }

    /// Returns the member's current incarnation.
    pub fn incarnation(&self) -> Incarnation {
        Incarnation(self.incarnation)
    }

    /// Starts a new incarnation, which invalidates in-flight requests and resets the backoff.
    pub(super) fn next_incarnation(&mut self) {
        self.incarnation += 1;
        self.failures = 0;
        self.retry_at = MonotonicMillis(0);
    }

    /// Forces rediscovery of the coordinator before the next request.
    pub(super) fn clear_coordinator(&mut self) {
        self.coordinator = None;
    }

    /// Records a successful response, and resets the failure count.
    pub(super) fn record_success(&mut self, now: MonotonicMillis) {
        self.failures = 0;
        self.last_response_at = now;
    }

    /// Returns the milliseconds since the coordinator was discovered or last responded successfully.
    pub(super) fn ms_since_response(&self, now: MonotonicMillis) -> u64 {
        now.since(self.last_response_at)
    }

    /// Starts a backoff, which grows with each consecutive failure.
    pub(super) fn start_backoff(&mut self, now: MonotonicMillis, random: u64) {
        self.failures = self.failures.saturating_add(1);
        self.retry_at = now.plus(millis(self.retry_backoff.after(self.failures, random)));
    }

    /// Returns when the backoff ends.
    pub(super) fn retry_at(&self) -> MonotonicMillis {
        self.retry_at
    }

    /// Returns whether `max.poll.interval.ms` has elapsed since the last poll.
    pub(super) fn is_poll_expired(&self, now: MonotonicMillis) -> bool {
        self.poll_deadline().is_some_and(|at| at <= now)
    }

    fn poll_deadline(&self) -> Option<MonotonicMillis> {
        self.last_poll_at.map(|at| at.plus(millis(self.options.max_poll_interval)))
    }

    /// Returns an action that waits until `at`, or until the poll timer expires if that is earlier.
    pub(super) fn wait_until(&self, at: MonotonicMillis) -> MembershipAction {
        MembershipAction::Wait(Some(self.poll_deadline().map_or(at, |poll_deadline| poll_deadline.min(at))))
    }
}
