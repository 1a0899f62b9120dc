//! Pure. Which controller a broker asks for metadata next.
//!
//! Any controller answers, but one that was cut off from the others answers with what it knew then. So: the one that
//! leads is preferred; silence moves on; and now and then, when nothing new has come for a while, another one is asked,
//! so that a broker cannot stay with a controller that believes it still leads. Driven by `metadata_cache`.

use protocol::ids::{BrokerId, MonotonicMillis};
use std::time::Duration;

/// How long a controller that knows no leader is believed.
const LEADERLESS_MAX_MS: u64 = 1_000;
/// How long any controller may have nothing new before another one is asked.
const IDLE_MAX_MS: u64 = 3_000;
/// The wait after every controller failed once; doubled for each further round.
const BACKOFF: Duration = Duration::from_millis(20);
/// The longest wait between rounds.
const BACKOFF_MAX: Duration = Duration::from_millis(500);

/// The controllers in a ring, and the one to ask.
#[derive(Debug)]
pub(super) struct ControllerSelector {
    controllers: Vec<BrokerId>,
    current: usize,
    /// Where the last look elsewhere went, so that the next one goes on from there.
    last_probed: usize,
    failures: usize,
    idle_since: MonotonicMillis,
}

impl ControllerSelector {
    /// Begins anywhere: `start` picks the first controller, so that brokers do not all ask the same one.
    ///
    /// # Panics
    /// When there is no controller.
    pub(super) fn new(controllers: Vec<BrokerId>, start: u64, now: MonotonicMillis) -> Self {
        assert!(!controllers.is_empty(), "a broker has at least one controller");
        let current = usize::try_from(start % controllers.len() as u64).expect("smaller than a length");
        Self { controllers, current, last_probed: current, failures: 0, idle_since: now }
    }

    /// Whom to ask.
    pub(super) fn target(&self) -> BrokerId {
        self.controllers[self.current]
    }

    /// No answer, or a bad one: the next controller is asked, after the wait that is returned.
    pub(super) fn on_failure(&mut self) -> Duration {
        self.current = (self.current + 1) % self.controllers.len();
        self.failures += 1;
        if !self.failures.is_multiple_of(self.controllers.len()) {
            return Duration::ZERO;
        }
        let rounds = u32::try_from(self.failures / self.controllers.len()).unwrap_or(u32::MAX);
        BACKOFF.saturating_mul(1 << (rounds - 1).min(10)).min(BACKOFF_MAX)
    }

    /// An answer that names `leader`, and brought something new or did not.
    pub(super) fn on_response(&mut self, leader: Option<BrokerId>, has_changes: bool, now: MonotonicMillis) {
        self.failures = 0;
        if has_changes {
            self.idle_since = now;
        }
        let leader = leader.and_then(|leader| self.controllers.iter().position(|controller| *controller == leader));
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
        assert_eq!(selector.target(), BrokerId(1), "it still leads");
        selector.on_response(Some(BrokerId(1)), false, MonotonicMillis(6_000));
        assert_eq!(selector.target(), BrokerId(3), "the next look goes to the one after");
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
    fn selector_keeps_target_when_only_one_controller_exists() {
        let mut selector = ControllerSelector::new(vec![BrokerId(7)], 12, MonotonicMillis(0));
        selector.on_response(None, false, MonotonicMillis(10_000));
        let _ = selector.on_failure();
        assert_eq!(selector.target(), BrokerId(7));
    }
}
