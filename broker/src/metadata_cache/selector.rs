//! Pure. Controller selection and failover for metadata fetches.
//!
//! Any controller serves fetches, but one that is partitioned from the quorum serves stale metadata. The broker
//! therefore prefers the quorum leader and fails over when a fetch fails. It moves to each leader that the broker's
//! links discover, and after a period without new records it probes another controller, so that it cannot remain in a
//! minority. Driven by `metadata_cache`.

use crate::controller_addresses::QuorumLeader;
use protocol::ids::{BrokerId, MonotonicMillis};
use std::time::Duration;

/// The time without new records after which the broker leaves a controller that reports no leader.
const LEADERLESS_MAX_MS: u64 = 1_000;
/// The time without new records after which the broker probes another controller.
const IDLE_MAX_MS: u64 = 3_000;
/// The backoff after every controller has failed once. It doubles with each further round.
const BACKOFF: Duration = Duration::from_millis(20);
/// The maximum backoff between rounds.
const BACKOFF_MAX: Duration = Duration::from_millis(500);

/// Selects the controller for the next metadata fetch, in round-robin order.
#[derive(Debug)]
pub(super) struct ControllerSelector {
    controllers: Vec<BrokerId>,
    current: usize,
    /// The index of the last probed controller. The next probe goes to the one after it.
    last_probed: usize,
    failures: usize,
    idle_since: MonotonicMillis,
    /// The leader that the links had discovered before the last fetch.
    discovered: Option<QuorumLeader>,
}

impl ControllerSelector {
    /// Creates a selector. `start` picks the first controller, which spreads the brokers across the controllers.
    ///
    /// # Panics
    /// If `controllers` is empty.
    pub(super) fn new(controllers: Vec<BrokerId>, start: u64, now: MonotonicMillis) -> Self {
        assert!(!controllers.is_empty(), "a broker has at least one controller");
        let current = usize::try_from(start % controllers.len() as u64).expect("the remainder is less than the length");
        Self { controllers, current, last_probed: current, failures: 0, idle_since: now, discovered: None }
    }

    /// Replaces the controllers, of which there must be one. The target stays if it is among them.
    pub(super) fn set_controllers(&mut self, controllers: Vec<BrokerId>) {
        self.current = controllers.iter().position(|id| *id == self.target()).unwrap_or(0);
        self.controllers = controllers;
    }

    /// Moves to the leader that the links have discovered, if it is a new one. A known one may have failed since.
    pub(super) fn follow(&mut self, discovered: Option<QuorumLeader>) {
        if std::mem::replace(&mut self.discovered, discovered) != discovered {
            self.current = self.index_of(discovered.map(|leader| leader.id)).unwrap_or(self.current);
        }
    }

    fn index_of(&self, controller: Option<BrokerId>) -> Option<usize> {
        self.controllers.iter().position(|id| Some(*id) == controller)
    }

    /// Returns the controller to fetch from.
    pub(super) fn target(&self) -> BrokerId {
        self.controllers[self.current]
    }

    /// Advances to the next controller after a failed fetch, and returns the backoff.
    pub(super) fn on_failure(&mut self) -> Duration {
        self.current = (self.current + 1) % self.controllers.len();
        self.failures += 1;
        if !self.failures.is_multiple_of(self.controllers.len()) {
            return Duration::ZERO;
        }
        let rounds = u32::try_from(self.failures / self.controllers.len()).unwrap_or(u32::MAX);
        BACKOFF.saturating_mul(1 << (rounds - 1).min(10)).min(BACKOFF_MAX)
    }

