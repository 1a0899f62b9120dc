//! Pure. How a member of either protocol stands with its coordinator and its poller: whom to ask, when again, and whether the
//! user still polls.
//!
//! It does not know what is asked. Driven by the machines, and by `group` where a coordinator is found or lost and polls begin
//! and end.

use super::options::GroupOptions;
use super::{Incarnation, MembershipAction, millis};
use crate::retry::Backoff;
use protocol::ids::{BrokerId, MonotonicMillis};

/// See the module.
#[derive(Debug)]
pub struct MemberSession {
    options: GroupOptions,
    retry_backoff: Backoff,
    coordinator: Option<BrokerId>,
    incarnation: u64,
    failures: u32,
    retry_at: MonotonicMillis,
    /// When the coordinator last answered well, or was found.
    last_response_at: MonotonicMillis,
    /// When the last poll ended; nothing while one is under way.
    last_poll_at: Option<MonotonicMillis>,
}

impl MemberSession {
    /// With nobody yet. `retry_backoff` is the wait before a coordinator is asked again after an error.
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

    /// What the user wants.
    pub fn options(&self) -> &GroupOptions {
        &self.options
    }

    /// Who coordinates the group, as far as is known.
    pub fn coordinator(&self) -> Option<BrokerId> {
        self.coordinator
    }

    /// Somebody coordinates the group.
    pub fn set_coordinator(&mut self, coordinator: BrokerId, now: MonotonicMillis) {
        self.coordinator = Some(coordinator);
        self.failures = 0;
        self.retry_at = now;
        self.last_response_at = now;
    }

    /// The broker that was asked does not coordinate the group, or does not answer.
    pub fn mark_coordinator_unknown(&mut self, broker: BrokerId) {
        if self.coordinator == Some(broker) {
            self.coordinator = None;
        }
    }

    /// A poll begins.
    pub fn on_poll_start(&mut self) {
        self.last_poll_at = None;
    }

    /// A poll ended, or whoever polls has just subscribed: the next one is awaited for `max.poll.interval.ms`.
    pub fn on_poll_end(&mut self, now: MonotonicMillis) {
        self.last_poll_at = Some(now);
    }

    /// The member's life.
    pub fn incarnation(&self) -> Incarnation {
        Incarnation(self.incarnation)
    }

    /// Begins another life: what was asked in this one counts no more, and whoever is asked next is asked at once.
    pub(super) fn next_incarnation(&mut self) {
        self.incarnation += 1;
        self.failures = 0;
        self.retry_at = MonotonicMillis(0);
    }

    /// Whoever coordinated the group is to be looked for again.
    pub(super) fn clear_coordinator(&mut self) {
        self.coordinator = None;
    }

    /// The coordinator answered well.
    pub(super) fn record_success(&mut self, now: MonotonicMillis) {
        self.failures = 0;
        self.last_response_at = now;
    }

    /// How long the coordinator has been silent, in milliseconds.
    pub(super) fn ms_since_response(&self, now: MonotonicMillis) -> u64 {
        now.since(self.last_response_at)
    }

    /// Asks nobody for a while, which is longer after each failure in a row.
    pub(super) fn start_backoff(&mut self, now: MonotonicMillis, random: u64) {
        self.failures = self.failures.saturating_add(1);
        self.retry_at = now.plus(millis(self.retry_backoff.after(self.failures, random)));
    }

    /// When somebody may be asked again.
    pub(super) fn retry_at(&self) -> MonotonicMillis {
        self.retry_at
    }

    /// Whether the user has not polled for `max.poll.interval.ms`.
    pub(super) fn is_poll_expired(&self, now: MonotonicMillis) -> bool {
        self.poll_deadline().is_some_and(|at| at <= now)
    }

    fn poll_deadline(&self) -> Option<MonotonicMillis> {
        self.last_poll_at.map(|at| at.plus(millis(self.options.max_poll_interval)))
    }

    /// Waits until then, or until the user is overdue.
    pub(super) fn wait_until(&self, at: MonotonicMillis) -> MembershipAction {
        MembershipAction::Wait(Some(self.poll_deadline().map_or(at, |poll_deadline| poll_deadline.min(at))))
    }
}