    /// Records a successful fetch: the reported `leader`, and whether the response contained new metadata.
    pub(super) fn on_response(&mut self, leader: Option<BrokerId>, has_changes: bool, now: MonotonicMillis) {
        self.failures = 0;
        if has_changes {
            self.idle_since = now;
        }
        let leader = self.index_of(leader);
        let idle_max = if leader.is_some() { IDLE_MAX_MS } else { LEADERLESS_MAX_MS };
        if now.since(self.idle_since) >= idle_max {
            self.idle_since = now;
            self.last_probed = (self.last_probed + 1) % self.controllers.len();
            self.current = self.last_probed;
        } else if let Some(leader) = leader {
            self.current = leader;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selector() -> ControllerSelector {
        ControllerSelector::new(vec![BrokerId(1), BrokerId(2), BrokerId(3)], 3, MonotonicMillis(0))
    }

    #[test]
    fn selector_switches_to_leader_when_response_names_it() {
        let mut selector = selector();
        assert_eq!(selector.target(), BrokerId(1));
        selector.on_response(Some(BrokerId(3)), true, MonotonicMillis(5));
        assert_eq!(selector.target(), BrokerId(3));
        selector.on_response(Some(BrokerId(3)), false, MonotonicMillis(500));
        assert_eq!(selector.target(), BrokerId(3));
    }

    #[test]
    fn selector_leaves_deposed_leader_once_when_link_discovers_later_term() {
        let mut selector = selector();
        let elected = Some(QuorumLeader { id: BrokerId(2), term: 4 });
        selector.on_response(Some(BrokerId(1)), false, MonotonicMillis(500));
        selector.follow(elected);
        assert_eq!(selector.target(), BrokerId(2));
        let _ = selector.on_failure();
        selector.follow(elected);
        assert_eq!(selector.target(), BrokerId(3), "the link may not have noticed the failure yet");
    }

    #[test]
    fn selector_fails_over_immediately_and_backs_off_between_rounds() {
        let mut selector = selector();
        let steps: Vec<_> = (0..9).map(|_| (selector.on_failure().as_millis(), selector.target().0)).collect();
        assert_eq!(steps, [(0, 2), (0, 3), (20, 1), (0, 2), (0, 3), (40, 1), (0, 2), (0, 3), (80, 1)]);
        for _ in 0..300 {
            assert!(selector.on_failure() <= BACKOFF_MAX);
        }
        selector.on_response(None, true, MonotonicMillis(0));
        assert_eq!(selector.on_failure(), Duration::ZERO);
    }

    #[test]
    fn selector_probes_other_controllers_when_leader_is_idle() {
        let mut selector = selector();
        selector.on_response(Some(BrokerId(1)), true, MonotonicMillis(0));
        selector.on_response(Some(BrokerId(1)), false, MonotonicMillis(2_999));
        assert_eq!(selector.target(), BrokerId(1));
        selector.on_response(Some(BrokerId(1)), false, MonotonicMillis(3_000));
        assert_eq!(selector.target(), BrokerId(2));
        selector.on_response(Some(BrokerId(1)), false, MonotonicMillis(3_001));
        assert_eq!(selector.target(), BrokerId(1), "controller 1 is still the leader");
        selector.on_response(Some(BrokerId(1)), false, MonotonicMillis(6_000));
        assert_eq!(selector.target(), BrokerId(3), "the next probe goes to the next controller");
    }

    #[test]
    fn selector_moves_on_sooner_when_controller_reports_no_leader() {
        let mut selector = selector();
        selector.on_response(None, false, MonotonicMillis(999));
        assert_eq!(selector.target(), BrokerId(1));
        selector.on_response(None, false, MonotonicMillis(1_000));
        assert_eq!(selector.target(), BrokerId(2));
    }

    #[test]
    fn selector_leaves_target_only_when_it_is_removed() {
        let mut selector = selector();
        selector.on_response(Some(BrokerId(3)), true, MonotonicMillis(0));
        selector.set_controllers(vec![BrokerId(2), BrokerId(3)]);
        assert_eq!(selector.target(), BrokerId(3));
        selector.set_controllers(vec![BrokerId(4)]);
        assert_eq!(selector.target(), BrokerId(4));
    }

    #[test]
    fn selector_keeps_target_when_only_one_controller_exists() {
        let mut selector = ControllerSelector::new(vec![BrokerId(7)], 12, MonotonicMillis(0));
        selector.on_response(None, false, MonotonicMillis(10_000));
        let _ = selector.on_failure();
        assert_eq!(selector.target(), BrokerId(7));
    }
}
